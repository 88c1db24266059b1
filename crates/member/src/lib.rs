//! Everything that a data server decides about its role and its writes, as one state machine.
//!
//! ```text
//!                    ┌─────────────────────── Member ───────────────────────┐
//!   handle(now, ───► │ repl::Node   role, replicas, link, handover          │ ───► poll(): Action
//!          Event)    │ aof::Aof     when to append, sync and rewrite        │ ───► status(): Status
//!                    │ commit       which reply may leave                   │ ───► next_deadline()
//!                    │ quorum       elections, voters, what is committed    │
//!   hot path:        │ restart      what a restarted or stalled primary does│
//!   record, receive, │ sentinels    who watched it; `provisional` asks them │
//!   commit, feeder   │ files, stop  which file wins; what a clean stop is   │
//!                    └──────────────────────────────────────────────────────┘
//! ```
//! It owns no socket, thread or clock and knows no keyspace. The server and the simulators drive the same [`Member`] through
//! the crate `node`. `api.rs` lists all events and actions.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod api;
mod clocks;
mod commit;
mod committer;
mod context;
mod discovery;
mod feeder;
pub mod files;
mod founder;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub mod kept;
mod member;
mod provisional;
pub mod quorum;
mod report;
mod restart;
mod sentinels;
mod status;
mod stop;
#[cfg(test)]
mod tests;

pub use api::{
    Action, EngineState, Event, HostPort, Loaded, Now, PromoteError, Reception, ReloadError, SaveState, Settings, Start,
};
pub use api::{ReadOffset, SyncError, SyncRequest};
pub use clocks::{BootTime, FreshTime};
pub use commit::{Access, Gate, Output, Published, Refused, ReplyBarrier};
pub use discovery::Answer;
pub use feeder::Feeder;
pub use founder::Founder;
pub use member::Member;
pub use provisional::Upstream;
pub use report::ReplicationReport;
pub use sentinels::{KnownSentinels, Recalled};
pub use status::{Loading, Reason, Role, Status, Writes};
pub use stop::{StopAction, StopEvent, StopMode};
