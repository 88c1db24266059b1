//! Stopping: handing over, waiting for replicas, saving, leaving nothing behind.
//!
//! ```text
//!   asked ─► hand over to a replica (`failover`) ─► wait until replicas have everything ─► save ─► gone
//!                └── nobody takes over ──────────────┘      both: `shutdown-timeout` at most
//! ```
//!
//! While a stop hands over or waits, writes wait with it; they are never acknowledged and then lost. What it waits for is decided by
//! [`repl::Node`].

use super::EventLoop;
use super::log::log;
use super::saving::{data_path, save_now, temporary_path};
use super::services::Services;
use crate::disk::RealDisk;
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
    /// It was asked for by a signal while timers stood still: they begin it.
    is_due: bool,
    /// A signal has asked for it, too.
    signalled: bool,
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
        let name = super::signals::name_of_stop(signal);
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
            self.services.shutdown = Some(Pending { mode, deadline_ms: i64::MAX, is_due: true, signalled: true });
            return;
        }
        self.begin_shutdown(mode);
        if let Some(pending) = &mut self.services.shutdown {
            pending.signalled = true;
        }
    }

    /// Begins to stop: replicas get time to catch up first. A stop that is under way goes on as it has begun; but where it waits for a script,
    /// which may have no end, it can be told not to save.
    pub fn begin_shutdown(&mut self, mut mode: ShutdownMode) {
        let now_ms = self.engine.steady_ms;
        let mut deadline_ms = now_ms + self.engine.config.shutdown_timeout.get() * 1000;
        if let Some(pending) = self.services.shutdown.filter(|pending| !pending.is_due) {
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
        let signalled = self.services.shutdown.is_some_and(|pending| pending.signalled);
        self.services.shutdown = Some(Pending { mode, deadline_ms, is_due: false, signalled });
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
        match self.services.shutdown {
            None => {}
            Some(pending) if pending.is_due => self.begin_shutdown(pending.mode),
            Some(_) => {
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
        let Some(Pending { mode, .. }) = self.services.shutdown else { return };
        if self.engine.has_script_aside() && !mode.nosave {
            // What a script is in the middle of must not be saved; the next tick asks again.
            return;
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
        super::process::tell_systemd(&self.engine.config, "STOPPING=1\n");
        let pidfile = self.engine.config.pidfile.get();
        if !pidfile.is_empty() {
            log!(Notice, "Removing the pid file.");
            crate::disk::remove_written(std::path::Path::new(pidfile));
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
