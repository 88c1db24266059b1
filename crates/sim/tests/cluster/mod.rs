//! Cluster mode in simulated worlds. `CLUSTER_SEEDS=n` runs n of them, from seed `CLUSTER_FIRST` on; `CLUSTER_SEED=s` runs one and shows it.

mod addresses;
mod group_moves;
mod moves;
mod mutants;
mod scenarios;

use sim::cluster::Plan;
use sim::explore;

/// How many seeds a plain `cargo test` runs.
const SEEDS: u64 = 30;

#[test]
fn seeds_of_past_bugs_hold() {
    explore::past_bugs_must_hold::<Plan>(include_str!("past_bugs.txt"));
}

#[test]
fn random_clusters_hold() {
    explore::seeds_must_hold::<Plan>(SEEDS);
}

/// Prints a world and what happens in it.
#[test]
fn one_seed() {
    explore::show_seed::<Plan>();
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
