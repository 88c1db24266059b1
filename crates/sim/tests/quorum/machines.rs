//! Servers that find their group through seeds, and machines that the operator removes.

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::State;
use sim::quorum::{FaultKind, Loss, Order, Plan, World};

fn votes(world: &World, s: usize) -> bool {
    world.report(s).is_some_and(|report| report.is_voter)
}

/// Removes a server, and waits until that is committed.
fn remove(stage: &mut Stage, leader: usize, s: usize) -> Verdict {
    let count = stage.report(leader).unwrap().removed.len();
    stage.wait(|world| {
        world.order(leader, Order::Remove(s));
        world.report(leader).is_some_and(|report| report.removed.len() > count && report.is_record_committed)
    })
}

/// No primary probes a spare, so only its seeds lead it back. They lead to the primary even if that is no seed.
#[test]
pub fn a_spare_that_has_lost_its_disk_finds_the_primary_through_its_seeds() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 5, ALWAYS).with_seeds())?;
    stage
        .expect_soon(|world| world.is(3, State::Following) && world.is(4, State::Following), "a spare stays outside")?;
    stage.kill(4, Loss::Disk);
    stage.kill(2, Loss::Power);
    stage.wait(|world| votes(world, 3))?;
    stage.elect(3)?;
    let value = stage.write(3, 1)?;
    stage.start(4);
    stage.expect_soon(|world| world.follows(4) == Some(3) && world.value(4, 1) == value, "a spare stays outside")?;
    stage.end()
}

#[test]
fn servers_with_seeds_that_have_all_lost_their_disks_found_no_group() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 3, ALWAYS).with_seeds())?;
    (0..3).for_each(|s| stage.kill(s, Loss::Disk));
    (0..3).for_each(|s| stage.start(s));
    stage.run_for(10_000);
    assert!((0..3).all(|s| stage.report(s).unwrap().group == "-"));
    stage.end()
}

#[test]
pub fn a_replica_with_seeds_that_restarts_cut_off_from_the_primary_does_not_campaign() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 3, ALWAYS).with_seeds())?;
    stage.split(&[0], &[2]);
    stage.restart(2, Loss::Process);
    stage.run_for(5000);
    stage.expect(stage.is(0, State::Leading) && stage.report(0).unwrap().epoch == 1, "the primary is deposed")?;
    stage.heal_network();
    stage.wait(|world| world.follows(2) == Some(0))?;
    stage.end()
}

#[test]
fn a_group_with_seeds_returns_after_a_power_loss_of_all() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 3, ALWAYS).with_seeds())?;
    let value = stage.write(0, 1)?;
    (0..3).for_each(|s| stage.kill(s, Loss::Power));
    // The former primary stays away.
    (1..3).for_each(|s| stage.start(s));
    stage.wait(|world| (1..3).any(|s| world.is(s, State::Leading) && world.value(s, 1) == value))?;
    stage.end()
}

#[test]
pub fn a_removed_machine_stays_out_through_failovers_and_a_lost_disk_until_it_is_admitted() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 4, ALWAYS).with_seeds())?;
    stage.wait(|world| world.is(3, State::Following))?;
    remove(&mut stage, 0, 2)?;
    stage.wait(|world| votes(world, 3))?;
    stage.elect(1)?;
    let value = stage.write(1, 1)?;
    stage.kill(0, Loss::Power);
    for loss in [Loss::Process, Loss::Disk] {
        stage.restart(2, loss);
        stage.run_for(8000);
        stage.finish()?;
        stage.expect(stage.value(2, 1) != value && !votes(&stage, 2), "it gets data although it is removed")?;
    }
    stage.order(1, Order::Admit(2));
    stage.wait(|world| votes(world, 2) && world.value(2, 1) == value)?;
    stage.end()
}

#[test]
pub fn a_removed_machine_with_all_the_data_wins_no_election() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(5, 5, ALWAYS))?;
    remove(&mut stage, 0, 4)?;
    stage.run_for(5);
    stage.kill(0, Loss::Process);
    stage.order(4, Order::Promote);
    stage.run_for(3000);
    stage.finish()?;
    stage.elect(1)?;
    stage.end()
}

/// The primary has never seen the machine's ID, so the record has only its address, which the machine does not know.
#[test]
fn a_removed_machine_behind_a_replica_gets_no_data_and_wins_no_election() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 4, ALWAYS))?;
    stage.order(3, Order::Follow(1));
    stage.run_for(3000);
    assert_eq!(stage.follows(3), Some(1));

    remove(&mut stage, 0, 3)?;
    stage.run_for(1000);
    let value = stage.write(0, 1)?;
    stage.run_for(1000);
    assert_ne!(stage.value(3, 1), value);

    stage.kill(0, Loss::Process);
    stage.order(3, Order::Promote);
    stage.run_for(3000);
    stage.finish()?;
    stage.elect(1)?;
    stage.end()
}

/// The same, but the machine has the record and is promoted before any member has refused it.
#[test]
fn a_machine_that_does_not_know_its_removed_address_gets_no_promise() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 4, ALWAYS))?;
    stage.order(3, Order::Follow(1));
    stage.run_for(3000);

    stage.order(0, Order::Remove(3));
    stage.wait(|world| world.report(3).is_some_and(|report| !report.removed.is_empty()))?;
    stage.kill(0, Loss::Process);
    stage.order(3, Order::Promote);
    stage.run_for(3000);

    stage.finish()?;
    assert!(stage.report(3).is_some_and(|report| report.counts.elections > 0 && report.counts.elections_won == 0));
    stage.elect(1)?;
    stage.end()
}

/// No voter can call the machine, so the record still lists its former ID. It does not know its own address.
#[test]
fn a_voter_that_is_removed_after_the_loss_of_its_disk_knows_itself_by_its_new_id() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 3, ALWAYS))?;
    stage.strike(2, FaultKind::Uncallable { is_silent: false }, FOR_EVER);
    stage.restart(2, Loss::Disk);
    stage.wait(|world| world.report(2).is_some_and(|report| report.can_stand))?;
    assert_eq!((votes(&stage, 2), stage.report(0).unwrap().voters.len()), (false, 3));

    stage.wait(|world| {
        world.order(0, Order::Remove(2));
        world.report(2).is_some_and(|report| !report.removed.is_empty())
    })?;
    assert!(stage.report(2).is_some_and(|report| !report.can_stand));

    stage.restart(0, Loss::Process);
    stage.order(2, Order::Promote);
    stage.run_for(3000);
    stage.finish()?;
    stage.heal_network();
    stage.end()
}

/// The same behind another replica, so that the primary has never seen the new ID.
#[test]
fn a_former_voter_with_a_new_disk_behind_a_replica_gets_no_promise() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(5, 5, ALWAYS))?;
    stage.strike(4, FaultKind::Uncallable { is_silent: false }, FOR_EVER);
    stage.restart(4, Loss::Disk);
    stage.wait(|world| world.report(4).is_some_and(|report| report.can_stand))?;
    stage.order(4, Order::Follow(1));
    stage.run_for(3000);

    stage.order(0, Order::Remove(4));
    stage.wait(|world| world.report(4).is_some_and(|report| !report.removed.is_empty()))?;
    stage.kill(0, Loss::Process);
    stage.order(4, Order::Promote);
    stage.run_for(3000);

    stage.finish()?;
    assert!(stage.report(4).is_some_and(|report| report.counts.elections > 0 && report.counts.elections_won == 0));
    stage.elect(1)?;
    stage.heal_network();
    stage.end()
}

/// The dropped voter could later be the only one that has the next epoch's data.
#[test]
fn a_primary_that_is_cut_off_with_a_spare_drops_no_voter() -> Verdict {
    let plan = Plan { replication_timeout_ms: 2000, ..Plan::quiet(3, 4, ALWAYS) };
    let mut stage = Stage::new(plan)?;
    let voters = stage.listed_servers();
    let (winner, spare) = if voters.contains(&1) { (1, 3) } else { (3, 1) };
    assert!(voters.contains(&2) && !voters.contains(&spare), "{voters:?}");

    stage.split(&[0, spare], &[winner, 2]);
    stage.elect(winner)?;
    stage.run_for(4000);
    assert_eq!(stage.report(0).unwrap().voters.len(), 3);

    stage.kill(winner, Loss::Disk);
    stage.heal_network();
    stage.run_for(500);
    stage.elect(spare)?;
    stage.end()
}

/// The record removes only the machine's address, which it does not know.
#[test]
fn force_makes_a_removed_machine_the_primary_although_its_entry_stays() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 4, ALWAYS))?;
    stage.order(3, Order::Follow(1));
    stage.run_for(3000);
    stage.order(0, Order::Remove(3));
    stage.wait(|world| world.report(3).is_some_and(|report| !report.removed.is_empty()))?;

    for voter in 0..3 {
        stage.kill(voter, Loss::Disk);
    }
    stage.run_for(2000);
    stage.order(3, Order::ForceAlone);
    stage.await_leader(3)?;
    stage.write(3, 1)?;

    assert_eq!(stage.report(3).unwrap().removed.len(), 1);
    stage.finish().map(drop)
}

/// The machine is down while it is removed, so its own record still lists it as a voter.
#[test]
fn a_machine_that_has_missed_its_removal_wins_no_election() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(5, 5, ALWAYS))?;
    stage.kill(4, Loss::Process);
    remove(&mut stage, 0, 4)?;
    stage.kill(0, Loss::Process);
    stage.start(4);
    stage.wait(|world| world.report(4).is_some())?;
    stage.order(4, Order::Promote);
    stage.run_for(5000);
    stage.finish()?;
    assert!(stage.report(4).is_some_and(|report| report.counts.elections == 1 && !report.can_stand));
    stage.elect(1)?;
    stage.end()
}

#[test]
fn a_removal_is_refused_if_it_would_end_the_majority_or_names_the_primary() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 3, ALWAYS))?;
    stage.kill(2, Loss::Power);
    // The dead voter counts as up for two more seconds.
    stage.run_for(300);
    for _ in 0..50 {
        stage.order(0, Order::Remove(0));
        stage.order(0, Order::Remove(1));
        stage.run_for(100);
    }
    assert_eq!(stage.report(0).unwrap().removed, []);
    remove(&mut stage, 0, 2)?;
    stage.order(0, Order::Remove(1));
    stage.write(0, 1)?;
    assert_eq!(stage.report(0).unwrap().voters.len(), 2);
    stage.end()
}

/// A primary that neither votes nor announces an address knows its address only from its replicas' connections.
#[test]
fn a_primary_that_has_lost_its_replicas_does_not_remove_itself() -> Verdict {
    let mut plan = Plan::quiet(3, 4, ALWAYS);
    plan.servers[3].votes = false;
    let mut stage = Stage::new(plan)?;
    stage.wait(|world| world.is(3, State::Following))?;
    stage.elect(3)?;
    stage.write(3, 1)?;
    for voter in 0..3 {
        stage.kill(voter, Loss::Process);
    }
    for _ in 0..50 {
        stage.order(3, Order::Remove(3));
        stage.run_for(10);
    }
    assert_eq!(stage.report(3).unwrap().removed, []);
    Ok(())
}

#[test]
fn force_keeps_the_removed_machines_out_and_stops_calling_those_removed_later() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 4, ALWAYS).with_seeds())?;
    stage.wait(|world| world.is(3, State::Following))?;
    remove(&mut stage, 0, 3)?;
    stage.kill(0, Loss::Power);
    stage.kill(2, Loss::Power);
    stage.run_for(3000);
    stage.order(1, Order::ForceAlone);
    stage.await_leader(1)?;
    let value = stage.write(1, 1)?;
    remove(&mut stage, 1, 0)?;
    remove(&mut stage, 1, 2)?;
    stage.run_for(6000);
    assert_ne!(stage.value(3, 1), value);
    assert_eq!(stage.report(1).unwrap().abandoned, []);
    stage.end()
}

/// Only a direct replica of the primary can take a voter's place.
#[test]
pub fn a_spare_does_not_stay_behind_the_former_primary() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 4, ALWAYS))?;
    stage.split(&[1], &[3]);
    stage.order(0, Order::Failover(Some(1)));
    stage.await_leader(1)?;
    let value = stage.write(1, 1)?;
    stage.wait(|world| world.follows(3) == Some(0) && world.value(3, 1) == value)?;
    stage.heal_network();
    stage.expect_soon(|world| world.follows(3) == Some(1), "the spare stays behind")?;
    stage.end()
}

/// The chain is the group, another product, and two of our servers.
#[test]
pub fn no_server_behind_another_product_takes_itself_for_a_member() -> Verdict {
    let mut plan = Plan::quiet(3, 6, ALWAYS);
    plan.servers[3..].iter_mut().for_each(|server| server.votes = false);
    let mut stage = Stage::new(plan)?;
    stage.disguise(3);
    for s in [4, 5] {
        stage.kill(s, Loss::Disk);
        stage.configure(s, Some(s - 1), 0);
        stage.start(s);
    }
    stage.run_for(3000);
    for primary in [1, 2] {
        stage.elect(primary)?;
        let value = stage.write(primary, 1)?;
        let has_arrived = stage.run_until(10_000, 10, |world| world.value(5, 1) == value);
        stage.expect(stage.is(4, State::Off) && stage.is(5, State::Off), "a server takes itself for a member")?;
        assert!(has_arrived && stage.follows(5) == Some(4));
    }
    stage.end()
}
