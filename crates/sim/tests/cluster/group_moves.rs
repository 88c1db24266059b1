//! Atomic slot migration between commit quorums.

use super::scenarios::{Verdict, ok, require, within};
use cluster::Event;
use cluster::moves::MoveEvent;
use sim::cluster::{Plan, World, await_rest, form};
use sim::{Violation, kinds};

/// How many seeds a plain `cargo test` runs.
const SEEDS: u64 = 8;
const TIMEOUT: u64 = 1000;
/// The first primaries of two shards. Slot 0 moves from one to the other.
const SOURCE: usize = 0;
const TARGET: usize = 1;

#[test]
fn random_moves_between_groups_lose_no_acknowledged_write() {
    kinds::must_hold("group-moves", 1..=SEEDS);
}

fn cluster() -> Result<World, Violation> {
    let mut world = form(&Plan { has_keys: true, has_groups: true, ..Plan::quiet(3, 6, TIMEOUT) }, true)?;
    world.run_for(200)?;
    Ok(world)
}

fn begin(world: &mut World) -> Verdict {
    ok(world, SOURCE, &format!("MIGRATESLOTS SLOTSRANGE 0 0 NODE {}", world.id(TARGET)))
}

/// When `witness` reaches a state, `victim` loses its voters and is replaced, and goes on talking to the other shard.
fn depose(witness: usize, state: &str, victim: usize, owner: usize) -> Verdict {
    let world = &mut cluster()?;
    begin(world)?;
    within(world, TIMEOUT, state, |world| world.machines[witness].has_logged(&format!("in the state {state}")))?;
    world.cut(&[victim], &[victim + 3, victim + 6], 2 * TIMEOUT);
    world.run_for(2 * TIMEOUT)?;
    await_rest(world, 3 * TIMEOUT)?;
    let takes_writes = |world: &World| (owner..9).step_by(3).any(|at| world.machines[at].takes_writes_to(0));
    require(world, takes_writes(world), &format!("the shard of machine {owner} has the slot"))
}

pub fn a_target_that_cannot_commit_the_keys_gets_no_grant() -> Verdict {
    depose(SOURCE, "failover-paused", TARGET, SOURCE)
}

pub fn a_grant_that_is_not_committed_is_withdrawn_by_the_next_source() -> Verdict {
    depose(TARGET, "failover-requested", SOURCE, SOURCE)
}

pub fn the_next_target_takes_the_granted_slots() -> Verdict {
    depose(SOURCE, "failover-granted", TARGET, TARGET)
}

pub fn the_next_source_completes_a_committed_grant() -> Verdict {
    depose(TARGET, "failover-granted", SOURCE, TARGET)
}

pub fn a_move_does_not_wait_for_a_dead_voter() -> Verdict {
    let world = &mut cluster()?;
    for at in [SOURCE + 3, TARGET + 3] {
        world.crash(at, true);
    }
    begin(world)?;
    within(world, TIMEOUT / 2, "the move succeeds", |world| world.machines[SOURCE].has_logged("State: success"))?;
    for at in [SOURCE + 3, TARGET + 3] {
        world.start(at);
    }
    await_rest(world, 3 * TIMEOUT)
}

/// A slot leaves the shard, and begins to return. The winner has missed both moves, and fetches the keys at its election.
pub fn a_winner_deletes_the_keys_of_a_former_slot_when_it_hears_of_the_owner() -> Verdict {
    let world = &mut cluster()?;
    let (witness, winner) = (SOURCE + 3, SOURCE + 6);
    // Its own shard would tell it the owner in an UPDATE.
    world.handle(winner, Event::DropPackets(7));
    world.freeze(winner, TIMEOUT / 2);
    world.cut(&[winner], &[SOURCE, 1, 2, 4, 5, 7, 8], TIMEOUT * 3 / 4);

    begin(world)?;
    within(world, TIMEOUT / 4, "the move succeeds", |world| world.machines[SOURCE].has_logged("State: success"))?;
    world.handle(TARGET, Event::Move(MoveEvent::PreventPause(true)));
    ok(world, TARGET, &format!("MIGRATESLOTS SLOTSRANGE 0 0 NODE {}", world.id(SOURCE)))?;
    within(world, TIMEOUT / 4, "the keys are copied", |world| world.machines[witness].has_logged("on-primary"))?;

    world.cut_one_way(witness, winner, TIMEOUT / 2);
    world.run_for(TIMEOUT / 2)?;
    ok(world, winner, "FAILOVER FORCE")?;
    within(world, TIMEOUT, "the winner serves", |world| world.machines[winner].has_logged("Failover completed"))?;

    world.handle(winner, Event::DropPackets(-1));
    world.handle(TARGET, Event::Move(MoveEvent::PreventPause(false)));
    world.run_for(2 * TIMEOUT)?;
    await_rest(world, 3 * TIMEOUT)
}

/// The target takes a slot while it is cut off from its voters, and restarts. Its successor does not have the slot.
pub fn a_target_that_restarts_claims_no_slot_that_it_has_not_committed() -> Verdict {
    /// It has no keys, since this world cannot move keys one by one.
    const SLOT: u16 = 100;

    let world = &mut cluster()?;
    ok(world, TARGET, &format!("SETSLOT {SLOT} IMPORTING {}", world.id(SOURCE)))?;
    ok(world, SOURCE, &format!("SETSLOT {SLOT} MIGRATING {}", world.id(TARGET)))?;

    world.cut(&[TARGET], &[TARGET + 3, TARGET + 6], 2 * TIMEOUT);
    world.send(TARGET, &format!("SETSLOT {SLOT} NODE {}", world.id(TARGET)));
    world.run_for(TIMEOUT / 4)?;
    world.crash(TARGET, false);
    world.start(TARGET);
    world.run_for(4 * TIMEOUT)?;

    let source = world.core(SOURCE).myself();
    require(world, source.slots().contains(SLOT), "the source keeps the slot")
}

#[test]
fn a_source_takes_granted_slots_back_only_from_a_forgotten_shard() -> Verdict {
    let (world, lost) = (&mut cluster()?, [TARGET, TARGET + 3, TARGET + 6]);
    let ids = lost.map(|at| world.id(at));
    begin(world)?;
    within(world, TIMEOUT, "the grant", |world| world.machines[SOURCE].has_logged("in the state failover-granted"))?;
    for at in lost {
        world.crash(at, false);
    }
    for id in ids {
        world.command(SOURCE, "CANCELSLOTMIGRATIONS")?;
        world.run_for(TIMEOUT)?;
        require(world, !world.machines[SOURCE].serves_reads_of(0), "the slot stays granted")?;
        ok(world, SOURCE, &format!("FORGET {id}"))?;
    }
    ok(world, SOURCE, "CANCELSLOTMIGRATIONS")?;
    within(world, TIMEOUT, "the source takes writes", |world| world.machines[SOURCE].takes_writes_to(0))
}

mod hold {
    macro_rules! scenarios {
        ($($name:ident),* $(,)?) => {
            $(#[test]
            fn $name() {
                super::$name().unwrap();
            })*
        };
    }

    scenarios![
        a_target_that_cannot_commit_the_keys_gets_no_grant,
        a_grant_that_is_not_committed_is_withdrawn_by_the_next_source,
        the_next_target_takes_the_granted_slots,
        the_next_source_completes_a_committed_grant,
        a_move_does_not_wait_for_a_dead_voter,
        a_winner_deletes_the_keys_of_a_former_slot_when_it_hears_of_the_owner,
        a_target_that_restarts_claims_no_slot_that_it_has_not_committed,
    ];
}
