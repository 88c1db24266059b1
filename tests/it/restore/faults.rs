//! A restore that is interrupted, and groups whose primary changes in the middle of one.

use super::gate::Gate;
use super::{Backup, behind_lock, populate, run, uri};
use crate::support::data::contents;
use crate::support::groups::voters::Voters;
use crate::support::sentinel::{Group, NAME, Sentinel};
use crate::support::{PATIENCE, Product, Server, have, ours, products, wait_until};

/// A restore of [`two_batches`] has sent a part of its first batch after so many bytes, and a part of its second after so many.
const IN_FIRST_BATCH: usize = 20_000;
const IN_SECOND_BATCH: usize = 300_000;

/// Each database is a batch of its own. The second is a list that takes many commands, which must not run twice.
fn two_batches() -> (Server, Backup) {
    let source = ours(&[]);
    populate(&source, 1000, 1);
    let list = "redis.call('SELECT', 1) for i = 1, 20000 do redis.call('RPUSH', 'list', string.rep('x', 40) .. i) end";
    source.call(&["EVAL", list, "0"]);
    let backup = Backup::of(&source);
    (source, backup)
}

#[track_caller]
fn assert_same(source: &Server, target: &Server) {
    assert!(contents(target) == contents(source));
}

#[test]
fn an_interrupted_restore_is_repeated_without_replace_and_deletes_nothing_then() {
    let ((source, backup), target) = (two_batches(), ours(&[]));
    let gate = Gate::before(target.port, IN_SECOND_BATCH);
    let restore = backup.start(&uri(gate.port), &[]);
    gate.wait();
    drop((restore, gate));
    wait_until(PATIENCE, || target.number("connected_clients") == 1);
    behind_lock(&target, &["SET", "written-since", "1"]);
    backup.is_refused(target.port, &["--keys", "key:*"], "has an unfinished restore of all data");

    let whole = std::fs::read(&backup.path).unwrap();
    std::fs::copy(&Backup::of(&ours(&[])).path, &backup.path).unwrap();
    backup.is_refused(target.port, &[], "which has changed since");
    std::fs::write(&backup.path, whole).unwrap();
    backup.restore(target.port, &[], "repeat the unfinished restore");
    assert_eq!(target.int(&["DEL", "written-since"]), 1);
    assert_same(&source, &target);
}

#[test]
fn a_restore_fails_if_a_client_has_flushed_the_target_meanwhile() {
    let (_source, backup) = two_batches();
    for product in products() {
        let target = Server::start(product, &[]);
        let gate = Gate::before(target.port, IN_SECOND_BATCH);
        let restore = backup.start(&uri(gate.port), &[]);
        gate.wait();
        behind_lock(&target, &["FLUSHALL"]);
        gate.open();
        restore.expect(false, "was flushed meanwhile");
    }
}

#[test]
fn a_restore_goes_on_after_a_failover_and_begins_again_if_that_has_lost_writes() {
    let (source, backup) = two_batches();
    for product in products() {
        for loses_writes in [false, true] {
            let mut group = Group::start(product, 1, &[]);
            run(&group.0[0], &["SET newer 1"]);
            let gate = Gate::before(group.0[0].port, IN_FIRST_BATCH);
            let restore = backup.start(&uri(gate.port), &["--replace"]);
            gate.wait();
            if loses_writes {
                group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
            }
            gate.raise(IN_SECOND_BATCH);
            gate.wait();
            if !loses_writes {
                group.0[1].wait_for_offset_of(&group.0[0]);
            }
            group.0[0].kill();
            group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
            gate.open();
            let printed = restore.expect(true, "Restored 1001 keys");
            assert_eq!(printed.contains("Beginning again"), loses_writes, "{product:?}: {printed}");
            assert_same(&source, &group.0[1]);
        }
    }
}

#[test]
fn a_restore_begins_again_on_a_server_that_has_restarted_empty() {
    let ((source, backup), mut target) = (two_batches(), ours(&["--save", ""]));
    let gate = Gate::before(target.port, IN_SECOND_BATCH);
    let restore = backup.start(&uri(gate.port), &[]);
    gate.wait();
    target.kill();
    target.restart();
    gate.open();
    restore.expect(true, "Beginning again");
    assert_same(&source, &target);
}

#[test]
fn a_restore_gives_up_on_a_target_that_takes_no_writes() {
    let (source, target) = (ours(&[]), ours(&["--min-replicas-to-write", "1"]));
    let printed = Backup::of(&source).is_refused(target.port, &["--timeout", "1"], "NOREPLICAS");
    assert!(printed.contains("Giving up after 1 s"), "{printed}");
}

#[test]
fn a_sentinel_leads_to_the_primary_and_all_servers_have_the_data_at_the_end() {
    let (source, backup) = two_batches();
    let group = Group::start(Product::Ours, 2, &[]);
    let sentinel = Sentinel::start(Product::Ours, &group.watched(1, 600_000, ""));
    sentinel.wait_to_know(2, 0);
    run(&group.0[0], &["SET newer 1"]);
    backup.restore(sentinel.port, &["--replace", "--name", NAME], "Restored 1001 keys");
    group.0.iter().for_each(|server| assert_same(&source, server));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_commit_quorum_takes_a_restore_through_an_election() {
    let (source, backup) = two_batches();
    let mut group = Voters::start(&["--quorum-failover-after", "500"]);
    let old = group.settle(3);
    let gate = Gate::before(group.0[old].port, IN_SECOND_BATCH);
    let restore = backup.start(&uri(gate.port), &[]);
    gate.wait();
    group.0[old].kill();
    gate.open();
    restore.expect(true, "Restored 1001 keys");
    let primary = group.0.iter().find(|server| server.launched() && server.info("role") == "master").unwrap();
    assert_same(&source, primary);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn requests_that_a_stall_has_delayed_do_not_run_after_they_were_sent_again() {
    let ((source, backup), target) = (two_batches(), ours(&[]));
    let gate = Gate::before(target.port, IN_SECOND_BATCH);
    let restore = backup.start(&uri(gate.port), &["--timeout", "3"]);
    gate.wait();
    gate.admit_others();
    restore.expect(true, "Restored 1001 keys");
    gate.open();
    wait_until(PATIENCE, || target.number("connected_clients") == 1);
    assert_same(&source, &target);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_primary_that_the_sentinels_have_replaced_meanwhile_does_not_keep_the_only_copy() {
    if !have("redis-server") {
        return;
    }
    let (source, backup) = two_batches();
    let group = Group::start(Product::Ours, 1, &[]);
    let sentinel = Sentinel::start(Product::Redis, &group.watched(1, 600_000, ""));
    sentinel.wait_to_know(1, 0);
    let gate = Gate::before(group.0[0].port, IN_FIRST_BATCH);
    let restore = backup.start(&uri(gate.port), &[]);
    gate.wait();
    // Redis's sentinel promotes the replica, and the old primary takes writes for some more seconds.
    wait_until(PATIENCE, || sentinel.client().text(&["SENTINEL", "FAILOVER", NAME]) == "OK");
    sentinel.wait_for_switch_from(group.0[0].port);
    gate.open();
    restore.expect(true, "Beginning again");
    assert_same(&source, &group.0[1]);
}
