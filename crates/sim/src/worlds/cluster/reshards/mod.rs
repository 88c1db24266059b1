//! Worlds in which one slot moves key by key, while clients add and delete its keys.
//!
//! An operator runs `reshard` and `fix` of Redis's and Valkey's `cli` (`tools.rs`), or sends commands by hand. Each command takes a random
//! time (`session.rs`), and a run stops after a random number of them. No key may be lost, and no deleted key may return (`keys.rs`).
//!
//! Limits: one operator works at a time, `MIGRATE` is atomic, and the faults are too short for an election, so every failover is planned.

mod keys;
mod session;
mod tools;

pub use keys::{LOST_KEY, REVIVED_KEY};

use super::phases::form;
use super::plan::{FaultKind, Plan};
use crate::explore::{Explored, Outcome};
use crate::{Time, Violation};
use base::rng::Rng;
use base::slots::SLOTS;
use session::Session;
use tools::Tool;

/// The node timeout.
const TIMEOUT: Time = 2000;

/// What the operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Task {
    /// `reshard`, or `fix` if that refuses.
    Reshard,
    Fix,
    /// `DELSLOTS`, `ADDSLOTS` and `BUMPEPOCH` on the source, without a transaction.
    AddAgain,
    /// `SETSLOT … NODE` on the source, to the target and back, in a transaction.
    GiveAndTake,
    /// `SETSLOT … NODE` on the target, whatever keys the source has.
    FinishEarly,
    /// `SETSLOT … STABLE` on a node that has kept keys.
    Abandon,
    /// A planned failover.
    FailOver,
}

/// One run of a task.
#[derive(Clone, Copy, Debug)]
struct Run {
    /// The time since the end of the last run.
    pause: Time,
    task: Task,
    tool: Tool,
    /// The longest way of a command or a reply.
    distance: Time,
    /// How many commands the operator sends at most.
    commands: u64,
    /// A fault of one machine, and the number of commands before it.
    fault: Option<(u64, FaultKind)>,
}

/// One world.
#[derive(Clone, Debug)]
pub struct ReshardPlan {
    cluster: Plan,
    runs: Vec<Run>,
}

fn pick<T: Copy>(rng: &mut Rng, values: &[T]) -> T {
    values[rng.below(values.len() as u64) as usize]
}

fn draw_fault(rng: &mut Rng) -> FaultKind {
    let time = 1 + rng.below(TIMEOUT / 5);
    let crash = FaultKind::Crash { down: time, is_silent: false, loses_data: false, moves: false };
    let deaf = rng.next_u64() as u16;
    pick(rng, &[crash, crash, FaultKind::Freeze(time), FaultKind::OneWay(deaf, time), FaultKind::SlowDisk(time)])
}

fn draw_run(rng: &mut Rng, task: Task) -> Run {
    let longest_pause = pick(rng, &[10, 200, TIMEOUT]);
    let most_commands = if task == Task::Reshard { pick(rng, &[8, 16, 16, 1000]) } else { pick(rng, &[16, 32, 1000]) };
    Run {
        pause: rng.below(longest_pause),
        task,
        tool: pick(rng, &[Tool::Redis6, Tool::Redis7, Tool::Valkey]),
        distance: pick(rng, &[0, 5, 50]),
        commands: 1 + rng.below(most_commands),
        fault: (rng.below(4) == 0).then(|| (rng.below(16), draw_fault(rng))),
    }
}

impl ReshardPlan {
    /// The plan of a seed without its faults, its failovers and its commands by hand.
    pub fn with_tools_only(seed: u64) -> Self {
        let mut plan = Self::from_seed(seed);
        plan.runs.retain(|run| matches!(run.task, Task::Reshard | Task::Fix));
        for run in &mut plan.runs {
            run.fault = None;
        }
        plan
    }

    /// The same runs, with the random delays of another seed.
    #[must_use]
    pub fn with_delays_of(mut self, seed: u64) -> Self {
        self.cluster.seed = seed;
        self
    }
}

impl Explored for ReshardPlan {
    const SIMPLER: &'static [fn(&mut Self)] =
        &[|plan| plan.runs.iter_mut().for_each(|run| run.fault = None), |plan| plan.cluster.latency = 1];

    fn from_seed(seed: u64) -> Self {
        use Task::*;
        let rng = &mut Rng::new(seed);
        let cluster = Plan {
            seed,
            has_keys: true,
            has_tiny_shard: rng.below(4) == 0,
            latency: pick(rng, &[1, 3, 20]),
            save_time: pick(rng, &[1, 10, 60]),
            ..Plan::quiet(3, pick(rng, &[0, 3]), TIMEOUT)
        };

        let mut runs = Vec::new();
        for _ in 0..1 + rng.below(3) {
            runs.push(draw_run(rng, Reshard));
            for _ in 0..rng.below(4) {
                let task = pick(rng, &[Fix, Fix, Fix, AddAgain, GiveAndTake, FinishEarly, FinishEarly, FailOver]);
                runs.push(draw_run(rng, task));
                if task == FinishEarly && rng.below(3) == 0 {
                    runs.push(draw_run(rng, Abandon));
                }
            }
        }
        Self { cluster, runs }
    }

    fn run(&self, verbose: bool) -> Result<Outcome, Violation> {
        let slot = if self.cluster.has_tiny_shard { SLOTS as u16 - 1 } else { 0 };
        let mut session = Session::new(form(&self.cluster, verbose)?, slot);
        for run in &self.runs {
            session.run(run)?;
        }

        let stopped_at = session.world.now;
        session.finish()?;
        let world = &session.world;
        Ok(Outcome { trace: world.trace, steps: world.steps, agreed_after_ms: world.now - stopped_at })
    }

    fn faults(&self) -> usize {
        self.runs.len()
    }

    fn leave_out(&mut self, fault: usize) {
        self.runs.remove(fault);
    }
}
