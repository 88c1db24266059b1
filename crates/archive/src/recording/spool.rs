//! The local files in which objects wait for upload to the store: their size limit, and the order of their uploads.
//!
//! An object is uploaded only after everything that a restore of that object needs. So a crash leaves no unusable object in the store.

use crate::catalog::Catalog;
use crate::format::name::Name;
use crate::format::object::Writer;
use crate::format::store::Entry;
use crate::mutants::{Mutant, breaks};
use crate::recording::settings::ShardId;
use std::collections::{BTreeSet, VecDeque};

/// A file counts as at least one block of a disk.
const FILE_BYTES_MIN: u64 = 4096;
const PAUSE_MIN_MS: i64 = 100;
const PAUSE_MAX_MS: i64 = 2000;
/// How many of the oldest files are considered for the next upload.
const LOOKAHEAD: usize = 256;

/// Identifies a file of the spool. A file gets a new number when it is sealed, so the numbers give the order of the uploads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileId(pub u64);

/// What the driver does to the spool's files.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Append to a draft, which is created if it is new.
    Append {
        /// The draft.
        draft: FileId,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// Shorten a draft.
    Truncate {
        /// The draft.
        draft: FileId,
        /// Its new length.
        len: u64,
    },
    /// The draft is a complete object. Rename the file, so that a restart finds it.
    Seal {
        /// The draft.
        draft: FileId,
        /// The file's number after the rename.
        file: FileId,
        /// The object's name.
        name: Name,
    },
    /// Delete a file whose object is in the store.
    Remove {
        /// The file.
        file: FileId,
        /// The object's name.
        name: Name,
    },
}

/// Returns the objects that an earlier run has left in the spool, up to the first one that cannot be restored.
/// Also returns a catalog of those objects and the `listed` ones.
pub fn recover(listed: &Catalog, mut left: Vec<(FileId, Entry)>) -> (Vec<(FileId, Entry)>, Catalog) {
    let with = |left: &[(FileId, Entry)]| {
        Catalog::new(listed.entries().iter().chain(left.iter().map(|(_, entry)| entry)).copied())
    };
    let catalog = with(&left);
    let begins_with_base = left.first().is_some_and(|(_, entry)| matches!(entry.name, Name::Base(_)));
    let is_usable = |(_, entry): &&(FileId, Entry)| match entry.name {
        Name::Segment(segment) => catalog.reaches(segment.last(), i64::MAX),
        Name::Base(_) => true,
        Name::Cuts(_) => !listed.entries().is_empty() || begins_with_base,
    };
    left.truncate(left.iter().take_while(is_usable).count());
    let catalog = with(&left);
    (left, catalog)
}

/// What an object must wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// A segment waits for the earlier ones of its shard, and for the base that they follow.
    Shard(ShardId),
    /// Cuts wait for all earlier objects.
    Cuts,
    /// An object that an earlier run has left. All later objects wait for it.
    Recovered,
}

#[derive(Debug)]
struct Waiting {
    file: FileId,
    name: Name,
    bytes: u64,
    lane: Lane,
    is_uploading: bool,
}

/// A file that is being written.
#[derive(Debug)]
pub(crate) struct Draft {
    file: FileId,
    writer: Writer,
}

impl Draft {
    /// The state to which [`Spool::truncate`] can return.
    pub(crate) fn checkpoint(&self) -> Writer {
        self.writer
    }
}

/// The files, and the actions that are due on them.
#[derive(Debug)]
pub(crate) struct Spool {
    bytes_max: u64,
    draft_bytes: u64,
    /// The space reserved for the bases that the driver is writing.
    reserved_bytes: u64,
    waiting_bytes: u64,
    waiting: VecDeque<Waiting>,
    next_file: u64,
    /// The pause after the last failure; 0 while uploads succeed.
    pause_ms: i64,
    retry_at_ms: i64,
    actions: Vec<Action>,
}

impl Spool {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            bytes_max,
            draft_bytes: 0,
            reserved_bytes: 0,
            waiting_bytes: 0,
            waiting: VecDeque::new(),
            next_file: 0,
            pause_ms: 0,
            retry_at_ms: 0,
            actions: Vec::new(),
        }
    }

    /// `draft_bytes` is the size of all open drafts, as their owners count it.
    pub(crate) fn check_invariants(&self, draft_bytes: u64) {
        assert_eq!(self.draft_bytes, draft_bytes, "each draft is counted");
        let waiting_bytes: u64 = self.waiting.iter().map(|waiting| waiting.bytes).sum();
        assert_eq!(self.waiting_bytes, waiting_bytes, "each waiting file is counted");
        // No upload begins beyond the lookahead, and files only move towards the front.
        let (mut earlier_shards, mut follows_recovered) = (BTreeSet::new(), false);
        for (index, waiting) in self.waiting.iter().take(LOOKAHEAD).enumerate() {
            let may_upload = match waiting.lane {
                Lane::Shard(shard) => earlier_shards.insert(shard) && !follows_recovered,
                Lane::Cuts | Lane::Recovered => index == 0,
            };
            assert!(may_upload || !waiting.is_uploading, "no upload overtakes an object that it depends on");
            follows_recovered |= waiting.lane == Lane::Recovered;
        }
    }

    pub(crate) fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.draft_bytes + self.reserved_bytes + self.waiting_bytes
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes() >= self.bytes_max && !breaks(Mutant::SpoolUnbounded)
    }

    /// Whether the waiting files fill at most half of the spool. Links that were dropped for lack of room reopen only then, so that they do
    /// not flap.
    pub(crate) fn has_room(&self) -> bool {
        self.waiting_bytes <= self.bytes_max / 2
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.pause_ms > 0
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = (Lane, &Name)> {
        self.waiting.iter().map(|waiting| (waiting.lane, &waiting.name))
    }

    /// Reserves space for a base if it fits into half of the spool. The other half is for the writes that arrive during the base's upload.
    pub(crate) fn reserve(&mut self, bytes: u64) -> bool {
        let fits = self.bytes() + bytes <= self.bytes_max / 2;
        self.reserved_bytes += if fits { bytes } else { 0 };
        fits
    }

    pub(crate) fn release(&mut self, bytes: u64) {
        self.reserved_bytes -= bytes;
    }

    /// Takes a whole object that the driver has written as a draft.
    pub(crate) fn adopt(&mut self, draft: FileId, name: Name, bytes: u64, lane: Lane) {
        let file = self.new_file();
        self.actions.push(Action::Seal { draft, file, name });
        self.push(file, name, bytes, lane);
    }

    /// The file that was begun last. Each later file has a higher number.
    pub(crate) fn last_file(&self) -> FileId {
        FileId(self.next_file)
    }

    pub(crate) fn new_file(&mut self) -> FileId {
        self.next_file += 1;
        FileId(self.next_file)
    }

    pub(crate) fn draft(&mut self) -> Draft {
        Draft { file: self.new_file(), writer: Writer::default() }
    }

    pub(crate) fn append(&mut self, draft: &mut Draft, record: impl FnOnce(&mut Writer) -> Vec<u8>) {
        let bytes = record(&mut draft.writer);
        self.draft_bytes += bytes.len() as u64;
        self.actions.push(Action::Append { draft: draft.file, bytes });
    }

    pub(crate) fn truncate(&mut self, draft: &mut Draft, checkpoint: Writer) {
        self.draft_bytes -= draft.writer.written() - checkpoint.written();
        draft.writer = checkpoint;
        self.actions.push(Action::Truncate { draft: draft.file, len: checkpoint.written() });
    }

    pub(crate) fn seal(&mut self, draft: Draft, name: Name, lane: Lane) {
        let end = draft.writer.finish(&name);
        let bytes = draft.writer.written() + end.len() as u64;
        self.draft_bytes -= draft.writer.written();
        self.actions.push(Action::Append { draft: draft.file, bytes: end });
        self.adopt(draft.file, name, bytes, lane);
    }

    pub(crate) fn push(&mut self, file: FileId, name: Name, bytes: u64, lane: Lane) {
        assert!(self.waiting.back().is_none_or(|last| last.file < file), "files wait in the order of their numbers");
        let bytes = bytes.max(FILE_BYTES_MIN);
        self.next_file = self.next_file.max(file.0);
        self.waiting_bytes += bytes;
        self.waiting.push_back(Waiting { file, name, bytes, lane, is_uploading: false });
    }

    /// The next file that may be uploaded. While the store is failing, only the oldest file is tried.
    pub(crate) fn next_upload(&mut self, now_ms: i64) -> Option<(FileId, Name)> {
        let (is_failing, mut busy) = (self.is_failing(), BTreeSet::new());
        if now_ms < self.retry_at_ms {
            return None;
        }
        for (index, waiting) in self.waiting.iter_mut().take(if is_failing { 1 } else { LOOKAHEAD }).enumerate() {
            let is_next = match waiting.lane {
                Lane::Shard(_) if matches!(waiting.name, Name::Base(_)) && breaks(Mutant::SegmentsOvertakeBase) => true,
                Lane::Shard(shard) => busy.insert(shard) || breaks(Mutant::UploadsOvertake),
                Lane::Cuts => index == 0 || breaks(Mutant::CutsOvertake),
                Lane::Recovered => index == 0,
            };
            if is_next && !waiting.is_uploading {
                waiting.is_uploading = true;
                return Some((waiting.file, waiting.name));
            } else if waiting.lane == Lane::Recovered {
                break;
            }
        }
        None
    }

    /// An upload has ended. Returns the object if it is in the store now.
    pub(crate) fn end_upload(&mut self, now_ms: i64, file: FileId, is_stored: bool) -> Option<(Lane, Name)> {
        let index = self.waiting.iter().position(|waiting| waiting.file == file).expect("the file is waiting");
        assert!(self.waiting[index].is_uploading, "only a running upload ends");
        if !is_stored && !breaks(Mutant::FailedUploadIsDone) {
            self.waiting[index].is_uploading = false;
            self.pause_ms = (self.pause_ms * 2).clamp(PAUSE_MIN_MS, PAUSE_MAX_MS);
            self.retry_at_ms = now_ms + self.pause_ms;
            return None;
        }
        let done = self.waiting.remove(index)?;
        (self.pause_ms, self.retry_at_ms) = (0, 0);
        self.waiting_bytes -= done.bytes;
        self.actions.push(Action::Remove { file, name: done.name });
        Some((done.lane, done.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::name::Period;

    #[test]
    #[should_panic(expected = "no upload overtakes an object that it depends on")]
    fn an_upload_out_of_order_is_noticed() {
        let mut spool = Spool::new(1 << 20);
        let name = Name::Cuts(Period { first_ms: 1, last_ms: 2, is_timely: true });
        spool.push(FileId(1), name, 1, Lane::Cuts);
        spool.push(FileId(2), name, 1, Lane::Cuts);
        spool.waiting[1].is_uploading = true;
        spool.check_invariants(0);
    }
}
