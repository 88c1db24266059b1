//! Strings as arrays of bits: counting, searching and combining.
//!
//! ```text
//!   byte    0                 1
//!   bit     0 1 2 3 4 5 6 7   8 9 …      bit 0 is the most significant one of byte 0
//! ```
//! A string reads as zeros past its end.

use crate::simd::{self, vectorized};
use crate::string::StrRef;

/// Counts the set bits from bit `first` to bit `last`, both included and inside the string.
pub fn count(string: StrRef<'_>, first: usize, last: usize) -> u64 {
    let whole: u64 = string.pieces(first / 8..last / 8 + 1).map(simd::count_ones).sum();
    let before = string.byte(first / 8) & !(0xFF >> (first % 8));
    let after = string.byte(last / 8) & (0x7F >> (last % 8));
    whole - u64::from(before.count_ones() + after.count_ones())
}

/// Finds the first bit equal to `bit` from bit `first` to bit `last`, both included and inside the string.
pub fn position(string: StrRef<'_>, bit: bool, first: usize, last: usize) -> Option<usize> {
    let skipped = if bit { 0 } else { 0xFF };
    let mut index = first / 8;
    let mut matches = (string.byte(index) ^ skipped) & (0xFF >> (first % 8));
    if matches == 0 {
        index += 1;
        matches = string.pieces(index..last / 8 + 1).find_map(|piece| {
            let run = run_length(piece, skipped);
            index += run;
            piece.get(run).map(|byte| byte ^ skipped)
        })?;
    }
    Some(index * 8 + matches.leading_zeros() as usize).filter(|&found| found <= last)
}

/// How many bytes at the start are equal to `byte`.
fn run_length(bytes: &[u8], byte: u8) -> usize {
    let blocks = bytes.as_chunks::<32>().0.iter().take_while(|block| **block == [byte; 32]).count();
    blocks * 32 + bytes[blocks * 32..].iter().take_while(|other| **other == byte).count()
}

/// A bitwise operation over strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Set where all sources are.
    And,
    /// Set where any source is.
    Or,
    /// Set where an odd number of sources is.
    Xor,
    /// Set where the first source is not.
    Not,
    /// Set where the first source is, and no other.
    Diff,
    /// Set where another source is, and not the first.
    Diff1,
    /// Set where the first source is, and any other.
    AndOr,
    /// Set where exactly one source is.
    One,
}

/// A block of the result stays in the first-level cache while the sources pass over it.
const BLOCK: usize = 8 << 10;

impl Operation {
    /// Computes the bytes of the result from `offset` on into `target`. There is at least one source, and two for `Diff1` and `AndOr`.
    pub fn apply(self, sources: &[StrRef<'_>], offset: usize, target: &mut [u8]) {
        for (block, offset) in target.chunks_mut(BLOCK).zip((offset..).step_by(BLOCK)) {
            // These two combine the first source with the union of the others.
            let first_comes_last = matches!(self, Operation::Diff1 | Operation::AndOr);
            sources[usize::from(first_comes_last)].read(offset, block);
            match self {
                Operation::And => fold(block, &sources[1..], offset, |a, b| a & b),
                Operation::Or => fold(block, &sources[1..], offset, |a, b| a | b),
                Operation::Xor => fold(block, &sources[1..], offset, |a, b| a ^ b),
                Operation::Not => block.iter_mut().for_each(|byte| *byte = !*byte),
                Operation::Diff => fold(block, &sources[1..], offset, |a, b| a & !b),
                Operation::Diff1 | Operation::AndOr => {
                    let flip = if self == Operation::Diff1 { 0xFF } else { 0 };
                    fold(block, &sources[2..], offset, |a, b| a | b);
                    fold(block, &sources[..1], offset, |others, first| others & (first ^ flip));
                }
                Operation::One => keep_unique(block, &sources[1..], offset),
            }
        }
    }
}

/// Leaves the bits that are set in exactly one of `block` and the sources.
fn keep_unique(block: &mut [u8], sources: &[StrRef<'_>], offset: usize) {
    let (mut seen, mut next) = (block.to_vec(), vec![0; block.len()]);
    for source in sources {
        source.read(offset, &mut next);
        for ((once, seen), next) in block.iter_mut().zip(&mut seen).zip(&next) {
            *once = (*once & !next) | (next & !*seen);
            *seen |= next;
        }
    }
}

fn fold(block: &mut [u8], sources: &[StrRef<'_>], offset: usize, combine: impl Fn(u8, u8) -> u8) {
    for source in sources {
        let mut done = 0;
        for piece in source.pieces(offset..offset + block.len()) {
            vectorized(
                #[inline(always)]
                || block[done..].iter_mut().zip(piece).for_each(|(a, b)| *a = combine(*a, *b)),
            );
            done += piece.len();
        }
        block[done..].iter_mut().for_each(|a| *a = combine(*a, 0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::Index;

    /// Runs of zeros, of ones and of noise.
    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        let run = prop_oneof![vec(Just(0), 1..200), vec(Just(0xFF), 1..600), vec(any::<u8>(), 1..600)];
        vec(run, 1..4).prop_map(|runs| runs.concat())
    }

    proptest! {
        #[test]
        fn ranges_agree_with_a_walk_over_single_bits(bytes in bytes(), a: Index, b: Index, bit: bool) {
            let (a, b) = (a.index(bytes.len() * 8), b.index(bytes.len() * 8));
            let (first, last) = (a.min(b), a.max(b));
            let is_set = |i: &usize| bytes[i / 8] & (0x80 >> (i % 8)) != 0;
            prop_assert_eq!(count(bytes[..].into(), first, last), (first..=last).filter(is_set).count() as u64);
            prop_assert_eq!(position(bytes[..].into(), bit, first, last), (first..=last).find(|i| is_set(i) == bit));
        }
    }
}
