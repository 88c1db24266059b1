//! A world for replication to be tested in: real members over model data, in virtual time and from one seed.
//!
//! ```text
//!   seed ─► Plan ─► World ── server ── server ── …      each: a node::DataNode, a list of writes as its data,
//!                     │         └─ pipes of bytes ─┘    its files, a link, clients
//!                     ▼
//!                  Checker    knows what each primary has written; compares whatever a server says that its data is
//! ```
//! As in the world of sentinels, anything may fail in the *safety* phase and nothing wrong may happen; then all is healed, and in the
//! *liveness* phase everybody must get the data of the one primary within a bound that follows from the plan.
//!
//! What is judged, at every step:
//! - Whoever says that its data is that of a history at an offset has exactly the writes of that history's first bytes. So two servers
//!   with the same position have the same data, and no partial resync joins two histories.
//! - Whom `WAIT` counts has the write; it may lose it only by a crash, or with all its data to another primary.
//! - A fail-over that was not forced, and a stop that waited for its replicas, lose nothing.
//! - A full sync erases no write without a kept copy or an operator's word (`erasure.rs`).
//! - Under `appendfsync always` a server restarts with every write that it has acknowledged.
//!
//! In the end all servers must have the same shared users and options too ([`crate::sharing`]).
//!
//! `world.rs` has the time and the connections, `driver.rs` the rounds of a process, `follow.rs` and `serve.rs` its two ends of
//! replication, `files.rs` its disk, and `people.rs` the faults and the operator.
//!
//! Limits: data is a list of writes, with no keys; a stream that a primary writes twice alike is not noticed.

mod check;
mod conn;
mod data;
mod driver;
pub(crate) mod erasure;
mod faults;
mod files;
mod follow;
mod people;
mod phases;
mod plan;
mod serve;
mod server;
mod slow_links;
mod stranger;
mod world;

pub use check::{Checker, Judged};
pub use data::{Data, Tree, WRITE_BYTES_MIN};
pub(crate) use driver::take_sendable;
pub use faults::{Disk, Fault, FaultKind};
pub use phases::run;
pub use plan::{Plan, draw_aof};
pub use server::{DataFile, PORT, address, server_at};
pub use slow_links::{Trial, TrialOutcome};
pub use world::{Question, World};
