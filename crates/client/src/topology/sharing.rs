//! Which servers do not have the users and options that their group shares. The verdict on health reports this.

use super::{LinkState, Role, Seen, Topology};
use crate::server::SHARING_OPTIONS;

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
        for (index, option) in SHARING_OPTIONS.into_iter().enumerate() {
            let with = |value| self.servers().filter(move |seen| seen.server.sharing.options[index] == Some(value));
            if with(true).next().is_some() {
                drifts.extend(with(false).map(|seen| (seen.at, Drift::OptionOff(option))));
            }
        }
        for tree in self.trees() {
            let root = self.server(tree[0].0);
            for seen in tree.into_iter().filter_map(|(at, _)| self.server(at)) {
                drifts.extend(root.and_then(|root| drift_from(root, seen)).map(|drift| (seen.at, drift)));
                if let count @ 1.. = seen.server.sharing.unapplied {
                    drifts.push((seen.at, Drift::Unapplied(count)));
                }
            }
        }
        if self.is_cluster() {
            drifts.extend(self.drifts_of_shards());
        }
        drifts
    }

    fn drifts_of_shards(&self) -> Vec<(usize, Drift)> {
        let shares = |seen: &Seen| seen.node.role == Role::Primary && seen.server.sharing.options.contains(&Some(true));
        let mut primaries: Vec<Seen> = self.servers().filter(shares).filter(|seen| !self.is_outside(seen.at)).collect();
        let agree = |one: &Seen, other: &Seen| one.server.sharing.cluster_digest == other.server.sharing.cluster_digest;
        let holders = |seen: &Seen| primaries.iter().filter(|other| agree(seen, other)).count();
        // `max_by_key` returns the last of equal items, so reverse the list to get the first.
        let Some(model) = primaries.iter().copied().rev().max_by_key(holders) else { return Vec::new() };
        primaries.retain(|seen| !agree(seen, &model));
        primaries.into_iter().map(|seen| (seen.at, Drift::ShardDiffers(model.at))).collect()
    }
}

fn drift_from(root: Seen, replica: Seen) -> Option<Drift> {
    let (primary, own) = (root.server, replica.server);
    // Under a primary that shares nothing, each replica keeps the entries that it had.
    let shares = primary.sharing.has_users || primary.sharing.has_options;
    let is_linked = replica.node.link.is_some_and(|link| link.state == LinkState::Up);
    let follows = is_linked && own.replication.id == primary.replication.id;
    if !shares || !follows || own.sharing.digest.is_empty() || own.sharing.digest == primary.sharing.digest {
        return None;
    }
    Some(if own.replication.offset < primary.replication.offset {
        Drift::Lags(root.at)
    } else {
        Drift::Differs(root.at)
    })
}
