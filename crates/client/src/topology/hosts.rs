//! Which addresses are on one machine, as far as their names and IP addresses tell.

use crate::listing::Address;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The IP addresses that the host names of a discovery have led to.
#[derive(Clone, Debug, Default)]
pub struct Hosts(pub(super) BTreeMap<String, Vec<IpAddr>>);

impl Hosts {
    /// The IP addresses of a host, as far as they are known.
    pub fn ips(&self, host: &str) -> impl Iterator<Item = IpAddr> {
        let resolved = self.0.get(host).into_iter().flatten().copied();
        resolved.chain(host.parse().ok()).map(|ip| ip.to_canonical())
    }

    /// Whether two addresses are on one machine.
    pub fn are_same(&self, one: &Address, other: &Address) -> bool {
        one.host.eq_ignore_ascii_case(&other.host)
            || self.ips(&one.host).any(|ip| self.ips(&other.host).any(|own| own == ip))
    }

    /// Whether an address is on the machine that has run the discovery.
    pub fn is_loopback(&self, address: &Address) -> bool {
        address.is_loopback() || self.ips(&address.host).any(|ip| ip.is_loopback())
    }
}
