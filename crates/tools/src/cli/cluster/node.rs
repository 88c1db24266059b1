//! One node: a connection to it, and what it says of itself and of the others.

use super::{Failure, Result, complaint};
use crate::cli::options::Options;
use base::slots::{SLOTS, Slot, SlotSet};
use client::listing::{Address, Line};
use client::uri::Target;
use client::waiting::poll_within;
use client::{Connection, Pipeline, Prefer, reason};
use resp::Value;
use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::time::Duration;

/// Requests that are sent before their replies are read. So few replies fit into the socket's buffers.
const PIPELINED: usize = 512;
const LOADING_PATIENCE: Duration = Duration::from_secs(120);
const LOADING_POLL: Duration = Duration::from_millis(50);

fn is_loading(reply: &Value) -> bool {
    matches!(reply, Value::Error(text) if text.starts_with(b"LOADING "))
}

/// A connection on which error replies are failures.
pub struct Link {
    pub address: Address,
    connection: Connection,
}

impl Link {
    /// Connects, with the password and the encryption of `login`. Replies may take as long as connecting may, because a frozen node
    /// still accepts connections.
    pub fn open(options: &Options, login: &Target, address: &Address) -> Result<Self> {
        let target = login.at(address);
        let connection = Connection::target_with(&target, options.connect_timeout, options.prefer.unwrap_or_default());
        let mut link = Link { address: address.clone(), connection: connection.map_err(complaint)? };
        link.connection.set_read_timeout(options.connect_timeout).map_err(|error| link.broken(&error))?;
        if let Some(words) = target.auth() {
            link.call(&words)?;
        }
        Ok(link)
    }

    /// Lets further replies take any time.
    pub fn wait_without_limit(&self) -> Result {
        self.connection.set_read_timeout(None).map_err(|error| self.broken(&error))
    }

    pub fn into_connection(self) -> Connection {
        self.connection
    }

    fn broken(&self, error: &std::io::Error) -> Failure {
        complaint(format!("Error: {}: {}", self.address, reason(error)))
    }

    /// The reply, which may be an error.
    pub fn call_raw(&mut self, words: &[&[u8]]) -> Result<Value> {
        self.connection.call(words).map_err(|error| self.broken(&error))
    }

    /// Makes a failure of an error reply.
    pub fn checked(&self, reply: Value) -> Result<Value> {
        let Value::Error(text) = &reply else { return Ok(reply) };
        Err(Failure::Refused { by: self.address.clone(), error: String::from_utf8_lossy(text).into_owned() })
    }

    /// Asks again while the node loads its data, as a replica does just after it was given another primary.
    pub fn call(&mut self, words: &[&[u8]]) -> Result<Value> {
        let mut reply = Value::Null;
        poll_within(LOADING_PATIENCE, LOADING_POLL, |_| -> Result<_> {
            reply = self.call_raw(words)?;
            Ok((!is_loading(&reply)).then_some(()))
        })?;
        self.checked(reply)
    }

    /// Sends a request whose words are separated by spaces.
    pub fn run(&mut self, line: &str) -> Result<Value> {
        self.call(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    /// As [`Link::run`] for many requests.
    pub fn run_all(&mut self, lines: &[String]) -> Result<Vec<Value>> {
        let mut replies = Vec::new();
        for lines in lines.chunks(PIPELINED) {
            let pipeline = Pipeline::of(lines.iter().map(|line| line.split(' ').collect::<Vec<_>>()));
            replies.extend(self.connection.pipeline(&pipeline).map_err(|error| self.broken(&error))?);
        }
        let answer =
            |(line, reply): (&String, Value)| if is_loading(&reply) { self.run(line) } else { self.checked(reply) };
        lines.iter().zip(replies).map(answer).collect()
    }

    pub fn text(&mut self, line: &str) -> Result<String> {
        Ok(client::reply::text(&self.run(line)?))
    }

    pub fn list(&mut self, line: &str) -> Result<Vec<Value>> {
        if let Value::Array(items) = self.run(line)? { Ok(items) } else { Err(self.puzzled_by(line)) }
    }

    pub fn puzzled_by(&self, request: &str) -> Failure {
        complaint(format!("Error: {}: the reply to {request} cannot be read", self.address))
    }

    /// The node's own line, and those of the nodes that it knows.
    fn listing(&mut self) -> Result<(Line, Vec<Line>)> {
        let text = self.text("CLUSTER NODES")?;
        let (own, mut others) = Line::parse_view(&text).ok_or_else(|| self.puzzled_by("CLUSTER NODES"))?;
        others.retain(|line| !line.has_flag("handshake"));
        Ok((own, others))
    }
}

/// A connection to a node, and that node's view of the cluster.
pub struct Node {
    pub link: Link,
    pub own: Line,
    pub others: Vec<Line>,
    has_several_databases: bool,
}

impl Node {
    /// Connects and logs in as the options say.
    pub fn open(options: &Options, address: &Address) -> Result<Self> {
        let mut link = Link::open(options, &options.target, address)?;
        if !link.text("INFO cluster")?.contains("cluster_enabled:1") {
            return Err(Failure::Finding(format!("[ERR] Node {address} is not configured as a cluster node.")));
        }
        let (own, others) = link.listing()?;
        let has_several_databases = !matches!(link.call_raw(&[b"SELECT", b"1"])?, Value::Error(_));
        if has_several_databases {
            link.run("SELECT 0")?;
        }
        link.wait_without_limit()?;
        Ok(Self { link, own, others, has_several_databases })
    }

    /// As [`Node::open`] for a node that is to join a cluster.
    pub fn open_empty(options: &Options, address: &Address) -> Result<Self> {
        let mut node = Self::open(options, address)?;
        if node.others.is_empty() && node.own.slots.is_empty() && node.used_databases()?.is_empty() {
            return Ok(node);
        }
        Err(Failure::Finding(format!(
            "[ERR] Node {address} is not empty. Either the node already knows other nodes (check with CLUSTER NODES) or contains some key in database 0."
        )))
    }

    pub fn address(&self) -> &Address {
        &self.link.address
    }

    /// Asks the node anew.
    pub fn refresh(&mut self) -> Result {
        (self.own, self.others) = self.link.listing()?;
        Ok(())
    }

    /// The owners of slots, as this node sees them.
    pub fn owners(&self) -> BTreeMap<&str, &SlotSet> {
        let lines = self.others.iter().chain([&self.own]).filter(|line| !line.slots.is_empty());
        lines.map(|line| (line.id.as_str(), &line.slots)).collect()
    }

    pub fn knows(&self, id: &str) -> bool {
        self.own.id == id || self.others.iter().any(|line| line.id == id)
    }

    /// The request that makes another node meet this one. `CLUSTER MEET` takes no names.
    pub fn meeting(&self, prefer: Option<Prefer>) -> Result<String> {
        let Address { host, port } = self.address();
        let ips = (host.as_str(), *port).to_socket_addrs().into_iter().flatten().map(|address| address.ip());
        let ip = ips.min_by_key(|ip| IpAddr::is_ipv6(ip) != (prefer == Some(Prefer::V6)));
        let ip = ip.ok_or_else(|| complaint(format!("Invalid IP address or hostname specified: {host}")))?;
        Ok(format!("CLUSTER MEET {ip} {port} {}", self.own.bus_port))
    }

    /// The databases that have keys, with how many.
    pub fn used_databases(&mut self) -> Result<Vec<(usize, u64)>> {
        let used = |line: &str| {
            let (db, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
            Some((db.parse().ok()?, rest.split(',').next()?.parse().ok()?))
        };
        Ok(self.link.text("INFO keyspace")?.lines().filter_map(used).collect())
    }

    /// Does something in each database that may have keys.
    pub fn in_each_database(&mut self, mut work: impl FnMut(&mut Link, usize) -> Result) -> Result {
        if !self.has_several_databases {
            return work(&mut self.link, 0);
        }
        for (db, _) in self.used_databases()? {
            self.link.run(&format!("SELECT {db}"))?;
            work(&mut self.link, db)?;
        }
        self.link.run("SELECT 0").map(drop)
    }

    /// How many keys each of these slots has here, by slot.
    pub fn count_keys(&mut self, slots: &SlotSet) -> Result<Vec<u64>> {
        let requests: Vec<String> = slots.iter().map(|slot: Slot| format!("CLUSTER COUNTKEYSINSLOT {slot}")).collect();
        let mut counts = vec![0u64; SLOTS];
        self.in_each_database(|link, _| {
            for (slot, reply) in slots.iter().zip(link.run_all(&requests)?) {
                let Value::Int(keys) = reply else { return Err(link.puzzled_by("CLUSTER COUNTKEYSINSLOT")) };
                let count = &mut counts[usize::from(slot)];
                *count = count.saturating_add_signed(keys);
            }
            Ok(())
        })?;
        Ok(counts)
    }
}
