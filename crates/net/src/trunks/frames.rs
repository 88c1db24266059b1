//! The frames of a trunk. `docs/developers/relay-protocol.md` has the format.

use std::fmt;
use std::ops::Range;

/// A letter, a slot, a generation and a number.
pub const HEADER_BYTES: usize = 11;
/// The longest payload, and so the longest turn of one channel.
pub const PAYLOAD_BYTES_MAX: usize = 16 << 10;

/// Names a channel on its trunk. A slot is used again with a higher generation, so no two channels ever have one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub slot: u16,
    pub generation: u32,
}

/// The name in a heartbeat. No channel has it.
pub const HEARTBEAT: Name = Name { slot: 0, generation: 0 };

/// What a header says about its channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Frame {
    Open,
    /// So many bytes follow.
    Data(usize),
    /// The receiver of this frame may send so many bytes more.
    Credit(usize),
    /// The sender has bytes, and no credit.
    Blocked,
    /// The sender sends no more bytes, and still receives.
    End,
    Close,
    /// As `Close`, but the sender has dropped some of its bytes.
    Reset,
}

impl Frame {
    #[inline]
    pub fn encode(self, name: Name, out: &mut Vec<u8>) {
        let (letter, number) = match self {
            Self::Open => (b'O', 0),
            Self::Data(len) => (b'D', len),
            Self::Credit(bytes) => (b'W', bytes),
            Self::Blocked => (b'B', 0),
            Self::End => (b'E', 0),
            Self::Close => (b'C', 0),
            Self::Reset => (b'R', 0),
        };
        let mut header = [letter; HEADER_BYTES];
        header[1..3].copy_from_slice(&name.slot.to_le_bytes());
        header[3..7].copy_from_slice(&name.generation.to_le_bytes());
        header[7..].copy_from_slice(&(number as u32).to_le_bytes());
        out.extend_from_slice(&header);
    }

    #[inline]
    fn decode(header: [u8; HEADER_BYTES]) -> Result<(Name, Self), Violation> {
        let [letter, s0, s1, g0, g1, g2, g3, number @ ..] = header;
        let name = Name { slot: u16::from_le_bytes([s0, s1]), generation: u32::from_le_bytes([g0, g1, g2, g3]) };
        let frame = match (letter, u32::from_le_bytes(number) as usize) {
            (b'O', 0) => Self::Open,
            (b'D', len @ 1..=PAYLOAD_BYTES_MAX) => Self::Data(len),
            (b'W', bytes) => Self::Credit(bytes),
            (b'B', 0) => Self::Blocked,
            (b'E', 0) => Self::End,
            (b'C', 0) => Self::Close,
            (b'R', 0) => Self::Reset,
            _ => return Err(Violation::NoFrame),
        };
        Ok((name, frame))
    }
}

/// Why a trunk must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    NoFrame,
    UnknownChannel,
    BadOpening,
    BeyondCredit,
    TooMuchCredit,
    DataAfterEnd,
    NotReading,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoFrame => "the peer has sent something that is no frame of a trunk",
            Self::UnknownChannel => "the peer has named a channel that was never opened",
            Self::BadOpening => "the peer has opened a channel that it may not open",
            Self::BeyondCredit => "the peer has sent a channel more bytes than it had credit for",
            Self::TooMuchCredit => "the peer has given a channel more credit than the largest window",
            Self::DataAfterEnd => "the peer has sent bytes after the end of a channel",
            Self::NotReading => "the peer does not read its trunk",
        })
    }
}

impl std::error::Error for Violation {}

/// The next piece of a trunk's bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    Header(Name, Frame),
    /// This range of the bytes is part of a payload.
    Payload(Name, Range<usize>),
}

/// Reads frames that arrive in any pieces. It keeps no payload, so no length decides an allocation.
#[derive(Debug, Default)]
pub struct Reader {
    header: [u8; HEADER_BYTES],
    header_len: usize,
    /// The channel of the payload that is arriving, and how many of its bytes are still to come.
    payload: Option<(Name, usize)>,
}

impl Reader {
    /// Reads on from the offset `at`, and advances it. Returns `None` when the bytes are used up.
    #[inline]
    pub fn read(&mut self, bytes: &[u8], at: &mut usize) -> Result<Option<Piece>, Violation> {
        let (start, available) = (*at, bytes.len() - *at);
        if available == 0 {
            return Ok(None);
        }
        if let Some((name, left)) = self.payload {
            let len = left.min(available);
            self.payload = (len < left).then_some((name, left - len));
            *at += len;
            return Ok(Some(Piece::Payload(name, start..*at)));
        }
        let len = available.min(HEADER_BYTES - self.header_len);
        *at += len;
        self.header[self.header_len..][..len].copy_from_slice(&bytes[start..*at]);
        self.header_len = (self.header_len + len) % HEADER_BYTES;
        if self.header_len > 0 {
            return Ok(None);
        }
        let (name, frame) = Frame::decode(self.header)?;
        if let Frame::Data(len) = frame {
            self.payload = Some((name, len));
        }
        Ok(Some(Piece::Header(name, frame)))
    }
}
