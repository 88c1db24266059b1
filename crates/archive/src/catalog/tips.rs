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
        tips.into_values().filter(|tip| self.reaches(tip.position, i64::MAX)).collect()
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

    /// Whether an object of a shard is on the way to a position, and no base or timely segment after it shows that the
    /// shard had become a whole server by that position.
    pub(crate) fn was_last_seen_as_shard(&self, position: Position) -> bool {
        self.last_objects_as_shard(position, true).next().is_some()
    }

    /// The time from which the stream up to a position may have been a shard's. `None` if an object shows a whole
    /// server there. Without `counts_own_start`, a shard's object that begins at the position is left out.
    fn may_be_shard_since_ms(&self, position: Position, counts_own_start: bool) -> Option<i64> {
        let (name, scope) = self.witnesses(position, counts_own_start).next()?;
        let (end, _) = name.end()?;
        match scope {
            Scope::Shard => Some(name.period().first_ms),
            Scope::Server if self.leads(position, end) => None,
            // The archiver may have lost all that it had of a later conversion with its spool.
            Scope::Server => Some(name.period().last_ms),
        }
    }

    /// Whether the archiver has kept up with a shard on the way to a position, with no proof since that the shard had
    /// become a whole server. That archiver has made cuts, so only retention explains their absence. It deletes the
    /// other shards with them.
    pub(crate) fn has_kept_up_with_shard(&self, position: Position, counts_own_start: bool) -> bool {
        let is_timely_segment = |name: Name| matches!(name, Name::Segment(segment) if segment.period.is_timely);
        self.last_objects_as_shard(position, counts_own_start).any(is_timely_segment)
    }

    /// The objects of a shard on the way to a position, from the last one back to a base or timely segment of a whole
    /// server.
    fn last_objects_as_shard(&self, position: Position, counts_own_start: bool) -> impl Iterator<Item = Name> {
        self.witnesses(position, counts_own_start).take_while(|(_, scope)| *scope == Scope::Shard).map(|(name, _)| name)
    }

    /// The objects on the way to a position that show whether the server was a shard, with the last one first.
    fn witnesses(&self, position: Position, counts_own_start: bool) -> impl Iterator<Item = (Name, Scope)> {
        let start = |name: Name| match name {
            Name::Base(base) => Some((base.position, name, base.scope)),
            // Such a segment shows a whole server up to its end. An archiver that was behind may have stored a shard's
            // object before that.
            Name::Segment(segment)
                if segment.scope == Scope::Server
                    && segment.period.is_timely
                    && self.leads(segment.last(), position) =>
            {
                Some((segment.last(), name, segment.scope))
            }
            Name::Segment(segment) if segment.scope == Scope::Shard || segment.period.is_timely => {
                Some((segment.first(), name, segment.scope))
            }
            Name::Segment(_) | Name::Cuts(_) => None,
        };
        let mut starts: Vec<_> = self.entries().iter().filter_map(|entry| start(entry.name)).collect();
        if !counts_own_start {
            starts.retain(|(start, _, scope)| *scope == Scope::Server || start.offset < position.offset);
        }
        starts.sort_by_key(|(start, name, _)| (start.offset, name.period().first_ms));

        let on_the_way = starts.into_iter().rev().filter(move |(start, ..)| self.leads(*start, position));
        on_the_way.map(|(_, name, scope)| (name, scope))
    }

    /// Whether a shard of another chain than that of `position` has an object within these times.
    fn has_other_shard(&self, position: Position, first_ms: i64, last_ms: i64) -> bool {
        let is_other = |end: Position| end.id != position.id && !self.is_one_chain(end, position);
        self.entries().iter().any(|entry| {
            let period = entry.name.period();
            let is_within = period.last_ms >= first_ms && period.first_ms <= last_ms;
            is_within && entry.name.end().is_some_and(|(end, scope)| scope == Scope::Shard && is_other(end))
        })
    }

    /// Whether a group's data at this position may lack the keys of other shards. That is so after an undone
    /// conversion, until the archiver has caught up: the last moves of slots may lie further on in the stream.
    pub fn may_lack_other_shards(&self, position: Position, at_ms: i64) -> bool {
        let since_ms = self.may_be_shard_since_ms(position, true);
        since_ms.is_some_and(|since_ms| self.has_other_shard(position, since_ms, at_ms))
    }

    /// The same for a group whose stream continues as a shard's at this position.
    pub(crate) fn may_lack_other_shards_before(&self, position: Position, at_ms: i64) -> bool {
        let since_ms = self.may_be_shard_since_ms(position, false);
        since_ms.is_some_and(|since_ms| self.has_other_shard(position, since_ms, at_ms))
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
