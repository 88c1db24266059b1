//! `--lru-test KEYS`: measures how well a server under `maxmemory` keeps frequently used keys.
//!
//! Keys are written and read at random, a few of them much more often than the others. Each second a line reports the
//! hit rate. The better the server's eviction, the higher the rate.

use super::session::Session;
use resp::Value;
use std::time::{Duration, Instant};

/// Requests that are sent at a time.
const PIPELINE: usize = 250;
/// With this power 80 % of the requests are for 20 % of the keys.
const POWER: f64 = 6.2;

/// The number of a key, from 1 to `keys`, for a random number from 0 to 1.
fn chosen(random: f64, keys: f64) -> u64 {
    let power = POWER + 1.0;
    let value = ((keys.powf(power) - 1.0) * random + 1.0).powf(1.0 / power);
    (keys - value) as u64 + 1
}

/// Writes and reads until interrupted.
///
/// # Errors
/// The connection is lost, or the server refuses a write.
pub fn run(session: &mut Session, keys: u64) -> Result<(), String> {
    let key = || -> Result<Vec<u8>, String> {
        let random = getrandom::u64().map_err(|error| format!("Error: {error}"))?;
        let draw = (random >> 11) as f64 / (1u64 << 53) as f64;
        Ok(format!("lru:{}", chosen(draw, keys.max(1) as f64)).into_bytes())
    };
    loop {
        let started = Instant::now();
        let (mut gets, mut hits) = (0u64, 0u64);
        while started.elapsed() < Duration::from_secs(1) {
            for writes in [true, false] {
                let mut requests = Vec::new();
                for _ in 0..PIPELINE {
                    let name = key()?;
                    let words: &[&[u8]] = if writes { &[b"SET", &name, b"val"] } else { &[b"GET", &name] };
                    resp::encode_command(&mut requests, words.iter().copied());
                }
                session.with(|connection| connection.write_all(&requests))?;
                for _ in 0..PIPELINE {
                    let reply = session.read_next()?;
                    if let Value::Error(text) = &reply {
                        return Err(String::from_utf8_lossy(text).into_owned());
                    }
                    gets += u64::from(!writes);
                    hits += u64::from(!writes && reply != Value::Null);
                }
            }
        }
        let misses = gets - hits;
        let share = |n: u64| n as f64 * 100.0 / gets.max(1) as f64;
        println!("{gets} Gets/sec | Hits: {hits} ({:.2}%) | Misses: {misses} ({:.2}%)", share(hits), share(misses));
        client::output::check()?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_requests_are_for_few_keys() {
        let draws = 10_000;
        let chosen: Vec<u64> = (0..draws).map(|i| chosen(f64::from(i) / f64::from(draws), 1000.0)).collect();
        assert!(chosen.iter().all(|key| (1..=1000).contains(key)));
        let often = chosen.iter().filter(|key| **key <= 200).count();
        assert!((7800..8300).contains(&often), "{often}");
    }
}
