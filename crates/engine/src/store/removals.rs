//! The keys that expired or were evicted since the server last asked. Its commit gate holds back reads of them until that is durable.

use keyspace::Keyspace;

/// Beyond this many keys, the removals count as touching any key.
const KEYS_MAX: usize = 4096;

/// The hashes of the keys that expired or were evicted.
#[derive(Debug, Default)]
pub struct Removals {
    is_recording: bool,
    hashes: Vec<u64>,
}

impl Removals {
    /// Nothing is recorded unless somebody asks for it.
    pub fn set_recording(&mut self, is_recording: bool) {
        self.is_recording = is_recording;
    }

    /// A key, or some of its fields, went without a client's write.
    pub fn note(&mut self, keyspace: &Keyspace, key: &[u8]) {
        if self.is_recording && self.hashes.len() <= KEYS_MAX {
            self.hashes.push(keyspace.hash(key));
        }
    }

    /// Passes the hash of each key to `take`, or `None` for any key if there were too many.
    pub fn drain(&mut self, mut take: impl FnMut(Option<u64>)) {
        if self.hashes.len() > KEYS_MAX {
            take(None);
        } else {
            self.hashes.iter().for_each(|hash| take(Some(*hash)));
        }
        self.clear();
    }

    /// Forgets them.
    #[inline]
    pub fn clear(&mut self) {
        self.hashes.clear();
    }
}
