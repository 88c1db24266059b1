//! Which nodes the cluster bus knows, and what that means for a replica (rule 61).
//!
//! The record of a shard has no room for removed machines, so each member asks its own view of the cluster. That view
//! only withholds data and chooses among the changes that rule 12 allows. No majority depends on it.

use crate::api::HostPort;
use repl::mutants::{Mutant, breaks};
use repl::{Contact, NodeId};

/// The other nodes of a cluster, as this server sees them. It is empty outside a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    own_id: Option<NodeId>,
    peers: Vec<NodeId>,
    siblings: Vec<Sibling>,
    forgotten: Vec<NodeId>,
    /// With `group-shard`, the servers in the option `group`.
    configured: Vec<HostPort>,
}

/// Another node of this server's shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sibling {
    /// Its ID on the bus.
    pub id: NodeId,
    /// Its address and its host name.
    pub hosts: Vec<String>,
    /// The port on which it serves replicas.
    pub port: u16,
}

impl Sibling {
    /// A replica without cluster mode names no ID, so only its address is left to go by.
    fn is(&self, replica: &Contact) -> bool {
        if let Some(id) = replica.node_id {
            return id == self.id;
        }
        replica.port == self.port && self.hosts.iter().any(|host| host == replica.ip() || *host == replica.seen_ip)
    }
}

/// What a replica is to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The bus has nothing against the replica.
    Good,
    /// The replica names no ID, no node of the shard has its address, and some node has been forgotten.
    Doubtful,
    /// The bus does not know the replica's ID. It may be new, or may have been forgotten before this server joined.
    Unknown,
    /// The operator has removed the replica with `CLUSTER FORGET`.
    Forgotten,
}

impl Standing {
    /// Whether a replica that is no listed voter gets data. A doubtful one may be a plain replica outside the cluster.
    pub fn gets_data(self) -> bool {
        match self {
            Self::Good | Self::Doubtful => true,
            Self::Unknown | Self::Forgotten => false,
        }
    }
}

impl Roster {
    /// The view of the node `own_id`. The siblings are among the peers.
    pub fn new(own_id: NodeId, peers: Vec<NodeId>, siblings: Vec<Sibling>, forgotten: Vec<NodeId>) -> Self {
        if breaks(Mutant::QuorumServesForgotten) {
            return Self::default();
        }
        Self { own_id: Some(own_id), peers, siblings, forgotten, configured: Vec::new() }
    }

    /// Keeps out each replica without cluster mode that is neither a sibling nor one of these servers. A conversion drops
    /// the record's list of removed machines, which would otherwise return.
    pub fn limited_to(self, configured: Vec<HostPort>) -> Self {
        Self { configured, ..self }
    }

    fn is_excluded(&self, replica: &Contact) -> bool {
        // A group's machine announces its name. Its connection may come from an address that several machines share.
        let is_at = |host: &str, port: u16| port == replica.port && host == replica.ip();
        let is_configured = self.configured.iter().any(|(host, port)| is_at(host, *port));
        let is_sibling = self.siblings.iter().any(|own| own.hosts.iter().any(|host| is_at(host, own.port)));

        !self.configured.is_empty() && !is_configured && !is_sibling
    }

    pub(crate) fn own_id(&self) -> Option<NodeId> {
        self.own_id
    }

    pub(crate) fn standing_of(&self, replica: &Contact) -> Standing {
        match replica.node_id {
            Some(id) if self.peers.contains(&id) => Standing::Good,
            Some(id) if self.forgotten.contains(&id) => Standing::Forgotten,
            // A server that has met nobody has lost its own view, and must be able to hand its role over.
            Some(_) if self.peers.is_empty() && self.forgotten.is_empty() => Standing::Good,
            Some(_) => Standing::Unknown,
            None if self.is_excluded(replica) => Standing::Unknown,
            None if self.siblings.iter().any(|sibling| sibling.is(replica)) => Standing::Good,
            None if self.forgotten.is_empty() => Standing::Good,
            None => Standing::Doubtful,
        }
    }

    /// Whether some node has been forgotten, and each one that is left in the shard is among these replicas. Any
    /// further voter then belongs to no node. That finds a dead voter, whose node ID this server may never have heard.
    pub(crate) fn leaves_only(&self, replicas: &[&Contact]) -> bool {
        let is_connected = |sibling: &Sibling| replicas.iter().any(|replica| sibling.is(replica));
        !self.forgotten.is_empty() && self.siblings.iter().all(is_connected)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node `a`, with the sibling `b` at `db2:6379` and the node `c` of another shard.
    fn roster(forgotten: &[NodeId]) -> Roster {
        let sibling = Sibling { id: [b'b'; 40], hosts: vec!["db2".into()], port: 6379 };
        Roster::new([b'a'; 40], vec![[b'b'; 40], [b'c'; 40]], vec![sibling], forgotten.into())
    }

    fn replica(id: Option<u8>, host: &str) -> Contact {
        Contact { node_id: id.map(|digit| [digit; 40]), announced_ip: host.into(), port: 6379, ..Contact::default() }
    }

    #[test]
    fn an_address_counts_only_for_a_replica_that_names_no_id() {
        for (id, host, standing) in [
            (Some(b'b'), "elsewhere", Standing::Good),
            (Some(b'c'), "elsewhere", Standing::Good),
            (Some(b'e'), "db2", Standing::Unknown),
            (Some(b'f'), "db2", Standing::Forgotten),
            (None, "db2", Standing::Good),
            (None, "elsewhere", Standing::Doubtful),
        ] {
            assert_eq!(roster(&[[b'f'; 40]]).standing_of(&replica(id, host)), standing, "{id:?} at {host}");
            assert_eq!(Roster::default().standing_of(&replica(id, host)), Standing::Good);
        }
        assert_eq!(roster(&[]).standing_of(&replica(None, "elsewhere")), Standing::Good);
    }

    #[test]
    fn a_converted_group_takes_no_unconverted_server_that_it_does_not_list() {
        let roster = roster(&[]).limited_to(vec![("db3".into(), 6379)]);
        for (id, host, gets_data) in
            [(None, "db2", true), (None, "db3", true), (None, "db4", false), (Some(b'b'), "db4", true)]
        {
            assert_eq!(roster.standing_of(&replica(id, host)).gets_data(), gets_data, "{id:?} at {host}");
        }
        assert!(!roster.standing_of(&Contact { seen_ip: "db2".into(), ..replica(None, "db4") }).gets_data());
    }

    #[test]
    fn a_silent_voter_may_be_any_sibling_that_is_not_connected() {
        let sibling = replica(Some(b'b'), "db2");
        assert!(roster(&[[b'f'; 40]]).leaves_only(&[&sibling]));
        assert!(!roster(&[[b'f'; 40]]).leaves_only(&[&replica(Some(b'f'), "db2")]));
        assert!(!roster(&[]).leaves_only(&[&sibling]));
    }
}
