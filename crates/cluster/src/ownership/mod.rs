//! Which shard owns each slot, and how conflicting claims are settled.

pub mod claims;
pub mod collision;
pub mod kept;
pub mod open_slots;
pub mod unyielded;
