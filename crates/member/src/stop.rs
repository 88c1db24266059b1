//! Stopping: handing over, waiting for replicas, and leaving files that hold everything.
//!
//! ```text
//!   request ─► let a spare vote ─► hand over ─► wait for replicas ─► CancelSave ─► FlushAof ─► Save ─► Exit
//!              └────────── all within `shutdown-timeout` ─────────┘                └─ an error ┴─► Failed: the server serves again
//! ```
//! Writes wait during a handover and while replicas catch up, so none is acknowledged and then lost. [`repl::Node`] decides these two steps.
//!
//! The server cannot stop while the append-only file lacks its base. `SHUTDOWN` then fails, and its client can try again. A signal is
//! usually not repeated, so a stop by signal waits for the base.
//!
//! A replica in a commit quorum exits despite a failed append-only file, if its files have all that it has acknowledged as
//! stored. Any other member remembers the signal until it can exit.
//!
//! A script that has written and passed its time limit ends in a stop too. Its writes have no offset and cannot be undone,
//! so the server starts again from its files:
//!
//! ```text
//!   ScriptOverdue ─► AbandonScript ─► wait for the replies ─► CancelSave ─► FlushAof ─► Restart
//! ```

use crate::api::Action;
use crate::committer::Committer;
use crate::context::Context;
use crate::files;
use crate::quorum::Quorum;
use crate::status::Loading;
use aof::{Aof, AofError, Fsync};
use repl::{Progress, Stage, StopAdvice, StopPlan};

/// The longest time that a restart waits for the commit gate to release the error of an abandoned script.
const LAST_REPLIES_MS: i64 = 2000;

/// The words of `SHUTDOWN`, or of `shutdown-on-sigterm`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StopMode {
    /// Save even without save points.
    pub save: bool,
    /// Do not save.
    pub nosave: bool,
    /// Do not wait for replicas.
    pub now: bool,
    /// Exit even if the files cannot be written.
    pub force: bool,
    /// Hand over to a replica first.
    pub failover: bool,
}

/// What happens to a stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopEvent {
    /// `SHUTDOWN`.
    Command(StopMode),
    /// A signal asks for a stop.
    Signal {
        /// Its name.
        name: &'static str,
        /// The stop mode that the options set for this signal.
        mode: StopMode,
        /// The signal is SIGINT, which ends the process at once if an earlier signal is pending.
        is_interrupt: bool,
        /// Ticks are suspended, and the stop begins with the next one.
        waits_for_tick: bool,
    },
    /// `SHUTDOWN ABORT`.
    Abort,
    /// A script that has written has passed its time limit, and the driver could restart the server. The driver repeats
    /// this after each tick, and sends replies before the next one.
    ScriptOverdue,
    /// [`StopAction::CancelSave`] is done.
    SaveCancelled,
    /// [`StopAction::FlushAof`] is done.
    AofFlushed,
    /// [`StopAction::Save`] is done.
    Saved {
        /// The file is on the disk.
        is_saved: bool,
    },
}

/// What the driver does for a stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopAction {
    /// A stop has begun: let a script that waits in the debugger run to its end.
    Begun,
    /// A replica has taken over. Nothing is to be done.
    HandedOver,
    /// Answer the caller of the suspended script with an error, and never resume that script.
    AbandonScript,
    /// Cancel a background save. If its file is already replacing the old one, report nothing: the next tick asks again.
    CancelSave,
    /// Write and sync the append-only file, and wait for that.
    FlushAof,
    /// Save the final snapshot, and wait for that.
    Save,
    /// The server keeps running: answer the clients in `SHUTDOWN` with an error.
    Failed,
    /// Drop all that is in memory, and start again from the files.
    Restart,
    /// End the process.
    Exit {
        /// The exit status is 0.
        is_success: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The next tick begins the stop.
    Due,
    /// The server waits until a spare of its commit quorum has replaced it as a voter. A handover would disconnect the spares, so the
    /// handover comes later.
    Leaving,
    /// The server hands over, or waits for replicas, a script or a save.
    Begun,
    /// Only the base of the append-only file is missing. Writes wait, so the replicas stay in sync.
    AwaitsBase,
    /// The base took longer than `shutdown-timeout`. The server serves, and begins the stop again when the base is complete.
    Deferred,
    /// The append-only file of a commit quorum's member has failed. The stop begins again when the server may exit.
    AwaitsDisk,
    /// A script was abandoned, and its caller's error is on its way.
    Abandoning {
        /// Nobody has asked the server to stop, so it starts again.
        restarts: bool,
    },
    /// The process is about to end.
    Exiting,
}

#[derive(Clone, Copy, Debug)]
struct Pending {
    mode: StopMode,
    /// The time at which the stop gives up waiting for the replicas.
    deadline_ms: i64,
    phase: Phase,
    /// A signal has asked for this stop, possibly in addition to a command.
    is_signalled: bool,
    /// The driver has been told to close the files.
    is_closing: bool,
}

/// The stop that is under way, if any.
#[derive(Debug, Default)]
pub(crate) struct Stop(Option<Pending>);

/// What a stop needs to know about the files and the commit quorum.
#[derive(Clone, Copy)]
pub(crate) struct Files<'a> {
    pub aof: &'a Aof,
    /// The databases are empty because their data is still to come.
    pub awaits_data: bool,
    /// The server is a voter whose replacement may be under way.
    pub awaits_replacement: bool,
    /// The server is a member of a commit quorum.
    pub is_member: bool,
    /// The server has told its commit quorum that it has stored some of its present data.
    pub has_claimed_storage: bool,
    /// A start would load the whole log from the append-only file.
    pub has_whole_log: bool,
    /// Replies wait at the commit gate.
    pub holds_replies: bool,
}

impl<'a> Files<'a> {
    pub fn of(committer: &'a Committer, loading: Loading, quorum: &Quorum) -> Self {
        let aof = &committer.aof;
        Self {
            aof,
            awaits_data: loading.awaits_data(),
            awaits_replacement: quorum.holds_stop(),
            is_member: quorum.role_state.is_bound(),
            has_claimed_storage: quorum.role_state.local.identity.stored() > 0,
            has_whole_log: aof.is_healthy(),
            holds_replies: committer.gate.waiting() > 0,
        }
    }

    /// Whether the append-only file needs a base, and is going to get one.
    fn is_writing_base(self, cx: &Context) -> bool {
        let is_coming = self.aof.failure().is_none() && !self.awaits_data && !cx.engine.script_suspended;
        self.aof.lacks_base() && is_coming && !self.suffice_for_group(cx)
    }

    /// Whether the server is a replica in a commit quorum, and need not write more before it exits: no reply rests on the
    /// bytes that its append-only file lacks (rule 34).
    fn suffice_for_group(self, cx: &Context) -> bool {
        let settings = &cx.settings.aof;
        if !self.is_member || !cx.node.is_replica() || !settings.enabled {
            return false;
        }

        match self.aof.failure() {
            Some(error) => spares_acknowledged(error, settings),
            None if self.aof.is_healthy() => true,
            // The data of a full sync cannot be written. The files of the earlier data are still there.
            None => self.aof.stats().failed_rewrites > 0 && !self.has_claimed_storage,
        }
    }
}

/// Whether the bytes that a voter has acknowledged before this error are still in its files.
fn spares_acknowledged(error: &AofError, settings: &aof::Settings) -> bool {
    let were_synced = settings.fsync == Fsync::Always && !settings.no_fsync_on_rewrite;
    let are_files_gone = matches!(error, AofError::Gone(_));

    !error.loses_data() || were_synced && !are_files_gone
}

/// The process may end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Exit {
    /// [`StopAction::Exit`] or [`StopAction::Restart`].
    pub action: StopAction,
    /// The files hold all data.
    pub is_clean: bool,
}

impl Stop {
    pub fn deadline_ms(&self) -> Option<i64> {
        self.0.map(|pending| pending.deadline_ms)
    }

    pub fn is_imminent(&self) -> bool {
        self.0.is_some_and(|pending| match pending.phase {
            Phase::Due | Phase::Deferred | Phase::AwaitsDisk => false,
            Phase::Leaving | Phase::Begun | Phase::AwaitsBase | Phase::Abandoning { .. } | Phase::Exiting => true,
        })
    }

    pub fn is_closing(&self) -> bool {
        self.0.is_some_and(|pending| pending.is_closing)
    }

    pub fn is_leaving(&self) -> bool {
        self.0.is_some_and(|pending| pending.phase == Phase::Leaving)
    }

    pub fn is_exiting(&self) -> bool {
        self.0.is_some_and(|pending| pending.phase == Phase::Exiting)
    }

    /// Whether writes wait for the base of the append-only file.
    pub fn holds_writes(&self) -> bool {
        self.0.is_some_and(|pending| pending.phase == Phase::AwaitsBase)
    }

    pub fn handle(&mut self, now_ms: i64, cx: &mut Context, files: Files, event: StopEvent) -> Option<Exit> {
        if self.is_exiting() {
            return None;
        }
        match event {
            StopEvent::Command(mode) => self.request(now_ms, cx, files, mode, false),
            StopEvent::Signal { is_interrupt: true, .. } if self.0.is_some_and(|pending| pending.is_signalled) => {
                cx.warn("You insist... exiting now.");
                return self.exit(Exit { action: StopAction::Exit { is_success: false }, is_clean: false });
            }
            StopEvent::Signal { name, mode, waits_for_tick, .. } => {
                cx.warn(format!("Received {name} scheduling shutdown..."));
                if waits_for_tick {
                    self.0 = Some(Pending {
                        mode,
                        deadline_ms: i64::MAX,
                        phase: Phase::Due,
                        is_signalled: true,
                        is_closing: false,
                    });
                } else {
                    self.request(now_ms, cx, files, mode, true);
                }
            }
            StopEvent::Abort => self.cancel(now_ms, cx),
            StopEvent::ScriptOverdue => self.abandon_script(now_ms, cx, files),
            StopEvent::SaveCancelled => {
                report_replicas(now_ms, cx);
                if !cx.settings.aof.enabled || files.awaits_data {
                    return self.save_or_exit(cx, files);
                }
                cx.notice("Calling fsync() on the AOF file.");
                cx.push(Action::Stop(StopAction::FlushAof));
            }
            StopEvent::AofFlushed if self.check_aof_for_exit(cx, files) => return self.save_or_exit(cx, files),
            StopEvent::AofFlushed => self.fail_or_await_disk(now_ms, cx, files),
            StopEvent::Saved { is_saved } if is_saved || self.0?.mode.force => return self.finish(cx, files, is_saved),
            StopEvent::Saved { .. } if !self.0?.mode.save && files.suffice_for_group(cx) => {
                cx.warn("Error trying to save the DB. Exit anyway, since the next start reads the AOF.");
                return self.finish(cx, files, false);
            }
            StopEvent::Saved { .. } => {
                cx.warn("Error trying to save the DB, can't exit.");
                self.fail(now_ms, cx);
            }
        }
        None
    }

    /// Continues the stop if what it waits for has happened, or the time is up.
    pub fn tick(&mut self, now_ms: i64, cx: &mut Context, files: Files) {
        let Some(Pending { mode, phase, deadline_ms, .. }) = self.0 else { return };
        match phase {
            Phase::Deferred if files.is_writing_base(cx) => {}
            Phase::AwaitsDisk if files.aof.failure().is_some() && !files.suffice_for_group(cx) => {}
            Phase::Due | Phase::Deferred | Phase::AwaitsDisk => self.request(now_ms, cx, files, mode, false),
            Phase::Leaving => self.begin(now_ms, cx, files),
            Phase::Abandoning { .. } if files.holds_replies && now_ms < deadline_ms => {}
            Phase::AwaitsBase | Phase::Abandoning { .. } => self.close_files(now_ms, cx, files),
            Phase::Begun => {
                let advice = cx.node.advance_stop(now_ms);
                self.follow(now_ms, cx, files, advice);
            }
            Phase::Exiting => {}
        }
    }

    /// Begins a stop. A stop that is already under way keeps its mode. The exception is a stop that waits for a script, which may never
    /// end: a later request can tell it not to save.
    fn request(&mut self, now_ms: i64, cx: &mut Context, files: Files, mut mode: StopMode, mut is_signalled: bool) {
        let mut deadline_ms = now_ms + cx.settings.shutdown_timeout_ms;
        if let Some(pending) = &mut self.0 {
            pending.is_signalled |= is_signalled;
            is_signalled = pending.is_signalled;
            pending.mode.force |= mode.force && pending.phase == Phase::AwaitsBase;
            if let Phase::Abandoning { restarts } = &mut pending.phase {
                *restarts = false;
                return;
            }
            if matches!(pending.phase, Phase::Begun | Phase::Leaving | Phase::AwaitsBase) {
                // No replica can take over in the middle of a script.
                let abandoning = StopMode { nosave: true, save: false, failover: false, ..pending.mode };
                if !mode.nosave || !cx.engine.script_suspended || pending.mode == abandoning {
                    return;
                }

                pending.mode = abandoning;
                if cx.node.failover_stage() == Stage::InProgress {
                    // The successor may be the primary already, so this handover must not be called off.
                    return;
                }
                mode = abandoning;
                deadline_ms = pending.deadline_ms;
                cx.node.cancel_stop(now_ms);
            }
        }
        cx.notice("User requested shutdown...");
        self.0 = Some(Pending { mode, deadline_ms, phase: Phase::Leaving, is_signalled, is_closing: false });
        cx.push(Action::Stop(StopAction::Begun));
        self.begin(now_ms, cx, files);
    }

    /// Gives up an overdue script, if a restart loses no acknowledged write. Outside a commit quorum, a replica that lags
    /// could be promoted meanwhile. A stop that has waited for the script ends the process, and saves nothing.
    fn abandon_script(&mut self, now_ms: i64, cx: &mut Context, files: Files) {
        let has_begun = self.0.is_some_and(|pending| matches!(pending.phase, Phase::Abandoning { .. }));
        if has_begun || !files.is_member || !files.has_whole_log {
            return;
        }

        let restarts = self.0.is_none();
        let next = if restarts { "restarts from its files" } else { "exits without saving" };
        cx.warn(format!("The server gives up its role and {next}, which drops the writes of the unfinished script."));
        cx.node.cancel_stop(now_ms);
        cx.push(Action::Stop(StopAction::AbandonScript));

        self.0 = Some(Pending {
            mode: StopMode { nosave: true, now: true, force: true, ..StopMode::default() },
            deadline_ms: now_ms + LAST_REPLIES_MS,
            phase: Phase::Abandoning { restarts },
            is_signalled: self.0.is_some_and(|pending| pending.is_signalled),
            is_closing: false,
        });
    }

    /// Hands over and waits for the replicas, unless this voter is still being replaced.
    fn begin(&mut self, now_ms: i64, cx: &mut Context, files: Files) {
        let Some(pending @ Pending { mode, deadline_ms, .. }) = self.0 else { return };
        if files.awaits_replacement && !mode.now && !cx.engine.script_suspended && now_ms < deadline_ms {
            return;
        }
        self.0 = Some(Pending { phase: Phase::Begun, ..pending });
        let hand_over = mode.failover && !cx.engine.is_paused_by_sentinel;
        let plan = StopPlan { deadline_ms, hand_over, wait: !mode.now, abandons_change: mode.nosave };
        let advice = cx.node.begin_stop(now_ms, plan);
        self.follow(now_ms, cx, files, advice);
    }

    fn follow(&mut self, now_ms: i64, cx: &mut Context, files: Files, advice: StopAdvice) {
        match advice {
            StopAdvice::Wait => {}
            StopAdvice::HandedOver => cx.push(Action::Stop(StopAction::HandedOver)),
            StopAdvice::Go => self.close_files(now_ms, cx, files),
        }
    }

    fn close_files(&mut self, now_ms: i64, cx: &mut Context, files: Files) {
        let Some(pending @ Pending { mode, .. }) = self.0 else { return };
        if cx.engine.script_suspended && !mode.nosave {
            // Wait until the script has ended, because half of its changes must not be saved. The next tick checks again.
        } else if !pending.is_signalled || mode.force || !files.is_writing_base(cx) {
            self.0 = Some(Pending { is_closing: true, ..pending });
            cx.push(Action::Stop(StopAction::CancelSave));
        } else if now_ms >= pending.deadline_ms {
            cx.warn(
                "Writing initial AOF, can't exit within shutdown-timeout: serving until it is complete, then shutting down. SHUTDOWN FORCE exits without it.",
            );
            cx.node.cancel_stop(now_ms);
            cx.push(Action::Stop(StopAction::Failed));
            self.0 = Some(Pending { phase: Phase::Deferred, ..pending });
        } else if pending.phase != Phase::AwaitsBase {
            cx.notice("Writing initial AOF, can't exit yet: waiting for it.");
            self.0 = Some(Pending { phase: Phase::AwaitsBase, ..pending });
        }
    }

    /// Whether the next start would load all data from the append-only file, or the mode accepts that it would not.
    fn check_aof_for_exit(&self, cx: &mut Context, files: Files) -> bool {
        let aof = files.aof;
        let mode = self.0.map(|pending| pending.mode).unwrap_or_default();
        let (problem, may_exit) = match aof.failure() {
            None if aof.is_healthy() => return true,
            None => ("Writing initial AOF".into(), mode.force),
            Some(error) => (format!("The AOF is incomplete ({error})"), mode.force || mode.nosave),
        };

        if !may_exit && files.suffice_for_group(cx) {
            cx.warn(format!(
                "{problem}. Exit anyway: the files have all that this replica has acknowledged as stored."
            ));
            return true;
        }

        cx.warn(format!("{problem}{}", if may_exit { ". Exit anyway." } else { ", can't exit." }));
        may_exit
    }

    fn save_or_exit(&mut self, cx: &mut Context, files: Files) -> Option<Exit> {
        let mode = self.0?.mode;
        // The next start would not read the snapshot, which takes time and may not fit on the disk.
        let is_needless = if files.aof.is_healthy() {
            cx.settings.skips_last_snapshot && cx.settings.aof.enabled
        } else {
            files.suffice_for_group(cx)
        };
        let saves = mode.save || cx.settings.has_save_points && !mode.nosave && !is_needless;
        if files.awaits_data || !saves {
            return self.finish(cx, files, false);
        }
        cx.notice("Saving the final RDB snapshot before exiting.");
        cx.push(Action::Stop(StopAction::Save));
        None
    }

    fn finish(&mut self, cx: &Context, files: Files, has_final_snapshot: bool) -> Option<Exit> {
        let aof_has_all = files.aof.is_healthy() && !cx.engine.script_suspended;
        let is_clean = files::is_clean_stop(cx.settings.aof.enabled, aof_has_all, has_final_snapshot);
        let restarts = self.0?.phase == Phase::Abandoning { restarts: true };
        let action = if restarts { StopAction::Restart } else { StopAction::Exit { is_success: true } };
        self.exit(Exit { action, is_clean })
    }

    fn exit(&mut self, exit: Exit) -> Option<Exit> {
        self.0.as_mut()?.phase = Phase::Exiting;
        Some(exit)
    }

    /// A supervisor sends its signal only once, so a member of a commit quorum keeps a signalled stop for later.
    fn fail_or_await_disk(&mut self, now_ms: i64, cx: &mut Context, files: Files) {
        let pending = self.0;
        self.fail(now_ms, cx);

        if let Some(pending) = pending
            && pending.is_signalled
            && files.is_member
            && files.aof.failure().is_some()
        {
            cx.warn("The server shuts down as soon as its AOF allows that. SHUTDOWN FORCE exits now.");
            self.0 = Some(Pending { phase: Phase::AwaitsDisk, is_closing: false, ..pending });
        }
    }

    fn fail(&mut self, now_ms: i64, cx: &mut Context) {
        cx.warn("Errors trying to shut down the server. Check the logs for more information.");
        self.cancel(now_ms, cx);
        cx.push(Action::Stop(StopAction::Failed));
    }

    fn cancel(&mut self, now_ms: i64, cx: &mut Context) {
        self.0 = None;
        cx.node.cancel_stop(now_ms);
    }
}

/// Logs which replicas the stop leaves behind.
fn report_replicas(now_ms: i64, cx: &mut Context) {
    let (end, replicas) = (cx.node.offset(), cx.node.replicas());
    let has_all = |replica: &Progress| replica.is_online() && replica.acknowledged() >= end;
    let lagging = replicas.iter().filter(|(_, replica)| !has_all(replica)).map(|(id, replica)| {
        format!(
            "Lagging replica {} reported offset {} behind master, lag={}, state={}.",
            replicas.name(id),
            end - replica.acknowledged().min(end),
            (now_ms - replica.acknowledged_ms()) / 1000,
            replica.state_name()
        )
    });
    let mut lines: Vec<String> = lagging.collect();
    if !replicas.is_empty() {
        let (in_sync, all) = (replicas.len() - lines.len(), replicas.len());
        lines.push(format!("{in_sync} of {all} replicas are in sync when shutting down."));
    }
    for line in lines {
        cx.notice(line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;

    const EXIT: StopAction = StopAction::Exit { is_success: true };

    fn member(aof: &Aof) -> Files<'_> {
        Files {
            aof,
            awaits_data: false,
            awaits_replacement: false,
            is_member: true,
            has_claimed_storage: true,
            has_whole_log: true,
            holds_replies: false,
        }
    }

    /// The actions of a server in the middle of a script that gets these events at the time 0, and then one tick.
    fn actions(files: Files, events: &[StopEvent], tick_ms: i64) -> Vec<StopAction> {
        let mut cx = Context::new([7; 20], Settings { has_save_points: true, ..Settings::default() });
        cx.engine.script_suspended = true;
        let mut stop = Stop::default();
        for event in events {
            stop.handle(0, &mut cx, files, *event);
        }
        stop.tick(tick_ms, &mut cx, files);

        let mut actions = Vec::new();
        while let Some(action) = cx.poll() {
            let Action::Stop(action) = action else { continue };
            if action != StopAction::CancelSave {
                actions.push(action);
            } else if let Some(exit) = stop.handle(tick_ms, &mut cx, files, StopEvent::SaveCancelled) {
                assert!(!exit.is_clean);
                actions.push(exit.action);
            }
        }
        actions
    }

    #[test]
    fn an_overdue_script_restarts_only_a_member_with_complete_files_and_after_the_replies() {
        use StopAction::{AbandonScript, Restart};

        let aof = Aof::default();
        let holding = Files { holds_replies: true, ..member(&aof) };
        for (files, tick_ms, expected) in [
            (member(&aof), 100, &[AbandonScript, Restart][..]),
            (Files { is_member: false, ..member(&aof) }, 100, &[]),
            (Files { has_whole_log: false, ..member(&aof) }, 100, &[]),
            (holding, LAST_REPLIES_MS - 1, &[AbandonScript]),
            (holding, LAST_REPLIES_MS, &[AbandonScript, Restart]),
        ] {
            assert_eq!(actions(files, &[StopEvent::ScriptOverdue; 2], tick_ms), expected);
        }
    }

    #[test]
    fn a_stop_before_or_after_the_time_limit_ends_the_process_and_saves_nothing() {
        let aof = Aof::default();
        let stop = StopEvent::Command(StopMode { save: true, ..StopMode::default() });

        let before = actions(member(&aof), &[stop, StopEvent::ScriptOverdue], 100);
        assert_eq!(before, [StopAction::Begun, StopAction::AbandonScript, EXIT]);

        let after = actions(member(&aof), &[StopEvent::ScriptOverdue, stop], 100);
        assert_eq!(after, [StopAction::AbandonScript, EXIT]);
    }
}
