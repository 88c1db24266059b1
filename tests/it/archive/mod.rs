//! `rekindle archive` with real servers: what it stores, what it says, and what a restore of it gives.

pub mod archivers;
mod bucket;
mod clocks;
mod commands;
mod credentials;
mod faults;
mod groups;
mod ledger;
mod locks;
mod minio;
mod promotions;
mod sources;
mod stores;
mod upgrades;
mod wrong_times;

use crate::support::archive::{Archive, now_ms, parse_time, signal, time};
use crate::support::lookups::address;
