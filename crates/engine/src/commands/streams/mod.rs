//! Streams.
//!
//! What depends on the time or on where nodes end is replicated as what happened:
//!
//! ```text
//! XADD k * …                        XADD k 1700000000000-0 …
//! XADD, XTRIM with ~                the same with = and the threshold that was reached
//! XREADGROUP, XCLAIM, XAUTOCLAIM    XCLAIM for each pending entry, XGROUP SETID, XGROUP CREATECONSUMER (see `effects.rs`)
//! XDELEX, XACKDEL, DELREF, ACKED    XACK, XDEL, XTRIM (see `delete.rs`)
//! XADD … IDMP                       XADD and XIDMPRECORD
//! ```
//!
//! As in Redis, a change to a group is not a change to the key for `WATCH` and for client-side caching.

mod claim;
mod delete;
mod effects;
mod groups;
mod idempotence;
mod ids;
mod info;
mod read;
mod write;

use super::bulk_elem;
use crate::commands::Handler::{Read, ReadOrWait, Write, WriteOrWait};
use crate::error::{Error, Result, up_to_zero};
use crate::store::{Reader, Store};
use keyspace::stream::{Group, Log, StreamEntry};
use resp::Out;

/// The handlers of this family.
pub const COMMANDS: super::Family = &[
    ("xack", Write(claim::xack)),
    ("xackdel", Write(delete::xackdel)),
    ("xadd", Write(write::xadd)),
    ("xautoclaim", Write(claim::xautoclaim)),
    ("xcfgset", Write(idempotence::xcfgset)),
    ("xclaim", Write(claim::xclaim)),
    ("xdel", Write(write::xdel)),
    ("xdelex", Write(delete::xdelex)),
    ("xgroup|create", Write(groups::create)),
    ("xgroup|createconsumer", Write(groups::create_consumer)),
    ("xgroup|delconsumer", Write(groups::delete_consumer)),
    ("xgroup|destroy", Write(groups::destroy)),
    ("xgroup|help", Read(groups::help)),
    ("xgroup|setid", Write(groups::set_id)),
    ("xidmprecord", Write(idempotence::xidmprecord)),
    ("xinfo|consumers", Read(info::consumers)),
    ("xinfo|groups", Read(info::groups)),
    ("xinfo|help", Read(info::help)),
    ("xinfo|stream", Read(info::stream)),
    ("xlen", Read(read::xlen)),
    ("xnack", Write(claim::xnack)),
    ("xpending", Read(info::xpending)),
    ("xrange", Read(read::xrange)),
    ("xread", ReadOrWait(read::xread)),
    ("xreadgroup", WriteOrWait(read::xreadgroup)),
    ("xrevrange", Read(read::xrevrange)),
    ("xsetid", Write(write::xsetid)),
    ("xtrim", Write(write::xtrim)),
];

#[inline]
fn reply_entry(out: &mut Out, entry: StreamEntry<'_>) {
    out.array(2);
    reply_id_and_fields(out, entry);
}

#[inline]
fn reply_id_and_fields(out: &mut Out, entry: StreamEntry<'_>) {
    out.bulk(&entry.id.text());
    out.array(2 * entry.fields().len());
    for (name, value) in entry.fields() {
        bulk_elem(out, name);
        bulk_elem(out, value);
    }
}

/// Replies with an array of items whose number is not known beforehand.
#[inline]
fn reply_each<T>(out: &mut Out, items: impl Iterator<Item = T>, mut reply: impl FnMut(&mut Out, T)) {
    out.counted(Out::array, |out| {
        items.fold(0, |count, item| {
            reply(out, item);
            count + 1
        })
    });
}

/// A count of which 0 and less mean no limit.
fn limit(count: i64) -> usize {
    if count > 0 { count as usize } else { usize::MAX }
}

fn no_key_or_group(key: &[u8], group: &[u8], suffix: &str) -> Error {
    Error::new(
        [
            b"NOGROUP No such key '",
            up_to_zero(key),
            b"' or consumer group '",
            up_to_zero(group),
            b"'",
            suffix.as_bytes(),
        ]
        .concat(),
    )
}

fn no_group(key: &[u8], group: &[u8]) -> Error {
    Error::new(
        [b"NOGROUP No such consumer group '", up_to_zero(group), b"' for key name '", up_to_zero(key), b"'"].concat(),
    )
}

/// A group, if it and its key exist. The lookup counts as a read.
fn find_group<'a>(store: &'a mut Reader, key: &[u8], name: &[u8]) -> Result<Option<&'a Group>> {
    Ok(store.stream(key)?.and_then(|stream| stream.groups().get(name)))
}

/// A group that must exist, to be changed, and the entries that it reads.
fn group_mut<'a>(store: &'a mut Store, key: &[u8], name: &[u8]) -> Result<(&'a mut Group, &'a Log)> {
    store.stream_mut(key)?.and_then(|stream| stream.group_mut(name)).ok_or_else(|| no_key_or_group(key, name, ""))
}
