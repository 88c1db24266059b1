//! Every timer of the commit quorum, in one table. The assertions at the end say which must outlast which.

/// A period or a limit. The options `quorum-timeout`, `quorum-failover-after`, `quorum-return-after` and `repl-timeout` are the only other durations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timer {
    // Probes and leases.
    /// The longest gap between two probes of a primary.
    Probe,
    /// A probe confirms replies for this long after it was sent.
    Lease,
    /// How long a winner waits for the old primary's lease to end. It adds a tenth for clock drift, and a little for rounding.
    LeaseWait,
    /// A voter counts as up for this long after an acknowledgement and an answer to a probe. Voters acknowledge at least once a second.
    VoterUp,
    /// A voter assumes for this long after a probe that the primary is alive. A primary that steps down gives its successor as long.
    PrimaryAlive,
    /// After a short cut, TCP can need twice the cut's length to resume a connection. So a primary waits at least this
    /// long for its voters, and they wait as long for the probes of a primary that answers their polls.
    Resumption,

    // Elections.
    /// A voter whose calls show the primary's process gone has lost that primary after this silence.
    Crash,
    /// The longest wait of a poll.
    Poll,
    /// How long a poll or a candidacy that has a majority waits for the other voters. A voter that is ahead would need a full sync.
    Stragglers,
    /// How long a poll that has a majority waits for the primary or for a voter with a better priority, which may be far away.
    Distant,
    /// The shortest pause between two polls. A random time is added.
    PollPause,
    /// The interval between the polls of a server that cannot campaign, and only looks for the primary.
    PrimarySearch,
    /// The delay before the log reports why no election succeeds. Servers that start together do not find each other at once.
    Explain,
    /// How long a candidate waits for the missing promises after a refusal. For a voter that has just answered, it waits as long as a poll.
    AfterRefusal,
    /// How long a candidate that could already win keeps fetching from a voter that is further ahead.
    OptionalFetch,
    /// How often a candidate checks that the voter it fetches from is still running.
    SourceCheck,
    /// A fetch that brings nothing for this long has failed.
    FetchStall,
    /// How long a `FAILOVER` counts as under way after the step-down.
    Handover,

    // Slow disks.
    /// What a failed candidacy adds to the waits of the next one. It doubles with each further failure.
    Backoff,
    /// The most that slow disks add to the wait for an answer or a probe.
    SlowPromise,
    /// The most that they add to a primary's wait for a commit.
    SlowCommit,
    /// Syncs and commits that are faster than this add nothing.
    FastCommit,

    // Fitness.
    /// A sync that writers wait for is slow from this duration on.
    SlowSync,
    /// Under `everysec`, writers wait only for a sync that takes this long.
    SlowBackgroundSync,
    /// A server's own rewrite or save explains syncs of up to this duration.
    SlowSyncInRewrite,
    /// During an election, syncs of this duration need not last for [`Timer::SlowDisk`].
    SlowSyncInElection,
    /// A server is unfit when its disk has been far slower than the others for this long.
    SlowDisk,
    /// A disk hangs when a store of the voter file has run for this long.
    HungStore,
    /// A primary checks its link when its stream has not moved for this long.
    StuckStream,
    /// The shortest gap between two checks of one voter.
    Check,
    /// A check has failed if it has no answer for this long. It may need a new connection first.
    CheckAnswer,
    /// The period of a primary's routine checks of its link.
    RoutineCheck,
    /// A new primary begins its routine checks after this long, so that their connections compete with no failover.
    FirstRoutineCheck,
    /// A voter has stalled when it has come no closer to the commit for this long.
    Starved,
    /// An unfit primary steps down if its handover has not ended after this long.
    GiveWay,
    /// Sessions wait this much longer than `quorum-failover-after` for the successor of a primary that cannot store.
    SuccessorWait,
    /// An unfit voter campaigns after all if the fit ones have not for this long.
    StandBack,
    /// A member's time of day counts only if the request for it is answered within this time.
    ClockAnswer,

    // Zones and priorities.
    /// A spare replaces a running voter only after it has been connected for this long.
    Steady,
    /// How long writers wait at most for the target of a return to catch up.
    ReturnWait,
    /// A return has lasted if its epoch is still the latest after this long.
    ReturnLasts,
    /// The delay of a return is doubled up to this.
    ReturnDelayMax,

    // Sites.
    /// The period of a standby member's reports to the primary, and of the primary's heartbeats in a group with sites.
    Standby,
    /// A standby member's report, and the primary's answer to it, count for this long.
    StandbyReport,
    /// A member that its primary has called a standby acts as one for this long, whatever its own record says.
    Told,
    /// How long a member of another site has to connect: after it was chosen to hold its site's link, or as a voter after an election.
    HolderStart,
    /// How long a holder that has lost its link keeps its place.
    HolderGrace,
    /// A site can take over only if it has what was committed this long ago.
    SiteLag,
    /// The pause between two attempts to hand over to the active site.
    SwitchRetry,
    /// A switch is called off if it has taken no step for this long, and a member of the new site lags by as much.
    SwitchLag,
    /// A switch is called off if it has taken no step for this long, for whatever reason.
    SwitchStall,
    /// After a switch is called off, writers wait at most this long for the voters to return over an emptied link.
    SwitchBack,
    /// How long a voter that has started waits for the other sites before it campaigns.
    OtherSites,

    // Links and addresses.
    /// A link is reopened if a request has no answer for this long. After a partition TCP would wait far longer.
    Answer,
    /// The shortest gap between two attempts to open a link.
    Reopen,
    /// A link is closed if it has had no request for this long.
    UnusedLink,
    /// The period with which a member is asked where the voters are.
    Survey,
    /// The period with which an address that has not answered is asked where the voters are.
    VoterSearch,
    /// What another member has reported is forgotten after this long.
    Hint,
    /// A member counts as reached for this long after it was asked for the state that it has answered with.
    Recent,
    /// A member counts as cut off when it has reached neither a primary nor an election for this long.
    Cut,
    /// A handshake younger than this is left alone when a probe arrives: it may be with the probe's sender, under another host name.
    YoungHandshake,
    /// A voter that follows a replica while a primary probes it switches to that primary after this long.
    Chained,
    /// How long a member with an uncommitted tail waits for a winner's first commit, before it takes a full sync.
    FirstCommit,

    // The server.
    /// After a gap this long between two rounds, answers may be waiting unread. Timeouts then wait as long.
    Stall,
    /// After a gap this long between two rounds, a primary may have been replaced.
    Gap,
    /// A probe or a commit that takes this long may be waiting on a congested link.
    Late,
    /// The period of a busy server's notices.
    Notice,
    /// The longest time by which busy notices, or a congested link, postpone a timeout.
    Busy,
    /// The pause after the voter file could not be changed.
    StoreRetry,
    /// A write that has failed on this server's disk reaches the other voters' disks within this time.
    WriteSpread,
    /// A replica whose data is at most this old has caught up for a founding.
    CaughtUp,
    /// How long a server keeps acknowledging as a voter after the closing record.
    Farewell,
    /// How long a voter counts as leaving after its last `LEAVE`. After that its stop may have been aborted.
    Leaving,
    /// A server with a duplicate voter ID is reported for this long after its last attempt.
    Duplicate,
    /// A server that was refused as removed does not campaign for this long. The refusal may rest on a record that never commits.
    Refused,
}

impl Timer {
    /// The duration in milliseconds.
    pub const fn ms(self) -> i64 {
        match self {
            Self::Probe => 90,
            Self::Lease => 500,
            Self::LeaseWait => Self::Lease.ms() + Self::Lease.ms() / 10 + 2,
            Self::VoterUp => 2500,
            Self::PrimaryAlive => 1000,
            Self::Resumption => 1000,
            Self::Crash => 250,
            Self::Poll => 700,
            Self::Stragglers => 20,
            Self::Distant => 300,
            Self::PollPause => 60,
            Self::PrimarySearch => 500,
            Self::Explain => 2000,
            Self::AfterRefusal => 100,
            Self::OptionalFetch => 200,
            Self::SourceCheck => 300,
            Self::FetchStall => 2500,
            Self::Handover => 2 * Self::PrimaryAlive.ms(),
            Self::Backoff => 500,
            Self::SlowPromise => 3000,
            Self::SlowCommit => 8000,
            Self::FastCommit => 100,
            Self::SlowSync => 200,
            Self::SlowBackgroundSync => 2000,
            Self::SlowSyncInRewrite => 1000,
            Self::SlowSyncInElection => 500,
            Self::SlowDisk => 5000,
            Self::HungStore => 10_000,
            Self::StuckStream => 350,
            Self::Check => 400,
            Self::CheckAnswer => 3000,
            Self::RoutineCheck => 4000,
            Self::FirstRoutineCheck => 10_000,
            Self::Starved => 5000,
            Self::GiveWay => 4000,
            Self::SuccessorWait => 2000,
            Self::StandBack => 5000,
            Self::ClockAnswer => 1000,
            Self::Steady => 5000,
            Self::ReturnWait => 1000,
            Self::ReturnLasts => 600_000,
            Self::ReturnDelayMax => 3_600_000,
            Self::Standby => 450,
            Self::StandbyReport => 1500,
            Self::Told => 3000,
            Self::HolderStart => 3500,
            Self::HolderGrace => 1000,
            Self::SiteLag => 1000,
            Self::SwitchRetry => 3000,
            Self::SwitchLag => 3000,
            Self::SwitchStall => 10_000,
            Self::SwitchBack => 3000,
            Self::OtherSites => 1500,
            Self::Answer => 2000,
            Self::Reopen => 40,
            Self::UnusedLink => 10_000,
            Self::Survey => 1000,
            Self::VoterSearch => 300,
            Self::Hint => 3500,
            Self::Recent => 1500,
            Self::Cut => 3000,
            Self::YoungHandshake => 200,
            Self::Chained => 2000,
            Self::FirstCommit => 500,
            Self::Stall => 250,
            Self::Gap => 500,
            Self::Late => 250,
            Self::Notice => 100,
            Self::Busy => 30_000,
            Self::StoreRetry => 1000,
            Self::WriteSpread => 200,
            Self::CaughtUp => 500,
            Self::Farewell => 10_000,
            Self::Leaving => 2500,
            Self::Duplicate => 10_000,
            Self::Refused => 6000,
        }
    }

    const fn outlasts(self, other: Self, times: i64) -> bool {
        self.ms() > times * other.ms()
    }
}

const _: () = {
    // Safety: the old primary's lease has ended before the winner commits (rule 16).
    assert!(Timer::LeaseWait.outlasts(Timer::Lease, 1));

    // A few lost probes neither end a lease nor make a voter suspect its primary.
    assert!(Timer::Lease.outlasts(Timer::Probe, 4));
    assert!(Timer::PrimaryAlive.outlasts(Timer::Probe, 4));
    assert!(Timer::Crash.outlasts(Timer::Probe, 2));
    assert!(Timer::Crash.outlasts(Timer::Notice, 2));
    // After a crash, two more polls can begin before the old lease ends.
    assert!(Timer::LeaseWait.ms() > Timer::Crash.ms() + 4 * Timer::PollPause.ms());
    // A server that has stalled gets a probe or a notice before its timeouts count again.
    assert!(Timer::Stall.outlasts(Timer::Probe, 2));
    assert!(Timer::Stall.outlasts(Timer::Notice, 2));
    // An idle primary has no gap, and a primary that stalls until a winner's first commit usually has one. The winner
    // counts from the last probe, so that stall can be a little shorter than a gap. A late write then needs a rollback.
    assert!(Timer::Gap.outlasts(Timer::Probe, 4));
    assert!(Timer::LeaseWait.outlasts(Timer::Gap, 1));
    // A healthy primary's probe does not count as late when its last write arrives.
    assert!(Timer::Late.outlasts(Timer::Probe, 2));
    // A voter that waits for an answer to its `LEAVE` does not become a spare meanwhile.
    assert!(Timer::Leaving.outlasts(Timer::Answer, 1));
    // A link is opened anew before its voter counts as down.
    assert!(Timer::VoterUp.outlasts(Timer::Answer, 1));
    // A poll ends before the links of its unanswered requests are closed, and the next poll may open them again.
    assert!(Timer::Answer.outlasts(Timer::Poll, 1));
    assert!(Timer::PollPause.outlasts(Timer::Reopen, 1));
    assert!(Timer::Poll.outlasts(Timer::Stragglers, 1));
    assert!(Timer::Poll.outlasts(Timer::Distant, 2));
    // The voters have time to answer a probe beside a stuck stream, and one comparison alone proves no disk slow.
    assert!(Timer::StuckStream.outlasts(Timer::Probe, 3));
    assert!(Timer::SlowDisk.outlasts(Timer::Hint, 1));
    // A routine check has ended before the next one, and their link is never unused.
    assert!(Timer::RoutineCheck.outlasts(Timer::CheckAnswer, 1));
    assert!(Timer::UnusedLink.outlasts(Timer::RoutineCheck, 2));
    // A preferred server that never lasts cannot outwait the longest delay.
    assert!(Timer::ReturnDelayMax.outlasts(Timer::ReturnLasts, 1));
    // A late report does not make a standby member count as gone, and a new holder hears of its choice in time.
    assert!(Timer::StandbyReport.outlasts(Timer::Standby, 3));
    assert!(Timer::Told.outlasts(Timer::StandbyReport, 1));
    assert!(Timer::HolderStart.outlasts(Timer::StandbyReport, 2));
    // Writers run between two attempts of a switch.
    assert!(Timer::SwitchRetry.outlasts(Timer::ReturnWait, 2));
    // A switch that was accepted has room to fall behind for a moment, and to repeat its handover.
    assert!(Timer::SwitchLag.outlasts(Timer::SiteLag, 2));
    assert!(Timer::SwitchStall.outlasts(Timer::SwitchRetry, 3));
    // A call to a spare that the full link has held up is repeated before the writers continue.
    assert!(Timer::SwitchBack.outlasts(Timer::Answer, 1));
    // A candidate notices a dead source by its link before the fetch stalls.
    assert!(Timer::FetchStall.ms() > Timer::SourceCheck.ms() + Timer::Answer.ms());
    // The successor of a handover has time for a whole poll.
    assert!(Timer::Handover.outlasts(Timer::Poll, 1));
    // A report of a healthy member is renewed before it is forgotten, and its link is never unused.
    assert!(Timer::Hint.outlasts(Timer::Survey, 3));
    assert!(Timer::UnusedLink.outlasts(Timer::Survey, 1));
    // A member that answers each survey always counts as reached, and a link that is opened anew is no cut.
    assert!(Timer::Recent.outlasts(Timer::Survey, 1));
    assert!(Timer::Cut.outlasts(Timer::Answer, 1));
};
