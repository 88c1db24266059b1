//! What a proxy has to tell its primary, until one has confirmed it.

use crate::proxy::fences::Fences;
use crate::wire::closure::Closure;
use crate::wire::question::{Profile, Question};
use alloc::vec::Vec;
use base::HostPort;

type Closed = [u64; Closure::ALL.len()];

#[derive(Debug, Default)]
pub struct News {
    /// The links that the primary is to close.
    pub fences: Fences,
    /// The machines of the active site that the proxy cannot reach.
    pub unreachable: Vec<HostPort>,
    /// The proxy's [`Counts::closed`](crate::Counts::closed).
    pub closed: Closed,
    /// As much of that as primaries have confirmed.
    confirmed: Closed,
    /// The proxy's [`Counts::left_in_doubt`](crate::Counts::left_in_doubt), and as much of it as is confirmed.
    pub left_in_doubt: u64,
    confirmed_in_doubt: u64,
    /// How many clients the proxy has.
    pub clients: u32,
}

impl News {
    /// The next question for the primary.
    pub fn question(&self, now_ms: i64) -> Question {
        let untold = |count: u64, confirmed: u64| count.saturating_sub(confirmed).try_into().unwrap_or(u32::MAX);
        Question {
            fences: self.fences.due(now_ms),
            unreachable: self.unreachable.clone(),
            closed: core::array::from_fn(|at| untold(self.closed[at], self.confirmed[at])),
            left_in_doubt: untold(self.left_in_doubt, self.confirmed_in_doubt),
            profile: Profile { version: env!("CARGO_PKG_VERSION").into(), clients: self.clients },
        }
    }

    /// A machine has answered this question.
    pub fn confirm(&mut self, question: &Question) {
        self.fences.confirm(&question.fences);

        // A former primary and its successor may both have been told.
        for (at, count) in question.closed.into_iter().enumerate() {
            self.confirmed[at] = self.closed[at].min(self.confirmed[at] + u64::from(count));
        }
        self.confirmed_in_doubt = self.left_in_doubt.min(self.confirmed_in_doubt + u64::from(question.left_in_doubt));
    }
}
