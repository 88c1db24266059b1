//! How long a client of the proxy waits when the primary fails.

use super::Sheet;
use super::machines::Machines;
use crate::load::StopOnDrop;
use crate::resp::Control;
use crate::runs::init::{MACHINES, start_proxy};
use crate::runs::sync::until;
use anyhow::{Result, anyhow, ensure};
use rustix::process::Signal;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// `quorum-failover-after` of `rekindle init`, and of the Helm chart.
const TIMERS_MS: [u64; 2] = [700, 1500];
const WRITE_PAUSE: Duration = Duration::from_millis(2);
/// So many writes succeed before a fault, and after it.
const WRITES: u64 = 100;

#[derive(Clone, Copy)]
enum Fault {
    Kill,
    KillAndRestart,
    Freeze,
}

impl Fault {
    fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill -9",
            Self::KillAndRestart => "kill -9 and restart",
            Self::Freeze => "freeze",
        }
    }

    fn begin(self, machines: &mut Machines, primary: usize) -> Result<()> {
        match self {
            Self::Kill => machines.kill(primary),
            Self::KillAndRestart => {
                machines.kill(primary);
                machines.start(primary)?;
            }
            Self::Freeze => machines.signal(&[primary], Signal::STOP)?,
        }
        Ok(())
    }

    fn end(self, machines: &mut Machines, primary: usize) -> Result<()> {
        match self {
            Self::Kill => machines.start(primary),
            Self::KillAndRestart => Ok(()),
            Self::Freeze => machines.signal(&[primary], Signal::CONT),
        }
    }
}

/// Measures each fault once in each round, on an empty group.
pub fn measure(product: usize, sheet: &mut Sheet) -> Result<()> {
    let mut machines = Machines::found(&sheet.plan.products[product])?;
    let (_proxy, port) = start_proxy(&sheet.plan.products[product], &machines.folders)?;
    let mut client = machines.folders.plain_client(port)?;

    for _ in 0..sheet.plan.rounds {
        for timer_ms in TIMERS_MS {
            for fault in [Fault::Kill, Fault::KillAndRestart, Fault::Freeze] {
                machines.await_whole()?;
                for machine in 0..MACHINES {
                    machines.ask(machine, &format!("CONFIG SET quorum-failover-after {timer_ms}"))?;
                }

                let pause = strike(&mut machines, &mut client, fault)?;
                let case = format!("{} with a timer of {timer_ms} ms", fault.name());
                sheet.add(product, &case, "pause through the proxy, s", pause.as_secs_f64());
            }
        }
    }
    Ok(())
}

fn strike(machines: &mut Machines, client: &mut Control, fault: Fault) -> Result<Duration> {
    let primary = machines.await_whole()?;
    let stop = AtomicBool::new(false);
    let count = AtomicU64::new(0);
    let await_writes = || {
        let goal = count.load(Relaxed) + WRITES;
        until("the writes", || Ok(count.load(Relaxed) >= goal))
    };

    let pause = std::thread::scope(|scope| -> Result<Duration> {
        let stopper = StopOnDrop(&stop);
        let writer = scope.spawn(|| write(client, &count, &stop));

        await_writes()?;
        fault.begin(machines, primary)?;
        await_writes()?;

        drop(stopper);
        writer.join().map_err(|_| anyhow!("the writer has panicked"))?
    })?;

    fault.end(machines, primary)?;
    Ok(pause)
}

/// Counts up until it is stopped, and returns the longest wait for a reply.
fn write(client: &mut Control, count: &AtomicU64, stop: &AtomicBool) -> Result<Duration> {
    let mut longest = Duration::ZERO;
    client.ask("DEL counter")?;

    while !stop.load(Relaxed) {
        let began = Instant::now();
        let value: u64 = client.ask("INCR counter")?.parse()?;
        longest = longest.max(began.elapsed());

        ensure!(value == count.fetch_add(1, Relaxed) + 1, "a write was lost or doubled");
        std::thread::sleep(WRITE_PAUSE);
    }
    Ok(longest)
}
