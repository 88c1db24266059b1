//! Decides whom a discovery asks next and with which password, and joins the answers into a [`Topology`]. It has no I/O.
//!
//! Any client of a server can publish a sentinel's hello, and so add an address of its choice to the sentinels. Therefore the servers'
//! password is sent only to nodes that the first address or another member has named: see [`Standing`].

use super::report::member_address;
use super::{Answer, Hello, Hosts, Link, LinkState, Listed, Node, Report, Role, Shard, Topology};
use crate::listing::{Address, Line};
use crate::server::Server;
use crate::{Failure, Refusal};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The most addresses that a discovery asks. A cluster is meant for a thousand nodes at most.
pub const NODES_MAX: usize = 1024;

/// Who has named a node, in rising order of trust.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// A server that no trusted node has named, such as one that only discovered sentinels list. It gets no password.
    Hearsay,
    /// A node that a hello or a sentinel has named as a sentinel. It gets the sentinels' password, which the sentinels send it too.
    Sentinel,
    /// A node that the first address or another member has named as a server. It gets the servers' password.
    Member,
    /// The node that the user has named. It may be a server or a sentinel, so it is offered both passwords.
    First,
}

/// A node to ask.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Question {
    /// The node's address.
    pub address: Address,
    /// Decides which password the node may get.
    pub standing: Standing,
}

#[derive(Debug)]
struct Entry {
    standing: Standing,
    is_due: bool,
    /// Another node has named this address.
    is_named: bool,
    report: Result<Report, Failure>,
}

/// Which of the nodes that a member names become members too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Vouching {
    /// Every server that the member names.
    All,
    /// Like `All`, but a replica counts only if it has logged in as the same user as the discovery. With `has_password`, the replica must
    /// also have used a password.
    Peers { has_password: bool },
    /// Nobody.
    Closed,
}

/// A discovery in progress.
#[derive(Debug)]
pub struct Crawl {
    entries: BTreeMap<Address, Entry>,
    name: Option<String>,
    /// The first of the best `CLUSTER NODES` replies, and the address of its sender.
    listing: Option<(Address, Vec<Line>, Worth)>,
    hosts: Hosts,
    is_truncated: bool,
    vouching: Vouching,
}

/// Resolves an address that the node at `teller` has named. A loopback address from a remote node means that node's machine, not this one.
pub(super) fn as_meant(teller: &Address, named: &Address) -> Address {
    let host = if named.is_loopback() && !teller.is_loopback() { &teller.host } else { &named.host };
    Address { host: host.clone(), port: named.port }
}

/// How well one node's `CLUSTER NODES` describes the cluster. Any node may be the first to answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Worth {
    /// The node knows no slots, as after the loss of its disk.
    Empty,
    /// The node has no link to its commit quorum. If the cluster has forgotten it, only the node still lists itself.
    Detached,
    Current,
}

impl Worth {
    fn of(server: &Server, lines: &[Line]) -> Self {
        let is_follower = server.quorum.as_ref().is_some_and(|quorum| quorum.lead.is_none());
        if lines.iter().all(|line| line.slots.is_empty()) {
            Self::Empty
        } else if is_follower && server.replication.link != LinkState::Up {
            Self::Detached
        } else {
            Self::Current
        }
    }
}

/// The address of a line in the `CLUSTER NODES` of `teller`. A node that has met no other does not know its own host.
pub(super) fn listed_address(teller: &Address, line: &Line) -> Option<Address> {
    let named = member_address(line).map(|address| as_meant(teller, &address));
    named.or_else(|| line.has_flag("myself").then(|| teller.clone()))
}

impl Crawl {
    /// Begins at the user's address. `name` chooses the group if sentinels watch several.
    pub fn new(first: Address, name: Option<String>) -> Self {
        let entry = Entry { standing: Standing::First, is_due: true, is_named: false, report: Err(Failure::NotAsked) };
        Self {
            entries: BTreeMap::from([(first, entry)]),
            name,
            listing: None,
            hosts: Hosts::default(),
            is_truncated: false,
            vouching: Vouching::All,
        }
    }

    /// Begins at a server that surveys its own group. `has_password` says whether that server has a password for the other servers.
    pub(super) fn of_own_group(first: Address, name: Option<String>, has_password: bool) -> Self {
        Self { vouching: Vouching::Peers { has_password }, ..Self::new(first, name) }
    }

    /// From now on no answer makes a node a member.
    pub(super) fn close(&mut self) {
        self.vouching = Vouching::Closed;
    }

    /// Also asks a node that is remembered from earlier.
    pub fn add_seed(&mut self, seed: Question) {
        self.add(seed.address, seed.standing);
    }

    /// The name of the group, once it is known.
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// The nodes to ask now. Their answers lead to further questions; none means that the crawl is complete.
    pub fn poll_questions(&mut self) -> Vec<Question> {
        let mut questions = Vec::new();
        for (address, entry) in &mut self.entries {
            if std::mem::take(&mut entry.is_due) {
                questions.push(Question { address: address.clone(), standing: entry.standing });
            }
        }
        questions
    }

    /// The servers on which to listen for sentinels' hellos, primaries first. Empty in a cluster, or if a sentinel is already known.
    pub fn places_to_listen(&self) -> Vec<Question> {
        let mut places = Vec::new();
        for (address, entry) in &self.entries {
            let report = entry.report.as_ref().ok();
            let rules_out = |report: &Report| report.is_sentinel() || report.server.is_clustered;
            if entry.standing == Standing::Sentinel || report.is_some_and(rules_out) {
                return Vec::new();
            }
            if let Some(report) = report.filter(|_| entry.standing >= Standing::Member) {
                let at = if report.server.replication.source.is_none() { 0 } else { places.len() };
                places.insert(at, Question { address: address.clone(), standing: entry.standing });
            }
        }
        places
    }

    /// Takes the outcome of a question.
    pub fn handle_answer(&mut self, question: &Question, answer: Result<Answer, Failure>) {
        let teller = &question.address;
        let report = answer.map(|Answer { mut report, listing }| {
            let vouches = match question.standing {
                Standing::First => true,
                Standing::Member => !report.is_sentinel(),
                Standing::Sentinel | Standing::Hearsay => false,
            };
            let standing =
                if vouches && self.vouching != Vouching::Closed { Standing::Member } else { Standing::Hearsay };
            let listed: Vec<Address> =
                report.server.replication.replicas.iter().map(|listed| listed.address.clone()).collect();
            for address in &listed {
                self.add(as_meant(teller, address), Standing::Hearsay);
            }
            let replicas = match self.vouching {
                Vouching::All | Vouching::Closed => listed,
                Vouching::Peers { has_password } => report.peers(has_password),
            };
            let members = listing.iter().filter_map(member_address);
            let listed = report.voters().chain(report.site_members()).cloned();
            for address in
                report.server.replication.source.clone().into_iter().chain(replicas).chain(listed).chain(members)
            {
                self.add(as_meant(teller, &address), standing);
            }
            if let Some(watch) = &mut report.watch {
                self.name.get_or_insert_with(|| watch.name.clone());
                let servers = [&mut watch.primary].into_iter().chain(&mut watch.replicas).map(|peer| (peer, standing));
                for (peer, standing) in servers.chain(watch.sentinels.iter_mut().map(|peer| (peer, Standing::Sentinel)))
                {
                    peer.address = as_meant(teller, &peer.address);
                    self.add(peer.address.clone(), standing);
                }
            }
            let worth = Worth::of(&report.server, &listing);
            if !listing.is_empty() && self.listing.as_ref().is_none_or(|(.., known)| worth > *known) {
                self.listing = Some((teller.clone(), listing, worth));
            }
            report
        });
        self.handle_report(teller, report);
    }

    /// Stores a node's report, without adding the nodes that the report names.
    pub(super) fn handle_report(&mut self, address: &Address, report: Result<Report, Failure>) {
        if let Some(entry) = self.entries.get_mut(address) {
            entry.report = report;
        }
    }

    /// Takes the hellos that were heard on a server, or the server's refusal to let the discovery listen.
    pub fn handle_hellos(&mut self, server: &Address, heard: Result<Vec<Hello>, Refusal>) {
        match (heard, self.entries.get_mut(server).map(|entry| &mut entry.report)) {
            (Ok(hellos), _) => {
                self.name = self.name.take().or_else(|| hellos.iter().map(|hello| hello.name.clone()).min());
                for hello in hellos {
                    if self.name() == Some(&hello.name) {
                        self.add(as_meant(server, &hello.sentinel), Standing::Sentinel);
                    }
                }
            }
            (Err(refusal), Some(Ok(report))) => report.refusals.push(refusal),
            (Err(_), Some(Err(_)) | None) => {}
        }
    }

    pub(super) fn add(&mut self, address: Address, standing: Standing) {
        if let Some(entry) = self.entries.get_mut(&address) {
            entry.is_named = true;
            // With its new standing the node may get a password that it did not get before.
            entry.is_due |= standing > entry.standing;
            entry.standing = entry.standing.max(standing);
        } else if self.entries.len() < NODES_MAX {
            self.entries
                .insert(address, Entry { standing, is_due: true, is_named: true, report: Err(Failure::NotAsked) });
        } else {
            self.is_truncated = true;
        }
    }

    /// Takes the IP addresses that the hosts of all nodes have led to.
    pub fn handle_lookups(&mut self, found: impl Fn(&str) -> Vec<IpAddr>) {
        self.hosts = Hosts(self.entries.keys().map(|address| (address.host.clone(), found(&address.host))).collect());
    }

    /// The topology. Nodes that have not been asked yet appear with [`Failure::NotAsked`].
    pub fn finish(self) -> Topology {
        let mut nodes = merged(self.entries);
        if let Some((teller, lines, _)) = &self.listing {
            super::hostnames::join(&mut nodes, teller, lines, &self.hosts);
        }
        super::translation::join(&mut nodes);
        let mut builder = Builder::new(nodes);
        builder.take_own_words();
        builder.take_words_of_primaries();
        let (shards, listed) =
            self.listing.map(|(teller, lines, _)| builder.take_listing(&teller, lines)).unwrap_or_default();
        builder.take_words_of_sentinels();
        Topology {
            nodes: builder.nodes,
            name: self.name,
            shards,
            listed,
            hosts: self.hosts,
            is_truncated: self.is_truncated,
        }
    }
}

/// Merges all addresses that answer with the same run ID into one node. The nodes are sorted by address.
fn merged(entries: BTreeMap<Address, Entry>) -> Vec<Node> {
    let mut nodes: BTreeMap<Address, Node> = BTreeMap::new();
    let mut by_run_id: BTreeMap<String, (Address, bool)> = BTreeMap::new();
    for (address, Entry { standing, is_named, report, .. }) in entries {
        let run_id = report.as_ref().map_or("", |report| &report.server.run_id).to_owned();
        let role = if standing == Standing::Sentinel { Role::Sentinel } else { Role::Unknown };
        let (asked_at, aliases) = (address.clone(), Vec::new());
        let mut node = Node { address, asked_at, aliases, standing, role, is_voter: false, link: None, report };
        let mut is_named = is_named;
        if let Some((other, other_is_named)) = by_run_id.remove(&run_id)
            && let Some(mut other) = nodes.remove(&other)
        {
            let addresses = [other.address.clone(), node.address.clone()];
            let [address, alias] = if other_is_named || !is_named {
                addresses
            } else {
                [&addresses[1], &addresses[0]].map(Address::clone)
            };
            let mut aliases = std::mem::take(&mut other.aliases);
            aliases.push(alias);
            // Take the report, the standing and the asked address from the same entry, so that merging never entitles an address to a
            // password.
            node = Node { address, aliases, ..if other.standing >= node.standing { other } else { node } };
            is_named |= other_is_named;
        }
        if !run_id.is_empty() {
            by_run_id.insert(run_id, (node.address.clone(), is_named));
        }
        nodes.insert(node.address.clone(), node);
    }
    nodes.into_values().collect()
}

/// Gives the nodes their roles and links. What a node says of itself counts first.
struct Builder {
    nodes: Vec<Node>,
    positions: BTreeMap<Address, usize>,
}

impl Builder {
    fn new(nodes: Vec<Node>) -> Self {
        let mut positions = BTreeMap::new();
        for (at, node) in nodes.iter().enumerate() {
            for address in node.aliases.iter().chain([&node.address]) {
                positions.insert(address.clone(), at);
            }
        }
        Self { nodes, positions }
    }

    fn find(&self, teller: usize, named: &Address) -> Option<usize> {
        self.positions.get(&as_meant(&self.nodes[teller].asked_at, named)).copied()
    }

    fn take_own_words(&mut self) {
        for at in 0..self.nodes.len() {
            let Ok(report) = &self.nodes[at].report else { continue };
            let (role, replication) = (report.server.role, &report.server.replication);
            let primary = replication.source.as_ref().and_then(|address| self.find(at, address));
            let link = primary.filter(|_| role == Role::Replica).map(|primary| link(primary, replication.link));
            let is_voter = report.server.quorum.as_ref().is_some_and(|quorum| quorum.is_voter);
            let voters: Vec<usize> = report.voters().filter_map(|voter| self.find(at, voter)).collect();
            for voter in voters {
                // A server finds its own list of voters only at the end of its load.
                let node = &mut self.nodes[voter];
                node.is_voter |= node.server().is_none_or(|server| server.is_starting());
            }
            let node = &mut self.nodes[at];
            node.role = role;
            node.link = link;
            node.is_voter |= is_voter;
        }
    }

    fn take_words_of_primaries(&mut self) {
        for primary in 0..self.nodes.len() {
            let replicas = self.nodes[primary].server().map(|server| server.replication.replicas.clone());
            for listed in replicas.unwrap_or_default() {
                let Some(replica) = self.find(primary, &listed.address) else { continue };
                self.suggest(
                    replica,
                    Some(link(primary, if listed.is_online { LinkState::Up } else { LinkState::Syncing })),
                );
                if let Some(link) = self.nodes[replica].link.as_mut().filter(|link| link.primary == primary) {
                    (link.lag_bytes, link.lag_ms, link.silent_s) = (listed.lag_bytes, listed.lag_ms, listed.silent_s);
                }
            }
        }
    }

    fn take_listing(&mut self, teller: &Address, lines: Vec<Line>) -> (Vec<Shard>, Vec<Listed>) {
        let position = |line: &Line| self.positions.get(&listed_address(teller, line)?).copied();
        let positions: Vec<Option<usize>> = lines.iter().map(position).collect();
        let mut shards = BTreeMap::new();
        let mut listed = Vec::new();
        for (line, at) in lines.iter().zip(&positions) {
            let primary = lines.iter().position(|other| Some(&other.id) == line.primary.as_ref());
            let primary = primary.and_then(|primary| positions[primary]);
            if !line.has_flag("handshake") {
                listed.push(Listed { id: line.id.clone(), node: *at, primary, is_displaced: line.has_flag("noaddr") });
            }
            match (*at, primary) {
                (Some(at), Some(primary)) => self.suggest(at, Some(link(primary, LinkState::Down))),
                (Some(at), None) if line.is_primary() => self.suggest(at, None),
                (Some(_) | None, _) => {}
            }
            if let Some(first) = line.slots.iter().next() {
                shards
                    .insert(first, Shard { primary: *at, slots: line.slots.clone(), is_failed: line.has_flag("fail") });
            }
        }
        (shards.into_values().collect(), listed)
    }

    fn take_words_of_sentinels(&mut self) {
        for sentinel in 0..self.nodes.len() {
            let Ok(Report { watch: Some(watch), .. }) = &self.nodes[sentinel].report else { continue };
            let Some(&primary) = self.positions.get(&watch.primary.address) else { continue };
            let replicas: Vec<usize> =
                watch.replicas.iter().filter_map(|peer| self.positions.get(&peer.address).copied()).collect();
            self.suggest(primary, None);
            for replica in replicas {
                self.suggest(replica, Some(link(primary, LinkState::Down)));
            }
        }
    }

    /// Sets a node's role, if it is still unknown: a replica if there is a `link`, and otherwise a primary.
    fn suggest(&mut self, at: usize, link: Option<Link>) {
        let node = &mut self.nodes[at];
        if node.role == Role::Unknown {
            (node.role, node.link) = (if link.is_some() { Role::Replica } else { Role::Primary }, link);
        }
    }
}

fn link(primary: usize, state: LinkState) -> Link {
    Link { primary, state, lag_bytes: None, lag_ms: None, silent_s: None }
}
