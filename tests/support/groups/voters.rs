//! A commit quorum whose servers are started by hand.

use super::replicas::start_following;
use crate::support::{PATIENCE, Server, holds_within, ours};

/// Servers of one group. Without `quorum-failover-after` only the test changes roles, however slow the machine is.
pub struct Voters(pub Vec<Server>);

impl Voters {
    /// Three servers that start with the option and these further ones. The first founds the group.
    #[track_caller]
    pub fn start(options: &[&str]) -> Self {
        let options = Self::options(options);
        let group = Self(start_following(3, |_, role| ours(&[&options, role].concat())));
        group.found();
        group
    }

    /// Has the first server found a group of three, and waits for that.
    #[track_caller]
    pub fn found(&self) {
        found(&self.0[0]);
        self.settle(3);
    }

    pub fn options<'a>(more: &[&'a str]) -> Vec<&'a str> {
        [&["--quorum-voters", "3", "--quorum-timeout", "60000"], more].concat()
    }

    /// Starts a replica of the first server.
    pub fn add(&mut self, options: &[&str]) {
        let port = self.0[0].port.to_string();
        let options = [&Self::options(options)[..], &["--replicaof", "127.0.0.1", &port]].concat();
        self.0.push(ours(&options));
    }

    /// Waits until a primary has committed a list of so many voters, all of which are up. Returns its number.
    #[track_caller]
    pub fn settle(&self, voters: usize) -> usize {
        let running = || self.0.iter().enumerate().filter(|(_, server)| server.launched());
        let leads = |server: &Server| {
            let lines = server.info_lines("replication");
            let has = |name: &str, value: &str| lines.iter().any(|line| line.0 == name && line.1 == value);
            let offset = &lines.iter().find(|line| line.0 == "master_repl_offset").unwrap().1;
            let voters = voters.to_string();
            has("quorum_state", "leading")
                && has("quorum_commit_offset", offset)
                && has("quorum_voters", &voters)
                && has("quorum_voters_up", &voters)
        };
        let is_listed = |server: &Server| server.info("quorum_is_voter") == "1";
        let mut primary = None;
        self.wait(|| {
            primary = running().find(|(_, server)| leads(server)).map(|(number, _)| number);
            primary.is_some() && running().filter(|(_, server)| is_listed(server)).count() >= voters
        });
        primary.unwrap()
    }

    #[track_caller]
    pub fn wait(&self, condition: impl FnMut() -> bool) {
        assert!(holds_within(PATIENCE, condition), "{}", self.0.iter().map(Server::log).collect::<Vec<_>>().join("\n"));
    }

    #[track_caller]
    pub fn wait_for(&self, number: usize, wanted: &str) {
        self.wait(|| state(&self.0[number]) == wanted);
    }

    /// Freezes the replicas of the first server.
    pub fn freeze_replicas(&self) {
        for server in &self.0[1..] {
            server.freeze();
        }
    }

    pub fn thaw_replicas(&self) {
        for server in &self.0[1..] {
            server.thaw();
        }
    }
}

/// Lets a primary found a group as soon as it has its replicas.
#[track_caller]
pub fn found(primary: &Server) {
    let reply = primary.text(&["QUORUM", "FOUND"]);
    assert!(reply.starts_with("OK"), "{reply}");
}

/// `quorum_state`, on a new connection: a primary that steps down closes its clients.
pub fn state(server: &Server) -> String {
    let info = server.client().try_call(&["INFO", "replication"]).map(|reply| crate::support::client::text(&reply));
    info.unwrap_or_default().lines().find_map(|line| line.strip_prefix("quorum_state:")).unwrap_or("").to_owned()
}

pub fn voter_file(server: &Server) -> String {
    server.folder.file(&format!("quorum-{}.voter", server.port))
}
