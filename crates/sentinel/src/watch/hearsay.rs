//! Hellos from a server's channel, which any client that may publish there can forge.
//!
//! A sentinel logs in to whatever it takes for the primary, and sends the applications and the replicas there. So such
//! a hello counts only as far as the monitored servers confirm it. Otherwise it only introduces its sender, and its
//! epochs are ignored too: they could outbid a failover that is under way.
//!
//! No real failover is lost by that, because sentinels also send their hellos to each other directly. The channel
//! matters for a sentinel that the others cannot reach.

use crate::context::Context;
use crate::failover::Failovers;
use crate::formats::hello::Hello;
use crate::formats::info::Role;
use crate::links::Links;
use crate::view::instance::InstanceId;
use crate::watch::peers;
use alloc::format;

/// For how many PING periods a server's last valid reply shows that it still answers.
const ANSWER_PERIODS: u64 = 2;

/// The monitored server that a hello names as the primary, if the servers' own reports confirm that.
pub(super) fn confirmed_primary(
    cx: &mut Context,
    links: &Links,
    failovers: &Failovers,
    sender: InstanceId,
    hello: &Hello,
) -> Option<InstanceId> {
    let primary = cx.view[sender].owner;
    let named = cx.address(&hello.primary_host, hello.primary_port).ok()?;
    let is_named = |server: &InstanceId| {
        let addr = &cx.view[*server].addr;
        addr.same(&named) || cx.names.is_at(addr, &named.host, named.port)
    };

    if is_named(&primary) {
        return is_undisputed(cx, links, failovers, primary).then_some(primary);
    }
    if hello.config_epoch <= cx.view.primary(primary).config_epoch {
        return None;
    }

    let Some(replica) = cx.view.primary(primary).replicas.iter().copied().find(is_named) else {
        let address = cx.address_name(&named);
        cx.log_refusal(format!("hello on a server's channel that names an unmonitored primary: {address}"));
        return None;
    };
    if has_taken_over(cx, links, sender, replica) {
        return Some(replica);
    }

    // The reports may be ten seconds old. The sender's next hello is compared with fresh ones.
    cx.want_info(replica);
    cx.want_info(primary);
    None
}

/// Whether a server answers, and has reported that it is a primary.
fn acts_as_primary(cx: &Context, links: &Links, server: InstanceId) -> bool {
    let link = links.of(server);
    let reports = cx.view.reports(server);
    let answers = link.is_open() && cx.now <= link.pings().last_good_reply() + cx.periods.ping * ANSWER_PERIODS;

    answers && !cx.view.is_down(server) && reports.at().is_some() && reports.role == Role::Primary
}

/// Whether the primary works, and nothing points to a failover that a greater epoch would disturb.
fn is_undisputed(cx: &Context, links: &Links, failovers: &Failovers, primary: InstanceId) -> bool {
    let state = cx.view.primary(primary);
    let has_rival = state.replicas.iter().any(|replica| acts_as_primary(cx, links, *replica));
    let is_electing = failovers.last_attempt_at(primary).is_some_and(|at| cx.now < at + cx.periods.election_timeout);
    let is_failing_over = failovers.running(primary).is_some();

    acts_as_primary(cx, links, primary) && !has_rival && !is_electing && !is_failing_over
}

/// Whether a replica has replaced its primary, as a hello of `sender` says.
fn has_taken_over(cx: &Context, links: &Links, sender: InstanceId, replica: InstanceId) -> bool {
    if !acts_as_primary(cx, links, replica) {
        return false;
    }
    if !acts_as_primary(cx, links, cx.view[replica].owner) {
        return true;
    }

    // Both servers claim the role. A former primary does so too when it returns, and following it would lose writes.
    // But a sentinel that is cut off from the others must follow their promotion, or it would soon undo that.
    let state = cx.view.replica(replica);
    let was_promoted = state.deposed.is_none() && !state.reports.never_replica;
    let is_cut_off = cx.view.peer(sender).verified && !peers::speaks_directly(cx, sender);

    was_promoted && is_cut_off
}
