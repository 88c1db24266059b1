//! The world of cluster mode: 3 to 12 real cluster cores, which exchange real packets and save real files.
//!
//! A run forms a cluster, and then injects faults while an operator adds, removes, reshards and fails over. At every step the checker
//! (`check.rs`) compares the packets with the files. Then everything heals, and all views must agree within a bound.
//!
//! Limits: the data is a model, a list of writes for each node that replicas copy; only the worlds of `moving.rs` have keys, in a
//! few slots (`ledger.rs`), and only an atomic move moves them. The worlds of `reshards/` move the keys of one slot by `MIGRATE`.
//! All nodes are ours, and their clocks agree.

pub(crate) mod check;
pub mod crowd;
pub mod drills;
mod groups;
mod ledger;
mod machine;
mod moving;
mod net;
pub(crate) mod operator;
mod phases;
mod plan;
mod reshards;
pub mod stage;
mod streams;
mod world;

pub use check::disagreement;
pub use machine::Machine;
pub use moving::{GroupPlan, MovingPlan, STORMS_FROM};
pub use phases::{NO_AGREEMENT, await_rest, form, run};
pub use plan::{Fault, FaultKind, Plan};
pub use reshards::{LOST_KEY, REVIVED_KEY, ReshardPlan};
pub use world::{Resolver, World};
