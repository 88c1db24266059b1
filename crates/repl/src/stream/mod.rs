//! The replication stream, and the position of the data in it.

pub mod durability;
pub mod history;
pub mod ids;
pub mod lineage;
pub mod log;
pub mod timeline;
