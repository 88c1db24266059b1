//! `DEBUG DIGEST`, computed as Redis computes it, so that servers of different makers can be compared.
//!
//! Parts in no order are hashed and combined by XOR; after a part whose position counts, the sum is hashed again. Each type lists its
//! parts in [`crate::store::types`]. Nothing depends on an encoding.

use crate::store::types::{DataType, with_type};
use keyspace::{EntryRef, Keyspace};
use sha1::{Digest as _, Sha1};
use std::fmt;

/// A digest; it is displayed as forty hexadecimal digits. That of nothing is all zeros.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Digest([u8; 20]);

impl Digest {
    /// The digest of all databases.
    pub fn of_data(keyspace: &Keyspace) -> Self {
        let mut all = Self::default();
        for (number, db) in keyspace.iter().enumerate().filter(|(_, db)| !db.is_empty()) {
            all.follow(&(number as u32).to_be_bytes());
            for entry in db.trie().iter() {
                let mut one = Self::default();
                one.follow(entry.key());
                one.add_value(entry);
                all.add(&one.0);
            }
        }
        all
    }

    /// The digest of a key's type and value, and of whether it expires.
    pub fn of_value(entry: EntryRef<'_>) -> Self {
        let mut digest = Self::default();
        digest.add_value(entry);
        digest
    }

    /// Takes a part whose position does not count.
    pub(crate) fn add(&mut self, part: &[u8]) {
        self.0.iter_mut().zip(Sha1::digest(part)).for_each(|(byte, other)| *byte ^= other);
    }

    /// Takes the next part of a sequence.
    pub(crate) fn follow(&mut self, part: &[u8]) {
        self.add(part);
        self.0 = Sha1::digest(self.0).into();
    }

    /// Takes a sequence as one part whose position does not count.
    pub(crate) fn add_sequence(&mut self, parts: &[&[u8]]) {
        let mut sequence = Self::default();
        parts.iter().for_each(|part| sequence.follow(part));
        self.add_digest(&sequence);
    }

    /// Takes another digest as one part whose position does not count.
    pub(crate) fn add_digest(&mut self, part: &Digest) {
        self.add(&part.0);
    }

    fn add_value(&mut self, entry: EntryRef<'_>) {
        self.follow(&(entry.value().kind() as u32).to_be_bytes());
        with_type!(entry, value => value.digest(self));
        if entry.expire_at().is_some() {
            self.add(b"!!expire!!");
        }
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}
