//! Rule 48: keeps the buffers of all relayed sessions within the budget of the process's clients.
//!
//! | the sum is | what happens |
//! |---|---|
//! | above half of the budget | Each session gets smaller buffers, and keeps no long request for a failover. A round reads at most 1 MB. |
//! | above the budget | The largest sessions whose clients do not read are closed. |
//! | above one and a half budgets | So are others whose replies wait. After half a second, any session can be closed. |
//! | above two and a half budgets | Any session can be closed at once. |
//!
//! Before that, one round can read many megabytes of a fast sender, which leave again soon. So the others get more time and more room.

use super::Relay;
use super::limits::Breach;
use crate::dispatch::Context;
use crate::dispatch::budget::{Holder, choose_victims};
use crate::io::{Conn, Connections};
use relay::SessionId;

/// How often the sessions are measured at least, milliseconds.
const MEASURE_EVERY_MS: i64 = 100;
/// They are measured sooner when the budget, divided by this, has arrived since.
const ARRIVAL_DIVISOR: usize = 8;
/// A client counts as stalled after it has neither read its replies nor sent anything for this long, milliseconds.
const STALL_MS: i64 = 1000;
/// For so long the sum may be above one and a half budgets before sessions are closed whose replies do not wait, milliseconds.
const PATIENCE_MS: i64 = 500;

/// What the relay knows of one session's buffers.
struct Measure {
    id: SessionId,
    waiting_bytes: usize,
    /// For how long a send to its client has been under way, while that client has sent nothing.
    unread_ms: i64,
    /// `CLIENT NO-EVICT`.
    is_protected: bool,
}

/// What the relay does after it has measured its sessions.
struct Verdict {
    is_short_of_memory: bool,
    victims: Vec<SessionId>,
}

/// When the sessions are measured, and the last result.
#[derive(Debug, Default)]
pub struct Budget {
    next_measure_ms: i64,
    arrived_bytes: usize,
    limit: usize,
    waiting_bytes: usize,
    is_short_of_memory: bool,
    above_ceiling_since_ms: Option<i64>,
}

impl Budget {
    /// So many bytes have arrived from a client or a primary.
    #[inline]
    pub fn note_arrival(&mut self, bytes: usize) {
        self.arrived_bytes += bytes;
    }

    /// Whether the sessions are to be measured now.
    #[inline]
    pub fn is_due(&self, now_ms: i64) -> bool {
        now_ms >= self.next_measure_ms || self.arrived_bytes > self.limit / ARRIVAL_DIVISOR
    }

    /// The next round measures the sessions.
    pub fn hasten(&mut self) {
        self.next_measure_ms = 0;
    }

    /// The bytes that waited for all sessions at the last measurement.
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Judges the sessions, which together may hold `limit` bytes.
    fn judge(&mut self, now_ms: i64, sessions: &[Measure], limit: usize) -> Verdict {
        let sum = sessions.iter().map(|session| session.waiting_bytes).sum();
        // The shortage lasts until the sum is well below its threshold, so that the sessions do not change their buffers all the time.
        let is_short_of_memory = sum > if self.is_short_of_memory { limit / 4 } else { limit / 2 };
        let has_slowed_down = self.is_short_of_memory;
        let ceiling = limit.saturating_add(limit / 2);
        let above_ceiling_since_ms = (sum > ceiling).then(|| self.above_ceiling_since_ms.unwrap_or(now_ms));
        *self = Self {
            next_measure_ms: now_ms + MEASURE_EVERY_MS,
            arrived_bytes: 0,
            limit,
            waiting_bytes: sum,
            is_short_of_memory,
            above_ceiling_since_ms,
        };
        if sum <= limit || !has_slowed_down {
            return Verdict { is_short_of_memory, victims: Vec::new() };
        }

        let has_lost_patience = above_ceiling_since_ms.is_some_and(|since_ms| now_ms - since_ms >= PATIENCE_MS);
        let spares_none = has_lost_patience || sum > ceiling.saturating_add(limit);
        let holders = sessions.iter().filter(|session| session.waiting_bytes > 0).map(|session| Holder {
            key: session.id,
            bytes: session.waiting_bytes,
            is_stalled: session.unread_ms >= STALL_MS,
            unread_ms: Some(session.unread_ms),
            is_spared: session.is_protected || session.unread_ms == 0 && !spares_none,
        });
        let victims = choose_victims(holders.collect(), sum, limit, sum > ceiling);
        Verdict { is_short_of_memory, victims: victims.iter().map(|victim| victim.key).collect() }
    }
}

impl Relay {
    /// Slows the sessions down, or closes some, if they hold too much together.
    pub(super) fn keep_budget(&mut self, cx: &mut Context) {
        let now_ms = cx.engine.core.steady_ms();
        let measures: Vec<Measure> = self.session_ids().map(|id| self.measure(now_ms, cx.connections, id)).collect();

        // A replica's own clients have the same budget. Neither kind can take all of it from the other.
        let shared = cx.engine.clients().budget();
        let limit = shared.limit() - shared.sum().bytes(0).min(shared.limit() / 2);
        let Verdict { is_short_of_memory, victims } = self.budget.judge(now_ms, &measures, limit);
        for id in victims {
            self.close_for(cx, id, Breach::Budget);
        }
        cx.connections.net_mut().receive_sparingly(is_short_of_memory);
        if is_short_of_memory {
            self.drop_spare_buffers(cx.connections);
        }
        if self.core.sessions_mut().set_short_of_memory(is_short_of_memory) {
            for measure in &measures {
                self.poll_session(cx, measure.id);
            }
        }
    }

    fn drop_spare_buffers(&self, connections: &mut Connections) {
        for conn in self.session_ids().flat_map(|id| [Some(self.sockets(id).client), self.links.conn(id)]).flatten() {
            if let Some(conn) = connections.get_mut(conn) {
                conn.take_spare();
            }
        }
    }

    fn measure(&self, now_ms: i64, connections: &Connections, id: SessionId) -> Measure {
        let usage = self.core.sessions().usage(id);
        let sockets = self.sockets(id);
        let is_sending = sockets.is_sending(connections);
        let to_primary = self.links.conn(id).and_then(|link| connections.get(link)).map_or(0, Conn::sending_len);

        Measure {
            id,
            waiting_bytes: usage.waiting_bytes + sockets.outflow.own_bytes(is_sending) + to_primary,
            unread_ms: if is_sending { now_ms - sockets.sent_ms.max(sockets.progress_ms) } else { 0 },
            is_protected: usage.is_protected,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The victims of a measurement after `after_ms` of sessions with these bytes and times, under a budget of 1,000 bytes.
    fn victims(after_ms: i64, sessions: &[(usize, i64)]) -> Vec<SessionId> {
        let measure = |(id, &(waiting_bytes, unread_ms))| Measure { id, waiting_bytes, unread_ms, is_protected: false };
        let sessions: Vec<Measure> = sessions.iter().enumerate().map(measure).collect();

        let mut budget = Budget::default();
        assert!(budget.judge(0, &sessions, 1000).victims.is_empty(), "the sessions are slowed down first");
        budget.judge(after_ms, &sessions, 1000).victims
    }

    #[test]
    fn stalled_sessions_go_first_and_a_modest_one_never() {
        assert!(victims(100, &[(900, 5000), (10, 5000)]).is_empty());
        assert_eq!(victims(100, &[(500, 0), (400, 5000), (300, 5000), (10, 5000)]), [1, 2]);
        assert!(victims(100, &[(700, 10), (700, 10)]).is_empty());
        assert_eq!(victims(100, &[(900, 0), (800, 10), (10, 5000)]), [1]);
    }

    #[test]
    fn a_session_that_is_not_stalled_goes_only_after_a_while_or_far_above_the_budget() {
        assert!(victims(100, &[(900, 0), (800, 0)]).is_empty());
        assert_eq!(victims(500, &[(900, 0), (800, 0)]), [0]);
        assert_eq!(victims(0, &[(1800, 0), (800, 0)]), [0]);
    }
}
