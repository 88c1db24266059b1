//! Black-box tests: real processes, real sockets, real peers.
//!
//! Every test starts the servers that it needs on free ports in folders of their own, and is
//! independent of all others. Peers that are not installed make their tests print `skipped: …`
//! and pass, or fail where the environment has `REQUIRE_PEERS=1`.

mod admin;
mod cli_terminal;
mod client_memory;
mod clients;
mod config_files;
mod config_values;
mod crashes;
mod current_redis;
mod cut_streams;
mod debugger;
mod defrag;
mod dispatch;
mod documented;
mod durability;
mod encrypted;
mod eviction_pressure;
mod failover;
mod field_expiry;
mod flow;
mod hand_overs;
mod hostile_primary;
mod info;
mod links;
mod manuals;
mod maxmemory;
mod migrate;
pub mod monitoring;
mod mounted;
mod other_options;
mod positions;
mod process;
mod protocol;
mod read_back;
mod receiving;
mod replication_log;
mod reply_shapes;
mod rewritten;
mod rolling_restarts;
mod saving;
mod scenarios_a;
mod scenarios_a_roles;
mod scenarios_b;
mod scenarios_b7;
mod scenarios_b8;
mod scenarios_b8_options;
mod scenarios_cd;
mod scripts;
mod sentinels;
mod settings;
mod signals;
mod stopping;
mod streams;
mod sync_options;
mod threads;
mod told_alike;
mod tools;
mod unsupported;
mod up;
mod users;
