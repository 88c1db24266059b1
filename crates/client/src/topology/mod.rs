//! The nodes of a group or a cluster and their links, discovered from the address of any one of them.
//!
//! ```text
//!   discovery.rs ── replies ──► report.rs ── Answer ──► crawl.rs ──► Topology
//!   sockets, threads            parsing                 whom to ask next, and with which password
//!        ▲                                                  │
//!        └──────────────────── Question ────────────────────┘
//! ```
//!
//! `survey.rs` is the discovery that a server runs repeatedly for the live picture of its own group.
//!
//! Only `discovery.rs` has I/O. Texts in a [`Topology`] come from other machines: escape them for the place where they are shown.

mod crawl;
mod discovery;
#[cfg(any(test, debug_assertions, feature = "fuzz"))]
pub mod fuzz;
mod hostnames;
mod hosts;
mod report;
mod sharing;
mod survey;
mod translation;

pub use crate::server::{LinkState, Product, Role};
pub use crawl::{Crawl, NODES_MAX, Question, Standing};
pub use discovery::{Discovery, DiscoveryError, SURVEYED_SECTIONS, Sessions};
pub use hosts::Hosts;
pub use report::{Answer, ClusterView, Event, Hello, Peer, Report, Watch};
pub use sharing::Drift;
pub use survey::{Own, SURVEY_CONNECTIONS_MAX, Survey};

use crate::listing::Address;
use crate::server::{Condition, Holding, Quorum, QuorumState, Server};
use crate::{Cause, Failure, Info};
use base::slots::SlotSet;

/// The channel on which sentinels announce themselves.
pub const HELLO_CHANNEL: &str = "__sentinel__:hello";

/// A group or a cluster at one moment. Nodes refer to each other by their position in `nodes`.
#[derive(Clone, Debug)]
pub struct Topology {
    /// The servers and the sentinels, in the order of their addresses.
    pub nodes: Vec<Node>,
    /// The name under which sentinels watch the primary.
    pub name: Option<String>,
    /// In a cluster, the primaries that have slots, in the order of their slots, as one node that knows them says.
    pub shards: Vec<Shard>,
    /// In a cluster, all nodes that the same node knows.
    pub listed: Vec<Listed>,
    /// Which addresses are on one machine.
    pub hosts: Hosts,
    /// More than [`NODES_MAX`] addresses were named, and the rest is left out.
    pub is_truncated: bool,
}

/// A server or a sentinel.
#[derive(Clone, Debug)]
pub struct Node {
    /// The address by which the other nodes know this node.
    pub address: Address,
    /// The address at which the node was asked.
    pub asked_at: Address,
    /// The node's other addresses.
    pub aliases: Vec<Address>,
    /// Who has named the node, which decides the password that the node gets.
    pub standing: Standing,
    /// The role that the node reports, or else the role that other nodes report for it.
    pub role: Role,
    /// Whether the node is a voter of a commit quorum.
    pub is_voter: bool,
    /// The node's replication link, if the node is a replica.
    pub link: Option<Link>,
    /// The node's report, or why there is none.
    pub report: Result<Report, Failure>,
}

/// A server that has answered.
#[derive(Clone, Copy, Debug)]
pub struct Seen<'a> {
    /// The server's index in the topology.
    pub at: usize,
    /// Its node.
    pub node: &'a Node,
    /// What it says of itself.
    pub server: &'a Server,
}

/// A server that has answered, and is in a commit quorum or waits for one.
#[derive(Clone, Copy, Debug)]
pub struct Member<'a> {
    /// The server's index in the topology.
    pub at: usize,
    /// Its node.
    pub node: &'a Node,
    /// What it says of itself.
    pub server: &'a Server,
    /// What it says of its commit quorum.
    pub quorum: &'a Quorum,
}

/// A replica's replication link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The index of the server that the replica replicates from, which may be a replica too.
    pub primary: usize,
    /// Whether writes flow.
    pub state: LinkState,
    /// Bytes that the replica has not acknowledged. Redis's replicas acknowledge once a second.
    pub lag_bytes: Option<u64>,
    /// The age of the replica's data. Only Rekindle's primaries know it.
    pub lag_ms: Option<u64>,
    /// Whole seconds since the replica's last acknowledgement.
    pub silent_s: Option<u64>,
}

/// A primary of a cluster with its slots. The shard's replicas are the nodes that have a link to that primary.
#[derive(Clone, Debug)]
pub struct Shard {
    /// The index of the primary, or `None` if the cluster has lost the primary's address.
    pub primary: Option<usize>,
    /// The shard's slots.
    pub slots: SlotSet,
    /// The cluster has agreed that the primary is down.
    pub is_failed: bool,
}

/// A node as its cluster lists it.
#[derive(Clone, Debug)]
pub struct Listed {
    /// Its node ID.
    pub id: String,
    /// The index of whatever is at its address.
    pub node: Option<usize>,
    /// The index of its primary.
    pub primary: Option<usize>,
    /// The cluster has dropped its address, because a node with another ID has answered there.
    pub is_displaced: bool,
}

impl Node {
    /// Whether this is one of the node's addresses.
    pub fn has_address(&self, address: &Address) -> bool {
        self.address == *address || self.aliases.contains(address)
    }

    /// What the node knows of its cluster, if it was asked for that.
    pub fn cluster(&self) -> Option<&ClusterView> {
        self.report.as_ref().ok()?.cluster.as_deref()
    }

    /// The node's `INFO`, which is empty if the node has not answered.
    pub fn info(&self) -> &Info {
        static EMPTY: Info = Info::EMPTY;
        self.report.as_ref().map_or(&EMPTY, |report| &report.info)
    }

    /// What the node says of itself, if it has answered.
    pub fn server(&self) -> Option<&Server> {
        Some(&self.report.as_ref().ok()?.server)
    }

    /// What the node says of its commit quorum, if it has answered and has one.
    pub fn quorum(&self) -> Option<&Quorum> {
        self.server()?.quorum.as_ref()
    }

    /// Whether the node can do its work.
    pub fn condition(&self) -> Condition<'_> {
        match &self.report {
            Ok(report) => report.server.condition(),
            Err(failure) => Condition::Silent(failure),
        }
    }

    /// Whether the node has not answered at all, and so may only be slow.
    pub fn is_silent(&self) -> bool {
        self.report.as_ref().is_err_and(Failure::is_silence)
    }

    /// The question that asks this node again, with the same password.
    pub fn question(&self) -> Question {
        Question { address: self.asked_at.clone(), standing: self.standing }
    }

    /// Whether the node is reading its own files. It then claims the role of a primary, whatever it will be.
    pub fn is_starting(&self) -> bool {
        self.server().is_some_and(|server| server.is_starting())
    }

    /// Whether the node is a server of any role, and not a sentinel.
    pub fn is_server(&self) -> bool {
        self.role != Role::Sentinel
    }
}

impl Topology {
    /// The node that has this address.
    pub fn find(&self, address: &Address) -> Option<usize> {
        self.nodes.iter().position(|node| node.has_address(address))
    }

    /// The addresses of the [silent](Node::is_silent) nodes.
    pub fn silent(&self) -> Vec<Address> {
        self.nodes.iter().filter(|node| node.is_silent()).map(|node| node.address.clone()).collect()
    }

    /// Those of [`Topology::silent`] whose nodes have one of these addresses.
    pub fn silent_among(&self, addresses: &[Address]) -> Vec<Address> {
        let is_meant = |node: &&Node| node.is_silent() && addresses.iter().any(|address| node.has_address(address));
        self.nodes.iter().filter(is_meant).map(|node| node.address.clone()).collect()
    }

    /// The nodes that have answered, except the one at the first address. The next survey asks them too, in case that address is gone.
    pub fn seeds(&self) -> Vec<Question> {
        self.nodes
            .iter()
            .filter(|node| node.report.is_ok() && node.standing != Standing::First)
            .map(Node::question)
            .collect()
    }

    /// The node at this index, if it is a server that has answered.
    pub fn server(&self, at: usize) -> Option<Seen<'_>> {
        let node = Some(&self.nodes[at]).filter(|node| node.is_server())?;
        Some(Seen { at, node, server: node.server()? })
    }

    /// The servers that have answered.
    pub fn servers(&self) -> impl Iterator<Item = Seen<'_>> {
        (0..self.nodes.len()).filter_map(|at| self.server(at))
    }

    /// The node at this index, if it has answered, and is in a commit quorum or waits for one.
    pub fn member(&self, at: usize) -> Option<Member<'_>> {
        let Seen { at, node, server } = self.server(at)?;
        Some(Member { at, node, server, quorum: server.quorum.as_ref()? })
    }

    /// The servers that have answered, and are in any commit quorum or wait for one.
    pub fn members(&self) -> impl Iterator<Item = Member<'_>> {
        (0..self.nodes.len()).filter_map(|at| self.member(at))
    }

    /// Whether a node is known to be down. A node that nobody has asked is down if a sentinel says so.
    pub fn is_down(&self, at: usize) -> bool {
        let node = &self.nodes[at];
        match &node.report {
            Err(Failure::Unreachable(_)) => !self.is_heard(at) && !self.is_sighted(at),
            Err(Failure::NotAsked | Failure::Stranger) => {
                let mut watches = self.nodes.iter().filter_map(|other| other.report.as_ref().ok()?.watch.as_ref());
                watches.any(|watch| {
                    let mut peers = watch.replicas.iter().chain(&watch.sentinels).chain([&watch.primary]);
                    peers.any(|peer| {
                        peer.is_down && (peer.address == node.address || node.aliases.contains(&peer.address))
                    })
                })
            }
            Ok(_) | Err(Failure::NeedsLogin | Failure::LoginRefused | Failure::Refused(_)) => false,
        }
    }

    /// Whether the other end of one of this node's replication links has just heard from it. A replica acknowledges once a second.
    fn is_heard(&self, at: usize) -> bool {
        let hears_it = |seen: Seen| {
            let is_linked = seen.node.link.is_some_and(|link| link.primary == at && link.state == LinkState::Up);
            // An idle link carries a heartbeat only every ten seconds, but a voter also keeps asking the other voters.
            let has_asked_it =
                seen.node.is_voter && seen.server.quorum.as_ref().is_some_and(|quorum| self.has_sighted(quorum, at));
            is_linked && (seen.server.replication.idle_s.is_some_and(|idle_s| idle_s <= 1) || has_asked_it)
        };
        self.nodes[at].link.and_then(|link| link.silent_s).is_some_and(|silent_s| silent_s <= 1)
            || self.servers().any(hears_it)
    }

    /// Whether a voter has found this node running, where the primary is hidden too and so cannot say. A sighting can be some seconds old,
    /// so it does not count against a port that refuses connections.
    fn is_sighted(&self, at: usize) -> bool {
        let is_hidden =
            |at: usize| matches!(&self.nodes[at].report, Err(Failure::Unreachable(why)) if why.cause != Cause::Closed);
        let has_hidden_primary = |member: &Member| {
            member.node.link.is_some_and(|link| is_hidden(link.primary) && self.is_heard(link.primary))
        };
        let mut witnesses = self.members().filter(|member| member.quorum.is_voter).filter(has_hidden_primary);
        is_hidden(at) && witnesses.any(|member| self.has_sighted(member.quorum, at))
    }

    /// Whether a server has answered this member at the node's address, when the member last asked there.
    pub(crate) fn has_sighted(&self, member: &Quorum, at: usize) -> bool {
        let mut sightings = member.sightings.iter().flatten();
        sightings.any(|sighting| sighting.holding != Holding::Unknown && self.find(&sighting.address) == Some(at))
    }

    /// The nodes that have this role.
    pub fn with_role(&self, role: Role) -> Vec<usize> {
        (0..self.nodes.len()).filter(|at| self.nodes[*at].role == role).collect()
    }

    /// The direct replicas of a server.
    pub fn replicas_of(&self, primary: usize) -> Vec<usize> {
        (0..self.nodes.len()).filter(|at| self.nodes[*at].link.is_some_and(|link| link.primary == primary)).collect()
    }

    /// Whether the servers run in cluster mode.
    pub fn is_cluster(&self) -> bool {
        self.nodes.iter().filter_map(Node::server).any(|server| server.is_clustered)
    }

    /// Whether a server has the option `group-shard`.
    pub fn has_shards(&self) -> bool {
        self.servers().any(|seen| seen.server.shard.is_some())
    }

    /// Whether clients meet a cluster. A half-converted group is none while a server without cluster mode leads it.
    pub fn serves_as_cluster(&self) -> bool {
        let leads_as_group = |leader: Member| {
            let mut mates = self.members().filter(|other| other.quorum.group == leader.quorum.group);
            !leader.server.is_clustered
                && leader.quorum.lead.is_some()
                && mates.all(|other| other.quorum.epoch <= leader.quorum.epoch)
        };
        self.is_cluster() && (self.shards.len() > 1 || !self.members().any(leads_as_group))
    }

    /// Whether this node is the primary of a shard that has slots.
    pub fn owns_slots(&self, at: usize) -> bool {
        self.shards.iter().any(|shard| shard.primary == Some(at))
    }

    /// The primaries that have slots and have answered.
    pub fn slot_owners(&self) -> impl Iterator<Item = Seen<'_>> {
        let answering = self.shards.iter().filter_map(|shard| self.server(shard.primary?));
        answering.filter(|seen| !seen.server.is_starting() && !self.is_outside(seen.at))
    }

    /// Whether a server runs in cluster mode and is no part of the cluster, as after the loss of its disk.
    pub fn is_outside(&self, at: usize) -> bool {
        let Some(seen) = self.server(at) else { return false };
        if !seen.server.is_clustered || seen.server.is_starting() {
            return false;
        }

        if let Some(view) = seen.node.cluster() {
            let is_listed = self.listed.iter().any(|listed| listed.id == view.myself.id);
            return view.myself.slots.is_empty() && (view.is_alone || !is_listed);
        }
        // A survey does not ask the other nodes for their views.
        let is_listed = self.listed.iter().any(|listed| listed.node == Some(at));
        !is_listed && !self.shards.is_empty() && seen.server.quorum_state() == Some(QuorumState::Founding)
    }

    /// The replication trees. Each tree lists its nodes with their depth, every node before its replicas. Every server is in exactly one
    /// tree: if replicas form a cycle, one of them stands in as the root.
    pub fn trees(&self) -> Vec<Vec<(usize, usize)>> {
        let servers = || (0..self.nodes.len()).filter(|at| self.nodes[*at].is_server());
        let owners = self.shards.iter().filter_map(|shard| shard.primary);
        let roots = owners.chain(servers()).filter(|at| self.nodes[*at].link.is_none());
        let mut is_placed: Vec<bool> = self.nodes.iter().map(|node| !node.is_server()).collect();
        let mut trees = Vec::new();
        for root in roots.chain(servers()) {
            let (mut tree, mut pending) = (Vec::new(), vec![(root, 0)]);
            while let Some((node, depth)) = pending.pop() {
                if !std::mem::replace(&mut is_placed[node], true) {
                    tree.push((node, depth));
                    pending.extend(self.replicas_of(node).into_iter().rev().map(|replica| (replica, depth + 1)));
                }
            }
            if !tree.is_empty() {
                trees.push(tree);
            }
        }
        trees
    }
}

#[cfg(test)]
mod tests;
