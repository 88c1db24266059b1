//! Rule 65 for the cluster bus: a published message leaves for the other nodes when all changes so far are committed.
//!
//! ```text
//!   publish ─► new ─► no script is suspended ─► held, with a barrier ─► committed ─► ready ─► the bus
//! ```

use super::{CommitPoint, ReplyBarrier};
use aof::{Aof, Verdict};
use repl::mutants::{Mutant, breaks};
use std::collections::VecDeque;

/// While messages of this many bytes wait, further ones are dropped. A link of the bus has the same limit.
const BYTES_MAX: usize = 128 << 20;

/// A message that a client of this node has published.
#[derive(Debug, PartialEq, Eq)]
pub struct Published {
    /// Whether the channel is a shard channel.
    pub is_sharded: bool,
    /// The channel.
    pub channel: Box<[u8]>,
    /// The message.
    pub message: Box<[u8]>,
}

impl Published {
    fn bytes(&self) -> usize {
        size_of::<(ReplyBarrier, Self)>() + self.channel.len() + self.message.len()
    }
}

/// The messages for the bus, in their order.
#[derive(Debug, Default)]
pub(crate) struct BusMessages {
    new: Vec<Published>,
    held: VecDeque<(ReplyBarrier, Published)>,
    ready: VecDeque<Published>,
    /// The size of all of them.
    bytes: usize,
}

impl BusMessages {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Adds a message. Returns false if it is dropped instead.
    pub fn push(&mut self, published: Published) -> bool {
        if self.bytes >= BYTES_MAX {
            return false;
        }

        self.bytes += published.bytes();
        if breaks(Mutant::QuorumBusMessagesLeave) {
            self.ready.push_back(published);
        } else {
            self.new.push(published);
        }
        true
    }

    /// Takes the oldest message that may leave.
    pub fn take_ready(&mut self) -> Option<Published> {
        let published = self.ready.pop_front()?;
        self.bytes -= published.bytes();
        Some(published)
    }

    /// The new messages wait for these changes. They show no data as current, so they need no probe.
    pub(super) fn place(&mut self, latest: ReplyBarrier) {
        let barrier = ReplyBarrier { probe: 0, ..latest };
        self.held.extend(self.new.drain(..).map(|published| (barrier, published)));
    }

    /// Releases the messages whose changes are committed, and drops those whose sync has failed.
    #[inline]
    pub(super) fn release(&mut self, aof: &Aof, commit_point: CommitPoint) {
        while let Some((barrier, _)) = self.held.front() {
            let verdict = barrier.verdict(aof, commit_point);
            if verdict == Verdict::Wait {
                return;
            }

            let (_, published) = self.held.pop_front().expect("it was just seen");
            if verdict == Verdict::Send {
                self.ready.push_back(published);
            } else {
                self.bytes -= published.bytes();
            }
        }
    }

    /// Drops the messages that still wait.
    pub(super) fn give_up(&mut self) {
        self.new.clear();
        self.held.clear();
        self.bytes = self.ready.iter().map(Published::bytes).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn half_of_limit() -> Published {
        Published { is_sharded: false, channel: Box::default(), message: vec![0; BYTES_MAX / 2].into() }
    }

    #[test]
    fn messages_beyond_the_limit_are_dropped_until_others_have_left() {
        let mut bus = BusMessages::default();
        assert_eq!([(); 3].map(|()| bus.push(half_of_limit())), [true, true, false]);

        bus.place(ReplyBarrier::default());
        bus.release(&Aof::default(), CommitPoint::ALL);
        assert!(bus.take_ready().is_some());
        assert!(bus.push(half_of_limit()));

        // Only the message that was released outlasts a step-down.
        bus.give_up();
        assert!(bus.take_ready().is_some());
        assert!(bus.is_empty());
    }
}
