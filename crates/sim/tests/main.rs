//! Sentinels, replication, durability and commit quorum in simulated worlds.

mod checkers;
mod cut_to_mark;
mod durability;
mod quorum;
mod replication;
mod scenarios;
mod simulation;
