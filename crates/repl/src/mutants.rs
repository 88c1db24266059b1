//! Faults that are put into the rules on purpose, one at a time, to show that the simulator would find them.
//!
//! Each rule that can be broken calls [`breaks`]. That function is the constant `false` without debug assertions, so it costs a
//! released server nothing.

/// A rule that is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A replica asks for the byte after the one that it lacks.
    AskOneByteTooFar,
    /// A replica says that it has one byte more than it has.
    AdoptOneByteTooMuch,
    /// The second replication ID is accepted for offsets beyond its end.
    SecondIdForEver,
    /// The second replication ID is accepted for one byte less than it covers.
    SecondIdTooShort,
    /// A server that stops recording, and later records again, keeps its replication ID.
    UnrecordedKeepsName,
    /// Data that nobody has recorded is taken for a part of the history.
    UnrecordedIsKnown,
    /// A replica that is promoted, also at startup, keeps the old replication ID.
    PromotedKeepsName,
    /// A transaction that has not ended counts as received.
    HalfTransaction,
    /// A transaction that was cut off stays, and is received once more.
    CutTransactionStays,
    /// The data still counts as known after a broken stream.
    BrokenStreamIsKnown,
    /// A replica that is promoted after a broken stream continues its append-only file.
    FilesOutliveBreak,
    /// The data still counts as known after it was dropped.
    DroppedIsKnown,
    /// The old data goes before the new data is there.
    OldDataGoesFirst,
    /// An empty replica answers `LOADING` during the whole transfer.
    EmptyReplicaIsLoading,
    /// Old data of any history is served while a full sync is received.
    OldDataIsServed,
    /// A full sync keeps no copy of what it replaces.
    SyncKeepsNothing,
    /// A primary is believed to have all of the history that it has left.
    SyncIgnoresFork,
    /// The writes that a replica took as a primary do not count among the bytes that a full sync erases.
    SkipIgnoresOwnWrites,
    /// An operator's `REPLICAOF` excuses all later full syncs.
    SyncConsentLasts,
    /// A server's replicas stay connected when its data is replaced.
    ReplicasOutliveData,
    /// A server's replicas stay connected when its replication ID changes.
    ReplicasOutliveName,
    /// A replica does not tell its `group-name`.
    FollowsAnyGroup,
    /// A server without a link to its primary serves replicas.
    ServeWithoutLink,
    /// After a full sync that ends with an EOF mark, the stream follows without waiting for an acknowledgement.
    StreamBeforeMark,
    /// The stream after a full sync begins where the replica asked for it.
    StreamFromRequest,
    /// A replica that was sent a full sync counts as having acknowledged it.
    SentIsAcknowledged,
    /// The log is dropped although a replica has not read it.
    TrimPastReplica,
    /// Bytes that the kernel holds back are never flushed.
    KeepBackForEver,
    /// A failover does not wait until the target has caught up.
    FailOverAtOnce,
    /// A replica takes the role of a primary that is not its own.
    TakeAnyRole,
    /// A restarted replica takes over although it may have lost data.
    RestartedTakesRole,
    /// A failover trusts the old link of a replica that has connected again.
    TrustsReplacedLink,
    /// A target that says that it has taken over is not believed.
    DenySuccessor,
    /// A failover does not end when the target has taken over.
    FailOverForEver,
    /// A stop does not wait for replicas.
    StopAtOnce,
    /// A link that has failed is not tried again.
    NoRetry,
    /// A replica never times out on a silent primary.
    SilentPrimaryStays,
    /// A primary never disconnects a silent replica.
    SilentReplicaStays,
    /// A primary sends no heartbeats.
    NoHeartbeats,
    /// A replica that waits for its full sync gets no keepalives.
    NoSignsOfLife,
    /// Events of an abandoned attempt are not ignored.
    OldAttemptCounts,
    /// A replica that keeps reading is cut off at its output limit, although the log is on the disk.
    CutsOffReadingReplica,
    /// A full sync is broken off when the log outgrows its size on disk.
    CutsOffFlowingSnapshot,
    /// Full syncs after which the replica did not catch up are repeated without a pause.
    FullSyncsRepeatAtOnce,
    /// The append-only file counts as synced without a sync.
    AofNoSync,
    /// The directory is not synced after the manifest changes.
    AofNoDirectorySync,
    /// A new manifest replaces the old one before it is synced.
    AofManifestUnsynced,
    /// The manifest lists a file before its name is durable.
    AofListsUnsyncedName,
    /// The manifest lists a base before it is synced.
    AofBaseUnsynced,
    /// A new incremental file starts before the previous one is synced.
    AofRotateUnsynced,
    /// What a restart read from the page cache counts as synced.
    AofRecoveredUnsynced,
    /// An incremental file is listed after files that it does not continue.
    AofListsAfterGap,
    /// Under `always` a reply leaves before its sync.
    AofReplyBeforeSync,
    /// A write is acknowledged while a rewrite keeps it from the file.
    AofReplyBeforeWrite,
    /// Replies that waited for a failed sync are sent.
    AofFailureAcknowledges,
    /// A failed sync is retried on the same file.
    AofRetriesSync,
    /// Under `everysec` writers never wait for a slow disk.
    AofNoBackPressure,
    /// Replicas get bytes that are not in the append-only file yet.
    AofFeedsBeforeWrite,
    /// Commands after the last mark leave the position as it was.
    AofUnmarkedKeepsPosition,
    /// A transaction without its end is replayed.
    AofHalfTransaction,
    /// A replica's new incremental file does not select the stream's database.
    AofForgetsDatabase,
    /// The file of a full sync is listed as the base before it is synced.
    AofAdoptsUnsynced,
    /// The file of a full sync becomes the base whatever position it states.
    AofAdoptsAnyPosition,
    /// What the stream brings while the file of a full sync waits for its job is not appended.
    AofAdoptionSkipsStream,
    /// The commit gate lets a read see a write that is not committed.
    GateLetsReadsPass,
    /// The commit gate answers a publisher before its message is committed.
    GateLetsPublishersPass,
    /// The commit gate does not count expiry and eviction as changes.
    GateIgnoresRemovals,
    /// The commit gate omits one of the keys that a request has read.
    GateOmitsKey,
    /// The commit gate releases all replies of a client together with its first.
    GateReleasesLaterReplies,
    /// A restarted primary keeps its role, whatever its sentinels say.
    IgnoresVerdict,
    /// A primary trusts what its sentinels said before a long load.
    TrustsEarlyVerdict,
    /// A server that follows against its own file never takes the role that the file gives it.
    ProvisionalForEver,
    /// A server that follows its sentinels' choice does not write `replicaof` into its file.
    RoleIsNotRecorded,
    /// A replica forgets its sentinels' primary along with its own former replicas.
    ForgetsWhomToFollow,
    /// A server counts as having started empty although it has followed a primary's stream since.
    EmptyDespiteStream,
    /// A server follows its former sentinels' choice although they no longer list it.
    RejoinsAfterRemoval,
    /// A server stays out of its group although one sentinel still lists it.
    LeavesDespiteListing,
    /// A replica that no failover has demoted leads new sentinels to its primary.
    StandbyRedirectsSentinels,
    /// A restarted primary takes writes at once.
    NoFenceAfterRestart,
    /// A primary takes writes at once after a stall.
    NoLeadershipCheck,
    /// After a clean stop any data file is trusted.
    CleanStopExcusesOldFile,
    /// An RDB file always wins over the append-only file.
    SnapshotBeatsAof,
    /// An append-only file from before `appendonly` was turned off wins over a later RDB file.
    OutdatedAofBeatsSnapshot,
    /// An RDB file wins because its save ended after the last append, although its snapshot is older.
    LateSaveBeatsAof,
    /// A candidate compares positions by their offsets alone.
    QuorumOffsetOnly,
    /// A member takes data from an earlier position.
    QuorumCopiesOlderData,
    /// A member reports the epoch of the primary that it has reached, before it has that primary's record.
    QuorumEpochFromHandshake,
    /// A server keeps its ID although the durability in its voter file does not hold.
    QuorumAmnesiacKeepsId,
    /// A voter acknowledges, and answers probes, for an epoch before the one that it has promised.
    QuorumAcksOldEpoch,
    /// An offset is committed when the primary alone has it.
    QuorumReplyBeforeMajority,
    /// A primary commits what it has inherited before its own record.
    QuorumCommitsInheritedTail,
    /// A candidate wins although it has fetched a record of its own epoch.
    QuorumWinsTakenEpoch,
    /// A voter promises one epoch to two candidates.
    QuorumPromisesTwice,
    /// A restarted voter forgets its promise.
    QuorumForgetsPromise,
    /// A candidate wins with the promises of voters that are ahead of it.
    QuorumWinsWithoutCatchUp,
    /// A candidate counts the list that it had before it caught up.
    QuorumCountsOldList,
    /// One record removes a voter and adds another.
    QuorumSwapsVoter,
    /// The list changes before its last change is committed.
    QuorumChangesOverlap,
    /// A new primary changes the list before its first record is committed.
    QuorumChangesBeforeOwnRecord,
    /// A reply waits for no probe.
    QuorumReadsWithoutProbe,
    /// A primary tells a replica its commit offset without a probe.
    QuorumOffsetWithoutProbe,
    /// A voter acknowledges more than its voter file's durability covers.
    QuorumDurabilityWeakenedLate,
    /// The durability `boot` is trusted after the kernel has restarted.
    QuorumBootBelieved,
    /// A voter acknowledges what its append-only file lacks.
    QuorumAcksBeforeAppend,
    /// A voter promises while its data is unknown or missing.
    QuorumPromisesWithoutData,
    /// The first record of a group commits with a majority.
    QuorumFoundsByMajority,
    /// A primary founds a group although it has met one.
    QuorumFoundsBesideGroup,
    /// A winner commits while its predecessor may hold a lease.
    QuorumLeaseNotWaitedOut,
    /// A winner does not wait for the lease of a primary that has refused its connection.
    QuorumTakesRefusalForEndOfLease,
    /// A primary runs writes as soon as it wakes from a freeze.
    QuorumWritesAfterGap,
    /// A primary misses a gap that begins in the round in which it has founded its group.
    QuorumMissesFirstGap,
    /// It appends heartbeats then.
    QuorumBeatsAfterGap,
    /// It runs reads then.
    QuorumReadsAfterGap,
    /// A lease is judged by the time before the batch.
    QuorumClockBeforeBatch,
    /// Output that answers no request waits for nothing.
    QuorumMessageNotHeld,
    /// The messages of a suspended script wait only for the changes before it.
    QuorumScriptMessagesLeave,
    /// A former primary stops giving output up when it becomes a replica, although its script still runs.
    QuorumForgetsLostScript,
    /// A former primary that is told whom to follow keeps the clients that have connected during its script.
    QuorumKeepsLateClients,
    /// A message for the cluster bus waits for nothing.
    QuorumBusMessagesLeave,
    /// A reply whose outcome is unknown becomes an error.
    QuorumErrorInsteadOfClose,
    /// A failed sync of the primary closes the links whose writes the other voters have stored.
    QuorumClosesAtFailedSync,
    /// A primary that cannot store refuses the writes of relayed sessions, although another voter is about to take over.
    QuorumRefusesBeforeSuccessor,
    /// A winner refuses writes as soon as it hears of a full disk, although the other voters have yet to connect.
    QuorumMissesNewVoters,
    /// A primary that steps down sends the replies that it held.
    QuorumReleasesAtStepDown,
    /// A voter is looked for only at its address in the record.
    QuorumTrustsAddress,
    /// A link stays open although its name has led to the wrong server.
    QuorumKeepsWrongLink,
    /// A server with data of its own joins a group that has its address.
    QuorumClaimsStranger,
    /// A server founds a group although `quorum-bootstrap` is off.
    QuorumFoundsUnasked,
    /// `FORCE` passes over members that load or do not answer.
    QuorumForcesPastLoading,
    /// A group that `FORCE` has founded again is believed to have all acknowledged writes.
    QuorumVouchesAfterForce,
    /// A member keeps no copy although its source has taken other data since the handshake.
    QuorumVouchesForLaterData,
    /// A server that has left its group answers the `PSYNC` of a handshake that it has begun as a member.
    QuorumSyncsAfterLeaving,
    /// A server that has left its group sends its snapshot to a member that was waiting for it.
    QuorumKeepsWaitingReplicas,
    /// A primary hands over to a voter that it cannot reach.
    QuorumHandsOverToLostVoter,
    /// After a full sync a voter acknowledges from memory until its append-only file has a base.
    QuorumAcksBeforeBase,
    /// A primary whose disk fails steps down although nobody else could do better.
    QuorumLeavesForNobody,
    /// A primary sees no progress while a big write arrives at its voters.
    QuorumIgnoresArrivingBytes,
    /// A candidate sees no progress while it fetches a big write.
    QuorumFetchIgnoresArrivingBytes,
    /// A reply is given up after `quorum-timeout` although its commit comes closer.
    QuorumGivesUpDespiteProgress,
    /// The voters replace a primary that is busy with a slow command.
    QuorumIgnoresBusyPrimary,
    /// A primary steps down while its voters replay a slow command.
    QuorumIgnoresBusyVoter,
    /// A voter takes the time of its own slow command for silence of the primary.
    QuorumBlamesPrimaryForOwnStall,
    /// The notices of a busy server postpone timeouts without a limit.
    QuorumWaitsForBusyForEver,
    /// A voter campaigns when other shards mark its busy primary as failed.
    QuorumObeysVerdictOnBusyPrimary,
    /// The voters replace a primary whose probes wait in the network behind its stream.
    QuorumTakesCongestionForSilence,
    /// A primary steps down while its probes wait in the network behind its stream.
    QuorumStepsDownUnderCongestion,
    /// A candidate gives up a fetch while its source prepares the full sync.
    QuorumFetchIgnoresKeepalives,
    /// `FORCE` is obeyed although a primary with a majority answers.
    QuorumForcesHealthyGroup,
    /// The voters that `FORCE` has left behind campaign in the epoch after it.
    QuorumUndoesForce,
    /// A forced group stops contacting the abandoned voters once its list is full.
    QuorumForgetsAbandonedVoters,
    /// A voter stops at once although a spare is ready.
    QuorumStopsBeforeReplacement,
    /// A list that is too long loses a running voter, because one that has just stopped still counts as up.
    QuorumDropsRunningVoter,
    /// What a voter with a full disk holds in memory counts for the replies to writes.
    QuorumRepliesFromMemory,
    /// A handshake fails if the source's disk does.
    QuorumFetchStopsAtFullDisk,
    /// Under `everysec` a voter gives up its durability until it has written the base of a full sync.
    QuorumLosesIdInFullSync,
    /// A member trusts every winner of an election to have the writes that it knows to be committed.
    QuorumDiscardsCommittedWrites,
    /// A server does not ask the machines of the option `group`.
    QuorumIgnoresSeeds,
    /// A replica that restarts without `replicaof` campaigns like a former primary.
    QuorumRestartDeposesPrimary,
    /// A member serves a machine that the operator has removed.
    QuorumServesRemoved,
    /// A member serves and seats a node that its cluster has forgotten.
    QuorumServesForgotten,
    /// A removed machine campaigns, and may win.
    QuorumElectsRemoved,
    /// A spare that has resumed from the former primary stays its replica.
    QuorumStaysBehindOldPrimary,
    /// A member that the cluster bus has led away from its primary does not return in the same epoch.
    QuorumStaysWhereBusSays,
    /// A server that has left its group, and waits for another, does not repeat a failed removal of its voter file.
    QuorumKeepsFileAfterLeaving,
    /// A primary chooses its voters by priority alone.
    QuorumIgnoresZones,
    /// A poll does not wait for a distant voter with a better priority.
    QuorumDistanceBeatsPriority,
    /// A poll does not wait for a distant primary.
    QuorumMissesDistantPrimary,
    /// The delay of a return stays the same, however often the return fails.
    QuorumReturnsWithoutBackoff,
    /// A standby site gets bytes that are not committed.
    QuorumStandbyGetsUncommitted,
    /// Each member of a standby site follows the primary.
    QuorumEveryStandbyCrosses,
    /// A standby site's link goes to a member without data, although another could resume.
    QuorumHolderWithoutData,
    /// The former replication IDs in the record are not used.
    QuorumForgetsFormerIds,
    /// A former replication ID is accepted beyond its end.
    QuorumFormerIdForEver,
    /// A winner names only its predecessor's replication ID.
    QuorumKeepsOneFormerId,
    /// A server that is stopping campaigns when the primary hands over to it.
    QuorumLeadsWhileStopping,
    /// A member with an uncommitted tail takes a full sync.
    QuorumNeverRollsBack,
    /// A member drops its tail for a server that has committed no record of its own.
    QuorumRollsBackForAnybody,
    /// A member drops a tail that it knows to be committed.
    QuorumRollsBackPastCommit,
    /// `FORCE` continues the ancestry, so the abandoned members drop acknowledged writes.
    QuorumRollsBackAfterForce,
    /// A rollback replaces a file with a copy that is not synced.
    RollbackUnsynced,
    /// A standby takes the arrival of a heartbeat for the time up to which it has all writes.
    QuorumStandbyCountsArrival,
    /// A primary does not continue a switch that an earlier primary has begun.
    QuorumForgetsSwitch,
    /// A voter that has just started campaigns without waiting for the other sites.
    QuorumIgnoresOtherSites,
    /// `FORCE` does not ask the other members of a standby site.
    QuorumForcesPastSiteMates,
    /// During a switch, a winner steps down before the other site's voters can have connected.
    QuorumHurriesOtherSite,
    /// A switch keeps new voters of which none may become the primary.
    QuorumSwitchIgnoresPriority,
    /// A member without a record forgets that it is a standby.
    QuorumEmptyStandbyForgets,
    /// After a refusal, a candidate does not wait for the promise of a distant voter.
    QuorumRefusalHurriesDistantVoter,
    /// A write commits when the members have synced it, and the primary has not.
    QuorumCommitsBeforeOwnSync,
    /// A voter under `always` acknowledges what it has written, and not synced.
    QuorumAcksBeforeSync,
    /// Bytes leave the append-only file unchecked.
    QuorumServesUncheckedBytes,
    /// The vote of a server that has cut its file counts like any other.
    QuorumDoubtCountsInFull,
    /// A server that has set its files aside votes for any candidate.
    QuorumIgnoresLastMark,
    /// A voter acknowledges in an epoch that its voter file lacks.
    QuorumAcksUnstoredEpoch,
    /// No timer grows on slow disks.
    QuorumFixedTimers,
    /// A voter whose sync never ends counts as storing.
    QuorumHungDiskCounts,
    /// A primary whose disk is far slower than the other voters' counts as fit.
    QuorumKeepsSlowPrimary,
    /// A primary lengthens its timers for slow commits although its disk is the only slow one.
    QuorumExcusesOnlySlowDisk,
    /// A handover waits until its deadline for a successor that has died or hangs.
    QuorumAwaitsLostSuccessor,
    /// A voter whose clock is far from the majority's counts as fit.
    QuorumTrustsWrongClock,
    /// A primary with a slow disk gives way although the other disks are as slow.
    QuorumBlamesEquallySlowDisk,
    /// A primary that refuses writes after a failed snapshot counts as fit.
    QuorumKeepsRefusingPrimary,
    /// A server whose large packets vanish counts as fit.
    QuorumTrustsDroppingLink,
    /// A large check gets a small answer.
    QuorumChecksOneWay,
    /// A primary whose checks get no connection tries no other way.
    QuorumIgnoresSilentHandshakes,
    /// A voter counts as up while its acknowledgements arrive, whether or not they advance.
    QuorumCountsStalledVoter,
    /// A candidate fetches only from the furthest voter, although that one sends nothing.
    QuorumInsistsOnFurthest,
    /// A candidate whose disk hangs stays a candidate.
    QuorumCandidateHangs,
    /// A voter gives up its ID as soon as its disk is full.
    QuorumFullDiskCostsId,
    /// A voter with a full disk keeps its ID although it acknowledges a record from memory.
    QuorumKeepsIdWithoutRecord,
    /// A primary makes a voter of a replica that has answered none of its calls.
    QuorumAddsUnreached,
    /// A primary does not probe a listed member of a site that has lost its data.
    QuorumLeavesEmptySite,
    /// A primary stops probing such a member once that knows the group, although it has no data yet.
    QuorumLeavesJoiningStandby,
    /// A server that is refused for the ID of a running voter keeps that ID.
    QuorumCloneKeepsId,
    /// A voter that has moved gives its ID up when it answers its own call.
    QuorumTakesItselfForTwin,
    /// A server that follows another product answers its replicas like any server outside a group.
    QuorumHidesStranger,
    /// A primary never calls a switch off by itself.
    QuorumSwitchHangs,
    /// A switch continues while its voters still move, although the new site falls ever further behind.
    QuorumSwitchLosesGround,
    /// Writes keep the link full while the voters return from a switch that is called off.
    QuorumReturnsOverFullLink,
    /// Voters that have the awaited offset make no progress, although the commit waits for a record behind it.
    QuorumIgnoresWayToRecord,
    /// A member without cluster mode leads a shard that has only some slots.
    QuorumLeadsUnconverted,
    /// Such a member wins if it learns of the other shards only while it catches up.
    QuorumWinsUnconverted,
    /// Such a member answers reads.
    QuorumReadsUnconverted,
}

base::mutant_switch!(Mutant);
