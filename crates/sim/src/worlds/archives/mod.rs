//! The world of archives: real archivers record a source that fails over and moves slots, into a store that fails.
//!
//! The checker restores the moments that the archive offers, and compares them with the source's own history.
#![allow(clippy::result_large_err, reason = "an error ends the run")]

mod checker;
mod network;
mod operator;
mod process;
mod source;
mod store;
mod watch;
mod world;

pub use checker::Broken;
pub use store::Memory;
pub use world::{Seen, World};
