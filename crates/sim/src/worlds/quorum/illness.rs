//! A machine that is ill and still sends its probes (rules 55 to 58, and 60).
//!
//! The illnesses are mixed into the other faults, where only safety is checked. After the recovery an [`IllnessTrial`]
//! makes one last for good. Writes must then resume at their usual speed, with the fault still present.

use super::clients::Habits;
use super::driver::Order;
use super::faults::{Fault, FaultKind, Loss, Target, Way};
use super::outages::Collapse;
use super::plan::{Persistence, Plan, Sentinels, between, pick};
use super::slow_work::Cost;
use super::store::Command;
use super::wire::NARROW_BYTES;
use super::world::World;
use crate::{Time, disk};
use base::rng::Rng;

/// How the violations of a trial begin.
pub const ILLNESS_STOPS_WRITES: &str = "one ill machine stops the writes";
/// See [`ILLNESS_STOPS_WRITES`].
pub const NEEDLESS_FAILOVER: &str = "the group fails over without need";
/// See [`ILLNESS_STOPS_WRITES`].
pub const STALLED_VOTER_COUNTS: &str = "a voter that gets no data still counts";
/// See [`ILLNESS_STOPS_WRITES`].
pub const WRONG_CLOCK_LEADS: &str = "a voter with a wrong clock leads";

/// Writes resume this soon after a fault, and this soon after slow work has begun, milliseconds.
const RESUME_MS: u64 = 15_000;
const RESUME_AFTER_SLOW_WORK_MS: u64 = 45_000;
/// The same for a fault that only the routine checks find. A new primary sends its first large one after 14 s.
const RESUME_AFTER_ROUTINE_CHECK_MS: u64 = 2 * RESUME_MS;
/// A write at the usual speed is answered within this time, milliseconds. Each slow sync of a trial takes longer.
const WRITE_MS: u64 = 450;
/// How long a trial watches for further failovers, milliseconds.
const WATCH_MS: u64 = 8000;
/// The `script-time-limit` of `init`.
const SCRIPT_LIMIT_MS: u64 = 30_000;
pub(super) const FOR_EVER: u64 = 1_000_000;
/// The client that runs trials.
pub(super) const CLIENT: usize = 0;
/// A write that no narrow link carries.
pub(super) const LARGE: Cost = Cost { bytes: 3000, ms: 0 };
const ALWAYS: Persistence = Persistence::Aof(aof::Fsync::Always);

/// What is wrong with a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Illness {
    /// Each sync takes so many milliseconds.
    SlowDisk(u64),
    /// The syncs take 0.5, then 2, and then 6 seconds, so that the timers for slow disks grow with them.
    WorseningDisk,
    /// No sync ends.
    HungDisk,
    /// The disk is full.
    FullDisk,
    /// A snapshot has failed, which stops writes.
    FailedSave,
    /// Large packets vanish.
    NarrowLink(Way),
    /// The machine's packets leave, and none reaches it.
    OneWayLink,
    /// A script writes, and never ends. The server restarts at the limit, which cures it.
    EndlessScript,
    /// The time of day is ahead by so many seconds.
    WrongClock(i64),
}

/// Which machine of a healthy group falls ill at the end of a run.
#[derive(Clone, Copy, Debug)]
pub enum IllnessTrial {
    /// The primary.
    Primary(Illness),
    /// Another voter.
    Voter(Illness),
    /// Another voter, and then the primary restarts.
    VoterAndRestart(Illness),
    /// The primary, which then fails for good.
    Collapse(Collapse),
}

impl Illness {
    /// One of each kind that lasts and hinders writes.
    pub const LASTING: [Self; 8] = [
        Self::SlowDisk(700),
        Self::SlowDisk(3000),
        Self::WorseningDisk,
        Self::HungDisk,
        Self::FullDisk,
        Self::FailedSave,
        Self::NarrowLink(Way::Both),
        Self::NarrowLink(Way::Out),
    ];

    /// The links that drop only what is sent to the machine.
    pub const INBOUND: [Self; 2] = [Self::NarrowLink(Way::In), Self::OneWayLink];

    /// The fault with which the illness begins.
    fn fault(self) -> FaultKind {
        match self {
            Self::SlowDisk(sync_ms) => FaultKind::SlowSyncs(sync_ms),
            Self::WorseningDisk => FaultKind::SlowSyncs(500),
            Self::HungDisk => FaultKind::HungDisk,
            Self::FullDisk => FaultKind::Disk(disk::Fault::Full),
            Self::FailedSave => FaultKind::FailedSave,
            Self::NarrowLink(way) => FaultKind::NarrowLink(way),
            Self::OneWayLink => FaultKind::Isolate(0, Way::In),
            Self::EndlessScript => FaultKind::EndlessScript(SCRIPT_LIMIT_MS),
            Self::WrongClock(error_s) => FaultKind::WrongClock(error_s),
        }
    }

    fn resume_ms(self) -> u64 {
        match self {
            Self::SlowDisk(_) | Self::WorseningDisk | Self::EndlessScript => RESUME_AFTER_SLOW_WORK_MS,
            Self::NarrowLink(Way::In) => RESUME_AFTER_ROUTINE_CHECK_MS,
            Self::HungDisk
            | Self::FullDisk
            | Self::FailedSave
            | Self::NarrowLink(Way::Both | Way::Out)
            | Self::OneWayLink
            | Self::WrongClock(_) => RESUME_MS,
        }
    }
}

impl Plan {
    /// The same plan with ill machines. If the group fails over by itself, its last trial is an illness.
    pub fn with_illness(mut self) -> Self {
        let rng = &mut Rng::new(self.seed ^ 0x0111_4E55);
        for _ in 0..between(rng, 1, 2) {
            let at = between(rng, 800, self.heal_at - 300);
            let ms = between(rng, 500, 4000);
            let target = pick(rng, &[Target::Primary, Target::Primary, Target::Other(1)]);
            let way = pick(rng, &[Way::Both, Way::Out, Way::In]);
            let kinds = [
                FaultKind::NarrowLink(way),
                FaultKind::FailedSave,
                FaultKind::SlowSyncs(600),
                FaultKind::EndlessScript(ms / 3),
            ];
            let kind = pick(rng, &kinds);

            let fault = Fault { at, waits_for: None, ms, target, kind };
            self.faults.push(fault);
            self.faults.push(Fault { target: Target::Primary, kind: FaultKind::CostlyWrite(LARGE), ..fault });
        }

        let illness = if rng.below(9) == 0 { Illness::EndlessScript } else { pick(rng, &Illness::LASTING) };
        self.end_with(illness, rng);
        self
    }

    /// The same plan with a clock that is wrong for a while. If there is room for a last trial, one stays wrong.
    pub fn with_wrong_clock(mut self) -> Self {
        let rng = &mut Rng::new(self.seed ^ 0x0C10_C0FF);
        let illness = Illness::WrongClock(pick(rng, &[7200, -7200, 10, -10]));

        // Rule 14 orders two uses of `FORCE` by the clocks, and so relies on them.
        let is_forced = |fault: &Fault| {
            matches!(fault.kind, FaultKind::Order(Order::Force | Order::ForceAnyway | Order::ForceAlone))
        };
        if !self.faults.iter().any(is_forced) {
            let at = between(rng, 800, self.heal_at - 300);
            let ms = between(rng, 1500, 6000);
            let target = pick(rng, &[Target::Primary, Target::Other(1)]);
            self.faults.push(Fault { at, waits_for: None, ms, target, kind: illness.fault() });
        }

        if self.illness_trial.is_none() && !self.tries_full_disk {
            self.end_with(illness, rng);
        }
        self
    }

    /// The same plan with a link that drops only incoming packets in place of its last illness, if it has one.
    pub fn with_inbound_loss(mut self) -> Self {
        let rng = &mut Rng::new(self.seed ^ 0x1B_0D10);
        if self.illness_trial.is_some() {
            let illness = pick(rng, &Illness::INBOUND);
            self.end_with(illness, rng);
        }
        self
    }

    /// Makes an illness the last trial, if the group fails over by itself and has no other last trial.
    fn end_with(&mut self, illness: Illness, rng: &mut Rng) {
        let has_other_end = self.zone_trial.is_some() || self.site_trial.is_some() || self.disk_trial.is_some();
        if self.sentinels != Sentinels::None || self.failover_after_ms == 0 || has_other_end {
            return;
        }

        let primary = IllnessTrial::Primary(illness);
        let trials = [primary, primary, IllnessTrial::Voter(illness), IllnessTrial::VoterAndRestart(illness)];
        self.illness_trial = Some(pick(rng, &trials));
        self.tries_full_disk = false;
        for server in &mut self.servers {
            server.persistence = ALWAYS;
        }
    }
}

impl World {
    /// Runs a trial in a calm group, unless the group is too small for it.
    pub fn try_illness(&mut self, trial: IllnessTrial) {
        let primary = self.leader().expect("a trial needs a primary");
        let Some(voter) = self.successor_for_trial(primary) else { return };
        if self.servers[primary].machine.options.priority == 0 || !self.report(primary).is_some_and(|at| at.is_voter) {
            return;
        }
        self.use_default_timers();
        self.check.counts.illness_trials += 1;

        let (patient, illness, failovers) = match trial {
            IllnessTrial::Primary(illness) => (primary, illness, 1),
            IllnessTrial::Voter(illness) => (voter, illness, 0),
            // The voter may not know of its illness before it has won.
            IllnessTrial::VoterAndRestart(illness) => (voter, illness, 2),
            IllnessTrial::Collapse(collapse) => return self.try_collapse(primary, collapse),
        };
        let elections_before = self.check.counts.elections;
        let mut deadline = self.now() + illness.resume_ms();
        self.make_ill(patient, illness);
        if matches!(trial, IllnessTrial::VoterAndRestart(_)) {
            self.try_write(LARGE);
            self.strike(primary, FaultKind::Crash(Loss::Process), 300);
            deadline = self.now() + illness.resume_ms();
        }

        if !self.writes_resume(deadline) {
            return self.check.fail(format!("{ILLNESS_STOPS_WRITES}: {trial:?}"));
        }
        self.run_for(WATCH_MS);
        if !self.writes_resume(self.now() + 2000) {
            return self.check.fail(format!("{ILLNESS_STOPS_WRITES} again: {trial:?}"));
        }

        if self.check.counts.elections > elections_before + failovers {
            self.check.fail(format!("{NEEDLESS_FAILOVER}: {trial:?}"));
        }
        if matches!(illness, Illness::WrongClock(_)) && self.leader() == Some(patient) {
            self.check.fail(format!("{WRONG_CLOCK_LEADS}: {trial:?}"));
        }
        if matches!(trial, IllnessTrial::Voter(Illness::NarrowLink(Way::Both))) && self.counts_on(primary, voter) {
            self.check.fail(STALLED_VOTER_COUNTS.into());
        }
    }

    /// The short timeouts of the random worlds would hide the faults, by ending each stuck link.
    fn use_default_timers(&mut self) {
        self.lurking.clear();
        self.plan.heal_at = Time::MAX;
        // A new group has the shorter time, and an earlier one the longer. Half of the random plans get each.
        self.plan.failover_after_ms = if self.plan.failover_after_ms.is_multiple_of(2) { 700 } else { 1000 };
        self.plan.timeout_ms = 5000;
        self.plan.replication_timeout_ms = 60_000;
        self.plan.backlog_bytes = 1 << 20;
        self.plan.rewrites_by_size = false;
        for s in 0..self.servers.len() {
            // Any change of an option hands all of them to the member.
            self.order(s, Order::SetFsync(Some(aof::Fsync::Always)));
        }

        for habits in &mut self.plan.clients {
            habits.pause_ms = habits.pause_ms.max(300);
        }
        if let Some(habits) = self.plan.clients.get_mut(CLIENT) {
            *habits = Habits { window: 0, patience_ms: u32::MAX.into(), ..*habits };
        }
        self.run_for(300);
    }

    pub(super) fn make_ill(&mut self, s: usize, illness: Illness) {
        self.strike(s, illness.fault(), FOR_EVER);
        if illness == Illness::WorseningDisk {
            self.run_for(2500);
            self.strike(s, FaultKind::SlowSyncs(2000), FOR_EVER);
            self.run_for(2500);
            self.strike(s, FaultKind::SlowSyncs(6000), FOR_EVER);
        }
    }

    fn writes_resume(&mut self, deadline: Time) -> bool {
        while self.now() < deadline && self.check.violations.is_empty() {
            if self.try_write(LARGE) {
                return true;
            }
            self.run_for(500);
        }
        false
    }

    /// Sends the primary a write with this cost. Returns whether it is acknowledged at the usual speed.
    pub fn try_write(&mut self, cost: Cost) -> bool {
        let Some(primary) = self.leader() else { return false };
        // With `Way::Both` the write counts as having arrived just before the fault, so that the stream gets stuck.
        if cost.bytes > NARROW_BYTES && self.wire.narrow[primary] == Some(Way::In) {
            self.run_for(WRITE_MS);
            return false;
        }
        self.connect(CLIENT, primary);

        let mut number = None;
        self.run_until(WRITE_MS, 5, |world| {
            number = world.call(CLIENT, Command::Set(0));
            number.is_some()
        });
        let Some(number) = number else { return false };

        self.check.costs.insert(number, cost);
        self.run_until(WRITE_MS, 10, |world| world.answer(number).is_some())
    }

    /// Whether the primary counts all voters as up, or this voter takes itself for fit.
    fn counts_on(&self, primary: usize, voter: usize) -> bool {
        self.has_all_voters(primary) || self.report(voter).is_some_and(|report| report.ailment.is_none())
    }
}
