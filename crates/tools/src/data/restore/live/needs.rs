//! What the data needs of a target. It is checked before anything there is deleted.

use super::error::LiveError;
use super::marker;
use super::target::Target;
use crate::data::restore::error::RestoreError;
use crate::data::restore::part::{Extras, Part};
use base::kind::Feature;
use client::Failure;
use client::listing::Address;
use client::topology::{Product, Report};
use options::values::RdbDialect;

/// All that is remembered of the shards after a first reading.
#[derive(Debug, Default)]
pub struct Needs {
    pub keys: u64,
    pub extras: Extras,
    last_db: usize,
    /// One of the keys, with which the right to write them is tried.
    sample: Option<Vec<u8>>,
    has_expiring_fields: bool,
    has_newer_streams: bool,
}

/// Whether the server is Rekindle, or at least this release of Redis or of Valkey.
fn is_at_least(report: &Report, redis: [u32; 2], valkey: Option<[u32; 2]>) -> bool {
    let (product, version) = report.product();
    let numbers = version.split('.').map_while(|number| number.parse::<u32>().ok());
    match product {
        Product::Rekindle => true,
        Product::Redis => numbers.ge(redis),
        Product::Valkey => valkey.is_some_and(|valkey| numbers.ge(valkey)),
    }
}

/// Servers disagree on the bytes of some entries in streams. Rekindle reads both forms.
pub fn dialect_of(report: &Report) -> RdbDialect {
    if is_at_least(report, [8, 8], Some([9, 1])) { RdbDialect::NewerRedis } else { RdbDialect::Redis }
}

impl Needs {
    pub fn add(&mut self, part: &Part) -> Result<(), RestoreError> {
        self.keys += part.keys();
        let used = part.keyspace.iter().enumerate().filter(|(_, db)| !db.is_empty());
        self.last_db = used.map(|(number, _)| number).fold(self.last_db, usize::max);
        for db in part.keyspace.iter() {
            let mut cursor = 0;
            while self.sample.is_none() {
                cursor = db.scan(cursor, 1, |entry| self.sample = Some(entry.key().to_vec()));
                if cursor == 0 {
                    break;
                }
            }
        }
        self.has_expiring_fields |= part.keyspace.has_expiring_fields();
        self.has_newer_streams |= part.keyspace.newest_feature() == Some(Feature::NewerStreams);
        self.extras.join(&part.extras)
    }

    /// `deletes_all` says that the restore also deletes keys that the source lacks, whatever their names.
    pub fn check(&self, target: &mut Target, deletes_all: bool) -> Result<(), LiveError> {
        for primary in target.layout().primaries().to_vec() {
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
            match target.ask(&primary.address, |link| link.select(self.last_db)) {
                Err(LiveError::Refused(_, Failure::Refused(refusal))) if refusal.missing_rule().is_none() => {
                    return Err(lacks(format!("database {}, in which the source has keys", self.last_db)));
                }
                outcome => outcome?,
            }
            for key in self.sample.as_deref().into_iter().chain(deletes_all.then_some(marker::PREFIX.as_bytes())) {
                check_right(target, &primary.address, key)?;
            }
        }
        Ok(())
    }
}

/// `RESTORE` counts as dangerous, so many users who may delete keys lack it. No server takes an empty payload, so this changes nothing.
fn check_right(target: &mut Target, primary: &Address, key: &[u8]) -> Result<(), LiveError> {
    target.ask(primary, |link| match link.call("restore", &[key, b"0", b""]) {
        Err(Failure::Refused(refusal))
            if refusal.missing_rule().is_none() && !refusal.text.contains("unknown command") =>
        {
            Ok(())
        }
        outcome => outcome.map(drop),
    })
}
