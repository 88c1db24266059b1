//! The tools that read or write a server's data: `archive`, `restore`, `backup`, `check-rdb` and `check-aof`.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod archive;
pub mod backup;
pub mod check_aof;
pub mod check_rdb;
mod coverage;
mod renames;
pub mod restore;
mod stats;
mod time;
mod tool;
