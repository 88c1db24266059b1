//! The event loop: one thread that owns the data.
//!
//! ```text
//!  poll ─► events ─► parse all requests of all ready connections   (in place, into `batch`)
//!   ▲                  │
//!   │                  ▼  by windows of WINDOW requests
//!   │               prefetch the keys' paths ─► run them one after another
//!   │                  │
//!   │                  ▼
//!   │               effects ─► replication log ─► append-only file, replicas
//!   │               replies ─► one send per connection
//!   └───────────────── timers: expiry, time-outs, saving, heartbeats
//! ```

use crate::EventLoop;
use crate::drivers::replication::replica_id;
use crate::io::batch::{Part, Request};
use crate::io::conn::Peer;
use crate::os::freer::Size;
use crate::os::log::log;
use engine::client::{ClientFlags, ClientKey};
use engine::engine::{Flow, Order};
use engine::pause::Holder;
use keyspace::{End, Intents};
use net::{ConnId, DataSlot, Event};
use resp::{Args, Limits, Status};
use std::time::Duration;

/// Requests whose keys are prefetched together.
const WINDOW: usize = 64;
/// Requests that one connection brings to a batch; what it has sent beyond them is left for the next round.
const PART_REQUESTS_MAX: usize = 4096;
/// Input of a client above which it is no longer read while it waits, or while whole requests are left for the next round.
const INPUT_PAUSE_BYTES: usize = 1 << 20;
/// Input above which the requests of a client whose output is full no longer wait. Many clients send a whole pipeline before they read the
/// first reply; they must not wait for us while we wait for them.
const INPUT_HELD_BYTES: usize = 256 << 20;
/// A buffer larger than this is given back to the allocator after use.
pub const SPARE_BYTES_MAX: usize = 256 << 10;

impl EventLoop {
    /// Runs until the server is told to stop.
    pub fn run(&mut self) -> std::process::ExitCode {
        let mut events = Vec::new();
        loop {
            let timeout = self.timeout();
            crate::os::process::round();
            if let Err(error) = self.net.poll(timeout, &mut events) {
                log!(Warning, "Polling the sockets failed, the server stops: {error}");
                return std::process::ExitCode::FAILURE;
            }
            self.engine.set_clocks(crate::os::clock::unix_us(), crate::os::clock::steady_ms());
            if self.services.node.wake(self.engine.steady_ms) {
                self.services.reflect(&mut self.engine);
            }
            self.take_events(&mut events);
            self.begin_loading();
            if self.exit.is_some() {
                // The data is saved: what came with the order to stop is neither run nor answered.
                self.batch.clear();
            }
            // What has come in is counted before it is run: afterwards it would be gone.
            self.evict_clients();
            let commands = self.engine.stats.commands_total;
            self.run_batch();
            self.engine.go_on_with_script(&mut self.services);
            if !self.held_notes.is_empty() && !self.engine.has_script_aside() {
                self.take_notes();
            }
            // CONFIG RESETSTAT may have set the counter back.
            let commands = self.engine.stats.commands_total.saturating_sub(commands);
            // The engine looks at the clock after each command, so this look costs nothing.
            let ran_ns = if commands > 0 { self.engine.tick_ns - self.engine.time_set_ns } else { 0 };
            let began_ns = self.engine.time_set_ns;
            self.end_round();
            if !self.leaving.is_empty() {
                self.close_leaving();
            }
            self.run_timers();
            let now_ns = crate::os::clock::monotonic_ns();
            let rounds = &mut self.engine.stats.rounds;
            rounds.count += 1;
            rounds.durations.add(now_ns.saturating_sub(began_ns));
            rounds.longest_ns = rounds.longest_ns.max(now_ns.saturating_sub(began_ns));
            rounds.command_ns += ran_ns;
            rounds.commands_max = rounds.commands_max.max(commands);
            if let Some(code) = self.exit {
                return code;
            }
        }
    }

    /// How long the loop may sleep.
    fn timeout(&self) -> Option<Duration> {
        if !self.resumed.is_empty() || self.engine.script_runs() {
            return Some(Duration::ZERO);
        }
        let now = crate::os::clock::steady_ms();
        let mut next = self.next_tick_ms;
        if let Some(at) = self.engine.blocking.next_deadline_ms() {
            next = next.min(at);
        }
        if self.services.braked {
            next = next.min(self.services.node.backpressure_ends_ms());
        }
        if let Some(driver) = &self.services.sentinel {
            next = next.min(now + driver.wakes_in_ms());
        }
        let timeout = Duration::from_millis((next - now).clamp(0, 1000) as u64);
        let held_ns = self
            .services
            .node
            .held_ns(self.engine.tick_ns)
            .into_iter()
            .chain(self.services.appending.gathers_ns())
            .min();
        Some(held_ns.map_or(timeout, |held| timeout.min(Duration::from_nanos(held))))
    }

    fn take_events(&mut self, events: &mut Vec<Event>) {
        self.batch.clear();
        for conn in std::mem::take(&mut self.resumed) {
            self.parse(conn, None);
        }
        for event in events.drain(..) {
            match event {
                Event::Data { conn, slot } => self.received(conn, slot),
                Event::Sent { conn, buf } => self.sent(conn, buf),
                Event::Accepted { listener, conn } => self.accepted(listener, conn),
                Event::AcceptFailed { error, .. } => log!(Warning, "Accepting a client connection failed: {error}"),
                Event::Connected { conn, result } => match self.conns.get(conn).map(|c| c.peer) {
                    Some(Peer::Watched) => self.watched_connected(conn, result),
                    _ => self.link_connected(conn, result),
                },
                Event::Eof { conn } => self.leaves(conn, None),
                Event::Error { conn, error } => self.leaves(conn, Some(error)),
                Event::Woken => self.take_notes(),
                Event::Handshake(handshake) => self.run_handshake(handshake),
                Event::Secured { conn } => self.secured(conn),
            }
        }
    }

    fn received(&mut self, id: ConnId, slot: DataSlot) {
        let len = self.net.data(slot).len();
        let Some(conn) = self.conns.get_mut(id) else { return };
        if conn.peer == Peer::Primary && conn.client.is_none() {
            self.link_received(id, slot);
            return;
        }
        if conn.peer == Peer::Watched {
            self.watched_received(id, slot);
            return;
        }
        let Some(key) = conn.client else { return };
        let Some(client) = self.engine.clients.get_mut(key) else { return };
        client.traffic.received_bytes += len as u64;
        self.engine.stats.reads += 1;
        match conn.peer {
            Peer::Client | Peer::Replica | Peer::Watched => self.engine.stats.net_in += len as u64,
            Peer::Primary => {
                self.engine.stats.repl_in += len as u64;
                self.services.node.heard(self.engine.steady_ms);
            }
        }
        if conn.in_batch {
            // A second buffer of a connection in one round waits for the first one's requests.
            self.late.push((id, slot));
            return;
        }
        if !conn.input.is_empty() {
            conn.input.extend_towards(conn.parser.bytes_wanted(), self.net.data(slot));
            self.parse(id, None);
        } else {
            self.parse(id, Some(slot));
        }
    }

    /// Parses what a connection has sent, into the batch.
    fn parse(&mut self, id: ConnId, slot: Option<DataSlot>) {
        let Some(conn) = self.conns.get_mut(id) else { return };
        let Some(key) = conn.client else { return };
        let input_max = self.engine.config.client_query_buffer_limit.get();
        if slot.is_none() && conn.peer != Peer::Primary && conn.input.len() as i64 > input_max {
            self.close_for_input(id);
            return;
        }
        let Some(client) = self.engine.clients.get(key) else { return };
        let waits = client
            .flags
            .any(ClientFlags::BLOCKED | ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY | ClientFlags::POSTPONED);
        if waits || conn.held {
            // Only who is read is known to have gone, and what such a client is served with would be lost.
            let is_served = client.authenticated && client.flags.any(ClientFlags::BLOCKED);
            let input_max = if waits && !is_served { INPUT_PAUSE_BYTES } else { INPUT_HELD_BYTES };
            if let Some(slot) = slot {
                conn.input.extend_from_slice(self.net.data(slot));
            }
            self.note_input(id);
            let Some(conn) = self.conns.get_mut(id) else { return };
            if conn.input.len() <= input_max {
                return;
            }
            if !waits {
                conn.runs_on = true;
                self.resume(id);
            } else if !conn.paused {
                conn.paused = true;
                self.net.pause(id);
            }
            return;
        }
        // What our primary has taken we take, too; a request as a whole can't be longer.
        let bulk_bytes_max = match conn.peer {
            Peer::Primary => i64::from(u32::MAX),
            Peer::Client | Peer::Replica | Peer::Watched => self.engine.config.proto_max_bulk_len.get(),
        };
        let limits = Limits { bulk_bytes_max, authenticated: client.authenticated };
        let bytes: &[u8] = match slot {
            Some(slot) => self.net.data(slot),
            None => &conn.input,
        };
        let batch = &mut self.batch;
        let (first, part) = (batch.requests.len(), batch.parts.len());
        let (mut at, mut error) = (0, None);
        let (mut more, mut is_alive) = (false, false);
        while at < bytes.len() {
            if batch.requests.len() - first == PART_REQUESTS_MAX {
                more = true;
                break;
            }
            let spans_start = batch.spans.len();
            let (owned, start, end, len) = match conn.parser.parse(&bytes[at..], limits, &mut batch.spans) {
                Ok(Status::Complete { len }) => (None, at, at + len, len),
                Ok(Status::Inline { len, request }) => {
                    let end = request.len();
                    batch.owned.push(request);
                    (Some(batch.owned.len() as u32 - 1), 0, end, len)
                }
                Ok(Status::Empty { len }) => {
                    is_alive = true;
                    at += len;
                    continue;
                }
                Ok(Status::Incomplete) => break,
                Err(e) => {
                    error = Some(e);
                    break;
                }
            };
            at += len;
            let spans = (spans_start as u32, batch.spans.len() as u32);
            let mut request = Request { part, owned, start, end, next: at, spans, command: None };
            let args = batch.args(bytes, &request);
            request.command = self.engine.find_plain(&args);
            let hash = request.first_key(&args).map_or(0, keyspace::hash);
            batch.requests.push(request);
            batch.hashes.push(hash);
        }
        let requests = first..batch.requests.len();
        if is_alive
            && conn.peer == Peer::Replica
            && let Some(replica) = conn.client.and_then(|key| replica_id(&self.engine, key))
        {
            // It is loading the data that it was sent.
            self.services.node.hear_replica(self.engine.steady_ms, replica);
        }
        conn.in_batch = true;
        batch.parts.push(Part { conn: id, slot, consumed: at, cut: false, more, requests, error });
        if slot.is_none() && self.engine.client_memory.is_watched() {
            self.note_input(id);
        }
    }

    /// Runs the batch and keeps what is left of each connection's bytes.
    fn run_batch(&mut self) {
        let total = self.batch.requests.len();
        if self.engine.client_memory.is_watched() {
            self.engine.uncounted_bytes += self.batch.measure(&self.net);
        }
        let mut next = 0;
        let mut open = None;
        while next < total {
            let window_end = (next + WINDOW).min(total);
            if window_end - next > 1 {
                self.prefetch(next..window_end);
            }
            while next < window_end {
                let part = self.batch.requests[next].part;
                if open != Some(part) {
                    if open.take().is_some() {
                        self.engine.end();
                    }
                    let client = self.client_of(part);
                    if let Some(key) = client {
                        self.engine.begin(key);
                        open = Some(part);
                    }
                }
                let end = self.batch.parts[part].requests.end.min(window_end);
                if open.is_some() && !self.batch.parts[part].cut {
                    self.run_part(part, next..end);
                }
                next = end;
            }
        }
        if open.is_some() {
            self.engine.end();
        }
        self.keep_rests();
    }

    /// The client of a part, if it is still there.
    fn client_of(&self, part: usize) -> Option<ClientKey> {
        let key = self.conns.get(self.batch.parts[part].conn)?.client?;
        self.engine.clients.get(key).map(|_| key)
    }

    /// Brings what some requests will need into the cache.
    fn prefetch(&self, requests: std::ops::Range<usize>) {
        let db = self.client_of(self.batch.requests[requests.start].part).map_or(0, |key| self.engine.clients[key].db);
        let window = Window { server: self, first: requests.start };
        self.engine.store.keyspace.db(db).prefetch(&self.batch.hashes[requests], &window);
    }

    /// Runs some requests of one part, whose client is the running one, as far as they can be run now.
    fn run_part(&mut self, part_index: usize, requests: std::ops::Range<usize>) {
        let output_pause = self.output_pause();
        let EventLoop { net, conns, engine, services, batch, postponed, .. } = self;
        let part = &batch.parts[part_index];
        let (Some(bytes), Some(conn)) = (bytes_of(net, conns, part), conns.get(part.conn)) else { return };
        let from_primary = conn.peer == Peer::Primary;
        let output_pause = if conn.runs_on { usize::MAX } else { output_pause };
        for i in requests {
            let request = &batch.requests[i];
            let args = batch.args(bytes, request);
            if let Some(name) = request.first_key(&args) {
                engine.store.hint(name, batch.hashes[i]);
            }
            let flow = engine.execute(services, request.command, &args);
            engine.store.clear_hint();
            // What was not run is not ours yet: it is asked for again, or comes when the pause is over.
            if from_primary && !matches!(flow, Flow::Dropped | Flow::Postponed) {
                services.applied(engine, engine.current, args.raw());
            }
            let consumed = match flow {
                Flow::Done if engine.out.buf.len() < output_pause => continue,
                Flow::Done | Flow::Blocked => request.next,
                Flow::Postponed => {
                    engine.client().flags.set(ClientFlags::POSTPONED, true);
                    postponed.push(part.conn);
                    if i > part.requests.start { batch.requests[i - 1].next } else { 0 }
                }
                Flow::Close | Flow::Dropped => usize::MAX,
            };
            let part = &mut batch.parts[part_index];
            part.consumed = consumed;
            part.cut = true;
            return;
        }
    }

    /// After a batch: bytes that were not run are kept with their connections, protocol errors
    /// are answered, replies are marked to be sent.
    fn keep_rests(&mut self) {
        let output_pause = self.output_pause();
        let parts = std::mem::take(&mut self.batch.parts);
        for part in &parts {
            let id = part.conn;
            let Some(conn) = self.conns.get_mut(id) else { continue };
            conn.in_batch = false;
            let from_primary = conn.peer == Peer::Primary;
            if part.cut {
                conn.parser = resp::RequestParser::default();
            }
            match part.slot {
                Some(slot) => {
                    let bytes = self.net.data(slot);
                    if part.consumed < bytes.len() {
                        conn.input.extend_towards(conn.parser.bytes_wanted(), &bytes[part.consumed..]);
                    }
                }
                None => conn.input.consume(part.consumed),
            }
            conn.runs_on &= !conn.input.is_empty();
            let Some(key) = conn.client else { continue };
            let input = conn.input.len();
            if let Some(client) = self.engine.clients.get_mut(key) {
                // A part of a request is a sign of life as well.
                client.active_ms = self.engine.steady_ms;
                client.traffic.argument_bytes = conn.parser.bytes_done().min(input);
                client.traffic.query_bytes = input - client.traffic.argument_bytes;
                client.traffic.query_capacity = conn.input.capacity();
                if !client.flags.any(ClientFlags::BLOCKED)
                    && part.cut
                    && !client.flags.any(ClientFlags::POSTPONED)
                    && part.consumed != usize::MAX
                {
                    // Its output is full: it goes on when that has been sent.
                    if client.out.buf.len() >= output_pause {
                        conn.held = true;
                    }
                }
                if !client.out.buf.is_empty() {
                    self.touch(id);
                } else {
                    self.engine.count_client_memory(key);
                }
            }
            self.pace_input(id, part);
            if let Some(error) = &part.error {
                if !part.cut {
                    self.protocol_error(id, error);
                }
            } else if !from_primary && input as i64 > self.engine.config.client_query_buffer_limit.get() {
                self.close_for_input(id);
            }
        }
        self.batch.parts = parts;
        for (id, second) in std::mem::take(&mut self.late) {
            if let Some(conn) = self.conns.get_mut(id) {
                conn.input.extend_towards(conn.parser.bytes_wanted(), self.net.data(second));
                if !self.resumed.contains(&id) {
                    self.resumed.push(id);
                }
                self.note_input(id);
            }
        }
    }

    /// Requests that the next rounds will run are not read faster than that. A request that has not come whole is read on, and so is a
    /// client whose output is full: it may write all of its pipeline before it reads.
    fn pace_input(&mut self, id: ConnId, part: &Part) {
        let Some(conn) = self.conns.get_mut(id) else { return };
        if part.more && !part.cut {
            if !self.resumed.contains(&id) {
                self.resumed.push(id);
            }
            if conn.input.len() > INPUT_PAUSE_BYTES && !conn.paused {
                conn.paused = true;
                self.net.pause(id);
            }
        } else if conn.paused && (conn.held || !part.cut) {
            conn.paused = false;
            self.net.recv(id);
        }
    }

    fn close_for_input(&mut self, id: ConnId) {
        log!(Warning, "Closing client that reached max query buffer length: {}", self.client_text(id));
        self.engine.stats.query_limit_closes += 1;
        self.close(id);
    }

    fn protocol_error(&mut self, id: ConnId, error: &resp::ProtocolError) {
        let Some(conn) = self.conns.get(id) else { return };
        if conn.peer == Peer::Primary {
            return self.stream_broken(id, &error.to_string());
        }
        let Some(key) = conn.client else { return };
        log!(Verbose, "{error} from client: {}", self.client_text(id));
        self.engine.stats.count_error(b"ERR");
        self.engine.output_of(key).error(&[&b"ERR Protocol error: "[..], &error.0].concat());
        self.engine.close_after_reply(key);
    }

    /// Puts a connection on the list of those to be flushed.
    pub fn touch(&mut self, id: ConnId) {
        if let Some(conn) = self.conns.get_mut(id)
            && !conn.touched
        {
            conn.touched = true;
            self.touched.push(id);
        }
    }

    /// After each batch: orders of the engine, effects to the log, replies to the sockets.
    pub fn end_round(&mut self) {
        let freeing_bytes = self.freer.counts.pending_bytes();
        if freeing_bytes != self.engine.freeing_bytes {
            // In this order nothing counts that has been freed meanwhile.
            self.engine.freeing_bytes = freeing_bytes;
            self.engine.store.meter.refresh();
        }
        self.engine.store.keyspace.forget_kept();
        self.engine.broadcast_invalidations();
        self.services.take_effects(&mut self.engine);
        self.services.node.note_change(self.engine.has_script_aside());
        self.obey_orders();
        self.drive_replication();
        self.drive_sentinel();
        self.advance_failover();
        self.brake();
        self.obey_orders();
        self.drive_aof();
        // The stream goes before the replies: who has been answered finds the write on its way, even if the process is killed.
        self.feed_replicas();
        for id in std::mem::take(&mut self.touched) {
            if let Some(conn) = self.conns.get_mut(id) {
                conn.touched = false;
            }
            self.flush(id);
            self.count_memory(id);
        }
        self.evict_clients();
        self.trim_log();
        if self.engine.client_memory.is_watched() {
            self.batch.measure(&self.net);
        }
        self.engine.uncounted_bytes = self.services.uncounted_bytes(&self.engine) + self.batch.exempt_bytes();
        let keyspace = &mut self.engine.store.keyspace;
        if keyspace.has_trash() {
            let counts = self.engine.config.maxmemory.get() > 0 || keyspace.snapshots_alive() > 0;
            let bytes = if counts { keyspace.weigh_trash() } else { 0 };
            let trash = keyspace.take_trash();
            let objects = trash.keys();
            self.freer.free(trash, Size { objects, bytes });
            self.engine.freeing_bytes += bytes;
        }
        for interpreter in self.engine.scripts.discarded.drain(..) {
            let bytes = interpreter.memory_used();
            self.freer.free(interpreter, Size { objects: 0, bytes });
            self.engine.freeing_bytes += bytes;
        }
        for readers in self.engine.store.tracking.discarded.drain(..) {
            self.freer.free(readers, Size::default());
        }
    }

    /// Does what commands have left to be done, and what that leaves. Clients that have got something are looked at afterwards.
    pub fn obey_orders(&mut self) {
        while !self.engine.orders.is_empty() || !self.engine.dirty_clients.is_empty() {
            for key in std::mem::take(&mut self.engine.dirty_clients) {
                self.withheld.note_unprompted_output();
                if let Some(client) = self.engine.clients.get_mut(key) {
                    client.in_dirty_list = false;
                }
                if let Some(id) = self.conns.of_client(key) {
                    self.touch(id);
                }
            }
            while let Some(order) = self.engine.orders.pop_front() {
                self.obey(order);
            }
        }
    }

    fn obey(&mut self, order: Order) {
        match order {
            Order::Close(key) => {
                let Some(id) = self.conns.of_client(key) else { return };
                self.close(id);
            }
            Order::CloseReplica(key, command) => {
                let Some(id) = self.conns.of_client(key) else { return };
                let text = self.client_text(id);
                log!(Warning, "Replica generated a reply to command '{command}', disconnecting it: {text}");
                self.close(id);
            }
            Order::StreamBroken(key, what) => {
                if let Some(id) = self.conns.of_client(key) {
                    self.stream_broken(id, &what);
                }
            }
            Order::CloseForInput(key) => {
                if let Some(id) = self.conns.of_client(key) {
                    self.close_for_input(id);
                }
            }
            Order::Flushed => self.flushed(),
            Order::Warn(text) => log!(Warning, "{text}"),
            Order::Log(level, text) => crate::os::log::write(crate::os::log::Level::from_number(level), &text),
            Order::ResumePostponed => self.resume_postponed(),
            Order::CloseAfterReply(key) => {
                if let Some(id) = self.conns.of_client(key) {
                    if let Some(conn) = self.conns.get_mut(id) {
                        conn.close_when_sent = true;
                        conn.input.clear();
                    }
                    self.touch(id);
                }
            }
            Order::Resume(key) => {
                if let Some(id) = self.conns.of_client(key) {
                    self.resume(id);
                }
            }
            Order::FeedReplica(key) => self.replica_attached(key),
            Order::Acknowledge => self.acknowledge(),
            Order::Heartbeat(sent_ms) => {
                let age_ms = self.engine.store.now_ms.saturating_sub(sent_ms).max(0);
                self.services.node.heartbeat(self.engine.steady_ms, age_ms);
                self.engine.stats.data_was_late(self.engine.store.now_ms / 1000, age_ms as u64);
            }
            Order::AskReplicas => {
                self.services.ask_later = true;
                self.ask_replicas_if_wanted();
            }
            Order::WarnOfOldReplicas(feature) => self.services.node.warn_of_old_replicas(feature),
            Order::Save => self.begin_save(),
            Order::ReloadAof(key) => self.reload_aof(key),
            Order::Stop(mode) => self.begin_shutdown(mode),
            Order::SettingChanged(hook) => self.setting_changed(hook),
            Order::Sleep(time) => std::thread::sleep(time),
        }
    }

    /// A connection's client may go on: what it has sent meanwhile is run in the next round.
    pub fn resume(&mut self, id: ConnId) {
        let Some(conn) = self.conns.get_mut(id) else { return };
        conn.held = false;
        // A round that runs what there is reads on by itself.
        if conn.paused && !conn.sending && conn.input.len() <= INPUT_PAUSE_BYTES {
            conn.paused = false;
            self.net.recv(id);
        }
        if !conn.input.is_empty() && !self.resumed.contains(&id) {
            self.resumed.push(id);
        }
    }

    /// Tells the engine how much a client has sent that has not been run.
    fn note_input(&mut self, id: ConnId) {
        let Some(conn) = self.conns.get(id) else { return };
        let Some(key) = conn.client else { return };
        let Some(client) = self.engine.clients.get_mut(key) else { return };
        let (len, done) = (conn.input.len(), conn.parser.bytes_done().min(conn.input.len()));
        client.traffic.argument_bytes = done;
        client.traffic.query_bytes = len - done;
        client.traffic.query_capacity = conn.input.capacity();
        self.engine.count_client_memory(key);
    }

    /// Counts what a connection's client takes of the memory, where that is limited.
    #[inline]
    pub fn count_memory(&mut self, id: ConnId) {
        if self.engine.client_memory.is_watched()
            && let Some(key) = self.conns.get(id).and_then(|c| c.client)
        {
            self.engine.count_client_memory(key);
        }
    }

    /// Closes clients, large ones first, while all together take more memory than they may.
    fn evict_clients(&mut self) {
        while let Some(key) = self.engine.next_evicted_client() {
            log!(Notice, "Evicting client: {}", self.engine.logged_client_line(key));
            self.engine.stats.evicted_clients += 1;
            match self.conns.of_client(key) {
                Some(id) => self.close(id),
                None => self.engine.remove_client(key),
            }
        }
    }

    /// A connection has ended. What it sent before is run all the same.
    fn leaves(&mut self, id: ConnId, error: Option<std::io::Error>) {
        match self.conns.get(id) {
            Some(conn) if conn.in_batch || conn.held || self.awaits_turn(conn) => self.leaving.push((id, error)),
            _ => self.ended(id, error),
        }
    }

    /// Whether a connection's requests wait for a script, or for a moment for the sake of a replica, and will be run then.
    fn awaits_turn(&self, conn: &crate::io::conn::Conn) -> bool {
        let engine = &self.engine;
        let is = |key, flag| engine.clients.get(key).is_some_and(|c| c.flags.any(flag));
        // A script that stands still in the debugger goes on when its client has gone.
        let runs = |key| engine.client_of_script() == Some(key) && !is(key, ClientFlags::DEBUGGING);
        let holders = [Holder::Client, Holder::Sentinel];
        let is_paused = || holders.iter().any(|holder| engine.pause.is_held_by(*holder, engine.steady_ms));
        conn.client.is_some_and(|key| runs(key) || is(key, ClientFlags::POSTPONED) && !is_paused())
    }

    /// Closes the connections that ended with requests in the batch. Who has only ended its own side still reads the replies.
    fn close_leaving(&mut self) {
        for (id, error) in std::mem::take(&mut self.leaving) {
            let Some(conn) = self.conns.get(id) else { continue };
            let reads_nothing = conn.held && error.is_some();
            if conn.held || self.resumed.contains(&id) || self.awaits_turn(conn) {
                self.leaving.push((id, error));
                if reads_nothing {
                    // Nobody takes the replies, so its requests need not wait for that.
                    self.conns.get_mut(id).expect("it is there").sending = false;
                    self.flush(id);
                }
                continue;
            }
            let Some(conn) = self.conns.get_mut(id) else { continue };
            let client = conn.client.and_then(|key| self.engine.clients.get(key));
            let waits = ClientFlags::BLOCKED | ClientFlags::POSTPONED;
            let unsent = client.is_some_and(|c| !c.flags.any(waits) && (conn.sending || !c.out.buf.is_empty()));
            if unsent && error.is_none() && conn.peer == Peer::Client {
                conn.close_when_sent = true;
                self.net.hasten();
            } else {
                self.ended(id, error);
            }
        }
    }

    fn ended(&mut self, id: ConnId, error: Option<std::io::Error>) {
        let Some(conn) = self.conns.get(id) else { return };
        match conn.peer {
            Peer::Primary => self.link_lost(id, error),
            Peer::Watched => self.watched_lost(id, error),
            Peer::Replica => {
                self.replica_lost(id, error.as_ref());
                self.close(id);
            }
            Peer::Client => {
                match error {
                    Some(error) => log!(Verbose, "Reading from client: {error}"),
                    None => log!(Verbose, "Client closed connection {}", self.client_text(id)),
                }
                self.close(id);
            }
        }
    }

    /// Closes a connection and forgets its client. Where it is the link to our primary, the link is made anew, whatever the
    /// reason is.
    pub fn close(&mut self, id: ConnId) {
        if self.services.wire.has_conn(id) {
            // It comes back here when the link has let go of the connection.
            return self.link_lost(id, None);
        }
        let Some(conn) = self.conns.remove(id) else { return };
        if self.engine.orders.iter().any(|order| matches!(order, Order::Sleep(_)))
            && let Some(fd) = self.net.fd(id)
        {
            // The backend closes the socket when it is polled next; the other side is to see it before we sleep. One
            // that is gone already needs nothing.
            let _ = rustix::net::shutdown(fd, rustix::net::Shutdown::Both);
        }
        self.net.close(id);
        if let Some(key) = conn.client {
            self.services.forget_replica(&self.engine, key);
            if self.services.sentinel.is_some()
                && let Some(client) = self.engine.clients.get(key)
            {
                self.forget_sentinel_client(client.id);
            }
            self.engine.remove_client(key);
        }
    }

    /// A client as the log shows it.
    pub fn client_text(&self, id: ConnId) -> String {
        let client = self.conns.get(id).and_then(|c| c.client).and_then(|k| self.engine.clients.get(k));
        client.map_or_else(
            || "(unknown)".into(),
            |c| {
                let name = base::private::Private(String::from_utf8_lossy(&c.name));
                let name = if c.name.is_empty() { String::new() } else { name.to_string() };
                format!("id={} addr={} laddr={} name={name}", c.id, c.addr, c.laddr)
            },
        )
    }
}

/// Some requests of the batch. What they say of themselves before they run are guesses that cost little where they are wrong.
struct Window<'a> {
    server: &'a EventLoop,
    /// The number of the first one.
    first: usize,
}

impl Window<'_> {
    #[inline]
    fn args(&self, i: usize) -> Option<Args<'_>> {
        let EventLoop { net, conns, batch, .. } = self.server;
        let request = &batch.requests[self.first + i];
        Some(batch.args(bytes_of(net, conns, &batch.parts[request.part])?, request))
    }
}

impl Intents for Window<'_> {
    #[inline]
    fn end(&self, i: usize) -> End {
        self.server.batch.requests[self.first + i].end()
    }

    /// A member follows its key, or its score.
    #[inline]
    fn member(&self, i: usize, scored: bool) -> Option<u64> {
        let args = self.args(i)?;
        args.get(if scored && args.len() > 3 { 3 } else { 2 }).map(keyspace::hash)
    }
}

/// The bytes of a connection while its batch runs.
#[inline]
fn bytes_of<'a>(net: &'a net::Net, conns: &'a crate::io::conn::Conns, part: &Part) -> Option<&'a [u8]> {
    match part.slot {
        Some(slot) => Some(net.data(slot)),
        None => conns.get(part.conn).map(|conn| &conn.input[..]),
    }
}
