//! Whether a server is fit to be the primary, judged by the work that it completes (rules 55 to 58, and 60).
//!
//! ```text
//!   Signs ─► Fitness::judge ─► an Ailment or none ─┬─► the priority that the server reports, and whether it campaigns
//!                                                  ├─► Fitness::course: a primary stays, hands over or steps down
//!                                                  └─► /readyz, INFO, a metric and the verdict
//! ```
//! The answer only chooses among steps that are safe at any time. No lease and no majority depends on it.

#[cfg(test)]
mod tests;

use super::checks::Comparison;
use super::disk::SyncTimes;
use crate::clocks::FreshTime;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};

/// A disk is far slower than another if its syncs take this many times as long.
const FAR_SLOWER: i64 = 5;

/// Why a server should not be the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ailment {
    /// The append-only file cannot be written.
    AppendFails,
    /// The disk has stopped answering.
    DiskHangs,
    /// Small messages travel to and from the other voters, and large ones vanish in at least one direction.
    LinkDrops,
    /// Small messages arrive from the other voters, and their data does not.
    StreamStalls,
    /// The last snapshot has failed, and `stop-writes-on-bgsave-error` refuses writes for that.
    SaveFails,
    /// The disk is far slower than those of a majority.
    DiskSlow,
    /// The time of day is far from that of a majority.
    ClockWrong,
}

impl Ailment {
    /// All ailments. Those that hinder commits the most are first.
    pub const ALL: [Self; 7] = [
        Self::AppendFails,
        Self::DiskHangs,
        Self::LinkDrops,
        Self::StreamStalls,
        Self::SaveFails,
        Self::DiskSlow,
        Self::ClockWrong,
    ];

    /// The value of `quorum_unfit`.
    pub fn name(self) -> &'static str {
        match self {
            Self::AppendFails => "append-fails",
            Self::DiskHangs => "disk-hangs",
            Self::LinkDrops => "link-drops",
            Self::StreamStalls => "stream-stalls",
            Self::SaveFails => "save-fails",
            Self::DiskSlow => "disk-slow",
            Self::ClockWrong => "clock-wrong",
        }
    }

    /// The reason as the log gives it.
    pub fn words(self) -> &'static str {
        match self {
            Self::AppendFails => "its append-only file fails",
            Self::DiskHangs => "its disk hangs",
            Self::LinkDrops => "large packets vanish between it and the other voters",
            Self::StreamStalls => "the data of the other voters does not reach it",
            Self::SaveFails => "its last snapshot has failed, which stops writes",
            Self::DiskSlow => "its disk is far slower than those of the other voters",
            Self::ClockWrong => "its clock is far from those of the other voters",
        }
    }

    /// Whether the fault lies in the network.
    pub fn is_of_link(self) -> bool {
        match self {
            Self::LinkDrops | Self::StreamStalls => true,
            Self::AppendFails | Self::DiskHangs | Self::SaveFails | Self::DiskSlow | Self::ClockWrong => false,
        }
    }

    /// Whether a primary with this ailment still commits, which a handover needs.
    fn allows_handover(self) -> bool {
        match self {
            Self::SaveFails | Self::DiskSlow | Self::ClockWrong => true,
            Self::AppendFails | Self::DiskHangs | Self::LinkDrops | Self::StreamStalls => false,
        }
    }
}

/// The work that a server's role gives it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Duty {
    /// The server has no record of a group.
    #[default]
    None,
    /// The server is the primary. It is stuck if a majority answers its probes, and its stream or its large checks vanish.
    Leading { is_stuck: bool },
    /// The server is a voter with a link and with recent probes. It lags if those name a commit beyond its data.
    Following { lags: bool },
    /// The server is a voter that hears no primary.
    Electing,
    /// The server is a spare or a standby, or has yet to get its link.
    Waiting,
}

/// What a server sees of its own work.
#[derive(Clone, Debug, Default)]
pub struct Signs {
    pub duty: Duty,
    pub append_fails: bool,
    pub disk_hangs: bool,
    pub save_stops_writes: bool,
    pub has_wrong_clock: bool,
    pub syncs: SyncTimes,
    /// Each reply to a write waits for a sync.
    pub syncs_always: bool,
    /// The server keeps its own disk busy with a rewrite or a save.
    pub writes_snapshot: bool,
    /// The recent answers of the other voters, and how many voters are a majority.
    pub comparisons: Vec<Comparison>,
    pub majority: usize,
    /// A large check has reached a majority since [`Fitness::link_suspected_ms`].
    pub has_delivered: bool,
    /// The offset up to which the stream has arrived.
    pub arrived: u64,
}

impl Signs {
    /// The time of a sync from which writers suffer.
    fn slow_sync_ms(&self) -> i64 {
        if self.syncs_always { Timer::SlowSync.ms() } else { Timer::SlowBackgroundSync.ms() }
    }

    /// Whether the syncs are slow, and the server's own snapshot does not explain that.
    fn has_slow_syncs(&self) -> bool {
        let is_explained = self.writes_snapshot && self.syncs.best_ms < Timer::SlowSyncInRewrite.ms();
        self.syncs.best_ms >= self.slow_sync_ms() && !is_explained
    }

    /// Whether a majority is far faster, and the syncs are so slow that an election need not wait for further evidence.
    fn is_plainly_slowest(&self) -> bool {
        let is_slow = self.syncs.best_ms >= self.slow_sync_ms().max(Timer::SlowSyncInElection.ms());
        is_slow && self.faster_voters(|own| own.best_ms) >= self.majority
    }

    /// How many voters are far faster than the figure of this server that `own` chooses.
    fn faster_voters(&self, own: impl Fn(SyncTimes) -> i64) -> usize {
        if breaks(Mutant::QuorumBlamesEquallySlowDisk) && matches!(self.duty, Duty::Leading { .. }) {
            return self.comparisons.len();
        }
        self.comparisons.iter().filter(|pair| own(pair.own) / FAR_SLOWER > pair.other_ms).count()
    }
}

/// What a primary knows of its progress, and of those who could replace it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outlook {
    /// Since when the primary has made no progress, and why. Slow work and slow disks are already allowed for (rules 31,
    /// 32 and 53).
    pub stuck: Option<(FreshTime, &'static str)>,
    /// How long it may be stuck, or unable to store.
    pub limit_ms: i64,
    /// Another voter has reported itself fit since this server fell ill.
    pub has_fit_voter: bool,
    /// Such a voter keeps up with the stream, so that it can take over at once.
    pub has_successor: bool,
    /// A handover has just been called off, because its target has died or hangs.
    pub has_lost_target: bool,
}

/// What a primary is to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Course {
    Stay,
    HandOver(&'static str),
    StepDown(&'static str),
}

/// How far the evidence against a part of the machine has got, and when it was first seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Evidence {
    #[default]
    None,
    Suspected(FreshTime),
    /// Only completed work ends this state. Time alone does not, or an ill machine would get the role back.
    Proven(FreshTime),
}

impl Evidence {
    fn since_ms(self) -> Option<FreshTime> {
        match self {
            Self::None => None,
            Self::Suspected(since_ms) | Self::Proven(since_ms) => Some(since_ms),
        }
    }

    fn is_proven(self) -> bool {
        matches!(self, Self::Proven(_))
    }

    /// The sign is seen again. It is proven once it has lasted for `needed_ms`.
    fn renewed(self, now_ms: FreshTime, needed_ms: i64) -> Self {
        let since_ms = self.since_ms().unwrap_or(now_ms);
        if now_ms - since_ms >= needed_ms { Self::Proven(since_ms) } else { Self::Suspected(since_ms) }
    }
}

/// A server's judgement of itself.
#[derive(Debug, Default)]
pub struct Fitness {
    /// The gravest ailment, and since when the server has had any.
    unfit: Option<(Ailment, FreshTime)>,
    slow_disk: Evidence,
    /// [`Signs::is_plainly_slowest`] at the last judgement.
    is_plainly_slowest: bool,
    dropping_link: Evidence,
    /// For how long the server has waited for data that exists, since any last arrived.
    starved_ms: i64,
    /// The time and [`Signs::arrived`] of the last judgement.
    judged: (FreshTime, u64),
    /// When this primary began to hand over for its ailment.
    handover_ms: Option<FreshTime>,
}

impl Fitness {
    /// `None` if the server is fit.
    pub fn ailment(&self) -> Option<Ailment> {
        self.unfit.map(|(ailment, _)| ailment)
    }

    pub fn unfit_since_ms(&self) -> Option<FreshTime> {
        self.unfit.map(|(_, since_ms)| since_ms)
    }

    /// Rule 53: whether this server's disk is the only slow one. That may be clear before it has lasted long enough to
    /// be an ailment.
    pub fn has_only_slow_disk(&self) -> bool {
        if breaks(Mutant::QuorumExcusesOnlySlowDisk) || breaks(Mutant::QuorumKeepsSlowPrimary) {
            return false;
        }
        self.is_plainly_slowest || self.slow_disk.is_proven()
    }

    /// Since when the server wants large checks.
    pub fn link_suspected_ms(&self) -> Option<FreshTime> {
        self.dropping_link.since_ms()
    }

    /// Whether the next judgement needs the other voters' figures.
    pub fn wants_comparison(&self, signs: &Signs) -> bool {
        self.slow_disk.is_proven() || signs.has_slow_syncs() && signs.duty != Duty::Waiting
    }

    /// A candidacy has failed because no data arrived. Another voter may have a better link.
    pub fn note_stalled_fetch(&mut self) {
        self.starved_ms = Timer::Starved.ms();
    }

    /// Judges the server anew. Call this with each tick.
    pub fn judge(&mut self, now_ms: FreshTime, signs: &Signs) {
        self.slow_disk = self.judge_disk(now_ms, signs);
        self.is_plainly_slowest = signs.is_plainly_slowest();
        self.dropping_link = self.judge_link(now_ms, signs);
        self.starved_ms = self.judge_stream(now_ms, signs);
        self.judged = (now_ms, signs.arrived);

        let ailment = Ailment::ALL.into_iter().find(|ailment| self.has(*ailment, signs));
        let since_ms = self.unfit_since_ms().unwrap_or(now_ms);
        self.unfit = ailment.map(|ailment| (ailment, since_ms));

        if self.unfit.is_none() || !matches!(signs.duty, Duty::Leading { .. }) {
            self.handover_ms = None;
        }
    }

    fn has(&self, ailment: Ailment, signs: &Signs) -> bool {
        match ailment {
            Ailment::AppendFails => signs.append_fails,
            Ailment::DiskHangs => signs.disk_hangs,
            Ailment::LinkDrops => self.dropping_link.is_proven() && !breaks(Mutant::QuorumTrustsDroppingLink),
            Ailment::StreamStalls => self.starved_ms >= Timer::Starved.ms(),
            Ailment::SaveFails => signs.save_stops_writes && !breaks(Mutant::QuorumKeepsRefusingPrimary),
            Ailment::DiskSlow => self.slow_disk.is_proven() && !breaks(Mutant::QuorumKeepsSlowPrimary),
            Ailment::ClockWrong => signs.has_wrong_clock && !breaks(Mutant::QuorumTrustsWrongClock),
        }
    }

    /// Rule 55. Another primary is faster only if a majority without this server has fast disks.
    fn judge_disk(&self, now_ms: FreshTime, signs: &Signs) -> Evidence {
        if signs.duty == Duty::None {
            return Evidence::None;
        }
        if self.slow_disk.is_proven() {
            let has_recovered = signs.syncs.last_ms < signs.slow_sync_ms();
            let are_all_slow = !signs.comparisons.is_empty() && signs.faster_voters(|own| own.last_ms) == 0;
            return if has_recovered || are_all_slow { Evidence::None } else { self.slow_disk };
        }

        let is_slower = signs.faster_voters(|own| own.best_ms) >= signs.majority;
        if !signs.has_slow_syncs() || !is_slower {
            return Evidence::None;
        }

        // During an election a wrong judgement costs no failover, and a late one costs a second failover.
        let is_urgent = signs.duty == Duty::Electing && signs.syncs.best_ms >= Timer::SlowSyncInElection.ms();
        self.slow_disk.renewed(now_ms, if is_urgent { 0 } else { Timer::SlowDisk.ms() })
    }

    /// Rule 56. A stuck stream may be the voters' fault, so a large check decides.
    fn judge_link(&self, now_ms: FreshTime, signs: &Signs) -> Evidence {
        if signs.duty == Duty::None || signs.has_delivered {
            return Evidence::None;
        }
        if self.dropping_link.is_proven() {
            return self.dropping_link;
        }

        match signs.duty {
            Duty::Leading { is_stuck: true } => self.dropping_link.renewed(now_ms, Timer::CheckAnswer.ms()),
            Duty::Leading { is_stuck: false } | Duty::None => Evidence::None,
            // The server has lost its role before the check has arrived.
            Duty::Following { .. } | Duty::Electing | Duty::Waiting => {
                self.dropping_link.since_ms().map_or(Evidence::None, Evidence::Proven)
            }
        }
    }

    /// Rule 57. Returns for how long the server has been starved of data.
    fn judge_stream(&self, now_ms: FreshTime, signs: &Signs) -> i64 {
        let (judged_ms, arrived) = self.judged;
        if signs.arrived > arrived {
            return 0;
        }

        match signs.duty {
            Duty::None | Duty::Leading { .. } | Duty::Following { lags: false } => 0,
            // After a stall of this server the data may be waiting unread.
            Duty::Following { lags: true } => self.starved_ms + (now_ms - judged_ms).min(Timer::Survey.ms()),
            Duty::Electing | Duty::Waiting => self.starved_ms,
        }
    }

    /// Rules 18 and 58: what the server does as the primary. If no other voter is fit, an ill primary stays and serves reads.
    pub fn course(&mut self, now_ms: FreshTime, outlook: Outlook) -> Course {
        if let Some((since_ms, why)) = outlook.stuck
            && now_ms - since_ms >= outlook.limit_ms
        {
            return Course::StepDown(why);
        }

        let Some((ailment, since_ms)) = self.unfit else { return Course::Stay };
        if !outlook.has_fit_voter || now_ms - since_ms < outlook.limit_ms {
            return Course::Stay;
        }
        if !ailment.allows_handover() {
            return Course::StepDown(ailment.words());
        }
        if !outlook.has_successor {
            self.handover_ms = None;
            return Course::Stay;
        }

        match self.handover_ms {
            None => {
                self.handover_ms = Some(now_ms);
                Course::HandOver(ailment.words())
            }
            Some(began_ms) if now_ms - began_ms >= Timer::GiveWay.ms() => Course::StepDown(ailment.words()),
            Some(_) if outlook.has_lost_target => Course::HandOver(ailment.words()),
            Some(_) => Course::Stay,
        }
    }
}
