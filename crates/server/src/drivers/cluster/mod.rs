//! A node of a cluster: drives the state machine of the crate `cluster` with real sockets, a file and clocks.
//!
//! ```text
//!   links: packets, open, closed ─┐                    ┌─► connect, send, close          (links.rs, outbox.rs)
//!   clients: CLUSTER, PUBLISH ────┼─► Cluster::handle ─┼─► save                          (file.rs)
//!   member: offset, link ─────────┤                    ├─► follow, promote, pause        (the member)
//!   threads: saved; the clock ────┘                    └─► routes, replies, messages     (the engine)
//! ```
//!
//! Each call applies the core's actions to the engine and the member before it returns, so the next command sees them
//! (`deferred.rs` has the exception). Sockets are touched only in [`Driver::end_round`].

mod data;
mod deferred;
mod file;
mod links;
mod moves;
mod names;
mod outbox;
mod replies;
mod routes;
mod setslot;

use crate::config;
use crate::dispatch::Context;
use crate::dispatch::membership::Membership;
use crate::io::Peer;
use crate::os::log::{self, Level, log};
use crate::os::worker::LoopHandle;
use crate::os::{clock, fill_random};
use cluster::file::NodeLine;
use cluster::moves::{JobEvent, Message, MoveEvent};
use cluster::wire::Flags;
use cluster::{Action, Answer, Caller, ClientId, Cluster, Data, DropReason, Event, LinkId, LogLevel, Millis};
use cluster::{CommitStatus, ProposalId, Reply, SetSlotOutcome, Settings};
use engine::client::{ClientFlags, ClientKey};
use engine::commands::options::is;
use engine::engine::Engine;
use engine::error::{self, Error, Result};
use member::HostPort;
use net::{ConnId, DataSlot};
use options::Config;
use repl::ClusterOrder;
use resp::Args;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

/// The core's clock is this far ahead of the steady clock, so that "long ago" is distinct from "never".
const CLOCK_START_MS: i64 = 1_000_000_000;
/// The links beyond two for each known node. They are for strangers, such as all nodes of a cluster that this one joins.
const SPARE_LINKS: usize = 1024;
/// The most of a packet that is kept for a stranger. It has only to introduce itself, and this holds gossip about 2,000 nodes.
const STRANGER_INPUT_BYTES_MAX: usize = 256 << 10;

/// What the driver's threads report.
pub enum Report {
    /// A save of `nodes.conf` has ended.
    Saved(file::Saved),
    /// A lookup of a host name has ended.
    Resolved(names::Resolved),
}

/// The cluster's state machine, with the sockets and the file that it uses.
pub struct Driver {
    core: Cluster,
    links: links::Links,
    moves: moves::Streams,
    file: file::File,
    resolver: LoopHandle<names::Resolved>,
    cache: replies::Cache,
    deferred: deferred::Deferred,
    setslots: setslot::SetSlotReplication,
    /// The port that the bus listens on.
    bus_port: u16,
    /// What the core was last told.
    told: (Settings, Data),
    ownership: Option<Arc<str>>,
    /// Clients whose command waits for the replicas or a save.
    waiting: BTreeMap<ClientId, ClientKey>,
    /// Writes are paused, and the core has not heard the final offset yet.
    owes_offset: bool,
    /// The log has said that connections to the bus are refused.
    has_refused: bool,
}

fn now() -> Millis {
    Millis { monotonic: moment(clock::steady_ms()), wall: clock::unix_ms() }
}

/// A time of the steady clock, on the core's clock.
fn moment(steady_ms: i64) -> u64 {
    (CLOCK_START_MS + steady_ms).max(0) as u64
}

fn order(engine: &mut Engine, membership: &mut Membership, order: ClusterOrder) {
    membership.handle(engine, member::Event::Replication(repl::Event::Cluster(order)));
}

fn write_log(level: LogLevel, line: &str) {
    match level {
        LogLevel::Verbose => log::write(Level::Verbose, line),
        LogLevel::Notice => log::write(Level::Notice, line),
        LogLevel::Warning => log::write(Level::Warning, line),
    }
}

/// This node's line in `nodes.conf`. A file that cannot be used stops the start in [`Driver::open`].
pub fn stored_node(config: &Config, threads: &LoopHandle<Report>) -> Option<NodeLine> {
    let file = file::File::lock(config, threads.map(Report::Saved)).ok()?;
    let nodes = file.recall(config.tls_cluster, None).ok()??.nodes;
    nodes.into_iter().find(|line| line.flags.has(Flags::MYSELF))
}

/// What a command may ask about.
struct Facts<'a>(&'a Engine, &'a links::Links);

impl cluster::Facts for Facts<'_> {
    fn has_keys(&self) -> bool {
        !self.0.store().keyspace.iter().all(keyspace::Db::is_empty)
    }

    fn has_keys_in(&self, slot: u16) -> bool {
        self.0.keys_in_slot(slot) > 0
    }

    fn send_buffer(&self, link: LinkId) -> (usize, usize) {
        let bytes = self.1.output_bytes(link);
        (bytes, bytes)
    }
}

impl Driver {
    // The start and the end.

    /// Locks and reads `nodes.conf`. `data` is a data file, if there is one.
    ///
    /// # Errors
    /// If the file is in use, damaged, or empty beside data.
    pub fn open(
        config: &Config,
        bus_port: u16,
        data: Option<&Path>,
        threads: LoopHandle<Report>,
    ) -> std::result::Result<Self, String> {
        let moves = moves::Streams::new(threads.waker());
        let file = file::File::lock(config, threads.map(Report::Saved))?;
        let (settings, mut entropy) = (config::cluster::settings(config, bus_port), [0; 32]);
        fill_random(&mut entropy);
        let mut core = Cluster::new(now(), settings.clone(), file.recall(config.tls_cluster, data)?, entropy);
        // A node shows its id to nobody before that is on the disk, and one that cannot save could never vote.
        while let Some(action) = core.poll() {
            if let Action::Save { id, text } = action {
                file.save_first(&text).map_err(|error| format!("Can't save the cluster configuration file {error}"))?;
                core.handle(now(), Event::Saved(id, Ok(())));
            } else if let Action::Log { level, text } = action {
                write_log(level, &text);
            } else {
                unreachable!("the core only saves and logs until the data is loaded, but asks for {action:?}");
            }
        }
        Ok(Self {
            core,
            links: links::Links::default(),
            moves,
            file,
            resolver: threads.map(Report::Resolved),
            cache: replies::Cache::default(),
            deferred: deferred::Deferred::default(),
            setslots: setslot::SetSlotReplication::default(),
            bus_port,
            told: (settings, Data::default()),
            ownership: None,
            waiting: BTreeMap::new(),
            owes_offset: false,
            has_refused: false,
        })
    }

    /// The primary that `nodes.conf` names. The member must know it before the data is loaded, in order to resume from there.
    pub fn primary(&self) -> Option<HostPort> {
        let id = self.core.myself().primary()?;
        let endpoint = self.core.nodes().find(|node| node.id() == id)?.endpoint();
        let port = if self.told.0.tls_replication { endpoint.tls_port } else { endpoint.tcp_port };
        Some((endpoint.host?.to_string(), port))
    }

    /// The member has started.
    pub fn start(&self, engine: &mut Engine, membership: &mut Membership) {
        order(engine, membership, ClusterOrder::Enable);
        engine.set_routes(routes::routes(&self.core));
    }

    /// The data of the start is installed, so the node may join the bus.
    pub fn loaded(&mut self, engine: &mut Engine, membership: &mut Membership) {
        let (slots_with_keys, offset) = (&engine.slots_with_keys(), data::of(membership, || engine.has_data()).offset);
        self.handle(engine, membership, Event::Loaded { slots_with_keys, offset });
    }

    /// The process is about to end.
    pub fn leave(&self) {
        log!(Notice, "Saving the cluster configuration file before exiting.");
        if let Err(error) = self.file.save_last(&self.core.file_text()) {
            log!(Warning, "Can't save the cluster configuration file {error}");
        }
    }

    // Reading, for INFO and the like.

    /// The state machine.
    pub fn core(&self) -> &Cluster {
        &self.core
    }

    /// The links of the bus.
    pub fn links(&self) -> &links::Links {
        &self.links
    }

    /// Whether a manual failover has paused the writers, and waits for the writes that are under way.
    pub fn owes_offset(&self) -> bool {
        self.owes_offset
    }

    /// The memory of the writes that wait for the targets of slot migrations, in bytes.
    pub fn export_bytes(&self) -> usize {
        self.moves.queued_bytes()
    }

    /// Milliseconds until the driver needs a round. With `is_timed` false the core's timers do not count.
    pub fn wakes_in_ms(&self, membership: &Membership, is_timed: bool) -> i64 {
        let deadline = self.core.next_deadline().filter(|_| is_timed).unwrap_or(u64::MAX);
        let deadline = deadline.min(self.setslots.next_deadline().unwrap_or(u64::MAX));
        // A commit or an election ends after the driver's part of a round.
        let has_new_role = data::group_role(membership) != self.told.1.group_role && self.deferred.is_empty();
        if has_new_role || self.links.has_orders() || self.moves.has_orders() {
            0
        } else {
            deadline.saturating_sub(moment(clock::steady_ms())).min(1000) as i64
        }
    }

    // Events and commands.

    /// Gives the core an event, and does what follows from it.
    pub fn handle(&mut self, engine: &mut Engine, membership: &mut Membership, event: Event<'_>) {
        self.tell_data(engine, membership);
        self.core.handle(now(), event);
        self.act(engine, membership);
    }

    /// A thread has done its work.
    pub fn reported(&mut self, engine: &mut Engine, membership: &mut Membership, report: Report) {
        match report {
            Report::Saved(file::Saved(id, result)) => self.handle(engine, membership, Event::Saved(id, result)),
            Report::Resolved(names::Resolved(id, ips)) => self.handle(engine, membership, Event::Resolved(id, &ips)),
        }
    }

    fn tell_data(&mut self, engine: &mut Engine, membership: &mut Membership) {
        if let Some(list) = engine.take_synced_slots() {
            self.core.handle(now(), Event::Synced(list.as_bytes()));
            self.act(engine, membership);
        }
        let data = data::of(membership, || engine.has_data());
        // Until a deferred change of role is made, the offset is that of another history.
        if !self.deferred.is_empty() {
            return;
        }
        if membership.shard().1 != self.ownership.as_ref() {
            self.ownership = membership.shard().1.cloned();
            self.core.handle(now(), Event::SlotOwnership(self.ownership.as_deref()));
        }
        if std::mem::replace(&mut self.told.1, data) != data {
            self.core.handle(now(), Event::Data(data));
        }
        self.act(engine, membership);
    }

    /// The options may have changed.
    pub fn configure(&mut self, engine: &mut Engine, membership: &mut Membership) {
        let settings = config::cluster::settings(engine.config(), self.bus_port);
        if settings != self.told.0 {
            self.handle(engine, membership, Event::Settings(&settings));
            self.told.0 = settings;
        }
    }

    /// `CONFIG RESETSTAT`.
    pub fn reset_stats(&mut self, engine: &mut Engine, membership: &mut Membership) {
        self.links.dropped_messages = 0;
        self.handle(engine, membership, Event::ResetCounters);
    }

    /// `CLUSTER` of the current client. In a transaction, a script or the primary's stream the reply does not wait for a save.
    pub fn command(&mut self, engine: &mut Engine, membership: &mut Membership, args: &Args) -> Result {
        membership.catch_up(engine);
        self.tell_data(engine, membership);
        self.tell_moves(engine, membership);
        if is(&args[1], "SYNCSLOTS") && !engine.store().from_primary {
            return self.sync_slots(engine, membership, args);
        }
        let imports = is(&args[1], "SETSLOT") && args.get(3).is_some_and(|action| is(action, "IMPORTING"));
        if imports && engine.awaits_quorum() {
            // It would refuse the first key, and leave the slot open.
            return Err(Error::fixed(
                "ERR This node has no commit quorum yet: add its replicas before it gets slots, and let them finish their sync",
            ));
        }
        let (is_primary, client) = (engine.store().from_primary, &engine.clients()[engine.current()]);
        let (id, is_tls, is_ipv6) = (ClientId(client.id), client.flags.any(ClientFlags::TLS), client.is_ipv6());
        let client = Some(id).filter(|_| !is_primary && !engine.is_nested());
        let (caller, words) = (Caller { client, is_primary, is_tls, is_ipv6 }, args.iter_from(1).collect::<Vec<_>>());
        let form = replies::Form::of(&self.core, &words, caller, engine.out().protocol);
        if let Some(bytes) = form.and_then(|form| self.cache.get(form)) {
            engine.out().raw(bytes);
            return Ok(());
        }
        let setslot = self.core.replicated_setslot(&words, &Facts(engine, &self.links));
        let waits = setslot
            .is_some_and(|setslot| self.setslots.begin(engine, membership, now().monotonic, (setslot, caller), args));
        let answer =
            if waits { Answer::Later } else { self.core.command(now(), caller, &words, &Facts(engine, &self.links)) };
        match (answer, form) {
            (Answer::Now(Reply::Error(text)), _) => {
                self.act(engine, membership);
                return Err(Error::new(text));
            }
            (Answer::Now(reply), Some(form)) => engine.out().raw(self.cache.put(form, &reply)),
            (Answer::Now(reply), None) => replies::write(engine.out(), &reply),
            (Answer::Later, _) => {
                self.waiting.insert(id, engine.current());
                engine.block_for_answer(args);
            }
        }
        self.act(engine, membership);
        Ok(())
    }

    /// Runs or refuses each `SETSLOT` whose wait for the replicas is over, also if its client has left.
    fn finish_setslots(&mut self, engine: &mut Engine, membership: &mut Membership) {
        while let Some((request, end)) = self.setslots.poll(engine, membership, moment(engine.steady_ms())) {
            let args = request.words.args();
            let answer = match end {
                SetSlotOutcome::Acknowledged => {
                    let words: Vec<_> = args.iter_from(1).collect();
                    self.core.run_replicated_setslot(now(), request.caller, &words, &Facts(engine, &self.links))
                }
                SetSlotOutcome::TimedOut => {
                    Answer::Now(Reply::Error(String::from_utf8_lossy(error::NO_REPLICAS.text()).into()))
                }
            };
            self.act(engine, membership);
            if let Some(words) = self.core.restate(request.setslot, !matches!(answer, Answer::Now(Reply::Error(_)))) {
                setslot::stream(engine, membership, &words);
            }
            let Answer::Now(reply) = answer else { continue };
            let Some(key) = request.caller.client.and_then(|client| self.waiting.remove(&client)) else { continue };
            if let Reply::Error(text) = reply {
                engine.unblock_with(key, Some(&Error::new(text)));
            } else {
                engine.answer(key, |out| replies::write(out, &reply));
            }
        }
    }

    /// `CLUSTER SYNCSLOTS` of a source. Only the first message of a stream gets a reply, when the core is ready.
    fn sync_slots(&mut self, engine: &mut Engine, membership: &mut Membership, args: &Args) -> Result {
        let words: Vec<_> = args.iter_from(2).collect();
        if let Some(job) = self.moves.job_of(engine.client().id) {
            let unknown = |_| JobEvent::Broken("Unknown SYNCSLOTS subcommand used".into());
            let event = Message::parse(&words).map_or_else(unknown, JobEvent::Message);
            self.handle(engine, membership, Event::Move(MoveEvent::Job(job, event)));
            return Ok(());
        }
        if engine.is_nested() || engine.client().class() != engine::client::Class::Normal {
            return Err(Error::fixed("ERR CLUSTER SYNCSLOTS needs a connection of its own"));
        }
        let outcome = self.core.establish(now(), &words).map(|job| self.moves.adopt(engine, job));
        self.act(engine, membership);
        outcome.map_err(|refusal| Error::new(format!("ERR {refusal}")))
    }

    /// Gives the core what has happened to the streams and the data of slot migrations.
    fn tell_moves(&mut self, engine: &mut Engine, membership: &mut Membership) {
        while let Some(event) = self.moves.next_event(engine) {
            self.handle(engine, membership, Event::Move(event));
        }
    }

    /// The proposal of a `MIGRATE` and its commit status. One that has none yet begins: see [`Cluster::begin_migrate`].
    pub fn confirm_migrate(
        &mut self,
        engine: &mut Engine,
        membership: &mut Membership,
        slot: u16,
        proposal: Option<ProposalId>,
    ) -> Option<(ProposalId, CommitStatus)> {
        let proposal = proposal.or_else(|| self.core.begin_migrate(now(), slot))?;
        self.act(engine, membership);
        Some((proposal, self.core.commit_status(proposal)))
    }

    /// See [`Cluster::end_migrate`].
    pub fn end_migrate(
        &mut self,
        engine: &mut Engine,
        membership: &mut Membership,
        proposal: ProposalId,
        slot: u16,
        is_sure: bool,
    ) {
        membership.catch_up(engine);
        self.tell_data(engine, membership);
        self.core.end_migrate(now(), proposal, slot, is_sure);
        self.act(engine, membership);
    }

    /// `DEBUG CLUSTERLINK KILL direction id`.
    pub fn kill_links(
        &mut self,
        engine: &mut Engine,
        membership: &mut Membership,
        direction: &[u8],
        id: &[u8],
    ) -> Result {
        let reply = self.core.kill_links(now(), direction, id);
        self.act(engine, membership);
        if let Reply::Error(text) = reply {
            return Err(Error::new(text));
        }
        replies::write(engine.out(), &reply);
        Ok(())
    }

    /// The client with this number is gone.
    pub fn client_gone(&mut self, number: u64) {
        self.waiting.remove(&ClientId(number));
        self.moves.client_gone(number);
    }

    // The sockets.

    /// A connection has come in at the bus's port. A node that is loading takes none, because a packet may make it delete keys.
    pub fn accepted(&mut self, cx: &mut Context, conn: ConnId) {
        let (peer, local) = cx.connections.addresses(conn);
        let ends = local.parse::<SocketAddr>().ok().zip(peer.parse::<SocketAddr>().ok());
        let is_full = self.links.len() >= 2 * self.core.nodes().count() + SPARE_LINKS;
        if is_full && !std::mem::replace(&mut self.has_refused, true) {
            log!(Warning, "The cluster bus has {} links, and refuses more, such as one from {peer}", self.links.len());
        }
        let Some((local, peer)) = ends.filter(|_| !is_full && !cx.membership.is_starting()) else {
            return cx.connections.net_mut().close(conn);
        };
        log!(Verbose, "Accepting cluster node connection from {peer}");
        cx.connections.add_link(conn, Peer::Node);
        prepare_socket(cx, conn);
        self.links.adopt(self.core.accept(now(), local.ip().to_canonical(), peer.ip().to_canonical()), conn);
        self.act(cx.engine, cx.membership);
    }

    /// The connection of a link is made, or could not be.
    pub fn connected(&mut self, cx: &mut Context, conn: ConnId, result: io::Result<()>) {
        let Some(link) = self.links.id_of(conn) else { return self.moves.connected(cx, conn, result) };
        if let Err(error) = result {
            return self.lost(cx, conn, Some(error));
        }
        prepare_socket(cx, conn);
        self.links.connected(link, conn);
        self.handle(cx.engine, cx.membership, Event::Connected(link));
    }

    /// Bytes have arrived on a link.
    pub fn received(&mut self, cx: &mut Context, conn: ConnId, slot: DataSlot) {
        self.tell_data(cx.engine, cx.membership);
        let Some(link) = self.links.id_of(conn) else { return self.moves.received(cx, conn, slot) };
        let (now, bytes) = (now(), cx.connections.net().data(slot));
        if let Err(error) =
            self.links.receive(link, bytes, |bytes| self.core.handle(now, Event::Packet { link, bytes }))
        {
            log!(Verbose, "Closing the bus link with {}: {error}", cx.connections.addresses(conn).0);
            self.links.close(link);
            self.core.handle(now, Event::Dropped(link, DropReason::BadFrame));
        } else if self.links.input_bytes(link) > STRANGER_INPUT_BYTES_MAX && !self.core.knows_peer_of(link) {
            self.links.close(link);
            self.core.handle(now, Event::Dropped(link, DropReason::BadFrame));
        }
        self.act(cx.engine, cx.membership);
    }

    /// A send on a link has completed.
    pub fn sent(&mut self, conn: ConnId) {
        if let Some(link) = self.links.id_of(conn) {
            self.links.sent(link);
        }
    }

    /// The peer has closed a link, or it broke.
    pub fn lost(&mut self, cx: &mut Context, conn: ConnId, error: Option<io::Error>) {
        let Some(link) = self.links.id_of(conn) else { return self.moves.lost(conn, error) };
        if let Some(error) = error {
            log!(Verbose, "A link of the cluster bus has failed: {error}");
        }
        self.links.close(link);
        self.handle(cx.engine, cx.membership, Event::Closed(link));
    }

    // The steps of a round.

    /// Runs the core's timers. This follows the reading of the sockets, so that after a stall the pongs that waited count first.
    pub fn tick(&mut self, engine: &mut Engine, membership: &mut Membership) {
        if self.core.next_deadline().is_some_and(|deadline| deadline <= moment(engine.steady_ms())) {
            self.handle(engine, membership, Event::Tick);
        }
    }

    /// Tells the core how far the data is, and sends what it has queued.
    pub fn end_round(&mut self, cx: &mut Context) {
        cx.membership.catch_up(cx.engine);
        self.act(cx.engine, cx.membership);
        self.tell_data(cx.engine, cx.membership);
        self.finish_setslots(cx.engine, cx.membership);
        cx.engine.set_replica_count(cx.membership.node().replicas().len());
        // A script or a MIGRATE that began before the pause still writes.
        if self.owes_offset && !cx.engine.script_suspended() && !cx.engine.has_migrating_keys() {
            self.owes_offset = false;
            self.handle(cx.engine, cx.membership, Event::Paused { offset: cx.membership.node().offset() });
        }
        self.tell_moves(cx.engine, cx.membership);
        self.moves.flush(cx);
        for event in self.links.flush(cx) {
            self.handle(cx.engine, cx.membership, event);
        }
    }

    // The core's actions.

    fn act(&mut self, engine: &mut Engine, membership: &mut Membership) {
        while let Some(action) = self.deferred.release(engine).or_else(|| self.core.poll()) {
            if let Some(action) = self.deferred.hold(engine, action) {
                self.carry_out(engine, membership, action);
            }
        }
    }

    fn carry_out(&mut self, engine: &mut Engine, membership: &mut Membership, action: Action) {
        match action {
            Action::Connect { link, ip, port } => self.links.open(link, (ip, port).into()),
            Action::Resolve { id, name } => names::resolve(self.resolver.clone(), id, name),
            Action::Send { link, bytes, class } => {
                self.links.send(link, bytes, class, engine.config().cluster_link_sendbuf_limit.get() as usize);
            }
            Action::Close(link) => self.links.close(link),
            Action::Save { id, text } => self.file.save(id, text),
            Action::Changed => engine.set_routes(routes::routes(&self.core)),
            Action::Follow { id, host, port, keeps_history } => {
                let (primary, id) = ((host.to_string(), port), id.to_string());
                order(engine, membership, ClusterOrder::Follow { primary, id, keeps_history });
            }
            Action::Promote => order(engine, membership, ClusterOrder::Promote),
            Action::Flush => engine::commands::keys::empty_all(engine),
            Action::DropSlots(slots) => engine.drop_slots(&slots),
            Action::PauseWrites | Action::ResumeWrites => {
                self.owes_offset = action == Action::PauseWrites;
                order(engine, membership, ClusterOrder::Pause(self.owes_offset));
            }
            Action::Group(order) => membership.handle(engine, data::event_for(order)),
            Action::Move(action) => self.moves.carry_out(engine, action),
            Action::Deliver { sharded, channel, message } => engine.deliver_from_bus(sharded, &channel, &message),
            Action::Reply { client, reply } => {
                if let Some(key) = self.waiting.remove(&client) {
                    engine.answer(key, |out| replies::write(out, &reply));
                }
            }
            Action::Exit => std::process::exit(1),
            Action::Log { level, text } => write_log(level, &text),
        }
    }
}

/// Begins to read a link. The keep-alive ends links from machines that have vanished, which nobody else would close.
fn prepare_socket(cx: &mut Context, conn: ConnId) {
    let seconds = (cx.engine.config().cluster_node_timeout.get() / 500).clamp(3, 3600) as u64;
    let result = cx.connections.connected(conn);
    let keep_alive = || cx.connections.net().fd(conn).map_or(Ok(()), |fd| net::set_keepalive(fd, seconds));
    if let Err(error) = result.and_then(|()| keep_alive()) {
        log!(Verbose, "Can't set the options of a socket of the cluster bus: {error}");
    }
}
