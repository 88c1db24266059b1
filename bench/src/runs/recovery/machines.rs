//! The three servers of a group, which can be killed and started one by one, and what they say of themselves.

use super::disk;
use crate::runs::init::{Client, Folders, MACHINES};
use crate::server::{Helper, Product};
use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The time between two looks at a group.
pub const POLL: Duration = Duration::from_millis(50);
const WAIT_LIMIT: Duration = Duration::from_secs(400);
const ANSWER_LIMIT: Duration = Duration::from_secs(60);
/// How much of each log an error shows.
const LOG_LINES: usize = 25;

/// A reply to `INFO`.
pub struct Info(String);

impl Info {
    /// Empty if the field is missing.
    pub fn get(&self, field: &str) -> &str {
        self.0.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).unwrap_or("")
    }

    /// 0 if the field is missing or negative.
    pub fn number(&self, field: &str) -> u64 {
        self.get(field).parse().unwrap_or(0)
    }

    pub fn leads(&self) -> bool {
        self.get("quorum_state") == "leading"
    }

    /// Whether this is a primary that counts on all voters, and could be replaced.
    fn leads_whole_group(&self) -> bool {
        self.leads()
            && self.number("quorum_voters") == MACHINES as u64
            && self.number("quorum_voters_up") == MACHINES as u64
            && self.get("quorum_settled") == "1"
            && self.get("quorum_survives_primary_loss") == "1"
    }

    /// Whether this is a voter whose disk has the primary's history up to `offset`.
    fn has_stored(&self, primary: &Info, offset: u64) -> bool {
        (self.leads() || self.get("master_link_status") == "up")
            && self.get("master_replid") == primary.get("master_replid")
            && self.get("loading") == "0"
            && self.get("quorum_is_voter") == "1"
            && self.number("aof_fsynced_offset") >= offset
    }
}

pub struct Machines {
    product: Product,
    // Fields are dropped in order: the processes end before their folders go.
    servers: [Option<Helper>; MACHINES],
    /// The connections stay open, since a handshake for each look would take CPU time from the recovery.
    clients: [Option<Client>; MACHINES],
    pub folders: Arc<Folders>,
    peak_bytes: u64,
    /// The counters of each process, by their field and its run ID, because a restart resets them.
    counts: HashMap<&'static str, HashMap<String, u64>>,
}

impl Machines {
    /// Sets a group up with the product's own `init`, and founds it.
    pub fn found(product: &Product) -> Result<Machines> {
        let mut machines = Machines {
            product: product.clone(),
            servers: Default::default(),
            clients: Default::default(),
            folders: Arc::new(Folders::write(product)?),
            peak_bytes: 0,
            counts: HashMap::new(),
        };

        for machine in 0..MACHINES {
            machines.start(machine)?;
        }
        machines.wait("the start", |machines| machines.infos().map(|_| true))?;

        machines.folders.found(product)?;
        Ok(machines)
    }

    /// Starts a server, without waiting for it.
    pub fn start(&mut self, machine: usize) -> Result<()> {
        let file = self.folders.of_machine(machine, "rekindle.conf");
        self.servers[machine] = Some(Helper::start(&self.product.path, &["server", &file])?);
        Ok(())
    }

    /// Ends a server as `kill -9` does.
    pub fn kill(&mut self, machine: usize) {
        self.servers[machine] = None;
        self.clients[machine] = None;
    }

    /// The id of a server's process.
    pub fn id(&self, machine: usize) -> Result<u32> {
        Ok(self.servers[machine].as_ref().context("the server was killed")?.id())
    }

    pub fn signal(&self, machines: &[usize], signal: Signal) -> Result<()> {
        for &machine in machines {
            kill_process(Pid::from_raw(self.id(machine)? as i32).context("it runs")?, signal)?;
        }
        Ok(())
    }

    /// A new connection of the operator to a server's own port.
    pub fn connect(&self, machine: usize) -> Result<Client> {
        self.folders.client_as("admin", self.folders.ports[machine], ANSWER_LIMIT)
    }

    /// Sends a command that may be repeated.
    pub fn ask(&mut self, machine: usize, words: &str) -> Result<String> {
        if let Some(client) = &mut self.clients[machine]
            && let Ok(answer) = client.ask(words)
        {
            return Ok(answer);
        }

        // A primary that steps down closes its connections.
        let client = self.connect(machine)?;
        self.clients[machine].insert(client).ask(words)
    }

    pub fn info(&mut self, machine: usize) -> Result<Info> {
        self.ask(machine, "INFO server persistence stats replication keyspace").map(Info)
    }

    fn infos(&mut self) -> Result<Vec<Info>> {
        (0..MACHINES).map(|machine| self.info(machine)).collect()
    }

    pub fn option(&mut self, machine: usize, option: &str) -> Result<String> {
        let answer = self.ask(machine, &format!("CONFIG GET {option}"))?;
        Ok(answer.lines().nth(1).with_context(|| format!("no option {option}"))?.to_owned())
    }

    /// Sets an option on all servers. The primary comes first, since only it may set one that the group shares.
    pub fn set_option(&mut self, option: &str, value: &str) -> Result<()> {
        let command = format!("CONFIG SET {option} {value}");
        let primary = self.await_whole()?;
        self.ask(primary, &command)?;

        self.await_whole()?;
        for machine in 0..MACHINES {
            if self.option(machine, option)? != value {
                self.ask(machine, &command)?;
            }
        }
        Ok(())
    }

    /// Waits for a condition, and measures the folders meanwhile. An error, as of a server that starts, means "not yet".
    pub fn wait(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> Result<bool>) -> Result<()> {
        let began = Instant::now();
        loop {
            self.measure_folders();
            let outcome = holds(self);
            if matches!(outcome, Ok(true)) {
                return Ok(());
            }

            for server in self.servers.iter_mut().flatten() {
                ensure!(server.is_running()?, "a server has exited during the wait for {what}");
            }
            if began.elapsed() > WAIT_LIMIT {
                let cause = outcome.err().map_or(String::new(), |error| format!(": {error:#}"));
                bail!("waited {} s for {what}{cause}", WAIT_LIMIT.as_secs());
            }
            std::thread::sleep(POLL);
        }
    }

    /// Waits until the group survives the loss of any server, and all have stored the writes so far. Returns the primary.
    pub fn await_whole(&mut self) -> Result<usize> {
        let mut primary = 0;
        // The writes continue, so the goal is where each history stood when it was first seen.
        let mut goals = HashMap::new();

        self.wait("three voters that have stored the data", |machines| {
            let infos = machines.infos()?;
            primary = infos.iter().position(Info::leads_whole_group).context("no primary counts on all voters")?;

            let leader = &infos[primary];
            let history = leader.get("master_replid").to_owned();
            let goal = *goals.entry(history).or_insert(leader.number("master_repl_offset"));
            Ok(infos.iter().all(|info| info.has_stored(leader, goal)))
        })?;
        Ok(primary)
    }

    /// Rewrites the append-only files of these servers at once, and waits for the end.
    pub fn rewrite(&mut self, chosen: &[usize]) -> Result<()> {
        self.await_rewrites(chosen)?;
        for &machine in chosen {
            self.ask(machine, "BGREWRITEAOF")?;
        }
        self.await_rewrites(chosen)
    }

    fn await_rewrites(&mut self, chosen: &[usize]) -> Result<()> {
        for &machine in chosen {
            self.wait("a rewrite", |machines| {
                let info = machines.info(machine)?;
                Ok(info.get("aof_rewrite_in_progress") == "0" && info.get("aof_rewrite_scheduled") == "0")
            })?;
            ensure!(self.info(machine)?.get("aof_last_bgrewrite_status") == "ok", "a rewrite has failed");
        }
        Ok(())
    }

    /// The sum of a counter of `INFO` over all processes that the group has had.
    pub fn count(&mut self, field: &'static str) -> Result<u64> {
        let infos = self.infos()?;
        let counts = self.counts.entry(field).or_default();
        for info in infos {
            counts.insert(info.get("run_id").to_owned(), info.get(field).parse()?);
        }
        Ok(counts.values().sum())
    }

    pub fn measure_folders(&mut self) {
        for machine in 0..MACHINES {
            if let Ok(id) = self.id(machine) {
                self.peak_bytes = self.peak_bytes.max(disk::used_bytes(&self.folders.data_of(machine), id));
            }
        }
    }

    /// The most room that one server's files have taken since [`Machines::reset_peak`].
    pub fn peak_bytes(&self) -> u64 {
        self.peak_bytes
    }

    pub fn reset_peak(&mut self) {
        self.peak_bytes = 0;
    }

    /// The context of an error, since the logs are removed with the servers.
    pub fn ends_of_logs(&self) -> String {
        let mut text = String::new();
        for (machine, server) in self.servers.iter().enumerate() {
            let log = server.as_ref().map(Helper::log).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let end = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
            text += &format!("the log of machine {machine} ends with\n{end}\n");
        }
        text + &self.product.name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_back_only_as_a_voter_with_the_primary_s_history_on_its_disk() {
        let back = "master_link_status:up master_replid:new loading:0 quorum_is_voter:1 aof_fsynced_offset:100";
        let primary = Info("master_replid:new".to_owned());

        for (change, is_back) in [
            ("", true),
            ("master_link_status:down", false),
            ("quorum_state:leading master_replid:old", false),
            ("loading:1", false),
            ("quorum_is_voter:0", false),
            ("aof_fsynced_offset:99", false),
            ("aof_fsynced_offset:-1", false),
        ] {
            let info = Info(format!("{change} {back}").replace(' ', "\r\n"));
            assert_eq!(info.has_stored(&primary, 100), is_back, "{change}");
        }
    }
}
