//! Counts machines, where a commit quorum counts voters: the voters on one host fail together.

use super::Findings;
use super::Severity::Warning;
use crate::group::{Picture, Presence};
use crate::listing::Address;
use crate::topology::Topology;

/// Whether the servers are a trial on this machine, in which each server stands for a machine. A cluster has several
/// servers on a machine, so there each loopback address stands for one, unless all have the same.
pub(super) fn is_trial(topology: &Topology, groups: &[Picture]) -> bool {
    let voters: Vec<Address> = groups.iter().flat_map(working_voters).collect();
    let hosts = &topology.hosts;

    voters.iter().all(|voter| hosts.is_loopback(voter))
        && (!topology.is_cluster() || voters.iter().all(|voter| hosts.are_same(voter, &voters[0])))
}

/// The addresses by which the voters know each other. The operator may reach them all through one tunnel.
fn working_voters(group: &Picture) -> Vec<Address> {
    let mut voters = group.voters();
    voters.retain(|voter| matches!(voter.presence, Presence::Running(_) | Presence::Unseen));
    voters.into_iter().map(|voter| voter.address).collect()
}

/// The working voters of each machine, the fullest machine first.
fn by_machine(group: &Picture) -> Vec<Vec<Address>> {
    let mut machines: Vec<Vec<Address>> = Vec::new();
    for voter in working_voters(group) {
        let is_neighbour = |other: &Address| group.topology().hosts.are_same(other, &voter);
        match machines.iter_mut().find(|machine| machine.iter().any(is_neighbour)) {
            Some(machine) => machine.push(voter),
            None => machines.push(vec![voter]),
        }
    }

    machines.sort_by_key(|machine| std::cmp::Reverse(machine.len()));
    machines
}

/// How many machines may fail, whichever they are, while all commit quorums keep serving.
pub(super) fn survivable_losses(topology: &Topology, groups: &[Picture]) -> Option<u64> {
    // The other shards' voters promise nothing for a shard without any.
    if topology.slot_owners().any(|seen| seen.server.group_id().is_none()) {
        return None;
    }
    if is_trial(topology, groups) {
        return groups.iter().filter_map(Picture::survivable_losses).min();
    }
    groups.iter().filter_map(spare_machines).min()
}

fn spare_machines(group: &Picture) -> Option<u64> {
    let mut spare_voters = group.survivable_losses()?;
    let mut count = 0;
    for machine in by_machine(group) {
        let Some(left) = spare_voters.checked_sub(machine.len() as u64) else { break };
        spare_voters = left;
        count += 1;
    }
    Some(count)
}

/// Reports each machine without which a commit quorum has no majority.
pub(super) fn examine(topology: &Topology, groups: &[Picture], found: &mut Findings) {
    if is_trial(topology, groups) {
        return;
    }

    for group in groups {
        let Some((leader, _)) = group.leader() else { continue };
        let listed = leader.quorum.voter_count;
        let together = by_machine(group).into_iter().next().unwrap_or_default();
        let count = together.len() as u64;
        if count < 2 || listed.saturating_sub(count) >= leader.quorum.majority() {
            continue;
        }

        let whole = if topology.is_cluster() { "their shard" } else { "the group" };
        let reason = format!("{count} of {listed} voters are on one host. Without that host {whole} stops.");
        let cure = if topology.is_cluster() {
            "Add a replica on another machine to the shard. Then give a replica on this host replica-votes no, with \
             CONFIG SET and in its file."
        } else {
            "Run each voter on a machine of its own."
        };
        let nodes: Vec<usize> = together.iter().filter_map(|voter| topology.find(voter)).collect();
        found.add(Warning, "voters-on-one-host", &nodes, &reason, cure).summarize("Voters share a machine");
    }
}
