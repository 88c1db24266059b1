//! What the jobs of atomic slot migration wait for on this node: empty slots, and a moment to write to the replicas. The host keeps
//! the streams between the nodes.

use super::{ClusterHost, StreamCommand, state};
use base::slots::SlotSet;
use cluster::moves::{JobEvent, JobId, MoveAction, MoveEvent};

/// What all slot migration jobs are waiting for.
#[derive(Debug, Default)]
pub struct Moves {
    /// Jobs that wait until these slots are empty.
    emptying: Vec<(JobId, Box<SlotSet>)>,
    /// Commands for the replicas. They wait while writes are paused.
    for_replicas: Vec<StreamCommand>,
    /// The number of online replicas, and the sum of their ids.
    replicas: (usize, u64),
}

impl Moves {
    /// Begins the wait that an action implies, if any.
    pub fn note(&mut self, action: &MoveAction) {
        match action {
            MoveAction::Empty(job, lost) => self.emptying.push((*job, Box::new(lost.all.clone()))),
            MoveAction::ListImports(list) => self.for_replicas.push(StreamCommand::Imports(list.clone())),
            MoveAction::Replicate(words) => self.for_replicas.push(StreamCommand::SyncSlots(words.clone())),
            MoveAction::Connect { .. }
            | MoveAction::Snapshot(..)
            | MoveAction::Accept(..)
            | MoveAction::Send(..)
            | MoveAction::Close(_)
            | MoveAction::Restrict { .. } => {}
        }
    }
}

/// Reports a change in the set of online replicas. A replica that comes online may have missed the list of imports, because of a full sync
/// or a restart.
pub fn watch_replicas(host: &mut impl ClusterHost) {
    let (member, state) = host.node_mut().parts();
    let replicas = member.replicas();
    let online = || replicas.iter().filter(|(_, progress)| progress.is_online()).map(|(id, _)| id);
    let now = online().fold((0, 0), |(count, sum), id| (count + 1, sum + id.number));
    if std::mem::replace(&mut state.moves.replicas, now) != now {
        let has_valkey = online().any(|id| replicas.contact(id).is_some_and(|contact| contact.knows_syncslots));
        host.queue_move_event(MoveEvent::ReplicasChanged { has_valkey });
    }
}

/// Reports the slots that have become empty, and streams the commands for the replicas if the stream may grow.
pub fn end_waits(host: &mut impl ClusterHost) {
    let moves = &state(host).moves;
    if moves.emptying.is_empty() && moves.for_replicas.is_empty() {
        return;
    }
    for (job, slots) in std::mem::take(&mut state(host).moves.emptying) {
        if host.is_dropping(&slots) {
            state(host).moves.emptying.push((job, slots));
        } else {
            host.queue_move_event(MoveEvent::Job(job, JobEvent::Emptied));
        }
    }
    if host.node().member.is_replica() {
        state(host).moves.for_replicas.clear();
    } else if host.may_remove_keys() && !host.is_script_suspended() {
        for command in std::mem::take(&mut state(host).moves.for_replicas) {
            host.replicate(command);
        }
    }
}
