//! Finds the handshakes whose trunks are silent, so that their sessions try a new trunk.
//!
//! A relay usually finds a dead trunk by comparing it with its contact, and a proxy by comparing it with its questions.
//! That works only after the first link, and only for a trunk that has had a heartbeat.

use crate::api::{Action, SessionId};
use crate::links::api::Carrier;
use crate::mutants::{Mutant, breaks};
use crate::session::Phase;
use crate::session::table::SessionTable;
use crate::wire::contact::BEAT_MS;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// The silence after which a first handshake is given up. A trunk gets a heartbeat at least each second. The time
/// doubles with each attempt, so that a slow link or a busy primary gets the time that it needs.
const PATIENCE_MS: i64 = 1500;
const DOUBLINGS_MAX: u32 = 3;

/// The timer of that search. It runs only while a session waits for a link.
#[derive(Debug, Default)]
pub struct Retries {
    due_ms: Option<i64>,
}

impl Retries {
    #[inline]
    pub fn wake_ms(&self) -> Option<i64> {
        self.due_ms
    }

    #[inline]
    pub fn is_due(&self, now_ms: i64) -> bool {
        self.due_ms.is_some_and(|due_ms| now_ms >= due_ms)
    }

    /// A handshake begins.
    pub fn note_handshake(&mut self, now_ms: i64) {
        self.due_ms.get_or_insert(now_ms + BEAT_MS);
    }

    /// Returns the sessions that are to give their handshakes up.
    pub fn check(
        &mut self,
        now_ms: i64,
        sessions: &mut SessionTable,
        carrier_of: &impl Fn(SessionId) -> Carrier,
        actions: &mut VecDeque<Action>,
    ) -> Vec<SessionId> {
        // After a stall of this relay the answers may be waiting unread, so the next check decides.
        let has_stalled = self.due_ms.is_some_and(|due_ms| now_ms - due_ms > BEAT_MS);
        self.due_ms = (!sessions.pending().is_empty()).then_some(now_ms + BEAT_MS);
        if has_stalled || breaks(Mutant::AwaitsDeadHandshake) {
            return Vec::new();
        }

        let mut silent = Vec::new();
        for id in repeatable(sessions).collect::<Vec<_>>() {
            let session = sessions.get_mut(id);
            let Phase::Opening { began_ms, .. } = *session.phase() else { continue };
            let heard_ms = match carrier_of(id) {
                Carrier::Trunk(heard_ms) => heard_ms.max(began_ms),
                Carrier::OpeningTrunk => began_ms,
                Carrier::Socket => continue,
            };

            if now_ms - heard_ms >= PATIENCE_MS << session.resume().silent_handshakes.min(DOUBLINGS_MAX) {
                session.count_silent_handshake();
                actions.push_back(Action::Bypass(id));
                silent.push(id);
            }
        }
        silent
    }
}

/// The sessions whose handshakes can begin again. That excludes a client that has left, since it may have sent a later
/// write elsewhere.
pub fn repeatable(sessions: &SessionTable) -> impl Iterator<Item = SessionId> {
    sessions.pending().iter().copied().filter(|id| {
        let session = sessions.get(*id);
        matches!(session.phase(), Phase::Opening { .. })
            && (session.resume().can_repeat_handshake() || session.resume().can_ask_for_replay())
            && !session.client().has_ended
    })
}
