//! Reading a big value to its end while giving it back.
//!
//! Why: a value of millions of elements is one entry of a snapshot. As long as the snapshot holds it, the first write to each of its parts
//! copies that part, also where the reader has long passed it.
//!
//! Idea: the reader takes the value's root out of the snapshot ([`Entries::take_elements`](crate::snapshot::Entries::take_elements)) and lets go
//! of each leaf once it has read it. Of a sorted set it takes only the tree in order, so that the trie beside it is not copied at all.
//!
//! ```text
//!   snapshot ─► leaf of the database ─► entry ─► root ─► leaf  leaf  leaf  leaf
//!   reader   ─► ahead: ────────────────────────────────────────────► leaf  leaf
//! ```
//! Limits: the leaf that is being read stays held.

use crate::btree;
use crate::list::{Chunk, ChunkRef, Chunks};
use crate::packed::string_of;
use crate::snapshot::Snapshots;
use crate::stream::{self, Counters, Groups, Idempotence};
use crate::trie;
use crate::value::ValueRef;
use crate::zset;
use base::listpack::Elem;
use std::fmt;
use std::sync::Arc;

/// What a big value is made of.
#[derive(Clone, Copy, Debug)]
pub enum Element<'a> {
    /// Some elements of a list, in order.
    Chunk(ChunkRef<'a>),
    /// A member of a set.
    Member(&'a [u8]),
    /// A field of a hash, its value, and its expiry in Unix milliseconds.
    Field(&'a [u8], Elem<'a>, Option<i64>),
    /// A member of a sorted set and its score.
    Scored(&'a [u8], f64),
    /// Some entries of a stream, in order.
    StreamNode(&'a stream::Node),
    /// What follows the nodes of a stream.
    StreamEnd(&'a Counters, &'a Groups, Option<&'a Idempotence>),
}

/// The chunks of a list: those that are at hand at its ends are not put into the tree, as that would copy a part of it.
struct ListDrain {
    front: Option<Chunk>,
    middle: btree::Drain<Chunk>,
    back: Option<Chunk>,
    /// The one of the two that is being read.
    held: Option<Chunk>,
}

impl ListDrain {
    fn new(chunks: Chunks) -> ListDrain {
        let (front, middle, back) = chunks.into_parts();
        ListDrain { front, middle: middle.into_drain(false), back, held: None }
    }

    fn is_at_end_of_leaf(&self) -> bool {
        self.front.is_none() && self.middle.is_at_end_of_leaf()
    }

    fn next(&mut self) -> Option<&Chunk> {
        if self.front.is_none() && !self.middle.is_at_end_of_leaf() {
            return self.middle.next_in_leaf();
        }
        self.held = self.front.take().or_else(|| self.back.take());
        self.held.as_ref()
    }
}

/// The nodes of a stream, and then the rest of it.
struct StreamDrain {
    nodes: btree::Drain<stream::Node>,
    rest: Option<(Counters, Groups, Option<Idempotence>)>,
    has_ended: bool,
}

impl StreamDrain {
    fn new(stream: &stream::Stream) -> StreamDrain {
        let rest = Some((*stream.counters(), stream.groups().clone(), stream.idempotence().cloned()));
        StreamDrain { nodes: stream.nodes().clone().into_drain(false), rest, has_ended: false }
    }

    fn next(&mut self) -> Option<Element<'_>> {
        if let Some(node) = self.nodes.next_in_leaf() {
            return Some(Element::StreamNode(node));
        }
        self.has_ended = true;
        self.rest
            .as_ref()
            .map(|(counters, groups, idempotence)| Element::StreamEnd(counters, groups, idempotence.as_ref()))
    }

    fn next_leaf(&mut self) {
        self.nodes.next_leaf();
        if self.has_ended {
            self.rest = None;
        }
    }
}

enum Parts {
    Chunks(ListDrain),
    Members(trie::Drain),
    Fields(trie::Drain),
    Order(zset::Drain),
    Stream(StreamDrain),
}

/// Reads the elements of a big value, and gives back each part once it has been passed.
pub struct ValueDrain {
    parts: Parts,
    /// Who is told what this frees.
    snapshots: Option<Arc<Snapshots>>,
}

impl ValueDrain {
    /// The elements of a value, unless it is small enough to be kept in one piece.
    pub fn new(value: ValueRef<'_>) -> Option<ValueDrain> {
        let parts = match value {
            ValueRef::List(list) => Parts::Chunks(ListDrain::new(list.long()?.clone())),
            ValueRef::Stream(stream) => Parts::Stream(StreamDrain::new(stream)),
            ValueRef::Set(set) => Parts::Members(set.table()?.clone().into_drain()),
            ValueRef::Hash(hash) => Parts::Fields(hash.table()?.clone().into_drain()),
            ValueRef::ZSet(zset) => Parts::Order(zset.table()?.order().clone().into_drain()),
            ValueRef::None | ValueRef::Bytes(_) | ValueRef::Chunked(_) | ValueRef::Int(_) | ValueRef::Score(_) => {
                return None;
            }
        };
        Some(ValueDrain { parts, snapshots: None })
    }

    /// Counts what this frees as freed by a reader of one of these snapshots.
    pub(crate) fn count_for(&mut self, snapshots: &Arc<Snapshots>) {
        self.snapshots = Some(Arc::clone(snapshots));
    }

    /// The next element, good until the next call: those of a list in order, of a sorted set from the highest score down.
    #[expect(clippy::should_implement_trait, reason = "elements are lent, which Iterator cannot say")]
    pub fn next(&mut self) -> Option<Element<'_>> {
        let at_end = match &self.parts {
            Parts::Chunks(chunks) => chunks.is_at_end_of_leaf(),
            Parts::Members(entries) | Parts::Fields(entries) => entries.is_at_end_of_leaf(),
            Parts::Order(order) => order.is_at_end_of_leaf(),
            Parts::Stream(stream) => stream.nodes.is_at_end_of_leaf(),
        };
        if at_end {
            match self.snapshots.clone() {
                Some(snapshots) => snapshots.freeing(|| self.next_leaf()),
                None => self.next_leaf(),
            }
        }
        match &mut self.parts {
            Parts::Chunks(chunks) => Some(Element::Chunk(chunks.next()?.as_ref())),
            Parts::Members(entries) => Some(Element::Member(entries.next()?.key())),
            Parts::Fields(entries) => {
                let entry = entries.next()?;
                Some(Element::Field(entry.key(), string_of(entry), entry.expire_at()))
            }
            Parts::Stream(stream) => stream.next(),
            Parts::Order(order) => {
                let scored = order.next_in_leaf()?;
                Some(Element::Scored(scored.member(), scored.score))
            }
        }
    }

    fn next_leaf(&mut self) {
        match &mut self.parts {
            Parts::Chunks(chunks) => chunks.middle.next_leaf(),
            Parts::Members(entries) | Parts::Fields(entries) => entries.next_leaf(),
            Parts::Stream(stream) => stream.next_leaf(),
            Parts::Order(order) => order.next_leaf(),
        }
    }
}

impl fmt::Debug for ValueDrain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ValueDrain").finish_non_exhaustive()
    }
}
