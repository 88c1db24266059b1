//! The archiver: how soon a write is in the store, what it costs the primary, its memory, its requests, and the time of a restore.

use super::replicas::caught_up;
use super::sync::{under_load, until};
use super::{Plan, fill_keys, note, overwrite};
use crate::cores::Apart;
use crate::load::{Load, histogram};
use crate::process::{Folder, Process};
use crate::resp::Control;
use crate::server::{Product, Server};
use crate::table::{Table, median, spread};
use anyhow::{Context, Result, ensure};
use std::collections::VecDeque;
use std::fs::File;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant, SystemTime};

const KEYS: u64 = 100_000;
const RATE: f64 = 5000.0;
/// Writes that a replica and all else on two cores can follow.
const HIGH_RATE: f64 = 150_000.0;

type Figures = Vec<(String, f64)>;

/// A part of the measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Row {
    /// The time from a write to the store, and the requests to the store
    Lag,
    /// The primary's CPU with an archiver, beside that with a replica
    Cost,
    /// The archiver's peak memory
    Memory,
    /// A restore into a folder, beside the loading of an append-only file
    Restore,
}

/// What to measure.
#[derive(Debug, clap::Args)]
pub struct Selection {
    /// Only these rows
    #[arg(long, value_delimiter = ',')]
    only: Vec<Row>,
    /// An s3://BUCKET/PREFIX to use instead of a folder. The environment has the endpoint and the keys. The objects stay there
    #[arg(long)]
    bucket: Option<String>,
    /// Divide all sizes and durations by this, to try the measurement out
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
    shrink: u64,
}

/// A running archiver with a destination of its own.
struct Archiver<'a> {
    product: &'a Product,
    process: Process,
    dest: String,
    folder: Folder,
}

/// The offset up to which the primary knows its writes to be in the store.
fn stored(control: &mut Control) -> Result<Option<u64>> {
    let line = control.info("replication", "archiver0")?;
    Ok(line.split(',').find_map(|field| field.strip_prefix("stored=")?.parse().ok()))
}

fn offset(control: &mut Control) -> Result<u64> {
    Ok(control.info("replication", "master_repl_offset")?.parse()?)
}

impl<'a> Archiver<'a> {
    /// Returns once the first base is stored.
    fn start(product: &'a Product, primary: &Server, selection: &Selection, options: &[&str]) -> Result<Self> {
        let (folder, unique) = (Folder::new()?, SystemTime::UNIX_EPOCH.elapsed()?.as_nanos());
        let local = || folder.path().join("archive").display().to_string();
        let dest = selection.bucket.as_ref().map_or_else(local, |bucket| format!("{bucket}/{unique}"));
        let mut command = Command::new(&product.path);
        command.args(["archive", "run", &format!("127.0.0.1:{}", primary.port), &dest]).args(options);
        command.arg("--spool").arg(folder.path().join("spool")).stderr(File::create(folder.path().join("log"))?);
        let mut archiver = Self { product, process: Process::start(&mut command)?, dest, folder };
        archiver.wait_for(primary)?;
        Ok(archiver)
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Waits until the store has all that the primary has now.
    fn wait_for(&mut self, primary: &Server) -> Result<()> {
        let mut control = primary.control()?;
        let wanted = offset(&mut control)?;
        until("archiving", || {
            ensure!(self.process.status()?.is_none(), "the archiver has ended\n{}", self.log());
            std::thread::sleep(Duration::from_millis(20));
            Ok(stored(&mut control)? >= Some(wanted))
        })
    }

    /// Runs another command on the archive, and returns its output.
    fn tool(&self, name: &[&str], options: &[&str]) -> Result<String> {
        let path = self.folder.path().join("output");
        let mut command = Command::new(&self.product.path);
        command.args(name).arg(&self.dest).args(options).stdout(File::create(&path)?);
        ensure!(Process::start(&mut command)?.wait(Duration::from_secs(300))?.success(), "{name:?} has failed");
        Ok(std::fs::read_to_string(path)?)
    }

    /// The number of segments, as `archive list` counts them.
    fn segments(&self) -> Result<f64> {
        let list = self.tool(&["archive", "list"], &[])?;
        let before = list.split_once(" segment").map(|(before, _)| before.rsplit(' ').next().unwrap_or_default());
        Ok(before.map_or(Ok(0.0), str::parse)?)
    }

    fn peak_mb(&self) -> Result<f64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id()))?;
        let kb = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
        Ok(kb.context("no VmHWM")?.parse::<f64>()? * 1024.0 / 1e6)
    }
}

fn steady(primary: &Server, keys: u64) -> Load {
    Load { port: primary.port, clients: 10, pipeline: 1, rate: Some(RATE), ops: u64::MAX, work: overwrite(keys) }
}

/// Notes the primary's offset every 5 ms, and waits until the archiver reports it as stored. The report adds up to 50 ms.
fn lag(plan: &Plan, product: &Product, selection: &Selection) -> Result<Figures> {
    let primary = product.start(&[])?;
    fill_keys(&primary, KEYS / selection.shrink)?;
    // No merge may change the count of segments.
    let mut archiver = Archiver::start(product, &primary, selection, &["--merge-every", "5200w"])?;
    let (length, mut control) = (Duration::from_secs((plan.scaled(60) / selection.shrink).max(3)), primary.control()?);
    let (mut waiting, mut lags) = (VecDeque::new(), histogram());
    let (before, began) = (archiver.segments()?, Instant::now());
    under_load(steady(&primary, KEYS), || {
        until("archiving", || {
            if began.elapsed() < length {
                waiting.push_back((Instant::now(), offset(&mut control)?));
            }
            let stored = stored(&mut control)?;
            while let Some((at, _)) = waiting.front().filter(|(_, offset)| Some(*offset) <= stored) {
                lags.record(at.elapsed().as_nanos() as u64)?;
                waiting.pop_front();
            }
            Ok(began.elapsed() >= length && waiting.is_empty())
        })
    })?;
    archiver.wait_for(&primary)?;
    let puts = (archiver.segments()? - before) / began.elapsed().as_secs_f64() * 86_400.0;
    let (busy, idle_since) = (archiver.segments()?, Instant::now());
    std::thread::sleep(length / 4);
    let idle_puts = (archiver.segments()? - busy) / idle_since.elapsed().as_secs_f64() * 86_400.0;
    let ms = |quantile| lags.value_at_quantile(quantile) as f64 / 1e6;
    Ok(vec![
        ("from a write to the store at 5000/s: p50 ms".into(), ms(0.5)),
        ("from a write to the store at 5000/s: p99 ms".into(), ms(0.99)),
        ("from a write to the store at 5000/s: longest ms".into(), ms(1.0)),
        ("segments a day at 5000/s, each one PUT and one GET for its merge".into(), puts),
        ("segments a day without writes".into(), idle_puts),
    ])
}

fn cost(plan: &Plan, product: &Product, selection: &Selection) -> Result<Figures> {
    let (ops, mut figures) = (plan.scaled(1_500_000) / selection.shrink, Figures::new());
    for reader in ["nothing", "a replica", "an archiver"] {
        let (apart, primary) = (Apart::new()?, product.start(&[])?);
        primary.control()?.ask_args(&["CONFIG", "SET", "client-output-buffer-limit", "slave 0 0 0"])?;
        fill_keys(&primary, KEYS)?;
        let replica = (reader == "a replica").then(|| product.start(&[])).transpose()?;
        replica.iter().try_for_each(|replica| replica.follow(&primary))?;
        let mut archiver =
            (reader == "an archiver").then(|| Archiver::start(product, &primary, selection, &[])).transpose()?;
        apart.give_core_to(primary.id())?;
        let before = primary.cpu()?;
        let load =
            Load { port: primary.port, clients: 50, pipeline: 16, rate: Some(HIGH_RATE), ops, work: overwrite(KEYS) };
        load.run(&AtomicBool::new(false))?;
        replica.iter().try_for_each(|replica| caught_up(&primary, replica))?;
        archiver.iter_mut().try_for_each(|archiver| archiver.wait_for(&primary))?;
        figures.push((
            format!("primary's CPU µs per SET at 150 000/s, with {reader}"),
            (primary.cpu()? - before) * 1e6 / ops as f64,
        ));
    }
    Ok(figures)
}

/// The peak over the first base, a stream, a merge and a second base.
fn memory(plan: &Plan, product: &Product, selection: &Selection) -> Result<Figures> {
    let measure = |keys: u64| {
        let (keys, primary) = (plan.scaled(keys) / selection.shrink, product.start(&[])?);
        fill_keys(&primary, keys)?;
        let archiver = Archiver::start(product, &primary, selection, &["--base-every", "5s", "--merge-every", "3s"])?;
        let has_done_all =
            || Ok(archiver.log().matches("Stored a base").count() >= 2 && archiver.log().contains("Merged"));
        under_load(steady(&primary, keys), || until("a second base and a merge", has_done_all))?;
        Ok((format!("archiver's peak MB with {keys} keys"), archiver.peak_mb()?))
    };
    [1_000_000, 10_000_000].into_iter().map(measure).collect()
}

/// Both have the same commands and no snapshot. The restore also writes and syncs a file.
fn restore(plan: &Plan, product: &Product, selection: &Selection) -> Result<Figures> {
    let keys = plan.scaled(2_000_000) / selection.shrink;
    let mut primary =
        product.start(&["--appendonly", "yes", "--appendfsync", "no", "--auto-aof-rewrite-percentage", "0"])?;
    let mut archiver = Archiver::start(product, &primary, selection, &[])?;
    fill_keys(&primary, keys)?;
    archiver.wait_for(&primary)?;
    ensure!(
        archiver.log().matches("Stored a base").count() == 1,
        "the archiver has lost its place\n{}",
        archiver.log()
    );
    archiver.process.kill()?;
    primary.kill()?;
    let began = Instant::now();
    let said =
        archiver.tool(&["restore"], &["--into", &archiver.folder.path().join("restored").display().to_string()])?;
    let restoring = began.elapsed().as_secs_f64();
    ensure!(said.contains(&format!("{keys} keys")), "the restore lacks keys: {said}");
    let began = Instant::now();
    primary.restart()?;
    let mut control = primary.control()?;
    until("loading", || Ok(control.ask("DBSIZE").is_ok_and(|size| size == keys.to_string())))?;
    let loading = began.elapsed().as_secs_f64();
    Ok(vec![
        (format!("restore of {keys} keys into a folder: seconds"), restoring),
        (format!("loading {keys} keys from an AOF: seconds"), loading),
        ("restore / AOF".into(), restoring / loading),
    ])
}

/// Measures and prints. Peers have no archiver, so they are left out.
pub fn run(plan: &Plan, selection: &Selection) -> Result<()> {
    let place = if selection.bucket.is_some() { "S3" } else { "a folder" };
    let mut table = Table::new(&format!("The archiver, with {place}"), &["figure", "median", "spread"]);
    for row in [Row::Lag, Row::Cost, Row::Memory, Row::Restore] {
        if !selection.only.is_empty() && !selection.only.contains(&row) {
            continue;
        }
        let measure = match row {
            Row::Lag => lag,
            Row::Cost => cost,
            Row::Memory => memory,
            Row::Restore => restore,
        };
        let mut rounds = Vec::new();
        for round in 1..=plan.rounds {
            note(&format!("archive, {row:?}, round {round} of {}", plan.rounds));
            rounds.push(measure(plan, &plan.products[0], selection)?);
        }
        for (at, (name, _)) in rounds[0].iter().enumerate() {
            let values: Vec<f64> = rounds.iter().map(|figures| figures[at].1).collect();
            table.row(vec![
                name.clone(),
                format!("{:.2}", median(&values)),
                format!("{:.0} %", spread(&values) * 100.0),
            ]);
        }
    }
    table.print(plan.csv);
    Ok(())
}
