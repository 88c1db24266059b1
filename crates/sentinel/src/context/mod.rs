//! What all parts work on.

pub mod events;
pub mod saving;
pub mod scripts;
