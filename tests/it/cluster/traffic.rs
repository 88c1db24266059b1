//! Loads on a cluster, which check afterwards that nothing acknowledged is lost.

use crate::support::client::texts;
use crate::support::groups::nodes::{Nodes, flat};
use crate::support::load::{Load, Pace};
use crate::support::router::{Router, is_error};
use crate::support::{PATIENCE, holds_within};
use std::collections::BTreeSet;

/// The password of all nodes that have one.
pub const PASSWORD: &str = "secret";

fn router(nodes: &Nodes) -> Router {
    let mut router = Router::new(nodes.running().map(|server| server.port).collect(), true);
    router.password = Some(PASSWORD);
    router
}

/// Appends each value by a command of its own, in one pipeline. Only those that were not acknowledged are repeated.
fn push_all(router: &mut Router, list: &str, numbers: std::ops::Range<u64>) {
    let mut commands: Vec<Vec<String>> = numbers.map(|n| vec!["RPUSH".into(), list.into(), n.to_string()]).collect();
    while !commands.is_empty() {
        let mut replies = router.attempt(&commands).into_iter();
        commands.retain(|_| is_error(&replies.next().unwrap()));

        // A single command waits until the list has a home again.
        if let Some(command) = commands.pop() {
            router.call(&["RPUSH", list, &command[2]]);
        }
    }
}

/// The write with this number, which may be repeated, and a read that then gives 7.
fn step(n: u64, key: &str) -> (Vec<&str>, Vec<&str>) {
    match n % 4 {
        0 => (vec!["SET", key, "7"], vec!["GET", key]),
        1 => (vec!["HSET", key, "f", "7"], vec!["HGET", key, "f"]),
        2 => (vec!["ZADD", key, "7", "m"], vec!["ZSCORE", key, "m"]),
        _ => (vec!["RPUSH", key, "7"], vec!["LINDEX", key, "0"]),
    }
}

/// Writes a new key about every millisecond, until it is dropped.
pub struct KeyWriter(Load);

impl KeyWriter {
    pub fn start(nodes: &Nodes) -> Self {
        let mut router = router(nodes);
        let writer = Self(Load::start(Pace::PauseMs(1), move |n| {
            router.call(&step(n, &format!("written:{n}")).0);
            Ok(1)
        }));
        writer.wait_for_more();
        writer
    }

    /// Waits for so many further writes that each shard gets some.
    #[track_caller]
    pub fn wait_for_more(&self) {
        self.0.wait_for_more(50);
    }

    /// Stops, and checks that the primaries have each acknowledged key, and no key twice.
    #[track_caller]
    pub fn finish(self, nodes: &Nodes) {
        self.wait_for_more();
        let count = self.0.stop().writes;

        let mut router = router(nodes);
        for n in 0..count {
            assert_eq!(flat(&router.call(&step(n, &format!("written:{n}")).1)), "7", "write {n} of {count} is lost");
        }
        let primaries = || nodes.running().filter(|server| server.info("role") == "master");
        let keys =
            || primaries().map(|server| server.call(&["KEYS", "written:*"]).elements().len() as u64).sum::<u64>();
        // A source deletes the keys of moved slots in steps.
        assert!(holds_within(PATIENCE, || keys() == count), "{} keys, not {count}", keys());
    }
}

/// Writes of [`ListWriters`] in a second.
const RATE: u64 = 5000;
const LANES: u64 = 5;
/// Writes in one pipeline.
const PIPELINE: u64 = 20;

/// The lists of [`ListWriters`]. They are in the first slots of each shard, which the tools move first.
fn lists() -> Vec<String> {
    let is_early = |key: &String| base::slots::slot_of(key.as_bytes()) % 5461 < 20;
    (0..).map(|n| format!("list:{n}")).filter(is_early).take(100).collect()
}

/// Several clients that append unique numbers to lists, [`RATE`] a second if the machine keeps up, until this is dropped.
/// The lists exist while their slots move, so a write can also be lost inside a key.
pub struct ListWriters {
    lanes: Vec<Load>,
}

fn numbers_of(pipeline: u64) -> std::ops::Range<u64> {
    pipeline * PIPELINE..(pipeline + 1) * PIPELINE
}

impl ListWriters {
    pub fn start(nodes: &Nodes) -> Self {
        let start_lane = |lane: u64| {
            let mut router = router(nodes);
            let lists = lists();
            Load::start(Pace::PerSecond(RATE / PIPELINE / LANES), move |number| {
                let pipeline = number * LANES + lane;
                push_all(&mut router, &lists[pipeline as usize % lists.len()], numbers_of(pipeline));
                Ok(PIPELINE)
            })
        };

        let load = Self { lanes: (0..LANES).map(start_lane).collect() };
        load.wait_for_more();
        load
    }

    /// Waits for one further pipeline to each list.
    #[track_caller]
    pub fn wait_for_more(&self) {
        let more = lists().len() as u64 / LANES * PIPELINE;
        let wanted: Vec<u64> = self.lanes.iter().map(|lane| lane.writes() + more).collect();
        for (lane, wanted) in self.lanes.iter().zip(wanted) {
            lane.wait_for_more_within(3 * PATIENCE, wanted.saturating_sub(lane.writes()));
        }
    }

    /// Stops, and checks that each list has exactly its acknowledged numbers. A write that was repeated may be there twice.
    #[track_caller]
    pub fn finish(self, nodes: &Nodes) {
        let mut pipelines = Vec::new();
        for (lane, load) in (0..).zip(self.lanes) {
            pipelines.extend(load.stop().acknowledged.iter().map(|step| step.number * LANES + lane));
        }
        println!("{} writes", pipelines.len() as u64 * PIPELINE);

        let mut router = router(nodes);
        let lists = lists();
        for (at, list) in lists.iter().enumerate() {
            let own = pipelines.iter().filter(|pipeline| **pipeline as usize % lists.len() == at);
            let written: BTreeSet<u64> = own.flat_map(|pipeline| numbers_of(*pipeline)).collect();
            let found = texts(&router.call(&["LRANGE", list, "0", "-1"])).iter().map(|n| n.parse().unwrap()).collect();
            assert_eq!(written.symmetric_difference(&found).collect::<Vec<_>>(), [&0; 0], "{list}");
        }
    }
}
