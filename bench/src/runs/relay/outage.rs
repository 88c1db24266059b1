//! What clients of `primary-port` notice when the primary hands over or is killed, under sentinels and in a commit quorum.

use super::{start, verdict};
use crate::group::Group;
use crate::resp::Control;
use crate::runs::{Plan, note};
use crate::server::Product;
use crate::table::{Table, median};
use anyhow::{Result, anyhow, ensure};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, Instant};

const CHANGES: u64 = 10;
const DETECTION_MS: u64 = 1000;
const TARGET_MS: f64 = 200.0;
/// Each layout's name, and whether it has sentinels.
const LAYOUTS: [(&str, bool); 2] = [("sentinels", true), ("commit quorum", false)];

/// What a [`Writer`] has seen.
#[derive(Default)]
struct Log {
    /// For each acknowledged write, when it was sent and when its answer came.
    writes: Vec<(Instant, Instant)>,
    errors: usize,
}

/// A client that knows one port. It writes once a millisecond, and connects again at once when it is closed.
struct Writer {
    /// The thread ends when this is set, or dropped.
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Log>,
}

impl Writer {
    fn start(port: u16) -> Writer {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::downgrade(&stop);
        let thread = std::thread::spawn(move || {
            let (mut log, mut connection) = (Log::default(), None);
            loop {
                let is_last = stopped.upgrade().is_none_or(|stop| stop.load(Ordering::Relaxed));
                let sent = Instant::now();
                connection = connection.or_else(|| Control::connect(port).ok());
                match connection.as_mut().map(|control| control.ask("INCR count")) {
                    Some(Ok(_)) => log.writes.push((sent, Instant::now())),
                    Some(Err(error)) if error.root_cause().to_string().starts_with("READONLY") => log.errors += 1,
                    Some(Err(_)) | None => (connection, log.errors) = (None, log.errors + 1),
                }
                if is_last {
                    return log;
                }
                sleep(Duration::from_millis(1));
            }
        });
        Writer { stop, thread }
    }

    /// Ends it after one more write, so that a gap at the end counts too.
    fn finish(self) -> Result<Log> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow!("a writer panicked"))
    }
}

fn wait_until(what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    let limit = Instant::now() + Duration::from_secs(30);
    while !condition().unwrap_or(false) {
        ensure!(Instant::now() < limit, "{what} did not come about");
        sleep(Duration::from_millis(20));
    }
    Ok(())
}

fn settle(group: &Group) -> Result<()> {
    wait_until("a complete group", || {
        let up = Control::connect(group.primary_port()?)?.info("replication", "quorum_voters_up")?;
        Ok(up == "3" || !group.sentinels.is_empty())
    })?;
    group.await_agreement()
}

/// A group whose first server is the primary, and the `primary-port` of each server.
fn start_group(product: &Product, has_sentinels: bool) -> Result<(Group, [u16; 3])> {
    let after = DETECTION_MS.to_string();
    let of_voter = [&crate::runs::quorum::VOTERS[..], &["--quorum-failover-after", &after]].concat();
    let options = if has_sentinels { &[][..] } else { &of_voter };
    let (primary, first) = start(product, options)?;
    let (port, port_text) = (primary.port, primary.port.to_string());
    let replica = || start(product, &[options, &["--replicaof", "127.0.0.1", &port_text]].concat());
    let ((one, second), (two, third)) = (replica()?, replica()?);
    let servers = vec![primary, one, two];
    let group = if has_sentinels {
        Group::watch(product, servers, port, DETECTION_MS)?
    } else {
        Group { servers, sentinels: Vec::new() }
    };
    settle(&group)?;
    Ok((group, [first, second, third]))
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

/// Measures and prints the gaps of three writers, one at each server.
pub fn hand_over(plan: &Plan) -> Result<()> {
    let title = format!("{} planned handovers under a writer at each primary-port", plan.scaled(CHANGES));
    let mut table = Table::new(&title, &["layout", "errors", "longest gap ms", "target"]);
    for (layout, has_sentinels) in LAYOUTS {
        note(&format!("relay, handovers, {layout}"));
        let (group, ports) = start_group(&plan.products[0], has_sentinels)?;
        let writers = ports.map(Writer::start);
        for _ in 0..plan.scaled(CHANGES) {
            sleep(Duration::from_millis(300));
            let old = group.primary_port()?;
            if has_sentinels {
                // The sentinel refuses while it is still ending the last failover.
                wait_until("SENTINEL FAILOVER", || group.fail_over("").map(|()| true))?;
            } else {
                Control::connect(old)?.ask("FAILOVER")?;
            }
            wait_until("a new primary", || Ok(group.primary_port()? != old))?;
            settle(&group)?;
        }
        let (mut errors, mut longest) = (0, 0.0);
        for writer in writers {
            let log = writer.finish()?;
            errors += log.errors;
            longest = log.writes.windows(2).map(|pair| ms(pair[1].1 - pair[0].1)).fold(longest, f64::max);
        }
        let judged = if errors == 0 { longest } else { f64::INFINITY };
        table.row(vec![layout.to_owned(), errors.to_string(), format!("{longest:.1}"), verdict(judged, TARGET_MS)]);
    }
    table.print(plan.csv);
    Ok(())
}

/// Kills the primary of a new group. Returns the milliseconds until a survivor takes a direct write, and those from then until the
/// slower of the survivors' ports has taken one.
fn kill_once(product: &Product, has_sentinels: bool, warm_up: Duration) -> Result<(f64, f64)> {
    let (mut group, ports) = start_group(product, has_sentinels)?;
    let direct = [1, 2].map(|i| Writer::start(group.servers[i].port));
    let relayed = [1, 2].map(|i| Writer::start(ports[i]));
    sleep(warm_up);
    group.servers[0].kill()?;
    let killed = Instant::now();
    for port in &ports[1..] {
        wait_until("a write through the port", || Control::connect(*port)?.ask("INCR count").map(|_| true))?;
    }
    // An answer to an earlier request may still have come from the old primary.
    let first_ms = |writer: Writer| -> Result<f64> {
        let first = writer.finish()?.writes.into_iter().find(|(sent, _)| *sent > killed);
        Ok(first.map_or(f64::INFINITY, |(_, answered)| ms(answered - killed)))
    };
    let ([one, two], [three, four]) = (direct.map(first_ms), relayed.map(first_ms));
    let (direct_ms, relayed_ms) = (one?.min(two?), three?.max(four?));
    ensure!(direct_ms.is_finite(), "no survivor has taken a direct write");
    Ok((direct_ms, relayed_ms - direct_ms))
}

/// Measures and prints how much later than a direct client a client of the port writes again.
pub fn kill(plan: &Plan) -> Result<()> {
    let title = format!("{} times kill -9: ms to the first write", plan.scaled(CHANGES));
    let columns = ["layout", "direct (median)", "primary-port later by (median)", "(longest)", "target"];
    let mut table = Table::new(&title, &columns);
    for (layout, has_sentinels) in LAYOUTS {
        note(&format!("relay, kill -9, {layout}"));
        // The moment of the kill lies anywhere between two probes.
        let once = |i| kill_once(&plan.products[0], has_sentinels, Duration::from_millis(300 + i * 37 % 100));
        let (direct, later): (Vec<f64>, Vec<f64>) = (0..plan.scaled(CHANGES)).map(once).collect::<Result<_>>()?;
        let longest = later.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        let cells = [median(&direct), median(&later), longest].map(|value| format!("{value:.1}"));
        table.row([layout.to_owned()].into_iter().chain(cells).chain([verdict(longest, TARGET_MS)]).collect());
    }
    table.print(plan.csv);
    Ok(())
}
