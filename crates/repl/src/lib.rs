//! Replication as a state machine: the position of a server's data, its replicas, and its primary.
//!
//! ```text
//!   writes ─► Lineage ── Log ─┬─► replica A (cursor)        one stream of bytes, one offset,
//!                             ├─► replica B (cursor)        many readers
//!                             └─► backlog: what a partial resync can still be given
//!
//!   Event, time ─► Node ─► Action        no socket, file, thread or clock
//! ```
//! Begin with [`Node`]; `api.rs` has all that goes in and out.
//!
//! A position is the number of bytes written before it. Redis's offsets are the same numbers: a primary's offset is the position after its
//! last byte. A replica that has applied everything up to offset `n` asks for `n + 1`, the first byte that it lacks.
//!
//! Source: the Redis documentation, "Redis replication"; the exchange as Redis 7.2 speaks it.
#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

extern crate alloc;

mod api;
mod archivers;
mod arrival;
mod backpressure;
mod breakage;
mod clustered;
mod durability;
mod elective;
mod failover;
mod formats;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz_node;
mod handover;
mod handshake;
mod heartbeat;
mod history;
mod ids;
mod lag;
mod lineage;
mod link;
mod log;
pub mod mutants;
mod node;
mod pace;
mod primary;
mod progress;
mod rate;
mod replacement;
mod replica;
mod replicas;
mod settings;
#[cfg(test)]
mod successor_tests;
mod timeline;

pub use api::{Action, Event, Level, ReplicaId, Signal, TransferError};
pub use archivers::{ArchiveLag, BaseAge, Committed};
pub use breakage::Breakage;
pub use clustered::ClusterOrder;
pub use durability::AofReader;
pub use elective::SourceVerdict;
pub use failover::{FailoverError, FailoverRequest, Stage, StopAdvice, StopPlan};
pub use formats::FieldFormat;
pub use handshake::{Capabilities, Handshake, HandshakeError, Identity, NodeId, Step};
pub use history::{Decision, History, OFFSET_MAX, Refusal, ReplicationId};
pub use lineage::Lineage;
pub use link::{Link, LinkState, OldData};
pub use log::{Log, Needs};
pub use node::Node;
pub use primary::{Feed, PsyncAnswer, PsyncError, Transfer};
pub use progress::{Progress, ReplicaState};
pub use replacement::{AtRisk, Offer};
pub use replica::Reception;
pub use replicas::{Contact, PRIORITY, Parts, Replicas};
pub use settings::{DataPolicy, DiskLimit, LagLimit, Settings};
