//! Planted faults: rules that the simulator breaks on purpose, one at a time, to show that its checker notices.

/// A rule that is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A session goes to whichever primary answers at the address.
    TrustsAddress,
    /// A local read runs before the replica has applied the stream up to the offset in the primary's answer.
    ReadsWithoutWait,
    /// A local read uses the answer to a question that was sent before the read arrived.
    ReadsReuseAnswer,
    /// A local read shows a change that is not known to be committed.
    ReadsShowUncommitted,
    /// The primary keeps the links of a relay that it no longer hears.
    PrimaryKeepsLapsedLinks,
    /// A relay keeps its links to a primary that it no longer hears.
    RelayKeepsLapsedLinks,
    /// A primary that was frozen for longer than its relays wait runs the requests that they have left behind.
    FrozenPrimaryRunsOldRequests,
    /// Busy notices do not keep a contact up.
    BusyCountsAsLapse,
    /// A new replication link keeps the contact with an earlier process at the same address up.
    NewStreamKeepsContact,
    /// A relay drops a dead trunk without telling the primary.
    DeadTrunkKeepsContact,
    /// After the loss of a primary, all unanswered requests run again.
    RepeatsWrites,
    /// Rule 5: a request that ends without a reply counts as answered.
    OverlooksLostReply,
    /// Rule 6: a primary settles an offset while the replies to earlier writes still wait.
    SettlesBeforeReplies,
    /// Rule 9: a primary answers a doubt while the lost link can still run requests.
    ResolvesWithoutFence,
    /// Rule 9: a primary answers a doubt with the reply to a write that is not committed.
    AnswersBeforeCommit,
    /// Rule 10: what a backlog does not reach back to has not run.
    TrustsShortBacklog,
    /// Rule 11: a receipt counts although its effects were cut off.
    CountsCutReceipt,
    /// Rule 12: a primary leaves out the replies that it cannot restore.
    SkipsMissingReplies,
    /// Rule 13: a session continues in the middle of a transaction.
    ContinuesOutsideRest,
    /// Rule 14: a session in doubt gets an error, as if its requests had not run.
    RefusesInDoubt,
    /// Rule 6: a primary settles only when the stream has grown by a quarter of the backlog.
    SettlesOnlyByBytes,
    /// Rule 21: a primary serves the links of a proxy that it no longer hears.
    ServesSilentProxy,
    /// Rule 22: the oldest bytes of a silent trunk let its links continue.
    ResumesAtFirstByte,
    /// Rule 23: a proxy gives its links up after three silent seconds.
    DropsSilentLinks,
    /// Rule 24: a session leaves a silent link although only a receipt could let it continue.
    MovesOutsideRest,
    /// Rule 25: a proxy does not tell the primary which links it has given up.
    ForgetsFences,
    /// Rule 26: a new link forwards requests before the fences of earlier ones are confirmed.
    RunsBeforeFence,
    /// A relay keeps waiting for the answer to a handshake whose trunk is dead.
    AwaitsDeadHandshake,
    /// Rule 27: a session that cannot move waits for the report of a silent primary.
    AwaitsSilentPrimary,
    /// Rule 28: a proxy follows an earlier epoch when its primary stays silent.
    ForgetsEpochs,
    /// Rule 28: a proxy remembers only the epochs that its questions have found.
    ForgetsEpochOfRedirect,
    /// Rule 30: a frame reports the present state, although earlier replies still wait.
    StateOvertakesReplies,
    /// Rule 32: a primary looks for the changes of watched keys only in the backlog that it has inherited.
    WatchesSkipOwnWrites,
    /// Rule 32: a primary takes what its backlog does not reach back to for unchanged.
    WatchesTrustShortBacklog,
    /// Rule 32: a primary judges watched keys while a script is suspended.
    WatchesIgnoreScript,
    /// Rule 33: a relay does not bring the queued requests to the next primary.
    ForgetsQueued,
    /// Rule 34: a transaction stays open although a receipt has ended it.
    KeepsEndedTransaction,
    /// Rule 37: a frame names the present end of the stream, although earlier messages still wait.
    HeardOvertakesMessages,
    /// Rule 39: a replay starts at the subscriber's offset, although its history has ended before that.
    ResumesBeyondHistory,
    /// Rule 40: a replay leaves out the messages that the new primary has published itself.
    ReplaysOnlyInherited,
    /// Rule 42: the index of touched keys lacks the commands that came after its first use.
    TouchesGoStale,
    /// Rule 43: a relay repeats a blocked `XREAD` with its `$`.
    RepeatsStreamEnd,
    /// Rule 44: a primary confirms a change of subscriptions without a probe.
    ConfirmsWithoutProbe,
    /// Rule 46: a relay without a primary answers a login with an error.
    AnswersLogin,
    /// Rule 47: a tracking session moves, and its client keeps its cache.
    KeepsCache,
}

base::mutant_switch!(Mutant);
