//! Generates replication IDs.
//!
//! The driver supplies twenty random bytes once. Each new ID combines these bytes with a sequence that never repeats,
//! so two servers have the same ID only if the operating system gave them related bytes.

use crate::stream::history::ReplicationId;
use base::rng::Rng;

/// The generator of replication IDs.
#[derive(Clone, Debug)]
pub struct Ids {
    entropy: [u8; 20],
    sequence: Rng,
}

impl Ids {
    /// A generator that is seeded with these random bytes.
    pub fn new(entropy: [u8; 20]) -> Self {
        Self { entropy, sequence: Rng::new(1) }
    }

    /// An ID that this generator has never returned before.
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
