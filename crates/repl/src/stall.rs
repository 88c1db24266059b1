//! A watched primary that has stalled (SIGSTOP, a paused VM, a very slow command) may have been replaced meanwhile.
//!
//! Writes that queued up during the stall would be acknowledged, and thrown away when a sentinel demotes the server. A promoted replica has
//! left its old primary, so a roll call of the replicas tells:
//!
//! ```text
//!   stall ─► writes wait ─┬─ every replica acknowledges something new ─► writes go on
//!                         ├─ a replica has disconnected ───────────────► writes are refused for a moment (doubt.rs)
//!                         └─ ROLL_CALL_MS pass ────────────────────────► writes go on
//! ```
//! The wait is short because it also blocks the sentinels' connections: their hellos count as writes.
//!
//! Limits: the batch that the stall interrupts is still acknowledged, and so are writes until a failover that is under way promotes a replica.

use crate::api::{Action, ReplicaId, Signal};
use crate::node::Node;
use alloc::format;
use alloc::vec::Vec;

/// A gap of this many milliseconds between two rounds is a stall.
const STALL_MS: i64 = 500;
/// How long writes wait for replicas that do not answer, milliseconds.
const ROLL_CALL_MS: i64 = 100;

/// Whose answers the writes wait for.
#[derive(Debug)]
pub(crate) struct RollCall {
    replicas: Vec<ReplicaId>,
    /// The end of the stream at the stall. Acknowledgements up to here may be old.
    offset: u64,
    until_ms: i64,
}

impl Node {
    /// Call this at the start of each round, at least every tick, before any input is handled. Returns whether writes have to wait now.
    #[inline]
    pub fn wake(&mut self, now_ms: i64) -> bool {
        let gap_ms = now_ms - core::mem::replace(&mut self.awake_ms, now_ms);
        gap_ms >= STALL_MS && self.begin_roll_call(now_ms, gap_ms)
    }

    #[cold]
    fn begin_roll_call(&mut self, now_ms: i64, gap_ms: i64) -> bool {
        let online = self.replicas.iter().filter(|(_, replica)| replica.is_online());
        let replicas: Vec<ReplicaId> = online.map(|(id, _)| id).collect();
        if !self.is_watched || self.is_replica() || replicas.is_empty() {
            return false;
        }
        self.notice(format!("The server has stalled for {gap_ms} ms: checking that its replicas still follow it"));
        self.roll_call = Some(RollCall { replicas, offset: self.offset(), until_ms: now_ms + ROLL_CALL_MS });
        // Replicas acknowledge what precedes the question.
        self.actions.push_back(Action::Append(Signal::Heartbeat));
        self.ask_replicas();
        true
    }

    /// Ends the roll call if its result is known.
    pub(crate) fn advance_roll_call(&mut self, now_ms: i64) {
        let Some(call) = self.roll_call.take().filter(|_| !self.is_replica()) else { return };
        let present = || call.replicas.iter().filter_map(|id| self.replicas.get(*id));
        if present().count() < call.replicas.len() {
            self.warn(
                "A replica has left during the stall and may be the primary now: refusing writes for a moment".into(),
            );
            self.doubt_data(now_ms, call.replicas.len());
        } else if now_ms < call.until_ms && !present().all(|replica| replica.has_all(call.offset + 1)) {
            self.roll_call = Some(call);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Event, ReplicationId, Settings};

    const HISTORY: &[u8] = &[b'1'; 40];
    const REPLICA: ReplicaId = ReplicaId { number: 1, slot: 0 };

    fn woken(after_ms: i64, is_watched: bool) -> Node {
        let mut node = Node::new([7; 20], Settings::default());
        node.restore(ReplicationId::parse(HISTORY).unwrap(), 500);
        node.begin_to_serve(0, false);
        node.watch(is_watched);
        node.psync(0, REPLICA, "10.0.0.1", HISTORY, 501).unwrap();
        node.wake(after_ms);
        node.record(b"heartbeat");
        node
    }

    #[test]
    fn after_a_stall_writes_wait_for_a_fresh_acknowledgement_or_a_timeout() {
        assert!(!woken(499, true).failover_holds_writes() && !woken(5000, false).failover_holds_writes());
        for (acknowledged, now_ms, waits) in [(500, 5099, true), (509, 5001, false), (500, 5100, false)] {
            let mut node = woken(5000, true);
            node.acknowledge(now_ms, REPLICA, acknowledged);
            node.advance_failover(now_ms);
            assert_eq!((node.failover_holds_writes(), node.doubts_data()), (waits, false), "{acknowledged} {now_ms}");
        }
    }

    #[test]
    fn writes_are_refused_for_a_second_when_a_replica_has_left_during_a_stall() {
        let mut node = woken(5000, true);
        node.forget_client(REPLICA);
        node.advance_failover(5000);
        assert!(node.doubts_data() && !node.failover_holds_writes());
        node.handle(6000, Event::Tick);
        assert!(!node.doubts_data());
    }
}
