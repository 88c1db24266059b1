//! Decides when active defragmentation runs and how much of the time it gets. [`keyspace::defrag`] does the moving.
//!
//! ```text
//!   idle ── enough waste, and more than the last pass left ──► slice, pause, slice, pause … ── all keys visited ──► idle
//! ```
//! A slice takes `active-defrag-cycle-us`. The pauses keep it between `active-defrag-cycle-min` and `-max` percent of the time, in
//! proportion to the fragmentation.

use keyspace::Keyspace;
use keyspace::defrag::{Moves, Pass};
use keyspace::memory::Allocator;
use options::Config;

#[derive(Debug)]
struct Running {
    pass: Pass,
    percent: i64,
    began_ms: i64,
    next_slice_ms: i64,
}

/// The state of active defragmentation. Times are milliseconds on the steady clock.
#[derive(Debug, Default)]
pub struct Defragmenter {
    running: Option<Running>,
    /// The least waste since the last pass, in bytes. Another pass would not recover it.
    residue: u64,
    moves: Moves,
    ended_passes_ms: i64,
}

fn waste(memory: Allocator) -> u64 {
    memory.active.saturating_sub(memory.allocated)
}

/// The percentage of the time that this fragmentation deserves; `None` below the thresholds.
fn effort(config: &Config, memory: Allocator) -> Option<i64> {
    let percent = (waste(memory) * 100 / memory.allocated.max(1)) as i64;
    let (lower, upper) = (config.active_defrag_threshold_lower.get(), config.active_defrag_threshold_upper.get());
    let (least, most) = (config.active_defrag_cycle_min.get(), config.active_defrag_cycle_max.get());
    let scaled = least + (most - least).max(0) * (percent - lower) / (upper - lower).max(1);
    (percent >= lower && waste(memory) >= config.active_defrag_ignore_bytes.get() as u64).then_some(scaled.min(most))
}

impl Defragmenter {
    /// Starts a pass, or adjusts the running one, according to the allocator's figures. Call it about once a second.
    pub fn review(&mut self, now_ms: i64, config: &Config, memory: Allocator) {
        self.residue = self.residue.min(waste(memory));
        let Some(percent) = effort(config, memory) else { return };
        if let Some(running) = &mut self.running {
            // Pages become empty only late in a pass, so it never slows down by itself.
            running.percent = running.percent.max(percent).min(config.active_defrag_cycle_max.get());
        } else if waste(memory) > self.residue + self.residue / 4 {
            self.running = Some(Running { pass: Pass::default(), percent, began_ms: now_ms, next_slice_ms: now_ms });
        }
    }

    /// Runs a slice if one is due, and returns when the next one is. It waits while a snapshot is alive, which shares all data.
    pub fn run(&mut self, now_ms: i64, config: &Config, keyspace: &mut Keyspace, clock_ns: fn() -> u64) -> Option<i64> {
        if !config.activedefrag {
            self.end(now_ms, 0);
        }
        let running = self.running.as_mut().filter(|_| keyspace.snapshots_alive() == 0)?;
        if now_ms >= running.next_slice_ms {
            let (began_ns, slice_ns) = (clock_ns(), config.active_defrag_cycle_us.get() as u64 * 1000);
            if running.pass.advance(keyspace, &mut self.moves, || clock_ns() < began_ns + slice_ns) {
                self.end(now_ms, waste(keyspace::memory::allocator()));
                return None;
            }
            let period_ns = clock_ns().saturating_sub(began_ns) * 100 / running.percent as u64;
            running.next_slice_ms = now_ms + period_ns.div_ceil(1_000_000) as i64;
        }
        Some(running.next_slice_ms)
    }

    fn end(&mut self, now_ms: i64, residue: u64) {
        self.ended_passes_ms = self.total_ms(now_ms);
        (self.running, self.residue) = (None, residue);
    }

    /// The percentage of the time that the running pass may take; 0 without one.
    pub fn percent(&self) -> i64 {
        self.running.as_ref().map_or(0, |running| running.percent)
    }

    /// How long the running pass has lasted; 0 without one.
    pub fn current_ms(&self, now_ms: i64) -> i64 {
        self.running.as_ref().map_or(0, |running| now_ms - running.began_ms)
    }

    /// How long all passes have lasted.
    pub fn total_ms(&self, now_ms: i64) -> i64 {
        self.ended_passes_ms + self.current_ms(now_ms)
    }

    /// What all passes have moved.
    pub fn moves(&self) -> Moves {
        self.moves
    }

    /// `CONFIG RESETSTAT`.
    pub fn reset_stats(&mut self) {
        (self.moves, self.ended_passes_ms) = (Moves::default(), 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn megabytes(allocated: u64, wasted: u64) -> Allocator {
        Allocator { allocated: allocated << 20, active: (allocated + wasted) << 20, resident: 0 }
    }

    #[test]
    fn the_effort_grows_between_the_thresholds() {
        // The defaults of redis.conf: from 100 MB and 10 % of waste, 1 % of the time; at 100 %, 25 %.
        let cases =
            [(2000, 199, None), (50, 99, None), (2000, 200, Some(1)), (1000, 550, Some(13)), (100, 900, Some(25))];
        for (allocated, wasted, expected) in cases {
            assert_eq!(effort(&Config::default(), megabytes(allocated, wasted)), expected, "{wasted} of {allocated}");
        }
    }

    #[test]
    fn waste_that_a_pass_could_not_recover_starts_no_other() {
        let (mut defragmenter, config) = (Defragmenter::default(), Config::default());
        defragmenter.end(0, 400 << 20);
        defragmenter.review(1000, &config, megabytes(400, 450));
        assert_eq!(defragmenter.percent(), 0);
        defragmenter.review(2000, &config, megabytes(400, 600));
        assert_eq!(defragmenter.percent(), 25);
    }
}
