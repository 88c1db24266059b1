//! Signals for the processes of a test.

use super::{PATIENCE, holds_within};
use std::fs;
use std::process::Command;

/// Sends a signal by its name, such as `TERM`. It does not wait for the signal's effect.
#[track_caller]
pub fn send(pid: u32, name: &str) {
    let status = Command::new("sh").args(["-c", &format!("kill -{name} {pid}")]).status().unwrap();
    assert!(status.success(), "can't send {name} to the process {pid}");
}

/// Stops a process, and waits until all its threads have stopped. Until then it could still answer a request.
#[track_caller]
pub fn freeze(pid: u32) {
    send(pid, "STOP");
    assert!(holds_within(PATIENCE, || is_frozen(pid)), "the process {pid} has not stopped");
}

/// Lets a frozen process continue.
#[track_caller]
pub fn thaw(pid: u32) {
    send(pid, "CONT");
}

/// Whether no thread of the process can run.
pub fn is_frozen(pid: u32) -> bool {
    let mut threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    threads.all(|thread| {
        // A thread that has just ended has no such file.
        let Ok(stat) = fs::read_to_string(thread.path().join("stat")) else { return true };
        stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with(['T', 'Z', 'X']))
    })
}

/// A process that is no child of the test, by its ID. It is killed at the end.
pub struct Daemon(pub String);

impl Daemon {
    /// An orphan that has ended may stay a zombie.
    pub fn runs(&self) -> bool {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.0)).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, fields)| !fields.starts_with(['Z', 'X']))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        if self.runs() {
            let _ = Command::new("sh").args(["-c", &format!("kill -KILL {}", self.0)]).status();
        }
    }
}
