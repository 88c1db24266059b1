//! Three servers whose primary changes again and again, for what stands between them and their clients.

use crate::support::client::text;
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::{PATIENCE, Product, Server, free_port, holds_within, wait_until};

/// Who replaces the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    Sentinels,
    Quorum,
}

/// How the primary goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Handover,
    Kill,
}

pub struct Group {
    pub servers: Vec<Server>,
    /// For each server, the port that the caller has asked for.
    pub extra_ports: [u16; 3],
    pub primary: usize,
    options: Vec<Vec<String>>,
    sentinels: Vec<Sentinel>,
    handovers: usize,
}

/// `INFO`, on a new connection: a change of role may close any.
fn info(server: &Server) -> String {
    server.client().try_call(&["INFO", "replication"]).map(|reply| text(&reply)).unwrap_or_default()
}

impl Group {
    /// `options` ends with the name of an option, for which each server gets a port. A group that is only to hand over is slow to
    /// suspect its primary, so that a busy machine causes no failover.
    pub fn start(layout: Layout, change: Change, options: &str) -> Self {
        let patience_ms = if change == Change::Kill { 1000 } else { 20_000 };
        let quorum =
            format!("--quorum-voters 3 --quorum-failover-after {patience_ms} --quorum-timeout 20000 --appendonly yes");
        let quorum = if layout == Layout::Quorum { &quorum } else { "" };
        let extra_ports = [(); 3].map(|()| free_port());
        let words = |port| format!("{quorum} {options} {port}").split_whitespace().map(str::to_owned).collect();
        let (servers, options) =
            ((0..3).map(|_| Server::prepare(Product::Ours, &[])).collect(), extra_ports.map(words).into());
        let mut group = Self { servers, extra_ports, primary: 0, options, sentinels: Vec::new(), handovers: 0 };
        (0..3).for_each(|number| group.launch(number));
        group.settle();
        if layout == Layout::Sentinels {
            let lines = format!(
                "sentinel monitor {NAME} 127.0.0.1 {} 2\nsentinel down-after-milliseconds {NAME} {patience_ms}\n\
                 sentinel failover-timeout {NAME} {}\n",
                group.servers[0].port,
                3 * patience_ms
            );
            group.sentinels = (0..3).map(|_| Sentinel::start(Product::Ours, &lines)).collect();
            group.sentinels.iter().for_each(Sentinel::hurry);
            group.settle();
        }
        group
    }

    fn launch(&mut self, number: usize) {
        let port = self.servers[self.primary].port.to_string();
        let mut options: Vec<&str> = self.options[number].iter().map(String::as_str).collect();
        if number != self.primary {
            options.extend(["--replicaof", "127.0.0.1", &port]);
        }
        self.servers[number].restart_with(&options);
    }

    /// Starts the server that was killed, if any, and waits until the group could bear the next change.
    #[track_caller]
    pub fn settle(&mut self) {
        if let Some(number) = self.servers.iter().position(|server| !server.launched()) {
            self.launch(number);
        }
        let port = self.servers[self.primary].port;
        let is_settled = |server: &Server| {
            let info = info(server);
            let has = |line: &str| info.lines().any(|found| found == line);
            let (in_role, votes) = if server.port == port {
                (info.matches("state=online").count() == 2, has("quorum_voters_up:3") && has("quorum_state:leading"))
            } else {
                (has(&format!("master_port:{port}")) && has("master_link_status:up"), has("quorum_is_voter:1"))
            };
            in_role && (votes || has("quorum_state:off"))
        };
        wait_until(PATIENCE, || self.servers.iter().all(is_settled));
        for sentinel in &self.sentinels {
            wait_until(PATIENCE, || sentinel.primary_port() == port && sentinel.primary("flags") == "master");
            sentinel.wait_to_know(2, 2);
        }
    }

    /// Waits until another server is the primary. Sentinels hand over by each of their two ways in turn.
    #[track_caller]
    pub fn change_primary(&mut self, change: Change) {
        let old = self.primary;
        match (change, self.sentinels.first()) {
            (Change::Kill, _) => self.servers[old].kill(),
            (Change::Handover, None) => self.servers[old].client().ok(&["FAILOVER"]),
            (Change::Handover, Some(sentinel)) => {
                sentinel.ok(&["SENTINEL", "FAILOVER", NAME, "COORDINATED"][..3 + self.handovers % 2]);
                self.handovers += 1;
            }
        }
        let has_changed = holds_within(PATIENCE, || {
            let leads = |number: &usize| *number != old && info(&self.servers[*number]).contains("role:master");
            self.primary = (0..3).find(leads).unwrap_or(old);
            self.primary != old
        });
        assert!(has_changed, "nobody took over");
    }
}
