//! What a server says about itself.
//!
//! | file | has |
//! |---|---|
//! | `report.rs` | the figures for `INFO` and the metrics |
//! | `reach.rs` | whether it reaches a primary or an election, for the admin port's probes |
//! | `busy.rs` | the notices that it sends during a slow command |

pub mod busy;
pub mod reach;
pub mod report;
