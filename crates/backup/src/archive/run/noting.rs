//! The thread that keeps the archiver's note in the store up to date.

use super::clock;
use super::hub::{Complaint, Hub, lock, say};
use crate::archive::words::unknown_command;
use archive::claim::RENEWAL_MS;
use archive::error::StoreError;
use archive::note::Note;
use archive::upkeep::{NoteWriter, Policy};
use client::waiting;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(50);
/// The pause between two looks at the core, which take long while the spool is large.
const PAUSE: Duration = Duration::from_secs(1);

/// Brings the note up to date. Returns a copy, and whether the core has anchors.
fn renew(hub: &Hub, policy: Policy) -> Option<(Note, bool)> {
    let (anchors, unknown, now) = hub.with(|core, now| (core.anchors(), core.take_unknown(), now))?;
    let (has_anchors, is_stopping, mut note) = (!anchors.is_empty(), hub.is_stopping(), lock(&hub.note));
    for unknown in unknown {
        // The new name of a command may be a secret, so it stays out of the log.
        say(format_args!("Warning: {}", unknown_command(&unknown)));
        note.add_unknown(unknown);
    }
    // A round of retention may have taken over a longer period from another archiver.
    let policy = Policy { keep_ms: policy.keep_ms.max(note.keep_ms), ..policy };
    note.skips = clock::skips();
    // A stop ends the chains, which leaves only some of the anchors.
    note.renew(now.ms, policy, if is_stopping { Vec::new() } else { anchors });
    if is_stopping {
        note.until_ms = now.ms;
    }
    Some((note.clone(), has_anchors))
}

fn write(hub: &Hub, writer: &mut NoteWriter, note: &Note, is_last: bool) -> Result<(), StoreError> {
    let was_locked = writer.is_locked();
    let mut outcome = writer.write(&*hub.store, note);
    // Some stores take only one write a second for a name, and no later renewal makes up for the last note.
    if is_last && matches!(outcome, Err(StoreError::Failed(_))) {
        std::thread::sleep(PAUSE);
        outcome = writer.write(&*hub.store, note);
    }

    if writer.is_locked() && !was_locked {
        say(format_args!("The store refuses to overwrite objects, so each renewal of the note gets a new name"));
    }
    outcome
}

/// Runs until the archiver stops. Its last note says that it has.
pub fn keep_note(hub: &Arc<Hub>, policy: Policy, mut writer: NoteWriter) {
    let (mut stored, mut complaint): (Option<(Note, Instant)>, _) = (None, Complaint::default());
    let renewal_ms = policy.merge_ms.min(RENEWAL_MS);
    let period = Duration::from_millis(renewal_ms as u64);
    lock(&hub.note).renewal_ms = Some(renewal_ms);

    loop {
        let is_last = hub.is_stopping();
        let Some((note, has_anchors)) = renew(hub, policy) else { return };
        // The note must name a new chain at once.
        let mut pause = if has_anchors { PAUSE } else { POLL };
        if is_last || stored.as_ref().is_none_or(|(stored, at)| note.has_news_for(stored) || at.elapsed() >= period) {
            match write(hub, &mut writer, &note, is_last) {
                Ok(()) => {
                    complaint.clear("The store has the archiver's note again");
                    stored = Some((note, Instant::now()));
                }
                Err(error) => {
                    complaint.raise(format!("The archiver's note has to wait, because {error}"));
                    pause = PAUSE;
                }
            }
        }
        if is_last {
            return hub.has_last_note.store(true, Ordering::Relaxed);
        }
        waiting::holds_within(pause, POLL, || hub.is_stopping());
    }
}
