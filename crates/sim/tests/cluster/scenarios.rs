//! Directed worlds: the times of a failover, and the rules that keep data where Redis loses it.

use cluster::{Event, Reply};
use sim::Violation;
use sim::cluster::{Plan, World, disagreement, form};

pub use sim::cluster::stage::{TIMEOUT, Verdict, require, takes_over, within};

/// Three primaries, 0 to 2, and `replicas` more machines; machine 3 is a replica of 0, and so is machine 6.
/// The world prints what happens, which the test runner shows for a test that fails.
fn cluster(replicas: usize) -> Result<World, Violation> {
    form(&Plan::quiet(3, replicas, TIMEOUT), true)
}

pub fn agree(world: &mut World) -> Verdict {
    within(world, 5 * TIMEOUT, "the views agree", |world| disagreement(&world.machines).is_none())
}

pub fn ok(world: &mut World, machine: usize, words: &str) -> Verdict {
    let reply = world.command(machine, words)?;
    require(world, matches!(reply, Reply::Status(_)), &format!("{words} succeeds: {reply:?}"))
}

fn knows(world: &World, machine: usize, other: usize) -> bool {
    world.core(machine).nodes().any(|node| node.id() == world.id(other))
}

macro_rules! scenarios {
    ($($name:ident),* $(,)?) => {
        mod hold {
            $(#[test]
            fn $name() {
                super::$name().unwrap();
            })*
        }
    };
}

scenarios![
    a_killed_primary_is_replaced_within_150_ms_of_the_node_timeout,
    shards_that_fail_together_are_replaced_together,
    the_replica_with_most_data_wins,
    a_cluster_forms_with_a_node_timeout_of_one_millisecond,
    a_minority_elects_nobody_and_stops_serving,
    a_manual_failover_waits_for_the_last_write,
    a_manual_failover_waits_for_the_first_sync,
    a_failed_manual_failover_ends_its_pause,
    only_the_first_of_two_replicas_that_ask_for_a_manual_failover_stands,
    a_voter_that_restarts_does_not_vote_again,
    a_candidate_gets_no_vote_for_slots_that_have_moved,
    open_slots_follow_the_failovers_of_both_shards,
    an_import_outlives_a_primary_that_fails_before_its_claim,
    a_replica_that_gets_the_import_after_the_claim_closes_the_slot,
    a_new_epoch_of_the_source_takes_no_imported_slot_back,
    a_slot_that_was_imported_can_move_back_at_once,
    an_importer_takes_a_released_slot_unless_a_third_node_has_it,
    a_failing_disk_costs_the_vote_but_not_the_service,
    a_collision_does_not_undo_an_election,
    a_collision_waits_for_a_failed_replica_that_may_have_won,
    a_collision_does_not_undo_the_election_of_a_former_primary,
    a_late_packet_does_not_demote_a_winner,
    a_primary_that_was_just_deposed_can_win_against_an_unheard_epoch,
    a_primary_that_gives_up_its_slots_can_follow_a_lower_epoch_at_once,
    a_primary_that_restarts_empty_stands_back,
    a_primary_that_stands_back_takes_no_slot,
    an_empty_primary_stands_back_for_a_replica_that_has_restarted_too,
    a_forgotten_node_stays_away_until_it_is_added_again,
    a_node_that_missed_the_ban_does_not_bring_a_dead_node_back,
    a_reused_address_merges_nothing,
    nodes_that_all_move_find_each_other_by_name,
    a_spare_replica_moves_to_an_orphaned_primary,
    messages_reach_all_nodes_and_shard_messages_the_shard,
];

fn a_killed_primary_is_replaced_within_150_ms_of_the_node_timeout() -> Verdict {
    for seed in 0..8 {
        let (timeout, replicas) = ([2000, 5000][seed % 2], [3, 6][seed / 2 % 2]);
        let world = &mut form(&Plan { seed: seed as u64, ..Plan::quiet(3, replicas, timeout) }, false)?;
        world.run_for(seed as u64 * 137)?;
        world.crash(0, false);
        let is_replaced = |world: &World| world.machines[3..].iter().any(|machine| machine.takes_writes());
        within(world, timeout + 150, "a replica takes writes in time", is_replaced)?;
    }
    Ok(())
}

fn shards_that_fail_together_are_replaced_together() -> Verdict {
    for seed in 0..4 {
        let world = &mut form(&Plan { seed, ..Plan::quiet(5, 5, TIMEOUT) }, true)?;
        (0..2).for_each(|machine| world.crash(machine, false));
        within(world, TIMEOUT + 600, "both are replaced", |world| (5..7).all(|at| world.machines[at].takes_writes()))?;
    }
    Ok(())
}

fn the_replica_with_most_data_wins() -> Verdict {
    for (behind, ahead) in [(3, 6), (6, 3)] {
        let world = &mut cluster(6)?;
        world.cut(&[0], &[behind], 300);
        world.run_for(299)?;
        world.crash(0, false);
        takes_over(world, ahead, TIMEOUT + 150)?;
    }
    Ok(())
}

fn a_cluster_forms_with_a_node_timeout_of_one_millisecond() -> Verdict {
    let world = &mut World::new(&Plan::quiet(2, 0, 1), true);
    let (first, second) = (world.add_machine(), world.add_machine());
    ok(world, first, "ADDSLOTSRANGE 0 16383")?;
    ok(world, first, &format!("MEET {} 6379", world.machines[second].ip))?;
    agree(world)
}

fn a_minority_elects_nobody_and_stops_serving() -> Verdict {
    let world = &mut cluster(3)?;
    world.cut(&[0, 4, 5], &[1, 2, 3], 4 * TIMEOUT);
    within(world, 2 * TIMEOUT, "the cut-off primary stops", |world| !world.machines[0].takes_writes())?;
    ok(world, 4, "FAILOVER FORCE")?;
    takes_over(world, 3, TIMEOUT)?;
    let has_won = world.run_until(TIMEOUT, |world| !world.core(4).myself().is_replica())?;
    require(world, !has_won, "one vote of three is too few")?;
    agree(world)
}

pub fn a_manual_failover_waits_for_the_last_write() -> Verdict {
    let world = &mut cluster(3)?;
    world.replicates = false;
    world.run_for(200)?;
    ok(world, 3, "FAILOVER")?;
    within(world, 10, "the primary pauses", |world| world.machines[0].is_paused())?;
    let acknowledged = world.machines[0].writes.clone();
    world.run_for(300)?;
    world.replicates = true;
    takes_over(world, 3, 300)?;
    require(world, world.machines[3].writes.starts_with(&acknowledged), "no write is lost")?;
    within(world, 10, "the pause ends", |world| !world.machines[0].is_paused())?;
    agree(world)
}

fn a_manual_failover_waits_for_the_first_sync() -> Verdict {
    let world = &mut cluster(3)?;
    world.replicates = false;
    world.crash(3, false);
    world.start(3);
    agree(world)?;
    ok(world, 3, "FAILOVER")?;
    within(world, 10, "the primary pauses", |world| world.machines[0].is_paused())?;
    // The offsets are equal although the link has never been up.
    world.machines[3].writes = world.machines[0].writes.clone();
    world.run_for(300)?;
    require(world, world.core(3).myself().is_replica(), "the replica waits")?;
    world.replicates = true;
    takes_over(world, 3, 300)
}

pub fn a_failed_manual_failover_ends_its_pause() -> Verdict {
    for (crashes, limit) in [(true, 20), (false, 5000)] {
        let world = &mut cluster(3)?;
        world.replicates = false;
        world.run_for(200)?;
        ok(world, 3, "FAILOVER")?;
        within(world, 10, "the primary pauses", |world| world.machines[0].is_paused())?;
        if crashes {
            world.crash(3, false);
        }
        within(world, limit, "the pause ends", |world| world.machines[0].takes_writes())?;
    }
    Ok(())
}

fn only_the_first_of_two_replicas_that_ask_for_a_manual_failover_stands() -> Verdict {
    let world = &mut cluster(6)?;
    world.replicates = false;
    world.run_for(200)?;
    ok(world, 3, "FAILOVER")?;
    within(world, 10, "the primary pauses", |world| world.machines[0].is_paused())?;
    ok(world, 6, "FAILOVER")?;
    world.run_for(200)?;
    world.replicates = true;
    takes_over(world, 3, 300)?;
    agree(world)?;
    require(world, !world.machines[6].has_logged("manual failover can start"), "the second replica does not stand")
}

pub fn a_voter_that_restarts_does_not_vote_again() -> Verdict {
    let world = &mut cluster(3)?;
    // Both ask in the same epoch, and machine 4 reaches the voter only after its restart.
    world.cut(&[4], &[0, 1, 3, 5], 500);
    world.cut(&[4], &[2], 80);
    ok(world, 4, "FAILOVER FORCE")?;
    ok(world, 3, "FAILOVER FORCE")?;
    takes_over(world, 3, 60)?;
    world.crash(2, false);
    world.start(2);
    within(world, 1000, "the vote is denied", |world| world.machines[2].has_logged("already voted"))?;
    agree(world)
}

pub fn a_candidate_gets_no_vote_for_slots_that_have_moved() -> Verdict {
    let world = &mut cluster(3)?;
    // The replica hears the new epoch from machine 2, but the new claim neither from the source nor from the target.
    world.cut(&[3], &[0, 1], 3 * TIMEOUT);
    let (source, target) = (world.id(0), world.id(1));
    ok(world, 1, &format!("SETSLOT 0 IMPORTING {source}"))?;
    ok(world, 1, &format!("SETSLOT 0 NODE {target}"))?;
    let epoch = world.core(1).myself().epoch();
    within(world, TIMEOUT, "the epoch spreads", |world| world.core(3).summary().current_epoch == epoch)?;
    ok(world, 3, "FAILOVER FORCE")?;
    within(world, 50, "the vote is denied", |world| world.machines[2].has_logged("with a greater epoch"))?;
    world.run_for(3 * TIMEOUT)?;
    agree(world)?;
    require(world, world.core(1).myself().slots().contains(0), "the slot stays at its target")
}

/// A cluster in which slot 0 moves from the shard of machines 0 and 3 to that of 1 and 4.
fn cluster_with_open_slot() -> Result<World, Violation> {
    let mut world = cluster(3)?;
    for (primary, action, peer) in [(1, "IMPORTING", 0), (0, "MIGRATING", 1)] {
        let words = format!("SETSLOT 0 {action} {}", world.id(peer));
        world.stream(primary + 3, &words);
        ok(&mut world, primary, &words)?;
    }
    Ok(world)
}

/// Whether these machines, each with its primary first, have slot 0 open towards the other shard's primary.
fn is_moving(world: &World, sources: &[usize], targets: &[usize]) -> bool {
    sources.iter().all(|&at| world.core(at).migrating().eq([(0, world.id(targets[0]))]))
        && targets.iter().all(|&at| world.core(at).importing().eq([(0, world.id(sources[0]))]))
}

fn open_slots_follow_the_failovers_of_both_shards() -> Verdict {
    let world = &mut cluster_with_open_slot()?;
    ok(world, 4, "FAILOVER")?;
    within(world, TIMEOUT, "the move has a new target", |world| is_moving(world, &[0, 3], &[4, 1]))?;
    world.crash(0, false);
    takes_over(world, 3, 2 * TIMEOUT)?;
    world.start(0);
    agree(world)?;
    require(world, is_moving(world, &[3, 0], &[4, 1]), "the move has a new source")?;
    let words = format!("SETSLOT 0 NODE {}", world.id(4));
    world.stream(1, &words);
    ok(world, 4, &words)?;
    let is_closed = |world: &World| (0..6).all(|at| world.core(at).open_slots().is_empty());
    within(world, TIMEOUT, "the claim closes the slot everywhere", is_closed)
}

fn a_replica_that_gets_the_import_after_the_claim_closes_the_slot() -> Verdict {
    for is_promoted in [false, true] {
        let world = &mut cluster_with_open_slot()?;
        ok(world, 0, &format!("SETSLOT 0 NODE {}", world.id(1)))?;
        within(world, TIMEOUT, "the replica hears the claim", |world| world.core(4).open_slots().is_empty())?;

        world.stream(4, &format!("SETSLOT 0 IMPORTING {}", world.id(0)));
        if is_promoted {
            world.crash(1, false);
            takes_over(world, 4, 2 * TIMEOUT)?;
        }
        within(world, TIMEOUT, "the slot closes", |world| world.core(4).open_slots().is_empty())?;
    }
    Ok(())
}

fn an_import_outlives_a_primary_that_fails_before_its_claim() -> Verdict {
    let world = &mut cluster_with_open_slot()?;
    world.stream(4, &format!("SETSLOT 0 NODE {}", world.id(1)));
    world.crash(1, false);
    takes_over(world, 4, 2 * TIMEOUT)?;
    within(world, TIMEOUT, "the move goes on", |world| is_moving(world, &[0, 3], &[4]))
}

fn has_slot(world: &World, machine: usize) -> bool {
    world.core(machine).myself().slots().contains(0)
}

pub fn a_new_epoch_of_the_source_takes_no_imported_slot_back() -> Verdict {
    for (machine, words) in [(0, "BUMPEPOCH"), (3, "FAILOVER TAKEOVER")] {
        let world = &mut cluster_with_open_slot()?;
        // The source's shard hears of the target's epoch, and the claim is lost.
        ok(world, 1, "BUMPEPOCH")?;
        agree(world)?;
        world.cut(&[1, 4], &[0, 2, 3, 5], TIMEOUT / 4);
        ok(world, 1, &format!("SETSLOT 0 NODE {}", world.id(1)))?;
        ok(world, machine, words)?;
        let is_lost = world.run_until(2 * TIMEOUT, |world| !has_slot(world, 1))?;
        require(world, !is_lost, "the target keeps the slot")?;
        agree(world)?;
    }
    Ok(())
}

/// The source yields the slot, but its replica has not heard of that, and then takes over.
#[test]
pub fn a_late_winner_takes_no_imported_slot_back() -> Verdict {
    let world = &mut cluster_with_open_slot()?;
    ok(world, 1, "BUMPEPOCH")?;
    agree(world)?;

    world.cut(&[3], &[0, 1, 2, 4, 5], TIMEOUT * 3 / 4);
    ok(world, 1, &format!("SETSLOT 0 NODE {}", world.id(1)))?;
    within(world, TIMEOUT / 4, "the source yields", |world| !has_slot(world, 0))?;
    world.run_for(TIMEOUT * 5 / 8)?;
    ok(world, 3, "FAILOVER TAKEOVER")?;

    let is_lost = world.run_until(2 * TIMEOUT, |world| !has_slot(world, 1))?;
    require(world, !is_lost, "the target keeps the slot")?;
    agree(world)
}

fn a_slot_that_was_imported_can_move_back_at_once() -> Verdict {
    let world = &mut cluster_with_open_slot()?;
    let (source, target) = (world.id(0), world.id(1));
    // The target never hears a header of the source that lacks the slot.
    world.handle(1, Event::DropPackets(-2));
    ok(world, 1, &format!("SETSLOT 0 NODE {target}"))?;
    within(world, TIMEOUT / 4, "the source yields", |world| !has_slot(world, 0))?;
    ok(world, 0, &format!("SETSLOT 0 IMPORTING {target}"))?;
    ok(world, 1, &format!("SETSLOT 0 MIGRATING {source}"))?;
    ok(world, 0, &format!("SETSLOT 0 NODE {source}"))?;
    world.run_for(50)?;
    world.handle(1, Event::DropPackets(-1));
    agree(world)?;
    require(world, has_slot(world, 0), "the slot is back")
}

fn an_importer_takes_a_released_slot_unless_a_third_node_has_it() -> Verdict {
    for heir in [1, 2] {
        let world = &mut cluster_with_open_slot()?;
        // The importer hears the source's release long before a claim.
        world.cut(&[1, 4], &[2, 5], TIMEOUT / 4);
        let words = format!("SETSLOT 0 NODE {}", world.id(heir));
        if heir == 2 {
            ok(world, heir, &words)?;
        }
        ok(world, 0, &words)?;
        world.run_for(TIMEOUT)?;
        agree(world)?;
        require(world, has_slot(world, heir), "the slot is where the source has put it")?;
    }
    Ok(())
}

#[test]
fn an_importer_takes_only_a_slot_that_its_source_has_left_to_it() -> Verdict {
    let cases = [
        (&["DELSLOTS 0", "ADDSLOTS 0", "BUMPEPOCH"][..], false),
        (&["DELSLOTS 0"], false),
        (&["SETSLOT 0 NODE <target>", "SETSLOT 0 NODE <source>", "BUMPEPOCH"], false),
        (&["SETSLOT 0 NODE <target>"], true),
    ];
    for (lines, is_taken) in cases {
        let world = &mut cluster_with_open_slot()?;
        for line in lines {
            let line = line.replace("<source>", world.id(0).as_str()).replace("<target>", world.id(1).as_str());
            world.transact(0, &[&line]);
        }
        world.run_for(TIMEOUT)?;

        require(world, has_slot(world, 1) == is_taken, "the importer takes only a slot that is handed over")?;
        require(world, (world.core(1).importing().count() == 0) == is_taken, "any other import stays open")?;
    }
    Ok(())
}

/// `--cluster fix` of Redis tells the owner only after this transaction.
#[test]
fn a_slot_with_keys_that_is_taken_by_hand_is_claimed_only_with_the_pings() -> Verdict {
    for has_key in [false, true] {
        let world = &mut cluster(3)?;
        if has_key {
            world.add_key(1, 0);
        }
        world.transact(1, &["DELSLOTS 0", "ADDSLOTS 0", "BUMPEPOCH"]);

        let knows = |world: &World, at: usize| {
            world.core(at).nodes().any(|node| node.id() == world.id(1) && node.slots().contains(0))
        };
        within(world, 50, "the replica is told at once", |world| knows(world, 4))?;
        world.run_for(5)?;
        let all_know = (0..6).all(|at| knows(world, at));
        require(world, all_know != has_key, "only a slot without keys is announced to all")?;
        within(world, TIMEOUT, "the owner yields", |world| !has_slot(world, 0))?;
    }
    Ok(())
}

fn a_failing_disk_costs_the_vote_but_not_the_service() -> Verdict {
    let world = &mut cluster(3)?;
    world.break_disk(1, 3 * TIMEOUT);
    world.cut(&[0], &[3], 3 * TIMEOUT);
    ok(world, 3, "FAILOVER FORCE")?;
    let is_disturbed = |world: &World| !world.machines[1].takes_writes() || !world.core(3).myself().is_replica();
    let was_disturbed = world.run_until(3 * TIMEOUT - 10, is_disturbed)?;
    require(world, !was_disturbed && world.machines[1].has_logged("Cannot save"), "the node serves and does not vote")?;
    require(world, !world.machines[2].has_logged("possibly failing"), "the node stays in touch")?;
    agree(world)
}

pub fn a_collision_does_not_undo_an_election() -> Verdict {
    // The old primary resolves the collision if it has the smaller id, which it has in about half of the worlds.
    let plans = (0..).map(|seed| form(&Plan { seed, ..Plan::quiet(3, 3, TIMEOUT) }, true).unwrap());
    let world = &mut plans.into_iter().find(|world| world.id(0) < world.id(1)).unwrap();
    world.cut(&[0], &[1, 2, 3, 4, 5], 3 * TIMEOUT);
    world.cut(&[0], &[2, 3, 4, 5], 5 * TIMEOUT);
    world.cut(&[1], &[2, 3, 4, 5], 500);
    let heals_at = world.now + 3 * TIMEOUT;
    // Both take the next epoch, and a later one elects the replica.
    ok(world, 0, "BUMPEPOCH")?;
    ok(world, 1, "BUMPEPOCH")?;
    require(world, world.core(0).myself().epoch() == world.core(1).myself().epoch(), "the epochs collide")?;
    takes_over(world, 3, 3 * TIMEOUT - 100)?;
    // Machine 1 is the first that the old primary hears again. It shows the election's epoch, but its UPDATE (type 7) is lost.
    world.handle(0, Event::DropPackets(-2));
    world.run_for(heals_at + 100 - world.now)?;
    world.handle(0, Event::DropPackets(7));
    let acknowledged = world.machines[3].writes.clone();
    let is_undone = world.run_until(4 * TIMEOUT, |world| world.core(3).myself().is_replica())?;
    require(world, !is_undone && world.machines[3].writes.starts_with(&acknowledged), "the winner stays")?;
    world.handle(0, Event::DropPackets(-1));
    agree(world)
}

pub fn a_collision_waits_for_a_failed_replica_that_may_have_won() -> Verdict {
    let plans = (0..).map(|seed| form(&Plan { seed, ..Plan::quiet(3, 3, TIMEOUT) }, true).unwrap());
    let with_newcomer = plans.map(|mut world| (world.add_machine(), world));
    let (new, world) = &mut with_newcomer.into_iter().find(|(new, world)| world.id(0) < world.id(*new)).unwrap();
    // The primary hears no request for votes, and nobody hears the winner's claim.
    world.cut(&[3], &[0], 5 * TIMEOUT);
    ok(world, 3, "FAILOVER FORCE")?;
    within(world, TIMEOUT, "the replica wins", |world| world.machines[3].has_logged("Failover election won"))?;
    world.cut(&[3], &[0, 1, 2, 4, 5, *new], 5 * TIMEOUT);
    let has_failed = |world: &World| world.core(0).nodes().any(|node| node.id() == world.id(3) && node.is_failed());
    within(world, 2 * TIMEOUT, "the winner is marked as failed", has_failed)?;
    ok(world, *new, &format!("SET-CONFIG-EPOCH {}", world.core(0).myself().epoch()))?;
    ok(world, *new, &format!("MEET {} 6379", world.machines[0].ip))?;
    let is_undone = world.run_until(6 * TIMEOUT, |world| world.core(3).myself().is_replica())?;
    require(world, !is_undone, "the winner stays")?;
    agree(world)
}

pub fn a_late_packet_does_not_demote_a_winner() -> Verdict {
    let world = &mut cluster(3)?;
    // The replica's last PING waits on a link that it closes before its election.
    world.freeze(0, 3 * TIMEOUT);
    takes_over(world, 3, 2 * TIMEOUT)?;
    let heals_at = world.now + 4 * TIMEOUT;
    world.cut(&[0], &[3], 4 * TIMEOUT);
    within(world, 2 * TIMEOUT, "the old primary follows", |world| world.core(0).myself().is_replica())?;

    world.run_for(heals_at - world.now - 100)?;
    world.crash(3, false);
    takes_over(world, 0, 3 * TIMEOUT)
}

fn a_primary_that_gives_up_its_slots_can_follow_a_lower_epoch_at_once() -> Verdict {
    let world = &mut cluster(0)?;
    require(world, world.core(0).myself().epoch() < world.core(2).myself().epoch(), "the epoch is lower")?;
    ok(world, 2, "FLUSHSLOTS")?;
    ok(world, 2, &format!("REPLICATE {}", world.id(0)))?;

    let knows_role = |world: &World, at| world.core(at).nodes().any(|node| node.primary() == Some(world.id(0)));
    within(world, 50, "all know the new role", |world| (0..3).all(|at| knows_role(world, at)))
}

/// A cluster in which one machine has a smaller id than another, and so resolves their collisions.
fn cluster_with_order(smaller: usize, greater: usize) -> World {
    let mut worlds = (0..).map(|seed| form(&Plan { seed, ..Plan::quiet(3, 3, TIMEOUT) }, true).unwrap());
    worlds.find(|world| world.id(smaller) < world.id(greater)).unwrap()
}

fn a_primary_that_was_just_deposed_can_win_against_an_unheard_epoch() -> Verdict {
    let world = &mut cluster_with_order(3, 0);
    ok(world, 3, "FAILOVER")?;
    takes_over(world, 3, TIMEOUT / 4)?;
    ok(world, 1, "BUMPEPOCH")?;
    agree(world)?;

    world.cut(&[3], &[0, 1, 2, 4, 5], TIMEOUT / 4);
    ok(world, 3, "BUMPEPOCH")?;
    ok(world, 0, "FAILOVER FORCE")?;
    takes_over(world, 0, TIMEOUT / 8)?;
    require(world, world.core(0).myself().epoch() == world.core(3).myself().epoch(), "the epochs are equal")?;

    agree(world)?;
    require(world, world.machines[0].takes_writes(), "the winner stays")
}

fn a_collision_does_not_undo_the_election_of_a_former_primary() -> Verdict {
    let world = &mut cluster_with_order(3, 1);
    // Only the old primary hears the new one, which never learns that it has a replica.
    world.cut(&[3], &[4, 5], 900);
    for (machine, heard_after) in [(0, 900), (2, 300), (1, 400)] {
        world.cut_one_way(machine, 3, heard_after);
    }
    for machine in [1, 2] {
        world.cut_one_way(3, machine, 900);
    }
    world.send(3, "FAILOVER TAKEOVER");
    ok(world, 1, "BUMPEPOCH")?;
    within(world, 100, "the old primary follows", |world| world.core(0).myself().is_replica())?;
    require(world, world.core(1).myself().epoch() == world.core(3).myself().epoch(), "the epochs collide")?;

    ok(world, 0, "FAILOVER FORCE")?;
    takes_over(world, 0, 100)?;
    // Machine 3 hears a later epoch first, and then of the collision.
    ok(world, 2, "BUMPEPOCH")?;
    world.run_for(1000)?;
    agree(world)?;
    require(world, world.machines[0].takes_writes(), "the winner stays")
}

fn restart_empty(world: &mut World) -> Verdict {
    let copied = world.machines[3].writes.clone();
    world.crash(0, false);
    world.machines[0].writes.clear();
    world.start(0);
    takes_over(world, 3, 1000)?;
    agree(world)?;
    within(world, 500, "the old primary gets the data back", |world| world.machines[0].writes.starts_with(&copied))
}

fn a_primary_that_stands_back_takes_no_slot() -> Verdict {
    let world = &mut cluster(3)?;
    // The replica gets no majority yet.
    world.cut(&[3], &[1, 2], TIMEOUT / 2);
    world.crash(0, false);
    world.machines[0].writes.clear();
    world.start(0);
    within(world, TIMEOUT / 4, "the primary stands back", |world| world.machines[0].has_logged("standing back"))?;
    let reply = world.command(0, &format!("SETSLOT 16383 NODE {}", world.id(0)))?;
    let is_refused = matches!(reply, Reply::Error(text) if text.contains("restarted without data"));
    require(world, is_refused, "the slot is refused")?;
    takes_over(world, 3, 3 * TIMEOUT)?;
    agree(world)?;
    require(world, world.core(0).myself().is_replica(), "the shard has one primary")
}

pub fn a_primary_that_restarts_empty_stands_back() -> Verdict {
    restart_empty(&mut cluster(3)?)
}

fn an_empty_primary_stands_back_for_a_replica_that_has_restarted_too() -> Verdict {
    let world = &mut cluster(3)?;
    world.crash(3, false);
    world.start(3);
    restart_empty(world)
}

pub fn a_forgotten_node_stays_away_until_it_is_added_again() -> Verdict {
    let world = &mut cluster(3)?;
    // The packets that wait for machine 2 gossip about the node.
    world.cut(&[2], &[0, 1, 3, 4], 1500);
    world.run_for(1400)?;
    ok(world, 2, &format!("FORGET {}", world.id(5)))?;
    let is_back = world.run_until(TIMEOUT, |world| knows(world, 2, 5))?;
    require(world, !is_back, "gossip does not bring the node back")?;
    world.run_for(62_000)?;
    require(world, (0..5).all(|machine| !knows(world, machine, 5)), "the node stays away after its ban")?;
    ok(world, 5, "RESET")?;
    ok(world, 5, &format!("MEET {} 6379", world.machines[0].ip))?;
    agree(world)
}

pub fn a_node_that_missed_the_ban_does_not_bring_a_dead_node_back() -> Verdict {
    let world = &mut cluster(3)?;
    let dead = world.id(5);
    (4..6).for_each(|machine| world.crash(machine, false));
    ok(world, 0, &format!("FORGET {dead}"))?;
    world.run_for(62_000)?;
    world.crash(0, false);
    for machine in [0, 4] {
        world.start(machine);
    }
    let is_back = |world: &World| (0..4).any(|at| world.core(at).nodes().any(|node| node.id() == dead));
    let is_back = world.run_until(5 * TIMEOUT, is_back)?;
    require(world, !is_back, "the node stays away, also from a node that has restarted")
}

fn a_reused_address_merges_nothing() -> Verdict {
    let world = &mut cluster(3)?;
    let stranger = world.add_machine();
    world.crash(5, false);
    let (old, new) = (world.machines[5].ip, world.machines[stranger].ip);
    (world.machines[5].ip, world.machines[stranger].ip) = (new, old);
    within(world, TIMEOUT, "the stranger is noticed", |world| world.machines[0].has_logged("mismatching sender ID"))?;
    let has_merged = |world: &World| knows(world, 0, stranger) || world.core(stranger).summary().known_nodes > 1;
    let has_merged = world.run_until(3 * TIMEOUT, has_merged)?;
    require(world, !has_merged, "the stranger stays alone")?;
    world.crash(stranger, false);
    world.start(5);
    agree(world)
}

fn nodes_that_all_move_find_each_other_by_name() -> Verdict {
    for takes_old_addresses in [false, true] {
        let world = &mut form(&Plan { has_names: true, ..Plan::quiet(3, 3, TIMEOUT) }, true)?;
        let old: Vec<_> = world.machines.iter().map(|machine| machine.ip).collect();
        (0..6).for_each(|machine| world.crash(machine, true));
        for at in 0..6 {
            world.machines[at].ip = if takes_old_addresses { old[(at + 1) % 6] } else { world.new_ip() };
        }
        (0..6).for_each(|machine| world.start(machine));
        let is_healed = |world: &World| {
            disagreement(&world.machines).is_none() && world.machines[..3].iter().all(|machine| machine.takes_writes())
        };
        within(world, 3 * TIMEOUT, "the cluster heals with its old primaries", is_healed)?;
    }
    Ok(())
}

fn a_spare_replica_moves_to_an_orphaned_primary() -> Verdict {
    let world = &mut cluster(4)?;
    world.crash(4, false);
    let movers =
        |world: &World| [3, 6].iter().filter(|&&at| world.core(at).myself().primary() == Some(world.id(1))).count();
    within(world, TIMEOUT + 5200, "a replica moves", |world| movers(world) == 1)?;
    world.crash(5, false);
    let has_moved = world.run_until(TIMEOUT + 7000, |world| movers(world) != 1)?;
    let orphan = world.id(2);
    require(
        world,
        !has_moved && [3, 6].iter().all(|&at| world.core(at).myself().primary() != Some(orphan)),
        "last replicas stay",
    )
}

fn messages_reach_all_nodes_and_shard_messages_the_shard() -> Verdict {
    let world = &mut cluster(3)?;
    for (sharded, receivers) in [(false, &[1, 2, 3, 4, 5][..]), (true, &[3])] {
        world.handle(0, Event::Publish { sharded, channel: b"news", message: b"hello" });
        world.run_for(10)?;
        world.delivered.sort();
        let expected: Vec<_> = receivers.iter().map(|&machine| (machine, b"hello".to_vec())).collect();
        let delivered = std::mem::take(&mut world.delivered);
        require(world, delivered == expected, &format!("each receiver has the message once: {delivered:?}"))?;
    }
    Ok(())
}
