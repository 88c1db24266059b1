//! The group of `rekindle init` far below full load, beside a peer with `appendfsync everysec`.
//!
//! ```text
//!   Rekindle   all clients ─► rekindle proxy ─TLS─► the primary ─► two voters
//!   a peer     all clients ─────────────────TLS─► the primary ─► two replicas
//! ```
//! Each sync takes 1 ms longer, as on a cloud volume. Requests arrive at random times, because evenly spaced reads
//! would always meet a write in the same stage.

use super::init::{Folders, MACHINES, Running, start_ours, start_proxy};
use super::production::{Entry, start_peer_servers};
use super::results::Results;
use super::waits::Waits;
use super::{Plan, note};
use crate::figure::Better::Less;
use crate::figure::Figure;
use crate::resp::{self, Control, Stream};
use crate::server::Helper;
use crate::table::{median, percentile};
use anyhow::{Context, Result, anyhow, ensure};
use std::fs;
use std::time::{Duration, Instant};

const KEYS: u32 = 100_000;
/// The connections of one kind of request, over all machines.
const CLIENTS: usize = 12;
/// How long a case runs, unless it is to be quick.
const CASE_MS: u64 = 4000;
const SYNC_DELAY: Duration = Duration::from_millis(1);
/// A new primary opens further links ten seconds after its election.
const SETTLING_TIME: Duration = Duration::from_secs(15);
/// One period of the heartbeats.
const IDLE_TIME: Duration = Duration::from_secs(10);
const JOBS: u64 = 120;
const VALUE: &[u8] = &[b'v'; 64];
const SCRIPT: &str = "return {redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2])}";

type Client = Control<Box<dyn Stream>>;

/// The value of `rekindle init --durability`. A peer has one set-up, whose figures stand beside both.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Durability {
    Disk,
    Memory,
}

impl Durability {
    /// An earlier release knows only the default.
    fn flags(self) -> &'static [&'static str] {
        match self {
            Self::Disk => &[],
            Self::Memory => &["--durability", "memory"],
        }
    }

    /// The name of a case in the results, if the case runs with this durability.
    fn name_of(self, case: &str) -> Option<String> {
        match self {
            Self::Disk => Some(case.to_owned()),
            Self::Memory => CASES_IN_MEMORY.contains(&case).then(|| format!("{case}, durability memory")),
        }
    }
}

/// Requests at a rate. In their words, `KEY` stands for a random key, `VALUE` for a value, and `SHA` for the script.
#[derive(Clone, Copy)]
struct Flow {
    words: &'static str,
    per_second: f64,
}

const fn flow(per_second: f64, words: &'static str) -> Flow {
    Flow { words, per_second }
}

const WRITES: Flow = flow(600.0, "SET KEY VALUE");
const RELAYED: &str = "1,500 relayed GET beside 600 SET";
const MIXED: &str = "3,000 GET beside 600 SET";
const MESSAGES: &str = "600 PUBLISH";
const ONLY_WRITES: &str = "600 SET";
const IDLE: &str = "idle";
const BULLMQ: &str = "a BullMQ job, from add to its end";
/// The latency of a case is that of its first flow.
const CASES: &[(&str, &[Flow])] = &[
    ("3,000 GET", &[flow(3000.0, "GET KEY")]),
    (MIXED, &[flow(3000.0, "GET KEY"), WRITES]),
    ("1,500 reading scripts beside 600 SET", &[flow(1500.0, "EVALSHA SHA 2 KEY KEY"), WRITES]),
    ("1,500 MGET beside 600 SET", &[flow(1500.0, "MGET KEY KEY KEY KEY"), WRITES]),
    (RELAYED, &[flow(1500.0, "GET KEY"), WRITES]),
    (MESSAGES, &[flow(600.0, "PUBLISH channel VALUE")]),
    (ONLY_WRITES, &[WRITES]),
];
const CASES_IN_MEMORY: [&str; 4] = [MIXED, MESSAGES, ONLY_WRITES, BULLMQ];

/// What the processes of a group have used so far.
#[derive(Clone, Copy, Default)]
struct Usage {
    cpu_ns: f64,
    /// How often one of their threads has got a processor.
    wake_ups: f64,
    syncs: f64,
}

/// A group that has the keys and the script.
struct Trial<'a> {
    plan: &'a Plan,
    product: usize,
    /// The durabilities under which the figures are reported.
    durabilities: &'a [Durability],
    group: Running,
    folders: Folders,
    sha: String,
}

impl<'a> Trial<'a> {
    fn start(plan: &'a Plan, product: usize, entry: Entry, durabilities: &'a [Durability]) -> Result<Self> {
        let program = &plan.products[product];
        let (folders, group) = if program.is_ours() {
            let folders = Folders::with_flags(program, 1, durabilities[0].flags())?;
            let mut group = start_ours(program, &folders, &[])?;
            if entry == Entry::Proxy {
                let (proxy, port) = start_proxy(program, &folders)?;
                group.proxy = Some(proxy);
                group.ports.fill(port);
            }
            (folders, group)
        } else {
            let folders = Folders::write(&plan.products[0])?;
            let group = start_peer_servers(program, &folders, &["--appendfsync", "everysec"])?;
            (folders, group)
        };
        let mut trial = Self { plan, product, durabilities, group, folders, sha: String::new() };

        let mut client = trial.connect(0)?;
        let value = str::from_utf8(VALUE)?;
        for first in (0..KEYS).step_by(2000) {
            let pairs: String = (first..first + 2000).map(|number| format!(" key:{number} {value}")).collect();
            client.ask(&format!("MSET{pairs}"))?;
        }
        trial.sha = client.ask_args(&["SCRIPT", "LOAD", SCRIPT])?;

        trial.folders.syncs.delay(SYNC_DELAY)?;
        Ok(trial)
    }

    fn is_ours(&self) -> bool {
        self.plan.products[self.product].is_ours()
    }

    /// Opens the connection with this number. Only the proxy takes it without TLS.
    fn connect(&self, number: usize) -> Result<Client> {
        let port = self.group.ports[number % MACHINES];
        if self.group.proxy.is_some() {
            return Ok(self.folders.plain_client(port)?.boxed());
        }
        Ok(self.folders.client(port)?.boxed())
    }

    /// The names under which a case is reported. There is none if this trial does not run it.
    fn names_of(&self, case: &str) -> Vec<String> {
        self.durabilities.iter().filter_map(|durability| durability.name_of(case)).collect()
    }

    fn add(&self, case: &str, unit: &str, value: f64, results: &mut Results) {
        for name in self.names_of(case) {
            results.add(&name, unit, Less, self.product, value);
        }
    }

    /// The times in /proc/PID/stat have steps of 10 ms, which is too coarse for so little work.
    fn usage(&self) -> Result<Usage> {
        let mut usage = Usage { syncs: self.folders.syncs.count()? as f64, ..Usage::default() };
        for id in self.group.servers.iter().copied().chain(self.group.proxy.as_ref().map(Helper::id)) {
            for thread in fs::read_dir(format!("/proc/{id}/task"))? {
                // The thread may have just ended.
                let Ok(text) = fs::read_to_string(thread?.path().join("schedstat")) else { continue };
                let numbers: Vec<f64> = text.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
                usage.cpu_ns += numbers[0];
                usage.wake_ups += numbers[2];
            }
        }
        Ok(usage)
    }

    fn encode(&self, words: &str, rng: &mut fastrand::Rng) -> Vec<u8> {
        let fill = |word: &str| match word {
            "KEY" => format!("key:{}", rng.u32(..KEYS)).into_bytes(),
            "VALUE" => VALUE.to_vec(),
            "SHA" => self.sha.clone().into_bytes(),
            _ => word.into(),
        };
        let words: Vec<Vec<u8>> = words.split(' ').map(fill).collect();

        let mut request = Vec::new();
        resp::command(&mut request, &words.iter().map(Vec::as_slice).collect::<Vec<_>>());
        request
    }

    /// Sends one client's share of a flow, and returns the time of each request in milliseconds.
    fn send(&self, client: &mut Client, flow: Flow, seed: u64) -> Result<Vec<f64>> {
        let length = Duration::from_millis(self.plan.scaled(CASE_MS));
        let began = Instant::now();
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut due = Duration::ZERO;
        let mut times = Vec::new();

        loop {
            due += Duration::from_secs_f64(-(1.0 - rng.f64()).ln() * CLIENTS as f64 / flow.per_second);
            if due > length {
                return Ok(times);
            }
            let request = self.encode(flow.words, &mut rng);
            std::thread::sleep(due.saturating_sub(began.elapsed()));

            let sent = Instant::now();
            client.send_bytes(&request)?;
            client.answer()?;
            times.push(sent.elapsed().as_secs_f64() * 1e3);
        }
    }

    fn measure(&self, name: &str, flows: &[Flow], clients: &mut [Client], results: &mut Results) -> Result<()> {
        let before = self.usage()?;
        let times: Vec<Vec<f64>> = std::thread::scope(|scope| {
            let mut threads = Vec::new();
            for (number, client) in clients.iter_mut().take(CLIENTS * flows.len()).enumerate() {
                threads.push(scope.spawn(move || self.send(client, flows[number / CLIENTS], number as u64)));
            }
            threads
                .into_iter()
                .map(|thread| thread.join().map_err(|_| anyhow!("a client panicked"))?)
                .collect::<Result<_>>()
        })?;
        let after = self.usage()?;

        let requests = times.iter().map(Vec::len).sum::<usize>() as f64;
        let mut add = |unit: &str, value: f64| self.add(name, unit, value, results);
        add("p50 ms", median(&times[..CLIENTS].concat()));
        add("CPU µs", (after.cpu_ns - before.cpu_ns) / 1e3 / requests);
        add("wake-ups", (after.wake_ups - before.wake_ups) / requests);
        if flows[0].words.contains("VALUE") {
            add("syncs", (after.syncs - before.syncs) / requests);
        }

        if name == ONLY_WRITES {
            add("p95 ms", percentile(&times.concat(), 0.95));
            if self.is_ours() && self.durabilities == [Durability::Disk] {
                self.split_writes(&times.concat(), &mut clients[..MACHINES], results)?;
            }
        }
        Ok(())
    }

    /// Compares these times of writes with the floor, and says what their median waits for.
    fn split_writes(&self, times: &[f64], clients: &mut [Client], results: &mut Results) -> Result<()> {
        let waits = Waits::measure(&self.folders, clients, SYNC_DELAY)?;
        let floor_ms = waits.floor_ms();

        for (unit, value) in [
            ("the request, ms", waits.request_ms),
            ("a sync, ms", waits.sync_ms),
            ("a round trip between servers, ms", waits.round_trip_ms),
            ("those three: the floor, ms", floor_ms),
            ("what a lone write takes beyond that, ms", waits.lone_write_ms - floor_ms),
            ("the wait for earlier writes, ms", median(times) - waits.lone_write_ms),
            ("p50 / floor", median(times) / floor_ms),
            ("p95 / floor", percentile(times, 0.95) / floor_ms),
        ] {
            results.add("the waits of 600 SET", unit, Less, self.product, value);
        }
        Ok(())
    }

    /// A peer's primary answers all reads anyway.
    fn set_reads(&self, place: &str) -> Result<()> {
        if self.is_ours() {
            for port in &self.folders.ports {
                let mut admin = self.folders.client_as("admin", *port, Duration::from_secs(10))?;
                admin.ask_args(&["CONFIG", "SET", "primary-port-reads", place])?;
            }
        }
        Ok(())
    }

    /// Without the proxy, our producer and worker each connect to a replica's machine.
    fn measure_jobs(&self, results: &mut Results) -> Result<()> {
        let jobs = self.plan.scaled(JOBS);
        let numbers = format!("{} {} {jobs}", self.group.ports[1], self.group.ports[2]);
        let authority = if self.group.proxy.is_some() { "-".into() } else { self.folders.file("admin/ca.crt") };
        let mut words = vec!["--eval", include_str!("everyday.js"), &authority, &self.folders.password];
        words.extend(numbers.split(' '));

        let output = Helper::start("node", &words).context("this needs Node.js")?.output(Duration::from_secs(60))?;
        let times: Vec<f64> = output.lines().filter_map(|line| line.strip_prefix("took ")?.parse().ok()).collect();
        ensure!(times.len() as u64 == jobs, "the jobs have failed. NODE_PATH must name a folder with bullmq: {output}");
        self.add(BULLMQ, "p50 ms", median(&times), results);
        Ok(())
    }
}

fn measure(trial: &Trial, is_wanted: impl Fn(&str) -> bool, results: &mut Results) -> Result<()> {
    let is_wanted = |case: &str| is_wanted(case) && !trial.names_of(case).is_empty();
    let mut clients = (0..2 * CLIENTS).map(|number| trial.connect(number)).collect::<Result<Vec<_>>>()?;

    for (name, flows) in CASES.iter().filter(|(name, _)| is_wanted(name)) {
        if *name == RELAYED {
            trial.set_reads("primary")?;
        }
        trial.measure(name, flows, &mut clients, results)?;
        if *name == RELAYED {
            trial.set_reads("local")?;
        }
    }
    if is_wanted(BULLMQ) { trial.measure_jobs(results) } else { Ok(()) }
}

/// Idle groups hardly disturb each other, so they run at the same time, and a slow spell of the machine hits all.
fn measure_idle(plan: &Plan, entry: Entry, results: &mut Results) -> Result<()> {
    let start = |product| Trial::start(plan, product, entry, &[Durability::Disk]);
    let trials = (0..plan.products.len()).map(start).collect::<Result<Vec<_>>>()?;
    let usages = || trials.iter().map(Trial::usage).collect::<Result<Vec<_>>>();
    std::thread::sleep(SETTLING_TIME);

    for _ in 0..plan.rounds {
        let began = Instant::now();
        let before = usages()?;
        std::thread::sleep(IDLE_TIME);
        let after = usages()?;
        let seconds = began.elapsed().as_secs_f64();

        for (product, (before, after)) in before.iter().zip(&after).enumerate() {
            let mut add = |unit: &str, value: f64| results.add(IDLE, unit, Less, product, value / seconds);
            add("% of a core", (after.cpu_ns - before.cpu_ns) / 1e7);
            add("wake-ups a second", after.wake_ups - before.wake_ups);
            add("syncs a second", after.syncs - before.syncs);
        }
    }
    Ok(())
}

/// The durabilities for which each of a product's trials stands.
fn trials_of(plan: &Plan, product: usize) -> &'static [&'static [Durability]] {
    if product == 0 {
        &[&[Durability::Disk], &[Durability::Memory]]
    } else if plan.products[product].is_ours() {
        &[&[Durability::Disk]]
    } else {
        &[&[Durability::Disk, Durability::Memory]]
    }
}

/// Measures the cases with these names, or all, and prints them.
pub fn run(plan: &Plan, only: &[String], entry: Entry) -> Result<Vec<Figure>> {
    let names: Vec<&str> = CASES.iter().map(|(name, _)| *name).chain([IDLE, BULLMQ]).collect();
    ensure!(only.iter().all(|name| names.contains(&name.as_str())), "the cases are {names:?}");
    let is_wanted = |name: &str| {
        // The proxy relays all reads, so that case would only repeat another.
        let is_usual = name != RELAYED || entry == Entry::PrimaryPorts;
        only.is_empty() && is_usual || only.iter().any(|own| own == name)
    };

    let mut results = Results::new(plan);
    let has_load = names.iter().any(|name| *name != IDLE && is_wanted(name));
    let rounds = if has_load { plan.rounds } else { 0 };
    for round in 0..rounds {
        note(&format!("everyday, round {} of {}", round + 1, plan.rounds));
        for product in plan.order(round) {
            for durabilities in trials_of(plan, product) {
                let trial = Trial::start(plan, product, entry, durabilities);
                let outcome = trial.and_then(|trial| measure(&trial, is_wanted, &mut results));
                outcome.context(plan.products[product].name.clone())?;
            }
        }
    }

    if is_wanted(IDLE) {
        note("everyday, idle");
        measure_idle(plan, entry, &mut results)?;
    }
    Ok(results.print(plan, "Requests a second in the group of rekindle init; the peers have appendfsync everysec"))
}
