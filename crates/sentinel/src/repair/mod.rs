//! Repairs: a server whose role differs from this sentinel's configuration is told the right one.
//!
//! A *replica that says it is a primary* may be an old primary that has come back, and must follow the new one. Or
//! another sentinel may just have promoted it, and demoting it would undo a failover. Redis waits eight seconds in both
//! cases, for the news to arrive. An old primary takes writes all that time, and they are lost.
//!
//! Two facts prove without waiting that such a claim is *older* than this sentinel's configuration:
//!
//! 1. The server still has the replication ID that it had as the replaced primary. A server takes a new ID when it
//!    becomes a replica, and when it is promoted. So it has been a primary without a break since before this epoch.
//! 2. The server has restarted, and has not been a replica since. It says so, or it has no second replication ID, or
//!    its second ID comes from the data file that it wrote as the replaced primary. It could still have been promoted
//!    in a newer epoch, before its restart or before it reached its new primary. But a newer election needs a majority
//!    of the sentinels. So a majority must also have told within a hello period that it knows no newer epoch.
//!
//! With either proof, a known old primary is told as soon as it answers PING and INFO, after the usual `-sdown`.
//! Otherwise Redis's rule holds. In both cases the new primary must look sane: it is up and connected, has answered
//! lately, and says that it is a primary.
//!
//! A *replica of another primary* is told after `failover-timeout`, as in Redis, since the leader of a failover may
//! still be repointing the replicas in turn. Two kinds are told as soon as a majority confirms this sentinel's epoch: a
//! replica that the leader has skipped because it was unreachable, and one that follows itself, which no leader orders.

pub mod confirmation;

use crate::api::LogLevel;
use crate::context::Context;
use crate::failover::Failovers;
use crate::formats::info::Role;
use crate::judgement::Watched;
use crate::judgement::quorum::is_candidate;
use crate::links::Links;
use crate::links::requests::{self, NewRole};
use crate::view::instance::InstanceId;
use alloc::collections::BTreeMap;
use alloc::string::String;

/// For how many hello periods a promotion of unknown origin may last before it is undone.
const PERIODS: u64 = 4;
/// One server is repaired at most once in this time.
const AGAIN_MS: u64 = 1000;

#[derive(Debug, Default)]
pub(crate) struct Repairs {
    /// The servers that were repaired lately, and when each may be repaired again.
    not_before: BTreeMap<InstanceId, u64>,
}

impl Repairs {
    /// A replica says that it is a primary.
    pub fn demote_if_stale(&mut self, cx: &mut Context, links: &mut Links, failovers: &Failovers, id: InstanceId) {
        let is_overdue = has_lasted(cx, id, cx.view.reports(id).role_since, cx.periods.publish * PERIODS);
        let is_proved = !cx.view.is_down(id) && claim_is_old(cx, links, id);
        if !(is_overdue || is_proved) || !self.may_repair(cx, links, failovers, id) {
            return;
        }

        let is_sent = self.repair(cx, links, id, "+convert-to-slave");
        if is_sent && let Some(deposed) = &mut cx.view.replica_mut(id).deposed {
            deposed.is_converted = true;
        }
    }

    /// A replica says whom it follows.
    pub fn repoint_if_wrong(&mut self, cx: &mut Context, links: &mut Links, failovers: &Failovers, id: InstanceId) {
        if cx.follows(id, &cx.view[cx.view[id].owner].addr) {
            cx.view.replica_mut(id).missed_failover = false;
            return;
        }

        let replica = cx.view.replica(id);
        let is_overdue = has_lasted(cx, id, replica.conf_changed_at, cx.options_of(id).failover_timeout_ms);
        let is_skipped = replica.missed_failover || cx.follows(id, &cx.view[id].addr);
        let is_proved = is_skipped && !cx.view.is_down(id) && Watched::of(cx, links, id).majority_agrees();
        if (is_overdue || is_proved) && self.may_repair(cx, links, failovers, id) {
            self.repair(cx, links, id, "+fix-slave-config");
        }
    }

    fn may_repair(&self, cx: &Context, links: &Links, failovers: &Failovers, id: InstanceId) -> bool {
        let owner = cx.view[id].owner;
        self.not_before.get(&id).is_none_or(|at| cx.now >= *at)
            && failovers.running(owner).is_none()
            && !is_candidate(&cx.view, id)
            && looks_sane(cx, links, owner)
    }

    /// Returns whether the commands were sent.
    fn repair(&mut self, cx: &mut Context, links: &mut Links, id: InstanceId, event: &'static str) -> bool {
        let role = NewRole::ReplicaOf(cx.view[id].owner);
        let is_sent = requests::change_role(cx, links, id, role);
        if is_sent {
            self.not_before.retain(|_, at| cx.now < *at);
            self.not_before.insert(id, cx.now + AGAIN_MS);
            cx.emit(LogLevel::Notice, event, id);
            cx.want_info(id);
        }
        is_sent
    }
}

/// Whether a server's state from `since` has lasted for over `wait`, and the server has not gone down in that time.
fn has_lasted(cx: &Context, id: InstanceId, since: u64, wait: u64) -> bool {
    let verdict = cx.view[id].s_down;
    !verdict.is_down() && verdict.last_went_down().is_none_or(|at| cx.now > at + wait) && cx.now > since + wait
}

/// Whether a replica's claim to be the primary is provably older than this sentinel's configuration.
fn claim_is_old(cx: &Context, links: &Links, id: InstanceId) -> bool {
    let replica = cx.view.replica(id);
    let Some(deposed) = &replica.deposed else { return false };
    let reports = &replica.reports;

    let had = |replid: &Option<String>| deposed.replid.is_some() && deposed.replid == *replid;
    let second = &reports.second_replid;
    let restarted = reports.never_replica || had(second) || (second.is_some() && deposed.second_replid == *second);
    had(&reports.replid) || (restarted && Watched::of(cx, links, id).majority_agrees())
}

/// Whether servers may be pointed at a primary.
fn looks_sane(cx: &Context, links: &Links, id: InstanceId) -> bool {
    let primary = cx.view.primary(id);
    let has_reported = primary.reports.at().is_some_and(|at| cx.now < at + cx.periods.info * 2);
    // A primary may stop right after it has handed over. It must not be followed in the long time until it is sdown.
    let link = links.of(id);
    let answers = !link.disconnected() && cx.now <= link.pings().last_good_reply() + cx.periods.ping * 2;

    answers
        && has_reported
        && primary.reports.role == Role::Primary
        && !cx.view.is_down(id)
        && !primary.o_down.is_down()
        && !Watched::of(cx, links, id).is_superseded()
}
