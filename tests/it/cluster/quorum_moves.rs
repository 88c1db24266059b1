//! Atomic slot migration between shards that are commit quorums.

use super::atomic_moves::{
    FILLED, PATIENT, SLOT, begin, contents, fill, job, move_slots, wait_for_keys, wait_for_state,
};
use super::quorum::fail_over;
use super::traffic::KeyWriter;
use crate::support::Product;
use crate::support::groups::nodes::{Nodes, expect, flat, ok, run, wait_for};
use crate::support::groups::voting_shards::{members, shards, wait_for_voters};

/// Fills [`SLOT`], and moves it from node 0 to node 1 as far as the grant. Returns what it holds.
pub fn grant(nodes: &Nodes) -> Vec<String> {
    fill(&nodes[0]);
    let before = contents(&nodes[0]);
    ok(&nodes[1], "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1");
    begin(nodes, 0, 1, SLOT);
    // The source calls only when the grant is committed.
    wait_for(&nodes[0], "CLUSTER GETSLOTMIGRATIONS", "prevent the failover");
    before
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn readers_wait_from_the_grant_on_and_no_write_is_lost() {
    let nodes = shards(&PATIENT);
    let (source, target) = (&nodes[0], &nodes[1]);
    let before = grant(&nodes);
    let mut reader = source.client();
    reader.send(&["STRLEN", "{b}string"]);
    wait_for(source, "CLIENT LIST", "cmd=strlen");
    assert_eq!(["SET {f}stays 1", "GET {f}stays", "KEYS *"].map(|line| run(source, line)), ["OK", "1", "[{f}stays]"]);
    let undeclared = run(source, "EVAL return(redis.call('get','{b}string')) 1 {f}stays");
    assert!(undeclared.starts_with("TRYAGAIN"), "{undeclared}");
    assert!(run(source, "CLUSTER CANCELSLOTMIGRATIONS").starts_with("ERR No migrations ongoing that can be cancelled"));
    wait_for(source, "CLUSTER GETSLOTMIGRATIONS", "has not confirmed");
    for command in ["check", "fix"] {
        expect(&format!("cli --cluster {command} {}", nodes.address(2)), false, "is stuck in an atomic move");
    }
    ok(target, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 0");
    assert_eq!(flat(&reader.reply()), format!("MOVED 3300 {}", nodes.address(1)));
    assert_eq!(contents(target), before);
    members(1).into_iter().for_each(|at| wait_for_state(&nodes[at], "success"));
    members(0).into_iter().for_each(|at| wait_for_keys(&nodes[at], 0));
    nodes.settle();

    let writer = KeyWriter::start(&nodes);
    move_slots(&nodes, 0, 1, "0 3000 4000 5000");
    move_slots(&nodes, 1, 0, "0 3000");
    writer.finish(&nodes);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn successors_that_have_restarted_complete_a_granted_move() {
    let mut nodes = shards(&[&PATIENT[..], &["--appendonly", "yes"]].concat());
    let before = grant(&nodes);
    [0, 1, 3, 4].into_iter().for_each(|at| nodes.all[at].kill());
    for successor in [3, 4] {
        nodes.all[successor].restart();
        wait_for(&nodes[successor], "INFO persistence", "loading:0");
    }
    [(0, 3), (1, 4)].into_iter().for_each(|(shard, successor)| fail_over(&nodes, members(shard), successor, " FORCE"));
    [3, 4].into_iter().for_each(|at| wait_for_state(&nodes[at], "success"));
    [0, 1].into_iter().for_each(|at| nodes.all[at].restart());
    nodes.settle();
    assert_eq!(contents(&nodes[4]), before);
    members(0).into_iter().for_each(|at| wait_for_keys(&nodes[at], 0));
    members(1).into_iter().for_each(|at| wait_for_keys(&nodes[at], FILLED));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_move_with_a_commit_quorum_at_one_end_only_is_refused() {
    let nodes = Nodes::form(Product::Ours, &[0, 0], &["--repl-diskless-sync-delay", "0"]);
    [3, 4, 0].into_iter().for_each(|at| ok(&nodes[at], "CONFIG SET quorum-voters 3"));
    wait_for_voters(&nodes, 0);
    for (from, to, slot, end) in [(0, 1, SLOT, "source"), (1, 0, "6000 6000", "target")] {
        begin(&nodes, from, to, slot);
        wait_for_state(&nodes[from], "failed");
        let message = job(&nodes[from], "message");
        assert!(message.contains(&format!("The {end} is in a commit quorum")), "{message}");
    }
}
