//! A primary and its replicas, whose roles an operator changes.

use super::writes::{Writes, to};
use crate::support::client::bulk;
use crate::support::data::{assert_same, fill};
use crate::support::groups::replicas::{Group, wait_for_end};
use crate::support::{PATIENCE, Product, Server, ours, wait_until};

/// A primary and its replicas, which all have data of each type.
fn filled<const COUNT: usize>() -> [Server; COUNT] {
    let servers = Group::start(Product::Ours, COUNT - 1, &[]).0;
    fill(&servers[0], 200, 7);
    for replica in &servers[1..] {
        replica.wait_for_offset_of(&servers[0]);
    }
    servers.try_into().unwrap()
}

#[test]
fn a_failover_to_any_replica_takes_one_that_has_everything() {
    let [primary, replica, stopped] = filled();
    stopped.freeze();
    primary.ok(&["SET", "k", "1"]);
    primary.ok(&["FAILOVER"]);
    wait_for_end(&primary);
    assert_eq!(replica.info("role"), "master");
    assert_eq!(primary.info("master_port"), replica.port.to_string());
    stopped.thaw();
    stopped.ok(&["REPLICAOF", "127.0.0.1", &replica.port.to_string()]);
    stopped.wait_for_offset_of(&replica);
    assert_eq!(replica.number("sync_full"), 0, "{}", replica.log());
    assert_same(&stopped, &replica);
}

#[test]
fn force_gives_the_role_away_when_the_time_is_over() {
    let [primary, replica] = filled();
    replica.freeze();
    primary.ok(&["SET", "k", "1"]);
    primary.ok(&["FAILOVER", "TO", "127.0.0.1", &replica.port.to_string(), "TIMEOUT", "100", "FORCE"]);
    wait_until(PATIENCE, || primary.info("master_failover_state") == "failover-in-progress");
    assert_eq!(primary.info("role"), "slave");
    replica.thaw();
    wait_for_end(&primary);
    primary.wait_for_link();
    assert_eq!(replica.info("role"), "master");
    primary.expect_log("time out exceeded, failing over.");
    // The kernel had the write for the replica: it has it, though it had not said so.
    assert_eq!(replica.call(&["GET", "k"]), bulk("1"));
    primary.wait_for_offset_of(&replica);
    assert_same(&primary, &replica);
}

#[test]
fn a_promoted_replica_keeps_its_own_replicas() {
    let chain = [ours(&[]), ours(&[]), ours(&[])];
    // No expiring keys: what expires after the split is a write of the old primary's own.
    for i in 0..500 {
        chain[0].ok(&["SET", &format!("key:{i}"), &"v".repeat(i)]);
    }
    chain[1].follow(&chain[0]);
    chain[2].follow(&chain[1]);
    chain[2].wait_for_offset_of(&chain[0]);
    let middle = &chain[1];
    let leaf = &chain[2];
    let full = middle.number("sync_full");
    let id = chain[0].info("master_replid");
    middle.ok(&["SLAVEOF", "NO", "ONE"]);
    assert_eq!(middle.info("role"), "master");
    assert_eq!(middle.info("master_replid2"), id);
    assert_ne!(middle.info("master_replid"), id);
    middle.ok(&["SET", "after", "1"]);
    wait_until(PATIENCE, || leaf.call(&["GET", "after"]) == bulk("1"));
    wait_until(PATIENCE, || leaf.info("master_replid") == middle.info("master_replid"));
    leaf.wait_for_offset_of(middle);
    assert_eq!(middle.number("sync_full"), full);
    assert_same(middle, leaf);
    // The old primary becomes its replica without being copied, since it has written nothing of its own.
    chain[0].follow(middle);
    chain[0].wait_for_offset_of(middle);
    assert_eq!(middle.number("sync_full"), full, "{}", middle.log());
    assert_same(middle, &chain[0]);
}

#[test]
fn a_replica_replaces_a_killed_primary_with_the_writes_that_it_has_confirmed() {
    let [mut old, successor, other] = filled();
    let mut writes = Writes::to_key("list");
    writes.add(to(&old));
    successor.wait_for_offset_of(&old);

    old.kill();
    successor.ok(&["REPLICAOF", "NO", "ONE"]);
    other.follow(&successor);
    writes.add(to(&successor));

    old.restart_with(&["--replicaof", "127.0.0.1", &successor.port.to_string()]);
    for server in [&old, &other] {
        writes.expect_kept(to(server));
        assert_same(server, &successor);
    }
}
