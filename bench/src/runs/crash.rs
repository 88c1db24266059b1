//! What a crash of the primary does to the writes of clients that behave as ioredis does: they pipeline, and after a
//! broken connection they resend what has had no reply.
//!
//! ```text
//!   Rekindle   clients ─► rekindle proxy ─► the group of `rekindle init`
//!   a peer     clients ─► the primary that its sentinels name
//! ```

use super::init::{Folders, start_ours, start_proxy};
use super::results::Results;
use super::sync::until;
use super::{Plan, note};
use crate::figure::Better::Less;
use crate::figure::Figure;
use crate::group::Group;
use crate::load::StopOnDrop;
use crate::resp::{self, Control};
use crate::server::Product;
use anyhow::{Context, Result, anyhow};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

const CLIENTS: usize = 16;
const PIPELINE: u64 = 8;
/// Each client has so many writes acknowledged before the crash, and as many after it.
const WRITES: u64 = 2000;
const DOWN_AFTER_MS: u64 = 1000;
const RECONNECT_PAUSE: Duration = Duration::from_millis(20);

type Connect<'a> = &'a (dyn Fn() -> Result<Control> + Sync);

/// What the clients have seen, and what their lists hold in the end.
#[derive(Debug, Default, PartialEq, Eq)]
struct Damage {
    /// Broken connections and error replies.
    errors: u64,
    doubled: u64,
    lost: u64,
    /// The longest time in which a client has completed no pipeline.
    pause: Duration,
}

impl Damage {
    /// Judges the list of a client whose numbers below `acknowledged` have had their replies.
    fn add_list(&mut self, list: &[u64], acknowledged: u64) {
        let distinct: BTreeSet<u64> = list.iter().copied().collect();
        self.doubled += (list.len() - distinct.len()) as u64;
        self.lost += acknowledged - distinct.range(..acknowledged).count() as u64;
    }
}

/// Appends rising numbers to a list until it is stopped. Returns the number of errors, and the longest pause.
fn write(connect: Connect, list: &str, acknowledged: &AtomicU64, stop: &AtomicBool) -> Result<(u64, Duration)> {
    let mut client = connect()?;
    let mut errors = 0;
    let mut pause = Duration::ZERO;
    let mut completed = Instant::now();
    while !stop.load(Relaxed) {
        if write_pipeline(&mut client, list, acknowledged).is_ok() {
            pause = pause.max(completed.elapsed());
            completed = Instant::now();
            continue;
        }

        errors += 1;
        until("connecting again", || {
            std::thread::sleep(RECONNECT_PAUSE);
            Ok(connect().map(|new| client = new).is_ok())
        })?;
    }
    Ok((errors, pause))
}

fn write_pipeline(client: &mut Control, list: &str, acknowledged: &AtomicU64) -> Result<()> {
    let first = acknowledged.load(Relaxed);
    let mut requests = Vec::new();
    for number in first..first + PIPELINE {
        resp::command(&mut requests, &[b"RPUSH", list.as_bytes(), number.to_string().as_bytes()]);
    }

    client.send_bytes(&requests)?;
    for _ in 0..PIPELINE {
        client.answer()?;
        acknowledged.fetch_add(1, Relaxed);
    }
    Ok(())
}

/// Kills the process `primary` while the clients write.
fn crash(connect: Connect, primary: u32) -> Result<Damage> {
    let stop = AtomicBool::new(false);
    let counts: Vec<AtomicU64> = (0..CLIENTS).map(|_| AtomicU64::new(0)).collect();
    let await_writes = || {
        let goals: Vec<u64> = counts.iter().map(|count| count.load(Relaxed) + WRITES).collect();
        until("the writes", || Ok(counts.iter().zip(&goals).all(|(count, goal)| count.load(Relaxed) >= *goal)))
    };

    let mut damage = Damage::default();
    std::thread::scope(|scope| -> Result<()> {
        let stopper = StopOnDrop(&stop);
        let mut writers = Vec::new();
        for (number, count) in counts.iter().enumerate() {
            let stop = &stop;
            writers.push(scope.spawn(move || write(connect, &format!("list:{number}"), count, stop)));
        }

        await_writes()?;
        kill_process(Pid::from_raw(primary.try_into()?).context("a process ID")?, Signal::KILL)?;
        await_writes()?;

        drop(stopper);
        for writer in writers {
            let (errors, pause) = writer.join().map_err(|_| anyhow!("a writer panicked"))??;
            damage.errors += errors;
            damage.pause = damage.pause.max(pause);
        }
        Ok(())
    })?;

    let mut reader = connect()?;
    for (number, count) in counts.iter().enumerate() {
        let lines = reader.ask(&format!("LRANGE list:{number} 0 -1"))?;
        let list = lines.lines().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        damage.add_list(&list, count.load(Relaxed));
    }
    Ok(damage)
}

fn crash_ours(product: &Product) -> Result<Damage> {
    let folders = Folders::write(product)?;
    let _group = start_ours(product, &folders, &[])?;
    let (_proxy, port) = start_proxy(product, &folders)?;

    let connect = || folders.plain_client(port);
    crash(&connect, connect()?.info("server", "process_id")?.parse()?)
}

fn crash_peer(product: &Product) -> Result<Damage> {
    let group = Group::start(product, DOWN_AFTER_MS)?;
    let connect = || {
        let mut client = Control::connect(group.primary_port()?)?;
        // A dying process may still accept a connection, and that is no further error.
        client.ask("PING")?;
        Ok(client)
    };
    crash(&connect, connect()?.info("server", "process_id")?.parse()?)
}

/// Measures one crash of each product in each round, and prints the figures.
pub fn run(plan: &Plan) -> Result<Vec<Figure>> {
    let mut results = Results::new(plan);
    for round in 0..plan.rounds {
        note(&format!("crash, round {} of {}", round + 1, plan.rounds));
        for at in plan.order(round) {
            let product = &plan.products[at];
            let damage = if product.is_ours() { crash_ours(product) } else { crash_peer(product) };
            let Damage { errors, doubled, lost, pause } = damage.context(product.name.clone())?;

            for (unit, count) in [("acknowledged writes lost", lost), ("doubled writes", doubled), ("errors", errors)] {
                results.add("kill -9", unit, Less, at, count as f64);
            }
            results.add("kill -9", "longest pause, ms", Less, at, pause.as_secs_f64() * 1e3);
        }
    }
    Ok(results.print(plan, "A crash of the primary under clients that resend"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_number_is_doubled_and_only_an_acknowledged_one_can_be_lost() {
        let mut damage = Damage::default();
        damage.add_list(&[0, 1, 1, 1, 3, 5], 4);
        assert_eq!(damage, Damage { errors: 0, doubled: 2, lost: 1, pause: Duration::ZERO });
    }
}
