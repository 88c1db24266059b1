//! Sentinels, replication and durability in simulated worlds.

mod checkers;
mod durability;
mod replication;
mod scenarios;
mod simulation;
