//! Which changes of the configuration are on the disk, and what must not be said before they are.
//!
//! A sentinel that forgets its vote in a crash may vote again in the same epoch, and two leaders may be elected. So a
//! message that reveals an epoch or a vote waits until the file has it:
//!
//! ```text
//!   changes 1 2 3 4 5 6          every change of what the file holds is counted
//!   save        ├─┘   ├─┘        one save at a time takes all changes so far
//!   saved         3       6      answers wait for the number they depend on
//! ```
//!
//! A failed save is tried again each second. Until one succeeds, nothing waits for the disk, as in Redis: a second vote
//! would also need a crash during an election, while sentinels that do not vote would prevent every failover.

use crate::api::SaveId;
use crate::context::NEVER;
use crate::mutants::{Mutant, breaks};

/// A failed save is tried again after this long.
const RETRY_MS: u64 = 1000;

/// A save that the driver has not finished yet.
#[derive(Clone, Copy, Debug)]
struct Save {
    id: SaveId,
    /// The number of the last change that it contains.
    changes: u64,
    /// The current epoch that it contains.
    epoch: u64,
}

/// How a save has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SaveEnd {
    /// The changes up to this number are on the disk.
    Saved(u64),
    /// The save has failed, for the first time with these changes.
    Failed,
    /// The save has failed again, and nothing had changed in between.
    FailedAgain,
}

#[derive(Debug, Default)]
pub(crate) struct Saving {
    /// The number of changes so far.
    changes: u64,
    /// The number of the last change of an epoch or a vote.
    last_epoch_change: u64,
    /// The number of the last change that is on the disk.
    saved: u64,
    saved_epoch: u64,
    under_way: Option<Save>,
    next: u64,
    retry_at: Option<u64>,
    /// If the last save has failed, the number of the last change that it contained.
    failed: Option<u64>,
}

impl Saving {
    /// The file that was read has this current epoch.
    pub fn loaded(&mut self, epoch: u64) {
        self.saved_epoch = epoch;
    }

    /// Something has changed that the file holds.
    pub fn changed(&mut self) {
        self.changes += 1;
    }

    /// An epoch or a vote has changed. No message may reveal it before it is saved.
    pub fn epoch_changed(&mut self) {
        self.changed();
        self.last_epoch_change = self.changes;
    }

    pub fn last_change(&self) -> u64 {
        self.changes
    }

    pub fn last_epoch_change(&self) -> u64 {
        self.last_epoch_change
    }

    /// The current epoch as the file has it.
    pub fn saved_epoch(&self) -> u64 {
        self.saved_epoch
    }

    pub fn retry_at(&self) -> u64 {
        self.retry_at.unwrap_or(NEVER)
    }

    /// Whether this sentinel's epochs and votes may be shown: they are on the disk, or the disk fails.
    pub fn may_show_epochs(&self) -> bool {
        let gives_way = self.failed.is_some() && !breaks(Mutant::VotesNeedDisk);
        gives_way || self.saved >= self.last_epoch_change
    }

    /// Begins a save, if there are unsaved changes and no save is under way.
    pub fn begin(&mut self, now: u64, current_epoch: u64) -> Option<SaveId> {
        if self.changes <= self.saved || self.under_way.is_some() || self.retry_at.is_some_and(|at| at > now) {
            return None;
        }

        let id = SaveId(self.next);
        self.next += 1;
        self.under_way = Some(Save { id, changes: self.changes, epoch: current_epoch });
        self.retry_at = None;
        Some(id)
    }

    /// Takes the driver's report. Returns nothing if that save is not under way.
    pub fn end(&mut self, id: SaveId, has_succeeded: bool, now: u64) -> Option<SaveEnd> {
        let save = self.under_way.take_if(|save| save.id == id)?;
        if has_succeeded {
            self.saved = save.changes;
            self.saved_epoch = save.epoch;
            self.failed = None;
            return Some(SaveEnd::Saved(save.changes));
        }

        let is_repeated = self.failed == Some(save.changes);
        self.failed = Some(save.changes);
        self.retry_at = Some(now + RETRY_MS);
        Some(if is_repeated { SaveEnd::FailedAgain } else { SaveEnd::Failed })
    }
}
