//! A primary that was not stopped properly and comes back under sentinels: its data file may be older than what its replicas have.
//!
//! What clients write to it would be lost as soon as a sentinel makes a primary of a replica that has more. So it takes no writes until
//! the replicas of its last run have gone on from its data, or for [`DOUBT_MS`]; for [`PROVED_MS`] where one of them turns out to have more. By
//! then the sentinels have decided, if they can. Where they name another primary that this server cannot follow, since it does not know it, they
//! have [`CONTRADICTED_MS`] to come and say so; where they could not be asked, [`UNCONFIRMED_MS`].

use crate::node::Node;

/// How long writes are refused at most, milliseconds.
const DOUBT_MS: i64 = 1000;
/// The same where a replica has more.
const PROVED_MS: i64 = 3000;
/// The same where the sentinels name another primary.
const CONTRADICTED_MS: i64 = 10_000;
/// The same where they could not be asked. Redis's sentinels take 11 to 20 seconds to demote a former primary.
const UNCONFIRMED_MS: i64 = 30_000;

/// See the module's description.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Doubt {
    since_ms: i64,
    until_ms: i64,
    /// So many replicas followed before.
    replicas: usize,
}

impl Node {
    /// This server begins to serve as a primary, was not stopped properly or has stalled, and had so many replicas, watched by sentinels.
    pub fn doubt_data(&mut self, now_ms: i64, replicas: usize) {
        self.doubt = Some(Doubt { since_ms: now_ms, until_ms: now_ms + DOUBT_MS, replicas });
        self.ease_doubt(now_ms);
    }

    /// This server begins to serve as a primary that had so many replicas, and a majority of its sentinels names another one.
    pub fn doubt_role(&mut self, now_ms: i64, replicas: usize) {
        self.doubt = Some(Doubt { since_ms: now_ms, until_ms: now_ms + CONTRADICTED_MS, replicas });
    }

    /// This server begins to serve as a primary that had so many replicas, and could not ask its sentinels whether it still is one.
    pub fn await_confirmation(&mut self, now_ms: i64, replicas: usize) {
        self.doubt = Some(Doubt { since_ms: now_ms, until_ms: now_ms + UNCONFIRMED_MS, replicas });
        self.warn(alloc::format!(
            "Writes are refused until the replicas are back or a sentinel demotes this server, for {} s at most",
            UNCONFIRMED_MS / 1000
        ));
    }

    /// Whether writes are refused, since a replica may have more data than this server.
    pub fn doubts_data(&self) -> bool {
        self.doubt.is_some()
    }

    /// A replica has more data than this server.
    pub(crate) fn prove_doubt(&mut self) {
        if let Some(doubt) = &mut self.doubt {
            doubt.until_ms = doubt.until_ms.max(doubt.since_ms + PROVED_MS);
        }
        self.has_less = true;
    }

    /// Called when a replica goes on from our data, and with each tick.
    pub(crate) fn ease_doubt(&mut self, now_ms: i64) {
        // One that has lost its data folder does not remember its sentinels; they are known as soon as they are back.
        if self.has_less
            && self.is_watched
            && self.doubt.is_none()
            && let Some(since_ms) = self.empty_since_ms
        {
            self.doubt = Some(Doubt { since_ms, until_ms: since_ms + PROVED_MS, replicas: usize::MAX });
        }
        let followers = self.replicas.iter().filter(|(_, replica)| replica.is_online()).count();
        let is_replica = self.is_replica();
        self.doubt = self.doubt.filter(|doubt| !is_replica && now_ms < doubt.until_ms && followers < doubt.replicas);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Event, PsyncAnswer, PsyncError, ReplicaId, ReplicationId, Settings};

    const HISTORY: &[u8] = &[b'1'; 40];
    const LATER: &[u8] = &[b'9'; 40];
    const A: ReplicaId = ReplicaId { number: 1, slot: 0 };
    const B: ReplicaId = ReplicaId { number: 2, slot: 1 };

    #[test]
    fn a_primary_that_could_not_ask_its_sentinels_waits_for_its_replicas() {
        for has_replica in [true, false] {
            let mut node = Node::new([7; 20], Settings::default());
            node.restore(ReplicationId::parse(HISTORY).unwrap(), 500);
            node.begin_to_serve(0, false);
            node.await_confirmation(0, 1);
            if has_replica {
                node.psync(10, A, "10.0.0.1", HISTORY, 501).unwrap();
            }
            node.handle(29_999, Event::Tick);
            assert_eq!(node.doubts_data(), !has_replica);
            node.handle(30_000, Event::Tick);
            assert!(!node.doubts_data());
        }
    }

    #[test]
    fn writes_wait_for_the_replicas_of_a_primary_that_was_not_stopped_properly() {
        let restarted = || {
            let mut node = Node::new([7; 20], Settings::default());
            node.restore(ReplicationId::parse(HISTORY).unwrap(), 500);
            node.begin_to_serve(0, false);
            node.doubt_data(0, 2);
            assert!(node.doubts_data());
            node
        };
        let mut node = restarted();
        let goes_on = |node: &mut Node, id| node.psync(10, id, "10.0.0.1", HISTORY, 501).unwrap();
        goes_on(&mut node, A);
        assert!(node.doubts_data(), "the other one may have more");
        goes_on(&mut node, B);
        assert!(!node.doubts_data());
        // One whose whole folder is lost doubts as soon as it is known to be watched, and a replica has shown that it has more.
        let mut node = Node::new([7; 20], Settings::default());
        node.begin_to_serve(0, true);
        assert_eq!(node.psync(10, A, "10.0.0.1", HISTORY, 502), Err(PsyncError::StartedEmpty));
        node.handle(100, Event::Tick);
        assert!(!node.doubts_data(), "without sentinels it serves, as Redis does");
        node.watch(true);
        for (now_ms, expected) in [(200, true), (2999, true), (3000, false), (4000, false)] {
            node.handle(now_ms, Event::Tick);
            assert_eq!(node.doubts_data(), expected, "{now_ms}");
        }
        // Nobody is waited for any longer than sentinels need.
        let mut node = restarted();
        node.handle(999, Event::Tick);
        assert!(node.doubts_data());
        node.handle(1000, Event::Tick);
        assert!(!node.doubts_data());
        // One that has more shows that a sentinel will decide.
        let mut node = restarted();
        let ask = |node: &mut Node, now_ms| node.psync(now_ms, A, "10.0.0.1", HISTORY, 502);
        assert_eq!(ask(&mut node, 10), Err(PsyncError::StartedWithLess));
        node.handle(2999, Event::Tick);
        assert!(node.doubts_data());
        node.handle(3000, Event::Tick);
        assert!(!node.doubts_data());
        assert_eq!(ask(&mut node, 3000), Ok(PsyncAnswer::FullSync { refused: true }));
        // The same where the data file is older than the name of the replica's history. The offsets tell.
        for (offset, expected) in
            [(502, Err(PsyncError::StartedWithLess)), (501, Ok(PsyncAnswer::FullSync { refused: true }))]
        {
            assert_eq!(restarted().psync(10, A, "10.0.0.1", LATER, offset), expected);
        }
    }
}
