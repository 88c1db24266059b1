//! Cluster mode in simulated worlds.

mod addresses;
mod empty_starts;
mod group_moves;
mod moves;
mod mutants;
mod reshards;
mod scenarios;

use sim::kinds;

/// How many seeds a plain `cargo test` runs.
const SEEDS: u64 = 30;

/// The seeds of a list that has one on each line, followed by a comment on what it found.
fn seeds_in(list: &str) -> impl Iterator<Item = u64> {
    let seeds = list.lines().filter_map(|line| line.split('#').next()).map(str::trim).filter(|seed| !seed.is_empty());
    seeds.map(|seed| seed.parse().expect("a seed on each line"))
}

#[test]
fn seeds_of_past_bugs_hold() {
    kinds::must_hold("bus", seeds_in(include_str!("past_bugs.txt")));
}

#[test]
fn random_clusters_hold() {
    kinds::must_hold("bus", 1..=SEEDS);
}

/// `CLUSTER_NODES=n` sets the size. The figures are printed, and docs/reference/cluster.md states them.
#[test]
fn news_reaches_all_nodes_of_a_large_cluster() {
    let nodes = std::env::var("CLUSTER_NODES").map_or(30, |text| text.parse().unwrap());
    let node_timeout = cluster::Settings::default().node_timeout_ms;
    let figures = sim::cluster::crowd::measure(nodes, node_timeout).expect("the views converge");
    eprintln!("{nodes} nodes: {figures:?}");
    assert!(figures.known_after < node_timeout + 1000, "a failover is known soon after the node timeout");
}
