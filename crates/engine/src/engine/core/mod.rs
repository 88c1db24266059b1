//! What all commands need.

pub(crate) mod admission;
pub(crate) mod blocking;
pub(crate) mod clock;
pub(crate) mod conditions;
pub(crate) mod footprints;
pub(crate) mod frame;
pub mod memory;
pub(crate) mod migration_lock;
pub(crate) mod monitor;
pub(crate) mod notes;
pub(crate) mod pause;
pub mod permissions;
pub(crate) mod slot_usage;
pub mod status;
pub(crate) mod unshardable;
