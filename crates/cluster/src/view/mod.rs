//! This node's view of the cluster: the nodes, their slots and the epochs.
//!
//! The view keeps three invariants: a slot has at most one owner, only primaries own slots, and no config epoch exceeds the current
//! epoch. It counts its changes, from which the core learns that it has to save, or that the routes are out of date.

pub mod blacklist;
pub mod given_away;
pub mod links;
pub mod lookup;
pub mod node;
pub mod ownership_record;
pub mod rivals;
pub mod roster;
pub mod saving;
pub mod unyielded;

pub use crate::formats::open_slots::Open;

use crate::formats::file::{Endpoint, NodeLine, NodesFile};
use crate::formats::wire::{Flags, NodeId};
use crate::mutants::{Mutant, breaks};
use crate::view::node::{Contact, Health, Node, Role};
use crate::view::roster::{Census, Place, Roster, Topics};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::slots::SlotSet;

#[derive(Clone, Debug)]
pub struct View {
    me: NodeId,
    my_place: Place,
    nodes: Roster,
    open: BTreeMap<u16, Open>,
    /// The slots of atomic migrations from or to this node's shard.
    moving: SlotSet,
    current_epoch: u64,
    last_vote_epoch: u64,
    /// The number of changes to what the file holds.
    revision: u64,
    /// The number of changes to what clients are told.
    topology: u64,
}

impl View {
    /// The view of a node that knows only itself.
    pub fn new(myself: Node) -> Self {
        let (me, mut nodes) = (myself.id, Roster::default());
        nodes.insert(myself);
        let (open, moving) = (BTreeMap::new(), SlotSet::default());
        Self { me, my_place: 0, nodes, open, moving, current_epoch: 0, last_vote_epoch: 0, revision: 1, topology: 1 }
    }

    /// The view that a file holds, or `None` if the file has no line for this node. Failures in the file are out of date, so each node
    /// begins as reachable.
    pub fn from_file(file: &NodesFile, now: u64, mut new_id: impl FnMut() -> NodeId) -> Option<Self> {
        let mine = file.nodes.iter().find(|line| line.flags.has(Flags::MYSELF))?;
        let mut node = |line: &NodeLine| {
            let shard = line.shard.unwrap_or_else(&mut new_id);
            let mut node = Node::new(line.id, shard, line.endpoint.clone(), Role::Primary, now);
            node.no_failover = line.flags.has(Flags::NO_FAILOVER);
            node.contact.was_failed = line.flags.has(Flags::FAIL);
            node
        };
        let mut view = Self::new(node(mine));
        let lines = || file.nodes.iter().filter(|line| line.id == mine.id || !line.flags.has(Flags::HANDSHAKE));
        for line in lines().filter(|line| line.id != mine.id) {
            view.insert(node(line));
        }
        // Gossip brings the address of a primary that has no line.
        if let Some(id) = mine.primary.filter(|&id| view.get(id).is_none()) {
            view.insert(Node::new(id, view.myself().shard, Endpoint::default(), Role::Primary, now));
        }
        for line in lines() {
            if line.flags.has(Flags::REPLICA) {
                view.make_replica(line.id, line.primary);
            } else {
                view.raise_epoch(line.id, line.epoch);
                view.assign(&line.slots, Some(line.id));
            }
        }
        let migrating = mine.migrating.iter().map(|&(slot, id)| (slot, Open::MigratingTo(id)));
        let importing = mine.importing.iter().map(|&(slot, id)| (slot, Open::ImportingFrom(id)));
        view.open = importing.chain(migrating).filter(|(_, open)| view.get(open.peer()).is_some()).collect();
        view.moving = file.moving.clone();
        view.last_vote_epoch = Self::last_vote_in(file);
        view.raise_current_epoch(file.current_epoch.max(view.last_vote_epoch));
        Some(view)
    }

    /// A vote outlives a restart, or a node could vote twice in one epoch.
    fn last_vote_in(file: &NodesFile) -> u64 {
        if breaks(Mutant::ForgetsVote) {
            return 0;
        }
        file.last_vote_epoch
    }

    pub fn to_file(&self, forgotten: Vec<(NodeId, u64)>) -> NodesFile {
        let line = |node: &Node| {
            let line = self.line(node);
            let flags = line.flags.without(Flags::PFAIL);
            // After an empty start, this node need not wait long for a replica of its own that had failed.
            let is_mine = node.primary() == Some(self.me);
            NodeLine { flags: if is_mine { flags } else { flags.without(Flags::FAIL) }, ..line }
        };
        let nodes = self.members().map(line).collect();
        NodesFile {
            nodes,
            current_epoch: self.current_epoch,
            last_vote_epoch: self.last_vote_epoch,
            forgotten,
            moving: self.moving.clone(),
        }
    }

    /// A node's line, without the times of its PING and PONG.
    pub fn line(&self, node: &Node) -> NodeLine {
        let is_myself = node.id == self.me;
        NodeLine {
            id: node.id,
            endpoint: node.endpoint.clone(),
            shard: Some(node.shard),
            flags: node.flags(is_myself),
            primary: node.primary(),
            ping_sent_ms: 0,
            pong_received_ms: 0,
            epoch: self.head_of(node).epoch,
            is_connected: is_myself,
            slots: node.slots().clone(),
            migrating: self.migrating().filter(|_| is_myself).collect(),
            importing: self.importing().filter(|_| is_myself).collect(),
        }
    }

    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub fn topology(&self) -> u64 {
        self.topology
    }

    /// Asks for a save, and returns the revision that it will have.
    pub fn touch(&mut self) -> u64 {
        self.revision += 1;
        self.revision
    }

    /// Declares the replies to clients out of date.
    pub fn touch_topology(&mut self) {
        self.topology += 1;
    }

    pub fn me(&self) -> NodeId {
        self.me
    }

    pub fn myself(&self) -> &Node {
        self.nodes.at(self.my_place)
    }

    pub fn get(&self, id: NodeId) -> Option<&Node> {
        self.nodes.place_of(&id).map(|place| self.nodes.at(place))
    }

    /// A node that is past its handshake.
    pub fn member(&self, id: NodeId) -> Option<&Node> {
        self.get(id).filter(|node| node.role != Role::Handshake)
    }

    /// A node that the caller knows to be in the view.
    pub fn node(&self, id: NodeId) -> &Node {
        self.nodes.at(self.place_of(id))
    }

    fn place_of(&self, id: NodeId) -> Place {
        self.nodes.place_of(&id).expect("the caller has looked the node up")
    }

    pub fn roster(&self) -> &Roster {
        &self.nodes
    }

    pub fn census(&mut self) -> Census {
        self.nodes.census()
    }

    /// The nodes that gossip to `receiver` may tell of.
    pub fn topics_for(&mut self, receiver: Option<NodeId>) -> Topics {
        let mut topics = self.nodes.topics().clone();
        for place in receiver.map(|id| self.place_of(id)).into_iter().chain([self.my_place]) {
            for places in [&mut topics.ordinary, &mut topics.urgent] {
                if let Ok(at) = places.binary_search(&place) {
                    places.remove(at);
                }
            }
        }

        // A primary that has restarted empty waits for its replicas, and gossip rarely tells of a failed one.
        let empty = receiver.filter(|id| self.node(*id).is_voter() && self.node(*id).offset == 0);
        for replica in empty.into_iter().flat_map(|id| self.replicas_of(id)).filter(|node| node.is_failed()) {
            let place = self.place_of(replica.id);
            topics.ordinary.retain(|other| *other != place);
            if let Err(at) = topics.urgent.binary_search(&place) {
                topics.urgent.insert(at, place);
            }
        }
        topics
    }

    pub fn earliest_alarm(&mut self) -> Option<u64> {
        Some(self.nodes.earliest_alarm()).filter(|&moment| moment != u64::MAX)
    }

    pub fn set_alarm(&mut self, place: Place, moment: u64) {
        self.nodes.set_alarm(place, moment);
    }

    pub fn set_off_alarms(&mut self) {
        self.nodes.set_off_alarms();
    }

    /// All nodes, including this one and handshakes.
    pub fn all(&self) -> impl ExactSizeIterator<Item = &Node> {
        self.nodes.iter()
    }

    /// All nodes that are past their handshake, including this one.
    pub fn members(&self) -> impl Iterator<Item = &Node> {
        self.all().filter(|node| node.role != Role::Handshake)
    }

    /// The other members.
    pub fn peers(&self) -> impl Iterator<Item = &Node> {
        self.members().filter(|node| node.id != self.me)
    }

    pub fn voters(&self) -> impl Iterator<Item = &Node> {
        self.all().filter(|node| node.is_voter())
    }

    pub fn majority(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    pub fn replicas_of(&self, primary: NodeId) -> impl Iterator<Item = &Node> {
        self.all().filter(move |node| node.primary() == Some(primary))
    }

    /// Whether a peer may be this node's replica. A former primary of the shard may have become one unheard.
    pub fn may_be_my_replica(&self, node: &Node) -> bool {
        node.primary() == Some(self.me) || node.shard == self.myself().shard
    }

    pub fn may_have_replica(&self) -> bool {
        self.peers().any(|node| self.may_be_my_replica(node))
    }

    /// This node's primary, if it is a replica.
    pub fn my_primary(&self) -> Option<&Node> {
        self.get(self.myself().primary()?)
    }

    /// The node's primary, or the node itself if it has none.
    pub fn head_of<'a>(&'a self, node: &'a Node) -> &'a Node {
        node.primary().and_then(|id| self.get(id)).unwrap_or(node)
    }

    pub fn owner(&self, slot: u16) -> Option<&Node> {
        self.voters().find(|node| node.slots().contains(slot))
    }

    fn node_mut(&mut self, id: NodeId) -> &mut Node {
        self.nodes.at_mut(self.place_of(id))
    }

    fn edit(&mut self, id: NodeId) -> &mut Node {
        self.revision += 1;
        self.topology += 1;
        self.node_mut(id)
    }

    pub fn contact(&mut self, id: NodeId) -> &mut Contact {
        &mut self.node_mut(id).contact
    }

    pub fn insert(&mut self, node: Node) {
        let (id, role) = (node.id, node.role);
        self.nodes.insert(node);
        self.my_place = self.place_of(self.me);
        if role != Role::Handshake {
            self.edit(id);
        }
    }

    /// Removes another node and every mention of it.
    pub fn remove(&mut self, id: NodeId) {
        if self.node(id).role != Role::Handshake {
            self.leave_primary(id);
            self.edit(id);
        }
        self.nodes.remove(self.place_of(id));
        self.my_place = self.place_of(self.me);
        self.open.retain(|_, open| open.peer() != id);
        self.nodes.change_where(|node| !node.contact.reports.is_empty(), |node| _ = node.contact.reports.remove(&id));
        self.nodes.change_where(|node| node.primary() == Some(id), |node| node.role = Role::Replica(None));
    }

    /// Gives this node a new id and sets all epochs to 0. The node must be alone.
    pub fn start_over(&mut self, id: NodeId, shard: NodeId) {
        let myself = Node { id, shard, epoch: 0, ..self.myself().clone() };
        *self = Self { revision: self.revision + 1, topology: self.topology + 1, ..Self::new(myself) };
    }

    pub fn set_endpoint(&mut self, id: NodeId, endpoint: Endpoint) {
        if self.node(id).endpoint != endpoint {
            self.edit(id).endpoint = endpoint;
        }
    }

    pub fn set_no_failover(&mut self, id: NodeId, no_failover: bool) {
        if self.node(id).no_failover != no_failover {
            self.edit(id).no_failover = no_failover;
        }
    }

    pub fn set_health(&mut self, id: NodeId, health: Health) {
        let before = core::mem::replace(&mut self.node_mut(id).health, health);
        self.topology += u64::from(core::mem::discriminant(&before) != core::mem::discriminant(&health));

        let node = self.node(id);
        if node.primary() == Some(self.me) && node.is_failed() != matches!(before, Health::Failed(_)) {
            self.touch();
        }
    }

    /// Returns whether the offset has changed.
    pub fn set_offset(&mut self, id: NodeId, offset: u64) -> bool {
        let before = core::mem::replace(&mut self.node_mut(id).offset, offset);
        // CLUSTER SLOTS lists only the replicas that have data.
        self.topology += u64::from((before == 0) != (offset == 0));
        before != offset
    }

    /// Moves a node and its replicas to a shard.
    pub fn set_shard(&mut self, id: NodeId, shard: NodeId) {
        if self.node(id).shard != shard {
            self.edit(id).shard = shard;
            self.nodes.change_where(|node| node.primary() == Some(id), |node| node.shard = shard);
        }
    }

    pub fn make_primary(&mut self, id: NodeId) {
        if !self.node(id).is_primary() {
            let had_primary = self.node(id).primary().is_some();
            self.leave_primary(id);
            let node = self.edit(id);
            node.role = Role::Primary;
            node.contact.deserves_replica |= had_primary;
        }
    }

    /// Makes a node a replica, which unbinds its slots.
    pub fn make_replica(&mut self, id: NodeId, primary: Option<NodeId>) {
        let primary = primary.filter(|&primary| primary != id && self.member(primary).is_some());
        if self.node(id).role == Role::Replica(primary) {
            return;
        }
        self.leave_primary(id);
        let node = self.edit(id);
        node.role = Role::Replica(primary);
        node.owned = Default::default();
        node.contact.deserves_replica = false;
        if let Some(primary) = primary {
            self.contact(primary).deserves_replica = true;
            self.set_shard(id, self.node(primary).shard);
        }
    }

    /// A primary whose last replica was taken away on purpose gets no other by replica migration.
    fn leave_primary(&mut self, id: NodeId) {
        if let Some(primary) = self.node(id).primary().filter(|&primary| self.replicas_of(primary).count() == 1) {
            self.contact(primary).deserves_replica = false;
        }
    }

    /// Makes this replica the primary of its shard.
    pub fn promote_myself(&mut self, epoch: u64) {
        let slots = self.head_of(self.myself()).slots().clone();
        self.make_primary(self.me);
        self.raise_epoch(self.me, epoch);
        self.assign(&slots, Some(self.me));
        self.end_imports(&slots);
    }

    /// Closes those of these slots that are importing, since the shard has them. A replica can hear its primary's claim
    /// before the `SETSLOT … IMPORTING` in its stream, and no `SETSLOT` follows if the primary has ended the move by itself.
    pub fn end_imports(&mut self, owned: &SlotSet) {
        let ended: Vec<u16> = self.importing().map(|(slot, _)| slot).filter(|slot| owned.contains(*slot)).collect();
        for slot in ended {
            self.set_open(slot, None);
        }
    }

    /// Binds slots to a primary, or to nobody.
    pub fn assign(&mut self, slots: &SlotSet, owner: Option<NodeId>) {
        if slots.is_empty() {
            return;
        }
        let gets_first_slot = owner.is_some_and(|id| !self.node(id).is_voter());
        self.nodes.change_where(|node| node.owned.overlaps(slots), |node| node.owned.remove(slots));
        self.revision += 1;
        self.topology += 1;
        if let Some(id) = owner {
            let deserves_replica = gets_first_slot && self.all().any(|node| node.primary().is_some());
            let node = self.node_mut(id);
            node.owned.add(slots);
            node.contact.deserves_replica |= deserves_replica;
        }
    }

    /// Notes that a node claims these slots. If the claim `is_complete`, the node has given up its other slots.
    pub fn confirm(&mut self, id: NodeId, slots: &SlotSet, is_complete: bool) {
        let owned = &mut self.node_mut(id).owned;
        if is_complete { owned.confirm_only(slots) } else { owned.confirm(slots) }
    }

    pub fn current_epoch(&self) -> u64 {
        self.current_epoch
    }

    pub fn last_vote_epoch(&self) -> u64 {
        self.last_vote_epoch
    }

    pub fn raise_current_epoch(&mut self, epoch: u64) {
        if epoch > self.current_epoch {
            self.current_epoch = epoch;
            self.revision += 1;
        }
    }

    /// Takes an epoch that this node has never seen.
    pub fn next_epoch(&mut self) -> u64 {
        self.raise_current_epoch((self.current_epoch + 1).min(crate::formats::wire::MAX_EPOCH));
        self.current_epoch
    }

    /// Returns whether the node's config epoch has grown.
    pub fn raise_epoch(&mut self, id: NodeId, epoch: u64) -> bool {
        let grows = epoch > self.node(id).epoch;
        if grows {
            self.node_mut(id).epoch = epoch;
            self.revision += 1;
            self.raise_current_epoch(epoch);
        }
        grows
    }

    /// Gives this node the greatest config epoch, without an election. Returns whether it needed a new one.
    pub fn bump_epoch(&mut self) -> bool {
        let epoch = self.myself().epoch;
        let is_greatest =
            epoch == self.current_epoch && !self.peers().any(|node| node.is_voter() && node.epoch == epoch);
        if epoch != 0 && is_greatest {
            return false;
        }
        let epoch = self.next_epoch();
        self.raise_epoch(self.me, epoch)
    }

    pub fn record_vote(&mut self) {
        self.last_vote_epoch = self.current_epoch;
        self.revision += 1;
    }

    pub fn open(&self, slot: u16) -> Option<Open> {
        self.open.get(&slot).copied()
    }

    pub fn open_slots(&self) -> Vec<(u16, Open)> {
        self.open.iter().map(|(&slot, &open)| (slot, open)).collect()
    }

    pub fn migrating(&self) -> impl Iterator<Item = (u16, NodeId)> {
        self.open
            .iter()
            .filter(|(_, open)| matches!(open, Open::MigratingTo(_)))
            .map(|(&slot, open)| (slot, open.peer()))
    }

    pub fn importing(&self) -> impl Iterator<Item = (u16, NodeId)> {
        self.open
            .iter()
            .filter(|(_, open)| matches!(open, Open::ImportingFrom(_)))
            .map(|(&slot, open)| (slot, open.peer()))
    }

    pub fn set_open(&mut self, slot: u16, open: Option<Open>) {
        let before = match open {
            Some(open) => self.open.insert(slot, open),
            None => self.open.remove(&slot),
        };
        if before != open {
            self.edit(self.me);
        }
    }

    pub fn moving(&self) -> &SlotSet {
        &self.moving
    }

    pub fn set_moving(&mut self, slots: SlotSet) {
        self.revision += u64::from(self.moving != slots);
        self.moving = slots;
    }

    pub fn close_all_slots(&mut self) {
        if !core::mem::take(&mut self.open).is_empty() {
            self.edit(self.me);
        }
    }
}
