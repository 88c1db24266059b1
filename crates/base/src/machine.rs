//! A machine of a group, as the option `group` and `rekindle init` name it, with its ports and the files of its folder.

use alloc::string::{String, ToString};
use core::fmt;
use core::net::{IpAddr, Ipv6Addr};
use core::str::FromStr;

/// The port of a machine that is written without one.
pub const DEFAULT_PORT: u16 = 6379;
/// The port of `rekindle proxy`, unless it is given another. Its probes and metrics have the port below. Both are free
/// on a server's machine too.
pub const PROXY_PORT: u16 = 6378;
/// The most machines that the option `group` may name.
pub const MACHINES_MAX: usize = 32;
/// The limits of DNS.
const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// The files in the folder that `group-secrets` names.
pub mod files {
    /// The certificate of the group's authority.
    pub const AUTHORITY: &str = "ca.crt";
    /// The machine's certificate.
    pub const CERTIFICATE: &str = "server.crt";
    /// The private key of that certificate.
    pub const KEY: &str = "server.key";
    /// The password with which the servers log in to each other.
    pub const SERVER_PASSWORD: &str = "server.password";
    /// The SHA-256 hash of the operator's password.
    pub const ADMIN_HASH: &str = "admin.sha256";
    /// The token of the admin port.
    pub const ADMIN_TOKEN: &str = "admin.token";
    /// The options of `rekindle proxy`, in the application's folder.
    pub const PROXY_OPTIONS: &str = "proxy.conf";
    /// The application's password, in that folder.
    pub const APP_PASSWORD: &str = "app.password";
    /// The password with which the proxy itself logs in, in that folder.
    pub const PROXY_PASSWORD: &str = "proxy.password";
    /// The URL of the proxy, in that folder.
    pub const PROXY_URL: &str = "url";
}

/// `HOST`, `HOST:PORT` or `[IPV6]:PORT`. The machine also uses the two ports after that one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Machine {
    /// A name in lower case, or an IP address in its usual form. Equal hosts are therefore equal texts.
    host: String,
    port: u16,
}

/// Why a text names no machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidMachine {
    /// The host is neither a name nor an IP address.
    Host,
    /// The host is an address such as 0.0.0.0, at which no machine can be reached.
    Unspecified,
    /// The port is no number, or leaves no room for the two ports after it.
    Port,
}

impl fmt::Display for InvalidMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Host => {
                "it is neither a host name nor an IP address. Write HOST or HOST:PORT, with spaces between the machines"
            }
            Self::Unspecified => "no machine can be reached at that address",
            Self::Port => "its port must be between 1 and 65533, since a machine also uses the next two",
        })
    }
}

impl core::error::Error for InvalidMachine {}

impl Machine {
    /// The machine with this host and port.
    ///
    /// # Errors
    /// The host or the port is invalid.
    pub fn new(host: &str, port: u16) -> Result<Self, InvalidMachine> {
        let host = match host.parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() => return Err(InvalidMachine::Unspecified),
            Ok(ip) => ip.to_string(),
            Err(_) if is_name(host) => host.to_ascii_lowercase(),
            Err(_) => return Err(InvalidMachine::Host),
        };
        if port == 0 || port > u16::MAX - 2 {
            return Err(InvalidMachine::Port);
        }
        Ok(Self { host, port })
    }

    /// The name or IP address, without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The port for other servers and for the operator.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The port for applications, which is the server's `primary-port`.
    pub fn app_port(&self) -> u16 {
        self.port + 1
    }

    /// The server's `admin-port`.
    pub fn admin_port(&self) -> u16 {
        self.port + 2
    }
}

fn is_name(text: &str) -> bool {
    let is_label = |label: &str| {
        let is_plain = label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        is_plain && (1..=LABEL_BYTES_MAX).contains(&label.len()) && !label.starts_with('-')
    };
    let name = text.strip_suffix('.').unwrap_or(text);
    // A resolver would take a mistyped address such as 10.0.1 for another address.
    let is_numeric = name.rsplit('.').next().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
    !is_numeric && name.len() <= NAME_BYTES_MAX && name.split('.').all(is_label)
}

impl FromStr for Machine {
    type Err = InvalidMachine;

    fn from_str(text: &str) -> Result<Self, InvalidMachine> {
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if text.parse::<Ipv6Addr>().is_err() && !text.ends_with(']') => {
                let number = crate::num::parse_i64(port.as_bytes()).and_then(|number| u16::try_from(number).ok());
                (host, number.ok_or(InvalidMachine::Port))
            }
            Some(_) | None => (text, Ok(DEFAULT_PORT)),
        };
        let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = Self::new(bracketed.filter(|ip| ip.parse::<Ipv6Addr>().is_ok()).unwrap_or(host), DEFAULT_PORT)?.host;
        Self::new(&host, port?)
    }
}

/// The shortest text that parses to the same machine.
impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.port, self.host.contains(':')) {
            (DEFAULT_PORT, _) => f.write_str(&self.host),
            (port, true) => write!(f, "[{}]:{port}", self.host),
            (port, false) => write!(f, "{}:{port}", self.host),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_a_host_with_an_optional_port() {
        for (text, host, port, shown) in [
            ("db1", "db1", 6379, "db1"),
            ("DB1.Example.:6379", "db1.example.", 6379, "db1.example."),
            ("shop_db-1:7000", "shop_db-1", 7000, "shop_db-1:7000"),
            ("192.0.2.1:65533", "192.0.2.1", 65533, "192.0.2.1:65533"),
            ("2001:DB8:0::1", "2001:db8::1", 6379, "2001:db8::1"),
            ("[::1]", "::1", 6379, "::1"),
            ("[::1]:7000", "::1", 7000, "[::1]:7000"),
        ] {
            let machine: Machine = text.parse().unwrap();
            assert_eq!((machine.host(), machine.port(), machine.to_string().as_str()), (host, port, shown));
            assert_eq!(shown.parse(), Ok(machine));
        }
    }

    #[test]
    fn a_mistyped_machine_is_refused_with_the_cause() {
        for host in ["", "db1,db2", "db1,", "a..b", "192.0.2", "192.0.2.256", "-tls", "a/b", "..", "[db1]"] {
            assert_eq!(host.parse::<Machine>(), Err(InvalidMachine::Host), "{host}");
        }
        for text in ["db1:", "db1:0", "db1:65534", "db1:x", "db1:-1", "[::1]:"] {
            assert_eq!(text.parse::<Machine>(), Err(InvalidMachine::Port), "{text}");
        }
        assert_eq!("0.0.0.0".parse::<Machine>(), Err(InvalidMachine::Unspecified));
    }
}
