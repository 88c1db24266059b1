//! Puts `CLUSTER SETSLOT` into the replication stream, and watches the replicas' acknowledgements.
//! `cluster/src/commands/replicated_setslot.rs` has the rules.

use super::{ClusterHost, StreamCommand, call, catch_up, moment, state};
use cluster::{Answer, Caller, PendingSetSlots, ReplicatedSetSlot, Reply, SetSlotOutcome};
use repl::{FieldFormat, ReplicaId};

const TIMED_OUT: &str = "NOREPLICAS Not enough good replicas to write.";

/// A `SETSLOT` that has been streamed and has not run yet.
#[derive(Debug)]
struct Request {
    setslot: ReplicatedSetSlot,
    caller: Caller,
    words: Vec<Vec<u8>>,
}

/// The requests that wait for replicas.
#[derive(Debug, Default)]
pub struct SetSlots {
    pending: PendingSetSlots<ReplicaId, Request>,
    /// Writes are paused, so the stream must not grow, and no wait ends.
    is_paused: bool,
}

impl SetSlots {
    /// When [`finish`] has to be called again.
    pub fn next_deadline(&self) -> Option<u64> {
        self.pending.next_deadline().filter(|_| !self.is_paused)
    }
}

/// If the command is a `SETSLOT` that the replicas must get, has `propagate` put it into the replication stream. Returns whether the
/// command waits for the replicas' acknowledgements.
pub fn begin<H: ClusterHost>(host: &mut H, caller: Caller, words: &[&[u8]], propagate: impl FnOnce(&mut H)) -> bool {
    let setslot = {
        let (node, facts) = host.node_with_facts();
        node.cluster_mut().replicated_setslot(words, &facts)
    };
    let Some(setslot) = setslot.filter(|_| is_understood(host)) else { return false };
    let now = host.clock().monotonic;
    propagate(host);
    catch_up(host);
    let (member, state) = host.node_mut().parts();
    let online: Vec<_> =
        member.replicas().iter().filter(|(_, replica)| replica.is_online()).map(|(id, _)| id).collect();
    let waits = setslot.waits() && caller.client.is_some() && !online.is_empty();
    if waits {
        let request = Request { setslot, caller, words: words.iter().map(|word| word.to_vec()).collect() };
        state.setslots.pending.begin(now, setslot, member.offset(), online, request);
        host.ask_replicas();
    }
    waits
}

/// Runs or refuses each `SETSLOT` whose wait is over, also if its client has left.
pub fn finish(host: &mut impl ClusterHost) {
    while let Some((Request { setslot, caller, words }, outcome)) = next_finished(host) {
        let answer = call(host, |host, now| match outcome {
            SetSlotOutcome::Acknowledged => {
                let words: Vec<_> = words.iter().map(Vec::as_slice).collect();
                let (node, facts) = host.node_with_facts();
                node.cluster_mut().run_replicated_setslot(now, caller, &words, &facts)
            }
            SetSlotOutcome::TimedOut => Answer::Now(Reply::Error(TIMED_OUT.into())),
        });
        let has_succeeded = !matches!(answer, Answer::Now(Reply::Error(_)));
        if let Some(words) = state(host).core().restate(setslot, has_succeeded)
            && is_understood(host)
        {
            host.replicate(StreamCommand::SetSlot(words));
            catch_up(host);
        }
        if let (Answer::Now(reply), Some(client)) = (answer, caller.client) {
            host.answer_setslot(client, reply);
        }
    }
}

fn next_finished(host: &mut impl ClusterHost) -> Option<(Request, SetSlotOutcome)> {
    let is_paused = host.is_script_suspended() || host.are_writes_paused();
    let now = moment(host.round_ms());
    let (member, state) = host.node_mut().parts();
    state.setslots.is_paused = is_paused;
    if is_paused {
        return None;
    }
    let lacks = |id, offset| member.replicas().get(id).is_some_and(|replica| !replica.has_all(offset));
    state.setslots.pending.poll(now, lacks)
}

/// Whether the stream has readers, and all of them understand `SETSLOT`. Valkey 8 and Rekindle announce a version; Redis and the tools
/// that copy a stream elsewhere announce none.
fn is_understood(host: &impl ClusterHost) -> bool {
    let member = host.node().member();
    let (status, replicas) = (member.status(host.round_ms()), member.replicas());
    let mut contacts = replicas.iter().filter_map(|(id, _)| replicas.contact(id));
    status.records
        && status.is_shared
        && contacts.all(|contact| contact.data_only || contact.field_format != FieldFormat::Unknown)
}
