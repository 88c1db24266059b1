//! Entries, and the bytes in which they travel and are stored.
//!
//! ```text
//!   rekindle-shared all|some\n   ( KIND VERSION NAME_BYTES VALUE_BYTES|-\n NAME VALUE\n ) …
//! ```
//! Later releases extend the format only by new kinds of entries, which this release stores and passes on.

use std::fmt;
use std::io::Write;
use std::sync::Arc;

/// How every record begins.
pub const MAGIC: &[u8] = b"rekindle-shared ";
/// The longest record that is read. Concurrent changes in a cluster can take a table beyond [`crate::TABLE_BYTES_MAX`], but not beyond this.
pub const RECORD_BYTES_MAX: usize = 64 << 20;
/// The longest line before an entry's name.
const HEADER_BYTES_MAX: usize = 96;

/// What an entry is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A marker: the primary shares the kind that this entry names. See [`Key::marker`].
    Sharing,
    /// An option, with its value as `CONFIG GET` shows it.
    Option,
    /// A user, with its rules.
    User,
    /// A library of functions, with its code.
    Library,
    /// A kind of a later release.
    Unknown(Box<str>),
}

impl Kind {
    /// The kind's name in an encoded record.
    pub fn word(&self) -> &str {
        match self {
            Self::Sharing => "sharing",
            Self::Option => "option",
            Self::User => "user",
            Self::Library => "library",
            Self::Unknown(word) => word,
        }
    }

    fn parse(word: &[u8]) -> Option<Self> {
        let is_word =
            (1..=32).contains(&word.len()) && word.iter().all(|byte| byte.is_ascii_lowercase() || *byte == b'-');
        let word = std::str::from_utf8(word).ok().filter(|_| is_word)?;
        let known =
            [Self::Sharing, Self::Option, Self::User, Self::Library].into_iter().find(|kind| kind.word() == word);
        Some(known.unwrap_or_else(|| Self::Unknown(word.into())))
    }
}

/// What identifies an entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// Its kind.
    pub kind: Kind,
    /// The name of the user, option or library.
    pub name: Arc<[u8]>,
}

impl Key {
    /// Creates a key.
    pub fn new(kind: Kind, name: &[u8]) -> Self {
        Self { kind, name: name.into() }
    }

    /// The key of the marker entry, by which a primary announces that it shares a kind.
    pub fn marker(kind: &Kind) -> Self {
        Self::new(Kind::Sharing, kind.word().as_bytes())
    }
}

/// An entry's value, or `None` if the entry is deleted.
pub type Value = Option<Arc<[u8]>>;

/// One user, option or library.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's kind and name.
    pub key: Key,
    /// The time of the change in Unix milliseconds, or later if a clock was behind. An entry with version 0 stays within its shard.
    pub version: u64,
    /// The entry's value, or `None` for a deletion.
    pub value: Value,
}

impl Entry {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let (word, name) = (self.key.kind.word(), &self.key.name);
        let written = match &self.value {
            Some(value) => writeln!(out, "{word} {} {} {}", self.version, name.len(), value.len()),
            None => writeln!(out, "{word} {} {} -", self.version, name.len()),
        };
        written.expect("a vector takes all bytes");
        out.extend_from_slice(name);
        out.extend_from_slice(self.value.as_deref().unwrap_or_default());
        out.push(b'\n');
    }

    /// Takes one entry from the front of `rest`.
    fn parse(rest: &mut &[u8]) -> Option<Self> {
        let end = rest.iter().take(HEADER_BYTES_MAX).position(|byte| *byte == b'\n')?;
        let words: Vec<&[u8]> = rest[..end].split(|byte| *byte == b' ').collect();
        let [kind, version, name_len, value_len] = words[..] else { return None };
        let number = |word: &[u8]| u64::try_from(base::num::parse_i64(word)?).ok();
        let len = |word: &[u8]| usize::try_from(number(word)?).ok();
        let (name, tail) = rest[end + 1..].split_at_checked(len(name_len)?)?;
        let is_deleted = value_len == b"-";
        let (value, tail) = tail.split_at_checked(if is_deleted { 0 } else { len(value_len)? })?;
        *rest = tail.strip_prefix(b"\n")?;
        let key = Key::new(Kind::parse(kind)?, name);
        Some(Self { key, version: number(version)?, value: (!is_deleted).then(|| value.into()) })
    }
}

/// Entries that take effect together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The entries are a whole table, which replaces the previous table.
    pub is_whole: bool,
    /// The entries. Of two with the same key, the later one counts.
    pub entries: Vec<Entry>,
}

/// Why bytes are not a valid record. The error never quotes the bytes, because they may hold password hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    /// The input is longer than [`RECORD_BYTES_MAX`].
    TooLong,
    /// The line or entry at this offset cannot be read.
    At(usize),
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLong => write!(f, "the record of shared users and settings exceeds {RECORD_BYTES_MAX} bytes"),
            Self::At(offset) => write!(f, "the record of shared users and settings is malformed at its byte {offset}"),
        }
    }
}

impl Record {
    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = [MAGIC, if self.is_whole { b"all\n" } else { b"some\n" }].concat();
        for entry in &self.entries {
            entry.encode(&mut out);
        }
        out
    }

    /// Reads a record.
    ///
    /// # Errors
    /// The bytes are not what [`Record::encode`] writes.
    pub fn parse(bytes: &[u8]) -> Result<Self, Malformed> {
        if bytes.len() > RECORD_BYTES_MAX {
            return Err(Malformed::TooLong);
        }
        let body = bytes.strip_prefix(MAGIC).ok_or(Malformed::At(0))?;
        let whole = body.strip_prefix(b"all\n");
        let mut rest = whole.or(body.strip_prefix(b"some\n")).ok_or(Malformed::At(MAGIC.len()))?;
        let mut entries = Vec::new();
        while !rest.is_empty() {
            let offset = bytes.len() - rest.len();
            entries.push(Entry::parse(&mut rest).ok_or(Malformed::At(offset))?);
        }
        Ok(Self { is_whole: whole.is_some(), entries })
    }
}

/// The fuzz target `shared_record`: whatever parses must encode to the same bytes, and survive a round trip through a table.
#[cfg(any(test, feature = "fuzz"))]
pub fn fuzz_record(data: &[u8]) {
    for bytes in [data.to_vec(), [MAGIC, b"some\n", data].concat()] {
        let Ok(record) = Record::parse(&bytes) else { continue };
        assert_eq!(record.encode(), bytes);
        let (mut table, mut copy) = (crate::Table::default(), crate::Table::default());
        table.apply(record.clone());
        copy.apply(Record::parse(&table.whole().encode()).expect("a table's own record is read"));
        assert_eq!(table, copy);
        for mut receiver in [crate::Table::default(), table] {
            if let Ok(merged) = receiver.merge(record.clone(), |conflict| conflict.base.into()) {
                receiver.apply(Record::parse(&merged.encode()).expect("the record of a merge is read"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &[u8] = b"rekindle-shared some\nuser 7 3 2\nappon\nuser 8 3 -\nold\nlater-kind 9 1 2\nx\n\n\n";

    #[test]
    fn a_record_is_read_as_the_format_says() {
        let entry = |kind, name: &[u8], version, value: Option<&[u8]>| Entry {
            key: Key::new(kind, name),
            version,
            value: value.map(Into::into),
        };
        let entries = vec![
            entry(Kind::User, b"app", 7, Some(b"on")),
            entry(Kind::User, b"old", 8, None),
            entry(Kind::Unknown("later-kind".into()), b"x", 9, Some(b"\n\n")),
        ];
        assert_eq!(Record::parse(SAMPLE), Ok(Record { is_whole: false, entries }));
    }

    #[test]
    fn damage_is_named_by_its_offset() {
        let first = "rekindle-shared some\n".len();
        for entry in [
            "user 7 3 2\nappo\n",
            "user -1 1 -\na\n",
            "User 1 1 -\na\n",
            "user 1 9223372036854775807 -\na\n",
            "user 1 1\na\n",
        ] {
            assert_eq!(
                Record::parse(&[&SAMPLE[..first], entry.as_bytes()].concat()),
                Err(Malformed::At(first)),
                "{entry}"
            );
        }
        assert_eq!(Record::parse(b"rekindle-shared most\n"), Err(Malformed::At(MAGIC.len())));
    }

    #[test]
    fn the_corpus_runs() {
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/shared_record")).unwrap();
        assert!(files.map(|file| fuzz_record(&std::fs::read(file.unwrap().path()).unwrap())).count() > 0);
    }

    #[test]
    fn no_cut_or_changed_byte_breaks_the_parser() {
        for at in 0..SAMPLE.len() {
            fuzz_record(&SAMPLE[..at]);
            for byte in *b"0 9-\na\xff" {
                fuzz_record(&[&SAMPLE[..at], &[byte], &SAMPLE[at + 1..]].concat());
            }
        }
    }
}
