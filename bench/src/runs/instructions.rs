//! Instructions per request, counted by Valgrind's callgrind, for a table of commands of every common type.
//!
//! Why: CPU time varies by a tenth on a shared machine, which hides a change of a few percent. Instruction counts vary by less than one.
//!
//! Limits: only the main thread counts. Callgrind sees neither the kernel nor cache misses, so a prefetch that saves time counts as a cost.

use super::{Plan, note};
use crate::load::{Load, fill};
use crate::server::{Product, Server};
use crate::table::{Table, median, spread};
use crate::work::{Number, Work};
use anyhow::{Context, Result, ensure};
use std::process::Command;
use std::sync::atomic::AtomicBool;

const PIPELINE: usize = 64;
const REQUESTS: u64 = 12_800;
/// Keys, or elements of the one container.
const ITEMS: u64 = 12_800;

const STRINGS: &str = "SET key:# @64";
const LIST: &str = "RPUSH list @64";
const SET: &str = "SADD set member:#";
const SMALL_SETS: &str = "SADD set:# a b c";
const HASH: &str = "HSET hash field:# @64";
const SMALL_HASHES: &str = "HSET hash:# a @8 b @8 c @8";
const SORTED_SET: &str = "ZADD zset # member:#";

/// The request that creates the data, with `#` counting up, and the measured requests, with a random item for each `#`. A `;`
/// separates the commands of one request.
const CASES: &[(&str, &[&str])] = &[
    ("PING", &["PING", "ECHO @64", "PUBLISH channel @64"]),
    (
        STRINGS,
        &["GET key:#", "GET missing:#", "SET key:# @64", "SET new:# @64", "SET key:# @64 EX 9000", "SET key:# @64 NX"],
    ),
    (STRINGS, &["APPEND key:# @8", "STRLEN key:#", "GETRANGE key:# 0 9", "GETDEL key:#"]),
    (STRINGS, &["EXISTS key:#", "TYPE key:#", "EXPIRE key:# 9000", "TTL key:#", "DEL key:#"]),
    (STRINGS, &["MGET key:# key:# key:# key:#", "MSET key:# @64 key:# @64 key:# @64 key:# @64"]),
    ("SET key:# 1", &["INCR key:#", "INCRBY key:# 1000"]),
    (
        LIST,
        &[
            "LPUSH list @64",
            "RPUSH list @64",
            "LPOP list",
            "RPOP list",
            "LLEN list",
            "LINDEX list 50",
            "LRANGE list 0 29",
        ],
    ),
    (SET, &["SADD set member:#", "SADD set new:#", "SISMEMBER set member:#", "SREM set member:#", "SPOP set"]),
    (
        HASH,
        &[
            "HSET hash field:# @64",
            "HSET hash new:# @64",
            "HGET hash field:#",
            "HINCRBY hash n:# 1",
            "HDEL hash field:#",
        ],
    ),
    (SMALL_HASHES, &["HSET hash:# b @8", "HGET hash:# b", "HMGET hash:# a c", "HGETALL hash:#"]),
    (
        SORTED_SET,
        &["ZADD zset # member:#", "ZADD zset # new:#", "ZINCRBY zset 1 member:#", "ZREM zset member:#", "ZPOPMIN zset"],
    ),
    (
        SORTED_SET,
        &[
            "ZSCORE zset member:#",
            "ZRANK zset member:#",
            "ZRANGE zset 0 9 WITHSCORES",
            "ZRANGEBYSCORE zset # +inf LIMIT 0 10",
        ],
    ),
    (
        STRINGS,
        &["SETEX key:# 9000 @64", "SETNX key:# @64", "GETSET key:# @64", "GETEX key:# EX 9000", "SETRANGE key:# 8 @8"],
    ),
    (
        STRINGS,
        &["PERSIST key:#", "RENAMENX key:# key:#", "SCAN #000000000000000", "MULTI;SET key:# @64;GET key:#;EXEC"],
    ),
    (LIST, &["LMOVE list list LEFT RIGHT", "LSET list 5 @64", "LTRIM list 0 9999", "BLPOP list 1"]),
    (SMALL_SETS, &["SCARD set:#", "SMEMBERS set:#", "SRANDMEMBER set:#", "SINTER set:# set:#"]),
    (
        SMALL_HASHES,
        &["HLEN hash:#", "HEXISTS hash:# b", "HSET hash:# a @8 b @8 c @8", "HSETNX hash:# b @8", "HKEYS hash:#"],
    ),
    (SORTED_SET, &["ZCARD zset", "ZCOUNT zset # +inf", "ZREVRANGE zset 0 9", "ZREMRANGEBYSCORE zset -inf -1"]),
];

fn work(words: &str, number: Number) -> Work {
    Work::several(
        &words.replace('#', "##########").split(';').collect::<Vec<_>>(),
        &vec![number; words.matches('#').count()],
    )
}

/// Where the writes go besides the keyspace.
#[derive(clap::Args, Debug)]
pub struct Copies {
    /// Give the server a replica
    #[arg(long)]
    replica: bool,
    /// Turn the append-only file on, with this policy
    #[arg(long, value_parser = ["always", "everysec", "no"])]
    appendfsync: Option<String>,
}

/// A server that runs under callgrind.
struct Counted {
    server: Server,
    /// It ends when this is dropped.
    _replica: Option<Server>,
    /// How many files of counts callgrind has written.
    dumps: usize,
}

impl Counted {
    fn start(product: &Product, copies: &Copies) -> Result<Counted> {
        // Valgrind's pipes go into the server's folder. `--vgdb-prefix` would not last: the process title overwrites the arguments.
        let valgrind =
            ["TMPDIR=.", "valgrind", "--tool=callgrind", "--separate-threads=yes", "--callgrind-out-file=counts"];
        // A rewrite would fall into one case of one product.
        let aof = |policy| ["--appendonly", "yes", "--appendfsync", policy, "--auto-aof-rewrite-percentage", "0"];
        let mut options: Vec<&str> = copies.appendfsync.as_deref().into_iter().flat_map(aof).collect();
        if (copies.replica || copies.appendfsync.is_some()) && product.is_ours() {
            // Valgrind runs no other thread while one waits in io_uring, so syncs would hardly ever end.
            options.extend(["--io-backend", "epoll"]);
        }
        let server = product.start_under("env", &valgrind, &options)?;
        let replica = copies.replica.then(|| product.start(&[])).transpose()?;
        replica.iter().try_for_each(|replica| replica.follow(&server))?;
        Ok(Counted { server, _replica: replica, dumps: 0 })
    }

    /// The instructions of the main thread since the last call. Another thread may still be freeing the data of the case before.
    fn take(&mut self) -> Result<u64> {
        let (folder, pid) = (self.server.folder(), format!("--pid={}", self.server.id()));
        let mut vgdb = Command::new("vgdb");
        let output =
            vgdb.args([&pid, "dump"]).env("TMPDIR", ".").current_dir(folder).output().context("starting vgdb")?;
        ensure!(output.status.success(), "vgdb failed: {}", String::from_utf8_lossy(&output.stderr));
        self.dumps += 1;
        let counts = std::fs::read_to_string(folder.join(format!("counts.{}-01", self.dumps)))
            .context("reading callgrind's counts")?;
        let total = counts.lines().find_map(|line| line.strip_prefix("summary: "));
        Ok(total.context("callgrind's counts have no summary")?.parse()?)
    }

    fn per_request(&mut self, data: &str, words: &str) -> Result<f64> {
        let port = self.server.port;
        self.server.control()?.ask("FLUSHALL")?;
        fill(port, ITEMS, work(data, Number::Counted(1, ITEMS)))?;
        self.take()?;
        // One connection, so that every batch has the same size.
        let work = work(words, Number::Random(ITEMS));
        let outcome = Load { port, clients: 1, pipeline: PIPELINE, rate: None, ops: REQUESTS, work }
            .run(&AtomicBool::new(false))?;
        Ok(self.take()? as f64 / outcome.ops as f64)
    }
}

/// Measures and prints the requests that start with one of `only`, or all.
pub fn run(plan: &Plan, only: &[String], copies: &Copies) -> Result<()> {
    let all = CASES.iter().flat_map(|&(data, requests)| requests.iter().map(move |&words| (data, words)));
    let cases: Vec<_> =
        all.filter(|(_, words)| only.is_empty() || only.iter().any(|start| words.starts_with(start))).collect();
    let mut counts = vec![vec![Vec::new(); plan.products.len()]; cases.len()];
    for round in 1..=plan.rounds {
        for (i, product) in plan.products.iter().enumerate() {
            note(&format!("round {round}: {}", product.name));
            let mut server = Counted::start(product, copies)?;
            for (&(data, words), counts) in cases.iter().zip(&mut counts) {
                counts[i].push(server.per_request(data, words).with_context(|| words.to_owned())?);
            }
        }
    }
    let mut last: Vec<String> = plan.products[1..].iter().map(|peer| format!("against {}", peer.name)).collect();
    last.push("spread".to_owned());
    let mut table = Table::new("Instructions per request (pipeline 64)", &plan.columns(&["request"], &last));
    for ((_, words), counts) in cases.iter().zip(&counts) {
        let medians: Vec<f64> = counts.iter().map(|rounds| median(rounds)).collect();
        let mut row = vec![(*words).to_owned()];
        row.extend(medians.iter().map(|count| format!("{count:.0}")));
        row.extend(medians[1..].iter().map(|peer| format!("{:+.1} %", (medians[0] / peer - 1.0) * 100.0)));
        row.push(format!("{:.1} %", counts.iter().map(|rounds| spread(rounds)).fold(0.0, f64::max) * 100.0));
        table.row(row);
    }
    table.print(plan.csv);
    Ok(())
}
