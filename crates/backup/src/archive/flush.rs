//! Guards `restore --before` a `FLUSHALL` in a cluster. That command reaches the shards one after another, so the data before one shard's
//! line lacks all keys of the shards that had theirs already.

use super::rebuild::{Commands, Meaning, meaning};
use archive::catalog::{Catalog, Step};
use archive::error::Fault;
use archive::restore::{Plan, read_steps};
use archive::{Name, Position, Store};
use std::ops::{ControlFlow, RangeInclusive};

/// Flushes of two shards that are farther apart are not taken for one command.
const SPREAD_MS: i64 = 60_000;

/// A `FLUSHALL` or `FLUSHDB` of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flush {
    /// Its position, or that of its transaction.
    pub position: Position,
    /// When it arrived, Unix milliseconds.
    pub at_ms: i64,
}

/// If the write that the plan stops before is a flush, this finds the first flush that belongs with it and that the plan includes.
pub fn included(store: &dyn Store, catalog: &Catalog, plan: &Plan, write: Position) -> Result<Option<Flush>, Fault> {
    let is_cluster = plan.parts.iter().any(|part| part.slots.is_some());
    if !is_cluster || !flushes(store, catalog, plan.at_ms..=plan.at_ms)?.iter().any(|flush| flush.position == write) {
        return Ok(None);
    }
    let mut near = flushes(store, catalog, plan.at_ms - SPREAD_MS..=plan.at_ms)?;
    // Two archivers store the same bytes.
    near.sort_by_key(|flush| (flush.position.id.to_string(), flush.position.offset));
    near.dedup_by_key(|flush| flush.position);
    let before =
        |end: Position| near.iter().filter(move |flush| flush.position != end && catalog.leads(flush.position, end));
    // An earlier command has flushed all shards, so only a shard with more flushes than the write's own has had this one.
    let earlier = before(write).count();
    let ahead = plan.ends().into_iter().filter(|end| before(*end).count() > earlier);
    Ok(ahead.filter_map(|end| before(end).max_by_key(|flush| flush.at_ms)).min_by_key(|flush| flush.at_ms).copied())
}

/// The flushes of all shards that arrived in a period.
fn flushes(store: &dyn Store, catalog: &Catalog, period: RangeInclusive<i64>) -> Result<Vec<Flush>, Fault> {
    let mut steps = Vec::new();
    for entry in catalog.entries() {
        if let Name::Segment(segment) = entry.name
            && segment.period.first_ms <= *period.end()
            && *period.start() <= segment.period.last_ms
        {
            steps.push(Step { segment, bytes: entry.bytes, from: segment.start, to: segment.end });
        }
    }
    let (mut found, mut commands) = (Vec::new(), Commands::default());
    let _: ControlFlow<()> = read_steps(store, &steps, &|_| {}, &mut |piece| {
        let mut transaction = None;
        // Bytes that are no command fail the restore, if it needs them.
        for (position, args) in commands.parse(&piece).into_iter().flatten() {
            let is_flush = args[0].eq_ignore_ascii_case(b"flushall") || args[0].eq_ignore_ascii_case(b"flushdb");
            match meaning(&args) {
                Meaning::Multi => transaction = Some(position),
                Meaning::Exec => transaction = None,
                Meaning::Write if is_flush && period.contains(&piece.at_ms) => {
                    found.push(Flush { position: transaction.unwrap_or(position), at_ms: piece.at_ms });
                }
                Meaning::Write | Meaning::Select(_) | Meaning::Message | Meaning::Ping => {}
            }
        }
        ControlFlow::Continue(())
    })?;
    Ok(found)
}
