//! Makes commit quorums of servers that have no group. Begin with `found.rs`.
//!
//! | file | has |
//! |---|---|
//! | `found.rs` | `found`, whose decisions `tend` and `add-shard` reuse |
//! | `dealing.rs` | which shards may begin empty, and their first slots |
//! | `interrupted.rs` | continuing a founding after a crash |

pub mod dealing;
pub mod found;
pub mod interrupted;
