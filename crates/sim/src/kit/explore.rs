//! Running plans of any world: doublecheck, shrinking, many seeds on several threads, and what tests read from the environment.
//!
//! ```text
//!   SIM_SEEDS=n  seeds that are run      SIM_FIRST=s  the first of them      SIM_SEED=s  one seed that is run and shown
//! ```
//! The worlds of commit quorum, of the cluster's bus and of whole clusters have `QUORUM_`, `CLUSTER_` and `SHARDS_` in place of `SIM_`,
//! because their seeds are counted apart.

use crate::Time;
use crate::Violation;
use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// One run in so many is repeated, and must be the same.
const DOUBLECHECK_EVERY: u64 = 16;
/// So many failures are enough.
const FAILURES_MAX: usize = 3;

/// What a seed means in one of the worlds, and how it is run.
pub trait Explored: Clone + fmt::Debug + Send + 'static {
    /// The file of tests that shows one of its seeds.
    const TEST: &'static str;
    /// How the names of its environment variables begin.
    const VARIABLES: &'static str = "SIM";
    /// What may make a plan simpler that still fails.
    const SIMPLER: &'static [fn(&mut Self)];

    /// The plan of a seed.
    fn from_seed(seed: u64) -> Self;
    /// The seed that it was drawn from.
    fn seed(&self) -> u64;
    /// Runs it; with `verbose` what happens is printed.
    ///
    /// # Errors
    /// What is wrong first.
    fn run(&self, verbose: bool) -> Result<Outcome, Violation>;
    /// How many faults it has.
    fn faults(&self) -> usize;
    /// Leaves one of them out.
    fn leave_out(&mut self, fault: usize);
}

/// How a run ended well.
#[derive(Clone, Copy, Debug)]
pub struct Outcome {
    /// A hash of all that happened.
    pub trace: u64,
    /// Things that happened.
    pub steps: u64,
    /// How long it took to agree after everything was healed.
    pub agreed_after_ms: Time,
}

/// A seed that failed, with the smallest plan that still does.
#[derive(Debug)]
pub struct Failure<P> {
    /// The plan, with as few faults as possible.
    pub plan: P,
    /// What is wrong.
    pub violation: Violation,
}

impl<P: Explored> fmt::Display for Failure<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seed = self.plan.seed();
        writeln!(f, "seed {seed}: at {} ms: {}", self.violation.at, self.violation.what)?;
        writeln!(
            f,
            "repeat it with {}_SEED={seed} cargo test --workspace --test worlds {}::one_seed -- --nocapture",
            P::VARIABLES,
            P::TEST
        )?;
        write!(f, "the smallest plan that fails: {:#?}", self.plan)
    }
}

/// Runs a seed, now and then twice, and shrinks it if it fails.
///
/// # Errors
/// The smallest plan that fails.
pub fn run_seed<P: Explored>(seed: u64) -> Result<Outcome, Box<Failure<P>>> {
    let plan = P::from_seed(seed);
    let result = plan.run(false);
    if seed.is_multiple_of(DOUBLECHECK_EVERY) {
        let again = plan.run(false);
        let trace = |r: &Result<Outcome, Violation>| r.as_ref().map(|o| (o.trace, o.steps)).map_err(Clone::clone);
        if trace(&result) != trace(&again) {
            let what = format!("the same plan runs in two ways: {result:?} and {again:?}");
            return Err(Box::new(Failure { plan, violation: Violation { at: 0, what } }));
        }
    }
    result.map_err(|violation| Box::new(shrink(plan, violation)))
}

/// Leaves out faults, as long as the plan fails without them.
pub fn shrink<P: Explored>(mut plan: P, mut violation: Violation) -> Failure<P> {
    let mut try_it = |plan: &mut P, changed: P| {
        if let Some(found) = changed.run(false).err() {
            (*plan, violation) = (changed, found);
            return true;
        }
        false
    };
    let mut i = 0;
    while i < plan.faults() {
        let mut fewer = plan.clone();
        fewer.leave_out(i);
        if !try_it(&mut plan, fewer) {
            i += 1;
        }
    }
    for simpler in P::SIMPLER {
        let mut changed = plan.clone();
        simpler(&mut changed);
        try_it(&mut plan, changed);
    }
    Failure { plan, violation }
}

/// The result of many seeds.
struct Exploration<P> {
    steps: u64,
    /// The sum of their traces. A change that keeps the behaviour keeps this number.
    trace: u64,
    /// At most a few.
    failures: Vec<Failure<P>>,
}

/// Runs seeds from `first` on, `count` of them, on `threads` threads.
fn explore<P: Explored>(first: u64, count: u64, threads: usize) -> Exploration<P> {
    let next = AtomicU64::new(first);
    let steps = AtomicU64::new(0);
    let trace = AtomicU64::new(0);
    let end = first.saturating_add(count);
    let failures = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    let enough = failures.lock().expect("no thread panics with it").len() >= FAILURES_MAX;
                    if seed >= end || enough {
                        return;
                    }
                    match run_seed(seed) {
                        Ok(outcome) => {
                            steps.fetch_add(outcome.steps, Ordering::Relaxed);
                            trace.fetch_add(outcome.trace, Ordering::Relaxed);
                        }
                        Err(failure) => failures.lock().expect("no thread panics with it").push(*failure),
                    }
                }
            });
        }
    });
    let failures = failures.into_inner().expect("no thread panics with it");
    Exploration { steps: steps.into_inner(), trace: trace.into_inner(), failures }
}

fn from_env<P: Explored>(name: &str) -> Option<u64> {
    let name = format!("{}_{name}", P::VARIABLES);
    std::env::var(&name).ok().map(|v| v.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {v:?}")))
}

/// For a test: runs `SIM_SEEDS` seeds from `SIM_FIRST` on, or `count` from 1 on.
///
/// # Panics
/// When one fails, after it was printed.
pub fn seeds_must_hold<P: Explored>(count: u64) {
    let (first, count) = (from_env::<P>("FIRST").unwrap_or(1), from_env::<P>("SEEDS").unwrap_or(count));
    let begin = std::time::Instant::now();
    let threads = std::thread::available_parallelism().map_or(2, usize::from);
    let Exploration { steps, trace, failures } = explore::<P>(first, count, threads);
    for failure in &failures {
        eprintln!("{failure}");
    }
    assert!(failures.is_empty(), "{} of the seeds from {first} on failed; see above", failures.len());
    eprintln!("{count} seeds from {first} on: {steps} steps with the trace {trace:016x} in {:?}", begin.elapsed());
}

/// For a test: runs the seeds of past bugs, one a line, each followed by what it found.
///
/// # Panics
/// When one fails.
pub fn past_bugs_must_hold<P: Explored>(list: &str) {
    let lines = list.lines().filter_map(|line| line.split('#').next().map(str::trim).filter(|l| !l.is_empty()));
    for seed in lines.map(|seed| seed.parse().expect("a seed on each line")) {
        if let Err(failure) = run_seed::<P>(seed) {
            panic!("{failure}");
        }
    }
}

/// For a test: prints the world of `SIM_SEED`, if there is one, and what happens in it; where it fails, the smallest one that does.
///
/// # Panics
/// When it fails.
pub fn show_seed<P: Explored>() {
    let Some(seed) = from_env::<P>("SEED") else { return };
    let mut plan = P::from_seed(seed);
    if let Err(violation) = plan.run(false) {
        plan = shrink(plan, violation).plan;
    }
    eprintln!("{plan:#?}");
    if let Err(violation) = plan.run(true) {
        panic!("seed {seed}: at {} ms: {}", violation.at, violation.what);
    }
}
