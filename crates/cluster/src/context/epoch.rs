//! Taking a config epoch without a vote, and without undoing an election.
//!
//! ```text
//!   reserve: current epoch = e ─► save ─► each replica and a majority answer a PING ─► config epoch = e
//! ```
//! A replica that has heard of `e` campaigns only in later epochs, so its claim beats `e` however late that is shown. One that campaigns already
//! repeats its request for votes ahead of its answer, and one that has won answers with its claim. A replica that has failed is not asked:
//! the majority denies it the votes of an earlier epoch.
//!
//! Redis and Valkey do not repeat their requests. For them a primary also lets some time pass after each request.

use crate::context::Context;
use crate::context::round::Round;
use crate::mutants::{Mutant, breaks};

/// The longest that a winner is expected to take from its request for votes to its claim.
const ELECTION_MS: u64 = 5000;

/// Makes sure that no replica of this node can win an election in the current epoch or an earlier one.
#[derive(Clone, Debug)]
pub struct EpochBarrier {
    epoch: u64,
    /// Headers show the epoch once this revision is saved.
    revision: u64,
    round: Round,
    is_done: bool,
}

impl EpochBarrier {
    pub fn new(cx: &Context) -> Self {
        Self { epoch: cx.view.current_epoch(), revision: cx.view.revision(), round: Round::default(), is_done: false }
    }

    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns whether the replicas have answered, and with `needs_majority` most primaries too.
    pub fn poll(&mut self, cx: &mut Context, needs_majority: bool) -> bool {
        if self.is_done || !cx.saving.has(self.revision) || !cx.poll_timer(cx.epochs.challenged_until) {
            return self.is_done;
        }
        if self.round.began().is_some_and(|began| began < cx.epochs.challenged_until) {
            self.round = Round::default();
        }
        self.is_done = if needs_majority {
            self.round.poll_majority(cx, |_| false)
        } else {
            self.round.poll_reached(cx, |_| false)
        };
        self.is_done
    }
}

/// What all parts that want a new epoch share, so that they take one together.
#[derive(Debug, Default)]
pub struct Epochs {
    reserved: Option<EpochBarrier>,
    /// No barrier begins before this moment, because a replica has asked for votes.
    challenged_until: u64,
}

/// One of this node's replicas has asked for votes, or may have.
pub fn see_election(cx: &mut Context) {
    cx.epochs.challenged_until = cx.now() + cx.node_timeout().min(ELECTION_MS);
}

/// Whether an election may replace this node in a moment.
pub fn poll_challenge(cx: &mut Context) -> bool {
    !cx.poll_timer(cx.epochs.challenged_until)
}

pub fn reset_if_replica(cx: &mut Context) {
    if cx.view.myself().is_replica() {
        cx.epochs = Epochs::default();
    }
}

/// Whether this node's epoch is the greatest, and no other primary has it.
pub fn is_greatest(cx: &Context) -> bool {
    let epoch = cx.view.myself().epoch;
    epoch != 0
        && epoch == cx.view.current_epoch()
        && !cx.view.peers().any(|node| node.is_voter() && node.epoch == epoch)
}

/// Takes the next step towards a config epoch above `floor`, and returns whether this node has one. `is_disputed` says that another shard
/// may claim some of its slots, so that the majority is asked even if there is no replica.
pub fn rise_above(cx: &mut Context, floor: u64, is_disputed: bool) -> bool {
    let (me, own) = (cx.view.me(), cx.view.myself().epoch);
    if own > floor {
        return true;
    }
    let mut barrier = cx.epochs.reserved.take().filter(|barrier| barrier.epoch > floor).unwrap_or_else(|| {
        cx.view.next_epoch();
        EpochBarrier::new(cx)
    });
    if needs_confirmation(cx, is_disputed) && !barrier.poll(cx, true) {
        cx.epochs.reserved = Some(barrier);
        return false;
    }
    cx.view.raise_epoch(me, barrier.epoch);
    true
}

/// Whether another node may have some slots of this primary by now, so that it has to ask before it takes an epoch.
fn needs_confirmation(cx: &Context, is_disputed: bool) -> bool {
    if breaks(Mutant::TakesEpochAtOnce) {
        return false;
    }
    let can_be_replaced = cx.view.myself().is_voter() && cx.view.may_have_replica();
    is_disputed || can_be_replaced
}
