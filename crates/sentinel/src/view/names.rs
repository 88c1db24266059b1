//! What is known of host names, and which of them the resolver is being asked for.

use crate::formats::addr::Addr;
use crate::limits::NAMES_MAX;
use crate::view::instance::InstanceId;
use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;

#[derive(Debug, Default)]
pub(crate) struct Names {
    /// The resolver's last answer for each name.
    known: BTreeMap<String, Vec<IpAddr>>,
    /// The names for which its answer is awaited.
    asked: BTreeSet<String>,
    /// The primaries whose `INFO` has named an unknown host. They are asked again after the resolver's next answer.
    waiting: BTreeSet<InstanceId>,
}

impl Names {
    /// The resolver's last answer for a name, if it has given one.
    pub fn answer(&self, host: &str) -> Option<&[IpAddr]> {
        self.known.get(host).map(Vec::as_slice)
    }

    pub fn addresses(&self, host: &str) -> &[IpAddr] {
        self.answer(host).unwrap_or_default()
    }

    /// The address of `host` to try after so many `failures` in a row: `first`, then the others in turn.
    pub fn candidate(&self, host: &str, first: IpAddr, failures: usize) -> IpAddr {
        let all = self.addresses(host);
        all.iter().position(|ip| *ip == first).map_or(first, |at| all[(at + failures) % all.len()])
    }

    /// Whether `host`, as a server has reported it, is the host of `addr`.
    pub fn is_host_of(&self, addr: &Addr, host: &str) -> bool {
        // Another sentinel may reach the same host by another of its addresses.
        let is_its = |ip: &IpAddr| addr.ip == Some(*ip) || self.addresses(&addr.host).contains(ip);
        addr.host.eq_ignore_ascii_case(host)
            || host.parse().is_ok_and(|ip| is_its(&ip))
            || addr.ip.is_some_and(|ip| self.addresses(host).contains(&ip))
    }

    /// Whether a host and a port, as a server has reported them, mean `addr`.
    pub fn is_at(&self, addr: &Addr, host: &str, port: u16) -> bool {
        addr.port == port && self.is_host_of(addr, host)
    }

    /// Notes that a name's addresses are needed. Returns whether the resolver must be asked.
    pub fn begin_lookup(&mut self, host: &str) -> bool {
        self.asked.len() < NAMES_MAX && self.asked.insert(host.to_owned())
    }

    /// Takes the resolver's answer. Returns whether it was awaited.
    pub fn end_lookup(&mut self, host: &str, addresses: &[IpAddr]) -> bool {
        let was_asked = self.asked.remove(host);
        if !was_asked {
            return false;
        }

        if self.known.len() >= NAMES_MAX {
            self.known.clear();
        }
        self.known.insert(host.to_owned(), addresses.to_vec());
        true
    }

    /// Forgets a name, so that its next use asks the resolver again.
    pub fn forget(&mut self, host: &str) {
        self.known.remove(host);
    }

    pub fn add_waiting(&mut self, primary: InstanceId) {
        self.waiting.insert(primary);
    }

    pub fn take_waiting(&mut self) -> BTreeSet<InstanceId> {
        core::mem::take(&mut self.waiting)
    }
}
