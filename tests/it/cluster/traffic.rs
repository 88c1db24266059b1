//! A client that follows redirections, and a writer that uses it and checks afterwards that nothing acknowledged is lost.

use super::nodes::{Nodes, flat};
use crate::support::{Client, PATIENCE, wait_until};
use resp::Value;
use std::collections::BTreeMap;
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
    turns: usize,
}

impl Router {
    fn new(nodes: &Nodes) -> Self {
        Self { ports: nodes.running().map(|server| server.port).collect(), clients: BTreeMap::new(), turns: 0 }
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

    /// Repeats a command until a node runs it. Errors that a cluster's client would show end the test.
    fn call(&mut self, words: &[&str]) -> String {
        let (deadline, mut sent_to) = (Instant::now() + PATIENCE, None);
        loop {
            self.turns += 1;
            let (port, asks) = sent_to.take().unwrap_or((self.ports[self.turns % self.ports.len()], false));
            let problem = match self.call_at(port, asks, words) {
                Ok(error @ Value::Error(_)) => flat(&error),
                Ok(reply) => return flat(&reply),
                Err(error) => format!("IO {error}"),
            };
            assert!(Instant::now() < deadline, "{words:?} on port {port}: {problem}");
            match problem.split(' ').next().unwrap() {
                kind @ ("MOVED" | "ASK") => {
                    sent_to = Some((problem.rsplit(':').next().unwrap().parse().unwrap(), kind == "ASK"))
                }
                "IO" | "TRYAGAIN" | "CLUSTERDOWN" | "LOADING" => thread::sleep(Duration::from_millis(5)),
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
        let primaries = nodes.running().filter(|server| server.info("role") == "master");
        let keys = primaries.map(|server| crate::support::client::texts(&server.call(&["KEYS", "written:*"])).len());
        assert_eq!(keys.sum::<usize>() as u64, count);
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stops.store(true, Ordering::Relaxed);
    }
}
