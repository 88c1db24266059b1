//! The commit gate: a reply leaves only when the changes that it depends on are committed. Other clients are served meanwhile.
//!
//! | the request | its reply waits for |
//! |---|---|
//! | has written, or may have | all changes so far |
//! | has published, where messages are committed | all changes so far; no later request waits for that message |
//! | has only read some keys, or none | the last change of those keys, of all keys, of functions or of users |
//! | reads the whole keyspace | the last write, expiry or eviction |
//! | asks for the commit offset | no change |
//! | shows users | the last change of shared users, and nothing once that is committed |
//! | uses no data | nothing |
//!
//! A *message* answers no request, and can tell of any write. It waits for all changes so far, and those include the
//! changes of a suspended script (`commit/script.rs`). So does a message for the cluster bus (`commit/bus.rs`).
//!
//! So no client sees data that a power loss can take back. A client's replies keep their order:
//!
//! ```text
//!   output   │ may leave │ segment, seq 7 │ free │ segment, seq 9 │ free │
//!                        ▲ everything from the first segment on stays
//! ```
//! The gate knows output only by its boundaries, and never reads it. The append-only file reports what is synced, and the commit quorum
//! reports what a majority has. In a quorum, each reply in the first five rows also waits for a probe, and is never replaced by an error.

mod bus;
mod script;

pub use bus::Published;

use crate::api::Action;
use crate::clocks::FreshTime;
use crate::context::Context;
use ahash::AHasher;
use aof::{Aof, CommitSeq, Verdict, Writer};
use bus::BusMessages;
use repl::mutants::{Mutant, breaks};
use script::ScriptOutput;
use std::collections::{HashMap, VecDeque};
use std::hash::BuildHasherDefault;

/// What a request does with the data. A key is named by its hash; `None` stands for any key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It may write.
    Write(Option<u64>),
    /// It has put a message into the stream, which changes no key.
    Message,
    /// It only reads.
    Read(Option<u64>),
    /// It could have used keys, as a script can, and depends on functions and users.
    NoKey,
    /// It asks for the commit offset, which only the present primary knows.
    Offset,
    /// It shows users.
    Users,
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
    /// The length of the long strings that belong between these bytes, and are shared with the data.
    pub shared_bytes: usize,
    /// The range holds the reply to a single request, so one error can replace it.
    pub is_one_reply: bool,
    /// The client is a relay's link whose writes get receipts.
    pub has_receipts: bool,
}

impl Output {
    /// The same range after the first `bytes` of the client's output were sent, or after all of it was taken back.
    fn shifted(self, bytes: Option<usize>) -> Self {
        let Some(bytes) = bytes else { return Self { start: 0, end: 0, shared_bytes: 0, is_one_reply: false, ..self } };
        assert!(bytes <= self.start, "pending output has left");
        Self { start: self.start - bytes, end: self.end - bytes, ..self }
    }
}

/// Output that depends on changes which may never be committed. Neither this output nor any later output of the client may be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The client's slot.
    pub client: u32,
    /// The first refused range.
    pub output: Output,
    /// The changes may still commit, so an error reply could be false. Send the output before this range, and then close the connection.
    pub closes: bool,
}

/// A point in a commit quorum's progress: an offset that a majority has, and the number of a probe that a majority has answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CommitPoint {
    pub offset: u64,
    /// Probes count from 1, so a barrier with 0 does not wait for the quorum.
    pub probe: u64,
}

impl CommitPoint {
    pub const NOTHING: Self = Self { offset: 0, probe: 0 };
    pub const ALL: Self = Self { offset: u64::MAX, probe: u64::MAX };

    #[inline]
    pub fn covers(self, needed: Self) -> bool {
        needed.offset <= self.offset && needed.probe <= self.probe
    }
}

/// The changes up to some moment, as the append-only file and the commit quorum count them. Both counts grow together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Change {
    seq: CommitSeq,
    offset: u64,
}

/// What a reply waits for before it may be sent. Of two barriers of the same round, the greater one covers both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplyBarrier {
    change: Change,
    probe: u64,
}

impl ReplyBarrier {
    pub(crate) fn new(seq: CommitSeq, CommitPoint { offset, probe }: CommitPoint) -> Self {
        Self { change: Change { seq, offset }, probe }
    }

    /// The barrier for new output. A failure of the file has already refused the output that was pending then.
    /// Later output waits only for the commit quorum.
    #[inline]
    fn without_failed_sync(mut self, aof: &Aof) -> Self {
        if aof.verdict(self.change.seq) == Verdict::Refuse {
            self.change.seq = CommitSeq::default();
        }
        self
    }

    #[inline]
    fn verdict(self, aof: &Aof, commit_point: CommitPoint) -> Verdict {
        match aof.verdict(self.change.seq) {
            Verdict::Send if !commit_point.covers(CommitPoint { offset: self.change.offset, probe: self.probe }) => {
                Verdict::Wait
            }
            verdict @ (Verdict::Send | Verdict::Wait | Verdict::Refuse) => verdict,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Pending {
    barrier: ReplyBarrier,
    output: Output,
    since_ns: u64,
    /// The sum of [`Output::shared_bytes`] over the client's earlier pending output.
    shared_before: usize,
}

/// The output that waits for a commit quorum.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Held {
    pub bytes: usize,
    /// When the oldest held output began to wait, by [`Now::ns`](crate::Now::ns) in milliseconds.
    pub since_ms: Option<FreshTime>,
    /// The latest probe that any held output waits for.
    pub probe: u64,
}

/// The uncommitted changes, and the output that waits for them.
#[derive(Debug, Default)]
pub(crate) struct CommitGate {
    /// The last change to each key, by the key's hash. That hash is seeded, so the map needs no seed of its own.
    keys: HashMap<u64, Change, BuildHasherDefault<AHasher>>,
    /// A lower bound of the changes in `keys`.
    oldest_key: Change,
    /// The last change that may have touched any key.
    any_key: Change,
    last_change: Change,
    /// The last change of shared users.
    users: Change,
    /// The pending replies of each client, by its slot, oldest first. The queues keep their memory.
    pending: Vec<VecDeque<Pending>>,
    /// The slots whose queues are not empty.
    waiting: Vec<u32>,
    /// The output that has no barrier yet. It does not count for `quorum-timeout`, since no commit is late.
    of_script: ScriptOutput,
    pub bus: BusMessages,
    /// The output that was still held after the last call of `release`.
    held: Held,
    /// The longest wait for a commit quorum among the replies that were released since the driver asked, nanoseconds.
    longest_wait_ns: Option<u64>,
}

impl CommitGate {
    /// The gate for a round whose changes end at `latest`, unless those are committed and no script is suspended.
    pub fn open<'a>(
        &'a mut self,
        now_ns: u64,
        aof: &'a Aof,
        commit_point: CommitPoint,
        latest: ReplyBarrier,
        is_script_suspended: bool,
    ) -> Option<Gate<'a>> {
        // When the append-only file fails, the affected replies are refused at once. Later replies must still wait for the commit quorum.
        let waits = |barrier: ReplyBarrier| {
            aof.verdict(barrier.change.seq) == Verdict::Wait
                || !commit_point.covers(CommitPoint { offset: barrier.change.offset, probe: barrier.probe })
        };
        if !waits(latest) && !is_script_suspended {
            return None;
        }

        let is_open = |change: Change| waits(ReplyBarrier { change, probe: 0 });
        if !is_open(self.oldest_key) {
            self.keys.retain(|_, change| is_open(*change));
            self.keys.shrink_to(self.keys.len() * 4 + 1024);
            self.oldest_key = self.keys.values().copied().min().unwrap_or(latest.change);
        }

        Some(Gate { state: self, aof, commit_point, latest, now_ns, is_script_suspended })
    }

    /// Whether there are messages of a script, or for the bus.
    #[inline]
    pub fn has_messages(&self) -> bool {
        !self.of_script.is_empty() || !self.bus.is_empty()
    }

    /// No script is suspended, so `latest` covers all changes. The messages without a barrier get that one.
    #[cold]
    pub fn place_messages(
        &mut self,
        now_ns: u64,
        aof: &Aof,
        commit_point: CommitPoint,
        latest: ReplyBarrier,
        cx: &mut Context,
    ) {
        self.bus.place(latest.without_failed_sync(aof));

        let of_script = self.of_script.take();
        let mut gate = Gate { state: self, aof, commit_point, latest, now_ns, is_script_suspended: false };
        for (client, output) in of_script {
            gate.hold(client, latest, output);
            // The script may have changed nothing, and then the output is free now.
            cx.push(Action::Release(client));
        }
    }

    pub fn held(&self) -> Held {
        self.held
    }

    pub fn take_longest_wait_ns(&mut self) -> Option<u64> {
        self.longest_wait_ns.take()
    }

    /// How many clients have pending replies.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The clients that a sync has covered, which has taken [`Aof::decided`] from `before` to `after`; and how many others wait for the
    /// next sync.
    pub fn writers_of_sync(&self, before: CommitSeq, after: CommitSeq) -> (impl Iterator<Item = u32>, usize) {
        let is_covered = move |client: &u32| self.seqs(*client).any(|seq| before < seq && seq <= after);
        let later =
            self.waiting.iter().filter(|client| !is_covered(client) && self.seqs(**client).any(|seq| seq > after));
        (self.waiting.iter().copied().filter(is_covered), later.count())
    }

    /// What has become of a client that a sync has covered.
    pub fn writer(&self, client: u32, aof: &Aof) -> Writer {
        if self.pending[client as usize].is_empty() {
            Writer::Answered
        } else if self.seqs(client).any(|seq| seq > aof.decided()) {
            Writer::Back
        } else {
            Writer::Uncommitted
        }
    }

    /// The changes that a client's replies wait for, the last reply's first.
    fn seqs(&self, client: u32) -> impl Iterator<Item = CommitSeq> {
        self.pending[client as usize].iter().rev().map(|pending| pending.barrier.change.seq)
    }

    #[inline]
    pub fn sendable(&self, client: u32) -> Option<usize> {
        if self.waiting.is_empty() {
            return self.of_script.start(client);
        }

        match self.pending.get(client as usize).and_then(VecDeque::front) {
            Some(pending) => Some(pending.output.start),
            None => self.of_script.start(client),
        }
    }

    pub fn shift(&mut self, client: u32, bytes: Option<usize>) {
        for Pending { output, .. } in self.pending.get_mut(client as usize).into_iter().flatten() {
            *output = output.shifted(bytes);
        }
        if let Some(output) = self.of_script.get_mut(client) {
            *output = output.shifted(bytes);
        }
    }

    pub fn forget(&mut self, client: u32) {
        self.of_script.forget(client);
        if self.sendable(client).is_some() {
            self.pending[client as usize].clear();
            self.waiting.retain(|slot| *slot != client);
        }
    }

    /// Releases the output whose changes are committed, and refuses the output whose sync has failed.
    pub fn release(&mut self, now_ns: u64, aof: &Aof, commit_point: CommitPoint, cx: &mut Context) {
        self.bus.release(aof, commit_point);

        self.held = Held::default();
        self.waiting.retain(|&client| {
            let pending = &mut self.pending[client as usize];
            if aof.failure().is_some() {
                excuse_failed_sync(pending, aof);
            }

            let committed =
                pending.iter().take_while(|at| at.barrier.verdict(aof, commit_point) == Verdict::Send).count();
            if committed > 0 {
                if pending[0].barrier.probe > 0 {
                    self.longest_wait_ns = self.longest_wait_ns.max(Some(now_ns.saturating_sub(pending[0].since_ns)));
                }
                pending.drain(..committed);
                if breaks(Mutant::GateReleasesLaterReplies) {
                    pending.clear();
                }
                cx.push(Action::Release(client));
            }

            let Some(&first) = pending.front() else { return false };
            let Some(&last) = pending.back() else { return false };
            if first.barrier.verdict(aof, commit_point) == Verdict::Refuse {
                pending.clear();
                self.of_script.forget(client);
                cx.push(Action::Refuse(Refused { client, output: first.output, closes: closes(last) }));
                return false;
            }

            if last.barrier.probe > 0 {
                let since_ms = FreshTime::from_ns(first.since_ns);
                self.held.since_ms = Some(self.held.since_ms.map_or(since_ms, |oldest_ms| oldest_ms.min(since_ms)));
                let shared = last.shared_before + last.output.shared_bytes - first.shared_before;
                self.held.bytes += last.output.end - first.output.start + shared;
                self.held.probe = self.held.probe.max(last.barrier.probe);
            }
            true
        });
    }

    /// Checks that each client's held output is in order.
    pub fn check_invariants(&self) {
        for &client in &self.waiting {
            let pending = &self.pending[client as usize];
            if let (Some(first), Some(last)) = (pending.front(), pending.back()) {
                // A slow script takes its client's output back, which empties the ranges.
                let is_taken_back = last.output.end == 0;
                assert!(
                    is_taken_back || first.output.start < last.output.end,
                    "held output is in order, and not empty"
                );
                assert!(first.since_ns <= last.since_ns, "the first held output is the oldest");
            }
        }
    }

    /// Refuses all output that waits for a commit quorum, or for a script.
    pub fn give_up(&mut self, cx: &mut Context) {
        self.bus.give_up();

        self.held = Held::default();
        self.waiting.retain(|&client| {
            let pending = &mut self.pending[client as usize];
            let Some(&for_quorum) = pending.iter().find(|at| at.barrier.probe > 0) else { return true };
            let refused = Refused { client, output: pending[0].output, closes: closes(for_quorum) };
            cx.push(giving_up(refused));
            pending.clear();
            self.of_script.forget(client);
            false
        });

        // The script may never end, and its listeners must look for the next primary meanwhile.
        for (client, output) in self.of_script.take() {
            let output =
                self.pending.get(client as usize).and_then(VecDeque::front).map_or(output, |first| first.output);
            self.forget(client);
            cx.push(giving_up(Refused { client, output, closes: true }));
        }
    }

    /// Clears the replication offsets of all tracked changes, when the server stops leading a commit quorum.
    /// If it leads again, offsets may belong to another history.
    pub fn forget_offsets(&mut self) {
        let others = [&mut self.oldest_key, &mut self.any_key, &mut self.last_change, &mut self.users];
        for change in self.keys.values_mut().chain(others) {
            change.offset = 0;
        }
    }
}

/// Rule 17: a reply with a receipt outlasts the failure of this server's file, and waits for the commit quorum alone.
/// The other voters can store its write, or this server can when its disk recovers.
#[cold]
fn excuse_failed_sync(pending: &mut VecDeque<Pending>, aof: &Aof) {
    for at in pending {
        if at.output.has_receipts && at.barrier.probe > 0 && !breaks(Mutant::QuorumClosesAtFailedSync) {
            at.barrier = at.barrier.without_failed_sync(aof);
        }
    }
}

/// Rule 17: the action for a reply that has stopped waiting for its commit. Such a reply is never sent.
fn giving_up(refused: Refused) -> Action {
    if breaks(Mutant::QuorumReleasesAtStepDown) {
        return Action::Release(refused.client);
    }
    Action::Refuse(refused)
}

/// Rule 17: whether to close the client instead of sending an error.
/// A write may still commit after its reply was given up, and the client could take an error for a refusal.
fn closes(pending: Pending) -> bool {
    if breaks(Mutant::QuorumErrorInsteadOfClose) {
        return false;
    }
    pending.barrier.probe > 0
}

/// The gate during one round whose changes are not committed yet. Report removals first, then the requests in their order.
#[derive(Debug)]
pub struct Gate<'a> {
    state: &'a mut CommitGate,
    aof: &'a Aof,
    commit_point: CommitPoint,
    /// Covers all changes so far, except those of a suspended script.
    latest: ReplyBarrier,
    now_ns: u64,
    is_script_suspended: bool,
}

impl Gate<'_> {
    /// Notes that a key or some of its fields expired, or that the key was evicted. `None` stands for any key.
    pub fn removed(&mut self, key: Option<u64>) {
        if breaks(Mutant::GateIgnoresRemovals) {
            return;
        }
        self.request(Access::Write(key));
    }

    /// Shared users have changed.
    pub fn users_changed(&mut self) {
        self.state.users = self.latest.change;
        self.request(Access::Write(None));
    }

    /// What output waits for that answers no request of the batch: a message, or the reply to a command that had to wait.
    /// The gate cannot tell what such output shows. The driver reports the changes behind it like any others.
    pub fn unprompted(&self) -> ReplyBarrier {
        if breaks(Mutant::QuorumMessageNotHeld) {
            return ReplyBarrier::default();
        }
        self.latest
    }

    /// Takes note of all that some requests have done, and returns what their replies wait for.
    #[inline]
    pub fn requests(&mut self, accesses: impl IntoIterator<Item = Access>) -> ReplyBarrier {
        let mut barrier = ReplyBarrier::default();
        for (at, access) in accesses.into_iter().enumerate() {
            if breaks(Mutant::GateOmitsKey) && at == 1 {
                continue;
            }

            // Most requests of a pipeline get the same barrier, and equality is cheaper to check than order.
            let needed = self.request(access);
            if needed != barrier {
                barrier = barrier.max(needed);
            }
        }
        barrier
    }

    /// Takes note of a request, and returns what its reply waits for.
    #[inline(always)]
    pub fn request(&mut self, access: Access) -> ReplyBarrier {
        let state = &mut *self.state;
        let latest = self.latest.change;
        let change = match access {
            Access::Write(key) => {
                match key {
                    Some(key) => *state.keys.entry(key).or_default() = latest,
                    None => state.any_key = latest,
                }
                state.last_change = latest;
                latest
            }
            Access::Message if breaks(Mutant::GateLetsPublishersPass) => Change::default(),
            Access::Message => latest,
            Access::Read(_) if breaks(Mutant::GateLetsReadsPass) => Change::default(),
            Access::Read(Some(key)) => state.keys.get(&key).map_or(state.any_key, |change| state.any_key.max(*change)),
            Access::Read(None) => state.last_change,
            Access::NoKey => state.any_key,
            Access::Offset if breaks(Mutant::QuorumOffsetWithoutProbe) => return ReplyBarrier::default(),
            Access::Offset => Change::default(),
            // An operator must be able to look at the users without a majority, so only an uncommitted change is waited for.
            Access::Users => {
                let is_committed = self.aof.verdict(state.users.seq) != Verdict::Wait
                    && self.commit_point.covers(CommitPoint { offset: state.users.offset, probe: 0 });
                if is_committed {
                    return ReplyBarrier::default();
                }
                state.users
            }
            Access::Nothing => return ReplyBarrier::default(),
        };

        ReplyBarrier { change, probe: self.latest.probe }
    }

    /// Rule 65: like [`Gate::hold`], for output with a message in it. That also waits for a suspended script.
    pub fn hold_message(&mut self, client: u32, barrier: ReplyBarrier, output: Output) {
        if !self.is_script_suspended || breaks(Mutant::QuorumScriptMessagesLeave) {
            self.hold(client, barrier, output);
        } else if output.start < output.end {
            self.state.of_script.add(client, output);
        }
    }

    /// The client in this slot has new output, which waits for `barrier`.
    pub fn hold(&mut self, client: u32, mut barrier: ReplyBarrier, output: Output) {
        let mut verdict = barrier.verdict(self.aof, self.commit_point);
        if verdict == Verdict::Refuse {
            barrier = barrier.without_failed_sync(self.aof);
            verdict = barrier.verdict(self.aof, self.commit_point);
        }

        if output.start >= output.end || verdict != Verdict::Wait {
            return;
        }

        let CommitGate { pending, waiting, of_script, .. } = self.state;
        if of_script.has(client) {
            // The barrier that the earlier output gets at the script's end covers this output too.
            return of_script.add(client, output);
        }

        if pending.len() <= client as usize {
            pending.resize_with(client as usize + 1, VecDeque::new);
        }
        let pending = &mut pending[client as usize];
        match pending.back() {
            Some(last) => assert!(last.output.end <= output.start, "output is held once, in order"),
            None => waiting.push(client),
        }

        let shared_before = pending.back().map_or(0, |last| last.shared_before + last.output.shared_bytes);
        pending.push_back(Pending { barrier, output, since_ns: self.now_ns, shared_before });
    }
}
