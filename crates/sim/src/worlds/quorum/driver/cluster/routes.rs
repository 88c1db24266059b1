//! Whether a node serves a key, by the rules of the engine's `routing`. Like the engine, it sees the view as of the last `Action::Changed`.

use crate::quorum::store::KEYS;
use base::slots::Slot;
use cluster::Cluster;
use cluster::wire::NodeId;
use std::net::IpAddr;

/// Why a call is not served here. A node may have no known address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detour {
    Moved(Option<IpAddr>),
    Ask(Option<IpAddr>),
    Down,
}

#[derive(Clone, Copy, Debug)]
enum Owner {
    Nobody,
    Myself,
    Other(Option<IpAddr>),
}

#[derive(Clone, Copy, Debug)]
struct Route {
    owner: Owner,
    migrating_to: Option<Option<IpAddr>>,
    is_importing: bool,
    is_frozen: bool,
}

/// The way of each key.
#[derive(Debug)]
pub struct Routes {
    keys: [Route; KEYS],
    is_replica: bool,
    is_down: bool,
}

impl Routes {
    pub fn of(core: &Cluster, slots: [Slot; KEYS]) -> Self {
        let ip_of = |id: NodeId| core.nodes().find(|node| node.id() == id).map(|node| node.endpoint().ip());
        let route = |slot| Route {
            owner: match core.nodes().find(|node| node.slots().contains(slot)) {
                None => Owner::Nobody,
                Some(node) if node.id() == core.myself().id() => Owner::Myself,
                Some(node) => Owner::Other(node.endpoint().ip()),
            },
            migrating_to: core.migrating().find(|(open, _)| *open == slot).and_then(|(_, id)| ip_of(id)),
            is_importing: core.importing().any(|(open, _)| open == slot),
            is_frozen: core.frozen_slots().any(|other| other == slot),
        };
        Self { keys: slots.map(route), is_replica: core.myself().is_replica(), is_down: core.is_down() }
    }

    /// Whether this primary owns or imports the key's slot.
    pub fn is_here(&self, key: usize) -> bool {
        !self.is_replica && (matches!(self.keys[key].owner, Owner::Myself) || self.keys[key].is_importing)
    }

    pub fn is_migrating(&self, key: usize) -> bool {
        self.keys[key].migrating_to.is_some()
    }

    pub fn is_importing(&self, key: usize) -> bool {
        self.keys[key].is_importing
    }

    /// Whether clients may not write the key.
    pub fn is_frozen(&self, key: usize) -> bool {
        self.is_migrating(key) && self.keys[key].is_frozen
    }

    /// Where a call goes, unless it runs here.
    pub fn detour(&self, key: usize, is_present: bool, is_asking: bool) -> Option<Detour> {
        let Route { owner, migrating_to, is_importing, .. } = self.keys[key];
        match (owner, migrating_to) {
            (Owner::Nobody, _) => Some(Detour::Down),
            _ if self.is_down => Some(Detour::Down),
            (Owner::Myself, Some(target)) if !self.is_replica && !is_present => Some(Detour::Ask(target)),
            (_, None) if !self.is_replica && is_importing && is_asking => None,
            (Owner::Myself, _) => None,
            (Owner::Other(ip), _) => Some(Detour::Moved(ip)),
        }
    }
}
