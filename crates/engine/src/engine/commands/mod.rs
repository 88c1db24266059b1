//! The commands that see the whole engine: those about clients, users, scripts, the cluster and the server.

mod acl;
mod client;
mod cluster;
mod command;
pub mod connection;
mod outside;
mod pubsub;
mod scripting;
mod server;
mod transactions;

pub use outside::SENTINEL;

use crate::commands::Family;

/// All families.
pub static FAMILIES: &[Family] = &[
    acl::COMMANDS,
    client::COMMANDS,
    cluster::COMMANDS,
    command::COMMANDS,
    connection::COMMANDS,
    outside::COMMANDS,
    pubsub::COMMANDS,
    scripting::COMMANDS,
    server::COMMANDS,
    transactions::COMMANDS,
    outside::ROLES,
];
