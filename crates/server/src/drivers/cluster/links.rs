//! The connections of the cluster bus. Commands have no access to sockets, so orders are queued here, and [`Links::flush`] carries them
//! out.

use super::outbox::{Outbox, PUBSUB_BYTES_MAX};
use crate::dispatch::Context;
use crate::io::{Conn, Peer};
use crate::os::log::log;
use cluster::{Class, DropReason, Event, LinkId, wire};
use net::{ConnId, SendFlags};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

/// An input buffer up to this size is kept while it is empty.
const KEPT_INPUT_BYTES: usize = 64 << 10;

#[derive(Debug)]
enum Socket {
    /// The next flush connects to this address.
    Wanted(SocketAddr),
    Connecting(ConnId),
    Open(ConnId),
}

#[derive(Debug)]
struct Link {
    socket: Socket,
    /// An incomplete packet. The buffer grows only by the bytes that have arrived, never by an announced length.
    input: Vec<u8>,
    outbox: Outbox,
    /// The length of the buffer that the kernel has not taken yet.
    sending: usize,
    /// The warning that this link drops messages has been logged.
    has_dropped: bool,
}

/// All links of the bus, and the orders for their sockets.
#[derive(Debug, Default)]
pub struct Links {
    all: BTreeMap<LinkId, Link>,
    by_conn: HashMap<ConnId, LinkId>,
    /// Links that the next flush connects, or sends on.
    touched: BTreeSet<LinkId>,
    /// Connections that the next flush closes.
    closing: Vec<ConnId>,
    /// Pub/Sub packets that a full outbox has refused.
    pub dropped_messages: u64,
    /// The result of [`Links::measure`], unless a buffer has changed since.
    measured: Option<usize>,
}

impl Links {
    fn add(&mut self, id: LinkId, socket: Socket) {
        self.all
            .insert(id, Link { socket, input: Vec::new(), outbox: Outbox::default(), sending: 0, has_dropped: false });
    }

    /// Takes a connection that a peer has made.
    pub fn adopt(&mut self, id: LinkId, conn: ConnId) {
        self.add(id, Socket::Open(conn));
        self.by_conn.insert(conn, id);
    }

    /// Orders a connection to a peer.
    pub fn open(&mut self, id: LinkId, address: SocketAddr) {
        self.add(id, Socket::Wanted(address));
        self.touched.insert(id);
    }

    /// Queues a packet. `limit` is `cluster-link-sendbuf-limit`.
    pub fn send(&mut self, id: LinkId, packet: Arc<[u8]>, class: Class, limit: usize) {
        let Some(link) = self.all.get_mut(&id) else { return };
        self.touched.insert(id);
        if !link.outbox.push(packet, class, limit) {
            self.dropped_messages += 1;
            if !std::mem::replace(&mut link.has_dropped, true) {
                log!(
                    Warning,
                    "A node does not keep up with Pub/Sub: messages for it are dropped while {} MiB wait. CLUSTER LINKS shows which node",
                    PUBSUB_BYTES_MAX >> 20
                );
            }
        }
    }

    /// Forgets a link, and orders the close of its connection.
    pub fn close(&mut self, id: LinkId) {
        if let Some(Link { socket: Socket::Connecting(conn) | Socket::Open(conn), .. }) = self.all.remove(&id) {
            self.by_conn.remove(&conn);
            self.closing.push(conn);
        }
    }

    /// The link of a connection, unless it was closed.
    pub fn id_of(&self, conn: ConnId) -> Option<LinkId> {
        self.by_conn.get(&conn).copied()
    }

    /// The connection of a link is made.
    pub fn connected(&mut self, id: LinkId, conn: ConnId) {
        if let Some(link) = self.all.get_mut(&id) {
            link.socket = Socket::Open(conn);
            self.touched.insert(id);
        }
    }

    /// The kernel has taken the last send of a link.
    pub fn sent(&mut self, id: LinkId) {
        if let Some(link) = self.all.get_mut(&id) {
            link.sending = 0;
            self.touched.insert(id);
        }
    }

    /// Gives each packet that `bytes` complete to `take`, and keeps the rest.
    ///
    /// # Errors
    /// If the link's input is not made of packets.
    pub fn receive(&mut self, id: LinkId, bytes: &[u8], mut take: impl FnMut(&[u8])) -> Result<(), wire::FrameError> {
        let Some(Link { input, .. }) = self.all.get_mut(&id) else { return Ok(()) };
        self.measured = None;
        input.extend_from_slice(bytes);
        let mut at = 0;
        while let Some(packet) = wire::frame(&input[at..])?.and_then(|len| input[at..].get(..len)) {
            take(packet);
            at += packet.len();
        }
        if at > 0 {
            input.drain(..at);
            input.shrink_to(KEPT_INPUT_BYTES);
        }
        Ok(())
    }

    /// Whether [`Links::flush`] has something to do.
    pub fn has_orders(&self) -> bool {
        !self.touched.is_empty() || !self.closing.is_empty()
    }

    /// Closes, connects and sends. Returns an event for each link that has ended as a result.
    pub fn flush(&mut self, cx: &mut Context) -> Vec<Event<'static>> {
        if self.has_orders() {
            self.measured = None;
        }
        self.closing.drain(..).for_each(|conn| cx.discard(conn));
        let (limit, mut ended) = (cx.engine.config().cluster_link_sendbuf_limit.get() as usize, Vec::new());
        for id in std::mem::take(&mut self.touched) {
            let Some(link) = self.all.get_mut(&id) else { continue };
            match link.socket {
                Socket::Wanted(address) => match connect(cx, address) {
                    Ok(conn) => {
                        link.socket = Socket::Connecting(conn);
                        self.by_conn.insert(conn, id);
                    }
                    Err(error) => {
                        log!(Debug, "Connecting to the node at {address} failed: {error}");
                        self.close(id);
                        ended.push(Event::Closed(id));
                    }
                },
                Socket::Connecting(_) => {}
                Socket::Open(conn) => {
                    link.send(cx, conn);
                    let unsent = if limit > 0 { cx.connections.net_mut().unsent(conn) } else { 0 };
                    if link.outbox.exceeds(unsent, limit) {
                        self.close(id);
                        ended.push(Event::Dropped(id, DropReason::BufferLimit));
                    }
                }
            }
        }
        ended
    }

    /// The number of links.
    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// The bytes of a link's unfinished packet.
    pub fn input_bytes(&self, id: LinkId) -> usize {
        self.all.get(&id).map_or(0, |link| link.input.len())
    }

    /// The memory of a link's input buffer, in bytes.
    pub fn input_capacity(&self, id: LinkId) -> usize {
        self.all.get(&id).map_or(0, |link| link.input.capacity())
    }

    /// The memory of the buffers that peers can fill, in bytes. Each buffer has a bound, so `maxmemory` evicts no key for them.
    pub fn measure(&mut self) -> usize {
        *self.measured.get_or_insert_with(|| {
            let own = self.all.values().map(|link| link.input.capacity() + link.outbox.own_memory() + link.sending);
            let shared = self.all.values().map(|link| link.outbox.shared_memory()).max();
            own.sum::<usize>() + shared.unwrap_or(0)
        })
    }

    /// The bytes that wait to be sent on a link.
    pub fn output_bytes(&self, id: LinkId) -> usize {
        self.all.get(&id).map_or(0, |link| link.outbox.bytes() + link.sending)
    }

    /// The bytes in the buffers of all links. A packet that several links share counts for each.
    pub fn memory_bytes(&self) -> usize {
        self.all.iter().map(|(id, link)| size_of::<Link>() + link.input.capacity() + self.output_bytes(*id)).sum()
    }
}

impl Link {
    fn send(&mut self, cx: &mut Context, conn: ConnId) {
        while self.outbox.bytes() > 0 {
            let idle = cx.connections.get_mut(conn).filter(|conn| !conn.is_sending());
            let Some(mut buffer) = idle.map(Conn::take_spare) else { return };
            self.outbox.fill(&mut buffer);
            let len = buffer.len();
            self.sending = if cx.connections.send(conn, buffer, SendFlags::default()) { 0 } else { len };
        }
    }
}

fn connect(cx: &mut Context, address: SocketAddr) -> io::Result<ConnId> {
    let config = cx.engine.config();
    cx.connections.connect(Peer::Node, address, config.bind_source_addr.0, cx.encryption.bus_connector(config).as_ref())
}
