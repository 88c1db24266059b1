//! Which servers do not have the users and options that their group shares. The verdict on health reports this.

use super::{LinkState, Node, Role, Topology};

/// The options that make a server apply shared entries, each with its field of `INFO`.
pub const SHARING_OPTIONS: [(&str, &str); 3] = [
    ("replicate-acl", "replicate_acl"),
    ("replicate-config", "replicate_config"),
    ("replicate-functions", "replicate_functions"),
];

/// How a server departs from what its group shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drift {
    /// The server has this option off, and another server has it on.
    OptionOff(&'static str),
    /// The server's shared table differs from that of the primary at this index, and the server's replication offset is behind.
    Lags(usize),
    /// The server's shared table differs from that of the primary at this index, although its replication offset is not behind.
    Differs(usize),
    /// The server cannot apply this many entries.
    Unapplied(u64),
    /// The server is a primary whose cluster digest differs from the most common digest, which the primary at this index has.
    ShardDiffers(usize),
}

impl Topology {
    /// All drifts, each with the index of its server. Nodes answer at different moments, so a change in progress can show as a drift.
    pub fn drifts(&self) -> Vec<(usize, Drift)> {
        let mut drifts = Vec::new();
        for (option, field) in SHARING_OPTIONS {
            if self.nodes.iter().any(|node| node.field(field) == "1") {
                let without = (0..self.nodes.len()).filter(|at| self.nodes[*at].field(field) == "0");
                drifts.extend(without.map(|at| (at, Drift::OptionOff(option))));
            }
        }
        for tree in self.trees() {
            let root = tree[0].0;
            for (at, _) in tree {
                drifts.extend(self.drift_from(root, &self.nodes[at]).map(|drift| (at, drift)));
                if let Ok(count @ 1..) = self.nodes[at].field("shared_unapplied").parse() {
                    drifts.push((at, Drift::Unapplied(count)));
                }
            }
        }
        if self.is_cluster() {
            drifts.extend(self.drifts_of_shards());
        }
        drifts
    }

    fn drift_from(&self, root: usize, replica: &Node) -> Option<Drift> {
        let (primary, digest) = (&self.nodes[root], replica.field("shared_digest"));
        // Under a primary that shares nothing, each replica keeps the entries that it had.
        let shares = ["shared_acl", "shared_config"].iter().any(|field| primary.field(field) == "1");
        let follows = replica.link.is_some_and(|link| link.state == LinkState::Up)
            && replica.field("master_replid") == primary.field("master_replid");
        if !shares || !follows || digest.is_empty() || digest == primary.field("shared_digest") {
            return None;
        }
        let offset = |node: &Node| node.field("master_repl_offset").parse::<u64>().unwrap_or(0);
        Some(if offset(replica) < offset(primary) { Drift::Lags(root) } else { Drift::Differs(root) })
    }

    fn drifts_of_shards(&self) -> Vec<(usize, Drift)> {
        let mut primaries = self.with_role(Role::Primary);
        primaries.retain(|at| SHARING_OPTIONS.iter().any(|(_, field)| self.nodes[*at].field(field) == "1"));
        let digest = |at: usize| self.nodes[at].field("shared_cluster_digest");
        let holders = |at: &usize| primaries.iter().filter(|other| digest(**other) == digest(*at)).count();
        // `max_by_key` returns the last of equal items, so reverse the list to get the first.
        let Some(model) = primaries.iter().copied().rev().max_by_key(holders) else { return Vec::new() };
        primaries.retain(|at| digest(*at) != digest(model));
        primaries.into_iter().map(|at| (at, Drift::ShardDiffers(model))).collect()
    }
}
