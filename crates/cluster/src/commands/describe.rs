//! The replies that describe the cluster: `NODES`, `REPLICAS`, `SLOTS`, `SHARDS`, `LINKS` and `INFO`.

use crate::api::{Caller, EndpointType, Facts, Reply, Summary, bulk};
use crate::context::Context;
use crate::formats::file::Form;
use crate::formats::sets::union;
use crate::formats::wire::{KIND_NAMES, NodeId};
use crate::view::View;
use crate::view::links::Direction;
use crate::view::node::{Health, Node};
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use base::host::Host;
use base::slots::SlotSet;
use core::net::IpAddr;

fn int(value: impl TryInto<i64>) -> Reply {
    Reply::Int(value.try_into().unwrap_or(i64::MAX))
}

fn host_for(node: &Node, caller: Caller) -> Option<Host> {
    let endpoint = &node.endpoint;
    let announced =
        if caller.is_ipv6 { endpoint.client_ipv6.map(IpAddr::V6) } else { endpoint.client_ipv4.map(IpAddr::V4) };
    announced.map(Host::Ip).or(endpoint.host)
}

/// A node that has lost its address to another shows no long name either.
fn shown_name<'a>(cx: &Context, node: &'a Node) -> Option<&'a str> {
    node.endpoint.host.and(cx.long_name(node))
}

fn ip_text(cx: &Context, node: &Node, caller: Caller) -> Reply {
    if let Some(name) = shown_name(cx, node) {
        return bulk(name);
    }
    Reply::Bulk(host_for(node, caller).map(|host| host.to_string()).unwrap_or_default())
}

fn client_port(node: &Node, is_tls: bool) -> u16 {
    let endpoint = &node.endpoint;
    let (announced, port) =
        if is_tls { (endpoint.client_tls_port, endpoint.tls_port) } else { (endpoint.client_port, endpoint.tcp_port) };
    if announced == 0 { port } else { announced }
}

/// The host that clients should connect to; `None` tells them to use the one that they have asked.
fn preferred_host(cx: &Context, node: &Node, caller: Caller) -> Option<Reply> {
    match cx.settings.preferred_endpoint {
        EndpointType::Ip => Some(ip_text(cx, node, caller)),
        EndpointType::Hostname if node.endpoint.hostname.is_empty() => Some(bulk("?")),
        EndpointType::Hostname => Some(bulk(&node.endpoint.hostname)),
        EndpointType::Unknown => None,
    }
}

fn unless_empty(name: &'static str, text: &str) -> Option<(&'static str, Reply)> {
    (!text.is_empty()).then(|| (name, bulk(text)))
}

pub fn node_line(cx: &Context, node: &Node, caller: Caller) -> String {
    let wall = |moment: Option<u64>| moment.map_or(0, |moment| cx.clock.wall_at(moment));
    let mut line = cx.view.line(node);
    line.endpoint.host = host_for(node, caller);
    line.endpoint.tcp_port = client_port(node, false);
    line.endpoint.tls_port = client_port(node, true);
    line.ping_sent_ms = wall(node.contact.ping_sent);
    line.pong_received_ms = wall(node.contact.pong_received);
    line.is_connected |= cx.link_to(node).is_some();
    let mut text = String::new();
    let form = if shown_name(cx, node).is_some() { Form::ReplyByName } else { Form::Reply };
    line.write(&mut text, form, caller.is_tls);
    text
}

pub fn nodes(cx: &Context, caller: Caller) -> Reply {
    Reply::Text(listing(cx, caller))
}

pub fn listing(cx: &Context, caller: Caller) -> String {
    cx.view.all().map(|node| node_line(cx, node, caller) + "\n").collect()
}

pub fn slots(cx: &Context, caller: Caller) -> Reply {
    let preferred = cx.settings.preferred_endpoint;
    let server = |node: &Node| {
        let mut other = Vec::from_iter((preferred != EndpointType::Ip).then(|| ("ip", ip_text(cx, node, caller))));
        other.extend(unless_empty("hostname", &node.endpoint.hostname).filter(|_| preferred != EndpointType::Hostname));
        other.extend(unless_empty("availability-zone", &node.endpoint.zone));
        let host = preferred_host(cx, node, caller).unwrap_or(Reply::Null);
        Reply::Array(vec![host, int(client_port(node, caller.is_tls)), bulk(node.id), Reply::Map(other)])
    };
    let mut ranges = BTreeMap::new();
    for owner in cx.view.voters() {
        let replicas = cx.view.replicas_of(owner.id).filter(|node| !node.is_failed() && node.offset != 0);
        let servers: Vec<_> = [owner].into_iter().chain(replicas).map(server).collect();
        for (first, last) in owner.slots().ranges().map(|range| range.into_inner()) {
            ranges.insert(
                first,
                Reply::Array([int(first), int(last)].into_iter().chain(servers.iter().cloned()).collect()),
            );
        }
    }
    Reply::Array(ranges.into_values().collect())
}

pub fn shards(cx: &Context, caller: Caller) -> Reply {
    let details = |node: &Node| {
        let mut map = vec![("id", bulk(node.id))];
        let ports = [("port", client_port(node, false)), ("tls-port", client_port(node, true))];
        map.extend(ports.into_iter().filter(|(_, port)| *port != 0).map(|(name, port)| (name, int(port))));
        map.push(("ip", ip_text(cx, node, caller)));
        map.push(("endpoint", preferred_host(cx, node, caller).unwrap_or_else(|| bulk(""))));
        map.extend(unless_empty("hostname", &node.endpoint.hostname));
        map.push(("role", bulk(if node.is_replica() { "replica" } else { "master" })));
        map.push(("replication-offset", int(node.offset)));
        let is_loading = node.is_replica() && node.offset == 0;
        map.push((
            "health",
            bulk(if node.is_failed() {
                "fail"
            } else if is_loading {
                "loading"
            } else {
                "online"
            }),
        ));
        map.extend(unless_empty("availability-zone", &node.endpoint.zone));
        Reply::Map(map)
    };
    let mut shards = BTreeMap::<NodeId, Vec<&Node>>::new();
    for node in cx.view.members() {
        shards.entry(node.shard).or_default().push(node);
    }
    let shard = |mut nodes: Vec<&Node>| {
        // Some clients take a shard's first node for its primary.
        nodes.sort_by_key(|node| (!node.is_voter(), node.is_replica()));
        let slots = nodes.iter().fold(SlotSet::default(), |all, node| union(&all, node.slots()));
        let slots = slots.ranges().flat_map(|range| [int(*range.start()), int(*range.end())]).collect();
        Reply::Map(vec![
            ("slots", Reply::Array(slots)),
            ("nodes", Reply::Array(nodes.into_iter().map(details).collect())),
        ])
    };
    Reply::Array(shards.into_values().map(shard).collect())
}

pub fn links(cx: &Context, facts: &dyn Facts) -> Reply {
    let describe = |id| {
        let link = cx.links.get(id).filter(|link| link.direction != Direction::Connecting)?;
        let (allocated, used) = facts.send_buffer(id);
        Some(Reply::Map(vec![
            ("direction", bulk(if link.is_inbound() { "from" } else { "to" })),
            ("node", bulk(link.node?)),
            ("create-time", Reply::Int(cx.clock.wall_at(link.created_at))),
            ("events", bulk(if used == 0 { "r" } else { "rw" })),
            ("send-buffer-allocated", int(allocated)),
            ("send-buffer-used", int(used)),
        ]))
    };
    let ids = cx.view.all().flat_map(|node| [node.contact.outbound, node.contact.inbound]).flatten();
    Reply::Array(ids.filter_map(describe).collect())
}

pub fn summary(view: &View) -> Summary {
    let slots = |is_counted: fn(&Node) -> bool| {
        view.voters().filter(|node| is_counted(node)).map(|node| node.owned.count()).sum()
    };
    Summary {
        slots_assigned: slots(|_| true),
        slots_suspected: slots(|node| node.health == Health::Suspected),
        slots_failed: slots(Node::is_failed),
        known_nodes: view.all().len(),
        size: view.voters().count(),
        current_epoch: view.current_epoch(),
        my_epoch: view.head_of(view.myself()).epoch,
    }
}

pub fn info(cx: &Context) -> Reply {
    let (summary, counters) = (summary(&cx.view), &cx.counters);
    let mut text = format!("cluster_state:{}\r\n", if cx.is_down { "fail" } else { "ok" });
    let mut field = |name: &str, value: u64| text.push_str(&format!("{name}:{value}\r\n"));
    let nodes = |is_counted: fn(&Node) -> bool| cx.view.all().filter(|node| is_counted(node)).count();
    for (name, value) in [
        ("cluster_slots_assigned", summary.slots_assigned),
        ("cluster_slots_ok", summary.slots_assigned - summary.slots_suspected - summary.slots_failed),
        ("cluster_slots_pfail", summary.slots_suspected),
        ("cluster_slots_fail", summary.slots_failed),
        ("cluster_nodes_pfail", nodes(|node| node.health == Health::Suspected)),
        ("cluster_nodes_fail", nodes(Node::is_failed)),
        ("cluster_voting_nodes_pfail", nodes(|node| node.is_voter() && node.health == Health::Suspected)),
        ("cluster_voting_nodes_fail", nodes(|node| node.is_voter() && node.is_failed())),
        ("cluster_known_nodes", summary.known_nodes),
        ("cluster_size", summary.size),
    ] {
        field(name, value as u64);
    }
    field("cluster_current_epoch", summary.current_epoch);
    field("cluster_my_epoch", summary.my_epoch);
    for (direction, counts) in [("sent", &counters.sent), ("received", &counters.received)] {
        for (kind, count) in KIND_NAMES.iter().zip(counts).filter(|(_, count)| **count > 0) {
            field(&format!("cluster_stats_messages_{kind}_{direction}"), *count);
        }
        field(&format!("cluster_stats_messages_{direction}"), counts.iter().sum());
    }
    field("cluster_stats_bytes_sent", counters.bytes_sent);
    field("cluster_stats_bytes_received", counters.bytes_received);
    field("total_cluster_links_buffer_limit_exceeded", counters.buffer_limit_exceeded);
    Reply::Text(text)
}
