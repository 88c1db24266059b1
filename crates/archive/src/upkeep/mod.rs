//! Merges and retention. A round works from one listing, in steps that each leave every kept moment restorable.
//!
//! No object is deleted before its replacement has been read back. So a round may stop anywhere, and two rounds may run at once.
//! A deletion that a locked bucket refuses is left to a later round.

mod holding;
mod needs;
pub mod note;
mod note_keeping;

pub use needs::{Policy, RetentionNeeds};
pub use note_keeping::{NoteWriter, delete_old_notes};

use crate::MISDATED_MS;
use crate::catalog::Catalog;
use crate::format::error::{Fault, StoreError};
use crate::format::name::{Name, Period, Position, Scope, Segment};
use crate::format::object::Writer;
use crate::format::store::{self, Entry, Store};
use crate::mutants::{Mutant, breaks};
use crate::restore::read_cuts;
use crate::upkeep::holding::{held_moment, held_tips};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum size of a merge's output. It is limited because a restore reads whole objects.
const MERGED_BYTES_MAX: u64 = 64 << 20;

/// A cut can use an older sample than the previous cut. So retention reads the cuts up to this long after its horizon.
const ANCHORING_MS: i64 = 5000;

/// After so many refusals in a row, a round leaves the inputs of its later merges alone. They are younger, so they are
/// locked too, and each attempt reads a merge's output back.
const REFUSALS_MAX: usize = 3;

#[derive(Debug)]
enum Task {
    Merge {
        inputs: Vec<Entry>,
        output: Name,
    },
    /// Deletes the `replaced` objects, after reading back their replacement `by`.
    Replace {
        by: Name,
        replaced: Vec<Name>,
    },
    /// Plans the deletions, and keeps all moments from `kept_ms` on even if they have expired.
    PlanRetention {
        kept_ms: Option<i64>,
    },
    Delete(Name),
}

/// What a round has done.
#[derive(Debug, Default)]
pub struct Report {
    /// How many objects merges have replaced.
    pub merged: usize,
    /// How many objects retention has deleted.
    pub expired: usize,
    /// The objects that the round could not read.
    pub faults: Vec<Fault>,
    /// The store's error that made the round leave its remaining merges to the next round.
    pub merge_failure: Option<StoreError>,
    /// The store's reason for the last deletion that it has refused.
    pub refusal: Option<StoreError>,
    /// An expired moment at which a shard may have lost its data. All of the cluster's moments from then on are kept.
    pub held_ms: Option<i64>,
}

/// One round of merges and retention.
#[derive(Debug)]
pub struct Upkeep {
    /// The objects that are not known to be damaged, with their sizes.
    entries: BTreeMap<Name, u64>,
    /// The objects that are damaged, or that may not exist.
    damaged: Vec<Name>,
    /// The output of a merge whose upload has failed. It may exist nevertheless.
    uncertain: Option<Name>,
    now_ms: i64,
    merge_ms: i64,
    /// How many deletions of merged objects the store has refused in a row.
    refusals: usize,
    /// The store has refused to delete an expired object, so retention begins again with the oldest ones.
    is_stepwise: bool,
    needs: RetentionNeeds,
    tasks: VecDeque<Task>,
    verified: BTreeSet<Name>,
    report: Report,
}

/// The name of the merge of two objects, if the second continues exactly where the first ends.
fn joined(first: &Name, second: &Name) -> Option<Name> {
    let (early, late) = (first.period(), second.period());
    let touches = early.last_ms == late.first_ms || (breaks(Mutant::MergeAcrossTime) && early.last_ms < late.first_ms);
    let period = (touches && early.is_timely == late.is_timely).then_some(Period { last_ms: late.last_ms, ..early })?;
    match (first, second) {
        (Name::Segment(first), Name::Segment(second)) => {
            (first.last() == second.first() && second.parent.is_none() && first.scope == second.scope)
                .then_some(Name::Segment(Segment { period, end: second.end, ..*first }))
        }
        (Name::Cuts(_), Name::Cuts(_)) => Some(Name::Cuts(period)),
        (Name::Base(_) | Name::Segment(_) | Name::Cuts(_), _) => None,
    }
}

/// Plans the merges for objects that begin in one window: either the segments of one history, or the cuts.
fn plan_merges(mut entries: Vec<Entry>, tasks: &mut VecDeque<Task>) {
    // An earlier round may have stopped before it deleted its inputs. Sort so that an object comes before the objects that it replaces.
    entries.sort_by_key(|entry| (entry.name.period().first_ms, -entry.name.period().last_ms));
    let mut runs: Vec<(Name, Vec<Entry>, u64)> = Vec::new();
    let mut replaced: BTreeMap<Name, Vec<Name>> = BTreeMap::new();
    let mut kept: Vec<Entry> = Vec::new();
    let mut open: Vec<Name> = Vec::new();
    for entry in entries {
        open.retain(|name| name.period().last_ms >= entry.name.period().first_ms);
        if let Some(by) = open.iter().find(|name| name.replaces(&entry.name)) {
            replaced.entry(*by).or_default().push(entry.name);
        } else {
            open.push(entry.name);
            kept.push(entry);
        }
    }
    tasks.extend(replaced.into_iter().map(|(by, replaced)| Task::Replace { by, replaced }));
    kept.sort();
    for entry in kept {
        let mut fitting = runs.iter_mut().rev().filter(|(_, _, bytes)| bytes + entry.bytes <= MERGED_BYTES_MAX);
        match fitting.find_map(|run| Some((joined(&run.0, &entry.name)?, run))) {
            Some((name, (output, inputs, bytes))) => {
                (*output, *bytes) = (name, *bytes + entry.bytes);
                inputs.push(entry);
            }
            None => runs.push((entry.name, vec![entry], entry.bytes)),
        }
    }
    // Skip a merge whose output has the name of an input, because the output would overwrite that input.
    runs.retain(|(output, inputs, _)| inputs.iter().all(|input| input.name != *output));
    tasks.extend(runs.into_iter().map(|(output, inputs, _)| Task::Merge { inputs, output }));
}

impl Upkeep {
    /// Plans a round that merges within windows of `merge_ms`. `damaged` is what earlier rounds could not read.
    pub fn new(catalog: &Catalog, now_ms: i64, merge_ms: i64, needs: RetentionNeeds, damaged: &[Name]) -> Self {
        let listed = catalog.entries().iter().map(|entry| entry.name);
        let damaged: Vec<Name> = listed.filter(|name| damaged.contains(name)).collect();
        let catalog = catalog.without(&damaged);
        let mut groups: BTreeMap<(i64, &str), Vec<Entry>> = BTreeMap::new();
        for entry in catalog.entries() {
            let history = match &entry.name {
                Name::Base(_) => continue,
                Name::Segment(segment) => segment.id.as_str(),
                Name::Cuts(period) if needs.is_contested(*period) => continue,
                Name::Cuts(_) => "",
            };
            let window = entry.name.period().first_ms / merge_ms;
            if window < now_ms / merge_ms {
                groups.entry((window, history)).or_default().push(*entry);
            }
        }
        let mut tasks = VecDeque::new();
        groups.into_values().for_each(|entries| plan_merges(entries, &mut tasks));
        tasks.push_back(Task::PlanRetention { kept_ms: None });
        Self {
            entries: catalog.entries().iter().map(|entry| (entry.name, entry.bytes)).collect(),
            damaged,
            uncertain: None,
            now_ms,
            merge_ms,
            refusals: 0,
            is_stepwise: false,
            needs,
            tasks,
            verified: BTreeSet::new(),
            report: Report::default(),
        }
    }

    /// The objects that are left, without those that could not be read.
    pub fn catalog(&self) -> Catalog {
        Catalog::new(self.entries.iter().map(|(name, bytes)| Entry { name: *name, bytes: *bytes }))
    }

    /// What the round has done so far.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Runs the next task. Returns false if none is left. An object that cannot be read is reported and left alone.
    ///
    /// # Errors
    /// The store has failed, or another round has deleted an object. This round is over.
    pub fn step(&mut self, store: &dyn Store) -> Result<bool, Fault> {
        let Some(task) = self.tasks.pop_front() else { return Ok(false) };
        let outcome = match &task {
            Task::Merge { inputs, output } => self.merge(store, inputs, *output),
            Task::Replace { by, replaced } => self.replace(store, by, replaced),
            Task::PlanRetention { kept_ms } => self.plan_retention(store, *kept_ms),
            Task::Delete(name) => self.expire(store, *name),
        };
        if let (Err(Fault::Store(error)), Task::Merge { output, .. }) = (&outcome, &task)
            && !breaks(Mutant::FailedMergeEndsRound)
        {
            // Retention still runs, since it alone makes room in a full store. The output may exist although its upload has failed.
            self.tasks.retain(|task| !matches!(task, Task::Merge { .. }));
            self.damaged.push(*output);
            self.uncertain = Some(*output);
            self.report.merge_failure = Some(error.clone());
            return Ok(true);
        }
        match outcome {
            Ok(()) => {}
            Err(Fault::Damaged(name, damage)) => {
                self.entries.remove(&name);
                self.damaged.push(*name);
                self.report.faults.push(Fault::Damaged(name, damage));
                if matches!(task, Task::PlanRetention { .. }) {
                    self.tasks.push_front(task);
                }
            }
            Err(fault @ (Fault::Store(_) | Fault::Missing(_))) => {
                self.tasks.clear();
                return Err(fault);
            }
        }
        Ok(true)
    }

    fn merge(&mut self, store: &dyn Store, inputs: &[Entry], output: Name) -> Result<(), Fault> {
        let bytes = match write_merge(store, inputs, &output) {
            Err(Fault::Store(error)) => {
                store::forgive_repetition(store, &output, error)?;
                inputs.iter().map(|input| input.bytes).sum()
            }
            outcome => outcome?,
        };
        self.entries.insert(output, bytes);
        self.tasks.push_front(Task::Replace { by: output, replaced: inputs.iter().map(|input| input.name).collect() });
        Ok(())
    }

    fn replace(&mut self, store: &dyn Store, by: &Name, replaced: &[Name]) -> Result<(), Fault> {
        if self.refusals >= REFUSALS_MAX {
            return Ok(());
        }

        if !breaks(Mutant::MergeUnverified)
            && let Err(fault) = self.verify(store, by)
        {
            // Delete a damaged merge output whose inputs are intact, because it would only hinder readers.
            if matches!(fault, Fault::Damaged(..)) && is_merge_of(by, replaced) {
                replaced.iter().try_for_each(|name| self.verify(store, name))?;
                self.delete(store, &[*by])?;
            }
            return Err(fault);
        }

        if self.delete(store, replaced)? {
            self.report.merged += replaced.len();
            self.refusals = 0;
        } else {
            // Some of them may be gone, so retention must not read them.
            for name in replaced {
                self.entries.remove(name);
            }
            self.damaged.extend(replaced);
            self.refusals += 1;
        }
        Ok(())
    }

    fn verify(&mut self, store: &dyn Store, name: &Name) -> Result<(), Fault> {
        if !self.verified.contains(name) {
            store::open(store, name)?.finish()?;
            self.verified.insert(*name);
        }
        Ok(())
    }

    /// Returns false if the store has refused to delete some of the objects.
    fn delete(&mut self, store: &dyn Store, names: &[Name]) -> Result<bool, Fault> {
        match store.delete(names) {
            Err(error @ StoreError::Denied(_)) => {
                self.report.refusal = Some(error);
                return Ok(false);
            }
            outcome => outcome?,
        }
        names.iter().for_each(|name| _ = self.entries.remove(name));
        Ok(true)
    }

    fn expire(&mut self, store: &dyn Store, name: Name) -> Result<(), Fault> {
        if self.delete(store, &[name])? {
            self.report.expired += 1;
            if let Some(index) = self.damaged.iter().rposition(|damaged| *damaged == name) {
                self.damaged.remove(index);
            }
            return Ok(());
        }

        // The locked object needs the objects that were to be deleted after it.
        self.tasks.clear();
        if !self.is_stepwise && !breaks(Mutant::LockEndsRetention) {
            self.is_stepwise = true;
            self.plan_steps();
        }
        Ok(())
    }

    /// Plans retention for one expired base after another, oldest first. Deletions begin with the youngest object, so
    /// under a lock that is longer than the retention a single plan would never reach the objects that are free.
    fn plan_steps(&mut self) {
        // The merged objects that begin before a base end just after its window.
        let after_window = |at_ms: i64| (at_ms / self.merge_ms + 2).saturating_mul(self.merge_ms);
        let bases = self.entries.keys().filter(|name| matches!(name, Name::Base(_)));
        let times: BTreeSet<i64> = bases.map(|base| after_window(base.period().last_ms)).collect();
        let steps = times.range(..self.needs.horizon_ms).map(|ms| Task::PlanRetention { kept_ms: Some(*ms) });
        self.tasks.extend(steps);
    }

    /// Plans the deletions. Retention keeps the bases that the kept moments begin with, and all segments that those bases lead to.
    fn plan_retention(&mut self, store: &dyn Store, kept_ms: Option<i64>) -> Result<(), Fault> {
        let intact = self.catalog();
        // The last moment that can be restored stays, however old it is. One in the future is from a wrong clock, and is not the last.
        let has_begun = |name: &&Name| {
            name.period().first_ms <= self.now_ms.saturating_add(MISDATED_MS) || breaks(Mutant::FutureMomentIsLast)
        };
        let offered = self.entries.keys().filter(has_begun).filter_map(|name| intact.offered(name));
        let last_ms = offered.map(|(period, _)| period.last_ms).max().unwrap_or(i64::MIN);
        let horizon_ms =
            if breaks(Mutant::LastMomentExpires) { self.needs.horizon_ms } else { self.needs.horizon_ms.min(last_ms) };
        // The first plan has found the moment to hold, which binds each step too.
        let horizon_ms = kept_ms.map_or(horizon_ms, |kept_ms| kept_ms.min(self.report.held_ms.unwrap_or(horizon_ms)));
        let held_ms = held_moment(store, &intact, horizon_ms, &self.needs)?;
        if kept_ms.is_none() {
            self.report.held_ms = held_ms;
        }
        let horizon_ms = held_ms.unwrap_or(horizon_ms);
        // Merged cuts offer all their moments for as long as they are kept, so their inputs must keep anchoring those.
        let horizon_ms = match self.uncertain {
            Some(Name::Cuts(period)) if period.contains(horizon_ms) => period.first_ms,
            Some(_) | None => horizon_ms,
        };
        let is_old = |name: &Name| name.period().last_ms < horizon_ms;
        let mut anchors = self.needs.anchors.clone();
        if !self.entries.keys().chain(&self.damaged).any(is_old) {
            return Ok(());
        }
        // Find the lowest position for each unbroken run of segments.
        // A full sync can leave a gap within one history, and each run then has its own base.
        let mut lowest: BTreeMap<(String, u64), Position> = BTreeMap::new();
        for period in self.anchoring_cuts(horizon_ms) {
            read_cuts(store, period, &mut |cut| {
                for position in cut.shares.iter().map(|share| share.position) {
                    let known =
                        lowest.entry((position.id.to_string(), intact.run_end(position).offset)).or_insert(position);
                    known.offset = known.offset.min(position.offset);
                }
            })?;
        }
        anchors.extend(lowest.into_values());
        // Another release may be able to read an object that this release cannot. So a damaged object is kept as long as an intact one.
        let damaged = self.damaged.iter().map(|name| Entry { name: *name, bytes: 0 });
        let all = Catalog::new(intact.entries().iter().copied().chain(damaged));
        anchors.extend([&intact, &all].into_iter().flat_map(|view| held_tips(view, horizon_ms, &self.needs)));
        // Another round may have rewritten a damaged segment. So also keep the bases that are needed if only the damaged bases are
        // unusable.
        let bad_bases: Vec<Name> = self.damaged.iter().copied().filter(|name| matches!(name, Name::Base(_))).collect();
        let views = [&intact, &all, &all.without(&bad_bases)];
        let needed: BTreeSet<Name> =
            views.into_iter().flat_map(|view| needed_bases(view, horizon_ms, &anchors)).collect();
        let is_kept_base = |name: &Name| !is_old(name) || needed.contains(name);
        let is_kept = |entry: &&Entry| !matches!(entry.name, Name::Base(_)) || is_kept_base(&entry.name);
        let kept = Catalog::new(all.entries().iter().filter(is_kept).copied());
        let is_expired = |name: &Name| match name {
            // Two rounds may choose different bases. So each round deletes only the bases before its own choice, never a later one.
            Name::Base(base) => !is_kept_base(name) && !kept.reaches(base.position, base.at_ms),
            Name::Segment(segment) => is_old(name) && !kept.reaches(segment.last(), i64::MAX),
            Name::Cuts(_) => is_old(name),
        };
        let expired: Vec<Name> = all.entries().iter().map(|entry| entry.name).filter(is_expired).collect();
        if expired.iter().any(|name| !matches!(name, Name::Cuts(_))) && !breaks(Mutant::BaseUnverified) {
            // Verify the bases that take the place of the deleted objects. Later bases can fall back on them, and need no check.
            let kept = kept.without(&self.damaged);
            let is_first = |name: &&Name| name.period().last_ms <= horizon_ms || !has_older_base(&kept, name);
            let bases: Vec<Name> = kept.bases().map(|base| Name::Base(*base)).collect();
            bases.iter().filter(is_first).try_for_each(|name| self.verify(store, name))?;
        }
        self.plan_deletions(expired);
        Ok(())
    }

    /// The kept objects of cuts that may refer to the oldest positions, and the newest such object. That includes the first object after a
    /// gap, because the cuts of a restarted archiver may begin further back.
    fn anchoring_cuts(&self, horizon_ms: i64) -> Vec<Period> {
        let is_kept = |name: &&Name| matches!(name, Name::Cuts(period) if period.last_ms >= horizon_ms);
        let periods: Vec<Period> = self.entries.keys().filter(is_kept).map(Name::period).collect();
        let ends: BTreeSet<i64> =
            periods.iter().filter(|period| period.first_ms < period.last_ms).map(|period| period.last_ms).collect();
        let is_anchor = |period: &&Period| {
            !ends.contains(&period.first_ms)
                || period.first_ms <= horizon_ms + ANCHORING_MS
                || Some(*period) == periods.last()
        };
        periods.iter().filter(is_anchor).filter(|_| !breaks(Mutant::CutsAnchorNothing)).copied().collect()
    }

    /// Queues the deletions: cuts first, then segments from the last to the first, then bases. So no object outlives an object that it
    /// needs.
    fn plan_deletions(&mut self, mut expired: Vec<Name>) {
        expired.sort_by_key(|name| match name {
            Name::Base(_) => (0, 0, false, name.period()),
            Name::Segment(segment) => (1, segment.start, segment.parent.is_none(), segment.period),
            Name::Cuts(period) => (2, 0, false, *period),
        });
        if !breaks(Mutant::DeleteOldestFirst) {
            expired.reverse();
        }
        for name in expired.into_iter().rev() {
            self.tasks.push_front(Task::Delete(name));
        }
    }
}

/// Copies the records of `inputs` into a new object, and returns its size.
fn write_merge(store: &dyn Store, inputs: &[Entry], output: &Name) -> Result<u64, Fault> {
    let (mut upload, mut writer) = (store.create(output)?, Writer::default());
    for reader in store::open_all(store, inputs) {
        let mut reader = reader?;
        while let Some((kind, payload)) = reader.next_stored()? {
            upload.write(&writer.record(kind, &payload))?;
        }
    }
    upload.write(&writer.finish(output))?;
    upload.finish()?;
    Ok(writer.written())
}

/// Whether `name` is a base whose position can also be rebuilt from an older kept base.
fn has_older_base(kept: &Catalog, name: &Name) -> bool {
    matches!(name, Name::Base(base) if kept.reaches(base.position, base.at_ms - 1))
}

/// Whether merging `inputs` gives `output`.
fn is_merge_of(output: &Name, inputs: &[Name]) -> bool {
    let mut inputs = inputs.to_vec();
    inputs.sort();
    let Some((first, rest)) = inputs.split_first() else { return false };
    rest.iter().try_fold(*first, |name, next| joined(&name, next)) == Some(*output)
}

/// The bases that are needed to restore the anchors and all moments from the horizon on.
fn needed_bases(catalog: &Catalog, horizon_ms: i64, anchors: &[Position]) -> BTreeSet<Name> {
    let mut needed = BTreeSet::new();
    let mut need = |position, by_ms| {
        let base = catalog.base_of(position, by_ms).or_else(|| catalog.base_of(position, i64::MAX));
        needed.extend(base.map(Name::Base));
    };
    for segment in catalog.segments().filter(|segment| segment.period.last_ms >= horizon_ms) {
        // A segment needs no earlier base if a base lies within its offsets, and is old enough for all of the segment's kept moments.
        let by_ms = segment.period.first_ms.max(horizon_ms);
        let inside = catalog.base_of(segment.last(), by_ms).filter(|base| base.position.offset > segment.start);
        need(if inside.is_some() && segment.scope == Scope::Server { segment.last() } else { segment.first() }, by_ms);
        need(segment.last(), i64::MAX);
    }
    anchors.iter().for_each(|anchor| need(*anchor, i64::MAX));
    needed
}
