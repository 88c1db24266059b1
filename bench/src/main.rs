//! Measures Rekindle and its peers side by side: CPU time per request, latency, what replicas cost, memory, and what
//! snapshots and full syncs do to clients. `README.md` says how to read it, `bench/RESULTS.md` holds the results.

mod cores;
mod deadline;
mod figure;
mod floor;
mod group;
mod haproxy;
mod journal;
mod load;
mod process;
mod relay;
mod report;
mod resp;
mod runs;
mod server;
mod syncs;
mod table;
mod watch;
mod work;
mod zipf;

use anyhow::{Context, Result};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use figure::Figure;
use journal::Journal;
use runs::Plan;
use server::Product;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// Measures Rekindle side by side with its peers.
#[derive(Debug, Parser)]
#[command(version, arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    run: Run,
    /// Seconds after which a measurement is ended and fails [default: 600 for each round; in a report, 600 for each part]
    #[arg(long, global = true, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    deadline: Option<u32>,
    /// The file through which a measurement in a child process returns its figures
    #[arg(long, global = true, hide = true)]
    figures_to: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Run {
    /// CPU per request, requests per second and latency at full speed, per command and pipeline
    Throughput {
        #[command(flatten)]
        common: Common,
        /// Only these commands, for example SET,GET
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
        /// Only these of the pipelines
        #[arg(long, value_delimiter = ',', default_values_t = runs::throughput::PIPELINES)]
        pipelines: Vec<usize>,
    },
    /// CPU per request for bitmaps, HyperLogLog, geo, expiring hash fields and long strings
    Families {
        #[command(flatten)]
        common: Common,
        /// Only the cases whose names start with one of these, for example PF,GEO
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
    },
    /// CPU per SET and GET for values from 16 bytes to 16 MB
    Sizes {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        selection: runs::sizes::Selection,
    },
    /// CPU per unpipelined request of the command thread and of an I/O thread, and the throughput that follows for more cores
    Threads(Common),
    /// CPU per SET and GET beside that of a server that answers without looking at the request
    Floor(Common),
    /// The server that `floor` starts
    #[command(hide = true)]
    FloorServer(floor::Options),
    /// The hit ratio of a cache with the same maxmemory, under a Zipf load
    Cache(Common),
    /// Latency and replication lag at a rate that the server can bear
    Latency {
        #[command(flatten)]
        common: Common,
        /// Requests per second
        #[arg(long, default_value_t = RATE)]
        rate: u32,
    },
    /// CPU and memory of streams, and the fan-out of XREAD and PUBLISH
    Messaging {
        #[command(flatten)]
        common: Common,
        /// Only the cases whose names contain one of these, for example XADD,bytes
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
    },
    /// What one and two replicas cost the primary per write
    Replicas {
        #[command(flatten)]
        common: Common,
        /// Leave out the load at a fixed rate
        #[arg(long)]
        full_speed_only: bool,
    },
    /// How much repl-compression shrinks the stream, and the CPU that it costs
    Compression {
        #[command(flatten)]
        common: Common,
        /// Only the cases whose names contain one of these, for example JSON,pipeline
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
    },
    /// Resident memory and used_memory per key or element, by the shape of the data
    Memory {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        selection: runs::memory::Selection,
    },
    /// Pauses and memory during BGSAVE, a full sync and an AOF rewrite while all keys are overwritten at full speed
    Snapshot(Common),
    /// Time, pauses and memory of full syncs while clients write
    Fullsync {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        how: runs::sync::Syncs,
    },
    /// How long KEYS, HGETALL and other big reads stall the other clients
    BigReads(Common),
    /// How long RESTORE and the removal of a range of a sorted set stall the other clients
    BigWrites(Common),
    /// The group of `rekindle init`, beside peers with two replicas, TLS and HAProxy
    Production {
        #[command(flatten)]
        common: Common,
        /// Only these rows
        #[arg(long, value_delimiter = ',')]
        only: Vec<runs::production::Row>,
        /// Where the clients of Rekindle connect
        #[arg(long, default_value = "proxy")]
        entry: runs::production::Entry,
        /// Run all groups at once, and cut each case into so many turns. This compares builds on a noisy machine
        #[arg(long)]
        turns: Option<std::num::NonZeroU8>,
        /// Put the data on an ext4 with a journal, on a loop device; needs root
        #[arg(long)]
        journal: bool,
    },
    /// The group of `rekindle init` far below full load, with both durabilities, beside peers with `appendfsync everysec`
    Everyday {
        #[command(flatten)]
        common: Common,
        /// Only the case with this name, such as "600 SET"; may be given several times
        #[arg(long)]
        only: Vec<String>,
        /// Where the clients of Rekindle connect
        #[arg(long, default_value = "proxy")]
        entry: runs::production::Entry,
        /// Put the data on an ext4 with a journal, on a loop device; needs root
        #[arg(long)]
        journal: bool,
    },
    /// CPU per write and at rest with three shards from `rekindle init`, beside one group and the peers' clusters
    Shards(Common),
    /// How long the group of `rekindle init` takes to recover from a fault, beside an earlier release as the peer
    Recovery {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        selection: runs::recovery::Selection,
    },
    /// How fast a replica catches up that stood still for ten seconds
    Stalls(Common),
    /// What the append-only file costs under each policy, and how fast data loads
    Durability {
        #[command(flatten)]
        common: Common,
        /// Only these parts: off, everysec, always, load
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
    },
    /// How soon the archiver stores a write, what it costs, and how long a restore takes
    Archive {
        #[command(flatten)]
        common: Common,
        #[command(flatten)]
        selection: runs::archive::Selection,
    },
    /// What 10 000 idle connections cost
    Connections(Common),
    /// How long a primary and its replica stall when one of 10 000 users changes
    Users(Common),
    /// What a scrape of /metrics costs, with 1000 clients and 100 replicas
    Scrapes(Common),
    /// What one open live picture costs at 100 000 requests/s
    Page(Common),
    /// How long writes stop when the primary dies or hands over, and what is lost
    Failover {
        #[command(flatten)]
        common: Common,
        /// Only these kinds
        #[arg(long, value_delimiter = ',')]
        only: Vec<runs::failover::Kind>,
    },
    /// The doubled writes, errors and lost writes of clients that resend, when the primary is killed
    Crash(Common),
    /// What a commit quorum costs beside asynchronous replication and WAIT, and how long its failovers take
    Quorum {
        #[command(flatten)]
        common: Common,
        /// Only these rows
        #[arg(long, value_delimiter = ',')]
        only: Vec<runs::quorum::Row>,
    },
    /// What cluster mode costs, how long its failovers take, and how long moving data stalls clients
    Cluster {
        #[command(flatten)]
        common: Common,
        /// Only these rows
        #[arg(long, value_delimiter = ',')]
        only: Vec<runs::cluster::Row>,
    },
    /// What a replica's primary-port costs beside HAProxy, and how long its clients wait in a failover
    Relay {
        #[command(flatten)]
        common: Common,
        /// Only these rows
        #[arg(long, value_delimiter = ',')]
        only: Vec<runs::relay::Row>,
    },
    /// What the primary saves when replicas answer the reads of primary-port
    Reads {
        #[command(flatten)]
        common: Common,
        /// Only these rows
        #[arg(long, value_delimiter = ',')]
        only: Vec<runs::reads::Row>,
    },
    /// CPU per request over encrypted connections
    Tls(Common),
    /// What it costs a sentinel to watch 100 primaries
    Watching {
        #[command(flatten)]
        common: Common,
        /// `down-after-milliseconds`, which sets how often they are pinged
        #[arg(long, default_value_t = DOWN_AFTER_MS)]
        down_after: u32,
    },
    /// Whether the cost of an element stays the same from a thousand elements to a million, for each command
    Growth {
        #[command(flatten)]
        common: Common,
        /// Only the cases whose names contain one of these, for example KEYS,SORT
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
    },
    /// Instructions per request under callgrind, for commands of every common type
    Instructions {
        #[command(flatten)]
        common: Common,
        /// Only the requests that start with one of these, for example H,ZADD
        #[arg(long, value_delimiter = ',')]
        only: Vec<String>,
        #[command(flatten)]
        copies: runs::instructions::Copies,
    },
    /// All of them but archive, growth, instructions, page, recovery and sizes
    All(Common),
    /// Measures a fixed selection and regenerates bench/RESULTS.md with its charts
    Report(report::Options),
}

/// Requests per second that every server can bear.
const RATE: u32 = 20_000;
/// Sentinel's default for `down-after-milliseconds`.
const DOWN_AFTER_MS: u32 = 30_000;
/// The default deadline of a measurement is this for each of its rounds.
const ROUND_LIMIT: Duration = Duration::from_secs(600);
/// The measurements of `all`.
const ALL: &str = "throughput floor threads cache latency messaging replicas memory families snapshot fullsync stalls \
                   durability scrapes connections failover crash quorum cluster relay watching tls big-reads big-writes production shards";

#[derive(Debug, Args)]
struct Common {
    /// The Rekindle to measure: the binary `rekindle`
    #[arg(long)]
    ours: PathBuf,
    /// A peer, as NAME=PATH; may be given several times
    #[arg(long, value_parser = peer)]
    peer: Vec<Product>,
    /// How often everything is measured; the medians are printed
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=99))]
    rounds: u16,
    /// Half of the requests and keys
    #[arg(long)]
    quick: bool,
    /// Print comma-separated values instead of Markdown tables
    #[arg(long)]
    csv: bool,
}

impl Common {
    fn default_deadline(&self) -> Duration {
        ROUND_LIMIT * u32::from(self.rounds)
    }
}

fn peer(text: &str) -> Result<Product, String> {
    let (name, path) = text.split_once('=').ok_or("a peer is given as NAME=PATH")?;
    // Servers start in folders of their own, so a relative path would lead nowhere. A bare name is looked up in `PATH`.
    let path = if path.contains('/') { std::path::absolute(path).map_err(|e| e.to_string())? } else { path.into() };
    Ok(Product { name: name.to_owned(), path })
}

fn plan(common: Common) -> Result<Plan> {
    let path = common.ours.canonicalize().with_context(|| common.ours.display().to_string())?;
    let mut products = vec![Product { name: "rekindle".to_owned(), path }];
    products.extend(common.peer);
    Ok(Plan { products, rounds: usize::from(common.rounds), quick: common.quick, csv: common.csv })
}

/// The arguments that name these products to a child process.
fn product_arguments(ours: &Path, peers: &[Product]) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = vec!["--ours".into(), ours.into()];
    for peer in peers {
        let mut argument = OsString::from(format!("--peer={}=", peer.name));
        argument.push(&peer.path);
        arguments.push(argument);
    }
    arguments
}

/// The result of a measurement that only prints, because the report does not use it.
fn no_figures((): ()) -> Vec<Figure> {
    Vec::new()
}

fn measure(name: &str, run: Run, limit: Option<Duration>) -> Result<Vec<Figure>> {
    // Every measurement needs a plan, so none can begin without a deadline.
    let plan = |common: Common| {
        deadline::set(name, limit.unwrap_or(common.default_deadline()));
        plan(common)
    };
    match run {
        Run::Throughput { common, only, pipelines } => runs::throughput::run(&plan(common)?, &only, &pipelines),
        Run::Families { common, only } => runs::families::run(&plan(common)?, &only),
        Run::Latency { common, rate } => runs::latency::run(&plan(common)?, rate),
        Run::Messaging { common, only } => runs::messaging::run(&plan(common)?, &only),
        Run::Replicas { common, full_speed_only } => runs::replicas::run(&plan(common)?, full_speed_only),
        Run::Memory { common, selection } => runs::memory::run(&plan(common)?, &selection),
        Run::Sizes { common, selection } => runs::sizes::run(&plan(common)?, &selection),
        Run::Threads(common) => runs::threads::run(&plan(common)?),
        Run::Floor(common) => runs::floor::run(&plan(common)?),
        Run::FloorServer(options) => floor::run(&options).map(no_figures),
        Run::Cache(common) => runs::cache::run(&plan(common)?),
        Run::Snapshot(common) => runs::sync::snapshot(&plan(common)?),
        Run::Fullsync { common, how } => runs::sync::full(&plan(common)?, how),
        Run::BigReads(common) => runs::big_reads::run(&plan(common)?),
        Run::Production { common, only, entry, turns, journal } => {
            let plan = plan(common)?;
            let _journal = journal.then(Journal::mount).transpose()?;
            runs::production::run(&plan, &only, entry, turns)
        }
        Run::Everyday { common, only, entry, journal } => {
            let plan = plan(common)?;
            let _journal = journal.then(Journal::mount).transpose()?;
            runs::everyday::run(&plan, &only, entry)
        }
        Run::Shards(common) => runs::shards::run(&plan(common)?),
        Run::Recovery { common, selection } => runs::recovery::run(&plan(common)?, &selection),
        Run::BigWrites(common) => runs::big_writes::run(&plan(common)?),
        Run::Stalls(common) => runs::sync::stalls(&plan(common)?).map(no_figures),
        Run::Durability { common, only } => runs::durability::run(&plan(common)?, &only),
        Run::Archive { common, selection } => runs::archive::run(&plan(common)?, &selection).map(no_figures),
        Run::Scrapes(common) => runs::scrapes::run(&plan(common)?),
        Run::Page(common) => runs::page::run(&plan(common)?).map(no_figures),
        Run::Compression { common, only } => runs::compression::run(&plan(common)?, &only).map(no_figures),
        Run::Users(common) => runs::users::run(&plan(common)?).map(no_figures),
        Run::Connections(common) => runs::connections::run(&plan(common)?).map(no_figures),
        Run::Failover { common, only } => runs::failover::run(&plan(common)?, &only),
        Run::Crash(common) => runs::crash::run(&plan(common)?),
        Run::Quorum { common, only } => runs::quorum::run(&plan(common)?, &only),
        Run::Cluster { common, only } => runs::cluster::run(&plan(common)?, &only),
        Run::Reads { common, only } => runs::reads::run(&plan(common)?, &only).map(no_figures),
        Run::Relay { common, only } => runs::relay::run(&plan(common)?, &only).map(no_figures),
        Run::Growth { common, only } => runs::growth::run(&plan(common)?, &only).map(no_figures),
        Run::Instructions { common, only, copies } => {
            runs::instructions::run(&plan(common)?, &only, &copies).map(no_figures)
        }
        Run::Tls(common) => runs::tls::run(&plan(common)?),
        Run::Watching { common, down_after } => runs::failover::watching(&plan(common)?, down_after),
        Run::Report(options) => report::run(&options, limit, deadline::measure_in_child).map(no_figures),
        Run::All(common) => measure_all(&common, limit.unwrap_or(common.default_deadline())).map(no_figures),
    }
}

fn measure_all(common: &Common, limit: Duration) -> Result<()> {
    let mut shared = product_arguments(&common.ours, &common.peer);
    shared.push(format!("--rounds={}", common.rounds).into());
    shared.extend(common.quick.then(|| "--quick".into()));
    shared.extend(common.csv.then(|| "--csv".into()));
    // One measurement that fails does not take the others with it.
    let mut failed = Vec::new();
    for name in ALL.split(' ') {
        if let Err(e) = deadline::measure_in_child(&[&[name.into()], &shared[..]].concat(), limit) {
            eprintln!("bench: {name}: {e:#}");
            failed.push(name);
        }
    }
    anyhow::ensure!(failed.is_empty(), "not measured: {}", failed.join(", "));
    Ok(())
}

fn run() -> Result<()> {
    let matches = Cli::command().get_matches();
    let cli = Cli::from_arg_matches(&matches)?;
    let signals = signal_hook::iterator::Signals::new([signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM]);
    let mut signals = signals.context("cannot catch Ctrl-C")?;
    std::thread::spawn(move || {
        if signals.forever().next().is_some() {
            process::abort("interrupted", 130);
        }
    });
    let limit = cli.deadline.map(|seconds| Duration::from_secs(seconds.into()));
    let figures = measure(matches.subcommand_name().unwrap_or_default(), cli.run, limit)?;
    if let Some(path) = cli.figures_to {
        std::fs::write(path, serde_json::to_vec(&figures)?)?;
    }
    Ok(())
}

fn main() -> ExitCode {
    if let Err(e) = run() {
        eprintln!("bench: {e:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_measurement_of_all_is_a_valid_command() {
        for name in ALL.split(' ') {
            Cli::try_parse_from(["bench", name, "--ours", "rekindle", "--deadline", "1"]).unwrap();
        }
    }
}
