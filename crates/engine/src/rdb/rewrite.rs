//! Writes a snapshot as the commands that create it: the base of an AOF without an RDB preamble.
//!
//! ```text
//! [PING shared]   [PING deviation]   [PING note …]   FUNCTION LOAD source …   ( SELECT db   ( the value's commands   [PEXPIREAT key ms] ) … ) …   [SELECT db   PING record]
//! ```
//!
//! A member of a commit quorum ends with its record, in the database that the replication stream has selected.
//!
//! Each type lists its commands in [`crate::store::types`]; here its items are joined, 64 to a command as in Redis.
//!
//! Limits: the snapshot releases a value only when all of it is written, while the RDB writer releases a big one part by part.

use crate::rdb::payload::Format;
use crate::rdb::{Position, SaveOptions};
use crate::store::types::{Commands, DataType, Written, with_type};
use base::slots::SlotSet;
use keyspace::{EntryRef, Snapshot, ValueRef};
use options::values::RdbDialect;
use persist::{Sink, SinkError};
use resp::Out;

/// The most items in one command.
const ITEMS_MAX: usize = 64;
/// Bytes that are collected before the sink gets them. A command takes no more items once it is this long.
const BUFFER_LEN: usize = 64 << 10;
/// A larger stream moves as commands, because both ends hold a payload in memory beside its value.
const PAYLOAD_BYTES_MAX: usize = 64 << 20;

/// Writes all that a snapshot holds, and the function libraries of `options`, as commands in RESP.
///
/// # Errors
/// The sink failed, or the save was cancelled through the ticket in `options`.
pub fn write_commands(snapshot: Snapshot, sink: &mut dyn Sink, options: &SaveOptions) -> Result<(), SinkError> {
    let mut out = Encoder { sink, buffer: Out::default(), open: None, open_words: Out::default() };
    if let Some(record) = &options.shared {
        out.command(&[b"PING", record])?;
    }
    if options.deviation != 0 {
        out.command(&[b"PING", &crate::store::deviation::record(options.deviation)])?;
    }
    options.notes.iter().try_for_each(|note| out.command(&[b"PING", &note.encode()]))?;
    options.functions.iter().try_for_each(|source| out.command(&[b"FUNCTION", b"LOAD", source]))?;
    let mut entries = snapshot.into_entries();
    let (mut keys, mut digits) = (0, itoa::Buffer::new());
    while let Some(db) = entries.next_db() {
        out.command(&[b"SELECT", digits.format(db.number).as_bytes()])?;
        while let Some(entry) = entries.next_entry() {
            out.entry(entry)?;
            keys += 1;
            options.after_key(keys)?;
        }
    }
    if let Some(Position { db, quorum: Some(record), ancestry, .. }) = &options.replication {
        out.command(&[b"SELECT", digits.format(*db).as_bytes()])?;
        out.command(&[b"PING", record.as_bytes()])?;
        if let Some(ancestry) = ancestry {
            out.command(&[b"PING", ancestry.as_bytes()])?;
        }
    }
    out.flush_from(1)
}

/// Writes the keys of some slots as commands in RESP. The snapshot is ordered by slot, so the other keys are not looked at.
///
/// # Errors
/// The sink failed.
pub fn write_slots(
    snapshot: Snapshot,
    slots: &SlotSet,
    sink: &mut dyn Sink,
    options: &SaveOptions,
) -> Result<(), SinkError> {
    let mut out = Encoder { sink, buffer: Out::default(), open: None, open_words: Out::default() };
    let mut keys = 0;
    for db in snapshot.dbs() {
        // The target may have fewer databases, so only one with such keys is selected.
        let mut select = Some(db.number.to_string());
        db.try_each_in_slots(slots, |entry| {
            select.take().map_or(Ok(()), |db| out.command(&[b"SELECT", db.as_bytes()]))?;
            out.moved_entry(entry)?;
            keys += 1;
            options.after_key(keys)
        })?;
    }
    out.flush_from(1)
}

/// Writes the commands that create one key.
///
/// # Errors
/// The sink failed.
pub fn write_entry(entry: EntryRef<'_>, sink: &mut dyn Sink) -> Result<(), SinkError> {
    let mut out = Encoder { sink, buffer: Out::default(), open: None, open_words: Out::default() };
    out.entry(entry)?;
    out.flush_from(1)
}

/// A command that can take more items.
struct Open {
    name: &'static str,
    items: usize,
    words: usize,
}

struct Encoder<'a> {
    sink: &'a mut dyn Sink,
    buffer: Out,
    open: Option<Open>,
    /// The encoded words of the open command, whose header is not known yet.
    open_words: Out,
}

impl Encoder<'_> {
    /// The commands that create a key.
    fn entry(&mut self, entry: EntryRef<'_>) -> Written {
        with_type!(entry, value => value.rewrite(entry.key(), self))?;
        self.close()?;
        self.expiry(entry)
    }

    /// The same for a key that moves to another shard. Only a payload has the idle times of a stream's consumers.
    fn moved_entry(&mut self, entry: EntryRef<'_>) -> Written {
        let ValueRef::Stream(stream) = entry.value() else { return self.entry(entry) };
        let has_consumers = stream.groups().iter().any(|group| group.consumers().iter().next().is_some());
        if !has_consumers || entry.memory_usage() > PAYLOAD_BYTES_MAX {
            return self.entry(entry);
        }

        // The target is Rekindle or Valkey, and both read Valkey's dialect.
        let format = Format { dialect: RdbDialect::Valkey, compress: false };
        let Ok(payload) = format.payload(entry) else { return self.entry(entry) };
        self.command(&[b"RESTORE", entry.key(), b"0", &payload])?;
        self.expiry(entry)
    }

    fn expiry(&mut self, entry: EntryRef<'_>) -> Written {
        let Some(at) = entry.expire_at() else { return Ok(()) };
        self.command(&[b"PEXPIREAT", entry.key(), itoa::Buffer::new().format(at).as_bytes()])
    }

    /// Ends the open command, if there is one.
    fn close(&mut self) -> Written {
        let Some(open) = self.open.take() else { return Ok(()) };
        self.buffer.array(open.words);
        self.buffer.buf.append(&mut self.open_words.buf);
        self.flush_from(BUFFER_LEN)
    }

    /// Empties the buffer into the sink if it has at least `len` bytes.
    fn flush_from(&mut self, len: usize) -> Written {
        if self.buffer.buf.len() >= len {
            self.sink.write(&self.buffer.buf)?;
            self.buffer.buf.clear();
        }
        Ok(())
    }
}

impl Commands for Encoder<'_> {
    fn command(&mut self, words: &[&[u8]]) -> Written {
        self.close()?;
        self.buffer.array(words.len());
        for word in words {
            if word.len() < BUFFER_LEN {
                self.buffer.bulk(word);
            } else {
                // A string may have hundreds of megabytes, so it is not copied.
                self.buffer.raw(format!("${}\r\n", word.len()).as_bytes());
                self.flush_from(1)?;
                self.sink.write(word)?;
                self.buffer.raw(b"\r\n");
            }
        }
        self.flush_from(BUFFER_LEN)
    }

    fn item(&mut self, name: &'static str, key: &[u8], item: &[&[u8]]) -> Written {
        // A command of its own does not copy a long word.
        if item.iter().any(|word| word.len() >= BUFFER_LEN) {
            return self.command(&[&[name.as_bytes(), key], item].concat());
        }
        let is_long = self.open_words.buf.len() >= BUFFER_LEN;
        if self.open.as_ref().is_some_and(|open| open.name != name || open.items == ITEMS_MAX || is_long) {
            self.close()?;
        }
        let open = self.open.get_or_insert_with(|| {
            self.open_words.bulk(name.as_bytes());
            self.open_words.bulk(key);
            Open { name, items: 0, words: 2 }
        });
        open.items += 1;
        open.words += item.len();
        item.iter().for_each(|word| self.open_words.bulk(word));
        Ok(())
    }
}
