//! Work that is slow and steady: a big write on a slow link, or a command that takes long to run.
//!
//! It is mixed into the other faults, where only safety is checked. After the recovery a [`Trial`] repeats it without any fault. The group
//! must then finish the work under the same primary.

use super::clients::Habits;
use super::faults::{Fault, FaultKind, Target};
use super::plan::{Plan, Sentinels, between, pick};
use super::store::Command;
use super::world::World;
use base::rng::Rng;

/// How the violation of a failed trial begins.
pub const SLOW_WORK_FAILS: &str = "slow work stops the group";
/// A trial begins when one primary has led for this long, milliseconds.
const CALM_MS: u64 = 1500;
/// The time that a trial has beyond its work, milliseconds.
const SLACK_MS: u64 = 3000;
/// With a shorter `quorum-timeout` a reply may be given up before the first report of progress arrives, milliseconds.
const TIMEOUT_MS_MIN: u64 = 700;
/// A queue in the network that is shorter than any `quorum-failover-after`, milliseconds.
const SHORT_QUEUE_MS: u64 = 100;
/// How often a trial looks at the world, milliseconds. A handshake takes longer.
const LOOK_MS: u64 = 2;
/// The client that runs trials.
const CLIENT: usize = 0;

/// What makes a command slow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Its additional size in the stream.
    pub bytes: usize,
    /// How long each server takes to run it.
    pub ms: u64,
}

/// One slow command that a healthy group must finish.
#[derive(Clone, Copy, Debug)]
pub struct Trial {
    /// The command.
    pub command: Command,
    /// What makes it slow.
    pub cost: Cost,
    /// The bandwidth of the primary's connections.
    pub bytes_per_ms: u64,
}

impl Trial {
    /// The work takes longer than any `quorum-failover-after` of a random plan.
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        let (ms, bytes_per_ms) = (between(rng, 1000, 2500), pick(rng, &[5, 10]));
        let (big, slow) = (Cost { bytes: (ms * bytes_per_ms) as usize, ms: 0 }, Cost { bytes: 0, ms });
        let both = Cost { bytes: big.bytes / 2, ms: ms / 2 };
        let (write, read) = (Command::Set(0), Command::Get(0));
        let (command, cost) = pick(rng, &[(write, big), (write, big), (write, slow), (write, both), (read, slow)]);
        Self { command, cost, bytes_per_ms }
    }

    /// The same work as faults of one server.
    pub(crate) fn faults(self) -> [FaultKind; 2] {
        let work = if self.command.is_write() { FaultKind::CostlyWrite(self.cost) } else { FaultKind::SlowRead };
        [FaultKind::SlowLink(self.bytes_per_ms), work]
    }

    fn duration_ms(self) -> u64 {
        // The primary runs the command, and then the replicas do.
        self.cost.bytes as u64 / self.bytes_per_ms + 2 * self.cost.ms
    }
}

/// Adds slow work to half of the plans, shortly before other faults.
pub(super) fn mix_in(rng: &mut Rng, plan: &mut Plan) {
    for _ in 0..pick(rng, &[0, 0, 1, 2]) {
        let at = pick(rng, &plan.faults).at.saturating_sub(pick(rng, &[0, 100, 400, 1200]));
        let (ms, target) = (between(rng, 500, 3000), pick(rng, &[Target::Primary, Target::Primary, Target::Other(1)]));
        let faults = Trial::draw(rng).faults().map(|kind| Fault { at, waits_for: None, ms, target, kind });
        plan.faults.extend(faults);
    }
    plan.queue_ms = pick(rng, &[0, SHORT_QUEUE_MS, 1500]);
    // Sentinels have a timeout of their own.
    if plan.sentinels == Sentinels::None && rng.below(2) == 0 {
        plan.trial = Some(Trial::draw(rng));
    }
}

impl World {
    /// The primary, and the latest epoch that any server has promised.
    pub(super) fn reign(&self) -> Option<(usize, u64)> {
        Some((self.leader()?, self.processes().map(|(_, process)| process.report().promised_epoch).max()?))
    }

    /// Runs a trial, unless the faults have left the group without a full list, or an election is still to come.
    pub(super) fn try_when_calm(&mut self, trial: Trial) {
        // A slow command can make a spare fetch the write later than the voters. Behind a long queue the voters would then get neither
        // bytes nor probes, which no rule can tell from a cut.
        // So can a write that outlasts `repl-timeout`: a spare behind another replica gets only whole commands, and reconnects.
        if trial.cost.ms > 0 || trial.duration_ms() >= self.plan.replication_timeout_ms {
            self.wire.queue_ms = self.wire.queue_ms.min(SHORT_QUEUE_MS);
        }
        if self.is_calm() {
            self.try_slow_work(trial);
        }
    }

    /// Waits a while. Returns whether a trial may begin: the faults have left the group with a full list, and no election is to come.
    pub(super) fn is_calm(&mut self) -> bool {
        let reign = self.reign();
        self.run_for(CALM_MS);
        reign.is_some()
            && reign == self.reign()
            && !self.is_changing_roles()
            && self.can_recover()
            && self.is_list_full()
    }

    /// Whether an election or a handover is under way.
    pub(super) fn is_changing_roles(&self) -> bool {
        self.processes().any(|(_, process)| {
            process.member().is_candidate() || process.member().failover_stage() != repl::Stage::None
        })
    }

    /// A client sends the primary a slow command. The command must commit and get its reply, and no election may begin.
    pub fn try_slow_work(&mut self, trial: Trial) {
        let reign = self.reign();
        let (primary, _) = reign.expect("a trial needs a primary");
        if let Some(habits) = self.plan.clients.get_mut(CLIENT) {
            *habits = Habits { window: 0, patience_ms: u32::MAX.into(), ..*habits };
        }
        self.connect(CLIENT, primary);
        let mut number = None;
        self.run_until(SLACK_MS, 1, |world| {
            number = world.call(CLIENT, trial.command);
            number.is_some()
        });
        let Some(number) = number else { return self.check.fail(format!("{SLOW_WORK_FAILS}: no client can connect")) };
        self.check.costs.insert(number, trial.cost);
        self.wire.bandwidths[primary] = Some(trial.bytes_per_ms);

        let elsewhere: Vec<usize> = (0..self.servers.len()).filter(|s| !self.is_in_step(*s, primary)).collect();
        let is_answered = self.run_until(trial.duration_ms() + SLACK_MS, LOOK_MS, |world| {
            world.excuse_late_fetch(primary, &elsewhere);
            world.answer(number).is_some()
        });
        // A replica may still be at work, and may take the primary for silent afterwards.
        self.run_until(CALM_MS, LOOK_MS, |world| {
            world.excuse_late_fetch(primary, &elsewhere);
            false
        });

        self.wire.bandwidths[primary] = None;
        if self.reign() != reign {
            self.check.fail(format!("{SLOW_WORK_FAILS}: {trial:?} has deposed the primary"));
        } else if !is_answered && self.plan.timeout_ms >= TIMEOUT_MS_MIN {
            self.check.fail(format!("{SLOW_WORK_FAILS}: {trial:?} gets no reply"));
        }
        self.check.counts.trials += 1;
    }

    /// One of these servers, which did not get the primary's stream when the trial began, may fetch the write later than
    /// the voters. So the long queue ends as soon as it turns to the primary.
    fn excuse_late_fetch(&mut self, primary: usize, elsewhere: &[usize]) {
        if elsewhere.iter().any(|s| self.follows(*s) == Some(primary)) {
            self.wire.queue_ms = self.wire.queue_ms.min(SHORT_QUEUE_MS);
        }
    }
}
