//! Rules about the users and options that a group shares under `replicate-acl` and `replicate-config`.
//!
//! A change that is under way makes digests differ for a moment, so only what is still so at the end of the sample is reported.

use super::Findings;
use super::Severity::{Note, Warning};
use crate::doctor::facts::{Facts, Server};
use client::health::Cure;
use client::server::SHARING_OPTIONS;
use client::topology::Drift;

/// The drifts that are still there at the end of the sample.
pub(super) fn lasting_drifts(facts: &Facts) -> Vec<(usize, Drift)> {
    let lasting = |(at, drift)| match drift {
        Drift::OptionOff(_) | Drift::Unapplied(_) => Some((at, drift)),
        Drift::Lags(primary) | Drift::Differs(primary) => {
            Some((at, lasting_drift_of_table(facts.server(at)?, facts.server(primary)?)?))
        }
        Drift::ShardDiffers(model) => {
            let both = [facts.server(at)?, facts.server(model)?];
            let is_steady = |server: Server| {
                server.later().is_some_and(|later| later.sharing.cluster_digest == server.own.sharing.cluster_digest)
            };
            both.into_iter().all(is_steady).then_some((at, drift))
        }
    };
    facts.topology.drifts().into_iter().filter_map(lasting).collect()
}

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    let servers = facts.servers();
    for server in &servers {
        files(*server, found);
    }
    for (index, option) in SHARING_OPTIONS.into_iter().enumerate() {
        if servers.iter().any(|server| server.own.sharing.options[index] == Some(true)) {
            for server in servers.iter().filter(|server| server.own.sharing.options[index].is_none()) {
                let reason =
                    format!("{} does not have {option}, so it ignores what the others share.", server.release());
                let cure = "Make each such change on this server too, or replace it by a release of Rekindle that has the option.";
                found.add(Note, "sharing-off", &[server.at], &reason, cure);
            }
        }
    }
}

fn files(server: Server, found: &mut Findings) {
    let save = if server.own.settings.as_ref().is_some_and(|settings| settings.has_local_file) {
        Cure::from("make the user lines of ")
            .then(Cure::LocalFile)
            .then(" agree with ACL LIST, and run ")
            .then(Cure::Restart)
    } else {
        "run ACL SAVE, or without an aclfile CONFIG REWRITE".into()
    };
    if server.own.sharing.files_grant_more {
        let reason = "The server's files give a user a password or a right that the group's shared users do not have. The group's users win, \
            but a start without data would grant it.";
        let cure = Cure::from("The log names a user, unless hide-user-data-from-log is on. To keep the group's, ")
            .then(save)
            .then(". If the files are right, run ACL LOAD, ACL SETUSER or CONFIG SET requirepass on the primary.");
        found.add(Warning, "shared-files-differ", &[server.at], reason, cure);
    } else if server.own.sharing.files_grant_less {
        let reason = "The group's shared users have users or rights that the server's files lack. Removing them from a file does not revoke them.";
        let cure = Cure::from("To keep them, ")
            .then(save)
            .then(". To revoke them, run ACL DELUSER or ACL SETUSER on the primary.");
        found.add(Note, "shared-files-differ", &[server.at], reason, cure);
    }
}

fn lasting_drift_of_table(replica: Server, primary: Server) -> Option<Drift> {
    let (later, primary_digest) = (replica.later()?, primary.later().map(|later| &later.sharing.digest));
    if later.sharing.digest != replica.own.sharing.digest || Some(&later.sharing.digest) == primary_digest {
        return None;
    }
    if primary.own.replication.offset > later.replication.offset {
        Some(Drift::Lags(primary.at))
    } else {
        (primary_digest == Some(&primary.own.sharing.digest)).then_some(Drift::Differs(primary.at))
    }
}
