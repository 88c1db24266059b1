//! The options.

pub mod read;
