//! Hosts and addresses under the options `resolve-hostnames` and `announce-hostnames`.

use crate::api::Action;
use crate::context::Context;
use crate::formats::addr::{Addr, AddrError, is_host};
use crate::view::instance::InstanceId;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use core::net::IpAddr;

/// A host, looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// It has this address.
    Address(IpAddr),
    /// It is a name without an address.
    Nothing,
    /// It is a name that is being asked for.
    Asked,
}

impl Lookup {
    pub fn address(self) -> Option<IpAddr> {
        match self {
            Self::Address(ip) => Some(ip),
            Self::Nothing | Self::Asked => None,
        }
    }
}

impl Context {
    /// Looks a host up. The resolver is asked for a name that is not known yet.
    pub fn look_up(&mut self, host: &str) -> Lookup {
        if let Ok(ip) = host.parse() {
            return Lookup::Address(ip);
        }
        if !self.options.resolve_hostnames {
            return Lookup::Nothing;
        }

        match self.names.answer(host) {
            Some(all) => all.first().map_or(Lookup::Nothing, |ip| Lookup::Address(*ip)),
            None => {
                self.ask_resolver(host);
                Lookup::Asked
            }
        }
    }

    /// Asks for the addresses of a name, even if they are known.
    pub fn ask_resolver(&mut self, host: &str) {
        let must_ask = self.names.begin_lookup(host);
        if must_ask {
            self.out.push(Action::Resolve { name: host.to_owned() });
        }
    }

    /// The address of a host whose name may not be resolved yet.
    pub fn address(&mut self, host: &str, port: u16) -> Result<Addr, AddrError> {
        let ip = match host.parse() {
            Ok(ip) => Some(ip),
            Err(_) if !is_host(host) => return Err(AddrError::Host),
            Err(_) if !self.options.resolve_hostnames => return Err(AddrError::Name),
            Err(_) => self.look_up(host).address(),
        };
        Ok(Addr { host: host.to_owned(), ip, port })
    }

    /// The host of an address, as it is told to others.
    pub fn announced(&self, addr: &Addr) -> String {
        match addr.ip {
            Some(ip) if !self.options.announce_hostnames => ip.to_string(),
            Some(_) | None => addr.host.clone(),
        }
    }

    /// The name of the replica at an address: `ip:port`, or `[ipv6]:port`.
    pub fn address_name(&self, addr: &Addr) -> String {
        let host = self.announced(addr);
        if host.contains(':') { format!("[{host}]:{}", addr.port) } else { format!("{host}:{}", addr.port) }
    }

    /// Whether a replica says that it follows this address.
    pub fn follows(&self, replica: InstanceId, addr: &Addr) -> bool {
        let replica = self.view.replica(replica);
        replica.primary_host.as_ref().is_some_and(|host| self.names.is_at(addr, host, replica.primary_port))
    }

    /// An instance has answered on this address of its name, so clients and other sentinels are told it from now on.
    ///
    /// They are not told the addresses that are tried in vain during an outage. Otherwise the sentinels would name the
    /// primary differently, and could not agree that it is down.
    pub fn adopt_address(&mut self, id: InstanceId, address: IpAddr) {
        if self.names.addresses(&self.view[id].addr.host).contains(&address) {
            self.view[id].addr.ip = Some(address);
        }
    }
}
