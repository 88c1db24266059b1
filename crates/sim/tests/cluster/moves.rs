//! Atomic slot migration.

use super::scenarios::{Verdict, ok, require, within};
use cluster::moves::MoveEvent;
use cluster::{Event, Reply};
use sim::cluster::{Plan, World, await_rest, form};
use sim::{Violation, kinds};

/// How many seeds a plain `cargo test` runs.
const SEEDS: u64 = 30;
const TIMEOUT: u64 = 1000;
/// Slot 0 moves from the shard of the first two machines to that of the other two.
const SOURCE: usize = 0;
const SOURCE_REPLICA: usize = 3;
const TARGET: usize = 1;
const TARGET_REPLICA: usize = 4;

#[test]
fn random_moves_are_all_or_nothing() {
    kinds::must_hold("moves", 1..=SEEDS);
}

#[test]
fn seeds_of_past_bugs_hold() {
    kinds::must_hold("moves", super::seeds_in(include_str!("past_move_bugs.txt")));
}

fn cluster() -> Result<World, Violation> {
    let mut world = form(&Plan { has_keys: true, allows_migration: false, ..Plan::quiet(3, 3, TIMEOUT) }, true)?;
    world.run_for(200)?;
    Ok(world)
}

fn begin(world: &mut World) -> Verdict {
    ok(world, SOURCE, &format!("MIGRATESLOTS SLOTSRANGE 0 0 NODE {}", world.id(TARGET)))
}

fn has_slot(world: &World, at: usize) -> bool {
    world.machines[at].core().is_some_and(|core| core.myself().slots().contains(0))
}

fn prevent_claim(world: &mut World, prevents: bool) {
    world.handle(TARGET, Event::Move(MoveEvent::PreventFailover(prevents)));
}

/// A cluster in which the target has got the grant, and has not claimed yet.
fn granted() -> Result<World, Violation> {
    grant(cluster()?)
}

fn grant(mut world: World) -> Result<World, Violation> {
    prevent_claim(&mut world, true);
    begin(&mut world)?;
    within(&mut world, TIMEOUT, "the target gets the grant", |world| {
        world.machines[TARGET].has_logged("in the state failover-granted")
    })?;
    // The source's replica gets the last writes.
    world.run_for(200)?;
    Ok(world)
}

fn all_but(machines: &[usize]) -> Vec<usize> {
    (0..6).filter(|at| !machines.contains(at)).collect()
}

fn rest(world: &mut World) -> Verdict {
    (0..6).for_each(|at| world.start(at));
    world.run_for(5 * TIMEOUT)?;
    await_rest(world, 5 * TIMEOUT)
}

#[test]
fn moves_in_all_directions_at_once_succeed() -> Verdict {
    for seed in 1..=SEEDS / 3 {
        let plan = Plan { seed, has_keys: true, latency: 1 + seed % 4, ..Plan::quiet(3, 3, TIMEOUT) };
        let world = &mut form(&plan, true)?;
        for (from, to) in [(0, 1), (1, 0), (1, 2), (2, 0), (2, 1)] {
            let slot = world.core(from).myself().slots().iter().nth(to).expect("a shard has many slots");
            ok(world, from, &format!("MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", world.id(to)))?;
        }
        await_rest(world, 2 * TIMEOUT)?;
        for (at, count) in [(0, 3), (1, 4), (2, 3)] {
            let Reply::Array(jobs) = world.command(at, "GETSLOTMIGRATIONS")? else { panic!("the reply is a list") };
            let successes = jobs.iter().filter(|job| format!("{job:?}").contains("success")).count();
            require(world, successes == count, &format!("all jobs of machine {at} succeed with seed {seed}"))?;
        }
    }
    Ok(())
}

/// The target dies with a claim that only its replica has heard. The source's fence then races with the replica's
/// election and with its fence, and may choose the same epoch as either.
fn race_for_an_epoch(seed: u64) -> Verdict {
    let save_time = [10, 60, 120][seed as usize % 3];
    let plan =
        Plan { seed, has_keys: true, allows_migration: false, save_time, latency: 1, ..Plan::quiet(3, 3, TIMEOUT) };
    let mut world = form(&plan, false)?;
    world.run_for(200)?;

    let world = &mut grant(world)?;
    prevent_claim(world, false);
    let until = world.now + TIMEOUT;
    while !has_claim(world) && world.now < until {
        world.run_for(1)?;
    }
    require(world, has_claim(world), "the target's replica hears the claim")?;

    world.crash(TARGET, false);
    world.run_for(3 * TIMEOUT)?;
    rest(world)
}

/// Whether the target's replica knows that its primary claims the slot.
fn has_claim(world: &World) -> bool {
    world.core(TARGET_REPLICA).nodes().any(|node| node.id() == world.id(TARGET) && node.slots().contains(0))
}

#[test]
fn a_fence_wins_or_loses_for_good_against_an_election() {
    for seed in 1..=SEEDS {
        race_for_an_epoch(seed).unwrap_or_else(|violation| panic!("seed {seed}: {}", violation.what));
    }
}

pub fn a_source_that_has_granted_defeats_a_late_claim_before_it_takes_writes() -> Verdict {
    let world = &mut granted()?;
    world.cut(&[TARGET, TARGET_REPLICA], &all_but(&[TARGET, TARGET_REPLICA]), 4 * TIMEOUT);
    prevent_claim(world, false);
    within(world, 4 * TIMEOUT, "the source takes writes", |world| !world.machines[SOURCE].holds(0))?;
    rest(world)?;
    require(world, has_slot(world, SOURCE), "the source keeps the slot")
}

pub fn a_source_that_restarts_defeats_a_late_claim_before_it_takes_writes() -> Verdict {
    let world = &mut granted()?;
    world.cut(&[TARGET, TARGET_REPLICA], &all_but(&[TARGET, TARGET_REPLICA]), 4 * TIMEOUT);
    prevent_claim(world, false);
    world.crash(SOURCE, false);
    world.start(SOURCE);
    rest(world)
}

pub fn a_target_waits_for_its_replica_to_have_the_keys() -> Verdict {
    let world = &mut cluster()?;
    world.replicates = false;
    begin(world)?;
    world.run_for(TIMEOUT / 2)?;
    world.crash(TARGET, false);
    world.replicates = true;
    within(world, 5 * TIMEOUT, "the replica takes over", |world| world.machines[TARGET_REPLICA].takes_writes())?;
    rest(world)
}

pub fn a_target_tells_its_replica_of_the_claim_first() -> Verdict {
    let world = &mut granted()?;
    // Only the source could hear the claim, and the replica is elected without it.
    world.cut(&[TARGET], &all_but(&[TARGET, SOURCE, SOURCE_REPLICA]), TIMEOUT / 2);
    world.cut(&[TARGET_REPLICA], &[SOURCE, SOURCE_REPLICA], TIMEOUT / 2);
    prevent_claim(world, false);
    world.run_for(TIMEOUT / 4)?;
    require(world, has_slot(world, SOURCE), "the source keeps the keys while the target's replica knows nothing")?;
    world.crash(TARGET, false);
    rest(world)
}

pub fn a_target_takes_no_write_while_its_claim_can_lose() -> Verdict {
    let world = &mut granted()?;
    world.cut(&[TARGET, TARGET_REPLICA], &all_but(&[TARGET, TARGET_REPLICA]), 4 * TIMEOUT);
    prevent_claim(world, false);
    rest(world)
}

pub fn a_source_deletes_the_keys_only_when_its_replica_knows_the_new_owner() -> Verdict {
    let world = &mut granted()?;
    // The replica gets the replication stream, and nothing from the bus.
    world.handle(SOURCE_REPLICA, Event::DropPackets(-2));
    prevent_claim(world, false);
    within(world, TIMEOUT, "the source yields", |world| !has_slot(world, SOURCE))?;
    world.run_for(TIMEOUT / 4)?;
    world.crash(SOURCE, false);
    // TAKEOVER stands for an election among voters that have not heard the claim.
    ok(world, SOURCE_REPLICA, "FAILOVER TAKEOVER")?;
    within(world, TIMEOUT, "the replica takes over", |world| has_slot(world, SOURCE_REPLICA))?;
    world.handle(SOURCE_REPLICA, Event::DropPackets(-1));
    rest(world)
}

/// The source yields while it cannot save, and restarts. Only the source has heard the claim, so its fence wins, unless
/// a failed save has reached the disk after all.
fn forget_the_yield(seed: u64, restarts_before_claim: bool) -> Verdict {
    const THIRD: usize = 2;
    let world = &mut grant(form(&Plan { seed, has_keys: true, ..Plan::quiet(3, 0, TIMEOUT) }, false)?)?;
    world.break_disk(SOURCE, TIMEOUT / 2);
    world.cut(&[THIRD], &[SOURCE, TARGET], TIMEOUT / 2);
    prevent_claim(world, false);
    if restarts_before_claim {
        world.crash(SOURCE, false);
        world.start(SOURCE);
    }
    within(world, TIMEOUT / 4, "the source yields", |world| !has_slot(world, SOURCE))?;
    world.run_for(TIMEOUT / 8)?;

    world.cut(&[TARGET], &[SOURCE, THIRD], 6 * TIMEOUT);
    world.crash(SOURCE, false);
    world.start(SOURCE);
    world.run_for(6 * TIMEOUT)?;
    await_rest(world, 5 * TIMEOUT)
}

pub fn a_move_counts_on_no_yield_that_the_source_has_not_saved() -> Verdict {
    (1..=8).try_for_each(|seed| forget_the_yield(seed, false))
}

pub fn a_restarted_source_keeps_the_keys_until_it_has_saved_their_loss() -> Verdict {
    (1..=8).try_for_each(|seed| forget_the_yield(seed, true))
}

/// Only a third primary hears the claim. It cannot save, and restarts while the target is cut off.
fn forget_the_claim(seed: u64) -> Verdict {
    const THIRD: usize = 2;
    let world = &mut grant(form(&Plan { seed, has_keys: true, ..Plan::quiet(3, 0, TIMEOUT) }, false)?)?;
    world.break_disk(THIRD, 2 * TIMEOUT);
    world.cut(&[SOURCE], &[TARGET, THIRD], 2 * TIMEOUT);
    prevent_claim(world, false);
    world.run_for(2 * TIMEOUT - 10)?;

    world.cut(&[TARGET], &[SOURCE, THIRD], 6 * TIMEOUT);
    world.crash(THIRD, false);
    world.start(THIRD);
    world.run_for(6 * TIMEOUT)?;
    await_rest(world, 5 * TIMEOUT)
}

pub fn a_move_counts_on_no_third_primary_that_cannot_save_the_claim() -> Verdict {
    (1..=16).try_for_each(forget_the_claim)
}

/// Only the target's replica has heard the claim. It stands for election just after the source's replica.
fn elect_both_ends(seed: u64) -> Verdict {
    let plan = Plan { seed, has_keys: true, allows_migration: false, latency: 20, ..Plan::quiet(3, 3, TIMEOUT) };
    let mut world = form(&plan, false)?;
    world.run_for(200)?;

    let world = &mut grant(world)?;
    prevent_claim(world, false);
    let until = world.now + TIMEOUT;
    while !has_claim(world) && world.now < until {
        world.run_for(1)?;
    }
    require(world, has_claim(world), "the target's replica hears the claim")?;

    world.cut(&[TARGET], &all_but(&[TARGET]), TIMEOUT / 2);
    ok(world, SOURCE_REPLICA, "FAILOVER FORCE")?;
    world.run_for(20)?;
    ok(world, TARGET_REPLICA, "FAILOVER FORCE")?;
    rest(world)
}

pub fn replicas_of_both_ends_are_not_elected_with_the_same_slot() -> Verdict {
    (1..=40).try_for_each(elect_both_ends)
}

/// The same, but the target's replica hears the claim only after it has asked for votes.
fn claim_during_both_elections(seed: u64) -> Verdict {
    let plan = Plan { seed, has_keys: true, allows_migration: false, latency: 20, ..Plan::quiet(3, 3, TIMEOUT) };
    let mut world = form(&plan, false)?;
    world.run_for(200)?;

    let world = &mut grant(world)?;
    ok(world, SOURCE_REPLICA, "FAILOVER FORCE")?;
    world.run_for(20)?;
    prevent_claim(world, false);
    ok(world, TARGET_REPLICA, "FAILOVER FORCE")?;
    rest(world)
}

pub fn a_winner_takes_no_moving_slot_that_it_has_not_asked_for() -> Verdict {
    (1..=40).try_for_each(claim_during_both_elections)
}

/// The source's replica hears the claim while it saves its victory, and crashes so much later.
fn crash_after_victory(seed: u64, crash_ms: u64) -> Verdict {
    let quiet = Plan::quiet(3, 3, TIMEOUT);
    let mut world = form(&Plan { seed, has_keys: true, allows_migration: false, save_time: 120, ..quiet }, false)?;
    world.run_for(200)?;

    let world = &mut grant(world)?;
    ok(world, SOURCE_REPLICA, "FAILOVER FORCE")?;
    let until = world.now + TIMEOUT;
    while !world.machines[SOURCE_REPLICA].has_logged("Starting a failover election") && world.now < until {
        world.run_for(1)?;
    }
    prevent_claim(world, false);
    world.run_for(crash_ms)?;

    world.crash(SOURCE_REPLICA, false);
    world.start(SOURCE_REPLICA);
    rest(world)
}

pub fn a_winner_keeps_the_keys_until_it_has_saved_their_loss() -> Verdict {
    (1..=120).try_for_each(|seed| crash_after_victory(seed, 100 + 2 * seed))
}

/// Only a witness hears of the winner before that is cut off. The source deletes the keys, and then hears the witness.
pub fn a_node_without_the_moved_keys_replaces_no_winner() -> Verdict {
    const WITNESS: usize = 5;
    let world = &mut granted()?;
    ok(world, SOURCE_REPLICA, "FAILOVER FORCE")?;
    let until = world.now + TIMEOUT;
    while !world.machines[SOURCE_REPLICA].has_logged("election won") && world.now < until {
        world.run_for(1)?;
    }

    let others = all_but(&[SOURCE_REPLICA, WITNESS]);
    world.cut(&[SOURCE_REPLICA], &others, 9 * TIMEOUT);
    world.cut(&[WITNESS], &others, 3 * TIMEOUT);
    world.run_for(TIMEOUT / 8)?;
    world.cut(&[SOURCE_REPLICA], &[WITNESS], 9 * TIMEOUT);

    prevent_claim(world, false);
    within(world, TIMEOUT / 2, "the source yields", |world| !has_slot(world, SOURCE))?;
    // Otherwise the target's fence would defeat the winner.
    world.break_disk(TARGET, 4 * TIMEOUT);
    world.run_for(8 * TIMEOUT)?;
    rest(world)
}

/// The slot moves twice. The source's replica misses the second move, and stands before a voter that has missed both.
fn stand_before_stale_voter(restarts: bool, target_takes_epoch: bool) -> Verdict {
    const LAST_OWNER: usize = 2;
    const VOTER: usize = 3;
    const CANDIDATE: usize = 4;
    let world = &mut form(&Plan { has_keys: true, allows_migration: false, ..Plan::quiet(4, 1, TIMEOUT) }, true)?;
    world.run_for(200)?;

    world.cut(&[VOTER], &[SOURCE, TARGET, LAST_OWNER], 6 * TIMEOUT);
    begin(world)?;
    within(world, 2 * TIMEOUT, "the target takes writes", |world| world.machines[TARGET].takes_writes_to(0))?;
    world.run_for(TIMEOUT / 4)?;

    if restarts {
        world.crash(CANDIDATE, false);
        world.start(CANDIDATE);
        world.run_for(TIMEOUT / 2)?;
    }

    world.cut(&[CANDIDATE], &[LAST_OWNER], 4 * TIMEOUT);
    ok(world, TARGET, &format!("MIGRATESLOTS SLOTSRANGE 0 0 NODE {}", world.id(LAST_OWNER)))?;
    within(world, 2 * TIMEOUT, "the slot moves on", |world| world.machines[LAST_OWNER].takes_writes_to(0))?;
    world.run_for(TIMEOUT / 2)?;
    if target_takes_epoch {
        ok(world, TARGET, "BUMPEPOCH")?;
        world.run_for(TIMEOUT / 2)?;
    }

    ok(world, CANDIDATE, "FAILOVER FORCE")?;
    within(world, TIMEOUT, "the replica wins", |world| world.machines[CANDIDATE].has_logged("election won"))?;
    world.run_for(10 * TIMEOUT)?;
    await_rest(world, 5 * TIMEOUT)?;
    require(world, has_slot(world, LAST_OWNER), "the last owner keeps the slot")
}

pub fn an_old_claim_gives_no_moved_slot_back_to_a_candidate() -> Verdict {
    for restarts in [false, true] {
        stand_before_stale_voter(restarts, false)?;
        stand_before_stale_voter(restarts, true)?;
    }
    Ok(())
}

/// A third node is frozen during a move. It then reads the source's new claim on one link, and its old claim on the
/// other.
#[test]
pub fn an_overtaken_claim_takes_no_moved_slot_back() -> Verdict {
    kinds::Kind::named("moves").unwrap().check(77_003_361)?;
    Ok(())
}

/// A replica stands for election. Its primary does not hear the request, and the votes take longer than a move.
fn stand_unheard(world: &mut World, replica: usize, primary: usize) -> Verdict {
    // The type of a request for votes.
    world.handle(primary, Event::DropPackets(5));
    ok(world, replica, "FAILOVER FORCE")?;
    let voters: Vec<_> = (0..3).filter(|at| *at != primary).collect();
    voters.iter().for_each(|&voter| world.cut_one_way(voter, replica, TIMEOUT / 3));
    within(world, TIMEOUT / 8, "the replica gets the votes", |world| {
        voters.iter().all(|&voter| world.machines[voter].has_logged("Failover auth granted"))
    })?;
    world.run_for(10)?;
    world.handle(primary, Event::DropPackets(-1));
    Ok(())
}

pub fn a_target_takes_no_epoch_during_a_slow_election() -> Verdict {
    let world = &mut cluster()?;
    stand_unheard(world, TARGET_REPLICA, TARGET)?;
    begin(world)?;
    within(world, TIMEOUT, "the replica takes over", |world| world.machines[TARGET_REPLICA].takes_writes())?;
    require(world, !world.machines[TARGET].has_logged("for an import of slots"), "no epoch is taken")?;
    rest(world)
}

pub fn a_source_grants_nothing_during_a_slow_election() -> Verdict {
    let world = &mut cluster()?;
    stand_unheard(world, SOURCE_REPLICA, SOURCE)?;
    begin(world)?;
    within(world, TIMEOUT, "the replica takes over", |world| world.machines[SOURCE_REPLICA].takes_writes())?;
    require(world, !world.machines[SOURCE].has_logged("in the state failover-granted"), "no grant is given")?;
    rest(world)
}

pub fn a_target_defeats_a_replica_of_the_source_that_has_won_and_stalls() -> Verdict {
    let world = &mut granted()?;
    ok(world, SOURCE_REPLICA, "FAILOVER FORCE")?;
    within(world, TIMEOUT, "the replica wins", |world| world.machines[SOURCE_REPLICA].has_logged("election won"))?;
    world.freeze(SOURCE_REPLICA, 4 * TIMEOUT);
    prevent_claim(world, false);
    within(world, 3 * TIMEOUT, "the target takes writes", |world| world.machines[TARGET].takes_writes_to(0))?;
    // The winner wakes with the slot in its view, and hears nothing at first.
    world.cut(&[SOURCE_REPLICA], &all_but(&[SOURCE_REPLICA]), 4 * TIMEOUT);
    rest(world)
}

pub fn a_new_epoch_of_the_source_does_not_count_for_a_moved_slot() -> Verdict {
    let world = &mut granted()?;
    // The witness hears the source's new epoch and not the target's claim. The target hears that epoch first from the witness.
    let witness = 5;
    world.cut(&[witness], &all_but(&[witness, SOURCE]), TIMEOUT / 2);
    prevent_claim(world, false);
    within(world, TIMEOUT / 4, "the target takes writes", |world| world.machines[TARGET].takes_writes_to(0))?;
    world.cut(&[SOURCE], &all_but(&[witness, SOURCE]), TIMEOUT * 3 / 4);
    ok(world, SOURCE, "BUMPEPOCH")?;
    world.run_for(TIMEOUT / 8)?;
    world.cut(&[SOURCE], &[witness], TIMEOUT * 3 / 4);
    world.crash(witness, false);
    rest(world)
}

pub fn a_target_tells_all_its_replicas_of_the_claim_first() -> Verdict {
    let world = &mut form(&Plan { has_keys: true, allows_migration: false, ..Plan::quiet(3, 6, TIMEOUT) }, true)?;
    prevent_claim(world, true);
    begin(world)?;
    within(world, TIMEOUT, "the target gets the grant", |world| {
        world.machines[TARGET].has_logged("in the state failover-granted")
    })?;
    world.freeze(TARGET_REPLICA + 3, TIMEOUT * 7 / 8);
    prevent_claim(world, false);
    world.run_for(TIMEOUT * 3 / 4)?;
    require(world, has_slot(world, SOURCE), "the source keeps the keys while a replica of the target knows nothing")?;
    rest(world)
}

/// One side has to lose. The winner has taken writes only until it has missed the majority, while the source could
/// take them for as long as the cut lasts.
pub fn a_source_that_restarts_replaces_a_winner_that_has_failed_unheard() -> Verdict {
    let world = &mut cluster()?;
    world.handle(SOURCE, Event::Move(MoveEvent::PreventPause(true)));
    begin(world)?;
    world.run_for(200)?;
    world.crash(SOURCE, false);

    within(world, 3 * TIMEOUT, "the replica wins", |world| world.machines[SOURCE_REPLICA].has_logged("election won"))?;
    world.cut(&[SOURCE_REPLICA], &all_but(&[SOURCE_REPLICA]), 6 * TIMEOUT);
    within(world, TIMEOUT, "the winner takes writes", |world| world.machines[SOURCE_REPLICA].takes_writes_to(1))?;
    within(world, 2 * TIMEOUT, "the winner stops", |world| !world.machines[SOURCE_REPLICA].takes_writes())?;

    world.start(SOURCE);
    within(world, 3 * TIMEOUT, "the source takes writes", |world| world.machines[SOURCE].takes_writes_to(0))?;
    rest(world)?;
    require(world, has_slot(world, SOURCE), "the source keeps the slot")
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
        a_source_that_has_granted_defeats_a_late_claim_before_it_takes_writes,
        a_source_that_restarts_defeats_a_late_claim_before_it_takes_writes,
        a_source_that_restarts_replaces_a_winner_that_has_failed_unheard,
        a_source_grants_nothing_during_a_slow_election,
        a_target_takes_no_epoch_during_a_slow_election,
        a_target_defeats_a_replica_of_the_source_that_has_won_and_stalls,
        a_new_epoch_of_the_source_does_not_count_for_a_moved_slot,
        a_target_tells_all_its_replicas_of_the_claim_first,
        a_target_waits_for_its_replica_to_have_the_keys,
        a_target_tells_its_replica_of_the_claim_first,
        a_target_takes_no_write_while_its_claim_can_lose,
        a_source_deletes_the_keys_only_when_its_replica_knows_the_new_owner,
        a_move_counts_on_no_yield_that_the_source_has_not_saved,
        a_restarted_source_keeps_the_keys_until_it_has_saved_their_loss,
        a_move_counts_on_no_third_primary_that_cannot_save_the_claim,
        replicas_of_both_ends_are_not_elected_with_the_same_slot,
        a_winner_takes_no_moving_slot_that_it_has_not_asked_for,
        a_winner_keeps_the_keys_until_it_has_saved_their_loss,
        a_node_without_the_moved_keys_replaces_no_winner,
        an_old_claim_gives_no_moved_slot_back_to_a_candidate,
    ];
}
