//! From a server's stream to objects in the store. [`Archiver`](crate::Archiver) takes the time and an event, and returns actions.

pub(crate) mod archiver;
pub mod claim;
pub(crate) mod clock;
pub(crate) mod cutter;
pub(crate) mod recorder;
pub(crate) mod settings;
pub(crate) mod spool;
pub(crate) mod tenure;
mod timeline;
