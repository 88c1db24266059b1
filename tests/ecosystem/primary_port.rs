//! redis-py, ioredis and phpredis, with only a host and a port, write through `primary-port` while the primary changes.
//!
//! Each library has a writer at each of the three servers. It increments the field `<N>` of its hash for N = 0, 1, …, and prints N or an
//! error. redis-py and ioredis silently send a request again after a close, which may apply it twice. So each writer connects through a
//! [`Tap`], which sees how often it has sent each request: the servers may apply none more often than that.
//!
//! `PRIMARY_PORT_ROUNDS` says how often the primary changes. With `--nocapture` the tests print each writer's longest gap.

use crate::support::client::texts;
use crate::support::groups::changing::{Change, Group, Layout};
use crate::support::languages::{JOBS, Language};
use crate::support::proxy::{Proxy, Route, Shape, loopback};
use crate::support::waiting::Ending;
use crate::support::{Killed, PATIENCE, Server, have, missing, wait_until};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const LIBRARIES: [&str; 3] = ["redis-py", "ioredis", "phpredis"];
/// How long a writer may run, seconds.
const LIMIT: &str = "900";

/// Does what a Service does: it joins each connection to the first of some ports that accepts it, and never moves or repeats anything.
struct Tap {
    proxy: Proxy,
    /// What the client has sent on each of its connections.
    sent: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl Tap {
    fn start(ports: [u16; 3]) -> Self {
        let sent = Arc::<Mutex<Vec<Vec<u8>>>>::default();
        let shared = sent.clone();
        let proxy = Proxy::start(move |_| {
            let sent = shared.clone();
            let number = sent.lock().unwrap().len();
            sent.lock().unwrap().push(Vec::new());

            let requests = Shape::new().filter(move |piece| sent.lock().unwrap()[number].extend(&piece.bytes));
            Route::to_first_of(&ports.map(loopback)).requests(requests)
        });
        Self { proxy, sent }
    }

    /// How often each field was sent.
    fn requests(&self) -> BTreeMap<String, u32> {
        let mut counts = BTreeMap::new();
        for bytes in self.sent.lock().unwrap().iter() {
            for field in String::from_utf8_lossy(bytes).lines().filter(|line| line.starts_with('<')) {
                *counts.entry(field.to_owned()).or_default() += 1;
            }
        }
        counts
    }
}

#[derive(Default)]
struct Printed {
    acknowledged: Vec<String>,
    errors: Vec<String>,
    last_write: Option<Instant>,
    longest_gap: Duration,
}

struct Library {
    key: String,
    process: Killed,
    tap: Tap,
    printed: Arc<Mutex<Printed>>,
    reader: JoinHandle<()>,
}

fn command(library: &str, port: u16) -> Option<Command> {
    let job = |language: Language, name| Some(language.job(language.packages()?, name, port, LIMIT));
    match library {
        "redis-py" => job(Language::Python, "counting_writer"),
        "ioredis" => job(Language::Js, "counting-writer"),
        _ if !have("php") => None,
        _ if !Command::new("php").args(["--ri", "redis"]).output().unwrap().status.success() => {
            missing("php-redis");
            None
        }
        _ => {
            let mut command = Command::new("timeout");
            command.args([LIMIT, "php", &format!("{JOBS}/php/counting_writer.php"), &port.to_string()]);
            Some(command)
        }
    }
}

impl Library {
    fn start(library: &str, server: usize, group: &Group) -> Option<Self> {
        let (key, tap) =
            (format!("{library}@{server}"), Tap::start([0, 1, 2].map(|i| group.extra_ports[(server + i) % 3])));
        let mut command = command(library, tap.proxy.port)?;
        let mut process =
            Killed(command.env("KEY", &key).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        let (output, printed) = (BufReader::new(process.0.stdout.take().unwrap()), Arc::<Mutex<Printed>>::default());
        let shared = printed.clone();
        let reader = std::thread::spawn(move || {
            for line in output.lines().map(Result::unwrap) {
                let (now, mut printed) = (Instant::now(), shared.lock().unwrap());
                if line.parse::<u64>().is_ok() {
                    printed.acknowledged.push(format!("<{line}>"));
                    let gap = now - printed.last_write.replace(now).unwrap_or(now);
                    printed.longest_gap = printed.longest_gap.max(gap);
                } else {
                    printed.errors.push(line);
                }
            }
        });
        Some(Self { key, process, tap, printed, reader })
    }

    fn writes(&self) -> usize {
        self.printed.lock().unwrap().acknowledged.len()
    }

    /// Ends it, and compares what it has sent and was told with what the primary has.
    fn check(mut self, layout: Layout, change: Change, primary: &Server) {
        drop(self.process.0.stdin.take());
        assert!(self.process.0.wait_for_end().success());
        self.reader.join().unwrap();
        let (key, printed, sent) = (&self.key, self.printed.lock().unwrap(), self.tap.requests());
        let hash = texts(&primary.call(&["HGETALL", key]));
        let applied: BTreeMap<&String, u32> = hash.chunks(2).map(|pair| (&pair[0], pair[1].parse().unwrap())).collect();
        let lost = printed.acknowledged.iter().filter(|field| !applied.contains_key(field)).count();
        let connections = self.tap.sent.lock().unwrap().len();
        println!(
            "{layout:?}, {change:?}, {key}: {} writes, {} errors, {connections} connections, {} sent again by the client, \
             {} of those applied again, {lost} lost, longest gap {} ms",
            printed.acknowledged.len(),
            printed.errors.len(),
            sent.values().filter(|times| **times > 1).count(),
            applied.values().filter(|times| **times > 1).count(),
            printed.longest_gap.as_millis()
        );
        for (field, times) in applied {
            assert!(times <= sent[field], "{key}: {field} was sent {} times, and applied {times} times", sent[field]);
        }
        // Asynchronous replication may lose the last writes of a primary that is killed.
        if layout == Layout::Quorum || change == Change::Handover {
            assert_eq!(lost, 0, "{key}");
        }
        if change == Change::Handover {
            assert_eq!(printed.errors, [""; 0], "{key}");
            // Otherwise the library's retries could hide a close.
            assert_eq!(connections, 1, "{key}");
        }
    }
}

#[track_caller]
fn await_writes(writers: &[Library]) {
    let before: Vec<usize> = writers.iter().map(Library::writes).collect();
    wait_until(PATIENCE, || writers.iter().zip(&before).all(|(writer, before)| writer.writes() > before + 20));
}

fn write_through(layout: Layout, change: Change) {
    // The first use installs packages, which a group need not wait for.
    let libraries: Vec<&str> = LIBRARIES.into_iter().filter(|library| command(library, 0).is_some()).collect();
    let mut group = Group::start(layout, change, "--primary-port");
    let mut writers = Vec::new();
    for library in libraries {
        writers.extend((0..3).filter_map(|server| Library::start(library, server, &group)));
        await_writes(&writers);
    }
    // The start of the other writers is no part of a gap.
    writers.iter().for_each(|writer| writer.printed.lock().unwrap().longest_gap = Duration::ZERO);
    for _ in 0..std::env::var("PRIMARY_PORT_ROUNDS").map_or(2, |rounds| rounds.parse().unwrap()) {
        group.change_primary(change);
        await_writes(&writers);
        group.settle();
        await_writes(&writers);
    }
    writers.into_iter().for_each(|writer| writer.check(layout, change, &group.servers[group.primary]));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn clients_notice_no_handover_under_sentinels() {
    write_through(Layout::Sentinels, Change::Handover);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn clients_notice_no_handover_in_a_commit_quorum() {
    write_through(Layout::Quorum, Change::Handover);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn no_write_is_replayed_after_a_kill_under_sentinels() {
    write_through(Layout::Sentinels, Change::Kill);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn no_write_is_replayed_or_lost_after_a_kill_in_a_commit_quorum() {
    write_through(Layout::Quorum, Change::Kill);
}
