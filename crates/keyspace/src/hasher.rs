//! The hash of keys, fields and members.
//!
//! Why: the tries are ordered by hash, and a hash that strangers can predict lets them fill one leaf. So it is keyed, once
//! for the process, with numbers that the caller draws from a real random source; this crate has none.
//!
//! Limits: before [`seed`] is called (in tests) a fixed key is used. A server keeps its key across restarts, in the file `.hash-key`.
//! But each server has its own, and a build may hash in another way, so no hash may be stored or sent.

use ahash::RandomState;
use base::slots::{Slot, slot_of};
use std::hash::{BuildHasher, Hasher};
use std::sync::OnceLock;

static STATE: OnceLock<RandomState> = OnceLock::new();

/// Sets the key of the hash for this process. Returns false, and changes nothing, when a key was set or a hash was already taken.
pub fn seed(seeds: [u64; 4]) -> bool {
    STATE.set(RandomState::with_seeds(seeds[0], seeds[1], seeds[2], seeds[3])).is_ok()
}

#[cold]
fn default_state() -> RandomState {
    RandomState::with_seeds(0x243f_6a88_85a3_08d3, 0x1319_8a2e_0370_7344, 0xa409_3822_299f_31d0, 0x082e_fa98_ec4e_6c89)
}

/// The 64-bit hash of a field or member. The hash of a database's key is that of its [`Order`].
#[inline]
pub fn hash(key: &[u8]) -> u64 {
    Seeded.hash(key)
}

/// How a trie finds the hash of an entry that it holds already (when a leaf splits or is scanned).
///
/// Databases use an [`Order`], and values [`Seeded`]; tests put in hashes that collide.
pub trait KeyHash: Copy + Default {
    /// Whether the trie holds the keys of a database. Only those have access clocks, and only their long strings are chunked.
    const IS_KEYSPACE: bool = false;

    /// The hash of the key. It must be the one with which the entry was inserted.
    fn hash(self, key: &[u8]) -> u64;
}

/// The process-wide keyed hash.
#[derive(Clone, Copy, Debug, Default)]
pub struct Seeded;

impl KeyHash for Seeded {
    // Always inlined, because a scan calls it for every key of a leaf.
    #[inline(always)]
    fn hash(self, key: &[u8]) -> u64 {
        let mut hasher = STATE.get_or_init(default_state).build_hasher();
        hasher.write(key);
        hasher.finish()
    }
}

/// How a database orders its keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// By the keyed hash.
    #[default]
    Plain,
    /// By hash slot, and within a slot by the keyed hash. Strangers can choose the slot, but not the 49 bits after it.
    BySlot,
}

/// The bits of a hash below its slot, in [`Order::BySlot`].
pub(crate) const SLOT_SHIFT: u32 = 50;

/// The slot of the key that has this hash in [`Order::BySlot`].
#[inline]
pub fn slot_in(hash: u64) -> Slot {
    (hash >> SLOT_SHIFT) as Slot
}

impl KeyHash for Order {
    const IS_KEYSPACE: bool = true;

    #[inline(always)]
    fn hash(self, key: &[u8]) -> u64 {
        match self {
            Order::Plain => Seeded.hash(key),
            Order::BySlot => hash_by_slot(key),
        }
    }
}

#[inline(never)]
fn hash_by_slot(key: &[u8]) -> u64 {
    u64::from(slot_of(key)) << SLOT_SHIFT | Seeded.hash(key) >> (64 - SLOT_SHIFT)
}
