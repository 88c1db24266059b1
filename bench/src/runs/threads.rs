//! What bounds throughput with I/O threads: the CPU per request of the thread that runs the commands.
//!
//! A small machine cannot show the scaling itself. So this measures how the work divides with `io-threads 2`, and derives a ceiling.

use super::results::Results;
use super::{Plan, fill_keys, note, overwrite};
use crate::figure::{Better, Figure};
use crate::load::Load;
use crate::server::Server;
use crate::table::Table;
use crate::work::{Number, Work};
use anyhow::{Context, Result};
use std::net::TcpListener;
use std::sync::atomic::AtomicBool;

const CLIENTS: usize = 200;
const KEYS: u64 = 100_000;
const REQUESTS: u64 = 240_000;
const COMMANDS: [&str; 2] = ["SET", "GET"];

/// CPU µs per request.
#[derive(Clone, Copy, Debug)]
struct Costs {
    /// Of the whole server with `io-threads 1`.
    alone: f64,
    /// Of the command thread with `io-threads 2`.
    command: f64,
    /// Of all its other threads.
    io: f64,
}

impl Costs {
    /// Requests per second if one core runs the commands, and all others share the I/O without loss.
    fn ceiling(self, cores: u32) -> f64 {
        1e6 / self.command.max(self.io / f64::from(cores - 1))
    }
}

/// A figure's unit, its digits, and how it follows from the costs.
type Row = (&'static str, usize, fn(Costs) -> f64);

const COSTS: [Row; 4] = [
    ("CPU µs with one thread", 2, |costs| costs.alone),
    ("CPU µs of the command thread", 2, |costs| costs.command),
    ("CPU µs of the I/O thread", 2, |costs| costs.io),
    ("command thread / one thread", 3, |costs| costs.command / costs.alone),
];
const PROJECTIONS: [Row; 2] = [
    ("projected requests/s on 8 cores", 0, |costs| costs.ceiling(8)),
    ("projected requests/s on 16 cores", 0, |costs| costs.ceiling(16)),
];

/// CPU µs per request of each command: of all threads, and of the first one.
fn measure(plan: &Plan, server: &Server, port: u16) -> Result<Vec<(f64, f64)>> {
    fill_keys(server, KEYS)?;
    let cost = |work| {
        let before = (server.cpu()?, server.first_thread_cpu()?);
        let load = Load { port, clients: CLIENTS, pipeline: 1, rate: None, ops: plan.scaled(REQUESTS), work };
        let per_request = 1e6 / load.run(&AtomicBool::new(false))?.ops as f64;
        Ok(((server.cpu()? - before.0) * per_request, (server.first_thread_cpu()? - before.1) * per_request))
    };
    [overwrite(KEYS), Work::new("GET key:00##########", &[Number::Random(KEYS)])].into_iter().map(cost).collect()
}

/// Measures and prints.
pub fn run(plan: &Plan) -> Result<Vec<Figure>> {
    let mut all = COMMANDS.map(|_| vec![Vec::new(); plan.products.len()]);
    for i in (0..plan.rounds).flat_map(|round| plan.order(round)) {
        let product = &plan.products[i];
        note(&format!("I/O threads of {}", product.name));
        let with = |threads| {
            let server = product.start(&["--io-threads", threads])?;
            measure(plan, &server, server.port).context(product.name.clone())
        };
        for ((of_command, (alone, _)), (total, command)) in all.iter_mut().zip(with("1")?).zip(with("2")?) {
            of_command[i].push(Costs { alone, command, io: (total - command).max(0.0) });
        }
    }
    let mut ratios = plan.ratio_names();
    ratios.push("spread".to_owned());
    let title = format!("Unpipelined requests of {CLIENTS} connections, with io-threads 1 and 2");
    let (mut table, mut figures) = (Table::new(&title, &plan.columns(&["command", "figure"], &ratios)), Vec::new());
    for (command, costs) in COMMANDS.iter().zip(&all) {
        let values = |of: fn(Costs) -> f64| -> Vec<Vec<f64>> {
            costs.iter().map(|rounds| rounds.iter().copied().map(of).collect()).collect()
        };
        for (unit, digits, of) in COSTS.into_iter().chain(PROJECTIONS) {
            table.row(
                [(*command).to_owned(), unit.to_owned()].into_iter().chain(plan.cells(&values(of), digits)).collect(),
            );
        }
        figures.extend(COSTS.map(|(unit, _, of)| Figure::cost(command, unit, values(of))));
        // A peer's threads spin while they wait, so its figures here would understate what it does with more cores.
        let only_ours = |of| values(of).into_iter().take(1).chain(vec![Vec::new(); plan.products.len() - 1]);
        figures.extend(PROJECTIONS.map(|(unit, _, of)| Figure::rate(command, unit, only_ours(of))));
    }
    table.print(plan.csv);
    figures.extend(primary_port(plan)?);
    Ok(figures)
}

/// The command thread's CPU on `primary-port`, over that on the ordinary port of the same server.
fn primary_port(plan: &Plan) -> Result<Vec<Figure>> {
    let mut results = Results::new(plan);
    for _ in 0..plan.rounds {
        let port = TcpListener::bind(("127.0.0.1", 0))?.local_addr()?.port();
        let server = plan.products[0].start(&["--io-threads", "2", "--primary-port", &port.to_string()])?;
        // The machine's speed drifts by more than the two ports differ, so they take several turns.
        let mut sums = [[0.0; 2]; COMMANDS.len()];
        for side in [0, 1, 1, 0, 1, 0, 0, 1] {
            for (sum, (_, command_thread)) in sums.iter_mut().zip(measure(plan, &server, [server.port, port][side])?) {
                sum[side] += command_thread;
            }
        }
        for (command, [ordinary, session]) in COMMANDS.iter().zip(sums) {
            results.add(command, "command thread, primary-port / ordinary port", Better::Less, 0, session / ordinary);
        }
    }
    Ok(results.print(plan, "primary-port with io-threads 2"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_io_bounds_few_cores_and_the_command_thread_many() {
        let costs = Costs { alone: 7.0, command: 0.5, io: 7.0 };
        assert_eq!([8, 16].map(|cores| costs.ceiling(cores)), [1_000_000.0, 2_000_000.0]);
    }
}
