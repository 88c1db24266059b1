//! The deadline of a measurement.
//!
//! A thread that is stuck cannot be ended, so a deadline that passes ends the whole process. `report` and `all` must go on
//! after that, so they run each measurement in a process of its own.

use crate::figure::Figure;
use crate::process::{Folder, Process, abort};
use anyhow::{Context, Result, ensure};
use std::ffi::OsString;
use std::process::Command;
use std::time::Duration;

/// The exit status after a deadline, as that of `timeout`.
const TOO_LATE: i32 = 124;
/// How long a child may take to remove its servers after its deadline, before its parent does that.
const GRACE: Duration = Duration::from_secs(10);

/// Aborts this process if it still runs after `limit`.
pub fn set(measurement: &str, limit: Duration) {
    let reason = format!("{measurement} did not end within its deadline of {} s", limit.as_secs());
    std::thread::spawn(move || {
        std::thread::sleep(limit);
        abort(&reason, TOO_LATE);
    });
}

/// Runs `bench` with these arguments in a child process, and returns the figures of that measurement.
pub fn measure_in_child(arguments: &[OsString], limit: Duration) -> Result<Vec<Figure>> {
    let folder = Folder::new()?;
    let figures = folder.path().join("figures.json");
    let mut command = Command::new(THIS_PROGRAM);
    command.args(arguments).args(["--deadline", &limit.as_secs().to_string(), "--figures-to"]).arg(&figures);
    // The child's folders lie within ours, so they go even if it has to be killed.
    command.env("TMPDIR", folder.path());
    let status = Process::start(&mut command)?.wait(limit + GRACE)?;
    ensure!(status.code() != Some(TOO_LATE), "its deadline of {} s has passed", limit.as_secs());
    ensure!(status.success(), "it failed ({status})");
    serde_json::from_slice(&std::fs::read(figures)?).context("reading its figures")
}

/// Unlike the program's path, this still names the running build after `cargo build` has replaced the file.
pub const THIS_PROGRAM: &str = "/proc/self/exe";
