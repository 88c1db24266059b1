//! Writes a snapshot as an RDB file, entry by entry, on any thread.

use super::dialect::is_disputed_stream;
use super::{
    ACCESS_MASK, AUX_APPENDED, AUX_CHECKED, AUX_DEVIATION, AUX_OPEN_SLOTS, AUX_SHARED, AccessKind, Audience,
    CancelToken, Layout, Position, access_kind, delay,
};
use crate::notes::{self, Notes};
use crate::rdb::quorum::{AUX_ANCESTRY, AUX_RECORD};
use crate::scripts::Functions;
use crate::store::Store;
use crate::store::types::{DataType, with_type};
use base::slots::SlotSet;
use keyspace::list::ChunkRef;
use keyspace::{Element, EntryRef, Snapshot, ValueDrain};
use options::Config;
use options::values::RdbCompression;
use persist::SinkError;
use persist::visitor::KeyMeta;
use persist::writer::{Sink, Writer, WriterOptions};
use std::sync::Arc;

/// How data is written.
#[derive(Debug, Clone)]
pub struct SaveOptions {
    /// The file is the base of an append-only file.
    pub is_aof_base: bool,
    /// The append-only file holds this data too, and will hold what follows.
    pub(crate) is_appended: bool,
    /// `rdb-save-incremental-fsync`.
    pub syncs_incrementally: bool,
    /// `rdbcompression`.
    pub compress: bool,
    /// `rdbchecksum`.
    pub checksum: bool,
    /// Whose format is written where servers differ.
    pub audience: Audience,
    /// What names the data, for a partial resync after a restart and for replicas of replicas.
    pub replication: Option<Position>,
    /// The time of day, Unix milliseconds.
    now_ms: i64,
    /// Memory in use, bytes, for the file's header.
    used_memory: usize,
    /// Whether accesses are kept as frequencies, seconds, or not written.
    access: AccessKind,
    /// `lfu-decay-time`, minutes.
    decay_minutes: i64,
    /// `rdb-key-save-delay`: microseconds of sleep after each key; negative: one microsecond after each so many keys.
    key_delay: i64,
    /// By which whoever asked for the save can end it.
    pub cancel: Option<Arc<CancelToken>>,
    /// The sources of the libraries of functions.
    pub(crate) functions: Vec<Box<[u8]>>,
    /// The record of the users and options that the group shares.
    pub shared: Option<Arc<[u8]>>,
    pub(crate) notes: Notes,
    /// The number of the data's deviation.
    pub deviation: u64,
    /// The value of [`AUX_OPEN_SLOTS`].
    open_slots: String,
}

impl SaveOptions {
    /// As the settings say, for a save of this data now, with so many bytes of memory in use.
    pub(crate) fn new(config: &Config, store: &Store, functions: &Functions, used_memory: usize) -> Self {
        Self {
            functions: functions.texts(),
            is_aof_base: false,
            is_appended: false,
            syncs_incrementally: config.rdb_save_incremental_fsync,
            compress: config.rdbcompression != RdbCompression::No,
            checksum: config.rdbchecksum,
            audience: config.rdb_dialect.into(),
            replication: None,
            now_ms: store.now_ms,
            used_memory,
            access: access_kind(config.maxmemory_policy),
            decay_minutes: config.lfu_decay_time.get(),
            key_delay: config.rdb_key_save_delay.get(),
            cancel: None,
            shared: None,
            notes: Notes::default(),
            deviation: store.deviation.for_snapshot(),
            open_slots: String::new(),
        }
    }

    /// The libraries of functions are not written.
    pub fn leave_functions_out(&mut self) {
        self.functions.clear();
    }

    /// The data goes to a replica, which inherits the open slots with it.
    pub fn add_open_slots(&mut self, list: &str) {
        self.open_slots = list.into();
    }

    /// Call after each key, with the number written so far: sleeps for `rdb-key-save-delay`, and fails if the save is cancelled.
    pub(crate) fn after_key(&self, keys: u64) -> Result<(), SinkError> {
        let is_cancelled = || self.cancel.as_ref().is_some_and(|cancel| cancel.is_cancelled());
        delay(self.key_delay, keys, is_cancelled);
        if is_cancelled() { Err(SinkError::new("cancelled")) } else { Ok(()) }
    }
}

/// Writes all that a snapshot holds, giving back each part as it passes.
pub fn write_snapshot(snapshot: Snapshot, sink: &mut dyn Sink, options: &SaveOptions) -> Result<(), String> {
    write_all(snapshot, sink, options).map_err(|e| e.to_string())
}

/// Writes a file with the keys of some slots, and without the server's functions, users and notes. The snapshot is ordered by slot, so
/// the other keys are not written.
///
/// # Errors
/// The sink failed.
pub fn write_snapshot_of_slots(
    snapshot: &Snapshot,
    slots: &SlotSet,
    sink: &mut dyn Sink,
    options: SaveOptions,
) -> Result<(), SinkError> {
    let options =
        SaveOptions { functions: Vec::new(), shared: None, notes: Notes::default(), is_appended: false, ..options };
    let mut writer = begin_file(snapshot, sink, &options)?;

    let mut keys = 0;
    for db in snapshot.dbs() {
        writer.select_db(db.number as u64)?;
        db.try_each_in_slots(slots, |entry| {
            begin_entry(&mut writer, entry, &options)?;
            ValueDrain::new(entry.value()).map_or(Ok(()), |elements| write_elements(&mut writer, elements))?;
            keys += 1;
            options.after_key(keys)
        })?;
    }
    writer.finish()?;
    Ok(())
}

/// Writes all that comes before the keys.
fn begin_file<'a>(
    snapshot: &Snapshot,
    sink: &'a mut dyn Sink,
    options: &SaveOptions,
) -> Result<Writer<&'a mut dyn Sink>, SinkError> {
    let has_disputed = || snapshot.dbs().iter().any(|db| db.trie.iter().any(is_disputed_stream));
    let Layout { version, backlen } =
        options.audience.layout(snapshot.stream_format(), snapshot.has_expiring_fields(), has_disputed);
    let writer_options = WriterOptions { version, compress: options.compress, checksum: options.checksum };
    let mut writer = Writer::new(sink, writer_options)?;
    writer.set_backlen(backlen);
    writer.aux(b"redis-ver", crate::REDIS_VERSION.as_bytes())?;
    writer.aux(b"redis-bits", b"64")?;
    if options.is_appended && !options.is_aof_base {
        writer.aux(AUX_APPENDED.as_bytes(), b"1")?;
    }
    writer.aux(b"ctime", (options.now_ms / 1000).to_string().as_bytes())?;
    writer.aux(b"used-mem", options.used_memory.to_string().as_bytes())?;
    if let Some(Position { id, offset, db, quorum, ancestry }) = &options.replication {
        writer.aux(b"repl-stream-db", db.to_string().as_bytes())?;
        writer.aux(b"repl-id", id.as_bytes())?;
        writer.aux(b"repl-offset", offset.to_string().as_bytes())?;
        quorum.iter().try_for_each(|record| writer.aux(AUX_RECORD, record.as_bytes()))?;
        if let Some(ancestry) = ancestry {
            writer.aux(AUX_ANCESTRY, ancestry.as_bytes())?;
        }
    }
    if let Some(record) = &options.shared {
        writer.aux(AUX_SHARED, record)?;
    }
    if options.deviation != 0 {
        writer.aux(AUX_DEVIATION, crate::store::deviation::text(options.deviation).as_bytes())?;
    }
    if !options.open_slots.is_empty() {
        writer.aux(AUX_OPEN_SLOTS.as_bytes(), options.open_slots.as_bytes())?;
    }
    if options.is_aof_base {
        writer.aux(AUX_CHECKED.as_bytes(), b"1")?;
    }
    writer.aux(b"aof-base", if options.is_aof_base { b"1" } else { b"0" })?;
    options.notes.iter().try_for_each(|note| writer.aux(notes::NAME, &note.encode()))?;
    options.functions.iter().try_for_each(|source| writer.function(source))?;
    Ok(writer)
}

fn write_all(snapshot: Snapshot, sink: &mut dyn Sink, options: &SaveOptions) -> Result<(), SinkError> {
    let mut writer = begin_file(&snapshot, sink, options)?;
    let mut entries = snapshot.into_entries();
    let mut keys = 0;
    while let Some(db) = entries.next_db() {
        writer.select_db(db.number as u64)?;
        writer.resize_db(db.keys as u64, db.expires as u64)?;
        while let Some(entry) = entries.next_entry() {
            begin_entry(&mut writer, entry, options)?;
            if let Some(elements) = entries.take_elements() {
                write_elements(&mut writer, elements)?;
            }
            keys += 1;
            options.after_key(keys)?;
        }
    }
    writer.finish()?;
    Ok(())
}

fn begin_entry<K: Sink>(w: &mut Writer<K>, entry: EntryRef<'_>, options: &SaveOptions) -> Result<(), SinkError> {
    let (idle_s, freq) = match options.access {
        AccessKind::None => (None, None),
        AccessKind::Clock => {
            let clock = (options.now_ms / 1000) as u32;
            (Some(u64::from(clock.wrapping_sub(entry.access()) & ACCESS_MASK)), None)
        }
        AccessKind::Frequency => {
            let count = crate::store::decayed(entry.access(), options.now_ms, options.decay_minutes);
            (None, Some(u8::try_from(count).unwrap_or(u8::MAX)))
        }
    };
    begin_value(w, &KeyMeta { key: entry.key(), expire_ms: entry.expire_at(), idle_s, freq }, entry)
}

/// Writes an entry's value, under the name that `meta` gives.
pub fn write_value<K: Sink>(w: &mut Writer<K>, meta: &KeyMeta<'_>, entry: EntryRef<'_>) -> Result<(), SinkError> {
    begin_value(w, meta, entry)?;
    ValueDrain::new(entry.value()).map_or(Ok(()), |elements| write_elements(w, elements))
}

/// Writes the elements of a value that [`begin_value`] has begun.
fn write_elements<K: Sink>(w: &mut Writer<K>, mut elements: ValueDrain) -> Result<(), SinkError> {
    let mut digits = [0; 20];
    while let Some(element) = elements.next() {
        match element {
            Element::Chunk(ChunkRef::Packed(listpack)) => w.list_packed_node(listpack.as_bytes())?,
            Element::Chunk(ChunkRef::Plain(bytes)) => w.list_plain_node(bytes)?,
            Element::Member(member) => w.set_member(member)?,
            Element::Field(field, value, at) => w.expiring_field(field, value.as_bytes(&mut digits), at)?,
            Element::Scored(member, score) => w.zset_member(member, score)?,
            Element::StreamNode(node) => w.stream_node(node)?,
            Element::StreamEnd(counters, groups, idempotence) => {
                w.stream_counters(counters, groups.count() as u64)?;
                groups.iter().try_for_each(|group| w.stream_group(&group.to_saved()))?;
                w.stream_end(idempotence.map(|state| state.to_saved()).as_ref())?;
            }
        }
    }
    Ok(())
}

/// Writes a value that is kept in one piece, and of any other the beginning: its elements follow.
fn begin_value<K: Sink>(w: &mut Writer<K>, meta: &KeyMeta<'_>, entry: EntryRef<'_>) -> Result<(), SinkError> {
    with_type!(entry, value => value.begin_rdb(w, meta))
}
