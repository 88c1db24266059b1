//! How far this server's time of day is from that of a majority of the voters (rule 60).
//!
//! A primary expires keys by its time of day, so a clock that is ahead deletes data, and one that is behind sets
//! deadlines that the next primary finds passed. No timer of the quorum reads that clock.

use crate::api::Now;
use crate::clocks::FreshTime;
use crate::quorum::formats::record::{Id, Voter};
use crate::quorum::timers::Timer;
use std::collections::BTreeMap;

/// A clock is wrong from this offset on. The alert `RekindleClockWrong` has the same limit.
const FAR_S: i64 = 5;
/// A clock is right again at this offset. Readings are whole seconds, so without the gap a verdict could flap.
const NEAR_S: i64 = 3;

/// This server's clock minus that of a voter.
#[derive(Clone, Copy, Debug)]
struct Reading {
    offset_s: i64,
    at_ms: FreshTime,
}

/// The comparison of this server's clock with those of the voters.
#[derive(Debug, Default)]
pub struct TimeOfDay {
    readings: BTreeMap<Id, Reading>,
    /// The last verdict, if there has been one since the start.
    offset_s: Option<i64>,
    disputed_s: i64,
}

impl TimeOfDay {
    /// By how many seconds the clock was ahead of a majority, when enough voters last answered. Negative if behind.
    pub fn offset_s(&self) -> i64 {
        self.offset_s.unwrap_or(0)
    }

    /// By how many seconds the clock is far ahead of another voter's, while too few answer to tell which is right.
    /// Otherwise 0.
    pub fn disputed_s(&self) -> i64 {
        self.disputed_s
    }

    /// Whether that dispute is with this voter.
    pub fn is_ahead_of(&self, id: Id) -> bool {
        self.disputed_s > 0 && self.readings.get(&id).is_some_and(|reading| reading.offset_s >= FAR_S)
    }

    /// Whether the first verdict may need this voter's time of day.
    pub fn awaits(&self, id: Id) -> bool {
        self.offset_s.is_none() && !self.readings.contains_key(&id)
    }

    pub fn is_wrong(&self) -> bool {
        self.offset_s().saturating_abs() >= FAR_S
    }

    /// A member has named its time of day, in the answer to a request that was sent at `sent_ms`.
    pub fn hear(&mut self, now: Now, sent_ms: FreshTime, id: Id, unix_s: i64) {
        // A late answer would look like a clock that is behind.
        if now.fresh() - sent_ms <= Timer::ClockAnswer.ms() {
            self.readings.insert(id, Reading { offset_s: now.unix_s.saturating_sub(unix_s), at_ms: now.fresh() });
        }
    }

    /// Judges the clock anew. Call this with each tick and each answer.
    pub fn judge(&mut self, now_ms: FreshTime, own_id: Id, voters: &[Voter]) {
        if voters.is_empty() {
            *self = Self::default();
            return;
        }

        self.readings.retain(|_, reading| now_ms - reading.at_ms < Timer::Hint.ms());
        self.readings.insert(own_id, Reading { offset_s: 0, at_ms: now_ms });
        let known = voters.iter().filter_map(|voter| self.readings.get(&voter.id));

        let offsets_s = Vec::from_iter(known.map(|reading| reading.offset_s));
        let lead_s = offsets_s.iter().copied().max().unwrap_or(0);
        let verdict = proven_offset(offsets_s, voters.len());

        // The verdict is needed most when the primary has just died, so it outlasts the readings.
        self.offset_s = verdict.or(self.offset_s);
        self.disputed_s = if verdict.is_none() && lead_s >= FAR_S { lead_s } else { 0 };
    }
}

/// The offset from a majority of so many voters, if the known offsets show it to be far or near.
fn proven_offset(mut known: Vec<i64>, voters: usize) -> Option<i64> {
    let majority = voters / 2 + 1;
    known.sort_unstable();

    // Whatever the missing voters would say, the median is between these two.
    let at_most = *known.get(majority - 1)?;
    let at_least = known[known.len() - majority];

    let is_far = at_least >= FAR_S || at_most <= -FAR_S;
    let is_near = at_least >= -NEAR_S && at_most <= NEAR_S;
    (is_far || is_near).then(|| 0.clamp(at_least, at_most))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_convicts_or_clears_a_clock() {
        for (known, voters, offset) in [
            (&[0, 7200, 7201][..], 3, Some(7200)),
            (&[0, -5, -6], 3, Some(-5)),
            (&[0, 0, -7200], 3, Some(0)),
            (&[0, 7200, -7200], 3, Some(0)),
            (&[0, 2, 3], 3, Some(2)),
            (&[0, 4, 4], 3, None),
            (&[0, 7200], 3, None),
            (&[0, 1], 3, Some(0)),
            (&[0], 3, None),
            (&[0], 1, Some(0)),
            (&[0, 60], 2, None),
            (&[0, 0, 60, 60], 5, None),
            (&[0, 0, 60, 60, 60], 5, Some(60)),
            (&[i64::MIN, i64::MIN], 3, Some(i64::MIN)),
        ] {
            assert_eq!(proven_offset(known.to_vec(), voters), offset, "{known:?} of {voters}");
        }
    }

    #[test]
    fn late_answers_convict_no_clock() {
        let voters = [1, 2, 3].map(|id| Voter { id: Id(id), address: ("db".into(), 1) });
        let now = Now { ms: 0, ns: 60_000_000_000, unix_s: 1010 };

        for (took_ms, is_wrong) in [(10_000, false), (10, true)] {
            let mut time = TimeOfDay::default();
            time.hear(now, now.fresh() + -took_ms, Id(2), 1000);
            time.hear(now, now.fresh() + -took_ms, Id(3), 1000);
            time.judge(now.fresh(), Id(1), &voters);
            assert_eq!(time.is_wrong(), is_wrong);
        }
    }
}
