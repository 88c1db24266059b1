//! What a process is, and what follows from that for its ports, its limits and its messages.
//!
//! Code outside this file asks for the fact that it needs. Where the kinds run different code, it matches on all of them.

use super::Config;

/// What a process is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `rekindle server`.
    Server,
    /// `rekindle sentinel`.
    Sentinel,
    /// `rekindle proxy`.
    Proxy,
}

impl Kind {
    /// Whether the process runs its clients' requests itself. A proxy relays each client, whichever socket that has come to.
    #[inline]
    pub fn runs_requests(self) -> bool {
        match self {
            Self::Server | Self::Sentinel => true,
            Self::Proxy => false,
        }
    }

    /// The letter in each line of the log, unless that follows the role in replication.
    pub fn log_letter(self) -> Option<u8> {
        match self {
            Self::Server => None,
            Self::Sentinel => Some(b'X'),
            Self::Proxy => Some(b'P'),
        }
    }

    /// What the log calls the part of the process that relays clients.
    pub fn relay_name(self) -> &'static str {
        match self {
            Self::Server | Self::Sentinel => "primary-port",
            Self::Proxy => "The proxy",
        }
    }
}

impl Config {
    /// What this process is.
    #[inline]
    pub fn kind(&self) -> Kind {
        if self.proxied.is_some() {
            Kind::Proxy
        } else if self.sentinel {
            Kind::Sentinel
        } else {
            Kind::Server
        }
    }

    /// Whether this process neither loads nor saves data.
    #[inline]
    pub fn has_no_data(&self) -> bool {
        self.kind() != Kind::Server
    }

    /// Whether some clients of this process are relayed to a primary. A proxy may have only a Unix socket for them.
    pub fn relays_clients(&self) -> bool {
        self.primary_port.get() > 0 || self.tls_primary_port.get() > 0 || !self.kind().runs_requests()
    }

    /// Whether the primary of relayed clients is that of a commit quorum. `is_member` says that this server is in one.
    pub fn relays_to_quorum(&self, is_member: bool) -> bool {
        match self.kind() {
            Kind::Server | Kind::Sentinel => is_member,
            Kind::Proxy => true,
        }
    }

    /// The port that the log names at the start.
    pub fn main_port(&self) -> u16 {
        match self.kind() {
            Kind::Server | Kind::Sentinel => self.any_port(),
            Kind::Proxy => self.primary_port.get() as u16,
        }
    }
}
