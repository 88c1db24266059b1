//! The stage: it moves time, carries out each core's actions, and models writes and replication.

use super::check::Checker;
use super::ledger::{Entry, Ledger};
use super::machine::{KeysIn, Machine, Process};
use super::net::{End, Net, Segment};
use super::operator::Site;
use super::plan::Plan;
use super::{groups, streams};
use crate::Time;
use crate::Violation;
use crate::agenda::Agenda;
use base::host::Host;
use base::rng::Rng;
use base::slots::SlotSet;
use cluster::file::{Endpoint, NodesFile};
use cluster::moves::MoveSettings;
use cluster::wire::{self, Body, NodeId};
use cluster::{Action, Answer, Caller, ClientId, Cluster, Event, LinkId, Millis, PrimaryLink, Reply, Settings};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// How often each primary takes a write and each replica copies.
const WORK_MS: Time = 25;
/// How long the operator waits for a reply.
const REPLY_WAIT_MS: Time = 500;
/// A host name is this, followed by the number of the machine.
const NAME_PREFIX: &str = "machine-";

#[derive(Debug)]
enum Step {
    /// The machine, and the start of its process.
    Tick(usize, u32),
    FinishSave(usize, u32),
    Crash(usize, u32),
    Exit(usize, u32),
    /// A lookup ends, with the node that it is for and the machine that has the name.
    Resolve(usize, u32, NodeId, usize),
    Start(usize),
    Arrive(End),
    Work,
}

/// How host names are resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolver {
    /// Each name leads to its machine.
    Right,
    /// Each name leads to the next machine.
    Stale,
    /// Each lookup fails.
    Down,
}

/// A running world.
#[derive(Debug)]
pub struct World {
    /// The time.
    pub now: Time,
    /// The machines, which keep their numbers.
    pub machines: Vec<Machine>,
    /// The options of processes that start from now on.
    pub settings: Settings,
    /// Whether replicas copy writes. While they do not, they lag.
    pub replicates: bool,
    /// How the bus resolves names.
    pub resolver: Resolver,
    /// The published messages that have arrived, each with its machine.
    pub delivered: Vec<(usize, Vec<u8>)>,
    /// Whether the logs have `SETSLOT`. Otherwise a scenario tells the replicas.
    pub(super) streams_setslot: bool,
    pub(super) rng: Rng,
    pub(super) net: Net,
    pub(super) ledger: Ledger,
    pub(super) trace: u64,
    pub(super) steps: u64,
    plan: Plan,
    agenda: Agenda<Step>,
    checker: Checker,
    violation: Option<Violation>,
    replies: BTreeMap<ClientId, Reply>,
    /// The count of writes, clients and addresses, so that each is new.
    numbers: u32,
    verbose: bool,
}

impl World {
    /// A world without machines.
    pub fn new(plan: &Plan, verbose: bool) -> Self {
        let settings = Settings {
            endpoint: Endpoint { tcp_port: 6379, bus_port: 16_379, ..Endpoint::default() },
            node_timeout_ms: plan.node_timeout,
            allow_replica_migration: plan.allows_migration,
            moves: MoveSettings {
                pause_timeout_ms: 2 * plan.node_timeout,
                silence_timeout_ms: 4 * plan.node_timeout,
                ..MoveSettings::default()
            },
            // Otherwise most faults would stop all writers.
            require_full_coverage: !plan.has_keys,
            ..Settings::default()
        };
        let mut agenda = Agenda::default();
        agenda.add(0, Step::Work);
        Self {
            now: 0,
            machines: Vec::new(),
            settings,
            replicates: true,
            resolver: Resolver::Right,
            delivered: Vec::new(),
            streams_setslot: false,
            rng: Rng::new(!plan.seed),
            net: Net::default(),
            ledger: Ledger::default(),
            trace: 0,
            steps: 0,
            plan: plan.clone(),
            agenda,
            checker: Checker::default(),
            violation: None,
            replies: BTreeMap::new(),
            numbers: 0,
            verbose,
        }
    }

    pub(super) fn number(&mut self) -> u32 {
        self.numbers += 1;
        self.numbers
    }

    /// Whether the nodes announce host names.
    pub fn has_names(&self) -> bool {
        self.plan.has_names
    }

    /// An address that no machine has had.
    pub fn new_ip(&mut self) -> IpAddr {
        IpAddr::V4((10 << 24 | self.number()).into())
    }

    pub(super) fn clock(&self) -> Millis {
        Millis { monotonic: self.now, wall: 1_800_000_000_000 + self.now as i64 }
    }

    pub(super) fn say(&self, machine: usize, text: impl std::fmt::Display) {
        if self.verbose {
            eprintln!("{:>6} #{machine} {text}", self.now);
        }
    }

    pub(super) fn judge(&mut self, machine: usize, verdict: Result<(), String>) {
        if let Err(what) = verdict {
            self.violation.get_or_insert(Violation { at: self.now, what: format!("machine {machine} {what}") });
        }
    }

    /// The core of a machine that runs.
    pub fn core(&self, machine: usize) -> &Cluster {
        self.machines[machine].core().expect("the process runs")
    }

    /// The node id of a machine that runs.
    pub fn id(&self, machine: usize) -> NodeId {
        self.core(machine).myself().id()
    }

    /// Starts a node that knows nobody, and returns its machine.
    pub fn add_machine(&mut self) -> usize {
        let ip = self.new_ip();
        let name = format!("{NAME_PREFIX}{}", self.machines.len());
        let announced = self.plan.has_names_for_ips.then(|| name.parse().expect("it is a name"));
        self.machines.push(Machine { announced, ..Machine::new(ip) });
        self.start(self.machines.len() - 1);
        self.machines.len() - 1
    }

    /// Adds a machine at a new address with a copy of another's disk and options, and returns it. Its process is not started.
    pub fn copy_machine(&mut self, original: usize) -> usize {
        let blank = Machine::new(self.new_ip());
        let Machine { announced, writes, file, .. } = &self.machines[original];
        let copy =
            Machine { announced: *announced, writes: writes.clone(), file: file.clone(), is_copy: true, ..blank };
        self.machines.push(copy);
        self.machines.len() - 1
    }

    /// Starts the process, unless it runs.
    pub fn start(&mut self, at: usize) {
        if self.machines[at].process.is_some() || self.machines[at].is_removed {
            return;
        }
        let file = self.read_file(at);
        let entropy = std::array::from_fn(|_| self.rng.next_u64() as u8);
        let mut settings = self.settings.clone();
        settings.endpoint.host = self.machines[at].announced;
        if self.has_names() && !self.plan.has_names_for_ips {
            settings.endpoint.hostname = format!("{NAME_PREFIX}{at}");
        }
        let core = Cluster::new(self.clock(), settings, file, entropy);
        let machine = &mut self.machines[at];
        let offset = machine.writes.len() as u64;
        let mut slots_with_keys = if offset == 0 { SlotSet::default() } else { core.myself().slots().clone() };
        slots_with_keys.extend(self.ledger.keys(&machine.writes).into_iter().map(|(slot, _)| slot));
        (machine.process, machine.starts) = (Some(Process::new(core)), machine.starts + 1);
        self.process(at).streams.listed = self.ledger.last_list(&self.machines[at].writes).map(|(number, _)| number);
        if self.ledger.ended_as_replica.remove(&at) && !self.core(at).myself().is_replica() && !self.plan.has_groups {
            self.see_promotion(at);
        }
        groups::restart(self, at);
        self.handle(at, Event::Loaded { slots_with_keys: &slots_with_keys, offset });
    }

    fn see_promotion(&mut self, at: usize) {
        let shards = self.ledger.shards.max(1);
        let others = (0..self.machines.len()).filter(|other| other % shards != at % shards);
        let is_served = |slot: &u16| others.clone().any(|other| self.machines[other].takes_writes_to(*slot));
        let served = self.ledger.slots.iter().copied().filter(is_served).collect();
        self.ledger.see_served_elsewhere(at, served);

        let machine = &self.machines[at];
        self.ledger.see_promotion(at, &machine.writes);
        if machine.starts > 1
            && let Some(core) = machine.core()
        {
            self.ledger.see_forgetful_promotion(at, &machine.writes, core.myself().slots());
        }
    }

    /// Gives a primary a key in this slot.
    pub fn add_key(&mut self, machine: usize, slot: u16) {
        streams::append(self, machine, |number| Entry::Put(vec![(slot, number)]));
    }

    pub(super) fn facts(&self, machine: usize) -> KeysIn {
        KeysIn(self.ledger.slots_with_keys(&self.machines[machine].writes))
    }

    pub(super) fn start_later(&mut self, machine: usize, delay: Time) {
        self.agenda.add(self.now + delay, Step::Start(machine));
    }

    fn read_file(&mut self, machine: usize) -> Option<NodesFile> {
        let parsed = NodesFile::parse(self.machines[machine].file.as_ref()?.as_bytes(), false);
        parsed.iter().for_each(|file| self.checker.see_file(machine, file));
        parsed.map_err(|error| self.judge(machine, Err(format!("has saved a bad file: {error}")))).ok()
    }

    /// Ends the process. A save under way may have reached the disk. The peers notice at once, unless the end `is_silent`.
    pub fn crash(&mut self, machine: usize, is_silent: bool) {
        let Some(process) = self.machines[machine].process.take() else { return };
        self.say(machine, "crashes");
        self.ledger.ended_as_replica.extend(process.follows.map(|_| machine));
        self.machines[machine].frozen_until = 0;
        if let Some((_, text)) = process.save.filter(|_| self.rng.below(2) == 0) {
            self.machines[machine].file = Some(text);
        }
        for end in process.ends.into_values().chain(process.streams.ends.into_values()) {
            self.net.socket(end).link = None;
            if !is_silent {
                self.transmit(end, Segment::Closed);
            }
        }
    }

    /// Stops the process for a time.
    pub fn freeze(&mut self, machine: usize, time: Time) {
        let until = &mut self.machines[machine].frozen_until;
        *until = (self.now + time).max(*until);
    }

    /// Lets the machine's saves fail for a time.
    pub fn break_disk(&mut self, machine: usize, time: Time) {
        self.machines[machine].disk_fails_until = self.now + time;
    }

    /// Cuts both ways between two groups of machines for a time.
    pub fn cut(&mut self, some: &[usize], others: &[usize], time: Time) {
        let bits = |machines: &[usize]| machines.iter().fold(0, |bits, machine| bits | 1 << machine);
        self.net.cut(bits(some), bits(others), self.now + time);
        self.net.cut(bits(others), bits(some), self.now + time);
    }

    /// Delays what one machine sends to another for a time.
    pub fn cut_one_way(&mut self, from: usize, to: usize, time: Time) {
        self.net.cut(1 << from, 1 << to, self.now + time);
    }

    pub(super) fn is_awake(&self, machine: usize) -> bool {
        self.machines[machine].process.is_some() && self.machines[machine].frozen_until <= self.now
    }

    /// Sends `CLUSTER` with these words, and returns a client whose reply [`World::reply`] awaits.
    pub fn send(&mut self, machine: usize, words: &str) -> ClientId {
        let (client, clock) = (ClientId(self.number().into()), self.clock());
        if !self.is_awake(machine) {
            self.replies.insert(client, Reply::Error("no answer".into()));
            return client;
        }
        self.say(machine, format_args!("CLUSTER {words}"));
        if words.contains("TAKEOVER") {
            self.checker.see_takeover(machine);
        }
        let words: Vec<_> = words.split_whitespace().map(str::as_bytes).collect();
        let caller = Caller { client: Some(client), ..Caller::default() };
        let facts = self.facts(machine);
        if let Answer::Now(reply) = self.process(machine).core.command(clock, caller, &words, &facts) {
            self.replies.insert(client, reply);
        }
        if words == [b"BUMPEPOCH"] {
            self.checker.see_bump(machine, self.core(machine).myself().epoch());
        }
        self.carry_out(machine);
        client
    }

    /// A client runs `CLUSTER` with each of these lines in one transaction.
    pub fn transact(&mut self, machine: usize, lines: &[&str]) {
        for line in lines {
            let words: Vec<_> = line.split_whitespace().map(str::as_bytes).collect();
            let clock = self.clock();
            let facts = self.facts(machine);
            self.process(machine).core.command(clock, Caller::default(), &words, &facts);
            self.carry_out(machine);
        }
    }

    /// A replica reads `CLUSTER` with these words in its primary's stream.
    pub fn stream(&mut self, machine: usize, words: &str) {
        let (words, clock) = (words.split_whitespace().map(str::as_bytes).collect::<Vec<_>>(), self.clock());
        let facts = self.facts(machine);
        self.process(machine).core.command(clock, Caller { is_primary: true, ..Caller::default() }, &words, &facts);
        self.carry_out(machine);
    }

    /// The client's reply, if it has come.
    pub fn reply(&mut self, client: ClientId) -> Option<Reply> {
        self.replies.remove(&client)
    }

    /// Sends `CLUSTER` with these words, and lets time pass until the reply comes.
    ///
    /// # Errors
    /// The first violation.
    pub fn command(&mut self, machine: usize, words: &str) -> Result<Reply, Violation> {
        let client = self.send(machine, words);
        self.run_until(REPLY_WAIT_MS, |world| world.replies.contains_key(&client))?;
        Ok(self.reply(client).unwrap_or_else(|| Reply::Error("no answer".into())))
    }

    /// Lets time pass.
    ///
    /// # Errors
    /// The first violation.
    pub fn run_for(&mut self, time: Time) -> Result<(), Violation> {
        self.run_until(time, |_| false).map(drop)
    }

    /// Lets time pass until the condition holds after a step, and returns whether that was within the limit.
    ///
    /// # Errors
    /// The first violation.
    pub fn run_until(&mut self, limit: Time, mut holds: impl FnMut(&Self) -> bool) -> Result<bool, Violation> {
        let end = self.now + limit;
        loop {
            if let Some(violation) = self.violation.clone() {
                return Err(violation);
            }
            if holds(self) {
                return Ok(true);
            }
            let Some((at, step)) = self.agenda.next_until(end) else {
                self.now = end;
                return Ok(false);
            };
            self.now = at;
            self.steps += 1;
            self.take(step);
        }
    }

    fn take(&mut self, step: Step) {
        if let Step::Tick(at, start)
        | Step::FinishSave(at, start)
        | Step::Crash(at, start)
        | Step::Exit(at, start)
        | Step::Resolve(at, start, ..) = step
        {
            let machine = &self.machines[at];
            if machine.starts != start || machine.process.is_none() {
                return;
            }
            if machine.frozen_until > self.now {
                return self.agenda.add(machine.frozen_until, step);
            }
        }
        match step {
            Step::Tick(machine, _) => {
                let now = self.now;
                if self.process(machine).tick_at.take_if(|at| *at <= now).is_some() {
                    self.handle(machine, Event::Tick);
                }
            }
            Step::FinishSave(machine, _) => self.finish_save(machine),
            Step::Crash(machine, _) => {
                self.crash(machine, false);
                self.start_later(machine, 1);
            }
            Step::Resolve(machine, _, id, named) => {
                let found = match self.resolver {
                    Resolver::Right => Some(self.machines[named].ip),
                    Resolver::Stale => Some(self.machines[(named + 1) % self.machines.len()].ip),
                    Resolver::Down => None,
                };
                self.handle(machine, Event::Resolved(id, found.as_slice()))
            }
            Step::Exit(machine, _) => self.crash(machine, false),
            Step::Start(machine) => self.start(machine),
            Step::Arrive(end) => self.arrive(end),
            Step::Work => {
                (0..self.machines.len()).for_each(|machine| self.work(machine));
                self.agenda.add(self.now + WORK_MS, Step::Work);
            }
        }
    }

    pub(super) fn process(&mut self, machine: usize) -> &mut Process {
        self.machines[machine].process.as_mut().expect("the process runs")
    }

    /// Gives an event to the core of a machine that runs.
    pub fn handle(&mut self, machine: usize, event: Event<'_>) {
        let clock = self.clock();
        self.process(machine).core.handle(clock, event);
        self.carry_out(machine);
    }

    pub(super) fn carry_out(&mut self, at: usize) {
        if let Some(core) = self.machines[at].core().filter(|core| core.myself().is_replica()) {
            self.checker.see_replica(at, core);
        }
        while let Some(action) = self.process(at).core.poll() {
            self.act(at, action);
        }
        if self.core(at).awaits_keys() {
            let clock = self.clock();
            let facts = self.facts(at);
            self.process(at).core.look_at_keys(clock, &facts);
            while let Some(action) = self.process(at).core.poll() {
                self.act(at, action);
            }
        }

        let (start, now) = (self.machines[at].starts, self.now);
        let process = self.process(at);
        if let Some(due) = process.core.next_deadline().filter(|&due| process.tick_at.is_none_or(|at| due < at)) {
            process.tick_at = Some(due);
            self.agenda.add(due.max(now), Step::Tick(at, start));
        }
    }

    fn act(&mut self, at: usize, action: Action) {
        match action {
            Action::Connect { link, ip, .. } => {
                // An address that nobody has swallows the attempt.
                if let Some(to) = self.machines.iter().position(|machine| machine.ip == ip) {
                    let end = self.net.connect(at, link, to);
                    self.process(at).ends.insert(link, end);
                    self.transmit(end, Segment::Connect);
                }
            }
            Action::Resolve { id, name } => {
                let named = name.trim_start_matches(NAME_PREFIX).parse().expect("a machine has announced the name");
                self.agenda.add(self.now + self.plan.latency, Step::Resolve(at, self.machines[at].starts, id, named));
            }
            Action::Send { link, bytes, .. } => self.send_packet(at, link, bytes),
            Action::Close(link) => {
                if let Some(end) = self.process(at).ends.remove(&link) {
                    self.net.socket(end).link = None;
                    self.transmit(end, Segment::Closed);
                }
            }
            Action::Save { id, text } => {
                let earlier = self.process(at).save.replace((id, text));
                self.judge(at, earlier.map_or(Ok(()), |_| Err("begins a second save".into())));
                let machine = &mut self.machines[at];
                let is_slow = machine.disk_is_slow_until > self.now;
                let time = 1 + self.rng.below(if is_slow { self.plan.node_timeout / 2 } else { self.plan.save_time });
                let step = if std::mem::take(&mut machine.crashes_in_save) { Step::Crash } else { Step::FinishSave };
                self.agenda.add(self.now + time, step(at, machine.starts));
            }
            Action::Follow { host, keeps_history, .. } => {
                let now = self.now;
                let process = self.process(at);
                process.follows = Some(host);
                if process.primary_link == PrimaryLink::Up {
                    process.primary_link = PrimaryLink::DownSince(now);
                }
                if !keeps_history {
                    process.primary_link = PrimaryLink::NeverUp;
                    self.machines[at].writes.clear();
                }
                self.handle(at, Event::Data(self.machines[at].data()));
            }
            Action::Promote if self.plan.has_groups => self.process(at).follows = None,
            Action::Promote => {
                self.process(at).follows = None;
                self.see_promotion(at);
                let verdict = self.checker.see_promotion(at, self.machines[at].core().expect("the process runs"));
                self.judge(at, verdict);
            }
            Action::Exit if self.machines[at].is_copy => {
                self.agenda.add(self.now, Step::Exit(at, self.machines[at].starts))
            }
            Action::Exit => self.judge(at, Err("is taken for a copy".into())),
            Action::Flush => self.machines[at].writes.clear(),
            Action::PauseWrites => {
                self.process(at).is_paused = true;
                self.handle(at, Event::Paused { offset: self.machines[at].data().offset });
            }
            Action::ResumeWrites => self.process(at).is_paused = false,
            Action::Deliver { message, .. } => self.delivered.push((at, message)),
            Action::Reply { client, reply } => _ = self.replies.insert(client, reply),
            Action::Log { text, .. } => {
                self.say(at, &text);
                self.machines[at].log.push(text);
            }
            Action::DropSlots(lost) if self.plan.has_keys => {
                _ = streams::append(self, at, |_| Entry::Drop(Box::new(lost.all)))
            }
            Action::Group(order) => groups::obey(self, at, order),
            Action::Move(action) => streams::act(self, at, action),
            Action::Changed | Action::DropSlots(_) => {}
        }
    }

    fn send_packet(&mut self, at: usize, link: LinkId, bytes: Arc<[u8]>) {
        let Some(&end) = self.process(at).ends.get(&link) else {
            return self.judge(at, Err("sends on a closed link".into()));
        };
        let to = self.net.socket(end.other()).machine;
        self.trace =
            (self.trace ^ self.now ^ (bytes.len() as u64) << 32 ^ (to as u64) << 56).wrapping_mul(0x100_0000_01b3);
        let verdict = match wire::decode(&bytes) {
            Err(error) => Err(format!("sends a bad packet: {error}")),
            Ok(packet) => {
                let machine = &mut self.machines[at];
                if packet.body == Body::Vote && std::mem::take(&mut machine.crashes_after_vote) {
                    self.agenda.add(self.now, Step::Crash(at, machine.starts));
                }
                if let Some(header) = &packet.header {
                    self.see_claim(at, header);
                }
                packet.header.map_or(Ok(()), |header| self.checker.see_packet(at, to, &header, &packet.body))
            }
        };
        self.judge(at, verdict);
        self.transmit(end, Segment::Packet(if self.plan.tells_origins { bytes } else { without_origin(&bytes) }));
    }

    /// A winner can fail before anybody hears its claim. If the former primary then shows a greater epoch, it replaces
    /// the winner, just as it could have done as that node's replica. So does the target of its move.
    fn see_claim(&mut self, at: usize, header: &wire::Header) {
        if self.ledger.slots.is_empty() || header.primary.is_some() || header.slots.is_empty() {
            return;
        }

        self.ledger.see_epoch(at, header.config_epoch);
        let has_failed = cluster::Node::is_failed;
        if self.ledger.successor_of(at).is_some_and(|winner| self.outbids(at, header, winner, has_failed)) {
            self.ledger.see_promotion(at, &self.machines[at].writes);
        }

        // A target cannot wait for a majority's verdict, which never comes if only its own link to the winner is cut.
        let is_unreachable = |node: &cluster::Node| !node.is_reachable();
        for (slot, winner) in self.ledger.granted_by_replaced(&header.slots) {
            if !self.plan.has_groups && self.outbids(at, header, winner, is_unreachable) {
                self.ledger.see_outbid(slot, winner, header.config_epoch);
            }
        }
    }

    fn outbids(&self, at: usize, header: &wire::Header, winner: usize, is_gone: fn(&cluster::Node) -> bool) -> bool {
        let ip = Some(self.machines[winner].ip);
        let sees_it_gone = self.core(at).nodes().any(|node| node.endpoint().ip() == ip && is_gone(node));
        sees_it_gone && header.config_epoch > self.checker.saved_epoch(winner)
    }

    fn finish_save(&mut self, at: usize) {
        let (id, text) = self.process(at).save.take().expect("a save is under way");
        let fails = self.machines[at].disk_fails_until > self.now;
        // A save can fail at the sync of the directory, after the rename.
        if !fails || self.rng.below(4) == 0 {
            self.machines[at].file = Some(text);
        }
        if !fails {
            self.read_file(at);
        }
        let error = || cluster::SaveError::Disk { path: "nodes.conf".into(), cause: "No space left on device".into() };
        self.handle(at, Event::Saved(id, if fails { Err(error()) } else { Ok(()) }));
    }

    pub(super) fn transmit(&mut self, from: End, mut segment: Segment) {
        let mut arrives_at = self.now + 1 + self.rng.below(self.plan.latency);
        if self.net.lossy_until > self.now {
            match self.rng.below(20) {
                0 => segment = Segment::Closed,
                1..6 => arrives_at += 200 << self.rng.below(3),
                _ => {}
            }
        }
        let incoming = &mut self.net.socket(from.other()).incoming;
        incoming.push_back((arrives_at, segment));
        if incoming.len() == 1 {
            self.agenda.add(arrives_at, Step::Arrive(from.other()));
        }
    }

    fn arrive(&mut self, end: End) {
        let (from, at) = (self.net.socket(end.other()).machine, self.net.socket(end).machine);
        let held_until = self.net.cut_until(from, at).max(self.machines[at].frozen_until);
        if held_until > self.now {
            return self.agenda.add(held_until + self.rng.below(self.plan.latency), Step::Arrive(end));
        }
        let socket = self.net.socket(end);
        let (link, (_, segment)) = (socket.link, socket.incoming.pop_front().expect("a segment is on its way"));
        if let Some(&(next, _)) = socket.incoming.front() {
            self.agenda.add(next.max(self.now), Step::Arrive(end));
        }
        if self.net.socket(end).is_stream {
            return streams::arrive(self, at, end, segment);
        }
        match (segment, link) {
            (Segment::Connect, _) if self.machines[at].process.is_some() => {
                let (clock, local, peer) = (self.clock(), self.machines[at].ip, self.machines[from].ip);
                let link = self.process(at).core.accept(clock, local, peer);
                self.process(at).ends.insert(link, end);
                self.net.socket(end).link = Some(link);
                self.transmit(end, Segment::Accepted);
                self.carry_out(at);
            }
            (Segment::Accepted, Some(link)) => self.handle(at, Event::Connected(link)),
            (Segment::Packet(bytes), Some(link)) => self.handle(at, Event::Packet { link, bytes: &bytes }),
            (Segment::Closed, Some(link)) => {
                self.net.socket(end).link = None;
                self.process(at).ends.remove(&link);
                self.handle(at, Event::Closed(link));
            }
            (Segment::Closed, None) => {}
            (Segment::Connect | Segment::Accepted | Segment::Packet(_) | Segment::Item(_), _) => {
                self.transmit(end, Segment::Closed)
            }
        }
    }

    /// A replica copies its primary's log. It runs each `SETSLOT` in it, or gets the open slots of a full sync if its link `is_new`.
    fn copy_log(&mut self, at: usize, source: usize, is_new: bool) {
        let log = self.machines[source].writes.clone();
        let copied = self.machines[at].writes.len();
        if !self.streams_setslot {
            self.machines[at].writes = log;
        } else if is_new || !log.starts_with(&self.machines[at].writes) {
            self.machines[at].writes = log;
            let list = self.core(source).open_slots();
            self.handle(at, Event::Synced(list.as_bytes()));
        } else {
            let primary = self.process(at).follows;
            for &number in &log[copied..] {
                // A `SETSLOT` can send the replica to another shard.
                if self.process(at).follows != primary {
                    return;
                }
                self.machines[at].writes.push(number);
                if let Some(words) = self.ledger.setslot(number).map(str::to_owned) {
                    self.stream(at, &words);
                }
            }
        }
    }

    /// A primary takes a write; a replica copies its primary's writes, or notices that it cannot.
    fn work(&mut self, at: usize) {
        if !self.is_awake(at) {
            return;
        }
        if self.machines[at].voter.group_role.is_some() {
            return groups::work(self, at);
        }
        let now = self.now;
        if let Some(host) = self.process(at).follows {
            let is_source = |&source: &usize| {
                let core = self.machines[source].core().filter(|_| self.is_awake(source));
                core.is_some_and(|core| core.serves_replicas() && !core.myself().is_replica())
                    && self.net.cut_until(source, at).max(self.net.cut_until(at, source)) <= now
            };
            let source = self
                .machines
                .iter()
                .position(|machine| machine.host() == host || Host::Ip(machine.ip) == host)
                .filter(is_source);
            if let Some(source) = source.filter(|_| self.replicates && self.rng.below(4) != 0) {
                let before = std::mem::replace(&mut self.process(at).primary_link, PrimaryLink::Up);
                self.copy_log(at, source, before != PrimaryLink::Up);
                streams::follow(self, at, source, before != PrimaryLink::Up);
            } else if source.is_none() && self.process(at).primary_link == PrimaryLink::Up {
                self.process(at).primary_link = PrimaryLink::DownSince(now);
            }
        } else if self.machines[at].takes_writes() {
            if self.machines[at].is_copy {
                self.judge(at, Err("is a copy, and acknowledges a write outside its cluster".into()));
            }
            let write = self.number();
            self.machines[at].writes.push(write);
            streams::write(self, at);
            // A deposed primary's data is as old as its last write.
            self.process(at).primary_link = PrimaryLink::DownSince(now);
        }
        self.handle(at, Event::Data(self.machines[at].data()));
    }
}

fn without_origin(bytes: &[u8]) -> Arc<[u8]> {
    let wire::Packet { header, body } = wire::decode(bytes).expect("a core has written the packet");
    wire::encode(header.map(|header| wire::Header { origin: None, ..header }).as_ref(), &body).into()
}

impl Site for World {
    fn time(&self) -> Time {
        self.now
    }

    fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    fn machine_count(&self) -> usize {
        self.machines.len()
    }

    fn running(&self, machine: usize) -> Option<&Cluster> {
        self.machines[machine].core()
    }

    fn ip(&self, machine: usize) -> IpAddr {
        self.machines[machine].ip
    }

    fn is_removed(&self, machine: usize) -> bool {
        self.machines[machine].is_removed
    }

    fn add(&mut self) -> usize {
        self.add_machine()
    }

    fn remove(&mut self, machine: usize) {
        self.crash(machine, false);
        self.machines[machine].is_removed = true;
    }

    fn request(&mut self, machine: usize, words: &str) -> ClientId {
        self.send(machine, words)
    }

    fn take_reply(&mut self, client: ClientId) -> Option<Reply> {
        self.reply(client)
    }

    fn ask(&mut self, machine: usize, words: &str) -> Result<Reply, Violation> {
        self.command(machine, words)
    }
}
