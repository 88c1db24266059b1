//! What nodes send each other and what they store. Nothing here knows the state of a node.

pub mod file;
pub mod open_slots;
pub mod sets;
pub mod syncslots;
pub mod wire;
pub mod words;
