//! `rekindle proxy` beside HAProxy, in front of the same group of `rekindle init`.
//!
//! Both take plain connections on the loopback, and speak TLS to the primary. HAProxy is told where the primary is, and
//! checks nothing.

use super::free_port;
use crate::figure::Better::Less;
use crate::haproxy;
use crate::runs::init::{Case, Folders, Running, plain_load, start_ours, start_proxy};
use crate::runs::results::Results;
use crate::runs::{Plan, note};
use crate::server::{Helper, all_threads_cpu, rss};
use crate::table::median;
use anyhow::Result;
use std::time::{Duration, Instant};

const IDLE_CLIENTS: usize = 100;
const IDLE_TIME: Duration = Duration::from_secs(5);
const CASES: [Case; 3] = [
    Case { command: "GET", clients: 48, pipeline: 1 },
    Case { command: "GET", clients: 48, pipeline: 16 },
    Case { command: "SET", clients: 48, pipeline: 1 },
];

/// One of the two ways to the group.
struct Front {
    name: &'static str,
    port: u16,
    process: Helper,
}

fn start_fronts(plan: &Plan, folders: &Folders, group: &Running) -> Result<[Front; 2]> {
    let (process, port) = start_proxy(&plan.products[0], folders)?;
    let ours = Front { name: "rekindle proxy", port, process };

    let port = free_port()?;
    let process = haproxy::start_encrypting(port, group.ports[0], &folders.file("admin/ca.crt"))?;
    Ok([ours, Front { name: "HAProxy", port, process }])
}

/// Measures and prints what requests and idle clients cost.
pub fn measure(plan: &Plan) -> Result<()> {
    let folders = Folders::write(&plan.products[0])?;
    let group = start_ours(&plan.products[0], &folders, &[])?;
    let mut fronts = start_fronts(plan, &folders, &group)?;
    let mut results = Results::new(plan);

    for front in &fronts {
        at_rest(&folders, front, &mut results)?;
    }

    for round in 0..plan.rounds {
        note(&format!("the proxy, round {} of {}", round + 1, plan.rounds));
        one_client(plan, &folders, &fronts, &mut results)?;
        for case in CASES {
            for front in &fronts {
                at_full_speed(plan, &folders, (&group, front), case, &mut results)?;
            }
        }
        fronts.reverse();
    }

    results.print(plan, "rekindle proxy and HAProxy in front of the same group");
    Ok(())
}

fn at_rest(folders: &Folders, front: &Front, results: &mut Results) -> Result<()> {
    let _clients = (0..IDLE_CLIENTS).map(|_| folders.plain_client(front.port)).collect::<Result<Vec<_>>>()?;
    let id = front.process.id();

    let before = all_threads_cpu(id)?;
    std::thread::sleep(IDLE_TIME);
    let share = (all_threads_cpu(id)? - before) / IDLE_TIME.as_secs_f64();

    let case = format!("{IDLE_CLIENTS} idle clients");
    results.add(&case, &format!("% of a core, {}", front.name), Less, 0, share * 100.0);
    results.add(&case, &format!("resident MB, {}", front.name), Less, 0, rss(id)? as f64 / 1e6);
    Ok(())
}

/// The fronts take turns with each request, so that a slow spell of the machine hits both.
fn one_client(plan: &Plan, folders: &Folders, fronts: &[Front; 2], results: &mut Results) -> Result<()> {
    for request in ["GET k", "SET k v"] {
        let mut clients = [folders.plain_client(fronts[0].port)?, folders.plain_client(fronts[1].port)?];
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..plan.scaled(1000) {
            for (client, times) in clients.iter_mut().zip(&mut times) {
                let began = Instant::now();
                client.ask(request)?;
                times.push(began.elapsed().as_secs_f64() * 1e6);
            }
        }

        for (front, times) in fronts.iter().zip(&times) {
            results.add(&format!("{request}, one client"), &format!("p50 µs, {}", front.name), Less, 0, median(times));
        }
    }
    Ok(())
}

fn at_full_speed(
    plan: &Plan,
    folders: &Folders,
    (group, front): (&Running, &Front),
    case: Case,
    results: &mut Results,
) -> Result<()> {
    let used = || -> Result<[f64; 2]> {
        let own = all_threads_cpu(front.process.id())?;
        let servers = group.servers.iter().map(|id| all_threads_cpu(*id)).sum::<Result<f64>>()?;
        Ok([own, own + servers])
    };
    let requests = plan.scaled(40_000) * case.pipeline;

    let before = used()?;
    let report = plain_load(plan, folders, front.port, case, requests)?;
    let after = used()?;

    let name = format!("{}, {} clients, pipeline {}", case.command, case.clients, case.pipeline);
    results.add(&name, &format!("p50 ms, {}", front.name), Less, 0, report.median_ms);
    for (at, unit) in ["CPU µs", "the same with the servers'"].into_iter().enumerate() {
        let per_request = (after[at] - before[at]) * 1e6 / requests as f64;
        results.add(&name, &format!("{unit}, {}", front.name), Less, 0, per_request);
    }
    Ok(())
}
