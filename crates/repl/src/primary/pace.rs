//! Decides when the kernel flushes the stream to the replicas.
//!
//! Writes go to the kernel with the batch that made them, before that batch is answered, so killing the process cannot
//! take them back. But a flush costs the primary as much as ten small writes, for the pass through the network stack
//! and for waking the replica.
//!
//! At a low write rate each batch is flushed at once, so replicas lag by one hop. At a high rate the kernel holds back
//! bytes that do not fill a segment (`MSG_MORE`), until the first batch after a fraction of a millisecond. The queues
//! at such a load hide the extra lag, and each write gets cheaper. A timer is needed only if no batch follows: waking
//! for every flush would cost more than it saves.
//!
//! ```text
//!   batches  ▪  ▪   ▪      ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪ ▪
//!   leave    ▲  ▲   ▲      ▲     ▲     ▲     ▲     ▲         ▲
//!            few: at once   many: after HOLD, with a batch   after ALONE, if none follows
//! ```

/// How long bytes may be held back at a high write rate if another batch follows, nanoseconds.
const HOLD_NS: u64 = 300_000;
/// How long bytes may be held back at a high write rate if no batch follows, nanoseconds.
const ALONE_NS: u64 = 2_000_000;
/// The write rate that counts as high, bytes per second.
const HIGH_RATE_BYTES_PER_S: u64 = 6 << 20;
/// The window over which the write rate is measured, nanoseconds.
const WINDOW_NS: u64 = 10_000_000;

/// When the stream to replicas is flushed, and when it is held back to fill a packet.
#[derive(Debug, Default)]
pub struct Pace {
    /// When the current window began, and the log's end at that time.
    window: (u64, u64),
    is_high_rate: bool,
    /// When the stream was last flushed, and the log's end at that time.
    pushed: (u64, u64),
    /// The time by which the held bytes must be flushed, if any are held.
    held_until: Option<u64>,
}

impl Pace {
    /// Whether the log up to `end` should be flushed now. If not, the kernel holds the bytes back until
    /// [`Pace::held_ns`] has passed.
    pub fn poll_flush(&mut self, now_ns: u64, end: u64) -> bool {
        let passed = now_ns.saturating_sub(self.window.0);
        if passed >= WINDOW_NS {
            let rate = end.saturating_sub(self.window.1).saturating_mul(1_000_000_000) / passed;
            self.is_high_rate = rate >= HIGH_RATE_BYTES_PER_S;
            self.window = (now_ns, end);
        }
        if end == self.pushed.1 {
            // Nothing is new. A lagging replica gets the stream as fast as it reads. This does not count as a flush, so
            // the next write is not delayed.
            self.held_until = None;
            return true;
        }
        let due = self.pushed.0 + HOLD_NS;
        if self.is_high_rate && now_ns < due {
            self.held_until = Some(self.pushed.0 + ALONE_NS);
            return false;
        }
        self.pushed = (now_ns, end);
        self.held_until = None;
        true
    }

    /// Cancels the pending flush, because nothing is held back.
    pub fn clear_deadline(&mut self) {
        self.held_until = None;
    }

    /// Flushes the next batch at any write rate, because somebody waits for it to arrive.
    pub fn flush_next_batch(&mut self) {
        self.pushed.0 = 0;
    }

    /// Nanoseconds until the held bytes must be flushed.
    pub fn held_ns(&self, now_ns: u64) -> Option<u64> {
        self.held_until.map(|until| until.saturating_sub(now_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes `bytes` every `every_ns` for a second. Returns the number of flushes, how many of them needed the timer,
    /// and the longest time that a byte waited.
    fn play(bytes: u64, every_ns: u64) -> (usize, usize, u64) {
        let mut pace = Pace::default();
        let mut times = 0;
        let mut alone = 0;
        let mut longest = 0;
        let mut end = 0;
        let mut waiting_since = None;
        let mut next_write = 1_000_000_000;
        let mut now = 1_000_000_000;
        while now < 2_000_000_000 {
            let writes = now == next_write;
            if writes {
                end += bytes;
                next_write += every_ns;
                waiting_since.get_or_insert(now);
            }
            if let Some(since) = waiting_since
                && pace.poll_flush(now, end)
            {
                times += 1;
                alone += usize::from(!writes);
                longest = longest.max(now - since);
                waiting_since = None;
            }
            now = pace.held_ns(now).map_or(next_write, |held| next_write.min(now + held));
        }
        (times, alone, longest)
    }

    #[test]
    fn few_writes_leave_at_once() {
        assert_eq!(play(100, 50_000), (20_000, 0, 0));
    }

    #[test]
    fn many_writes_leave_together() {
        let (times, alone, longest) = play(100, 5_000);
        // The first window is not known to be busy yet.
        assert!((3_200..5_500).contains(&times), "{times}");
        assert_eq!(alone, 0, "a batch always follows soon enough");
        assert!(longest <= HOLD_NS + 5_000);
    }

    #[test]
    fn what_no_batch_follows_leaves_by_the_clock() {
        let at = 10_000_000_000;
        let mut pace = Pace { is_high_rate: true, window: (at, 0), pushed: (at, 500), held_until: None };
        assert!(!pace.poll_flush(at + 100, 600));
        assert_eq!(pace.held_ns(at + 100), Some(ALONE_NS - 100));
        assert!(pace.poll_flush(at + ALONE_NS, 600) && pace.held_ns(at + ALONE_NS).is_none());
    }

    #[test]
    fn what_was_let_go_before_is_not_held() {
        let at = 10_000_000_000;
        let mut pace = Pace { is_high_rate: true, window: (at, 0), pushed: (at, 500), held_until: None };
        assert!(pace.poll_flush(at + 100, 500) && pace.held_ns(at + 100).is_none());
        assert!(!pace.poll_flush(at + 200, 600), "the last time still counts");
        assert!(pace.poll_flush(at + HOLD_NS, 600));
        assert!(!pace.poll_flush(at + HOLD_NS + 100, 700));
    }

    #[test]
    fn a_hurry_ends_the_waiting() {
        let mut pace =
            Pace { is_high_rate: true, window: (10_000_000_000, 0), pushed: (10_000_000_000, 0), held_until: None };
        assert!(!pace.poll_flush(10_000_000_100, 100));
        pace.flush_next_batch();
        assert!(pace.poll_flush(10_000_000_200, 200));
    }
}
