//! The replies that have left the relay's core for one client, and whether the client takes them.

use super::QUIETLY;
use crate::io::Connections;
use engine::clients::Client;
use net::{ConnId, SendFlags};
use resp::Out;

/// The sizes of the buffer that is being sent.
#[derive(Clone, Copy, Debug, Default)]
struct Sending {
    bytes: usize,
    /// How many of the bytes are strings that are shared with the data.
    shared_bytes: usize,
    /// The capacity of the buffer that holds the unshared bytes.
    capacity: usize,
}

/// The relay's output to one client.
#[derive(Debug)]
pub struct Outflow {
    /// The replies that the session brought from the engine, if they have long values. They are not copied into the core, because the copy
    /// could take any amount of memory.
    inherited_replies: Option<Box<Out>>,
    /// The last send. It is over unless the connection is still sending.
    sending: Sending,
    /// A send has begun since [`Outflow::poll_progress`] was last called.
    has_sent: bool,
}

impl Outflow {
    /// Takes over the engine's output to a client. Also returns the replies that go to the core, which are sent after this output.
    pub fn take_over(client: &mut Client) -> (Self, Vec<u8>) {
        let traffic = &client.traffic;
        let sending = Sending {
            bytes: traffic.sending_bytes,
            shared_bytes: traffic.sending_shared_bytes,
            capacity: traffic.sending_capacity,
        };
        let inherited_replies = (client.out.shared_len() > 0).then(|| Box::new(std::mem::take(&mut client.out)));
        (Self { inherited_replies, sending, has_sent: true }, client.out.take_flat())
    }

    /// Gives all output back to the engine. `replies` are those that the core still had.
    pub fn hand_back(self, client: &mut Client, replies: Vec<u8>, is_sending: bool) {
        if let Some(inherited_replies) = self.inherited_replies {
            client.out.append(*inherited_replies);
            client.out.raw(&replies);
        } else {
            client.out.buf = replies;
        }
        if is_sending {
            let traffic = &mut client.traffic;
            traffic.sending_bytes = self.sending.bytes;
            traffic.sending_shared_bytes = self.sending.shared_bytes;
            traffic.sending_capacity = self.sending.capacity;
        }
    }

    /// Whether replies from the engine are waiting, which must be sent before the core's replies.
    #[inline]
    pub fn has_inherited_replies(&self) -> bool {
        self.inherited_replies.is_some()
    }

    /// Sends the replies that the session brought from the engine. No send may be under way.
    #[cold]
    pub fn send_inherited_replies(&mut self, connections: &mut Connections, client: ConnId) {
        let Some(mut inherited_replies) = self.inherited_replies.take() else { return };
        let (buf, inserts) = inherited_replies.take_front(None, Vec::new());
        let shared_bytes = inserts.len();
        self.sending = Sending { bytes: buf.len() + shared_bytes, shared_bytes, capacity: buf.capacity() };
        self.has_sent = true;
        connections.send(client, inserts.interleave(buf), QUIETLY);
    }

    /// Sends replies of the core. No send may be under way.
    #[inline]
    pub fn send(&mut self, connections: &mut Connections, client: ConnId, replies: Vec<u8>, how: SendFlags) {
        debug_assert!(self.inherited_replies.is_none(), "replies keep their order");
        self.sending = Sending { bytes: replies.len(), shared_bytes: 0, capacity: replies.capacity() };
        self.has_sent = true;
        connections.send(client, replies, how);
    }

    /// Whether the client has taken some output since the last call.
    pub fn poll_progress(&mut self, connections: &mut Connections, client: ConnId) -> bool {
        let is_reading = connections.poll_peer_progress(client);
        std::mem::take(&mut self.has_sent) || is_reading
    }

    /// The length of the unsent replies.
    pub fn bytes(&self, is_sending: bool) -> usize {
        self.inherited_replies.as_ref().map_or(0, |inherited_replies| inherited_replies.len())
            + if is_sending { self.sending.bytes } else { 0 }
    }

    /// The length of the unsent replies, without the strings that they share with the data.
    pub fn own_bytes(&self, is_sending: bool) -> usize {
        self.bytes(is_sending) - self.shared_bytes(is_sending)
    }

    /// The length of the shared strings in the unsent replies.
    pub fn shared_bytes(&self, is_sending: bool) -> usize {
        let waiting = self.inherited_replies.as_ref().map_or(0, |inherited_replies| inherited_replies.shared_len());
        waiting + if is_sending { self.sending.shared_bytes } else { 0 }
    }

    /// The memory of the unsent replies' buffers in bytes, without the shared strings.
    pub fn memory_bytes(&self, is_sending: bool) -> usize {
        let waiting = self.inherited_replies.as_ref().map_or(0, |inherited_replies| inherited_replies.buf.capacity());
        waiting + if is_sending { self.sending.capacity } else { 0 }
    }
}
