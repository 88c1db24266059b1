//! The process tests that `tests/quick.rs` lacks, and the replays of the manual: `cargo test --workspace --test it`.
//!
//! They are in one binary, so they are linked once, and tests that wait do so side by side.

mod containers;
mod deadlines;
mod ecosystem;
mod faults;
mod it;
#[allow(dead_code, unused_imports, reason = "each of the two binaries uses only a part of the harness")]
mod support;
