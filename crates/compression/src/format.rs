//! The envelope, the header of a piece, the limits, and what can be wrong with them.

use crc_fast::{CrcAlgorithm, checksum};
use std::fmt;

/// The length of the envelope.
pub const ENVELOPE_BYTES: usize = 7;
/// The first bytes of every envelope. Neither an RDB file nor a command begins with them.
pub const MAGIC: &[u8; 3] = b"VCS";
/// The envelope of a snapshot.
pub const SNAPSHOT_ENVELOPE: [u8; ENVELOPE_BYTES] = envelope(1);

/// The most plain bytes in a piece. A replica runs nothing of a piece before all of it has arrived, so pieces are as small as TLS records.
pub const PIECE_BYTES_MAX: usize = 16 << 10;
/// The most plain bytes that a replica accepts in one frame of the stream.
pub const FRAME_BYTES_MAX: usize = 16 << 20;
/// The length of a piece's header.
pub const HEADER_BYTES: usize = 7;
/// The bit of a piece's length that says that the piece is not compressed.
const PLAIN_BIT: u16 = 0x8000;

const fn envelope(kind: u8) -> [u8; ENVELOPE_BYTES] {
    [MAGIC[0], MAGIC[1], MAGIC[2], 1, 2, 0, kind]
}

/// How a compressed stream is divided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// Standard frames, for a replica that announces `capa zstd`.
    Frames,
    /// Pieces with a checksum each, for a replica that also announces `capa zstd-pieces`.
    Pieces,
}

impl Framing {
    pub(crate) const fn envelope(self) -> [u8; ENVELOPE_BYTES] {
        match self {
            Self::Frames => envelope(2),
            Self::Pieces => envelope(130),
        }
    }
}

/// The header of a piece.
#[derive(Clone, Copy, Debug)]
pub struct Header {
    /// The length of the bytes that follow the header.
    pub len: usize,
    pub is_plain: bool,
    crc: u32,
}

fn crc(bytes: &[u8]) -> u32 {
    checksum(CrcAlgorithm::Crc32Iscsi, bytes) as u32
}

/// The length has a check of its own. Otherwise a damaged length would make the replica wait for bytes that an idle primary never sends.
fn length_check([low, high]: [u8; 2]) -> u8 {
    low ^ high.rotate_left(3) ^ 0xA5
}

impl Header {
    /// The header for these bytes.
    pub fn encode(body: &[u8], is_plain: bool) -> [u8; HEADER_BYTES] {
        assert!(!body.is_empty() && body.len() < PLAIN_BIT.into(), "zstd adds only a few bytes to a piece");
        let length = (body.len() as u16 | if is_plain { PLAIN_BIT } else { 0 }).to_le_bytes();
        let crc = crc(body).to_le_bytes();
        [length[0], length[1], length_check(length), crc[0], crc[1], crc[2], crc[3]]
    }

    pub fn parse([low, high, check, crc @ ..]: [u8; HEADER_BYTES]) -> Result<Self, Damage> {
        let length = u16::from_le_bytes([low, high]);
        let (len, is_plain) = (usize::from(length & !PLAIN_BIT), length & PLAIN_BIT != 0);
        if check != length_check([low, high]) || len == 0 {
            return Err(Damage::Header);
        }
        Ok(Self { len, is_plain, crc: u32::from_le_bytes(crc) })
    }

    pub fn check(self, body: &[u8]) -> Result<(), Damage> {
        if crc(body) == self.crc { Ok(()) } else { Err(Damage::Checksum) }
    }
}

/// What is wrong with compressed bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// The bytes begin with these, which are not the expected envelope.
    Envelope([u8; ENVELOPE_BYTES]),
    /// The header of a piece is wrong.
    Header,
    /// The checksum of a piece is wrong.
    Checksum,
    /// A piece or a frame expands to more than this many bytes.
    TooLong(usize),
    /// zstd refuses the bytes, with this message.
    Frame(&'static str),
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Envelope(bytes) => {
                write!(f, "its envelope '{}' is not one that this release reads", bytes.escape_ascii())
            }
            Self::Header => f.write_str("the header of a piece is wrong"),
            Self::Checksum => f.write_str("the checksum of a piece is wrong"),
            Self::TooLong(limit) => write!(f, "a frame expands to more than {limit} bytes"),
            Self::Frame(message) => write!(f, "zstd refuses a frame: {message}"),
        }
    }
}

impl std::error::Error for Damage {}
