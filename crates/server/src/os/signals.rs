//! Signals: what each of them does. None but SIGKILL ends the server without a word and unsaved.
//!
//! ```text
//!   INT, TERM ─► stop, as `shutdown-on-sigint` and `shutdown-on-sigterm` say
//!   QUIT, XCPU, PWR ─► stop, as SIGTERM
//!   ALRM ─► the stacks of all threads in the log
//!   HUP, USR1, VTALRM, PROF, IO, STKFLT, XFSZ, those of real time ─► a line in the log, nothing else
//!   SEGV, BUS, FPE, ILL, ABRT, SYS, TRAP ─► a report in the log, and the end (`crash`)
//!   PIPE ─► nothing at all: Rust's runtime ignores it
//!   USR2 ─► asks a thread for its stack (`sys::stacks`); from outside nothing
//! ```
//!
//! Redis ignores HUP, PIPE and ALRM; the others that only report here end it at once. XFSZ comes where a file grows beyond a
//! limit: in Redis it hits the child that saves, here it would hit the server. TSTP, TTIN and TTOU stop the process until CONT, as
//! everywhere.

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

/// Not among those that signal-hook names; the same on all processors that Linux has but MIPS, SPARC and Alpha.
const SIGSTKFLT: i32 = 16;
const SIGPWR: i32 = 30;
/// The signals of real time that the C library leaves to programs.
const REAL_TIME: std::ops::RangeInclusive<i32> = 34..=64;

/// Those that stop the server, and their names.
const STOPS: [(i32, &str); 5] =
    [(SIGINT, "SIGINT"), (SIGTERM, "SIGTERM"), (SIGQUIT, "SIGQUIT"), (SIGXCPU, "SIGXCPU"), (SIGPWR, "SIGPWR")];

/// Those that only leave a line in the log, and their names.
const IGNORED: [(i32, &str); 7] = [
    (SIGHUP, "SIGHUP"),
    (SIGUSR1, "SIGUSR1"),
    (SIGVTALRM, "SIGVTALRM"),
    (SIGPROF, "SIGPROF"),
    (SIGIO, "SIGIO"),
    (SIGSTKFLT, "SIGSTKFLT"),
    (SIGXFSZ, "SIGXFSZ: a file has reached the limit of its size (ulimit -f)"),
];

/// Takes the signals over. They wait until [`watch`].
///
/// # Errors
/// As of the operating system.
pub fn take() -> Result<Signals, String> {
    let named = STOPS.iter().chain(&IGNORED).map(|(signal, _)| *signal);
    let signals = Signals::new(named.chain([SIGALRM])).map_err(|e| format!("Can't watch for signals: {e}"))?;
    for signal in REAL_TIME {
        // A program that runs this one, as valgrind does, may keep some of them for itself.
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

/// Acts on signals from now on, on a thread of its own. Those that stop the server go to `handle`.
pub fn watch(mut signals: Signals, handle: LoopHandle<i32>) -> Result<(), String> {
    let body = move || {
        for signal in signals.forever() {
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

/// Runs the final save, which writes to `temporary`. Meanwhile SIGINT ends the process without it.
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
