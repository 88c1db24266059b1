//! The routine of watching: PING, INFO and hellos at their periods, and what this sentinel learns from the answers.

mod hearsay;
pub mod hellos;
pub mod peers;
pub mod polls;
pub mod reports;
pub mod strangers;
