//! The machines that a proxy knows, by where it has them from.

use crate::wire::whereabouts::{MACHINES_MAX, Whereabouts};
use alloc::vec::Vec;
use base::HostPort;

#[derive(Debug, Default)]
pub struct Machines {
    /// Those of the configuration. They are asked in each search, since the learned ones may all be gone.
    seeds: Vec<HostPort>,
    /// Those that the primary has last listed, perhaps to an earlier run of the proxy.
    learned: Vec<HostPort>,
    /// Those of `learned` that are outside the active site. `None` until a primary has answered this run.
    standbys: Option<Vec<HostPort>>,
    /// Those that other machines have listed in the running search. The primary may be newer than all that the proxy knows.
    hints: Vec<HostPort>,
}

impl Machines {
    pub fn new(seeds: Vec<HostPort>, learned: Vec<HostPort>) -> Self {
        Self { seeds, learned, ..Self::default() }
    }

    /// All that a search asks. Some come twice.
    pub fn all(&self) -> impl Iterator<Item = &HostPort> {
        self.learned.iter().chain(&self.seeds).chain(&self.hints)
    }

    pub fn has(&self, address: &HostPort) -> bool {
        self.all().any(|known| known == address)
    }

    /// How many the group has, as far as the proxy knows.
    pub fn count(&self) -> usize {
        if self.learned.is_empty() { self.seeds.len() } else { self.learned.len() }
    }

    /// Whether a primary has listed the machines since the proxy's start.
    pub fn are_confirmed(&self) -> bool {
        self.standbys.is_some()
    }

    /// Whether the last primary has listed this machine.
    pub fn is_member(&self, address: &HostPort) -> bool {
        self.learned.contains(address)
    }

    /// Whether this machine is known to be in the active site, so that it could win the next election.
    pub fn is_active(&self, address: &HostPort) -> bool {
        self.is_member(address) && self.standbys.as_ref().is_some_and(|standbys| !standbys.contains(address))
    }

    /// Takes the list of the primary. Returns the machines if they have changed.
    pub fn learn(&mut self, answer: &Whereabouts) -> Option<Vec<HostPort>> {
        self.hints.clear();
        self.standbys = Some(answer.standbys.clone());

        let mut listed: Vec<HostPort> = answer.all_machines().cloned().collect();
        listed.sort();
        if listed.is_empty() || listed == self.learned {
            return None;
        }

        self.learned = listed;
        Some(self.learned.clone())
    }

    /// Takes the list of any other machine.
    pub fn hear_of(&mut self, answer: &Whereabouts) {
        for address in answer.all_machines() {
            if !self.has(address) && self.hints.len() < MACHINES_MAX {
                self.hints.push(address.clone());
            }
        }
    }
}
