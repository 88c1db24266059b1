//! Replication as a state machine: the position of a server's data, its replicas, and its primary.
//!
//! ```text
//!   writes ─► Lineage ── Log ─┬─► replica A (cursor)        one stream of bytes, one offset,
//!                             ├─► replica B (cursor)        many readers
//!                             └─► backlog: what a partial resync can still be given
//!
//!   Event, time ─► Node ─► Action        no socket, file, thread or clock
//! ```
//! Begin with [`Node`]; `api/` has all that goes in and out.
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
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz_node;
mod handover;
pub mod mutants;
mod node;
mod primary;
mod replica;
mod stream;

pub use api::settings::{DataPolicy, DiskLimit, LagLimit, Settings};
pub use api::{Action, Event, Level, ReplicaId, Signal, TransferError};
pub use handover::failover::{FailoverError, FailoverRequest, Stage, StopAdvice, StopPlan};
pub use node::Node;
pub use node::clustered::ClusterOrder;
pub use node::elective::SourceVerdict;
pub use primary::archivers::{ArchiveLag, BaseAge, Committed};
pub use primary::formats::FieldFormat;
pub use primary::progress::{Progress, ReplicaState};
pub use primary::replicas::{Contact, PRIORITY, Parts, Replicas};
pub use primary::{Feed, PsyncAnswer, PsyncError, Transfer};
pub use replica::Reception;
pub use replica::breakage::Breakage;
pub use replica::handshake::{Capabilities, Handshake, HandshakeError, Identity, NodeId, Step};
pub use replica::link::{Link, LinkState, OldData};
pub use replica::replacement::{AtRisk, Offer};
pub use stream::durability::AofReader;
pub use stream::history::{Decision, History, OFFSET_MAX, Refusal, ReplicationId};
pub use stream::lineage::Lineage;
pub use stream::log::{Log, Needs};
