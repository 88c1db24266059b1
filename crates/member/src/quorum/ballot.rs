//! A candidate's attempt at one epoch: it collects promises, fetches what it lacks, and wins (rules 7 to 9).

use super::config_entry::{ConfigEntry, Id, Position};
use super::local::LocalVoter;
use super::timers::Timer;
use super::wire::{PeerState, Reply, Request};
use crate::api::HostPort;
use crate::context::Context;
use repl::Link;
use repl::mutants::{Mutant, breaks};
use std::collections::BTreeMap;

/// How an attempt has ended.
#[derive(Clone, Copy, Debug)]
pub enum Outcome {
    /// An earlier primary may hold a lease until this time.
    Won {
        not_before_ms: i64,
    },
    Lost(&'static str),
}

/// A candidate's link to the server that it copies from.
#[derive(Debug)]
pub struct Fetch {
    pub source: HostPort,
    /// The offset when it last changed, and that time.
    moved: (u64, i64),
}

impl Fetch {
    pub fn begin(now_ms: i64, steady_ms: i64, source: HostPort, cx: &mut Context) -> Self {
        cx.notice(format!("Commit quorum: fetching from {}:{}, whose data is the furthest", source.0, source.1));
        cx.node.follow(steady_ms, source.0.clone(), source.1);
        Self { source, moved: (cx.node.offset(), now_ms) }
    }

    /// Whether data has stopped coming. A full sync watches the time itself.
    pub fn is_stalled(&mut self, now_ms: i64, cx: &Context) -> bool {
        if cx.node.offset() != self.moved.0 || cx.node.link().and_then(Link::receiving).is_some() {
            self.moved = (cx.node.offset(), now_ms);
        }
        now_ms - self.moved.1 > Timer::FetchStall.ms()
    }

    pub fn moved_ms(&self) -> i64 {
        self.moved.1
    }
}

/// One candidacy for one epoch: the votes so far, and the fetch of missing data.
#[derive(Debug)]
pub struct Ballot {
    pub epoch: u64,
    /// The record at the beginning.
    first: ConfigEntry,
    /// The addresses that have been asked, and when.
    asked: BTreeMap<HostPort, i64>,
    promises: BTreeMap<HostPort, (Id, Position)>,
    /// The addresses that have shown a sign of life during this candidacy.
    alive: Vec<HostPort>,
    not_before_ms: i64,
    refused_ms: Option<i64>,
    /// Since when the candidate could win.
    able_ms: Option<i64>,
    pub fetch: Option<Fetch>,
}

fn is_behind(local: Position, other: Position) -> bool {
    if breaks(Mutant::QuorumOffsetOnly) { local.offset < other.offset } else { local < other }
}

impl Ballot {
    /// The server has promised itself this epoch.
    pub fn new(epoch: u64, first: ConfigEntry, alive: Vec<HostPort>, local: &LocalVoter) -> Self {
        let (asked, promises, not_before_ms) =
            (BTreeMap::new(), BTreeMap::new(), local.probed_ms + Timer::LeaseWait.ms());
        Self { epoch, first, asked, promises, alive, not_before_ms, refused_ms: None, able_ms: None, fetch: None }
    }

    pub fn hear(&mut self, now_ms: i64, address: HostPort, request: &Request, reply: Reply) {
        let is_ours = matches!(request, Request::Elect { epoch, .. } if *epoch == self.epoch);
        match reply {
            Reply::Promise(PeerState { id, position: Some(position), silent_ms, .. }) if is_ours => {
                let left_ms = Timer::LeaseWait.ms() - silent_ms.min(Timer::LeaseWait.ms() as u64) as i64;
                self.not_before_ms = self.not_before_ms.max(now_ms + left_ms);
                self.promises.insert(address, (id, position));
            }
            Reply::Promise(_) | Reply::Refused(_) if is_ours => {
                self.promises.remove(&address);
                self.refused_ms.get_or_insert(now_ms);
            }
            Reply::State(_) => self.alive.push(address),
            Reply::Promise(_) | Reply::Refused(_) | Reply::Alive(..) | Reply::Peers(..) | Reply::Ok => {}
        }
    }

    /// Asks, fetches, and decides.
    pub fn advance(
        &mut self,
        now_ms: i64,
        steady_ms: i64,
        local: &mut LocalVoter,
        cx: &mut Context,
    ) -> Option<Outcome> {
        let Some(config) = local.affiliation.config().cloned() else {
            return Some(Outcome::Lost("the group has ended"));
        };
        if config.epoch >= self.epoch && !(breaks(Mutant::QuorumWinsTakenEpoch) && config.epoch == self.epoch) {
            return Some(Outcome::Lost("its data has a record of that epoch or a later one"));
        }
        let has_epoch = local.identity.candidate() == Some(local.id()) || breaks(Mutant::QuorumWinsTakenEpoch);
        if local.identity.promised() != self.epoch || !has_epoch {
            return Some(Outcome::Lost("another server has that epoch or a later one"));
        }
        if !local.identity.is_vote_safe() {
            return (!local.identity.is_storing()).then_some(Outcome::Lost("its voter file cannot be written"));
        }
        let epoch = self.epoch;
        let is_open = |local: &LocalVoter, address: &HostPort| {
            local
                .peers
                .awaits(address, |request| matches!(request, Request::Elect { epoch: asked, .. } if *asked == epoch))
        };
        let request = Request::Elect { group: config.group, epoch, candidate: local.id() };
        for address in local.voter_addresses() {
            let is_source = self.fetch.as_ref().is_some_and(|fetch| fetch.source == address);
            let is_due =
                self.asked.get(&address).is_none_or(|at_ms| is_source && now_ms - at_ms >= Timer::SourceCheck.ms());
            if is_due && !is_open(local, &address) {
                local.peers.ask(now_ms, cx, &address, request.clone());
                self.asked.insert(address, now_ms);
            }
        }
        let is_stuck = self.fetch.as_mut().is_some_and(|fetch| fetch.is_stalled(now_ms, cx));
        let Some(position) = local.position(cx).filter(|_| !cx.engine.script_suspended) else {
            return (is_stuck || self.fetch.is_none()).then_some(Outcome::Lost("its data has no position"));
        };
        let list = if breaks(Mutant::QuorumCountsOldList) { &self.first } else { &config };
        let promised = |id: Id, holds: &dyn Fn(Position) -> bool| {
            id == local.id() || self.promises.values().any(|(voter, at)| *voter == id && holds(*at))
        };
        let is_covered = |at| !is_behind(position, at) || breaks(Mutant::QuorumWinsWithoutCatchUp);
        let ahead = self.promises.iter().filter(|(_, (_, at))| !is_covered(*at));
        let furthest = ahead.max_by_key(|(_, (_, at))| *at).map(|(address, _)| address.clone());
        if list.has_majority(|id| promised(id, &is_covered)) {
            let waited_ms = now_ms - *self.able_ms.get_or_insert(now_ms);
            let awaits = self.alive.iter().any(|address| is_open(local, address)) && waited_ms < Timer::Stragglers.ms();
            if !awaits && (furthest.is_none() || waited_ms >= Timer::OptionalFetch.ms()) {
                return Some(Outcome::Won { not_before_ms: self.not_before_ms });
            }
        } else if is_stuck {
            return Some(Outcome::Lost("the furthest voter sends no data"));
        } else if !list.has_majority(|id| promised(id, &|_| true)) {
            let awaits = self.asked.keys().any(|address| is_open(local, address))
                && self.refused_ms.is_none_or(|at_ms| now_ms - at_ms < Timer::AfterRefusal.ms());
            return (!awaits).then_some(Outcome::Lost("no majority has promised"));
        }
        if let Some(source) = furthest.filter(|source| self.fetch.as_ref().is_none_or(|fetch| fetch.source != *source))
        {
            self.fetch = Some(Fetch::begin(now_ms, steady_ms, source, cx));
        }
        None
    }

    /// The link to this peer has ended. A full sync from it would notice that only after `repl-timeout`.
    pub fn has_lost_source(&self, local: &LocalVoter) -> bool {
        self.fetch.as_ref().is_some_and(|fetch| local.peers.is_failing(&fetch.source))
    }
}
