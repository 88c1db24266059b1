//! What the target has already: finding it, and deleting it.

use super::batch::Write;
use super::marker::{Marker, Unfinished};
use super::target::Target;
use crate::restore::databases::KeyCounts;
use crate::restore::error::live::LiveError;
use crate::restore::part::MARKER_PREFIX;
use base::text::quoted;
use client::group::Primary;
use client::listing::Address;
use client::waiting;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// What is done with a page of keys of a database.
pub type Visit<'a> = &'a mut dyn FnMut(&mut Target, &Address, usize, BTreeSet<Vec<u8>>) -> Result<(), LiveError>;

/// Visits the keys that match, in the slots and databases that the restore covers.
pub fn scan(target: &mut Target, pattern: &str, visit: Visit) -> Result<(), LiveError> {
    for primary in target.primaries() {
        for db in target.databases(&primary) {
            let mut cursor = Some(b"0".to_vec());
            while let Some(current) = cursor {
                let keys;
                (keys, cursor) = target.ask(&primary.address, |link| {
                    link.session.select(db)?;
                    link.session.scan(&current, &[b"MATCH", pattern.as_bytes(), b"COUNT", b"1000"])
                })?;
                let covered =
                    keys.into_iter().filter(|key| target.slots().is_none_or(|slots| slots.has_key(key))).collect();
                visit(target, &primary.address, db, covered)?;
            }
        }
    }
    Ok(())
}

/// How many keys match, or without a pattern how many there are.
pub fn count(target: &mut Target, pattern: Option<&str>) -> Result<KeyCounts, LiveError> {
    target.retry_unmoved(|target| {
        let mut counts = KeyCounts::default();
        let Some(pattern) = pattern else {
            for primary in target.primaries() {
                let info = &primary.report.info;
                counts.extend(
                    info.numbered("db").map(|(db, field)| (db as usize, info.part(field, "keys").parse().unwrap_or(0))),
                );
            }
            return Ok(counts);
        };

        scan(target, pattern, &mut |_, _, db, keys| {
            counts.add(db, keys.iter().filter(|key| !key.starts_with(MARKER_PREFIX.as_bytes())).count() as u64);
            Ok(())
        })?;
        Ok(counts)
    })
}

/// Fails if the target has a key that matches, or without a pattern any key or function.
pub fn require_none(target: &mut Target, pattern: Option<&str>) -> Result<(), LiveError> {
    target.retry_unmoved(|target| {
        let has_functions = |primary: &&Primary| primary.report.count("number_of_libraries") > 0;
        if let Some(primary) = target.layout().primaries().iter().find(has_functions).filter(|_| pattern.is_none()) {
            return Err(LiveError::HasData(primary.address.clone(), "libraries of functions".into()));
        }
        scan(target, pattern.unwrap_or("*"), &mut |target, address, db, keys| {
            let Some(key) = keys.first() else { return Ok(()) };
            let kind = match (pattern, target.slots()) {
                (None, _) => "data",
                (Some("*"), Some(_)) => "keys in these slots",
                (Some(_), _) => "keys that match",
            };
            Err(LiveError::HasData(address.clone(), format!("{kind}, such as {:.200} in database {db}", quoted(key))))
        })
    })
}

/// Which of the target's keys a restore deletes, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion<'a> {
    /// All, with `FLUSHALL`.
    Flush,
    /// Those that match this pattern, one by one.
    Matching(&'a str),
}

/// Deletes keys, except a marker that has been placed.
pub fn delete(target: &mut Target, deletion: Deletion, kept: Option<(&Marker, Unfinished)>) -> Result<(), LiveError> {
    target.retry_unmoved(|target| {
        let Deletion::Matching(pattern) = deletion else {
            let mut primaries = target.primaries();
            if let Some((marker, restore)) = kept {
                marker.outlast_flush(target, restore)?;
                primaries.retain(|primary| primary.address != marker.owner(target));
            }
            // A server that frees its data at once stalls for long enough to be failed over.
            return primaries.iter().try_for_each(|primary| target.change(&primary.address, "flushall", &[b"ASYNC"]));
        };
        scan(target, pattern, &mut |target, _, db, keys| {
            let doomed = keys.iter().filter(|key| kept.is_none_or(|(marker, _)| !marker.is_key(db, key)));
            target.try_write(db, &mut doomed.map(|key| Write::deletion(key)).collect())
        })
    })?;
    target.retry(await_freeing)
}

/// Memory that is not freed yet counts against `maxmemory`.
fn await_freeing(target: &mut Target) -> Result<(), LiveError> {
    let deadline = Instant::now() + target.patience();
    for primary in target.primaries() {
        target.ask(&primary.address, |link| {
            waiting::poll(Duration::from_millis(20), || {
                let memory = link.session.info(&["memory"])?;
                let is_freed = memory.number("maxmemory") == 0 || memory.number("lazyfree_pending_objects") == 0;
                Ok((is_freed || Instant::now() >= deadline).then_some(()))
            })
        })?;
    }
    Ok(())
}
