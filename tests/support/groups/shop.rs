//! A group from `rekindle init` without shards.
//!
//! The machines are numbered from 0, and tests name a server by its machine. All are on 127.0.0.1, each with three
//! ports of its own.

use super::deployment::{Deployment, Layout, Place};
pub use super::tools::{Outcome, Running};
use crate::support::{Client, free_range, program};
use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::process::Command;

pub type Shop = Deployment<OneHost>;

/// The first port of each machine.
pub struct OneHost(Vec<u16>);

impl Layout for OneHost {
    type Server = usize;

    const STARTS_NEW_SERVERS: bool = false;

    fn servers(&self) -> Vec<usize> {
        (0..self.0.len()).collect()
    }

    fn place(&self, machine: usize) -> Place {
        Place { disk: machine, machine: SocketAddrV4::new(Ipv4Addr::LOCALHOST, self.0[machine]), shard: 1 }
    }
}

impl Shop {
    /// Runs `rekindle init` for so many machines, with these flags. No server is started.
    #[track_caller]
    pub fn init(machines: usize, flags: &[&str]) -> Self {
        Self::init_with(program(), machines, flags)
    }

    /// Like [`Self::init`], with this program for the servers and the tools.
    #[track_caller]
    pub fn init_with(program: &str, machines: usize, flags: &[&str]) -> Self {
        let mut shop = Self::with_layout(OneHost(Vec::new()));
        shop.program = program.into();
        let hosts: Vec<String> = (0..machines).map(|_| shop.reserve().1).collect();
        Running::start(shop.command(&["init", "shop"]).args(hosts).args(flags), &shop.folder).finish().expect(0, &[]);
        shop
    }

    /// A running group with patient timers, and with all else that `init` switches on.
    #[track_caller]
    pub fn founded(machines: usize, flags: &[&str]) -> Self {
        let mut shop = Self::init(machines, flags);
        shop.found();
        shop
    }

    /// A running group that has had the [default timers](Self::use_default_timers) from its start.
    #[track_caller]
    pub fn with_default_timers(machines: usize, flags: &[&str]) -> Self {
        let mut shop = Self::init(machines, flags);
        shop.use_default_timers();
        shop.found();
        shop
    }

    /// Reserves the ports of one more machine. Returns its number, and its host as the tools take it.
    pub fn reserve(&mut self) -> (usize, String) {
        let machine = self.layout.0.len();
        self.layout.0.push(free_range(3));
        (machine, self.host(machine))
    }

    /// A machine's port for servers and operators. The next is for applications, and the third is the admin port.
    pub fn port(&self, machine: usize) -> u16 {
        self.layout.0[machine]
    }

    /// A machine as the tools take and show it.
    pub fn host(&self, machine: usize) -> String {
        self.layout.place(machine).machine.to_string()
    }

    /// The path of a file in a machine's folder.
    pub fn file(&self, machine: usize, name: &str) -> String {
        self.file_beside(machine, name)
    }

    /// Our program with these arguments and `REKINDLE_GROUP`.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = self.tool();
        command.args(args);
        command
    }

    pub fn spawn(&self, args: &[&str]) -> Running {
        Running::start(&mut self.command(args), &self.folder)
    }

    #[track_caller]
    pub fn run(&self, args: &[&str]) -> Outcome {
        self.spawn(args).finish()
    }

    /// Repeats a tool until it ends with this status and prints each of these texts. Returns what it has printed.
    #[track_caller]
    pub fn run_until(&self, args: &[&str], status: i32, texts: &[&str]) -> String {
        Outcome::await_one(status, texts, || self.run(args))
    }

    /// Runs a tool under a supervisor of the servers. Returns the machines whose servers have exited, in that order.
    #[track_caller]
    pub fn run_supervised(&mut self, args: &[&str]) -> (Outcome, Vec<usize>) {
        let running = self.spawn(args);
        self.supervise_until_end(running)
    }

    /// Kills a machine's server, and deletes its data.
    pub fn lose_disk(&mut self, machine: usize) {
        self.kill(machine);
        fs::remove_dir_all(self.file(machine, "data")).unwrap();
    }

    /// A connection to a port, logged in as a user whose password the admin folder has.
    pub fn connect(&self, port: u16, user: &str) -> std::io::Result<Client> {
        self.log_in(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port), user)
    }

    /// The operator's connection to a machine.
    #[track_caller]
    pub fn admin(&self, machine: usize) -> Client {
        self.connect(self.port(machine), "admin").unwrap()
    }

    /// An application's connection through a machine.
    #[track_caller]
    pub fn app(&self, machine: usize) -> Client {
        self.connect(self.port(machine) + 1, "app").unwrap()
    }

    /// Waits until a machine leads the group, and returns its number.
    #[track_caller]
    pub fn primary(&self) -> usize {
        self.leader(1)
    }
}
