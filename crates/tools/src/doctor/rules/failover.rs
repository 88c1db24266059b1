//! Rules about those who replace a primary: sentinels, and the voters of a commit quorum.

use super::Severity::{Critical, Warning};
use super::{Findings, disagreement, on_fullest_host};
use crate::doctor::facts::{Facts, Server};
use client::topology::{Role, Watch};

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    for (at, watch) in facts.watches() {
        majority(at, watch, found);
        primary(facts, at, watch, found);
    }
    sentinels(facts, found);
    for tree in facts.trees() {
        let is_member = |server: &&Server| !["", "off"].contains(&server.field("quorum_state"));
        let members: Vec<Server> = tree.iter().filter(is_member).copied().collect();
        if !members.is_empty() {
            quorum(facts, &members, found);
        }
    }
}

/// How many of all sentinels a failover needs: the quorum to find the primary down, and a majority to elect a leader.
fn needed(quorum: u64, all: usize) -> usize {
    usize::try_from(quorum).unwrap_or(usize::MAX).max(all / 2 + 1)
}

fn majority(at: usize, watch: &Watch, found: &mut Findings) {
    let (all, up) = (watch.sentinels.len() + 1, watch.sentinels.iter().filter(|peer| !peer.is_down).count() + 1);
    let needed = needed(watch.quorum, all);
    if up < needed {
        let reason = format!("A failover needs {needed} sentinels, and only {up} of {all} are up.");
        let cure = "Start the missing sentinels, or lower the quorum. If some are gone for good, run SENTINEL RESET on the others, one at a time.";
        found.add(Critical, "sentinels-no-majority", &[at], &reason, cure);
    } else if up == needed {
        let reason = format!("A failover needs {needed} of {all} sentinels and {up} are up, so none may fail.");
        found.add(
            Warning,
            "sentinels-too-few",
            &[at],
            &reason,
            "Keep at least three sentinels running, with a majority of them as the quorum.",
        );
    }
}

fn primary(facts: &Facts, sentinel: usize, watch: &Watch, found: &mut Findings) {
    let Some(primary) = facts.topology.find(&watch.primary.address).and_then(|at| facts.server(at)) else { return };
    let address = facts.address(primary.at);
    if primary.node.role == Role::Replica {
        let reason = format!("The sentinel sends clients to {address}, which is a replica.");
        let cure = "Unless a failover is running, correct the sentinel with SENTINEL REMOVE and SENTINEL MONITOR.";
        return found.add(Critical, "sentinel-wrong-primary", &[sentinel], &reason, cure);
    }
    if watch.primary.is_down {
        let reason = format!("The sentinel finds the primary {address} down, although that answers the doctor.");
        let cure = "Check the sentinel's auth-user, auth-pass and tls-replication, and the network between the two.";
        found.add(Critical, "sentinel-cut-off", &[sentinel], &reason, cure);
    }
    for replica in watch.replicas.iter().filter(|replica| replica.is_down) {
        if let Some(server) = facts.topology.find(&replica.address).and_then(|at| facts.server(at)) {
            let reason = format!(
                "The sentinel finds the replica {} down and would not promote it, although that answers the doctor.",
                facts.address(server.at)
            );
            let cure = "Check the sentinel's user on that replica, the address that the replica announces, and the network between the two.";
            found.add(Warning, "sentinel-cut-off", &[sentinel], &reason, cure);
        }
    }
    let may_lead = |at: &usize| facts.topology.nodes[*at].field("slave_priority") != "0";
    if !facts.topology.replicas_of(primary.at).iter().any(may_lead) {
        let reason = "The primary has no replica that the sentinels may promote.";
        found.add(
            Warning,
            "no-failover",
            &[primary.at],
            reason,
            "Add a direct replica with a replica-priority above 0.",
        );
    }
}

fn sentinels(facts: &Facts, found: &mut Findings) {
    let (all, watches) = (facts.topology.with_role(Role::Sentinel), facts.watches());
    let together = on_fullest_host(facts, &all);
    let quorum = watches.iter().map(|(_, watch)| watch.quorum).min().unwrap_or(0);
    if together.len() > 1 && all.len() - together.len() < needed(quorum, all.len()) {
        let reason = format!(
            "{} of {} sentinels are on one host. Without that host there is no failover.",
            together.len(),
            all.len()
        );
        found.add(Warning, "sentinels-on-one-host", &together, &reason, "Run each sentinel on a machine of its own.");
    }
    for at in all {
        let Ok(report) = &facts.topology.nodes[at].report else { continue };
        if report.info.get("sentinel_tilt") == "1" {
            let reason = "The sentinel distrusts its clock (TILT), and does not act meanwhile.";
            found.add(
                Warning,
                "sentinel-tilt",
                &[at],
                reason,
                "Check its machine for stalls and for jumps of the clock.",
            );
        }
        if report.watch.is_none() && report.refusals.is_empty() {
            let reason = "The other sentinels count on this one, but it does not watch the group.";
            let cure = "Send it SENTINEL MONITOR, or make the others forget it with SENTINEL RESET.";
            found.add(Warning, "sentinels-disagree", &[at], reason, cure);
        }
    }
    let differ = |value: &dyn Fn(&Watch) -> String| {
        disagreement(facts, watches.iter().map(|(at, watch)| (*at, value(watch))).collect())
    };
    let primary = |watch: &Watch| {
        facts
            .topology
            .find(&watch.primary.address)
            .map_or_else(|| watch.primary.address.bracketed(), |at| facts.address(at))
    };
    if let Some((nodes, words)) = differ(&primary) {
        let cure = "Unless a failover is running, check that the sentinels reach each other and the servers.";
        found.add(
            Critical,
            "sentinels-disagree",
            &nodes,
            &format!("The sentinels name different primaries: {words}."),
            cure,
        );
    }
    for (name, differing) in [
        ("quorum", differ(&|watch| watch.quorum.to_string())),
        ("down-after-milliseconds", differ(&|watch| watch.down_after_ms.to_string())),
        ("failover-timeout", differ(&|watch| watch.failover_timeout_ms.to_string())),
    ] {
        if let Some((nodes, words)) = differing {
            let cure = format!("Give every sentinel the same value: SENTINEL SET <name> {name} <value>");
            found.add(Warning, "settings-differ", &nodes, &format!("{name} is {words}."), &cure);
        }
    }
}

/// `members` are those of one tree that answer.
fn quorum(facts: &Facts, members: &[Server], found: &mut Findings) {
    let nodes: Vec<usize> = members.iter().map(|member| member.at).collect();
    let Some(leader) = members.iter().find(|member| member.field("quorum_state") == "leading") else {
        // The leader may be a node that was not examined, or be in another tree during an election.
        let group = members[0].field("quorum_group");
        let leads = |other: &Server| other.field("quorum_state") == "leading" && other.field("quorum_group") == group;
        let has_primary =
            |member: &Server| member.field("quorum_state") == "following" && member.field("master_link_status") == "up";
        let is_root_seen = members.iter().any(|member| member.node.link.is_none());
        if !facts.servers().iter().any(leads) && (is_root_seen || !members.iter().any(has_primary)) {
            let reason = "No server of the commit quorum leads it, so it serves no data.";
            let cure = "Start the missing voters. Only if a majority is lost for good, run REPLICAOF NO ONE FORCE on one server.";
            found.add(Critical, "quorum-lost", &nodes, reason, cure);
        }
        return;
    };
    let (listed, up) = (leader.report.count("quorum_voters"), leader.report.count("quorum_voters_up"));
    let wanted = leader.setting("quorum-voters").and_then(|count| count.parse().ok()).unwrap_or(0).max(listed);
    let duplicate = leader.field("quorum_duplicate_voter");
    if !["", "-"].contains(&duplicate) {
        let reason = format!(
            "The server {} has the voter ID of another running server, and is refused.",
            base::text::as_line(duplicate)
        );
        let cure = "One of the two runs on a copy of the other's folder. Stop it, delete its file quorum-PORT.voter, and start it again.";
        found.add(Critical, "duplicate-voter", &[leader.at], &reason, cure);
    }
    if leader.field("quorum_can_store") == "0" {
        let reason = "No majority of the voters can store writes, so the primary refuses them.";
        let cure =
            "Free space on the voters whose aof_last_write_status is err, or add replicas that take their places.";
        found.add(Critical, "quorum-cannot-store", &[leader.at], reason, cure);
    } else if up < wanted {
        let reason = format!(
            "Only {up} of {wanted} voters are up, so the commit quorum survives fewer failures than it should."
        );
        found.add(
            Warning,
            "quorum-degraded",
            &[leader.at],
            &reason,
            "Start the missing voters, repair those whose disks fail, or add replicas that take their places.",
        );
    } else if leader.field("quorum_survives_primary_loss") == "0" {
        let reason = "All voters reach the primary, but without it they could elect nobody, and the group would stop.";
        let cure = "Let the voters connect to each other: their logs name those that they cannot reach. One of them needs a replica-priority above 0 and a working disk.";
        found.add(Critical, "no-election-possible", &[leader.at], reason, cure);
    }
    let voters: Vec<usize> = nodes.iter().copied().filter(|at| facts.topology.nodes[*at].is_voter).collect();
    let together = on_fullest_host(facts, &voters);
    if together.len() > 1 && together.len() as u64 * 2 >= listed {
        let reason =
            format!("{} of {listed} voters are on one host. Without that host the group stops.", together.len());
        found.add(Warning, "voters-on-one-host", &together, &reason, "Run each voter on a machine of its own.");
    }
    // The sentinels are unknown if the doctor was not allowed to listen for them.
    let is_unwatched = facts.topology.with_role(Role::Sentinel).is_empty() && leader.report.refusals.is_empty();
    if is_unwatched
        && !facts.topology.is_cluster()
        && members.iter().all(|member| member.setting("quorum-failover-after") == Some("0"))
    {
        let reason = "Neither the voters nor sentinels replace a primary that fails.";
        found.add(
            Warning,
            "no-failover",
            &nodes,
            reason,
            "Set quorum-failover-after on every voter, or add sentinels.",
        );
    }
}
