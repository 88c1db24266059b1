//! What the worlds share: the agenda, the network, the disk, and exploring and shrinking. The kit imports no world.

pub(crate) mod agenda;
pub(crate) mod aof_files;
pub mod disk;
pub mod explore;
pub mod net;
pub(crate) mod panics;
pub(crate) mod violation;
