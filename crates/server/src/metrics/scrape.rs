//! Collects a snapshot for Prometheus in short slices, between which the event loop serves its clients.
//!
//! Limit: the values of one section belong to one moment, but two sections can be a few rounds of the loop apart.

use super::row::{Reader, Snapshot};
use super::{Census, Process, Source, sections};
use crate::os::clock::monotonic_ns;
use crate::services::Services;
use engine::engine::Engine;
use std::cell::OnceCell;

/// A slice takes no further step after this time, nanoseconds.
const SLICE_NS: u64 = 15_000;
/// Clients that one step counts.
const CLIENTS_PER_STEP: usize = 64;

/// A snapshot that is being collected.
#[derive(Debug)]
pub struct Scrape {
    process: Process,
    counting: Census,
    census: OnceCell<Census>,
    sections_done: usize,
    snapshot: Snapshot,
}

impl Scrape {
    /// Does the work that needs no engine, on the calling thread. The snapshot will have about `items` items.
    pub fn prepare(items: usize) -> Self {
        Self {
            process: Process::read_now(),
            counting: Census::default(),
            census: OnceCell::new(),
            sections_done: 0,
            snapshot: Snapshot::new(Reader::Prometheus, items),
        }
    }

    /// Runs one slice; returns whether the snapshot is complete.
    pub fn advance(&mut self, services: &Services, e: &Engine) -> bool {
        let end_ns = monotonic_ns() + SLICE_NS;
        for_a_while(end_ns, || {
            if self.census.get().is_none() {
                if !self.counting.count(e, CLIENTS_PER_STEP) {
                    self.census = self.counting.clone().into();
                }
                return false;
            }
            let sections = sections(services);
            let source = Source { services, e, process: &self.process, census: &self.census, reader: None };
            (sections[self.sections_done].read)(source, &mut self.snapshot);
            self.sections_done += 1;
            self.sections_done == sections.len()
        })
    }

    /// The values collected so far.
    pub fn into_snapshot(self) -> Snapshot {
        self.snapshot
    }
}

/// Repeats `step` until it returns true or the time is up, at least once; returns its last result.
fn for_a_while(end_ns: u64, mut step: impl FnMut() -> bool) -> bool {
    loop {
        let is_done = step();
        if is_done || monotonic_ns() >= end_ns {
            return is_done;
        }
    }
}
