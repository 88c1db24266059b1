//! INFO: chooses sections of the table of metrics, and prints them as Redis does.

use crate::metrics::info::render;
use crate::metrics::row::{Reader, Snapshot};
use crate::metrics::{Listed, Process, Section, Source, sections};
use crate::services::Services;
use engine::engine::Engine;
use engine::error::Result;
use resp::Args;
use std::cell::OnceCell;

/// INFO [section …].
pub fn info(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    // The offsets include the writes before this command in its batch.
    services.membership.catch_up(e);
    let has = |word: &str| a.iter_from(1).any(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
    let all = has("all") || has("everything");
    let default = all || a.len() == 1 || has("default");
    let is_wanted = |section: &&Section| match section.listed {
        Listed::Always => default || has(section.title),
        Listed::WithTls => (default || has(section.title)) && !services.encryption.certificates().is_empty(),
        Listed::InAll => all || has(section.title),
        Listed::ByTitle => has(section.title),
        Listed::Never => false,
    };
    let reader = e.clients().get(e.core.current()).map(|client| (client.user, client.password_hash()));
    let source = Source { services, e, process: &Process::on_demand(), census: &OnceCell::new(), reader };
    let mut snapshot = Snapshot::new(Reader::Info, 0);
    for section in sections(services).iter().filter(is_wanted) {
        snapshot.section(section.title);
        (section.read)(source, &mut snapshot);
    }
    e.core.out().verbatim("txt", render(&snapshot).as_bytes());
    Ok(())
}
