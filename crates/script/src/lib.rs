//! Lua 5.1 for scripts and functions: an interpreter that can be stopped at any time, in a sandbox.
//!
//! A script runs on a stack of its own. When it calls a command, wants to log, or has run for a while, it is suspended, and whoever
//! runs it decides what comes next. So nothing here knows the engine, no pointer to it passes through Lua, and a script that takes
//! long is put aside while the server goes on:
//!
//! ```text
//! Vm::start ─► Running ─ step(Answer) ─►  Step::Call     the request is in `request()`, the reply goes to `reply()`
//!                  ▲                      Step::Log …    a question to the server
//!                  │                      Step::Pause    it has used up its share of instructions
//!                  │                      Step::Debug …  it stands before a line (`start_debugged`)
//!                  └───────────────────── Step::Done     the reply is in `out()`; `finish` gives the `Vm` back
//! ```
//!
//! What holds, whatever a script does: it takes no more memory than it may (`memory.rs`), it can be killed between any two
//! instructions and within long searches, and it reads no compiled code. The next script finds everything as this one did but, as in
//! Redis, the options of `cjson` and the sequence of `math.random` (`sandbox.rs`). The interpreter is the upstream one, so the faults that
//! are known of it are kept out by functions of ours in the place of its own (`sandbox.rs`, `patterns.rs`); `tests/known_faults.rs` has one test for each.
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod api;
mod convert;
mod debugger;
#[cfg(any(test, feature = "fuzz"))]
mod fuzz;
mod library;
mod libs;
mod lua;
mod memory;
mod patterns;
mod sandbox;
mod shared;
mod vm;

pub use debugger::{Event, Found, Question};
#[cfg(any(test, feature = "fuzz"))]
pub use fuzz::fuzz_script;
pub use library::{FLAGS, LibraryError, Registered, is_name};
pub use shared::{Destinations, Failure};
pub use vm::{Answer, CompileError, Function, Job, Kind, Running, Step, Vm};
