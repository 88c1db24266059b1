//! What the roles of a member share: who it is, its group, its peers, and its clock.

use super::affiliation::Affiliation;
use super::api::{Action, Counts};
use super::identity::Identity;
use super::peers::Peers;
use super::record::{Id, Position, is_address};
use super::voter_file::{Claim, VoterFile};
use super::wire::{PeerState, Role};
use crate::api::{self, HostPort, Now};
use crate::context::Context;
use base::rng::Rng;
use repl::mutants::{Mutant, breaks};

/// The time of all timers here. [`Now::ms`] may be as old as the round, and a promise about the last probe needs a fresh reading.
#[inline]
pub fn fresh_ms(now: Now) -> i64 {
    (now.ns / 1_000_000) as i64
}

/// See the module's description.
#[derive(Debug)]
pub struct Own {
    pub identity: Identity,
    pub affiliation: Affiliation,
    pub peers: Peers,
    pub counts: Counts,
    /// The announced address. Its host may be empty.
    pub announced: HostPort,
    /// When the server last answered a probe, or started.
    pub probed_ms: i64,
    rng: Rng,
}

impl Own {
    pub fn new(entropy: [u8; 20]) -> Self {
        let seed = entropy.iter().fold(0u64, |seed, byte| (seed ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01B3));
        let mut rng = Rng::new(seed);
        let (identity, announced) = (Identity::new(Id(rng.next_u64())), (String::new(), 0));
        let (affiliation, peers, counts) = Default::default();
        Self { identity, affiliation, peers, counts, announced, probed_ms: 0, rng }
    }

    pub fn id(&self) -> Id {
        self.identity.id()
    }

    pub fn random_id(&mut self) -> Id {
        Id(self.rng.next_u64())
    }

    pub fn random_ms(&mut self, below_ms: i64) -> i64 {
        self.rng.below(below_ms as u64) as i64
    }

    pub fn position(&self, cx: &Context) -> Option<Position> {
        self.affiliation.position(&cx.node)
    }

    /// Whether the list in the data has this server's id.
    pub fn is_listed(&self) -> bool {
        self.affiliation.record().is_some_and(|record| record.lists(self.id()))
    }

    /// Whether the server is a member that knows its position, and so may promise and stand.
    pub fn has_data(&self, cx: &Context) -> bool {
        self.affiliation.record().is_some() && self.position(cx).is_some()
    }

    /// Where others reach this server, if it knows.
    pub fn address(&self) -> Option<HostPort> {
        let listed =
            self.affiliation.record().and_then(|record| record.voters.iter().find(|voter| voter.id == self.id()));
        let known = listed.map(|voter| &voter.address).or_else(|| self.peers.address_of(self.id()));
        Some(&self.announced).filter(|address| is_address(address)).or(known).cloned()
    }

    /// What the server tells its peers.
    pub fn state(&self, now_ms: i64, cx: &Context, role: Role) -> PeerState {
        let (settings, promised, mut position) = (cx.settings.quorum, self.identity.promised(), self.position(cx));
        if breaks(Mutant::QuorumEpochFromHandshake) {
            position = position.map(|at| Position { epoch: at.epoch.max(self.identity.epoch_with_primary()), ..at });
        }
        let closed = self.affiliation.last_record().filter(|_| !self.affiliation.is_bound());
        PeerState {
            group: self.affiliation.group().or(closed.map(|record| record.group)),
            id: self.id(),
            promised: promised.max(position.map_or(0, |at| at.epoch)),
            position,
            role: if closed.is_some() { Role::Closed } else { role },
            votes: settings.votes && settings.is_exact,
            priority: settings.priority,
            silent_ms: (now_ms - self.probed_ms).max(0) as u64,
        }
    }

    /// The voter file with this claim. A server outside a group has none.
    pub fn file(&self, claim: Claim) -> Option<VoterFile> {
        Some(self.identity.file(claim, self.affiliation.group()?, self.affiliation.addresses()))
    }

    pub fn store(&mut self, cx: &mut Context, file: Option<VoterFile>) {
        cx.push(api::Action::Quorum(Action::Store(self.identity.begin_store(file))));
    }
}
