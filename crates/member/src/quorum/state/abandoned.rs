//! The members that `FORCE` has left behind (rule 14).
//!
//! These members may still run behind a broken link, and a majority of them keeps taking writes until it hears of the new epoch. So the
//! members of the forced group remember their addresses, and the primary probes each address that answers.

use super::identity::is_forced_since;
use super::peers::{Contact, Peers};
use crate::api::HostPort;
use crate::quorum::formats::record::Record;
use crate::quorum::formats::voter_file::{ABANDONED_MAX, VoterFile};
use crate::quorum::formats::wire::PeerState;
use repl::mutants::{Mutant, breaks};

/// The addresses of members that may not have heard of a `FORCE`.
#[derive(Debug, Default)]
pub struct Abandoned {
    /// The newest first.
    addresses: Vec<HostPort>,
    /// The abandoned addresses at which a server answers that the group may take in as a member.
    reachable: Vec<HostPort>,
    /// The addresses that `QUORUM FORGET` has given up, the newest first. The seeds or the record's sites may still name them.
    forgotten: Vec<HostPort>,
}

impl Abandoned {
    pub fn of_file(file: &VoterFile) -> Self {
        Self { addresses: file.abandoned.clone(), reachable: Vec::new(), forgotten: file.forgotten.clone() }
    }

    /// `QUORUM FORGET`. Returns how many addresses are given up.
    pub fn give_up(&mut self) -> usize {
        let count = self.addresses.len();
        self.reachable.clear();
        self.forgotten.splice(..0, self.addresses.drain(..));
        self.forgotten.truncate(ABANDONED_MAX);
        count
    }

    pub fn forgotten(&self) -> &[HostPort] {
        &self.forgotten
    }

    /// A member has called from this address, so the address is in use again.
    pub fn note_member_at(&mut self, address: &HostPort) {
        self.forgotten.retain(|forgotten| forgotten != address);
    }

    pub fn add(&mut self, mut addresses: Vec<HostPort>) {
        self.forgotten.retain(|address| !addresses.contains(address));
        addresses.retain(|address| !self.addresses.contains(address));
        addresses.append(&mut self.addresses);
        addresses.truncate(ABANDONED_MAX);
        self.addresses = addresses;
    }

    pub fn addresses(&self) -> &[HostPort] {
        &self.addresses
    }

    /// The addresses that a primary probes besides its voters.
    pub fn reachable(&self) -> &[HostPort] {
        &self.reachable
    }

    /// Updates the addresses from the latest answers. While the list of voters is short, a server outside any group may be the replacement
    /// of a voter, so the group claims it (rule 27). Once the list is full, an address is forgotten when its server has the forced group's
    /// data, or does not belong to this group.
    pub fn review(&mut self, record: &Record, peers: &Peers) {
        let is_short = record.voters.len() < record.size.into();
        let is_ours = |state: &PeerState| state.open_group() == Some(record.group);
        let has_joined = |state: &PeerState| state.position.is_some_and(|at| !is_forced_since(at.epoch, record.epoch));
        if !is_short && breaks(Mutant::QuorumForgetsAbandonedVoters) {
            self.addresses.clear();
        }
        self.reachable.clear();
        self.addresses.retain(|address| {
            // The operator has declared a removed machine gone, so forget it.
            // If it still answers, keep it until it has heard of the `FORCE`.
            let is_removed = record.removed.has_address(address);
            let Contact::Answers(state) = peers.contact(address) else { return !is_removed };
            if is_removed && (!is_ours(&state) || state.promised >= record.epoch) {
                return false;
            }
            let is_wanted = if is_short {
                is_ours(&state) || state.open_group().is_none()
            } else {
                is_ours(&state) && !has_joined(&state)
            };
            if is_wanted {
                self.reachable.push(address.clone());
            }
            is_wanted
        });
    }
}
