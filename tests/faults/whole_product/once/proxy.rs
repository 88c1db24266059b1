//! Clients of `rekindle proxy`, while any machine fails, also that of a proxy, and while the operator works.

use super::crew::{Counts, Crew, Entrance, HOST, add};
use super::report::{CONTINUED, Report, growth};
use super::{Fault, fault_count};
use crate::support::have;
use crate::support::hosts::net::ip;
use crate::support::hosts::proxy::{Proxy, assert_no_worker_takes_jobs};
use crate::support::hosts::site::{CLIENT_HOSTS, MACHINE_HOSTS, Site, wait_for};
use std::time::Duration;

/// How long the proxy's machine is cut off. TCP resumes some seconds later, which is still within the libraries' timeouts.
const CUT: Duration = Duration::from_secs(4);
/// Without `quorum-commit-messages`, one of so many faults must lose a message.
const FAULTS_UNTIL_LOSS_MAX: usize = 12;
/// The host of a second proxy, which is lost for good.
const DOOMED_HOST: usize = CLIENT_HOSTS[0];

/// A proxy's counters of continued and closed sessions, and of clients that have given a write up.
fn counts_of(proxy: &Proxy) -> Counts {
    let mut counts = Counts::new();
    for line in proxy.get("/metrics").unwrap().lines() {
        let count = || line.rsplit_once(' ').unwrap().1.parse().unwrap();
        if line.starts_with("rekindle_relay_continued_clients_total") {
            add(&mut counts, CONTINUED, count());
        } else if line.starts_with("rekindle_relay_left_in_doubt_clients_total") {
            add(&mut counts, "left in doubt", count());
        } else if line.starts_with("rekindle_relay_closed_clients_total") {
            let (_, rest) = line.split_once("reason=\"").unwrap();
            add(&mut counts, rest.split_once('"').unwrap().0, count());
        }
    }
    counts
}

/// One crew, whose connections last through all steps.
struct Run<'a> {
    crew: Crew,
    proxy: Proxy<'a>,
    report: Report,
}

impl<'a> Run<'a> {
    fn new(site: &'a Site, start_crew: fn(&Site, &str, &Entrance) -> Crew) -> Self {
        site.settle();
        let url = std::fs::read_to_string(site.folder().file("shop/app/url")).unwrap();
        let proxy = Proxy::start(site, HOST);
        let crew = start_crew(site, "crew", &Entrance::Proxy(url.trim().to_owned()));
        Self { crew, proxy, report: Report::default() }
    }

    fn step(&mut self, name: &str, loses_primary: bool, act: impl FnOnce(&Crew)) {
        let before = counts_of(&self.proxy);

        act(&self.crew);
        self.crew.await_work();

        let counts = growth(&before, &counts_of(&self.proxy));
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
            self.strike_primary(fault);
        }
    }

    fn strike_primary(&mut self, fault: Fault) {
        let site = self.proxy.site;
        self.step(&format!("{fault:?} of the primary"), true, |crew| fault.strike(site, site.settle(), &[crew]));
    }

    fn cut_proxy_off(&mut self) {
        let site = self.proxy.site;
        self.step("CutOff of the proxy", false, |_| {
            site.isolate(HOST);
            std::thread::sleep(CUT);
            site.net.heal();
        });
    }

    /// A crew cannot report its own death, so the machine that dies has a second proxy with plain workers.
    fn kill_another_proxy(&mut self) {
        let site = self.proxy.site;
        self.step("Kill of another proxy", false, |_| {
            let doomed = Proxy::start(site, DOOMED_HOST);
            let workers = [(); 5].map(|()| doomed.worker("orphans"));

            site.isolate(DOOMED_HOST);
            drop((doomed, workers));
            assert_no_worker_takes_jobs(site, "orphans", 5);
            site.net.heal();
        });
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

    /// The promise ends with `primary-port-timeout`, so the time that the servers need to load must not grow with the run.
    fn shorten_files(&mut self) {
        let site = self.proxy.site;
        self.step("BGREWRITEAOF", false, |_| {
            for host in site.machines() {
                let mut admin = site.admin(host);
                admin.call(&["BGREWRITEAOF"]);
                wait_for("the rewrite", || {
                    let info = admin.text(&["INFO", "persistence"]);
                    (info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0"))
                        .then_some(())
                });
            }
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
    let mut run = Run::new(&site, Crew::start);

    let count = fault_count();
    for number in 0..count {
        if number % 20 == 0 {
            run.cut_proxy_off();
        }
        if number % 10 == 2 {
            run.shorten_files();
        }
        if number == count / 2 {
            run.kill_another_proxy();
            run.restart();
            run.replace_machine();
        }
        run.strike(number);
    }
    run.restart();

    run.report.note_end(&run.crew.finish());
    run.report.assert_promise();
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn with_durability_in_memory_they_notice_no_loss_of_one_machine_or_of_its_power() {
    let Some(site) = Crew::is_available().then(|| Site::init_with(&["--durability", "memory"])).flatten() else {
        return;
    };
    let site = site.with_faulty_disks().start();
    let mut run = Run::new(&site, Crew::start);

    for number in 0..fault_count() / 2 {
        run.strike(number);

        let host = (site.settle() + number % 2) % 3;
        let name = if number % 2 == 0 { "PowerCut of the primary" } else { "PowerCut of a replica" };
        run.step(name, number % 2 == 0, |crew| Fault::PowerCut.strike(&site, host, &[crew]));
    }

    run.report.note_end(&run.crew.finish());
    run.report.assert_promise();
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn frameworks_that_publish_subscribe_and_watch_notice_no_loss_of_the_primary() {
    let Some(site) = (Crew::is_available() && have("ruby")).then(Site::found).flatten() else { return };
    let mut run = Run::new(&site, Crew::of_frameworks);

    for fault in Fault::ALL.into_iter().cycle().take(fault_count()) {
        run.strike_primary(fault);
    }

    run.report.note_end(&run.crew.finish());
    run.report.assert_promise();
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_kill_of_the_primary_is_over_before_redis_rb_resends() {
    let Some(site) = (Crew::is_available() && have("ruby")).then(Site::found).flatten() else { return };
    let mut run = Run::new(&site, Crew::of_redis_rb);

    for _ in 0..fault_count() / 2 {
        run.strike_primary(Fault::Kill);
    }

    run.report.note_end(&run.crew.finish());
    run.report.assert_promise();
}

#[test]
#[ignore = "compares a pause with a timeout, so it needs a calm machine"]
fn a_freeze_of_the_primary_is_over_before_redis_rb_resends() {
    let Some(site) = (Crew::is_available() && have("ruby")).then(Site::found).flatten() else { return };
    let mut run = Run::new(&site, Crew::of_redis_rb);

    for _ in 0..fault_count() / 2 {
        run.strike_primary(Fault::Freeze);
    }

    run.report.note_end(&run.crew.finish());
    run.report.assert_promise();
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn without_committed_messages_subscribers_miss_some() {
    let Some(site) = Crew::is_available().then(Site::found).flatten() else { return };
    site.admin(site.settle()).ok(&["CONFIG", "SET", "quorum-commit-messages", "no"]);
    let mut run = Run::new(&site, Crew::start);

    for fault in Fault::ALL.into_iter().cycle().take(FAULTS_UNTIL_LOSS_MAX) {
        run.strike_primary(fault);
        if run.report.events.total("missed") > 0 {
            break;
        }
    }

    run.report.print();
    assert!(run.report.events.total("missed") > 0, "these programs would not notice a lost message");
}
