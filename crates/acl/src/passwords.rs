//! The passwords of a user, stored as SHA-256 hashes and compared in constant time.

use super::rules::RuleError;
use indexmap::IndexSet;
use sha2::{Digest, Sha256};
use subtle::{Choice, ConstantTimeEq};

/// The SHA-256 hash of a password.
pub type Hash = [u8; 32];

/// The valid passwords, in the order in which they were added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Passwords(IndexSet<Hash>);

/// The hash of a password.
pub fn hash_of(password: &[u8]) -> Hash {
    Sha256::digest(password).into()
}

/// A hash in hexadecimal.
pub fn hex(hash: &Hash) -> String {
    let digits = |byte: &u8| [byte >> 4, byte & 15].map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)]));
    hash.iter().flat_map(digits).collect()
}

/// Parses the hash in a rule: 64 lower-case hexadecimal digits.
pub fn parse_hash(hex: &[u8]) -> Result<Hash, RuleError> {
    let digit = |b: u8| match b {
        b'0'..=b'9' => Ok(b - b'0'),
        b'a'..=b'f' => Ok(b - b'a' + 10),
        _ => Err(RuleError::BadHash),
    };
    let mut hash = Hash::default();
    if hex.len() != 2 * hash.len() {
        return Err(RuleError::BadHash);
    }
    for (byte, &[high, low]) in hash.iter_mut().zip(hex.as_chunks().0) {
        *byte = digit(high)? << 4 | digit(low)?;
    }
    Ok(hash)
}

impl Passwords {
    /// Adds a password.
    pub fn add(&mut self, password: &[u8]) {
        self.add_hash(hash_of(password));
    }

    /// Adds the password with this hash.
    pub fn add_hex(&mut self, hex: &[u8]) -> Result<(), RuleError> {
        self.add_hash(parse_hash(hex)?);
        Ok(())
    }

    fn add_hash(&mut self, hash: Hash) {
        self.0.insert(hash);
    }

    /// Removes a password.
    pub fn remove(&mut self, password: &[u8]) -> Result<(), RuleError> {
        self.remove_hash(hash_of(password))
    }

    /// Removes the password with this hash.
    pub fn remove_hex(&mut self, hex: &[u8]) -> Result<(), RuleError> {
        self.remove_hash(parse_hash(hex)?)
    }

    fn remove_hash(&mut self, hash: Hash) -> Result<(), RuleError> {
        if self.0.shift_remove(&hash) { Ok(()) } else { Err(RuleError::NoSuchPassword) }
    }

    /// Removes all passwords.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Whether the password with this hash is valid. Every hash is compared in full, so that timing reveals nothing.
    pub fn fit(&self, given: &Hash) -> bool {
        self.0.iter().fold(Choice::from(0), |found, hash| found | hash.ct_eq(given)).into()
    }

    /// The hashes, in hexadecimal.
    pub fn hashes(&self) -> impl ExactSizeIterator<Item = String> {
        self.0.iter().map(hex)
    }

    /// The hashes.
    pub fn iter(&self) -> impl Iterator<Item = &Hash> {
        self.0.iter()
    }

    /// Removes the passwords for whose hashes `keeps` is false.
    pub fn retain(&mut self, keeps: impl FnMut(&Hash) -> bool) {
        self.0.retain(keeps);
    }
}
