//! What sentinels and servers write: addresses, `INFO` and the configuration file.

pub mod addr;
pub mod config;
pub mod info;
