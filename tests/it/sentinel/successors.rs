//! A group gets a new primary although the first choice cannot be reached, or the old primary has become a replica.

use crate::support::groups::voters::Voters;
use crate::support::sentinel::{Group, Sentinel};
use crate::support::{PATIENCE, Product, Server, free_port, have, holds_within, ours};
use std::net::TcpListener;
use std::time::Duration;

/// Adds the replica that the primary prefers. What it announces leads to this port.
fn preferred_replica(primary: &Server, port: u16, options: &[&str]) -> Server {
    let (port, primary) = (port.to_string(), primary.port.to_string());
    let own = ["--replica-priority", "1", "--replica-announce-port", &port, "--replicaof", "127.0.0.1", &primary];
    let replica = ours(&[&own[..], options].concat());
    replica.wait_for_link();
    replica
}

/// Returns once the replicas have told their priorities, which come with their acknowledgements.
fn write_to_both_replicas(primary: &Server) {
    primary.ok(&["SET", "k", "v"]);
    assert_eq!(primary.int(&["WAIT", "2", "0"]), 2);
}

#[test]
fn a_stopping_primary_passes_over_a_replica_whose_address_is_silent() {
    let mut group = Group::start(Product::Ours, 1, &["--shutdown-on-sigterm", "failover"]);
    let port = free_port();
    let _silent = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let _preferred = preferred_replica(&group.0[0], port, &[]);
    write_to_both_replicas(&group.0[0]);
    group.0[0].signal("TERM");
    group.0[0].wait_for_end();
    assert_eq!(group.0[1].info("role"), "master", "{}", group.0[0].log());
}

#[test]
fn a_stopping_primary_passes_over_a_replica_whose_address_leads_to_another_group() {
    let mut group = Group::start(Product::Ours, 1, &["--shutdown-on-sigterm", "failover", "--group-name", "shop"]);
    let stranger = ours(&["--group-name", "mail"]);
    let _preferred = preferred_replica(&group.0[0], stranger.port, &[]);
    write_to_both_replicas(&group.0[0]);
    group.0[0].signal("TERM");
    group.0[0].wait_for_end();
    assert_eq!(group.0[1].info("role"), "master", "{}", group.0[0].log());
    assert!(!stranger.log().contains("Failover request"), "{}", stranger.log());
}

fn redis_sentinels_replace_a_primary_that_restarts_as_a_replica(mut servers: Vec<Server>, options: &[&str]) {
    let sentinels = Sentinel::group(&[Product::Redis], &servers[0], 2);
    sentinels[0].use_short_timers();
    let (old, other) = (servers[0].port, servers[1].port.to_string());
    servers[0].ok(&["SET", "k", "v"]);
    assert_eq!(servers[0].int(&["WAIT", "2", "0"]), 2);
    // A restart that the sentinel took for an outage would get an ordinary failover.
    sentinels[0].ok(&["SENTINEL", "SET", "mymaster", "down-after-milliseconds", "1500"]);
    servers[0].shutdown(&["NOW"]);
    servers[0].restart_with(&[options, &["--replicaof", "127.0.0.1", &other]].concat());
    let has_switched = holds_within(Duration::from_secs(60), || sentinels[0].primary_port() != old);
    assert!(has_switched, "{}\n{}", sentinels[0].log(), servers[1].log());
    let primary = servers.iter().find(|server| server.port == sentinels[0].primary_port()).unwrap();
    assert!(holds_within(PATIENCE, || primary
        .client()
        .try_call(&["APPEND", "k", "w"])
        .is_ok_and(|reply| reply == resp::Value::Int(2))));
}

#[test]
#[ignore = "Redis's sentinels wait 20 s"]
fn under_redis_sentinels_a_group_survives_a_primary_that_restarts_as_a_replica() {
    if have("redis-server") {
        redis_sentinels_replace_a_primary_that_restarts_as_a_replica(Group::start(Product::Ours, 2, &[]).0, &[]);
    }
}

#[test]
#[ignore = "Redis's sentinels wait 20 s"]
fn under_redis_sentinels_a_quorum_survives_a_primary_that_restarts_as_a_replica() {
    if have("redis-server") {
        let options = ["--appendonly", "yes", "--quorum-voters", "3"];
        redis_sentinels_replace_a_primary_that_restarts_as_a_replica(Voters::start(&options[..2]).0, &options);
    }
}
