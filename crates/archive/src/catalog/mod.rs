//! What a listing of the store says: which positions can be rebuilt, and from which objects.
//!
//! ```text
//!   A   base ──── segments ────┬──── lost in a failover
//!   B                          └──────── base ────────►
//! ```
//!
//! A route to a position leads back through the segments of its history, and through their links to parents, to the nearest base.

pub mod moments;
pub mod tips;

use crate::MISDATED_MS;
use crate::format::error::StoreError;
use crate::format::name::{Base, Name, Position, Segment};
use crate::format::store::{Entry, Store};
use crate::mutants::{Mutant, breaks};
use repl::ReplicationId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The objects of one replication ID, each with its size.
#[derive(Debug, Default)]
struct History {
    /// In the order of their offsets.
    bases: Vec<(Base, u64)>,
    /// Sorted by start offset.
    segments: Vec<(Segment, u64)>,
    /// The ranges of offsets that segments cover without a hole.
    runs: Vec<RangeInclusive<u64>>,
    /// The positions in other histories that this one continues, in the order of their offsets.
    parents: Vec<Position>,
}

impl History {
    /// The lowest offset from which segments lead to `offset` without a hole.
    fn run_start(&self, offset: u64) -> u64 {
        if breaks(Mutant::HolesAreBridged) {
            return 0;
        }
        let run = self.runs.get(self.runs.partition_point(|run| *run.end() < offset));
        run.filter(|run| run.contains(&offset)).map_or(offset, |run| *run.start())
    }

    /// Appends steps that cover the offsets from `from` to `to` with as few segments as possible.
    fn cover(&self, mut from: u64, to: u64, steps: &mut Vec<Step>) {
        let mut segments = self.segments.iter().peekable();
        while from < to {
            let candidates = std::iter::from_fn(|| segments.next_if(|(segment, _)| segment.start <= from));
            let best = candidates.max_by_key(|(segment, _)| (segment.end, u64::MAX - segment.start));
            let Some(&(segment, bytes)) = best.filter(|(segment, _)| segment.end > from) else {
                assert!(breaks(Mutant::HolesAreBridged), "a run has no hole");
                return;
            };
            steps.push(Step { segment, bytes, from, to: segment.end.min(to) });
            from = segment.end;
        }
    }
}

/// The part of a segment that a route uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The segment.
    pub segment: Segment,
    /// The segment's size in the store.
    pub bytes: u64,
    /// The offset before the first byte that is used.
    pub from: u64,
    /// The offset after the last byte that is used.
    pub to: u64,
}

/// The objects that rebuild the data at a position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The base to begin with.
    pub base: Base,
    /// The base's size in the store.
    pub base_bytes: u64,
    /// The segments to apply, in order.
    pub steps: Vec<Step>,
    end: Position,
}

impl Route {
    /// The position that the route leads to.
    pub fn end(&self) -> Position {
        self.end
    }

    /// The total size of the route's objects in the store.
    pub fn bytes(&self) -> u64 {
        self.base_bytes + self.steps.iter().map(|step| step.bytes).sum::<u64>()
    }
}

/// Bytes of a stream that later segments need, and that no object has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hole {
    /// The first segment after the hole.
    pub before: Segment,
    /// The last segment before the hole in the same history, if there is one.
    pub after: Option<Segment>,
}

/// The part of a search for a base that lies within one history.
struct Leg {
    end: Position,
    /// The index of the leg that comes after this one in the stream.
    next: Option<usize>,
}

/// The objects of an archive.
#[derive(Debug, Default)]
pub struct Catalog {
    /// In the order of their times.
    entries: Vec<Entry>,
    histories: BTreeMap<String, History>,
}

impl Catalog {
    /// The catalog of these objects.
    pub fn new(entries: impl IntoIterator<Item = Entry>) -> Self {
        let mut entries: Vec<Entry> = entries.into_iter().collect();
        entries.sort();
        entries.dedup_by_key(|entry| entry.name);
        let mut histories: BTreeMap<String, History> = BTreeMap::new();
        for Entry { name, bytes } in &entries {
            match name {
                Name::Base(base) => {
                    histories.entry(base.position.id.to_string()).or_default().bases.push((*base, *bytes))
                }
                Name::Segment(segment) => {
                    histories.entry(segment.id.to_string()).or_default().segments.push((*segment, *bytes))
                }
                Name::Cuts(_) => {}
            }
        }
        for history in histories.values_mut() {
            history.bases.sort_by_key(|(base, _)| base.position.offset);
            history.segments.sort_by_key(|(segment, _)| segment.start);
            for (segment, _) in &history.segments {
                history.parents.extend(segment.parent.map(|id| Position { id, offset: segment.start }));
                match history.runs.last_mut().filter(|run| segment.start <= *run.end()) {
                    Some(run) => *run = *run.start()..=segment.end.max(*run.end()),
                    None => history.runs.push(segment.start..=segment.end),
                }
            }
        }
        Self { entries, histories }
    }

    /// Lists the store while an archiver may be changing it.
    ///
    /// A listing is not atomic. It can miss both the output of a merge and its inputs, or show an object without an earlier one. So the
    /// store is listed twice: the second listing has all that the first has missed. Objects that begin after the end of the first listing's
    /// newest object are left out.
    pub fn load(store: &dyn Store) -> Result<Self, StoreError> {
        let first = store.list()?;
        let Some(newest_ms) = first.iter().map(|entry| entry.name.period().last_ms).max() else {
            return Ok(Self::new(store.list()?));
        };
        let mut second = store.list()?;
        second.retain(|entry| entry.name.period().first_ms <= newest_ms);
        Ok(Self::new(first.into_iter().chain(second)))
    }

    /// A copy of the catalog without these objects, for example because they cannot be read.
    pub fn without(&self, names: &[Name]) -> Self {
        let names: BTreeSet<&Name> = names.iter().collect();
        Self::new(self.entries.iter().copied().filter(|entry| !names.contains(&entry.name)))
    }

    /// All objects, in the order of their times.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// All bases, in the order of their times.
    pub fn bases(&self) -> impl DoubleEndedIterator<Item = &Base> {
        self.entries.iter().filter_map(|entry| if let Name::Base(base) = &entry.name { Some(base) } else { None })
    }

    /// All segments, in the order of their times.
    pub fn segments(&self) -> impl DoubleEndedIterator<Item = &Segment> {
        self.entries
            .iter()
            .filter_map(|entry| if let Name::Segment(segment) = &entry.name { Some(segment) } else { None })
    }

    /// The last position that can be reached from `position` through segments with the same replication ID.
    pub(crate) fn run_end(&self, position: Position) -> Position {
        let runs = self.histories.get(position.id.as_str()).map_or(&[][..], |history| &history.runs);
        let run = runs.get(runs.partition_point(|run| *run.end() < position.offset));
        run.filter(|run| run.contains(&position.offset))
            .map_or(position, |run| Position { offset: *run.end(), ..position })
    }

    /// All replication IDs that have an object.
    pub fn ids(&self) -> impl Iterator<Item = ReplicationId> {
        self.histories.keys().filter_map(|id| ReplicationId::parse(id.as_bytes()))
    }

    /// Walks back from `end` through parent histories, nearest first, until `visit` returns a value. `visit` gets each history with the end
    /// and the start offset of its part that leads to `end`. Returns that value and the end of each leg on the way, oldest first.
    fn search<T>(
        &self,
        end: Position,
        mut visit: impl FnMut(&History, Position, u64) -> Option<T>,
    ) -> Option<(T, Vec<Position>)> {
        let mut legs = vec![Leg { end, next: None }];
        let mut seen = BTreeSet::new();
        let mut index = 0;
        while let Some(&Leg { end, .. }) = legs.get(index) {
            if let Some(history) = self.histories.get(end.id.as_str()) {
                let start = history.run_start(end.offset);
                if let Some(found) = visit(history, end, start) {
                    let indices = std::iter::successors(Some(index), |index| legs[*index].next);
                    return Some((found, indices.map(|index| legs[index].end).collect()));
                }
                for parent in
                    history.parents.iter().rev().filter(|parent| (start..=end.offset).contains(&parent.offset))
                {
                    // A primary and its replica can hand the same position back and forth.
                    if seen.insert((parent.id.as_str(), parent.offset)) {
                        legs.push(Leg { end: *parent, next: Some(index) });
                    }
                }
            }
            index += 1;
        }
        None
    }

    fn nearest_base(&self, end: Position, by_ms: i64) -> Option<((Base, u64), Vec<Position>)> {
        self.search(end, |history, end, start| {
            let fits = |base: &Base| {
                (start..=end.offset).contains(&base.position.offset)
                    && (base.at_ms <= by_ms || breaks(Mutant::BaseFromFuture))
            };
            history.bases.iter().rfind(|(base, _)| fits(base)).copied()
        })
    }

    /// The base that [`Self::route`] begins with.
    pub fn base_of(&self, end: Position, by_ms: i64) -> Option<Base> {
        self.nearest_base(end, by_ms).map(|((base, _), _)| base)
    }

    /// Whether there is a [`Self::route`].
    pub fn reaches(&self, end: Position, by_ms: i64) -> bool {
        self.nearest_base(end, by_ms).is_some()
    }

    /// The route to a position from the nearest base that is no newer than `by_ms`.
    pub fn route(&self, end: Position, by_ms: i64) -> Option<Route> {
        let ((base, base_bytes), legs) = self.nearest_base(end, by_ms)?;
        let (mut steps, mut from) = (Vec::new(), base.position.offset);
        for leg in legs {
            self.histories[leg.id.as_str()].cover(from, leg.offset, &mut steps);
            from = leg.offset;
        }
        Some(Route { base, base_bytes, steps, end })
    }

    /// The time of the oldest base that leads to a position.
    pub(crate) fn reachable_from_ms(&self, end: Position) -> Option<i64> {
        let mut times = Vec::new();
        self.search(end, |history, end, start| {
            let bases = history.bases.iter().filter(|(base, _)| (start..=end.offset).contains(&base.position.offset));
            times.extend(bases.map(|(base, _)| base.at_ms));
            None::<()>
        });
        times.into_iter().min()
    }

    /// Whether segments lead from `earlier` to `later`.
    pub fn leads(&self, earlier: Position, later: Position) -> bool {
        let is_on_leg = |end: Position, start| end.id == earlier.id && (start..=end.offset).contains(&earlier.offset);
        let found = self.search(later, |history, end, start| {
            let mut parents = history.parents.iter().filter(|parent| (start..=end.offset).contains(&parent.offset));
            (is_on_leg(end, start) || parents.any(|parent| *parent == earlier)).then_some(())
        });
        earlier == later || found.is_some()
    }

    /// The route to the last position of a history that can be rebuilt. An archiver continues from there.
    pub fn tip(&self, id: ReplicationId) -> Option<Route> {
        let history = self.histories.get(id.as_str())?;
        let ends =
            history.runs.iter().map(|run| *run.end()).chain(history.bases.iter().map(|(base, _)| base.position.offset));
        let offset = ends.filter(|offset| self.reaches(Position { id, offset: *offset }, i64::MAX)).max()?;
        self.route(Position { id, offset }, i64::MAX)
    }

    /// The places where objects are missing. There is a hole before each run of segments that no base leads to.
    pub fn holes(&self) -> Vec<Hole> {
        let mut holes = Vec::new();
        for history in self.histories.values() {
            for run in &history.runs {
                let segments = || history.segments.iter().map(|(segment, _)| *segment);
                let Some(before) = segments().find(|segment| segment.start == *run.start()) else { continue };
                let after = segments().filter(|segment| segment.end < before.start).max_by_key(|segment| segment.end);
                let is_cut_off = !self.reaches(Position { id: before.id, offset: *run.end() }, i64::MAX);
                // The hole is in the parent's history, and is reported there.
                let is_inherited = before
                    .parent
                    .and_then(|id| self.histories.get(id.as_str()))
                    .is_some_and(|parent| parent.runs.iter().any(|run| run.contains(&before.start)));
                // After retention, a run of segments may begin before its base.
                // That is no hole if the base lies within the run's first segment.
                let has_base =
                    history.bases.iter().any(|(base, _)| (before.start..=before.end).contains(&base.position.offset));
                let is_torn = !has_base && !self.reaches(before.last(), i64::MAX);
                if (is_cut_off || is_torn) && !is_inherited {
                    holes.push(Hole { before, after });
                }
            }
        }
        holes.sort_by_key(|hole| hole.before.period);
        holes
    }

    /// The places where the segments just before a base are missing, although the stream ran through that base. Moments after the base need
    /// none of the missing segments.
    ///
    /// An archive looks the same while retention is deleting the segments before that base.
    pub fn tears(&self) -> Vec<Hole> {
        let mut tears = Vec::new();
        for history in self.histories.values() {
            for run in history.runs.iter().skip(1) {
                let segments = || history.segments.iter().map(|(segment, _)| *segment);
                let first = || segments().filter(|segment| segment.start == *run.start());
                let Some(before) = first().min_by_key(|segment| segment.period.first_ms) else { continue };
                // Two archivers can enter a history at different offsets, each from its parent.
                if first().any(|segment| segment.parent.is_some()) {
                    continue;
                }
                let mut inside = history
                    .bases
                    .iter()
                    .map(|(base, _)| base)
                    .filter(|base| (before.start..=before.end).contains(&base.position.offset))
                    .peekable();
                // After a full sync, the stream begins with its base.
                let is_start = |base: &Base| {
                    // The run that has taken the base may have had a clock that was ahead.
                    let is_first = |segment: Segment| {
                        base.at_ms <= segment.period.first_ms || base.at_ms > segment.period.last_ms + MISDATED_MS
                    };
                    base.position.offset == before.start && first().any(is_first)
                };
                if inside.peek().is_some() && !inside.any(is_start) {
                    let after =
                        segments().filter(|segment| segment.end < before.start).max_by_key(|segment| segment.end);
                    // Retention keeps the segments of a clock that was ahead for longer than those that follow them.
                    if after.is_none_or(|after| after.period.last_ms <= before.period.last_ms + MISDATED_MS)
                        || breaks(Mutant::MisdatedSegmentTears)
                    {
                        tears.push(Hole { before, after });
                    }
                }
            }
        }
        tears
    }
}
