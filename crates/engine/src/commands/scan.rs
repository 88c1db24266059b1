//! Walks in portions: SCAN over the keys of a database, ZSCAN over a sorted set; and what HSCAN and SSCAN need.
//!
//! A cursor is a position in the order of hashes, so that what is there from the first call to
//! the last is given, however much changes in between.

use super::options::{int, is};
use crate::clients::cursors::CursorForm;
use crate::commands::Handler::Read;
use crate::commands::ReadCall;
use crate::error::{self, Error, Result};
use base::glob::glob_matches;
use base::num::{F64_TEXT_MAX, I64_TEXT_MAX, format_f64};
use base::slots::Slot;
use base::slots::slot_of;
use keyspace::{EntryRef, Portion};
use resp::{Args, Out};
use std::ops::RangeInclusive;

/// The handlers of this family.
pub const COMMANDS: super::Family = &[("scan", Read(scan))];

/// What is walked over; it decides which options there are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Over {
    /// The keys of a database, which have types.
    Keys,
    /// The keys of a cluster, which also have slots.
    Cluster,
    /// The fields of a hash, which have values.
    Fields,
    /// The members of a set.
    Members,
    /// The members of a sorted set, which have scores.
    Scored,
}

/// The options of SCAN and its like.
pub struct ScanOptions<'a> {
    /// About how many elements are looked at.
    pub count: usize,
    /// What names must look like.
    pattern: Option<&'a [u8]>,
    /// The only type of key that is wanted, as a client spells it.
    kind: Option<&'a [u8]>,
    /// Fields are wanted without their values, or members without their scores.
    pub no_values: bool,
    /// The only slot that is wanted.
    pub slot: Option<Slot>,
}

impl<'a> ScanOptions<'a> {
    /// Reads the options from argument `first` on.
    pub fn read(a: &Args<'a>, first: usize, over: Over) -> Result<Self> {
        let mut options = Self { count: 10, pattern: None, kind: None, no_values: false, slot: None };
        let mut i = first;
        while let Some(word) = a.get(i) {
            if (over == Over::Fields && is(word, "NOVALUES")) || (over == Over::Scored && is(word, "NOSCORES")) {
                options.no_values = true;
                i += 1;
                continue;
            }
            let value = a.get(i + 1).ok_or(error::SYNTAX)?;
            match () {
                () if is(word, "COUNT") => {
                    let count = int(value)?;
                    if count < 1 {
                        return Err(error::SYNTAX);
                    }
                    options.count = count as usize;
                }
                () if is(word, "MATCH") => options.pattern = (value != b"*").then_some(value),
                () if matches!(over, Over::Keys | Over::Cluster) && is(word, "TYPE") => options.kind = Some(value),
                () if over == Over::Cluster && is(word, "SLOT") => {
                    if options.slot.replace(super::options::slot(value)?).is_some() {
                        return Err(Error::fixed("ERR SLOT option can only be specified once"));
                    }
                }
                () => return Err(error::SYNTAX),
            }
            i += 2;
        }
        Ok(options)
    }

    /// The only slot whose keys can match.
    pub(crate) fn slot_of_pattern(&self) -> Option<Slot> {
        self.pattern.and_then(crate::commands::scan::slot_of_pattern)
    }

    /// Whether a name looks as it must.
    #[inline]
    pub fn matches(&self, name: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| glob_matches(pattern, name, false))
    }
}

/// Where a scan resumes.
#[derive(Clone, Copy)]
pub struct Cursor {
    /// The position in the order of hashes.
    pub position: u64,
    form: CursorForm,
}

impl Cursor {
    /// Reads the running client's cursor. A session of `primary-port` may bring one from another primary, where the order is another.
    /// Its walk then begins again, so that it repeats elements instead of missing some.
    pub fn read(e: &mut ReadCall, arg: &[u8]) -> Result<Self> {
        let cursor = cursor(arg)?;
        let form = if e.config.is_cluster() { CursorForm::Unmarked } else { e.mark_cursors() };
        Ok(Self { position: form.position_of(cursor), form })
    }

    /// Where this call of the scan may stop.
    pub fn portion(self, options: &ScanOptions) -> Portion {
        self.form.portion(options.count)
    }

    fn spell(self, next: u64) -> Vec<u8> {
        self.form.cursor_of(next).to_string().into_bytes()
    }

    /// Replies with the next cursor and the elements that `fill` writes; it gives both the next position and their number.
    pub fn reply(self, out: &mut Out, fill: impl FnOnce(&mut Out) -> (u64, usize)) {
        reply_spelled_portion(out, |next| self.spell(next), fill);
    }
}

/// The cursor of a walk, as C's `strtoul` reads it: nothing is 0, and a sign is allowed.
pub(crate) fn cursor(arg: &[u8]) -> Result<u64> {
    let arg = error::up_to_zero(arg);
    let (negative, digits) = match arg {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] => (false, digits),
        digits => (false, digits),
    };
    if arg.is_empty() {
        return Ok(0);
    }
    let append = |value: u64, byte: &u8| value.checked_mul(10)?.checked_add(char::from(*byte).to_digit(10)?.into());
    let value = digits.iter().try_fold(0, append).filter(|_| !digits.is_empty());
    let value = value.ok_or(Error::fixed("ERR invalid cursor"))?;
    Ok(if negative { value.wrapping_neg() } else { value })
}

fn reply_spelled_portion(
    out: &mut Out,
    spell: impl FnOnce(u64) -> Vec<u8>,
    fill: impl FnOnce(&mut Out) -> (u64, usize),
) {
    let mut next = 0;
    let filled = |out: &mut Out| {
        let (cursor, n) = fill(out);
        next = cursor;
        n
    };
    let start = out.buf.len();
    out.counted(Out::array, filled);
    // The cursor is known last and stands first.
    let end = out.buf.len();
    out.array(2);
    out.bulk(&spell(next));
    let header_len = out.buf.len() - end;
    out.buf[start..].rotate_right(header_len);
}

fn scan(e: &mut ReadCall, a: &Args) -> Result {
    let cursor = Cursor::read(e, &a[1])?;
    let options = ScanOptions::read(a, 2, Over::Keys)?;
    let slots = options.slot_of_pattern().filter(|_| e.config.is_cluster()).map(|slot| slot..=slot);
    reply_keys(e, slots, cursor.position, cursor.portion(&options), &options, |next| cursor.spell(next));
    Ok(())
}

/// Replies with a portion of the keys, or of the keys of some slots. `spell` gives the text of the next cursor.
pub(crate) fn reply_keys(
    e: &mut ReadCall,
    slots: Option<RangeInclusive<Slot>>,
    position: u64,
    portion: Portion,
    options: &ScanOptions,
    spell: impl FnOnce(u64) -> Vec<u8>,
) {
    let store = &e.store;
    let mut expired: Vec<Box<[u8]>> = Vec::new();
    reply_spelled_portion(e.out, spell, |out| {
        let mut n = 0;
        let offer = |entry: EntryRef<'_>| {
            if !options.matches(entry.key()) || store.keyspace.is_hidden(entry.key()) {
                return;
            }
            // Asking for its type is a look, which a key that is past its time does not outlive.
            if store.is_expired(entry) {
                expired.push(entry.key().into());
            } else if options.kind.is_none_or(|kind| is(kind, entry.value().kind().name())) {
                out.bulk(entry.key());
                n += 1;
            }
        };
        let next = match slots {
            Some(slots) => store.current().scan_slots(slots, position, portion, offer),
            None => store.current().scan(position, portion, offer),
        };
        (next, n)
    });
    // What a walk comes upon and is past its time goes, as it does when it is looked up.
    for key in expired {
        e.expire_apart(&key);
    }
}

/// `ZSCAN key cursor [MATCH pattern] [COUNT count]`
pub fn zscan(e: &mut ReadCall, a: &Args) -> Result {
    let cursor = Cursor::read(e, &a[2])?;
    let Some(zset) = e.store.zset(&a[1])? else {
        cursor.reply(e.out, |_| (0, 0));
        return Ok(());
    };
    let options = ScanOptions::read(a, 3, Over::Scored)?;
    cursor.reply(e.out, |out| {
        let mut n = 0;
        let next = zset.scan(cursor.position, cursor.portion(&options), |member, score| {
            if options.matches(member.as_bytes(&mut [0; I64_TEXT_MAX])) {
                out.bulk(member.as_bytes(&mut [0; I64_TEXT_MAX]));
                n += 1;
                if !options.no_values {
                    out.bulk(format_f64(score, &mut [0; F64_TEXT_MAX]));
                    n += 1;
                }
            }
        });
        (next, n)
    });
    Ok(())
}

/// The slot of the only keys that a pattern can match, if its literal beginning tells.
pub(crate) fn slot_of_pattern(pattern: &[u8]) -> Option<Slot> {
    match pattern.iter().position(|byte| b"*?[\\".contains(byte)) {
        None => Some(slot_of(pattern)),
        Some(at) => base::slots::hash_tag(&pattern[..at]).map(|_| slot_of(&pattern[..at])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_are_read_as_redis_reads_them() {
        for (given, expected) in [
            ("", Some(0)),
            ("0", Some(0)),
            ("\0", Some(0)),
            ("17\0x", Some(17)),
            ("17", Some(17)),
            ("+1", Some(1)),
            ("-1", Some(u64::MAX)),
            ("18446744073709551615", Some(u64::MAX)),
            ("18446744073709551616", None),
            (" 1", None),
            ("1 ", None),
            ("x", None),
            ("+", None),
        ] {
            assert_eq!(cursor(given.as_bytes()).ok(), expected, "{given:?}");
        }
    }
}
