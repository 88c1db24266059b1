//! Tells an archiver that restarts from the archiver of a copy that has all the names of the original.
//!
//! Copied volumes bring the group's ID, its history and the spool along, and another Kubernetes cluster has the same
//! host names. Two things cannot be copied: a running server's run ID, and the lock on a spool. A starting archiver
//! that can show neither watches the notes. If one is renewed meanwhile, the original is still being archived.

use crate::upkeep::note::{Note, Notes};

/// A running archiver renews its note at least this often.
pub const RENEWAL_MS: i64 = 10_000;
/// An archiver counts as dead when it has missed three renewals and this time has passed too.
const GRACE_MS: i64 = 5000;

/// What a starting archiver can show.
#[derive(Clone, Copy, Debug)]
pub struct Evidence<'a> {
    /// The run IDs of the servers that it has found.
    pub servers: &'a [String],
    /// The lock that it holds, as [`Note::lock`] has it.
    pub lock: Option<u64>,
    /// An earlier start with its spool was refused.
    pub was_refused: bool,
}

/// Whether a starting archiver may write to the archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ruling {
    /// It may.
    Granted,
    /// Another archiver may be running. Read the notes and ask again, for so many milliseconds in all.
    Watch(i64),
    /// The archiver of this source is storing other servers.
    Refused(String),
}

/// The notes at the beginning of the watch.
#[derive(Debug)]
pub struct Claim {
    first: Notes,
    /// The time of day at the beginning.
    began_ms: i64,
}

impl Claim {
    /// Begins with notes that were read at this time of day.
    pub fn new(first: Notes, began_ms: i64) -> Self {
        Self { first, began_ms }
    }

    /// Judges by the `present` notes, which were read `watched_ms` after the first ones by a steady clock.
    pub fn judge(&self, evidence: Evidence, present: &Notes, watched_ms: i64) -> Ruling {
        if present.of_owner().any(|note| note.servers.iter().any(|id| evidence.servers.contains(id))) {
            return Ruling::Granted;
        }

        // A supervisor keeps starting a copy's archiver, which must not slip in while the original's restarts.
        if evidence.was_refused
            && let Some(owner) = present.of_owner().next()
        {
            return Ruling::Refused(owner.source.clone());
        }

        let may_run = |note: &&Note| {
            let has_own_lock = evidence.lock.is_some() && note.lock == evidence.lock;
            note.until_ms > self.began_ms.max(note.written_ms) && !has_own_lock
        };
        let Some(renewal_ms) = self.first.of_owner().filter(may_run).filter_map(|note| note.renewal_ms).max() else {
            return Ruling::Granted;
        };

        // A renewal does not end the watch: a second archiver of these servers may be about to find them.
        let watch_ms = 3 * renewal_ms + GRACE_MS;
        if watched_ms < watch_ms {
            return Ruling::Watch(watch_ms);
        }

        match present.of_owner().find(|note| !self.first.intact.contains(note)) {
            Some(renewed) => Ruling::Refused(renewed.source.clone()),
            None => Ruling::Granted,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STRANGER: Evidence = Evidence { servers: &[], lock: Some(2), was_refused: false };

    fn running() -> Note {
        Note {
            source: "db1".into(),
            written_ms: 100,
            until_ms: 9000,
            lock: Some(1),
            renewal_ms: Some(1000),
            servers: vec!["a".into(), "b".into()],
            ..Note::default()
        }
    }

    fn judge(evidence: Evidence, first: &Note, present: &Note, watched_ms: i64) -> Ruling {
        let stored = |note: &Note| Notes {
            intact: vec![Note::parse(note.run, note.to_string().as_bytes()).unwrap()],
            ..Notes::default()
        };
        Claim::new(stored(first), 200).judge(evidence, &stored(present), watched_ms)
    }

    #[test]
    fn a_known_server_or_the_same_lock_needs_no_wait() {
        let note = running();
        assert_eq!(judge(Evidence { servers: &["b".into()], ..STRANGER }, &note, &note, 0), Ruling::Granted);
        assert_eq!(judge(Evidence { lock: Some(1), ..STRANGER }, &note, &note, 0), Ruling::Granted);

        let unknown = Note { lock: None, ..note };
        assert_eq!(judge(Evidence { lock: None, ..STRANGER }, &unknown, &unknown, 0), Ruling::Watch(8000));
    }

    #[test]
    fn a_note_that_has_stopped_or_expired_or_states_no_renewal_needs_no_wait() {
        for note in [
            Note { written_ms: 9000, ..running() },
            Note { until_ms: 150, ..running() },
            Note { renewal_ms: None, ..running() },
        ] {
            assert_eq!(judge(STRANGER, &note, &note, 0), Ruling::Granted, "{note:?}");
        }
    }

    #[test]
    fn a_note_that_changes_during_the_watch_refuses_and_a_silent_one_does_not() {
        let first = running();
        assert_eq!(judge(STRANGER, &first, &first, 8000), Ruling::Granted);

        for present in [Note { written_ms: 1100, ..running() }, Note { run: 7, ..running() }] {
            assert_eq!(judge(STRANGER, &first, &present, 7999), Ruling::Watch(8000));
            assert_eq!(judge(STRANGER, &first, &present, 8000), Ruling::Refused("db1".into()));
        }
    }

    #[test]
    fn a_refusal_lasts_until_the_owner_names_one_of_the_servers() {
        let stopped = Note { until_ms: 100, ..running() };
        let refused = Evidence { was_refused: true, ..STRANGER };

        assert_eq!(judge(refused, &stopped, &stopped, 0), Ruling::Refused("db1".into()));
        assert_eq!(judge(Evidence { servers: &["a".into()], ..refused }, &stopped, &stopped, 0), Ruling::Granted);
    }
}
