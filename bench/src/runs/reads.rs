//! `primary-port-reads local` beside relayed reads: what the primary pays, how long clients wait, and what a cache keeps.
//!
//! Three servers and the load share this machine's cores, so the capacity of a group is projected from each server's CPU time.

use super::relay::{start, verdict};
use super::{Plan, cache, fill_keys, note, overwrite};
use crate::load::{Load, fill, histogram};
use crate::resp::Control;
use crate::server::{Product, Server};
use crate::table::{Table, median, ratio, spread};
use crate::work::{Number, Rng, Work};
use crate::zipf::Zipf;
use anyhow::{Result, anyhow, ensure};
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

const KEYS: u64 = 100_000;
const CONNECTIONS_PER_SERVER: usize = 50;
/// One request in so many is a `SET`.
const WRITE_ONE_IN: u64 = 20;
/// How many keys of each kind the costly reads use.
const COLLECTIONS: u64 = 200;
const CPU_TARGET: f64 = 0.5;
const LATENCY_TARGET: f64 = 1.1;
/// The most percentage points by which the hit ratio may be lower than a single server's.
const HITS_TARGET: f64 = 1.0;

/// A kind of read.
struct Read {
    name: &'static str,
    /// The hole in it is a key's number.
    words: &'static str,
    keys: u64,
    /// The command that adds one element to such a key, and how many each key gets.
    elements: Option<(&'static str, u64)>,
    requests_per_server: u64,
}

const GET: Read =
    Read { name: "GET", words: "GET key:00##########", keys: KEYS, elements: None, requests_per_server: 100_000 };

/// Two reads with long replies, and one that computes much for a short reply.
const COSTLY: [Read; 3] = [
    Read {
        name: "HGETALL of 100 fields",
        words: "HGETALL hash:##########",
        keys: COLLECTIONS,
        elements: Some(("HSET hash:########## field:########## @16", 100)),
        requests_per_server: 30_000,
    },
    Read {
        name: "ZRANGE of 100 members",
        words: "ZRANGE zset:########## 400 499 WITHSCORES",
        keys: COLLECTIONS,
        elements: Some(("ZADD zset:########## 1.5 member:##########", 1000)),
        requests_per_server: 30_000,
    },
    Read {
        name: "SINTERCARD of 1,000 members",
        words: "SINTERCARD 2 set:########## set:0000000000",
        keys: COLLECTIONS,
        elements: Some(("SADD set:########## member:##########", 1000)),
        requests_per_server: 20_000,
    },
];

/// Three servers, the primary first, each with its `primary-port`.
fn start_group(product: &Product, reads: &str, options: &[&str]) -> Result<Vec<(Server, u16)>> {
    let options = [&["--replicate-acl", "yes", "--primary-port-reads", reads], options].concat();
    let mut group = vec![start(product, &options)?];
    let primary = group[0].0.port.to_string();
    for _ in 0..2 {
        group.push(start(product, &[&options[..], &["--replicaof", "127.0.0.1", &primary]].concat())?);
    }
    let limit = Instant::now() + Duration::from_secs(20);
    let is_linked = |(replica, _): &(Server, u16)| {
        let link = replica.control().and_then(|mut control| control.info("replication", "master_link_status"));
        link.is_ok_and(|link| link == "up")
    };
    while !group[1..].iter().all(is_linked) || group[0].0.control()?.ask("DEL nothing").is_err() {
        ensure!(Instant::now() < limit, "the group does not come up");
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(group)
}

/// The share of the replicas' reads that were local, in percent.
fn local_percent(group: &[(Server, u16)]) -> Result<f64> {
    let (mut local, mut relayed) = (0.0, 0.0);
    for (replica, _) in &group[1..] {
        local += replica.control()?.info("clients", "local_reads")?.parse::<f64>()?;
        relayed += replica.control()?.info("clients", "relayed_reads")?.parse::<f64>()?;
    }
    Ok(100.0 * local / f64::max(local + relayed, 1.0))
}

/// The figures of the rounds with one setting. CPU time is in µs per request of the whole group.
#[derive(Default)]
struct Rounds {
    primary_us: Vec<f64>,
    replica_us: Vec<f64>,
    latency_us: Vec<f64>,
    local_percent: Vec<f64>,
    reads_per_question: Vec<f64>,
}

/// Puts the load on the `primary-port`s of these servers at once. Returns the median latency in µs.
fn load(ports: &[u16], read: &Read, requests: u64) -> Result<f64> {
    let run = |port: u16| {
        let reads = Work::new(read.words, &[Number::Random(read.keys)]).seeded(port.into());
        let work = reads.mixed_with(overwrite(KEYS).seeded(u64::from(port) << 16), WRITE_ONE_IN);
        Load { port, clients: CONNECTIONS_PER_SERVER, pipeline: 1, rate: None, ops: requests, work }
            .run(&AtomicBool::new(false))
    };
    let mut latency = histogram();
    std::thread::scope(|scope| -> Result<()> {
        let threads: Vec<_> = ports.iter().map(|port| scope.spawn(move || run(*port))).collect();
        for thread in threads {
            latency.add(thread.join().map_err(|_| anyhow!("a load panicked"))??.latency)?;
        }
        Ok(())
    })?;
    Ok(latency.value_at_quantile(0.5) as f64 / 1e3)
}

fn measure_load(plan: &Plan, read: &Read, reads: &str, options: &[&str], rounds: &mut Rounds) -> Result<()> {
    let group = start_group(&plan.products[0], reads, options)?;
    fill_keys(&group[0].0, KEYS)?;
    if let Some((words, count)) = read.elements {
        let numbers = [Number::Counted(count, read.keys), Number::Counted(1, count)];
        fill(group[0].0.port, read.keys * count, Work::new(words, &numbers))?;
    }
    ensure!(group[0].0.control()?.ask("WAIT 2 60000")? == "2", "the replicas do not catch up");
    let cpu = || group.iter().map(|(server, _)| server.cpu()).collect::<Result<Vec<f64>>>();
    let before = cpu()?;
    let requests = plan.scaled(read.requests_per_server);
    rounds.latency_us.push(load(&group.iter().map(|(_, port)| *port).collect::<Vec<_>>(), read, requests)?);
    let per_request = |(after, before): (f64, f64)| (after - before) * 1e6 / (3 * requests) as f64;
    let used: Vec<f64> = cpu()?.into_iter().zip(before).map(per_request).collect();
    rounds.primary_us.push(used[0]);
    rounds.replica_us.push((used[1] + used[2]) / 2.0);
    rounds.local_percent.push(local_percent(&group)?);
    let count = |field| -> Result<f64> { Ok(group[1].0.control()?.info("clients", field)?.parse()?) };
    rounds.reads_per_question.push(count("local_reads")? / count("local_read_questions")?.max(1.0));
    Ok(())
}

/// The requests per second at which the busiest of so many servers would use one core, from the costs in a group of three.
///
/// Each server gets an equal share of the clients. All that a replica does is taken to follow its own share. The primary's cost has two parts:
/// `own_us` for each request of its own share, and the rest for each request that comes to a replica.
fn projected(rounds: &Rounds, own_us: f64, servers: f64) -> f64 {
    let for_replicas_us = (median(&rounds.primary_us) - own_us / 3.0).max(0.0) * 3.0 / 2.0;
    let primary_us = (own_us + for_replicas_us * (servers - 1.0)) / servers;
    1e6 / primary_us.max(median(&rounds.replica_us) * 3.0 / servers)
}

fn compare_loads(plan: &Plan, read: &Read, name: &str, options: &[&str]) -> Result<()> {
    let mut all = [Rounds::default(), Rounds::default()];
    for round in 0..plan.rounds {
        note(&format!("reads, {name}, round {} of {}", round + 1, plan.rounds));
        for i in [round % 2, 1 - round % 2] {
            measure_load(plan, read, ["primary", "local"][i], options, &mut all[i])?;
        }
    }
    let [relayed, local] = &all;
    let title = format!("95 % {} from 150 connections over three servers, {name}", read.name);
    let mut table = Table::new(&title, &["figure", "relayed", "local", "ratio", "spread", "target"]);
    for (figure, theirs, ours, target) in [
        ("the primary's CPU µs per request", &relayed.primary_us, &local.primary_us, Some(CPU_TARGET)),
        ("a replica's", &relayed.replica_us, &local.replica_us, None),
        ("median latency µs", &relayed.latency_us, &local.latency_us, Some(LATENCY_TARGET)),
    ] {
        let mut row = vec![figure.to_owned()];
        row.extend([median(theirs), median(ours), ratio(ours, theirs)].map(|value| format!("{value:.2}")));
        row.push(format!("{:.0} %", spread(theirs).max(spread(ours)) * 100.0));
        row.push(target.map_or("-".into(), |target| verdict(ratio(ours, theirs), target)));
        table.row(row);
    }
    let mut add = |figure: String, values: [String; 3]| {
        table.row([figure].into_iter().chain(values).chain(["-".into(), "-".into()]).collect());
    };
    add("local reads on replicas, %".into(), ["-".into(), format!("{:.1}", median(&local.local_percent)), "-".into()]);
    add("reads per question".into(), ["-".into(), format!("{:.1}", median(&local.reads_per_question)), "-".into()]);
    // A relayed request costs the primary what one of its own clients does.
    let own_us = median(&relayed.primary_us);
    for servers in [3.0, 5.0] {
        let [theirs, ours] = [relayed, local].map(|rounds| projected(rounds, own_us, servers));
        let values = [format!("{theirs:.0}"), format!("{ours:.0}"), format!("{:.2}", ours / theirs)];
        add(format!("projection: requests/s of {servers} servers"), values);
    }
    table.print(plan.csv);
    Ok(())
}

/// The hit ratio in percent of clients that take turns on these ports.
fn hit_percent(ports: &[u16], warm_up: &[u64], counted: &[u64]) -> Result<f64> {
    let mut controls = ports.iter().map(|port| Control::connect(*port)).collect::<Result<Vec<_>>>()?;
    cache::use_cache(&mut controls, warm_up)?;
    ensure!(controls[0].info("stats", "evicted_keys")?.parse::<u64>()? > 0, "the warm-up did not fill the cache");
    Ok(100.0 * cache::use_cache(&mut controls, counted)? as f64 / counted.len() as f64)
}

fn compare_caches(plan: &Plan) -> Result<()> {
    let (zipf, mut rng) = (Zipf::new(plan.scaled(cache::KEYS), cache::EXPONENT), Rng::new(1));
    let [warm_up, counted] = [cache::WARM_UP, cache::COUNTED]
        .map(|gets| (0..plan.scaled(gets)).map(|_| zipf.draw(&mut rng)).collect::<Vec<_>>());
    let maxmemory = format!("{}mb", plan.scaled(cache::MAXMEMORY_MB));
    let columns = ["policy", "one server", "local reads", "of them local, %", "points lost", "target"];
    let mut table = Table::new("Hits in percent under a Zipf load", &columns);
    for policy in ["allkeys-lru", "allkeys-lfu"] {
        note(&format!("reads, {policy}"));
        // The replication backlog counts for `maxmemory`, so it is as small as it gets.
        let options = ["--maxmemory", &maxmemory, "--maxmemory-policy", policy, "--repl-backlog-size", "16kb"];
        let single = plan.products[0].start(&options)?;
        let alone = hit_percent(&[single.port], &warm_up, &counted)?;
        let group = start_group(&plan.products[0], "local", &options)?;
        // Only replicas get clients, which is the hardest case.
        let local = hit_percent(&[group[1].1, group[2].1], &warm_up, &counted)?;
        let mut row = vec![policy.to_owned()];
        row.extend([alone, local, local_percent(&group)?, alone - local].map(|value| format!("{value:.2}")));
        row.push(verdict(alone - local, HITS_TARGET));
        table.row(row);
    }
    table.print(plan.csv);
    Ok(())
}

/// The rows that can be measured alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Row {
    /// CPU and latency with asynchronous replicas
    Plain,
    /// The same in a commit quorum
    Quorum,
    /// The same with reads that cost more than GET
    Costly,
    /// The hit ratio of a cache
    Cache,
}

/// Measures these rows, or all, and prints them.
pub fn run(plan: &Plan, only: &[Row]) -> Result<()> {
    for row in if only.is_empty() { clap::ValueEnum::value_variants() } else { only } {
        match row {
            Row::Plain => compare_loads(plan, &GET, "asynchronous replicas", &[])?,
            Row::Quorum => compare_loads(plan, &GET, "commit quorum", &super::quorum::VOTERS)?,
            Row::Costly => {
                for read in &COSTLY {
                    compare_loads(plan, read, "commit quorum", &super::quorum::VOTERS)?;
                }
            }
            Row::Cache => compare_caches(plan)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_projection_is_limited_by_the_busiest_server() {
        let costs = |primary_us, replica_us| Rounds {
            primary_us: vec![primary_us],
            replica_us: vec![replica_us],
            ..Rounds::default()
        };
        // With relayed reads the primary runs every request, however many servers there are.
        assert_eq!([3.0, 5.0].map(|servers| projected(&costs(6.0, 2.0), 6.0, servers).round()), [166_667.0; 2]);
        // If replicas cost the primary nothing, each server takes its share at 6 µs.
        assert_eq!(projected(&costs(2.0, 2.0), 6.0, 5.0).round(), 833_333.0);
        assert_eq!(projected(&costs(2.0, 4.0), 6.0, 3.0), 250_000.0);
    }
}
