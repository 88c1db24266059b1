//! Stopping: handing over, waiting for replicas, saving, leaving nothing behind.
//!
//! ```text
//!   asked ─► hand over to a replica (`failover`) ─► wait until replicas have everything ─► save ─► gone
//!                └── nobody takes over ──────────────┘      both: `shutdown-timeout` at most
//! ```
//!
//! While a stop hands over or waits, writes wait with it; they are never acknowledged and then lost. What it waits for is decided by
//! [`repl::Node`].
//!
//! The server cannot stop while the append-only file lacks its base. `SHUTDOWN` then fails, and its client can try again. Nobody sends a
//! signal twice, so a signal waits for the base.

use crate::EventLoop;
use crate::drivers::persistence::saving::{data_path, save_now, temporary_path};
use crate::os::log::log;
use crate::services::Services;
use datafiles::disk::RealDisk;
use engine::config::values::ShutdownMode;
use engine::engine::Engine;
use engine::error::Error;
use engine::pause::Holder;
use persist::Disk;
use repl::{Stage, StopAdvice, StopPlan};
use std::process::ExitCode;
use std::sync::Mutex;

/// The temporary file of the last save, while that keeps the event loop busy.
static LAST_SAVE: Mutex<Option<std::path::PathBuf>> = Mutex::new(None);

fn set_last_save(path: Option<std::path::PathBuf>) {
    *LAST_SAVE.lock().unwrap_or_else(std::sync::PoisonError::into_inner) = path;
}

/// SIGINT has come, on the thread that waits for signals: during the last save it means to leave without it.
pub fn insist() {
    let path = LAST_SAVE.lock().unwrap_or_else(std::sync::PoisonError::into_inner).take();
    if let Some(path) = path {
        log!(Warning, "You insist... exiting now.");
        let _ = RealDisk.remove(&path);
        std::process::exit(1);
    }
}

/// A stop that is under way.
#[derive(Debug, Clone, Copy)]
pub struct Pending {
    /// How it is to go on.
    pub mode: ShutdownMode,
    /// When it goes on without the replicas, milliseconds on the steady clock.
    pub deadline_ms: i64,
    phase: Phase,
    /// A signal has asked for it, too.
    signalled: bool,
}

/// How far a stop is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// A signal came while the timers were paused: they begin the stop.
    Due,
    /// It hands over, or waits for replicas, a script or a save.
    Begun,
    /// Only the base of the append-only file is missing. Writes wait, so the replicas stay in sync.
    AwaitsBase,
    /// The base took longer than `shutdown-timeout`. The server serves, and begins the stop again when the base is complete.
    Deferred,
}

impl Pending {
    /// Whether writes wait for the base of the append-only file.
    pub fn holds_writes(&self) -> bool {
        self.phase == Phase::AwaitsBase
    }
}

impl Services {
    /// The server goes on after all: those who have asked for the stop are told so.
    pub fn cancel_shutdown(&mut self, engine: &mut Engine) {
        self.shutdown = None;
        self.node.cancel_stop(engine.steady_ms);
        self.reflect(engine);
        let error = Error::fixed("ERR Errors trying to SHUTDOWN. Check logs.");
        for key in engine.clients_in_shutdown() {
            engine.unblock_with(key, Some(&error));
        }
    }
}

impl EventLoop {
    /// A signal has come.
    pub fn signalled(&mut self, signal: i32) {
        let name = crate::os::signals::name_of_stop(signal);
        let mode = match signal {
            signal_hook::consts::SIGINT => self.engine.config.shutdown_on_sigint,
            _ => self.engine.config.shutdown_on_sigterm,
        };
        if self.services.shutdown.is_some_and(|pending| pending.signalled) && signal == signal_hook::consts::SIGINT {
            log!(Warning, "You insist... exiting now.");
            self.leave(ExitCode::FAILURE);
            return;
        }
        log!(Warning, "Received {name} scheduling shutdown...");
        if self.services.cron_paused {
            // What a signal asks for is done by the timers.
            self.services.shutdown = Some(Pending { mode, deadline_ms: i64::MAX, phase: Phase::Due, signalled: true });
            return;
        }
        self.request_shutdown(mode, true);
    }

    /// Begins to stop: replicas get time to catch up first. A stop that is under way goes on as it has begun; but where it waits for a script,
    /// which may have no end, it can be told not to save.
    pub fn begin_shutdown(&mut self, mode: ShutdownMode) {
        self.request_shutdown(mode, false);
    }

    fn request_shutdown(&mut self, mut mode: ShutdownMode, mut signalled: bool) {
        if let Some(pending) = &mut self.services.shutdown {
            pending.signalled |= signalled;
            signalled = pending.signalled;
            pending.mode.force |= mode.force && pending.phase == Phase::AwaitsBase;
        }
        let now_ms = self.engine.steady_ms;
        let mut deadline_ms = now_ms + self.engine.config.shutdown_timeout.get() * 1000;
        if let Some(pending) = self.services.shutdown.filter(|p| matches!(p.phase, Phase::Begun | Phase::AwaitsBase)) {
            let is_freed = mode.nosave && !pending.mode.nosave && self.engine.has_script_aside();
            if !is_freed || self.services.node.failover_stage() != Stage::None {
                return;
            }
            mode = ShutdownMode { nosave: true, save: false, ..pending.mode };
            deadline_ms = pending.deadline_ms;
            self.services.node.cancel_stop(now_ms);
        }
        log!(Notice, "User requested shutdown...");
        self.services.take_effects(&mut self.engine);
        self.services.shutdown = Some(Pending { mode, deadline_ms, phase: Phase::Begun, signalled });
        // Nobody would come to tell a script that stands still in the debugger to go on.
        self.engine.hasten_debugged_script();
        let is_replaced = self.engine.pause.is_held_by(Holder::Sentinel, now_ms);
        let hand_over = mode.failover && !is_replaced;
        let plan = StopPlan { deadline_ms, hand_over, wait: !mode.now, abandons_change: mode.nosave };
        let advice = self.services.node.begin_stop(now_ms, plan);
        self.go_on_stopping(advice);
    }

    /// Each tick: whether the stop can go on, or the time is up.
    pub fn shutdown_cron(&mut self) {
        let Some(Pending { mode, phase, .. }) = self.services.shutdown else { return };
        match phase {
            Phase::Deferred if self.is_writing_base() => {}
            Phase::Due | Phase::Deferred => self.begin_shutdown(mode),
            Phase::AwaitsBase => self.finish_shutdown(),
            Phase::Begun => {
                let advice = self.services.node.advance_stop(self.engine.steady_ms);
                self.go_on_stopping(advice);
            }
        }
    }

    fn go_on_stopping(&mut self, advice: StopAdvice) {
        self.services.reflect(&mut self.engine);
        self.drive_replication();
        match advice {
            StopAdvice::Wait | StopAdvice::HandedOver => {}
            StopAdvice::Go => self.finish_shutdown(),
        }
    }

    fn finish_shutdown(&mut self) {
        let Some(pending @ Pending { mode, .. }) = self.services.shutdown else { return };
        if self.engine.has_script_aside() && !mode.nosave {
            // What a script is in the middle of must not be saved; the next tick asks again.
            return;
        }
        if pending.signalled && !mode.force && self.is_writing_base() {
            return self.wait_for_base(pending);
        }
        if !self.cancel_save() {
            // Its file is taking the old one's place and must not do so after ours; the next tick asks again.
            return;
        }
        self.tell_of_replicas();
        if !self.close_aof(mode) {
            return self.fail_shutdown();
        }
        let mut is_on_disk = self.services.appending.aof.is_healthy() && !self.engine.has_script_aside();
        let has_data = self.services.sentinel.is_none();
        let wanted = has_data && (mode.save || (!self.engine.config.save.0.is_empty() && !mode.nosave));
        if wanted && !self.services.awaits_data() {
            log!(Notice, "Saving the final RDB snapshot before exiting.");
            set_last_save(Some(temporary_path(&data_path(&self.engine), None)));
            let saved = save_now(&mut self.services, &mut self.engine);
            set_last_save(None);
            if saved.is_err() && !mode.force {
                log!(Warning, "Error trying to save the DB, can't exit.");
                return self.fail_shutdown();
            }
            is_on_disk |= saved.is_ok() && !self.engine.config.appendonly;
        }
        if is_on_disk {
            self.remember_proper_stop();
        }
        self.leave(ExitCode::SUCCESS);
    }

    /// Whether the append-only file needs a base, and is going to get one.
    fn is_writing_base(&self) -> bool {
        let aof = &self.services.appending.aof;
        aof.lacks_base() && aof.failure().is_none() && !self.services.awaits_data() && !self.engine.has_script_aside()
    }

    fn wait_for_base(&mut self, pending: Pending) {
        if self.engine.steady_ms >= pending.deadline_ms {
            log!(
                Warning,
                "Writing initial AOF, can't exit within shutdown-timeout: serving until it is complete, then shutting down. SHUTDOWN FORCE exits without it."
            );
            self.services.cancel_shutdown(&mut self.engine);
            self.services.shutdown = Some(Pending { phase: Phase::Deferred, ..pending });
        } else if pending.phase != Phase::AwaitsBase {
            log!(Notice, "Writing initial AOF, can't exit yet: waiting for it.");
            self.services.shutdown = Some(Pending { phase: Phase::AwaitsBase, ..pending });
            self.services.reflect(&mut self.engine);
        }
    }

    /// Syncs the append-only file. Returns false if the next start would load less data than there is, unless `mode` accepts that.
    fn close_aof(&mut self, mode: ShutdownMode) -> bool {
        if !self.engine.config.appendonly || self.services.sentinel.is_some() || self.services.awaits_data() {
            return true;
        }
        log!(Notice, "Calling fsync() on the AOF file.");
        self.flush_aof();
        let aof = &self.services.appending.aof;
        let (problem, may_exit) = match aof.failure() {
            None if aof.is_healthy() => return true,
            None => ("Writing initial AOF".into(), mode.force),
            Some(error) => (format!("The AOF is incomplete ({error})"), mode.force || mode.nosave),
        };
        log!(Warning, "{problem}{}", if may_exit { ". Exit anyway." } else { ", can't exit." });
        may_exit
    }

    fn fail_shutdown(&mut self) {
        log!(Warning, "Errors trying to shut down the server. Check the logs for more information.");
        self.services.cancel_shutdown(&mut self.engine);
    }

    fn tell_of_replicas(&self) {
        let end = self.services.node.offset();
        let replicas = self.services.node.replicas();
        let has_all = |replica: &repl::Progress| replica.is_online() && replica.acknowledged() >= end;
        for (id, replica) in replicas.iter().filter(|(_, replica)| !has_all(replica)) {
            log!(
                Notice,
                "Lagging replica {} reported offset {} behind master, lag={}, state={}.",
                replicas.contact(id).map_or(String::new(), ToString::to_string),
                end - replica.acknowledged().min(end),
                (self.engine.steady_ms - replica.acknowledged_ms()) / 1000,
                replica.state_name()
            );
        }
        if !replicas.is_empty() {
            let in_sync = replicas.iter().filter(|(_, replica)| has_all(replica)).count();
            log!(Notice, "{in_sync} of {} replicas are in sync when shutting down.", replicas.len());
        }
    }

    fn leave(&mut self, code: ExitCode) {
        crate::os::process::tell_systemd(&self.engine.config, "STOPPING=1\n");
        let pidfile = self.engine.config.pidfile.get();
        if !pidfile.is_empty() {
            log!(Notice, "Removing the pid file.");
            datafiles::disk::remove_written(std::path::Path::new(pidfile));
        }
        let socket = self.engine.config.unixsocket.get();
        if !socket.is_empty() {
            log!(Notice, "Removing the unix socket file.");
            let _ = RealDisk.remove(socket.as_ref());
        }
        log!(Warning, "Redis is now ready to exit, bye bye...");
        self.exit = Some(code);
    }
}
