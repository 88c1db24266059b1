//! The key of this process's hash function, which a server with data files keeps for its next start.

use super::fill_random;
use super::log::log;
use datafiles::hash_key::{self, HashKey, NoKey};
use options::Config;
use sha2::{Digest, Sha256};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// A key that this process has drawn, and not stored yet. Like the hash function, it belongs to the whole process.
static UNSTORED: Mutex<Option<HashKey>> = Mutex::new(None);

/// Keys the hash function, by `hash-seed` if that is set. The working directory is the data directory. A process without
/// data reads no file.
pub fn install(config: &Config) {
    let known = match config.hash_seed.get() {
        "" if config.has_no_data() => None,
        "" => stored_key(),
        seed => Some(Sha256::digest(seed).into()),
    };
    let key = known.unwrap_or_else(|| {
        let mut key = HashKey::default();
        fill_random(&mut key);
        key
    });
    *UNSTORED.lock().unwrap_or_else(PoisonError::into_inner) = known.is_none().then_some(key);

    let word = |at: usize| u64::from_le_bytes(key[8 * at..8 * at + 8].try_into().expect("eight bytes"));
    keyspace::seed([word(0), word(1), word(2), word(3)]);
}

fn stored_key() -> Option<HashKey> {
    let flaw = match hash_key::read(Path::new(".")) {
        Ok(key) => return Some(key),
        Err(NoKey::Missing) => return None,
        Err(NoKey::Exposed) => "is open to another user",
        Err(NoKey::Damaged) => "is damaged",
    };
    log!(Notice, "The file {} {flaw}, so this start draws a new hash key, and loads more slowly", hash_key::NAME);
    None
}

/// The server has data files. Only the first call writes, so a key whose file an operator deletes does not come back.
pub fn keep() {
    let Some(key) = UNSTORED.lock().unwrap_or_else(PoisonError::into_inner).take() else { return };
    if let Err(error) = hash_key::write(Path::new("."), &key) {
        log!(Notice, "The next start loads more slowly, since {} cannot be written: {error}", hash_key::NAME);
    }
}
