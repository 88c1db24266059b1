//! Which group a server belongs to, and whose data it may take (rule 2).
//!
//! ```text
//!   Outside ── meets a group ─► Met ── gets its data ─► Member ── a closing record ─► Closed
//!      │                                                  ▲ │                           │
//!      └──────────────── a first record ──────────────────┘ └── FORCE ─► Outside        └─ as Outside
//! ```

use super::identity::FORCE_EPOCHS;
use crate::api::HostPort;
use crate::quorum::formats::record::{Id, Position, Record, VOTERS_MAX, Voter};
use crate::quorum::formats::wire::PeerState;
use repl::mutants::{Mutant, breaks};
use repl::{Node, SourceVerdict};

const LEAVE: &str =
    "To leave the group and give up its data here, run REPLICAOF <host> <port> FORCE, or in a cluster CLUSTER RESET";

/// The group that a server belongs to, and how much of its data the server has.
#[derive(Debug, Default)]
pub enum Affiliation {
    #[default]
    Outside,
    /// The server knows of a group, and has none of its data.
    Joining { group: Id, peers: Vec<HostPort> },
    Member {
        record: Record,
        /// An upper bound of the replication offset at which `record` ends.
        record_end: u64,
        /// The latest position that the data has reached. It is kept even if a failed full sync has dropped the data.
        floor: Position,
    },
    /// The group has ended with this record.
    Closed(Record),
}

impl Affiliation {
    /// The affiliation of a member whose data has this record and ends at `offset`.
    pub fn member(record: Record, offset: u64) -> Self {
        Self::Member { floor: Position { epoch: record.epoch, offset }, record, record_end: offset }
    }

    /// Whether the rules of a group apply.
    #[inline]
    pub fn is_bound(&self) -> bool {
        matches!(self, Self::Joining { .. } | Self::Member { .. })
    }

    /// The ID of the group that this server is joining or is a member of.
    pub fn group(&self) -> Option<Id> {
        match self {
            Self::Joining { group, .. } | Self::Member { record: Record { group, .. }, .. } => Some(*group),
            Self::Outside | Self::Closed(_) => None,
        }
    }

    /// The record of a member.
    pub fn record(&self) -> Option<&Record> {
        if let Self::Member { record, .. } = self { Some(record) } else { None }
    }

    /// The voters in a member's record.
    pub fn voters(&self) -> &[Voter] {
        self.record().map_or(&[], |record| &record.voters)
    }

    /// The last record in the data.
    pub fn last_record(&self) -> Option<&Record> {
        if let Self::Closed(record) = self { Some(record) } else { self.record() }
    }

    /// The epoch of the last record, and an offset at or after its end. A closing record binds nobody, so both count as 0 for it.
    #[inline]
    pub fn last_record_at(&self) -> Option<Position> {
        match self {
            Self::Member { record, record_end, .. } => Some(Position { epoch: record.epoch, offset: *record_end }),
            Self::Closed(_) => Some(Position::default()),
            Self::Outside | Self::Joining { .. } => None,
        }
    }

    /// Where the data stands in its group, if that is known.
    pub fn position(&self, node: &Node) -> Option<Position> {
        let is_known = node.lineage().has_backlog();
        if !is_known && breaks(Mutant::QuorumPromisesWithoutData) {
            return self.record().map(|_| Position { epoch: 1, offset: 0 });
        }
        self.last_record().filter(|_| is_known).map(|record| Position { epoch: record.epoch, offset: node.offset() })
    }

    /// Raises the floor to the current position. This must happen before any of that data is acknowledged.
    pub fn raise_floor(&mut self, node: &Node) {
        if let (Some(position), Self::Member { floor, .. }) = (self.position(node), self) {
            *floor = position.max(*floor);
        }
    }

    /// Whether data with the record `new`, which ends at `offset`, holds everything that this server has acknowledged in its group.
    pub fn is_continued_by(&self, new: Option<&Record>, offset: u64) -> bool {
        match (self, new) {
            (Self::Outside | Self::Joining { .. }, _) => true,
            (Self::Member { record, floor, .. }, Some(new)) => {
                new.group == record.group && reaches_floor(Position { epoch: new.epoch, offset }, *floor)
            }
            (Self::Member { .. }, None) | (Self::Closed(_), _) => false,
        }
    }

    /// Where the group's servers are, as far as this one knows.
    pub fn addresses(&self) -> Vec<HostPort> {
        let mut all = match self {
            Self::Joining { peers, .. } => peers.clone(),
            Self::Member { record, .. } => record.voters.iter().map(|voter| voter.address.clone()).collect(),
            Self::Outside | Self::Closed(_) => Vec::new(),
        };
        all.sort();
        all.dedup();
        all
    }

    /// A server without the group's data has learned where one of its members is.
    pub fn add_peer(&mut self, address: HostPort) {
        if let Self::Joining { peers, .. } = self
            && !peers.contains(&address)
        {
            peers.truncate(VOTERS_MAX - 1);
            peers.insert(0, address);
        }
    }

    /// Whether a source with this state has every write that this member has acknowledged. Elections guarantee that for any later position,
    /// but `FORCE` does not. An epoch shows only that `FORCE` was used, not when. And a source that has only heard of a `FORCE` may take
    /// the forced group's data before its full sync to this member begins.
    pub fn is_covered_by(&self, source: &PeerState) -> bool {
        let (Self::Member { floor, .. }, Some(position)) = (self, source.position) else { return false };
        source.open_group() == self.group() && position >= *floor && !may_follow_force(source.promised)
    }

    /// Whether this server may take data from a source with this state. `None` stands for another product.
    pub fn judge(&self, source: Option<&PeerState>) -> SourceVerdict {
        let (group, position) = source.map_or((None, None), |source| (source.group, source.position));
        let Some(own) = self.group() else {
            // A partial resync might begin after the record, and the server would never learn that it is a member.
            let lacks_record = source.and_then(PeerState::open_group).is_some();
            return if lacks_record { SourceVerdict::Copy } else { SourceVerdict::Resume };
        };
        match (group, position, self) {
            (None, ..) => SourceVerdict::Refuse(format!(
                "This server belongs to the commit quorum {own}, and its primary to none: it takes no data from there. \
                 If the other voters have lost their data, REPLICAOF NO ONE FORCE founds the group again with this server's. {LEAVE}"
            )),
            (Some(other), ..) if other != own => SourceVerdict::Refuse(format!(
                "This server belongs to the commit quorum {own}, and its primary to {other}: it takes no data from there. {LEAVE}"
            )),
            (_, None, _) => SourceVerdict::NotYet("The primary does not have the data of the commit quorum".into()),
            (_, Some(position), Self::Member { floor, .. }) if !reaches_floor(position, *floor) => {
                SourceVerdict::NotYet(format!(
                    "The primary's data ({position}) is earlier than this server's ({floor})"
                ))
            }
            (_, Some(_), Self::Member { .. }) => SourceVerdict::Resume,
            (_, Some(_), Self::Joining { .. } | Self::Outside | Self::Closed(_)) => SourceVerdict::Copy,
        }
    }
}

/// Rule 2: new data replaces a member's data only if it reaches the latest position that the member has ever had.
fn reaches_floor(position: Position, floor: Position) -> bool {
    if breaks(Mutant::QuorumCopiesOlderData) {
        return true;
    }
    position >= floor
}

/// Whether `FORCE` may have founded the group again before this epoch.
fn may_follow_force(epoch: u64) -> bool {
    if breaks(Mutant::QuorumVouchesAfterForce) {
        return false;
    }
    epoch >= FORCE_EPOCHS
}
