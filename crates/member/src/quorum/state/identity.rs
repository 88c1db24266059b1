//! A server's identity in its group, what it has promised, and how much of both would survive a restart (rules 3 to 5 and 8).
//!
//! A server that could come back with the same ID, but with less than it has acknowledged or promised, breaks every majority that counted
//! it. So a server acknowledges only what the durability in the voter file *on the disk* covers. It sends a promise only when the file has
//! that promise, or when the file states no durability.

use super::abandoned::Abandoned;
use super::disk::{DiskHealth, is_failing};
use super::doubt::OwnDoubt;
use super::start::Start;
use crate::api::HostPort;
use crate::clocks::FreshTime;
use crate::quorum::formats::record::{Id, Position};
use crate::quorum::formats::voter_file::{self, Durability, VoterFile};
use crate::quorum::formats::wire::Holding;
use crate::quorum::timers::Timer;
use aof::{Aof, FileDoubt, Fsync};
use repl::Node;
use repl::mutants::{Mutant, breaks};

/// How far `FORCE` goes beyond all epochs that it knows.
pub const FORCE_EPOCHS: u64 = 1 << 20;
/// Any epoch up to this value is accepted. Beyond it only small steps are accepted, so that no message can exhaust the epoch numbers.
pub const FREE_EPOCHS: u64 = 1 << 61;

/// Whether a `FORCE` lies between two epochs of a group. No series of elections advances the epoch by half of `FORCE_EPOCHS`.
pub fn is_forced_since(earlier: u64, later: u64) -> bool {
    later.saturating_sub(earlier) > FORCE_EPOCHS / 2
}

/// What the server has found in its data files at startup.
#[derive(Clone, Copy, Debug)]
pub struct Found {
    /// The group and the position of the data.
    pub data: Option<(Id, Position)>,
    /// The data came from the append-only file.
    pub is_replayed: bool,
    /// What the files say that they may lack.
    pub doubt: FileDoubt,
}

/// The latest epoch that the server can no longer promise, and the candidate that got the promise, if that is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Promise {
    epoch: u64,
    candidate: Option<Id>,
}

/// What a restart could find in the voter file.
#[derive(Debug)]
struct OnDisk {
    /// The voter file's content, or `Some(None)` if there is no file.
    /// `None` if that is unknown: the file is unreadable, is another server's, or is in doubt after a failed write.
    known: Option<Option<VoterFile>>,
    /// The strongest durability that the file on the disk may state for this server's ID.
    durability: Durability,
    /// The lowest promised epoch that the file on the disk may have, if it states any durability.
    promised: u64,
    /// The change that the driver is making.
    storing: Option<Option<VoterFile>>,
    /// The number of earlier stores that have not ended. Their outcomes say nothing about `storing`.
    superseded: u32,
    /// The last store has failed.
    has_failed: bool,
    retry_ms: FreshTime,
}

/// A voter's persistent state: its ID, its epoch and promise, and what the voter file guarantees of them.
#[derive(Debug)]
pub struct Identity {
    id: Id,
    owner: String,
    boot_id: Option<Id>,
    /// The latest epoch that the server has seen. The server acknowledges nothing for an earlier epoch.
    highest_epoch: u64,
    promise: Promise,
    /// The latest epoch that the server knows to have had a primary.
    with_primary: u64,
    /// The highest offset that the server has acknowledged in its current data.
    acknowledged: u64,
    /// The highest such offset that it has also stored.
    stored: u64,
    /// A full sync has replaced the data, and the append-only file may not have the new data yet.
    awaits_base: bool,
    doubt: OwnDoubt,
    disk: OnDisk,
}

impl Identity {
    pub fn new(id: Id) -> Self {
        let disk = OnDisk {
            known: Some(None),
            durability: Durability::Nothing,
            promised: 0,
            storing: None,
            superseded: 0,
            has_failed: false,
            retry_ms: FreshTime::EARLIEST,
        };

        Self {
            id,
            owner: String::new(),
            boot_id: None,
            highest_epoch: 0,
            promise: Promise::default(),
            with_primary: 0,
            acknowledged: 0,
            stored: 0,
            awaits_base: false,
            doubt: OwnDoubt::default(),
            disk,
        }
    }

    /// Reads the voter file, and returns it if it is this server's and whole.
    pub fn start(&mut self, start: Start) -> Option<&VoterFile> {
        self.disk.known = if start.voter_file.is_some() { start.own_voter_file().map(Some) } else { Some(None) };
        self.owner = start.owner;
        self.boot_id = start.boot_id.as_deref().map(voter_file::boot_id);

        let file = self.disk.known.as_ref()?.as_ref()?;
        if !breaks(Mutant::QuorumForgetsPromise) {
            self.highest_epoch = file.promised;
            self.promise = Promise { epoch: file.promised, candidate: None };
        }
        Some(file)
    }

    /// Whether the disk is known to have no voter file, or one of another group.
    pub fn has_no_file_of(&self, group: Id) -> bool {
        self.disk.known.as_ref().is_some_and(|file| file.as_ref().is_none_or(|file| file.group != group))
    }

    /// Takes over the ID in the voter file if the file's durability holds for the loaded data. Otherwise returns why the server has a new
    /// ID.
    pub fn resume(&mut self, found: Found) -> Result<(), &'static str> {
        let file = self.disk.known.as_ref().ok_or("the voter file is damaged or another server's")?;
        let file = file.as_ref().ok_or("there is no voter file")?;
        let position = found.data.filter(|(group, _)| *group == file.group).map(|(_, position)| position);
        if let Some(why) = self.why_data_may_lack(file.durability, position, found) {
            return Err(why);
        }

        self.id = file.id;
        self.doubt = OwnDoubt::new(found.doubt);
        self.acknowledged = position.map_or(0, |at| at.offset);
        self.stored = self.acknowledged;
        self.disk.durability = file.durability;
        self.disk.promised = file.promised;
        Ok(())
    }

    /// Rule 3: why the loaded data may lack something that the last run has acknowledged, beyond what the stored doubt says.
    fn why_data_may_lack(
        &self,
        durability: Durability,
        position: Option<Position>,
        found: Found,
    ) -> Option<&'static str> {
        if breaks(Mutant::QuorumAmnesiacKeepsId) {
            return None;
        }

        match durability {
            Durability::Nothing => {
                Some("the last run had no complete append-only file, and did not save when it stopped")
            }
            Durability::Boot(id) if !self.is_same_boot(id) => {
                Some("the machine has restarted, and appendfsync was not always")
            }
            // Rule 52.
            Durability::Boot(_) | Durability::Synced | Durability::Stopped(_) if found.doubt.last_mark.is_some() => {
                None
            }
            Durability::Boot(_) | Durability::Synced | Durability::Stopped(_) if position.is_none() => {
                Some("the data files do not hold the group's data")
            }
            Durability::Stopped(at) if position != Some(at) => Some("the data files are not those of the last stop"),
            Durability::Boot(_) | Durability::Synced if !found.is_replayed => {
                Some("the data is not from the append-only file")
            }
            Durability::Stopped(_) | Durability::Boot(_) | Durability::Synced => None,
        }
    }

    /// Whether the page cache has survived since the voter file named this boot.
    fn is_same_boot(&self, boot_id: Id) -> bool {
        if breaks(Mutant::QuorumBootBelieved) {
            return true;
        }
        self.boot_id == Some(boot_id)
    }

    /// Gives the server a new ID, because it no longer has what it has acknowledged. Unless it `keeps_group`, the epochs start over too.
    pub fn renew(&mut self, id: Id, keeps_group: bool) {
        self.id = id;
        self.acknowledged = 0;
        self.stored = 0;
        self.disk.durability = Durability::Nothing;
        if !keeps_group {
            self.forget_epochs();
        }
    }

    pub fn forget_epochs(&mut self) {
        self.highest_epoch = 0;
        self.promise = Promise::default();
        self.with_primary = 0;
    }

    pub fn id(&self) -> Id {
        self.id
    }

    // Epochs.

    pub fn check_invariants(&self) {
        assert!(self.promise.epoch <= self.highest_epoch, "the epoch of a promise has been observed");
        assert!(self.with_primary <= self.highest_epoch, "the epoch of a known primary has been observed");
    }

    /// Whether the server has seen this epoch or a later one.
    /// Epochs beyond `FREE_EPOCHS` count as `FREE_EPOCHS`, because one message may not raise the server's epoch any further.
    pub fn has_observed(&self, epoch: u64) -> bool {
        epoch.min(FREE_EPOCHS) <= self.highest_epoch
    }

    pub fn highest_epoch(&self) -> u64 {
        self.highest_epoch
    }

    /// The latest epoch that a message can name.
    pub fn epoch_max(&self) -> u64 {
        FREE_EPOCHS.max(self.highest_epoch + 2 * FORCE_EPOCHS)
    }

    /// Notes that some server has promised this epoch. This server may still promise the epoch to a candidate.
    pub fn observe_epoch(&mut self, epoch: u64) {
        self.highest_epoch = self.highest_epoch.max(epoch.min(self.epoch_max()));
    }

    /// This epoch has a primary.
    pub fn observe_primary(&mut self, epoch: u64) {
        self.observe_epoch(epoch);
        if epoch >= self.promise.epoch && epoch <= self.highest_epoch {
            self.promise = Promise { epoch, candidate: None };
        }
        self.with_primary = self.with_primary.max(epoch.min(self.highest_epoch));
    }

    pub fn epoch_with_primary(&self) -> u64 {
        self.with_primary
    }

    /// Promises an epoch to a candidate, unless it is promised to another candidate. Asking twice is harmless.
    pub fn grant_promise(&mut self, epoch: u64, candidate: Id) -> bool {
        if epoch < self.highest_epoch || !self.may_promise(epoch, candidate) {
            return false;
        }
        self.highest_epoch = epoch;
        self.promise = Promise { epoch, candidate: Some(candidate) };
        true
    }

    /// Rule 8: an epoch is promised to at most one candidate.
    fn may_promise(&self, epoch: u64, candidate: Id) -> bool {
        if breaks(Mutant::QuorumPromisesTwice) && self.promise.candidate.is_some_and(|other| other != self.id) {
            return true;
        }
        epoch > self.promise.epoch || self.promise == Promise { epoch, candidate: Some(candidate) }
    }

    /// The candidate to which this server has promised the latest epoch.
    pub fn candidate(&self) -> Option<Id> {
        if self.promise.epoch == self.highest_epoch { self.promise.candidate } else { None }
    }

    /// Whether the last promise is safe across a restart: the server would either remember the promise, or come back with a new ID.
    pub fn is_promise_safe(&self) -> bool {
        self.disk.durability == Durability::Nothing
            || self.promise.candidate.is_none()
            || self.disk.promised >= self.promise.epoch
    }

    /// Rule 52: whether the voter file has this epoch, or no restart would keep the ID. If the data files are damaged, only the voter file
    /// tells in which epochs the server may have acknowledged.
    #[inline]
    fn has_stored_epoch(&self, epoch: u64) -> bool {
        self.disk.durability == Durability::Nothing
            || self.disk.promised >= epoch.min(self.highest_epoch)
            || breaks(Mutant::QuorumAcksUnstoredEpoch)
    }

    // Durability.

    /// The strongest durability that the append-only file supports.
    fn possible_durability(&self, aof: &Aof, settings: &aof::Settings) -> Durability {
        match self.boot_id {
            Some(_) if !aof.is_healthy() || !settings.enabled => Durability::Nothing,
            Some(_) if syncs_always(settings) => Durability::Synced,
            Some(boot_id) => Durability::Boot(boot_id),
            None => Durability::Nothing,
        }
    }

    /// Returns how much of the data the server may acknowledge now, and counts that much as acknowledged. `record` has the epoch and the end
    /// of the last record.
    pub fn acknowledge(
        &mut self,
        aof: &Aof,
        settings: &aof::Settings,
        node: &Node,
        record: Position,
        health: &DiskHealth,
    ) -> Option<Holding> {
        self.awaits_base = self.is_writing_base(aof, settings, node);
        // The file that is being stored may be the first with this group, this ID or this durability.
        if self.is_storing() || self.withholds_acknowledgements() || !self.has_stored_epoch(record.epoch) {
            return None;
        }

        let is_full = health.has_failed() && self.lacks_only_space(aof, settings, node, record);
        let offset = if is_full { node.offset() } else { self.durable_offset(aof, settings, node)? };

        self.acknowledged = self.acknowledged.max(offset);
        let is_stored = health.stores();
        if is_stored {
            self.stored = self.stored.max(offset);
        }
        Some(Holding { offset, is_stored })
    }

    /// The offset up to which the server has acknowledged its current data as stored.
    pub fn stored(&self) -> u64 {
        self.stored
    }

    pub fn awaits_base(&self) -> bool {
        self.awaits_base
    }

    /// Rule 34: whether the server keeps its durability on a full disk. Its files have every record, and no reply rests on the other bytes
    /// that it only holds. `record` has the end of the last record.
    pub fn lacks_only_space(&self, aof: &Aof, settings: &aof::Settings, node: &Node, record: Position) -> bool {
        let has_record = |offset| offset >= record.offset || breaks(Mutant::QuorumKeepsIdWithoutRecord);
        self.disk.durability == Durability::Synced
            && settings.enabled
            && aof.offset_on_full_disk(node).is_some_and(has_record)
            && !breaks(Mutant::QuorumFullDiskCostsId)
    }

    /// Rule 4: the data of a full sync does not count before the append-only file has it.
    fn withholds_acknowledgements(&self) -> bool {
        if breaks(Mutant::QuorumAcksBeforeBase) {
            return false;
        }
        self.awaits_base
    }

    /// Rule 4: how much of the data a restart under this id would find.
    fn durable_offset(&self, aof: &Aof, settings: &aof::Settings, node: &Node) -> Option<u64> {
        if breaks(Mutant::QuorumAcksBeforeAppend) {
            return self.offset_within_durability(aof, node).and(Some(node.offset()));
        }
        if breaks(Mutant::QuorumAcksBeforeSync) && aof.is_healthy() {
            return aof.written_offset_in(node);
        }

        // Acknowledging no more than the options guarantee also lets the voter file's durability catch up with the options.
        let guaranteed = if syncs_always(settings) { aof.synced_offset_in(node) } else { aof.written_offset_in(node) };
        let possible = match guaranteed {
            Some(offset) if aof.is_healthy() && settings.enabled => offset,
            Some(_) | None => node.offset(),
        };
        Some(possible.min(self.offset_within_durability(aof, node)?))
    }

    /// How much of the data is as durable as the voter file on the disk says.
    fn offset_within_durability(&self, aof: &Aof, node: &Node) -> Option<u64> {
        if breaks(Mutant::QuorumDurabilityWeakenedLate) {
            return Some(node.offset());
        }
        covered(self.disk.durability, aof, node)
    }

    /// A full sync has replaced the data with later data of the same group.
    pub fn data_replaced(&mut self) {
        self.acknowledged = 0;
        self.stored = 0;
        self.awaits_base = true;
    }

    /// Rule 59: the data now ends at `offset`. No commit rests on what the server has acknowledged beyond it.
    pub fn data_rolled_back(&mut self, offset: u64) {
        self.acknowledged = self.acknowledged.min(offset);
        self.stored = self.stored.min(offset);
    }

    /// Whether the data of a full sync is still being written to the append-only file. An acknowledgement from memory would wrongly count
    /// as a copy that survives a kill. A failing disk is different: the voter then gives up its durability, and acknowledges what it holds
    /// in memory.
    fn is_writing_base(&self, aof: &Aof, settings: &aof::Settings, node: &Node) -> bool {
        (self.awaits_base || node.lineage().is_missing())
            && settings.enabled
            && self.boot_id.is_some()
            && aof.synced_offset_in(node).is_none()
            && !is_failing(aof)
    }

    /// Whether the `Durability` that the voter file states stays valid during a full sync.
    /// The files of the old data remain until the new base replaces them, and they hold all that the server has acknowledged.
    pub fn keeps_durability(&self, aof: &Aof, settings: &aof::Settings, node: &Node) -> bool {
        if breaks(Mutant::QuorumAcksBeforeBase) {
            return false;
        }

        let is_kept = match self.disk.durability {
            Durability::Synced => true,
            Durability::Boot(_) => !breaks(Mutant::QuorumLosesIdInFullSync),
            Durability::Nothing | Durability::Stopped(_) => false,
        };
        is_kept && self.is_writing_base(aof, settings, node)
    }

    /// The durability that the voter file should state while the server runs. It is raised only when the stronger durability covers
    /// everything that was acknowledged.
    pub fn target_durability(&self, aof: &Aof, settings: &aof::Settings, node: &Node) -> Durability {
        let possible = self.possible_durability(aof, settings);
        match covered(possible, aof, node) {
            Some(offset) if offset >= self.acknowledged || possible <= self.disk.durability => possible,
            Some(_) => self.disk.durability,
            None => Durability::Nothing,
        }
    }

    /// Whether the voter file lacks the epoch of the last primary, or its durability differs from what the append-only file supports. This
    /// is cheap enough for each round.
    pub fn is_file_stale(&self, aof: &Aof, settings: &aof::Settings) -> bool {
        self.possible_durability(aof, settings) != self.disk.durability || !self.has_stored_epoch(self.with_primary)
    }

    // The doubt (rules 51 and 52).

    /// What the data files may lack of all that the server has acknowledged.
    #[inline]
    pub fn doubt(&self) -> FileDoubt {
        self.doubt.get()
    }

    /// See [`OwnDoubt::aim_at`].
    pub fn aim_doubt_at(&mut self, position: Position) {
        self.doubt.aim_at(position);
    }

    /// Returns whether this acknowledgement ends a doubt. `record` has the epoch and the end of the last record.
    #[inline]
    pub fn settle_doubt(&mut self, holding: Holding, record: Position) -> bool {
        !self.doubt().is_none() && self.doubt.settle(holding, record.epoch, record.offset)
    }

    /// Outside a group no vote counts, so no doubt is needed.
    pub fn forget_doubt(&mut self) {
        self.doubt = OwnDoubt::default();
    }

    // The voter file.

    /// The content of the voter file for this server as a member of `group`.
    pub fn file(
        &self,
        durability: Durability,
        group: Id,
        peers: Vec<HostPort>,
        lost: &Abandoned,
        is_removed: bool,
    ) -> VoterFile {
        let owner = self.owner.clone();
        let id = self.id;
        let promised = self.highest_epoch;
        let abandoned = lost.addresses().to_vec();
        let forgotten = lost.forgotten().to_vec();
        VoterFile { owner, id, promised, durability, group, peers, abandoned, forgotten, is_removed }
    }

    /// Whether there is no voter file, and it is time to write one. Without the file a restart would know nothing of the group.
    pub fn lacks_file(&self, now_ms: FreshTime) -> bool {
        matches!(self.disk.known, Some(None)) && now_ms >= self.disk.retry_ms
    }

    /// The voter file is not as it was written, so it is written again.
    pub fn note_damaged_file(&mut self) {
        self.disk.known = None;
    }

    /// Whether the last change of the voter file has failed. That may have been its removal.
    pub fn has_failed_store(&self) -> bool {
        self.disk.has_failed && !breaks(Mutant::QuorumKeepsFileAfterLeaving)
    }

    pub fn is_storing(&self) -> bool {
        self.disk.storing.is_some()
    }

    pub fn durability(&self) -> Durability {
        self.disk.durability
    }

    /// Whether the voter file must be replaced by `wanted` now. An epoch that has no known primary needs no write unless it is promised.
    /// The epoch of a `FORCE` is an exception: without it, an abandoned voter would take writes again after a
    /// restart.
    pub fn must_store(&self, now_ms: FreshTime, wanted: &Option<VoterFile>) -> bool {
        let is_same = |known: &Option<VoterFile>| match (known, wanted) {
            (Some(known), Some(wanted)) => {
                *known == VoterFile { promised: known.promised, ..wanted.clone() }
                    && !is_forced_since(known.promised, wanted.promised)
            }
            (known, wanted) => known.is_none() && wanted.is_none(),
        };

        let is_current = self.disk.known.as_ref().is_some_and(is_same)
            && self.is_promise_safe()
            && self.has_stored_epoch(self.with_primary);
        !is_current && self.disk.storing.is_none() && now_ms >= self.disk.retry_ms
    }

    /// Notes that the driver is about to store this voter file. Returns the file's text.
    pub fn begin_store(&mut self, file: Option<VoterFile>) -> Option<String> {
        if let Some(file) = file.as_ref().filter(|file| file.durability > self.disk.durability) {
            if self.disk.durability == Durability::Nothing {
                self.disk.promised = file.promised;
            }
            self.disk.durability = file.durability;
        }
        self.disk.superseded += u32::from(self.is_storing());
        self.disk.storing.insert(file).as_ref().map(VoterFile::write)
    }

    /// Notes that the store has ended. Returns whether the voter file must now be removed, after a failed store. Removing works even on a
    /// full disk, and a missing file states no durability.
    pub fn end_store(&mut self, now_ms: FreshTime, is_stored: bool) -> bool {
        if self.disk.superseded > 0 {
            self.disk.superseded -= 1;
            return false;
        }

        let Some(file) = self.disk.storing.take() else { return false };
        self.disk.has_failed = !is_stored;
        if !is_stored {
            self.disk.known = None;
            self.disk.retry_ms = now_ms + Timer::StoreRetry.ms();
            return file.is_some() && self.disk.durability != Durability::Nothing;
        }

        let own_file = file.as_ref().filter(|file| file.id == self.id);
        self.disk.durability = own_file.map_or(Durability::Nothing, |file| file.durability);
        self.disk.promised = own_file.map_or(0, |file| file.promised);
        self.disk.known = Some(file);
        false
    }
}

fn syncs_always(settings: &aof::Settings) -> bool {
    settings.fsync == Fsync::Always && !settings.no_fsync_on_rewrite
}

/// How much of the data has this durability.
fn covered(durability: Durability, aof: &Aof, node: &Node) -> Option<u64> {
    match durability {
        Durability::Nothing => Some(node.offset()),
        Durability::Boot(_) => aof.written_offset_in(node),
        Durability::Synced => aof.synced_offset_in(node),
        Durability::Stopped(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_an_earlier_store_does_not_make_a_later_promise_safe() {
        let mut identity = Identity::new(Id(1));
        for epoch in [1, 2] {
            assert!(identity.grant_promise(epoch, Id(2)));
            identity.begin_store(Some(identity.file(
                Durability::Synced,
                Id(9),
                Vec::new(),
                &Abandoned::default(),
                false,
            )));
        }

        identity.end_store(FreshTime::EARLIEST, true);
        assert!(identity.is_storing() && !identity.is_promise_safe());

        identity.end_store(FreshTime::EARLIEST, true);
        assert!(!identity.is_storing() && identity.is_promise_safe());
    }
}
