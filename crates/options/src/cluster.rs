//! What cluster mode means for other settings, and the settings that a node of a cluster cannot have.

use super::Config;
use super::values::EndpointType;
use base::host::Host;
use keyspace::Order;
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// The same limit as for `databases`.
const DATABASES_MAX: i64 = 65536;

/// A setting that rules out `cluster-enabled yes`. Outside a cluster these values do no harm, so their options accept them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterConflict {
    /// The option.
    pub option: &'static str,
    reason: &'static str,
}

impl fmt::Display for ClusterConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason)
    }
}

fn is_empty_or<T: FromStr>(text: &str) -> bool {
    text.is_empty() || text.parse::<T>().is_ok()
}

/// Whether a text is valid as a field of `nodes.conf`.
fn is_label(text: &str) -> bool {
    base::zone::is_plain(text)
}

impl Config {
    /// `availability-zone` as one word, or the empty text.
    pub fn zone(&self) -> String {
        base::zone::label(self.availability_zone.get().as_bytes())
    }

    /// Whether the server is a cluster node. A sentinel never is, even if it shares a node's configuration file.
    #[inline]
    pub fn is_cluster(&self) -> bool {
        self.cluster_enabled && !self.sentinel
    }

    /// How many I/O threads run beside the event loop. A sentinel has too little to do for them.
    pub fn io_thread_count(&self) -> usize {
        if self.sentinel { 0 } else { self.io_threads.get() as usize - 1 }
    }

    /// How many databases there are.
    pub fn database_count(&self) -> usize {
        (if self.is_cluster() { self.cluster_databases.get() } else { self.databases.get() }) as usize
    }

    /// How the databases order their keys.
    pub fn key_order(&self) -> Order {
        if self.is_cluster() { Order::BySlot } else { Order::Plain }
    }

    /// All settings that conflict with cluster mode, if it is on.
    pub fn cluster_conflicts(&self) -> impl Iterator<Item = ClusterConflict> + use<> {
        const LABEL: &str = "The name has an invalid character, or is too long. It may have up to 255 letters, digits \
            and - . _ : /";
        const HOST: &str = "The value is not a valid IP address or host name: it has an invalid character, or is too \
            long. A name of more than 45 characters belongs in cluster-announce-hostname";
        const OPEN_BUS: &str = "cluster-bus-port-protected-mode is yes, but without tls-cluster any host that reaches the bus port can \
            join the cluster. Set tls-cluster yes, or set cluster-bus-port-protected-mode no if a firewall guards that port";
        let is_cluster = self.is_cluster();
        let is_bus_as_asked = self.tls_cluster || !self.cluster_bus_port_protected_mode;
        [
            (self.replicaof.0.is_none(), "replicaof", "replicaof directive not allowed in cluster mode"),
            (
                self.cluster_databases.get() <= DATABASES_MAX,
                "cluster-databases",
                "cluster-databases must be at most 65536",
            ),
            (is_empty_or::<Host>(self.cluster_announce_ip.get()), "cluster-announce-ip", HOST),
            (
                is_empty_or::<Ipv4Addr>(self.cluster_announce_client_ipv4.get()),
                "cluster-announce-client-ipv4",
                "Invalid IPv4 address",
            ),
            (
                is_empty_or::<Ipv6Addr>(self.cluster_announce_client_ipv6.get()),
                "cluster-announce-client-ipv6",
                "Invalid IPv6 address",
            ),
            (is_bus_as_asked, "cluster-bus-port-protected-mode", OPEN_BUS),
            (is_bus_as_asked, "tls-cluster", OPEN_BUS),
            (is_label(self.cluster_announce_human_nodename.get()), "cluster-announce-human-nodename", LABEL),
            (is_label(self.availability_zone.get()), "availability-zone", LABEL),
            (
                self.site.0 == base::site::DEFAULT,
                "site",
                "A cluster has no standby site. To survive the loss of a site, keep an archive elsewhere: see rekindle archive --help",
            ),
        ]
        .into_iter()
        .filter(move |(is_fine, ..)| is_cluster && !is_fine)
        .map(|(_, option, reason)| ClusterConflict { option, reason })
    }

    /// How clients are told of a node with this host name. With `group-shard`, a long name stands for the address.
    pub fn endpoint_type_for(&self, hostname: &str) -> EndpointType {
        let preferred = self.cluster_preferred_endpoint_type;
        let is_named = self.shard().is_some() && base::host::is_long(hostname);
        if is_named && preferred == EndpointType::Ip { EndpointType::Hostname } else { preferred }
    }

    /// Whether each command is counted for its slot.
    pub fn counts_slot_usage(&self) -> bool {
        self.is_cluster()
            && (self.cluster_slot_stats_enabled.has_cpu() || self.cluster_slot_stats_enabled.has_network())
    }

    /// Whether the server is a node of a cluster that has one database, as those of Redis do. Their errors apply then.
    pub fn has_only_cluster_db(&self) -> bool {
        self.is_cluster() && self.database_count() == 1
    }
}

/// The option that says how many databases there are, for errors that ask the operator to raise it.
pub fn databases_option(order: Order) -> &'static str {
    match order {
        Order::Plain => "databases",
        Order::BySlot => "cluster-databases",
    }
}
