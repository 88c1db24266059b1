//! Rules that a test can break on purpose, to show that the simulator notices. Without debug assertions no rule can be broken.

/// A broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A vote leaves before it is saved.
    VotesBeforeSave,
    /// A primary votes twice in an epoch.
    VotesTwice,
    /// A restart forgets the last vote.
    ForgetsVote,
    /// A primary votes for a candidate whose slots have a newer owner.
    VotesForStaleClaim,
    /// A candidate asks for votes before its epoch is saved.
    AsksBeforeSave,
    /// A header shows slots and an epoch that are not saved.
    ClaimsBeforeSave,
    /// A candidate wins with one vote too few.
    WinsWithoutMajority,
    /// A claim takes slots from an owner with a greater epoch.
    IgnoresEpochOfOwner,
    /// Equal epochs stay equal.
    IgnoresCollision,
    /// A packet from before its sender's promotion makes that node a replica again.
    BelievesLatePacket,
    /// A claim that a later one has overtaken still gets free slots, which then have the later epoch.
    BelievesOvertakenClaim,
    /// A primary takes an epoch without confirming that it still is one.
    TakesEpochAtOnce,
    /// A primary resolves a collision while one of its replicas has failed.
    CollidesPastFailedReplica,
    /// A candidate answers its primary's PING as any replica does.
    HidesCandidacy,
    /// A slot stays bound to a node that has given it up and taken a new epoch.
    KeepsDisownedSlots,
    /// The target of a move key by key yields the slot to a later epoch of the source.
    ReturnsImportedSlot,
    /// The target of a move key by key stops defending the slot when only the source's primary has yielded.
    PrimaryYieldsForReplicas,
    /// The claim of `--cluster fix` is announced at once, and a node deletes the keys of an open slot that it loses.
    DropsHalfMovedSlot,
    /// The keys that a node has kept stay when their slot is closed.
    KeepsKeysOfClosedSlot,
    /// A former source copies another shard's keys before its file says that it is a replica.
    FollowsBeforeSave,
    /// A manual failover does not wait for the primary's offset.
    FailsOverBehind,
    /// The pause of a failed manual failover does not end.
    StaysPaused,
    /// The winner in a commit quorum takes the slots of its view, not those of the ownership record.
    TrustsViewOverOwnership,
    /// The primary of a commit quorum yields its slots to a greater claim.
    YieldsOwnedSlots,
    /// A primary that restarts empty serves its replicas.
    ServesEmpty,
    /// A primary that has restarted does not stand back for a replica with more data.
    ServesOldData,
    /// An empty primary waits the node timeout for a replica that is known to have failed.
    AwaitsFailedReplica,
    /// An empty primary gives a replica that was marked as failed no time to speak.
    TrustsOldFailure,
    /// A process is taken for the node with its id, although that node still answers.
    AdmitsCopy,
    /// The bus does not compare group names.
    IgnoresGroupName,
    /// A restart forgets the forgotten nodes.
    ForgetsBans,
    /// Gossip brings a forgotten node back.
    IgnoresBlacklist,
    /// A source that has granted its slots resumes its writers when the stream breaks.
    ResumesWithoutFence,
    /// A source grants its slots without asking whether a replica is being elected.
    GrantsDuringElection,
    /// A replica of the target passes on a claim that the other replicas may not know.
    PassesOnWithheldClaim,
    /// A source that restarts in a move takes writes at once.
    ForgetsMoveAtRestart,
    /// A target asks for the slots before its replicas have the keys.
    ClaimsBeforeReplicasHaveData,
    /// A target shows its claim to all before its replicas know it.
    ShowsClaimBeforeReplicasKnow,
    /// A target takes writes before the source's shard has yielded.
    ServesBeforeSourceYields,
    /// A target takes writes without a fence, though a silent replica of the source may have won an election.
    IgnoresSilentWinner,
    /// A winner that has stalled takes writes before a majority has heard its claim.
    ServesAfterLateVictory,
    /// A node deletes the keys of moved slots before its replicas know the new owner.
    DeletesBeforeReplicasKnow,
    /// A node deletes the keys of moved slots while its `nodes.conf` still claims them.
    DeletesBeforeSave,
    /// A node answers a PING before it has saved the sender's claim.
    AnswersBeforeSave,
    /// A majority counts the answer of a node that cannot save the claim.
    CountsUnsavedAnswers,
    /// A primary votes for replicas of two shards that claim the same slot.
    VotesForRivalClaims,
    /// A winner takes the moving slots that its primary has claimed after the request for votes.
    WinsUnaskedSlots,
    /// The winner of an election lets the keys of a moved slot go while its file still has that slot.
    WinnerForgetsYield,
    /// A replica stands for election although it has deleted the keys of a slot that its new primary has.
    StandsWithoutSlots,
    /// A replica gives a lost slot back to its primary on the strength of an old claim.
    BelievesOldClaimOfPrimary,
    /// A target in a commit quorum asks for the slots before the keys are committed.
    AsksBeforeCommit,
    /// A source in a commit quorum tells of its grant before that is committed.
    TellsBeforeCommit,
    /// A target in a commit quorum answers before it has committed the outcome.
    AnswersBeforeCommit,
    /// The next primary of a source takes a grant for an offer.
    WinnerWithdrawsGrant,
    /// A source in a commit quorum serves reads of the slots that it has granted.
    ReadsAfterGrant,
    /// A target in a commit quorum takes the keys of a `MIGRATE` that has missed its turn.
    TakesLateKeys,
    /// A winner that cannot save hands over at once, however often it has done so.
    HandsOverWithoutPause,
    /// A winner that cannot save always hands over to the voter with the best priority.
    HandsOverByPriorityOnly,
    /// A member follows the holder of an ownership record from before a `FORCE`.
    FollowsAbandonedPrimary,
    /// The voters keep a primary that the cluster has forgotten.
    KeepsForgottenPrimary,
    /// A node that was reset rejoins the group that its files name.
    RejoinsAfterReset,
    /// A commit quorum serves only while it reaches a majority of the shards.
    NeedsOtherShards,
    /// The primary of a commit quorum serves only two seconds after its start.
    WinnerAwaitsSuccessor,
    /// A shard that is leaving the cluster accepts slots.
    LeavingShardTakesSlots,
    /// `CLUSTER RESET` resets another node than the one that it names.
    ResetsOtherNode,
    /// The winner of a commit quorum keeps the keys of a former slot if it hears of the next owner only later.
    SweepsOnlyAtElection,
    /// The primary of a commit quorum saves a new slot before it is committed, and claims it after a restart.
    SavesUncommittedSlots,
}

base::mutant_switch!(Mutant);
