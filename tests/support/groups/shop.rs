//! A group named `shop` that `rekindle init` has written, with its servers and the tools that `REKINDLE_GROUP` leads to it.
//!
//! The machines are numbered from 0. All are on 127.0.0.1, each with three ports of its own.

pub use super::tools::{Outcome, Running, has_timed_out_before_founding};
use crate::support::faulty_disk::FaultyDisk;
use crate::support::waiting::{Ending, SILENCE_LIMIT};
use crate::support::{Client, Folder, Killed, PATIENCE, client, free_range, holds_within, program};
use std::fs;
use std::process::{Command, Stdio};

pub struct Shop {
    /// The processes come first, so that they are killed before their folder is removed.
    servers: Vec<Option<Killed>>,
    ports: Vec<u16>,
    /// Further options for each server that is started.
    pub options: Vec<String>,
    /// Further environment variables for each server that is started.
    pub env: Vec<(&'static str, String)>,
    /// The disks of the first machines, if they can fail.
    pub disks: Vec<FaultyDisk>,
    /// The folder in which `init` has run.
    pub folder: Folder,
}

impl Shop {
    /// Runs `rekindle init` for so many machines, with these flags. No server is started.
    #[track_caller]
    pub fn init(machines: usize, flags: &[&str]) -> Self {
        let mut shop = Self {
            servers: Vec::new(),
            ports: Vec::new(),
            options: Vec::new(),
            env: Vec::new(),
            disks: Vec::new(),
            folder: Folder::new(),
        };
        let hosts: Vec<String> = (0..machines).map(|_| shop.reserve().1).collect();
        Running::start(shop.command(&["init", "shop"]).args(hosts).args(flags), &shop.folder).finish().expect(0, &[]);
        shop
    }

    /// A running group, with all that `init` switches on.
    #[track_caller]
    pub fn founded(machines: usize, flags: &[&str]) -> Self {
        let mut shop = Self::init(machines, flags);
        shop.found();
        shop
    }

    /// A running group that is slow to suspect its primary, so that a busy machine causes no failover.
    #[track_caller]
    pub fn steady(machines: usize, flags: &[&str]) -> Self {
        let mut shop = Self::init(machines, flags);
        shop.options = ["--quorum-failover-after", "20000", "--quorum-timeout", "20000"].map(String::from).into();
        shop.found();
        shop
    }

    /// Starts the servers that are not running, and founds the group.
    #[track_caller]
    pub fn found(&mut self) {
        let stopped: Vec<usize> = (0..self.ports.len()).filter(|machine| self.servers[*machine].is_none()).collect();
        self.start(&stopped);
        self.run(&["group", "found"]).expect(0, &["Founded shop"]);
    }

    /// Reserves the ports of one more machine. Returns its number, and its host as the tools take it.
    pub fn reserve(&mut self) -> (usize, String) {
        self.ports.push(free_range(3));
        self.servers.push(None);
        (self.ports.len() - 1, self.host(self.ports.len() - 1))
    }

    /// A machine's port for servers and operators. The next is for applications, and the third is the admin port.
    pub fn port(&self, machine: usize) -> u16 {
        self.ports[machine]
    }

    /// A machine as the tools take and show it.
    pub fn host(&self, machine: usize) -> String {
        format!("127.0.0.1:{}", self.ports[machine])
    }

    /// The path of a file in a machine's folder.
    pub fn file(&self, machine: usize, name: &str) -> String {
        self.folder.file(&format!("shop/127.0.0.1-{}/{name}", self.ports[machine]))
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

    /// Our program with these arguments and `REKINDLE_GROUP`.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(program());
        command.args(args).current_dir(self.folder.path()).env("REKINDLE_GROUP", "shop/admin").stdin(Stdio::null());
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
        let mut last = Outcome { status: None, printed: String::new() };
        holds_within(PATIENCE, || {
            last = self.run(args);
            last.status == Some(status) && texts.iter().all(|text| last.printed.contains(text))
        });
        last.expect(status, texts).printed
    }

    /// Runs a tool under a supervisor of the servers. Returns the machines whose servers have exited, in that order.
    #[track_caller]
    pub fn run_supervised(&mut self, args: &[&str]) -> (Outcome, Vec<usize>) {
        let (mut running, mut exits) = (self.spawn(args), Vec::new());
        holds_within(SILENCE_LIMIT, || {
            exits.extend(self.supervise());
            running.has_ended()
        });
        (running.finish(), exits)
    }

    /// Starts a machine's server, without waiting for it.
    pub fn launch(&mut self, machine: usize) {
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log_file(machine)).unwrap();
        let mut command = self.command(&["server", &self.file(machine, "rekindle.conf")]);
        command.envs(self.disks.get(machine).map(FaultyDisk::env).unwrap_or_default());
        command.envs(self.env.clone()).args(&self.options).stdout(log.try_clone().unwrap()).stderr(log);
        self.servers[machine] = Some(Killed(command.spawn().unwrap()));
    }

    /// Starts these machines' servers, and waits until they answer.
    #[track_caller]
    pub fn start(&mut self, machines: &[usize]) {
        machines.iter().for_each(|machine| self.launch(*machine));
        for machine in machines {
            assert!(
                holds_within(PATIENCE, || self.info(*machine, "loading") == "0"),
                "machine {machine} does not start"
            );
        }
    }

    /// Starts each server again that has exited by itself, as a supervisor does. Returns their machines.
    pub fn supervise(&mut self) -> Vec<usize> {
        let has_exited =
            |server: &mut Option<Killed>| server.as_mut().is_some_and(|server| server.0.try_wait().unwrap().is_some());
        let exited: Vec<usize> =
            (0..self.servers.len()).filter(|machine| has_exited(&mut self.servers[*machine])).collect();
        exited.iter().for_each(|machine| self.launch(*machine));
        exited
    }

    /// Kills a machine's server, as `kill -9` does.
    pub fn kill(&mut self, machine: usize) {
        self.servers[machine] = None;
    }

    /// Tells a machine's server to stop, as a supervisor does.
    pub fn terminate(&self, machine: usize) {
        let pid = self.servers[machine].as_ref().unwrap().0.id();
        assert!(Command::new("sh").args(["-c", &format!("kill -TERM {pid}")]).status().unwrap().success());
    }

    /// Waits until a machine's server has exited by itself, and returns its exit status.
    #[track_caller]
    pub fn wait_for_exit(&mut self, machine: usize) -> Option<i32> {
        self.servers[machine].take().unwrap().0.wait_for_end().code()
    }

    /// Kills a machine's server, and deletes its data.
    pub fn lose_disk(&mut self, machine: usize) {
        self.kill(machine);
        fs::remove_dir_all(self.file(machine, "data")).unwrap();
    }

    fn log_file(&self, machine: usize) -> String {
        self.folder.file(&format!("{machine}.log"))
    }

    pub fn log(&self, machine: usize) -> String {
        fs::read_to_string(self.log_file(machine)).unwrap_or_default()
    }

    /// Waits until a machine's server has logged this text. Returns the log.
    #[track_caller]
    pub fn expect_log(&self, machine: usize, text: &str) -> String {
        crate::support::logs::expect_log(|| self.log(machine), text)
    }

    /// A connection to a port, logged in as a user whose password the admin folder has.
    pub fn connect(&self, port: u16, user: &str) -> Result<Client, String> {
        let file = self.admin_file("ca.crt");
        let mut client = if fs::exists(&file).unwrap() {
            let authority = tls::Authority { file, folder: String::new() };
            Client::secure(port, &tls::ClientSettings { authority, ..Default::default() })?
        } else {
            Client::tcp(port).map_err(|error| error.to_string())?
        };
        let reply = client.try_call(&["AUTH", user, &self.read(&format!("{user}.password"))]);
        match client::text(&reply.map_err(|error| error.to_string())?) {
            text if text == "OK" => Ok(client),
            error => Err(error),
        }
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

    /// A field of a machine's `INFO`. Empty if the field is missing or the server does not answer.
    pub fn info(&self, machine: usize, field: &str) -> String {
        let reply =
            self.connect(self.port(machine), "admin").ok().and_then(|mut client| client.try_call(&["INFO"]).ok());
        let text = reply.map(|reply| client::text(&reply)).unwrap_or_default();
        text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).unwrap_or_default().to_owned()
    }

    /// Waits until a machine leads the group, and returns its number.
    #[track_caller]
    pub fn primary(&self) -> usize {
        let mut found = None;
        holds_within(PATIENCE, || {
            let mut running = (0..self.ports.len()).filter(|machine| self.servers[*machine].is_some());
            found = running.find(|machine| self.info(*machine, "quorum_state") == "leading");
            found.is_some()
        });
        found.expect("no machine leads")
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (0..self.ports.len())
                .for_each(|machine| eprintln!("--- log of {} ---\n{}", self.host(machine), self.log(machine)));
        }
    }
}
