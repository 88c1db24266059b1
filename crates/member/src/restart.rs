//! What a restarted or stalled primary does. The waits are in [`base::restart_timers`].
//!
//! ```text
//!   start ─┬─► AskingSentinels ─► Loading ─► Installing ─┬─► Serving ◄──────────────────┐
//!          └──────────────────────────▲                  └─► Fenced ── replicas back, ──┤
//!                                                              ▲       time up, demoted │
//!   Serving or Fenced ── a stall ─► CheckingLeadership ────────┴ a replica has left     │
//!                                          └── all replicas answer, or time up ─────────┘
//! ```
//! A server that the sentinels confirm during a long load goes through `Confirmed`, and asks them again when it has loaded.
//!
//! **The write fence.** A primary that did not stop cleanly may have less data than a replica, and a primary that stalled may have been
//! replaced. Its writes would be lost when a sentinel demotes it, so it refuses writes until the sentinels have had time to decide.
//!
//! **The leadership check.** A promoted replica has left its old primary. So after a stall (SIGSTOP, a paused VM, a very slow command)
//! writes wait until every replica has acknowledged something new.
//!
//! Limits: the batch that a stall interrupts is still acknowledged. So are writes during a failover that has not promoted a replica yet.

use crate::api::{Action, Loaded, SyncError};
use crate::context::Context;
use crate::discovery::{Discovery, Verdict};
use crate::provisional::Provisional;
use crate::status::Loading;
use base::restart_timers::Timer;
use repl::mutants::{Mutant, breaks};
use repl::{Link, OldData, PsyncDecision, PsyncRefusal, ReplicaId, Signal};

#[derive(Debug)]
enum State {
    /// The sentinels have not decided. The files may have been read meanwhile.
    AskingSentinels(Box<Discovery>, Option<Box<Loaded>>),
    /// The files are being read, and the sentinels have confirmed this server's role at this time.
    Confirmed(Box<Discovery>, i64),
    /// The files are being read. There is a verdict if the sentinels were asked, or should have been.
    Loading(Option<Verdict>),
    /// The driver is giving the data to the engine.
    Installing(Option<Verdict>),
    Serving,
    /// Writes are refused.
    Fenced(WriteFence),
    /// Writes wait. A fence from before the stall still applies.
    CheckingLeadership(LeadershipCheck, Option<WriteFence>),
}

#[derive(Clone, Copy, Debug)]
struct WriteFence {
    since_ms: i64,
    until_ms: i64,
    /// The fence ends early when this many replicas are online.
    replicas: usize,
    /// The server could not ask its sentinels. This becomes `until_ms` when one of them confirms its role.
    if_confirmed_ms: Option<i64>,
}

impl WriteFence {
    fn new(since_ms: i64, timer: Timer, replicas: usize) -> Self {
        Self { since_ms, until_ms: since_ms + timer.ms(), replicas, if_confirmed_ms: None }
    }

    /// The same fence, lasting at least as long as this timer.
    fn extended(self, timer: Timer) -> Self {
        let end_ms = self.since_ms + timer.ms();
        let if_confirmed_ms = self.if_confirmed_ms.map(|until_ms| until_ms.max(end_ms));
        Self { until_ms: self.until_ms.max(end_ms), if_confirmed_ms, ..self }
    }
}

#[derive(Debug)]
struct LeadershipCheck {
    replicas: Vec<ReplicaId>,
    /// The end of the stream at the stall. Acknowledgements up to here may be old.
    offset: u64,
    until_ms: i64,
}

/// The server began to serve without any data.
#[derive(Clone, Copy, Debug)]
struct EmptyStart {
    since_ms: i64,
    /// A replica has shown that it has data.
    is_behind: bool,
}

/// What the server knows about its last run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastRun {
    /// Sentinels watched the server, and it had replicas.
    pub was_watched_primary: bool,
    /// How many replicas it had at once.
    pub replicas: usize,
    /// The server stopped cleanly, and the loaded data includes everything up to that stop.
    pub is_whole: bool,
}

/// The most deferred sync requests that a primary in a cluster tracks. It keeps refusing any further requests until its first write.
const DEFERRED_MAX: usize = 64;

/// The guards of a server that starts or has stalled, and the state that each is in.
#[derive(Debug)]
pub(crate) struct Restart {
    /// The server started as a primary from files that may lack writes from before the restart, and has been a primary ever since.
    has_old_files: bool,
    /// The offsets that replicas with more data have requested from this primary in a cluster, each with the time of the first request.
    deferred: Vec<(i64, i64)>,
    state: State,
    empty_start: Option<EmptyStart>,
    /// The server follows its sentinels' verdict, against its own file.
    pub provisional: Option<Provisional>,
    /// When the last round began.
    awake_ms: i64,
}

impl Restart {
    pub fn new() -> Self {
        Self {
            has_old_files: false,
            deferred: Vec::new(),
            state: State::Loading(None),
            empty_start: None,
            provisional: None,
            awake_ms: 0,
        }
    }

    /// The current stage of startup, or `None` once the server serves.
    pub fn loading(&self) -> Option<Loading> {
        match self.state {
            State::AskingSentinels(_, Some(_)) => Some(Loading::AwaitingSentinels),
            State::AskingSentinels(_, None) | State::Confirmed(..) | State::Loading(_) | State::Installing(_) => {
                Some(Loading::Files)
            }
            State::Serving | State::Fenced(_) | State::CheckingLeadership(..) => None,
        }
    }

    /// The role discovery, while it is in progress.
    pub fn discovery(&self) -> Option<&Discovery> {
        if let State::AskingSentinels(discovery, _) = &self.state { Some(discovery) } else { None }
    }

    pub fn is_fenced(&self) -> bool {
        self.fence().is_some()
    }

    pub fn checks_leadership(&self) -> bool {
        matches!(self.state, State::CheckingLeadership(..))
    }

    fn fence(&self) -> Option<WriteFence> {
        match self.state {
            State::Fenced(fence) => Some(fence),
            State::CheckingLeadership(_, fence) => fence,
            State::AskingSentinels(..)
            | State::Confirmed(..)
            | State::Loading(_)
            | State::Installing(_)
            | State::Serving => None,
        }
    }

    fn set_fence(&mut self, new: Option<WriteFence>) {
        match &mut self.state {
            State::Serving | State::Fenced(_) => self.state = new.map_or(State::Serving, State::Fenced),
            State::CheckingLeadership(_, fence) => *fence = new,
            State::AskingSentinels(..) | State::Confirmed(..) | State::Loading(_) | State::Installing(_) => {
                assert!(new.is_none(), "a server that does not serve needs no fence");
            }
        }
    }

    // The start.

    /// Begins the start of a server that is configured as a primary. `is_unreadable` means that sentinels watched the server, but the file
    /// that lists them cannot be read.
    pub fn begin(&mut self, discovery: Option<Discovery>, is_unreadable: bool) {
        assert!(matches!(self.state, State::Loading(None)), "a server starts once");
        self.state = match discovery {
            Some(discovery) => State::AskingSentinels(Box::new(discovery), None),
            None => State::Loading(is_unreadable.then_some(Verdict::Unconfirmed)),
        };
    }

    /// Advances role discovery, if it is in progress. Returns the loaded files if they were waiting for the verdict.
    pub fn discover(
        &mut self,
        now_ms: i64,
        cx: &mut Context,
        step: impl FnOnce(&mut Discovery, &mut Context) -> Option<Verdict>,
    ) -> Option<Box<Loaded>> {
        let State::AskingSentinels(discovery, loaded) = &mut self.state else { return None };
        let mut verdict = step(discovery, cx)?;
        if breaks(Mutant::IgnoresVerdict) {
            verdict = Verdict::Primary;
        }
        if let Verdict::Follow((host, port)) = &verdict {
            cx.node.follow(now_ms, host.clone(), *port);
            self.provisional = Some(discovery.provisional());
        }

        let loaded = loaded.take();
        let asking = std::mem::replace(&mut self.state, State::Loading(Some(verdict.clone())));
        if let (State::AskingSentinels(discovery, _), Verdict::Primary, None) = (asking, verdict, &loaded) {
            self.state = State::Confirmed(discovery, now_ms);
        }
        self.loaded(now_ms, cx, loaded?)
    }

    /// The files of the start have been read. Returns them if the role is known, so that they can be installed.
    pub fn loaded(&mut self, now_ms: i64, cx: &mut Context, loaded: Box<Loaded>) -> Option<Box<Loaded>> {
        match std::mem::replace(&mut self.state, State::Installing(Some(Verdict::Primary))) {
            State::AskingSentinels(discovery, _) => {
                self.state = State::AskingSentinels(discovery, Some(loaded));
                None
            }
            State::Confirmed(_, at_ms) if now_ms - at_ms < Timer::Tick.ms() || breaks(Mutant::TrustsEarlyVerdict) => {
                Some(loaded)
            }
            State::Confirmed(mut discovery, _) => {
                discovery.repeat(now_ms, cx);
                self.state = State::AskingSentinels(discovery, Some(loaded));
                None
            }
            State::Loading(verdict) => {
                self.state = State::Installing(verdict);
                Some(loaded)
            }
            State::Installing(_) | State::Serving | State::Fenced(_) | State::CheckingLeadership(..) => {
                unreachable!("the files of the start are read once")
            }
        }
    }

    /// Whether the server is configured as a primary, even if it follows its sentinels' choice now.
    pub fn started_as_primary(&self, cx: &Context) -> bool {
        !cx.node.is_replica() || matches!(self.state, State::Installing(Some(_)))
    }

    /// Whether the starting server has found that its sentinels no longer know it.
    pub fn is_removed(&self) -> bool {
        matches!(self.state, State::Installing(Some(Verdict::Removed)))
    }

    /// The data is installed: the server serves, behind a fence unless it is sure of its data and its role.
    pub fn serve(&mut self, now_ms: i64, cx: &mut Context, is_empty: bool, last: LastRun) {
        let State::Installing(verdict) = std::mem::replace(&mut self.state, State::Serving) else {
            unreachable!("the data is installed when the member asks for that")
        };
        self.empty_start = is_empty.then_some(EmptyStart { since_ms: now_ms, is_behind: false });
        let fence = |timer| Some(WriteFence::new(now_ms, timer, last.replicas.max(1)));
        self.set_fence(match verdict {
            _ if breaks(Mutant::NoFenceAfterRestart) => None,
_ if cx.node.is_replica() => None,
            Some(Verdict::Removed) => None,
            Some(Verdict::Unconfirmed) => {
                cx.warn(format!(
                    "Writes are refused until the replicas are back or a sentinel confirms or demotes this server, for {} s at most",
                    Timer::FenceUnconfirmed.ms() / 1000
                ));
                let data_wait_ms = if last.is_whole { 0 } else { Timer::FenceReplicaMayBeAhead.ms() };
                let if_confirmed_ms = Some(now_ms + data_wait_ms);
                fence(Timer::FenceUnconfirmed).map(|fence| WriteFence { if_confirmed_ms, ..fence })
            }
            _ if !last.was_watched_primary => None,
            Some(Verdict::Stranger) => fence(Timer::FenceContradicted),
            Some(Verdict::Primary | Verdict::Silent | Verdict::Follow(_)) | None if !last.is_whole => {
                cx.notice("The server was not stopped properly: writes wait for its replicas, for a second unless one has more data");
                fence(Timer::FenceReplicaMayBeAhead)
            }
            Some(Verdict::Silent) => {
                cx.notice("No sentinel has named the primary: writes wait for the replicas, for a second unless one has more data");
                fence(Timer::FenceReplicaMayBeAhead)
            }
            Some(Verdict::Primary | Verdict::Follow(_)) | None => None,
        });
    }

    /// A commit quorum or a cluster protects the server, so no guard here applies.
    pub fn disable_guards(&mut self) {
        self.empty_start = None;
        self.provisional = None;
        if self.loading().is_none() {
            self.state = State::Serving;
        }
    }

    /// Notes whether the files that a primary has loaded may lack writes. An append-only file without a position was written by another
    /// product: it has every write that survives a kill, and no offset to compare.
    pub fn note_files(&mut self, cx: &Context, is_replayed: bool, has_position: bool) {
        self.has_old_files = !cx.node.is_replica() && (has_position || !is_replayed);
    }

    /// Turns the guards off, because a commit quorum decides whose data counts.
    pub fn join_quorum(&mut self) {
        self.has_old_files = false;
        self.disable_guards();
    }

    /// Whether the server is a primary that has taken no write since its start, and whose files may lack writes of its last run.
    pub fn may_have_old_data(&self, cx: &Context) -> bool {
        self.has_old_files && !cx.engine.has_written && !cx.node.is_replica()
    }

    /// Whether to defer the sync request of a replica that is ahead. In a cluster the bus decides whether this primary steps down, and the
    /// delay gives the bus's packets time to arrive first.
    fn defers_for_bus(&mut self, now_ms: i64, cx: &Context, offset: i64) -> bool {
        let is_ahead = offset > cx.node.history().second_offset.max(1);
        if !cx.node.is_clustered() || !is_ahead || !self.may_have_old_data(cx) {
            return false;
        }
        if let Some((_, since_ms)) = self.deferred.iter().find(|(asked, _)| *asked == offset) {
            return now_ms - since_ms < Timer::FenceReplicaIsAhead.ms();
        }
        if self.deferred.len() < DEFERRED_MAX {
            self.deferred.push((offset, now_ms));
        }
        true
    }

    // The fence.

    /// Ends the fence if its reason is gone. Called with each tick, and when a replica resumes.
    pub fn review_fence(&mut self, now_ms: i64, cx: &Context) {
        self.has_old_files &= !cx.node.is_replica();
        // A server that has lost its folder does not remember its sentinels, and learns of them when they reconnect.
        let late_fence = self.empty_start.filter(|start| start.is_behind && cx.node.is_watched());
        let late_fence =
            late_fence.map(|start| WriteFence::new(start.since_ms, Timer::FenceReplicaIsAhead, usize::MAX));
        let online = cx.node.replicas().iter().filter(|(_, replica)| replica.is_online()).count();
        let holds = |fence: &WriteFence| !cx.node.is_replica() && now_ms < fence.until_ms && online < fence.replicas;
        self.set_fence(self.fence().or(late_fence).filter(holds));
    }

    /// Whether writes are refused because the sentinels could not be asked.
    pub fn awaits_sentinels(&self) -> bool {
        self.fence().is_some_and(|fence| fence.if_confirmed_ms.is_some())
    }

    /// A sentinel has confirmed that this server is the primary. The fence remains only as far as the data needs it.
    pub fn confirm(&mut self, now_ms: i64, cx: &mut Context) {
        let Some(fence) = self.fence() else { return };
        let Some(until_ms) = fence.if_confirmed_ms else { return };

        cx.notice("A sentinel has confirmed that this server is still the primary");
        self.set_fence(Some(WriteFence { until_ms, if_confirmed_ms: None, ..fence }));
        self.review_fence(now_ms, cx);
    }

    /// The server is about to obey a `REPLICAOF`.
    ///
    /// Our sentinels demote a returned primary at once, while Redis's wait for several seconds. In that time a tool may
    /// restore the other servers' files, so a server that is demoted so early still looks out for a ring. If the order
    /// is an operator's, `Event::OperatorChosePrimary` follows and ends that.
    pub fn note_order(&mut self, now_ms: i64, cx: &Context) {
        let served_ms = match &self.provisional {
            Some(provisional) => provisional.served_ms(now_ms),
            None => cx.node.started_as_primary_ms_ago(now_ms),
        };
        let early_ms = served_ms.filter(|ms| *ms < Timer::FenceUnconfirmed.ms());
        self.provisional = early_ms.map(|served_ms| Provisional::demoted_early(now_ms, served_ms));
    }

    /// Lets a provisional replica take the role that its file gave it, if it has found a reason.
    pub fn review_role(&mut self, now_ms: i64, cx: &mut Context) {
        let Some(reason) = self.provisional.as_ref().and_then(Provisional::reason_to_lead) else { return };
        // A server that has dropped its data for a full sync would wipe the others.
        if cx.node.lineage().is_missing() || cx.node.link().and_then(Link::receiving) == Some(OldData::Dropped) {
            return;
        }

        self.provisional = None;
        cx.warn(format!("This server becomes a primary, as its configuration said at its start: {reason}"));
        cx.node.promote(now_ms);
        cx.push(Action::Replication(repl::Action::SaveRole));
    }

    /// Notes that a full sync has replaced the data, so the server no longer counts as having started empty.
    pub fn data_replaced(&mut self) {
        self.empty_start = None;
    }

    /// The same once it follows a primary's stream. A former primary resumes without a full sync.
    pub fn note_link(&mut self, cx: &Context) {
        if cx.node.is_linked() && !breaks(Mutant::EmptyDespiteStream) {
            self.empty_start = None;
        }
    }

    fn has_just_started_empty(&self, now_ms: i64, cx: &Context) -> bool {
        let timer = if cx.node.is_watched() { Timer::StartedEmptyWatched } else { Timer::StartedEmpty };
        !cx.node.is_replica() && self.empty_start.is_some_and(|start| now_ms - start.since_ms < timer.ms())
    }

    /// Whether [`Restart::protect_replica`] may refuse a request for this offset.
    pub fn may_defer_sync(&self, now_ms: i64, cx: &Context, offset: i64) -> bool {
        self.is_fenced() || offset > 0 && self.has_just_started_empty(now_ms, cx)
    }

    /// Refuses a full sync that would replace a replica's data with less, so that a sentinel can promote that replica.
    pub fn protect_replica(
        &mut self,
        now_ms: i64,
        cx: &mut Context,
        replica: ReplicaId,
        id: &[u8],
        offset: i64,
    ) -> Result<(), SyncError> {
        let PsyncDecision::FullResync(refusal) = cx.node.decide(id, offset) else { return Ok(()) };
        let is_unknown = refusal == PsyncRefusal::UnknownId;
        if (is_unknown || refusal == PsyncRefusal::BeyondSecondId) && self.defers_for_bus(now_ms, cx, offset) {
            return Err(SyncError::StartedWithLess);
        }
        // A replica that asks for the first byte has no data either. Offsets keep counting under a new replication ID, so they show which
        // server has more data even if the data file is older than the replica's replication ID.
        let (error, has) = if is_unknown && offset > 0 && self.has_just_started_empty(now_ms, cx) {
            (SyncError::StartedEmpty, "has data and this server has started without any".to_owned())
        } else if (is_unknown || refusal == PsyncRefusal::BeyondSecondId)
            && self.is_fenced()
            && offset > cx.node.history().second_offset
            && cx.node.can_serve_replicas().is_ok()
        {
            (
                SyncError::StartedWithLess,
                format!("has data up to offset {offset} and this server has started with less"),
            )
        } else {
            return Ok(());
        };
        if cx.node.replicas().contact(replica).is_some_and(|contact| contact.capabilities.archiver) {
            // An archiver must retry too. But no sentinel can promote an archiver, so the write fence is not extended.
            return Err(error);
        }
        let name = cx.node.replicas().name(replica);
        cx.notice(format!("Replica {name} asks for synchronization"));
        cx.warn(format!(
            "Replica {name} {has}: it is to ask again, so that a sentinel has time to name a server with the data"
        ));
        self.set_fence(self.fence().map(|fence| fence.extended(Timer::FenceReplicaIsAhead)));
        if let Some(start) = &mut self.empty_start {
            start.is_behind = true;
        }
        Err(error)
    }

    // Stalls.

    /// A round begins. After a stall, writes wait for the leadership check.
    #[inline]
    pub fn wake(&mut self, now_ms: i64, is_in_quorum: bool, cx: &mut Context) {
        let gap_ms = now_ms - std::mem::replace(&mut self.awake_ms, now_ms);
        if breaks(Mutant::NoLeadershipCheck) {
            return;
        }
        if gap_ms >= Timer::Stall.ms() && !is_in_quorum {
            self.begin_check(now_ms, cx, gap_ms);
        }
    }

    /// The fast path of [`Restart::wake`]. Returns false, and does nothing, if there was a stall.
    #[inline]
    pub fn wake_on_time(&mut self, now_ms: i64) -> bool {
        let is_on_time = now_ms - self.awake_ms < Timer::Stall.ms();
        if is_on_time {
            self.awake_ms = now_ms;
        }
        is_on_time
    }

    #[cold]
    fn begin_check(&mut self, now_ms: i64, cx: &mut Context, gap_ms: i64) {
        let online = cx.node.replicas().iter().filter(|(_, replica)| replica.is_online());
        let replicas: Vec<ReplicaId> = online.map(|(id, _)| id).collect();
        if !cx.node.is_watched() || cx.node.is_replica() || replicas.is_empty() || self.loading().is_some() {
            return;
        }
        cx.notice(format!("The server has stalled for {gap_ms} ms: checking that its replicas still follow it"));
        let check =
            LeadershipCheck { replicas, offset: cx.node.offset(), until_ms: now_ms + Timer::LeadershipCheck.ms() };
        self.state = State::CheckingLeadership(check, self.fence());
        // Replicas acknowledge only the bytes before the request for an acknowledgement, so a heartbeat goes first.
        cx.push(Action::Replication(repl::Action::Append(Signal::Heartbeat)));
        cx.node.ask_replicas();
    }

    /// Ends the leadership check if its result is known.
    #[inline]
    pub fn advance_check(&mut self, now_ms: i64, cx: &mut Context) {
        let State::CheckingLeadership(check, fence) = &self.state else { return };
        let present = || check.replicas.iter().filter_map(|id| cx.node.replicas().get(*id));
        let is_primary = !cx.node.is_replica();
        if is_primary && present().count() < check.replicas.len() {
            self.state = State::Fenced(WriteFence::new(now_ms, Timer::FenceReplicaMayBeAhead, check.replicas.len()));
            cx.warn("A replica has left during the stall and may be the primary now: refusing writes for a moment");
            self.review_fence(now_ms, cx);
        } else if !is_primary || now_ms >= check.until_ms || present().all(|replica| replica.has_all(check.offset + 1))
        {
            self.state = fence.map_or(State::Serving, State::Fenced);
        }
    }
}
