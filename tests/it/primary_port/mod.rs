//! `primary-port` and `close-clients-on-demotion` with real processes. Published clients and HAProxy are in `tests/ecosystem`.

mod backups;
mod big_reads;
mod caches;
mod contact;
mod failovers;
mod hasty_clients;
mod impatience;
mod io_threads;
mod local_reads;
mod messages;
mod outdated_peers;
mod proxy;
mod proxy_claims;
mod proxy_limits;
mod receipts;
mod relaying;
mod reliance;
mod rights;
mod scans;
mod sessions;
mod stopping;
mod stream_readers;
mod stuck;
mod subscribers;
mod trunks;
mod unfinished;
mod upgrades;
mod watches;

use crate::support::admission::admit;
use crate::support::{Client, PATIENCE, Server, free_port, ours, wait_until};

/// A server with a `primary-port`.
struct Node {
    server: Server,
    one: u16,
}

impl std::ops::Deref for Node {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

impl Node {
    #[track_caller]
    fn start(options: &[&str]) -> Self {
        let one = free_port();
        Self { server: ours(&[options, &["--primary-port", &one.to_string(), "--loglevel", "verbose"]].concat()), one }
    }

    #[track_caller]
    fn replica_of(primary: &Server, options: &[&str]) -> Self {
        let node = Self::start(&[options, &["--replicaof", "127.0.0.1", &primary.port.to_string()]].concat());
        node.wait_for_link();
        node
    }

    /// A new connection to its `primary-port`.
    fn session(&self) -> Client {
        Client::tcp(self.one).unwrap()
    }

    /// Gives the role to another server by `FAILOVER`.
    #[track_caller]
    fn hand_over(&self, to: &Server) {
        let words = ["FAILOVER", "TO", "127.0.0.1", &to.port.to_string()];
        // It is refused until the target is online.
        wait_until(PATIENCE, || self.text(&words) == "OK");
        wait_until(PATIENCE, || to.info("role") == "master" && self.info("master_failover_state") == "no-failover");
    }
}

/// A primary and so many replicas.
#[track_caller]
fn group(replicas: usize, options: &[&str]) -> Vec<Node> {
    admit(1 + replicas);
    let mut nodes = vec![Node::start(options)];
    for _ in 0..replicas {
        nodes.push(Node::replica_of(&nodes[0], options));
    }
    nodes
}

/// The ordinary port of the server that runs a session.
#[track_caller]
fn runs_on(session: &mut Client) -> u16 {
    session.text(&["INFO", "server"]).lines().find_map(|line| line.strip_prefix("tcp_port:")).unwrap().parse().unwrap()
}

/// Asserts that the connection ends without another reply.
#[track_caller]
fn assert_cut(session: &mut Client) {
    let reply = session.try_reply();
    assert!(reply.as_ref().is_err_and(|error| crate::support::client::is_closing(error.kind())), "{reply:?}");
}
