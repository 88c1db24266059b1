//! Pauses and memory while the whole of the data is being written out: `BGSAVE` and full syncs.
//!
//! `snapshot` overwrites all keys at full speed meanwhile; `fullsync` writes at a given rate, and its time is from `REPLICAOF` until the
//! links of all replicas are up and they have the offset that the primary had at that moment. `stalls` stops a replica for a while, and
//! measures how fast it reads what it has missed.

use super::{Plan, fill_keys, note, overwrite};
use crate::cores::Apart;
use crate::figure::Figure;
use crate::load::{Load, StopOnDrop};
use crate::server::{Product, Server};
use crate::table::{Table, median};
use crate::watch::{Seen, Watch};
use crate::work::{Number, Work};
use anyhow::{Result, anyhow, bail};
use rustix::process::Signal;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

/// How long any of it may take.
const LIMIT: Duration = Duration::from_secs(180);

/// Runs `what` while a load runs, and ends the load with it.
pub fn under_load<T>(load: Load, what: impl FnOnce() -> Result<T>) -> Result<(T, f64)> {
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let stopper = StopOnDrop(&stop);
        let writes = scope.spawn(|| load.run(&stop));
        let found = what();
        drop(stopper);
        let outcome = writes.join().map_err(|_| anyhow!("the load failed"))??;
        Ok((found?, outcome.ops as f64 / outcome.took.as_secs_f64()))
    })
}

pub fn until(what: &str, mut done: impl FnMut() -> Result<bool>) -> Result<()> {
    let limit = Instant::now() + LIMIT;
    while !done()? {
        if Instant::now() > limit {
            bail!("{what} did not end");
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

/// Waits until `replica` is in sync with `primary`.
fn in_sync(primary: &Server, replica: &Server) -> Result<()> {
    let mut control = replica.control()?;
    until("the full sync", || Ok(control.info("replication", "master_link_status")? == "up"))?;
    let offset: u64 = primary.control()?.info("replication", "master_repl_offset")?.parse()?;
    until("catching up", || Ok(control.info("replication", "slave_repl_offset")?.parse::<u64>()? >= offset))
}

fn growth(of: &Seen, before: &Seen) -> f64 {
    (of.peak as f64 / before.peak as f64 - 1.0) * 100.0
}

/// The figures of one phase, a list of rounds each.
#[derive(Default, Clone)]
struct Phase {
    seconds: Vec<f64>,
    max_ms: Vec<f64>,
    p99_ms: Vec<f64>,
    p999_ms: Vec<f64>,
    turn_ms: Vec<f64>,
    growth: Vec<f64>,
    rate: Vec<f64>,
}

impl Phase {
    fn add(&mut self, seen: &Seen, before: &Seen, rate: f64) {
        self.seconds.push(seen.took.as_secs_f64());
        self.max_ms.push(seen.max_ms());
        self.p99_ms.push(seen.ping_ms(0.99));
        self.p999_ms.push(seen.ping_ms(0.999));
        self.turn_ms.extend(seen.longest_turn_ms);
        self.growth.push(growth(seen, before));
        self.rate.push(rate);
    }

    fn row(&self, what: &str, product: &Product) -> Vec<String> {
        let worst = self.max_ms.iter().copied().fold(0.0, f64::max);
        vec![
            what.to_owned(),
            product.name.clone(),
            format!("{:.2}", median(&self.seconds)),
            format!("{:.2}", median(&self.max_ms)),
            format!("{worst:.2}"),
            format!("{:.2}", median(&self.p99_ms)),
            format!("{:.2}", median(&self.p999_ms)),
            if self.turn_ms.is_empty() { "–".into() } else { format!("{:.2}", median(&self.turn_ms)) },
            format!("{:+.1}", median(&self.growth)),
            format!("{:.0}", median(&self.rate)),
        ]
    }
}

/// The figures of each phase. The first phase is the load alone, whose length and memory say nothing.
fn figures(names: &[&str], found: &[Vec<Phase>]) -> Vec<Figure> {
    let mut figures = Vec::new();
    for (phase, name) in names.iter().enumerate() {
        let of = |pick: fn(&Phase) -> &Vec<f64>| found.iter().map(move |product| pick(&product[phase]).clone());
        figures.push(Figure::cost(name, "longest PING, ms", of(|p| &p.max_ms)));
        figures.push(Figure::cost(name, "p99 PING, ms", of(|p| &p.p99_ms)));
        if phase > 0 {
            figures.push(Figure::cost(name, "seconds", of(|p| &p.seconds)));
            figures.push(Figure::cost(name, "extra memory, %", of(|p| &p.growth)));
            figures.push(Figure::rate(name, "writes/s", of(|p| &p.rate)));
        }
    }
    figures
}

const COLUMNS: [&str; 10] = [
    "phase",
    "product",
    "seconds",
    "longest ping ms",
    "worst round ms",
    "p99 ping ms",
    "p99.9 ping ms",
    "longest turn ms",
    "memory %",
    "writes/s",
];

/// The data of a full sync.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Data {
    /// Two million strings of 64 bytes
    Strings,
    /// A hundred thousand hashes of 20 fields
    Hashes,
    /// One sorted set of a million members
    Zset,
    /// 200,000 strings of JSON with ten similar items, which compress well
    Json,
}

/// One item of [`Data::Json`].
const JSON_ITEM: &str = r#"{"sku":"SKU-##########","quantity":1,"currency":"EUR","in_stock":true}"#;

impl Data {
    fn name(self) -> &'static str {
        match self {
            Self::Strings => "2 M strings",
            Self::Hashes => "100 k hashes of 20 fields",
            Self::Zset => "a sorted set of 1 M members",
            Self::Json => "200 k JSON strings",
        }
    }

    /// What fills a server with it, how many requests that are, and what writes to it afterwards.
    fn work(self, plan: &Plan) -> (Work, u64, Work) {
        let (words, each, count) = match self {
            Self::Strings => ("SET key:00########## @64", None, plan.scaled(2_000_000)),
            Self::Hashes => ("HSET hash:########## field:########## @64", Some(20), plan.scaled(2_000_000)),
            Self::Zset => ("ZADD zset ########## member:##########", Some(1), plan.scaled(1_000_000)),
            Self::Json => ("SET key:00########## @json", None, plan.scaled(200_000)),
        };
        let (all, random) = match (self, each) {
            (Self::Hashes, Some(fields)) => (
                vec![Number::Counted(fields, count), Number::Counted(1, fields)],
                vec![Number::Random(count / fields), Number::Random(fields)],
            ),
            (Self::Zset, _) => (vec![Number::Counted(1, count); 2], vec![Number::Random(count); 2]),
            (Self::Strings | Self::Hashes | Self::Json, _) => {
                (vec![Number::Counted(1, count)], vec![Number::Random(count)])
            }
        };
        // Values are random digits, which do not shrink on the wire as one repeated byte does.
        let holes = 6 * words.matches("@64").count() + 10 * words.matches("@json").count();
        let digits = vec![Number::Random(10_000_000_000); holes];
        let words = words.replace("@64", &format!("val:{}", "#".repeat(60)));
        let words = words.replace("@json", &format!("[{}]", [JSON_ITEM; 10].join(",")));
        (Work::new(&words, &[all, digits.clone()].concat()), count, Work::new(&words, &[random, digits].concat()))
    }
}

/// How full syncs are measured.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Syncs {
    /// What is copied
    #[arg(long, value_enum, default_value = "strings")]
    data: Data,
    /// How many replicas begin at the same moment
    #[arg(long, default_value_t = 1)]
    replicas: usize,
    /// Writes per second meanwhile
    #[arg(long, default_value_t = 20_000)]
    rate: u32,
    /// Give the primary one core, and the replicas and clients another
    #[arg(long)]
    apart: bool,
    /// Give the peers their fastest settings for a fast network: no compression, and no file on the replica
    #[arg(long)]
    tuned_peers: bool,
}

impl Default for Syncs {
    fn default() -> Self {
        Self { data: Data::Strings, replicas: 1, rate: 20_000, apart: false, tuned_peers: false }
    }
}

/// Measures `BGSAVE` and a full sync under overwriting at full speed, and prints.
pub fn snapshot(plan: &Plan) -> Result<Vec<Figure>> {
    let keys = plan.scaled(2_000_000);
    let names = ["overwriting only", "BGSAVE", "full sync", "BGREWRITEAOF"];
    let mut found = vec![vec![Phase::default(); names.len()]; plan.products.len()];
    for round in 0..plan.rounds {
        note(&format!("snapshot, round {} of {}", round + 1, plan.rounds));
        for i in plan.order(round) {
            let server = plan.products[i].start(&[])?;
            // At full speed a replica would otherwise be cut before it has read the snapshot.
            server.control()?.ask_args(&["CONFIG", "SET", "client-output-buffer-limit", "slave 0 0 0"])?;
            fill_keys(&server, keys)?;
            server.rss_at_rest()?;
            let load = || Load {
                port: server.port,
                clients: 50,
                pipeline: 16,
                rate: None,
                ops: u64::MAX,
                work: overwrite(keys),
            };
            let watch = Watch::start(&server)?;
            let ((before, during), rate) = under_load(load(), || {
                std::thread::sleep(Duration::from_secs(1));
                watch.cut()?;
                std::thread::sleep(Duration::from_secs(3));
                let before = watch.cut()?;
                let mut control = server.control()?;
                control.ask("BGSAVE")?;
                until("BGSAVE", || Ok(control.info("persistence", "rdb_bgsave_in_progress")? == "0"))?;
                if control.info("persistence", "rdb_last_bgsave_status")? != "ok" {
                    bail!("BGSAVE of {} failed", plan.products[i].name);
                }
                Ok((before, watch.cut()?))
            })?;
            found[i][0].add(&before, &before, rate);
            found[i][1].add(&during, &before, rate);
            let replica = plan.products[i].start(&[])?;
            server.rss_at_rest()?;
            let ((before, during), rate) = under_load(load(), || {
                std::thread::sleep(Duration::from_secs(1));
                watch.cut()?;
                std::thread::sleep(Duration::from_secs(1));
                let before = watch.cut()?;
                replica.control()?.ask(&format!("REPLICAOF 127.0.0.1 {}", server.port))?;
                let mut control = replica.control()?;
                until("the full sync", || Ok(control.info("replication", "master_link_status")? == "up"))?;
                Ok((before, watch.cut()?))
            })?;
            found[i][2].add(&during, &before, rate);
            drop(replica);
            let mut control = server.control()?;
            let mut rewrite = |request| {
                control.ask(request)?;
                until("the rewrite", || Ok(control.info("persistence", "aof_rewrite_in_progress")? == "0"))
            };
            rewrite("CONFIG SET auto-aof-rewrite-percentage 0 appendonly yes")?;
            server.rss_at_rest()?;
            let ((before, during), rate) = under_load(load(), || {
                watch.cut()?;
                std::thread::sleep(Duration::from_secs(1));
                let before = watch.cut()?;
                rewrite("BGREWRITEAOF")?;
                Ok((before, watch.cut()?))
            })?;
            found[i][3].add(&during, &before, rate);
        }
    }
    let title = format!("Overwriting {keys} keys at full speed, pipeline 16");
    let mut table = Table::new(&title, &COLUMNS);
    for (phase, name) in names.iter().enumerate() {
        for (product, of) in plan.products.iter().zip(&found) {
            table.row(of[phase].row(name, product));
        }
    }
    table.print(plan.csv);
    Ok(figures(&names, &found))
}

/// Measures full syncs while clients write, and prints.
pub fn full(plan: &Plan, how: Syncs) -> Result<Vec<Figure>> {
    let (filling, count, work) = how.data.work(plan);
    let mut found = vec![vec![Phase::default(); 2]; plan.products.len()];
    let apart = how.apart.then(Apart::new).transpose()?;
    for round in 0..plan.rounds {
        note(&format!("fullsync, round {} of {}", round + 1, plan.rounds));
        for i in plan.order(round) {
            let is_tuned = how.tuned_peers && !plan.products[i].is_ours();
            let options: &[&str] =
                if is_tuned { &["--rdbcompression", "no", "--repl-diskless-load", "swapdb"] } else { &[] };
            let server = plan.products[i].start(options)?;
            apart.iter().try_for_each(|apart| apart.give_core_to(server.id()))?;
            let replicas: Vec<Server> =
                (0..how.replicas).map(|_| plan.products[i].start(options)).collect::<Result<_>>()?;
            crate::load::fill(server.port, count, filling.clone())?;
            server.rss_at_rest()?;
            let load = Load {
                port: server.port,
                clients: 50,
                pipeline: 1,
                rate: Some(f64::from(how.rate)),
                ops: u64::MAX,
                work: work.clone(),
            };
            let watch = Watch::start(&server)?;
            let ((before, during), rate) = under_load(load, || {
                watch.cut()?;
                std::thread::sleep(Duration::from_secs(2));
                let before = watch.cut()?;
                for replica in &replicas {
                    replica.control()?.ask(&format!("REPLICAOF 127.0.0.1 {}", server.port))?;
                }
                replicas.iter().try_for_each(|replica| in_sync(&server, replica))?;
                Ok((before, watch.cut()?))
            })?;
            found[i][0].add(&before, &before, rate);
            found[i][1].add(&during, &before, rate);
        }
    }
    let Syncs { data, replicas, rate, .. } = how;
    let title = format!("Full sync of {} to {replicas} at once, under {rate} writes/s", data.name());
    let mut table = Table::new(&title, &COLUMNS);
    let names = ["writes only", "full sync"];
    for (phase, name) in names.iter().enumerate() {
        for (product, of) in plan.products.iter().zip(&found) {
            table.row(of[phase].row(name, product));
        }
    }
    table.print(plan.csv);
    Ok(figures(&names, &found))
}

/// Measures how a replica that stood still for ten seconds catches up with writes at full speed, and prints.
pub fn stalls(plan: &Plan) -> Result<()> {
    const KEYS: u64 = 100_000;
    let stall = Duration::from_secs(plan.scaled(10));
    let mut found = vec![[Vec::new(), Vec::new(), Vec::new(), Vec::new()]; plan.products.len()];
    for round in 0..plan.rounds {
        note(&format!("stalls, round {} of {}", round + 1, plan.rounds));
        for i in plan.order(round) {
            let (server, replica) = (plan.products[i].start(&[])?, plan.products[i].start(&[])?);
            server.control()?.ask_args(&["CONFIG", "SET", "client-output-buffer-limit", "slave 0 0 0"])?;
            fill_keys(&server, KEYS)?;
            replica.follow(&server)?;
            in_sync(&server, &replica)?;
            let offset =
                |of: &Server, field: &str| -> Result<u64> { Ok(of.control()?.info("replication", field)?.parse()?) };
            let syncs = |of: &Server| -> Result<u64> { Ok(of.control()?.info("stats", "sync_full")?.parse()?) };
            let (work, port) = (overwrite(KEYS), server.port);
            let load = Load { port, clients: 50, pipeline: 100, rate: None, ops: u64::MAX, work };
            let syncs_before = syncs(&server)?;
            let ((missed, took), rate) = under_load(load, || {
                std::thread::sleep(Duration::from_secs(1));
                let had = offset(&replica, "slave_repl_offset")?;
                replica.signal(Signal::STOP)?;
                std::thread::sleep(stall);
                let wanted = offset(&server, "master_repl_offset")?;
                let begin = Instant::now();
                replica.signal(Signal::CONT)?;
                until("catching up", || Ok(offset(&replica, "slave_repl_offset")? >= wanted))?;
                Ok((wanted - had, begin.elapsed().as_secs_f64()))
            })?;
            let mb = missed as f64 / 1e6;
            for (list, value) in found[i].iter_mut().zip([mb, took, mb / took, (syncs(&server)? - syncs_before) as f64])
            {
                list.push(value);
            }
            note(&format!("{}: {rate:.0} writes/s", plan.products[i].name));
        }
    }
    let title = format!("Catching up after {} s without a replica, writes at full speed", stall.as_secs());
    let mut table = Table::new(&title, &["product", "MB missed", "seconds", "MB/s", "full syncs"]);
    for (product, of) in plan.products.iter().zip(&found) {
        let cells = of.iter().map(|values| format!("{:.1}", median(values)));
        table.row(std::iter::once(product.name.clone()).chain(cells).collect());
    }
    table.print(plan.csv);
    Ok(())
}
