//! What this sentinel knows.

pub mod instance;
