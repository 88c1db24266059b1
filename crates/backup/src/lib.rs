//! The tools that read or write a server's data: `archive`, `restore`, `backup`, `check-rdb` and `check-aof`.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

// These replace the macros of the standard library, which panic when the output is closed.
#[macro_use(eprint, eprintln, print, println)]
extern crate client;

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
