//! What a seed means: servers, their settings, the network, and what befalls them, all drawn before the run.

use super::faults::{Fault, FaultKind, draw_faults};
use super::slow_links::{self, Trial};
use crate::Time;
use crate::sharing::Planted;
use aof::Fsync;
use base::rng::Rng;
use repl::{DataPolicy, LagLimit, Settings};

/// Everything is healed this long after the last fault at the latest.
const PEACE_MS: Time = 1500;
/// How long a server without data asks those who have some to wait, and how long they do so by themselves where sentinels watch.
const PATIENCE_MS: Time = 10_000;

/// A world of servers and what happens in it.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed that it was drawn from, and of the chance within the run.
    pub seed: u64,
    /// Whom each server follows at first: chains up to five deep, several primaries.
    pub follows: Vec<Option<usize>>,
    /// The settings of each.
    pub settings: Vec<Settings>,
    /// Least and most one-way delay of what is sent.
    pub delay_ms: (u64, u64),
    /// Packets of a thousand that are lost and sent again, later.
    pub lost_per_mille: u64,
    /// What a connection takes before the receiver has read it.
    pub buffer_bytes: usize,
    /// What a replica is sent at once.
    pub feed_bytes: usize,
    /// Sentinels watch the servers: data is given up only after a while where a primary is back with less.
    pub watched: bool,
    /// `appendfsync`, if the servers keep an append-only file.
    pub aof: Option<Fsync>,
    /// How long a job of that file takes.
    pub sync_ms: u64,
    /// `min-replicas-to-write` (0: off) and `min-replicas-max-lag`, seconds.
    pub min_replicas: (usize, i64),
    /// How often a client writes; 0: never.
    pub write_ms: u64,
    /// Clients also change the shared users and options.
    pub shares: bool,
    /// What is wrong on purpose about those.
    pub planted: Option<Planted>,
    /// How long the data of a full sync is (at least 4 bytes), and how long each of its pieces takes.
    pub data_bytes: usize,
    /// See `data_bytes`.
    pub piece_ms: u64,
    /// How often servers save their data; 0: only when they are told to.
    pub save_every_ms: u64,
    /// How long it takes to write a data file.
    pub save_ms: u64,
    /// How long it takes to build data from a file or a full sync.
    pub load_ms: u64,
    /// What happens, in the order of time.
    pub faults: Vec<Fault>,
    /// When the safety phase ends and everything is healed.
    pub heal_at: Time,
    /// Once all agree nothing happens for a while, and nothing may change.
    pub rests: bool,
    /// A last full sync over a slow link, after which the replica must catch up.
    pub trial: Option<Trial>,
}

/// Settings with which everything is as usual.
const PLAIN: Settings = Settings {
    timeout_ms: 5000,
    heartbeat_s: 1,
    backlog_bytes: 1 << 20,
    backlog_ttl_ms: 0,
    diskless_sync: true,
    sync_delay_ms: 0,
    sync_replicas_max: 0,
    lag_limit: LagLimit { hard_bytes: 0, soft_bytes: 0, soft_ms: 0 },
    disk_limit: repl::DiskLimit::fixed(0),
    backpressure_percent: 0,
    tcp_merges: false,
    data_policy: DataPolicy::Disabled,
    keeps_replaced: true,
};

/// One world in four has append-only files.
pub fn draw_aof(rng: &mut Rng) -> Option<Fsync> {
    [Fsync::Always, Fsync::Always, Fsync::EverySec].get(rng.below(12) as usize).copied()
}

impl Plan {
    /// A quiet world: what a scenario begins with.
    pub fn quiet(follows: Vec<Option<usize>>) -> Self {
        Self {
            seed: 1,
            settings: vec![PLAIN; follows.len()],
            follows,
            delay_ms: (0, 1),
            lost_per_mille: 0,
            buffer_bytes: 64 << 10,
            feed_bytes: 16 << 10,
            watched: false,
            aof: None,
            sync_ms: 3,
            min_replicas: (0, 0),
            write_ms: 10,
            shares: false,
            planted: None,
            data_bytes: 100,
            piece_ms: 1,
            save_every_ms: 0,
            save_ms: 20,
            load_ms: 5,
            faults: Vec::new(),
            heal_at: 3000,
            rests: false,
            trial: None,
        }
    }

    /// The world of a seed.
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = Rng::new(seed ^ 0x0EB1_1CA7_1045);
        let servers = 2 + rng.below(5) as usize;
        let deep = rng.below(3) == 0;
        let follows = (0..servers).map(|i| match i {
            0 => None,
            // Several primaries.
            _ if rng.below(10) == 0 => None,
            _ if deep => Some(i - 1),
            _ => Some(rng.below(i as u64) as usize),
        });
        let mut plan = Self::quiet(follows.collect());
        plan.seed = seed;
        plan.shares = true;
        let shared = draw_settings(&mut rng);
        for settings in &mut plan.settings {
            *settings = if rng.below(3) == 0 { draw_settings(&mut rng) } else { shared };
        }
        let least = rng.below(3) * rng.below(6);
        plan.delay_ms = (least, least + rng.below(20));
        plan.lost_per_mille = rng.below(2) * rng.below(20);
        plan.buffer_bytes = [600, 5000, 64 << 10][rng.below(3) as usize];
        plan.feed_bytes = [100, 3000, 16 << 10][rng.below(3) as usize];
        plan.write_ms = 4 + rng.below(60);
        plan.data_bytes = [10, 500, 4000][rng.below(3) as usize];
        plan.piece_ms = rng.below(2) * rng.below(300);
        plan.save_every_ms = rng.below(3) * (300 + rng.below(1000));
        plan.save_ms = if rng.below(10) == 0 { 5000 } else { rng.below(300) };
        plan.load_ms = rng.below(2) * rng.below(500);
        plan.heal_at = 2000 + rng.below(8000);
        plan.rests = rng.below(8) == 0;
        plan.watched = rng.below(4) == 0;
        plan.faults = draw_faults(&mut rng, &plan);
        plan.aof = draw_aof(&mut rng);
        plan.sync_ms = rng.below(40);
        slow_links::mix_in(&mut rng, &mut plan);
        plan
    }

    /// How long everybody may take to agree once healed.
    ///
    /// All find out at the same time that their links are dead; who just then follows one that is dead itself finds out a second time. From
    /// there on a level of a chain follows when the one above it does: it waits for the pause between two attempts, maybe twice, and
    /// receives everything.
    pub fn bound_ms(&self) -> Time {
        let timeout = self.longest_timeout_ms() + 1000;
        let retry = 1000 + 10 * self.delay_ms.1 + 2000 * u64::from(self.lost_per_mille > 0);
        let sync =
            self.most(|s| s.sync_delay_ms) + 8 * self.piece_ms + self.save_ms + self.load_ms + 6 * self.delay_ms.1;
        // Each attempt that failed for a reason that lasts doubles the pause.
        let lasting = self.faults.iter().filter(|fault| fault.is_lasting()).count().min(6);
        let pause = 1000 << lasting;
        // A server that has lost its data asks others to wait, and those who have some do so by themselves, on each level.
        let patience = if self.watched { PATIENCE_MS } else { 0 };
        let levels = self.follows.len() as Time;
        pause + PATIENCE_MS + 2 * timeout + levels * (2 * retry + sync + patience) + PEACE_MS
    }

    /// Of what any server may be set to, also later.
    fn most(&self, of: fn(&Settings) -> i64) -> Time {
        let later = self.faults.iter().filter_map(|fault| {
            if let FaultKind::Configure { settings, .. } = &fault.kind { Some(settings) } else { None }
        });
        self.settings.iter().chain(later).map(of).max().unwrap_or(0) as Time
    }

    /// How long somebody may be silent.
    pub(super) fn longest_timeout_ms(&self) -> Time {
        self.most(|settings| settings.timeout_ms)
    }

    /// Heals as soon as the last fault is over, for shrinking.
    pub(super) fn heal_early(&mut self) {
        self.heal_at = self.faults.last().map_or(PEACE_MS, |fault| fault.at + fault.ms + PEACE_MS).min(self.heal_at);
    }

    /// Every server has plain settings, for shrinking.
    pub(super) fn set_plainly(&mut self) {
        self.settings.fill(PLAIN);
    }
}

/// Settings that make rare things common: short time-outs, small backlogs, low limits.
pub(super) fn draw_settings(rng: &mut Rng) -> Settings {
    let mut one_of = |values: &[i64]| values[rng.below(values.len() as u64) as usize];
    let hard_bytes = one_of(&[0, 0, 30_000, 200_000]);
    Settings {
        timeout_ms: one_of(&[2500, 4000, 8000]),
        heartbeat_s: one_of(&[1, 1, 2]),
        backlog_bytes: one_of(&[0, 20_000, 100_000, 1 << 20]) as u64,
        backlog_ttl_ms: one_of(&[0, 1000, 5000, 3_600_000]),
        diskless_sync: one_of(&[0, 1, 1]) == 1,
        sync_delay_ms: one_of(&[0, 0, 0, 300, 1500, 4500]),
        sync_replicas_max: one_of(&[0, 1, 2]) as usize,
        lag_limit: LagLimit { hard_bytes, soft_bytes: one_of(&[0, 0, 20_000]), soft_ms: one_of(&[500, 3000]) },
        disk_limit: repl::DiskLimit::fixed(0),
        backpressure_percent: one_of(&[0, 50, 90]),
        tcp_merges: one_of(&[0, 0, 1]) == 1,
        keeps_replaced: true,
        data_policy: match one_of(&[0, 1, 2, 3]) {
            0 => DataPolicy::Disabled,
            1 => DataPolicy::OnEmptyDb,
            2 => DataPolicy::SwapDb,
            _ => DataPolicy::FlushBeforeLoad,
        },
    }
}
