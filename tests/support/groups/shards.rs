//! A group from `rekindle init` that has shards or is to get some.
//!
//! Machines and shards are numbered from 1, and tests name a server by `(machine, shard)`. Machine N is 127.0.0.N, and
//! all machines have the same ports.

use super::deployment::{Deployment, Layout, Place};
use super::tools::{Outcome, Running};
use crate::support::{PATIENCE, client, free_node_range};
use ::client::uri::Target;
use ::client::{AdminFolder, Endpoint, Failure, Session};
use base::rights::Role;
use resp::Value;
use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::process::Command;

const MACHINES_MAX: u16 = 12;
const SHARDS_MAX: u16 = 5;

pub type Shards = Deployment<ManyHosts>;

pub struct ManyHosts {
    first_port: u16,
}

impl Layout for ManyHosts {
    type Server = (u16, u16);

    const STARTS_NEW_SERVERS: bool = true;

    fn servers(&self) -> Vec<(u16, u16)> {
        (1..=MACHINES_MAX).flat_map(|machine| (1..=SHARDS_MAX).map(move |shard| (machine, shard))).collect()
    }

    fn place(&self, (machine, shard): (u16, u16)) -> Place {
        let host = Ipv4Addr::new(127, 0, 0, machine as u8);
        Place { disk: usize::from(machine - 1), machine: SocketAddrV4::new(host, self.first_port), shard }
    }
}

impl Shards {
    /// Reserves the ports and the folder.
    pub fn new() -> Self {
        Self::with_layout(ManyHosts { first_port: free_node_range(10 * SHARDS_MAX) })
    }

    /// Runs `rekindle init` for so many machines, with flags such as `--shards 3`. No server is started.
    #[track_caller]
    pub fn init(&self, machines: u16, flags: &str) -> Outcome {
        let hosts: Vec<String> = (1..=machines).map(|machine| self.host(machine)).collect();
        self.spawn(&format!("init shop {} {flags}", hosts.join(" "))).finish()
    }

    /// A running group with patient timers.
    #[track_caller]
    pub fn founded(machines: u16, flags: &str) -> Self {
        let mut shop = Self::new();
        shop.init(machines, flags).expect(0, &[]);
        shop.found();
        shop
    }

    /// A running group that has had the [default timers](Self::use_default_timers) from its start.
    #[track_caller]
    pub fn with_default_timers(machines: u16, flags: &str) -> Self {
        let mut shop = Self::new();
        shop.use_default_timers();
        shop.init(machines, flags).expect(0, &[]);
        shop.found();
        shop
    }

    /// The port of a shard's servers.
    pub fn port(&self, shard: u16) -> u16 {
        self.layout.place((1, shard)).address().port()
    }

    /// A machine as the tools take it.
    pub fn host(&self, machine: u16) -> String {
        self.layout.place((machine, 1)).machine.to_string()
    }

    /// The path of a file in a machine's folder.
    pub fn file(&self, machine: u16, name: &str) -> String {
        self.file_beside((machine, 1), name)
    }

    /// The program with `REKINDLE_GROUP`, and with the words of a line as its arguments. `db2` stands for machine 2.
    pub fn command(&self, line: &str) -> Command {
        let mut command = self.tool();
        for word in line.split_whitespace() {
            match word.strip_prefix("db").and_then(|number| number.parse().ok()) {
                Some(machine) => command.arg(self.host(machine)),
                None => command.arg(word),
            };
        }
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

    /// Repeats a tool until it ends with this status and prints each of these texts. Returns what it has printed.
    #[track_caller]
    pub fn run_until(&mut self, line: &str, status: i32, texts: &[&str]) -> String {
        Outcome::await_one(status, texts, || self.run(line))
    }

    /// Kills all servers of a machine.
    pub fn kill_machine(&mut self, machine: u16) {
        for shard in 1..=SHARDS_MAX {
            self.kill((machine, shard));
        }
    }

    /// Freezes all servers of a machine.
    pub fn freeze_machine(&self, machine: u16) {
        for server in self.running().into_iter().filter(|(own, _)| *own == machine) {
            self.freeze(server);
        }
    }

    /// Kills the servers of a further shard on these machines, and deletes their data.
    pub fn lose_shard(&mut self, shard: u16, machines: [u16; 3]) {
        for machine in machines {
            self.kill((machine, shard));
            fs::remove_dir_all(self.file(machine, &format!("data/shard-{shard}"))).unwrap();
        }
    }

    /// Kills all servers of a machine, and deletes their data.
    pub fn lose_disk(&mut self, machine: u16) {
        self.kill_machine(machine);
        fs::remove_dir_all(self.file(machine, "data")).unwrap();
    }

    /// The operator's session with a server, as the tools open it.
    pub fn admin(&self, machine: u16, shard: u16) -> Result<Session, Failure> {
        let admin = AdminFolder::open(self.folder.file("shop/admin")).unwrap();
        let target = Target {
            host: format!("127.0.0.{machine}"),
            port: self.port(shard),
            is_secure: admin.file().has_tls,
            tls: admin.tls().unwrap_or_default(),
            ..Target::default()
        };
        Endpoint { target, login: admin.login(Role::Admin).ok(), timeout: PATIENCE }.open()
    }

    /// A connection of an application to one server.
    pub fn application(&self, machine: u16, shard: u16) -> std::io::Result<crate::support::Client> {
        self.log_in(self.layout.place((machine, shard)).address(), "app")
    }

    /// A server's reply to the operator, as text.
    #[track_caller]
    pub fn call(&self, machine: u16, shard: u16, line: &str) -> String {
        let words: Vec<&str> = line.split(' ').collect();
        as_text(&self.ask((machine, shard), &words).expect("the server answers"))
    }

    /// Waits until a server leads a shard, and returns its machine.
    #[track_caller]
    pub fn primary(&self, shard: u16) -> u16 {
        self.leader(shard).0
    }
}

fn as_text(reply: &Value) -> String {
    match reply {
        Value::Int(number) => number.to_string(),
        Value::Array(elements) => elements.iter().map(as_text).collect::<Vec<_>>().join(" "),
        other => client::text(other),
    }
}
