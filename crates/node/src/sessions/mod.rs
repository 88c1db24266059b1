//! A primary's side of relayed sessions, as one state machine. The server and the simulator both drive it.
//!
//! | file | job |
//! |---|---|
//! | `server.rs` | what the other files ask of the engine |
//! | `carriers.rs` | which proxies are heard, by the sockets that carry their links |
//! | `liveness.rs` | the same for all relays: whose links wait, and whose close |
//! | `settling.rs` | when each link gets a later `SETTLED` |
//! | `backlogs.rs` | the logs that the next three files search |
//! | `watches.rs` | whether a session's watched keys are unchanged |
//! | `doubts.rs` | fencing a lost link, and answering from the receipts |
//! | `replays.rs` | the messages that a subscriber has missed |
//! | `admission.rs` | an introduction comes in, and an answer goes out |
//!
//! What must hold before the next request runs, such as the end of a link, goes through [`Engine`] at once. What is
//! sent or logged comes back as an [`Action`]. Comments cite the rules of `docs/developers/relay-protocol.md`.

mod admission;
mod backlogs;
mod carriers;
mod doubts;
mod liveness;
mod replays;
mod server;
mod settling;
mod watches;

pub use admission::{CLOSED_ON_PURPOSE, Response};
pub use server::{Bringer, Engine, LoginFailure, Options, Reader, Signs};

use admission::Admission;
use doubts::Receipts;
use liveness::{Liveness, Purpose, usable_tie};
use member::Member;
use relay::{HostPort, Introduction, LinkDoubt, Refusal, Resolution, RestoreError, SessionToken, State, Tag, Tie};
use replays::Replays;
use settling::Settling;
use std::collections::VecDeque;
use watches::MovedWatches;

/// What happens to a primary's sessions, besides a request that needs an answer.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// A round begins, and no input has been read.
    RoundBegins {
        /// When this server last sent its relays a busy notice.
        busy_ms: i64,
    },
    /// A round ends. All its replies are in their outputs, and the log is not trimmed yet.
    RoundEnds,
    /// The server with this run ID has sent a busy notice.
    Busy(&'a str),
    /// Rule 25: a proxy has given up the link with this tag.
    Fence(Tag),
}

/// What the driver does. `L` names a link, and `S` a socket.
#[derive(Debug, PartialEq, Eq)]
pub enum Action<L, S> {
    /// Send [`relay::BEAT`] over this contact link.
    Beat(L),
    /// Send a heartbeat over each trunk that this server has accepted.
    BeatTrunks,
    /// Send a heartbeat over this trunk of a proxy.
    BeatTrunk(S),
    /// Send a frame that says nothing new over this link of a proxy, which has a socket of its own.
    BeatLink(L),
    /// Rule 6: have this link settle this offset.
    Settle(L, u64),
    /// Reset this socket of a proxy, which has been silent for a minute. Its links end with it.
    Abandon(S),
    /// Tell the operator that a proxy has fallen silent, or is heard again.
    Hearing {
        /// The socket that carries its links.
        carrier: S,
        /// How many links that has.
        links: usize,
        /// The links wait from now on.
        is_unheard: bool,
    },
    /// Tell the operator that the contact with a relay has lapsed.
    Lapsed {
        /// The relay's ordinary port.
        relay: HostPort,
        /// The links of its sessions, which are closed.
        links: Vec<L>,
    },
}

/// Why a connection does not become a relay's contact link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoContact {
    /// The tie's term is over.
    Lapsed,
    /// This server ties no links of this caller.
    Untied,
}

/// The relayed sessions of a server that may be the primary. `L` names a link, and `S` a socket.
#[derive(Debug)]
pub struct Sessions<L, S> {
    run_id: String,
    liveness: Liveness<L, S>,
    receipts: Receipts,
    replays: Replays<L>,
    watches: MovedWatches,
    settling: Settling,
    settlements: VecDeque<Action<L, S>>,
}

impl<L: Copy, S: Copy + Ord> Sessions<L, S> {
    /// The sessions of the process with this run ID.
    pub fn new(run_id: String) -> Self {
        Self {
            run_id,
            liveness: Liveness::default(),
            receipts: Receipts::default(),
            replays: Replays::default(),
            watches: MovedWatches::default(),
            settling: Settling::default(),
            settlements: VecDeque::new(),
        }
    }

    /// Whether the server is in contact with a server that relays to it.
    #[inline]
    pub fn has_relays(&self) -> bool {
        self.liveness.has_contacts()
    }

    /// The addresses of those relays, which get the notices of a busy primary.
    pub fn relays(&self) -> impl Iterator<Item = &HostPort> {
        self.liveness.addresses()
    }

    /// When the next round is due.
    #[inline]
    pub fn wake_ms(&self) -> Option<i64> {
        self.liveness.wake_ms()
    }

    /// The memory that receipts, replays and watches hold beyond the member's log, in bytes.
    #[inline]
    pub fn memory_bytes(&self, member: &Member) -> usize {
        self.receipts.memory_bytes(member) + self.replays.memory_bytes() + self.watches.memory_bytes()
    }

    /// The next action. The driver takes all of them after [`Event::RoundEnds`].
    #[inline]
    pub fn poll(&mut self) -> Option<Action<L, S>> {
        self.settlements.pop_front().or_else(|| self.liveness.poll())
    }

    /// Handles an event.
    #[inline]
    pub fn handle(&mut self, now_ms: i64, event: Event, engine: &mut impl Engine<Link = L, Socket = S>) {
        match event {
            Event::RoundBegins { busy_ms } => self.liveness.begin_round(now_ms, busy_ms, engine),
            Event::RoundEnds => self.end_round(now_ms, engine),
            Event::Busy(run_id) => self.liveness.hear_busy(now_ms, run_id),
            Event::Fence(tag) => doubts::fence(tag, engine),
        }
    }

    #[inline]
    fn end_round(&mut self, now_ms: i64, engine: &mut impl Engine<Link = L, Socket = S>) {
        let member = engine.member();
        self.receipts.observe(now_ms, member, engine.options().timeout_ms);
        self.replays.observe(now_ms, self.receipts.inherited(), engine);
        self.replays.end_round();
        self.watches.observe(now_ms, member);

        // A suspended script has taken its client's output away, so nothing is settled meanwhile.
        if member.is_replica() || member.group().is_none() {
            self.settling.clear();
        } else if !engine.is_script_suspended() {
            self.settling.advance(now_ms, engine, &mut self.settlements);
        }

        self.liveness.end_round(now_ms, engine);
    }

    /// Answers the caller's introduction. After [`relay::Answer::Relaying`] the caller is the session's link.
    ///
    /// # Errors
    /// If a proxy's session has a wrong password.
    pub fn introduce(
        &mut self,
        now_ms: i64,
        introduction: Introduction,
        engine: &mut impl Engine<Link = L, Socket = S>,
    ) -> Result<Response, LoginFailure> {
        let Self { run_id, liveness, receipts, replays, watches, .. } = self;
        Admission { now_ms, run_id, liveness, receipts, replays, watches, engine }.answer(introduction)
    }

    /// Makes the caller the contact link of a relay, whose links the process with the run ID `primary` has tied.
    ///
    /// # Errors
    /// If the caller gets no contact.
    pub fn open_contact(
        &mut self,
        now_ms: i64,
        (tie, primary): (Tie, &[u8]),
        engine: &mut impl Engine<Link = L, Socket = S>,
    ) -> Result<(), NoContact> {
        // The process that had tied the links is gone, whatever the role of this one is.
        if primary != self.run_id.as_bytes() {
            return Err(NoContact::Lapsed);
        }

        let tie = usable_tie(tie, engine).ok_or(NoContact::Untied)?;
        self.liveness.admit(now_ms, &tie, engine).map_err(|_| NoContact::Lapsed)?;
        self.liveness.tie_caller(&tie, Purpose::Contact, engine);
        Ok(())
    }

    /// Makes the caller a session that this server itself has relayed.
    ///
    /// # Errors
    /// If the session does not fit this server.
    pub fn resume_own(
        &mut self,
        now_ms: i64,
        token: &SessionToken,
        engine: &mut impl Engine<Link = L, Socket = S>,
    ) -> Result<(), RestoreError> {
        let mut state = State::decode(&token.state).ok_or(RestoreError::Malformed)?;
        self.watches.judge(now_ms, &mut state, &mut self.receipts, engine);

        // This server has checked the client's certificate itself.
        admission::resume((state, token), None, Bringer::Server { may_vouch: true }, engine)
    }

    /// Resolves the doubt of a session that this server itself has relayed. The caller becomes the session's user.
    ///
    /// # Errors
    /// If the session cannot continue.
    pub fn resolve_own(
        &mut self,
        now_ms: i64,
        (token, doubt): (&SessionToken, &LinkDoubt),
        engine: &mut impl Engine<Link = L, Socket = S>,
    ) -> Result<Resolution, Refusal> {
        let state = State::decode(&token.state).ok_or(Refusal::Session)?;

        // This server has checked the client's certificate itself.
        engine.log_in(&state, Bringer::Server { may_vouch: true }).map_err(|_| Refusal::Session)?;
        self.receipts.resolve(now_ms, &state, doubt, engine).map_err(Refusal::Unproven)
    }
}
