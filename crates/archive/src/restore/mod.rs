//! The plan of a restore: which objects rebuild the data at a moment.

pub mod endings;
mod reading;

pub(crate) use reading::read_pieces;
pub use reading::{Piece, Snapshot, Splitter, read_cuts, read_steps};

use crate::MISDATED_MS;
use crate::catalog::{Catalog, Hole, Route};
use crate::format::cut::{Cut, Share};
use crate::format::error::{Damage, Fault};
use crate::format::name::{Name, Period, Position, Scope, Segment};
use crate::format::object::{MARK_MS, Record};
use crate::format::store::{self, Entry, Store};
use crate::mutants::{Mutant, breaks};
use base::slots::SlotSet;
use repl::ReplicationId;
use std::cmp::Reverse;
use std::ops::ControlFlow;

/// The maximum number of fruitless listings in search of vanished objects. A listing that finds a merge's output does not count.
const LISTINGS_MAX: usize = 8;
/// How many objects of cuts are read in a search backwards in time.
const CUTS_TRIED_MAX: usize = 16;

/// What to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// All that the archive has.
    Latest,
    /// The data at this time, Unix milliseconds.
    Time(i64),
    /// The data just before the write that begins at this position. The position may also be the end of a server's stream.
    Before(Position),
    /// What was the latest data of a cluster at this time, even if no moment is offered there.
    Cut(i64),
}

/// One stream to rebuild.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The objects that rebuild the stream.
    pub route: Route,
    /// The slots whose keys are taken from this part. `None` outside a cluster.
    pub slots: Option<SlotSet>,
    /// The moment of its data, Unix milliseconds.
    pub at_ms: i64,
}

/// The streams that make the data at a moment. Where a key is in two parts, the later part wins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The moment, Unix milliseconds.
    pub at_ms: i64,
    /// The parts.
    pub parts: Vec<Part>,
}

impl Plan {
    /// The position that each part leads to.
    pub fn ends(&self) -> Vec<Position> {
        self.parts.iter().map(|part| part.route.end()).collect()
    }
}

/// Whether the write at this position begins in this segment.
fn holds(segment: &Segment, write: Position) -> bool {
    segment.id == write.id && (segment.start..segment.end).contains(&write.offset)
}

/// Why there is no plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The archive has nothing to restore, or nothing of the chosen chain.
    Empty,
    /// The archive does not offer this time.
    NotOffered(i64),
    /// The moment fits the chains that end at these positions.
    Ambiguous(Vec<Position>),
    /// Objects are missing here.
    Hole(Box<Hole>),
    /// Objects on the way to this position are missing.
    Unreachable(Position),
    /// No write begins at this position.
    NoWrite(Position),
    /// An object cannot be read.
    Fault(Fault),
}

impl From<Fault> for Refusal {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

/// A reader's view of an archive. The view tracks the objects that cannot be read, and plans around them.
pub struct View<'a> {
    store: &'a dyn Store,
    catalog: Catalog,
    faults: Vec<Fault>,
    /// A replication ID of the chosen cluster.
    cluster: Option<ReplicationId>,
    vain_listings: usize,
}

impl<'a> View<'a> {
    /// A view of a store that has been listed.
    pub fn new(store: &'a dyn Store, catalog: Catalog) -> Self {
        Self { store, catalog, faults: Vec::new(), cluster: None, vain_listings: 0 }
    }

    /// The objects that are not known to be damaged or missing.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// The objects that are damaged, or are missing without a replacement.
    pub fn faults(&self) -> &[Fault] {
        &self.faults
    }

    /// Leaves an object out from now on. If it is missing, a merge may have replaced it, so the store is listed again.
    ///
    /// # Errors
    /// The store has failed.
    pub fn exclude(&mut self, fault: Fault) -> Result<(), Fault> {
        let Some(name) = fault.name() else { return Err(fault) };
        let is_missing = matches!(fault, Fault::Missing(_));
        if is_missing && self.vain_listings < LISTINGS_MAX {
            self.catalog = Catalog::load(self.store)?;
        }
        if !is_missing || !self.catalog.entries().iter().any(|entry| entry.name.replaces(&name)) {
            self.vain_listings += usize::from(is_missing);
            self.faults.push(fault);
        }
        let names: Vec<Name> = self.faults.iter().filter_map(Fault::name).chain([name]).collect();
        self.catalog = self.catalog.without(&names);
        // The new listing may have brought back the cuts of other clusters.
        if is_missing && let Some(id) = self.cluster {
            self.choose_cluster(id)?;
        }
        Ok(())
    }

    /// Keeps only the cuts of the cluster that has a shard with the replication ID `id`. This opens every object of cuts.
    pub fn choose_cluster(&mut self, id: ReplicationId) -> Result<(), Fault> {
        let own =
            || self.catalog.entries().iter().filter(|entry| entry.name.end().is_some_and(|(end, _)| end.id == id));
        let (Some(first), Some(tip)) = (own().next(), self.catalog.tip(id)) else { return Ok(()) };
        let is_cuts = |entry: &&Entry| matches!(entry.name, Name::Cuts(_));
        let cuts: Vec<Entry> = self.catalog.entries().iter().filter(is_cuts).copied().collect();
        let mut foreign = Vec::new();
        for (entry, reader) in cuts.iter().zip(store::open_all(self.store, &cuts)) {
            // A copy of a cluster shares the history from before it got its own replication ID.
            let is_earlier = entry.name.period().first_ms <= first.name.period().first_ms;
            let is_own = |share: &Share| {
                let (at, tip) = (share.position, tip.end());
                at.id == id || self.catalog.leads(tip, at) || (is_earlier && self.catalog.leads(at, tip))
            };
            let mut reader = reader?;
            let mut has_own = false;
            // Look beyond the object's first cut. That cut repeats the one in force before the object, and may predate the chain.
            while !has_own && let Some(Record::Cut(cut)) = reader.next_record()? {
                has_own = cut.shares.iter().any(is_own);
            }
            foreign.extend((!has_own).then_some(entry.name));
        }
        self.catalog = self.catalog.without(&foreign);
        self.cluster = Some(id);
        Ok(())
    }

    /// Plans a restore. `chain` chooses the history with this replication ID.
    pub fn plan(&mut self, goal: Goal, chain: Option<ReplicationId>) -> Result<Plan, Refusal> {
        loop {
            let outcome = match goal {
                Goal::Latest => self.plan_latest(chain),
                Goal::Time(at_ms) => self.plan_time(at_ms, chain),
                Goal::Before(position) => self.plan_before(position),
                Goal::Cut(at_ms) => self.plan_cut(at_ms),
            };
            let Err(Refusal::Fault(fault)) = &outcome else { return outcome };
            let known = self.faults.len();
            self.exclude(fault.clone())?;
            // Without that object, the plan would silently restore an earlier moment than the latest.
            if goal == Goal::Latest && self.faults.len() > known {
                return outcome;
            }
        }
    }

    /// The last moment up to `by_ms` that can be planned, for the operator of a damaged archive.
    pub fn last_reachable_ms(&mut self, by_ms: i64) -> Option<i64> {
        let offers = self.catalog.entries().iter().filter_map(|entry| self.catalog.offered(&entry.name));
        let offers = offers.filter(|(period, _)| period.first_ms <= by_ms);
        let mut moments: Vec<i64> =
            offers.flat_map(|(period, _)| [period.first_ms, period.last_ms.min(by_ms)]).collect();
        moments.sort_unstable();
        moments.dedup();
        let mut works = |at_ms: &i64| matches!(self.plan(Goal::Time(*at_ms), None), Ok(_) | Err(Refusal::Ambiguous(_)));
        if moments.last().is_some_and(&mut works) {
            return moments.pop();
        }
        // After a hole all moments of a cluster fail until the next base, and each attempt reads an object.
        let count = moments.partition_point(&mut works);
        moments[..count].last().copied()
    }

    fn route(&self, end: Position, by_ms: i64) -> Result<Route, Refusal> {
        self.catalog.route(end, by_ms).ok_or_else(|| {
            let leads_here = |hole: &Hole| self.catalog.leads(hole.before.first(), end);
            self.catalog
                .holes()
                .into_iter()
                .rfind(leads_here)
                .map_or(Refusal::Unreachable(end), |hole| Refusal::Hole(hole.into()))
        })
    }

    fn single(&self, end: Position, at_ms: i64, by_ms: i64) -> Result<Plan, Refusal> {
        Ok(Plan { at_ms, parts: vec![Part { route: self.route(end, by_ms)?, slots: None, at_ms }] })
    }

    fn of_cut(&self, cut: Cut, at_ms: i64) -> Result<Plan, Refusal> {
        let mut parts = Vec::new();
        for share in cut.shares {
            parts.push(Part {
                route: self.route(share.position, i64::MAX)?,
                slots: Some(share.slots),
                at_ms: share.seen_ms,
            });
        }
        Ok(Plan { at_ms, parts })
    }

    /// The objects that can end a plan, each with the position at its end.
    fn ends(&self, chain: Option<ReplicationId>) -> impl Iterator<Item = (Name, Option<Position>)> {
        let ends = self.catalog.entries().iter().filter_map(|Entry { name, .. }| match name {
            Name::Base(base) => (base.scope == Scope::Server).then_some((*name, Some(base.position))),
            Name::Segment(segment) => (segment.scope == Scope::Server).then_some((*name, Some(segment.last()))),
            Name::Cuts(_) => Some((*name, None)),
        });
        ends.filter(move |(_, end)| chain.is_none_or(|id| end.is_some_and(|end| end.id == id)))
    }

    /// Of several objects at one moment, picks the object with the highest end offset. Fails if they belong to different chains.
    fn farthest(&self, mut candidates: Vec<(Name, Option<Position>)>) -> Result<Option<Name>, Refusal> {
        // Positions with the same replication ID count as one chain, even if segments are missing between them.
        let is_on_way = |a: Position, b: Position| a.id == b.id || self.catalog.is_one_chain(a, b);
        candidates.sort_by_key(|(name, end)| (end.map(|end| end.offset), name.period().last_ms));
        let mut chains: Vec<Position> = Vec::new();
        for end in candidates.iter().rev().filter_map(|(_, end)| *end) {
            if !chains.iter().any(|chain| is_on_way(end, *chain)) {
                chains.push(end);
            }
        }
        if chains.len() > 1 { Err(Refusal::Ambiguous(chains)) } else { Ok(candidates.pop().map(|(name, _)| name)) }
    }

    fn plan_latest(&self, chain: Option<ReplicationId>) -> Result<Plan, Refusal> {
        let newest = self.plan_newest(chain, i64::MAX);
        // No answer to the question of the chain would lead past a conversion, so look for one first.
        let plan = match &newest {
            Ok(plan) => plan.clone(),
            Err(Refusal::Ambiguous(ends)) if !breaks(Mutant::QuestionHidesConversion) => {
                let Ok(plan) = self.plan_newest(Some(ends[0].id), i64::MAX) else { return newest };
                plan
            }
            Err(_) => return newest,
        };
        let newest_ms = self.ends(chain).map(|(name, _)| name.period().last_ms).max().unwrap_or(plan.at_ms);
        let by_ms = newest_ms - MISDATED_MS;

        // A clock that was ahead makes the data from before a conversion seem the newest.
        let is_after_conversion = |segment: &&Segment| {
            let is_passed = |part: &Part| {
                let end = part.route.end();
                let is_converted = part.slots.is_some() != (segment.scope == Scope::Shard);
                let is_on_chain = || segment.id == end.id || self.catalog.leads(end, segment.last());
                is_converted && segment.end > end.offset && is_on_chain()
            };
            segment.period.last_ms < by_ms && plan.parts.iter().any(is_passed)
        };
        let Some(converted) = self.catalog.segments().filter(|_| chain.is_none()).find(is_after_conversion) else {
            return newest;
        };
        match self.plan_newest(None, by_ms) {
            Ok(later) if later.at_ms >= converted.period.first_ms => Ok(later),
            // The cluster has no cut yet.
            Ok(_) | Err(Refusal::Empty) => newest,
            Err(refusal) => Err(refusal),
        }
    }

    /// Plans the data of the chain or the cut that has the newest object up to `by_ms`.
    fn plan_newest(&self, chain: Option<ReplicationId>, by_ms: i64) -> Result<Plan, Refusal> {
        let times = self.ends(chain).map(|(name, _)| name.period().last_ms);
        let at_ms = times.filter(|ms| *ms <= by_ms).max().ok_or(Refusal::Empty)?;
        let newest: Vec<_> = self.ends(chain).filter(|(name, _)| name.period().last_ms == at_ms).collect();
        let end = match self.farthest(newest)?.ok_or(Refusal::Empty)? {
            Name::Base(base) => base.position,
            Name::Segment(segment) => segment.last(),
            Name::Cuts(period) => return self.plan_latest_cut(period),
        };
        // Of two archivers, the one that wrote last may be behind.
        let mut end = self.end_of_history(end);
        if chain.is_none() && !breaks(Mutant::NewestChainWins) {
            // The chain may continue under another ID with earlier times, as after a restart with a corrected clock.
            // After a conversion the chain is a shard's, which may lack keys of the whole until a cut joins the shards.
            let tips = self.catalog.tips();
            let tips = || tips.iter().filter(|tip| tip.scope == Scope::Server).map(|tip| tip.position);
            while let Some(tip) = tips().filter(|tip| self.catalog.leads(end, *tip)).max_by_key(|tip| tip.offset)
                && tip.offset > end.offset
            {
                end = self.end_of_history(tip);
            }
            // Two archivers of one server may leave its old chain at slightly different times.
            let rivals = self.catalog.overlaps(end).into_iter().filter(|(_, overlap_ms)| *overlap_ms > crate::SLACK_MS);
            let ends: Vec<Position> = [end].into_iter().chain(rivals.map(|(tip, _)| tip.position)).collect();
            if ends.len() > 1 {
                return Err(Refusal::Ambiguous(ends));
            }
        }
        // The newest object may have earlier data under a wrong time, by which keys would seem to have expired.
        let times = self.ends(Some(end.id)).filter(|(_, own)| *own == Some(end)).map(|(name, _)| name.period().last_ms);
        let reached_ms = times.max().filter(|reached_ms| reached_ms + MISDATED_MS < at_ms);
        self.single(end, reached_ms.unwrap_or(at_ms), i64::MAX)
    }

    /// The furthest data of a whole server with this position's ID, even if a full sync lies in between.
    fn end_of_history(&self, position: Position) -> Position {
        let offsets = self.ends(Some(position.id)).filter_map(|(_, end)| Some(end?.offset));
        Position { offset: offsets.fold(position.offset, u64::max), ..position }
    }

    /// Plans the last cut of the object with the `newest` time, unless a clock that was ahead has dated it, and another cut is further.
    fn plan_latest_cut(&self, newest: Period) -> Result<Plan, Refusal> {
        let cut = self.cut_at(newest, i64::MAX)?;
        let misdated = cut.shares.iter().filter_map(|share| self.misdated_since_ms(share.position.id));
        if let Some((misdated_ms, passed_ms)) = misdated.min() {
            let is_ahead = |later: &Cut, earlier: &Cut| {
                let passes =
                    |a: Position, b: Position| a.offset > b.offset && (a.id == b.id || self.catalog.leads(b, a));
                // A shard has two shares while a slot moves, so only the further one counts.
                let is_furthest =
                    |own: &Share| !earlier.shares.iter().any(|other| passes(other.position, own.position));
                let mut furthest = earlier.shares.iter().filter(|own| is_furthest(own));
                furthest.any(|own| later.shares.iter().any(|other| passes(other.position, own.position)))
            };
            let cuts = self.ends(None).filter(|(_, end)| end.is_none()).map(|(name, _)| name.period());
            let mut periods: Vec<Period> = cuts.filter(|period| period.last_ms < misdated_ms).collect();
            periods.sort_by_key(|period| period.last_ms);
            for period in periods.into_iter().rev().take(CUTS_TRIED_MAX) {
                let other = self.cut_at(period, i64::MAX)?;
                // The shards of the misdated cut may all have been removed since.
                let is_later = is_ahead(&other, &cut) || other.at_ms > passed_ms;
                if is_later && !is_ahead(&cut, &other) {
                    return self.of_cut(other, period.last_ms);
                }
            }
        }
        self.of_cut(cut, newest.last_ms)
    }

    /// The first time of a history's timely objects that are dated long after its furthest segment, although they have earlier data.
    /// The second time is the end of that segment.
    fn misdated_since_ms(&self, id: ReplicationId) -> Option<(i64, i64)> {
        let furthest = self.catalog.segments().filter(|segment| segment.id == id).max_by_key(|segment| segment.end)?;
        let is_misdated = |name: &Name| {
            let is_earlier = name.end().is_some_and(|(end, _)| end.id == id && end.offset < furthest.end);
            is_earlier && name.period().is_timely && name.period().last_ms > furthest.period.last_ms + MISDATED_MS
        };
        let first = self.catalog.entries().iter().map(|entry| entry.name).find(is_misdated)?;
        let (first_ms, passed_ms) = (first.period().first_ms, furthest.period.last_ms);

        // The wrong clock may be older than this history. Its objects begin after a long pause, unless the right time
        // has caught up with them.
        let mut since_ms = first_ms;
        for period in self.catalog.entries().iter().rev().map(|entry| entry.name.period()) {
            if period.last_ms + MISDATED_MS >= since_ms {
                since_ms = since_ms.min(period.first_ms);
            }
        }
        Some((if since_ms > passed_ms { since_ms } else { first_ms }, passed_ms))
    }

    fn plan_time(&self, at_ms: i64, chain: Option<ReplicationId>) -> Result<Plan, Refusal> {
        let is_timely = |name: &Name| name.period().is_timely && name.period().contains(at_ms);
        let timely: Vec<_> = self.ends(chain).filter(|(name, _)| is_timely(name)).collect();
        let is_offered = |name: &Name| self.catalog.offered(name).is_some_and(|(period, _)| period.contains(at_ms));
        let offered = timely.iter().copied().filter(|(name, _)| is_offered(name)).collect();
        match self.farthest(offered)? {
            Some(Name::Base(base)) => self.single(base.position, at_ms, at_ms),
            Some(Name::Cuts(period)) => self.of_cut(self.cut_at(period, at_ms)?, at_ms),
            Some(Name::Segment(segment)) => {
                let mut end = segment.first();
                let _ = read_pieces(&mut store::open(self.store, &Name::Segment(segment))?, &segment, &mut |piece| {
                    if piece.at_ms > at_ms {
                        return ControlFlow::Break(());
                    }
                    end.offset += piece.bytes.len() as u64;
                    ControlFlow::Continue(())
                })?;
                // Prefer a base that is ahead of the lagging stream, if it was taken before the moment: it holds no later write either.
                let base = self.catalog.base_of(segment.last(), at_ms).map(|base| base.position);
                let end = base.filter(|base| base.offset > end.offset).unwrap_or(end);
                // The only base on the way may be misdated.
                self.single(end, at_ms, if self.catalog.reaches(end, at_ms) { at_ms } else { i64::MAX })
            }
            None => {
                let holes = self.catalog.holes();
                let is_behind = |hole: &&Hole| {
                    let is_inside = hole
                        .after
                        .is_some_and(|after| (after.period.last_ms..=hole.before.period.first_ms).contains(&at_ms));
                    is_inside
                        || timely
                            .iter()
                            .any(|(_, end)| end.is_some_and(|end| self.catalog.leads(hole.before.first(), end)))
                };
                Err(holes
                    .iter()
                    .rfind(is_behind)
                    .map_or(Refusal::NotOffered(at_ms), |hole| Refusal::Hole(Box::new(*hole))))
            }
        }
    }

    fn plan_cut(&self, at_ms: i64) -> Result<Plan, Refusal> {
        let cuts = self.ends(None).filter(|(_, end)| end.is_none()).map(|(name, _)| name.period());
        // Of objects that end at the same time, `plan_latest` has taken the last.
        let period = cuts.filter(|period| period.contains(at_ms)).max_by_key(|period| Reverse(period.last_ms));
        self.of_cut(self.cut_at(period.ok_or(Refusal::NotOffered(at_ms))?, at_ms)?, at_ms)
    }

    /// The last cut of an object that is no later than `at_ms`.
    fn cut_at(&self, period: Period, at_ms: i64) -> Result<Cut, Fault> {
        let mut found = None;
        read_cuts(self.store, period, &mut |cut| {
            if cut.at_ms <= at_ms {
                found = Some(cut);
            }
        })?;
        found.ok_or_else(|| Fault::Damaged(Box::new(Name::Cuts(period)), Damage::Malformed(0)))
    }

    /// The segment in which the write at this position arrived first, and the time of that.
    fn first_arrival(&self, write: Position) -> Result<Option<(i64, &Segment)>, Refusal> {
        // Of two archivers, one may have got the write long after it was made.
        let mut arrivals = Vec::new();
        for segment in self.catalog.segments().filter(|segment| holds(segment, write)) {
            if arrivals.iter().all(|(at_ms, _)| segment.period.first_ms < *at_ms) {
                arrivals.push((self.arrival_ms(segment, write)?, segment));
            }
        }
        Ok(arrivals.into_iter().min_by_key(|(at_ms, _)| *at_ms))
    }

    /// Whether another archiver has stored a shard's write as a group's, because the conversion was soon undone.
    fn is_also_of_group(&self, write: Position, at_ms: i64) -> bool {
        let has_write = |segment: &Segment| segment.scope == Scope::Server && holds(segment, write);
        self.catalog.segments().any(has_write) && !self.catalog.may_lack_other_shards(write, at_ms)
    }

    fn plan_before(&self, write: Position) -> Result<Plan, Refusal> {
        let Some((at_ms, segment)) = self.first_arrival(write)? else {
            return self.plan_end(write).unwrap_or(Err(Refusal::NoWrite(write)));
        };
        if segment.scope == Scope::Server {
            let is_uncertain = !segment.period.is_timely && self.catalog.may_lack_other_shards(write, at_ms);
            return if is_uncertain { Err(Refusal::NotOffered(at_ms)) } else { self.single(write, at_ms, i64::MAX) };
        }

        // The first write after a conversion may precede all cuts, or all but those from before an undone conversion.
        let group = self.plan_end(write);
        if let Some(Ok(group)) = &group
            && self.catalog.may_lack_other_shards(write, group.at_ms)
        {
            return Err(Refusal::NotOffered(at_ms));
        }
        match (self.plan_cluster_before(write, at_ms), group) {
            (Err(Refusal::NotOffered(_)), Some(group)) => group,
            (Err(Refusal::NotOffered(_)), None) if self.is_also_of_group(write, at_ms) => {
                self.single(write, at_ms, i64::MAX)
            }
            (Ok(cluster), Some(Ok(group))) if cluster.parts.iter().all(|part| part.at_ms <= group.at_ms) => Ok(group),
            (outcome, _) => outcome,
        }
    }

    /// When the write at a position within `segment` arrived there.
    fn arrival_ms(&self, segment: &Segment, write: Position) -> Result<i64, Refusal> {
        let flow =
            read_pieces(&mut store::open(self.store, &Name::Segment(*segment))?, segment, &mut |piece| match piece
                .bytes
                .get(..(write.offset - piece.start.offset) as usize)
                .filter(|before| before.len() < piece.bytes.len())
            {
                Some(before) => ControlFlow::Break(crate::format::framer::is_whole(before).then_some(piece.at_ms)),
                None => ControlFlow::Continue(()),
            })?;
        flow.break_value().flatten().ok_or(Refusal::NoWrite(write))
    }

    /// Plans the data at the end of an object of a whole server. `None` if no such object ends there.
    fn plan_end(&self, position: Position) -> Option<Result<Plan, Refusal>> {
        let (last, _) = self.ends(Some(position.id)).filter(|(_, end)| *end == Some(position)).last()?;
        Some(self.single(position, last.period().last_ms, i64::MAX))
    }

    /// Plans a cluster's restore from the last cut before the write. If a shard's slots have not changed since that cut, the shard is
    /// replayed further: the write's own shard up to the write, and any other shard up to the time at which the write arrived.
    fn plan_cluster_before(&self, write: Position, at_ms: i64) -> Result<Plan, Refusal> {
        let precedes = |position: Position| self.catalog.leads(position, write);
        let has_write = |cut: &Cut| {
            cut.shares.iter().any(|share| share.position != write && self.catalog.leads(write, share.position))
        };
        let cuts = self.ends(None).filter(|(_, end)| end.is_none()).map(|(name, _)| name.period());
        let mut periods: Vec<Period> = cuts.filter(|period| period.first_ms <= at_ms + crate::SLACK_MS).collect();
        periods.sort_by_key(|period| period.last_ms);
        // Each cut is paired with the period of its object.
        let mut before: Option<(Cut, Period)> = None;
        let mut later: Vec<(Cut, Period)> = Vec::new();
        for period in periods.into_iter().rev() {
            if before.as_ref().is_some_and(|(cut, _)| cut.at_ms > period.last_ms) {
                break;
            }
            read_cuts(self.store, period, &mut |cut| {
                if cut.at_ms >= at_ms || has_write(&cut) {
                    later.extend((cut.at_ms <= at_ms + crate::SLACK_MS).then_some((cut, period)));
                } else if before.as_ref().is_none_or(|(last, _)| last.at_ms < cut.at_ms) {
                    before = Some((cut, period));
                }
            })?;
        }
        let (mut cut, period) = before.ok_or(Refusal::NotOffered(at_ms))?;
        later.sort_by_key(|(cut, _)| cut.at_ms);
        let between = later.iter().position(|(cut, _)| has_write(cut)).map_or(&[][..], |last| &later[..=last]);
        // An archiver that began with a later base may have cut the write long before another one received it.
        let cut_ms = between.last().map(|(cut, _)| cut.at_ms);
        let known_ms = cut_ms.filter(|cut_ms| cut_ms + MARK_MS < at_ms).unwrap_or(at_ms);

        // The cuts show every slot move only if the archiver was never behind.
        let is_steady = |(next, own): &(Cut, Period)| own.is_timely && next.is_settled();
        let is_unbroken = between.first().is_some_and(|(_, own)| period.is_timely && own.first_ms <= period.last_ms);
        if is_unbroken && cut.is_settled() && between.iter().all(is_steady) {
            for share in cut.shares.iter_mut().filter(|share| precedes(share.position)) {
                let is_same =
                    |other: &Share| other.slots == share.slots && self.catalog.is_one_chain(write, other.position);
                // A slot that has begun to move stays in the cuts with an old sample, which proves nothing up to the write.
                let reaches_write =
                    |other: &Share| self.catalog.leads(write, other.position) || breaks(Mutant::OldSampleProvesSlots);
                let is_proven = between
                    .last()
                    .is_some_and(|(last, _)| last.shares.iter().any(|other| is_same(other) && reaches_write(other)));
                if is_proven && between.iter().all(|(next, _)| next.shares.iter().any(is_same)) {
                    (share.position, share.seen_ms) = (write, known_ms);
                }
            }
        }
        if cut.is_settled() {
            let mut last = period;
            let follows = |next: &&(Cut, Period)| {
                let is_adjoining = last.is_timely && next.1.first_ms <= last.last_ms;
                last.last_ms = last.last_ms.max(next.1.last_ms);
                is_adjoining && is_steady(next)
            };
            let steady: Vec<&Cut> = later.iter().take_while(follows).map(|(next, _)| next).collect();
            for share in
                cut.shares.iter_mut().filter(|share| !precedes(share.position) && share.position.id != write.id)
            {
                self.advance(share, &steady, known_ms)?;
            }
        }
        self.of_cut(cut, at_ms)
    }

    /// Advances a share past the pieces that arrived before the mark at `at_ms`, as far as the `later` cuts show the share with the same
    /// slots.
    fn advance(&self, share: &mut Share, later: &[&Cut], at_ms: i64) -> Result<(), Fault> {
        let is_same = |other: &&Share| other.slots == share.slots && other.position.id == share.position.id;
        let Some(proven) = later.iter().map_while(|next| next.shares.iter().find(is_same)).last() else {
            return Ok(());
        };
        // Stop before the whole interval of the write's mark.
        // A mark has the time of the last command in its interval, and a FLUSHALL reaches all shards at about the same time.
        let limit_ms = at_ms - at_ms.rem_euclid(MARK_MS);
        let limit_ms = if breaks(Mutant::OtherShardsRunOn) { i64::MAX } else { limit_ms };
        let arrived = self.arrived_before(share.position, limit_ms)?;
        let end = Position { offset: arrived.min(proven.position.offset), ..share.position };
        if self.catalog.leads(share.position, end) {
            let seen_ms = if end.offset == arrived { at_ms } else { proven.seen_ms.min(at_ms) };
            (share.position, share.seen_ms) = (end, seen_ms);
        }
        Ok(())
    }

    /// The offset up to which the stream after `from` had arrived before `limit_ms`. Of two archivers, the slower one counts.
    fn arrived_before(&self, from: Position, limit_ms: i64) -> Result<u64, Fault> {
        let segments = || self.catalog.segments().filter(|segment| segment.id == from.id && segment.end > from.offset);
        let mut end = segments().map(|segment| segment.end).max().unwrap_or(from.offset);
        for segment in segments().filter(|segment| segment.period.last_ms >= limit_ms) {
            if segment.period.first_ms >= limit_ms {
                end = end.min(segment.start);
                continue;
            }
            let flow = read_pieces(&mut store::open(self.store, &Name::Segment(*segment))?, segment, &mut |piece| {
                if piece.at_ms >= limit_ms { ControlFlow::Break(piece.start.offset) } else { ControlFlow::Continue(()) }
            })?;
            end = end.min(flow.break_value().unwrap_or(u64::MAX));
        }
        Ok(end.max(from.offset))
    }
}
