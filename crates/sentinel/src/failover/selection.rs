//! Which replica becomes the primary.
//!
//! A replica is *fit* unless one of these holds:
//!
//! - It is down, or its last answers are too old (`Watched::is_responsive`).
//! - Its priority is 0.
//! - It is loading. It would refuse the promotion, and the failover would then wait for `failover-timeout`.
//! - The primary has come back without its data, and this replica does not have that data.
//! - It lost its link over ten times `down-after-milliseconds` before the primary last answered. Redis counts from when
//!   it found the primary down. After TILT that can be so late that no replica is ever fit again. A replica that has
//!   had no link since its start is still fit while the primary is down, since a power cut may leave no other.
//!
//! The choice is, in this order:
//!
//! 1. The replica to which the primary has handed over by itself. Only that one has the writes since then.
//! 2. A fit replica that says it is a primary, and whose history continues the dead primary's. It was promoted by that
//!    primary just before its death, or by a sentinel that did not finish its failover.
//! 3. The first fit replica by the match of its history (offsets of different histories cannot be compared), then by
//!    whether it has had a link since its start (otherwise it has only what it once saved), and then as in Redis: by
//!    lower priority, greater offset, and smaller run ID.
//!
//! In a commit quorum any member is safe to propose, so `select_member` has its own order.

use crate::context::Context;
use crate::formats::info::{NEVER_LINKED, Role};
use crate::judgement::Watched;
use crate::judgement::quorum::is_candidate;
use crate::links::Links;
use crate::view::View;
use crate::view::instance::InstanceId;
use core::cmp::Reverse;

/// For how many times `down-after-milliseconds` a replica may have been without its primary.
const DOWN_AFTERS: u64 = 10;

/// Whose history a replica's data is part of, the best first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum HistoryMatch {
    /// The primary's, or one that continues it.
    Same,
    /// The one that the primary's continues.
    Earlier,
    Other,
}

/// The best replica of a primary, if one is fit.
pub(crate) fn select_replica(cx: &Context, links: &Links, id: InstanceId) -> Option<InstanceId> {
    let view = &cx.view;
    let watched = Watched::of(cx, links, id);
    if watched.has_commit_quorum() {
        return watched.elected().or_else(|| select_member(view, watched));
    }
    if let Some(successor) = watched.handed_over_to() {
        return Some(successor);
    }

    let lost_data = watched.lost_its_data();
    let fit = view.primary(id).replicas.iter().copied().filter(|&replica| {
        watched.is_responsive(replica)
            && view.replica(replica).priority != 0
            && !view.reports(replica).is_loading
            && (!lost_data || watched.has_kept_data(replica))
            && !watched.successor_lost_data(replica)
            && had_link_recently(cx, links, id, replica)
    });
    let promoted = fit.clone().filter(|replica| continues(view, id, *replica));
    if let Some(successor) = promoted.max_by_key(|replica| view.reports(*replica).offset) {
        return Some(successor);
    }

    fit.min_by_key(|&replica| {
        // A primary that has lost data reports an older history than any replica that still has that data.
        let history = if lost_data { HistoryMatch::Same } else { history_match(view, id, replica) };
        // Old servers have no run ID, and come last.
        let run_id = view[replica].run_id.as_ref();
        let replica = view.replica(replica);
        let never_linked = replica.link_down_ms == NEVER_LINKED;
        (history, never_linked, replica.priority, Reverse(replica.offset), run_id.is_none(), run_id)
    })
}

/// The member of a commit quorum to propose. The one that is furthest has the least to fetch.
fn select_member(view: &View, watched: Watched) -> Option<InstanceId> {
    let fit = watched.members().filter(|&member| {
        let replica = view.replica(member);
        let may_campaign = replica.reports.quorum.can_stand && replica.priority != 0;
        may_campaign && replica.reports.role == Role::Replica && watched.is_responsive(member)
    });

    fit.min_by_key(|&member| {
        let replica = view.replica(member);
        let position = Reverse((replica.reports.quorum.epoch, replica.offset));
        // A second candidate would only disturb the first.
        let is_new_candidate = !is_candidate(view, member);
        (replica.candidacies_lost, is_new_candidate, replica.priority, position, view[member].run_id.as_ref())
    })
}

/// Whether a replica says that it is a primary, with a history that continues the primary's.
fn continues(view: &View, id: InstanceId, replica: InstanceId) -> bool {
    let reports = view.reports(replica);
    let replid = &view.reports(id).replid;
    reports.role == Role::Primary && replid.is_some() && reports.second_replid == *replid
}

fn history_match(view: &View, id: InstanceId, replica: InstanceId) -> HistoryMatch {
    let ours = view.reports(id);
    let theirs = view.reports(replica);
    // A replica that left the primary's history before its end has other data.
    let continues = ours.replid.is_some() && ours.replid == theirs.second_replid && theirs.second_offset >= ours.offset;

    if ours.replid == theirs.replid || continues {
        HistoryMatch::Same
    } else if ours.second_replid.is_some() && ours.second_replid == theirs.replid {
        HistoryMatch::Earlier
    } else {
        HistoryMatch::Other
    }
}

/// Whether a replica lost its link not long before the primary failed, or the length of that outage proves nothing.
fn had_link_recently(cx: &Context, links: &Links, id: InstanceId, replica: InstanceId) -> bool {
    let link_down_ms = cx.view.replica(replica).link_down_ms;
    let allowed_ms = cx.options_of(id).down_after_ms * DOWN_AFTERS;
    if !cx.view.is_down(id) {
        return link_down_ms <= allowed_ms;
    }

    let silent_ms = cx.now - links.of(id).pings().last_good_reply();
    link_down_ms <= silent_ms + allowed_ms || link_down_ms == NEVER_LINKED || nobody_leads(cx, links, id)
}

/// Whether no server is a primary or hears one, because somebody has made the primary a replica of its own replica.
/// None of them will get a link again, so the lengths of their outages tell nothing.
fn nobody_leads(cx: &Context, links: &Links, id: InstanceId) -> bool {
    let primary = cx.view.primary(id);
    let is_lost = |role: Role, link_down_ms: u64| role == Role::Replica && link_down_ms > 0;
    let up = primary.replicas.iter().filter(|replica| !cx.view.is_down(**replica));

    Watched::of(cx, links, id).answers()
        && is_lost(primary.reports.role, primary.link_down_ms)
        && up.map(|id| cx.view.replica(*id)).all(|replica| is_lost(replica.reports.role, replica.link_down_ms))
}
