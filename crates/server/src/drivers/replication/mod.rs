//! Drives [`repl::Node`], which holds the rules of replication: tells it what happened, and does what it says.
//!
//! ```text
//!   sockets, threads, timers ─► Event ─┐                ┌─► Action ─► link.rs, transfers.rs, feeding.rs
//!                                      ├─► repl::Node ──┤
//!   PSYNC, REPLICAOF, FAILOVER … ──────┘                └─► reflect: what the engine must know at once
//! ```
//! Actions are done in the round in which they arise. What changes how commands are run (the role, who may write, what is recorded) is
//! taken over by [`Services::reflect`] before the next command.

pub mod candidates;
pub mod feeding;
pub mod link;
pub mod receive;
pub mod spill;
pub mod spool;
pub mod start_file;
pub mod transfers;

use crate::EventLoop;
use crate::drivers::discovery::ask::Asking;
use crate::os::log::log;
use crate::services::Services;
use engine::client::ClientKey;
use engine::config::Config;
use engine::config::values::DisklessLoad;
use engine::engine::Engine;
use engine::pause::Holder;
use repl::{Action, DataPolicy, Event, LagLimit, ReplicaId, Settings};

/// Each sentinel that watches a server listens here.
const HELLO_CHANNEL: &[u8] = b"__sentinel__:hello";

/// The options that replication acts on.
pub fn settings(config: &Config) -> Settings {
    let limit = &config.client_output_buffer_limit.0[1];
    Settings {
        timeout_ms: config.repl_timeout.get().saturating_mul(1000),
        heartbeat_s: config.repl_ping_replica_period.get(),
        backlog_bytes: config.repl_backlog_size.get() as u64,
        backlog_ttl_ms: config.repl_backlog_ttl.get().saturating_mul(1000),
        diskless_sync: config.repl_diskless_sync,
        sync_delay_ms: config.repl_diskless_sync_delay.get().saturating_mul(1000),
        sync_replicas_max: config.repl_diskless_sync_max_replicas.get() as usize,
        lag_limit: LagLimit {
            hard_bytes: limit.hard_bytes,
            soft_bytes: limit.soft_bytes,
            soft_ms: limit.soft_seconds.saturating_mul(1000),
        },
        backpressure_percent: config.repl_backpressure.get(),
        tcp_merges: config.repl_disable_tcp_nodelay,
        data_policy: match config.repl_diskless_load {
            DisklessLoad::Disabled => DataPolicy::Disabled,
            DisklessLoad::OnEmptyDb => DataPolicy::OnEmptyDb,
            DisklessLoad::SwapDb => DataPolicy::SwapDb,
            DisklessLoad::FlushBeforeLoad | DisklessLoad::FlushDb => DataPolicy::FlushBeforeLoad,
        },
    }
}

/// The name by which the node knows a client.
pub fn replica_id(engine: &Engine, key: ClientKey) -> Option<ReplicaId> {
    engine.clients.get(key).map(|client| ReplicaId { number: client.id, slot: key.0 })
}

/// The client that the node knows by this name, if it is still there.
pub fn client_of(engine: &Engine, id: ReplicaId) -> Option<ClientKey> {
    let key = ClientKey(id.slot);
    engine.clients.get(key).filter(|client| client.id == id.number).map(|_| key)
}

/// The address that a client comes from, without its port.
pub fn seen_ip(engine: &Engine, key: ClientKey) -> &str {
    let addr = engine.clients.get(key).map_or("", |client| &client.addr);
    addr.rsplit_once(':').map_or(addr, |(ip, _)| ip).trim_start_matches('[').trim_end_matches(']')
}

impl Services {
    /// Tells the node what happened, with all that was written before in the log.
    pub fn tell_node(&mut self, engine: &mut Engine, event: Event) {
        self.take_effects(engine);
        self.node.handle(engine.steady_ms, event);
        self.reflect(engine);
    }

    /// Brings the engine into line with the node. Called after every change of the node, before another command runs.
    pub fn reflect(&mut self, engine: &mut Engine) {
        if self.sentinel.is_some() {
            return;
        }
        let recording = self.node.lineage().is_recording();
        if recording && !engine.stream.enabled {
            engine.stream.forget_selected();
            engine.stream.enabled = true;
        } else if !recording && engine.stream.enabled {
            let is_cut = engine.stream.stop();
            self.changes_at_stop = engine.stream.is_in_transaction().then_some(engine.stats.dirty);
            // A primary whose stream nobody reads has begun another history anyway.
            if is_cut && self.node.is_replica() {
                self.node.data_differs(engine.steady_ms);
            }
        }
        engine.stream.end_offset = self.node.offset();
        engine.stream.drops_messages = !self.node.is_shared();
        engine.stream.followed_db = self.wire.stream_db(engine);
        if engine.config.replicaof.0.as_ref() != self.node.primary() {
            if self.node.is_replica() {
                engine.dismiss_blocked();
            }
            if engine.config.replicaof.0.is_some() != self.node.is_replica() {
                engine.dismiss_sentinels();
            }
            engine.config.replicaof.0 = self.node.primary().cloned();
            self.apply_oom_score(engine);
        }
        self.wire.leave_old_stream(&mut self.node, engine);
        let holders = [
            (Holder::Failover, self.node.failover_holds_writes()),
            (Holder::Shutdown, self.node.stop_holds_writes() || self.shutdown.is_some_and(|stop| stop.holds_writes())),
            (Holder::SlowReplica, self.braked),
        ];
        for ((holder, holds), held) in holders.into_iter().zip(&mut self.writes_held) {
            match (holds, std::mem::replace(held, holds)) {
                (true, false) => engine.pause_begin(holder, i64::MAX, true),
                (false, true) => engine.pause_end(holder),
                (true, true) | (false, false) => {}
            }
        }
        self.set_gates(engine);
    }
}

impl EventLoop {
    /// Tells the node what happened and does what follows from it.
    pub fn tell_node(&mut self, event: Event) {
        self.services.tell_node(&mut self.engine, event);
        self.drive_replication();
    }

    /// Does what the node says.
    pub fn drive_replication(&mut self) {
        while let Some(action) = self.services.node.poll_action() {
            match action {
                Action::Log { level, text } => crate::os::log::write(level.into(), &text),
                Action::Connect { attempt } => self.find_primary(attempt),
                Action::Send { attempt, bytes } => self.link_send(attempt, bytes),
                Action::Receive { attempt } => self.services.wire.announce(attempt),
                Action::Stream { attempt, rest } => self.stream_follows(attempt, rest),
                Action::CloseLink => self.release_wire(),
                Action::Acknowledge => self.acknowledge(),
                Action::CloseReplica(id) => self.close_replica(id),
                Action::CutOff(id) => self.cut_off(id),
                Action::Transfer => self.begin_transfers(),
                Action::Append(signal) => {
                    // The role may have changed since.
                    if self.engine.stream.enabled {
                        let bytes = signal.encode(self.engine.store.now_ms);
                        self.engine.stream.append_raw(&bytes);
                        self.services.take_effects(&mut self.engine);
                    }
                }
                Action::SaveRole => self.save_role(),
                Action::KeepAlive(id) => {
                    let Some(key) = client_of(&self.engine, id) else { continue };
                    if let Some(client) = self.engine.clients.get_mut(key).filter(|c| c.out.buf.is_empty()) {
                        client.out.raw(b"\n");
                    }
                    if let Some(conn) = self.conns.of_client(key) {
                        self.touch(conn);
                    }
                }
            }
        }
    }

    /// Started again with its old file, a server would take back a role that it has given away, or follow one that has given it to this one.
    fn save_role(&mut self) {
        if self.engine.config.file.is_some()
            && let Err(error) = crate::commands::config::rewrite_file(&self.services, &self.engine)
        {
            log!(Warning, "The configuration file still has the role from before the fail-over: {error}");
        }
    }

    fn close_replica(&mut self, id: ReplicaId) {
        if let Some(conn) = client_of(&self.engine, id).and_then(|key| self.conns.of_client(key)) {
            self.close(conn);
        }
    }

    fn cut_off(&mut self, id: ReplicaId) {
        let Some(conn) = client_of(&self.engine, id).and_then(|key| self.conns.of_client(key)) else { return };
        let text = self.client_text(conn);
        log!(Warning, "Client {text} scheduled to be closed ASAP for overcoming of output buffer limits.");
        self.engine.stats.output_limit_closes += 1;
        self.close(conn);
    }

    /// Each tick. It also sets the gates anew, so that a primary that has lost its replicas takes no writes for longer than it must.
    pub fn replication_cron(&mut self) {
        let is_expected = |asking: &Asking| self.engine.steady_ms < asking.watchers.expected_until_ms;
        let is_watched = self.engine.pubsub.channels.contains_key(HELLO_CHANNEL);
        self.services.node.watch(is_watched || self.services.asking.as_ref().is_some_and(is_expected));
        self.tell_node(Event::Tick);
        self.skip_silent_address();
        self.services.spill.close_unused(self.services.node.log());
    }

    /// After each batch: whether a fail-over can go on.
    pub fn advance_failover(&mut self) {
        if self.services.node.failover_holds_writes() {
            self.services.take_effects(&mut self.engine);
            self.services.node.advance_failover(self.engine.steady_ms);
            self.services.reflect(&mut self.engine);
            self.drive_replication();
        }
    }

    /// After each batch: slows writers down while a replica is about to be cut off.
    pub fn brake(&mut self) {
        let brakes = self.services.node.apply_backpressure(self.engine.steady_ms);
        if brakes != std::mem::replace(&mut self.services.braked, brakes) {
            self.services.reflect(&mut self.engine);
        }
    }

    /// Asks the replicas to acknowledge, if somebody waits for that and the stream may grow.
    pub fn ask_replicas_if_wanted(&mut self) {
        if self.services.ask_later && !self.engine.pause.holds_writes(self.engine.steady_ms) {
            self.services.ask_later = false;
            self.services.node.ask_replicas();
            self.drive_replication();
        }
    }

    /// A replica's connection has ended.
    pub fn replica_lost(&mut self, conn: net::ConnId, error: Option<&std::io::Error>) {
        let key = self.conns.get(conn).and_then(|c| c.client);
        let Some(id) = key.and_then(|key| replica_id(&self.engine, key)) else { return };
        let Some(contact) = self.services.node.replicas().contact(id) else { return };
        match error {
            Some(error) => log!(Notice, "Connection with replica {contact} lost: {error}"),
            None => log!(Notice, "Connection with replica {contact} lost."),
        }
    }
}
