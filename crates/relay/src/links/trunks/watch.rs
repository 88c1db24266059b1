//! Finds a trunk that has died alone, as when a firewall has dropped its flow.
//!
//! The primary sends a heartbeat over each trunk whenever it sends one over the contact link. So the measure of a trunk's
//! silence is the time that the contact's heartbeats cover: a slow command on either server adds little to that.

use crate::links::trunks::Load;

/// A trunk is dead after it has missed the heartbeats of this time.
const MISSED_MS_MAX: i64 = 4000;
/// The most time that one heartbeat covers. That is two periods of the heartbeats.
const COVERED_MS_MAX: i64 = 500;
/// Heartbeats that arrive closer together have waited somewhere, and count as one.
const APART_MS: i64 = 200;

/// What a dead trunk has left behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remains {
    /// The primary may still have links of the trunk, also those that the relay has closed.
    Links,
    /// The trunk is unused, and was silent before the contact link began. It may lead to an earlier process.
    Nothing,
}

/// The silence of one open trunk.
#[derive(Clone, Copy, Debug, Default)]
pub struct Watch {
    received_bytes: u64,
    missed_ms: i64,
    counted_ms: i64,
    /// The trunk has brought bytes or carried a link since the watch began.
    was_in_use: bool,
}

impl Watch {
    /// Begins again, for a new contact link.
    pub fn restart(&mut self, load: Load) {
        *self = Self { received_bytes: load.received_bytes, ..Self::default() };
    }

    /// The contact link has brought a heartbeat. Returns what remains of the trunk if that is dead.
    pub fn compare(&mut self, now_ms: i64, load: Load) -> Option<Remains> {
        if load.received_bytes > self.received_bytes || !load.has_heartbeats {
            *self = Self { received_bytes: load.received_bytes, missed_ms: 0, counted_ms: now_ms, was_in_use: true };
            return None;
        }

        self.was_in_use |= load.channels > 0;
        let apart_ms = now_ms - self.counted_ms;
        if apart_ms >= APART_MS {
            self.counted_ms = now_ms;
            self.missed_ms += apart_ms.min(COVERED_MS_MAX);
        }

        if self.missed_ms < MISSED_MS_MAX {
            None
        } else if self.was_in_use {
            Some(Remains::Links)
        } else {
            Some(Remains::Nothing)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOAD: Load = Load { channels: 0, has_room: true, received_bytes: 11, has_heartbeats: true };

    fn after_heartbeats(mut watch: Watch, apart_ms: i64, load: Load) -> Option<Remains> {
        (1..=20).find_map(|number| watch.compare(number * apart_ms, load))
    }

    #[test]
    fn only_a_trunk_that_owes_heartbeats_dies_and_only_over_time() {
        assert_eq!(after_heartbeats(Watch::default(), 250, LOAD), Some(Remains::Links));
        assert_eq!(after_heartbeats(Watch::default(), 1, LOAD), None);
        assert_eq!(after_heartbeats(Watch::default(), 250, Load { has_heartbeats: false, ..LOAD }), None);
    }

    #[test]
    fn a_trunk_dies_after_four_seconds_of_heartbeats_at_any_period_but_not_after_a_few_stalls() {
        for (apart_ms, dead_ms) in [(25, 4000), (250, 4000), (500, 4000), (3000, 24_000)] {
            let mut watch = Watch::default();
            watch.compare(0, LOAD);

            let mut times = (1..).map(|number| number * apart_ms);
            assert_eq!(times.find(|now_ms| watch.compare(*now_ms, LOAD).is_some()), Some(dead_ms));
        }
    }

    #[test]
    fn an_unused_trunk_to_an_earlier_process_ends_no_contact() {
        let mut watch = Watch::default();
        watch.restart(LOAD);

        assert_eq!(after_heartbeats(watch, 250, LOAD), Some(Remains::Nothing));
        assert_eq!(after_heartbeats(watch, 250, Load { channels: 1, ..LOAD }), Some(Remains::Links));
    }
}
