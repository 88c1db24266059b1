//! The I/O of cluster mode: the sockets of the bus, `nodes.conf`, and the `CLUSTER` command. `node::clustered` orders the steps, and
//! `host.rs` gives those steps access to the engine and this driver.
//!
//! Commands have no access to sockets, so their socket work is done in [`Driver::end_round`].

mod file;
mod host;
mod links;
mod lost_keys;
mod moves;
mod names;
mod outbox;
mod replies;
mod routes;
mod sharing;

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
use cluster::{Answer, Caller, ClientId, Cluster, DropReason, Event, LogLevel, Millis, Reply};
use engine::clients::{ClientFlags, ClientKey};
use engine::commands::options::is;
use engine::engine::Engine;
use engine::error::{Error, Result};
use host::Host;
use member::Published;
use net::{ConnId, DataSlot};
use node::clustered::{self, ClusterState};
use options::Config;
use resp::Args;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;

/// How many links are allowed beyond two for each known node. They are for unknown nodes, such as all nodes of a cluster that this node
/// joins.
const SPARE_LINKS: usize = 1024;
/// The most bytes of an incomplete packet that are buffered for an unknown node. Such a node only has to introduce itself, and this size
/// holds gossip about 2,000 nodes.
const STRANGER_INPUT_BYTES_MAX: usize = 256 << 10;
/// The most output that an unknown node may leave unread. Such a node gets one answer for each packet, and nothing else.
const STRANGER_OUTPUT_BYTES_MAX: usize = 256 << 10;

/// What the driver's threads report.
pub enum Report {
    /// A save of `nodes.conf` has ended.
    Saved(file::Saved),
    /// A lookup of a host name has ended.
    Resolved(names::Resolved),
    /// Another primary has answered `SHARED MERGE`, or has failed to.
    Merged(sharing::Answered),
    /// The keys of lost slots have been saved, or could not be.
    Copied(lost_keys::Copied),
}

/// The sockets and the file that the cluster's core uses.
pub struct Driver {
    links: links::Links,
    moves: moves::Streams,
    lost_keys: lost_keys::LostKeys,
    file: file::File,
    resolver: LoopHandle<names::Resolved>,
    cache: replies::Cache,
    sharing: sharing::Sharing,
    /// The port that the bus listens on.
    bus_port: u16,
    /// Clients whose command waits for the replicas or a save.
    waiting: BTreeMap<ClientId, ClientKey>,
    /// The warning that connections to the bus are refused has been logged.
    has_refused: bool,
}

fn now() -> Millis {
    Millis { monotonic: clustered::moment(clock::steady_ms()), wall: clock::unix_ms() }
}

fn core(membership: &Membership) -> &Cluster {
    membership.data_node().cluster().expect("the driver exists only in cluster mode")
}

fn write_log(level: LogLevel, line: &str) {
    match level {
        LogLevel::Verbose => log::write(Level::Verbose, line),
        LogLevel::Notice => log::write(Level::Notice, line),
        LogLevel::Warning => log::write(Level::Warning, line),
    }
}

/// This node's line in `nodes.conf`. `None` if the file cannot be used, which later stops the start in [`Driver::open`].
pub fn stored_node(config: &Config, threads: &LoopHandle<Report>) -> Option<NodeLine> {
    let file = file::File::lock(config, threads.map(Report::Saved)).ok()?;
    let nodes = file.recall(config.tls_cluster, None).ok()??.nodes;
    nodes.into_iter().find(|line| line.flags.has(Flags::MYSELF))
}

impl Driver {
    // The start and the end.

    /// Locks and reads `nodes.conf`, and puts the node into cluster mode. `data` is a data file, if there is one.
    ///
    /// # Errors
    /// If the file is in use, damaged, or empty although a data file exists.
    pub fn open(
        config: &Config,
        membership: &mut Membership,
        bus_port: u16,
        data: Option<&Path>,
        threads: LoopHandle<Report>,
    ) -> std::result::Result<Self, String> {
        let moves = moves::Streams::new(threads.waker());
        let file = file::File::lock(config, threads.map(Report::Saved))?;
        let (settings, mut entropy) = (config::cluster::settings(config, bus_port), [0; 32]);
        fill_random(&mut entropy);
        let stored = file.recall(config.tls_cluster, data)?;
        let state = ClusterState::open(now, settings, stored, entropy, |text| file.save_first(&text), write_log)
            .map_err(|error| format!("Can't save the cluster configuration file {error}"))?;
        membership.data_node_mut().enable_cluster(state);
        Ok(Self {
            links: links::Links::default(),
            moves,
            lost_keys: lost_keys::LostKeys::new(threads.map(Report::Copied)),
            file,
            resolver: threads.map(Report::Resolved),
            cache: replies::Cache::default(),
            sharing: sharing::Sharing::new(threads.map(Report::Merged)),
            bus_port,
            waiting: BTreeMap::new(),
            has_refused: false,
        })
    }

    /// This driver together with the engine and the node, as the steps of `node::clustered` take them.
    pub fn host<'a>(&'a mut self, engine: &'a mut Engine, membership: &'a mut Membership) -> Host<'a> {
        Host { driver: self, engine, membership }
    }

    /// Saves `nodes.conf` for the last time, before the process ends.
    pub fn leave(&self, membership: &Membership) {
        log!(Notice, "Saving the cluster configuration file before exiting.");
        if let Err(error) = self.file.save_last(&core(membership).file_text()) {
            log!(Warning, "Can't save the cluster configuration file {error}");
        }
    }

    // Reading, for INFO and the like.

    /// The links of the bus.
    pub fn links(&self) -> &links::Links {
        &self.links
    }

    /// How many other primaries are not known to have this primary's shared users and options.
    pub fn shared_standing(&self) -> shared::spread::Standing {
        self.sharing.standing()
    }

    /// The memory that `maxmemory` does not count, in bytes: the buffers of the bus, and the writes that wait for the targets of slot
    /// migrations.
    pub fn exempt_bytes(&mut self) -> usize {
        self.moves.queued_bytes() + self.links.measure()
    }

    /// Milliseconds from `steady_ms` until the driver needs a round. With `is_timed` false the core's timers do not count.
    pub fn wakes_in_ms(&self, membership: &Membership, steady_ms: i64, is_timed: bool) -> Option<u64> {
        if self.links.has_orders() || self.moves.has_orders() {
            return Some(0);
        }
        membership.data_node().cluster_state()?.wakes_in_ms(membership, steady_ms, is_timed)
    }

    // Events and commands.

    /// Gives the core an event, and does what follows from it.
    pub fn handle(&mut self, engine: &mut Engine, membership: &mut Membership, event: Event<'_>) {
        clustered::handle(&mut self.host(engine, membership), event);
    }

    /// A thread has done its work.
    pub fn reported(&mut self, engine: &mut Engine, membership: &mut Membership, report: Report) {
        match report {
            Report::Saved(file::Saved(id, result)) => self.handle(engine, membership, Event::Saved(id, result)),
            Report::Resolved(names::Resolved(id, ips)) => self.handle(engine, membership, Event::Resolved(id, &ips)),
            Report::Merged(answered) => self.sharing.answered(answered),
            Report::Copied(copied) => self.lost_keys.copied(engine, copied),
        }
    }

    /// The options may have changed.
    pub fn configure(&mut self, engine: &mut Engine, membership: &mut Membership) {
        let settings = config::cluster::settings(engine.config(), self.bus_port);
        clustered::configure(&mut self.host(engine, membership), settings);
    }

    /// `CONFIG RESETSTAT`.
    pub fn reset_stats(&mut self, engine: &mut Engine, membership: &mut Membership) {
        self.links.dropped_messages = 0;
        self.handle(engine, membership, Event::ResetCounters);
    }

    /// `CLUSTER` of the current client. In a transaction, a script or the primary's stream the reply does not wait for a save.
    pub fn command(&mut self, engine: &mut Engine, membership: &mut Membership, args: &Args) -> Result {
        clustered::prepare_command(&mut self.host(engine, membership));
        if is(&args[1], "SYNCSLOTS") && !engine.store().from_primary {
            return self.sync_slots(engine, membership, args);
        }
        let imports = is(&args[1], "SETSLOT") && args.get(3).is_some_and(|action| is(action, "IMPORTING"));
        if imports && engine.core.awaits_quorum() {
            // Without a commit quorum this node would refuse the first migrated key, and the slot would stay open.
            return Err(Error::fixed(
                "ERR This node has no commit quorum yet: add its replicas before it gets slots, and let them finish their sync",
            ));
        }
        let is_primary = engine.store().from_primary;
        let client = &engine.clients()[engine.core.current()];
        let (id, is_tls, is_ipv6) = (ClientId(client.id), client.flags.any(ClientFlags::TLS), client.is_ipv6());
        let client = (!is_primary && !engine.core.is_nested()).then_some(id);
        let (caller, words) = (Caller { client, is_primary, is_tls, is_ipv6 }, args.iter_from(1).collect::<Vec<_>>());
        let form = replies::Form::of(core(membership), &words, caller, engine.core.out().protocol);
        if let Some(bytes) = form.and_then(|form| self.cache.get(form)) {
            engine.core.out().raw(bytes);
            return Ok(());
        }
        let propagate = |Host { engine, .. }: &mut Host| {
            engine.store_mut().fx.always();
            engine.core.propagate(engine.store().db, args.raw());
        };
        let respond = |Host { driver, engine, .. }: &mut Host, answer| {
            match (answer, form) {
                (Answer::Now(Reply::Error(text)), _) => return Err(Error::new(text)),
                (Answer::Now(reply), Some(form)) => engine.core.out().raw(driver.cache.put(form, &reply)),
                (Answer::Now(reply), None) => replies::write(engine.core.out(), &reply),
                (Answer::Later, _) => {
                    driver.waiting.insert(id, engine.core.current());
                    engine.core.block_for_answer(args);
                }
            }
            Ok(())
        };
        clustered::command(&mut self.host(engine, membership), caller, &words, propagate, respond)
    }

    /// Handles `CLUSTER SYNCSLOTS` from a migration's source. Only the first message of a stream gets a reply, when the core is ready.
    fn sync_slots(&mut self, engine: &mut Engine, membership: &mut Membership, args: &Args) -> Result {
        let words: Vec<_> = args.iter_from(2).collect();
        if let Some(job) = self.moves.job_of(engine.core.client().id) {
            let unknown = |_| JobEvent::Broken("Unknown SYNCSLOTS subcommand used".into());
            let event = Message::parse(&words).map_or_else(unknown, JobEvent::Message);
            self.handle(engine, membership, Event::Move(MoveEvent::Job(job, event)));
            return Ok(());
        }
        if engine.core.is_nested() || engine.core.client().class() != engine::clients::Class::Normal {
            return Err(Error::fixed("ERR CLUSTER SYNCSLOTS needs a connection of its own"));
        }
        let outcome = clustered::call(&mut self.host(engine, membership), |host, now| {
            host.core().establish(now, &words).map(|job| host.driver.moves.adopt(host.engine, job))
        });
        outcome.map_err(|refusal| Error::new(format!("ERR {refusal}")))
    }

    /// `DEBUG CLUSTERLINK KILL direction id`.
    pub fn kill_links(
        &mut self,
        engine: &mut Engine,
        membership: &mut Membership,
        direction: &[u8],
        id: &[u8],
    ) -> Result {
        let host = &mut self.host(engine, membership);
        let reply = clustered::call(host, |host, now| host.core().kill_links(now, direction, id));
        if let Reply::Error(text) = reply {
            return Err(Error::new(text));
        }
        replies::write(engine.core.out(), &reply);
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
        let is_full = self.links.len() >= 2 * core(cx.membership).nodes().count() + SPARE_LINKS;
        if is_full && !std::mem::replace(&mut self.has_refused, true) {
            log!(Warning, "The cluster bus has {} links, and refuses more, such as one from {peer}", self.links.len());
        }
        let Some((local, peer)) = ends.filter(|_| !is_full && !cx.membership.is_starting()) else {
            return cx.connections.net_mut().close(conn);
        };
        log!(Verbose, "Accepting cluster node connection from {peer}");
        cx.connections.add_link(conn, Peer::Node);
        prepare_socket(cx, conn);
        clustered::call(&mut self.host(cx.engine, cx.membership), |host, now| {
            let link = host.core().accept(now, local.ip().to_canonical(), peer.ip().to_canonical());
            host.driver.links.adopt(link, conn);
        });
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
        clustered::report_data(&mut self.host(cx.engine, cx.membership));
        let Some(link) = self.links.id_of(conn) else { return self.moves.received(cx, conn, slot) };
        let (bytes, capacity_before) = (cx.connections.net().data(slot), self.links.input_capacity(link));
        clustered::call(&mut self.host(cx.engine, cx.membership), |host, now| {
            let (links, core) = (&mut host.driver.links, host.membership.data_node_mut().cluster_mut());
            let framing = links.receive(link, bytes, |bytes| core.handle(now, Event::Packet { link, bytes }));
            if let Err(error) = &framing {
                log!(Verbose, "Closing the bus link with {}: {error}", cx.connections.addresses(conn).0);
            }
            if framing.is_err() || (links.input_bytes(link) > STRANGER_INPUT_BYTES_MAX && !core.knows_peer_of(link)) {
                links.close(link);
                core.handle(now, Event::Dropped(link, DropReason::BadFrame));
            } else if links.output_bytes(link) > STRANGER_OUTPUT_BYTES_MAX && !core.knows_peer_of(link) {
                links.close(link);
                core.handle(now, Event::Dropped(link, DropReason::BufferLimit));
            }
        });
        // Exempt the buffer's growth from `maxmemory` now, because this round's commands run before the links are measured again.
        cx.engine.core.add_uncounted(self.links.input_capacity(link).saturating_sub(capacity_before));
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

    /// Tells the core what the batch has done, and sends what the core has queued.
    pub fn end_round(&mut self, cx: &mut Context) {
        let (connections, encryption) = (&mut *cx.connections, cx.encryption);
        clustered::end_batch(&mut self.host(cx.engine, cx.membership), |Host { driver, engine, membership }| {
            engine.core.set_replica_count(membership.replicas().len());
            driver.moves.flush(&mut Context { engine, membership, connections, encryption });
        });
        self.flush_links(cx);
        self.lost_keys.retry(cx.engine);
        self.sharing.end_round(cx.engine, core(cx.membership), cx.encryption);
    }

    /// A client has published a message. It can tell of any earlier write, so it passes the commit gate.
    pub fn publish(&mut self, cx: &mut Context, published: Published) {
        if cx.membership.is_idle() {
            return self.queue_published(cx, &published);
        }

        let is_held = cx.membership.hold_published(published);
        self.links.dropped_messages += u64::from(!is_held);
    }

    /// Sends the messages that the commit gate has released.
    pub fn send_released(&mut self, cx: &mut Context) {
        let mut has_queued = false;
        while let Some(published) = cx.membership.take_published() {
            self.queue_published(cx, &published);
            has_queued = true;
        }

        if has_queued {
            self.flush_links(cx);
        }
    }

    fn queue_published(&mut self, cx: &mut Context, Published { is_sharded, channel, message }: &Published) {
        self.handle(cx.engine, cx.membership, Event::Publish { sharded: *is_sharded, channel, message });
    }

    fn flush_links(&mut self, cx: &mut Context) {
        for event in self.links.flush(cx) {
            self.handle(cx.engine, cx.membership, event);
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
