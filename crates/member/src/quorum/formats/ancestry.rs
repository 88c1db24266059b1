//! The *ancestry* of a group's data: the replication IDs under which it was written (rule 44).
//!
//! ```text
//!   <ancestry>   <epoch>/<replication ID>,<end>/<former replication ID>,…
//!   <entry>      quorum-ids <group> <ancestry>
//!   <history>    history:<1 from a primary whose first record is committed, or 0>:<first offset>:<ancestry>:<CRC-32C>
//! ```
//! The *entry* follows each primary's first record in the stream. It is no part of that record, because earlier releases
//! refuse a record with a new word. A server tells its *history* to a member that is about to follow it.

use super::record::{Id, parse_number};
use repl::ReplicationId;
use repl::mutants::{Mutant, breaks};
use std::fmt;

/// The most former replication IDs of a record. A member that has missed more elections needs a full sync.
const FORMER_IDS_MAX: usize = 32;

/// The replication IDs under which the group's primaries have written the stream that leads to a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ancestry {
    /// The last primary that has named its ID, and its epoch. That is the record's epoch, unless an earlier release has won since.
    current: (u64, ReplicationId),
    /// The IDs of earlier primaries, the latest first, each with the offset up to which the stream is that primary's.
    former: Vec<(u64, ReplicationId)>,
}

impl Ancestry {
    /// The ancestry of a primary that names no earlier one.
    pub fn new(epoch: u64, id: ReplicationId) -> Self {
        Self { current: (epoch, id), former: Vec::new() }
    }

    /// The ancestry of a primary that knows only Redis's two replication IDs.
    pub fn of_history(epoch: u64, history: &repl::History) -> Self {
        let second = u64::try_from(history.second_offset - 1).ok().map(|end| (end, history.second_id));
        Self { current: (epoch, history.id), former: second.into_iter().collect() }
    }

    pub fn epoch(&self) -> u64 {
        self.current.0
    }

    /// The replication ID of that epoch's primary.
    pub fn id(&self) -> ReplicationId {
        self.current.1
    }

    /// Where the stream has left each earlier primary's history, the latest first.
    pub fn forks(&self) -> impl Iterator<Item = aof::Position> {
        self.former.iter().map(|&(offset, id)| aof::Position { id, offset })
    }

    /// The furthest point that this stream shares with other data. That data has each of the `histories` up to its offset.
    pub fn last_shared(&self, histories: impl Iterator<Item = aof::Position>) -> Option<aof::Position> {
        let shared = |other: aof::Position| {
            if other.id == self.id() {
                return Some(other);
            }

            let fork = self.forks().find(|fork| fork.id == other.id)?;
            Some(aof::Position { offset: fork.offset.min(other.offset), ..fork })
        };
        histories.filter_map(shared).max_by_key(|at| at.offset)
    }

    /// The ancestry of a new primary, which writes `epoch` under `id`. Its data ends at `end`, with a record of `last_epoch`.
    pub fn continued(&self, last_epoch: u64, end: u64, epoch: u64, id: ReplicationId) -> Self {
        let ended = (self.current.0 == last_epoch).then_some((end, self.current.1));
        let former = ended.into_iter().chain(self.former.iter().copied()).take(FORMER_IDS_MAX).collect();
        Self { current: (epoch, id), former }
    }

    /// Rule 44: whether data with this ancestry, in a record of `epoch`, continues the first `offset` bytes of the history `id`.
    pub fn continues(&self, epoch: u64, id: ReplicationId, offset: u64) -> bool {
        if breaks(Mutant::QuorumForgetsFormerIds) {
            return false;
        }
        let reaches = |end: u64| offset <= end || breaks(Mutant::QuorumFormerIdForEver);
        self.current == (epoch, id) || self.former.iter().any(|(end, former)| *former == id && reaches(*end))
    }

    pub fn parse(text: &str) -> Option<Self> {
        let entry = |word: &str| {
            let (number, id) = word.split_once('/')?;
            Some((parse_number(number)?, ReplicationId::parse(id.as_bytes())?))
        };
        let mut words = text.split(',');
        let current = entry(words.next()?)?;
        let former: Vec<_> = words.take(FORMER_IDS_MAX + 1).map(entry).collect::<Option<_>>()?;
        (former.len() <= FORMER_IDS_MAX).then_some(Self { current, former })
    }
}

/// A group's ancestry as the stream and the snapshots have it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AncestryEntry {
    pub group: Id,
    pub ancestry: Ancestry,
}

impl AncestryEntry {
    pub fn parse(text: &str) -> Option<Self> {
        let (group, ancestry) = text.strip_prefix("quorum-ids ")?.split_once(' ')?;
        Some(Self { group: Id::parse(group)?, ancestry: Ancestry::parse(ancestry)? })
    }

    /// Encodes the entry after its encoded record. The two form a transaction, so that no server's data ends between them.
    pub fn encode_after(&self, record: &[u8]) -> Vec<u8> {
        let text = self.to_string();
        let ping = format!("*2\r\n$4\r\nPING\r\n${}\r\n{text}\r\n", text.len());
        [b"*1\r\n$5\r\nMULTI\r\n", record, ping.as_bytes(), b"*1\r\n$4\r\nEXEC\r\n"].concat()
    }
}

impl fmt::Display for AncestryEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "quorum-ids {} {}", self.group, self.ancestry)
    }
}

/// What a server says about its stream. Members drop data on this word, so it has a checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceHistory {
    /// The server is the primary, and a majority has its first record.
    pub is_committed: bool,
    /// The lowest offset from which a replica can resume.
    pub first_offset: u64,
    pub ancestry: Ancestry,
}

impl SourceHistory {
    /// Splits an answer into the server's state, and the history that may follow it.
    pub fn split(answer: &[u8]) -> (&[u8], Option<Self>) {
        match str::from_utf8(answer).ok().and_then(|text| text.split_once(" history:")) {
            Some((state, history)) => (state.as_bytes(), Self::parse(history)),
            None => (answer, None),
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let (body, sum) = text.rsplit_once(':')?;
        let (flag, rest) = body.split_once(':')?;
        let (first_offset, ancestry) = rest.split_once(':')?;

        let history = Self {
            is_committed: flag == "1",
            first_offset: parse_number(first_offset)?,
            ancestry: Ancestry::parse(ancestry)?,
        };
        (sum == checksum(body)).then_some(history)
    }
}

fn checksum(text: &str) -> String {
    format!("{:08x}", aof::crc32c(text.as_bytes()))
}

impl fmt::Display for SourceHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let body = format!("{}:{}:{}", u8::from(self.is_committed), self.first_offset, self.ancestry);
        write!(f, "history:{body}:{}", checksum(&body))
    }
}

impl fmt::Display for Ancestry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { current: (epoch, id), former } = self;
        write!(f, "{epoch}/{id}")?;
        former.iter().try_for_each(|(end, id)| write!(f, ",{end}/{id}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(byte: u8) -> ReplicationId {
        ReplicationId::from_random([byte; 20])
    }

    #[test]
    fn a_former_id_counts_up_to_its_fork_and_never_across_an_epoch_that_named_no_id() {
        let third = Ancestry::new(1, id(1)).continued(1, 100, 2, id(2)).continued(2, 250, 5, id(3));
        let answers = [(1, 100), (1, 101), (2, 250), (2, 251), (3, 999), (4, 0)];
        assert_eq!(
            answers.map(|(name, offset)| third.continues(5, id(name), offset)),
            [true, false, true, false, true, false]
        );
        // An earlier release has led epoch 6, so nobody knows where the stream of epoch 5 has ended.
        let fourth = third.continued(6, 900, 7, id(4));
        assert!(!third.continues(6, id(3), 260) && !fourth.continues(7, id(3), 260) && fourth.continues(7, id(2), 250));
    }

    #[test]
    fn two_streams_share_their_latest_common_history_until_one_leaves_it() {
        let at = |&(name, offset): &(u8, u64)| aof::Position { id: id(name), offset };
        let source = Ancestry::new(1, id(1)).continued(1, 100, 2, id(2)).continued(2, 250, 5, id(3));
        for (histories, expected) in [
            (&[(1, 80)][..], Some((1, 80))),
            (&[(1, 142)], Some((1, 100))),
            (&[(2, 300), (1, 100)], Some((2, 250))),
            (&[(3, 900), (2, 250), (1, 100)], Some((3, 900))),
            // The source knows nothing of the primary 9.
            (&[(9, 200), (2, 200), (1, 100)], Some((2, 200))),
            (&[(9, 400), (2, 200), (1, 100)], Some((2, 200))),
            (&[(9, 400)], None),
        ] {
            assert_eq!(source.last_shared(histories.iter().map(at)), expected.as_ref().map(at), "{histories:?}");
        }
    }

    #[test]
    fn a_history_with_any_flipped_bit_counts_as_absent() {
        let ancestry = Ancestry::new(1, id(1)).continued(1, 100, 2, id(2));
        let history = SourceHistory { is_committed: false, first_offset: 7, ancestry };
        let answer = format!("state {history}").into_bytes();
        assert_eq!(SourceHistory::split(&answer), (&b"state"[..], Some(history)));

        for bit in 8 * "state".len()..8 * answer.len() {
            let mut damaged = answer.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(SourceHistory::split(&damaged).1, None, "{bit}");
        }
    }

    #[test]
    fn the_oldest_ids_are_dropped_at_a_limit_that_the_parser_shares() {
        let mut ancestry = Ancestry::new(1, id(1));
        for epoch in 2..=40 {
            ancestry = ancestry.continued(epoch - 1, 10 * epoch, epoch, id(epoch as u8));
        }
        assert!(ancestry.continues(40, id(8), 90) && !ancestry.continues(40, id(7), 0));
        assert_eq!(Ancestry::parse(&format!("{ancestry},1/{}", id(7))), None);
        assert_eq!(Ancestry::parse(&ancestry.to_string()), Some(ancestry));
    }
}
