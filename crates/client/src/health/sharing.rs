//! Servers that do not have the users and options which their group shares.

use super::Severity::Warning;
use super::{Findings, how_to_set};
use crate::topology::{Drift, Topology};

pub(super) const DIFFER: &str = "Users or settings differ";

pub(super) fn examine(topology: &Topology, drifts: &[(usize, Drift)], found: &mut Findings) {
    let address = |at: usize| topology.nodes[at].address.bracketed();
    for &(at, drift) in drifts {
        match drift {
            Drift::OptionOff(option) => {
                let reason = format!(
                    "{option} is off here and on elsewhere. This server ignores what the others share, and as a primary passes no change on."
                );
                let Some(server) = topology.nodes[at].server() else { continue };
                let cure = how_to_set(server, option, "yes");
                found.add(Warning, "sharing-off", &[at], &reason, cure).summarize(DIFFER);
            }
            Drift::Lags(primary) => {
                let reason = format!(
                    "The replica is behind {}, and lacks a change of the shared users or settings. A failover to it could undo that change.",
                    address(primary)
                );
                let cure = "Check its CPU, its disk, its SLOWLOG and the network.";
                found.add(Warning, "shared-lagging", &[at], &reason, cure).summarize("Users or settings lag");
            }
            Drift::Differs(primary) => {
                let reason = format!(
                    "The replica has the writes of {}, and yet other shared users or settings.",
                    address(primary)
                );
                let cure = if topology.is_cluster() || topology.nodes[at].quorum().is_some() {
                    "Compare SHARED LIST on both. A full sync brings the primary's: restart the replica without its data files."
                } else {
                    "Compare SHARED LIST on both. A full sync brings the primary's: send the replica REPLICAOF NO ONE, then REPLICAOF again."
                };
                found.add(Warning, "shared-differs", &[at], &reason, cure).summarize(DIFFER);
            }
            Drift::Unapplied(count) => {
                let reason = format!(
                    "The server cannot apply {count} of the shared entries. Such a user is off here, and such an option keeps its value."
                );
                let cure = "SHARED LIST on this server names them, with the reasons. Upgrade it, or change them on the primary.";
                found.add(Warning, "shared-unapplied", &[at], &reason, cure).summarize(DIFFER);
            }
            Drift::ShardDiffers(model) => {
                let reason = format!(
                    "The shared users, settings or functions of this shard are not those of {}.",
                    address(model)
                );
                let cure = "Changes spread once the primaries reach and can log in to each other. Check CLUSTER NODES, masterauth and the logs of both, and compare SHARED LIST.";
                found.add(Warning, "shared-shards-differ", &[at], &reason, cure).summarize(DIFFER);
            }
        }
    }
}
