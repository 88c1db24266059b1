//! The work that may block, and its outcomes. The writer asks for a [`Job`], and the driver runs it on a thread.

use crate::files::directory::{Directory, Keep, NextIncrement, ReceivedFile};
use crate::files::increment::{OpenIncrement, SyncHandle};
use crate::files::scrub::Scrub;
use crate::files::{cut_files, doubt_file};
use crate::format::error::AofError;
use crate::format::record::{Checksum, Position};
use persist::disk::Handle;

/// Where a [`Job`] runs. Each lane runs one job at a time, and the driver runs the two lanes side by side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Syncs of the incremental file, and the jobs that come between two of them. Under `always` writers wait for these.
    Commit,
    /// Changes of the manifest that no writer waits for. Meanwhile the other lane only syncs.
    Background,
}

impl Lane {
    /// Both lanes, in the order of their numbers.
    pub const ALL: [Self; 2] = [Self::Commit, Self::Background];
}

/// Disk work that may block.
#[derive(Debug)]
pub struct Job {
    pub(crate) work: Work,
    pub(crate) lane: Lane,
}

impl Job {
    /// Whether it is a plain sync of the incremental file.
    pub fn is_sync(&self) -> bool {
        matches!(self.work, Work::Sync(_))
    }

    /// Where it runs.
    pub fn lane(&self) -> Lane {
        self.lane
    }

    /// Runs a plain sync without the directory, which a job of the other lane may be using. Returns `None` for any other job.
    pub fn sync(&self) -> Option<Outcome> {
        let Work::Sync(file) = &self.work else { return None };
        Some(Outcome { lane: self.lane, result: file.sync().map(|()| Done::Synced), removed: Vec::new() })
    }

    /// Runs the job. It may block.
    pub fn run(self, directory: &mut Directory) -> Outcome {
        let result = match self.work {
            Work::Sync(file) => file.sync().map(|()| Done::Synced),
            Work::Verify(len) => {
                directory.verify().and_then(|()| directory.verify_lengths(len)).map(|()| Done::Nothing)
            }
            Work::PlanScrub(len, checksum) => Ok(Done::Planned(Scrub::of(directory, len, checksum))),
            Work::EndDoubt => doubt_file::remove(directory).map(|()| Done::Nothing),
            Work::RemoveOldCuts => cut_files::remove_surplus(directory).map(|()| Done::Nothing),
            Work::Prepare { next, rdb, position } => {
                let prepared = directory.prepare(next, rdb, position);
                prepared.map(|(base, increment)| Done::Prepared { base, increment: increment.map(Box::new) })
            }
            Work::Adopt { received, was_off } => {
                let adopted = directory.adopt(&received, was_off);
                if adopted.is_err() {
                    directory.discard(received);
                }
                adopted.map(|increment| Done::Adopted { increment: increment.map(Box::new) })
            }
            Work::Discard(received) => {
                directory.discard(received);
                Ok(Done::Nothing)
            }
            Work::Install(keep) => {
                let installed = directory.install(self.lane == Lane::Background);
                let base_offset = directory.manifest().base_offset();
                installed.map(|base_bytes| Done::Installed {
                    base_bytes,
                    base_offset,
                    cleanup: directory.remove_history(&keep),
                })
            }
            Work::Tidy(keep) => {
                directory.remove_unlisted();
                directory.remove_history(&keep).map(|()| Done::Nothing)
            }
            Work::Release => {
                directory.release();
                Ok(Done::Nothing)
            }
        };

        Outcome { lane: self.lane, result, removed: directory.take_removed() }
    }
}

#[derive(Debug)]
pub(crate) enum Work {
    Sync(SyncHandle),
    /// Check that the files are still in the directory, and that the incremental one still has this many bytes.
    Verify(u64),
    /// List the files for a scrub. The incremental one has this length and checksum.
    PlanScrub(u64, Checksum),
    /// Remove the stored [`FileDoubt`](crate::FileDoubt).
    EndDoubt,
    /// Remove all cut files but the newest few.
    RemoveOldCuts,
    /// Create the files of a rewrite.
    Prepare {
        next: NextIncrement,
        rdb: bool,
        position: Option<Position>,
    },
    /// As `Prepare` after a gap, with this file as the finished base. The file is removed if that fails.
    Adopt {
        received: ReceivedFile,
        was_off: bool,
    },
    /// Remove a received file that is no longer wanted.
    Discard(ReceivedFile),
    /// Make the new base current, then remove the history that is not kept.
    Install(Keep),
    /// Remove the files of an abandoned rewrite and the history that is not kept.
    Tidy(Keep),
    /// Remove the files of an abandoned rewrite and unlock the directory.
    Release,
}

/// How a [`Job`] ended.
#[derive(Debug)]
pub struct Outcome {
    pub(crate) lane: Lane,
    pub(crate) result: Result<Done, AofError>,
    /// Files that the job unlinked.
    pub(crate) removed: Vec<Handle>,
}

impl Outcome {
    /// The outcome of a job whose thread could not start, or panicked.
    pub fn lost(lane: Lane) -> Self {
        Self { lane, result: Err(AofError::Thread), removed: Vec::new() }
    }
}

#[derive(Debug)]
pub(crate) enum Done {
    Nothing,
    Synced,
    Planned(Scrub),
    Prepared { base: Handle, increment: Option<Box<OpenIncrement>> },
    Adopted { increment: Option<Box<OpenIncrement>> },
    Installed { base_bytes: u64, base_offset: u64, cleanup: Result<(), AofError> },
}
