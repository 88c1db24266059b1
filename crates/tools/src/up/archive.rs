//! `up --archive`: an archiver beside the group, a bad `FLUSHALL`, and its undoing with the commands that an operator would type.

use super::certificates::Certificates;
use super::error::Error;
use super::load::Shared;
use super::state::Event;
use super::threads::Sender;
use client::Info;
use client::waiting::{holds_within, poll_within};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// How many keys are written for the `FLUSHALL` to destroy. The load would bring its own back at once.
const KEYS: usize = 1000;
/// How long the archiver may take to catch up, and to stop.
const PATIENCE: Duration = Duration::from_secs(20);
const POLL_PERIOD: Duration = Duration::from_millis(50);

/// What the user asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    Flush,
    Undo,
}

/// Where the archive is, and how the tools reach the servers.
#[derive(Clone, Debug)]
pub struct Place {
    folder: PathBuf,
    /// The options for TLS.
    access: Vec<String>,
}

/// This program with a subcommand. Its process ends with the calling thread.
pub fn tool(name: &str) -> Result<Command, Error> {
    let mut command = Command::new(std::env::current_exe().map_err(Error::Spawn)?);
    command.args(name.split(' ')).stdin(Stdio::null());
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    sys::child::end_with_this_thread(&mut command);
    Ok(command)
}

/// The process `rekindle archive run`. Dropping it lets it store what it has, and ends it.
#[derive(Debug)]
pub struct Archiver {
    process: Child,
    pub place: Place,
}

impl Archiver {
    /// Archives the group that has a node on this port into the folder `archive` of `base`.
    pub fn start(port: u16, base: &Path, scratch: &Path, certificates: Option<&Certificates>) -> Result<Self, Error> {
        let authority = certificates.map(|certificates| certificates.client().authority.file);
        let access = authority.map_or(Vec::new(), |file| vec!["--tls".into(), "--cacert".into(), file]);
        let (place, path) = (Place { folder: base.join("archive"), access }, base.join("archive.log"));
        let log = || {
            File::options()
                .append(true)
                .create(true)
                .open(&path)
                .map_err(|error| Error::Folder { path: base.into(), error })
        };
        let mut command = tool("archive run")?;
        command.arg(format!("127.0.0.1:{port}")).arg(&place.folder).args(&place.access);
        // The servers of an earlier run in this folder may have lost their data.
        command.arg("--accept-new-history").arg("--spool").arg(scratch.join("spool"));
        Ok(Self { process: command.stdout(log()?).stderr(log()?).spawn().map_err(Error::Spawn)?, place })
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        // A process that has ended needs no signal.
        let _ = kill_process(Pid::from_child(&self.process), Signal::TERM);
        holds_within(PATIENCE, POLL_PERIOD, || !matches!(self.process.try_wait(), Ok(None)));
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The thread that carries out the orders, since an undoing takes seconds.
pub struct Operator {
    pub place: Place,
    pub orders: mpsc::Receiver<Order>,
    /// When to give both orders by itself.
    pub flush_at: Option<Instant>,
}

impl Operator {
    pub fn run(&self, shared: &Shared, events: &Sender) {
        let say = |text: String| events.send(Event::Archive { text });
        holds_within(Duration::MAX, POLL_PERIOD, || seed(shared).is_ok());
        say(format!(
            "{KEYS} keys up:order:N are written and go to {}. x deletes all keys, and u undoes that",
            self.place.folder.display()
        ));
        let scripted = self.flush_at.into_iter().flat_map(|at| {
            std::thread::sleep(at.saturating_duration_since(Instant::now()));
            [Order::Flush, Order::Undo]
        });
        for order in scripted.chain(&self.orders) {
            let (outcome, what) = match order {
                Order::Flush => (flush(shared, &say), "run FLUSHALL"),
                Order::Undo => (self.undo(shared, &say), "undo the FLUSHALL"),
            };
            if let Err(error) = outcome {
                say(format!("can't {what}: {error}"));
            }
        }
    }

    fn undo(&self, shared: &Shared, say: &dyn Fn(String)) -> Result<(), Error> {
        await_archive(shared)?;
        let began = Instant::now();
        let log = output(tool("archive log")?.arg(&self.place.folder).args(["--command", "flushall"]))?;
        let (line, offset) = last_flush(&log).ok_or(Error::NothingToUndo)?;
        say(format!("rekindle archive log ARCHIVE --command flushall shows {line}"));
        let into = format!("redis://127.0.0.1:{}", shared.primary.load(Ordering::Relaxed));
        let words = ["--before", offset, "--into", &into, "--replace"];
        say(format!("running rekindle restore ARCHIVE {}", words.join(" ")));
        output(tool("restore")?.arg(&self.place.folder).args(words).args(&self.place.access))?;
        say(format!(
            "the FLUSHALL is undone in {:.1} s: the primary has {} keys",
            began.elapsed().as_secs_f64(),
            keys(shared)?
        ));
        Ok(())
    }
}

/// The last plain `FLUSHALL` in the output of `archive log`, and its offset. That of a restore says `ASYNC`.
fn last_flush(log: &str) -> Option<(&str, &str)> {
    let line = log.lines().rfind(|line| line.to_ascii_uppercase().ends_with("\"FLUSHALL\""))?;
    Some((line, line.rsplit(' ').nth(2)?))
}

fn output(command: &mut Command) -> Result<String, Error> {
    let output = command.output().map_err(Error::Spawn)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(Error::Refused(String::from_utf8_lossy(&output.stderr).lines().last().unwrap_or("it has failed").to_owned()))
}

fn call(shared: &Shared, words: &[&[u8]]) -> Result<resp::Value, Error> {
    match shared.primary.load(Ordering::Relaxed) {
        0 => Err(Error::NoPrimary),
        port => shared.endpoint(port).call(words),
    }
}

fn keys(shared: &Shared) -> Result<i64, Error> {
    Ok(call(shared, &[b"DBSIZE"])?.as_int().unwrap_or(0))
}

fn seed(shared: &Shared) -> Result<(), Error> {
    let pairs: Vec<String> = (1..=KEYS).flat_map(|n| [format!("up:order:{n}"), format!("paid {n}")]).collect();
    let words: Vec<&[u8]> = ["MSET"].into_iter().chain(pairs.iter().map(String::as_str)).map(str::as_bytes).collect();
    call(shared, &words).map(drop)
}

fn flush(shared: &Shared, say: &dyn Fn(String)) -> Result<(), Error> {
    // Nothing could be undone before the first snapshot is stored.
    await_archive(shared)?;
    let keys = keys(shared)?;
    call(shared, &[b"FLUSHALL"])?;
    say(format!("FLUSHALL has deleted {keys} keys, on the replicas too"));
    Ok(())
}

/// Waits until the archive has all that is written by now.
fn await_archive(shared: &Shared) -> Result<(), Error> {
    let mut wanted = None;
    let caught_up = poll_within(PATIENCE, POLL_PERIOD, |_| {
        let info = Info::of(&call(shared, &[b"INFO", b"replication"])?);
        let end = info.number("master_repl_offset");
        let wanted = *wanted.get_or_insert(end);
        let has_all = info.get("archive_lag_bytes").parse::<u32>().is_ok_and(|lag| end - i64::from(lag) >= wanted);
        Ok::<_, Error>(has_all.then_some(()))
    })?;
    caught_up.ok_or(Error::ArchiveStalls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flush_of_an_earlier_undoing_is_not_undone() {
        let bad = r#"2026-03-01T12:00:03.250Z 3f2a9c1e:52117 db0 "flushall""#;
        let log = format!("{bad}\n2026-03-01T12:00:09.000Z 3f2a9c1e:60000 db0 \"FLUSHALL\" \"ASYNC\"\n");
        assert_eq!((last_flush(&log), last_flush("")), (Some((bad, "3f2a9c1e:52117")), None));
    }
}
