//! The settings that `primary-port` and `tls-primary-port` cannot be combined with.

use super::Config;

impl Config {
    /// The first conflict, as the option to change and the reason.
    pub fn primary_port_conflict(&self) -> Option<(&'static str, String)> {
        let is_secure = self.tls_primary_port.get() > 0;
        let option = if is_secure { "tls-primary-port" } else { "primary-port" };
        if !is_secure && self.primary_port.get() == 0 {
            None
        } else if self.sentinel {
            Some((option, format!("{option} is for data servers: a sentinel relays nothing")))
        } else if self.is_cluster() {
            Some((
                option,
                format!("{option} cannot be combined with cluster mode, where each slot has its own primary"),
            ))
        } else if is_secure && !self.tls_replication {
            let why =
                "tls-primary-port needs 'tls-replication yes': otherwise a replica would relay its clients unencrypted";
            Some(("tls-replication", why.into()))
        } else {
            None
        }
    }
}
