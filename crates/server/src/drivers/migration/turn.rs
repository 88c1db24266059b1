//! The way of a `MIGRATE` out of a commit quorum. No fault may leave an old copy of a key where clients find it.
//!
//! ```text
//!   thread:  takes a turn at the target ─┐                                   ┌─► sends the keys ─┐
//!   loop:                                └─► a record lists the slot; commit ┘                   └─► deletes them; a record drops the slot
//! ```
//! The commit shows that this node still led after it had its turn (`base/src/turns.rs`), and that the values are committed.
//! `cluster/src/group/copies.rs` says why the ownership record lists the slot.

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
    /// There was no proposal, or its term is over.
    Refused,
}

/// The event loop's side.
#[derive(Debug)]
pub struct Turn {
    stage: Stage,
    verdict: mpsc::Sender<bool>,
}

/// The thread's side.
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
    /// No key that is still here has arrived, or ever will.
    pub is_sure: bool,
}

impl Turn {
    pub fn new(timeout: Duration) -> (Self, Waiter) {
        let (sender, verdict) = mpsc::channel();
        (Self { stage: Stage::Taking, verdict: sender }, Waiter { verdict, timeout })
    }

    /// The target has answered.
    pub fn see_taken(&mut self) {
        assert!(matches!(self.stage, Stage::Taking), "a turn is taken once");
        self.stage = Stage::Taken;
    }

    /// Asks the commit quorum, and gives the thread its answer. `ask` gets the proposal that it has returned before.
    pub fn confirm(&mut self, ask: impl FnOnce(Option<ProposalId>) -> Option<(ProposalId, CommitStatus)>) {
        let answer = match self.stage {
            Stage::Taken => ask(None),
            Stage::Confirming(proposal) => ask(Some(proposal)),
            Stage::Taking | Stage::Sending(_) | Stage::Refused => return,
        };
        self.stage = match answer {
            Some((proposal, CommitStatus::Pending)) => return self.stage = Stage::Confirming(proposal),
            Some((proposal, CommitStatus::Committed)) => Stage::Sending(proposal),
            Some((_, CommitStatus::InDoubt)) | None => Stage::Refused,
        };
        // A thread that has timed out has its report on the way.
        _ = self.verdict.send(matches!(self.stage, Stage::Sending(_)));
    }

    /// `is_settled`: the target has answered for each key, and those that it has taken are deleted.
    pub fn ended(&self, slot: Slot, is_settled: bool) -> Option<Ended> {
        match self.stage {
            Stage::Taking | Stage::Taken | Stage::Refused => None,
            Stage::Confirming(proposal) => Some(Ended { proposal, slot, is_sure: true }),
            Stage::Sending(proposal) => Some(Ended { proposal, slot, is_sure: is_settled }),
        }
    }
}

impl Waiter {
    /// Returns when the keys may leave.
    pub fn wait(self) -> Result {
        let may_send = self.verdict.recv_timeout(self.timeout).map_err(|_| TIMED_OUT)?;
        if may_send { Ok(()) } else { Err(REFUSED) }
    }
}
