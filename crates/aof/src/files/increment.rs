//! The incremental file that is being appended to. It turns a range of the log into records.

use crate::format::error::{AofError, Operation};
use crate::format::messages;
use crate::format::record::{Checksum, Mark, NO_POSITION, Position, timestamp};
use crate::format::stream_index::StreamIndex;
use persist::disk::Handle;
use repl::mutants::{Mutant, breaks};
use repl::{Log, ReplicationId};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A longer append takes several writes, so that a huge value is not copied whole.
const WRITE_BYTES: usize = 256 << 10;

/// What a reader knows at the end of the file. A failed append rolls all of it back together.
#[derive(Clone, Copy, Debug, Default)]
struct End {
    len: u64,
    checksum: Checksum,
    /// The last mark that this process wrote.
    marked: Option<Position>,
    /// The last timestamp, Unix seconds.
    unix_s: Option<i64>,
    /// The database to select before the stream continues.
    select: Option<usize>,
}

/// What to append.
pub(crate) struct Batch<'a> {
    pub log: &'a Log,
    /// The first offset. The batch reaches to the end of the log.
    pub from: u64,
    /// Commands that are not in the stream, each with the offset where it ran.
    pub local: &'a [(u64, Vec<u8>)],
    /// The replication id for the marks. Without one there are no marks.
    pub id: Option<ReplicationId>,
    /// Whether the log may have messages. That of a server which has had no replica and no primary has none.
    pub has_messages: bool,
    /// The time for `aof-timestamp-enabled`, Unix seconds.
    pub unix_s: Option<i64>,
}

/// The incremental file, for the thread that syncs it.
#[derive(Debug)]
pub(crate) struct SyncHandle {
    file: Handle,
    path: Arc<Path>,
}

impl SyncHandle {
    pub(crate) fn sync(&self) -> Result<(), AofError> {
        if breaks(Mutant::AofNoSync) {
            return Ok(());
        }
        self.file.sync().map_err(Operation::Sync.on(&self.path))
    }
}

#[derive(Debug)]
pub(crate) struct OpenIncrement {
    file: Handle,
    path: Arc<Path>,
    end: End,
    buffer: Vec<u8>,
    /// The segments in the append that is under way: the bytes of each, the checksum before them, and its offsets.
    segments: Vec<(Range<u64>, Checksum, Range<u64>)>,
}

impl OpenIncrement {
    pub(crate) fn new(file: Handle, path: PathBuf, len: u64, checksum: Checksum) -> Self {
        Self {
            file,
            path: path.into(),
            end: End { len, checksum, ..End::default() },
            buffer: Vec::new(),
            segments: Vec::new(),
        }
    }

    pub(crate) fn sync_handle(&self) -> SyncHandle {
        SyncHandle { file: self.file.clone(), path: self.path.clone() }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn len(&self) -> u64 {
        self.end.len
    }

    #[inline]
    pub(crate) fn buffer_bytes(&self) -> usize {
        self.buffer.capacity()
    }

    pub(crate) fn checksum(&self) -> Checksum {
        self.end.checksum
    }

    pub(crate) fn marked(&self) -> Option<Position> {
        self.end.marked
    }

    /// Each file starts in database 0, but a primary's stream does not select its database again for our sake.
    pub(crate) fn select_first(&mut self, db: Option<usize>) {
        self.end.select = db;
    }

    /// Appends all of the batch. On a full disk the file is left as it was, so the caller can retry.
    pub(crate) fn append(&mut self, batch: &Batch, stream_index: &mut StreamIndex) -> Result<(), AofError> {
        let before = self.end;
        self.buffer.clear();
        self.segments.clear();

        if let Err(error) = self.write_batch(batch) {
            self.end = before;
            // A file with a torn record must not be appended to, so the error must not pass for a full disk.
            let is_restored = self.file.truncate(before.len).is_ok();
            let error = if is_restored { error } else { io::Error::other(error) };
            return Err(Operation::Write.on(&self.path)(error));
        }

        for (bytes, before, offsets) in self.segments.drain(..) {
            stream_index.add(&self.path, bytes, before, offsets);
        }
        if batch.id.is_none() && before.marked.is_some() {
            stream_index.clear();
        }
        Ok(())
    }

    fn write_batch(&mut self, batch: &Batch) -> io::Result<()> {
        if let Some(unix_s) = batch.unix_s.filter(|unix_s| Some(*unix_s) > self.end.unix_s) {
            self.end.unix_s = Some(unix_s);
            self.push(timestamp(unix_s).as_bytes())?;
        }
        if let Some(db) = self.end.select.take() {
            resp::encode_command(&mut self.buffer, [b"SELECT", db.to_string().as_bytes()].into_iter());
        }

        let mut from = batch.from;
        for (offset, commands) in batch.local {
            if from < *offset {
                self.segment(batch, from..*offset)?;
                from = *offset;
            }
            self.push(commands)?;
        }

        self.segment(batch, from..batch.log.end())?;
        self.flush()
    }

    fn segment(&mut self, batch: &Batch, offsets: Range<u64>) -> io::Result<()> {
        let start = self.end.len + self.buffer.len() as u64;
        let mut before = self.end.checksum;
        if !self.buffer.is_empty() {
            before.add(&self.buffer);
        }

        let mut at = offsets.start;
        if batch.has_messages {
            for (offset, head) in messages::wrap_all(|offset| batch.log.read(offset), offsets.clone()) {
                self.push_log(batch.log, at..offset)?;
                self.push(&head)?;
                at = offset + head.len() as u64;
            }
        }
        self.push_log(batch.log, at..offsets.end)?;

        let previous = std::mem::replace(&mut self.end.marked, batch.id.map(|id| Position { id, offset: offsets.end }));
        if batch.id.is_some() {
            let id = batch.id.filter(|id| previous.is_none_or(|previous| previous.id != *id));
            Mark { offset: offsets.end, len: offsets.end - offsets.start, id }
                .encode(self.end.checksum, &mut self.buffer);
            self.segments.push((start..self.end.len + self.buffer.len() as u64, before, offsets));
        } else if previous.is_some() {
            self.push(NO_POSITION)?;
        }
        Ok(())
    }

    fn push_log(&mut self, log: &Log, mut offsets: Range<u64>) -> io::Result<()> {
        while !offsets.is_empty() {
            let block = log.read(offsets.start);
            let block = &block[..(block.len() as u64).min(offsets.end - offsets.start) as usize];
            assert!(!block.is_empty(), "local commands lie within the log");
            self.push(block)?;
            offsets.start += block.len() as u64;
        }
        Ok(())
    }

    fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        for part in bytes.chunks(WRITE_BYTES) {
            if self.buffer.len() >= WRITE_BYTES {
                self.flush()?;
            }
            self.buffer.extend_from_slice(part);
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.write_at(&self.buffer, self.end.len)?;
        self.end.len += self.buffer.len() as u64;
        self.end.checksum.add(&self.buffer);
        self.buffer.clear();
        Ok(())
    }
}
