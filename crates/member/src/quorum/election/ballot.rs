//! A candidate's attempt at one epoch: it collects promises, fetches what it lacks, and wins (rules 7 to 9).

use super::source::{Choice, News, Situation, whom_to_follow};
use crate::api::HostPort;
use crate::clocks::{FreshTime, RoundTime};
use crate::context::Context;
use crate::quorum::formats::record::{Id, Position, Record};
use crate::quorum::formats::wire::{PeerState, Reply, Request};
use crate::quorum::state::doubt;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::timers::Timer;
use repl::Link;
use repl::mutants::{Mutant, breaks};
use std::collections::BTreeMap;

/// How an attempt has ended.
#[derive(Clone, Copy, Debug)]
pub enum Outcome {
    /// An earlier primary may hold a lease until this time.
    Won {
        not_before_ms: FreshTime,
    },
    Lost(&'static str),
}

/// A candidate's link to the server that it copies from.
#[derive(Debug)]
pub struct Fetch {
    pub source: HostPort,
    /// The offset up to which the stream has arrived, and when that offset last changed.
    moved: (u64, FreshTime),
    /// The number of keepalives from the source so far. The source sends them while it writes the file of a full sync, or waits for
    /// `repl-diskless-sync-delay`.
    keepalives: u64,
    began_ms: FreshTime,
    /// The attempt of the link in which a full sync first began.
    copy_attempt: Option<u64>,
}

impl Fetch {
    /// Carries out [`Choice::Fetch`].
    pub fn begin(now_ms: FreshTime, round: RoundTime, source: HostPort, cx: &mut Context) -> Self {
        cx.notice(format!("Commit quorum: fetching from {}:{}, whose data is the furthest", source.0, source.1));
        cx.node.follow(round.ms(), source.0.clone(), source.1);
        Self { source, moved: (cx.node.offset(), now_ms), keepalives: 0, began_ms: now_ms, copy_attempt: None }
    }

    /// Whether data has stopped arriving. A full sync has its own timeout, and never counts as stalled here.
    pub fn check_stalled(&mut self, now_ms: FreshTime, cx: &Context) -> bool {
        let arrived =
            if breaks(Mutant::QuorumFetchIgnoresArrivingBytes) { cx.node.offset() } else { cx.node.arrived_offset() };
        let keepalives = cx.node.link().map_or(0, Link::keepalives);
        let is_being_prepared = self.keepalives != keepalives && !breaks(Mutant::QuorumFetchIgnoresKeepalives);
        self.keepalives = keepalives;

        let is_copying = cx.node.link().and_then(Link::receiving).is_some();
        if is_copying {
            self.copy_attempt.get_or_insert(cx.node.attempt());
        }

        if arrived != self.moved.0 || is_being_prepared || is_copying {
            self.moved = (arrived, now_ms);
        }
        now_ms - self.moved.1 > Timer::FetchStall.ms()
    }

    pub fn moved_ms(&self) -> FreshTime {
        self.moved.1
    }
}

/// One candidacy for one epoch: the promises so far, and the fetch of missing data.
#[derive(Debug)]
pub struct Ballot {
    pub epoch: u64,
    began_ms: FreshTime,
    /// The record that was current when the candidacy began.
    first: Record,
    /// The addresses that have been asked, and when.
    asked: BTreeMap<HostPort, FreshTime>,
    promises: BTreeMap<HostPort, PeerState>,
    /// The voters whose promises are no longer counted, because their data did not arrive.
    passed_over: Vec<HostPort>,
    /// The addresses that have shown a sign of life during this candidacy.
    alive: Vec<HostPort>,
    not_before_ms: FreshTime,
    refused_ms: Option<FreshTime>,
    /// Since when the candidate has had enough promises and data to win.
    able_ms: Option<FreshTime>,
    pub fetch: Option<Fetch>,
}

/// What the promises so far allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tally {
    /// A majority has promised, and no voter in that majority is ahead of the candidate.
    Covered,
    /// A majority has promised, but the candidate must first fetch data from a voter that is ahead.
    Behind,
    NoMajority,
}

/// Rule 9: whether the candidate's data includes all of a voter's data.
fn covers(own: Position, voter: Position) -> bool {
    if breaks(Mutant::QuorumWinsWithoutCatchUp) {
        return true;
    }
    if breaks(Mutant::QuorumOffsetOnly) {
        return own.offset >= voter.offset;
    }
    own >= voter
}

impl Ballot {
    /// Begins a candidacy for `epoch`, which the server has promised to itself.
    pub fn new(now_ms: FreshTime, epoch: u64, first: Record, alive: Vec<HostPort>, local: &LocalVoter) -> Self {
        Self {
            epoch,
            began_ms: now_ms,
            first,
            asked: BTreeMap::new(),
            promises: BTreeMap::new(),
            passed_over: Vec::new(),
            alive,
            not_before_ms: local.silence.probed_ms() + Timer::LeaseWait.ms(),
            refused_ms: None,
            able_ms: None,
            fetch: None,
        }
    }

    pub fn hear(&mut self, now_ms: FreshTime, address: HostPort, request: &Request, reply: Reply) {
        let is_ours = matches!(request, Request::Elect { epoch, .. } if *epoch == self.epoch);
        match reply {
            Reply::Promise(state) if is_ours && state.can_promise() => {
                let left_ms = Timer::LeaseWait.ms() - state.silent_ms.min(Timer::LeaseWait.ms() as u64) as i64;
                self.not_before_ms = self.not_before_ms.max(now_ms + left_ms);
                if !self.passed_over.contains(&address) {
                    self.promises.insert(address, state);
                }
            }
            Reply::Promise(_) | Reply::Refused(_) if is_ours => {
                self.promises.remove(&address);
                self.refused_ms.get_or_insert(now_ms);
            }
            Reply::State(_) | Reply::Crashed(_) => self.alive.push(address),
            Reply::Promise(_)
            | Reply::Refused(_)
            | Reply::Alive(..)
            | Reply::Checked { .. }
            | Reply::History(..)
            | Reply::Peers(..)
            | Reply::Source(..)
            | Reply::Wait
            | Reply::Ok => {}
        }
    }

    /// Asks for promises, fetches, and decides. Returns `None` while the candidacy continues.
    pub fn advance(
        &mut self,
        now_ms: FreshTime,
        round: RoundTime,
        situation: &Situation,
        local: &mut LocalVoter,
        cx: &mut Context,
    ) -> Option<Outcome> {
        let Some(record) = local.affiliation.record().cloned() else {
            return Some(Outcome::Lost("the group has ended"));
        };
        if let Some(why) = self.why_epoch_is_taken(&record, local) {
            return Some(Outcome::Lost(why));
        }

        if local.must_convert_to_lead(cx) && !breaks(Mutant::QuorumWinsUnconverted) {
            return Some(Outcome::Lost("this server has missed the conversion to shards"));
        }

        // Rule 8: the candidate's own promise must be on its disk before it asks other voters.
        if !local.identity.is_promise_safe() {
            // No other voter campaigns beside a candidate, so one whose disk hangs has to give up.
            let limit_ms = Timer::Poll.ms() + local.patience.for_answer_ms() + local.patience.for_promise_ms();
            if now_ms - self.began_ms > limit_ms && !breaks(Mutant::QuorumCandidateHangs) {
                // The disk may only be slow. Without this, each voter would need several failed epochs to learn that.
                local.patience.note_own_promise(now_ms - self.began_ms);
                return Some(Outcome::Lost("its voter file is not stored in time"));
            }
            return (!local.identity.is_storing()).then_some(Outcome::Lost("its voter file cannot be written"));
        }

        if self.asked.is_empty() {
            local.patience.note_own_promise(now_ms - self.began_ms);
        }
        self.request_promises(now_ms, record.group, local, cx);

        let mut is_stalled = self.fetch.as_mut().is_some_and(|fetch| fetch.check_stalled(now_ms, cx));
        let position = if cx.engine.script_suspended { None } else { local.position(cx) };
        let Some(position) = position else {
            return (is_stalled || self.fetch.is_none()).then_some(Outcome::Lost("its data has no position"));
        };
        if is_stalled || self.distrusts_source(now_ms, cx) {
            let is_passed_over = self.pass_over_source(&record, local, position);
            is_stalled &= !is_passed_over;
        }

        let furthest = self.furthest_ahead_of(position);
        match self.tally(&record, local, position) {
            Tally::Covered => {
                let waits = self.waits_before_winning(now_ms, furthest.is_some(), local);
                if !waits {
                    local.patience.note_win(now_ms - self.began_ms);
                    if breaks(Mutant::QuorumTakesRefusalForEndOfLease) && local.suspects_crash() {
                        self.not_before_ms = now_ms;
                    }
                    return Some(Outcome::Won { not_before_ms: self.not_before_ms });
                }
            }
            Tally::Behind | Tally::NoMajority if is_stalled => {
                local.fitness.note_stalled_fetch();
                return Some(Outcome::Lost("the furthest voter sends no data"));
            }
            Tally::Behind => {}
            Tally::NoMajority if self.expects_promises(now_ms, local) => return None,
            Tally::NoMajority => return Some(Outcome::Lost("no majority has promised")),
        }

        let fetching = self.fetch.as_ref().map(|fetch| fetch.source.clone());
        if let Some(furthest) = furthest
            && let Choice::Fetch(source) = whom_to_follow(situation, News::Ahead { furthest, fetching })
        {
            self.fetch = Some(Fetch::begin(now_ms, round, source, cx));
        }
        None
    }

    /// Whether the fetch is unlikely to end soon: its source may be unfit and has had its chance, or a full sync has failed.
    fn distrusts_source(&self, now_ms: FreshTime, cx: &Context) -> bool {
        let Some(fetch) = &self.fetch else { return false };
        let is_unfit = self.promises.get(&fetch.source).is_some_and(|state| !state.may_campaign());
        let has_failed = fetch.copy_attempt.is_some_and(|attempt| attempt != cx.node.attempt());

        has_failed || is_unfit && now_ms - fetch.began_ms >= Timer::PrimaryAlive.ms()
    }

    /// Rule 9: gives up the source of the fetch with its promise, if the data of another voter would elect this server.
    /// Returns whether it has. Any majority of promises is safe, so this is as if that promise had been lost.
    fn pass_over_source(&mut self, record: &Record, local: &LocalVoter, position: Position) -> bool {
        if self.tally(record, local, position) != Tally::Behind || breaks(Mutant::QuorumInsistsOnFurthest) {
            return false;
        }
        let Some((source, state)) = self.fetch.as_ref().and_then(|fetch| self.promises.remove_entry(&fetch.source))
        else {
            return false;
        };

        if self.tally(record, local, position) == Tally::NoMajority {
            self.promises.insert(source, state);
            return false;
        }

        self.passed_over.push(source);
        true
    }

    /// Rules 5 and 8: an epoch has at most one primary, and cannot be won once the candidate has promised a later epoch.
    fn why_epoch_is_taken(&self, record: &Record, local: &LocalVoter) -> Option<&'static str> {
        if breaks(Mutant::QuorumWinsTakenEpoch) && record.epoch.max(local.identity.highest_epoch()) == self.epoch {
            return None;
        }
        if record.epoch >= self.epoch {
            return Some("its data has a record of that epoch or a later one");
        }
        if local.identity.highest_epoch() != self.epoch || local.identity.candidate() != Some(local.id()) {
            return Some("another server has that epoch or a later one");
        }
        None
    }

    /// Rule 7: asks each voter once. The source of a fetch is asked repeatedly, to check that it is still running.
    fn request_promises(&mut self, now_ms: FreshTime, group: Id, local: &mut LocalVoter, cx: &mut Context) {
        let request = local.candidacy(group, self.epoch, cx);
        for address in local.voter_addresses() {
            let is_due = match self.asked.get(&address) {
                Some(&asked_ms) => self.fetches_from(&address) && now_ms - asked_ms >= Timer::SourceCheck.ms(),
                None => true,
            };
            if is_due && !self.awaits_promise(&address, local) {
                local.peers.ask(now_ms, cx, &address, request.clone());
                self.asked.insert(address, now_ms);
            }
        }
    }

    fn awaits_promise(&self, address: &HostPort, local: &LocalVoter) -> bool {
        local.peers.awaits(address, |request| matches!(request, Request::Elect { epoch, .. } if *epoch == self.epoch))
    }

    fn fetches_from(&self, address: &HostPort) -> bool {
        self.fetch.as_ref().is_some_and(|fetch| fetch.source == *address)
    }

    /// The voter with the most data, if it has more than the candidate.
    fn furthest_ahead_of(&self, position: Position) -> Option<HostPort> {
        let ahead = self.promises.iter().filter(|(_, state)| state.position.is_some_and(|at| !covers(position, at)));
        ahead.max_by_key(|(_, state)| (state.position, state.may_campaign())).map(|(address, _)| address.clone())
    }

    /// Rule 9: the record whose list of voters decides the majority. A fetch may bring a newer record, and the newest one counts.
    fn counted_list<'a>(&'a self, latest: &'a Record) -> &'a Record {
        if breaks(Mutant::QuorumCountsOldList) {
            return &self.first;
        }
        latest
    }

    /// Rules 9, 51 and 52: whether the promises would elect this server if its data had this position.
    fn elects(&self, list: &Record, local: &LocalVoter, position: Position, counts: impl Fn(Position) -> bool) -> bool {
        doubt::elects(list, |id| {
            let promise = self.promises.values().find(|state| state.id == id && state.position.is_none_or(&counts));
            let doubt = if id == local.id() { Some(local.identity.doubt()) } else { promise.map(|state| state.doubt) };
            doubt.filter(|doubt| doubt::allows(*doubt, position))
        })
    }

    /// Counts the promises.
    fn tally(&self, record: &Record, local: &LocalVoter, position: Position) -> Tally {
        let list = self.counted_list(record);
        let furthest = self.promises.values().filter_map(|state| state.position).fold(position, Position::max);
        if self.elects(list, local, position, |at| covers(position, at)) {
            Tally::Covered
        } else if self.elects(list, local, furthest, |_| true) {
            Tally::Behind
        } else {
            Tally::NoMajority
        }
    }

    /// A candidate that could win waits briefly for the other voters, and for the data of any voter that is ahead. Safety requires neither
    /// wait, but a voter that is ahead of the winner would need a full sync.
    fn waits_before_winning(&mut self, now_ms: FreshTime, is_any_ahead: bool, local: &LocalVoter) -> bool {
        let waited_ms = now_ms - *self.able_ms.get_or_insert(now_ms);
        let has_stragglers = self.alive.iter().any(|address| self.awaits_promise(address, local));
        has_stragglers && waited_ms < Timer::Stragglers.ms() || is_any_ahead && waited_ms < Timer::OptionalFetch.ms()
    }

    fn expects_promises(&self, now_ms: FreshTime, local: &LocalVoter) -> bool {
        self.asked.keys().filter(|address| self.awaits_promise(address, local)).any(|address| {
            // A near voter that has lost its disk refuses every candidate, long before a distant promise can arrive.
            let is_alive = self.alive.contains(address) && !breaks(Mutant::QuorumRefusalHurriesDistantVoter);
            let patience_ms =
                if is_alive { Timer::Poll.ms() + local.patience.for_promise_ms() } else { Timer::AfterRefusal.ms() };
            self.refused_ms.is_none_or(|at_ms| now_ms - at_ms < patience_ms)
        })
    }

    /// Whether the peer link to the source of the fetch has failed. A full sync would notice the loss only after `repl-timeout`.
    pub fn has_lost_source(&self, local: &LocalVoter) -> bool {
        self.fetch.as_ref().is_some_and(|fetch| local.peers.is_failing(&fetch.source))
    }
}
