//! What one open live picture costs the first product: a primary with two replicas, under 100 000 requests/s.
//!
//! The difference between runs with and without a page is noisy. So the page's CPU time is also measured on the idle server, where
//! nothing else runs, and set against that of the load.

use super::{Plan, fill_keys};
use crate::load::{Load, StopOnDrop};
use crate::server::Server;
use crate::table::{Table, median};
use crate::work::{Number, Work};
use anyhow::{Result, ensure};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

const KEYS: u64 = 100_000;
const RATE: f64 = 100_000.0;
/// The server keeps asking its group for up to this long after a page's last request.
const AFTERMATH: Duration = Duration::from_secs(5);

/// The server's CPU time per second, in milliseconds, over this many seconds. With `admin` a page asks there once a second.
fn cpu_ms(server: &Server, admin: Option<u16>, seconds: u32) -> Result<f64> {
    let (began, before, mut page) = (Instant::now(), server.cpu()?, String::new());
    for second in 1..=seconds {
        if let Some(port) = admin {
            let mut socket = crate::resp::connect(port)?;
            socket.write_all(b"GET /topology HTTP/1.0\r\n\r\n")?;
            page.clear();
            socket.read_to_string(&mut page)?;
        }
        std::thread::sleep(Duration::from_secs(second.into()).saturating_sub(began.elapsed()));
    }
    let cpu_ms = 1e3 * (server.cpu()? - before) / began.elapsed().as_secs_f64();
    if admin.is_some() {
        ensure!(page.matches("\"ops_per_s\"").count() == 3, "the picture lacks a server: {page}");
        std::thread::sleep(AFTERMATH);
    }
    Ok(cpu_ms)
}

/// Measures and prints.
pub fn run(plan: &Plan) -> Result<()> {
    let (product, admin) = (&plan.products[0], TcpListener::bind("127.0.0.1:0")?.local_addr()?.port());
    let server = product.start(&["--admin-port", &admin.to_string()])?;
    fill_keys(&server, KEYS)?;
    let replicas = [product.start(&[])?, product.start(&[])?];
    replicas.iter().try_for_each(|replica| replica.follow(&server))?;
    // The system counts CPU time in steps of 10 ms, so the small figures need longer.
    let (idle_s, loaded_s) = if plan.quick { (20, 5) } else { (40, 10) };
    let idle = [cpu_ms(&server, None, idle_s)?, cpu_ms(&server, Some(admin), idle_s)?];
    let work = Work::new("GET key:00##########", &[Number::Random(KEYS)]);
    let load = Load { port: server.port, clients: 50, pipeline: 1, rate: Some(RATE), ops: u64::MAX, work };
    let stop = AtomicBool::new(false);
    let (rounds, outcome) = std::thread::scope(|scope| {
        let stopper = StopOnDrop(&stop);
        let load = scope.spawn(|| load.run(&stop));
        let round = |_| Ok((cpu_ms(&server, None, loaded_s)?, cpu_ms(&server, Some(admin), loaded_s)?));
        let rounds: Result<(Vec<f64>, Vec<f64>)> = (0..plan.rounds).map(round).collect();
        drop(stopper);
        (rounds, load.join().expect("the load does not panic"))
    });
    let ((without, with), outcome) = (rounds?, outcome?);
    let (without, with) = (median(&without), median(&with));
    let mut table = Table::new("One open page on a primary with two replicas", &["figure", &product.name]);
    for (figure, number, digits) in [
        ("requests/s", outcome.ops as f64 / outcome.took.as_secs_f64(), 0),
        ("CPU under the load, ms/s: without a page", without, 1),
        ("CPU under the load, ms/s: with a page", with, 1),
        ("% more with a page", 100.0 * (with / without - 1.0), 2),
        ("CPU of a page on the idle server, ms/s", idle[1] - idle[0], 2),
        ("that as % of the CPU under the load", 100.0 * (idle[1] - idle[0]) / without, 2),
    ] {
        table.row(vec![figure.to_owned(), format!("{number:.digits$}")]);
    }
    table.print(plan.csv);
    Ok(())
}
