//! What one node reports about itself and other nodes, parsed from its replies. This module has no I/O, and no input makes it panic.

use crate::listing::{Address, Line};
use crate::reply::{field, text};
use crate::{Admission, Info, Refusal};
use resp::Value;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The longest name that DNS allows.
const HOST_BYTES_MAX: usize = 253;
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
    /// The node's `INFO`.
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

/// How far the archive of a server is behind. Only Rekindle reports this lag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchiveLag {
    /// The age of the oldest write that the archive may lack, milliseconds.
    pub ms: u64,
    /// The bytes of the stream that the archive lacks. Unknown until a snapshot is stored.
    pub bytes: Option<u64>,
    /// An archiver is connected.
    pub has_archiver: bool,
}

impl ArchiveLag {
    /// Whether the lag is too long to blame on one slow request to the archive's store. The alert `RekindleArchiveStalls` has the same limit.
    pub fn is_stalled(self) -> bool {
        self.ms > 60_000
    }
}

/// The product that a server runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    /// Rekindle.
    Rekindle,
    /// Redis, or any server that identifies itself as neither Rekindle nor Valkey.
    Redis,
    /// Valkey.
    Valkey,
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

/// A replica as the `INFO` of its primary lists it.
pub(super) struct Listed {
    pub address: Address,
    pub is_online: bool,
    pub lag_bytes: Option<u64>,
    pub lag_ms: Option<u64>,
    pub silent_s: Option<u64>,
}

/// Parses an address, if a client could connect to it. That excludes tools that copy a server, which appear as replicas with port 0, and
/// the host `?`, which a voter without a primary reports.
fn address(host: &str, port: &str) -> Option<Address> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:%".contains(&byte);
    let is_host = (1..=HOST_BYTES_MAX).contains(&host.len()) && host.bytes().all(is_plain);
    Some(Address { host: host.to_owned(), port: port.parse().ok().filter(|port| *port != 0 && is_host)? })
}

/// The address in a line of `CLUSTER NODES`, unless the node is still in its handshake or has no address.
pub(super) fn member_address(line: &Line) -> Option<Address> {
    let is_member = !line.has_flag("handshake") && !line.has_flag("noaddr");
    address(&line.address.host, &line.address.port.to_string()).filter(|_| is_member)
}

impl Answer {
    /// The answer of a node whose `INFO` is this.
    pub fn new(info: &Value, admission: Admission) -> Self {
        let info = Info::of(info);
        let report = Report { info, admission, watch: None, cluster: None, refusals: Vec::new() };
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
        self.report.cluster = Some(Box::new(ClusterView { myself, owners_hash, is_down }));
        self.listing = lines;
    }
}

impl Report {
    /// Whether the node is a sentinel.
    pub fn is_sentinel(&self) -> bool {
        ["redis_mode", "server_mode"].iter().any(|field| self.info.get(field) == "sentinel")
    }

    /// The node's product, and that product's version.
    pub fn product(&self) -> (Product, &str) {
        let own = [(Product::Rekindle, "rekindle_version"), (Product::Valkey, "valkey_version")];
        let mut versions = own.into_iter().map(|(product, field)| (product, self.info.get(field)));
        versions.find(|(_, version)| !version.is_empty()).unwrap_or((Product::Redis, self.info.get("redis_version")))
    }

    /// A field of `INFO` that counts something, or 0.
    pub fn count(&self, field: &str) -> u64 {
        self.info.get(field).parse().unwrap_or(0)
    }

    /// The bytes of memory that the node has allocated.
    pub fn memory_bytes(&self) -> u64 {
        self.count("used_memory")
    }

    /// The node's commands per second, over the last second or two.
    pub fn ops_per_s(&self) -> u64 {
        self.count("instantaneous_ops_per_sec")
    }

    /// The keys in all databases.
    pub fn keys(&self) -> u64 {
        self.sum_of_databases("keys")
    }

    /// The keys that have an expiry, in all databases.
    pub fn expiring_keys(&self) -> u64 {
        self.sum_of_databases("expires")
    }

    fn sum_of_databases(&self, part: &str) -> u64 {
        let counts = self.info.numbered("db").map(|(_, field)| self.info.part(field, part).parse().unwrap_or(0));
        counts.fold(0, u64::saturating_add)
    }

    /// The error code that writes currently get, or `PAUSED`. Only Rekindle reports this code, in `INFO group`. For other servers,
    /// `OOM` and `NOREPLICAS` are inferred from `INFO`.
    pub fn write_obstacle(&self) -> Option<&str> {
        let (limit, policy) = (self.count("maxmemory"), self.info.get("maxmemory_policy"));
        let used = self.memory_bytes().saturating_sub(self.count("mem_not_counted_for_evict"));
        let can_evict = policy.starts_with("allkeys") || (policy.starts_with("volatile") && self.expiring_keys() > 0);
        match self.info.get("group_writes") {
            "" if limit > 0 && used > limit && !can_evict => Some("OOM"),
            "" if self.info.get("min_slaves_good_slaves") == "0" => Some("NOREPLICAS"),
            "" | "ok" => None,
            code => Some(code),
        }
    }

    /// How far the node's archive is behind, if the node has had an archiver.
    pub fn archive_lag(&self) -> Option<ArchiveLag> {
        Some(ArchiveLag {
            ms: self.info.get("archive_lag_ms").parse().ok()?,
            bytes: self.info.get("archive_lag_bytes").parse().ok(),
            has_archiver: self.count("connected_archivers") > 0,
        })
    }

    /// The seconds until the node's `server`, `client` or `ca` certificate expires, if the node has that certificate and reports it.
    pub fn certificate_left_s(&self, which: &str) -> Option<u64> {
        // Valkey reports 0 seconds for a certificate that it does not have.
        let is_there = !["", "none"].contains(&self.info.get(&format!("tls_{which}_cert_serial")));
        self.info.get(&format!("tls_{which}_cert_expires_in_seconds")).parse().ok().filter(|_| is_there)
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
        self.info.numbered("group_peer").filter(counts).filter_map(|(_, field)| self.address_in(field)).collect()
    }

    /// The node's own address in the list of voters.
    pub(super) fn own_voter(&self) -> Option<Address> {
        let is_own = |(_, field): &(u32, &str)| self.info.part(field, "id") == self.info.get("quorum_id");
        self.address_in(self.info.numbered("quorum_voter").find(is_own)?.1)
    }

    pub(crate) fn address_in(&self, field: &str) -> Option<Address> {
        address(self.info.part(field, "host"), self.info.part(field, "port"))
    }

    /// The server that the node replicates from.
    pub(super) fn primary(&self) -> Option<Address> {
        address(self.info.get("master_host"), self.info.get("master_port"))
    }

    pub(super) fn replicas(&self) -> Vec<Listed> {
        let listed = |(_, field)| {
            let part = |name| self.info.part(field, name);
            let is_online = part("state") == "online";
            let number = |name| part(name).parse::<u64>().ok().filter(|_| is_online);
            Some(Listed {
                address: address(part("ip"), part("port"))?,
                is_online,
                lag_bytes: number("offset").map(|offset| self.count("master_repl_offset").saturating_sub(offset)),
                lag_ms: number("lag_ms"),
                silent_s: number("lag"),
            })
        };
        self.info.numbered("slave").filter_map(listed).collect()
    }

    /// The machines that `QUORUM REMOVE` keeps out of the node's commit quorum.
    pub fn removed(&self) -> Vec<Address> {
        self.info.numbered("quorum_removed").filter_map(|(_, field)| self.address_in(field)).collect()
    }

    /// The members that the node's record lists with their sites.
    pub(crate) fn site_members(&self) -> Vec<Address> {
        self.info.numbered("site_member").filter_map(|(_, field)| self.address_in(field)).collect()
    }

    pub(crate) fn voters(&self) -> Vec<Address> {
        self.info.numbered("quorum_voter").filter_map(|(_, field)| self.address_in(field)).collect()
    }
}

impl Product {
    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rekindle => "Rekindle",
            Self::Redis => "Redis",
            Self::Valkey => "Valkey",
        }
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

    fn parse(entry: &Value) -> Option<Self> {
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
