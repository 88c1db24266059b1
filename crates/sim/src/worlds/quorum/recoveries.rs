//! How a member gets back to its group's stream: a full sync needs a reason, and a rollback drops only what cannot commit.
//!
//! The checker knows where each epoch has begun from the records that it has seen. It reads no replication ID.

use super::check::Checker;
use super::store::Store;
use std::collections::BTreeMap;

/// What a violation says about a full sync without a reason.
pub const NEEDLESS_FULL_SYNC: &str = "takes a full sync without a reason";
/// Across how many elections a member must resume.
const ELECTIONS_MAX: usize = 32;

/// A group's place in [`Checker::groups`], and one of its epochs.
type Epoch = (usize, u64);

/// A source at the moment of its answer to a handshake.
#[derive(Clone, Copy, Debug)]
pub struct SourceFacts {
    pub store: Store,
    pub has_committed: bool,
}

/// A replica at the moment of its `PSYNC`.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaFacts {
    pub store: Store,
    pub offset: u64,
    pub promised: u64,
    /// The offset of its base, if it has sound append-only files.
    pub base_offset: Option<u64>,
}

#[derive(Debug, Default)]
pub struct Recoveries {
    /// The epoch that each epoch continues, and the offset at which it does.
    parents: BTreeMap<Epoch, (Epoch, u64)>,
    /// The two ends of each handshake, by the number of the replica's socket.
    pub sources: BTreeMap<u64, SourceFacts>,
    pub replicas: BTreeMap<u64, ReplicaFacts>,
    /// A server that is no voter has started with files that do not prove their ancestry. It may have passed that gap on.
    pub has_lost_ancestry: bool,
}

impl Checker {
    fn epoch_of(&self, store: &Store) -> Option<Epoch> {
        Some((self.group_of(store)?, self.records[store.record?].epoch))
    }

    /// A primary has begun an epoch at this offset, which has made `new` of its data `old`.
    pub fn epoch_begins(&mut self, old: &Store, new: &Store, offset: u64) {
        if let (Some(parent), Some(epoch)) = (self.epoch_of(old), self.epoch_of(new))
            && parent.0 == epoch.0
        {
            self.recoveries.parents.insert(epoch, (parent, offset));
        }
    }

    /// The last epochs of data that ends at `offset`, the latest first, each with its end.
    fn epochs_of(&self, store: &Store, offset: u64) -> impl Iterator<Item = (Epoch, u64)> {
        let last = self.epoch_of(store).map(|epoch| (epoch, offset));
        std::iter::successors(last, |(epoch, _)| self.recoveries.parents.get(epoch).copied()).take(ELECTIONS_MAX + 1)
    }

    /// The offset up to which a source has the stream of data that ends at `offset`.
    fn fork(&self, store: &Store, offset: u64, source: &Store) -> Option<u64> {
        self.epochs_of(store, offset).find_map(|(epoch, end)| {
            let (_, source_end) = self.epochs_of(source, u64::MAX).find(|(other, _)| *other == epoch)?;
            Some(end.min(source_end))
        })
    }

    /// A source has answered a handshake's `PSYNC` with a full sync. It now has this data, and these offsets of the stream.
    pub fn judge_refusal(&mut self, server: usize, socket: u64, store: &Store, held: std::ops::RangeInclusive<u64>) {
        let Some(source) = self.recoveries.sources.remove(&socket) else { return };
        let Some(replica) = self.recoveries.replicas.remove(&socket) else { return };
        let Some(fork) = self.fork(&replica.store, replica.offset, &source.store) else { return };

        let is_unchanged = self.fork(&replica.store, replica.offset, store) == Some(fork);
        if !is_unchanged || !held.contains(&fork) || self.recoveries.has_lost_ancestry {
            return;
        }

        let is_latest = self.epoch_of(&source.store).is_some_and(|(_, epoch)| epoch >= replica.promised);
        let may_roll_back = source.has_committed && is_latest && replica.base_offset.is_some_and(|base| base <= fork);
        if fork == replica.offset || may_roll_back {
            self.fail(format!("server {server} {NEEDLESS_FULL_SYNC}: it is at {}, and shares {fork}", replica.offset));
        }
    }

    /// This data without a closing record that no majority has had. Its group continues, and may drop that record.
    pub fn without_failed_closing(&self, store: &Store) -> Store {
        let Some(number) = store.record else { return *store };
        let last = &self.records[number];
        if last.size > 0 || self.copies(number, last.version) > last.voters.len() / 2 {
            return *store;
        }

        let mut earlier = self.records[..number].iter();
        Store { record: earlier.rposition(|record| (record.group, record.epoch) == (last.group, last.epoch)), ..*store }
    }

    /// A server is about to drop its data after `offset`. Returns the epoch that it then has.
    pub fn judge_rollback(&mut self, server: usize, store: &Store, end: u64, offset: u64) -> u64 {
        let rules_out_tail = |number: usize| {
            let record = &self.records[number];
            let later = Store { record: Some(number), ..Store::EMPTY };

            self.epoch_of(&later) > self.epoch_of(store)
                && self.copies(number, record.version) > record.voters.len() / 2
                && self.fork(store, end, &later) == Some(offset)
        };
        if !(0..self.records.len()).any(rules_out_tail) {
            self.fail(format!("server {server} drops a tail that no committed record rules out"));
        }

        self.epochs_of(store, end).filter(|(_, end)| *end >= offset).last().map_or(0, |((_, epoch), _)| epoch)
    }
}
