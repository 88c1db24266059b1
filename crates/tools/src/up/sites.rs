//! `rekindle up --sites`: a disaster and the way back, played with the commands that an operator would type.

use super::error::Error;
use super::plain::{self, print};
use super::{Options, TICK};
use crate::init::folders::{SERVER_FILE, name_of};
use base::machine::Machine;
use client::Connection;
use client::waiting::poll_within;
use resp::Value;
use std::io::{self, BufRead, BufReader};
use std::ops::Range;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

/// A machine of `rekindle init` has this many ports. The second is for applications.
const PORTS_EACH: u16 = 3;
const HOME: Range<u16> = 0..3;
const FAR: Range<u16> = 3..6;
/// How many ports the six machines need.
pub const PORTS: u16 = PORTS_EACH * FAR.end;
/// How long a reader gets for each step.
const PAUSE: Duration = Duration::from_millis(1500);
/// How long the servers may take to start, or to become a standby.
const PATIENCE: Duration = Duration::from_secs(60);
const WRITE_PERIOD: Duration = Duration::from_millis(5);
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// A process, which is killed when this is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // A process that has already exited needs no killing.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// What the application has been told. It increments one key, so a reply that is not higher than the last one shows lost writes.
#[derive(Default)]
struct Ledger {
    acknowledged: AtomicI64,
    lost: AtomicI64,
}

/// The folder and the ports of a run.
struct Stage<'a> {
    folder: &'a Path,
    first_port: u16,
    stop: &'a AtomicBool,
}

impl Stage<'_> {
    fn port(&self, machine: u16) -> u16 {
        self.first_port + PORTS_EACH * machine
    }

    fn hosts(&self, machines: Range<u16>) -> String {
        machines.map(|machine| format!("127.0.0.1:{}", self.port(machine))).collect::<Vec<_>>().join(" ")
    }

    fn command(&self, line: &str) -> Result<Command, Error> {
        let mut command = Command::new(std::env::current_exe().map_err(Error::Spawn)?);
        command.args(line.split(' ')).current_dir(self.folder).env("REKINDLE_GROUP", "shop/admin").stdin(Stdio::null());
        // All processes are started by the main thread, which lives as long as the program.
        sys::child::end_with_this_thread(&mut command);
        Ok(command)
    }

    fn start(&self, machines: Range<u16>) -> Result<Vec<Process>, Error> {
        let start = |machine| {
            let machine =
                Machine::new("127.0.0.1", self.port(machine)).map_err(|_| Error::PortsTooHigh { option: "--port" })?;
            let mut command =
                self.command(&format!("server shop/{}/{SERVER_FILE} --logfile log", name_of(&machine)))?;
            // A process group of its own: Ctrl-C reaches this program, which then stops the servers.
            std::os::unix::process::CommandExt::process_group(&mut command, 0);
            command.stdout(Stdio::null()).spawn().map(Process).map_err(Error::Spawn)
        };
        machines.map(start).collect()
    }

    /// Runs a command of this program, and gives each line of its output to `read`. Returns whether it has succeeded.
    fn run(&self, line: &str, mut read: impl FnMut(&str) -> Result<(), Error>) -> Result<bool, Error> {
        let mut process = Process(self.command(line)?.stdout(Stdio::piped()).spawn().map_err(Error::Spawn)?);
        let output = BufReader::new(process.0.stdout.take().expect("it is piped"));
        for line in output.lines() {
            read(&line.map_err(Error::Unreachable)?)?;
        }
        Ok(process.0.wait().map_err(Error::Spawn)?.success())
    }

    /// Shows a command and runs it.
    fn type_in(&self, line: &str, read: impl FnMut(&str) -> Result<(), Error>) -> Result<(), Error> {
        print(&format!("$ rekindle {line}"))?;
        if self.run(line, read)? { Ok(()) } else { Err(Error::Step(format!("`rekindle {line}` has failed"))) }
    }

    /// Tells the next step, after a pause.
    fn tell(&self, text: &str) -> Result<(), Error> {
        let end = Instant::now() + PAUSE;
        self.wait("the end of a pause", || Ok(Instant::now() >= end))?;
        print(&format!("\n# {text}"))
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn wait(&self, what: &str, mut is_so: impl FnMut() -> Result<bool, Error>) -> Result<(), Error> {
        let in_vain = || Error::Step(format!("it waited in vain for {what}"));
        let outcome = poll_within(PATIENCE, TICK, |_| {
            if is_so()? {
                return Ok(Some(()));
            }
            if self.is_stopped() { Err(in_vain()) } else { Ok(None) }
        })?;
        outcome.ok_or_else(in_vain)
    }

    /// Shows the table as soon as the group is healthy and has a standby site.
    fn show_group(&self) -> Result<(), Error> {
        let mut table = Vec::new();
        self.wait("a healthy group", || {
            table = vec!["$ rekindle group".to_owned()];
            let is_healthy = self.run("group", |line| {
                table.push(line.to_owned());
                Ok(())
            })?;
            // After the disaster, the verdict names the old site's kept copies until somebody deletes them.
            let mut findings =
                table.iter().filter(|line| line.starts_with("warning: ") || line.starts_with("critical: "));
            let is_whole = is_healthy || findings.all(|line| line.contains("replaced-data-kept"));
            Ok(is_whole && table.iter().any(|line| line.contains("A disaster would cost")))
        })?;
        print(&table.join("\n"))
    }

    /// Says what has become of the application's writes, once it has written again.
    fn show_writes(&self, ledger: &Ledger) -> Result<(), Error> {
        let before = ledger.acknowledged.load(Ordering::Relaxed);
        self.wait("a write", || Ok(ledger.acknowledged.load(Ordering::Relaxed) > before + 1))?;
        let (acknowledged, lost) =
            (ledger.acknowledged.load(Ordering::Relaxed), ledger.lost.swap(0, Ordering::Relaxed));
        print(&format!(
            "# The application writes again. This step has lost {lost} of its {acknowledged} acknowledged writes."
        ))
    }

    /// The application. After a failure it tries the next machine, as a load balancer would.
    fn write(&self, password: &str, ledger: &Ledger, is_over: &AtomicBool) {
        let mut highest = 0;
        let mut write_through = |machine| -> io::Result<()> {
            let mut connection = Connection::tcp("127.0.0.1", self.port(machine) + 1, WRITE_TIMEOUT)?;
            connection.set_read_timeout(Some(WRITE_TIMEOUT))?;
            connection.call(&[b"AUTH", b"app", password.as_bytes()])?;
            while !is_over.load(Ordering::Relaxed) {
                let Value::Int(count) = connection.call(&[b"INCR", b"up:load"])? else { break };
                ledger.lost.fetch_add((std::mem::replace(&mut highest, count) + 1 - count).max(0), Ordering::Relaxed);
                ledger.acknowledged.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(WRITE_PERIOD);
            }
            Ok(())
        };
        for machine in (HOME.start..FAR.end).cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
            // A machine that is down or has no primary is no reason to end the demonstration.
            let _ = write_through(machine);
            std::thread::sleep(WRITE_PERIOD);
        }
    }

    /// Everything after the founding. `servers` has those that run, the first site's first.
    fn play(&self, servers: &mut Vec<Process>, ledger: &Ledger) -> Result<(), Error> {
        self.tell("An application writes. Three more machines become the standby site.")?;
        self.type_in(&format!("group add --site far {}", self.hosts(FAR)), |line| {
            if line.starts_with("Prepared") {
                servers.extend(self.start(FAR)?);
            }
            // The lines that ask the operator to start the servers are indented.
            if line.starts_with(' ') { Ok(()) } else { print(line) }
        })?;
        self.show_group()?;
        self.tell("The disaster: all three servers of the site main are killed.")?;
        servers.drain(..HOME.len());
        self.type_in("group recover --yes", print)?;
        self.show_writes(ledger)?;
        self.tell("The site main is back. Its servers are only started.")?;
        servers.extend(self.start(HOME)?);
        self.show_group()?;
        self.tell("The group moves back.")?;
        self.type_in("group switch main", print)?;
        self.show_writes(ledger)?;
        self.show_group()
    }
}

/// Plays the demonstration in `folder`, and leaves the group running until the program has to end.
pub fn run(options: &Options, folder: &Path, stop: &AtomicBool) -> Result<(), Error> {
    let (began, stage) = (Instant::now(), Stage { folder, first_port: options.port, stop });
    let cannot_use = |error| Error::Folder { path: folder.to_owned(), error };
    std::fs::create_dir_all(folder).map_err(cannot_use)?;
    print("# A group of three machines is founded. Its site is called main.")?;
    stage.type_in(&format!("init shop {} --no-tls", stage.hosts(HOME)), |_| Ok(()))?;
    let mut servers = stage.start(HOME)?;
    let password = std::fs::read_to_string(folder.join("shop/admin/app.password")).map_err(cannot_use)?;
    let (ledger, is_over) = (Ledger::default(), AtomicBool::new(false));
    let outcome = std::thread::scope(|scope| {
        let outcome = stage.type_in("group found", print).and_then(|()| {
            scope.spawn(|| stage.write(password.trim_end(), &ledger, &is_over));
            stage.play(&mut servers, &ledger)
        });
        is_over.store(true, Ordering::Relaxed);
        outcome
    });
    if stage.is_stopped() {
        return Ok(());
    }
    outcome?;
    print(&format!(
        "\n# The group keeps running until Ctrl-C. To try commands on it: export REKINDLE_GROUP={}",
        folder.join("shop/admin").display()
    ))?;
    while !options.is_over(stop, began.elapsed()) && !plain::is_closed() {
        std::thread::sleep(TICK);
    }
    Ok(())
}
