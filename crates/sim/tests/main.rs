//! Sentinels, replication, durability, commit quorum, cluster mode and archives in simulated worlds.

mod archives;
mod checkers;
mod cluster;
mod cut_to_mark;
mod durability;
mod lean_starts;
mod quorum;
mod relays;
mod replication;
mod scenarios;
mod search;
mod shards;
mod sharing;
mod simulation;
mod strangers;
