//! Clients of `rekindle proxy`, while any machine fails and while the operator works.

use super::crew::{Counts, Crew, Entrance, HOST, add};
use super::report::{CONTINUED, Report, growth};
use super::{Fault, fault_count};
use crate::faults::net::ip;
use crate::faults::whole_product::site::{MACHINE_HOSTS, Site, wait_for};
use crate::support::groups::shop::Running;
use base::machine::PROXY_PORT;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

/// The proxy beside the crew, with the folder that `rekindle init` has written.
struct Proxy<'a> {
    site: &'a Site,
    process: Running,
}

impl<'a> Proxy<'a> {
    fn start(site: &'a Site) -> Self {
        // At this level the log says why a session was closed.
        let mut command = site.command(HOST, &["proxy", "shop/app", "--loglevel", "verbose"]);
        let proxy = Self { site, process: Running::start(&mut command, site.folder()) };
        wait_for("a ready proxy", || proxy.get("/readyz"));
        proxy
    }

    /// The body of a successful answer.
    fn get(&self, path: &str) -> Option<String> {
        let connect = || {
            self.site.net.enter(HOST);
            TcpStream::connect((Ipv4Addr::LOCALHOST, PROXY_PORT - 1))
        };
        let mut socket = std::thread::scope(|scope| scope.spawn(connect).join().unwrap()).ok()?;
        socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        socket.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();

        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        head.contains(" 200 ").then(|| body.to_owned())
    }

    /// Its counters of continued and closed sessions.
    fn counts(&self) -> Counts {
        let mut counts = Counts::new();
        for line in self.get("/metrics").unwrap().lines() {
            let count = || line.rsplit_once(' ').unwrap().1.parse().unwrap();
            if line.starts_with("rekindle_relay_continued_clients_total") {
                add(&mut counts, CONTINUED, count());
            } else if line.starts_with("rekindle_relay_closed_clients_total") {
                let (_, rest) = line.split_once("reason=\"").unwrap();
                add(&mut counts, rest.split_once('"').unwrap().0, count());
            }
        }
        counts
    }
}

impl Drop for Proxy<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- proxy ---\n{}", self.process.printed());
        }
    }
}

/// One crew, whose connections last through all steps.
struct Run<'a> {
    crew: Crew,
    proxy: Proxy<'a>,
    report: Report,
}

impl Run<'_> {
    fn step(&mut self, name: &str, loses_primary: bool, act: impl FnOnce(&Crew)) {
        let before = self.proxy.counts();

        act(&self.crew);
        self.crew.await_work();

        let counts = growth(&before, &self.proxy.counts());
        self.report.note(name, usize::from(loses_primary), &self.crew.take_events(), &counts);
    }

    /// Of each three rounds of faults, the second strikes replicas.
    fn strike(&mut self, number: usize) {
        let site = self.proxy.site;
        let primary = site.settle();
        let fault = Fault::ALL[number % 3];

        if number / 3 % 3 == 1 {
            let replicas: Vec<usize> = site.machines().into_iter().filter(|host| *host != primary).collect();
            let replica = replicas[number % replicas.len()];
            self.step(&format!("{fault:?} of a replica"), false, |crew| fault.strike(site, replica, &[crew]));
        } else {
            self.step(&format!("{fault:?} of the primary"), true, |crew| fault.strike(site, primary, &[crew]));
        }
    }

    fn restart(&mut self) {
        let site = self.proxy.site;
        self.step("group restart", false, |_| {
            site.run(&["group", "restart"]).unwrap();
            site.settle();
        });

        self.step("Kill of all three", true, |_| {
            for host in site.machines() {
                site.switch_off(host);
            }
            for host in site.machines() {
                site.switch_on(host);
            }
            site.settle();
        });
    }

    /// Replaces the primary's machine with one that the proxy's folder does not name.
    fn replace_machine(&mut self) {
        let site = self.proxy.site;
        let old = site.settle();
        let new = MACHINE_HOSTS.into_iter().find(|host| !site.machines().contains(host)).unwrap();

        self.step("group add", false, |_| {
            let mut adding = site.begin(&["group", "add", &ip(new).to_string()]);
            wait_for("the new machine's folder", || std::fs::metadata(site.file_of(new)).ok());
            site.switch_on(new);
            site.finish(&mut adding.0).unwrap();
            site.set_member(new, true);
        });

        self.step("group remove", false, |_| {
            site.run(&["group", "remove", &ip(old).to_string()]).unwrap();
            site.set_member(old, false);
            site.switch_off(old);
            site.settle();
        });

        self.step("group failover", false, |_| {
            if site.settle() != new {
                site.run(&["group", "failover", &ip(new).to_string()]).unwrap();
            }
            assert_eq!(site.settle(), new);
        });
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn clients_of_the_proxy_notice_no_loss_of_any_machine_and_no_operation() {
    let Some(site) = Crew::is_available().then(Site::found).flatten() else { return };
    site.settle();
    let url = std::fs::read_to_string(site.folder().file("shop/app/url")).unwrap();
    let proxy = Proxy::start(&site);
    let crew = Crew::start(&site, "crew", &Entrance::Proxy(url.trim().to_owned()));
    let mut run = Run { crew, proxy, report: Report::default() };

    let count = fault_count();
    for number in 0..count {
        if number == count / 2 {
            run.restart();
            run.replace_machine();
        }
        run.strike(number);
    }
    run.restart();

    run.report.note_end(&run.crew.finish());
    run.report.assert_promise();
}
