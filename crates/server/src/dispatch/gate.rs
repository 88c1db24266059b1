//! Shows the member's commit gate what a round has done, and carries out its refusals. The rules are in `member/src/commit.rs`.

use super::Command;
use super::context::{Context, key_of};
use crate::io::{Batch, Connections, Part, Peer};
use aof::CommitSeq;
use engine::client::{ClientFlags, ClientKey};
use engine::engine::Engine;
use engine::spec::Flags;
use member::{Access, Gate, Output, Refused};
use net::ConnId;

fn access(command: Command, hash: u64) -> Access {
    let Some(command) = command else { return Access::Write(None) };
    let key = command.spec.has_single_key().then_some(hash);
    if command.flags.any(Flags::WRITE | Flags::RUNS_QUEUED) || command.program.is_some() {
        Access::Write(key)
    } else if key.is_some() || command.flags.has(Flags::READONLY) {
        Access::Read(key)
    } else {
        Access::Nothing
    }
}

/// How many replies the requests of a part may have got. Only one or more than one matters.
fn replies(batch: &Batch<Command>, part: &Part) -> usize {
    // It confirms each channel, and afterwards nothing shows that the client was a subscriber.
    let unsubscribes = || {
        batch.requests[part.requests.start].command.is_some_and(|command| command.spec.name.ends_with("unsubscribe"))
    };
    part.answered() + usize::from(part.answered() == 1 && unsubscribes())
}

/// Holds the new replies that depend on uncommitted changes. `batch` is the one that has run since the last call, if any.
///
/// Output that does not answer a request of the batch (a served `BLMOVE`, a slow script, a message) is `unprompted`. Nothing shows what it
/// depends on, so all new output waits for everything then.
pub fn hold_replies(cx: &mut Context, batch: Option<&Batch<Command>>, has_unprompted: bool) {
    let Context { engine, membership, connections, .. } = cx;
    let Some(mut gate) = membership.commit(engine) else { return engine.store.removals.clear() };
    engine.store.removals.drain(|key| gate.removed(key));
    if let Some(batch) = batch {
        for part in &batch.parts {
            // A replica serves what its primary has accepted, whatever its own disk has.
            match connections.get_mut(part.conn) {
                Some(conn) if conn.peer != Peer::Client => continue,
                Some(conn) => conn.new_replies += replies(batch, part),
                None => {}
            }
            if !has_unprompted {
                let seqs =
                    part.requests.clone().map(|at| gate.request(access(batch.requests[at].command, batch.hashes[at])));
                let seq = seqs.max().unwrap_or_default();
                hold(&mut gate, engine, connections, part.conn, seq);
            }
        }
    }
    if has_unprompted {
        let seq = gate.request(Access::Write(None));
        for index in 0..connections.touched().len() {
            hold(&mut gate, engine, connections, connections.touched()[index], seq);
        }
    }
}

fn hold(gate: &mut Gate, engine: &Engine, connections: &mut Connections, id: ConnId, seq: CommitSeq) {
    let Some(conn) = connections.get_mut(id).filter(|conn| conn.peer == Peer::Client) else { return };
    let Some(key) = key_of(conn) else { return };
    let end = engine.clients.get(key).map_or(0, |client| client.out.buf.len());
    if end > conn.old_output {
        let start = std::mem::replace(&mut conn.old_output, end);
        gate.hold(key.0, seq, Output { start, end, is_one_reply: std::mem::take(&mut conn.new_replies) == 1 });
    }
}

/// Replaces refused output with one error. Unless it was one reply, the client is out of step and is closed.
pub fn refuse(cx: &mut Context, Refused { client, output }: Refused) {
    let (key, error) = (ClientKey(client), cx.membership.aof_error());
    let (Some(id), Some(client)) = (cx.conn_of(key), cx.engine.clients.get_mut(key)) else { return };
    // An invalidation may stand beside the reply of a tracking client, and must not be dropped silently.
    let may_have_pushes = client.flags.any(ClientFlags::PUBSUB | ClientFlags::MONITOR | ClientFlags::MULTI)
        || client.tracking.is_some() && client.out.protocol == resp::Protocol::V3;
    let stays_in_step = output.is_one_reply && output.end == client.out.buf.len() && !may_have_pushes;
    client.out.buf.truncate(output.start);
    client.out.error(error.text());
    if let Some(conn) = cx.connections.get_mut(id) {
        conn.old_output = client.out.buf.len();
    }
    cx.connections.touch(id);
    cx.engine.stats.count_error(error.code());
    if !stays_in_step {
        cx.engine.close_after_reply(key);
    }
}
