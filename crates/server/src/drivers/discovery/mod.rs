//! Role discovery.

pub mod ask;
pub mod file;
