//! Rules about the logins and rights that nothing uses until a failover or a restart needs them.

use super::Findings;
use super::Severity::{Critical, Warning};
use crate::doctor::facts::{Facts, Server};
use client::health::{Cure, how_to_keep};

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    for tree in facts.trees() {
        for server in &tree {
            login_at_servers(facts, *server, &tree, found);
            login_at_sentinels(facts, *server, found);
        }
    }
    for (at, rehearsal) in facts.rehearsals.iter().enumerate() {
        for ((who, user), rules) in &rehearsal.missing {
            let rules = rules.join(" ");
            let reason = format!(
                "The user {user:.100} of the {who} lacks {rules} here, so a failover that involves this server fails."
            );
            found.add(
                Critical,
                "rights-missing",
                &[at],
                &reason,
                format!("Grant them on every server: ACL SETUSER <user> {rules}"),
            );
        }
        if rehearsal.users_of_sentinels.as_ref().is_some_and(|users| users.is_empty()) {
            let reason =
                "No sentinel has a named subscription on this server, so the sentinels' rights were not tried.";
            let cure = "Check the sentinels' auth-user and auth-pass. That user needs +client|setname, +subscribe and &__sentinel__:hello.";
            found.add(Warning, "rights-missing", &[at], reason, cure);
        }
    }
}

/// Any server of a tree may have to follow any other.
fn login_at_servers(facts: &Facts, server: Server, tree: &[Server], found: &mut Findings) {
    let login = server.details.and_then(|details| details.replication_login.as_ref());
    let Some(login) = login.filter(|login| login.has_password()) else { return };
    for other in tree.iter().filter(|other| other.at != server.at) {
        if let Some(why) =
            other.users().filter(|users| !users.is_empty()).and_then(|users| login.refusal_of_replica(users))
        {
            let reason = format!(
                "The server could not log in at {} after a failover or a lost link: there the user {:.100} {why}.",
                facts.address(other.at),
                login.user
            );
            let cure = Cure::from("Correct masteruser and masterauth, or that user, on every server. ")
                .then(how_to_keep(server.own));
            found.add(Critical, "masterauth-wrong", &[server.at], &reason, cure);
        }
    }
}

fn login_at_sentinels(facts: &Facts, server: Server, found: &mut Findings) {
    let Some(login) = server.details.and_then(|details| details.sentinel_login.as_ref()) else { return };
    let mut lists = facts.rehearsals.iter().filter_map(|rehearsal| rehearsal.users.as_ref());
    if let Some(why) = lists.find_map(|users| login.refusal(users).filter(|_| !users.is_empty())) {
        let reason = format!(
            "After a restart the server could not ask a sentinel who the primary is: there the user {:.100} {why}.",
            login.user
        );
        let cure =
            Cure::from("Set sentinel-hint-user and sentinel-hint-pass on every server. ").then(how_to_keep(server.own));
        found.add(Warning, "sentinel-login-wrong", &[server.at], &reason, cure);
    }
}
