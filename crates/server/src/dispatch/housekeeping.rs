//! The engine's upkeep: expiry, eviction, defragmentation, idle clients, statistics, and freeing what commands have discarded.

use super::context::Context;
use super::limits;
use crate::io::Connections;
use crate::os::clock::{monotonic_ns, stopwatch_ns};
use crate::os::freer::{Freer, Size};
use crate::os::log::log;
use base::restart_timers::Timer;
use engine::clients::{ClientFlags, ClientKey};
use engine::engine::core::memory::Room;
use engine::engine::{Conditions, Engine};
use engine::store::defrag::Defragmenter;

/// The interval between ticks while more keys have expired than one tick may remove, in milliseconds.
const BUSY_TICK_MS: i64 = 4;
/// The interval between ticks while memory in use is still above `maxmemory` and there is more to evict, in milliseconds.
const EVICTION_TICK_MS: i64 = 1;
/// In a commit quorum a tick may come so much earlier, in milliseconds. The ticks of an idle group then fall into the
/// rounds of the primary's probes, which come every 90 ms, and need no wake-up of their own.
const EARLY_TICK_MS: i64 = 15;
/// The time limit of one expiry cycle in nanoseconds. It is multiplied by `active-expire-effort`.
const EXPIRE_NS: u64 = 1_000_000;
/// How many keys are removed between two reads of the clock.
const EXPIRE_PORTION: usize = 32;
/// The time that one tick spends on the table of tracked keys, in nanoseconds.
const TRACKING_NS: u64 = 1_000_000;
/// How many entries of that table are handled between two reads of the clock.
const TRACKING_PORTION: usize = 128;
/// How much longer than `timeout` a relayed client with unsent replies may seem idle. The buffers on its way hide that it reads slowly.
/// Its relay sees that, and applies `timeout` too.
pub const RELAY_BUFFERS_MS: i64 = 300_000;
/// How many expired tokens of streams one tick forgets: a few milliseconds of work.
const TOKENS_PER_TICK: usize = 20_000;

/// When the timers run. All times are milliseconds on the steady clock.
#[derive(Debug)]
pub struct Timers {
    next_ms: i64,
    /// When the last tick began.
    tick_ms: i64,
    /// When the once-a-second work last ran. `seconds` counts its runs.
    second_ms: i64,
    seconds: u64,
}

impl Timers {
    /// The first tick is due at once.
    pub fn new(now_ms: i64) -> Self {
        Self { next_ms: 0, tick_ms: now_ms, second_ms: now_ms, seconds: 0 }
    }

    /// When the next tick is due.
    pub fn next_ms(&self) -> i64 {
        self.next_ms
    }

    /// Begins a tick, if one is due.
    #[inline]
    pub fn begin_tick(&mut self, now_ms: i64, is_in_quorum: bool) -> bool {
        let may_be_early = is_in_quorum && now_ms - self.tick_ms >= Timer::Tick.ms() - EARLY_TICK_MS;
        let is_due = now_ms >= self.next_ms || may_be_early;
        if is_due {
            self.tick_ms = now_ms;
            self.next_ms = now_ms + Timer::Tick.ms();
        }
        is_due
    }

    /// Begins the once-a-second work if it is due, and returns how often that work has begun.
    pub fn begin_second(&mut self, now_ms: i64) -> Option<u64> {
        (now_ms - self.second_ms >= 1000).then(|| {
            (self.second_ms, self.seconds) = (now_ms, self.seconds + 1);
            self.seconds
        })
    }

    /// Removes expired keys and the keys of lost slots, and evicts keys for `maxmemory`. If work is left, the next tick comes sooner.
    pub fn expire_and_evict(&mut self, engine: &mut Engine, is_starting: bool) {
        let now_ms = engine.core.steady_ms();
        let has_lost_keys = engine.core.is_cluster() && engine.cluster.drop_more_slots(&mut engine.core);
        if !expire_keys(engine, is_starting) || has_lost_keys {
            self.next_ms = now_ms + BUSY_TICK_MS;
        }
        // Evicting here catches a lowered `maxmemory`, and memory growth that no command caused.
        if engine.core.conditions().any(Conditions::MEMORY) && engine.core.evict() == Room::Later {
            self.next_ms = now_ms + EVICTION_TICK_MS;
        }
    }

    /// Removes the surplus keys from the table of tracked keys, and then the clients that have left, for a bounded time.
    pub fn tidy_tracking(&mut self, engine: &mut Engine) {
        let began_ns = monotonic_ns();
        let has_time = || monotonic_ns() - began_ns < TRACKING_NS;
        while engine.core.limit_tracked_keys(TRACKING_PORTION) {
            if !has_time() {
                self.next_ms = self.next_ms.min(engine.core.steady_ms() + BUSY_TICK_MS);
                return;
            }
        }
        while engine.core.forget_departed_readers(TRACKING_PORTION) && has_time() {}
    }

    /// Runs a slice of active defragmentation.
    pub fn defragment(&mut self, engine: &mut Engine, defragmenter: &mut Defragmenter) {
        let began_ns = monotonic_ns();
        if let Some(next_ms) = engine.core.defragment(defragmenter) {
            self.next_ms = self.next_ms.min(next_ms);
            let took_ms = monotonic_ns().saturating_sub(began_ns) / 1_000_000;
            engine.core.note_latency("active-defrag-cycle", took_ms);
        }
    }
}

/// The statistics of one round.
#[derive(Debug)]
pub struct Round {
    began_ns: u64,
    commands: u64,
    command_ns: u64,
}

impl Round {
    /// Begins the round's statistics, once its batch has run.
    #[inline]
    pub fn after_batch(engine: &Engine, commands_before: u64) -> Self {
        // CONFIG RESETSTAT may have reset the counter.
        let commands = engine.stats().commands_total.saturating_sub(commands_before);
        // The engine reads the clock after each command anyway.
        let batch_ns = engine.core.batch_ns();
        let command_ns = if commands > 0 { batch_ns.end - batch_ns.start } else { 0 };
        Self { began_ns: batch_ns.start, commands, command_ns }
    }

    /// Adds the finished round to the engine's statistics.
    #[inline]
    pub fn finish(self, engine: &mut Engine) {
        let (rounds, took_ns) = (&mut engine.stats_mut().rounds, stopwatch_ns().saturating_sub(self.began_ns));
        rounds.count += 1;
        rounds.durations.add(took_ns);
        rounds.longest_ns = rounds.longest_ns.max(took_ns);
        rounds.command_ns += self.command_ns;
        rounds.commands_max = rounds.commands_max.max(self.commands);
    }
}

/// After the commands of a round: notes how much memory is still being freed, and writes the invalidations that the commands caused.
pub fn before_replies(engine: &mut Engine, freer: &Freer, connections: &mut Connections) {
    engine.core.set_freeing(freer.counts.pending_bytes() + connections.abandoned_bytes());
    engine.store().keyspace.forget_kept();
    engine.core.broadcast_invalidations();
}

/// Hands what the round has discarded to the freeing thread.
pub fn free_trash(engine: &mut Engine, freer: &Freer) {
    let is_limited = engine.config().maxmemory.get() > 0;
    let keyspace = &mut engine.store_mut().keyspace;
    if keyspace.has_trash() {
        let counts = is_limited || keyspace.snapshots_alive() > 0;
        let bytes = if counts { keyspace.weigh_trash() } else { 0 };
        let trash = keyspace.take_trash();
        let objects = trash.keys();
        freer.free(trash, Size { objects, bytes });
        engine.core.add_freeing(bytes);
    }
    while let Some(interpreter) = engine.scripts_mut().discarded.pop() {
        let bytes = interpreter.memory_used();
        freer.free(interpreter, Size { objects: 0, bytes });
        engine.core.add_freeing(bytes);
    }
    for readers in engine.store_mut().tracking.discarded.drain(..) {
        freer.free(readers, Size::default());
    }
}

/// Forgets the expired tokens of streams, and marks the keys whose blocked clients are due.
pub fn expire_stream_state(engine: &mut Engine) {
    engine.store_mut().expire_tokens(TOKENS_PER_TICK);
    engine.store_mut().signal_due();
}

/// Removes expired keys, for a bounded time. Returns false if expired keys remain.
fn expire_keys(engine: &mut Engine, is_starting: bool) -> bool {
    let started = monotonic_ns();
    if engine.store().is_replica && !engine.store().frozen {
        while engine.store_mut().expire_own(EXPIRE_PORTION) == EXPIRE_PORTION && monotonic_ns() - started < EXPIRE_NS {}
        engine.core.propagate(0, b"");
    }
    if engine.store().is_replica || !engine.store().active_expire || !engine.core.may_remove_keys() || is_starting {
        return true;
    }
    let effort = engine.config().active_expire_effort.get() as u64;
    let mut all_done = true;
    for db in 0..engine.store().keyspace.databases() {
        // There may be tens of thousands of databases.
        let data = engine.store().keyspace.db(db);
        if data.expires_len() == 0 && data.expiring_hashes() == 0 {
            continue;
        }
        loop {
            let removed = engine.store_mut().expire_some(db, EXPIRE_PORTION);
            engine.core.propagate(db, b"");
            if removed < EXPIRE_PORTION {
                break;
            }
            if monotonic_ns() - started > EXPIRE_NS * effort {
                engine.store_mut().stats.expire_cap_reached += 1;
                all_done = false;
                break;
            }
        }
    }
    let took_ns = monotonic_ns() - started;
    engine.core.note_latency("expire-cycle", took_ns / 1_000_000);
    engine.store_mut().stats.expire_ns += took_ns;
    engine.store_mut().note_stale_keys(all_done);
    all_done
}

/// Samples the rates and the peak of memory.
pub fn sample(engine: &mut Engine) {
    let steady_ms = engine.core.steady_ms();
    let now_s = engine.store().now_ms / 1000;
    let used = engine.store().meter.used();
    let stats = engine.stats_mut();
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
    stats.rates.sample(steady_ms, counters);
    if used > stats.peak_memory {
        stats.peak_memory = used;
        stats.peak_memory_at_s = now_s;
    }
}

/// The upkeep that is due once a second.
pub fn each_second(cx: &mut Context, defragmenter: &mut Defragmenter) {
    // The process works in the data folder, which may have been renamed, or removed and created again.
    match std::env::current_dir() {
        Ok(folder) => cx.engine.config_mut().dir.0 = folder.display().to_string(),
        Err(_) => _ = std::env::set_current_dir(cx.engine.config().dir.get()),
    }
    super::stuck::note_readers(cx);
    close_idle_clients(cx);
    super::stuck::close_stuck_clients(cx);
    // A client above its soft limit may get no more output, and then no send would check how long it has been above the limit.
    let over = cx.engine.clients().iter().filter(|(_, client)| client.soft_limit_since_ms.is_some());
    for id in over.filter_map(|(key, _)| cx.conn_of(key)).collect::<Vec<_>>() {
        limits::check_output(cx, id);
    }
    cx.engine.core.count_all_client_memory();
    cx.engine.store().meter.refresh();
    if cx.engine.config().activedefrag {
        defragmenter.review(cx.engine.core.steady_ms(), cx.engine.config(), keyspace::memory::allocator());
    }
}

fn close_idle_clients(cx: &mut Context) {
    let now_ms = cx.engine.core.steady_ms();
    let limit_ms = cx.engine.config().timeout.get() * 1000;
    if limit_ms == 0 {
        return;
    }
    let exempt = ClientFlags::REPLICA
        | ClientFlags::PRIMARY
        | ClientFlags::BLOCKED
        | ClientFlags::PUBSUB
        | ClientFlags::MONITOR
        | ClientFlags::POSTPONED
        | ClientFlags::DEBUGGING;
    let idle = cx
        .engine
        .clients()
        .iter()
        .filter(|(_, client)| !client.flags.any(exempt) && now_ms - client.active_ms > limit_ms);
    for key in idle.map(|(key, _)| key).collect::<Vec<ClientKey>>() {
        let has_read = cx.conn_of(key).is_some_and(|id| cx.connections.poll_peer_progress(id));
        let client = &mut cx.engine.clients_mut()[key];
        let may_read_at_relay = client.is_relay_link()
            && client.traffic.sending_bytes > 0
            && now_ms - client.active_ms <= limit_ms + RELAY_BUFFERS_MS;
        if has_read {
            client.active_ms = now_ms;
        } else if !may_read_at_relay {
            log!(Verbose, "Closing idle client");
            cx.engine.core.close(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ticks_of_a_voter_fall_into_the_rounds_of_its_probes() {
        for (is_in_quorum, expected) in [(true, 0), (false, 90)] {
            let mut timers = Timers::new(0);
            let mut own_rounds = 0;
            for now_ms in 0..12_000 {
                let has_probe = now_ms % 90 == 41;
                if has_probe || now_ms >= timers.next_ms() {
                    timers.begin_tick(now_ms, is_in_quorum);
                    own_rounds += i32::from(!has_probe && now_ms >= 3000);
                }
            }
            assert_eq!(own_rounds, expected);
        }
    }
}
