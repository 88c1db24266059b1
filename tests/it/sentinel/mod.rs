//! Servers under sentinels, ours and those of Redis.

mod beside_valkey;
mod clients;
mod failover;
mod first_files;
mod forged_hellos;
mod group_names;
mod ipv6;
mod operators;
mod options;
mod replies;
mod restart_guards;
mod rolling_restarts;
mod servers;
mod service;
mod shared_files;
mod source_addresses;
mod stopping;
mod successors;
pub mod upgrades;
