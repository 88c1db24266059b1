//! Stream ids in arguments: `5-1`, `5` with a default sequence, `-` and `+`, `(5-1` for an open end, `*` and `5-*` in `XADD`.

use crate::error::{Error, Result, up_to_zero};
use base::num::parse_i64;
use keyspace::stream::StreamId;

const INVALID: Error = Error::fixed("ERR Invalid stream ID specified as stream command argument");
/// The longest text of an id that Redis reads.
const TEXT_MAX: usize = 127;

/// Half of an id. Redis falls back on C's `strtoull`, which takes leading blanks, zeros and a sign.
fn number(text: &[u8]) -> Result<u64> {
    if let Some(n) = parse_i64(text) {
        return u64::try_from(n).map_err(|_| INVALID);
    }
    let text = str::from_utf8(text).map_err(|_| INVALID)?.trim_start_matches([' ', '\t', '\n', '\x0b', '\x0c', '\r']);
    let n = text.parse::<i128>().ok().filter(|n| n.unsigned_abs() <= u64::MAX.into());
    n.map(|n| n as u64).ok_or(INVALID)
}

/// The milliseconds of an id, and the text of its sequence if it has one.
fn split(arg: &[u8]) -> Result<(u64, Option<&[u8]>)> {
    if arg.len() > TEXT_MAX {
        return Err(INVALID);
    }
    let mut halves = up_to_zero(arg).splitn(2, |byte| *byte == b'-');
    Ok((number(halves.next().unwrap_or_default())?, halves.next()))
}

fn numeric(arg: &[u8], default_seq: u64) -> Result<StreamId> {
    let (ms, seq) = split(arg)?;
    Ok(StreamId { ms, seq: seq.map_or(Ok(default_seq), number)? })
}

/// An id in numbers; a missing sequence is 0.
pub(super) fn exact(arg: &[u8]) -> Result<StreamId> {
    numeric(arg, 0)
}

/// [`exact`] for each word.
pub(super) fn all_exact(words: &[&[u8]]) -> Result<Vec<StreamId>> {
    words.iter().map(|word| exact(word)).collect()
}

/// An id in numbers, or `-` or `+`.
pub(super) fn bound(arg: &[u8], default_seq: u64) -> Result<StreamId> {
    match arg {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        _ => numeric(arg, default_seq),
    }
}

/// The first id in a range.
pub(super) fn start(arg: &[u8]) -> Result<StreamId> {
    match arg.strip_prefix(b"(") {
        Some(open) => numeric(open, 0)?.successor().ok_or(Error::fixed("ERR invalid start ID for the interval")),
        None => bound(arg, 0),
    }
}

/// The last id in a range.
pub(super) fn end(arg: &[u8]) -> Result<StreamId> {
    match arg.strip_prefix(b"(") {
        Some(open) => numeric(open, u64::MAX)?.predecessor().ok_or(Error::fixed("ERR invalid end ID for the interval")),
        None => bound(arg, u64::MAX),
    }
}

/// The id that `XADD` is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NewId {
    /// `*`.
    Auto,
    /// `ms-*`.
    AutoSeq(u64),
    Given(StreamId),
}

impl NewId {
    pub(super) fn parse(arg: &[u8]) -> Result<NewId> {
        if arg == b"*" {
            return Ok(NewId::Auto);
        }
        Ok(match split(arg)? {
            (ms, Some(b"*")) => NewId::AutoSeq(ms),
            (ms, seq) => NewId::Given(StreamId { ms, seq: seq.map_or(Ok(0), number)? }),
        })
    }

    /// The id that it stands for in a stream whose last id is `last`.
    pub(super) fn resolve(self, last: StreamId, now_ms: i64) -> Result<StreamId> {
        let exhausted = Error::fixed("ERR The stream has exhausted the last possible ID, unable to add more items");
        let next = last.successor().ok_or(exhausted)?;
        let id = match self {
            NewId::Auto => next.max(StreamId { ms: now_ms.max(0) as u64, seq: 0 }),
            NewId::AutoSeq(ms) if ms == next.ms => next,
            NewId::AutoSeq(ms) => StreamId { ms, seq: 0 },
            NewId::Given(id) => id,
        };
        if id < next {
            return Err(Error::fixed(
                "ERR The ID specified in XADD is equal or smaller than the target stream top item",
            ));
        }
        Ok(id)
    }
}
