//! The server: wires the engine to sockets, files, threads, signals and the clock.
//!
//! `event_loop` is the heart; `services` is what commands reach beyond the engine;
//! `replication` drives the node that holds its rules, `transfers` and `link` are the sockets and threads of its two sides; `saving` and `appending` write
//! data files, `loading` reads them; `settings` reads the settings, `startup` opens the sockets. `sentinel` is what makes
//! a sentinel of the same loop.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod admin;
mod commands;
mod config;
mod dispatch;
mod drivers;
mod event_loop;
mod io;
mod listening;
mod metrics;
mod notes;
mod os;
mod services;
mod start;

mod shutdown;

use crate::io::conn::Conns;
use crate::os::freer::Freer;
use engine::engine::Engine;
use net::{ConnId, DataSlot, Net};
use notes::Note;
use services::Services;
use std::process::ExitCode;
use std::sync::mpsc::Receiver;

pub use crate::start::{SENTINEL_USAGE, USAGE, main, sentinel_main};
pub use admin::fuzz_route;

use engine::REDIS_VERSION;

/// The thread that owns the sockets and drives the engine. It lends `Services` to each command, which cannot reach the sockets.
struct EventLoop {
    net: Net,
    conns: Conns,
    engine: Engine,
    services: Services,
    batch: crate::io::batch::Batch,
    freer: Freer,
    /// The HTTP port for metrics and probes, if it is on.
    admin: Option<admin::AdminPort>,
    /// Listening sockets.
    listeners: Vec<crate::listening::sockets::Listener>,
    /// Connections whose kept input is to be run in the next round.
    resumed: Vec<ConnId>,
    /// Buffers that came for connections already in the batch.
    late: Vec<(ConnId, DataSlot)>,
    /// Connections whose requests wait for the end of a script or of a pause, in the order in which they began to.
    postponed: Vec<ConnId>,
    /// Connections that ended while requests of theirs were still to be run.
    leaving: Vec<(ConnId, Option<std::io::Error>)>,
    /// Connections that may have something to send.
    touched: Vec<ConnId>,
    /// Replies that wait for the append-only file.
    withheld: crate::dispatch::gate::Withheld,
    notes: Receiver<Note>,
    /// Notes that wait for the end of a script.
    held_notes: Vec<Note>,
    /// When the timers run next, milliseconds on the steady clock.
    next_tick_ms: i64,
    /// When they last ran for a whole second, milliseconds on the steady clock, and how many seconds ran.
    second_ms: i64,
    seconds: u64,
    /// Set when the loop is to end.
    exit: Option<ExitCode>,
}

/// What a listening socket is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Listening {
    /// TCP clients.
    Tcp,
    /// TCP clients over TLS.
    Tls,
    /// Clients over a Unix socket.
    Unix,
}

/// Fills `bytes` from the operating system's chance: the one place where randomness comes in.
fn fill_random(bytes: &mut [u8]) {
    getrandom::fill(bytes).expect("the operating system gives random bytes");
}
