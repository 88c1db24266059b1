//! Clients of `primary-port`, on the machines that survive the primary.

use super::crew::{Counts, Crew, Entrance, Events, add};
use super::report::{CONTINUED, Report, growth};
use super::{Fault, fault_count};
use crate::support::client::{text, texts};
use crate::support::hosts::net::ip;
use crate::support::hosts::site::{APP_PORT, Site, wait_for};
use std::collections::BTreeMap;

/// Without receipts, a kill doubles a write only if that has just reached a replica.
const KILLS_MAX: usize = 15;

/// The sum of the machines' counters of continued and closed sessions.
fn relay_counts(site: &Site, hosts: &[usize]) -> Counts {
    let mut counts = Counts::new();
    for host in hosts {
        for line in text(&site.admin(*host).call(&["INFO", "clients"])).lines() {
            if let Some(count) = line.strip_prefix("relay_continued_clients:") {
                add(&mut counts, CONTINUED, count.parse().unwrap());
            } else if let Some(record) = line.strip_prefix("relay_closed_") {
                let (reason, count) = record.split_once(":clients=").unwrap();
                add(&mut counts, reason, count.parse().unwrap());
            }
        }
    }
    counts
}

/// A crew stays with its machine through several failovers, until that machine is the next to fail.
struct Run<'a> {
    site: &'a Site,
    crews: BTreeMap<usize, Crew>,
    started_crews: usize,
    report: Report,
}

impl<'a> Run<'a> {
    fn new(site: &'a Site) -> Self {
        Self { site, crews: BTreeMap::new(), started_crews: 0, report: Report::default() }
    }

    /// Leaves a crew on each replica, and none on the primary. Returns the primary.
    fn staff_replicas(&mut self) -> usize {
        let primary = self.site.settle();
        if let Some(crew) = self.crews.remove(&primary) {
            self.report.note_end(&crew.finish());
        }

        for host in self.site.machines() {
            if host != primary && !self.crews.contains_key(&host) {
                let url = format!("rediss://app:{}@{}:{APP_PORT}", self.site.secret("app.password"), ip(host));
                self.started_crews += 1;
                let name = format!("crew-{}", self.started_crews);
                self.crews.insert(host, Crew::start(self.site, &name, &Entrance::Machine(url)));
            }
        }
        assert_eq!(self.site.settle(), primary, "the primary has changed without a fault");
        primary
    }

    fn strike_primary(&mut self, fault: Fault) {
        let primary = self.staff_replicas();
        let survivors: Vec<usize> = self.crews.keys().copied().collect();
        let before = relay_counts(self.site, &survivors);

        fault.strike(self.site, primary, &self.crews.values().collect::<Vec<_>>());

        let mut events = Events::default();
        for crew in self.crews.values() {
            events.merge(&crew.take_events());
        }
        let counts = growth(&before, &relay_counts(self.site, &survivors));
        self.report.note(&format!("{fault:?} of the primary"), survivors.len(), &events, &counts);
    }

    fn finish_crews(&mut self) {
        while let Some((_, crew)) = self.crews.pop_first() {
            self.report.note_end(&crew.finish());
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn clients_of_surviving_machines_notice_no_loss_of_the_primary() {
    let Some(site) = Crew::is_available().then(Site::found).flatten() else { return };
    let mut run = Run::new(&site);

    for fault in Fault::ALL.into_iter().cycle().take(fault_count()) {
        run.strike_primary(fault);
    }

    run.finish_crews();
    run.report.assert_promise();
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn without_receipts_the_same_clients_double_writes() {
    let Some(site) = Crew::is_available().then(Site::found).flatten() else { return };
    site.admin(site.settle()).ok(&["CONFIG", "SET", "primary-port-receipts", "no"]);
    for host in site.machines() {
        let is_off = || texts(&site.admin(host).call(&["CONFIG", "GET", "primary-port-receipts"]))[1] == "no";
        wait_for("the shared option", || is_off().then_some(()));
    }
    let mut run = Run::new(&site);

    for _ in 0..KILLS_MAX {
        run.strike_primary(Fault::Kill);
        run.finish_crews();
        if run.report.events.total("doubled") > 0 {
            break;
        }
    }

    run.report.print();
    assert!(run.report.events.total("doubled") > 0, "these programs would not notice a doubled write");
}
