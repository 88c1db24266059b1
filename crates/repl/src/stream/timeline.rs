//! Records when each part of the stream was written, so that a replica's lag can be given in milliseconds without
//! changing the protocol.
//!
//! ```text
//!   written at   100 ms      101 ms      105 ms
//!   up to        offset 40   offset 90   offset 300        who has acknowledged 60 lacks what was written at 101 ms
//! ```
//! There is at most one mark for each millisecond in which something was written. When there are too many marks, every
//! second mark is dropped, and new marks are made half as often. So a long lag is accurate to about a thousandth of its
//! length.

use alloc::collections::VecDeque;

/// The most marks that are kept.
const MARKS_MAX: usize = 4096;

/// The times at which the parts of the stream were written.
#[derive(Debug)]
pub struct Timeline {
    /// Each mark's time, and the offset that the stream reached before the next mark.
    marks: VecDeque<(i64, u64)>,
    /// The minimum time between two marks, milliseconds.
    step_ms: i64,
}

impl Default for Timeline {
    fn default() -> Self {
        Self { marks: VecDeque::new(), step_ms: 1 }
    }
}

impl Timeline {
    /// Records that the replication stream has reached the offset `end` at this time.
    #[inline]
    pub fn mark(&mut self, now_ms: i64, end: u64) {
        match self.marks.back_mut() {
            Some((_, last)) if *last == end => {}
            Some((at_ms, last)) if now_ms - *at_ms < self.step_ms => *last = end,
            Some(_) | None => self.push(now_ms, end),
        }
    }

    fn push(&mut self, now_ms: i64, end: u64) {
        if self.marks.len() == MARKS_MAX {
            // Merge each pair of marks into the earlier time and the later end, so that no lag looks shorter than it
            // is.
            let pairs = core::mem::take(&mut self.marks).into_iter().collect::<alloc::vec::Vec<_>>();
            self.marks = pairs.chunks(2).map(|pair| (pair[0].0, pair[pair.len() - 1].1)).collect();
            self.step_ms *= 2;
        }
        self.marks.push_back((now_ms, end));
    }

    /// How long ago the first byte after `offset` was written, milliseconds; 0 if there is none.
    pub fn age_ms(&self, now_ms: i64, offset: u64) -> i64 {
        let next = self.marks.partition_point(|(_, end)| *end <= offset);
        self.marks.get(next).map_or(0, |(at_ms, _)| (now_ms - at_ms).max(0))
    }

    /// Drops the marks up to `offset`, which all readers have.
    pub fn forget(&mut self, offset: u64) {
        while self.marks.front().is_some_and(|(_, end)| *end <= offset) && self.marks.len() > 1 {
            self.marks.pop_front();
        }
        if self.marks.len() < MARKS_MAX / 4 {
            self.step_ms = (self.step_ms / 2).max(1);
        }
    }

    /// Drops all marks, because another history begins.
    pub fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_of_what_is_missing_is_that_of_its_first_byte() {
        let mut timeline = Timeline::default();
        for (now_ms, end) in [(100, 30), (100, 40), (101, 90), (105, 300), (109, 300)] {
            timeline.mark(now_ms, end);
        }
        for (offset, expected) in [(0, 10), (39, 10), (40, 9), (89, 9), (90, 5), (299, 5), (300, 0), (400, 0)] {
            assert_eq!(timeline.age_ms(110, offset), expected, "{offset}");
        }
        timeline.forget(90);
        assert_eq!((timeline.marks.len(), timeline.age_ms(110, 90)), (1, 5));
    }

    #[test]
    fn a_long_lag_takes_no_more_memory() {
        let mut timeline = Timeline::default();
        for ms in 0..1_000_000 {
            timeline.mark(ms, ms as u64 + 1);
        }
        assert!(timeline.marks.len() <= MARKS_MAX);
        let age_ms = timeline.age_ms(1_000_000, 900_000);
        assert!((100_000..100_600).contains(&age_ms), "{age_ms}");
    }
}
