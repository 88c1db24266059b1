//! What one node reports about itself and other nodes, parsed from its replies. This module has no I/O, and no input makes it panic.

use crate::listing::{Address, Line};
use crate::reply::{field, text};
use crate::server::{Product, Role, Server, address, address_in};
use crate::{Admission, Info, Refusal};
use resp::Value;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The maximum number of lines in a `CLUSTER NODES` reply. Each line takes 2 kB once it is parsed.
const LINES_MAX: usize = 4096;
/// Twice the number of events that a Rekindle server remembers.
const EVENTS_MAX: usize = 64;

/// A node's replies to a discovery.
#[derive(Clone, Debug)]
pub struct Answer {
    /// What the topology keeps.
    pub report: Report,
    /// A cluster node's `CLUSTER NODES`. It is not kept for each node, because all lists together grow with the square of the cluster.
    pub listing: Vec<Line>,
}

/// What a node has reported.
#[derive(Clone, Debug)]
pub struct Report {
    /// What the node's `INFO` says.
    pub server: Server,
    /// The fields of that reply, for the tools that compare or copy them.
    pub info: Info,
    /// How the node has admitted the discovery's session.
    pub admission: Admission,
    /// What a sentinel knows of the group, unless it does not watch the group.
    pub watch: Option<Watch>,
    /// What a cluster node knows of the cluster.
    pub cluster: Option<Box<ClusterView>>,
    /// The commands that the node has refused. The fields above lack what those commands would have returned.
    pub refusals: Vec<Refusal>,
}

/// What a sentinel knows of one group.
#[derive(Clone, Debug)]
pub struct Watch {
    /// The group's name.
    pub name: String,
    /// The primary.
    pub primary: Peer,
    /// How many sentinels must find the primary down.
    pub quorum: u64,
    /// The option `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// The option `failover-timeout`.
    pub failover_timeout_ms: u64,
    /// The primary's direct replicas.
    pub replicas: Vec<Peer>,
    /// The other sentinels.
    pub sentinels: Vec<Peer>,
}

/// A node as a sentinel sees it.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its address.
    pub address: Address,
    /// The sentinel considers the node down (sdown).
    pub is_down: bool,
}

/// What a cluster node knows of the cluster.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// The node's own line of `CLUSTER NODES`.
    pub myself: Line,
    /// A hash of the owners of all slots. Nodes that agree on the owners have the same one.
    pub owners_hash: u64,
    /// `CLUSTER INFO` says that the node serves no keys.
    pub is_down: bool,
    /// The node knows no other node.
    pub is_alone: bool,
}

/// A sentinel's announcement of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The name of the group.
    pub name: String,
    /// The sentinel.
    pub sentinel: Address,
}

/// A change of role or a sync that a server remembers in `INFO group`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event<'a> {
    /// When it happened, Unix milliseconds on that server's clock.
    pub at_ms: u64,
    /// What happened, such as `promoted` or `full-sync`.
    pub name: &'a str,
    /// The primary that the event is about. For a promotion, the former primary.
    pub primary: Option<Address>,
    /// For how long the link had been down before a promotion.
    pub down_ms: Option<u64>,
    /// Why a full sync was needed.
    pub reason: &'a str,
    /// The size of a full sync.
    pub bytes: Option<u64>,
    /// The duration of a full sync.
    pub took_ms: Option<u64>,
}

/// The address in a line of `CLUSTER NODES`, unless the node is still in its handshake or has no address.
pub(super) fn member_address(line: &Line) -> Option<Address> {
    let is_member = !line.has_flag("handshake") && !line.has_flag("noaddr");
    address(&line.address.host, &line.address.port.to_string()).filter(|_| is_member)
}

impl Answer {
    /// The answer of a node whose `INFO` is this.
    pub fn new(info: &Value, admission: Admission) -> Self {
        Self::of(Info::of(info), admission)
    }

    pub(super) fn of(info: Info, admission: Admission) -> Self {
        let report =
            Report { server: Server::of(&info), info, admission, watch: None, cluster: None, refusals: Vec::new() };
        Self { report, listing: Vec::new() }
    }

    /// Adds the replies to `CLUSTER NODES` and `CLUSTER INFO`.
    pub fn add_cluster(&mut self, nodes: &Value, info: &Value) {
        let nodes = text(nodes);
        let lines = if nodes.lines().count() <= LINES_MAX { Line::parse_all(&nodes) } else { None };
        let lines = lines.unwrap_or_default();
        let Some(myself) = lines.iter().find(|line| line.has_flag("myself")).cloned() else {
            return self.report.refusals.push(Refusal::new("cluster|nodes", b"the reply cannot be read"));
        };
        let hash = |line: &Line| {
            let mut hasher = DefaultHasher::new();
            (&line.id, line.slots.as_bytes()).hash(&mut hasher);
            hasher.finish()
        };
        let owners_hash = lines.iter().filter(|line| !line.slots.is_empty()).map(hash).fold(0, u64::wrapping_add);
        let is_down = Info::of(info).get("cluster_state") == "fail";
        let is_alone = lines.iter().filter(|line| !line.has_flag("handshake")).count() == 1;
        self.report.cluster = Some(Box::new(ClusterView { myself, owners_hash, is_down, is_alone }));
        self.listing = lines;
    }
}

impl Report {
    /// Sets a field of `INFO` that was learned in another way.
    pub fn amend(&mut self, field: String, value: String) {
        self.info.insert(field, value);
        self.server = Server::of(&self.info);
    }

    /// Whether the node is a sentinel.
    pub fn is_sentinel(&self) -> bool {
        self.server.role == Role::Sentinel
    }

    /// The node's product, and that product's version.
    pub fn product(&self) -> (Product, &str) {
        (self.server.product, &self.server.version)
    }

    /// A field of `INFO` that counts something, or 0.
    pub fn count(&self, field: &str) -> u64 {
        self.info.count(field)
    }

    /// The keys in all databases.
    pub fn keys(&self) -> u64 {
        self.server.keys
    }

    /// The role changes and syncs that the node remembers.
    pub fn events(&self) -> Vec<Event<'_>> {
        let event = |(_, field)| {
            let part = |name| self.info.part(field, name);
            let number = |name| part(name).parse().ok();
            Some(Event {
                at_ms: number("at_ms")?,
                name: part("event"),
                primary: address(part("host"), part("port")),
                down_ms: number("down_ms"),
                reason: part("reason"),
                bytes: number("bytes"),
                took_ms: number("took_ms"),
            })
        };
        self.info.numbered("group_event").filter_map(event).take(EVENTS_MAX).collect()
    }

    /// The replicas that have logged in as the user who asked.
    pub(super) fn peers(&self, only_with_password: bool) -> Vec<Address> {
        let counts = |(_, field): &(u32, &str)| !only_with_password || self.info.part(field, "has_password") == "1";
        self.info.numbered("group_peer").filter(counts).filter_map(|(_, field)| address_in(&self.info, field)).collect()
    }

    /// The node's own address in the list of voters.
    pub(super) fn own_voter(&self) -> Option<Address> {
        let quorum = self.server.quorum.as_ref()?;
        Some(quorum.voters.iter().find(|voter| voter.id == quorum.id)?.address.clone())
    }

    /// The voters in the node's record.
    pub(crate) fn voters(&self) -> impl Iterator<Item = &Address> {
        self.server.quorum.iter().flat_map(|quorum| &quorum.voters).map(|voter| &voter.address)
    }

    /// The members that the node's record lists with their sites.
    pub(super) fn site_members(&self) -> impl Iterator<Item = &Address> {
        self.server.quorum.iter().flat_map(|quorum| &quorum.sites.members).map(|(_, address)| address)
    }
}

impl Watch {
    /// How many sentinels this one knows, and how many of them it finds up. Both numbers include the sentinel itself.
    pub fn count_sentinels(&self) -> (usize, usize) {
        (self.sentinels.len() + 1, self.sentinels.iter().filter(|peer| !peer.is_down).count() + 1)
    }

    /// The groups in a reply to `SENTINEL MASTERS`, without their replicas and sentinels.
    pub fn parse_all(masters: &Value) -> Vec<Self> {
        let watch = |entry| {
            let number = |name| field(entry, name).parse().unwrap_or(0);
            Some(Self {
                name: field(entry, "name"),
                primary: Peer::parse(entry)?,
                quorum: number("quorum"),
                down_after_ms: number("down-after-milliseconds"),
                failover_timeout_ms: number("failover-timeout"),
                replicas: Vec::new(),
                sentinels: Vec::new(),
            })
        };
        masters.elements().iter().filter_map(watch).collect()
    }
}

impl Peer {
    /// The nodes in a reply to `SENTINEL REPLICAS` or `SENTINEL SENTINELS`.
    pub fn parse_all(reply: &Value) -> Vec<Self> {
        reply.elements().iter().filter_map(Self::parse).collect()
    }

    /// One of those nodes, or the reply to `SENTINEL MASTER`.
    pub fn parse(entry: &Value) -> Option<Self> {
        let is_down = field(entry, "flags").split(',').any(|flag| flag == "s_down");
        Some(Self { address: address(&field(entry, "ip"), &field(entry, "port"))?, is_down })
    }
}

impl Hello {
    /// Reads a message of the hello channel: `host,port,id,epoch,name,primary's host,primary's port,its epoch`.
    pub fn parse(message: &Value) -> Option<Self> {
        let [_, _, payload] = message.elements() else { return None };
        let payload = text(payload);
        let [host, port, _, _, name, _, _, _] = payload.splitn(9, ',').collect::<Vec<_>>()[..] else { return None };
        Some(Self { name: name.to_owned(), sentinel: address(host, port)? })
    }
}
