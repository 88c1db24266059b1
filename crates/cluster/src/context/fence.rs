//! A claim that must win, after a move of slots or a late election.

use crate::context::Context;
use crate::context::epoch;
use crate::context::round::Round;
use crate::view::node::Node;
use alloc::format;

/// The longest first pause before a fence is repeated.
const PAUSE_MS: u64 = 60;

/// Takes a config epoch that beats every claim to this node's slots which is still on its way, or waits on some disk.
///
/// A first round lets a claim that has already won, or a successor, take the slots instead. After the last round a majority knows the new
/// epoch, and so denies its vote to any replica that campaigns with the other claim.
#[derive(Clone, Debug, Default)]
pub struct Fence {
    stage: Stage,
    repetitions: u32,
    not_before: u64,
}

#[derive(Clone, Debug)]
enum Stage {
    Asking(Round),
    Rising { floor: u64 },
    Spreading { revision: u64, round: Round },
}

impl Default for Stage {
    fn default() -> Self {
        Self::Asking(Round::default())
    }
}

impl Fence {
    /// Returns whether the fence stands. The first round also waits for the nodes that `is_needed` chooses.
    pub fn poll(&mut self, cx: &mut Context, may_bump: bool, is_needed: impl Fn(&Node) -> bool) -> bool {
        while cx.poll_timer(self.not_before) {
            self.stage = match &mut self.stage {
                Stage::Asking(round) => {
                    if !round.poll_majority(cx, &is_needed) || !may_bump {
                        break;
                    }
                    Stage::Rising { floor: cx.view.current_epoch() }
                }
                Stage::Rising { .. } if !may_bump => Stage::default(),
                &mut Stage::Rising { floor } => {
                    if !epoch::rise_above(cx, floor, true) {
                        break;
                    }
                    let epoch = cx.view.myself().epoch;
                    cx.notice(format!("configEpoch set to {epoch} to beat any claim that is still on its way"));
                    Stage::Spreading { revision: cx.view.revision(), round: Round::default() }
                }
                Stage::Spreading { revision, round } => {
                    if !cx.saving.has(*revision) || !round.poll_majority(cx, |_| false) {
                        break;
                    }
                    if cx.view.current_epoch() == cx.view.myself().epoch {
                        return true;
                    }
                    // An election or the other side's fence may have got the later epoch before the voters heard this claim. Growing
                    // pauses keep two fences from overtaking each other for ever.
                    let pause = (cx.node_timeout() / 16).min(PAUSE_MS) << self.repetitions.min(5);
                    self.not_before = cx.now() + cx.random.below(pause);
                    self.repetitions = self.repetitions.saturating_add(1);
                    Stage::default()
                }
            };
        }
        false
    }
}
