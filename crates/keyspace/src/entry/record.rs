//! A small entry as the bytes that a leaf holds in place of a pointer.
//!
//! Why: an [`Entry`] costs a header of 12 bytes, the allocator's rounding and a pointer, which is more than most keys.
//!
//! ```text
//!   flags u8 | key_len u8 | key | [access clock u24] | [expiry u48] | payload
//!
//!   payload:  nothing, the bytes of a string, or an integer of 1, 2, 4 or 8 bytes
//! ```
//! The leaf knows the record's length, so the payload needs none. Only the keys of a database have an access clock.
//!
//! Limits: a record has at most [`RECORD_MAX`] bytes, and an expiry from 0 to 2⁴⁸ − 1. The three bytes of the clock are stored one by
//! one, so a snapshot's reader may see parts of two values; it then saves a wrong idle time for that key.

use super::Entry;
use crate::value::ValueRef;
use std::marker::PhantomData;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU8, Ordering};

/// The most bytes of a record.
pub(crate) const RECORD_MAX: usize = 64;

const HEADER_LEN: usize = 2;
const CLOCK_LEN: usize = 3;
const EXPIRY_LEN: usize = 6;
const EXPIRY_END: i64 = 1 << (8 * EXPIRY_LEN);

// The flags of the clock and the expiry are their lengths, so an offset is a sum of masked flags.
const HAS_CLOCK: u8 = CLOCK_LEN as u8;
const EXPIRY_SHIFT: u32 = 2;
const HAS_EXPIRY: u8 = (EXPIRY_LEN as u8) << EXPIRY_SHIFT;
const IS_BYTES: u8 = 1 << 6;
const IS_INT: u8 = 1 << 7;

/// A value that a record can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scalar<'a> {
    None,
    Bytes(&'a [u8]),
    Int(i64),
}

impl Scalar<'_> {
    #[inline]
    fn len(self) -> usize {
        match self {
            Scalar::None => 0,
            Scalar::Bytes(bytes) => bytes.len(),
            Scalar::Int(n) if i8::try_from(n).is_ok() => 1,
            Scalar::Int(n) if i16::try_from(n).is_ok() => 2,
            Scalar::Int(n) if i32::try_from(n).is_ok() => 4,
            Scalar::Int(_) => 8,
        }
    }

    #[inline]
    fn flag(self) -> u8 {
        match self {
            Scalar::None => 0,
            Scalar::Bytes(_) => IS_BYTES,
            Scalar::Int(_) => IS_INT,
        }
    }

    /// `payload` has [`Scalar::len`] bytes.
    #[inline]
    fn write(self, payload: &mut [u8]) {
        match self {
            Scalar::None => {}
            Scalar::Bytes(bytes) => payload.copy_from_slice(bytes),
            // Lengths that the compiler knows need no call of `memcpy`.
            Scalar::Int(n) => match payload.len() {
                1 => payload[0] = n as u8,
                2 => payload.copy_from_slice(&(n as i16).to_le_bytes()),
                4 => payload.copy_from_slice(&(n as i32).to_le_bytes()),
                _ => payload.copy_from_slice(&n.to_le_bytes()),
            },
        }
    }
}

/// All of an entry whose value is a [`Scalar`], before it has a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Plain<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: Scalar<'a>,
    /// In Unix milliseconds.
    pub(crate) expire: Option<i64>,
    pub(crate) access: u32,
}

#[inline]
fn fits(expire: Option<i64>) -> bool {
    expire.is_none_or(|at| (0..EXPIRY_END).contains(&at))
}

impl<'a> Plain<'a> {
    #[inline]
    pub(crate) fn new(key: &'a [u8], value: Scalar<'a>, expire: Option<i64>) -> Plain<'a> {
        Plain { key, value, expire, access: 0 }
    }

    /// The bytes of its record, if it fits one.
    #[inline(always)]
    pub(crate) fn pack(self, has_clock: bool) -> Option<Packed> {
        let clock_at = HEADER_LEN + self.key.len();
        let expiry_at = clock_at + if has_clock { CLOCK_LEN } else { 0 };
        let payload_at = expiry_at + if self.expire.is_some() { EXPIRY_LEN } else { 0 };
        let len = payload_at + self.value.len();
        if len > RECORD_MAX || !fits(self.expire) {
            return None;
        }
        let mut bytes = [0; RECORD_MAX];
        (bytes[0], bytes[1]) = (self.value.flag(), self.key.len() as u8);
        bytes[HEADER_LEN..clock_at].copy_from_slice(self.key);
        if has_clock {
            bytes[0] |= HAS_CLOCK;
            bytes[clock_at..][..CLOCK_LEN].copy_from_slice(&self.access.to_le_bytes()[..CLOCK_LEN]);
        }
        if let Some(at) = self.expire {
            bytes[0] |= HAS_EXPIRY;
            bytes[expiry_at..][..EXPIRY_LEN].copy_from_slice(&at.to_le_bytes()[..EXPIRY_LEN]);
        }
        self.value.write(&mut bytes[payload_at..len]);
        Some(Packed { bytes, len })
    }
}

/// A record on its way into a leaf. Only [`Plain::pack`] makes one, so every record in a leaf is well-formed.
pub(crate) struct Packed {
    bytes: [u8; RECORD_MAX],
    len: usize,
}

impl Packed {
    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }

    /// The same entry in an allocation of its own.
    #[cold]
    pub(crate) fn into_entry(mut self) -> Entry {
        // SAFETY: these are the bytes of a `Packed`, which lives until the entry is made.
        let record = unsafe { Record::new(NonNull::from(&mut self.bytes).cast(), self.len) };
        Entry::from_plain(record.plain(), false)
    }
}

/// Where the expiry is, or would be, and where the payload is.
#[inline]
fn offsets(flags: u8, key_len: u8) -> (usize, usize) {
    let expiry_at = HEADER_LEN + usize::from(key_len) + usize::from(flags & HAS_CLOCK);
    (expiry_at, expiry_at + usize::from((flags & HAS_EXPIRY) >> EXPIRY_SHIFT))
}

/// Gives a record another expiry if that takes the same room; returns whether it did.
#[inline(always)]
pub(crate) fn overwrite_expiry(record: &mut [u8], expire: Option<i64>) -> bool {
    if (record[0] & HAS_EXPIRY != 0) != expire.is_some() || !fits(expire) {
        return false;
    }
    if let Some(at) = expire {
        let expiry_at = offsets(record[0], record[1]).0;
        record[expiry_at..][..EXPIRY_LEN].copy_from_slice(&at.to_le_bytes()[..EXPIRY_LEN]);
    }
    true
}

/// Gives a record another value and expiry if they take the same room; returns whether it did.
#[inline(always)]
pub(crate) fn overwrite(record: &mut [u8], value: Scalar<'_>, expire: Option<i64>) -> bool {
    let payload_at = offsets(record[0], record[1]).1;
    if record.len() - payload_at != value.len() || !overwrite_expiry(record, expire) {
        return false;
    }
    record[0] = record[0] & !(IS_BYTES | IS_INT) | value.flag();
    value.write(&mut record[payload_at..]);
    true
}

/// A record in a leaf. It is no slice, because its clock changes while other threads read the rest.
#[derive(Clone, Copy)]
pub(crate) struct Record<'a> {
    start: NonNull<u8>,
    len: u8,
    leaf: PhantomData<&'a [AtomicU8]>,
}

// SAFETY: the clock is accessed atomically, and the rest does not change while the record is borrowed.
unsafe impl Send for Record<'_> {}
// SAFETY: as above.
unsafe impl Sync for Record<'_> {}

impl<'a> Record<'a> {
    /// # Safety
    /// The `len` bytes at `start` came from a [`Packed`] and are writable. For `'a` they stay, and change only through
    /// [`Record::set_access`].
    #[inline]
    pub(crate) unsafe fn new(start: NonNull<u8>, len: usize) -> Record<'a> {
        debug_assert!((HEADER_LEN..=RECORD_MAX).contains(&len));
        Record { start, len: len as u8, leaf: PhantomData }
    }

    #[inline]
    pub(crate) fn len(self) -> usize {
        usize::from(self.len)
    }

    #[inline]
    pub(crate) fn address(self) -> *const u8 {
        self.start.as_ptr()
    }

    /// A part other than the clock.
    #[inline]
    fn part(self, at: usize, len: usize) -> &'a [u8] {
        debug_assert!(at + len <= self.len());
        // SAFETY: the header of a well-formed record gives places inside it, and only the clock changes.
        unsafe { std::slice::from_raw_parts(self.start.as_ptr().add(at), len) }
    }

    /// The flags and the key's length.
    #[inline]
    fn header(self) -> (u8, u8) {
        let header = self.part(0, HEADER_LEN);
        (header[0], header[1])
    }

    #[inline]
    pub(crate) fn key(self) -> &'a [u8] {
        self.part(HEADER_LEN, usize::from(self.header().1))
    }

    #[inline]
    fn clock(self) -> Option<&'a [AtomicU8; CLOCK_LEN]> {
        let (flags, key_len) = self.header();
        // SAFETY: with the flag, the clock follows the key; while the record is borrowed, the clock is only accessed atomically.
        (flags & HAS_CLOCK != 0).then(|| unsafe { self.start.add(HEADER_LEN + usize::from(key_len)).cast().as_ref() })
    }

    #[inline]
    pub(crate) fn has_clock(self) -> bool {
        self.clock().is_some()
    }

    #[inline]
    pub(crate) fn access(self) -> u32 {
        self.clock().map_or(0, |clock| {
            let [low, middle, high] = clock.each_ref().map(|byte| byte.load(Ordering::Relaxed));
            u32::from_le_bytes([low, middle, high, 0])
        })
    }

    #[inline]
    pub(crate) fn set_access(self, access: u32) {
        if let Some(clock) = self.clock() {
            clock.iter().zip(access.to_le_bytes()).for_each(|(byte, new)| byte.store(new, Ordering::Relaxed));
        }
    }

    #[inline]
    pub(crate) fn expire_at(self) -> Option<i64> {
        let (flags, key_len) = self.header();
        (flags & HAS_EXPIRY != 0).then(|| {
            let mut at = [0; 8];
            at[..EXPIRY_LEN].copy_from_slice(self.part(offsets(flags, key_len).0, EXPIRY_LEN));
            i64::from_le_bytes(at)
        })
    }

    #[inline(always)]
    pub(crate) fn scalar(self) -> Scalar<'a> {
        let (flags, key_len) = self.header();
        let payload_at = offsets(flags, key_len).1;
        let payload = self.part(payload_at, self.len() - payload_at);
        if flags & IS_BYTES != 0 {
            return Scalar::Bytes(payload);
        }
        match *payload {
            [a] => Scalar::Int(i64::from(a as i8)),
            [a, b] => Scalar::Int(i64::from(i16::from_le_bytes([a, b]))),
            [a, b, c, d] => Scalar::Int(i64::from(i32::from_le_bytes([a, b, c, d]))),
            _ => payload.try_into().map_or(Scalar::None, |bytes| Scalar::Int(i64::from_le_bytes(bytes))),
        }
    }

    #[inline(always)]
    pub(crate) fn value(self) -> ValueRef<'a> {
        match self.scalar() {
            Scalar::None => ValueRef::None,
            Scalar::Bytes(bytes) => ValueRef::Bytes(bytes),
            Scalar::Int(number) => ValueRef::Int(number),
        }
    }

    #[inline]
    pub(crate) fn plain(self) -> Plain<'a> {
        Plain { key: self.key(), value: self.scalar(), expire: self.expire_at(), access: self.access() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &mut [u8]) -> Record<'_> {
        // SAFETY: the callers pass the bytes of a `Packed`, which stay borrowed.
        unsafe { Record::new(NonNull::new(bytes.as_mut_ptr()).unwrap(), bytes.len()) }
    }

    #[test]
    fn a_record_gives_back_what_was_packed_or_written_over_it() {
        let borders = [0, 1 << 7, 1 << 15, 1 << 31, i64::MAX];
        let ints = borders.into_iter().flat_map(|n| [n - 1, n, -n, -n - 1]).map(Scalar::Int);
        let strings = [0, 1, 2, 4, 8, 9, 40].map(|len| Scalar::Bytes(&[0xff; 40][..len]));
        let values: Vec<_> = ints.chain(strings).chain([Scalar::None]).collect();
        let expiries = [None, Some(0), Some(1_800_000_000_000), Some((1 << 48) - 1)];
        let shapes: Vec<_> = values.iter().flat_map(|value| expiries.map(|expire| (*value, expire))).collect();
        for (key, access) in [(&b""[..], 0), (b"key", 0xff_fffe), (b"\xff\0 a member", 0)] {
            for &(value, expire) in &shapes {
                let plain = Plain { key, value, expire, access };
                let packed = plain.pack(access != 0).unwrap();
                assert_eq!(read(&mut packed.bytes().to_vec()).plain(), plain);
                for &(value, expire) in &shapes {
                    let (mut bytes, other) = (packed.bytes().to_vec(), Plain { value, expire, ..plain });
                    let is_written = overwrite(&mut bytes, value, expire);
                    assert_eq!(read(&mut bytes).plain(), if is_written { other } else { plain });
                    assert!(is_written || other != plain, "the same value takes the same room");
                }
            }
        }
    }

    #[test]
    fn what_a_record_cannot_hold_is_not_packed() {
        for at in [-1, 1 << 48, i64::MIN, i64::MAX] {
            assert!(Plain::new(b"k", Scalar::None, Some(at)).pack(true).is_none(), "{at}");
            let mut bytes = Plain::new(b"k", Scalar::None, Some(5)).pack(true).unwrap().bytes().to_vec();
            assert!(!overwrite(&mut bytes, Scalar::None, Some(at)));
        }
        let fits = |len| Plain::new(&vec![1; len], Scalar::None, None).pack(false).is_some();
        assert_eq!([62, 63, 256, 258].map(fits), [true, false, false, false]);
    }
}
