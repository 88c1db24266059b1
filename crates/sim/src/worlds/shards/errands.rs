//! What a seed means for the two operators: which commands they run, from which copies, and where they stall or die.

use super::plan::{Plan, draw_strike};
use super::world::SERVES_AT;
use crate::explore::{Explored, Outcome};
use crate::quorum::plan::{between, pick};
use crate::quorum::{FaultKind, Loss, Persistence};
use crate::shards::Kind;
use crate::{Time, Violation};
use base::rng::Rng;

/// About how long a command takes, milliseconds.
const COMMAND_MS: u64 = 2000;

/// A command of `rekindle group`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wish {
    /// `add-shard`.
    Add,
    /// `add-shard --undo`.
    UndoAdd,
    /// `remove-shard`, with the number that the set has or had last.
    Remove,
    /// `remove-shard --undo`.
    UndoRemove,
}

/// What interrupts a command.
#[derive(Clone, Copy, Debug)]
pub struct Mishap {
    /// It strikes before a step with this word: `look` in the middle of one, `decide` after one, or a word of an order.
    /// `last-look` and `last-decision` are the first two, once the command has reset a server.
    pub before: &'static str,
    /// So many such steps pass first.
    pub after_steps: u64,
    /// What it does.
    pub effect: Effect,
}

/// What a mishap does to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The command is killed.
    Dies,
    /// It stalls for so many milliseconds.
    Stalls(u64),
    /// It stalls until the other operator has nothing left to do.
    StallsLong,
}

/// One command of one operator. It begins once that operator's earlier ones have ended.
#[derive(Clone, Copy, Debug)]
pub struct Errand {
    /// The operator, 0 or 1.
    pub operator: usize,
    /// The earliest time.
    pub at: Time,
    /// The command.
    pub wish: Wish,
    /// The set of three machines that it concerns.
    pub set: usize,
    /// The operator first takes this one of all earlier admin folders, modulo their number.
    pub copy: Option<usize>,
    /// What interrupts it.
    pub mishap: Option<Mishap>,
}

/// A cluster from `rekindle init`, with two operators who add and remove shards.
#[derive(Clone, Debug)]
pub struct Operated(pub Plan);

impl Operated {
    /// A cluster without faults that has so many shards, and so many further sets of machines.
    pub fn quiet(shards: usize, spare_sets: usize, errands: &[Errand]) -> Self {
        let mut plan = Plan::quiet(&vec![3; shards], 3);
        plan.homes = [(0, 0), (shards - 1, 1), (1 % shards, 2)];
        plan.operate(spare_sets, errands.into());
        plan.stage.heal_at = SERVES_AT;
        Self(plan)
    }
}

fn draw_mishap(rng: &mut Rng, wish: Wish) -> Mishap {
    let words: &[&str] = match wish {
        Wish::Add | Wish::UndoRemove => &["meet", "replicate", "joining", "migrateslots", "migrateslots", "staying"],
        Wish::Remove | Wish::UndoAdd => {
            &["leaving", "migrateslots", "left", "forget", "forget", "reset", "last-look", "last-decision"]
        }
    };
    let (before, steps) = match rng.below(4) {
        0 => (pick(rng, &["look", "decide"]), 40),
        _ => (pick(rng, words), pick(rng, &[1, 1, 3])),
    };

    let stall = Effect::Stalls(between(rng, 20, COMMAND_MS));
    let effect = pick(rng, &[Effect::Dies, stall, Effect::StallsLong, Effect::StallsLong]);
    Mishap { before, after_steps: rng.below(steps), effect }
}

/// Most commands concern one set, and would succeed if the earlier ones had.
fn draw_errands(rng: &mut Rng, shards: usize, sets: usize) -> Vec<Errand> {
    let any_set = |rng: &mut Rng| 1 + rng.below(sets as u64 - 1) as usize;
    let usual_set = any_set(rng);
    let mut is_shard = Vec::from_iter((0..sets).map(|set| set < shards));

    let mut errands = Vec::new();
    let mut at = SERVES_AT + 200;
    for index in 0..between(rng, 2, 5) {
        let set = if rng.below(4) == 0 { any_set(rng) } else { usual_set };
        let wish = match (is_shard[set], rng.below(6)) {
            (true, 0..3) | (false, 3) => Wish::Remove,
            (false, 0..3) | (true, 3) => Wish::Add,
            (true, _) => Wish::UndoAdd,
            (false, _) => Wish::UndoRemove,
        };
        is_shard[set] = matches!(wish, Wish::Add | Wish::UndoRemove);

        let operator = if index == 0 { 0 } else { usize::from(rng.below(4) > 0) };
        let copy = (rng.below(3) == 0).then(|| rng.below(8) as usize);
        let mishap = (rng.below(if index == 0 { 8 } else { 2 }) > 0).then(|| draw_mishap(rng, wish));
        errands.push(Errand { operator, at, wish, set, copy, mishap });
        at += pick(rng, &[0, 50, COMMAND_MS / 2, COMMAND_MS, 2 * COMMAND_MS]);
    }
    errands
}

/// A lost disk needs `rekindle group add`, which these operators do not run.
fn draw_fault(rng: &mut Rng) -> Kind {
    let kind = draw_strike(rng);
    if matches!(kind, FaultKind::Crash(Loss::Disk)) { Kind::Failover("") } else { Kind::Strike(kind) }
}

impl Explored for Operated {
    const SIMPLER: &'static [fn(&mut Self)] = &[];

    fn from_seed(seed: u64) -> Self {
        let rng = &mut Rng::new(seed ^ 0x09E2_A702);
        // The bus's traffic grows with the square of the nodes.
        let (shards, spare_sets) = match rng.below(16) {
            0 => (3, 1),
            1..4 => (3, 0),
            4..7 => (2, 1),
            7..9 => (1, 2),
            9..13 => (2, 0),
            _ => (1, 1),
        };
        let errands = draw_errands(rng, shards, shards + spare_sets);
        let last_at = errands.iter().map(|errand| errand.at).max().unwrap_or(SERVES_AT);

        let mut plan = Plan::draw_quorums(seed, rng, &vec![3; shards], &[Persistence::Aof(aof::Fsync::Always)]);
        let faults = rng.below(4);
        plan.draw_faults(rng, faults, draw_fault);

        let later_ms = rng.below(last_at + COMMAND_MS - SERVES_AT);
        plan.delay_faults(later_ms);
        plan.operate(spare_sets, errands);
        Self(plan)
    }

    fn run(&self, verbose: bool) -> Result<Outcome, Violation> {
        Explored::run(&self.0, verbose)
    }

    fn faults(&self) -> usize {
        self.0.faults.len() + self.0.errands.len()
    }

    fn leave_out(&mut self, fault: usize) {
        match fault.checked_sub(self.0.faults.len()) {
            Some(errand) => _ = self.0.errands.remove(errand),
            None => _ = self.0.faults.remove(fault),
        }
    }
}
