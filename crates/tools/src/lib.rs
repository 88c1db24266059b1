//! The programs that reach a server only as its clients. The crate `backup` has those that read or write a server's data.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

// These replace the macros of the standard library, which panic when the output is closed.
#[macro_use(eprintln, print, println)]
extern crate client;

pub mod benchmark;
pub mod cli;
pub mod diff;
pub mod doctor;
mod findings;
pub mod group;
pub mod init;
mod inquiry;
mod jobs;
pub mod links;
pub mod migrate;
mod set_up;
mod table;
pub mod top;
pub mod up;
mod wording;
