//! What will happen in a world, in the order of time and then of the decisions: nothing else moves time, so a run depends on its plan alone.

use crate::Time;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

#[derive(Debug)]
struct Entry<T> {
    at: Time,
    number: u64,
    what: T,
}

impl<T> PartialEq for Entry<T> {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.number) == (other.at, other.number)
    }
}
impl<T> Eq for Entry<T> {}
impl<T> PartialOrd for Entry<T> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl<T> Ord for Entry<T> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

/// A world's future events, ordered by time and then by insertion.
#[derive(Debug)]
pub struct Agenda<T> {
    queue: BinaryHeap<Reverse<Entry<T>>>,
    numbers: u64,
}

impl<T> Default for Agenda<T> {
    fn default() -> Self {
        Self { queue: BinaryHeap::new(), numbers: 0 }
    }
}

impl<T> Agenda<T> {
    /// Something will happen.
    pub fn add(&mut self, at: Time, what: T) {
        self.numbers += 1;
        self.queue.push(Reverse(Entry { at, number: self.numbers, what }));
    }

    /// When the next thing happens.
    pub fn next_at(&self) -> Option<Time> {
        self.queue.peek().map(|Reverse(entry)| entry.at)
    }

    /// The next thing, if it happens until `end`.
    pub fn next_until(&mut self, end: Time) -> Option<(Time, T)> {
        self.next_at().filter(|at| *at <= end)?;
        self.queue.pop().map(|Reverse(entry)| (entry.at, entry.what))
    }
}
