//! A run: faults strike while nothing wrong may happen, and after the healing the cluster must come to rest with its data.

use super::plan::Plan;
use super::world::{Load, World};
use super::{outsiders, resharding};
use crate::cluster::NO_AGREEMENT;
use crate::cluster::check::{Running, disagreement_of};
use crate::cluster::operator::Site;
use crate::explore::Outcome;
use crate::quorum::Counts;
use crate::quorum::store::KEYS;
use crate::{Time, Violation};
use base::host::Host;
use base::shard::ShardIntent;
use member::quorum::State;

/// How often the world is looked at after the faults, milliseconds.
const LOOK_MS: Time = 50;
/// How long the rest of a conversion may take after the faults, milliseconds.
const CONVERSION_MS: Time = 60_000;
/// How long the commands of two operators may take after the faults, milliseconds.
const ERRANDS_MS: Time = 120_000;
/// How many commands may be needed to finish what those have left.
const CURES_MAX: usize = 6;
/// How often the operator repeats a `fix` that has failed.
const FIX_RETRIES: usize = 3;

/// How long the effects of faults outlast them: a dead link of replication or a slow job of a disk, then the start of a primary.
fn aftermath_ms(plan: &Plan) -> Time {
    plan.stage.replication_timeout_ms + 1000 + 2000
}

/// How long the views may take to agree after that: the pause of a manual failover, and two elections of which one is lost.
fn agreement_ms(plan: &Plan) -> Time {
    1000 + 2 * plan.node_timeout + 2 * (2 * plan.node_timeout).max(2000)
}

/// A server that is not running as it will go on to.
fn unsettled(world: &World) -> Option<String> {
    let is_settled = |s: &usize| {
        let member = world.process(*s).map(|process| process.member());
        world.is_removed(*s)
            || member.is_some_and(|member| !member.is_starting() && member.stop_deadline_ms().is_none())
    };
    (0..world.machine_count()).find(|s| !is_settled(s)).map(|s| format!("server {s} does not run"))
}

fn disagreement(world: &World) -> Option<String> {
    let running = world.members().filter_map(|(at, process)| {
        let member = process.member();
        let follows = member.primary().map(|(host, _)| world.stage.wire.resolve(host));
        Some(Running {
            at,
            core: world.running(at)?,
            host: Host::Ip(world.ip(at)),
            follows: follows.map(Host::Ip),
            is_paused: member.replication_report(0).is_paused_by_cluster,
        })
    });
    unsettled(world)
        .or_else(|| disagreement_of(&running.collect::<Vec<_>>()))
        .map(|why| format!("{NO_AGREEMENT}: {why}"))
}

fn unwritten_key(world: &World) -> Option<String> {
    let Load::Probing(keys) = world.load else { return None };
    (0..KEYS).find(|key| keys[*key]).map(|key| format!("key {key} takes no write"))
}

fn lagging_replica(world: &World) -> Option<String> {
    world.members().find_map(|(s, process)| {
        let primary = world.process(crate::quorum::wire::locate(&process.member().primary()?.0).0)?;
        let is_equal = process.member().is_linked() && process.store.values == primary.store.values;
        (!is_equal).then(|| format!("server {s} does not get the data of its primary"))
    })
}

fn endless_job(world: &World) -> Option<String> {
    let is_moving = |core: &cluster::Cluster| !core.myself().is_replica() && core.file_text().contains("movingSlots");
    let busy = (0..world.machine_count()).find(|s| world.running(*s).is_some_and(is_moving));
    busy.map(|s| format!("server {s} has a job that does not end"))
}

/// Why the keys are not where they belong, if they are not.
fn misplacement(world: &World) -> Option<String> {
    let check = &world.stage.check;
    (0..KEYS).find_map(|key| {
        let owner = world.owner(key)?;
        if let Some(lost) =
            check.nodes.trails.lost(check.trail_of(&world.process(owner)?.store, key), world.owed.0[key])
        {
            return Some(format!("key {key} has lost write {lost} on server {owner}"));
        }
        let mut primaries = world.members().filter(|(s, process)| *s != owner && process.is_primary());
        let stray = primaries.find(|(_, process)| process.store.values[key] != 0);
        let stray = stray.filter(|_| world.keeps_acknowledged());
        stray.map(|(s, _)| format!("server {s} keeps key {key} of another shard"))
    })
}

/// Whether a shard has lost the majority of its voters for good. Only an operator who gives up writes could revive it.
fn is_stranded(world: &World) -> bool {
    // These operators found and end groups, and their worlds lose no disk.
    if world.colleagues.is_some() {
        return false;
    }

    let check = &world.stage.check;
    let groups: Vec<usize> = (0..check.groups.len()).filter(|group| !check.is_overruled(*group)).collect();
    groups.len() > world.plan.shards.len()
        || (unsettled(world).is_none() && groups.iter().any(|group| !world.stage.has_majority(*group)))
}

/// A primary of the bus that is not the primary of its group, or the other way round.
fn leaderless_shard(world: &World) -> Option<String> {
    world.members().filter(|_| world.plan.stage.voters > 0).find_map(|(s, process)| {
        let (myself, leads) = (world.running(s)?.myself(), process.report().state == State::Leading);
        let is_right = if myself.is_replica() { !leads } else { leads || myself.slots().is_empty() };
        (!is_right).then(|| format!("the bus and the group differ on whether server {s} is a primary"))
    })
}

/// Waits until there is no complaint, or no hope.
fn wait(world: &mut World, limit: Time, complaint: impl Fn(&World) -> Option<String>) -> Result<(), Violation> {
    let end = world.time() + limit;
    while let Some(what) = complaint(world).filter(|_| !is_stranded(world)) {
        if world.time() >= end {
            return Err(Violation { at: world.time(), what });
        }
        world.run_for(LOOK_MS)?;
    }
    Ok(())
}

/// The operator finishes what faults have interrupted.
fn tidy_up(world: &mut World) -> Result<(), Violation> {
    world.run_until(1000, |world| !world.operator.is_busy())?;
    outsiders::tidy_up(world, agreement_ms(&world.plan))?;
    for _ in 0..KEYS + FIX_RETRIES {
        if !resharding::is_interrupted(world) {
            break;
        }
        // An added or removed node may keep the views apart until the operator is done. A violation shows again at the next step.
        _ = wait(world, aftermath_ms(&world.plan) + agreement_ms(&world.plan), disagreement);
        world.operator.abandon_jobs();
        let Some(steps) = resharding::fix(world) else { break };
        world.operator.begin(0, steps.clone());
        world.run_until(3000, |world| !world.operator.is_busy())?;
        // The tool stops at an error, as from a primary whose voters are still catching up, and is run again later.
        if resharding::fix(world) == Some(steps) {
            world.run_for(world.plan.node_timeout)?;
        }
    }
    world.operate(|operator, world| operator.finish(world))
}

/// The operators end their commands. One of them then does what the verdict says, and stops the removed servers.
fn finish_errands(world: &mut World) -> Result<(), Violation> {
    let is_busy = |world: &World| {
        world.colleagues.as_ref().filter(|all| !all.are_done()).map(|_| "a command does not end".to_owned())
    };
    wait(world, ERRANDS_MS, is_busy)?;

    for cures in 0.. {
        world.run_for(2 * world.plan.node_timeout)?;
        let Some(cure) = world.colleagues.as_ref().and_then(|all| all.cure(world)) else { break };
        if cures == CURES_MAX {
            return Err(Violation { at: world.time(), what: format!("the verdict still says: {cure}") });
        }

        if let Some(colleagues) = &mut world.colleagues {
            colleagues.follow(&cure);
        }
        wait(world, ERRANDS_MS, is_busy)?;
        if cure.contains("stop its servers") {
            stop_outsiders(world);
        }
    }

    stop_outsiders(world);
    Ok(())
}

fn stop_outsiders(world: &mut World) {
    for s in world.colleagues.as_ref().map(|all| all.outsiders(world)).unwrap_or_default() {
        world.remove(s);
    }
}

/// A shard of the cluster that is joining or leaving, although the verdict has shown none.
fn hidden_intent(world: &World) -> Option<String> {
    let is_under_way = |s: &usize| world.running(*s).is_some_and(|core| core.shard_intent() != ShardIntent::Staying);
    (0..world.machine_count()).find(is_under_way).map(|s| format!("the shard of server {s} is still under way"))
}

fn recover(world: &mut World) -> Result<(), Violation> {
    let (aftermath_ms, agreement_ms) = (aftermath_ms(&world.plan), agreement_ms(&world.plan));
    world.stage.heal_network();
    world.stage.servers.iter_mut().filter_map(|server| server.process.as_mut()).for_each(|p| p.disarm_faults());
    wait(world, CONVERSION_MS, |world| Some(world.converter.as_ref()?.complaint()))?;
    wait(world, aftermath_ms, unsettled)?;
    if world.colleagues.is_some() {
        finish_errands(world)?;
    }
    if is_stranded(world) {
        return world.run_for(world.plan.node_timeout);
    }
    tidy_up(world)?;
    if wait(world, aftermath_ms, disagreement).is_err() {
        tidy_up(world)?;
        world.operate(|operator, world| operator.cover_moved_slots(world))?;
    }
    wait(world, agreement_ms, disagreement)?;
    world.load = Load::Probing([true; KEYS]);
    world.rush();
    let unrest = |world: &World| {
        unwritten_key(world)
            .or_else(|| lagging_replica(world))
            .or_else(|| disagreement(world))
            .or_else(|| leaderless_shard(world))
            .or_else(|| misplacement(world))
            .or_else(|| endless_job(world))
            .or_else(|| outsiders::intrusion(world))
            .or_else(|| hidden_intent(world))
    };
    wait(world, aftermath_ms + agreement_ms, unrest)?;
    world.stage.check.counts.recoveries += u64::from(world.plan.stage.voters > 0 && !is_stranded(world));
    Ok(())
}

/// Runs a plan, and says how much has happened.
///
/// # Errors
/// What was wrong first.
pub fn run(plan: &Plan, verbose: bool) -> Result<(Outcome, Counts), Violation> {
    let world = &mut World::new(plan, verbose);
    world.run_for(plan.stage.heal_at)?;
    let result = recover(world);
    for (s, process) in world.stage.processes().filter(|_| verbose) {
        let view = world.running(s).map(cluster::Cluster::file_text).unwrap_or_default();
        eprintln!("server {s} has {:?}, {:?}\n{view}", process.store.values, process.report());
    }
    result?;
    let (stage, at) = (&world.stage, world.time());
    if world.keeps_acknowledged() {
        world.owed.judge(&stage.check.nodes.trails, &stage.check.history).map_err(|what| Violation { at, what })?;
    }
    Ok((
        Outcome { trace: stage.trace, steps: stage.steps, agreed_after_ms: at - plan.stage.heal_at },
        stage.check.counts,
    ))
}
