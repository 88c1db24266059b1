//! Failover in a shard that is a commit quorum. The group elects; this node follows the winner and passes requests on.

use crate::api::{Action, GroupOrder, PrimaryLink, Successor};
use crate::context::{Context, group};
use crate::failover::election::{self, Mode};
use crate::formats::wire::{Body, NodeId};
use crate::mutants::{Mutant, breaks};
use crate::ownership::claims;
use crate::view::node::Health;
use alloc::format;

/// The period with which a voter repeats [`GroupOrder::Verdict`], milliseconds. The group ignores the order while its primary is busy.
const VERDICT_MS: u64 = 1000;

/// `CLUSTER FAILOVER` on a member that is a replica. No mode skips the group's election.
pub fn start_failover(cx: &mut Context, mode: Mode) {
    match mode {
        Mode::Plain => {
            cx.notice("Manual failover user request accepted.");
            let primary = cx.view.myself().primary();
            cx.send(&cx.links_to(|node| Some(node.id) == primary), &Body::StartFailover);
        }
        Mode::Force | Mode::Takeover => {
            cx.notice("Forced failover user request accepted: standing for election in the commit quorum.");
            cx.actions.push_back(Action::Group(GroupOrder::Campaign));
        }
    }
}

/// A replica has sent MFSTART.
pub fn hand_over(cx: &mut Context, replica: NodeId) {
    cx.notice(format!("Manual failover requested by replica {}.", cx.name(replica)));
    let endpoint = &cx.view.node(replica).endpoint;
    let hosts = endpoint.host.map(|host| format!("{host}")).into_iter().chain([endpoint.hostname.clone()]).collect();
    let port = if cx.settings.tls_replication { endpoint.tls_port } else { endpoint.tcp_port };
    let to = Some(Successor { hosts, port });
    let timeout_ms = cx.manual_failover_timeout();
    cx.actions.push_back(Action::Group(GroupOrder::HandOver { to, timeout_ms }));
}

/// The steps that may change this node's role on the bus. They come before the other parts.
pub fn update_role(cx: &mut Context) {
    group::begin_term(cx);
    if cx.group.is_follower() {
        let campaigns_at = follow_holder(cx);
        cx.group.set_campaigns_at(campaigns_at);
    }
}

/// Follows the writer of the last ownership record. Returns when this node campaigns, if the bus calls that one failed or does not know it.
fn follow_holder(cx: &mut Context) -> Option<u64> {
    let (epoch, holder) = cx.group.recorded_holder()?;
    let Some(node) = cx.view.member(holder) else { return depose_stranger(cx, epoch, holder) };
    if holder == cx.view.me() || !node.is_primary() {
        return None;
    }
    let health = node.health;

    // Without a link the ownership record may be an old one.
    if cx.primary_link == PrimaryLink::Up && cx.view.myself().primary() != Some(holder) {
        cx.notice(format!("Following node {}, which leads the commit quorum of this shard.", cx.name(holder)));
        claims::follow(cx, holder, true);
    }

    // Voters that miss their primary elect another by themselves, and get time for that. This is for a primary that only the other
    // shards miss.
    let Health::Failed(failed_at) = health else { return None };
    let wait_ms = election::turn_after_others(cx, holder);
    Some(campaign_after(cx, wait_ms, epoch, failed_at))
}

/// Rule 61: a forgotten node may win before it has lost its seat. The bus ignores its claim, so nobody serves the slots.
fn depose_stranger(cx: &mut Context, epoch: u64, holder: NodeId) -> Option<u64> {
    if cx.has_met_nobody() || cx.primary_link != PrimaryLink::Up || breaks(Mutant::KeepsForgottenPrimary) {
        return None;
    }

    // Gossip may still bring a node that is only unknown.
    let is_forgotten = cx.blacklist.forgotten().any(|id| id == holder);
    let wait_ms = if is_forgotten { 0 } else { cx.node_timeout() };
    Some(campaign_after(cx, wait_ms, epoch, cx.now()))
}

/// Orders a campaign against the primary of `epoch` after `wait_ms`, and repeats it. Returns when the next is due.
fn campaign_after(cx: &mut Context, wait_ms: u64, epoch: u64, failed_at: u64) -> u64 {
    let mut campaigns_at = cx.group.campaigns_at().unwrap_or(cx.now() + wait_ms);
    if cx.poll_timer(campaigns_at) {
        let age_ms = cx.now().saturating_sub(failed_at);
        cx.actions.push_back(Action::Group(GroupOrder::Verdict { epoch, age_ms }));
        campaigns_at = cx.now() + VERDICT_MS;
        cx.wake_at(campaigns_at);
    }
    campaigns_at
}
