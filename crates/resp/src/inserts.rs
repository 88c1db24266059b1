//! Long strings that belong between the bytes of a buffer, and are shared instead of being copied into it.
//!
//! ```text
//!   buffer    +OK\r\n $70000\r\n ▲ \r\n :1\r\n
//!   inserts                      └ piece, piece
//! ```
//! A place is an offset in the buffer. A string stands between its header and its line's end, so no place lies between two replies:
//! whoever cuts the buffer there needs to know no lengths of strings.

use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

/// The pieces for one buffer. Without any it is a null pointer.
#[derive(Debug, Default)]
pub struct Inserts(Option<Box<List>>);

#[derive(Debug, Default)]
struct List {
    /// Each piece with its place, in order. There is at least one.
    pieces: Vec<(usize, Bytes)>,
    /// The sum of their lengths.
    len: usize,
}

impl Inserts {
    /// The length of all pieces together.
    #[inline]
    pub fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |list| list.len)
    }

    /// The length of the pieces from this offset on.
    #[inline]
    pub fn len_from(&self, offset: usize) -> usize {
        self.list().iter().rev().take_while(|(place, _)| *place >= offset).map(|(_, piece)| piece.len()).sum()
    }

    /// Whether there is no piece.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    fn list(&self) -> &[(usize, Bytes)] {
        self.0.as_ref().map_or(&[], |list| &list.pieces)
    }

    fn into_list(self) -> Vec<(usize, Bytes)> {
        self.0.map_or_else(Vec::new, |list| list.pieces)
    }

    /// Adds a piece behind all others.
    pub fn push(&mut self, place: usize, piece: Bytes) {
        debug_assert!(self.list().last().is_none_or(|(last, _)| *last <= place), "places are in order");
        let list = self.0.get_or_insert_default();
        list.len += piece.len();
        list.pieces.push((place, piece));
    }

    /// Takes over the pieces of another buffer, which is appended to this one at `offset`.
    pub fn append(&mut self, offset: usize, other: Inserts) {
        other.into_list().into_iter().for_each(|(place, piece)| self.push(offset + place, piece));
    }

    /// The buffer is cut at `offset`. Returns the pieces of its second part, with their places in that.
    pub fn split_off(&mut self, offset: usize) -> Inserts {
        let mut second = Inserts::default();
        let Some(list) = &mut self.0 else { return second };
        let count = list.pieces.partition_point(|(place, _)| *place < offset);
        list.pieces.drain(count..).for_each(|(place, piece)| second.push(place - offset, piece));
        list.len -= second.len();
        if count == 0 {
            self.0 = None;
        }
        second
    }

    /// Passes the bytes of `buf` and the pieces to `take`, in order.
    pub fn read(&self, buf: &[u8], mut take: impl FnMut(&[u8])) {
        let mut done = 0;
        for (place, piece) in self.list() {
            if *place > done {
                take(&buf[done..*place]);
            }
            take(piece);
            done = *place;
        }
        take(&buf[done..]);
    }

    /// A copy of `buf` with the pieces in it.
    pub fn to_flat(&self, buf: &[u8]) -> Vec<u8> {
        let mut flat = Vec::with_capacity(buf.len() + self.len());
        self.read(buf, |bytes| flat.extend_from_slice(bytes));
        flat
    }

    /// The bytes of `buf` and the pieces, in order. Nothing is copied.
    pub fn interleave(self, buf: Vec<u8>) -> Vec<Bytes> {
        let (buf, mut done, mut all) = (Bytes::from(buf), 0, Vec::with_capacity(self.list().len() + 2));
        for (place, piece) in self.into_list() {
            if place > done {
                all.push(buf.slice(done..place));
            }
            all.push(piece);
            done = place;
        }
        all.push(buf.slice(done..));
        all
    }
}

#[cfg(test)]
mod tests {
    use crate::Out;
    use alloc::vec::Vec;
    use bytes::Bytes;
    use proptest::prelude::*;

    proptest! {
        /// The model is an output into which every string is copied.
        #[test]
        fn an_output_with_shared_strings_reads_like_one_with_copies(
            steps in prop::collection::vec((0..6, prop::collection::vec(any::<u8>(), 1..20), any::<prop::sample::Index>()), 1..30),
        ) {
            let (mut out, mut model) = (Out::default(), Out::default());
            // Where replies end, in both.
            let mut ends = alloc::vec![(0, 0)];
            for (step, string, index) in steps {
                let pieces = || string.chunks(7).map(Bytes::copy_from_slice);
                let at = index.index(ends.len());
                let (end, model_end) = ends[at];
                match step {
                    0 => {
                        out.truncate(end);
                        model.buf.truncate(model_end);
                        ends.truncate(at);
                    }
                    1 => {
                        let (buf, inserts) = out.take_front(Some(end), Vec::new());
                        let sent: Vec<u8> = model.buf.drain(..model_end).collect();
                        prop_assert_eq!(inserts.interleave(buf).concat(), sent);
                        ends = ends[at..].iter().map(|(a, b)| (a - end, b - model_end)).collect();
                    }
                    2 => {
                        let mut other = Out::default();
                        other.bulk_shared(string.len(), pieces());
                        out.append(other);
                        model.bulk(&string);
                    }
                    3 => [&mut out, &mut model].into_iter().for_each(|out| out.bulk(&string)),
                    _ => {
                        out.bulk_shared(string.len(), pieces());
                        model.bulk(&string);
                    }
                }
                ends.push((out.buf.len(), model.buf.len()));
                prop_assert_eq!((out.len(), out.is_empty()), (model.buf.len(), model.buf.is_empty()));
            }
            prop_assert_eq!(out.take_flat(), model.buf);
            prop_assert_eq!(out.len(), 0);
        }
    }
}
