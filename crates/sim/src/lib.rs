//! Worlds to test sentinels and replication in, in virtual time and from one seed. This is the world of sentinels; that of replication is
//! in [`replication`], that of the append-only file in [`durability`], that of commit quorum in [`quorum`], that of the cluster's bus
//! in [`mod@cluster`], and that of whole clusters in [`shards`].
//!
//! ```text
//!   seed ─► Plan: sizes, tunables, a list of faults ─► World: sentinels, servers, clients,  ─► trace
//!             (printed, and cut down by shrinking)            network, disks                     │ observations
//!                                                                                               ▼
//!                                                             Checker: safety, at every step; liveness, at the end
//! ```
//!
//! A run has two phases, as TigerBeetle's simulator has: in the *safety* phase anything may fail, and nothing wrong may happen; then
//! everything but perhaps one primary is healed, and in the *liveness* phase all must agree on one primary within a bound that
//! follows from the plan.
//!
//! Real sentinels (`crates/sentinel`) watch real members (`crates/member`), with replication and, in some worlds, the append-only file
//! on a simulated disk. Only the data and the commands are a model. The checkers (`check.rs`) see what goes over the wire
//! and what was synced, and share no code with Sentinel.
//!
//! - [`explore`] runs seeds of any world and, where one fails, shrinks it and says how to repeat it; [`phases`] are the two of this one.
//! - [`world::World`] is also the stage of hand-written scenarios; see `tests/scenarios/`.

#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod agenda;
mod aof_files;
pub mod check;
pub mod cluster;
pub mod disk;
pub mod durability;
mod erasure;
pub mod explore;
pub mod faults;
pub mod first_day;
pub mod net;
pub mod node;
mod observe;
pub mod phases;
pub mod plan;
pub mod quorum;
pub mod replication;
mod serve;
pub mod server;
pub mod shards;
pub mod sharing;
pub mod strangers;
pub mod world;

pub use check::Violation;
pub use plan::Plan;
pub use world::World;

/// Simulated milliseconds since the beginning.
pub type Time = u64;
