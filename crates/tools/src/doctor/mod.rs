//! `rekindle doctor`: examines a whole group or cluster, and changes nothing.
//!
//! This file collects the facts (`facts.rs`, `rehearsal.rs`, `refused.rs`), `rules/` turns them into findings without any I/O, and
//! `output.rs` prints those. The findings about the group's present state come from `client::health`, and the rules here add those about its set-up.

mod facts;
#[cfg(any(test, feature = "fuzz"))]
mod fuzz;
mod output;
mod refused;
mod rehearsal;
mod rules;
pub(crate) mod users;

#[cfg(any(test, feature = "fuzz"))]
pub use fuzz::fuzz_doctor;

use client::access::GroupAccess;
use client::health::{Severity, advise_for_shards};
use client::topology::{Discovery, Node, Topology};
use facts::{Details, Facts};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// The exit status if nothing could be examined. All four are those of monitoring plugins.
const UNKNOWN: u8 = 3;

/// Examines a group or a cluster of Rekindle, Redis or Valkey servers, and changes nothing.
#[derive(clap::Parser, Debug)]
#[command(name = "rekindle doctor", version)]
#[command(
    after_help = "Exit status: 0 nothing but notes, 1 a warning, 2 something critical, 3 nothing could be examined."
)]
pub struct Options {
    #[command(flatten)]
    group: GroupAccess,
    /// Measure the write rate for this many seconds.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=3600))]
    sample: u64,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    client::tool::run(args, UNKNOWN, run)
}

fn run(options: &Options) -> Result<u8, String> {
    let discovery = options.group.discovery()?;
    let began = Instant::now();
    let topology = discovery.discover().map_err(|error| error.to_string())?;
    std::thread::sleep(Duration::from_secs(options.sample));
    let set_up = crate::set_up::read(options.group.folder().as_ref(), &discovery, &topology);
    let facts = collect(&discovery, topology, began);
    let health = rules::health(&facts, &set_up);
    let mut findings = rules::examine(&facts, &health);
    advise_for_shards(&facts.topology, set_up.folder.as_ref(), &mut findings);
    crate::findings::print(&if options.json {
        output::json(&facts, &health, &findings)
    } else {
        output::text(&facts, &health, &findings).into_bytes()
    })
    .map_err(|error| format!("cannot print: {error}"))?;
    Ok(match findings.iter().map(|finding| finding.severity).max() {
        None | Some(Severity::Note) => 0,
        Some(Severity::Warning) => 1,
        Some(Severity::Critical) => 2,
    })
}

/// Asks the servers that have answered the discovery for their details.
fn collect(discovery: &Discovery, topology: Topology, began: Instant) -> Facts {
    let is_asked = |node: &&Node| node.is_server() && node.report.is_ok();
    let servers: Vec<&Node> = topology.nodes.iter().filter(is_asked).collect();
    let mut replies = discovery.call_all(&servers, Details::commands()).into_iter();
    let elapsed = began.elapsed();
    let details = |node: &Node| {
        let report = node.report.as_ref().ok().filter(|_| is_asked(&node))?;
        Some(replies.next()?.map(|replies| Details::parse(report, &replies, elapsed)))
    };
    let details = topology.nodes.iter().map(details).collect();
    let has_certificate = discovery.tls.as_ref().is_some_and(|tls| !tls.identity.certificate.is_empty());
    let mut facts = Facts { topology, details, rehearsals: Vec::new(), refused: Vec::new(), has_certificate };

    let ask = |node: &Node, commands| discovery.call_all(&[node], commands).remove(0);
    let user = discovery.login.as_ref().and_then(|login| login.user.as_deref());
    facts.refused = refused::read(&ask, &facts, user.unwrap_or("default"));
    facts.rehearsals = rehearsal::rehearse(&ask, &facts);
    facts
}
