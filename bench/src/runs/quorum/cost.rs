//! Throughput, latency and the cost of reads. Every primary has two replicas.
//!
//! A peer's client follows each `SET` with `WAIT 1 0` in the same pipeline, so a pipeline of 16 has 32 commands and counts as 16
//! requests. `WAIT` blocks the connection, which makes these 16 round trips to a replica. A client that needs only the whole
//! pipeline confirmed sends one `WAIT` at its end; that is measured too.

use super::{Results, Row, VOTERS, await_info, leads_three, start_three};
use crate::figure::Better::{Less, More};
use crate::load::{Load, Outcome};
use crate::runs::replicas::caught_up;
use crate::runs::{Plan, fill_keys, overwrite};
use crate::server::{Product, Server};
use crate::work::{Number, Work};
use anyhow::{Result, ensure};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const KEYS: u64 = 100_000;
const SET: &str = "SET key:00########## @64";
const WAIT: &str = "WAIT 1 0";
const PIPELINE: usize = 16;
/// The groups take so many short turns in a round, so that a change in the machine's speed hits all of them.
const TURNS: usize = 4;

/// A filled primary, which comes first, and its replicas.
struct Trio(Vec<Server>);

impl Trio {
    fn start(product: &Product, has_quorum: bool) -> Result<Trio> {
        let servers = start_three(product, if has_quorum { &VOTERS } else { &[] })?;
        // On two cores asynchronous replicas fall behind at full speed; being cut for it would be another measurement.
        servers[0].control()?.ask_args(&["CONFIG", "SET", "client-output-buffer-limit", "slave 0 0 0"])?;
        await_info(&servers[0], |info| {
            info.matches("state=online").count() == 2 && (!has_quorum || leads_three(info))
        })?;
        servers[0].control()?.await_fed_replicas(2)?;
        fill_keys(&servers[0], KEYS)?;
        let trio = Trio(servers);
        trio.await_replicas()?;
        Ok(trio)
    }

    fn await_replicas(&self) -> Result<()> {
        self.0[1..].iter().try_for_each(|replica| caught_up(&self.0[0], replica))
    }
}

/// A load on a group.
struct Contender<'a> {
    trio: &'a Trio,
    pipeline: usize,
    work: Work,
}

/// What a contender did in all its turns.
struct Total {
    per_second: f64,
    median_us: f64,
    /// The primary's CPU per request.
    cpu_us: f64,
}

impl Contender<'_> {
    fn take_turn(&self, clients: usize, time: Duration, seed: u64) -> Result<Outcome> {
        let (port, work) = (self.trio.0[0].port, self.work.clone().seeded(seed));
        let load = Load { port, clients, pipeline: self.pipeline, rate: None, ops: u64::MAX, work };
        let stop = AtomicBool::new(false);
        let outcome = std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(time);
                stop.store(true, Ordering::Relaxed);
            });
            load.run(&stop)
        })?;
        ensure!(outcome.ops > 0, "no request was answered in {time:?}");
        // Replicas that are still busy would slow the next contender.
        self.trio.await_replicas()?;
        Ok(outcome)
    }
}

/// Lets the contenders take turns of this length, forth and back.
fn compare(contenders: &[Contender], clients: usize, turn_time: Duration, round: usize) -> Result<Vec<Total>> {
    let before = contenders.iter().map(|c| c.trio.0[0].cpu()).collect::<Result<Vec<f64>>>()?;
    let empty = |_| Outcome { ops: 0, took: Duration::ZERO, latency: crate::load::histogram() };
    let mut sums: Vec<Outcome> = contenders.iter().map(empty).collect();
    for turn in round..round + TURNS {
        for n in 0..contenders.len() {
            let i = if turn.is_multiple_of(2) { n } else { contenders.len() - 1 - n };
            let outcome = contenders[i].take_turn(clients, turn_time, turn as u64)?;
            sums[i].ops += outcome.ops;
            sums[i].took += outcome.took;
            sums[i].latency += outcome.latency;
        }
    }
    let total = |((contender, sum), before): ((&Contender, Outcome), f64)| {
        Ok(Total {
            per_second: sum.ops as f64 / sum.took.as_secs_f64(),
            median_us: sum.latency.value_at_quantile(0.5) as f64 / 1e3,
            cpu_us: (contender.trio.0[0].cpu()? - before) * 1e6 / sum.ops as f64,
        })
    };
    contenders.iter().zip(sums).zip(before).map(total).collect()
}

/// `SET` so many times, then `WAIT`.
fn confirmed(sets: usize) -> Work {
    Work::several(&[vec![SET; sets], vec![WAIT]].concat(), &vec![Number::Random(KEYS); sets])
}

/// Measures one round of those of the rows that are about cost.
pub fn measure(plan: &Plan, round: usize, rows: &[Row], results: &mut Results) -> Result<()> {
    let has_writes = rows.contains(&Row::Throughput) || rows.contains(&Row::Latency);
    if !has_writes && !rows.contains(&Row::Reads) {
        return Ok(());
    }
    let ours = [Trio::start(&plan.products[0], true)?, Trio::start(&plan.products[0], false)?];
    let peers = plan.products[1..].iter().filter(|_| has_writes).map(|peer| Trio::start(peer, false));
    let peers = peers.collect::<Result<Vec<Trio>>>()?;
    let time = |ms| Duration::from_millis(plan.scaled(ms));
    fn on(trios: &[Trio], pipeline: usize, work: Work) -> Vec<Contender<'_>> {
        trios.iter().map(|trio| Contender { trio, pipeline, work: work.clone() }).collect()
    }
    if rows.contains(&Row::Throughput) {
        let mut contenders = on(&ours, PIPELINE, overwrite(KEYS));
        contenders.extend(on(&peers, PIPELINE, confirmed(1)));
        contenders.extend(on(&peers, 1, confirmed(PIPELINE)));
        let rates: Vec<f64> = compare(&contenders, 50, time(350), round)?.iter().map(|t| t.per_second).collect();
        let (each, once) = rates[2..].split_at(peers.len());
        let once: Vec<f64> = once.iter().map(|pipelines| pipelines * PIPELINE as f64).collect();
        for (case, of_peers) in
            [("SET, pipeline 16, each confirmed", each), ("SET, pipeline 16, one WAIT for all", &once)]
        {
            for (product, rate) in [rates[0]].iter().chain(of_peers).enumerate() {
                results.add(case, "requests/s", More, product, *rate);
            }
        }
        results.add("SET, pipeline 16, asynchronous", "requests/s", More, 0, rates[1]);
        results.add("SET, pipeline 16", "quorum / asynchronous", More, 0, rates[0] / rates[1]);
    }
    if rows.contains(&Row::Latency) {
        let mut contenders = on(&ours, 1, overwrite(KEYS));
        contenders.extend(on(&peers, 1, confirmed(1)));
        let totals = compare(&contenders, 1, time(200), round)?;
        for (product, total) in totals[..1].iter().chain(&totals[2..]).enumerate() {
            results.add("SET, one client, confirmed", "p50 µs", Less, product, total.median_us);
        }
        results.add("SET, one client, asynchronous", "p50 µs", Less, 0, totals[1].median_us);
    }
    if rows.contains(&Row::Reads) {
        let contenders = on(&ours, PIPELINE, Work::new("GET key:00##########", &[Number::Random(KEYS)]));
        let totals = compare(&contenders, 50, time(600), round)?;
        results.add("GET, pipeline 16, under a lease", "CPU µs", Less, 0, totals[0].cpu_us);
        results.add("GET, pipeline 16, asynchronous", "CPU µs", Less, 0, totals[1].cpu_us);
        results.add("GET, pipeline 16", "CPU, quorum / asynchronous", Less, 0, totals[0].cpu_us / totals[1].cpu_us);
    }
    Ok(())
}
