//! Keys as the commands that write them. Each write replaces its key as a whole or leaves it alone, so it can be sent again
//! after any error.

use base::slots::{Slot, slot_of};
use client::reply::Redirection;
use keyspace::{EntryRef, StrRef, ValueRef};
use options::values::RdbDialect;
use resp::encode_command;

/// A larger value goes in many commands, since one `RESTORE` would stall the target, and may exceed its
/// `proto-max-bulk-len`.
const PAYLOAD_BYTES_MAX: usize = 512 << 10;
/// A larger stream goes in many commands, and a smaller one in one `RESTORE` if the target takes such a payload.
/// Commands cannot set when a consumer was last seen.
pub const STREAM_BYTES_MAX: usize = 128 << 20;

/// The commands for one key.
#[derive(Debug)]
pub struct Write {
    key: Box<[u8]>,
    bytes: Vec<u8>,
    /// Where each command but the last ends.
    ends: Vec<usize>,
    /// Where a cluster has sent the write.
    pub redirection: Option<Redirection>,
}

impl Write {
    /// The command `name key args…`.
    pub fn command(name: &str, key: &[u8], args: &[&[u8]]) -> Self {
        let (mut bytes, words) = (Vec::new(), [&[name.as_bytes(), key], args].concat());
        encode_command(&mut bytes, words.into_iter());
        Self { key: key.into(), bytes, ends: Vec::new(), redirection: None }
    }

    pub fn deletion(key: &[u8]) -> Self {
        Self::command("UNLINK", key, &[])
    }

    /// Makes the key what the entry is, on a server that reads this dialect. A stream above `stream_bytes_max` goes in
    /// commands.
    pub fn of(entry: EntryRef<'_>, dialect: RdbDialect, stream_bytes_max: usize) -> Self {
        if fits_payload(entry, stream_bytes_max)
            && let Ok(payload) = engine::commands::dump::payload(entry, dialect)
        {
            let at_ms = entry.expire_at().unwrap_or(0).to_string();
            return Self::command("RESTORE", entry.key(), &[at_ms.as_bytes(), &payload, b"REPLACE", b"ABSTTL"]);
        }
        let mut write = Self::deletion(entry.key());
        let mut end = write.bytes.len();
        engine::rdb::rewrite::write_entry(entry, &mut write.bytes).expect("a vector takes all bytes");
        while end < write.bytes.len() {
            write.ends.push(end);
            let command = resp::parse_value(&write.bytes[end..]).ok().flatten();
            end += command.expect("the engine writes whole commands").1;
        }
        write
    }

    /// Creates the key, unless it exists. That takes one command whatever the size, since a client may create the key at any time.
    pub fn addition(entry: EntryRef<'_>, dialect: RdbDialect) -> Option<Self> {
        let payload = engine::commands::dump::payload(entry, dialect).ok()?;
        let at_ms = entry.expire_at().unwrap_or(0).to_string();
        Some(Self::command("RESTORE", entry.key(), &[at_ms.as_bytes(), &payload, b"ABSTTL"]))
    }

    pub fn key(&self) -> &[u8] {
        &self.key
    }

    pub fn slot(&self) -> Slot {
        slot_of(&self.key)
    }

    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub fn is_asking(&self) -> bool {
        self.redirection.as_ref().is_some_and(|redirection| redirection.is_asking)
    }

    pub fn commands(&self) -> impl Iterator<Item = &[u8]> {
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        let ends = self.ends.iter().copied().chain([self.bytes.len()]);
        starts.zip(ends).map(|(start, end)| &self.bytes[start..end])
    }
}

/// Whether the key goes in one short `RESTORE`, which is within the limits of any server.
pub fn is_small(entry: EntryRef<'_>) -> bool {
    fits_payload(entry, PAYLOAD_BYTES_MAX)
}

fn fits_payload(entry: EntryRef<'_>, stream_bytes_max: usize) -> bool {
    // Redis and Valkey have different payloads for fields that expire, and the same commands.
    if matches!(entry.value(), ValueRef::Hash(hash) if hash.expiry_bound().is_some()) {
        return false;
    }
    // The zeros in a sparse string take no memory.
    let bytes = entry.memory_usage().max(entry.string(&mut [0; 20]).map_or(0, StrRef::len));
    bytes <= if matches!(entry.value(), ValueRef::Stream(_)) { stream_bytes_max } else { PAYLOAD_BYTES_MAX }
}
