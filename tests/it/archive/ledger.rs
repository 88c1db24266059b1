//! A writer that notes when each write was sent and acknowledged, and the comparison of restored data with those notes.
//!
//! Write number `n` sets bit `n / KEYS` of key `n % KEYS`. So each write stays visible, and can be repeated after an error.

use super::{Archive, now_ms, time};
use crate::support::data::Random;
use crate::support::{Client, PATIENCE, holds_within};
use base::slots::slot_of;
use resp::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Debug builds audit each command of a shard with fewer than 256 keys, which is slow.
const KEYS: u64 = 1200;
/// The keys share so many slots.
pub const TAGS: u64 = 120;
/// What the manual promises: a moment has every write that is this much older.
const SLACK_MS: i64 = 2000;
const PAUSE: Duration = Duration::from_millis(20);

pub fn key(number: u64) -> String {
    format!("{{{}}}{}", number % KEYS % TAGS, number % KEYS)
}

/// Sends commands to whichever of these ports serves their keys.
pub struct Router {
    ports: Vec<u16>,
    clients: BTreeMap<u16, Client>,
    homes: BTreeMap<u16, u16>,
    is_cluster: bool,
}

impl Router {
    pub fn new(ports: Vec<u16>, is_cluster: bool) -> Self {
        Self { ports, clients: BTreeMap::new(), homes: BTreeMap::new(), is_cluster }
    }

    fn pipeline(&mut self, port: u16, commands: &[&Vec<String>]) -> Option<Vec<Value>> {
        let mut client = self.clients.remove(&port).or_else(|| Client::tcp(port).ok())?;
        let mut bytes = Vec::new();
        commands.iter().for_each(|words| resp::encode_command(&mut bytes, words.iter().map(String::as_bytes)));
        client.raw(&bytes).ok()?;
        let replies = commands.iter().map(|_| client.try_reply().ok()).collect::<Option<_>>()?;
        self.clients.insert(port, client);
        Some(replies)
    }

    /// The replies, unless a server is away or refuses. The next attempt then begins at another server.
    fn attempt(&mut self, commands: &[Vec<String>]) -> Option<Vec<Value>> {
        let replies = self.route(commands);
        if replies.is_none() {
            self.homes.clear();
            self.ports.rotate_left(1);
            std::thread::sleep(Duration::from_millis(20));
        }
        replies
    }

    fn route(&mut self, commands: &[Vec<String>]) -> Option<Vec<Value>> {
        let (first, mut replies) = (self.ports[0], vec![Value::Null; commands.len()]);
        if !self.is_cluster
            && self.pipeline(first, &[&vec!["ROLE".into()]])?[0].elements().first()?.as_bytes()? != b"master"
        {
            return None;
        }
        let mut shares: BTreeMap<u16, Vec<usize>> = BTreeMap::new();
        for (at, words) in commands.iter().enumerate() {
            shares.entry(*self.homes.get(&slot_of(words[1].as_bytes())).unwrap_or(&first)).or_default().push(at);
        }
        for (port, share) in shares {
            let own: Vec<_> = share.iter().map(|at| &commands[*at]).collect();
            for (at, mut reply) in share.iter().zip(self.pipeline(port, &own)?) {
                for _ in 0..3 {
                    let Value::Error(error) = &reply else { break };
                    let text = String::from_utf8_lossy(error).into_owned();
                    let port = text.rsplit_once(':')?.1.parse().ok()?;
                    if text.starts_with("MOVED") {
                        self.homes.insert(slot_of(commands[*at][1].as_bytes()), port);
                    }
                    let asking = vec![if text.starts_with("ASK") { "ASKING" } else { "PING" }.to_owned()];
                    reply = self.pipeline(port, &[&asking, &commands[*at]])?.pop()?;
                }
                replies[*at] = Some(reply).filter(|reply| !matches!(reply, Value::Error(_)))?;
            }
        }
        Some(replies)
    }

    /// How many writes each key has. It panics if a key lacks a write and has a later one.
    fn counts(&mut self) -> Option<Vec<u64>> {
        let values = self.attempt(&(0..KEYS).map(|number| vec!["GET".into(), key(number)]).collect::<Vec<_>>())?;
        let count = |value: &Value| {
            let bytes = value.as_bytes().unwrap_or_default();
            let full = bytes.iter().take_while(|byte| **byte == 0xFF).count();
            let count = 8 * full as u32 + bytes.get(full).map_or(0, |byte| byte.leading_ones());
            assert_eq!(bytes.iter().map(|byte| byte.count_ones()).sum::<u32>(), count, "a write is missing: {bytes:?}");
            u64::from(count)
        };
        Some(values.iter().map(count).collect())
    }

    #[track_caller]
    pub fn read(&mut self) -> Vec<u64> {
        let mut counts = None;
        let has_read = holds_within(PATIENCE, || {
            counts = self.counts();
            counts.is_some()
        });
        assert!(has_read, "no server serves the keys");
        counts.unwrap()
    }
}

/// What the writer has noted. Each entry is a time and a number of writes.
#[derive(Default)]
pub struct Ledger {
    is_cluster: bool,
    rate: u64,
    sent: Vec<(i64, u64)>,
    acknowledged: Vec<(i64, u64)>,
    /// An error has come after the first time, and at the second the server had only so many writes.
    resumed: Vec<(i64, i64, u64)>,
}

/// A writer on a thread.
pub struct Writer {
    thread: Option<JoinHandle<Ledger>>,
    stops: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
}

fn write(mut router: Router, rate: u64, stops: &AtomicBool, written: &AtomicU64) -> Ledger {
    let (mut ledger, mut next) = (Ledger { is_cluster: router.is_cluster, rate, ..Ledger::default() }, 0);
    let began = Instant::now();
    while !stops.load(Ordering::Relaxed) {
        // Batches grow when the servers were away or slow, so that the average rate holds.
        let due = (began.elapsed().as_millis() as u64 * rate / 1000).saturating_sub(written.load(Ordering::Relaxed));
        let size = due.clamp(1, rate / 2);
        let (end, sent_ms) = (next + size, now_ms());
        let commands: Vec<_> = (next..end)
            .map(|number| vec!["SETBIT".into(), key(number), (number / KEYS).to_string(), "1".into()])
            .collect();
        ledger.sent.push((sent_ms, end));
        // A primary that was replaced between two batches may have taken acknowledged writes with it.
        let is_same_server = router.is_cluster || router.clients.contains_key(&router.ports[0]);
        if is_same_server && router.attempt(&commands).is_some() {
            next = end;
            ledger.acknowledged.push((now_ms(), next));
            written.fetch_add(size, Ordering::Relaxed);
            std::thread::sleep(PAUSE);
        } else if !router.is_cluster {
            next = router.read().iter().sum();
            ledger.resumed.push((ledger.acknowledged.last().map_or(0, |(at_ms, _)| *at_ms), now_ms(), next));
            ledger.acknowledged.push((now_ms(), next));
        }
    }
    ledger
}

impl Writer {
    pub fn start(router: Router, rate: u64) -> Self {
        let (stops, written) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default());
        let (own_stops, own_written) = (stops.clone(), written.clone());
        Self { thread: Some(std::thread::spawn(move || write(router, rate, &own_stops, &own_written))), stops, written }
    }

    /// Waits until so many more writes are acknowledged.
    #[track_caller]
    pub fn wait_for(&self, more: u64) {
        let wanted = self.written.load(Ordering::Relaxed) + more;
        assert!(holds_within(3 * PATIENCE, || self.written.load(Ordering::Relaxed) >= wanted), "the writer is stuck");
    }

    pub fn stop(mut self) -> Ledger {
        self.wait_for(1);
        self.stops.store(true, Ordering::Relaxed);
        self.thread.take().unwrap().join().unwrap()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stops.store(true, Ordering::Relaxed);
    }
}

/// How many of the first `writes` go to this key.
fn share(writes: u64, key: u64) -> u64 {
    (writes + KEYS - 1 - key) / KEYS
}

impl Ledger {
    /// The data has no write that was sent after the moment, and all that were acknowledged well before it and were not lost.
    #[track_caller]
    fn assert_holds(&self, at_ms: i64, counts: &[u64]) {
        let most = self.sent.iter().filter(|(ms, _)| *ms <= at_ms).map(|(_, writes)| *writes).max().unwrap_or(0);
        let acknowledged =
            self.acknowledged.iter().rfind(|(ms, _)| *ms < at_ms - SLACK_MS).map_or(0, |(_, writes)| *writes);
        let resumed = self.resumed.iter().filter(|(from_ms, to_ms, _)| *from_ms <= at_ms && *to_ms >= at_ms - SLACK_MS);
        let (least, sum) = (resumed.map(|(.., writes)| *writes).fold(acknowledged, u64::min), counts.iter().sum());
        for (key, count) in (0..).zip(counts) {
            assert!(
                (share(least, key)..=share(most, key)).contains(count),
                "key {key} at {}: {count} of {least} to {most}",
                time(at_ms)
            );
            assert!(self.is_cluster || *count == share(sum, key), "the data at {} is of no single moment", time(at_ms));
        }
    }

    /// Restores random moments among those that `list` offers, and the latest. `restore` takes options, and returns [`Router::read`].
    #[track_caller]
    pub fn check(&self, archive: &Archive, moments: usize, mut restore: impl FnMut(&[&str]) -> Vec<u64>) {
        let (spans, mut random) = (archive.spans(), Random::new(now_ms() as u64));
        let (began_ms, (ended_ms, writes)) = (self.sent[0].0, *self.acknowledged.last().unwrap());
        let offered: Vec<i64> =
            (began_ms..ended_ms).filter(|ms| spans.iter().any(|(first, last)| (first..=last).contains(&ms))).collect();
        let list = archive.ok("archive list", &[]);
        println!("{writes} writes in {} ms, of which {} ms are offered:\n{list}", ended_ms - began_ms, offered.len());
        assert!(offered.len() as i64 > (ended_ms - began_ms) / 5, "{list}\n{}", archive.log());
        assert!(writes * 1000 / (ended_ms - began_ms) as u64 >= self.rate * 3 / 4, "the writer was too slow");
        for _ in 0..moments {
            let at_ms = offered[random.below(offered.len() as u64) as usize];
            self.assert_holds(at_ms, &restore(&["--to", &time(at_ms)]));
        }
        assert_eq!(restore(&[]), (0..KEYS).map(|key| share(writes, key)).collect::<Vec<_>>(), "the latest moment");
        archive.ok("archive verify", &[]);
    }
}
