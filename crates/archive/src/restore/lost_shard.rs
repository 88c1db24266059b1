//! Finds the slots whose shard has begun again without its data, and the last cut that has that data.

use crate::catalog::Catalog;
use crate::format::cut::{Cut, Share};
use crate::format::error::Fault;
use crate::format::name::{Name, Period, Position};
use crate::format::store::Store;
use crate::restore::abandoned::heir_ids;
use crate::restore::{Goal, Plan, Refusal, View, read_cuts};
use base::slots::SlotSet;

/// A chain that had slots when it ended, and that no shard continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostShard {
    /// The end of the chain.
    pub end: Position,
    /// When the chain ended, Unix milliseconds.
    pub last_ms: i64,
    /// The slots that another chain has got without their data.
    pub slots: SlotSet,
    /// The last time at which a cut has those slots from it. That may lie in a gap, so only [`Goal::Cut`] plans it.
    pub cut_ms: i64,
}

/// The chain that had some slots last, and until when.
pub(super) struct FormerOwner {
    pub(super) position: Position,
    slots: SlotSet,
    pub(super) until_ms: i64,
}

/// The lost shards whose slots a plan takes from another chain. A shard that has moved its slots away is not lost.
pub fn lost_shards(store: &dyn Store, catalog: &Catalog, plan: &Plan) -> Result<Vec<LostShard>, Refusal> {
    around_damaged_merges(catalog, |catalog| find_lost_shards(store, catalog, plan))
}

/// Runs `read` again without each damaged object whose inputs are still there. A locked bucket keeps such a merge.
pub(super) fn around_damaged_merges<T>(
    catalog: &Catalog,
    read: impl Fn(&Catalog) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let has_inputs = |name: &Name| catalog.entries().iter().any(|own| own.name != *name && name.replaces(&own.name));
    let mut damaged = Vec::new();
    let mut outcome = read(catalog);
    while let Err(Refusal::Fault(Fault::Damaged(name, _))) = &outcome
        && has_inputs(name)
        && !damaged.contains(&**name)
    {
        damaged.push(**name);
        outcome = read(&catalog.without(&damaged));
    }
    outcome
}

/// When the archive first has the history that leads to `end`. A full sync under the same ID begins no new history.
fn begun_ms(catalog: &Catalog, end: Position) -> Option<i64> {
    let is_own = |name: &Name| name.end().is_some_and(|(own, _)| own.id == end.id && own.offset <= end.offset);
    let own = catalog.entries().iter().map(|entry| entry.name).filter(is_own);
    let first = own.min_by_key(|name| name.period().first_ms);
    let ends = first.and_then(|name| name.end()).map(|(first, _)| first).into_iter().chain([end]);
    // Retention may have deleted the first base, and kept segments that are older than the next one.
    let first_ms = first.map(|name| name.period().first_ms);
    ends.filter_map(|end| catalog.reachable_from_ms(end)).chain(first_ms).min()
}

fn find_lost_shards(store: &dyn Store, catalog: &Catalog, plan: &Plan) -> Result<Vec<LostShard>, Refusal> {
    let tips = catalog.tips();
    let mut view = View::new(store, catalog.without(&[]));
    let mut all = Vec::new();

    for part in &plan.parts {
        let Some(slots) = &part.slots else { continue };
        let Some(begun_ms) = begun_ms(catalog, part.route.end()) else { continue };

        for FormerOwner { position, mut slots, until_ms } in former_owners(store, catalog, slots.clone(), begun_ms)? {
            let heirs = heir_ids(catalog, position);
            let continues = |end: Position| heirs.contains(&end.id);
            if continues(part.route.end()) {
                continue;
            }

            // While a slot moves key by key, the plan has it from both chains.
            let kept = plan.parts.iter().filter(|other| continues(other.route.end()));
            for slot in kept.filter_map(|other| other.slots.as_ref()).flat_map(SlotSet::iter) {
                slots.remove(slot);
            }
            if slots.is_empty() {
                continue;
            }

            // The source of a move deletes the keys after the target's chain has begun.
            let last = tips.iter().filter(|tip| continues(tip.position)).max_by_key(|tip| tip.last_ms);
            if let Some(tip) = last
                && tip.last_ms <= begun_ms
                && !has_handed_over(store, catalog, tip.last_ms, begun_ms, continues, &slots)?
            {
                // The operator must get no advice that a restore would refuse.
                view.plan(Goal::Cut(until_ms), None)?;
                all.push(LostShard { end: tip.position, last_ms: tip.last_ms, slots, cut_ms: until_ms });
            }
        }
    }
    Ok(all)
}

/// Whether the cuts after a time show that a chain which ended at `ended_ms` has moved these slots away. The search
/// ends once another chain alone has one of them.
///
/// The chain's shard may be alive, because the source of a move stores nothing if its slots had no keys. Or the next
/// owner ran beside it, and the first cut after their move came late.
fn has_handed_over(
    store: &dyn Store,
    catalog: &Catalog,
    ended_ms: i64,
    after_ms: i64,
    is_of_chain: impl Fn(Position) -> bool,
    slots: &SlotSet,
) -> Result<bool, Refusal> {
    let mut is_seen = false;
    let mut successors = Vec::new();
    let mut taken = SlotSet::EMPTY;
    for period in periods_of_cuts(catalog).into_iter().filter(|period| period.last_ms > after_ms) {
        read_cuts(store, period, &mut |cut| {
            let is_moving =
                |slot| cut.shares.iter().any(|share| is_of_chain(share.position) && share.slots.contains(slot));

            for share in cut.shares.iter().filter(|share| share.seen_ms > after_ms) {
                if is_of_chain(share.position) {
                    is_seen = true;
                } else if overlap(&share.slots, slots) {
                    let mut is_first = false;
                    for slot in share.slots.iter().filter(|slot| slots.contains(*slot) && !is_moving(*slot)) {
                        is_first |= taken.insert(slot);
                    }
                    successors.extend(is_first.then_some(share.position));
                }
            }
        })?;

        if is_seen || !successors.is_empty() {
            break;
        }
    }

    let ran_beside = |successor: &Position| begun_ms(catalog, *successor).is_some_and(|ms| ms < ended_ms);
    Ok(is_seen || (taken == *slots && successors.iter().all(ran_beside)))
}

/// The periods of the objects with cuts, in the order of their ends.
fn periods_of_cuts(catalog: &Catalog) -> Vec<Period> {
    let objects = catalog.entries().iter().filter(|entry| matches!(entry.name, Name::Cuts(_)));
    let mut periods: Vec<Period> = objects.map(|entry| entry.name.period()).collect();
    periods.sort_by_key(|period| period.last_ms);
    periods
}

fn overlap(one: &SlotSet, other: &SlotSet) -> bool {
    one.as_bytes().iter().zip(other.as_bytes()).any(|(a, b)| a & b != 0)
}

/// The last owners of these slots before a time. The cuts just before it may lack the slots, which have no owner while
/// a lost shard is built again.
pub(super) fn former_owners(
    store: &dyn Store,
    catalog: &Catalog,
    mut wanted: SlotSet,
    before_ms: i64,
) -> Result<Vec<FormerOwner>, Refusal> {
    let mut periods = periods_of_cuts(catalog);
    periods.retain(|period| period.first_ms < before_ms);

    let mut owners = Vec::new();
    while !wanted.is_empty()
        && let Some((cut, until_ms)) = freshest_cut_with(store, &mut periods, &wanted, before_ms)?
    {
        // Of the two shares of a slot that is moving, the source's comes first.
        for share in cut.shares {
            let slots: SlotSet = share.slots.iter().filter(|slot| wanted.contains(*slot)).collect();
            if !slots.is_empty() {
                wanted = wanted.iter().filter(|slot| !slots.contains(*slot)).collect();
                owners.push(FormerOwner { position: share.position, slots, until_ms });
            }
        }
    }
    Ok(owners)
}

/// Like [`last_cut_with`], for the objects of all `periods`. Those without the slots are taken out of that list.
///
/// The object that ends last need not have the freshest cut, because one of two archivers may be behind.
fn freshest_cut_with(
    store: &dyn Store,
    periods: &mut Vec<Period>,
    slots: &SlotSet,
    before_ms: i64,
) -> Result<Option<(Cut, i64)>, Refusal> {
    let mut freshest = None;
    let mut freshest_ms = i64::MIN;
    for index in (0..periods.len()).rev() {
        if periods[index].last_ms < freshest_ms {
            break;
        }
        let Some((cut, until_ms)) = last_cut_with(store, periods[index], slots, before_ms)? else {
            periods.remove(index);
            continue;
        };

        let shares = cut.shares.iter().filter(|share| overlap(&share.slots, slots));
        if let Some(seen_ms) = shares.map(|share| share.seen_ms).min().filter(|seen_ms| *seen_ms > freshest_ms) {
            freshest = Some((cut, until_ms));
            freshest_ms = seen_ms;
        }
    }
    Ok(freshest)
}

/// The last cut of an object that has any of these slots before a time, and the last moment at which it is in force.
fn last_cut_with(
    store: &dyn Store,
    period: Period,
    slots: &SlotSet,
    before_ms: i64,
) -> Result<Option<(Cut, i64)>, Refusal> {
    let end_ms = period.last_ms.min(before_ms - 1);
    let has_any = |share: &Share| overlap(&share.slots, slots);

    let mut found: Option<(Cut, i64)> = None;
    read_cuts(store, period, &mut |cut| {
        if cut.at_ms <= end_ms && cut.shares.iter().any(has_any) {
            found = Some((cut, end_ms));
        } else if let Some((_, until_ms)) = &mut found {
            *until_ms = (*until_ms).min(cut.at_ms - 1);
        }
    })?;

    // The first cut repeats the last one of the object before, and may be replaced at once.
    Ok(found.filter(|(_, until_ms)| *until_ms >= period.first_ms))
}
