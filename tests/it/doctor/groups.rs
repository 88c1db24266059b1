//! Groups under sentinels, commit quorums and clusters.

use super::{PASSWORD, at, expect, healthy, nodes, pair, printed, run, send, start};
use crate::support::groups::nodes::{Nodes, ok};
use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::Voters;
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::{BUS_OFFSET, Product, Server, peer_products};

pub const SENTINEL_PASSWORD: &str = "s3cret-of-sentinels";

/// Sentinels on these hosts, which never fail over by themselves.
pub fn sentinels(product: Product, primary: &Server, hosts: &[usize]) -> Vec<Sentinel> {
    let one = |&host: &usize| {
        let own = if host == 1 { String::new() } else { format!("127.0.0.{host}") };
        let lines = format!(
            "bind 127.0.0.1 {own}\nrequirepass {SENTINEL_PASSWORD}\nsentinel announce-ip 127.0.0.{host}\n\
             sentinel monitor {NAME} 127.0.0.1 {} 2\nsentinel auth-pass {NAME} {PASSWORD}\n\
             sentinel down-after-milliseconds {NAME} 600000\n",
            primary.port
        );
        let sentinel = Sentinel::start(product, &lines);
        sentinel.hurry();
        sentinel
    };
    let all: Vec<Sentinel> = hosts.iter().map(one).collect();
    all.iter().for_each(|sentinel| sentinel.wait_to_know(1, hosts.len() - 1));
    all
}

/// A primary and a replica that can log in at the sentinels.
pub fn watched_pair(product: Product) -> [Server; 2] {
    pair(product, if product == Product::Ours { &["--sentinel-hint-pass", SENTINEL_PASSWORD] } else { &[] })
}

fn faults_of_sentinels_are_found(product: Product) {
    let [primary, replica] = watched_pair(product);
    let mut all = sentinels(product, &primary, &[3, 4, 5]);
    let first = at(1, &primary);
    let mut want = vec![format!("{first} primary -"), format!("{} replica {first}", at(2, &replica))];
    want.extend((3..).zip(&all).map(|(host, sentinel)| format!("{} sentinel -", at(host, sentinel))));
    for address in [at(2, &replica), at(4, &all[1])] {
        assert_eq!(nodes(&expect(&[&address, "--sentinel-pass", SENTINEL_PASSWORD], &[])), want);
    }
    assert!(expect(&[&first], &["warning login-refused"]).to_string().contains("--sentinel-pass"));

    let args = [&first, "--sentinel-pass", SENTINEL_PASSWORD];
    send(&all[0], &format!("SENTINEL SET {NAME} quorum 3"));
    send(&replica, "CONFIG SET replica-priority 0");
    expect(&args, &["warning sentinels-too-few", "warning settings-differ", "warning no-failover"]);
    send(&replica, "CONFIG SET replica-priority 100");
    all.truncate(1);
    send(&all[0], &format!("SENTINEL SET {NAME} quorum 2 down-after-milliseconds 2000"));
    expect(&args, &["critical sentinels-no-majority", "warning unreachable"]);
}

fn sentinels_on_one_host_with_two_groups_are_found(product: Product) {
    let [primary, _replica] = watched_pair(product);
    let all = sentinels(product, &primary, &[3, 3, 4]);
    let other = start(product, 1, &[]);
    send(&all[0], &format!("SENTINEL MONITOR other 127.0.0.1 {} 1", other.port));
    let first = at(3, &all[0]);
    let args = [&first, "--sentinel-pass", SENTINEL_PASSWORD];
    let output = run(&args, &|| ());
    assert!(output.status.code() == Some(3) && printed(&output).contains("--name"), "{}", printed(&output));
    let json = expect(&[&args[..], &["--name", NAME]].concat(), &["warning sentinels-on-one-host"]);
    assert_eq!((nodes(&json).len(), json["findings"][0]["nodes"].as_array().unwrap().len()), (5, 2));
}

#[test]
fn faults_of_our_sentinels_are_found() {
    faults_of_sentinels_are_found(Product::Ours);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn our_sentinels_on_one_host_are_found_in_the_group_of_that_name() {
    sentinels_on_one_host_with_two_groups_are_found(Product::Ours);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn faults_of_the_sentinels_of_peers_are_found() {
    std::thread::scope(|scope| {
        for product in peer_products() {
            scope.spawn(move || faults_of_sentinels_are_found(product));
            scope.spawn(move || sentinels_on_one_host_with_two_groups_are_found(product));
        }
    });
}

pub fn voters(hosts: [usize; 3], failover_after_ms: &str) -> Voters {
    let options = Voters::options(&["--quorum-failover-after", failover_after_ms]);
    let group =
        Voters(start_following(3, |number, role| start(Product::Ours, hosts[number], &[&options, role].concat())));
    group.found();
    group
}

#[test]
fn a_commit_quorum_is_examined_while_it_loses_its_voters() {
    let mut group = voters([1, 2, 3], "600000");
    let address = at(2, &group.0[1]);
    assert_eq!(nodes(&expect(&[&address], &[])).len(), 3);
    group.0[2].kill();
    expect(&[&address], &["warning unreachable", "warning quorum-degraded"]);
    group.0[0].kill();
    expect(&[&address], &["critical unreachable", "warning unreachable", "critical quorum-lost", "warning link-down"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn voters_on_one_host_that_nobody_fails_over_are_found() {
    let group = voters([1, 2, 2], "0");
    expect(&[&at(1, &group.0[0])], &["warning voters-on-one-host", "warning no-failover"]);
}

/// Every second node is of the `other` product.
fn faults_of_a_cluster_are_found(other: Product) {
    let mut cluster = Nodes::apart(0, other, &[]);
    for host in 1..=6 {
        let options = [healthy(host), vec!["--cluster-announce-ip".into(), format!("127.0.0.{host}")]].concat();
        cluster.add(&options.iter().map(String::as_str).collect::<Vec<_>>());
    }
    cluster.join(&[0, 1, 2], |server| server.port + BUS_OFFSET);
    let mixed: &[&str] = if other == Product::Ours { &[] } else { &["note versions-differ"] };
    let address = at(4, &cluster[3]);
    let lines = nodes(&expect(&[&address], mixed));
    assert_eq!((lines.len(), &lines[4]), (6, &format!("{} replica {}", at(5, &cluster[4]), at(2, &cluster[1]))));

    ok(&cluster[0], &format!("CLUSTER SETSLOT 7 MIGRATING {}", cluster.ids[2]));
    ok(&cluster[2], "CONFIG SET cluster-node-timeout 70000");
    expect(&[&address], &[mixed, &["warning slots-open", "warning settings-differ"]].concat());
    ok(&cluster[0], "CLUSTER SETSLOT 7 STABLE");
    ok(&cluster[2], "CONFIG SET cluster-node-timeout 60000");

    let want = [mixed, &["critical slots-uncovered", "critical cluster-down"]].concat();
    // The owner goes first. A packet that it has sent before may still give the slots back to another node.
    let forget = || cluster.running().for_each(|node| _ = node.call(&["CLUSTER", "DELSLOTSRANGE", "10", "19"]));
    let json = super::expect_while(&[&address], &want, &forget);
    assert!(json["findings"][0]["reason"].as_str().unwrap().contains("10-19"), "{json}");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn faults_of_our_cluster_are_found() {
    faults_of_a_cluster_are_found(Product::Ours);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn faults_of_a_cluster_with_peers_are_found() {
    peer_products().into_iter().for_each(faults_of_a_cluster_are_found);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_cluster_on_one_host_without_replicas_is_found() {
    let options = healthy(1);
    let cluster = Nodes::form(Product::Ours, &[], &options.iter().map(String::as_str).collect::<Vec<_>>());
    expect(&[&cluster.address(0)], &["warning no-failover", "warning primaries-on-one-host"]);
}
