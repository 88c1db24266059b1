//! The table of metrics, by sections of INFO. Fields are those of Redis 7.2 in its order, followed by ours; `row::rows` has the notation.
//!
//! Series named `redis_…` have the name, type, labels and value that redis_exporter gives them, even where a type is odd.

mod cluster;
mod commands;
mod group;
mod group_options;
mod logins;
mod memory;
mod persistence;
mod position;
mod proxy;
mod quorum;
mod replication;
mod sentinel;
mod server;
mod sharing;
mod stats;

use super::Source;
use super::row::{Labels, RECORD_ID, RECORD_NAME, Snapshot, Value, rows};
use crate::services::{Mode, Services};

/// A part of the table.
pub struct Section {
    /// The section's title in `INFO`. redis_exporter tells sections apart by their titles.
    pub title: &'static str,
    /// When INFO prints it.
    pub listed: Listed,
    /// Adds its rows.
    pub read: fn(Source, &mut Snapshot),
}

/// When INFO prints a section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listed {
    /// By default.
    Always,
    /// By default, on a server that has certificates.
    WithTls,
    /// For `INFO all`, or when the section is named.
    InAll,
    /// Only when the section is named.
    ByTitle,
    /// Never, because other commands show these values.
    Never,
}

const fn section(title: &'static str, listed: Listed, read: fn(Source, &mut Snapshot)) -> Section {
    Section { title, listed, read }
}

const OF_SERVER: &[Section] = &[
    section("Server", Listed::Always, server::server),
    section("Clients", Listed::Always, server::clients),
    section("Memory", Listed::Always, memory::memory),
    section("Persistence", Listed::Always, persistence::persistence),
    section("Stats", Listed::Always, stats::stats),
    section("Replication", Listed::Always, replication::replication),
    section("CPU", Listed::Always, server::cpu),
    section("Modules", Listed::Always, |_, _| {}),
    section("Errorstats", Listed::Always, commands::errors),
    section("Cluster", Listed::Always, cluster::cluster),
    section("Keyspace", Listed::Always, memory::keyspace),
    section("Commandstats", Listed::InAll, commands::calls),
    section("Latencystats", Listed::InAll, commands::latencies),
    section("TLS", Listed::WithTls, server::tls),
    section("Debug", Listed::ByTitle, stats::debug),
    section("Group", Listed::ByTitle, group::group),
    section("Position", Listed::ByTitle, position::position),
    section("Config", Listed::Never, server::config),
    section("Slowlog", Listed::Never, commands::slow),
];

const OF_SENTINEL: &[Section] = &[
    section("Server", Listed::Always, server::server),
    section("Clients", Listed::Always, server::clients),
    section("Stats", Listed::Always, stats::stats),
    section("CPU", Listed::Always, server::cpu),
    section("Sentinel", Listed::Always, sentinel::sentinel),
    section("TLS", Listed::WithTls, server::tls),
];

const OF_PROXY: &[Section] = &[
    section("Server", Listed::Always, server::server),
    section("Clients", Listed::Always, server::clients),
    section("CPU", Listed::Always, server::cpu),
    section("Proxy", Listed::Always, proxy::proxy),
    section("TLS", Listed::WithTls, server::tls),
];

/// The sections of this kind of process, in the order of INFO.
pub fn sections(services: &Services) -> &'static [Section] {
    match services.mode {
        Mode::Standalone | Mode::Cluster(_) => OF_SERVER,
        Mode::Sentinel(..) => OF_SENTINEL,
        Mode::Proxy => OF_PROXY,
    }
}
