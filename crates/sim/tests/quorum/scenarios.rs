//! Orders of events that chance seldom finds. Each must hold, and `mutants.rs` shows that the public ones fail without their rule.

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::{Reads, State};
use sim::disk;
use sim::quorum::{Clocks, Command, FaultKind, Loss, Order, Persistence, Plan, Point, Sentinels, World};

fn list_length(world: &World, s: usize) -> usize {
    world.report(s).map_or(0, |report| report.voters.len())
}

fn promised(world: &World, s: usize) -> u64 {
    world.report(s).map_or(0, |report| report.promised_epoch)
}

/// A plan whose first `voters` servers become the voters.
fn with_spares(voters: u8, servers: usize) -> Plan {
    let mut plan = Plan::quiet(voters, servers, Persistence::None);
    (0..).zip(&mut plan.servers).skip(voters.into()).for_each(|(index, server)| server.priority = 200 + index);
    plan
}

/// Server 0 is cut off and does not know it, and server 1 has acknowledged a write of key 0. A client then reads that key on server 0.
fn read_on_the_old_primary(reads: Reads, meanwhile: Option<FaultKind>) -> Verdict {
    let mut stage = Stage::new(Plan { reads, ..Plan::quiet(3, 3, Persistence::None) })?;
    stage.split(&[0], &[1, 2]);
    if let Some(fault) = meanwhile {
        stage.strike(0, fault, 1500);
        stage.call(0, Command::Get(1));
    }
    stage.elect(1)?;
    stage.write(1, 0)?;
    let read = stage.call(0, Command::Get(0)).expect("its client is still connected");
    stage.run_for(2000);
    stage.finish()?;
    assert_eq!(stage.answer(read), None);
    Ok(())
}

#[test]
pub fn a_deposed_primary_confirms_no_read() -> Verdict {
    read_on_the_old_primary(Reads::Confirm, None)
}

#[test]
pub fn a_deposed_primary_tells_its_replica_no_offset() -> Verdict {
    let mut stage = Stage::new(Plan { local_readers: vec![1], ..Plan::quiet(5, 5, Persistence::None) })?;
    assert_eq!(stage.ask(1, Command::Get(0))?, stage.value(0, 0));
    stage.split(&[0, 1], &[2, 3, 4]);
    stage.elect(2)?;
    stage.write(2, 0)?;
    let read = stage.send(1, Command::Get(0))?;
    stage.run_for(2000);
    stage.finish()?;
    assert_eq!(stage.answer(read), None);
    Ok(())
}

#[test]
pub fn a_winner_waits_for_the_old_lease() -> Verdict {
    read_on_the_old_primary(Reads::Lease, None)
}

#[test]
pub fn a_lease_ends_during_a_freeze_before_the_batch() -> Verdict {
    read_on_the_old_primary(Reads::Lease, Some(FaultKind::Freeze(Point::BeforeBatch, Clocks::All)))?;
    read_on_the_old_primary(Reads::Lease, Some(FaultKind::Freeze(Point::BetweenRounds, Clocks::Boot)))
}

#[test]
pub fn a_voter_takes_no_data_from_a_replica_that_lags() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 3, Persistence::None))?;
    stage.split(&[0], &[2]);
    let value = stage.write(0, 1)?;
    stage.order(1, Order::Follow(2));
    stage.run_for(300);
    stage.kill(0, Loss::Machine);
    stage.elect(2)?;
    assert_eq!(stage.ask(2, Command::Get(1))?, value);
    stage.end()
}

#[test]
pub fn a_long_tail_of_an_old_epoch_is_behind_a_later_record() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 3, Persistence::None))?;
    stage.split(&[0], &[1, 2]);
    (0..40).for_each(|_| _ = stage.call(0, Command::Set(2)));
    stage.elect(1)?;
    let value = stage.write(1, 1)?;
    stage.kill(1, Loss::Process);
    stage.heal_network();
    stage.wait(|world| promised(world, 0) == 2)?;
    stage.elect(0)?;
    assert_eq!(stage.ask(0, Command::Get(1))?, value);
    stage.end()
}

#[test]
pub fn a_voter_that_has_only_heard_of_an_epoch_reports_its_own() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 3, Persistence::None))?;
    stage.split(&[0], &[1, 2]);
    (0..40).for_each(|_| _ = stage.call(0, Command::Set(2)));
    stage.elect(1)?;
    let value = stage.write(1, 1)?;
    stage.heal_network();
    stage.wait(|world| world.follows(0) == Some(1))?;
    stage.kill(1, Loss::Process);
    stage.elect(2)?;
    assert_eq!(stage.ask(2, Command::Get(1))?, value);
    stage.end()
}

#[test]
pub fn a_candidate_counts_the_list_that_it_has_fetched() -> Verdict {
    let mut stage = Stage::new(with_spares(3, 5))?;
    stage.split(&[2], &[0, 3, 4]);
    stage.order(0, Order::SetVoters(5));
    stage.wait(|world| list_length(world, 1) == 5)?;
    stage.split(&[1], &[0, 3, 4]);
    stage.write(0, 1)?;
    stage.order(2, Order::Promote);
    let wins = stage.run_until(2000, 10, |world| world.report(2).is_some_and(|report| report.epoch > 1));
    stage.finish()?;
    assert!(!wins && list_length(&stage, 2) == 5);
    Ok(())
}

/// Server 5 gets a majority of a stale list for the epoch that server 4 wins. It sleeps until its electors are a majority again.
#[test]
pub fn a_candidate_gives_up_when_it_fetches_a_record_of_its_epoch() -> Verdict {
    let mut stage = Stage::new(with_spares(5, 7))?;
    stage.split(&[3, 5], &[0, 1, 2, 4, 6]);
    stage.wait(|world| world.report(6).is_some_and(|report| report.is_voter))?;
    stage.split(&[5], &[3]);
    stage.repair_between(&[3], &[0, 1, 2, 4, 6]);
    let value = stage.write(0, 1)?;
    stage.wait(|world| world.value(3, 1) == value)?;
    stage.run_for(20);
    stage.split(&[1, 2, 3], &[0, 4, 6]);
    stage.repair_between(&[5], &[1, 2, 3]);
    stage.run_for(500);
    stage.order(5, Order::Promote);
    stage.wait(|world| promised(world, 5) == 2)?;
    stage.strike(5, FaultKind::Freeze(Point::BetweenRounds, Clocks::None), 8000);
    stage.elect(4)?;
    stage.repair_between(&[1, 2, 3], &[0, 4, 6]);
    stage.wait(|world| (1..4).all(|s| world.report(s).is_some_and(|report| report.epoch == 2)))?;
    stage.order(4, Order::SetVoters(3));
    stage.wait(|world| list_length(world, 4) == 4)?;
    stage.kill(0, Loss::Process);
    stage.wait(|world| list_length(world, 4) == 3)?;
    stage.wait(|world| world.report(5).is_some_and(|report| report.epoch == 2))?;
    stage.run_for(100);
    stage.end()
}

#[test]
pub fn a_voter_that_cannot_weaken_its_claim_acknowledges_nothing() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 3, ALWAYS))?;
    stage.split(&[0], &[2]);
    stage.strike(1, FaultKind::Disk(disk::Fault::ReadOnly), FOR_EVER);
    let write = stage.send(0, Command::Set(1))?;
    // A record commits with what the voters only hold.
    stage.order(0, Order::SetVoters(5));
    stage.run_for(300);
    let answer = stage.answer(write);
    stage.restart(1, Loss::Process);
    stage.run_for(100);
    stage.finish()?;
    assert_eq!(answer, None);
    Ok(())
}

#[test]
pub fn empty_servers_found_no_group_beside_the_members_of_one() -> Verdict {
    let mut stage = Stage::new(with_spares(3, 5))?;
    for s in [0, 3, 4] {
        stage.restart(s, Loss::Disk);
    }
    // The members ask first.
    stage.split(&[0], &[3, 4]);
    stage.run_for(1500);
    stage.heal_network();
    stage.run_for(5000);
    assert_eq!(stage.finish()?.foundings, 1);
    Ok(())
}

#[test]
fn a_founding_replaces_a_voter_that_is_gone() -> Verdict {
    let mut stage = Stage(World::new(with_spares(3, 4), Stage::is_verbose()));
    stage.wait(|world| list_length(world, 0) == 3)?;
    stage.kill(1, Loss::Machine);
    stage.await_leader(0)?;
    stage.wait(|world| world.report(3).is_some_and(|report| report.is_voter))?;
    stage.end()
}

/// The founder never learns that its first record has made server 1 a primary, and a voter of that one returns without its memory.
#[test]
fn a_founder_swaps_no_voter_without_a_majority() -> Verdict {
    let mut stage = Stage(World::new(Plan { saves_role: false, ..Plan::quiet(3, 3, ALWAYS) }, Stage::is_verbose()));
    stage.wait(|world| list_length(world, 0) == 3)?;
    stage.cut_off(&[1, 2], &[0]);
    stage.run_for(300);
    stage.cut_off(&[0], &[1, 2]);
    stage.elect(1)?;
    stage.write(1, 1)?;
    stage.restart(2, Loss::Disk);
    stage.split(&[1], &[2]);
    stage.repair_between(&[0], &[2]);
    stage.run_for(4000);
    stage.restart(0, Loss::Process);
    stage.run_for(2000);
    stage.end()
}

#[test]
fn a_spare_leaves_its_chain_to_fill_a_vacancy() -> Verdict {
    let mut stage = Stage::new(with_spares(3, 4))?;
    stage.order(3, Order::Follow(2));
    // The spare cannot hear the winner before its link to server 2 is up again.
    stage.split(&[3], &[1]);
    stage.elect(1)?;
    stage.run_for(1500);
    stage.heal_network();
    stage.run_for(3000);
    assert_eq!(stage.follows(3), Some(2));
    stage.kill(0, Loss::Process);
    stage.wait(|world| world.report(3).is_some_and(|report| report.is_voter))?;
    stage.end()
}

#[test]
fn a_deposed_primary_gets_the_data_of_a_winner_that_is_not_in_its_list() -> Verdict {
    let mut stage = Stage::new(with_spares(3, 4))?;
    stage.split(&[0], &[1, 2, 3]);
    stage.elect(1)?;
    stage.wait(|world| world.report(3).is_some_and(|report| report.is_voter))?;
    stage.run_for(500);
    stage.elect(3)?;
    let value = stage.write(3, 1)?;
    stage.strike(0, FaultKind::Reset, 0);
    stage.heal_network();
    stage.wait(|world| world.value(0, 1) == value)?;
    stage.end()
}

/// Two servers are too few for a group, so server 0 calls itself the primary and refuses data commands.
#[test]
fn a_primary_that_waits_for_its_group_closes_its_clients_when_it_becomes_a_replica() -> Verdict {
    for order in [Order::Follow(1), Order::Failover(Some(1))] {
        let mut stage = Stage(World::new(Plan::quiet(3, 2, Persistence::None), Stage::is_verbose()));
        stage.run_for(1500);
        stage.connect(0, 0);
        stage.run_for(20);
        assert!(stage.is(0, State::Founding));
        stage.order(0, order);
        stage.wait(|world| world.follows(0) == Some(1))?;
        stage.run_for(20);
        assert_eq!(stage.call(0, Command::Get(0)), None, "{order:?}");
    }
    Ok(())
}

/// The winner waits for the old lease for longer than `down-after-milliseconds`.
#[test]
fn sentinels_replace_no_winner_that_waits_for_the_old_lease() -> Verdict {
    for sentinels in [Sentinels::Ours, Sentinels::Unaware] {
        let mut stage = Stage::new(Plan { sentinels, down_after_ms: 300, ..Plan::quiet(3, 3, ALWAYS) })?;
        stage.run_for(3000);
        stage.strike(0, FaultKind::SentinelFailover, 0);
        stage.wait(|world| world.is(1, State::Leading) || world.is(2, State::Leading))?;
        stage.run_for(3000);
        assert_eq!(stage.finish()?.elections, 1, "{sentinels:?}");
    }
    Ok(())
}

/// Replicas acknowledge with the closed group's epoch until they get the next group's first record.
#[test]
fn the_epochs_of_a_closed_group_do_not_count_in_the_next_one() -> Verdict {
    let mut stage = Stage::new(Plan { delay_ms: (20, 20), ..with_spares(3, 4) })?;
    stage.elect(1)?;
    stage.elect(0)?;
    stage.order(0, Order::SetVoters(0));
    stage.wait(|world| (0..4).all(|s| world.is(s, State::Off)))?;
    stage.send(0, Command::Set(1))?;
    stage.order(0, Order::SetVoters(3));
    // The writes keep acknowledgements in flight.
    stage.wait(|world| {
        world.call(0, Command::Publish);
        world.is(0, State::Leading)
    })?;
    assert_eq!(stage.report(0).map(|report| report.epoch), Some(1));
    stage.run_for(500);
    stage.kill(0, Loss::Process);
    stage.elect(1)?;
    stage.wait(|world| world.follows(2) == Some(1) && world.follows(3) == Some(1))?;
    stage.end()
}

#[test]
fn a_request_without_effect_waits_only_for_its_own_keys() -> Verdict {
    let plan = Plan { has_footprints: true, reads: Reads::Lease, ..Plan::quiet(3, 3, ALWAYS) };
    for (command, waits) in [
        (Command::GetPair(0, 1), false),
        (Command::SetIfAbsent(0), false),
        (Command::GetPair(2, 0), true),
        (Command::GetPair(0, 2), true),
        (Command::SetIfAbsent(2), true),
        (Command::SetIfAbsent(1), true),
    ] {
        let mut stage = Stage::new(plan.clone())?;
        stage.split(&[0], &[1, 2]);
        stage.send(0, Command::Set(2))?;
        stage.send(0, Command::Publish)?;

        let call = stage.send(0, command)?;
        assert_eq!(stage.answer(call).is_none(), waits, "{command:?}");
        stage.end()?;
    }
    Ok(())
}
