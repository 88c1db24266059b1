//! Who serves which slot, as the cluster's driver tells it: plain data.

use base::host::Host;
use base::slots::{SLOTS, Slot, SlotSet};
use options::values::EndpointType;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Where clients find a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    /// The address by which the other nodes know it.
    pub host: Option<Host>,
    /// Its host name; empty if it announces none.
    pub hostname: String,
    /// What clients over IPv4 are told in the place of `host`.
    pub client_ipv4: Option<Ipv4Addr>,
    /// What clients over IPv6 are told in the place of `host`.
    pub client_ipv6: Option<Ipv6Addr>,
    /// The port that clients without TLS are told.
    pub port: u16,
    /// The port that clients with TLS are told.
    pub tls_port: u16,
}

impl Node {
    /// The host that a client is told, by `cluster-preferred-endpoint-type` and the family of the client's own connection.
    pub fn host(&self, preferred: EndpointType, is_ipv6: bool) -> String {
        match preferred {
            EndpointType::Ip => {
                let announced =
                    if is_ipv6 { self.client_ipv6.map(IpAddr::V6) } else { self.client_ipv4.map(IpAddr::V4) };
                announced.map(Host::Ip).or(self.host).map_or(String::new(), |host| host.to_string())
            }
            EndpointType::Hostname if self.hostname.is_empty() => "?".into(),
            EndpointType::Hostname => self.hostname.clone(),
            EndpointType::Unknown => String::new(),
        }
    }
}

/// A node's place in one [`Routes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeIndex(u32);

impl NodeIndex {
    /// This server.
    pub const MYSELF: Self = Self(0);
    const NOBODY: Self = Self(u32::MAX);
}

/// The owners of all slots, and the slots that move to or from this node's shard.
#[derive(Clone, Debug)]
pub struct Routes {
    nodes: Vec<Node>,
    /// Empty while no slot has an owner, so that a server outside a cluster pays nothing.
    owners: Vec<NodeIndex>,
    migrating: BTreeMap<Slot, NodeIndex>,
    importing: SlotSet,
    /// Both of these as a list with the nodes' ids.
    open_slots: String,
    frozen: BTreeSet<Slot>,
    /// The primary of this node's shard, which may be this node.
    primary: NodeIndex,
    is_down: bool,
}

impl Routes {
    /// A primary alone, in a cluster that is up and whose slots have no owner.
    pub fn new(myself: Node) -> Self {
        Self {
            nodes: vec![myself],
            owners: Vec::new(),
            migrating: BTreeMap::new(),
            importing: SlotSet::default(),
            open_slots: String::new(),
            frozen: BTreeSet::new(),
            primary: NodeIndex::MYSELF,
            is_down: false,
        }
    }

    /// Adds another node.
    pub fn add_node(&mut self, node: Node) -> NodeIndex {
        self.nodes.push(node);
        NodeIndex(self.nodes.len() as u32 - 1)
    }

    /// Makes a node the owner of these slots.
    pub fn assign(&mut self, slots: &SlotSet, owner: NodeIndex) {
        self.owners.resize(SLOTS, NodeIndex::NOBODY);
        for range in slots.ranges() {
            self.owners[usize::from(*range.start())..=usize::from(*range.end())].fill(owner);
        }
    }

    /// The keys of a slot of this shard are moving to another node.
    pub fn set_migrating(&mut self, slot: Slot, to: NodeIndex) {
        self.migrating.insert(slot, to);
    }

    /// The keys of a slot are moving to this shard.
    pub fn set_importing(&mut self, slot: Slot) {
        self.importing.insert(slot);
    }

    /// A migrating slot takes no write, because its target may have copies of keys that are still here.
    pub fn set_frozen(&mut self, slot: Slot) {
        self.frozen.insert(slot);
    }

    /// What a full sync tells a replica about the slots that move.
    pub fn set_open_slots(&mut self, list: String) {
        self.open_slots = list;
    }

    pub(crate) fn open_slots(&self) -> &str {
        &self.open_slots
    }

    /// This node is a replica of that one.
    pub fn set_primary(&mut self, primary: NodeIndex) {
        self.primary = primary;
    }

    /// Whether the cluster's state is `fail`.
    pub fn set_down(&mut self, is_down: bool) {
        self.is_down = is_down;
    }

    pub(crate) fn node(&self, index: NodeIndex) -> &Node {
        &self.nodes[index.0 as usize]
    }

    pub(crate) fn owner(&self, slot: Slot) -> Option<NodeIndex> {
        self.owners.get(usize::from(slot)).copied().filter(|owner| *owner != NodeIndex::NOBODY)
    }

    pub(crate) fn has_owners(&self) -> bool {
        self.owners.iter().any(|owner| *owner != NodeIndex::NOBODY)
    }

    /// Whether this node or its primary owns any slot.
    pub(crate) fn has_slots_of_shard(&self) -> bool {
        self.owners.contains(&self.primary)
    }

    pub(crate) fn migrating_to(&self, slot: Slot) -> Option<NodeIndex> {
        self.migrating.get(&slot).copied().filter(|_| self.is_of_shard(slot))
    }

    /// Whether this shard has kept the keys of a slot that it has lost.
    pub(crate) fn has_kept(&self, slot: Slot) -> bool {
        self.migrating.contains_key(&slot) && !self.is_of_shard(slot)
    }

    pub(crate) fn is_importing(&self, slot: Slot) -> bool {
        self.importing.contains(slot)
    }

    pub(crate) fn imports(&self) -> impl Iterator<Item = Slot> {
        self.importing.iter()
    }

    pub(crate) fn is_frozen(&self, slot: Slot) -> bool {
        self.frozen.contains(&slot)
    }

    pub(crate) fn is_replica(&self) -> bool {
        self.primary != NodeIndex::MYSELF
    }

    pub(crate) fn is_down(&self) -> bool {
        self.is_down
    }

    /// Whether the slot's owner is this node, or its primary.
    pub(crate) fn is_of_shard(&self, slot: Slot) -> bool {
        self.owner(slot) == Some(self.primary)
    }

    /// Whether this shard may rightly have keys or subscribers of the slot.
    pub(crate) fn is_here(&self, slot: Slot) -> bool {
        self.is_of_shard(slot) || self.is_importing(slot)
    }

    /// The slots in which any request runs here, whatever its keys hold.
    pub(crate) fn stable(&self) -> SlotSet {
        if self.is_down || self.is_replica() {
            return SlotSet::default();
        }
        let mut slots: SlotSet = (0..SLOTS as Slot).filter(|slot| self.is_of_shard(*slot)).collect();
        for slot in self.migrating.keys().copied().chain(self.importing.iter()) {
            slots.remove(slot);
        }
        slots
    }
}
