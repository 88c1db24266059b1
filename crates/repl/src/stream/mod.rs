//! The replication stream, and the position of the data in it.

pub mod durability;
pub mod history;
pub mod ids;
pub mod lineage;
pub mod log;
pub mod timeline;

use crate::mutants::{Mutant, breaks};
use crate::stream::durability::AofReader;
use crate::stream::history::ReplicationId;
use crate::stream::ids::Ids;
use crate::stream::lineage::Lineage;
use crate::stream::log::Log;

/// The lineage of the data, the generator of its IDs, and the changes that are missing from its log.
#[derive(Debug)]
pub struct Stream {
    ids: Ids,
    lineage: Lineage,
    /// The append-only file as a reader, and how often the log had restarted when it last reported.
    aof: Option<(AofReader, u64)>,
    /// How often a change of the data stayed out of the log.
    unlogged_changes: u64,
    /// [`Stream::gaps`] when the primary's stream last broke.
    gaps_at_break: Option<u64>,
    /// Another server may know this history.
    is_shared: bool,
    /// A long change, such as a script, is under way and not yet complete in the log.
    is_changing: bool,
}

impl Stream {
    pub fn new(entropy: [u8; 20]) -> Self {
        let mut ids = Ids::new(entropy);
        let lineage = Lineage::new(ids.fresh());
        Self { ids, lineage, aof: None, unlogged_changes: 0, gaps_at_break: None, is_shared: false, is_changing: false }
    }

    #[inline]
    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    #[inline]
    pub fn lineage_mut(&mut self) -> &mut Lineage {
        &mut self.lineage
    }

    #[inline]
    pub fn log(&self) -> &Log {
        self.lineage.log()
    }

    #[inline]
    pub fn offset(&self) -> u64 {
        self.lineage.offset()
    }

    #[inline]
    pub fn is_replica(&self) -> bool {
        self.lineage.is_replica()
    }

    pub fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// Notes that another server may know this history from now on.
    pub fn share(&mut self) {
        self.is_shared = true;
    }

    pub fn is_changing(&self) -> bool {
        self.is_changing
    }

    pub fn set_changing(&mut self, is_changing: bool) {
        self.is_changing = is_changing;
    }

    pub fn note_unlogged_change(&mut self) {
        self.unlogged_changes += 1;
    }

    /// Notes that the primary's stream has broken, perhaps in the middle of a transaction.
    pub fn note_break(&mut self) {
        self.gaps_at_break = Some(self.gaps());
    }

    /// Makes the data a primary's. Returns the old replication ID if the data was known.
    ///
    /// The part of a transaction that ran before a break is in no log. That is no gap for a replica, whose files still
    /// have the data at their position. But a primary's next writes build on it.
    pub fn promote(&mut self, id: ReplicationId) -> Option<ReplicationId> {
        if self.gaps_at_break == Some(self.gaps()) && !breaks(Mutant::FilesOutliveBreak) {
            self.note_unlogged_change();
        }
        self.lineage.promote(id)
    }

    /// How often the data has changed in a way that the log does not show.
    pub fn gaps(&self) -> u64 {
        self.log().restarts() + self.unlogged_changes
    }

    pub fn fresh_id(&mut self) -> ReplicationId {
        self.ids.fresh()
    }

    /// Takes the position of a data file, and the bytes before it. The caller sets the role next.
    pub fn restore(&mut self, id: ReplicationId, offset: u64, backlog: &[u8], boundary: Option<u64>) {
        self.lineage.restore(id, offset - backlog.len() as u64);
        self.lineage.receive_backlog(backlog, boundary);
        self.is_shared = true;
    }

    /// Makes the data a replica's.
    pub fn follow(&mut self) {
        let is_private = !self.is_shared && self.lineage.is_recording();
        self.is_shared = true;
        self.lineage.follow();

        if is_private {
            // Only the append-only file has read this history, so no primary can continue it.
            self.lineage.lose_data();
        }
    }

    pub fn begin_recording(&mut self) {
        let new = self.ids.fresh();
        self.lineage.begin_recording(new);
    }

    pub fn stop_recording(&mut self) {
        let new = self.ids.fresh();
        self.lineage.stop_recording(new);
    }

    pub fn rename(&mut self) {
        let new = self.ids.fresh();
        self.lineage.rename(new);
    }
}
