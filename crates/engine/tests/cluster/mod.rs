//! Cluster mode without a bus: the tests give the engine its routes.

mod data;
mod holds;
mod peers;
mod routing;
mod usage;

use crate::support::Server;
use base::slots::{Slot, SlotSet};
use engine::routing::{Node, NodeIndex, Routes};
use options::Config;
use std::net::Ipv4Addr;

// The slots of the tags that the tests use, as `CLUSTER KEYSLOT` of Redis tells them.
/// `{b}`: ours, as is `{f}` (3168).
const OURS: Slot = 3300;
/// `{c}`: ours, and moving to the other node.
const LEAVING: Slot = 7365;
/// `{d}`: the other node's, and moving to us.
const COMING: Slot = 11298;
// `{e}` (15363) is the other node's, and `{a}` (15495) is nobody's.
const OWN_SLOTS: std::ops::RangeInclusive<Slot> = 0..=8191;
const OTHER_SLOTS: std::ops::RangeInclusive<Slot> = 8192..=15400;

fn config(lines: &str) -> Config {
    let mut config = Config::default();
    config.load(format!("cluster-enabled yes\n{lines}").as_bytes(), &mut |_| Err(String::new())).unwrap();
    config
}

fn node(port: u16) -> Node {
    Node { host: Some(base::host::Host::Ip(Ipv4Addr::LOCALHOST.into())), port, ..Node::default() }
}

/// Two primaries, and the other one's index.
fn two_shards(other: Node) -> (Routes, NodeIndex) {
    let mut routes = Routes::new(node(7000));
    let other = routes.add_node(other);
    routes.assign(&OWN_SLOTS.collect(), NodeIndex::MYSELF);
    routes.assign(&OTHER_SLOTS.collect(), other);
    (routes, other)
}

fn only(slot: Slot) -> SlotSet {
    [slot].into_iter().collect()
}

/// [`two_shards`] after [`OURS`] has gone to the other node.
fn without_ours() -> Routes {
    let (mut routes, other) = two_shards(node(7001));
    routes.assign(&only(OURS), other);
    routes
}

/// The first node of [`two_shards`].
fn server(lines: &str) -> Server {
    let mut server = Server::with_config(config(lines), || 0);
    server.engine.cluster.set_routes(&mut server.engine.core, two_shards(node(7001)).0);
    server
}
