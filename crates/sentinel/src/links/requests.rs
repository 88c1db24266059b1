//! The commands that several parts send: PING, INFO, and the transaction that changes a server's role.

use crate::context::{Context, NEVER};
use crate::links::Links;
use crate::links::asked::Asked;
use crate::view::instance::InstanceId;
use alloc::string::ToString;

pub(crate) fn ping(cx: &mut Context, links: &mut Links, id: InstanceId) {
    links.send(cx, id, Asked::Ping, &["PING"]);
    links.of_mut(id).pings.sent(cx.now);
}

/// Sends INFO to a data server if it is wanted, or `period` after its last report. Returns when to look again.
pub(crate) fn ask_info(cx: &mut Context, links: &mut Links, id: InstanceId, period: u64) -> u64 {
    let Some(reports) = cx.view[id].reports_mut() else { return NEVER };
    let due = reports.requests.due_at(cx.now, period);
    if cx.now < due {
        return due;
    }

    let next = reports.requests.sent(cx.now);
    links.send(cx, id, Asked::Info(id), &["INFO"]);
    next
}

/// The role that a server is given.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NewRole {
    Primary,
    /// A replica of this server.
    ReplicaOf(InstanceId),
    /// The same for a primary whose writers this sentinel has paused. The pause ends.
    UnpausedReplicaOf(InstanceId),
}

/// Gives a server a role. Returns whether its link is open, so that the commands were sent.
pub(crate) fn change_role(cx: &mut Context, links: &mut Links, id: InstanceId, role: NewRole) -> bool {
    if !links.of(id).is_open() {
        return false;
    }

    let (host, port) = match role {
        NewRole::Primary => ("NO".into(), "ONE".into()),
        NewRole::ReplicaOf(primary) | NewRole::UnpausedReplicaOf(primary) => {
            let addr = &cx.view[primary].addr;
            (cx.announced(addr), addr.port.to_string())
        }
    };

    // One transaction changes the role, writes it to the file, and makes the clients ask again for the primary.
    links.send(cx, id, Asked::RoleChange("MULTI"), &["MULTI"]);
    if cx.view.reports(id).hands_over {
        // A server refuses a new role during its FAILOVER, which never ends if FORCE has chosen a silent replica.
        links.send(cx, id, Asked::Nothing, &["FAILOVER", "ABORT"]);
    }
    links.send(cx, id, Asked::RoleChange("SLAVEOF"), &["SLAVEOF", &host, &port]);
    links.send(cx, id, Asked::RoleChange("CONFIG REWRITE"), &["CONFIG", "REWRITE"]);
    links.send(cx, id, Asked::RoleChange("CLIENT KILL"), &["CLIENT", "KILL", "TYPE", "normal"]);
    links.send(cx, id, Asked::Nothing, &["CLIENT", "KILL", "TYPE", "pubsub"]);
    if matches!(role, NewRole::UnpausedReplicaOf(_)) {
        links.send(cx, id, Asked::RoleChange("CLIENT UNPAUSE"), &["CLIENT", "UNPAUSE"]);
    }
    links.send(cx, id, Asked::RoleChange("EXEC"), &["EXEC"]);
    true
}
