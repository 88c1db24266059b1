//! Rules about the logins, rights and certificates that nothing uses until a failover or a restart needs them.

use super::Findings;
use super::Severity::{Critical, Warning};
use crate::doctor::facts::{Facts, Server};

/// From this time before a certificate's end the servers' logs warn too.
const EXPIRY_WARNING_S: u64 = 14 * 86_400;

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
                &format!("Grant them on every server: ACL SETUSER <user> {rules}"),
            );
        }
        if rehearsal.users_of_sentinels.as_ref().is_some_and(|users| users.is_empty()) {
            let reason =
                "No sentinel has a named subscription on this server, so the sentinels' rights were not tried.";
            let cure = "Check the sentinels' auth-user and auth-pass. That user needs +client|setname, +subscribe and &__sentinel__:hello.";
            found.add(Warning, "rights-missing", &[at], reason, cure);
        }
        certificates(facts, at, found);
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
            let cure = "Correct masteruser and masterauth, or that user, on every server. Then run CONFIG REWRITE.";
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
        let cure = "Set sentinel-hint-user and sentinel-hint-pass on every server. Then run CONFIG REWRITE.";
        found.add(Warning, "sentinel-login-wrong", &[server.at], &reason, cure);
    }
}

fn certificates(facts: &Facts, at: usize, found: &mut Findings) {
    let node = &facts.topology.nodes[at];
    for what in ["server", "client", "ca"] {
        // Valkey reports 0 seconds for a certificate that it does not have.
        let is_there = !["", "none"].contains(&node.field(&format!("tls_{what}_cert_serial")));
        let left_s = node.field(&format!("tls_{what}_cert_expires_in_seconds")).parse::<u64>();
        let (severity, state) = match left_s {
            Ok(0) if is_there => (Critical, "has expired"),
            Ok(1..EXPIRY_WARNING_S) if is_there => (Warning, "expires within 14 days"),
            Ok(_) | Err(_) => continue,
        };
        let reason = format!(
            "The {what} certificate {state}. Open links outlast it, but a failover or a restart needs new ones."
        );
        found.add(
            severity,
            "certificate-expiring",
            &[at],
            &reason,
            "Renew the certificate, and have the node read it again.",
        );
    }
}
