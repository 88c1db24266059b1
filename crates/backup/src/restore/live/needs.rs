//! What the data needs of a target. It is checked before anything there is deleted.

use super::batch::{Write, is_small};
use super::lengths::Lengths;
use super::rights::Commands;
use super::room::Weights;
use super::target::Target;
use super::versions::is_at_least;
use crate::restore::databases::KeyCounts;
use crate::restore::error::RestoreError;
use crate::restore::error::live::LiveError;
use crate::restore::part::{Extras, LoadedPart, end_of};
use crate::tool::now_ms;
use base::kind::Feature;
use base::slots::{SlotSet, slot_of};
use client::Failure;
use keyspace::{EntryRef, StrRef};
use options::values::RdbDialect;
use resp::Value;

/// What the first reading of the shards has found, for the checks of the target.
#[derive(Debug, Default)]
pub struct DataNeeds {
    pub keys: KeyCounts,
    /// The slots that have any of those keys.
    pub slots: SlotSet,
    /// The slots in which the source has keys, whether they are chosen or not.
    pub occupied: SlotSet,
    pub extras: Extras,
    /// A larger stream is written in commands.
    pub stream_bytes_max: usize,
    /// The commands that write the keys for which one `RESTORE` is not enough.
    pub commands: Commands,
    pub longest: Lengths,
    pub weights: Weights,
    has_expiring_fields: bool,
    has_newer_streams: bool,
}

impl DataNeeds {
    /// A stream above `stream_bytes_max` is going to be written in commands.
    pub fn new(stream_bytes_max: usize) -> Self {
        Self { stream_bytes_max, ..Self::default() }
    }

    /// With `resumes_ttl`, keys that have expired since their moment are written too.
    pub fn add(&mut self, part: &LoadedPart, resumes_ttl: bool) -> Result<(), RestoreError> {
        self.keys.extend(part.counts());
        self.occupied.extend(part.occupied.iter());
        let now_ms = now_ms();
        for db in part.keyspace.iter() {
            db.scan(0, usize::MAX, |entry| {
                self.slots.insert(slot_of(entry.key()));
                if resumes_ttl || end_of(entry).is_none_or(|at_ms| at_ms > now_ms) {
                    self.add_key(entry);
                }
            });
        }
        self.has_expiring_fields |= part.keyspace.has_expiring_fields();
        self.has_newer_streams |= part.keyspace.newest_feature() == Some(Feature::NewerStreams);
        self.extras.join(&part.extras)
    }

    fn add_key(&mut self, entry: EntryRef<'_>) {
        self.weights.add(entry);
        if is_small(entry) {
            return;
        }
        // `APPEND` cannot make a string longer than one argument may be.
        self.longest.argument = self.longest.argument.max(entry.string(&mut [0; 20]).map_or(0, StrRef::len));
        // The dialects differ by a few bytes.
        for command in Write::of(entry, RdbDialect::Redis, self.stream_bytes_max).commands() {
            let (parsed, _) = resp::parse_value(command).ok().flatten().expect("the engine writes whole commands");
            let words: Vec<&[u8]> = parsed.elements().iter().filter_map(Value::as_bytes).collect();
            self.longest.request = self.longest.request.max(command.len());
            self.longest.argument = words.iter().map(|word| word.len()).fold(self.longest.argument, usize::max);
            self.commands.add(&words);
        }
    }

    /// Checks that the target knows the data's formats, and has its databases.
    pub fn check(&self, target: &mut Target) -> Result<(), LiveError> {
        for primary in target.primaries() {
            let lacks = |what: String| LiveError::Lacks(primary.address.clone(), what);
            let features = [
                (true, [7, 0], Some([7, 0]), "the format of Redis 7.0"),
                (
                    self.has_expiring_fields,
                    [7, 4],
                    Some([9, 0]),
                    "hash fields with an expiry, which need Redis 7.4 or Valkey 9",
                ),
                (
                    self.has_newer_streams,
                    [8, 8],
                    None,
                    "streams with idempotence or released entries, which need Redis 8.8",
                ),
            ];
            for (is_needed, redis, valkey, what) in features {
                if is_needed && !is_at_least(&primary.report, redis, valkey) {
                    return Err(lacks(format!("support for {what}")));
                }
            }
            for db in self.keys.databases() {
                match target.ask(&primary.address, |link| link.session.select(db)) {
                    Err(LiveError::Refused(_, Failure::Refused(refusal))) if refusal.missing_rule().is_none() => {
                        return Err(lacks(format!("database {db}, in which the source has keys")));
                    }
                    outcome => outcome?,
                }
            }
        }
        Ok(())
    }
}
