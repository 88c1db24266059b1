//! The way into a container, one memory access at a time, for prefetching.
//!
//! Why: a value that is a container lies several pointers away from its entry. A command that walks there alone waits for memory at
//! each of them; the requests of a batch can walk together and wait together.
//!
//! Idea: each state names what was asked for; its step reads that and asks for what comes next. A list is followed to the end where it
//! is pushed to or popped from, a sorted set to the member that may be popped, a packed value to its bytes; a table of members is gone
//! down by hash.
//!
//! Limits: ranges in the middle of long lists and sorted sets are not followed.

use crate::btree::Branch;
use crate::hash::{HashRef, Shape};
use crate::hasher::hash;
use crate::list::{self, Chunk, Chunks};
use crate::set;
use crate::trie::{Trie, prefetch};
use crate::value::ValueRef;
use crate::zset::{self, Block, Page, Scored, Table};

/// Bytes at the start of a packed value that are asked for: it is searched from there.
const PACKED_BYTES: usize = 512;
const LINE: usize = 64;

/// An end of a list, or of the order of a sorted set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Where the first element, or the lowest score, is.
    Front,
    /// Where the last one is.
    Back,
}

/// What the requests of a batch will do, as far as it can be known before they run.
pub trait Intents {
    /// At which end of its list or sorted set request number `i` is likely to work.
    fn end(&self, i: usize) -> End;

    /// The hash of the member that request number `i` will look up in its container; `scored` says that it is a sorted set.
    fn member(&self, i: usize, scored: bool) -> Option<u64>;
}

/// Nothing is known.
impl Intents for () {
    fn end(&self, _: usize) -> End {
        End::Front
    }

    fn member(&self, _: usize, _: bool) -> Option<u64> {
        None
    }
}

/// Where a walk is. What the variant holds was asked for in the step before, and is read in the next one.
#[derive(Clone, Copy)]
pub(crate) enum Trail<'a> {
    /// There is nothing more to ask for.
    End,
    /// The value, in its entry.
    Value(ValueRef<'a>),
    /// The chunks of a long list.
    List(&'a Chunks),
    /// The tree of those that are not at hand.
    Middle(Branch<'a, Chunk>),
    /// A packed chunk at a list's end, of which the first line is there.
    Chunk(&'a list::Listpack),
    /// A big sorted set.
    Scores(&'a Table),
    /// The order of a big sorted set, beside its members.
    Order(Branch<'a, Block>, &'a Trie),
    /// The page at an end of the order, of which the slot with this index is there.
    Slot(&'a Page, usize, &'a Trie),
    /// The same, of which that member's record is there.
    Record(&'a Page, usize, &'a Trie),
    /// The first member in the order.
    First(Scored<'a>, &'a Trie),
}

/// What is to be looked up in a table of members.
pub(crate) enum Sought {
    /// What the request names as a field or member.
    Member,
    /// What it names as a member with a score.
    Scored,
    /// What has this hash, if the request names nothing: the member that may be popped.
    Hash(u64),
}

/// Asks for a packed value after its first line, which is there.
#[inline]
fn ask_packed(bytes: &[u8]) {
    for line in bytes.chunks(LINE).take(PACKED_BYTES / LINE).skip(1) {
        prefetch(line.as_ptr());
    }
}

/// Asks for an end of a list's listpack: an element is read before it, or written beyond it.
#[inline]
fn ask_end(bytes: &[u8], end: End) {
    let at = if end == End::Front { bytes.as_ptr() } else { bytes.as_ptr_range().end };
    prefetch(at.wrapping_sub(LINE));
    prefetch(at);
    prefetch(at.wrapping_add(LINE));
}

impl<'a> Trail<'a> {
    /// Reads what is there and asks for the next part. Gives the table of members where one comes into sight, and what is to be looked
    /// up in it.
    #[inline(always)]
    pub(crate) fn step(&mut self, end: End) -> Option<(&'a Trie, Sought)> {
        match *self {
            Trail::End => {}
            Trail::Value(value) => return self.enter(value, end),
            Trail::List(chunks) => match chunks.at_hand(end) {
                Some(chunk) => *self = chunk.ask_listpack().map_or(Trail::End, Trail::Chunk),
                None => *self = Trail::Middle(Branch::new(chunks.middle())),
            },
            Trail::Middle(branch) => match branch.step(end) {
                Ok(branch) => *self = Trail::Middle(branch),
                Err(chunk) => *self = chunk.and_then(Chunk::ask_listpack).map_or(Trail::End, Trail::Chunk),
            },
            Trail::Chunk(listpack) => {
                ask_end(listpack.as_bytes(), end);
                *self = Trail::End;
            }
            Trail::Scores(table) => {
                *self = Trail::Order(Branch::new(table.order().blocks()), table.members());
                return Some((table.members(), Sought::Scored));
            }
            Trail::Order(branch, members) => match branch.step(end) {
                Ok(branch) => *self = Trail::Order(branch, members),
                Err(None) => *self = Trail::End,
                Err(Some(Block { page, .. })) => {
                    let index = if end == End::Front { 0 } else { page.len() - 1 };
                    page.ask_slot(index);
                    *self = Trail::Slot(page, index, members);
                }
            },
            Trail::Slot(page, index, members) => {
                page.ask_record(index);
                *self = Trail::Record(page, index, members);
            }
            Trail::Record(page, index, members) => {
                let first = page.get(index);
                first.ask();
                *self = Trail::First(first, members);
            }
            Trail::First(first, members) => {
                *self = Trail::End;
                return Some((members, Sought::Hash(hash(first.member()))));
            }
        }
        None
    }

    /// The first step, from the entry into its value.
    fn enter(&mut self, value: ValueRef<'a>, end: End) -> Option<(&'a Trie, Sought)> {
        *self = Trail::End;
        match value {
            ValueRef::List(list) => match list.form() {
                // A push may move all of a small one.
                list::Form::Short(listpack) if listpack.capacity() <= PACKED_BYTES => ask_packed(listpack.buffer()),
                list::Form::Short(listpack) => ask_end(listpack.as_bytes(), end),
                list::Form::Long(chunks) => {
                    prefetch(std::ptr::from_ref(chunks).cast());
                    *self = Trail::List(chunks);
                }
            },
            ValueRef::Hash(HashRef(Shape::Packed(fields))) => ask_packed(fields.as_bytes()),
            ValueRef::Hash(HashRef(Shape::Table(table))) => return Some((table, Sought::Member)),
            ValueRef::Set(set) => match set.form() {
                set::Form::Ints(intset) => ask_packed(intset.as_bytes()),
                set::Form::Packed(listpack) => ask_packed(listpack.buffer()),
                set::Form::Table(members) => return Some((members, Sought::Member)),
            },
            ValueRef::ZSet(zset) => match zset.form() {
                zset::Form::Packed(listpack) => ask_packed(listpack.buffer()),
                zset::Form::Table(table) => {
                    prefetch(std::ptr::from_ref(table).cast());
                    *self = Trail::Scores(table);
                }
            },
            ValueRef::Stream(stream) => prefetch(std::ptr::from_ref(stream.counters()).cast()),
            ValueRef::None | ValueRef::Bytes(_) | ValueRef::Chunked(_) | ValueRef::Int(_) | ValueRef::Score(_) => {}
        }
        None
    }
}
