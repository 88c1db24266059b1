//! One side of a copy: a server, or the primaries of a cluster. Each request goes to the owner of its key.

use super::marker;
use crate::diff::UNLISTED_DATABASES_MAX;
use crate::diff::{Depth, Fingerprint, Side};
use crate::migrate::Halt;
use crate::migrate::node::Node;
use base::slots::{SLOTS, Slot, SlotSet, slot_of};
use client::group::SlotOwners;
use client::listing::Line;
use client::reply::text;
use client::topology::Report;
use client::{Failure, Refusal};
use resp::Value;
use std::collections::BTreeSet;
use std::hash::RandomState;
use std::time::Duration;

pub type Keys = Vec<Vec<u8>>;

pub struct Shard {
    pub node: Node,
    side: Side,
    slots: SlotSet,
}

impl Shard {
    fn open(node: Node, slots: SlotSet, timeout: Duration) -> Result<Self, Halt> {
        Ok(Self { side: node.side(timeout)?, node, slots })
    }

    /// A service whose `INFO` lists no database must not pass for empty, so this adds the counts of `DBSIZE` to the report.
    fn count_unlisted_keys(&mut self) -> Result<(), Halt> {
        if self.report().info.numbered("db").next().is_some() {
            return Ok(());
        }
        for db in 0..UNLISTED_DATABASES_MAX {
            if !self.with(|side| side.try_select(db))? {
                break;
            }
            if let Some(keys @ 1..) = self.call("dbsize", &[])?.as_int() {
                self.side.report.amend(format!("db{db}"), format!("keys={keys}"));
            }
        }
        self.with(|side| side.select(0))
    }

    pub fn report(&self) -> &Report {
        &self.side.report
    }

    /// It changes with a restart and a failover, after which cursors mean nothing.
    pub fn run_id(&self) -> &str {
        self.report().info.get("run_id")
    }

    /// It names the shard across restarts and failovers.
    pub fn first_slot(&self) -> Slot {
        self.slots.iter().next().expect("a shard has slots")
    }

    /// Which part of its slots another shard has too, from 0 to 1.
    pub fn overlap_with(&self, other: &Self) -> f64 {
        self.slots.iter().filter(|slot| other.slots.contains(*slot)).count() as f64 / self.slots.len() as f64
    }

    /// Runs one command, and returns the error with which the server answers, if it does.
    pub fn try_call(&mut self, command: &'static str, args: &[&[u8]]) -> Result<Result<Value, Refusal>, Halt> {
        self.with(|side| side.session.try_run(command, args))
    }

    /// Uses its connection, and names the server in an error.
    pub fn with<T>(&mut self, work: impl FnOnce(&mut Side) -> Result<T, Failure>) -> Result<T, Halt> {
        work(&mut self.side).map_err(|failure| Halt::Failed(self.node.blame(&failure)))
    }

    /// Runs one command. `command` is its name in ACL rules.
    pub fn call(&mut self, command: &'static str, args: &[&[u8]]) -> Result<Value, Halt> {
        self.try_call(command, args)?.map_err(|refusal| Halt::Failed(self.node.blame(&refusal.into())))
    }
}

/// The primaries that have slots, from the reply of `entry` to `CLUSTER NODES`. Each slot is in exactly one.
pub fn owners(reply: &Value, entry: &str) -> Result<SlotOwners, Halt> {
    let unreadable = || format!("{entry}: the reply to CLUSTER NODES cannot be read");
    let owners = SlotOwners::parse(&text(reply)).ok_or_else(unreadable)?;
    if !owners.is_complete() {
        return Err(Halt::Refused(format!("in the cluster of {entry}, not every slot has one owner")));
    }
    Ok(owners)
}

pub struct Store {
    /// There is at least one, and each slot is in exactly one.
    pub shards: Vec<Shard>,
}

impl Store {
    pub fn open(entry: &Node, timeout: Duration) -> Result<Self, Halt> {
        let neighbour = |address| Node::new(entry.endpoint().at(&address));
        let mut first = Shard::open(neighbour(entry.address()), (0..SLOTS as Slot).collect(), timeout)?;
        let mut shards = Vec::new();
        if first.report().info.is_clustered() {
            for (address, slots) in
                owners(&first.call("cluster|nodes", &[])?, &entry.to_string())?.places(&entry.address())
            {
                let mut shard = Shard::open(neighbour(address), slots, timeout)?;
                // Only a node's own line shows its open slots.
                let own = Line::parse_all(&text(&shard.call("cluster|nodes", &[])?)).unwrap_or_default();
                if own.iter().any(|line| !line.migrating.is_empty() || !line.importing.is_empty()) {
                    return Err(Halt::Refused(format!("{} is moving slots. Let that end first", shard.node)));
                }
                shards.push(shard);
            }
        } else {
            shards.push(first);
        }
        for shard in &mut shards {
            let report = shard.report();
            if report.is_sentinel() || !report.info.is_primary() || report.info.get("loading") == "1" {
                return Err(Halt::Refused(format!("{} is no primary, or is loading its data", shard.node)));
            }
            shard.count_unlisted_keys()?;
        }
        Ok(Self { shards })
    }

    pub fn report(&self) -> &Report {
        self.shards[0].report()
    }

    /// How many keys it had when it was opened.
    pub fn keys(&self) -> u64 {
        self.shards.iter().map(|shard| shard.report().keys()).fold(0, u64::saturating_add)
    }

    /// Each shard with database 0, and each other in which it had keys when it was opened.
    pub fn parts(&self) -> Vec<(usize, u32)> {
        let mut parts = Vec::new();
        for (at, shard) in self.shards.iter().enumerate() {
            parts.push((at, 0));
            parts.extend(shard.report().info.numbered("db").filter(|(db, _)| *db > 0).map(|(db, _)| (at, db)));
        }
        parts
    }

    pub fn databases(&self) -> BTreeSet<u32> {
        self.parts().into_iter().map(|(_, db)| db).collect()
    }

    /// Whether a pass over `earlier` has seen all places in which this store has keys.
    pub fn covers_as(&self, earlier: &Self) -> bool {
        let is_known = |shard: &Shard| {
            let had = |old: &Shard, db| old.report().info.numbered("db").any(|(known, _)| known == db);
            earlier.shards.iter().any(|old| {
                (old.run_id(), &old.slots) == (shard.run_id(), &shard.slots)
                    && shard.report().info.numbered("db").all(|(db, _)| had(old, db))
            })
        };
        self.shards.iter().all(is_known)
    }

    pub fn shares_a_server_with(&self, other: &Self) -> bool {
        let is_same = |a: &Shard, b: &Shard| {
            a.node.address() == b.node.address() || !a.run_id().is_empty() && a.run_id() == b.run_id()
        };
        self.shards.iter().any(|a| other.shards.iter().any(|b| is_same(a, b)))
    }

    pub fn ping(&mut self) -> Result<(), Halt> {
        for shard in &mut self.shards {
            shard.call("ping", &[])?;
        }
        Ok(())
    }

    /// Selects a database for writing to it.
    pub fn require_database(&mut self, db: u32) -> Result<(), Halt> {
        for shard in &mut self.shards {
            match shard.side.select(db) {
                Ok(()) if shard.side.has_database() => {}
                Err(Failure::Refused(refusal)) if refusal.missing_rule().is_some() => {
                    return Err(Halt::Failed(shard.node.blame(&refusal.into())));
                }
                Ok(()) | Err(Failure::Refused(_)) => {
                    return Err(Halt::Refused(format!("FROM has keys in database {db}, which {} lacks", shard.node)));
                }
                Err(failure) => return Err(Halt::Failed(shard.node.blame(&failure))),
            }
        }
        Ok(())
    }

    /// The owner of a key, with this database selected.
    pub fn owner(&mut self, db: u32, key: &[u8]) -> Result<&mut Shard, Halt> {
        let slot = slot_of(key);
        let shard = self.shards.iter_mut().find(|shard| shard.slots.contains(slot)).expect("each slot has an owner");
        shard.with(|side| side.select(db))?;
        Ok(shard)
    }

    /// Some keys of a shard, and the cursor of the next ones unless these are the last. The marker is no data, and is left out.
    pub fn scan(&mut self, shard: usize, db: u32, cursor: &[u8]) -> Result<(Keys, Option<Vec<u8>>), Halt> {
        let (mut keys, next) = self.shards[shard].with(|side| {
            side.select(db)?;
            side.scan(cursor)
        })?;
        keys.retain(|key| !marker::is_marker(db, key));
        Ok((keys, next))
    }

    /// Gives each shard the places of its keys among `keys`, and returns the results in the order of the keys.
    pub fn by_owner<T>(
        &mut self,
        db: u32,
        keys: &[Vec<u8>],
        mut work: impl FnMut(&mut Side, &[usize]) -> Result<Vec<T>, Failure>,
    ) -> Result<Vec<T>, Halt> {
        let (slots, mut results): (Vec<Slot>, _) = (keys.iter().map(|key| slot_of(key)).collect(), Vec::new());
        for shard in &mut self.shards {
            let own: Vec<usize> = (0..keys.len()).filter(|at| shard.slots.contains(slots[*at])).collect();
            if !own.is_empty() {
                shard.with(|side| side.select(db))?;
                let found = shard.with(|side| work(side, &own))?;
                results.extend(own.into_iter().zip(found));
            }
        }
        results.sort_by_key(|(at, _)| *at);
        Ok(results.into_iter().map(|(_, result)| result).collect())
    }

    pub fn read(
        &mut self,
        db: u32,
        keys: &[Vec<u8>],
        depth: Depth,
        key: &RandomState,
    ) -> Result<Vec<Fingerprint>, Halt> {
        self.by_owner(db, keys, |side, own| {
            side.read(&own.iter().map(|at| keys[*at].clone()).collect::<Keys>(), depth, key)
        })
    }
}
