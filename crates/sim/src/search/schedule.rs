//! Which seed runs next, and what each kind has had so far.

use super::Ending;
use crate::kinds::Kind;
use std::fmt;
use std::time::{Duration, Instant};

/// When a search ends.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    /// No seed begins after this time, except the first of each kind.
    Time(Duration),
    /// Each kind runs so many seeds.
    Seeds(u64),
}

/// What one kind has had.
#[derive(Debug)]
pub struct Tally {
    kind: Kind,
    /// The seeds that have begun. They follow the first one without a gap.
    pub seeds: u64,
    /// The CPU time of those that have ended.
    pub cpu: Duration,
    /// The seeds that have failed.
    pub findings: u64,
    /// The sum of the other seeds' traces, which does not depend on their order.
    pub traces: u64,
}

/// Gives each kind the same CPU time. Its text is the summary of a search.
#[derive(Debug)]
pub struct Schedule {
    first: u64,
    limit: Limit,
    began: Instant,
    tallies: Vec<Tally>,
}

impl Schedule {
    /// A schedule whose time begins now. A kind that is named twice counts once.
    pub fn new(kinds: &[Kind], first: u64, limit: Limit) -> Self {
        let mut tallies: Vec<Tally> = Vec::new();
        for &kind in kinds {
            if tallies.iter().all(|tally| tally.kind.name != kind.name) {
                tallies.push(Tally { kind, seeds: 0, cpu: Duration::ZERO, findings: 0, traces: 0 });
            }
        }

        Self { first, limit, began: Instant::now(), tallies }
    }

    /// One tally for each kind, in their order.
    pub fn tallies(&self) -> &[Tally] {
        &self.tallies
    }

    /// How many seeds have failed.
    pub fn findings(&self) -> u64 {
        self.tallies.iter().map(|tally| tally.findings).sum()
    }

    /// The next seed of the kind that has had the least CPU time.
    pub(super) fn take_seed(&mut self) -> Option<(Kind, u64)> {
        let seeds_max = match self.limit {
            Limit::Seeds(count) => count,
            Limit::Time(time) if self.began.elapsed() < time => u64::MAX,
            Limit::Time(_) => 1,
        };
        let unfinished = self.tallies.iter_mut().filter(|tally| tally.seeds < seeds_max);
        let tally = unfinished.min_by_key(|tally| (tally.cpu, tally.seeds))?;

        let seed = self.first.wrapping_add(tally.seeds);
        tally.seeds += 1;
        Some((tally.kind, seed))
    }

    pub(super) fn record(&mut self, kind: Kind, ending: &Ending, cpu: Duration) {
        let tally = self.tallies.iter_mut().find(|tally| tally.kind.name == kind.name).expect("the seed was taken");
        tally.cpu += cpu;

        match ending {
            Ending::Holds(trace) => tally.traces = tally.traces.wrapping_add(*trace),
            Ending::Fails(_) | Ending::Lost(_) => tally.findings += 1,
        }
    }

    /// Lets no further seed begin.
    pub(super) fn cancel(&mut self) {
        self.limit = Limit::Seeds(0);
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "kind              seeds    last seed    CPU s  seeds/min  findings  sum of traces")?;
        for Tally { kind, seeds, cpu, findings, traces } in &self.tallies {
            let last = self.first.wrapping_add(seeds.saturating_sub(1));
            let cpu = cpu.as_secs_f64();
            let rate = *seeds as f64 * 60.0 / cpu;
            writeln!(
                f,
                "{:<12} {seeds:>10} {last:>12} {cpu:>8.1} {rate:>10.0} {findings:>9}  {traces:016x}",
                kind.name
            )?;
        }

        let seeds: u64 = self.tallies.iter().map(|tally| tally.seeds).sum();
        let cpu: Duration = self.tallies.iter().map(|tally| tally.cpu).sum();
        write!(f, "{:<12} {seeds:>10} {:>21.1} {:>20}", "all", cpu.as_secs_f64(), self.findings())
    }
}
