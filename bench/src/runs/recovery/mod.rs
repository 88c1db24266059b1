//! What it costs the group of `rekindle init` to recover from a fault, and what it writes to its disks.
//!
//! Filling a group takes long. So each product has one group for all rounds, and the products do not take turns.

mod data;
mod disk;
mod faults;
mod machines;
mod memory;
mod pauses;
mod restart;
mod rewrites;
mod writers;

use super::init::MACHINES;
use super::results::Results;
use super::{Plan, note};
use crate::figure::{Better, Figure};
use crate::group::longest_gap;
use anyhow::{Context, Result, ensure};
use disk::Written;
use faults::Fault;
use machines::{Machines, POLL};
use memory::MemoryPeak;
use std::time::{Duration, Instant};
use writers::Writers;

const PEAK: &str = "largest folder / data";

/// What can be measured on its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Row {
    /// One SAVE of a single server
    Save,
    /// The pause of a proxy's client when the primary of an empty group is killed or frozen
    Pauses,
    /// A replica with two million short strings is killed, and starts again
    Restart,
    /// The automatic rewrites of a group with 1.1 GB, under 2.5 MB of writes a second
    AutoRewrites,
    /// One BGREWRITEAOF of the primary
    Rewrite,
    /// The primary freezes for 3 s
    Freeze,
    /// The primary is cut off with a write that only it has, and rolls that back
    CutOff,
    /// The primary is cut off and killed, with a write that only it has
    Kill,
    /// A replica loses its disk
    LostDisk,
    /// What the servers write while nothing fails
    Steady,
}

/// The size of the measurement.
#[derive(Debug, clap::Args)]
pub struct Selection {
    /// The number of keys, each with 200 random bytes
    #[arg(long, default_value_t = 4_000_000, value_parser = clap::value_parser!(u64).range(2..))]
    keys: u64,
    /// The duration of the row "steady"
    #[arg(long, default_value_t = 180)]
    steady_seconds: u64,
    /// Only these rows
    #[arg(long, value_delimiter = ',')]
    only: Vec<Row>,
}

impl Selection {
    fn has(&self, row: Row) -> bool {
        self.only.is_empty() || self.only.contains(&row)
    }

    fn needs_filled_group(&self) -> bool {
        [Row::Rewrite, Row::Freeze, Row::CutOff, Row::Kill, Row::LostDisk, Row::Steady]
            .into_iter()
            .any(|row| self.has(row))
    }
}

/// The results. Each is printed at once too, since the table comes only after many minutes.
struct Sheet<'a> {
    plan: &'a Plan,
    results: Results,
}

impl Sheet<'_> {
    fn add(&mut self, product: usize, case: &str, unit: &str, value: f64) {
        note(&format!("{}: {case}: {unit}: {value:.2}", self.plan.products[product].name));
        self.results.add(case, unit, Better::Less, product, value);
    }
}

/// The filled group of the product at a position.
struct Subject {
    product: usize,
    machines: Machines,
    /// The size of the data as a file.
    data_bytes: f64,
}

pub fn run(plan: &Plan, selection: &Selection) -> Result<Vec<Figure>> {
    for product in &plan.products {
        ensure!(product.is_ours(), "{} must be a release of Rekindle, in a file named rekindle", product.name);
    }

    let keys = plan.scaled(selection.keys);
    let mut sheet = Sheet { plan, results: Results::new(plan) };
    if selection.has(Row::Save) {
        for (at, product) in plan.products.iter().enumerate() {
            let (took, bytes) = data::save(product, keys)?;
            sheet.add(at, "SAVE", "time, s", took.as_secs_f64());
            sheet.add(at, "SAVE", "file, MB", bytes as f64 / 1e6);
        }
    }

    for product in 0..plan.products.len() {
        if selection.has(Row::Pauses) {
            pauses::measure(product, &mut sheet)?;
        }
        if selection.has(Row::Restart) {
            restart::measure(product, &mut sheet)?;
        }
        if selection.has(Row::AutoRewrites) {
            rewrites::measure(product, &mut sheet)?;
        }
    }

    let mut subjects = Vec::new();
    if selection.needs_filled_group() {
        for product in 0..plan.products.len() {
            let mut subject = Subject::fill(plan, product, keys)?;
            subject.measure(selection, &mut sheet).with_context(|| subject.machines.ends_of_logs())?;
            if selection.has(Row::Steady) {
                subjects.push(subject);
            }
        }
    }

    if selection.has(Row::Steady) {
        steady(&mut subjects, plan.scaled(selection.steady_seconds), &mut sheet)?;
    }

    Ok(sheet.results.print(plan, &format!("Recovery of the group of rekindle init with {keys} keys")))
}

impl Subject {
    fn fill(plan: &Plan, product: usize, keys: u64) -> Result<Subject> {
        let began = Instant::now();
        let mut machines = Machines::found(&plan.products[product])?;
        let data_bytes =
            data::fill(&mut machines, keys, data::VALUE_BYTES).with_context(|| machines.ends_of_logs())? as f64;

        let name = &plan.products[product].name;
        note(&format!("{name}: filled with {:.0} MB in {} s", data_bytes / 1e6, began.elapsed().as_secs()));
        Ok(Subject { product, machines, data_bytes })
    }

    fn measure(&mut self, selection: &Selection, sheet: &mut Sheet) -> Result<()> {
        if selection.has(Row::Rewrite) {
            self.rewrite(sheet)?;
        }

        let faults = [
            (Row::Freeze, Fault::Freeze),
            (Row::CutOff, Fault::CutOff),
            (Row::Kill, Fault::Kill),
            (Row::LostDisk, Fault::LostDisk),
        ];
        for _ in 0..sheet.plan.rounds {
            for (row, fault) in faults {
                if selection.has(row) {
                    self.recover(fault, sheet).context(fault.name())?;
                }
            }
        }
        Ok(())
    }

    fn add_peak(&self, case: &str, sheet: &mut Sheet) {
        sheet.add(self.product, case, PEAK, self.machines.peak_bytes() as f64 / self.data_bytes);
    }

    fn rewrite(&mut self, sheet: &mut Sheet) -> Result<()> {
        let primary = self.machines.await_whole()?;
        let writers = Writers::start(&mut self.machines)?;

        self.machines.reset_peak();
        self.machines.rewrite(&[primary])?;
        self.add_peak("BGREWRITEAOF", sheet);

        writers.finish(&mut self.machines).map(drop)
    }

    fn recover(&mut self, fault: Fault, sheet: &mut Sheet) -> Result<()> {
        let machines = &mut self.machines;
        let writers = Writers::start(machines)?;
        let primary = machines.await_whole()?;
        let syncs_before = machines.count("sync_full")?;
        let rollbacks_before = machines.count("quorum_rollbacks")?;
        let memory = MemoryPeak::watch(machines.id(primary)?)?;
        machines.reset_peak();

        let began = Instant::now();
        fault.inflict(machines, primary)?;
        machines.await_whole()?;
        let took = began.elapsed();

        let acknowledged = writers.finish(machines)?;
        faults::check_lone_write_is_gone(machines)?;
        let syncs = machines.count("sync_full")? - syncs_before;
        let rollbacks = machines.count("quorum_rollbacks")? - rollbacks_before;

        let case = fault.name();
        sheet.add(self.product, case, "writers pause, s", longest_gap(&acknowledged).as_secs_f64());
        sheet.add(self.product, case, "full syncs", syncs as f64);
        match fault {
            Fault::Freeze => sheet.add(self.product, case, "reloads", (rollbacks + syncs) as f64),
            Fault::CutOff => sheet.add(self.product, case, "peak memory / memory before", memory.ratio()?),
            Fault::Kill | Fault::LostDisk => {}
        }
        sheet.add(self.product, case, "until the group survives a loss, s", took.as_secs_f64());
        self.add_peak(case, sheet);
        Ok(())
    }
}

/// Loads all groups at once, since only bytes are counted.
fn steady(subjects: &mut [Subject], seconds: u64, sheet: &mut Sheet) -> Result<()> {
    let written = |subject: &Subject| -> Result<Vec<Written>> {
        (0..MACHINES).map(|machine| Written::by(subject.machines.id(machine)?)).collect()
    };

    let mut loads = Vec::new();
    for subject in subjects.iter_mut() {
        subject.machines.reset_peak();
        loads.push((Writers::start(&mut subject.machines)?, written(subject)?));
    }

    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(seconds) {
        for subject in subjects.iter_mut() {
            subject.machines.measure_folders();
        }
        std::thread::sleep(POLL);
    }

    let ends = subjects.iter().map(written).collect::<Result<Vec<_>>>()?;
    let case = format!("{seconds} s without a fault");
    for ((subject, (writers, before)), after) in subjects.iter_mut().zip(loads).zip(ends) {
        let writes = writers.finish(&mut subject.machines)?.len();
        note(&format!("{}: {case}: {writes} writes", sheet.plan.products[subject.product].name));

        let most_percent = |bytes: fn(&Written) -> u64| {
            let most = before.iter().zip(&after).map(|(before, after)| bytes(after) - bytes(before)).max();
            100.0 * most.unwrap_or(0) as f64 / subject.data_bytes
        };
        sheet.add(subject.product, &case, "written into files, % of the data", most_percent(|sum| sum.bytes));
        sheet.add(subject.product, &case, "the same in whole pages, %", most_percent(|sum| sum.page_bytes));
        subject.add_peak(&case, sheet);
    }
    Ok(())
}
