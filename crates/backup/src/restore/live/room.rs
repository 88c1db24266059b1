//! Whether the data fits into the target's `maxmemory`. This is an estimate, so it only guards the deletion of what the
//! target has.

use super::contents;
use super::target::Target;
use crate::restore::error::live::LiveError;
use base::slots::{Slot, slot_of};
use client::group::Primary;
use client::listing::Address;
use client::topology::Product;
use keyspace::{EntryRef, StrRef, ValueRef};
use std::collections::BTreeMap;

/// What Redis and Valkey need beyond Rekindle for a key, and for an element of a value that they keep in a table, in
/// bytes.
const KEY_SURCHARGE: u64 = 64;
const ELEMENT_SURCHARGE: u64 = 56;
/// By default they keep a hash, a set or a sorted set in a table if it has more elements than this.
const PACKED_ELEMENTS_MAX: usize = 128;
/// The estimate is raised by this fraction of itself, for the index of the keys and for rounding.
const MARGIN_DIVISOR: u64 = 20;

/// The memory of some keys in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Weight {
    in_rekindle: u64,
    in_others: u64,
}

/// The memory that the keys of each slot take.
#[derive(Debug, Default)]
pub struct Weights(BTreeMap<Slot, Weight>);

impl Weights {
    pub fn add(&mut self, entry: EntryRef<'_>) {
        let elements = match entry.value() {
            ValueRef::Hash(hash) => hash.len(),
            ValueRef::Set(set) => set.len(),
            ValueRef::ZSet(zset) => zset.len(),
            ValueRef::None
            | ValueRef::Bytes(_)
            | ValueRef::Chunked(_)
            | ValueRef::Int(_)
            | ValueRef::Score(_)
            | ValueRef::List(_)
            | ValueRef::Stream(_) => 0,
        };
        let in_tables = if elements > PACKED_ELEMENTS_MAX { elements as u64 } else { 0 };
        // The target stores the zeros of a sparse string.
        let bytes = entry.memory_usage().max(entry.string(&mut [0; 20]).map_or(0, StrRef::len)) as u64;
        let weight = self.0.entry(slot_of(entry.key())).or_default();
        weight.in_rekindle += bytes;
        weight.in_others += bytes + KEY_SURCHARGE + in_tables * ELEMENT_SURCHARGE;
    }

    fn needed_on(&self, target: &Target, primary: usize) -> u64 {
        let layout = target.layout();
        let is_rekindle = layout.primaries()[primary].report.product().0 == Product::Rekindle;
        let own = self.0.iter().filter(|(slot, _)| layout.owner(**slot) == primary);
        let bytes: u64 = own.map(|(_, weight)| if is_rekindle { weight.in_rekindle } else { weight.in_others }).sum();
        bytes + bytes / MARGIN_DIVISOR
    }

    /// Checks that each primary has room for its keys once those that match the pattern are deleted, or without one
    /// all.
    pub fn check(&self, target: &mut Target, pattern: Option<&str>) -> Result<(), LiveError> {
        let mut freed: Option<BTreeMap<Address, u64>> = None;
        for (at, primary) in target.layout().primaries().to_vec().into_iter().enumerate() {
            let (limit, needed) = (primary.report.count("maxmemory"), self.needed_on(target, at));
            if limit == 0 || needed == 0 || used_bytes(&primary) + needed <= limit {
                continue;
            }
            let kept = match pattern {
                None => fixed_bytes(&primary, needed),
                Some(pattern) => {
                    if freed.is_none() {
                        freed = Some(weigh_matching(target, pattern)?);
                    }
                    let freed = freed.as_ref().and_then(|freed| freed.get(&primary.address)).unwrap_or(&0);
                    used_bytes(&primary).saturating_sub(*freed)
                }
            };
            if kept + needed > limit {
                return Err(LiveError::TooSmall { server: primary.address, needed, room: limit.saturating_sub(kept) });
            }
        }
        Ok(())
    }
}

/// The memory that counts for a primary's `maxmemory` now.
fn used_bytes(primary: &Primary) -> u64 {
    primary.report.count("used_memory").saturating_sub(primary.report.count("mem_not_counted_for_evict"))
}

/// The memory of a primary without keys, after so many bytes of writes have passed through its replication backlog.
fn fixed_bytes(primary: &Primary, written: u64) -> u64 {
    let count = |field| primary.report.count(field);
    let backlog = count("repl_backlog_size").min(count("repl_backlog_histlen") + written);
    count("used_memory_startup") + if count("repl_backlog_active") > 0 { backlog } else { 0 }
}

/// The memory of each primary's keys that match.
fn weigh_matching(target: &mut Target, pattern: &str) -> Result<BTreeMap<Address, u64>, LiveError> {
    let mut weights = BTreeMap::new();
    contents::scan(target, pattern, &mut |target, address, _, keys| {
        *weights.entry(address.clone()).or_default() += target.ask(address, |link| link.memory_usage(&keys))?;
        Ok(())
    })?;
    Ok(weights)
}
