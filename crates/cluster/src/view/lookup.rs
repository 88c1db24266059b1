//! The addresses that a node's name has led to. `bus/lookup.rs` decides when to ask for them.

use alloc::vec::Vec;
use core::net::IpAddr;

/// The search for one node.
#[derive(Clone, Debug, Default)]
pub struct Lookup {
    /// The earliest moment of the next lookup; `u64::MAX` while one is under way.
    pub ask_at: u64,
    /// The addresses of the name, unless the known address is among them.
    pub found: Vec<IpAddr>,
    pub attempts: usize,
}

impl Lookup {
    pub fn has_addresses(&self) -> bool {
        !self.found.is_empty()
    }

    /// The address for the next attempt to connect.
    pub fn next_address(&mut self, known: Option<IpAddr>) -> Option<IpAddr> {
        let turn = self.attempts.checked_rem(self.found.len() + usize::from(known.is_some()))?;
        self.attempts += 1;
        self.found.get(turn).copied().or(known)
    }

    /// The node is up, so its name may have a new address.
    pub fn hurry(&mut self) {
        if self.ask_at != u64::MAX {
            self.ask_at = 0;
        }
    }

    /// The node has another address or name.
    pub fn restart(&mut self) {
        self.found.clear();
        self.hurry();
    }

    /// A handshake has given the node its real id, so the answer to a lookup under way will not reach it.
    pub fn abandon_question(&mut self) {
        self.ask_at = 0;
    }
}
