//! Commit quorums: whether each is founded and has a primary, and how many failures it survives.

use super::Severity::{Critical, Warning};
use super::nodes::is_down;
use super::{Findings, Server, add_command, counted, machine_name, servers};
use crate::topology::{LinkState, Role, Topology};
use std::collections::BTreeMap;

/// How many machines a reason or a cure names.
const NAMED_MAX: usize = 7;

impl Server<'_> {
    fn leads(self) -> bool {
        matches!(self.field("quorum_state"), "leading" | "closing")
    }

    /// Whether the server has the data of a group that was founded.
    fn is_member(self) -> bool {
        self.wants_quorum() && !matches!(self.field("quorum_state"), "founding" | "joining")
    }

    /// The indexes of the voters that the server's record lists.
    fn voters(self, topology: &Topology) -> Vec<usize> {
        self.report.voters().iter().filter_map(|address| topology.find(address)).collect()
    }
}

fn names(topology: &Topology, nodes: &[usize]) -> String {
    nodes.iter().take(NAMED_MAX).map(|at| machine_name(&topology.nodes[*at])).collect::<Vec<_>>().join(", ")
}

/// Servers that refuse each other's login or commands. Such voters run, but cannot found a group or elect a primary.
pub(super) fn missing_rights(topology: &Topology, found: &mut Findings) {
    for server in servers(topology) {
        let info = &server.report.info;
        for (_, field) in info.numbered("quorum_denial").take(NAMED_MAX) {
            let peer = server.report.address_in(field).and_then(|address| topology.find(&address));
            // A server remembers a refusal until the peer answers again.
            let Some(peer) = peer.filter(|peer| !is_down(topology, *peer)) else { continue };
            let refusing = if info.part(field, "by") == "self" { server.at } else { peer };
            let reason = "The server refuses the other servers' login, or their user lacks +replicaof or +quorum here. \
                So they cannot count on this server in the commit quorum.";
            let cure = "Check masteruser and masterauth on every server, and run there: ACL SETUSER <masteruser> +replicaof +quorum";
            found.add(Critical, "rights-missing", &[refusing], reason, cure).summarize("Voters refuse each other");
        }
    }
}

/// Groups that have no primary, or that were never founded, and servers that wait outside their group.
pub(super) fn missing_primaries(topology: &Topology, found: &mut Findings) {
    let mut groups: BTreeMap<&str, Vec<Server>> = BTreeMap::new();
    for member in servers(topology).filter(|server| server.is_member()) {
        groups.entry(member.field("quorum_group")).or_default().push(member);
    }
    for members in groups.values() {
        // The primary may be a server that runs, but could not be examined.
        let has_hidden_primary = |member: &Server| {
            let link = member.node.link.filter(|link| link.state == LinkState::Up);
            link.is_some_and(|link| topology.nodes[link.primary].report.is_err() && !is_down(topology, link.primary))
        };
        if !members.iter().any(|member| member.leads() || has_hidden_primary(member)) {
            lost(topology, members, found);
        }
    }
    let waiting: Vec<Server> =
        servers(topology).filter(|server| server.wants_quorum() && !server.is_member()).collect();
    if topology.is_cluster() {
        // Each shard is a group of its own. A new node that has no slots yet serves nobody.
        for shard in topology.shards.iter().filter_map(|shard| shard.primary) {
            let is_in_shard = |server: &&Server| server.node.link.map_or(server.at, |link| link.primary) == shard;
            let servers: Vec<Server> = waiting.iter().filter(is_in_shard).copied().collect();
            if servers.iter().any(|server| server.at == shard) {
                not_founded(topology, &servers, found);
            }
        }
    } else if groups.is_empty() {
        not_founded(topology, &waiting, found);
    } else {
        // A replica that is receiving the group's data has the finding `link-down`.
        for server in waiting.iter().filter(|server| server.node.role == Role::Primary) {
            let reason = "The server has not joined the commit quorum, and serves no data.";
            let cure = format!("Its log says why. To add it, run rekindle group add {}", machine_name(server.node));
            found.add(Warning, "quorum-not-joined", &[server.at], reason, &cure).summarize("A server has not joined");
        }
    }
}

/// Reports a commit quorum that was never founded. All `servers` wait for it, and none has its data.
fn not_founded(topology: &Topology, servers: &[Server], found: &mut Findings) {
    let founders = servers.iter().filter(|server| server.field("quorum_state") == "founding");
    let nodes: Vec<usize> = servers.iter().map(|server| server.at).collect();
    if servers.iter().any(|server| server.field("quorum_doubt") == "files") {
        let reason = "No server that answers has the data of the commit quorum, so it serves no data.";
        let cure = "Start the machines that are down. If all have damaged files, restore the archive, \
            or repair the files that one server has set aside: docs/reference/quorum.md has the steps under Bad disks.";
        return found.add(Critical, "quorum-lost", &nodes, reason, cure).summarize("No server has the data");
    }
    let Some(founder) = founders.max_by_key(|server| topology.replicas_of(server.at).len()) else { return };
    let (name, wanted) = (machine_name(founder.node), founder.report.count("quorum_voters_wanted"));
    let lacking = wanted.saturating_sub(1 + topology.replicas_of(founder.at).len() as u64);
    let cure = if nodes.iter().any(|at| found.has(&["rights-missing"], *at)) {
        format!("Grant the missing rights first. If the group is still not founded then, run QUORUM FOUND on {name}.")
    } else if founder.is_managed() {
        "If the group is new, run rekindle group found. If it has existed, start its other machines, and these join it."
            .into()
    } else if lacking > 0 {
        let replicas = counted(lacking, "more replica", "more replicas");
        format!(
            "If the group is new, give {name} {replicas}, and run QUORUM FOUND on it. If the group has existed, send this server REPLICAOF with the address of a member."
        )
    } else {
        format!("If the group is new, run QUORUM FOUND on {name}. Its reply names what is still missing.")
    };
    let (severity, effect) = match founder.field("group_writes") {
        "ok" => (Warning, "so a failover can lose acknowledged writes"),
        _ => (Critical, "so the servers serve no data"),
    };
    let reason = format!("The commit quorum is not founded, {effect}.");
    found.add(severity, "quorum-not-founded", &nodes, &reason, &cure).summarize("Not founded");
}

/// Reports a commit quorum without a primary. `members` are all of its servers that have answered.
fn lost(topology: &Topology, members: &[Server], found: &mut Findings) {
    let position = |member: &&Server| (member.report.count("quorum_epoch"), member.report.count("master_repl_offset"));
    let Some(furthest) = members.iter().max_by_key(position) else { return };
    let nodes: Vec<usize> = members.iter().map(|member| member.at).collect();
    let (listed, voters) = (furthest.report.count("quorum_voters"), furthest.voters(topology));
    // A server that has lost its disk answers at a voter's address, but is no longer that voter.
    let is_missing = |at: &usize| is_down(topology, *at) || !topology.nodes[*at].is_voter;
    let missing: Vec<usize> = voters.iter().copied().filter(is_missing).collect();
    let (running, name) = ((voters.len() - missing.len()) as u64, machine_name(furthest.node));
    let mut reason = "No server of the commit quorum leads it, so it serves no data.".to_owned();
    let is_in_doubt = |at: &usize| !missing.contains(at) && topology.nodes[*at].field("quorum_doubt") == "end";
    let in_doubt: Vec<usize> = voters.iter().copied().filter(is_in_doubt).collect();
    let (sure, majority) = (running - in_doubt.len() as u64, listed / 2 + 1);
    let cure = if sure >= majority || running > majority || running == listed && listed > 0 {
        reason += &format!(" A majority of the voters is running: {running} of {listed}.");
        if nodes.iter().any(|at| found.has(&["rights-missing"], *at)) {
            "Grant the missing rights.".to_owned()
        } else {
            format!(
                "An election takes a few seconds. If none ends, let the voters connect to each other: their logs name those that they cannot reach. \
                 If nothing fails over by itself, run REPLICAOF NO ONE on {name}."
            )
        }
    } else {
        reason += &format!(" Only {running} of {listed} voters are running with their data.");
        if !in_doubt.is_empty() {
            let torn = names(topology, &in_doubt);
            reason += &format!(
                " The files of {torn} may have lost their end, so an election needs one voter more than a majority."
            );
        }
        let last_resort = if topology.is_cluster() {
            format!("REPLICAOF NO ONE FORCE on {name}")
        } else {
            format!("rekindle group recover {name}")
        };
        let down: Vec<usize> = missing.into_iter().filter(|at| is_down(topology, *at)).collect();
        let start = if down.is_empty() { String::new() } else { format!("Start {}. ", names(topology, &down)) };
        format!("{start}Only if a majority is lost for good, run {last_resort}")
    };
    let disaster = super::sites::disaster(members);
    let summary = if disaster.is_some() { "The active site does not answer" } else { "No commit quorum" };
    reason += &disaster.unwrap_or_default();
    found.add(Critical, "quorum-lost", &nodes, &reason, &cure).summarize(summary);
}

/// Examines the groups that have a primary. Returns the lowest number of voters that one of them can lose.
pub(super) fn primaries(topology: &Topology, found: &mut Findings) -> Option<u64> {
    let mut survivable = Vec::new();
    for primary in servers(topology).filter(|server| server.field("quorum_state") == "leading") {
        examine_primary(topology, primary, found);
        let (listed, up) = (primary.report.count("quorum_voters"), primary.report.count("quorum_voters_up"));
        let can_elect = primary.field("quorum_survives_primary_loss") != "0";
        survivable.push(if can_elect { up.saturating_sub(listed / 2 + 1) } else { 0 });
    }
    survivable.into_iter().min()
}

fn examine_primary(topology: &Topology, primary: Server, found: &mut Findings) {
    let at = &[primary.at];
    let (listed, up) = (primary.report.count("quorum_voters"), primary.report.count("quorum_voters_up"));
    let wanted = primary.report.count("quorum_voters_wanted").max(listed);
    let duplicate = primary.field("quorum_duplicate_voter");
    if !["", "-"].contains(&duplicate) {
        let reason = format!("The server {duplicate:.300} has the voter ID of another running server, and is refused.");
        let cure = "One of the two runs on a copy of the other's folder. Stop it, delete its file quorum-PORT.voter, and start it again.";
        found.add(Critical, "duplicate-voter", at, &reason, cure).summarize("Two servers have one voter ID");
    }
    let add = if topology.is_cluster() {
        "add a replica to the shard".into()
    } else {
        format!("run {}", add_command(topology))
    };
    if primary.field("quorum_can_store") == "0" {
        let reason = "No majority of the voters can store writes, so the primary refuses them.";
        let cure = format!("Free space on the voters whose aof_last_write_status is err, or {add}");
        found.add(Critical, "quorum-cannot-store", at, reason, &cure).summarize("Writes fail: the disks are full");
    } else if up < wanted {
        let reason = format!(
            "Only {up} of {wanted} voters are up, so the commit quorum survives fewer failures than it should."
        );
        let down: Vec<usize> = primary.voters(topology).into_iter().filter(|at| is_down(topology, *at)).collect();
        let cure = if !down.is_empty() {
            format!("Start {}, or {add}", names(topology, &down))
        } else if up < listed {
            "All voters are running, but some are catching up, cannot store, or cannot be reached by the primary. \
             See the other findings, and the primary's log."
                .to_owned()
        } else {
            format!("The group has too few machines: {add}")
        };
        let summary = format!("Only {up} of {wanted} voters are up");
        found.add(Warning, "quorum-degraded", at, &reason, &cure).summarize(summary);
    } else if primary.field("site_switching") == "1" {
        // The voters change faster than they report whom they reach. The finding `switch-unfinished` covers this time.
    } else if primary.field("quorum_survives_primary_loss") == "0" {
        let reason = "All voters reach the primary, but without it they could elect nobody, and the group would stop.";
        let cure = "Let the voters connect to each other: their logs name those that they cannot reach. \
            One of them needs a working disk and CONFIG SET replica-priority 100";
        found.add(Critical, "no-election-possible", at, reason, cure).summarize("No election is possible");
    } else if primary.field("quorum_survives_zone_loss") == "0" {
        critical_zone(topology, primary, found);
    }
}

/// Reports a commit quorum whose voters are all up, and which the loss of one zone would stop.
fn critical_zone(topology: &Topology, primary: Server, found: &mut Findings) {
    let (zone, voters) = (primary.field("quorum_critical_zone"), primary.voters(topology));
    let is_inside = |at: &usize| topology.nodes[*at].field("availability_zone") == zone;
    let inside: Vec<usize> = voters.iter().copied().filter(is_inside).collect();
    let (reason, cure) = if zone.is_empty() {
        let unnamed = names(topology, &inside);
        let reason = format!("The zone of {unnamed} is unknown, so the loss of one zone may stop the group.");
        (reason, "Put availability-zone in the configuration file there, and set it with CONFIG SET too.".to_owned())
    } else if 2 * inside.len() < voters.len() {
        let reason = format!(
            "The loss of the zone {zone:.100} would stop the group: no voter outside it may become the primary."
        );
        (reason, "A voter in another zone needs CONFIG SET replica-priority 100".to_owned())
    } else {
        let (count, listed) = (inside.len(), voters.len());
        let reason =
            format!("The loss of the zone {zone:.100} would stop the group: {count} of its {listed} voters are there.");
        let how = if topology.is_cluster() {
            "add replicas to the shard, or move some from other shards with CLUSTER REPLICATE".to_owned()
        } else {
            format!("run {}", add_command(topology))
        };
        let cure = format!(
            "No zone may have more than {} of the voters, so there must be at least three zones. For servers outside {zone:.100}, {how}. \
             They replace voters within seconds.",
            (listed - 1) / 2
        );
        (reason, cure)
    };
    found.add(Warning, "zone-critical", &[primary.at], &reason, &cure).summarize("The loss of one zone would stop it");
}

/// Whether there is a commit quorum with a primary, and each one has zones and would survive the loss of any.
pub(super) fn survives_zone_loss(topology: &Topology) -> bool {
    let mut primaries = servers(topology).filter(|server| server.leads()).peekable();
    primaries.peek().is_some() && primaries.all(|primary| primary.field("quorum_survives_zone_loss") == "1")
}
