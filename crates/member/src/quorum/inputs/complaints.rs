//! Bad messages are logged once for each sender and kind.

use crate::context::Context;
use std::collections::BTreeSet;

/// The most complaints that are logged, so that no sender can fill the log or the memory.
const COMPLAINTS_MAX: usize = 256;
const SHOWN_BYTES_MAX: usize = 200;

/// The pairs of sender and reason that the log has reported.
#[derive(Debug, Default)]
pub struct Complaints(BTreeSet<(String, String)>);

impl Complaints {
    /// Logs that the message `words` from `sender` is ignored, and why.
    pub fn log(&mut self, cx: &mut Context, sender: &str, why: String, words: &[&[u8]]) {
        if self.0.len() < COMPLAINTS_MAX && self.0.insert((sender.to_owned(), why.clone())) {
            let bytes = words.iter().flat_map(|word| word.iter().chain(b" ")).take(SHOWN_BYTES_MAX);
            let shown: Vec<u8> = bytes.copied().collect();
            let shown = shown.trim_ascii_end().escape_ascii();
            cx.warn(format!("Commit quorum: a message from {sender} is ignored: {why}. It was '{shown}'"));
        }
    }
}
