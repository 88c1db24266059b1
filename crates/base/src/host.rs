//! The address of a client, and the one that a node of a cluster announces. Despite its name, `cluster-announce-ip` may hold a host name, which Redis and Valkey
//! pass on in the fields for IP addresses.

use core::fmt;
use core::net::IpAddr;
use core::str::FromStr;

/// The longest name. The fields of the cluster bus have room for the longest IPv6 address.
pub const NAME_BYTES_MAX: usize = 45;

/// Whether a name is too long to stand in the place of an IP address on the bus.
pub fn is_long(name: &str) -> bool {
    name.len() > NAME_BYTES_MAX
}

/// A client's `IP:PORT` without the port.
pub fn ip_of(addr: &str) -> &str {
    addr.rsplit_once(':').map_or(addr, |(ip, _)| ip).trim_matches(['[', ']'])
}

/// Whether a client's address is this machine's loopback or a Unix socket.
pub fn is_local_client(addr: &str) -> bool {
    let Some((ip, port)) = addr.rsplit_once(':') else { return false };
    let ip = ip.trim_start_matches('[').trim_end_matches(']');
    ip.parse::<IpAddr>().map_or(port == "0", |ip| ip.is_loopback())
}

/// An IP address, or a name that stands in its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Host {
    /// An IP address.
    Ip(IpAddr),
    /// A name, which has to be resolved for each connection.
    Name(HostName),
}

/// A host name that is stored inline, because a packet can carry hundreds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct HostName {
    len: u8,
    bytes: [u8; NAME_BYTES_MAX],
}

impl HostName {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        core::str::from_utf8(&self.bytes[..self.len.into()]).expect("a name is ASCII")
    }
}

impl fmt::Debug for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

/// The text is neither an IP address nor a name of at most [`NAME_BYTES_MAX`] characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidHost;

impl FromStr for Host {
    type Err = InvalidHost;

    fn from_str(text: &str) -> Result<Self, InvalidHost> {
        if let Ok(ip) = text.parse() {
            return Ok(Self::Ip(ip));
        }
        // A resolver would take a mistyped address such as 10.0.1 for another address.
        let is_numeric = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        if is_numeric || !is_plain || text.len() > NAME_BYTES_MAX {
            return Err(InvalidHost);
        }
        let mut bytes = [0; NAME_BYTES_MAX];
        bytes[..text.len()].copy_from_slice(text.as_bytes());
        Ok(Self::Name(HostName { len: text.len() as u8, bytes }))
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(ip) => ip.fmt(f),
            Self::Name(name) => f.write_str(name.as_str()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn a_host_is_an_address_or_a_short_plain_name() {
        for ip in ["192.0.2.1", "::1"] {
            assert_eq!(ip.parse(), Ok(Host::Ip(ip.parse().unwrap())));
        }
        for name in ["redis-1", "shop_redis_1", "3f2a9c", "a.example.", &"n".repeat(45)] {
            assert_eq!(name.parse::<Host>().unwrap().to_string(), name);
        }
        for bad in ["", "192.0.2", "192.0.2.256", "a b", "a,b", "a:6379", "a@b", "a\n", "caf\u{e9}", &"n".repeat(46)] {
            assert_eq!(bad.parse::<Host>(), Err(InvalidHost), "{bad}");
        }
    }
}
