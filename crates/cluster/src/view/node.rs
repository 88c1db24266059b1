//! One node as this node knows it: the facts that `nodes.conf` keeps, and the state of the contact with it.

use crate::api::LinkId;
use crate::formats::file::Endpoint;
use crate::formats::sets::{difference, overlap, union};
use crate::formats::wire::{Flags, NodeId};
use crate::view::lookup::Lookup;
use crate::view::rivals::Rivals;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use base::host::Host;
use base::slots::SlotSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Only the address is known; the id is a placeholder.
    Handshake,
    Primary,
    /// A replica, and its primary if that is a known node.
    Replica(Option<NodeId>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Reachable,
    /// This node has not heard from it for the node timeout: PFAIL.
    Suspected,
    /// A majority has not heard from it: FAIL, since this moment.
    Failed(u64),
}

/// The slots that are bound to a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Owned {
    /// `None` for a node without slots, since a set has 2 kB.
    all: Option<Box<SlotSet>>,
    count: usize,
    /// The slots of `all` that the node no longer claims. They stay bound to it, so that clients are sent somewhere, and any claim takes them.
    disowned: Option<Box<SlotSet>>,
}

impl Owned {
    fn all(&self) -> &SlotSet {
        self.all.as_deref().unwrap_or(&SlotSet::EMPTY)
    }

    fn set_all(&mut self, slots: SlotSet) {
        self.count = slots.len();
        self.all = (self.count > 0).then(|| Box::new(slots));
    }

    pub fn count(&self) -> usize {
        self.count
    }

    /// The slots that the node claims, as far as this node knows.
    pub fn claimed(&self) -> SlotSet {
        self.disowned.as_ref().map_or_else(|| self.all().clone(), |disowned| difference(self.all(), disowned))
    }

    /// Whether the node has exactly these slots, and claims all of them.
    pub fn is_exactly(&self, slots: &SlotSet) -> bool {
        self.disowned.is_none() && self.all() == slots
    }

    pub fn add(&mut self, slots: &SlotSet) {
        self.set_all(union(self.all(), slots));
        self.confirm(slots);
    }

    pub fn remove(&mut self, slots: &SlotSet) {
        self.set_all(difference(self.all(), slots));
        self.confirm(slots);
    }

    /// These slots are not disowned.
    pub fn confirm(&mut self, slots: &SlotSet) {
        if let Some(disowned) = self.disowned.take() {
            self.disown(difference(&disowned, slots));
        }
    }

    /// The node claims these slots and no others.
    pub fn confirm_only(&mut self, slots: &SlotSet) {
        self.disown(difference(self.all(), slots));
    }

    fn disown(&mut self, slots: SlotSet) {
        self.disowned = (!slots.is_empty()).then(|| Box::new(slots));
    }

    pub fn overlaps(&self, slots: &SlotSet) -> bool {
        self.all.as_ref().is_some_and(|all| overlap(all, slots))
    }
}

/// What this node has heard from a node and sent to it since its own start. Times are monotonic.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contact {
    pub outbound: Option<LinkId>,
    pub inbound: Option<LinkId>,
    pub known_since: u64,
    pub connect_at: u64,
    pub failed_connects: u32,
    pub lookup: Lookup,
    /// Since when a PONG is due. The loss of the outbound link counts as a PING.
    pub ping_sent: Option<u64>,
    /// The last PONG, of which gossip may have told.
    pub pong_received: Option<u64>,
    pub rivals: Rivals,
    /// The last packet of any type.
    pub heard_at: Option<u64>,
    /// The epoch of its new primary when it last said that it is a replica, while this node took it for a primary.
    pub yielded_to_epoch: Option<u64>,
    /// The revision of the view in which the node last got slots or a greater config epoch.
    pub claim_revision: u64,
    /// The node's last answer said that it has not saved this node's claim.
    pub may_forget: bool,
    /// Whether the node gets MEET in place of PING, which it does from `CLUSTER MEET` until it connects back.
    pub needs_meet: bool,
    /// The flags with which the node tells what it understands. `EXTENSIONS` means more than the host name, the only one in Redis 7.0.
    pub abilities: Flags,
    /// Whether the node's present failure is one that it has declared itself, after a restart without data.
    pub has_resigned: bool,
    /// Whether `nodes.conf` marked the node as failed at this node's start.
    pub was_failed: bool,
    /// The primaries that report the node as unreachable, and when each last did.
    pub reports: BTreeMap<NodeId, u64>,
    /// The replica of this node that last got this node's vote, and when.
    pub last_vote: Option<(NodeId, u64)>,
    /// Whether a replica should move to this primary when it has none.
    pub deserves_replica: bool,
}

/// A node of the cluster.
#[derive(Clone, Debug)]
pub struct Node {
    pub(crate) id: NodeId,
    pub(crate) shard: NodeId,
    pub(crate) endpoint: Endpoint,
    pub(crate) role: Role,
    pub(crate) epoch: u64,
    pub(crate) owned: Owned,
    pub(crate) no_failover: bool,
    pub(crate) health: Health,
    pub(crate) offset: u64,
    pub(crate) contact: Contact,
}

impl Node {
    pub(crate) fn new(id: NodeId, shard: NodeId, endpoint: Endpoint, role: Role, now: u64) -> Self {
        let (owned, contact) = (Owned::default(), Contact { known_since: now, ..Contact::default() });
        Self {
            id,
            shard,
            endpoint,
            role,
            epoch: 0,
            owned,
            no_failover: false,
            health: Health::Reachable,
            offset: 0,
            contact,
        }
    }

    /// The node's id.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The node's addresses and names.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The slots that are bound to the node. A replica has none.
    pub fn slots(&self) -> &SlotSet {
        self.owned.all()
    }

    /// The primary of a replica, if it is a known node.
    pub fn primary(&self) -> Option<NodeId> {
        if let Role::Replica(primary) = self.role { primary } else { None }
    }

    /// Whether the node is a replica.
    pub fn is_replica(&self) -> bool {
        matches!(self.role, Role::Replica(_))
    }

    /// The config epoch of a primary.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Whether a majority has found the node unreachable.
    pub fn is_failed(&self) -> bool {
        matches!(self.health, Health::Failed(_))
    }

    /// Whether the node is neither suspected nor failed.
    pub fn is_reachable(&self) -> bool {
        self.health == Health::Reachable
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.role == Role::Primary
    }

    /// Whether the node counts in majorities: it is a primary with slots.
    pub(crate) fn is_voter(&self) -> bool {
        self.owned.count > 0
    }

    /// The address of the node's bus.
    pub(crate) fn bus_address(&self) -> Option<(Host, u16)> {
        self.endpoint.host.map(|host| (host, self.endpoint.bus_port))
    }

    pub(crate) fn flags(&self, is_myself: bool) -> Flags {
        let only_if = |is_set: bool, flag: Flags| if is_set { flag } else { Flags(0) };
        let role = match self.role {
            Role::Handshake => Flags::HANDSHAKE,
            Role::Primary => Flags::PRIMARY,
            Role::Replica(_) => Flags::REPLICA,
        };
        role.with(only_if(is_myself, Flags::MYSELF))
            .with(only_if(self.health == Health::Suspected, Flags::PFAIL))
            .with(only_if(self.is_failed(), Flags::FAIL))
            .with(only_if(!is_myself && self.endpoint.host.is_none(), Flags::NO_ADDRESS))
            .with(only_if(self.no_failover, Flags::NO_FAILOVER))
    }

    /// The node's name in the log.
    pub(crate) fn name(&self) -> String {
        format!("{} ({})", self.id, self.endpoint.human_name)
    }
}

/// Turns the pair (TCP port, TLS port) into the order of a packet, whose first port is of the bus's kind, and back.
pub(crate) fn order_ports(tls_cluster: bool, (a, b): (u16, u16)) -> (u16, u16) {
    if tls_cluster { (b, a) } else { (a, b) }
}
