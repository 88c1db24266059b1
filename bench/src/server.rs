//! Servers under test: starting them, and reading what they cost from `/proc`.

use crate::process::{Folder, Process, children};
use crate::resp::Control;
use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use std::ffi::OsString;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// A server program to be measured.
#[derive(Debug, Clone)]
pub struct Product {
    /// The name in the tables.
    pub name: String,
    /// The program.
    pub path: PathBuf,
}

impl Product {
    /// Whether it is a build of Rekindle.
    pub fn is_ours(&self) -> bool {
        self.path.file_name().is_some_and(|name| name == "rekindle")
    }

    /// Starts the program on a free port of the loopback, without saving unless `options` ask for it.
    pub fn start(&self, options: &[&str]) -> Result<Server> {
        let folder = Folder::new()?;
        let (args, port) = self.arguments(folder.path(), "server", &[], options)?;
        self.launch(self.path.clone(), args, folder, port)
    }

    /// Starts the program as a server under a tool that takes its options first and the command line after them.
    pub fn start_under(&self, tool: &str, tool_options: &[&str], options: &[&str]) -> Result<Server> {
        let folder = Folder::new()?;
        let (own, port) = self.arguments(folder.path(), "server", &[], options)?;
        let args = tool_options.iter().map(OsString::from).chain([self.path.clone().into()]).chain(own).collect();
        self.launch(tool.into(), args, folder, port)
    }

    /// Starts the program as a sentinel with these lines in its file.
    pub fn start_sentinel(&self, lines: &str) -> Result<Server> {
        let folder = Folder::new()?;
        let file = folder.path().join("sentinel.conf");
        fs::write(&file, lines)?;
        let file = file.display().to_string();
        let (args, port) = self.arguments(folder.path(), "sentinel", &[&file, "--sentinel"], &[])?;
        self.launch(self.path.clone(), args, folder, port)
    }

    /// The program's arguments, and the free port that they name.
    fn arguments(&self, folder: &Path, role: &str, first: &[&str], options: &[&str]) -> Result<(Vec<OsString>, u16)> {
        let port = TcpListener::bind(("127.0.0.1", 0))?.local_addr()?.port();
        let mut args: Vec<OsString> = Vec::new();
        if self.is_ours() {
            args.push(role.into());
        }
        args.extend(first.iter().map(OsString::from));
        args.extend(["--port", &port.to_string(), "--bind", "127.0.0.1", "--dir"].map(OsString::from));
        args.push(folder.into());
        if role == "server" {
            args.extend(["--save", "", "--appendonly", "no", "--repl-diskless-sync-delay", "0"].map(OsString::from));
        }
        args.extend(options.iter().map(OsString::from));
        Ok((args, port))
    }

    fn launch(&self, program: PathBuf, args: Vec<OsString>, folder: Folder, port: u16) -> Result<Server> {
        let child = spawn(&program, &args, &folder)?;
        let mut server = Server { product: self.clone(), program, args, child, folder, port };
        server.wait_until_up()?;
        Ok(server)
    }
}

/// Starts a process whose output goes to a file in its folder.
fn spawn(path: &Path, args: &[OsString], folder: &Folder) -> Result<Process> {
    let mut command = Command::new(path);
    let log = fs::OpenOptions::new().create(true).append(true).open(folder.path().join("log"))?;
    command.args(args).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).current_dir(folder.path());
    Process::start(&mut command)
}

/// A process that helps to measure; dropping it ends it.
#[derive(Debug)]
pub struct Helper {
    // Fields are dropped in order: the process ends before its folder goes.
    child: Process,
    folder: Folder,
}

impl Helper {
    /// Starts a program.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn start(program: impl AsRef<Path>, args: &[&str]) -> Result<Helper> {
        let folder = Folder::new()?;
        let args: Vec<OsString> = args.iter().map(OsString::from).collect();
        Ok(Helper { child: spawn(program.as_ref(), &args, &folder)?, folder })
    }

    /// The id of the process.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Whether it has not ended yet.
    pub fn is_running(&mut self) -> Result<bool> {
        Ok(self.child.status()?.is_none())
    }

    /// What it has printed so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Waits at most `limit` for its end, and returns what it has printed.
    pub fn output(mut self, limit: Duration) -> Result<String> {
        self.child.wait(limit)?;
        Ok(fs::read_to_string(self.folder.path().join("log"))?)
    }
}

/// A running server; dropping it ends it.
#[derive(Debug)]
pub struct Server {
    product: Product,
    /// The product's program, or the tool that it runs under.
    program: PathBuf,
    args: Vec<OsString>,
    // Fields are dropped in order: the process ends before its folder goes.
    child: Process,
    folder: Folder,
    /// Its port on the loopback.
    pub port: u16,
}

impl Server {
    fn wait_until_up(&mut self) -> Result<()> {
        let limit = Instant::now() + Duration::from_secs(20);
        loop {
            match Control::connect(self.port).and_then(|mut c| c.ask("PING")) {
                Ok(_) => return Ok(()),
                Err(e) if Instant::now() > limit || self.child.status()?.is_some() => {
                    bail!("{} does not answer: {e:#}\n{}", self.product.name, self.log())
                }
                Err(_) => std::thread::sleep(Duration::from_millis(20)),
            }
        }
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_raw(self.id() as i32).context("it runs")?;
        Ok(kill_process(pid, signal)?)
    }

    /// Ends it as a power cut would.
    pub fn kill(&mut self) -> Result<()> {
        self.child.kill()
    }

    /// Starts it again after [`Server::kill`], on the same port and in the same folder.
    pub fn restart(&mut self) -> Result<()> {
        self.child = spawn(&self.program, &self.args, &self.folder)?;
        self.wait_until_up()
    }

    /// The id of the process.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Its working directory.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// What it has written to its log.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// A connection for single commands.
    pub fn control(&self) -> Result<Control> {
        Control::connect(self.port)
    }

    /// CPU time used so far by all of its threads, in the kernel and outside, in seconds, in steps of 10 ms.
    pub fn cpu(&self) -> Result<f64> {
        cpu(self.id())
    }

    /// CPU time used so far by its first thread, which runs the commands, in seconds.
    pub fn first_thread_cpu(&self) -> Result<f64> {
        first_thread_cpu(self.id())
    }

    /// Resident memory in bytes.
    pub fn rss(&self) -> Result<u64> {
        rss(self.id())
    }

    /// Resident memory once it has come to rest: unchanged (to a thousandth) for a second, or after fifteen.
    pub fn rss_at_rest(&self) -> Result<u64> {
        let start = Instant::now();
        let (mut last, mut since) = (self.rss()?, Instant::now());
        while since.elapsed() < Duration::from_secs(1) && start.elapsed() < Duration::from_secs(15) {
            std::thread::sleep(Duration::from_millis(100));
            let now = self.rss()?;
            if now.abs_diff(last) > last / 1000 {
                (last, since) = (now, Instant::now());
            }
        }
        Ok(last)
    }

    /// Makes this server a replica of `primary` and waits until its link is up.
    pub fn follow(&self, primary: &Server) -> Result<()> {
        let mut control = self.control()?;
        control.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port))?;
        let limit = Instant::now() + Duration::from_secs(120);
        while control.info("replication", "master_link_status")? != "up" {
            if Instant::now() > limit {
                bail!("the replica did not come into sync");
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }
}

/// CPU time of a process in seconds, as [`Server::cpu`] gives it.
pub fn cpu(id: u32) -> Result<f64> {
    let text = fs::read_to_string(format!("/proc/{id}/stat"))?;
    let after = text.rsplit_once(')').context("the name in /proc/PID/stat")?.1;
    let fields: Vec<&str> = after.split_whitespace().collect();
    let ticks: u64 = fields[11].parse::<u64>()? + fields[12].parse::<u64>()?;
    Ok(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// CPU time of a process's first thread in seconds.
pub fn first_thread_cpu(id: u32) -> Result<f64> {
    let text = fs::read_to_string(format!("/proc/{id}/task/{id}/schedstat"))?;
    Ok(text.split_whitespace().next().context("/proc/PID/schedstat")?.parse::<f64>()? / 1e9)
}

/// CPU time of a process's present threads in seconds. It is more exact than [`cpu`].
pub fn all_threads_cpu(id: u32) -> Result<f64> {
    let mut nanoseconds = 0.0;
    for thread in fs::read_dir(format!("/proc/{id}/task"))? {
        // A thread may end at any moment.
        if let Ok(text) = fs::read_to_string(thread?.path().join("schedstat")) {
            nanoseconds += text.split_whitespace().next().context("/proc/PID/schedstat")?.parse::<f64>()?;
        }
    }
    Ok(nanoseconds / 1e9)
}

/// Resident memory of a process in bytes.
pub fn rss(id: u32) -> Result<u64> {
    let text = fs::read_to_string(format!("/proc/{id}/statm"))?;
    let pages: u64 = text.split_whitespace().nth(1).context("/proc/PID/statm")?.parse()?;
    Ok(pages * rustix::param::page_size() as u64)
}

/// Memory that children of a process (a forked writer) have to themselves, in bytes: what copy-on-write has cost.
pub fn children_private(id: u32) -> u64 {
    let mut total = 0;
    for child in children(id) {
        // A child may end between the two looks.
        let Ok(text) = fs::read_to_string(format!("/proc/{child}/smaps_rollup")) else { continue };
        let lines = text.lines().filter(|l| l.starts_with("Private_"));
        let kib: u64 = lines.filter_map(|l| l.split_whitespace().nth(1)?.parse::<u64>().ok()).sum();
        total += kib * 1024;
    }
    total
}
