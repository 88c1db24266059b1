//! What the rules know: the topology, and each server's settings, users and write rate. No password is among it.

use super::refused::Refused;
use super::rehearsal::Rehearsal;
use super::users::{Credentials, User};
use client::reply::text;
use client::server;
use client::topology::{Node, Report, Topology, Watch};
use client::{Failure, Info, Refusal};
use resp::Value;
use std::collections::BTreeMap;
use std::time::Duration;

/// Settings that a failover must not change, so a primary and its replicas should agree on them.
pub const SHARED_BY_REPLICAS: [&str; 13] = [
    "appendonly",
    "databases",
    "maxmemory",
    "maxmemory-policy",
    "min-replicas-max-lag",
    "min-replicas-to-write",
    "notify-keyspace-events",
    "proto-max-bulk-len",
    "quorum-failover-after",
    "quorum-reads",
    "quorum-timeout",
    "repl-timeout",
    "tls-replication",
];
/// Settings that all nodes of a cluster should agree on.
pub const SHARED_BY_CLUSTER: [&str; 2] = ["cluster-node-timeout", "cluster-require-full-coverage"];
/// Further settings that rules read.
const OTHERS: [&str; 13] = [
    "appendfsync",
    "bind",
    "masteruser",
    "sentinel-hint-user",
    "port",
    "protected-mode",
    "repl-backlog-disk",
    "repl-backlog-disk-size",
    "replicate-acl-local",
    "replicate-config-local",
    "save",
    "tls-auth-clients",
    "tls-auth-clients-user",
];
/// Of these two only a hash is kept. They are read after their users.
const REPLICATION_PASSWORD: &str = "masterauth";
const SENTINEL_PASSWORD: &str = "sentinel-hint-pass";
/// A password in a file cannot be read from outside, so only the user of that login is known. These are read after the passwords.
const REPLICATION_FILE: &str = "masterauth-file";
const SENTINEL_FILE: &str = "sentinel-hint-pass-file";

/// All that the rules examine.
#[derive(Debug)]
pub struct Facts {
    pub topology: Topology,
    /// For each node, if it is a server and has answered the discovery.
    pub details: Vec<Option<Result<Details, Failure>>>,
    /// For each node, what it says of the logins and the commands of a failover.
    pub rehearsals: Vec<Rehearsal>,
    /// What the servers have refused their clients lately.
    pub refused: Vec<Refused>,
    /// The connections showed a client certificate.
    pub has_certificate: bool,
}

/// What a server tells beyond the discovery.
#[derive(Debug, Default)]
pub struct Details {
    /// Empty if `CONFIG GET` is refused.
    pub settings: BTreeMap<&'static str, String>,
    /// How it logs in at other servers, if that is known.
    pub replication_login: Option<Credentials>,
    /// How it logs in at sentinels after a restart. Only Rekindle does.
    pub sentinel_login: Option<Credentials>,
    /// The ACL users by name, unless `ACL LIST` is refused.
    pub users: Option<BTreeMap<String, User>>,
    /// How fast the replication stream has grown since the discovery.
    pub written_bytes_per_s: u64,
    /// What it says of itself at the end of that time.
    pub later: Option<server::Server>,
    pub refusals: Vec<Refusal>,
}

/// A server that has answered.
#[derive(Clone, Copy)]
pub struct Server<'a> {
    /// Its position in the topology.
    pub at: usize,
    pub node: &'a Node,
    pub report: &'a Report,
    /// What it says of itself.
    pub own: &'a server::Server,
    pub details: Option<&'a Details>,
}

fn setting_names() -> impl Iterator<Item = &'static str> {
    [
        &SHARED_BY_REPLICAS[..],
        &SHARED_BY_CLUSTER,
        &OTHERS,
        &[REPLICATION_PASSWORD, SENTINEL_PASSWORD, REPLICATION_FILE, SENTINEL_FILE],
    ]
    .into_iter()
    .flatten()
    .copied()
}

impl Details {
    /// The commands whose replies [`Details::parse`] reads. `CONFIG GET *` would send every secret of the server over the network.
    pub fn commands() -> Vec<Vec<&'static str>> {
        let settings = setting_names().map(|name| vec!["CONFIG", "GET", name]);
        [vec!["INFO"], vec!["ACL", "LIST"]].into_iter().chain(settings).collect()
    }

    /// `before` is the server's report to the discovery, which began `elapsed` ago.
    pub fn parse(before: &Report, replies: &[Value], elapsed: Duration) -> Self {
        let mut details = Self::default();
        let [info, users, settings @ ..] = replies else { return details };
        let later = server::Server::of(&Info::of(info));
        details.written_bytes_per_s = write_rate(&before.server, &later, elapsed);
        details.later = Some(later);
        if details.accepts("acl|list", users) {
            details.users = Some(users.elements().iter().filter_map(|line| User::parse(&text(line))).collect());
        }
        for (name, reply) in setting_names().zip(settings) {
            if !details.accepts("config|get", reply) {
                break;
            }
            let Some(value) = reply.elements().get(1) else { continue };
            let user = |option| details.settings.get(option).map_or("", String::as_str);
            let login = |option| Some(Credentials::new(user(option), value.as_bytes().unwrap_or_default()));
            let hidden = |option| Some(Credentials::with_hidden_password(user(option)));
            match name {
                REPLICATION_PASSWORD => details.replication_login = login("masteruser"),
                SENTINEL_PASSWORD => details.sentinel_login = login("sentinel-hint-user"),
                REPLICATION_FILE | SENTINEL_FILE if text(value).is_empty() => {}
                REPLICATION_FILE => details.replication_login = hidden("masteruser"),
                SENTINEL_FILE => details.sentinel_login = hidden("sentinel-hint-user"),
                _ => _ = details.settings.insert(name, text(value)),
            }
        }
        details
    }

    fn accepts(&mut self, command: &'static str, reply: &Value) -> bool {
        let Value::Error(error) = reply else { return true };
        self.refusals.push(Refusal::new(command, error));
        false
    }
}

/// The server's own clock says how far apart its two replies are, since a discovery may have asked it early or late.
fn write_rate(before: &server::Server, after: &server::Server, elapsed: Duration) -> u64 {
    let has_clock = before.clock_us > 0 && after.clock_us > before.clock_us;
    let micros = if has_clock { u128::from(after.clock_us - before.clock_us) } else { elapsed.as_micros().max(1) };
    // With a new history the offset jumps.
    let (before, after) = (&before.replication, &after.replication);
    let bytes = if before.id == after.id { u128::from(after.offset.saturating_sub(before.offset)) } else { 0 };
    u64::try_from(bytes * 1_000_000 / micros).unwrap_or(u64::MAX)
}

impl Facts {
    /// The node at this position, if it is a server that has answered.
    pub fn server(&self, at: usize) -> Option<Server<'_>> {
        let node = Some(&self.topology.nodes[at]).filter(|node| node.is_server())?;
        let details = self.details[at].as_ref().and_then(|details| details.as_ref().ok());
        let report = node.report.as_ref().ok()?;
        Some(Server { at, node, report, own: &report.server, details })
    }

    /// All servers that have answered.
    pub fn servers(&self) -> Vec<Server<'_>> {
        (0..self.topology.nodes.len()).filter_map(|at| self.server(at)).collect()
    }

    /// The servers that have answered, for each primary: the primary first, then its replicas of all levels.
    pub fn trees(&self) -> Vec<Vec<Server<'_>>> {
        let servers = |tree: Vec<(usize, usize)>| tree.into_iter().filter_map(|(at, _)| self.server(at)).collect();
        self.topology.trees().into_iter().map(servers).collect()
    }

    /// The sentinels that have told what they know.
    pub fn watches(&self) -> Vec<(usize, &Watch)> {
        let nodes = self.topology.nodes.iter().enumerate();
        nodes.filter_map(|(at, node)| Some((at, node.report.as_ref().ok()?.watch.as_ref()?))).collect()
    }

    /// A node's address for people.
    pub fn address(&self, at: usize) -> String {
        self.topology.nodes[at].address.bracketed()
    }

    pub fn host(&self, at: usize) -> &str {
        &self.topology.nodes[at].address.host
    }
}

impl<'a> Server<'a> {
    /// A setting, unless the server lacks it or has not told it.
    pub fn setting(self, name: &str) -> Option<&'a str> {
        debug_assert!(setting_names().any(|asked| asked == name), "{name} is not asked for");
        self.details?.settings.get(name).map(String::as_str)
    }

    /// What it says of itself at the end of the sample, if it has answered again.
    pub fn later(self) -> Option<&'a server::Server> {
        self.details?.later.as_ref()
    }

    pub fn users(self) -> Option<&'a BTreeMap<String, User>> {
        self.details?.users.as_ref()
    }

    pub fn written_bytes_per_s(self) -> u64 {
        self.details.map_or(0, |details| details.written_bytes_per_s)
    }

    /// The first three numbers of its version.
    pub fn version(self) -> [u32; 3] {
        let mut numbers = self.report.product().1.split('.').map(|number| number.parse().unwrap_or(0));
        std::array::from_fn(|_| numbers.next().unwrap_or(0))
    }

    /// Its product and version, as in `Redis 7.0.15`.
    pub fn release(self) -> String {
        let (product, version) = self.report.product();
        format!("{} {version:.40}", product.name())
    }
}
