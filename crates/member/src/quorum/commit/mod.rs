//! The primary of one epoch: what is committed, and what it knows of the other members. Begin with `leader.rs`.
//!
//! | file | has |
//! |---|---|
//! | `leader.rs` | `Leader`: the commit offset, and the timeouts |
//! | `probes.rs` | the probes, and the lease that they grant |
//! | `storage.rs` | the voters whose disks fail |
//! | `holders.rs` | the standbys' reports, and which standby holds each site's link |
//! | `waking.rs` | the hold of writes after a stall |

pub mod holders;
pub mod leader;
pub mod probes;
pub mod storage;
mod waking;
