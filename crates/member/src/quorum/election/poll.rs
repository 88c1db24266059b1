//! A poll asks the voters for their states and changes nothing on them. It is Raft's pre-vote, and also finds the primary (rule 7).

use crate::api::HostPort;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::record::{Id, Position};
use crate::quorum::formats::wire::{PeerRole, PeerState, Request};
use crate::quorum::state::doubt;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::state::peers::Contact;
use crate::quorum::timers::Timer;
use std::collections::BTreeMap;

/// One round of `QUORUM STATUS`, and its answers.
#[derive(Debug)]
pub struct Poll {
    began_ms: FreshTime,
    own_position: Option<Position>,
    asked: Vec<HostPort>,
    answers: BTreeMap<HostPort, PeerState>,
    /// The servers whose calls show the primary's process gone (rule 66).
    crash_witnesses: Vec<Id>,
    /// When a majority had answered.
    majority_ms: Option<FreshTime>,
}

impl Poll {
    pub fn begin(now_ms: FreshTime, mut asked: Vec<HostPort>, local: &mut LocalVoter, cx: &mut Context) -> Self {
        let request = if local.suspects_crash() { Request::CrashStatus } else { Request::Status };
        asked.retain(|address| local.peers.ask(now_ms, cx, address, request.clone()));

        Self {
            began_ms: now_ms,
            own_position: local.position(cx),
            asked,
            answers: BTreeMap::new(),
            crash_witnesses: Vec::new(),
            majority_ms: None,
        }
    }

    /// Records a voter's answer, unless its request was sent before this poll began.
    pub fn hear(&mut self, sent_ms: FreshTime, address: HostPort, state: PeerState) {
        if sent_ms >= self.began_ms {
            self.answers.insert(address, state);
        }
    }

    /// The same for an answer which says that the primary's process is gone.
    pub fn hear_of_crash(&mut self, sent_ms: FreshTime, address: HostPort, state: PeerState) {
        if sent_ms >= self.began_ms {
            self.crash_witnesses.push(state.id);
        }
        self.hear(sent_ms, address, state);
    }

    /// Whether the server with this state has said that the primary's process is gone.
    pub fn suspects_crash(&self, state: &PeerState) -> bool {
        self.crash_witnesses.contains(&state.id)
    }

    /// Whether the server with this state has had a probe so recently that it has a primary.
    pub fn has_live_primary(&self, state: &PeerState) -> bool {
        state.silent_ms < Timer::PrimaryAlive.ms() as u64 && !self.suspects_crash(state)
    }

    /// Whether a server has a primary, and no primary has answered.
    pub fn misses_primary(&self) -> bool {
        self.states().any(|state| self.has_live_primary(state))
            && self.states().all(|state| state.role != PeerRole::Primary)
    }

    /// Whether the poll has ended. Once a majority has answered, it waits `patience_ms` for the rest.
    pub fn check_over(&mut self, now_ms: FreshTime, patience_ms: i64, local: &LocalVoter) -> bool {
        if self.has_majority(local, |_| true) {
            self.majority_ms.get_or_insert(now_ms);
        }
        let asks_state = |request: &Request| matches!(request, Request::Status | Request::CrashStatus);
        let is_open = |address: &HostPort| local.peers.awaits(address, asks_state);
        self.majority_ms.is_some_and(|since_ms| now_ms - since_ms >= patience_ms)
            || now_ms - self.began_ms >= Timer::Poll.ms() + local.patience.for_answer_ms()
            || !self.asked.iter().any(is_open)
    }

    /// Whether a server has yet to answer whose last known state satisfies `holds`.
    pub fn awaits(&self, local: &LocalVoter, holds: impl Fn(&PeerState) -> bool) -> bool {
        let mut unanswered = self.asked.iter().filter(|address| !self.has_answer_from(address));
        unanswered.any(|address| matches!(local.peers.contact(address), Contact::Answers(state) if holds(&state)))
    }

    pub fn addresses(&self) -> Vec<HostPort> {
        self.answers.keys().cloned().collect()
    }

    pub fn has_answer_from(&self, address: &HostPort) -> bool {
        self.answers.contains_key(address)
    }

    pub fn states(&self) -> impl Iterator<Item = &PeerState> {
        self.answers.values()
    }

    /// The address of the first server whose state satisfies `holds`.
    pub fn find(&self, holds: impl Fn(&PeerState) -> bool) -> Option<HostPort> {
        self.answers.iter().find(|(_, state)| holds(state)).map(|(address, _)| address.clone())
    }

    /// The server with the most data.
    pub fn furthest(&self) -> Option<(Position, &HostPort)> {
        self.answers.iter().filter_map(|(address, state)| Some((state.position?, address))).max()
    }

    fn state_of(&self, id: Id) -> Option<&PeerState> {
        self.states().find(|state| state.id == id)
    }

    /// Whether the list of voters has its full size, and each voter has answered.
    pub fn has_seen_all(&self, local: &LocalVoter) -> bool {
        let Some(record) = local.affiliation.record() else { return false };
        record.voters.len() >= record.size.into() && record.voters.iter().all(|voter| self.state_of(voter.id).is_some())
    }

    /// The server with the most data, if a majority of the voters has a closing record beyond this server's position.
    pub fn ended_at(&self, local: &LocalVoter, cx: &Context) -> Option<HostPort> {
        let has_ended = |state: &PeerState| state.role == PeerRole::Closed && state.position > local.position(cx);
        let ended = self.answers.iter().filter(|(_, state)| has_ended(state));
        if ended.clone().count() < local.affiliation.record()?.majority() {
            return None;
        }
        ended.max_by_key(|(_, state)| state.position).map(|(address, _)| address.clone())
    }

    /// Whether the voters whose states satisfy `holds` could elect this server. This server always counts as one of them.
    pub fn has_majority(&self, local: &LocalVoter, holds: impl Fn(&PeerState) -> bool) -> bool {
        let furthest = self.furthest().map(|(position, _)| position).max(self.own_position).unwrap_or_default();
        let vote = |id| {
            let doubt = match self.state_of(id) {
                _ if id == local.id() => Some(local.identity.doubt()),
                state => state.filter(|state| state.can_promise() && holds(state)).map(|state| state.doubt),
            };
            doubt.filter(|doubt| doubt::allows(*doubt, furthest))
        };
        local.affiliation.record().is_some_and(|record| doubt::elects(record, vote))
    }
}
