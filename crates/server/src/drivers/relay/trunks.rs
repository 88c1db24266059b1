//! The sockets of trunks: those that this relay opens, and the acceptance of other relays'. `relay::Trunks` has the rules.

use super::QUIETLY;
use crate::dispatch::Context;
use crate::io::{Connections, Peer};
use crate::os::log::log;
use net::{ConnId, DataSlot, Side};
use relay::{HostPort, Load, Settings, TrunkAnswer, Way};
use std::io;
use std::net::SocketAddr;
use tls::Priority;

/// Where and how a connection to a primary is made. Only links that agree in all of it share a trunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    pub target: HostPort,
    pub address: SocketAddr,
    pub is_encrypted: bool,
}

impl Destination {
    /// Begins to connect.
    pub fn dial(&self, cx: &mut Context, peer: Peer, priority: Priority) -> io::Result<ConnId> {
        let config = cx.engine.config();
        let connector = cx.encryption.connector(config).map(|all| all.for_host(&self.target.0).with_priority(priority));
        cx.connections.connect(peer, self.address, config.bind_source_addr.0, connector.as_ref())
    }
}

fn load_of(connections: &Connections, trunk: ConnId) -> Load {
    let load = connections.net().trunk_load(trunk).expect("an open trunk is known to the sockets");
    Load { channels: load.channels, has_room: load.has_room, received_bytes: load.received_bytes }
}

/// The trunks that this relay has opened.
#[derive(Default)]
pub struct Trunks {
    core: relay::Trunks<Destination, ConnId>,
}

impl Trunks {
    pub fn choose(&mut self, cx: &Context, destination: &Destination) -> Way<ConnId> {
        self.core.choose(cx.engine.steady_ms(), destination, |trunk| load_of(cx.connections, trunk))
    }

    /// Begins to open a trunk. Its handshake does not wait behind those of clients, since many clients wait for it.
    pub fn open(&mut self, cx: &mut Context, destination: &Destination, settings: &Settings) -> io::Result<()> {
        let trunk = destination.dial(cx, Peer::Trunk, Priority::Group)?;
        self.core.add(cx.engine.steady_ms(), destination.clone(), trunk, settings);
        Ok(())
    }

    /// Where a trunk leads. `None` for the trunk of another relay.
    pub fn destination(&self, trunk: ConnId) -> Option<&Destination> {
        self.core.destination(trunk)
    }

    /// The address of a trunk that has not reached its server.
    pub fn unreached_address(&self, trunk: ConnId) -> Option<SocketAddr> {
        self.destination(trunk).filter(|_| self.core.is_connecting(trunk)).map(|destination| destination.address)
    }

    pub fn connected(&mut self, cx: &mut Context, trunk: ConnId) {
        cx.connections.send(trunk, self.core.take_requests(trunk), QUIETLY);
    }

    /// Reads the answer of a trunk's server. The trunk then carries channels, or is closed.
    pub fn received(&mut self, cx: &mut Context, trunk: ConnId, slot: DataSlot) -> Option<TrunkAnswer> {
        let answer = self.core.receive(cx.engine.steady_ms(), trunk, cx.connections.net().data(slot))?;
        if answer == TrunkAnswer::Accepted {
            cx.connections.begin_trunk(trunk, Side::Opening, Vec::new());
        } else {
            self.close(cx, trunk);
        }
        Some(answer)
    }

    /// See [`relay::Trunks::stop_waiting`].
    pub fn stop_waiting(&mut self, trunk: ConnId) -> bool {
        self.core.stop_waiting(trunk)
    }

    /// Closes any trunk. Its channels break.
    pub fn close(&mut self, cx: &mut Context, trunk: ConnId) {
        self.core.remove(trunk);
        cx.discard(trunk);
    }

    /// See [`relay::Trunks::suspect`].
    pub fn suspect(&mut self, cx: &Context) {
        self.core.suspect(cx.engine.steady_ms(), |trunk| load_of(cx.connections, trunk));
    }

    pub fn close_unused(&mut self, cx: &mut Context) {
        for trunk in self.core.unused(cx.engine.steady_ms(), |trunk| load_of(cx.connections, trunk)) {
            self.close(cx, trunk);
        }
    }
}

/// Makes a trunk of the client with this ID, which has been promised one. Returns false if that has to wait for a later round.
///
/// A trunk is no client. It has no user and no permissions, so whatever closes the replication user's connections leaves the sessions alone.
pub fn accept(cx: &mut Context, client_id: u64) -> bool {
    let Some(key) = cx.engine.clients().key_of(client_id) else { return true };
    let Some(conn) = cx.conn_of(key).and_then(|id| Some((id, cx.connections.get(id)?))) else { return true };
    let (id, is_plain) = (conn.0, conn.1.peer == Peer::Client && !conn.0.is_channel() && conn.1.input_len() == 0);
    if !is_plain || cx.wait(id).is_some() || cx.engine.clients()[key].is_relay_link() {
        log!(Verbose, "Closing a client that has asked for a trunk, and cannot carry one: {}", cx.client_text(id));
        cx.close(id);
        return true;
    }
    if cx.membership.sendable(key.0).is_some() {
        return false;
    }
    let replies = cx.engine.clients_mut()[key].out.take_flat();
    cx.connections.detach_client(id, Peer::Trunk);
    cx.forget(key);
    cx.connections.begin_trunk(id, Side::Accepting, replies);
    true
}
