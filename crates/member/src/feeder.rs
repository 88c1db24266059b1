//! The hot path from the replication log to the replicas. Nothing here changes the [`Status`](crate::Status).

use crate::api::Now;
use aof::Aof;
use persist::Disk;
use repl::{Feed, Log, Node, ReplicaId};

/// A member as the driver sees it while it feeds replicas. The methods are those of [`Node`].
#[derive(Debug)]
pub struct Feeder<'a> {
    pub(crate) node: &'a mut Node,
    pub(crate) aof: &'a mut Aof,
}

impl Feeder<'_> {
    /// Begins a round of feeding, and returns `may_flush` for the other calls. Poll the member before feeding, because this call may cut a
    /// replica off.
    #[inline]
    pub fn begin(&mut self, now: Now) -> bool {
        self.node.begin_feeding(now.ms, now.ns)
    }

    /// The next replica after `last` that has something to be sent.
    #[inline]
    pub fn next_due(&self, last: Option<ReplicaId>, may_flush: bool) -> Option<ReplicaId> {
        self.node.next_due(last, may_flush)
    }

    /// Puts what a replica is sent next into `buf`.
    #[inline]
    pub fn feed(&mut self, id: ReplicaId, may_flush: bool, bytes_max: usize, buf: &mut Vec<u8>) -> Feed {
        self.node.feed(id, may_flush, bytes_max, buf)
    }

    /// Appends the stream from `position` on to `buf`, for a [`Feed::Stored`] that lies before the log.
    ///
    /// # Errors
    /// If the append-only files cannot be read. The replica needs a full sync then.
    pub fn read_aof(
        &mut self,
        disk: &dyn Disk,
        position: u64,
        len: usize,
        buf: &mut Vec<u8>,
    ) -> std::io::Result<usize> {
        let read = self.aof.stream_index().read(disk, position, len, buf);
        if read.as_ref().is_err_and(|error| error.kind() == std::io::ErrorKind::InvalidData) {
            self.aof.scrub_soon();
        }
        read
    }

    /// The driver has read this many bytes of a [`Feed::Stored`].
    pub fn fed(&mut self, id: ReplicaId, bytes: usize) {
        self.node.fed(id, bytes);
    }

    /// Drops what nobody needs from the log. Returns the size of the backlog, unless the log is shorter.
    #[inline]
    pub fn trim(&mut self) -> Option<u64> {
        self.node.trim()
    }

    /// Notes that the driver has written the log up to `position` to a file, so that part may be dropped from memory.
    pub fn stored(&mut self, position: u64) {
        self.node.stored(position);
    }

    /// Whether the driver can write the log to a file.
    pub fn set_can_spill(&mut self, can_spill: bool) {
        self.node.set_can_spill(can_spill);
    }

    /// The log.
    pub fn log(&self) -> &Log {
        self.node.log()
    }
}
