//! HAProxy with the configuration that `rekindle init --address` has written, unchanged.

use crate::support::groups::shop::Running;
use crate::support::hosts::net::ip;
use crate::support::hosts::site::{APP_PORT, CLIENT_HOSTS, Site, wait_for};
use crate::support::{Client, have};
use std::process::Command;
use std::time::{Duration, Instant};

/// The host of the load balancer.
pub const BALANCER: usize = CLIENT_HOSTS[0];

pub struct Balancer(Running);

/// A running group whose applications connect through [`BALANCER`]. `None` where this machine lacks HAProxy or network namespaces.
pub fn found() -> Option<Site> {
    have("haproxy").then(|| Site::init_with(&["--address", &ip(BALANCER).to_string()]))?.map(Site::start)
}

impl Balancer {
    pub fn start(site: &Site) -> Self {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &site.net.namespace(BALANCER), "haproxy", "-db", "-f"]);
        let balancer = Self(Running::start(command.arg(site.folder().file("shop/admin/haproxy.cfg")), site.folder()));
        wait_for("HAProxy's port", || site.net.connect(BALANCER, APP_PORT).ok());
        balancer
    }

    /// Whether HAProxy sends clients to this machine, by its log. It begins with all machines up.
    pub fn uses(&self, host: usize) -> bool {
        let (log, prefix) = (self.0.printed(), format!("Server rekindle/{} is ", ip(host)));
        log.rsplit_once(&prefix).is_none_or(|(_, rest)| rest.starts_with("UP"))
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- HAProxy ---\n{}", self.0.printed());
        }
    }
}

/// An application's connection through the load balancer.
fn connect(site: &Site) -> Client {
    wait_for("a login", || site.log_in(BALANCER, APP_PORT, ("app", &site.secret("app.password"))).ok())
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn haproxy_closes_the_clients_of_a_lost_machine_and_no_others() {
    let Some(site) = found() else { return };
    let primary = site.settle();
    let balancer = Balancer::start(&site);
    // HAProxy chooses the machine with the fewest connections, so each gets some.
    let mut clients: Vec<Client> = (0..6).map(|_| connect(&site)).collect();
    for client in &mut clients {
        assert_eq!(client.text(&["PING"]), "PONG");
    }
    let relayed_by = |host| {
        let info = client::Info::of(&site.admin(host).call(&["INFO", "clients"]));
        info.get("relayed_clients").parse::<usize>().unwrap()
    };
    let relayed = relayed_by((primary + 1) % 3) + relayed_by((primary + 2) % 3);
    assert!((1..clients.len()).contains(&relayed), "{relayed}");
    site.lose(primary);
    wait_for("HAProxy to notice the loss", || (!balancer.uses(primary)).then_some(()));
    let is_closed = |client: &mut Client| match client.try_call(&["SET", "key", "value"]) {
        Ok(reply) => {
            assert_eq!(crate::support::client::text(&reply), "OK");
            false
        }
        Err(error) => {
            assert_ne!(error.kind(), std::io::ErrorKind::WouldBlock, "a client hangs");
            true
        }
    };
    wait_for("a successor", || site.primary());
    assert_eq!(clients.iter_mut().map(is_closed).filter(|is_closed| !is_closed).count(), relayed);

    site.net.heal();
    site.switch_on(primary);
    wait_for("HAProxy to use the machine again", || balancer.uses(primary).then_some(()));
}

/// How many connections a machine has from the load balancer.
fn connections_of(site: &Site, host: usize) -> usize {
    let filter = format!("sport = :{APP_PORT} and dst {}", ip(BALANCER));
    let mut command = Command::new("ip");
    command.args(["netns", "exec", &site.net.namespace(host), "ss", "-Htn", "state", "established", &filter]);
    String::from_utf8(command.output().unwrap().stdout).unwrap().lines().count()
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn after_a_reload_the_old_worker_closes_the_clients_of_a_lost_machine_and_no_others() {
    let Some(site) = found() else { return };
    site.set_patience(Duration::from_secs(600));
    let lost = (site.settle() + 1) % 3;
    let old_worker = Balancer::start(&site);

    let mut doomed = Vec::new();
    let mut others = Vec::new();
    wait_for("clients on that machine and on others", || {
        let client = connect(&site);
        if connections_of(&site, lost) > doomed.len() {
            doomed.push(client)
        } else {
            others.push(client)
        }
        (doomed.len() >= 2 && others.len() >= 2).then_some(())
    });

    // A reload starts a new worker, and sends this signal to the old one.
    let _new_worker = Balancer::start(&site);
    old_worker.0.signal("USR1");
    old_worker.0.wait_for("stopped");

    // The kernel sends no keepalive while bytes are unacknowledged, so the first client needs another timer.
    site.lose(lost);
    let began = Instant::now();
    doomed[0].send(&["PING"]);
    for client in &mut doomed {
        wait_for("HAProxy to close a client", || client.is_closed().then_some(()));
    }
    println!("the clients were closed after {:?}", began.elapsed());

    assert!(old_worker.uses(lost), "a check has closed them");
    for client in &mut others {
        assert_eq!(client.text(&["PING"]), "PONG");
    }
}
