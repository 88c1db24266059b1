//! Which replicas can load data that has hash fields with an expiry, or streams with the state of Redis 8.6 and 8.8.
//!
//! Such fields need RDB 12 (Redis 7.4) or RDB 80 (Valkey 9). A replica that reads neither format would fail to load the
//! snapshot and ask again at once, forever. Valkey and Rekindle announce their version, so old versions are refused.
//! Redis announces no version, and gets RDB 12. After three full syncs without an acknowledgement, such a replica must
//! wait a minute for the next sync, then twice as long, up to an hour. It is never refused for good, because the syncs
//! may have failed for another reason, or the replica may be upgraded.
//!
//! Such streams need RDB 13 or 14. Rekindle reads these formats and Valkey 9 does not. Both announce version 9, so both
//! get the same backoff as Redis.

use crate::api::ReplicaId;
use crate::context::Context;
use crate::primary::contact::FieldFormat;
use crate::primary::refusal::PsyncError;
use crate::primary::replicas::Replicas;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::kind::Feature;

const FREE_ATTEMPTS: u32 = 3;
const WAIT_MIN_MS: i64 = 60_000;
const WAIT_MAX_MS: i64 = 3_600_000;
/// The maximum number of addresses whose attempts are remembered.
const RECORDS_MAX: usize = 1024;

#[derive(Debug, Default)]
struct SyncAttempts {
    attempts: u32,
    retry_at_ms: i64,
    warned: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum FormatVerdict {
    Serve,
    Refuse { warn: bool },
}

/// Replicas, by address, that have asked for data in a newer format and acknowledged nothing since.
#[derive(Debug, Default)]
pub(crate) struct Unconfirmed(BTreeMap<String, SyncAttempts>);

impl Unconfirmed {
    fn record(&mut self, address: &str) -> &mut SyncAttempts {
        if self.0.len() >= RECORDS_MAX && !self.0.contains_key(address) {
            self.0.pop_first();
        }
        self.0.entry(address.into()).or_default()
    }

    /// Decides on a request for a full sync, and counts it if it is served.
    fn request(&mut self, now_ms: i64, address: &str, format: FieldFormat) -> FormatVerdict {
        if format == FieldFormat::Valkey {
            return FormatVerdict::Serve;
        }
        let record = self.record(address);
        if format == FieldFormat::Neither || now_ms < record.retry_at_ms {
            return FormatVerdict::Refuse { warn: !core::mem::replace(&mut record.warned, true) };
        }
        record.attempts += 1;
        record.warned = false;
        if let Some(excess) = record.attempts.checked_sub(FREE_ATTEMPTS) {
            record.retry_at_ms = now_ms + (WAIT_MIN_MS << excess.min(16)).min(WAIT_MAX_MS);
        }
        FormatVerdict::Serve
    }

    /// Refuses a client that needs a full sync with `feature`, and cannot load it or has repeatedly failed to load it.
    /// `is_deferred` means that the request may be put off, so it is not an attempt.
    pub fn check(
        &mut self,
        cx: &mut Context,
        replicas: &Replicas,
        now_ms: i64,
        client: ReplicaId,
        feature: Feature,
        is_deferred: bool,
    ) -> Result<(), PsyncError> {
        // Tools that only fetch the data have no port, and acknowledge nothing.
        let Some(contact) = replicas.contact(client).filter(|c| c.is_listening() && !c.data_only) else {
            return Ok(());
        };
        let format = match (feature, contact.field_format) {
            (Feature::NewerStreams, FieldFormat::Valkey) => FieldFormat::Unknown,
            (Feature::NewerStreams | Feature::FieldExpiry, format) => format,
        };
        if is_deferred && format == FieldFormat::Unknown {
            return Ok(());
        }

        let name = replicas.name(client);
        let FormatVerdict::Refuse { warn } = self.request(now_ms, &name, format) else { return Ok(()) };
        if warn {
            let what = match format {
                FieldFormat::Neither => "is too old for a full sync",
                FieldFormat::Unknown | FieldFormat::Valkey => {
                    "has not loaded its last full syncs, so the next is delayed"
                }
            };
            let cause = match feature {
                Feature::FieldExpiry => {
                    "hash fields with an expiry, which need Redis 7.4 or Valkey 9. Upgrade the replica or HPERSIST the fields"
                }
                Feature::NewerStreams => {
                    "streams that have seen XADD IDMP, XCFGSET or XNACK, which need Redis 8.8 or Rekindle. Upgrade the replica"
                }
            };
            cx.warn(format!("Replica {name} {what}: the data has {cause}"));
        }
        Err(PsyncError::UnreadableFormat(feature))
    }

    /// A replica has acknowledged, so it has loaded what it was sent.
    #[inline]
    pub fn confirm(&mut self, replicas: &Replicas, replica: ReplicaId) {
        if !self.0.is_empty() {
            self.0.remove(&replicas.name(replica));
        }
    }
}

/// Logs one warning for each replica that may not know `feature`.
pub fn warn_of_old_replicas(cx: &mut Context, replicas: &mut Replicas, feature: Feature) {
    let mut ids: Vec<_> = replicas.iter().map(|(id, _)| id).collect();
    ids.retain(|id| {
        replicas.contact_mut(*id).is_some_and(|contact| {
            let knows_it = feature == Feature::FieldExpiry && contact.field_format == FieldFormat::Valkey;
            !knows_it && !core::mem::replace(&mut contact.is_warned_of[feature as usize], true)
        })
    });

    let (what, too_old) = match feature {
        Feature::FieldExpiry => ("Hash fields now have expiries", "older than Redis 7.4 or Valkey 9"),
        Feature::NewerStreams => ("Streams now use XADD IDMP, XCFGSET or XNACK", "Valkey, or older than Redis 8.8"),
    };
    for id in ids {
        let name = replicas.name(id);
        cx.warn(format!(
                "{what}. If replica {name} is {too_old}, it drops these writes and the transactions around them: upgrade it and let it resync"
            ));
    }
}

#[cfg(test)]
mod tests {
    use super::FieldFormat::*;
    use super::*;

    #[test]
    fn the_version_decides_the_format() {
        let versions = ["9.1.2", "10.0.0", "8.1.4", FieldFormat::ANNOUNCED, "7.2.4", "x"];
        assert_eq!(
            versions.map(|v| FieldFormat::of_version(v.as_bytes())),
            [Valkey, Valkey, Neither, Valkey, Neither, Unknown]
        );
    }

    #[test]
    fn a_replica_that_never_loads_is_served_less_and_less_often() {
        let mut all = Unconfirmed::default();
        let served: Vec<i64> =
            (0..12_000).filter(|s| all.request(s * 1000, "a:1", Unknown) == FormatVerdict::Serve).collect();
        let waits: Vec<i64> = served.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert_eq!(waits, [1, 1, 60, 120, 240, 480, 960, 1920, 3600, 3600]);
        assert_eq!(all.request(12_000_000, "b:1", Unknown), FormatVerdict::Serve);
    }

    #[test]
    fn an_old_replica_is_logged_once_and_served_after_its_upgrade() {
        let mut all = Unconfirmed::default();
        let verdicts = [Neither, Neither, Valkey].map(|format| all.request(0, "a:1", format));
        assert_eq!(
            verdicts,
            [FormatVerdict::Refuse { warn: true }, FormatVerdict::Refuse { warn: false }, FormatVerdict::Serve]
        );
    }
}
