//! When this sentinel may next stand for election as the leader of a primary's failover.
//!
//! A candidate that has lost, and has voted for nobody else, soon tries again in a new epoch, each time a little later.
//! Redis always waits for twice `failover-timeout`. This sentinel does so only after a vote for another, who may be
//! leading a failover now.

/// The longest wait after the first lost election. It doubles with each further one.
const RETRY_MS: u64 = 1000;

#[derive(Debug, Default)]
pub(super) struct Attempts {
    /// When the last attempt began, by this sentinel or by the one that got its vote.
    began_at: Option<u64>,
    not_before: u64,
    /// The moment that was drawn for this sentinel's candidacy.
    candidacy_at: Option<u64>,
    /// The last attempt found no replica that could be promoted.
    found_none: bool,
    /// The elections in a row that this sentinel has lost for want of votes.
    elections_lost: u32,
    /// The start of the attempt after which the delay was logged.
    delay_logged: Option<u64>,
}

impl Attempts {
    pub fn began_at(&self) -> Option<u64> {
        self.began_at
    }

    pub fn not_before(&self) -> u64 {
        self.not_before
    }

    pub fn found_none(&self) -> bool {
        self.found_none
    }

    /// The moment of the candidacy. `draw` is called only if there is none yet.
    pub fn candidacy_at(&mut self, draw: impl FnOnce() -> u64) -> u64 {
        *self.candidacy_at.get_or_insert_with(draw)
    }

    pub fn cancel_candidacy(&mut self) {
        self.candidacy_at = None;
    }

    /// This sentinel begins an attempt. If that fails, the next one comes `wait` after its start.
    pub fn begin(&mut self, now: u64, wait: u64) {
        self.candidacy_at = None;
        self.found_none = false;
        self.began_at = Some(now);
        self.not_before = now + wait;
    }

    /// This sentinel has voted for another, and leaves it at least `wait` for its failover.
    pub fn give_way(&mut self, now: u64, wait: u64) {
        self.found_none = false;
        self.began_at = Some(now);
        self.not_before = self.not_before.max(now + wait);
    }

    /// The longest wait that a lost election would now bring.
    pub fn longest_retry_ms(&self) -> u64 {
        RETRY_MS << self.elections_lost.min(16)
    }

    /// This sentinel has voted for itself, and has not found a majority.
    pub fn lose(&mut self, retry_at: u64) {
        self.candidacy_at = None;
        self.elections_lost += 1;
        self.not_before = retry_at;
    }

    /// The election has ended without this sentinel's vote for itself, so another one may lead.
    pub fn lose_to_other(&mut self) {
        self.candidacy_at = None;
        self.elections_lost = 0;
    }

    pub fn win(&mut self) {
        self.elections_lost = 0;
    }

    pub fn find_none(&mut self) {
        self.found_none = true;
    }

    /// An attempt has ended in a way that allows the next one at this moment.
    pub fn allow_at(&mut self, moment: u64) {
        self.not_before = moment;
    }

    /// Notes that an attempt is delayed. Returns whether that is news for the log, which it is once after each attempt.
    pub fn note_delay(&mut self) -> bool {
        core::mem::replace(&mut self.delay_logged, self.began_at) != self.began_at
    }

    /// The primary is another server now, or was reset. It may be failed over at once.
    pub fn reset(&mut self) {
        *self = Self { delay_logged: self.delay_logged, ..Self::default() };
    }
}
