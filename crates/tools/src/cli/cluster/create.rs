//! `create`: makes a cluster of empty nodes.

use super::group::Group;
use super::node::Node;
use super::{Failure, Result, check, complaint, confirm, quorum};
use crate::cli::options::Options;
use base::slots::{SLOTS, Slot};
use client::Info;
use client::listing::Address;
use std::ops::RangeInclusive;

/// Who serves and who follows, by place in the list of addresses.
#[derive(Debug, PartialEq, Eq)]
struct Plan {
    primaries: Vec<usize>,
    /// Replicas with their primaries.
    replicas: Vec<(usize, usize)>,
}

impl Plan {
    /// Spreads the primaries over the zones. It keeps the nodes of a shard in different zones where it can, and then on different hosts.
    /// Without zones, the caller passes the hosts twice.
    fn new(zones: &[&str], hosts: &[&str], primaries: usize) -> Self {
        let mut order: Vec<usize> = (0..zones.len()).collect();
        let turn = |at: usize| zones[..at].iter().filter(|zone| **zone == zones[at]).count();
        order.sort_by_cached_key(|at| (turn(*at), zones.iter().position(|zone| *zone == zones[*at])));
        let replicas = order.split_off(primaries).into_iter().zip(order.iter().copied().cycle()).collect();
        let mut plan = Self { primaries: order, replicas };
        while plan.improve(zones, hosts) {}
        plan
    }

    /// Exchanges the primaries of replicas where that lowers the risk. Returns whether it did.
    fn improve(&mut self, zones: &[&str], hosts: &[&str]) -> bool {
        let mut has_improved = false;
        for (a, b) in (0..self.replicas.len()).flat_map(|a| (0..a).map(move |b| (a, b))) {
            let risk = |plan: &Self| [zones, hosts].map(|places| plan.risk(a, places) + plan.risk(b, places));
            let exchange = |plan: &mut Self| {
                (plan.replicas[a].1, plan.replicas[b].1) = (plan.replicas[b].1, plan.replicas[a].1);
            };
            let before = risk(self);
            exchange(self);
            if risk(self) < before {
                has_improved = true;
            } else {
                exchange(self);
            }
        }
        has_improved
    }

    /// What one replica shares with the rest of its shard. Its primary's host weighs more than that of all other replicas.
    fn risk(&self, at: usize, hosts: &[&str]) -> usize {
        let (replica, primary) = self.replicas[at];
        let is_twin =
            |(other, of): &&(usize, usize)| *of == primary && *other != replica && hosts[*other] == hosts[replica];
        usize::from(hosts[replica] == hosts[primary]) * hosts.len() + self.replicas.iter().filter(is_twin).count()
    }
}

/// The slots of one of `count` primaries.
fn share(number: usize, count: usize) -> RangeInclusive<Slot> {
    let border = |number: usize| ((2 * number * SLOTS + count) / (2 * count)) as Slot;
    border(number)..=border(number + 1) - 1
}

pub fn create(options: &Options, addresses: &[String]) -> Result {
    let mut group = Group { options, nodes: Vec::new(), unreachable_primaries: 0, absent: Vec::new() };
    for text in addresses {
        let address = Address::parse(text).ok_or_else(|| complaint(format!("Invalid address format: {text}")))?;
        let node = Node::open_empty(options, &address)?;
        if let Some(twin) = group.find(&node.own.id) {
            return Err(Failure::Finding(format!("[ERR] {address} and {} are one node.", group.nodes[twin].address())));
        }
        group.nodes.push(node);
    }
    let meeting = group.nodes[0].meeting(options.prefer)?;
    let plan = propose(&mut group)?;
    for &primary in &plan.primaries {
        let replicas = plan.replicas.iter().filter(|(_, of)| *of == primary).count();
        quorum::require_replicas(&mut group.nodes[primary], replicas)?;
    }
    confirm("Can I set the above configuration?", options.manager.has_agreed)?;

    for &primary in &plan.primaries {
        quorum::found(&mut group.nodes[primary])?;
    }
    for (number, at) in plan.primaries.iter().enumerate() {
        let (first, last) = share(number, plan.primaries.len()).into_inner();
        group.nodes[*at].link.run(&format!("CLUSTER ADDSLOTSRANGE {first} {last}"))?;
    }
    println!(">>> Nodes configuration updated");
    println!(">>> Assign a different config epoch to each node");
    for (at, node) in group.nodes.iter_mut().enumerate() {
        // A node that was reset softly keeps its epoch, and refuses. The nodes resolve collisions themselves.
        node.link.call_raw(&[b"CLUSTER", b"SET-CONFIG-EPOCH", (at + 1).to_string().as_bytes()])?;
    }
    println!(">>> Sending CLUSTER MEET messages to join the cluster");
    for node in &mut group.nodes[1..] {
        node.link.run(&meeting)?;
    }
    println!("Waiting for the cluster to join");
    group.wait_for_agreement()?;
    for (replica, primary) in plan.replicas {
        group.replicate(replica, primary)?;
    }
    group.wait_until_up()?;
    quorum::wait_for_service(&mut group)?;
    check::require_health(&mut group)
}

/// A node's `availability-zone`, or the empty text.
fn zone(node: &mut Node) -> String {
    node.link.text("INFO server").map(|info| Info::parse(&info).get("availability_zone").to_owned()).unwrap_or_default()
}

/// Makes the plan, and prints it.
fn propose(group: &mut Group) -> Result<Plan> {
    let (count, each) = (group.nodes.len(), group.options.manager.replicas);
    let primaries = count / (each + 1);
    if !(1..=SLOTS).contains(&primaries) {
        return Err(Failure::Finding(format!(
            "*** ERROR: Invalid configuration for cluster creation.\n*** This is not possible with {count} nodes and {each} replicas per node."
        )));
    }
    if primaries < 3 {
        println!("Requested to create a cluster with {primaries} masters and {each} replicas per master.");
        let question = "A cluster requires at least 3 master nodes for automatic failover. Are you sure?";
        confirm(question, group.options.manager.has_agreed)?;
    }
    println!(">>> Performing hash slots allocation on {count} nodes...");
    let zones: Vec<String> = group.nodes.iter_mut().map(zone).collect();
    let zones: Vec<&str> = zones.iter().map(String::as_str).collect();
    let hosts: Vec<&str> = group.nodes.iter().map(|node| node.address().host.as_str()).collect();
    let has_zones = !zones.contains(&"") && zones.iter().any(|zone| *zone != zones[0]);
    let plan = Plan::new(if has_zones { &zones } else { &hosts }, &hosts, primaries);
    let shares_host = plan.replicas.iter().any(|(replica, primary)| hosts[*replica] == hosts[*primary]);
    for (number, at) in plan.primaries.iter().enumerate() {
        let slots = share(number, primaries);
        println!("Master[{number}] -> Slots {} - {}", slots.start(), slots.end());
        group.nodes[*at].own.slots.extend(slots);
    }
    for &(replica, primary) in &plan.replicas {
        println!("Adding replica {} to {}", group.nodes[replica].address(), group.nodes[primary].address());
        group.nodes[replica].own.primary = Some(group.nodes[primary].own.id.clone());
    }
    if shares_host {
        println!("[WARNING] Some slaves are in the same host as their master");
    }
    (0..count).for_each(|at| println!("{}", group.describe(at, "")));
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_are_those_of_redis_and_cover_all_slots() {
        assert_eq!([0, 1, 2].map(|number| share(number, 3)), [0..=5460, 5461..=10922, 10923..=16383]);
        for count in [1, 2, 7, 1000, SLOTS] {
            assert!((0..count).flat_map(|number| share(number, count)).eq(0..SLOTS as Slot), "{count}");
        }
    }

    #[test]
    fn no_shard_has_two_nodes_on_a_host_where_that_can_be_avoided() {
        for (hosts, primaries) in [("aabbcc", 3), ("abcabc", 3), ("aaabbbccc", 3), ("aaaabbbb", 4), ("aabbccd", 3)] {
            let hosts: Vec<&str> = (0..hosts.len()).map(|at| &hosts[at..=at]).collect();
            let plan = Plan::new(&hosts, &hosts, primaries);
            assert_eq!((plan.primaries.len(), plan.replicas.len()), (primaries, hosts.len() - primaries));
            assert!((0..plan.replicas.len()).all(|at| plan.risk(at, &hosts) == 0), "{hosts:?}: {plan:?}");
            assert_ne!(hosts[plan.primaries[0]], hosts[plan.primaries[1]]);
        }
    }

    #[test]
    fn shards_are_spread_over_the_zones_and_then_over_the_hosts() {
        let words = |text: &'static str| (0..text.len()).map(|at| &text[at..=at]).collect::<Vec<_>>();
        for (zones, hosts, zones_per_shard) in
            [("abcabcabc", "123456789", 3), ("aaabbbccc", "111111111", 3), ("aaaabb", "112233", 2)]
        {
            let (zones, hosts) = (words(zones), words(hosts));
            let plan = Plan::new(&zones, &hosts, zones.len() / 3);
            for &primary in &plan.primaries {
                let replicas = plan.replicas.iter().filter(|(_, of)| *of == primary).map(|(replica, _)| *replica);
                let shard: Vec<usize> = replicas.chain([primary]).collect();
                let count = |places: &[&str]| {
                    shard.iter().map(|at| places[*at]).collect::<std::collections::BTreeSet<_>>().len()
                };
                assert_eq!(count(&zones), zones_per_shard, "{zones:?}: {plan:?}");
                assert_eq!(count(&hosts), if hosts[0] == hosts[5] { 1 } else { 3 }, "{hosts:?}: {plan:?}");
            }
        }
    }
}
