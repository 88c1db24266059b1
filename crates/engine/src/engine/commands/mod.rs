//! The commands that see more than the data: those about clients, users, scripts, the cluster and the server.

mod acl;
mod client;
mod cluster;
mod command;
pub mod connection;
mod data;
mod outside;
mod pubsub;
mod scripting;
mod server;
mod shared;
mod transactions;

pub(super) use outside::SENTINEL;

use super::handlers::Run;

/// Handlers by command name. A subcommand's name is `container|name`.
type Family = &'static [(&'static str, Run)];

/// All families.
pub(super) static FAMILIES: &[Family] = &[
    acl::COMMANDS,
    client::COMMANDS,
    cluster::COMMANDS,
    command::COMMANDS,
    connection::COMMANDS,
    outside::COMMANDS,
    pubsub::COMMANDS,
    scripting::COMMANDS,
    server::COMMANDS,
    shared::COMMANDS,
    transactions::COMMANDS,
    outside::ROLES,
    data::COMMANDS,
];
