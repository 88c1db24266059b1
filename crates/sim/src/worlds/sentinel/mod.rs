//! The world of sentinels.
//!
//! ```text
//!   seed ─► Plan: sizes, tunables, a list of faults ─► World: sentinels, servers, clients,  ─► trace
//!             (printed, and cut down by shrinking)            network, disks                     │ observations
//!                                                                                               ▼
//!                                                             Checker: safety, at every step; liveness, at the end
//! ```
//!
//! A run has two phases, as TigerBeetle's simulator has: in the *safety* phase anything may fail, and nothing wrong may
//! happen; then everything but perhaps one primary is healed, and in the *liveness* phase all must agree on one primary
//! within a bound that follows from the plan.
//!
//! Real sentinels (`crates/sentinel`) watch real members (`crates/member`), with replication and, in some worlds, the
//! append-only file on a simulated disk. Only the data and the commands are a model. The checkers (`check.rs`) see what
//! goes over the wire and what was synced, and share no code with Sentinel.
//!
//! - [`crate::explore`] runs seeds of any world and, where one fails, shrinks it; [`phases`] are the two of this one.
//! - [`world::World`] is also the stage of hand-written scenarios; see `tests/scenarios/`.

pub mod check;
pub mod faults;
pub mod first_day;
pub mod forgeries;
pub mod node;
mod observe;
pub mod phases;
pub mod plan;
mod serve;
pub mod server;
pub mod strangers;
pub mod world;

pub use plan::Plan;
pub use world::World;
