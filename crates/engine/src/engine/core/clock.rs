//! The engine's clocks. The server sets them before each batch, so the engine reads no clock of the system but that of durations.

/// The time of the running batch, and the durations of its commands.
#[derive(Debug)]
pub(crate) struct Clock {
    /// Reads the clock of durations, in nanoseconds.
    pub monotonic_ns: fn() -> u64,
    /// When the running command began, on that clock.
    pub tick_ns: u64,
    /// The time for limits, in milliseconds on a clock that is never set. Dates, such as the expiry of keys, use `store.now_ms`.
    pub steady_ms: i64,
    /// The time that the running script sees, which stands still, Unix microseconds.
    pub frozen_us: Option<i64>,
    /// The time that was last set, Unix microseconds.
    set_us: i64,
    /// When it was set, on the clock of durations.
    set_ns: u64,
}

impl Clock {
    pub fn new(monotonic_ns: fn() -> u64) -> Self {
        Self { monotonic_ns, tick_ns: monotonic_ns(), steady_ms: 0, frozen_us: None, set_us: 0, set_ns: monotonic_ns() }
    }

    /// Reads the clock of durations.
    #[inline]
    pub fn now_ns(&self) -> u64 {
        (self.monotonic_ns)()
    }

    /// The next command begins now: the work since the last one does not count as its duration.
    #[inline]
    pub fn restart_tick(&mut self) {
        self.tick_ns = self.now_ns();
    }

    #[inline]
    pub fn set(&mut self, now_us: i64, steady_ms: i64) {
        self.steady_ms = steady_ms;
        self.set_us = now_us;
        self.restart_tick();
        self.set_ns = self.tick_ns;
    }

    /// From when the time was last set to the end of the last command, on the clock of durations.
    #[inline]
    pub fn batch_ns(&self) -> std::ops::Range<u64> {
        self.set_ns..self.tick_ns
    }

    /// The time of day, Unix microseconds: the batch's time, and what has passed since it was set.
    pub fn time_us(&self) -> i64 {
        self.frozen_us.unwrap_or_else(|| self.set_us + (self.now_ns().saturating_sub(self.set_ns) / 1000) as i64)
    }

    /// Advances the batch's time by the whole milliseconds that its commands have taken, and returns them.
    pub fn catch_up(&mut self) -> i64 {
        let passed_ms = self.tick_ns.saturating_sub(self.set_ns) / 1_000_000;
        self.set_ns += passed_ms * 1_000_000;
        self.set_us += passed_ms as i64 * 1000;
        self.steady_ms += passed_ms as i64;
        passed_ms as i64
    }
}
