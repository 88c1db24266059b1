//! Running scripts and functions.

pub(crate) mod debug_copy;
mod debugging;
mod run;

pub(crate) use run::{Aside, Program, busy_with};
