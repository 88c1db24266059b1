//! The order of a round of the event loop, and the only place that takes actions from the member.
//!
//! ```text
//!   begin ─► input … ─► end_input ─► the host runs its commands ─► end ─► tick, if one is due ─► end
//!
//!   end:  end_batch ─► commit (append, sync) ─► feed the replicas ─► send the replies
//! ```
//! The actions of an input are carried out before the next input. Those of commands wait for the end of the batch.

use crate::{Host, clustered};
use member::{Action, BootTime, Event, Now, Start};
use repl::ClusterOrder;

/// The I/O of a round. A host overrides a provided method only if it has the feature that the method serves.
pub trait RoundHost: Host {
    /// The time of this round, as the member takes it.
    fn now(&self) -> Now;

    /// Reads the clock of leases. Only a commit quorum needs it.
    fn boot_ms(&self) -> BootTime {
        BootTime::default()
    }

    /// Carries out an action of the member.
    fn carry_out(&mut self, action: Action);

    /// Whether any connection has closed without its owner having been told.
    fn has_departures(&self) -> bool {
        false
    }

    /// Tells the owners of closed connections that those connections have closed.
    fn report_departures(&mut self) {}

    /// Whether commands have left work that needs more than the data, such as closing a client.
    fn has_effects(&self) -> bool {
        false
    }

    /// Does the work that commands have left. Calls `run_actions` wherever the member's actions cannot wait for the rest of that work.
    fn apply_effects(&mut self, _run_actions: impl Fn(&mut Self)) {}

    /// Calls [`clustered::tick`] in cluster mode. Returns whether it made the call.
    fn tick_cluster(&mut self) -> bool {
        false
    }

    /// Begins to receive a full sync that the primary has announced. Returns whether there was one.
    fn begin_reception(&mut self) -> bool {
        false
    }

    /// Makes the changes that belong to this batch although no request of it makes them, such as the deletions of a `MIGRATE`.
    fn finish_commands(&mut self) {}

    /// Gives the cluster's core or the sentinel its part of the round: see [`clustered::end_batch`].
    fn drive_mode(&mut self) {}

    /// Runs `commit`, for a host that measures it.
    fn measure_commit(&mut self, commit: impl FnOnce(&mut Self)) {
        commit(self);
    }

    /// Calls [`Member::commit`](member::Member::commit), and shows the commit gate all new replies.
    fn hold_replies(&mut self);

    /// Checks whether a job of the append-only file has ended, unless the host receives job completions as inputs.
    fn begin_appends(&mut self) {}

    /// Reports a finished job of the append-only file, and has the member append to the file.
    fn append(&mut self) {
        self.handle(Event::Append);
    }

    /// Whether a job of the append-only file has ended since the last append. With `waits` the host first waits for the running job.
    fn collect_job(&mut self, waits: bool) -> bool;

    /// Sends each replica what [`Member::feeder`](member::Member::feeder) has for it.
    fn feed_replicas(&mut self, may_flush: bool);

    /// Sends the output that the commit gate allows, and trims the log.
    fn send_replies(&mut self);

    /// Runs the host's own timers of replication.
    fn tick_replication(&mut self) {}
}

/// Starts the member. `introduce` tells it the server's address. The host then loads its files.
pub fn start<H: RoundHost>(host: &mut H, mut start: Start, introduce: impl FnOnce(&mut H)) {
    if let Some(state) = host.node().cluster_state() {
        // The member must know its primary before the data is loaded, in order to resume from there.
        start.follows = state.primary();
    }

    host.handle(Event::Start(Box::new(start)));
    if host.node().cluster().is_some() {
        clustered::order(host, ClusterOrder::Enable);
    }

    input(host, introduce);
    host.drive_mode();
}

/// Begins a round at this time of the steady clock, before any input.
#[inline]
pub fn begin(host: &mut impl RoundHost, now_ms: i64) {
    if !host.node_mut().member.begin_round(now_ms) {
        host.handle(Event::RoundBegins);
    }
    check_for_gap(host);
}

#[inline]
fn check_for_gap(host: &mut impl RoundHost) {
    if !host.node().member.needs_boot_clock() {
        return;
    }

    let boot_ms = host.boot_ms();
    if !host.node_mut().member.note_running(boot_ms) {
        host.handle(Event::Woken);
    }
}

/// Has `take` handle one input that is not a command, and carries out the resulting actions. The next input may depend on those actions:
/// for example, the last answer of a handshake turns a link into a client.
#[inline]
pub fn input<H: RoundHost>(host: &mut H, take: impl FnOnce(&mut H)) {
    take(host);
    run_actions(host);
}

/// All input has been read. The cluster's timers run only now, so that after a stall the pongs that waited count first.
#[inline]
pub fn end_input(host: &mut impl RoundHost) {
    let has_ticked = host.tick_cluster();
    if has_ticked {
        run_actions(host);
    }
    let is_announced = host.begin_reception();
    if is_announced {
        run_actions(host);
    }
}

/// Does everything that follows from commands and timers.
#[inline]
pub fn end(host: &mut impl RoundHost) {
    end_batch(host);
    commit_and_reply(host);
}

/// The first half of [`end`]: afterwards the log has all changes of the round.
#[inline]
pub fn end_batch(host: &mut impl RoundHost) {
    host.finish_commands();
    run_effects(host);
    host.drive_mode();
    host.handle(Event::BatchDone);
    run_effects(host);
}

/// The second half of [`end`]. It serves the append-only file first, then the replicas, then the clients. So an acknowledged write is on
/// its way to the replicas even if the process is killed.
#[inline]
pub fn commit_and_reply(host: &mut impl RoundHost) {
    if !host.node().member.is_idle() {
        commit(host, false);
        run_effects(host);
    }

    let now = host.now();
    let may_flush = host.node_mut().member.feeder().begin(now);
    // The member may have cut a replica off.
    run_actions(host);
    host.feed_replicas(may_flush);
    host.send_replies();
}

/// Runs the member's timers. [`end`] must follow.
pub fn tick(host: &mut impl RoundHost, has_sentinel_subscriber: bool) {
    // The process may have stalled in the middle of this round, and a heartbeat may be due.
    check_for_gap(host);
    input(host, |host| host.handle(Event::Tick { has_sentinel_subscriber }));
    host.tick_replication();
    input(host, |host| host.handle(Event::TickDone));
}

/// Writes and syncs the append-only file whatever its policy, and waits for that.
pub fn flush_aof(host: &mut impl RoundHost) {
    if !host.node().member.aof().is_idle() {
        host.handle(Event::FlushAof);
        commit(host, true);
        host.handle(Event::AofFlushed);
    }
}

/// Shows the commit gate the new replies, and appends to the file. With `waits` it returns only when no job is left.
fn commit(host: &mut impl RoundHost, waits: bool) {
    host.measure_commit(|host| {
        let has_file = !host.node().member.aof().is_idle();
        host.hold_replies();
        if !has_file {
            // The event also advances the commit quorum.
            return host.handle(Event::Append);
        }

        host.begin_appends();
        loop {
            input(host, RoundHost::append);
            let has_outcome = host.collect_job(waits);
            if !has_outcome {
                break;
            }
        }
    });
}

/// Applies the effects of commands and carries out the member's actions, until neither are left.
#[inline(always)]
fn run_effects(host: &mut impl RoundHost) {
    if host.has_effects() || has_actions(host) {
        drain_effects(host);
    }
}

#[inline(never)]
fn drain_effects(host: &mut impl RoundHost) {
    while host.has_effects() || has_actions(host) {
        host.apply_effects(run_actions);
        run_actions(host);
    }
}

#[inline(always)]
fn has_actions(host: &impl RoundHost) -> bool {
    host.node().member.has_actions() || host.has_departures()
}

/// Does what the member has asked for, and reports closed connections.
#[inline]
fn run_actions(host: &mut impl RoundHost) {
    if has_actions(host) {
        drain_actions(host);
    }
}

#[inline(never)]
fn drain_actions(host: &mut impl RoundHost) {
    loop {
        while let Some(action) = host.node_mut().member.poll() {
            host.carry_out(action);
        }
        if !host.has_departures() {
            return;
        }
        host.report_departures();
    }
}
