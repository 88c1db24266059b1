//! Checks the hosts that the operator has typed, before anything is written.

use super::Error;
use super::folders::{self, ADMIN, ARCHIVER};
use base::machine::{MACHINES_MAX, Machine};
use client::admin_folder::address_of;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// How long all names together may take to resolve.
const LOOKUP_TIME: Duration = Duration::from_secs(3);

/// Reads one host.
pub fn parse_one(host: &str) -> Result<Machine, Error> {
    host.parse::<Machine>().map_err(|error| Error::BadHost { host: host.to_owned(), why: error.to_string() })
}

/// Reads hosts, none of which may be named twice.
pub fn parse(hosts: &[String]) -> Result<Vec<Machine>, Error> {
    let mut machines = Vec::new();
    for host in hosts {
        let machine = parse_one(host)?;
        if machines.contains(&machine) {
            return Err(Error::NamedTwice(machine));
        }
        machines.push(machine);
    }
    Ok(machines)
}

/// Whether the host means the machine on which it is used.
pub fn is_loopback(machine: &Machine) -> bool {
    address_of(machine).is_loopback()
}

/// The IP address on which a loopback machine listens.
pub fn bound_host(machine: &Machine) -> &str {
    if machine.host() == "localhost" { "127.0.0.1" } else { machine.host() }
}

/// Checks that a new group has an odd number of machines, and at least three.
pub fn check_count(name: &str, machines: &[Machine]) -> Result<(), Error> {
    if machines.len() < 3 {
        Err(Error::TooFewMachines { name: name.to_owned(), machines: machines.to_vec() })
    } else if machines.len().is_multiple_of(2) {
        Err(Error::EvenCount(machines.to_vec()))
    } else {
        Ok(())
    }
}

/// Checks that these machines can be in one group.
pub fn check_together(machines: &[Machine]) -> Result<(), Error> {
    if machines.len() > MACHINES_MAX {
        return Err(Error::TooManyMachines);
    }
    let (local, remote): (Vec<_>, Vec<_>) = machines.iter().partition(|machine| is_loopback(machine));
    if let (Some(&local), Some(&remote)) = (local.first(), remote.first()) {
        return Err(Error::Loopback { local: local.clone(), remote: remote.clone() });
    }
    for (at, machine) in machines.iter().enumerate() {
        let folder = folders::name_of(machine);
        if [ADMIN, ARCHIVER].contains(&folder.as_str()) {
            return Err(Error::ReservedFolder(machine.clone()));
        }
        for other in &machines[..at] {
            if bound_host(machine) == bound_host(other) && ports_overlap(machine, other) {
                return Err(Error::SamePort(other.clone(), machine.clone()));
            }
            if folders::name_of(other) == folder {
                return Err(Error::SameFolder(other.clone(), machine.clone()));
            }
        }
    }
    Ok(())
}

fn ports_overlap(one: &Machine, other: &Machine) -> bool {
    one.port() <= other.admin_port() && other.port() <= one.admin_port()
}

/// The addresses of each machine. A name that does not resolve in time has none.
pub fn resolve(machines: &[Machine]) -> Vec<Vec<IpAddr>> {
    let (sender, answers) = mpsc::channel();
    for (at, machine) in machines.iter().enumerate() {
        let (sender, host) = (sender.clone(), machine.host().to_owned());
        // A lookup cannot be cancelled, so a slow one is abandoned with its thread.
        let _ = std::thread::Builder::new().spawn(move || {
            let found = (host.as_str(), 0).to_socket_addrs().unwrap_or_default();
            let _ = sender.send((at, found.map(|address| address.ip()).collect()));
        });
    }
    drop(sender);
    let (mut all, deadline) = (vec![Vec::new(); machines.len()], Instant::now() + LOOKUP_TIME);
    while let Ok((at, addresses)) = answers.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
        all[at] = addresses;
    }
    all
}

/// What looks wrong with the `new` ones among `all` machines. Names may resolve only on the servers, or only later, so none of it is an error.
pub fn warnings(all: &[Machine], new: &[Machine]) -> Vec<String> {
    let addresses = resolve(all);
    let mut warnings = Vec::new();
    for (at, machine) in all.iter().enumerate().filter(|(_, machine)| new.contains(machine)) {
        if addresses[at].is_empty() {
            warnings.push(format!(
                "the name {} does not resolve here. Check its spelling: the servers and rekindle group must be able to resolve it",
                machine.host()
            ));
        }
        let shares_host = |other: &usize| addresses[*other].iter().any(|ip| addresses[at].contains(ip));
        if let Some(other) = (0..at).find(shares_host).filter(|_| !is_loopback(machine)) {
            warnings.push(format!("{} and {machine} are the same host, so one failure stops both", all[other]));
        }
    }
    warnings
}
