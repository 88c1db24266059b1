//! What `REPLICAOF NO ONE FORCE` knows of the other members (rule 14). All servers take the data that it founds the group with, so it
//! must not overlook a server that has more.

use super::config_entry::Position;
use super::local::LocalVoter;
use super::peers::Contact;
use crate::api::HostPort;
use std::fmt;

/// What `FORCE` does about a known member that does not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Force {
    /// It does not begin, since that member may have more data.
    IfAllAnswer,
    /// `ANYWAY`: the operator gives that member's data up.
    Anyway,
}

/// What is at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// Nothing answers, so a member there may have any data.
    Silent,
    /// A server is still reading its files.
    Loading,
    /// A server without any data of this group.
    NoData,
    /// A member whose data ends at this position.
    Data {
        /// The epoch of its last record.
        epoch: u64,
        /// Its replication offset.
        offset: u64,
    },
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent => f.write_str("does not answer"),
            Self::Loading => f.write_str("is loading its data"),
            Self::NoData => f.write_str("has no data of this group"),
            Self::Data { epoch, offset } => write!(f, "has the data up to epoch {epoch}, offset {offset}"),
        }
    }
}

/// An address of another known member, and what has answered there last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// Where.
    pub address: HostPort,
    /// What.
    pub finding: Finding,
}

/// All other members that the server knows of: the voters, and those that have made themselves known.
pub(super) fn sightings(local: &LocalVoter) -> Vec<Sighting> {
    let mut addresses = local.voter_addresses();
    let answers = |address: &&HostPort| local.peers.contact(address) != Contact::Silent;
    addresses.extend(local.directory.hinted_addresses().filter(answers).cloned());
    addresses.sort();
    addresses.dedup();
    let mut all = Vec::new();
    for address in addresses {
        let finding = match local.peers.contact(&address) {
            Contact::Silent => Finding::Silent,
            Contact::Loading => Finding::Loading,
            Contact::Answers(state) if state.id == local.id() => continue,
            Contact::Answers(state) => match state.position.filter(|_| state.group == local.affiliation.group()) {
                Some(position) => Finding::Data { epoch: position.epoch, offset: position.offset },
                None => Finding::NoData,
            },
        };
        all.push(Sighting { address, finding });
    }
    all
}

/// Whether a member may have data that none of those that answer has.
pub(super) fn may_overlook_data(local: &LocalVoter, sightings: &[Sighting]) -> bool {
    /// No group has fewer voters.
    const VOTERS_MIN: usize = 3;
    // A server that has lost its voter file too knows only those who have called on it. It gets the list with a member's data, and
    // looks again then.
    let knows_list = local.affiliation.config().is_some() || local.affiliation.addresses().len() >= VOTERS_MIN;
    let has_data = |sighting: &Sighting| matches!(sighting.finding, Finding::Data { .. } | Finding::Loading);
    let gets_list = sightings.len() + 1 >= VOTERS_MIN && sightings.iter().any(has_data);
    let misses_members = !knows_list && !gets_list;
    misses_members || sightings.iter().any(|sighting| sighting.finding == Finding::Silent)
}

/// Whether the list in the data that `FORCE` has fetched names a member that it must hear first.
pub(super) fn must_look_again(force: Force, local: &LocalVoter, position: Option<Position>) -> bool {
    sightings(local).iter().any(|sighting| match sighting.finding {
        Finding::Silent => force == Force::IfAllAnswer,
        Finding::Loading => true,
        Finding::NoData => false,
        Finding::Data { epoch, offset } => Some(Position { epoch, offset }) > position,
    })
}
