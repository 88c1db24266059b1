//! What a seed means: the shards, their options, the keys, and a few faults and operations that come close together.

use super::conversion::Conversion;
use super::errands::Errand;
use super::outsiders::Exit;
use super::phases::run;
use super::world::SERVES_AT;
use crate::explore::{Explored, Outcome};
use crate::quorum::plan::{between, pick};
use crate::quorum::store::KEYS;
use crate::quorum::wire::{FIRST_CLIENT, FIRST_SENTINEL};
use crate::quorum::{self, Clocks, FaultKind, Loss, Moment, Order, Persistence, Point, Way};
use crate::{Time, Violation, disk};
use base::rng::Rng;
use member::StopMode;
use member::quorum::Reads;
use repl::DataPolicy;

/// Which writes must survive a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promise {
    /// None, as when a primary fails under asynchronous replication.
    Nothing,
    /// Those that the replicas had when their primary restarted with less.
    Replicated,
    /// All that were acknowledged, and the clients' histories are linearizable.
    Acknowledged,
}

/// Whom a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The primary that has the fault's key.
    Owner,
    /// The first of its replicas from this server on.
    Sibling(usize),
    /// This server, modulo their number.
    Any(usize),
    /// The server that has reached the fault's moment.
    Cause,
}

/// What goes wrong, or what the operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A fault of any server.
    Strike(FaultKind),
    /// `SHUTDOWN FAILOVER` and a start, if all other nodes are up and in step.
    Handover,
    /// The server comes back with `nodes.conf` and without data.
    RestartEmpty,
    /// The server is killed, and comes back with whatever its files hold.
    RestartOld,
    /// The server crashes, and comes back with another address.
    Readdress,
    /// `CLUSTER FAILOVER` with this argument, at a replica.
    Failover(&'static str),
    /// A slot without keys moves to another shard.
    Reshard,
    /// The slot of the fault's key moves key by key.
    MigrateKeys,
    /// It moves atomically.
    Move,
    /// `CLUSTER CANCELSLOTMIGRATIONS`.
    CancelMoves,
    /// A new node joins as a replica.
    Add,
    /// A replica is stopped and forgotten.
    Remove,
    /// A replica in a commit quorum is forgotten, and its machine stays.
    Expel(Exit),
    /// `CLUSTER BUMPEPOCH`.
    Bump,
    /// The next write at the server is a script, which is suspended until the fault ends.
    Script,
}

/// One fault or operation.
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    /// When it begins, or begins to wait.
    pub at: Time,
    /// The moment that it waits for, and how many milliseconds later it strikes.
    pub waits_for: Option<(Moment, u64)>,
    /// How long it lasts, milliseconds.
    pub ms: u64,
    /// The key that it concerns.
    pub key: usize,
    /// Whom it strikes.
    pub target: Target,
    /// What it does.
    pub kind: Kind,
}

/// A cluster and its faults, drawn before the run. Times are in milliseconds.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed, the options of the members, the network, the disks and the end of the faults. It has no clients and faults of its own.
    pub stage: quorum::Plan,
    /// How many nodes each shard has.
    pub shards: Vec<usize>,
    /// The shard of each key at the start, and which of its slots has the key.
    pub homes: [(usize, u16); KEYS],
    /// `cluster-node-timeout`.
    pub node_timeout: Time,
    /// `cluster-allow-replica-migration`.
    pub allows_migration: bool,
    /// `cluster-require-full-coverage`.
    pub requires_coverage: bool,
    /// Whether each node announces a host name, which leads to its present address.
    pub has_names: bool,
    /// How long a client waits for an answer.
    pub patience_ms: u64,
    /// Which writes must survive.
    pub promise: Promise,
    /// The first shard begins as a group without cluster mode.
    pub conversion: Option<Conversion>,
    /// The further sets of three machines, which have no files and know nobody.
    pub spare_sets: usize,
    /// The commands of two operators who add and remove shards.
    pub errands: Vec<Errand>,
    /// The faults and operations.
    pub faults: Vec<Fault>,
}

impl Plan {
    /// A cluster in which nothing happens, with all keys in the first shard. `voters` is `quorum-voters`.
    pub fn quiet(shards: &[usize], voters: u8) -> Self {
        let mut stage = quorum::Plan::quiet(voters, shards.iter().sum(), Persistence::Aof(aof::Fsync::EverySec));
        (stage.saves_role, stage.failover_after_ms) = (false, 700);
        Self {
            stage,
            shards: shards.into(),
            homes: [(0, 0), (0, 0), (0, 2)],
            node_timeout: 700,
            allows_migration: true,
            requires_coverage: false,
            has_names: false,
            patience_ms: 300,
            promise: Promise::Acknowledged,
            conversion: None,
            spare_sets: 0,
            errands: Vec::new(),
            faults: Vec::new(),
        }
    }

    /// A cluster of this shape without faults.
    fn draw_cluster(seed: u64, rng: &mut Rng, shards: &[usize], kept: &[Persistence], promise: Promise) -> Self {
        let mut stage = quorum::Plan::quiet(0, shards.iter().sum(), pick(rng, kept));
        (stage.seed, stage.saves_role) = (seed, false);
        stage.servers.iter_mut().for_each(|server| server.clock_rate = pick(rng, &[955, 1000, 1045]));
        stage.backlog_bytes = pick(rng, &[1 << 20, 1 << 20, 300]);
        let policies = [DataPolicy::Disabled, DataPolicy::OnEmptyDb, DataPolicy::SwapDb, DataPolicy::FlushBeforeLoad];
        stage.data_policy = pick(rng, &policies);
        stage.delay_ms = pick(rng, &[(0, 1), (1, 3), (1, 10)]);
        (stage.sync_ms, stage.snapshot_ms) = (pick(rng, &[1, 4, 20]), pick(rng, &[2, 30, 100]));
        stage.store_ms = 2 * stage.sync_ms;
        Self {
            stage,
            shards: shards.into(),
            homes: [(0, 0), (0, pick(rng, &[0, 0, 1])), (rng.below(shards.len() as u64) as usize, 2)],
            node_timeout: pick(rng, &[700, 1000]),
            allows_migration: rng.below(3) > 0,
            requires_coverage: rng.below(3) == 0,
            has_names: rng.below(3) == 0,
            patience_ms: pick(rng, &[300, 1000]),
            promise,
            conversion: None,
            spare_sets: 0,
            errands: Vec::new(),
            faults: Vec::new(),
        }
    }

    /// Adds faults. Races need them within a few round trips of each other, or of a step of the protocol.
    pub(super) fn draw_faults(&mut self, rng: &mut Rng, count: u64, draw: impl Fn(&mut Rng) -> Kind) {
        let mut at = self.faults.last().map_or(SERVES_AT + 150, |fault| fault.at);
        for _ in 0..count {
            let (kind, spread, near) = (draw(rng), pick(rng, &[3, 50, 300, self.node_timeout]), rng.below(12) as usize);
            at += rng.below(spread);
            let moments =
                [Moment::Save, Moment::Vote, Moment::Promotion, Moment::Pause, Moment::Move, Moment::FullSync];
            let in_groups =
                [Moment::Save, Moment::Promise, Moment::Win, Moment::Promotion, Moment::Move, Moment::Change];
            let moments = if self.stage.voters > 0 { in_groups } else { moments };
            let may_wait = !self.faults.is_empty() && self.promise != Promise::Replicated;
            let waits_for = (may_wait && rng.below(3) == 0).then(|| (pick(rng, &moments), pick(rng, &[0, 0, 2, 20])));
            let target = match kind {
                Kind::Failover(_) | Kind::Expel(_) => Target::Sibling(near),
                Kind::RestartEmpty | Kind::RestartOld | Kind::CancelMoves | Kind::Script => Target::Owner,
                Kind::Strike(_) if waits_for.is_some() && rng.below(3) > 0 => Target::Cause,
                Kind::Strike(_) | Kind::Handover | Kind::Readdress | Kind::Bump => {
                    pick(rng, &[Target::Owner, Target::Owner, Target::Sibling(near), Target::Any(near)])
                }
                Kind::Reshard | Kind::MigrateKeys | Kind::Move | Kind::Add | Kind::Remove => Target::Any(near),
            };
            let longest = pick(rng, &[50, self.node_timeout, 2 * self.node_timeout]);
            let (ms, key) = (between(rng, longest / 2, longest), rng.below(KEYS as u64) as usize);
            // A fault that waits is ready before the one that may bring its moment.
            let at = self.faults.last().filter(|_| waits_for.is_some()).map_or(at, |last| last.at);
            self.faults.push(Fault { at, waits_for, ms, key, target, kind });
        }
        let end = |fault: &Fault| fault.at + fault.ms + fault.waits_for.map_or(0, |_| self.node_timeout / 2);
        self.stage.heal_at = self.faults.iter().map(end).max().unwrap_or(at) + 50;
    }

    /// A cluster of this shape without faults, whose shards are commit quorums.
    pub(super) fn draw_quorums(seed: u64, rng: &mut Rng, shards: &[usize], kept: &[Persistence]) -> Self {
        let mut plan = Self::draw_cluster(seed, rng, shards, kept, Promise::Acknowledged);
        (plan.stage.voters, plan.stage.failover_after_ms) = (3, plan.node_timeout);
        plan.stage.reads = pick(rng, &[Reads::Lease, Reads::Lease, Reads::Confirm]);
        plan.stage.timeout_ms = pick(rng, &[200, 700, 5000]);
        plan.stage.lost_per_mille = pick(rng, &[0, 0, 0, 3]);
        plan
    }

    /// A cluster whose shards are commit quorums, under all faults.
    fn draw_groups(seed: u64, rng: &mut Rng, count: u64, kept: &[Persistence]) -> Self {
        let shards: &[usize] = match rng.below(40) {
            0 => &[4, 4, 4],
            1..5 => &[3, 3, 3],
            5..9 => &[4, 3],
            9..24 => &[3, 3],
            24..30 => &[4],
            _ => &[3],
        };
        let mut plan = Self::draw_quorums(seed, rng, shards, kept);
        if shards.len() > 1 && rng.below(2) == 0 {
            plan.draw_faults(rng, 1, |rng| pick(rng, &[Kind::Move, Kind::Move, Kind::MigrateKeys]));
            // A move takes about twenty trips and a few saves.
            let duration = 12 * plan.stage.delay_ms.1 + 2 * plan.stage.sync_ms;
            let waits_for = Some((Moment::Move, rng.below(duration)));
            plan.draw_faults(rng, 1, draw_any);
            let (at, target) = (plan.faults[0].at, pick(rng, &[Target::Owner, Target::Cause, plan.faults[0].target]));
            plan.faults[1] = Fault { at, waits_for, target, key: plan.faults[0].key, ..plan.faults[1] };
        }
        plan.draw_faults(rng, count.saturating_sub(plan.faults.len() as u64), draw_any);
        plan
    }

    /// The plan of a seed.
    pub fn from_seed(seed: u64) -> Self {
        let rng = &mut Rng::new(seed ^ 0x005A_A2D5_0F35);
        let [always, every_second] = [aof::Fsync::Always, aof::Fsync::EverySec].map(Persistence::Aof);
        let kept = [Persistence::None, Persistence::Snapshots, every_second, always];
        // The bus's traffic grows with the square of the nodes, so most clusters are small.
        let shards: &[usize] = match rng.below(40) {
            0 => &[3, 3, 3, 3],
            1..4 => &[3, 2, 2, 1],
            4..10 => &[2, 2, 2],
            10..16 => &[3, 1, 1],
            16..28 => &[2, 1, 1],
            28..34 => &[2, 2],
            34..38 => &[2, 1],
            _ => &[3],
        };
        let count = between(rng, 1, 5);
        let mut plan =
            match rng.below(16) {
                10.. => Self::draw_groups(seed, rng, count, &[&kept[..], &[always]].concat()),
                0..3 => {
                    let mut plan = Self::draw_cluster(seed, rng, shards, &kept[1..], Promise::Acknowledged);
                    plan.draw_faults(rng, count, draw_planned);
                    plan
                }
                3 => {
                    let mut plan = Self::draw_cluster(seed, rng, shards, &kept, Promise::Replicated);
                    plan.draw_faults(rng, count % 2, |_| Kind::Failover(""));
                    plan.draw_faults(rng, 1, |_| {
                        if seed.is_multiple_of(2) { Kind::RestartEmpty } else { Kind::RestartOld }
                    });
                    if !seed.is_multiple_of(2) {
                        let save = Kind::Strike(FaultKind::Order(Order::Save));
                        let (at, target) = (SERVES_AT + 100, Target::Owner);
                        let restart = plan.faults[plan.faults.len() - 1];
                        plan.faults.insert(0, Fault { at, target, kind: save, ..restart });
                    }
                    plan
                }
                _ => {
                    let mut plan = Self::draw_cluster(seed, rng, shards, &kept, Promise::Nothing);
                    plan.stage.lost_per_mille = pick(rng, &[0, 0, 0, 3]);
                    plan.draw_faults(rng, count, draw_any);
                    plan
                }
            };
        if rng.below(5) == 0 {
            plan.draw_script(rng);
        }
        if plan.stage.voters > 0 && rng.below(4) == 0 {
            plan.draw_unwritable_files(rng);
        }
        if plan.stage.voters > 0 && rng.below(3) == 0 {
            plan.draw_slow_work(rng);
        } else if plan.stage.voters > 0 && rng.below(3) == 0 {
            plan.stage.place_in_zones(rng, &[1, 2, 5]);
        }
        if plan.stage.voters > 0 && rng.below(3) == 0 {
            plan.draw_expulsion(rng);
        }
        if plan.stage.voters > 0 && rng.below(3) == 0 {
            plan.draw_conversion(rng);
        }
        plan.stage.has_footprints = seed % 13 != 4;
        plan
    }

    /// Begins with a group that has the options of `rekindle init`.
    pub fn convert(&mut self, conversion: Conversion) {
        self.conversion = Some(conversion);
        self.take_options_of_init();
    }

    /// Lets two operators add and remove shards, in a cluster with the options of `rekindle init`.
    pub fn operate(&mut self, spare_sets: usize, errands: Vec<Errand>) {
        self.spare_sets = spare_sets;
        self.errands = errands;
        self.take_options_of_init();
    }

    fn take_options_of_init(&mut self) {
        self.allows_migration = false;
        self.requires_coverage = false;
        self.has_names = false;
        for server in &mut self.stage.servers {
            server.persistence = Persistence::Aof(aof::Fsync::Always);
        }
    }

    /// Moves the faults to any step of a conversion.
    fn draw_conversion(&mut self, rng: &mut Rng) {
        let conversion = Conversion::draw(rng);
        self.convert(conversion);

        self.delay_faults(rng.below(conversion.usual_ms()));
    }

    pub(super) fn delay_faults(&mut self, later_ms: u64) {
        self.stage.heal_at += later_ms;
        for fault in &mut self.faults {
            fault.at += later_ms;
        }
    }

    /// Removes a replica shortly before one of the faults.
    fn draw_expulsion(&mut self, rng: &mut Rng) {
        let fault = pick(rng, &self.faults);
        let at = fault.at - pick(rng, &[5, 40, 400]);
        let kind = Kind::Expel(pick(rng, &[Exit::Dead, Exit::Running, Exit::Reset]));
        let target = Target::Sibling(rng.below(12) as usize);
        self.faults.push(Fault { at, waits_for: None, target, kind, ..fault });
    }

    /// Some voters of the first shard cannot save `nodes.conf` from one of the faults on.
    fn draw_unwritable_files(&mut self, rng: &mut Rng) {
        let (fault, kind) = (pick(rng, &self.faults), Kind::Strike(FaultKind::UnwritableNodeFile));
        for s in (0..3).filter(|_| rng.below(4) > 0) {
            self.faults.push(Fault {
                waits_for: None,
                ms: 3 * self.node_timeout,
                target: Target::Any(s),
                kind,
                ..fault
            });
        }
    }

    /// Adds slow work that begins shortly before one of the faults.
    fn draw_slow_work(&mut self, rng: &mut Rng) {
        let fault = pick(rng, &self.faults);
        let (at, ms) = (fault.at - rng.below(100), 2 * self.node_timeout);
        for kind in quorum::Trial::draw(rng).faults().map(Kind::Strike) {
            self.faults.push(Fault { at, waits_for: None, ms, target: Target::Owner, kind, ..fault });
        }
    }

    /// Adds a long script that begins shortly before one of the faults.
    fn draw_script(&mut self, rng: &mut Rng) {
        let fault = pick(rng, &self.faults);
        let (at, ms) = (fault.at - rng.below(30), pick(rng, &[50, 250, 2 * self.node_timeout]));
        self.faults.push(Fault { at, waits_for: None, ms, target: Target::Owner, kind: Kind::Script, ..fault });
    }
}

/// An operation that promises to lose no acknowledged write.
fn draw_planned(rng: &mut Rng) -> Kind {
    match rng.below(16) {
        0..5 => Kind::Failover(""),
        5..9 => Kind::Handover,
        9..11 => Kind::MigrateKeys,
        11..14 => Kind::Move,
        14 => Kind::Reshard,
        _ => Kind::Add,
    }
}

pub(super) fn draw_strike(rng: &mut Rng) -> FaultKind {
    let way = pick(rng, &[Way::Both, Way::Both, Way::Out, Way::In]);
    let loss = pick(rng, &[Loss::Process, Loss::Process, Loss::Process, Loss::Power, Loss::Power, Loss::Disk]);
    let (servers, clients) =
        (rng.next_u64() as u32 % (1 << FIRST_SENTINEL), rng.next_u64() as u32 >> FIRST_CLIENT << FIRST_CLIENT);
    match rng.below(32) {
        0..5 => FaultKind::Isolate(clients, way),
        5..8 => FaultKind::Isolate(servers | clients, way),
        8..10 => FaultKind::Cut(1 + rng.below(3) as usize, way),
        10..12 => FaultKind::Lag,
        12 => FaultKind::Reset,
        13..17 => {
            let point = pick(rng, &[Point::BetweenRounds, Point::BeforeBatch, Point::BeforeCommit]);
            FaultKind::Freeze(point, pick(rng, &[Clocks::All, Clocks::Boot]))
        }
        17..19 => {
            let error = disk::Fault::ErrorAfter(rng.below(6));
            FaultKind::Disk(pick(rng, &[disk::Fault::Full, disk::Fault::ReadOnly, error]))
        }
        19 => FaultKind::SlowDisk(pick(rng, &[100, 400])),
        20..28 => FaultKind::Crash(loss),
        28 => FaultKind::Outage(pick(rng, &[Loss::Process, Loss::Power])),
        29 => FaultKind::Order(pick(rng, &[Order::Save, Order::Rewrite])),
        _ => {
            let (failover, now) = (rng.below(3) > 0, rng.below(4) == 0);
            FaultKind::Order(Order::Stop(StopMode { failover, now, ..StopMode::default() }))
        }
    }
}

fn draw_any(rng: &mut Rng) -> Kind {
    match rng.below(32) {
        0..18 => Kind::Strike(draw_strike(rng)),
        18..20 => Kind::Readdress,
        20..25 => Kind::Failover(pick(rng, &["", "", "FORCE", "FORCE", "TAKEOVER"])),
        25 => Kind::Reshard,
        26..28 => Kind::MigrateKeys,
        28 => pick(rng, &[Kind::Move, Kind::Move, Kind::CancelMoves]),
        29 => Kind::Add,
        30 => Kind::Remove,
        _ => Kind::Bump,
    }
}

impl Explored for Plan {
    const SIMPLER: &'static [fn(&mut Self)] = &[
        |plan| plan.stage.lost_per_mille = 0,
        |plan| plan.stage.delay_ms = (1, 1),
        |plan| plan.stage.servers.iter_mut().for_each(|server| server.clock_rate = 1000),
    ];

    fn from_seed(seed: u64) -> Self {
        Self::from_seed(seed)
    }

    fn run(&self, verbose: bool) -> Result<Outcome, Violation> {
        run(self, verbose).map(|(outcome, _)| outcome)
    }

    fn faults(&self) -> usize {
        self.faults.len()
    }

    fn leave_out(&mut self, fault: usize) {
        self.faults.remove(fault);
    }
}
