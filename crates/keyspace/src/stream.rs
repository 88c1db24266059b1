//! A stream: entries in the order of their ids, and the consumer groups that read them.
//!
//! Entries are packed into nodes ([`base::stream::Node`]), which sit in a persistent tree by their base ids. Groups, consumers and pending
//! entries are in such trees too. So a clone is O(1), a write under a snapshot copies one path and one node, and a range is a descent.
//!
//! ```text
//!   Stream ─► counters
//!             nodes  ─► tree by id   ─► node ─► packed entries
//!             groups ─► tree by name ─► group ─► pending:   tree by id   ─► consumer's name, time, count
//!                                                consumers: tree by name ─► tree of pending ids
//!             idempotence state, once it is used
//! ```
//! Limits: trimming visits each node that it removes. Only the first node can be without live entries (`MINID` leaves one, as in Redis).

use crate::btree::{BTree, Item};
use crate::defrag::Mover;
use crate::limits::Limits;
use crate::list::shared::Shared;
use crate::memory::Usage;
use crate::size_class::size_class;
use crate::value::Container;
use base::listpack::Storage;
use std::fmt;

/// Makes a type an item of weight 1 with the given key.
macro_rules! keyed {
    ($item:ty, $key:ty, |$this:ident| $get:expr) => {
        impl Item for $item {
            type Key = $key;
            const WEIGHS_ONE: bool = true;

            #[inline]
            fn key(&self) -> &$key {
                let $this = self;
                $get
            }

            #[inline]
            fn weight(&self) -> u64 {
                1
            }
        }
    };
}

mod group;
mod idempotence;
#[cfg(test)]
mod tests;

pub use base::stream::{
    Counters, Delivery, NewEntry, Progress, SavedGroup, SavedIdempotence, StreamEntry, StreamFormat, StreamId, Window,
};
pub use group::{Consumer, Group, Groups, Name, Pending};
pub use idempotence::{Idempotence, token_expiry};

/// A node whose bytes are shared with snapshots.
pub type Node = base::stream::Node<Shared>;

keyed!(Node, StreamId, |node| node.base());

/// So many nodes are freed in some microseconds.
const QUICK_NODES: usize = 32;
/// The most bytes that a new node allocates before it needs them.
const RESERVED_MAX: usize = 8192;

/// Which entries a trim keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Threshold {
    /// The newest so many.
    MaxLen(usize),
    /// Those with this id or a greater one.
    MinId(StreamId),
}

/// How closely a trim meets its threshold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    /// Exactly.
    Exact,
    /// It removes whole nodes only.
    Nodes {
        /// The most entries that it removes.
        limit: usize,
    },
}

/// The outcome of a trim.
#[derive(Debug, Default)]
pub struct Trimmed {
    /// How many entries were removed.
    pub entries: usize,
    /// The removed nodes, if they take long to free: a value that is only to be dropped.
    pub garbage: Option<Stream>,
}

/// Why the counters of a stream cannot be set as asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetIdError {
    /// The last id would be below that of a deleted entry.
    BelowDeleted,
    /// The last id would be below that of an entry.
    BelowTop,
    /// Fewer entries would have been added than there are.
    BelowLength,
}

/// The entries of a stream, without its groups.
#[derive(Clone, Default)]
pub struct Log {
    counters: Counters,
    nodes: BTree<Node>,
}

impl Log {
    /// What is recorded about the entries.
    #[inline]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The position of the only node that can hold `id`.
    fn node_position(&self, id: StreamId) -> u64 {
        self.nodes.position_by(|base| *base <= id).saturating_sub(1)
    }

    /// The entries with this id or a greater one, in order.
    #[inline]
    pub fn starting_at(&self, id: StreamId) -> impl Iterator<Item = StreamEntry<'_>> {
        let (mut entries, mut nodes) = match self.nodes.last() {
            // Readers that keep up want the last few entries.
            Some(last) if id > *last.base() => (Some(last.entries().starting_near_end_at(id)), None),
            Some(_) | None => {
                let mut nodes = self.nodes.iter_from(self.node_position(id)).0;
                (nodes.next().map(|node| node.entries().starting_at(id)), Some(nodes))
            }
        };
        std::iter::from_fn(move || {
            loop {
                if let Some(entry) = entries.as_mut()?.next() {
                    return Some(entry);
                }
                entries = nodes.as_mut()?.next().map(Node::entries);
            }
        })
    }

    /// The entries with this id or a smaller one, backwards.
    pub fn back_from(&self, id: StreamId) -> impl Iterator<Item = StreamEntry<'_>> {
        let nodes = self.nodes.iter_back_from(self.node_position(id)).0;
        nodes.flat_map(|node| node.entries().rev()).skip_while(move |entry| entry.id > id)
    }

    /// All entries in order.
    pub fn iter(&self) -> impl Iterator<Item = StreamEntry<'_>> {
        self.nodes.iter().flat_map(Node::entries)
    }

    /// The entry with this id.
    pub fn get(&self, id: StreamId) -> Option<StreamEntry<'_>> {
        self.starting_at(id).next().filter(|entry| entry.id == id)
    }

    /// The last entry.
    #[inline]
    pub fn last(&self) -> Option<StreamEntry<'_>> {
        self.nodes.last()?.entries().next_back()
    }

    fn removed(&mut self, entries: usize) {
        let first_id = self.iter().next().map_or(StreamId::MIN, |entry| entry.id);
        self.counters.first_id = first_id;
        self.counters.len -= entries;
    }
}

#[derive(Clone, Default)]
struct Parts {
    log: Log,
    groups: Groups,
    idempotence: Option<Box<Idempotence>>,
}

/// A stream. Unlike other containers it may be empty.
#[derive(Clone, Default)]
pub struct Stream(Box<Parts>);

/// The size of the allocation for a node's buffer of `len` bytes.
fn allocated(len: usize) -> usize {
    size_class(len + Shared::OVERHEAD)
}

impl Container for Stream {
    fn defragment(&mut self, cursor: u64, mover: &mut Mover) -> u64 {
        mover.boxed(&mut self.0);
        self.0.log.nodes.defragment(cursor, mover, |node, mover| {
            if mover.wants_buffer(node.buffer()) {
                node.shrink_to_fit();
            }
        })
    }

    fn usage(&self, elements: usize, shared: bool) -> Usage {
        let bytes =
            |node: &Node, shared| Usage::new(allocated(node.buffer().len()), shared || !node.buffer().is_unique());
        Usage::new(self.flat_bytes(), shared)
            + self.nodes().usage(elements, shared, &bytes)
            + self.groups().usage(elements, shared)
            + self.idempotence().map_or_else(Usage::default, |state| state.usage(elements, shared))
    }

    fn flat_bytes(&self) -> usize {
        size_class(size_of::<Parts>())
    }
}

impl Stream {
    /// A stream that never had an entry.
    pub fn new() -> Stream {
        Stream::default()
    }

    /// How many entries it has.
    pub fn len(&self) -> usize {
        self.counters().len
    }

    /// Whether it has no entry.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// What is recorded about its entries.
    #[inline]
    pub fn counters(&self) -> &Counters {
        &self.0.log.counters
    }

    /// Its entries.
    #[inline]
    pub fn log(&self) -> &Log {
        &self.0.log
    }

    /// The nodes that hold its entries.
    pub fn nodes(&self) -> &BTree<Node> {
        &self.0.log.nodes
    }

    /// Its groups.
    #[inline]
    pub fn groups(&self) -> &Groups {
        &self.0.groups
    }

    /// Its idempotence state, if it has ever had a token or settings of its own.
    pub fn idempotence(&self) -> Option<&Idempotence> {
        self.0.idempotence.as_deref()
    }

    /// Its idempotence state, to be changed; a new one has `window`. Call [`Db::note_stream`](crate::Db::note_stream) afterwards.
    pub fn idempotence_or_new(&mut self, window: Window) -> &mut Idempotence {
        self.0.idempotence.get_or_insert_with(|| Box::new(Idempotence::from_saved(&SavedIdempotence::unused(window))))
    }

    pub(crate) fn idempotence_mut(&mut self) -> Option<&mut Idempotence> {
        self.0.idempotence.as_deref_mut()
    }

    /// The oldest format that can hold it.
    pub fn format(&self) -> StreamFormat {
        match self.idempotence() {
            _ if self.groups().iter().any(|group| group.released_count() > 0) => StreamFormat::Released,
            Some(_) => StreamFormat::Idempotent,
            None => StreamFormat::Plain,
        }
    }

    /// Acknowledges an entry in all groups, and calls `each` with the name of each group in which it was pending.
    pub fn acknowledge_everywhere(&mut self, id: StreamId, mut each: impl FnMut(&[u8])) {
        self.0.groups.change(
            |group| group.pending_at(id).is_some(),
            |group| {
                group.acknowledge(id);
                each(group.name());
            },
        );
    }

    /// A group, to be changed, and the entries that it reads.
    #[inline]
    pub fn group_mut(&mut self, name: &[u8]) -> Option<(&mut Group, &Log)> {
        let Parts { log, groups, .. } = &mut *self.0;
        Some((groups.0.lookup_mut(name)?, log))
    }

    /// Adds a group; false if there is one of this name.
    pub fn add_group(&mut self, name: &[u8], progress: Progress) -> bool {
        self.groups().get(name).is_none() && self.0.groups.0.put(Group::new(name, progress)).is_none()
    }

    /// Removes a group. It may take long to free, so it is returned inside a value that is only to be dropped.
    pub fn remove_group(&mut self, name: &[u8]) -> Option<Stream> {
        let group = self.0.groups.0.take(name)?;
        let mut garbage = Stream::new();
        garbage.0.groups.0.put(group);
        Some(garbage)
    }

    /// Adds an entry.
    ///
    /// # Panics
    /// If `id` is not above the stream's last id.
    pub fn push<'a>(
        &mut self,
        id: StreamId,
        entry: &NewEntry<impl ExactSizeIterator<Item = (&'a [u8], &'a [u8])> + Clone>,
        limits: &Limits,
    ) {
        let Log { counters, nodes } = &mut self.0.log;
        assert!(id > counters.last_id, "ids rise");
        if counters.len == 0 {
            counters.first_id = id;
            // XSETID may have moved the last id back, to before a node of deleted entries.
            if nodes.last().is_some_and(|node| *node.base() >= id) {
                nodes.pop_back();
            }
        }
        match nodes.last_mut() {
            Some(node) if node.has_room(entry, limits.stream_node_max_bytes, limits.stream_node_max_entries) => {
                node.push(id, entry)
            }
            Some(full) => {
                let size = allocated(full.bytes().len());
                if size < allocated(full.buffer().len()) {
                    full.shrink_to_fit();
                }
                // Nodes of one stream tend to be alike, so the next one will probably neither grow nor shrink.
                nodes.push_back(Node::new(id, entry, size.min(RESERVED_MAX) - Shared::OVERHEAD));
            }
            None => nodes.push_back(Node::new(id, entry, 0)),
        }
        counters.len += 1;
        counters.last_id = id;
        counters.entries_added = counters.entries_added.saturating_add(1);
    }

    /// Deletes an entry; whether it was there.
    pub fn delete(&mut self, id: StreamId) -> bool {
        let found = self.trim_one(id);
        if found {
            let counters = &mut self.0.log.counters;
            counters.max_deleted_id = counters.max_deleted_id.max(id);
        }
        found
    }

    /// Removes an entry as a trim does, which leaves the greatest deleted id alone; whether it was there.
    pub fn trim_one(&mut self, id: StreamId) -> bool {
        let log = &mut self.0.log;
        let position = log.node_position(id);
        let Some((true, left)) = log.nodes.update_at(position, |node| (node.delete(id), node.live())) else {
            return false;
        };
        if left == 0 {
            log.nodes.remove_at(position);
        }
        log.removed(1);
        true
    }

    /// The entries that a trim removes if it goes entry by entry, passes over those that are `kept`, and stops at `end`. It begins no
    /// node whose entries could take it over `limit`.
    pub fn trimmable(
        &self,
        threshold: Threshold,
        limit: usize,
        end: Option<StreamId>,
        kept: impl Fn(StreamId) -> bool,
    ) -> Vec<StreamId> {
        let mut ids = Vec::new();
        for node in self.nodes().iter() {
            if ids.len() + node.live() > limit {
                break;
            }
            for entry in node.entries() {
                let is_reached = match threshold {
                    Threshold::MaxLen(len) => self.len() - ids.len() <= len,
                    Threshold::MinId(min) => entry.id >= min,
                };
                if is_reached || end.is_some_and(|end| entry.id >= end) {
                    return ids;
                }
                if !kept(entry.id) {
                    ids.push(entry.id);
                }
            }
        }
        ids
    }

    /// Removes the oldest entries.
    pub fn trim(&mut self, threshold: Threshold, precision: Precision) -> Trimmed {
        let log = &mut self.0.log;
        let excess = match threshold {
            Threshold::MaxLen(len) => log.counters.len.saturating_sub(len),
            Threshold::MinId(_) => usize::MAX,
        };
        let is_old = |id: &dyn Fn() -> StreamId| match threshold {
            Threshold::MaxLen(_) => true,
            Threshold::MinId(min) => id() < min,
        };
        let most = match precision {
            Precision::Exact => excess,
            Precision::Nodes { limit } => excess.min(limit),
        };
        let (mut trimmed, mut nodes) = (Trimmed::default(), 0);
        if most == 0 {
            return trimmed;
        }
        for node in log.nodes.iter() {
            if trimmed.entries + node.live() > most || !is_old(&|| node.last_added_id()) {
                break;
            }
            trimmed.entries += node.live();
            nodes += 1;
        }
        if nodes > QUICK_NODES {
            let kept = log.nodes.split_off(nodes as u64);
            trimmed.garbage.insert(Stream::new()).0.log.nodes = std::mem::replace(&mut log.nodes, kept);
        } else {
            (0..nodes).for_each(|_| drop(log.nodes.pop_front()));
        }
        while precision == Precision::Exact && trimmed.entries < most {
            let left = log.nodes.update_at(0, |node| {
                while trimmed.entries < most
                    && let Some(id) = node.entries().next().map(|entry| entry.id).filter(|id| is_old(&|| *id))
                {
                    node.delete(id);
                    trimmed.entries += 1;
                }
                node.live()
            });
            // After XSETID has moved back, a deleted entry with a high id can hide old entries in the nodes behind it.
            if left != Some(0) || !log.nodes.get(1).is_some_and(|(next, _)| is_old(&|| *next.base())) {
                break;
            }
            log.nodes.pop_front();
        }
        if trimmed.entries > 0 {
            log.removed(trimmed.entries);
        }
        trimmed
    }

    /// Sets the last id, and the other two counters where they are given (`XSETID`).
    ///
    /// # Errors
    /// They contradict the entries; nothing is changed.
    pub fn set_id(
        &mut self,
        last_id: StreamId,
        entries_added: Option<i64>,
        max_deleted_id: Option<StreamId>,
    ) -> Result<(), SetIdError> {
        if last_id < self.counters().max_deleted_id {
            return Err(SetIdError::BelowDeleted);
        }
        if self.log().last().is_some_and(|top| last_id < top.id) {
            return Err(SetIdError::BelowTop);
        }
        if entries_added.is_some_and(|added| added < self.len() as i64) {
            return Err(SetIdError::BelowLength);
        }
        let counters = &mut self.0.log.counters;
        counters.last_id = last_id;
        counters.entries_added = entries_added.unwrap_or(counters.entries_added);
        counters.max_deleted_id = max_deleted_id.unwrap_or(counters.max_deleted_id);
        self.correct_groups();
        Ok(())
    }

    fn correct_groups(&mut self) {
        let Parts { log: Log { counters, .. }, groups, .. } = &mut *self.0;
        groups.change(
            |group| counters.corrected(group.progress) != group.progress,
            |group| group.progress = counters.corrected(group.progress),
        );
    }

    /// While loading: adds the next node. The RDB reader has checked the order of nodes.
    pub fn load_node(&mut self, node: &base::stream::Node) {
        if node.live() > 0 || self.nodes().is_empty() {
            self.0.log.nodes.push_back(node.copied());
        }
    }

    /// While loading: takes what follows the nodes, which the RDB reader has checked against them.
    pub fn load_end(&mut self, counters: Counters, groups: Vec<SavedGroup>, idempotence: Option<&SavedIdempotence>) {
        self.0.log.counters = counters;
        for group in groups {
            self.0.groups.0.put(Group::from_saved(&group));
        }
        self.0.idempotence = idempotence.map(|saved| Box::new(Idempotence::from_saved(saved)));
        self.correct_groups();
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.counters.fmt(f)
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Stream").field(self.log()).field(self.groups()).finish()
    }
}
