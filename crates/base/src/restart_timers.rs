//! Every timer that guards a restarted or stalled primary, in one table. Servers and sentinels both read it.
//!
//! The guards work only together: a server waits so that a sentinel can act, so one wait must outlast another. The assertions at the end
//! of this file say which.

/// A wait, named for what happens during it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timer {
    /// The period of a server's timers, and so the precision of all others.
    Tick,
    /// A starting primary waits for the sentinels that `sentinel-hint` names.
    AskNamedSentinels,
    /// A starting primary waits for the sentinels that it remembers. It is short, because nobody answers when all hosts start at once.
    AskKnownSentinels,
    /// A starting replica assumes that its sentinels still watch it.
    SentinelsReturn,
    /// A server ignores sentinels with another name for the primary, counted from the last hello with the current name.
    SentinelNameChange,
    /// A server remembers a silent sentinel or an absent replica.
    ForgetPeer,
    /// A primary refuses writes because a replica may have more data.
    FenceReplicaMayBeAhead,
    /// A primary refuses writes because a replica has shown that it has more data.
    FenceReplicaIsAhead,
    /// A primary refuses writes because its sentinels name a server that it does not know.
    FenceContradicted,
    /// A primary refuses writes because it could not ask its sentinels. Redis's take 11 to 20 seconds to demote a former primary.
    FenceUnconfirmed,
    /// A gap of this length between two rounds of the event loop is a stall.
    Stall,
    /// After a stall, writes wait for the replicas to answer. It is short, because it also holds the sentinels' hellos.
    LeadershipCheck,
    /// A primary that started empty refuses to sync a replica that has data. Sentinels that connect meanwhile extend the wait.
    StartedEmpty,
    /// The same wait under sentinels, which may promote that replica.
    StartedEmptyWatched,
    /// A watched replica keeps its data when its primary is back with less.
    ReplicaKeepsData,
    /// A sentinel may replace a primary that is back with less data. Later, the writes since its return count for more.
    DataLossDetection,
    /// Sentinels must name a provisional replica for this long before it leads. They may yet hear of a newer failover.
    SentinelsSettle,
    /// A provisional replica leaves a ring to the sentinels, since they may find a server with more data.
    RingAwaitsSentinels,
    /// A full sync first keeps a copy of the file that a primary started from.
    KeepStartFile,
}

impl Timer {
    /// The length of the wait in milliseconds.
    pub const fn ms(self) -> i64 {
        match self {
            Self::Tick => 100,
            Self::AskNamedSentinels => 3000,
            Self::AskKnownSentinels => 1000,
            Self::SentinelsReturn => 10_000,
            Self::SentinelNameChange => 60_000,
            Self::ForgetPeer => 600_000,
            Self::FenceReplicaMayBeAhead => 1000,
            Self::FenceReplicaIsAhead => 3000,
            Self::FenceContradicted => 10_000,
            Self::FenceUnconfirmed => 30_000,
            Self::Stall => 500,
            Self::LeadershipCheck => 100,
            Self::StartedEmpty => 3000,
            Self::StartedEmptyWatched => 10_000,
            Self::ReplicaKeepsData => 10_000,
            Self::DataLossDetection => 10_000,
            Self::SentinelsSettle => 3000,
            Self::RingAwaitsSentinels => 60_000,
            Self::KeepStartFile => 600_000,
        }
    }
}

const _: () = {
    use Timer::*;
    assert!(2 * Tick.ms() <= Stall.ms(), "one late tick of an idle server is no stall");
    assert!(LeadershipCheck.ms() + Tick.ms() < Stall.ms(), "the check holds hellos for less time than the stall did");
    assert!(AskKnownSentinels.ms() <= AskNamedSentinels.ms(), "a hint of the operator gets at least as much time");
    assert!(FenceReplicaMayBeAhead.ms() < FenceReplicaIsAhead.ms(), "proof extends a fence");
    assert!(FenceReplicaIsAhead.ms() <= FenceContradicted.ms(), "proof must not be needed to extend this fence");
    assert!(FenceContradicted.ms() <= FenceUnconfirmed.ms(), "sentinels that never answered need the most time");
    assert!(FenceReplicaIsAhead.ms() <= StartedEmpty.ms(), "no replica is emptied while its primary is fenced for it");
    assert!(StartedEmpty.ms() <= StartedEmptyWatched.ms(), "sentinels extend the wait");
    assert!(DataLossDetection.ms() <= StartedEmptyWatched.ms(), "the data survives while a sentinel may choose it");
    assert!(DataLossDetection.ms() <= ReplicaKeepsData.ms(), "the data survives while a sentinel may choose it");
    assert!(ReplicaKeepsData.ms() <= SentinelsReturn.ms(), "a restarted replica counts as watched for that wait");
    assert!(SentinelsSettle.ms() < FenceUnconfirmed.ms(), "a linked replica asks for long enough to be named");
    assert!(SentinelNameChange.ms() < ForgetPeer.ms(), "a name expires before its sentinels do");
    assert!(FenceUnconfirmed.ms() + DataLossDetection.ms() < KeepStartFile.ms(), "a demotion finds the file guarded");
};
