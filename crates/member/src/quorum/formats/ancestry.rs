//! The *ancestry* of a group's data: the replication IDs under which it was written (rule 44).
//!
//! ```text
//!   <ancestry>   <epoch>/<replication ID>,<end>/<former replication ID>,…
//! ```

use super::record::parse_number;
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
