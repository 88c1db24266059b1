//! Restores from the store as the tools do, and compares with the source's truth.

use super::source::{Data, Key, Source, all_keys, apply};
use super::store::Memory;
use super::world::Seen;
use archive::catalog::{Catalog, Route};
use archive::endings::endings;
use archive::error::Fault;
use archive::restore::{Goal, Part, Plan, Refusal, Snapshot, View, read_steps};
use archive::tips::Tip;
use archive::{Position, ReplicationId, SLACK_MS, Scope, Store};
use base::rng::Rng;
use std::io::Read;
use std::ops::ControlFlow;

/// A promise that the archive has broken.
#[derive(Debug)]
pub enum Broken {
    /// A restore refuses a moment that the archive has offered.
    Refused(Goal, Refusal),
    /// The way to the moment has an object that cannot be read.
    Unreadable(Goal, Vec<Fault>),
    /// A restore gives data that the source did not have at that moment.
    WrongData(Goal, Plan, Data),
    /// A chain lacks bytes that it should have.
    Hole(archive::catalog::Hole),
    /// The archiver has reported this position as stored, and the store lacks it.
    NotStored(Position),
    /// The spool has grown to this size, beyond its limit.
    SpoolOverflow(u64),
    /// The archiver follows a server of another group.
    Stranger,
    /// The latest data is that of a copy of the source, and the restore does not ask.
    SilentChoice(Plan),
    /// The archiver follows a site that a promotion has replaced.
    AbandonedSite,
    /// The latest data does not continue this position, and a restore with this plan does not list its chain.
    UnlistedEnding(Position, Plan),
    /// A restore would warn of a wrong clock.
    FalseAlarm(Plan),
    /// The last data from before this time is gone, although the source has lost it.
    LastCopyDeleted(i64),
    /// Readers do not find the present note of this run, or find one that it has replaced.
    StaleNote(u32),
    /// The faults have ended, and the present is not offered.
    Behind,
}

fn rebuild(store: &Memory, route: &Route) -> Result<Data, Fault> {
    let (mut data, mut bytes, mut snapshot) = (Data::new(), Vec::new(), Snapshot::open(store, route, &|_| ())?);
    let read = snapshot.read_to_end(&mut bytes);
    snapshot.finish()?;
    assert!(read.is_ok() && apply(&mut data, &bytes));
    let flow = read_steps(store, &route.steps, &|_| (), &mut |piece| {
        if apply(&mut data, piece.bytes) { ControlFlow::Continue(()) } else { ControlFlow::Break(piece.start) }
    })?;
    assert_eq!(flow, ControlFlow::Continue(()), "a piece has whole transactions");
    Ok(data)
}

fn replay(store: &Memory, view: &mut View, plan: &Plan) -> Option<Data> {
    let mut all = Data::new();
    for part in &plan.parts {
        let mut route = part.route.clone();
        let data = loop {
            match rebuild(store, &route) {
                Ok(data) => break data,
                Err(fault) => view.exclude(fault).unwrap(),
            }
            route = view.catalog().route(route.end(), i64::MAX)?;
        };
        all.extend(
            data.into_iter().filter(|(key, _)| part.slots.as_ref().is_none_or(|slots| slots.contains(key[0].into()))),
        );
    }
    Some(all)
}

fn is_of_cluster(plan: &Plan) -> bool {
    plan.parts.iter().all(|part| part.slots.is_some())
}

/// A server's data must be as it was at one time within the slack. In a cluster each key may have a time of its own.
fn agrees_with_system(source: &Source, plan: &Plan, at_ms: i64, data: &Data) -> bool {
    let first = source.truth.partition_point(|(ms, _)| *ms < at_ms - SLACK_MS).saturating_sub(1);
    let states = || source.truth[first..].iter().take_while(|(ms, _)| *ms <= at_ms).map(|(_, data)| data);
    if !is_of_cluster(plan) {
        return states().any(|state| state == data);
    }
    states().chain([data]).flat_map(Data::keys).all(|key| states().any(|state| state.get(key) == data.get(key)))
}

/// Whether the slots that only the write's own shard gives have exactly the keys of `wanted`.
fn is_exact(plan: &Plan, write: Position, data: &Data, wanted: &Data) -> bool {
    all_keys().all(|key| {
        let ends: Vec<Position> = parts_with(plan, key).map(|part| part.route.end()).collect();
        ends != [write] || data.get(&key) == wanted.get(&key)
    })
}

fn parts_with(plan: &Plan, key: Key) -> impl Iterator<Item = &Part> {
    plan.parts.iter().filter(move |part| part.slots.as_ref().is_some_and(|slots| slots.contains(key[0].into())))
}

/// Each key of a cluster must have a value that it had before the write arrived, and no earlier than the plan says of its slot.
fn is_true_before(source: &Source, plan: &Plan, data: &Data) -> bool {
    all_keys().all(|key| {
        let Some(from_ms) = parts_with(plan, key).map(|part| part.at_ms - SLACK_MS).min() else {
            return false;
        };
        let first = source.truth.partition_point(|(ms, _)| *ms < from_ms).saturating_sub(1);
        let mut states = source.truth[first..].iter().take_while(|(ms, _)| *ms <= plan.at_ms);
        states.any(|(_, state)| state.get(&key) == data.get(&key))
    })
}

pub struct Checker<'a> {
    pub store: &'a Memory,
    pub source: &'a Source,
    /// The objects of the source, without those of a copy.
    pub catalog: Catalog,
    /// No clock has been wrong, so the time of a late write is that of its arrival.
    pub trusts_times: bool,
}

impl<'a> Checker<'a> {
    pub fn new(store: &'a Memory, source: &'a Source, trusts_times: bool) -> Self {
        let mut entries = store.calmly(|| store.list().unwrap());
        entries.retain(|entry| entry.name.end().is_none_or(|(end, _)| source.history(end.id).is_some()));
        Self { store, source, catalog: Catalog::new(entries), trusts_times }
    }

    /// The data of each chain that fits.
    pub fn restore(&self, goal: Goal, seen: &mut Seen) -> Result<Vec<(Plan, Data)>, Broken> {
        let mut view = View::new(self.store, self.catalog.without(&[]));
        let plans = match view.plan(goal, None) {
            Err(Refusal::Ambiguous(ends)) => ends.iter().map(|end| view.plan(goal, Some(end.id))).collect(),
            outcome => vec![outcome],
        };
        seen.note("ambiguous", plans.len() > 1);
        let mut restored = Vec::new();
        for plan in plans {
            let plan = match plan {
                Err(refusal) if view.faults().is_empty() => return Err(Broken::Refused(goal, refusal)),
                plan => plan.ok(),
            };
            let data = plan.as_ref().and_then(|plan| replay(self.store, &mut view, plan));
            restored.extend(plan.zip(data));
        }
        if restored.is_empty() { Err(Broken::Unreadable(goal, view.faults().to_vec())) } else { Ok(restored) }
    }

    /// The latest data of a group is data that clients once saw.
    pub fn check_latest_is_whole(&self) -> Result<(), Broken> {
        // Other checks find out why there is no plan.
        let Ok(restored) = self.restore(Goal::Latest, &mut Seen::default()) else { return Ok(()) };

        for (plan, data) in restored.into_iter().filter(|(plan, _)| !is_of_cluster(plan)) {
            if !self.source.truth.iter().any(|(_, state)| *state == data) {
                return Err(Broken::WrongData(Goal::Latest, plan, data));
            }
        }
        Ok(())
    }

    /// Returns the positions that the moment stands for.
    pub fn check_moment(&self, at_ms: i64, seen: &mut Seen) -> Result<Vec<Position>, Broken> {
        let mut positions = Vec::new();
        for (plan, data) in self.restore(Goal::Time(at_ms), seen)? {
            let slots: usize = plan.parts.iter().filter_map(|part| Some(part.slots.as_ref()?.len())).sum();
            seen.note("restore", true);
            seen.note("two shares", slots > 4);
            if !agrees_with_system(self.source, &plan, at_ms, &data) {
                return Err(Broken::WrongData(Goal::Time(at_ms), plan, data));
            }
            self.check_warnings(&plan, seen)?;
            positions.extend(plan.ends());
        }
        Ok(positions)
    }

    fn check_warnings(&self, plan: &Plan, seen: &mut Seen) -> Result<(), Broken> {
        if self.trusts_times && self.catalog.misdated(plan.at_ms).is_some() {
            return Err(Broken::FalseAlarm(plan.clone()));
        }
        self.check_endings(plan, seen)
    }

    /// By the source's own record of its failovers, each archived position is on the way of the latest data or of a
    /// listed chain. If the plan's data is not on the way of the latest data, its chain is listed as the restored one.
    pub fn check_endings(&self, plan: &Plan, seen: &mut Seen) -> Result<(), Broken> {
        let (listed, latest) = self.store.calmly(|| {
            let latest = View::new(self.store, self.catalog.without(&[])).plan(Goal::Latest, None);
            (endings(self.store, &self.catalog, plan), latest.as_ref().unwrap_or(plan).ends())
        });
        seen.note("restore of an ended chain", listed.iter().any(|ending| ending.is_restored));
        seen.note("ended shard", listed.iter().any(|ending| ending.last_slots.is_some()));

        // A cluster's latest cut may be older than the last objects of its shards.
        let is_current = |position: Position| {
            latest.iter().any(|end| self.source.continues(end.id, position) || self.source.continues(position.id, *end))
        };
        let archived = self.catalog.entries().iter().filter_map(|entry| entry.name.end()).map(|(end, _)| (end, false));
        for (position, is_restored) in archived.chain(plan.ends().into_iter().map(|end| (end, true))) {
            let mut fitting = listed.iter().filter(|ending| ending.is_restored || !is_restored);
            if !is_current(position) && !fitting.any(|ending| self.source.continues(ending.tip.position.id, position)) {
                return Err(Broken::UnlistedEnding(position, plan.clone()));
            }
        }
        Ok(())
    }

    /// Whether a cluster's moment now stands for other positions than these.
    pub fn has_another_cut(&self, at_ms: i64, positions: &[Position]) -> bool {
        let plan = View::new(self.store, self.catalog.without(&[])).plan(Goal::Time(at_ms), None);
        plan.is_ok_and(|plan| is_of_cluster(&plan) && plan.ends() != positions)
    }

    /// An interrupted restore of the latest data must be able to name it, also in a gap.
    pub fn check_latest_is_named(&self) -> Result<(), Broken> {
        let mut view = View::new(self.store, self.catalog.without(&[]));
        let Ok(latest) = view.plan(Goal::Latest, None) else { return Ok(()) };
        let is_same = |plan: &Plan| plan.ends() == latest.ends();
        if view.plan(Goal::Time(latest.at_ms), None).as_ref().is_ok_and(is_same) {
            return Ok(());
        }

        let goal = if is_of_cluster(&latest) { Goal::Cut(latest.at_ms) } else { Goal::Before(latest.ends()[0]) };
        match view.plan(goal, None) {
            Ok(plan) if is_same(&plan) => Ok(()),
            _ if !view.faults().is_empty() => Ok(()),
            Ok(plan) => Err(Broken::WrongData(goal, plan, Data::new())),
            Err(Refusal::NotOffered(at_ms)) if self.is_uncertain(latest.ends()[0], at_ms) => Ok(()),
            Err(refusal) => Err(Broken::Refused(goal, refusal)),
        }
    }

    /// After a failover with a full sync, the only shard's former chain looks like that of a second shard.
    fn is_uncertain(&self, write: Position, at_ms: i64) -> bool {
        !self.source.former.is_empty() && self.catalog.may_lack_other_shards(write, at_ms)
    }

    /// Restores to just before a random write in the store.
    pub fn check_before(&self, rng: &mut Rng, seen: &mut Seen) -> Result<(), Broken> {
        let segments: Vec<_> =
            self.catalog.segments().filter(|segment| self.catalog.reaches(segment.first(), i64::MAX)).collect();
        let Some(segment) = segments.get(rng.below(segments.len() as u64 + 1) as usize) else { return Ok(()) };
        let units = &self.source.history(segment.id).unwrap().units;
        let inside: Vec<_> = units.iter().filter(|unit| (segment.start..segment.end).contains(&unit.end)).collect();
        let Some(before) = inside.get(rng.below(inside.len() as u64 + 1) as usize) else { return Ok(()) };
        let write = Position { id: segment.id, offset: before.end };
        let restored = match self.restore(Goal::Before(write), seen) {
            // A cluster has no cut before the first write that it stores.
            Err(Broken::Refused(_, Refusal::NotOffered(_))) if segment.scope == Scope::Shard => return Ok(()),
            Err(Broken::Refused(_, Refusal::NotOffered(at_ms))) if self.is_uncertain(write, at_ms) => return Ok(()),
            outcome => outcome?,
        };
        for (plan, data) in restored {
            seen.note("before", true);
            self.check_warnings(&plan, seen)?;
            let has_write = |end: Position| end != write && self.catalog.leads(write, end);
            let is_right = if is_of_cluster(&plan) {
                !plan.parts.iter().any(|part| has_write(part.route.end()))
                    && data.values().all(|value| *value != u64::MAX)
                    && is_exact(&plan, write, &data, &before.data)
                    && (!self.trusts_times || is_true_before(self.source, &plan, &data))
            } else {
                // No client has seen the data of one shard among several.
                data == before.data && self.source.truth.iter().any(|(_, state)| *state == data)
            };
            if !is_right {
                return Err(Broken::WrongData(Goal::Before(write), plan, data));
            }
        }
        Ok(())
    }

    /// The last moment that is offered.
    pub fn last_ms(&self) -> Option<i64> {
        self.catalog.spans().iter().map(|span| span.last_ms).max()
    }

    /// The source lost its data at `lost_ms`, when the last offered moment was `last_ms`. That moment, or later data from before the loss,
    /// must be there.
    pub fn check_last_copy(&self, last_ms: i64, lost_ms: i64, histories: &[ReplicationId]) -> Result<(), Broken> {
        let has_moment =
            self.catalog.spans().iter().any(|span| span.last_ms >= last_ms && span.first_ms <= lost_ms + SLACK_MS);
        let is_later = |tip: &Tip| tip.last_ms >= last_ms && histories.contains(&tip.position.id);
        let has_tip = !self.source.is_cluster && self.catalog.tips().iter().any(is_later);
        if has_moment || has_tip { Ok(()) } else { Err(Broken::LastCopyDeleted(lost_ms)) }
    }

    /// With the objects of a copy that was archived beside the source, the latest data is the source's or a question.
    pub fn check_choice(&self, seen: &mut Seen) -> Result<(), Broken> {
        let all = Catalog::new(self.store.list().unwrap());
        let is_foreign = |id| self.source.history(id).is_none();
        let first = all.entries().iter().find(|entry| entry.name.end().is_some_and(|(end, _)| is_foreign(end.id)));
        let Some(began_ms) = first.map(|entry| entry.name.period().first_ms) else { return Ok(()) };
        let has_later =
            self.catalog.segments().any(|own| own.start < own.end && own.period.first_ms > began_ms + SLACK_MS);
        match View::new(self.store, all).plan(Goal::Latest, None) {
            Ok(plan) if has_later && is_foreign(plan.ends()[0].id) => return Err(Broken::SilentChoice(plan)),
            outcome => seen.note("overlap", matches!(outcome, Err(Refusal::Ambiguous(_)))),
        }
        Ok(())
    }

    /// The server has been told that the store has all writes up to here.
    pub fn check_stored(&self, told: Position) -> Result<(), Broken> {
        let units = self.source.history(told.id).unwrap().units.iter().rev().skip_while(|unit| unit.end > told.offset);
        let last_write = units.skip_while(|unit| !unit.is_write).map(|unit| unit.end).next().unwrap_or(0);
        let tips = self.catalog.ids().filter_map(|id| self.catalog.tip(id)).map(|route| route.end());
        let own = &self.source.history(told.id).unwrap().stream[..last_write as usize];
        let has_it =
            |tip: Position| tip.offset >= last_write && self.source.history(tip.id).unwrap().stream.starts_with(own);
        if tips.into_iter().any(has_it) { Ok(()) } else { Err(Broken::NotStored(told)) }
    }
}
