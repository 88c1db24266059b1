//! Redis Sentinel as a pure state machine, wire-compatible with Redis Sentinel 7.2.
//!
//! A group of sentinels watches a primary and its replicas. When they agree that the primary is dead, they elect a
//! leader among them. The leader promotes the best replica, points the others at it, and tells everybody.
//!
//! The core owns no socket, file, process or clock, and its chance comes from a seed. The driver calls
//!
//! 1. [`Sentinel::handle`] for everything that happens, with the time;
//! 2. [`Sentinel::poll_action`] until no action is left, after [`Sentinel::new`] and after each `handle`;
//! 3. [`Sentinel::next_deadline`], and sends [`Event::Tick`] at that moment at the latest.
//!
//! Begin with `api.rs`, and then `sentinel/`. Each part imports only those above it, which `tests/tidy.rs` checks.
//!
//! | part | owns |
//! |---|---|
//! | `mutants.rs` | the planted faults |
//! | `limits.rs` | how much others can make a sentinel do or remember |
//! | `api.rs` | events and actions |
//! | `formats/` | addresses, `INFO`, hellos, replies, the lines of the configuration file |
//! | `view/` | what is known of each primary, its replicas and its sentinels; the options. It sends nothing |
//! | `context/` | `Context`: the view with the time, the epoch, the timers, and the queues of saves, scripts and answers |
//! | `links/` | `Links`: connections, logins, PINGs and their complaints |
//! | `judgement/` | who is down, who has lost data, who has succeeded a primary; `Tilt`: this sentinel's own stalls |
//! | `failover/` | `Failovers`: the election, the choice of a replica, the steps, handovers |
//! | `repair/` | `Repairs`: servers with a wrong role; restarted primaries |
//! | `watch/` | the periods of PING, INFO and hellos, and what their answers set off; new sentinels; `Strangers` |
//! | `commands/` | `SENTINEL` and its subcommands; loading and saving the file |
//! | `sentinel/` | [`Sentinel`]: which part gets an event, and the order in which the parts act |
//!
//! The core departs from Redis in these points, without a difference on the wire:
//!
//! - A message that reveals an epoch or a vote waits until the file has it. After a failed save nothing waits, as in
//!   Redis (`context/saving.rs`).
//! - No timer ticks. Each instance has its next deadline, so a failover takes only a few round trips after the primary
//!   is found dead (`context/agenda.rs`).
//! - A plain `SENTINEL FAILOVER` loses no acknowledged write, since a reachable primary is paused until the replica has
//!   everything (`failover/handover.rs`).
//! - An old primary that comes back is told its new role at once (`repair/`).
//! - The servers of a commit quorum elect their primary themselves. A sentinel proposes one, and adopts the winner
//!   (`failover/adoption.rs`).
//! - A hello from a server's channel counts only as far as the monitored servers confirm it (`watch/hearsay.rs`).
//! - What others say is bounded: the instances of a primary, sizes and epochs (`limits.rs`).
//!
//! Limits: names, passwords and paths are UTF-8. TLS is left to the driver.
//!
//! Sources: the Redis documentation ("High availability with Redis Sentinel", "Sentinel client spec") and the behaviour
//! of Redis 7.2; facts were checked against Valkey's BSD-licensed source. For what a majority in one epoch
//! guarantees: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", 2014.
#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod api;
mod commands;
mod context;
mod failover;
mod formats;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod judgement;
pub mod limits;
mod links;
pub mod mutants;
mod repair;
mod sentinel;
mod view;
mod watch;

pub use api::{Action, ClientId, Event, LinkId, LogLevel, Millis, Reply, SaveId, ScriptEnd, ScriptId, Setup};
pub use formats::config::{Changed, ConfigError, DIRECTIVES, Directive, IncludedLine};
pub use formats::hello::{Hello, HelloError};
pub use formats::info::{InfoReport, Role};
pub use formats::quorum::{QuorumReport, QuorumState};
pub use sentinel::Sentinel;
pub use sentinel::status::{GroupStatus, PrimaryStatus, PrimaryView, Status};
