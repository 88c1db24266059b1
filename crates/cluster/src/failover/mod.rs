//! What follows when a primary fails, restarts or hands over.

pub mod cluster_state;
pub mod election;
pub mod pause;
pub mod quorum;
pub mod replica_migration;
pub mod restart;
pub mod vote;
