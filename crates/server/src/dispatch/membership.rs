//! Keeps the engine and the member in step.
//!
//! ```text
//!   engine ── its changes, its state ──► Member ── Status ──► engine: gates, pauses, role, propagation
//!                                  └─ Membership::change ─┘
//! ```
//! Every call that can change the member's status goes through [`Membership::change`], so no caller can forget either direction.

use crate::config;
use crate::os::clock;
use crate::os::log::{self, log};
use crate::os::process::OomScore;
use engine::clients::pause::Holder;
use engine::clients::{ClientFlags, ClientKey};
use engine::engine::{Action as EngineAction, Conditions, Engine};
use engine::error::{self, Error};
use engine::rdb::Position;
use member::{EngineState, Event, Feeder, Gate, Loading, Member, Now, Published, Reason, Role, Status, quorum};
use node::DataNode;
use options::Config;
use repl::{OldData, ReplicaId};

/// The node, and what the engine has been told of it. The member can be read through `Deref`.
pub struct Membership {
    node: DataNode,
    /// The status that the engine follows.
    applied: Option<Status>,
    /// The engine's count of changes when recording stopped in the middle of a transaction.
    changes_at_stop: Option<u64>,
    /// The client that runs the primary's stream, and the number of the link's connection attempt.
    stream_client: Option<(ClientKey, u64)>,
    /// The database that the stream had selected when it last had a client.
    stream_db: usize,
    /// A client may be blocked in `WAITAOF`.
    has_fsync_waiters: bool,
    /// The clients that were told the commit offset since the commit gate last ran.
    told_offset: Vec<ClientKey>,
    /// The process's rank for the kernel's OOM killer, which depends on the role.
    oom_score: OomScore,
}

impl std::ops::Deref for Membership {
    type Target = Member;

    fn deref(&self) -> &Member {
        self.node.member()
    }
}

/// The current time as a `Now`, for the member.
#[inline]
pub fn now(engine: &Engine) -> Now {
    Now { ms: engine.core.steady_ms(), ns: crate::os::clock::monotonic_ns(), unix_s: engine.store().now_ms / 1000 }
}

/// The ID by which the member knows a client.
pub fn replica_id(engine: &Engine, key: ClientKey) -> Option<ReplicaId> {
    engine.clients().get(key).map(|client| ReplicaId { number: client.id, slot: key.0 })
}

/// The client that the member knows by this ID, if the client still exists.
pub fn client_of(engine: &Engine, id: ReplicaId) -> Option<ClientKey> {
    let key = ClientKey(id.slot);
    engine.clients().get(key).filter(|client| client.id == id.number).map(|_| key)
}

impl Membership {
    /// A member that has not started. Its first event must be [`Event::Start`]. `entropy` is random.
    pub fn new(entropy: [u8; 20], config: &Config) -> Self {
        Self {
            node: DataNode::new(Member::new(entropy, config::member::settings(config))),
            applied: None,
            changes_at_stop: None,
            stream_client: None,
            stream_db: 0,
            has_fsync_waiters: false,
            told_offset: Vec::new(),
            oom_score: OomScore::default(),
        }
    }

    /// Moves all of the engine's changes into the member's log, calls the member, and then applies the member's status to the engine.
    #[inline]
    pub fn change<T>(&mut self, engine: &mut Engine, call: impl FnOnce(&mut Member, Now) -> T) -> T {
        let now = self.update_member(engine);
        let result = call(self.node.member_mut(), now);
        self.update_engine(engine, now);
        result
    }

    /// Gives the member an event.
    pub fn handle(&mut self, engine: &mut Engine, event: Event) {
        self.change(engine, |member, now| member.handle(now, event));
    }

    /// Moves the engine's changes into the log, for a caller that is about to read offsets or take a snapshot.
    pub fn catch_up(&mut self, engine: &mut Engine) {
        self.change(engine, |_, _| ());
    }

    /// See [`Member::read_offset`]. The running client gets the answer.
    pub fn read_offset(&mut self, engine: &mut Engine) -> Option<member::ReadOffset> {
        let answer = self.change(engine, |member, now| member.read_offset(now))?;
        if answer.is_committed && !self.told_offset.contains(&engine.core.current()) {
            self.told_offset.push(engine.core.current());
        }
        Some(answer)
    }

    /// The options have changed.
    pub fn configure(&mut self, engine: &mut Engine) {
        self.handle(engine, Event::Configure(Box::new(config::member::settings(engine.config()))));
        self.announce(engine);
    }

    /// Tells the member where other servers reach it, and its zone.
    pub fn announce(&mut self, engine: &mut Engine) {
        let host = engine.config().replica_announce_ip.get().to_owned();
        let port = config::member::announced_port(engine.config());
        self.handle(engine, Event::Quorum(quorum::Event::Address { host, port }));
        self.handle(engine, Event::Quorum(quorum::Event::Zone(engine.config().zone())));
    }

    fn update_member(&mut self, engine: &mut Engine) -> Now {
        let now = now(engine);
        if let Some(changes) = self.changes_at_stop
            && !engine.propagation().is_in_transaction()
        {
            self.changes_at_stop = None;
            if engine.stats().dirty != changes {
                // The changes that a transaction made after it gave up the primary role are in no log.
                self.node.member_mut().handle(now, Event::DataDiffers);
            }
        }

        if !engine.propagation().bytes.is_empty() {
            engine.core.take_effects(|bytes| self.node.member_mut().record(bytes));
            debug_assert_eq!(self.offset(), engine.propagation().end_offset);
        }

        if let Some(text) = engine.take_quorum_record() {
            self.node.member_mut().handle(now, Event::Quorum(quorum::Event::Record(text)));
            if let Some(text) = engine.take_quorum_ancestry() {
                self.node.member_mut().handle(now, Event::Quorum(quorum::Event::Ancestry(text)));
            }
        }

        let is_paused = engine.core.conditions().any(Conditions::PAUSED) && engine.pause().holds_writes(now.ms);
        let stream_db = self.stream_db(engine);
        self.node.member_mut().set_engine_state(EngineState {
            script_suspended: engine.core.script_suspended(),
            is_paused,
            is_paused_by_sentinel: is_paused && engine.pause().is_held_by(Holder::Sentinel, now.ms),
            stream_db,
            has_written: engine.stats().has_written,
        });
        now
    }

    fn update_engine(&mut self, engine: &mut Engine, now: Now) {
        engine.core.set_log_end(self.offset());
        if self.stream_client.is_some_and(|(_, attempt)| attempt != self.attempt()) {
            self.leave_stream(engine, now);
        }

        let status = self.node.member().status(now.ms);
        // While the append-only file is failing, apply even an unchanged status, because the error's text may have changed.
        if (self.applied != Some(status) || status.has(Reason::AofFailed)) && !engine.config().has_no_data() {
            self.apply(engine, now, status);
        }
    }

    /// Closes the stream's client, because the member has abandoned this connection attempt. The unapplied rest of the stream is requested
    /// again.
    #[cold]
    fn leave_stream(&mut self, engine: &mut Engine, now: Now) {
        self.stream_db = self.stream_db(engine);
        let Some((key, _)) = self.stream_client.take() else { return };
        if engine.client_of_script() == Some(key) {
            // The stream's client has a suspended script, and the rest of its transaction may select another database.
            self.node.member_mut().handle(now, Event::DataDiffers);
        }
        engine.core.close(key);
    }

    /// The only place where the member's decisions reach the engine.
    #[cold]
    fn apply(&mut self, engine: &mut Engine, now: Now, mut status: Status) {
        let is_replica = matches!(status.role, Role::Replica { .. });
        if !status.records && engine.propagation().enabled {
            self.changes_at_stop = engine.propagation().is_in_transaction().then_some(engine.stats().dirty);
            // Only a replica needs this: a primary that stops recording, because nobody reads its stream, has begun a new history anyway.
            if is_replica && engine.propagation().has_pending_commands() {
                self.node.member_mut().handle(now, Event::DataDiffers);
                status = self.node.member().status(now.ms);
            }
        }

        let follows_another = engine.core.status().primary.as_ref() != self.primary();
        let role_changes = follows_another || engine.store().is_replica != is_replica;
        self.applied = Some(status);
        engine.apply(self.status_for(engine, status));
        if role_changes {
            self.apply_oom_score(engine.config());
        }
        log::set_role(if is_replica { b'S' } else { b'M' });
    }

    /// The member's status in the engine's terms.
    fn status_for(&self, engine: &Engine, status: Status) -> engine::engine::core::status::Status {
        let mut pauses = Vec::new();
        for (holder, holds) in [
            (Holder::Failover, status.has(Reason::Handover) || status.has(Reason::LeadershipCheck)),
            (Holder::Waking, status.has(Reason::Waking)),
            (Holder::Shutdown, status.has(Reason::Shutdown)),
            (Holder::SlowReplica, status.has(Reason::Backpressure)),
        ] {
            pauses.extend(holds.then_some(holder));
        }

        let mut conditions = Conditions::default();
        for (condition, holds) in [
            (Conditions::READ_ONLY, status.has(Reason::ReadOnly)),
            (Conditions::NO_QUORUM, status.has(Reason::NoQuorum) || status.has(Reason::Removed)),
            (Conditions::REMOVED, status.has(Reason::Removed)),
            (Conditions::UNCONVERTED, status.has(Reason::Unconverted)),
            (Conditions::STALE, status.has(Reason::StaleData)),
            (Conditions::MISCONF, status.has(Reason::AofFailed) || status.has(Reason::SaveFailed)),
            (
                Conditions::FEW_REPLICAS,
                [Reason::Fenced, Reason::NoStorage, Reason::TooFewReplicas].iter().any(|reason| status.has(*reason)),
            ),
            (Conditions::AWAITS_SUCCESSOR, status.has(Reason::AwaitsSuccessor)),
            (Conditions::NO_STORAGE, status.has(Reason::NoStorage)),
            (Conditions::FOUNDING, status.awaits_founding),
            (Conditions::LOADING, status.has(Reason::Loading)),
            (Conditions::ASKING, status.loading == Loading::AwaitingSentinels),
            (Conditions::RECEIVING, matches!(status.loading, Loading::FullSync(_) | Loading::Missing)),
            (Conditions::ASYNC_LOADING, status.loading == Loading::FullSync(OldData::Served)),
        ] {
            conditions.set(condition, holds);
        }

        engine::engine::core::status::Status {
            is_replica: matches!(status.role, Role::Replica { .. }),
            primary: self.primary().cloned(),
            replication_id: self.history().id.to_string(),
            records: status.records,
            is_shared: status.is_shared,
            appends: status.appends,
            aof_is_complete: status.aof_is_complete,
            followed_db: self.stream_db(engine),
            leads_quorum: status.leads_quorum,
            led_epoch: status.led_epoch,
            quorum_voters: status.quorum_voters,
            quorum_group: status.quorum_group,
            hands_over: status.role == Role::Primary && status.has(Reason::Handover),
            is_stopping: self.stop_deadline_ms().is_some(),
            fails_sentinel_pings: status.fails_sentinel_pings,
            conditions,
            disk_error: if status.has(Reason::AofFailed) { self.aof_error() } else { error::MISCONF },
            pauses,
        }
    }

    // Calls that leave the status alone.

    /// The node.
    #[inline]
    pub fn data_node(&self) -> &DataNode {
        &self.node
    }

    /// The node, for running its own steps. Those steps change the member's status only through [`Membership::change`].
    #[inline]
    pub fn data_node_mut(&mut self) -> &mut DataNode {
        &mut self.node
    }

    /// The log, for feeding replicas.
    #[inline]
    pub fn feeder(&mut self) -> Feeder<'_> {
        self.node.member_mut().feeder()
    }

    /// See [`Member::commit`]. The append that follows applies the status.
    pub fn commit(&mut self, engine: &mut Engine) -> Option<Gate<'_>> {
        let now = self.update_member(engine);
        let boot_ms = if self.node.member().needs_boot_clock() { clock::boot_ms() } else { 0 };
        self.node.member_mut().commit(now, member::BootTime::from_ms(boot_ms), engine.core.local_effects())
    }

    /// Takes the clients whose new replies contain the commit offset.
    #[inline]
    pub fn take_told_offset(&mut self) -> Vec<ClientKey> {
        std::mem::take(&mut self.told_offset)
    }

    /// See [`Member::take_commit_wait_ns`].
    #[inline]
    pub fn take_commit_wait_ns(&mut self) -> Option<u64> {
        self.node.member_mut().take_commit_wait_ns()
    }

    /// See [`Member::shift_output`].
    pub fn shift_output(&mut self, client: ClientKey, bytes: Option<usize>) {
        self.node.member_mut().shift_output(client.0, bytes);
    }

    /// See [`Member::hold_published`].
    pub fn hold_published(&mut self, published: Published) -> bool {
        self.node.member_mut().hold_published(published)
    }

    /// See [`Member::take_published`].
    #[inline]
    pub fn take_published(&mut self) -> Option<Published> {
        self.node.member_mut().take_published()
    }

    /// See [`Member::contact_mut`].
    pub fn contact_mut(&mut self, client: ReplicaId, seen_ip: &str) -> &mut repl::Contact {
        self.node.member_mut().contact_mut(client, seen_ip)
    }

    /// Bytes of the primary's stream have arrived.
    #[inline]
    pub fn heard_primary(&mut self, engine: &Engine, bytes: u64) {
        self.node.member_mut().heard_primary(engine.core.steady_ms(), bytes);
    }

    /// Appends a command of our primary to the log, unchanged, after it has run. The commands of a transaction are held until its end, so
    /// that a snapshot or a new link can always begin at the end of the log.
    #[inline]
    pub fn receive(&mut self, engine: &mut Engine, raw: &[u8]) {
        let flags = engine.clients().get(engine.core.current()).map(|client| client.flags).unwrap_or_default();
        if flags.any(ClientFlags::CLOSING) {
            // Do not log a command that broke the stream. In the append-only file it would make the next start fail.
            return;
        }

        let in_transaction = flags.any(ClientFlags::MULTI);
        self.node.member_mut().receive(raw, in_transaction);
        engine.core.add_uncounted(raw.len());
        if !in_transaction {
            engine.core.set_log_end(self.offset());
            engine.core.set_followed_db(engine.store().db);
        }
    }

    // The primary's stream.

    /// Makes this client run the stream of a connection attempt. `db` is the database that the stream has selected. It is `None` after a
    /// partial resync, where the stream keeps its previous database.
    pub fn attach_stream(&mut self, engine: &mut Engine, key: ClientKey, attempt: u64, db: Option<usize>) {
        let db = db.unwrap_or(self.stream_db);
        engine.clients_mut()[key].db = db;
        engine.core.set_followed_db(db);
        self.stream_client = Some((key, attempt));
    }

    /// Sets the stream's selected database, as the files loaded at startup recorded it.
    pub fn restore_stream_db(&mut self, db: usize) {
        self.stream_db = db;
    }

    /// The client that runs the primary's stream.
    pub fn stream_client(&self) -> Option<ClientKey> {
        self.stream_client.map(|(key, _)| key)
    }

    /// The database that the stream has selected, as far as it is applied.
    #[inline]
    fn stream_db(&self, engine: &Engine) -> usize {
        self.stream_client().and_then(|key| engine.clients().get(key)).map_or(self.stream_db, |client| client.db)
    }

    /// Reports that this client has sent something that no primary sends. Ignored unless the client still runs the stream.
    pub fn stream_broken(&mut self, engine: &mut Engine, key: ClientKey, what: String) {
        if self.stream_client() == Some(key) {
            self.handle(engine, Event::Replication(repl::Event::StreamBroken { what }));
        }
    }

    /// The bytes of the stream that have arrived and are not applied yet.
    pub fn unapplied_bytes(&self, engine: &Engine) -> u64 {
        self.stream_client()
            .and_then(|key| engine.clients().get(key))
            .map_or(0, |client| client.traffic.query_bytes as u64)
    }

    // Values derived from both the engine and the member.

    /// The replication ID, if this server currently serves the sessions of `primary-port` itself.
    #[inline]
    pub fn serving_history(&self) -> Option<&str> {
        self.applied.filter(Status::takes_sessions).map(|_| self.history().id.as_str())
    }

    /// The commit quorum, as relays name it.
    pub fn group_text(&self) -> Option<String> {
        self.group().map(|name| format!("{name:016x}"))
    }

    /// Where in the replication stream the data stands, if that is known.
    pub fn snapshot_position(&self, engine: &Engine) -> Option<Position> {
        // The member has not heard yet that the data may hold half of a transaction.
        if engine.actions().iter().any(|order| matches!(order, EngineAction::StreamBroken(..))) {
            return None;
        }

        let (id, offset) = self.position()?;
        let db = if self.is_replica() { self.stream_db(engine) } else { engine.propagation().selected().unwrap_or(0) };
        Some(Position {
            id: id.to_string(),
            offset,
            db,
            quorum: self.quorum_record_text(),
            ancestry: self.quorum_ancestry_text(),
        })
    }

    /// What writers get when the append-only file cannot take their writes.
    pub fn aof_error(&self) -> Error {
        let reason =
            self.aof().failure().map_or("the file was replaced before it was synced".into(), ToString::to_string);
        Error::new(format!("MISCONF Errors writing to the AOF file: {}", reason.replace(['\r', '\n'], " ")))
    }

    /// The offsets up to which the replicas have synced their files. Also notes that the caller, a client in `WAITAOF`, may block.
    pub fn await_fsyncs(&mut self) -> Vec<u64> {
        self.has_fsync_waiters = true;
        self.replicas().iter().filter_map(|(_, replica)| replica.fsynced()).collect()
    }

    /// Answers the clients in `WAITAOF` whose writes have been synced.
    pub fn answer_fsync_waiters(&mut self, engine: &mut Engine) {
        if self.has_fsync_waiters {
            let replicas = self.await_fsyncs();
            self.has_fsync_waiters = engine.core.fsyncs_acknowledged(self.aof().synced_offset(), &replicas);
        }
    }

    /// The bytes that the log takes beyond the backlog's size: what slow replicas have still to read.
    pub fn log_beyond_backlog(&self, engine: &Engine) -> usize {
        self.log().memory_bytes().saturating_sub(engine.config().repl_backlog_size.get() as usize)
    }

    /// The memory that `maxmemory` does not count: what slow replicas have still to read, in the log and in their send buffers.
    pub fn uncounted_bytes(&self, engine: &Engine) -> usize {
        let clients = self.replicas().readers().filter_map(|(id, _)| engine.clients().get(ClientKey(id.slot)));
        self.log_beyond_backlog(engine) + clients.map(|client| client.send_buffers()).sum::<usize>()
    }

    /// Sets the process's rank for the OOM killer by its role.
    ///
    /// # Errors
    /// If the kernel refuses it.
    pub fn set_oom_score(&mut self, config: &Config) -> std::io::Result<()> {
        self.oom_score.apply(config, self.node.member().is_replica())
    }

    /// Like `set_oom_score`, but logs a failure instead of returning it.
    pub fn apply_oom_score(&mut self, config: &Config) {
        if let Err(error) = self.set_oom_score(config) {
            log!(Warning, "Unable to write oom_score_adj: {error}");
        }
    }
}
