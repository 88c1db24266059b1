//! Groups whose servers find each other through seeds, operators who remove machines and admit them again, and machines
//! that nobody can call or that refuse calls.

use super::driver::{Order, Point};
use super::faults::{Clocks, Fault, FaultKind, Moment, Target, Way};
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

impl Plan {
    /// The same plan with a firewall that refuses connections to the living primary, from one voter or from all.
    pub fn with_refusals(mut self) -> Self {
        let rng = &mut Rng::new(self.seed ^ 0x4EF5);
        let at = between(rng, 800, self.heal_at - 300);
        let fault = |at, ms, kind| Fault { at, waits_for: None, ms, target: Target::Primary, kind };

        let only = pick(rng, &[None, None, Some(1), Some(2)]);
        let is_mutual = rng.below(2) == 0;
        self.faults.push(fault(at, between(rng, 300, 2500), FaultKind::Reject { only, is_mutual }));

        // Only a primary that also falls silent can be taken for gone.
        if !is_mutual {
            let freeze = FaultKind::Freeze(Point::BetweenRounds, Clocks::All);
            let silence = pick(rng, &[freeze, FaultKind::SlowRead, FaultKind::Isolate(0, Way::Out)]);
            self.faults.push(fault(at + between(rng, 0, 400), between(rng, 150, 700), silence));
        }
        self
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
