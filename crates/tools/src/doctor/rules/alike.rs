//! What should be the same on all servers, because a failover sends the clients to another one: settings, users and versions.

use super::Severity::{Note, Warning};
use super::{Findings, disagreement};
use crate::doctor::facts::{Facts, SHARED_BY_CLUSTER, SHARED_BY_REPLICAS, Server};

/// How many differences between the users of two servers a reason names.
const USERS_MAX: usize = 5;

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    let servers = facts.servers();
    for tree in facts.trees() {
        settings(facts, &tree, &SHARED_BY_REPLICAS, found);
    }
    if facts.topology.is_cluster() {
        settings(facts, &servers, &SHARED_BY_CLUSTER, found);
    }
    users(facts, &facts.trees().concat(), found);
    versions(facts, &servers, found);
}

fn settings(facts: &Facts, servers: &[Server], names: &[&str], found: &mut Findings) {
    // A cluster does not use `databases`, and only Redis then reports it as 1.
    let is_cluster = facts.topology.is_cluster();
    for &name in names.iter().filter(|name| !is_cluster || **name != "databases") {
        let value = |server: &Server| {
            let value = server.setting(name)?;
            // Products print these flags in different orders.
            let flags = || (' '..='~').filter(|flag| value.contains(*flag)).collect();
            Some((server.at, if name == "notify-keyspace-events" { flags() } else { value.to_owned() }))
        };
        if let Some((nodes, words)) = disagreement(facts, servers.iter().filter_map(value).collect()) {
            let cure =
                format!("Give these servers the same {name}, in their files too, so that a failover changes nothing.");
            found.add(Warning, "settings-differ", &nodes, &format!("{name} is {words}."), &cure);
        }
    }
}

/// Compares each server with the first one, a primary, and with the first one of its own release.
fn users(facts: &Facts, servers: &[Server], found: &mut Findings) {
    let known: Vec<_> = servers.iter().filter_map(|server| Some((*server, server.users()?))).collect();
    for (server, own) in &known {
        let same_release = known.iter().find(|(other, _)| other.release() == server.release());
        for (model, theirs) in known.first().into_iter().chain(same_release) {
            let missing = theirs.keys().filter(|name| !own.contains_key(*name)).map(|name| (name, "is missing"));
            let differing = own.iter().filter_map(|(name, user)| match theirs.get(name) {
                Some(other) => Some((name, user.difference(other, model.release() == server.release())?)),
                None => Some((name, "is additional")),
            });
            let mut words: Vec<String> =
                missing.chain(differing).map(|(name, how)| format!("{name:.100} {how}")).collect();
            if words.len() > USERS_MAX {
                let more = words.split_off(USERS_MAX).len();
                words.push(format!("{more} more differ"));
            }
            if !words.is_empty() {
                let reason =
                    format!("The users differ from those of {}: {}.", facts.address(model.at), words.join("; "));
                let cure = "Users are not replicated. Give every server the same ACL file, and run ACL LOAD.";
                found.add(Warning, "users-differ", &[server.at], &reason, cure);
                break;
            }
        }
    }
}

fn versions(facts: &Facts, servers: &[Server], found: &mut Findings) {
    for replica in servers {
        let Some(primary) = replica.node.link.and_then(|link| facts.server(link.primary)) else { continue };
        // Formats do not change with the third number.
        if replica.report.product().0 == primary.report.product().0 && replica.version()[..2] < primary.version()[..2] {
            let reason = format!(
                "The replica runs {} and its primary {}, whose data and commands it may not understand.",
                replica.release(),
                primary.release()
            );
            found.add(
                Warning,
                "replica-older",
                &[replica.at],
                &reason,
                "Upgrade the replica. Replicas go first in an upgrade.",
            );
        }
    }
    if let Some((nodes, words)) =
        disagreement(facts, servers.iter().map(|server| (server.at, server.release())).collect())
    {
        let cure = "Finish the upgrade or the move. Until then, use only what all of these versions have.";
        found.add(Note, "versions-differ", &nodes, &format!("The servers run {words}."), cure);
    }
}
