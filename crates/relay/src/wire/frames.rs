//! What a primary sends to a relay after the handshake.
//!
//! ```text
//!   kind │ length │ executed │ written │ payload          the numbers have eight bytes each, little-endian
//!
//!   R  replies      I  replies, after which the session is at rest
//!   S  its state    M  the session has to move; the payload is a request that was blocked, and runs again first
//!   L  a script that it relies on, or nothing if it no longer relies on any
//!   C  a subscription begins      U  one ends, or without a payload all      H  it has its messages up to `written`
//!   P  `written` is a later settled offset      A  the resolution of a doubt, as the first frame of a link
//! ```

use crate::wire::doubt::{RESOLUTION_BYTES_MAX, Resolution};
use crate::wire::scripts::Script;
use crate::wire::state::STATE_BYTES_MAX;
use crate::wire::subscriptions::Subscription;
use alloc::vec::Vec;

const HEADER_BYTES: usize = 25;
/// The maximum length of a blocked request that can move to the next primary.
pub const REPLAY_BYTES_MAX: usize = 1 << 20;
/// On a link with receipts, the replies of a frame up to this size reach the client together or not at all.
const WHOLE_BYTES_MAX: u64 = 1 << 20;

/// How far a session has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The bytes of requests on this link that will not run again.
    pub executed: u64,
    /// The replication offset after the session's last write.
    pub written: u64,
    /// All executed requests are answered, and the session has no state that ties it to this primary.
    pub is_at_rest: bool,
}

pub fn push_frame(out: &mut Vec<u8>, kind: u8, payload: &[u8], progress: Progress) {
    out.extend(header(kind, payload.len(), progress));
    out.extend_from_slice(payload);
}

pub fn header(kind: u8, len: usize, progress: Progress) -> [u8; HEADER_BYTES] {
    let mut header = [kind; HEADER_BYTES];
    for (field, number) in header[1..].chunks_mut(8).zip([len as u64, progress.executed, progress.written]) {
        field.copy_from_slice(&number.to_le_bytes());
    }
    header
}

pub fn heard_frame(offset: u64) -> [u8; HEADER_BYTES] {
    header(b'H', 0, Progress { written: offset, ..Progress::default() })
}

impl Resolution {
    /// Appends the frame `A`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        push_frame(
            out,
            b'A',
            &self.replies,
            Progress { executed: self.executed, written: self.written, is_at_rest: true },
        );
    }
}

/// A frame that has arrived whole.
#[derive(Debug, PartialEq, Eq)]
pub enum Frame {
    Replies(Progress),
    State(Vec<u8>),
    Script(Script),
    NoScripts,
    Subscription(Subscription),
    /// Without a subscription, all end.
    Unsubscription(Option<Subscription>),
    Heard(u64),
    Move(Progress, Vec<u8>),
    Settled(u64),
    Resolution(Resolution),
}

/// The bytes are not a valid frame.
#[derive(Debug, PartialEq, Eq)]
pub struct NoFrame;

/// The relay's end of a link.
#[derive(Debug, Default)]
pub struct FrameReader {
    header: [u8; HEADER_BYTES],
    header_len: usize,
    payload_len: u64,
    /// The payload of a frame that is not passed on as it comes, as far as it has arrived.
    note: Vec<u8>,
    /// Replies wait for the end of their frame. A session can continue only between two frames, or by a receipt.
    waits_for_whole: bool,
    /// The bytes of replies that have been passed on.
    delivered: u64,
}

impl FrameReader {
    /// A reader for a link with receipts.
    pub fn of_whole_frames() -> Self {
        Self { waits_for_whole: true, ..Self::default() }
    }

    pub fn delivered(&self) -> u64 {
        self.delivered
    }

    /// Whether the link could as well have ended after its last whole frame.
    pub fn can_end_here(&self) -> bool {
        self.is_between_frames() || self.waits_for_whole && self.payload_len == self.note.len() as u64
    }

    pub fn memory_bytes(&self) -> usize {
        self.note.capacity()
    }

    pub fn is_between_frames(&self) -> bool {
        self.header_len == 0
    }

    /// Takes bytes up to the end of one frame. Replies go to `replies` as they come.
    pub fn read(&mut self, bytes: &mut &[u8], replies: &mut Vec<u8>) -> Result<Option<Frame>, NoFrame> {
        let (part, rest) = bytes.split_at(bytes.len().min(HEADER_BYTES - self.header_len));
        self.header[self.header_len..][..part.len()].copy_from_slice(part);
        self.header_len += part.len();
        *bytes = rest;
        if self.header_len < HEADER_BYTES {
            return Ok(None);
        }
        let number = |i: usize| u64::from_le_bytes(self.header[1 + 8 * i..][..8].try_into().expect("eight bytes"));
        let (kind, len) = (self.header[0], number(0));
        let progress = Progress { executed: number(1), written: number(2), is_at_rest: kind == b'I' };
        let is_whole = self.payload_len == 0 && bytes.len() as u64 >= len;
        let is_passed_on = matches!(kind, b'R' | b'I') && (is_whole || !self.waits_for_whole || len > WHOLE_BYTES_MAX);
        let payload = match kind {
            b'R' | b'I' if is_passed_on => &mut *replies,
            b'R' | b'I' => &mut self.note,
            b'P' | b'H' if len == 0 => &mut self.note,
            b'A' if len <= RESOLUTION_BYTES_MAX as u64 => &mut self.note,
            b'S' if len <= STATE_BYTES_MAX as u64 => &mut self.note,
            b'M' | b'L' | b'C' | b'U' if len <= REPLAY_BYTES_MAX as u64 => &mut self.note,
            _ => return Err(NoFrame),
        };
        let (part, rest) = bytes.split_at((len - self.payload_len).min(bytes.len() as u64) as usize);
        payload.extend_from_slice(part);
        self.payload_len += part.len() as u64;
        if is_passed_on {
            self.delivered += part.len() as u64;
        }
        *bytes = rest;
        if self.payload_len < len {
            return Ok(None);
        }
        (self.header_len, self.payload_len) = (0, 0);
        let mut note = || core::mem::take(&mut self.note);
        Ok(Some(match kind {
            b'S' => Frame::State(note()),
            b'L' if len == 0 => Frame::NoScripts,
            b'L' => Frame::Script(Script::decode(&note()).filter(|script| script.text.is_some()).ok_or(NoFrame)?),
            b'C' => Frame::Subscription(Subscription::decode(&note()).ok_or(NoFrame)?),
            b'U' if len == 0 => Frame::Unsubscription(None),
            b'U' => Frame::Unsubscription(Some(Subscription::decode(&note()).ok_or(NoFrame)?)),
            b'H' => Frame::Heard(progress.written),
            b'M' => Frame::Move(progress, note()),
            b'P' => Frame::Settled(progress.written),
            b'A' => Frame::Resolution(Resolution {
                executed: progress.executed,
                written: progress.written,
                replies: note(),
            }),
            _ => {
                if !is_passed_on {
                    replies.append(&mut note());
                    self.delivered += len;
                }
                Frame::Replies(progress)
            }
        }))
    }
}
