//! The crash report: the signal or the failed assertion, and the stacks of all threads, in the format that operators
//! and tools know from Redis. SIGALRM and the watchdog log the same stacks without a crash.
//!
//! The rest of Redis's report (INFO, clients, registers, a memory test) is left out, because reading that state would
//! race with the thread that owns it.

use crate::os::log::{self, log};
use engine::REDIS_VERSION;
use sys::stacks::{self, Crash};

const START: &str = "\n\n=== REDIS BUG REPORT START: Cut & paste starting from here ===\n";
const END: &str = "\n=== REDIS BUG REPORT END. Make sure to include from START to END. ===\n\n";

/// Installs the crash handlers. Call this on the main thread.
pub fn prepare(enabled: bool) {
    if let Err(error) = stacks::install(report) {
        log!(Warning, "Crashes cannot be reported: {error}");
    }
    stacks::enable(enabled);
    sys::allocator::on_failure(|bytes| {
        log::warn_without_memory(format_args!(
            "Out Of Memory allocating {bytes} bytes! The system refuses more: set maxmemory below its limit, or raise that"
        ));
    });
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        usual(panic);
        if stacks::is_enabled() {
            log::raw(START);
            log!(Warning, "=== ASSERTION FAILED ===");
            panic.to_string().lines().for_each(|line| log!(Warning, "==> {line}"));
            write_stacks(&format!("\nCurrent thread:\n{}", std::backtrace::Backtrace::force_capture()));
            log::raw(END);
        }
    }));
}

/// Logs a fatal signal.
fn report(crash: Crash, stacks: Option<&str>) {
    // The log's thread may be the one that has crashed.
    log::use_thread(false);
    let Crash { signal, code, address } = crash;
    if let Some(stacks) = stacks {
        write_stacks(stacks);
        log::raw(END);
        return;
    }
    log::raw(START);
    log!(Warning, "Redis {REDIS_VERSION} crashed by signal: {signal}, si_code: {code}");
    if code > 0 {
        log!(Warning, "Accessing address: {address:#x}");
    } else {
        // A signal sent by a process carries the sender's IDs instead of an address.
        log!(Warning, "Killed by PID: {}, UID: {}", address as u32, (address >> 32) as u32);
    }
}

/// Logs the stacks of all threads.
pub fn show_stacks(why: &str) {
    log!(Warning, "--- {why} ---");
    write_stacks(&stacks::all());
    log::raw("--------\n");
}

fn write_stacks(stacks: &str) {
    log::raw("\n------ STACK TRACE ------\n");
    log::raw(stacks);
    log::raw("\n------ STACK TRACE DONE ------\n");
}
