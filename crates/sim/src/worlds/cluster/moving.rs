//! Worlds in which slots with keys move atomically while faults strike.

use super::groups::VOTERS;
use super::phases::run;
use super::plan::{Fault, FaultKind, Plan, draw_fault};
use crate::Violation;
use crate::explore::{Explored, Outcome};
use base::rng::Rng;

/// From this seed on each move meets an election, and a fault strikes the candidate or its primary in the middle of that.
pub const STORMS_FROM: u64 = 1_000_000;

/// A plan with moves. It leaves out what may lose any data by itself: empty restarts, `TAKEOVER`, `BUMPEPOCH` and changes of the shards.
#[derive(Clone, Debug)]
pub struct MovingPlan(pub Plan);

/// The same between shards that are commit quorums, where no acknowledged write may be lost.
#[derive(Clone, Debug)]
pub struct GroupPlan(pub Plan);

fn draw(rng: &mut Rng, timeout: u64) -> FaultKind {
    use FaultKind::*;
    match draw_fault(rng, timeout) {
        Crash { down, is_silent, .. } => Crash { down, is_silent, loses_data: false, moves: false },
        Failover("TAKEOVER") | Add => Failover(""),
        Reshard => Move,
        Remove | Bump => CancelMoves,
        kind @ (CrashInSave | CrashAfterVote | Freeze(_) | Partition(..) | OneWay(..) | Loss(_)) => kind,
        kind @ (BadDisk(_) | SlowDisk(_) | Failover(_) | Move | CancelMoves) => kind,
    }
}

/// A fault of one machine.
fn draw_blow(rng: &mut Rng, timeout: u64) -> FaultKind {
    let (time, is_silent) = (1 + rng.below(4 * timeout), rng.below(2) == 0);
    match rng.below(6) {
        0 => FaultKind::Freeze(time),
        1 => FaultKind::Crash { down: time, is_silent, loses_data: false, moves: false },
        2 => FaultKind::CrashInSave,
        3 => FaultKind::Partition(0, time),
        4 => FaultKind::OneWay(rng.next_u64() as u16, time),
        _ => FaultKind::SlowDisk(time),
    }
}

fn draw_plan(seed: u64, has_groups: bool) -> Plan {
    let rng = &mut Rng::new(seed);
    let mut pick = |values: &[u64]| values[rng.below(values.len() as u64) as usize];
    let (replicas, latency, save_time) = (pick(&[0, 3, 3, 3, 6]) as usize, pick(&[1, 3, 20]), pick(&[1, 10, 60]));
    let quiet = Plan::quiet(3, if has_groups { 3 * (VOTERS - 1) } else { replicas }, 1000);
    let mut plan = Plan { seed, has_keys: true, has_groups, allows_migration: false, latency, save_time, ..quiet };
    let mut at = 0;
    for _ in 0..1 + rng.below(4) {
        plan.faults.push(Fault { at, target: rng.below(60) as usize, kind: FaultKind::Move });
        // A move takes about twenty trips, three saves, and two turns of the replicas; between groups five turns.
        let duration = 12 * latency + 2 * save_time + if has_groups { 160 } else { 80 };
        for _ in 0..rng.below(4) {
            let (at, target) = (at + rng.below(duration), rng.below(60) as usize);
            plan.faults.push(Fault { at, target, kind: draw(rng, plan.node_timeout) });
        }
        if seed >= STORMS_FROM {
            let (at, candidate) = (at + rng.below(duration), 3 + rng.below(3) as usize);
            let kind = FaultKind::Failover(["", "FORCE"][rng.below(2) as usize]);
            plan.faults.push(Fault { at, target: candidate, kind });
            for _ in 0..1 + rng.below(2) {
                let (at, target) =
                    (at + rng.below(4 * latency + 2 * save_time + 10), candidate - 3 * rng.below(2) as usize);
                plan.faults.push(Fault { at, target, kind: draw_blow(rng, plan.node_timeout) });
            }
        }
        at += rng.below(4 * plan.node_timeout);
    }
    plan.faults.sort_by_key(|fault| fault.at);
    plan
}

impl Explored for MovingPlan {
    const SIMPLER: &'static [fn(&mut Self)] = &[|plan| plan.0.latency = 1];

    fn from_seed(seed: u64) -> Self {
        Self(draw_plan(seed, false))
    }

    fn run(&self, verbose: bool) -> Result<Outcome, Violation> {
        run(&self.0, verbose)
    }

    fn faults(&self) -> usize {
        self.0.faults.len()
    }

    fn leave_out(&mut self, fault: usize) {
        self.0.faults.remove(fault);
    }
}

impl Explored for GroupPlan {
    const SIMPLER: &'static [fn(&mut Self)] = &[|plan| plan.0.latency = 1];

    fn from_seed(seed: u64) -> Self {
        Self(draw_plan(seed, true))
    }

    fn run(&self, verbose: bool) -> Result<Outcome, Violation> {
        run(&self.0, verbose)
    }

    fn faults(&self) -> usize {
        self.0.faults.len()
    }

    fn leave_out(&mut self, fault: usize) {
        self.0.faults.remove(fault);
    }
}
