//! Joins the append-only file and the commit quorum to the commit gate: each step of either may release or refuse replies.

use crate::api::{Action, Now, ReloadError};
use crate::clocks::BootTime;
use crate::commit::{CommitGate, CommitPoint, Gate, ReplyBarrier};
use crate::context::Context;
use crate::quorum::{Process, Quorum};
use aof::{Aof, AofError, CommitSeq, Fsync, GroupCommit, Outcome};
use repl::Stage;

/// The last voter of the list rewrites its files this much earlier than the options say, and the first one as they say.
const REWRITE_LEAD_PERCENT_MAX: usize = 30;

/// The commit gate and the append-only file, which together decide when a reply may leave.
#[derive(Debug, Default)]
pub(crate) struct Committer {
    pub aof: Aof,
    pub gate: CommitGate,
    group_commit: GroupCommit,
    /// The driver is waiting for everything to be synced, so no rewrite begins and no sync waits for more writers.
    is_flushing: bool,
    /// The synced offset that was last reported to the driver.
    synced_offset: Option<u64>,
    has_failed: bool,
    /// The last change that the file has seen.
    latest: CommitSeq,
    /// The server has led a commit quorum, so the gate's changes carry offsets that must be cleared after a step-down.
    has_led: bool,
}

/// What the append-only file needs to know about the server.
pub(crate) fn aof_context(now: Now, cx: &Context, can_snapshot: bool) -> aof::Context {
    aof::Context {
        now_ms: now.ms,
        unix_s: now.unix_s,
        stream_db: cx.node.is_replica().then_some(cx.engine.stream_db),
        can_snapshot: can_snapshot && !cx.engine.script_suspended,
        is_saving: cx.saving.is_running,
        expects_writers: false,
        rewrite_lead_percent: 0,
    }
}

/// The voters' files grow alike. If all rewrote them at the same size, each commit would wait for the slowest of those rewrites.
fn rewrite_lead_percent(quorum: &Quorum) -> u64 {
    let local = &quorum.role_state.local;
    let Some(record) = local.affiliation.record() else { return 0 };
    let place = record.voters.iter().position(|voter| voter.id == local.id());
    place.map_or(0, |place| (place * REWRITE_LEAD_PERCENT_MAX / (record.voters.len() - 1).max(1)) as u64)
}

impl Committer {
    /// Continues with the append-only file that was opened at startup.
    pub fn resume(&mut self, now: Now, cx: &mut Context, opened: aof::Opened) {
        let context = aof_context(now, cx, false);
        self.aof = Aof::resume(opened, cx.settings.aof, &mut cx.node, &context);
        self.synced_offset = self.aof.synced_offset();
    }

    /// Continues with the files that a rollback has loaded, or gives them up. Returns whether their data is to be installed.
    pub fn reloaded(&mut self, now: Now, cx: &mut Context, files: Result<aof::Opened, ReloadError>) -> bool {
        match files {
            Ok(opened) => {
                let stream_db = opened.position.map(|(_, db)| db);
                let context = aof::Context { stream_db, ..aof_context(now, cx, false) };
                self.aof.take_files(opened, &mut cx.node, &context);
                true
            }
            Err(error) => {
                cx.warn(format!("Commit quorum: the rollback is given up for a full sync: {error}"));
                self.aof.abandon_files(if let ReloadError::Files(error) = error { Some(error) } else { None });
                false
            }
        }
    }

    pub fn set_flushing(&mut self, is_flushing: bool) {
        self.is_flushing = is_flushing;
        if is_flushing {
            self.aof.flush();
        }
    }

    /// Takes note of this round's changes, and opens the gate if their replies must wait.
    #[inline]
    pub fn commit(
        &mut self,
        now: Now,
        boot_ms: BootTime,
        quorum: &mut Quorum,
        cx: &mut Context,
        local: &mut Vec<(u64, Vec<u8>)>,
    ) -> Option<Gate<'_>> {
        if !self.aof.is_idle() || !quorum.is_active() {
            let context = aof_context(now, cx, false);
            self.latest = self.aof.observe(&mut cx.node, local, &context);
        }

        let needed = if quorum.is_active() { quorum.barrier(boot_ms, cx) } else { None };
        self.has_led |= needed.is_some();
        let latest = ReplyBarrier::new(self.latest, needed.unwrap_or(CommitPoint::NOTHING));
        let commit_point = quorum.role_state.commit_point();

        // Such a replica makes no change of its own. Its redirects and messages must not wait for a disk that may hang.
        let only_follows = needed.is_none() && cx.node.is_replica() && cx.settings.replica_read_only;
        let holds_nothing = only_follows && quorum.role_state.local.affiliation.record().is_some();

        // Under another policy nobody is promised that a write survives, so a script may report its progress as in Redis.
        let awaits_script =
            cx.engine.script_suspended && (quorum.is_active() || cx.settings.aof.fsync == Fsync::Always);

        if self.gate.has_messages() && !awaits_script {
            let barrier = if holds_nothing { ReplyBarrier::default() } else { latest };
            self.gate.place_messages(now.ns, &self.aof, commit_point, barrier, cx);
        }

        if holds_nothing {
            return None;
        }
        self.gate.open(now.ns, &self.aof, commit_point, latest, awaits_script)
    }

    /// Runs the commit quorum's part of a round, which follows the append-only file's part.
    pub fn advance_quorum(&mut self, now: Now, quorum: &mut Quorum, is_stopping: bool, cx: &mut Context) {
        self.give_up_if_due(quorum, cx);
        quorum.count(now, &self.aof, cx);
        if quorum.role_state.local.identity.doubt().is_none() {
            self.aof.end_doubt();
        }

        self.gate.release(now.ns, &self.aof, quorum.role_state.commit_point(), cx);
        quorum.advance(now, Process { aof: &self.aof, held: self.gate.held(), is_stopping }, cx);
        self.give_up_if_due(quorum, cx);

        if !quorum.role_state.leads() {
            if self.has_led {
                self.has_led = false;
                self.gate.forget_offsets();
            }
            self.gate.release(now.ns, &self.aof, quorum.role_state.commit_point(), cx);
        }
    }

    fn give_up_if_due(&mut self, quorum: &mut Quorum, cx: &mut Context) {
        let gives_up = quorum.role_state.take_giving_up(cx);
        if gives_up {
            self.gate.give_up(cx);
        }
    }

    pub fn job_done(
        &mut self,
        now: Now,
        quorum: &mut Quorum,
        cx: &mut Context,
        outcome: Outcome,
        sync_ns: Option<u64>,
    ) {
        let decided = self.aof.decided();
        self.aof.job_done(outcome, &aof_context(now, cx, false));

        if let Some(sync_ns) = sync_ns {
            let (covered, later) = self.gate.writers_of_sync(decided, self.aof.decided());
            self.group_commit.synced(now.ns, sync_ns, covered, later);
            quorum.role_state.local.note_sync((sync_ns / 1_000_000) as i64);
        }
        self.gate.release(now.ns, &self.aof, quorum.role_state.commit_point(), cx);
    }

    pub fn scrub_ended(&mut self, now: Now, quorum: &mut Quorum, cx: &Context, result: Result<(), AofError>) {
        let is_damaged = self.aof.scrub_ended(result, &aof_context(now, cx, false));
        if is_damaged {
            quorum.note_damage();
        }
    }

    /// Appends what is due and starts the next job.
    pub fn append(&mut self, now: Now, quorum: &Quorum, cx: &mut Context, can_snapshot: bool, is_stopping: bool) {
        let commit_point = quorum.role_state.commit_point();
        let mut context = aof_context(now, cx, can_snapshot && !self.is_flushing);
        if self.is_flushing
            || is_stopping
            || cx.node.failover_stage() != Stage::None
            || quorum.role_state.awaits_record()
        {
            self.group_commit.cancel();
        }

        context.expects_writers = self.group_commit.expects_more(now.ns, |client| self.gate.writer(client, &self.aof));
        context.rewrite_lead_percent = rewrite_lead_percent(quorum);

        // An action since `commit` may have put a heartbeat into the log.
        self.aof.observe(&mut cx.node, &mut Vec::new(), &context);
        self.aof.advance(&mut cx.node, &context);
        self.gate.release(now.ns, &self.aof, commit_point, cx);

        let has_failed = self.aof.failure().is_some();
        let had_failed = std::mem::replace(&mut self.has_failed, has_failed);
        if !had_failed && has_failed {
            cx.push(Action::AofFailed);
        }

        let synced_before = std::mem::replace(&mut self.synced_offset, self.aof.synced_offset());
        if synced_before != self.synced_offset {
            cx.push(Action::AofSynced);
            if cx.node.is_linked() {
                cx.push(Action::Replication(repl::Action::Acknowledge));
            }
        }
    }

    /// How long the next sync still waits for more writers, nanoseconds.
    pub fn waits_ns(&self, now_ns: u64) -> Option<u64> {
        let until_ns = self.group_commit.deadline_ns()?;
        if self.aof.is_idle() { None } else { Some(until_ns.saturating_sub(now_ns)) }
    }
}
