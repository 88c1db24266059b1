//! Commands that are put off for a while: all of them, or only those that may write.
//!
//! Five hold commands back, each on its own account: `CLIENT PAUSE`, a shutdown that waits for its
//! replicas, a failover, a replica that is too slow, and a sentinel that replaces us. One of them ending does not end the others' pause.

use crate::engine::{Action, Conditions, Engine};

/// Who holds commands back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Holder {
    /// `CLIENT PAUSE`.
    Client = 0,
    /// A shutdown that waits for replicas.
    Shutdown = 1,
    /// A failover.
    Failover = 2,
    /// A replica that is about to be cut off for being too far behind.
    SlowReplica = 3,
    /// `CLIENT PAUSE` of a sentinel, which makes a primary of a replica.
    Sentinel = 4,
}

/// Until when one holder holds what back, milliseconds on the steady clock.
#[derive(Debug, Default, Clone, Copy)]
struct Hold {
    all_until_ms: i64,
    writes_until_ms: i64,
}

/// The pauses that are in force, if any.
#[derive(Debug, Default, Clone, Copy)]
pub struct Pause {
    holds: [Hold; 5],
    /// What was held back when [`Pause::lifted`] was last asked: nothing, writes, or everything.
    level: u8,
}

impl Pause {
    /// Holds commands back until `until_ms`; a holder's pause never gets shorter by a later one of its kind.
    pub fn begin(&mut self, holder: Holder, until_ms: i64, writes_only: bool) {
        let hold = &mut self.holds[holder as usize];
        let slot = if writes_only { &mut hold.writes_until_ms } else { &mut hold.all_until_ms };
        *slot = (*slot).max(until_ms);
    }

    /// Ends what one holder holds back.
    pub fn end(&mut self, holder: Holder) {
        self.holds[holder as usize] = Hold::default();
    }

    /// Whether a command must wait.
    pub fn holds(&self, now_ms: i64, may_write: bool) -> bool {
        self.holds.iter().any(|h| now_ms < h.all_until_ms || (may_write && now_ms < h.writes_until_ms))
    }

    /// Whether this holder holds anything back.
    pub fn is_held_by(&self, holder: Holder, now_ms: i64) -> bool {
        let hold = &self.holds[holder as usize];
        now_ms < hold.all_until_ms || now_ms < hold.writes_until_ms
    }

    /// Whether less is held back than when this was last asked.
    pub fn lifted(&mut self, now_ms: i64) -> bool {
        let level = u8::from(self.holds(now_ms, false)) + u8::from(self.holds(now_ms, true));
        level < std::mem::replace(&mut self.level, level)
    }

    /// Whether expiry and eviction, which write, must wait too.
    pub fn holds_writes(&self, now_ms: i64) -> bool {
        self.holds(now_ms, true)
    }
}

impl Engine {
    /// Holds commands back until `until_ms`: all, or those that may write. Expiry and eviction write, and wait too.
    pub fn pause_begin(&mut self, holder: Holder, until_ms: i64, writes_only: bool) {
        self.pause.begin(holder, until_ms, writes_only);
        self.pause_changed();
    }

    /// Ends what one holder holds back.
    pub fn pause_end(&mut self, holder: Holder) {
        self.pause.end(holder);
        self.pause_changed();
    }

    /// A pause has begun or ended, maybe because its time is up: the commands that it postponed resume.
    pub fn pause_changed(&mut self) {
        if self.pause.lifted(self.steady_ms) {
            // What still has to wait is postponed again.
            self.actions.push_back(Action::ResumePostponed);
        }
        self.conditions.set(Conditions::PAUSED, self.pause.holds_writes(self.steady_ms));
        self.freeze_while_paused();
    }

    /// Keeps expired keys only while no write can run: a write that skips such a key does something else on a replica, which still sees it.
    /// A transaction or script that began before the pause may keep writing.
    pub(crate) fn freeze_while_paused(&mut self) {
        let may_still_write = !self.store.frozen && self.propagation.is_in_transaction();
        self.store.frozen = self.pause.holds_writes(self.steady_ms) && !may_still_write;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_holder_ends_only_its_own_pause() {
        let mut pause = Pause::default();
        pause.begin(Holder::Client, 100, false);
        pause.begin(Holder::Failover, 300, true);
        assert!(pause.holds(50, false) && pause.holds(50, true));
        assert!(!pause.holds(150, false) && pause.holds(150, true));
        pause.end(Holder::Client);
        assert!(!pause.holds(50, false) && pause.holds(50, true));
        assert!(!pause.lifted(50));
        pause.end(Holder::Failover);
        assert!(!pause.holds_writes(50) && pause.lifted(50) && !pause.lifted(50));
    }

    #[test]
    fn a_shorter_pause_does_not_shorten_one_of_its_kind() {
        let mut pause = Pause::default();
        pause.begin(Holder::Client, 100, true);
        pause.begin(Holder::Client, 50, true);
        assert!(pause.holds_writes(99) && !pause.holds_writes(100));
    }
}
