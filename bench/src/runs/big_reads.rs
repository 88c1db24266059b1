//! How long one big read stalls the other clients, and how long the read itself takes.

use super::results::Results;
use super::{Plan, fill_keys, note};
use crate::figure::Better::Less;
use crate::figure::Figure;
use crate::load::{Load, fill};
use crate::server::Server;
use crate::table::median;
use crate::watch::Watch;
use crate::work::{Number, Work};
use anyhow::Result;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

const KEYS: u64 = 2_000_000;
const ELEMENTS: u64 = 1_000_000;
/// Each read with its request.
const READS: [(&str, &str); 6] = [
    ("KEYS", "KEYS *"),
    ("HGETALL", "HGETALL hash"),
    ("SMEMBERS", "SMEMBERS set"),
    ("ZRANGE", "ZRANGE zset 0 -1"),
    ("LRANGE", "LRANGE list 0 -1"),
    ("SINTERCARD", "SINTERCARD 2 set twin"),
];
const FILLS: [&str; 5] = [
    "HSET hash field:########## @16",
    "SADD set member:##########",
    "SADD twin member:##########",
    "ZADD zset ########## member:##########",
    "RPUSH list member:##########",
];
/// A round has the median of so many reads.
const TRIES: usize = 5;
/// The pings continue for this long after the reply, because freeing it may stall the server too.
const AFTERMATH: Duration = Duration::from_millis(50);

fn fill_all(plan: &Plan, server: &Server) -> Result<()> {
    fill_keys(server, plan.scaled(KEYS))?;
    let count = plan.scaled(ELEMENTS);
    for words in FILLS {
        let numbers = vec![Number::Counted(1, count); words.matches("##########").count()];
        fill(server.port, count, Work::new(words, &numbers))?;
    }
    Ok(())
}

/// The longest `PING` of another client, and the time until the reply's last byte, both in milliseconds.
fn measure(server: &Server, request: &str) -> Result<(f64, f64)> {
    let (watch, mut stalls, mut times) = (Watch::start(server)?, Vec::new(), Vec::new());
    for _ in 0..TRIES {
        watch.cut()?;
        let load =
            Load { port: server.port, clients: 1, pipeline: 1, rate: None, ops: 1, work: Work::new(request, &[]) };
        times.push(load.run(&AtomicBool::new(false))?.took.as_secs_f64() * 1e3);
        std::thread::sleep(AFTERMATH);
        stalls.push(watch.cut()?.max_ms());
    }
    Ok((median(&stalls), median(&times)))
}

/// Measures and prints.
pub fn run(plan: &Plan) -> Result<Vec<Figure>> {
    let servers = plan.in_parallel(|product| {
        let server = product.start(&[])?;
        fill_all(plan, &server).map(|()| server)
    })?;
    let mut ours = servers[0].control()?;
    let mut results = Results::new(plan);
    for round in 0..plan.rounds {
        note(&format!("big reads, round {} of {}", round + 1, plan.rounds));
        for (case, request) in READS {
            let mut on_worker_ms = f64::NAN;
            for i in plan.order(round) {
                let (stall_ms, took_ms) = measure(&servers[i], request)?;
                results.add(case, "longest PING, ms", Less, i, stall_ms);
                results.add(case, "the read, ms", Less, i, took_ms);
                if i == 0 {
                    on_worker_ms = took_ms;
                }
            }
            ours.ask("CONFIG SET big-read-threshold 0")?;
            let (_, on_loop_ms) = measure(&servers[0], request)?;
            ours.ask("CONFIG SET big-read-threshold 20000")?;
            results.add(case, "the read, worker / event loop", Less, 0, on_worker_ms / on_loop_ms);
        }
    }
    Ok(results.print(plan, &format!("One read of {} keys or {} elements", plan.scaled(KEYS), plan.scaled(ELEMENTS))))
}
