//! CPU per `SET` and `GET` by the size of the value.
//!
//! The costs span four orders of magnitude, so a case lasts until the server has used a certain CPU time, whatever the number of requests.

use super::{Plan, note};
use crate::figure::Figure;
use crate::load::{Load, StopOnDrop};
use crate::server::{Product, Server};
use crate::table::{Table, median};
use crate::work::{Number, Work};
use anyhow::{Context, Result, anyhow};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// The least CPU time of a case, milliseconds. The kernel counts it in steps of 10.
const CPU_MS_MIN: u64 = 600;
/// A case gets a millisecond for so many bytes in flight, so that the first batches, for which buffers grow, are a small part of it.
const BYTES_PER_CPU_MS: usize = 64 << 10;
/// Long values get shorter pipelines, fewer connections and fewer keys, so that a batch, all batches and the data stay within these bytes.
const BATCH_BYTES_MAX: usize = 16 << 20;
const IN_FLIGHT_BYTES_MAX: usize = 128 << 20;
const DATA_BYTES_MAX: usize = 64 << 20;

const UNITS: [(&str, usize); 3] = [("M", 1 << 20), ("K", 1 << 10), ("", 1)];

/// Which cases are measured.
#[derive(Debug, clap::Args)]
pub struct Selection {
    /// Sizes of values in bytes; K and M stand for 1024 and 1024²
    #[arg(long, value_delimiter = ',', value_parser = size, default_value = "16,64,256,1K,4K,16K,64K,256K,300K,1M,4M,16M")]
    sizes: Vec<usize>,
    /// Requests of a batch; fewer where they would exceed 16 MB
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..))]
    pipeline: u16,
}

fn size(text: &str) -> Result<usize, String> {
    let parse = |(suffix, unit)| text.strip_suffix(suffix)?.parse::<usize>().ok()?.checked_mul(unit);
    let bytes = UNITS.into_iter().find_map(parse).filter(|bytes| (1..=512 << 20).contains(bytes));
    bytes.ok_or_else(|| "a size is from 1 to 512M, such as 100, 4K or 16M".to_owned())
}

/// The load for one size of value.
struct Case {
    bytes: usize,
    clients: usize,
    pipeline: usize,
    keys: u64,
}

impl Case {
    fn new(bytes: usize, pipeline: usize) -> Case {
        let pipeline = (BATCH_BYTES_MAX / bytes).clamp(1, pipeline);
        let clients = (IN_FLIGHT_BYTES_MAX / (bytes * pipeline)).clamp(1, 50);
        Case { bytes, clients, pipeline, keys: (DATA_BYTES_MAX / bytes).clamp(1, 100_000) as u64 }
    }

    fn size(&self) -> String {
        let (prefix, unit) = UNITS.into_iter().find(|(_, unit)| self.bytes.is_multiple_of(*unit)).unwrap_or(("", 1));
        format!("{} {prefix}B", self.bytes / unit)
    }

    /// CPU µs per `SET` and per `GET` of a fresh server.
    fn measure(&self, plan: &Plan, product: &Product) -> Result<[f64; 2]> {
        let server = product.start(&[])?;
        let load = |words: &str, key, ops| Load {
            port: server.port,
            clients: self.clients,
            pipeline: self.pipeline,
            rate: None,
            ops,
            work: Work::new(words, &[key]),
        };
        let set = format!("SET key:00########## @{}", self.bytes);
        // Twice over all keys, so that the allocator has the pages for an old value beside a new one.
        load(&set, Number::Counted(1, self.keys), 2 * self.keys).run(&AtomicBool::new(false))?;
        let cpu_ms = plan.scaled(CPU_MS_MIN.max((self.clients * self.pipeline * self.bytes / BYTES_PER_CPU_MS) as u64));
        let cost = |words| cpu_per_request(cpu_ms, &server, load(words, Number::Random(self.keys), u64::MAX));
        Ok([cost(&set)?, cost("GET key:00##########")?])
    }
}

fn cpu_per_request(cpu_ms: u64, server: &Server, load: Load) -> Result<f64> {
    let (before, stop) = (server.cpu()?, AtomicBool::new(false));
    let enough = before + cpu_ms as f64 / 1000.0;
    let outcome = std::thread::scope(|scope| {
        let stopper = StopOnDrop(&stop);
        let running = scope.spawn(|| load.run(&stop));
        while !running.is_finished() && server.cpu().is_ok_and(|cpu| cpu < enough) {
            std::thread::sleep(Duration::from_millis(20));
        }
        drop(stopper);
        running.join().map_err(|_| anyhow!("the load panicked"))?
    })?;
    Ok((server.cpu()? - before) * 1e6 / outcome.ops as f64)
}

/// Measures and prints.
pub fn run(plan: &Plan, selection: &Selection) -> Result<Vec<Figure>> {
    let mut ratios = plan.ratio_names();
    ratios.push("spread".to_owned());
    ratios.extend((plan.products.len() > 1).then(|| "ours / best peer".to_owned()));
    let columns = plan.columns(&["value", "connections", "pipeline"], &ratios);
    let commands = ["SET", "GET"];
    let mut tables = commands.map(|command| Table::new(&format!("CPU of the server in µs per {command}"), &columns));
    let mut figures = Vec::new();
    for case in selection.sizes.iter().map(|&bytes| Case::new(bytes, selection.pipeline.into())) {
        note(&format!("values of {}", case.size()));
        let mut cpu = commands.map(|_| vec![Vec::new(); plan.products.len()]);
        for i in (0..plan.rounds).flat_map(|round| plan.order(round)) {
            let product = &plan.products[i];
            let costs = case.measure(plan, product).with_context(|| format!("{} on {}", case.size(), product.name))?;
            cpu.iter_mut().zip(costs).for_each(|(of_command, cost)| of_command[i].push(cost));
        }
        for ((command, table), cpu) in commands.iter().zip(&mut tables).zip(cpu) {
            let mut row = vec![case.size(), case.clients.to_string(), case.pipeline.to_string()];
            row.extend(plan.cells(&cpu, 2));
            let best = cpu[1..].iter().map(|rounds| median(rounds)).reduce(f64::min);
            row.extend(best.map(|best| format!("{:.2}", median(&cpu[0]) / best)));
            table.row(row);
            figures.push(Figure::cost(&format!("{command} of {}", case.size()), "CPU µs", cpu));
        }
    }
    tables.iter().for_each(|table| table.print(plan.csv));
    Ok(figures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_binary_units_and_bounds() {
        assert_eq!(["16", "300K", "16M"].map(size), [Ok(16), Ok(300 << 10), Ok(16 << 20)]);
        assert!(["", "0", "M", "1G", "513M", "-1", "99999999999999999M"].iter().all(|text| size(text).is_err()));
    }

    #[test]
    fn long_values_get_a_smaller_load() {
        let load = |bytes| {
            let case = Case::new(bytes, 16);
            (case.clients, case.pipeline, case.keys)
        };
        assert_eq!(
            [16, 1 << 20, 16 << 20, 512 << 20].map(load),
            [(50, 16, 100_000), (8, 16, 64), (8, 1, 4), (1, 1, 1)]
        );
    }
}
