//! The group that `rekindle init` sets up, beside the nearest that a peer offers: two replicas, TLS, `appendfsync always` and HAProxy.
//!
//! ```text
//!   Rekindle   a third of the clients ─► each machine's primary-port ─► the primary ─► two voters
//!   a peer     all clients ─► HAProxy in TCP mode ─► the primary ─► two replicas
//! ```
//! The load comes from three processes of `rekindle benchmark`, which speaks TLS.

use super::init::{Case, Folders, MACHINES, Running, load, start_ours};
use super::results::Results;
use super::sync::until;
use super::{Plan, note};
use crate::figure::Better::{Less, More};
use crate::figure::Figure;
use crate::haproxy;
use crate::server::{Product, Server, cpu, first_thread_cpu};
use crate::table::median;
use anyhow::{Context, Result};

const CASES: [Case; 5] = [
    Case { command: "SET", clients: 1, pipeline: 1, requests: 2000 },
    Case { command: "SET", clients: 16, pipeline: 1, requests: 20_000 },
    Case { command: "SET", clients: 16, pipeline: 16, requests: 200_000 },
    Case { command: "GET", clients: 16, pipeline: 1, requests: 40_000 },
    Case { command: "GET", clients: 16, pipeline: 16, requests: 400_000 },
];

fn start_peer(product: &Product, folders: &Folders) -> Result<Running> {
    let [certificate, key, authority] = ["server.crt", "server.key", "ca.crt"].map(|name| folders.of_machine(0, name));
    let tls = ["--tls-cert-file", &certificate, "--tls-key-file", &key, "--tls-ca-cert-file", &authority];
    let options =
        ["--tls-auth-clients", "no", "--tls-replication", "yes", "--appendonly", "yes", "--appendfsync", "always"];
    let (ports, mut servers) = (folders.ports.iter().map(u16::to_string).collect::<Vec<_>>(), Vec::new());
    for port in &ports {
        let role: &[&str] = if servers.is_empty() { &[] } else { &["--replicaof", "127.0.0.1", &ports[0]] };
        servers.push(product.start(&[&tls[..], &options, &["--tls-port", port], role].concat())?);
    }
    let mut control = servers[0].control()?;
    control.ask(&format!("ACL SETUSER app on >{} ~* +@all", folders.password))?;
    control.ask_args(&["CONFIG", "SET", "client-output-buffer-limit", "slave 0 0 0"])?;
    until("the full syncs", || Ok(control.ask("INFO replication")?.matches("state=online").count() == 2))?;
    let port = folders.ports[0] + 1;
    let proxy = haproxy::start(port, folders.ports[0])?;
    Ok(Running {
        ports: vec![port; MACHINES],
        servers: servers.iter().map(Server::id).collect(),
        proxy: Some(proxy),
        _processes: (Vec::new(), servers),
    })
}

fn measure(plan: &Plan, product: usize, results: &mut Results) -> Result<()> {
    let is_ours = plan.products[product].is_ours();
    let folders = Folders::write(&plan.products[if is_ours { product } else { 0 }])?;
    let group = if is_ours {
        start_ours(&plan.products[product], &folders, &[])?
    } else {
        start_peer(&plan.products[product], &folders)?
    };
    let used = || -> Result<[f64; 2]> {
        let servers = group.servers.iter().map(|id| cpu(*id)).sum::<Result<f64>>()?;
        Ok([servers, servers + group.proxy.as_ref().map_or(Ok(0.0), |proxy| cpu(proxy.id()))?])
    };
    for case in CASES {
        let before = used()?;
        let reports = load(plan, &folders, &group.ports, case)?;
        let (after, per_request) = (used()?, 1e6 / (MACHINES as u64 * plan.scaled(case.requests)) as f64);
        let name = format!("{}, {} clients, pipeline {}", case.command, MACHINES as u64 * case.clients, case.pipeline);
        // Each process sends as many requests, so the slowest one decides how long all take.
        let slowest = reports.iter().map(|report| report.per_second).fold(f64::INFINITY, f64::min);
        results.add(&name, "requests/s", More, product, slowest * MACHINES as f64);
        let medians: Vec<f64> = reports.iter().map(|report| report.median_ms).collect();
        results.add(&name, "p50 ms", Less, product, median(&medians));
        results.add(&name, "p99 ms", Less, product, reports.iter().map(|report| report.p99_ms).fold(0.0, f64::max));
        results.add(&name, "CPU µs of the three servers", Less, product, (after[0] - before[0]) * per_request);
        results.add(&name, "the same with HAProxy's", Less, product, (after[1] - before[1]) * per_request);
    }
    Ok(())
}

/// With I/O threads, the primary's event loop on `primary-port` beside the same on the ordinary port. Both have TLS.
fn measure_io_threads(plan: &Plan, results: &mut Results) -> Result<()> {
    let folders = Folders::write(&plan.products[0])?;
    let group = start_ours(&plan.products[0], &folders, &["--io-threads", "2"])?;
    let case = Case { command: "GET", clients: 200, pipeline: 1, requests: 200_000 };
    let (ports, mut seconds) = ([group.ports[0], folders.ports[0]], [0.0; 2]);
    // The cost depends on how many requests a round finds, so the ports take turns.
    for turn in [0, 1, 1, 0, 0, 1] {
        let before = first_thread_cpu(group.servers[0])?;
        load(plan, &folders, &[ports[turn]], case)?;
        seconds[turn] += first_thread_cpu(group.servers[0])? - before;
    }
    let ratio = seconds[0] / seconds[1];
    results.add("GET, 200 clients, io-threads 2", "event loop's CPU, primary-port / ordinary port", Less, 0, ratio);
    Ok(())
}

/// Measures and prints.
pub fn run(plan: &Plan) -> Result<Vec<Figure>> {
    let mut results = Results::new(plan);
    for round in 0..plan.rounds {
        note(&format!("production, round {} of {}", round + 1, plan.rounds));
        for i in plan.order(round) {
            measure(plan, i, &mut results).context(plan.products[i].name.clone())?;
        }
        measure_io_threads(plan, &mut results)?;
    }
    Ok(results.print(plan, "The group of rekindle init; the peers have two replicas, TLS and HAProxy"))
}
