//! While a member loads its base at a start, it asks the primary where the group's stream has left earlier histories.
//! The load then leaves an uncommitted tail out, and no second load is needed (rule 59).

use super::rollback::Obstacle;
use crate::api;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::ancestry::SourceHistory;
use crate::quorum::formats::wire::{PeerState, Request, SEEN_HOST};
use crate::quorum::state::local::LocalVoter;
use aof::{Claim, ClaimedEnd};

/// The search for a primary's history during a start.
#[derive(Debug, Default)]
pub struct ForkSearch {
    /// The offset in the commit note, for as long as the search runs.
    committed: Option<u64>,
}

impl ForkSearch {
    /// After a clean stop the voter file names the exact end of the files, so they must stay as they are until it is replaced.
    pub fn new(claim: Option<Claim>) -> Self {
        let claim = claim.filter(|claim| claim.end == ClaimedEnd::LastMark);
        Self { committed: claim.map(|claim| claim.stored_offset) }
    }

    pub fn tick(&self, now_ms: FreshTime, local: &mut LocalVoter, cx: &mut Context) {
        let (Some(_), Some(group)) = (self.committed, local.affiliation.group()) else { return };
        local.peers.tick(now_ms, local.patience, cx);

        for address in local.affiliation.addresses().into_iter().filter(|(host, _)| host != SEEN_HOST) {
            // The group's present password may be in the data that is still to be loaded.
            if !local.peers.denies_right(&address) && !local.peers.awaits(&address, |_| true) {
                local.peers.ask(now_ms, cx, &address, Request::History { group });
            }
        }
    }

    pub fn hear(&mut self, source: &PeerState, history: &SourceHistory, local: &LocalVoter, cx: &mut Context) {
        let Some(committed) = self.committed else { return };
        let allows = |offset| Obstacle::find(source, history, offset, committed, local).is_none();
        if !allows(u64::MAX) {
            return;
        }

        self.committed = None;
        cx.push(api::Action::LimitLoad(history.ancestry.forks().filter(|fork| allows(fork.offset)).collect()));
    }

    /// The files are loaded. What the peers have said meanwhile may be minutes old, so it is forgotten.
    pub fn end(&mut self, local: &mut LocalVoter, cx: &mut Context) {
        self.committed = None;
        local.peers.close_all(cx);
    }
}
