//! What a primary knows of its voters' disks (rule 34).
//!
//! A voter has two offsets: what it *holds*, and what it has *stored* as durably as its options require. The two differ only after the
//! voter's append-only file has failed, so only such voters are tracked here.

use crate::clocks::FreshTime;
use crate::quorum::formats::record::{Id, Record};
use crate::quorum::formats::wire::Holding;
use repl::mutants::{Mutant, breaks};
use std::collections::BTreeMap;

/// A voter that holds more than it has stored.
#[derive(Clone, Copy, Debug)]
struct Unstored {
    stored: u64,
    /// Since when the voter has been unable to store. `None` while it catches up after a failure.
    failing_ms: Option<FreshTime>,
}

/// The voters that cannot store, and what follows from that for the group.
#[derive(Debug, Default)]
pub struct Storage {
    voters: BTreeMap<Id, Unstored>,
    lacks_majority: bool,
}

impl Storage {
    /// Whether every voter has stored all that it holds.
    #[inline]
    pub fn is_complete(&self) -> bool {
        self.voters.is_empty()
    }

    /// Whether writes are refused, because the voters that could store them are no majority.
    #[inline]
    pub fn lacks_majority(&self) -> bool {
        self.lacks_majority
    }

    /// Notes a voter's acknowledgement. `held` is the offset of the voter's previous acknowledgement.
    #[inline]
    pub fn acknowledge(&mut self, now_ms: FreshTime, id: Id, held: u64, new: Holding) {
        if !new.is_stored && !breaks(Mutant::QuorumRepliesFromMemory) {
            let voter = self.voters.entry(id).or_insert(Unstored { stored: held, failing_ms: None });
            voter.failing_ms.get_or_insert(now_ms);
        } else if let Some(voter) = self.voters.get_mut(&id) {
            *voter = Unstored { stored: voter.stored.max(new.offset), failing_ms: None };
            if new.offset >= held {
                self.voters.remove(&id);
            }
        }
    }

    /// The offset up to which a voter has stored the stream on its disk, given that it has received the stream up to `held`.
    pub fn stored(&self, id: Id, held: u64) -> u64 {
        self.voters.get(&id).map_or(held, |voter| voter.stored)
    }

    /// Since when a voter cannot store.
    pub fn failing_since(&self, id: Id) -> Option<FreshTime> {
        self.voters.get(&id)?.failing_ms
    }

    /// Checks whether a majority can store writes, and returns the answer if it has changed. Rule 17 covers voters that are merely down.
    pub fn review(&mut self, record: &Record, is_up: impl Fn(Id) -> bool) -> Option<bool> {
        let is_failing = |id| self.failing_since(id).is_some();
        let lacks_majority = record.voters.iter().any(|voter| is_failing(voter.id))
            && !record.has_majority(|id| is_up(id) && !is_failing(id));
        (std::mem::replace(&mut self.lacks_majority, lacks_majority) != lacks_majority).then_some(!lacks_majority)
    }

    pub fn retain(&mut self, matters: impl Fn(Id) -> bool) {
        self.voters.retain(|id, _| matters(*id));
    }
}
