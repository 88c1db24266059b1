//! How much of the time a group with more than 1 GB rewrites its files under steady writes, and how long they get.

use super::Sheet;
use super::data::{self, VALUE_BYTES};
use super::machines::Machines;
use crate::runs::init::MACHINES;
use anyhow::Result;
use std::time::{Duration, Instant};

/// These make a base of 1.1 GB, above which a member rewrites early.
const KEYS: u64 = 5_000_000;
/// These make 2.5 MB a second. On two cores, the pause before an early rewrite then ends after the files have grown by a
/// quarter, and before they have doubled.
const KEYS_PER_STEP: u64 = 1_100;
const SECONDS: u64 = 400;
const STEP: Duration = Duration::from_millis(100);

/// What one server has done.
#[derive(Clone, Copy, Default)]
struct Tally {
    rewriting: Duration,
    largest_growth: f64,
}

pub fn measure(product: usize, sheet: &mut Sheet) -> Result<()> {
    let keys = sheet.plan.scaled(KEYS);
    let seconds = sheet.plan.scaled(SECONDS);
    let mut machines = Machines::found(&sheet.plan.products[product])?;
    data::fill_as_configured(&mut machines, keys, VALUE_BYTES)?;

    let primary = machines.await_whole()?;
    let mut client = machines.connect(primary)?;
    let mut tallies = [Tally::default(); MACHINES];
    let mut first_key = 0;

    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(seconds) {
        let step_began = Instant::now();
        let end = keys.min(first_key + KEYS_PER_STEP);
        data::write(&mut client, &mut (first_key..end), VALUE_BYTES)?;
        first_key = end % keys;
        std::thread::sleep(STEP.saturating_sub(step_began.elapsed()));

        for (machine, tally) in tallies.iter_mut().enumerate() {
            let info = machines.info(machine)?;
            if info.get("aof_rewrite_in_progress") == "1" {
                tally.rewriting += step_began.elapsed();
            }

            let growth = info.number("aof_current_size") as f64 / info.number("aof_base_size") as f64 - 1.0;
            tally.largest_growth = tally.largest_growth.max(growth);
        }
    }

    let case = format!("{seconds} s of 2.5 MB/s with {keys} keys");
    let rewriting = tallies.iter().map(|tally| tally.rewriting).max().unwrap_or_default();
    let growth = tallies.iter().map(|tally| tally.largest_growth).fold(0.0, f64::max);
    sheet.add(product, &case, "time in rewrites, %", 100.0 * rewriting.div_duration_f64(began.elapsed()));
    sheet.add(product, &case, "largest increments, % of the base", 100.0 * growth);
    Ok(())
}
