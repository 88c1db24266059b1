//! Whether the data of a restore lies on a history that its source has abandoned.
//!
//! ```text
//!   A   base ──────┬─── abandoned ───┤
//!   B              └ ─ ─ ─ ─ ─ ─ ─ ─ base ───►
//! ```
//!
//! An archiver stays with a replaced primary until it learns of the successor, and the names do not show where the two histories have
//! parted. So each later history that is not known to continue the data is a reason for a warning.

use crate::SLACK_MS;
use crate::catalog::Catalog;
use crate::format::name::{Base, Name, Period, Position, Scope};
use crate::format::store::Store;
use crate::mutants::{Mutant, breaks};
use crate::restore::lost_shard::{FormerOwner, around_damaged_merges, former_owners};
use crate::restore::{Goal, Part, Plan, View};
use base::slots::{SLOTS, Slot};
use repl::ReplicationId;
use std::cell::LazyCell;
use std::collections::BTreeMap;

/// A history that has taken the place of the one that a restore uses, or may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Successor {
    /// Its replication ID.
    pub id: ReplicationId,
    /// The time of its first object, Unix milliseconds. Its server may have been the primary long before.
    pub first_ms: i64,
    /// The last position that both histories have. If that is known, the restore is certain to go beyond it.
    pub fork: Option<Position>,
}

/// What the names say of one replication ID.
struct Outline {
    id: ReplicationId,
    /// The scope of its newest object. A conversion changes the scope within a history.
    scope: Scope,
    was_group: bool,
    was_shard: bool,
    first_ms: i64,
    last_ms: i64,
    base: Option<Base>,
    parents: Vec<Position>,
}

/// The histories of an archive.
struct Histories(BTreeMap<String, Outline>);

fn has_id(positions: &[Position], id: ReplicationId) -> bool {
    positions.iter().any(|position| position.id == id)
}

/// `start`, and one position of each history that `next` leads to.
fn closure(start: Position, next: impl Fn(Position) -> Vec<Position>) -> Vec<Position> {
    let (mut found, mut index) = (vec![start], 0);
    while let Some(&position) = found.get(index) {
        for position in next(position) {
            if !has_id(&found, position.id) {
                found.push(position);
            }
        }
        index += 1;
    }
    found
}

/// A part of the plan that a later history lacks, or else one that it may lack, with that history.
///
/// `forks_of` gives the positions at which the server of a base has left its former histories, as far as the base records them.
pub fn successor(
    store: &dyn Store,
    catalog: &Catalog,
    plan: &Plan,
    forks_of: &dyn Fn(&Base) -> Vec<Position>,
) -> Option<(Position, Successor)> {
    // A moment of a group needs the latest cut too, because the group may have become a cluster since.
    let latest = LazyCell::new(|| {
        let plan = around_damaged_merges(catalog, |rest| View::new(store, rest.without(&[])).plan(Goal::Latest, None));
        let parts = plan.into_iter().flat_map(|plan| plan.parts);
        parts.filter(|part| part.slots.is_some()).map(|part| part.route.end()).collect::<Vec<_>>()
    });

    let histories = Histories::of(catalog);
    let with_successor = |part: &Part| {
        let owners_before = |before_ms| {
            let group = undone_conversion(catalog, before_ms);
            if let Some((position, group_ms)) = group
                && !has_cuts_between(catalog, group_ms, before_ms)
            {
                return Some(vec![position]);
            }

            let slots = part.slots.clone().unwrap_or_else(|| (0..SLOTS as Slot).collect());
            let owners = around_damaged_merges(catalog, |rest| former_owners(store, rest, slots.clone(), before_ms));
            let owners = owners.ok().filter(|owners| !owners.is_empty())?;

            // The later cuts may all lack the slots, or come after that time.
            let last_owner = |owner: &FormerOwner| match group {
                Some((position, group_ms)) if group_ms > owner.until_ms => position,
                Some(_) | None => owner.position,
            };
            Some(owners.iter().map(last_owner).collect())
        };
        let end = part.route.end();
        Some((end, histories.successor(end, &|| latest.clone(), &owners_before, forks_of)?))
    };
    plan.parts.iter().filter_map(with_successor).min_by_key(|(_, successor)| successor.fork.is_none())
}

/// The position and the time of a group's last moment before a time, if that group was a shard before. It had all slots then.
fn undone_conversion(catalog: &Catalog, before_ms: i64) -> Option<(Position, i64)> {
    let names = catalog.entries().iter().map(|entry| entry.name).filter(|name| name.period().first_ms < before_ms);
    let moments = names.filter(|name| !matches!(name, Name::Cuts(_)) && catalog.offered(name).is_some());
    let last = moments.max_by_key(|name| name.period().last_ms)?;
    let (end, _) = last.end()?;

    let mut shards = catalog.segments().rev().filter(|segment| segment.scope == Scope::Shard);
    shards.any(|segment| catalog.leads(segment.last(), end)).then_some((end, last.period().last_ms))
}

/// Whether an object with cuts reaches into the time between these two.
fn has_cuts_between(catalog: &Catalog, after_ms: i64, before_ms: i64) -> bool {
    let reaches_in = |period: Period| period.last_ms > after_ms && period.first_ms < before_ms;
    catalog.entries().iter().any(|entry| matches!(entry.name, Name::Cuts(period) if reaches_in(period)))
}

/// The IDs that continue a position, also across a full sync under one of them.
pub(super) fn heir_ids(catalog: &Catalog, position: Position) -> Vec<ReplicationId> {
    Histories::of(catalog).heirs(position).into_iter().map(|heir| heir.id).collect()
}

impl Histories {
    /// The histories that have an object in the catalog.
    fn of(catalog: &Catalog) -> Self {
        let mut outlines = BTreeMap::new();
        for name in catalog.entries().iter().map(|entry| entry.name) {
            let Some((Position { id, .. }, scope)) = name.end() else { continue };
            let (first_ms, last_ms) = (name.period().first_ms, name.period().last_ms);
            let new = || Outline {
                id,
                scope,
                was_group: false,
                was_shard: false,
                first_ms,
                last_ms,
                base: None,
                parents: Vec::new(),
            };
            let outline = outlines.entry(id.to_string()).or_insert_with(new);
            outline.last_ms = outline.last_ms.max(last_ms);
            outline.scope = scope;
            outline.was_group |= scope == Scope::Server;
            outline.was_shard |= scope == Scope::Shard;
            match name {
                Name::Base(base) => outline.base = outline.base.or(Some(base)),
                Name::Segment(segment) => {
                    outline.parents.extend(segment.parent.map(|id| Position { id, offset: segment.start }))
                }
                Name::Cuts(_) => {}
            }
        }
        Self(outlines)
    }

    /// The positions that lead to `end`, one for each history.
    fn lineage(&self, end: Position) -> Vec<Position> {
        closure(end, |at| {
            let parents = self.0.get(at.id.as_str()).into_iter().flat_map(|outline| &outline.parents);
            parents.copied().filter(|parent| parent.offset <= at.offset).collect()
        })
    }

    /// The histories that continue `end`. One replication ID is one history, also where the archive lacks a part of it.
    fn heirs(&self, end: Position) -> Vec<Position> {
        closure(end, |at| {
            let continues = |parent: &Position| parent.id == at.id && parent.offset >= at.offset;
            let children = self.0.values().filter(|outline| outline.parents.iter().any(continues));
            children.map(|child| Position { id: child.id, ..at }).collect()
        })
    }

    /// The history that lacks the data at `end`, or else the first one that may lack it.
    ///
    /// `latest` gives the positions of a cluster's latest data. `owners_before` gives those of the chains that had the
    /// slots of `end` last before a time, if the cuts show that.
    fn successor(
        &self,
        end: Position,
        latest: &dyn Fn() -> Vec<Position>,
        owners_before: &dyn Fn(i64) -> Option<Vec<Position>>,
        forks_of: &dyn Fn(&Base) -> Vec<Position>,
    ) -> Option<Successor> {
        let own = self.0.get(end.id.as_str()).filter(|_| !breaks(Mutant::AbandonedIsSilent))?;
        let (lineage, heirs) = (self.lineage(end), self.heirs(end));
        let last = heirs.iter().map(|heir| &self.0[heir.id.as_str()]).max_by_key(|heir| heir.last_ms)?;

        // Two archivers may leave an earlier history at slightly different times.
        let replaces_group = |other: &Outline| {
            let is_later = other.first_ms >= own.first_ms || other.last_ms > own.first_ms + SLACK_MS;
            own.was_group && other.was_group && is_later
        };
        // Most other histories are those of other shards. A new one does not replace a shard that has been removed.
        let replaces_shard = |other: &Outline| {
            let has_begun_anew = other.parents.is_empty() && other.first_ms + SLACK_MS >= last.last_ms;
            let has_forked = other.parents.iter().any(|parent| has_id(&lineage, parent.id));
            let is_in = |shares: &[Position]| shares.iter().any(|share| has_id(&heirs, share.id));
            let had_slots =
                || last.scope == Scope::Server || owners_before(other.first_ms).is_none_or(|cut| is_in(&cut));
            let may_replace = (own.was_shard || other.was_shard) && (has_forked || has_begun_anew);
            may_replace && !is_in(&latest()) && (has_forked || had_slots())
        };
        let is_rival = |other: &&Outline| {
            let is_related = has_id(&lineage, other.id) || has_id(&heirs, other.id);
            !is_related && (replaces_group(other) || replaces_shard(other))
        };
        let mut rivals: Vec<&Outline> = self.0.values().filter(is_rival).collect();
        rivals.sort_by_key(|rival| rival.first_ms);
        let mut unproven = None;
        for (index, rival) in rivals.iter().enumerate() {
            // A history that continues an earlier rival has what that one has.
            if rivals[..index].iter().any(|earlier| has_id(&rival.parents, earlier.id)) {
                continue;
            }
            let forks = rival.base.as_ref().map(forks_of).unwrap_or_default();
            let is_passed = |fork: &Position| lineage.iter().any(|own| own.id == fork.id && own.offset > fork.offset);
            let successor =
                Successor { id: rival.id, first_ms: rival.first_ms, fork: forks.iter().copied().find(is_passed) };
            if successor.fork.is_some() {
                return Some(successor);
            } else if !has_id(&forks, end.id) {
                unproven = unproven.or(Some(successor));
            }
        }
        unproven
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::name::Segment;
    use crate::format::store::Entry;

    /// `a5` is the offset 5 of the history `a`.
    fn at(text: &str) -> Position {
        Position { id: ReplicationId::from_random([text.as_bytes()[0]; 20]), offset: text[1..].parse().unwrap() }
    }

    /// Each word is one chain, ten seconds after the one before: `a0-9` is a base and a segment, and `a<b5-9` continues `a5` as `b`.
    fn histories(scope: Scope, chains: &str) -> Histories {
        let mut names = Vec::new();
        for (first_ms, chain) in (0..).step_by(10_000).zip(chains.split(' ')) {
            let (parent, chain) =
                chain.split_once('<').map_or((None, chain), |(id, rest)| (Some(at(&format!("{id}0")).id), rest));
            let (first, end) = chain.split_once('-').unwrap();
            let (position, period) = (at(first), Period { first_ms, last_ms: first_ms + 9000, is_timely: true });
            let (id, start, end) = (position.id, position.offset, end.parse().unwrap());
            names.push(Name::Segment(Segment { period, scope, id, start, end, parent }));
            names.extend(parent.is_none().then_some(Name::Base(Base {
                at_ms: first_ms,
                scope,
                position,
                is_timely: true,
            })));
        }
        Histories::of(&Catalog::new(names.into_iter().map(|name| Entry { name, bytes: 1 })))
    }

    #[test]
    fn data_has_a_successor_unless_all_later_histories_are_known_to_continue_it() {
        for (chains, forks, end, expected) in [
            ("a0-9 a<b9-12", "", "a5", None),
            ("a0-9 a20-29", "", "a5", None),
            ("a0-9 b7-12", "", "b8", None),
            ("a0-9 b7-12", "", "a5", Some(("b0", None))),
            ("a0-9 b7-12 b<c12-20", "a5", "a5", None),
            ("a0-9 b7-12", "a5", "a6", Some(("b0", Some("a5")))),
            ("a0-9 a<c9-12 b7-12", "a5", "c10", Some(("b0", Some("a5")))),
            ("a0-9 a<b5-12", "", "a5", None),
            ("a0-9 a<b5-12", "", "a6", Some(("b0", None))),
            ("a0-9 b7-12 a20-29", "a5", "a25", Some(("b0", Some("a5")))),
        ] {
            let forks_of = |_: &Base| forks.split_whitespace().map(at).collect();
            let found = histories(Scope::Server, chains).successor(at(end), &Vec::new, &|_| None, &forks_of);
            let expected = expected.map(|(id, fork): (_, Option<&str>)| (at(id).id, fork.map(at)));
            assert_eq!(found.map(|found| (found.id, found.fork)), expected, "{end} in {chains}");
        }
    }

    #[test]
    fn another_shard_is_no_successor() {
        let histories = histories(Scope::Shard, "a0-9 x0-9 x<y9-12 b0-9");
        let successor = |end| histories.successor(at(end), &|| vec![at("y12"), at("b9")], &|_| None, &|_| Vec::new());
        assert!(successor("a5").is_some() && successor("x5").is_none());
    }

    #[test]
    fn a_new_shard_is_no_successor_of_one_that_had_given_its_slots_away() {
        let histories = histories(Scope::Shard, "x0-9 a0-9 b0-9");
        let successor = |last_cut: &[Position]| {
            histories.successor(at("a5"), &|| vec![at("x9"), at("b9")], &|_| Some(last_cut.to_vec()), &|_| Vec::new())
        };
        assert!(successor(&[at("x9"), at("a9")]).is_some());
        assert_eq!(successor(&[at("x9")]), None);
    }
}
