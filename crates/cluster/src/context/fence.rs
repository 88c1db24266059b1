//! A claim that must win, after a move of slots or a late election.

use crate::context::Context;
use crate::context::epoch;
use crate::context::round::Round;
use crate::formats::wire::MAX_EPOCH;
use crate::view::node::Node;
use alloc::format;

/// The longest first pause before a fence is repeated.
const PAUSE_MS: u64 = 60;

/// Takes a config epoch that beats every claim to this node's slots which is still on its way, or waits on some disk.
///
/// A first round lets a claim that has already won, or a successor, take the slots instead. After the last round a majority knows the new
/// epoch, and so denies its vote to any replica that campaigns with the other claim.
///
/// Of two claims with one epoch neither wins, so both nodes would take writes. Two rules prevent that:
///
/// - A fence rises twice. A replica may have collected votes for the first epoch before the voters heard this claim.
/// - Each node has epochs of its own, since the winner of that election begins a fence at about the same time.
#[derive(Clone, Debug, Default)]
pub struct Fence {
    stage: Stage,
    /// A majority has heard this claim with an earlier epoch of the fence.
    has_spread: bool,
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
                    Stage::Rising { floor: skip_to_own_epoch(cx) }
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
                    if !core::mem::replace(&mut self.has_spread, true) {
                        self.stage = Stage::default();
                        continue;
                    }

                    let epoch = cx.view.myself().epoch;
                    if cx.view.current_epoch() == epoch && own_epoch_from(cx, epoch) == epoch {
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

/// The first epoch from `epoch` on that is this node's own. The nodes take turns in the order of their IDs.
fn own_epoch_from(cx: &Context, epoch: u64) -> u64 {
    let count = cx.view.members().count() as u64;
    let rank = cx.view.members().filter(|node| node.id < cx.view.me()).count() as u64;
    let distance = (rank + count - epoch % count) % count;
    (epoch + distance).min(MAX_EPOCH)
}

/// Raises the current epoch so that the next one is this node's own. Returns the current epoch.
fn skip_to_own_epoch(cx: &mut Context) -> u64 {
    let own = own_epoch_from(cx, cx.view.current_epoch() + 1);
    cx.view.raise_current_epoch(own - 1);
    cx.view.current_epoch()
}
