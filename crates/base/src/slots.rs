//! The hash slots of cluster mode: which slot a key belongs to, and sets of slots.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::ops::RangeInclusive;

/// How many slots there are.
pub const SLOTS: usize = 16384;

/// A number below [`SLOTS`].
pub type Slot = u16;

/// The slot of a key or of a shard channel.
#[inline]
pub fn slot_of(key: &[u8]) -> Slot {
    crc16(hash_tag(key).unwrap_or(key)) & (SLOTS - 1) as Slot
}

/// What lies between the first `{` and the next `}`, unless that is empty. It alone decides the slot.
#[inline]
pub fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let rest = &key[first_brace(key)? + 1..];
    let length = rest.iter().position(|&byte| byte == b'}')?;
    (length > 0).then(|| &rest[..length])
}

/// Looks at eight bytes at a time, because most keys have no brace.
#[inline]
fn first_brace(key: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let (words, rest) = key.as_chunks::<8>();
    for (at, word) in words.iter().enumerate() {
        let zero_if_brace = u64::from_le_bytes(*word) ^ (ONES * b'{' as u64);
        let found = zero_if_brace.wrapping_sub(ONES) & !zero_if_brace & (ONES << 7);
        if found != 0 {
            return Some(at * 8 + found.trailing_zeros() as usize / 8);
        }
    }
    rest.iter().position(|&byte| byte == b'{').map(|at| words.len() * 8 + at)
}

/// `CRC_TABLES[n][byte]` is the checksum of `byte` followed by `n` zeros.
static CRC_TABLES: [[u16; 256]; 8] = {
    let mut tables = [[0; 256]; 8];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = (byte as u16) << 8;
        let mut bit = 0;
        while bit < 64 {
            crc = if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
            tables[bit / 8][byte] = crc;
            bit += 1;
        }
        byte += 1;
    }
    tables
};

/// CRC-16/XMODEM, eight bytes per step: the look-ups of a step do not wait for each other.
#[inline]
fn crc16(bytes: &[u8]) -> u16 {
    let (words, rest) = bytes.as_chunks::<8>();
    let mut crc = 0u16;
    for word in words {
        let word = (u64::from_be_bytes(*word) ^ (u64::from(crc) << 48)).to_le_bytes();
        crc = word.iter().zip(&CRC_TABLES).fold(0, |sum, (&byte, table)| sum ^ table[usize::from(byte)]);
    }
    rest.iter().fold(crc, |crc, &byte| (crc << 8) ^ CRC_TABLES[0][usize::from((crc >> 8) as u8 ^ byte)])
}

/// A set of slots, in the bit order of the cluster bus. Its methods panic on a number that is no slot.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct SlotSet([u8; SLOTS / 8]);

impl Default for SlotSet {
    fn default() -> Self {
        Self::EMPTY
    }
}

impl SlotSet {
    /// The set without slots.
    pub const EMPTY: Self = SlotSet([0; SLOTS / 8]);

    /// The set that a packet of the bus holds.
    pub fn from_bytes(bytes: &[u8; SLOTS / 8]) -> Self {
        SlotSet(*bytes)
    }

    /// The set as a packet of the bus holds it.
    pub fn as_bytes(&self) -> &[u8; SLOTS / 8] {
        &self.0
    }

    /// Whether the slot is in the set.
    #[inline]
    pub fn contains(&self, slot: Slot) -> bool {
        self.0[usize::from(slot / 8)] & (1 << (slot % 8)) != 0
    }

    /// Returns whether the slot is new in the set.
    pub fn insert(&mut self, slot: Slot) -> bool {
        let is_new = !self.contains(slot);
        self.0[usize::from(slot / 8)] |= 1 << (slot % 8);
        is_new
    }

    /// Returns whether the slot was in the set.
    pub fn remove(&mut self, slot: Slot) -> bool {
        let was_there = self.contains(slot);
        self.0[usize::from(slot / 8)] &= !(1 << (slot % 8));
        was_there
    }

    /// How many slots it has.
    pub fn len(&self) -> usize {
        self.words().iter().map(|word| u64::from_le_bytes(*word).count_ones() as usize).sum()
    }

    /// Whether it has no slot.
    pub fn is_empty(&self) -> bool {
        *self == Self::EMPTY
    }

    /// The slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = Slot> + '_ {
        self.ranges().flatten()
    }

    /// All ranges as the option `--slots` takes them: `0-5460,6000`.
    pub fn to_argument(&self) -> String {
        let shown = self.ranges().map(|range| match range.into_inner() {
            (first, last) if first == last => first.to_string(),
            (first, last) => format!("{first}-{last}"),
        });
        shown.collect::<Vec<_>>().join(",")
    }

    /// The longest runs of slots, in ascending order.
    pub fn ranges(&self) -> impl Iterator<Item = RangeInclusive<Slot>> + '_ {
        let mut from = 0;
        core::iter::from_fn(move || {
            let first = self.next_with(true, from)?;
            from = self.next_with(false, first).unwrap_or(SLOTS);
            Some(first as Slot..=(from - 1) as Slot)
        })
    }

    fn words(&self) -> &[[u8; 8]] {
        self.0.as_chunks().0
    }

    /// The first slot at or after `from` whose bit has the given value.
    fn next_with(&self, bit: bool, from: usize) -> Option<usize> {
        let flip = if bit { 0 } else { u64::MAX };
        let bits = |word: &[u8; 8]| u64::from_le_bytes(*word) ^ flip;
        let (first, rest) = self.words().get(from / 64..)?.split_first()?;
        let (distance, found) = match bits(first) & (u64::MAX << (from % 64)) {
            0 => rest.iter().position(|word| bits(word) != 0).map(|at| (at + 1, bits(&rest[at])))?,
            found => (0, found),
        };
        Some((from / 64 + distance) * 64 + found.trailing_zeros() as usize)
    }
}

impl Extend<Slot> for SlotSet {
    fn extend<I: IntoIterator<Item = Slot>>(&mut self, slots: I) {
        for slot in slots {
            self.insert(slot);
        }
    }
}

impl FromIterator<Slot> for SlotSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Self {
        let mut set = SlotSet::default();
        set.extend(slots);
        set
    }
}

impl fmt::Debug for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.ranges()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    fn crc_by_bits(bytes: &[u8]) -> u16 {
        let shift = |crc: u16, _| if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
        bytes.iter().fold(0, |crc, &byte| (0..8).fold(crc ^ (u16::from(byte) << 8), shift))
    }

    #[test]
    fn the_checksum_is_xmodem_at_every_length() {
        assert_eq!(crc16(b"123456789"), 0x31C3);
        let bytes: Vec<u8> = (0..70u32).map(|n| (n * 151 + 77) as u8).collect();
        for length in 0..=bytes.len() {
            assert_eq!(crc16(&bytes[..length]), crc_by_bits(&bytes[..length]));
        }
    }

    #[test]
    fn only_the_first_tag_counts_and_only_if_it_is_not_empty() {
        assert_eq!(slot_of(b"foo"), 12182);
        assert_eq!(hash_tag(b"foo{{bar}}zap"), Some(&b"{bar"[..]));
        assert_eq!(hash_tag(b"foo{bar}{zap}"), Some(&b"bar"[..]));
        assert_eq!(hash_tag(b"foo{}{bar}"), None);
        assert_eq!(hash_tag(b"}foo{bar"), None);
        for before in 0..20 {
            let key = [&b"z".repeat(before)[..], b"{foo}z{b}"].concat();
            assert_eq!(slot_of(&key), 12182);
        }
    }

    #[test]
    fn a_set_lists_its_runs_across_word_borders() {
        let runs = [0..=0, 2..=63, 65..=200, 256..=319, 16383..=16383];
        let mut set: SlotSet = runs.iter().cloned().flatten().collect();
        assert_eq!(set.ranges().collect::<Vec<_>>(), runs);
        assert_eq!((set.len(), set.iter().count()), (264, 264));
        assert_eq!(set.as_bytes()[0], 0b1111_1101);
        assert!(set.remove(0) && !set.remove(0) && !set.insert(2));
        assert!(SlotSet::default().is_empty() && !set.is_empty());
        assert!(SlotSet::from_bytes(&[255; 2048]).ranges().eq(core::iter::once(0..=16383)));
    }
}
