//! Waiting for a line in a log. A server writes its log on another thread, so a line can follow the reply or the state that it explains.

use super::{PATIENCE, holds_within};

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
