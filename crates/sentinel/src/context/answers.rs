//! The answers that clients wait for, and their order.
//!
//! An answer may wait for a save (votes, `FLUSHCONFIG`), for a look at a name or a file (`MONITOR`, `SET`), or for a
//! primary to hand over. A client's later answers wait behind it, since the protocol matches answers by their order.

use crate::api::{Action, ClientId, Reply};
use crate::context::outbox::Outbox;
use crate::view::instance::InstanceId;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

/// What has to be known before a command can be executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// The address of a host.
    Name(String),
    /// Whether a file can be executed.
    Path(String),
}

/// What comes of a command.
#[derive(Debug)]
pub(crate) enum Outcome {
    Reply(Reply),
    /// The answer depends on whether this change can be saved.
    AfterSave {
        change: u64,
        saved: Reply,
        failed: Reply,
    },
    /// The command is *parked*: it is executed again when this is known.
    Needs(Need),
    /// The primary's answer to `FAILOVER` is awaited.
    HandOver(InstanceId),
}

/// An answer that a client waits for.
#[derive(Debug)]
struct Pending {
    client: ClientId,
    state: State,
}

#[derive(Debug)]
enum State {
    Ready(Reply),
    Saving { change: u64, saved: Reply, failed: Reply },
    Parked { need: Need, args: Vec<Vec<u8>> },
    HandOver(InstanceId),
}

impl State {
    fn of(outcome: Outcome, args: Vec<Vec<u8>>) -> Self {
        match outcome {
            Outcome::Reply(reply) => Self::Ready(reply),
            Outcome::AfterSave { change, saved, failed } => Self::Saving { change, saved, failed },
            Outcome::Needs(need) => Self::Parked { need, args },
            Outcome::HandOver(id) => Self::HandOver(id),
        }
    }
}

/// A parked command that can be executed again.
pub(crate) struct Parked {
    /// Its place in the queue. A parked command changes nothing there, so the place holds until the next release.
    place: usize,
    pub client: ClientId,
    pub args: Vec<Vec<u8>>,
}

#[derive(Debug, Default)]
pub(crate) struct Answers {
    pending: Vec<Pending>,
}

impl Answers {
    /// Answers a command at once, or queues its answer.
    pub fn add(&mut self, client: ClientId, outcome: Outcome, args: Vec<Vec<u8>>, out: &mut Outbox) {
        if self.pending.iter().all(|pending| pending.client != client)
            && let Outcome::Reply(reply) = outcome
        {
            out.push(Action::Answer { client, reply });
            return;
        }
        self.pending.push(Pending { client, state: State::of(outcome, args) });
    }

    pub fn forget_client(&mut self, client: ClientId) {
        self.pending.retain(|pending| pending.client != client);
    }

    /// The commands that wait for this to be known.
    pub fn parked_for(&self, known: &Need) -> Vec<Parked> {
        let mut parked = Vec::new();
        for (place, pending) in self.pending.iter().enumerate() {
            if let State::Parked { need, args } = &pending.state
                && need == known
            {
                parked.push(Parked { place, client: pending.client, args: args.clone() });
            }
        }
        parked
    }

    /// Takes the new outcome of a parked command.
    pub fn settle_parked(&mut self, parked: Parked, outcome: Outcome) {
        self.pending[parked.place].state = State::of(outcome, parked.args);
    }

    /// Settles the answers that wait for a save of the changes up to `last_change`.
    pub fn settle_saved(&mut self, last_change: u64, has_succeeded: bool, out: &mut Outbox) {
        for pending in &mut self.pending {
            if let State::Saving { change, saved, failed } = &mut pending.state
                && *change <= last_change
            {
                let reply = if has_succeeded { saved } else { failed };
                pending.state = State::Ready(core::mem::replace(reply, Reply::Null));
            }
        }
        self.release(out);
    }

    /// Settles the answer of a client that waits for a primary to hand over.
    pub fn settle_handover(&mut self, client: ClientId, primary: InstanceId, reply: Reply, out: &mut Outbox) {
        for pending in &mut self.pending {
            if pending.client == client && matches!(pending.state, State::HandOver(id) if id == primary) {
                pending.state = State::Ready(reply);
                break;
            }
        }
        self.release(out);
    }

    /// Sends all answers that are ready and wait behind no other answer to their client.
    pub fn release(&mut self, out: &mut Outbox) {
        let mut blocked = BTreeSet::new();
        let mut i = 0;
        while i < self.pending.len() {
            let client = self.pending[i].client;
            if matches!(self.pending[i].state, State::Ready(_)) && !blocked.contains(&client) {
                let State::Ready(reply) = self.pending.remove(i).state else { unreachable!("matched above") };
                out.push(Action::Answer { client, reply });
            } else {
                blocked.insert(client);
                i += 1;
            }
        }
    }
}
