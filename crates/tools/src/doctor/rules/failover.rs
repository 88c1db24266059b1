//! Rules about those who replace a primary: sentinels, and the voters of a commit quorum.

use super::Severity::Warning;
use super::{Findings, on_fullest_host};
use crate::doctor::facts::{Facts, Server};
use client::group::Picture;
use client::health::{disagreement, needed_sentinels};
use client::topology::{Role, Watch};

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    for (at, watch) in facts.watches() {
        majority(at, watch, found);
        primary(facts, watch, found);
    }
    sentinels(facts, found);
    for group in Picture::all_in(&facts.topology) {
        quorum(facts, &group, found);
    }
}

fn majority(at: usize, watch: &Watch, found: &mut Findings) {
    let (all, up) = watch.count_sentinels();
    let needed = needed_sentinels(watch.quorum, all);
    if up == needed {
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

fn primary(facts: &Facts, watch: &Watch, found: &mut Findings) {
    let Some(primary) = facts.topology.find(&watch.primary.address).and_then(|at| facts.server(at)) else { return };
    let may_lead = |at: &usize| facts.server(*at).is_none_or(|replica| replica.own.replication.priority != Some(0));
    if primary.node.role != Role::Replica && !facts.topology.replicas_of(primary.at).iter().any(may_lead) {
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
    if together.len() > 1 && all.len() - together.len() < needed_sentinels(quorum, all.len()) {
        let reason = format!(
            "{} of {} sentinels are on one host. Without that host there is no failover.",
            together.len(),
            all.len()
        );
        found.add(Warning, "sentinels-on-one-host", &together, &reason, "Run each sentinel on a machine of its own.");
    }
    for at in all {
        let Ok(report) = &facts.topology.nodes[at].report else { continue };
        if report.watch.is_none() && report.refusals.is_empty() {
            let reason = "The other sentinels count on this one, but it does not watch the group.";
            let cure = "Send it SENTINEL MONITOR, or make the others forget it with SENTINEL RESET.";
            found.add(Warning, "sentinels-disagree", &[at], reason, cure);
        }
    }
    let differ = |value: &dyn Fn(&Watch) -> String| {
        disagreement(&facts.topology, watches.iter().map(|(at, watch)| (*at, value(watch))).collect())
    };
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

fn quorum(facts: &Facts, group: &Picture, found: &mut Findings) {
    let Some((leader, _)) = group.leader() else { return };
    let members: Vec<Server> = group.members().filter_map(|member| facts.server(member.at)).collect();
    let nodes: Vec<usize> = members.iter().map(|member| member.at).collect();
    let listed = leader.quorum.voter_count;
    let voters: Vec<usize> = nodes.iter().copied().filter(|at| facts.topology.nodes[*at].is_voter).collect();
    let together = on_fullest_host(facts, &voters);
    // The verdict has this check too, but lets a trial on loopback addresses pass.
    let is_reported = together.iter().any(|at| found.has(&["voters-on-one-host"], *at));
    if !is_reported && together.len() > 1 && together.len() as u64 * 2 >= listed {
        let reason =
            format!("{} of {listed} voters are on one host. Without that host the group stops.", together.len());
        found.add(Warning, "voters-on-one-host", &together, &reason, "Run each voter on a machine of its own.");
    }
    // The sentinels are unknown if the doctor was not allowed to listen for them.
    let has_listened = leader.node.report.as_ref().is_ok_and(|report| report.refusals.is_empty());
    let is_unwatched = has_listened && facts.topology.with_role(Role::Sentinel).is_empty();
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
