//! Three servers whose primary changes again and again, for what stands between them and their clients.

use crate::support::admission::admit;
use crate::support::client::text;
use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::found;
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::{PATIENCE, Product, Server, free_port, holds_within, ours, wait_until};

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

fn with_role<'a>(options: &'a [String], role: &[&'a str]) -> Vec<&'a str> {
    options.iter().map(String::as_str).chain(role.iter().copied()).collect()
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
        let options: Vec<Vec<String>> = extra_ports.map(words).into();

        admit(if layout == Layout::Sentinels { 6 } else { 3 });
        let servers = start_following(3, |number, role| ours(&with_role(&options[number], role)));
        if layout == Layout::Quorum {
            found(&servers[0]);
        }
        let mut group = Self { servers, extra_ports, primary: 0, options, sentinels: Vec::new(), handovers: 0 };
        group.settle();
        if layout == Layout::Sentinels {
            group.sentinels = Sentinel::group(&[Product::Ours; 3], &group.servers[0], 2);
            if change == Change::Kill {
                Sentinel::all_use_short_timers(&group.sentinels);
            }
            group.sentinels.iter().for_each(Sentinel::hurry);
            group.settle();
        }
        group
    }

    /// Starts the server that was killed, if any, and waits until the group could bear the next change.
    #[track_caller]
    pub fn settle(&mut self) {
        if let Some(number) = self.servers.iter().position(|server| !server.launched()) {
            let role = ["--replicaof", "127.0.0.1", &self.servers[self.primary].port.to_string()];
            self.servers[number].restart_with(&with_role(&self.options[number], &role));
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
