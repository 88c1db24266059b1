//! A primary sends `CLUSTER SETSLOT` to its replicas, and runs it when they have acknowledged it.
//!
//! So a replica that takes over has every open slot that an operator was told of. It also has all keys of a finished import, because
//! they are earlier in the stream. `ownership/open_slots.rs` is the replica's side.
//!
//! ```text
//!   Cluster::replicated_setslot ─► the driver streams the command ─► PendingSetSlots ─► Cluster::run_replicated_setslot ─► Cluster::restate ─► the driver streams that
//! ```

use crate::api::Facts;
use crate::commands::{self, SlotChange};
use crate::context::Context;
use crate::ownership::open_slots::lacks_replicated_slots;
use crate::view::Open;
use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::num::parse_i64;

/// How long the replicas have without `TIMEOUT`, as in Valkey.
const TIMEOUT_MS: u64 = 2000;

/// A valid `SETSLOT` that the replicas are to get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicatedSetSlot {
    slot: u16,
    assigns: bool,
    concerns_shard: bool,
    /// 0 means no limit.
    timeout_ms: u64,
}

impl ReplicatedSetSlot {
    pub(crate) fn of(cx: &Context, words: &[&[u8]], facts: &dyn Facts) -> Option<Self> {
        let [name, slot, action, rest @ ..] = words else { return None };
        let myself = cx.view.myself();
        // All replicas read one stream, and Redis reports the command as a critical error.
        let has_redis = || cx.view.replicas_of(myself.id).any(|node| !node.is_failed() && lacks_replicated_slots(node));
        // In a commit quorum the ownership record tells the replicas.
        if !name.eq_ignore_ascii_case(b"setslot") || !myself.is_primary() || cx.group.is_member() || has_redis() {
            return None;
        }
        let slot = commands::slot(slot).ok()?;
        let (assigns, concerns_shard) = match commands::parse_slot_change(cx, slot, action, rest, facts).ok()? {
            SlotChange::Open(_) | SlotChange::Stable => (false, true),
            SlotChange::Assign(id) => {
                (true, id == myself.id || myself.slots().contains(slot) || cx.view.open(slot).is_some())
            }
        };
        let timeout_ms = match rest {
            [.., name, value] if name.eq_ignore_ascii_case(b"timeout") => parse_i64(value)? as u64,
            _ => TIMEOUT_MS,
        };
        Some(Self { slot, assigns, concerns_shard, timeout_ms })
    }

    /// Whether the command waits for the replicas. A reshard also tells all other primaries of each move, which gossip would do too.
    pub fn waits(self) -> bool {
        self.concerns_shard
    }

    pub(crate) fn restate(self, cx: &Context, has_succeeded: bool) -> Option<Vec<String>> {
        // After an assignment the claims on the bus close the slot on the replicas.
        if (self.assigns && has_succeeded) || !cx.view.myself().is_primary() {
            return None;
        }
        let (action, peer) = match cx.view.open(self.slot) {
            Some(Open::MigratingTo(id)) => ("MIGRATING", Some(id)),
            Some(Open::ImportingFrom(id)) => ("IMPORTING", Some(id)),
            None => ("STABLE", None),
        };
        let words = ["SETSLOT".into(), self.slot.to_string(), action.into()];
        Some(words.into_iter().chain(peer.map(|id| id.to_string())).collect())
    }
}

/// How the wait of a `SETSLOT` has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetSlotOutcome {
    /// All replicas that are still connected have the command: run it.
    Acknowledged,
    /// A replica has not acknowledged it in time: refuse it.
    TimedOut,
}

#[derive(Debug)]
struct Waiting<R, T> {
    offset: u64,
    replicas: Vec<R>,
    deadline: Option<u64>,
    request: T,
}

/// The commands that wait for replicas. `R` names a replica's connection, and `T` is what the driver keeps of a request.
#[derive(Debug)]
pub struct PendingSetSlots<R, T>(VecDeque<Waiting<R, T>>);

impl<R, T> Default for PendingSetSlots<R, T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<R: Copy, T> PendingSetSlots<R, T> {
    /// A command has been streamed, and ends at `offset`. `replicas` are those that are online.
    pub fn begin(&mut self, now: u64, setslot: ReplicatedSetSlot, offset: u64, replicas: Vec<R>, request: T) {
        // The clock is rounded down to milliseconds.
        let deadline = (setslot.timeout_ms > 0).then(|| now.saturating_add(setslot.timeout_ms).saturating_add(1));
        self.0.push_back(Waiting { offset, replicas, deadline, request });
    }

    /// The oldest command whose wait is over. `lacks` tells whether a replica is connected and has not acknowledged an offset.
    pub fn poll(&mut self, now: u64, lacks: impl Fn(R, u64) -> bool) -> Option<(T, SetSlotOutcome)> {
        let (at, end) = self.0.iter().enumerate().find_map(|(at, waiting)| {
            if !waiting.replicas.iter().any(|replica| lacks(*replica, waiting.offset)) {
                return Some((at, SetSlotOutcome::Acknowledged));
            }
            waiting.deadline.is_some_and(|deadline| deadline <= now).then_some((at, SetSlotOutcome::TimedOut))
        })?;
        Some((self.0.remove(at)?.request, end))
    }

    /// When the next wait times out.
    pub fn next_deadline(&self) -> Option<u64> {
        self.0.iter().filter_map(|waiting| waiting.deadline).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    #[test]
    fn a_command_waits_for_all_its_replicas_or_its_own_timeout() {
        let (mut pending, acknowledged) =
            (PendingSetSlots::default(), |offsets: [u64; 2]| move |at: usize, end| offsets[at] < end);
        for (offset, timeout_ms) in [(10, 0), (20, 100), (30, 500)] {
            let setslot = ReplicatedSetSlot { slot: 1, assigns: false, concerns_shard: true, timeout_ms };
            pending.begin(1000, setslot, offset, vec![0, 1], offset);
        }
        assert_eq!(pending.poll(1100, acknowledged([30, 9])), None);
        assert_eq!(pending.next_deadline(), Some(1101));
        assert_eq!(pending.poll(1101, acknowledged([30, 9])), Some((20, SetSlotOutcome::TimedOut)));
        let ends = [(); 3].map(|()| pending.poll(9000, acknowledged([30, 30])));
        assert_eq!(ends, [Some((10, SetSlotOutcome::Acknowledged)), Some((30, SetSlotOutcome::Acknowledged)), None]);
    }
}
