//! Servers and clients on hosts that are network namespaces, for the tests of real faults.

pub mod callers;
pub mod history;
pub mod net;
pub mod proxy;
pub mod site;
pub mod world;
pub mod writer;
