//! Rule 65: the output that waits for the end of a suspended script.
//!
//! A script's writes get their offset only when the script and its transaction have ended. Until then the gate has no
//! barrier for a message that may tell of them. So it notes only where that message begins in the client's output.

use super::Output;
use std::collections::BTreeMap;

/// The output of each client from its first message on, by the client's slot. It follows all of the client's pending
/// replies.
#[derive(Debug, Default)]
pub(super) struct ScriptOutput(BTreeMap<u32, Output>);

impl ScriptOutput {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    pub fn has(&self, client: u32) -> bool {
        !self.is_empty() && self.0.contains_key(&client)
    }

    /// Where the client's waiting output begins.
    #[inline]
    pub fn start(&self, client: u32) -> Option<usize> {
        if self.is_empty() { None } else { self.0.get(&client).map(|output| output.start) }
    }

    /// Adds a client's new output.
    pub fn add(&mut self, client: u32, new: Output) {
        let empty = Output { start: new.start, end: new.start, shared_bytes: 0, is_one_reply: false, ..new };
        let output = self.0.entry(client).or_insert(empty);
        assert!(output.end <= new.start, "output is held once, in order");

        output.end = new.end;
        output.shared_bytes += new.shared_bytes;
    }

    #[inline]
    pub fn get_mut(&mut self, client: u32) -> Option<&mut Output> {
        self.0.get_mut(&client)
    }

    pub fn forget(&mut self, client: u32) {
        self.0.remove(&client);
    }

    /// Takes the output of all clients.
    pub fn take(&mut self) -> BTreeMap<u32, Output> {
        std::mem::take(&mut self.0)
    }
}
