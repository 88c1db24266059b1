//! What each signal does. Only SIGKILL ends the server silently and without saving.
//!
//! ```text
//!   INT, TERM ─► stop, as `shutdown-on-sigint` and `shutdown-on-sigterm` say
//!   QUIT, XCPU, PWR ─► stop, as SIGTERM
//!   ALRM ─► the stacks of all threads in the log
//!   HUP, USR1, VTALRM, PROF, IO, STKFLT, XFSZ, real-time signals ─► only a line in the log
//!   SEGV, BUS, FPE, ILL, ABRT, SYS, TRAP ─► a report in the log, then exit (`crash`)
//!   PIPE ─► nothing at all: Rust's runtime ignores it
//!   USR2 ─► asks a thread for its stack (`sys::stacks`); ignored from outside
//! ```
//!
//! Redis ignores HUP, PIPE and ALRM, and exits at once on the other signals that are only logged here. XFSZ arrives
//! when a file exceeds the size limit: in Redis it hits the child that saves, but here it would hit the server. TSTP,
//! TTIN and TTOU stop the process until CONT, as usual.

use crate::os::log::log;
use crate::os::worker::LoopHandle;
use datafiles::disk::RealDisk;
use persist::Disk;
use signal_hook::consts::{
    SIGALRM, SIGHUP, SIGINT, SIGIO, SIGPROF, SIGQUIT, SIGTERM, SIGUSR1, SIGVTALRM, SIGXCPU, SIGXFSZ,
};
use signal_hook::iterator::Signals;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

/// signal-hook does not define this signal. Its number is the same on all Linux architectures except MIPS, SPARC and
/// Alpha.
const SIGSTKFLT: i32 = 16;
const SIGPWR: i32 = 30;
/// The real-time signals that the C library leaves to programs.
const REAL_TIME: std::ops::RangeInclusive<i32> = 34..=64;

/// The signals that stop the server, and their names.
const STOPS: [(i32, &str); 5] =
    [(SIGINT, "SIGINT"), (SIGTERM, "SIGTERM"), (SIGQUIT, "SIGQUIT"), (SIGXCPU, "SIGXCPU"), (SIGPWR, "SIGPWR")];

/// The signals that are only logged, and their names.
const IGNORED: [(i32, &str); 7] = [
    (SIGHUP, "SIGHUP"),
    (SIGUSR1, "SIGUSR1"),
    (SIGVTALRM, "SIGVTALRM"),
    (SIGPROF, "SIGPROF"),
    (SIGIO, "SIGIO"),
    (SIGSTKFLT, "SIGSTKFLT"),
    (SIGXFSZ, "SIGXFSZ: a file has reached the limit of its size (ulimit -f)"),
];

/// Installs the signal handlers. Signals stay pending until [`watch`] is called.
///
/// # Errors
/// The operating system's error.
pub fn take() -> Result<Signals, String> {
    let named = STOPS.iter().chain(&IGNORED).map(|(signal, _)| *signal);
    let signals = Signals::new(named.chain([SIGALRM])).map_err(|e| format!("Can't watch for signals: {e}"))?;
    for signal in REAL_TIME {
        // A host program such as valgrind may reserve some signals for itself.
        if let Err(error) = signals.add_signal(signal) {
            log!(Debug, "Can't watch for signal {signal}: {error}");
        }
    }
    Ok(signals)
}

/// The name of a signal that stops the server.
pub fn name_of_stop(signal: i32) -> &'static str {
    STOPS.iter().find(|(number, _)| *number == signal).map_or("a signal", |(_, name)| name)
}

/// Starts the thread that handles signals. It sends the signals that stop the server to `handle`.
pub fn watch(mut signals: Signals, handle: LoopHandle<i32>) -> Result<(), String> {
    let body = move || {
        let mut has_met_file_limit = false;
        for signal in signals.forever() {
            // If the log is the file at its limit, each line about this signal raises it again.
            if signal == SIGXFSZ && std::mem::replace(&mut has_met_file_limit, true) {
                continue;
            }
            if signal == SIGALRM {
                crate::os::crash::show_stacks("Received SIGALRM");
                continue;
            }
            if !STOPS.iter().any(|(number, _)| *number == signal) {
                let name = IGNORED.iter().find(|(number, _)| *number == signal).map(|(_, name)| *name);
                match name {
                    Some(name) => log!(Notice, "Received {name}. It changes nothing."),
                    None => log!(Notice, "Received signal {signal}. It changes nothing."),
                }
                continue;
            }
            if signal == SIGINT {
                force_exit();
            }
            handle.send(signal);
        }
    };
    let panicked = || log!(Warning, "Signals are no longer heard: the thread for them has panicked");
    crate::os::worker::run("rk-signals", body, panicked).map_err(|e| format!("Can't start a thread: {e}"))
}

/// The temporary file of the final save, while that keeps the event loop busy.
static LAST_SAVE: Mutex<Option<PathBuf>> = Mutex::new(None);

/// Runs the final save, which writes to `temporary`. Meanwhile SIGINT ends the process without finishing the save.
pub fn during_last_save<T>(temporary: PathBuf, save: impl FnOnce() -> T) -> T {
    let set = |path| *LAST_SAVE.lock().unwrap_or_else(PoisonError::into_inner) = path;
    set(Some(temporary));
    let result = save();
    set(None);
    result
}

fn force_exit() {
    let path = LAST_SAVE.lock().unwrap_or_else(PoisonError::into_inner).take();
    if let Some(path) = path {
        log!(Warning, "You insist... exiting now.");
        let _ = RealDisk.remove(&path);
        std::process::exit(1);
    }
}
