//! The group that `rekindle init` sets up, beside the nearest that a peer offers: two replicas, TLS, `appendfsync always` and HAProxy.
//!
//! ```text
//!   Rekindle   a third of the clients ─► each machine's primary-port ─► the primary ─► two voters
//!   a peer     all clients ─► HAProxy in TCP mode ─► the primary ─► two replicas
//! ```
//! The load comes from three processes of `rekindle benchmark`, which speaks TLS.

use super::results::Results;
use super::sync::until;
use super::{Plan, note};
use crate::figure::Better::{Less, More};
use crate::figure::Figure;
use crate::haproxy;
use crate::process::Folder;
use crate::server::{Helper, Product, Server, cpu, first_thread_cpu};
use crate::table::median;
use anyhow::{Context, Result, ensure};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

const MACHINES: usize = 3;
const LIMIT: Duration = Duration::from_secs(120);

/// What each of the three processes sends.
#[derive(Clone, Copy)]
struct Case {
    command: &'static str,
    clients: u64,
    pipeline: u64,
    requests: u64,
}

const CASES: [Case; 5] = [
    Case { command: "SET", clients: 1, pipeline: 1, requests: 2000 },
    Case { command: "SET", clients: 16, pipeline: 1, requests: 20_000 },
    Case { command: "SET", clients: 16, pipeline: 16, requests: 200_000 },
    Case { command: "GET", clients: 16, pipeline: 1, requests: 40_000 },
    Case { command: "GET", clients: 16, pipeline: 16, requests: 400_000 },
];

/// The folders that `rekindle init` has written. The peers use its certificates too.
struct Folders {
    folder: Folder,
    /// The first of each machine's three ports.
    ports: Vec<u16>,
    password: String,
}

/// Runs a program to its end, and returns what it has printed.
fn output_of(program: &Path, words: &[&str]) -> Result<String> {
    Helper::start(program, words)?.output(LIMIT)
}

/// The first of so many free ports in a row. They lie below the ports that the system gives to outgoing connections.
fn free_ports(count: u16) -> Result<u16> {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    (7100..8000).step_by(count.into()).find(|first| (*first..first + count).all(is_free)).context("no ports are free")
}

impl Folders {
    fn write(ours: &Product) -> Result<Folders> {
        let (folder, first) = (Folder::new()?, free_ports(3 * MACHINES as u16)?);
        let ports: Vec<u16> = (first..).step_by(3).take(MACHINES).collect();
        let (at, program) = (folder.path().display().to_string(), ours.path.display().to_string());
        let hosts: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let words = ["-C", &at, &program, "init", "group", &hosts[0], &hosts[1], &hosts[2], "--data-dir", &at];
        let output = output_of(Path::new("env"), &words)?;
        let password = std::fs::read_to_string(folder.path().join("group/admin/app.password")).context(output)?;
        Ok(Folders { folder, ports, password: password.trim().to_owned() })
    }

    fn file(&self, name: &str) -> String {
        self.folder.path().join("group").join(name).display().to_string()
    }

    fn of_machine(&self, machine: usize, name: &str) -> String {
        self.file(&format!("127.0.0.1-{}/{name}", self.ports[machine]))
    }
}

/// Three servers that run, the primary first.
struct Running {
    /// Where the three processes of the load connect.
    ports: Vec<u16>,
    servers: Vec<u32>,
    proxy: Option<Helper>,
    _processes: (Vec<Helper>, Vec<Server>),
}

fn await_port(port: u16) -> Result<()> {
    until("the start", || Ok(TcpStream::connect(("127.0.0.1", port)).is_ok()))
}

fn start_ours(product: &Product, folders: &Folders, options: &[&str]) -> Result<Running> {
    let mut servers = Vec::new();
    for (machine, port) in folders.ports.iter().enumerate() {
        let file = folders.of_machine(machine, "rekindle.conf");
        servers.push(Helper::start(&product.path, &[&["server", &file], options].concat())?);
        await_port(*port)?;
    }
    let (variable, program) = (format!("REKINDLE_GROUP={}", folders.file("admin")), product.path.display().to_string());
    let output = output_of(Path::new("env"), &[&variable, &program, "group", "found"])?;
    ensure!(output.contains("Founded"), "the group was not founded: {output}");
    Ok(Running {
        ports: folders.ports.iter().map(|port| port + 1).collect(),
        servers: servers.iter().map(Helper::id).collect(),
        proxy: None,
        _processes: (servers, Vec::new()),
    })
}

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

/// What one process of the load reports.
#[derive(Debug, PartialEq)]
struct Report {
    per_second: f64,
    median_ms: f64,
    p99_ms: f64,
}

/// Reads the output of `--csv`, whose columns are test, rate, mean, least, p50, p95, p99 and longest.
fn parse_report(output: &str) -> Option<Report> {
    let cells: Vec<&str> = output.lines().last()?.split(',').map(|cell| cell.trim_matches('"')).collect();
    let number = |at: usize| cells.get(at)?.parse().ok();
    Some(Report { per_second: number(1)?, median_ms: number(4)?, p99_ms: number(6)? })
}

/// Runs one process of the load for each port, all at once.
fn load(plan: &Plan, folders: &Folders, ports: &[u16], case: Case) -> Result<Vec<Report>> {
    let (authority, mut processes) = (folders.file("admin/ca.crt"), Vec::new());
    let Case { command, clients, pipeline, requests } = case;
    for port in ports {
        let numbers =
            format!("-p {port} -t {command} -c {clients} -P {pipeline} -n {} -d 64 -r 100000", plan.scaled(requests));
        let mut words =
            vec!["benchmark", "--csv", "--tls", "--cacert", &authority, "--user", "app", "-a", &folders.password];
        words.extend(numbers.split(' '));
        processes.push(Helper::start(&plan.products[0].path, &words)?);
    }
    let report = |process: Helper| {
        let output = process.output(LIMIT)?;
        parse_report(&output).with_context(|| format!("the load has failed: {output}"))
    };
    processes.into_iter().map(report).collect()
}

fn measure(plan: &Plan, product: usize, results: &mut Results) -> Result<()> {
    let folders = Folders::write(&plan.products[0])?;
    let group = if plan.products[product].is_ours() {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_the_last_line_and_an_error_is_none() {
        let output = "\"test\",\"rps\"\n\"SET\",\"1500.50\",\"0.6\",\"0.1\",\"0.5\",\"0.9\",\"1.25\",\"3.0\"\n";
        assert_eq!(parse_report(output), Some(Report { per_second: 1500.5, median_ms: 0.5, p99_ms: 1.25 }));
        assert_eq!(parse_report("Error from server: NOAUTH\n"), None);
    }
}
