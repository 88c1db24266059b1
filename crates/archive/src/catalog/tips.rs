//! The ends of an archive's chains, and which of them overlap in time.

use crate::catalog::Catalog;
use crate::format::name::{Name, Position, Scope};
use std::collections::BTreeMap;

/// The end of a chain that nothing in the archive continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tip {
    /// The position at the end of the chain.
    pub position: Position,
    /// Whether the chain ends as that of a whole server or of a shard.
    pub scope: Scope,
    /// The latest time of the chain's objects, Unix milliseconds.
    pub last_ms: i64,
}

impl Catalog {
    /// The ends of all chains whose data can be rebuilt.
    pub fn tips(&self) -> Vec<Tip> {
        self.all_tips().into_iter().filter(|tip| self.reaches(tip.position, i64::MAX)).collect()
    }

    /// Whether no object with the same replication ID goes beyond a position.
    pub(crate) fn is_furthest(&self, position: Position) -> bool {
        let mut ends = self.entries().iter().filter_map(|entry| entry.name.end());
        ends.all(|(end, _)| end.id != position.id || end.offset <= position.offset)
    }

    /// The ends of all chains, also of those that lack an object.
    pub(crate) fn all_tips(&self) -> Vec<Tip> {
        let key = |position: Position| (position.id.to_string(), position.offset);
        let mut ends = BTreeMap::new();
        let mut furthest = BTreeMap::new();
        for entry in self.entries() {
            let Some((own, scope)) = entry.name.end() else { continue };
            let position = self.run_end(own);
            let last_ms = entry.name.period().last_ms;
            let tip = ends.entry(key(position)).or_insert(Tip { position, scope, last_ms });
            tip.last_ms = tip.last_ms.max(last_ms);

            // An object from before a conversion is the newest one if a clock was ahead.
            let offset = furthest.entry(key(position)).or_insert(own.offset);
            if own.offset >= *offset {
                *offset = own.offset;
                tip.scope = scope;
            }
        }
        let mut tips = ends.clone();
        for segment in self.segments() {
            let Some(id) = segment.parent else { continue };
            let (fork, child) = (key(Position { id, offset: segment.start }), ends[&key(self.run_end(segment.last()))]);
            // A primary and its replica can hand the same position back and forth, and one of the two must stay a tip.
            let is_passed = |tip: &Tip| (tip.position.offset, tip.last_ms) <= (child.position.offset, child.last_ms);
            if ends.get(&fork).is_some_and(is_passed) {
                tips.remove(&fork);
            }
        }
        tips.into_values().collect()
    }

    /// The other server chains that were still being written after the chain that ends at `end` had begun, each with the length of that
    /// overlap in milliseconds.
    pub fn overlaps(&self, end: Position) -> Vec<(Tip, i64)> {
        let (mut tips, mut overlaps) = (self.tips(), Vec::<(Tip, i64)>::new());
        tips.sort_by_key(|tip| std::cmp::Reverse(tip.last_ms));
        for tip in tips.into_iter().filter(|tip| tip.scope == Scope::Server) {
            let is_known =
                tip.position.id == end.id || overlaps.iter().any(|(other, _)| other.position.id == tip.position.id);
            if is_known || self.is_one_chain(tip.position, end) {
                continue;
            }
            // A new base can be ahead of the stream, so an object of the same history counts although it does not lead to `end`.
            let is_own = |(position, _): (Position, _)| {
                (position.id == end.id || self.leads(position, end)) && !self.leads(position, tip.position)
            };
            let mut earlier = self.entries().iter().take_while(|entry| entry.name.period().first_ms < tip.last_ms);
            let first = earlier.find(|entry| entry.name.end().is_some_and(is_own));
            let overlap_ms = first.map_or(0, |entry| tip.last_ms - entry.name.period().first_ms);
            overlaps.extend((overlap_ms > 0).then_some((tip, overlap_ms)));
        }
        overlaps
    }

    /// The scope of a history's newest object. A conversion changes the scope within a chain.
    pub fn last_scope(&self, id: repl::ReplicationId) -> Option<Scope> {
        let mut ends = self.entries().iter().rev().filter_map(|entry| entry.name.end());
        ends.find(|(end, _)| end.id == id).map(|(_, scope)| scope)
    }

    /// Whether a group's data at this position and time may be that of only one shard among several.
    ///
    /// An archive may hold a conversion that was undone after a second shard had existed. A late archiver has then
    /// stored the shard's last writes as a group's. So after any object of another shard, only a base or a timely
    /// segment of the group makes its data certain again.
    pub fn may_lack_other_shards(&self, position: Position, at_ms: i64) -> bool {
        let is_other_shard = |(end, scope): (Position, Scope)| {
            scope == Scope::Shard && end.id != position.id && !self.is_one_chain(end, position)
        };
        let names = || self.entries().iter().rev().map(|entry| entry.name);
        let other = names().find(|name| name.period().first_ms <= at_ms && name.end().is_some_and(is_other_shard));
        let Some(other_ms) = other.map(|name| name.period().first_ms) else { return false };

        let shows_group = |name: Name| match name {
            Name::Base(base) => base.scope == Scope::Server && self.leads(base.position, position),
            Name::Segment(segment) => {
                segment.scope == Scope::Server && segment.period.is_timely && self.leads(segment.first(), position)
            }
            Name::Cuts(_) => false,
        };
        !names().filter(|name| name.period().last_ms > other_ms).any(shows_group)
    }

    /// The replication IDs whose first object is from this time or later.
    pub fn ids_since(&self, since_ms: i64) -> Vec<repl::ReplicationId> {
        let mut firsts = BTreeMap::new();
        for entry in self.entries() {
            if let Some((position, _)) = entry.name.end() {
                firsts.entry(position.id.to_string()).or_insert((position.id, entry.name.period().first_ms));
            }
        }
        firsts.into_values().filter(|(_, first_ms)| *first_ms >= since_ms).map(|(id, _)| id).collect()
    }
}
