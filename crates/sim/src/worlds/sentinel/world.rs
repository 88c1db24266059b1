//! The world: virtual time, and everything that lives in it.
//!
//! The heart is a queue of things that will happen, ordered by time and then by the order in which they were decided. Nothing else moves time, so
//! a run depends on its plan alone.

use super::check::Checker;
use super::faults::FaultKind;
use super::node::{Node, sentinel_address};
use super::plan::{Plan, Sabotage};
use super::server::{Disk, Server};
use super::strangers;
use crate::Time;
use crate::Violation;
use crate::agenda::Agenda;
use crate::net::{Conn, ConnId, Network, NodeId, Payload};
use crate::replication::{self, server_at};
use base::rng::Rng;
use sentinel::{Action, ClientId, Event, PrimaryView, Reply, SaveId, ScriptEnd};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Clients that are tests, not connections.
const TEST_CLIENT: u64 = 1 << 40;

/// When sentinels start.
pub(crate) const BEGIN_MS: Time = 4000;

/// How long after its word a lying disk saves.
const LYING_MS: u64 = 400;

/// What will happen.
#[derive(Debug)]
pub(crate) enum Happening {
    /// The oldest message that travels on a connection arrives.
    Arrive { conn: ConnId, back: bool },
    /// A sentinel's deadline.
    Tick { node: NodeId, run: u32 },
    /// A sentinel's save ends.
    SaveEnds { node: NodeId, run: u32, save: SaveId },
    /// What a lying disk has said to be saved long ago is.
    Flushed { node: NodeId, run: u32 },
    /// A sentinel's script has run.
    ScriptEnds { node: NodeId, run: u32, script: sentinel::ScriptId },
    /// The client writes.
    Write,
    /// A server asks a sentinel for the primary.
    Ask(replication::Question),
    /// Paused commands are executed.
    Unpause { server: usize },
    /// A fault of the plan begins, or ends.
    Fault { kind: FaultKind, ms: u64, ends: bool },
    /// A server is started again.
    StartServer { server: usize, disk: Disk },
    /// A server that was asked to stop gets its first day's file, and is started again.
    RestoreServer { server: usize, ms: u64 },
    /// A sentinel is started again.
    StartSentinel { node: NodeId },
}

/// An event that a sentinel published: when, who, its name and text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Emitted {
    /// When.
    pub at: Time,
    /// Which sentinel.
    pub sentinel: usize,
    /// `+sdown` and so on.
    pub name: &'static str,
    /// The rest.
    pub text: String,
}

/// Everything.
pub struct World {
    /// What it was made from.
    pub plan: Plan,
    /// Now.
    pub now: Time,
    /// Chance within the run.
    pub(crate) rng: Rng,
    agenda: Agenda<Happening>,
    /// Who reaches whom; sentinels first, then servers.
    pub net: Network,
    /// The sentinels.
    pub nodes: Vec<Node>,
    /// The servers as sentinels see them.
    pub servers: Vec<Server>,
    /// The same servers: their data, and who follows whom.
    pub group: replication::World,
    pub(crate) conns: Vec<Conn>,
    /// Whether each sentinel holds the primary for down.
    pub(crate) down: Vec<bool>,
    /// The newest epoch that each has told of, and that in which it last stood.
    newest_epoch: Vec<u64>,
    candidate_in: Vec<u64>,
    /// The last epoch in which each sentinel voted for itself.
    own_vote_in: Vec<u64>,
    /// Since when it watches this primary.
    pub(crate) watches_since: Vec<Time>,
    /// When each server last answered PONG to each sentinel.
    pub(crate) pongs: BTreeMap<(usize, usize), Time>,
    /// Who judges.
    pub checker: Checker,
    /// What sentinels published.
    pub emitted: Vec<Emitted>,
    /// Answers to commands of tests.
    pub answers: Vec<(usize, u64, Reply)>,
    /// Where the client believes the primary to be.
    pub client_target: usize,
    /// Writes that were acknowledged: number and time.
    pub acknowledged: Vec<(u32, Time)>,
    /// Writes that were answered with an error or not at all.
    pub refused: Vec<Time>,
    next_command: u64,
    /// A hash of all that happened; equal for equal runs.
    pub trace: u64,
    /// Things that happened.
    pub steps: u64,
    verbose: bool,
    crashed: Vec<usize>,
}

impl World {
    /// The world of a plan at its beginning, with its faults to come.
    pub fn new(plan: Plan) -> Self {
        let mut rng = Rng::new(plan.seed.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        let servers = (0..plan.servers).map(|i| Server::new(&mut rng, &plan, i)).collect();
        // They are in sync before sentinels come.
        let mut group = replication::World::new(plan.group());
        group.group_name = plan.named.of_servers();
        group.run_until(BEGIN_MS);
        let nodes = (0..plan.sentinels).map(|_| Node::new(&plan, &mut rng)).collect();
        let net = Network::new(plan.sentinels + plan.servers, plan.delay_ms, 0, plan.retransmit_ms);
        let mut checker = Checker::default();
        checker.allow_two_leaders = plan.sabotage == Some(Sabotage::YesMenUnseen);
        checker.allow_unsynced = plan.sabotage == Some(Sabotage::LyingDisk);
        let mut world = Self {
            now: BEGIN_MS,
            rng,
            agenda: Agenda::default(),
            net,
            nodes,
            servers,
            group,
            conns: Vec::new(),
            down: vec![false; plan.sentinels],
            newest_epoch: vec![0; plan.sentinels],
            candidate_in: vec![0; plan.sentinels],
            own_vote_in: vec![0; plan.sentinels],
            watches_since: vec![0; plan.sentinels],
            pongs: BTreeMap::new(),
            checker,
            emitted: Vec::new(),
            answers: Vec::new(),
            client_target: 0,
            acknowledged: Vec::new(),
            refused: Vec::new(),
            next_command: TEST_CLIENT,
            trace: 0xCBF2_9CE4_8422_2325,
            steps: 0,
            verbose: false,
            crashed: Vec::new(),
            plan,
        };
        if world.plan.write_ms > 0 {
            world.plan_at(BEGIN_MS + 500, Happening::Write);
        }
        for fault in world.plan.faults.clone() {
            world.plan_at(fault.at, Happening::Fault { kind: fault.kind, ms: fault.ms, ends: false });
        }
        for node in 0..world.plan.sentinels {
            world.start_sentinel(node);
        }
        world
    }

    pub(crate) fn plan_at(&mut self, at: Time, what: Happening) {
        self.agenda.add(at.max(self.now), what);
    }

    fn mix(&mut self, value: u64) {
        self.trace = (self.trace ^ value).wrapping_mul(0x0100_0000_01B3);
    }

    /// Prints what happens.
    pub fn speak(&mut self) {
        (self.verbose, self.group.verbose) = (true, true);
    }

    /// Says what happens, if somebody wants to know.
    pub(crate) fn tell(&self, text: impl FnOnce() -> String) {
        if self.verbose {
            eprintln!("{:>7} {}", self.now, text());
        }
    }

    /// Lets time pass until `end`, or until a checker is not content.
    pub fn run_until(&mut self, end: Time) {
        while self.checker.violations.is_empty() && self.step(end) {}
        self.set_time(end.min(Time::MAX / 2));
    }

    fn set_time(&mut self, now: Time) {
        self.now = self.now.max(now);
        self.group.now = self.now;
    }

    /// Lets time pass.
    pub fn run_for(&mut self, ms: u64) {
        self.run_until(self.now + ms);
    }

    /// Lets time pass until something is so, for at most so long. Whether it is.
    pub fn run_until_so(&mut self, ms: u64, mut so: impl FnMut(&World) -> bool) -> bool {
        let end = self.now + ms;
        while !so(self) {
            if !self.checker.violations.is_empty() || !self.step(end) {
                return so(self);
            }
        }
        true
    }

    /// The next thing happens, if it is before `end`.
    fn step(&mut self, end: Time) -> bool {
        self.steps += 1;
        if self.group.step(self.agenda.next_at().map_or(end, |at| at.min(end))) {
            self.now = self.group.now;
            self.mix(self.group.trace);
            self.look_at_servers(None);
            return true;
        }
        let Some((at, what)) = self.agenda.next_until(end) else { return false };
        self.set_time(at);
        self.mix(at);
        match what {
            Happening::Arrive { conn, back } => self.arrive(conn, back),
            Happening::Tick { node, run } => self.tick(node, run),
            Happening::SaveEnds { node, run, save } => self.save_ends(node, run, save),
            Happening::Flushed { node, run } => {
                if self.nodes[node].run == run
                    && let Some(text) = self.nodes[node].unsynced.take()
                {
                    self.nodes[node].durable = text;
                }
            }
            Happening::ScriptEnds { node, run, script } => {
                if self.nodes[node].run == run {
                    self.give(node, Event::ScriptEnded { script, end: ScriptEnd::Exited(0) });
                }
            }
            Happening::Write => self.client_writes(),
            Happening::Ask(question) => self.ask_sentinel(question),
            Happening::Unpause { server } => self.unpause(server),
            Happening::Fault { kind, ms, ends } => self.fault(kind, ms, ends),
            Happening::StartServer { server, disk } => self.start_server(server, disk),
            Happening::RestoreServer { server, ms } => self.restore_stopped_server(server, ms),
            Happening::StartSentinel { node } => self.start_sentinel(node),
        }
        while let Some(node) = self.crashed.pop() {
            self.crash_sentinel(node, true);
            self.plan_at(self.now + 1000, Happening::StartSentinel { node });
        }
        true
    }

    // Connections.

    /// Sends on a connection: `back` is towards the sentinel that made it.
    pub(crate) fn send(&mut self, conn: ConnId, back: bool, payload: Payload) {
        let c = &self.conns[conn];
        let (from, to) = if back { (c.to, c.from) } else { (c.from, c.to) };
        if !self.net.reaches(from, to) || !self.conns[conn].stalled[usize::from(back)].is_empty() {
            self.conns[conn].stalled[usize::from(back)].push(payload);
            return;
        }
        let earliest = self.now + self.net.delay(&mut self.rng);
        let at = self.conns[conn].dispatch(back, earliest, payload);
        self.plan_at(at, Happening::Arrive { conn, back });
    }

    /// Cuts, or with `heal` repairs, what the mask divides: sentinels first, then servers.
    pub fn partition(&mut self, mask: u32, one_way: bool, heal: bool) {
        self.net.partition(mask, one_way, heal);
        self.group.net.partition(mask >> self.nodes.len(), one_way, heal);
        if heal {
            self.flush();
        }
    }

    /// Repairs the whole network.
    pub fn heal_network(&mut self) {
        self.net.heal();
        self.group.net.heal();
        self.flush();
    }

    /// After a partition has healed: what waited comes through, or the connection is dead.
    fn flush(&mut self) {
        self.group.flush();
        for conn in 0..self.conns.len() {
            for back in [false, true] {
                let c = &self.conns[conn];
                let (from, to) = if back { (c.to, c.from) } else { (c.from, c.to) };
                if c.stalled[usize::from(back)].is_empty() || !self.net.reaches(from, to) {
                    continue;
                }
                let waiting = std::mem::take(&mut self.conns[conn].stalled[usize::from(back)]);
                if self.rng.below(4) == 0 {
                    self.send(conn, true, Payload::Fin("reset after a partition"));
                    continue;
                }
                let earliest = self.now + self.net.retransmission(&mut self.rng);
                for payload in waiting {
                    let at = self.conns[conn].dispatch(back, earliest, payload);
                    self.plan_at(at, Happening::Arrive { conn, back });
                }
            }
        }
    }

    fn arrive(&mut self, conn: ConnId, back: bool) {
        let c = &self.conns[conn];
        let (node, sentinels) = (if back { c.from } else { c.to }, self.nodes.len());
        let hung_until = if node < sentinels {
            self.nodes[node].hung_until
        } else {
            self.group.servers[node - sentinels].hung_until
        };
        let Some(payload) = self.conns[conn].deliver(back, self.now < hung_until) else {
            return self.plan_at(hung_until, Happening::Arrive { conn, back });
        };
        if back { self.arrive_at_sentinel(conn, payload) } else { self.arrive_at_server(conn, payload) }
    }

    fn arrive_at_sentinel(&mut self, conn: ConnId, payload: Payload) {
        let c = &mut self.conns[conn];
        let (node, link) = (c.from, c.link);
        if !c.alive || self.nodes[node].run != c.from_run || self.nodes[node].sentinel.is_none() {
            return;
        }
        let (to, sentinels) = (c.to, self.nodes.len());
        let event = match payload {
            Payload::SynAck => {
                c.ready = self.plan.named == strangers::Named::Nobody;
                let local = sentinel_address(node).parse().expect("an address");
                Event::LinkOpened { link, local }
            }
            Payload::Reply(reply) => {
                if to >= sentinels {
                    self.observe_reply(conn, &reply);
                }
                Event::Received { link, reply: self.sabotage(node, reply) }
            }
            Payload::Fin(reason) => {
                c.alive = false;
                Event::LinkClosed { link, reason: reason.into() }
            }
            Payload::Syn | Payload::Command(_) => unreachable!("these go the other way"),
        };
        self.give(node, event);
    }

    fn sabotage(&self, node: usize, reply: Reply) -> Reply {
        match (self.plan.sabotage, reply) {
            (Some(Sabotage::FalsePriority), Reply::Bulk(text)) => {
                let text = String::from_utf8_lossy(&text).replace("slave_priority:0\r\n", "slave_priority:1\r\n");
                Reply::Bulk(text.into_bytes())
            }
            (Some(Sabotage::YesMen | Sabotage::YesMenUnseen), Reply::Array(mut items)) if items.len() == 3 => {
                if let (Reply::Int(_), Reply::Bulk(leader)) = (&items[0], &items[1])
                    && leader != b"*"
                {
                    let me = self.nodes[node].sentinel.as_ref().expect("it runs").id().as_bytes().to_vec();
                    items[1] = Reply::Bulk(me);
                }
                Reply::Array(items)
            }
            (_, reply) => reply,
        }
    }

    fn arrive_at_server(&mut self, conn: ConnId, payload: Payload) {
        let (to, sentinels) = (self.conns[conn].to, self.nodes.len());
        if to >= sentinels && self.serve_as_stranger(to - sentinels, conn, &payload) {
            return;
        }
        let (alive, run) = match to < sentinels {
            true => (self.nodes[to].sentinel.is_some(), self.nodes[to].run),
            false => {
                let server = &self.group.servers[to - sentinels];
                (server.node.is_some(), server.run)
            }
        };
        let c = &mut self.conns[conn];
        if matches!(payload, Payload::Syn) {
            let answer = if alive {
                c.to_run = Some(run);
                Payload::SynAck
            } else {
                Payload::Fin("connection refused")
            };
            return self.send(conn, true, answer);
        }
        if !alive || c.to_run != Some(run) {
            return self.send(conn, true, Payload::Fin("connection reset"));
        }
        let Payload::Command(args) = payload else { return };
        if to < sentinels { self.serve_as_sentinel(to, conn, args) } else { self.serve(to - sentinels, conn, args) }
    }

    /// What a sentinel's driver answers itself, and what it passes on.
    fn serve_as_sentinel(&mut self, node: NodeId, conn: ConnId, args: Vec<Vec<u8>>) {
        let own = match args[0].as_slice() {
            b"PING" => Some(Reply::Status(b"PONG".to_vec())),
            b"INFO" => Some(strangers::info(self.nodes[node].group_name)),
            b"SENTINEL" | b"PUBLISH" => None,
            _ => Some(Reply::Status(b"OK".to_vec())),
        };
        let passed_on = own.is_none();
        self.conns[conn].slots.push_back(own);
        if passed_on {
            self.give(node, Event::Command { client: ClientId(conn as u64), args });
        }
        self.send_slots(conn);
    }

    /// Sends the answers that are ready, in order.
    fn send_slots(&mut self, conn: ConnId) {
        while let Some(Some(_)) = self.conns[conn].slots.front() {
            if let Some(Some(reply)) = self.conns[conn].slots.pop_front() {
                self.send(conn, true, Payload::Reply(reply));
            }
        }
    }

    // Sentinels.

    /// Starts a sentinel from its file.
    pub fn start_sentinel(&mut self, node: NodeId) {
        if self.nodes[node].sentinel.is_some() {
            return;
        }
        let seed = self.rng.next_u64();
        let now = self.now;
        self.nodes[node].start(now, seed);
        self.watches_since[node] = now;
        self.tell(|| format!("sentinel {node} starts"));
        self.checker.synced(node, &self.nodes[node].durable.clone());
        let (info, tilt) = (self.plan.info_ms.to_string(), self.plan.tilt_ms.to_string());
        self.command(node, &["SENTINEL", "DEBUG", "info-period", &info, "tilt-period", &tilt]);
    }

    /// The process dies; what was not synced is lost, and what was being saved may or may not be there.
    pub fn crash_sentinel(&mut self, node: NodeId, reset: bool) {
        if self.nodes[node].sentinel.take().is_none() {
            return;
        }
        self.tell(|| format!("sentinel {node} crashes"));
        let torn = self.rng.below(2) == 0 && self.plan.sabotage != Some(Sabotage::LyingDisk);
        let n = &mut self.nodes[node];
        n.run += 1;
        n.links.clear();
        if let (Some(text), true) = (n.unsynced.take(), torn) {
            n.durable = text;
        }
        self.down[node] = false;
        self.checker.forget(node, self.newest_epoch[node]);
        self.pongs.retain(|(s, _), _| *s != node);
        for conn in 0..self.conns.len() {
            if self.conns[conn].from == node {
                self.conns[conn].alive = false;
            } else if self.conns[conn].to == node && self.conns[conn].alive && reset {
                self.send(conn, true, Payload::Fin("connection reset by a crash"));
            }
        }
    }

    /// Sends a command to a sentinel as a client; its number, to find the answer.
    pub fn command(&mut self, node: NodeId, args: &[&str]) -> u64 {
        self.next_command += 1;
        let client = ClientId(self.next_command);
        let args = args.iter().map(|a| a.as_bytes().to_vec()).collect();
        self.give(node, Event::Command { client, args });
        client.0
    }

    /// The answer to a command, if there is one.
    pub fn answer(&self, command: u64) -> Option<&Reply> {
        self.answers.iter().find(|(_, c, _)| *c == command).map(|(_, _, reply)| reply)
    }

    /// What a sentinel thinks of the primary.
    pub fn view(&self, node: NodeId) -> Option<PrimaryView> {
        self.nodes[node].sentinel.as_ref().and_then(|s| s.views().into_iter().next())
    }

    fn tick(&mut self, node: NodeId, run: u32) {
        let n = &mut self.nodes[node];
        if n.run != run || n.sentinel.is_none() || n.tick_at != self.now {
            return;
        }
        if self.now < n.hung_until {
            n.tick_at = n.hung_until;
            let at = n.hung_until;
            return self.plan_at(at, Happening::Tick { node, run });
        }
        n.tick_at = Time::MAX;
        self.give(node, Event::Tick);
    }

    /// Gives an event to a sentinel and does what it wants done.
    pub(crate) fn give(&mut self, node: NodeId, event: Event) {
        let now = self.now;
        let n = &mut self.nodes[node];
        let millis = n.millis(now);
        let Some(sentinel) = &mut n.sentinel else { return };
        sentinel.handle(millis, event);
        let mut changed = false;
        while let Some(action) = self.nodes[node].sentinel.as_mut().and_then(sentinel::Sentinel::poll_action) {
            // A configuration does not change without being saved or told.
            changed |= matches!(action, Action::Save { .. } | Action::Emit { .. });
            self.act(node, action);
        }
        let n = &mut self.nodes[node];
        let Some(sentinel) = &n.sentinel else { return };
        if changed && let Some(view) = sentinel.views().first() {
            self.checker.configuration(now, view.config_epoch, &format!("{}:{}", view.host, view.port));
        }
        let n = &mut self.nodes[node];
        let Some(sentinel) = &n.sentinel else { return };
        let at = sentinel.next_deadline().saturating_sub(1_000_000).max(now);
        if at < n.tick_at {
            n.tick_at = at;
            let run = n.run;
            self.plan_at(at, Happening::Tick { node, run });
        }
    }

    fn act(&mut self, node: NodeId, action: Action) {
        if self.crashed.contains(&node) {
            return;
        }
        match action {
            Action::Connect { link, address, .. } => {
                let to = self.node_at(address);
                let conn = self.conns.len();
                let mut c = Conn::new(node, self.nodes[node].run, to.unwrap_or(node), link);
                c.alive = to.is_some();
                self.conns.push(c);
                self.nodes[node].links.push((link.0, conn));
                if to.is_some() {
                    self.send(conn, false, Payload::Syn);
                }
            }
            Action::Close { link } => {
                if let Some(conn) = self.take_conn(node, link.0) {
                    self.conns[conn].alive = false;
                    self.conns[conn].stalled[1].clear();
                }
            }
            Action::Send { link, args } => {
                if let Some(conn) = self.conn_of(node, link.0) {
                    self.observe_command(node, &args);
                    self.send(conn, false, Payload::Command(args));
                }
            }
            Action::Save { save, text } => self.save(node, save, String::from_utf8(text).expect("its file is ASCII")),
            Action::Answer { client, reply } => self.answer_client(node, client.0, reply),
            Action::Emit { level: _, name, text } => self.emitted(node, name, text),
            Action::Log { text, .. } => self.observe_log(node, &text),
            Action::SetLogLevel(_) => {}
            Action::RunScript { script, .. } => {
                let run = self.nodes[node].run;
                self.plan_at(self.now + 10, Happening::ScriptEnds { node, run, script });
            }
            Action::Exit { .. } => self.crashed.push(node),
            Action::KillScript { .. } | Action::Resolve { .. } | Action::CheckExecutable { .. } => {
                unreachable!("nothing in this world leads to it")
            }
        }
    }

    pub(crate) fn node_at(&self, address: IpAddr) -> Option<NodeId> {
        let IpAddr::V4(ip) = address else { return None };
        let [10, 0, kind, n] = ip.octets() else { return None };
        let index = usize::from(n).checked_sub(1)?;
        match kind {
            0 if index < self.servers.len() => Some(self.nodes.len() + index),
            1 if index < self.nodes.len() => Some(index),
            _ => None,
        }
    }

    fn conn_of(&self, node: NodeId, link: u64) -> Option<ConnId> {
        self.nodes[node].links.iter().find(|(l, _)| *l == link).map(|(_, c)| *c)
    }

    fn take_conn(&mut self, node: NodeId, link: u64) -> Option<ConnId> {
        let links = &mut self.nodes[node].links;
        let at = links.iter().position(|(l, _)| *l == link)?;
        Some(links.swap_remove(at).1)
    }

    fn answer_client(&mut self, node: NodeId, client: u64, reply: Reply) {
        if client >= TEST_CLIENT {
            return self.answers.push((node, client, reply));
        }
        if let Reply::Array(items) = &reply
            && let [Reply::Int(_), Reply::Bulk(leader), Reply::Int(epoch)] = items.as_slice()
            && leader != b"*"
        {
            let voter = self.nodes[node].sentinel.as_ref().expect("it answers").id().to_owned();
            let epoch = u64::try_from(*epoch).unwrap_or(u64::MAX);
            self.checker.vote(self.now, &voter, epoch, &String::from_utf8_lossy(leader));
            self.checker.shown_vote(self.now, node, epoch);
        }
        let conn = client as usize;
        if let Some(slot) = self.conns[conn].slots.iter_mut().find(|s| s.is_none()) {
            *slot = Some(reply);
        }
        self.send_slots(conn);
    }

    fn save(&mut self, node: NodeId, save: SaveId, text: String) {
        let (least, most) = self.plan.save_ms;
        let ms = self.nodes[node].slow_disk_ms.unwrap_or(least + self.rng.below(most - least + 1));
        let run = self.nodes[node].run;
        self.nodes[node].unsynced = Some(text);
        if self.plan.sabotage == Some(Sabotage::LyingDisk) {
            // It says at once that it is done.
            self.plan_at(self.now + 1, Happening::SaveEnds { node, run, save });
            self.plan_at(self.now + LYING_MS, Happening::Flushed { node, run });
        } else {
            self.plan_at(self.now + ms, Happening::SaveEnds { node, run, save });
        }
    }

    fn save_ends(&mut self, node: NodeId, run: u32, save: SaveId) {
        let n = &mut self.nodes[node];
        if n.run != run || n.sentinel.is_none() {
            return;
        }
        if self.now < n.hung_until {
            let at = n.hung_until;
            return self.plan_at(at, Happening::SaveEnds { node, run, save });
        }
        let error = n.disk_fails.then(|| "No space left on device".to_owned());
        if error.is_some() {
            self.checker.save_failed(node);
        } else if self.plan.sabotage != Some(Sabotage::LyingDisk) {
            if let Some(text) = n.unsynced.take() {
                n.durable = text;
            }
            self.checker.synced(node, &self.nodes[node].durable.clone());
        }
        self.give(node, Event::Saved { save, error });
    }

    fn emitted(&mut self, node: NodeId, name: &'static str, text: String) {
        self.mix(node as u64 + text.len() as u64 * 31);
        self.tell(|| format!("sentinel {node}: {name} {text}"));
        let me = self.nodes[node].sentinel.as_ref().expect("it speaks").id().to_owned();
        match name {
            "+sdown" if text.starts_with("master ") => self.down[node] = true,
            "-sdown" if text.starts_with("master ") => self.down[node] = false,
            "+sentinel" if text.contains(strangers::SENTINEL) => {
                let what = format!("sentinel {node} takes another group's sentinel for its own");
                self.checker.violations.push(Violation { at: self.now, what });
            }
            "+switch-master" if text.contains(strangers::PRIMARY) => {
                let what = format!("sentinel {node} sends clients to another group's primary");
                self.checker.violations.push(Violation { at: self.now, what });
            }
            "+switch-master" if text.contains(super::forgeries::SERVER) => {
                let what = format!("sentinel {node} sends clients to the forger's server");
                self.checker.violations.push(Violation { at: self.now, what });
            }
            "+switch-master" => {
                // It looks at all of them anew.
                (self.down[node], self.watches_since[node]) = (false, self.now);
                self.checker.switched(node, text.split(' ').nth(3).and_then(crate::replication::server_at));
            }
            "+promoted-slave" => {
                if let Some(primary) = text.rsplit(' ').nth(1).and_then(server_at) {
                    self.checker.replaced(node, primary);
                }
            }
            "+elected-leader" => {
                let epoch = self.candidate_in[node];
                self.checker.elected(self.now, &me, epoch);
                // One that gave its vote to another candidate can be elected by the others.
                if self.own_vote_in[node] == epoch {
                    self.checker.vote(self.now, &me, epoch, &me);
                }
            }
            // The view may be several steps further already, so the epoch of a candidacy is taken from what is told.
            "+new-epoch" => self.newest_epoch[node] = text.parse().unwrap_or(0),
            "+try-failover" => self.candidate_in[node] = self.newest_epoch[node],
            "+vote-for-leader" => {
                if let Some(epoch) = text.strip_prefix(&me).and_then(|e| e.trim().parse().ok()) {
                    (self.candidate_in[node], self.own_vote_in[node]) = (epoch, epoch);
                }
            }
            // Replies come in the order of the commands, whatever fails; see `net.rs`.
            "-refused" if text.contains("cannot answer") => {
                let what = format!("sentinel {node} got a reply for another command: {text}");
                self.checker.violations.push(Violation { at: self.now, what });
            }
            "+selected-slave" => {
                let host = text.split(' ').nth(2).and_then(server_at);
                if let Some(chosen) = host {
                    self.observe_choice(node, chosen);
                }
            }
            _ => {}
        }
        self.emitted.push(Emitted { at: self.now, sentinel: node, name, text });
    }

    // The client.

    fn client_writes(&mut self) {
        let every = self.plan.write_ms;
        self.plan_at(self.now + every, Happening::Write);
        let (now, target) = (self.now, self.client_target);
        match self.write(target) {
            // It waits for the end of the pause, or for its reply.
            None | Some(Some(_)) => {}
            Some(None) => {
                self.refused.push(now);
                // Ask a sentinel who is the primary.
                let node = self.rng.below(self.nodes.len() as u64) as usize;
                if let (true, Some(view)) = (self.nodes[node].runs(now), self.view(node)) {
                    self.client_target = server_at(&view.host).unwrap_or(self.client_target);
                }
            }
        }
    }

    /// Acknowledged writes that a server does not have.
    pub fn lost_on(&self, server: usize) -> usize {
        let has: std::collections::BTreeSet<u32> = self.writes_of(server).collect();
        self.acknowledged.iter().filter(|(number, _)| !has.contains(number)).count()
    }

    /// The numbers of the writes that a server has, the newest first.
    pub fn writes_of(&self, server: usize) -> impl Iterator<Item = u32> {
        self.group.tree.writes(self.group.servers[server].data)
    }
}
