//! Which optional system calls the process survives.
//!
//! A seccomp filter may kill a process for a call instead of refusing the call. Debian's units for Redis do so for
//! calls that Redis never makes. The server can do without those calls, so a child process tries them at the start.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

/// A kind of call that the server makes only if it may.
#[derive(Clone, Copy, Debug)]
pub enum Call {
    /// Changes a thread's priority or its scheduling policy.
    Scheduling,
    /// Changes a file's owner.
    ChangeOwner,
}

/// Whether a call would kill the process, for each [`Call`].
static IS_FATAL: [AtomicBool; 2] = [const { AtomicBool::new(false) }; 2];

/// Finds out which calls would kill the process. Call it before data is loaded, since it forks under a filter.
pub fn probe() {
    // SAFETY: the call only returns the seccomp mode.
    let is_filtered = unsafe { libc::prctl(libc::PR_GET_SECCOMP) } > 0;
    if !is_filtered {
        return;
    }

    for call in [Call::Scheduling, Call::ChangeOwner] {
        IS_FATAL[call as usize].store(!child_survives(call), Ordering::Relaxed);
    }
}

/// Checks that the process survives this kind of call.
///
/// # Errors
/// If [`probe`] has not seen a child survive it.
pub fn check(call: Call) -> io::Result<()> {
    if IS_FATAL[call as usize].load(Ordering::Relaxed) {
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, "a system call filter forbids it"));
    }
    Ok(())
}

fn child_survives(call: Call) -> bool {
    // SAFETY: the child makes only system calls, takes no lock, allocates nothing, and never returns.
    let child = unsafe { libc::fork() };
    if child == 0 {
        try_and_exit(call);
    }
    if child < 0 {
        return false;
    }

    let mut status = 0;
    // SAFETY: the call writes the integer, which lives until it returns.
    while unsafe { libc::waitpid(child, &raw mut status, 0) } != child {
        if io::Error::last_os_error().kind() != io::ErrorKind::Interrupted {
            return false;
        }
    }
    libc::WIFEXITED(status)
}

fn try_and_exit(call: Call) -> ! {
    // SAFETY: the calls take only numbers. Each has an invalid argument, so the kernel refuses it and changes nothing.
    unsafe {
        // A child that is killed must leave no core dump.
        libc::prctl(libc::PR_SET_DUMPABLE, 0);
        match call {
            Call::Scheduling => {
                libc::syscall(libc::SYS_setpriority, -1, 0, 0);
                libc::syscall(libc::SYS_sched_setscheduler, -1, 0, 0);
                libc::syscall(libc::SYS_sched_getattr, -1, 0, 0, 0);
                libc::syscall(libc::SYS_sched_setattr, -1, 0, 0);
            }
            Call::ChangeOwner => {
                libc::fchown(-1, 0, 0);
            }
        }
        libc::_exit(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives the calling thread and its children a filter that answers one system call with `verdict`.
    fn filter(number: libc::c_long, verdict: u32) {
        let step = |code: u32, jf, k| libc::sock_filter { code: code as u16, jt: 0, jf, k };
        let mut steps = [
            step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
            step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 1, number as u32),
            step(libc::BPF_RET | libc::BPF_K, 0, verdict),
            step(libc::BPF_RET | libc::BPF_K, 0, libc::SECCOMP_RET_ALLOW),
        ];
        let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };

        // SAFETY: the kernel copies the program, which lives until the call returns.
        unsafe {
            assert_eq!(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 0);
            assert_eq!(libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program), 0);
        }
    }

    #[test]
    fn a_call_counts_as_fatal_only_under_a_filter_that_kills_for_it() {
        let refuse = libc::SECCOMP_RET_ERRNO | libc::EPERM as u32;
        for (number, verdict, expected) in [
            (libc::SYS_setpriority, libc::SECCOMP_RET_KILL_PROCESS, [false, true]),
            (libc::SYS_sched_setscheduler, libc::SECCOMP_RET_KILL_THREAD, [false, true]),
            (libc::SYS_sched_setattr, libc::SECCOMP_RET_TRAP, [false, true]),
            (libc::SYS_fchown, libc::SECCOMP_RET_KILL_PROCESS, [true, false]),
            (libc::SYS_setpriority, refuse, [true, true]),
        ] {
            let filtered = std::thread::spawn(move || {
                filter(number, verdict);
                [Call::Scheduling, Call::ChangeOwner].map(child_survives)
            });
            assert_eq!(filtered.join().unwrap(), expected, "call {number}, verdict {verdict:x}");
        }
    }
}
