//! Cluster mode: joins the cluster's core to the member and to the host.
//!
//! ```text
//!   links: packets, open, closed ─┐                    ┌─► connect, send, close, save    (the host)
//!   clients: CLUSTER, PUBLISH ────┼─► Cluster::handle ─┼─► follow, promote, pause        (the member)
//!   member: offset, link, role ───┤                    └─► routes, replies, messages     (the host)
//!   threads: saved; the clock ────┘
//! ```
//! The core is told the state of the data before each event. Each step carries out the core's actions before it returns, so the next
//! command sees their effects (`deferred.rs` has the exception). The steps panic outside cluster mode.

mod data;
mod deferred;
mod moves;
mod setslot;
mod state;

pub use state::ClusterState;

use crate::{DataNode, Host};
use base::slots::SlotSet;
use cluster::moves::MoveEvent;
use cluster::{Action, Answer, Caller, ClientId, CommitStatus, Event, Facts, Millis, ProposalId, Reply, Settings};
use repl::ClusterOrder;

/// The core's clock is this far ahead of the steady clock, so that "long ago" is distinct from "never".
const CLOCK_START_MS: i64 = 1_000_000_000;

/// The data and the I/O of a node in cluster mode.
pub trait ClusterHost: Host {
    /// Reads the clocks: see [`moment`].
    fn clock(&self) -> Millis;

    /// The steady clock at the beginning of this round, milliseconds.
    fn round_ms(&self) -> i64;

    /// The node, and the facts that its core may look up during a command.
    fn node_with_facts(&mut self) -> (&mut DataNode, impl Facts);

    /// Whether there are any keys or functions.
    fn has_data(&self) -> bool;

    /// Whether a script has begun and not ended.
    fn is_script_suspended(&self) -> bool;

    /// Closes the client of the suspended script.
    fn close_script_client(&mut self);

    /// Whether anybody has paused writes, so that the stream must not grow.
    fn are_writes_paused(&self) -> bool;

    /// Whether the server may delete keys by itself, and so may write to the stream.
    fn may_remove_keys(&self) -> bool;

    /// Whether a `MIGRATE` has yet to delete its keys.
    fn has_migrating_keys(&self) -> bool;

    /// Whether keys of these slots are still to be deleted.
    fn is_dropping(&self, slots: &SlotSet) -> bool;

    /// The list of open slots that a full sync has delivered since the last call, if any.
    fn take_synced_slots(&mut self) -> Option<String>;

    /// Takes the oldest slot migration event that the core has not handled yet.
    fn next_move_event(&mut self) -> Option<MoveEvent>;

    /// Appends a slot migration event to the queue.
    fn queue_move_event(&mut self, event: MoveEvent);

    /// Puts a command that changes no key into the replication stream.
    fn replicate(&mut self, command: StreamCommand);

    /// Gives the member [`member::Event::AwaitsReplicas`], by the end of the batch.
    fn ask_replicas(&mut self);

    /// Answers a `SETSLOT` that has waited for the replicas, if its client is still there.
    fn answer_setslot(&mut self, client: ClientId, reply: Reply);

    /// Does the host's part of an action of the core. The node then gives the member its part.
    fn carry_out_for_cluster(&mut self, action: Action);
}

/// What a primary tells its replicas about the cluster.
#[derive(Debug)]
pub enum StreamCommand {
    /// `CLUSTER` with these words, which restate an open slot.
    SetSlot(Vec<String>),
    /// The list of the primary's slot imports.
    Imports(String),
    /// `CLUSTER SYNCSLOTS` with these words.
    SyncSlots(Vec<String>),
}

/// Converts a time of the steady clock to the core's clock.
pub fn moment(steady_ms: i64) -> u64 {
    (CLOCK_START_MS + steady_ms).max(0) as u64
}

// Events.

/// Gives the core an event, and carries out the resulting actions.
pub fn handle(host: &mut impl ClusterHost, event: Event<'_>) {
    report_data(host);
    call(host, |host, now| host.node_mut().cluster_mut().handle(now, event));
    report_keys(host);
}

/// Lets the core look at the keys of the open slots that this shard has lost.
fn report_keys(host: &mut impl ClusterHost) {
    if state(host).core().awaits_keys() {
        call(host, |host, now| {
            let (node, facts) = host.node_with_facts();
            node.cluster_mut().look_at_keys(now, &facts);
        });
    }
}

/// Runs `call`, which may use [`DataNode::cluster_mut`], and then carries out the core's actions.
pub fn call<H: ClusterHost, T>(host: &mut H, call: impl FnOnce(&mut H, Millis) -> T) -> T {
    let now = host.clock();
    let result = call(host, now);
    run_actions(host);
    result
}

/// Tells the core what has changed about the data, the link and the commit quorum.
pub fn report_data(host: &mut impl ClusterHost) {
    if let Some(list) = host.take_synced_slots() {
        call(host, |host, now| host.node_mut().cluster_mut().handle(now, Event::Synced(list.as_bytes())));
    }
    // Until a deferred change of role is carried out, the member's offset belongs to another history.
    if !state(host).deferred.is_empty() {
        return;
    }
    let data = data::of(&host.node().member, || host.has_data());
    let (member, state) = host.node_mut().parts();
    if let Some(ownership) = state.note_ownership(member) {
        let now = host.clock();
        host.node_mut().cluster_mut().handle(now, Event::SlotOwnership(ownership.as_deref()));
    }
    if self::state(host).note_data(data) {
        let now = host.clock();
        host.node_mut().cluster_mut().handle(now, Event::Data(data));
    }
    run_actions(host);
}

/// Reports that the data loaded at startup is installed, so the node may join the bus.
pub fn loaded(host: &mut impl ClusterHost, slots_with_keys: &SlotSet) {
    if host.node().member.lacks_voter_file() {
        let has_record = host.node().member.quorum_record_text().is_some();
        handle(host, Event::NoVoterFile { has_record });
    }

    let offset = data::of(&host.node().member, || host.has_data()).offset;
    handle(host, Event::Loaded { slots_with_keys, offset });
}

/// Passes the settings to the core if they have changed.
pub fn configure(host: &mut impl ClusterHost, settings: Settings) {
    if settings != state(host).settings {
        handle(host, Event::Settings(&settings));
        state(host).settings = settings;
    }
}

// Commands.

/// Brings the core up to date. This precedes each `CLUSTER` command.
pub fn prepare_command(host: &mut impl ClusterHost) {
    catch_up(host);
    report_data(host);
    report_moves(host);
}

/// Runs a subcommand of `CLUSTER`; `words` begins with the subcommand's name. `propagate` puts the request into the replication stream, if
/// the replicas must get it first. `respond` takes the answer before the core's actions run, because one of those actions may be the
/// postponed reply.
pub fn command<H: ClusterHost, T>(
    host: &mut H,
    caller: Caller,
    words: &[&[u8]],
    propagate: impl FnOnce(&mut H),
    respond: impl FnOnce(&mut H, Answer) -> T,
) -> T {
    let waits = setslot::begin(host, caller, words, propagate);
    call(host, |host, now| {
        let answer = if waits {
            Answer::Later
        } else {
            let (node, facts) = host.node_with_facts();
            node.cluster_mut().command(now, caller, words, &facts)
        };
        respond(host, answer)
    })
}

/// Returns the proposal of a `MIGRATE` and the proposal's commit status. If `proposal` is `None`, a new one is made: see
/// [`cluster::Cluster::begin_migrate`].
pub fn confirm_migrate(
    host: &mut impl ClusterHost,
    slot: u16,
    proposal: Option<ProposalId>,
) -> Option<(ProposalId, CommitStatus)> {
    let now = host.clock();
    let proposal = proposal.or_else(|| host.node_mut().cluster_mut().begin_migrate(now, slot))?;
    run_actions(host);
    Some((proposal, state(host).core().commit_status(proposal)))
}

/// Reports that the `MIGRATE` with this proposal has ended: see [`cluster::Cluster::end_migrate`].
pub fn end_migrate(host: &mut impl ClusterHost, proposal: ProposalId, slot: u16, is_sure: bool) {
    catch_up(host);
    report_data(host);
    call(host, |host, now| host.node_mut().cluster_mut().end_migrate(now, proposal, slot, is_sure));
}

// The steps of a round.

/// Runs the core's timers, if one is due.
pub fn tick(host: &mut impl ClusterHost) {
    let now = moment(host.round_ms());
    if state(host).core().next_deadline().is_some_and(|deadline| deadline <= now) {
        handle(host, Event::Tick);
    }
}

/// Tells the core what the batch has done, and ends the waits that are over. `flush_streams` serves the sockets of slot migrations.
pub fn end_batch<H: ClusterHost>(host: &mut H, flush_streams: impl FnOnce(&mut H)) {
    catch_up(host);
    run_actions(host);
    report_data(host);
    setslot::finish(host);
    report_keys(host);
    // A script or a MIGRATE that began before the pause still writes.
    if state(host).owes_offset && !host.is_script_suspended() && !host.has_migrating_keys() {
        state(host).owes_offset = false;
        handle(host, Event::Paused { offset: host.node().member.offset() });
    }
    report_moves(host);
    moves::watch_replicas(host);
    flush_streams(host);
    moves::end_waits(host);
}

// The core's actions.

fn run_actions(host: &mut impl ClusterHost) {
    if let Some(roster) = state(host).note_roster() {
        host.node_mut().member_mut().set_roster(roster);
    }

    loop {
        let is_suspended = host.is_script_suspended();
        let state = state(host);
        let released = if is_suspended { None } else { state.deferred.release() };
        let Some(action) = released.or_else(|| state.core_mut().poll()) else { return };
        if is_suspended && deferred::changes_role_or_data(&action) {
            defer(host, action);
        } else {
            carry_out(host, action);
        }
    }
}

fn defer(host: &mut impl ClusterHost, action: Action) {
    if matches!(action, Action::Follow { .. } | Action::DropSlots(_)) && !host.node().member.is_replica() {
        // Another node may own the script's keys by now, so its client must not be told of a success.
        host.close_script_client();
    }
    state(host).deferred.hold(action);
}

fn carry_out(host: &mut impl ClusterHost, action: Action) {
    if let Action::Move(action) = &action {
        state(host).moves.note(action);
    } else if let Action::PauseWrites | Action::ResumeWrites = action {
        state(host).owes_offset = action == Action::PauseWrites;
    }
    let event = data::event_for(&action, state(host).core());
    host.carry_out_for_cluster(action);
    if let Some(event) = event {
        host.handle(event);
    }
}

fn report_moves(host: &mut impl ClusterHost) {
    while let Some(event) = host.next_move_event() {
        handle(host, Event::Move(event));
    }
}

/// Moves the changes of the data into the log, so that the member's offset covers them.
fn catch_up(host: &mut impl Host) {
    host.change(|_, _| ());
}

pub(crate) fn order(host: &mut impl Host, order: ClusterOrder) {
    host.handle(data::order_event(order));
}

#[inline]
fn state(host: &mut impl Host) -> &mut ClusterState {
    host.node_mut().parts().1
}
