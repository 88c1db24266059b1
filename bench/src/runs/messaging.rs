//! Streams and Pub/Sub: CPU per request, CPU per message delivered to many readers, and memory per entry.
//!
//! Each figure is taken on a fresh server, because these commands use up what they read.

use super::{Plan, measure, note};
use crate::figure::Figure;
use crate::load::{Load, fill};
use crate::server::Server;
use crate::table::Table;
use crate::work::Number::{Counted, Random};
use crate::work::Work;
use anyhow::{Context, Result, ensure};
use std::sync::atomic::AtomicBool;

const PIPELINE: usize = 16;
const STREAMS: u64 = 100;
const ADD: &str = "XADD s:########## * field @64";

/// Measures one figure with about so many requests.
type Case = fn(&Server, u64) -> Result<f64>;

const CASES: &[(&str, Case)] = &[
    ("XADD, µs", |server, ops| cpu(server, ops, ADD)),
    ("XADD MAXLEN ~ 1000, µs", |server, ops| cpu(server, ops, "XADD s:########## MAXLEN ~ 1000 * field @64")),
    ("XREADGROUP + XACK, µs", read_and_acknowledge),
    ("XRANGE_100, µs", |server, ops| {
        fill(server.port, 200 * STREAMS, Work::new(ADD, &[Counted(1, STREAMS)]))?;
        cpu(server, ops / 20, "XRANGE s:########## - + COUNT 100")
    }),
    ("PUBLISH to 100 subscribers, µs", publish),
    ("XREAD by 1000 waiters, µs per waiter", fan_out),
    ("entry of 64 B, resident bytes", |server, ops| bytes(server, 2 * ops, "XADD s * field @64")),
    ("entry of 3 short fields, resident bytes", |server, ops| {
        bytes(server, 2 * ops, "XADD s * sensor 1234 value 19.8 unit C")
    }),
    ("pending entry, resident bytes", |server, ops| {
        group_with_backlog(server, ops)?;
        bytes(server, ops, "XREADGROUP GROUP g c COUNT 1 STREAMS s >")
    }),
];

fn cpu(server: &Server, ops: u64, request: &str) -> Result<f64> {
    Ok(measure(server, PIPELINE, ops, Work::new(request, &[Random(STREAMS)]))?.1)
}

fn bytes(server: &Server, ops: u64, request: &str) -> Result<f64> {
    // The connections' buffers and the allocator's first blocks are not the data's.
    fill(server.port, 100_000, Work::new("ECHO @100", &[]))?;
    let before = server.rss_at_rest()?;
    fill(server.port, ops, Work::new(request, &[]))?;
    Ok((server.rss_at_rest()? as f64 - before as f64) / ops as f64)
}

/// Sends requests in order over one connection; the server's CPU µs for each.
fn in_order(server: &Server, ops: u64, work: Work) -> Result<f64> {
    let before = server.cpu()?;
    Load { port: server.port, clients: 1, pipeline: PIPELINE, rate: None, ops, work }.run(&AtomicBool::new(false))?;
    Ok((server.cpu()? - before) * 1e6 / ops as f64)
}

/// A group `g` that has yet to read the entries of `s`, whose ids count up from 10000000000-0.
fn group_with_backlog(server: &Server, entries: u64) -> Result<()> {
    in_order(server, entries, Work::new("XADD s 1##########-0 field @64", &[Counted(1, entries)]))?;
    server.control()?.ask("XGROUP CREATE s g 0").map(drop)
}

fn read_and_acknowledge(server: &Server, ops: u64) -> Result<f64> {
    let ops = ops / 2;
    group_with_backlog(server, ops)?;
    let requests = ["XREADGROUP GROUP g c COUNT 1 STREAMS s >", "XACK s g 1##########-0"];
    let cpu = in_order(server, ops, Work::several(&requests, &[Counted(1, ops)]))?;
    ensure!(server.control()?.ask("XPENDING s g")?.starts_with("0\n"), "entries were not acknowledged");
    Ok(cpu)
}

fn publish(server: &Server, ops: u64) -> Result<f64> {
    let mut subscribers = (0..100).map(|_| server.control()).collect::<Result<Vec<_>>>()?;
    for subscriber in &mut subscribers {
        subscriber.ask("SUBSCRIBE news")?;
    }
    let (mut publisher, message, batches) = (server.control()?, "x".repeat(64), ops / 1000);
    let before = server.cpu()?;
    for _ in 0..batches {
        publisher.send(&["PUBLISH", "news", &message], PIPELINE)?;
        for client in std::iter::once(&mut publisher).chain(&mut subscribers) {
            (0..PIPELINE).try_for_each(|_| client.answer().map(drop))?;
        }
    }
    Ok((server.cpu()? - before) * 1e6 / (batches as f64 * PIPELINE as f64))
}

/// What it costs to block a reader and to wake it with one entry.
fn fan_out(server: &Server, ops: u64) -> Result<f64> {
    let mut readers = (0..1000).map(|_| server.control()).collect::<Result<Vec<_>>>()?;
    let (mut writer, entries) = (server.control()?, ops / 10_000);
    writer.ask("PING")?;
    let before = server.cpu()?;
    for _ in 0..entries {
        for reader in &mut readers {
            reader.send(&["XREAD", "BLOCK", "0", "STREAMS", "s", "$"], 1)?;
        }
        let blocked = readers.len().to_string();
        let all_wait =
            (0..10_000).any(|_| writer.info("clients", "blocked_clients").is_ok_and(|count| count == blocked));
        ensure!(all_wait, "the readers do not block");
        let id = writer.ask("XADD s * field value")?;
        for reader in &mut readers {
            ensure!(reader.answer()?.contains(&id), "a reader got another entry");
        }
    }
    Ok((server.cpu()? - before) * 1e6 / (entries as f64 * readers.len() as f64))
}

/// Measures and prints the cases whose names contain one of `only`, or all.
pub fn run(plan: &Plan, only: &[String]) -> Result<Vec<Figure>> {
    let mut found = Vec::new();
    let mut ratios = plan.ratio_names();
    ratios.push("spread".to_owned());
    let mut table = Table::new(
        "Streams and Pub/Sub: CPU of the server at pipeline 16, and memory",
        &plan.columns(&["case"], &ratios),
    );
    for (name, case) in CASES.iter().filter(|(name, _)| only.is_empty() || only.iter().any(|part| name.contains(part)))
    {
        note(&format!("messaging, {name}"));
        let mut figures = vec![Vec::new(); plan.products.len()];
        for i in (0..plan.rounds).flat_map(|round| plan.order(round)) {
            let product = &plan.products[i];
            let figure = case(&product.start(&[])?, plan.scaled(500_000));
            figures[i].push(figure.with_context(|| format!("{name} on {}", product.name))?);
        }
        table.row([vec![(*name).to_owned()], plan.cells(&figures, 2)].concat());
        let (case, unit) = name.rsplit_once(", ").context("the name of a case ends with its unit")?;
        found.push(Figure::cost(case, &unit.replace("µs", "CPU µs"), figures));
    }
    table.print(plan.csv);
    Ok(found)
}
