//! Bitmaps: single bits, ranges of bits and bitwise operations on strings. Integers inside strings are in `bitfield`.

use super::options::{int, int_in, is, within};
use crate::commands::Handler::{Read, Write};
use crate::commands::{Call, ReadCall, View, WriteCall};
use crate::error::{self, Error, Result};
use base::num::parse_i64;
use keyspace::bitmap::{self, Operation};
use keyspace::{Entry, StrRef};
use options::notify::Classes;
use resp::Args;

/// The handlers of this family.
pub const COMMANDS: super::Family = &[
    ("bitcount", Read(bitcount)),
    ("bitfield", Write(super::bitfield::bitfield)),
    ("bitfield_ro", Read(super::bitfield::bitfield_ro)),
    ("bitop", Write(bitop)),
    ("bitpos", Read(bitpos)),
    ("getbit", Read(getbit)),
    ("setbit", Write(setbit)),
];

/// Parses an offset in units of `width` bits, and returns it in bits.
pub(super) fn bit_offset(e: &Call<impl View>, arg: &[u8], width: u32) -> Result<usize> {
    parse_i64(arg)
        .and_then(|n| usize::try_from(n.wrapping_mul(width.into())).ok())
        .filter(|bits| super::strings::check_length(e, Some(bits / 8 + 1)).is_ok())
        .ok_or(Error::fixed("ERR bit offset is not an integer or out of range"))
}

fn getbit(e: &mut ReadCall, a: &Args) -> Result {
    let offset = bit_offset(e, &a[2], 1)?;
    let byte = e.store.string(&a[1], &mut [0; 20])?.map_or(0, |string| string.byte(offset / 8));
    e.out.int(i64::from(byte & (0x80 >> (offset % 8)) != 0));
    Ok(())
}

fn setbit(e: &mut WriteCall, a: &Args) -> Result {
    let offset = bit_offset(e, &a[2], 1)?;
    let on = within(&a[3], 0..=1, "ERR bit is not an integer or out of range")? == 1;
    let (index, mask) = (offset / 8, 0x80 >> (offset % 8));
    let entry = e.store.entry_or_empty_string(&a[1]);
    let (old, len) = entry.string(&mut [0; 20]).map(|s| (s.byte(index), s.len())).ok_or(error::WRONG_TYPE)?;
    let new = if on { old | mask } else { old & !mask };
    entry.set_range(index, &[new]);
    if new != old || index >= len {
        e.store.changed(Classes::STRING, "setbit", &a[1], 1);
    }
    e.out.int(i64::from(old & mask != 0));
    Ok(())
}

/// `[start [end [BYTE | BIT]]]`; negative indexes count from the end.
struct BitRange {
    start: i64,
    end: Option<i64>,
    /// Bits per index.
    unit: usize,
}

impl BitRange {
    fn parse(a: &Args, at: usize) -> Result<Self> {
        if a.len() > at + 3 {
            return Err(error::SYNTAX);
        }
        let start = a.get(at).map_or(Ok(0), int)?;
        let unit = match a.get(at + 2) {
            Some(word) if is(word, "BIT") => 1,
            Some(word) if !is(word, "BYTE") => return Err(error::SYNTAX),
            Some(_) | None => 8,
        };
        Ok(Self { start, end: a.get(at + 1).map(int).transpose()?, unit })
    }

    /// The first and last bit of the range within a string; `None` if it is empty.
    fn resolve(&self, string: StrRef<'_>) -> Option<(usize, usize)> {
        let len = string.len() * 8 / self.unit;
        let absolute = |index: i64| if index < 0 { (index + len as i64).max(0) } else { index } as usize;
        let (start, end) = (absolute(self.start), absolute(self.end.unwrap_or(-1)).min(len.checked_sub(1)?));
        (start <= end).then(|| (start * self.unit, (end + 1) * self.unit - 1))
    }
}

fn bitcount(e: &mut ReadCall, a: &Args) -> Result {
    // Unlike BITPOS, it reports a bad end before a bad unit.
    if a.len() == 5 {
        int(&a[3])?;
    }
    let range = BitRange::parse(a, 2)?;
    let digits = &mut [0; 20];
    let string = e.store.string(&a[1], digits)?.unwrap_or_default();
    // Empty even if both indexes are clamped to zero.
    let reversed = range.start < 0 && range.end.is_some_and(|end| end < range.start);
    let bits = range.resolve(string).filter(|_| !reversed);
    e.out.int(bits.map_or(0, |(first, last)| bitmap::count(string, first, last) as i64));
    Ok(())
}

fn bitpos(e: &mut ReadCall, a: &Args) -> Result {
    let bit = int_in(&a[2], 0..=1, Error::fixed("ERR The bit argument must be 1 or 0."))? == 1;
    let range = BitRange::parse(a, 3)?;
    let found = match e.store.string(&a[1], &mut [0; 20])? {
        None => (!bit).then_some(0),
        Some(string) => range.resolve(string).and_then(|(first, last)| {
            let padding = (!bit && range.end.is_none()).then_some(last + 1);
            bitmap::position(string, bit, first, last).or(padding)
        }),
    };
    e.out.int(found.map_or(-1, |position| position as i64));
    Ok(())
}

fn bitop(e: &mut WriteCall, a: &Args) -> Result {
    let operation = match &a[1] {
        word if is(word, "AND") => Operation::And,
        word if is(word, "OR") => Operation::Or,
        word if is(word, "XOR") => Operation::Xor,
        word if is(word, "NOT") => Operation::Not,
        word if is(word, "DIFF") => Operation::Diff,
        word if is(word, "DIFF1") => Operation::Diff1,
        word if is(word, "ANDOR") => Operation::AndOr,
        word if is(word, "ONE") => Operation::One,
        _ => return Err(error::SYNTAX),
    };
    let needs_two = matches!(operation, Operation::Diff | Operation::Diff1 | Operation::AndOr);
    if needs_two && a.len() == 4 {
        let name = String::from_utf8_lossy(&a[1]).to_uppercase();
        return Err(Error::new(format!("ERR BITOP {name} must be called with at least two source keys.")));
    }
    let is_newer = needs_two || operation == Operation::One;
    if operation == Operation::Not && a.len() != 4 {
        return Err(Error::fixed("ERR BITOP NOT must be called with a single source key."));
    }
    let mut held = Vec::with_capacity(a.len() - 3);
    for key in a.iter_from(3) {
        let (entry, mut digits) = (e.store.get(key).map(keyspace::EntryRef::to_entry), [0; 20]);
        if entry.as_ref().is_some_and(|entry| entry.string(&mut digits).is_none()) {
            return Err(error::WRONG_TYPE);
        }
        held.push((entry, digits));
    }
    let strings = held.iter_mut().map(|(entry, digits)| entry.as_ref()?.string(digits));
    let sources: Vec<StrRef<'_>> = strings.map(Option::unwrap_or_default).collect();
    let (destination, len) = (&a[2], sources.iter().map(|source| source.len()).max().unwrap_or(0));
    let result = Entry::new_filled(destination, len, |offset, piece| operation.apply(&sources, offset, piece));
    // The destination may be a source, and would count as kept by a snapshot while it is held here.
    drop(held);
    if len > 0 {
        e.store.expire_if_due(destination);
        e.store.insert_entry(result);
        e.store.changed(Classes::STRING, "set", destination, 1);
    } else if e.store.delete_unread(destination) {
        e.store.changed(Classes::GENERIC, "del", destination, 1);
    }
    if is_newer {
        super::dump::propagate_stored(e, destination);
    }
    e.out.int(len as i64);
    Ok(())
}
