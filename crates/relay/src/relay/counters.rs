//! What a relay counts, and what it tells the operator of its failures.

use crate::api::{Counts, Origin, Place, named};
use crate::wire::closure::Closure;
use alloc::format;
use alloc::string::String;
use base::HostPort;

/// The least time between two warnings.
const WARN_MS: i64 = 10_000;

#[derive(Debug, Default)]
pub struct Counters {
    pub counts: Counts,
    /// Why the last link has failed, unless one has worked since.
    failure: Option<String>,
    warned_ms: Option<i64>,
}

impl Counters {
    pub fn count_closure(&mut self, closure: Closure) {
        self.counts.closed[closure as usize] += 1;
    }

    /// A session has found no primary. One that has had a primary before also counts as closed.
    pub fn count_timeout(&mut self, origin: Origin) {
        self.counts.timed_out += 1;
        if origin == Origin::Moved {
            self.count_closure(Closure::Timeout);
        }
    }

    pub fn note_failure(&mut self, target: &HostPort, why: &str) {
        self.failure = Some(format!("{}: {}", named(target), base::text::as_line(why)));
    }

    pub fn note_success(&mut self) {
        self.failure = None;
    }

    /// Why a session has no link while the server is in this `place`. `opening` is the server that the session waits
    /// for.
    pub fn obstacle(&self, place: &Place, opening: Option<&HostPort>) -> String {
        if !matches!(place, Place::Via(_)) {
            return "this server does not serve, and follows no other".into();
        }

        let silence = || opening.map(|target| format!("{}: it does not answer", named(target)));
        self.failure.clone().or_else(silence).unwrap_or_default()
    }

    /// Whether it is time for another warning. If so, that counts as given.
    pub fn take_warning(&mut self, now_ms: i64) -> bool {
        let is_due = self.warned_ms.is_none_or(|then_ms| now_ms - then_ms >= WARN_MS);
        if is_due {
            self.warned_ms = Some(now_ms);
        }
        is_due
    }
}
