//! The kinds of world: a name, and a function from a seed to a result. The search and the tests both use this table.

use crate::cluster::{GroupPlan, MovingPlan, ReshardPlan, STORMS_FROM, drills};
use crate::explore::{Explored, Mode, explore};
use crate::kit::panics::catch;
use crate::quorum::staged::{addresses, procedures};
use crate::shards::Operated;
use crate::sharing::revocations;
use crate::{Violation, archives, cluster, durability, quorum, relays, replication, sentinel, shards};
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hasher};
use std::sync::Mutex;

/// A kind of world.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    /// Its name on the command line.
    pub name: &'static str,
    /// Runs a seed, and returns its trace: a hash of what has happened, which only a change of behaviour changes.
    pub run: fn(u64, Mode) -> Result<u64, Violation>,
}

/// All kinds.
pub const KINDS: &[Kind] = &[
    Kind { name: "sentinels", run: planned::<sentinel::Plan> },
    Kind { name: "replication", run: planned::<replication::Plan> },
    Kind { name: "crashes", run: crashes },
    Kind { name: "strangers", run: |seed, mode| explore(seed, sentinel::Plan::with_strangers(seed), mode) },
    Kind { name: "forgeries", run: |seed, mode| explore(seed, sentinel::Plan::with_forgeries(seed), mode) },
    Kind { name: "relays", run: |seed, _| relays::run(seed).map_err(Violation::untimed) },
    Kind { name: "quorums", run: planned::<quorum::Plan> },
    Kind { name: "local-reads", run: |seed, mode| explore(seed, quorum::Plan::for_local_reads(seed), mode) },
    Kind { name: "contacts", run: |seed, mode| explore(seed, quorum::Plan::for_contacts(seed), mode) },
    Kind { name: "zones", run: |seed, mode| explore(seed, quorum::Plan::for_zones(seed), mode) },
    Kind { name: "sites", run: |seed, mode| explore(seed, quorum::Plan::for_sites(seed), mode) },
    Kind { name: "addresses", run: |seed, mode| addresses::move_at_random(seed, mode != Mode::Check) },
    Kind { name: "procedures", run: procedures },
    Kind { name: "bus", run: planned::<cluster::Plan> },
    Kind { name: "drills", run: |seed, mode| drills::restore_drill(seed, mode != Mode::Check) },
    Kind { name: "shards", run: planned::<shards::Plan> },
    Kind { name: "operators", run: planned::<Operated> },
    Kind { name: "moves", run: planned::<MovingPlan> },
    Kind { name: "reshards", run: planned::<ReshardPlan> },
    Kind { name: "group-moves", run: planned::<GroupPlan> },
    Kind { name: "storms", run: |seed, mode| planned::<GroupPlan>(STORMS_FROM.wrapping_add(seed), mode) },
    Kind { name: "revocations", run: revocations },
    Kind { name: "archives", run: archives },
];

fn planned<P: Explored>(seed: u64, mode: Mode) -> Result<u64, Violation> {
    explore(seed, P::from_seed(seed), mode)
}

fn crashes(seed: u64, _: Mode) -> Result<u64, Violation> {
    let mut counts = durability::Counts::default();
    durability::run_seed(seed, &mut counts).map_err(|broken| Violation::untimed(format!("{broken:?}")))?;
    Ok(trace_of(&counts))
}

fn procedures(seed: u64, mode: Mode) -> Result<u64, Violation> {
    let forced = procedures::force_after_a_lost_majority(seed, mode != Mode::Check)?;
    let replaced = procedures::a_stranger_takes_an_address(seed, mode != Mode::Check)?;
    Ok(forced.wrapping_add(replaced))
}

fn revocations(seed: u64, mode: Mode) -> Result<u64, Violation> {
    let (result, events) = revocations::run_with_events(seed);
    if mode != Mode::Check {
        eprintln!("{}", events.join("\n"));
    }

    result.map_err(Violation::untimed)?;
    Ok(trace_of(&events))
}

fn archives(seed: u64, mode: Mode) -> Result<u64, Violation> {
    let mut world = archives::World::new(seed);
    if mode != Mode::Check {
        world.show_store();
    }

    let mut seen = archives::Seen::default();
    world.run(&mut seen).map_err(|broken| Violation::untimed(format!("{broken:?}")))?;
    Ok(trace_of(&seen))
}

/// The trace of a world that keeps none, from what it has counted or logged.
fn trace_of(record: &impl Debug) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(format!("{record:?}").as_bytes());
    hasher.finish()
}

impl Kind {
    /// The kind with this name.
    ///
    /// # Errors
    /// No kind has it.
    pub fn named(name: &str) -> Result<Self, String> {
        if let Some(kind) = KINDS.iter().find(|kind| kind.name == name) {
            return Ok(*kind);
        }

        let names: Vec<_> = KINDS.iter().map(|kind| kind.name).collect();
        Err(format!("no kind is named '{name}'; the kinds are {}", names.join(" ")))
    }

    /// Runs a seed silently, and returns its trace.
    ///
    /// # Errors
    /// What is wrong first, which may be a panic.
    pub fn check(&self, seed: u64) -> Result<u64, Violation> {
        catch(|| (self.run)(seed, Mode::Check)).map_err(Violation::untimed)?
    }

    /// The command that shows a seed.
    pub fn replay_command(&self, seed: u64) -> String {
        format!(".ci/seeds --replay {} {seed}", self.name)
    }
}

/// For a test: runs these seeds of a kind, on all cores.
///
/// # Panics
/// If one fails, or if no kind has this name.
#[track_caller]
pub fn must_hold(name: &str, seeds: impl Iterator<Item = u64> + Send) {
    let kind = Kind::named(name).expect("a test names a kind of the table");
    let seeds = Mutex::new(seeds);
    let next_seed = || seeds.lock().expect("no thread panics with it").next();

    let findings = Mutex::new(Vec::new());
    let work = || {
        while let Some(seed) = next_seed() {
            if let Err(violation) = kind.check(seed) {
                let finding = format!("{violation}\nTo repeat: {}", kind.replay_command(seed));
                findings.lock().expect("no thread panics with it").push(finding);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(2, usize::from) {
            scope.spawn(work);
        }
    });

    let findings = findings.into_inner().expect("no thread panics with it");
    assert!(findings.is_empty(), "{}", findings.join("\n\n"));
}
