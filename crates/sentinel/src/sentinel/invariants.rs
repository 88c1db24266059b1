//! What holds between two events, whatever servers, other sentinels, the file and the operator have said. Debug builds
//! check it.
//!
//! The current epoch is no bound for the epoch of a vote or a configuration: the file and hellos can name greater ones.

use crate::mutants;
use crate::sentinel::Sentinel;

/// Up to this many instances are checked after every event. More are checked less often, at the same cost per event.
const INSTANCES_PER_EVENT: usize = 8;

impl Sentinel {
    /// Checks all invariants.
    ///
    /// # Panics
    /// With the rule that is broken.
    pub fn check_invariants(&self) {
        let cx = &self.cx;
        cx.view.check_invariants();
        self.links.check_invariants(&cx.view);
        cx.agenda.check_invariants(&cx.view);
        assert!(cx.saving.saved_epoch() <= cx.epochs.current(), "the saved epoch never exceeds the current one");
        self.failovers.check_invariants(cx);
    }

    /// Checks as often as a debug build can afford.
    pub(super) fn check_invariants_after_event(&mut self) {
        // A planted fault is for the simulator's checkers to find.
        if mutants::is_any_broken() {
            return;
        }
        self.unchecked_events += 1;
        if self.unchecked_events * INSTANCES_PER_EVENT >= self.cx.view.instances().len() {
            self.unchecked_events = 0;
            self.check_invariants();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{Event, LogLevel, Millis, Setup};
    use crate::view::instance::InstanceId;
    use base::group_name::GroupName;

    const NOW: Millis = Millis { monotonic: 1, wall: 1 };

    /// A sound sentinel, and its primary, which has one replica.
    fn sentinel() -> (Sentinel, InstanceId) {
        let text = "sentinel monitor shop 192.0.2.1 6379 2\nsentinel known-replica shop 192.0.2.2 6379\n";
        let setup = Setup {
            config_text: text.into(),
            port: 26379,
            requirepass: None,
            group_name: GroupName::default(),
            log_level: LogLevel::Notice,
            seed: 1,
        };
        let sentinel = Sentinel::new(setup, NOW).unwrap();
        sentinel.check_invariants();
        let primary = sentinel.cx.view.named("shop").unwrap();
        (sentinel, primary)
    }

    #[test]
    #[should_panic(expected = "each instance is listed once")]
    fn an_unlisted_replica_is_noticed() {
        let (mut sentinel, primary) = sentinel();
        sentinel.cx.view.primary_mut(primary).replicas.clear();
        sentinel.check_invariants();
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "the saved epoch never exceeds the current one")]
    fn an_epoch_that_went_back_is_noticed_at_the_next_event() {
        let (mut sentinel, _) = sentinel();
        sentinel.cx.saving.loaded(1);
        sentinel.handle(NOW, Event::Tick);
    }
}
