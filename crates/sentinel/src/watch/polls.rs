//! Sending PING, INFO and hellos at their periods. The periods are Redis's, but shorter while somebody waits.
//!
//! | what | period | when |
//! |---|---|---|
//! | PING | a tenth of `down-after-milliseconds`, from 100 ms to 1 s | usually |
//! | | 500 ms | while a PING has no answer |
//! | INFO | 10 s | usually |
//! | | 1 s | a primary without replicas; the replicas of a suspect primary; a replica without a link; an old primary; a commit quorum |
//! | | 100 ms | a replica that is being promoted or repointed; a restarted primary that loads or waits; a commit quorum that may be electing |
//! | | 20 ms | both sides of a handover; a member that was just proposed |
//! | | at once | after connecting, and when the primary goes down |
//! | hello | 2 s | usually |
//! | | 1 s | during a failover |
//! | | at once | after connecting, and with each new configuration |

use crate::api::Reply;
use crate::context::{Context, NEVER};
use crate::failover::Failovers;
use crate::failover::state::{Failover, FailoverStep};
use crate::formats::info::Role;
use crate::judgement::Watched;
use crate::links::asked::Asked;
use crate::links::{Links, requests};
use crate::view::instance::{InstanceId, Kind, Primary};
use crate::watch::hellos;

/// The period of INFO while something about an instance is not as it should be.
const INFO_ATTENTIVE_MS: u64 = 1000;
/// The period of INFO while a failover waits for it.
const INFO_WAITING_MS: u64 = 100;
/// The period of INFO while clients wait for it.
const INFO_PAUSED_MS: u64 = 20;
/// For how long a candidate of a commit quorum is asked that often. One that takes longer is fetching data.
const CANDIDACY_MS: u64 = 2000;

/// Sends an instance what is due. Returns when to look again.
pub(crate) fn poll(cx: &mut Context, links: &mut Links, failovers: &Failovers, id: InstanceId) -> u64 {
    if !links.of(id).may_send() {
        return NEVER;
    }

    let period = info_period(cx, links, failovers, id);
    let next_info = requests::ask_info(cx, links, id, period);
    let next_ping = ping_if_due(cx, links, id);
    let next_hello = hellos::publish_if_due(cx, links, failovers, id);
    next_info.min(next_ping).min(next_hello)
}

fn ping_if_due(cx: &mut Context, links: &mut Links, id: InstanceId) -> u64 {
    let period = cx.ping_period(id);
    let again = cx.periods.ping.min(cx.options_of(id).down_after_ms) / 2;
    let pings = links.of(id).pings();

    // Many unanswered PINGs tell no more than one. But a new primary answers NOQUORUM until its first commit, and this
    // sentinel must see that commit before it counts the primary as down.
    let is_refused = cx.view[id].reports().is_some_and(|reports| reports.cannot_commit);
    let pause = if pings.pending_since().is_some() && !is_refused { again } else { period / 2 };
    let due = (pings.last_reply() + period).max(pings.last_sent().map_or(0, |at| at + pause));
    if cx.now <= due {
        return due + 1;
    }

    requests::ping(cx, links, id);
    cx.now + again + 1
}

fn info_period(cx: &Context, links: &Links, failovers: &Failovers, id: InstanceId) -> u64 {
    let running = failovers.running(cx.view[id].owner);
    let short = match &cx.view[id].kind {
        Kind::Primary(_) if failovers.is_paused(id, cx.now) => INFO_PAUSED_MS,
        Kind::Primary(primary) => info_period_of_primary(primary, running),
        Kind::Replica(_) => info_period_of_replica(cx, id, running),
        Kind::Sentinel(_) => return NEVER,
    };
    cx.periods.info.min(short).min(info_period_in_commit_quorum(cx, links, id, running))
}

fn info_period_of_primary(primary: &Primary, running: Option<&Failover>) -> u64 {
    if primary.data_loss.is_open() || primary.reports.awaits_sentinels || running.is_some_and(Failover::awaits_load) {
        INFO_WAITING_MS
    } else if primary.reports.role != Role::Primary || primary.replicas.is_empty() {
        INFO_ATTENTIVE_MS
    } else {
        NEVER
    }
}

fn info_period_of_replica(cx: &Context, id: InstanceId, running: Option<&Failover>) -> u64 {
    let replica = cx.view.replica(id);
    let promotion_step = running.and_then(|failover| failover.step_for(id));
    if matches!(promotion_step, Some(FailoverStep::HandOver(_))) {
        return INFO_PAUSED_MS;
    }
    if promotion_step == Some(FailoverStep::WaitPromotion) || replica.reconf.is_under_way() {
        return INFO_WAITING_MS;
    }

    let owner = cx.view[id].owner;
    let is_primary_suspect = cx.view.primary(owner).o_down.is_down() || running.is_some() || cx.view.is_down(owner);
    let may_need_repair = replica.link_down_ms != 0
        || replica.deposed.is_some()
        || replica.missed_failover
        || replica.reports.role != Role::Replica;
    if is_primary_suspect || may_need_repair { INFO_ATTENTIVE_MS } else { NEVER }
}

fn info_period_in_commit_quorum(cx: &Context, links: &Links, id: InstanceId, running: Option<&Failover>) -> u64 {
    let watched = Watched::of(cx, links, id);
    let is_proposed = running.is_some_and(|failover| {
        failover.step_for(id) == Some(FailoverStep::WaitPromotion) && cx.now < failover.step_since() + CANDIDACY_MS
    });

    if !watched.has_commit_quorum() {
        NEVER
    } else if is_proposed {
        INFO_PAUSED_MS
    } else if watched.may_be_electing() {
        INFO_WAITING_MS
    } else {
        INFO_ATTENTIVE_MS
    }
}

/// Takes a reply to PING, for each instance that shares the link of `from`.
pub(crate) fn handle_pong(cx: &mut Context, links: &mut Links, from: InstanceId, reply: &Reply) {
    let (Reply::Status(text) | Reply::Error(text)) = reply else { return };
    for id in links.of(from).users().to_vec() {
        let instance = &mut cx.view[id];
        if let Kind::Primary(primary) = &mut instance.kind
            && text.starts_with(b"PONG")
        {
            primary.rebooted_at = None;
        }
        if let Some(reports) = instance.reports_mut() {
            reports.cannot_commit = text.starts_with(b"NOQUORUM");
        }

        // An endless script makes a server as good as dead, so this sentinel tries to end the script.
        if text.starts_with(b"BUSY") && instance.s_down.is_down() && !instance.script_kill_sent {
            instance.script_kill_sent = true;
            links.send(cx, id, Asked::Nothing, &["SCRIPT", "KILL"]);
        }
        cx.touch(id);
    }
}
