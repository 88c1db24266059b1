//! The bytes of an object: a header, compressed records, and the object's own name.
//!
//! ```text
//!   "RKARCH" version   kind length payload checksum   …   'N' length name checksum
//! ```
//!
//! Each checksum is seeded with the previous checksum. So a record is verified before it is used, and no record can be dropped or moved
//! unnoticed.

use crate::format::cut::Cut;
use crate::format::error::{Damage, Fault, StoreError};
use crate::format::name::Name;
use crate::format::{Fields, VERSION};
use std::cell::RefCell;
use std::io::{self, Read};
use xxhash_rust::xxh3::xxh3_64_with_seed;
use zstd::bulk::Decompressor;

const MAGIC: &[u8; 6] = b"RKARCH";
/// A writer ends a record at about this many bytes before compression.
pub const BLOCK_BYTES: usize = 256 << 10;
/// Commands that arrive within the same interval of this length share a mark.
pub(crate) const MARK_MS: i64 = 10;
/// The maximum size of a record, both before and after compression.
const RECORD_BYTES_MAX: usize = 4 << 20;
/// zstd's fastest regular level: the archiver must keep up with a primary on one core.
const LEVEL: i32 = 1;
const DB_UNKNOWN: u32 = u32::MAX;

/// The kinds of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Snapshot = b'R' as isize,
    Stream = b'S' as isize,
    Cut = b'C' as isize,
    Name = b'N' as isize,
}

/// The time at which the stream had arrived up to a point outside all transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// How many bytes of the block lie before the mark.
    pub end: usize,
    /// Unix milliseconds.
    pub at_ms: i64,
}

/// Bytes of a stream. Those after the last mark belong to a mark of a later block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Block {
    /// The database that is selected at the last mark before the block, if it is known.
    pub db: Option<u32>,
    /// The marks, in order.
    pub marks: Vec<Mark>,
    /// The bytes.
    pub bytes: Vec<u8>,
}

/// The content of a record.
#[derive(Debug, PartialEq, Eq)]
pub enum Record {
    /// Bytes of an RDB file.
    Snapshot(Vec<u8>),
    /// Bytes of a stream.
    Stream(Block),
    /// A cut of a cluster.
    Cut(Cut),
}

/// Encodes the records of one object. A copy of the writer can continue from the same point.
#[derive(Clone, Copy, Debug, Default)]
pub struct Writer {
    checksum: u64,
    len: u64,
}

impl Writer {
    /// How many encoded bytes the writer has returned.
    pub fn written(&self) -> u64 {
        self.len
    }

    /// The record for at most [`BLOCK_BYTES`] of an RDB file.
    pub fn snapshot(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.compressed(Kind::Snapshot, bytes)
    }

    pub(crate) fn stream(&mut self, db: Option<u32>, marks: &[Mark], bytes: &[u8]) -> Vec<u8> {
        let mut payload = Vec::with_capacity(8 + 12 * marks.len() + bytes.len());
        payload.extend(db.unwrap_or(DB_UNKNOWN).to_le_bytes());
        payload.extend((marks.len() as u32).to_le_bytes());
        for mark in marks {
            payload.extend((mark.end as u32).to_le_bytes());
            payload.extend(mark.at_ms.to_le_bytes());
        }
        payload.extend_from_slice(bytes);
        self.compressed(Kind::Stream, &payload)
    }

    pub(crate) fn cut(&mut self, cut: &Cut) -> Vec<u8> {
        self.compressed(Kind::Cut, &cut.encode())
    }

    /// Encodes the last record, which holds the object's name.
    pub fn finish(mut self, name: &Name) -> Vec<u8> {
        self.record(Kind::Name, name.to_string().as_bytes())
    }

    fn compressed(&mut self, kind: Kind, payload: &[u8]) -> Vec<u8> {
        assert!(payload.len() <= RECORD_BYTES_MAX / 2, "a record must stay readable");
        self.record(kind, &zstd::bulk::compress(payload, LEVEL).expect("any bytes can be compressed"))
    }

    pub(crate) fn record(&mut self, kind: Kind, payload: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(payload.len() + 21);
        if self.len == 0 {
            out.extend(MAGIC);
            out.extend(VERSION.to_le_bytes());
        }
        let start = out.len();
        out.push(kind as u8);
        out.extend((payload.len() as u32).to_le_bytes());
        out.extend_from_slice(payload);
        self.checksum = xxh3_64_with_seed(&out[start..], self.checksum);
        out.extend(self.checksum.to_le_bytes());
        self.len += out.len() as u64;
        out
    }
}

impl Block {
    fn decode(payload: &[u8]) -> Option<Self> {
        let mut fields = Fields(payload);
        let db = Some(u32::from_le_bytes(fields.take()?)).filter(|db| *db != DB_UNKNOWN);
        let mut marks = Vec::new();
        for _ in 0..u32::from_le_bytes(fields.take()?) {
            let end = u32::from_le_bytes(fields.take()?) as usize;
            marks.push(Mark { end, at_ms: i64::from_le_bytes(fields.take()?) });
        }
        let is_inside = marks.last().is_none_or(|mark| mark.end <= fields.0.len());
        (is_inside && marks.is_sorted_by_key(|mark| mark.end)).then(|| Self { db, marks, bytes: fields.0.to_vec() })
    }
}

/// Reads and verifies an object. Only the last record shows that the object is complete and has the right name, so callers must read to the
/// end.
pub struct Reader<R> {
    input: R,
    name: Name,
    /// Bytes that were read.
    at: u64,
    record_at: u64,
    checksum: u64,
    stream_bytes: u64,
    has_unmarked: bool,
    has_ended: bool,
}

impl<R: Read> Reader<R> {
    /// A reader of the object that the store has under `name`.
    pub fn new(name: Name, input: R) -> Self {
        Self { input, name, at: 0, record_at: 0, checksum: 0, stream_bytes: 0, has_unmarked: false, has_ended: false }
    }

    /// How many bytes of the object have been read.
    pub fn bytes_read(&self) -> u64 {
        self.at
    }

    /// The next record, or `None` at the verified end.
    pub fn next_record(&mut self) -> Result<Option<Record>, Fault> {
        let Some((kind, stored)) = self.next_stored()? else { return Ok(None) };
        let record = decompress(&stored).and_then(|payload| match kind {
            Kind::Snapshot => Some(Record::Snapshot(payload)),
            Kind::Stream => Block::decode(&payload).map(Record::Stream),
            Kind::Cut => Cut::decode(&payload).map(Record::Cut),
            Kind::Name => None,
        });
        let record = record.ok_or_else(|| self.damaged(Damage::Malformed(self.record_at)))?;
        if let (Record::Stream(block), Name::Segment(segment)) = (&record, &self.name) {
            self.stream_bytes += block.bytes.len() as u64;
            self.has_unmarked = block.marks.last().is_none_or(|mark| mark.end < block.bytes.len());
            if self.stream_bytes > segment.end - segment.start {
                return Err(self.damaged(Damage::Malformed(self.record_at)));
            }
        }
        Ok(Some(record))
    }

    /// Reads the rest, and so verifies the whole object.
    pub fn finish(&mut self) -> Result<(), Fault> {
        while self.next_record()?.is_some() {}
        let is_complete = match self.name {
            Name::Segment(segment) => self.stream_bytes == segment.end - segment.start && !self.has_unmarked,
            Name::Base(_) | Name::Cuts(_) => true,
        };
        if is_complete { Ok(()) } else { Err(self.damaged(Damage::Malformed(self.record_at))) }
    }

    /// The next record as it is stored, which a merge copies.
    pub(crate) fn next_stored(&mut self) -> Result<Option<(Kind, Vec<u8>)>, Fault> {
        if self.has_ended {
            return Ok(None);
        }
        let mut bytes = Vec::new();
        if self.at == 0 {
            self.read(8, &mut bytes)?;
            let version = u16::from_le_bytes([bytes[6], bytes[7]]);
            if !bytes.starts_with(MAGIC) {
                return Err(self.damaged(Damage::NoObject));
            } else if version != VERSION {
                return Err(self.damaged(Damage::Version(version)));
            }
            bytes.clear();
        }
        self.record_at = self.at;
        self.read(5, &mut bytes)?;
        let len = u32::from_le_bytes([bytes[1], bytes[2], bytes[3], bytes[4]]) as usize;
        if len > RECORD_BYTES_MAX {
            return Err(self.damaged(Damage::Altered(self.record_at)));
        }
        self.read(len + 8, &mut bytes)?;
        let (summed, checksum) = bytes.split_at(5 + len);
        self.checksum = xxh3_64_with_seed(summed, self.checksum);
        if checksum != self.checksum.to_le_bytes() {
            return Err(self.damaged(Damage::Altered(self.record_at)));
        }
        let kind = match self.name {
            Name::Base(_) => Kind::Snapshot,
            Name::Segment(_) => Kind::Stream,
            Name::Cuts(_) => Kind::Cut,
        };
        if summed[0] == kind as u8 {
            Ok(Some((kind, summed[5..].to_vec())))
        } else if summed[0] == Kind::Name as u8 {
            self.end(&summed[5..]).map(|()| None)
        } else {
            Err(self.damaged(Damage::Malformed(self.record_at)))
        }
    }

    fn end(&mut self, own_name: &[u8]) -> Result<(), Fault> {
        if own_name != self.name.to_string().as_bytes() {
            let shown = String::from_utf8_lossy(&own_name[..own_name.len().min(256)]).into_owned();
            return Err(self.damaged(Damage::Renamed(shown)));
        }
        if io::copy(&mut self.input.by_ref().take(1), &mut io::sink()).map_err(|error| self.failed(error))? > 0 {
            return Err(self.damaged(Damage::Altered(self.at)));
        }
        self.has_ended = true;
        Ok(())
    }

    /// Appends `len` bytes. The vector grows only with what arrives.
    fn read(&mut self, len: usize, out: &mut Vec<u8>) -> Result<(), Fault> {
        let read = self.input.by_ref().take(len as u64).read_to_end(out).map_err(|error| self.failed(error))?;
        self.at += read as u64;
        if read < len { Err(self.damaged(Damage::Truncated(self.at))) } else { Ok(()) }
    }

    /// Converts an I/O error. `NotFound` means a missing object: a merge can delete an object while a broken download is being resumed.
    fn failed(&self, error: io::Error) -> Fault {
        if error.kind() == io::ErrorKind::NotFound {
            Fault::Missing(Box::new(self.name))
        } else {
            StoreError::from(error).into()
        }
    }

    fn damaged(&self, damage: Damage) -> Fault {
        Fault::Damaged(Box::new(self.name), damage)
    }
}

fn decompress(stored: &[u8]) -> Option<Vec<u8>> {
    thread_local! {
        /// Creating a context takes longer than decompressing a small record.
        static CONTEXT: RefCell<Decompressor<'static>> = RefCell::default();
    }

    let len = zstd::zstd_safe::get_frame_content_size(stored).ok()??;
    let len = usize::try_from(len).ok().filter(|len| *len <= RECORD_BYTES_MAX)?;
    CONTEXT.with_borrow_mut(|context| context.decompress(stored, len)).ok()
}
