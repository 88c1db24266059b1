//! Rules about the users and options that a group shares under `replicate-acl` and `replicate-config`.
//!
//! A change that is under way makes digests differ for a moment, so only what is still so at the end of the sample is reported.

use super::Findings;
use super::Severity::{Note, Warning};
use crate::doctor::facts::{Facts, Server};
use client::topology::{Drift, SHARING_OPTIONS};

/// The drifts that are still there at the end of the sample.
pub(super) fn lasting_drifts(facts: &Facts) -> Vec<(usize, Drift)> {
    let lasting = |(at, drift)| match drift {
        Drift::OptionOff(_) | Drift::Unapplied(_) => Some((at, drift)),
        Drift::Lags(primary) | Drift::Differs(primary) => {
            Some((at, lasting_drift_of_table(facts.server(at)?, facts.server(primary)?)?))
        }
        Drift::ShardDiffers(model) => {
            let both = [facts.server(at)?, facts.server(model)?];
            both.iter().all(|server| is_steady(*server, "shared_cluster_digest")).then_some((at, drift))
        }
    };
    facts.topology.drifts().into_iter().filter_map(lasting).collect()
}

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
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

fn lasting_drift_of_table(replica: Server, primary: Server) -> Option<Drift> {
    if !is_steady(replica, "shared_digest")
        || replica.later_field("shared_digest") == primary.later_field("shared_digest")
    {
        return None;
    }
    let reached = replica.later_field("master_repl_offset").parse().unwrap_or(0);
    if primary.report.count("master_repl_offset") > reached {
        Some(Drift::Lags(primary.at))
    } else {
        is_steady(primary, "shared_digest").then_some(Drift::Differs(primary.at))
    }
}
