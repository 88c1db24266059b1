//! What only a relay inside a server has: its contact with the primary, and its local reads.

pub mod contact;
pub mod reads;
