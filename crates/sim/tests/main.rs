//! Sentinels, replication and durability in simulated worlds.

mod checkers;
mod cut_to_mark;
mod durability;
mod replication;
mod scenarios;
mod simulation;
