//! Translates between the member and the core, as the file of this name in the server does.

use super::moment;
use cluster::{Contents, Data, GroupOrder, GroupRole, PrimaryLink};
use member::Member;
use member::quorum::{self, ShardOrder, ShardRole};

/// The node's place in a commit quorum.
pub fn group_role(member: &Member) -> Option<GroupRole> {
    member.shard().0.map(|role| match role {
        ShardRole::Follows => GroupRole::Follower,
        ShardRole::Leads { epoch, committed } => GroupRole::Leader { epoch, committed },
    })
}

/// A replica's data counts only while it has a position in its shard's history.
pub fn of(member: &Member, has_data: impl FnOnce() -> bool) -> Data {
    let group_role = group_role(member);
    let is_empty_replica = member.node().is_replica() && !has_data();
    let contents = Contents { may_be_old: member.may_have_old_data(), is_empty_replica };
    let (node, without_link) = (member.node(), Data { group_role, contents, ..Data::default() });
    let Some(link) = node.link() else { return Data { offset: node.offset(), ..without_link } };
    let Some((_, offset)) = node.lineage().position() else { return without_link };
    let down = || link.down_since_ms().map_or(PrimaryLink::NeverUp, |ms| PrimaryLink::DownSince(moment(ms)));
    Data { offset, link: if link.is_up() { PrimaryLink::Up } else { down() }, group_role, contents }
}

/// The order as the member takes it.
pub fn event_for(order: GroupOrder) -> member::Event {
    member::Event::Quorum(quorum::Event::Shard(match order {
        GroupOrder::Record { epoch, number, ownership } => ShardOrder::Record { epoch, number, ownership },
        GroupOrder::Campaign { against } => ShardOrder::Campaign(against),
        GroupOrder::HandOver { to, timeout_ms } => {
            ShardOrder::HandOver { to: to.map(|successor| (successor.hosts, successor.port)), timeout_ms }
        }
        GroupOrder::Leave { founds_anew } => ShardOrder::Leave { founds_anew },
    }))
}
