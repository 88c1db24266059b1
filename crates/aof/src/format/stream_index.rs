//! Finds the replication stream in the incremental files: for the backlog after a restart, and for `repl-backlog-disk`.
//!
//! ```text
//!   stream   │ 9120 …                  271,500 │ 271,500 …        533,010 │
//!   file     │ commands #POS #TS commands #POS │ commands #POS …     #POS │
//!            └──────────── stretch ────────────┴──────── stretch ─────────┘
//! ```
//! The index has one entry for about 256 KiB of file. Reading a stretch keeps the bytes that its marks cover and drops the rest.
//! Each entry has the checksum of the file before it, so that every mark in it can be verified.

use crate::format::messages;
use crate::format::recent::Recent;
use crate::format::record::{self, Checksum, MARK_END_BYTES, Record};
use persist::disk::{Disk, Handle, Mode};
use repl::mutants::{Mutant, breaks};
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A stretch grows until it has this many bytes.
pub(crate) const STRETCH_BYTES: u64 = 256 << 10;

#[derive(Debug)]
pub(crate) struct Stretch {
    path: Arc<Path>,
    bytes: Range<u64>,
    /// The checksum of the file before `bytes`.
    before: Checksum,
    offsets: Range<u64>,
}

impl Stretch {
    pub(crate) fn read(&self, file: &Handle) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (self.bytes.end - self.bytes.start) as usize];
        file.read_exact_at(&mut bytes, self.bytes.start)?;
        let changed = || format!("the file has changed between bytes {} and {}", self.bytes.start, self.bytes.end);
        self.extract(&bytes).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, changed()))
    }

    fn extract(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (mut stream, mut spans, mut at) = (Vec::with_capacity(bytes.len()), Vec::new(), 0);
        // Each mark's checksum continues that of the one before.
        let mut summed = (self.before, 0);
        while let Some((record, len)) = record::parse(&bytes[at..], &mut spans).ok()? {
            if let Record::Mark(Some((mark, expected))) = record {
                let end = at + len - MARK_END_BYTES;
                let (mut checksum, start) = std::mem::replace(&mut summed, (expected, end));
                checksum.add(&bytes[start..end]);
                (checksum == expected || breaks(Mutant::QuorumServesUncheckedBytes)).then_some(())?;
                stream.extend_from_slice(&bytes[at.checked_sub(mark.len as usize)?..at]);
                (stream.len() <= at && self.offsets.start + stream.len() as u64 == mark.offset).then_some(())?;
            }
            spans.clear();
            at += len;
        }

        messages::unwrap_all(&mut stream);
        (self.offsets.start + stream.len() as u64 == self.offsets.end).then_some(stream)
    }
}

/// An index of one gapless range of the stream.
#[derive(Debug, Default)]
pub struct StreamIndex {
    stretches: VecDeque<Stretch>,
    /// The first offset and the stream of the stretch that a reader is in the middle of.
    cache: (u64, Vec<u8>),
    /// The index has been cleared, so earlier files do not lead up to it.
    has_gap: bool,
    /// Only a start uses this.
    pub(crate) recent: Recent,
}

impl StreamIndex {
    /// These `bytes` of a file hold these `offsets` and their mark, and the file has the checksum `before` up to them. After a gap the
    /// index starts again.
    pub(crate) fn add(&mut self, path: &Path, bytes: Range<u64>, before: Checksum, offsets: Range<u64>) {
        if self.stretches.back().is_some_and(|last| last.offsets.end != offsets.start) {
            self.clear();
        }
        match self.stretches.back_mut().filter(|last| last.path.as_os_str() == path.as_os_str()) {
            Some(last) if bytes.end - last.bytes.start < STRETCH_BYTES => {
                last.bytes.end = bytes.end;
                last.offsets.end = offsets.end;
            }
            last => {
                let path = last.map_or_else(|| path.into(), |last| last.path.clone());
                self.stretches.push_back(Stretch { path, bytes, before, offsets });
            }
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self { has_gap: true, ..Self::default() };
    }

    #[cfg(any(test, feature = "fuzz"))]
    pub(crate) fn stretches(&self) -> impl Iterator<Item = &Stretch> {
        self.stretches.iter()
    }

    /// The replication offsets that the files hold.
    pub fn offsets(&self) -> Option<Range<u64>> {
        Some(self.stretches.front()?.offsets.start..self.stretches.back()?.offsets.end)
    }

    /// The first offset from `offset` on at which a stretch begins. A mark proves that a command begins there.
    pub(crate) fn boundary_from(&self, offset: u64) -> Option<u64> {
        self.stretches.iter().map(|stretch| stretch.offsets.start).find(|start| *start >= offset)
    }

    /// The bytes of the stream that lie in other files than `current`.
    pub(crate) fn bytes_before(&self, current: Option<&Path>) -> u64 {
        let count = self.stretches.partition_point(|stretch| Some(&*stretch.path) != current);
        count.checked_sub(1).map_or(0, |last| self.stretches[last].offsets.end - self.stretches[0].offsets.start)
    }

    /// Puts the index of earlier files before this one, if their stream continues in it. Returns whether it does.
    pub(crate) fn prepend(&mut self, mut earlier: Self) -> bool {
        let Some(offsets) = earlier.offsets() else { return false };
        if self.has_gap || self.offsets().is_some_and(|own| own.start != offsets.end) {
            return false;
        }

        earlier.stretches.append(&mut self.stretches);
        self.stretches = earlier.stretches;
        self.has_gap = earlier.has_gap;
        self.recent.prepend(earlier.recent);
        true
    }

    /// How many stretches the oldest file has, if that is not `current` and has none of the stream's last `bytes`.
    fn surplus(&self, bytes: u64, current: Option<&Path>) -> Option<usize> {
        let oldest = &self.stretches.front().filter(|oldest| Some(&*oldest.path) != current)?.path;
        let count = self.stretches.partition_point(|stretch| stretch.path == *oldest);
        (self.stretches[count - 1].offsets.end <= self.offsets()?.end.saturating_sub(bytes)).then_some(count)
    }

    /// Whether [`StreamIndex::trim`] would forget a file.
    pub(crate) fn has_surplus(&self, bytes: u64, current: Option<&Path>) -> bool {
        self.surplus(bytes, current).is_some()
    }

    /// Forgets the files that have none of the stream's last `bytes`, except `current`, and returns those that are still
    /// needed. A file that stays on the disk stays whole in the index.
    pub(crate) fn trim(&mut self, bytes: u64, current: Option<&Path>) -> Vec<PathBuf> {
        while let Some(count) = self.surplus(bytes, current) {
            self.stretches.drain(..count);
        }

        let mut paths: Vec<_> =
            self.stretches.iter().filter(|stretch| !stretch.offsets.is_empty()).map(|stretch| &stretch.path).collect();
        paths.dedup();
        paths.into_iter().map(|path| path.to_path_buf()).collect()
    }

    /// Appends up to `len` bytes of the stream from `offset` on to `out` and returns how many.
    ///
    /// # Errors
    /// If the files no longer hold the offset, or cannot be read. The index then starts after the damage, so a retry gets a full sync.
    pub fn read(&mut self, disk: &dyn Disk, offset: u64, len: usize, out: &mut Vec<u8>) -> io::Result<usize> {
        if !(self.cache.0..self.cache.0 + self.cache.1.len() as u64).contains(&offset) {
            let index = self.stretches.partition_point(|stretch| stretch.offsets.end <= offset);
            let stretch = self.stretches.get(index).filter(|stretch| stretch.offsets.contains(&offset));
            let stretch =
                stretch.ok_or_else(|| io::Error::other(format!("the files no longer hold offset {offset}")))?;
            match disk.open(&stretch.path, Mode::Read).and_then(|file| stretch.read(&file)) {
                Ok(stream) => self.cache = (stretch.offsets.start, stream),
                Err(error) => {
                    let error = io::Error::new(error.kind(), format!("{}: {error}", stretch.path.display()));
                    self.stretches.drain(..=index);
                    return Err(error);
                }
            }
        }
        let rest = &self.cache.1[(offset - self.cache.0) as usize..];
        let count = rest.len().min(len);
        out.extend_from_slice(&rest[..count]);
        if count == rest.len() {
            self.cache = Default::default();
        }
        Ok(count)
    }
}
