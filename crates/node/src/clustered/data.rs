//! Translates between the member and the core: what the member knows about the data, and what the core asks of the member.

use super::moment;
use cluster::{Action, Cluster, Contents, Data, GroupOrder, GroupRole, Node, PrimaryLink, Settings};
use member::quorum::{self, Roster, ShardOrder, ShardRole, Sibling};
use member::{Event, Member};
use repl::ClusterOrder;

/// The node's place in a commit quorum.
#[inline]
pub fn group_role(member: &Member) -> Option<GroupRole> {
    member.shard().0.map(|role| match role {
        ShardRole::Follows => GroupRole::Follower,
        ShardRole::Leads { epoch, committed } => GroupRole::Leader { epoch, committed },
    })
}

/// Describes the member's data for the cluster's core. A replica's data counts only while it has a position in its shard's history.
pub fn of(member: &Member, has_data: impl FnOnce() -> bool) -> Data {
    let group_role = group_role(member);
    let is_empty_replica = member.is_replica() && !has_data();
    let contents = Contents { may_be_old: member.may_have_old_data(), is_empty_replica };
    let without_link = Data { group_role, contents, forced_since: member.forced_since(), ..Data::default() };
    let Some(link) = member.link() else { return Data { offset: member.offset(), ..without_link } };
    let Some((_, offset)) = member.position() else { return without_link };
    let down = || link.down_since_ms().map_or(PrimaryLink::NeverUp, |ms| PrimaryLink::DownSince(moment(ms)));
    Data { offset, link: if link.is_up() { PrimaryLink::Up } else { down() }, ..without_link }
}

/// Describes the core's view of the nodes for the member.
pub fn roster(core: &Cluster, settings: &Settings) -> Roster {
    let sibling = |node: &Node| {
        let endpoint = node.endpoint();
        let hosts = endpoint.host.iter().map(ToString::to_string).chain([endpoint.hostname.clone()]).collect();
        let port = if settings.tls_replication { endpoint.tls_port } else { endpoint.tcp_port };
        Sibling { id: *node.id().as_bytes(), hosts, port }
    };

    let own_id = core.myself().id();
    let peers = core.nodes().filter(|node| node.id() != own_id).map(|node| *node.id().as_bytes()).collect();
    let forgotten = core.forgotten().map(|id| *id.as_bytes()).collect();
    Roster::new(*own_id.as_bytes(), peers, core.siblings().map(sibling).collect(), forgotten)
        .limited_to(settings.shard_servers.clone())
}

/// The event that the member must get for an action of the cluster's core, if any.
pub fn event_for(action: &Action, core: &Cluster) -> Option<Event> {
    Some(match action {
        Action::Follow { id, host, port, keeps_history } => order_event(ClusterOrder::Follow {
            primary: (core.host_of(*id).unwrap_or_else(|| host.to_string()), *port),
            id: id.to_string(),
            keeps_history: *keeps_history,
        }),
        Action::Promote => order_event(ClusterOrder::Promote),
        Action::PauseWrites => order_event(ClusterOrder::Pause(true)),
        Action::ResumeWrites => order_event(ClusterOrder::Pause(false)),
        Action::Group(order) => Event::Quorum(quorum::Event::Shard(shard_order(order.clone()))),
        Action::Connect { .. }
        | Action::Resolve { .. }
        | Action::Send { .. }
        | Action::Close(_)
        | Action::Save { .. }
        | Action::Changed
        | Action::Flush
        | Action::DropSlots(_)
        | Action::Move(_)
        | Action::Deliver { .. }
        | Action::Reply { .. }
        | Action::Exit
        | Action::Log { .. } => return None,
    })
}

/// Wraps an order of the cluster in an event for the member.
pub fn order_event(order: ClusterOrder) -> Event {
    Event::Replication(repl::Event::Cluster(order))
}

fn shard_order(order: GroupOrder) -> ShardOrder {
    match order {
        GroupOrder::Record { epoch, number, ownership } => ShardOrder::Record { epoch, number, ownership },
        GroupOrder::Campaign => ShardOrder::Campaign,
        GroupOrder::Verdict { epoch, age_ms } => ShardOrder::Verdict { epoch, age_ms },
        GroupOrder::HandOver { to, timeout_ms } => {
            ShardOrder::HandOver { to: to.map(|successor| (successor.hosts, successor.port)), timeout_ms }
        }
        GroupOrder::PassOn { timeout_ms } => ShardOrder::PassOn { timeout_ms },
        GroupOrder::Leave { founds_anew } => ShardOrder::Leave { founds_anew },
    }
}
