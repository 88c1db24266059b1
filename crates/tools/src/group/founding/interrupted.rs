//! Continues a founding that a crash or a power loss has interrupted.
//!
//! Such a founding can leave a list of voters whose IDs no server has kept, or servers that know the group's name and
//! none of its data. No election can succeed then. The group has no shared users yet, so no application has written to
//! it, and `FORCE` loses nothing.

use crate::group::decisions::decision::{Decision, Order, Replies, Request};
use crate::group::decisions::pending::Pending;
use crate::set_up::SHARED_ROLES;
use client::group::Picture;
use client::listing::Address;
use client::reply::text;
use client::server::{QuorumState, ReportedDoubt, Role};
use client::topology::{Member, Node, Seen};
use std::time::{Duration, Instant};

/// The time that the voters get to elect a primary by themselves.
const ELECTION_TIME: Duration = Duration::from_secs(4);

/// The time since which the group has had an ID, but neither a leader nor a founder.
#[derive(Debug, Default)]
pub struct Leaderless(Option<Instant>);

impl Leaderless {
    /// Takes a look, and returns whether the voters have had the time for an election.
    pub fn is_stuck(&mut self, now: Instant, group: &Picture) -> bool {
        self.0 = (group.id().is_some() && founder(group).is_none()).then(|| self.0.unwrap_or(now));
        self.0.is_some_and(|since| now - since >= ELECTION_TIME)
    }
}

/// The member that leads the group, or is still founding it.
pub fn founder<'a>(group: &'a Picture) -> Option<Member<'a>> {
    let founding = || group.members().find(|member| member.quorum.state == QuorumState::Founding);
    group.leader().map(|(leader, _)| leader).or_else(founding)
}

/// Whether two restarted servers have the same data, judged by their previous replication IDs and their numbers of
/// keys.
pub fn is_copy_of(group: &Picture, copy: &Address, original: &Address) -> bool {
    let Some((copy, original)) = group.server(copy).zip(group.server(original)) else { return false };
    let history = &copy.replication.previous_id;
    history.is_some() && *history == original.replication.previous_id && copy.keys == original.keys
}

/// Takes a step if the founding cannot go on by itself. `Ok(())` lets the ordinary steps run.
pub fn resume(group: &Picture, replies: &Replies, is_stuck: bool) -> Decision<()> {
    let topology = group.topology();
    let has_loaded = |seen: &Seen| seen.server.loaded_bytes.is_none();
    let servers = group.listed().iter().map(|address| topology.server(topology.find(address)?).filter(has_loaded));
    let Some(servers) = servers.collect::<Option<Vec<Seen>>>() else { return Ok(()) };
    // A server with keys does not join by itself. Its keys count as a copy if the founder has as many.
    let is_barred =
        |seen: &&Seen| seen.server.group_id().is_none() && seen.server.role == Role::Primary && seen.server.keys > 0;
    let barred = servers.iter().find(is_barred).zip(founder(group));
    let barred = barred.filter(|(seen, founder)| seen.server.keys == founder.server.keys);
    if !is_stuck && barred.is_none() {
        return Ok(());
    }
    for member in group.members() {
        // Files that are set aside may have a shared user.
        if member.quorum.doubt == ReportedDoubt::Files || has_shared_user(replies, member.node)? {
            return Ok(());
        }
    }
    let requests = match barred {
        Some((seen, founder)) => {
            vec![Request::about(seen.node, "replicaof", &[], &group.announced(&founder.node.address), &[])]
        }
        None => found_again(group, &servers),
    };
    Err(Order::all(requests, Pending::new("the interrupted founding is being continued")).into())
}

pub fn has_shared_user(replies: &Replies, node: &Node) -> Decision<bool> {
    let users = replies.to(Request::new(node, "acl|users", &[]))?.elements().iter().map(text);
    Ok(users.into_iter().any(|user| SHARED_ROLES.iter().any(|role| role.user() == user)))
}

/// The commands that found the group again on the server with the most data.
fn found_again(group: &Picture, servers: &[Seen]) -> Vec<Request> {
    let rank = |seen: &&Seen| {
        let (server, quorum) = (seen.server, seen.server.quorum.as_ref());
        let position = (quorum.map_or(0, |quorum| quorum.epoch), server.replication.offset);
        (quorum.is_some_and(|quorum| quorum.can_stand), server.keys, server.group_id().is_some(), position)
    };
    let best = servers.iter().rev().max_by_key(rank).expect("a group has machines");
    if best.server.group_id().is_some() {
        // Every machine has answered this look, so `ANYWAY` only skips the server's own wait for the others.
        return vec![Request::new(best.node, "replicaof", &["NO", "ONE", "FORCE", "ANYWAY"])];
    }
    // The only server with keys has lost the record, so the others forget the group.
    group
        .members()
        .map(|member| Request::about(member.node, "replicaof", &[], &best.node.address, &["FORCE"]))
        .collect()
}
