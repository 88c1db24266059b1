//! Ends all sessions of a server that stops. `session/drain.rs` chooses the moment for each.

use crate::api::{Action, LinkId, SessionId, Settings};
use crate::session::Phase;
use crate::session::table::SessionTable;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// How often a stopping server looks at all sessions.
const SWEEP_MS: i64 = 20;

/// The end of all sessions of a relay.
#[derive(Debug, Default)]
pub struct Stop {
    /// Set while the server stops: when it has last looked at all sessions.
    swept_ms: Option<i64>,
}

impl Stop {
    #[inline]
    pub fn has_begun(&self) -> bool {
        self.swept_ms.is_some()
    }

    /// Lets the sessions whose time is over forward no further request. Returns those without a link, which are to be closed.
    pub fn sweep(
        &mut self,
        now_ms: i64,
        sessions: &mut SessionTable,
        settings: &Settings,
        actions: &mut VecDeque<Action>,
    ) -> Vec<SessionId> {
        let mut ended = Vec::new();
        if self.swept_ms.is_some_and(|then_ms| now_ms - then_ms < SWEEP_MS) {
            return ended;
        }
        self.swept_ms = Some(now_ms);

        for id in sessions.ids() {
            let Some(session) = sessions.find_mut(id) else { continue };
            let drain = session.begin_drain(now_ms, settings.grace_ms);
            let is_linked = matches!(session.phase(), Phase::Framed(_) | Phase::Plain);
            if !drain.is_over(now_ms, !is_linked && !session.client().requests.is_empty()) {
                continue;
            }

            if is_linked {
                session.stop_forwarding();
                actions.push_back(Action::Poll(LinkId::Session(id)));
            } else if !sessions.is_closing(id) {
                ended.push(id);
            }
        }
        ended
    }

    /// The sessions that end with the replies of the local reads that have just run. `actions` polls each of those.
    #[inline]
    pub fn answered_last(&self, now_ms: i64, sessions: &SessionTable, actions: &VecDeque<Action>) -> Vec<SessionId> {
        let mut ended = Vec::new();
        if !self.has_begun() {
            return ended;
        }

        for action in actions {
            if let Action::Poll(LinkId::Session(id)) = *action
                && sessions.has(id)
                && sessions.get(id).has_last_replies(now_ms)
            {
                ended.push(id);
            }
        }

        ended.sort_unstable();
        ended.dedup();
        ended
    }

    /// The server does not stop after all.
    pub fn cancel(&mut self, sessions: &mut SessionTable) {
        self.swept_ms = None;
        for session in sessions.slots_mut().iter_mut().flatten() {
            session.cancel_drain();
        }
    }
}
