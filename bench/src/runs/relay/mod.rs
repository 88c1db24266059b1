//! `primary-port`: what relaying costs beside HAProxy, and how long its clients wait when the primary changes.

mod cost;
mod crowd;
mod messages;
mod outage;
mod proxy;
mod receipts;

use super::Plan;
use crate::server::{Product, Server};
use anyhow::{Context, Result};
use std::net::TcpListener;

/// The rows that can be measured alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Row {
    /// CPU per GET and added latency, beside HAProxy
    Cost,
    /// The longest gap in planned handovers
    Handover,
    /// From the first direct write after kill -9 to the first through the port
    Kill,
    /// 5200 clients of one relay of `rekindle init`: their cost, and a planned failover
    Crowd,
    /// CPU of 48 writers and latency of one relayed client, in the group of `rekindle init`
    Writers,
    /// `rekindle proxy` beside HAProxy in front of that group: latency, CPU, and the cost of idle clients
    Proxy,
    /// The bytes that receipts add to the stream and to the archive
    Receipts,
    /// The price of `quorum-commit-messages`, and 10,000 subscribers of the proxy in a crash
    Messages,
}

/// Measures these rows, or all, and prints them.
pub fn run(plan: &Plan, only: &[Row]) -> Result<()> {
    let rows = if only.is_empty() { clap::ValueEnum::value_variants() } else { only };
    for row in rows {
        let measured = match row {
            Row::Cost => cost::measure(plan),
            Row::Handover => outage::hand_over(plan),
            Row::Kill => outage::kill(plan),
            Row::Crowd => crowd::hold(plan),
            Row::Writers => crowd::write(plan),
            Row::Proxy => proxy::measure(plan),
            Row::Receipts => receipts::measure(plan),
            Row::Messages => messages::measure(plan),
        };
        measured.with_context(|| format!("{row:?}"))?;
    }
    Ok(())
}

fn free_port() -> Result<u16> {
    Ok(TcpListener::bind(("127.0.0.1", 0))?.local_addr()?.port())
}

/// Starts a server, and returns it with its `primary-port`.
pub(super) fn start(product: &Product, options: &[&str]) -> Result<(Server, u16)> {
    let port = free_port()?;
    Ok((product.start(&[options, &["--primary-port", &port.to_string()]].concat())?, port))
}

/// The last cell of a row.
pub(super) fn verdict(value: f64, target: f64) -> String {
    format!("{target}: {}", if value <= target { "met" } else { "MISSED" })
}
