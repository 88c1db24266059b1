//! How long a server has not heard from its primary, and how busy notices and full links postpone timeouts (rules 18, 31 and 32).

use crate::clocks::FreshTime;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};

/// The time from which a timeout counts, if the wait began at `since_ms` and the last busy notice came at `noticed_ms`.
pub fn postponed(since_ms: FreshTime, noticed_ms: Option<FreshTime>) -> FreshTime {
    let Some(noticed_ms) = noticed_ms else { return since_ms };
    if breaks(Mutant::QuorumWaitsForBusyForEver) {
        return since_ms.max(noticed_ms);
    }
    noticed_ms.clamp(since_ms, since_ms + Timer::Busy.ms())
}

/// How long a server has not heard from its primary.
#[derive(Clone, Copy, Debug, Default)]
pub struct Silence {
    /// When the server last answered a probe, or started.
    probed_ms: FreshTime,
    /// When the primary last sent a busy notice, or when its stream last arrived while its probe was late.
    noticed_ms: Option<FreshTime>,
    /// The end of this server's first stall since it last heard from the primary.
    woke_ms: Option<FreshTime>,
}

impl Silence {
    pub fn note_probe(&mut self, now_ms: FreshTime) {
        self.probed_ms = now_ms;
        self.woke_ms = None;
    }

    pub fn note_busy_primary(&mut self, now_ms: FreshTime) {
        self.postpone(now_ms);
    }

    /// Bytes of the stream last arrived at this time. On a full link a probe waits in the same queues as the stream (rule 31). Bytes
    /// count only once the probe is late, so the last writes of a dead primary do not delay its replacement.
    pub fn note_stream(&mut self, arrived_ms: FreshTime) {
        if arrived_ms - self.probed_ms >= Timer::Late.ms() && !breaks(Mutant::QuorumTakesCongestionForSilence) {
            self.postpone(arrived_ms);
        }
    }

    fn postpone(&mut self, at_ms: FreshTime) {
        self.noticed_ms = self.noticed_ms.max(Some(at_ms));
        let heard_ms = self.heard_ms();
        self.woke_ms.take_if(|woke_ms| *woke_ms <= heard_ms);
    }

    /// This server has stalled, so a probe may be waiting unread. Only the first stall counts: a server that stalls all the time must
    /// still notice a dead primary.
    pub fn note_own_stall(&mut self, now_ms: FreshTime) {
        if breaks(Mutant::QuorumBlamesPrimaryForOwnStall) {
            return;
        }
        self.woke_ms.get_or_insert(now_ms);
    }

    /// When the last probe was answered. Busy notices do not count here, because only a probe can begin a lease (rule 16).
    pub fn probed_ms(&self) -> FreshTime {
        self.probed_ms
    }

    /// Whether the primary has been busy at this time or later.
    pub fn was_busy_since(&self, time_ms: FreshTime) -> bool {
        self.noticed_ms >= Some(time_ms)
    }

    /// When a probe, a busy notice or a late probe's stream last arrived.
    pub fn last_sign_ms(&self) -> FreshTime {
        self.noticed_ms.map_or(self.probed_ms, |noticed_ms| noticed_ms.max(self.probed_ms))
    }

    fn heard_ms(&self) -> FreshTime {
        postponed(self.probed_ms, self.noticed_ms)
    }

    /// The milliseconds of silence that count for an election.
    pub fn ms(&self, now_ms: FreshTime) -> u64 {
        let is_reading = self.woke_ms.is_some_and(|woke_ms| now_ms - woke_ms < Timer::Stall.ms());
        if is_reading { 0 } else { (now_ms - self.heard_ms()).max(0) as u64 }
    }

    /// When [`Silence::ms`] reaches `limit_ms`, unless the primary is heard before.
    pub fn reaches_at(&self, limit_ms: i64) -> FreshTime {
        let at_ms = self.heard_ms() + limit_ms;
        self.woke_ms.map_or(at_ms, |woke_ms| at_ms.max(woke_ms + Timer::Stall.ms()))
    }
}
