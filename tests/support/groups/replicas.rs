//! A primary with replicas.

use crate::support::sentinel::NAME;
use crate::support::{PATIENCE, Product, Server, holds_within};
use std::fmt::Write;

/// One primary and its replicas, in this order.
#[derive(Debug)]
pub struct Group(pub Vec<Server>);

impl Group {
    /// Starts a primary with this many replicas, and waits until they follow it.
    #[track_caller]
    pub fn start(product: Product, replicas: usize, options: &[&str]) -> Self {
        let servers: Vec<Server> = (0..=replicas).map(|_| Server::start(product, options)).collect();
        for replica in &servers[1..] {
            replica.follow(&servers[0]);
        }
        let group = Self(servers);
        group.wait_for_replicas(0);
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
