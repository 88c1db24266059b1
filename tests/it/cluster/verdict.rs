//! The verdict on clusters. Each loopback address stands for a machine, and the tests carry out the fixes.

use super::quorum::fail_over;
use crate::support::groups::nodes::{Nodes, expect, ok, run, wait_for};
use crate::support::groups::voters::found;
use crate::support::groups::voting_shards::wait_for_voters;
use crate::support::{BUS_OFFSET, Folder, PATIENCE, Product, Server, holds_within, program};
use serde_json::Value as Json;
use std::process::Command;

const OPTIONS: [&str; 6] = ["--quorum-voters", "3", "--repl-diskless-sync-delay", "0", "--quorum-timeout", "60000"];
const HEALTHY: &str = "The cluster is healthy, and survives the loss of 1 machine.";
pub const OUTSIDE: &str = "The cluster is degraded: a node is outside the cluster.";

/// Starts a node, which becomes a replica of node 0 unless it is that node.
fn add(nodes: &mut Nodes, options: &str) {
    let at = nodes.add(&options.split(' ').collect::<Vec<_>>());
    if at == 0 {
        return ok(&nodes[0], "CLUSTER ADDSLOTSRANGE 0 16383");
    }
    ok(&nodes[at], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[0].port));
    wait_for(&nodes[at], &format!("CLUSTER REPLICATE {}", nodes.ids[0]), "OK");
}

fn on_host(host: u8) -> String {
    let ip = format!("127.0.0.{host}");
    format!("--bind 127.0.0.1 {ip} --cluster-announce-ip {ip} --replica-announce-ip {ip}")
}

/// One shard of three voters with these options.
fn shard(options: [String; 3]) -> Nodes {
    let mut nodes = Nodes::apart(0, Product::Ours, &OPTIONS);
    for own in options {
        add(&mut nodes, &own);
    }

    found(&nodes[0]);
    wait_for_voters(&nodes, 0);
    nodes.set("cluster-manual-failover-timeout", "60000");
    nodes.settle();
    nodes
}

/// Repeats `rekindle group` at a node until its headline begins like this.
#[track_caller]
fn verdict(nodes: &Nodes, at: usize, headline: &str) -> Json {
    verdict_at(&nodes[at], headline)
}

#[track_caller]
pub fn verdict_at(server: &Server, headline: &str) -> Json {
    let mut json = Json::Null;
    let has_it = holds_within(PATIENCE, || {
        let mut tool = Command::new(program());
        tool.args(["group", &format!("127.0.0.1:{}", server.port), "--json"]).env_remove("REDISCLI_AUTH");
        json = serde_json::from_slice(&tool.output().unwrap().stdout).unwrap_or_default();
        json["health"]["headline"].as_str().is_some_and(|own| own.starts_with(headline))
    });
    assert!(has_it, "the headline is not {headline:?}: {json:#}");
    json
}

/// The cure of a check from these words on, to the end of that sentence.
#[track_caller]
pub fn advice(json: &Json, check: &str, beginning: &str) -> String {
    let finding = json["findings"].as_array().unwrap().iter().find(|finding| finding["check"] == check);
    let cure = finding.and_then(|finding| finding["cure"].as_str()).unwrap_or_default();
    let start = cure.find(beginning).unwrap_or_else(|| panic!("{check} does not advise {beginning}: {json:#}"));
    cure[start..].split(". ").next().unwrap().to_owned()
}

fn lose_disk(nodes: &mut Nodes, at: usize) {
    nodes.all[at].kill();
    nodes.all[at].folder = Folder::new();
    nodes.all[at].restart();
    nodes.ids[at] = run(&nodes[at], "CLUSTER MYID");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn two_voters_on_one_host_survive_no_loss_until_one_gives_up_its_vote() {
    let mut nodes = shard([2, 3, 3].map(on_host));
    let json = verdict(&nodes, 0, "The cluster is degraded: voters share a machine. The next failure could stop it.");
    assert_eq!(json["health"]["survivable_losses"], 0);
    advice(&json, "voters-on-one-host", "replica-votes no");

    add(&mut nodes, &on_host(4));
    ok(&nodes[2], "CONFIG SET replica-votes no");
    verdict(&nodes, 0, HEALTHY);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_replaced_primary_with_a_name_and_an_address_is_one_node_down() {
    for more in ["", " --cluster-announce-hostname localhost"] {
        let mut nodes = shard([(); 3].map(|()| format!("--replica-announce-ip localhost{more}")));
        verdict(&nodes, 1, "The cluster is healthy, and survives the loss of 1 server.");

        nodes.all[0].kill();
        fail_over(&nodes, [0, 1, 2], 1, " FORCE");
        let json = verdict(&nodes, 2, "The cluster is degraded: 1 node down. The next failure could stop it.");
        assert_eq!(json["machines"].as_array().unwrap().len(), 3, "{json:#}");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_voter_with_an_empty_disk_returns_by_the_advised_commands() {
    let mut nodes = shard([2, 3, 4].map(on_host));
    wait_for(&nodes[0], "SET k v", "OK");

    // First a replica, then the primary.
    for (lost, primary) in [(2, 0), (0, 1)] {
        lose_disk(&mut nodes, lost);
        if lost == 0 {
            ok(&nodes[primary], "CLUSTER FAILOVER FORCE");
        }
        advice(&verdict(&nodes, lost, OUTSIDE), "cluster-not-joined", "the address of another node");
        wait_for(&nodes[primary], "SET k v", "OK");
        let third = &nodes[3 - lost - primary];
        wait_for(third, "GET k", &format!(":{}", nodes[primary].port));

        let json = verdict(&nodes, primary, OUTSIDE);
        assert!(!json.to_string().contains("cluster-down"), "{json:#}");
        expect(&advice(&json, "cluster-not-joined", "cli --cluster add-node"), true, "[OK] New node added");

        let json = verdict(&nodes, primary, "The cluster is degraded: a lost node is still listed.");
        let forget = advice(&json, "node-replaced", "CLUSTER FORGET");
        let (command, place) = forget.split_once(" on ").unwrap();
        expect(&format!("cli -u redis://{place} {command}"), true, "OK");

        nodes.settle();
        verdict(&nodes, lost, HEALTHY);
        assert_eq!(nodes[lost].int(&["DBSIZE"]), 1);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn an_empty_replica_that_no_voter_remembers_is_missed() {
    let mut nodes = Nodes::form(Product::Ours, &[1], &[]);
    lose_disk(&mut nodes, 3);

    let json = verdict(&nodes, 0, "The cluster is degraded: a lost node is still listed.");
    let command = advice(&json, "node-replaced", "cli --cluster add-node").replace("NEW:PORT", &nodes.address(3));
    expect(&command, true, "[OK] New node added");
    nodes.wait_for_replica(3, 1);
}

#[test]
fn what_only_one_shard_had_before_it_joined_is_missed_until_it_spreads() {
    let nodes = Nodes::apart(3, Product::Ours, &["--replicate-acl", "yes", "--replicate-config", "yes"]);
    ok(&nodes[1], "ACL SETUSER app on >secret ~* +@all");
    ok(&nodes[1], "CONFIG SET maxmemory-policy allkeys-lru");
    nodes.join(&[], |server| server.port + BUS_OFFSET);
    let log_in = || nodes[0].client().text(&["AUTH", "app", "secret"]);
    assert!(log_in().starts_with("WRONGPASS"));

    let json = verdict(&nodes, 0, "The cluster is degraded: a shard lacks a user.");
    advice(&json, "users-differ", &nodes.address(1));
    wait_for(&nodes[1], &advice(&json, "users-differ", "ACL SETUSER"), "OK");

    verdict(&nodes, 0, "The cluster is degraded: users or settings differ.");
    wait_for(&nodes[1], "CONFIG SET maxmemory-policy allkeys-lru", "OK");
    verdict(&nodes, 0, "The cluster is healthy.");
    assert_eq!(log_in(), "OK");
}
