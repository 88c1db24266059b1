//! What befalls the group. Each fault begins with a whole group, and ends with all of the group's machines running and connected.

use crate::support::hosts::callers::Callers;
use crate::support::hosts::net::ip;
use crate::support::hosts::site::{CLIENT_HOSTS, MACHINE_HOSTS, Site, wait_for};
use base::rng::Rng;
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    KillPrimary,
    KillAll,
    FreezePrimary,
    CutPrimaryOff,
    LoseDisk,
    /// `rekindle group add` and `remove`.
    ReplaceMachine,
    /// `rekindle group restart`.
    Restart,
}

impl Fault {
    pub fn shuffled(rng: &mut Rng) -> Vec<Self> {
        use Fault::*;
        let mut all = vec![KillPrimary, KillAll, FreezePrimary, CutPrimaryOff, LoseDisk, ReplaceMachine, Restart];
        all.sort_by_cached_key(|_| rng.next_u64());
        all
    }

    pub fn strike(self, site: &Site, load: &Callers, rng: &mut Rng) {
        let (primary, machines) = (site.settle(), site.machines());
        let others: Vec<usize> = machines.iter().copied().filter(|host| *host != primary).collect();
        let any = if rng.below(2) == 0 { primary } else { others[rng.below(others.len() as u64) as usize] };
        let await_successor = || {
            wait_for("a successor", || site.leader_among(&others));
            site.wait_for_service(load);
        };
        match self {
            Self::KillPrimary => {
                site.switch_off(primary);
                await_successor();
                site.switch_on(primary);
            }
            Self::KillAll => {
                machines.iter().for_each(|host| site.switch_off(*host));
                machines.iter().for_each(|host| site.switch_on(*host));
            }
            Self::FreezePrimary => {
                site.signal(primary, "STOP");
                await_successor();
                site.signal(primary, "CONT");
            }
            Self::CutPrimaryOff => {
                site.net.cut(&[primary, CLIENT_HOSTS[0]], &[&others[..], &CLIENT_HOSTS[1..]].concat());
                await_successor();
                site.net.heal();
            }
            Self::LoseDisk => {
                site.switch_off(any);
                std::fs::remove_dir_all(site.data_of(any)).unwrap();
                site.switch_on(any);
            }
            Self::ReplaceMachine => replace(site, any, rng),
            Self::Restart => {
                interrupt(site, &["group", "restart"], 1500, rng);
                site.settle();
                site.run(&["group", "restart"]).unwrap();
            }
        }
    }
}

/// Begins a command, and kills it at a random moment.
fn interrupt(site: &Site, words: &[&str], within_ms: u64, rng: &mut Rng) {
    let _command = site.begin(words);
    std::thread::sleep(Duration::from_millis(rng.below(within_ms)));
}

/// Adds the free host, and removes `old`. That machine may be dead by then, and keeps running afterwards all the same.
fn replace(site: &Site, old: usize, rng: &mut Rng) {
    let new = MACHINE_HOSTS.into_iter().find(|host| !site.machines().contains(host)).unwrap();
    let add = ["group", "add", &ip(new).to_string()];
    interrupt(site, &add, 400, rng);
    let mut adding = site.begin(&add);
    wait_for("the new machine's folder", || std::fs::metadata(site.file_of(new)).ok());
    site.switch_on(new);
    site.finish(&mut adding.0).unwrap();
    site.set_member(new, true);

    site.set_member(old, false);
    if rng.below(2) == 0 {
        site.switch_off(old);
        wait_for("a primary", || site.primary());
    }
    let remove = ["group", "remove", &ip(old).to_string()];
    interrupt(site, &remove, 400, rng);
    site.run(&remove).unwrap();
    site.switch_on(old);
}
