//! What reaches a server from outside. Each file checks one kind of input, and passes it to the part that it concerns.
//!
//! | file | has |
//! |---|---|
//! | `requests.rs` | the subcommands of `QUORUM` that other members send |
//! | `newcomer.rs` | a replica's handshake |
//! | `upstream.rs` | the source's answer to this server's handshake, its records and its full syncs |
//! | `rollback.rs` | a source's history that lacks this server's tail |
//! | `fork_search.rs` | the same history during a start |
//! | `startup.rs` | the files that a start has loaded |
//! | `shard.rs` | the orders of a cluster to one of its shards |
//! | `complaints.rs` | the log of bad messages |

pub mod complaints;
pub mod fork_search;
pub mod newcomer;
pub mod requests;
pub mod rollback;
pub mod shard;
pub mod startup;
pub mod upstream;
