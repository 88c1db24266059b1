//! Continues a founding that a crash or a power loss has interrupted.
//!
//! Such a founding can leave a list of voters whose IDs no server has kept, or servers that know the group's name and none of its data. No
//! election ends that. The group has no shared users yet, so no application has written to it, and `FORCE` loses nothing.

use super::remote::{Pace, Pending, Remote, Step};
use super::state::name;
use super::view::{View, group_id, number};
use crate::init::folders::SHARED_ROLES;
use client::listing::Address;
use client::reply::text;
use client::topology::{Node, Role};
use std::time::{Duration, Instant};

/// The time that the voters get to elect a primary by themselves.
const ELECTION_TIME: Duration = Duration::from_secs(4);

fn keys(node: &Node) -> u64 {
    node.report.as_ref().map_or(0, |report| report.keys())
}

/// Whether two restarted servers have the same data: one history up to one offset, which both have left without a write.
pub fn is_copy_of(view: &View, copy: &Address, original: &Address) -> bool {
    let Some((copy, original)) = view.node(copy).zip(view.node(original)) else { return false };
    let has_history = copy.field("master_replid2").bytes().any(|digit| digit != b'0');
    has_history && copy.field("master_replid2") == original.field("master_replid2") && keys(copy) == keys(original)
}

/// What the command remembers between its looks at the group.
#[derive(Default)]
pub struct Resumption {
    /// Since when the group has had an ID and no primary.
    leaderless: Option<Instant>,
    pace: Pace,
}

impl Resumption {
    /// Takes a step if the founding is stuck. `Ok(())` lets the ordinary steps run.
    pub fn advance(&mut self, remote: &Remote, view: &View) -> Result<Step<()>, String> {
        let leads = |node: &&Node| ["leading", "founding"].contains(&node.field("quorum_state"));
        let leader = view.members().find(leads);
        self.leaderless = (view.id.is_some() && leader.is_none()).then(|| self.leaderless.unwrap_or_else(Instant::now));
        let is_stuck = self.leaderless.is_some_and(|since| since.elapsed() >= ELECTION_TIME);
        let is_outside = |node: &&Node| group_id(node).is_none() && node.role == Role::Primary;
        let nodes: Vec<&Node> = view.listed.iter().filter_map(|address| view.node(address)).collect();
        let all_answer = nodes.len() == view.listed.len() && nodes.iter().all(|node| node.field("loading") == "0");
        // Keys keep a server from joining by itself. They are a copy of the founder's if the founder has any.
        let barred = nodes.iter().copied().filter(is_outside).find(|node| keys(node) > 0);
        let barred = barred.zip(leader).filter(|(node, leader)| keys(node) == keys(leader));
        if !all_answer || !is_stuck && barred.is_none() || !self.pace.take_turn() || !is_unused(remote, view)? {
            return Ok(Ok(()));
        }
        let sent = match barred {
            Some((node, leader)) => follow(remote, node, &view.announced(&leader.address), &[])?,
            None => restart(remote, view, &nodes)?,
        };
        Ok(sent.and(Err(Pending::new("the interrupted founding is being continued"))))
    }
}

/// Whether no member has a shared user, or has set files aside that may have one.
fn is_unused(remote: &Remote, view: &View) -> Result<bool, String> {
    for node in view.members() {
        let Ok(users) = remote.send(node, "acl|users", &[])? else { return Ok(false) };
        let is_shared = |user: String| SHARED_ROLES.iter().any(|role| role.user() == user);
        if users.elements().iter().map(text).any(is_shared) || node.field("quorum_doubt") == "files" {
            return Ok(false);
        }
    }
    Ok(true)
}

fn follow(remote: &Remote, node: &Node, primary: &Address, more: &[&str]) -> Result<Step<()>, String> {
    let port = primary.port.to_string();
    Ok(remote.send(node, "replicaof", &[&[&primary.host[..], &port], more].concat())?.map(drop))
}

/// Founds the group again on the server with the most data.
fn restart(remote: &Remote, view: &View, nodes: &[&Node]) -> Result<Step<()>, String> {
    let rank = |node: &&&Node| {
        let position = (number(node, "quorum_epoch"), number(node, "master_repl_offset"));
        (node.field("quorum_can_stand") == "1", keys(node), group_id(node).is_some(), position)
    };
    let best = nodes.iter().rev().max_by_key(rank).expect("a group has machines");
    if group_id(best).is_some() {
        // Every machine answers here, so `ANYWAY` only spares the server from first hearing of the others.
        return Ok(remote.send(best, "replicaof", &["NO", "ONE", "FORCE", "ANYWAY"])?.map(drop));
    }
    // The only server with keys has lost the record, so the others forget the group.
    for member in view.members() {
        if let Err(pending) = follow(remote, member, &best.address, &["FORCE"])? {
            return Ok(Err(pending.because(&format!("{} does not leave the unfinished group", name(&member.address)))));
        }
    }
    Ok(Ok(()))
}
