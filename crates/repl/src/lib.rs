//! Replication as a state machine: the position of a server's data, its replicas, and its primary.
//!
//! ```text
//!   writes ─► Lineage ── Log ─┬─► replica A (cursor)        one stream of bytes, one offset,
//!                             ├─► replica B (cursor)        many readers
//!                             └─► backlog: what a partial resync can still be given
//!
//!   Event, time ─► Node ─► Action        no socket, file, thread or clock
//! ```
//! Begin with `api/`, and then `node/`. Each part imports only those above it, which `tests/tidy.rs` checks.
//!
//! | part | owns |
//! |---|---|
//! | `mutants.rs` | the planted faults |
//! | `api/` | events, actions, settings, and what a replica says about itself |
//! | `stream/` | the log, replication IDs, histories, the lineage, the timeline, the append-only file as a reader |
//! | `context/` | `Context`, which later parts share: the settings, the stream, the mode, the queue of actions |
//! | `primary/` | each reader's progress, lag and pace; archivers; answering `PSYNC`; sending full syncs |
//! | `replica/` | the link to the primary, its attempts and handshake; receiving full syncs, and replacing data |
//! | `handover/` | `FAILOVER`, taking over, and stopping |
//! | `node/` | [`Node`]: which part gets an event or a call, and the order in which the parts act |
//! | `fuzz.rs` | the fuzz target of the handshake |
//! | `fuzz_node.rs` | the fuzz target of a whole node |
//!
//! A position is the number of bytes written before it. Redis's offsets are the same numbers: a primary's offset is the
//! position after its last byte. A replica that has applied everything up to offset `n` asks for `n + 1`, the first
//! byte that it lacks.
//!
//! Source: the Redis documentation, "Redis replication"; the exchange as Redis 7.2 speaks it.
#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

extern crate alloc;

mod api;
mod context;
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

pub use api::identity::{Capabilities, Identity, NodeId};
pub use api::settings::{DataPolicy, DiskLimit, LagLimit, Settings};
pub use api::{Action, ClusterOrder, Event, Level, ReplicaId, Signal, TransferError};
pub use handover::failover::{FailoverError, FailoverRequest, Stage};
pub use handover::stop::{StopAdvice, StopPlan};
pub use node::Node;
pub use primary::archivers::{ArchiveLag, BaseAge};
pub use primary::contact::{Contact, FieldFormat, PRIORITY, Parts};
pub use primary::feeding::Feed;
pub use primary::full_syncs::Transfer;
pub use primary::progress::{Progress, ReplicaState};
pub use primary::psync::PsyncAnswer;
pub use primary::refusal::PsyncError;
pub use primary::release::Committed;
pub use primary::replicas::Replicas;
pub use replica::breakage::Breakage;
pub use replica::connecting::SourceVerdict;
pub use replica::full_sync::Reception;
pub use replica::handshake::{Handshake, HandshakeError, HandshakeStep};
pub use replica::link::{Link, LinkState, OldData};
pub use replica::replacement::{AtRisk, Offer, Vouch};
pub use stream::durability::AofReader;
pub use stream::history::{History, OFFSET_MAX, PsyncDecision, PsyncRefusal, ReplicationId};
pub use stream::lineage::Lineage;
pub use stream::log::{Log, Needs};
