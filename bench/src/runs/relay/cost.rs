//! One primary, reached directly, through HAProxy and through its replica. Each relay has a core to itself.
//!
//! The requests are `GET`s, so the replica applies nothing, and all its CPU time is that of relaying.

use super::{free_port, start, verdict};
use crate::cores::Apart;
use crate::haproxy;
use crate::load::{Load, Outcome};
use crate::runs::{Plan, fill_keys, note};
use crate::server::cpu;
use crate::table::{Table, median, ratio, spread};
use crate::work::{Number, Work};
use anyhow::Result;
use std::sync::atomic::AtomicBool;

const KEYS: u64 = 10_000;
/// Each pipeline with the requests for which CPU time is measured.
const PIPELINES: [(usize, u64); 2] = [(1, 400_000), (16, 4_000_000)];
/// The batches of one connection for which latency is measured.
const BATCHES: u64 = 20_000;
/// The most that `primary-port` may cost, as a multiple of HAProxy.
const TARGET: f64 = 1.2;

fn read(port: u16, clients: usize, pipeline: usize, ops: u64) -> Result<Outcome> {
    let work = Work::new("GET key:00##########", &[Number::Random(KEYS)]);
    Load { port, clients, pipeline, rate: None, ops, work }.run(&AtomicBool::new(false))
}

/// The values of the rounds at one pipeline. The pairs are HAProxy's and the replica's.
#[derive(Default)]
struct Rounds {
    direct_us: Vec<f64>,
    added_us: [Vec<f64>; 2],
    cpu_us: [Vec<f64>; 2],
}

/// Measures and prints.
pub fn measure(plan: &Plan) -> Result<()> {
    let mut all = PIPELINES.map(|_| Rounds::default());
    for round in 0..plan.rounds {
        note(&format!("relay, round {} of {}", round + 1, plan.rounds));
        let apart = Apart::new()?;
        let primary = plan.products[0].start(&[])?;
        fill_keys(&primary, KEYS)?;
        let (replica, replica_port) = start(&plan.products[0], &[])?;
        replica.follow(&primary)?;
        let haproxy_port = free_port()?;
        let haproxy = haproxy::start(haproxy_port, primary.port)?;
        let relays = [(haproxy.id(), haproxy_port), (replica.id(), replica_port)];
        relays.iter().try_for_each(|(process, _)| apart.give_core_to(*process))?;
        for ((pipeline, requests), rounds) in PIPELINES.into_iter().zip(&mut all) {
            let median_us = |port| -> Result<f64> {
                let outcome = read(port, 1, pipeline, plan.scaled(BATCHES) * pipeline as u64)?;
                Ok(outcome.latency.value_at_quantile(0.5) as f64 / 1e3)
            };
            let direct_us = median_us(primary.port)?;
            rounds.direct_us.push(direct_us);
            for i in [round % 2, 1 - round % 2] {
                let (process, port) = relays[i];
                rounds.added_us[i].push(median_us(port)? - direct_us);
                let before = cpu(process)?;
                let outcome = read(port, 50, pipeline, plan.scaled(requests))?;
                rounds.cpu_us[i].push((cpu(process)? - before) * 1e6 / outcome.ops as f64);
            }
        }
    }
    print(plan, &all);
    Ok(())
}

fn print(plan: &Plan, all: &[Rounds]) {
    let columns = ["figure", "pipeline", "direct", "HAProxy", "primary-port", "ratio", "spread", "target"];
    let mut table = Table::new("Relaying GET (CPU with 50 connections; latency of a batch with one)", &columns);
    for ((pipeline, _), rounds) in PIPELINES.iter().zip(all) {
        for (figure, direct, [theirs, ours]) in [
            ("CPU µs per request", "-".to_owned(), &rounds.cpu_us),
            ("added median latency µs", format!("on top of {:.2}", median(&rounds.direct_us)), &rounds.added_us),
        ] {
            let mut row = vec![figure.to_owned(), pipeline.to_string(), direct];
            row.extend([median(theirs), median(ours), ratio(ours, theirs)].map(|value| format!("{value:.2}")));
            row.push(format!("{:.0} %", spread(theirs).max(spread(ours)) * 100.0));
            row.push(verdict(ratio(ours, theirs), TARGET));
            table.row(row);
        }
    }
    table.print(plan.csv);
}
