//! The names under which the admin port answers.
//!
//! A web page can point a name of its own at this machine (DNS rebinding), and its scripts may then read whatever the port sends
//! for that name. The browser still tells the name in the header `Host`, and no script can change that header.

use std::net::{Ipv4Addr, Ipv6Addr};

/// The machine's name, and the words of `admin-hosts`.
#[derive(Clone, Debug)]
pub struct Hosts(pub Vec<String>);

impl Hosts {
    /// Whether a value of the header `Host` is an IP address or one of the port's names. An empty value passes, because browsers always
    /// send the header.
    pub fn has(&self, header: &[u8]) -> bool {
        let Ok(header) = str::from_utf8(header) else { return false };
        // The port is not compared, because a tunnel or a container's mapping changes it.
        let host = match header.rsplit_once(':') {
            Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
            Some(_) | None => header,
        };
        if let Some(inner) = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            return inner.parse::<Ipv6Addr>().is_ok();
        }
        let is_named = |own: &str| own.trim_end_matches('.').eq_ignore_ascii_case(host.trim_end_matches('.'));
        header.is_empty()
            || host.parse::<Ipv4Addr>().is_ok()
            || is_named("localhost")
            || self.0.iter().any(|own| own == "*" || is_named(own))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_and_whole_names_are_own() {
        let hosts = Hosts(vec!["db.example".into()]);
        for own in ["", "127.0.0.1", "192.0.2.1:80", "[::1]", "[::1]:9121", "LocalHost:1", "DB.example.:9121"] {
            assert!(hosts.has(own.as_bytes()), "{own}");
        }
        for other in
            ["example", "a.db.example", "db.example.net", "localhost.example", "127.0.0.1.example:80", "[a.b]", ":80"]
        {
            assert!(!hosts.has(other.as_bytes()), "{other}");
        }
        assert!(Hosts(vec!["*".into()]).has(b"example"));
    }
}
