//! The verdicts that an instance is down.
//!
//! Any instance is *subjectively down* (sdown) when it has not answered PING well for `down-after-milliseconds`.
//! `NOQUORUM` is no good answer. A primary is also sdown in these cases:
//!
//! | the primary | sdown after |
//! |---|---|
//! | reports the role of a replica | `down-after-milliseconds` and two INFO periods |
//! | does so, and is stranded (`successor.rs`) or in a commit quorum | `down-after-milliseconds` |
//! | follows itself, or a replica to which it has handed over | at once |
//! | has restarted, and still loads | `master-reboot-down-after-period` |
//! | has lost data (`data_loss.rs`), or lacks that of its commit quorum | at once |
//!
//! A primary is *objectively down* (odown) when `quorum` sentinels, this one included, say that it is sdown.

use crate::api::LogLevel;
use crate::context::{Context, NEVER};
use crate::formats::info::Role;
use crate::formats::quorum::QuorumState;
use crate::judgement::Watched;
use crate::links::Links;
use crate::view::instance::{InstanceId, Kind};
use alloc::format;

/// Decides whether an instance is subjectively down. Returns when to check again.
pub(crate) fn judge_subjectively(cx: &mut Context, links: &Links, id: InstanceId) -> u64 {
    let mut down_at = silence_deadline(cx, links, id);
    let mut data_lost_until = None;
    let mut is_joining = false;
    if cx.view[id].is_primary() {
        down_at = down_at.min(wrong_role_deadline(cx, links, id)).min(reboot_deadline(cx, id));
        data_lost_until = Watched::of(cx, links, id).data_loss_counts_until();
        is_joining = cx.view.quorum_of(id).state == QuorumState::Joining;
    }

    let was_down = cx.view.is_down(id);
    if data_lost_until.is_some() && !was_down {
        let name = &cx.view[id].name;
        let text = format!("The primary '{name}' came back with less data than a replica has: it is to be replaced");
        cx.out.log(LogLevel::Warning, text);
    }

    let is_down = data_lost_until.is_some() || is_joining || cx.now > down_at;
    if is_down && !was_down {
        go_down(cx, id);
    } else if was_down && !is_down {
        come_up(cx, id);
    }
    if is_down { data_lost_until.unwrap_or(NEVER) } else { down_at.saturating_add(1) }
}

/// When an instance that does not answer PING counts as down.
fn silence_deadline(cx: &Context, links: &Links, id: InstanceId) -> u64 {
    let link = links.of(id);
    let silent_since = match link.pings().pending_since() {
        Some(since) => since,
        None if link.disconnected() => link.pings().last_good_reply(),
        None => return NEVER,
    };
    silent_since + cx.options_of(id).down_after_ms
}

/// When a primary that reports the role of a replica counts as down.
fn wrong_role_deadline(cx: &Context, links: &Links, id: InstanceId) -> u64 {
    let primary = cx.view.primary(id);
    if primary.reports.role != Role::Replica {
        return NEVER;
    }

    // Redis's long wait gains nothing in the first two cases: clients get errors until they hear of a new primary.
    let watched = Watched::of(cx, links, id);
    let wait = if watched.handed_over_to().is_some() || watched.follows_itself() {
        0
    } else if watched.is_stranded() || watched.has_commit_quorum() {
        primary.options.down_after_ms
    } else {
        primary.options.down_after_ms + cx.periods.info * 2
    };
    primary.reports.role_since + wait
}

/// When a restarted primary that is still loading counts as down.
fn reboot_deadline(cx: &Context, id: InstanceId) -> u64 {
    let primary = cx.view.primary(id);
    primary.rebooted_at.map_or(NEVER, |at| at + primary.options.reboot_down_after_ms)
}

fn go_down(cx: &mut Context, id: InstanceId) {
    cx.view[id].s_down.go_down(cx.now);
    cx.emit(LogLevel::Warning, "+sdown", id);
    cx.touch(cx.view[id].owner);

    if cx.view[id].is_primary() {
        // The choice of a replica needs fresh reports, and the last ones may be ten seconds old.
        cx.want_info_of_replicas(id);
    }
}

fn come_up(cx: &mut Context, id: InstanceId) {
    cx.view[id].s_down.come_up();
    cx.view[id].script_kill_sent = false;
    cx.emit(LogLevel::Warning, "-sdown", id);
    announce_return(cx, id);
    cx.touch(cx.view[id].owner);

    if matches!(&cx.view[id].kind, Kind::Replica(replica) if replica.reports.role != Role::Replica) {
        // The replica reported the wrong role while it counted as down. Its next INFO can start the repair.
        cx.want_info(id);
    }
}

/// Emits `+convert-to-slave` for a former primary that has come back as a replica by itself. That server needs no
/// repair, but operators alert on the event, and expect it after `-sdown`.
pub(crate) fn announce_return(cx: &mut Context, id: InstanceId) {
    let instance = &mut cx.view[id];
    if let Kind::Replica(replica) = &mut instance.kind
        && replica.has_returned
        && !instance.s_down.is_down()
    {
        replica.has_returned = false;
        cx.emit(LogLevel::Notice, "+convert-to-slave", id);
    }
}

/// Decides whether a primary is objectively down. Returns whether it has just ceased to be.
pub(crate) fn judge_objectively(cx: &mut Context, id: InstanceId) -> bool {
    let primary = cx.view.primary(id);
    let quorum = primary.options.quorum;
    let agreeing = 1 + primary.sentinels.values().filter(|peer| cx.view.peer(**peer).opinion.says_down()).count();
    let is_down = cx.view.is_down(id) && agreeing >= quorum as usize;
    if is_down == primary.o_down.is_down() {
        return false;
    }

    if is_down {
        cx.view.primary_mut(id).o_down.go_down(cx.now);
        cx.emit_detail(LogLevel::Warning, "+odown", id, &format!("#quorum {agreeing}/{quorum}"));
    } else {
        cx.view.primary_mut(id).o_down.come_up();
        cx.emit(LogLevel::Warning, "-odown", id);
    }
    !is_down
}
