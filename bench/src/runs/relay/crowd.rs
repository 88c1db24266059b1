//! Many clients behind the relays of `rekindle init`. A peer whose program is named `rekindle` is measured too, such as an earlier release.

use crate::figure::Better::{Less, More};
use crate::runs::init::{Case, Client, Folders, MACHINES, load, start_ours};
use crate::runs::results::Results;
use crate::runs::sync::until;
use crate::runs::{Plan, note};
use crate::server::{cpu, rss};
use crate::table::median;
use anyhow::{Context, Result, anyhow, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const IDLE: usize = 5000;
const WORKERS: usize = 200;
const SHORT: usize = 300;
/// The machines, by their parts in a crowd's failover.
const PRIMARY: usize = 0;
const RELAY: usize = 1;
const SUCCESSOR: usize = 2;

fn each_round(plan: &Plan, title: &str, measure: fn(&Plan, usize, &mut Results) -> Result<()>) -> Result<()> {
    let mut results = Results::new(plan);
    for round in 0..plan.rounds {
        note(&format!("{title}, round {} of {}", round + 1, plan.rounds));
        for product in plan.order(round).into_iter().filter(|at| plan.products[*at].is_ours()) {
            measure(plan, product, &mut results).context(plan.products[product].name.clone())?;
        }
    }
    results.print(plan, title);
    Ok(())
}

/// Measures and prints what a crowd costs, and how it gets through a planned failover.
pub fn hold(plan: &Plan) -> Result<()> {
    let files = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files })?;
    each_round(plan, "A crowd on one relay", hold_once)
}

/// Measures and prints what relayed requests cost.
pub fn write(plan: &Plan) -> Result<()> {
    each_round(plan, "Requests through relays", write_once)
}

fn descriptors(process: u32) -> Result<f64> {
    Ok(std::fs::read_dir(format!("/proc/{process}/fd"))?.count() as f64)
}

/// The sockets of this machine that lead to a port, also those that linger after their close.
fn sockets_to(port: u16) -> Result<f64> {
    let (table, end) = (std::fs::read_to_string("/proc/net/tcp")?, format!(":{port:04X}"));
    let leads_there = |line: &&str| line.split_whitespace().nth(2).is_some_and(|remote| remote.ends_with(&end));
    Ok(table.lines().filter(leads_there).count() as f64)
}

fn hold_once(plan: &Plan, product: usize, results: &mut Results) -> Result<()> {
    let folders = Folders::write(&plan.products[product])?;
    // Our crowd fits only if each client counts once. An earlier release may count it twice.
    let maxclients = (IDLE + WORKERS) * if product == 0 { 1 } else { 2 } + 100;
    let group = start_ours(&plan.products[product], &folders, &["--maxclients", &maxclients.to_string()])?;
    let (primary, relay, port) = (group.servers[PRIMARY], group.servers[RELAY], group.ports[RELAY]);
    let mut observer = folders.client(port)?;

    let before = [sockets_to(folders.ports[PRIMARY])?, cpu(primary)?];
    for _ in 0..SHORT {
        folders.client(port)?.ask("PING")?;
    }
    let (case, count) = ("a short connection", SHORT as f64);
    results.add(
        case,
        "sockets to the primary",
        Less,
        product,
        (sockets_to(folders.ports[PRIMARY])? - before[0]) / count,
    );
    results.add(case, "CPU µs of the primary", Less, product, (cpu(primary)? - before[1]) * 1e6 / count);

    let usage = || -> Result<[f64; 4]> {
        Ok([rss(primary)? as f64 / 1000.0, descriptors(primary)?, rss(relay)? as f64 / 1000.0, descriptors(relay)?])
    };
    let before = usage()?;
    let mut idle = (0..IDLE).map(|_| folders.client(port)).collect::<Result<Vec<Client>>>()?;
    let units = ["KB on the primary", "descriptors on the primary", "KB on the relay", "descriptors on the relay"];
    for ((unit, after), before) in units.into_iter().zip(usage()?).zip(before) {
        results.add("an idle client", unit, Less, product, (after - before) / IDLE as f64);
    }

    let mut workers = (0..WORKERS).map(|_| folders.client(port)).collect::<Result<Vec<Client>>>()?;
    workers.iter_mut().try_for_each(|worker| worker.send(&["BLPOP", "jobs", "0"], 1))?;
    until("the workers", || Ok(observer.info("clients", "blocked_clients")? == WORKERS.to_string()))?;
    let pause = longest_pause(&folders, &group.ports, || {
        let successor = format!("127.0.0.1:{}", folders.ports[SUCCESSOR]);
        let output = folders.run_group(&plan.products[product], &["failover", &successor])?;
        let info = folders.client(group.ports[SUCCESSOR])?.info("server", "process_id")?;
        ensure!(info == group.servers[SUCCESSOR].to_string(), "the failover has failed: {output}");
        // The crowd may still be moving.
        std::thread::sleep(Duration::from_secs(2));
        Ok(())
    })?;
    let case = "a planned failover";
    results.add(case, "longest pause of a writer, ms", Less, product, pause.as_secs_f64() * 1e3);
    let answering = idle.iter_mut().filter_map(|client| client.ask("PING").ok()).count();
    results.add(case, "idle clients that survive", More, product, answering as f64);
    folders.client(port)?.ask(&format!("RPUSH jobs{}", " job".repeat(WORKERS)))?;
    let served = workers.iter_mut().filter_map(|worker| worker.answer().ok()).count();
    results.add(case, "blocked workers that survive", More, product, served as f64);
    Ok(())
}

/// The longest time without an acknowledged write at any of these ports, while something is done. A writer that is closed connects again.
fn longest_pause(folders: &Folders, ports: &[u16], action: impl FnOnce() -> Result<()>) -> Result<Duration> {
    let is_over = AtomicBool::new(false);
    let write = |port: u16, mut client: Client| {
        let (mut written, mut longest) = (Instant::now(), Duration::ZERO);
        while !is_over.load(Relaxed) {
            if client.ask("INCR writes").is_ok() {
                longest = longest.max(std::mem::replace(&mut written, Instant::now()).elapsed());
            } else if let Ok(new) = folders.client(port) {
                client = new;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        longest.max(written.elapsed())
    };
    let clients = ports.iter().map(|port| folders.client(*port)).collect::<Result<Vec<Client>>>()?;
    std::thread::scope(|scope| {
        let writers: Vec<_> =
            ports.iter().zip(clients).map(|(port, client)| scope.spawn(|| write(*port, client))).collect();
        let outcome = action();
        is_over.store(true, Relaxed);
        let mut longest = Duration::ZERO;
        for writer in writers {
            longest = longest.max(writer.join().map_err(|_| anyhow!("a writer panicked"))?);
        }
        outcome.map(|()| longest)
    })
}

fn write_once(plan: &Plan, product: usize, results: &mut Results) -> Result<()> {
    let folders = Folders::write(&plan.products[product])?;
    let group = start_ours(&plan.products[product], &folders, &[])?;
    let used = || group.servers.iter().map(|id| cpu(*id)).sum::<Result<f64>>();
    let (case, before) = (Case { command: "SET", clients: 16, pipeline: 1 }, used()?);
    let requests = plan.scaled(20_000);
    load(plan, &folders, &group.ports, case, requests)?;
    let per_request = (used()? - before) * 1e6 / (MACHINES as u64 * requests) as f64;
    results.add("SET, 48 clients", "CPU µs of the three servers", Less, product, per_request);
    // `PING` needs no disk, so it shows the relay alone.
    for request in ["SET k v", "PING"] {
        let (mut client, mut times) = (folders.client(group.ports[RELAY])?, Vec::new());
        for _ in 0..plan.scaled(2000) {
            let began = Instant::now();
            client.ask(request)?;
            times.push(began.elapsed().as_secs_f64() * 1e6);
        }
        results.add(&format!("{request}, one relayed client"), "p50 µs", Less, product, median(&times));
    }
    Ok(())
}
