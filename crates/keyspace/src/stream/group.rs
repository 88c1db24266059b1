//! Consumer groups: who has been given which entry and has not acknowledged it.
//!
//! A pending entry is in the group's tree, with its details, and in its consumer's, as an id, unless `XNACK` has released it. A group
//! that has seen `XNACK` or `XREADGROUP … CLAIM` also has a queue: released entries first, then the others by the time of their
//! delivery. Only the methods of [`Group`] change these trees, and always all of them.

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
    /// The consumer that has it; none once it has been released.
    pub consumer: Option<Name>,
    /// Orders entries that have the same time in the queue.
    turn: u64,
}

/// A pending entry in the queue.
#[derive(Clone)]
struct Queued {
    place: (Option<i64>, u64),
    id: StreamId,
}

impl Pending {
    /// When its owner got it, Unix milliseconds; `None` if it has no owner.
    pub fn owned_since_ms(&self) -> Option<i64> {
        self.consumer.as_ref().map(|_| self.delivery.time_ms)
    }

    fn queued(&self) -> Queued {
        Queued { place: (self.owned_since_ms(), self.turn), id: self.delivery.id }
    }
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
    /// Built on first use, so that other groups do not pay for it.
    queue: Option<BTree<Queued>>,
    /// The turn of the entry that was last delivered or released.
    turn: u64,
}

/// The groups of a stream.
#[derive(Clone, Default)]
pub struct Groups(pub(super) BTree<Group>);

keyed!(StreamId, StreamId, |id| id);
keyed!(Pending, StreamId, |pending| &pending.delivery.id);
keyed!(Queued, (Option<i64>, u64), |queued| &queued.place);
keyed!(Consumer, Name, |consumer| &consumer.name);
keyed!(Group, Name, |group| &group.name);

pub(super) fn name_usage(name: &Name, shared: bool) -> Usage {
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

    /// Whether any group has yet to read or to acknowledge the entry with this id.
    pub fn need(&self, id: StreamId) -> bool {
        self.iter().any(|group| id > group.progress.last_id || group.pending_at(id).is_some())
    }

    /// Changes each group that is `wanted`. The others stay shared with snapshots.
    pub(super) fn change(&mut self, wanted: impl Fn(&Group) -> bool, mut change: impl FnMut(&mut Group)) {
        let names: Vec<Name> = self.iter().filter(|group| wanted(group)).map(|group| group.name.clone()).collect();
        names.iter().for_each(|name| change(self.0.lookup_mut(&**name).expect("the name was just read")));
    }

    pub(super) fn usage(&self, samples: usize, shared: bool) -> Usage {
        let per_group = samples / self.count().max(1);
        self.0.usage(samples, shared, &|group, shared| {
            let per_consumer = per_group / group.consumers.len().max(1);
            name_usage(&group.name, shared)
                + group.pending.usage(per_group, shared, &|_, _| Usage::default())
                + group
                    .queue
                    .as_ref()
                    .map_or_else(Usage::default, |queue| queue.usage(per_group, shared, &|_, _| Usage::default()))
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
        Group { name: name.into(), progress, pending: BTree::new(), consumers: BTree::new(), queue: None, turn: 0 }
    }

    pub(super) fn from_saved(saved: &SavedGroup) -> Group {
        let mut group = Group::new(&saved.name, saved.progress);
        let mut owners = Vec::with_capacity(saved.pending.len());
        owners.extend(saved.released.iter().zip(1..).map(|(id, turn)| (*id, None, Some(turn))));
        group.turn = saved.released.len() as u64;
        for SavedConsumer { name, activity, pending } in &saved.consumers {
            let mut consumer = Consumer { name: name[..].into(), activity: *activity, pending: BTree::new() };
            for id in pending {
                consumer.pending.put(*id);
                owners.push((*id, Some(consumer.name.clone()), None));
            }
            group.consumers.put(consumer);
        }
        owners.sort_by_key(|(id, ..)| *id);
        let pending = saved.pending.iter().zip(owners);
        let pending = BTree::from_sorted(pending.map(|(&delivery, (_, consumer, turn))| Pending {
            delivery,
            consumer,
            turn: turn.unwrap_or_else(|| group.next_turn()),
        }));
        group.pending = pending;
        if !saved.released.is_empty() {
            group.build_queue();
        }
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
            released: self.released().map(|pending| pending.delivery.id).collect(),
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

    /// Builds the queue, if the group has none yet.
    pub fn build_queue(&mut self) {
        if self.queue.is_none() {
            let mut all: Vec<Queued> = self.pending.iter().map(Pending::queued).collect();
            all.sort_unstable_by_key(|queued| queued.place);
            self.queue = Some(BTree::from_sorted(all));
        }
    }

    /// The pending entries in the order in which they can be claimed. Call [`Group::build_queue`] first.
    pub fn queue(&self) -> impl Iterator<Item = &Pending> {
        let queued = self.queue.iter().flat_map(BTree::iter);
        queued.map(|queued| self.pending_at(queued.id).expect("a queued entry is pending"))
    }

    /// The pending entries without an owner, in the order of their release.
    pub fn released(&self) -> impl Iterator<Item = &Pending> {
        self.queue().take_while(|pending| pending.consumer.is_none())
    }

    /// How many pending entries have no owner.
    pub fn released_count(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.position_by(|(since, _)| since.is_none()) as usize)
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
        for id in consumer.pending.iter() {
            let pending = self.pending.take(id).expect("a consumer's pending entries are its group's");
            self.dequeue(&pending);
        }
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
        let owner = consumer.name.clone();
        if let Some(old) = self.put(delivery, Some(owner)).filter(|_| !had_it) {
            self.disown(&old);
        }
    }

    /// Notes that a pending entry was delivered to its consumer once more. Returns that delivery.
    pub fn redeliver(&mut self, id: StreamId, now_ms: i64) -> Option<Delivery> {
        let Pending { delivery, consumer, .. } = self.pending_at(id).cloned()?;
        let again = Delivery { id, time_ms: now_ms, count: delivery.count.saturating_add(1) };
        self.put(again, consumer);
        Some(again)
    }

    /// Makes an entry pending without an owner, behind those that were released before.
    pub fn release(&mut self, id: StreamId, count: i64) {
        self.build_queue();
        if let Some(old) = self.put(Delivery { id, time_ms: 0, count }, None) {
            self.disown(&old);
        }
    }

    /// Removes a pending entry.
    pub fn acknowledge(&mut self, id: StreamId) -> Option<Pending> {
        let pending = self.pending.take(&id)?;
        self.dequeue(&pending);
        self.disown(&pending);
        Some(pending)
    }

    fn next_turn(&mut self) -> u64 {
        self.turn += 1;
        self.turn
    }

    /// Puts an entry into the group's tree and its queue, and returns the one that it replaces.
    #[inline]
    fn put(&mut self, delivery: Delivery, consumer: Option<Name>) -> Option<Pending> {
        let pending = Pending { delivery, consumer, turn: self.next_turn() };
        if let Some(queue) = &mut self.queue {
            queue.put(pending.queued());
        }
        self.pending.put(pending).inspect(|old| self.dequeue(old))
    }

    fn dequeue(&mut self, pending: &Pending) {
        if let Some(queue) = &mut self.queue {
            queue.take(&pending.queued().place);
        }
    }

    fn disown(&mut self, pending: &Pending) {
        let Some(name) = &pending.consumer else { return };
        let consumer = self.consumers.lookup_mut(&**name);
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
