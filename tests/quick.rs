//! The program's tests in `cargo test --workspace`. They are quick, and pass on a slow and busy machine. `tests/main.rs` has the others.

mod compat;
mod config;
mod failovers;
mod links;
mod released;
mod server;
#[allow(dead_code, unused_imports, reason = "each of the two binaries uses only a part of the harness")]
mod support;
mod tidy;
