//! What the append-only file costs: CPU, throughput and bytes per write, the latency of readers during syncs, and the time to load.

use super::sync::{under_load, until};
use super::{Plan, fill_keys, note, overwrite};
use crate::figure::Figure;
use crate::load::Load;
use crate::server::{Product, Server};
use crate::table::Table;
use crate::work::Work;
use anyhow::Result;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

/// Connections, pipeline, and requests without syncs and with them.
const CASES: [(usize, usize, u64, u64); 6] = [
    (1, 1, 50_000, 6_000),
    (1, 16, 400_000, 60_000),
    (50, 1, 150_000, 100_000),
    (50, 16, 1_200_000, 600_000),
    (500, 1, 150_000, 150_000),
    (500, 16, 1_200_000, 800_000),
];
const KEYS: u64 = 100_000;

/// Named figures of one product in one round.
type Figures = Vec<(String, f64)>;

/// Measures and prints the parts named in `only`, or all: `off`, `everysec`, `always`, `load`.
pub fn run(plan: &Plan, only: &[String]) -> Result<Vec<Figure>> {
    let mut found = Vec::new();
    let mut ratios = plan.ratio_names();
    ratios.push("spread".to_owned());
    for part in ["off", "everysec", "always", "load"]
        .into_iter()
        .filter(|part| only.is_empty() || only.iter().any(|name| name == part))
    {
        let mut rounds: Vec<Vec<Figures>> = vec![Vec::new(); plan.products.len()];
        for round in 0..plan.rounds {
            note(&format!("durability, {part}, round {} of {}", round + 1, plan.rounds));
            for i in plan.order(round) {
                let product = &plan.products[i];
                rounds[i].push(if part == "load" { load(plan, product)? } else { write(plan, product, part)? });
            }
        }
        let mut table = Table::new(&format!("Append-only file: {part}"), &plan.columns(&["figure"], &ratios));
        for (row, (name, _)) in rounds[0][0].iter().enumerate() {
            let values: Vec<Vec<f64>> =
                rounds.iter().map(|product| product.iter().map(|figures| figures[row].1).collect()).collect();
            table.row([vec![name.clone()], plan.cells(&values, 2)].concat());
            let (case, unit) = name.split_once(": ").unwrap_or(("appended per SET", "bytes"));
            found.push(if unit.ends_with("/s") {
                Figure::rate(case, unit, values)
            } else {
                Figure::cost(case, unit, values)
            });
        }
        table.print(plan.csv);
    }
    Ok(found)
}

fn start(product: &Product, policy: &str) -> Result<Server> {
    let options = ["--appendonly", "yes", "--auto-aof-rewrite-percentage", "0", "--appendfsync", policy];
    product.start(if policy == "off" { &[] } else { &options })
}

fn write(plan: &Plan, product: &Product, policy: &str) -> Result<Figures> {
    let (server, never) = (start(product, policy)?, AtomicBool::new(false));
    let sets =
        |clients, pipeline, ops| Load { port: server.port, clients, pipeline, rate: None, ops, work: overwrite(KEYS) };
    let (mut figures, mut writes) = (Figures::new(), KEYS);
    fill_keys(&server, KEYS)?;
    for (clients, pipeline, ops, synced_ops) in CASES {
        let before = server.cpu()?;
        let outcome =
            sets(clients, pipeline, plan.scaled(if policy == "always" { synced_ops } else { ops })).run(&never)?;
        let (name, ops) = (
            format!("{clients} client{}, pipeline {pipeline}", if clients == 1 { "" } else { "s" }),
            outcome.ops as f64,
        );
        figures.push((format!("{name}: CPU µs per SET"), (server.cpu()? - before) * 1e6 / ops));
        if policy == "always" {
            figures.push((format!("{name}: thousand SETs/s"), ops / outcome.took.as_secs_f64() / 1000.0));
        }
        writes += outcome.ops;
    }
    if policy != "off" {
        let size: f64 = server.control()?.info("persistence", "aof_current_size")?.parse()?;
        figures.push(("bytes appended per SET".into(), size / writes as f64));
    }
    if policy == "always" {
        let gets = Load {
            port: server.port,
            clients: 1,
            pipeline: 1,
            rate: None,
            ops: 2000,
            work: Work::new("GET other", &[]),
        };
        let (outcome, _) = under_load(sets(4, 1, u64::MAX), || gets.run(&never))?;
        figures.push(("GET beside 4 writers: p99 ms".into(), outcome.latency.value_at_quantile(0.99) as f64 / 1e6));
    }
    Ok(figures)
}

fn load(plan: &Plan, product: &Product) -> Result<Figures> {
    let keys = plan.scaled(2_000_000);
    let measure = |(name, policy)| {
        let mut server = start(product, policy)?;
        fill_keys(&server, keys)?;
        if policy == "off" {
            server.control()?.ask("SAVE")?;
        }
        server.kill()?;
        let began = Instant::now();
        server.restart()?;
        let mut control = server.control()?;
        until("loading", || Ok(control.ask("DBSIZE").is_ok_and(|size| size == keys.to_string())))?;
        Ok((format!("{keys} keys from {name}: seconds"), began.elapsed().as_secs_f64()))
    };
    [("RDB", "off"), ("AOF commands", "no")].into_iter().map(measure).collect()
}
