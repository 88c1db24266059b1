//! Shards that lack a user, an option or a library of the others. A cluster's client logs in to every shard.
//!
//! What a shard had before it joined does not spread, so no digest shows such a difference.

use super::Findings;
use super::Severity::Warning;
use crate::listing::Address;
use crate::reply::{field, text};
use crate::topology::{Drift, Seen, Topology};
use resp::Value;
use std::collections::{BTreeMap, BTreeSet};

/// How many users get a finding.
const USERS_MAX: usize = 5;

/// The users of a shard's primary.
#[derive(Clone, Debug)]
pub struct ShardUsers {
    primary: Address,
    /// The users that are on, each with the hashes of its passwords, or with `nopass`.
    logins: BTreeMap<String, BTreeSet<String>>,
    /// The users that are meant to be this server's own.
    local: BTreeSet<String>,
}

impl ShardUsers {
    /// The commands whose replies [`ShardUsers::parse`] reads.
    pub const QUESTIONS: [&[&str]; 2] = [&["ACL", "LIST"], &["CONFIG", "GET", "replicate-acl-local"]];

    /// `None` if the primary has not listed its users.
    pub fn parse(primary: Address, replies: &[Value]) -> Option<Self> {
        let [Value::Array(lines), option] = replies else { return None };

        let mut logins = BTreeMap::new();
        for line in lines.iter().map(text) {
            let words: Vec<&str> = line.split(' ').collect();
            let ["user", name, rules @ ..] = &words[..] else { return None };
            if rules.contains(&"on") {
                let passwords = rules.iter().copied().filter(|rule| rule.starts_with('#') || *rule == "nopass");
                logins.insert((*name).to_owned(), passwords.map(String::from).collect());
            }
        }

        let local = field(option, "replicate-acl-local").split(' ').map(String::from).collect();
        Some(Self { primary, logins, local })
    }
}

pub(super) fn examine(topology: &Topology, shards: &[ShardUsers], found: &mut Findings) {
    // A change that has not spread yet explains a difference, and has its own finding if it lasts.
    let is_spreading =
        |(at, drift): &(usize, Drift)| matches!(drift, Drift::ShardDiffers(_)) && topology.owns_slots(*at);
    if topology.shards.len() < 2 || topology.drifts().iter().any(is_spreading) {
        return;
    }

    let mut names: BTreeSet<&String> = shards.iter().flat_map(|shard| shard.logins.keys()).collect();
    names.retain(|name| {
        let is_local = shards.iter().any(|shard| shard.local.contains(*name));
        !is_local && shards.iter().any(|shard| shard.logins.get(*name) != shards[0].logins.get(*name))
    });

    if names.is_empty() {
        count_entries(topology, found);
    }
    for name in names.into_iter().take(USERS_MAX) {
        report_user(topology, shards, name, found);
    }
}

fn report_user(topology: &Topology, shards: &[ShardUsers], name: &str, found: &mut Findings) {
    let Some(model) = shards.iter().find(|shard| shard.logins.contains_key(name)) else { return };
    let place = model.primary.bracketed();
    let cure = if topology.slot_owners().all(|seen| seen.server.sharing.replicates_users() == Some(true)) {
        format!(
            "A user stays within its shard until it is changed. If the one on {place} is right, send that node \
             ACL SETUSER {name:.100} on"
        )
    } else {
        "Give every node the same users, with ACL SETUSER or ACL LOAD. Without replicate-acl, each has its own.".into()
    };

    for shard in shards.iter().filter(|shard| shard.logins.get(name) != model.logins.get(name)) {
        let (fault, summary) = if shard.logins.contains_key(name) {
            ("has other passwords", "The shards have different passwords")
        } else {
            ("is missing or off", "A shard lacks a user")
        };
        let reason = format!("The user {name:.100} of {place} {fault} here, so its clients can get WRONGPASS.");
        let nodes = Vec::from_iter(topology.find(&shard.primary));
        found.add(Warning, "users-differ", &nodes, &reason, &cure).summarize(summary);
    }
}

/// This covers options and libraries too, and needs only `INFO`, which is all that the page of a server has.
fn count_entries(topology: &Topology, found: &mut Findings) {
    let shares = |seen: &Seen| seen.server.sharing.options.contains(&Some(true));
    let Some(model) = topology.slot_owners().filter(shares).max_by_key(|seen| seen.server.sharing.entries) else {
        return;
    };
    let theirs = &model.server.sharing;
    let place = model.node.address.bracketed();

    for seen in topology.slot_owners() {
        let own = &seen.server.sharing;
        if own.options == theirs.options && own.local_users == theirs.local_users && own.entries < theirs.entries {
            let reason = format!("The shard lacks shared users, settings or functions that {place} has.");
            let cure = format!(
                "What a shard had before it joined spreads only when it is changed. Compare SHARED LIST on both, and \
                 repeat the ACL SETUSER, CONFIG SET or FUNCTION LOAD REPLACE on {place}."
            );
            found.add(Warning, "shared-shards-differ", &[seen.at], &reason, &cure).summarize(super::sharing::DIFFER);
        }
    }
}
