//! What the beginning and the end of a pause change in the engine.

use super::{Conditions, Core};
use crate::clients::action::Action;
use crate::clients::pause::Holder;

impl Core {
    /// Holds commands back until `until_ms`: all, or those that may write. Expiry and eviction write, and wait too.
    pub fn pause_begin(&mut self, holder: Holder, until_ms: i64, writes_only: bool) {
        self.pause.begin(holder, until_ms, writes_only);
        self.pause_changed();
    }

    /// Ends what one holder holds back.
    pub fn pause_end(&mut self, holder: Holder) {
        self.pause.end(holder);
        // That holder also postpones reads, which another one's pause of writes does not.
        if holder == Holder::Waking {
            self.clients.actions.push_back(Action::ResumePostponed);
        }
        self.pause_changed();
    }

    /// A pause has begun or ended, maybe because its time is up: the commands that it postponed resume.
    pub fn pause_changed(&mut self) {
        if self.pause.lifted(self.clock.steady_ms) {
            // What still has to wait is postponed again.
            self.clients.actions.push_back(Action::ResumePostponed);
        }
        self.conditions.set(Conditions::PAUSED, self.pause.holds_writes(self.clock.steady_ms));
        self.freeze_while_paused();
    }

    /// Keeps expired keys only while no write can run: a write that skips such a key does something else on a replica, which still sees it.
    /// A transaction or script that began before the pause may keep writing.
    pub(crate) fn freeze_while_paused(&mut self) {
        let may_still_write = !self.store.frozen && self.store.propagation.is_in_transaction();
        let is_closed = self.pause.holds_writes(self.clock.steady_ms)
            || self.conditions.any(Conditions::NO_STORAGE)
            || self.holds_events();
        self.store.frozen = is_closed && !may_still_write;
    }
}
