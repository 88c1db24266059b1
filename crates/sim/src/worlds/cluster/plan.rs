//! What a seed means: the shape of the cluster, its timing, and a list of faults and operations.

use super::phases::run;
use crate::Time;
use crate::Violation;
use crate::explore::{Explored, Outcome};
use base::rng::Rng;

/// What goes wrong, or what the operator does. Durations are in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// The process ends, and starts again later.
    Crash {
        /// How long it stays down.
        down: Time,
        /// Whether its links fall silent, as at a loss of power, instead of closing.
        is_silent: bool,
        /// Whether it comes back without data.
        loses_data: bool,
        /// Whether it comes back with another IP address.
        moves: bool,
    },
    /// The process ends during its next save, and starts again at once.
    CrashInSave,
    /// The process ends right after its next vote, and starts again at once.
    CrashAfterVote,
    /// The process stands still.
    Freeze(Time),
    /// The machines whose bits are set, and the target, are cut off from the others.
    Partition(u16, Time),
    /// The target's packets do not reach the machines whose bits are set.
    OneWay(u16, Time),
    /// Packets anywhere are delayed by retransmission, and some links break.
    Loss(Time),
    /// The target's saves fail, some of them after they have reached the disk.
    BadDisk(Time),
    /// The target's saves take a good part of the node timeout.
    SlowDisk(Time),
    /// `CLUSTER FAILOVER` with this argument, at a replica.
    Failover(&'static str),
    /// A slot moves from the target's shard to another.
    Reshard,
    /// A slot with keys moves atomically from its shard to another.
    Move,
    /// `CLUSTER CANCELSLOTMIGRATIONS`.
    CancelMoves,
    /// A new node joins as a replica of the target's shard.
    Add,
    /// A replica is stopped and forgotten.
    Remove,
    /// `CLUSTER BUMPEPOCH`.
    Bump,
}

/// One fault or operation.
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    /// The time after the cluster has formed.
    pub at: Time,
    /// The machine, modulo their number.
    pub target: usize,
    /// What happens.
    pub kind: FaultKind,
}

/// One world.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The source of all chance.
    pub seed: u64,
    /// The primaries at the start, which are the first machines.
    pub shards: usize,
    /// The replicas at the start, dealt to the shards in turn.
    pub replicas: usize,
    /// Whether the last shard has one slot only, so that a reshard empties it.
    pub has_tiny_shard: bool,
    /// Whether all nodes begin with config epoch 0, so that collisions set them apart.
    pub starts_colliding: bool,
    /// Whether the first two slots of each shard get keys.
    pub has_keys: bool,
    /// Whether each shard is a commit quorum. That needs keys, and two replicas for each shard.
    pub has_groups: bool,
    /// `cluster-node-timeout`.
    pub node_timeout: Time,
    /// `cluster-allow-replica-migration`.
    pub allows_migration: bool,
    /// Whether each node announces a host name, which leads to its present address.
    pub has_names: bool,
    /// Whether that name is in `cluster-announce-ip`, and not in `cluster-announce-hostname`.
    pub has_names_for_ips: bool,
    /// Whether packets keep their run IDs and group names. Those of Redis and Valkey have none.
    pub tells_origins: bool,
    /// The longest way of a packet.
    pub latency: Time,
    /// The longest save on a sound disk.
    pub save_time: Time,
    /// The faults and operations, in the order of time.
    pub faults: Vec<Fault>,
}

impl Plan {
    /// A quiet world with a fast network.
    pub fn quiet(shards: usize, replicas: usize, node_timeout: Time) -> Self {
        Self {
            seed: 1,
            shards,
            replicas,
            has_tiny_shard: false,
            starts_colliding: false,
            has_keys: false,
            has_groups: false,
            node_timeout,
            allows_migration: true,
            has_names: false,
            tells_origins: true,
            has_names_for_ips: false,
            latency: 2,
            save_time: 10,
            faults: Vec::new(),
        }
    }
}

pub(super) fn draw_fault(rng: &mut Rng, timeout: Time) -> FaultKind {
    let (time, machines) = (1 + rng.below(5 * timeout), rng.next_u64() as u16);
    let mut one_in = |n| rng.below(n) == 0;
    let crash = FaultKind::Crash { down: time, is_silent: one_in(3), loses_data: one_in(4), moves: one_in(6) };
    match rng.below(24) {
        0..5 => crash,
        5 => FaultKind::CrashInSave,
        6 => FaultKind::CrashAfterVote,
        7..9 => FaultKind::Freeze(time),
        9 => FaultKind::Partition(0, time),
        10 => FaultKind::Partition(machines, time),
        11 => FaultKind::OneWay(machines, time),
        12 => FaultKind::Loss(time),
        13 => FaultKind::BadDisk(time),
        14 => FaultKind::SlowDisk(time),
        15..18 => FaultKind::Failover(["", "", "FORCE", "FORCE", "TAKEOVER"][rng.below(5) as usize]),
        18..21 => FaultKind::Reshard,
        21 => FaultKind::Add,
        22 => FaultKind::Remove,
        _ => FaultKind::Bump,
    }
}

impl Explored for Plan {
    const SIMPLER: &'static [fn(&mut Self)] =
        &[|plan| plan.starts_colliding = false, |plan| plan.has_tiny_shard = false, |plan| plan.latency = 1];

    fn from_seed(seed: u64) -> Self {
        let rng = &mut Rng::new(seed);
        let mut pick = |values: &[u64]| values[rng.below(values.len() as u64) as usize];
        let shards = pick(&[1, 2, 3, 3, 3, 3, 4, 5]) as usize;
        let replicas = (pick(&[0, 2, 3, 3, 3, 4, 5, 7]) as usize).max(3 - shards.min(3));
        let mut plan = Self {
            seed,
            has_tiny_shard: shards > 1 && pick(&[0, 0, 1]) == 1,
            starts_colliding: pick(&[0, 1]) == 1,
            allows_migration: pick(&[0, 1, 1]) == 1,
            has_names: seed.is_multiple_of(3),
            tells_origins: !seed.is_multiple_of(5),
            has_names_for_ips: seed.is_multiple_of(6),
            latency: pick(&[1, 3, 20]),
            save_time: pick(&[1, 10, 60]),
            ..Self::quiet(shards, replicas, pick(&[1000, 2000]))
        };
        let mut at = 0;
        for _ in 0..3 + rng.below(14) {
            // Races need faults within a few round trips of each other, or of the election that a fault causes.
            at += [0, 0, plan.node_timeout][rng.below(3) as usize];
            let spread = [3, 50, plan.node_timeout][rng.below(3) as usize];
            at += rng.below(spread);
            plan.faults.push(Fault { at, target: rng.below(60) as usize, kind: draw_fault(rng, plan.node_timeout) });
        }
        plan
    }

    fn run(&self, verbose: bool) -> Result<Outcome, Violation> {
        run(self, verbose)
    }

    fn faults(&self) -> usize {
        self.faults.len()
    }

    fn leave_out(&mut self, fault: usize) {
        self.faults.remove(fault);
    }
}
