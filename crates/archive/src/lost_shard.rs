//! Finds the slots whose shard has begun again without its data, and the last cut that has that data.

use crate::catalog::Catalog;
use crate::name::{Name, Position};
use crate::restore::{Goal, Part, Plan, Refusal, View};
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
    /// The time of the last cut before that other chain. It may lie in a gap, so only [`Goal::Cut`] plans it.
    pub cut_ms: i64,
}

/// The lost shards whose slots a plan takes from another chain. A shard that has moved its slots away is not lost.
pub fn lost_shards(view: &mut View, plan: &Plan) -> Result<Vec<LostShard>, Refusal> {
    let tips = view.catalog().tips();
    let mut all = Vec::new();

    for part in &plan.parts {
        let Some(begun_ms) = view.catalog().reachable_from_ms(part.route.end()) else { continue };
        let Some(cut_ms) = last_cut_before(view.catalog(), begun_ms) else { continue };

        for earlier in view.plan(Goal::Cut(cut_ms), None)?.parts {
            let slots = common_slots(part, &earlier);
            let from = earlier.route.end();
            let continues = |end: Position| end.id == from.id || view.catalog().leads(from, end);
            if slots.is_empty() || continues(part.route.end()) {
                continue;
            }

            // The source of a move deletes the keys after the target's chain has begun.
            let last = tips.iter().filter(|tip| continues(tip.position)).max_by_key(|tip| tip.last_ms);
            if let Some(tip) = last
                && tip.last_ms <= begun_ms
            {
                all.push(LostShard { end: tip.position, last_ms: tip.last_ms, slots, cut_ms });
            }
        }
    }
    Ok(all)
}

fn last_cut_before(catalog: &Catalog, at_ms: i64) -> Option<i64> {
    let cuts = catalog.entries().iter().filter(|entry| matches!(entry.name, Name::Cuts(_)));
    let earlier = cuts.map(|entry| entry.name.period()).filter(|period| period.first_ms < at_ms);
    earlier.map(|period| period.last_ms.min(at_ms - 1)).max()
}

fn common_slots(a: &Part, b: &Part) -> SlotSet {
    match (&a.slots, &b.slots) {
        (Some(a), Some(b)) => a.iter().filter(|slot| b.contains(*slot)).collect(),
        (None, _) | (_, None) => SlotSet::EMPTY,
    }
}
