//! Rules about the users and options that a group shares under `replicate-acl` and `replicate-config`.
//!
//! A change that is under way makes digests differ for a moment, so only what is still so at the end of the sample is reported.

use super::Findings;
use super::Severity::{Note, Warning};
use crate::doctor::facts::{Facts, Server};
use client::topology::{Drift, SHARING_OPTIONS};

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    for (at, drift) in facts.topology.drifts() {
        match drift {
            Drift::OptionOff(option) => {
                let reason = format!(
                    "{option} is off here and on elsewhere. This server ignores what the others share, and as a primary passes no change on."
                );
                let cure = format!("CONFIG SET {option} yes, then CONFIG REWRITE.");
                found.add(Warning, "sharing-off", &[at], &reason, &cure);
            }
            Drift::Lags(primary) | Drift::Differs(primary) => {
                if let (Some(replica), Some(primary)) = (facts.server(at), facts.server(primary)) {
                    table(facts, replica, primary, found);
                }
            }
            Drift::Unapplied(count) => {
                let reason = format!(
                    "The server cannot apply {count} of the shared entries. Such a user is off here, and such an option keeps its value."
                );
                let cure = "SHARED LIST on this server names them, with the reasons. Upgrade it, or change them on the primary.";
                found.add(Warning, "shared-unapplied", &[at], &reason, cure);
            }
            Drift::ShardDiffers(model) => {
                if let (Some(own), Some(model)) = (facts.server(at), facts.server(model)) {
                    shard(facts, own, model, found);
                }
            }
        }
    }
    let servers = facts.servers();
    for server in &servers {
        files(*server, found);
    }
    for (option, field) in SHARING_OPTIONS {
        if servers.iter().any(|server| server.field(field) == "1") {
            for server in servers.iter().filter(|server| server.field(field).is_empty()) {
                let reason =
                    format!("{} does not have {option}, so it ignores what the others share.", server.release());
                let cure = "Make each such change on this server too, or replace it by a release of Rekindle that has the option.";
                found.add(Note, "sharing-off", &[server.at], &reason, cure);
            }
        }
    }
}

fn files(server: Server, found: &mut Findings) {
    let save = "ACL SAVE, or without an aclfile CONFIG REWRITE";
    if server.report.count("shared_files_granting") > 0 {
        let reason = "The server's files give a user a password or a right that the group's shared users do not have. The group's users win, \
            but a start without data would grant it.";
        let cure = format!(
            "The log names a user, unless hide-user-data-from-log is on. To keep the group's, run {save}. If the files are right, run ACL LOAD, ACL SETUSER or CONFIG SET requirepass on the primary."
        );
        found.add(Warning, "shared-files-differ", &[server.at], reason, &cure);
    } else if server.report.count("shared_files_lacking") > 0 {
        let reason = "The group's shared users have users or rights that the server's files lack. Removing them from a file does not revoke them.";
        let cure = format!("To keep them, run {save}. To revoke them, run ACL DELUSER or ACL SETUSER on the primary.");
        found.add(Note, "shared-files-differ", &[server.at], reason, &cure);
    }
}

fn is_steady(server: Server, field: &str) -> bool {
    server.field(field) == server.later_field(field)
}

fn table(facts: &Facts, replica: Server, primary: Server, found: &mut Findings) {
    if !is_steady(replica, "shared_digest")
        || replica.later_field("shared_digest") == primary.later_field("shared_digest")
    {
        return;
    }
    let (address, at) = (facts.address(primary.at), &[replica.at]);
    let reached = replica.later_field("master_repl_offset").parse().unwrap_or(0);
    if primary.report.count("master_repl_offset") > reached {
        let reason = format!(
            "The replica stays behind {address}, and lacks a change of the shared users or settings. A failover to it would undo that change."
        );
        found.add(Warning, "shared-lagging", at, &reason, "Check its CPU, its disk, its SLOWLOG and the network.");
    } else if is_steady(primary, "shared_digest") {
        let reason = format!("The replica has the writes of {address}, and yet other shared users or settings.");
        let cure = "Compare SHARED LIST on both. A full sync brings the primary's: send the replica REPLICAOF NO ONE, then REPLICAOF again. \
            In a commit quorum or a cluster, restart it without its data files.";
        found.add(Warning, "shared-differs", at, &reason, cure);
    }
}

fn shard(facts: &Facts, own: Server, model: Server, found: &mut Findings) {
    if is_steady(own, "shared_cluster_digest") && is_steady(model, "shared_cluster_digest") {
        let reason = format!(
            "The shared users, settings or functions of this shard are not those of {}.",
            facts.address(model.at)
        );
        let cure = "Changes spread once the primaries reach and can log in to each other. Check CLUSTER NODES, masterauth and the logs of both, and compare SHARED LIST.";
        found.add(Warning, "shared-shards-differ", &[own.at], &reason, cure);
    }
}
