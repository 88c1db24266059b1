//! Faults that are put into the rules on purpose, one at a time, to show that the simulator would find them.
//!
//! Each rule that can be broken calls [`breaks`]. That function is the constant `false` without debug assertions.

/// A rule that is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A mark may be inside a transaction.
    MarkInTransaction,
    /// The first part of a long command stays in a segment when the link breaks.
    HalfCommandStays,
    /// A stream that continues under a new replication ID keeps the old one.
    ForkKeepsId,
    /// A moment is offered although the archiver was behind.
    LateIsTimely,
    /// An offset under another replication ID counts as proof that the archiver has caught up.
    AnyHistoryIsProof,
    /// The segments of a shard are uploaded in any order.
    UploadsOvertake,
    /// Cuts are uploaded before the segments that they refer to.
    CutsOvertake,
    /// An upload that failed counts as done.
    FailedUploadIsDone,
    /// The spool grows without bound.
    SpoolUnbounded,
    /// The server is told that bytes are stored while they wait in the spool.
    SpooledIsStored,
    /// A restore starts from a base that is newer than its moment.
    BaseFromFuture,
    /// A restore passes over missing bytes.
    HolesAreBridged,
    /// A merge joins segments across a time in which the archiver was behind.
    MergeAcrossTime,
    /// The inputs of a merge are deleted without reading its output back.
    MergeUnverified,
    /// Retention trusts a base without reading it back.
    BaseUnverified,
    /// Retention deletes the oldest objects first.
    DeleteOldestFirst,
    /// Retention deletes the last moment when that is old.
    LastMomentExpires,
    /// Retention ignores the positions that cuts refer to.
    CutsAnchorNothing,
    /// The target of a moving slot may be cut before its source.
    TargetCutFirst,
    /// All keys of a moving slot are taken from its source, and none from its target.
    TargetLeftOut,
    /// A merge that the store refuses ends the round before retention.
    FailedMergeEndsRound,
    /// A snapshot that began before the archiver asked for it is offered as the moment of its arrival.
    OldSnapshotIsTimely,
    /// The timers stall after the clock was set back.
    TimersUseTimeOfDay,
    /// Names and retention follow a clock that jumps ahead.
    JumpIsFollowed,
    /// Segments are uploaded while their base waits in the spool.
    SegmentsOvertakeBase,
    /// Retention deletes what another archiver still needs.
    NotesAreIgnored,
    /// The latest data is that of the chain which was written last, although another one overlaps it.
    NewestChainWins,
    /// A restore asks which of two misdated chains is meant, although one of them has become a shard's since.
    QuestionHidesConversion,
    /// The last moment of a chain that nothing continues expires like any other.
    EndedChainExpires,
    /// A restore to just before a write replays the other shards up to the next cut.
    OtherShardsRunOn,
    /// A base that is dated in the future leads to no earlier moment.
    FutureBaseHidesMoments,
    /// A chain that ends without a continuation is not listed if the restore takes its data.
    EndingIsUnlisted,
    /// A cut with an older sample replaces the cut in force.
    OlderCutReplaces,
    /// The base of a server's copy counts as the successor of a lost chain.
    CopyIsSuccessor,
    /// The expired segments after a misdated one are reported as missing.
    MisdatedSegmentTears,
    /// Retention takes a moment in the future for the last one.
    FutureMomentIsLast,
    /// An upload fails for good if a locked bucket has its object already.
    RepeatedUploadFails,
    /// A note that cannot be overwritten is not renewed.
    LockedNoteStays,
    /// The note of a run that was replaced still counts if it cannot be deleted.
    ReplacedNoteCounts,
    /// Retention gives up when its youngest object is locked.
    LockEndsRetention,
    /// The cuts do not show a slot that has left its shard and returned between two samples.
    RoundTripIsUnseen,
    /// The source's sample from one move of a slot is joined with the target's sample from a later move.
    TwoMovesAreOne,
    /// A share runs up to a write, although the cuts only repeat a sample from before that write.
    OldSampleProvesSlots,
    /// A restarted archiver takes the time that earlier runs have skipped for elapsed time.
    SkipsAreForgotten,
}

impl Mutant {
    /// The mutants that many worlds find. The test of any other names its world.
    pub const COMMON: [Self; 31] = [
        Self::MarkInTransaction,
        Self::HalfCommandStays,
        Self::ForkKeepsId,
        Self::LateIsTimely,
        Self::AnyHistoryIsProof,
        Self::UploadsOvertake,
        Self::CutsOvertake,
        Self::FailedUploadIsDone,
        Self::SpoolUnbounded,
        Self::SpooledIsStored,
        Self::BaseFromFuture,
        Self::HolesAreBridged,
        Self::MergeAcrossTime,
        Self::MergeUnverified,
        Self::BaseUnverified,
        Self::DeleteOldestFirst,
        Self::LastMomentExpires,
        Self::CutsAnchorNothing,
        Self::TargetCutFirst,
        Self::TargetLeftOut,
        Self::FailedMergeEndsRound,
        Self::OldSnapshotIsTimely,
        Self::TimersUseTimeOfDay,
        Self::JumpIsFollowed,
        Self::SegmentsOvertakeBase,
        Self::NotesAreIgnored,
        Self::NewestChainWins,
        Self::EndedChainExpires,
        Self::OtherShardsRunOn,
        Self::FutureBaseHidesMoments,
        Self::EndingIsUnlisted,
    ];
}

base::mutant_switch!(Mutant);
