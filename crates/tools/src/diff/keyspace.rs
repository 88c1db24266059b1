//! All keys of one side of a comparison: those of a server, or of all primaries of a cluster.

use super::reading::{Depth, Fingerprint};
use super::side::Side;
use base::slots::{SLOTS, Slot, SlotSet, slot_of};
use client::group::{SlotOwners, covers_slots_once};
use client::listing::Line;
use client::reply::text;
use client::{Endpoint, Failure, Refusal};
use std::hash::RandomState;

/// The servers that have the keys, each with its slots.
pub struct Keyspace {
    pub(super) shards: Vec<(Side, SlotSet)>,
}

impl From<Side> for Keyspace {
    fn from(side: Side) -> Self {
        Self { shards: vec![(side, (0..SLOTS as Slot).collect())] }
    }
}

/// The reply to `CLUSTER NODES`, as `parse` reads it.
fn listing<T>(side: &mut Side, parse: fn(&str) -> Option<T>) -> Result<T, Failure> {
    let parsed = parse(&text(&side.session.run("cluster|nodes", &[])?));
    Ok(parsed.ok_or_else(|| Refusal::new("cluster|nodes", b"the reply cannot be read"))?)
}

impl Keyspace {
    /// A node of a cluster stands for the whole cluster.
    pub fn open(endpoint: &Endpoint) -> Result<Self, Failure> {
        let mut first = Side::open(endpoint)?;
        if !first.report.info.is_clustered() {
            return Ok(first.into());
        }

        let mut shards = Vec::new();
        for (address, slots) in listing(&mut first, SlotOwners::parse)?.places(&endpoint.target.address()) {
            let blame = |failure| Failure::Unreachable(format!("the shard of {address}: {failure}").as_str().into());
            shards.push((Side::open(&endpoint.at(&address)).map_err(blame)?, slots));
        }
        Ok(Self { shards })
    }

    /// Whether each slot is on exactly one of the servers, where it was at the start, and is not being moved.
    pub(super) fn is_settled(&mut self) -> Result<bool, Failure> {
        for (side, slots) in self.shards.iter_mut().filter(|(side, _)| side.report.info.is_clustered()) {
            let own = listing(side, Line::parse_all)?.into_iter().find(|line| line.has_flag("myself"));
            if !own.is_some_and(|own| own.slots == *slots && own.migrating.is_empty() && own.importing.is_empty()) {
                return Ok(false);
            }
        }
        Ok(covers_slots_once(self.shards.iter().map(|(_, slots)| slots)))
    }

    pub(super) fn run_ids(&self) -> impl Iterator<Item = &str> {
        self.shards.iter().map(|(side, _)| side.report.info.get("run_id")).filter(|id| !id.is_empty())
    }

    pub(super) fn used_databases(&mut self) -> Result<Vec<u32>, Failure> {
        let mut used = Vec::new();
        for (side, _) in &mut self.shards {
            used.extend(side.used_databases()?);
        }
        Ok(used)
    }

    pub(super) fn select(&mut self, db: u32) -> Result<(), Failure> {
        for (side, _) in &mut self.shards {
            side.select(db)?;
        }
        Ok(())
    }

    /// Reads each key from its owner.
    pub(super) fn read(
        &mut self,
        keys: &[Vec<u8>],
        depth: Depth,
        key: &RandomState,
    ) -> Result<Vec<Fingerprint>, Failure> {
        if let [(side, _)] = &mut self.shards[..] {
            return side.read(keys, depth, key);
        }

        let mut prints = vec![Fingerprint::default(); keys.len()];
        for (side, slots) in &mut self.shards {
            let places: Vec<usize> = (0..keys.len()).filter(|at| slots.contains(slot_of(&keys[*at]))).collect();
            let own: Vec<Vec<u8>> = places.iter().map(|at| keys[*at].clone()).collect();
            for (at, print) in places.into_iter().zip(side.read(&own, depth, key)?) {
                prints[at] = print;
            }
        }
        Ok(prints)
    }
}
