//! A store that refuses to replace or delete young objects: retention, and the archivers' notes.

use super::directed::{Directed, WRITE, time};
use archive::catalog::Catalog;
use archive::claim::{Claim, Evidence, Ruling};
use archive::mutants::{self, Mutant};
use archive::name::NoteName;
use archive::note::{Note, Notes};
use archive::object::Writer;
use archive::restore::{Goal, View};
use archive::upkeep::{NoteWriter, Policy, RetentionNeeds, Upkeep, delete_old_notes};
use archive::{Name, Position, ReplicationId, Sample, Scope, ShardId, Slots, Store};
use sim::archives::Memory;

const SHARD: ShardId = ShardId(0);
const STEPS: i64 = 400;
const STEPS_PER_BASE: i64 = 40;
const POLICY: Policy = Policy { merge_ms: 3000, keep_ms: 10_000 };
const LOCK_MS: i64 = 30_000;

fn position(step: i64) -> Position {
    Position { id: ReplicationId::from_random([1; 20]), offset: step as u64 * WRITE.len() as u64 }
}

/// The objects of a server with one write in each step, in the order in which they are complete.
fn record() -> Vec<(Name, Vec<u8>)> {
    let mut archiver = Directed::new(Scope::Server);
    archiver.add_shard(time(0), SHARD, position(0));

    let mut objects = Vec::new();
    for step in 1..=STEPS {
        let (now, position) = (time(step), position(step));
        archiver.core.handle_bytes(now, SHARD, WRITE).unwrap();
        let sample = Sample { asked_ms: now.ms, answered_ms: now.ms, position, slots: Slots::default() };
        archiver.core.handle_sample(now, SHARD, sample);
        archiver.core.handle_tick(now);

        if step % STEPS_PER_BASE == 0 {
            let name = Name::Base(archiver.core.name_base(now.ms, position, Some(position)));
            let mut writer = Writer::default();
            objects.push((name, [writer.snapshot(b"REDIS"), writer.finish(&name)].concat()));
        }
    }

    let store = archiver.stop(time(STEPS));
    objects.extend(store.objects.borrow().iter().map(|(name, bytes)| (*name, bytes.to_vec())));
    objects.sort_by_key(|(name, _)| name.period().last_ms);
    objects
}

/// Stores the objects at their times with a round in each window, and returns the age of the oldest one that is left.
fn oldest_age_ms() -> i64 {
    let store = Memory::new(1);
    store.lock_ms.set(LOCK_MS);

    let mut round_ms = time(0).ms + POLICY.merge_ms;
    for (name, bytes) in record() {
        let now_ms = name.period().last_ms;
        store.now_ms.set(now_ms);
        store.put(&name, bytes).unwrap();
        if now_ms < round_ms {
            continue;
        }

        round_ms += POLICY.merge_ms;
        let needs = RetentionNeeds { horizon_ms: now_ms - POLICY.keep_ms, ..RetentionNeeds::default() };
        let mut upkeep = Upkeep::new(&Catalog::load(&store).unwrap(), now_ms, POLICY.merge_ms, needs, &[]);
        while upkeep.step(&store).unwrap() {}

        let mut view = View::new(&store, Catalog::load(&store).unwrap());
        assert_eq!(view.catalog().holes(), []);
        let kept_steps = (1..=STEPS).filter(|step| (now_ms - POLICY.keep_ms..now_ms - 1000).contains(&time(*step).ms));
        for step in kept_steps {
            assert_eq!(view.plan(Goal::Time(time(step).ms), None).unwrap().ends(), [position(step)]);
        }
    }
    time(STEPS).ms - store.list().unwrap()[0].name.period().first_ms
}

#[test]
fn retention_deletes_what_is_free_under_a_lock_that_is_longer_than_it() {
    // A base stays until the objects before the next base are free, which are merged and deleted a few windows later.
    let age_max_ms = LOCK_MS + time(STEPS_PER_BASE).steady_ms + 4 * POLICY.merge_ms;
    assert!(oldest_age_ms() <= age_max_ms);
    assert!(mutants::with(Mutant::LockEndsRetention, || oldest_age_ms() > age_max_ms));
}

/// An archiver that only writes notes.
struct Run {
    note: Note,
    writer: NoteWriter,
}

impl Run {
    fn start(store: &Memory, run: u32, replaces: Option<u32>) -> Self {
        let notes = Notes::load(store).unwrap();
        let mut note = Note { run, source: format!("db{run}"), renewal_ms: Some(1000), ..Note::default() };
        for earlier in notes.intact.iter().filter(|earlier| Some(earlier.run) == replaces) {
            note.inherit(earlier);
        }
        Self { writer: NoteWriter::new(&note, &notes), note }
    }

    fn renew(&mut self, store: &Memory, step: i64) {
        store.now_ms.set(time(step).ms);
        self.note.renew(time(step).ms, POLICY, vec![position(step)]);
        self.writer.write(store, &self.note).unwrap();
    }
}

fn store_with_lock(lock_ms: i64) -> Memory {
    let store = Memory::new(1);
    store.lock_ms.set(lock_ms);
    store
}

#[test]
fn another_archiver_sees_the_renewals_and_the_anchors_of_a_running_archiver() {
    let load = |store: &Memory| Notes::load(store).unwrap();
    let stranger = Evidence { servers: &[], lock: None, was_refused: false };
    for lock_ms in [0, LOCK_MS] {
        let store = store_with_lock(lock_ms);
        let mut run = Run::start(&store, 1, None);
        run.renew(&store, 1);
        run.renew(&store, 2);

        let claim = Claim::new(load(&store), time(2).ms);
        assert_eq!(claim.judge(stranger, &load(&store), 8000), Ruling::Granted);
        run.renew(&store, 3);
        assert_eq!(claim.judge(stranger, &load(&store), 8000), Ruling::Refused("db1".into()));

        let mut needs = RetentionNeeds { horizon_ms: time(3).ms, ..RetentionNeeds::default() };
        load(&store).add_needs(&mut needs, 0, &Note::default(), &[]);
        assert!(needs.anchors.contains(&position(3)));
        assert_eq!(needs.horizon_ms, time(3).ms - POLICY.keep_ms);
        assert_eq!(store.list_notes().unwrap().len(), if lock_ms == 0 { 1 } else { 3 });
    }
}

fn runs(store: &Memory) -> Vec<u32> {
    Notes::load(store).unwrap().intact.iter().map(|note| note.run).collect()
}

#[test]
fn a_run_that_was_taken_for_replaced_counts_again_with_its_next_note() {
    for lock_ms in [0, LOCK_MS] {
        let store = store_with_lock(lock_ms);
        let mut first = Run::start(&store, 1, None);
        first.renew(&store, 1);
        Run::start(&store, 2, Some(1)).renew(&store, 2);
        assert_eq!(runs(&store), [2]);

        first.renew(&store, 3);
        assert_eq!(runs(&store), [2, 1]);
    }
}

#[test]
fn old_notes_are_deleted_when_they_are_free_and_none_counts_again_meanwhile() {
    let store = store_with_lock(LOCK_MS);
    let mut run = Run::start(&store, 9, None);
    for step in 1..=STEPS {
        if step == 20 || step == 40 {
            run = Run::start(&store, run.note.run - 1, Some(run.note.run));
        }
        run.renew(&store, step);
        delete_old_notes(&store, &Notes::load(&store).unwrap(), run.note.run, time(step).ms, POLICY.keep_ms).unwrap();
        assert_eq!(runs(&store), [run.note.run], "{step}");
    }

    let names: Vec<NoteName> = store.list_notes().unwrap();
    assert!(names.iter().all(|name| name.run == 7));
    assert_eq!(names.len() as i64, LOCK_MS / time(1).steady_ms);
}
