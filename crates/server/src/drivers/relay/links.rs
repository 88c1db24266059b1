//! The sockets, trunks and channels from this relay to primaries. `relay::Links` has the rules.

use super::QUIETLY;
use super::names::{Lookup, Names, Resolved};
use crate::dispatch::Context;
use crate::io::{Connections, Peer};
use crate::listening::reserve::Limits;
use crate::os::log::log;
use crate::os::worker::LoopHandle;
use net::{ConnId, Side};
use relay::{Destination, HostPort, LinkAction, LinkEvent, LinkId, Load, Network, Room, SessionId};
use std::io;
use tls::Priority;

struct ServerNetwork<'a, 'b>(&'a Context<'b>);

impl Network<ConnId> for ServerNetwork<'_, '_> {
    fn load_of(&self, trunk: ConnId) -> Load {
        let load = self.0.connections.net().trunk_load(trunk).expect("an open trunk is known to the sockets");
        Load {
            channels: load.channels,
            has_room: load.has_room,
            received_bytes: load.received_bytes,
            has_heartbeats: load.has_heartbeats,
        }
    }

    fn trunk_of(&self, conn: ConnId) -> Option<ConnId> {
        self.0.connections.net().trunk_of(conn)
    }

    fn room(&self) -> Room {
        let limits = Limits::of(self.0.engine.config(), self.0.membership.group().is_some());
        let open = self.0.connections.len();
        if open >= limits.all {
            Room::Full
        } else if open >= limits.shared {
            Room::Reserve
        } else {
            Room::Shared
        }
    }

    fn is_member(&self) -> bool {
        self.0.engine.config().relays_to_quorum(self.0.membership.group().is_some())
    }
}

/// The state machine of the links, with their connections.
pub struct Links {
    pub core: relay::Links<ConnId>,
    pub names: Names,
    /// The link of each connection, by the connection's index.
    owners: Vec<LinkId>,
}

impl Links {
    pub fn new(threads: LoopHandle<Resolved>) -> Self {
        Self { core: relay::Links::default(), names: Names::new(threads), owners: Vec::new() }
    }

    /// The link that this connection carries.
    #[inline]
    pub fn owner(&self, conn: ConnId) -> LinkId {
        self.owners[conn.index()]
    }

    fn set_owner(&mut self, conn: ConnId, link: LinkId) {
        self.owners.resize(self.owners.len().max(conn.index() + 1), link);
        self.owners[conn.index()] = link;
    }

    /// The connection of a session's link, if that is open.
    #[inline]
    pub fn conn(&self, id: SessionId) -> Option<ConnId> {
        self.core.conn(LinkId::Session(id))
    }

    /// Tells the primary that the client sends nothing more. Returns false if a send has to end first.
    pub fn shut_output(&mut self, connections: &mut Connections, id: SessionId) -> bool {
        let link = LinkId::Session(id);
        let Some(conn) = self.core.unshut_conn(link) else { return true };

        let is_shut = connections.shut_output(conn);
        if is_shut {
            self.core.note_shut(link);
        }
        is_shut
    }

    /// Passes an event on. [`Links::run`] has to follow.
    pub fn handle(&mut self, cx: &Context, event: LinkEvent<ConnId>) {
        self.core.handle(cx.engine.core.steady_ms(), event, &ServerNetwork(cx));
    }

    /// Tells the relay which trunks have brought bytes.
    #[inline]
    pub fn listen(&mut self, cx: &Context, relay: &mut relay::Relay) {
        let now_ms = cx.engine.core.steady_ms();
        let network = ServerNetwork(cx);

        self.core.listen(now_ms, &network);
        relay.listen(now_ms, |id| self.core.carrier(id, &network));
    }

    /// Carries out all actions.
    pub fn run(&mut self, cx: &mut Context, relay: &mut relay::Relay) {
        while let Some(action) = self.core.poll() {
            match action {
                LinkAction::Find(link, target) => self.find(cx, link, target),
                LinkAction::Avoid(address) => self.names.failed(address),
                LinkAction::Dial(link, to) => self.dial_link(cx, link, &to),
                // Its handshake does not wait behind those of clients, since many clients wait for it.
                LinkAction::DialTrunk(link, to) => match dial(cx, &to, Peer::Trunk, Priority::Group) {
                    Ok(trunk) => self.handle(cx, LinkEvent::TrunkDialed(link, to, trunk, relay.settings())),
                    Err(error) => self.handle(cx, LinkEvent::DialFailed(link, to.address, error.to_string())),
                },
                LinkAction::OpenChannel(link, address, trunk) => {
                    let conn = cx.connections.open_channel(trunk).expect("the trunk has room");
                    // The primary must know of a proxy's heartbeats before that proxy can freeze with a session.
                    if relay.settings().is_proxy {
                        cx.connections.net_mut().send_heartbeat(trunk);
                    }
                    self.set_owner(conn, link);
                    self.handle(cx, LinkEvent::ChannelOpened(link, address, conn));
                }
                LinkAction::Read(conn) => begin_reading(cx, conn),
                LinkAction::Send(trunk, requests) => _ = cx.connections.send(trunk, requests, QUIETLY),
                LinkAction::BeginTrunk(trunk) => cx.connections.begin_trunk(trunk, Side::Opening, Vec::new()),
                LinkAction::Reset(conn) => cx.connections.reset_if_unread(conn),
                LinkAction::ResetTrunk(trunk) => {
                    cx.connections.net_mut().reset_on_close(trunk);
                    cx.discard(trunk);
                }
                LinkAction::EndContact => {
                    log!(
                        Warning,
                        "{}: a trunk is silent although the primary answers. A firewall may have dropped it",
                        super::name_in_log(cx)
                    );
                    relay.end_contact(cx.engine.core.steady_ms());
                }
                LinkAction::Close(conn) => cx.discard(conn),
                LinkAction::Fail(link, failure) => relay.handle_link(cx.engine.core.steady_ms(), link, failure.event()),
            }
        }
    }

    fn find(&mut self, cx: &Context, link: LinkId, target: HostPort) {
        let is_encrypted = cx.engine.config().tls_replication;
        let now_ms = cx.engine.core.steady_ms();
        let is_heard = self.core.hears(now_ms, &target);

        let event = match self.names.find(now_ms, &target, ServerNetwork(cx).is_member(), is_heard) {
            Lookup::Found(address) => LinkEvent::Found(link, Destination { target, address, is_encrypted }),
            Lookup::Failed(why) => LinkEvent::NotFound(link, why),
            Lookup::Pending => LinkEvent::Resolving(link, target),
        };
        self.handle(cx, event);
    }

    fn dial_link(&mut self, cx: &mut Context, link: LinkId, to: &Destination) {
        let priority = match link {
            LinkId::Session(_) => Priority::Crowd,
            LinkId::Questions | LinkId::Contact | LinkId::Watch(_) => Priority::Group,
        };

        match dial(cx, to, Peer::Relay, priority) {
            Ok(conn) => {
                self.set_owner(conn, link);
                self.handle(cx, LinkEvent::Dialed(link, to.address, conn));
            }
            Err(error) => self.handle(cx, LinkEvent::DialFailed(link, to.address, error.to_string())),
        }
    }
}

/// Begins to connect.
fn dial(cx: &mut Context, to: &Destination, peer: Peer, priority: Priority) -> io::Result<ConnId> {
    let config = cx.engine.config();
    let connector = cx.encryption.connector(config).map(|all| all.for_host(&to.target.0).with_priority(priority));
    cx.connections.connect(peer, to.address, config.bind_source_addr.0, connector.as_ref())
}

/// Reads a connection to a primary that has just been made, and sets the options of its socket.
fn begin_reading(cx: &mut Context, conn: ConnId) {
    let keepalive = cx.engine.config().tcp_keepalive.get();
    let set = cx.connections.connected(conn).and_then(|()| match cx.connections.net().fd(conn) {
        Some(fd) if keepalive > 0 => net::set_keepalive(fd, keepalive as u64),
        Some(_) | None => Ok(()),
    });
    if let Err(error) = set {
        log!(Verbose, "Can't set options of a relay's socket: {error}");
    }
}
