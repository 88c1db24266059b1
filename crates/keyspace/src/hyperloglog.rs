//! HyperLogLog: an estimate of how many distinct elements were added, stored in a string.
//!
//! The bytes are Redis's, because clients move them between servers with GET and SET.
//!
//! ```text
//!   "HYLL" | encoding u8 | 3 unused | cached count u64 LE, top bit set if stale | body
//!   dense  (0): 16384 registers of six bits, least significant bit first
//!   sparse (1): runs of equal registers, see `sparse`
//! ```
//! An element's hash picks a register with its low 14 bits; the register keeps the highest rank (trailing zeros plus one) seen in
//! the other 50. The estimator is Ertl's ("New cardinality estimation algorithms for HyperLogLog sketches", 2017), with a standard
//! error of 0.81 %.
//!
//! Any string can claim to be a HyperLogLog, so nothing here trusts the body.

pub mod check;
mod sparse;

use crate::simd::{self, vectorized};
use std::borrow::Cow;

const INDEX_BITS: u32 = 14;
const RANK_BITS: usize = 50;
const REGISTERS: usize = 1 << INDEX_BITS;
const HEADER_LEN: usize = 16;
const DENSE_LEN: usize = HEADER_LEN + REGISTERS * 6 / 8;
const ENCODING_AT: usize = 4;
const COUNT_AT: usize = 8;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;

/// A HyperLogLog without elements.
pub const EMPTY: Hll<'static> = Hll(b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80\x7F\xFF");

/// Why a string cannot be used as a HyperLogLog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Invalid {
    /// The magic, the encoding or the length is wrong.
    Header,
    /// The sparse runs do not add up to the number of registers.
    Body,
}

/// The lowest value that one register must have.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    index: usize,
    rank: u8,
}

impl Sample {
    /// What adding `element` amounts to.
    #[inline]
    pub fn of(element: &[u8]) -> Sample {
        let hash = murmur2::murmur64a(element, 0xADC8_3B19);
        let rank = (hash >> INDEX_BITS | 1 << RANK_BITS).trailing_zeros() as u8 + 1;
        Sample { index: hash as usize % REGISTERS, rank }
    }
}

/// A string with a valid HyperLogLog header.
#[derive(Clone, Copy, Debug)]
pub struct Hll<'a>(&'a [u8]);

impl<'a> Hll<'a> {
    /// Checks the header. A sparse body is checked as it is read.
    #[inline]
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Invalid> {
        match bytes.strip_prefix(b"HYLL") {
            Some([DENSE, ..]) if bytes.len() == DENSE_LEN => Ok(Hll(bytes)),
            Some([SPARSE, ..]) if bytes.len() >= HEADER_LEN => Ok(Hll(bytes)),
            _ => Err(Invalid::Header),
        }
    }

    /// Whether the encoding is dense, and so can be changed in place through [`DenseMut`].
    #[inline]
    pub fn is_dense(self) -> bool {
        self.0[ENCODING_AT] == DENSE
    }

    fn body(self) -> &'a [u8] {
        &self.0[HEADER_LEN..]
    }

    /// The count in the header, unless it is stale.
    #[inline]
    pub fn cached_count(self) -> Option<i64> {
        Some(i64::from_le_bytes(*self.0[COUNT_AT..].first_chunk()?)).filter(|count| *count >= 0)
    }

    /// Estimates the number of distinct elements from the registers.
    pub fn count(self) -> Result<i64, Invalid> {
        if self.is_dense() {
            return Ok(self.registers()?.count());
        }
        let mut histogram = [0; 64];
        sparse::walk(self.body(), |range, value| histogram[usize::from(value)] += range.len() as u32)?;
        Ok(estimate(&histogram))
    }

    /// Decodes the registers.
    #[inline]
    pub fn registers(self) -> Result<Registers, Invalid> {
        let mut registers = Registers::default();
        registers.merge(self)?;
        Ok(registers)
    }

    /// The same HyperLogLog in the dense encoding.
    pub fn to_dense(self) -> Result<Vec<u8>, Invalid> {
        let mut bytes = vec![0; DENSE_LEN];
        bytes[..HEADER_LEN].copy_from_slice(&self.0[..HEADER_LEN]);
        bytes[ENCODING_AT] = DENSE;
        simd::pack(&self.registers()?.0, &mut bytes[HEADER_LEN..]);
        Ok(bytes)
    }

    /// The string with `samples` added, and how many of them raised a register. It is copied only if one did, and becomes dense
    /// rather than grow past `sparse_max` bytes.
    pub fn with(
        self,
        samples: impl Iterator<Item = Sample>,
        sparse_max: usize,
    ) -> Result<(Cow<'a, [u8]>, u64), Invalid> {
        let (mut bytes, mut raised) = (Cow::Borrowed(self.0), 0);
        let mut cursor = sparse::Cursor::START;
        for sample in samples {
            if !Hll(&bytes).is_dense() {
                match sparse::raise(&mut bytes, &mut cursor, sample, sparse_max)? {
                    sparse::Outcome::Unchanged => continue,
                    sparse::Outcome::Raised => {
                        raised += 1;
                        continue;
                    }
                    sparse::Outcome::NeedsDense => bytes = Cow::Owned(Hll(&bytes).to_dense()?),
                }
            }
            raised += u64::from(DenseMut(bytes.to_mut()).add(sample));
        }
        Ok((bytes, raised))
    }

    /// The opcodes of a sparse HyperLogLog as `PFDEBUG DECODE` shows them; `None` for a dense one.
    pub fn describe(self) -> Option<String> {
        (!self.is_dense()).then(|| sparse::describe(self.body()))
    }
}

/// The offset and the bytes to write there so that a header caches `count`.
pub fn count_patch(count: i64) -> (usize, [u8; 8]) {
    (COUNT_AT, count.to_le_bytes())
}

/// Marks the cached count of a HyperLogLog as stale.
#[inline]
pub fn invalidate_count(bytes: &mut [u8]) {
    bytes[HEADER_LEN - 1] |= 0x80;
}

/// A dense HyperLogLog that is changed in place.
#[derive(Debug)]
pub struct DenseMut<'a>(&'a mut [u8]);

impl<'a> DenseMut<'a> {
    /// `None` unless the bytes are a dense HyperLogLog.
    #[inline]
    pub fn new(bytes: &'a mut [u8]) -> Option<Self> {
        Hll::parse(bytes).is_ok_and(Hll::is_dense).then_some(DenseMut(bytes))
    }

    /// Adds a sample; true if that raised its register.
    #[inline]
    pub fn add(&mut self, Sample { index, rank }: Sample) -> bool {
        let group = &mut self.0[HEADER_LEN + index / 4 * 3..][..3];
        let (word, shift) = (u32::from_le_bytes([group[0], group[1], group[2], 0]), index % 4 * 6);
        if word >> shift & 63 >= u32::from(rank) {
            return false;
        }
        group.copy_from_slice(&(word & !(63 << shift) | u32::from(rank) << shift).to_le_bytes()[..3]);
        invalidate_count(self.0);
        true
    }

    /// Overwrites all registers.
    pub fn set_all(&mut self, registers: &Registers) {
        simd::pack(&registers.0, &mut self.0[HEADER_LEN..]);
        invalidate_count(self.0);
    }
}

/// Registers at one byte each: the form in which HyperLogLogs are merged.
#[derive(Clone, Debug, PartialEq, Eq)]
#[repr(align(32))]
pub struct Registers([u8; REGISTERS]);

impl Default for Registers {
    #[inline]
    fn default() -> Self {
        Registers([0; REGISTERS])
    }
}

impl Registers {
    /// The value of each register.
    pub fn values(&self) -> &[u8] {
        &self.0
    }

    /// One sample for each register that is not zero, in order.
    pub fn samples(&self) -> impl Iterator<Item = Sample> {
        self.0.iter().enumerate().filter(|(_, rank)| **rank > 0).map(|(index, &rank)| Sample { index, rank })
    }

    /// Raises each register to that of `other`.
    pub fn merge(&mut self, other: Hll<'_>) -> Result<(), Invalid> {
        if other.is_dense() {
            simd::max_with_packed(&mut self.0, other.body());
            return Ok(());
        }
        sparse::walk(other.body(), |range, value| {
            if value > 0 {
                self.0[range].iter_mut().for_each(|register| *register = value.max(*register));
            }
        })
    }

    /// Estimates the number of distinct elements.
    pub fn count(&self) -> i64 {
        let mut histogram = [0; 64];
        // Registers cluster around a dozen values. A vector pass for each is faster than one pass of dependent increments.
        for block in self.0.as_chunks::<2048>().0 {
            let mut value = block.iter().fold(u8::MAX, |low, register| low.min(*register));
            let mut left = block.len() as u32;
            while left > 0 {
                let found = occurrences(block, value);
                histogram[usize::from(value)] += found;
                left -= found;
                value += 1;
            }
        }
        estimate(&histogram)
    }
}

fn occurrences(block: &[u8; 2048], value: u8) -> u32 {
    vectorized(
        #[inline(always)]
        || {
            let mut lanes = [0u8; 64];
            for row in block.as_chunks::<64>().0 {
                for i in 0..64 {
                    lanes[i] += u8::from(row[i] == value);
                }
            }
            lanes.iter().map(|&lane| u32::from(lane)).sum()
        },
    )
}

/// Ertl's improved estimator (algorithm 6), from how many registers have each value.
fn estimate(histogram: &[u32; 64]) -> i64 {
    let m = REGISTERS as f64;
    let saturated = m * tau(1.0 - f64::from(histogram[RANK_BITS + 1]) / m);
    let sum = histogram[1..=RANK_BITS].iter().rfold(saturated, |sum, &n| (sum + f64::from(n)) / 2.0);
    let estimate = (std::f64::consts::LOG2_E / 2.0 * m * m / (sum + m * sigma(f64::from(histogram[0]) / m))).round();
    // Only forged registers overflow. The count is cached in the string, so it has to match a Redis replica's even then.
    if estimate < i64::MAX as f64 { estimate as i64 } else { i64::MIN }
}

/// The correction for the share `x` of registers that are zero.
fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    series(x, |k| {
        x *= x;
        x * 2f64.powi(k - 1)
    })
}

/// The correction for saturated registers; `x` is the share of the others.
fn tau(mut x: f64) -> f64 {
    if x == 0.0 {
        return 0.0;
    }
    let sum = series(1.0 - x, |k| {
        x = x.sqrt();
        -(1.0 - x) * (1.0 - x) * 2f64.powi(-k)
    });
    sum / 3.0
}

/// Adds terms 1, 2, … to `sum` until it no longer changes.
fn series(mut sum: f64, mut term: impl FnMut(i32) -> f64) -> f64 {
    for k in 1.. {
        let next = sum + term(k);
        if next == sum {
            break;
        }
        sum = next;
    }
    sum
}
