//! The read gate: when a replica may run a read, and when the reply may leave. These are rules 28 to 30 of `docs/developers/quorum-protocol.md`.
//!
//! ```text
//!   wait ─► a question leaves ─► its answer: an offset ─► the replica has applied that ─► Run ─┬─► the reply leaves
//!                                                                                              └─► held ─► committed ─► Release
//!   at any step before the reply leaves: a failure, or too long a wait ─► Relay
//! ```
//! A read changes nothing, so relaying it is always correct. Timeouts only decide when the gate falls back to relaying.

use crate::api::reads::{Applied, Position, Reason};
use crate::mutants::{Mutant, breaks};
use crate::replica::reads::changes::Changes;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// The maximum number of unanswered questions. With a limit of one, a read that just missed a question would wait for two round trips.
const QUESTIONS_MAX: usize = 4;
/// The minimum interval between overlapping questions. Each question costs the primary a round, so a nearby primary gets one at a time, and
/// each question serves more reads.
const SPACING_MS: i64 = 2;
/// How long a read waits for its answer.
const ANSWER_MS: i64 = 250;
/// How long a read waits for the replication stream after the answer. The primary sent the stream before the answer, so a replica that
/// keeps up already has it.
const STREAM_MS: i64 = 20;
/// How long a reply waits for its commit.
const COMMIT_MS: i64 = 100;
/// After a failure, reads are relayed without waiting for this long, or until a question succeeds.
const BACKOFF_MS: i64 = 1000;
/// The least time between two questions for which no read waits.
const CHECK_MS: i64 = 100;

/// What the primary has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadOffset {
    /// No client has been shown a change beyond this position.
    pub position: Position,
    /// The primary leads a commit quorum, and `position` is exactly what the quorum has committed.
    pub is_committed: bool,
    /// See [`Applied::deviation`].
    pub deviation: u64,
    /// The primary's clock, Unix milliseconds.
    pub unix_ms: i64,
}

/// The permission to run a reader's reads. It is valid until the replica's data changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permit {
    applied: Position,
    needs_commit: bool,
    primary_ms: i64,
}

impl Permit {
    /// An upper bound of the primary's clock, in Unix milliseconds.
    pub fn primary_ms(&self) -> i64 {
        self.primary_ms
    }

    /// Whether the answer came from a commit quorum's leader, so that replies may show only committed changes.
    pub fn needs_commit(&self) -> bool {
        self.needs_commit
    }
}

/// What happens next with a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step<T> {
    /// Run the reader's reads now, and then call [`ReadGate::release_or_hold`].
    Run(T, Permit),
    /// Send the replies that were held.
    Release(T),
    /// Drop the reader's held replies, if any, and relay its reads.
    Relay(T, Reason),
}

#[derive(Debug)]
struct Question<T> {
    asked_ms: i64,
    readers: Vec<T>,
}

/// An answered question whose readers may still have to wait for the replication stream.
#[derive(Debug)]
struct Answered<T> {
    question: Question<T>,
    answer: ReadOffset,
    answered_ms: i64,
}

#[derive(Debug)]
struct Held<T> {
    reader: T,
    /// The replies show no change beyond this position.
    shown: Position,
    since_ms: i64,
}

#[derive(Clone, Copy, Debug)]
struct Backoff {
    reason: Reason,
    until_ms: i64,
}

/// The reads that wait on one replica. `T` identifies a reader: a session with one or more reads. Each reader that [`ReadGate::wait`]
/// accepts eventually gets a final [`Step`].
#[derive(Debug)]
pub struct ReadGate<T> {
    /// The readers that arrived after the last question was sent, and when the first of them arrived.
    unasked: Vec<T>,
    unasked_ms: i64,
    /// The questions without an answer, oldest first.
    asked: VecDeque<Question<T>>,
    /// The last answer came within [`SPACING_MS`].
    is_primary_near: bool,
    answered: VecDeque<Answered<T>>,
    held: Vec<Held<T>>,
    /// Commit polls sent since a reply was last held, and the earliest time for the next poll. A commit poll is a question that is sent for
    /// the sake of held replies.
    retries: u32,
    retry_ms: i64,
    /// The committed position in the last answer, if a commit quorum's leader gave that answer.
    committed: Option<Position>,
    changes: Changes,
    backoff: Option<Backoff>,
    /// Whether a question should be sent although no read waits, and the earliest time for such a question.
    wants_check: bool,
    check_ms: i64,
    steps: VecDeque<Step<T>>,
    /// Empty lists of readers, kept to reuse their allocations.
    spare: Vec<Vec<T>>,
}

impl<T> Default for ReadGate<T> {
    fn default() -> Self {
        Self {
            unasked: Vec::new(),
            unasked_ms: 0,
            asked: VecDeque::new(),
            is_primary_near: false,
            answered: VecDeque::new(),
            held: Vec::new(),
            retries: 0,
            retry_ms: 0,
            committed: None,
            changes: Changes::default(),
            backoff: None,
            wants_check: false,
            check_ms: i64::MIN,
            steps: VecDeque::new(),
            spare: Vec::new(),
        }
    }
}

impl<T: Copy> ReadGate<T> {
    /// Queues a reader whose reads have arrived. All its earlier requests must have been answered.
    ///
    /// # Errors
    /// If the reads must be relayed at once, because of a recent failure.
    pub fn wait(&mut self, now_ms: i64, reader: T) -> Result<(), Reason> {
        if let Some(backoff) = self.backoff.filter(|backoff| now_ms < backoff.until_ms) {
            self.want_check();
            return Err(backoff.reason);
        }
        if breaks(Mutant::ReadsReuseAnswer)
            && let Some(question) = self.asked.front_mut()
        {
            question.readers.push(reader);
            return Ok(());
        }
        if self.unasked.is_empty() {
            self.unasked_ms = now_ms;
        }
        self.unasked.push(reader);
        Ok(())
    }

    pub(crate) fn check_invariants(&self) {
        assert!(self.asked.len() <= QUESTIONS_MAX, "the unanswered questions are limited");
        assert!(
            self.asked.iter().is_sorted_by_key(|question| question.asked_ms),
            "questions wait in the order of asking"
        );
        assert!(self.spare.iter().all(Vec::is_empty), "no reader is lost in a spare list");
        let has_readers = !self.unasked.is_empty()
            || !self.held.is_empty()
            || !self.answered.is_empty()
            || self.asked.iter().any(|question| !question.readers.is_empty());
        assert!(!has_readers || self.deadline_ms().is_some(), "no reader waits without a deadline");
    }

    /// Schedules a question even if no read arrives.
    pub fn want_check(&mut self) {
        self.wants_check = true;
    }

    /// Returns whether the driver must send a question now. The question serves all readers queued so far, and no later one (rule 28).
    pub fn ask(&mut self, now_ms: i64) -> bool {
        let is_check_due = self.wants_check && now_ms >= self.check_ms;
        let is_retry_due = !self.held.is_empty() && now_ms >= self.retry_ms;
        let is_due = !self.unasked.is_empty() || self.asked.is_empty() && (is_check_due || is_retry_due);
        if !is_due || self.next_question_ms().is_none_or(|at_ms| now_ms < at_ms) {
            return false;
        }
        if is_retry_due {
            // A commit usually takes one round trip. Back off, so that a slow primary is not also flooded with questions.
            self.retry_ms = now_ms + (1 << self.retries.min(6)) / 4;
            self.retries += 1;
        }
        (self.wants_check, self.check_ms) = (false, now_ms + CHECK_MS);
        let readers = core::mem::replace(&mut self.unasked, self.spare.pop().unwrap_or_default());
        self.asked.push_back(Question { asked_ms: now_ms, readers });
        true
    }

    /// The earliest time for the next question, or `None` if too many questions are unanswered.
    fn next_question_ms(&self) -> Option<i64> {
        (self.asked.len() < QUESTIONS_MAX)
            .then(|| self.asked.back().map_or(i64::MIN, |last| last.asked_ms + SPACING_MS))
    }

    /// When the oldest unanswered question was sent.
    pub fn unanswered_since_ms(&self) -> Option<i64> {
        self.asked.front().map(|question| question.asked_ms)
    }

    /// Takes the primary's answer to the oldest unanswered question, or its refusal.
    ///
    /// # Panics
    /// If no question is unanswered.
    pub fn answered(&mut self, now_ms: i64, answer: Result<ReadOffset, Reason>) {
        let question = self.asked.pop_front().expect("an answer has a question");
        self.is_primary_near = now_ms - question.asked_ms < SPACING_MS;
        match answer {
            Ok(answer) => {
                self.committed = answer.is_committed.then_some(answer.position);
                self.answered.push_back(Answered { question, answer, answered_ms: now_ms });
            }
            Err(reason) => {
                self.give_up(now_ms, question.readers, reason);
                self.steps.extend(self.held.drain(..).map(|held| Step::Relay(held.reader, reason)));
            }
        }
    }

    /// Fails all unanswered questions, because their link is gone.
    pub fn link_lost(&mut self, now_ms: i64) {
        while !self.asked.is_empty() {
            self.answered(now_ms, Err(Reason::Primary));
        }
    }

    /// Whether calling [`ReadGate::note_stream`] is worth its cost. Skipping the call is safe: replies only wait longer.
    #[inline]
    pub fn tracks_changes(&self) -> bool {
        self.committed.is_some()
    }

    /// The replica has applied the stream from the offset `start` to `end`, which has changed the keys with these hashes. `None` stands for
    /// any key.
    pub fn note_stream(&mut self, start: u64, end: Position, keys: impl Iterator<Item = Option<u64>>) {
        self.changes.note(start, end, keys);
    }

    /// Queues the steps of all readers that can proceed or have timed out. The driver must take all steps before the data changes again.
    pub fn advance(&mut self, now_ms: i64, applied: Result<Applied, Reason>) {
        self.release(now_ms);
        if let Ok(applied) = applied {
            self.changes.catch_up(applied.position);
        }
        while let Some(first) = self.answered.front() {
            let verdict = applied.and_then(|applied| judge(now_ms, first, applied));
            if verdict == Ok(None) {
                break;
            }
            let Answered { mut question, answered_ms, .. } = self.answered.pop_front().expect("it was just seen");
            match verdict {
                Ok(permit) => {
                    if answered_ms - question.asked_ms < ANSWER_MS {
                        self.backoff = None;
                    }
                    let permit = permit.expect("the question does not wait");
                    self.steps.extend(question.readers.drain(..).map(|reader| Step::Run(reader, permit)));
                    self.keep(question.readers);
                }
                Err(reason) => self.give_up(now_ms, question.readers, reason),
            }
        }
        self.end_late_waits(now_ms);
    }

    /// The next step.
    #[inline]
    pub fn poll(&mut self) -> Option<Step<T>> {
        self.steps.pop_front()
    }

    /// The offset of the last change that a read of the key with this hash may show.
    #[inline]
    pub fn last_change(&self, hash: u64) -> u64 {
        self.changes.offset_of(hash)
    }

    /// Returns whether the replies to a reader's reads may be sent, given that they show no change after the offset `last_change`. If not,
    /// the replies are held (rule 30).
    pub fn release_or_hold(&mut self, now_ms: i64, reader: T, permit: Permit, last_change: u64) -> bool {
        assert!(last_change <= permit.applied.offset, "only what is applied can be shown");
        let shown = Position { offset: last_change, ..permit.applied };
        if !permit.needs_commit || covers(self.committed, shown) || breaks(Mutant::ReadsShowUncommitted) {
            return true;
        }
        (self.retries, self.retry_ms) = (0, now_ms);
        self.held.push(Held { reader, shown, since_ms: now_ms });
        false
    }

    /// When [`ReadGate::advance`] or [`ReadGate::ask`] is due, if nothing happens before.
    pub fn deadline_ms(&self) -> Option<i64> {
        let waiting = self.asked.iter().find(|question| !question.readers.is_empty());
        // A nearby primary's answer begins a round sooner, and a timer for each question costs two system calls.
        let expects_answer = self.is_primary_near && !self.asked.is_empty();
        let question_ms = if expects_answer { None } else { self.next_question_ms() };

        let deadlines = [
            // If the link fails while it is being opened, steps are queued after the round has already polled them.
            (!self.steps.is_empty()).then_some(self.unasked_ms),
            (!self.unasked.is_empty())
                .then(|| question_ms.map_or(self.unasked_ms + ANSWER_MS, |at_ms| at_ms.max(self.unasked_ms))),
            waiting.map(|question| question.asked_ms + ANSWER_MS),
            self.answered.front().map(|first| first.answered_ms + STREAM_MS),
            self.held.first().map(|held| held.since_ms + COMMIT_MS),
            (!self.held.is_empty() && self.asked.is_empty()).then_some(self.retry_ms),
            (self.wants_check && self.asked.is_empty()).then_some(self.check_ms),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn release(&mut self, now_ms: i64) {
        let (committed, steps) = (self.committed, &mut self.steps);
        self.held.retain(|held| {
            if covers(committed, held.shown) {
                steps.push_back(Step::Release(held.reader));
            } else if now_ms - held.since_ms >= COMMIT_MS {
                steps.push_back(Step::Relay(held.reader, Reason::Lag));
            } else {
                return true;
            }
            false
        });
    }

    /// Relays the readers that have waited too long for an answer. Their questions stay, since the answers come in order.
    fn end_late_waits(&mut self, now_ms: i64) {
        let mut late = Vec::new();
        for question in self.asked.iter_mut().take_while(|question| now_ms - question.asked_ms >= ANSWER_MS) {
            late.append(&mut question.readers);
        }
        if now_ms - self.unasked_ms >= ANSWER_MS {
            late.append(&mut self.unasked);
        }
        if !late.is_empty() {
            self.give_up(now_ms, late, Reason::Primary);
        }
    }

    fn give_up(&mut self, now_ms: i64, mut readers: Vec<T>, reason: Reason) {
        self.backoff = Some(Backoff { reason, until_ms: now_ms + BACKOFF_MS });
        self.steps.extend(readers.drain(..).map(|reader| Step::Relay(reader, reason)));
        self.keep(readers);
    }

    fn keep(&mut self, empty: Vec<T>) {
        if self.spare.len() < QUESTIONS_MAX {
            self.spare.push(empty);
        }
    }
}

/// Rule 29: whether the readers of an answered question may run, have to wait for the stream, or are relayed.
fn judge<T>(now_ms: i64, answered: &Answered<T>, applied: Applied) -> Result<Option<Permit>, Reason> {
    let Answered { question, answer, answered_ms } = answered;
    if answer.position.history != applied.position.history || answer.deviation != applied.deviation {
        return Err(Reason::Replica);
    }
    // The commit quorum was founded after the answer, or was dissolved in a part of the stream that has not arrived.
    if applied.is_in_group && !answer.is_committed {
        return Err(Reason::Lag);
    }
    if applied.position.offset < answer.position.offset && !breaks(Mutant::ReadsWithoutWait) {
        return if now_ms - answered_ms < STREAM_MS { Ok(None) } else { Err(Reason::Lag) };
    }
    // The primary read its clock after the question was sent, so adding the time since then gives an upper bound.
    let primary_ms = answer.unix_ms.saturating_add(now_ms - question.asked_ms);
    Ok(Some(Permit { applied: applied.position, needs_commit: answer.is_committed, primary_ms }))
}

fn covers(committed: Option<Position>, shown: Position) -> bool {
    committed.is_some_and(|committed| committed.history == shown.history && committed.offset >= shown.offset)
}
