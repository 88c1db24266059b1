//! Which servers do not have the users and options that their group shares. `doctor` and the live picture both report this.

use super::{LinkState, Node, Role, Topology};

/// The options that make a server follow shared entries, each with its field of `INFO`.
pub const SHARING_OPTIONS: [(&str, &str); 3] = [
    ("replicate-acl", "replicate_acl"),
    ("replicate-config", "replicate_config"),
    ("replicate-functions", "replicate_functions"),
];

/// How a server departs from what its group shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drift {
    /// It has this option off, and another server has it on.
    OptionOff(&'static str),
    /// Its table is not that of the primary at this position, and its offset is behind.
    Lags(usize),
    /// The same, although its offset is not behind.
    Differs(usize),
    /// It cannot apply this many entries.
    Unapplied(u64),
    /// It is a primary, and what has spread to it is not what most primaries of its cluster have, such as the one at this position.
    ShardDiffers(usize),
}

impl Topology {
    /// The drifts, each with its server. Nodes answer at different moments, so a change that is under way can show as one.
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
        // Of equal maxima the last one wins, and the model should be the first.
        let Some(model) = primaries.iter().copied().rev().max_by_key(holders) else { return Vec::new() };
        primaries.retain(|at| digest(*at) != digest(model));
        primaries.into_iter().map(|at| (at, Drift::ShardDiffers(model))).collect()
    }
}
