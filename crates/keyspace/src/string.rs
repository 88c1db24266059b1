//! A string value as readers see it: a length and pieces of bytes.
//!
//! Code that may meet long strings goes through [`StrRef`], so it does not depend on the bytes being contiguous.

use std::ops::Range;

/// A borrowed string value.
#[derive(Clone, Copy, Debug, Default)]
pub struct StrRef<'a>(&'a [u8]);

impl<'a> From<&'a [u8]> for StrRef<'a> {
    #[inline]
    fn from(bytes: &'a [u8]) -> Self {
        StrRef(bytes)
    }
}

impl<'a> StrRef<'a> {
    /// The length in bytes.
    #[inline]
    pub fn len(self) -> usize {
        self.0.len()
    }

    /// Whether the length is zero.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The contiguous bytes that start at `offset`; empty only at or past the end.
    #[inline]
    fn piece_at(self, offset: usize) -> &'a [u8] {
        self.0.get(offset..).unwrap_or_default()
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
