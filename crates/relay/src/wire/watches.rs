//! Rule 32: the keys that a session watches, so that the next primary can tell whether they have changed.

use alloc::vec::Vec;

/// A session that watches more keys, or more bytes of names, fails its `EXEC` after a move.
const KEYS_MAX: usize = 64;
pub const NAMES_BYTES_MAX: usize = 4 << 10;

/// One watched key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedKey {
    /// Its database.
    pub db: usize,
    /// Its name.
    pub name: Vec<u8>,
    /// It existed when it was watched. Its expiry may be in no stream yet.
    pub was_there: bool,
}

/// All watched keys of a session, none of which has changed so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watches {
    since: u64,
    keys: Vec<WatchedKey>,
}

impl Watches {
    /// The keys were unchanged when the stream had reached the offset `since`. `None` unless all of them fit into a
    /// state, since a part of them would prove nothing.
    pub fn new<'a>(since: u64, all: impl Iterator<Item = (usize, &'a [u8], bool)>) -> Option<Self> {
        let mut keys = Vec::new();
        let mut bytes = 0;
        for (db, name, was_there) in all {
            bytes += name.len();
            if keys.len() == KEYS_MAX || bytes > NAMES_BYTES_MAX {
                return None;
            }
            keys.push(WatchedKey { db, name: name.into(), was_there });
        }

        (!keys.is_empty()).then_some(Self { since, keys })
    }

    /// Any change of the keys comes after this offset.
    pub fn since(&self) -> u64 {
        self.since
    }

    /// The keys.
    pub fn keys(&self) -> &[WatchedKey] {
        &self.keys
    }

    /// The offset in eight bytes. Then for each key its database in eight, its presence in one, the length of its name
    /// in two, and the name. Numbers are little-endian.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = self.since.to_le_bytes().to_vec();
        for WatchedKey { db, name, was_there } in &self.keys {
            bytes.extend((*db as u64).to_le_bytes());
            bytes.push(u8::from(*was_there));
            bytes.extend((name.len() as u16).to_le_bytes());
            bytes.extend(name);
        }
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (since, mut rest) = bytes.split_first_chunk()?;
        let mut keys = Vec::new();
        while !rest.is_empty() {
            let (db, after_db) = rest.split_first_chunk()?;
            let (&[was_there, low, high], after_len) = after_db.split_first_chunk()?;
            let (name, later) = after_len.split_at_checked(u16::from_le_bytes([low, high]).into())?;

            keys.push((u64::from_le_bytes(*db).try_into().ok()?, name, was_there != 0));
            rest = later;
        }
        Self::new(u64::from_le_bytes(*since), keys.into_iter())
    }
}
