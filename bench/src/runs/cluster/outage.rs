//! How long writes stop when a primary is killed or hands over, in a cluster of three primaries with one replica each.

use super::client::{Client, counts_up};
use super::nodes::{await_agreement, three_shards, wait_until};
use super::{Plan, Results};
use crate::figure::Better::Less;
use crate::group::longest_gap;
use crate::server::{Product, Server};
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};

/// A key of each primary: their slots are 3300, 7365 and 15495.
const KEYS: [&str; 3] = ["b", "c", "a"];

fn writer(nodes: &[Server], shard: usize, pause: Duration) -> Result<Client> {
    let ports: Vec<u16> = nodes.iter().map(|node| node.port).collect();
    let writer = Client::start(&ports, &format!("INCR {}", KEYS[shard]), pause)?;
    ensure!(writer.latest_port() == Some(nodes[shard].port), "another node serves the key {}", KEYS[shard]);
    Ok(writer)
}

fn await_takeover(writer: &Client, replica: &Server) -> Result<()> {
    wait_until("the replica takes over", || Ok(writer.latest_port() == Some(replica.port))).context(replica.log())
}

/// Measures one round of `kill -9`.
pub fn kill(plan: &Plan, round: usize, results: &mut Results) -> Result<()> {
    for timeout_s in [2, 5] {
        // A kill lies anywhere between two pings, which are half of the timeout apart.
        let phase = (2 * round + 1) as f64 / (2 * plan.rounds) as f64;
        let warm_up = Duration::from_secs_f64(0.5 + phase * timeout_s as f64 / 2.0);
        // The nodes only wait for timers, so the clusters do not slow each other.
        let times = plan.in_parallel(|product| kill_one(product, timeout_s * 1000, warm_up))?;
        for (product, time) in times.iter().enumerate() {
            let case = format!("kill -9, node timeout {timeout_s} s");
            results.add(&case, "first write elsewhere, ms", Less, product, time.as_secs_f64() * 1000.0);
        }
    }
    Ok(())
}

fn kill_one(product: &Product, timeout_ms: u64, warm_up: Duration) -> Result<Duration> {
    let mut nodes = three_shards(product, timeout_ms)?;
    let writer = writer(&nodes, 0, Duration::from_millis(1))?;
    std::thread::sleep(warm_up);
    let began = Instant::now();
    nodes[0].kill()?;
    await_takeover(&writer, &nodes[3])?;
    let answers = writer.finish()?;
    Ok(answers.iter().find(|answer| answer.port == nodes[3].port).context("the replica has answered")?.at - began)
}

/// Measures one round of `CLUSTER FAILOVER`: once in each shard.
pub fn fail_over(plan: &Plan, round: usize, results: &mut Results) -> Result<()> {
    let clusters = plan.in_parallel(|product| three_shards(product, 5000))?;
    for shard in 0..KEYS.len() {
        for product in plan.order(round + shard) {
            let nodes = &clusters[product];
            let writer = writer(nodes, shard, Duration::from_micros(150))?;
            // The command lies anywhere between two turns of a timer of 100 ms.
            std::thread::sleep(Duration::from_millis(200 + ((round * KEYS.len() + shard) * 37 % 100) as u64));
            let began = Instant::now();
            nodes[3 + shard].control()?.ask("CLUSTER FAILOVER")?;
            await_takeover(&writer, &nodes[3 + shard])?;
            let answers = writer.finish()?;
            ensure!(counts_up(&answers), "{} lost an acknowledged write", plan.products[product].name);
            let last_before = answers.iter().rposition(|answer| answer.at < began).unwrap_or(0);
            let gap = longest_gap(&answers[last_before..]);
            results.add("CLUSTER FAILOVER", "longest gap, ms", Less, product, gap.as_secs_f64() * 1000.0);
            await_agreement(nodes, 3)?;
        }
    }
    Ok(())
}
