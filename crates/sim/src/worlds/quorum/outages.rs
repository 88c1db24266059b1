//! How long writes stop when a second fault follows a first one (rules 11, 53 and 58).
//!
//! An illness is a *warning*: the group lengthens its timers, or begins a handover. A machine that then fails for good
//! must stop the writes for no longer than one that fails without a warning.

use super::clients::Habits;
use super::driver::Point;
use super::faults::{Clocks, FaultKind, Loss};
use super::illness::{CLIENT, FOR_EVER, Illness, IllnessTrial, LARGE};
use super::plan::{Plan, between, pick};
use super::store::Command;
use super::world::World;
use crate::Time;
use base::rng::Rng;

/// How the violation begins.
pub const WARNING_DELAYS_FAILOVER: &str = "a warning delays the failover";

/// A failover takes about 2.5 s, and the delays and collisions of a random world may double that. Milliseconds.
const RANDOM_OUTAGE_MS_MAX: u64 = 6000;
/// The writer sends a write again if the same primary has not answered it for this long, milliseconds.
const RETRY_MS: u64 = 3000;
/// The writer's pause between two writes, milliseconds.
const PAUSE_MS: u64 = 100;

/// A primary falls ill, and some time later fails for good.
#[derive(Clone, Copy, Debug)]
pub struct Collapse {
    warning: Illness,
    after_ms: u64,
    fault: FaultKind,
}

impl Plan {
    /// The same plan with a collapse in place of its last illness, if it has one.
    pub(super) fn with_collapse(mut self) -> Self {
        let rng = &mut Rng::new(self.seed ^ 0xC011_A95E);
        let slow = Illness::SlowDisk(700);
        let frozen = FaultKind::Freeze(Point::BetweenRounds, Clocks::All);

        let warning = pick(rng, &[slow, slow, Illness::FailedSave]);
        let after_ms = between(rng, 0, 8000);
        let fault = pick(rng, &[FaultKind::HungDisk, FaultKind::HungDisk, FaultKind::Crash(Loss::Power), frozen]);

        if let Some(trial) = &mut self.illness_trial {
            *trial = IllnessTrial::Collapse(Collapse { warning, after_ms, fault });
        }
        self
    }
}

impl World {
    pub(super) fn try_collapse(&mut self, primary: usize, collapse: Collapse) {
        self.make_ill(primary, collapse.warning);
        self.run_for(collapse.after_ms);
        self.strike(primary, collapse.fault, FOR_EVER);

        let outage_ms = self.longest_outage(RANDOM_OUTAGE_MS_MAX + 1000);
        if outage_ms > RANDOM_OUTAGE_MS_MAX {
            self.check.fail(format!("{WARNING_DELAYS_FAILOVER}: {collapse:?} stops the writes for {outage_ms} ms"));
        }
    }

    /// Keeps writing for `ms`. Returns the longest time in which no write was acknowledged, milliseconds.
    pub fn longest_outage(&mut self, ms: u64) -> u64 {
        if let Some(habits) = self.plan.clients.get_mut(CLIENT) {
            *habits = Habits { window: 0, patience_ms: u32::MAX.into(), ..*habits };
        }

        let end = self.now() + ms;
        let mut answered_at = self.now();
        let mut longest_ms = 0;
        while self.now() < end && self.check.violations.is_empty() {
            let is_answered = self.write_before(end.min(self.now() + RETRY_MS));
            if is_answered {
                longest_ms = longest_ms.max(self.now() - answered_at);
                answered_at = self.now();
            }
            self.run_for(PAUSE_MS);
        }
        longest_ms.max(self.now() - answered_at)
    }

    /// Sends the primary a write. Returns whether it is acknowledged before the deadline and before the primary changes.
    fn write_before(&mut self, deadline: Time) -> bool {
        let Some(primary) = self.leader() else { return false };
        self.connect(CLIENT, primary);

        let mut number = None;
        self.run_until(deadline - self.now(), 10, |world| {
            number = world.call(CLIENT, Command::Set(0));
            number.is_some() || world.leader() != Some(primary)
        });
        let Some(number) = number else { return false };

        self.check.costs.insert(number, LARGE);
        self.run_until(deadline.saturating_sub(self.now()), 20, |world| {
            world.answer(number).is_some() || world.leader() != Some(primary)
        });
        self.answer(number).is_some()
    }

    /// Whether a server has begun to hand its role over.
    pub fn is_handing_over(&self, s: usize) -> bool {
        self.servers[s].process.as_ref().is_some_and(|process| process.member().failover_stage() != repl::Stage::None)
    }
}
