//! Running scripts and functions.

mod debug_copy;
mod debugging;
mod run;
mod time_limit;

pub(crate) use run::{Program, Runs, busy_with};
pub(crate) use time_limit::ExecStart;
