//! A writer that notes when each write was sent and acknowledged, and the comparison of restored data with those notes.
//!
//! Write number `n` sets bit `n / KEYS` of key `n % KEYS`. So each write stays visible, and can be repeated after an error.

use super::{Archive, now_ms, time};
use crate::support::data::Random;
use crate::support::load::{Failure, Load, Pace};
use crate::support::router::{Router, is_error};
use crate::support::{PATIENCE, holds_within};
use resp::Value;
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// Debug builds audit each command of a shard with fewer than 256 keys, which is slow.
const KEYS: u64 = 1200;
/// The keys share so many slots.
pub const TAGS: u64 = 120;
/// What the manual promises: a moment has every write that is this much older.
const SLACK_MS: i64 = 2000;

pub fn key(number: u64) -> String {
    format!("{{{}}}{}", number % KEYS % TAGS, number % KEYS)
}

/// How many writes each key has. It panics if a key lacks a write and has a later one.
#[track_caller]
pub fn read(router: &mut Router) -> Vec<u64> {
    let commands: Vec<_> = (0..KEYS).map(|number| vec!["GET".into(), key(number)]).collect();
    let mut values = Vec::new();
    let has_read = holds_within(PATIENCE, || {
        values = router.attempt(&commands);
        !values.iter().any(is_error)
    });
    assert!(has_read, "no server serves the keys");

    let count = |value: &Value| {
        let bytes = value.as_bytes().unwrap_or_default();
        let full = bytes.iter().take_while(|byte| **byte == 0xFF).count();
        let count = 8 * full as u32 + bytes.get(full).map_or(0, |byte| byte.leading_ones());
        assert_eq!(bytes.iter().map(|byte| byte.count_ones()).sum::<u32>(), count, "a write is missing: {bytes:?}");
        u64::from(count)
    };
    values.iter().map(count).collect()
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

/// A load that keeps a [`Ledger`].
pub struct LedgerWriter {
    load: Load,
    ledger: Arc<Mutex<Ledger>>,
}

impl LedgerWriter {
    pub fn start(mut router: Router, rate: u64) -> Self {
        let ledger = Arc::new(Mutex::new(Ledger { is_cluster: router.is_cluster, rate, ..Ledger::default() }));
        let shared = ledger.clone();
        let began = Instant::now();
        let mut written = 0;

        let load = Load::start(Pace::PauseMs(20), move |_| {
            // Batches grow when the servers were away or slow, so that the average rate holds.
            let due = (began.elapsed().as_millis() as u64 * rate / 1000).saturating_sub(written);
            let size = due.clamp(1, rate / 2);
            shared.lock().unwrap().write(&mut router, size)?;
            written += size;
            Ok(size)
        });
        Self { load, ledger }
    }

    /// Waits until so many more writes are acknowledged.
    #[track_caller]
    pub fn wait_for(&self, more: u64) {
        self.load.wait_for_more_within(3 * PATIENCE, more);
    }

    pub fn stop(self) -> Ledger {
        self.wait_for(1);
        self.load.stop();
        std::mem::take(&mut *self.ledger.lock().unwrap())
    }
}

/// How many of the first `writes` go to this key.
fn share(writes: u64, key: u64) -> u64 {
    (writes + KEYS - 1 - key) / KEYS
}

impl Ledger {
    /// Sends the next `size` writes, and notes the outcome.
    fn write(&mut self, router: &mut Router, size: u64) -> Result<(), Failure> {
        let (last_ms, next) = self.acknowledged.last().copied().unwrap_or_default();
        let end = next + size;
        self.sent.push((now_ms(), end));
        let commands: Vec<_> = (next..end)
            .map(|number| vec!["SETBIT".into(), key(number), (number / KEYS).to_string(), "1".into()])
            .collect();

        // A primary that was replaced between two batches may have taken acknowledged writes with it.
        let is_same_server = self.is_cluster || router.is_connected();
        if is_same_server && !router.attempt(&commands).iter().any(is_error) {
            self.acknowledged.push((now_ms(), end));
            return Ok(());
        }

        if !self.is_cluster {
            let kept = read(router).iter().sum();
            self.resumed.push((last_ms, now_ms(), kept));
            self.acknowledged.push((now_ms(), kept));
        }
        Err(Failure::Unknown)
    }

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

    /// Restores random moments among those that `list` offers, and the latest. `restore` takes options, and returns [`read`].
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
