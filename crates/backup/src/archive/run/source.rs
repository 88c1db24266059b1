//! Finds the shards of the source, and keeps telling their threads which servers to use.

use super::clock;
use super::hub::{Complaint, Hub, lock, say};
use super::{link, sampler};
use archive::catalog::Catalog;
use archive::note::Note;
use archive::{Position, ReplicationId, Scope, ShardId};
use base::slots::{SLOTS, Slot, SlotSet};
use client::group::{Identity, Objection, Verdict};
use client::listing::{Address, Line};
use client::topology::{Discovery, Node, Standing, Topology};
use client::{Endpoint, Failure, Info};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The pause between two looks at the source. It grows with the number of nodes, because each lists all others.
const PAUSE_MIN: Duration = Duration::from_millis(400);
const PAUSE_PER_NODE: Duration = Duration::from_millis(20);
/// A group whose servers all report an unchanged standing is still surveyed this often.
const SURVEY_PERIOD: Duration = Duration::from_secs(60);
/// How often replicas are told that their group has an archiver.
const GREETING_PERIOD: Duration = Duration::from_secs(5);
/// The field of `INFO position` that changes with a server's place in its group.
const STANDING: &str = "standing";

/// A server, and how to log in there.
#[derive(Clone)]
pub struct Server {
    pub address: Address,
    /// Its ID in a cluster.
    pub node_id: Option<String>,
    /// The replication ID that it had when it was found to be a member.
    history: String,
    /// The ID of its commit quorum.
    group_id: Option<String>,
    /// It answers `INFO position`, which is much shorter than `INFO replication`.
    pub tells_position: bool,
    /// It has `group-shard`, so its cluster is meant to have an owner for every slot.
    pub needs_all_slots: bool,
    pub endpoint: Endpoint,
}

impl Server {
    /// The server's `INFO replication`, from a session of its own.
    pub fn replication_info(&self) -> Result<Info, Failure> {
        self.endpoint.open()?.info(&["replication"])
    }

    /// Whether `info` is that of the server which the survey has found, or continues its history. The address may have a new owner.
    pub fn has_info(&self, info: &Info) -> bool {
        info.history().descends_from(&self.history)
    }

    pub fn is(&self, other: &Self) -> bool {
        (&self.address, &self.node_id) == (&other.address, &other.node_id)
    }
}

/// The end of a server's stream.
pub fn position_in(info: &Info) -> Option<Position> {
    let id = ReplicationId::parse(info.history().id.as_bytes())?;
    Some(Position { id, offset: info.get("master_repl_offset").parse().ok()? })
}

/// The servers of a shard at present.
#[derive(Clone)]
pub struct Servers {
    pub primary: Server,
    /// The one that sends the stream: the primary, or a replica if the primary would count the archiver as one.
    pub feeder: Server,
    /// When the survey began that has chosen them, Unix milliseconds.
    pub chosen_ms: i64,
}

/// What a shard's threads are told.
pub struct Post {
    pub shard: ShardId,
    servers: Mutex<Servers>,
    /// The shard of each node of the cluster.
    pub shards_by_node: Arc<Mutex<BTreeMap<String, ShardId>>>,
}

impl Post {
    pub fn servers(&self) -> Servers {
        lock(&self.servers).clone()
    }

    pub fn is_fed_by(&self, server: &Server) -> bool {
        lock(&self.servers).feeder.is(server)
    }
}

struct Followed {
    post: Arc<Post>,
    /// In a cluster, the IDs of the nodes that may become its primary.
    members: BTreeSet<String>,
}

pub struct Source {
    discovery: Discovery,
    /// The address that the operator gave.
    given: Address,
    identity: Identity,
    topology: Topology,
    verdict: Verdict,
    /// When its survey began, Unix milliseconds.
    surveyed_ms: i64,
    /// When the last survey of a group began that asked for more than each server's standing.
    fully_surveyed: Option<Instant>,
    followed: Vec<Followed>,
    shards_by_node: Arc<Mutex<BTreeMap<String, ShardId>>>,
    shards_so_far: u32,
}

fn own_line(node: &Node) -> Option<&Line> {
    Some(&node.report.as_ref().ok()?.cluster.as_ref()?.myself)
}

fn group_id(node: &Node) -> Option<&str> {
    node.server()?.group_id()
}

/// Whether a server with `group-shard` calls itself a primary only because it has not joined a shard, or has left one.
fn is_without_shard(node: &Node) -> bool {
    let (Some(server), Some(view)) = (node.server(), node.cluster()) else { return false };
    let is_empty_primary = view.myself.is_primary() && view.myself.slots.is_empty();
    let has_joined = server.quorum.as_ref().is_some_and(|quorum| quorum.has_joined());
    server.shard.is_some() && is_empty_primary && (view.is_alone || !has_joined)
}

/// The run IDs of the servers that answer, in order. Strangers must have been taken out of the topology.
pub fn run_ids(topology: &Topology) -> Vec<String> {
    let is_id = |id: &String| id.len() == 40 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let mut ids: Vec<String> = topology.servers().map(|seen| seen.server.run_id.clone()).filter(is_id).collect();
    ids.sort();
    ids
}

impl Source {
    /// The source as a survey at `surveyed_ms` has found it.
    pub fn new(
        discovery: Discovery,
        identity: Identity,
        topology: Topology,
        verdict: Verdict,
        surveyed_ms: i64,
    ) -> Self {
        let (given, shards_by_node) = (discovery.first.clone(), Arc::default());
        let (followed, shards_so_far) = (Vec::new(), 0);
        Self {
            discovery,
            given,
            identity,
            topology,
            verdict,
            surveyed_ms,
            fully_surveyed: None,
            followed,
            shards_by_node,
            shards_so_far,
        }
    }

    /// Writes the group's identity into the note, and which of its primaries have no keys. One that does not answer keeps its last state.
    pub fn describe_in(&self, note: &mut Note) {
        let all = || (0..SLOTS as Slot).collect::<SlotSet>();
        if note.group.is_empty() {
            note.keyless = all();
        }
        note.group = self.identity.to_string();
        if !self.verdict.primaries.is_empty() {
            note.servers = run_ids(&self.topology);
        }

        let mut assigned = SlotSet::EMPTY;
        for node in self.verdict.primaries.iter().map(|at| &self.topology.nodes[*at]) {
            let has_keys = node.report.as_ref().is_ok_and(|report| report.keys() > 0);
            for slot in own_line(node).map_or_else(all, |line| line.slots.clone()).iter() {
                // A primary that was replaced claims its slots until it hears of that.
                let is_first = assigned.insert(slot);
                if !has_keys {
                    note.keyless.insert(slot);
                } else if is_first {
                    note.keyless.remove(slot);
                }
            }
        }
    }

    pub fn scope(&self) -> Scope {
        if self.topology.serves_as_cluster() { Scope::Shard } else { Scope::Server }
    }

    /// The scope that a serving primary proves. Between two primaries of a half-converted group there is none.
    fn proven_scope(&self) -> Option<Scope> {
        let mut primaries = self.verdict.primaries.iter().map(|at| &self.topology.nodes[*at]);
        let scope = self.scope();
        let is_proven = match scope {
            Scope::Server => primaries.any(|node| node.quorum().is_some_and(|quorum| quorum.lead.is_some())),
            Scope::Shard => primaries.filter_map(own_line).any(|line| !line.slots.is_empty()),
        };
        is_proven.then_some(scope)
    }

    /// Continues the chain in the other scope after `rekindle group convert`, or after its `--undo`.
    fn follow_conversion(&mut self, hub: &Hub) {
        let Some(scope) = self.proven_scope() else { return };
        if scope == hub.scope() || hub.with(|core, now| core.change_scope(now, scope)) != Some(true) {
            return;
        }

        for followed in &mut self.followed {
            let former = followed.post.servers().primary;
            let is_member = |node: &&Node| match &former.group_id {
                Some(id) => group_id(node) == Some(id),
                None => node.asked_at == former.address,
            };
            let lines = self.topology.nodes.iter().filter(is_member).filter_map(own_line);
            followed.members = lines.map(|line| line.id.clone()).collect();
        }
        self.discovery.first = self.given.clone();

        match scope {
            Scope::Server => say(format_args!("The cluster has become a group again")),
            Scope::Shard => say(format_args!("The group has become a cluster, so each of its shards is archived")),
        }
    }

    pub fn description(&self) -> String {
        let kind = match (self.scope(), self.topology.nodes.len()) {
            (Scope::Shard, _) => "the cluster of ",
            (Scope::Server, 1) => "",
            (Scope::Server, _) => "the group of ",
        };
        format!("{kind}{}", self.given.bracketed())
    }

    /// Follows the source until the archiver stops. Shards continue from what `catalog` has.
    pub fn watch(mut self, hub: &Arc<Hub>, catalog: Catalog) {
        let (mut catalog, mut complaint) = (Some(catalog), Complaint::default());
        let (mut of_strangers, mut greeted) = (Complaint::default(), None);
        while !hub.is_stopping() {
            self.follow_conversion(hub);
            self.describe_in(&mut lock(&hub.note));
            // A node that joins a cluster is unrelated for a moment.
            let is_joining = |why: &Objection| {
                hub.scope() == Scope::Shard && self.verdict.has_members && *why == Objection::Unrelated
            };
            if let Some((address, objection)) = self.verdict.strangers.iter().find(|(_, why)| !is_joining(why)) {
                of_strangers.raise(format!(
                    "Not archiving {}: {objection}. If it has replaced the group, restart the archiver with --accept-new-history",
                    address.bracketed()
                ));
            }
            match hub.scope() {
                Scope::Server => self.follow_group(hub, catalog.as_ref()),
                Scope::Shard => self.follow_cluster(hub, catalog.as_ref()),
            }
            if self.followed.is_empty() {
                complaint.raise(format!("The primary does not answer{}", failures(&self.topology)));
            } else if self.topology.nodes.iter().all(|node| node.report.is_ok() || !node.is_server()) {
                // Every shard of the start is known. A later one is new, or takes a full sync.
                catalog = None;
            }
            self.greet_replicas(&mut greeted);
            std::thread::sleep(PAUSE_MIN.max(PAUSE_PER_NODE * self.topology.nodes.len() as u32));
            match hub.scope() {
                Scope::Server => self.refresh_group(),
                Scope::Shard => self.refresh_cluster(),
            }
        }
    }

    /// Tells Rekindle's replicas of the archiver, so that one that is promoted can report its absence. `last` is the time and the number
    /// of replicas of the last greeting.
    fn greet_replicas(&self, last: &mut Option<(Instant, usize)>) {
        let is_due = |node: &&Node| {
            node.info().get("master_link_status") == "up" && !node.info().get("connected_archivers").is_empty()
        };
        let has_primary = |node: &&Node| node.link.is_some_and(|link| self.topology.nodes[link.primary].report.is_ok());
        let replicas: Vec<&Node> = self.topology.nodes.iter().filter(is_due).filter(has_primary).collect();
        if last.is_none_or(|(at, count)| at.elapsed() >= GREETING_PERIOD || count < replicas.len()) {
            self.discovery.call_all(&replicas, vec![vec!["REPLCONF", "capa", "archived"]]);
            *last = Some((Instant::now(), replicas.len()));
        }
    }

    /// Whether a survey would find what the last one has found: the same servers answer, each with the same standing.
    fn is_unchanged(&self) -> bool {
        let nodes: Vec<&Node> = self.topology.nodes.iter().collect();
        // Redis, Valkey and sentinels report no standing.
        if nodes.iter().any(|node| node.report.is_ok() && node.info().get(STANDING).is_empty()) {
            return false;
        }

        let answers = self.discovery.call_all(&nodes, vec![vec!["INFO", "position"]]);
        nodes.iter().zip(answers).all(|(node, answer)| match answer {
            Ok(replies) => node.report.is_ok() && Info::of(&replies[0]).get(STANDING) == node.info().get(STANDING),
            Err(_) => node.report.is_err(),
        })
    }

    fn refresh_group(&mut self) {
        let began_ms = clock::now().ms;
        let is_settled = !self.verdict.primaries.is_empty() && self.verdict.strangers.is_empty();
        if is_settled && self.fully_surveyed.is_some_and(|at| at.elapsed() < SURVEY_PERIOD) && self.is_unchanged() {
            self.surveyed_ms = began_ms;
            return;
        }

        self.fully_surveyed = Some(Instant::now());
        let seeds = self.identity.seeds(&self.topology, &self.verdict);
        let name = self.topology.name.clone();
        self.topology = self.discovery.revisit(&seeds, name.as_deref());
        (self.verdict, self.surveyed_ms) = (self.identity.judge_and_learn(&mut self.topology, None), began_ms);
    }

    fn refresh_cluster(&mut self) {
        let (mut last, began_ms) = (self.topology.clone(), clock::now().ms);
        // A node without slots may have left for another cluster, so only the owners of slots say who belongs.
        last.nodes.retain(|node| own_line(node).is_some_and(|line| !line.is_primary() || !line.slots.is_empty()));
        let owner = last.nodes.iter().find(|node| node.info().is_primary() && node.standing != Standing::Hearsay);
        self.discovery.first = owner.map_or(&self.given, |node| &node.asked_at).clone();
        let answers = |topology: &Topology| topology.nodes.iter().any(|node| node.report.is_ok());
        let mut topology = self.discovery.refresh(&last);
        let mut verdict = self.identity.judge_and_learn(&mut topology, None);
        if !answers(&topology) {
            self.discovery.first = self.given.clone();
            topology = self.discovery.revisit(self.identity.places(), None);
            verdict = self.identity.judge_and_learn(&mut topology, None);
        }
        // When no member answers, the shards stay as they were.
        if answers(&topology) {
            (self.topology, self.surveyed_ms, self.verdict) = (topology, began_ms, verdict);
        } else {
            (self.verdict.strangers, self.verdict.has_members) = (verdict.strangers, false);
        }
    }

    fn server(&self, node: &Node) -> Server {
        Server {
            address: node.asked_at.clone(),
            node_id: own_line(node).map(|line| line.id.clone()),
            history: node.info().history().id.to_owned(),
            group_id: group_id(node).map(str::to_owned),
            tells_position: !node.info().get(STANDING).is_empty(),
            needs_all_slots: node.server().is_some_and(|server| server.shard.is_some()),
            endpoint: self.discovery.endpoint(&node.asked_at, node.standing),
        }
    }

    /// Redis and Valkey count an archiver as a replica, so there it follows a replica if one is in step.
    fn servers(&self, primary: &Node, present: Option<&Servers>) -> Servers {
        let is_in_step = |node: &&Node| node.info().history().is_fed_by(primary.info().history());
        let replicas = self
            .topology
            .nodes
            .iter()
            .filter(is_in_step)
            .filter(|_| primary.info().get("connected_archivers").is_empty());
        let feeder = replicas.max_by_key(|node| present.is_some_and(|present| present.feeder.address == node.asked_at));
        Servers {
            primary: self.server(primary),
            feeder: self.server(feeder.unwrap_or(primary)),
            chosen_ms: self.surveyed_ms,
        }
    }

    /// Tells the shard at `index`, or a new one, that this node is its primary.
    fn assign(&mut self, hub: &Arc<Hub>, index: Option<usize>, primary: usize, catalog: Option<&Catalog>) {
        let node = &self.topology.nodes[primary];
        let present = index.map(|index| self.followed[index].post.servers());
        let servers = self.servers(node, present.as_ref());
        if let Some(followed) = index.map(|index| &mut self.followed[index]) {
            if present.is_some_and(|present| !present.primary.is(&servers.primary)) {
                say(format_args!("{} is the primary now", servers.primary.address.bracketed()));
            }
            *lock(&followed.post.servers) = servers;
            return;
        }
        let shard = ShardId(self.shards_so_far);
        self.shards_so_far += 1;
        let history = node.info().history();
        let names = history.ids().rev().chain(history.ancestors().map(|(id, _)| id));
        let mut ids = names.filter_map(|id| ReplicationId::parse(id.as_bytes()));
        let route = catalog.and_then(|catalog| ids.find_map(|id| catalog.tip(id)));
        hub.add_shard(shard, route.as_ref());
        let members = servers.primary.node_id.iter().cloned().collect();
        let post = Arc::new(Post { shard, servers: Mutex::new(servers), shards_by_node: self.shards_by_node.clone() });
        let (for_link, for_sampler) = (post.clone(), post.clone());
        hub.spawn("rk-link", move |hub| link::follow(hub, &for_link));
        hub.spawn("rk-sampler", move |hub| sampler::sample(hub, &for_sampler));
        self.followed.push(Followed { post, members });
    }

    fn follow_group(&mut self, hub: &Arc<Hub>, catalog: Option<&Catalog>) {
        if let Some(primary) = self.verdict.primaries.first()
            && self.scope() == Scope::Server
        {
            self.assign(hub, (!self.followed.is_empty()).then_some(0), *primary, catalog);
        }
    }

    /// Every primary is a shard, also one without slots: it may be about to receive keys.
    fn follow_cluster(&mut self, hub: &Arc<Hub>, catalog: Option<&Catalog>) {
        let lines: Vec<(usize, Line)> = self
            .topology
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, node)| !is_without_shard(node))
            .filter_map(|(at, node)| Some((at, own_line(node)?.clone())))
            .collect();
        let mut primaries: Vec<&(usize, Line)> = lines.iter().filter(|(_, line)| line.is_primary()).collect();
        primaries.sort_by_key(|(_, line)| std::cmp::Reverse((!line.slots.is_empty(), line.epoch)));
        // A member without slots calls itself a primary after a restart too. Only the one that leads has a stream.
        primaries.retain(|(at, line)| {
            let server = self.topology.nodes[*at].server();
            !line.slots.is_empty() || server.is_none_or(|server| server.shard.is_none() || server.led_epoch().is_some())
        });

        let mut assigned: BTreeMap<ShardId, &Line> = BTreeMap::new();
        for (at, line) in primaries {
            let mut index = self.followed.iter().position(|followed| followed.members.contains(&line.id));
            if let Some(followed) = index.map(|index| &mut self.followed[index])
                && let Some(winner) = assigned.get(&followed.post.shard)
            {
                // A primary that was replaced claims its slots until it hears of that.
                if line.slots.iter().any(|slot| winner.slots.contains(slot)) {
                    continue;
                }
                followed.members.remove(&line.id);
                index = None;
            }
            self.assign(hub, index, *at, catalog);
            assigned.insert(self.followed[index.unwrap_or(self.followed.len() - 1)].post.shard, line);
        }
        for line in lines.iter().map(|(_, line)| line) {
            let Some(primary) = &line.primary else { continue };
            let home = self.followed.iter().position(|followed| followed.members.contains(primary));
            for (index, followed) in self.followed.iter_mut().enumerate().filter(|_| home.is_some()) {
                if Some(index) == home {
                    followed.members.insert(line.id.clone())
                } else {
                    followed.members.remove(&line.id)
                };
            }
        }
        let topology = &self.topology;
        self.followed.retain(|followed| {
            let primary = followed.post.servers().primary;
            // A shard whose primary is down stays, as long as the cluster lists that node.
            let is_silent =
                topology.nodes.iter().any(|node| node.asked_at == primary.address && own_line(node).is_none());
            // An old copy of the archiver's folder still names the servers of a shard that was removed.
            let is_known = topology.listed.iter().any(|listed| followed.members.contains(&listed.id));
            let is_listed = is_silent && (is_known || topology.shards.is_empty());
            let has_member = lines.iter().any(|(_, line)| followed.members.contains(&line.id));
            if !is_listed && !has_member {
                say(format_args!("The shard of {} has left the cluster", primary.address.bracketed()));
                hub.remove_shard(followed.post.shard);
            }
            is_listed || has_member
        });
        let members = self
            .followed
            .iter()
            .flat_map(|followed| followed.members.iter().map(|id| (id.clone(), followed.post.shard)));
        *lock(&self.shards_by_node) = members.collect();
    }
}

/// Why the first few servers that do not answer fail to.
pub fn failures(topology: &Topology) -> String {
    let failed = topology.nodes.iter().filter_map(|node| Some((&node.address, node.report.as_ref().err()?)));
    failed.take(3).map(|(address, failure)| format!(". {}: {failure}", address.bracketed())).collect()
}
