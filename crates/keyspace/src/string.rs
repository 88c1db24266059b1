//! A string value as readers see it: a length and pieces of bytes.
//!
//! Code that may meet long strings goes through [`StrRef`], so it does not depend on the bytes being contiguous.

use crate::chunked::Chunked;
use std::borrow::Cow;
use std::ops::Range;

/// A borrowed string value.
#[derive(Clone, Copy, Debug)]
pub struct StrRef<'a>(Form<'a>);

#[derive(Clone, Copy, Debug)]
enum Form<'a> {
    Flat(&'a [u8]),
    Chunked(&'a Chunked),
}

impl Default for StrRef<'_> {
    fn default() -> Self {
        StrRef(Form::Flat(b""))
    }
}

impl<'a> From<&'a Chunked> for StrRef<'a> {
    fn from(chunked: &'a Chunked) -> Self {
        StrRef(Form::Chunked(chunked))
    }
}

impl PartialEq<&[u8]> for StrRef<'_> {
    fn eq(&self, other: &&[u8]) -> bool {
        self.all().try_fold(*other, |rest, piece| rest.strip_prefix(piece)).is_some_and(<[u8]>::is_empty)
    }
}

impl<'a> From<&'a [u8]> for StrRef<'a> {
    #[inline]
    fn from(bytes: &'a [u8]) -> Self {
        StrRef(Form::Flat(bytes))
    }
}

impl<'a> StrRef<'a> {
    /// The length in bytes.
    #[inline]
    pub fn len(self) -> usize {
        match self.0 {
            Form::Flat(bytes) => bytes.len(),
            Form::Chunked(chunked) => chunked.len(),
        }
    }

    /// Whether the length is zero.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The contiguous bytes that start at `offset`; empty only at or past the end.
    #[inline]
    fn piece_at(self, offset: usize) -> &'a [u8] {
        match self.0 {
            Form::Flat(bytes) => bytes.get(offset..).unwrap_or_default(),
            Form::Chunked(chunked) => chunked.piece_at(offset),
        }
    }

    /// The byte at `offset`; zero past the end.
    #[inline]
    pub fn byte(self, offset: usize) -> u8 {
        self.piece_at(offset).first().copied().unwrap_or(0)
    }

    /// The bytes of `range` that exist, in order, in non-empty pieces.
    #[inline]
    pub fn pieces(self, mut range: Range<usize>) -> impl Iterator<Item = &'a [u8]> + Clone {
        std::iter::from_fn(move || {
            let piece = self.piece_at(range.start);
            let piece = &piece[..piece.len().min(range.len())];
            range.start += piece.len();
            (!piece.is_empty()).then_some(piece)
        })
    }

    /// All bytes, in order, in non-empty pieces.
    pub fn all(self) -> impl Iterator<Item = &'a [u8]> + Clone {
        self.pieces(0..self.len())
    }

    /// All bytes, unless the string is chunked.
    #[inline]
    pub fn as_flat(self) -> Option<&'a [u8]> {
        match self.0 {
            Form::Flat(bytes) => Some(bytes),
            Form::Chunked(_) => None,
        }
    }

    /// All bytes in one piece; a chunked string is copied.
    pub fn to_flat(self) -> Cow<'a, [u8]> {
        match self.0 {
            Form::Flat(bytes) => bytes.into(),
            Form::Chunked(_) => self.all().collect::<Vec<_>>().concat().into(),
        }
    }

    /// Fills `target` with the bytes from `offset` on, and with zeros past the end.
    pub fn read(self, offset: usize, target: &mut [u8]) {
        let mut filled = 0;
        for piece in self.pieces(offset..offset + target.len()) {
            target[filled..filled + piece.len()].copy_from_slice(piece);
            filled += piece.len();
        }
        target[filled..].fill(0);
    }
}
