//! A client that follows redirections, and writers that use it and check afterwards that nothing acknowledged is lost.

use super::nodes::{Nodes, flat};
use crate::support::client::encoded;
use crate::support::{Client, PATIENCE, holds_within, wait_until};
use resp::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// The password of all nodes that have one.
pub const PASSWORD: &str = "secret";

struct Router {
    ports: Vec<u16>,
    clients: BTreeMap<u16, Client>,
    /// The node that has last served each key.
    homes: BTreeMap<String, u16>,
    turns: usize,
}

impl Router {
    fn new(nodes: &Nodes) -> Self {
        Self {
            ports: nodes.running().map(|server| server.port).collect(),
            clients: BTreeMap::new(),
            homes: BTreeMap::new(),
            turns: 0,
        }
    }

    fn call_at(&mut self, port: u16, asks: bool, words: &[&str]) -> io::Result<Value> {
        let mut client = match self.clients.remove(&port) {
            Some(client) => client,
            // A node without a password refuses AUTH, and serves all the same.
            None => Client::tcp(port).and_then(|mut client| client.try_call(&["AUTH", PASSWORD]).map(|_| client))?,
        };
        if asks {
            client.try_call(&["ASKING"])?;
        }
        let reply = client.try_call(words)?;
        self.clients.insert(port, client);
        Ok(reply)
    }

    /// Appends each value by a command of its own: in one pipeline to the list's last home. If that fails, one command finds the new home.
    fn push_all(&mut self, list: &str, mut values: Vec<String>) {
        loop {
            self.push_at_home(list, &mut values);
            let Some(value) = values.pop() else { return };
            self.call(&["RPUSH", list, &value]);
        }
    }

    /// Leaves the values that were not acknowledged.
    fn push_at_home(&mut self, list: &str, values: &mut Vec<String>) {
        if let Some((port, mut client)) = self.homes.get(list).and_then(|port| self.clients.remove_entry(port)) {
            let request = |value: &String| encoded(&[b"RPUSH", list.as_bytes(), value.as_bytes()]);
            let mut is_open = client.raw(&values.iter().flat_map(request).collect::<Vec<_>>()).is_ok();
            values.retain(|_| {
                let reply = is_open.then(|| client.try_reply().ok()).flatten();
                is_open = reply.is_some();
                !matches!(reply, Some(Value::Int(_)))
            });
            self.clients.extend(is_open.then_some((port, client)));
        }
    }

    /// Repeats a command until a node runs it. Errors that a cluster's client would show end the test.
    fn call(&mut self, words: &[&str]) -> String {
        let (deadline, mut sent_to) =
            (Instant::now() + PATIENCE, self.homes.remove(words[1]).map(|port| (port, false)));
        loop {
            self.turns += 1;
            let (port, asks) = sent_to.take().unwrap_or((self.ports[self.turns % self.ports.len()], false));
            let problem = match self.call_at(port, asks, words) {
                Ok(error @ Value::Error(_)) => flat(&error),
                Ok(reply) => {
                    self.homes.insert(words[1].into(), port);
                    return flat(&reply);
                }
                Err(error) => format!("IO {error}"),
            };
            assert!(Instant::now() < deadline, "{words:?} on port {port}: {problem}");
            match problem.split(' ').next().unwrap() {
                kind @ ("MOVED" | "ASK") => {
                    let port = problem.rsplit(':').next().unwrap().parse().unwrap();
                    // All nodes of the start may be replaced.
                    if !self.ports.contains(&port) {
                        self.ports.push(port);
                    }
                    sent_to = Some((port, kind == "ASK"));
                }
                "IO" | "TRYAGAIN" | "CLUSTERDOWN" | "LOADING" | "MASTERDOWN" => thread::sleep(Duration::from_millis(5)),
                _ => panic!("{words:?} on port {port}: {problem}"),
            }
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
pub struct Writer {
    acknowledged: Arc<AtomicU64>,
    stops: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    pub fn start(nodes: &Nodes) -> Self {
        let (mut router, acknowledged, stops) =
            (Router::new(nodes), Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let shared = (acknowledged.clone(), stops.clone());
        let thread = thread::spawn(move || {
            for n in (0..).take_while(|_| !shared.1.load(Ordering::Relaxed)) {
                router.call(&step(n, &format!("written:{n}")).0);
                shared.0.store(n + 1, Ordering::Relaxed);
                thread::sleep(Duration::from_millis(1));
            }
        });
        let writer = Self { acknowledged, stops, thread: Some(thread) };
        writer.wait_for_more();
        writer
    }

    /// Waits for so many further writes that each shard gets some.
    #[track_caller]
    pub fn wait_for_more(&self) {
        let count = || self.acknowledged.load(Ordering::Relaxed);
        let wanted = count() + 50;
        wait_until(PATIENCE, || count() >= wanted);
    }

    /// Stops, and checks that the primaries have each acknowledged key, and no key twice.
    #[track_caller]
    pub fn finish(mut self, nodes: &Nodes) {
        self.wait_for_more();
        self.stops.store(true, Ordering::Relaxed);
        self.thread.take().unwrap().join().unwrap();
        let (count, mut router) = (self.acknowledged.load(Ordering::Relaxed), Router::new(nodes));
        for n in 0..count {
            assert_eq!(router.call(&step(n, &format!("written:{n}")).1), "7", "write {n} of {count} is lost");
        }
        let primaries = || nodes.running().filter(|server| server.info("role") == "master");
        let keys =
            || primaries().map(|server| server.call(&["KEYS", "written:*"]).elements().len() as u64).sum::<u64>();
        // A source deletes the keys of moved slots in steps.
        assert!(holds_within(PATIENCE, || keys() == count), "{} keys, not {count}", keys());
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stops.store(true, Ordering::Relaxed);
    }
}

/// Writes of [`Load`] in a second.
const RATE: u64 = 5000;
const LANES: u64 = 5;
/// Writes in one pipeline.
const PIPELINE: u64 = 20;

/// The lists of [`Load`]. They are in the first slots of each shard, which the tools move first.
fn lists() -> Vec<String> {
    let is_early = |key: &String| base::slots::slot_of(key.as_bytes()) % 5461 < 20;
    (0..).map(|n| format!("list:{n}")).filter(is_early).take(100).collect()
}

/// Several clients that append unique numbers to lists, [`RATE`] a second if the machine keeps up, until this is dropped.
/// The lists exist while their slots move, so a write can also be lost inside a key.
pub struct Load {
    pipelines: Arc<AtomicU64>,
    stops: Arc<AtomicBool>,
    /// Each returns the numbers of the pipelines that it has had acknowledged.
    lanes: Vec<JoinHandle<Vec<u64>>>,
    began: Instant,
}

fn numbers_of(pipeline: u64) -> std::ops::Range<u64> {
    pipeline * PIPELINE..(pipeline + 1) * PIPELINE
}

impl Load {
    pub fn start(nodes: &Nodes) -> Self {
        let mut load =
            Self { pipelines: Arc::default(), stops: Arc::default(), lanes: Vec::new(), began: Instant::now() };
        for lane in 0..LANES {
            let (mut router, pipelines, stops) = (Router::new(nodes), load.pipelines.clone(), load.stops.clone());
            let (lists, began) = (lists(), load.began);
            let write = move |pipeline: &u64| {
                let numbers = numbers_of(*pipeline);
                thread::sleep(Duration::from_micros(numbers.start * 1_000_000 / RATE).saturating_sub(began.elapsed()));
                router.push_all(&lists[*pipeline as usize % lists.len()], numbers.map(|n| n.to_string()).collect());
                pipelines.fetch_add(1, Ordering::Relaxed);
            };
            let own = (lane..).step_by(LANES as usize).take_while(move |_| !stops.load(Ordering::Relaxed));
            load.lanes.push(thread::spawn(move || own.inspect(write).collect()));
        }
        load.wait_for_more();
        load
    }

    /// Waits for about one further pipeline to each list.
    #[track_caller]
    pub fn wait_for_more(&self) {
        let wanted = self.pipelines.load(Ordering::Relaxed) + lists().len() as u64;
        wait_until(3 * PATIENCE, || self.pipelines.load(Ordering::Relaxed) >= wanted);
    }

    /// Stops, and checks that each list has exactly its acknowledged numbers. A write that was repeated may be there twice.
    #[track_caller]
    pub fn finish(mut self, nodes: &Nodes) {
        self.stops.store(true, Ordering::Relaxed);
        let pipelines: Vec<u64> = self.lanes.drain(..).flat_map(|lane| lane.join().unwrap()).collect();
        println!("{} writes in {:.1?}", pipelines.len() as u64 * PIPELINE, self.began.elapsed());
        let (mut router, lists) = (Router::new(nodes), lists());
        for (at, list) in lists.iter().enumerate() {
            let own = pipelines.iter().filter(|pipeline| **pipeline as usize % lists.len() == at);
            let written: BTreeSet<u64> = own.flat_map(|pipeline| numbers_of(*pipeline)).collect();
            let reply = router.call(&["LRANGE", list, "0", "-1"]);
            let found = reply.trim_matches(['[', ']']).split_whitespace().map(|n| n.parse().unwrap()).collect();
            assert_eq!(written.symmetric_difference(&found).collect::<Vec<_>>(), [&0; 0], "{list}");
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stops.store(true, Ordering::Relaxed);
    }
}
