//! The orders by which servers meet, join and leave on the cluster bus. No I/O.

use crate::group::decisions::decision::{Decision, Order, Replies, Request, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::pending::Pending;
use crate::group::decisions::shard_error::ShardError;
use crate::group::decisions::words::name;
use client::group::Picture;
use client::listing::{Address, Line};
use client::mutants::{Mutant, breaks};
use client::reply::text;
use client::topology::Node;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// A node's own line in its `CLUSTER NODES`.
pub fn own_line(node: &Node) -> Decision<&Line> {
    match (node.cluster(), node.server()) {
        (Some(view), _) => Ok(&view.myself),
        (None, Some(server)) if !server.is_clustered => Err(ShardError::Unconverted(node.address.clone()).into()),
        (None, _) => wait(format!("{} does not answer CLUSTER NODES", name(&node.address))),
    }
}

/// The nodes that a node knows, itself included.
pub fn view(replies: &Replies, node: &Node) -> Decision<Vec<Line>> {
    let reply = replies.to(Request::new(node, "cluster|nodes", &[]))?;
    let mut lines =
        Line::parse_all(&text(reply)).ok_or_else(|| Error::Unreadable(node.address.clone(), "its nodes"))?;
    lines.retain(|line| !line.has_flag("handshake"));
    Ok(lines)
}

fn is_among(lines: &[Line], node: &Node) -> bool {
    node.cluster().is_some_and(|view| lines.iter().any(|line| line.id == view.myself.id))
}

/// The running nodes that `teller` knows, itself included.
pub fn known_to<'a>(group: &'a Picture, replies: &Replies, teller: &Node) -> Decision<Vec<&'a Node>> {
    own_line(teller)?;
    let lines = view(replies, teller)?;
    Ok(group.topology().nodes.iter().filter(|node| is_among(&lines, node) && !node.is_starting()).collect())
}

/// The nodes of these servers, if they run in this shard and have read their files.
pub fn running<'a>(group: &'a Picture, servers: &[Address]) -> Vec<&'a Node> {
    let is_in_shard = |node: &&Node| node.server().is_some_and(|server| server.shard == group.shard());
    let nodes = servers.iter().filter(|address| group.is_running(address)).filter_map(|address| group.node(address));
    nodes.filter(is_in_shard).filter(|node| node.cluster().is_some() && !node.is_starting()).collect()
}

/// Refuses if one of these servers runs outside cluster mode, although it belongs to a shard.
pub fn check_converted(group: &Picture, servers: &[Address]) -> Result<(), ShardError> {
    let is_plain = |address: &&Address| group.server(address).is_some_and(|server| server.shard.is_none());
    match servers.iter().find(is_plain) {
        Some(address) if group.shard().is_some() => Err(ShardError::Unconverted(address.clone())),
        Some(_) | None => Ok(()),
    }
}

/// Introduces the `new` nodes to each other and to the `others`, in both directions. Gossip would take many seconds.
pub fn introduce(group: &Picture, replies: &Replies, new: &[&Node], others: &[&Node]) -> Decision<()> {
    let mut all = new.to_vec();
    for other in others {
        if !all.iter().any(|node| node.address == other.address) {
            all.push(other);
        }
    }

    let mut requests = Vec::new();
    let mut lack = None;
    for (at, node) in all.iter().enumerate() {
        let lines = view(replies, node)?;
        let wanted = if at < new.len() { &all } else { new };

        for stranger in wanted.iter().filter(|other| !is_among(&lines, other)) {
            requests.push(meeting(group, node, stranger)?);
            lack = Some(format!(
                "{} has not met {}. If that lasts, check that the machines reach each other's cluster bus, here on \
                 port {}. A removed server is ignored for a minute",
                name(&node.address),
                name(&stranger.address),
                own_line(stranger)?.bus_port
            ));
        }
    }
    lack.map_or(Ok(()), |text| Err(Order::all(by_node(requests), Pending::new(text)).into()))
}

/// Joins neighbouring requests for one node, since each request costs a connection.
fn by_node(requests: Vec<Request>) -> Vec<Request> {
    let join = |own: &[Request]| Request {
        commands: own.iter().flat_map(|request| request.commands.clone()).collect(),
        ..own[0].clone()
    };
    requests.chunk_by(|one, other| one.to == other.to).map(join).collect()
}

/// `CLUSTER MEET` takes no host name. The nodes use the announced names once they have met.
fn meeting(group: &Picture, node: &Node, stranger: &Node) -> Decision<Request> {
    let Address { host, port } = &stranger.address;
    let Some(ip) = group.topology().hosts.ips(host).min_by_key(IpAddr::is_ipv6) else {
        return wait(format!("the host of {} does not resolve here", name(&stranger.address)));
    };
    let bus_port = own_line(stranger)?.bus_port;
    Ok(Request::new(node, "cluster|meet", &[&ip.to_string(), &port.to_string(), &bus_port.to_string()]))
}

/// In a shard, makes each of these servers that is running a replica of `primary`. A server of a plain group finds its
/// primary by itself.
pub fn join(group: &Picture, replies: &Replies, servers: &[Address], primary: &Node) -> Decision<()> {
    let mut new = running(group, servers);
    new.retain(|node| node.address != primary.address);
    if new.is_empty() {
        return Ok(());
    }
    introduce(group, replies, &new, &known_to(group, replies, primary)?)?;

    // A member of the commit quorum follows by itself, and `CLUSTER REPLICATE` would make it leave the quorum.
    let Line { id, address, .. } = own_line(primary)?;
    let follows = |node: &Node| node.cluster().is_some_and(|view| view.myself.primary.as_ref() == Some(id));
    new.retain(|node| !group.contains(node) && !follows(node));
    let Some(first) = new.first() else { return Ok(()) };

    // `CLUSTER MEET` gives only an IP address, and a voter keeps the primary's first address. So wait for the name.
    for node in &new {
        if !view(replies, node)?.iter().any(|line| line.id == *id && line.address == *address) {
            return wait(format!("{} has not learned the name of {} yet", name(&node.address), name(&primary.address)));
        }
    }

    let pending = format!("{} does not follow {} yet", name(&first.address), name(&primary.address));
    let requests = new.iter().map(|node| Request::new(node, "cluster|replicate", &[id])).collect();
    Err(Order::all(requests, Pending::new(pending)).into())
}

/// Whether a line describes one of these servers.
pub fn is_at(group: &Picture, line: &Line, servers: &[Address]) -> bool {
    servers.iter().any(|server| {
        let has_name = line.hostname.as_ref() == Some(&server.host) && line.address.port == server.port;
        has_name || line.address == *server || group.node(server).is_some_and(|node| node.has_address(&line.address))
    })
}

/// Whether a node with another ID has taken this line's address, as happens after the loss of a disk.
pub fn is_displaced(group: &Picture, line: &Line) -> bool {
    let has_id = |node: &Node| node.cluster().is_some_and(|view| view.myself.id == line.id);
    let is_taken = line.has_flag("noaddr") || group.node(&line.address).and_then(Node::cluster).is_some();
    is_taken && !group.topology().nodes.iter().any(has_id)
}

/// Has the cluster forget nodes. A command can stall between its look and its `CLUSTER NODES`, and a new node may take
/// a removed node's address meanwhile. So the command forgets an ID only if it saw that ID listed before the look.
#[derive(Debug, Default)]
pub struct Forgetting {
    /// The nodes that seemed gone in earlier looks.
    listed_ids: BTreeSet<String>,
}

impl Forgetting {
    /// Whether each node that `is_gone` was listed before this look. If not, the caller must look again.
    pub fn is_look_newer(
        &mut self,
        group: &Picture,
        replies: &Replies,
        teller: &Node,
        is_gone: impl Fn(&Line) -> bool,
    ) -> Decision<bool> {
        let mut ids = BTreeSet::new();
        for node in known_to(group, replies, teller)? {
            if !is_gone(own_line(node)?) {
                ids.extend(view(replies, node)?.into_iter().filter(&is_gone).map(|line| line.id));
            }
        }

        let is_newer = ids.is_subset(&self.listed_ids);
        self.listed_ids.extend(ids);
        Ok(is_newer || breaks(Mutant::ForgetsByOldLook))
    }

    /// Has the running nodes that `teller` knows forget each node that `is_gone`.
    pub fn advance(
        &mut self,
        group: &Picture,
        replies: &Replies,
        teller: &Node,
        is_gone: impl Fn(&Line) -> bool,
    ) -> Decision<()> {
        let pending = "the cluster still lists a server that has left";
        if !self.is_look_newer(group, replies, teller, &is_gone)? {
            return wait(pending);
        }

        let mut requests = Vec::new();
        for node in known_to(group, replies, teller)? {
            let own = own_line(node)?;
            if is_gone(own) {
                continue;
            }

            for line in view(replies, node)? {
                // No node can forget its own primary.
                if is_gone(&line) && own.primary.as_ref() != Some(&line.id) {
                    requests.push(Request::new(node, "cluster|forget", &[&line.id]));
                }
            }
        }

        if requests.is_empty() {
            return Ok(());
        }
        Err(Order::all(by_node(requests), Pending::new(pending)).into())
    }
}

/// Resets each of these servers that is running, so that it can be added again. The cluster must have forgotten them.
pub fn reset(group: &Picture, servers: &[Address]) -> Decision<()> {
    let mut nodes = running(group, servers);
    nodes.retain(|node| group.contains(node) || node.cluster().is_some_and(|view| !view.is_alone));
    nodes.sort_by_key(|node| group.is_primary(&node.address));
    let Some(first) = nodes.first() else { return Ok(()) };

    let pending =
        format!("{} has not left the cluster. If that lasts, stop it and repeat the command", name(&first.address));
    let requests = nodes.into_iter().map(reset_request).collect::<Decision<_>>()?;
    Err(Order::all(requests, Pending::new(pending)).into())
}

/// Resets only the members of a removed shard. A server without the shard's ID may be about to found another shard.
pub fn reset_members(shard: &Picture) -> Decision<()> {
    reset(shard, &Vec::from_iter(shard.members().map(|member| member.node.address.clone())))
}

/// Names the node's ID, since a stalled command may reach a later node at the same address.
fn reset_request(node: &Node) -> Decision<Request> {
    Ok(Request::new(node, "cluster|reset", &["HARD", "ID", &own_line(node)?.id]))
}
