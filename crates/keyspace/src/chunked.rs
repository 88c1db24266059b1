//! Long strings in chunks, so that a write under a snapshot copies one chunk instead of the whole string.
//!
//! ```text
//!   entry ─► root: length, groups ─► group: 64 chunks ─► chunk: 64 KiB, or nothing if it was never written
//! ```
//! Each level is shared by reference count. The first write to a shared 512 MB string copies 128 + 64 pointers and one chunk. Chunks
//! that were never written read as zeros, so a sparse bitmap costs only what it uses. Bytes past the length are always zero.
//!
//! Limits: the last chunk is allocated in full, which wastes at most as much as the allocator's rounding of a flat string.

mod chunk;

pub(crate) use chunk::{CHUNK_ALLOCATION, CHUNK_LEN, Chunk, NewChunk};

use crate::holders::Lendable;
use crate::memory::{Usage, note_kept};
use crate::size_class::size_class;
use bytes::Bytes;
use triomphe::Arc;

const GROUP_LEN: usize = 64;

/// The longest string value of a key that is stored contiguously, in bytes.
pub const FLAT_MAX: usize = 256 << 10;

pub(crate) static ZEROS: [u8; CHUNK_LEN] = [0; CHUNK_LEN];

type Group = [Option<Chunk>; GROUP_LEN];

/// The chunks of a long string; read it through [`StrRef`](crate::StrRef).
#[derive(Clone, Default)]
pub struct Chunked {
    len: usize,
    groups: Vec<Option<Arc<Group>>>,
}

impl std::fmt::Debug for Chunked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Chunked").field("len", &self.len).finish_non_exhaustive()
    }
}

impl Chunked {
    pub(crate) fn new(bytes: &[u8]) -> Chunked {
        let mut chunked = Chunked::default();
        chunked.write(0, bytes);
        chunked
    }

    /// A string of `len` bytes. `fill` overwrites each piece of it, given with its offset.
    pub(crate) fn filled(len: usize, mut fill: impl FnMut(usize, &mut [u8])) -> Chunked {
        let mut chunked = Chunked { len, groups: Vec::new() };
        for offset in (0..len).step_by(CHUNK_LEN) {
            fill(offset, &mut unshared(chunked.slot(offset))[..CHUNK_LEN.min(len - offset)]);
        }
        chunked
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The bytes from `offset` to the end of its chunk or of the string.
    #[inline]
    pub(crate) fn piece_at(&self, offset: usize) -> &[u8] {
        let piece = &self.chunk(offset).map_or(&ZEROS[..], Chunk::as_ref)[offset % CHUNK_LEN..];
        &piece[..piece.len().min(self.len.saturating_sub(offset))]
    }

    /// The bytes from `offset` to the end of its chunk, which may lie past the end of the string.
    pub(crate) fn share_at(&self, offset: usize) -> Bytes {
        let chunk = self.chunk(offset).map_or(Bytes::from_static(&ZEROS), Chunk::lend);
        chunk.slice(offset % CHUNK_LEN..)
    }

    #[inline]
    fn chunk(&self, offset: usize) -> Option<&Chunk> {
        let index = offset / CHUNK_LEN;
        self.groups.get(index / GROUP_LEN)?.as_ref()?[index % GROUP_LEN].as_ref()
    }

    /// The place of the chunk for `offset`, in a group that is not shared.
    fn slot(&mut self, offset: usize) -> &mut Option<Chunk> {
        let index = offset / CHUNK_LEN;
        if self.groups.len() <= index / GROUP_LEN {
            self.groups.resize(index / GROUP_LEN + 1, None);
        }
        let group = self.groups[index / GROUP_LEN].get_or_insert_with(|| Arc::new([const { None }; GROUP_LEN]));
        &mut Arc::make_mut(group)[index % GROUP_LEN]
    }

    /// Writes `bytes` at `offset`; the string grows as needed.
    pub(crate) fn write(&mut self, mut offset: usize, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let within = offset % CHUNK_LEN;
            let (piece, rest) = bytes.split_at(bytes.len().min(CHUNK_LEN - within));
            match self.slot(offset) {
                // A sparse bitmap stays sparse when it is loaded.
                None if piece == ZEROS => {}
                slot @ None if piece.len() == CHUNK_LEN => *slot = Some(Chunk::new(piece)),
                slot => unshared(slot)[within..within + piece.len()].copy_from_slice(piece),
            }
            (offset, bytes) = (offset + piece.len(), rest);
            self.len = self.len.max(offset);
        }
    }

    /// Appends the first `len` bytes of a chunk, whose others are zero, to a string that ends where a chunk does. Returns
    /// whether the chunk is kept: a sparse bitmap stays sparse.
    pub(crate) fn push(&mut self, chunk: Chunk, len: usize) -> bool {
        debug_assert!(self.len.is_multiple_of(CHUNK_LEN));
        let is_kept = chunk.as_ref() != ZEROS;
        *self.slot(self.len) = is_kept.then_some(chunk);
        self.len += len;
        is_kept
    }

    /// Whether to free it in the background, where shared parts are accounted for. A few chunks are better freed at once: the next
    /// value then reuses memory that is mapped and cached.
    pub(crate) fn is_heavy(&self) -> bool {
        self.groups.len() > 1 || self.usage(false).shared > 0
    }

    /// Heap memory, by who holds it. `shared`: somebody else holds the root, too.
    pub(crate) fn usage(&self, shared: bool) -> Usage {
        let counted = |bytes| size_class(size_of::<usize>() + bytes);
        let mut usage = Usage::new(counted(size_of::<Self>()) + size_class(size_of_val(&self.groups[..])), shared);
        for group in self.groups.iter().flatten() {
            let shared = shared || !group.is_unique();
            usage = usage + Usage::new(counted(size_of::<Group>()), shared);
            for chunk in group.iter().flatten() {
                usage = usage + Usage::new(CHUNK_ALLOCATION, shared || chunk.holders().has_other_owners());
            }
        }
        usage
    }
}

/// The bytes of a chunk, which is allocated or copied first if necessary.
fn unshared(slot: &mut Option<Chunk>) -> &mut [u8] {
    let chunk = slot.get_or_insert_with(|| Chunk::new(b""));
    if !chunk.holders().is_unique() {
        if chunk.holders().has_other_owners() {
            note_kept(CHUNK_ALLOCATION);
        }
        *chunk = Chunk::new(chunk.as_ref());
    }
    chunk.bytes_mut()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Entry;
    use proptest::prelude::*;

    #[test]
    fn a_write_under_a_snapshot_copies_one_chunk() {
        let mut entry = Entry::new_string(b"k", &vec![1; 16 << 20], None);
        entry.set_range((512 << 20) - 1, &[1]);
        assert!(entry.memory_usage() < 17 << 20);
        let snapshot = entry.clone();
        entry.set_range(5 << 20, &[2]);
        assert!((CHUNK_ALLOCATION..CHUNK_ALLOCATION + 4096).contains(&entry.usage(0, false).sole));
        assert_eq!([snapshot, entry].map(|entry| entry.string(&mut [0; 20]).unwrap().byte(5 << 20)), [1, 2]);
    }

    fn near_boundaries(chunks: Vec<usize>) -> impl Strategy<Value = usize> {
        (prop::sample::select(chunks), 0..5usize).prop_map(|(n, off)| (n * CHUNK_LEN + off).saturating_sub(2))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn strings_and_their_snapshots_agree_with_vectors(
            steps in prop::collection::vec((0..6, near_boundaries(vec![0, 1, 4, 5, 64]), near_boundaries(vec![0, 1, 2, 5]), 0..4u8), 1..12),
        ) {
            let (mut entry, mut model, mut snapshots) = (Entry::new_string(b"k", b"", None), Vec::new(), Vec::new());
            for (step, offset, len, byte) in steps {
                let bytes = vec![byte; len];
                match step {
                    0 => snapshots.push((entry.clone(), model.clone())),
                    1 => {
                        entry.set_string(&bytes);
                        model = bytes;
                    }
                    2 => {
                        model.extend_from_slice(&bytes);
                        prop_assert_eq!(entry.append(&bytes), Some(model.len()));
                    }
                    _ if len == 0 => entry = entry.renamed(b"other"),
                    _ => {
                        model.append(&mut vec![0; (offset + len).saturating_sub(model.len())]);
                        model[offset..offset + len].copy_from_slice(&bytes);
                        prop_assert_eq!(entry.set_range(offset, &bytes), Some(model.len()));
                    }
                }
            }
            for (entry, model) in snapshots.into_iter().chain([(entry, model)]) {
                prop_assert!(entry.string(&mut [0; 20]).unwrap().to_flat() == model);
            }
        }
    }
}
