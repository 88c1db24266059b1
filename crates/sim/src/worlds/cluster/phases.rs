//! A run: the cluster forms, faults strike while nothing wrong may happen, and after the healing all views must agree.

use super::check::disagreement;
use super::operator::Operator;
use super::plan::{Fault, FaultKind, Plan};
use super::streams::misplacement;
use super::world::World;
use crate::Time;
use crate::Violation;
use crate::explore::Outcome;
use base::slots::SLOTS;

/// How a violation of liveness begins.
pub const NO_AGREEMENT: &str = "no agreement";
/// How often the views are compared.
const LOOK_MS: Time = 100;

fn await_agreement(world: &mut World, limit: Time) -> Result<(), Violation> {
    let end = world.now + limit;
    while let Some(reason) = disagreement(&world.machines) {
        if world.now >= end {
            for (at, core) in world.machines.iter().enumerate().filter_map(|(at, machine)| Some((at, machine.core()?)))
            {
                world.say(at, format_args!("has this view:\n{}", core.file_text()));
            }
            return Err(Violation { at: world.now, what: format!("{NO_AGREEMENT}: {reason}") });
        }
        world.run_for(LOOK_MS)?;
    }
    Ok(())
}

/// Waits until the views agree, no job runs, and the keys are where they belong.
///
/// # Errors
/// The first violation, or what is still wrong at the limit.
pub fn await_rest(world: &mut World, limit: Time) -> Result<(), Violation> {
    let end = world.now + limit;
    loop {
        await_agreement(world, end.saturating_sub(world.now))?;
        match misplacement(world) {
            None => return Ok(()),
            Some(what) if world.now >= end => return Err(Violation { at: world.now, what }),
            Some(_) => world.run_for(LOOK_MS)?,
        }
    }
}

/// Builds the plan's cluster as `redis-cli --cluster create` does, and waits until every replica has data.
///
/// # Errors
/// The first violation.
pub fn form(plan: &Plan, verbose: bool) -> Result<World, Violation> {
    let mut world = World::new(plan, verbose);
    let (count, limit) = (plan.shards + plan.replicas, 20 * plan.node_timeout);
    let share = if plan.has_tiny_shard { (SLOTS - 1) / (plan.shards - 1) } else { SLOTS / plan.shards };
    let first_of = |shard: usize| match plan.shards - shard {
        0 => SLOTS,
        1 if plan.has_tiny_shard => SLOTS - 1,
        _ => shard * share,
    };
    for at in 0..count {
        world.add_machine();
        if at < plan.shards {
            world.command(at, &format!("ADDSLOTSRANGE {} {}", first_of(at), first_of(at + 1) - 1))?;
        }
        if !plan.starts_colliding {
            world.command(at, &format!("SET-CONFIG-EPOCH {}", at + 1))?;
        }
    }
    for at in 1..count {
        world.command(at, &format!("MEET {} 6379", world.machines[0].ip))?;
    }
    await_agreement(&mut world, limit)?;
    for at in plan.shards..count {
        world.command(at, &format!("REPLICATE {}", world.id(at % plan.shards)))?;
    }
    world.run_until(limit, |world| world.machines.iter().all(|machine| !machine.writes.is_empty()))?;
    await_agreement(&mut world, limit)?;
    if plan.has_keys {
        world.ledger.slots =
            (0..plan.shards).flat_map(|shard| [0, 1].map(|at| (first_of(shard) + at) as u16)).collect();
        world.ledger.shards = plan.shards;
    }
    if plan.has_groups {
        super::groups::found(&mut world);
    }
    Ok(world)
}

/// Injects a fault that needs no operator.
pub(super) fn strike(world: &mut World, target: usize, kind: FaultKind) {
    inject(world, &mut Operator::default(), Fault { at: 0, target, kind });
}

/// Returns when the fault is over.
fn inject(world: &mut World, operator: &mut Operator, fault: Fault) -> Time {
    let (now, at) = (world.now, fault.target % world.machines.len());
    world.say(at, format_args!("FAULT {:?}", fault.kind));
    match fault.kind {
        FaultKind::Crash { down, is_silent, loses_data, moves } => {
            world.crash(at, is_silent);
            if loses_data {
                world.machines[at].writes.clear();
            }
            // Nodes that all move find each other only by name.
            if moves && (at != 0 || world.has_names()) {
                world.machines[at].ip = world.new_ip();
            }
            world.start_later(at, down);
        }
        FaultKind::CrashInSave => world.machines[at].crashes_in_save = true,
        FaultKind::CrashAfterVote => world.machines.iter_mut().for_each(|machine| machine.crashes_after_vote = true),
        FaultKind::Freeze(time) => world.freeze(at, time),
        FaultKind::Partition(side, time) => {
            let side = side | 1 << at;
            world.net.cut(side, !side, now + time);
            world.net.cut(!side, side, now + time);
        }
        FaultKind::OneWay(deaf, time) => world.net.cut(1 << at, deaf, now + time),
        FaultKind::Loss(time) => world.net.lossy_until = now + time,
        FaultKind::BadDisk(time) => world.break_disk(at, time),
        FaultKind::SlowDisk(time) => world.machines[at].disk_is_slow_until = now + time,
        FaultKind::Failover(mode) => operator.fail_over(world, at, mode),
        FaultKind::Reshard => _ = operator.reshard(world, fault.target, &[]),
        FaultKind::Move => {
            let slot = world.ledger.slots.get(fault.target / 10).copied();
            slot.and_then(|slot| operator.move_slot(world, fault.target, slot));
        }
        FaultKind::CancelMoves => _ = world.send(at, "CANCELSLOTMIGRATIONS"),
        FaultKind::Add => _ = operator.add(world, at),
        FaultKind::Remove => _ = operator.remove(world, at),
        FaultKind::Bump => _ = world.send(at, "BUMPEPOCH"),
    }
    now + duration(fault.kind)
}

fn duration(kind: FaultKind) -> Time {
    use FaultKind::*;
    match kind {
        Crash { down: time, .. } | Freeze(time) | Partition(_, time) | OneWay(_, time) => time,
        Loss(time) | BadDisk(time) | SlowDisk(time) => time,
        CrashInSave | CrashAfterVote | Failover(_) | Reshard | Move | CancelMoves | Add | Remove | Bump => 0,
    }
}

fn run_with(world: &mut World, operator: &mut Operator, end: Time) -> Result<(), Violation> {
    while world.now < end {
        operator.go_on(world);
        world.run_for(if operator.is_busy() { 1 } else { end - world.now })?;
    }
    Ok(())
}

/// Runs a plan.
///
/// # Errors
/// The first violation.
pub fn run(plan: &Plan, verbose: bool) -> Result<Outcome, Violation> {
    let (world, operator) = (&mut form(plan, verbose)?, &mut Operator::default());
    let (formed_at, mut healed_at) = (world.now, world.now);
    for &fault in &plan.faults {
        run_with(world, operator, formed_at + fault.at)?;
        healed_at = healed_at.max(inject(world, operator, fault));
    }
    run_with(world, operator, healed_at + plan.node_timeout)?;
    for machine in &mut world.machines {
        (machine.crashes_in_save, machine.crashes_after_vote) = (false, false);
    }
    // A last crash, slow save or retry of a save ends within this time.
    world.run_for(1100)?;
    operator.finish(world)?;
    if await_agreement(world, 3 * plan.node_timeout).is_err() {
        operator.finish(world)?;
        operator.cover_moved_slots(world)?;
    }
    // The pause of a manual failover lasts up to 6 s, and a lost election costs two node timeouts.
    await_rest(world, 6000 + 5 * plan.node_timeout)?;
    Ok(Outcome { trace: world.trace, steps: world.steps, agreed_after_ms: world.now - healed_at })
}
