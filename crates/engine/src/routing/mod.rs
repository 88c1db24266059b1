//! Cluster mode: which requests this node serves, and where it sends the others.

pub(crate) mod decision;
mod routes;

pub use routes::{Node, NodeIndex, Routes};
