//! No subscriber, tracking client or other node hears of a write before it is committed (rule 65).

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::State;
use repl::mutants::{self, Mutant};
use sim::quorum::{
    Command, Counts, FaultKind, HEARS_OF_LOST_WRITE, Listener, Loss, NO_TIME_LIMIT_MS, Order, Persistence, Plan,
    Sentinels, run,
};

/// The client that listens. Client 0 writes.
const LISTENER: usize = 3;
/// A client that only reads.
const READER: usize = 2;
const KEY: usize = 1;

/// A group of three whose primary has a listener, which has read the key.
fn group(listener: Listener, plan: Plan) -> Verdict<Stage> {
    let mut stage = Stage::new(Plan { listeners: vec![(LISTENER, listener)], ..plan })?;
    stage.connect(LISTENER, 0);
    stage.wait(|world| world.call(LISTENER, Command::Get(KEY)).is_some())?;
    stage.run_for(20);
    Ok(stage)
}

fn plan() -> Plan {
    Plan::quiet(3, 3, ALWAYS)
}

/// Begins a script on server 0 that writes the key at once, and ends after `ms`. Returns the number of its call.
fn begin_script(stage: &mut Stage, ms: u64, limit_ms: u64) -> Verdict<u32> {
    stage.strike(0, FaultKind::EndlessScript(limit_ms), ms);
    stage.send(0, Command::Set(KEY))
}

fn hang_replicas(stage: &mut Stage) {
    for replica in [1, 2] {
        stage.strike(replica, FaultKind::HungDisk, FOR_EVER);
    }
}

/// The script ends, or is abandoned at its limit, and its write reaches no replica.
fn a_script_is_lost(listener: Listener, limit_ms: u64) -> Verdict {
    let mut stage = group(listener, plan())?;
    stage.split(&[0], &[1, 2]);
    begin_script(&mut stage, 300, limit_ms)?;
    stage.run_for(400);

    stage.kill(0, Loss::Power);
    stage.elect(1)?;
    assert_eq!(stage.ask(1, Command::Get(KEY))?, 0);
    assert_eq!(stage.heard(LISTENER), 0);
    stage.end()
}

pub fn a_subscriber_hears_nothing_of_a_lost_script() -> Verdict {
    a_script_is_lost(Listener::Subscriber, NO_TIME_LIMIT_MS)
}

pub fn the_bus_gets_no_message_before_its_commit() -> Verdict {
    let mut stage = group(Listener::Subscriber, plan())?;
    stage.split(&[0], &[1, 2]);
    stage.send(0, Command::Set(KEY))?;
    stage.send(0, Command::Publish)?;
    stage.run_for(100);
    assert_eq!(stage.finish()?.messages, 0);

    stage.heal_network();
    stage.wait(|world| world.heard(LISTENER) == 2)?;
    stage.end()
}

/// A primary whose last record ends the group becomes a replica at once, and not only after its script.
pub fn a_script_outlasts_a_primary_that_was_ending_its_group() -> Verdict {
    let mut stage = group(Listener::Subscriber, plan())?;
    stage.split(&[0], &[1, 2]);
    stage.order(0, Order::SetVoters(0));
    stage.run_for(150);
    begin_script(&mut stage, 5000, NO_TIME_LIMIT_MS)?;

    stage.elect(1)?;
    stage.heal_network();
    stage.run_for(6000);

    assert_eq!(stage.ask(1, Command::Get(KEY))?, 0);
    assert_eq!(stage.heard(LISTENER), 0);
    stage.end()
}

/// A deposed primary calls itself a primary until its script ends. A sentinel makes it a replica before that.
pub fn a_client_connects_during_a_lost_script() -> Verdict {
    let mut stage = Stage::new(Plan { sentinels: Sentinels::Ours, ..plan() })?;
    stage.run_for(3000);
    begin_script(&mut stage, 5000, NO_TIME_LIMIT_MS)?;
    stage.order(1, Order::Promote);
    stage.wait(|world| !world.is(0, State::Leading))?;

    stage.connect(READER, 0);
    stage.wait(|world| world.follows(0) == Some(1))?;
    stage.run_for(7000);

    stage.split(&[0], &[1, 2]);
    stage.write(1, KEY)?;
    stage.call(READER, Command::Get(KEY));
    stage.run_for(100);
    stage.end()
}

#[test]
fn a_client_that_has_connected_during_a_lost_script_reads_nothing_old() {
    a_client_connects_during_a_lost_script().unwrap();
}

#[test]
fn a_script_stays_unheard_after_its_server_has_become_a_replica() {
    a_script_outlasts_a_primary_that_was_ending_its_group().unwrap();
}

#[test]
fn no_listener_hears_of_a_script_that_is_lost() {
    for listener in [Listener::Subscriber, Listener::Tracker] {
        for limit_ms in [NO_TIME_LIMIT_MS, 100] {
            a_script_is_lost(listener, limit_ms).unwrap();

            let verdict = mutants::with(Mutant::QuorumScriptMessagesLeave, || a_script_is_lost(listener, limit_ms));
            assert!(verdict.unwrap_err().what.starts_with(HEARS_OF_LOST_WRITE));
        }
    }
}

/// Without a group, only `appendfsync always` promises that the write survives.
#[test]
fn the_end_of_the_group_releases_the_messages_of_a_script_unless_each_write_is_synced() {
    for (persistence, is_heard) in [(Persistence::Snapshots, true), (ALWAYS, false)] {
        let mut stage = group(Listener::Subscriber, Plan::quiet(3, 3, persistence)).unwrap();
        stage.split(&[0], &[1, 2]);
        stage.order(0, Order::SetVoters(0));
        begin_script(&mut stage, 5000, NO_TIME_LIMIT_MS).unwrap();
        stage.run_for(200);
        assert_eq!(stage.heard(LISTENER), 0);

        stage.heal_network();
        stage.wait(|world| world.is(0, State::Off)).unwrap();
        stage.run_for(200);
        assert_eq!(stage.heard(LISTENER) > 0, is_heard);
        stage.end().unwrap();
    }
}

#[test]
fn a_message_for_the_bus_waits_for_earlier_writes() {
    the_bus_gets_no_message_before_its_commit().unwrap();
}

#[test]
fn the_messages_of_a_script_that_has_ended_wait_for_its_commit() {
    let mut stage = group(Listener::Subscriber, plan()).unwrap();
    hang_replicas(&mut stage);
    begin_script(&mut stage, 200, NO_TIME_LIMIT_MS).unwrap();
    stage.run_for(500);

    assert_ne!(stage.value(0, KEY), 0);
    assert_eq!(stage.heard(LISTENER), 0);
    stage.end().unwrap();
}

#[test]
fn a_script_that_outlasts_the_timeout_costs_neither_the_quorum_nor_a_message() {
    let mut stage = group(Listener::Tracker, Plan { timeout_ms: 200, ..plan() }).unwrap();
    let number = begin_script(&mut stage, 1500, NO_TIME_LIMIT_MS).unwrap();
    stage.wait(|world| world.answer(number).is_some()).unwrap();
    stage.run_for(20);

    assert_eq!(stage.heard(LISTENER), 1);
    stage.end().unwrap();
}

#[test]
fn a_primary_that_steps_down_during_a_script_closes_its_listeners_at_once() {
    let mut stage = group(Listener::Subscriber, plan()).unwrap();
    begin_script(&mut stage, FOR_EVER, NO_TIME_LIMIT_MS).unwrap();
    stage.elect(1).unwrap();
    stage.run_for(200);

    assert_eq!(stage.call(LISTENER, Command::Get(KEY)), None);
    assert_eq!(stage.heard(LISTENER), 0);
    stage.end().unwrap();
}

fn random_plan(seed: u64) -> Plan {
    Plan::without_procedures(seed).with_listeners()
}

/// A gate that released no message would pass too.
#[test]
fn listeners_of_random_worlds_hear_of_writes_and_scripts() {
    let mut all = Counts::default();
    for seed in 1..=16 {
        all += run(&random_plan(seed), false).expect("it holds").1;
    }
    assert!(all.messages >= 50 && all.script_messages >= 3, "{all:?}");
}

#[test]
fn random_worlds_find_messages_that_leave_too_early() {
    for rule in [Mutant::QuorumScriptMessagesLeave, Mutant::QuorumBusMessagesLeave] {
        let finds = |seed| {
            let verdict = mutants::with(rule, || run(&random_plan(seed), false));
            verdict.is_err_and(|violation| violation.what.starts_with(HEARS_OF_LOST_WRITE))
        };
        assert!((1..=50).any(finds), "no seed finds {rule:?}");
    }
}
