//! Restores from the store as the tools do, and compares with the source's truth.

use super::source::{Data, Key, Source, Standing, all_keys, apply};
use super::store::Memory;
use super::world::Seen;
use archive::abandoned::{Successor, successor};
use archive::catalog::{Catalog, Route};
use archive::error::Fault;
use archive::lost_shard::{LostShard, lost_shards};
use archive::moments::Span;
use archive::restore::{Goal, Part, Plan, Refusal, Snapshot, View, read_cuts, read_steps};
use archive::store::Entry;
use archive::tips::Tip;
use archive::{Name, Position, ReplicationId, SLACK_MS, Scope, Store};
use base::rng::Rng;
use base::slots::SlotSet;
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
    /// The source has gone on without this data, and the restore does not say so.
    SilentlyAbandoned(Plan),
    /// A restore would warn of a wrong clock.
    FalseAlarm(Plan),
    /// A restore would warn of data that the source has in fact kept.
    NotAbandoned(Position, Successor),
    /// A restore would warn of a shard that has moved its slots away.
    NotLost(Box<LostShard>),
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

    /// The latest data of a group is data that clients once saw, unless a restore warns of missing shards.
    pub fn check_latest_is_whole(&self) -> Result<(), Broken> {
        // Other checks find out why there is no plan.
        let Ok(restored) = self.restore(Goal::Latest, &mut Seen::default()) else { return Ok(()) };

        for (plan, data) in restored.into_iter().filter(|(plan, _)| !is_of_cluster(plan)) {
            if self.source.truth.iter().any(|(_, state)| *state == data) {
                continue;
            }
            if !self.catalog.may_lack_other_shards(plan.ends()[0], plan.at_ms) {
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
            if self.trusts_times {
                self.check_warnings(&plan, seen)?;
            }
            positions.extend(plan.ends());
        }
        Ok(positions)
    }

    /// Data that the present primary has never had needs a warning, once the archive has that primary's history.
    fn check_warnings(&self, plan: &Plan, seen: &mut Seen) -> Result<(), Broken> {
        if self.catalog.misdated(plan.at_ms).is_some() {
            return Err(Broken::FalseAlarm(plan.clone()));
        }

        // A group with sites records its forks in each base, and any other source does not.
        let has_sites = self.source.network.is_some_and(|network| network.sites.is_some());
        let forks_of = |base: &archive::name::Base| {
            let second = self.source.history(base.position.id).unwrap().second;
            second.filter(|_| has_sites).into_iter().collect()
        };
        let successor = self.store.calmly(|| successor(self.store, &self.catalog, plan, &forks_of));
        if let Some((end, successor)) = successor
            && self.is_false_alarm(end, successor)
            && !self.may_hide_owner(plan, successor)
        {
            return Err(Broken::NotAbandoned(end, successor));
        } else if is_of_cluster(plan) {
            return self.check_lost_shards(plan, seen);
        }

        let end = plan.ends()[0];
        let present = self.source.last_primary(end.id);
        let stream = &self.source.history(end.id).unwrap().stream[..end.offset as usize];
        let is_stored =
            self.catalog.segments().any(|own| own.id == present.id && own.period.last_ms > plan.at_ms + SLACK_MS);
        seen.note("abandoned", successor.is_some());
        if successor.is_none() && is_stored && !present.stream.starts_with(stream) {
            return Err(Broken::SilentlyAbandoned(plan.clone()));
        }
        Ok(())
    }

    /// Whether the archive shows that the chain of `end` has no such successor.
    fn is_false_alarm(&self, end: Position, successor: Successor) -> bool {
        let last = self.source.last_primary(end.id);
        let has_failed_over = self.source.former.iter().any(|former| former.life == last.life);
        // A shard that stores nothing more once a new one has begun cannot be told from one that the new one replaces.
        let is_seen_without_slots = |since_ms: i64| {
            let has_moment = |span: &Span| span.first_ms < successor.first_ms && since_ms + SLACK_MS < span.last_ms;
            since_ms + SLACK_MS < successor.first_ms && self.readable_spans().iter().any(has_moment)
        };
        // Nor can any shard or group until the archive has a moment from after the new shard's start.
        let is_other_shard = self.source.last_primary(successor.id).life != last.life;
        let is_unproven = is_other_shard && self.last_ms().is_none_or(|ms| ms <= successor.first_ms + SLACK_MS);
        if has_failed_over || (is_unproven && self.source.has_slots(last)) {
            return false;
        }
        last.drained_ms.map_or(!is_unproven, is_seen_without_slots)
    }

    /// A group had all slots, and most of them never get an owner here. So the search for their last owners reads each
    /// earlier cut, and cannot tell if one of those is altered. A shard needs the cuts at the successor's start.
    fn may_hide_owner(&self, plan: &Plan, successor: Successor) -> bool {
        let has_inputs = |name: &Name| self.catalog.entries().iter().any(|entry| name.replaces(&entry.name));
        let is_needed =
            |name: &Name| !is_of_cluster(plan) || (successor.first_ms <= name.period().last_ms && !has_inputs(name));
        self.altered_cuts().iter().any(|name| name.period().first_ms < successor.first_ms && is_needed(name))
    }

    /// The spans without those of altered cuts, which show nothing to a restore.
    fn readable_spans(&self) -> Vec<Span> {
        self.catalog.without(&self.altered_cuts()).spans()
    }

    fn altered_cuts(&self) -> Vec<Name> {
        let is_altered = |name: &Name| {
            let Name::Cuts(period) = name else { return false };
            self.store.calmly(|| read_cuts(self.store, *period, &mut |_| ())).is_err()
        };
        self.catalog.entries().iter().map(|entry| entry.name).filter(is_altered).collect()
    }

    /// A shard that has moved its slots away is not lost, whether it is still there or has been removed.
    pub fn check_lost_shards(&self, plan: &Plan, seen: &mut Seen) -> Result<(), Broken> {
        let is_removed = |id| self.source.last_primary(id).standing == Standing::Removed;
        seen.note("restore after a removal", is_of_cluster(plan) && self.catalog.ids().any(is_removed));

        let lost = match self.store.calmly(|| lost_shards(self.store, &self.catalog, plan)) {
            Ok(lost) => lost,
            // Another check finds out whether an altered object is to blame.
            Err(Refusal::Fault(Fault::Damaged(..))) => return Ok(()),
            Err(refusal) => return Err(Broken::Refused(Goal::Cut(plan.at_ms), refusal)),
        };
        for shard in lost {
            // After a failover and a full sync, nothing in the archive links a shard's two chains.
            let last = self.source.last_primary(shard.end.id);
            let is_unlinked = last.id != shard.end.id;
            // Nor does it show that a shard has given away its last slot in a gap, if the shard stores nothing more.
            // Retention makes such a gap for a moment, since it deletes the youngest cuts first.
            let drained_ms = last.drained_ms.map_or(shard.cut_ms, |drained_ms| drained_ms.max(shard.cut_ms));
            let is_offered = |span: &Span| span.first_ms <= shard.cut_ms && drained_ms + SLACK_MS < span.last_ms;
            let is_unseen = last.drained_ms.is_some() && !self.readable_spans().iter().any(is_offered);
            seen.note("unseen removal", is_unseen && !is_unlinked);
            let is_taker_unlinked = last.drained_ms.is_some() && self.has_taker_begun_anew(plan, &shard);
            if !is_unlinked && !is_unseen && !is_taker_unlinked {
                return Err(Broken::NotLost(Box::new(shard)));
            }
        }
        Ok(())
    }

    /// Whether a shard that has these slots in the plan has had an earlier chain, which ended no sooner than that of
    /// the slots' former owner. Nothing links it to the present one, so the archive cannot show that the two ran together.
    fn has_taker_begun_anew(&self, plan: &Plan, shard: &LostShard) -> bool {
        let life_of = |id| self.source.history(id).map(|primary| primary.life);
        let has_any = |slots: &SlotSet| slots.iter().any(|slot| shard.slots.contains(slot));
        let mut takers = plan.parts.iter().filter(|part| part.slots.as_ref().is_some_and(has_any));

        takers.any(|part| {
            let present = part.route.end().id;
            let is_earlier = |id| id != present && life_of(id) == life_of(present);
            self.catalog.tips().iter().any(|tip| is_earlier(tip.position.id) && tip.last_ms >= shard.last_ms)
        })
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

        // The second run takes a group's end from its marker, or the operator repeats the printed `--before`.
        let goals = if is_of_cluster(&latest) {
            vec![Goal::Cut(latest.at_ms)]
        } else {
            vec![Goal::End(latest.ends()[0]), Goal::Before(latest.ends()[0])]
        };
        for goal in goals {
            match view.plan(goal, None) {
                Ok(plan) if is_same(&plan) => {}
                _ if !view.faults().is_empty() => {}
                Ok(plan) => return Err(Broken::WrongData(goal, plan, Data::new())),
                Err(refusal) => return Err(Broken::Refused(goal, refusal)),
            }
        }
        Ok(())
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
        // An archiver that is behind when a conversion is undone stores the shard's last writes as a group's.
        let may_be_shard =
            segment.scope == Scope::Shard || (!segment.period.is_timely && self.source.primaries.len() > 1);
        let is_earlier = |entry: &&Entry| entry.name.period().first_ms < segment.period.first_ms;
        let has_cut = self.catalog.entries().iter().filter(is_earlier).any(|entry| matches!(entry.name, Name::Cuts(_)));
        let was_shard =
            self.catalog.segments().any(|own| own.scope == Scope::Shard && self.catalog.leads(own.last(), write));
        let restored = match self.restore(Goal::Before(write), seen) {
            // A cluster has no cut before the first write that it stores.
            Err(Broken::Refused(_, Refusal::NotOffered(_))) if may_be_shard => return Ok(()),
            // Only a cut shows that a shard was the only one.
            Err(Broken::Refused(_, Refusal::NotOffered(_))) if was_shard && !segment.period.is_timely && !has_cut => {
                return Ok(());
            }
            outcome => outcome?,
        };
        for (plan, data) in restored {
            seen.note("before", true);
            if self.trusts_times {
                self.check_warnings(&plan, seen)?;
            }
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
