//! A group with several sites.
//!
//! | file | has |
//! |---|---|
//! | `standby.rs` | a member of a standby site, and its reports to the primary |
//! | `switch.rs` | how the primary lists the sites, and moves the group to another one |
//! | `stall.rs` | when it calls that move off |
//! | `way_back.rs` | when it then holds writes back, so that the voters can return |

pub mod stall;
pub mod standby;
pub mod switch;
mod way_back;
