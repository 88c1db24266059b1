//! What a founding still lacks, for the replies of `QUORUM FOUND` and `REPLICAOF NO ONE FORCE`.

use crate::api::HostPort;
use std::fmt;

/// Why a group does not serve yet. The command stays in force, and takes effect once the shortfall is resolved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shortfall {
    /// How many more voting servers the group needs.
    pub servers: usize,
    /// The replicas whose user may not run `REPLICAOF` on this server.
    pub without_right: Vec<HostPort>,
    /// The replicas that do not let this server log in or run `QUORUM`.
    pub refusing: Vec<HostPort>,
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let servers = if self.servers == 1 { "server" } else { "servers" };
        write!(f, "the group serves nothing until it has {} more voting {servers}", self.servers)?;
        for (host, port) in &self.without_right {
            write!(f, ". The user of the replica {host}:{port} needs +replicaof +quorum on this server")?;
        }
        for (host, port) in &self.refusing {
            write!(
                f,
                ". The replica {host}:{port} refuses this server's masteruser, which needs +replicaof +quorum there"
            )?;
        }
        Ok(())
    }
}
