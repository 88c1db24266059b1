//! The stage of the quorum's world, with the clients, the operator and the faults of a cluster.

use super::check::Owed;
use super::clients::Client;
use super::colleagues::{self, Colleagues};
use super::conversion::{self, Converter};
use super::outsiders::{self, Outsider};
use super::plan::{Fault, Kind, Plan, Promise, Target};
use super::{layout, resharding};
use crate::cluster::operator::{Operator, Site, find};
use crate::quorum::driver::{Note, Process, reply_in};
use crate::quorum::faults::{FaultKind, Loss, Moment};
use crate::quorum::store::{Command, KEYS, Version};
use crate::quorum::wire::{FIRST_CLIENT, Happening, NODES, Parcel, Socket};
use crate::quorum::world::Server;
use crate::{Time, Violation, quorum};
use base::rng::Rng;
use base::slots::Slot;
use cluster::{ClientId, Cluster, Reply};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The operator's machine.
pub const OPERATOR: usize = NODES - 1;
/// Of a hundred calls of each client, how many write. One that only reads is not held up by a primary that cannot commit.
const WRITE_PERCENT: [u64; 3] = [80, 60, 0];
/// A primary serves this long after its start, milliseconds.
pub const SERVES_AT: Time = 2000;
/// For so long after a fault or a step of the protocol, clients call as fast as they can. Races are there, and calls cost time.
const RUSH_MS: u64 = 40;
/// The longest pause between two calls at other times, milliseconds.
const PAUSE_MS: u64 = 240;
/// How long the operator waits for a reply, milliseconds.
const REPLY_WAIT_MS: u64 = 2500;

/// What the clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    Random,
    /// They write each of these keys until a write is acknowledged.
    Probing([bool; KEYS]),
}

/// A cluster's servers, with its clients and its operator.
#[derive(Debug)]
pub struct World {
    pub plan: Plan,
    pub stage: quorum::World,
    /// The slot of each key.
    pub slots: [Slot; KEYS],
    pub owed: Owed,
    pub load: Load,
    pub operator: Operator,
    pub outsider: Option<Outsider>,
    /// The conversion, until it has ended.
    pub converter: Option<Converter>,
    /// The operators who add and remove shards, if the plan has errands.
    pub colleagues: Option<Colleagues>,
    /// The clients, each with the time of its next call.
    clients: Vec<(Client, Time)>,
    rushes_until: Time,
    /// The last server that was seen to own each key.
    owners: [usize; KEYS],
    /// The faults that wait for their moments.
    lurking: Vec<usize>,
    replies: BTreeMap<ClientId, Reply>,
}

impl World {
    pub fn new(plan: &Plan, verbose: bool) -> Self {
        let mut stage = quorum::World::of(layout::machines(plan), plan.stage.clone(), verbose);
        plan.faults.iter().enumerate().for_each(|(at, fault)| stage.wire.after(fault.at, Happening::Fault(at, None)));
        let mut world = Self {
            plan: plan.clone(),
            stage,
            slots: layout::slots(plan),
            owed: Owed([Version::EMPTY; KEYS]),
            load: Load::Random,
            operator: Operator::default(),
            outsider: None,
            converter: plan.conversion.map(Converter::new),
            colleagues: (!plan.errands.is_empty())
                .then(|| Colleagues::new(plan.shards.len(), plan.spare_sets, &plan.errands)),
            clients: (0..WRITE_PERCENT.len()).map(|index| (Client::new(index), Time::MAX)).collect(),
            rushes_until: 0,
            owners: [0; KEYS],
            lurking: Vec::new(),
            replies: BTreeMap::new(),
        };
        (0..world.clients.len()).for_each(|index| world.wake_client(index, SERVES_AT));
        world
    }

    pub fn process(&self, s: usize) -> Option<&Process> {
        self.stage.servers[s].process.as_deref()
    }

    /// The running servers that the operator has not removed.
    pub fn members(&self) -> impl Iterator<Item = (usize, &Process)> {
        self.stage.processes().filter(|(s, _)| !self.is_removed(*s))
    }

    /// The running server that claims a key's slot with the greatest epoch.
    pub fn owner(&self, key: usize) -> Option<usize> {
        let nodes = (0..self.machine_count()).filter_map(|s| Some((s, self.running(s)?.myself())));
        nodes
            .filter(|(_, node)| node.slots().contains(self.slots[key]))
            .max_by_key(|(_, node)| node.epoch())
            .map(|(s, _)| s)
    }

    /// Whether all acknowledged writes must survive. A shard founds a second group only if three of its nodes have lost everything.
    pub fn keeps_acknowledged(&self) -> bool {
        let has_no_second_group = self.stage.check.groups.len() <= self.plan.shards.len();
        self.plan.promise == Promise::Acknowledged && (has_no_second_group || !self.plan.errands.is_empty())
    }

    // Time.

    /// Lets time pass until the condition holds after a step, and returns whether that was within the limit.
    pub fn run_until(&mut self, ms: u64, holds: impl Fn(&Self) -> bool) -> Result<bool, Violation> {
        let end = self.time() + ms;
        while !holds(self) {
            let Some(what) = self.stage.advance(end) else { return self.verdict().map(|()| false) };
            self.happen(what);
            if let Some(what) = self.stage.check.nodes.complaint.take() {
                self.stage.check.fail(what);
            }
            conversion::advance(self);
            colleagues::advance(self);
            if self.operator.is_busy() {
                self.operate(|operator, world| operator.go_on(world));
            }
        }
        self.verdict().map(|()| true)
    }

    pub fn run_for(&mut self, ms: u64) -> Result<(), Violation> {
        self.run_until(ms, |_| false).map(drop)
    }

    fn verdict(&self) -> Result<(), Violation> {
        self.stage.check.violations.first().cloned().map_or(Ok(()), Err)
    }

    /// Lets the operator act.
    pub fn operate<T>(&mut self, work: impl FnOnce(&mut Operator, &mut Self) -> T) -> T {
        let mut operator = std::mem::take(&mut self.operator);
        let result = work(&mut operator, self);
        self.operator = operator;
        result
    }

    fn happen(&mut self, what: Happening) {
        match what {
            Happening::Arrive(socket, parcel) if self.stage.wire.node(socket) >= FIRST_CLIENT => {
                if self.stage.admits(socket, &parcel) {
                    self.receive(socket, parcel);
                }
            }
            Happening::ClientDue(index) => self.let_client_act(index),
            Happening::Fault(index, cause) => self.fault_is_due(index, cause),
            Happening::Reached(moment, s) => self.reached(moment, s),
            Happening::Arrive(..)
            | Happening::Round(_)
            | Happening::BusyCheck(_)
            | Happening::Report { .. }
            | Happening::SentinelDue(_)
            | Happening::SentinelSaved(..)
            | Happening::ProxyDue
            | Happening::Found
            | Happening::Repair(_) => self.stage.happen(what),
        }
    }

    // Clients.

    fn wake_client(&mut self, index: usize, after_ms: u64) {
        let at = self.time() + after_ms;
        if at < self.clients[index].1 {
            self.clients[index].1 = at;
            self.stage.wire.agenda.add(at, Happening::ClientDue(index));
        }
    }

    pub fn rush(&mut self) {
        if self.time() >= SERVES_AT {
            self.rushes_until = self.time() + RUSH_MS;
            (0..self.clients.len()).for_each(|index| self.wake_client(index, 1));
        }
    }

    fn let_client_act(&mut self, index: usize) {
        if self.clients[index].1 != self.time() {
            return;
        }
        let longest_ms = if self.time() < self.rushes_until { 12 } else { PAUSE_MS };
        let (pause_ms, count) = (1 + self.rng().below(longest_ms), self.machine_count() as u64);
        self.clients[index].1 = Time::MAX;
        self.wake_client(index, pause_ms);
        let (wire, client) = (&mut self.stage.wire, &mut self.clients[index].0);
        if !client.is_free(wire, self.plan.patience_ms) {
            return;
        }
        let (key, any) = (wire.rng.below(KEYS as u64) as usize, wire.rng.below(count) as usize);
        let command = match (self.load, wire.rng.below(100) < WRITE_PERCENT[index], wire.rng.below(8)) {
            (Load::Probing(keys), ..) => match (0..KEYS).map(|step| (key + step) % KEYS).find(|key| keys[*key]) {
                Some(key) => Command::Increment(key),
                None => return,
            },
            (Load::Random, false, _) => Command::Get(key),
            (Load::Random, true, 0..3) => Command::Set(key),
            (Load::Random, true, 3..7) => Command::Increment(key),
            (Load::Random, true, _) => Command::SetIfAbsent(key),
        };
        let any_host = wire.ip(any);
        client.call(wire, &mut self.stage.check, command, any_host);
    }

    fn receive(&mut self, socket: Socket, parcel: Parcel) {
        let keeps_acknowledged = self.keeps_acknowledged();
        let quorum::World { wire, check, .. } = &mut self.stage;
        let node = wire.node(socket);
        if node == OPERATOR {
            if let Some(reply) = reply_in(parcel) {
                self.replies.insert(ClientId(socket.number()), reply);
                wire.close(socket);
            }
            return;
        }
        let Some(number) = self.clients[node - FIRST_CLIENT].0.receive(wire, check, socket, parcel) else { return };
        let command = check.history.calls[number as usize].command;
        let key = command.key().expect("each command of a cluster's client has a key");
        *(if command.is_write() { &mut check.counts.writes } else { &mut check.counts.reads }) += 1;
        if let (Load::Probing(keys), Command::Increment(_)) = (&mut self.load, command) {
            keys[key] = false;
        }
        if keeps_acknowledged && let Err(what) = self.owed.see_answer(&check.nodes.trails, key, number) {
            check.fail(what);
        }
    }

    // Faults.

    fn reached(&mut self, moment: Moment, s: usize) {
        if matches!(moment, Moment::Promotion | Moment::Win | Moment::Pause | Moment::Move) {
            self.rush();
        }
        let (faults, wire) = (&self.plan.faults, &mut self.stage.wire);
        self.lurking.retain(|index| {
            let due = faults[*index].waits_for.filter(|(awaited, _)| *awaited == moment);
            due.map(|(_, ms)| wire.after(ms, Happening::Fault(*index, Some(s)))).is_none()
        });
    }

    fn fault_is_due(&mut self, index: usize, cause: Option<usize>) {
        let (Fault { waits_for, ms, key, target, kind, .. }, now) = (self.plan.faults[index], self.time());
        if now >= self.plan.stage.heal_at {
            return;
        }
        if waits_for.is_some() && cause.is_none() {
            return self.lurking.push(index);
        }
        self.owners[key] = self.owner(key).unwrap_or(self.owners[key]);
        let owner = self.owners[key];
        let s = match target {
            Target::Owner => owner,
            Target::Sibling(near) => {
                let id = self.running(owner).map(|core| core.myself().id());
                let sibling =
                    find(self, near, |_, node| node.is_replica() && id.is_none_or(|id| node.primary() == Some(id)));
                sibling.unwrap_or(near % self.machine_count())
            }
            Target::Any(s) => s % self.machine_count(),
            Target::Cause => cause.unwrap_or(owner),
        };
        self.stage.wire.tell(|| format!("DUE on server {s}, key {key}: {kind:?}"));
        self.rush();
        self.inflict(s, key, kind, ms.min(self.plan.stage.heal_at - now));
    }

    fn inflict(&mut self, s: usize, key: usize, kind: Kind, ms: u64) {
        match kind {
            Kind::Strike(kind) => self.stage.strike(s, kind, ms),
            // Only a cluster can be operated.
            _ if self.converter.as_ref().is_some_and(|converter| !converter.allows(kind)) => {}
            Kind::Handover if self.operator.is_busy() || !self.is_whole() => {}
            Kind::Handover => {
                let mode = member::StopMode { failover: true, ..member::StopMode::default() };
                self.stage.strike(s, FaultKind::Order(quorum::Order::Stop(mode)), ms);
            }
            Kind::RestartEmpty => {
                self.owe_replicated_keys(s);
                self.stage.crash(s, Loss::Disk, ms);
            }
            Kind::RestartOld => {
                self.owe_replicated_keys(s);
                self.stage.crash(s, Loss::Process, ms);
            }
            // Voters, and nodes that all move, find each other only by name.
            Kind::Readdress if (s == 0 || self.plan.stage.voters > 0) && !self.plan.has_names => {}
            Kind::Readdress => {
                self.stage.crash(s, Loss::Process, ms);
                self.stage.wire.readdress(s);
            }
            Kind::Failover(mode) => self.operate(|operator, world| operator.fail_over(world, s, mode)),
            Kind::Reshard => {
                _ = self.operate(|operator, world| operator.reshard(world, s, &layout::slots(&world.plan)))
            }
            Kind::MigrateKeys if self.operator.is_busy() || resharding::fix(self).is_some() => {}
            Kind::MigrateKeys => {
                let (steps, pace) = (resharding::reshard(self, key, s), self.rng().below(20));
                if let Some(steps) = steps {
                    self.operator.begin(pace, steps);
                }
            }
            Kind::Move => _ = self.operate(|operator, world| operator.move_slot(world, s, world.slots[key])),
            Kind::CancelMoves => _ = self.request(s, "CANCELSLOTMIGRATIONS"),
            Kind::Add => _ = self.operate(|operator, world| operator.add(world, s)),
            Kind::Remove => _ = self.operate(|operator, world| operator.remove(world, s)),
            Kind::Expel(exit) => outsiders::expel(self, s, exit, ms),
            Kind::Script => {
                let ends_at = self.time() + ms;
                if let Some(process) = &mut self.stage.servers[s].process {
                    process.slow_next_write(ends_at);
                }
            }
            Kind::Bump => _ = self.request(s, "BUMPEPOCH"),
        }
    }

    /// Whether all servers serve and all replicas are in step, which a rolling restart waits for.
    fn is_whole(&self) -> bool {
        (0..self.machine_count()).filter(|s| !self.is_removed(*s)).all(|s| {
            self.process(s).is_some_and(|process| {
                let member = process.member();
                !member.is_starting()
                    && member.stop_deadline_ms().is_none()
                    && member.is_replica() == member.is_linked()
            })
        })
    }

    /// The keys of this primary must keep the writes that all its replicas have.
    fn owe_replicated_keys(&mut self, s: usize) {
        let (Some(core), check) = (self.running(s), &self.stage.check) else { return };
        let is_replica =
            |at: &usize| self.running(*at).is_some_and(|own| own.myself().primary() == Some(core.myself().id()));
        let replicas: Vec<_> = (0..self.machine_count()).filter(is_replica).filter_map(|at| self.process(at)).collect();
        let owed = std::array::from_fn(|key| {
            let trails = replicas.iter().map(|replica| check.trail_of(&replica.store, key));
            trails.reduce(|a, b| check.nodes.trails.shorter(a, b)).unwrap_or(Version::EMPTY)
        });
        self.owed = Owed(owed);
    }
}

impl Site for World {
    fn time(&self) -> Time {
        self.stage.now()
    }

    fn rng(&mut self) -> &mut Rng {
        &mut self.stage.wire.rng
    }

    fn machine_count(&self) -> usize {
        self.stage.servers.len()
    }

    fn running(&self, s: usize) -> Option<&Cluster> {
        if self.is_removed(s) {
            return None;
        }
        self.process(s)?.node.cluster()
    }

    fn ip(&self, s: usize) -> IpAddr {
        self.stage.wire.ip(s)
    }

    fn is_removed(&self, s: usize) -> bool {
        self.stage.servers[s].machine.is_retired || self.outsider.as_ref().is_some_and(|outsider| outsider.server == s)
    }

    fn add(&mut self) -> usize {
        let s = self.machine_count();
        self.stage.servers.push(Server { machine: layout::machine(&self.plan, s, None), process: None });
        self.stage.start(s);
        s
    }

    fn remove(&mut self, s: usize) {
        self.stage.crash(s, Loss::Process, 0);
        self.stage.servers[s].machine.is_retired = true;
    }

    fn request(&mut self, s: usize, words: &str) -> ClientId {
        let socket = self.stage.wire.connect(OPERATOR, s);
        self.stage.wire.send(socket, Parcel::Cluster(Note::Command(words.into())));
        ClientId(socket.number())
    }

    fn take_reply(&mut self, client: ClientId) -> Option<Reply> {
        self.replies.remove(&client)
    }

    fn ask(&mut self, s: usize, words: &str) -> Result<Reply, Violation> {
        let client = self.request(s, words);
        self.run_until(REPLY_WAIT_MS, |world| world.replies.contains_key(&client))?;
        Ok(self.take_reply(client).unwrap_or_else(|| Reply::Error("no answer".into())))
    }
}
