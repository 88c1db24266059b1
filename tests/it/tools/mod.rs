//! The tools that have no folder of their own.

mod cli_cluster;
mod cli_terminal;
mod closed_output;
mod diff;
mod programs;
mod scripts;
mod top;
pub mod up;
mod usage;
