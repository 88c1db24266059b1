//! Finds the old moments that retention must keep, because they may be the only good copy.
//!
//! A server that has lost its data begins a new chain. The last moment of the previous chain is kept until the new chain's beginning has
//! passed the retention horizon, and also for as long as the server has no keys.

use crate::SLACK_MS;
use crate::catalog::Catalog;
use crate::catalog::tips::Tip;
use crate::format::cut::Cut;
use crate::format::error::Fault;
use crate::format::framer::Framer;
use crate::format::name::{Name, Period, Position, Scope};
use crate::format::store::Store;
use crate::mutants::{Mutant, breaks};
use crate::restore::{Snapshot, read_cuts, read_steps};
use crate::upkeep::needs::RetentionNeeds;
use base::slots::SlotSet;
use repl::ReplicationId;
use std::collections::BTreeMap;
use std::io::Read;
use std::ops::ControlFlow;

/// A snapshot larger than this is assumed to have keys.
const BLANK_BYTES_MAX: u64 = 64 << 10;

fn old_tips(catalog: &Catalog, scope: Scope, horizon_ms: i64) -> Vec<Tip> {
    let is_old = |tip: &Tip| tip.scope == scope && tip.last_ms < horizon_ms && !breaks(Mutant::EndedChainExpires);
    catalog.tips().into_iter().filter(is_old).collect()
}

/// The ends of servers' chains that must stay restorable.
pub(crate) fn held_tips(catalog: &Catalog, horizon_ms: i64, needs: &RetentionNeeds) -> Vec<Position> {
    let has_keys = needs.keyless.is_empty();
    let has_old_successor = |tip: &Tip| {
        let mut later = catalog.bases().filter(|base| (tip.last_ms..=horizon_ms).contains(&base.at_ms));
        // A later base may come from a copy of the server. Only an archiver's note tells when the chain's true successor began.
        let has_young_one = needs.left.iter().any(|(id, at_ms)| *at_ms > horizon_ms && may_end_with(catalog, *id, tip))
            && !breaks(Mutant::CopyIsSuccessor);
        !has_young_one && later.any(|base| !catalog.leads(base.position, tip.position))
    };
    let held =
        old_tips(catalog, Scope::Server, horizon_ms).into_iter().filter(|tip| !has_keys || !has_old_successor(tip));
    let mut held: Vec<Position> = held.map(|tip| tip.position).collect();

    // A copy may continue the very history that an archiver has left. That history is then no tip.
    for (id, at_ms) in &needs.left {
        if (*at_ms > horizon_ms || !has_keys) && !breaks(Mutant::CopyIsSuccessor) {
            held.extend(end_of_group(catalog, *id));
        }
    }
    held
}

/// The last position of a history that is not a shard's.
fn end_of_group(catalog: &Catalog, id: ReplicationId) -> Option<Position> {
    let ends = catalog.entries().iter().filter_map(|entry| entry.name.end());
    let (end, scope) = ends.filter(|(end, _)| end.id == id).max_by_key(|(end, _)| end.offset)?;
    (scope == Scope::Server).then_some(end)
}

/// Whether an archiver that has noted this history may have stored `tip` last. It notes a history only after the first
/// object, and so can miss one that ends at once.
fn may_end_with(catalog: &Catalog, noted: ReplicationId, tip: &Tip) -> bool {
    let names = catalog.entries().iter().map(|entry| entry.name);
    let of_history = names.filter(|name| name.end().is_some_and(|(end, _)| end.id == noted));
    let ended_ms = of_history.map(|name| name.period().last_ms).max();
    noted == tip.position.id || ended_ms.is_some_and(|ended_ms| ended_ms <= tip.last_ms)
}

/// The earliest moment of a cluster that must stay restorable. The other shards' streams continue from that moment, so all later moments
/// are kept too.
pub(crate) fn held_moment(
    store: &dyn Store,
    catalog: &Catalog,
    horizon_ms: i64,
    needs: &RetentionNeeds,
) -> Result<Option<i64>, Fault> {
    let spans: Vec<_> = catalog.spans().into_iter().filter(|span| span.end.is_none()).collect();
    // A chain's objects can end later than the last cut that refers to the chain.
    let has_old_gap = spans.iter().any(|span| span.last_ms < horizon_ms);
    let tips = old_tips(catalog, Scope::Shard, if has_old_gap { i64::MAX } else { horizon_ms });
    let (mut cuts, mut held) = (BTreeMap::new(), Vec::new());
    for tip in tips {
        // The last moment that uses the chain is the end of a span, or the chain's own end if its successor came without a gap.
        let mut moments: Vec<(i64, i64)> = Vec::new();
        for (index, span) in spans.iter().enumerate() {
            moments.extend((span.first_ms..span.last_ms).contains(&tip.last_ms).then_some((tip.last_ms, tip.last_ms)));
            moments.push((span.last_ms, spans.get(index + 1).map_or(i64::MAX, |next| next.first_ms)));
        }
        for (at_ms, successor_ms) in moments.into_iter().rev() {
            let slots = slots_at(store, catalog, &mut cuts, at_ms, tip.position)?;
            // The shard may have received slots after the last cut. That cut then has the only copy of their keys, in another shard's
            // chain.
            let has_ended_in_gap = at_ms < successor_ms && (at_ms - SLACK_MS..=successor_ms).contains(&tip.last_ms);
            if slots.is_empty() && !has_ended_in_gap {
                continue;
            }
            let is_keyless = needs.keyless.iter().any(|slot| slots.is_empty() || slots.contains(slot));
            let is_at_risk = at_ms < horizon_ms;
            if is_at_risk
                && (successor_ms > horizon_ms || (is_keyless && !is_blank(store, catalog, tip.position, needs)?))
            {
                held.push(at_ms);
            }
            break;
        }
    }
    Ok(held.into_iter().min())
}

/// The slots that the cut at an offered moment takes from the chain that ends at `tip`. `known` caches the cuts that were read.
fn slots_at(
    store: &dyn Store,
    catalog: &Catalog,
    known: &mut BTreeMap<i64, Option<Cut>>,
    at_ms: i64,
    tip: Position,
) -> Result<SlotSet, Fault> {
    let has_moment = |period: &Period| period.is_timely && period.contains(at_ms);
    let mut names = catalog.entries().iter().map(|entry| entry.name);
    if !known.contains_key(&at_ms)
        && let Some(Name::Cuts(period)) = names.find(|name| matches!(name, Name::Cuts(period) if has_moment(period)))
    {
        let mut last = None;
        read_cuts(store, period, &mut |cut| {
            if cut.at_ms <= at_ms {
                last = Some(cut);
            }
        })?;
        known.insert(at_ms, last);
    }
    let shares = known.get(&at_ms).into_iter().flatten().flat_map(|cut| &cut.shares);
    Ok(shares.filter(|share| catalog.leads(share.position, tip)).flat_map(|share| share.slots.iter()).collect())
}

/// Whether the chain that ends at `tip` never had keys, so that deleting it loses nothing.
fn is_blank(store: &dyn Store, catalog: &Catalog, tip: Position, needs: &RetentionNeeds) -> Result<bool, Fault> {
    let route = catalog.route(tip, i64::MAX).filter(|route| route.base_bytes <= BLANK_BYTES_MAX);
    let (Some(route), Some(has_no_keys)) = (route, needs.has_no_keys) else { return Ok(false) };
    let (mut snapshot, mut bytes) = (Snapshot::open(store, &route, &|_| ())?, Vec::new());
    let is_small =
        (&mut snapshot).take(BLANK_BYTES_MAX).read_to_end(&mut bytes).is_ok_and(|len| (len as u64) < BLANK_BYTES_MAX);
    snapshot.finish()?;
    if !is_small || !has_no_keys(&bytes) {
        return Ok(false);
    }
    let flow = read_steps(store, &route.steps, &|_| (), &mut |piece| match Framer::default().feed(piece.bytes) {
        Ok(progress) if !progress.has_write => ControlFlow::Continue(()),
        Ok(_) | Err(_) => ControlFlow::Break(()),
    })?;
    Ok(flow.is_continue())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::name::{Base, Segment};
    use crate::format::store::Entry;

    /// The source fails over and loses its data at once, while a copy of it writes to the same store.
    #[test]
    fn a_chain_that_no_note_names_stays_until_its_true_successor_has_expired() {
        let [noted, unnoted, copy, successor] =
            [1, 2, 3, 4].map(|byte| Position { id: ReplicationId::from_random([byte; 20]), offset: 0 });
        let bases = [(noted, 1000), (unnoted, 7000), (copy, 8000), (successor, 27_000)];
        let catalog = Catalog::new(bases.into_iter().map(|(position, at_ms)| Entry {
            name: Name::Base(Base { at_ms, scope: Scope::Server, position, is_timely: true }),
            bytes: 1,
        }));
        let needs = RetentionNeeds { left: vec![(noted.id, 27_000)], ..RetentionNeeds::default() };

        assert!(held_tips(&catalog, 9000, &needs).contains(&unnoted));
        assert!(!held_tips(&catalog, 28_000, &needs).contains(&unnoted));
    }

    /// The copy is a promoted replica, so its history continues that of the source.
    #[test]
    fn a_history_that_only_a_copy_continues_stays_until_its_true_successor_has_expired() {
        let [source, copy, successor] =
            [1, 2, 3].map(|byte| Position { id: ReplicationId::from_random([byte; 20]), offset: 0 });
        let scope = Scope::Server;
        let base = |position, at_ms| Name::Base(Base { at_ms, scope, position, is_timely: true });
        let period = Period { first_ms: 1000, last_ms: 2000, is_timely: true };
        let fork = Segment { period, scope, id: copy.id, start: 0, end: 9, parent: Some(source.id) };

        let names = [base(source, 1000), Name::Segment(fork), base(successor, 27_000)];
        let catalog = Catalog::new(names.into_iter().map(|name| Entry { name, bytes: 1 }));
        let needs = RetentionNeeds { left: vec![(source.id, 27_000)], ..RetentionNeeds::default() };

        assert!(held_tips(&catalog, 9000, &needs).contains(&source));
        assert!(!held_tips(&catalog, 28_000, &needs).contains(&source));
    }
}
