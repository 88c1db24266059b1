//! What the programs and the relays have counted in a run, and which of it the promise allows.

use super::crew::{Counts, Events, SHARERS, add};
use std::collections::BTreeMap;

/// The name of the sessions that have continued, among the reasons for which others were closed.
pub const CONTINUED: &str = "continued";

/// What has been added to a relay's counters.
pub fn growth(before: &Counts, after: &Counts) -> Counts {
    let mut growth = Counts::new();
    for (name, count) in after {
        add(&mut growth, name, count - before.get(name).unwrap_or(&0));
    }
    growth
}

/// The only reason for which the loss of the primary may close a workload's connection.
fn excuse(workload: &str) -> Option<&'static str> {
    // Rule 5.
    SHARERS.contains(&workload).then_some("reply")
}

#[derive(Default)]
pub struct Report {
    pub events: Events,
    relays: Counts,
    /// For each kind of step, the longest pause of each such step.
    pauses_ms: BTreeMap<String, Vec<u64>>,
    /// How often a connection with large reads has lost its primary.
    exposed_sharers: u64,
    breaches: Vec<String>,
}

impl Report {
    /// Notes a fault or an operation, in which `bereft_crews` have lost their primary without a handover.
    pub fn note(&mut self, step: &str, bereft_crews: usize, events: &Events, relays: &Counts) {
        let closed = events.of("closed");
        println!(
            "{step}: paused {} ms, relays count {relays:?}, closed {closed:?}, missed {:?}",
            events.longest_pause_ms,
            events.of("missed")
        );
        self.events.merge(events);
        self.pauses_ms.entry(step.to_owned()).or_default().push(events.longest_pause_ms);
        self.exposed_sharers += (bereft_crews * SHARERS.len()) as u64;
        for (name, count) in relays {
            add(&mut self.relays, name, *count);
        }

        let mut excused = Counts::new();
        for (workload, count) in &closed {
            match excuse(workload) {
                Some(reason) if bereft_crews > 0 => add(&mut excused, reason, *count),
                Some(_) | None => self.breaches.push(format!("{step} has closed the connection of {workload}")),
            }
        }
        let mut counted = relays.clone();
        counted.remove(CONTINUED);
        if counted != excused {
            self.breaches.push(format!("after {step}, relays count {counted:?}, and clients explain {excused:?}"));
        }
    }

    /// Notes what a crew has printed since the last step, up to its end.
    pub fn note_end(&mut self, events: &Events) {
        self.events.merge(events);
        if events.total("closed") > 0 {
            self.breaches.push(format!("closed without a fault: {:?}", events.of("closed")));
        }
    }

    fn closed_sharers(&self) -> u64 {
        let closed = self.events.of("closed");
        SHARERS.iter().filter_map(|workload| closed.get(*workload)).sum()
    }

    pub fn print(&self) {
        for (step, pauses_ms) in &self.pauses_ms {
            let mut sorted = pauses_ms.clone();
            sorted.sort_unstable();
            let count = sorted.len();
            println!("{count} × {step}: median pause {} ms, longest {} ms", sorted[count / 2], sorted[count - 1]);
        }
        for event in ["writes", "doubled", "lost", "wrong", "error", "closed", "missed"] {
            println!("{event}: {} {:?}", self.events.total(event), self.events.of(event));
        }
        println!("the relays count {:?}", self.relays);
        println!("{} of {} sessions with large reads were closed", self.closed_sharers(), self.exposed_sharers);
    }

    #[track_caller]
    pub fn assert_promise(&self) {
        self.print();
        for event in ["doubled", "lost", "wrong", "error", "missed"] {
            assert_eq!(self.events.of(event), Counts::new(), "{event}");
        }
        assert_eq!(self.breaches, [""; 0]);
        assert!(100 * self.closed_sharers() <= self.exposed_sharers, "large reads close over 1 % of their sessions");
        assert!(self.events.total("writes") > 0 && self.relays.contains_key(CONTINUED), "no write was in doubt");
    }
}
