//! The context that the dispatcher and the drivers work on, and the steps that need both a connection and its client: flush and close.

use super::limits;
use super::membership::{Membership, replica_id};
use crate::io::{Conn, Connections, Departure, Peer, Wait};
use crate::listening::encryption::Encryption;
use crate::os::log::log;
use base::private::Private;
use engine::clients::pause::Holder;
use engine::clients::{Client, ClientFlags, ClientKey};
use engine::engine::Engine;
use engine::engine::relayed;
use member::Event;
use net::{ConnId, Outgoing, SendFlags};
use resp::Inserts;
use std::io;

/// The parts of the server that the event loop lends out. It has no state of its own.
pub struct Context<'a> {
    /// The engine.
    pub engine: &'a mut Engine,
    /// The member.
    pub membership: &'a mut Membership,
    /// The sockets.
    pub connections: &'a mut Connections,
    /// The TLS settings and certificates.
    pub encryption: &'a Encryption,
}

/// The client of a connection.
#[inline]
pub fn key_of(conn: &Conn) -> Option<ClientKey> {
    conn.client().map(ClientKey)
}

/// Why a connection's next request must wait, or `None` if it can run.
#[inline]
pub fn wait_of(engine: &Engine, conn: &Conn, client: &Client) -> Option<Wait> {
    let closing = ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY;
    if client.flags.any(ClientFlags::BLOCKED) {
        if key_of(conn).is_some_and(|key| engine.clients().awaits_worker(key)) {
            return Some(Wait::Worker);
        }
        // A script that waits in the debugger does not continue by itself.
        let runs_script = engine.client_of_script() == key_of(conn) && !client.flags.any(ClientFlags::DEBUGGING);
        let other = if engine.cluster.is_migrating_for(client.id) { Wait::Turn } else { Wait::Blocked };
        Some(if runs_script { Wait::Script } else { other })
    } else if client.flags.any(ClientFlags::POSTPONED | ClientFlags::MOVING) {
        let is_paused =
            [Holder::Client, Holder::Sentinel].iter().any(|by| engine.pause().is_held_by(*by, engine.core.steady_ms()));
        // The request of a client that has left while its proxy was silent must not run late.
        Some(if is_paused || client.flags.any(ClientFlags::UNHEARD) { Wait::Pause } else { Wait::Turn })
    } else if conn.is_output_full() {
        Some(Wait::Output)
    } else {
        client.flags.any(closing).then_some(Wait::Closing)
    }
}

/// How many bytes of a connection have run. That is unknown in the middle of a batch.
#[inline]
fn executed_bytes(conn: &Conn, client: &Client) -> Option<u64> {
    (!conn.is_in_batch()).then(|| client.traffic.received_bytes.saturating_sub(conn.input_len() as u64))
}

impl Context<'_> {
    /// Gives the member an event.
    pub fn handle(&mut self, event: Event) {
        self.membership.handle(self.engine, event);
    }

    /// The connection of a client.
    #[inline]
    pub fn conn_of(&self, key: ClientKey) -> Option<ConnId> {
        self.connections.of_client(key.0)
    }

    /// Calls `act` with the connection of a client, unless that is gone.
    pub fn with_conn_of(&mut self, key: ClientKey, act: impl FnOnce(&mut Self, ConnId)) {
        if let Some(id) = self.conn_of(key) {
            act(self, id);
        }
    }

    /// The client of a connection.
    #[inline]
    pub fn key(&self, id: ConnId) -> Option<ClientKey> {
        key_of(self.connections.get(id)?)
    }

    /// Why a connection's next request must wait, or `None` if it can run.
    pub fn wait(&self, id: ConnId) -> Option<Wait> {
        let conn = self.connections.get(id)?;
        wait_of(self.engine, conn, self.engine.clients().get(key_of(conn)?)?)
    }

    /// A client as the log shows it.
    pub fn client_text(&self, id: ConnId) -> String {
        let Some(client) = self.key(id).and_then(|key| self.engine.clients().get(key)) else {
            return "(unknown)".into();
        };
        let name = String::from_utf8_lossy(&client.name);
        let name = if name.is_empty() { String::new() } else { Private(name).to_string() };
        format!("id={} addr={} laddr={} name={name}", client.id, client.addr, client.laddr)
    }

    /// Sends as much of a client's output as the commit gate allows, unless a send is under way.
    pub fn flush(&mut self, id: ConnId) {
        loop {
            let Some(conn) = self.connections.get_mut(id) else { return };
            let Some(key) = key_of(conn) else { return };
            let stream_end = relayed::end_of_messages(&self.engine.core);
            let Some(client) = self.engine.clients_mut().get_mut(key) else { return };

            let len = client.out.buf.len();
            conn.new_replies = 0;
            if len > 0 {
                conn.old_output = len;
            }

            if conn.is_sending() {
                client.traffic.backed_up_bytes = len;
                // The commit gate may release exactly these replies later.
                if client.has_receipts()
                    && let Some(executed) = executed_bytes(conn, client)
                {
                    client.note_waiting_replies(executed, stream_end);
                }
                self.connections.net_mut().want_completions();
                return limits::check_output(self, id);
            }

            if len == 0 {
                if conn.closes_when_sent() {
                    self.close(id);
                } else if client.owes_stream_ends() {
                    self.send_stream_ends(id, key, stream_end);
                } else if conn.awaits_send() && !self.wait(id).is_some_and(Wait::is_unanswered) {
                    self.connections.resume(id);
                }
                return;
            }

            // During a full sync a thread writes to the replica's socket.
            if conn.peer == Peer::Replica && self.is_transferring(key) {
                return;
            }
            let is_closed = limits::close_if_over_limit(self, id);
            if is_closed {
                return;
            }

            let is_sent = self.send_output(id, key, stream_end);
            if !is_sent {
                return;
            }
        }
    }

    /// Rule 43 of the relay: sends a blocked link a frame without replies. It waits for no commit, since its client sees
    /// nothing of it.
    #[cold]
    fn send_stream_ends(&mut self, id: ConnId, key: ClientKey, stream_end: Option<u64>) {
        let Some(conn) = self.connections.get(id) else { return };
        let client = &mut self.engine.clients_mut()[key];
        let Some(executed) = executed_bytes(conn, client) else { return };

        let mut frames = Vec::new();
        client.frame((&mut frames, &mut Inserts::default()), Some(executed), stream_end, true);
        self.send(id, key, frames, SendFlags { quiet: true, more: false });
    }

    /// Sends the output that the commit gate allows. Returns true if there was some and the kernel took it at once.
    #[inline]
    fn send_output(&mut self, id: ConnId, key: ClientKey, stream_end: Option<u64>) -> bool {
        let sendable = self.membership.sendable(key.0);
        let Some(conn) = self.connections.get_mut(id) else { return false };
        let Some(client) = self.engine.clients_mut().get_mut(key) else { return false };
        if sendable.is_some()
            && client.is_relay_link()
            && let Some(executed) = executed_bytes(conn, client)
        {
            client.note_waiting_replies(executed, stream_end);
        }
        if sendable == Some(0) {
            return false;
        }

        let (mut buf, mut inserts) = client.out.take_front(sendable, conn.take_spare());
        if let Some(len) = sendable {
            self.membership.shift_output(key, Some(len));
        }
        conn.old_output = client.out.buf.len();
        client.traffic.backed_up_bytes = 0;

        if client.flags.any(ClientFlags::SESSION) {
            let executed = executed_bytes(conn, client);
            client.frame((&mut buf, &mut inserts), executed, stream_end, sendable.is_none());
        }

        // The replication stream follows a reply to a replica, so the completion of a send to a replica must wake the event loop.
        let quiet = matches!(conn.peer, Peer::Client | Peer::Primary) && !conn.awaits_send();
        self.engine.stats_mut().net_out += (buf.len() + inserts.len()) as u64;
        self.engine.stats_mut().writes += 1;
        let is_sent = self.send_shared(id, key, buf, inserts, SendFlags { quiet, more: false });
        if !is_sent {
            limits::check_output(self, id);
        }
        is_sent
    }

    /// Sends a buffer to a client, and counts it as the client's memory until the kernel has taken it. Returns whether the kernel took it
    /// at once.
    #[inline]
    pub fn send(&mut self, id: ConnId, key: ClientKey, buf: Vec<u8>, how: SendFlags) -> bool {
        self.send_shared(id, key, buf, Inserts::default(), how)
    }

    /// Like `send`, for a buffer with shared strings to insert.
    #[inline]
    fn send_shared(&mut self, id: ConnId, key: ClientKey, buf: Vec<u8>, inserts: Inserts, how: SendFlags) -> bool {
        let traffic = &mut self.engine.clients_mut()[key].traffic;
        let len = buf.len() + inserts.len();
        traffic.sent_bytes += len as u64;
        traffic.sending_bytes = len;
        traffic.sending_shared_bytes = inserts.len();
        traffic.sending_capacity = buf.capacity();
        traffic.spare_bytes = 0;

        let capacity = buf.capacity();
        let bytes =
            if inserts.is_empty() { buf.into() } else { Outgoing::of_pieces(inserts.interleave(buf), capacity) };
        let is_sent = self.connections.send(id, bytes, how);
        if is_sent {
            self.note_sent(id, key);
        }
        is_sent
    }

    #[inline]
    fn note_sent(&mut self, id: ConnId, key: ClientKey) {
        let now_ms = self.engine.core.steady_ms();
        let Some(conn) = self.connections.get(id) else { return };
        let Some(client) = self.engine.clients_mut().get_mut(key) else { return };

        // A frame that only settles an offset is sent past the output, and is no activity of the client.
        if client.traffic.sending_bytes > 0 || !client.is_relay_link() {
            client.active_ms = now_ms;
        }
        let traffic = &mut client.traffic;
        traffic.sending_bytes = 0;
        traffic.sending_shared_bytes = 0;
        traffic.sending_capacity = 0;
        traffic.spare_bytes = conn.spare_capacity();
    }

    /// The kernel has taken a buffer of this client.
    #[inline]
    pub fn sent(&mut self, id: ConnId, key: ClientKey) {
        self.note_sent(id, key);
        self.count_memory(id);
        let has_more = self.engine.clients().get(key).is_some_and(|client| !client.out.buf.is_empty());
        if has_more || self.connections.get(id).is_some_and(Conn::awaits_send) {
            self.connections.touch(id);
        }
    }

    /// Counts the memory of a connection's client.
    #[inline]
    pub fn count_memory(&mut self, id: ConnId) {
        if let Some(key) = self.key(id) {
            self.engine.core.count_client_memory(key);
        }
    }

    fn is_transferring(&self, key: ClientKey) -> bool {
        let replica = replica_id(self.engine, key).and_then(|id| self.membership.replicas().reader(id));
        replica.is_some_and(repl::Progress::is_transferring)
    }

    /// The peer has closed a connection, or it broke.
    pub fn ended(&mut self, id: ConnId, error: Option<io::Error>) {
        let Some(conn) = self.connections.get(id) else { return };
        match (conn.peer, error) {
            (Peer::Primary, error) => return self.connections.report(Departure::Primary(id, error)),
            (Peer::Watched, error) => return self.connections.report(Departure::Watched(id, error)),
            (Peer::Voter, error) => return self.connections.report(Departure::Voter(id, error)),
            (Peer::Node, error) => return self.connections.report(Departure::Node(id, error)),
            (Peer::Relayed | Peer::Relay | Peer::Trunk, error) => {
                return self.connections.report(Departure::Relay(id, error));
            }
            (Peer::Replica, error) => {
                let replica = key_of(conn).and_then(|key| replica_id(self.engine, key));
                if let Some(contact) = replica.and_then(|id| self.membership.replicas().contact(id)) {
                    let end = error.map_or(".".to_owned(), |error| format!(": {error}"));
                    log!(Notice, "Connection with replica {contact} lost{end}");
                }
            }
            (Peer::Client, Some(error)) => log!(Verbose, "Reading from client: {error}"),
            (Peer::Client, None) => log!(Verbose, "Client closed connection {}", self.client_text(id)),
        }

        self.discard(id);
    }

    /// Closes a connection. The link to our primary is left to its driver, which makes a new one.
    pub fn close(&mut self, id: ConnId) {
        if self.connections.get(id).is_some_and(|conn| conn.peer == Peer::Primary) {
            self.connections.report(Departure::Primary(id, None));
        } else {
            self.discard(id);
        }
    }

    /// Closes a connection that the engine has given up. Its peer sees the end before any reply of this round: whoever
    /// has the reply to `CLIENT KILL` may rely on it, and a `DEBUG SLEEP` may follow.
    pub fn kill(&mut self, id: ConnId) {
        self.connections.shut_down(id);
        self.close(id);
    }

    /// Closes any connection now, and removes its client.
    pub fn discard(&mut self, id: ConnId) {
        if self.is_aborted_relay_link(id) {
            self.connections.reset_if_unread(id);
        }

        // The buffer may outlive its client for a moment, and no key must be evicted for it.
        self.engine.core.add_freeing(self.connections.large_send_bytes(id));
        if let Some(slot) = self.connections.close(id) {
            self.forget(ClientKey(slot));
        }
    }

    /// Whether this is a relay's link that is closed abruptly. A relay does not read the link while its own client is stuck, so only a TCP
    /// reset tells the relay that the primary has closed that client.
    fn is_aborted_relay_link(&self, id: ConnId) -> bool {
        let client = self.key(id).and_then(|key| self.engine.clients().get(key));
        client.is_some_and(|client| client.is_relay_link() && !client.flags.any(ClientFlags::CLOSE_AFTER_REPLY))
    }

    /// Removes a client that no longer has a connection.
    pub fn forget(&mut self, key: ClientKey) {
        if let Some(client) = replica_id(self.engine, key) {
            self.handle(Event::ClientGone(client));
            self.connections.report(Departure::Client(client.number, client.slot));
        }
        self.engine.remove_client(key);
    }
}
