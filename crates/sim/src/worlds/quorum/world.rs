//! The world: its processes, who is told what happens, and what a scenario can ask of it.

use super::check::{Checker, Counts};
use super::clients::Client;
use super::driver::{ClusterIo, Driver, Input, Order, Process};
use super::faults::{Loss, Repair};
use super::history::End;
use super::machine::Machine;
use super::plan::{Plan, SENTINELS, SERVERS_MAX, Sentinels};
use super::relays::{Proxy, Surroundings};
use super::sentinels::Watcher;
use super::store::{Command, KEYS, Value};
use super::wire::{
    FIRST_CLIENT, FIRST_SENTINEL, Handshakes, Happening, NAME_PREFIX, NODES, PROXY, Parcel, Socket, Wire,
};
use crate::net::Network;
use crate::{Time, Violation};
use base::rng::Rng;
use member::quorum::{Report, State};

/// How long after a cut has healed TCP sends again, at most, milliseconds.
pub const RETRANSMIT_MS: u64 = 400;

/// A machine, and its process if that runs.
#[derive(Debug)]
pub(crate) struct Server {
    pub machine: Machine,
    pub process: Option<Box<Process>>,
}

/// The append-only files, the voter file and the commit note of a server.
#[derive(Debug)]
pub struct Backup(crate::disk::Image, Option<String>, String);

/// Everything.
#[derive(Debug)]
pub struct World {
    pub(crate) plan: Plan,
    pub(crate) wire: Wire,
    pub(crate) check: Checker,
    pub(crate) servers: Vec<Server>,
    pub(crate) sentinels: Vec<Watcher>,
    pub(super) clients: Vec<Client>,
    pub(super) proxy: Option<Box<Proxy>>,
    /// The faults that wait for their moments.
    pub(crate) lurking: Vec<usize>,
    /// Clients read each key that no call from this number on has read.
    pub(crate) reads_from: Option<u32>,
    /// A hash of all that happened; equal for equal runs.
    pub(crate) trace: u64,
    pub(crate) steps: u64,
}

fn mask(servers: &[usize]) -> u32 {
    servers.iter().map(|s| 1 << s).sum()
}

impl World {
    /// The world of a plan at its beginning. With `verbose` it prints what happens.
    pub fn new(plan: Plan, verbose: bool) -> Self {
        let voters = if plan.founds_at.is_some() { 0 } else { plan.voters };
        let machine = |(s, options): (usize, &_)| Machine::new(*options, (s > 0).then_some(0), voters);
        let mut machines: Vec<Machine> = plan.servers.iter().enumerate().map(machine).collect();
        for (s, machine) in machines.iter_mut().enumerate().filter(|_| plan.announces_names) {
            machine.name = format!("{NAME_PREFIX}{s}");
        }
        Self::of(machines, plan, verbose)
    }

    /// The same with these machines in place of the plan's.
    pub(crate) fn of(machines: Vec<Machine>, plan: Plan, verbose: bool) -> Self {
        let net = Network::new(NODES, plan.delay_ms, plan.lost_per_mille, RETRANSMIT_MS);
        let mut wire = Wire::new(Rng::new(plan.seed.wrapping_mul(0x9E37_79B9_7F4A_7C15)), net, verbose);
        (wire.queue_ms, wire.zone_delays_ms, wire.site_link) = (plan.queue_ms, plan.zone_delays_ms, plan.site_link);
        let watchers = if plan.sentinels == Sentinels::None { 0 } else { SENTINELS };
        let sentinels = (0..watchers).map(|index| Watcher::start(index, &plan, &mut wire)).collect();
        (0..plan.clients.len()).for_each(|client| wire.after(1, Happening::ClientDue(client)));
        plan.faults.iter().enumerate().for_each(|(index, fault)| wire.after(fault.at, Happening::Fault(index, None)));
        if let Some(at) = plan.founds_at.or(plan.has_seeds.then_some(20)) {
            wire.after(at, Happening::Found);
        }
        let proxy = plan.relaying.map(|_| Box::new(Proxy::start(&plan, &mut wire)));
        let mut world = Self {
            proxy,
            wire,
            check: Checker::default(),
            servers: machines.into_iter().map(|machine| Server { machine, process: None }).collect(),
            sentinels,
            clients: (0..NODES - FIRST_CLIENT).map(Client::new).collect(),
            lurking: Vec::new(),
            reads_from: None,
            trace: 0xCBF2_9CE4_8422_2325,
            steps: 0,
            plan,
        };
        world.check.tables.planted = world.plan.planted;
        for (index, client) in world.clients.iter_mut().enumerate() {
            (client.shares, client.reads_locally) = (world.plan.shares, world.plan.local_readers.contains(&index));
            client.reads_pairs = world.plan.has_footprints;
        }
        (0..world.servers.len()).for_each(|s| world.start(s));
        world
    }

    // Time.

    /// The time.
    pub fn now(&self) -> Time {
        self.wire.now
    }

    /// Lets time pass, unless an invariant is broken.
    pub fn run_for(&mut self, ms: u64) {
        let end = self.wire.now + ms;
        while let Some(what) = self.advance(end) {
            self.happen(what);
        }
    }

    /// Moves time to the next thing that happens and returns that, or else to `end`. Time stops once an invariant is broken.
    pub(crate) fn advance(&mut self, end: Time) -> Option<Happening> {
        if !self.check.violations.is_empty() {
            return None;
        }
        let Some((at, what)) = self.wire.agenda.next_until(end) else {
            (self.wire.now, self.check.now) = (end, end);
            return None;
        };
        (self.wire.now, self.check.now, self.steps) = (at, at, self.steps + 1);
        self.trace = (self.trace ^ at ^ (self.check.history.calls.len() as u64) << 32).wrapping_mul(0x0100_0000_01B3);
        Some(what)
    }

    /// Lets time pass until something is so, for at most `ms`, and looks every `step_ms`. Returns whether it is so.
    pub fn run_until(&mut self, ms: u64, step_ms: u64, mut is_so: impl FnMut(&mut Self) -> bool) -> bool {
        let end = self.wire.now + ms;
        while !is_so(self) {
            if self.wire.now >= end || !self.check.violations.is_empty() {
                return false;
            }
            self.run_for(step_ms);
        }
        true
    }

    pub(crate) fn happen(&mut self, what: Happening) {
        match what {
            Happening::Arrive(socket, parcel) => self.arrive(socket, parcel),
            Happening::Round(s) => self.round(s),
            Happening::BusyCheck(s) => {
                if let Some(process) = &self.servers[s].process {
                    process.notify_if_busy(s, &mut self.wire);
                }
            }
            Happening::Report { server, run, input } => {
                if self.servers[server].machine.runs == run {
                    self.give(server, input);
                }
            }
            Happening::SentinelDue(index) => self.sentinels[index].wake(&mut self.wire),
            Happening::SentinelSaved(index, save) => {
                self.sentinels[index].give(&mut self.wire, sentinel::Event::Saved { save, error: None });
            }
            Happening::ClientDue(index) => {
                let wants_primary = !self.clients[index].reads_locally;
                let suitable = self.processes().filter(|(_, process)| process.is_primary() == wants_primary);
                let servers = suitable.map(|(s, _)| 1 << s).sum();
                let (habits, unread) = (self.plan.clients[index], self.unread_key());
                self.clients[index].act(habits, &mut self.wire, &mut self.check, servers, unread);
            }
            Happening::ProxyDue => self.with_proxy(Proxy::wake),
            Happening::Found if self.plan.has_seeds => self.order(0, Order::Found),
            Happening::Found => {
                self.servers.iter_mut().for_each(|server| server.machine.voters = self.plan.voters);
                self.order(0, Order::SetVoters(self.plan.voters));
            }
            Happening::Fault(index, cause) => self.fault_is_due(index, cause),
            Happening::Reached(moment, s) => self.reached(moment, s),
            Happening::Repair(repair) => self.repair(repair),
        }
    }

    /// A key that the final reads still lack.
    pub(crate) fn unread_key(&self) -> Option<usize> {
        self.reads_from.and_then(|from| (0..KEYS).find(|key| self.check.last_reads[*key] < Some(from)))
    }

    /// Does the kernel's part for a parcel, and returns whether a process gets it.
    pub(crate) fn admits(&mut self, socket: Socket, parcel: &Parcel) -> bool {
        if self.wire.is_void(socket) || self.wire.loses_parcels_under_way(socket) {
            return false;
        }
        let node = self.wire.node(socket);
        let (runs, is_off) = match node {
            // No machine has the address of a place that a server has left.
            ..FIRST_SENTINEL => {
                self.servers.get(node).map_or((false, true), |at| (at.process.is_some(), at.machine.is_off))
            }
            FIRST_SENTINEL..FIRST_CLIENT => (self.sentinels[node - FIRST_SENTINEL].runs(), false),
            FIRST_CLIENT.. => (true, false),
        };
        let (until, is_silent) = self.wire.uncallable[node];
        let is_barred = self.wire.now < until && self.wire.is_called_by_server(socket);
        let runs = runs && !is_barred && !self.wire.is_rejected(socket);
        let is_off = is_off || is_barred && is_silent;
        let is_end = matches!(parcel, Parcel::End);
        if runs && matches!(parcel, Parcel::Syn) {
            self.wire.accept(socket);
        } else if !self.wire.is_open(socket) {
            if !is_off && !is_end {
                self.wire.reset(socket);
            }
            return false;
        } else if is_end {
            self.wire.abandon(socket);
        }
        true
    }

    fn arrive(&mut self, socket: Socket, parcel: Parcel) {
        if !self.admits(socket, &parcel) {
            return;
        }
        let node = self.wire.node(socket);
        match node {
            ..FIRST_SENTINEL => self.give(node, Input::Parcel(socket, parcel)),
            FIRST_SENTINEL..FIRST_CLIENT => {
                self.sentinels[node - FIRST_SENTINEL].receive(&mut self.wire, socket, parcel)
            }
            PROXY if self.proxy.is_some() => self.with_proxy(|proxy, around| proxy.read(around, socket, parcel)),
            FIRST_CLIENT.. => self.clients[node - FIRST_CLIENT].receive(&mut self.wire, &mut self.check, parcel),
        }
    }

    pub(super) fn with_proxy(&mut self, call: impl FnOnce(&mut Proxy, &mut Surroundings)) {
        let Self { proxy, plan, wire, check, .. } = self;
        let mut around = Surroundings { s: PROXY, now_ms: wire.now as i64, plan, wire, check, server: None };
        call(proxy.as_deref_mut().expect("the world has a proxy"), &mut around);
    }

    // Servers.

    pub(crate) fn processes(&self) -> impl Iterator<Item = (usize, &Process)> {
        self.servers.iter().enumerate().filter_map(|(s, server)| Some((s, server.process.as_deref()?)))
    }

    /// Wakes a server's event loop. All that arrives in one millisecond is one batch.
    pub(crate) fn give(&mut self, s: usize, input: Input) {
        if let Some(process) = &mut self.servers[s].process {
            process.inbox.push(input);
            self.wake(s, 0);
        }
    }

    fn wake(&mut self, s: usize, after_ms: u64) {
        let Some(process) = &mut self.servers[s].process else { return };
        let at = process.thaws_at().max(self.wire.now + after_ms);
        if at < process.round_at {
            process.round_at = at;
            self.wire.agenda.add(at, Happening::Round(s));
        }
    }

    fn round(&mut self, s: usize) {
        let Server { machine, process: Some(p) } = &mut self.servers[s] else { return };
        if p.round_at != self.wire.now {
            return;
        }
        p.round_at = Time::MAX;
        let wait_ms = Driver { s, plan: &self.plan, wire: &mut self.wire, check: &mut self.check, machine, p }.round();
        let Some(exit) = p.exit.take() else { return self.wake(s, wait_ms) };
        if let Some(image) = exit.disk {
            (machine.aof.disk, machine.is_claim_stuck) = (image.resume(), true);
        }
        self.crash(s, exit.loss, exit.down_ms.min(self.plan.heal_at.saturating_sub(self.wire.now)));
    }

    /// Starts a server's process, unless it runs or its machine is gone.
    pub fn start(&mut self, s: usize) {
        let Server { machine, process: process @ None } = &mut self.servers[s] else { return };
        if machine.is_retired {
            return;
        }
        self.wire.tell(|| {
            format!("server {s}: STARTS, to follow {:?} with quorum-voters {}", machine.follows, machine.voters)
        });
        (self.wire.zones[s], self.wire.sites[s]) = (machine.options.zone, Some(machine.options.site));
        machine.repair_disk();
        self.check.full_disks.remove(&s);
        (machine.runs, machine.is_off) = (machine.runs + 1, false);
        self.check.relays.note_start(s, &self.wire);
        let cluster = ClusterIo::open(s, machine, &mut self.wire, &mut self.check.nodes);
        // Without a voter file a server does not know that it has a group, and exits like a single one. The operator empties its disk.
        if machine.voter_file.is_none() && machine.aof.disk.without_flips().is_some() {
            machine.lose(Loss::Disk, &mut self.wire.rng);
            machine.is_off = false;
        }

        match machine.load(s, &self.plan, &mut self.check) {
            Ok(files) => {
                *process = Some(Box::new(Process::new(s, &self.plan, &mut self.wire, machine, files, cluster)))
            }
            Err(error) => self.check.fail(format!("the files of server {s} do not load: {error}")),
        }
        self.wake(s, 0);
    }

    /// Ends a server's process. It starts again, or is replaced, after `down_ms`.
    pub(crate) fn crash(&mut self, s: usize, mut loss: Loss, down_ms: u64) {
        if self.servers[s].machine.is_retired {
            return;
        }
        let promised = self.servers.len().max(self.plan.servers.len() + self.retired());
        if loss == Loss::Machine && promised >= SERVERS_MAX {
            loss = Loss::Disk;
        }
        self.wire.tell(|| format!("server {s}: ENDS, and loses {loss:?}"));
        let process = self.servers[s].process.take();
        let had_no_time = process.is_some_and(|process| process.thaws_at() > 0 || process.is_storing());
        self.servers[s].machine.is_claim_stuck |= had_no_time;
        self.servers[s].machine.lose(loss, &mut self.wire.rng);
        self.check.full_disks.remove(&s);
        for socket in self.wire.sockets(s) {
            if loss == Loss::Process { self.wire.close(socket) } else { self.wire.abandon(socket) }
        }
        self.wire.after(
            down_ms,
            Happening::Repair(if loss == Loss::Machine { Repair::Replace(s) } else { Repair::Start(s) }),
        );
    }

    fn retired(&self) -> usize {
        self.servers.iter().filter(|server| server.machine.is_retired).count()
    }

    /// Starts a new machine like a retired one, as a replica of the last primary.
    pub(crate) fn replace(&mut self, s: usize) {
        let Machine { options, voters, .. } = self.servers[s].machine;
        self.servers
            .push(Server { machine: Machine::new(options, Some(self.check.last_winner), voters), process: None });
        self.start(self.servers.len() - 1);
    }

    // For scenarios.

    /// The operator gives a server an order.
    pub fn order(&mut self, s: usize, order: Order) {
        self.give(s, Input::Order(order));
    }

    /// What a server says about its group, if it serves.
    pub fn report(&self, s: usize) -> Option<Report> {
        self.servers[s]
            .process
            .as_ref()
            .filter(|process| !process.member().is_starting())
            .map(|process| process.report())
    }

    /// Whether a server is in this state.
    pub fn is(&self, s: usize, state: State) -> bool {
        self.report(s).is_some_and(|report| report.state == state)
    }

    /// The server that a server follows.
    pub fn follows(&self, s: usize) -> Option<usize> {
        Some(self.wire.find(&self.servers[s].process.as_ref()?.member().primary()?.0).0)
    }

    /// Gives a stopped server the address of a place below 16. A server that was there must be stopped too, and gets the old address.
    pub fn relocate(&mut self, s: usize, place: usize) {
        self.wire.tell(|| format!("server {s} MOVES to the address of place {place}"));
        self.wire.relocate(s, place);
    }

    /// The data files of a stopped server are lost, and its voter file is not.
    pub fn lose_data_files(&mut self, s: usize) {
        let machine = &mut self.servers[s].machine;
        let voter_file = machine.voter_file.take();
        machine.lose(Loss::Disk, &mut self.wire.rng);
        machine.voter_file = voter_file;
    }

    /// Puts older files under a stopped server, as a restored snapshot of its volume does. That is outside the promise, so only
    /// full syncs are judged from here on.
    pub fn restore_files(&mut self, s: usize, backup: Backup) {
        let machine = &mut self.servers[s].machine;
        (machine.aof.disk, machine.voter_file, machine.commit_note) = (backup.0.resume(), backup.1, backup.2);
        self.check.judges_only_erasure = true;
    }

    /// Gives a stopped server the files back that it had when it stopped.
    pub fn put_back(&mut self, s: usize, backup: &Backup) {
        let machine = &mut self.servers[s].machine;
        (machine.aof.disk, machine.voter_file) = (backup.0.clone().resume(), backup.1.clone());
    }

    /// Gives a stopped server a copy of the files of another stopped one, as a cloned volume does.
    pub fn clone_files(&mut self, original: usize, clone: usize) {
        self.put_back(clone, &self.back_up(original));
        self.servers[clone].machine.original = Some(original);
    }

    /// The text of a server's voter file.
    pub fn voter_file(&self, s: usize) -> Option<String> {
        self.servers[s].machine.voter_file.clone()
    }

    /// A copy of a stopped server's files.
    pub fn back_up(&self, s: usize) -> Backup {
        let machine = &self.servers[s].machine;
        Backup(machine.aof.disk.image(), machine.voter_file.clone(), machine.commit_note.clone())
    }

    /// From now on the name of server `s` leads to server `to`.
    pub fn point_name(&mut self, s: usize, to: usize) {
        self.wire.tell(|| format!("the NAME of server {s} leads to server {to}"));
        self.wire.named[s] = to;
    }

    /// From now on a server answers handshakes as another product does.
    pub fn disguise(&mut self, s: usize) {
        self.servers[s].machine.is_other_product = true;
    }

    /// A stopped server announces the name of server `like`.
    pub fn rename(&mut self, s: usize, like: usize) {
        self.servers[s].machine.name = format!("{NAME_PREFIX}{like}");
    }

    /// The operator rewrites the configuration of a stopped server: whom it follows, and `quorum-voters`.
    pub fn configure(&mut self, s: usize, follows: Option<usize>, voters: u8) {
        let machine = &mut self.servers[s].machine;
        (machine.follows, machine.voters, machine.group) = (follows, voters, String::new());
    }

    /// The value of a key in a server's memory, or 0.
    pub fn value(&self, s: usize, key: usize) -> Value {
        self.servers[s].process.as_ref().map_or(0, |process| process.store.values[key])
    }

    /// Stops the messages from each server of `from` to each of `to`, until that is repaired.
    pub fn cut_off(&mut self, from: &[usize], to: &[usize]) {
        self.wire.tell(|| format!("CUT from {from:?} to {to:?}"));
        self.wire.net.cut(mask(from), mask(to), false);
    }

    /// Repairs one cut each way between each of `these` servers and each of `those`.
    pub fn repair_between(&mut self, these: &[usize], those: &[usize]) {
        self.repair(Repair::Cut(mask(these), mask(those)));
        self.repair(Repair::Cut(mask(those), mask(these)));
    }

    /// Changes how the servers answer each other's new connections.
    pub fn set_handshakes(&mut self, handshakes: Handshakes) {
        self.wire.handshakes = handshakes;
    }

    /// Repairs all cuts, and loses no more messages.
    pub fn heal_network(&mut self) {
        self.wire.tell(|| "the network is HEALED".into());
        self.wire.net.heal();
        self.wire.bandwidths.fill(None);
        self.wire.narrow.fill(None);
        self.wire.uncallable.fill((0, false));
        self.wire.rejected.clear();
        self.wire.flush();
    }

    /// Connects a client to a server.
    pub fn connect(&mut self, client: usize, s: usize) {
        self.clients[client].connect(&mut self.wire, s);
    }

    /// A client makes a call, if it is connected to a primary. Returns its number.
    pub fn call(&mut self, client: usize, command: Command) -> Option<u32> {
        self.clients[client].call(&mut self.wire, &mut self.check, command)
    }

    /// The connections that a server has opened to other servers deliver nothing for a time, as when TCP backs off.
    pub fn delay_calls(&mut self, caller: usize, ms: u64) {
        for socket in self.wire.sockets(caller) {
            if self.wire.is_called_by_server(socket.peer()) {
                self.wire.delay(socket.peer(), ms);
            }
        }
    }

    /// A call that has yet to run takes its server so many milliseconds.
    pub fn slow_call_down(&mut self, number: u32, ms: u64) {
        self.check.costs.insert(number, super::Cost { bytes: 0, ms });
    }

    /// The answer to a call, if there was one and it was no error.
    pub fn answer(&self, number: u32) -> Option<Value> {
        if let End::Answered(value, _) = self.check.history.calls[number as usize].end { Some(value) } else { None }
    }

    /// How many messages a client has got.
    pub fn heard(&self, client: usize) -> u64 {
        self.clients[client].heard
    }

    /// Judges the histories, and says how much has happened.
    ///
    /// # Errors
    /// What was wrong first.
    pub fn finish(&mut self) -> Result<Counts, Violation> {
        if !self.check.relays.findings.is_empty() {
            self.check.fail(Vec::from_iter(self.check.relays.findings.iter().copied()).join("; "));
        }
        if self.check.violations.is_empty() {
            self.check.judge_histories();
        }
        self.check.violations.first().cloned().map_or(Ok(self.check.counts), Err)
    }
}
