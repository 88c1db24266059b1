//! A group named `shop` that `rekindle init` has written: its servers, their supervisor, and the tools that
//! `REKINDLE_GROUP` leads to it. A plain group is a group with one shard.
//!
//! A [`Layout`] says where the servers are, and how tests name them. `shop.rs` and `shards.rs` have the two layouts.

use super::tools::{Outcome, Running};
use crate::support::client::text;
use crate::support::faulty_disk::FaultyDisk;
use crate::support::waiting::{Ending, SILENCE_LIMIT};
use crate::support::{Client, Folder, Killed, PATIENCE, admission, holds_within, logs, program, signals, wait_until};
use base::shard::ShardNumber;
use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddrV4, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

/// The options with which a busy machine causes no failover, and no timeout of a commit.
pub const PATIENT_TIMERS: &str = "--quorum-failover-after 20000 --quorum-timeout 20000";

/// The `quorum-failover-after` that `rekindle init` writes.
pub const INIT_FAILOVER_AFTER_MS: u64 = 700;

/// A command takes its steps once for each shard, or for each job of a move.
const COMMAND_LIMIT: Duration = Duration::from_secs(240);

/// Where a server is.
pub struct Place {
    /// The index of its machine in [`Deployment::disks`].
    pub disk: usize,
    /// Its machine as the tools take it, which is with the port of shard 1.
    pub machine: SocketAddrV4,
    pub shard: u16,
}

impl Place {
    /// The address for other servers and for operators.
    pub fn address(&self) -> SocketAddrV4 {
        SocketAddrV4::new(*self.machine.ip(), self.machine.port() + 10 * (self.shard - 1))
    }
}

pub trait Layout {
    /// How tests name a server.
    type Server: Copy + Ord;

    /// Whether the supervisor starts a server as soon as a tool has written its file. Otherwise the test does.
    const STARTS_NEW_SERVERS: bool;

    /// All servers that tests can name, also those that have no file.
    fn servers(&self) -> Vec<Self::Server>;

    fn place(&self, server: Self::Server) -> Place;
}

pub struct Deployment<L: Layout> {
    /// The processes, and `None` for a server that the test has stopped. They come first, so that they are killed
    /// before their folder is removed.
    processes: BTreeMap<L::Server, Option<Killed>>,
    timers: &'static str,
    pub(super) layout: L,
    /// The program of each server and tool that is started.
    pub program: PathBuf,
    /// Further options for each server that is started.
    pub options: Vec<String>,
    /// Further environment variables for each server that is started.
    pub env: Vec<(&'static str, String)>,
    /// The disks of the first machines, if they can fail.
    pub disks: Vec<FaultyDisk>,
    /// The folder in which `init` has run.
    pub folder: Folder,
}

impl<L: Layout> Deployment<L> {
    pub(super) fn with_layout(layout: L) -> Self {
        Self {
            processes: BTreeMap::new(),
            timers: PATIENT_TIMERS,
            layout,
            program: program().into(),
            options: Vec::new(),
            env: Vec::new(),
            disks: Vec::new(),
            folder: Folder::new(),
        }
    }

    /// Gives the running servers, and those that start later, the timers of `rekindle init`. The voters then replace
    /// a primary that is silent for less than a second, so a busy machine can cause a failover.
    #[track_caller]
    pub fn use_default_timers(&mut self) {
        self.timers = "";

        let after_ms = INIT_FAILOVER_AFTER_MS.to_string();
        let request = ["CONFIG", "SET", "quorum-failover-after", &after_ms, "quorum-timeout", "5000"];
        for server in self.running() {
            wait_until(PATIENCE, || self.ask(server, &request).is_some_and(|reply| text(&reply) == "OK"));
        }
    }

    /// Starts the servers that are not running, and founds the group.
    #[track_caller]
    pub fn found(&mut self) {
        self.start_all();
        let founding = Running::start(self.tool().args(["group", "found"]), &self.folder);
        self.finish(founding).expect(0, &["Founded shop"]);
    }

    // Files.

    /// The path of a file in the folder of a server's machine.
    pub(super) fn file_beside(&self, server: L::Server, name: &str) -> String {
        let machine = self.layout.place(server).machine;
        self.folder.file(&format!("shop/{}-{}/{name}", machine.ip(), machine.port()))
    }

    fn configuration(&self, server: L::Server) -> String {
        let shard = ShardNumber::new(self.layout.place(server).shard).unwrap();
        self.file_beside(server, &shard.file())
    }

    /// The servers that have a configuration file.
    fn configured(&self) -> Vec<L::Server> {
        let mut servers = self.layout.servers();
        servers.retain(|server| fs::exists(self.configuration(*server)).unwrap());
        servers
    }

    /// The path of a file in the admin folder.
    pub fn admin_file(&self, name: &str) -> String {
        self.folder.file(&format!("shop/admin/{name}"))
    }

    /// The contents of a file in the admin folder, without the last line end.
    #[track_caller]
    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.admin_file(name)).unwrap().trim_end().to_owned()
    }

    fn log_file(&self, server: L::Server) -> String {
        self.folder.file(&format!("{}.log", self.layout.place(server).address()))
    }

    pub fn log(&self, server: L::Server) -> String {
        fs::read_to_string(self.log_file(server)).unwrap_or_default()
    }

    /// Waits until a server has logged this text. Returns the log.
    #[track_caller]
    pub fn expect_log(&self, server: L::Server, text: &str) -> String {
        logs::expect_log(|| self.log(server), text)
    }

    // Tools.

    /// The program with `REKINDLE_GROUP`, and without arguments.
    pub(super) fn tool(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.current_dir(self.folder.path()).env("REKINDLE_GROUP", "shop/admin").stdin(Stdio::null());
        command
    }

    /// Supervises the servers until a tool has ended. Also returns the servers that have exited, in that order.
    #[track_caller]
    pub(super) fn supervise_until_end(&mut self, mut running: Running) -> (Outcome, Vec<L::Server>) {
        let mut exits = Vec::new();
        holds_within(COMMAND_LIMIT, || {
            exits.extend(self.supervise());
            running.has_ended()
        });
        (running.finish(), exits)
    }

    /// Supervises the servers until a tool has ended.
    #[track_caller]
    pub fn finish(&mut self, running: Running) -> Outcome {
        self.supervise_until_end(running).0
    }

    /// Supervises the servers until a tool has printed a text. Returns `false` if the tool has ended without it.
    #[track_caller]
    pub fn await_output(&mut self, running: &mut Running, text: &str) -> bool {
        let has_come = holds_within(COMMAND_LIMIT, || {
            self.supervise();
            running.has_ended() || running.printed().contains(text)
        });
        assert!(has_come, "no '{text}' in:\n{}", running.printed());
        running.printed().contains(text)
    }

    // Processes.

    /// The servers that have been started and not stopped.
    pub fn running(&self) -> Vec<L::Server> {
        self.processes.iter().filter(|(_, process)| process.is_some()).map(|(server, _)| *server).collect()
    }

    /// Starts a server, without waiting for it.
    pub fn launch(&mut self, server: L::Server) {
        admission::admit(self.configured().len().max(1));

        let log = fs::OpenOptions::new().create(true).append(true).open(self.log_file(server)).unwrap();
        let disk = self.disks.get(self.layout.place(server).disk);
        let mut command = self.tool();
        command.arg("server").arg(self.configuration(server)).args(self.timers.split_whitespace()).args(&self.options);
        command.envs(disk.map(FaultyDisk::env).unwrap_or_default()).envs(self.env.clone());
        command.stdout(log.try_clone().unwrap()).stderr(log);
        self.processes.insert(server, Some(Killed(command.spawn().unwrap())));
    }

    /// Starts these servers, and waits until they answer.
    #[track_caller]
    pub fn start(&mut self, servers: &[L::Server]) {
        for server in servers {
            self.launch(*server);
        }
        self.wait_for_starts(servers);
    }

    /// Starts each server that has a file and does not run, also a killed one. Waits until all servers answer.
    #[track_caller]
    pub fn start_all(&mut self) {
        self.processes.retain(|_, process| process.is_some());
        self.supervise();
        self.launch_new_servers();
        self.wait_for_starts(&self.running());
    }

    #[track_caller]
    fn wait_for_starts(&self, servers: &[L::Server]) {
        for &server in servers {
            let answers = holds_within(PATIENCE, || self.info(server, "loading") == "0");
            assert!(answers, "the server at {} does not start", self.layout.place(server).address());
        }
    }

    fn launch_new_servers(&mut self) {
        for server in self.configured() {
            if !self.processes.contains_key(&server) {
                self.launch(server);
            }
        }
    }

    /// Starts each server again that has exited by itself and still has its file. Returns those that have exited.
    pub fn supervise(&mut self) -> Vec<L::Server> {
        let mut exited = Vec::new();
        for (server, process) in &mut self.processes {
            if process.as_mut().is_some_and(|process| process.0.try_wait().unwrap().is_some()) {
                exited.push(*server);
            }
        }

        for &server in &exited {
            self.processes.remove(&server);
            if fs::exists(self.configuration(server)).unwrap() {
                self.launch(server);
            }
        }
        if L::STARTS_NEW_SERVERS {
            self.launch_new_servers();
        }
        exited
    }

    /// Kills a server, as `kill -9` does. The supervisor leaves it alone until the test starts it again.
    pub fn kill(&mut self, server: L::Server) {
        self.processes.insert(server, None);
    }

    #[track_caller]
    fn pid(&self, server: L::Server) -> u32 {
        self.processes[&server].as_ref().expect("the server runs").0.id()
    }

    /// Tells a server to stop, as a supervisor does.
    #[track_caller]
    pub fn terminate(&self, server: L::Server) {
        signals::send(self.pid(server), "TERM");
    }

    /// Stops a server without closing its connections, as the loss of its power does.
    #[track_caller]
    pub fn freeze(&self, server: L::Server) {
        signals::freeze(self.pid(server));
    }

    /// Waits until a server has exited by itself, and returns its exit status.
    #[track_caller]
    pub fn wait_for_exit(&mut self, server: L::Server) -> Option<i32> {
        let process = self.processes.insert(server, None).flatten();
        process.expect("the server runs").0.wait_for_end().code()
    }

    // Connections.

    /// A connection that is logged in as a user whose password the admin folder has.
    pub(super) fn log_in(&self, address: SocketAddrV4, user: &str) -> std::io::Result<Client> {
        let socket = TcpStream::connect(address)?;
        let file = self.admin_file("ca.crt");
        let client = if fs::exists(&file).unwrap() {
            let authority = tls::Authority { file, folder: String::new() };
            Client::secure_over(socket, &tls::ClientSettings { authority, ..Default::default() }, SILENCE_LIMIT)?
        } else {
            Client::over(socket)
        };

        client.logged_in(user, &self.read(&format!("{user}.password")))
    }

    /// A server's reply to the operator, if it gives one.
    pub fn ask(&self, server: L::Server, words: &[&str]) -> Option<resp::Value> {
        self.log_in(self.layout.place(server).address(), "admin").ok()?.try_call(words).ok()
    }

    /// A field of a server's `INFO`. Empty if the field is missing or the server does not answer.
    pub fn info(&self, server: L::Server, field: &str) -> String {
        let info = self.ask(server, &["INFO"]).map(|reply| text(&reply)).unwrap_or_default();
        info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).unwrap_or_default().to_owned()
    }

    /// Waits until a server leads a shard, and returns it.
    #[track_caller]
    pub(super) fn leader(&self, shard: u16) -> L::Server {
        let mut voters = self.running();
        voters.retain(|server| self.layout.place(*server).shard == shard);

        let mut found = None;
        holds_within(PATIENCE, || {
            found = voters.iter().copied().find(|server| self.info(*server, "quorum_state") == "leading");
            found.is_some()
        });
        found.expect("no server leads")
    }
}

impl<L: Layout> Drop for Deployment<L> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for server in self.layout.servers() {
            let log = self.log(server);
            if !log.is_empty() {
                eprintln!("--- log of {} ---\n{log}", self.layout.place(server).address());
            }
        }
    }
}
