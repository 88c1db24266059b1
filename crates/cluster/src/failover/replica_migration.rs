//! Replica migration: a replica of the best-covered shard moves to a primary that has lost all of its own.

use crate::context::Context;
use crate::formats::wire::NodeId;
use crate::ownership::claims;
use crate::view::node::Node;
use alloc::collections::BTreeMap;
use alloc::format;

/// How long a primary has to be without replicas. After a failover its replicas need a moment to follow it.
const ORPHANED_MS: u64 = 5000;

#[derive(Debug, Default)]
pub struct ReplicaMigration {
    /// The primary without replicas, and since when this node knows that.
    orphan: Option<(NodeId, u64)>,
    /// The last topology in which this replica was not spare, or no primary was without replicas.
    idle_in: Option<u64>,
}

impl ReplicaMigration {
    pub fn migrate_if_spare(&mut self, cx: &mut Context) {
        let before = self.orphan.take();
        let Some(primary) = cx.view.myself().primary() else { return };
        if cx.is_down || cx.group.is_member() || !cx.settings.allow_replica_migration {
            return;
        }
        if self.idle_in.replace(cx.view.topology()) == Some(cx.view.topology()) {
            return;
        }
        let spare = cx.view.replicas_of(primary).filter(|node| node.is_reachable()).count();
        if spare < 2 || spare as u64 <= cx.settings.migration_barrier {
            return;
        }
        // For each primary: its working replicas, and the smallest id among them.
        let mut shards = BTreeMap::<NodeId, (usize, NodeId)>::new();
        for node in cx.view.all().filter(|node| !node.is_failed()) {
            if let Some(primary) = node.primary().filter(|&id| !cx.view.node(id).is_failed()) {
                shards.entry(primary).or_insert((0, node.id)).0 += 1;
            }
        }
        let is_orphan =
            |node: &&Node| node.contact.deserves_replica && !node.is_failed() && !shards.contains_key(&node.id);
        let Some(orphan) = cx.view.voters().find(is_orphan).map(Node::id) else { return };
        let since = before.filter(|(id, _)| *id == orphan).map_or(cx.now(), |(_, since)| since);
        self.orphan = Some((orphan, since));
        self.idle_in = None;
        let mover = shards.values().min_by_key(|(count, id)| (core::cmp::Reverse(*count), *id));
        if mover.is_some_and(|(_, id)| *id == cx.view.me()) && cx.poll_timer(since + ORPHANED_MS) {
            cx.notice(format!("Migrating to orphaned primary {}", cx.name(orphan)));
            claims::follow(cx, orphan, false);
        }
    }
}
