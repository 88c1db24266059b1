//! What `repl-compression` saves and costs: a primary with one replica, with the option and without it, in turn.
//!
//! The primary has a core of its own ([`crate::cores`]), because the scheduler's choices would change the CPU by more than the option does.

use super::replicas::caught_up;
use super::{Plan, note};
use crate::cores::Apart;
use crate::load::Load;
use crate::resp;
use crate::server::Product;
use crate::table::{Table, median, ratio, spread};
use crate::work::{Rng, Work};
use anyhow::{Result, ensure};
use std::sync::atomic::AtomicBool;

/// How many different requests there are. Together they are far larger than zstd's window, so their repetition saves nothing.
const REQUESTS: usize = 50_000;
/// The length of a random value, which is about that of a session.
const RANDOM_BYTES: usize = 512;
/// The name of each load, its connections, their pipeline, and its requests. A single client makes each write a batch of its own.
const LOADS: [(&str, usize, usize, u64); 3] =
    [("50 clients at pipeline 16", 50, 16, 1_000_000), ("50 clients", 50, 1, 300_000), ("1 client", 1, 1, 80_000)];
const BROWSERS: [&str; 3] = [
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/131.0.0.0 Safari/537.36",
    "Mozilla/5.0 (iPhone; CPU iPhone OS 18_1 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Mobile/15E148",
    "Mozilla/5.0 (X11; Linux x86_64; rv:133.0) Gecko/20100101 Firefox/133.0",
];

/// 128 random bits, as hexadecimal digits.
fn token(rng: &mut Rng) -> String {
    format!("{:016x}{:016x}", rng.below(u64::MAX), rng.below(u64::MAX))
}

/// A web shop's session, with a random token, user, address and cart.
fn session(rng: &mut Rng) -> Vec<u8> {
    let (user, created) = (rng.below(10_000_000), 1_790_000_000 + rng.below(1_000_000));
    let item = |rng: &mut Rng| format!(r#"{{"sku":"SKU-{:05}","quantity":{}}}"#, rng.below(100_000), 1 + rng.below(3));
    let cart = (0..rng.below(4)).map(|_| item(rng)).collect::<Vec<_>>().join(",");
    let ip = [(); 4].map(|()| rng.below(256).to_string()).join(".");
    let locale = ["en-US", "en-GB", "de-DE", "fr-FR"][rng.below(4) as usize];
    let (csrf, browser, seen) = (token(rng), BROWSERS[rng.below(3) as usize], created + rng.below(3600));
    format!(
        r#"{{"user_id":{user},"email":"user{user}@example.com","roles":["customer"],"csrf_token":"{csrf}","ip":"{ip}","user_agent":"{browser}","locale":"{locale}","created_at":{created},"last_seen_at":{seen},"cart":[{cart}],"preferences":{{"theme":"dark","currency":"EUR","newsletter":false}}}}"#
    )
    .into_bytes()
}

fn random(rng: &mut Rng) -> Vec<u8> {
    (0..RANDOM_BYTES).map(|_| rng.below(256) as u8).collect()
}

fn work(value: fn(&mut Rng) -> Vec<u8>) -> Work {
    let rng = &mut Rng::new(1);
    let request = |_| {
        let mut request = Vec::new();
        resp::command(&mut request, &[b"SET", format!("session:{}", token(rng)).as_bytes(), &value(rng)]);
        request
    };
    Work::cycling((0..REQUESTS).map(request).collect())
}

/// The bytes on the link for each byte of the stream, and the CPU µs per write of the primary and of the replica.
fn one(product: &Product, option: &str, load: Load) -> Result<[f64; 3]> {
    let apart = Apart::new()?;
    // On two cores a replica falls behind at full speed; being cut for it would be another measurement.
    let options = ["--repl-compression", option, "--client-output-buffer-limit", "replica 0 0 0"];
    let (primary, replica) = (product.start(&options)?, product.start(&options)?);
    crate::load::fill(primary.port, REQUESTS as u64, load.work.clone())?;
    replica.follow(&primary)?;
    caught_up(&primary, &replica)?;
    apart.give_core_to(primary.id())?;
    let read = || -> Result<[f64; 4]> {
        let mut control = primary.control()?;
        let sent = control.info("stats", "total_net_repl_output_bytes")?.parse()?;
        Ok([sent, control.info("replication", "master_repl_offset")?.parse()?, primary.cpu()?, replica.cpu()?])
    };
    let (before, ops) = (read()?, load.ops as f64);
    Load { port: primary.port, ..load }.run(&AtomicBool::new(false))?;
    caught_up(&primary, &replica)?;
    let after = read()?;
    ensure!(primary.control()?.info("stats", "sync_full")? == "1", "the replica has lost its place\n{}", primary.log());
    let [sent, written, primary_s, replica_s] = std::array::from_fn(|at| after[at] - before[at]);
    Ok([sent / written, primary_s * 1e6 / ops, replica_s * 1e6 / ops])
}

/// Measures and prints.
pub fn run(plan: &Plan, only: &[String]) -> Result<()> {
    let columns =
        ["values", "load", "bytes left", "primary", "with zstd", "replica", "with zstd", "both, ratio", "spread"];
    let mut table = Table::new("repl-compression: the stream, and CPU µs per SET", &columns);
    for (values, work) in [("JSON sessions", work(session)), ("random bytes", work(random))] {
        for (name, clients, pipeline, ops) in LOADS {
            let case = format!("{values} from {name}");
            if !only.is_empty() && !only.iter().any(|word| case.contains(word)) {
                continue;
            }
            note(&format!("compression, {case}"));
            let mut found = [Vec::new(), Vec::new()];
            for at in (0..plan.rounds).flat_map(|round| [round % 2, 1 - round % 2]) {
                let load = Load { port: 0, clients, pipeline, rate: None, ops: plan.scaled(ops), work: work.clone() };
                found[at].push(one(&plan.products[0], ["no", "zstd"][at], load)?);
            }
            let of = |at: usize, figure: fn(&[f64; 3]) -> f64| found[at].iter().map(figure).collect::<Vec<_>>();
            let [plain, compressed] = [0, 1].map(|at| of(at, |figures| figures[1] + figures[2]));
            let mut row = vec![values.to_owned(), name.to_owned()];
            let cells = [
                of(1, |all| all[0]),
                of(0, |all| all[1]),
                of(1, |all| all[1]),
                of(0, |all| all[2]),
                of(1, |all| all[2]),
            ];
            row.extend(cells.iter().map(|rounds| format!("{:.2}", median(rounds))));
            row.push(format!("{:.2}", ratio(&compressed, &plain)));
            row.push(format!("{:.0} %", 100.0 * spread(&plain).max(spread(&compressed))));
            table.row(row);
        }
    }
    table.print(plan.csv);
    Ok(())
}
