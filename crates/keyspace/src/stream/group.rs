//! Consumer groups: who has been given which entry and has not acknowledged it.
//!
//! A pending entry is in two trees: the group's, with its details, and its consumer's, as an id. Only the methods of [`Group`] change
//! them, and always both.

use crate::btree::{BTree, Item};
use crate::memory::{Usage, note_kept};
use crate::size_class::size_class;
use base::stream::{Activity, Delivery, Progress, SavedConsumer, SavedGroup, StreamId};
use std::fmt;

/// The name of a group or a consumer; a clone shares the bytes.
pub type Name = triomphe::Arc<[u8]>;

/// A pending entry.
#[derive(Clone, Debug)]
pub struct Pending {
    /// Which entry was delivered, when and how often.
    pub delivery: Delivery,
    /// Who has it.
    pub consumer: Name,
}

/// A member of a group.
#[derive(Clone)]
pub struct Consumer {
    name: Name,
    activity: Activity,
    pending: BTree<StreamId>,
}

/// A consumer group.
#[derive(Clone)]
pub struct Group {
    name: Name,
    /// How far it has read.
    pub progress: Progress,
    pending: BTree<Pending>,
    consumers: BTree<Consumer>,
}

/// The groups of a stream.
#[derive(Clone, Default)]
pub struct Groups(pub(super) BTree<Group>);

keyed!(StreamId, StreamId, |id| id);
keyed!(Pending, StreamId, |pending| &pending.delivery.id);
keyed!(Consumer, Name, |consumer| &consumer.name);
keyed!(Group, Name, |group| &group.name);

fn name_usage(name: &Name, shared: bool) -> Usage {
    Usage::new(size_class(size_of::<usize>() + name.len()), shared)
}

impl Groups {
    /// How many there are.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The group with this name.
    #[inline]
    pub fn get(&self, name: &[u8]) -> Option<&Group> {
        self.0.lookup(name)
    }

    /// All groups in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = &Group> {
        self.0.iter()
    }

    pub(super) fn usage(&self, samples: usize, shared: bool) -> Usage {
        let per_group = samples / self.count().max(1);
        self.0.usage(samples, shared, &|group, shared| {
            let per_consumer = per_group / group.consumers.len().max(1);
            name_usage(&group.name, shared)
                + group.pending.usage(per_group, shared, &|_, _| Usage::default())
                + group.consumers.usage(per_group, shared, &|consumer, shared| consumer.usage(per_consumer, shared))
        })
    }
}

impl Consumer {
    /// Its name.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// When it was last heard of.
    pub fn activity(&self) -> Activity {
        self.activity
    }

    /// How many pending entries it has.
    pub fn pending_count(&self) -> usize {
        self.pending.len()
    }

    fn usage(&self, samples: usize, shared: bool) -> Usage {
        name_usage(&self.name, shared) + self.pending.usage(samples, shared, &|_, _| Usage::default())
    }
}

impl Group {
    pub(super) fn new(name: &[u8], progress: Progress) -> Group {
        Group { name: name.into(), progress, pending: BTree::new(), consumers: BTree::new() }
    }

    pub(super) fn from_saved(saved: &SavedGroup) -> Group {
        let mut group = Group::new(&saved.name, saved.progress);
        let mut owners = Vec::with_capacity(saved.pending.len());
        for SavedConsumer { name, activity, pending } in &saved.consumers {
            let mut consumer = Consumer { name: name[..].into(), activity: *activity, pending: BTree::new() };
            for id in pending {
                consumer.pending.put(*id);
                owners.push((*id, consumer.name.clone()));
            }
            group.consumers.put(consumer);
        }
        owners.sort_by_key(|(id, _)| *id);
        let pending = saved.pending.iter().zip(owners);
        group.pending = BTree::from_sorted(pending.map(|(&delivery, (_, consumer))| Pending { delivery, consumer }));
        group
    }

    /// A copy of all of it as plain data.
    pub fn to_saved(&self) -> SavedGroup {
        let consumer = |Consumer { name, activity, pending }: &Consumer| SavedConsumer {
            name: name.to_vec(),
            activity: *activity,
            pending: pending.iter().copied().collect(),
        };
        SavedGroup {
            name: self.name.to_vec(),
            progress: self.progress,
            pending: self.pending.iter().map(|pending| pending.delivery).collect(),
            consumers: self.consumers.iter().map(consumer).collect(),
        }
    }

    /// Its name.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Its consumers, by name.
    pub fn consumers(&self) -> &BTree<Consumer> {
        &self.consumers
    }

    /// The consumer with this name.
    pub fn consumer(&self, name: &[u8]) -> Option<&Consumer> {
        self.consumers.lookup(name)
    }

    /// Its pending entries, by id.
    pub fn pending(&self) -> &BTree<Pending> {
        &self.pending
    }

    /// The pending entry with this id.
    pub fn pending_at(&self, id: StreamId) -> Option<&Pending> {
        self.pending.lookup(&id)
    }

    /// The pending entries with this id or a greater one, in order.
    pub fn pending_from(&self, id: StreamId) -> impl Iterator<Item = &Pending> {
        self.pending.starting_at(&id)
    }

    /// The pending entries of one consumer with this id or a greater one, in order.
    pub fn pending_of<'a>(&'a self, consumer: &[u8], id: StreamId) -> impl Iterator<Item = &'a Pending> + use<'a> {
        let ids = self.consumer(consumer).into_iter().flat_map(move |consumer| consumer.pending.starting_at(&id));
        ids.map(|id| self.pending_at(*id).expect("a consumer's pending entries are its group's"))
    }

    /// Notes that a consumer was seen now, and creates it if needed; whether it is new.
    #[inline]
    pub fn see(&mut self, name: &[u8], now_ms: i64) -> bool {
        if let Some(consumer) = self.consumers.lookup_mut(name) {
            consumer.activity.seen_ms = now_ms;
            return false;
        }
        let activity = Activity { seen_ms: now_ms, active_ms: None };
        self.consumers.put(Consumer { name: name.into(), activity, pending: BTree::new() });
        true
    }

    /// Removes a consumer and its pending entries; how many those were.
    pub fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let consumer = self.consumers.take(name)?;
        consumer.pending.iter().for_each(|id| drop(self.pending.take(id)));
        note_kept(consumer.usage(usize::MAX, false).shared);
        Some(consumer.pending.len())
    }

    /// Makes an entry pending for a consumer, and no longer for any other.
    ///
    /// # Panics
    /// If there is no such consumer: call [`Group::see`] first.
    pub fn assign(&mut self, name: &[u8], delivery: Delivery, now_ms: i64) {
        let consumer = self.consumers.lookup_mut(name).expect("the consumer has been seen");
        consumer.activity.active_ms = Some(now_ms);
        let had_it = consumer.pending.put(delivery.id).is_some();
        if let Some(old) = self.pending.put(Pending { delivery, consumer: consumer.name.clone() }).filter(|_| !had_it) {
            self.release(&old);
        }
    }

    /// Notes that a pending entry was delivered to its consumer once more.
    pub fn redeliver(&mut self, id: StreamId, now_ms: i64) {
        if let Some(Pending { delivery, .. }) = self.pending.lookup_mut(&id) {
            *delivery = Delivery { id, time_ms: now_ms, count: delivery.count.saturating_add(1) };
        }
    }

    /// Removes a pending entry.
    pub fn acknowledge(&mut self, id: StreamId) -> Option<Pending> {
        self.pending.take(&id).inspect(|pending| self.release(pending))
    }

    fn release(&mut self, pending: &Pending) {
        let consumer = self.consumers.lookup_mut(&*pending.consumer);
        consumer
            .and_then(|consumer| consumer.pending.take(&pending.delivery.id))
            .expect("a pending entry is its consumer's");
    }
}

impl fmt::Debug for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter().map(Group::to_saved)).finish()
    }
}
