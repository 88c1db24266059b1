//! The programs `once.*` or `messages.*` of `tests/ecosystem/failover/`, connected to one address.
//!
//! Each runs several workloads, which check their own replies. They print lines of the form `EVENT WORKLOAD NUMBER`:
//!
//! | Event | Meaning |
//! |---|---|
//! | `pause` | A step has succeeded, so many milliseconds after the one before. At most ten lines a second |
//! | `closed` | A connection has ended, also one that the library has silently replaced |
//! | `error`, `wrong` | The library has raised an error, or has returned another reply than one server would |
//! | `missed` | A subscriber has not got so many messages |
//! | `writes`, `doubled`, `lost` | What the counters and lists show, after the program's input has ended |

use crate::support::Killed;
use crate::support::hosts::site::{CLIENT_HOSTS, Site, wait_for};
use crate::support::languages::Language;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::process::{ChildStdout, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/ecosystem/failover");
/// The host of the programs.
pub const HOST: usize = CLIENT_HOSTS[1];

const WRITERS: [&str; 9] = [
    "ioredis-pipelines",
    "ioredis-writers",
    "bullmq-producer",
    "bullmq-worker",
    "redis-py-commands",
    "redis-py-transactions",
    "brpop-producer",
    "brpop-worker-0",
    "brpop-worker-1",
];
/// Each of these shares one connection between large reads and writes.
pub const SHARERS: [&str; 3] = ["shared-get", "shared-lrange", "shared-hgetall"];
const SUBSCRIBERS: [&str; 2] = ["subscriber-ioredis", "subscriber-redis-py"];
const PUBLISHER: &str = "publisher";
/// The workloads of `messages.*` and `async_workers.py`.
const FRAMEWORKS: [&str; 9] = [
    "socket.io-ioredis",
    "socket.io-node-redis",
    "ioredis-incr-publish",
    "redis-py-watch",
    "celery",
    "action-cable",
    "bullmq-events",
    "arq",
    "faststream",
];

/// Numbers by name. None is zero.
pub type Counts = BTreeMap<String, u64>;

pub fn add(counts: &mut Counts, name: &str, number: u64) {
    if number > 0 {
        *counts.entry(name.to_owned()).or_default() += number;
    }
}

/// What programs have printed.
#[derive(Clone, Debug, Default)]
pub struct Events {
    /// For each event but `pause`, the sum of each workload.
    sums: BTreeMap<String, Counts>,
    pub longest_pause_ms: u64,
}

impl Events {
    pub fn of(&self, event: &str) -> Counts {
        self.sums.get(event).cloned().unwrap_or_default()
    }

    pub fn total(&self, event: &str) -> u64 {
        self.of(event).values().sum()
    }

    pub fn merge(&mut self, other: &Self) {
        self.longest_pause_ms = self.longest_pause_ms.max(other.longest_pause_ms);
        for (event, counts) in &other.sums {
            for (workload, number) in counts {
                add(self.sums.entry(event.clone()).or_default(), workload, *number);
            }
        }
    }
}

#[derive(Default)]
struct Printed {
    events: Events,
    /// How many `pause` lines each workload has printed.
    heartbeats: Counts,
}

fn read_lines(output: ChildStdout, printed: &Mutex<Printed>) {
    for line in BufReader::new(output).lines() {
        let line = line.unwrap();
        let [event, workload, number] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("no event: {line}") };
        let number: u64 = number.parse().unwrap();

        let mut printed = printed.lock().unwrap();
        if event == "pause" {
            add(&mut printed.heartbeats, workload, 1);
            printed.events.longest_pause_ms = printed.events.longest_pause_ms.max(number);
        } else {
            add(printed.events.sums.entry(event.to_owned()).or_default(), workload, number);
        }
    }
}

/// Where a crew connects.
pub enum Entrance {
    /// The URL of a machine's `primary-port`.
    Machine(String),
    /// The URL of a proxy. Such a crew also has subscribers and a publisher.
    Proxy(String),
}

pub struct Crew {
    programs: Vec<(Killed, JoinHandle<()>)>,
    workloads: Vec<&'static str>,
    printed: Arc<Mutex<Printed>>,
    errors_path: String,
}

impl Crew {
    /// Installs the libraries, which a running group should not have to wait for. False where they cannot be had.
    pub fn is_available() -> bool {
        [Language::Js, Language::Python, Language::PythonRedis5].iter().all(|language| language.packages().is_some())
    }

    /// Returns when each workload runs. All keys of the crew have its name.
    pub fn start(site: &Site, name: &str, entrance: &Entrance) -> Self {
        let mut workloads = [&WRITERS[..], &SHARERS].concat();
        if matches!(entrance, Entrance::Proxy(_)) {
            workloads.extend(SUBSCRIBERS);
            workloads.push(PUBLISHER);
        }
        Self::of_programs(site, name, entrance, &["node once.js", "python3 -B once.py"], workloads)
    }

    /// The same for the frameworks that publish, subscribe and watch.
    pub fn of_frameworks(site: &Site, name: &str, entrance: &Entrance) -> Self {
        let programs =
            ["node messages.js", "python3 -B messages.py", "ruby messages.rb", "python3 -B async_workers.py"];
        Self::of_programs(site, name, entrance, &programs, FRAMEWORKS.into())
    }

    /// The same for a library that resends a write after a second without a reply.
    pub fn of_redis_rb(site: &Site, name: &str, entrance: &Entrance) -> Self {
        Self::of_programs(site, name, entrance, &["ruby once.rb"], vec!["redis-rb"])
    }

    fn of_programs(site: &Site, name: &str, entrance: &Entrance, lines: &[&str], workloads: Vec<&'static str>) -> Self {
        let errors_path = site.folder().file(&format!("{name}.err"));
        let errors = File::options().create(true).append(true).open(&errors_path).unwrap();
        let mut crew = Self { programs: Vec::new(), workloads, printed: Arc::default(), errors_path };

        for line in lines {
            let python = if line.ends_with("async_workers.py") { Language::PythonRedis5 } else { Language::Python };
            let mut command = Command::new("ip");
            command.args(["netns", "exec", &site.net.namespace(HOST)]).args(line.split(' ')).current_dir(PROGRAMS);
            command.env("NODE_PATH", Language::Js.packages().unwrap().join("node_modules"));
            command.env("PYTHONPATH", python.packages().unwrap()).env("PREFIX", name);
            match entrance {
                Entrance::Machine(url) => {
                    command.env("REDIS_URL", url).env("REDIS_CA", site.folder().file("shop/admin/ca.crt"))
                }
                Entrance::Proxy(url) => command.env("REDIS_URL", url).env("SUBSCRIBERS", "1"),
            };
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors.try_clone().unwrap());

            let mut process = Killed(command.spawn().unwrap());
            let output = process.0.stdout.take().unwrap();
            let printed = crew.printed.clone();
            crew.programs.push((process, std::thread::spawn(move || read_lines(output, &printed))));
        }

        crew.await_work();
        // The start of the other workloads is no part of a pause.
        crew.printed.lock().unwrap().events.longest_pause_ms = 0;
        crew
    }

    /// Waits until each workload has made more steps than could be on their way.
    #[track_caller]
    pub fn await_work(&self) {
        let heartbeats = |workload| self.printed.lock().unwrap().heartbeats.get(workload).copied().unwrap_or(0);
        let before: Vec<u64> = self.workloads.iter().map(|workload| heartbeats(*workload)).collect();
        for (workload, before) in self.workloads.iter().zip(before) {
            wait_for(&format!("the workload {workload}"), || (heartbeats(*workload) > before + 3).then_some(()));
        }
    }

    /// What has been printed since the last call.
    pub fn take_events(&self) -> Events {
        std::mem::take(&mut self.printed.lock().unwrap().events)
    }

    /// Lets the programs check their counters and lists, and end.
    pub fn finish(mut self) -> Events {
        for (process, _) in &mut self.programs {
            drop(process.0.stdin.take());
        }
        for (mut process, reader) in std::mem::take(&mut self.programs) {
            assert!(wait_for("the end of a program", || process.0.try_wait().unwrap()).success());
            reader.join().unwrap();
        }
        self.take_events()
    }
}

impl Drop for Crew {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let text = fs::read_to_string(&self.errors_path).unwrap_or_default();
            eprintln!("--- {} ---\n{}", self.errors_path, text.lines().take(200).collect::<Vec<_>>().join("\n"));
        }
    }
}
