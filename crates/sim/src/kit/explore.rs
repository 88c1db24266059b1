//! Running a plan of any world: twice, to prove it deterministic, and with fewer faults, to shrink a failure.

use super::panics::catch;
use crate::{Time, Violation};
use std::fmt;

/// One run in so many is repeated, and must be the same.
const DOUBLECHECK_EVERY: u64 = 16;

/// What a seed means in one of the worlds, and how it is run.
pub trait Explored: Clone + fmt::Debug + 'static {
    /// What may make a plan simpler that still fails.
    const SIMPLER: &'static [fn(&mut Self)];

    /// The plan of a seed.
    fn from_seed(seed: u64) -> Self;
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

/// Why a seed is run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Only to learn whether it holds.
    Check,
    /// To print its plan and each step.
    Show,
    /// The same, but for the smallest plan that still fails.
    Shrink,
}

/// Runs the plan of a seed, and returns its trace.
///
/// # Errors
/// What is wrong first.
pub fn explore(seed: u64, mut plan: impl Explored, mode: Mode) -> Result<u64, Violation> {
    if mode == Mode::Check {
        return check(seed, &plan);
    }
    if mode == Mode::Shrink
        && let Err(violation) = check(seed, &plan)
    {
        eprintln!("the whole plan fails: {violation}");
        shrink(&mut plan);
        if let Err(smallest) = show(&plan) {
            eprintln!("the smallest plan fails: {smallest}");
        }
        return Err(violation);
    }

    show(&plan)
}

fn show(plan: &impl Explored) -> Result<u64, Violation> {
    eprintln!("{plan:#?}");
    Ok(plan.run(true)?.trace)
}

fn run_quietly(plan: &impl Explored) -> Result<Outcome, Violation> {
    catch(|| plan.run(false)).map_err(Violation::untimed)?
}

fn check(seed: u64, plan: &impl Explored) -> Result<u64, Violation> {
    let run = || run_quietly(plan).map(|outcome| (outcome.trace, outcome.steps));
    let result = run();

    if seed.is_multiple_of(DOUBLECHECK_EVERY) {
        let again = run();
        if again != result {
            return Err(Violation::untimed(format!("the same plan runs in two ways: {result:?} and {again:?}")));
        }
    }

    result.map(|(trace, _)| trace)
}

/// Leaves out faults, as long as the plan fails without them.
fn shrink<P: Explored>(plan: &mut P) {
    let mut fault = 0;
    while fault < plan.faults() {
        let mut fewer = plan.clone();
        fewer.leave_out(fault);
        if run_quietly(&fewer).is_err() {
            *plan = fewer;
        } else {
            fault += 1;
        }
    }

    for simplify in P::SIMPLER {
        let mut simpler = plan.clone();
        simplify(&mut simpler);
        if run_quietly(&simpler).is_err() {
            *plan = simpler;
        }
    }
}
