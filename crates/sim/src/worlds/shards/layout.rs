//! The machines of a cluster that has been formed and stopped, without data. Meeting in every run would take most of its time.

use super::looks::SET;
use super::plan::Plan;
use crate::quorum::driver::NodeDisk;
use crate::quorum::machine::Machine;
use crate::quorum::store::KEYS;
use crate::quorum::wire::NAME_PREFIX;
use crate::replication::{PORT, address};
use base::rng::Rng;
use base::slots::{SLOTS, Slot};
use cluster::Settings;
use cluster::file::{BUS_PORT_OFFSET, Endpoint};
use cluster::moves::MoveSettings;
use std::fmt::Write;

const BUS_PORT: u16 = PORT + BUS_PORT_OFFSET;

fn first_slot(plan: &Plan, shard: usize) -> Slot {
    (shard * SLOTS / plan.shards.len()) as Slot
}

/// The slot of each key.
pub fn slots(plan: &Plan) -> [Slot; KEYS] {
    plan.homes.map(|(shard, place)| first_slot(plan, shard) + 100 + place)
}

/// A machine that has this `nodes.conf`, or none.
pub fn machine(plan: &Plan, s: usize, text: Option<String>) -> Machine {
    let hostname = if plan.has_names { format!("{NAME_PREFIX}{s}") } else { String::new() };
    let settings = Settings {
        endpoint: Endpoint { tcp_port: PORT, bus_port: BUS_PORT, hostname, ..Endpoint::default() },
        node_timeout_ms: plan.node_timeout,
        replica_ping_period_ms: 1000,
        manual_failover_timeout_ms: 2 * plan.node_timeout,
        allow_replica_migration: plan.allows_migration,
        require_full_coverage: plan.requires_coverage,
        moves: MoveSettings {
            pause_timeout_ms: 2 * plan.node_timeout,
            silence_timeout_ms: plan.stage.replication_timeout_ms,
            ..MoveSettings::default()
        },
        ..Settings::default()
    };
    let mut machine = Machine::new(plan.stage.servers[s % plan.stage.servers.len()], None, plan.stage.voters);
    machine.node = Some(NodeDisk::new(settings, slots(plan), text));
    machine.has_shard_option =
        !plan.errands.is_empty() || plan.conversion.is_some_and(|conversion| conversion.has_shard_option);
    machine
}

/// The machines, shard by shard, each primary before its replicas. Before a conversion, no shard has slots or knows
/// another.
pub fn machines(plan: &Plan) -> Vec<Machine> {
    let rng = &mut Rng::new(!plan.stage.seed);
    let mut new_id = || format!("{:016x}{:016x}{:08x}", rng.next_u64(), rng.next_u64(), rng.next_u64() as u32);
    // Each line is cut where `myself` goes.
    let mut lines = Vec::new();
    let mut shard_of = Vec::new();
    for (shard, size) in plan.shards.iter().enumerate() {
        let (shard_id, primary, epoch) = (new_id(), new_id(), shard + 1);
        for place in 0..*size {
            let (s, id) = (lines.len(), if place == 0 { primary.clone() } else { new_id() });
            let name = if plan.has_names { format!("{NAME_PREFIX}{s}") } else { String::new() };
            let head = format!("{id} {}:{PORT}@{BUS_PORT},{name},shard-id={shard_id} ", address(s));
            let (first, last) = (first_slot(plan, shard), first_slot(plan, shard + 1) - 1);
            shard_of.push(shard);
            lines.push(match place {
                0 if plan.conversion.is_some() => (head, format!("master - 0 0 {epoch} connected")),
                0 => (head, format!("master - 0 0 {epoch} connected {first}-{last}")),
                _ => (head, format!("slave {primary} 0 0 {epoch} connected")),
            });
        }
    }
    let file = |own: usize| {
        let mut text = String::new();
        for (s, (head, rest)) in lines.iter().enumerate() {
            if plan.conversion.is_some() && shard_of[s] != shard_of[own] {
                continue;
            }
            writeln!(text, "{head}{}{rest}", if s == own { "myself," } else { "" }).expect("a string takes any text");
        }
        text + &format!("vars currentEpoch {} lastVoteEpoch 0\n", plan.shards.len())
    };

    let mut machines = Vec::from_iter((0..lines.len()).map(|s| machine(plan, s, Some(file(s)))));
    machines.extend((lines.len()..lines.len() + plan.spare_sets * SET).map(|s| machine(plan, s, None)));
    if plan.conversion.is_some() {
        for (s, machine) in machines[..plan.shards[0]].iter_mut().enumerate() {
            machine.node = None;
            machine.is_unconverted = true;
            machine.follows = (s > 0).then_some(0);
        }
    }
    machines
}
