//! The threads that work on the store: uploads from the spool, and the rounds of merges and retention.

use super::clock;
use super::hub::{Hub, lock, say};
use super::keep::Keep;
use super::spool::object_path;
use crate::archive::error::ArchiveError;
use crate::archive::rebuild::has_no_keys;
use crate::archive::words::{count, time};
use archive::Name;
use archive::catalog::Catalog;
use archive::error::{Fault, StoreError};
use archive::name::NOTE_FOLDER;
use archive::note::Notes;
use archive::object::BLOCK_BYTES;
use archive::store::forgive_repetition;
use archive::upkeep::{Policy, RetentionNeeds, Upkeep, delete_old_notes};
use client::tool::size;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// An object that reaches the store this long after it was sealed is worth a line in the log.
const SLOW_MS: i64 = 10_000;
/// A round begins this long after its window is over, when the window's last objects have arrived.
const SETTLE_MS: i64 = 5000;
/// A round that has failed is repeated after this long.
const RETRY_MS: i64 = 60_000;

/// Sends a file, and returns its size. The outer error is the spool's.
fn send(hub: &Hub, path: &Path, name: &Name) -> io::Result<Result<u64, StoreError>> {
    let file = File::open(path)?;
    let bytes = file.metadata()?.len();
    let outcome = copy(hub, file, name)?.or_else(|error| forgive_repetition(&*hub.store, name, error));
    Ok(outcome.map(|()| bytes))
}

fn copy(hub: &Hub, mut file: File, name: &Name) -> io::Result<Result<(), StoreError>> {
    let mut chunk = Vec::new();
    let mut upload = match hub.store.create(name) {
        Ok(upload) => upload,
        Err(error) => return Ok(Err(error)),
    };
    while Read::by_ref(&mut file).take(BLOCK_BYTES as u64).read_to_end(&mut chunk)? > 0 {
        if let Err(error) = upload.write(&chunk) {
            return Ok(Err(error));
        }
        chunk.clear();
    }
    Ok(upload.finish())
}

pub fn upload(hub: &Arc<Hub>) {
    loop {
        let (file, name) = hub.next_upload();
        let began = Instant::now();
        let outcome = match send(hub, &object_path(&hub.spool_path, file, &name), &name) {
            Ok(outcome) => outcome,
            Err(error) => return hub.fail(ArchiveError::Spool(hub.spool_path.clone(), error)),
        };
        if let (Name::Base(base), Ok(bytes)) = (name, &outcome) {
            say(format_args!("Stored a base at offset {} ({})", base.position, size(*bytes)));
        }
        hub.with(|core, now| core.handle_upload(now, file, outcome.is_ok()));
        let mut complaint = lock(&hub.store_complaint);
        match outcome {
            Err(error) => complaint.raise(format!("Writes wait in the spool, because {error}")),
            Ok(_) if clock::now().ms - name.period().last_ms < SLOW_MS => {
                complaint.clear("The store is up to date again")
            }
            Ok(_) if began.elapsed() >= Duration::from_secs(1) => {
                complaint.raise("Writes wait in the spool, because the store takes over a second for an upload".into());
            }
            Ok(_) => {}
        }
    }
}

/// One round. `own_runs` are the runs that this one replaces, and then this one. `damaged` are the objects that earlier rounds could not read.
fn round(hub: &Hub, mut policy: Policy, keep: Keep, own_runs: &[u32], damaged: &mut Vec<Name>) -> Result<(), Fault> {
    let Some((stored, anchors)) = hub.with(|core, _| (core.stored(), core.anchors())) else { return Ok(()) };
    let catalog = Catalog::new(hub.store.list()?);
    // An archiver's note comes before its objects, so the notes are read after the listing.
    let notes = Notes::load(&*hub.store)?;
    policy.keep_ms = keep.adopt(&notes, &mut lock(&hub.note));
    let horizon_ms = clock::horizon_ms(policy.keep_ms);
    let mut needs = RetentionNeeds { horizon_ms, anchors, has_no_keys: Some(has_no_keys), ..RetentionNeeds::default() };
    notes.add_needs(&mut needs, policy.keep_ms, &lock(&hub.note), own_runs);
    if needs.horizon_ms < horizon_ms {
        say(format_args!("Retention keeps more than --keep, because of another archiver's note in {NOTE_FOLDER}/"));
    }
    let mut upkeep = Upkeep::new(&catalog, clock::now().ms, policy.merge_ms, needs, damaged);
    drop(catalog);
    let mut outcome = Ok(true);
    while outcome == Ok(true) && !hub.is_stopping() {
        outcome = upkeep.step(&*hub.store);
    }
    let report = upkeep.report();
    for fault in &report.faults {
        say(format_args!("The archive is damaged: {fault}"));
        damaged.extend(fault.name());
    }
    if report.merged + report.expired > 0 {
        say(format_args!(
            "Merged {}, and deleted {} past the retention",
            count(report.merged, "object"),
            report.expired
        ));
    }
    if let Some(held_ms) = report.held_ms {
        say(format_args!(
            "Retention keeps the moments since {}, because a shard may have lost its data then",
            time(held_ms)
        ));
    }
    outcome?;
    if let Some(error) = &report.refusal {
        say(format_args!("Some deletions wait for a later round, because {error}"));
    }
    if let Some(own_run) = own_runs.last().filter(|_| horizon_ms > 0) {
        delete_old_notes(&*hub.store, &notes, *own_run, horizon_ms + policy.keep_ms, policy.keep_ms)?;
    }
    // One listing can miss what another archiver is merging, so a second one confirms a loss.
    let mut catalog = upkeep.catalog();
    if stored.iter().any(|(_, position)| !catalog.reaches(*position, i64::MAX)) {
        catalog = Catalog::load(&*hub.store)?.without(damaged);
    }
    if hub.with(|core, _| core.handle_listing(&stored, &catalog)).is_some_and(|lost| !lost.is_empty()) {
        say(format_args!("The store has lost objects that the newest writes depend on. A new base follows"));
    }
    report.merge_failure.clone().map_or(Ok(()), |error| Err(error.into()))
}

pub fn keep_up(hub: &Arc<Hub>, policy: Policy, keep: Keep, own_runs: &[u32]) {
    // The first round comes soon, or an archiver that is often restarted would never have one.
    let (mut damaged, mut pause_ms) = (Vec::new(), RETRY_MS.min(policy.merge_ms));
    loop {
        std::thread::sleep(Duration::from_millis(pause_ms as u64));
        let outcome = round(hub, policy, keep, own_runs, &mut damaged);
        pause_ms = policy.merge_ms - clock::now().ms % policy.merge_ms + SETTLE_MS.min(policy.merge_ms / 10);
        match outcome {
            // Another archiver is doing the same work.
            Ok(()) | Err(Fault::Missing(_)) => {}
            Err(fault @ (Fault::Store(_) | Fault::Damaged(..))) => {
                say(format_args!("A round of merges and retention is unfinished, because {fault}"));
                pause_ms = pause_ms.min(RETRY_MS);
            }
        }
    }
}
