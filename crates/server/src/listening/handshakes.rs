//! The order in which the thread `rk-tls` runs the steps of TLS handshakes.
//!
//! A step can take milliseconds, so thousands of clients are many seconds of work, and an election waits less than one. The more urgent
//! class therefore goes first. Within a class, work that has begun goes before new connections: otherwise no client of a crowd would be
//! served until the first steps of all had run, and by then most would have given up.

use net::Handshake;
use std::collections::{BTreeMap, VecDeque};
use std::sync::mpsc::Receiver;

/// A lane gets a turn when so many steps of other lanes have run while it waited. Anybody can claim a class, so none may starve another.
const PASSED_OVER_MAX: u32 = 8;

struct Lane<T> {
    steps: VecDeque<T>,
    passed_over: u32,
}

/// One queue for each rank that has steps. The lowest rank is the most urgent.
struct Lanes<R, T>(BTreeMap<R, Lane<T>>);

impl<R: Copy + Ord, T> Lanes<R, T> {
    fn push(&mut self, rank: R, step: T) {
        self.0.entry(rank).or_insert_with(|| Lane { steps: VecDeque::new(), passed_over: 0 }).steps.push_back(step);
    }

    fn pop(&mut self) -> Option<T> {
        let overdue = self.0.iter().find(|(_, lane)| lane.passed_over >= PASSED_OVER_MAX);
        let chosen = *overdue.or(self.0.first_key_value())?.0;
        for (rank, lane) in &mut self.0 {
            lane.passed_over = if *rank == chosen { 0 } else { lane.passed_over + 1 };
        }
        let step = self.0.get_mut(&chosen)?.steps.pop_front();
        self.0.retain(|_, lane| !lane.steps.is_empty());
        step
    }
}

/// Runs the steps that arrive, and passes each on to `done`. Returns when the channel is closed.
pub fn run(arrivals: &Receiver<Handshake>, done: impl Fn(Handshake)) {
    let mut lanes = Lanes(BTreeMap::new());
    let rank = |step: &Handshake| (step.priority(), step.is_newcomer());
    loop {
        for step in arrivals.try_iter() {
            lanes.push(rank(&step), step);
        }
        let Some(mut step) = lanes.pop().or_else(|| arrivals.recv().ok()) else { return };
        step.run();
        done(step);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urgent_steps_go_first_and_each_lane_keeps_its_order() {
        let mut lanes = Lanes(BTreeMap::new());
        for (rank, step) in [(2, 'd'), (2, 'e'), (1, 'c'), (0, 'a'), (0, 'b')] {
            lanes.push(rank, step);
        }
        assert_eq!(std::iter::from_fn(|| lanes.pop()).collect::<String>(), "abcde");
    }

    #[test]
    fn no_lane_starves_while_urgent_steps_keep_coming() {
        let (mut lanes, mut turns) = (Lanes(BTreeMap::new()), [0; 3]);
        for _ in 0..1000 {
            for rank in 0..3 {
                lanes.push(rank, rank);
            }
            turns[lanes.pop().unwrap()] += 1;
        }
        assert!(turns[0] > 700 && turns[1] > 100 && turns[2] > 100, "{turns:?}");
    }
}
