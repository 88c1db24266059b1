//! Asking the other sentinels whether a primary is down, and for their votes.
//!
//! `SENTINEL is-master-down-by-addr ip port epoch runid` does both. With `*` for the run ID it asks for no vote. Redis
//! asks for votes in the last epoch that it has heard of. This sentinel asks in the epoch of its candidacy, so that the
//! epoch that elects it is also the epoch of the configuration that it makes.

use crate::api::{LogLevel, Reply};
use crate::context::{Context, NEVER};
use crate::failover::state::{Failover, FailoverStep};
use crate::links::Links;
use crate::links::asked::Asked;
use crate::view::instance::InstanceId;
use crate::view::peer::Vote;
use alloc::format;
use alloc::string::ToString;

/// The period of the questions while the primary has only just gone down, and during a candidacy.
const ASK_FAST_MS: u64 = 200;
/// For how long a primary counts as having just gone down.
const ASK_FAST_FOR_MS: u64 = 5000;
/// A peer's answer counts for this many ordinary periods.
const ANSWER_PERIODS: u64 = 5;

/// What this sentinel wants to know from its peers about one primary.
#[derive(Clone, Copy)]
pub(super) struct Inquiry {
    primary: InstanceId,
    /// The primary is subjectively down.
    is_down: bool,
    /// The epoch in which votes are requested, or 0.
    vote_epoch: u64,
    /// The candidacy is for a manual failover, which asks for votes even while the primary is up.
    is_manual: bool,
    /// The interval between two questions to one peer.
    period: u64,
}

impl Inquiry {
    pub fn new(cx: &Context, primary: InstanceId, running: Option<&Failover>) -> Self {
        let candidacy = running.filter(|failover| failover.step == FailoverStep::WaitStart);
        let epoch = candidacy.map_or(0, |failover| failover.epoch);
        let down_since = cx.view[primary].s_down.down_since();
        let is_newly_down = down_since.is_some_and(|since| cx.now < since + ASK_FAST_FOR_MS);
        Self {
            primary,
            is_down: down_since.is_some(),
            // A candidate's epoch is not shown before it is saved.
            vote_epoch: if cx.saving.may_show_epochs() { epoch } else { 0 },
            is_manual: candidacy.is_some_and(|failover| failover.manual.is_some()),
            period: if is_newly_down || epoch != 0 { cx.periods.ask.min(ASK_FAST_MS) } else { cx.periods.ask },
        }
    }

    /// Forgets old answers, and asks each peer whose period is over. Returns when to look again.
    pub fn ask_others(self, cx: &mut Context, links: &mut Links) -> u64 {
        let mut next = NEVER;
        for peer in cx.view.sentinels_of(self.primary) {
            let expires_at = cx.view.peer_mut(peer).opinion.expire(cx.now, cx.periods.ask * ANSWER_PERIODS);
            next = next.min(expires_at.unwrap_or(NEVER));
            next = next.min(self.ask_if_due(cx, links, peer));
        }
        next
    }

    /// Returns when to ask this peer again.
    fn ask_if_due(self, cx: &mut Context, links: &mut Links, peer: InstanceId) -> u64 {
        if !(self.is_down || self.is_manual) || !links.of(peer).may_send() {
            return NEVER;
        }

        // While the primary is up, a peer that has answered the request for its vote has nothing more to tell.
        let asks_vote = self.vote_epoch != 0;
        let opinion = &cx.view.peer(peer).opinion;
        if asks_vote && opinion.has_answered(self.vote_epoch) && !self.is_down {
            return NEVER;
        }

        let due = opinion.due_at(cx.now, self.vote_epoch, self.period);
        if cx.now < due {
            return due;
        }
        if !asks_vote && !self.is_down {
            return NEVER;
        }

        self.ask(cx, links, peer);
        cx.now + self.period
    }

    fn ask(self, cx: &mut Context, links: &mut Links, peer: InstanceId) {
        // Without a request for a vote the peer ignores the epoch, but an unsaved one must still not be shown.
        let (epoch, run_id) = match self.vote_epoch {
            0 => (cx.saving.saved_epoch(), "*".into()),
            epoch => (epoch, cx.my_id.clone()),
        };
        let addr = &cx.view[self.primary].addr;
        let host = cx.announced(addr);
        let port = addr.port.to_string();

        let command = ["SENTINEL", "is-master-down-by-addr", &host, &port, &epoch.to_string(), &run_id];
        links.send(cx, peer, Asked::PrimaryDown(peer, self.vote_epoch), &command);
        cx.view.peer_mut(peer).opinion.asked(cx.now, self.vote_epoch);
    }
}

/// Takes a peer's answer to a question that asked for its vote in `asked_epoch`, or for none if that is 0.
pub(crate) fn handle_answer(cx: &mut Context, peer: InstanceId, asked_epoch: u64, reply: &Reply) {
    let Reply::Array(items) = reply else { return };
    let [Reply::Int(down), Reply::Bulk(leader), Reply::Int(epoch)] = items.as_slice() else { return };
    let Some(instance) = cx.view.get_mut(peer) else { return };
    let opinion = &mut instance.peer_mut().opinion;
    opinion.answered(cx.now, asked_epoch, *down == 1);

    if leader != b"*"
        && let Ok(leader) = core::str::from_utf8(leader)
        && leader.len() <= 64
    {
        let epoch = u64::try_from(*epoch).unwrap_or(0);
        let is_new = opinion.voted(Vote { leader: Some(leader.to_string()), epoch });
        if is_new {
            cx.out.log(LogLevel::Notice, format!("{} voted for {leader} {epoch}", instance.name));
        }
    }
    cx.touch(cx.view[peer].owner);
}
