//! Groups whose servers find each other through seeds, operators who remove machines and admit them again, and machines
//! that nobody can call.

use super::driver::Order;
use super::faults::{Fault, FaultKind, Moment, Target};
use super::plan::{Plan, Sentinels, between, pick};
use super::wire::locate;
use super::world::World;
use base::rng::Rng;

/// Gives seeds to half of the plans in which the voters fail over, and removals to a quarter of all plans.
pub(super) fn mix_in(rng: &mut Rng, plan: &mut Plan) {
    let fails_over_alone = plan.sentinels == Sentinels::None && plan.failover_after_ms > 0;
    if rng.below(2) == 0 && fails_over_alone && plan.founds_at.is_none() {
        *plan = plan.clone().with_seeds();
    }
    if rng.below(4) > 0 {
        return;
    }
    for _ in 0..pick(rng, &[1, 1, 2]) {
        let (server, at) = (rng.below(plan.servers.len() as u64) as usize, between(rng, 800, plan.heal_at - 300));
        let fault = |at, target, kind| Fault { at, waits_for: None, ms: 800, target, kind };
        plan.faults.push(fault(at, Target::Primary, FaultKind::Order(Order::Remove(server))));
        // The removed machine must also stay out if the primary fails before the record has reached everybody.
        let loss = FaultKind::Crash(super::Loss::Process);
        let next = match rng.below(4) {
            0 => fault(at + between(rng, 100, 1500), Target::Primary, FaultKind::Order(Order::Admit(server))),
            1 => Fault {
                waits_for: Some((Moment::Change, pick(rng, &[0, 2, 20]))),
                ..fault(at - 1, Target::Cause, loss)
            },
            2 => fault(at + between(rng, 0, 1000), Target::Primary, loss),
            _ => continue,
        };
        plan.faults.push(next);
    }
}

/// In a quarter of the plans, nobody can call one machine for a while. It may lose its disk meanwhile, and then asks for a new seat.
pub(super) fn mix_in_uncallable(rng: &mut Rng, plan: &mut Plan) {
    if rng.below(4) > 0 {
        return;
    }
    let (target, at) =
        (Target::Server(rng.below(plan.servers.len() as u64) as usize), between(rng, 0, plan.heal_at - 1000));
    let fault = |at, ms, kind| Fault { at, waits_for: None, ms, target, kind };
    plan.faults.push(fault(at, between(rng, 1000, 5000), FaultKind::Uncallable { is_silent: rng.below(2) == 0 }));
    if rng.below(2) == 0 {
        plan.faults.push(fault(at + between(rng, 0, 500), 100, FaultKind::Crash(super::Loss::Disk)));
    }
}

impl World {
    /// The operator admits one of the removed machines again.
    pub(super) fn admit_removed(&mut self, leader: usize) {
        if let Some((host, _)) = self.report(leader).and_then(|report| report.removed.into_iter().next()) {
            self.order(leader, Order::Admit(locate(&host).0));
        }
    }
}
