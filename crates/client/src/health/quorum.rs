//! Commit quorums: whether each is founded and has a primary, and how many failures it survives.

use super::Severity::{Critical, Warning};
use super::{Cure, Findings, add_command, counted, machine_in, machine_name};
use crate::group::{Picture, Presence, Voter, broken_paths};
use crate::server::{Miss, QuorumState, ReportedDoubt, Server, Writes, ZoneLoss};
use crate::topology::{LinkState, Member, Role, Topology};

/// How many machines a reason or a cure names.
const NAMED_MAX: usize = 7;

/// The names of the voters that meet a condition.
fn names(group: &Picture, condition: impl Fn(&Voter) -> bool) -> String {
    let voters = group.voters();
    let named = voters.iter().filter(|voter| condition(voter)).take(NAMED_MAX);
    named.map(|voter| machine_in(group, &voter.address)).collect::<Vec<_>>().join(", ")
}

/// Servers that refuse each other's login or commands. Such voters run, but cannot found a group or elect a primary.
pub(super) fn missing_rights(topology: &Topology, found: &mut Findings) {
    for member in topology.members() {
        for denial in member.quorum.denials.iter().take(NAMED_MAX) {
            // A server remembers a refusal until the peer answers again.
            let Some(peer) = topology.find(&denial.peer).filter(|peer| !topology.is_down(*peer)) else { continue };
            let refusing = if denial.is_own { member.at } else { peer };
            let reason = "The server refuses the other servers' login, or their user lacks +replicaof or +quorum here. \
                So they cannot count on this server in the commit quorum.";
            let cure = if member.server.machine.is_some() {
                "Give every machine the server.password of the admin directory, and restart the servers that had another."
            } else {
                "Check masteruser and masterauth on every server, and run there: ACL SETUSER <masteruser> +replicaof +quorum"
            };
            found.add(Critical, "rights-missing", &[refusing], reason, cure).summarize("Voters refuse each other");
        }
    }
}

/// Groups that have no primary, or that were never founded, and servers that wait outside their group.
pub(super) fn missing_primaries(topology: &Topology, groups: &[Picture], found: &mut Findings) {
    for group in groups {
        if group.leader().is_none() && group.hidden_leader().is_none() {
            lost(group, found);
        }
    }
    let is_waiting = |member: &Member| !member.quorum.has_joined() && !member.server.is_starting();
    let waiting: Vec<Member> = topology.members().filter(is_waiting).collect();
    if topology.is_cluster() {
        // Each shard is a group of its own. A new node that has no slots yet serves nobody.
        for shard in topology.shards.iter().filter_map(|shard| shard.primary) {
            let is_in_shard = |server: &&Member| server.node.link.map_or(server.at, |link| link.primary) == shard;
            let servers: Vec<Member> = waiting.iter().filter(is_in_shard).copied().collect();
            if servers.iter().any(|server| server.at == shard) {
                not_founded(topology, &servers, found);
            }
        }
    } else if groups.is_empty() {
        // A server that is loading may have the group.
        if !topology.servers().any(|seen| seen.server.is_starting()) {
            not_founded(topology, &waiting, found);
        }
    } else {
        // A replica that is receiving the group's data has the finding `link-down`.
        for server in waiting.iter().filter(|server| server.node.role == Role::Primary) {
            let reason = "The server has not joined the commit quorum, and serves no data.";
            let cure = if server.server.keys > 0 {
                "It has keys of its own, which it would lose. Stop it, empty its data directory, and start it again."
                    .to_owned()
            } else if groups.iter().any(|group| group.primary().is_some()) {
                format!("Its log says why. To add it, run rekindle group add {}", machine_name(server.node))
            } else {
                "It joins once the group has a primary.".to_owned()
            };
            found.add(Warning, "quorum-not-joined", &[server.at], reason, &cure).summarize("A server has not joined");
        }
    }
}

/// Reports a commit quorum that was never founded. All `servers` wait for it, and none has its data.
fn not_founded(topology: &Topology, servers: &[Member], found: &mut Findings) {
    let founders = servers.iter().filter(|server| server.quorum.state == QuorumState::Founding);
    let nodes: Vec<usize> = servers.iter().map(|server| server.at).collect();
    if servers.iter().any(|server| server.quorum.doubt == ReportedDoubt::Files) {
        let reason = "No server that answers has the data of the commit quorum, so it serves no data.";
        let cure = "Start the machines that are down. If all have damaged files, restore the archive, \
            or repair the files that one server has set aside: docs/reference/quorum.md has the steps under Bad disks.";
        return found
            .add(Critical, "quorum-lost", &nodes, reason, cure)
            .summarize("No server that answers has the data");
    }
    let Some(founder) = founders.max_by_key(|server| topology.replicas_of(server.at).len()) else { return };
    let (name, wanted) = (machine_name(founder.node), founder.quorum.voters_wanted);
    let lacking = wanted.saturating_sub(1 + topology.replicas_of(founder.at).len() as u64);
    let cure = if nodes.iter().any(|at| found.has(&["rights-missing"], *at)) {
        format!("Grant the missing rights first. If the group is still not founded then, run QUORUM FOUND on {name}.")
    } else if founder.server.machine.is_some() && topology.nodes.iter().any(|node| node.report.is_err()) {
        "Start the other machines. If the group has existed, these then join it. A new group can be founded once all answer.".into()
    } else if founder.server.machine.is_some() {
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
    let (severity, effect) = if founder.server.writes == Writes::Accepted {
        (Warning, "so a failover can lose acknowledged writes")
    } else {
        (Critical, "so the servers serve no data")
    };

    // A silent server may be the only one that has the group.
    let doubt = if topology.silent().is_empty() { "" } else { ", or only on servers that do not answer" };
    let reason = format!("The commit quorum is not founded{doubt}, {effect}.");
    found.add(severity, "quorum-not-founded", &nodes, &reason, &cure).summarize(format!("Not founded{doubt}"));
}

/// Reports a commit quorum that nobody leads.
fn lost(group: &Picture, found: &mut Findings) {
    let members: Vec<Member> = group.members().filter(|member| member.quorum.has_joined()).collect();
    let Some(informed) = group.best_informed() else { return };
    let position = |member: &&Member| (member.quorum.has_data, member.quorum.epoch, member.server.replication.offset);
    let furthest = members.iter().max_by_key(position).unwrap_or(&informed);
    let nodes: Vec<usize> = members.iter().map(|member| member.at).collect();
    let (listed, voters, name) =
        (informed.quorum.voter_count, group.voters(), machine_in(group, &furthest.node.address));
    let has_data = |voter: &&Voter| {
        matches!(voter.presence, Presence::Running(ReportedDoubt::None | ReportedDoubt::End) | Presence::Unseen)
    };
    let running = voters.iter().filter(has_data).count();
    let mut reason = "No server of the commit quorum leads it, so it serves no data.".to_owned();
    let loading = names(group, |voter| group.server(&voter.address).is_some_and(Server::is_starting));
    let cure = if !loading.is_empty() {
        Cure::from(format!("Wait until the data is loaded on {loading}."))
    } else if group.can_elect() {
        reason += &format!(" A majority of the voters is running: {running} of {listed}.");
        if nodes.iter().any(|at| found.has(&["rights-missing"], *at)) {
            "Grant the missing rights.".into()
        } else {
            let otherwise = if furthest.server.machine.is_some() {
                "Otherwise rekindle doctor names the option that keeps them from it.".to_owned()
            } else {
                format!("If nothing fails over by itself, run REPLICAOF NO ONE on {name}.")
            };
            format!(
                "An election takes a few seconds. If none ends, let the voters connect to each other: their logs name those that they cannot reach. \
                 {otherwise}"
            ).into()
        }
    } else {
        reason += &match informed.quorum.is_abandoned() {
            true => {
                " The group was recovered elsewhere, and the servers that answer have only the data from before that."
                    .to_owned()
            }
            false => format!(" Only {running} of {listed} voters are running with their data."),
        };
        let torn = names(group, |voter| voter.presence == Presence::Running(ReportedDoubt::End));
        if !torn.is_empty() {
            reason += &format!(
                " The files of {torn} may have lost their end, so an election needs one voter more than a majority."
            );
        }
        let last_resort = if group.topology().is_cluster() && furthest.server.machine.is_none() {
            format!("run REPLICAOF NO ONE FORCE on {name}").into()
        } else {
            Cure::Recover(name)
        };
        let down = if informed.quorum.is_abandoned() {
            "the machines on which it was recovered".to_owned()
        } else {
            names(group, |voter| voter.presence == Presence::Down)
        };
        let start = if down.is_empty() { String::new() } else { format!("Start {down}. ") };
        Cure::from(format!("{start}Only if a majority is lost for good, ")).then(last_resort)
    };
    let disaster = super::sites::disaster(&members);
    let summary = match group.shard() {
        Some(shard) => format!("Shard {shard} has no primary"),
        None if disaster.is_some() => "The active site does not answer".into(),
        None => "No commit quorum".into(),
    };
    reason += &disaster.unwrap_or_default();
    found.add(Critical, "quorum-lost", &nodes, &reason, cure).summarize(summary);
}

/// Examines a group by what its leader says.
pub(super) fn examine_leader(group: &Picture, found: &mut Findings) {
    let Some((leader, lead)) = group.leader().filter(|(leader, _)| leader.quorum.state != QuorumState::Closing) else {
        return;
    };
    let (topology, at) = (group.topology(), &[leader.at]);
    let (listed, up) = (leader.quorum.voter_count, lead.voters_up);
    let wanted = leader.quorum.voters_wanted.max(listed);
    if let Some(duplicate) = &lead.duplicate_voter {
        let reason = format!("The server {duplicate:.300} has the voter ID of another running server, and is refused.");
        let cure = "One of the two runs on a copy of the other's directory. Stop it, delete its file quorum-PORT.voter, and start it again.";
        found.add(Critical, "duplicate-voter", at, &reason, cure).summarize("Two servers have one voter ID");
    }
    abandoned_primaries(group, leader, found);
    calls(group, found);
    let add = how_to_add(group, "add a replica to the shard");
    if !lead.majority_can_store {
        let failing: Vec<Member> =
            group.members().filter(|member| member.quorum.is_voter && member.server.disk.append_fails).collect();
        let are_full = !failing.is_empty() && failing.iter().all(|member| member.server.disk.is_full);
        let machines =
            names(group, |voter| group.server(&voter.address).is_some_and(|server| server.disk.append_fails));
        let machines = if machines.is_empty() { "the voters" } else { &machines };
        let (repair, summary) = match are_full {
            true => ("Free space on", "Writes fail: the disks are full"),
            false => ("Check the disks of", "Writes fail: the disks fail"),
        };
        let repair = Cure::from(format!("{repair} {machines}"));
        let cure = if group.primary().is_some() { repair.then(", or ").then(add) } else { repair.then(".") };
        let reason = "No majority of the voters can store writes, so the primary refuses them.";
        found.add(Critical, "quorum-cannot-store", at, reason, cure).summarize(summary);
    } else if up < wanted {
        let reason = format!(
            "Only {up} of {wanted} voters are up, so the commit quorum survives fewer failures than it should."
        );
        let down = names(group, |voter| voter.presence == Presence::Down);
        let is_syncing = |member: Member| member.server.replication.link == LinkState::Syncing;
        let replaced = names(group, |voter| voter.presence == Presence::Replaced);
        // With shards, the finding `unreachable` says how to replace the whole machine.
        let cure = if !down.is_empty() && (group.primary().is_none() || group.shard().is_some()) {
            Cure::from(format!("Start {down}."))
        } else if !down.is_empty() {
            Cure::from(format!("Start {down}, or ")).then(add)
        } else if topology.is_cluster() && group.members().any(is_syncing) {
            "Wait: a replica is still getting the data.".into()
        } else if group.shard().is_some() && !replaced.is_empty() {
            format!("A voter has lost its files. Run rekindle group add {}", replaced.replace(',', "")).into()
        } else if topology.is_cluster() && !replaced.is_empty() {
            Cure::from("A voter has lost its files or has left the shard. See the other findings, or ").then(add)
        } else if up < listed {
            "All voters are running, but some are catching up, cannot store, or cannot be reached by the primary. \
             See the other findings, and the primary's log."
                .into()
        } else {
            Cure::from("The group has too few machines: ").then(add)
        };
        let summary = format!("Only {up} of {wanted} voters are up");
        found.add(Warning, "quorum-degraded", at, &reason, cure).summarize(summary);
    } else if leader.quorum.sites.is_switching {
        // The voters change faster than they report whom they reach. The finding `switch-unfinished` covers this time.
    } else if !lead.has_successor && group.is_settling() {
        let reason =
            "A server has just started or changed its role, and the voters have not all reported whom they reach.";
        found.add(Warning, "settling", at, reason, "Wait for a few seconds.").summarize("A change is under way");
    } else if !lead.has_successor {
        let reason = "All voters reach the primary, but without it they could elect nobody, and the group would stop.";
        let cure = "Let the voters connect to each other: their logs name those that they cannot reach. \
            One of them needs a working disk. If all have replica-priority 0, give one CONFIG SET replica-priority 100";
        found.add(Critical, "no-election-possible", at, reason, cure).summarize("No election is possible");
    } else if let ZoneLoss::Stops(zone) = &lead.zone_loss {
        critical_zone(group, leader, zone.as_deref(), found);
    }
}

/// The step that gives a commit quorum another server. `by_hand` is that step in a cluster that is not from `rekindle init`.
fn how_to_add(group: &Picture, by_hand: &str) -> Cure {
    let command = add_command(group.topology());
    match group.shard() {
        Some(shard) => Cure::AddMachine(format!("{command} --shard {shard}")),
        None if group.topology().is_cluster() => by_hand.into(),
        None => Cure::AddMachine(command),
    }
}

/// Reports a primary that a recovery has replaced. It has a majority of its own, and keeps it until it reaches the recovered side.
fn abandoned_primaries(group: &Picture, leader: Member, found: &mut Findings) {
    let is_abandoned =
        |member: &Member| member.quorum.lead.is_some() && member.quorum.is_replaced_by(leader.quorum.epoch);
    for member in group.members().filter(is_abandoned) {
        let (old, new) = (machine_name(member.node), machine_name(leader.node));
        let reason = format!(
            "The group was recovered on {new}, but {old} has not heard of that and still accepts writes. \
             When the two reach each other, {old} and its replicas give those writes up, and keep a copy."
        );
        let cure = format!(
            "Keep all applications away from {old} and its replicas, or stop those servers. Then repair the link."
        );
        found.add(Critical, "abandoned-primary", &[member.at], &reason, &cure).summarize("Two primaries accept writes");
    }
}

/// Reports the members that run, and that others cannot call.
fn calls(group: &Picture, found: &mut Findings) {
    // A call that has failed during a restart is repeated within seconds.
    let paths = if group.is_settling() { Vec::new() } else { broken_paths(group) };
    for path in paths.iter().take(NAMED_MAX) {
        let cure = match path.miss {
            Some(Miss::OtherId) => "A machine that was replaced has probably started again. Switch it off.",
            Some(Miss::Unresolved) => "Add the name to DNS or /etc/hosts on all machines.",
            Some(Miss::Refused | Miss::Silent) | None => {
                "Let all machines resolve each other's names, and open the port between them."
            }
        };
        let reason = format!("A machine could take no part in an election, because {path}.");
        let nodes = Vec::from_iter(group.topology().find(&path.to));
        found.add(Warning, "not-callable", &nodes, &reason, cure).summarize("A machine cannot be called");
    }
}

/// Reports a commit quorum whose voters are all up, and which the loss of one zone would stop.
fn critical_zone(group: &Picture, leader: Member, zone: Option<&str>, found: &mut Findings) {
    let voters = group.voters();
    let is_inside = |voter: &Voter| group.server(&voter.address).and_then(|server| server.zone.as_deref()) == zone;
    let (inside, zone) = (voters.iter().filter(|voter| is_inside(voter)).count(), zone.unwrap_or_default());
    let (reason, cure) = if zone.is_empty() {
        let unnamed = names(group, is_inside);
        let reason = format!("The zone of {unnamed} is unknown, so the loss of one zone may stop the group.");
        (reason, Cure::from("Put availability-zone in the configuration file there, and set it with CONFIG SET too."))
    } else if 2 * inside < voters.len() {
        let reason = format!(
            "The loss of the zone {zone:.100} would stop the group: no voter outside it may become the primary."
        );
        (reason, "A voter in another zone needs CONFIG SET replica-priority 100".into())
    } else {
        let listed = voters.len();
        let reason = format!(
            "The loss of the zone {zone:.100} would stop the group: {inside} of its {listed} voters are there."
        );
        let opening = format!(
            "No zone may have more than {} of the voters, so there must be at least three zones. For servers outside {zone:.100}, ",
            listed.saturating_sub(1) / 2
        );
        let add = how_to_add(group, "add replicas to the shard, or move some from other shards with CLUSTER REPLICATE");
        (reason, Cure::from(opening).then(add).then(". They replace voters within seconds."))
    };
    found.add(Warning, "zone-critical", &[leader.at], &reason, cure).summarize("The loss of one zone would stop it");
}

/// Whether there is a commit quorum with a primary, and each one has zones and would survive the loss of any.
pub(super) fn survives_zone_loss(groups: &[Picture]) -> bool {
    let mut leaders = groups.iter().filter_map(Picture::leader).peekable();
    leaders.peek().is_some() && leaders.all(|(_, lead)| lead.zone_loss == ZoneLoss::Survived)
}
