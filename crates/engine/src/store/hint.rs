//! The hash of the running request's first key, which was computed for the prefetch of its batch.

use keyspace::Keyspace;

/// The key is known by the address and the length of its bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Hint {
    at: usize,
    len: usize,
    hash: u64,
}

impl Hint {
    #[inline(always)]
    pub fn new(key: &[u8], hash: u64) -> Self {
        Self { at: key.as_ptr() as usize, len: key.len(), hash }
    }

    /// Afterwards no key matches, since none has the address 0.
    #[inline(always)]
    pub fn clear(&mut self) {
        self.at = 0;
    }

    /// The hash of any key.
    #[inline(always)]
    pub fn hash(self, keyspace: &Keyspace, key: &[u8]) -> u64 {
        if key.as_ptr() as usize == self.at && key.len() == self.len { self.hash } else { compute(keyspace, key) }
    }
}

// Each caller has a copy of `hash`, which has to be small.
#[inline(never)]
fn compute(keyspace: &Keyspace, key: &[u8]) -> u64 {
    keyspace.hash(key)
}
