//! Which machine of a known list is the primary, decided as soon as enough machines have answered.

use crate::Failure;
use crate::server::{QuorumState, Role, Server};
use base::shard::ShardNumber;

/// What the answers so far show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The machine at this index is the primary.
    Won(usize),
    /// Later answers may show a primary.
    Open,
    /// No machine that answers has a group, so waiting would not help.
    Hopeless,
}

/// Judges the latest `INFO replication` of each machine. [`Failure::NotAsked`] stands for a machine that has not answered or failed yet.
pub fn elected(answers: &[Result<Server, Failure>]) -> Election {
    let servers = || answers.iter().enumerate().filter_map(|(at, answer)| Some((at, answer.as_ref().ok()?)));
    let is_complete = !answers.iter().any(|answer| matches!(answer, Err(Failure::NotAsked)));
    // A leader that was replaced does not know it at once, but every majority has a machine with the later epoch.
    if !is_complete && servers().count() * 2 <= answers.len() {
        return Election::Open;
    }
    let latest = servers().filter_map(|(_, server)| Some(server.quorum.as_ref()?.epoch)).max();
    if let Some((at, _)) = servers().find(|(_, server)| latest.is_some() && server.led_epoch() == latest) {
        return Election::Won(at);
    }
    let are_all = |state| is_complete && servers().all(|(_, server)| server.quorum_state() == state);
    match servers().filter(|(_, server)| server.role == Role::Primary).collect::<Vec<_>>()[..] {
        // The operator has switched the commit quorum off.
        [(at, _)] if are_all(None) => Election::Won(at),
        _ if are_all(Some(QuorumState::Founding)) => Election::Hopeless,
        _ => Election::Open,
    }
}

/// In a cluster, the lowest shard that is known to have a primary, and the index of that primary.
pub fn elected_in_cluster(answers: &[Result<Server, Failure>]) -> Option<(ShardNumber, usize)> {
    let mut leaders = Vec::new();
    for (at, answer) in answers.iter().enumerate() {
        let Ok(server @ Server { quorum: Some(own), .. }) = answer else { continue };
        let quorums = answers.iter().flatten().filter_map(|other| other.quorum.as_ref());
        let epochs: Vec<u64> = quorums.filter(|other| other.group == own.group).map(|other| other.epoch).collect();

        // Epochs of different shards say nothing about each other.
        if epochs.len() as u64 >= own.majority() && server.led_epoch() == epochs.iter().copied().max() {
            leaders.push((server.shard.unwrap_or(ShardNumber::FIRST), at));
        }
    }
    leaders.into_iter().min()
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_of_the_latest_epoch_wins_once_a_majority_has_answered() {
        for (machines, expected) in [
            ("leading/2 ? ?", Election::Open),
            ("following/2 leading/2 ?", Election::Won(1)),
            ("leading/2 down down", Election::Won(0)),
            ("leading/2 following/3 ?", Election::Open),
            ("leading/2 following/3 leading/3", Election::Won(2)),
            ("down following/2 following/2", Election::Open),
            ("founding/0 following/2 down", Election::Open),
            ("founding/0 founding/0 ?", Election::Open),
            ("founding/0 founding/0 down", Election::Hopeless),
            ("down down down", Election::Hopeless),
            ("off/0 down down", Election::Won(0)),
            ("off/0 off/0 down", Election::Open),
        ] {
            let answer = |machine: &str| match machine.split_once('/') {
                Some((state, epoch)) => {
                    let role = if state == "following" { "slave" } else { "master" };
                    Ok(Server::of(&crate::Info::parse(&format!(
                        "role:{role}\nquorum_state:{state}\nquorum_epoch:{epoch}"
                    ))))
                }
                None if machine == "?" => Err(Failure::NotAsked),
                None => Err(Failure::Unreachable(machine.into())),
            };
            assert_eq!(elected(&machines.split(' ').map(answer).collect::<Vec<_>>()), expected, "{machines}");
        }
    }
}
