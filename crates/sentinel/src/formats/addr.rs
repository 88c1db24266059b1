//! Addresses: a host as it was named, its IP address as far as it is known, and a port.

use crate::limits::HOST_BYTES_MAX;
use alloc::string::String;
use core::net::IpAddr;

/// Where an instance is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Addr {
    /// The name or address as it was given.
    pub host: String,
    /// For a name, the one of its addresses that answered last. An unresolved name has none.
    pub ip: Option<IpAddr>,
    /// 0 means that there is nothing to connect to.
    pub port: u16,
}

impl Addr {
    /// Whether both mean the same place: by address, or by name while addresses are unknown.
    pub fn same(&self, other: &Addr) -> bool {
        self.port == other.port
            && ((self.ip.is_some() && self.ip == other.ip) || self.host.eq_ignore_ascii_case(&other.host))
    }
}

/// Why there is no address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddrError {
    /// Neither an IP address nor a host name.
    Host,
    /// A host name, while names are not resolved.
    Name,
}

/// Whether `host` can be a host name or an IP address at all.
pub(crate) fn is_host(host: &str) -> bool {
    !host.is_empty()
        && host.len() <= HOST_BYTES_MAX
        && host.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_' | b':' | b'%'))
}

/// A port from text: 1 to 65535.
pub(crate) fn parse_port(text: &str) -> Option<u16> {
    (!text.starts_with('+')).then(|| text.parse().ok()).flatten().filter(|port| *port != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_and_hosts_are_checked() {
        for (text, port) in [("1", Some(1)), ("65535", Some(65535)), ("0", None), ("65536", None), ("+5", None)] {
            assert_eq!(parse_port(text), port, "{text}");
        }
        for (text, fine) in
            [("a.b-c_d", true), ("::1", true), ("", false), ("a b", false), ("a,b", false), ("a\n", false)]
        {
            assert_eq!(is_host(text), fine, "{text}");
        }
    }
}
