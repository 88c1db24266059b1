//! What `quorum-commit-messages` costs, and how soon a crowd of subscribers resumes after a crash. All clients use
//! `rekindle proxy` in the group of `rekindle init`.

use crate::figure::Better::{Less, More};
use crate::load::StopOnDrop;
use crate::resp::Control;
use crate::runs::init::{Folders, start_ours, start_proxy};
use crate::runs::results::Results;
use crate::runs::sync::until;
use crate::runs::{Plan, note};
use crate::table::median;
use anyhow::{Context, Result, anyhow};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

const SUBSCRIBERS: usize = 10_000;
/// The subscribers share so many channels.
const CHANNELS: usize = 100;

/// Measures and prints both.
pub fn measure(plan: &Plan) -> Result<()> {
    let files = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files })?;

    let mut results = Results::new(plan);
    for round in 0..plan.rounds {
        note(&format!("messages, round {} of {}", round + 1, plan.rounds));
        for value in ["no", "yes"] {
            time_requests(plan, value, &mut results)?;
        }
        resume_crowd(plan, &mut results)?;
    }

    results.print(plan, "Messages through rekindle proxy");
    Ok(())
}

fn median_us(plan: &Plan, client: &mut Control, request: &str) -> Result<f64> {
    let mut times = Vec::new();
    for _ in 0..plan.scaled(2000) {
        let began = Instant::now();
        client.ask(request)?;
        times.push(began.elapsed().as_secs_f64() * 1e6);
    }
    Ok(median(&times))
}

fn time_requests(plan: &Plan, value: &str, results: &mut Results) -> Result<()> {
    let folders = Folders::write(&plan.products[0])?;
    let _group = start_ours(&plan.products[0], &folders, &["--quorum-commit-messages", value])?;
    let (_proxy, port) = start_proxy(&plan.products[0], &folders)?;
    let mut client = folders.plain_client(port)?;
    let unit = format!("p50 µs, quorum-commit-messages {value}");

    for request in ["SET k v", "GET k", "PUBLISH news 1"] {
        results.add(request, &unit, Less, 0, median_us(plan, &mut client, request)?);
    }

    let stop = AtomicBool::new(false);
    let mut publisher = folders.plain_client(port)?;
    let publish = || -> Result<()> {
        while !stop.load(Relaxed) {
            publisher.ask("PUBLISH news 1")?;
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let stopper = StopOnDrop(&stop);
        let publishing = scope.spawn(publish);
        results.add("GET k beside a publisher", &unit, Less, 0, median_us(plan, &mut client, "GET k")?);

        drop(stopper);
        publishing.join().map_err(|_| anyhow!("the publisher panicked"))?
    })
}

fn resume_crowd(plan: &Plan, results: &mut Results) -> Result<()> {
    let folders = Folders::write(&plan.products[0])?;
    let maxclients = (SUBSCRIBERS + 100).to_string();
    let group = start_ours(&plan.products[0], &folders, &["--maxclients", &maxclients])?;
    std::fs::write(folders.file("app/local.conf"), format!("maxclients {maxclients}\n"))?;
    let (_proxy, port) = start_proxy(&plan.products[0], &folders)?;

    let mut subscribers = Vec::new();
    for number in 0..SUBSCRIBERS {
        let mut subscriber = folders.plain_client(port)?;
        subscriber.ask(&format!("SUBSCRIBE news:{}", number % CHANNELS))?;
        subscribers.push(subscriber);
    }
    let mut publisher = folders.plain_client(port)?;
    let primary: i32 = publisher.info("server", "process_id")?.parse()?;
    let survivor = group.servers.iter().position(|id| i64::from(*id) != i64::from(primary)).context("a replica")?;

    // A client of a machine sees the end of the failover, without waiting behind the crowd in the proxy.
    let mut witness = folders.client(group.ports[survivor])?;
    kill_process(Pid::from_raw(primary).context("a process ID")?, Signal::KILL)?;
    until("the failover", || Ok(witness.ask("SET k v").is_ok()))?;
    let promoted = Instant::now();

    let script = format!("for i = 0, {CHANNELS} - 1 do redis.call('PUBLISH', 'news:' .. i, 'after') end");
    publisher.ask_args(&["EVAL", &script, "0"])?;
    let mut resumed = 0;
    for subscriber in &mut subscribers {
        resumed += u32::from(subscriber.answer().is_ok_and(|message| message.contains("after")));
    }

    let case = format!("{SUBSCRIBERS} subscribers in a crash");
    results.add(
        &case,
        "ms from the first write until each has a message",
        Less,
        0,
        promoted.elapsed().as_secs_f64() * 1e3,
    );
    results.add(&case, "subscribers that resume", More, 0, resumed.into());
    Ok(())
}
