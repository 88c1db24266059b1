//! The links from a relay to primaries: one for each session, and a few without a client.
//!
//! ```text
//!   Closed ─► Waiting ─┬─► AwaitingTrunk ─► Open, as a channel
//!                      └─► Connecting ────► Open, as a socket
//! ```
//! A session's link is a channel of a trunk if the primary takes trunks, and otherwise a socket. The others are
//! always sockets, so that they wait behind no client's bytes. A link skips the waits that it does not need.

pub mod api;
pub mod greeting;
pub mod handshake;
pub mod pacing;
pub mod route;
#[cfg(test)]
mod tests;
pub mod trunks;

use crate::api::{LinkId, SessionId};
use crate::links::api::{Carrier, Destination, Failure, LinkAction, LinkEvent, Network, Room, Woken};
use crate::links::pacing::Pacing;
use crate::links::trunks::opening::TrunkAnswer;
use crate::links::trunks::watch::Remains;
use crate::links::trunks::{Trunks, Way};
use crate::mutants::{Mutant, breaks};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use base::HostPort;
use core::net::SocketAddr;

#[derive(Debug)]
enum Link<C> {
    Closed,
    /// It waits for the address, or for its turn in [`Pacing`].
    Waiting(HostPort),
    /// It waits until this trunk is open.
    AwaitingTrunk(C, HostPort),
    Connecting(C, SocketAddr),
    Open {
        conn: C,
        address: SocketAddr,
        is_shut: bool,
    },
}

/// What has ended a link's wait.
#[derive(Debug)]
enum Wake<C> {
    Ready,
    TrunkFailed(C, Failure),
}

/// The state machine that opens and closes a relay's links and trunks. `C` names a connection.
///
/// News of one link can make the relay give up others. So the driver fetches such news one at a time, by the methods
/// `next_…`, which skip the links that have moved on.
#[derive(Debug)]
pub struct Links<C> {
    of_sessions: Vec<Link<C>>,
    questions: Link<C>,
    contact: Link<C>,
    watches: Vec<Link<C>>,
    pacing: Pacing,
    trunks: Trunks<Destination, C>,
    /// See [`LinkEvent::Replication`].
    replication: Option<u64>,
    /// The channels that are open, and whose sessions have not been told.
    opened: VecDeque<(LinkId, C)>,
    woken: VecDeque<(LinkId, Wake<C>)>,
    actions: VecDeque<LinkAction<C>>,
}

impl<C> Default for Links<C> {
    fn default() -> Self {
        Self {
            of_sessions: Vec::new(),
            questions: Link::Closed,
            contact: Link::Closed,
            watches: Vec::new(),
            pacing: Pacing::default(),
            trunks: Trunks::default(),
            replication: None,
            opened: VecDeque::new(),
            woken: VecDeque::new(),
            actions: VecDeque::new(),
        }
    }
}

impl<C: Copy + PartialEq> Links<C> {
    /// The next action. The driver takes all actions after each event.
    pub fn poll(&mut self) -> Option<LinkAction<C>> {
        self.actions.pop_front()
    }

    /// The connection of a link that is open.
    #[inline]
    pub fn conn(&self, link: LinkId) -> Option<C> {
        if let Link::Open { conn, .. } = self.get(link) { Some(*conn) } else { None }
    }

    /// How many connections a proxy has opened for all its sessions together: its trunks, and those to the machines.
    pub fn connections_of_proxy(&self) -> usize {
        let has_socket = |link: &&Link<C>| matches!(link, Link::Connecting(..) | Link::Open { .. });
        self.trunks.count() + self.watches.iter().filter(has_socket).count()
    }

    /// Whether a link waits for [`LinkEvent::Connected`].
    pub fn is_connecting(&self, link: LinkId) -> bool {
        matches!(self.get(link), Link::Connecting(..))
    }

    /// The connection of a link that is open, unless its sending side is shut down.
    pub fn unshut_conn(&self, link: LinkId) -> Option<C> {
        if let Link::Open { conn, is_shut: false, .. } = self.get(link) { Some(*conn) } else { None }
    }

    /// The driver has shut down the sending side of a link.
    pub fn note_shut(&mut self, link: LinkId) {
        if let Link::Open { is_shut, .. } = self.get_mut(link) {
            *is_shut = true;
        }
    }

    /// Notes which trunks have brought bytes. The driver calls this in each round, after it has read the input.
    #[inline]
    pub fn listen(&mut self, now_ms: i64, network: &impl Network<C>) {
        self.trunks.listen(now_ms, |trunk| network.load_of(trunk));
    }

    /// See [`Carrier`].
    pub fn carrier(&self, id: SessionId, network: &impl Network<C>) -> Carrier {
        if matches!(self.get(LinkId::Session(id)), Link::AwaitingTrunk(..)) {
            return Carrier::OpeningTrunk;
        }

        let heard_ms = self.trunk_of(id, network).and_then(|trunk| self.trunks.heard_ms(trunk));
        heard_ms.map_or(Carrier::Socket, Carrier::Trunk)
    }

    /// Whether a trunk to this server has just brought bytes, so that the server still has that address.
    pub fn hears(&self, now_ms: i64, target: &HostPort) -> bool {
        self.trunks.hears(now_ms, |to| to.target == *target)
    }

    fn trunk_of(&self, id: SessionId, network: &impl Network<C>) -> Option<C> {
        network.trunk_of(self.conn(LinkId::Session(id))?)
    }

    /// A link that has opened without a wait, as a channel does. The driver asks when the relay has no action left.
    #[inline]
    pub fn next_opened(&mut self) -> Option<LinkId> {
        loop {
            let (link, conn) = self.opened.pop_front()?;
            if self.conn(link) == Some(conn) {
                return Some(link);
            }
        }
    }

    /// A link whose wait has ended. The driver asks after a lookup, and after the bytes or the loss of a trunk.
    pub fn next_woken(&mut self) -> Option<Woken> {
        loop {
            match self.woken.pop_front()? {
                (link, Wake::Ready) => {
                    if let Some(target) = self.awaited_target(link) {
                        return Some(Woken::Retry(link, target.clone()));
                    }
                }
                (link, Wake::TrunkFailed(trunk, failure)) => {
                    if self.awaits(link, trunk) {
                        *self.get_mut(link) = Link::Closed;
                        return Some(Woken::Failed(link, failure));
                    }
                }
            }
        }
    }

    /// A link whose turn for another [`LinkEvent::Connect`] has come. The driver asks at the end of each round.
    pub fn next_turn(&mut self) -> Option<(LinkId, HostPort)> {
        loop {
            let id = self.pacing.next_turn(|id| matches!(self.of_sessions[id], Link::Connecting(..)))?;
            let link = LinkId::Session(id);
            if let Some(target) = self.awaited_target(link) {
                return Some((link, target.clone()));
            }
        }
    }

    /// Handles an event.
    pub fn handle(&mut self, now_ms: i64, event: LinkEvent<C>, network: &impl Network<C>) {
        match event {
            LinkEvent::Connect(link, target) => self.connect(link, target),
            LinkEvent::Avoid(id) => {
                if let Link::Open { address, .. } = *self.get(LinkId::Session(id)) {
                    self.actions.push_back(LinkAction::Avoid(address));
                }
            }
            LinkEvent::Abort(id) => self.abort(id, network),
            LinkEvent::Bypass(id) => {
                if let Some(trunk) = self.trunk_of(id, network) {
                    self.trunks.bypass(now_ms, trunk, |trunk| network.load_of(trunk));
                }
            }
            LinkEvent::Disconnect(link) => self.disconnect(link),

            LinkEvent::Found(link, to) => self.reach(now_ms, link, to, network),
            LinkEvent::NotFound(link, why) => self.actions.push_back(LinkAction::Fail(link, Failure::Broken(why))),
            LinkEvent::Resolving(link, target) => *self.get_mut(link) = Link::Waiting(target),
            LinkEvent::Resolved(target) => self.wake(|state| matches!(state, Link::Waiting(name) if *name == target)),

            LinkEvent::Dialed(link, address, conn) => *self.get_mut(link) = Link::Connecting(conn, address),
            LinkEvent::TrunkDialed(link, to, trunk, settings) => {
                self.trunks.add(now_ms, to.clone(), trunk, settings);
                self.reach(now_ms, link, to, network);
            }
            LinkEvent::DialFailed(link, address, why) => {
                self.actions.extend([LinkAction::Avoid(address), LinkAction::Fail(link, Failure::Broken(why))]);
            }
            LinkEvent::ChannelOpened(link, address, conn) => {
                *self.get_mut(link) = Link::Open { conn, address, is_shut: false };
                self.opened.push_back((link, conn));
            }
            LinkEvent::Connected(link) => {
                if let Link::Connecting(conn, address) = *self.get(link) {
                    *self.get_mut(link) = Link::Open { conn, address, is_shut: false };
                    self.actions.push_back(LinkAction::Read(conn));
                }
                if matches!(link, LinkId::Contact | LinkId::Watch(_)) {
                    self.trunks.restart_watches(|trunk| network.load_of(trunk));
                }
            }

            LinkEvent::TrunkConnected(trunk) => {
                let requests = self.trunks.take_requests(trunk);
                self.actions.extend([LinkAction::Read(trunk), LinkAction::Send(trunk, requests)]);
            }
            LinkEvent::TrunkReceived(trunk, bytes) => self.read_trunk(now_ms, trunk, bytes),
            LinkEvent::TrunkLost(trunk, why) => {
                self.give_up_trunk(trunk);
                self.fail_waiters(trunk, &Failure::Broken(why));
            }
            LinkEvent::Replication(attempt) => {
                if self.replication.is_some() && self.replication != attempt {
                    self.trunks.suspect(now_ms, |trunk| network.load_of(trunk));
                }
                self.replication = attempt;
            }
            LinkEvent::ContactHeard(primary) => self.reset_dead_trunks(now_ms, primary, network),
            LinkEvent::Second => {
                self.trunks.expect_heartbeats(now_ms, |trunk| network.load_of(trunk));
                for trunk in self.trunks.unused(now_ms, |trunk| network.load_of(trunk)) {
                    self.close_trunk(trunk);
                }
            }
        }
    }

    // Links.

    #[inline]
    fn get(&self, link: LinkId) -> &Link<C> {
        match link {
            LinkId::Session(id) => self.of_sessions.get(id).unwrap_or(&Link::Closed),
            LinkId::Questions => &self.questions,
            LinkId::Contact => &self.contact,
            LinkId::Watch(index) => self.watches.get(index).unwrap_or(&Link::Closed),
        }
    }

    fn get_mut(&mut self, link: LinkId) -> &mut Link<C> {
        match link {
            LinkId::Session(id) => {
                self.of_sessions.resize_with(self.of_sessions.len().max(id + 1), || Link::Closed);
                &mut self.of_sessions[id]
            }
            LinkId::Questions => &mut self.questions,
            LinkId::Contact => &mut self.contact,
            LinkId::Watch(index) => {
                self.watches.resize_with(self.watches.len().max(index + 1), || Link::Closed);
                &mut self.watches[index]
            }
        }
    }

    fn ids(&self) -> impl Iterator<Item = LinkId> + use<C> {
        let sessions = (0..self.of_sessions.len()).map(LinkId::Session);
        sessions.chain([LinkId::Questions, LinkId::Contact]).chain((0..self.watches.len()).map(LinkId::Watch))
    }

    fn awaited_target(&self, link: LinkId) -> Option<&HostPort> {
        if let Link::Waiting(target) | Link::AwaitingTrunk(_, target) = self.get(link) { Some(target) } else { None }
    }

    fn wake(&mut self, is_ready: impl Fn(&Link<C>) -> bool) {
        for link in self.ids() {
            if is_ready(self.get(link)) {
                self.woken.push_back((link, Wake::Ready));
            }
        }
    }

    fn connect(&mut self, link: LinkId, target: HostPort) {
        let former = core::mem::replace(self.get_mut(link), Link::Closed);
        if let Link::AwaitingTrunk(trunk, _) = former {
            let was_last = self.trunks.stop_waiting(trunk);
            if was_last {
                self.close_trunk(trunk);
            }
        }

        self.actions.push_back(LinkAction::Find(link, target));
    }

    /// Chooses how a link gets to its server.
    fn reach(&mut self, now_ms: i64, link: LinkId, to: Destination, network: &impl Network<C>) {
        let way = match link {
            LinkId::Session(_) => self.trunks.choose(now_ms, &to, |trunk| network.load_of(trunk)),
            LinkId::Questions | LinkId::Contact | LinkId::Watch(_) => Way::Socket,
        };

        match way {
            Way::Channel(trunk) => self.actions.push_back(LinkAction::OpenChannel(link, to.address, trunk)),
            Way::Await(trunk) => *self.get_mut(link) = Link::AwaitingTrunk(trunk, to.target),
            Way::NewTrunk | Way::Socket if network.room() == Room::Full => {
                self.actions.push_back(LinkAction::Fail(link, Failure::NoRoom));
            }
            Way::NewTrunk => self.actions.push_back(LinkAction::DialTrunk(link, to)),
            Way::Socket => self.dial(link, to, network),
        }
    }

    fn dial(&mut self, link: LinkId, to: Destination, network: &impl Network<C>) {
        if let LinkId::Session(id) = link {
            if network.room() == Room::Reserve {
                return self.actions.push_back(LinkAction::Fail(link, Failure::NoRoom));
            }

            let has_turn = !network.is_member() || self.pacing.admit(id);
            if !has_turn {
                *self.get_mut(link) = Link::Waiting(to.target);
                return;
            }
        }

        self.actions.push_back(LinkAction::Dial(link, to));
    }

    /// Bytes that a trunk has taken cannot be withdrawn one by one, so the whole trunk is reset.
    fn abort(&mut self, id: SessionId, network: &impl Network<C>) {
        let Some(conn) = self.conn(LinkId::Session(id)) else { return };
        match network.trunk_of(conn) {
            Some(trunk) => {
                self.trunks.remove(trunk);
                self.actions.push_back(LinkAction::ResetTrunk(trunk));
            }
            None => self.actions.push_back(LinkAction::Reset(conn)),
        }
    }

    fn disconnect(&mut self, link: LinkId) {
        match core::mem::replace(self.get_mut(link), Link::Closed) {
            Link::Connecting(conn, address) => {
                self.actions.extend([LinkAction::Avoid(address), LinkAction::Close(conn)])
            }
            Link::Open { conn, .. } => self.actions.push_back(LinkAction::Close(conn)),
            Link::AwaitingTrunk(trunk, _) => {
                let was_last = self.trunks.stop_waiting(trunk);
                if was_last {
                    self.give_up_trunk(trunk);
                }
            }
            Link::Closed | Link::Waiting(_) => {}
        }
    }

    // Trunks.

    fn awaits(&self, link: LinkId, trunk: C) -> bool {
        matches!(self.get(link), Link::AwaitingTrunk(other, _) if *other == trunk)
    }

    fn read_trunk(&mut self, now_ms: i64, trunk: C, bytes: &[u8]) {
        let Some(target) = self.trunks.destination(trunk).map(|to| to.target.clone()) else { return };
        let Some(answer) = self.trunks.receive(now_ms, trunk, bytes) else { return };

        if answer == TrunkAnswer::Accepted {
            self.actions.push_back(LinkAction::BeginTrunk(trunk));
        } else {
            self.close_trunk(trunk);
        }

        match answer {
            // The links of an earlier attempt need not wait for that one any more.
            TrunkAnswer::Accepted | TrunkAnswer::Unsupported => {
                self.wake(|state| matches!(state, Link::AwaitingTrunk(_, other) if *other == target));
            }
            TrunkAnswer::Full => self.fail_waiters(trunk, &Failure::NoRoom),
            TrunkAnswer::Refused(why) => self.fail_waiters(trunk, &Failure::Broken(why)),
        }
    }

    fn reset_dead_trunks(&mut self, now_ms: i64, primary: &HostPort, network: &impl Network<C>) {
        let dead = self.trunks.find_dead(now_ms, |to| to.target == *primary, |trunk| network.load_of(trunk));
        for (trunk, _) in &dead {
            self.trunks.remove(*trunk);
            self.actions.push_back(LinkAction::ResetTrunk(*trunk));
        }

        // The reset will not reach the primary, so only the next term can tell it to close the links.
        if dead.iter().any(|(_, remains)| *remains == Remains::Links) && !breaks(Mutant::DeadTrunkKeepsContact) {
            self.actions.push_back(LinkAction::EndContact);
        }
    }

    fn fail_waiters(&mut self, trunk: C, failure: &Failure) {
        for link in self.ids() {
            if self.awaits(link, trunk) {
                self.woken.push_back((link, Wake::TrunkFailed(trunk, failure.clone())));
            }
        }
    }

    /// Closes a trunk. If it has not reached its server, the next one tries another address.
    fn give_up_trunk(&mut self, trunk: C) {
        if let Some(to) = self.trunks.destination(trunk)
            && self.trunks.is_connecting(trunk)
        {
            self.actions.push_back(LinkAction::Avoid(to.address));
        }
        self.close_trunk(trunk);
    }

    fn close_trunk(&mut self, trunk: C) {
        self.trunks.remove(trunk);
        self.actions.push_back(LinkAction::Close(trunk));
    }
}
