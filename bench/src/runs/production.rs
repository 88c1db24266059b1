//! The group that `rekindle init` sets up, beside the nearest that a peer offers: two replicas, TLS, `appendfsync always` and HAProxy.
//!
//! ```text
//!   Rekindle   all clients ─► rekindle proxy ─► the primary ─► two voters
//!   a peer     all clients ─► HAProxy in TCP mode ─► the primary ─► two replicas
//! ```
//! The load comes from three processes of `rekindle benchmark`. Writers that confirm their writes, or keep a rate, are threads
//! of this process. Our proxy takes plain connections and speaks TLS to the group, while a peer's clients speak TLS themselves.

use super::init::{Case, Folders, MACHINES, Report, Running, load, plain_loads, start_ours, start_proxy};
use super::results::Results;
use super::sync::until;
use super::{Plan, note};
use crate::figure::Better::{Less, More};
use crate::figure::Figure;
use crate::haproxy;
use crate::resp::Control;
use crate::server::{Product, Server, cpu, first_thread_cpu};
use crate::table::median;
use anyhow::{Context, Result, anyhow, ensure};
use std::io::{Read, Write};
use std::num::NonZeroU8;
use std::time::{Duration, Instant};

/// The rows that can be measured alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Row {
    /// SET at full speed
    Writes,
    /// GET at full speed
    Reads,
    /// SET at full speed, where a peer's client follows each with WAITAOF 1 1 0
    TwoDisks,
    /// One client, and fixed rates with slower syncs
    Pace,
    /// How long automatic rewrites stall writes, with syncs of 20 ms
    Rewrites,
    /// The event loop's CPU on primary-port with I/O threads; ours only
    Threads,
}

/// Where the clients of Rekindle connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Entry {
    /// All connect to `rekindle proxy`
    Proxy,
    /// A third connect to each machine's primary-port
    PrimaryPorts,
}

/// How long a case runs, unless it is to be quick.
const CASE_MS: u64 = 4000;
const WRITES: [Case; 3] = [
    Case { command: "SET", clients: 1, pipeline: 1 },
    Case { command: "SET", clients: 16, pipeline: 1 },
    Case { command: "SET", clients: 16, pipeline: 16 },
];
const READS: [Case; 2] =
    [Case { command: "GET", clients: 16, pipeline: 1 }, Case { command: "GET", clients: 16, pipeline: 16 }];

/// Starts a peer's servers, and HAProxy before its primary.
pub(super) fn start_peer(product: &Product, folders: &Folders, more: &[&str]) -> Result<Running> {
    let mut group = start_peer_servers(product, folders, more)?;
    let port = folders.ports[0] + 1;

    group.proxy = Some(haproxy::start(port, folders.ports[0])?);
    group.ports.fill(port);
    Ok(group)
}

/// Starts a peer's primary, to which all clients connect, and two replicas.
pub(super) fn start_peer_servers(product: &Product, folders: &Folders, more: &[&str]) -> Result<Running> {
    let [certificate, key, authority] = ["server.crt", "server.key", "ca.crt"].map(|name| folders.of_machine(0, name));
    let tls = ["--tls-cert-file", &certificate, "--tls-key-file", &key, "--tls-ca-cert-file", &authority];
    let options =
        ["--tls-auth-clients", "no", "--tls-replication", "yes", "--appendonly", "yes", "--appendfsync", "always"];
    let (ports, mut servers) = (folders.ports.iter().map(u16::to_string).collect::<Vec<_>>(), Vec::new());
    for port in &ports {
        let role: &[&str] = if servers.is_empty() { &[] } else { &["--replicaof", "127.0.0.1", &ports[0]] };
        servers.push(product.start_under(
            "env",
            &folders.syncs.variables(),
            &[&tls[..], &options, more, &["--tls-port", port], role].concat(),
        )?);
    }
    let mut control = servers[0].control()?;
    control.ask(&format!("ACL SETUSER app on >{} ~* &* +@all", folders.password))?;
    control.ask_args(&["CONFIG", "SET", "client-output-buffer-limit", "slave 0 0 0"])?;
    until("the full syncs", || Ok(control.ask("INFO replication")?.matches("state=online").count() == 2))?;
    control.await_fed_replicas(2)?;
    Ok(Running {
        ports: vec![folders.ports[0]; MACHINES],
        servers: servers.iter().map(Server::id).collect(),
        proxy: None,
        _processes: (Vec::new(), servers),
    })
}

/// The CPU time that the host has given to other virtual machines, and all CPU time, in ticks.
fn stolen_ticks() -> Result<[f64; 2]> {
    let stat = std::fs::read_to_string("/proc/stat")?;
    let ticks: Vec<f64> = stat.split_whitespace().skip(1).take(8).map(str::parse).collect::<Result<_, _>>()?;
    Ok([ticks[7], ticks.iter().sum()])
}

/// Each process sends as many requests, so the slowest one decides how long all take.
fn slowest(reports: &[Report]) -> f64 {
    reports.iter().map(|report| report.per_second).fold(f64::INFINITY, f64::min)
}

/// A group that runs, and the product whose figures it gives.
struct Trial<'a> {
    plan: &'a Plan,
    product: usize,
    group: Running,
    folders: Folders,
    /// The clients connect without TLS.
    is_plain: bool,
    /// How long a case runs without a break.
    turn_time: Duration,
}

/// The writes of some threads.
#[derive(Clone, Copy)]
struct Writers {
    clients: usize,
    /// Of all clients together. Without it, each writes again at once.
    per_second: Option<f64>,
    value_bytes: usize,
    /// Each `SET` is followed by `WAITAOF 1 1 0` in the same pipeline.
    confirms: bool,
}

impl<'a> Trial<'a> {
    fn start(plan: &'a Plan, product: usize, entry: Entry, options: &[&str]) -> Result<Self> {
        let (program, is_ours) = (&plan.products[product], plan.products[product].is_ours());
        let folders = Folders::write(if is_ours { program } else { &plan.products[0] })?;
        let mut group =
            if is_ours { start_ours(program, &folders, options) } else { start_peer(program, &folders, options) }?;

        let is_plain = is_ours && entry == Entry::Proxy;
        if is_plain {
            let (proxy, port) = start_proxy(program, &folders)?;
            group.proxy = Some(proxy);
            group.ports.fill(port);
        }
        Ok(Self { plan, product, group, folders, is_plain, turn_time: Duration::from_millis(plan.scaled(CASE_MS)) })
    }

    fn load(&self, case: Case, requests: u64) -> Result<Vec<Report>> {
        let run = if self.is_plain { plain_loads } else { load };
        run(self.plan, &self.folders, &self.group.ports, case, requests)
    }

    /// The CPU seconds of the three servers, and the same with the proxy's.
    fn cpu(&self) -> Result<[f64; 2]> {
        let servers = self.group.servers.iter().map(|id| cpu(*id)).sum::<Result<f64>>()?;
        Ok([servers, servers + self.group.proxy.as_ref().map_or(Ok(0.0), |proxy| cpu(proxy.id()))?])
    }

    /// Warms the group up, and returns how many requests of each process fill a turn.
    fn requests_per_turn(&self, case: Case) -> Result<u64> {
        let batch = case.clients * case.pipeline;
        let reports = self.load(case, 150 * batch)?;
        Ok(batch.max((slowest(&reports) * self.turn_time.as_secs_f64()) as u64))
    }

    fn at_full_speed(&self, case: Case, requests: u64, results: &mut Results) -> Result<()> {
        let &Self { plan, product, .. } = self;
        let (cpu_before, syncs_before, stolen_before) = (self.cpu()?, self.folders.syncs.count()?, stolen_ticks()?);
        let reports = self.load(case, requests)?;
        let (cpu, syncs, stolen) = (self.cpu()?, self.folders.syncs.count()? - syncs_before, stolen_ticks()?);
        let name = format!("{}, {} clients, pipeline {}", case.command, MACHINES as u64 * case.clients, case.pipeline);
        let total = (MACHINES as u64 * requests) as f64;
        results.add(&name, "requests/s", More, product, slowest(&reports) * MACHINES as f64);
        let medians: Vec<f64> = reports.iter().map(|report| report.median_ms).collect();
        results.add(&name, "p50 ms", Less, product, median(&medians));
        results.add(&name, "p99 ms", Less, product, reports.iter().map(|report| report.p99_ms).fold(0.0, f64::max));
        results.add(&name, "CPU µs of the three servers", Less, product, (cpu[0] - cpu_before[0]) * 1e6 / total);
        results.add(&name, "the same with the proxy's", Less, product, (cpu[1] - cpu_before[1]) * 1e6 / total);
        if case.command == "SET" {
            results.add(&name, "syncs per write, all servers", Less, product, syncs as f64 / total);
        }
        // It describes the machine, and is no figure of a product.
        let share = 100.0 * (stolen[0] - stolen_before[0]) / (stolen[1] - stolen_before[1]);
        note(&format!("{}, {name}: {share:.1} % of the CPU time was stolen", plan.products[product].name));
        Ok(())
    }

    /// Lets threads write until `goes_on` ends it, which is given a client's count and the time so far. Returns the time of each write in
    /// milliseconds.
    fn write(&self, writers: Writers, goes_on: impl Fn(u32, Duration) -> bool + Sync) -> Result<Vec<f64>> {
        let ports = self.group.ports.iter().cycle().take(writers.clients);
        if self.is_plain {
            let clients = ports.map(|port| self.folders.plain_client(*port)).collect::<Result<Vec<_>>>()?;
            Self::write_with(clients, writers, goes_on)
        } else {
            let clients = ports.map(|port| self.folders.client(*port)).collect::<Result<Vec<_>>>()?;
            Self::write_with(clients, writers, goes_on)
        }
    }

    fn write_with<S: Read + Write + Send>(
        clients: Vec<Control<S>>,
        writers: Writers,
        goes_on: impl Fn(u32, Duration) -> bool + Sync,
    ) -> Result<Vec<f64>> {
        let (began, value) = (Instant::now(), vec![b'v'; writers.value_bytes]);
        let write = |number: usize, mut client: Control<S>| -> Result<Vec<f64>> {
            let (mut request, mut times) = (Vec::new(), Vec::new());
            crate::resp::command(&mut request, &[b"SET", format!("key:{number}").as_bytes(), &value]);
            if writers.confirms {
                crate::resp::command(&mut request, &[b"WAITAOF", b"1", b"1", b"0"]);
            }
            for count in (0..).take_while(|count| goes_on(*count, began.elapsed())) {
                if let Some(per_second) = writers.per_second {
                    let due = Duration::from_secs_f64((count as usize * writers.clients + number) as f64 / per_second);
                    std::thread::sleep(due.saturating_sub(began.elapsed()));
                }
                let sent = Instant::now();
                client.send_bytes(&request)?;
                (0..=usize::from(writers.confirms)).try_for_each(|_| client.answer().map(drop))?;
                times.push(sent.elapsed().as_secs_f64() * 1e3);
            }
            Ok(times)
        };
        std::thread::scope(|scope| {
            let spawn = |(number, client)| scope.spawn(move || write(number, client));
            let threads: Vec<_> = clients.into_iter().enumerate().map(spawn).collect();
            let times = threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a writer panicked"))?);
            Ok(times.collect::<Result<Vec<_>>>()?.concat())
        })
    }

    fn on_two_disks(&self, results: &mut Results) -> Result<()> {
        for clients in [3, 48] {
            let confirms = !self.plan.products[self.product].is_ours();
            let writers = Writers { clients, per_second: None, value_bytes: 64, confirms };
            let time = self.turn_time;
            let times = self.write(writers, |_, elapsed| elapsed < time)?;
            let name = format!("SET on two disks (peers: WAITAOF 1 1 0), {clients} clients");
            results.add(&name, "requests/s", More, self.product, times.len() as f64 / time.as_secs_f64());
            results.add(&name, "p50 ms", Less, self.product, median(&times));
        }
        Ok(())
    }

    fn at_own_pace(&self, results: &mut Results) -> Result<()> {
        for (name, clients, per_second, delay_ms) in [
            ("SET, one client", 1, None, 0),
            ("SET, 500 a second, 1 ms more per sync", 12, Some(500.0), 1),
            ("SET, 6000 a second, 1 ms more per sync", 96, Some(6000.0), 1),
        ] {
            self.folders.syncs.delay(Duration::from_millis(delay_ms))?;
            let writers = Writers { clients, per_second, value_bytes: 64, confirms: false };
            let time = self.turn_time;
            results.add(name, "p50 ms", Less, self.product, median(&self.write(writers, |_, elapsed| elapsed < time)?));
        }
        self.folders.syncs.delay(Duration::ZERO)
    }
}

/// One client writes 5.5 times what makes a server rewrite its file.
fn measure_rewrites(plan: &Plan, product: usize, entry: Entry, results: &mut Results) -> Result<()> {
    let trial = Trial::start(plan, product, entry, &["--auto-aof-rewrite-min-size", "2000000"])?;
    trial.folders.syncs.delay(Duration::from_millis(20))?;
    let writers = Writers { clients: 1, per_second: None, value_bytes: 50_000, confirms: false };
    let times = trial.write(writers, |count, _| count < 220)?;
    let (name, usual) = ("automatic rewrites, 20 ms more per sync", median(&times));
    let stalls: Vec<f64> = times.iter().map(|ms| ms - usual).filter(|ms| *ms > usual / 2.0).collect();
    ensure!(usual >= 20.0, "the syncs were not slowed down");
    results.add(name, "all stalls, ms", Less, product, stalls.iter().sum());
    results.add(name, "longest stall, ms", Less, product, stalls.iter().copied().fold(0.0, f64::max));
    Ok(())
}

/// Groups that run at the same time, and get the load in turns. A slow spell of the machine then hits all of them.
struct Turns<'a> {
    trials: Vec<Trial<'a>>,
    count: u8,
}

impl<'a> Turns<'a> {
    fn start(plan: &'a Plan, products: &[usize], entry: Entry, count: u8) -> Result<Self> {
        let mut trials = Vec::new();
        for &product in products {
            let mut trial = Trial::start(plan, product, entry, &[]).context(plan.products[product].name.clone())?;
            trial.turn_time /= count.into();
            trials.push(trial);
        }
        Ok(Self { trials, count })
    }

    /// Calls `turn` with each trial and its position, forth and back.
    fn take(&self, mut turn: impl FnMut(usize, &Trial) -> Result<()>) -> Result<()> {
        let mut order: Vec<(usize, &Trial)> = self.trials.iter().enumerate().collect();
        for _ in 0..self.count {
            for &(at, trial) in &order {
                turn(at, trial).context(trial.plan.products[trial.product].name.clone())?;
            }
            order.reverse();
        }
        Ok(())
    }

    fn at_full_speed(&self, cases: &[Case], results: &mut Results) -> Result<()> {
        for &case in cases {
            let requests = self.trials.iter().map(|trial| trial.requests_per_turn(case)).collect::<Result<Vec<_>>>()?;
            self.take(|at, trial| trial.at_full_speed(case, requests[at], results))?;
        }
        Ok(())
    }
}

/// Measures one round of these products.
fn measure(
    plan: &Plan,
    products: &[usize],
    entry: Entry,
    turns: u8,
    rows: &[Row],
    results: &mut Results,
) -> Result<()> {
    let turns = Turns::start(plan, products, entry, turns)?;
    let mut of_turns = Results::new(plan);
    for row in rows {
        match row {
            Row::Writes => turns.at_full_speed(&WRITES, &mut of_turns)?,
            Row::Reads => turns.at_full_speed(&READS, &mut of_turns)?,
            Row::TwoDisks => turns.take(|_, trial| trial.on_two_disks(&mut of_turns))?,
            Row::Pace => turns.take(|_, trial| trial.at_own_pace(&mut of_turns))?,
            // These need groups with other options.
            Row::Rewrites | Row::Threads => {}
        }
    }
    drop(turns);
    results.add_medians(&of_turns);

    for &product in products {
        if rows.contains(&Row::Rewrites) {
            measure_rewrites(plan, product, entry, results).context(plan.products[product].name.clone())?;
        }
        if rows.contains(&Row::Threads) && product == 0 {
            measure_io_threads(plan, results)?;
        }
    }
    Ok(())
}

/// With I/O threads, the primary's event loop on `primary-port` beside the same on the ordinary port. Both have TLS.
fn measure_io_threads(plan: &Plan, results: &mut Results) -> Result<()> {
    let folders = Folders::write(&plan.products[0])?;
    let group = start_ours(&plan.products[0], &folders, &["--io-threads", "2"])?;
    let case = Case { command: "GET", clients: 200, pipeline: 1 };
    let (ports, mut seconds) = ([group.ports[0], folders.ports[0]], [0.0; 2]);
    // The cost depends on how many requests a round finds, so the ports take turns.
    for turn in [0, 1, 1, 0, 0, 1] {
        let before = first_thread_cpu(group.servers[0])?;
        load(plan, &folders, &[ports[turn]], case, plan.scaled(200_000))?;
        seconds[turn] += first_thread_cpu(group.servers[0])? - before;
    }
    let ratio = seconds[0] / seconds[1];
    results.add("GET, 200 clients, io-threads 2", "event loop's CPU, primary-port / ordinary port", Less, 0, ratio);
    Ok(())
}

/// Measures these rows, or all, and prints them. Without `turns`, each group has the machine to itself.
pub fn run(plan: &Plan, only: &[Row], entry: Entry, turns: Option<NonZeroU8>) -> Result<Vec<Figure>> {
    let (mut results, rows) =
        (Results::new(plan), if only.is_empty() { clap::ValueEnum::value_variants() } else { only });
    for round in 0..plan.rounds {
        note(&format!("production, round {} of {}", round + 1, plan.rounds));
        if let Some(turns) = turns {
            measure(plan, &plan.order(round), entry, turns.get(), rows, &mut results)?;
        } else {
            for product in plan.order(round) {
                measure(plan, &[product], entry, 1, rows, &mut results)?;
            }
        }
    }
    Ok(results.print(plan, "The group of rekindle init; the peers have two replicas, TLS and HAProxy"))
}
