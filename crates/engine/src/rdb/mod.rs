//! Between the RDB codec, which knows no keyspace, and the keyspace, which knows no RDB.
//!
//! Writing reads a snapshot, entry by entry, on whatever thread the caller likes; loading builds
//! a new [`Keyspace`] on whatever thread the caller likes. Neither touches the engine.

mod builders;
mod cancel;
mod dialect;
pub(crate) mod payload;
pub mod quorum;
mod reading;
pub mod rewrite;
mod save;

pub use builders::Threads;
pub use cancel::CancelToken;
pub(crate) use dialect::VERSION_PLAIN;
pub use dialect::{Audience, Layout};
pub use reading::{Pass, Purpose, Reading};
pub use save::{SaveOptions, write_snapshot, write_snapshot_of_slots, write_value};

use crate::notes::{self, Note, Notes};
use crate::rdb::quorum::{AUX_ANCESTRY, AUX_RECORD, ancestry_of, record_of};
use crate::scripts::LoadedLibraries;
use crate::store::deviation;
use base::intset::Intset;
use base::kind::KeyKind;
use base::listpack::{Listpack, has_disputed};
use base::stream::{Counters, Node, SavedGroup, SavedIdempotence, Window};
use builders::{Builders, TOGETHER};
use keyspace::{Elements, Entry, Hash, Keyspace, Limits, List, Set, Stream, Value, ZSet};
use options::Config;
use options::values::{MaxMemoryPolicy, RdbDialect};
use persist::reader::{Options, Reader};
use persist::visitor::{KeyMeta, Visit, VisitError, Visitor};
use persist::{RdbError, Source};
use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

/// Valkey's aux field for the open slots of a cluster's primary, in a full sync.
const AUX_OPEN_SLOTS: &str = "cluster-slot-states";
/// The aux field with the record of the users and options that the group shares.
const AUX_SHARED: &[u8] = persist::format::AUX_SHARED;
/// The aux field of a [deviation] other than 0.
const AUX_DEVIATION: &[u8] = b"rekindle-deviation";
/// The aux field of a base whose incremental files hold no command that failed on a read-only replica.
const AUX_CHECKED: &str = "rekindle-checked";
/// The aux field of a snapshot that the append-only file covered when it was taken. Redis and Valkey skip it.
const AUX_APPENDED: &str = "aof-complete";

/// Where in a replication stream data stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// The replication id, forty hexadecimal digits.
    pub id: String,
    /// Bytes of the stream that the data contains.
    pub offset: u64,
    /// The database that the stream has selected there.
    pub db: usize,
    /// The last record of a commit quorum in the stream up to there.
    pub quorum: Option<String>,
    /// The last ancestry of that commit quorum.
    pub ancestry: Option<String>,
}

/// The bits of an access value.
const ACCESS_MASK: u32 = 0xFF_FFFF;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AccessKind {
    None,
    Clock,
    Frequency,
}

fn access_kind(policy: MaxMemoryPolicy) -> AccessKind {
    use MaxMemoryPolicy::*;
    match policy {
        AllKeysLru | VolatileLru | AllKeysLrm | VolatileLrm => AccessKind::Clock,
        AllKeysLfu | VolatileLfu => AccessKind::Frequency,
        NoEviction | AllKeysRandom | VolatileRandom | VolatileTtl => AccessKind::None,
    }
}

/// Sleeps as the options for tests say, unless the work is cancelled meanwhile.
fn delay(setting: i64, keys: u64, is_cancelled: impl Fn() -> bool) {
    match setting {
        0 => {}
        us @ 1.. => {
            let mut left = Duration::from_micros(us as u64);
            while !left.is_zero() && !is_cancelled() {
                let nap = left.min(Duration::from_millis(10));
                std::thread::sleep(nap);
                left -= nap;
            }
        }
        each if keys.is_multiple_of(each.unsigned_abs()) => std::thread::sleep(Duration::from_micros(1)),
        _ => {}
    }
}

/// What a load is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Keep {
    /// The data is wanted.
    All,
    /// It is only to be seen whether all could be loaded, and each key is there once.
    Names,
    /// It is only to be seen whether all could be loaded.
    Nothing,
}

/// How a data set is loaded.
#[derive(Debug, Clone)]
pub struct LoadOptions {
    /// How many databases there are.
    pub databases: usize,
    order: keyspace::Order,
    /// The time, Unix milliseconds: keys that are past theirs are left out.
    pub now_ms: i64,
    /// Keys past their time are kept: the primary decides (a replica's full sync).
    pub keep_expired: bool,
    /// The names of keys that are left out for their time are wanted.
    pub name_expired: bool,
    /// `rdbchecksum`.
    pub checksum: bool,
    /// When small encodings give way to large ones.
    pub limits: Limits,
    /// How the access values of keys are made.
    access: AccessKind,
    /// `key-load-delay`, as [`SaveOptions`]'s delay.
    key_delay: i64,
    keep: Keep,
    /// Other threads that build and insert. With them the offset of an error is not exact.
    pub threads: Option<Threads>,
    /// Set when nobody wants the data any more.
    pub cancelled: Arc<AtomicBool>,
    /// Where the progress is reported.
    pub reading: Option<Arc<Reading>>,
}

impl LoadOptions {
    /// Sleeps as `key-load-delay` says for so many commands of an append-only file.
    pub fn delay_commands(&self, count: usize) {
        delay(self.key_delay.max(0).saturating_mul(count as i64), 0, || false);
    }

    /// As the settings say.
    pub fn from_config(config: &Config, now_ms: i64) -> Self {
        Self {
            databases: config.database_count(),
            order: config.key_order(),
            now_ms,
            keep_expired: false,
            name_expired: false,
            checksum: config.rdbchecksum,
            limits: crate::store::limits(config),
            access: access_kind(config.maxmemory_policy),
            key_delay: config.key_load_delay.get(),
            keep: Keep::All,
            threads: None,
            cancelled: Arc::default(),
            reading: None,
        }
    }
}

/// How many keys that held nothing are named.
const EMPTY_NAMES_MAX: usize = 10;

/// How RDB data was encoded.
#[derive(Debug, Clone, Copy, Default)]
pub struct Form {
    /// Its size, with the checksum.
    pub bytes: u64,
    /// It has a checksum, which was compared.
    pub has_checksum: bool,
    version: u32,
    /// It has bytes that some servers cannot read although they know its version: a disputed listpack entry, or a vendor's extension.
    is_peculiar: bool,
}

/// A data set that has been loaded.
#[derive(Debug)]
pub struct Loaded {
    /// The databases.
    pub keyspace: Keyspace,
    /// Keys loaded.
    pub keys: u64,
    /// Keys left out because their time was past.
    pub expired: u64,
    /// Their databases and names, where [`LoadOptions::name_expired`] asked for them.
    pub expired_names: Vec<(usize, Box<[u8]>)>,
    /// Keys left out because they held nothing.
    pub empty: u64,
    /// The names of the first of them.
    pub empty_names: Vec<Box<[u8]>>,
    /// Redis had protected some keys from eviction, which they no longer are.
    pub has_blessed_keys: bool,
    /// What the data goes by, if it says so.
    pub replication: Option<Position>,
    /// The database that the replication stream has selected after the data.
    pub stream_db: usize,
    /// Facts that the header states.
    pub aux: Vec<(String, String)>,
    /// The libraries of functions.
    pub functions: LoadedLibraries,
    /// The users and options that the group shares.
    pub shared: shared::Table,
    /// The [notes] of its commit quorum.
    pub notes: Notes,
    /// The number of its [deviation].
    pub deviation: u64,
    /// How long it took, milliseconds.
    pub took_ms: u64,
    /// How it was encoded, if it comes straight from RDB data.
    pub form: Form,
}

impl Loaded {
    /// Whether each server that reads our files of this dialect also reads the bytes that this data came from.
    pub fn is_in_dialect(&self, dialect: RdbDialect) -> bool {
        let (streams, has_expiring_fields) = (self.keyspace.stream_format(), self.keyspace.has_expiring_fields());
        let layout = Audience::from(dialect).layout(streams, has_expiring_fields, || false);
        self.form.version == layout.version && !self.form.is_peculiar
    }

    /// When the snapshot was taken, Unix seconds, if the header says so.
    pub fn created_s(&self) -> Option<i64> {
        self.aux.iter().find(|(name, _)| name == "ctime")?.1.parse().ok()
    }

    /// The open slots of the primary that has sent the data.
    pub fn open_slots(&self) -> &str {
        self.aux.iter().find(|(name, _)| name == AUX_OPEN_SLOTS).map_or("", |(_, list)| list)
    }

    /// Whether the server's append-only file held the same data when the snapshot was taken.
    pub fn was_appended(&self) -> bool {
        self.aux.iter().any(|(name, _)| name == AUX_APPENDED)
    }

    /// Whether this is the base of an append-only file from a release that still appended the commands which it had skipped.
    pub fn is_unchecked_base(&self) -> bool {
        let has = |name: &str, value: &str| self.aux.iter().any(|field| field.0 == name && field.1 == value);
        has("redis-ver", "7.4.0") && has("aof-base", "1") && !has(AUX_CHECKED, "1")
    }
}

/// Loads a data set: it, the source, and the bytes read beyond its end. The error says where and what.
pub fn load<S: Source>(source: S, options: &LoadOptions) -> Result<(Loaded, S, Vec<u8>), Box<RdbError>> {
    let started = Instant::now();
    if let Some(reading) = &options.reading {
        reading.begin(if options.keep == Keep::All { Purpose::Load } else { Purpose::Check }, started);
    }

    let reader_options = Options { checksum: options.checksum, ..Options::default() };
    let mut reader = Reader::new(source, reader_options);
    let mut loader = Loader::new(Keyspace::with_order(options.databases, options.order), options.clone());
    let summary = reader.read(&mut loader)?;
    let form = Form {
        bytes: summary.bytes,
        has_checksum: summary.checksum.is_some(),
        version: summary.version,
        is_peculiar: loader.met_disputed || summary.has_extensions,
    };
    let (source, rest) = reader.into_parts();
    let mut loaded = loader.finish();
    loaded.form = form;
    loaded.has_blessed_keys = summary.blessed_keys > 0;
    loaded.took_ms = started.elapsed().as_millis() as u64;
    Ok((loaded, source, rest))
}

/// Reads a data set as [`load`] does and keeps nothing: whether it could be loaded. Gives the source back, and the bytes read beyond the
/// end.
pub fn check<S: Source>(source: S, options: &LoadOptions) -> Result<(S, Vec<u8>), Box<RdbError>> {
    load(source, &LoadOptions { keep: Keep::Nothing, ..options.clone() }).map(|(_, source, rest)| (source, rest))
}

/// As [`check`], and whether no key is there twice, for which the keys are kept, without their values.
pub fn check_names<S: Source>(source: S, options: &LoadOptions) -> Result<(), Box<RdbError>> {
    load(source, &LoadOptions { keep: Keep::Names, ..options.clone() }).map(|_| ())
}

/// A value that comes in parts.
#[derive(Debug)]
struct Partial {
    key: Box<[u8]>,
    expire_ms: Option<i64>,
    access: u32,
    skip: bool,
    /// How many parts the file announces.
    len: usize,
    parts: Parts,
}

#[derive(Debug)]
enum Parts {
    List(List),
    Set(Elements),
    Hash(Elements),
    Zset(Elements),
    Stream(Stream),
}

/// Builds databases from what a reader finds.
#[derive(Debug)]
pub struct Loader {
    keyspace: Keyspace,
    db: usize,
    options: LoadOptions,
    partial: Option<Partial>,
    /// A listpack had an entry whose bytes some servers cannot read.
    pub(crate) met_disputed: bool,
    builders: Option<Builders>,
    /// Entries of the present database that are placed together, so that they wait for memory together, and the hashes of their keys.
    unplaced: Vec<Entry>,
    hashes: Vec<u64>,
    loaded: (u64, u64, u64),
    expired_names: Vec<(usize, Box<[u8]>)>,
    empty_names: Vec<Box<[u8]>>,
    replication: (Option<String>, Option<u64>),
    record: Option<String>,
    ancestry: Option<String>,
    notes: Notes,
    shared: shared::Table,
    deviation: u64,
    stream_db: usize,
    aux: Vec<(String, String)>,
    functions: LoadedLibraries,
}

impl Loader {
    /// A loader into these databases.
    pub fn new(keyspace: Keyspace, options: LoadOptions) -> Self {
        let threads = options.threads.filter(|_| matches!(options.keep, Keep::All) && options.key_delay == 0);
        Self {
            builders: threads.map(|threads| Builders::start(threads, keyspace.empty_like())),
            keyspace,
            db: 0,
            options,
            partial: None,
            met_disputed: false,
            unplaced: Vec::new(),
            hashes: Vec::new(),
            loaded: (0, 0, 0),
            expired_names: Vec::new(),
            empty_names: Vec::new(),
            replication: (None, None),
            record: None,
            ancestry: None,
            shared: shared::Table::default(),
            deviation: 0,
            notes: Notes::default(),
            stream_db: 0,
            aux: Vec::new(),
            functions: LoadedLibraries::default(),
        }
    }

    /// The entry of the value that was decoded last.
    pub fn into_entry(mut self) -> Option<Entry> {
        self.unplaced.pop()
    }

    fn finish(self) -> Loaded {
        let (keys, expired, empty) = self.loaded;
        let replication = match self.replication {
            (Some(id), Some(offset)) => {
                Some(Position { id, offset, db: self.stream_db, quorum: self.record, ancestry: self.ancestry })
            }
            _ => None,
        };
        let stream_db = self.stream_db;
        Loaded {
            keyspace: self.keyspace,
            keys,
            expired,
            expired_names: self.expired_names,
            empty,
            empty_names: self.empty_names,
            has_blessed_keys: false,
            replication,
            stream_db,
            aux: self.aux,
            functions: self.functions,
            shared: self.shared,
            deviation: self.deviation,
            notes: self.notes,
            took_ms: 0,
            form: Form::default(),
        }
    }

    fn access_of(&self, meta: &KeyMeta<'_>) -> u32 {
        let now_s = (self.options.now_ms / 1000) as u32;
        match self.options.access {
            AccessKind::Frequency => {
                let minutes = (self.options.now_ms / 60_000) as u32 & 0xFFFF;
                minutes << 8 | u32::from(meta.freq.unwrap_or(5))
            }
            AccessKind::Clock | AccessKind::None => {
                let idle_s = meta.idle_s.unwrap_or(0).min(u64::from(ACCESS_MASK));
                now_s.wrapping_sub(idle_s as u32) & ACCESS_MASK
            }
        }
    }

    /// Counts a key, and returns whether it is past its time and to be left out.
    fn skips(&mut self, meta: &KeyMeta<'_>) -> bool {
        if let Some(reading) = &self.options.reading {
            reading.count_key();
        }

        let skip = !self.options.keep_expired && meta.expire_ms.is_some_and(|at| at <= self.options.now_ms);
        self.loaded.1 += u64::from(skip);
        if skip && self.options.name_expired {
            self.expired_names.push((self.db, meta.key.into()));
        }
        skip
    }

    fn put(&mut self, entry: Entry, access: u32) -> Visit {
        let entry = match self.options.keep {
            Keep::Nothing => return Ok(()),
            Keep::Names => Entry::new_member(entry.key()),
            Keep::All => entry,
        };
        entry.set_access(access);
        self.loaded.0 += 1;
        if let Some(builders) = &mut self.builders {
            return builders.add(self.db, entry);
        }
        self.hashes.push(self.keyspace.hash(entry.key()));
        self.unplaced.push(entry);
        delay(self.options.key_delay, self.loaded.0, || false);
        if self.unplaced.len() == TOGETHER { self.place() } else { Ok(()) }
    }

    /// Puts the entries into their database that wait for it.
    fn place(&mut self) -> Visit {
        builders::insert(self.keyspace.db_mut(self.db), &self.hashes, self.unplaced.drain(..))?;
        self.hashes.clear();
        Ok(())
    }

    fn put_value(&mut self, meta: &KeyMeta<'_>, value: Value) -> Visit {
        if self.skips(meta) {
            return Ok(());
        }
        let access = self.access_of(meta);
        self.put(Entry::new_value(meta.key, value, meta.expire_ms), access)
    }

    fn parts(&mut self) -> Result<&mut Parts, VisitError> {
        let partial = self.partial.as_mut().ok_or_else(|| VisitError::new("a part of a value outside of one"))?;
        Ok(&mut partial.parts)
    }
}

fn refused(error: keyspace::PackedError) -> VisitError {
    VisitError::new(error.to_string())
}

impl Visitor for Loader {
    fn aux(&mut self, name: &[u8], value: &[u8]) -> Visit {
        let text = |b: &[u8]| String::from_utf8_lossy(b).into_owned();
        match name {
            b"repl-id" => self.replication.0 = Some(text(value)),
            // A number that is no database of ours is that of a stream which has selected none yet.
            b"repl-stream-db" => {
                self.stream_db = base::num::parse_i64(value)
                    .and_then(|db| usize::try_from(db).ok())
                    .filter(|db| *db < self.options.databases)
                    .unwrap_or(0);
            }
            b"repl-offset" => self.replication.1 = base::num::parse_i64(value).and_then(|n| u64::try_from(n).ok()),
            AUX_SHARED => {
                self.shared.apply(shared::Record::parse(value).map_err(|why| VisitError::new(why.to_string()))?);
                // Tools print the other fields, and this one has hashes of passwords.
                return Ok(());
            }
            notes::NAME => {
                if let Some(note) = Note::parse(value) {
                    self.notes.apply(note);
                }
                return Ok(());
            }
            AUX_DEVIATION => self.deviation = deviation::parse(value),
            AUX_ANCESTRY => self.ancestry = ancestry_of(value),
            AUX_RECORD => {
                self.record = record_of(value);
                // A voter's data must be exactly the stream, so only its primary removes keys.
                self.options.keep_expired = true;
            }
            _ => {}
        }
        if self.aux.len() < 64 {
            self.aux.push((text(name), text(value)));
        }
        Ok(())
    }

    fn function(&mut self, source: &[u8]) -> Visit {
        self.functions.add(source, &self.options.cancelled).map_err(|error| VisitError::new(error.to_string()))
    }

    fn select_db(&mut self, index: u64) -> Visit {
        self.place()?;
        match usize::try_from(index) {
            Ok(db) if db < self.keyspace.databases() => {
                self.db = db;
                Ok(())
            }
            _ => Err(VisitError::new(format!(
                "database {index} is beyond the {} that there are: raise the option `{}`",
                self.keyspace.databases(),
                options::databases_option(self.options.order)
            ))),
        }
    }

    fn resize_db(&mut self, keys: u64, _: u64) -> Visit {
        if let Some(reading) = &self.options.reading {
            reading.announce(keys);
        }
        Ok(())
    }

    fn string(&mut self, meta: &KeyMeta<'_>, value: Cow<'_, [u8]>) -> Visit {
        if self.skips(meta) {
            return Ok(());
        }
        let access = self.access_of(meta);
        let entry = match keyspace::parse_canonical_int(&value) {
            Some(n) => Entry::new_int(meta.key, n, meta.expire_ms),
            None => Entry::new_string(meta.key, &value, meta.expire_ms),
        };
        self.put(entry, access)
    }

    fn int(&mut self, meta: &KeyMeta<'_>, value: i64) -> Visit {
        if self.skips(meta) {
            return Ok(());
        }
        let access = self.access_of(meta);
        self.put(Entry::new_int(meta.key, value, meta.expire_ms), access)
    }

    fn hash_packed(&mut self, meta: &KeyMeta<'_>, pairs: Listpack) -> Visit {
        self.met_disputed |= has_disputed(pairs.as_bytes());
        let hash = Hash::from_listpack(&pairs, &self.options.limits).map_err(refused)?;
        self.put_value(meta, Value::Hash(hash))
    }

    fn zset_packed(&mut self, meta: &KeyMeta<'_>, pairs: Listpack) -> Visit {
        self.met_disputed |= has_disputed(pairs.as_bytes());
        let zset = ZSet::from_listpack(meta.key, &pairs, &self.options.limits).map_err(refused)?;
        self.put_value(meta, Value::ZSet(zset))
    }

    fn set_packed(&mut self, meta: &KeyMeta<'_>, members: Listpack) -> Visit {
        let set = Set::from_listpack(meta.key, &members, &self.options.limits).map_err(refused)?;
        self.put_value(meta, Value::Set(set))
    }

    fn set_intset(&mut self, meta: &KeyMeta<'_>, members: Intset) -> Visit {
        let set = Set::from_intset(meta.key, &members, &self.options.limits);
        self.put_value(meta, Value::Set(set))
    }

    fn begin(&mut self, meta: &KeyMeta<'_>, kind: KeyKind, len: u64) -> Visit {
        let parts = match kind {
            KeyKind::String => return Err(VisitError::new("a string has no parts")),
            KeyKind::Stream => Parts::Stream(Stream::new()),
            KeyKind::List => Parts::List(List::for_key(meta.key)),
            KeyKind::Set => Parts::Set(Elements::default()),
            KeyKind::Hash => Parts::Hash(Elements::default()),
            KeyKind::ZSet => Parts::Zset(Elements::default()),
        };
        let skip = self.skips(meta);
        let access = self.access_of(meta);
        self.partial =
            Some(Partial { key: meta.key.into(), expire_ms: meta.expire_ms, access, skip, len: len as usize, parts });
        Ok(())
    }

    fn list_item(&mut self, item: &[u8]) -> Visit {
        let limits = self.options.limits;
        if let Parts::List(list) = self.parts()? {
            list.push_back(item, &limits);
        }
        Ok(())
    }

    fn list_chunk(&mut self, items: Listpack) -> Visit {
        self.met_disputed |= has_disputed(items.as_bytes());
        if let Parts::List(list) = self.parts()? {
            list.push_chunk(&items);
        }
        Ok(())
    }

    fn list_plain(&mut self, item: Vec<u8>) -> Visit {
        if let Parts::List(list) = self.parts()? {
            list.push_plain(item);
        }
        Ok(())
    }

    fn set_member(&mut self, member: &[u8]) -> Visit {
        if let Parts::Set(members) = self.parts()? {
            members.add_member(member);
        }
        Ok(())
    }

    fn hash_field(&mut self, field: &[u8], value: &[u8], expire_ms: Option<i64>) -> Visit {
        if let Parts::Hash(fields) = self.parts()? {
            fields.add_field(field, value, expire_ms);
        }
        Ok(())
    }

    fn zset_member(&mut self, member: &[u8], score: f64) -> Visit {
        if let Parts::Zset(members) = self.parts()? {
            members.add_scored(member, score);
        }
        Ok(())
    }

    fn stream_node(&mut self, node: Node) -> Visit {
        self.met_disputed |= node.has_disputed();
        if let Parts::Stream(stream) = self.parts()? {
            stream.load_node(&node);
        }
        Ok(())
    }

    fn stream_end(&mut self, counters: Counters, groups: Vec<SavedGroup>, state: Option<SavedIdempotence>) -> Visit {
        // Redis saves its options with every stream. They are no state of the stream's own while ours are the same, so such a stream
        // stays readable for older servers. A stream with released entries and no state is saved with the defaults.
        let window = self.options.limits.stream_window;
        let is_implied = window == Window::DEFAULT || groups.iter().all(|group| group.released.is_empty());
        let state = state.filter(|state| !is_implied || *state != SavedIdempotence::unused(window));
        if let Parts::Stream(stream) = self.parts()? {
            stream.load_end(counters, groups, state.as_ref());
        }
        Ok(())
    }

    fn end(&mut self) -> Visit {
        let limits = self.options.limits;
        let twice = |what: &str| VisitError::new(format!("a {what} is there twice"));
        let Some(Partial { key, expire_ms, access, skip, len, parts }) = self.partial.take() else { return Ok(()) };
        let build = move || {
            let value = match parts {
                Parts::List(mut list) => {
                    list.loaded(&limits);
                    Value::List(list)
                }
                Parts::Stream(stream) => Value::Stream(stream),
                Parts::Set(members) => Value::Set(members.into_set(&limits).map_err(|_| twice("member"))?),
                Parts::Hash(fields) => Value::Hash(fields.into_hash(&limits).map_err(|_| twice("field"))?),
                Parts::Zset(members) => Value::ZSet(members.into_zset(&limits).map_err(|_| twice("member"))?),
            };
            let entry = Entry::new_value(&key, value, expire_ms);
            entry.set_access(access);
            Ok(entry)
        };
        match &mut self.builders {
            _ if skip => build().map(drop),
            Some(builders) => {
                self.loaded.0 += 1;
                builders.add_unbuilt(self.db, len, Box::new(build))
            }
            None => self.put(build()?, access),
        }
    }

    fn all_read(&mut self) -> Visit {
        if let Some(builders) = self.builders.take() {
            self.keyspace = builders.finish()?;
        }
        self.place()
    }

    fn empty_key(&mut self, meta: &KeyMeta<'_>) -> Visit {
        self.loaded.2 += 1;
        if self.empty_names.len() < EMPTY_NAMES_MAX {
            self.empty_names.push(meta.key.into());
        }
        Ok(())
    }
}
