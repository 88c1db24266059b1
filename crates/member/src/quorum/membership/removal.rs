//! `QUORUM REMOVE` and `QUORUM ADMIT`: an operator takes a machine out of the group, or lets it in again (rule 38).

use super::voters::Voters;
use crate::api::{HostPort, Now};
use crate::context::Context;
use crate::quorum::commit::leader::Leader;
use crate::quorum::formats::record::{Record, Voter, is_address};
use crate::quorum::formats::removed::{REMOVED_MAX, UNKNOWN_ID};
use crate::quorum::role::{Role, RoleState};
use crate::quorum::state::local::LocalVoter;
use repl::Stage;

/// Why `QUORUM REMOVE` or `QUORUM ADMIT` has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemovalError {
    /// A record cannot hold the address.
    #[error("ERR expected a machine's host and port, as in quorum_voterN of INFO replication")]
    Address,
    /// The server is a node of a cluster.
    #[error("ERR in a cluster, stop the node and use CLUSTER FORGET")]
    Cluster,
    /// The server does not lead a group.
    #[error("ERR only the primary of a commit quorum removes and admits machines")]
    NotPrimary,
    /// Another change is under way, or it is unclear which voters run.
    #[error("TRYAGAIN a change of the voters or a failover is under way, or a voter is slow to answer")]
    Busy,
    /// The address is the primary's own.
    #[error("ERR that machine is the primary: hand its role over with FAILOVER first")]
    Primary,
    /// The remaining voters would be fewer than two, or have no running majority.
    #[error(
        "ERR without that machine the group would have no running majority of two or more voters: add a machine first"
    )]
    NoMajority,
    /// The record has no room for another removed machine.
    #[error(
        "ERR the group remembers at most {REMOVED_MAX} removed machines: QUORUM ADMIT forgets one that is gone for good"
    )]
    Full,
}

/// The primary, if it may append a record now.
fn ready_leader<'a>(
    address: &HostPort,
    role_state: &'a mut RoleState,
    cx: &Context,
) -> Result<(&'a mut Leader, &'a mut LocalVoter), RemovalError> {
    if !is_address(address) {
        return Err(RemovalError::Address);
    }
    if cx.node.is_clustered() {
        return Err(RemovalError::Cluster);
    }
    let RoleState { role: Role::Leader(leader), local, has_news, .. } = role_state else {
        return Err(RemovalError::NotPrimary);
    };
    let is_closing = local.affiliation.record().is_some_and(Record::is_closing);
    let is_changing = leader.is_founding() || !leader.may_change_list() || cx.node.failover_stage() != Stage::None;
    if is_closing || is_changing || !leader.serves() {
        return Err(RemovalError::Busy);
    }
    *has_news = true;
    Ok((leader, local))
}

/// Appends a record that lists the machine as removed, and that no longer lists it as a voter. One record drops one voter (rule 12), so
/// the command has to be repeated while an earlier ID of the machine is still listed.
pub fn remove(
    now: Now,
    address: HostPort,
    role_state: &mut RoleState,
    replicas: &Voters,
    cx: &mut Context,
) -> Result<(), RemovalError> {
    let (leader, local) = ready_leader(&address, role_state, cx)?;
    let record = local.affiliation.record().expect("a primary has its record");
    let voter = record.voters.iter().find(|voter| voter.address == address);
    // A primary that is not listed learns its address from its replicas. Without any, it cannot tell whether the address is its own.
    let own = replicas.own_voter(local).ok_or(RemovalError::Busy)?;
    if voter.is_some_and(|voter| voter.id == local.id()) || own.address == address {
        return Err(RemovalError::Primary);
    }

    let connected_ids = replicas.ids_at(&address, &cx.node);
    let (id, rest) = match voter {
        Some(voter) => (voter.id, replicas.record_without(now.fresh(), voter, leader, local, cx)?),
        None if record.removed.has_address(&address) => return Ok(()),
        None => {
            let listed = || record.sites.as_ref()?.id_at(&address);
            (connected_ids.first().copied().or_else(listed).unwrap_or(UNKNOWN_ID), record.clone())
        }
    };
    if rest.lists(id) {
        // A voter has just moved to this address. The next record will say so.
        return Err(RemovalError::Busy);
    }

    let mut removed = record.removed.with(Voter { id, address: address.clone() }).ok_or(RemovalError::Full)?;
    // A voter that has lost its disk is connected with a new ID. It may know itself only by that ID.
    for connected in connected_ids {
        if !removed.has_id(connected) && !rest.lists(connected) {
            removed = removed.with(Voter { id: connected, address: address.clone() }).ok_or(RemovalError::Full)?;
        }
    }

    let record = Record { removed, ownership: None, ..rest };
    cx.notice(format!("Commit quorum: {}:{} is removed by the operator: {}", address.0, address.1, record.abridged()));
    leader.append(now.fresh(), record, local, cx);
    Ok(())
}

/// Appends a record that no longer lists the machine as removed.
pub fn admit(now: Now, address: HostPort, role_state: &mut RoleState, cx: &mut Context) -> Result<(), RemovalError> {
    let (leader, local) = ready_leader(&address, role_state, cx)?;
    let record = local.affiliation.record().expect("a primary has its record");
    if record.removed.has_address(&address) {
        let record = Record { removed: record.removed.without(&address), ..record.clone() };
        cx.notice(format!("Commit quorum: {}:{} is admitted again by the operator", address.0, address.1));
        leader.append(now.fresh(), record, local, cx);
    }
    Ok(())
}
