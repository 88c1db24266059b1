//! Saving the configuration, and holding back what must not be said before it is saved.
//!
//! A sentinel that votes and forgets its vote in a crash may vote again in the same epoch, and two leaders may be elected. So what
//! reveals an epoch or a vote waits until the file that has it is on the disk:
//!
//! ```text
//!   changes 1 2 3 4 5 6          every change of what the file holds is counted
//!   save        ├─┘   ├─┘        one save at a time takes all changes so far
//!   saved         3       6      answers wait for the number they depend on
//! ```
//!
//! A failed save is tried again each second. Until one succeeds, nothing waits for the disk, as in Redis: a second vote
//! would also need a crash during an election, while sentinels that do not vote would prevent every failover.

use crate::api::{Action, LogLevel, SaveId};
use crate::mutants::{Mutant, breaks};
use crate::sentinel::{NEVER, Sentinel};
use alloc::format;
use alloc::string::String;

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

/// Which changes are on the disk.
#[derive(Debug, Default)]
pub(crate) struct Saving {
    /// Changes so far.
    pub changes: u64,
    /// The last one that is an epoch or a vote.
    pub last_epoch_change: u64,
    /// Changes on the disk.
    pub saved: u64,
    /// The current epoch as it is on the disk.
    pub saved_epoch: u64,
    under_way: Option<Save>,
    next: u64,
    retry_at: Option<u64>,
    /// If the last save has failed, the number of the last change that it contained.
    failed: Option<u64>,
}

impl Saving {
    pub fn retry_at(&self) -> u64 {
        self.retry_at.unwrap_or(NEVER)
    }
}

impl Sentinel {
    /// Something changed that the file holds. Returns the number of the change.
    pub(crate) fn changed(&mut self) -> u64 {
        self.saving.changes += 1;
        self.saving.changes
    }

    /// An epoch or a vote changed: nothing that reveals it may leave before it is saved.
    pub(crate) fn epoch_changed(&mut self) -> u64 {
        let change = self.changed();
        self.saving.last_epoch_change = change;
        change
    }

    /// Whether our epochs and votes may be shown: they are on the disk, or the disk fails.
    pub(crate) fn may_show_epochs(&self) -> bool {
        let gives_way = self.saving.failed.is_some() && !breaks(Mutant::VotesNeedDisk);
        gives_way || self.saving.saved >= self.saving.last_epoch_change
    }

    /// Starts a save if there are changes and none is under way.
    pub(crate) fn save_if_needed(&mut self) {
        let saving = &mut self.saving;
        if saving.changes <= saving.saved
            || saving.under_way.is_some()
            || saving.retry_at.is_some_and(|at| at > self.now)
        {
            return;
        }
        let save = SaveId(saving.next);
        saving.next += 1;
        saving.under_way = Some(Save { id: save, changes: saving.changes, epoch: self.current_epoch });
        saving.retry_at = None;
        let text = self.configuration_text();
        self.push(Action::Save { save, text });
    }

    /// A save has ended.
    pub(crate) fn handle_saved(&mut self, save: SaveId, error: Option<String>) {
        let Some(Save { changes, epoch, .. }) = self.saving.under_way.take_if(|pending| pending.id == save) else {
            return;
        };
        match error {
            None => {
                self.saving.saved = changes;
                self.saving.saved_epoch = epoch;
                self.saving.failed = None;
                self.log(LogLevel::Notice, "Sentinel new configuration saved on disk".into());
                self.finish_saved_answers(changes, true);
            }
            Some(error) => {
                let is_repeated = self.saving.failed == Some(changes);
                self.saving.failed = Some(changes);
                self.saving.retry_at = Some(self.now + RETRY_MS);
                if !is_repeated {
                    let text = format!(
                        "WARNING: Sentinel was not able to save the new configuration on disk!!!: {error} \
                         This sentinel still votes, and a restart would make it forget its votes."
                    );
                    self.log(LogLevel::Warning, text);
                }
                self.finish_saved_answers(self.saving.changes, false);
            }
        }

        for id in self.primary_ids() {
            self.touch(id);
            self.touch_others(id);
        }
    }

    /// Has replicas and sentinels of a primary looked at: their hellos may have waited.
    pub(crate) fn touch_others(&mut self, id: crate::view::instance::InstanceId) {
        let primary = self.at(id).primary();
        let others: alloc::vec::Vec<_> = primary.replicas.iter().chain(primary.sentinels.values()).copied().collect();
        for other in others {
            self.touch(other);
        }
    }
}
