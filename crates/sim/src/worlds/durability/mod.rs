//! The crash simulator: a real [`node::DataNode`] on a [simulated disk](crate::disk), with a list of writes as data.
//!
//! ```text
//!   model primary ─► the server ─► model replica        random steps: writes, transactions, slow jobs, rewrites, disk faults,
//!                        │                              role changes, full syncs, appendonly off and on, kill -9, power loss
//!                      disk ─► an image after every change ─► crash ─► recover ─► check
//! ```
//! Every recovery must succeed and yield a version of the data that is no older than the policy promised. A recovered position must
//! describe that data exactly, and a replica that resumes must get exactly the server's history.

mod model;
mod world;

pub use model::Violation;
pub use world::{Counts, run_seed};
