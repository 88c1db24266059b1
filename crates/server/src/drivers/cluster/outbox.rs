//! The send queues of one bus link. Control packets overtake Pub/Sub, and Pub/Sub is bounded, so no publisher can make a node look dead.

use cluster::Class;
use engine::store::effects::allocated;
use std::collections::VecDeque;
use std::sync::Arc;

/// One send takes packets until it has this many bytes. So a control packet waits at most for this much, one more packet, and the socket's
/// buffer.
const SEND_BYTES: usize = 1 << 20;
/// While this many bytes of Pub/Sub are queued, further messages are dropped. The links share the packets, so this is also roughly the
/// limit for all links together.
pub const PUBSUB_BYTES_MAX: usize = 128 << 20;
/// A link is closed when more bytes of control packets than this are queued: its peer is not reading.
const CONTROL_BYTES_MAX: usize = 16 << 20;

#[derive(Debug, Default)]
struct Queue {
    packets: VecDeque<Arc<[u8]>>,
    bytes: usize,
    /// The memory of the packets, which is much more than `bytes` if they are short.
    allocated: usize,
}

/// The memory of a packet with its two reference counts.
fn memory_of(packet: &[u8]) -> usize {
    allocated(packet.len() + 2 * size_of::<usize>())
}

impl Queue {
    fn push(&mut self, packet: Arc<[u8]>) {
        self.bytes += packet.len();
        self.allocated += memory_of(&packet);
        self.packets.push_back(packet);
    }

    fn fill(&mut self, buffer: &mut Vec<u8>) {
        while buffer.len() < SEND_BYTES {
            let Some(packet) = self.packets.pop_front() else { return self.packets.shrink_to(64) };
            self.bytes -= packet.len();
            self.allocated -= memory_of(&packet);
            buffer.extend_from_slice(&packet);
        }
    }
}

/// The two queues of a link.
#[derive(Debug, Default)]
pub struct Outbox {
    control: Queue,
    pubsub: Queue,
}

impl Outbox {
    /// Queues a packet, and returns false if it is dropped instead. With a `limit` other than 0 nothing is dropped: the link is closed
    /// once it [exceeds](Self::exceeds) that.
    pub fn push(&mut self, packet: Arc<[u8]>, class: Class, limit: usize) -> bool {
        match class {
            Class::Control => self.control.push(packet),
            Class::PubSub if limit == 0 && self.pubsub.bytes >= PUBSUB_BYTES_MAX => return false,
            Class::PubSub => self.pubsub.push(packet),
        }
        true
    }

    /// Moves the packets of the next send into `buffer`.
    pub fn fill(&mut self, buffer: &mut Vec<u8>) {
        self.control.fill(buffer);
        self.pubsub.fill(buffer);
    }

    /// The bytes that wait.
    pub fn bytes(&self) -> usize {
        self.control.bytes + self.pubsub.bytes
    }

    /// The memory that is this link's alone, in bytes.
    pub fn own_memory(&self) -> usize {
        let slots = self.control.packets.capacity() + self.pubsub.packets.capacity();
        self.control.allocated + slots * size_of::<Arc<[u8]>>()
    }

    /// The memory of the Pub/Sub packets, which the links share, in bytes.
    pub fn shared_memory(&self) -> usize {
        self.pubsub.allocated
    }

    /// Whether the link must be closed. `unsent` is what remains of the last send, and counts towards `limit`. A `limit` of 0 means no
    /// limit.
    pub fn exceeds(&self, unsent: usize, limit: usize) -> bool {
        self.control.bytes > CONTROL_BYTES_MAX || (limit > 0 && self.bytes() + unsent > limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next_send(outbox: &mut Outbox) -> Vec<u8> {
        let mut buffer = Vec::new();
        outbox.fill(&mut buffer);
        buffer
    }

    #[test]
    fn control_packets_overtake_messages_and_both_keep_their_order() {
        let mut outbox = Outbox::default();
        for (packet, class) in
            [(b"a", Class::PubSub), (b"1", Class::Control), (b"b", Class::PubSub), (b"2", Class::Control)]
        {
            assert!(outbox.push(packet[..].into(), class, 0));
        }
        assert_eq!((next_send(&mut outbox), outbox.bytes()), (b"12ab".to_vec(), 0));
    }

    #[test]
    fn a_full_outbox_drops_messages_and_still_sends_control_packets_first() {
        let (mut outbox, message): (_, Arc<[u8]>) = (Outbox::default(), vec![b'm'; SEND_BYTES].into());
        let taken = (0..1000).filter(|_| outbox.push(message.clone(), Class::PubSub, 0)).count();
        assert_eq!(taken * SEND_BYTES, PUBSUB_BYTES_MAX);
        assert!(outbox.push(b"ping"[..].into(), Class::Control, 0) && !outbox.exceeds(0, 0));
        let send = next_send(&mut outbox);
        assert!(send.starts_with(b"pingm") && send.len() == 4 + SEND_BYTES);
        assert!(outbox.push(message, Class::PubSub, 0));
    }

    #[test]
    fn a_link_ends_at_the_configured_limit_or_when_control_packets_pile_up() {
        let mut outbox = Outbox::default();
        outbox.push(vec![0; 90].into(), Class::PubSub, 100);
        assert!(!outbox.exceeds(10, 100) && outbox.exceeds(11, 100));
        outbox.push(vec![0; CONTROL_BYTES_MAX + 1].into(), Class::Control, 0);
        assert!(outbox.exceeds(0, 0));
    }
}
