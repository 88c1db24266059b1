//! A new connection becomes a client, unless a limit or protected mode refuses it.

use super::context::Context;
use crate::io::Connections;
use crate::listening::reserve::{Limits, Reserve};
use crate::listening::sockets::{Listening, Sockets};
use crate::os::log::log;
use base::host::is_local_client;
use base::private::Private;
use base::text::as_word;
use engine::clients::{ClientFlags, ClientKey};
use engine::engine::Engine;
use net::ConnId;
use options::Config;
use options::values::TlsAuthClientsUser;
use std::os::fd::AsRawFd;
use tls::Priority;

const FULL: &[u8] = b"-ERR max number of clients reached\r\n";
const PROTECTED_MODE: &[u8] = b"-DENIED Redis is running in protected mode because protected mode is enabled and no password is set for the default user. In this mode connections are only accepted from the loopback interface. If you want to connect from external computers to Redis you may adopt one of the following solutions: 1) Just disable protected mode sending the command 'CONFIG SET protected-mode no' from the loopback interface by connecting to Redis from the same host the server is running, however MAKE SURE Redis is not publicly accessible from internet if you do so. Use CONFIG REWRITE to make this change permanent. 2) Alternatively you can just disable the protected mode by editing the Redis configuration file, and setting the protected mode option to 'no', and then restarting the server. 3) If you started the server manually just for testing, restart it with the '--protected-mode no' option. 4) Set up an authentication password for the default user. NOTE: You only need to do one of the above things in order for the server to start accepting connections from the outside.\r\n";

/// Whether the server refuses an application's next connection.
pub fn is_full(cx: &mut Context) -> bool {
    Limits::of(cx.engine.config(), cx.membership.group().is_some()).refuse_clients_at(cx.connections.len())
}

/// A connection has come in. `own_links` of the open connections take no client's place.
pub fn accepted(cx: &mut Context, (sockets, own_links): (&mut Sockets, usize), id: ConnId, socket: Listening) {
    let Context { engine, connections, membership, .. } = cx;
    let is_unix = socket == Listening::Unix;
    let socket = if engine.config().kind().runs_requests() { socket } else { Listening::Primary { is_secure: false } };
    engine.stats_mut().connections += 1;
    let (mut addr, laddr) = connections.addresses(id);
    if is_unix {
        addr = format!("{}:0", as_word(engine.config().unixsocket.get()));
    }
    let limits = Limits::of(engine.config(), membership.group().is_some()).besides(own_links);
    let is_in_reserve = limits.refuse_clients_at(connections.len());
    sockets.is_full = is_in_reserve;
    let reserve = &mut sockets.reserve;
    let is_refused = match socket {
        Listening::Primary { .. } => is_in_reserve,
        Listening::Tcp | Listening::Tls | Listening::Unix | Listening::Bus => {
            connections.len() >= limits.all && !make_room(engine, connections, reserve)
        }
    };
    if is_refused {
        engine.stats_mut().refused_connections += 1;
        return connections.refuse(id, FULL);
    }
    let is_ordinary_port = matches!(socket, Listening::Tcp | Listening::Tls);
    let is_protected = !is_unix && is_protected_from(engine, &addr);
    if is_protected && !(is_ordinary_port && lets_remote_clients_log_in(engine.config())) {
        engine.stats_mut().refused_connections += 1;
        return connections.refuse(id, PROTECTED_MODE);
    }
    let fd = connections.net().fd(id);
    if let Some(fd) = fd.filter(|_| !is_unix) {
        let keepalive = engine.config().tcp_keepalive.get();
        let set = net::set_nodelay(fd, true)
            .and_then(|()| if keepalive > 0 { net::set_keepalive(fd, keepalive as u64) } else { Ok(()) });
        if let Err(error) = set {
            log!(Verbose, "Can't set options of a client's socket: {error}");
        }
    }
    log!(Verbose, "Accepted {addr}");
    let key = add_client(engine, connections, id, (addr, laddr), is_protected);
    engine.clients_mut()[key].flags.set(ClientFlags::UNIX, is_unix);
    if is_in_reserve {
        reserve.add(engine, key);
    }
    match socket {
        Listening::Primary { is_secure } => {
            engine.clients_mut()[key].flags.set(ClientFlags::SESSION, true);
            if is_secure {
                connections.net_mut().set_priority(id, Priority::Crowd);
            } else {
                engine.clients_mut().begin_session(key, membership.serving_history(), None);
                connections.net_mut().delegate(id);
            }
        }
        Listening::Tcp | Listening::Unix => connections.net_mut().delegate(id),
        Listening::Tls | Listening::Bus => {}
    }
}

/// Channels show ports below those that Linux gives to outgoing connections.
const CHANNEL_PORTS: u32 = 32_767;

/// A relay has opened a channel. It becomes a client as a socket from that relay would, but never enters the reserve.
pub fn opened(cx: &mut Context, trunk: ConnId, id: ConnId) {
    let is_full = is_full(cx);
    let Context { engine, connections, .. } = cx;
    engine.stats_mut().connections += 1;
    let (addr, laddr) = connections.addresses(id);
    let is_protected = is_protected_from(engine, &addr);
    if is_full || is_protected && !lets_remote_clients_log_in(engine.config()) {
        engine.stats_mut().refused_connections += 1;
        return connections.refuse(id, if is_full { FULL } else { PROTECTED_MODE });
    }
    let key = add_client(engine, connections, id, (addr, laddr), is_protected);
    let client = &mut engine.clients_mut()[key];
    client.flags.set(ClientFlags::TLS, connections.net_mut().is_encrypted(trunk));

    // A proxy's session keeps this address. With the trunk's port, `CLIENT KILL ADDR` would close all sessions of a proxy.
    if let Some((host, _)) = client.addr.rsplit_once(':') {
        client.addr = format!("{host}:{}", 1 + key.0 % CHANNEL_PORTS);
    }
}

fn add_client(
    engine: &mut Engine,
    connections: &mut Connections,
    id: ConnId,
    ends: (String, String),
    must_log_in: bool,
) -> ClientKey {
    let key = engine.core.add_client(ends.0, ends.1, connections.socket(id).map_or(-1, |fd| fd.as_raw_fd()));
    engine.clients_mut()[key].takes_shared = true;
    engine.clients_mut()[key].flags.set(ClientFlags::MUST_LOG_IN, must_log_in);
    engine.core.become_default_user(key);
    connections.add_client(id, key.0);
    key
}

/// Closes a connection of the reserve that has not logged in. Returns whether there was one.
fn make_room(engine: &mut Engine, connections: &Connections, reserve: &mut Reserve) -> bool {
    let Some(key) = reserve.take_stranger(engine, connections) else { return false };
    log!(Verbose, "Closing {} before its login, since maxclients is reached", engine.clients()[key].addr);
    engine.stats_mut().refused_connections += 1;
    engine.core.close(key);
    true
}

/// The current client's IP address.
pub fn seen_ip(e: &Engine) -> String {
    e.clients()[e.core.current()].ip().to_owned()
}

/// Whether protected mode refuses a client at this address.
pub fn is_protected_from(engine: &Engine, addr: &str) -> bool {
    engine.config().protected_mode && engine.acl().users.default_user().is_open() && !is_local_client(addr)
}

/// Whether protected mode lets a remote client connect and log in as another user than `default`, instead of refusing it.
///
/// Where users are shared, one command can open the default user on all servers, whatever their `protected-mode` is. The servers must
/// still reach each other then, and the operator must be able to undo it. That is possible if they have users of their own.
fn lets_remote_clients_log_in(config: &Config) -> bool {
    config.replicate_acl && !matches!(config.primaryuser.get(), "" | "default")
}

/// An encrypted connection is ready. Its certificate may name the user.
pub fn secured(cx: &mut Context, id: ConnId) {
    let Some(key) = cx.key(id) else { return };
    let Some(client) = cx.engine.clients_mut().get_mut(key) else { return };
    client.flags.set(ClientFlags::TLS, true);
    let is_session = client.flags.any(ClientFlags::SESSION);
    let user = become_certified_user(cx, id, key);
    if is_session {
        cx.engine.clients_mut().begin_session(key, cx.membership.serving_history(), user.as_deref());
    }
    cx.connections.net_mut().delegate(id);
}

fn become_certified_user(cx: &mut Context, id: ConnId, key: ClientKey) -> Option<String> {
    let names: Option<Vec<String>> = match cx.engine.config().tls_auth_clients_user {
        TlsAuthClientsUser::Off => None,
        TlsAuthClientsUser::Cn => cx.connections.net_mut().peer(id).map(|peer| peer.common_name.into_iter().collect()),
        TlsAuthClientsUser::Uri => cx.connections.net_mut().peer(id).map(|peer| peer.uris),
    };
    let user = names?.into_iter().find(|name| cx.engine.core.become_named_user(key, name.as_bytes()));
    match &user {
        Some(name) => log!(Verbose, "TLS: {} is the user '{}'", cx.client_text(id), Private(name)),
        None => log!(Verbose, "TLS: no enabled user has a name of the certificate of {}", cx.client_text(id)),
    }
    user
}
