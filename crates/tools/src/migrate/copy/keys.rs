//! Copies and compares given keys between the two sides.

use super::store::{Keys, Shard, Store};
use crate::diff::{Depth, Difference, Which, difference};
use crate::migrate::Halt;
use crate::migrate::node::Node;
use base::text::quoted;
use client::Pipeline;
use client::Refusal;
use client::reply::text;
use resp::Value;
use std::collections::BTreeMap;
use std::hash::RandomState;
use std::time::Duration;

/// Both the source and the tool hold the payloads of a round, so the number of its keys is steered towards this size.
const ROUND_BYTES: usize = 4 << 20;
const ROUND_KEYS_MAX: usize = 512;
/// `DUMP` of a key with a longer payload stalls the source noticeably, so such a key is not copied again for each change.
const BIG_PAYLOAD_BYTES: usize = 256 << 10;
/// The two servers' clocks may be this far apart, so a key that expires so soon may be gone from the target already.
const CLOCK_SLACK_MS: i64 = 2000;

/// The payload and the expiry time for `RESTORE`, from the replies to `DUMP` and `PEXPIRETIME`. `None` if the key is gone.
pub fn dumped(payload: Value, expiry: Value) -> Result<Option<(Vec<u8>, String)>, Refusal> {
    Ok(match (Refusal::check("dump", payload)?, Refusal::check("pexpiretime", expiry)?.as_int()) {
        (Value::Bulk(payload), Some(at_ms @ -1..)) => Some((payload, at_ms.max(0).to_string())),
        _ => None,
    })
}

/// The result of comparing some keys.
#[derive(Default)]
struct Compared {
    differing: Keys,
    /// How many of those differ in a way that their expiry cannot explain.
    written: u64,
    /// The streams with consumer groups among the others.
    with_groups: Keys,
}

pub struct Pair {
    pub from: Store,
    pub to: Store,
    hash_key: RandomState,
    round_keys: usize,
    /// The keys whose last payload was big, by database and name, each with whether it has changed since.
    big: BTreeMap<(u32, Vec<u8>), bool>,
}

impl Pair {
    pub fn open(from: &Node, to: &Node, timeout: Duration) -> Result<Self, Halt> {
        let (from, mut to) = (Store::open(from, timeout)?, Store::open(to, timeout)?);
        for shard in to.shards.iter_mut().filter(|shard| shard.report().server.has_migration_lock.is_some()) {
            // Only a locked server needs the name, and it would refuse the first write with the reason.
            _ = shard.try_call("client|setname", &[spec::MIGRATE_CLIENT.as_bytes()])?;
        }
        Ok(Self { from, to, hash_key: RandomState::new(), round_keys: 8, big: BTreeMap::new() })
    }

    /// Makes the target's functions those of the source. A service may forbid `FUNCTION`, so it is not sent without need.
    pub fn copy_functions(&mut self) -> Result<(), Halt> {
        let has_functions = |shard: &Shard| shard.report().count("number_of_libraries") > 0;
        // Nothing makes the shards of a cluster have the same libraries.
        let mut payloads = Vec::new();
        for shard in self.from.shards.iter_mut().filter(|shard| has_functions(shard)) {
            payloads.push(shard.call("function|dump", &[])?);
        }
        if payloads.is_empty() && self.to.shards.iter().any(has_functions) {
            payloads.push(self.from.shards[0].call("function|dump", &[])?);
        }
        for shard in &mut self.to.shards {
            for (at, payload) in payloads.iter().enumerate() {
                let policy = if at == 0 { "FLUSH" } else { "REPLACE" };
                shard.call("function|restore", &[payload.as_bytes().unwrap_or_default(), policy.as_bytes()])?;
            }
        }
        Ok(())
    }

    /// Makes these keys of the target what they are in the source, which may lack them.
    pub fn copy(&mut self, db: u32, mut keys: &[Vec<u8>]) -> Result<(), Halt> {
        self.to.require_database(db)?;
        while !keys.is_empty() {
            let round;
            (round, keys) = keys.split_at(self.round_keys.min(keys.len()));
            let bytes = self.copy_round(db, round)?;
            self.round_keys =
                (round.len() * ROUND_BYTES / bytes.max(1)).clamp(1, ROUND_KEYS_MAX.min(self.round_keys * 2));
        }
        Ok(())
    }

    /// Copies keys that have changed. The big ones wait for [`Pair::copy_postponed`].
    pub fn copy_changed(&mut self, db: u32, keys: Keys) -> Result<(), Halt> {
        let mut small = Vec::new();
        for key in keys {
            let name = (db, key);
            match self.big.get_mut(&name) {
                Some(has_changed) => *has_changed = true,
                None => small.push(name.1),
            }
        }
        self.copy(db, &small)
    }

    /// Copies the big keys that have changed since their last copy. The writers have stopped.
    pub fn copy_postponed(&mut self) -> Result<(), Halt> {
        for ((db, key), has_changed) in std::mem::take(&mut self.big) {
            if has_changed {
                self.copy(db, &[key])?;
            }
        }
        Ok(())
    }

    /// Returns the size of the payloads.
    fn copy_round(&mut self, db: u32, keys: &[Vec<u8>]) -> Result<usize, Halt> {
        let values = self.from.by_owner(db, keys, |side, own| {
            let commands = own.iter().flat_map(|at| [[&b"DUMP"[..], &keys[*at]], [b"PEXPIRETIME", &keys[*at]]]);
            let (mut replies, mut values) = (side.session.pipeline(&Pipeline::of(commands))?.into_iter(), Vec::new());
            while let (Some(payload), Some(expiry)) = (replies.next(), replies.next()) {
                values.push(dumped(payload, expiry)?);
            }
            Ok(values)
        })?;
        let replies = self.to.by_owner(db, keys, |side, own| {
            side.session.pipeline(&Pipeline::of(own.iter().map(|at| match &values[*at] {
                Some((payload, at_ms)) => {
                    vec![&b"RESTORE"[..], &keys[*at], at_ms.as_bytes(), payload, b"REPLACE", b"ABSTTL"]
                }
                None => vec![&b"UNLINK"[..], &keys[*at]],
            })))
        })?;
        if let Some((key, error)) = keys.iter().zip(&replies).find(|(_, reply)| matches!(reply, Value::Error(_))) {
            let is_full = text(error).starts_with("OOM ");
            let cure = if is_full { " Run CONFIG SET maxmemory SIZE on TO, and run the tool again." } else { "" };
            return Err(Halt::Failed(format!(
                "TO refuses the key {:.200} of database {db}: {:.300}{cure}",
                quoted(key),
                text(error)
            )));
        }
        for (key, value) in keys.iter().zip(&values) {
            if value.as_ref().is_some_and(|(payload, _)| payload.len() > BIG_PAYLOAD_BYTES) {
                self.big.insert((db, key.clone()), false);
            }
        }
        Ok(values.iter().flatten().map(|(payload, _)| payload.len()).sum())
    }

    pub fn missing_in_source(&mut self, db: u32, keys: Keys) -> Result<Keys, Halt> {
        let prints = self.from.read(db, &keys, Depth::Type, &self.hash_key)?;
        Ok(keys.into_iter().zip(prints).filter(|(_, print)| print.kind.is_none()).map(|(key, _)| key).collect())
    }

    fn compare(&mut self, db: u32, keys: Keys) -> Result<Compared, Halt> {
        let Self { from, to, hash_key, .. } = self;
        let (old, new) = std::thread::scope(|scope| {
            let other = scope.spawn(|| to.read(db, &keys, Depth::Deliveries, hash_key));
            (
                from.read(db, &keys, Depth::Deliveries, hash_key),
                other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            )
        });
        let (soon_ms, mut found) = (jiff::Timestamp::now().as_millisecond() + CLOCK_SLACK_MS, Compared::default());
        for ((key, old), new) in keys.into_iter().zip(old?).zip(new?) {
            let is_expiring = old.expires_ms.or(new.expires_ms).is_some_and(|at_ms| at_ms < soon_ms);
            let has_groups = old.has_groups;
            if let Some(how) = difference(old, new, 0) {
                found.differing.push(key);
                found.written += u64::from(!(is_expiring && matches!(how, Difference::OnlyIn(Which::A | Which::B))));
            } else if has_groups {
                found.with_groups.push(key);
            }
        }
        Ok(found)
    }

    /// Copies those of the keys that differ, and returns how many a write must have changed.
    pub fn repair(&mut self, db: u32, keys: Keys) -> Result<u64, Halt> {
        let first = self.compare(db, keys)?;
        // No command shows exactly when an entry was delivered, and a claim need change nothing else. So such streams are copied again.
        self.copy(db, &first.with_groups)?;
        if first.differing.is_empty() {
            return Ok(0);
        }
        // A key or a field may have expired between the two reads.
        let second = self.compare(db, first.differing)?;
        self.copy(db, &[second.differing, second.with_groups].concat())?;
        Ok(second.written)
    }
}
