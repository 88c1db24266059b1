//! What a scrape of `/metrics` costs the first product, with many clients and replicas.
//!
//! The cost is far below the noise of two runs, so it is added up instead: the CPU time of the admin thread, and the pauses that the
//! server's own clock reports for its event loop.

use super::{Plan, fill_keys};
use crate::figure::Figure;
use crate::load::{Load, StopOnDrop};
use crate::table::{Table, median};
use crate::work::{Number, Work};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

const KEYS: u64 = 100_000;
const CLIENTS: usize = 1000;
const REPLICAS: usize = 100;
/// Long enough for the load to push a scrape's data out of the caches.
const PAUSE: Duration = Duration::from_millis(500);
/// The interval that the share of the CPU is computed for, seconds.
const INTERVAL_S: f64 = 5.0;

fn scrape(port: u16) -> Result<String> {
    let (mut socket, mut page) = (crate::resp::connect(port)?, String::new());
    socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    socket.read_to_string(&mut page)?;
    Ok(page)
}

fn value(page: &str, series: &str) -> Result<f64> {
    Ok(page
        .lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))
        .context(series.to_owned())?
        .parse()?)
}

fn admin_thread_seconds(process: u32) -> Result<f64> {
    let mut threads = fs::read_dir(format!("/proc/{process}/task"))?.flatten().map(|thread| thread.path());
    let admin = threads.find(|thread| fs::read(thread.join("comm")).is_ok_and(|name| name == b"rk-admin\n"));
    let stat = fs::read_to_string(admin.context("there is no admin thread")?.join("stat"))?;
    Ok(stat.split(' ').skip(13).take(2).flat_map(str::parse::<f64>).sum::<f64>() / 100.0)
}

/// Measures and prints.
pub fn run(plan: &Plan) -> Result<Vec<Figure>> {
    let admin = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    let server = plan.products[0].start(&["--admin-port", &admin.to_string(), "--repl-timeout", "3600"])?;
    fill_keys(&server, KEYS)?;
    let mut replicas = Vec::new();
    for port in 1..=REPLICAS {
        // They ask for no data and the load only reads, so they need not read either.
        let (mut replica, mut control) = (server.control()?, server.control()?);
        replica.ask(&format!("REPLCONF listening-port {port}"))?;
        let next = control.info("replication", "master_repl_offset")?.parse::<u64>()? + 1;
        replica.ask(&format!("PSYNC {} {next}", control.info("replication", "master_replid")?))?;
        replicas.push(replica);
    }
    let work = Work::new("GET key:00##########", &[Number::Random(KEYS)]);
    let load = Load { port: server.port, clients: CLIENTS, pipeline: 4, rate: Some(100_000.0), ops: u64::MAX, work };
    let (stop, began, cpu_before) = (AtomicBool::new(false), Instant::now(), server.cpu()?);
    let (pages, outcome) = std::thread::scope(|scope| {
        let stopper = StopOnDrop(&stop);
        let load = scope.spawn(|| load.run(&stop));
        let pages = (0..20 * plan.rounds).inspect(|_| std::thread::sleep(PAUSE)).map(|_| scrape(admin));
        let pages: Result<Vec<_>> = pages.collect();
        drop(stopper);
        (pages, load.join().expect("the load does not panic"))
    });
    let (pages, outcome) = (pages?, outcome?);
    let last = &pages[pages.len() - 1];
    ensure!(value(last, "redis_connected_slaves")? == REPLICAS as f64, "replicas were lost");
    let longest = pages[1..].iter().map(|page| value(page, "rekindle_last_scrape_longest_pause_seconds"));
    let longest = longest.collect::<Result<Vec<_>>>()?;
    let on_loop = value(last, "rekindle_scrape_pause_seconds_sum")? / pages.len() as f64;
    let on_thread = admin_thread_seconds(server.id())? / pages.len() as f64;
    let cores = (server.cpu()? - cpu_before) / began.elapsed().as_secs_f64();
    let title = format!("{} scrapes with {CLIENTS} clients and {REPLICAS} replicas", pages.len());
    let mut table = Table::new(&title, &["figure", &plan.products[0].name]);
    let mut found = Vec::new();
    for (figure, number, digits) in [
        ("requests/s", outcome.ops as f64 / outcome.took.as_secs_f64(), 0),
        ("series", last.lines().filter(|line| line.starts_with("re")).count() as f64, 0),
        ("longest pause of a scrape, ms: median", median(&longest) * 1e3, 3),
        ("longest pause of a scrape, ms: worst", longest.iter().copied().fold(0.0, f64::max) * 1e3, 3),
        ("all pauses of a scrape together, ms", on_loop * 1e3, 3),
        ("CPU of the admin thread per scrape, ms", on_thread * 1e3, 1),
        ("% of the server's CPU at a scrape every 5 s", 100.0 * (on_loop + on_thread) / INTERVAL_S / cores, 2),
    ] {
        table.row(vec![figure.to_owned(), format!("{number:.digits$}")]);
        found.push(Figure::cost(figure, "", [vec![number]]));
    }
    table.print(plan.csv);
    Ok(found)
}
