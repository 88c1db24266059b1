//! Time that no archiver has measured ages no moment, however often the archiver restarts.

use archive::Clock;
use archive::catalog::Catalog;
use archive::mutants::{self, Mutant};
use archive::note::{Note, Notes};
use archive::upkeep::{NoteWriter, Policy};
use base::rng::Rng;
use sim::archives::Memory;

const DAY_MS: i64 = 86_400_000;
const START_MS: i64 = 1_700_000_000_000;
const POLICY: Policy = Policy { merge_ms: 3_600_000, keep_ms: 7 * DAY_MS };

/// Runs an archiver for `run_ms` from the system's time `system_ms` on. Returns its last horizon.
fn run_archiver(store: &Memory, run: u32, system_ms: i64, run_ms: i64) -> i64 {
    let notes = Notes::load(store).unwrap();
    let mut clock = Clock::new(system_ms, 0);
    clock.resume_from(notes.last_active_ms(&Catalog::default(), system_ms), notes.skips());

    let mut note = Note { run, ..Note::default() };
    notes.intact.iter().for_each(|earlier| note.inherit(earlier));
    let now = clock.read(system_ms + run_ms, run_ms);
    let horizon_ms = clock.horizon_ms(POLICY.keep_ms);

    note.skips = clock.skips().clone();
    note.renew(now.ms, POLICY, Vec::new());
    NoteWriter::new(&note, &notes).write(store, &note).unwrap();
    horizon_ms
}

/// Whether the first moment expires exactly when archivers have run for the whole period, with jumps between the runs.
fn expires_in_time(seed: u64) -> bool {
    let (store, mut rng) = (Memory::new(1), Rng::new(seed));
    let (mut system_ms, mut measured_ms) = (START_MS, 0);
    (1..20).all(|run| {
        let run_ms = 1 + rng.below(DAY_MS as u64) as i64;
        let horizon_ms = run_archiver(&store, run, system_ms, run_ms);
        measured_ms += run_ms;
        system_ms += run_ms + [0, 5000, 30 * DAY_MS][rng.below(3) as usize];
        (horizon_ms > START_MS) == (measured_ms > POLICY.keep_ms)
    })
}

#[test]
fn a_moment_ages_only_by_the_time_for_which_archivers_have_run() {
    assert!((0..50).all(expires_in_time));
    assert!(mutants::with(Mutant::SkipsAreForgotten, || !(0..50).all(expires_in_time)));
}
