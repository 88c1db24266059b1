//! Subscribers and tracking clients, and slow scripts that tell them of their writes (rule 65).
//!
//! A message shows a version of the data as a reply does, so every later primary must have that version.

use super::check::Checker;
use super::faults::{Fault, FaultKind, Target};
use super::plan::{Plan, between, pick};
use super::store::Version;
use base::rng::Rng;

/// How the violation begins if a message leaves too early.
pub const HEARS_OF_LOST_WRITE: &str = "a client hears of a write that may not survive";
/// A `script-time-limit` that no script reaches, milliseconds.
pub const NO_TIME_LIMIT_MS: u64 = 1 << 40;

/// What a client hears of the writes of others, besides published messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// Every change of a key, as with keyspace notifications or `MONITOR`.
    Subscriber,
    /// The next change of each key that it has read.
    Tracker,
}

impl Plan {
    /// The same plan with two of its clients as listeners, and with scripts that are suspended when other faults strike.
    pub fn with_listeners(mut self) -> Self {
        let rng = &mut Rng::new(self.seed ^ 0x0115_7E45);
        self.listeners = vec![(1, Listener::Subscriber), (2, Listener::Tracker)];

        for _ in 0..between(rng, 1, 3) {
            let at = pick(rng, &self.faults).at.saturating_sub(pick(rng, &[20, 150, 400]));
            let ms = pick(rng, &[100, 300, 800, 2000]);
            let limit_ms = pick(rng, &[NO_TIME_LIMIT_MS, NO_TIME_LIMIT_MS, ms / 2]);

            let kind = FaultKind::EndlessScript(limit_ms);
            self.faults.push(Fault { at, waits_for: None, ms, target: Target::Primary, kind });
        }
        self
    }
}

impl Checker {
    /// A message leaves that tells of this version. `record` was the last one when the message was made.
    pub fn message_leaves(&mut self, server: usize, record: usize, shown: Version) {
        self.counts.messages += 1;

        let earlier = self.violations.len();
        self.reply_leaves(server, record, shown);
        for violation in &mut self.violations[earlier..] {
            violation.what = format!("{HEARS_OF_LOST_WRITE}: {}", violation.what);
        }
    }

    /// A message leaves whose script has not ended.
    pub fn message_leaves_script(&mut self, server: usize) {
        self.fail(format!("{HEARS_OF_LOST_WRITE}: server {server} has it only in a suspended script"));
    }
}
