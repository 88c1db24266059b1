//! The thread that keeps the archiver's note in the store up to date.

use super::hub::{Complaint, Hub, lock, say};
use crate::archive::words::unknown_command;
use archive::note::Note;
use archive::store::StoreError;
use archive::upkeep::Policy;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(50);
/// The least time between two notes, unless the archiver stops.
const PAUSE: Duration = Duration::from_secs(1);

/// Writes the note, and then deletes those that it replaces.
fn write(hub: &Hub, note: &Note, predecessors: &mut Vec<u64>) -> Result<(), StoreError> {
    hub.store.put_note(note.run, &note.to_string())?;
    while let Some(run) = predecessors.last() {
        hub.store.delete_note(*run)?;
        predecessors.pop();
    }
    Ok(())
}

/// Runs until the archiver stops. Its last note says that it has.
pub fn keep_note(hub: &Arc<Hub>, policy: Policy, mut predecessors: Vec<u64>) {
    let (mut stored, mut complaint): (Option<(Note, Instant)>, _) = (None, Complaint::default());
    let mut tried_at: Option<Instant> = None;
    loop {
        let Some((anchors, now)) = hub.with(|core, now| (core.anchors(), now)) else { return };
        // A stop ends the chains, so anchors that were taken before it are the last whole ones.
        let is_stopping = hub.is_stopping();
        let unknown = hub.with(|core, _| core.take_unknown()).unwrap_or_default();
        let mut note = lock(&hub.note);
        for unknown in unknown {
            // The new name of a command may be a secret, so it stays out of the log.
            say(format_args!("Warning: {}", unknown_command(&unknown)));
            note.add_unknown(unknown);
        }
        if is_stopping {
            (note.written_ms, note.until_ms) = (now.ms, now.ms);
        } else {
            note.renew(now.ms, policy, anchors);
        }
        let period = Duration::from_millis(policy.merge_ms as u64);
        let is_due = stored.as_ref().is_none_or(|(stored, at)| note.has_news_for(stored) || at.elapsed() >= period);
        let copy = (is_stopping || (is_due && tried_at.is_none_or(|at| at.elapsed() >= PAUSE))).then(|| note.clone());
        drop(note);
        if let Some(note) = copy {
            tried_at = Some(Instant::now());
            match write(hub, &note, &mut predecessors) {
                Ok(()) => {
                    complaint.clear("The store has the archiver's note again");
                    // The first note comes before any base, and the one with the anchors must follow at once.
                    tried_at = tried_at.filter(|_| !note.anchors.is_empty());
                    stored = Some((note, Instant::now()));
                }
                Err(error) => complaint.raise(format!("The archiver's note has to wait, because {error}")),
            }
        }
        if is_stopping {
            return hub.has_last_note.store(true, Ordering::Relaxed);
        }
        std::thread::sleep(POLL);
    }
}
