//! Puts `CLUSTER SETSLOT` into the replication stream, and watches the replicas' acknowledgements. `cluster/src/replicated_setslot.rs` has the rules.

use crate::dispatch::membership::Membership;
use cluster::{Caller, PendingSetSlots, ReplicatedSetSlot, SetSlotOutcome};
use engine::client::Kept;
use engine::engine::{Action, Engine};
use repl::{FieldFormat, ReplicaId};
use resp::Args;

/// A `SETSLOT` that has been streamed and has not run yet.
#[derive(Debug)]
pub struct Request {
    pub setslot: ReplicatedSetSlot,
    pub caller: Caller,
    pub words: Kept,
}

/// The requests that wait for replicas.
#[derive(Debug, Default)]
pub struct SetSlotReplication {
    pending: PendingSetSlots<ReplicaId, Request>,
    /// Writes are paused, so the stream must not grow, and no wait ends.
    is_paused: bool,
}

/// Whether the stream has readers, and all of them understand `SETSLOT`. Valkey 8 and Rekindle announce a version; Redis and the tools
/// that copy a stream elsewhere announce none.
fn is_understood(engine: &Engine, membership: &Membership) -> bool {
    let replicas = membership.node().replicas();
    let mut contacts = replicas.iter().filter_map(|(id, _)| replicas.contact(id));
    engine.propagation().enabled
        && !engine.propagation().drops_messages
        && contacts.all(|contact| contact.data_only || contact.field_format != FieldFormat::Unknown)
}

/// Streams a subcommand of `CLUSTER` outside any request.
pub fn stream(engine: &mut Engine, membership: &mut Membership, words: &[String]) {
    if is_understood(engine, membership) {
        let words: Vec<&[u8]> = [&b"CLUSTER"[..]].into_iter().chain(words.iter().map(String::as_bytes)).collect();
        let mut bytes = Vec::new();
        resp::encode_command(&mut bytes, words.into_iter());
        engine.propagate_raw(&bytes);
        membership.catch_up(engine);
    }
}

impl SetSlotReplication {
    /// Streams the running request. Returns whether it has to wait; [`SetSlotReplication::poll`] then returns it later.
    pub fn begin(
        &mut self,
        engine: &mut Engine,
        membership: &mut Membership,
        now: u64,
        (setslot, caller): (ReplicatedSetSlot, Caller),
        args: &Args,
    ) -> bool {
        if !is_understood(engine, membership) {
            return false;
        }
        engine.store_mut().fx.always();
        engine.propagate(engine.store().db, args.raw());
        membership.catch_up(engine);
        let node = membership.node();
        let online: Vec<_> =
            node.replicas().iter().filter(|(_, replica)| replica.is_online()).map(|(id, _)| id).collect();
        let waits = setslot.waits() && caller.client.is_some() && !online.is_empty();
        if waits {
            self.pending.begin(
                now,
                setslot,
                node.offset(),
                online,
                Request { setslot, caller, words: Kept::new(args) },
            );
            engine.defer(Action::AskReplicas);
        }
        waits
    }

    /// The next request whose wait is over.
    pub fn poll(&mut self, engine: &Engine, membership: &Membership, now: u64) -> Option<(Request, SetSlotOutcome)> {
        self.is_paused = engine.script_suspended() || engine.pause().holds_writes(engine.steady_ms());
        if self.is_paused {
            return None;
        }
        let replicas = membership.node().replicas();
        self.pending.poll(now, |id, offset| replicas.get(id).is_some_and(|replica| !replica.has_all(offset)))
    }

    /// When [`SetSlotReplication::poll`] has to be called again.
    pub fn next_deadline(&self) -> Option<u64> {
        self.pending.next_deadline().filter(|_| !self.is_paused)
    }
}
