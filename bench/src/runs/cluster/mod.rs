//! Cluster mode: what it costs beside a standalone server, how long its failovers take, and what moving data does to clients.

mod client;
mod cost;
mod moving;
mod nodes;
mod outage;

use super::results::Results;
use super::{Plan, note};
use crate::figure::Figure;
use anyhow::{Context, Result};

/// The rows that can be measured alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Row {
    /// CPU per SET and GET and memory per key, with and without cluster mode
    Cost,
    /// From kill -9 to the first write elsewhere
    Kill,
    /// A writer's gap in CLUSTER FAILOVER
    Failover,
    /// Time and stalls of CLUSTER MIGRATESLOTS
    Move,
    /// Whether CLUSTER MIGRATESLOTS finishes under a writer at full speed
    BusyMove,
    /// Stalls during MIGRATE of a large sorted set
    Migrate,
}

/// Measures these rows, or all, and prints them.
pub fn run(plan: &Plan, only: &[Row]) -> Result<Vec<Figure>> {
    let rows = if only.is_empty() { clap::ValueEnum::value_variants() } else { only };
    let mut results = Results::new(plan);
    for round in 0..plan.rounds {
        note(&format!("cluster, round {} of {}", round + 1, plan.rounds));
        for row in rows {
            let measured = match row {
                Row::Cost => cost::measure(plan, round, &mut results),
                Row::Kill => outage::kill(plan, round, &mut results),
                Row::Failover => outage::fail_over(plan, round, &mut results),
                Row::Move => moving::idle(plan, round, &mut results),
                // This row counts its own tries.
                Row::BusyMove if round > 0 => Ok(()),
                Row::BusyMove => moving::busy(plan, &mut results),
                Row::Migrate => moving::large_key(plan, round, &mut results),
            };
            measured.with_context(|| format!("{row:?}"))?;
        }
    }
    Ok(results.print(plan, "Cluster mode"))
}
