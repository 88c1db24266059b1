//! The world of whole clusters: each server runs a real cluster core over a real member, with keys, files and clients.
//!
//! ```text
//!   seed ─► Plan ─► World:  clients, who follow MOVED and ASK ──► servers ◄── the operator of `crate::cluster`
//!                                                                    │ the stage, the driver and the faults of `crate::quorum`
//!                                                                    ▼
//!                           the checkers of both, and the trail of each key from shard to shard
//! ```
//! A run starts from the files of a formed cluster. What must hold for the data depends on the plan's [`Promise`]. After the faults all
//! views must agree, each key must take a write, and each replica must have its primary's data.
//!
//! | file | job |
//! |---|---|
//! | `plan.rs` | what a seed means |
//! | `layout.rs` | the machines of the start, and their `nodes.conf` |
//! | `world.rs`, `clients.rs`, `resharding.rs` | who is told what happens; the clients; moves of slots with keys |
//! | `conversion.rs` | a group that becomes the first shard, and a member that misses that |
//! | `outsiders.rs` | removed nodes that keep running or return |
//! | `errands.rs`, `colleagues.rs` | two operators who run `add-shard` and `remove-shard`: their plan, and their commands |
//! | `looks.rs`, `oversight.rs` | what those steps see of the servers; what they must never do |
//! | `phases.rs`, `check.rs` | what is awaited after the faults; what must never happen |
//!
//! Limits: there are three keys, which never expire and are never evicted, and no Pub/Sub. All nodes are ours.

pub(crate) mod check;
mod clients;
mod colleagues;
mod conversion;
mod errands;
mod layout;
mod looks;
mod outsiders;
mod oversight;
mod phases;
mod plan;
mod resharding;
mod world;

pub use conversion::{Conversion, Laggard};
pub use errands::{Effect, Errand, Mishap, Operated, Wish};
pub use outsiders::Exit;
pub use phases::run;
pub use plan::{Fault, Kind, Plan, Promise, Target};
