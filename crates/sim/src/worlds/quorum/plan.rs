//! What a seed means: the servers, their options, the clients and the faults, all drawn before the run.

use super::bad_disks::DiskTrial;
use super::clients::Habits;
use super::driver::Order;
use super::faults::{Fault, FaultKind, draw_faults};
use super::illness::IllnessTrial;
use super::listeners::Listener;
use super::machines;
use super::procedures::{self, Retirement};
use super::relays::Relaying;
use super::sites::SiteTrial;
use super::slow_work::{self, Trial};
use super::zones::ZoneTrial;
use crate::Time;
use crate::sharing::Planted;
use base::rng::Rng;
use member::quorum::Reads;
use repl::DataPolicy;

/// How many sentinels a world has, if it has any.
pub const SENTINELS: usize = 3;
/// How many servers a group has at most over a run, with those that replace others.
pub const SERVERS_MAX: usize = 8;

/// What a server keeps on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persistence {
    /// Only the file of its last full sync.
    None,
    /// A snapshot, saved at clean stops and on command.
    Snapshots,
    /// An append-only file.
    Aof(aof::Fsync),
}

/// Who watches the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sentinels {
    /// Nobody.
    None,
    /// Ours.
    Ours,
    /// Ours, but they see no `quorum_` fields and send no hello by `REPLCONF`, so they know as little as Redis's.
    Unaware,
}

/// What differs between servers.
#[derive(Clone, Copy, Debug)]
pub struct ServerPlan {
    /// What it keeps.
    pub persistence: Persistence,
    /// `replica-priority`.
    pub priority: u32,
    /// `replica-votes`.
    pub votes: bool,
    /// The number of its zone.
    pub zone: Option<usize>,
    /// The number of its site.
    pub site: usize,
    /// How many milliseconds its clocks count in a second.
    pub clock_rate: u64,
}

/// Everything that a seed decides about a world. Times are in milliseconds.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// `quorum-voters`.
    pub voters: u8,
    /// The servers. The first is the primary, and the others follow it.
    pub servers: Vec<ServerPlan>,
    /// The servers start without the option, and the operator sets it at this time.
    pub founds_at: Option<Time>,
    /// `quorum-bootstrap`.
    pub bootstraps: bool,
    /// The servers have the option `group`. They follow the first one only in their first run, and the operator founds the group.
    pub has_seeds: bool,
    /// Each server announces a host name.
    pub announces_names: bool,
    /// `quorum-reads`.
    pub reads: Reads,
    /// `quorum-timeout`.
    pub timeout_ms: u64,
    /// `quorum-failover-after`.
    pub failover_after_ms: u64,
    /// `quorum-return-after`.
    pub return_after_ms: u64,
    /// Who watches.
    pub sentinels: Sentinels,
    /// Their `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// `repl-timeout`.
    pub replication_timeout_ms: u64,
    /// `repl-diskless-sync-delay`.
    pub sync_delay_ms: u64,
    /// `repl-backlog-size`, bytes.
    pub backlog_bytes: u64,
    /// `repl-diskless-load`.
    pub data_policy: DataPolicy,
    /// Servers can rewrite their configuration files.
    pub saves_role: bool,
    /// How long a message takes, at least and at most.
    pub delay_ms: (u64, u64),
    /// How much longer a message takes between the zones 0 and 1, 0 and 2, and 1 and 2.
    pub zone_delays_ms: [u64; 3],
    /// How much longer a message takes between the sites, and how many bytes a connection between them carries in a millisecond.
    pub site_link: (u64, u64),
    /// How long a message waits at most behind the stream of its sender, on a slow link.
    pub queue_ms: u64,
    /// How many messages of a thousand are lost, and come late.
    pub lost_per_mille: u64,
    /// How long a job of the append-only file takes.
    pub sync_ms: u64,
    /// How long a store of the voter file takes. With 0 it ends within its round, unless the disk is slow.
    pub store_ms: u64,
    /// How long it takes to write, send or load a snapshot.
    pub snapshot_ms: u64,
    /// One tick or read in so many expires a key; 0: none does.
    pub expires_one_in: u64,
    /// The gate learns which keys each request has read and changed. Otherwise it knows only the commands, as in a
    /// server's round with too many keys.
    pub has_footprints: bool,
    /// The clients that act by themselves.
    pub clients: Vec<Habits>,
    /// Those of them whose reads replicas answer.
    pub local_readers: Vec<usize>,
    /// The clients that hear of the writes of others.
    pub listeners: Vec<(usize, Listener)>,
    /// Each server has a `primary-port` with clients of its own.
    pub relaying: Option<Relaying>,
    /// Clients also change the shared users and options.
    pub shares: bool,
    /// What is wrong on purpose about those.
    pub planted: Option<Planted>,
    /// What befalls the world.
    pub faults: Vec<Fault>,
    /// When the faults end.
    pub heal_at: Time,
    /// The slow work that the group must survive once it has recovered.
    pub trial: Option<Trial>,
    /// The retirement of two servers that it must survive then.
    pub retirement: Option<Retirement>,
    /// At the very end its primary dies while a voter's disk is full.
    pub tries_full_disk: bool,
    /// `repl-backlog-disk`.
    pub resumes_from_files: bool,
    /// The append-only files are rewritten when they have grown.
    pub rewrites_by_size: bool,
    /// What its disks do at the very end, in place of a full one.
    pub disk_trial: Option<DiskTrial>,
    /// The machine that falls ill for good at the very end.
    pub illness_trial: Option<IllnessTrial>,
    /// What a group with zones must survive in place of those trials.
    pub zone_trial: Option<ZoneTrial>,
    /// The same for a group with a standby site.
    pub site_trial: Option<SiteTrial>,
}

impl Plan {
    /// A group in which nothing happens unless a test does it.
    pub fn quiet(voters: u8, servers: usize, persistence: Persistence) -> Self {
        Self {
            seed: 1,
            voters,
            servers: vec![
                ServerPlan { persistence, priority: 100, votes: true, zone: None, site: 0, clock_rate: 1000 };
                servers
            ],
            founds_at: None,
            bootstraps: true,
            has_seeds: false,
            announces_names: false,
            reads: Reads::Lease,
            timeout_ms: 5000,
            failover_after_ms: 0,
            return_after_ms: 0,
            sentinels: Sentinels::None,
            down_after_ms: 500,
            replication_timeout_ms: 2500,
            sync_delay_ms: 0,
            backlog_bytes: 1 << 20,
            data_policy: DataPolicy::Disabled,
            saves_role: true,
            delay_ms: (1, 1),
            zone_delays_ms: [0; 3],
            site_link: (30, 5000),
            queue_ms: 0,
            lost_per_mille: 0,
            sync_ms: 2,
            store_ms: 0,
            snapshot_ms: 10,
            expires_one_in: 0,
            has_footprints: false,
            clients: Vec::new(),
            local_readers: Vec::new(),
            listeners: Vec::new(),
            relaying: None,
            shares: false,
            planted: None,
            faults: Vec::new(),
            heal_at: Time::MAX,
            trial: None,
            retirement: None,
            tries_full_disk: false,
            resumes_from_files: false,
            rewrites_by_size: true,
            disk_trial: None,
            illness_trial: None,
            zone_trial: None,
            site_trial: None,
        }
    }

    /// The plan of a seed.
    pub fn from_seed(seed: u64) -> Self {
        let plan = Self::in_one_site(seed);
        let plan = if Rng::new(seed ^ 0x4EA2).below(4) == 0 { plan.with_listeners() } else { plan };
        let plan = if Rng::new(seed ^ 0x517E5).below(16) == 0 { plan.with_sites() } else { plan };
        let plan = if Rng::new(seed ^ 0xBAD_D15C).below(3) == 0 { plan.with_bad_disk() } else { plan };
        let plan = if Rng::new(seed ^ 0x51C4).below(4) == 0 { plan.with_illness() } else { plan };
        let plan = if Rng::new(seed ^ 0xC10C).below(8) == 0 { plan.with_wrong_clock() } else { plan };
        let plan = if Rng::new(seed ^ 0xC011).below(4) == 0 { plan.with_collapse() } else { plan };
        let plan = if Rng::new(seed ^ 0x1B0D).below(4) == 0 { plan.with_inbound_loss() } else { plan };
        let plan = if Rng::new(seed ^ 0x4E7).below(4) == 0 { plan.with_refusals() } else { plan };
        Self { store_ms: 2 * plan.sync_ms, has_footprints: seed % 13 != 4, ..plan }
    }

    /// The same without a standby site, a bad disk or an illness.
    pub fn in_one_site(seed: u64) -> Self {
        let mut plan = Self::without_procedures(seed);
        procedures::mix_in(&mut Rng::new(seed ^ 0xF0_4CE), &mut plan);
        machines::mix_in(&mut Rng::new(seed ^ 0x5EED5), &mut plan);
        machines::mix_in_uncallable(&mut Rng::new(seed ^ 0xCA11), &mut plan);
        if Rng::new(seed ^ 0xA2E).below(8) == 0 { plan.with_zones() } else { plan }
    }

    /// The same without disasters and retirements. Such a run is shorter, which suits a search for a broken rule.
    pub fn without_procedures(seed: u64) -> Self {
        let rng = &mut Rng::new(seed ^ 0x0051_0A11_0F35);
        let voters = pick(rng, &[3, 3, 5]);
        let spares = pick(rng, if voters == 3 { &[0, 0, 0, 1, 1, 2] } else { &[0, 0, 1] });
        let mut plan = Self::quiet(voters, usize::from(voters) + spares, draw_persistence(rng));
        plan.seed = seed;
        plan.shares = true;
        let is_mixed = rng.below(6) == 0;
        for (index, server) in plan.servers.iter_mut().enumerate() {
            // 1045 is less than 10 % above 955.
            server.clock_rate = pick(rng, &[955, 1000, 1045]);
            server.priority = pick(rng, if index < 2 { &[100, 100, 50] } else { &[100, 100, 100, 200, 0] });
            server.votes = index < usize::from(voters) || rng.below(4) > 0;
            if is_mixed {
                server.persistence = draw_persistence(rng);
            }
        }
        plan.founds_at = (rng.below(4) == 0).then(|| between(rng, 100, 500));
        plan.reads = pick(rng, &[Reads::Lease, Reads::Lease, Reads::Confirm]);
        plan.timeout_ms = pick(rng, &[200, 700, 1500, 5000]);
        let after_ms = between(rng, 500, 800);
        (plan.sentinels, plan.failover_after_ms) = match rng.below(20) {
            0..10 => (Sentinels::None, after_ms),
            10..14 => (Sentinels::None, 0),
            14..16 => (Sentinels::Ours, 0),
            16 => (Sentinels::Unaware, 0),
            17..19 => (Sentinels::Ours, after_ms),
            _ => (Sentinels::Unaware, after_ms),
        };
        plan.down_after_ms = between(rng, 400, 1000);
        plan.replication_timeout_ms = between(rng, 2200, 3000);
        plan.backlog_bytes = pick(rng, &[1 << 20, 1 << 20, 300]);
        let policies = [DataPolicy::Disabled, DataPolicy::OnEmptyDb, DataPolicy::SwapDb, DataPolicy::FlushBeforeLoad];
        plan.data_policy = pick(rng, &policies);
        plan.saves_role = rng.below(4) > 0;
        plan.delay_ms = pick(rng, &[(0, 1), (1, 3), (1, 10), (5, 25)]);
        plan.lost_per_mille = pick(rng, &[0, 0, 3, 15]);
        plan.sync_ms = pick(rng, &[1, 4, 20]);
        plan.snapshot_ms = pick(rng, &[2, 30, 200]);
        plan.expires_one_in = pick(rng, &[0, 8, 30]);
        plan.clients = [70, 50, 0].map(|write_percent| draw_habits(rng, write_percent)).into();
        plan.heal_at = between(rng, 2500, 5500);
        plan.faults = draw_faults(rng, &plan);
        slow_work::mix_in(rng, &mut plan);
        plan
    }

    /// The same plan with what the option `group` implies for the protocol.
    pub fn with_seeds(self) -> Self {
        let failover_after_ms = if self.failover_after_ms > 0 { self.failover_after_ms } else { 600 };
        Self { has_seeds: true, bootstraps: false, saves_role: false, failover_after_ms, ..self }
    }

    /// The same plan with two more clients, which read from replicas.
    pub fn with_local_reads(mut self) -> Self {
        for pause_ms in [4, 15] {
            self.local_readers.push(self.clients.len());
            self.clients.push(Habits { pause_ms, window: 3, write_percent: 0, patience_ms: 1000 });
        }
        self
    }

    /// How much of the stream the files keep.
    pub(super) fn retention(&self) -> Option<repl::DiskLimit> {
        self.resumes_from_files.then_some(repl::DiskLimit::fixed(1 << 20))
    }

    /// Whether the members rewrite their files early, as those with much data do.
    pub(super) fn is_taken_for_large(&self) -> bool {
        self.seed % 7 == 3
    }

    /// Whether there is a second site.
    pub fn has_sites(&self) -> bool {
        self.servers.iter().any(|server| server.site > 0)
    }

    /// Whether the operator points a server somewhere.
    pub(super) fn has_follow(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.kind, FaultKind::Order(Order::Follow(_))))
    }
}

pub fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

pub fn between(rng: &mut Rng, least: u64, most: u64) -> u64 {
    least + rng.below(most - least + 1)
}

fn draw_persistence(rng: &mut Rng) -> Persistence {
    let [always, every_second] = [aof::Fsync::Always, aof::Fsync::EverySec].map(Persistence::Aof);
    pick(rng, &[Persistence::None, Persistence::Snapshots, every_second, always, always])
}

fn draw_habits(rng: &mut Rng, write_percent: u64) -> Habits {
    let (pause_ms, window) = (between(rng, 50, 200), pick(rng, &[1, 4, 12]));
    Habits { pause_ms, window, write_percent, patience_ms: pick(rng, &[400, 1000, 2500]) }
}
