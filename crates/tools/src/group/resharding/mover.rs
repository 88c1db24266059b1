//! The order of the decisions in a move of slots, and how far a command has come with them. No I/O.

use super::api::Timing;
use super::reached::Reached;
use crate::group::decisions::decision::{Decision, Next, Replies};
use crate::group::moves::balance::{Goal, Transfer};
use crate::group::moves::moving::Move;
use crate::group::moves::weights::Weights;
use base::slots::SLOTS;
use client::group::Picture;

/// A move of slots under way.
#[derive(Debug)]
pub struct Mover {
    plan: Move,
    weights: Weights,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    Beginning,
    Weighing,
    Fitting,
    Planning,
    Moving(Box<Transfer>),
}

impl Mover {
    pub fn new(plan: Move) -> Self {
        Self { plan, weights: Weights::default(), phase: Phase::Beginning }
    }

    /// Whether the targets were ready, and the data fitted them.
    pub fn is_checked(&self) -> bool {
        matches!(self.phase, Phase::Planning | Phase::Moving(_))
    }

    /// Takes the next step. Returns `None` if no slot is left to move.
    pub fn step(&mut self, shard: &Picture, replies: &Replies) -> Decision<Option<Reached>> {
        // Count the moved slots as progress, since each look may find another command with this goal in a job.
        let moved = match self.plan.goal {
            Goal::Fill(_) => shard.slot_count(),
            Goal::Empty(_) => SLOTS.saturating_sub(shard.slot_count()),
        };
        match self.advance(shard, replies) {
            Err(Next::Wait(pending)) => Err(pending.while_counting(moved).into()),
            decision => decision,
        }
    }

    fn advance(&mut self, shard: &Picture, replies: &Replies) -> Decision<Option<Reached>> {
        match &self.phase {
            Phase::Beginning => {
                self.plan.can_begin(shard, replies)?;
                self.phase = Phase::Weighing;
            }
            Phase::Weighing => {
                self.weights = self.plan.weigh(shard, replies)?;
                self.phase = Phase::Fitting;
            }
            Phase::Fitting => {
                self.plan.fits(shard, &self.weights)?;
                self.phase = Phase::Planning;
            }
            Phase::Planning => {
                let Some(step) = self.plan.next(shard, replies, &mut self.weights)? else { return Ok(None) };
                self.phase = Phase::Moving(Box::new(step.job.clone()));
                return Ok(Some(Reached::Planned(Box::new(step))));
            }
            Phase::Moving(job) => {
                self.plan.carry_out(shard, replies, job)?;
                return Ok(self.end_job());
            }
        }
        Ok(Some(Reached::Next))
    }

    /// Ends the present job, whose slots have left their source. Returns `None` if there is no job.
    pub fn end_job(&mut self) -> Option<Reached> {
        let Phase::Moving(job) = &self.phase else { return None };
        let reached = Reached::Moved(job.clone());
        self.phase = Phase::Planning;
        Some(reached)
    }

    /// `command` is the one that the operator would repeat. `may_undo` says whether it has anything to call off.
    pub fn timing(&self, command: &str, may_undo: bool) -> (Timing, String) {
        let undo = if may_undo { format!(", or call it off: {command} --undo") } else { ".".into() };
        let unbegun = format!("This command has moved no slot. Fix that and repeat it{undo}");

        match self.phase {
            Phase::Beginning | Phase::Weighing => (Timing::Servers, unbegun),
            Phase::Fitting => (Timing::Check, unbegun),
            Phase::Planning | Phase::Moving(_) => (
                Timing::Servers,
                format!("The slots that have moved stay where they are. Repeat the command to continue{undo}"),
            ),
        }
    }
}
