//! New names for histories.
//!
//! The driver gives twenty random bytes once. Each new id differs from them by a sequence that never repeats, so two servers have the
//! same id only if the operating system gave both of them related bytes.

use crate::history::ReplicationId;
use base::rng::Rng;

/// The generator of replication IDs.
#[derive(Clone, Debug)]
pub struct Ids {
    entropy: [u8; 20],
    sequence: Rng,
}

impl Ids {
    /// Ids that come from these random bytes.
    pub fn new(entropy: [u8; 20]) -> Self {
        Self { entropy, sequence: Rng::new(1) }
    }

    /// An id that was never given before.
    pub fn fresh(&mut self) -> ReplicationId {
        let mut bytes = self.entropy;
        for chunk in bytes.chunks_mut(8) {
            let mask = self.sequence.next_u64().to_le_bytes();
            for (byte, mask) in chunk.iter_mut().zip(mask) {
                *byte ^= mask;
            }
        }
        ReplicationId::from_random(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;
    use alloc::string::ToString;

    #[test]
    fn no_id_is_given_twice() {
        let mut seen = BTreeSet::new();
        for n in 0..10 {
            let mut ids = Ids::new([n; 20]);
            assert!((0..1000).all(|_| seen.insert(ids.fresh().to_string())));
        }
    }
}
