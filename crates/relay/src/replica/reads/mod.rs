//! `primary-port-reads local`: a replica answers its sessions' reads from its own data, and no client can tell.
//!
//! | file | job |
//! |---|---|
//! | `gate.rs`, `changes.rs` | the rules: when a read may run, and when its reply may leave |
//! | `questions.rs` | the question, its answer, and their link |
//! | this file | takes sessions through the gate, and owns that link |
//!
//! `session/reads.rs` has the state of one session.

pub mod changes;
pub mod gate;
pub mod questions;

use crate::api::reads::{Applied, Data, Kind, Read, ReadCounts, Reason};
use crate::api::{Action, Event, LinkId, SessionId, Settings};
use crate::replica::reads::gate::{Permit, ReadGate, Step};
use crate::replica::reads::questions::{Accesses, Broken, QuestionLink, Terms, Trust};
use crate::session::client::BUFFER_BYTES;
use crate::session::link::Link;
use crate::session::reads::{ReadState, Removals, Run, Stage, leading_reads};
use crate::session::{Phase, ReadParts, Session};
use crate::wire::parser::{Front, Parser};
use crate::wire::state::{Login, State};
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use base::HostPort;

/// Reads that are followed by other requests run locally only if there are at least this many, because they delay those requests by a round
/// trip.
const LEADING_READS_MIN: u64 = 16;
/// The question link is closed when a question stays unanswered for this long, or when no question was sent for this long.
const LINK_MS: i64 = 10_000;
/// An active session relays a request at least this many times within the primary's `timeout`. So the primary closes an idle session too
/// early by at most that fraction of `timeout`.
const SIGNS_OF_LIFE: i64 = 10;

/// A session, and the ticket number under which its reads wait. A step with an older number is stale.
type Ticket = (SessionId, u64);

/// The local reads of all sessions.
#[derive(Debug, Default)]
pub(crate) struct LocalReads {
    gate: ReadGate<Ticket>,
    tickets: u64,
    /// The primary of the sessions that wait.
    target: Option<HostPort>,
    /// The question link, and when its last question was sent.
    link: Option<(QuestionLink, i64)>,
    /// The conditions that the primary set for local reads in its last answer, such as its idle timeout and its unshared users.
    terms: Terms,
    accesses: Accesses,
    /// The latest known counts of user removals.
    removals: Removals,
    parser: Parser,
    counts: ReadCounts,
}

impl LocalReads {
    pub fn check_invariants(&self) {
        self.gate.check_invariants();
    }

    pub fn counts(&self) -> ReadCounts {
        self.counts
    }

    pub fn gate_mut(&mut self) -> &mut ReadGate<Ticket> {
        &mut self.gate
    }

    #[inline]
    pub fn tracks_changes(&self) -> bool {
        self.link.is_some() && self.gate.tracks_changes()
    }

    /// Whether there is neither a link nor a reason to open one.
    #[inline]
    pub fn is_idle(&self) -> bool {
        self.target.is_none()
    }

    /// When [`LocalReads::advance`] is due.
    pub fn deadline_ms(&self) -> Option<i64> {
        self.gate.deadline_ms().into_iter().chain(self.link_ends_ms()).min()
    }

    fn link_ends_ms(&self) -> Option<i64> {
        let (_, asked_ms) = self.link.as_ref()?;
        Some(self.gate.unanswered_since_ms().unwrap_or(*asked_ms) + LINK_MS)
    }

    /// The local-read state for a session that is about to get a new link.
    pub fn new_reader(&self, now_ms: i64) -> ReadState {
        ReadState::new(now_ms, self.removals)
    }

    pub fn note_user_removals(&mut self, user_removals: u64) {
        self.removals.here = user_removals;
    }

    // A session's requests.

    /// Decides whether a session's new requests wait at the gate, or are left to the primary.
    pub fn classify(&mut self, now_ms: i64, id: SessionId, session: &mut Session, data: &impl Data) {
        if !session.has_unclassified_requests() {
            return;
        }
        if let Err(reason) = self.enter_gate(now_ms, id, session, data) {
            self.relay(now_ms, session, reason, data);
        }
    }

    fn enter_gate(
        &mut self,
        now_ms: i64,
        id: SessionId,
        session: &mut Session,
        data: &impl Data,
    ) -> Result<(), Reason> {
        may_read(session, data)?;
        self.check_sign_of_life(now_ms, session)?;
        let (run, is_all) = leading_reads(&mut self.parser, session.first_requests(), data);
        if run.reads == 0 || !is_all && run.reads < LEADING_READS_MIN {
            return Err(Reason::Pipeline);
        }
        let Phase::Framed(link) = session.phase() else { unreachable!("a session at rest has a link") };
        if self.target.is_none() {
            self.target = Some(link.target.clone());
        }
        self.tickets += 1;
        self.gate.wait(now_ms, (id, self.tickets))?;
        session.read_parts().reads.stage = Stage::Waiting(self.tickets, run.bytes);
        Ok(())
    }

    /// Fails if a request must be relayed now, so that the primary does not close the session as idle.
    fn check_sign_of_life(&self, now_ms: i64, session: &Session) -> Result<(), Reason> {
        let idle_ms = self.terms.idle_ms;
        let is_due = idle_ms > 0 && now_ms - session.reads().relayed_ms >= idle_ms / SIGNS_OF_LIFE;
        if is_due { Err(Reason::Session) } else { Ok(()) }
    }

    /// Marks all of a session's pending requests to be relayed, and counts the reads among them.
    fn relay(&mut self, now_ms: i64, session: &mut Session, reason: Reason, data: &impl Data) {
        let is_at_rest = session.is_at_rest();
        let ReadParts { reads, requests, .. } = session.read_parts();
        if is_at_rest && reads.relayed <= requests.forwarded() {
            reads.counter.restart();
        } else if reads.relayed < requests.forwarded() {
            reads.counter.lose_track();
        }
        for bytes in requests.after(reads.relayed.max(requests.forwarded())) {
            reads.counter.count(bytes, &mut self.parser, data, |kind| match kind {
                Kind::LocalRead => self.counts.relayed[reason as usize] += 1,
                Kind::RelayedRead => self.counts.relayed[Reason::Command as usize] += 1,
                Kind::Other => {}
            });
        }
        reads.stage = Stage::Relaying;
        self.removals.here = data.user_removals();
        (reads.relayed, reads.relayed_ms, reads.removals) = (requests.end(), now_ms, self.removals);
    }

    // The gate.

    /// Runs the reads that may run, and sends a question for the others. Call it after this round's part of the stream has been applied.
    pub fn advance(
        &mut self,
        now_ms: i64,
        sessions: &mut [Option<Box<Session>>],
        settings: &Settings,
        data: &mut impl Data,
        actions: &mut VecDeque<Action>,
    ) {
        if self.link_ends_ms().is_some_and(|at_ms| now_ms >= at_ms) {
            self.close_link(now_ms, actions);
        }
        self.gate.advance(now_ms, data.applied());
        while let Some(step) = self.gate.poll() {
            let (Step::Run((id, ticket), _) | Step::Release((id, ticket)) | Step::Relay((id, ticket), _)) = step;
            let Some(session) = sessions[id].as_deref_mut() else { continue };
            let outcome = match (step, core::mem::take(&mut session.read_parts().reads.stage)) {
                (Step::Run(_, permit), Stage::Waiting(own, bytes)) if own == ticket => {
                    self.run(now_ms, (id, ticket), session, bytes, permit, data)
                }
                (Step::Release(_), Stage::Held(own, run, replies)) if own == ticket => {
                    self.release(session, run, replies)
                }
                (Step::Relay(_, reason), Stage::Waiting(own, _) | Stage::Held(own, ..)) if own == ticket => Err(reason),
                (_, stage) => {
                    session.read_parts().reads.stage = stage;
                    continue;
                }
            };
            match outcome {
                Ok(()) if settings.reads_locally => self.classify(now_ms, id, session, data),
                Ok(()) => {}
                Err(reason) => self.relay(now_ms, session, reason, data),
            }
            actions.push_back(Action::Poll(LinkId::Session(id)));
        }
        self.ask(now_ms, settings, actions);
    }

    /// Runs the reads in the first `bytes` of a session's requests, as far as it can.
    ///
    /// # Errors
    /// If the requests that remain are to be relayed.
    fn run(
        &mut self,
        now_ms: i64,
        ticket: Ticket,
        session: &mut Session,
        bytes: usize,
        permit: Permit,
        data: &mut impl Data,
    ) -> Result<(), Reason> {
        let (link, applied) = may_read(session, data)?;
        // The session's writes must be in the replica's history. A primary changes its replication ID when its first replica attaches, so a
        // matching run ID is accepted too.
        let has_answered = self.terms.run_id.is_some_and(|run_id| run_id.as_bytes() == link.run_id.as_bytes());
        if !has_answered && link.history.as_bytes() != applied.position.history.as_bytes() {
            return Err(Reason::Replica);
        }
        // Check again, because the primary's answer may have changed the idle timeout.
        self.check_sign_of_life(now_ms, session)?;
        let ReadParts { reads, requests, replies, state } = session.read_parts();
        if reads.state.is_none() {
            reads.state = State::decode(state);
        }
        let state = reads.state.as_ref().filter(|state| !state.transaction.is_open()).ok_or(Reason::Session)?;
        let is_vouched_for = is_vouched_for(&self.terms, &state.login, reads.removals)?;
        let (requests, start) = (&requests.front()[..bytes], replies.len());
        let (mut run, mut last_change, mut has_accesses) = (Run::default(), 0, false);
        // A client that does not read its replies may be busy sending. Only the primary keeps reading requests in that case, so relay.
        let mut outcome = if start < BUFFER_BYTES { Ok(()) } else { Err(Reason::Session) };
        while outcome.is_ok() && run.bytes < bytes && replies.len() < BUFFER_BYTES {
            let Front::Request(args, len) = self.parser.front(&requests[run.bytes..]) else {
                unreachable!("these requests have been parsed before");
            };
            outcome = data.read(
                Read { args: &args, state, is_vouched_for, primary_ms: permit.primary_ms() },
                replies,
                &mut |key| {
                    last_change = last_change.max(self.gate.last_change(key.hash));
                    if key.is_access && self.terms.wants_accesses {
                        has_accesses = true;
                        self.counts.untold_accesses += u64::from(!self.accesses.add(state.db, key.name));
                    }
                },
            );
            if outcome.is_ok() {
                run = Run { bytes: run.bytes + len, reads: run.reads + 1 };
            }
        }
        if has_accesses {
            self.gate.want_check();
        }
        if run.reads > 0 && !self.gate.release_or_hold(now_ms, ticket, permit, last_change) {
            reads.stage = Stage::Held(ticket.1, run, replies.split_off(start));
            return Ok(());
        }
        self.finish(session, run);
        outcome
    }

    fn release(&mut self, session: &mut Session, run: Run, mut replies: Vec<u8>) -> Result<(), Reason> {
        if !session.allows_local_reads() {
            return Err(Reason::Session);
        }
        session.read_parts().replies.append(&mut replies);
        self.finish(session, run);
        Ok(())
    }

    /// Removes reads whose replies are on their way to the client, so that the primary never gets those reads.
    fn finish(&mut self, session: &mut Session, run: Run) {
        session.remove_answered(run.bytes);
        self.counts.local += run.reads;
    }

    // The link.

    fn ask(&mut self, now_ms: i64, settings: &Settings, actions: &mut VecDeque<Action>) {
        let Some(target) = &self.target else { return };
        if self.gate.ask(now_ms) {
            let (link, asked_ms) = self.link.get_or_insert_with(|| {
                actions.push_back(Action::Connect(LinkId::Questions, target.clone()));
                (QuestionLink::new(settings), now_ms)
            });
            link.ask(&mut self.accesses);
            *asked_ms = now_ms;
            self.counts.questions += 1;
            actions.push_back(Action::Poll(LinkId::Questions));
        } else if self.link.is_none() && self.gate.deadline_ms().is_none() {
            self.target = None;
        }
    }

    /// Whether there are questions to take.
    #[inline]
    pub fn has_questions(&self) -> bool {
        self.link.as_ref().is_some_and(|(link, _)| link.is_connected && !link.output.is_empty())
    }

    pub fn take_questions(&mut self, out: &mut Vec<u8>) {
        if let Some((link, _)) = &mut self.link {
            out.append(&mut link.output);
        }
    }

    /// Handles an event of the question link.
    pub fn handle(&mut self, now_ms: i64, event: Event, actions: &mut VecDeque<Action>) {
        let Some((link, _)) = &mut self.link else { return };
        match event {
            Event::Connected => link.is_connected = true,
            Event::FromPrimary(bytes) => {
                link.receive(bytes);
                if self.take_replies(now_ms) == Err(Broken) {
                    self.close_link(now_ms, actions);
                }
            }
            Event::NoRoom | Event::LinkLost(_) | Event::TrunkLost(_) => self.close_link(now_ms, actions),
            Event::FromClient(_) | Event::ClientEnded | Event::ClientGone => unreachable!("this link has no client"),
        }
    }

    fn take_replies(&mut self, now_ms: i64) -> Result<(), Broken> {
        let (link, _) = self.link.as_mut().expect("the bytes have come over the link");
        while let Some(reply) = link.next_reply()? {
            self.gate.unanswered_since_ms().ok_or(Broken)?;
            let answer = reply.map(|(answer, terms)| {
                self.removals.on_primary = Some(terms.user_removals);
                self.terms = terms;
                answer
            });
            self.gate.answered(now_ms, answer);
        }
        Ok(())
    }

    fn close_link(&mut self, now_ms: i64, actions: &mut VecDeque<Action>) {
        if self.link.take().is_some() {
            actions.push_back(Action::Disconnect(LinkId::Questions));
        }
        self.gate.link_lost(now_ms);
    }

    /// Resets local reads after the primary or the replication ID has changed. Drops the former primary's answers and the key accesses that
    /// were not reported to it.
    pub fn forget_primary(
        &mut self,
        now_ms: i64,
        sessions: &mut [Option<Box<Session>>],
        actions: &mut VecDeque<Action>,
    ) {
        self.close_link(now_ms, actions);
        let Self { tickets, removals, counts, .. } = *self;
        *self = Self { tickets, removals: Removals { on_primary: None, ..removals }, counts, ..Self::default() };
        for (id, session) in sessions.iter_mut().enumerate() {
            let Some(session) = session else { continue };
            session.read_parts().reads.removals.on_primary = None;
            if !session.reads().is_relaying() {
                session.read_parts().reads.stage = Stage::Relaying;
                actions.push_back(Action::Poll(LinkId::Session(id)));
            }
        }
    }
}

/// Whether this replica could answer a read at the front of a session's requests.
fn may_read<'a>(session: &'a Session, data: &impl Data) -> Result<(&'a Link, Applied), Reason> {
    let Phase::Framed(link) = session.phase() else { return Err(Reason::Primary) };
    if !session.is_answered() || session.reads().relayed > session.client().requests.forwarded() {
        return Err(Reason::Pipeline);
    }
    if !session.allows_local_reads() {
        return Err(Reason::Session);
    }
    let applied = data.applied()?;
    if link.report_wait.is_some() {
        return Err(Reason::Replica);
    }
    // The session's user may have been deleted and created again. The primary has then closed the session, which a relayed request reveals.
    if session.reads().removals.here != data.user_removals() {
        return Err(Reason::Users);
    }
    Ok((link, applied))
}

/// Whether the primary has said that the session's user may read everything.
/// `Ok(false)` means that the group shares the user, so the replica checks the permissions itself.
fn is_vouched_for(terms: &Terms, login: &Login, checked: Removals) -> Result<bool, Reason> {
    let (user, is_logged_in): (&[u8], _) = match login {
        Login::Anonymous => (b"default", false),
        Login::Password { user, .. } | Login::Certificate(user) => (user, true),
    };
    let Some((trust, _)) = terms.local_users.iter().find(|(_, name)| name == user) else { return Ok(false) };
    let is_trusted = match trust {
        Trust::Nobody => false,
        Trust::LoggedIn => is_logged_in,
        Trust::Anybody => true,
    };
    if is_trusted && checked.on_primary == Some(terms.user_removals) { Ok(true) } else { Err(Reason::Users) }
}
