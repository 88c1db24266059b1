//! A group named `shop` that has shards or is to get some, with its servers and the tools that lead to it.
//!
//! Machines and shards are numbered from 1. Machine N is 127.0.0.N, and all machines have the same ports.

use super::shop::{Outcome, Running};
use crate::support::ports::free_node_range;
use crate::support::{Folder, Killed, PATIENCE, holds_within, program};
use ::client::uri::Target;
use ::client::{AdminFolder, Endpoint, Failure, Session};
use base::rights::Role;
use base::shard::ShardNumber;
use resp::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Condvar, Mutex};
use std::time::Duration;

const MACHINES_MAX: u16 = 12;
const SHARDS_MAX: u16 = 5;
/// A command takes its steps once for each shard, or for each job of a move.
const COMMAND_LIMIT: Duration = Duration::from_secs(240);

/// Each group has six servers or more. With more groups at once, two cores cannot answer the tools in time.
const GROUPS_AT_ONCE: usize = 2;

static RUNNING_GROUPS: Mutex<usize> = Mutex::new(0);
static GROUP_HAS_ENDED: Condvar = Condvar::new();

/// A group's right to run servers.
struct Turn;

impl Turn {
    /// The groups before this one end within their own tests' deadlines.
    fn wait() -> Self {
        let running = RUNNING_GROUPS.lock().unwrap();
        *GROUP_HAS_ENDED.wait_while(running, |running| *running == GROUPS_AT_ONCE).unwrap() += 1;
        Self
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        *RUNNING_GROUPS.lock().unwrap() -= 1;
        GROUP_HAS_ENDED.notify_one();
    }
}

pub struct Shards {
    /// The processes by machine and shard. They come first, so that they are killed before their folder is removed.
    servers: BTreeMap<(u16, u16), Killed>,
    /// The servers that the supervisor leaves alone.
    stopped: BTreeSet<(u16, u16)>,
    turn: Option<Turn>,
    first_port: u16,
    /// The program of each server and tool that is started.
    pub program: PathBuf,
    /// Further options for each server that is started.
    pub options: Vec<String>,
    /// The folder in which `init` has run.
    pub folder: Folder,
}

impl Shards {
    /// Reserves the ports and the folder.
    pub fn new() -> Self {
        Self {
            servers: BTreeMap::new(),
            stopped: BTreeSet::new(),
            turn: None,
            first_port: free_node_range(10 * SHARDS_MAX),
            program: program().into(),
            options: Vec::new(),
            folder: Folder::new(),
        }
    }

    /// Runs `rekindle init` for so many machines, with flags such as `--shards 3`. No server is started.
    #[track_caller]
    pub fn init(&self, machines: u16, flags: &str) -> Outcome {
        let hosts: Vec<String> = (1..=machines).map(|machine| self.host(machine)).collect();
        self.spawn(&format!("init shop {} {flags}", hosts.join(" "))).finish()
    }

    /// A running group with the default timers.
    #[track_caller]
    pub fn founded(machines: u16, flags: &str) -> Self {
        let mut shop = Self::new();
        shop.init(machines, flags).expect(0, &[]);
        shop.found();
        shop
    }

    /// A running group that is slow to suspect a primary, so that a busy machine causes no failover.
    #[track_caller]
    pub fn steady(machines: u16, flags: &str) -> Self {
        let mut shop = Self::new();
        shop.be_steady();
        shop.init(machines, flags).expect(0, &[]);
        shop.found();
        shop
    }

    /// Makes the servers that start from now on slow to suspect a primary.
    pub fn be_steady(&mut self) {
        self.options = ["--quorum-failover-after", "20000", "--quorum-timeout", "20000"].map(String::from).into();
    }

    /// Starts the servers, and founds the group.
    #[track_caller]
    pub fn found(&mut self) {
        self.start();
        self.run("group found").expect(0, &["Founded shop"]);
    }

    /// The port of a shard's servers.
    pub fn port(&self, shard: u16) -> u16 {
        self.first_port + 10 * (shard - 1)
    }

    /// A machine as the tools take it.
    pub fn host(&self, machine: u16) -> String {
        format!("127.0.0.{machine}:{}", self.first_port)
    }

    /// The path of a file in a machine's folder.
    pub fn file(&self, machine: u16, name: &str) -> String {
        self.folder.file(&format!("shop/127.0.0.{machine}-{}/{name}", self.first_port))
    }

    /// The contents of a file in the admin folder.
    #[track_caller]
    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.file(&format!("shop/admin/{name}"))).unwrap()
    }

    /// The program with `REKINDLE_GROUP`, and with the words of a line as its arguments. `db2` stands for machine 2.
    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.program);
        for word in line.split_whitespace() {
            match word.strip_prefix("db").and_then(|number| number.parse().ok()) {
                Some(machine) => command.arg(self.host(machine)),
                None => command.arg(word),
            };
        }
        command.current_dir(self.folder.path()).env("REKINDLE_GROUP", "shop/admin").stdin(Stdio::null());
        command
    }

    pub fn spawn(&self, line: &str) -> Running {
        Running::start(&mut self.command(line), &self.folder)
    }

    /// Starts the archiver from its own folder.
    pub fn archiver(&self) -> Running {
        Running::start(self.command("archive run").env("REKINDLE_GROUP", "shop/archiver"), &self.folder)
    }

    /// Runs a tool while the servers are [supervised](Self::supervise).
    #[track_caller]
    pub fn run(&mut self, line: &str) -> Outcome {
        let running = self.spawn(line);
        self.finish(running)
    }

    /// Supervises the servers until a tool has ended.
    #[track_caller]
    pub fn finish(&mut self, mut running: Running) -> Outcome {
        holds_within(COMMAND_LIMIT, || {
            self.supervise();
            running.has_ended()
        });
        running.finish()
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

    /// Repeats a tool until it ends with this status and prints each of these texts. Returns what it has printed.
    #[track_caller]
    pub fn run_until(&mut self, line: &str, status: i32, texts: &[&str]) -> String {
        let mut last = Outcome { status: None, printed: String::new() };
        holds_within(PATIENCE, || {
            last = self.run(line);
            last.status == Some(status) && texts.iter().all(|text| last.printed.contains(text))
        });
        last.expect(status, texts).printed
    }

    /// Starts each server that has a file and does not run, unless it was killed.
    pub fn supervise(&mut self) {
        self.servers.retain(|_, server| server.0.try_wait().unwrap().is_none());

        for server in (1..=MACHINES_MAX).flat_map(|machine| (1..=SHARDS_MAX).map(move |shard| (machine, shard))) {
            let file = self.file(server.0, &ShardNumber::new(server.1).unwrap().file());
            if self.servers.contains_key(&server) || self.stopped.contains(&server) || !fs::exists(&file).unwrap() {
                continue;
            }

            let log = fs::OpenOptions::new().create(true).append(true).open(self.log_file(server.0, server.1)).unwrap();
            let mut command = self.command("server");
            command.arg(file).args(&self.options).stdout(log.try_clone().unwrap()).stderr(log);
            self.servers.insert(server, Killed(command.spawn().unwrap()));
        }
    }

    /// Starts all servers that have a file, also the killed ones, and waits until they answer.
    #[track_caller]
    pub fn start(&mut self) {
        self.turn.get_or_insert_with(Turn::wait);
        self.stopped.clear();
        self.supervise();
        for &(machine, shard) in self.servers.keys() {
            assert!(holds_within(PATIENCE, || self.info(machine, shard, "loading") == "0"), "{machine}, {shard}");
        }
    }

    /// Kills a server, as `kill -9` does. It stays down until [`Shards::start`].
    pub fn kill(&mut self, machine: u16, shard: u16) {
        self.servers.remove(&(machine, shard));
        self.stopped.insert((machine, shard));
    }

    /// Kills all servers of a machine.
    pub fn kill_machine(&mut self, machine: u16) {
        for shard in 1..=SHARDS_MAX {
            self.kill(machine, shard);
        }
    }

    /// Stops all servers of a machine without closing their connections, as the loss of its power does.
    pub fn freeze_machine(&self, machine: u16) {
        for (_, server) in self.servers.range((machine, 1)..=(machine, SHARDS_MAX)) {
            crate::support::signals::freeze(server.0.id());
        }
    }

    /// Kills the servers of a further shard on these machines, and deletes their data.
    pub fn lose_shard(&mut self, shard: u16, machines: [u16; 3]) {
        for machine in machines {
            self.kill(machine, shard);
            fs::remove_dir_all(self.file(machine, &format!("data/shard-{shard}"))).unwrap();
        }
    }

    /// Kills all servers of a machine, and deletes their data.
    pub fn lose_disk(&mut self, machine: u16) {
        self.kill_machine(machine);
        fs::remove_dir_all(self.file(machine, "data")).unwrap();
    }

    fn log_file(&self, machine: u16, shard: u16) -> String {
        self.folder.file(&format!("db{machine}-shard{shard}.log"))
    }

    pub fn log(&self, machine: u16, shard: u16) -> String {
        fs::read_to_string(self.log_file(machine, shard)).unwrap_or_default()
    }

    /// How a user of the admin folder reaches a server.
    pub fn endpoint(&self, machine: u16, shard: u16, role: Role) -> Endpoint {
        let admin = AdminFolder::open(self.folder.file("shop/admin")).unwrap();
        let target = Target {
            host: format!("127.0.0.{machine}"),
            port: self.port(shard),
            is_secure: admin.file().has_tls,
            tls: admin.tls().unwrap_or_default(),
            ..Target::default()
        };
        Endpoint { target, login: admin.login(role).ok(), timeout: PATIENCE }
    }

    /// The operator's session with a server.
    pub fn admin(&self, machine: u16, shard: u16) -> Result<Session, Failure> {
        self.endpoint(machine, shard, Role::Admin).open()
    }

    /// A server's reply to the operator, as text.
    #[track_caller]
    pub fn call(&self, machine: u16, shard: u16, line: &str) -> String {
        let words: Vec<&str> = line.split(' ').collect();
        as_text(&self.admin(machine, shard).unwrap().call(&words).unwrap())
    }

    /// A field of a server's `INFO`. Empty if the field is missing or the server does not answer.
    pub fn info(&self, machine: u16, shard: u16, field: &str) -> String {
        let info = self.admin(machine, shard).and_then(|mut session| session.info(&[]));
        info.map(|info| info.get(field).to_owned()).unwrap_or_default()
    }

    /// Waits until a server leads a shard, and returns its machine.
    #[track_caller]
    pub fn primary(&self, shard: u16) -> u16 {
        let mut found = None;
        holds_within(PATIENCE, || {
            let mut running = self.servers.keys().filter(|(_, own)| *own == shard).map(|(machine, _)| *machine);
            found = running.find(|machine| self.info(*machine, shard, "quorum_state") == "leading");
            found.is_some()
        });
        found.expect("no server leads")
    }
}

fn as_text(reply: &Value) -> String {
    match reply {
        Value::Int(number) => number.to_string(),
        Value::Array(elements) => elements.iter().map(as_text).collect::<Vec<_>>().join(" "),
        other => crate::support::client::text(other),
    }
}

impl Drop for Shards {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for &(machine, shard) in self.servers.keys().chain(&self.stopped) {
            let log = self.log(machine, shard);
            if !log.is_empty() {
                eprintln!("--- log of db{machine}, shard {shard} ---\n{log}");
            }
        }
    }
}
