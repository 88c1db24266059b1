//! The sessions of a relay by their IDs, and the deadlines of those that wait.

use crate::api::{SessionId, Usage};
use crate::session::script_texts::ScriptTexts;
use crate::session::{Phase, Session};
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::HostPort;
use core::ops::Range;

/// The sessions of a [`Relay`](crate::Relay). The driver moves their bytes here, which changes no session's phase.
#[derive(Debug, Default)]
pub struct SessionTable {
    slots: Vec<Option<Box<Session>>>,
    /// The sessions that have a deadline.
    pending: BTreeSet<SessionId>,
    /// No deadline expires and no connection attempt is due before this time.
    wake_ms: Option<i64>,
    is_short_of_memory: bool,
}

impl SessionTable {
    /// Takes the session's replies, in exchange for an empty buffer.
    #[inline]
    pub fn take_replies(&mut self, id: SessionId, spare: Vec<u8>) -> Vec<u8> {
        core::mem::replace(&mut self.get_mut(id).client.replies, spare)
    }

    /// Whether there are replies to take.
    #[inline]
    pub fn has_replies(&self, id: SessionId) -> bool {
        !self.get(id).client.replies.is_empty()
    }

    /// Whether there are requests to take.
    #[inline]
    pub fn has_requests(&self, id: SessionId) -> bool {
        self.get(id).has_requests()
    }

    /// Appends what is to be sent over the session's link. From then on those requests may have run.
    #[inline]
    pub fn take_requests(&mut self, id: SessionId, out: &mut Vec<u8>) {
        self.get_mut(id).forward(out);
    }

    /// Whether to read the client, and whether to read the link.
    #[inline]
    pub fn wants_input(&self, id: SessionId) -> (bool, bool) {
        let session = self.get(id);
        (!session.client.is_ahead(), !session.client.is_behind())
    }

    /// Rule 48: says whether the buffers of all sessions together are near their limit. Returns whether that is news. The
    /// driver must then poll each session.
    pub fn set_short_of_memory(&mut self, is_short: bool) -> bool {
        if core::mem::replace(&mut self.is_short_of_memory, is_short) == is_short {
            return false;
        }

        for session in self.slots.iter_mut().flatten() {
            session.set_short_of_memory(is_short);
        }
        true
    }

    /// Whether to shut down the sending side of the link, so that the primary sees the client's end of input.
    #[inline]
    pub fn is_drained(&self, id: SessionId) -> bool {
        self.get(id).is_drained()
    }

    /// Whether the client has sent bytes that no link has taken yet.
    pub fn holds_requests(&self, id: SessionId) -> bool {
        self.get(id).client.requests.unforwarded_len() > 0
    }

    /// Whether the client is to be closed when its replies have left.
    #[inline]
    pub fn is_closing(&self, id: SessionId) -> bool {
        matches!(self.get(id).phase, Phase::Closing)
    }

    /// See [`Usage`].
    pub fn usage(&self, id: SessionId) -> Usage {
        self.get(id).usage()
    }

    /// Whether the relay holds this session.
    #[inline]
    pub fn has(&self, id: SessionId) -> bool {
        self.slots.get(id).is_some_and(Option::is_some)
    }

    #[inline]
    pub(crate) fn get(&self, id: SessionId) -> &Session {
        self.slots[id].as_ref().expect("the session is there")
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: SessionId) -> &mut Session {
        self.slots[id].as_mut().expect("the session is there")
    }

    pub(crate) fn find_mut(&mut self, id: SessionId) -> Option<&mut Session> {
        self.slots.get_mut(id)?.as_deref_mut()
    }

    /// All IDs that may be in use.
    pub(crate) fn ids(&self) -> Range<SessionId> {
        0..self.slots.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Session> {
        self.slots.iter().flatten().map(Box::as_ref)
    }

    #[inline]
    pub(crate) fn slots_mut(&mut self) -> &mut [Option<Box<Session>>] {
        &mut self.slots
    }

    pub(crate) fn insert(&mut self, id: SessionId, mut session: Session) {
        if self.slots.len() <= id {
            self.slots.resize_with(id + 1, || None);
        }

        assert!(!self.has(id), "the id is free");
        session.set_short_of_memory(self.is_short_of_memory);
        self.slots[id] = Some(Box::new(session));
    }

    pub(crate) fn remove(&mut self, id: SessionId) -> Box<Session> {
        self.slots[id].take().expect("the session is there")
    }

    // Deadlines.

    #[inline]
    pub(crate) fn wake_ms(&self) -> Option<i64> {
        self.wake_ms
    }

    pub(crate) fn wake_by(&mut self, at_ms: i64) {
        self.wake_ms = Some(self.wake_ms.map_or(at_ms, |known_ms| known_ms.min(at_ms)));
    }

    /// A session's deadline has begun, changed or ended.
    pub(crate) fn note_deadline(&mut self, id: SessionId) {
        match self.get(id).deadline_ms() {
            Some(deadline_ms) => {
                self.pending.insert(id);
                self.wake_by(deadline_ms);
            }
            None => _ = self.pending.remove(&id),
        }
    }

    /// The sessions that have a deadline.
    #[inline]
    pub(crate) fn pending(&self) -> &BTreeSet<SessionId> {
        &self.pending
    }

    /// The server that some session's handshake is waiting for.
    pub(crate) fn opening_target(&self) -> Option<&HostPort> {
        self.pending().iter().find_map(|id| match &self.get(*id).phase {
            Phase::Opening { target, .. } => Some(target),
            Phase::Fresh | Phase::Waiting(_) | Phase::Framed(_) | Phase::Plain | Phase::Closing => None,
        })
    }

    /// Returns the pending sessions. The caller names the next time to wake for each one that still waits.
    pub(crate) fn begin_tick(&mut self) -> BTreeSet<SessionId> {
        self.wake_ms = None;
        self.pending.clone()
    }

    /// How many sessions wait for a primary.
    pub(crate) fn waiting(&self) -> usize {
        self.pending.iter().filter(|id| !matches!(self.get(**id).phase, Phase::Framed(_))).count()
    }

    pub(crate) fn check_invariants(&self, counted: usize, texts: &ScriptTexts) {
        assert_eq!(self.iter().count(), counted, "each session is counted");

        let scripts: usize = self.iter().map(|session| session.resume.token.scripts.len()).sum();
        assert_eq!(texts.uses(), scripts, "a text is kept for as long as a session has its script");
        assert!(self.pending.iter().all(|id| self.has(*id)), "each pending session exists");

        for (id, session) in self.slots.iter().enumerate() {
            let Some(session) = session else { continue };
            session.check_invariants();

            let deadline_ms = session.deadline_ms();
            assert_eq!(self.pending.contains(&id), deadline_ms.is_some(), "the sessions with a deadline are pending");
            if let Some(deadline_ms) = deadline_ms {
                assert!(self.wake_ms.is_some_and(|at_ms| at_ms <= deadline_ms), "the relay wakes by each deadline");
            }
        }
    }
}
