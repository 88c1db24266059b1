//! A voter that is about to stop lets a spare take its place first (rule 33).
//!
//! Otherwise the planned stops of two voters would end the majority although spares are ready. The voter sends `LEAVE` with each tick.
//! The primary answers `WAIT` while it is replacing the voter, and `OK` when it is done or has no spare.

use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::wire::{Reply, Request};
use crate::quorum::state::local::LocalVoter;

/// How far a stopping server has come with leaving the list of voters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Departure {
    /// No stop is waiting for this voter to be replaced.
    #[default]
    Staying,
    /// `LEAVE` has no answer yet. The field says whether an earlier `LEAVE` was answered with `WAIT`.
    Asked(bool),
    /// The primary is replacing this voter.
    Waiting,
    /// The stop may continue.
    Free,
}

impl Departure {
    /// Whether a stop has to wait. A server that is not in the list waits only for a replacement that has begun.
    pub fn holds_stop(self, local: &LocalVoter) -> bool {
        match self {
            Self::Staying => local.is_listed(),
            Self::Asked(_) | Self::Waiting => true,
            Self::Free => false,
        }
    }

    /// Asks the primary to replace this voter. Called each tick on a follower whose stop is waiting. The stop does not wait for a primary
    /// that is unreachable, or that does not know `LEAVE`.
    pub fn ask_primary(&mut self, now_ms: FreshTime, local: &mut LocalVoter, cx: &mut Context) {
        let (Some(group), Some(primary)) = (local.affiliation.group(), cx.node.primary().cloned()) else {
            return *self = Self::Free;
        };
        match *self {
            Self::Free => {}
            Self::Asked(_) if local.peers.awaits(&primary, |request| matches!(request, Request::Leave { .. })) => {}
            Self::Asked(_) => *self = Self::Free,
            Self::Staying | Self::Waiting => {
                let request = Request::Leave { group, sender: local.id() };
                let is_asked = cx.node.is_linked() && local.peers.ask(now_ms, cx, &primary, request);
                *self = if is_asked { Self::Asked(*self == Self::Waiting) } else { Self::Free };
            }
        }
    }

    /// The primary, which may be this server, has answered `LEAVE`.
    pub fn hear(&mut self, reply: &Reply, cx: &mut Context) {
        let was_waiting = matches!(self, Self::Asked(true) | Self::Waiting);
        if *reply == Reply::Wait && !was_waiting {
            cx.notice("Commit quorum: the stop waits until another server has taken this voter's place");
        }
        *self = if *reply == Reply::Wait { Self::Waiting } else { Self::Free };
    }
}
