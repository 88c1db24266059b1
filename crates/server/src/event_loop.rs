//! The event loop: the one thread that owns the data. It decides nothing itself. `node::round` orders the steps of a round, and this file
//! routes each step, event and action to the part that owns it.
//!
//! ```text
//!   poll ─► read ─► execute ─► member ─► commit (append, sync) ─► feed replicas ─► send replies ─► timers
//! ```

mod events;
mod stop_signals;

use engine::engine::relayed;
pub use events::WorkerEvent;

use crate::admin::AdminPort;
use crate::dispatch::housekeeping::{self, Timers};
use crate::dispatch::{self, Context, Dispatcher, accept, gate};
use crate::drivers::discovery::{self, Discovery};
use crate::drivers::replication::Received;
use crate::drivers::{cluster, persistence, replication};
use crate::io::{Connections, Departure, Peer};
use crate::listening::sockets::Listening;
use crate::os::hangs::{self, HangGuard};
use crate::os::launch::Launch;
use crate::os::log::{self, log};
use crate::os::{clock, process};
use crate::services::{Mode, Services};
use engine::clients::ClientKey;
use engine::engine::{Action as EngineAction, Conditions, Engine};
use engine::error::Error;
use events::Link;
use member::{Action, Event, Member, Now, StopAction, StopEvent};
use net::ConnId;
use node::round::{self, RoundHost};
use node::{DataNode, Host, clustered};
use options::Hook;
use std::process::ExitCode;
use std::sync::mpsc::Receiver;
use std::time::Duration;
use stop_signals::StopSignals;

/// The owner of the engine, the connections and all drivers.
pub struct EventLoop {
    connections: Connections,
    dispatcher: Dispatcher,
    engine: Engine,
    services: Services,
    discovery: Discovery,
    /// The HTTP port for metrics and probes, if it is on.
    admin: Option<AdminPort>,
    timers: Timers,
    hang_guard: HangGuard,
    workers: Receiver<WorkerEvent>,
    /// Reports that wait for the end of a script.
    held: Vec<WorkerEvent>,
    stop_signals: StopSignals,
    /// Set when the loop is to end.
    exit: Option<ExitCode>,
    /// The process starts again when the loop has ended.
    restarts: bool,
    launch: Launch,
}

/// Builds a `Context` from the shared parts. It is a macro because a method would borrow the drivers too.
macro_rules! context {
    ($this:ident) => {
        &mut Context {
            engine: &mut $this.engine,
            membership: &mut $this.services.membership,
            connections: &mut $this.connections,
            encryption: &$this.services.encryption,
        }
    };
}

impl EventLoop {
    /// A loop over these parts, whose sockets are open.
    pub fn new(
        connections: Connections,
        engine: Engine,
        services: Services,
        discovery: Discovery,
        admin: Option<AdminPort>,
        workers: Receiver<WorkerEvent>,
        launch: Launch,
    ) -> Self {
        let dispatcher = Dispatcher::default();
        let timers = Timers::new(engine.core.steady_ms());
        Self {
            connections,
            dispatcher,
            engine,
            services,
            discovery,
            admin,
            timers,
            hang_guard: HangGuard::default(),
            workers,
            held: Vec::new(),
            stop_signals: StopSignals::default(),
            exit: None,
            restarts: false,
            launch,
        }
    }

    /// Starts the member, and runs until it stops.
    pub fn run(mut self, quorum: member::quorum::Start) -> ExitCode {
        self.start(quorum);
        let mut events = Vec::new();
        loop {
            process::round();
            let timeout = self.timeout();
            if let Err(error) = self.connections.poll(timeout, &mut events) {
                log!(Warning, "Polling the sockets failed, the server stops: {error}");
                return ExitCode::FAILURE;
            }

            self.engine.core.set_clocks(clock::unix_us(), clock::steady_ms());
            let now_ms = self.engine.core.steady_ms();
            round::begin(&mut self, now_ms);
            self.services.relay.primary.begin_round(context!(self));

            // A timer that has become due meanwhile gets the next round, whose timeout is zero.
            let only_relays = !timeout.is_zero() && self.services.relay.owns_all(&events, &self.connections);
            self.read(&mut events);
            let measured = if only_relays && !self.has_work_for_member() { self.relay_only() } else { self.execute() };
            self.dispatcher.close_leaving(context!(self));
            self.run_timers();
            if self.services.membership.is_about_to_stop() != self.services.sockets.is_draining() {
                self.follow_stop();
            }

            measured.finish(&mut self.engine);
            if let Some(code) = self.exit {
                return if self.restarts { self.restart() } else { code };
            }
        }
    }

    /// A stop has begun or was cancelled. The listeners change between two rounds, when no event names one.
    #[cold]
    fn follow_stop(&mut self) {
        let Services { sockets, relay, encryption, .. } = &mut self.services;
        if sockets.is_draining() {
            sockets.end_draining(self.engine.config());
            relay.cancel_stop();
        } else {
            sockets.begin_draining(self.engine.config());
        }
        sockets.apply(&mut self.connections, encryption);
    }

    /// Replaces the process with a new server. Returns only if that fails, or if a signal has asked for a stop.
    fn restart(self) -> ExitCode {
        // Dropping the connections sends their last output, and frees the ports.
        drop(self.connections);

        if self.workers.try_iter().any(|report| matches!(report, WorkerEvent::Signal(_))) {
            process::leave(self.engine.config(), self.services.sockets.unix_file);
            return ExitCode::SUCCESS;
        }

        log::flush();
        let error = self.launch.repeat();
        log!(Warning, "Can't run the program again, so the server exits: {error}");
        ExitCode::FAILURE
    }

    fn start(&mut self, quorum: member::quorum::Start) {
        self.engine.core.set_clocks(clock::unix_us(), clock::steady_ms());
        self.engine.cluster.decode_on_threads();
        self.hang_guard.update(self.engine.config());

        let claim = quorum.claim();
        let start = member::Start { quorum, ..discovery::recall(&self.engine) };
        round::start(self, start, |this| {
            this.in_cluster(|driver, cx| driver.host(cx.engine, cx.membership).update_routes());
            this.services.membership.announce(&mut this.engine);
        });
        round::input(self, |Self { engine, services, .. }| {
            services.persistence.begin_load(engine, &mut services.membership, claim);
        });
    }

    /// How long the loop may sleep.
    fn timeout(&self) -> Duration {
        if self.engine.script_runs() {
            return Duration::ZERO;
        }

        let now = Now { ms: clock::steady_ms(), ns: clock::monotonic_ns(), unix_s: 0 };
        let mode_ms = match &self.services.mode {
            Mode::Standalone | Mode::Proxy => self.services.relay.wake_ms(),
            Mode::Sentinel(driver, _) => Some(now.ms + driver.wakes_in_ms()),
            Mode::Cluster(driver) => {
                let wait_ms = driver.wakes_in_ms(&self.services.membership, now.ms, !self.services.cron_paused);
                wait_ms.map(|ms| now.ms + ms.min(1000) as i64)
            }
        };

        let others = self.engine.blocking().next_deadline_ms().into_iter().chain(mode_ms);
        let timeout =
            Duration::from_millis((others.fold(self.timers.next_ms(), i64::min) - now.ms).clamp(0, 1000) as u64);
        self.services.membership.next_deadline(now).map_or(timeout, |wait| wait.min(timeout))
    }

    // The steps of a round.

    /// Parses what clients have sent into a batch, and gives everything else to its owner.
    fn read(&mut self, events: &mut Vec<net::Event>) {
        if let Some(counts) = self.connections.net_mut().take_thread_counts() {
            self.engine.stats_mut().threaded_reads += counts.reads;
            self.engine.stats_mut().threaded_writes += counts.writes;
        }

        self.dispatcher.begin_batch(context!(self));
        for event in events.drain(..) {
            match event {
                net::Event::Data { conn, slot } => match self.client_of(conn) {
                    Some(key) => self.dispatcher.received(context!(self), conn, key, slot),
                    None => self.on_link(conn, Link::Received(slot)),
                },
                net::Event::Sent { conn, buf } => {
                    self.connections.sent(conn, buf);
                    match self.client_of(conn) {
                        Some(key) => context!(self).sent(conn, key),
                        None => self.on_link(conn, Link::Sent),
                    }
                }
                net::Event::Connected { conn, result } => self.on_link(conn, Link::Connected(result)),
                net::Event::Accepted { listener, conn } => match self.services.sockets.kind(listener) {
                    Listening::Bus => self.in_cluster(|driver, cx| driver.accepted(cx, conn)),
                    kind @ (Listening::Tcp | Listening::Tls | Listening::Unix | Listening::Primary { .. }) => {
                        let sockets = (&mut self.services.sockets, self.services.relay.links_in_reserve());
                        accept::accepted(context!(self), sockets, conn, kind);
                    }
                },
                net::Event::AcceptFailed { .. } if hangs::has_closed_ports() => {}
                net::Event::AcceptFailed { error, .. } => {
                    log!(Warning, "Accepting a client connection failed: {error}")
                }
                net::Event::Eof { conn } => self.peer_left(conn, None),
                net::Event::Error { conn, error } => self.peer_left(conn, Some(error)),
                net::Event::Woken => self.take_reports(),
                net::Event::Handshake(handshake) => self.services.encryption.run_handshake(handshake),
                net::Event::Secured { conn } => accept::secured(context!(self), conn),
                net::Event::Opened { trunk, conn } => accept::opened(context!(self), trunk, conn),
            }
        }

        self.dispatcher.decode_stream(context!(self));
        round::end_input(self);
    }

    /// Runs the batch and a slice of a suspended script, and ends the round.
    fn execute(&mut self) -> housekeeping::Round {
        if self.exit.is_some() {
            // The data is already saved, so requests that arrived together with the stop request are neither run nor answered.
            self.dispatcher.drop_batch();
        }

        // Evict clients before their input runs, while that input still counts towards their memory.
        dispatch::evict_clients(context!(self));

        let commands_before = self.engine.stats().commands_total;
        let stream_start = self.services.relay.core().tracks_changes().then(|| self.services.membership.offset());
        self.dispatcher.run_batch(&mut self.engine, &self.connections, &mut self.services);
        if let Some(start) = stream_start {
            let Services { relay, membership, .. } = &mut self.services;
            relay.note_stream(membership, start, self.dispatcher.changes_by_stream(&self.engine, &self.connections));
        }
        self.dispatcher.end_batch(context!(self));

        self.engine.resume_script(&mut self.services);
        if !self.held.is_empty() && !self.engine.core.script_suspended() {
            self.take_reports();
        }

        let measured = housekeeping::Round::after_batch(&self.engine, commands_before);
        self.end_round();
        measured
    }

    fn has_work_for_member(&self) -> bool {
        !self.services.membership.is_linked() && self.engine.config().kind().runs_requests()
            || self.dispatcher.has_input()
            || self.engine.core.script_suspended()
            || self.services.membership.has_actions()
    }

    /// Ends a replica's round that has only had input of relayed sessions. For the member, the loop has not woken.
    fn relay_only(&mut self) -> housekeeping::Round {
        let measured = housekeeping::Round::after_batch(&self.engine, self.engine.stats().commands_total);
        self.services.relay.end_round(context!(self));
        self.dispatcher.send_replies(context!(self));
        measured
    }

    /// Not inlined, so that the batch and the timers share one copy of the round's final steps.
    #[inline(never)]
    fn end_round(&mut self) {
        round::end(self);
    }

    /// Starts and finishes the background work of `MIGRATE` and `RESTORE`. A manual failover waits for the deletions of `MIGRATE`, so the
    /// failover's write pause does not hold those deletions back.
    fn advance_migrations(&mut self) {
        let is_awaited = self.node().cluster_state().is_some_and(clustered::ClusterState::owes_offset);
        let may_write = !self.engine.core.script_suspended() && (self.engine.core.may_remove_keys() || is_awaited);
        for ended in self.services.migration.end_round(&mut self.engine, may_write) {
            self.in_cluster(|driver, cx| {
                let host = &mut driver.host(cx.engine, cx.membership);
                clustered::end_migrate(host, ended.proposal, ended.slot, ended.is_sure);
            });
        }
        if may_write && self.engine.store().has_ready() {
            self.engine.serve_blocked(&mut self.services);
        }
    }

    fn run_timers(&mut self) {
        self.engine.end_waits();
        let is_in_quorum = self.services.membership.group().is_some();
        let is_tick = self.timers.begin_tick(self.engine.core.steady_ms(), is_in_quorum);
        if !is_tick {
            if self.has_effects() || self.has_departures() {
                self.end_round();
            }
            return;
        }

        if self.services.cron_paused {
            return self.end_round();
        }

        clock::adjust();
        let began_ns = clock::monotonic_ns();
        if !self.engine.core.script_suspended() {
            self.run_data_timers();
        }

        housekeeping::sample(&mut self.engine);
        self.dispatcher.budget.purge(&self.engine);
        if self.engine.core.conditions().any(Conditions::PAUSED) {
            self.engine.core.pause_changed();
        }
        relayed::tick_subscribers(&mut self.engine.core);
        self.engine.core.propagate_deferred_messages();

        let has_sentinel_subscriber = self.engine.pubsub().channels.contains_key(relay::HELLO_CHANNEL);
        round::tick(self, has_sentinel_subscriber);
        if self.engine.has_overdue_script() && self.launch.can_repeat() {
            round::input(self, |this| this.handle(Event::Stop(StopEvent::ScriptOverdue)));
        }

        if let Some(stop) = self.stop_signals.poll(&self.engine, &self.services) {
            round::input(self, |this| this.handle(Event::Stop(stop)));
        }

        self.services.note_history(&self.engine);
        if let Some(seconds) = self.timers.begin_second(self.engine.core.steady_ms()) {
            self.each_second(seconds);
        }

        self.end_round();
        self.engine.stats_mut().rounds.timer_ns += clock::monotonic_ns().saturating_sub(began_ns);
    }

    /// The timers that read or change the data, and so wait while a script is suspended.
    fn run_data_timers(&mut self) {
        let Services { membership, persistence, defragmenter, .. } = &mut self.services;
        self.timers.expire_and_evict(&mut self.engine, membership.is_starting());
        persistence.saving.tick(&mut self.engine, membership);
        self.timers.defragment(&mut self.engine, defragmenter);
        self.timers.tidy_tracking(&mut self.engine);
        housekeeping::expire_stream_state(&mut self.engine);
        crate::config::update_sharing(&mut self.engine);
        self.engine.relayed.wake_heard_links(&mut self.engine.core);

        // A stream that has expired or was evicted wakes its blocked consumers.
        if self.engine.store().has_ready() {
            self.engine.serve_blocked(&mut self.services);
        }
    }

    fn each_second(&mut self, seconds: u64) {
        self.services.replication.each_second(context!(self));
        self.services.quorum.each_second(context!(self));
        housekeeping::each_second(context!(self), &mut self.services.defragmenter);

        let now_s = self.engine.store().now_ms / 1000;
        let has_new_certificates = self.services.encryption.refresh_certificates(self.engine.config(), seconds, now_s);
        if has_new_certificates {
            self.apply_encryption();
        }

        if let Some(admin) = &mut self.admin {
            admin.run_thread(self.engine.config());
        }

        self.services.sockets.is_full = accept::is_full(context!(self));

        self.services.relay.each_second(context!(self));
        self.renew_logins();
        self.services.migration.targets.close_idle(self.engine.core.steady_ms());
        self.hang_guard.update(self.engine.config());
        datafiles::mounted::watch();
        process::reap_orphans();
    }

    /// Sends the current credentials on the open links to other servers.
    fn renew_logins(&mut self) {
        // The login for sentinels is needed only at the next start. Read it now, so that the log warns early if its file is unusable.
        crate::config::sentinel_login(self.engine.config());
        if let Some(login) = crate::config::login_to_renew(self.engine.config()) {
            self.services.replication.link.renew_login(context!(self), &login);
            self.services.quorum.links.renew_login(context!(self), &login);
        }
    }

    // Routing of incoming events.

    #[inline]
    fn client_of(&self, conn: ConnId) -> Option<ClientKey> {
        self.connections.get(conn)?.client().map(ClientKey)
    }

    /// Something happened on a connection that a driver reads itself.
    fn on_link(&mut self, conn: ConnId, event: Link) {
        round::input(self, |this| this.route_link_event(conn, event));
    }

    fn route_link_event(&mut self, conn: ConnId, event: Link) {
        let peer = self.connections.get(conn).map(|conn| conn.peer);
        let cx = context!(self);
        match (peer, self.services.mode.sentinel_mut(), event) {
            (Some(Peer::Primary), _, Link::Connected(result)) => {
                self.services.replication.link.connected(cx, conn, result)
            }
            (Some(Peer::Primary), _, Link::Received(slot)) => self.services.replication.link.received(cx, conn, slot),
            (Some(Peer::Primary), _, Link::Sent) => self.services.replication.link.sent(cx, conn),
            (Some(Peer::Voter), _, Link::Connected(result)) => self.services.quorum.links.connected(cx, conn, result),
            (Some(Peer::Voter), _, Link::Received(slot)) => self.services.quorum.links.received(cx, conn, slot),
            (Some(Peer::Voter), _, Link::Sent) => self.services.quorum.links.flush(cx, conn),
            (Some(Peer::Watched), Some(driver), Link::Connected(result)) => driver.connected(cx, conn, result),
            (Some(Peer::Watched), Some(driver), Link::Received(slot)) => driver.received(cx, conn, slot),
            (Some(Peer::Watched), Some(driver), Link::Sent) => driver.sent(cx, conn),
            (Some(Peer::Node), _, event) => self.in_cluster(|driver, cx| match event {
                Link::Connected(result) => driver.connected(cx, conn, result),
                Link::Received(slot) => driver.received(cx, conn, slot),
                Link::Sent => driver.sent(conn),
            }),
            (Some(Peer::Relayed | Peer::Relay | Peer::Trunk), _, event) => match event {
                Link::Connected(result) => self.services.relay.connected(cx, conn, result),
                Link::Received(slot) => self.services.relay.received(cx, conn, slot),
                Link::Sent => self.services.relay.sent(cx, conn),
            },
            (Some(Peer::Watched | Peer::Client | Peer::Replica) | None, _, _) => {}
        }
    }

    fn peer_left(&mut self, conn: ConnId, error: Option<std::io::Error>) {
        round::input(self, |this| this.dispatcher.peer_left(context!(this), conn, error));
    }

    /// Takes what other threads have reported.
    fn take_reports(&mut self) {
        if let Some(admin) = &self.admin {
            admin.answer(&self.services, &mut self.engine);
        }

        let is_suspended = self.engine.core.script_suspended();
        let held = if is_suspended { Vec::new() } else { std::mem::take(&mut self.held) };
        for report in held.into_iter().chain(self.workers.try_iter().collect::<Vec<_>>()) {
            round::input(self, |this| this.route_report(report, is_suspended));
        }
    }

    fn route_report(&mut self, report: WorkerEvent, is_suspended: bool) {
        match report {
            // The data of a full sync must not replace the old data while a suspended script still works on it.
            WorkerEvent::Replication(ref event) if is_suspended && event.replaces_data() => self.held.push(report),
            WorkerEvent::Signal(signal) => {
                if let Some(stop) = self.stop_signals.receive(signal, &self.engine, &self.services) {
                    self.handle(Event::Stop(stop));
                }
            }
            WorkerEvent::Member(event) => self.handle(event),
            WorkerEvent::Replication(event) => {
                let received = self.services.replication.report(context!(self), event);
                let Services { persistence, membership, .. } = &mut self.services;
                match received {
                    Some(Received::File(path)) => persistence.saving.adopt_file(&mut self.engine, membership, &path),
                    Some(Received::Pending) => persistence.saving.data_dropped(&mut self.engine, membership),
                    Some(Received::Base { keys }) => {
                        persistence.saving.data_appended(&mut self.engine, membership, keys)
                    }
                    Some(Received::Memory) => persistence.saving.data_replaced(&mut self.engine, membership),
                    None => {}
                }
            }
            WorkerEvent::Persistence(event) => {
                let flow = self.services.persistence.report(&mut self.engine, &mut self.services.membership, event);
                if flow.is_break() {
                    self.exit = Some(ExitCode::FAILURE);
                }
            }
            WorkerEvent::Quorum(event) => self.services.quorum.report(context!(self), event),
            WorkerEvent::Relay(event) => self.services.relay.resolved(context!(self), event),
            WorkerEvent::Sentinel(event) => {
                self.services.mode.sentinel_mut().expect("only a sentinel asks").report(event)
            }
            WorkerEvent::Cluster(report) => {
                self.in_cluster(|driver, cx| driver.reported(cx.engine, cx.membership, report))
            }
            WorkerEvent::Migration(event) => self.services.migration.report(&mut self.engine, event),
            WorkerEvent::BigRead(event) => self.services.big_reads.report(event),
            WorkerEvent::Tls(event) => self.services.encryption.report(&mut self.connections, event),
            WorkerEvent::AdminFailed(why) => self.admin.as_mut().expect("the port is open").thread_failed(&why),
            WorkerEvent::IoFailed(why) => {
                log!(Warning, "An I/O thread has failed, the server stops: {why}");
                self.exit = Some(ExitCode::FAILURE);
            }
        }
    }

    // Routing of actions.

    fn run_stop_action(&mut self, action: StopAction) {
        // The files are closed only after the relayed clients have their last replies. The next tick asks again.
        if action == StopAction::CancelSave {
            let has_stopped = self.services.relay.stop(context!(self), self.services.sockets.has_primary_port());
            if !has_stopped {
                return;
            }
        }

        let engine = &mut self.engine;
        let Services { persistence, membership, mode, .. } = &mut self.services;
        match action {
            // Nobody would tell a script that waits in the debugger to continue.
            StopAction::Begun => engine.hasten_debugged_script(),
            StopAction::HandedOver => {}
            StopAction::AbandonScript => engine.abandon_script(),
            StopAction::CancelSave => {
                let is_cancelled = persistence.saving.cancel_and_log(engine, membership);
                if is_cancelled {
                    self.handle(Event::Stop(StopEvent::SaveCancelled));
                }
            }
            StopAction::FlushAof => {
                let _closing = self.admin.as_ref().map(AdminPort::closing);
                round::flush_aof(self);
                self.handle(Event::Stop(StopEvent::AofFlushed));
            }
            StopAction::Save => {
                let _closing = self.admin.as_ref().map(AdminPort::closing);
                let is_saved = persistence.saving.save_last(engine, membership);
                self.handle(Event::Stop(StopEvent::Saved { is_saved }));
            }
            StopAction::Failed => {
                crate::commands::persistence::fail_shutdown(engine);
                self.services.relay.cancel_stop();
            }
            StopAction::Restart => {
                if let Some(driver) = mode.cluster() {
                    driver.leave(membership);
                }
                self.restarts = true;
                self.exit = Some(ExitCode::SUCCESS);
            }
            StopAction::Exit { is_success } => {
                if let Some(driver) = mode.cluster() {
                    driver.leave(membership);
                }
                process::leave(engine.config(), self.services.sockets.unix_file.take());
                self.exit = Some(if is_success { ExitCode::SUCCESS } else { ExitCode::FAILURE });
            }
        }
    }

    fn run_engine_action(&mut self, action: EngineAction) {
        let cx = context!(self);
        match action {
            EngineAction::Close(key) => {
                if let Some(id) = cx.conn_of(key) {
                    cx.kill(id);
                }
            }
            EngineAction::CloseReplica(key, command) => {
                let Some(id) = cx.conn_of(key) else { return };
                log!(
                    Warning,
                    "Replica generated a reply to command '{command}', disconnecting it: {}",
                    cx.client_text(id)
                );
                cx.close(id);
            }
            EngineAction::CloseForInput(key) => cx.with_conn_of(key, dispatch::close_for_input),
            EngineAction::CloseForOutput(key) => cx.with_conn_of(key, dispatch::close_for_output),
            EngineAction::CloseAfterReply(key) => {
                let Some(id) = cx.conn_of(key) else { return };
                // With I/O threads the client may have its last reply before it is closed here. `PUBLISH` must not count it then.
                cx.engine.core.forget_subscriptions(key);
                cx.connections.close_when_sent(id);
                cx.connections.touch(id);
            }
            EngineAction::Resume(key) => {
                if let Some(id) = cx.conn_of(key) {
                    cx.connections.resume(id);
                }
            }
            EngineAction::ResumePostponed => self.dispatcher.resume_postponed(cx),
            EngineAction::Warn(text) => log!(Warning, "{text}"),
            EngineAction::Notice(text) => log!(Notice, "{text}"),
            EngineAction::Reconfigure => {
                cx.membership.configure(cx.engine);
                self.in_cluster(|driver, cx| driver.configure(cx.engine, cx.membership));
            }
            EngineAction::Log(level, text) => log::write(log::Level::from_number(level), &text),
            EngineAction::StreamBroken(key, what) => cx.membership.stream_broken(cx.engine, key, what),
            EngineAction::FeedReplica(key) => replication::replica_attached(cx, key),
            EngineAction::Acknowledge => self.services.replication.link.acknowledge(cx),
            EngineAction::Heartbeat(sent_ms) => {
                let age_ms = cx.engine.store().now_ms.saturating_sub(sent_ms).max(0);
                cx.handle(Event::Heartbeat { sent_ms, age_ms });
                cx.engine.core.note_lag(age_ms as u64);
            }
            EngineAction::Publish { sharded, channel, message } => {
                let published = member::Published { is_sharded: sharded, channel, message };
                self.in_cluster(|driver, cx| driver.publish(cx, published));
            }
            EngineAction::AskReplicas => cx.handle(Event::AwaitsReplicas),
            EngineAction::WarnOfOldReplicas(feature) => cx.handle(Event::NewerFeature(feature)),
            EngineAction::Flushed => self.services.persistence.saving.flushed(cx.engine, cx.membership),
            EngineAction::Save => self.services.persistence.saving.begin(cx.engine, cx.membership),
            EngineAction::ReloadAof(key) => {
                round::flush_aof(self);
                match persistence::loading::reload_aof(&mut self.engine) {
                    Ok(()) => self.engine.core.answer(key, resp::Out::ok),
                    Err::<(), Error>(error) => _ = self.engine.core.unblock_with(key, Some(&error)),
                }
            }
            EngineAction::Stop(mode) => {
                cx.handle(Event::Stop(StopEvent::Command(crate::config::member::stop_mode(cx.engine.config(), mode))));
            }
            EngineAction::SettingChanged(hook) => self.setting_changed(hook),
            EngineAction::Sleep(time) => hangs::excused(|| std::thread::sleep(time)),
        }
    }

    /// The part of `CONFIG SET` that needs the sockets or must follow the batch.
    fn setting_changed(&mut self, hook: Hook) {
        let config = self.engine.config();
        match hook {
            Hook::Tls => self.apply_encryption(),
            Hook::Port | Hook::TlsPort | Hook::Bind => {
                self.apply_encryption();
                process::set_title(self.engine.config(), &self.services.facts.program);
            }
            Hook::AdminToken => {
                if let Some(admin) = &self.admin {
                    admin.update_access(config, &self.services.encryption);
                }
            }
            Hook::Title => process::set_title(config, &self.services.facts.program),
            Hook::PrimaryLink => {
                self.handle(Event::Replication(repl::Event::LinkSettingsChanged));
                self.renew_logins();
            }
            Hook::AppendOnly if !config.appendonly => {
                round::flush_aof(self);
                self.services.membership.answer_fsync_waiters(&mut self.engine);
            }
            Hook::AofHistory => round::flush_aof(self),
            Hook::ReplTimeout => self.services.replication.transfers.set_timeout(config),
            Hook::CrashLog => sys::stacks::enable(config.crash_log_enabled),
            Hook::MaxMemory => _ = self.engine.core.make_room(),
            Hook::Watchdog => process::set_watchdog(config.watchdog_period.get()),
            Hook::Allocator => keyspace::memory::free_in_background(config.jemalloc_bg_thread),
            Hook::Password => log!(Notice, "The password of the default user has changed"),
            Hook::Nothing
            | Hook::AppendOnly
            | Hook::Dir
            | Hook::MaxClients
            | Hook::OomScore
            | Hook::Voters
            | Hook::Cluster
            | Hook::LogLevel
            | Hook::UserData => {}
        }
    }

    /// New TLS settings, certificates and listening sockets apply from now on.
    fn apply_encryption(&mut self) {
        self.services.sockets.apply(&mut self.connections, &self.services.encryption);
        if let Some(admin) = &self.admin {
            admin.update_access(self.engine.config(), &self.services.encryption);
        }
        self.services.replication.link.drop_if_unencrypted(context!(self));
    }

    /// Calls the cluster's driver, in cluster mode.
    fn in_cluster(&mut self, call: impl FnOnce(&mut cluster::Driver, &mut Context)) {
        if let Mode::Cluster(driver) = &mut self.services.mode {
            call(driver, context!(self));
        }
    }
}

impl Host for EventLoop {
    #[inline]
    fn node(&self) -> &DataNode {
        self.services.membership.data_node()
    }

    #[inline]
    fn node_mut(&mut self) -> &mut DataNode {
        self.services.membership.data_node_mut()
    }

    fn change<T>(&mut self, call: impl FnOnce(&mut Member, Now) -> T) -> T {
        self.services.membership.change(&mut self.engine, call)
    }

    #[inline]
    fn handle(&mut self, event: Event) {
        self.services.membership.handle(&mut self.engine, event);
    }
}

impl RoundHost for EventLoop {
    #[inline]
    fn now(&self) -> Now {
        dispatch::membership::now(&self.engine)
    }

    #[inline]
    fn boot_ms(&self) -> member::BootTime {
        member::BootTime::from_ms(clock::boot_ms())
    }

    fn carry_out(&mut self, action: Action) {
        let cx = context!(self);
        match action {
            Action::Log(level, text) => log::write(level.into(), &text),
            Action::AskSentinels { name, sentinels, limit_ms } => self.discovery.ask(cx, &name, sentinels, limit_ms),
            Action::RecheckSentinels { name, sentinels } => self.discovery.recheck(cx, &name, sentinels),
            Action::AskUpstream(server) => self.discovery.ask_upstream(cx, server),
            Action::MatchPrimary { primary, replicas } => self.discovery.match_primary(primary, replicas),
            Action::StoreSentinels { known, at_once } => self.discovery.store(cx, known, at_once),
            Action::InstallData => self.services.persistence.install_data(cx.engine, cx.membership),
            Action::LimitLoad(forks) => self.services.persistence.loading.limit(forks),
            Action::Reload { fork, claim } => {
                self.services.persistence.begin_reload(cx.engine, cx.membership, fork, claim)
            }
            Action::Ready => {
                self.services.sockets.open_primary_port(cx.engine.config());
                self.services.sockets.apply(cx.connections, cx.encryption);
                process::notify_systemd(cx.engine.config(), "STATUS=Ready to accept connections\nREADY=1\n");
                self.in_cluster(|driver, cx| {
                    let slots_with_keys = cx.engine.core.slots_with_keys();
                    clustered::loaded(&mut driver.host(cx.engine, cx.membership), &slots_with_keys);
                });
                self.services.sockets.announce(self.engine.config());
            }
            Action::Replication(action) => {
                self.services.replication.run(cx, action);
                if let Some(path) = self.services.replication.link.take_unloaded_file() {
                    self.services.persistence.saving.adopt_file(cx.engine, cx.membership, &path);
                }
            }
            Action::Quorum(action) => self.services.quorum.run(cx, action),
            Action::Aof(action) => {
                self.services.persistence.appending.run(cx.engine, cx.membership, action, cx.connections.len());
            }
            Action::AofSynced => cx.membership.answer_fsync_waiters(cx.engine),
            Action::AofFailed => persistence::appending::failed(cx.engine, cx.membership),
            Action::Release(client) => {
                if let Some(id) = cx.conn_of(ClientKey(client)) {
                    cx.connections.touch(id);
                }
            }
            Action::Refuse(refused) => gate::refuse(cx, refused),
            Action::Stop(action) => self.run_stop_action(action),
        }
    }

    #[inline]
    fn has_departures(&self) -> bool {
        self.connections.has_departures()
    }

    fn report_departures(&mut self) {
        for departure in self.connections.take_departures() {
            let cx = context!(self);
            let sentinel = self.services.mode.sentinel_mut();
            match (departure, sentinel) {
                (Departure::Primary(conn, error), _) => self.services.replication.link.lost(cx, conn, error),
                (Departure::Voter(conn, error), _) => self.services.quorum.links.lost(cx, conn, error),
                (Departure::Node(conn, error), _) => self.in_cluster(|driver, cx| driver.lost(cx, conn, error)),
                (Departure::Relay(conn, error), _) => self.services.relay.lost(cx, conn, error),
                (Departure::Watched(conn, error), Some(driver)) => driver.lost(cx, conn, error),
                (Departure::Watched(conn, _), None) => cx.discard(conn),
                (Departure::Client(number, _), Some(driver)) => driver.client_gone(number),
                (Departure::Client(number, slot), None) => {
                    self.services.replication.transfers.cancel(repl::ReplicaId { number, slot });
                    self.in_cluster(|driver, _| driver.client_gone(number));
                }
            }
        }
    }

    #[inline]
    fn has_effects(&self) -> bool {
        !self.engine.actions().is_empty() || self.engine.core.has_unprompted_output()
    }

    fn apply_effects(&mut self, run_actions: impl Fn(&mut Self)) {
        if self.engine.core.has_unprompted_output() {
            self.dispatcher.note_unprompted_output(context!(self));
        }

        while let Some(action) = self.engine.core.next_action() {
            // If a stop fails, a later `SHUTDOWN` of the same batch gets its own try.
            let is_stop = matches!(action, EngineAction::Stop(_));
            self.run_engine_action(action);
            // The next action may be `DEBUG SLEEP`, and a killed link must be closed before the sleep begins.
            if is_stop || self.has_departures() {
                run_actions(self);
            }
        }
    }

    #[inline]
    fn tick_cluster(&mut self) -> bool {
        let Mode::Cluster(driver) = &mut self.services.mode else { return false };
        if self.services.cron_paused {
            return false;
        }

        clustered::tick(&mut driver.host(&mut self.engine, &mut self.services.membership));
        true
    }

    #[inline]
    fn begin_reception(&mut self) -> bool {
        self.services.replication.link.begin_reception(context!(self))
    }

    #[inline]
    fn finish_commands(&mut self) {
        if self.engine.core.is_cluster() || self.engine.cluster.has_decodings() {
            self.advance_migrations();
        }

        if self.services.big_reads.is_due(&self.engine) {
            for id in self.services.big_reads.advance(context!(self)) {
                self.dispatcher.note_late_reply(context!(self), id);
            }
        }

        self.services.replication.follow_listeners(context!(self));
        housekeeping::before_replies(&mut self.engine, &self.services.freer, &mut self.connections);
    }

    #[inline]
    fn drive_mode(&mut self) {
        match &mut self.services.mode {
            Mode::Standalone | Mode::Proxy => {}
            Mode::Sentinel(driver, threads) => driver.run(context!(self), threads),
            Mode::Cluster(driver) => {
                driver.end_round(context!(self));
                let host = &mut driver.host(&mut self.engine, &mut self.services.membership);
                self.services
                    .migration
                    .confirm_turns(|slot, proposal| clustered::confirm_migrate(host, slot, proposal));
            }
        }
    }

    fn measure_commit(&mut self, commit: impl FnOnce(&mut Self)) {
        let began_ns = (!self.services.membership.aof().is_idle()).then(clock::monotonic_ns);
        commit(self);

        if let Some(began_ns) = began_ns {
            self.services.persistence.appending.loop_ns += clock::monotonic_ns().saturating_sub(began_ns);
        }
        if let Some(wait_ns) = self.services.membership.take_commit_wait_ns() {
            self.engine.stats_mut().commit_waits.add(wait_ns);
        }
    }

    fn hold_replies(&mut self) {
        self.dispatcher.hold_replies(context!(self));
    }

    fn begin_appends(&mut self) {
        self.services.persistence.appending.begin_commit(&self.services.membership);
    }

    fn append(&mut self) {
        self.services.persistence.appending.append(&mut self.engine, &mut self.services.membership);
    }

    fn collect_job(&mut self, waits: bool) -> bool {
        self.services.persistence.appending.collect_outcome(&self.services.membership, waits)
    }

    #[inline]
    fn feed_replicas(&mut self, may_flush: bool) {
        self.services.replication.feed(context!(self), may_flush);
    }

    #[inline]
    fn send_replies(&mut self) {
        self.in_cluster(|driver, cx| driver.send_released(cx));
        self.services.relay.end_round(context!(self));
        self.dispatcher.send_replies(context!(self));
        dispatch::evict_clients(context!(self));
        self.services.replication.trim_log(context!(self));
        let batch_bytes = self.dispatcher.exempt_bytes(&self.engine, &self.connections);
        self.services.report_memory(&mut self.engine, batch_bytes);
        housekeeping::free_trash(&mut self.engine, &self.services.freer);
    }

    fn tick_replication(&mut self) {
        self.services.replication.tick(context!(self));
    }
}
