//! Replication IDs, and whether a replica's data is a prefix of this server's data.
//!
//! A primary's data at offset `n` is named by the pair (replication ID, n). A promoted replica starts a new ID, and
//! keeps the old ID as its second ID, valid up to the offset of the promotion. Replicas that followed the old primary
//! no further than that offset can continue without a full sync.
//!
//! ```text
//!   id A:  ──────────────────────●──────────  (old primary went on, that part is lost)
//!                                │ second_offset: the first byte of B
//!   id B:                        └──────────►
//! ```

use crate::mutants::{Mutant, breaks};
use core::fmt;

/// The greatest offset that is accepted from a primary's answer or a data file. A stream needs 146 years at a gigabyte
/// a second to reach it, and later writes still cannot overflow the offset.
pub const OFFSET_MAX: u64 = 1 << 62;

/// How many replication IDs a server remembers besides its current and its second one.
const OLDER_MAX: usize = 4;

/// Forty hexadecimal digits that name a history.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ReplicationId([u8; 40]);

impl ReplicationId {
    /// The placeholder for no ID: forty zeros.
    pub const NONE: Self = Self([b'0'; 40]);

    /// An ID made from twenty random bytes.
    pub fn from_random(bytes: [u8; 20]) -> Self {
        const HEX: &[u8; 16] = b"0123456789abcdef";
        Self(core::array::from_fn(|i| {
            let byte = bytes[i / 2];
            HEX[usize::from(if i % 2 == 0 { byte >> 4 } else { byte & 15 })]
        }))
    }

    /// Parses an ID, which must be forty letters and digits, and not all zeros.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let id = text.try_into().ok().map(Self)?;
        (id != Self::NONE && text.iter().all(u8::is_ascii_alphanumeric)).then_some(id)
    }

    /// The ID as text.
    pub fn as_str(&self) -> &str {
        core::str::from_utf8(&self.0).unwrap_or("?")
    }
}

impl fmt::Debug for ReplicationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for ReplicationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The replication IDs under which replicas may ask for this server's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct History {
    /// The current replication ID.
    pub id: ReplicationId,
    /// The replication ID before the last change of primary.
    pub second_id: ReplicationId,
    /// The first offset that the second ID does not cover, or -1 if there is no second ID.
    pub second_offset: i64,
    /// The replication IDs before the second one, the latest first, each with its last offset. No replica resumes from
    /// them.
    older: [Option<(ReplicationId, u64)>; OLDER_MAX],
}

/// How a `PSYNC` is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PsyncDecision {
    /// A partial resync from this position of the log.
    Continue {
        /// The position of the first byte to send.
        position: u64,
    },
    /// A full sync is needed, for this reason.
    FullResync(PsyncRefusal),
}

/// Why a replica gets no partial resync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PsyncRefusal {
    /// The replica did not ask for a partial resync.
    NotAsked,
    /// The replica's replication ID is neither of this server's IDs.
    UnknownId,
    /// The replica names the second ID, and is beyond the offset at which this server's history forked from that ID.
    BeyondSecondId,
    /// There is no backlog.
    NoBacklog,
    /// The requested offset is no longer in the backlog, or not in it yet.
    OutsideBacklog,
}

impl History {
    /// A new history without a second ID.
    pub fn new(id: ReplicationId) -> Self {
        Self { id, second_id: ReplicationId::NONE, second_offset: -1, older: [None; OLDER_MAX] }
    }

    /// The history `id` at `offset`, with the `earlier` IDs and their last offsets, the latest first. The list is cut
    /// at the first entry that ends after the entry before it.
    pub(crate) fn after(id: ReplicationId, offset: u64, earlier: impl Iterator<Item = (ReplicationId, u64)>) -> Self {
        let mut chain = [None; 1 + OLDER_MAX];
        let mut limit = offset;
        for (place, (id, end)) in chain.iter_mut().zip(earlier) {
            if end > limit {
                break;
            }
            *place = Some((id, end));
            limit = end;
        }

        let [second, older @ ..] = chain;
        match second {
            Some((second_id, end)) => Self { id, second_id, second_offset: end as i64 + 1, older },
            None => Self::new(id),
        }
    }

    /// The histories that the current one continues, the latest first, each with its last offset.
    pub fn earlier(&self) -> impl Iterator<Item = (ReplicationId, u64)> {
        let end = u64::try_from(self.second_offset.saturating_sub(1)).ok();
        end.map(|end| (self.second_id, end)).into_iter().chain(self.older.into_iter().flatten())
    }

    /// Ends the current history at `offset`, and continues under the replication ID `id`. The old ID becomes the second
    /// ID. This happens when a replica is promoted, or when its primary reports a new ID.
    pub fn shift(&mut self, id: ReplicationId, offset: u64) {
        let former_second = self.earlier().next();
        self.older.rotate_right(1);
        self.older[0] = former_second;

        self.second_id = self.id;
        self.second_offset = Self::fork_offset(offset);
        self.id = id;
    }

    /// The `second_offset` for a history that ends at `end`. A replica that has all of it asks for `end + 1`, which
    /// must be granted.
    fn fork_offset(end: u64) -> i64 {
        if breaks(Mutant::SecondIdTooShort) {
            return end as i64;
        }
        end as i64 + 1
    }

    /// Whether a replica that asks for `offset` under the second ID has bytes that the current history lacks.
    fn is_beyond_fork(&self, offset: i64) -> bool {
        if breaks(Mutant::SecondIdForEver) {
            return false;
        }
        offset > self.second_offset
    }

    /// Answers `PSYNC id offset`. `kept` is the first position and the end of the backlog, if there is one.
    pub fn decide(&self, id: &[u8], offset: i64, kept: Option<(u64, u64)>) -> PsyncDecision {
        use PsyncDecision::FullResync;
        if id == b"?" {
            return FullResync(PsyncRefusal::NotAsked);
        }
        let is = |ours: &ReplicationId| ours.0.eq_ignore_ascii_case(id);
        if !is(&self.id) {
            if self.second_offset < 0 || !is(&self.second_id) {
                return FullResync(PsyncRefusal::UnknownId);
            }
            if self.is_beyond_fork(offset) {
                return FullResync(PsyncRefusal::BeyondSecondId);
            }
        }
        let Some((first, end)) = kept else { return FullResync(PsyncRefusal::NoBacklog) };
        let position = u64::try_from(offset).ok().and_then(|offset| offset.checked_sub(1));
        match position.filter(|position| (first..=end).contains(position)) {
            Some(position) => PsyncDecision::Continue { position },
            None => FullResync(PsyncRefusal::OutsideBacklog),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ReplicationId = ReplicationId([b'a'; 40]);
    const B: ReplicationId = ReplicationId([b'b'; 40]);

    #[test]
    fn a_replica_goes_on_only_where_its_data_is_a_prefix_of_ours() {
        let mut history = History::new(A);
        let kept = Some((100, 200));
        let decide = |h: &History, id: &[u8], offset| h.decide(id, offset, kept);
        assert_eq!(decide(&history, b"?", -1), PsyncDecision::FullResync(PsyncRefusal::NotAsked));
        assert_eq!(decide(&history, &B.0, 150), PsyncDecision::FullResync(PsyncRefusal::UnknownId));
        assert_eq!(decide(&history, &A.0, 101), PsyncDecision::Continue { position: 100 });
        assert_eq!(decide(&history, &A.0, 201), PsyncDecision::Continue { position: 200 });
        assert_eq!(decide(&history, &A.0, 100), PsyncDecision::FullResync(PsyncRefusal::OutsideBacklog));
        assert_eq!(decide(&history, &A.0, 202), PsyncDecision::FullResync(PsyncRefusal::OutsideBacklog));
        assert_eq!(history.decide(&A.0, 101, None), PsyncDecision::FullResync(PsyncRefusal::NoBacklog));
        for offset in [i64::MIN, -1, 0, i64::MAX] {
            assert_eq!(
                history.decide(&A.0, offset, Some((0, 200))),
                PsyncDecision::FullResync(PsyncRefusal::OutsideBacklog)
            );
        }

        history.shift(B, 150);
        assert_eq!(decide(&history, &A.0, 151), PsyncDecision::Continue { position: 150 });
        assert_eq!(decide(&history, &A.0, 152), PsyncDecision::FullResync(PsyncRefusal::BeyondSecondId));
        assert_eq!(decide(&history, &B.0, 190), PsyncDecision::Continue { position: 189 });
        assert_eq!(decide(&History::new(B), &A.0, 120), PsyncDecision::FullResync(PsyncRefusal::UnknownId));
    }

    #[test]
    fn the_latest_five_earlier_histories_are_remembered_with_their_ends() {
        let id = |number: u8| ReplicationId::from_random([number; 20]);
        let mut history = History::new(id(1));
        for number in 1..=7 {
            history.shift(id(number + 1), u64::from(number) * 100);
        }

        let expected = [(id(7), 700), (id(6), 600), (id(5), 500), (id(4), 400), (id(3), 300)];
        assert!(history.earlier().eq(expected));
        assert_eq!(History::after(id(8), 700, history.earlier()), history);
        assert_eq!(history.decide(&id(6).0, 601, Some((0, 700))), PsyncDecision::FullResync(PsyncRefusal::UnknownId));
    }

    #[test]
    fn ids_are_forty_digits_that_are_not_all_zeros() {
        let id = ReplicationId::from_random(core::array::from_fn(|i| i as u8 * 13));
        assert_eq!(ReplicationId::parse(id.as_str().as_bytes()), Some(id));
        for wrong in [&b"abc"[..], &[b'0'; 40], &[b' '; 40], &[0xFF; 40]] {
            assert_eq!(ReplicationId::parse(wrong), None);
        }
    }
}
