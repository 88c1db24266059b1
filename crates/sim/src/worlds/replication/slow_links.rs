//! Links of limited bandwidth: as faults among the others, and as a last [`Trial`] of the healed world.

use super::faults::{Fault, FaultKind};
use super::plan::Plan;
use super::world::World;
use base::rng::Rng;
use repl::{LagLimit, Settings};

/// The bandwidth of a trial's link.
const BYTES_PER_MS: u64 = 50;
/// The output limit of a trial. Its full sync takes so long that far more is written meanwhile.
const LIMIT_BYTES: u64 = 30_000;
/// The time between two writes of a trial, milliseconds.
const WRITE_MS: u64 = 20;
/// How long a trial lasts at most, milliseconds.
const TRIAL_MS: u64 = 60_000;

/// A replica loses its data, and syncs over a slow link under steady writes.
#[derive(Clone, Copy, Debug)]
pub struct Trial {
    /// The size of the snapshot.
    pub data_bytes: usize,
    /// The rate of the writes, in percent of the link's bandwidth.
    pub load_percent: u64,
    /// `repl-backlog-disk-size`.
    pub disk_bytes: u64,
}

/// What has come of a [`Trial`].
#[derive(Clone, Copy, Debug)]
pub struct TrialOutcome {
    /// The replica has come within its output limit.
    pub has_caught_up: bool,
    /// The snapshots that the replica has loaded.
    pub loaded: u64,
}

/// Lets the log of half of the worlds count as on the disk, and adds slow links and failing disks near other faults.
pub(super) fn mix_in(rng: &mut Rng, plan: &mut Plan) {
    if rng.below(2) == 0 {
        return;
    }
    for settings in &mut plan.settings {
        settings.disk_limit = repl::DiskLimit::fixed([60_000, 1 << 20][rng.below(2) as usize]);
    }
    for _ in 0..rng.below(4).min(plan.faults.len() as u64) {
        let near = plan.faults[rng.below(plan.faults.len() as u64) as usize].at;
        let (at, server) = (near.saturating_sub(rng.below(300)), rng.below(plan.follows.len() as u64) as usize);
        let kind = match rng.below(4) {
            0 => FaultKind::SpillFails { server },
            _ => FaultKind::SlowLink { server, bytes_per_ms: 20 + rng.below(200) },
        };
        // A burst makes the link matter.
        let burst = FaultKind::Burst { server: 0, bytes: rng.below(6000) as u16 };
        let ms = (500 + rng.below(4000)).min(plan.heal_at.saturating_sub(at));
        plan.faults.extend([Fault { at, ms, kind }, Fault { at: near, ms: 30, kind: burst }]);
    }
    plan.faults.sort_by_key(|fault| fault.at);
    if rng.below(4) == 0 {
        let data_bytes = 100_000 + rng.below(150_000) as usize;
        plan.trial = Some(Trial { data_bytes, load_percent: 30 + rng.below(40), disk_bytes: 1 << 20 });
    }
}

impl World {
    /// Runs a trial whose writes fit the link and whose lag fits the disk. One full sync must suffice.
    pub(super) fn try_slow_link(&mut self, trial: Trial) {
        let outcome = self.sync_over_slow_link(trial);
        if !outcome.has_caught_up || outcome.loaded != 1 {
            self.checker.fail(self.now, format!("one full sync does not suffice for {trial:?}: {outcome:?}"));
        }
        self.checker.judged.trials += 1;
    }

    /// Runs a trial with the first direct replica of the primary, until that replica has caught up or the time is over.
    pub fn sync_over_slow_link(&mut self, trial: Trial) -> TrialOutcome {
        let servers = 0..self.servers.len();
        let primary = servers.clone().find(|s| self.follows(*s).is_none()).expect("the world has a primary");
        let replica = servers.clone().find(|s| self.follows(*s) == Some(primary)).expect("the primary has a replica");
        let settings = Settings {
            lag_limit: LagLimit { hard_bytes: LIMIT_BYTES as i64, ..LagLimit::default() },
            disk_limit: repl::DiskLimit::fixed(trial.disk_bytes),
            backlog_bytes: 20_000,
            backpressure_percent: 0,
            ..self.servers[primary].settings
        };
        self.configure(primary, settings);
        // Only the bandwidth limits the link.
        (self.plan.data_bytes, self.plan.piece_ms, self.plan.buffer_bytes) = (trial.data_bytes, 0, 20_000);
        self.save_role(replica);
        self.end(replica, true);
        self.lose_disk(replica);
        self.servers[replica].bandwidth = Some(BYTES_PER_MS);
        self.start(replica);

        let (end, loaded_before) = (self.now + TRIAL_MS, self.servers[replica].full_syncs);
        let mut has_caught_up = false;
        while self.now < end && !has_caught_up && self.checker.violations.is_empty() {
            if self.accepts_writes(primary) {
                self.write(primary, 1, (WRITE_MS * BYTES_PER_MS * trial.load_percent / 100) as u16);
                self.end_round(primary);
            }
            self.run_until(self.now + WRITE_MS);
            if let (Some(ahead), Some(behind)) = (self.servers[primary].member(), self.servers[replica].member()) {
                has_caught_up = behind.is_linked() && behind.offset() + LIMIT_BYTES / 2 > ahead.offset();
            }
        }
        TrialOutcome { has_caught_up, loaded: (self.servers[replica].full_syncs - loaded_before).into() }
    }
}
