//! Nodes that the operator has removed from a cluster of commit quorums, and whose machines keep running or return.

use super::world::World;
use crate::Violation;
use crate::cluster::operator::Site;
use crate::quorum::Loss;
use cluster::wire::NodeId;

/// How the operator removes a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The node is forgotten while it is down, and then boots with all its files.
    Dead,
    /// The node is forgotten while it runs.
    Running,
    /// The node is forgotten and reset, as by `del-node`, and later restarts.
    Reset,
}

#[derive(Clone, Debug)]
pub struct Outsider {
    pub server: usize,
    id: NodeId,
    exit: Exit,
    /// The commit quorum that the node was in.
    group: String,
}

/// Removes a replica. One node at a time may go, since `del-node` refuses to take a shard's majority.
pub fn expel(world: &mut World, near: usize, exit: Exit, down_ms: u64) {
    if world.outsider.is_some() {
        return;
    }
    let Some((server, id)) = world.operate(|operator, world| operator.choose_removed(world, near)) else { return };
    let group = world.process(server).expect("the node runs").report().group;
    world.outsider = Some(Outsider { server, id, exit, group });
    world.stage.check.counts.expulsions += 1;

    let others = (0..world.machine_count()).filter(|s| world.running(*s).is_some());
    let mut steps: Vec<_> = others.map(|s| (s, format!("FORGET {id}"))).collect();
    match exit {
        Exit::Dead => world.stage.crash(server, Loss::Process, down_ms),
        Exit::Running => {}
        Exit::Reset => steps.push((server, "RESET".into())),
    }
    world.operator.begin(0, steps);
}

fn is_reset(world: &World, outsider: &Outsider) -> bool {
    let core = world.process(outsider.server).and_then(|process| process.node.cluster());
    outsider.exit == Exit::Reset && core.is_some_and(|core| core.nodes().count() == 1)
}

/// Restarts a node that was reset. Stops one that has won before its shard heard of the removal, for `away_ms`: its
/// replicas refuse to forget their primary.
pub fn tidy_up(world: &mut World, away_ms: u64) -> Result<(), Violation> {
    let Some(outsider) = world.outsider.clone() else { return Ok(()) };
    let follows_it = |s| world.running(s).is_some_and(|core| core.myself().primary() == Some(outsider.id));
    if (0..world.machine_count()).any(follows_it) {
        world.stage.crash(outsider.server, Loss::Process, away_ms);
        return world.run_for(away_ms);
    }

    if is_reset(world, &outsider) {
        world.stage.crash(outsider.server, Loss::Process, 0);
        world.run_for(world.plan.node_timeout)?;
    }
    Ok(())
}

/// What the removed node still has of its shard.
pub fn intrusion(world: &World) -> Option<String> {
    let outsider = world.outsider.as_ref()?;
    let s = outsider.server;
    let process = world.process(s)?;
    let own = process.report();
    if is_reset(world, outsider) && own.group != "-" {
        return Some(format!("server {s} is in a group although it was reset"));
    }

    let mut primaries = world.members().filter(|(_, process)| process.is_primary()).map(|(_, p)| p.report());
    let primary = primaries.find(|report| report.group == outsider.group)?;
    if primary.voters.iter().any(|(id, _)| *id == own.id) {
        // No list has fewer than two voters, or loses its majority.
        let is_needed = primary.voters_up <= 2;
        return (!is_needed).then(|| format!("server {s} votes although it is forgotten"));
    }
    process.member().is_linked().then(|| format!("server {s} gets data although it is forgotten"))
}
