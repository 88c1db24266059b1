//! One end of a trunk, without I/O: which channels there are, what each may send, and whose turn it is.

use super::frames::{Frame, HEARTBEAT, Name, PAYLOAD_BYTES_MAX, Piece, Reader, Violation};
use super::window::{WINDOW_BYTES_MAX, WINDOW_BYTES_MIN, Window};
use crate::{Outgoing, PeerEnd};
use std::collections::VecDeque;
use std::ops::Range;

/// The most channels on one trunk at a time.
pub const CHANNELS_MAX: usize = 4096;
/// A send of the trunk has about this much of short buffers, and this much of those that take turns. A short buffer thus waits behind
/// little, however much the other channels have to send.
pub const BATCH_BYTES: usize = 256 << 10;
/// Frames without a payload never wait. A peer that causes this much of them, and reads nothing, loses its trunk.
pub const OUTPUT_BYTES_MAX: usize = 8 << 20;

/// Which end of a trunk this is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// It opens the channels.
    Opening,
    /// It is told of them.
    Accepting,
}

/// What the peer has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    Opened(Name),
    /// This range of the received bytes belongs to the channel.
    Data(Name, Range<usize>),
    /// The peer sends nothing more on the channel.
    Ended(Name),
    /// The channel is gone, with a buffer that it was sending.
    Closed(Name, PeerEnd),
}

#[derive(Debug)]
struct Channel {
    /// What this end may still send.
    credit: usize,
    /// A buffer that takes turns. The channel is in `turns` while it has one, and credit.
    sending: Option<Outgoing>,
    window: Window,
    /// The channel is in `owed`.
    is_owed: bool,
    has_peer_ended: bool,
}

impl Channel {
    fn new() -> Self {
        Self { credit: WINDOW_BYTES_MIN, sending: None, window: Window::new(), is_owed: false, has_peer_ended: false }
    }

    #[inline]
    fn note_debt(&mut self, name: Name, owed: &mut Vec<Name>) {
        if self.window.owes_credit() && !std::mem::replace(&mut self.is_owed, true) {
            owed.push(name);
        }
    }
}

#[derive(Debug, Default)]
struct Slot {
    /// That of the slot's latest channel.
    generation: u32,
    channel: Option<Channel>,
}

#[inline]
fn find(slots: &mut [Slot], name: Name) -> Option<&mut Channel> {
    slots.get_mut(usize::from(name.slot)).filter(|slot| slot.generation == name.generation)?.channel.as_mut()
}

/// One end of a trunk. A call with the name of a channel that is gone does nothing.
#[derive(Debug)]
pub struct Multiplexer {
    side: Side,
    slots: Vec<Slot>,
    /// On the opening side, the slots that may be used again.
    free: Vec<u16>,
    channels: usize,
    reader: Reader,
    /// Whole frames that have not been taken.
    output: Vec<u8>,
    /// The channels that can send a frame of their buffers. Some may be gone.
    turns: VecDeque<Name>,
    /// The channels whose peers may be owed credit.
    owed: Vec<Name>,
    /// The peer has sent a heartbeat, so it will send more.
    has_heartbeats: bool,
    /// The same for this end.
    sends_heartbeats: bool,
}

impl Multiplexer {
    /// `output` is sent before the first frame.
    pub fn new(side: Side, output: Vec<u8>) -> Self {
        Self {
            side,
            slots: Vec::new(),
            free: Vec::new(),
            channels: 0,
            reader: Reader::default(),
            output,
            turns: VecDeque::new(),
            owed: Vec::new(),
            has_heartbeats: false,
            sends_heartbeats: false,
        }
    }

    pub fn channels(&self) -> usize {
        self.channels
    }

    pub fn has_heartbeats(&self) -> bool {
        self.has_heartbeats
    }

    pub fn side(&self) -> Side {
        self.side
    }

    /// Sends a heartbeat. Waiting frames replace any but the first, which tells the peer that there will be more. The
    /// peer expects no frame before the first channel.
    pub fn send_heartbeat(&mut self) {
        if !self.slots.is_empty() && (self.output.is_empty() || !self.sends_heartbeats) {
            self.sends_heartbeats = true;
            Frame::Credit(0).encode(HEARTBEAT, &mut self.output);
        }
    }

    /// The names of all channels.
    pub fn names(&self) -> impl Iterator<Item = Name> {
        let open = self.slots.iter().zip(0..).filter(|(slot, _)| slot.channel.is_some());
        open.map(|(slot, number)| Name { slot: number, generation: slot.generation })
    }

    /// Whether [`Multiplexer::open`] succeeds.
    pub fn has_room(&self) -> bool {
        self.side == Side::Opening && (!self.free.is_empty() || self.slots.len() < CHANNELS_MAX)
    }

    /// Opens a channel, which may send at once.
    pub fn open(&mut self) -> Option<Name> {
        if !self.has_room() {
            return None;
        }
        let slot = self.free.pop().unwrap_or(self.slots.len() as u16);
        let generation = self.slots.get(usize::from(slot)).map_or(0, |slot| slot.generation) + 1;
        let name = Name { slot, generation };
        self.insert(name);
        Frame::Open.encode(name, &mut self.output);
        Some(name)
    }

    fn insert(&mut self, name: Name) {
        let at = usize::from(name.slot);
        self.slots.resize_with(self.slots.len().max(at + 1), Slot::default);
        self.slots[at] = Slot { generation: name.generation, channel: Some(Channel::new()) };
        self.channels += 1;
    }

    /// Returns whether the channel was there.
    fn remove(&mut self, name: Name) -> bool {
        if find(&mut self.slots, name).is_none() {
            return false;
        }
        self.slots[usize::from(name.slot)].channel = None;
        self.channels -= 1;
        // A slot that has had its last generation stays empty, so that no name comes twice.
        if self.side == Side::Opening && name.generation < u32::MAX {
            self.free.push(name.slot);
        }
        true
    }

    /// Closes a channel, and drops the rest of a buffer that it was sending.
    pub fn close(&mut self, name: Name, how: PeerEnd) {
        if self.remove(name) {
            let frame = match how {
                PeerEnd::Closed => Frame::Close,
                PeerEnd::Reset => Frame::Reset,
            };
            frame.encode(name, &mut self.output);
        }
    }

    /// Tells the peer that the channel sends nothing more.
    pub fn end(&mut self, name: Name) {
        if let Some(channel) = find(&mut self.slots, name) {
            assert!(channel.sending.is_none(), "a channel ends after its last buffer");
            Frame::End.encode(name, &mut self.output);
        }
    }

    pub fn set_paused(&mut self, name: Name, is_paused: bool) {
        if let Some(channel) = find(&mut self.slots, name) {
            channel.window.set_paused(is_paused);
            channel.note_debt(name, &mut self.owed);
        }
    }

    /// Sends a buffer that is not empty. A short one is copied and comes back at once. Otherwise [`Multiplexer::take_output`] returns it.
    #[inline]
    pub fn send(&mut self, name: Name, mut buf: Outgoing) -> Option<Vec<u8>> {
        let Some(channel) = find(&mut self.slots, name) else { return Some(buf.into_spare()) };
        assert!(channel.sending.is_none(), "one buffer is sent at a time");
        if buf.left() <= channel.credit.min(PAYLOAD_BYTES_MAX) && self.output.len() < BATCH_BYTES {
            write_data(name, &mut buf, &mut channel.credit, &mut self.output);
            if buf.left() == 0 {
                return Some(buf.into_spare());
            }
        }
        channel.sending = Some(buf);
        if channel.credit > 0 {
            self.turns.push_back(name);
        } else {
            Frame::Blocked.encode(name, &mut self.output);
        }
        None
    }

    /// Sends a few bytes if the channel has credit for them, and otherwise forgets them.
    pub fn send_if_room(&mut self, name: Name, bytes: &[u8]) {
        if let Some(channel) = find(&mut self.slots, name)
            && channel.sending.is_none()
            && (1..=channel.credit.min(PAYLOAD_BYTES_MAX)).contains(&bytes.len())
        {
            write_data(name, &mut bytes.to_vec().into(), &mut channel.credit, &mut self.output);
        }
    }

    /// How many bytes of the channel's buffer are not in frames yet.
    pub fn unsent(&mut self, name: Name) -> usize {
        find(&mut self.slots, name).and_then(|channel| channel.sending.as_ref()).map_or(0, Outgoing::left)
    }

    /// Whether [`Multiplexer::take_output`] may have bytes.
    #[inline]
    pub fn has_output(&self) -> bool {
        !self.output.is_empty() || !self.turns.is_empty() || !self.owed.is_empty()
    }

    /// The memory of the frames that have not been taken.
    pub fn output_capacity(&self) -> usize {
        self.output.capacity()
    }

    /// The frames to send next, in exchange for an empty buffer. `sent` gets each buffer whose last bytes are among them.
    pub fn take_output(&mut self, spare: Vec<u8>, mut sent: impl FnMut(Name, Vec<u8>)) -> Vec<u8> {
        for name in self.owed.drain(..) {
            let Some(channel) = find(&mut self.slots, name) else { continue };
            channel.is_owed = false;
            if let Some(bytes) = channel.window.grant() {
                Frame::Credit(bytes).encode(name, &mut self.output);
            }
        }
        let full_len = self.output.len() + BATCH_BYTES;
        while self.output.len() < full_len
            && let Some(name) = self.turns.pop_front()
        {
            let Some(channel) = find(&mut self.slots, name) else { continue };
            let mut buf = channel.sending.take().expect("a channel that has a turn has a buffer");
            write_data(name, &mut buf, &mut channel.credit, &mut self.output);
            if buf.left() == 0 {
                sent(name, buf.into_spare());
                continue;
            }
            channel.sending = Some(buf);
            if channel.credit > 0 {
                self.turns.push_back(name);
            } else {
                Frame::Blocked.encode(name, &mut self.output);
            }
        }
        std::mem::replace(&mut self.output, spare)
    }

    /// Reads bytes of the peer, and appends what they mean to `reports`.
    ///
    /// # Errors
    /// If the peer has broken a rule. The reports before that point hold, and the trunk must end.
    pub fn receive(&mut self, bytes: &[u8], reports: &mut Vec<Report>) -> Result<(), Violation> {
        let mut at = 0;
        while let Some(piece) = self.reader.read(bytes, &mut at)? {
            match piece {
                Piece::Header(name, frame) => reports.extend(self.apply(name, frame)?),
                Piece::Payload(name, range) => {
                    if find(&mut self.slots, name).is_some() {
                        reports.push(Report::Data(name, range));
                    }
                }
            }
        }
        if self.output.len() > OUTPUT_BYTES_MAX { Err(Violation::NotReading) } else { Ok(()) }
    }

    #[inline]
    fn apply(&mut self, name: Name, frame: Frame) -> Result<Option<Report>, Violation> {
        let slot = self.slots.get(usize::from(name.slot));
        let is_new = name.generation > slot.map_or(0, |slot| slot.generation);
        let is_free = slot.is_none_or(|slot| slot.channel.is_none()) && usize::from(name.slot) < CHANNELS_MAX;
        match (frame, find(&mut self.slots, name)) {
            (Frame::Open, None) if is_new && is_free && self.side == Side::Accepting => {
                // The peer must know of the heartbeats before any of its channels has a reply.
                self.insert(name);
                if !self.sends_heartbeats {
                    self.send_heartbeat();
                }
                return Ok(Some(Report::Opened(name)));
            }
            (Frame::Open, _) => return Err(Violation::BadOpening),
            (_, None) if is_new => return Err(Violation::UnknownChannel),
            (Frame::Credit(0), None) if name == HEARTBEAT => self.has_heartbeats = true,
            // The peer sent this frame before it heard that the channel is closed.
            (_, None) => {}
            (Frame::Data(_) | Frame::End, Some(channel)) if channel.has_peer_ended => {
                return Err(Violation::DataAfterEnd);
            }
            (Frame::Data(len), Some(channel)) => {
                channel.window.spend(len)?;
                channel.note_debt(name, &mut self.owed);
            }
            (Frame::Credit(bytes), Some(channel)) => {
                if bytes > WINDOW_BYTES_MAX - channel.credit {
                    return Err(Violation::TooMuchCredit);
                }
                if channel.credit == 0 && bytes > 0 && channel.sending.is_some() {
                    self.turns.push_back(name);
                }
                channel.credit += bytes;
            }
            (Frame::Blocked, Some(channel)) => {
                channel.window.note_blocked();
                channel.note_debt(name, &mut self.owed);
            }
            (Frame::End, Some(channel)) => {
                channel.has_peer_ended = true;
                return Ok(Some(Report::Ended(name)));
            }
            (Frame::Close | Frame::Reset, Some(_)) => {
                self.remove(name);
                let how = if frame == Frame::Close { PeerEnd::Closed } else { PeerEnd::Reset };
                return Ok(Some(Report::Closed(name, how)));
            }
        }
        Ok(None)
    }
}

/// Writes one frame with the next bytes of a buffer.
#[inline]
fn write_data(name: Name, buf: &mut Outgoing, credit: &mut usize, out: &mut Vec<u8>) {
    let bytes_max = PAYLOAD_BYTES_MAX.min(*credit);
    let len = buf.slices(bytes_max).map(<[u8]>::len).sum();
    debug_assert!(len > 0, "a frame is written for bytes that have credit");
    Frame::Data(len).encode(name, out);
    buf.slices(len).for_each(|slice| out.extend_from_slice(slice));
    buf.advance(len);
    *credit -= len;
}
