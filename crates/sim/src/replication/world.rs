//! The world: virtual time, connections, and who is told what happens.

use super::check::{Checker, Position};
use super::conn::{Conn, ConnId, Parcel};
use super::data::Tree;
use super::plan::Plan;
use super::server::{DataFile, Server};
use crate::Time;
use crate::agenda::Agenda;
use crate::net::Network;
use base::rng::Rng;
use repl::{Action, Event, Stage};

/// What a slow reader takes at once, and how often it does.
const SLOW_BYTES: usize = 300;
const SLOW_MS: u64 = 10;

/// What will happen. Where a run is named, it is dropped when that is over.
#[derive(Debug)]
pub(super) enum Happening {
    /// Something arrives at an end of a connection.
    Arrive { conn: ConnId, end: usize, parcel: Parcel },
    /// An end is read on.
    Read { conn: ConnId, end: usize },
    /// The kernel has kept something back for as long as it does.
    KernelLetsGo { conn: ConnId },
    /// Something happens in a process.
    Inside { server: usize, run: u32, what: Inside },
    /// A server is started.
    Start { server: usize },
    /// A client writes.
    Write,
    /// What befalls the world begins, or ends.
    Fault { index: usize, ends: bool },
}

/// What happens in a process.
#[derive(Debug)]
pub(super) enum Inside {
    /// A tenth of a second has passed.
    Tick,
    /// Replicas may be sent more.
    Feed,
    /// The kernel has taken what was sent to the primary.
    Sent { attempt: u64 },
    /// The thread that receives everything takes the socket over.
    TakeOver { attempt: u64 },
    /// It has received everything.
    Received { attempt: u64 },
    /// It has built the data.
    Built { attempt: u64 },
    /// Something of an attempt that was given up is told only now.
    LateNews { attempt: u64 },
    /// The stream goes on with what has come already.
    Resume { attempt: u64 },
    /// The thread that sends everything goes on.
    Transfer { conn: ConnId },
    /// It is time to save the data.
    Save,
    /// The data is saved.
    Saved { file: DataFile },
    /// The data of the start is loaded.
    Loaded,
    /// A client writes much.
    Burst { bytes: u16, until: Time },
}

/// Everything.
#[derive(Debug)]
pub struct World {
    /// What it was made from.
    pub plan: Plan,
    /// Now.
    pub now: Time,
    pub(super) rng: Rng,
    agenda: Agenda<Happening>,
    /// Who reaches whom.
    pub net: Network,
    /// The servers.
    pub servers: Vec<Server>,
    pub(super) conns: Vec<Conn>,
    /// All data that there was.
    pub tree: Tree,
    /// The number of the next write.
    pub(super) next_write: u32,
    /// Clients write.
    pub(super) writes: bool,
    /// Who judges.
    pub checker: Checker,
    /// A hash of all that happened; equal for equal runs.
    pub trace: u64,
    /// Things that happened.
    pub steps: u64,
    /// Print what happens.
    pub verbose: bool,
    /// For what replicas are sent.
    pub(super) spare: Vec<u8>,
}

impl World {
    /// The world of a plan at its beginning.
    pub fn new(plan: Plan) -> Self {
        let servers =
            plan.follows.iter().zip(&plan.settings).map(|(follows, settings)| Server::new(*follows, *settings));
        let mut world = Self {
            now: 0,
            rng: Rng::new(plan.seed.wrapping_mul(0x9E37_79B9_7F4A_7C15)),
            agenda: Agenda::default(),
            net: Network::new(plan.follows.len(), plan.delay_ms, plan.lost_per_mille, 1000),
            servers: servers.collect(),
            conns: Vec::new(),
            tree: Tree::default(),
            next_write: 1,
            writes: plan.write_ms > 0,
            checker: Checker::default(),
            trace: 0xCBF2_9CE4_8422_2325,
            steps: 0,
            verbose: false,
            spare: Vec::new(),
            plan,
        };
        for server in 0..world.servers.len() {
            world.plan_at(0, Happening::Start { server });
        }
        if world.writes {
            world.plan_at(1, Happening::Write);
        }
        for (index, fault) in world.plan.faults.clone().into_iter().enumerate() {
            world.plan_at(fault.at, Happening::Fault { index, ends: false });
        }
        world
    }

    pub(super) fn plan_at(&mut self, at: Time, what: Happening) {
        self.agenda.add(at.max(self.now), what);
    }

    /// Something will happen in a process, if it still runs then.
    pub(super) fn plan_inside(&mut self, server: usize, after_ms: u64, what: Inside) {
        let run = self.servers[server].run;
        self.plan_at(self.now + after_ms, Happening::Inside { server, run, what });
    }

    /// The time as nodes are told it.
    pub(super) fn now_ms(&self) -> i64 {
        self.now as i64
    }

    pub(super) fn tell(&self, text: impl FnOnce() -> String) {
        if self.verbose {
            eprintln!("{:>6} {}", self.now, text());
        }
    }

    /// Lets time pass until `end`, or until the checker is not content.
    pub fn run_until(&mut self, end: Time) {
        while self.checker.violations.is_empty() && self.step(end) {}
        self.now = self.now.max(end);
    }

    /// The next thing happens, if it is before `end`.
    pub(crate) fn step(&mut self, end: Time) -> bool {
        let Some((at, what)) = self.agenda.next_until(end) else { return false };
        self.now = at;
        self.steps += 1;
        self.trace = (self.trace ^ at ^ self.next_write as u64).wrapping_mul(0x0100_0000_01B3);
        self.happen(what);
        true
    }

    fn happen(&mut self, what: Happening) {
        match what {
            Happening::Arrive { conn, end, parcel } => self.arrive(conn, end, parcel),
            Happening::Read { conn, end } => self.read(conn, end),
            Happening::KernelLetsGo { conn } => self.kernel_lets_go(conn),
            Happening::Start { server } => self.start(server),
            Happening::Write => self.client_writes(),
            Happening::Fault { index, ends } => self.fault(index, ends),
            Happening::Inside { server, run, what } => {
                let process = &self.servers[server];
                if process.run != run || process.node.is_none() {
                    return;
                }
                if process.hung_until > self.now {
                    let at = process.hung_until;
                    return self.plan_at(at, Happening::Inside { server, run, what });
                }
                self.wake(server);
                self.inside(server, what);
            }
        }
    }

    fn inside(&mut self, server: usize, what: Inside) {
        match what {
            Inside::Tick => {
                self.plan_inside(server, 100, Inside::Tick);
                self.advance_stop(server);
                self.watch_reception(server);
                self.give(server, Event::Tick);
            }
            Inside::Feed => self.end_round(server),
            Inside::Sent { attempt } => self.give(server, Event::LinkSent { attempt }),
            Inside::TakeOver { attempt } => self.take_over(server, attempt),
            Inside::Received { attempt } => self.received(server, attempt),
            Inside::Built { attempt } => self.built(server, attempt),
            Inside::Resume { attempt } => {
                if self.servers[server].link.as_ref().is_some_and(|link| link.attempt == attempt) {
                    self.run_stream(server);
                }
            }
            Inside::LateNews { attempt } => self.tell_late_news(server, attempt),
            Inside::Transfer { conn } => self.transfer(server, conn),
            Inside::Save => {
                self.save(server);
                self.save_later(server);
            }
            Inside::Saved { file } => self.servers[server].file = Some(file),
            Inside::Loaded => self.loaded(server),
            Inside::Burst { bytes, until } => self.burst(server, bytes, until),
        }
    }

    /// A round of a server's event loop begins, unless the server hangs.
    pub(crate) fn wake(&mut self, server: usize) {
        let (now_ms, process) = (self.now_ms(), &mut self.servers[server]);
        if process.hung_until <= self.now && process.node.as_mut().is_some_and(|node| node.wake(now_ms)) {
            self.end_round(server);
        }
    }

    /// Tells a node what happened, and does what it wants.
    pub(super) fn give(&mut self, server: usize, event: Event) {
        let now_ms = self.now_ms();
        if let Some(node) = &mut self.servers[server].node {
            node.handle(now_ms, event);
            self.end_round(server);
        }
    }

    /// What a driver does after each batch: all that the node wants, in order; then replicas are fed.
    pub(super) fn end_round(&mut self, server: usize) {
        let now_ms = self.now_ms();
        if let Some(node) = &mut self.servers[server].node {
            node.advance_failover(now_ms);
        }
        self.do_actions(server);
        if self.feed(server) {
            self.do_actions(server);
        }
    }

    fn do_actions(&mut self, server: usize) {
        loop {
            self.judge(server);
            let Some(action) = self.servers[server].node.as_mut().and_then(repl::Node::poll_action) else { return };
            match action {
                Action::Log { text, .. } => self.tell(|| format!("server {server}: {text}")),
                Action::Connect { attempt } => self.connect(server, attempt),
                Action::Send { attempt, bytes } => self.send_to_primary(server, attempt, bytes),
                Action::Receive { attempt } => {
                    let soon = self.rng.below(3);
                    self.plan_inside(server, soon, Inside::TakeOver { attempt });
                }
                Action::Stream { attempt, rest } => self.stream(server, attempt, rest),
                Action::CloseLink => {
                    if let Some(link) = self.servers[server].link.take() {
                        self.close(link.conn, 0);
                        if self.rng.below(4) == 0 {
                            let later = self.rng.below(1500);
                            self.plan_inside(server, later, Inside::LateNews { attempt: link.attempt });
                        }
                    }
                }
                Action::Acknowledge => self.acknowledge(server),
                Action::CloseReplica(id) | Action::CutOff(id) => self.close_client(server, id.number as ConnId),
                Action::Transfer => self.begin_transfers(server),
                Action::Append(signal) => self.append(server, signal),
                Action::SaveRole => self.save_role(server),
                Action::KeepAlive(id) => self.send(id.number as ConnId, 1, Parcel::Bytes(b"\n".to_vec())),
            }
        }
    }

    /// Shows the checker where a server stands.
    pub(super) fn judge(&mut self, server: usize) {
        self.judge_role(server);
        let Server { node: Some(node), data, run, told, .. } = &mut self.servers[server] else { return };
        let Some((id, offset)) = node.lineage().position() else {
            if told.take().is_some() {
                self.checker.no_position(server);
            }
            return;
        };
        let is_primary = !node.is_replica();
        let now = Some((id, offset, *data, is_primary));
        if *told != now {
            *told = now;
            let said = Position { server, run: *run, is_primary, id: id.as_str(), offset, data: *data };
            self.checker.position(self.now, said);
        }
    }

    /// Where a fail-over has failed, and the primary goes on as one, nobody may have taken its role.
    fn judge_role(&mut self, server: usize) {
        let process = &mut self.servers[server];
        let giver = Some((server, process.run, process.gives_since));
        let Server { node: Some(node), waits, gives, took_from, .. } = process else { return };
        if node.is_replica() {
            waits.clear();
            *took_from = None;
            *gives = node.failover_stage() == Stage::InProgress;
        } else if std::mem::take(gives)
            && let Some(other) = self.servers.iter().position(|other| other.took_from == giver)
        {
            let what = format!("server {server} takes its role back in a fail-over, though {other} has it");
            self.checker.fail(self.now, what);
        }
    }

    // Connections.

    /// Sends from one end to the other.
    pub(super) fn send(&mut self, conn: ConnId, from: usize, parcel: Parcel) {
        let ends = &mut self.conns[conn].ends;
        if let Parcel::Bytes(bytes) = &parcel {
            ends[from].unread += bytes.len();
        }
        let (sender, to) = (ends[from].server, &mut ends[1 - from]);
        if !self.net.reaches(sender, to.server) || !to.stalled.is_empty() {
            to.stalled.push_back(parcel);
            return;
        }
        to.last_at = to.last_at.max(self.now + self.net.delay(&mut self.rng));
        let at = to.last_at;
        self.plan_at(at, Happening::Arrive { conn, end: 1 - from, parcel });
    }

    /// After a cut has healed: what waited comes through, or the connection is dead.
    pub(crate) fn flush(&mut self) {
        for conn in 0..self.conns.len() {
            for end in [0, 1] {
                let ends = &mut self.conns[conn].ends;
                if ends[end].stalled.is_empty() || !self.net.reaches(ends[1 - end].server, ends[end].server) {
                    continue;
                }
                let waiting = std::mem::take(&mut ends[end].stalled);
                if self.rng.below(4) == 0 {
                    // Whoever lacks something must hear of it.
                    self.plan_at(self.now, Happening::Arrive { conn, end, parcel: Parcel::End });
                    continue;
                }
                let at = self.now + self.net.retransmission(&mut self.rng);
                let to = &mut self.conns[conn].ends[end];
                to.last_at = to.last_at.max(at);
                let at = to.last_at;
                for parcel in waiting {
                    self.plan_at(at, Happening::Arrive { conn, end, parcel });
                }
            }
        }
    }

    /// A connection is lost: both ends hear of it, or one.
    pub(super) fn lose(&mut self, conn: ConnId) {
        let who = self.rng.below(4);
        for end in [0, 1] {
            if who != end as u64 {
                self.plan_at(self.now, Happening::Arrive { conn, end, parcel: Parcel::End });
            }
        }
    }

    /// Closes an end; the other hears of it after all that was sent before.
    pub(super) fn close(&mut self, conn: ConnId, end: usize) {
        let this = &mut self.conns[conn].ends[end];
        if std::mem::replace(&mut this.open, false) {
            this.inbox.clear();
            self.send(conn, end, Parcel::End);
        }
    }

    fn arrive(&mut self, conn: ConnId, end: usize, parcel: Parcel) {
        let this = &mut self.conns[conn].ends[end];
        let server = &mut self.servers[this.server];
        if matches!(parcel, Parcel::Syn) {
            let answer = if server.node.is_some() {
                (this.open, this.run) = (true, server.run);
                server.clients.insert(conn, super::server::Client::default());
                Parcel::SynAck
            } else {
                Parcel::End
            };
            if !server.is_gone {
                self.send(conn, end, answer);
            }
        } else if this.open {
            this.inbox.push_back(parcel);
            if !this.reads_later {
                self.read(conn, end);
            }
        } else if !server.is_gone && matches!(parcel, Parcel::Bytes(_)) {
            self.send(conn, end, Parcel::End);
        }
    }

    /// A process reads what has arrived, sometimes a part of it.
    fn read(&mut self, conn: ConnId, end: usize) {
        self.wake(self.conns[conn].ends[end].server);
        loop {
            let [this, other] = &mut self.conns[conn].ends.each_mut();
            let (this, other) = if end == 0 { (this, other) } else { (other, this) };
            let server = &self.servers[this.server];
            this.reads_later = server.hung_until > self.now;
            if this.reads_later {
                let at = server.hung_until;
                return self.plan_at(at, Happening::Read { conn, end });
            }
            let Some(parcel) = this.inbox.pop_front().filter(|_| this.open) else { return };
            match parcel {
                Parcel::Bytes(mut bytes) => {
                    let is_slow = server.slow_until > self.now;
                    let most = match () {
                        () if is_slow => SLOW_BYTES,
                        () if self.rng.below(8) == 0 => 1 + self.rng.below(bytes.len() as u64) as usize,
                        () => usize::MAX,
                    };
                    if most < bytes.len() {
                        this.inbox.push_front(Parcel::Bytes(bytes.split_off(most)));
                        this.reads_later = true;
                    }
                    other.unread -= bytes.len();
                    if other.is_blocked && other.unread < self.plan.buffer_bytes {
                        other.is_blocked = false;
                        let (server, run) = (other.server, other.run);
                        self.plan_at(self.now, Happening::Inside { server, run, what: Inside::Feed });
                    }
                    if most < usize::MAX && self.conns[conn].ends[end].reads_later {
                        let after = if is_slow { SLOW_MS } else { self.rng.below(3) };
                        self.plan_at(self.now + after, Happening::Read { conn, end });
                    }
                    if end == 0 {
                        self.link_bytes(conn, bytes)
                    } else {
                        self.client_bytes(conn, &bytes)
                    }
                    if self.conns[conn].ends[end].reads_later {
                        return;
                    }
                }
                Parcel::SynAck => self.link_opened(conn),
                Parcel::End => {
                    this.open = false;
                    if end == 0 { self.link_ended(conn) } else { self.client_ended(conn) }
                }
                Parcel::Syn => unreachable!("it is taken by the kernel"),
            }
        }
    }
}
