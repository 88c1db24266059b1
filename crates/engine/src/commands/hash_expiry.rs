//! Hash fields that expire: HEXPIRE and its relatives, HGETEX, HSETEX and HGETDEL.
//!
//! Errors and events are those of Redis 8.8 where Valkey 9 differs. Replicas get only `HSET`, `HDEL`, `HPERSIST` and `HPEXPIREAT` of
//! the fields that changed: all servers with field expiry know these, and none of them depends on the time.

use super::hashes::reply_value;
use super::options::{Unit, int, is, within};
use crate::commands::Handler::{Read, Write};
use crate::commands::{Call, ReadCall, View, WriteCall};
use crate::error::{self, Error, Result};
use crate::store::KeyKind;
use base::kind::Feature;
use base::num::format_i64;
use keyspace::hash::FIELD_EXPIRY_MAX;
use keyspace::{Expiry, HashMut};
use options::notify::Classes;
use resp::Args;
use std::ops::Range;

/// The handlers of this family.
pub const COMMANDS: super::Family = &[
    ("hexpire", Write(|e, a| hexpire(e, a, EX))),
    ("hexpireat", Write(|e, a| hexpire(e, a, EXAT))),
    ("hexpiretime", Read(|e, a| httl(e, a, EXAT))),
    ("hgetdel", Write(hgetdel)),
    ("hgetex", Write(hgetex)),
    ("hpersist", Write(hpersist)),
    ("hpexpire", Write(|e, a| hexpire(e, a, PX))),
    ("hpexpireat", Write(|e, a| hexpire(e, a, PXAT))),
    ("hpexpiretime", Read(|e, a| httl(e, a, PXAT))),
    ("hpttl", Read(|e, a| httl(e, a, PX))),
    ("hsetex", Write(hsetex)),
    ("httl", Read(|e, a| httl(e, a, EX))),
];

const EX: Unit = Unit { ms: 1000, absolute: false };
const PX: Unit = Unit { ms: 1, absolute: false };
const EXAT: Unit = Unit { ms: 1000, absolute: true };
const PXAT: Unit = Unit { ms: 1, absolute: true };

const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;
const NOT_MET: i64 = 0;
const CHANGED: i64 = 1;
const DELETED: i64 = 2;

const NO_FIELDS_WORD: Error = Error::fixed("ERR missing FIELDS argument");

/// What a command does to a field.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    /// It expires at this time, in Unix milliseconds.
    ExpireAt(i64),
    Persist,
    Delete,
}

impl Change {
    /// Parses the time at `at`. One that has passed deletes the field.
    fn parse(e: &Call<impl View>, a: &Args, at: usize, unit: Unit) -> Result<Self> {
        let n = int(a.get(at).ok_or(Error::fixed("ERR missing expire time"))?)?;
        if n < 0 {
            return Err(Error::fixed("ERR invalid expire time, must be >= 0"));
        }
        match unit.moment_ms(n, e.store.now_ms) {
            Some(ms) if ms <= e.store.field_cutoff_ms() => Ok(Change::Delete),
            // A Valkey primary has no limit.
            Some(ms) if ms <= FIELD_EXPIRY_MAX || e.store.from_primary => {
                Ok(Change::ExpireAt(ms.min(FIELD_EXPIRY_MAX)))
            }
            _ => Err(Error::invalid_expire(&String::from_utf8_lossy(&a[0]).to_lowercase())),
        }
    }

    /// Applies the change to a field that exists; false if there is nothing to do.
    fn apply(self, hash: &mut HashMut<'_>, field: &[u8]) -> bool {
        match self {
            Change::ExpireAt(at) => hash.set_expire(field, Some(at)),
            Change::Persist if hash.as_ref().expire_at(field).is_none() => return false,
            Change::Persist => hash.set_expire(field, None),
            Change::Delete => return hash.remove(field),
        }
        true
    }
}

/// Propagates a change of some fields, in place of the request.
pub(super) fn propagate(e: &mut WriteCall, key: &[u8], change: Change, fields: &[&[u8]]) {
    let (time, count) = (&mut [0; 20], &mut [0; 20]);
    let count = format_i64(fields.len() as i64, count);
    let head: &[&[u8]] = match change {
        Change::ExpireAt(at) => &[b"HPEXPIREAT", key, format_i64(at, time), b"FIELDS", count],
        Change::Persist => &[b"HPERSIST", key, b"FIELDS", count],
        Change::Delete => &[b"HDEL", key],
    };
    if change != Change::Delete {
        e.note_newer_command(Feature::FieldExpiry);
    }
    e.store.fx.rewrite(e.store.db, &[head, fields].concat());
}

/// Reports the fields that a command has changed, if any, and deletes the key if it is empty now.
fn finish(e: &mut WriteCall, key: &[u8], change: Change, fields: &[&[u8]]) {
    if fields.is_empty() {
        return;
    }
    let event = match change {
        Change::ExpireAt(_) => "hexpire",
        Change::Persist => "hpersist",
        Change::Delete => "hdel",
    };
    e.store.changed(Classes::HASH, event, key, fields.len() as u64);
    propagate(e, key, change, fields);
    if change == Change::Delete {
        e.store.delete_if_empty(key);
    }
}

/// The arguments at these positions.
fn words<'a>(a: &Args<'a>, at: &Range<usize>) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
    a.iter_from(at.start).take(at.len())
}

/// Checks the `FIELDS count field …` of a command without options, and returns the positions of the fields.
fn only_fields(a: &Args) -> Result<Range<usize>> {
    if !is(&a[2], "FIELDS") {
        return Err(Error::fixed("ERR Mandatory argument FIELDS is missing or not at the right position"));
    }
    if within(&a[3], 1..=i64::MAX, "ERR Number of fields must be a positive integer")? as usize != a.len() - 4 {
        return Err(Error::fixed("ERR The `numfields` parameter must match the number of arguments"));
    }
    Ok(4..a.len())
}

/// The commands whose options may stand before and after the fields. They word their errors differently.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    Expire,
    Get,
    Set,
}

impl Syntax {
    /// Reads the arguments from `at` on, and returns the positions of the fields, with their values if they have any. `option` gets
    /// each other position, and returns how many words it has taken: 0 for a word that it does not know.
    fn parse(self, a: &Args, mut at: usize, mut option: impl FnMut(usize) -> Result<usize>) -> Result<Range<usize>> {
        let mut fields = None;
        while let Some(word) = a.get(at) {
            if !is(word, "FIELDS") {
                match option(at)? {
                    0 => return Err(Error::quoting("ERR unknown argument: ", word, "")),
                    taken => at += taken,
                }
            } else if fields.is_some() {
                return Err(Error::fixed("ERR FIELDS keyword specified multiple times"));
            } else {
                at = fields.insert(self.fields(a, at)?).end;
            }
        }
        fields.ok_or(NO_FIELDS_WORD)
    }

    fn fields(self, a: &Args, at: usize) -> Result<Range<usize>> {
        let count = match self {
            Syntax::Expire if at + 2 >= a.len() => {
                return Err(Error::fixed("ERR FIELDS requires at least numfields and one field argument"));
            }
            Syntax::Expire => {
                within(&a[at + 1], 1..=i32::MAX.into(), "ERR Parameter `numFields` should be greater than 0")?
            }
            Syntax::Get | Syntax::Set => {
                let count =
                    a.get(at + 1).ok_or_else(|| Error::arity(if self == Syntax::Get { "hgetex" } else { "hsetex" }))?;
                within(count, 1..=i32::MAX.into(), "ERR invalid number of fields")?
            }
        };
        let end = at + 2 + count as usize * if self == Syntax::Set { 2 } else { 1 };
        if end > a.len() { Err(Error::fixed("ERR wrong number of arguments")) } else { Ok(at + 2..end) }
    }
}

fn httl(e: &mut ReadCall, a: &Args, unit: Unit) -> Result {
    let since = if unit.absolute { 0 } else { e.store.now_ms };
    let hash = e.store.hash_value(&a[1])?;
    let fields = words(a, &only_fields(a)?);
    e.out.array(fields.len());
    for field in fields {
        e.out.int(match hash.and_then(|hash| hash.expiry(field)) {
            None => NO_FIELD,
            Some(None) => NO_EXPIRY,
            Some(Some(at)) => (at - since + unit.ms - 1) / unit.ms,
        });
    }
    Ok(())
}

/// Changes each field at `fields` whose present expiry is `allowed`, and replies with a code for each.
fn change_each(
    e: &mut WriteCall,
    a: &Args,
    fields: &Range<usize>,
    change: Change,
    allowed: impl Fn(Option<i64>) -> bool,
) -> Result {
    let (out, mut changed) = (&mut *e.out, Vec::new());
    out.array(fields.len());
    let found = e.store.change_hash(&a[1], words(a, fields), |hash| {
        for field in words(a, fields) {
            out.int(if !hash.as_ref().contains(field) {
                NO_FIELD
            } else if !allowed(hash.as_ref().expire_at(field)) {
                NOT_MET
            } else if change.apply(hash, field) {
                changed.push(field);
                if change == Change::Delete { DELETED } else { CHANGED }
            } else {
                NO_EXPIRY
            });
        }
    })?;
    if found.is_none() {
        words(a, fields).for_each(|_| out.int(NO_FIELD));
    }
    finish(e, &a[1], change, &changed);
    Ok(())
}

fn hpersist(e: &mut WriteCall, a: &Args) -> Result {
    e.store.holds(&a[1], KeyKind::Hash)?;
    change_each(e, a, &only_fields(a)?, Change::Persist, |_| true)
}

/// `HEXPIRE key time [NX | XX | GT | LT] FIELDS count field …`
fn hexpire(e: &mut WriteCall, a: &Args, unit: Unit) -> Result {
    e.store.holds(&a[1], KeyKind::Hash)?;
    let change = Change::parse(e, a, 2, unit)?;
    let mut given = [false; 4];
    let fields = Syntax::Expire.parse(a, 3, |at| {
        let Some(i) = ["NX", "XX", "GT", "LT"].iter().position(|name| is(&a[at], name)) else { return Ok(0) };
        given[i] = true;
        // Valkey also takes XX together with GT or LT, and passes that on to its replicas.
        let [nx, xx, gt, lt] = given;
        let contradicts = (nx && (xx || gt || lt)) || (gt && lt);
        if contradicts { Err(Error::fixed("ERR Multiple condition flags specified")) } else { Ok(1) }
    })?;
    let [nx, xx, gt, lt] = given;
    let new = if let Change::ExpireAt(at) = change { at } else { i64::MIN };
    change_each(e, a, &fields, change, |old| match old {
        Some(old) => !nx && (!gt || new > old) && (!lt || new < old),
        None => !xx && !gt,
    })
}

/// Replies with the value of each field at `fields`, and then changes it.
fn get_each(e: &mut WriteCall, a: &Args, fields: &Range<usize>, change: Option<Change>) -> Result {
    let (out, mut changed) = (&mut *e.out, Vec::new());
    out.array(fields.len());
    let found = e.store.change_hash(&a[1], words(a, fields), |hash| {
        for field in words(a, fields) {
            let value = hash.as_ref().get(field);
            reply_value(out, value);
            if value.is_some() && change.is_some_and(|change| change.apply(hash, field)) {
                changed.push(field);
            }
        }
    })?;
    if found.is_none() {
        words(a, fields).for_each(|_| out.null());
    }
    if let Some(change) = change {
        finish(e, &a[1], change, &changed);
    }
    Ok(())
}

fn hgetdel(e: &mut WriteCall, a: &Args) -> Result {
    e.store.holds(&a[1], KeyKind::Hash)?;
    get_each(e, a, &only_fields(a)?, Some(Change::Delete))
}

/// `HGETEX key [EX s | PX ms | EXAT s | PXAT ms | PERSIST] FIELDS count field …`
fn hgetex(e: &mut WriteCall, a: &Args) -> Result {
    e.store.holds(&a[1], KeyKind::Hash)?;
    let mut change = None;
    let fields = Syntax::Get.parse(a, 2, |at| {
        let unit = Unit::of_word(&a[at]);
        if unit.is_none() && !is(&a[at], "PERSIST") {
            return Ok(0);
        }
        if change.is_some() {
            return Err(Error::fixed("ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified"));
        }
        change = Some(unit.map_or(Ok(Change::Persist), |unit| Change::parse(e, a, at + 1, unit))?);
        Ok(1 + usize::from(unit.is_some()))
    })?;
    get_each(e, a, &fields, change)
}

/// The options of HSETEX.
#[derive(Default)]
struct SetOptions {
    /// XX or NX, which only Valkey has.
    key_exists: Option<bool>,
    /// FXX or FNX.
    fields_exist: Option<bool>,
    keep_ttl: bool,
    change: Option<Change>,
    /// The positions of the fields and values.
    pairs: Range<usize>,
}

impl SetOptions {
    fn parse(e: &Call<impl View>, a: &Args) -> Result<Self> {
        // Valkey takes an option twice, and passes that on.
        let strict = !e.store.from_primary;
        let mut o = Self::default();
        let pairs = Syntax::Set.parse(a, 2, |at| {
            let word = &a[at];
            let unit = Unit::of_word(word);
            if unit.is_some() || is(word, "KEEPTTL") {
                if strict && (o.keep_ttl || o.change.is_some()) {
                    return Err(Error::fixed(
                        "ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified",
                    ));
                }
                o.keep_ttl = unit.is_none();
                if let Some(unit) = unit {
                    o.change = Some(Change::parse(e, a, at + 1, unit)?);
                    return Ok(2);
                }
            } else if is(word, "FXX") || is(word, "FNX") {
                if o.fields_exist.replace(is(word, "FXX")).is_some() && strict {
                    return Err(Error::fixed("ERR Only one of FXX or FNX arguments can be specified"));
                }
            } else if is(word, "XX") || is(word, "NX") {
                if o.key_exists.replace(is(word, "XX")) == Some(is(word, "NX")) {
                    return Err(error::SYNTAX);
                }
            } else {
                return Ok(0);
            }
            Ok(1)
        })?;
        Ok(Self { pairs, ..o })
    }
}

/// `HSETEX key [NX | XX] [FNX | FXX] [EX s | PX ms | EXAT s | PXAT ms | KEEPTTL] FIELDS count field value …`
fn hsetex(e: &mut WriteCall, a: &Args) -> Result {
    let (key, o) = (&a[1], SetOptions::parse(e, a)?);
    let fields = || words(a, &o.pairs).step_by(2);
    if o.key_exists.is_some() || o.fields_exist.is_some() {
        let present =
            e.store.change_hash(key, fields(), |hash| fields().filter(|f| hash.as_ref().contains(f)).count())?;
        let fields_fit = o.fields_exist.is_none_or(|all| present.unwrap_or(0) == if all { fields().len() } else { 0 });
        if !fields_fit || o.key_exists == Some(present.is_none()) {
            e.out.int(0);
            return Ok(());
        }
    }
    let expiry = match o.change {
        Some(Change::ExpireAt(at)) => Expiry::At(at),
        None if o.keep_ttl => Expiry::Keep,
        Some(Change::Persist | Change::Delete) | None => Expiry::Clear,
    };
    let (limits, deletes, mut kept) = (e.store.limits, o.change == Some(Change::Delete), Vec::new());
    e.store.change_or_create_hash(key, fields(), |hash| {
        for (field, value) in fields().zip(a.iter_from(o.pairs.start + 1).step_by(2)) {
            if deletes {
                hash.remove(field);
            } else if !hash.insert_until(field, value, expiry, &limits) && o.keep_ttl {
                kept.extend(hash.as_ref().expire_at(field).map(|at| (field, at)));
            }
        }
    })?;
    e.out.int(1);
    if deletes {
        e.store.notify(Classes::HASH, "hset", key);
        finish(e, key, Change::Delete, &fields().collect::<Vec<_>>());
        return Ok(());
    }
    e.store.changed(Classes::HASH, "hset", key, fields().len() as u64);
    if o.change.is_some() {
        e.store.notify(Classes::HASH, "hexpire", key);
    }
    if e.store.propagation.is_read() {
        e.store.fx.rewrite(e.store.db, &[b"HSET", key].into_iter().chain(words(a, &o.pairs)).collect::<Vec<_>>());
        if let Some(change) = o.change {
            propagate(e, key, change, &fields().collect::<Vec<_>>());
        }
        kept.into_iter().for_each(|(field, at)| propagate(e, key, Change::ExpireAt(at), &[field]));
    }
    Ok(())
}
