//! The commit gate: a reply leaves only when the changes that it depends on are committed. Other clients are served meanwhile.
//!
//! | the request | its reply waits for |
//! |---|---|
//! | may write, even if it changed nothing | all changes so far |
//! | reads one key | the last write, expiry or eviction that may have touched that key |
//! | reads other data | the last write, expiry or eviction |
//! | uses no data | nothing |
//!
//! So no client sees data that a power loss can take back. A client's replies keep their order:
//!
//! ```text
//!   output   │ may leave │ segment, seq 7 │ free │ segment, seq 9 │ free │
//!                        ▲ everything from the first segment on stays
//! ```
//! The gate knows output only by its boundaries, and never reads it. The append-only file says what is committed.

use crate::api::Action;
use crate::context::Context;
use ahash::AHasher;
use aof::{Aof, CommitSeq, Verdict};
use repl::mutants::{Mutant, breaks};
use std::collections::{HashMap, VecDeque};
use std::hash::BuildHasherDefault;

/// What a request does with the data. A key is named by its hash; `None` stands for any key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It may write.
    Write(Option<u64>),
    /// It only reads.
    Read(Option<u64>),
    /// It uses no data.
    Nothing,
}

/// A range of bytes in a client's unsent output, which begins and ends between two replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Output {
    /// The position of its first byte.
    pub start: usize,
    /// The position after its last byte.
    pub end: usize,
    /// It is the reply to one request, so one error can take its place.
    pub is_one_reply: bool,
}

/// Output that depends on changes which may never be committed. Neither it nor anything behind it may leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The client's slot.
    pub client: u32,
    /// The first refused range.
    pub output: Output,
}

/// The uncommitted changes, and the output that waits for them.
#[derive(Debug, Default)]
pub(crate) struct CommitGate {
    /// The last change to each key, by the key's hash. That hash is seeded, so the map needs no seed of its own.
    keys: HashMap<u64, CommitSeq, BuildHasherDefault<AHasher>>,
    /// The oldest number in `keys`, or an older one.
    oldest_key: CommitSeq,
    /// The last change that may have touched any key.
    any_key: CommitSeq,
    last_change: CommitSeq,
    /// The pending replies of each client, by its slot, oldest first. The queues keep their memory.
    pending: Vec<VecDeque<(CommitSeq, Output)>>,
    /// The slots whose queues are not empty.
    waiting: Vec<u32>,
}

impl CommitGate {
    /// The gate for a round whose changes end at `latest`, unless those are committed already.
    pub fn open<'a>(&'a mut self, aof: &'a Aof, latest: CommitSeq) -> Option<Gate<'a>> {
        if aof.verdict(latest) != Verdict::Wait {
            return None;
        }
        if aof.verdict(self.oldest_key) != Verdict::Wait {
            self.keys.retain(|_, seq| aof.verdict(*seq) == Verdict::Wait);
            self.keys.shrink_to(self.keys.len() * 4 + 1024);
            self.oldest_key = self.keys.values().copied().min().unwrap_or(latest);
        }
        Some(Gate { state: self, aof, latest })
    }

    /// How many clients have pending replies.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    #[inline]
    pub fn sendable(&self, client: u32) -> Option<usize> {
        if self.waiting.is_empty() {
            return None;
        }
        self.pending.get(client as usize)?.front().map(|(_, output)| output.start)
    }

    pub fn shift(&mut self, client: u32, bytes: Option<usize>) {
        for (_, output) in self.pending.get_mut(client as usize).into_iter().flatten() {
            *output = match bytes {
                Some(bytes) => {
                    assert!(bytes <= output.start, "pending output has left");
                    Output { start: output.start - bytes, end: output.end - bytes, ..*output }
                }
                None => Output { start: 0, end: 0, is_one_reply: false },
            };
        }
    }

    pub fn forget(&mut self, client: u32) {
        if self.sendable(client).is_some() {
            self.pending[client as usize].clear();
            self.waiting.retain(|slot| *slot != client);
        }
    }

    /// Releases the output whose changes are committed, and refuses that whose sync has failed.
    pub fn release(&mut self, aof: &Aof, cx: &mut Context) {
        self.waiting.retain(|&client| {
            let pending = &mut self.pending[client as usize];
            let committed = pending.iter().take_while(|(seq, _)| aof.verdict(*seq) == Verdict::Send).count();
            if committed > 0 {
                pending.drain(..if breaks(Mutant::GateReleasesLaterReplies) { pending.len() } else { committed });
                cx.push(Action::Release(client));
            }
            if let Some(&(_, output)) = pending.front().filter(|(seq, _)| aof.verdict(*seq) == Verdict::Refuse) {
                pending.clear();
                cx.push(Action::Refuse(Refused { client, output }));
            }
            !pending.is_empty()
        });
    }
}

/// The gate during one round whose changes are not committed yet. Report removals first, then the requests in their order.
#[derive(Debug)]
pub struct Gate<'a> {
    state: &'a mut CommitGate,
    aof: &'a Aof,
    /// Covers all changes so far.
    latest: CommitSeq,
}

impl Gate<'_> {
    /// A key or some of its fields expired, or it was evicted. `None` stands for any key.
    pub fn removed(&mut self, key: Option<u64>) {
        if !breaks(Mutant::GateIgnoresRemovals) {
            self.request(Access::Write(key));
        }
    }

    /// Takes note of a request, and returns what its reply waits for.
    #[inline]
    pub fn request(&mut self, access: Access) -> CommitSeq {
        let state = &mut *self.state;
        match access {
            Access::Write(key) => {
                *key.map_or(&mut state.any_key, |key| state.keys.entry(key).or_default()) = self.latest;
                state.last_change = self.latest;
                self.latest
            }
            Access::Read(_) if breaks(Mutant::GateLetsReadsPass) => CommitSeq::default(),
            Access::Read(Some(key)) => state.keys.get(&key).map_or(state.any_key, |seq| state.any_key.max(*seq)),
            Access::Read(None) => state.last_change,
            Access::Nothing => CommitSeq::default(),
        }
    }

    /// The client in this slot has new output, which waits for `seq`.
    pub fn hold(&mut self, client: u32, seq: CommitSeq, output: Output) {
        if output.start >= output.end || self.aof.verdict(seq) != Verdict::Wait {
            return;
        }
        let CommitGate { pending, waiting, .. } = self.state;
        if pending.len() <= client as usize {
            pending.resize_with(client as usize + 1, VecDeque::new);
        }
        let pending = &mut pending[client as usize];
        match pending.back() {
            Some((_, last)) => assert!(last.end <= output.start, "output is held once, in order"),
            None => waiting.push(client),
        }
        pending.push_back((seq, output));
    }
}
