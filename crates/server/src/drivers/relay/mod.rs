//! The driver of `primary-port`: the two sockets of each relayed session, and the passing of sessions between the engine and the relay.
//!
//! ```text
//!   a client of the engine ── this server does not serve ──► the relay ── a link ──► the primary
//!                          ◄── this server is the primary ──
//!   another relay's session ── this server does not serve ──► a report to that relay
//! ```

mod budget;
mod data;
mod limits;
mod links;
mod names;
mod outflow;
mod primary;
mod proxies;
mod reports;
mod trunks;

use engine::engine::relayed;
pub use names::Resolved;

use crate::config::proxy_files::{NoEpochs, ProxyFiles};
use crate::dispatch::sessions::SessionHost;
use crate::dispatch::{self, Context, Membership};
use crate::io::{Conn, Connections, Peer};
use crate::os::log::log;
use crate::os::worker::LoopHandle;
use base::host::is_local_client;
use budget::Budget;
use data::ReplicaData;
use engine::clients::relayed::Relayed;
use engine::clients::sessions::Leaving;
use engine::clients::{Client, ClientFlags, ClientKey};
use engine::engine::Engine;
use limits::{Breach, Stalled};
use links::Links;
use net::{ConnId, DataSlot, PeerEnd, SendFlags};
use options::values::PrimaryPortReads;
use outflow::Outflow;
use primary::Primary;
use proxies::Proxies;
use relay::{
    Action, Arrival, Event, HostPort, LinkEvent, LinkId, Place, SessionId, SessionToken, Settings, View, Woken,
};
use repl::ReplicationId;
use reports::Reports;
use std::io;
use std::os::fd::AsRawFd;

/// How long the last requests of a client that is gone may take to leave, milliseconds.
const LAST_REQUESTS_MS: i64 = 10_000;
/// How long the sessions may delay the exit of the server, milliseconds.
const STOP_MS: i64 = 4000;
/// A stop waits for a TLS handshake until its connection is this old, milliseconds.
const HANDSHAKE_MS: i64 = 2000;
/// How long connections may still come from a listener that refuses new ones, milliseconds.
const ACCEPT_MS: i64 = 50;
/// How long a stopping server keeps a socket open after its last reply, milliseconds.
const HALF_CLOSED_MS: i64 = 200;
/// Flags for a send whose completion need not wake the event loop. The relay asks for completions when more is to be sent.
const QUIETLY: SendFlags = SendFlags { quiet: true, more: false };

/// Whom a connection of the relay leads to.
#[derive(Clone, Copy)]
enum Side {
    Client(SessionId),
    Link(LinkId),
}

/// How far the connection of a session's client has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Open,
    /// The connection has broken. The requests that came before are forwarded, at most until this time.
    Broken(i64),
    /// A stopping server has sent its last reply, and drops requests until this time. On a closed socket they would cause
    /// a reset, which can overtake that reply, and the client might then repeat a write that has run.
    HalfClosed(i64),
}

/// The client's side of a session, whose id is the index of `client`.
#[derive(Debug)]
struct Sockets {
    client: ConnId,
    is_encrypted: bool,
    outflow: Outflow,
    /// When the client was last seen to make progress, or to have nothing to read.
    progress_ms: i64,
    /// When the last send to the client began.
    sent_ms: i64,
    ending: Ending,
}

impl Sockets {
    fn is_sending(&self, connections: &Connections) -> bool {
        connections.get(self.client).is_some_and(Conn::is_sending)
    }

    /// The memory of the session's buffers outside the core, in bytes.
    fn memory_bytes(&self, connections: &Connections, link: Option<ConnId>) -> usize {
        let spare = connections.get(self.client).map_or(0, Conn::spare_capacity);
        let link = link.and_then(|conn| connections.get(conn));
        let of_link = link.map_or(0, |link| link.spare_capacity() + link.sending_len());
        self.outflow.memory_bytes(self.is_sending(connections)) + spare + of_link
    }
}

/// The inputs of the relay's view, in a form that is cheap to compare: whether this server serves sessions, its attempt
/// to follow a primary, whether that link is up, the last replication ID that it has learned, and its commit quorum.
/// `reads` is included so that a change of `primary-port-reads` applies at once.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ViewInputs {
    serves: bool,
    attempt: u64,
    is_linked: bool,
    history: ReplicationId,
    group: Option<u64>,
    reads: PrimaryPortReads,
}

/// The state machine of `primary-port`, with the sockets of its sessions.
pub struct Relay {
    core: relay::Relay,
    sessions: Vec<Option<Sockets>>,
    links: Links,
    /// The IDs of the clients that become trunks at the end of the round.
    promised_trunks: Vec<u64>,
    /// The sessions that others relay to this server.
    pub primary: Primary,
    /// The proxies that ask this server for the primary.
    pub proxies: Proxies,
    /// In `rekindle proxy`, where it keeps what it has learned of its group.
    files: Option<ProxyFiles>,
    run_id: String,
    /// The bytes that replication had brought at the last round.
    replicated_bytes: u64,
    view_inputs: Option<ViewInputs>,
    reports: Reports,
    /// The memory of all sessions in bytes.
    memory_bytes: usize,
    budget: Budget,
    /// Since when a stop waits only for the sessions.
    ready_to_exit_ms: Option<i64>,
    /// Since when the sessions are being ended, because the group has removed this server.
    removed_ms: Option<i64>,
}

impl Relay {
    /// No session yet.
    pub fn new(threads: LoopHandle<Resolved>, run_id: String) -> Self {
        Self {
            core: relay::Relay::default(),
            sessions: Vec::new(),
            links: Links::new(threads),
            promised_trunks: Vec::new(),
            primary: Primary::new(run_id.clone()),
            proxies: Proxies::default(),
            files: None,
            run_id,
            replicated_bytes: 0,
            view_inputs: None,
            reports: Reports::default(),
            memory_bytes: 0,
            budget: Budget::default(),
            ready_to_exit_ms: None,
            removed_ms: None,
        }
    }

    /// The process is `rekindle proxy`, and begins to look for its group's primary.
    ///
    /// # Errors
    /// If the stored epochs are unreadable.
    pub fn become_proxy(&mut self, engine: &Engine) -> Result<(), NoEpochs> {
        let (files, memory) = ProxyFiles::open(engine.config())?;
        self.files = Some(files);
        self.core.configure(self.settings(engine));
        self.core.find_primary(engine.core.steady_ms(), engine.config().proxy_seeds(), memory);
        Ok(())
    }

    /// The connections that take no client's place. A server counts its links for `maxclients`, as Redis does.
    pub fn links_in_reserve(&self) -> usize {
        if self.core.settings().is_proxy { self.links.core.connections_of_proxy() } else { 0 }
    }

    /// The state machine.
    #[inline]
    pub fn core(&self) -> &relay::Relay {
        &self.core
    }

    /// The memory of the sessions' buffers in bytes, as last measured. Each buffer has a bound, so `maxmemory` evicts no key for them.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// The bytes of requests and replies that wait for all sessions, as last measured.
    pub fn waiting_bytes(&self) -> usize {
        if self.core.has_sessions() { self.budget.waiting_bytes() } else { 0 }
    }

    /// When the next round is due.
    #[inline]
    pub fn wake_ms(&self) -> Option<i64> {
        if self.core.is_empty() {
            return self.primary.sessions.wake_ms();
        }
        [self.core.wake_ms(), self.core.reads_wake_ms(), self.primary.sessions.wake_ms()].into_iter().flatten().min()
    }

    /// The server with this run ID is busy with a slow command. It may be this server's primary.
    pub fn hear_busy(&mut self, now_ms: i64, run_id: &str) {
        self.core.hear_busy(now_ms, run_id);
    }

    /// The client with this ID has been told that it carries a trunk from now on.
    pub fn accept_trunk(&mut self, client_id: u64) {
        if !self.promised_trunks.contains(&client_id) {
            self.promised_trunks.push(client_id);
        }
    }

    /// The server is ready to exit. Returns whether the sessions have ended, or have had their time. The caller repeats
    /// the call until then.
    pub fn stop(&mut self, cx: &mut Context, has_listener: bool) -> bool {
        let now_ms = cx.engine.core.steady_ms();
        let waited_ms = now_ms - *self.ready_to_exit_ms.get_or_insert(now_ms);

        let is_new = |client: &Client| client.lacks_session() && now_ms - client.created_ms < HANDSHAKE_MS;
        let expects_clients = has_listener
            && (cx.membership.is_replica() || !cx.engine.config().kind().runs_requests())
            && (waited_ms < ACCEPT_MS || cx.engine.clients().iter().any(|(_, client)| is_new(client)));

        let has_sessions = self.core.has_sessions() || !cx.engine.sessions().moving.is_empty();
        let is_late = waited_ms >= STOP_MS + cx.engine.sessions().grace_ms;
        !expects_clients && !has_sessions && self.reports.are_sent(cx) || is_late
    }

    /// The server does not stop after all.
    pub fn cancel_stop(&mut self) {
        self.ready_to_exit_ms = None;
        self.core.cancel_drain();
    }

    // The steps of a round.

    /// Tells local reads that the batch has applied the replication stream from the offset `start` on, and has changed these keys.
    pub fn note_stream(&mut self, membership: &Membership, start: u64, keys: impl Iterator<Item = Option<u64>>) {
        if let Some(end) = data::position(membership) {
            self.core.note_stream(start, end, keys);
        }
    }

    /// Moves sessions between the engine and the relay, and updates the relay's view from the member. The commit gate must have seen all
    /// output first, because a session takes along any output that the gate does not hold.
    #[inline]
    pub fn end_round(&mut self, cx: &mut Context) {
        self.primary.end_round(cx);
        if !self.core.is_empty() || !cx.engine.sessions().moving.is_empty() {
            self.advance(cx);
        }
        if !self.promised_trunks.is_empty() {
            self.promised_trunks.retain(|client_id| !trunks::accept(cx, *client_id));
        }
        if self.primary.sessions.has_relays() {
            self.update_notice(cx, false);
        }
    }

    fn update_notice(&mut self, cx: &Context, renews: bool) {
        self.primary.update_notice(cx, &self.run_id, self.core.notified_primary(), renews);
    }

    #[inline(never)]
    fn advance(&mut self, cx: &mut Context) {
        while let Some(id) = cx.engine.sessions_mut().relayed.next_killed() {
            self.close(cx, id);
        }
        let now_ms = cx.engine.core.steady_ms();
        let member = &*cx.membership;
        let serves = cx.membership.serving_history().is_some();
        let is_linked = member.is_linked();
        let history = member.last_known_id();
        let group = cx.membership.group();
        let reads = cx.engine.config().primary_port_reads;
        if std::mem::replace(&mut self.replicated_bytes, cx.engine.stats().repl_in) < cx.engine.stats().repl_in {
            self.core.hear_replication(now_ms);
        }
        let view_inputs = ViewInputs { serves, attempt: member.attempt(), is_linked, history, group, reads };
        let old_inputs = self.view_inputs.replace(view_inputs);
        if old_inputs != Some(view_inputs) && !self.core.settings().is_proxy {
            self.tell_links(cx, LinkEvent::Replication(is_linked.then_some(view_inputs.attempt)));

            let member = &*cx.membership;
            let place = if serves { Place::Here } else { member.primary().cloned().map_or(Place::Unknown, Place::Via) };
            let view = View { place, history: history.to_string(), is_linked, group: cx.membership.group_text() };
            self.configure(cx);
            self.core.set_view(now_ms, view);
            self.budget.hasten();
        } else if self.core.wake_ms().is_some_and(|at_ms| now_ms >= at_ms) {
            self.core.tick(now_ms);
        }
        self.run(cx);
        self.links.listen(cx, &mut self.core);
        self.run(cx);
        if cx.membership.is_about_to_stop() {
            self.core.drain(now_ms);
            self.run(cx);
        }
        self.end_sessions_if_removed(cx, now_ms);
        self.core.advance_reads(now_ms, &mut ReplicaData { engine: cx.engine, membership: cx.membership });
        self.run(cx);
        for key in std::mem::take(&mut cx.engine.sessions_mut().moving) {
            let flags = cx.engine.clients().get(key).map(|client| client.flags).unwrap_or_default();
            let stays = |conn: &ConnId| cx.connections.get(*conn).is_some_and(|conn| !conn.closes_when_sent());
            let Some(conn) = cx.conn_of(key).filter(|conn| flags.any(ClientFlags::MOVING) && stays(conn)) else {
                continue;
            };
            if flags.any(ClientFlags::BLOCKED) || cx.membership.sendable(key.0).is_some() {
                cx.engine.sessions_mut().moving.push(key);
            } else if self.removed_ms.is_some() {
                cx.engine.core.close(key);
            } else if let Some(leaving) = relayed::take_session(&mut cx.engine.core, key) {
                self.take_over(cx, key, conn, leaving);
            }
        }
        self.connect_waiting(cx);
        if self.budget.is_due(now_ms) {
            self.close_overdue(cx);
            self.keep_budget(cx);
            self.memory_bytes = self.session_ids().map(|id| self.memory_of(cx.connections, id)).sum();
        }
    }

    /// A removed server leads nobody to the primary. Its sessions end as at a stop, so they still get the replies that are under way.
    fn end_sessions_if_removed(&mut self, cx: &mut Context, now_ms: i64) {
        if !cx.membership.is_removed() {
            let was_removed = self.removed_ms.take().is_some();
            if was_removed && !cx.membership.is_about_to_stop() {
                self.core.cancel_drain();
            }
            return;
        }

        let since_ms = *self.removed_ms.get_or_insert(now_ms);
        self.core.drain(now_ms);
        self.run(cx);
        if now_ms - since_ms >= STOP_MS {
            for id in Vec::from_iter(self.session_ids()) {
                self.close(cx, id);
            }
        }
    }

    /// Applies the current options and the limits of clients, and closes the links that other relays have left open.
    pub fn each_second(&mut self, cx: &mut Context) {
        cx.connections.net_mut().send_heartbeats(net::Side::Accepting);
        cx.connections.net().outlast_missing_routes();
        self.update_notice(cx, true);
        self.tell_links(cx, LinkEvent::Second);
        if self.core.is_empty() {
            cx.connections.net_mut().receive_sparingly(false);
        } else {
            self.configure(cx);
            self.close_stalled(cx);
            self.evict_sessions(cx);
        }
        self.reports.close_overdue(cx);
    }

    fn configure(&mut self, cx: &Context) {
        self.core.configure(self.settings(cx.engine));
        self.core.note_user_removals(cx.engine.core.user_removals());
    }

    fn settings(&self, engine: &Engine) -> Settings {
        let config = engine.config();
        let login = crate::config::login(config).unwrap_or_default();
        let knows_commands = !engine.core.has_renamed_commands();
        Settings {
            group_name: config.group_name.is_set().then(|| config.group_name.to_string()),
            timeout_ms: config.primary_port_timeout.get(),
            grace_ms: engine.sessions().grace_ms,
            user: login.user,
            password: login.password,
            is_protected: config.protected_mode,
            reads_locally: config.primary_port_reads == PrimaryPortReads::Local,
            is_repeatable: knows_commands.then_some(engine::engine::is_repeatable),
            kind_of: knows_commands.then_some(engine::engine::kind_of_unanswered),
            is_proxy: config.kind() == options::Kind::Proxy,
            shorten_timeout: knows_commands.then_some(engine::engine::shorten_timeout),
            retransmits_each_second: net::can_retransmit_each_second(),
            run_id: self.run_id.clone(),
            address: (config.replica_announce_ip.get().to_owned(), crate::config::member::announced_port(config)),
        }
    }

    // The limits of clients.

    fn session_ids(&self) -> impl Iterator<Item = SessionId> {
        (0..self.sessions.len()).filter(|id| self.core.sessions().has(*id))
    }

    fn sockets(&self, id: SessionId) -> &Sockets {
        self.sessions[id].as_ref().expect("a session has its sockets")
    }

    fn memory_of(&self, connections: &Connections, id: SessionId) -> usize {
        self.core.sessions().usage(id).memory_bytes + self.sockets(id).memory_bytes(connections, self.links.conn(id))
    }

    fn close_overdue(&mut self, cx: &mut Context) {
        for id in 0..self.sessions.len() {
            if let Some(Sockets { ending: Ending::Broken(until_ms) | Ending::HalfClosed(until_ms), .. }) =
                self.sessions[id]
                && cx.engine.core.steady_ms() >= until_ms
            {
                self.close(cx, id);
            }
        }
    }

    fn close_stalled(&mut self, cx: &mut Context) {
        for id in 0..self.sessions.len() {
            let stalled = if self.core.sessions().has(id) { self.check_progress(cx, id) } else { None };
            if let Some(breach) = stalled.and_then(|stalled| stalled.breach(cx.engine.config())) {
                self.close_for(cx, id, breach);
            }
        }
    }

    /// Returns a session as stalled if its client has sent no first request, or has read nothing since the last check.
    fn check_progress(&mut self, cx: &mut Context, id: SessionId) -> Option<Stalled> {
        let (now_ms, usage, memory_bytes) =
            (cx.engine.core.steady_ms(), self.core.sessions().usage(id), self.memory_of(cx.connections, id));
        let sockets = self.sessions[id].as_mut().expect("a session has its sockets");
        let is_sending = sockets.is_sending(cx.connections);
        let has_stalled = is_sending && !sockets.outflow.poll_progress(cx.connections, sockets.client);
        if !has_stalled && !usage.is_fresh {
            sockets.progress_ms = now_ms;
            return None;
        }
        let link_end = match self.links.conn(id) {
            Some(conn) => cx.connections.net().peer_end(conn),
            None => self.core.sessions().is_closing(id).then_some(PeerEnd::Closed),
        };
        let output_bytes = usage.reply_bytes + sockets.outflow.bytes(is_sending);
        Some(Stalled { for_ms: now_ms - sockets.progress_ms, usage, output_bytes, memory_bytes, link_end })
    }

    /// Closes the largest of the sessions and the engine's clients, while together they take more than `maxmemory-clients`.
    fn evict_sessions(&mut self, cx: &mut Context) {
        let Some(limit) = cx.engine.client_memory().limit else { return };
        let size_of = |id| {
            let sockets = self.sockets(id);
            self.memory_of(cx.connections, id) + sockets.outflow.shared_bytes(sockets.is_sending(cx.connections))
        };
        let mut sessions: Vec<(usize, SessionId)> = self.session_ids().map(|id| (size_of(id), id)).collect();
        let mut total: usize = sessions.iter().map(|(bytes, _)| bytes).sum();
        sessions.retain(|(_, id)| !self.core.sessions().usage(*id).is_protected);
        sessions.sort_unstable();
        while total + cx.engine.client_memory().total() >= limit {
            let client = cx.engine.clients().largest_evictable();
            let client_bytes = client.map_or(0, |key| cx.engine.clients()[key].counted_bytes);
            match (sessions.pop_if(|(bytes, _)| *bytes > client_bytes), client) {
                (Some((bytes, id)), _) => {
                    total -= bytes;
                    self.close_for(cx, id, Breach::MaxMemoryClients);
                }
                (None, Some(key)) => dispatch::evict_client(cx, key),
                (None, None) => return,
            }
        }
    }

    fn close_for(&mut self, cx: &mut Context, id: SessionId, breach: Breach) {
        if !self.core.sessions().has(id) {
            return;
        }
        let address = cx.connections.addresses(self.sockets(id).client).0;
        let relay = name_in_log(cx);
        match breach {
            Breach::OutputLimit => {
                log!(Warning, "{relay} closes {address}: {breach}");
                cx.engine.stats_mut().output_limit_closes += 1;
            }
            Breach::MaxMemory | Breach::MaxMemoryClients | Breach::Budget => {
                log!(Notice, "{relay} closes {address}: {breach}");
                cx.engine.stats_mut().evicted_clients += 1;
            }
            Breach::Timeout | Breach::NotLoggedIn | Breach::ClosedByPrimary => {
                log!(Verbose, "{relay} closes {address}: {breach}");
            }
        }
        self.close(cx, id);
    }

    // Between the engine and the relay.

    fn take_over(&mut self, cx: &mut Context, key: ClientKey, conn: ConnId, leaving: Leaving) {
        let Leaving { token, drops_scripts, origin, mut replay, framer } = leaving;
        let now_ms = cx.engine.core.steady_ms();
        let client = &mut cx.engine.clients_mut()[key];
        if let Some(mut framer) = framer {
            let Some(socket) = cx.connections.get_mut(conn) else { return };
            framer.note_executed(client.traffic.received_bytes - socket.input_len() as u64);
            framer.finish(&mut client.out, &token, drops_scripts, &replay);
            socket.old_output = client.out.buf.len();
            client.flags.set(ClientFlags::CLOSE_AFTER_REPLY, true);
            self.reports.add(now_ms, conn);
            return cx.connections.touch(conn);
        }
        let (address, (outflow, replies)) = (client.addr.clone(), Outflow::take_over(client));
        let (id, is_encrypted) = (conn.index(), client.flags.any(ClientFlags::TLS));
        let relayed = Relayed { addr: address.clone(), laddr: client.laddr.clone(), created_ms: client.created_ms };
        let connected_ms = if origin == relay::Origin::Moved { client.created_ms } else { now_ms };
        cx.engine.sessions_mut().relayed.add(id, relayed);
        replay.extend_from_slice(&cx.connections.detach_client(conn, Peer::Relayed));
        cx.forget(key);
        if self.sessions.len() <= id {
            self.sessions.resize_with(id + 1, || None);
        }
        self.sessions[id] = Some(Sockets {
            client: conn,
            is_encrypted,
            outflow,
            progress_ms: now_ms,
            sent_ms: now_ms,
            ending: Ending::Open,
        });
        self.configure(cx);
        let arrival = Arrival {
            is_local: is_local_client(&address),
            address,
            connected_ms,
            origin,
            token,
            requests: replay,
            replies,
        };
        self.core.add(now_ms, id, arrival);
        self.run(cx);
        self.poll_session(cx, id);
    }

    fn run_here(&mut self, cx: &mut Context, id: SessionId, address: String, token: &SessionToken, io: [Vec<u8>; 2]) {
        let ([requests, replies], Some(sockets)) = (io, self.sessions[id].take()) else { return };
        let (conn, is_sending) = (sockets.client, sockets.is_sending(cx.connections));
        if self.forget(cx, id).is_none() {
            // `CLIENT KILL` has killed the session in this round.
            return cx.discard(conn);
        }
        let engine = &mut *cx.engine;
        let fd = cx.connections.net().fd(conn).map_or(-1, |fd| fd.as_raw_fd());
        let key = engine.core.add_client(address, cx.connections.addresses(conn).1, fd);
        engine.clients_mut()[key].flags.set(ClientFlags::TLS, sockets.is_encrypted);
        let client = &mut engine.clients_mut()[key];
        sockets.outflow.hand_back(client, replies, is_sending);
        if let Some(socket) = cx.connections.get_mut(conn) {
            (socket.peer, socket.old_output) = (Peer::Client, client.out.buf.len());
        }
        client.takes_shared = true;
        (client.traffic.query_bytes, client.traffic.query_capacity) = (requests.len(), requests.capacity());
        cx.connections.attach_client(conn, key.0, requests);
        cx.connections.set_reading(conn, true);
        cx.connections.touch(conn);
        engine.core.begin(key);
        let now_ms = engine.core.steady_ms();
        let resumed = self.primary.sessions.resume_own(now_ms, token, &mut SessionHost::new(engine, cx.membership));
        engine.core.end();
        engine.core.count_client_memory(key);
        if let Err(unfit) = resumed {
            log!(Verbose, "primary-port closes {}: {unfit}", engine.clients()[key].addr);
            engine.clients_mut().close_after_reply(key);
        } else if engine.store().is_replica {
            // The relay's view dates from the end of the last round, and this server has become a replica since.
            relayed::move_sessions(&mut engine.core, &engine.workers, cx.membership.history().id.as_str());
        }
    }

    /// A session has left the core. Returns the engine's record of the session, unless `CLIENT KILL` has killed it.
    fn forget(&mut self, cx: &mut Context, id: SessionId) -> Option<Relayed> {
        if !self.core.has_sessions() {
            // Reset the figure now, because without sessions no further round may measure it.
            self.memory_bytes = 0;
        }
        cx.engine.sessions_mut().relayed.remove(id)
    }

    // What happens on the sockets.

    /// What a connection is to the relay. `None` for a trunk, and for a connection that is gone.
    fn side_of(&self, cx: &Context, conn: ConnId) -> Option<Side> {
        match cx.connections.get(conn)?.peer {
            Peer::Relayed => Some(Side::Client(conn.index())),
            Peer::Relay => Some(Side::Link(self.links.owner(conn))),
            Peer::Client | Peer::Replica | Peer::Primary | Peer::Watched | Peer::Voter | Peer::Node | Peer::Trunk => {
                None
            }
        }
    }

    /// Whether there are events, and each only moves bytes of a relayed session or of a link for such sessions.
    #[inline]
    pub fn owns_all(&self, events: &[net::Event], connections: &Connections) -> bool {
        let is_own = |event: &net::Event| {
            let (net::Event::Data { conn, .. } | net::Event::Sent { conn, .. }) = event else { return false };
            connections.get(*conn).is_some_and(|conn| matches!(conn.peer, Peer::Relayed | Peer::Relay))
        };
        !self.core.is_empty() && !events.is_empty() && events.iter().all(is_own)
    }

    /// Bytes have come from either side.
    pub fn received(&mut self, cx: &mut Context, conn: ConnId, slot: DataSlot) {
        let bytes = cx.connections.net().data(slot);
        self.budget.note_arrival(bytes.len());
        let (link, event) = match self.side_of(cx, conn) {
            Some(Side::Client(id)) => {
                // A client may write a whole pipeline before it reads.
                if let Some(sockets) = &mut self.sessions[id] {
                    sockets.progress_ms = cx.engine.core.steady_ms();
                }
                (LinkId::Session(id), Event::FromClient(bytes))
            }
            Some(Side::Link(link)) => (link, Event::FromPrimary(bytes)),
            None => {
                self.links.handle(cx, LinkEvent::TrunkReceived(conn, bytes));
                self.links.run(cx, &mut self.core);
                return self.continue_woken(cx);
            }
        };

        self.core.handle_link(cx.engine.core.steady_ms(), link, event);
        self.run(cx);
        self.poll_link(cx, link);

        if let Some(primary) = self.core.primary_heard_over(link).cloned() {
            self.tell_links(cx, LinkEvent::ContactHeard(&primary));
            self.run(cx);
        }
    }

    /// The kernel has taken a buffer for either side.
    pub fn sent(&mut self, cx: &mut Context, conn: ConnId) {
        match self.side_of(cx, conn) {
            Some(Side::Client(id)) => self.poll_session(cx, id),
            Some(Side::Link(link)) => self.poll_link(cx, link),
            None => cx.connections.net_mut().note_sent_before_trunk(conn),
        }
    }

    /// A link is made, or could not be.
    pub fn connected(&mut self, cx: &mut Context, conn: ConnId, result: io::Result<()>) {
        match (self.side_of(cx, conn), result) {
            (_, Err(error)) => self.lost(cx, conn, Some(error)),
            (None, Ok(())) => self.tell_links(cx, LinkEvent::TrunkConnected(conn)),
            (Some(Side::Link(link)), Ok(())) if self.links.core.is_connecting(link) => {
                self.tell_links(cx, LinkEvent::Connected(link));
                self.report(cx, link, Event::Connected);
            }
            (Some(Side::Link(_) | Side::Client(_)), Ok(())) => {}
        }
    }

    /// The peer on either side has closed its connection, or that broke.
    pub fn lost(&mut self, cx: &mut Context, conn: ConnId, error: Option<io::Error>) {
        match (self.side_of(cx, conn), error) {
            (None, error) if cx.connections.get(conn).is_some_and(|conn| conn.peer == Peer::Trunk) => {
                if let Some(error) = error.as_ref().filter(|error| error.kind() == io::ErrorKind::InvalidData) {
                    let peer = cx.connections.addresses(conn).0;
                    log!(Warning, "{} drops its trunk with {peer}: {error}", name_in_log(cx));
                }
                self.tell_links(cx, LinkEvent::TrunkLost(conn, cause_of(error)));
                self.continue_woken(cx);
            }
            (None, _) => {}
            (Some(Side::Client(id)), error) => self.client_left(cx, id, error.is_some()),
            (Some(Side::Link(link)), error) => {
                let has_lost_trunk = cx.connections.net().has_lost_trunk(conn);
                self.tell_links(cx, LinkEvent::Disconnect(link));

                let why = cause_of(error);
                self.report(cx, link, if has_lost_trunk { Event::TrunkLost(&why) } else { Event::LinkLost(&why) });
            }
        }
    }

    /// A client that closes without reading causes a reset, and over TLS it always has a session ticket to read. Its
    /// requests run all the same, as on the primary.
    fn client_left(&mut self, cx: &mut Context, id: SessionId, is_broken: bool) {
        let sockets = self.sessions[id].as_mut().expect("a session has its sockets");
        match sockets.ending {
            Ending::Open if is_broken => sockets.ending = Ending::Broken(cx.engine.core.steady_ms() + LAST_REQUESTS_MS),
            Ending::Open | Ending::Broken(_) => {}
            Ending::HalfClosed(_) => return self.close(cx, id),
        }

        self.report(cx, LinkId::Session(id), Event::ClientEnded);
    }

    /// A name has been resolved.
    pub fn resolved(&mut self, cx: &mut Context, resolved: Resolved) {
        let target = self.links.names.resolved(cx.engine.core.steady_ms(), resolved);
        self.tell_links(cx, LinkEvent::Resolved(target));
        self.continue_woken(cx);
    }

    fn continue_woken(&mut self, cx: &mut Context) {
        while let Some(woken) = self.links.core.next_woken() {
            match woken {
                Woken::Retry(link, target) => self.connect_again(cx, link, target),
                Woken::Failed(link, failure) => self.report(cx, link, failure.event()),
            }
        }
    }

    fn report(&mut self, cx: &mut Context, link: LinkId, event: Event) {
        self.core.handle_link(cx.engine.core.steady_ms(), link, event);
        self.run(cx);
        self.poll_link(cx, link);
    }

    // The actions of the relay's core.

    #[inline]
    fn run(&mut self, cx: &mut Context) {
        self.run_actions(cx);
        // Only now, because a later action may have given the link up.
        while let Some(link) = self.links.core.next_opened() {
            self.core.handle_link(cx.engine.core.steady_ms(), link, Event::Connected);
            self.poll_link(cx, link);
            self.run_actions(cx);
        }
    }

    #[inline]
    fn run_actions(&mut self, cx: &mut Context) {
        while let Some(action) = self.core.poll() {
            match action {
                Action::Connect(link, target) => {
                    self.tell_links(cx, LinkEvent::Connect(link, target));
                    if matches!(link, LinkId::Contact | LinkId::Session(_)) {
                        // A slow command may come in the stream before the first handshake has ended, or right after it.
                        self.update_notice(cx, false);
                    }
                }
                Action::Abort(id) => self.tell_links(cx, LinkEvent::Abort(id)),
                Action::Bypass(id) => self.tell_links(cx, LinkEvent::Bypass(id)),
                Action::BeatTrunks => cx.connections.net_mut().send_heartbeats(net::Side::Opening),
                Action::Avoid(id) => self.tell_links(cx, LinkEvent::Avoid(id)),
                Action::Disconnect(link) => self.tell_links(cx, LinkEvent::Disconnect(link)),
                Action::Poll(link) => self.poll_link(cx, link),
                Action::RunHere { id, address, token, requests, replies } => {
                    self.run_here(cx, id, address, &token, [requests, replies]);
                }
                Action::AskHere(id, question) => {
                    let answer = self.primary.resolve_own(cx, &question.0, &question.1);
                    self.core.resolve_here(cx.engine.core.steady_ms(), id, answer);
                }
                Action::Found((host, port), epoch) => {
                    log!(Notice, "The primary is {}:{port}, in epoch {epoch}", base::text::as_word(&host));
                    self.tell_links(cx, LinkEvent::Replication(Some(epoch)));
                }
                Action::Learned(machines) => self.files.as_ref().expect("it is a proxy").store_machines(&machines),
                Action::Served(epochs) => self.files.as_ref().expect("it is a proxy").store_epochs(&epochs),
                Action::Reach(machine, failure) => log_reach(&machine, failure),
                Action::Warn(why) if self.core.settings().is_proxy => {
                    log!(Warning, "The proxy finds no primary: {why}")
                }
                Action::Warn(why) => log!(Warning, "primary-port closes clients, since it finds no primary: {why}"),
                Action::Lapse((host, port), links) => {
                    let host = base::text::as_word(&host);
                    log!(
                        Warning,
                        "{}: the contact with the primary {host}:{port} has lapsed, so {links} links are dropped",
                        name_in_log(cx)
                    );
                }
                Action::Moving(count) => log!(
                    Warning,
                    "The proxy: a trunk is silent although the primary answers, so {count} clients move to a new one"
                ),
                Action::LeftInDoubt(text) => log!(
                    Warning,
                    "{}: {text}. If its library has timed out and resends the write, that runs twice. Raise the library's timeout to 15 s",
                    name_in_log(cx)
                ),
                Action::Note(text) => log!(Verbose, "{} closes {text}", name_in_log(cx)),
            }
        }
    }

    /// Opens the links whose turn has come.
    fn connect_waiting(&mut self, cx: &mut Context) {
        while let Some((link, target)) = self.links.core.next_turn() {
            self.connect_again(cx, link, target);
        }
    }

    fn connect_again(&mut self, cx: &mut Context, link: LinkId, target: HostPort) {
        self.tell_links(cx, LinkEvent::Connect(link, target));
        self.run(cx);
    }

    fn tell_links(&mut self, cx: &mut Context, event: LinkEvent<ConnId>) {
        self.links.handle(cx, event);
        self.links.run(cx, &mut self.core);
    }

    /// Closes a session whose replies have left.
    fn close_in_order(&mut self, cx: &mut Context, id: SessionId) {
        if !self.core.is_draining() {
            return self.close(cx, id);
        }

        let sockets = self.sessions[id].as_mut().expect("a session has its sockets");
        sockets.ending = Ending::HalfClosed(cx.engine.core.steady_ms() + HALF_CLOSED_MS);
        cx.connections.net_mut().send_close_notify(sockets.client);
        cx.connections.shut_output(sockets.client);
        cx.connections.set_reading(sockets.client, true);
    }

    fn close(&mut self, cx: &mut Context, id: SessionId) {
        self.tell_links(cx, LinkEvent::Disconnect(LinkId::Session(id)));
        if let Some(sockets) = self.sessions[id].take() {
            cx.discard(sockets.client);
        }
        self.core.handle(cx.engine.core.steady_ms(), id, Event::ClientGone);
        self.forget(cx, id);
        self.run(cx);
    }

    #[inline]
    fn poll_link(&mut self, cx: &mut Context, link: LinkId) {
        match link {
            LinkId::Session(id) => self.poll_session(cx, id),
            LinkId::Questions | LinkId::Contact | LinkId::Watch(_) => self.send_own_output(cx, link),
        }
    }

    /// Sends what waits for one of the links without a client.
    fn send_own_output(&mut self, cx: &mut Context, id: LinkId) {
        let has_output = self.core.has_output(id);
        let (Some(link), true) = (self.links.core.conn(id), has_output) else { return };
        match cx.connections.get_mut(link).filter(|conn| !conn.is_sending()) {
            Some(conn) => {
                let mut output = conn.take_spare();
                self.core.take_output(id, &mut output);
                cx.connections.send(link, output, QUIETLY);
            }
            None => cx.connections.net_mut().want_completions(),
        }
    }

    /// Sends what waits on either side, and reads a side only while the other one keeps up.
    fn poll_session(&mut self, cx: &mut Context, id: SessionId) {
        if !self.core.sessions().has(id) {
            return;
        }
        let Some(sockets) = self.sessions[id].as_mut() else { return };
        match sockets.ending {
            Ending::Open => {}
            Ending::Broken(_) => return self.forward_last_requests(cx, id),
            Ending::HalfClosed(_) => return,
        }

        let data = ReplicaData { engine: cx.engine, membership: cx.membership };
        self.core.classify_requests(data.engine.core.steady_ms(), id, &data);

        let connections = &mut *cx.connections;
        let client = sockets.client;
        if sockets.outflow.has_inherited_replies() && !sockets.is_sending(connections) {
            sockets.outflow.send_inherited_replies(connections, client);
        }
        if self.core.sessions().has_replies(id)
            && let Some(conn) = connections.get_mut(client).filter(|conn| !conn.is_sending())
        {
            let replies = self.core.sessions_mut().take_replies(id, conn.take_spare());
            // The last reply leaves together with the end of the connection, so that the client sends no further request.
            let more = self.core.is_draining() && self.core.sessions().is_closing(id);
            sockets.outflow.send(connections, client, replies, SendFlags { more, ..QUIETLY });
            sockets.sent_ms = cx.engine.core.steady_ms();
        }

        let mut awaits_send = self.core.sessions().has_replies(id) || sockets.outflow.has_inherited_replies();
        if self.core.sessions().is_closing(id) {
            if !awaits_send && !sockets.is_sending(connections) {
                return self.close_in_order(cx, id);
            }
            awaits_send = true;
        }

        awaits_send |= self.forward(connections, id);
        connections.set_reading(client, self.core.sessions().wants_input(id).0);
        if awaits_send {
            connections.net_mut().want_completions();
        }
    }

    /// Sends a session's requests over its link, if it has one. Returns whether more waits for the end of a send.
    #[inline]
    fn forward(&mut self, connections: &mut Connections, id: SessionId) -> bool {
        let Some(link) = self.links.conn(id) else { return false };
        if self.core.sessions().has_requests(id)
            && let Some(conn) = connections.get_mut(link).filter(|conn| !conn.is_sending())
        {
            let mut requests = conn.take_spare();
            self.core.sessions_mut().take_requests(id, &mut requests);
            connections.send(link, requests, QUIETLY);
        }

        let awaits_shutdown = self.core.sessions().is_drained(id) && !self.links.shut_output(connections, id);
        connections.set_reading(link, self.core.sessions().wants_input(id).1);
        awaits_shutdown || self.core.sessions().has_requests(id)
    }

    /// Polls the session of a client that is gone. It ends as soon as possible, so that no job is handed to it.
    #[cold]
    fn forward_last_requests(&mut self, cx: &mut Context, id: SessionId) {
        self.core.sessions_mut().take_replies(id, Vec::new());
        self.forward(cx.connections, id);

        let link = self.links.conn(id).and_then(|link| cx.connections.get(link));
        if self.core.sessions().holds_requests(id) || link.is_some_and(Conn::is_sending) {
            cx.connections.net_mut().want_completions();
        } else {
            self.close(cx, id);
        }
    }
}

fn log_reach((host, port): &HostPort, failure: Option<String>) {
    let host = base::text::as_word(host);
    match failure {
        Some(why) => log!(
            Warning,
            "The proxy cannot reach {host}:{port}: {why}. If that server runs and does not answer, check the firewall: \
             this proxy's clients would have no service while it is the primary"
        ),
        None => log!(Notice, "The proxy reaches {host}:{port} again"),
    }
}

fn name_in_log(cx: &Context) -> &'static str {
    cx.engine.config().kind().relay_name()
}

/// Why a connection to a primary has ended.
fn cause_of(error: Option<io::Error>) -> String {
    error.map_or("it has closed the connection".into(), |error| error.to_string())
}
