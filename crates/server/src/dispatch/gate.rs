//! Reports a round's requests and replies to the member's commit gate, and carries out the gate's refusals. The rules are in
//! `member/src/commit.rs`.

use super::Command;
use super::context::{Context, key_of};
use crate::io::{Batch, Connections, Part, Peer, Unprompted};
use engine::clients::{ClientFlags, ClientKey};
use engine::engine::Engine;
use engine::store::footprints::Footprint;
use member::{Access, Gate, Output, Refused, ReplyBarrier};
use net::ConnId;
use relay::HELLO_CHANNEL;
use spec::Flags;

/// A marker that replaces the key hash of a request that the engine has to resolve. It means that the request uses no data.
const NO_DATA: u64 = 1;
/// Like `NO_DATA`, for a request that uses no data but shows ACL users.
const SHOWS_USERS: u64 = 2;
/// Like `NO_DATA`, for a request that publishes.
const PUBLISHES: u64 = 3;

/// Marks the requests that the engine has to resolve and that use no data, in the parts from `first_part` on. This must happen while the
/// bytes of the requests are still available.
pub fn mark_requests_without_data(
    engine: &Engine,
    connections: &Connections,
    batch: &mut Batch<Command>,
    first_part: usize,
) {
    for part in &batch.parts[first_part..] {
        let Some(bytes) = connections.bytes(part) else { continue };
        for at in part.requests.clone() {
            let request = &batch.requests[at];
            let uses_data = |command: &engine::table::Command| command.flags.any(Flags::USES_DATA | Flags::RUNS_QUEUED);
            if request.command.is_some() {
                continue;
            }
            match engine.core.resolve(&batch.args(bytes, request)) {
                Ok(command) if uses_data(command) || engine.core.flags_for_notes(command).is_some() => {}
                Ok(command) if command.spec.publishes() => batch.hashes[at] = PUBLISHES,
                Ok(command) if command.flags.has(Flags::SHOWS_USERS) => batch.hashes[at] = SHOWS_USERS,
                // Libraries try unknown commands when they connect, and that error must not wait for a commit.
                Ok(_) | Err(_) => batch.hashes[at] = NO_DATA,
            }
        }
    }
}

/// What a request may have done, judged by its command alone.
fn access(command: Command, hash: u64) -> Access {
    let Some(command) = command else {
        return match hash {
            NO_DATA | PUBLISHES => Access::Nothing,
            SHOWS_USERS => Access::Users,
            _ => Access::Write(None),
        };
    };

    let key = command.spec.has_single_key().then_some(hash);
    if command.flags.any(Flags::WRITE | Flags::RUNS_QUEUED) || command.program.is_some() {
        Access::Write(key)
    } else if key.is_some() || command.flags.has(Flags::READONLY) {
        Access::Read(key)
    } else {
        Access::Nothing
    }
}

fn publishes(command: Command, hash: u64) -> bool {
    command.map_or(hash == PUBLISHES, |command| command.spec.publishes())
}

/// Like `access`, while writes are refused. A refused write must not wait for the disks, nor make reads of its key wait.
#[cold]
fn access_without_writes(command: Command, hash: u64) -> Access {
    let access = access(command, hash);
    if command.is_some_and(|command| command.flags.has(Flags::WRITE)) {
        Access::Nothing
    } else if matches!(access, Access::Write(_)) {
        Access::Read(None)
    } else {
        access
    }
}

fn access_by(footprint: &Footprint) -> Access {
    match *footprint {
        Footprint::Read(hash) => Access::Read(Some(hash)),
        Footprint::Changed(hash) => Access::Write(Some(hash)),
        Footprint::Message => Access::Message,
        Footprint::NoKey => Access::NoKey,
        Footprint::ReadAll => Access::Read(None),
        Footprint::Part(_) | Footprint::Unknown => Access::Nothing,
    }
}

/// Removes the footprints before the next part from `rest`, and returns them.
fn take_until_part<'a>(rest: &mut &'a [Footprint]) -> &'a [Footprint] {
    let end = rest.iter().position(|footprint| matches!(footprint, Footprint::Part(_))).unwrap_or(rest.len());
    let (own, later) = rest.split_at(end);
    *rest = later;
    own
}

/// The same for the part with this index. A part that has not run has no footprints.
fn take_part<'a>(rest: &mut &'a [Footprint], index: usize) -> &'a [Footprint] {
    let Some(later) = rest.strip_prefix(&[Footprint::Part(index)]) else { return &[] };
    *rest = later;
    take_until_part(rest)
}

/// The hashes of the keys that the primary's stream may have changed in a batch. `None` stands for any key, or a user.
pub fn changes_by_stream<'a>(
    engine: &'a Engine,
    batch: &'a Batch<Command>,
    connections: &'a Connections,
) -> impl Iterator<Item = Option<u64>> + 'a {
    let footprints = engine.store().footprints.all_known();
    let known = footprints.unwrap_or_default().iter().filter_map(|footprint| match footprint {
        Footprint::Changed(hash) => Some(Some(*hash)),
        Footprint::Part(_)
        | Footprint::Read(_)
        | Footprint::ReadAll
        | Footprint::Message
        | Footprint::NoKey
        | Footprint::Unknown => None,
    });

    let parts = if footprints.is_some() { &[] } else { &batch.parts[..] };
    let is_stream = |part: &&Part| connections.get(part.conn).is_none_or(|conn| conn.peer == Peer::Primary);
    let requests = parts.iter().filter(is_stream).flat_map(move |part| {
        let bytes = connections.bytes(part);
        let is_receipt =
            move |at: usize| bytes.is_some_and(|bytes| relay::is_receipt(&batch.args(bytes, &batch.requests[at])));
        part.requests.clone().filter(move |at| !is_receipt(*at))
    });
    known.chain(requests.map(|at| match access(batch.requests[at].command, batch.hashes[at]) {
        Access::Write(key) => key,
        Access::Read(_) | Access::Message | Access::NoKey | Access::Offset | Access::Users | Access::Nothing => None,
    }))
}

/// Whether the sentinels' hello messages are the only unprompted output that a client can get. Hellos must flow even while nothing commits.
pub fn hears_only_hellos(engine: &Engine, key: ClientKey) -> bool {
    engine.clients().get(key).is_some_and(|client| {
        let is_plain = client.out.protocol == resp::Protocol::V2 && !client.flags.any(ClientFlags::MONITOR);
        is_plain && client.subscriptions.is_only_channel(HELLO_CHANNEL)
    })
}

/// How many replies the requests of a part may have got. The caller only needs to tell one reply from several.
fn replies(batch: &Batch<Command>, part: &Part) -> usize {
    // An unsubscribe command replies once for each channel, and afterwards nothing shows that the client was a subscriber.
    let unsubscribes =
        || batch.requests[part.requests.start].command.is_some_and(|command| command.flags.has(Flags::UNSUBSCRIBES));
    part.answered() + usize::from(part.answered() == 1 && unsubscribes())
}

/// What the replies of big reads wait for. A reply gets the barrier of its read's admission, so later writes do not hold it back.
#[derive(Debug, Default)]
pub struct LateReplies {
    /// The barrier of each read that was admitted while the gate was open.
    barriers: Vec<(ConnId, ReplyBarrier)>,
    /// The connections that have got such a reply, or its first byte, since the gate last ran.
    written: Vec<ConnId>,
}

impl LateReplies {
    /// A connection has new output from its big read.
    pub fn note(&mut self, id: ConnId) {
        self.written.push(id);
    }

    /// Called after the gate has seen all output: forgets the reads that have ended.
    #[inline]
    pub fn end_round(&mut self, cx: &Context) {
        self.written.clear();
        if !self.barriers.is_empty() {
            self.barriers.retain(|(id, _)| awaits_worker(cx.engine, cx.connections, *id));
        }
    }

    fn hold(&mut self, gate: &mut Gate, engine: &Engine, connections: &mut Connections) {
        for id in self.written.drain(..) {
            let barrier = self.barriers.iter().find(|(other, _)| *other == id).map(|(_, barrier)| *barrier);
            // Unprompted output is held as a whole, for all changes so far.
            if connections.get(id).is_some_and(|conn| conn.unprompted.is_none()) {
                hold(gate, engine, connections, id, barrier.unwrap_or_default());
            }
        }
    }
}

fn awaits_worker(engine: &Engine, connections: &Connections, id: ConnId) -> bool {
    connections.get(id).and_then(key_of).is_some_and(|key| engine.clients().awaits_worker(key))
}

/// Holds the new replies that depend on uncommitted changes. `batch` is the one that has run since the last call, if any.
///
/// The connections in `unprompted` have output that answers no request of the batch: a served `BLMOVE`, a slow script, a message.
pub fn hold_replies(
    cx: &mut Context,
    batch: Option<&Batch<Command>>,
    unprompted: &[ConnId],
    late: &mut LateReplies,
    had_script: bool,
    was_unwritable: bool,
) {
    let Context { engine, membership, connections, .. } = cx;
    let mut probed = membership.take_told_offset();
    if !engine.sessions().confirming.is_empty() {
        probed.append(&mut engine.sessions_mut().confirming);
    }
    probed.sort_unstable();
    let has_changed_users = engine.sharing.take_change_of_users();
    let Some(mut gate) = membership.commit(engine) else { return engine.store_mut().removals.clear() };

    if has_changed_users {
        gate.users_changed();
    }

    let mut has_removals = false;
    engine.store_mut().removals.drain(|key| {
        has_removals = true;
        gate.removed(key);
    });

    let footprints = engine.store().footprints.complete();
    let is_all_known = engine.store().footprints.all_known().is_some();
    // A command that had to wait may have changed any key.
    let has_hidden_change = had_script || !unprompted.is_empty() && !is_all_known;
    if has_hidden_change || engine.store().footprints.has_general_change() {
        gate.request(Access::Write(None));
    }

    // Timers serve blocked clients too, outside any part.
    let mut rest = footprints.unwrap_or_default();
    gate.requests(take_until_part(&mut rest).iter().map(access_by));

    late.hold(&mut gate, engine, connections);

    let parts = batch.iter().flat_map(|batch| batch.parts.iter().map(move |part| (batch, part)));
    for (index, (batch, part)) in parts.enumerate() {
        let own = take_part(&mut rest, index);

        // Skip the primary's stream: a replica serves what its primary has accepted, even if its own disk does not have it yet.
        let is_unprompted = match connections.get_mut(part.conn) {
            Some(conn) if conn.peer == Peer::Primary => continue,
            // A client may have written in this batch before it became a replica, and others must wait for those writes.
            Some(conn) if conn.peer != Peer::Client => false,
            Some(conn) => {
                conn.new_replies += replies(batch, part);
                conn.unprompted.is_some()
            }
            None => false,
        };

        let mut barrier = gate.requests(own.iter().map(access_by));
        if !is_all_known && (footprints.is_none() || own.contains(&Footprint::Unknown)) {
            let judge = if was_unwritable { access_without_writes } else { access };
            let accesses = part.requests.clone().map(|at| judge(batch.requests[at].command, batch.hashes[at]));
            barrier = barrier.max(gate.requests(accesses));
        }
        if footprints.is_none() && engine.relayed.commits_messages(&engine.core) && !was_unwritable {
            let has_message = part.requests.clone().any(|at| publishes(batch.requests[at].command, batch.hashes[at]));
            if has_message {
                barrier = barrier.max(gate.request(Access::Message));
            }
        }

        // Any request can evict keys, and its own client may get the notification or invalidation among its replies.
        if has_removals && is_told_of_removals(engine, connections, part.conn) {
            barrier = barrier.max(gate.request(Access::Read(None)));
        }
        if !probed.is_empty()
            && connections.get(part.conn).and_then(key_of).is_some_and(|key| probed.binary_search(&key).is_ok())
        {
            barrier = barrier.max(gate.request(Access::Offset));
        }

        if part.is_cut() && awaits_worker(engine, connections, part.conn) {
            late.barriers.push((part.conn, barrier));
        }
        if !is_unprompted {
            hold(&mut gate, engine, connections, part.conn, barrier);
        }
    }

    // The slice of a suspended script counts as one more part, without replies.
    if let Some(batch) = batch {
        gate.requests(take_part(&mut rest, batch.parts.len()).iter().map(access_by));
    }

    debug_assert!(batch.is_none() || rest.is_empty(), "the parts leave their footprints in their order");
    gate.requests(rest.iter().map(access_by));

    for id in unprompted {
        let barrier = match connections.get(*id).and_then(key_of) {
            Some(key) if is_all_known => barrier_of_unprompted(&mut gate, engine, key, batch.is_some()),
            Some(_) | None => gate.unprompted(),
        };
        hold(&mut gate, engine, connections, *id, barrier);
    }
}

/// What all new output of a client waits for, if some of it answers no request. The gate has seen the round's changes.
fn barrier_of_unprompted(gate: &mut Gate, engine: &Engine, key: ClientKey, has_batch: bool) -> ReplyBarrier {
    let Some(client) = engine.clients().get(key) else { return gate.unprompted() };
    // Rule 64: a message waits for earlier writes, but not for the sync of earlier messages.
    if client.flags.any(ClientFlags::PUBSUB) && engine.propagation().may_defer_messages() {
        return gate.request(Access::Read(None));
    }

    let may_have_more =
        has_batch || client.flags.any(ClientFlags::PUBSUB | ClientFlags::MONITOR) || client.tracking.is_some();
    match engine.store().footprints.timeout_of(key) {
        Some(hashes @ [_, ..]) if !may_have_more => gate.requests(hashes.iter().map(|hash| Access::Read(Some(*hash)))),
        Some(_) | None => gate.unprompted(),
    }
}

fn is_told_of_removals(engine: &Engine, connections: &Connections, id: ConnId) -> bool {
    let Some(key) = connections.get(id).and_then(key_of).filter(|key| !hears_only_hellos(engine, *key)) else {
        return false;
    };
    engine.clients().get(key).is_some_and(|client| client.flags.any(ClientFlags::PUBSUB) || client.tracking.is_some())
}

fn hold(gate: &mut Gate, engine: &Engine, connections: &mut Connections, id: ConnId, barrier: ReplyBarrier) {
    let Some(conn) = connections.get_mut(id).filter(|conn| conn.peer == Peer::Client) else { return };
    let Some(key) = key_of(conn) else { return };
    let Some(client) = engine.clients().get(key) else { return };

    let end = client.out.buf.len();
    if end > conn.old_output {
        let start = std::mem::replace(&mut conn.old_output, end);
        let shared_bytes = client.out.shared_len_from(start);
        let is_one_reply = std::mem::take(&mut conn.new_replies) == 1;
        let output = Output { start, end, shared_bytes, is_one_reply, has_receipts: client.has_receipts() };

        // A script keeps its messages to its own caller until it ends. That caller must get the debugger's lines and
        // the error of the time limit meanwhile.
        if conn.unprompted == Some(Unprompted::Message) && engine.client_of_script() != Some(key) {
            gate.hold_message(key.0, barrier, output);
        } else {
            gate.hold(key.0, barrier, output);
        }
    }
}

/// Replaces refused output with one error. If that output was not exactly one reply, the client is out of step and is closed. In a commit
/// quorum the client is closed without an error.
pub fn refuse(cx: &mut Context, Refused { client, output, closes }: Refused) {
    let key = ClientKey(client);
    let error = cx.membership.aof_error();
    let Some(id) = cx.conn_of(key) else { return };
    let Some(client) = cx.engine.clients_mut().get_mut(key) else { return };

    // An invalidation may stand beside the reply of a tracking client, and must not be dropped silently.
    let may_have_pushes = client.flags.any(ClientFlags::PUBSUB | ClientFlags::MONITOR | ClientFlags::MULTI)
        || client.tracking.is_some() && client.out.protocol == resp::Protocol::V3;
    let stays_in_step = output.is_one_reply && output.end == client.out.buf.len() && !may_have_pushes;

    // An error in place of a reply would contradict the reply's receipt.
    let closes = closes || client.has_receipts();

    client.out.truncate(output.start);
    client.note_dropped_replies();
    if !closes {
        client.out.error(error.text());
    }
    if let Some(conn) = cx.connections.get_mut(id) {
        conn.old_output = client.out.buf.len();
    }
    cx.connections.touch(id);

    if closes {
        return close_with_unknown_outcome(cx, id, key);
    }

    cx.engine.stats_mut().count_error(error.code());
    if !stays_in_step {
        cx.engine.clients_mut().close_after_reply(key);
    }
}

/// Closes a client whose last request has an unknown outcome. Nothing may follow its released output, or the client would take it for
/// the reply: not the end of a blocking command, nor a message.
fn close_with_unknown_outcome(cx: &mut Context, id: ConnId, key: ClientKey) {
    // Close first and flush second, so that a relay learns that the session cannot continue.
    cx.engine.core.close(key);
    cx.flush(id);
}
