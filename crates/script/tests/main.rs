//! The interpreter of scripts, without an engine.

mod common;
mod debugger;
mod known_faults;
mod long_calls;
mod scripts;
#[path = "../../../tests/support/watchdog.rs"]
mod watchdog;
