//! The programs that come with the server. They reach a server only as its clients, or through its files.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod access;
pub mod archive;
pub mod benchmark;
pub mod cli;
pub mod data;
pub mod diff;
pub mod doctor;
pub mod group;
mod jobs;
pub mod migrate;
mod renames;
mod table;
mod time;
pub mod top;
pub mod up;
