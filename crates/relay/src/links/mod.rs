//! The links from a relay to primaries.

mod pacing;

pub use pacing::Pacing;
