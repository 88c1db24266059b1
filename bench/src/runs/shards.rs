//! Three shards from `rekindle init --shards`, beside one group and beside a peer's cluster with the same durability.
//!
//! All servers have TLS and `appendfsync always`. A peer's client ends each batch with `WAIT 1 0`, as in
//! `quorum/durable.rs`, so that two disks have its writes.

use super::init::{Client, Folders, MACHINES, Running, SHARD_STEP, await_port, start_ours};
use super::results::Results;
use super::sync::until;
use super::{Plan, note};
use crate::figure::Better::{Less, More};
use crate::figure::Figure;
use crate::resp;
use crate::server::{Helper, Product, Server, cpu};
use anyhow::{Context, Result, anyhow};
use std::time::{Duration, Instant};

const SHARDS: u16 = 3;
const SLOTS: usize = 16_384;
/// A hash tag for each third of the slots.
const TAGS: [&str; SHARDS as usize] = ["b", "c", "a"];
const CLIENTS: usize = 48;
const KEYS_PER_CLIENT: u64 = 2000;
/// How long a case runs, unless it is to be quick.
const CASE_MS: u64 = 4000;
/// CPU time is counted in steps of 10 ms, so a shorter rest could not tell 1 % from 2 %.
const REST: Duration = Duration::from_secs(4);

fn ports_of(folders: &Folders, shard: u16) -> Vec<u16> {
    folders.ports.iter().map(|port| port + SHARD_STEP * shard).collect()
}

fn primary_of(folders: &Folders, shard: u16) -> Result<u16> {
    for port in ports_of(folders, shard) {
        if folders.client(port)?.info("replication", "role")? == "master" {
            return Ok(port);
        }
    }
    Err(anyhow!("shard {} has no primary", shard + 1))
}

fn start_shards(product: &Product, folders: &Folders) -> Result<Running> {
    let program = product.path.display().to_string();
    let mut servers = Vec::new();
    for shard in 0..SHARDS {
        let name = if shard == 0 { "rekindle.conf".into() } else { format!("shard-{}.conf", shard + 1) };
        for (machine, port) in ports_of(folders, shard).into_iter().enumerate() {
            let file = folders.of_machine(machine, &name);
            servers
                .push(Helper::start("env", &[&folders.syncs.variables()[..], &[&program, "server", &file]].concat())?);
            await_port(port)?;
        }
    }

    folders.found(product)?;
    Ok(Running {
        ports: (0..SHARDS).map(|shard| primary_of(folders, shard)).collect::<Result<_>>()?,
        servers: servers.iter().map(Helper::id).collect(),
        proxy: None,
        _processes: (servers, Vec::new()),
    })
}

fn start_node(product: &Product, folders: &Folders, port: u16) -> Result<Server> {
    let [certificate, key, authority] = ["server.crt", "server.key", "ca.crt"].map(|name| folders.of_machine(0, name));
    let rest = format!(
        "--tls-port {port} --tls-auth-clients no --tls-replication yes --tls-cluster yes --cluster-enabled yes \
         --appendonly yes --appendfsync always"
    );
    let mut options = vec!["--tls-cert-file", &certificate, "--tls-key-file", &key, "--tls-ca-cert-file", &authority];
    options.extend(rest.split(' '));

    let node = product.start_under("env", &folders.syncs.variables(), &options)?;
    node.control()?.ask(&format!("ACL SETUSER app on >{} ~* +@all", folders.password))?;
    Ok(node)
}

fn await_text(node: &Server, command: &str, text: &str) -> Result<()> {
    let mut control = node.control()?;
    until(text, || Ok(control.ask(command)?.contains(text)))
}

fn start_cluster(product: &Product, folders: &Folders) -> Result<Running> {
    let ports: Vec<u16> = (0..SHARDS).flat_map(|shard| ports_of(folders, shard)).collect();
    let mut nodes = Vec::new();
    for (at, port) in ports.iter().enumerate() {
        let node = start_node(product, folders, *port)?;
        let mut control = node.control()?;
        control.ask(&format!("CLUSTER SET-CONFIG-EPOCH {}", at + 1))?;
        if at % MACHINES == 0 {
            let [first, end] = [at, at + MACHINES].map(|at| at * SLOTS / ports.len());
            control.ask(&format!("CLUSTER ADDSLOTSRANGE {first} {}", end - 1))?;
        }
        for other in &ports[..at] {
            control.ask(&format!("CLUSTER MEET 127.0.0.1 {other}"))?;
        }
        nodes.push(node);
    }

    for shard in nodes.chunks(MACHINES) {
        let id = shard[0].control()?.ask("CLUSTER MYID")?;
        for replica in &shard[1..] {
            await_text(replica, "CLUSTER NODES", &id)?;
            replica.control()?.ask(&format!("CLUSTER REPLICATE {id}"))?;
        }
    }
    for shard in nodes.chunks(MACHINES) {
        await_text(&shard[0], "CLUSTER INFO", "cluster_state:ok")?;
        for replica in &shard[1..] {
            await_text(replica, "INFO replication", "master_link_status:up")?;
            await_text(replica, "INFO persistence", "aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0")?;
        }
    }

    Ok(Running {
        ports: ports.into_iter().step_by(MACHINES).collect(),
        servers: nodes.iter().map(Server::id).collect(),
        proxy: None,
        _processes: (Vec::new(), nodes),
    })
}

/// What each client sends.
#[derive(Clone, Copy)]
struct Batches {
    pipeline: u64,
    confirms: bool,
    end: Instant,
}

/// Returns the number of writes.
fn write(client: &mut Client, number: usize, batches: Batches) -> Result<u64> {
    let mut writes = 0;
    while Instant::now() < batches.end {
        let mut requests = Vec::new();
        for count in writes..writes + batches.pipeline {
            let key = format!("{{{}}}:{number}:{}", TAGS[number % TAGS.len()], count % KEYS_PER_CLIENT);
            resp::command(&mut requests, &[b"SET", key.as_bytes(), &[b'v'; 64]]);
        }
        if batches.confirms {
            resp::command(&mut requests, &[b"WAIT", b"1", b"0"]);
        }

        client.send_bytes(&requests)?;
        for _ in 0..batches.pipeline + u64::from(batches.confirms) {
            client.answer()?;
        }
        writes += batches.pipeline;
    }
    Ok(writes)
}

fn write_all(clients: &mut [Client], batches: Batches) -> Result<u64> {
    std::thread::scope(|scope| {
        let spawn = |(number, client)| scope.spawn(move || write(client, number, batches));
        let threads: Vec<_> = clients.iter_mut().enumerate().map(spawn).collect();
        threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a writer panicked"))?).sum()
    })
}

/// The outcome of some work, and the CPU seconds that each server has used meanwhile.
fn cpu_during<T>(running: &Running, work: impl FnOnce() -> T) -> Result<(T, Vec<f64>)> {
    let read = || running.servers.iter().map(|id| cpu(*id)).collect::<Result<Vec<f64>>>();
    let before = read()?;
    let outcome = work();
    Ok((outcome, read()?.into_iter().zip(before).map(|(after, before)| after - before).collect()))
}

fn measure(plan: &Plan, product: usize, shards: u16, results: &mut Results) -> Result<()> {
    let program = &plan.products[product];
    let confirms = !program.is_ours();
    let folders = Folders::with_shards(if confirms { &plan.products[0] } else { program }, shards)?;
    let (layout, running) = match shards {
        1 => {
            let mut group = start_ours(program, &folders, &[])?;
            group.ports = vec![primary_of(&folders, 0)?];
            ("one group", group)
        }
        _ if confirms => ("three shards", start_cluster(program, &folders)?),
        _ => ("three shards", start_shards(program, &folders)?),
    };

    let ports = running.ports.iter().cycle().take(CLIENTS);
    let mut clients = ports.map(|port| folders.client(*port)).collect::<Result<Vec<_>>>()?;
    // A peer feeds a new replica only after that one's first acknowledgement, which takes up to a second.
    write_all(&mut clients, Batches { pipeline: 1, confirms, end: Instant::now() + Duration::from_secs(1) })?;

    let ((), seconds) = cpu_during(&running, || std::thread::sleep(REST))?;
    let busiest = seconds.into_iter().fold(0.0, f64::max) / REST.as_secs_f64();
    results.add(&format!("{layout}, idle"), "% of a core, busiest server", Less, product, 100.0 * busiest);

    for pipeline in [1, 16] {
        let began = Instant::now();
        let batches = Batches { pipeline, confirms, end: began + Duration::from_millis(plan.scaled(CASE_MS)) };
        let (writes, seconds) = cpu_during(&running, || write_all(&mut clients, batches))?;
        let writes = writes? as f64;

        let case = format!("{layout}, SET, pipeline {pipeline}");
        results.add(&case, "CPU µs of all servers", Less, product, seconds.iter().sum::<f64>() * 1e6 / writes);
        results.add(&case, "requests/s", More, product, writes / began.elapsed().as_secs_f64());
    }
    Ok(())
}

/// Measures all products, and prints the figures.
pub fn run(plan: &Plan) -> Result<Vec<Figure>> {
    let mut results = Results::new(plan);
    for round in 0..plan.rounds {
        note(&format!("shards, round {} of {}", round + 1, plan.rounds));
        for product in plan.order(round) {
            measure(plan, product, SHARDS, &mut results).context(plan.products[product].name.clone())?;
        }
        measure(plan, 0, 1, &mut results)?;
    }
    Ok(results.print(plan, "Three shards with TLS, and each write on two disks"))
}
