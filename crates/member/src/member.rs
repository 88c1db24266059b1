//! The state machine itself: it routes each event to the part that decides it.

use crate::api::{Action, EngineState, Event, HostPort, Loaded, Now, PromoteError, Reception, Settings, Start};
use crate::api::{ReadOffset, ReloadError, SyncError, SyncRequest};
use crate::clocks::BootTime;
use crate::commit::{CommitPoint, Gate, Published};
use crate::committer::{Committer, aof_context};
use crate::context::Context;
use crate::discovery::{Discovery, Verdict};
use crate::feeder::Feeder;
use crate::files::{self, StartFile};
use crate::founder::Founder;
use crate::kept;
use crate::quorum::{self, CommandError, Introduction, PeerAnswer, PeerError, PeerRequest, Quorum, ShardRole, shard};
use crate::report::ReplicationReport;
use crate::restart::{LastRun, Restart};
use crate::sentinels::{KnownSentinels, Recalled, Sentinels};
use crate::status::{Loading, Status};
use crate::stop::{self, Stop, StopEvent};
use aof::Aof;
use repl::{Contact, FailoverError, FailoverRequest, History, Link, Log, OldData, PsyncAnswer};
use repl::{ReplicaId, Replicas, ReplicationId, Transfer};
use std::sync::Arc;
use std::time::Duration;

/// One data server's part in its group. `node::round` has the order in which a driver calls it.
///
/// Before any call that takes a [`Now`], all changes must be recorded and [`Member::set_engine_state`] must be current. After such a call
/// the status may have changed. The driver carries out what [`Member::poll`] returns before the next step.
#[derive(Debug)]
pub struct Member {
    cx: Context,
    committer: Committer,
    quorum: Quorum,
    restart: Restart,
    sentinels: Sentinels,
    stop: Stop,
    /// The data file that was loaded at startup, for as long as it may be a file that an operator has restored.
    start_file: Option<StartFile>,
    /// Writes wait for a slow replica.
    is_slowed: bool,
    /// Replicas are to be asked for their offsets as soon as the stream may grow.
    asks_replicas: bool,
}

impl Member {
    /// A server that has not started. `entropy` is random.
    pub fn new(entropy: [u8; 20], settings: Settings) -> Self {
        Self {
            cx: Context::new(entropy, settings),
            committer: Committer::default(),
            quorum: Quorum::new(entropy),
            restart: Restart::new(),
            sentinels: Sentinels::default(),
            stop: Stop::default(),
            start_file: None,
            is_slowed: false,
            asks_replicas: false,
        }
    }

    /// Something happened outside.
    #[inline]
    pub fn handle(&mut self, now: Now, event: Event) {
        self.dispatch(now, event);
        self.check_after_event();
    }

    /// Panics if a rule is broken that holds between any two calls, whatever peers, files and clients have said.
    pub fn check_invariants(&self) {
        self.quorum.role_state.check_invariants(&self.cx);
        self.committer.gate.check_invariants();
    }

    #[inline]
    fn check_after_event(&self) {
        // Skip the check while a fault is planted: the simulator's checkers must find that fault.
        if cfg!(debug_assertions) && !repl::mutants::is_any_broken() {
            self.check_invariants();
        }
    }

    fn dispatch(&mut self, now: Now, event: Event) {
        let Self { cx, committer, quorum, restart, sentinels, .. } = self;
        match event {
            Event::Start(start) => self.start(now, *start),
            Event::SentinelAnswered(sentinel, answer) => self.discover(now, |discovery, cx| {
                discovery.hear(cx, &sentinel, answer);
                discovery.decide(cx)
            }),
            Event::SentinelListed { is_listed } => {
                if !is_listed {
                    sentinels.note_unlisted();
                }
                self.discover(now, |discovery, cx| {
                    discovery.hear_listing(is_listed);
                    discovery.decide(cx)
                });
            }
            Event::SentinelsTimedOut => self.discover(now, |discovery, cx| {
                discovery.time_out(now.ms);
                discovery.decide(cx)
            }),
            Event::PrimaryMatched { was_replica } => {
                self.discover(now, |discovery, cx| discovery.matched(cx, was_replica));
            }
            Event::SentinelRechecked(answer) => {
                if let Some(provisional) = &mut restart.provisional {
                    provisional.hear_sentinel(now.ms, &answer);
                }
            }
            Event::UpstreamAnswered(upstream) => {
                if let Some(provisional) = &mut restart.provisional {
                    provisional.hear_upstream(now.ms, cx, upstream);
                }
            }
            Event::Loaded(loaded) => {
                if let Some(loaded) = restart.loaded(now.ms, cx, loaded) {
                    self.install(now, *loaded);
                }
            }
            Event::Installed { is_empty } => self.serve(now, is_empty),
            Event::Configure(settings) => {
                quorum.note_settings(cx);
                cx.settings = *settings;
                cx.node.configure(settings.replication);
                if restart.loading().is_none() {
                    committer.aof.configure(settings.aof);
                }
            }

            Event::RoundBegins => restart.wake(now.ms, quorum.role_state.is_bound(), cx),
            // The primary has noted the gap already. The event makes the driver apply the status.
            Event::Woken => {}
            Event::BatchDone => {
                restart.advance_check(now.ms, cx);
                cx.node.advance_failover(now.ms);
                if cx.node.failover_stage() == repl::Stage::InProgress {
                    quorum.role_state.stop_waiting(cx);
                }
                self.is_slowed = cx.node.apply_backpressure(now.ms);
            }
            Event::Tick { has_sentinel_subscriber } => self.tick(now, has_sentinel_subscriber),
            Event::TickDone => self.end_tick(now),

            Event::Follow((host, port)) => {
                restart.note_order(now.ms, cx);
                quorum.role_state.obey(now, cx);
                cx.node.follow(now.ms, host, port);
            }
            // For a member of a commit quorum, `REPLICAOF` only says where the group is. Giving up the data requires `FORCE`.
            Event::OperatorChosePrimary if quorum.role_state.is_bound() => {}
            Event::OperatorChosePrimary => {
                restart.provisional = None;
                sentinels.note_operators_choice();
                cx.node.consent_to_replacement();
            }
            Event::Replication(repl::Event::Cluster(order)) if !shard::obeys(&quorum.role_state, &order) => {}
            Event::Replication(mut event) => {
                if let repl::Event::Cluster(order) = &event {
                    shard::note_order(&mut quorum.role_state, order);
                }
                if let repl::Event::LinkOpened { attempt, identity } = &mut event
                    && *attempt == cx.node.attempt()
                {
                    identity.introduction = quorum.introduction(now, cx);
                    identity.node_id = quorum.role_state.local.roster.own_id();
                }
                cx.node.handle(now.ms, event);
                restart.note_link(cx);
                quorum.judge_source(now, cx);
            }
            Event::Quorum(event) => quorum.handle(now, event, cx),
            Event::Heartbeat { sent_ms, age_ms } => {
                cx.node.heartbeat(now.ms, age_ms);
                quorum.hear_heartbeat(now, sent_ms);
            }
            Event::ReplicaAcknowledged(replica, offset) => cx.node.acknowledge(now.ms, replica, offset),
            Event::ReplicaSynced(replica, offset) => cx.node.acknowledge_fsync(replica, offset),
            Event::ArchiverBase(archiver, base) => cx.node.acknowledge_base(now.ms, archiver, base),
            Event::GroupIsArchived => cx.node.note_archiver(now.ms),
            Event::ArchiverStored(archiver, offset) => cx.node.acknowledge_stored(now.ms, archiver, offset),
            Event::ReplicaAlive(replica) => cx.node.hear_replica(now.ms, replica),
            Event::ClientGone(client) => {
                cx.node.forget_client(client);
                quorum.forget_client(client);
                committer.gate.forget(client.slot);
            }
            Event::AwaitsReplicas => {
                self.asks_replicas = true;
                self.ask_replicas(now);
            }
            Event::DataDiffers => {
                quorum.role_state.data_differs(now, cx);
                cx.node.data_differs(now.ms);
            }
            Event::RenameHistory => {
                quorum.role_state.local.ancestry.forget();
                cx.node.rename_history();
            }
            Event::NewerFeature(feature) => cx.node.warn_of_old_replicas(feature),
            Event::StartFileKept => self.start_file = None,

            Event::SentinelHello { name, run_id, address, primary, config_epoch } => {
                sentinels.hear(now.ms, cx, &name, &run_id, address);
                sentinels.note_primary(cx, &name, primary, config_epoch);
            }
            Event::SentinelConfirms(name) if sentinels.known().is_for(&name) => restart.confirm(now.ms, cx),
            Event::SentinelConfirms(_) => {}
            Event::SentinelsStored { at_once, is_stored } => sentinels.stored(at_once, is_stored),

            Event::Saving(state) => cx.saving = state,
            Event::Append => {
                if !self.stop.is_closing() {
                    quorum.advance_rollback(now, &mut committer.aof, cx);
                }
                if !committer.aof.is_idle() || !quorum.is_active() {
                    let can_snapshot = !Loading::of(cx, restart).awaits_data() && !self.stop.is_exiting();
                    committer.append(now, quorum, cx, can_snapshot, self.stop.deadline_ms().is_some());
                }
                if quorum.is_active() {
                    committer.advance_quorum(now, quorum, self.stop.deadline_ms().is_some(), cx);
                }
            }
            Event::FlushAof => committer.set_flushing(true),
            Event::AofFlushed => committer.set_flushing(false),
            Event::JobDone { outcome, sync_ns } => committer.job_done(now, quorum, cx, outcome, sync_ns),
            Event::BaseWritten(rewrite, result) => {
                committer.aof.base_written(rewrite, result, &aof_context(now, cx, false));
            }
            Event::Scrubbed(result) => committer.scrub_ended(now, quorum, cx, result),
            Event::DiskRoom(spare_bytes) => committer.aof.note_disk_room(spare_bytes),
            Event::Rewrite => committer.aof.request_rewrite(),
            Event::ResetStats => {
                committer.aof.reset_stats();
                quorum.reset_stats();
                cx.node.forget_abandoned_archive();
            }

            Event::Stop(event) => self.handle_stop(now, event),
        }
    }

    /// The next thing to do. The actions of the append-only file come first: its snapshot must precede any further change.
    #[inline]
    pub fn poll(&mut self) -> Option<Action> {
        self.committer.aof.poll_action().map(Action::Aof).or_else(|| self.cx.poll())
    }

    /// The fast path of [`Event::RoundBegins`], which leaves the status unchanged. Returns false after a stall, and the driver must then
    /// send the event.
    #[inline]
    pub fn begin_round(&mut self, now_ms: i64) -> bool {
        self.restart.wake_on_time(now_ms)
    }

    /// Notes that the event loop runs. Returns false if the primary of a commit quorum has had a gap, and the driver must
    /// then send [`Event::Woken`].
    #[inline]
    pub fn note_running(&mut self, boot_ms: BootTime) -> bool {
        self.quorum.note_running(boot_ms)
    }

    /// Whether [`Member::poll`] would return an action. Most rounds have none, and this check is cheaper than a poll.
    #[inline]
    pub fn has_actions(&self) -> bool {
        self.committer.aof.has_actions() || self.cx.has_actions()
    }

    /// How long the driver may wait before the next round, apart from the next tick.
    pub fn next_deadline(&self, now: Now) -> Option<Duration> {
        let node = &self.cx.node;
        let at_ms = self.is_slowed.then(|| node.backpressure_ends_ms());
        let waits_ns = node.held_ns(now.ns).into_iter().chain(self.committer.waits_ns(now.ns)).min();
        let wait = at_ms.map(|at_ms| Duration::from_millis((at_ms - now.ms).max(0) as u64));
        let wait = wait.into_iter().chain(waits_ns.map(Duration::from_nanos)).min();

        if !self.quorum.is_active() {
            return wait;
        }
        wait.into_iter().chain(self.quorum.waits_ms(now, &self.cx).map(|ms| Duration::from_millis(ms as u64))).min()
    }

    /// The role, the state of the data, and what happens to writes.
    #[inline]
    pub fn status(&self, now_ms: i64) -> Status {
        Status::of(now_ms, &self.cx, &self.committer.aof, &self.quorum, &self.restart, &self.stop, self.is_slowed)
    }

    // Reading, for INFO and the like.

    /// The replication offset: where the log ends.
    #[inline]
    pub fn offset(&self) -> u64 {
        self.cx.node.offset()
    }

    /// The replication ID and the offset of the data, if they are known.
    pub fn position(&self) -> Option<(ReplicationId, u64)> {
        self.cx.node.lineage().position()
    }

    /// Whether the data contains the first `offset` bytes of the history `id`.
    pub fn holds(&self, id: &[u8], offset: u64) -> bool {
        let reaches = self.position().is_some_and(|(_, own)| offset <= own);
        self.cx.node.lineage().holds(id, offset)
            || reaches && self.quorum.role_state.local.continues(id, offset, &self.cx)
    }

    /// The replication IDs of the data.
    pub fn history(&self) -> &History {
        self.cx.node.history()
    }

    /// See [`repl::Node::last_known_id`].
    pub fn last_known_id(&self) -> ReplicationId {
        self.cx.node.last_known_id()
    }

    /// The replication stream, as far back as it is kept.
    #[inline]
    pub fn log(&self) -> &Log {
        self.cx.node.log()
    }

    /// The lowest offset from which a replica can resume.
    pub fn first_resumable(&self) -> u64 {
        self.cx.node.first_resumable()
    }

    /// The connected replicas.
    #[inline]
    pub fn replicas(&self) -> &Replicas {
        self.cx.node.replicas()
    }

    /// Whether the server is a replica.
    #[inline]
    pub fn is_replica(&self) -> bool {
        self.cx.node.is_replica()
    }

    /// The primary that the server follows, as it was named.
    pub fn primary(&self) -> Option<&HostPort> {
        self.cx.node.primary()
    }

    /// A replica's link to its primary.
    pub fn link(&self) -> Option<&Link> {
        self.cx.node.link()
    }

    /// Whether the link to the primary is up and streaming.
    pub fn is_linked(&self) -> bool {
        self.cx.node.is_linked()
    }

    /// The number of the current attempt to follow the primary.
    #[inline]
    pub fn attempt(&self) -> u64 {
        self.cx.node.attempt()
    }

    /// How far a `FAILOVER` has got.
    pub fn failover_stage(&self) -> repl::Stage {
        self.cx.node.failover_stage()
    }

    /// The rest of the state of replication.
    pub fn replication_report(&self, now_ms: i64) -> ReplicationReport {
        ReplicationReport::of(&self.cx.node, now_ms, self.restart.awaits_sentinels())
    }

    /// The sentinels' name for the server that this one follows, if a failover has demoted this one and they have
    /// called that server their primary.
    pub fn sentinels_name_of_primary(&self) -> Option<&str> {
        let known = self.sentinels.known();
        known.has_named(self.cx.node.primary()?).then(|| known.name())
    }

    /// The offset up to which the append-only file is synced, unless the data has had a change since that is in no log.
    pub fn synced_offset(&self) -> Option<u64> {
        self.committer.aof.synced_offset_in(&self.cx.node)
    }

    /// The state of the append-only file.
    #[inline]
    pub fn aof(&self) -> &Aof {
        &self.committer.aof
    }

    /// Whether the data is loaded, and if not, why.
    pub fn loading(&self) -> Loading {
        Loading::of(&self.cx, &self.restart)
    }

    /// Whether the server has not served yet.
    pub fn is_starting(&self) -> bool {
        self.restart.loading().is_some()
    }

    /// Whether the server is a primary that has taken no write since its start, and whose files may lack writes of its last run. A commit
    /// quorum has its own rules for such a restart.
    pub fn may_have_old_data(&self) -> bool {
        self.restart.may_have_old_data(&self.cx)
    }

    /// Whether the sentinels may still name another primary.
    pub fn is_asking_sentinels(&self) -> bool {
        self.restart.discovery().is_some()
    }

    /// The sentinels' name for the primary, and the addresses of the sentinels that have introduced themselves, if there are any.
    pub fn known_sentinels(&self) -> Option<(String, Vec<HostPort>)> {
        let known = self.sentinels.known();
        (!known.is_empty()).then(|| (known.name().to_owned(), known.sentinels()))
    }

    /// If a stop is under way, the time at which it gives up waiting for the replicas.
    pub fn stop_deadline_ms(&self) -> Option<i64> {
        self.stop.deadline_ms()
    }

    /// Whether a stop is under way, and has not been put off until the files allow it.
    #[inline]
    pub fn is_about_to_stop(&self) -> bool {
        self.stop.is_imminent()
    }

    /// How many clients have replies that wait at the commit gate.
    pub fn waiting_clients(&self) -> usize {
        self.committer.gate.waiting()
    }

    /// The state of the commit quorum.
    pub fn quorum_report(&self, now: Now) -> quorum::Report {
        self.quorum.report(now, self.committer.gate.held().bytes, &self.cx)
    }

    /// The other members that the server knows of, and what each has. It fails if the server knows of no group.
    pub fn sightings(&self) -> Result<Vec<quorum::Sighting>, quorum::CommandError> {
        self.quorum.sightings()
    }

    /// The name of the server's commit quorum, if it is in one.
    #[inline]
    pub fn group(&self) -> Option<u64> {
        self.quorum.role_state.local.affiliation.group().map(|group| group.0)
    }

    /// The epoch of the last record of the server's commit quorum.
    pub fn quorum_epoch(&self) -> Option<u64> {
        self.quorum.role_state.local.affiliation.record().map(|record| record.epoch)
    }

    /// The last record of a commit quorum, which a snapshot with a position must carry.
    pub fn quorum_record_text(&self) -> Option<String> {
        self.quorum.role_state.quorum_record_text()
    }

    /// The replication IDs of a commit quorum's last primaries, which a snapshot carries beside the record.
    pub fn quorum_ancestry_text(&self) -> Option<String> {
        self.quorum.role_state.local.ancestry_entry(&self.cx).map(ToString::to_string)
    }

    /// The server's place in the commit quorum of its shard, and the slot ownership in its data.
    #[inline]
    pub fn shard(&self) -> (Option<ShardRole>, Option<&Arc<str>>) {
        let role_state = &self.quorum.role_state;
        (shard::seat_of(role_state), role_state.local.affiliation.record().and_then(|record| record.ownership.as_ref()))
    }

    /// Whether only the data or `quorum-group` has put this server into its commit quorum at the start.
    pub fn lacks_voter_file(&self) -> bool {
        shard::lacks_voter_file(&self.quorum.role_state)
    }

    /// Tells the commit quorum which nodes the cluster bus knows.
    pub fn set_roster(&mut self, roster: crate::quorum::Roster) {
        self.quorum.role_state.local.roster = roster;
    }

    /// Slot ownerships with an epoch below this value predate a `FORCE` that the server has heard of.
    #[inline]
    pub fn forced_since(&self) -> u64 {
        shard::forced_since(&self.quorum.role_state)
    }

    /// Whether the server is campaigning, or has been ordered to. It may already have dropped the link to the primary that it names.
    pub fn is_candidate(&self) -> bool {
        self.quorum.role_state.is_campaigning()
    }

    /// Whether this server is in the commit quorum's list of voters.
    pub fn is_voter(&self) -> bool {
        self.quorum.role_state.local.is_listed()
    }

    /// What [`repl::Action::Acknowledge`] reports, and the epoch if it counts for a commit quorum.
    pub fn acknowledgement(&self) -> (quorum::Holding, Option<u64>) {
        let plain = (quorum::Holding { offset: self.cx.node.offset(), is_stored: true }, None);
        self.quorum.role_state.acknowledgement(&self.cx).map_or(plain, |(holding, epoch)| (holding, Some(epoch)))
    }

    // The hot path.

    /// Whether a round needs neither [`Member::commit`] nor [`Event::Append`].
    #[inline]
    pub fn is_idle(&self) -> bool {
        self.committer.aof.is_idle() && !self.quorum.is_active() && !self.committer.gate.has_messages()
    }

    /// Whether [`Member::commit`] and [`Member::note_running`] read their `boot_ms`.
    #[inline]
    pub fn needs_boot_clock(&self) -> bool {
        self.quorum.needs_boot_clock()
    }

    /// The longest wait for a commit quorum among the replies that were released since the last call, nanoseconds.
    #[inline]
    pub fn take_commit_wait_ns(&mut self) -> Option<u64> {
        self.committer.gate.take_longest_wait_ns()
    }

    /// Takes note of the engine's state.
    #[inline]
    pub fn set_engine_state(&mut self, state: EngineState) {
        self.cx.engine = state;
        self.cx.node.note_change(state.script_suspended);
    }

    /// Appends changes to the log. Call this only while [`Status::records`] is set.
    #[inline]
    pub fn record(&mut self, bytes: &[u8]) {
        self.cx.node.record(bytes);
        self.cx.changes_end = self.cx.node.offset();
    }

    /// A command of the primary has run, or waits in its transaction.
    #[inline]
    pub fn receive(&mut self, bytes: &[u8], in_transaction: bool) {
        self.cx.node.receive(bytes, in_transaction);
    }

    /// Bytes of the primary's stream have arrived.
    #[inline]
    pub fn heard_primary(&mut self, now_ms: i64, bytes: u64) {
        self.cx.node.stream_arrived(now_ms, bytes);
    }

    /// Takes note of this round's changes: those in the log, and those in `local`, which is drained. If the changes are not committed yet,
    /// the driver must show all new replies to the returned gate. `boot_ms` must be read after the batch.
    pub fn commit(&mut self, now: Now, boot_ms: BootTime, local: &mut Vec<(u64, Vec<u8>)>) -> Option<Gate<'_>> {
        self.committer.commit(now, boot_ms, &mut self.quorum, &mut self.cx, local)
    }

    /// How many bytes of a client's output may be sent. `None` means all of it.
    #[inline]
    pub fn sendable(&self, client: u32) -> Option<usize> {
        self.committer.gate.sendable(client)
    }

    /// Notes that the first `bytes` of a client's output were sent, as [`Member::sendable`] allowed. `None` means that the engine has taken
    /// the whole output back; later output must still wait for the replies that were pending.
    pub fn shift_output(&mut self, client: u32, bytes: Option<usize>) {
        self.committer.gate.shift(client, bytes);
    }

    /// Keeps a message for the cluster bus until the changes so far are committed. Returns false if too many wait, and
    /// the message is dropped. While [`Member::is_idle`], the driver may send the message at once instead.
    pub fn hold_published(&mut self, published: Published) -> bool {
        self.committer.gate.bus.push(published)
    }

    /// Takes the oldest of those messages that may leave. Call it after each commit until it returns `None`.
    #[inline]
    pub fn take_published(&mut self) -> Option<Published> {
        self.committer.gate.bus.take_ready()
    }

    /// The log, for feeding replicas.
    #[inline]
    pub fn feeder(&mut self) -> Feeder<'_> {
        self.note_committed();
        Feeder { node: &mut self.cx.node, aof: &mut self.committer.aof }
    }

    // Commands that are answered at once.

    /// `REPLICAOF NO ONE`. If a sentinel sent the command, the server may have to follow its old primary again after a crash. If an
    /// operator sent it, the server leaves its group. In a commit quorum the server only becomes a candidate.
    ///
    /// # Errors
    /// If the server would be a primary without data, or cannot campaign in its commit quorum.
    pub fn promote(&mut self, now: Now, by_sentinel: bool) -> Result<(), PromoteError> {
        let Self { cx, quorum, sentinels, .. } = self;
        if quorum.role_state.is_bound() {
            return quorum.role_state.campaign(now, None, cx).map_err(PromoteError::Quorum);
        }

        if cx.node.link().and_then(Link::receiving) == Some(OldData::Dropped) {
            return Err(PromoteError::Loading);
        }
        if cx.node.lineage().is_missing() {
            return Err(PromoteError::DataMissing);
        }

        match cx.node.primary().cloned() {
            Some(old_primary) if by_sentinel => sentinels.take_over_from(now.ms, cx, old_primary),
            Some(_) => sentinels.forget(),
            None => {}
        }
        cx.node.promote(now.ms);
        self.restart.provisional = None;
        Ok(())
    }

    /// The handle for the operator's commands that found a commit quorum, or found it again.
    pub fn founder(&mut self) -> Founder<'_> {
        Founder { quorum: &mut self.quorum, cx: &mut self.cx }
    }

    /// The replicas that offer to vote, but whose user lacks the permission. Replicas introduce themselves only when they connect.
    pub fn replicas_without_right(&self) -> impl Iterator<Item = ReplicaId> {
        self.quorum.replicas_without_right()
    }

    /// `REPLICAOF host port FORCE`: the server leaves its commit quorum, and takes whatever data that primary has.
    pub fn leave(&mut self, now: Now, (host, port): HostPort) {
        let was_bound = self.quorum.role_state.is_bound();
        self.restart.provisional = None;
        self.quorum.role_state.leave_by_force(now, &mut self.cx);
        self.cx.node.follow(now.ms, host, port);
        if was_bound {
            self.cx.node.data_differs(now.ms);
        }
    }

    /// Whether `quorum-voters` may be set to this.
    ///
    /// # Errors
    /// If this server may not change the value, because the group's record decides it.
    pub fn may_set_voters(&self, voters: u8) -> Result<(), CommandError> {
        self.quorum.role_state.may_set_size(voters)
    }

    /// `CONFIG SET quorum-voters`.
    pub fn set_voters(&mut self, now: Now, voters: u8) {
        self.quorum.role_state.set_size(now, voters, &mut self.cx);
    }

    /// `REPLCONF quorum`. Returns this server's state.
    ///
    /// # Errors
    /// If the client's state is malformed.
    pub fn introduce(&mut self, now: Now, client: ReplicaId, from: Introduction) -> Result<String, PeerError> {
        let answer = self.quorum.introduce(now, client, from, &mut self.cx);
        self.check_after_event();
        answer
    }

    /// `REPLCONF read-offset`: the position that a replica's data must reach for a local read, or `None` if this server cannot tell now.
    /// The reply is an [`Access::Offset`](crate::Access::Offset).
    pub fn read_offset(&mut self, now: Now) -> Option<ReadOffset> {
        let status = self.status(now.ms);
        if !status.takes_sessions() || !status.records {
            return None;
        }

        let (offset, is_committed) = match self.quorum.role_state.commit_point() {
            CommitPoint::NOTHING => return None,
            CommitPoint::ALL => (self.offset(), false),
            CommitPoint { offset, .. } => (offset, true),
        };

        self.cx.node.flush_next_batch();
        Some(ReadOffset { history: self.history().id, offset, is_committed })
    }

    /// What a majority has, if this server leads a commit quorum and its first record is committed.
    pub fn commit_offset(&self) -> Option<u64> {
        match self.quorum.role_state.commit_point() {
            CommitPoint::NOTHING | CommitPoint::ALL => None,
            CommitPoint { offset, .. } => Some(offset),
        }
    }

    /// `QUORUM`.
    pub fn answer_peer(&mut self, now: Now, request: PeerRequest) -> PeerAnswer {
        let answer = self.quorum.answer(now, request, &mut self.cx);
        self.check_after_event();
        answer
    }

    /// `FAILOVER`, or without a request `FAILOVER ABORT`.
    ///
    /// # Errors
    /// If no replica can take over, or there is nothing to abort.
    pub fn failover(&mut self, now: Now, request: Option<FailoverRequest>) -> Result<(), FailoverError> {
        match request {
            // The sentinel may have chosen another replica.
            Some(_) if self.cx.engine.is_paused_by_sentinel => Err(FailoverError::InProgress),
            Some(request) => self.cx.node.request_failover(now.ms, request),
            None => self.cx.node.request_abort(now.ms),
        }
    }

    /// The word `FAILOVER` of a `PSYNC`: the primary with this replication ID hands its role to this server.
    ///
    /// # Errors
    /// If this server is not its replica.
    pub fn take_over(&mut self, now: Now, id: &[u8]) -> Result<(), SyncError> {
        let old_primary = self.cx.node.primary().cloned();
        self.cx.node.take_role_over(now.ms, id).map_err(SyncError::Refused)?;
        self.restart.provisional = None;
        self.sentinels.take_over_from(now.ms, &mut self.cx, old_primary.expect("only a replica takes over"));
        Ok(())
    }

    /// `PSYNC`.
    ///
    /// # Errors
    /// If the client cannot be served now. It stays an ordinary client.
    pub fn psync(&mut self, now: Now, request: SyncRequest) -> Result<PsyncAnswer, SyncError> {
        self.note_committed();
        let SyncRequest { client, seen_ip, id, offset, newest_feature } = request;
        if self.quorum.has_left_since_handshake(client) {
            return Err(SyncError::LeftGroup);
        }
        // Until the removal is committed, a candidate may need this server's vote, and so its data.
        if self.is_removed() && !self.quorum.may_fetch(client) {
            return Err(SyncError::Removed);
        }

        let cx = &mut self.cx;
        let own_id = cx.node.history().id;
        let has = u64::try_from(offset.saturating_sub(1));
        let continues = has.is_ok_and(|has| self.quorum.role_state.local.continues(id, has, cx));
        let id = if continues { own_id.as_str().as_bytes() } else { id };

        self.quorum.mark_standbys(cx);
        if let Some(feature) = newest_feature {
            let may_defer = self.restart.may_defer_sync(now.ms, cx, offset);
            cx.node.check_format(now.ms, client, feature, id, offset, may_defer).map_err(SyncError::Refused)?;
        }

        cx.node.contact_mut(client, seen_ip).may_fetch = self.quorum.may_fetch(client);
        self.restart.protect_replica(now.ms, cx, client, id, offset)?;

        let answer = cx.node.psync(now.ms, client, seen_ip, id, offset).map_err(SyncError::Refused)?;
        if matches!(answer, PsyncAnswer::Continue(_)) {
            self.restart.review_fence(now.ms, cx);
        }
        self.remember_replica(now, client);
        Ok(answer)
    }

    /// `SYNC`.
    ///
    /// # Errors
    /// If the client cannot be served now. It stays an ordinary client.
    pub fn sync(&mut self, now: Now, client: ReplicaId, seen_ip: &str) -> Result<(), SyncError> {
        self.note_committed();
        if self.is_removed() {
            return Err(SyncError::Removed);
        }
        self.cx.node.sync(now.ms, client, seen_ip).map_err(SyncError::Refused)?;
        self.remember_replica(now, client);
        Ok(())
    }

    /// Whether the operator has removed this server from its commit quorum, so that it serves no data.
    #[inline]
    pub fn is_removed(&self) -> bool {
        self.quorum.role_state.withholds_data()
    }

    /// What a client says about itself with `REPLCONF`.
    pub fn contact_mut(&mut self, client: ReplicaId, seen_ip: &str) -> &mut Contact {
        self.cx.node.contact_mut(client, seen_ip)
    }

    // The steps of a full sync. They hand data over, so they are direct calls and not events. Each fails if the sync is no longer wanted.

    /// A full sync to a waiting replica begins, with the data as it is now.
    pub fn begin_transfer(&mut self, now: Now, replica: ReplicaId) -> Option<Transfer> {
        self.note_committed();
        self.cx.node.begin_transfer(now.ms, replica)
    }

    /// The driver begins to receive the primary's data.
    pub fn begin_reception(&mut self, now: Now, attempt: u64, is_empty: bool) -> Option<Reception> {
        let sync = self.cx.node.receive_data(now.ms, attempt, is_empty)?;
        let wants_copies = self.cx.settings.quorum.may_keep_copy;
        let keeps = self.start_file.and_then(|file| file.keep(now.ms, &sync, wants_copies));
        let is_copy_dispensable = kept::is_dispensable(&sync, self.quorum.role_state.is_bound());
        Some(Reception { sync, keeps, is_copy_dispensable })
    }

    /// The primary's data is complete in a file, and the driver is about to drop the old data.
    pub fn data_is_whole(&mut self, attempt: u64) -> bool {
        self.cx.node.data_is_whole(attempt)
    }

    /// The primary's data is in memory, and the driver is about to install it. `quorum_record` is the commit quorum's record in that data.
    pub fn data_is_built(&mut self, now: Now, attempt: u64, quorum_record: Option<&str>) -> bool {
        let is_wanted = self.cx.node.data_is_built(now.ms, attempt);
        if is_wanted {
            self.restart.data_replaced();
            self.quorum.data_replaced(now, quorum_record, &mut self.cx);
        }
        is_wanted
    }

    /// Offers the file of a full sync, with the record in it, as the base of the append-only file. Call it after
    /// [`Member::data_is_built`], before any command runs.
    ///
    /// # Errors
    /// As [`aof::Aof::adopt`].
    pub fn adopt_base(
        &mut self,
        now: Now,
        file: aof::ReceivedFile,
        quorum_record: Option<&str>,
    ) -> Result<(), aof::Unsuitable> {
        // A restart would believe a record that this server has ignored.
        if quorum_record != self.quorum_record_text().as_deref() {
            return Err(aof::Unsuitable::Record);
        }

        let context = aof_context(now, &self.cx, false);
        self.committer.aof.adopt(file, &mut self.cx.node, &context)
    }

    /// [`Action::Reload`] has ended. Returns whether the driver is to install the data.
    pub fn reloaded(&mut self, now: Now, files: Result<Box<Loaded>, ReloadError>) -> bool {
        let opened = self.quorum.reloaded(now, files, &mut self.cx);
        let is_wanted = self.committer.reloaded(now, &mut self.cx, opened);

        self.cx.node.end_reload(now.ms);
        self.check_after_event();
        is_wanted
    }

    fn start(&mut self, now: Now, Start { follows, mut hint, mut recalled, sentinels_file, quorum }: Start) {
        let has_voter_file = self.quorum.start(now, quorum);
        if has_voter_file {
            // In a commit quorum the voters know who leads, so no sentinel is asked.
            hint = None;
            recalled = Recalled::Nothing;
        }

        let is_unreadable = matches!(recalled, Recalled::Unreadable);
        let known = if let Recalled::Known(known) = recalled { known } else { KnownSentinels::default() };
        self.sentinels.recall(known, follows.is_some());

        match follows {
            Some((host, port)) => self.cx.node.follow(now.ms, host, port),
            None => {
                let discovery = Discovery::begin(&mut self.cx, hint, self.sentinels.known(), sentinels_file);
                self.restart.begin(discovery, is_unreadable);
            }
        }
    }

    #[inline]
    fn discover(&mut self, now: Now, step: impl FnOnce(&mut Discovery, &mut Context) -> Option<Verdict>) {
        if let Some(loaded) = self.restart.discover(now.ms, &mut self.cx, step) {
            self.install(now, *loaded);
        }
    }

    /// Installs the data once the role is known and the files are read. This server, or its replicas, can resume from the files' position.
    fn install(&mut self, now: Now, files: Loaded) {
        let started_as_primary = self.restart.started_as_primary(&self.cx);
        self.quorum.loaded(now, &files, &mut self.cx);
        let Loaded { position, aof, has_snapshot_keys, is_own_save, is_replayed, .. } = files;

        self.restart.note_files(&self.cx, is_replayed, position.is_some());
        if let Some((id, offset)) = position {
            let backlog = aof.as_ref().map_or(&[][..], |opened| &opened.backlog);
            self.cx.node.restore_with_backlog(
                id,
                offset,
                backlog,
                aof.as_ref().and_then(|opened| opened.first_boundary()),
            );
        }
        if has_snapshot_keys && started_as_primary {
            let offset = position.map(|(_, offset)| offset);
            self.start_file = Some(StartFile { offset, loaded_ms: now.ms, is_own_save });
        }

        if let Some(opened) = aof {
            self.committer.resume(now, &mut self.cx, opened);
        }
        self.cx.push(Action::InstallData);
    }

    fn serve(&mut self, now: Now, is_empty: bool) {
        let Self { cx, sentinels, .. } = self;
        self.committer.aof.configure(cx.settings.aof);
        if let Some((host, port)) = cx.node.primary().cloned() {
            cx.notice("Ready to accept connections in read-only mode.");
            cx.notice(format!("Connecting to MASTER {host}:{port}"));
        }

        let stopped_at = sentinels.begin_to_serve(now.ms, cx);
        if self.restart.is_removed() {
            sentinels.forget();
        }
        cx.node.begin_to_serve(now.ms);
        self.start_file.take_if(|file| stopped_at.is_some() && file.offset == stopped_at);

        let last = LastRun {
            was_watched_primary: sentinels.known().was_watched_primary(),
            replicas: sentinels.known().replicas_at_once(),
            is_whole: files::is_whole(stopped_at, cx.node.offset()),
        };
        self.restart.serve(now.ms, cx, is_empty, last);

        if self.quorum.role_state.is_bound() {
            self.restart.join_quorum();
        } else if cx.node.is_clustered() {
            self.restart.disable_guards();
        }

        self.quorum.serve(now, is_empty);
        sentinels.store_changes(cx);
        cx.push(Action::Ready);
    }

    fn tick(&mut self, now: Now, has_sentinel_subscriber: bool) {
        self.ask_replicas(now);
        let Self { cx, quorum, restart, sentinels, .. } = self;
        quorum.tick(now, &self.committer.aof, cx);
        if quorum.role_state.has_caught_up() {
            self.committer.aof.remove_old_cuts();
        }
        if quorum.role_state.is_bound() {
            restart.join_quorum();
        }

        cx.node.set_base_bytes(self.committer.aof.stats().base_bytes);
        cx.node.watch(has_sentinel_subscriber || sentinels.are_expected(now.ms));
        restart.advance_check(now.ms, cx);
        cx.node.handle(now.ms, repl::Event::Tick);
        restart.review_fence(now.ms, cx);
        self.tick_provisional(now);
    }

    fn tick_provisional(&mut self, now: Now) {
        // A server with `quorum-voters` would found a second commit quorum if it made itself a primary.
        if self.quorum.role_state.size() > 0 {
            self.restart.provisional = None;
        }
        if self.is_starting() || self.stop.deadline_ms().is_some() {
            return;
        }

        if let Some(provisional) = &mut self.restart.provisional {
            provisional.tick(now.ms, &mut self.cx, self.sentinels.known());
        }
        self.restart.review_role(now.ms, &mut self.cx);
    }

    fn end_tick(&mut self, now: Now) {
        self.advance_stop(now);
        // A background write of the sentinels' file could overwrite the note of a clean stop.
        if !self.stop.is_closing() {
            self.sentinels.store_changes(&mut self.cx);
        }
    }

    fn advance_stop(&mut self, now: Now) {
        self.quorum.tick_departure(now, self.stop.is_leaving(), &mut self.cx);
        let files = stop::Files::of(&self.committer, self.loading(), &self.quorum);
        self.stop.tick(now.ms, &mut self.cx, files);
    }

    /// Tells the node how much of the stream is committed, which limits what archivers and members are sent.
    #[inline]
    fn note_committed(&mut self) {
        self.cx.node.set_committed(self.quorum.role_state.committed());
        self.cx.node.set_settled(self.quorum.role_state.is_settled());
    }

    fn ask_replicas(&mut self, now: Now) {
        if self.asks_replicas && !self.cx.engine.is_paused && self.status(now.ms).hold().is_none() {
            self.asks_replicas = false;
            self.cx.node.ask_replicas();
        }
    }

    fn remember_replica(&mut self, now: Now, client: ReplicaId) {
        let contact = self.cx.node.replicas().contact(client).filter(|contact| contact.is_listening());
        if let Some(contact) = contact
            && !self.cx.node.is_replica()
        {
            self.sentinels.add_replica(now.ms, &self.cx, (contact.ip().to_owned(), contact.port));
        }
    }

    fn handle_stop(&mut self, now: Now, event: StopEvent) {
        let files = stop::Files::of(&self.committer, self.loading(), &self.quorum);
        let Some(exit) = self.stop.handle(now.ms, &mut self.cx, files, event) else {
            return if self.stop.is_leaving() {
                self.advance_stop(now)
            };
        };

        if exit.is_clean {
            let offset = self.cx.node.lineage().position().map_or(0, |(_, offset)| offset);
            self.sentinels.note_clean_stop(&mut self.cx, offset);
        }
        self.quorum.stop(exit.is_clean, &mut self.cx);
        self.cx.push(Action::Stop(exit.action));
    }
}
