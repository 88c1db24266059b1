//! Atomic slot migration: the jobs of a node, on both sides. The stream between two nodes is Valkey's `CLUSTER SYNCSLOTS`.
//!
//! ```text
//!   source                                              target
//!   ESTABLISH ───────────────────────────────────────►  empties the slots
//!   snapshot, SNAPSHOT-EOF, later writes ────────────►  takes a new epoch; its replicas catch up
//!   holds the slots' writers  ◄─────────────────────── REQUEST-PAUSE
//!   last writes, PAUSED ─────────────────────────────►  its replicas catch up
//!                             ◄─────────────────────── REQUEST-FAILOVER
//!   FAILOVER-GRANTED ────────────────────────────────►  saves the claim, and shows it to its replicas
//!   yields, tells its replicas ◄──── on the bus ─────── the claim
//!   saves that, deletes the keys ─── on the bus ─────►  takes writes
//! ```
//! From the pause until one claim has won for good, both shards have all keys and neither takes a write. So it does not matter which claim
//! wins. `nodes.conf` lists the moving slots, so that this also holds for a node that restarts.
//!
//! Between commit quorums the handover is a two-phase commit in their ownership records, and the bus decides nothing (`outcome_sender.rs`, `prepared.rs`).

mod export;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod import;
mod job;
mod outcome_sender;
mod prepared;
mod record;
mod refusal;
mod release;
mod requests;
mod tracking;

pub use crate::api::moves::{JobEvent, JobId, MoveAction, MoveEvent, MoveSettings};
pub use crate::formats::syncslots::{Message, MessageError, Ranges};

use crate::api::{Action, Reply};
use crate::context::Context;
use crate::context::epoch;
use crate::context::fence::Fence;
use crate::context::group::{self, Step};
use crate::formats::sets::{difference, intersection, union};
use crate::formats::syncslots::is;
use crate::formats::wire::{Header, NodeId};
use crate::mutants::{Mutant, breaks};
use crate::ownership::claims;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use base::slots::SlotSet;
use export::Export;
use import::Import;
use job::{Job, Permissions, primary_of};
use outcome_sender::OutcomeSender;
use prepared::{Prepared, SettleReply};
use record::{Operation, Outcome, Record};
pub use refusal::Refusal;
use tracking::Tracking;

const DEPOSED: &str =
    "This node no longer leads its shard. If it has granted the slots, its successor completes the move";

#[derive(Debug)]
enum Side {
    Export(Export),
    Import(Import),
    OutcomeSender(OutcomeSender),
    Prepared(Prepared),
    Tracking(Tracking),
}

#[derive(Debug)]
struct Running {
    job: Job,
    side: Side,
    /// Whether the replication stream has had `SYNCSLOTS ESTABLISH` for the job, and so needs `FINISH`.
    is_replicated: bool,
    /// Slots that another node has taken during the handover. Their keys stay until the job ends, when the replicas are ready for that.
    lost: Box<SlotSet>,
}

impl Running {
    fn new(job: Job, side: Side) -> Self {
        Self { job, side, is_replicated: false, lost: Box::default() }
    }

    fn export(&self) -> Option<&Export> {
        if let Side::Export(export) = &self.side { Some(export) } else { None }
    }

    fn import(&self) -> Option<&Import> {
        if let Side::Import(import) = &self.side { Some(import) } else { None }
    }

    /// Whether the slots may have keys that are not this shard's yet.
    fn has_imported_keys(&self) -> bool {
        match &self.side {
            Side::Export(_) | Side::OutcomeSender(_) => false,
            Side::Import(import) => !import.is_queued(),
            Side::Prepared(_) | Side::Tracking(_) => true,
        }
    }

    fn is_source(&self) -> bool {
        matches!(self.side, Side::Export(_) | Side::OutcomeSender(_))
    }

    /// Whether a commit quorum has granted the slots, so that the target may be taking writes.
    fn is_sealed(&self) -> bool {
        matches!(&self.side, Side::OutcomeSender(sender) if sender.is_granted())
    }

    /// Whether the job has only to tell its target of a failure.
    fn is_withdrawn(&self) -> bool {
        matches!(&self.side, Side::OutcomeSender(sender) if !sender.is_granted())
    }

    fn awaits_outcome(&self) -> bool {
        matches!(&self.side, Side::Prepared(prepared) if prepared.awaits_outcome())
    }

    fn holds_writers(&self) -> bool {
        self.export().is_some_and(Export::holds_writers)
            || self.import().is_some_and(Import::has_claimed)
            || self.is_sealed()
            || self.awaits_outcome()
    }

    /// Whether a claim has settled who has the slots.
    fn is_decided(&self) -> bool {
        match &self.side {
            Side::Export(export) => export.has_lost_slots(),
            Side::Import(import) => import.has_claimed() || import.has_failed(),
            Side::OutcomeSender(_) | Side::Prepared(_) => !self.holds_writers(),
            Side::Tracking(_) => true,
        }
    }
}

/// All jobs of this node.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    running: Vec<Running>,
    finished: BTreeMap<JobId, Record>,
    last_id: u64,
    /// Slots that were moving when this node stopped or was promoted, and that it has. Their writers wait until the fence stands.
    unfenced: Option<(Box<SlotSet>, Fence)>,
    /// Those of them that another node has taken. Their keys stay until `nodes.conf` says so.
    yielded: Box<SlotSet>,
    settle_replies: Vec<SettleReply>,
    /// The epoch of the commit quorum whose intents have their jobs.
    serving_epoch: Option<u64>,
    /// The hidden and the sealed slots, as the driver knows them.
    hidden: Box<SlotSet>,
    sealed: Box<SlotSet>,
    /// The imports as the replicas know them. `None` until there has been one, so that other clusters' streams stay as they are.
    listed: Option<String>,
    owes_list: bool,
    /// Only Valkey 9 knows `SYNCSLOTS` in its replication stream. Redis logs an error for it.
    has_valkey_replica: bool,
    prevents_pause: bool,
    prevents_failover: bool,
}

impl Moves {
    /// The data of the start is loaded. A primary has already ordered the deletion of keys that it was importing. A commit
    /// quorum goes by its ownership record.
    pub fn finish_loading(&mut self, cx: &mut Context) {
        let Some(ranges) = Ranges::of(cx.view.moving()).filter(|_| !cx.group.is_member()) else { return };
        if cx.view.myself().is_replica() {
            let name = cx.random.id();
            return self.track(cx, name, ranges, false);
        }
        self.listed = Some(String::new());
        self.owes_list = true;
        // A replica may have asked for votes just before the restart.
        if cx.view.may_have_replica() {
            epoch::see_election(cx);
        }
        self.require_fence_after_restart(ranges.slots());
    }

    /// The slots of a move that a restart has interrupted may have another owner, so their writers wait for a fence.
    fn require_fence_after_restart(&mut self, slots: &SlotSet) {
        if breaks(Mutant::ForgetsMoveAtRestart) {
            return;
        }
        self.require_fence(slots);
    }

    fn require_fence(&mut self, slots: &SlotSet) {
        let earlier = self.unfenced.take().map(|(slots, _)| slots).unwrap_or_default();
        self.unfenced = Some((Box::new(union(&earlier, slots)), Fence::default()));
    }

    fn add(&mut self, cx: &mut Context, name: NodeId, operation: Operation, ranges: Ranges) -> Job {
        self.last_id += 1;
        Job::new(cx, JobId(self.last_id), name, operation, ranges)
    }

    fn slots_of(&self, is_wanted: impl Fn(&Running) -> bool) -> SlotSet {
        let wanted = self.running.iter().filter(|running| is_wanted(running));
        wanted.fold(SlotSet::default(), |all, running| union(&all, running.job.slots()))
    }

    /// How many slots this node has granted to a shard that it cannot reach.
    pub fn stranded_slots(&self) -> usize {
        self.slots_of(|running| matches!(&running.side, Side::OutcomeSender(sender) if sender.is_stranded())).len()
    }

    // Commands.

    /// Runs a subcommand of `CLUSTER`, if it is about moves. `SYNCSLOTS` comes here only from the primary, or from a client without a job.
    pub fn command(&mut self, cx: &mut Context, is_primary: bool, words: &[&[u8]]) -> Option<Result<Reply, Refusal>> {
        let ok = |()| Reply::Status("OK".into());
        Some(match words.split_first()? {
            (name, rest @ [_, ..]) if is(name, "MIGRATESLOTS") => self.migrate(cx, rest).map(ok),
            (name, []) if is(name, "CANCELSLOTMIGRATIONS") => self.cancel(cx).map(ok),
            (name, []) if is(name, "GETSLOTMIGRATIONS") => Ok(self.describe()),
            (name, rest) if is(name, "SYNCSLOTS") && is_primary => {
                self.follow_primary(cx, rest);
                Ok(ok(()))
            }
            _ => return None,
        })
    }

    fn migrate(&mut self, cx: &mut Context, words: &[&[u8]]) -> Result<(), Refusal> {
        let busy = self.slots_of(|running| running.is_source() && !running.is_withdrawn());
        for (ranges, target) in requests::exports(cx, words, &busy)? {
            let name = cx.random.id();
            let mut job = self.add(cx, name, Operation::Export { source: cx.view.me(), target }, ranges);
            let side = Side::Export(Export::start(cx, &mut job, target));
            self.running.push(Running::new(job, side));
        }
        Ok(())
    }

    fn cancel(&mut self, cx: &mut Context) -> Result<(), Refusal> {
        let mut result = Err(Refusal::NoMigrations);
        for Running { job, side, .. } in &mut self.running {
            if let Side::Export(export) = side {
                export.abort(cx, job, Outcome::Cancelled);
                result = Ok(());
            } else if let Side::OutcomeSender(sender) = side {
                if sender.cancel(cx) {
                    result = Ok(());
                } else if sender.is_granted() {
                    result = result.or(Err(Refusal::Granted));
                }
            }
        }
        result
    }

    pub fn describe(&self) -> Reply {
        let running = self.running.iter().map(|running| (&running.job.first_id, &running.job.record));
        let all: BTreeMap<_, _> = running.chain(&self.finished).collect();
        Reply::Array(all.values().rev().map(|record| record.describe()).collect())
    }

    /// A client without a job has sent `SYNCSLOTS` with these words, which only `ESTABLISH` or `SETTLE` may be.
    pub fn establish(&mut self, cx: &mut Context, words: &[&[u8]]) -> Result<JobId, Refusal> {
        if words.first().is_some_and(|word| is(word, "ESTABLISH")) {
            requests::check_node(cx)?;
        }
        let message = Message::parse(words)?;
        if let Message::Settle { name, shard, is_granted } = message {
            requests::check_shard(cx, shard)?;
            return self.resolve(cx, name, is_granted);
        }
        let Message::Establish { source, name, ranges, shard } = message else {
            return Err(Refusal::NoJob(message.words().swap_remove(0)));
        };
        requests::check_quorums(cx, shard.is_some())?;
        shard.map_or(Ok(()), |shard| requests::check_shard(cx, shard))?;
        if shard.is_some() && self.running.iter().any(|running| running.job.record.name == name) {
            return Err(Refusal::NameInUse);
        }
        let is_busy = |running: &Running| running.import().is_some_and(|import| !import.has_failed());
        let busy = self.slots_of(|running| is_busy(running) || running.awaits_outcome());
        requests::check_import(cx, source, &ranges, &busy)?;
        let job = self.add(cx, name, Operation::Import { source, target: cx.view.me() }, ranges);
        let id = job.id;
        self.running.push(Running::new(job, Side::Import(Import::new(source, shard.is_some()))));
        Ok(id)
    }

    // Between commit quorums.

    /// The source tells the outcome of a job, perhaps not for the first time. Returns the stream that waits for the answer.
    fn resolve(&mut self, cx: &mut Context, name: NodeId, is_granted: bool) -> Result<JobId, Refusal> {
        if is_granted && self.prevents_failover {
            return Err(Refusal::FailoverPrevented);
        }
        let running = self.running.iter_mut().find(|running| running.job.record.name == name && !running.is_source());
        let proposal = match running {
            Some(Running { job, side: Side::Prepared(prepared), .. }) if prepared.awaits_outcome() => {
                prepared.resolve(cx, job, is_granted)
            }
            running => {
                // Only a commit can show that the shard has nothing of the job.
                requests::check_quorums(cx, true)?;
                if cx.group.intents().any(|(job, _)| *job == name) {
                    return Err(Refusal::OwnExport);
                }
                if let Some(Running { job, side: Side::Import(import), .. }) = running {
                    import.abort(cx, job, "The source has withdrawn the slots");
                }
                group::propose_intent(cx, name, None)
            }
        };
        self.last_id += 1;
        self.settle_replies.push(SettleReply { stream: JobId(self.last_id), proposal });
        Ok(JobId(self.last_id))
    }

    /// This node has begun to serve in a commit quorum, and resumes the jobs of the intents that its predecessors have committed.
    fn inherit(&mut self, cx: &mut Context) {
        let intents: Vec<_> = cx.group.intents().map(|(name, intent)| (*name, intent.clone())).collect();
        for (name, intent) in intents {
            let Some(ranges) = Ranges::of(&intent.slots) else { continue };
            let (me, peer) = (cx.view.me(), primary_of(cx, intent.shard).map_or(intent.shard, |node| node.id));
            let (operation, side) = match intent.step {
                Step::Prepared => (Operation::Import { source: peer, target: me }, Side::Prepared(Prepared::Waiting)),
                Step::Offered | Step::Granted => (
                    Operation::Export { source: me, target: peer },
                    Side::OutcomeSender(OutcomeSender::inherit(&intent)),
                ),
            };
            let is_replicated = self
                .running
                .extract_if(.., |running| running.job.record.name == name)
                .any(|tracked| tracked.is_replicated);
            let job = self.add(cx, name, operation, ranges).without_stream();
            self.running.push(Running { is_replicated, ..Running::new(job, side) });
        }
    }

    // What a replica hears of its primary's imports.

    /// An earlier import of any of these slots must be over.
    fn track(&mut self, cx: &mut Context, name: NodeId, ranges: Ranges, is_replicated: bool) {
        if let Some(known) = self.running.iter_mut().find(|running| running.job.record.name == name) {
            known.is_replicated |= is_replicated;
            return;
        }
        self.end_tracking(cx, |job| job.ranges.overlap(ranges.slots()));
        let job = self.add(cx, name, Operation::Tracking, ranges);
        self.running.push(Running { is_replicated, ..Running::new(job, Side::Tracking(Tracking::Following)) });
    }

    fn end_tracking(&mut self, cx: &Context, is_over: impl Fn(&Job) -> bool) {
        for Running { job, side, .. } in &mut self.running {
            if let Side::Tracking(tracking @ Tracking::Following) = side
                && is_over(job)
            {
                tracking.end(cx, job);
            }
        }
    }

    /// A Valkey primary passes on all that it gets from the source, so most messages are not for a replica.
    fn follow_primary(&mut self, cx: &mut Context, words: &[&[u8]]) {
        match Message::parse(words) {
            Ok(Message::Establish { name, ranges, .. }) => self.track(cx, name, ranges, true),
            Ok(Message::Finish { name, failure }) => {
                for Running { job, side, .. } in &mut self.running {
                    if let Side::Tracking(tracking) = side
                        && job.record.name == name
                    {
                        *tracking = Tracking::Ended(failure.clone().map_or(Outcome::Success, Outcome::Failed));
                    }
                }
            }
            Ok(_) | Err(_) => {}
        }
    }

    // Events.

    pub fn take(&mut self, cx: &mut Context, event: MoveEvent) {
        match event {
            MoveEvent::Job(id, event) => {
                let Some(Running { job, side, .. }) = self.running.iter_mut().find(|running| running.job.id == id)
                else {
                    return;
                };
                if matches!(event, JobEvent::Message(_) | JobEvent::Heard | JobEvent::Opened | JobEvent::Accepted) {
                    job.hear(cx);
                }
                if event == JobEvent::Message(Message::Ack) {
                    job.record.note_ack(cx);
                }
                match side {
                    Side::Export(export) => export.take(cx, job, event),
                    Side::Import(import) => import.take(cx, job, event),
                    Side::OutcomeSender(sender) => sender.take(cx, job, event),
                    Side::Prepared(prepared) => prepared.take(cx, job, &event),
                    Side::Tracking(tracking) => tracking.take(&event),
                }
            }
            MoveEvent::Flushed => {
                for Running { job, side, .. } in &mut self.running {
                    match side {
                        Side::Export(export) => export.abort(cx, job, Outcome::failed("Data was flushed")),
                        Side::Import(import) => import.abort(cx, job, "Data was flushed"),
                        Side::OutcomeSender(_) | Side::Prepared(_) | Side::Tracking(_) => {}
                    }
                }
            }
            MoveEvent::ReplicasChanged { has_valkey } => {
                self.owes_list = self.listed.is_some();
                self.has_valkey_replica = has_valkey;
            }
            MoveEvent::ImportsListed(text) if !cx.leads() => match tracking::read_list(&text) {
                Some(list) => {
                    self.end_tracking(cx, |job| list.iter().all(|(name, _)| *name != job.record.name));
                    for (name, ranges) in list {
                        self.track(cx, name, ranges, false);
                    }
                }
                None => cx.warn("The primary's list of slot imports is damaged, and is ignored."),
            },
            MoveEvent::ImportsListed(_) => {}
            MoveEvent::PreventPause(prevents) => self.prevents_pause = prevents,
            MoveEvent::PreventFailover(prevents) => self.prevents_failover = prevents,
        }
    }

    /// A node has asked for votes.
    pub fn read_request(&mut self, request: &Header) {
        for running in &mut self.running {
            if let Side::Import(import) = &mut running.side {
                import.read_request(request);
            }
        }
    }

    pub fn read_header(&mut self, cx: &mut Context, header: &Header) {
        for Running { job, side, .. } in &mut self.running {
            if let Side::Import(import) = side {
                import.read_header(cx, job, header);
            }
        }
    }

    // Acting.

    /// Whether a new config epoch of this node would upset a handover.
    pub fn fixes_epoch(&self) -> bool {
        self.running.iter().any(|running| {
            running.import().is_some_and(Import::fixes_epoch) || running.export().is_some_and(Export::holds_writers)
        }) || self.unfenced.is_some()
    }

    fn may_fence(&self, may_be_replaced: bool) -> bool {
        !may_be_replaced && !self.running.iter().any(|running| running.import().is_some_and(Import::forbids_fence))
    }

    fn permissions_of(&self, at: usize, may_be_replaced: bool) -> Permissions {
        let own = &self.running[at];
        let fixes_epoch = |running: &Running| {
            running.import().is_some_and(Import::fixes_epoch) || running.export().is_some_and(Export::awaits_claim)
        };
        let may_break_tie = !may_be_replaced && self.unfenced.is_none() && !self.running.iter().any(fixes_epoch);
        let is_paused = self.running.iter().any(|running| running.export().is_some_and(Export::is_paused));
        let is_unfenced = self.unfenced.as_ref().is_some_and(|(slots, _)| own.job.ranges.overlap(slots));
        Permissions {
            has_slots_alone: !is_unfenced
                && !own.job.ranges.overlap(&self.yielded)
                && !self.running[..at]
                    .iter()
                    .any(|other| !other.is_withdrawn() && own.job.ranges.overlap(other.job.slots())),
            may_bump: may_break_tie && !is_paused,
            may_break_tie,
            may_fence: self.may_fence(may_be_replaced),
            may_pause: !self.prevents_pause && !may_be_replaced,
            may_claim: !self.prevents_failover,
        }
    }

    /// `may_be_replaced` says that a replica is known to be taking over.
    pub fn advance(&mut self, cx: &mut Context, may_be_replaced: bool) {
        let serving_epoch = cx.group.serving_epoch();
        if core::mem::replace(&mut self.serving_epoch, serving_epoch) != serving_epoch && serving_epoch.is_some() {
            self.inherit(cx);
        }
        self.settle_replies.retain(|reply| !reply.send_if_committed(cx));

        let has_work = !self.running.is_empty() || self.unfenced.is_some() || !self.yielded.is_empty();
        if has_work || !cx.view.moving().is_empty() {
            let may_be_replaced = may_be_replaced || epoch::poll_challenge(cx);
            if let Some(lost) = &mut cx.slots_to_drop {
                for running in self.running.iter_mut().filter(|running| running.holds_writers()) {
                    *running.lost = union(&running.lost, &intersection(lost, running.job.slots()));
                    *lost = difference(lost, running.job.slots());
                }
                if let Some((unfenced, _)) = &self.unfenced {
                    *self.yielded = union(&self.yielded, &intersection(lost, unfenced));
                    *lost = difference(lost, unfenced);
                }
            }
            self.drop_yielded(cx);

            // The end of one job may unblock another.
            self.poll_fence(cx, may_be_replaced);
            while self.advance_jobs(cx, may_be_replaced) {
                self.poll_fence(cx, may_be_replaced);
            }
            self.restrict(cx);
            self.owes_list |= self.listed.as_deref().unwrap_or("") != self.list_imports();
        }
        if core::mem::take(&mut self.owes_list) && cx.leads() {
            let list = self.list_imports();
            cx.move_actions.push(MoveAction::ListImports(self.listed.insert(list).clone()));
        }
        let kept = cx.settings.moves.log_max_len.saturating_sub(self.running.len());
        while self.finished.len() > kept {
            self.finished.pop_first();
        }
    }

    /// The jobs' actions follow the change of routes and role that belongs to the same event.
    pub fn tell_driver(cx: &mut Context) {
        cx.actions.extend(cx.move_actions.drain(..).map(Action::Move));
    }

    fn list_imports(&self) -> String {
        tracking::write_list(
            self.running.iter().filter(|running| running.has_imported_keys()).map(|running| &running.job),
        )
    }

    fn drop_yielded(&mut self, cx: &mut Context) {
        if !self.yielded.is_empty() && release::is_saved(cx) {
            let yielded = core::mem::take(&mut *self.yielded);
            cx.departed = Some(union(&cx.departed.take().unwrap_or_default(), &yielded));
            claims::drop_departed(cx);
        }
    }

    fn poll_fence(&mut self, cx: &mut Context, may_be_replaced: bool) {
        let may_fence = self.may_fence(may_be_replaced);
        let Some((slots, fence)) = &mut self.unfenced else { return };
        **slots = intersection(slots, cx.view.myself().slots());
        if slots.is_empty() || fence.poll(cx, may_fence, |_| false) {
            self.unfenced = None;
        }
    }

    /// Returns whether a job has ended, or has begun its next part.
    fn advance_jobs(&mut self, cx: &mut Context, may_be_replaced: bool) -> bool {
        for at in 0..self.running.len() {
            let permissions = self.permissions_of(at, may_be_replaced);
            let Running { job, side, is_replicated, .. } = &mut self.running[at];
            if matches!(side, Side::Import(_) | Side::Prepared(_)) && !cx.leads() {
                // The successor has the keys too, and decides what becomes of them.
                job.close(cx);
                job.record.operation = Operation::Tracking;
                *side = Side::Tracking(Tracking::Following);
            }
            let (outcome, state) = match side {
                Side::Export(_) | Side::OutcomeSender(_) if cx.group.is_passive() => {
                    (Some(Outcome::failed(DEPOSED)), "")
                }
                Side::OutcomeSender(_) if !cx.leads() => (Some(Outcome::failed(DEPOSED)), ""),
                Side::Export(export) => match (export.advance(cx, job, permissions), export.offered_to()) {
                    (Some(outcome), Some(shard)) => {
                        *side = Side::OutcomeSender(OutcomeSender::begin(cx, job, shard, outcome));
                        return true;
                    }
                    (outcome, _) => (outcome, export.state()),
                },
                Side::OutcomeSender(sender) => {
                    let outcome = sender.advance(cx, job, JobId(self.last_id + 1));
                    self.last_id = self.last_id.max(job.id.0);
                    (outcome, sender.state())
                }
                Side::Prepared(prepared) => (prepared.advance(cx, job), prepared.state()),
                Side::Import(import) => {
                    let was_queued = import.is_queued();
                    let outcome = import.advance(cx, job, permissions);
                    if import.is_complete() {
                        *side = Side::Prepared(Prepared::begin(cx, job, cx.view.node(import.source()).shard));
                        return true;
                    }
                    if was_queued && !import.is_queued() && outcome.is_none() && self.has_valkey_replica {
                        let (source, name, ranges) = (import.source(), job.record.name, job.ranges.clone());
                        cx.move_actions.push(MoveAction::Replicate(
                            Message::Establish { source, name, ranges, shard: None }.words(),
                        ));
                        *is_replicated = true;
                    }
                    if import.withholds_claim() {
                        cx.withheld = union(&cx.withheld, job.slots());
                    }
                    (outcome, import.state())
                }
                Side::Tracking(tracking) => {
                    self.listed.get_or_insert_default();
                    (tracking.advance(cx, job), tracking.state())
                }
            };
            let Some(outcome) = outcome else {
                job.record.set_state(cx, state);
                continue;
            };
            self.finish(cx, at, outcome);
            return true;
        }
        false
    }

    fn finish(&mut self, cx: &mut Context, at: usize, outcome: Outcome) {
        let Running { mut job, side, is_replicated, lost } = self.running.remove(at);
        job.close(cx);
        match side {
            Side::Export(_) if !lost.is_empty() => {
                let lost = difference(&lost, cx.view.myself().slots());
                if matches!(outcome, Outcome::Success) {
                    cx.moved_away = Some(union(&cx.moved_away.take().unwrap_or_default(), &lost));
                }
                let due = if cx.view.myself().is_primary() { &mut cx.slots_to_drop } else { &mut cx.departed };
                *due = Some(union(&due.take().unwrap_or_default(), &lost));
            }
            // A replica that is promoted with the claim does not know whether the source has yielded.
            Side::Tracking(Tracking::Following) if !cx.group.is_member() => self.require_fence(job.slots()),
            // A primary that restarts with a claim lists no import, and deletes the keys only when the claim has lost.
            Side::Tracking(Tracking::Ended(Outcome::Failed(_))) if !cx.group.is_member() => {
                cx.departed = Some(union(&cx.departed.take().unwrap_or_default(), job.slots()));
            }
            Side::Export(_) | Side::Import(_) | Side::OutcomeSender(_) | Side::Prepared(_) | Side::Tracking(_) => {}
        }
        if cx.leads() && !matches!(side, Side::Export(_) | Side::OutcomeSender(_)) {
            self.owes_list = true;
            if is_replicated {
                let failure = if let Outcome::Failed(why) = &outcome { Some(why.clone()) } else { None };
                cx.move_actions.push(MoveAction::Replicate(Message::Finish { name: job.record.name, failure }.words()));
            }
        }
        job.record.finish(cx, outcome);
        self.finished.insert(job.first_id, job.record);
    }

    fn restrict(&mut self, cx: &mut Context) {
        let unfenced = self.unfenced.as_ref().map(|(slots, _)| (**slots).clone()).unwrap_or_default();
        cx.view.set_moving(union(&self.slots_of(|_| true), &unfenced));
        cx.withheld = self.slots_of(|running| running.import().is_some_and(Import::withholds_claim));
        cx.move_in_progress =
            self.running.iter().find(|running| !running.is_decided()).map(|running| {
                if running.is_source() { "Slot export in progress." } else { "Slot import in progress." }
            });
        let held = union(&self.slots_of(Running::holds_writers), &unfenced);
        let hidden = difference(&self.slots_of(Running::has_imported_keys), cx.view.head_of(cx.view.myself()).slots());
        let sealed = self.sealed_slots();
        let hidden = union(&hidden, &sealed);
        if (&held, &hidden, &sealed) != (&cx.held, &*self.hidden, &*self.sealed) {
            cx.held = held.clone();
            *self.hidden = hidden;
            *self.sealed = sealed;
            let (held, hidden, sealed) = (Box::new(held), self.hidden.clone(), self.sealed.clone());
            // The actions of this event may count on the restrictions.
            cx.move_actions.insert(0, MoveAction::Restrict { held, sealed, hidden });
        }
    }

    /// The slots that a source in a commit quorum has granted. It serves no read of them.
    fn sealed_slots(&self) -> SlotSet {
        if breaks(Mutant::ReadsAfterGrant) {
            return SlotSet::default();
        }
        self.slots_of(Running::is_sealed)
    }
}
