//! The connections of the bus, and the peers that have been reported for bad input.

use crate::api::LinkId;
use crate::formats::wire::{NodeId, RunId};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::IpAddr;

/// How many peers are remembered as reported, and for how long.
const REPORTED_MAX: usize = 256;
const REPORTED_FOR_MS: u64 = 3_600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// This node has asked for the link, and it is not open yet.
    Connecting,
    Outbound,
    /// The peer has opened the link to this local address.
    Inbound(IpAddr),
}

#[derive(Clone, Copy, Debug)]
pub struct Link {
    pub direction: Direction,
    pub peer_ip: IpAddr,
    /// The node at the other end. An inbound link has none until a packet names a known sender.
    pub node: Option<NodeId>,
    /// The id that the peer has shown while this node did not know it.
    pub stranger: Option<NodeId>,
    pub created_at: u64,
    pub heard_at: u64,
    /// Whether the peer can tell who is at this end. It closes a link that brings a light header before that.
    pub is_introduced: bool,
    /// The process at the other end, once it has been taken for `node`, if it tells a run ID.
    pub run: Option<RunId>,
    /// How many PINGs have left on an outbound link, and how many of them have been answered.
    pub pings: u64,
    pub pongs: u64,
    /// How many PINGs had left when this node last learned that the peer has a new config epoch, or has lost slots of
    /// this node's shard.
    pub outdated_pings: u64,
}

impl Link {
    pub fn is_inbound(&self) -> bool {
        matches!(self.direction, Direction::Inbound(_))
    }
}

#[derive(Debug, Default)]
pub struct Links {
    links: BTreeMap<LinkId, Link>,
    count: u64,
    /// The links that have begun without a node. Some may have got one since, or be closed.
    strangers: Vec<LinkId>,
    reported: BTreeMap<(IpAddr, Option<NodeId>), u64>,
}

impl Links {
    pub fn add(&mut self, direction: Direction, peer_ip: IpAddr, node: Option<NodeId>, now: u64) -> LinkId {
        self.count += 1;
        let id = LinkId(self.count);
        let link = Link {
            direction,
            peer_ip,
            node,
            created_at: now,
            heard_at: now,
            is_introduced: false,
            run: None,
            stranger: None,
            pings: 0,
            pongs: 0,
            outdated_pings: 0,
        };
        self.links.insert(id, link);
        self.strangers.extend(node.is_none().then_some(id));
        id
    }

    pub fn get(&self, id: LinkId) -> Option<&Link> {
        self.links.get(&id)
    }

    pub fn get_mut(&mut self, id: LinkId) -> Option<&mut Link> {
        self.links.get_mut(&id)
    }

    pub fn iter(&self) -> impl Iterator<Item = (LinkId, &Link)> {
        self.links.iter().map(|(id, link)| (*id, link))
    }

    pub fn remove(&mut self, id: LinkId) -> Option<Link> {
        self.links.remove(&id)
    }

    /// The inbound links that belong to no node.
    pub fn of_strangers(&mut self) -> impl Iterator<Item = (LinkId, &Link)> {
        self.strangers.retain(|id| self.links.get(id).is_some_and(|link| link.node.is_none()));
        self.strangers.iter().map(|id| (*id, &self.links[id]))
    }

    /// Whether a node has opened a link before it became known, and has sent nothing on it since.
    pub fn has_unbound(&self, node: NodeId) -> bool {
        self.strangers
            .iter()
            .filter_map(|id| self.get(*id))
            .any(|link| link.node.is_none() && link.stranger == Some(node))
    }

    /// Whether bad input on this link is the peer's first for a long time, and so worth a line in the log.
    pub fn should_report(&mut self, link: &Link, now: u64) -> bool {
        self.reported.retain(|_, at| now < *at + REPORTED_FOR_MS);
        let peer = (link.peer_ip, link.node);
        let is_new = self.reported.len() < REPORTED_MAX && !self.reported.contains_key(&peer);
        if is_new {
            self.reported.insert(peer, now);
        }
        is_new
    }
}
