//! A commit quorum, by hand and from `rekindle init`.

use super::writes::{Writes, through};
use crate::support::groups::shop::Shop;
use crate::support::groups::voters::Voters;
use crate::support::{PATIENCE, wait_until};

const PLAIN: &[&str] = &["--no-tls"];

/// A group from `rekindle init` that has acknowledged some writes.
fn written(flags: &[&str]) -> (Shop, Writes) {
    let shop = Shop::founded(3, flags);
    let mut writes = Writes::to_key("list");
    writes.add(through(&shop, 0));
    (shop, writes)
}

/// Checks that each machine has the writes in its own memory, and that the group could bear the next failure.
#[track_caller]
fn expect_whole(shop: &Shop, writes: &Writes) {
    for machine in 0..3 {
        writes.expect_kept(|words: &[&str]| shop.ask(machine, words));
    }
    wait_until(PATIENCE, || shop.info(shop.primary(), "quorum_survives_primary_loss") == "1");
}

#[test]
fn an_application_writes_through_the_old_primary_while_the_operator_moves_the_role() {
    let (shop, mut writes) = written(&[]);
    let old = shop.primary();
    let successor = (old + 1) % 3;

    let mut failover = shop.spawn(&["group", "failover", &shop.host(successor)]);
    wait_until(3 * PATIENCE, || {
        writes.try_add(through(&shop, old));
        failover.has_ended()
    });
    failover.finish().expect(0, &["is the primary now"]);
    assert_eq!(shop.primary(), successor);

    writes.add(through(&shop, old));
    expect_whole(&shop, &writes);
}

#[test]
fn a_primary_that_is_told_to_stop_hands_over_first() {
    let (mut shop, mut writes) = written(PLAIN);
    let old = shop.primary();

    shop.terminate(old);
    writes.add(through(&shop, (old + 1) % 3));
    assert_eq!(shop.wait_for_exit(old), Some(0));
    shop.expect_log(old, "Handing over");
    writes.add(through(&shop, (old + 2) % 3));

    shop.start(&[old]);
    expect_whole(&shop, &writes);
}

#[test]
fn the_voters_replace_a_killed_primary_which_returns_as_a_voter() {
    let (mut shop, mut writes) = written(&[]);
    let old = shop.primary();
    let id = shop.info(old, "quorum_id");

    shop.kill(old);
    shop.use_default_timers();
    writes.add(through(&shop, (old + 1) % 3));
    writes.add(through(&shop, (old + 2) % 3));

    shop.start(&[old]);
    expect_whole(&shop, &writes);
    assert_eq!(shop.info(old, "quorum_id"), id);
}

#[test]
fn a_primary_that_loses_its_disk_is_replaced_and_gets_the_data_back() {
    let (mut shop, mut writes) = written(PLAIN);
    let old = shop.primary();

    shop.lose_disk(old);
    shop.use_default_timers();
    writes.add(through(&shop, (old + 1) % 3));

    shop.start(&[old]);
    expect_whole(&shop, &writes);
}

#[test]
fn a_group_whose_machines_are_all_killed_elects_a_primary_with_every_write() {
    let (mut shop, mut writes) = written(PLAIN);

    for machine in 0..3 {
        shop.kill(machine);
    }
    shop.use_default_timers();
    shop.start_all();

    writes.add(through(&shop, 1));
    expect_whole(&shop, &writes);
}

#[test]
fn a_candidate_that_is_behind_fetches_what_was_acknowledged() {
    let mut group = Voters::start(&[]);
    group.0[2].ok(&["REPLICAOF", "127.0.0.1", &crate::support::free_port().to_string()]);
    group.0[0].ok(&["SET", "k", "v"]);
    group.0[0].kill();
    assert_eq!(group.0[2].int(&["EXISTS", "k"]), 0);
    group.0[2].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait_for(2, "leading");
    assert_eq!(group.0[2].text(&["GET", "k"]), "v");
    assert_eq!(group.0[1].info("master_port"), group.0[2].port.to_string());
}

#[test]
fn the_voters_replace_a_dead_primary_by_priority_and_a_replica_that_does_not_vote_finds_the_winner() {
    let mut group = Voters::start(&[]);
    group.add(&["--replica-votes", "no"]);
    group.0[1].ok(&["CONFIG", "SET", "replica-priority", "0"]);
    group.0[0].ok(&["SET", "k", "v"]);
    group.wait_for(3, "following");
    group.0[0].kill();
    for server in &group.0[1..] {
        server.ok(&["CONFIG", "SET", "quorum-failover-after", "500"]);
    }
    group.wait(|| group.0[2].client().try_call(&["APPEND", "k", ""]).is_ok_and(|reply| reply == resp::Value::Int(1)));
    group.wait(|| group.0[3].info("master_port") == group.0[2].port.to_string());
    assert_eq!((group.0[1].number("quorum_elections"), group.0[3].number("quorum_is_voter")), (0, 0));
}
