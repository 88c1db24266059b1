//! What should be the same on all servers, because a failover sends the clients to another one: settings, users and versions.

use super::Findings;
use super::Severity::{Note, Warning};
use crate::doctor::facts::{Facts, SHARED_BY_CLUSTER, SHARED_BY_REPLICAS, Server};
use client::health::disagreement;
use client::topology::Drift;
use options::Mark;

/// How many differences between the users of two servers a reason names.
const USERS_MAX: usize = 5;

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    let servers = facts.servers();
    // A table that lags, differs or is not applied explains a difference in what is shared, and `sharing.rs` reports that.
    let mut drifts = facts.topology.drifts();
    drifts.retain(|(_, drift)| !matches!(drift, Drift::OptionOff(_)));
    let drifting: Vec<usize> = drifts.into_iter().map(|(at, _)| at).collect();
    for tree in facts.trees() {
        settings(facts, &tree, &SHARED_BY_REPLICAS, &drifting, found);
    }
    if facts.topology.is_cluster() {
        settings(facts, &servers, &SHARED_BY_CLUSTER, &drifting, found);
    }
    // After a failover all clients come to another machine.
    found.raise("settings-differ", "maxclients is ");
    // A server gets the users when it joins its shard.
    let mut joined = facts.trees().concat();
    joined.retain(|server| server.own.shard.is_none() || server.node.quorum().is_some_and(|own| own.has_joined()));
    users(facts, &joined, found);
    versions(facts, &servers, found);
}

fn settings(facts: &Facts, servers: &[Server], names: &[&str], drifting: &[usize], found: &mut Findings) {
    // A cluster does not use `databases`, and only Redis then reports it as 1.
    let is_cluster = facts.topology.is_cluster();
    for &name in names.iter().filter(|name| !is_cluster || **name != "databases") {
        // The verdict has judged the sizes of the machines.
        if name == "maxmemory" && servers.iter().all(|server| server.own.memory.is_limit_relative) {
            continue;
        }

        let value = |server: &Server| {
            let value = server.setting(name)?;
            // Products print these flags in different orders.
            let flags = || (' '..='~').filter(|flag| value.contains(*flag)).collect();
            Some((server.at, if name == "notify-keyspace-events" { flags() } else { value.to_owned() }))
        };
        if let Some((nodes, words)) = disagreement(&facts.topology, servers.iter().filter_map(value).collect()) {
            // The verdict has compared the servers with `group` already, and knows how each option lasts there.
            let is_reported = found.raise("settings-differ", &format!("{name} is "));
            if is_reported {
                continue;
            }

            let can_share = options::find(name.as_bytes()).is_some_and(|option| option.is(Mark::Shared))
                && servers.iter().all(|server| server.own.sharing.replicates_options().is_some())
                && !servers.iter().any(|server| is_listed(*server, "replicate-config-local", name));
            let cure = if !can_share {
                format!("Give these servers the same {name}, in their files too, so that a failover changes nothing.")
            } else if servers.iter().any(|server| server.own.sharing.replicates_options() != Some(true)) {
                format!(
                    "Set replicate-config yes on these servers. Then CONFIG SET {name} on the primary reaches them all."
                )
            } else if nodes.iter().any(|at| drifting.contains(at)) {
                continue;
            } else {
                format!(
                    "Each server still has its own value. CONFIG SET {name} on the primary makes it the same on all."
                )
            };
            found.add(Warning, "settings-differ", &nodes, &format!("{name} is {words}."), &cure);
        }
    }
}

/// Whether the server's users are those of its primary's table, but for the local ones.
fn follows_users(server: Server) -> bool {
    server.own.sharing.replicates_users() == Some(true) && server.own.sharing.has_users
}

/// Whether the digests say all about the users of these two. They do not between shards, which keep the users that they began with.
fn is_judged_by_digests(one: Server, other: Server) -> bool {
    let (one, other) = (one.own, other.own);
    let has_unapplied = one.sharing.unapplied > 0 || other.sharing.unapplied > 0;
    one.replication.id == other.replication.id
        || one.sharing.cluster_digest != other.sharing.cluster_digest
        || has_unapplied
}

fn is_local(server: Server, name: &str) -> bool {
    is_listed(server, "replicate-acl-local", name)
}

fn is_listed(server: Server, option: &str, name: &str) -> bool {
    server.setting(option).is_some_and(|names| names.split(' ').any(|listed| listed == name))
}

/// Compares each server with the first one, a primary, and with the first one of its own release.
fn users(facts: &Facts, servers: &[Server], found: &mut Findings) {
    let known: Vec<_> = servers.iter().filter_map(|server| Some((*server, server.users()?))).collect();
    for (server, own) in &known {
        let same_release = known.iter().find(|(other, _)| other.release() == server.release());
        for (model, theirs) in known.first().into_iter().chain(same_release) {
            let both_follow = follows_users(*server) && follows_users(*model);
            if both_follow && is_judged_by_digests(*server, *model) {
                continue;
            }
            let counts =
                |(name, _): &(&String, &str)| !both_follow || !is_local(*server, name) && !is_local(*model, name);
            let missing = theirs.keys().filter(|name| !own.contains_key(*name)).map(|name| (name, "is missing"));
            let differing = own.iter().filter_map(|(name, user)| match theirs.get(name) {
                Some(other) => Some((name, user.difference(other, model.release() == server.release())?)),
                None => Some((name, "is additional")),
            });
            let mut words: Vec<String> =
                missing.chain(differing).filter(counts).map(|(name, how)| format!("{name:.100} {how}")).collect();
            if words.len() > USERS_MAX {
                let more = words.split_off(USERS_MAX).len();
                words.push(format!("{more} more differ"));
            }
            if !words.is_empty() {
                let reason =
                    format!("The users differ from those of {}: {}.", facts.address(model.at), words.join("; "));
                let cure = if both_follow {
                    "A user stays within its shard until it is changed. Repeat its ACL SETUSER or ACL DELUSER, or run ACL LOAD, on one primary."
                } else if known.iter().all(|(other, _)| other.own.sharing.replicates_users().is_some()) {
                    "Set replicate-acl yes on every server, so that all get the primary's users."
                } else {
                    "Users are not replicated. Give every server the same ACL file, and run ACL LOAD."
                };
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
        disagreement(&facts.topology, servers.iter().map(|server| (server.at, server.release())).collect())
    {
        let cure = "Finish the upgrade or the move. Until then, use only what all of these versions have.";
        found.add(Note, "versions-differ", &nodes, &format!("The servers run {words}."), cure);
    }
}
