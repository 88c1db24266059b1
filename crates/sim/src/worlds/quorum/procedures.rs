//! Emergencies, and what an operator does in them or to retire servers.
//!
//! A *disaster* cuts some servers off and forces one of them. The others keep running, and return when the faults end. A [`Retirement`]
//! takes two servers out of a group that can spare them. It is mixed into the faults, and repeated as a trial once the group has recovered.
//! Several disks may fill at once, and in another trial the primary dies while the furthest voter's disk is full.

use super::driver::Order;
use super::faults::{Fault, FaultKind, Loss, Target, Way};
use super::plan::{Persistence, Plan, Sentinels, between, pick};
use super::world::World;
use crate::{Time, disk};
use base::rng::Rng;
use member::StopMode;

/// How the violation of a failed retirement begins.
pub const RETIREMENT_FAILS: &str = "retiring two servers stops the group";
/// The same for the trial with a full disk.
pub const FULL_DISK_FAILS: &str = "a full disk and a dead primary leave no primary";
/// The time for a retirement, milliseconds: a voter counts as up for 2.5 s, and a few records follow.
const RETIREMENT_MS: u64 = 6000;
/// A retired server does not return within a run.
const RETIRED_MS: u64 = 1_000_000;

/// The primary sets `quorum-voters 3`, and two other servers end.
#[derive(Clone, Copy, Debug)]
pub struct Retirement {
    /// So many places after the primary.
    pub places: [usize; 2],
    /// The servers end just before the option changes, and like this. Otherwise they are stopped after it has taken effect.
    pub ends_first: Option<FaultKind>,
}

fn stop() -> FaultKind {
    FaultKind::Order(Order::Stop(StopMode::default()))
}

/// Adds a disaster to a fifth of the plans, and a retirement to half of those that have five servers that vote.
pub(super) fn mix_in(rng: &mut Rng, plan: &mut Plan) {
    let count = plan.servers.len();
    if plan.servers.iter().filter(|server| server.votes).count() >= 5 && rng.below(2) == 0 {
        let first = between(rng, 1, count as u64 - 2) as usize;
        let places = [first, between(rng, first as u64 + 1, count as u64 - 1) as usize];
        let ends_first = pick(rng, &[None, None, Some(stop()), Some(FaultKind::Crash(Loss::Power))]);
        if rng.below(2) == 0 {
            let (at, ms) = (between(rng, 1000, plan.heal_at - 300), between(rng, 500, 3000));
            let fault = |at, target, kind| Fault { at, waits_for: None, ms, target, kind };
            let ends_at = if ends_first.is_some() { at - 20 } else { at + 400 };
            plan.faults.push(fault(at, Target::Primary, FaultKind::Order(Order::SetVoters(3))));
            plan.faults.extend(places.map(|place| fault(ends_at, Target::Other(place), ends_first.unwrap_or(stop()))));
        }
        // Sentinels may fail over at any time.
        plan.retirement = (plan.sentinels == Sentinels::None).then_some(Retirement { places, ends_first });
    }
    if rng.below(5) == 0 {
        add_disaster(rng, plan);
    }
    if plan.servers.iter().all(|server| matches!(server.persistence, Persistence::Aof(_))) && rng.below(3) == 0 {
        let (at, first) = (between(rng, 800, plan.heal_at - 300), rng.below(2) as usize);
        for place in first..first + between(rng, 2, count as u64) as usize {
            let (at, ms) = (at + pick(rng, &[0, 0, 30, 300]), between(rng, 500, 4000));
            let kind = FaultKind::Disk(disk::Fault::Full);
            plan.faults.push(Fault { at, waits_for: None, ms, target: Target::Other(place), kind });
        }
        plan.tries_full_disk = count == 3 && plan.sentinels == Sentinels::None && plan.failover_after_ms > 0;
    }
}

fn add_disaster(rng: &mut Rng, plan: &mut Plan) {
    let at = between(rng, 1000, plan.heal_at);
    let (far, count) = (between(rng, 1, plan.servers.len() as u64 - 1) as usize, plan.servers.len() as u32);
    // The spares are the last servers.
    let spares = (1 << count) - (1 << plan.voters);
    let others = rng.below(1 << count) as u32 & !1;
    let cut = FaultKind::Isolate(pick(rng, &[0, spares, spares, others]), Way::Both);
    let fault = |at, ms, kind| Fault { at, waits_for: None, ms, target: Target::Other(far), kind };
    plan.faults.push(fault(at, between(rng, 3000, 4500), cut));
    for _ in 0..pick(rng, &[1, 1, 2]) {
        let order = pick(rng, &[Order::Force, Order::ForceAnyway, Order::ForceAlone, Order::ForceAlone]);
        plan.faults.push(fault(at + between(rng, 0, 2500).max(between(rng, 0, 2500)), 0, FaultKind::Order(order)));
    }
    plan.heal_at = plan.heal_at.max(at + 4500);
    // `FORCE` may lose the deletion of a user like any other write.
    plan.shares = false;
}

impl World {
    /// Retires two servers of a group that has five that vote. The other three must be its voters afterwards, and acknowledge writes.
    pub fn try_retirement(&mut self, retirement: Retirement) {
        let primary = self.leader().expect("a trial needs a primary");
        let running: Vec<usize> = self.processes().map(|(s, _)| s).collect();
        let first = running.iter().position(|s| *s == primary).expect("it runs");
        let retired = retirement.places.map(|place| running[(first + place) % running.len()]);
        let is_ready = |s: &usize| self.servers[*s].machine.options.votes && self.is_in_step(*s, primary);
        if running.iter().filter(|s| is_ready(s)).count() < 5 || retired.contains(&primary) {
            return;
        }
        self.lurking.clear();
        self.plan.heal_at = Time::MAX;
        let has_three = |world: &mut Self| {
            world.report(primary).is_some_and(|report| report.voters.len() == 3 && report.voters_up == 3)
        };
        let has_five = self.report(primary).is_some_and(|report| report.voters.len() == 5);
        if let Some(end) = retirement.ends_first.filter(|_| has_five) {
            for s in retired {
                self.strike(s, end, RETIRED_MS);
            }
            self.run_until(RETIREMENT_MS, 10, |world| retired.iter().all(|s| world.report(*s).is_none()));
            self.order(primary, Order::SetVoters(3));
        } else {
            self.order(primary, Order::SetVoters(3));
            self.run_until(RETIREMENT_MS, 10, has_three);
            self.run_for(300);
            for s in retired {
                self.strike(s, stop(), RETIRED_MS);
            }
        }
        self.run_until(RETIREMENT_MS, 10, |world| retired.iter().all(|s| world.report(*s).is_none()));
        let first_call = self.check.history.calls.len() as u32;
        let has_written = |world: &Self| world.plan.clients.is_empty() || world.check.last_write >= Some(first_call);
        let is_done = |world: &mut Self| {
            let leader = world.leader().and_then(|s| world.report(s));
            leader.is_some_and(|report| report.is_settled) && world.is_list_full() && has_written(world)
        };
        // The retired servers look up for a while, even in a list that has no majority without them.
        self.run_for(2600);
        if !self.run_until(RETIREMENT_MS, 50, is_done) {
            self.check.fail(format!("{RETIREMENT_FAILS}: {retirement:?}"));
        }
        self.check.counts.retirements += 1;
    }

    /// One replica of three voters has a full disk, and the other lags when the primary dies. The one that lags must take over.
    pub fn try_full_disk(&mut self) {
        let primary = self.leader().expect("a trial needs a primary");
        let others: Vec<usize> = self.processes().map(|(s, _)| s).filter(|s| *s != primary).collect();
        let [full, lagging] = others[..] else { return };
        if self.servers[lagging].machine.options.priority == 0
            || self.report(primary).is_none_or(|report| report.voters_up != 3 || report.voters.len() != 3)
        {
            return;
        }
        self.lurking.clear();
        self.plan.heal_at = Time::MAX;
        self.cut_off(&[primary], &[lagging]);
        self.strike(full, FaultKind::Disk(disk::Fault::Full), RETIRED_MS);
        self.run_for(300);
        self.strike(primary, FaultKind::Crash(Loss::Power), RETIRED_MS);
        if !self.run_until(super::SELF_FAILOVER_BOUND_MS, 50, |world| world.leader().is_some()) {
            self.check.fail(FULL_DISK_FAILS.into());
        }
        self.check.counts.full_disk_trials += 1;
    }

    /// Whether a server is the primary, or gets the stream directly from it.
    pub(super) fn is_in_step(&self, s: usize, primary: usize) -> bool {
        let is_linked = self.servers[s].process.as_ref().is_some_and(|process| process.member().is_linked());
        s == primary || is_linked && self.follows(s) == Some(primary)
    }
}
