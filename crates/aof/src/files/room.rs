//! The [padding](crate::format::padding) of the open incremental file: when it grows, and how an append replaces it.
//!
//! A power loss stores the sectors of an overwrite in any order. Recovery takes damage that a whole append follows for
//! damage to synced data (rule 52). So an overwrite is a single append, and it is synced before the next append.

use crate::format::padding::{COVER, END_LINE_BYTES, Padding, end_line};
use persist::disk::Handle;
use repl::mutants::{Mutant, breaks};
use std::io;

/// The padding grows when less than this part of a step is left.
const STEP_PER_RESERVE: u64 = 4;
/// It does not grow while the average append is over this part of a step. Writing such data twice costs more than the
/// journal does.
const STEP_PER_APPEND: u64 = 8;

/// The padding that a file has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Padded {
    layout: Padding,
    file_len: u64,
}

impl Padded {
    /// How far the data may reach. The last page is kept for the end line.
    fn limit(self) -> u64 {
        self.file_len - self.layout.page_bytes - 1
    }

    /// The length of the comment that an append at this byte begins with, so that its cover lies in one page.
    fn filler_len(self, at: u64) -> usize {
        let rest_of_page = (self.layout.page_bytes - at % self.layout.page_bytes) as usize;
        if rest_of_page < COVER.len() { rest_of_page.max(2) } else { 0 }
    }

    fn overwrite(self, file: &Handle, append: &mut Vec<u8>, at: u64) -> io::Result<()> {
        let end = at + append.len() as u64;
        // This makes a comment of the rest of the line, even if only its line feed is left.
        append.push(b'#');

        let is_in_one_page = at / self.layout.page_bytes == end / self.layout.page_bytes;
        if is_in_one_page || breaks(Mutant::AofOverwritesUncovered) {
            file.write_at(append, at)?;
        } else {
            let head = self.filler_len(at)..self.filler_len(at) + COVER.len();
            let mut hidden = [0; COVER.len()];
            hidden.copy_from_slice(&append[head.clone()]);

            append[head.clone()].copy_from_slice(COVER);
            file.write_at(append, at)?;
            append[head.clone()].copy_from_slice(&hidden);
            file.write_at(&hidden, at + head.start as u64)?;
        }

        append.pop();
        file.write_at(&end_line(end), self.file_len - END_LINE_BYTES as u64)
    }
}

/// More padding, which the thread of the syncs writes before a sync.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extension {
    from: u64,
    data_len: u64,
    result: Padded,
}

impl Extension {
    /// Returns the padding that the file has afterwards. A disk without room for it is left with the data alone.
    pub(crate) fn write(self, file: &Handle) -> io::Result<Option<Padded>> {
        let lines = self.result.layout.lines(self.from..self.result.file_len, self.data_len);
        match file.write_at(&lines, self.from) {
            Ok(()) => Ok(Some(self.result)),
            Err(_) => file.truncate(self.data_len).map(|()| None),
        }
    }
}

/// What the writer knows of the space after the data.
#[derive(Debug, Default)]
pub(crate) struct Room {
    padded: Option<Padded>,
    /// Stored space has changed since the last sync, or the running sync is changing it.
    awaits_sync: bool,
    /// The moving average of the appends' lengths.
    average_bytes: u64,
    /// A file without padding gets some once its data has this length, so a full disk is not tried for each append.
    next_attempt_len: u64,
}

impl Room {
    pub(crate) fn padded(&self) -> Option<Padded> {
        self.padded
    }

    #[inline]
    pub(crate) fn awaits_sync(&self) -> bool {
        self.awaits_sync
    }

    /// Whether the file has padding, or a power loss could bring some back.
    #[inline]
    pub(crate) fn is_in_use(&self) -> bool {
        self.padded.is_some() || self.awaits_sync
    }

    /// Whether the next append may be written. `is_single`: it has one mark, at its end.
    pub(crate) fn takes_append(&self, is_single: bool) -> bool {
        if breaks(Mutant::AofOverwritesBeforeSync) {
            return true;
        }
        !self.awaits_sync && (is_single || self.padded.is_none())
    }

    /// Puts into the empty `append` what it has to begin with at this byte.
    pub(crate) fn begin_append(&self, append: &mut Vec<u8>, at: u64) {
        let len = self.padded.map_or(0, |padded| padded.filler_len(at));
        if len > 0 {
            append.resize(len - 1, b'#');
            append.push(b'\n');
        }
    }

    /// Writes a part of an append at the end of the data. Only a last part that is also the first replaces padding.
    pub(crate) fn write(&mut self, file: &Handle, part: &mut Vec<u8>, at: u64, is_last: bool) -> io::Result<()> {
        match self.padded {
            Some(padded) if is_last && at + part.len() as u64 <= padded.limit() => {
                self.awaits_sync = true;
                padded.overwrite(file, part, at)
            }
            Some(_) => self.truncate(file, at).and_then(|()| file.write_at(part, at)),
            None => file.write_at(part, at),
        }
    }

    pub(crate) fn note_append(&mut self, bytes: u64) {
        self.average_bytes = (7 * self.average_bytes + bytes) / 8;
    }

    /// Cuts the file at the end of its data.
    pub(crate) fn truncate(&mut self, file: &Handle, data_len: u64) -> io::Result<()> {
        self.awaits_sync |= self.padded.take().is_some();
        file.truncate(data_len)
    }

    /// The padding that the next sync should add, if any. No append may follow until that sync has ended.
    pub(crate) fn take_extension(&mut self, layout: Padding, data_len: u64) -> Option<Extension> {
        if self.average_bytes > layout.step_bytes / STEP_PER_APPEND {
            return None;
        }

        let from = match self.padded {
            Some(padded) if padded.limit() - data_len >= layout.step_bytes / STEP_PER_RESERVE => return None,
            Some(padded) => padded.file_len - padded.layout.line_bytes,
            None if data_len < self.next_attempt_len => return None,
            None => data_len,
        };
        let file_len = (data_len + layout.step_bytes).next_multiple_of(layout.page_bytes);

        self.awaits_sync = true;
        self.next_attempt_len = file_len;
        Some(Extension { from, data_len, result: Padded { layout, file_len } })
    }

    /// A sync has ended, and has left the file with this padding.
    pub(crate) fn note_sync(&mut self, padded: Option<Padded>) {
        self.padded = padded;
        self.awaits_sync = false;
        if padded.is_some() {
            self.next_attempt_len = 0;
        }
    }
}
