//! The logs of processes: waiting for a line, and keeping the logs of a failed test.
//!
//! A server writes its log on another thread, so a line can follow the reply or the state that it explains.

use super::{PATIENCE, holds_within};
use std::path::Path;
use std::{fs, io};

/// Waits until the log that `read` returns contains `text`. Returns that log.
#[track_caller]
pub fn expect_log(read: impl Fn() -> String, text: &str) -> String {
    let mut log = String::new();
    let is_logged = holds_within(PATIENCE, || {
        log = read();
        log.contains(text)
    });
    assert!(is_logged, "no '{text}' in the log:\n{log}");
    log
}

/// Copies the logs of a failed test's folder to `target/tmp/failed/TEST/FOLDER`, and prints that path.
///
/// A log is a file that is named `log`, or has that extension, at any depth.
pub fn keep(folder: &Path) {
    // The archives of CI refuse a colon in a name.
    let test = std::thread::current().name().unwrap_or("unnamed").replace("::", ".");
    let failed = Path::new(env!("CARGO_TARGET_TMPDIR")).join("failed");
    let kept = failed.join(test).join(folder.file_name().unwrap_or_default());

    // The thread is panicking, so a second panic would abort all tests.
    if let Err(error) = copy_logs(folder, &kept) {
        eprintln!("Some logs of {} cannot be kept: {error}", folder.display());
    }
    if kept.exists() {
        eprintln!("Logs are kept in {}", kept.display());
    }
}

/// Continues after an error, since a running process may remove its files meanwhile. Returns the last error.
fn copy_logs(from: &Path, to: &Path) -> io::Result<()> {
    let mut outcome = Ok(());
    for entry in fs::read_dir(from)?.flatten() {
        let Ok(kind) = entry.file_type() else { continue };
        let path = entry.path();
        let copy = to.join(entry.file_name());

        if kind.is_dir() {
            outcome = copy_logs(&path, &copy).and(outcome);
        } else if kind.is_file() && path.extension().or(path.file_name()).is_some_and(|name| name == "log") {
            fs::create_dir_all(to)?;
            outcome = fs::copy(&path, &copy).and(outcome);
        }
    }
    outcome
}
