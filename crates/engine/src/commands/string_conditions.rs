//! Comparing a string with a value or a digest: the conditions of `SET`, and `DELEX`, `DELIFEQ` and `DIGEST`.
//!
//! Replicas get the outcome, a plain `SET` or `DEL`.

use super::options::is;
use crate::commands::Handler::{Read, Write};
use crate::commands::{ReadCall, WriteCall};
use crate::error::{Error, Result};
use crate::store::Lookup;
use keyspace::StrRef;
use options::notify::Classes;
use resp::Args;
use xxhash_rust::xxh3::Xxh3Default;

/// The handlers of this family.
pub const COMMANDS: super::Family = &[("delex", Write(delex)), ("delifeq", Write(delifeq)), ("digest", Read(digest))];

/// How many hexadecimal digits a digest has.
const DIGEST_LEN: usize = 16;

/// A condition on the string under a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    DigestEqual,
    DigestNotEqual,
}

impl Comparison {
    pub(crate) fn of_word(word: &[u8]) -> Option<Self> {
        match () {
            () if is(word, "IFEQ") => Some(Self::Equal),
            () if is(word, "IFNE") => Some(Self::NotEqual),
            () if is(word, "IFDEQ") => Some(Self::DigestEqual),
            () if is(word, "IFDNE") => Some(Self::DigestNotEqual),
            () => None,
        }
    }

    /// Whether the condition holds. A missing key differs from everything; another type is an error.
    pub(super) fn holds(self, e: &mut WriteCall, key: &[u8], operand: &[u8]) -> Result<bool> {
        let digits = &mut [0; 20];
        let is_equal = match (e.store.string_to_change(key, digits)?, self) {
            (None, _) => false,
            (Some(string), Self::Equal | Self::NotEqual) => string == operand,
            (Some(_), Self::DigestEqual | Self::DigestNotEqual) if operand.len() != DIGEST_LEN => {
                return Err(Error::fixed("ERR must be exactly 16 hexadecimal characters"));
            }
            (Some(string), Self::DigestEqual | Self::DigestNotEqual) => is(operand, &digest_of(string)),
        };
        Ok(is_equal == matches!(self, Self::Equal | Self::DigestEqual))
    }
}

/// XXH3 with 64 bits, which clients also compute by themselves.
fn digest_of(string: StrRef<'_>) -> String {
    let mut hasher = Xxh3Default::new();
    string.all().for_each(|piece| hasher.update(piece));
    format!("{:0DIGEST_LEN$x}", hasher.digest())
}

fn digest(e: &mut ReadCall, a: &Args) -> Result {
    match e.store.string(&a[1], &mut [0; 20])? {
        Some(string) => e.out.bulk(digest_of(string).as_bytes()),
        None => e.out.null(),
    }
    Ok(())
}

fn delete_if(e: &mut WriteCall, key: &[u8], is_wanted: bool) {
    let deleted = is_wanted && e.store.delete(key);
    if deleted {
        e.store.changed(Classes::GENERIC, "del", key, 1);
        e.store.fx.rewrite(e.store.db, &[b"DEL", key]);
    }
    e.out.int(deleted.into());
}

fn delifeq(e: &mut WriteCall, a: &Args) -> Result {
    let is_equal = Comparison::Equal.holds(e, &a[1], &a[2])?;
    delete_if(e, &a[1], is_equal);
    Ok(())
}

/// `DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]`
fn delex(e: &mut WriteCall, a: &Args) -> Result {
    let key = &a[1];
    let is_wanted = match a.len() {
        2 => true,
        4 => match e.store.lookup(key, Lookup::NoEffects).map(|entry| entry.string(&mut [0; 20]).is_some()) {
            None => false,
            Some(false) => return Err(Error::fixed("ERR Key should be of string type if conditions are specified")),
            Some(true) => Comparison::of_word(&a[2])
                .ok_or(Error::fixed("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE"))?
                .holds(e, key, &a[3])?,
        },
        _ => return Err(Error::arity("delex")),
    };
    delete_if(e, key, is_wanted);
    Ok(())
}
