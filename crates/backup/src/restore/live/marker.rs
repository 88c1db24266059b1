//! The key that says that the target's data is an unfinished restore, so that the same command takes the same moment
//! again.
//!
//! It is kept with the data and not in a file, so it is gone when that data is. It allows overwriting keys, never
//! deleting others. It tells when its restore last wrote, because an old marker no longer shows that the operator wants
//! its moment.

use super::batch::Write;
use super::target::Target;
use crate::archive::recover::Pin;
use crate::restore::arguments::Options;
use crate::restore::error::live::{ABANDONED_AFTER_MINUTES, LiveError};
use crate::restore::part::MARKER_PREFIX;
use crate::restore::slots::Slots;
use crate::restore::source::Version;
use crate::tool::now_ms;
use archive::{Position, ReplicationId};
use base::slots::slot_of;
use client::Failure;
use client::listing::Address;
use sha2::{Digest, Sha256};
use std::time::{Duration, Instant};

/// How often a running restore notes that it is still writing.
const RENEWAL_PERIOD: Duration = Duration::from_secs(30);

/// A key of database 0, whose name says what was asked for, and whose value says which state of the source was being
/// restored.
pub struct Marker {
    key: Vec<u8>,
}

/// What a marker says about its restore.
#[derive(Clone, Copy, Debug)]
pub struct Unfinished {
    pub version: Version,
    /// It deletes the target's data first.
    pub replaces: bool,
    /// What a `--to` that counts from now has meant in the first run, Unix milliseconds.
    pub to_ms: Option<i64>,
    /// All data is written, and only the lock may be left.
    pub is_written: bool,
}

/// A marker that was found in the target.
#[derive(Clone, Copy, Debug)]
pub struct FoundMarker {
    pub restore: Unfinished,
    /// When the restore last wrote, Unix milliseconds. Releases up to 0.7 do not tell.
    active_ms: Option<i64>,
}

impl FoundMarker {
    /// Whether clients may have used the target since. Time that has gone backwards counts too, since it hides the real
    /// age.
    pub fn is_abandoned(&self) -> bool {
        self.active_ms.is_none_or(|at_ms| at_ms.abs_diff(now_ms()) > ABANDONED_AFTER_MINUTES * 60_000)
    }
}

/// Keeps the time in a placed marker current.
pub struct MarkerRenewal<'a> {
    marker: &'a Marker,
    restore: Unfinished,
    renewed_at: Instant,
}

impl<'a> MarkerRenewal<'a> {
    pub fn new(marker: &'a Marker, restore: Unfinished) -> Self {
        Self { marker, restore, renewed_at: Instant::now() }
    }

    pub fn renew_if_due(&mut self, target: &mut Target) -> Result<(), LiveError> {
        if self.renewed_at.elapsed() < RENEWAL_PERIOD {
            return Ok(());
        }
        self.renewed_at = Instant::now();
        // With `XX` a marker that a flush has deleted stays missing, which fails the restore.
        target.write(0, vec![Write::command("SET", &self.marker.key, &[encode(self.restore).as_bytes(), b"XX"])])
    }
}

fn encode(Unfinished { version, replaces, to_ms, is_written }: Unfinished) -> String {
    let mode = [if is_written { "written " } else { "" }, if replaces { "replace " } else { "" }].concat();
    let to = to_ms.map_or(String::new(), |to_ms| format!(" to {to_ms}"));
    let restore = match version {
        Version::Bytes(bytes) => format!("{mode}bytes {bytes}"),
        Version::Moment(Pin::Time(unix_ms)) => format!("{mode}moment {unix_ms}"),
        Version::Moment(Pin::Cut(unix_ms)) => format!("{mode}cut {unix_ms}"),
        Version::Moment(Pin::Before(write)) => format!("{mode}before {} {}", write.id, write.offset),
    };
    format!("{restore}{to} at {}", now_ms())
}

/// Splits off the time that follows `word` at the end of the text, if the text has that word.
fn split_time<'a>(text: &'a str, word: &str) -> Option<(&'a str, Option<i64>)> {
    match text.rsplit_once(word) {
        Some((text, unix_ms)) => Some((text, Some(unix_ms.parse().ok()?))),
        None => Some((text, None)),
    }
}

pub fn decode(value: &[u8]) -> Option<FoundMarker> {
    let text = std::str::from_utf8(value).ok()?;
    let (text, active_ms) = split_time(text, " at ")?;
    let (text, to_ms) = split_time(text, " to ")?;
    let is_written = text.starts_with("written ");
    let text = text.trim_start_matches("written ");
    let rest = text.strip_prefix("replace ");
    let version = match rest.unwrap_or(text).split_once(' ')? {
        ("bytes", bytes) => Version::Bytes(bytes.parse().ok()?),
        ("moment", unix_ms) => Version::Moment(Pin::Time(unix_ms.parse().ok()?)),
        ("cut", unix_ms) => Version::Moment(Pin::Cut(unix_ms.parse().ok()?)),
        ("before", position) => {
            let (id, offset) = position.split_once(' ')?;
            let write = Position { id: ReplicationId::parse(id.as_bytes())?, offset: offset.parse().ok()? };
            Version::Moment(Pin::Before(write))
        }
        _ => return None,
    };
    Some(FoundMarker { restore: Unfinished { version, replaces: rest.is_some(), to_ms, is_written }, active_ms })
}

impl Marker {
    pub fn of(options: &Options) -> Self {
        let source = std::fs::canonicalize(&options.source).unwrap_or_else(|_| options.source.as_str().into());
        // A time that counts from now is the same request in each run, although it names a later moment.
        let to = options.to.map(|to| to.ago_ms.map_or(to.unix_ms, i64::saturating_neg));
        let request = (source, to, &options.choice, &options.keys);
        let databases = options.some_databases().map(|chosen| format!(" {chosen}")).unwrap_or_default();
        let slots = options.slots.as_ref().map(Slots::to_string).unwrap_or_default();
        let tag = options.slots.as_ref().map(Slots::tag).unwrap_or_default();
        let digest = Sha256::digest(format!("{request:?}{slots}{databases}"));
        let hex: String = digest[..8].iter().map(|byte| format!("{byte:02x}")).collect();
        Self { key: format!("{MARKER_PREFIX}{hex}{tag}").into_bytes() }
    }

    /// What an interrupted run of the same command was restoring.
    pub fn read(&self, target: &mut Target) -> Result<Option<FoundMarker>, LiveError> {
        let reply = target.retry_unmoved(|target| {
            let owner = self.owner(target);
            target.ask(&owner, |link| {
                link.session.select(0)?;
                link.session.run("get", &[&self.key])
            })
        });
        match reply {
            Ok(value) => Ok(value.as_bytes().and_then(decode)),
            // A user whose rights end at the restored keys has placed none.
            Err(LiveError::Refused(_, Failure::Refused(refusal))) if refusal.missing_rule().is_some() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The primary that owns the marker's slot.
    pub fn owner(&self, target: &Target) -> Address {
        target.layout().primaries()[target.layout().owner(slot_of(&self.key))].address.clone()
    }

    pub fn name(&self) -> String {
        String::from_utf8_lossy(&self.key).into_owned()
    }

    pub fn is_key(&self, db: usize, key: &[u8]) -> bool {
        db == 0 && key == self.key
    }

    /// Sets the marker, and returns whether that was allowed. A user whose rights end at the restored keys cannot set
    /// it.
    pub fn place(&self, target: &mut Target, restore: Unfinished) -> Result<bool, LiveError> {
        match target.write(0, vec![Write::command("SET", &self.key, &[encode(restore).as_bytes()])]) {
            Ok(()) => Ok(true),
            Err(LiveError::KeyRefused(.., refusal)) if refusal.missing_rule().is_some() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Flushes the marker's primary, and sets the marker in the same transaction. Call this inside [`Target::retry`].
    pub fn outlast_flush(&self, target: &mut Target, restore: Unfinished) -> Result<(), LiveError> {
        let (owner, value) = (self.owner(target), encode(restore));
        let (flush, set): (&[&[u8]], &[&[u8]]) = (&[b"ASYNC"], &[&self.key, value.as_bytes()]);
        let outcome = target.change_with(&owner, |link| {
            link.session.select(0)?;
            link.transaction(&[("flushall", flush), ("set", set)])
        });
        let Err(LiveError::Refused(_, failure)) = outcome else { return outcome };
        target.change(&owner, "flushall", flush)?;
        eprintln!("Warning: {owner} refuses a transaction ({failure}), so the restore is unmarked for a moment");
        Ok(())
    }

    /// Fails if the marker is gone, because whoever has deleted it has most likely deleted restored keys too.
    pub fn require(&self, target: &mut Target) -> Result<(), LiveError> {
        // Renaming a key to itself changes nothing, is an error if it is missing, and follows a moving slot as every
        // write does.
        match target.write(0, vec![Write::command("RENAME", &self.key, &[&self.key])]) {
            Err(LiveError::KeyRefused(server, .., refusal)) if refusal.text.contains("no such key") => {
                Err(LiveError::Flushed(server))
            }
            // A service may forbid `RENAME`.
            Err(LiveError::KeyRefused(..)) => Ok(()),
            outcome => outcome,
        }
    }

    pub fn remove(&self, target: &mut Target) -> Result<(), LiveError> {
        target.write(0, vec![Write::deletion(&self.key)])
    }
}
