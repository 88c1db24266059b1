//! One table of metrics, from which INFO and `/metrics` are both rendered.
//!
//! ```text
//!   engine, services ─┐                        ┌─► info             at once, on the event loop
//!   Census, Process  ─┴─► table ─► Snapshot ───┴─► prometheus       on the admin thread
//! ```
//!
//! The table gets shared references only, so reading changes nothing. docs/developers/adding.md says how to add a metric.

mod census;
pub mod figures;
pub mod info;
mod process;
pub mod prometheus;
pub mod row;
mod scrape;
mod table;

pub use census::Census;
pub use process::Process;
pub use scrape::Scrape;
pub use table::{Listed, Section, sections};

use crate::services::Services;
use acl::{PasswordHash, UserId};
use engine::engine::Engine;
use std::cell::OnceCell;

/// What the table reads from.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    /// Everything around the engine.
    pub services: &'a Services,
    /// The engine.
    pub e: &'a Engine,
    /// The process's statistics from the operating system and the allocator.
    pub process: &'a Process,
    /// Sums over all clients, taken on first use.
    pub census: &'a OnceCell<Census>,
    /// The login of whoever reads the metrics, if there is one: the user, and the hash of the password that was given.
    pub reader: Option<(UserId, Option<PasswordHash>)>,
}

impl<'a> Source<'a> {
    fn census(self) -> &'a Census {
        self.census.get_or_init(|| Census::of(self.e))
    }
}
