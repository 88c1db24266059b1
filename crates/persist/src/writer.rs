//! Writes RDB, in the oldest version and encodings that can carry the data; the layout is in [`crate::format`].
//!
//! ```text
//!   values ──► buffer of 64 KiB ──► checksum ──► sink
//!   long strings and packed values ──►┘            (they skip the buffer, and are not copied)
//! ```
//!
//! Packed values are written as they stand in memory, unless readers disagree on those bytes (`writer/disputed.rs`).
//! The caller calls the methods in the order of
//! `aux* function* (select_db resize_db KEY*)* finish`. A value in parts is begun with the number of its parts, and exactly so many must follow; that is asserted,
//! since the data would be unreadable otherwise.
//!
//! Limits: modules' values cannot be written.

use alloc::format;
use alloc::vec::Vec;

use base::listpack::{Backlen, has_disputed};
use base::num::{I64_TEXT_MAX, format_i64, parse_i64};
use base::stream::StreamFormat;
use crc_fast::{CrcAlgorithm, Digest};

pub use crate::error::SinkError;
use crate::format::{VERSION_MAX, VERSION_VALKEY, kind, opcode};
use crate::lzf::Compressor;
use crate::visitor::KeyMeta;

mod backoff;
mod disputed;
mod stream;

use backoff::Backoff;
pub use disputed::list_nodes_of;

/// The size of the buffer in bytes.
const BUFFER_LEN: usize = 64 * 1024;
/// From this length in bytes on, copying into the buffer costs more than an additional call of the sink.
const DIRECT_LEN: usize = 16 * 1024;
/// The most bytes that the sink gets at once, since it may copy them.
const SEND_LEN_MAX: usize = 256 * 1024;
/// The most compressed bytes of one string that are kept in memory. A longer result is only measured, and made again as it is written.
const COMPRESSED_LEN_MAX: usize = 1024 * 1024;
/// Strings up to this length in bytes are not compressed.
const COMPRESS_MIN: usize = 20;
/// Lengths of the strings that are tried for a sink that prefers speed. If one shrinks to a quarter it consists of long matches, and finding
/// those costs less than moving the bytes.
const CHEAP_LENS: core::ops::Range<usize> = 512..BUFFER_LEN;
/// After such a string did not shrink enough, this many are not tried.
const CHEAP_SKIPS: u32 = 256;
/// The first version with expiries of fields.
pub const VERSION_FIELD_EXPIRY: u32 = 12;

/// Takes what is written.
pub trait Sink {
    /// Takes all of `bytes`, which are not empty.
    ///
    /// # Errors
    /// They could not be taken; what has been written is then incomplete.
    fn write(&mut self, bytes: &[u8]) -> Result;

    /// Whether fewer bytes are worth the time that compressing them takes. If not, only very repetitive strings are compressed.
    fn saves_bytes(&self) -> bool {
        true
    }
}

impl Sink for Vec<u8> {
    fn write(&mut self, bytes: &[u8]) -> Result {
        self.extend_from_slice(bytes);
        Ok(())
    }
}

impl<K: Sink + ?Sized> Sink for &mut K {
    fn write(&mut self, bytes: &[u8]) -> Result {
        (**self).write(bytes)
    }

    fn saves_bytes(&self) -> bool {
        (**self).saves_bytes()
    }
}

/// How to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriterOptions {
    /// The version in the header, from 10 to 14, or 80 for Valkey 9.
    pub version: u32,
    /// Whether strings of more than 20 bytes are compressed where that makes them shorter.
    pub compress: bool,
    /// Whether a checksum is made.
    pub checksum: bool,
}

impl Default for WriterOptions {
    /// Version 10, which Redis 7.0 reads, compressed and with checksum.
    fn default() -> WriterOptions {
        WriterOptions { version: 10, compress: true, checksum: true }
    }
}

/// What a writer knows at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// How many bytes were written, checksum included.
    pub bytes: u64,
    /// The checksum, or 0 if none was to be made.
    pub checksum: u64,
}

type Result<T = ()> = core::result::Result<T, SinkError>;

/// What a long string compresses to.
struct Compressed {
    /// The length of the whole result in bytes.
    len: usize,
    /// The result for the first `start_pieces` pieces.
    start: Vec<u8>,
    start_pieces: usize,
}

/// Writes one RDB file or stream.
pub struct Writer<K> {
    sink: K,
    options: WriterOptions,
    buffer: Vec<u8>,
    digest: Option<Digest>,
    sent: u64,
    compressor: Compressor,
    compressed: Vec<u8>,
    backoff: Backoff,
    /// What is left of [`CHEAP_SKIPS`].
    skips: u32,
    /// How many parts of the current value are to come.
    parts: u64,
    /// The base of the expiries of the current hash, if it has any.
    least_expire_ms: Option<i64>,
    /// The format of the current stream.
    stream_format: StreamFormat,
    /// The form for disputed entries of streams.
    backlen: Backlen,
    /// Whether names, expiries, header and end are left out, as for a `DUMP` payload.
    bare: bool,
}

impl<K: Sink> Writer<K> {
    /// Begins a file: the header.
    ///
    /// # Errors
    /// Those of the sink, here and in all other methods.
    pub fn new(sink: K, options: WriterOptions) -> Result<Writer<K>> {
        let mut writer = Writer::bare(sink, options);
        writer.bare = false;
        let magic = if options.version == VERSION_VALKEY { "VALKEY" } else { "REDIS0" };
        writer.put(format!("{magic}{:03}", options.version).as_bytes())?;
        Ok(writer)
    }

    /// A writer of a single value, without its key.
    pub(crate) fn bare(sink: K, options: WriterOptions) -> Writer<K> {
        assert!(
            matches!(options.version, 10..=VERSION_MAX | VERSION_VALKEY),
            "only versions 10 to 14 and 80 can be written"
        );
        Writer {
            sink,
            options,
            buffer: Vec::new(),
            digest: options.checksum.then(|| Digest::new(CrcAlgorithm::Crc64Redis)),
            sent: 0,
            compressor: Compressor::new(),
            compressed: Vec::new(),
            backoff: Backoff::new(),
            skips: 0,
            parts: 0,
            least_expire_ms: None,
            stream_format: StreamFormat::Plain,
            backlen: Backlen::Long,
            bare: true,
        }
    }

    /// How many bytes have been written, buffered ones included.
    pub fn bytes(&self) -> u64 {
        self.sent + self.buffer.len() as u64
    }

    /// The version that is being written.
    pub fn version(&self) -> u32 {
        self.options.version
    }

    /// A named fact about the file.
    pub fn aux(&mut self, name: &[u8], value: &[u8]) -> Result {
        self.opcode(opcode::AUX)?;
        self.text(name)?;
        self.text(value)
    }

    /// The source of a function library.
    pub fn function(&mut self, source: &[u8]) -> Result {
        self.opcode(opcode::FUNCTION2)?;
        self.text(source)
    }

    /// The keys that follow belong to database `index`.
    pub fn select_db(&mut self, index: u64) -> Result {
        self.opcode(opcode::SELECT_DB)?;
        self.len(index)
    }

    /// How many keys, and how many with expiry, the database has: a hint for the reader.
    pub fn resize_db(&mut self, keys: u64, expires: u64) -> Result {
        self.opcode(opcode::RESIZE_DB)?;
        self.len(keys)?;
        self.len(expires)
    }

    /// A string.
    pub fn string(&mut self, meta: &KeyMeta<'_>, value: &[u8]) -> Result {
        self.head(meta, kind::STRING)?;
        self.text(value)
    }

    /// A long string that is given in pieces.
    pub fn string_pieces<'a>(&mut self, meta: &KeyMeta<'_>, pieces: impl Iterator<Item = &'a [u8]> + Clone) -> Result {
        self.head(meta, kind::STRING)?;
        self.long_text(pieces)
    }

    /// A string that is the text of an integer.
    pub fn int(&mut self, meta: &KeyMeta<'_>, value: i64) -> Result {
        self.head(meta, kind::STRING)?;
        self.int_text(value)
    }

    /// A hash in a listpack: field, value, field, value, and so on.
    pub fn hash_listpack(&mut self, meta: &KeyMeta<'_>, listpack: &[u8]) -> Result {
        if has_disputed(listpack) {
            return self.unpacked_hash(meta, listpack);
        }
        self.head(meta, kind::HASH_LISTPACK)?;
        self.text(listpack)
    }

    /// A sorted set in a listpack: member, score, member, score, and so on, in order.
    pub fn zset_listpack(&mut self, meta: &KeyMeta<'_>, listpack: &[u8]) -> Result {
        if has_disputed(listpack) {
            return self.unpacked_zset(meta, listpack);
        }
        self.head(meta, kind::ZSET_LISTPACK)?;
        self.text(listpack)
    }

    /// A set in an intset.
    pub fn set_intset(&mut self, meta: &KeyMeta<'_>, intset: &[u8]) -> Result {
        self.head(meta, kind::SET_INTSET)?;
        self.text(intset)
    }

    /// A list of so many nodes, which [`Writer::list_packed_node`] and [`Writer::list_plain_node`] write.
    pub fn list_begin(&mut self, meta: &KeyMeta<'_>, nodes: u64) -> Result {
        self.begin(meta, kind::LIST_QUICKLIST_2, nodes)
    }

    /// A node of the list: a listpack of less than 65535 elements, since Redis counts those of a node with 16 bits and would
    /// lose the others; a longer one is an error. It counts as [`list_nodes_of`] nodes.
    pub fn list_packed_node(&mut self, listpack: &[u8]) -> Result {
        if listpack.get(4..6) == Some(&[0xff, 0xff]) {
            return Err(SinkError::new("a node of a list has more than 65534 elements"));
        }
        if has_disputed(listpack) {
            return self.list_nodes_apart(listpack);
        }
        self.part();
        self.put(&[2])?;
        self.text(listpack)
    }

    /// A node of the list: one element by itself.
    pub fn list_plain_node(&mut self, item: &[u8]) -> Result {
        self.part();
        self.put(&[1])?;
        // Redis expects the bytes here even where they are the text of an integer.
        self.bytes_text(item)
    }

    /// A set of so many members, which [`Writer::set_member`] writes.
    pub fn set_begin(&mut self, meta: &KeyMeta<'_>, members: u64) -> Result {
        self.begin(meta, kind::SET, members)
    }

    /// A member of the set.
    pub fn set_member(&mut self, member: &[u8]) -> Result {
        self.part();
        self.text(member)
    }

    /// A hash of so many fields, which [`Writer::hash_field`] writes.
    pub fn hash_begin(&mut self, meta: &KeyMeta<'_>, fields: u64) -> Result {
        self.least_expire_ms = None;
        self.begin(meta, kind::HASH, fields)
    }

    /// A field of the hash and its value.
    pub fn hash_field(&mut self, field: &[u8], value: &[u8]) -> Result {
        self.part();
        self.text(field)?;
        self.text(value)
    }

    /// A hash of so many fields, some of which expire, at `least_expire_ms` the first. [`Writer::expiring_field`] writes them.
    /// It needs version 12 or 80.
    pub fn expiring_hash_begin(&mut self, meta: &KeyMeta<'_>, fields: u64, least_expire_ms: i64) -> Result {
        assert!(self.options.version >= VERSION_FIELD_EXPIRY, "expiries of fields came with version 12");
        assert!(least_expire_ms >= 0, "fields expire after 1970");
        self.least_expire_ms = Some(least_expire_ms);
        if self.options.version == VERSION_VALKEY {
            return self.begin(meta, kind::HASH_2, fields);
        }
        self.head(meta, kind::HASH_METADATA)?;
        self.put(&least_expire_ms.to_le_bytes())?;
        self.parts = fields;
        self.len(fields)
    }

    /// A field of either kind of hash, its value, and when it expires in milliseconds since 1970.
    pub fn expiring_field(&mut self, field: &[u8], value: &[u8], expire_ms: Option<i64>) -> Result {
        let Some(least_expire_ms) = self.least_expire_ms else {
            assert!(expire_ms.is_none(), "the hash was begun without expiries");
            return self.hash_field(field, value);
        };
        if self.options.version == VERSION_VALKEY {
            self.hash_field(field, value)?;
            return self.put(&expire_ms.unwrap_or(-1).to_le_bytes());
        }
        self.part();
        let after = expire_ms.map_or(0, |expire_ms| {
            let after = expire_ms.checked_sub(least_expire_ms).and_then(|after| u64::try_from(after).ok());
            after.expect("no field expires before the least expiry") + 1
        });
        self.len(after)?;
        self.text(field)?;
        self.text(value)
    }

    /// A sorted set of so many members, which [`Writer::zset_member`] writes.
    pub fn zset_begin(&mut self, meta: &KeyMeta<'_>, members: u64) -> Result {
        self.begin(meta, kind::ZSET_2, members)
    }

    /// A member of the sorted set and its score, which is not NaN. Redis reads fastest from the greatest to the least.
    pub fn zset_member(&mut self, member: &[u8], score: f64) -> Result {
        assert!(!score.is_nan(), "a score is a number");
        self.part();
        self.text(member)?;
        self.put(&score.to_le_bytes())
    }

    /// Ends the file: the end mark and the checksum.
    pub fn finish(mut self) -> Result<(K, Written)> {
        self.opcode(opcode::EOF)?;
        self.flush()?;
        let checksum = self.digest.take().map_or(0, |digest| digest.finalize());
        self.put(&checksum.to_le_bytes())?;
        self.flush()?;
        Ok((self.sink, Written { bytes: self.sent, checksum }))
    }

    /// Ends a single value.
    pub(crate) fn finish_bare(mut self) -> Result<K> {
        assert_eq!(self.parts, 0, "all parts of the value have been written");
        self.flush()?;
        Ok(self.sink)
    }

    fn opcode(&mut self, opcode: u8) -> Result {
        assert_eq!(self.parts, 0, "all parts of the value before have been written");
        self.put(&[opcode])
    }

    fn head(&mut self, meta: &KeyMeta<'_>, kind: u8) -> Result {
        assert_eq!(self.parts, 0, "all parts of the value before have been written");
        if self.bare {
            return self.put(&[kind]);
        }
        if let Some(expire_ms) = meta.expire_ms {
            let [a, b, c, d, e, f, g, h] = expire_ms.to_le_bytes();
            self.put(&[opcode::EXPIRE_MS, a, b, c, d, e, f, g, h])?;
        }
        if let Some(idle_s) = meta.idle_s {
            self.put(&[opcode::IDLE])?;
            self.len(idle_s)?;
        }
        if let Some(freq) = meta.freq {
            self.put(&[opcode::FREQ, freq])?;
        }
        self.put(&[kind])?;
        self.text(meta.key)
    }

    fn begin(&mut self, meta: &KeyMeta<'_>, kind: u8, parts: u64) -> Result {
        self.head(meta, kind)?;
        self.parts = parts;
        self.len(parts)
    }

    fn part(&mut self) {
        self.parts = self.parts.checked_sub(1).expect("no more parts are written than were begun");
    }

    fn len(&mut self, len: u64) -> Result {
        if len < 1 << 6 {
            self.put(&[len as u8])
        } else if len < 1 << 14 {
            self.put(&[0x40 | (len >> 8) as u8, len as u8])
        } else if let Ok(len) = u32::try_from(len) {
            let [a, b, c, d] = len.to_be_bytes();
            self.put(&[0x80, a, b, c, d])
        } else {
            self.put(&[0x81])?;
            self.put(&len.to_be_bytes())
        }
    }

    /// A string in its shortest encoding.
    fn text(&mut self, text: &[u8]) -> Result {
        // No integer of 32 bits has more than 11 characters.
        if text.len() <= 11
            && let Some(value) = parse_i64(text)
            && i32::try_from(value).is_ok()
        {
            return self.int_text(value);
        }
        self.bytes_text(text)
    }

    /// The length that a string has to shrink to, if compressing it is to be tried.
    fn compressed_len_max(&mut self, len: usize) -> Option<usize> {
        if !self.options.compress || len <= COMPRESS_MIN {
            None
        } else if self.sink.saves_bytes() {
            self.backoff.tries(len).then_some(len - 4)
        } else if CHEAP_LENS.contains(&len) {
            self.skips = self.skips.saturating_sub(1);
            (self.skips == 0).then_some(len / 4)
        } else {
            None
        }
    }

    /// Writes a string of any length with bounded memory. LZF has no header and only relative references, so compressed pieces can be
    /// concatenated.
    fn long_text<'a>(&mut self, pieces: impl Iterator<Item = &'a [u8]> + Clone) -> Result {
        let len: usize = pieces.clone().map(<[u8]>::len).sum();
        let mut pieces = pieces.flat_map(|piece| piece.chunks(BUFFER_LEN));
        let is_wanted = self.options.compress && self.sink.saves_bytes() && self.backoff.tries(len);
        let mut tried = None;
        if is_wanted {
            tried = self.try_compressing(pieces.clone(), len.saturating_sub(4));
            self.backoff.note(len, tried.as_ref().map(|tried| tried.len));
        }
        let Some(tried) = tried else {
            self.len(len as u64)?;
            return pieces.try_for_each(|piece| self.put(piece));
        };
        self.put(&[0xc3])?;
        self.len(tried.len as u64)?;
        self.len(len as u64)?;
        let end = self.bytes() + tried.len as u64;
        self.put(&tried.start)?;
        let mut compressed = tried.start;
        for piece in pieces.skip(tried.start_pieces) {
            self.compressor.compress(piece, usize::MAX, &mut compressed);
            self.put(&compressed)?;
        }
        assert_eq!(self.bytes(), end, "a piece compresses to the same bytes each time");
        Ok(())
    }

    /// Compresses pieces, unless that takes more than `len_max` bytes.
    fn try_compressing<'a>(&mut self, pieces: impl Iterator<Item = &'a [u8]>, len_max: usize) -> Option<Compressed> {
        let mut result = Compressed { len: 0, start: Vec::new(), start_pieces: 0 };
        for piece in pieces {
            if !self.compressor.compress(piece, len_max - result.len, &mut self.compressed) {
                return None;
            }
            result.len += self.compressed.len();
            if result.len <= COMPRESSED_LEN_MAX {
                result.start.extend_from_slice(&self.compressed);
                result.start_pieces += 1;
            }
        }
        Some(result)
    }

    fn bytes_text(&mut self, text: &[u8]) -> Result {
        if text.len() > SEND_LEN_MAX {
            return self.long_text([text].into_iter());
        }
        if let Some(len_max) = self.compressed_len_max(text.len()) {
            let mut compressed = core::mem::take(&mut self.compressed);
            let shorter = self.compressor.compress(text, len_max, &mut compressed);
            self.skips = if shorter { 0 } else { CHEAP_SKIPS };
            // A hurried attempt demands far more, so its failure does not show that the string cannot shrink.
            if self.sink.saves_bytes() {
                self.backoff.note(text.len(), shorter.then_some(compressed.len()));
            }
            if shorter {
                self.put(&[0xc3])?;
                self.len(compressed.len() as u64)?;
                self.len(text.len() as u64)?;
                self.put(&compressed)?;
            }
            self.compressed = compressed;
            if shorter {
                return Ok(());
            }
        }
        self.len(text.len() as u64)?;
        self.put(text)
    }

    fn int_text(&mut self, value: i64) -> Result {
        if let Ok(value) = i8::try_from(value) {
            self.put(&[0xc0, value.cast_unsigned()])
        } else if let Ok(value) = i16::try_from(value) {
            let [a, b] = value.to_le_bytes();
            self.put(&[0xc1, a, b])
        } else if let Ok(value) = i32::try_from(value) {
            let [a, b, c, d] = value.to_le_bytes();
            self.put(&[0xc2, a, b, c, d])
        } else {
            let mut buffer = [0; I64_TEXT_MAX];
            let text = format_i64(value, &mut buffer);
            self.len(text.len() as u64)?;
            self.put(text)
        }
    }

    #[inline]
    fn put(&mut self, bytes: &[u8]) -> Result {
        if self.buffer.len() + bytes.len() > BUFFER_LEN || bytes.len() >= DIRECT_LEN {
            return self.put_slowly(bytes);
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    #[cold]
    fn put_slowly(&mut self, bytes: &[u8]) -> Result {
        self.flush()?;
        if bytes.len() < DIRECT_LEN {
            self.buffer.extend_from_slice(bytes);
            return Ok(());
        }
        self.send(bytes)
    }

    fn send(&mut self, bytes: &[u8]) -> Result {
        if let Some(digest) = &mut self.digest {
            digest.update(bytes);
        }
        self.sent += bytes.len() as u64;
        bytes.chunks(SEND_LEN_MAX).try_for_each(|chunk| self.sink.write(chunk))
    }

    fn flush(&mut self) -> Result {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let mut buffer = core::mem::take(&mut self.buffer);
        self.send(&buffer)?;
        buffer.clear();
        self.buffer = buffer;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Hurried;

    impl Sink for Hurried {
        fn write(&mut self, _: &[u8]) -> Result {
            Ok(())
        }

        fn saves_bytes(&self) -> bool {
            false
        }
    }

    #[test]
    fn compression_pauses_after_many_random_strings_and_resumes_with_the_first_that_shrinks() {
        let mut writer = Writer::bare(Vec::new(), WriterOptions::default());
        let mut rng = base::rng::Rng::new(1);
        let mut pauses = Vec::new();

        for _ in 0..5 {
            for _ in 0..5000 {
                let random: Vec<u8> = (0..64).map(|_| rng.next_u64() as u8).collect();
                writer.bytes_text(&random).unwrap();
            }

            let mut shrinks = || {
                let before = writer.bytes();
                writer.bytes_text(&[0; 64]).unwrap();
                writer.bytes() - before < 64
            };
            pauses.push((0..100).position(|_| shrinks()).expect("a sample comes soon"));
            assert!((0..100).all(|_| shrinks()));
        }
        assert!(pauses.iter().any(|pause| *pause > 0), "{pauses:?}");
    }

    #[test]
    fn a_sink_that_prefers_speed_gets_only_very_repetitive_strings_compressed() {
        let mut writer = Writer::bare(Hurried, WriterOptions::default());
        let mut shrinks = |text: &[u8]| {
            writer.buffer.clear();
            writer.bytes_text(text).unwrap();
            writer.buffer.len() < text.len()
        };
        let twice: Vec<u8> = (0..=255).chain(0..=255).collect();
        assert!(shrinks(&[0; 512]) && !shrinks(&[0; 511]) && !shrinks(&twice));
        assert_eq!((1..1000).find(|_| shrinks(&[0; 512])), Some(CHEAP_SKIPS));
    }
}
