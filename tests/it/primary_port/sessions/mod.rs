//! Sessions with receipts through stalls, dead trunks, full syncs and full disks. Partitions are in `tests/faults`.

mod full_disks;
mod full_syncs;
mod handshakes;
mod late_writes;
mod lost_replies;
mod silent_trunks;
mod stalls;

use super::proxy::{APP, Proxy};
use super::receipts::RECEIPTS;
use crate::support::admission::admit;
use crate::support::firewall::Firewall;
use crate::support::groups::voters::Voters;
use crate::support::{Client, PATIENCE, Product, Server, free_port, wait_until};

/// A word of the first request of each trunk, be it a server's or a proxy's.
const TRUNK: &str = "trunk\r\n";

/// Three voters. All relays reach the first one, which is the primary, through a firewall.
struct Guarded {
    group: Voters,
    /// The `primary-port` of each.
    ports: [u16; 3],
    firewall: Firewall,
}

impl Guarded {
    fn start(more: &[&str]) -> Self {
        admit(3);
        let ports = [(); 3].map(|()| free_port());
        let mut servers = ports.map(|_| Server::prepare(Product::Ours, &[]));
        let firewall = Firewall::before(servers[0].port);

        let entrance = firewall.proxy.port;
        for (number, server) in servers.iter_mut().enumerate() {
            let role = match number {
                0 => format!("--replica-announce-ip 127.0.0.1 --replica-announce-port {entrance}"),
                _ => format!("--replicaof 127.0.0.1 {entrance}"),
            };
            let own = format!("--primary-port {} {role} {APP}", ports[number]);
            let own: Vec<&str> = own.split(' ').collect();
            server.restart_with(&Voters::options(&[&own[..], &RECEIPTS, more].concat()));
        }

        let group = Voters(servers.into());
        group.found();
        Self { group, ports, firewall }
    }

    fn primary(&self) -> &Server {
        &self.group.0[0]
    }

    /// A proxy that has found the primary, and has no trunk yet.
    fn proxy(&self) -> Proxy {
        self.proxy_with(&[])
    }

    /// The same for a proxy whose sessions wait for a primary for longer than any step of a test.
    fn patient_proxy(&self) -> Proxy {
        self.proxy_with(&["--primary-port-timeout", "60000"])
    }

    fn proxy_with(&self, options: &[&str]) -> Proxy {
        let proxy = Proxy::start(&[self.firewall.proxy.port], &[options, &["--loglevel", "verbose"]].concat());
        wait_until(PATIENCE, || proxy.is_ready());
        proxy
    }

    /// A session that waits in `BRPOP` on the primary.
    fn worker(&self, port: u16, queue: &str) -> Client {
        let blocked = self.primary().number("blocked_clients");
        let mut worker = linked(port);
        worker.send(&["BRPOP", queue, "0"]);
        self.group.wait(|| self.primary().number("blocked_clients") > blocked);
        worker
    }

    /// How many clients of the primary have this name.
    fn clients_named(&self, name: &str) -> usize {
        self.primary().text(&["CLIENT", "LIST"]).matches(&format!(" name={name} ")).count()
    }
}

/// A session that has its link.
#[track_caller]
fn linked(port: u16) -> Client {
    let mut session = Client::tcp(port).unwrap();
    assert_eq!(session.text(&["PING"]), "PONG");
    session
}
