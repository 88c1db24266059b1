//! Rule 1: the secret that ties receipts to one link.

use alloc::format;
use alloc::string::String;
use sha2::{Digest, Sha256};

/// A random number that only a primary and the relay of one link know.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tag([u8; 16]);

impl core::fmt::Debug for Tag {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Tag")
    }
}

impl Tag {
    /// A tag from the system's random source.
    pub fn new(random: [u8; 16]) -> Self {
        Self(random)
    }

    /// The owner of the receipts that the link's writes get while its session is logged in as this user.
    pub fn owner(self, user: &[u8]) -> Owner {
        let digest = Sha256::new().chain_update(self.0).chain_update(user).finalize();
        let word = |at: usize| u64::from_le_bytes(digest[at..at + 8].try_into().expect("eight bytes"));
        Owner { name: word(0), seed: word(8) }
    }

    pub(crate) fn encode(self) -> String {
        format!("{:032x}", u128::from_be_bytes(self.0))
    }

    pub(crate) fn parse(word: &[u8]) -> Option<Self> {
        if word.len() != 32 || !word.iter().all(u8::is_ascii_hexdigit) {
            return None;
        }
        u128::from_str_radix(core::str::from_utf8(word).ok()?, 16).ok().map(|number| Self(number.to_be_bytes()))
    }
}

/// A link and its user. Neither number tells the tag, so a reader of the stream cannot ask for a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// What the stream shows.
    pub name: u64,
    /// The seed for the hashes of replies, which stays out of the stream.
    pub(crate) seed: u64,
}

/// What a primary gives to a link that has asked for receipts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The link's tag.
    pub tag: Tag,
    /// No unanswered write of the link lies before this offset. `None` if the link's writes get no receipts.
    pub settled: Option<u64>,
}
