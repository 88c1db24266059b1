//! The state machine of a running server's append-only file: when to append and sync, and which replies may leave.
//!
//! ```text
//!   Off ── appendonly yes ──► Starting ── new base installed ──► On ◄──► On, disk full: the log keeps the bytes
//!                                ▲                                │
//!                                └────────────────────────────────┘ a full sync, a failed sync, an I/O error, files removed
//!
//!   each round:   observe ─► the driver holds replies ─► job_done ─► advance ─► actions ─► replicas and replies
//! ```
//! Under `always` the changes that arrive during one sync share the next write and the next sync (group commit). A failed sync is never
//! retried, because the kernel may have dropped the pages: only a new base ends the failure.
//!
//! [`Aof`] passes each event to its parts: `appender.rs` has the open file, `syncer.rs` the policy, `rewrites.rs` the stages of a
//! rewrite, and `upkeep.rs` the old files and the scrubs.

pub(crate) mod api;
mod appender;
mod automatic_rewrites;
pub(crate) mod group_commit;
mod leftovers;
mod progress;
mod retention;
mod rewrites;
mod running;
mod scrub_schedule;
mod state;
mod syncer;
mod upkeep;

use crate::files::directory::{NextIncrement, ReceivedFile};
use crate::files::increment::OpenIncrement;
use crate::format::error::AofError;
use crate::format::stream_index::StreamIndex;
use crate::jobs::{Done, Job, Lane, Outcome, Work};
use crate::recovery::start::Opened;
use api::{Action, Actions, CommitSeq, Context, Fsync, Settings, Stats, Unsuitable, Verdict};
use appender::{Appender, position};
use leftovers::Leftovers;
use persist::SinkError;
use progress::Progress;
use repl::mutants::{Mutant, breaks};
use repl::{AofReader, Level, Node};
use rewrites::Rewrites;
use running::{HANG_MS, Jobs};
use state::{Failure, State};
use syncer::{Promise, Syncer, feed_limit};
use upkeep::Upkeep;

/// A replica's stream continues while its disk is full. Beyond this many unwritten bytes it waits for a new base instead.
const UNWRITTEN_BYTES_MAX: u64 = 64 << 20;

/// The append-only file of a running server.
#[derive(Debug, Default)]
pub struct Aof {
    settings: Settings,
    state: State,
    failure: Failure,
    progress: Progress,
    appender: Appender,
    syncer: Syncer,
    rewrites: Rewrites,
    upkeep: Upkeep,
    jobs: Jobs,
    actions: Actions,
    /// A load is using the directory, so no job may start.
    is_lent: bool,
    /// [`Node::gaps`] at the last call.
    gaps: u64,
}

impl Aof {
    /// Continues the files that the server loaded at startup. `node` has restored their position already.
    pub fn resume(opened: Opened, settings: Settings, node: &mut Node, context: &Context) -> Self {
        let mut aof = Self { settings, ..Self::default() };
        aof.take_files(opened, node, context);
        aof
    }

    /// Continues files that were just loaded. `node` has restored their position already.
    pub fn take_files(&mut self, opened: Opened, node: &mut Node, context: &Context) {
        let Opened { mut increment, stream_index, closed_bytes, base_bytes, base_offset, is_disjointed, .. } = opened;
        node.set_aof_reader(Some(AofReader::default()));
        increment.select_first(context.stream_db);

        self.state = State::On;
        self.is_lent = false;
        self.appender.resume(increment, stream_index, closed_bytes, base_bytes, base_offset);
        self.rewrites.automatic.note_load(context.now_ms, base_bytes);
        self.upkeep.request_cleanup();
        self.upkeep.leftovers = Leftovers::new(!opened.doubt.is_none(), opened.has_old_cuts);

        // The load has synced the files.
        self.gaps = node.gaps();
        self.progress.resume_at(node.offset());

        if is_disjointed {
            self.actions.log(Level::Warning, "The append only files do not join at the offsets in their manifest: no partial resync continues from them");
            self.request_rewrite();
        }
        self.upkeep.note_membership(node.is_elective(), self.state);
        self.register(node, context);
    }

    /// Whether a [rollback](crate::Rollback) can reach this offset: the files are sound, and their base has nothing later.
    pub fn can_roll_back_to(&self, offset: u64, node: &Node) -> bool {
        let is_sound = self.is_healthy() && self.settings.enabled && self.gaps == node.gaps() && !self.hangs();
        is_sound && self.appender.base_offset() <= offset
    }

    /// Leaves the directory to a load, until [`Aof::take_files`] or [`Aof::abandon_files`].
    pub fn lend_files(&mut self) {
        assert!(self.jobs.is_empty(), "a load has the directory to itself");
        self.progress.refuse_waiting_replies();
        self.start_over();
        self.rewrites.outdate_files();
        self.is_lent = true;
    }

    /// The data of that load is not used, so the files wait for a new base. `error` is what the load has failed with.
    pub fn abandon_files(&mut self, error: Option<AofError>) {
        self.is_lent = false;
        self.upkeep.leftovers.assume_doubt();
        if let Some(error) = error.filter(AofError::loses_data) {
            self.fail(error);
        }
    }

    /// Takes new settings. They apply from the next [`Aof::observe`].
    pub fn configure(&mut self, settings: Settings) {
        self.upkeep.note_settings(&self.settings, &settings, &self.appender);
        if self.settings.enabled && !settings.enabled {
            self.rewrites.cancel_request(&mut self.actions);
        }
        self.settings = settings;
    }

    /// Whether there is nothing to do until the settings change or somebody requests a rewrite.
    #[inline]
    pub fn is_idle(&self) -> bool {
        self.state == State::Off
            && !self.settings.enabled
            && !self.upkeep.needs_cleanup()
            && self.jobs.is_empty()
            && !self.is_rewriting()
    }

    /// Takes note of the changes since the last call: those in the log, and the `local` ones, which it drains. Returns their sequence number.
    pub fn observe(&mut self, node: &mut Node, local: &mut Vec<(u64, Vec<u8>)>, context: &Context) -> CommitSeq {
        if self.state == State::Off && self.settings.enabled {
            node.set_aof_reader(Some(AofReader::default()));
            self.gaps = node.gaps();
            self.enter(State::Starting { was_off: true });
        }

        if node.offset() != self.progress.seen().offset || node.gaps() != self.gaps || !local.is_empty() {
            self.note_change(node.offset(), local, context);
        }

        self.release_replies(context);
        self.progress.seen().seq
    }

    /// Appends what is due and starts the next job. Call it after [`Aof::observe`], before replicas are fed and replies are sent.
    pub fn advance(&mut self, node: &mut Node, context: &Context) {
        assert_eq!(self.progress.seen().offset, node.offset(), "every change is observed first");
        self.give_up_files_at_gap(node);
        // Behind a job that hangs, the log would keep the stream for a received file without any limit.
        if self.rewrites.has_received_file() && self.is_busy() && self.unwritten_bytes() > UNWRITTEN_BYTES_MAX {
            self.start_over();
        }
        self.watch_jobs(context);
        if !self.follows_log() {
            self.progress.skip_to_end();
        }

        let gathers = context.expects_writers && !self.syncer.is_flushing();
        let waits_for_group = (self.jobs.is_busy(Lane::Commit) || gathers) && self.syncs_first(context);
        if !waits_for_group && !self.rewrites.is_preparing() {
            self.append(node, context, false);
        }

        if self.state != State::Off
            && !self.settings.enabled
            && (!self.is_healthy() || self.progress.synced() == self.progress.seen())
        {
            self.failure.end();
            self.enter(State::Off);
        }

        self.start_jobs(node, context);
        self.release_replies(context);

        self.upkeep.note_membership(node.is_elective(), self.state);
        self.register(node, context);

        self.progress.check_invariants();
        assert!(
            self.state != State::On || self.appender.increment().is_some(),
            "a complete append-only file has an open incremental file"
        );
    }

    /// Starts over if the data has changed in a way that the log does not show.
    fn give_up_files_at_gap(&mut self, node: &Node) {
        let has_gap = std::mem::replace(&mut self.gaps, node.gaps()) != node.gaps();
        if self.state != State::Off && (has_gap || node.lineage().is_missing() && self.follows_log()) {
            self.progress.refuse_waiting_replies();
            self.failure.forget_offset();
            self.start_over();
        }
    }

    /// Takes the file of a full sync as the next base. Call it when the data has been replaced, before any command runs.
    /// Local changes of the old data must not reach [`Aof::observe`] afterwards.
    ///
    /// # Errors
    /// Why a rewrite follows instead. The file then stays the caller's.
    pub fn adopt(&mut self, received: ReceivedFile, node: &mut Node, context: &Context) -> Result<(), Unsuitable> {
        if !self.settings.enabled {
            return Err(Unsuitable::Off);
        }
        if received.is_rdb != self.settings.rdb_base {
            return Err(Unsuitable::Format);
        }
        let own = position(node).zip(context.stream_db);
        if (own.is_none() || received.position != own) && !breaks(Mutant::AofAdoptsAnyPosition) {
            return Err(Unsuitable::Position);
        }

        self.observe(node, &mut Vec::new(), context);
        self.give_up_files_at_gap(node);
        assert!(self.appender.increment().is_none() && !self.rewrites.is_running(), "a full sync leaves a gap");

        self.progress.skip_to_end();
        self.rewrites.begin_with_file(received, context.now_ms);
        self.register(node, context);
        Ok(())
    }

    /// `BGREWRITEAOF`: a rewrite starts as soon as the running job ends.
    pub fn request_rewrite(&mut self) {
        self.rewrites.request(self.settings.rdb_base);
    }

    /// Whether a rewrite is running or requested.
    #[inline]
    pub fn is_rewriting(&self) -> bool {
        self.rewrites.is_under_way()
    }

    /// Whether `appendonly` is on and the files still need a new base.
    pub fn lacks_base(&self) -> bool {
        self.settings.enabled && self.state != State::On
    }

    /// When the running rewrite began, milliseconds on the steady clock.
    pub fn rewriting_since_ms(&self) -> Option<i64> {
        self.rewrites.running_since_ms()
    }

    /// Takes the result of [`Action::WriteBase`].
    pub fn base_written(&mut self, rewrite: u64, result: Result<(), SinkError>, context: &Context) {
        if self.rewrites.is_writing(rewrite) {
            match result {
                Ok(()) => self.rewrites.written(),
                Err(error) => self.rewrite_failed(&AofError::Base(error), context),
            }
        }
    }

    /// Takes the outcome of [`Action::Run`]. Call [`Aof::advance`] afterwards.
    pub fn job_done(&mut self, outcome: Outcome, context: &Context) {
        let running = self.jobs.end(outcome.lane);
        if !outcome.removed.is_empty() {
            self.actions.push(Action::Close(outcome.removed));
        }
        if running.hangs && !self.jobs.hangs() {
            self.actions.log(Level::Notice, format!("The disk answers again, after {} ms", running.waited_ms));
        }

        match outcome.result {
            // A scrub of files that were given up still has to end.
            Ok(Done::Planned(scrub)) => return self.actions.push(Action::Scrub(scrub)),
            _ if running.is_stale => return,
            Ok(Done::Nothing) => return,
            Ok(Done::Synced) => self.syncer.count_sync(),
            Ok(Done::Prepared { base, increment }) => {
                self.appender.switch_to(increment.map(|increment| *increment), self.rewrites.prepared());
                self.actions.push(Action::WriteBase { rewrite: self.rewrites.number(), file: base });
            }
            Ok(Done::Adopted { increment }) => {
                self.appender.begin_with(increment.map(|increment| *increment), self.rewrites.adopted());
                self.actions.log(Level::Notice, "The file of the full sync becomes the base of the append only file");
            }
            Ok(Done::Installed { base_bytes, base_offset, cleanup }) => {
                self.appender.note_base(base_bytes, base_offset);
                self.installed(base_bytes, cleanup, context);
            }
            Err(error) if self.needs_new_base(&error) => {
                self.fail(error);
                return self.start_over();
            }
            Err(error) if self.rewrites.is_adopting() => return self.adoption_failed(&error),
            Err(error) if self.rewrites.awaits_job() => return self.rewrite_failed(&error, context),
            Err(error) => {
                return self.actions.log(Level::Warning, format!("Can't tidy the append only directory: {error}"));
            }
        }

        if outcome.lane == Lane::Commit {
            self.progress.note_sync(running.covers, running.uncovered_since_ms);
        }
        self.release_replies(context);
    }

    fn watch_jobs(&mut self, context: &Context) {
        let has_begun_to_hang =
            self.jobs.watch(context.now_ms, self.upkeep.is_in_quorum() && !breaks(Mutant::QuorumHungDiskCounts));
        if has_begun_to_hang {
            let text =
                format!("The disk has not answered for {HANG_MS} ms, so this server counts for no write until it does");
            self.actions.log(Level::Warning, text);
        }
    }

    /// Takes the result of [`Action::Scrub`], and returns whether the present files are damaged. A rewrite then replaces them.
    pub fn scrub_ended(&mut self, result: Result<(), AofError>, context: &Context) -> bool {
        let is_current = self.upkeep.scrubs.end(context.now_ms, self.rewrites.number()) && self.state == State::On;
        let Err(error) = result else { return false };
        if !is_current {
            return false;
        }

        let text = format!("The append only file is damaged, and is rewritten from memory. Check the disk: {error}");
        self.actions.log(Level::Warning, text);
        self.request_rewrite();
        true
    }

    /// A reader has met damage, so the next scrub does not wait for its time.
    pub fn scrub_soon(&mut self) {
        self.upkeep.scrubs.hurry();
    }

    /// The files lack nothing that the server has acknowledged, so a stored [`FileDoubt`](crate::FileDoubt) is removed.
    #[inline]
    pub fn end_doubt(&mut self) {
        self.upkeep.leftovers.outdate_doubt();
    }

    /// The server has all that its commit quorum has committed, so only the newest few cut files stay.
    pub fn remove_old_cuts(&mut self) {
        self.upkeep.leftovers.outdate_old_cuts();
    }

    /// Whether a job's error makes the current files unusable. A failed sync does, because the kernel may have dropped the pages.
    fn needs_new_base(&self, error: &AofError) -> bool {
        if breaks(Mutant::AofRetriesSync) {
            return false;
        }
        error.loses_data() && self.state == State::On
    }

    /// The next thing for the driver to do.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.0.pop_front()
    }

    /// Whether there is anything to poll.
    #[inline]
    pub fn has_actions(&self) -> bool {
        !self.actions.0.is_empty()
    }

    /// Whether the driver has yet to poll [`Action::Snapshot`]. The data and its position must not change until then.
    #[inline]
    pub fn awaits_snapshot(&self) -> bool {
        self.actions.0.iter().any(|action| matches!(action, Action::Snapshot { .. }))
    }

    /// What to do with a reply that depends on the changes up to `seq`.
    #[inline]
    pub fn verdict(&self, seq: CommitSeq) -> Verdict {
        self.progress.verdict(seq)
    }

    /// Replies up to this sequence number no longer wait for the file.
    pub fn decided(&self) -> CommitSeq {
        self.progress.decided()
    }

    /// Asks for everything to be verified, written and synced now, whatever the policy.
    pub fn flush(&mut self) {
        self.syncer.flush();
        self.appender.retry_now();
        self.upkeep.verify_now();
    }

    /// Whether there is an append-only file, complete or not.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.state != State::Off
    }

    /// Whether a job is running.
    pub fn is_busy(&self) -> bool {
        !self.jobs.is_empty()
    }

    /// Whether a job is running in this lane.
    pub fn is_busy_in(&self, lane: Lane) -> bool {
        self.jobs.is_busy(lane)
    }

    /// Whether the files are complete and take writes.
    pub fn is_healthy(&self) -> bool {
        self.state == State::On && self.failure().is_none()
    }

    /// Whether the disk of a member of a commit quorum has stopped answering.
    #[inline]
    pub fn hangs(&self) -> bool {
        self.jobs.hangs()
    }

    /// How long the server has waited for the running sync, in milliseconds. It is 0 if none is running.
    pub fn running_sync_ms(&self) -> i64 {
        self.jobs.running_sync_ms()
    }

    /// The offset that a restart would find, if nothing but a lack of space keeps the files from growing.
    pub fn offset_on_full_disk(&self, node: &Node) -> Option<u64> {
        if self.gaps == node.gaps() { self.failure.full_at() } else { None }
    }

    /// Why writes must be refused.
    pub fn failure(&self) -> Option<&AofError> {
        self.failure.error()
    }

    /// The replication offset up to which the data survives a power loss.
    pub fn synced_offset(&self) -> Option<u64> {
        (self.state == State::On).then_some(self.progress.synced().offset)
    }

    /// [`Aof::synced_offset`] between rounds: after a full sync that [`Aof::advance`] has not seen yet, it would count another history.
    pub fn synced_offset_in(&self, node: &Node) -> Option<u64> {
        if self.gaps == node.gaps() { self.synced_offset() } else { None }
    }

    /// The replication offset up to which the data survives the end of the process.
    pub fn written_offset_in(&self, node: &Node) -> Option<u64> {
        self.synced_offset_in(node).map(|_| self.progress.written().offset)
    }

    /// The bytes of the log that wait to be written.
    pub fn unwritten_bytes(&self) -> u64 {
        self.progress.seen().offset.saturating_sub(self.progress.written().offset)
    }

    /// The memory of the buffer that each append passes through. It keeps the size that the longest append has needed.
    #[inline]
    pub fn buffer_bytes(&self) -> usize {
        self.appender.increment().map_or(0, OpenIncrement::buffer_bytes)
    }

    /// The size of the base and the incremental files, bytes.
    pub fn size(&self) -> u64 {
        self.appender.size()
    }

    /// Figures for `INFO`.
    #[inline]
    pub fn stats(&self) -> Stats {
        let (rewrites, failed_rewrites, last_rewrite_ms) = self.rewrites.counts();
        let (fsyncs, delayed_fsyncs) = self.syncer.counts();
        let base_bytes = self.appender.base_bytes();
        Stats { base_bytes, rewrites, failed_rewrites, last_rewrite_ms, fsyncs, delayed_fsyncs }
    }

    /// `CONFIG RESETSTAT`.
    pub fn reset_stats(&mut self) {
        self.rewrites.reset_count();
        self.syncer.reset_counts();
    }

    /// The part of the stream that the files hold.
    pub fn stream_index(&mut self) -> &mut StreamIndex {
        self.appender.stream_index_mut()
    }

    /// The bytes of the stream that old files hold for replicas.
    pub fn retained_bytes(&self) -> u64 {
        if self.upkeep.retains(&self.settings) { self.appender.old_stream_bytes() } else { 0 }
    }

    /// The disk has this much more free space than a rewrite needs. Report it regularly while [`Aof::retained_bytes`] is above 0.
    pub fn note_disk_room(&mut self, spare_bytes: u64) {
        if self.upkeep.measure_disk(spare_bytes, self.retained_bytes()) {
            let text = "The disk is short of room, so the old append-only files that repl-backlog-disk keeps for replicas are deleted";
            self.actions.log(Level::Warning, text);
        }
    }

    fn start_jobs(&mut self, node: &Node, context: &Context) {
        let work = if self.jobs.is_empty() && !self.is_lent { self.next_directory_job(node, context) } else { None };
        if let Some(work) = work {
            // While the files are complete, these two replace a manifest by one that leads to the same data.
            let can_run_beside = matches!(work, Work::Install(_) | Work::Tidy(_)) && self.syncs_first(context);
            self.start(work, if can_run_beside { Lane::Background } else { Lane::Commit }, context);
        }

        if self.jobs.is_busy(Lane::Commit) {
            return;
        }
        if self.take_due_sync(context) {
            let sync = self.appender.open_increment().sync_handle();
            self.start(Work::Sync(sync), Lane::Commit, context);
        }
    }

    fn start(&mut self, work: Work, lane: Lane, context: &Context) {
        self.jobs.start(lane, context.now_ms, self.progress.written(), matches!(work, Work::Sync(_)));
        self.actions.push(Action::Run(Job { work, lane }));
    }

    fn next_directory_job(&mut self, node: &Node, context: &Context) -> Option<Work> {
        if let Some(received) = self.rewrites.take_abandoned_file() {
            return Some(Work::Discard(received));
        }
        if let Some(work) = self.next_rewrite_job(node, context) {
            return Some(work);
        }
        self.upkeep.next_job(self.state, &mut self.appender, &self.rewrites, &self.settings, context.now_ms)
    }

    /// Whether a sync is due. If so, the caller starts it.
    fn take_due_sync(&mut self, context: &Context) -> bool {
        if self.state != State::On {
            return false;
        }

        self.syncer.take_due_sync(&self.progress, self.policy(context), !self.settings.enabled, context.now_ms)
    }

    /// Writes all changes to the open file. With `is_last` the open file ends with a mark of the current position in any case.
    fn append(&mut self, node: &Node, context: &Context, is_last: bool) {
        if self.progress.is_all_written() && self.appender.lacks_mark(node, is_last) {
            self.note_change(self.progress.seen().offset, &mut Vec::new(), context);
        }

        let unix_s = self.settings.timestamps.then_some(context.unix_s);
        let Some(result) = self.appender.append(&self.progress, node, unix_s, context.now_ms) else { return };
        match result {
            Ok(()) => {
                self.progress.skip_to_end();
                if self.state == State::On {
                    self.end_failure();
                }
            }
            Err(error) if self.state != State::On => self.rewrite_failed(&error, context),
            Err(error) => {
                let can_retry = error.is_disk_full() && self.unwritten_bytes() <= UNWRITTEN_BYTES_MAX;
                self.appender.delay_retry(context.now_ms);
                self.fail(error);
                if !can_retry {
                    self.start_over();
                }
            }
        }
    }

    fn note_change(&mut self, offset: u64, local: &mut Vec<(u64, Vec<u8>)>, context: &Context) {
        self.progress.note_change(offset, local, context.now_ms);
        self.jobs.note_change(context.now_ms);
    }

    /// Whether a file waits for the bytes of the log.
    fn follows_log(&self) -> bool {
        self.appender.increment().is_some() || self.state != State::Off && self.rewrites.is_preparing()
    }

    fn policy(&self, context: &Context) -> Fsync {
        let is_suspended = self.settings.no_fsync_on_rewrite && (context.is_saving || self.rewrites.is_running());
        if is_suspended { Fsync::No } else { self.settings.fsync }
    }

    fn promise(&self, context: &Context) -> Promise {
        self.is_healthy().then(|| self.policy(context))
    }

    fn syncs_first(&self, context: &Context) -> bool {
        self.promise(context) == Some(Fsync::Always)
    }

    fn release_replies(&mut self, context: &Context) {
        let promise = self.promise(context);
        let is_switching = self.rewrites.is_preparing();
        self.syncer.release_replies(&mut self.progress, promise, is_switching, context.now_ms, &mut self.actions);
    }

    fn register(&self, node: &mut Node, context: &Context) {
        let offsets = self.appender.stream_index().offsets();
        let retained =
            offsets.filter(|offsets| self.upkeep.retains(&self.settings) && offsets.end >= node.log().first());
        let reader = AofReader {
            unwritten: self.follows_log().then_some(self.progress.written().offset),
            released: feed_limit(&self.progress, self.promise(context)),
            retained: retained.map(|offsets| offsets.start),
        };
        node.set_aof_reader((self.state != State::Off).then_some(reader));
    }

    fn next_rewrite_job(&mut self, node: &Node, context: &Context) -> Option<Work> {
        if self.rewrites.has_received_file() {
            let was_off = self.state == State::Starting { was_off: true };
            return Some(Work::Adopt { received: self.rewrites.begin_adoption(), was_off });
        }
        if self.rewrites.is_written() {
            self.rewrites.begin_installation();
            return Some(Work::Install(self.upkeep.kept_history(&mut self.appender, &self.settings)));
        }
        if self.rewrites.is_running() || !context.can_snapshot || !self.is_rewrite_due(context) {
            return None;
        }

        let unsynced_bytes = self.progress.written().offset.saturating_sub(self.progress.synced().offset);
        let syncs_first = self.rewrites.take_early_sync(if self.is_healthy() { unsynced_bytes } else { 0 });
        Some(if syncs_first {
            Work::Sync(self.appender.open_increment().sync_handle())
        } else {
            self.begin_rewrite(node, context)
        })
    }

    fn is_rewrite_due(&self, context: &Context) -> bool {
        // Closing the file cancels a running rewrite, so a request waits for that.
        if self.state != State::Off && !self.settings.enabled {
            return false;
        }

        let is_in_quorum = self.upkeep.is_in_quorum();
        self.rewrites.is_requested()
            || match self.state {
                State::Off => false,
                State::Starting { .. } => self.rewrites.may_retry(context.now_ms),
                State::On if self.failure().is_some() => false,
                State::On => {
                    self.rewrites.automatic.is_due(self.appender.growth(), is_in_quorum, &self.settings, context)
                }
            }
    }

    fn begin_rewrite(&mut self, node: &Node, context: &Context) -> Work {
        let requested_rdb = self.rewrites.take_request();
        if requested_rdb.is_none() && self.state == State::On {
            let percent = self.appender.growth().percent();
            self.actions.log(Level::Notice, format!("Starting automatic rewriting of AOF on {percent}% growth"));
        }

        self.append(node, context, true);
        if self.state == State::On && self.failure().is_some() {
            // The old open file cannot be completed, so the next file does not continue it.
            self.start_over();
        }

        self.rewrites.begin_with_snapshot(context.stream_db, context.now_ms);
        let position = position(node);
        let rdb = requested_rdb.unwrap_or(self.settings.rdb_base);
        self.actions.push(Action::Snapshot { position, rdb });
        self.actions.log(Level::Notice, "Background append only file rewriting started by thread rk-rewrite");

        let next = match self.state {
            State::Off => NextIncrement::None,
            State::Starting { was_off } => NextIncrement::AfterGap { was_off },
            State::On => NextIncrement::Continuing,
        };
        Work::Prepare { next, rdb, position }
    }

    fn installed(&mut self, base_bytes: u64, cleanup: Result<(), AofError>, context: &Context) {
        self.rewrites.succeed(base_bytes, context.now_ms, &mut self.actions);
        self.upkeep.request_cleanup();
        if let Err(error) = cleanup {
            self.actions.log(Level::Warning, format!("Can't remove the replaced append only files: {error}"));
        }
        if matches!(self.state, State::Starting { .. }) {
            self.state = State::On;
            self.end_failure();
        }
    }

    fn rewrite_failed(&mut self, error: &AofError, context: &Context) {
        self.rewrites.fail(error, self.state, context.now_ms, &mut self.actions);
        self.upkeep.request_cleanup();
        if matches!(self.state, State::Starting { .. }) {
            self.start_over();
        }
    }

    /// This is no failed rewrite, for which a voter would give up its durability: the disk may be fine.
    fn adoption_failed(&mut self, error: &AofError) {
        self.rewrites.end();
        self.actions.log(
            Level::Notice,
            format!("The file of the full sync can't be the base of the append only file: {error}"),
        );
        self.start_over();
    }

    fn fail(&mut self, error: AofError) {
        if self.failure().is_none() {
            self.actions.log(
                Level::Warning,
                format!("Error writing to the AOF file: {error}. Writes are refused until the file is complete again."),
            );
            self.progress.refuse_waiting_replies();
        }
        self.failure.note(error, self.progress.synced().offset);
    }

    fn end_failure(&mut self) {
        if self.failure.end() {
            self.actions.log(Level::Notice, "AOF write error looks solved, Redis can write again.");
        }
    }

    /// Gives up the current files. They stay on disk until a new base replaces them.
    fn start_over(&mut self) {
        self.enter(State::Starting { was_off: self.state == State::Starting { was_off: true } });
    }

    fn enter(&mut self, state: State) {
        self.rewrites.cancel(&mut self.actions);
        self.jobs.make_stale();
        self.state = state;
        self.appender.close();
        self.upkeep.request_cleanup();
        self.progress.skip_to_end();
    }
}
