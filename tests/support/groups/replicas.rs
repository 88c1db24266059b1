//! A primary with replicas.

use crate::support::admission::admit;
use crate::support::sentinel::NAME;
use crate::support::{PATIENCE, Product, Server, holds_within};
use std::fmt::Write;

/// Starts servers of which all but the first are its replicas from their start, as voters must be. `start` gets each
/// server's number, and the options that make it a replica.
pub fn start_following(count: usize, mut start: impl FnMut(usize, &[&str]) -> Server) -> Vec<Server> {
    admit(count);
    let mut servers = vec![start(0, &[])];

    let port = servers[0].port.to_string();
    servers.extend((1..count).map(|number| start(number, &["--replicaof", "127.0.0.1", &port])));
    servers
}

/// One primary and its replicas, in this order. The replicas have their role from `REPLICAOF`, so a restart ends it.
#[derive(Debug)]
pub struct Group(pub Vec<Server>);

impl Group {
    /// Starts a primary with this many replicas, and waits until they follow it.
    #[track_caller]
    pub fn start(product: Product, replicas: usize, options: &[&str]) -> Self {
        Self::start_each(replicas, || Server::start(product, options))
    }

    /// The same with a function that starts each server.
    #[track_caller]
    pub fn start_each(replicas: usize, start: impl FnMut() -> Server) -> Self {
        admit(1 + replicas);
        let group = Self(std::iter::repeat_with(start).take(1 + replicas).collect());

        for replica in &group.0[1..] {
            replica.follow(&group.0[0]);
        }
        group.wait_for_replicas(0);
        group
    }

    /// Three of our servers, each with a file that has these lines and its role.
    #[track_caller]
    pub fn with_files(lines: &str) -> Self {
        let group = Self::start_each(2, || {
            let mut server = Server::prepare(Product::Ours, &[]);
            let file = server.folder.file("rekindle.conf");
            std::fs::write(&file, lines).unwrap();
            server.restart_with(&[&file]);
            server
        });

        for replica in &group.0[1..] {
            replica.ok(&["CONFIG", "REWRITE"]);
        }
        group
    }

    /// Waits until all others follow the server with this number, are online there, and have loaded what it sent.
    #[track_caller]
    pub fn wait_for_replicas(&self, primary: usize) {
        let expected = self.0.len() - 1;
        let all = holds_within(PATIENCE, || {
            let lines = self.0[primary].info_lines("replication");
            lines.iter().filter(|(_, v)| v.contains("state=online")).count() == expected
        });
        assert!(all, "{:?}\n{}", self.0[primary].info_lines("replication"), self.0[primary].log());
        // A replica is online for its primary from the end of the transfer on, and may still load it.
        self.0
            .iter()
            .enumerate()
            .filter(|&(number, _)| number != primary)
            .for_each(|(_, replica)| replica.wait_for_link());
    }

    /// Which server listens on a port.
    #[track_caller]
    pub fn number_of(&self, port: u16) -> usize {
        self.0.iter().position(|s| s.port == port).unwrap_or_else(|| panic!("no server on port {port}"))
    }

    /// How events name a server: `127.0.0.1 6379`.
    pub fn place(&self, number: usize) -> String {
        format!("127.0.0.1 {}", self.0[number].port)
    }

    /// How events name the primary of these: `mymaster 127.0.0.1 6379`.
    pub fn primary_text(&self, number: usize) -> String {
        format!("{NAME} {}", self.place(number))
    }

    /// How events name a replica: `slave 127.0.0.1:6380 127.0.0.1 6380 @ mymaster 127.0.0.1 6379`.
    pub fn replica_text(&self, number: usize, primary: usize) -> String {
        let port = self.0[number].port;
        format!("slave 127.0.0.1:{port} 127.0.0.1 {port} @ {}", self.primary_text(primary))
    }

    /// The lines of a sentinel's file that watch the first of these.
    pub fn watched(&self, quorum: u32, down_after_ms: u32, more: &str) -> String {
        let mut lines = format!("sentinel monitor {NAME} {} {quorum}\n", self.place(0));
        let _ = write!(lines, "sentinel down-after-milliseconds {NAME} {down_after_ms}\n{more}");
        lines
    }
}

pub fn wait_for_end(server: &Server) {
    let ended = holds_within(PATIENCE, || server.info("master_failover_state") == "no-failover");
    assert!(ended, "the failover does not end:\n{}", server.log());
}
