//! The steps of a `MIGRATE` whose source is a commit quorum. No fault may leave a stale copy of a key where clients find it.
//!
//! ```text
//!   thread:  takes a turn at the target ─┐                                   ┌─► sends the keys ─┐
//!   loop:                                └─► a record lists the slot; commit ┘                   └─► deletes them; a record drops the slot
//! ```
//! The commit proves that this node was still the leader after it took its turn (`base/src/turns.rs`), and that the values are committed.
//! `cluster/src/context/group/copies.rs` says why the ownership record lists the slot.

use base::slots::Slot;
use cluster::{CommitStatus, ProposalId};
use engine::error::{Error, Result};
use std::sync::mpsc;
use std::time::Duration;

const REFUSED: Error = Error::fixed("ERR This node lost its role or the slot during MIGRATE, and sent no key");
const TIMED_OUT: Error = Error::fixed("IOERR error or timeout waiting for the commit quorum");

#[derive(Clone, Copy, Debug)]
enum Stage {
    Taking,
    Taken,
    Confirming(ProposalId),
    Sending(ProposalId),
    /// Nothing could be proposed to the commit quorum, or the proposal's outcome is unknown because its term is over.
    Refused,
}

/// The event loop's side of a turn.
#[derive(Debug)]
pub struct Turn {
    stage: Stage,
    verdict: mpsc::Sender<bool>,
}

/// The thread's side of a turn.
#[derive(Debug)]
pub struct Waiter {
    verdict: mpsc::Receiver<bool>,
    timeout: Duration,
}

/// The end of a `MIGRATE` whose slot the ownership record lists.
#[derive(Clone, Copy, Debug)]
pub struct Ended {
    pub proposal: ProposalId,
    pub slot: Slot,
    /// The outcome is certain: no key that is still on this node has reached the target, or ever will.
    pub is_sure: bool,
}

impl Turn {
    pub fn new(timeout: Duration) -> (Self, Waiter) {
        let (sender, verdict) = mpsc::channel();
        (Self { stage: Stage::Taking, verdict: sender }, Waiter { verdict, timeout })
    }

    /// The target has granted the turn.
    pub fn see_taken(&mut self) {
        assert!(matches!(self.stage, Stage::Taking), "a turn is taken once");
        self.stage = Stage::Taken;
    }

    /// Asks the commit quorum, and passes the answer to the thread. `ask` gets the proposal that its previous call returned, if any.
    pub fn confirm(&mut self, ask: impl FnOnce(Option<ProposalId>) -> Option<(ProposalId, CommitStatus)>) {
        let answer = match self.stage {
            Stage::Taken => ask(None),
            Stage::Confirming(proposal) => ask(Some(proposal)),
            Stage::Taking | Stage::Sending(_) | Stage::Refused => return,
        };
        self.stage = match answer {
            Some((proposal, CommitStatus::Pending)) => return self.stage = Stage::Confirming(proposal),
            Some((proposal, CommitStatus::Committed)) => Stage::Sending(proposal),
            Some((_, CommitStatus::Unknown)) | None => Stage::Refused,
        };
        // The send fails only if the thread has timed out, and then the thread's report is on its way.
        _ = self.verdict.send(matches!(self.stage, Stage::Sending(_)));
    }

    /// What the cluster's core must be told, if there was a proposal. `is_settled` means that the target has answered for each key, and
    /// that the keys it accepted are deleted here.
    pub fn ended(&self, slot: Slot, is_settled: bool) -> Option<Ended> {
        match self.stage {
            Stage::Taking | Stage::Taken | Stage::Refused => None,
            Stage::Confirming(proposal) => Some(Ended { proposal, slot, is_sure: true }),
            Stage::Sending(proposal) => Some(Ended { proposal, slot, is_sure: is_settled }),
        }
    }
}

impl Waiter {
    /// Waits until the commit quorum allows the keys to be sent.
    pub fn wait(self) -> Result {
        let may_send = self.verdict.recv_timeout(self.timeout).map_err(|_| TIMED_OUT)?;
        if may_send { Ok(()) } else { Err(REFUSED) }
    }
}
