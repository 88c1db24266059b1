//! Running scripts and functions.

mod debug_copy;
mod debugging;
mod run;

pub(crate) use run::{Program, Runs, busy_with};
