//! Reads one key page by page, and reduces it to a fingerprint that is the same on every product.
//!
//! `DUMP` would be shorter, but it shows the encoding, and needs the whole value in memory. Elements whose order is part of the
//! value are chained into the hash. The hashes of the others are added up, so neither their order nor the pages matter.

use super::wire::{ReadError, Wire, unexpected};
use std::hash::BuildHasher;

/// How much of a string one request reads.
const CHUNK_BYTES: u64 = 256 << 10;
/// Elements in a key's first page. Later pages grow up to [`PAGE_MAX`] while they stay below [`CHUNK_BYTES`].
const PAGE_FIRST: u64 = 16;
const PAGE_MAX: u64 = 1024;
/// No stream entry can follow this one.
const LAST_ID: &[u8] = b"18446744073709551615-18446744073709551615";

/// What is compared of a key.
#[derive(Clone, Debug, Default, Hash)]
pub struct Fingerprint {
    /// The reply of `TYPE`, or `None` if the key is missing.
    pub kind: Option<String>,
    /// When it expires, in Unix milliseconds.
    pub expires_ms: Option<i64>,
    pub value: u64,
    /// The hash of the times at which a hash's fields expire.
    pub field_expiries: u64,
    /// The type is unknown here, so `value` is the hash of its `DUMP`.
    pub is_dumped: bool,
    /// It is a stream with consumer groups.
    pub has_groups: bool,
    /// The key was replaced or deleted while it was read.
    pub is_torn: bool,
}

/// The request that comes next.
#[derive(Debug)]
enum Step {
    Type,
    Expiry,
    String { offset: u64 },
    List { index: u64 },
    SortedSet { rank: u64 },
    Set { cursor: Vec<u8> },
    Hash { cursor: Vec<u8> },
    FieldExpiries { fields: Vec<Vec<u8>>, cursor: Vec<u8> },
    Entries { start: Vec<u8> },
    LastId,
    Groups,
    Pending { group: Vec<u8>, start: Vec<u8>, others: Vec<Vec<u8>> },
    Dump,
    Done,
}

/// How much of a key is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Only whether it exists.
    Type,
    /// All that replication keeps equal.
    All,
    /// Also how often a stream's pending entries were delivered, and how many consumers its groups have.
    Deliveries,
}

/// A key that is being read.
#[derive(Debug)]
pub struct Reading<'a> {
    key: &'a [u8],
    depth: Depth,
    step: Step,
    page: u64,
    print: Fingerprint,
}

impl<'a> Reading<'a> {
    pub fn new(key: &'a [u8], depth: Depth) -> Self {
        Self { key, depth, step: Step::Type, page: PAGE_FIRST, print: Fingerprint::default() }
    }

    pub fn is_done(&self) -> bool {
        matches!(self.step, Step::Done)
    }

    /// Whether the next reply holds elements, and so may be large.
    pub fn reads_value(&self) -> bool {
        !matches!(self.step, Step::Type | Step::Expiry | Step::FieldExpiries { .. } | Step::Done)
    }

    pub fn finish(self) -> Fingerprint {
        self.print
    }

    /// Appends the next request, and returns its command as an ACL rule names it.
    pub fn request(&self, out: &mut Vec<u8>) -> &'static str {
        let text = |number: u64| number.to_string().into_bytes();
        let (from, len) = match self.step {
            Step::String { offset } => (offset, CHUNK_BYTES),
            Step::List { index: from } | Step::SortedSet { rank: from } => (from, self.page),
            Step::FieldExpiries { ref fields, .. } => (0, fields.len() as u64),
            Step::Type | Step::Expiry | Step::Set { .. } | Step::Hash { .. } | Step::Entries { .. } => (0, self.page),
            Step::LastId | Step::Groups | Step::Pending { .. } | Step::Dump | Step::Done => (0, self.page),
        };
        let (first, last, count) = (text(from), text(from + len - 1), text(len));
        let (command, arguments): (&str, Vec<&[u8]>) = match &self.step {
            Step::Type | Step::Done => ("type", vec![]),
            Step::Expiry => ("pexpiretime", vec![]),
            Step::String { .. } => ("getrange", vec![&first, &last]),
            Step::List { .. } => ("lrange", vec![&first, &last]),
            Step::SortedSet { .. } => ("zrange", vec![&first, &last, b"withscores"]),
            Step::Set { cursor } => ("sscan", vec![cursor, b"count", &count]),
            Step::Hash { cursor } => ("hscan", vec![cursor, b"count", &count]),
            Step::FieldExpiries { fields, .. } => {
                ("hpexpiretime", [&b"fields"[..], &count].into_iter().chain(fields.iter().map(Vec::as_slice)).collect())
            }
            Step::Entries { start } => ("xrange", vec![start, b"+", b"count", &count]),
            Step::LastId => ("xinfo|stream", vec![]),
            Step::Groups => ("xinfo|groups", vec![]),
            Step::Pending { group, start, .. } => ("xpending", vec![group, start, b"+", &count]),
            Step::Dump => ("dump", vec![]),
        };
        let words: Vec<&[u8]> = command.split('|').map(str::as_bytes).chain([self.key]).chain(arguments).collect();
        resp::encode_command(out, words.into_iter());
        command
    }

    /// Reads the reply to the last request. `has_field_expiry` becomes false once the server has shown that it lacks the feature.
    pub fn take_reply(&mut self, wire: &mut Wire, has_field_expiry: &mut bool) -> Result<(), ReadError> {
        let (is_page, read_before) = (self.reads_value(), wire.bytes);
        let step = std::mem::replace(&mut self.step, Step::Done);
        match self.next(step, wire, has_field_expiry) {
            Ok(step) => self.step = step,
            Err(ReadError::Refused(error)) if is_sign_of_change(&error) => self.print.is_torn = true,
            Err(error) => return Err(error),
        }
        if is_page {
            self.page =
                (self.page * CHUNK_BYTES / (wire.bytes - read_before).max(1)).clamp(1, PAGE_MAX.min(self.page * 4));
        }
        Ok(())
    }

    fn chain(&mut self, wire: &Wire, element: (u64, u64)) {
        self.print.value = wire.key.hash_one((self.print.value, element));
    }

    fn add(&mut self, wire: &Wire, element: (u64, u64)) {
        self.print.value = self.print.value.wrapping_add(wire.key.hash_one(element));
    }

    fn next(&mut self, step: Step, wire: &mut Wire, has_field_expiry: &mut bool) -> Result<Step, ReadError> {
        let more = |is_more, step| if is_more { step } else { Step::Done };
        Ok(match step {
            Step::Type => {
                let kind = String::from_utf8_lossy(&wire.string()?).into_owned();
                self.print.kind = Some(kind).filter(|kind| kind != "none");
                more(self.print.kind.is_some() && self.depth != Depth::Type, Step::Expiry)
            }
            Step::Expiry => {
                let expires_ms = wire.int()?;
                self.print.expires_ms = Some(expires_ms).filter(|ms| *ms >= 0);
                self.print.kind.take_if(|_| expires_ms == -2);
                self.first_page()
            }
            Step::String { offset } => {
                let mut chunk = wire.string()?;
                // A HyperLogLog caches its count in the header. PFCOUNT on a replica fills that cache only there.
                if let (0, [b'H', b'Y', b'L', b'L', 0 | 1, 0, 0, 0, rest @ ..]) = (offset, &mut chunk[..]) {
                    rest.iter_mut().take(8).for_each(|byte| *byte = 0);
                }
                self.chain(wire, (wire.key.hash_one(&chunk), 0));
                more(chunk.len() as u64 == CHUNK_BYTES, Step::String { offset: offset + CHUNK_BYTES })
            }
            Step::List { index } => {
                let len = wire.array()?;
                for _ in 0..len {
                    let element = wire.hash()?;
                    self.chain(wire, (element, 0));
                }
                more(len >= self.page, Step::List { index: index + len })
            }
            Step::SortedSet { rank } => {
                let len = wire.pairs()?;
                for _ in 0..len {
                    // Products spell a score differently, and some drop the sign of zero.
                    let (member, score) = (wire.hash()?, base::num::parse_f64_saturating(&wire.string()?));
                    self.chain(wire, (member, (score.ok_or_else(|| unexpected("a score"))? + 0.0).to_bits()));
                }
                more(len >= self.page, Step::SortedSet { rank: rank + len })
            }
            Step::Set { .. } => {
                wire.array_of(2)?;
                let cursor = wire.string()?;
                for _ in 0..wire.array()? {
                    let member = wire.hash()?;
                    self.add(wire, (member, 0));
                }
                more(cursor != b"0", Step::Set { cursor })
            }
            Step::Hash { .. } => {
                wire.array_of(2)?;
                let (cursor, mut fields) = (wire.string()?, Vec::new());
                for _ in 0..wire.pairs()? {
                    let (field, value) = (wire.string()?, wire.hash()?);
                    self.add(wire, (wire.key.hash_one(&field), value));
                    fields.push(field);
                }
                if *has_field_expiry && !fields.is_empty() {
                    Step::FieldExpiries { fields, cursor }
                } else {
                    more(cursor != b"0", Step::Hash { cursor })
                }
            }
            Step::FieldExpiries { fields, cursor } => {
                match self.field_expiries(&fields, wire) {
                    Err(ReadError::Refused(error)) if error.starts_with(b"ERR unknown command") => {
                        *has_field_expiry = false
                    }
                    outcome => outcome?,
                }
                more(cursor != b"0", Step::Hash { cursor })
            }
            Step::Entries { .. } => self.entries(wire)?,
            Step::LastId => {
                for _ in 0..wire.pairs()? {
                    let (name, value) = (wire.string()?, wire.hash()?);
                    if name == b"last-generated-id" {
                        self.chain(wire, (value, 0));
                    }
                }
                Step::Groups
            }
            Step::Groups => self.groups(wire)?,
            Step::Pending { group, others, .. } => self.pending(group, others, wire)?,
            Step::Dump => {
                (self.print.value, self.print.is_dumped) = (wire.hash()?, true);
                Step::Done
            }
            Step::Done => Step::Done,
        })
    }

    fn first_page(&self) -> Step {
        match self.print.kind.as_deref() {
            None => Step::Done,
            Some("string") => Step::String { offset: 0 },
            Some("list") => Step::List { index: 0 },
            Some("zset") => Step::SortedSet { rank: 0 },
            Some("set") => Step::Set { cursor: b"0".to_vec() },
            Some("hash") => Step::Hash { cursor: b"0".to_vec() },
            Some("stream") => Step::Entries { start: b"-".to_vec() },
            Some(_) => Step::Dump,
        }
    }

    fn field_expiries(&mut self, fields: &[Vec<u8>], wire: &mut Wire) -> Result<(), ReadError> {
        let len = wire.array()?;
        // Some releases answer with an empty array if the key is gone.
        self.print.is_torn |= len != fields.len() as u64;
        for at in 0..len {
            if let (expires_ms @ 0.., Some(field)) = (wire.int()?, fields.get(at as usize)) {
                let hash = wire.key.hash_one((wire.key.hash_one(field), expires_ms as u64));
                self.print.field_expiries = self.print.field_expiries.wrapping_add(hash);
            }
        }
        Ok(())
    }

    /// Where the page after one of `len` stream ids begins, if there can be one.
    fn after(&self, len: u64, last_id: &[u8]) -> Option<Vec<u8>> {
        (len >= self.page && last_id != LAST_ID).then(|| [b"(", last_id].concat())
    }

    fn entries(&mut self, wire: &mut Wire) -> Result<Step, ReadError> {
        let (len, mut id) = (wire.array()?, Vec::new());
        for _ in 0..len {
            wire.array_of(2)?;
            id = wire.string()?;
            let fields = wire.hash()?;
            self.chain(wire, (wire.key.hash_one(&id), fields));
        }
        Ok(self.after(len, &id).map_or(Step::LastId, |start| Step::Entries { start }))
    }

    /// Redis does not replicate all changes of idle consumers and of delivery counts, so only [`Depth::Deliveries`] includes those.
    fn groups(&mut self, wire: &mut Wire) -> Result<Step, ReadError> {
        let mut names = Vec::new();
        for _ in 0..wire.array()? {
            let (mut name, mut position, mut consumers) = (Vec::new(), 0, 0);
            for _ in 0..wire.pairs()? {
                match &wire.string()?[..] {
                    b"name" => name = wire.string()?,
                    b"last-delivered-id" => position = wire.hash()?,
                    b"consumers" if self.depth == Depth::Deliveries => consumers = wire.hash()?,
                    _ => _ = wire.hash()?,
                }
            }
            self.add(wire, (wire.key.hash_one((&name, consumers)), position));
            self.print.has_groups = true;
            names.push(name);
        }
        Ok(next_group(names))
    }

    fn pending(&mut self, group: Vec<u8>, others: Vec<Vec<u8>>, wire: &mut Wire) -> Result<Step, ReadError> {
        let (len, mut id) = (wire.array()?, Vec::new());
        for _ in 0..len {
            wire.array_of(4)?;
            id = wire.string()?;
            let (consumer, _idle_ms, deliveries) = (wire.hash()?, wire.hash()?, wire.hash()?);
            let deliveries = (self.depth == Depth::Deliveries).then_some(deliveries);
            self.add(wire, (wire.key.hash_one((&group, &id, deliveries)), consumer));
        }
        Ok(match self.after(len, &id) {
            Some(start) => Step::Pending { group, start, others },
            None => next_group(others),
        })
    }
}

fn next_group(mut others: Vec<Vec<u8>>) -> Step {
    others.pop().map_or(Step::Done, |group| Step::Pending { group, start: b"-".to_vec(), others })
}

/// Whether an error means that another client has replaced or deleted the key, or one of its groups.
fn is_sign_of_change(error: &[u8]) -> bool {
    [&b"WRONGTYPE"[..], b"NOGROUP", b"ERR no such key"].iter().any(|sign| error.starts_with(sign))
}

/// The entry of the fuzz target `diff`: a server's replies while a key is read.
#[cfg(any(test, feature = "fuzz"))]
pub fn fuzz_diff(mut data: &[u8]) {
    let key = std::hash::RandomState::new();
    let (mut wire, mut reading, mut has_field_expiry) =
        (Wire::new(&mut data, &key), Reading::new(b"key", Depth::Deliveries), true);
    while !reading.is_done() {
        reading.request(&mut Vec::new());
        if reading.take_reply(&mut wire, &mut has_field_expiry).is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::hash::RandomState;
    use std::io::BufReader;

    /// Reads a key from replies whose lines are separated by spaces, and which arrive in pieces of this size.
    fn read(key: &RandomState, replies: &str, arrival: usize) -> Result<Fingerprint, ReadError> {
        let bytes = format!("{replies} ").replace(' ', "\r\n");
        let mut input = BufReader::with_capacity(arrival, bytes.as_bytes());
        let (mut wire, mut reading) = (Wire::new(&mut input, key), Reading::new(b"key", Depth::All));
        while !reading.is_done() {
            reading.take_reply(&mut wire, &mut false)?;
        }
        Ok(reading.finish())
    }

    #[test]
    fn only_what_belongs_to_the_value_changes_its_hash() {
        let key = RandomState::new();
        for (a, b, is_equal) in [
            ("+set :-1 *2 $1 0 *2 $1 a $1 b", "+set :-1 *2 $1 7 *1 $1 b *2 $1 5 *0 *2 $1 0 *1 $1 a", true),
            ("+list :-1 *2 $1 a $1 b", "+list :-1 *2 $1 b $1 a", false),
            ("+list :-1 *2 $2 ab $1 c", "+list :-1 *2 $1 a $2 bc", false),
            ("+hash :-1 *2 $1 0 *4 $1 a $1 1 $1 b $1 2", "+hash :-1 *2 $1 0 *4 $1 a $1 2 $1 b $1 1", false),
            ("+zset :-1 *4 $1 a $2 -0 $1 b $3 0.1", "+zset :-1 *4 $1 a $1 0 $1 b $19 0.10000000000000001", true),
            ("+zset :-1 *2 $1 a $3 0.1", "+zset :-1 *2 $1 a $19 0.10000000000000002", false),
        ] {
            assert_eq!(read(&key, a, 1).unwrap().value == read(&key, b, 100).unwrap().value, is_equal, "{a} / {b}");
        }
    }

    #[test]
    fn a_key_that_changes_while_it_is_read_is_missing_or_torn() {
        let key = RandomState::new();
        assert_eq!(read(&key, "+list :-2", 9).unwrap().kind, None);
        assert!(read(&key, "+list :-1 -WRONGTYPE", 9).unwrap().is_torn);
        assert!(matches!(read(&key, "+list :-1 -LOADING", 9), Err(ReadError::Refused(_))));
    }

    #[test]
    fn lengths_that_the_bytes_do_not_back_are_errors() {
        for replies in
            ["$9223372036854775807 a", "+list :-1 *9223372036854775807 *9223372036854775807", "+zset :-1 *1 $1 a", "%0"]
        {
            assert!(matches!(read(&RandomState::new(), replies, 9), Err(ReadError::Broken(_))), "{replies}");
        }
    }

    #[test]
    fn the_corpus_runs() {
        client::tool::run_corpus("diff", fuzz_diff);
    }
}
