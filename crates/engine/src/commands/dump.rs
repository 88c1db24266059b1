//! DUMP and RESTORE: one value as bytes, in the format of RDB files with a version and a checksum.

use super::options::{int, is};
use crate::config::Config;
use crate::engine::{Action, Engine};
use crate::error::{self, Error, Result};
use crate::notify::Classes;
use crate::rdb::{LoadOptions, Loader, VERSION_PLAIN, version_for, write_value};
use crate::store::Store;
use crate::table::Run;
use crate::types::{Commands, DataType, Written, with_type};
use base::private::Private;
use base::text::quoted;
use keyspace::stream::StreamFormat;
use keyspace::{Entry, Keyspace, ValueRef};
use persist::error::Fault;
use persist::payload::{
    Payload, PayloadError, check_payload, decode_value, dump_payload, encode_value, has_right_checksum, split_payload,
};
use persist::reader::Options;
use persist::visitor::KeyMeta;
use persist::writer::WriterOptions;
use resp::Args;

/// The handlers of this family.
pub const COMMANDS: super::Family =
    &[("dump", Run::Plain(dump)), ("restore", Run::Plain(restore)), ("restore-asking", Run::Plain(restore))];

fn has_expiring_fields(entry: &Entry) -> bool {
    matches!(entry.value(), ValueRef::Hash(hash) if hash.expiry_bound().is_some())
}

fn stream_format(entry: &Entry) -> StreamFormat {
    if let ValueRef::Stream(stream) = entry.value() { stream.format() } else { StreamFormat::Plain }
}

/// An entry's value as a payload, in the oldest version that can hold it.
fn payload_of(entry: &Entry, config: &Config) -> Result<Vec<u8>> {
    let version = version_for(stream_format(entry), has_expiring_fields(entry), config.rdb_dialect);
    let options = WriterOptions { version, compress: config.rdbcompression, checksum: false };
    let value = encode_value(options, |writer| write_value(writer, &KeyMeta::default(), entry));
    Ok(dump_payload(value.map_err(|error| Error::new(format!("ERR {error}")))?, version))
}

/// Checks the footer of a payload. Clients get Redis's error for any fault, so the log says when the version is the cause.
pub(super) fn open_payload<'a>(e: &mut Engine, bytes: &'a [u8], skip_checksum: bool) -> Result<Payload<'a>> {
    let payload = if skip_checksum { split_payload(bytes) } else { check_payload(bytes) };
    if let Err(error @ PayloadError::Version(_)) = payload
        && has_right_checksum(bytes)
    {
        e.actions.push_back(Action::Warn(format!("A payload was refused: {error}")));
    }
    payload.map_err(|_| error::BAD_DUMP)
}

fn dump(e: &mut Engine, a: &Args) -> Result {
    match dumped(e, &a[1])? {
        Some((payload, _)) => e.out.bulk(&payload),
        None => e.out.null(),
    }
    Ok(())
}

/// A key's value as DUMP gives it, and when it expires, Unix milliseconds; nothing where there is no such key.
///
/// # Errors
/// The value has no place in an RDB file.
pub fn dumped(e: &mut Engine, key: &[u8]) -> Result<Option<(Vec<u8>, Option<i64>)>> {
    let Some(entry) = e.store.get(key) else { return Ok(None) };
    Ok(Some((payload_of(entry, &e.config)?, entry.expire_at())))
}

/// What RESTORE is told about the key besides its value.
#[derive(Default)]
struct RestoreOptions {
    replace: bool,
    absolute: bool,
    idle_s: Option<i64>,
    frequency: Option<i64>,
}

fn restore_options(a: &Args) -> Result<RestoreOptions> {
    let mut o = RestoreOptions::default();
    let mut i = 4;
    while let Some(word) = a.get(i) {
        match a.get(i + 1) {
            _ if is(word, "REPLACE") => o.replace = true,
            _ if is(word, "ABSTTL") => o.absolute = true,
            Some(seconds) if is(word, "IDLETIME") && o.frequency.is_none() => {
                let idle_s = int(seconds)?;
                if idle_s < 0 {
                    return Err(Error::fixed("ERR Invalid IDLETIME value, must be >= 0"));
                }
                o.idle_s = Some(idle_s);
                i += 1;
            }
            Some(count) if is(word, "FREQ") && o.idle_s.is_none() => {
                let frequency = int(count)?;
                if !(0..=255).contains(&frequency) {
                    return Err(Error::fixed("ERR Invalid FREQ value, must be >= 0 and <= 255"));
                }
                o.frequency = Some(frequency);
                i += 1;
            }
            _ => return Err(error::SYNTAX),
        }
        i += 1;
    }
    Ok(o)
}

/// What the type of a payload says of its form, in the words of Redis's log.
fn form(body: &[u8]) -> &'static str {
    match body.first() {
        Some(9) => "Zipmap",
        Some(10) => "Ziplist",
        Some(11) => "Intset",
        Some(12) => "Zset ziplist",
        Some(13) => "Hash ziplist",
        Some(14 | 18) => "Quicklist",
        Some(15 | 19 | 21 | 26 | 27) => "Stream listpack",
        Some(16) => "Hash listpack",
        Some(17) => "Zset listpack",
        Some(20) => "Set listpack",
        _ => "Value",
    }
}

/// Reads the value of a payload into an entry without expiry.
fn decode(e: &mut Engine, key: &[u8], payload: Payload<'_>) -> Result<Entry> {
    let bad = error::BAD_DATA;
    let options = LoadOptions::from_config(&e.config, e.store.now_ms);
    let mut loader = Loader::new(Keyspace::new(1), options);
    let meta = KeyMeta { key, ..KeyMeta::default() };
    if let Err(error) = decode_value(payload, &meta, Options::default(), &mut loader) {
        // The client may have put it together itself, or it was damaged on its way: the operator is to know.
        let what = form(payload.body);
        if let Fault::Unsupported { name, .. } = &error.fault {
            let (key, fault) = (quoted(key), &error.fault);
            e.actions.push_back(Action::Warn(format!("RESTORE refused a payload for key {}: {fault}", Private(&key))));
            // A number that no server uses is damage, for which Redis's error is the right one.
            return Err(if name == "unknown" {
                bad
            } else {
                Error::new(format!("ERR Bad data format for key {key}: {fault}"))
            });
        }
        e.actions.push_back(Action::Warn(format!("RESTORE refused a payload. {what} integrity check failed: {error}")));
        return Err(bad);
    }
    let entry = loader.into_entry();
    if entry.is_none() {
        let what = form(payload.body);
        e.actions
            .push_back(Action::Warn(format!("RESTORE refused a payload. {what} integrity check failed: it is empty")));
    }
    entry.ok_or(bad)
}

/// Propagates the commands that create an entry, in place of the request.
fn propagate_as_commands(e: &mut Engine, entry: &Entry, expire_at: Option<i64>) {
    struct Propagated<'a>(&'a mut Store);

    impl Commands for Propagated<'_> {
        fn command(&mut self, words: &[&[u8]]) -> Written {
            self.0.fx.rewrite(self.0.db, words);
            Ok(())
        }

        fn item(&mut self, name: &'static str, key: &[u8], item: &[&[u8]]) -> Written {
            self.command(&[&[name.as_bytes(), key], item].concat())
        }
    }

    let (store, key) = (&mut e.store, entry.key());
    store.fx.rewrite(store.db, &[store.remove_word, key]);
    with_type!(entry, value => value.rewrite(key, &mut Propagated(store))).expect("collecting effects cannot fail");
    if let Some(at) = expire_at {
        store.fx.rewrite(store.db, &[b"PEXPIREAT", key, at.to_string().as_bytes()]);
    }
}

/// For a request that Redis 7.0 does not know: propagates what it has stored under `key`, or that it has deleted the key.
pub(super) fn propagate_stored(e: &mut Engine, key: &[u8]) {
    if e.store.fx.dirty == 0 || !e.propagation.is_read() {
        return;
    }
    match e.store.kept(key).cloned() {
        Some(entry) => propagate_as_commands(e, &entry, None),
        None => e.store.fx.rewrite(e.store.db, &[e.store.remove_word, key]),
    }
}

fn restore(e: &mut Engine, a: &Args) -> Result {
    let o = restore_options(a)?;
    let key = &a[1];
    if !o.replace {
        e.store.expire_if_due(key);
        if e.store.exists(key) {
            return Err(Error::fixed("BUSYKEY Target key name already exists."));
        }
    }
    let ttl = int(&a[2])?;
    if ttl < 0 {
        return Err(Error::fixed("ERR Invalid TTL value, must be >= 0"));
    }
    let payload = open_payload(e, &a[3], e.store.skip_checksums)?;
    let entry = decode(e, key, payload)?;
    let db = e.store.db;
    let at = (ttl > 0).then(|| if o.absolute { ttl } else { ttl.saturating_add(e.store.now_ms) });
    let decides = !e.store.is_replica && !e.store.from_primary;
    if at.is_some_and(|at| at <= e.store.now_ms && decides) {
        if e.store.delete_unread(key) {
            e.store.changed(Classes::GENERIC, "del", key, 1);
            let word = e.store.remove_word;
            e.store.fx.rewrite(db, &[word, key]);
        }
        e.out.ok();
        return Ok(());
    }
    e.store.delete_unread(key);
    // Redis and Valkey cannot read each other's payloads of such a hash, and either may be our replica.
    let as_commands = has_expiring_fields(&entry);
    if as_commands {
        propagate_as_commands(e, &entry, at);
    }
    // Newer servers label every payload with their own version, which an older replica refuses.
    let is_relabelled = !as_commands && payload.version > VERSION_PLAIN && e.propagation.is_read();
    let older = is_relabelled.then(|| payload_of(&entry, &e.config)).transpose()?;
    if stream_format(&entry) != StreamFormat::Plain {
        super::streams::warn_of_old_replicas(e);
    }
    e.store.insert_entry(entry);
    if at.is_some() {
        e.store.set_expire(key, at);
    }
    let access = match (o.idle_s, o.frequency) {
        (Some(idle_s), _) if !e.store.counts_frequency() => {
            Some(e.store.fresh_access().wrapping_sub(idle_s.min(0xFF_FFFF) as u32) & 0xFF_FFFF)
        }
        (_, Some(frequency)) if e.store.counts_frequency() => {
            Some(e.store.fresh_access() & 0xFF_FF00 | frequency as u32)
        }
        _ => None,
    };
    if let (Some(access), Some(entry)) = (access, e.store.peek(key)) {
        entry.set_access(access);
    }
    e.store.changed(Classes::GENERIC, "restore", key, 1);
    // The time that is left means another moment wherever it is replayed later.
    let moment = at.filter(|_| !o.absolute && !as_commands).map(|at| at.to_string());
    if moment.is_some() || older.is_some() {
        let mut words: Vec<&[u8]> = a.iter().collect();
        words[3] = older.as_deref().unwrap_or(&a[3]);
        if let Some(moment) = &moment {
            words[2] = moment.as_bytes();
            words.push(b"ABSTTL");
        }
        e.store.fx.rewrite(db, &words);
    }
    e.out.ok();
    Ok(())
}
