//! Moving data from a primary that owns all slots to an empty one: how long it takes, and how long clients wait meanwhile.

use super::client::{Client, counts_up};
use super::nodes::{SLOTS, await_agreement, id, primaries, wait_until};
use super::{Plan, Results};
use crate::figure::Better::{Less, More};
use crate::group::longest_gap;
use crate::load::{Load, StopOnDrop, fill};
use crate::runs::{fill_keys, overwrite};
use crate::server::{Product, Server};
use crate::work::{Number, Work};
use anyhow::{Context, Result, anyhow, bail, ensure};
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

/// The key whose slot stays with the source.
const STAYS: &str = "stays";
/// Between two requests of a client that watches for stalls. It is part of every measured stall.
const PAUSE: Duration = Duration::from_micros(500);
/// How long clients are watched after a move, while the source frees what it has given away.
const AFTERMATH: Duration = Duration::from_secs(1);
const BUSY_LIMIT: Duration = Duration::from_secs(8);
const BUSY_KEYS: u64 = 100_000;
const STALL: &str = "longest stall, ms";

/// How an atomic move has ended.
enum Move {
    Finished(Duration),
    /// The job has failed or has run out of time: its last report.
    Unfinished(String),
    /// The server's error.
    Refused(String),
}

/// The source and the target.
struct Pair(Vec<Server>);

impl Pair {
    /// Returns before the nodes serve.
    fn launch(product: &Product) -> Result<Pair> {
        primaries(product, 2, 1, &["--client-output-buffer-limit", "replica 0 0 0"]).map(Pair)
    }

    fn of_each_product(plan: &Plan) -> Result<Vec<Pair>> {
        let pairs = plan.products.iter().map(Pair::launch).collect::<Result<Vec<_>>>()?;
        pairs.iter().try_for_each(|pair| await_agreement(&pair.0, 0))?;
        Ok(pairs)
    }

    fn source(&self) -> &Server {
        &self.0[0]
    }

    fn target(&self) -> &Server {
        &self.0[1]
    }

    /// A writer to the slot that stays, a client that pings the target, and writers to these keys.
    fn clients(&self, keys: &[&str]) -> Result<Vec<Client>> {
        let ports = [self.source().port, self.target().port];
        let writers = [STAYS].iter().chain(keys).map(|key| Client::start(&ports, &format!("INCR {key}"), PAUSE));
        writers.chain([Client::start(&ports[1..], "PING", PAUSE)]).collect()
    }

    /// Moves all slots but one.
    fn move_atomically(&self, limit: Duration) -> Result<Move> {
        let mut control = self.source().control()?;
        let stays: usize = control.ask(&format!("CLUSTER KEYSLOT {STAYS}"))?.parse()?;
        let ranges = format!("0 {} {} {}", stays - 1, stays + 1, SLOTS - 1);
        let request = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {ranges} NODE {}", id(self.target())?);
        let began = Instant::now();
        match control.ask(&request) {
            Err(error) if error.root_cause().to_string().starts_with("ERR ") => {
                return Ok(Move::Refused(error.root_cause().to_string()));
            }
            answer => answer?,
        };
        loop {
            let job = control.ask("CLUSTER GETSLOTMIGRATIONS")?;
            let took = began.elapsed();
            match job.lines().skip_while(|line| *line != "state").nth(1).context("a job with a state")? {
                "success" if took <= limit => return Ok(Move::Finished(took)),
                state if took > limit || ["failed", "cancelled"].contains(&state) => {
                    return Ok(Move::Unfinished(job.replace('\n', " ")));
                }
                _ => std::thread::sleep(Duration::from_millis(5)),
            }
        }
    }
}

/// Stops the clients after the aftermath, and returns the longest time in ms that one of them went without an answer.
fn longest_stall(clients: Vec<Client>) -> Result<f64> {
    std::thread::sleep(AFTERMATH);
    let mut longest = Duration::ZERO;
    for client in clients {
        let answers = client.finish()?;
        ensure!(answers[0].number == 0 || counts_up(&answers), "an acknowledged write was lost");
        longest = longest.max(longest_gap(&answers));
    }
    Ok(longest.as_secs_f64() * 1000.0)
}

fn key_count(server: &Server) -> Result<u64> {
    Ok(server.control()?.ask("DBSIZE")?.parse()?)
}

/// Measures one round of an atomic move without load.
pub fn idle(plan: &Plan, round: usize, results: &mut Results) -> Result<()> {
    let keys = plan.scaled(1_000_000);
    let (case, pairs) = (format!("atomic move of {} M keys", keys as f64 / 1e6), Pair::of_each_product(plan)?);
    for product in plan.order(round) {
        let pair = &pairs[product];
        fill_keys(pair.source(), keys)?;
        let clients = pair.clients(&["moves"])?;
        match pair.move_atomically(Duration::from_secs(120))? {
            Move::Finished(took) => {
                results.add(&case, "seconds", Less, product, took.as_secs_f64());
                results.add(&case, STALL, Less, product, longest_stall(clients)?);
                let is_whole = || Ok(key_count(pair.source())? + key_count(pair.target())? == keys + 2);
                wait_until("each key is on one node", is_whole)?;
            }
            Move::Unfinished(job) => bail!("{} did not finish: {job}", plan.products[product].name),
            Move::Refused(error) => results.refuse(plan, &case, &[("seconds", Less), (STALL, Less)], product, &error),
        }
    }
    Ok(())
}

/// Counts the atomic moves that finish in time while one client writes to the moving slots as fast as it can.
pub fn busy(plan: &Plan, results: &mut Results) -> Result<()> {
    let (case, tries) = ("atomic move under a writer at full speed", plan.scaled(10));
    let count = format!("finished in {} s, of {tries}", BUSY_LIMIT.as_secs());
    'products: for (at, product) in plan.products.iter().enumerate() {
        // A new primary serves nothing for two seconds, so all pairs spend that time together.
        let pairs = (0..tries).map(|_| Pair::launch(product)).collect::<Result<Vec<_>>>()?;
        let mut times = Vec::new();
        for pair in pairs {
            match move_under_load(&pair)? {
                Move::Finished(took) => times.push(took.as_secs_f64()),
                Move::Unfinished(job) => crate::runs::note(&format!("{} did not finish: {job}", product.name)),
                Move::Refused(error) => {
                    results.refuse(plan, case, &[(&count, More), ("seconds, if finished", Less)], at, &error);
                    continue 'products;
                }
            }
        }
        results.add(case, &count, More, at, times.len() as f64);
        times.into_iter().for_each(|time| results.add(case, "seconds, if finished", Less, at, time));
    }
    Ok(())
}

fn move_under_load(pair: &Pair) -> Result<Move> {
    await_agreement(&pair.0, 0)?;
    fill_keys(pair.source(), BUSY_KEYS)?;
    let (port, work) = (pair.source().port, overwrite(BUSY_KEYS));
    let (load, stop) =
        (Load { port, clients: 1, pipeline: 1000, rate: None, ops: u64::MAX, work }, AtomicBool::new(false));
    std::thread::scope(|scope| {
        let stopper = StopOnDrop(&stop);
        let writer = scope.spawn(|| load.run(&stop));
        std::thread::sleep(Duration::from_millis(200));
        let moved = pair.move_atomically(BUSY_LIMIT);
        drop(stopper);
        match writer.join().map_err(|_| anyhow!("the writer panicked"))? {
            // The writer ends at the first redirection.
            Err(error) if !error.to_string().contains("-MOVED ") => Err(error),
            Ok(_) | Err(_) => moved,
        }
    })
}

/// Measures one round of `MIGRATE` of a large sorted set.
pub fn large_key(plan: &Plan, round: usize, results: &mut Results) -> Result<()> {
    let members = plan.scaled(1_000_000);
    let case = format!("MIGRATE of a sorted set of {} M members", members as f64 / 1e6);
    let pairs = Pair::of_each_product(plan)?;
    for product in plan.order(round) {
        let pair = &pairs[product];
        let member = Number::Counted(1, members);
        fill(pair.source().port, members, Work::new("ZADD zset ########## member:##########", &[member, member]))?;
        let (mut source, mut target) = (pair.source().control()?, pair.target().control()?);
        let slot = source.ask("CLUSTER KEYSLOT zset")?;
        target.ask(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", id(pair.source())?))?;
        source.ask(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", id(pair.target())?))?;
        let clients = pair.clients(&[])?;
        let began = Instant::now();
        source.ask(&format!("MIGRATE 127.0.0.1 {} zset 0 60000", pair.target().port))?;
        results.add(&case, "seconds", Less, product, began.elapsed().as_secs_f64());
        results.add(&case, STALL, Less, product, longest_stall(clients)?);
        target.ask("ASKING")?;
        ensure!(target.ask("ZCARD zset")? == members.to_string(), "the target lacks members");
    }
    Ok(())
}
