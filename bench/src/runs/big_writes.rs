//! How long one command that changes a million elements stalls the other clients.

use super::results::Results;
use super::{Plan, note};
use crate::figure::Better::Less;
use crate::figure::Figure;
use crate::load::{Load, fill};
use crate::server::Server;
use crate::watch::Watch;
use crate::work::{Number, Work};
use anyhow::Result;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

const ELEMENTS: u64 = 1_000_000;
/// Each key with the request that adds one element to it.
const FILLS: [(&str, &str); 4] = [
    ("hash", "HSET hash field:########## @16"),
    ("set", "SADD set member:##########"),
    ("string", "APPEND string element:##########"),
    ("zset", "ZADD zset ########## member:##########"),
];
const REMOVALS: [(&str, &str); 3] = [
    ("ZREMRANGEBYSCORE", "ZREMRANGEBYSCORE copy (1 +inf"),
    ("ZPOPMIN", "ZPOPMIN copy 999999"),
    ("ZPOPMAX", "ZPOPMAX copy 999999"),
];
/// The pings continue for this long after the reply, because freeing may stall the server too.
const AFTERMATH: Duration = Duration::from_millis(50);

/// Fills a server, and returns for each key the request that restores its value as `copy`.
fn restores(plan: &Plan, server: &Server) -> Result<Vec<Vec<u8>>> {
    let (count, mut requests) = (plan.scaled(ELEMENTS), Vec::new());
    for (key, words) in FILLS {
        let numbers = vec![Number::Counted(1, count); words.matches("##########").count()];
        fill(server.port, count, Work::new(words, &numbers))?;
        let mut request = Vec::new();
        crate::resp::command(&mut request, &[b"RESTORE", b"copy", b"0", &server.control()?.dump(key)?]);
        requests.push(request);
    }
    Ok(requests)
}

/// The longest `PING` of another client while something is done, in milliseconds.
fn stall_ms(server: &Server, action: impl FnOnce() -> Result<()>) -> Result<f64> {
    let watch = Watch::start(server)?;
    watch.cut()?;
    action()?;
    std::thread::sleep(AFTERMATH);
    Ok(watch.cut()?.max_ms())
}

fn measure(server: &Server, restores: &[Vec<u8>], product: usize, results: &mut Results) -> Result<()> {
    let mut control = server.control()?;
    let mut restore = |request: &[u8]| {
        control.ask("DEL copy")?;
        // A peer may free the old copy in the background.
        while control.info("memory", "lazyfree_pending_objects")? != "0" {
            std::thread::sleep(Duration::from_millis(10));
        }
        stall_ms(server, || control.send_bytes(request).and_then(|()| control.answer().map(drop)))
    };
    for ((key, _), request) in FILLS.into_iter().zip(restores) {
        results.add(&format!("RESTORE of a {key}"), "longest PING, ms", Less, product, restore(request)?);
    }
    for (at, (case, request)) in REMOVALS.into_iter().enumerate() {
        if at > 0 {
            restore(&restores[FILLS.len() - 1])?;
        }
        let load =
            Load { port: server.port, clients: 1, pipeline: 1, rate: None, ops: 1, work: Work::new(request, &[]) };
        let stall_ms = stall_ms(server, || load.run(&AtomicBool::new(false)).map(drop))?;
        results.add(case, "longest PING, ms", Less, product, stall_ms);
    }
    Ok(())
}

/// Measures and prints.
pub fn run(plan: &Plan) -> Result<Vec<Figure>> {
    let servers = plan.in_parallel(|product| {
        let server = product.start(&[])?;
        Ok((restores(plan, &server)?, server))
    })?;
    let mut results = Results::new(plan);
    for round in 0..plan.rounds {
        note(&format!("big writes, round {} of {}", round + 1, plan.rounds));
        for i in plan.order(round) {
            measure(&servers[i].1, &servers[i].0, i, &mut results)?;
        }
    }
    Ok(results.print(plan, &format!("One change of {} elements", plan.scaled(ELEMENTS))))
}
