//! `--proxy-port`: where the application reaches its proxy. The admin folder records it, since the tools rewrite the
//! application's folder.

use super::Error;
use super::files::{self, Entry};
use base::machine::PROXY_PORT;
use std::fmt;
use std::path::Path;
use std::str::FromStr;

/// The file with the option's value. A group that has never had the option lacks it.
const FILE: &str = "proxy-port";

/// The port of a proxy, which also takes the one below for its probes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProxyPort(u16);

impl ProxyPort {
    pub const DEFAULT: Self = Self(PROXY_PORT);

    /// The port that an admin folder has recorded, or else the default.
    pub fn of_folder(admin: &Path) -> Result<Self, Error> {
        let path = admin.join(FILE);
        let Some(bytes) = files::read(&path)? else { return Ok(Self::DEFAULT) };
        String::from_utf8_lossy(&bytes).trim().parse().map_err(|_| Error::BadProxyPort(path))
    }

    pub fn get(self) -> u16 {
        self.0
    }

    /// The file that records this port.
    pub fn file(self) -> Entry {
        Entry::public(FILE, format!("{self}\n"))
    }

    /// A warning if this proxy could not run beside one with the default port, which is the usual reason for another.
    pub fn warning(self) -> Option<String> {
        if self.0.abs_diff(PROXY_PORT) != 1 {
            return None;
        }
        Some(format!(
            "each proxy also takes the port below its own, so {self} collides with a proxy at {PROXY_PORT}. \
             Beside such a one, use {}",
            PROXY_PORT - 2
        ))
    }
}

impl FromStr for ProxyPort {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse() {
            Ok(port @ 2..) => Ok(Self(port)),
            Ok(_) | Err(_) => Err("write a port from 2 to 65535; the proxy also takes the one below"),
        }
    }
}

impl fmt::Display for ProxyPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
