//! Lists the chains that end without a continuation, so that no restore hides data that the source has lost or dropped.
//!
//! ```text
//!   A   base ──────┬──────────┤          A ends without a continuation
//!   B              └ ─ ─ ─ ─ ─ base ───►  the latest data
//! ```
//!
//! The archive does not show why a chain has ended. A failover, a lost disk, a restart and the removal of a shard can
//! all leave the same objects. So this module states only what the objects show, and the operator judges.

use crate::SLACK_MS;
use crate::catalog::Catalog;
use crate::catalog::tips::Tip;
use crate::format::cut::Share;
use crate::format::error::Fault;
use crate::format::name::{Name, Period, Position, Scope};
use crate::format::store::Store;
use crate::mutants::{Mutant, breaks};
use crate::restore::{CUTS_TRIED_MAX, Goal, Plan, View, read_cuts};
use base::slots::SlotSet;
use repl::ReplicationId;
use std::cmp::Reverse;

/// A chain that neither the latest data nor another chain continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    /// Where and when the chain ends.
    pub tip: Tip,
    /// Whether the plan takes data from this chain.
    pub is_restored: bool,
    /// `None` for a whole server, and for a shard that no readable cut near its end gives a slot.
    pub last_slots: Option<LastSlots>,
}

/// The slots that a shard had in its last cut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastSlots {
    /// The slots.
    pub slots: SlotSet,
    /// The last time at which that cut is in force. It may lie in a gap, so only [`Goal::Cut`] is sure to plan it.
    pub until_ms: i64,
    /// When the shard was sampled for that cut.
    seen_ms: i64,
}

/// All chains that end without a continuation, with the newest first.
///
/// If the latest data cannot be planned, the data of `plan` takes its place.
pub fn endings(store: &dyn Store, catalog: &Catalog, plan: &Plan) -> Vec<Ending> {
    let links = Links::of(catalog);
    let latest = View::new(store, catalog.without(&[])).plan(Goal::Latest, None);
    let current = links.heirs_of_all(latest.as_ref().unwrap_or(plan).ends());
    let restored = links.heirs_of_all(plan.ends());

    // One replication ID is one chain, even if a full sync has left a hole in it.
    let mut tips = catalog.all_tips();
    tips.retain(|tip| !current.contains(&tip.position.id) && catalog.is_furthest(tip.position));
    if breaks(Mutant::EndingIsUnlisted) {
        tips.retain(|tip| !restored.contains(&tip.position.id));
    }
    tips.sort_by_key(|tip| Reverse(tip.last_ms));

    let describe = |tip: Tip| Ending {
        tip,
        is_restored: restored.contains(&tip.position.id),
        last_slots: match tip.scope {
            Scope::Server => None,
            Scope::Shard => last_slots(store, catalog, &links, tip),
        },
    };
    tips.into_iter().map(describe).collect()
}

/// Each position that another replication ID continues, with that ID.
struct Links(Vec<(Position, ReplicationId)>);

impl Links {
    fn of(catalog: &Catalog) -> Self {
        let links = catalog
            .segments()
            .filter_map(|segment| Some((Position { id: segment.parent?, offset: segment.start }, segment.id)));
        Self(links.collect())
    }

    /// The IDs that have the data at a position: its own, and those that continue it.
    fn heirs(&self, position: Position) -> Vec<ReplicationId> {
        let mut heirs = vec![position.id];
        let mut index = 0;
        while let Some(&id) = heirs.get(index) {
            for (fork, child) in &self.0 {
                if fork.id == id && fork.offset >= position.offset && !heirs.contains(child) {
                    heirs.push(*child);
                }
            }
            index += 1;
        }
        heirs
    }

    fn heirs_of_all(&self, positions: Vec<Position>) -> Vec<ReplicationId> {
        positions.into_iter().flat_map(|position| self.heirs(position)).collect()
    }
}

/// Reads the cuts from shortly before the end of a chain. An idle shard stays in the cuts after its last object, so the
/// search continues for as long as they have it.
fn last_slots(store: &dyn Store, catalog: &Catalog, links: &Links, tip: Tip) -> Option<LastSlots> {
    let cuts = catalog.entries().iter().filter(|entry| matches!(entry.name, Name::Cuts(_)));
    let periods: Vec<Period> = cuts.map(|entry| entry.name.period()).collect();
    let first = periods.partition_point(|period| period.first_ms <= tip.last_ms).saturating_sub(CUTS_TRIED_MAX);
    let is_own = |share: &&Share| links.heirs(share.position).contains(&tip.position.id);

    let mut found: Vec<LastSlots> = Vec::new();
    for period in &periods[first..] {
        let known_ms = found.iter().map(|last| last.until_ms).fold(tip.last_ms, i64::max);
        match last_slots_in(store, *period, is_own) {
            Ok(Some(last)) => found.push(last),
            Ok(None) if period.first_ms > known_ms + SLACK_MS => break,
            // An unreadable object may be a merge whose inputs are still there. The chain is listed in any case.
            Ok(None) | Err(_) => {}
        }
    }
    // The object that ends last need not have the freshest sample, because one of two archivers may be behind.
    found.into_iter().max_by_key(|last| (last.seen_ms, last.until_ms))
}

/// The slots of a chain in the last cut of one object that gives it any.
fn last_slots_in(
    store: &dyn Store,
    period: Period,
    is_own: impl Fn(&&Share) -> bool,
) -> Result<Option<LastSlots>, Fault> {
    let mut found: Option<LastSlots> = None;
    read_cuts(store, period, &mut |cut| {
        let shares: Vec<&Share> = cut.shares.iter().filter(&is_own).collect();
        if let Some(seen_ms) = shares.iter().map(|share| share.seen_ms).min() {
            let slots = shares.iter().flat_map(|share| share.slots.iter()).collect();
            found = Some(LastSlots { slots, until_ms: period.last_ms, seen_ms });
        } else if let Some(last) = &mut found {
            last.until_ms = last.until_ms.min(cut.at_ms - 1);
        }
    })?;

    // The first cut repeats the last one of the object before, and may be replaced at once.
    Ok(found.filter(|last| last.until_ms >= period.first_ms))
}
