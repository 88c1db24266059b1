//! What a seed means: the sizes and tunables of a world and the faults that befall it, all drawn before the run.

use super::faults::{Fault, draw_faults};
use super::strangers::Named;
use super::world::BEGIN_MS;
use crate::Time;
use crate::replication;
use base::rng::Rng;

/// Ways to break the world so that a checker must notice: they show that the checkers can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sabotage {
    /// Saves are reported before they are durable, so that a crash forgets votes.
    LyingDisk,
    /// Whoever asks for a vote is told that it got it.
    YesMen,
    /// The same, and leaders are not judged, so that what comes of two leaders is seen.
    YesMenUnseen,
    /// Sentinels are told that replicas with priority 0 have another.
    FalsePriority,
    /// Servers ignore `SLAVEOF`.
    DeafServers,
}

/// A world and what happens in it.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed that it was drawn from, and of the chance within the run.
    pub seed: u64,
    /// How many sentinels.
    pub sentinels: usize,
    /// How many servers; the first is the primary.
    pub servers: usize,
    /// Whom each server follows at first.
    pub follows: Vec<Option<usize>>,
    /// `replica-priority` of each server.
    pub priorities: Vec<i64>,
    /// Of the primary.
    pub quorum: usize,
    /// `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// `failover-timeout`.
    pub failover_timeout_ms: u64,
    /// `parallel-syncs`.
    pub parallel_syncs: u64,
    /// INFO period.
    pub info_ms: u64,
    /// TILT period.
    pub tilt_ms: u64,
    /// Least and most one-way delay of a message.
    pub delay_ms: (u64, u64),
    /// Messages of a thousand that are lost and sent again, later; none before all have found each other.
    pub lost_per_mille: u64,
    /// The longest wait for a retransmission.
    pub retransmit_ms: u64,
    /// Least and most time of a save.
    pub save_ms: (u64, u64),
    /// `repl-timeout`.
    pub replication_timeout_ms: u64,
    /// How long a full sync takes.
    pub full_sync_ms: u64,
    /// Servers notice that sentinels watch them: a replica keeps its data for a while before it copies a primary that came back with less.
    pub watched: bool,
    /// The sentinels have a password that the servers lack, so they refuse a starting primary's question.
    pub has_sentinel_password: bool,
    /// `appendfsync`, if the servers keep an append-only file.
    pub aof: Option<aof::Fsync>,
    /// How often servers save their data.
    pub save_every_ms: u64,
    /// How long a server loads its data file.
    pub load_ms: u64,
    /// How often the client writes; 0 for never.
    pub write_ms: u64,
    /// Servers know neither `FAILOVER` nor `CLIENT PAUSE … WRITE`.
    pub old_servers: bool,
    /// `min-replicas-to-write` (0: off) and `min-replicas-max-lag`, seconds.
    pub min_replicas: (usize, i64),
    /// The faults, in the order of their times.
    pub faults: Vec<Fault>,
    /// When the safety phase ends and everything is healed.
    pub heal_at: Time,
    /// The current primary is killed for good when the rest is healed.
    pub kill_primary: bool,
    /// Who has a `group-name`.
    pub named: Named,
    /// For tests of the checkers.
    pub sabotage: Option<Sabotage>,
}

impl Plan {
    /// A quiet world: what a scenario begins with.
    pub fn quiet(sentinels: usize, servers: usize) -> Self {
        Self {
            seed: 1,
            sentinels,
            servers,
            follows: (0..servers).map(|i| (i > 0).then_some(0)).collect(),
            priorities: vec![100; servers],
            quorum: sentinels / 2 + 1,
            down_after_ms: 1000,
            failover_timeout_ms: 10_000,
            parallel_syncs: 1,
            info_ms: 10_000,
            tilt_ms: 30_000,
            delay_ms: (1, 2),
            lost_per_mille: 0,
            retransmit_ms: 1000,
            save_ms: (2, 5),
            replication_timeout_ms: 5000,
            full_sync_ms: 200,
            watched: false,
            has_sentinel_password: false,
            aof: None,
            save_every_ms: 2000,
            load_ms: 0,
            write_ms: 0,
            old_servers: false,
            min_replicas: (0, 0),
            faults: Vec::new(),
            heal_at: Time::MAX,
            kill_primary: false,
            named: Named::Nobody,
            sabotage: None,
        }
    }

    /// The world of a seed.
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = Rng::new(seed ^ 0x005E_ED0F_9E17);
        let mut between = |least: u64, most: u64| least + rng.below(most - least + 1);
        let sentinels = between(3, 5) as usize;
        let servers = 1 + between(1, 4) as usize;
        let mut plan = Self::quiet(sentinels, servers);
        plan.seed = seed;
        for (i, source) in plan.follows.iter_mut().enumerate().skip(2) {
            // One in eight follows another replica.
            if between(0, 7) == 0 {
                *source = Some(between(1, i as u64 - 1) as usize);
            }
        }
        for priority in &mut plan.priorities {
            *priority = [100, 100, 100, 50, 200, 0][between(0, 5) as usize];
        }
        // One good replica there must be, also when the one that is primary now has died.
        plan.priorities[1] = plan.priorities[1].max(1);
        plan.priorities[0] = plan.priorities[0].max(1);
        plan.quorum = match between(0, 5) {
            0 => 1,
            1 => sentinels,
            _ => sentinels / 2 + 1,
        };
        plan.down_after_ms = between(400, 4000);
        plan.failover_timeout_ms = between(2000, 8000);
        plan.parallel_syncs = between(1, 3);
        plan.info_ms = between(500, 10_000);
        plan.tilt_ms = between(1000, 5000);
        let fastest = between(0, 10);
        plan.delay_ms = (fastest, fastest + between(0, 40));
        plan.lost_per_mille = if between(0, 1) == 0 { 0 } else { between(1, 30) };
        plan.retransmit_ms = between(200, 3000);
        let save = between(0, 20);
        plan.save_ms = (save, save + between(0, 100));
        plan.replication_timeout_ms = between(2500, 8000);
        plan.full_sync_ms = between(50, 2000);
        plan.write_ms = if between(0, 2) == 0 { 0 } else { between(50, 300) };
        plan.old_servers = between(0, 5) == 0;
        let begin = BEGIN_MS + 6000;
        plan.heal_at = begin + between(3000, 20_000);
        plan.kill_primary = between(0, 1) == 0;
        let (begin, end) = (begin, plan.heal_at);
        plan.faults = draw_faults(&mut rng, &plan, begin, end);
        // Servers of others do not wait.
        plan.watched = rng.below(2) == 0;
        plan.load_ms = rng.below(2) * rng.below(1500);
        // A file may be older than several changes of primary.
        plan.save_every_ms = if rng.below(2) == 0 { 2000 } else { 20_000 };
        plan.aof = replication::draw_aof(&mut rng).filter(|_| !plan.old_servers);
        plan.has_sentinel_password = rng.below(3) == 0;
        if rng.below(3) == 0 {
            plan.add_operator(&mut rng, begin);
        }
        plan
    }

    /// The world of the servers.
    pub(crate) fn group(&self) -> replication::Plan {
        let mut group = replication::Plan::quiet(self.follows.clone());
        (group.seed, group.delay_ms) = (self.seed, self.delay_ms);
        (group.watched, group.load_ms, group.piece_ms) = (self.watched, self.load_ms, self.full_sync_ms / 5);
        (group.aof, group.min_replicas) = (self.aof, self.min_replicas);
        // Only the client of this world writes.
        (group.write_ms, group.save_every_ms) = (0, self.save_every_ms);
        for settings in &mut group.settings {
            settings.timeout_ms = self.replication_timeout_ms as i64;
        }
        group
    }

    /// How long everybody may take to agree once healed. Generous: what matters is that it ends.
    pub fn bound_ms(&self) -> u64 {
        let detect = self.down_after_ms + 2 * self.info_ms + 3000;
        let tilt = self.tilt_ms + 3000;
        // A vote for a leader that failed is waited out, a fail-over may run into its limit, and replicas that are left behind are
        // repaired after it.
        let attempt = 2 * self.failover_timeout_ms + self.failover_timeout_ms + 10_000;
        tilt + 3 * (detect + attempt) + 2 * self.failover_timeout_ms + self.full_sync_ms * 4 + 60_000
    }
}
