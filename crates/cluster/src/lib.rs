//! Redis Cluster as a pure state machine, wire-compatible with Redis and Valkey.
//!
//! Nodes gossip over a bus, agree that a primary has failed, elect one of its replicas, and settle by epochs who owns each slot.
//! The core owns no socket, file or clock. The driver calls
//!
//! 1. [`Cluster::handle`], [`Cluster::accept`] or [`Cluster::command`] for everything that happens, with the time;
//! 2. [`Cluster::poll`] after each of them, until no action is left;
//! 3. [`Cluster::look_at_keys`], if [`Cluster::awaits_keys`] says so;
//! 4. [`Cluster::next_deadline`], and sends [`Event::Tick`] at that moment.
//!
//! Begin with `api/`, and then `cluster/`. Each part imports only those above it, which `tests/tidy.rs` checks.
//!
//! | part | owns |
//! |---|---|
//! | `mutants.rs` | the planted faults |
//! | `formats/` | the bus's packets, `nodes.conf`, `CLUSTER SYNCSLOTS`, the list of open slots |
//! | `api/` | events, actions and settings |
//! | `view/` | what this node knows: nodes, links, slots, epochs, and how much of that is saved. It sends nothing |
//! | `context/` | `Context`, and the steps that later parts share: pings, new epochs, the records of a commit quorum |
//! | `ownership/` | claims, collisions of epochs, open slots and their kept keys, imported slots that their source has not yielded |
//! | `bus/` | joining, gossip, failure detection, lookups, rivals |
//! | `failover/` | elections, votes, pauses, restarts, replica migration, and whether the cluster is down |
//! | `moves/` | atomic slot migration |
//! | `commands/` | `CLUSTER`, and its replies |
//! | `cluster/` | [`Cluster`]: which part gets an event, and the order in which the parts act |
//!
//! The core departs from Redis in these points, without a difference that Redis sees on the wire:
//!
//! - Packets show only the votes, epochs and claims that are saved, and a failing save does not stop the node (`view/saving.rs`).
//! - No timer ticks: each duty has a deadline, and suspicions and changes are announced at once (`bus/failure.rs`, `failover/election.rs`).
//! - A primary confirms that it still is one before it takes an epoch for a collision or a move (`context/epoch.rs`).
//! - A primary that restarts empty stands back for a replica that has data (`failover/restart.rs`).
//! - A move of slots ends with a fence where Valkey's ends with a timeout, so that no write is lost in it (`moves/`).
//! - The target of a move key by key keeps the slot if the source takes a greater epoch before it yields (`ownership/unyielded.rs`).
//! - A node that loses an open slot keeps its keys for `--cluster fix` (`ownership/kept.rs`).
//! - A shard can be a commit quorum, which then decides its primary and its slots (`context/group/`).
//! - Only `CLUSTER MEET` joins nodes, so neither a reused address nor a forgotten node merges anything (`bus/joining.rs`).
//! - A node gets a new address only when its old one is silent, so a copy of its files cannot take its place (`bus/rivals.rs`).
//!
//! Sources: the Redis Cluster specification, and Valkey's BSD-licensed source for the facts that it leaves open.
#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod api;
mod bus;
mod cluster;
mod commands;
mod context;
mod failover;
mod formats;
pub mod moves;
pub mod mutants;
mod ownership;
mod view;

pub use api::{
    Action, Answer, Caller, Class, ClientId, Counters, Data, DropReason, EndpointType, Event, Facts, LostSlots,
};
pub use api::{Contents, Successor, Summary};
pub use api::{GroupOrder, GroupRole, LinkId, LogLevel, Millis, PrimaryLink, Reply, SaveError, SaveId, Settings};
pub use cluster::Cluster;
pub use commands::replicated_setslot::{PendingSetSlots, ReplicatedSetSlot, SetSlotOutcome};
pub use context::group::{CommitStatus, ProposalId};
pub use formats::{file, wire};
pub use view::node::Node;
#[cfg(any(test, feature = "fuzz"))]
pub use view::ownership_record::fuzz as fuzz_ownership;
