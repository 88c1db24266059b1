//! The other processes that have used a node's id. `bus/rivals.rs` decides which of them are copies.

use crate::api::LinkId;
use crate::formats::wire::RunId;
use alloc::vec::Vec;
use base::host::Host;

/// How many rivals of one node are remembered.
const RIVALS_MAX: usize = 8;

/// What tells a process from others with its node id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    Run(RunId),
    BusAddress(Host, u16),
}

/// A PING that has left after a rival appeared. Only its answer shows that both run, since an earlier PONG can be from a dead process.
#[derive(Clone, Copy, Debug)]
pub struct Probe {
    pub link: LinkId,
    /// The PING's number on that link.
    pub number: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct Rival {
    pub process: Process,
    pub first_seen_at: u64,
    pub last_seen_at: u64,
    pub probe: Option<Probe>,
    pub is_copy: bool,
}

/// The rivals of one node, the last seen at the end.
#[derive(Clone, Debug, Default)]
pub struct Rivals(Vec<Rival>);

impl Rivals {
    /// Takes a process out of the list, or makes an entry for it.
    pub fn take(&mut self, process: Process, now: u64, forget_ms: u64) -> Rival {
        self.0.retain(|rival| matches!(rival.process, Process::Run(_)) || now < rival.last_seen_at + forget_ms);
        match self.0.iter().position(|rival| rival.process == process) {
            Some(at) => Rival { last_seen_at: now, ..self.0.remove(at) },
            None => Rival { process, first_seen_at: now, last_seen_at: now, probe: None, is_copy: false },
        }
    }

    pub fn put(&mut self, rival: Rival) {
        if self.0.len() == RIVALS_MAX {
            self.0.remove(0);
        }
        self.0.push(rival);
    }
}
