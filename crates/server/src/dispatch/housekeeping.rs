//! What happens by time: expiry, time-outs, saving, samples of rates, heartbeats.

use crate::EventLoop;
use crate::notes::Note;
use crate::os::log::log;
use engine::client::{ClientFlags, ClientKey};
use engine::engine::Gates;
use engine::eviction::Room;

/// How often the timers run, milliseconds.
const TICK_MS: i64 = 100;
/// How soon they run again while more keys are due than one round may remove.
const BUSY_TICK_MS: i64 = 4;
/// How soon they run again while memory in use is still above `maxmemory` and there is more to evict.
const EVICTION_TICK_MS: i64 = 1;
/// How long one round of expiry may take, nanoseconds, times `active-expire-effort`.
const EXPIRE_NS: u64 = 1_000_000;
/// Keys removed between two looks at the clock.
const EXPIRE_PORTION: usize = 32;
/// How many expired tokens of streams one tick forgets: a few milliseconds of work.
const TOKENS_PER_TICK: usize = 20_000;

impl EventLoop {
    /// Runs the timers that are due.
    pub fn run_timers(&mut self) {
        self.engine.end_waits();
        let now_ms = self.engine.steady_ms;
        if now_ms < self.next_tick_ms {
            if !self.engine.orders.is_empty() || !self.engine.dirty_clients.is_empty() {
                self.end_round();
            }
            return;
        }
        self.next_tick_ms = now_ms + TICK_MS;
        if self.services.cron_paused {
            self.end_round();
            return;
        }
        crate::os::clock::adjust();
        let began_ns = crate::os::clock::monotonic_ns();
        if !self.engine.has_script_aside() {
            self.tend_data(now_ms);
            self.engine.store.expire_tokens(TOKENS_PER_TICK);
            self.engine.store.signal_due();
            // A stream that has expired or was evicted wakes its blocked consumers.
            if self.engine.store.has_ready() {
                self.engine.serve_blocked(&mut self.services);
            }
        }
        self.sample();
        self.end_pause();
        self.replication_cron();
        self.shutdown_cron();
        self.remember_watchers();
        if now_ms - self.second_ms >= 1000 {
            self.second_ms = now_ms;
            self.seconds += 1;
            self.each_second();
            crate::os::process::reap_orphans();
        }
        self.end_round();
        self.engine.stats.rounds.timer_ns += crate::os::clock::monotonic_ns().saturating_sub(began_ns);
    }

    /// What looks at the data or changes it, and so waits while a script is in the middle of a change.
    fn tend_data(&mut self, now_ms: i64) {
        if !self.expire_keys() {
            self.next_tick_ms = now_ms + BUSY_TICK_MS;
        }
        // A limit that was lowered, or memory that others than commands took, is seen here.
        if self.engine.gates.any(Gates::MEMORY) && self.engine.evict() == Room::Later {
            self.next_tick_ms = now_ms + EVICTION_TICK_MS;
        }
        self.saving_cron();
        self.defragment(now_ms);
    }

    fn defragment(&mut self, now_ms: i64) {
        let (engine, clock) = (&mut self.engine, crate::os::clock::monotonic_ns);
        let began_ns = clock();
        if let Some(next_ms) = self.services.defragmenter.run(now_ms, &engine.config, &mut engine.store.keyspace, clock)
        {
            self.next_tick_ms = self.next_tick_ms.min(next_ms);
            let took_ms = clock().saturating_sub(began_ns) / 1_000_000;
            engine.stats.latency_event("active-defrag-cycle", engine.store.now_ms / 1000, took_ms);
        }
    }

    fn each_second(&mut self) {
        self.follow_data_folder();
        self.keep_waiting_replicas();
        self.close_idle_clients();
        self.check_soft_limits();
        self.tend_certificates();
        self.run_admin_thread();
        self.services.targets.close_idle(self.engine.steady_ms);
        self.engine.count_all_client_memory();
        self.engine.store.meter.refresh();
        if self.engine.config.activedefrag {
            self.services.defragmenter.review(
                self.engine.steady_ms,
                &self.engine.config,
                keyspace::memory::allocator(),
            );
        }
    }

    /// The process works in the data folder, which may have been renamed, or removed and created again.
    fn follow_data_folder(&mut self) {
        match std::env::current_dir() {
            Ok(folder) => self.engine.config.dir.0 = folder.display().to_string(),
            Err(_) => _ = std::env::set_current_dir(self.engine.config.dir.get()),
        }
    }

    /// Removes keys whose time is up, for a bounded time; false where more are due.
    fn expire_keys(&mut self) -> bool {
        if self.engine.store.is_replica && !self.engine.store.frozen {
            let started = crate::os::clock::monotonic_ns();
            while self.engine.store.expire_own(EXPIRE_PORTION) == EXPIRE_PORTION
                && crate::os::clock::monotonic_ns() - started < EXPIRE_NS
            {}
            self.engine.propagate(0, b"");
        }
        let store = &self.engine.store;
        if store.is_replica
            || !store.active_expire
            || self.engine.pause.holds_writes(self.engine.steady_ms)
            || self.services.loading_since_ms.is_some()
        {
            return true;
        }
        let effort = self.engine.config.active_expire_effort.get() as u64;
        let started = crate::os::clock::monotonic_ns();
        let mut all_done = true;
        for db in 0..self.engine.store.keyspace.databases() {
            // There may be tens of thousands of databases.
            let data = self.engine.store.keyspace.db(db);
            if data.expires_len() == 0 && data.expiring_hashes() == 0 {
                continue;
            }
            loop {
                let removed = self.engine.store.expire_some(db, EXPIRE_PORTION);
                self.engine.propagate(db, b"");
                if removed < EXPIRE_PORTION {
                    break;
                }
                if crate::os::clock::monotonic_ns() - started > EXPIRE_NS * effort {
                    self.engine.store.stats.expire_cap_reached += 1;
                    all_done = false;
                    break;
                }
            }
        }
        let took_ns = crate::os::clock::monotonic_ns() - started;
        self.engine.stats.latency_event("expire-cycle", self.engine.store.now_ms / 1000, took_ns / 1_000_000);
        self.engine.store.stats.expire_ns += took_ns;
        self.engine.note_stale_keys(all_done);
        all_done
    }

    fn sample(&mut self) {
        let stats = &mut self.engine.stats;
        let rounds = &stats.rounds;
        let counters = [
            stats.commands_total,
            stats.net_in,
            stats.net_out,
            stats.repl_in,
            stats.repl_out,
            rounds.count,
            rounds.durations.nanos,
        ];
        stats.rates.sample(self.engine.steady_ms, counters);
        let used = self.engine.store.meter.used();
        if used > stats.peak_memory {
            stats.peak_memory = used;
            stats.peak_memory_at_s = self.engine.store.now_ms / 1000;
        }
    }

    /// Lets postponed clients go on when the pause is over.
    pub fn end_pause(&mut self) {
        if self.engine.gates.any(Gates::PAUSED) {
            self.engine.pause_changed();
        }
        self.ask_replicas_if_wanted();
    }

    /// Gives postponed clients' requests to the engine again. Those who must go on waiting keep their places.
    pub fn resume_postponed(&mut self) {
        for id in std::mem::take(&mut self.postponed) {
            let key = self.conns.get(id).and_then(|conn| conn.client);
            if let Some(client) = key.and_then(|key| self.engine.clients.get_mut(key)) {
                client.flags.set(ClientFlags::POSTPONED, false);
                self.resume(id);
            }
        }
    }

    /// A client may go over its soft limit and be sent nothing more, so that no send sees how long it has been there.
    fn check_soft_limits(&mut self) {
        let over: Vec<ClientKey> =
            self.engine.clients.iter().filter(|(_, c)| c.soft_limit_since_ms.is_some()).map(|(k, _)| k).collect();
        for key in over {
            if let Some(id) = self.conns.of_client(key) {
                self.check_output_limit(id);
            }
        }
    }

    fn close_idle_clients(&mut self) {
        let limit_ms = self.engine.config.timeout.get() * 1000;
        if limit_ms == 0 {
            return;
        }
        let now_ms = self.engine.steady_ms;
        let exempt = ClientFlags::REPLICA
            | ClientFlags::PRIMARY
            | ClientFlags::BLOCKED
            | ClientFlags::PUBSUB
            | ClientFlags::MONITOR
            | ClientFlags::POSTPONED
            | ClientFlags::DEBUGGING;
        let idle: Vec<ClientKey> = self
            .engine
            .clients
            .iter()
            .filter(|(_, c)| !c.flags.any(exempt) && now_ms - c.active_ms > limit_ms)
            .map(|(k, _)| k)
            .collect();
        for key in idle {
            if self.is_reading(key) {
                self.engine.clients[key].active_ms = now_ms;
                continue;
            }
            log!(Verbose, "Closing idle client");
            self.engine.close(key);
        }
    }

    /// Whether a client has taken some of a long reply since it was last looked at.
    fn is_reading(&mut self, key: ClientKey) -> bool {
        let Some(id) = self.conns.of_client(key) else { return false };
        let left = self.net.unsent(id);
        let before = self.conns.get_mut(id).map(|conn| std::mem::replace(&mut conn.unsent_bytes, left));
        left > 0 && before != Some(left)
    }

    /// Takes what other threads have sent.
    pub fn take_notes(&mut self) {
        self.answer_admin();
        let held = if self.engine.has_script_aside() { Vec::new() } else { std::mem::take(&mut self.held_notes) };
        for note in held.into_iter().chain(std::iter::from_fn(|| self.notes.try_recv().ok()).collect::<Vec<_>>()) {
            match note {
                // New data waits for the script that works on the old.
                Note::SyncReceived { .. } | Note::SyncLoaded { .. } if self.engine.has_script_aside() => {
                    self.held_notes.push(note);
                }
                Note::Signal(signal) => self.signalled(signal),
                Note::Saved { number, error, took_ms } => self.saved(number, error, took_ms),
                Note::BaseWritten { rewrite, result } => self.base_written(rewrite, result),
                Note::Role(verdict) => self.role_told(verdict),
                Note::StartLoaded(result) => self.start_loaded(result),
                Note::TransferSending { replica } => self.tell_node(repl::Event::TransferSending { replica }),
                Note::Transferred { replica, result } => self.transferred(replica, result),
                Note::SyncReceived { attempt, path } => self.sync_received(attempt, &path),
                Note::SyncLoaded { attempt, result } => self.sync_loaded(attempt, result),
                Note::Sentinel(event) => self.tell_sentinel(event),
                Note::Handshaken(handshake) => self.net.handshaken(handshake),
                Note::HandshakesLost(why) => self.handshakes_lost(&why),
                Note::AdminFailed(why) => self.admin_failed(&why),
                Note::Resolved { attempt, result } => self.resolved(attempt, result),
            }
        }
    }
}
