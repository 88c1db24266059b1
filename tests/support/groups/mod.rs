//! The harnesses that start groups of servers.

pub mod changing;
pub mod deployment;
pub mod nodes;
pub mod replicas;
pub mod shards;
pub mod shop;
pub mod sites;
mod tools;
pub mod voters;
pub mod voting_shards;
