//! Two cautions towards the members of other sites: a voter waits for them after its start, and doubts their first word (rules 48 and 49).

use super::hearsay::Hearsay;
use crate::clocks::FreshTime;
use crate::quorum::formats::record::Id;
use crate::quorum::formats::wire::PeerState;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::state::peers::Contact;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};

/// What a server has yet to hear from other sites.
#[derive(Debug, Default)]
pub struct OtherSites {
    /// When the server began to serve.
    started_ms: FreshTime,
    hearsay: Hearsay,
}

impl OtherSites {
    pub fn note_start(&mut self, now_ms: FreshTime) {
        self.started_ms = now_ms;
    }

    /// Rule 49: takes the epoch in a member's state, and returns whether it counts.
    pub fn confirm_epoch(&mut self, state: &PeerState, local: &LocalVoter) -> bool {
        !is_distant(state.id, local) || self.hearsay.confirm(state.id, state.promised, local.identity.highest_epoch())
    }

    /// Rule 48: whether the server has just started, and a member of another site has yet to answer. That site may have taken over.
    pub fn are_awaited(&self, now_ms: FreshTime, local: &LocalVoter) -> bool {
        if now_ms - self.started_ms >= Timer::OtherSites.ms() || breaks(Mutant::QuorumIgnoresOtherSites) {
            return false;
        }
        let Some(sites) = local.affiliation.record().and_then(|record| record.sites.as_ref()) else { return false };
        let mut others = sites.members.iter().filter(|member| member.site != local.place.site());
        self.hearsay.is_open(local.identity.highest_epoch())
            || others
                .any(|member| !matches!(local.peers.contact(local.peers.locate(&member.server)), Contact::Answers(_)))
    }
}

/// Whether a message with this sender may have crossed the link between two sites.
fn is_distant(sender: Id, local: &LocalVoter) -> bool {
    let (record, place) = (local.affiliation.record(), &local.place);
    match record.and_then(|record| record.sites.as_ref()) {
        Some(sites) => sites.members_of(place.site()).all(|member| member.id != sender),
        None => place.is_told_standby() || record.is_none() && place.site() != base::site::DEFAULT,
    }
}
