//! What `REPLICAOF NO ONE FORCE` knows of the other members (rule 14). All servers take the data with which `FORCE` founds the group, so
//! `FORCE` must not overlook a server that has more data.

use crate::api::{HostPort, Now};
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::record::{Position, Record, Voter};
use crate::quorum::formats::sites::Sites;
use crate::quorum::formats::wire::{PeerRole, PeerState, SEEN_HOST};
use crate::quorum::state::identity::{FORCE_EPOCHS, FREE_EPOCHS};
use crate::quorum::state::local::LocalVoter;
use crate::quorum::state::peers::Contact;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};
use std::fmt;
use std::sync::Arc;

/// What `FORCE` does about a known member that does not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Force {
    /// `FORCE` does not begin, since that member may have more data.
    IfAllAnswer,
    /// `ANYWAY`: the operator gives that member's data up.
    Anyway,
    /// `ALONE`: like `ANYWAY`, and the server continues as the only voter until spares arrive.
    Alone,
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
    /// The member's address.
    pub address: HostPort,
    /// What was last found at the address.
    pub finding: Finding,
}

/// All other members that the server knows of: the voters, the members of the sites, and those that have made themselves known.
pub fn sightings(local: &LocalVoter) -> Vec<Sighting> {
    let mut addresses = local.voter_addresses();
    if !breaks(Mutant::QuorumForcesPastSiteMates) {
        addresses.extend(local.site_addresses());
    }
    let answers = |address: &&HostPort| local.peers.contact(address) != Contact::Silent;
    let counts =
        |address: &&HostPort| answers(address) && !(breaks(Mutant::QuorumForcesPastSiteMates) && local.is_standby());
    addresses.extend(local.addresses.directory().hinted_addresses().filter(counts).cloned());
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

/// Whether a member that does not answer, or that is unknown, may have more data than the members that answer.
pub fn may_overlook_data(local: &LocalVoter, sightings: &[Sighting]) -> bool {
    /// The minimum size of a group.
    const VOTERS_MIN: usize = 3;
    // A server that has also lost its voter file knows only the members that have contacted it. It gets the list of voters with a member's
    // data, and checks again then.
    let knows_list = local.affiliation.record().is_some() || local.affiliation.addresses().len() >= VOTERS_MIN;
    let has_data = |sighting: &Sighting| matches!(sighting.finding, Finding::Data { .. } | Finding::Loading);
    let gets_list = sightings.len() + 1 >= VOTERS_MIN && sightings.iter().any(has_data);
    let misses_members = !knows_list && !gets_list;
    misses_members || sightings.iter().any(|sighting| sighting.finding == Finding::Silent)
}

/// Whether the record that `FORCE` has fetched lists a member that must be polled before the group is founded again.
pub fn must_look_again(force: Force, local: &LocalVoter, position: Option<Position>) -> bool {
    sightings(local).iter().any(|sighting| match sighting.finding {
        Finding::Silent => force == Force::IfAllAnswer,
        Finding::Loading => true,
        Finding::NoData => false,
        Finding::Data { epoch, offset } => Some(Position { epoch, offset }) > position,
    })
}

/// Whether the group still has a primary, as far as a follower can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// A primary answers, and so does a majority that hears it.
    Led,
    /// A majority says that it has heard a primary, which does not answer this server. A voter that has just started says so too.
    Unsure,
    Leaderless,
}

/// The state of a server that has answered the last survey, and whose process has not ended since.
fn recent_state(now_ms: FreshTime, address: &HostPort, local: &LocalVoter) -> Option<PeerState> {
    local.peers.live_state_since(now_ms + -(Timer::Survey.ms() + Timer::Poll.ms()), address)
}

/// Whether the group has a primary with a majority. Such a primary would commit writes during `FORCE`, and those writes would be lost.
pub fn health(now_ms: FreshTime, local: &LocalVoter) -> Health {
    if breaks(Mutant::QuorumForcesHealthyGroup) {
        return Health::Leaderless;
    }
    let mut states: Vec<PeerState> = Vec::new();
    for Sighting { address, .. } in sightings(local) {
        let state = recent_state(now_ms, &address, local);
        states.extend(state.filter(|state| state.open_group() == local.affiliation.group()));
    }
    let epoch = states.iter().map(|state| state.promised).fold(local.identity.highest_epoch(), u64::max);
    states.retain(|state| state.promised == epoch && state.position.is_some());
    let has_primary = states.iter().any(|state| state.role == PeerRole::Primary);
    let Some(record) = local.affiliation.record() else {
        // Without the list of voters the server cannot count a majority. It will get the list by following the primary that answers.
        return if has_primary { Health::Led } else { Health::Leaderless };
    };
    let is_recent = |silent_ms: u64| silent_ms < Timer::PrimaryAlive.ms() as u64;
    let is_led = |state: &PeerState| state.role == PeerRole::Primary || is_recent(state.silent_ms);
    let counts_itself = local.identity.highest_epoch() == epoch && is_recent(local.silence.ms(now_ms));
    let counts = |id| id == local.id() && counts_itself || states.iter().any(|state| state.id == id && is_led(state));
    match (record.has_majority(counts), has_primary) {
        (true, true) => Health::Led,
        (true, false) => Health::Unsure,
        (false, _) => Health::Leaderless,
    }
}

/// How many more servers a group of this size needs than answer now.
pub fn missing_servers(now_ms: FreshTime, size: u8, local: &LocalVoter) -> usize {
    let may_vote = |sighting: &Sighting| match local.peers.contact(&sighting.address) {
        Contact::Answers(_) => recent_state(now_ms, &sighting.address, local).is_some_and(|state| state.votes),
        Contact::Loading => true,
        Contact::Silent => false,
    };
    // `FORCE` makes this server's site the active one.
    let sites = local.affiliation.record().and_then(|record| record.sites.as_ref());
    let is_near = |sighting: &Sighting| {
        sites.is_none_or(|sites| sites.members_of(local.place.site()).any(|member| member.address == sighting.address))
    };
    usize::from(size).saturating_sub(1 + sightings(local).into_iter().filter(is_near).filter(may_vote).count())
}

/// Rule 14: the first record after `FORCE`. It keeps the slot ownership, so that an interrupted move of slots is settled.
pub fn first_record(now: Now, force: Force, size: u8, local: &mut LocalVoter, cx: &mut Context) -> Record {
    let (group, epoch) = (local.affiliation.group().expect("FORCE needs a group"), next_epoch(now, local));
    cx.warn(format!("Commit quorum: founding the group {group} again in epoch {epoch}, by FORCE. Writes may be lost"));
    local.addresses.abandon(sightings(local).into_iter().map(|found| found.address).collect());
    let mut voters = Vec::new();
    if force == Force::Alone {
        cx.warn("Commit quorum: this server is the only voter. Until spares join, each write has one copy");
        // If the host is unknown, the first replica that connects reveals it. A server without a port has no replicas, so any port will
        // do.
        let address = local.address().unwrap_or_else(|| (SEEN_HOST.into(), local.addresses.announced().1.max(1)));
        voters.push(Voter { id: local.id(), address });
    }
    let mut forced = Record::new(group, epoch, size, voters);
    if let Some(record) = local.affiliation.record() {
        // Rule 63: outside a cluster, the server has only a copy of a shard's data, which becomes a group of its own.
        if cx.node.is_clustered() || !record.is_split() {
            forced.ownership = record.ownership.clone();
        }
        forced.removed = record.removed.without_server(local.id(), local.address().as_ref());
        // Rule 47: the site of the forced server becomes the active one.
        forced.sites =
            record.sites.as_deref().map(|old| Arc::new(Sites { active: local.place.site().to_owned(), ..old.clone() }));
    }
    forced
}

/// The epoch of a `FORCE`, far beyond all epochs that the server knows. It grows with the time of day, so it also supersedes an earlier
/// `FORCE` that the server has not heard of. The random part separates two simultaneous commands.
fn next_epoch(now: Now, local: &mut LocalVoter) -> u64 {
    let by_clock = u64::try_from(now.unix_s).unwrap_or(0).saturating_mul(FORCE_EPOCHS).min(FREE_EPOCHS / 2);
    by_clock.max(local.identity.highest_epoch() + FORCE_EPOCHS) + local.random_ms(FORCE_EPOCHS as i64 / 4) as u64
}
