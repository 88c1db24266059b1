//! A node of a stream: consecutive entries, packed as Redis packs them into a listpack.
//!
//! ```text
//! listpack:  header │ live │ deleted │ n │ name 1 … name n │ 0 │ entry │ entry │ … │ end
//!                                    └─────────────── kept in the buffer ──────────┘
//! entry:     flags │ ms − base │ seq − base │ value 1 … value n │ n + 3             with the node's names
//!            flags │ ms − base │ seq − base │ m │ (name, value) × m │ 2m + 4        with its own
//! ```
//!
//! The two counts are kept beside the buffer, so nothing in it ever moves: adding writes at the end, and deleting sets a flag. The last
//! element of an entry says how many precede it, for walking backwards.
//!
//! Limits: finding an id in a node is linear. Deleted entries take their space until the whole node goes. Their ids may be greater than
//! those of later entries (`XSETID` can move back), so searches skip them.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use super::StreamId;
use crate::elem::{Elem, decode, encoded_len};
use crate::listpack::{
    Buffer, END, ENTRY_OVERHEAD_MAX, HEADER_LEN, LISTPACK_MAX_BYTES, Listpack, backlen_size, read_backlen, write_entry,
};

const DELETED: u8 = 1;
const SAME_NAMES: u8 = 2;
/// Bytes of an entry's flags, with their backlen.
const FLAGS_LEN: usize = 2;
/// More bytes than the header and the numbers of a node and of one entry can take.
const NUMBERS_MAX: usize = 128;

/// Why a valid listpack is not a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeError(&'static str);

impl fmt::Display for NodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a stream's node is corrupt: {}", self.0)
    }
}

impl core::error::Error for NodeError {}

/// Reads valid listpack elements from the front of a slice.
#[derive(Clone, Copy, Debug)]
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    #[inline(always)]
    fn elem(&mut self) -> Elem<'a> {
        let (elem, len) = decode(self.0);
        self.0 = &self.0[len + backlen_size(len)..];
        elem
    }

    #[inline(always)]
    fn int(&mut self) -> i64 {
        if let [small @ 0..=127, _, rest @ ..] = self.0 {
            self.0 = rest;
            return i64::from(*small);
        }
        let Elem::Int(n) = self.elem() else { unreachable!("nodes are validated or written here") };
        n
    }

    #[inline(always)]
    fn skip(&mut self, count: usize) {
        for _ in 0..count {
            let len = encoded_len(self.0).expect("nodes are validated or written here");
            self.0 = &self.0[len + backlen_size(len)..];
        }
    }

    fn checked_int(&mut self) -> Result<i64, NodeError> {
        match (!self.0.is_empty()).then(|| self.elem()) {
            Some(Elem::Int(n)) => Ok(n),
            Some(Elem::Bytes(_)) | None => Err(NodeError("a number is missing")),
        }
    }

    /// Skips a positive number of fields of `width` elements each.
    fn checked_skip(&mut self, fields: i64, width: usize) -> Result<(), NodeError> {
        ensure(fields > 0, "an entry has no fields")?;
        for _ in (0..fields).flat_map(|_| 0..width) {
            ensure(!self.0.is_empty(), "it ends inside an entry")?;
            self.skip(1);
        }
        Ok(())
    }
}

fn ensure(condition: bool, otherwise: &'static str) -> Result<(), NodeError> {
    if condition { Ok(()) } else { Err(NodeError(otherwise)) }
}

#[inline]
fn offset_id(base: StreamId, ms: i64, seq: i64) -> StreamId {
    StreamId { ms: base.ms.wrapping_add_signed(ms), seq: base.seq.wrapping_add_signed(seq) }
}

/// An entry, borrowed from its node.
#[derive(Clone, Copy, Debug)]
pub struct StreamEntry<'a> {
    /// Its id.
    pub id: StreamId,
    fields: usize,
    /// The node's names, if it uses them.
    names: Option<Cursor<'a>>,
    data: Cursor<'a>,
}

impl<'a> StreamEntry<'a> {
    /// The name and value of each field; there is at least one.
    #[inline]
    pub fn fields(self) -> impl ExactSizeIterator<Item = (Elem<'a>, Elem<'a>)> {
        let StreamEntry { mut names, mut data, .. } = self;
        (0..self.fields).map(move |_| (names.as_mut().unwrap_or(&mut data).elem(), data.elem()))
    }
}

/// The fields of an entry that is about to be added.
#[derive(Clone, Debug)]
pub struct NewEntry<I> {
    pairs: I,
    text_len: usize,
}

impl<'a, I: ExactSizeIterator<Item = (&'a [u8], &'a [u8])> + Clone> NewEntry<I> {
    /// An entry of these names and values; `None` if there are none, or they do not fit into a listpack.
    #[inline]
    pub fn new(pairs: I) -> Option<Self> {
        let text_len = pairs.clone().map(|(name, value)| name.len() + value.len()).sum();
        Some(NewEntry { pairs, text_len })
            .filter(|entry| entry.pairs.len() > 0 && entry.bytes_max() < LISTPACK_MAX_BYTES)
    }

    /// The most that it can add to a listpack.
    fn bytes_max(&self) -> usize {
        self.text_len + self.pairs.len() * 2 * ENTRY_OVERHEAD_MAX + NUMBERS_MAX
    }
}

/// A node whose bytes are known to be valid. Its live entries have rising ids, none below its base.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node<B = Box<[u8]>> {
    base: StreamId,
    buffer: B,
    /// Where the first live entry starts; `end` if there is none.
    front: u32,
    /// How much of the buffer is used.
    end: u32,
    live: u32,
    deleted: u32,
}

impl Node {
    /// Takes over a node from outside after checking every entry.
    ///
    /// # Errors
    /// The first fault.
    pub fn from_listpack(base: StreamId, listpack: &Listpack) -> Result<Node, NodeError> {
        let bytes = listpack.as_bytes();
        let mut rest = Cursor(&bytes[HEADER_LEN..bytes.len() - 1]);
        let stated = (rest.checked_int()?, rest.checked_int()?);
        let body = rest.0;
        let names = rest.checked_int()?;
        rest.checked_skip(names, 1)?;
        ensure(rest.checked_int()? == 0, "its names do not end with 0")?;
        let front = (body.len() - rest.0.len()) as u32;
        let (mut live, mut deleted, mut last_live) = (0u32, 0u32, StreamId::MIN);
        while let Some(&flags) = rest.0.first() {
            ensure(flags <= DELETED | SAME_NAMES, "an entry has unknown flags")?;
            rest.skip(1);
            let id = offset_id(base, rest.checked_int()?, rest.checked_int()?);
            ensure(id >= base && id > last_live, "ids are out of order")?;
            let elements = if flags & SAME_NAMES != 0 {
                rest.checked_skip(names, 1)?;
                names + 3
            } else {
                let fields = rest.checked_int()?;
                rest.checked_skip(fields, 2)?;
                2 * fields + 4
            };
            ensure(rest.checked_int()? == elements, "an entry's count of elements is wrong")?;
            if flags & DELETED != 0 {
                deleted += 1;
            } else {
                (live, last_live) = (live + 1, id);
            }
        }
        ensure(live + deleted > 0, "it has no entries")?;
        ensure(stated == (live.into(), deleted.into()), "its counts of entries are wrong")?;
        let mut node = Node { base, buffer: Box::from(body), front, end: body.len() as u32, live, deleted };
        node.skip_deleted();
        Ok(node)
    }

    /// A copy that is kept in another kind of buffer.
    pub fn copied<B: Buffer>(&self) -> Node<B> {
        let Node { base, front, end, live, deleted, .. } = *self;
        Node { base, buffer: B::copy_of(self.bytes()), front, end, live, deleted }
    }
}

impl<B: Buffer> Node<B> {
    /// A node of one entry, in a buffer of at least `capacity` bytes.
    pub fn new<'a>(
        id: StreamId,
        entry: &NewEntry<impl ExactSizeIterator<Item = (&'a [u8], &'a [u8])> + Clone>,
        capacity: usize,
    ) -> Self {
        let buffer = B::zeroed(capacity.max(entry.bytes_max()));
        let mut node = Node { base: id, buffer, front: 0, end: 0, live: 0, deleted: 0 };
        node.put_int(entry.pairs.len() as i64);
        entry.pairs.clone().for_each(|(name, _)| node.put(name.into()));
        node.put_int(0);
        node.front = node.end;
        node.push(id, entry);
        node
    }

    /// The id that those of its entries are relative to: that of the first one it ever had.
    pub fn base(&self) -> &StreamId {
        &self.base
    }

    /// How many entries it has that are not deleted.
    pub fn live(&self) -> usize {
        self.live as usize
    }

    /// What the bytes are kept in.
    pub fn buffer(&self) -> &B {
        &self.buffer
    }

    /// The used part of the buffer.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.buffer[..self.end as usize]
    }

    /// Whether servers disagree on its bytes: see [`crate::listpack::Backlen`].
    pub fn has_disputed(&self) -> bool {
        crate::listpack::include_disputed(self.bytes())
    }

    /// Gives unused room back.
    pub fn shrink_to_fit(&mut self) {
        self.buffer.resize(self.end as usize);
    }

    fn counts(&self) -> [Elem<'static>; 2] {
        [Elem::Int(self.live.into()), Elem::Int(self.deleted.into())]
    }

    fn listpack_len(&self) -> usize {
        Listpack::size_of(self.counts().into_iter()) + self.end as usize
    }

    /// Whether it takes another entry under these limits; 0 means no limit. Nodes end where Redis's do, because clients see their
    /// ends when they trim with `~`.
    #[inline]
    pub fn has_room<'a>(
        &self,
        entry: &NewEntry<impl ExactSizeIterator<Item = (&'a [u8], &'a [u8])> + Clone>,
        bytes_max: usize,
        entries_max: usize,
    ) -> bool {
        let len = self.listpack_len();
        (bytes_max == 0 || len + entry.text_len < bytes_max)
            && (entries_max == 0 || ((self.live + self.deleted) as usize) < entries_max)
            && len + entry.bytes_max() < LISTPACK_MAX_BYTES
    }

    /// The node as Redis's listpack.
    pub fn to_listpack(&self) -> Vec<u8> {
        let (mut rest, mut elements) = (Cursor(self.bytes()), 2u16);
        while !rest.0.is_empty() && elements < u16::MAX {
            rest.skip(1);
            elements += 1;
        }
        let mut out = Vec::with_capacity(self.listpack_len());
        out.extend_from_slice(&(self.listpack_len() as u32).to_le_bytes());
        out.extend_from_slice(&elements.to_le_bytes());
        for count in self.counts() {
            let at = out.len();
            out.resize(at + Listpack::entry_size(count), 0);
            write_entry(count, &mut out[at..]);
        }
        out.extend_from_slice(self.bytes());
        out.push(END);
        out
    }

    /// Uses `len` more bytes of the buffer, and returns them.
    #[inline]
    fn extend(&mut self, len: usize) -> &mut [u8] {
        let (start, end) = (self.end as usize, self.end as usize + len);
        if end > self.buffer.len() {
            self.buffer.resize(end + start / 2);
        }
        self.end = end as u32;
        &mut self.buffer.bytes_mut()[start..end]
    }

    fn put(&mut self, elem: Elem<'_>) {
        write_entry(elem, self.extend(Listpack::entry_size(elem)));
    }

    #[inline]
    fn put_int(&mut self, n: i64) {
        match n {
            0..=127 => self.extend(2).copy_from_slice(&[n as u8, 1]),
            _ => self.put(Elem::Int(n)),
        }
    }

    /// Adds an entry for which it has room, with an id above its base and above all its live entries.
    pub fn push<'a>(
        &mut self,
        id: StreamId,
        entry: &NewEntry<impl ExactSizeIterator<Item = (&'a [u8], &'a [u8])> + Clone>,
    ) {
        let fields = entry.pairs.len() as i64;
        let mut names = Cursor(self.bytes());
        let same_names = names.int() == fields && entry.pairs.clone().all(|(name, _)| names.elem().is(name));
        self.put_int(if same_names { SAME_NAMES.into() } else { 0 });
        self.put_int(id.ms.wrapping_sub(self.base.ms).cast_signed());
        self.put_int(id.seq.wrapping_sub(self.base.seq).cast_signed());
        if !same_names {
            self.put_int(fields);
        }
        for (name, value) in entry.pairs.clone() {
            if !same_names {
                self.put(name.into());
            }
            self.put(value.into());
        }
        self.put_int(if same_names { fields + 3 } else { 2 * fields + 4 });
        self.live += 1;
    }

    /// Deletes the live entry with this id; whether there was one.
    pub fn delete(&mut self, id: StreamId) -> bool {
        let mut entries = self.entries().starting_at(id);
        let at = entries.front;
        if entries.next().is_none_or(|entry| entry.id != id) {
            return false;
        }
        self.buffer.bytes_mut()[at] |= DELETED;
        (self.live, self.deleted) = (self.live - 1, self.deleted + 1);
        self.skip_deleted();
        true
    }

    fn skip_deleted(&mut self) {
        self.front = self.entries().starting_at(StreamId::MIN).front as u32;
    }

    /// The id of the entry that was added last, deleted or not. No live entry has a greater one.
    pub fn last_added_id(&self) -> StreamId {
        let entries = self.entries();
        entries.read(entries.start_before(entries.back)).0.id
    }

    /// Its live entries.
    #[inline]
    pub fn entries(&self) -> Entries<'_> {
        let mut names = Cursor(self.bytes());
        let name_count = names.int() as usize;
        Entries {
            bytes: self.bytes(),
            base: self.base,
            names,
            name_count,
            front: self.front as usize,
            back: self.end as usize,
        }
    }
}

/// The live entries of a node, from either end.
#[derive(Clone, Debug)]
pub struct Entries<'a> {
    bytes: &'a [u8],
    base: StreamId,
    names: Cursor<'a>,
    name_count: usize,
    front: usize,
    back: usize,
}

impl<'a> Entries<'a> {
    #[inline]
    fn is_live(&self, at: usize) -> bool {
        self.bytes[at] & DELETED == 0
    }

    /// The entry that starts at `at`, and where it ends.
    #[inline(always)]
    fn read(&self, at: usize) -> (StreamEntry<'a>, usize) {
        let mut rest = Cursor(&self.bytes[at + FLAGS_LEN..]);
        let id = offset_id(self.base, rest.int(), rest.int());
        let names = (self.bytes[at] & SAME_NAMES != 0).then_some(self.names);
        let fields = if names.is_some() { self.name_count } else { rest.int() as usize };
        let data = rest;
        rest.skip(if names.is_some() { fields } else { 2 * fields });
        rest.int();
        (StreamEntry { id, fields, names, data }, self.bytes.len() - rest.0.len())
    }

    /// Where the entry starts that ends at `end`.
    #[inline]
    fn start_before(&self, end: usize) -> usize {
        let step = |end| {
            let len = read_backlen(self.bytes, end).expect("nodes are validated or written here");
            end - len - backlen_size(len)
        };
        let count_at = step(end);
        (0..Cursor(&self.bytes[count_at..]).int()).fold(count_at, |at, _| step(at))
    }

    /// Leaves out the entries below `id`.
    pub fn starting_at(mut self, id: StreamId) -> Self {
        while self.front < self.back {
            let (entry, end) = self.read(self.front);
            if entry.id >= id && self.is_live(self.front) {
                break;
            }
            self.front = end;
        }
        self
    }

    /// Leaves out the entries below `id`, searching from the end.
    pub fn starting_near_end_at(self, id: StreamId) -> Self {
        let (mut before, mut front) = (self.clone(), self.back);
        while before.next_back().is_some_and(|entry| entry.id >= id) {
            front = before.back;
        }
        Entries { front, ..self }
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = StreamEntry<'a>;

    #[inline]
    fn next(&mut self) -> Option<StreamEntry<'a>> {
        while self.front < self.back {
            let (entry, end) = self.read(self.front);
            let at = core::mem::replace(&mut self.front, end);
            if self.is_live(at) {
                return Some(entry);
            }
        }
        None
    }
}

impl<'a> DoubleEndedIterator for Entries<'a> {
    #[inline]
    fn next_back(&mut self) -> Option<StreamEntry<'a>> {
        while self.front < self.back {
            self.back = self.start_before(self.back);
            if self.is_live(self.back) {
                return Some(self.read(self.back).0);
            }
        }
        None
    }
}
