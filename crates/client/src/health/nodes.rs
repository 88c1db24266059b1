//! Nodes that do not answer or could not be examined, and servers that run from another machine's folder.

use super::Severity::{Critical, Warning};
use super::{Cure, Findings, counted, machine_name};
use crate::admin_folder::address_of;
use crate::group::{Picture, Progress};
use crate::topology::{NODES_MAX, Node, Role, Standing, Topology};
use crate::{Cause, Failure, Unreached};
use base::machine::Machine;
use tls::Distrust;

/// The findings about the servers whose release is too old, if there are any.
pub(super) fn old_releases(topology: &Topology) -> Option<Findings> {
    let old = Vec::from_iter(topology.servers().filter(|seen| seen.server.is_too_old()).map(|seen| seen.at));
    if old.is_empty() {
        return None;
    }

    let mut found = Findings::default();
    let reason = "The server's release is too old for this tool, so nothing else was judged.";
    let cure = format!("{}.", base::UPGRADE_CURE);
    found.add(Critical, "release-too-old", &old, reason, cure).summarize("A server's release is too old");
    Some(found)
}

pub(super) fn failures(topology: &Topology, groups: &[Picture], found: &mut Findings) {
    // An old copy of the admin folder may still list a machine that has been removed and switched off.
    let is_removed = |at: usize| groups.iter().any(|group| group.is_removed(&topology.nodes[at].address));
    let down: Vec<usize> = (0..topology.nodes.len()).filter(|at| topology.is_down(*at) && !is_removed(*at)).collect();
    let can_change = groups.iter().any(|group| group.primary().is_some());
    for (at, node) in topology.nodes.iter().enumerate() {
        match &node.report {
            Ok(_) => {}
            Err(_) if is_removed(at) || found.has(&["script-running"], at) => {}
            Err(failure) if down.contains(&at) => unreachable(topology, at, failure, &down, can_change, found),
            Err(Failure::Unreachable(why)) => {
                let reason = format!(
                    "Other servers are in touch with this one, but it was not examined: the address that it announces fails from here ({why})."
                );
                let cure = "Check the way from this machine, and its firewall. Behind NAT, run the tool inside the group's network. \
                    If clients or sentinels are outside too, set replica-announce-ip and replica-announce-port.";
                found.add(Warning, "not-examined", &[at], &reason, cure);
            }
            Err(failure) => report_unexamined(at, node, failure, found),
        }
    }
    if topology.is_truncated {
        let reason = format!("The nodes name more than {NODES_MAX} addresses, and the rest was not asked.");
        let cure = "Remove the nodes that are gone, by CLUSTER FORGET or SENTINEL RESET.";
        found.add(Warning, "not-examined", &[], &reason, cure);
    }
}

/// Reports the servers that are reading their files. That is work in progress, and the other rules leave its effects out.
pub(super) fn loading(topology: &Topology, found: &mut Findings) {
    for seen in topology.servers().filter(|seen| seen.server.is_starting()) {
        let reason = format!("The server is loading its data: {}.", Progress::of_busy(topology, seen.at, seen.server));
        found.add(Warning, "loading", &[seen.at], &reason, "Wait.").summarize("A server is loading");
    }
}

/// `can_change` says that a commit quorum has a primary, without which no machine can be added or removed.
fn unreachable(
    topology: &Topology,
    at: usize,
    failure: &Failure,
    down: &[usize],
    can_change: bool,
    found: &mut Findings,
) {
    let node = &topology.nodes[at];
    // A cluster lists a failed primary as a primary until it returns, also when its successor has all its slots.
    let is_dispensable = !topology.shards.is_empty() && !topology.owns_slots(at);
    // The servers of a machine with shards get one finding, whatever their roles were.
    let kind = if topology.has_shards() || node.role == Role::Unknown || node.role == Role::Primary && is_dispensable {
        "server"
    } else {
        node.role.name()
    };
    let why = if let Failure::Unreachable(why) = failure { why } else { &Unreached::from("a sentinel finds it down") };
    let is_of_quorum = (node.is_voter || super::is_managed(topology)) && node.is_server() && !topology.is_cluster();
    let if_gone = if is_of_quorum && !can_change {
        String::new()
    } else if is_of_quorum {
        format!(
            "If it is gone for good, run {}, then rekindle group remove {}",
            super::add_command(topology),
            machine_name(node)
        )
    } else {
        "If it is gone for good, make the others forget it.".to_owned()
    };
    let repair = |text: &str| Cure::from(format!("{text} {if_gone}").trim_end());
    let port = node.address.port;
    let (reason, cure) = match why.cause {
        Cause::Distrusted(Distrust::Expired) => (
            format!("The {kind} cannot be examined, because its certificate has expired: {why}."),
            Cure::from("Renew the certificate. ").then(Cure::Renewal),
        ),
        Cause::Distrusted(Distrust::NotYetValid | Distrust::OtherHost | Distrust::Other) => (
            format!("The {kind} cannot be examined, because its certificate is not trusted: {why}."),
            "Check that the machine has this group's files, that its clock is right, and that the tool has the group's ca.crt.".into(),
        ),
        Cause::Unresolved => (
            format!("The name {} does not resolve: {why}.", node.address.host),
            repair("Correct the name, or add it to DNS or /etc/hosts."),
        ),
        Cause::Closed if is_of_quorum => (
            format!("The {kind} does not answer: {why}. It is not running, its port is closed, or its disk hangs."),
            repair(&format!("Start it, or open port {port}. If it is running, read its log.")),
        ),
        Cause::Closed => (
            format!("The {kind} does not answer: {why}. It is not running, or its port is closed."),
            repair(&format!("Start it, or open port {port}.")),
        ),
        Cause::Tls | Cause::Silent => (
            format!("The {kind} does not answer: {why}."),
            repair(&format!("Start it, or check the network, the firewall for port {port} and the address that it announces.")),
        ),
    };
    let is_source = node.role == Role::Primary || (node.link.is_none() && !topology.replicas_of(at).is_empty());
    let is_needed = is_source && !is_dispensable;
    let has_answer = topology.nodes.iter().any(|other| other.report.is_ok());
    let is_lost = |owner: &Option<usize>| owner.is_none_or(|at| down.contains(&at));
    let lost_shards = topology.shards.iter().filter(|shard| shard.is_failed || is_lost(&shard.primary)).count();
    let summary = if !has_answer {
        "No node answers".to_owned()
    } else if is_needed && lost_shards > 0 {
        super::cluster::lost_shards(lost_shards)
    } else if is_needed && !topology.servers().any(|seen| seen.node.role == Role::Primary) {
        "No primary".to_owned()
    } else {
        format!("{} down", counted(down.len() as u64, "node", "nodes"))
    };
    let severity = if is_needed || !has_answer { Critical } else { Warning };
    found.add(severity, "unreachable", &[at], &reason, cure).summarize(summary);
}

/// Reports the servers that run from a folder that was written for another machine. A second name for the same machine is no fault.
/// So a server is reported only if it answers at a listed voter's address, or if another server answers on the folder's machine.
pub(super) fn misplaced_folders(topology: &Topology, found: &mut Findings) {
    for seen in topology.servers() {
        let Some(machine) = seen.server.machine.as_ref().and_then(|text| text.parse::<Machine>().ok()) else {
            continue;
        };
        let rightful = topology.find(&address_of(&machine));
        if rightful == Some(seen.at) {
            continue;
        }
        let mut voters = topology.members().flat_map(|other| &other.quorum.voters);
        let is_listed = voters.any(|voter| topology.find(&voter.address) == Some(seen.at));
        if is_listed || rightful.is_some_and(|at| topology.nodes[at].report.is_ok()) {
            let name = machine_name(seen.node);
            let reason = format!("The server on {name} runs from the directory that was written for {machine}.");
            let cure =
                format!("Stop the server on {name}, copy that machine's own directory to it, and start it again.");
            found
                .add(Critical, "wrong-machine", &[seen.at], &reason, &cure)
                .summarize("A directory on the wrong machine");
        }
    }
}

/// Reports a node that was not examined, or only in part, because of this failure.
pub fn report_unexamined(at: usize, node: &Node, failure: &Failure, found: &mut Findings) {
    let reason = format!("The node was not examined: {failure}.");
    match failure {
        Failure::Unreachable(_) => {
            found.add(Warning, "not-examined", &[at], &reason, "The node has answered before. Try again.")
        }
        Failure::NeedsLogin | Failure::LoginRefused => {
            found.add(Warning, "login-refused", &[at], &reason, login_cure(node))
        }
        Failure::NotAsked | Failure::Stranger => found.add(Warning, "not-examined", &[at], &reason, "Raise --timeout."),
        Failure::Refused(refusal) => {
            let subject = match refusal.command {
                "config|get" => "The settings were",
                "acl|list" => "The users were",
                "acl|dryrun" | "client|list" => "The rights that a failover needs were",
                "pubsub|numsub" | "subscribe" => "The sentinels were",
                "cluster|nodes" | "cluster|info" => "The cluster was",
                _ => "The node was",
            };
            let reason = format!("{subject} not examined: {refusal}.");
            if let Some(rule) = refusal.missing_rule() {
                found.add(Warning, "permission-missing", &[at], &reason, format!("Grant it: ACL SETUSER <user> {rule}"))
            } else {
                let cure = "Remove the cause that the error names, or check this part by hand.";
                found.add(Warning, "not-examined", &[at], &reason, cure)
            }
        }
    };
}

/// How to give a tool the login that this node wants.
pub fn login_cure(node: &Node) -> &'static str {
    match node.standing {
        Standing::Sentinel => "Give the sentinels' login with --sentinel-user and --sentinel-pass.",
        Standing::Member | Standing::First => "Give every server the user and the password of --user and --pass.",
        Standing::Hearsay => {
            "Only a sentinel names this server, so it got no password. Run the tool with that sentinel's address."
        }
    }
}
