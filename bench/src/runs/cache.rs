//! The hit ratio of a cache: the same `maxmemory` with `allkeys-lru`, and a client that stores what it has missed.
//!
//! The peers' LRU clock counts seconds, so at full speed a faster product would know less about the age of its keys. All
//! products therefore get the same keys at the same rate. No time is measured, so they run at once.

use super::results::Results;
use super::{Plan, note};
use crate::figure::Better::{Less, More};
use crate::figure::Figure;
use crate::resp::{self, Control};
use crate::server::Product;
use crate::work::Rng;
use crate::zipf::Zipf;
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};

pub(super) const MAXMEMORY_MB: u64 = 32;
pub(super) const KEYS: u64 = 10_000_000;
/// That of YCSB's workloads.
pub(super) const EXPONENT: f64 = 0.99;
const VALUE: [u8; 64] = [b'x'; 64];
/// The `GET`s that fill the cache, and those that count.
pub(super) const WARM_UP: u64 = 2_000_000;
pub(super) const COUNTED: u64 = 1_000_000;
const BATCH: usize = 100;
/// The time for a batch, which gives 100,000 `GET`s a second.
const STEP: Duration = Duration::from_millis(1);

struct Outcome {
    hit_percent: f64,
    keys: f64,
    resident_mb: f64,
}

/// Asks for these keys, stores those that are missing, and returns the number of hits. The connections take turns.
pub(super) fn use_cache(controls: &mut [Control], ranks: &[u64]) -> Result<usize> {
    let (began, mut hits, mut requests) = (Instant::now(), 0, Vec::new());
    let mut due = began;
    for (turn, batch) in ranks.chunks(BATCH).enumerate() {
        let control = &mut controls[turn % controls.len()];
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        due += STEP;
        let keys: Vec<String> = batch.iter().map(|rank| format!("key:{rank:012}")).collect();
        requests.clear();
        keys.iter().for_each(|key| resp::command(&mut requests, &[b"GET", key.as_bytes()]));
        control.send_bytes(&requests)?;
        requests.clear();
        let mut misses = 0;
        for key in &keys {
            if control.answer()?.is_empty() {
                resp::command(&mut requests, &[b"SET", key.as_bytes(), &VALUE]);
                misses += 1;
            }
        }
        control.send_bytes(&requests)?;
        (0..misses).try_for_each(|_| control.answer().map(drop))?;
        hits += keys.len() - misses;
    }
    ensure!(began.elapsed() < (due - began) * 5 / 4, "the load fell behind its rate: is the machine busy?");
    Ok(hits)
}

fn measure(product: &Product, maxmemory: &str, warm_up: &[u64], counted: &[u64]) -> Result<Outcome> {
    let server = product.start(&["--maxmemory", maxmemory, "--maxmemory-policy", "allkeys-lru"])?;
    let mut control = server.control()?;
    use_cache(std::slice::from_mut(&mut control), warm_up)?;
    ensure!(control.info("stats", "evicted_keys")?.parse::<u64>()? > 0, "the warm-up did not fill the cache");
    let hits = use_cache(std::slice::from_mut(&mut control), counted)?;
    Ok(Outcome {
        hit_percent: 100.0 * hits as f64 / counted.len() as f64,
        keys: control.ask("DBSIZE")?.parse()?,
        resident_mb: server.rss()? as f64 / f64::from(1 << 20),
    })
}

/// Measures and prints.
pub fn run(plan: &Plan) -> Result<Vec<Figure>> {
    let (zipf, maxmemory) = (Zipf::new(plan.scaled(KEYS), EXPONENT), format!("{}mb", plan.scaled(MAXMEMORY_MB)));
    let (case, mut results) = (format!("maxmemory {maxmemory}"), Results::new(plan));
    for round in 0..plan.rounds {
        note(&format!("cache, round {} of {}", round + 1, plan.rounds));
        let mut rng = Rng::new(round as u64 + 1);
        let [warm_up, counted] =
            [WARM_UP, COUNTED].map(|gets| (0..plan.scaled(gets)).map(|_| zipf.draw(&mut rng)).collect::<Vec<_>>());
        let outcomes =
            plan.in_parallel(|product| measure(product, &maxmemory, &warm_up, &counted).context(product.name.clone()))?;
        for (product, outcome) in outcomes.iter().enumerate() {
            results.add(&case, "hits, %", More, product, outcome.hit_percent);
            results.add(&case, "keys held", More, product, outcome.keys);
            results.add(&case, "resident MB", Less, product, outcome.resident_mb);
        }
    }
    Ok(results.print(plan, "A cache with allkeys-lru under a Zipf load"))
}
