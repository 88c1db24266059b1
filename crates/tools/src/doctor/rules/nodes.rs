//! Nodes that do not answer, and what the doctor was not allowed to see.

use super::Findings;
use super::Severity::{Critical, Warning};
use crate::doctor::facts::Facts;
use client::topology::{NODES_MAX, Node, Role, Standing};
use client::{Admission, Failure, Refusal};

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    for (at, node) in facts.topology.nodes.iter().enumerate() {
        let details = facts.details[at].as_ref();
        if let Some(failure) = node.report.as_ref().err().or(details.and_then(|details| details.as_ref().err())) {
            failed(facts, at, failure, found);
        }
        if let Some(failure) = &facts.rehearsals[at].failure {
            failed(facts, at, failure, found);
        }
        let Ok(report) = &node.report else { continue };
        // A sentinel at the first address is offered the servers' user too.
        if report.admission == Admission::OpenAfterRefusal && (node.is_server() || node.standing != Standing::First) {
            let reason = "The node refuses the user or the password, and was examined as the default user.";
            found.add(Warning, "login-refused", &[at], reason, login_cure(node));
        }
        let more = details.and_then(|details| details.as_ref().ok()).map_or(&[][..], |details| &details.refusals);
        for refusal in report.refusals.iter().chain(more) {
            refused(at, refusal, found);
        }
    }
    if facts.topology.is_truncated {
        let reason = format!("The nodes name more than {NODES_MAX} addresses, and the rest was not asked.");
        found.add(
            Warning,
            "not-examined",
            &[],
            &reason,
            "Remove the nodes that are gone, by CLUSTER FORGET or SENTINEL RESET.",
        );
    }
}

fn login_cure(node: &Node) -> &'static str {
    match node.standing {
        Standing::Sentinel => "Give the sentinels' login with --sentinel-user and --sentinel-pass.",
        Standing::Member | Standing::First => "Give every server the user and the password of --user and --pass.",
        Standing::Hearsay => {
            "Only a sentinel names this server, so it got no password. Run the doctor with that sentinel's address."
        }
    }
}

fn failed(facts: &Facts, at: usize, failure: &Failure, found: &mut Findings) {
    let node = &facts.topology.nodes[at];
    match failure {
        // A replica acknowledges once a second, so one that has just done so runs.
        Failure::Unreachable(why)
            if node.report.is_err() && node.link.is_some_and(|link| link.silent_s.is_some_and(|s| s <= 1)) =>
        {
            let reason = format!(
                "The replica follows its primary, but was not examined: the address that it announces fails from here ({why})."
            );
            let cure = "Behind NAT, run the doctor inside the group's network. If clients or sentinels are outside too, set replica-announce-ip and replica-announce-port.";
            found.add(Warning, "not-examined", &[at], &reason, cure);
        }
        Failure::Unreachable(why) => {
            let is_needed =
                node.role == Role::Primary || (node.link.is_none() && !facts.topology.replicas_of(at).is_empty());
            let kind = if node.role == Role::Unknown { "server" } else { node.role.name() };
            let reason = format!("The {kind} does not answer: {why}.");
            let cure = "Start it, or check the network and the address that it announces. If it is gone for good, make the others forget it.";
            found.add(if is_needed { Critical } else { Warning }, "unreachable", &[at], &reason, cure);
        }
        Failure::NeedsLogin | Failure::LoginRefused => {
            found.add(
                Warning,
                "login-refused",
                &[at],
                &format!("The node was not examined: {failure}."),
                login_cure(node),
            );
        }
        Failure::Refused(refusal) => refused(at, refusal, found),
        Failure::NotAsked | Failure::Stranger => {
            found.add(
                Warning,
                "not-examined",
                &[at],
                "The time ran out before this node was asked.",
                "Raise --timeout.",
            );
        }
    }
}

fn refused(at: usize, refusal: &Refusal, found: &mut Findings) {
    let subject = match refusal.command {
        "config|get" => "The settings were",
        "acl|list" => "The users were",
        "acl|dryrun" | "client|list" => "The rights that a failover needs were",
        "pubsub|numsub" | "subscribe" => "The sentinels were",
        "cluster|nodes" | "cluster|info" => "The cluster was",
        _ => "The node was",
    };
    let reason = format!("{subject} not examined: {refusal}.");
    match refusal.missing_rule() {
        Some(rule) => {
            found.add(Warning, "permission-missing", &[at], &reason, &format!("Grant it: ACL SETUSER <user> {rule}"))
        }
        None => found.add(
            Warning,
            "not-examined",
            &[at],
            &reason,
            "Remove the cause that the error names, or check this part by hand.",
        ),
    }
}
