//! What all parts of the core work on: the time, the view, the links, and the queue of actions.
//!
//! The other files of this folder have the steps that several parts share, with the state that [`Context`] keeps for them.

pub mod epoch;
pub mod fence;
pub mod group;
pub mod pings;
pub mod round;

use crate::api::moves::MoveAction;
use crate::api::{Action, Class, Contents, Counters, LinkId, LogLevel, Millis, PrimaryLink, Settings};
use crate::context::epoch::Epochs;
use crate::context::fence::Fence;
use crate::context::group::Group;
use crate::formats::sets::{difference, intersection};
use crate::formats::wire::{self, Body, Flags, Header, NodeId, Origin, RunId};
use crate::mutants::{Mutant, breaks};
use crate::view::View;
use crate::view::blacklist::Blacklist;
use crate::view::given_away::GivenAway;
use crate::view::links::{Direction, Link, Links};
use crate::view::node::{Node, order_ports};
use crate::view::saving::Saving;
use crate::view::unyielded::Unyielded;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::host::Host;
use base::rng::Rng;
use base::slots::SlotSet;
use core::fmt::Display;
use core::net::IpAddr;

/// Longer periods in the options are cut to about 35 years, so that no sum of times overflows.
const PERIOD_MAX_MS: u64 = 1 << 40;
/// A shorter node timeout would close links before they can answer. Redis gives them the 100 ms between its ticks, whatever the option.
const NODE_TIMEOUT_MIN_MS: u64 = 200;
/// The first wait between two attempts to connect.
const RECONNECT_MS: u64 = 100;

/// The source of ids and random delays.
#[derive(Debug)]
pub struct Random([Rng; 4]);

impl Random {
    pub fn new(entropy: [u8; 32]) -> Self {
        Self(core::array::from_fn(|at| Rng::new(u64::from_le_bytes(entropy.as_chunks().0[at]))))
    }

    /// Each generator has a 64-bit seed, so an id takes its bits from several.
    pub fn id(&mut self) -> NodeId {
        NodeId::from_random(core::array::from_fn(|at| (self.0[at % 4].next_u64() >> 56) as u8))
    }

    /// A number below `limit`, or 0.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.0[0].below(limit.max(1))
    }
}

/// Whose slot `DELSLOTS` has unbound on a node that has keys in it. `--cluster fix` does that before `ADDSLOTS` and `BUMPEPOCH`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unbound {
    Own,
    /// Another node still claims it.
    Disputed,
}

#[derive(Debug)]
pub struct Context {
    pub clock: Millis,
    pub settings: Settings,
    pub random: Random,
    pub run: RunId,
    pub view: View,
    pub saving: Saving,
    pub links: Links,
    pub blacklist: Blacklist,
    pub counters: Counters,
    pub actions: VecDeque<Action>,
    /// The earliest moment that some part waits for.
    pub deadline: Option<u64>,
    pub primary_link: PrimaryLink,
    pub data: Contents,
    pub is_down: bool,
    /// The replica that is taking over and the final offset, while a manual failover pauses this primary.
    pub paused: Option<(NodeId, u64)>,
    /// Whether this node has moved to another shard, and the driver has not been told yet.
    pub has_foreign_data: bool,
    pub group: Group,
    /// Whether this node has left a commit quorum, so that the driver needs to be told its role again.
    pub has_left_group: bool,
    /// Slots whose keys the driver has yet to be told to delete.
    pub slots_to_drop: Option<SlotSet>,
    /// The slots that a move has handed over with all their keys, since the driver was last told.
    pub moved_away: Option<SlotSet>,
    /// The epoch of the last election that this node has won since its start.
    pub elected_epoch: Option<u64>,
    pub epochs: Epochs,
    pub unyielded: Unyielded,
    /// Slots that `SETSLOT … NODE` has taken from this shard, and that their new owner has not claimed yet.
    pub handed_over: BTreeSet<u16>,
    /// Imported slots that this node has taken on their source's word. To the operator they are still open.
    pub taken: BTreeSet<u16>,
    /// Slots with keys that `DELSLOTS` has unbound, as `--cluster fix` does before it opens them to move those keys out.
    pub gathered: BTreeSet<u16>,
    /// When the kept keys of each closed slot are deleted.
    pub closing: BTreeMap<u16, u64>,
    /// The node that has taken this shard's last slot. This node follows it unless an open slot turns out to have keys.
    pub last_winner: Option<NodeId>,
    /// An election took so long that the others may have gone on without this node. It serves once no claim that is on its way can
    /// beat its own.
    pub late_victory: Option<Fence>,
    /// Whose slot with keys `DELSLOTS` has unbound, until that is saved.
    pub unbound: Option<Unbound>,
    /// Slots that this replica has seen its shard lose. The primary may have stopped before it had deleted their keys.
    pub departed: Option<SlotSet>,
    pub given_away: GivenAway,
    /// What the jobs of atomic slot migration have yet to tell the driver.
    pub move_actions: Vec<MoveAction>,
    /// Slots whose writers wait, because two claims to them may be abroad.
    pub held: SlotSet,
    /// Imported slots whose claim only this node's replicas are shown so far.
    pub withheld: SlotSet,
    /// The error for `SETSLOT` while a job of atomic slot migration is undecided.
    pub move_in_progress: Option<&'static str>,
}

impl Context {
    /// A server that has lost `nodes.conf` rejoins its commit quorum, but is a new node to the bus.
    pub fn has_met_nobody(&self) -> bool {
        self.view.peers().next().is_none() && self.blacklist.forgotten().next().is_none()
    }

    pub fn now(&self) -> u64 {
        self.clock.monotonic
    }

    pub fn node_timeout(&self) -> u64 {
        self.settings.node_timeout_ms.clamp(NODE_TIMEOUT_MIN_MS, PERIOD_MAX_MS)
    }

    pub fn ping_interval(&self) -> u64 {
        match self.settings.ping_interval_ms {
            0 => self.node_timeout() / 2,
            interval => interval.min(PERIOD_MAX_MS),
        }
    }

    pub fn manual_failover_timeout(&self) -> u64 {
        self.settings.manual_failover_timeout_ms.min(PERIOD_MAX_MS)
    }

    /// Arms the timer that wakes the core at this moment, unless the moment has come.
    pub fn wake_at(&mut self, moment: u64) {
        if moment > self.now() {
            self.deadline = Some(self.deadline.map_or(moment, |deadline| deadline.min(moment)));
        }
    }

    /// Returns whether the moment has come. If it has not, arms the timer like [`Context::wake_at`].
    #[must_use]
    pub fn poll_timer(&mut self, moment: u64) -> bool {
        self.wake_at(moment);
        moment <= self.now()
    }

    pub fn log(&mut self, level: LogLevel, text: String) {
        self.actions.push_back(Action::Log { level, text });
    }

    pub fn notice(&mut self, text: impl Into<String>) {
        self.log(LogLevel::Notice, text.into());
    }

    pub fn warn(&mut self, text: impl Into<String>) {
        self.log(LogLevel::Warning, text.into());
    }

    /// Whether this node is a primary whose commit quorum, if it has one, agrees.
    pub fn leads(&self) -> bool {
        self.view.myself().is_primary() && !self.group.is_passive()
    }

    /// See [`Settings::has_long_names`].
    pub fn long_name<'a>(&self, node: &'a Node) -> Option<&'a str> {
        let name = &node.endpoint.hostname;
        (self.settings.has_long_names && base::host::is_long(name)).then_some(name)
    }

    /// The host of a node's client port, which its certificate has to name.
    pub fn host_of(&self, id: NodeId) -> Option<String> {
        let node = self.view.get(id)?;
        let host = node.endpoint.host?;
        Some(self.long_name(node).map_or_else(|| format!("{host}"), String::from))
    }

    /// A node's name in the log.
    pub fn name(&self, id: NodeId) -> String {
        self.view.node(id).name()
    }

    /// Counts bad input, and logs a peer's first.
    pub fn refuse(&mut self, link: &Link, cause: impl Display) {
        self.counters.refused += 1;
        if self.links.should_report(link, self.clock.monotonic) {
            let ip = link.peer_ip;
            self.warn(format!(
                "Refused input on the cluster bus from {ip}: {cause}. More from this peer is only counted."
            ));
        }
    }

    /// The epoch and the slots that this primary may show to all.
    pub fn my_claim(&self) -> (u64, SlotSet) {
        let (epoch, slots) = self.saved_claim();
        let slots = difference(&slots, &self.withheld);
        (epoch, self.group.committed_slots().map(|committed| intersection(&slots, committed)).unwrap_or(slots))
    }

    /// The config epoch that this primary shows.
    pub fn my_saved_epoch(&self) -> u64 {
        self.saving.saved_state(self.view.me()).map_or(0, |saved| saved.config_epoch)
    }

    /// The epoch and the slots that this primary has both in memory and on the disk.
    fn saved_claim(&self) -> (u64, SlotSet) {
        if breaks(Mutant::ClaimsBeforeSave) {
            return (self.view.myself().epoch, self.view.myself().slots().clone());
        }
        let myself = self.view.myself();
        match self.saving.saved_state(myself.id) {
            Some(saved) => (saved.config_epoch.min(myself.epoch), intersection(&saved.slots, myself.slots())),
            None => (0, SlotSet::default()),
        }
    }

    /// Whether this node may show its id.
    pub fn has_saved_id(&self) -> bool {
        self.saving.saved_state(self.view.me()).is_some()
    }

    pub fn origin(&self) -> Origin {
        Origin { run: self.run, group: self.settings.group_name.digest(), refuses_copy: false, may_forget: false }
    }

    pub fn header(&self) -> Header {
        let myself = self.view.myself();
        let (config_epoch, slots) = match self.view.my_primary() {
            Some(primary) => (primary.epoch, primary.slots().clone()),
            None => self.my_claim(),
        };
        let endpoint = &myself.endpoint;
        let (port, other_port) = order_ports(self.settings.tls_cluster, (endpoint.tcp_port, endpoint.tls_port));
        Header {
            port,
            other_port,
            bus_port: endpoint.bus_port,
            current_epoch: self.saving.saved_state(myself.id).map_or(0, |saved| saved.current_epoch),
            config_epoch,
            offset: self.paused.map_or(myself.offset, |(_, offset)| offset),
            sender: myself.id,
            slots,
            primary: myself.primary(),
            host: self.settings.endpoint.host,
            flags: myself.flags(true).with(Flags::EXTENSIONS).with(Flags::LIGHT_PUBLISH).with(Flags::LIGHT_MODULE),
            is_down: self.is_down,
            is_paused: false,
            forces_vote: false,
            knows_extensions: true,
            origin: Some(self.origin()),
        }
    }

    /// The open outbound link to a node.
    pub fn link_to(&self, node: &Node) -> Option<LinkId> {
        node.contact.outbound.filter(|&id| self.links.get(id).is_some_and(|link| link.direction == Direction::Outbound))
    }

    /// The IP address for another connection to a node. For a node that announces a name, the bus must have found one.
    pub fn ip_of(&self, node: &Node) -> Option<IpAddr> {
        match node.endpoint.host? {
            Host::Ip(ip) => Some(ip),
            Host::Name(_) => Some(self.links.get(self.link_to(node)?)?.peer_ip),
        }
    }

    /// The open outbound links to the peers that `is_wanted` chooses.
    pub fn links_to(&self, is_wanted: impl Fn(&Node) -> bool) -> Vec<LinkId> {
        self.view.peers().filter(|node| is_wanted(node)).filter_map(|node| self.link_to(node)).collect()
    }

    /// Sends one packet on several links. Without a header it is a light one.
    pub fn send_with(&mut self, links: &[LinkId], header: Option<&Header>, body: &Body<'_>) {
        if links.is_empty() || !self.has_saved_id() {
            return;
        }
        let bytes: Arc<[u8]> = wire::encode(header, body).into();
        let class = if matches!(body, Body::Publish { .. }) { Class::PubSub } else { Class::Control };
        for &id in links {
            let Some(link) = self.links.get_mut(id) else { continue };
            // A peer that connects back knows this node, and so binds the link to it with the next full header.
            link.is_introduced = link.is_introduced
                || link.node.and_then(|id| self.view.get(id)).is_some_and(|node| node.contact.inbound.is_some());
            link.pings += u64::from(matches!(body, Body::Ping(_) | Body::Meet(_)));
            self.counters.sent[usize::from(body.kind())] += 1;
            self.counters.bytes_sent += bytes.len() as u64;
            self.actions.push_back(Action::Send { link: id, bytes: bytes.clone(), class });
        }
    }

    pub fn send(&mut self, links: &[LinkId], body: &Body<'_>) {
        self.send_from(self.origin(), links, body);
    }

    /// Only this node's replicas are shown a withheld claim, and only the one that is taking over is shown a pause.
    pub fn send_from(&mut self, origin: Origin, links: &[LinkId], body: &Body<'_>) {
        let header = Header { origin: Some(origin), ..self.header() };
        if self.withheld.is_empty() && self.paused.is_none() {
            return self.send_with(links, Some(&header), body);
        }
        let node_of = |id| self.view.get(self.links.get(id)?.node?);
        let (replicas, others): (Vec<LinkId>, Vec<_>) =
            links.iter().partition(|id| node_of(**id).is_some_and(|node| node.primary() == Some(self.view.me())));
        self.send_with(&others, Some(&header), body);
        for link in replicas {
            let is_paused =
                self.paused.is_some_and(|(id, _)| self.links.get(link).and_then(|link| link.node) == Some(id));
            self.send_with(&[link], Some(&Header { slots: self.saved_claim().1, is_paused, ..header.clone() }), body);
        }
    }

    pub fn broadcast(&mut self, body: &Body<'_>) {
        self.send(&self.links_to(|_| true), body);
    }

    pub fn close(&mut self, id: LinkId) {
        if self.forget_link(id).is_some() {
            self.actions.push_back(Action::Close(id));
        }
    }

    pub fn close_links_of(&mut self, id: NodeId) {
        let contact = &self.view.node(id).contact;
        for link in [contact.outbound, contact.inbound].into_iter().flatten() {
            self.close(link);
        }
    }

    /// Forgets a link that is closed. The first attempt to replace an outbound link that has worked follows at once.
    pub fn forget_link(&mut self, id: LinkId) -> Option<Link> {
        let link = self.links.remove(id)?;
        let longest_wait = (self.node_timeout() / 4).clamp(RECONNECT_MS, 1000);
        if let Some(node) = link.node {
            let contact = self.view.contact(node);
            if link.is_inbound() {
                contact.inbound = None;
            } else {
                contact.outbound = None;
                contact.connect_at =
                    link.created_at + (RECONNECT_MS << contact.failed_connects.min(4)).min(longest_wait);
                contact.failed_connects = contact.failed_connects.saturating_add(1);
            }
        }
        Some(link)
    }

    pub fn remove_node(&mut self, id: NodeId) {
        self.close_links_of(id);
        self.view.remove(id);
    }
}
