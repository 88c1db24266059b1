//! The commit quorum: what it costs beside asynchronous replication and beside `WAIT`, and how long its failovers take.

mod cost;
mod durable;
mod outage;

use super::results::Results;
use super::{Plan, note};
use crate::figure::Figure;
use crate::server::{Product, Server};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

/// The rows that can be measured alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Row {
    /// SET by 50 clients in pipelines of 16
    Throughput,
    /// SET by one client
    Latency,
    /// CPU per GET of committed keys
    Reads,
    /// SET by one client under appendfsync always, also with slow syncs
    Durable,
    /// From kill -9 to the first write elsewhere
    Kill,
    /// From a partition to the first write elsewhere
    Partition,
    /// The longest gap in a planned FAILOVER
    Failover,
}

/// The options of a voter. Its data is thrown away after the run, so the group may found itself.
pub const VOTERS: [&str; 4] = ["--quorum-voters", "3", "--quorum-bootstrap", "yes"];

/// Measures these rows, or all, and prints them.
pub fn run(plan: &Plan, only: &[Row]) -> Result<Vec<Figure>> {
    let rows = if only.is_empty() { clap::ValueEnum::value_variants() } else { only };
    let mut results = Results::new(plan);
    for round in 0..plan.rounds {
        note(&format!("quorum, round {} of {}", round + 1, plan.rounds));
        cost::measure(plan, round, rows, &mut results)?;
        if rows.contains(&Row::Durable) {
            durable::measure(plan, round, &mut results)?;
        }
        outage::measure(&plan.products[0], round, rows, &mut results)?;
    }
    Ok(results.print(plan, "Commit quorum of three; the peers use WAIT 1"))
}

/// Starts a primary and two replicas with these options.
fn start_three(product: &Product, options: &[&str]) -> Result<Vec<Server>> {
    let primary = product.start(options)?;
    let port = primary.port.to_string();
    let replica = || product.start(&[options, &["--replicaof", "127.0.0.1", &port]].concat());
    Ok(vec![primary, replica()?, replica()?])
}

/// Waits until a primary's `INFO replication` meets a condition.
fn await_info(primary: &Server, condition: impl Fn(&str) -> bool) -> Result<()> {
    let limit = Instant::now() + Duration::from_secs(20);
    let mut control = primary.control()?;
    while !condition(&control.ask("INFO replication")?) {
        ensure!(Instant::now() < limit, "the group did not form\n{}", primary.log());
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

fn leads_three(info: &str) -> bool {
    info.contains("quorum_state:leading") && info.contains("quorum_voters_up:3")
}
