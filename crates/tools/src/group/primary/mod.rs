//! The commands that change which server is the primary. Begin with `failover.rs`.
//!
//! | file | has |
//! |---|---|
//! | `failover.rs` | `failover`, and the handover that other commands use |
//! | `spread.rs` | keeping the shards' primaries on different machines |
//! | `restart.rs` | `restart` |
//! | `switch.rs` | `switch` |
//! | `recover.rs` | `recover` |

pub mod failover;
pub mod recover;
pub mod restart;
pub mod spread;
pub mod switch;
