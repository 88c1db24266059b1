//! All relayed sessions of a server, and when each of them connects, moves or ends.

pub mod abandoned_writes;
pub mod counters;
mod opening;
pub mod retries;
pub mod self_checks;
pub mod stop;
#[cfg(test)]
mod tests;
pub mod view_change;

use crate::api::reads::{Data, Position, ReadCounts};
use crate::api::{Action, Arrival, Counts, Event, LinkId, Origin, Place, SessionId, Settings, View};
use crate::links::api::Carrier;
use crate::links::handshake::Outcome;
use crate::links::route::Route;
use crate::mutants::{Mutant, breaks};
use crate::proxy::finder::{Finder, Memory, Search};
use crate::proxy::silent_links::{SilentLinks, Step};
use crate::relay::abandoned_writes::AbandonedWrites;
use crate::relay::counters::Counters;
use crate::relay::retries::Retries;
use crate::relay::self_checks::SelfChecks;
use crate::relay::stop::Stop;
use crate::relay::view_change::{Reaction, ViewChange};
use crate::replica::contact::Contact;
use crate::replica::reads::LocalReads;
use crate::session::client::{Client, GIVEN_UP_MS};
use crate::session::refusals::{LOOP, LOOP_AT_PROXY, Outage};
use crate::session::script_texts::ScriptTexts;
use crate::session::table::SessionTable;
use crate::session::{Loss, News, Phase, Session};
use crate::wire::closure::{Closure, Refusal};
use crate::wire::contact::SILENT_MS;
use crate::wire::doubt::{Resolution, Unproven};
use crate::wire::introduction::Answer;
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::vec::Vec;
use base::HostPort;

/// How long the requests of a half-closed client wait for a link. The client may have given up, and be retrying
/// elsewhere.
const ENDED_MS: i64 = 1000;
/// How soon this server's own doubt is raised again while its outcome is open.
const ASK_AGAIN_MS: i64 = 20;

/// The state machine of `primary-port`: all relayed sessions, and the route to the primary.
#[derive(Debug, Default)]
pub struct Relay {
    sessions: SessionTable,
    settings: Settings,
    view: View,
    /// The route is kept while the primary's place is unknown, to detect whether the next primary is a different one.
    route: Option<Route>,
    reads: LocalReads,
    contact: Contact,
    finder: Finder,
    silent_links: SilentLinks,
    retries: Retries,
    scripts: ScriptTexts,
    /// How many links the sessions have opened.
    links: u64,
    stop: Stop,
    counters: Counters,
    abandoned_writes: AbandonedWrites,
    actions: VecDeque<Action>,
    self_checks: SelfChecks,
}

impl Relay {
    /// Sets the options. They apply to the links and waits that begin from now on.
    pub fn configure(&mut self, settings: Settings) {
        self.settings = settings;
    }

    /// The options.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The sessions.
    #[inline]
    pub fn sessions(&self) -> &SessionTable {
        &self.sessions
    }

    /// The sessions, to take their bytes.
    #[inline]
    pub fn sessions_mut(&mut self) -> &mut SessionTable {
        &mut self.sessions
    }

    /// The next action. The driver takes all actions after each call into the relay.
    #[inline]
    pub fn poll(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// When [`Relay::tick`] is due.
    #[inline]
    pub fn wake_ms(&self) -> Option<i64> {
        let parts =
            [self.contact.wake_ms(), self.finder.wake_ms(), self.silent_links.wake_ms(), self.retries.wake_ms()];
        parts.into_iter().chain([self.sessions.wake_ms()]).flatten().min()
    }

    /// Whether the relay holds no session and no link.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.counters.counts.sessions == 0 && self.reads.is_idle() && self.contact.is_idle() && !self.settings.is_proxy
    }

    /// Whether the relay holds a session.
    pub fn has_sessions(&self) -> bool {
        self.counters.counts.sessions > 0
    }

    /// See [`Counts`].
    pub fn counts(&self) -> Counts {
        Counts {
            waiting: self.sessions.waiting(),
            left_in_doubt: self.abandoned_writes.count(),
            ..self.counters.counts
        }
    }

    /// Checks the rules that hold between any two events. Debug builds call this after their events.
    ///
    /// # Panics
    /// With the rule that is broken.
    pub fn check_invariants(&self) {
        self.sessions.check_invariants(self.counters.counts.sessions, &self.scripts);

        for session in self.sessions.iter() {
            if let Phase::Framed(link) = session.phase() {
                let is_watched = self.contact.is_with(&link.run_id);
                assert!(!link.is_tied || is_watched || link.report_wait.is_some(), "a tied link has its contact");
            }
        }

        Route::check_start(self.route.as_ref(), &self.view.place);
        if let Some(id) = self.route.as_ref().and_then(Route::trying_session) {
            // If the session that tries the route were not opening a link, all other sessions would wait for it
            // forever.
            let is_opening = self.sessions.has(id) && matches!(self.sessions.get(id).phase(), Phase::Opening { .. });
            assert!(is_opening, "the session that tries the route is opening a link");
        }

        self.reads.check_invariants();
    }

    #[inline]
    fn check_after_event(&mut self) {
        if self.self_checks.note_event(self.sessions.ids().len()) {
            self.check_invariants();
        }
    }

    // Local reads.

    /// See [`ReadCounts`].
    pub fn read_counts(&self) -> ReadCounts {
        self.reads.counts()
    }

    /// Records the current [`Data::user_removals`], for the links that are opened from now on.
    pub fn note_user_removals(&mut self, user_removals: u64) {
        self.reads.note_user_removals(user_removals);
    }

    /// Holds back a session's new requests if this server may answer them as local reads. The driver calls this before
    /// [`SessionTable::has_requests`].
    #[inline]
    pub fn classify_requests(&mut self, now_ms: i64, id: SessionId, data: &impl Data) {
        if self.settings.reads_locally {
            self.reads.classify(now_ms, id, self.sessions.get_mut(id), data);
        }
    }

    /// Answers the reads that may run, and sends the primary a question for the others. The driver calls this after
    /// each round's commands.
    #[inline]
    pub fn advance_reads(&mut self, now_ms: i64, data: &mut impl Data) {
        if !self.reads.is_idle() {
            self.reads.advance(now_ms, self.sessions.slots_mut(), &self.settings, data, &mut self.actions);
            for id in self.stop.answered_last(now_ms, &self.sessions, &self.actions) {
                self.close(now_ms, id, None);
            }
            self.check_after_event();
        }
    }

    /// When [`Relay::advance_reads`] is due, if nothing happens before.
    #[inline]
    pub fn reads_wake_ms(&self) -> Option<i64> {
        if self.reads.is_idle() { None } else { self.reads.deadline_ms() }
    }

    /// See [`ReadGate::tracks_changes`](crate::ReadGate::tracks_changes).
    #[inline]
    pub fn tracks_changes(&self) -> bool {
        self.reads.tracks_changes()
    }

    /// See [`ReadGate::note_stream`](crate::ReadGate::note_stream).
    pub fn note_stream(&mut self, start: u64, end: Position, keys: impl Iterator<Item = Option<u64>>) {
        self.reads.gate_mut().note_stream(start, end, keys);
    }

    // The output of any link.

    /// Whether there is something to send over a link.
    #[inline]
    pub fn has_output(&self, link: LinkId) -> bool {
        match link {
            LinkId::Session(id) => self.sessions.has_requests(id),
            LinkId::Questions => self.reads.has_questions(),
            LinkId::Contact => self.contact.has_output(),
            LinkId::Watch(index) => self.finder.watch(index).is_some_and(|watch| watch.has_output()),
        }
    }

    /// Appends what is to be sent over a link to `out`.
    pub fn take_output(&mut self, link: LinkId, out: &mut Vec<u8>) {
        match link {
            LinkId::Session(id) => self.sessions.take_requests(id, out),
            LinkId::Questions => self.reads.take_questions(out),
            LinkId::Contact => self.contact.take_output(out),
            LinkId::Watch(index) => self.finder.watch_mut(index).map_or((), |watch| watch.take_output(out)),
        }
    }

    // A proxy's search for the primary.

    /// Begins to ask these machines. A proxy's driver calls this once, and never [`Relay::set_view`].
    pub fn find_primary(&mut self, now_ms: i64, seeds: Vec<HostPort>, memory: Memory) {
        self.finder = Finder::new(now_ms, seeds, memory);
    }

    /// See [`Search`].
    pub fn search(&self, now_ms: i64) -> Search {
        self.finder.search(now_ms)
    }

    // Silent links.

    /// Acts on the links whose trunks or sockets are silent. The driver calls this in each round, after it has read the input.
    #[inline]
    pub fn listen(&mut self, now_ms: i64, carrier_of: impl Fn(SessionId) -> Carrier) {
        if self.retries.is_due(now_ms) {
            self.retry_handshakes(now_ms, &carrier_of);
        }
        if self.silent_links.is_due(now_ms) {
            let parts = (&mut self.sessions, &mut self.finder, &mut self.actions);
            for (id, step) in self.silent_links.listen(now_ms, parts, &self.settings, &carrier_of) {
                self.take_step(now_ms, id, step);
            }
            self.finder.review_fences(now_ms);
            self.check_after_event();
        }
    }

    fn take_step(&mut self, now_ms: i64, id: SessionId, step: Step) {
        match step {
            Step::Move => self.wait(now_ms, id),
            Step::End => self.close(now_ms, id, None),
            Step::Cut(why) => self.cut(now_ms, id, Closure::State, why),
            Step::GiveUp => self.move_or_cut(now_ms, id, "its link has been silent for too long"),
            Step::TimeOut => self.give_up(now_ms, id, Outage::NoPrimary),
        }
    }

    // The contact with the primary.

    /// The primary that gets this server's notices while it is busy. That includes a primary whose answer to a
    /// handshake is still on its way, since it has tied the link already.
    pub fn notified_primary(&self) -> Option<&HostPort> {
        let may_be_tied = self.view.group.is_some() && !self.settings.is_proxy;
        self.contacted_primary().or_else(|| self.sessions.opening_target().filter(|_| may_be_tied))
    }

    fn contacted_primary(&self) -> Option<&HostPort> {
        self.contact.primary().map(|(target, _)| target)
    }

    /// The primary whose heartbeats come over this link. A trunk to that primary is reset if it stays silent meanwhile.
    pub fn primary_heard_over(&self, link: LinkId) -> Option<&HostPort> {
        if link == LinkId::Contact { self.contacted_primary() } else { None }
    }

    /// The server with this run ID has sent a busy notice.
    pub fn hear_busy(&mut self, now_ms: i64, run_id: &str) {
        if self.contact.is_with(run_id) && !breaks(Mutant::BusyCountsAsLapse) {
            self.contact.hear(now_ms);
        }
    }

    /// This server's replication link has brought bytes.
    pub fn hear_replication(&mut self, now_ms: i64) {
        if let Place::Via(source) = &self.view.place {
            self.contact.hear_replication(now_ms, source);
        }
    }

    /// Lets the contact lapse now, so that the primary closes all links of this relay.
    pub fn end_contact(&mut self, now_ms: i64) {
        self.lapse(now_ms);
        self.check_after_event();
    }

    fn check_contact(&mut self, now_ms: i64) {
        if self.contact.wake_ms().is_some_and(|at_ms| now_ms >= at_ms) {
            let is_used = self.sessions.iter().any(|session| session.needs_contact());
            let has_lapsed = self.contact.check(now_ms, is_used, &self.settings, &mut self.actions);
            if has_lapsed && !breaks(Mutant::RelayKeepsLapsedLinks) {
                self.lapse(now_ms);
            }
        }
    }

    /// Drops all tied links. The sessions that can move wait for a primary, and the others are closed.
    fn lapse(&mut self, now_ms: i64) {
        self.contact.end_term(now_ms, &mut self.actions);
        let target = self.contacted_primary().cloned();
        if let Some(route) = &mut self.route
            && let Some(target) = &target
        {
            route.recheck(now_ms, target);
        }

        let mut links = 0;

        for id in self.sessions.ids() {
            let Some(session) = self.sessions.find_mut(id) else { continue };
            session.excuse_lost_link();
            if !session.is_tied() {
                continue;
            }

            links += 1;
            self.actions.push_back(Action::Abort(id));
            self.move_or_cut(now_ms, id, "the contact with its primary has lapsed");
        }

        if let Some(target) = target
            && links > 0
        {
            self.actions.push_back(Action::Lapse(target, links));
        }
    }

    // Events.

    /// Takes a session over.
    pub fn add(&mut self, now_ms: i64, id: SessionId, mut arrival: Arrival) {
        for script in &mut arrival.token.scripts {
            self.scripts.share(script);
        }

        self.sessions.insert(id, Session::new(now_ms, arrival));
        self.counters.counts.sessions += 1;

        self.begin(now_ms, id);
        self.check_after_event();
    }

    /// Handles an event of a session.
    #[inline]
    pub fn handle(&mut self, now_ms: i64, id: SessionId, event: Event) {
        self.handle_link(now_ms, LinkId::Session(id), event);
    }

    /// Handles an event of any link, or of the session that it belongs to.
    pub fn handle_link(&mut self, now_ms: i64, link: LinkId, event: Event) {
        match link {
            LinkId::Session(id) => self.handle_session(now_ms, id, event),
            LinkId::Questions => self.reads.handle(now_ms, event, &mut self.actions),
            LinkId::Contact => {
                let has_lapsed = self.contact.handle(now_ms, event, &mut self.actions);
                if has_lapsed {
                    self.lapse(now_ms);
                }
            }
            LinkId::Watch(index) => {
                if let Some(view) = self.finder.handle(now_ms, (index, event), &self.settings, &mut self.actions) {
                    self.set_view(now_ms, view);
                }
            }
        }

        self.check_after_event();
    }

    /// The answer to [`Action::AskHere`].
    pub fn resolve_here(&mut self, now_ms: i64, id: SessionId, answer: Result<Resolution, Refusal>) {
        if !self.sessions.has(id)
            || self.sessions.get(id).resume().doubt().is_none()
            || !matches!(self.sessions.get(id).phase(), Phase::Waiting(_))
        {
            return;
        }

        match answer {
            Ok(resolution) => {
                if self.resolve(now_ms, id, Some(resolution)) {
                    self.try_link(now_ms, id);
                }
            }
            // The next tick asks again, or finds that another server leads by now.
            Err(Refusal::Unproven(Unproven::NotYet)) => self.sessions.wake_by(now_ms + ASK_AGAIN_MS),
            Err(refusal) => self.cut(now_ms, id, refusal.closure(), &format!("{refusal}")),
        }
        self.check_after_event();
    }

    /// Rule 14: ends a session's doubt, if it has one, or else the session. Returns whether the session continues.
    fn resolve(&mut self, now_ms: i64, id: SessionId, resolution: Option<Resolution>) -> bool {
        let session = self.sessions.get_mut(id);
        if session.resume().doubt().is_none() {
            return true;
        }

        let closure = if resolution.is_some() { Closure::Refused } else { Closure::NoReceipts };
        let is_resolved = resolution.is_some_and(|resolution| session.resolve(resolution));
        if is_resolved {
            self.counters.counts.continued += 1;
        } else {
            self.cut(now_ms, id, closure, "the new primary cannot tell which of its requests have run");
        }
        is_resolved
    }

    #[inline]
    fn handle_session(&mut self, now_ms: i64, id: SessionId, event: Event) {
        let session = self.sessions.get_mut(id);
        if matches!(event, Event::ClientEnded | Event::ClientGone) {
            self.actions
                .extend(self.abandoned_writes.note_leaving(now_ms, session, &self.settings).map(Action::LeftInDoubt));
        }

        match (event, session.phase()) {
            (Event::ClientGone, _) => _ = self.remove(now_ms, id),
            (_, Phase::Closing) => {}
            (Event::FromClient(bytes), Phase::Fresh) => {
                session.push_requests(now_ms, bytes);
                self.begin(now_ms, id);
            }
            (Event::FromClient(bytes), Phase::Waiting(_) | Phase::Opening { .. }) => {
                session.push_requests(now_ms, bytes);
                self.try_link(now_ms, id);
            }
            (Event::FromClient(bytes), _) => {
                let has_left = SilentLinks::leaves_before_request(session, &self.settings);
                session.push_requests(now_ms, bytes);
                if has_left {
                    self.actions.push_back(Action::Bypass(id));
                    self.wait(now_ms, id);
                }
            }
            (Event::ClientEnded, _) => self.end(now_ms, id),
            (Event::Connected, Phase::Opening { .. }) => session.note_connected(),
            (Event::NoRoom, Phase::Opening { .. }) => self.opened(now_ms, id, Outcome::Full),
            (Event::FromPrimary(bytes), Phase::Opening { .. }) => {
                if let Some(outcome) = session.handshake().receive(bytes) {
                    self.opened(now_ms, id, outcome);
                }
            }
            (Event::FromPrimary(bytes), Phase::Framed(link)) => {
                // A link that is leaving may lead to a former primary.
                if link.is_tied && link.report_wait.is_none() {
                    self.contact.hear(now_ms);
                }
                self.read(now_ms, id, bytes);
            }
            (Event::FromPrimary(bytes), Phase::Plain) => session.push_replies(bytes),
            (Event::LinkLost(why) | Event::TrunkLost(why), Phase::Opening { .. }) => {
                self.opened(now_ms, id, Outcome::Answered(Answer::Later(why.into())));
            }
            (Event::LinkLost(_), Phase::Framed(_) | Phase::Plain) => self.lose_link(now_ms, id, Loss::Closed),
            (Event::TrunkLost(_), Phase::Framed(_) | Phase::Plain) => self.lose_link(now_ms, id, Loss::OfTrunk),
            (
                Event::Connected | Event::NoRoom | Event::FromPrimary(_) | Event::LinkLost(_) | Event::TrunkLost(_),
                Phase::Fresh | Phase::Waiting(_),
            )
            | (Event::Connected | Event::NoRoom, Phase::Framed(_) | Phase::Plain) => {
                unreachable!("the event is of no link")
            }
        }
    }

    /// Updates the server's view of its group, and moves or closes the sessions that a change affects.
    pub fn set_view(&mut self, now_ms: i64, view: View) {
        if view == self.view {
            return;
        }

        if self.view.is_linked != view.is_linked {
            self.contact.note_stream_change(now_ms);
        }

        let former = self.route.as_ref().map(|route| route.followed().clone());
        let change = ViewChange::new(&self.view, view.clone(), former, self.settings.is_proxy);
        self.view = view;
        if change.ends_route() {
            self.route = change.followed().cloned().map(Route::new);
            self.reads.forget_primary(now_ms, self.sessions.slots_mut(), &mut self.actions);
        }

        for id in self.sessions.ids() {
            let Some(session) = self.sessions.find_mut(id) else { continue };
            match change.reaction(session, &self.contact) {
                Reaction::Nothing => {}
                Reaction::Begin => self.begin(now_ms, id),
                Reaction::Wait(deadline_ms) => self.enter(now_ms, id, Phase::Waiting(deadline_ms)),
                Reaction::Stay => {
                    session.stay();
                    self.sessions.note_deadline(id);
                    self.actions.push_back(Action::Poll(LinkId::Session(id)));
                }
                Reaction::Leave => self.leave_soon(now_ms, id),
                Reaction::Cut => self.cut(now_ms, id, Closure::NoReceipts, "its primary may have changed"),
            }
        }

        self.tick(now_ms);
    }

    /// The server is about to stop, and the driver calls this in each round. Each session ends between two requests,
    /// and after the replies to all that have left: a reply to `BRPOP` is the only copy of its element.
    pub fn drain(&mut self, now_ms: i64) {
        for id in self.stop.sweep(now_ms, &mut self.sessions, &self.settings, &mut self.actions) {
            self.close(now_ms, id, None);
        }
    }

    /// Whether the server is about to stop.
    #[inline]
    pub fn is_draining(&self) -> bool {
        self.stop.has_begun()
    }

    /// The server does not stop after all, so the sessions stay that still forward their requests.
    pub fn cancel_drain(&mut self) {
        self.stop.cancel(&mut self.sessions);
    }

    /// Lets waiting sessions try to connect, and ends the waits that have timed out.
    pub fn tick(&mut self, now_ms: i64) {
        self.check_contact(now_ms);
        if self.finder.wake_ms().is_some_and(|at_ms| now_ms >= at_ms) {
            self.finder.news.closed = self.counters.counts.closed;
            self.finder.news.left_in_doubt = self.abandoned_writes.count();
            self.finder.news.clients = self.counters.counts.sessions.try_into().unwrap_or(u32::MAX);
            self.finder.check(now_ms, &self.settings, &mut self.actions);
        }

        for id in self.sessions.begin_tick() {
            let session = self.sessions.get_mut(id);
            let deadline_ms = session.deadline_ms().expect("a pending session has a deadline");
            if now_ms < deadline_ms {
                self.sessions.wake_by(deadline_ms);
                self.try_link_or_give_up(now_ms, id);
            } else if let Some(deadline_ms) = session.extend_report_wait(now_ms) {
                self.sessions.wake_by(deadline_ms);
            } else if matches!(session.phase(), Phase::Framed(_)) {
                self.move_or_cut(now_ms, id, "its former primary has not said which of its requests have run");
            } else if session.waits_for_messages(now_ms, &self.settings) {
                self.wait(now_ms, id);
            } else {
                self.give_up(now_ms, id, Outage::NoPrimary);
            }
        }

        self.check_after_event();
    }

    // The steps.

    /// The only place where a session loses its link or begins to wait.
    fn enter(&mut self, now_ms: i64, id: SessionId, phase: Phase) {
        if self.sessions.get(id).has_link() {
            self.actions.push_back(Action::Disconnect(LinkId::Session(id)));
        }

        let reads = self.reads.new_reader(now_ms);
        let session = self.sessions.get_mut(id);
        self.silent_links.note_phase(now_ms, (id, session), &phase, &mut self.finder.news.fences);
        session.enter(phase, reads);
        self.sessions.note_deadline(id);

        if let Some(route) = &mut self.route {
            route.abandon(now_ms, id);
            if let Some(at_ms) = route.next_try_ms()
                && !self.sessions.pending().is_empty()
            {
                self.sessions.wake_by(at_ms.max(now_ms));
            }
        }

        self.actions.push_back(Action::Poll(LinkId::Session(id)));
    }

    /// Lets a session leave its former primary. It moves at once if it is at rest. Otherwise it forwards nothing more,
    /// and waits for the report if [`Session::expects_report`] says so.
    fn leave_soon(&mut self, now_ms: i64, id: SessionId) {
        let session = self.sessions.get_mut(id);
        let link = session.link().expect("the session has a primary");
        let primary_heard_ms = self.contact.heard_ms(&link.run_id).or(self.finder.heard_ms(&link.target));
        let mut wait = self.contact.leave(now_ms, &link.run_id);

        // On a slow network a proxy's questions can wait behind the bytes of its trunk.
        let link_heard_ms = link.hearing.as_ref().map_or(i64::MIN, |hearing| hearing.heard_ms);
        let heard_ms = primary_heard_ms.map_or(now_ms, |heard_ms| heard_ms.max(link_heard_ms));
        let is_silent = now_ms - heard_ms >= SILENT_MS;

        wait.allow_for_silence(now_ms, heard_ms);
        session.await_report(wait);
        if !session.expects_report(now_ms, is_silent) {
            return self.move_or_cut(now_ms, id, "the group has another primary, and its former one sends no report");
        }

        self.sessions.note_deadline(id);
        self.read(now_ms, id, &[]);
    }

    /// Gives a link up that has brought no report.
    fn move_or_cut(&mut self, now_ms: i64, id: SessionId, why: &str) {
        let session = self.sessions.get_mut(id);
        match session.detach(&self.settings, Loss::GivenUp) {
            Ok(()) => self.wait(now_ms, id),
            Err(closure) => self.cut(now_ms, id, closure, why),
        }
    }

    /// The session's link has ended. If the session cannot continue, it does not count as cut, since the primary may
    /// have closed it on purpose.
    fn lose_link(&mut self, now_ms: i64, id: SessionId, loss: Loss) {
        let session = self.sessions.get_mut(id);
        if loss == Loss::Closed {
            session.take_unfenced();
        }

        let Err(closure) = session.detach(&self.settings, loss) else { return self.wait(now_ms, id) };
        if !session.expects_end() && matches!(session.phase(), Phase::Framed(_)) {
            self.actions.push_back(Action::Note(format!(
                "{}: its link is lost ({})",
                session.client().address,
                closure.word()
            )));
            self.counters.count_closure(closure);
        }
        self.close(now_ms, id, None);
    }

    fn remove(&mut self, now_ms: i64, id: SessionId) -> Box<Session> {
        self.enter(now_ms, id, Phase::Closing);
        self.counters.counts.sessions -= 1;
        let session = self.sessions.remove(id);
        self.scripts.release(&session.resume().token.scripts);
        session
    }

    fn begin(&mut self, now_ms: i64, id: SessionId) {
        match self.sessions.get(id).is_relay() {
            Some(true) => self.close(now_ms, id, Some(if self.settings.is_proxy { LOOP_AT_PROXY } else { LOOP })),
            None if self.view.place != Place::Here => {}
            Some(false) | None => self.wait(now_ms, id),
        }
    }

    fn wait(&mut self, now_ms: i64, id: SessionId) {
        if self.sessions.get(id).client().has_ended {
            return self.close(now_ms, id, None);
        }

        let session = self.sessions.get_mut(id);
        session.flush_cache();
        session.hold_requests(now_ms);
        self.enter(now_ms, id, Phase::Waiting(now_ms + self.settings.timeout_ms));
        self.try_link_or_give_up(now_ms, id);
    }

    /// Lets the session try to open a link. A new client is refused instead if its login has waited too long while no
    /// machine hears a primary.
    fn try_link_or_give_up(&mut self, now_ms: i64, id: SessionId) {
        let session = self.sessions.get_mut(id);
        match session.login_deadline_ms(&self.settings) {
            Some(deadline_ms) if now_ms < deadline_ms => self.sessions.wake_by(deadline_ms),
            Some(_) if !self.finder.is_vouched(now_ms) && !session.waits_for_messages(now_ms, &self.settings) => {
                return self.give_up(now_ms, id, Outage::NoPrimary);
            }
            Some(_) | None => {}
        }
        self.try_link(now_ms, id);
    }

    /// Lets a waiting session continue on this server, or open a link if the route admits it.
    fn try_link(&mut self, now_ms: i64, id: SessionId) {
        let session = self.sessions.get_mut(id);
        let need = session.need(now_ms, self.settings.timeout_ms);

        match (session.phase(), &self.view.place, &mut self.route) {
            // Close a session whose client has half-closed its connection. As a local client, this server would never
            // learn of that close.
            (Phase::Waiting(_), Place::Here, _) if session.client().has_ended => self.close(now_ms, id, None),
            (Phase::Waiting(_), Place::Here, _) => match session.resume().doubt() {
                Some(doubt) => {
                    let question = Box::new((session.resume().token.clone(), doubt.clone()));
                    self.actions.push_back(Action::AskHere(id, question));
                }
                None => self.run_here(now_ms, id),
            },
            (Phase::Waiting(_), ..) if session.client().origin == Origin::New && self.finder.is_refused() => {
                self.give_up(now_ms, id, Outage::RefusedProxy);
            }
            (Phase::Waiting(_), Place::Via(_), Some(route)) => match route.admit(now_ms, id, need) {
                Some(target) => {
                    let quorum = self.view.group.clone().map(|group| (group, self.contact.tie(&self.settings)));
                    self.links += 1;
                    session.number_link(self.links);
                    session.open(now_ms, &self.settings, target.clone(), quorum, self.finder.epoch());
                    self.retries.note_handshake(now_ms);
                    self.actions.push_back(Action::Connect(LinkId::Session(id), target));
                }
                None => {
                    if let Some(at_ms) = route.next_try_ms() {
                        self.sessions.wake_by(at_ms);
                    }
                }
            },
            (Phase::Waiting(_), Place::Via(_), None) | (Phase::Waiting(_), Place::Unknown, _) => {}
            (Phase::Fresh | Phase::Opening { .. } | Phase::Framed(_) | Phase::Plain | Phase::Closing, ..) => {}
        }
    }

    fn run_here(&mut self, now_ms: i64, id: SessionId) {
        // The session's last link may have led to this very server. A higher number makes the server prefer the local
        // client to that link.
        self.links += 1;
        let session = self.sessions.get_mut(id);
        session.number_link(self.links);
        session.deduct_move(now_ms, &self.settings);

        let (Client { address, requests, replies, origin, .. }, token) = self.remove(now_ms, id).into_parts();
        self.counters.counts.moved += u64::from(origin == Origin::Moved);
        self.actions.push_back(Action::RunHere { id, address, token, requests: requests.into_bytes(), replies });
    }

    /// The client sends nothing more.
    fn end(&mut self, now_ms: i64, id: SessionId) {
        let has_no_primary = self.view.place == Place::Unknown || self.route.as_ref().is_some_and(Route::is_failing);
        let last_ms = now_ms + ENDED_MS + self.settings.grace_ms;
        let patience_ms = GIVEN_UP_MS + self.settings.grace_ms;
        let session = self.sessions.get_mut(id);
        session.end_input();

        // Rule 14: no request runs again after its client has closed.
        let is_in_doubt = session.resume().doubt().is_some();
        let has_given_up = session.client().unanswered_ms(now_ms) >= patience_ms;
        match session.phase() {
            Phase::Waiting(_) | Phase::Opening { .. }
                if !has_no_primary && !is_in_doubt && !has_given_up && !session.client().requests.is_empty() =>
            {
                session.shorten_wait(last_ms);
                self.sessions.wake_by(last_ms);
            }
            Phase::Fresh | Phase::Waiting(_) | Phase::Opening { .. } => self.close(now_ms, id, None),
            Phase::Framed(_) => self.silent_links.note_end(now_ms, (id, session)),
            Phase::Plain | Phase::Closing => {}
        }
    }

    fn read(&mut self, now_ms: i64, id: SessionId, bytes: &[u8]) {
        let session = self.sessions.get_mut(id);
        let news = session.read(now_ms, bytes, &mut self.scripts);
        let Phase::Framed(link) = session.phase() else { unreachable!("frames follow the handshake") };

        match news {
            News::Nothing if session.has_last_replies(now_ms) => self.close(now_ms, id, None),
            News::Nothing if link.report_wait.is_none() => {}
            News::Nothing => {
                session.note_delivery(!bytes.is_empty());
                let has_left = session.is_at_rest() && session.detach(&self.settings, Loss::GivenUp).is_ok();
                if has_left {
                    self.wait(now_ms, id);
                }
            }
            News::Moves => {
                if let Some(route) = &mut self.route {
                    route.recheck(now_ms, &link.target);
                }
                self.wait(now_ms, id);
            }
            News::Cut(closure, why) => self.cut(now_ms, id, closure, why),
        }
    }

    /// Closes a session that has found no primary.
    fn give_up(&mut self, now_ms: i64, id: SessionId, outage: Outage) {
        let session = self.sessions.get_mut(id);
        let opening = if let Phase::Opening { target, .. } = session.phase() { Some(target) } else { None };
        let why = self.finder.obstacle(now_ms).unwrap_or_else(|| self.counters.obstacle(&self.view.place, opening));

        let origin = session.client().origin;
        let error = outage.error(session.first_requests(), origin, self.settings.is_proxy.then_some(&why));
        if !session.client().has_ended {
            self.counters.count_timeout(session.client().origin);
            if self.counters.take_warning(now_ms) {
                self.actions.push_back(Action::Warn(why));
            }
        }
        self.close(now_ms, id, error.as_deref());
    }

    /// Closes a session that cannot continue, and counts it.
    fn cut(&mut self, now_ms: i64, id: SessionId, closure: Closure, why: &str) {
        self.counters.counts.cut += 1;
        self.counters.count_closure(closure);
        self.actions.push_back(Action::Note(format!("{}: {why}", self.sessions.get(id).client().address)));
        self.close(now_ms, id, None);
    }

    /// Closes a session. Its client first gets the `error`, unless a request may have run.
    fn close(&mut self, now_ms: i64, id: SessionId, error: Option<&str>) {
        if let Some(error) = error {
            self.sessions.get_mut(id).refuse(error);
        }

        self.enter(now_ms, id, Phase::Closing);
        self.sessions.get_mut(id).drop_requests();
    }
}
