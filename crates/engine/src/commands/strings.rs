//! Strings: bytes and the numbers written in them.

use super::options::{Unit, expiry, index_range, int, is, within};
use super::string_conditions::Comparison;
use crate::clients::long_values::SHARED_BYTES_MIN;
use crate::commands::Handler::{Read, Write};
use crate::commands::{Call, ReadCall, View, WriteCall};
use crate::error::{self, Error, Result};
use crate::store::Lookup;
use base::listpack::Elem;
use base::num::{LongDouble, format_i64};
use keyspace::{EntryRef, Expiry, LongString, StrRef, ValueRef};
use options::notify::Classes;
use resp::Args;

/// The handlers of this family.
pub const COMMANDS: super::Family = &[
    ("append", Write(append)),
    ("decr", Write(decr)),
    ("decrby", Write(decrby)),
    ("get", Read(get)),
    ("getdel", Write(getdel)),
    ("getex", Write(getex)),
    ("getrange", Read(getrange)),
    ("getset", Write(getset)),
    ("incr", Write(incr)),
    ("incrby", Write(incrby)),
    ("incrbyfloat", Write(incrbyfloat)),
    ("lcs", Read(lcs)),
    ("mget", Read(mget)),
    ("mset", Write(mset)),
    ("msetex", Write(msetex)),
    ("msetnx", Write(msetnx)),
    ("psetex", Write(psetex)),
    ("set", Write(set)),
    ("setex", Write(setex)),
    ("setnx", Write(setnx)),
    ("setrange", Write(setrange)),
    ("strlen", Read(strlen)),
    ("substr", Read(getrange)),
];

/// Replies with the string under a key, or null.
#[inline(always)]
fn reply_string(e: &mut ReadCall, key: &[u8]) -> Result {
    let has_replied = reply_if_string(e, key);
    if has_replied { Ok(()) } else { Err(error::WRONG_TYPE) }
}

/// The same; false, and no reply, where the key holds another type.
#[inline(always)]
fn reply_if_string(e: &mut ReadCall, key: &[u8]) -> bool {
    let Some(entry) = e.store.get(key) else {
        e.out.null();
        return true;
    };

    let value = entry.value();
    if let ValueRef::Bytes(bytes) = value
        && bytes.len() < SHARED_BYTES_MIN
    {
        e.out.bulk(bytes);
    } else if let ValueRef::Int(n) = value {
        e.out.bulk_int(n);
    } else {
        let Some(string) = long_string(entry) else { return false };
        reply_whole(e, string);
    }
    true
}

#[cold]
fn long_string(entry: EntryRef<'_>) -> Option<LongString> {
    entry.long_string()
}

#[cold]
fn reply_whole(e: &mut ReadCall, string: LongString) {
    e.reply_long(&string, 0..string.view().len());
}

fn get(e: &mut ReadCall, a: &Args) -> Result {
    reply_string(e, &a[1])
}

/// The options of SET.
#[derive(Default)]
struct SetOptions {
    only_new: bool,
    only_old: bool,
    /// IFEQ or one of its relatives, and where its operand stands in the request.
    comparison: Option<(Comparison, usize)>,
    get: bool,
    keep_ttl: bool,
    /// What the expiry counts, and where it stands in the request.
    time: Option<(Unit, usize)>,
}

impl SetOptions {
    #[inline]
    fn expiry(&self, e: &Call<impl View>, a: &Args, command: &str) -> Result<Expiry> {
        Ok(match self.time {
            Some((unit, at)) => expiry(&a[at], unit, e.store.now_ms, command)?,
            None if self.keep_ttl => Expiry::Keep,
            None => Expiry::Clear,
        })
    }
}

/// Reads the words alone: the expiry's number is looked at when they are known to be right.
#[inline(always)]
fn set_options(a: &Args, mut i: usize, from_primary: bool) -> Result<SetOptions> {
    let mut o = SetOptions::default();
    // Redis takes NX or XX after a comparison, and the same comparison again, and passes that on. Valkey refuses both for IFEQ.
    let is_closed = |o: &SetOptions| matches!(o.comparison, Some((Comparison::Equal, _))) && !from_primary;

    while i < a.len() {
        let word = &a[i];
        match () {
            () if is(word, "NX") && !o.only_old && !is_closed(&o) => o.only_new = true,
            () if is(word, "XX") && !o.only_new && !is_closed(&o) => o.only_old = true,
            () if is(word, "GET") => o.get = true,
            () if is(word, "KEEPTTL") && o.time.is_none() => o.keep_ttl = true,
            () => match Unit::of_word(word) {
                // Given again, the last one counts; two units do not go together.
                Some(unit) if o.time.is_none_or(|(u, _)| u == unit) && !o.keep_ttl && i + 1 < a.len() => {
                    o.time = Some((unit, i + 1));
                    i += 1;
                }
                _ => {
                    let comparison = Comparison::of_word(word).ok_or(error::SYNTAX)?;
                    let conflicts = o.only_new || o.only_old || o.comparison.is_some_and(|(old, _)| old != comparison);
                    i += 1;
                    if conflicts || is_closed(&o) || i == a.len() {
                        return Err(error::SYNTAX);
                    }
                    o.comparison = Some((comparison, i));
                }
            },
        }
        i += 1;
    }
    Ok(o)
}

fn set(e: &mut WriteCall, a: &Args) -> Result {
    if a.len() != 3 || e.has_long_value() {
        return set_with_options(e, a);
    }
    let key = &a[1];
    let value = &a[2];
    e.store.set_string(key, value);
    e.store.changed(Classes::STRING, "set", key, 1);
    e.out.ok();
    Ok(())
}

fn set_with_options(e: &mut WriteCall, a: &Args) -> Result {
    let o = set_options(a, 3, e.store.from_primary)?;
    let wanted = o.expiry(e, a, "set")?;
    // A time in milliseconds means the same later, so the request can be replayed as it is. Older replicas know no comparisons.
    let is_timeless = o.time.is_none_or(|(unit, _)| unit == Unit { ms: 1, absolute: true });
    let verbatim = is_timeless && o.comparison.is_none() && !o.keep_ttl;

    // With XX, a key that is replaced is accessed by that.
    let mut allowed = if o.only_new { !e.store.exists_to_change(&a[1]) } else { !o.only_old || e.store.exists(&a[1]) };
    // It may fail, so it comes before the reply of GET.
    if let Some((comparison, at)) = o.comparison
        && allowed
    {
        allowed = comparison.holds(e, &a[1], &a[at])?;
    }

    if o.get {
        reply_string(&mut e.reading(), &a[1])?;
    }
    if !allowed {
        if !o.get {
            e.out.null();
        }
        return Ok(());
    }

    store_expiring(e, a, &a[2], wanted, o.keep_ttl, verbatim);
    if !o.get {
        e.out.ok();
    }
    Ok(())
}

/// Sets a string and propagates it, unless its request can be replayed as it is (`verbatim`), as a plain SET with an
/// absolute time, which means the same whenever and wherever it is replayed. A time that has passed already is stored as well: the
/// key then expires like any other, which listeners to `expired` see.
fn store_expiring(e: &mut WriteCall, a: &Args, value: &[u8], expiry: Expiry, keep_ttl: bool, verbatim: bool) {
    let key = &a[1];
    if keep_ttl {
        e.store.expire_if_due(key);
    }
    e.set_to_value(key, value, expiry);
    e.store.changed(Classes::STRING, "set", key, 1);
    if let Expiry::At(_) = expiry {
        e.store.notify(Classes::GENERIC, "expire", key);
    }

    let mut digits = [0; 20];
    let words: &[&[u8]] = match expiry {
        _ if verbatim => &[],
        Expiry::At(at) => &[b"SET", key, value, b"PXAT", format_i64(at, &mut digits)],
        Expiry::Keep => &[b"SET", key, value, b"KEEPTTL"],
        Expiry::Clear => &[b"SET", key, value],
    };
    if e.has_long_value() {
        e.propagate_long(a, words.get(3..));
    } else if !verbatim {
        e.store.fx.rewrite(e.store.db, words);
    }
}

fn setnx(e: &mut WriteCall, a: &Args) -> Result {
    if e.store.exists_to_change(&a[1]) {
        e.out.int(0);
        return Ok(());
    }
    e.store.set_string(&a[1], &a[2]);
    e.store.changed(Classes::STRING, "set", &a[1], 1);
    e.out.int(1);
    Ok(())
}

fn setex(e: &mut WriteCall, a: &Args) -> Result {
    set_with_time(e, a, Unit { ms: 1000, absolute: false }, "setex")
}

fn psetex(e: &mut WriteCall, a: &Args) -> Result {
    set_with_time(e, a, Unit { ms: 1, absolute: false }, "psetex")
}

fn set_with_time(e: &mut WriteCall, a: &Args, unit: Unit, command: &str) -> Result {
    let expiry = expiry(&a[2], unit, e.store.now_ms, command)?;
    store_expiring(e, a, &a[3], expiry, false, false);
    e.out.ok();
    Ok(())
}

fn getset(e: &mut WriteCall, a: &Args) -> Result {
    reply_string(&mut e.reading(), &a[1])?;
    e.store.set_string(&a[1], &a[2]);
    e.store.changed(Classes::STRING, "set", &a[1], 1);
    let db = e.store.db;
    e.store.fx.rewrite(db, &[b"SET", &a[1], &a[2]]);
    Ok(())
}

fn getdel(e: &mut WriteCall, a: &Args) -> Result {
    reply_string(&mut e.reading(), &a[1])?;
    let is_deleted = e.store.delete(&a[1]);
    if is_deleted {
        e.store.changed(Classes::GENERIC, "del", &a[1], 1);
        let db = e.store.db;
        e.store.fx.rewrite(db, &[b"DEL", &a[1]]);
    }
    Ok(())
}

fn getex(e: &mut WriteCall, a: &Args) -> Result {
    let mut persist = false;
    let mut time = None;
    let mut i = 2;
    while i < a.len() {
        match Unit::of_word(&a[i]) {
            None if is(&a[i], "PERSIST") && time.is_none() => persist = true,
            Some(unit) if time.is_none_or(|(u, _)| u == unit) && !persist && i + 1 < a.len() => {
                time = Some((unit, i + 1));
                i += 1;
            }
            _ => return Err(error::SYNTAX),
        }
        i += 1;
    }

    let Some(entry) = e.store.lookup(&a[1], Lookup::NoEffects) else {
        return reply_string(&mut e.reading(), &a[1]);
    };
    let had_expiry = entry.expire_at().is_some();

    // A wrong time is an error only where the key holds a string.
    let reply_start = e.out.buf.len();
    reply_string(&mut e.reading(), &a[1])?;
    let expiry_wanted = match time.map(|(unit, at)| expiry(&a[at], unit, e.store.now_ms, "getex")) {
        Some(Ok(expiry)) => Some(expiry),
        Some(Err(error)) => {
            e.out.truncate(reply_start);
            return Err(error);
        }
        None => persist.then_some(Expiry::Clear),
    };

    let db = e.store.db;
    match expiry_wanted {
        Some(Expiry::At(at)) if at <= e.store.now_ms && !e.store.is_replica => {
            e.store.delete(&a[1]);
            e.store.changed(Classes::GENERIC, "del", &a[1], 1);
            let word = e.store.expire_word;
            e.store.fx.rewrite(db, &[word, &a[1]]);
        }
        Some(Expiry::At(at)) => {
            e.store.set_expire(&a[1], Some(at));
            e.store.changed(Classes::GENERIC, "expire", &a[1], 1);
            e.store.fx.rewrite(db, &[b"PEXPIREAT", &a[1], format_i64(at, &mut [0; 20])]);
        }
        Some(Expiry::Clear) if had_expiry => {
            e.store.set_expire(&a[1], None);
            e.store.changed(Classes::GENERIC, "persist", &a[1], 1);
            e.store.fx.rewrite(db, &[b"PERSIST", &a[1]]);
        }
        _ => {}
    }
    Ok(())
}

fn strlen(e: &mut ReadCall, a: &Args) -> Result {
    let mut digits = [0; 20];
    let len = e.store.string(&a[1], &mut digits)?.map_or(0, StrRef::len);
    e.out.int(len as i64);
    Ok(())
}

/// The longest string that a command creates, in bytes, whatever the settings or a primary allow. An offset of a few digits must not decide
/// an allocation that ends the process; the index of this many zeros takes 128 KiB.
const STRING_BYTES_MAX: u64 = 64 << 30;

/// Refuses a string that would become longer than `proto-max-bulk-len`. What a primary has, its replicas take. `None` is a length that
/// has overflowed.
///
/// # Errors
/// [`error::STRING_TOO_LONG`].
pub fn check_length(e: &Call<impl View>, len: Option<usize>) -> Result {
    let allowed = if e.store.from_primary { u64::MAX } else { e.config.proto_max_bulk_len.get() as u64 };
    match len {
        Some(len) if len as u64 <= allowed.min(STRING_BYTES_MAX) => Ok(()),
        _ => Err(error::STRING_TOO_LONG),
    }
}

fn append(e: &mut WriteCall, a: &Args) -> Result {
    let mut digits = [0; 20];
    let old = e.store.string_to_change(&a[1], &mut digits)?.map(StrRef::len);
    check_length(e, old.unwrap_or(0).checked_add(a[2].len()))?;
    let len = match old {
        None => {
            e.store.set_string(&a[1], &a[2]);
            a[2].len()
        }
        Some(_) => {
            let entry = e.store.get_mut(&a[1]).expect("the key was just read");
            entry.append(&a[2]).expect("the key holds a string")
        }
    };

    e.store.changed(Classes::STRING, "append", &a[1], 1);
    e.out.int(len as i64);
    Ok(())
}

fn setrange(e: &mut WriteCall, a: &Args) -> Result {
    let offset = int(&a[2])?;
    let offset = usize::try_from(offset).map_err(|_| error::OFFSET_OUT_OF_RANGE)?;

    let mut digits = [0; 20];
    let old = e.store.string_to_change(&a[1], &mut digits)?.map(StrRef::len);
    if a[3].is_empty() {
        e.out.int(old.unwrap_or(0) as i64);
        return Ok(());
    }

    check_length(e, offset.checked_add(a[3].len()))?;
    if old.is_none() {
        e.store.set_string(&a[1], b"");
    }
    let entry = e.store.get_mut(&a[1]).expect("the key was just read or made");
    let len = entry.set_range(offset, &a[3]).expect("the key holds a string");

    e.store.changed(Classes::STRING, "setrange", &a[1], 1);
    e.out.int(len as i64);
    Ok(())
}

fn getrange(e: &mut ReadCall, a: &Args) -> Result {
    let start = int(&a[2])?;
    let end = int(&a[3])?;
    let mut digits = [0; 20];
    let entry = e.store.get(&a[1]);
    let bytes = entry.map(|entry| entry.string(&mut digits).ok_or(error::WRONG_TYPE)).transpose()?.unwrap_or_default();

    // Both ends before the start of the string, and in the wrong order, is empty even where
    // clamping would make it one byte.
    let reversed = start < 0 && end < 0 && start > end;
    let absolute_end = if end < 0 { end.saturating_add(bytes.len() as i64).max(0) } else { end };
    match index_range(start, absolute_end, bytes.len()) {
        Some((first, last)) if !reversed => match bytes.as_flat() {
            Some(flat) if last - first < SHARED_BYTES_MIN => e.out.bulk(&flat[first..last + 1]),
            Some(_) | None => {
                let string = entry.and_then(long_string).expect("a string of this length lies outside its entry");
                e.reply_long(&string, first..last + 1);
            }
        },
        _ => e.out.bulk(b""),
    }
    Ok(())
}

fn mget(e: &mut ReadCall, a: &Args) -> Result {
    e.out.array(a.len() - 1);
    for at in 1..a.len() {
        e.store.prefetch_ahead(a, at, 1);
        let has_replied = reply_if_string(e, &a[at]);
        if !has_replied {
            e.out.null();
        }
    }
    Ok(())
}

fn pairs(a: &Args, command: &str) -> Result {
    if a.len().is_multiple_of(2) { Err(Error::arity(command)) } else { Ok(()) }
}

fn set_all(e: &mut WriteCall, a: &Args) {
    for i in (1..a.len()).step_by(2) {
        e.store.prefetch_ahead(a, i, 2);
        e.store.set_string(&a[i], &a[i + 1]);
        e.store.changed(Classes::STRING, "set", &a[i], 1);
    }
}

fn mset(e: &mut WriteCall, a: &Args) -> Result {
    pairs(a, "mset")?;
    set_all(e, a);
    e.out.ok();
    Ok(())
}

/// `MSETEX count key value … [NX | XX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL]`
fn msetex(e: &mut WriteCall, a: &Args) -> Result {
    let end = 2 + 2 * within(&a[1], 1..=i32::MAX.into(), "ERR invalid numkeys value or out of range")? as usize;
    let o = set_options(a, end, false)?;
    if end > a.len() || o.get || o.comparison.is_some() {
        return Err(error::SYNTAX);
    }

    let expiry = o.expiry(e, a, "msetex")?;
    let pairs = || (2..end).step_by(2).map(|i| (&a[i], &a[i + 1]));
    if (o.only_new || o.only_old) && pairs().any(|(key, _)| e.store.exists_to_change(key) != o.only_old) {
        e.out.int(0);
        return Ok(());
    }

    for (key, value) in pairs() {
        e.store.expire_if_due(key);
        e.store.set_string_until(key, value, expiry);
        e.store.changed(Classes::STRING, "set", key, 1);
        if o.time.is_some() {
            e.store.notify(Classes::GENERIC, "expire", key);
        }
    }

    // Replicas may not know this command. The SETs follow the deletions of all keys that had expired.
    let fx = &mut e.store.fx;
    let db = e.store.db;
    for (key, value) in pairs() {
        match expiry {
            Expiry::At(at) => fx.rewrite(db, &[b"SET", key, value, b"PXAT", format_i64(at, &mut [0; 20])]),
            Expiry::Keep => fx.rewrite(db, &[b"SET", key, value, b"KEEPTTL"]),
            Expiry::Clear => fx.rewrite(db, &[b"SET", key, value]),
        }
    }

    e.out.int(1);
    Ok(())
}

fn msetnx(e: &mut WriteCall, a: &Args) -> Result {
    pairs(a, "msetnx")?;
    let any = a.iter_from(1).step_by(2).any(|key| e.store.exists_to_change(key));
    if !any {
        set_all(e, a);
    }
    e.out.int(i64::from(!any));
    Ok(())
}

fn incr(e: &mut WriteCall, a: &Args) -> Result {
    increment(e, &a[1], 1)
}

fn decr(e: &mut WriteCall, a: &Args) -> Result {
    increment(e, &a[1], -1)
}

fn incrby(e: &mut WriteCall, a: &Args) -> Result {
    increment(e, &a[1], int(&a[2])?)
}

fn decrby(e: &mut WriteCall, a: &Args) -> Result {
    let by = int(&a[2])?.checked_neg().ok_or(Error::fixed("ERR decrement would overflow"))?;
    increment(e, &a[1], by)
}

fn increment(e: &mut WriteCall, key: &[u8], by: i64) -> Result {
    let sum = match e.store.get_in_place(key) {
        None => {
            e.store.set_string(key, format_i64(by, &mut [0; 20]));
            by
        }
        Some(mut entry) => {
            let old = parse_counter(entry.get().value())?;
            let sum = old.checked_add(by).ok_or(error::OVERFLOW)?;
            entry.set_int(sum);
            sum
        }
    };

    e.store.changed(Classes::STRING, "incrby", key, 1);
    e.out.int(sum);
    Ok(())
}

/// The integer that a string holds; an error for other strings and other types.
#[inline]
fn parse_counter(value: ValueRef<'_>) -> Result<i64> {
    let refusal = || if matches!(value, ValueRef::Chunked(_)) { error::NOT_INTEGER } else { error::WRONG_TYPE };
    match value.as_elem().ok_or_else(refusal)? {
        Elem::Int(n) => Ok(n),
        Elem::Bytes(bytes) => int(bytes),
    }
}

fn incrbyfloat(e: &mut WriteCall, a: &Args) -> Result {
    let mut digits = [0; 20];
    let old = match e.store.string_to_change(&a[1], &mut digits)? {
        Some(bytes) if bytes.len() > keyspace::chunked::FLAT_MAX => return Err(error::NOT_FLOAT),
        Some(bytes) => LongDouble::parse(&bytes.to_flat()).ok_or(error::NOT_FLOAT)?,
        None => LongDouble::from_i64(0),
    };
    let by = LongDouble::parse(&a[2]).ok_or(error::NOT_FLOAT)?;
    let sum = old.checked_add(by).ok_or(error::NAN_OR_INFINITY)?.text();

    e.store.expire_if_due(&a[1]);
    e.store.set_string_until(&a[1], &sum, Expiry::Keep);
    e.store.changed(Classes::STRING, "incrbyfloat", &a[1], 1);

    // Another machine's floating point may differ, so the result is what is replayed.
    let db = e.store.db;
    e.store.fx.rewrite(db, &[b"SET", &a[1], &sum, b"KEEPTTL"]);
    e.out.bulk(&sum);
    Ok(())
}

/// Cells of the table that LCS may fill, however high `proto-max-bulk-len` is: 4 bytes each.
const LCS_CELLS_MAX: usize = 1 << 28;

fn lcs(e: &mut ReadCall, a: &Args) -> Result {
    // Both keys are read before either is found wrong, and before the options.
    let entries = [&a[1], &a[2]].map(|key| e.store.get(key).map(EntryRef::to_entry));
    let string = |index: usize, digits| {
        entries[index].as_ref().map_or(Some(keyspace::StrRef::default()), |entry| entry.string(digits))
    };
    let [x_digits, y_digits] = &mut [[0; 20]; 2];
    let (x, y) = string(0, x_digits)
        .zip(string(1, y_digits))
        .ok_or(Error::fixed("ERR The specified keys must contain string values"))?;

    let mut want_len = false;
    let mut want_idx = false;
    let mut with_match_len = false;
    let mut min_match_len = 0;
    let mut i = 3;
    while i < a.len() {
        match () {
            () if is(&a[i], "LEN") => want_len = true,
            () if is(&a[i], "IDX") => want_idx = true,
            () if is(&a[i], "WITHMATCHLEN") => with_match_len = true,
            () if is(&a[i], "MINMATCHLEN") && i + 1 < a.len() => {
                min_match_len = int(&a[i + 1])?.max(0) as usize;
                i += 1;
            }
            () => return Err(error::SYNTAX),
        }
        i += 1;
    }

    if want_len && want_idx {
        return Err(Error::fixed("ERR If you want both the length and indexes, please just use IDX."));
    }

    let rows = x.len() + 1;
    let columns = y.len() + 1;
    let cells_max = LCS_CELLS_MAX.min(e.config.proto_max_bulk_len.get() as usize / size_of::<u32>());
    if rows.checked_mul(columns).is_none_or(|cells| cells > cells_max) {
        return Err(Error::fixed("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len"));
    }

    let flat_x = x.to_flat();
    let flat_y = y.to_flat();
    let x = &flat_x[..];
    let y = &flat_y[..];
    let mut table = vec![0u32; rows * columns];
    for i in 1..rows {
        for j in 1..columns {
            table[i * columns + j] = if x[i - 1] == y[j - 1] {
                table[(i - 1) * columns + j - 1] + 1
            } else {
                table[(i - 1) * columns + j].max(table[i * columns + j - 1])
            };
        }
    }

    let total = table[rows * columns - 1] as usize;
    if want_len {
        e.out.int(total as i64);
        return Ok(());
    }

    // Back from the far corner; matches come out last first, as Redis gives them.
    let mut i = x.len();
    let mut j = y.len();
    let mut common = Vec::with_capacity(total);
    let mut matches: Vec<(usize, usize, usize)> = Vec::new();
    while i > 0 && j > 0 {
        if x[i - 1] == y[j - 1] {
            common.push(x[i - 1]);
            match matches.last_mut() {
                Some((start_x, start_y, len)) if *start_x == i && *start_y == j => {
                    *start_x = i - 1;
                    *start_y = j - 1;
                    *len += 1;
                }
                _ => matches.push((i - 1, j - 1, 1)),
            }
            i -= 1;
            j -= 1;
        } else if table[(i - 1) * columns + j] > table[i * columns + j - 1] {
            i -= 1;
        } else {
            j -= 1;
        }
    }

    if !want_idx {
        common.reverse();
        e.out.bulk(&common);
        return Ok(());
    }

    matches.retain(|(_, _, len)| *len >= min_match_len);
    e.out.map(2);
    e.out.bulk(b"matches");
    e.out.array(matches.len());
    for (start_x, start_y, len) in matches {
        e.out.array(2 + usize::from(with_match_len));
        for start in [start_x, start_y] {
            e.out.array(2);
            e.out.int(start as i64);
            e.out.int((start + len - 1) as i64);
        }
        if with_match_len {
            e.out.int(len as i64);
        }
    }

    e.out.bulk(b"len");
    e.out.int(total as i64);
    Ok(())
}
