//! The cluster state: whether this node serves keys.

use crate::context::Context;
use crate::mutants::{Mutant, breaks};
use crate::view::node::Node;
use crate::view::roster::Census;
use alloc::format;
use base::slots::SLOTS;
use core::fmt;

/// A primary waits this long after its start, so that it hears of a successor before it takes a write.
pub(super) const START_DELAY_MS: u64 = 2000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outage {
    Unassigned(usize),
    FailedOwner(u16),
    Minority,
    /// The node has not heard from a majority since its start, or since a late victory.
    Unheard,
    Restarted,
    Deposed,
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unassigned(count) => write!(f, "{count} slots have no owner"),
            Self::FailedOwner(slot) => write!(f, "the owner of slot {slot} has failed"),
            Self::Minority | Self::Unheard => f.write_str("this node reaches no majority of the primaries"),
            Self::Restarted => f.write_str("this primary has restarted without data, or with less than a replica"),
            Self::Deposed => f.write_str("this primary does not lead the commit quorum of its shard"),
        }
    }
}

#[derive(Debug, Default)]
pub struct State {
    /// A primary stays down until this moment.
    writable_at: u64,
    is_in_minority: bool,
}

impl State {
    pub fn start(&mut self, now: u64) {
        self.writable_at = now + START_DELAY_MS;
    }

    pub fn update(&mut self, cx: &mut Context, is_passive: bool) {
        if let Some(mut fence) = cx.late_victory.take() {
            cx.late_victory = (cx.view.myself().is_primary() && !fence.poll(cx, true, |_| false)).then_some(fence);
        }
        let outage = outage(cx, is_passive).or(cx.late_victory.as_ref().map(|_| Outage::Unheard));
        // The majority may have replaced this primary, and gets time to say so.
        if core::mem::replace(&mut self.is_in_minority, outage == Some(Outage::Minority)) {
            self.writable_at = self.writable_at.max(cx.now() + cx.node_timeout().clamp(500, 5000));
        }
        // The winner in a commit quorum cannot answer once it has a successor, so it need not wait to hear of one.
        let has_won = cx.group.is_serving() && cx.elected_epoch.is_some();
        if cx.view.myself().is_replica() || has_won && !breaks(Mutant::WinnerAwaitsSuccessor) {
            self.writable_at = 0;
        }
        match outage {
            Some(outage) if !cx.is_down => {
                cx.is_down = true;
                cx.warn(format!("Cluster state changed: fail ({outage})"));
            }
            None if cx.is_down && cx.poll_timer(self.writable_at) => {
                cx.is_down = false;
                cx.notice("Cluster state changed: ok");
            }
            Some(_) | None => {}
        }
    }
}

/// A commit quorum has its slots in its own record, so no majority of other shards can take them. It needs that
/// majority only to learn whether all slots are served.
fn needs_other_shards(cx: &Context) -> bool {
    !cx.group.is_member() || cx.settings.require_full_coverage || breaks(Mutant::NeedsOtherShards)
}

fn outage(cx: &mut Context, is_passive: bool) -> Option<Outage> {
    let Census { voters: size, reachable, failed, heard, slots: assigned } = cx.view.census();
    // No packet of this node itself ever comes.
    let heard = heard + usize::from(cx.view.myself().is_voter());
    let failed_slot = |node: &Node| node.is_failed().then(|| node.slots().iter().next()).flatten();
    if size == 0 {
        Some(Outage::Unassigned(SLOTS))
    } else if reachable <= size / 2 && needs_other_shards(cx) {
        Some(Outage::Minority)
    } else if heard <= size / 2 && needs_other_shards(cx) {
        Some(Outage::Unheard)
    } else if is_passive {
        Some(if cx.group.is_member() { Outage::Deposed } else { Outage::Restarted })
    } else if !cx.settings.require_full_coverage {
        None
    } else if assigned < SLOTS {
        Some(Outage::Unassigned(SLOTS - assigned))
    } else if failed > 0 {
        cx.view.voters().find_map(failed_slot).map(Outage::FailedOwner)
    } else {
        None
    }
}
