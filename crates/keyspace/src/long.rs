//! A long string value apart from its key, whose pieces replies and effects share instead of copying them.
//!
//! A holder sees the string as it was. Like a snapshot, it makes a later write copy the chunk or the blob that it changes.

use crate::blob::Blob;
use crate::chunked::Chunked;
use crate::holders::Lendable;
use crate::memory::drop_weighed;
use crate::string::StrRef;
use bytes::Bytes;
use std::ops::Range;
use triomphe::Arc;

/// A long string whose pieces are shared with its key.
pub struct LongString(Option<Form>);

/// What an entry holds of a long string.
#[derive(Clone)]
pub(crate) enum Form {
    Flat(Blob),
    Chunked(Arc<Chunked>),
}

impl LongString {
    pub(crate) fn new(form: Form) -> LongString {
        LongString(Some(form))
    }

    /// A copy of these bytes that belongs to no key.
    pub fn of(bytes: &[u8]) -> LongString {
        let mut arriving = crate::Arriving::new(bytes.len(), bytes.len());
        arriving.extend(bytes);
        arriving.finish()
    }

    pub(crate) fn form(&self) -> &Form {
        self.0.as_ref().expect("only dropping takes it")
    }

    /// The string, to be read.
    pub fn view(&self) -> StrRef<'_> {
        match self.form() {
            Form::Flat(blob) => blob.bytes().into(),
            Form::Chunked(chunked) => (&**chunked).into(),
        }
    }

    /// The bytes of `range`, which lies within the string, in non-empty pieces. Each holds only its own chunk.
    pub fn share(&self, mut range: Range<usize>) -> impl Iterator<Item = Bytes> {
        assert!(range.end <= self.view().len(), "the range lies within the string");
        std::iter::from_fn(move || {
            if range.is_empty() {
                return None;
            }
            let mut piece = match self.form() {
                Form::Flat(blob) => blob.lend().slice(range.start..),
                Form::Chunked(chunked) => chunked.share_at(range.start),
            };
            piece.truncate(range.len());
            range.start += piece.len();
            Some(piece)
        })
    }
}

impl Drop for LongString {
    /// What a key still holds is not kept for a snapshot.
    fn drop(&mut self) {
        drop_weighed(self.0.take());
    }
}

impl std::fmt::Debug for LongString {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LongString").field("len", &self.view().len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use crate::Entry;
    use crate::chunked::FLAT_MAX;
    use crate::memory::kept;

    fn pattern(len: usize) -> Vec<u8> {
        (0..len).map(|at| (at % 251) as u8).collect()
    }

    #[test]
    fn shared_pieces_stay_as_they_were_whatever_becomes_of_the_entry() {
        for len in [2000, FLAT_MAX, FLAT_MAX + 1, 5 << 20] {
            let bytes = pattern(len);
            for range in [0..len, 1..len - 1, len / 2..len / 2 + 1, len..len] {
                let mut entry = Entry::new_string(b"k", &bytes, None);
                let pieces: Vec<_> = entry.view().long_string().unwrap().share(range.clone()).collect();
                entry.append(b"more");
                entry.set_range(0, &vec![b'x'; len]);
                drop(entry);
                assert!(pieces.iter().all(|piece| !piece.is_empty()));
                assert!(pieces.concat() == bytes[range]);
            }
        }
    }

    #[test]
    fn chunks_that_were_never_written_are_shared_as_zeros() {
        let mut entry = Entry::new_string(b"k", b"a", None);
        entry.set_range(1 << 20, b"z");
        let pieces: Vec<_> = entry.view().long_string().unwrap().share(0..(1 << 20) + 1).collect();
        assert!(pieces.concat() == [&b"a"[..], &vec![0; (1 << 20) - 1], b"z"].concat());
    }

    #[test]
    fn reading_a_value_does_not_count_as_memory_that_a_snapshot_keeps() {
        for len in [100_000, 1 << 20] {
            let (entry, before) = (Entry::new_string(b"k", &pattern(len), None), kept());
            entry.view().long_string().unwrap().share(0..len).for_each(drop);
            assert_eq!(kept(), before);
        }
    }
}
