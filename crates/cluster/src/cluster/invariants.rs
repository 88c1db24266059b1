//! What holds between two events, whatever the bus, `nodes.conf` and the operator have said. Debug builds check it.
//!
//! These are rules about one node's own state. Rules about several nodes, such as one winner in an epoch, are the simulator's.

use crate::cluster::Cluster;
use crate::context::Context;
use crate::formats::sets::union;
use crate::mutants;
use crate::view::View;
use crate::view::node::Role;
use base::slots::SlotSet;

/// A view of up to this many nodes is checked after every event. A larger one is checked less often, at the same cost for each event.
const NODES_PER_EVENT: usize = 8;

/// What the last check has covered.
#[derive(Debug, Default)]
pub struct LastCheck {
    events_since: usize,
    /// The view's count of changes, which grows whenever a slot changes hands.
    topology: u64,
}

impl Cluster {
    /// Checks all invariants.
    ///
    /// # Panics
    /// With the rule that is broken.
    pub fn check_invariants(&self) {
        self.check_all_but_slots();
        check_slots(&self.cx.view);
    }

    /// Checks as much as a debug build can afford after each event.
    pub(crate) fn check_invariants_after_event(&mut self) {
        // A planted fault is for the simulator's checkers to find.
        if mutants::is_any_broken() {
            return;
        }
        self.last_check.events_since += 1;
        if self.last_check.events_since * NODES_PER_EVENT < self.cx.view.all().len() {
            return;
        }
        let topology = self.cx.view.topology();
        if topology == self.last_check.topology {
            self.check_all_but_slots();
        } else {
            self.check_invariants();
        }
        self.last_check = LastCheck { events_since: 0, topology };
    }

    fn check_all_but_slots(&self) {
        let cx = &self.cx;
        check_nodes(&cx.view);
        check_epochs(&cx.view);
        check_links(cx);
        assert!(!cx.saving.has(cx.view.revision() + 1), "the file is never ahead of the view");
        assert!(cx.paused.is_none() || self.pause.is_on(), "a final offset is shown only during a pause");
    }
}

fn check_nodes(view: &View) {
    assert!(view.myself().id == view.me(), "this node is at its own place in the roster");
    assert!(view.myself().role != Role::Handshake, "this node is not in a handshake with itself");
    assert!(view.roster().is_index_current(), "the roster's index agrees with its nodes");
    for (place, node) in view.all().enumerate() {
        assert!(view.roster().place_of(&node.id) == Some(place), "each node is found by its id: {}", node.id);
        assert!(node.is_primary() || node.owned.count() == 0, "only primaries own slots: {}", node.id);
        if let Some(primary) = node.primary() {
            assert!(primary != node.id, "no node is its own primary: {primary}");
            assert!(view.member(primary).is_some(), "a replica's primary is known and past its handshake: {primary}");
        }
    }
}

fn check_epochs(view: &View) {
    let current = view.current_epoch();
    assert!(view.last_vote_epoch() <= current, "no vote is in an epoch after the current one");
    for node in view.all() {
        assert!(node.epoch <= current, "no config epoch exceeds the current epoch: {}", node.id);
    }
}

fn check_links(cx: &Context) {
    for (id, link) in cx.links.iter() {
        let Some(node) = link.node else {
            assert!(link.is_inbound(), "an outbound link leads to a node: {id:?}");
            continue;
        };
        assert!(node != cx.view.me(), "no link is bound to this node itself: {id:?}");
        let contact = &cx.view.get(node).expect("a link is bound only to a known node").contact;
        let named = if link.is_inbound() { contact.inbound } else { contact.outbound };
        assert!(named == Some(id), "a node names each link that is bound to it: {node}");
    }
    for node in cx.view.all() {
        for id in [node.contact.outbound, node.contact.inbound].into_iter().flatten() {
            let bound_to = cx.links.get(id).and_then(|link| link.node);
            assert!(bound_to == Some(node.id), "a node names only links that are bound to it: {}", node.id);
        }
    }
}

/// This reads the whole set of slots of each owner, so it is the expensive part.
fn check_slots(view: &View) {
    let mut assigned = SlotSet::default();
    let mut count = 0;
    for node in view.all().filter(|node| node.owned.count() > 0) {
        assigned = union(&assigned, node.slots());
        count += node.owned.count();
    }
    assert!(assigned.len() == count, "a slot has at most one owner");
    for (slot, peer) in view.migrating().chain(view.importing()) {
        assert!(view.get(peer).is_some(), "the other end of an open slot is a known node: slot {slot}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{LinkId, Millis, Settings};
    use crate::formats::file::Endpoint;
    use crate::formats::wire::NodeId;
    use crate::view::Open;
    use crate::view::node::Node;

    const NOW: Millis = Millis { monotonic: 1000, wall: 1_800_000_000_000 };

    fn peer() -> Node {
        let id = NodeId::from_random([1; 20]);
        Node::new(id, id, Endpoint::default(), Role::Primary, 0)
    }

    /// A sound core that owns slot 7, and is then given this node unchecked.
    fn core_with(node: Node) -> Cluster {
        let mut core = Cluster::new(NOW, Settings::default(), None, [7; 32]);
        core.cx.view.assign(&SlotSet::from_iter([7]), Some(core.cx.view.me()));
        core.check_invariants();
        core.cx.view.insert(node);
        core
    }

    #[test]
    #[should_panic(expected = "no node is its own primary")]
    fn a_replica_of_itself_is_noticed() {
        core_with(Node { role: Role::Replica(Some(peer().id)), ..peer() }).check_invariants();
    }

    #[test]
    #[should_panic(expected = "only primaries own slots")]
    fn a_replica_with_slots_is_noticed() {
        let mut node = Node { role: Role::Replica(None), ..peer() };
        node.owned.add(&SlotSet::from_iter([8]));
        core_with(node).check_invariants();
    }

    #[test]
    #[should_panic(expected = "no config epoch exceeds the current epoch")]
    fn an_epoch_from_the_future_is_noticed() {
        core_with(Node { epoch: 1, ..peer() }).check_invariants();
    }

    #[test]
    #[should_panic(expected = "a node names only links that are bound to it")]
    fn a_lost_link_is_noticed() {
        let mut node = peer();
        node.contact.outbound = Some(LinkId(9));
        core_with(node).check_invariants();
    }

    #[test]
    #[should_panic(expected = "the other end of an open slot is a known node")]
    fn a_migration_to_a_stranger_is_noticed() {
        let mut core = core_with(peer());
        core.cx.view.set_open(7, Some(Open::MigratingTo(NodeId::from_random([2; 20]))));
        core.check_invariants();
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "a slot has at most one owner")]
    fn a_second_owner_is_noticed_at_the_next_event() {
        let mut node = peer();
        node.owned.add(&SlotSet::from_iter([7]));
        core_with(node).handle(NOW, crate::api::Event::Tick);
    }
}
