//! What reaches a server from outside. Each file checks one kind of input, and passes it to the part that it concerns.
//!
//! | file | has |
//! |---|---|
//! | `requests.rs` | the subcommands of `QUORUM` that other members send |
//! | `newcomer.rs` | a replica's handshake |
//! | `upstream.rs` | the source's answer to this server's handshake, its records and its full syncs |
//! | `startup.rs` | the files that a start has loaded |
//! | `shard.rs` | the orders of a cluster to one of its shards |
//! | `complaints.rs` | the log of bad messages |

pub mod complaints;
pub mod newcomer;
pub mod requests;
pub mod shard;
pub mod startup;
pub mod upstream;
