//! A primary of one epoch: what is committed (rule 6), and whether it can commit at all (rules 17 and 18).

use super::holders::Holders;
use super::probes::Probes;
use super::storage::Storage;
use super::waking::Waking;
use crate::clocks::{BootTime, FreshTime};
use crate::commit::{CommitPoint, Held};
use crate::context::Context;
use crate::quorum::api::Counts;
use crate::quorum::formats::record::{Id, Position, Record};
use crate::quorum::formats::wire::Holding;
use crate::quorum::state::affiliation::Affiliation;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::state::patience::{DiskTimes, Patience};
use crate::quorum::state::silence::postponed;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};
use std::collections::BTreeMap;

const REPLY_IS_LATE: &str = "a reply has waited for its commit";

/// Rule 50: the end of what may commit. Members may sync a write before the primary has. If that committed it, a primary whose disk hangs
/// would seem to make progress, and would keep its role.
#[inline]
fn commit_limit(cx: &Context) -> u64 {
    if breaks(Mutant::QuorumCommitsBeforeOwnSync) {
        return cx.node.offset();
    }
    cx.node.released()
}

/// How a server has become the primary.
#[derive(Clone, Copy, Debug)]
pub enum Origin {
    /// It has won an election. An earlier primary may hold a lease until this time.
    Elected { not_before_ms: FreshTime },
    /// It has founded the group. If it was serving clients, their replies wait for the first record.
    Founded { was_serving: bool },
    /// `FORCE`.
    Forced,
}

/// What a server has acknowledged in this epoch.
#[derive(Clone, Copy, Debug)]
pub struct Acknowledged {
    pub offset: u64,
    pub at_ms: FreshTime,
    /// For how long the server has lacked committed data, and has come no closer.
    pub stalled_ms: i64,
    /// The same for any data of the stream, committed or not.
    pub lagging_ms: i64,
}

/// The offset that a primary waits to commit: the end of the stream at the time when the previous wait ended.
#[derive(Clone, Copy, Debug)]
struct Behind {
    target: u64,
    began_ms: FreshTime,
    /// When a voter last came closer to the offset.
    moved_ms: FreshTime,
}

/// What a primary knows of busy voters (rule 32).
#[derive(Debug, Default)]
struct BusyVoters {
    /// When each voter last said that it was busy.
    noticed_ms: BTreeMap<Id, FreshTime>,
    /// When busy voters were last the only obstacle to a majority for the overdue probe, or when the link was last seen to be congested.
    probe_ms: Option<FreshTime>,
    /// When busy voters were last the only obstacle to a majority for the awaited offset.
    stream_ms: Option<FreshTime>,
}

/// The state of one epoch's primary: each voter's progress, and the commit offset.
#[derive(Debug)]
pub struct Leader {
    origin: Origin,
    since_ms: FreshTime,
    /// The end of the last record. The commit offset does not advance until the record itself commits, because only a voter that has the
    /// record knows that it is a voter.
    record_end: u64,
    /// The number of the first probe that was sent after the last record.
    record_probe: u64,
    /// The end of this epoch's first record.
    first_end: u64,
    /// The commit offset. `None` until the first record is committed.
    commit: Option<u64>,
    /// Replies may leave up to this offset: a majority has stored all of this epoch's changes before it (rule 34).
    stored_commit: u64,
    pub storage: Storage,
    /// Rule 58: if this server is unfit, another voter will soon take over. Each tick judges that anew.
    pub expects_successor: bool,
    /// The offset that a majority has. It can exceed the commit offset while a founding waits for all voters.
    majority_has: u64,
    acknowledged: BTreeMap<Id, Acknowledged>,
    /// The offset that this server itself has acknowledged as a voter.
    own_offset: Option<u64>,
    /// The last [`commit_limit`].
    commit_limit: u64,
    busy: BusyVoters,
    pub probes: Probes,
    waking: Waking,
    pub holders: Holders,
    behind: Option<Behind>,
    commit_times: DiskTimes,
    /// When the stream last brought a voter closer to the awaited offset. A full sync does not count here: no reply should wait for one.
    streamed_ms: FreshTime,
    /// The primary has timed out. It serves again when this offset is committed and this probe is confirmed.
    stall: Option<CommitPoint>,
    /// The primary has not committed anything yet, and has made no progress for `quorum-timeout`.
    is_overdue: bool,
    /// The inputs of the last [`Leader::count`], unless an acknowledgement has arrived since.
    counted: Option<(u64, Option<Holding>)>,
    /// The numbers of the last slot ownership that was appended, and of the last one that is committed.
    appended_ownership: u64,
    committed_ownership: u64,
    /// When the current `FAILOVER` began to wait.
    handover_ms: Option<FreshTime>,
    /// The time of the last [`Leader::time_stalls`].
    timed_ms: FreshTime,
}

impl Leader {
    /// Appends the first record of an epoch. The node is a primary.
    pub fn new(now_ms: FreshTime, origin: Origin, record: Record, local: &mut LocalVoter, cx: &mut Context) -> Self {
        let mut leader = Self {
            origin,
            since_ms: now_ms,
            record_end: 0,
            record_probe: 0,
            first_end: 0,
            commit: None,
            stored_commit: 0,
            storage: Storage::default(),
            expects_successor: false,
            majority_has: 0,
            acknowledged: BTreeMap::new(),
            own_offset: None,
            commit_limit: 0,
            busy: BusyVoters::default(),
            probes: Probes::default(),
            waking: Waking::default(),
            holders: Holders::default(),
            behind: None,
            commit_times: DiskTimes::default(),
            streamed_ms: now_ms,
            stall: None,
            is_overdue: false,
            counted: None,
            appended_ownership: 0,
            committed_ownership: 0,
            handover_ms: None,
            timed_ms: now_ms,
        };

        let epoch = record.epoch;
        local.identity.observe_primary(epoch);
        leader.append(now_ms, record, local, cx);
        leader.first_end = leader.record_end;
        local.identity.aim_doubt_at(Position { epoch, offset: leader.first_end });
        cx.changes_end = 0;
        leader
    }

    /// Appends a record, which applies at once.
    pub fn append(&mut self, now_ms: FreshTime, record: Record, local: &mut LocalVoter, cx: &mut Context) {
        // This check stays on in release builds: other members would ignore a malformed record, and keep counting the old list.
        record.check_invariants();

        let is_first = self.record_end == 0;
        match local.ancestry.of(&record) {
            Some(entry) if is_first => cx.node.record(&entry.encode_after(&record.encode())),
            Some(_) | None => cx.node.record(&record.encode()),
        }

        self.record_end = cx.node.offset();
        self.record_probe = self.probes.next_number();
        self.counted = None;
        self.probes.count(now_ms, &record, local.id());
        self.probes.retry();
        local.affiliation = Affiliation::member(record, self.record_end);
    }

    /// Checks the primary's invariants. The stream ends at `end`.
    pub fn check_invariants(&self, end: u64) {
        assert!(self.first_end <= self.record_end && self.record_end <= end, "the records are in the stream, in order");
        assert!(self.majority_has <= end, "no majority has more than the primary");
        if let Some(commit) = self.commit {
            assert!(self.first_end <= commit, "nothing commits before the first record of the epoch");
            assert!(commit <= end, "only what was written commits");
            assert!(self.stored_commit <= commit, "only what a majority holds is answered");
        }
        assert!(self.probes.confirmed() < self.probes.next_number(), "only a probe that has left is confirmed");
    }

    /// Notes that the last appended record carries the slot ownership with this number.
    pub fn note_ownership(&mut self, number: u64) {
        self.appended_ownership = number;
    }

    pub fn committed_ownership(&self) -> u64 {
        self.committed_ownership
    }

    pub fn commit(&self) -> Option<u64> {
        self.commit
    }

    /// Rule 34: the part of the commit that outlasts a restart of voters with full disks. Other servers are told only of this part.
    #[inline]
    pub fn stored_commit(&self) -> Option<u64> {
        self.commit.map(|_| self.stored_commit)
    }

    /// Whether every later primary will have this one's first record. Unlike a reply, that waits for no old lease.
    pub fn is_established(&self, local: &LocalVoter, cx: &Context) -> bool {
        if self.commit.is_some() {
            return true;
        }

        let record = local.affiliation.record().expect("a primary has its record");
        let offset_of = |id| {
            if id == local.id() { local.identity.stored() } else { self.acknowledged(id).map_or(0, |last| last.offset) }
        };
        record.reached_by(self.needed_voters(record), offset_of).min(commit_limit(cx)) >= self.record_end
    }

    /// Whether the last record is committed.
    pub fn is_settled(&self) -> bool {
        self.commit >= Some(self.record_end)
    }

    /// Whether the list of voters may change. A majority must have the last record, so that no election can count an earlier list. The rule
    /// also applies during a founding, whose voters may have elected another primary already.
    pub fn may_change_list(&self) -> bool {
        if breaks(Mutant::QuorumChangesOverlap) && self.commit.is_some() {
            return true;
        }
        if breaks(Mutant::QuorumChangesBeforeOwnRecord) && self.commit.is_none() {
            return true;
        }
        self.majority_has >= self.record_end
    }

    /// Whether the first record of the group waits for all voters.
    pub fn is_founding(&self) -> bool {
        self.commit.is_none() && !matches!(self.origin, Origin::Elected { .. })
    }

    /// Whether a replica at this offset lacks the record that founded the group. Such a replica's epoch may belong to an earlier, closed
    /// group.
    pub fn predates_group(&self, offset: u64) -> bool {
        matches!(self.origin, Origin::Founded { .. }) && offset < self.first_end
    }

    /// Whether data commands run.
    #[inline]
    pub fn serves(&self) -> bool {
        self.stall.is_none() && (self.commit.is_some() || matches!(self.origin, Origin::Founded { was_serving: true }))
    }

    /// Whether the primary is merely waiting for its first commit, as every new primary does. If sentinels counted this time as downtime,
    /// they would replace each winner before the old lease has ended.
    #[inline]
    pub fn is_warming_up(&self) -> bool {
        self.commit.is_none() && self.stall.is_none() && !self.is_overdue
    }

    /// The point up to which replies may leave.
    #[inline]
    pub fn commit_point(&self) -> CommitPoint {
        let stored = CommitPoint { offset: self.stored_commit, probe: self.confirmed_probe() };
        if self.commit.is_some() { stored } else { CommitPoint::NOTHING }
    }

    /// Rule 16: the last probe that a majority has answered.
    #[inline]
    fn confirmed_probe(&self) -> u64 {
        if breaks(Mutant::QuorumReadsWithoutProbe) {
            return u64::MAX - 1;
        }
        self.probes.confirmed()
    }

    pub fn since_ms(&self) -> FreshTime {
        self.since_ms
    }

    pub fn acknowledged(&self, id: Id) -> Option<Acknowledged> {
        self.acknowledged.get(&id).copied()
    }

    /// Whether another server acknowledges and answers probes.
    pub fn is_up(&self, now_ms: FreshTime, id: Id) -> bool {
        let times = [self.acknowledged(id).map(|last| last.at_ms), self.probes.answered_ms(id)];
        times.iter().all(|at_ms| at_ms.is_some_and(|at_ms| now_ms - at_ms < Timer::VoterUp.ms()))
    }

    /// Rules 11 and 57: times the servers whose acknowledgements do not advance. Call it with each tick, and with the
    /// end of the stream.
    pub fn time_stalls(&mut self, now_ms: FreshTime, end: u64) {
        // After a stall of this server the acknowledgements may be waiting unread.
        let passed_ms = (now_ms - self.timed_ms).min(Timer::Survey.ms());
        self.timed_ms = now_ms;

        for last in self.acknowledged.values_mut() {
            last.stalled_ms = if Some(last.offset) < self.commit { last.stalled_ms + passed_ms } else { 0 };
            last.lagging_ms = if last.offset < end { last.lagging_ms + passed_ms } else { 0 };
        }
    }

    /// A server is receiving or running a command that it cannot acknowledge yet.
    pub fn note_work(&mut self, id: Id) {
        if let Some(last) = self.acknowledged.get_mut(&id) {
            last.stalled_ms = 0;
            last.lagging_ms = 0;
        }
    }

    /// Rule 57: whether a server completes no work, although it may still send acknowledgements.
    pub fn is_stalled(&self, id: Id) -> bool {
        // This rule would also notice a hung disk.
        if breaks(Mutant::QuorumCountsStalledVoter) || breaks(Mutant::QuorumHungDiskCounts) {
            return false;
        }
        self.acknowledged(id).is_some_and(|last| last.stalled_ms >= Timer::Starved.ms())
    }

    /// Rule 11: whether a server has come no closer to the end of the stream for this long.
    pub fn has_lagged_for(&self, id: Id, limit_ms: i64) -> bool {
        self.acknowledged(id).is_none_or(|last| last.lagging_ms >= limit_ms)
    }

    /// Rule 56: whether a majority answers the probes, while no voter comes closer to data that this server has sent.
    pub fn is_stream_stuck(&self, now_ms: FreshTime, local: &LocalVoter) -> bool {
        let Some(behind) = self.behind else { return false };
        let record = local.affiliation.record().expect("a primary has its record");

        let has_stopped = now_ms - behind.began_ms.max(self.streamed_ms) >= Timer::StuckStream.ms();
        let was_sent = self.commit_limit >= behind.target;
        // The voters must have answered well after the stream has stopped, or a cut would look the same.
        let answered_since_ms = (behind.began_ms + Timer::Probe.ms()).max(now_ms + -Timer::PrimaryAlive.ms());
        let answers = |id| id == local.id() || self.probes.answered_ms(id) >= Some(answered_since_ms);

        has_stopped && was_sent && !self.is_founding() && record.has_majority(answers)
    }

    /// Rule 56: whether the voters that answer the probes, and lose the large checks, leave no majority.
    pub fn loses_large_checks(&self, now_ms: FreshTime, local: &LocalVoter) -> bool {
        self.lacks_majority_without(now_ms, local, |id| local.checks.is_lossy(id))
    }

    /// Rule 56: whether the voters that answer the probes, and are silent on new links, leave no majority.
    pub fn cannot_begin_checks(&self, now_ms: FreshTime, local: &LocalVoter) -> bool {
        self.lacks_majority_without(now_ms, local, |id| local.checks.is_silent(id))
    }

    fn lacks_majority_without(&self, now_ms: FreshTime, local: &LocalVoter, fails_check: impl Fn(Id) -> bool) -> bool {
        let record = local.affiliation.record().expect("a primary has its record");
        let answers = |id| self.probes.answered_ms(id) >= Some(now_ms + -Timer::PrimaryAlive.ms());
        let loses = |id| fails_check(id) && answers(id);

        // The empty list after `FORCE` has no majority either.
        record.voters.iter().any(|voter| loses(voter.id)) && !record.has_majority(|id| !loses(id))
    }

    /// Whether a voter has shown that it runs since the last record was appended.
    pub fn has_answered_since_record(&self, id: Id) -> bool {
        self.probes.has_answered(id, self.record_probe)
    }

    /// Whether a majority of the voters has answered a probe within the duration of a lease, and is still connected.
    pub fn has_live_majority(&self, now_ms: FreshTime, local: &LocalVoter) -> bool {
        let record = local.affiliation.record().expect("a primary has its record");
        let is_lost = |id| record.voters.iter().any(|voter| voter.id == id && !local.peers.is_linked_to(voter));
        let has_answered = |id| self.probes.answered_ms(id).is_some_and(|at_ms| now_ms - at_ms < Timer::Lease.ms());
        record.has_majority(|id| id == local.id() || has_answered(id) && !is_lost(id))
    }

    /// A server has acknowledged an offset in this epoch.
    pub fn acknowledge(&mut self, now_ms: FreshTime, id: Id, holding: Holding, is_listed: bool) {
        let Holding { offset, .. } = holding;
        let advanced = Acknowledged { offset, at_ms: now_ms, stalled_ms: 0, lagging_ms: 0 };
        let last = self.acknowledged.entry(id).or_insert(Acknowledged { offset: 0, ..advanced });
        self.storage.acknowledge(now_ms, id, last.offset, holding);

        let is_closer = is_listed && self.behind.is_some_and(|behind| last.offset < offset.min(behind.target));
        *last = if offset > last.offset { advanced } else { Acknowledged { at_ms: now_ms, ..*last } };
        self.counted = None;
        if is_closer {
            self.note_stream(now_ms);
        }
    }

    /// More of the stream has arrived at a voter, up to `offset`. Bytes beyond the awaited offset are no progress: the voter has all that
    /// the commit needs, and something else holds its acknowledgement back, such as a hung disk.
    pub fn note_arrival(&mut self, now_ms: FreshTime, id: Id, offset: u64) {
        self.note_work(id);
        if breaks(Mutant::QuorumIgnoresArrivingBytes) {
            return;
        }
        if self.behind.is_some_and(|behind| offset < behind.target) {
            self.note_stream(now_ms);
        }
    }

    /// Notes that the stream has brought a voter closer to the awaited offset. If the wait is long, the link is congested, which delays
    /// probes too.
    #[inline]
    fn note_stream(&mut self, now_ms: FreshTime) {
        let Some(behind) = &mut self.behind else { return };
        behind.moved_ms = now_ms.max(behind.moved_ms);
        self.streamed_ms = now_ms;
        if now_ms - behind.began_ms >= Timer::Late.ms() && !breaks(Mutant::QuorumStepsDownUnderCongestion) {
            self.busy.probe_ms = Some(now_ms);
        }
    }

    /// A voter is getting a full sync, which the commit may have to wait for.
    pub fn note_full_sync(&mut self, now_ms: FreshTime) {
        if let Some(behind) = &mut self.behind {
            behind.moved_ms = now_ms.max(behind.moved_ms);
        }
    }

    /// Notes that a voter is busy with a command. That explains a wait only if the busy voters would complete a majority. Otherwise the
    /// cause lies elsewhere, for example in this server's disk.
    pub fn note_busy_voter(&mut self, now_ms: FreshTime, sender: Id, local: &LocalVoter) {
        if breaks(Mutant::QuorumIgnoresBusyVoter) {
            return;
        }

        let record = local.affiliation.record().expect("a primary has its record");
        self.note_work(sender);
        self.busy.noticed_ms.insert(sender, now_ms);
        self.busy.noticed_ms.retain(|id, at_ms| record.lists(*id) && now_ms - *at_ms < Timer::Stall.ms());

        let is_busy = |id| self.busy.noticed_ms.contains_key(&id);
        let offset_of = |id| if id == local.id() { self.own_offset } else { self.acknowledged(id).map(|at| at.offset) };
        let target = self.behind.map(|behind| behind.target);
        let explains_probe =
            record.has_majority(|id| id == local.id() || is_busy(id) || self.probes.has_answered_overdue(id));
        let explains_stream =
            Some(self.commit_limit) >= target && record.has_majority(|id| is_busy(id) || offset_of(id) >= target);

        if explains_probe && self.probes.overdue_since_ms().is_some() {
            self.busy.probe_ms = Some(now_ms);
        }
        if explains_stream && target.is_some() {
            self.busy.stream_ms = Some(now_ms);
        }
    }

    /// Keeps the acknowledgements and the disk states of only those servers for which `matters` returns true.
    pub fn retain(&mut self, matters: impl Fn(Id) -> bool) {
        self.acknowledged.retain(|id, _| matters(*id));
        self.storage.retain(matters);
    }

    /// The earliest time for this primary's first commit: when the lease of an earlier primary has surely ended.
    pub fn not_before_ms(&self) -> Option<FreshTime> {
        if breaks(Mutant::QuorumLeaseNotWaitedOut) {
            return None;
        }
        let Origin::Elected { not_before_ms } = self.origin else { return None };
        self.commit.is_none().then_some(not_before_ms)
    }

    /// Commits what a majority has. `own` is this server's acknowledgement.
    #[inline]
    pub fn count(&mut self, now_ms: FreshTime, own: Option<Holding>, local: &LocalVoter, cx: &mut Context) {
        let end = cx.node.offset();
        let limit = commit_limit(cx);
        let is_unchanged = self.counted == Some((end, own)) && self.commit_limit == limit && self.stall.is_none();
        let awaits_lease = self.not_before_ms().is_some_and(|at_ms| now_ms < at_ms);
        if is_unchanged || awaits_lease {
            return;
        }

        self.counted = Some((end, own));
        self.commit_limit = limit;
        if let Some(own) = own {
            self.storage.acknowledge(now_ms, local.id(), self.own_offset.unwrap_or(0), own);
        }
        let own_offset = own.map(|own| own.offset);
        self.own_offset = own_offset;

        let record = local.affiliation.record().expect("a primary has its record");
        let needed = self.needed_voters(record);
        let offset_of = |id| if id == local.id() { own_offset } else { self.acknowledged(id).map(|last| last.offset) };
        let reached_by = |count| record.reached_by(count, |id| offset_of(id).unwrap_or(0)).min(limit);
        let reached = reached_by(needed);
        let majority_has = if needed > record.majority() { reached_by(record.majority()) } else { reached };
        assert!(reached <= end, "only what was written commits");

        let stored = if self.storage.is_complete() {
            reached
        } else {
            record.reached_by(record.majority(), |id| self.storage.stored(id, offset_of(id).unwrap_or(0)))
        };

        self.majority_has = majority_has;
        self.commit_up_to(reached, record.epoch, cx);
        self.release_stored(stored, cx);
        self.watch_progress(now_ms, end, cx);
    }

    /// How many voters a commit needs: a majority (rule 6), or all of them for a group's first record (rule 13).
    #[inline]
    fn needed_voters(&self, record: &Record) -> usize {
        if breaks(Mutant::QuorumReplyBeforeMajority) && !self.is_founding() {
            return 1;
        }
        if breaks(Mutant::QuorumFoundsByMajority) {
            return record.majority();
        }
        if self.is_founding() { record.voters.len() } else { record.majority() }
    }

    /// Rule 6: commits up to `reached`, which enough voters have. As in Raft, inherited writes commit only together with a record of this
    /// epoch.
    #[inline]
    fn commit_up_to(&mut self, reached: u64, epoch: u64, cx: &mut Context) {
        if breaks(Mutant::QuorumCommitsInheritedTail) && self.commit.is_none() && !self.is_founding() && reached > 0 {
            self.commit = Some(reached);
        }

        if reached < self.record_end {
            return;
        }
        if self.commit.is_none() {
            cx.notice(format!("Commit quorum: leading epoch {epoch}, since its first record is committed"));
        }
        self.commit = self.commit.max(Some(reached));
    }

    /// Rule 34: releases the replies up to `stored`, which a majority has stored. Records, heartbeats and inherited data only have to be
    /// held in memory, so reads continue on full disks. A slot ownership vouches for all writes before it, so it waits until those writes
    /// are stored.
    #[inline]
    fn release_stored(&mut self, stored: u64, cx: &Context) {
        let Some(commit) = self.commit else { return };
        let stored = stored.max(self.first_end);
        let due = if stored >= cx.changes_end { commit } else { stored.min(commit) };
        self.stored_commit = self.stored_commit.max(due);
        if self.stored_commit >= self.record_end {
            self.committed_ownership = self.appended_ownership;
        }
    }

    /// Rule 34: starts or stops refusing writes. Returns whether the held replies must be given up, because their writes may never be
    /// stored.
    #[inline]
    pub fn review_storage(&mut self, now_ms: FreshTime, local: &LocalVoter, cx: &mut Context) -> bool {
        if self.storage.is_complete() && !self.storage.lacks_majority() || self.commit.is_none() {
            return false;
        }

        let record = local.affiliation.record().expect("a primary has its record");
        let mut storage = std::mem::take(&mut self.storage);
        // A winner may hear from a voter with a full disk before any other has connected.
        let is_new = now_ms - self.since_ms < Timer::VoterUp.ms() && !breaks(Mutant::QuorumMissesNewVoters);
        // But writes must not run on the hope for a voter that it has failed to reach, since their outcome would be open.
        let is_expected =
            |id| is_new && record.voters.iter().any(|voter| voter.id == id && !local.peers.has_lost(voter));
        let can_store = storage.review(record, |id| id == local.id() || self.is_up(now_ms, id) || is_expected(id));
        self.storage = storage;

        match can_store {
            Some(true) => cx.notice("Commit quorum: writes are taken again, since a majority of the voters can store them"),
            Some(false) => cx.warn(
                "Commit quorum: writes are refused, since no majority of the voters can store them. See aof_last_write_status on each voter",
            ),
            None => {}
        }
        can_store == Some(false) && self.stored_commit < cx.changes_end
    }

    /// Rules 17 and 18: times how long the commit offset lags behind `end`.
    /// A primary that has timed out serves again once a majority has caught up.
    #[inline]
    fn watch_progress(&mut self, now_ms: FreshTime, end: u64, cx: &mut Context) {
        let commit = self.commit.unwrap_or(0);
        if self.behind.is_none_or(|behind| commit >= behind.target) {
            if let Some(behind) = self.behind {
                self.commit_times.note(now_ms - behind.began_ms);
            }
            self.behind = (commit < end).then_some(Behind { target: end, began_ms: now_ms, moved_ms: now_ms });
        }

        // Nothing commits before the last record does, so the voters' way to that record is progress too.
        if let Some(behind) = &mut self.behind
            && self.majority_has >= behind.target
            && !breaks(Mutant::QuorumIgnoresWayToRecord)
        {
            behind.target = behind.target.max(self.record_end);
        }

        let commit_point = CommitPoint { offset: commit, ..self.commit_point() };
        if self.stall.is_some_and(|needed| commit_point.covers(needed)) {
            self.stall = None;
            cx.notice("Commit quorum: leading again, since a majority has caught up");
        }
    }

    /// Sends probes.
    #[inline]
    pub fn probe(
        &mut self,
        now_ms: FreshTime,
        boot_ms: BootTime,
        held: Held,
        local: &mut LocalVoter,
        cx: &mut Context,
    ) {
        let wanted = held.probe.max(self.waking.awaited_probe(self.probes.confirmed()).unwrap_or(0));
        self.probes.advance(now_ms, boot_ms, wanted, self.stored_commit, local, cx);
    }

    /// Rule 67: the event loop runs. Returns false after a gap.
    #[inline]
    pub fn note_running(&mut self, before_ms: Option<BootTime>, boot_ms: BootTime) -> bool {
        let is_on_time = self.waking.note_running(before_ms, boot_ms);
        if !is_on_time {
            self.waking.await_probe(boot_ms, self.probes.next_number());
        }
        is_on_time
    }

    /// Rule 67: whether the stream waits until a majority has confirmed this primary after a gap. A timeout ends that
    /// wait, so that the writers get their error.
    #[inline]
    pub fn is_waking(&self) -> bool {
        self.waking.awaited_probe(self.probes.confirmed()).is_some() && self.serves()
    }

    /// Rule 67: heartbeats wait too, but never so long that a replica times out. After a slow command, the voters
    /// answer only when they have run it too.
    pub fn withholds_heartbeats(&self, replication_timeout_ms: i64) -> bool {
        self.is_waking() && self.waking.has_woken_within(replication_timeout_ms / 3)
    }

    /// Whether a `FAILOVER` is waiting, and all replies from before it have been sent. Stepping down earlier would close the clients of
    /// those replies. Later replies do not count, because reads continue and the wait might never end.
    #[inline]
    pub fn poll_handover_replies(&mut self, now_ms: FreshTime, is_handing_over: bool, held: Held) -> bool {
        self.handover_ms = is_handing_over.then(|| self.handover_ms.unwrap_or(now_ms));
        self.handover_ms.is_some_and(|began_ms| held.since_ms.is_none_or(|oldest_ms| oldest_ms > began_ms))
    }

    /// When the `FAILOVER` that is waiting began, if there is one.
    pub fn handover_ms(&self) -> Option<FreshTime> {
        self.handover_ms
    }

    /// Rule 53: how long slow disks may delay a commit.
    pub fn slow_disks_ms(&self) -> i64 {
        self.commit_times.for_rewrite_ms()
    }

    /// Since when no majority has answered a probe, unless busy voters or a full link excuse that.
    pub fn unanswered_since_ms(&self) -> Option<FreshTime> {
        self.probes.overdue_since_ms().map(|since_ms| postponed(since_ms, self.busy.probe_ms))
    }

    /// Since when the primary has made no progress, and why.
    fn stuck(&self) -> Option<(FreshTime, &'static str)> {
        self.stuck_after(0, 0)
    }

    /// Rule 53: the same, less the time that slow disks explain. A primary that serves gets `grace_ms` more.
    pub fn stuck_despite_slow_disks(&self, patience: Patience, grace_ms: i64) -> Option<(FreshTime, &'static str)> {
        match self.commit {
            Some(_) => self.stuck_after(self.commit_times.for_store_ms() + grace_ms, self.slow_disks_ms() + grace_ms),
            None => self.stuck_after(patience.for_first_commit_ms(), patience.for_first_commit_ms()),
        }
    }

    /// Rule 53: the same without any time for slow disks.
    pub fn stuck_as_on_fast_disks(&self, patience: Patience) -> Option<(FreshTime, &'static str)> {
        match self.commit {
            Some(_) => self.stuck(),
            None => self.stuck_after(patience.for_failures_ms(), patience.for_failures_ms()),
        }
    }

    fn stuck_after(&self, probes_ms: i64, stream_ms: i64) -> Option<(FreshTime, &'static str)> {
        let stream = self.behind.map(|behind| postponed(behind.moved_ms, self.busy.stream_ms) + stream_ms);
        let probes =
            self.unanswered_since_ms().map(|since_ms| (since_ms + probes_ms, "no majority answers its probes"));
        probes.into_iter().chain(stream.map(|since_ms| (since_ms, "no majority acknowledges its stream"))).min()
    }

    /// Since when a reply that was held at `held_ms` has waited without progress.
    fn reply_stuck_since(&self, held_ms: FreshTime) -> FreshTime {
        // While the primary does not serve, progress does not extend the wait: nothing would check that the progress helps this reply.
        if !self.serves() || breaks(Mutant::QuorumGivesUpDespiteProgress) {
            return held_ms;
        }
        postponed(held_ms.max(self.streamed_ms), self.busy.probe_ms.max(self.busy.stream_ms))
    }

    /// Stops serving if the primary or a reply has made no progress for `quorum-timeout`. Returns whether the held replies are to be given up.
    pub fn time_out(&mut self, now_ms: FreshTime, held: Held, counts: &mut Counts, cx: &mut Context) -> bool {
        let timeout_ms = cx.settings.quorum.timeout_ms;
        self.is_overdue =
            self.commit.is_none() && self.stuck().is_some_and(|(since_ms, _)| now_ms - since_ms >= timeout_ms);

        let reply = held.since_ms.map(|held_ms| (self.reply_stuck_since(held_ms), REPLY_IS_LATE));
        let stuck = if self.serves() { self.stuck() } else { None };
        let late = stuck.into_iter().chain(reply);
        let Some((_, why)) = late.filter(|&(since_ms, _)| now_ms - since_ms >= timeout_ms).min() else { return false };

        // A reply that waits only for the disks is no reason to stop the reads of other keys.
        let waits_for_disks = self.commit > Some(self.stored_commit) && why == REPLY_IS_LATE;
        if self.serves() && !waits_for_disks {
            counts.timeouts += 1;
            self.stall = Some(CommitPoint { offset: cx.node.offset(), probe: self.probes.next_number() });
            cx.warn(format!(
                "Commit quorum: no quorum after {timeout_ms} ms, since {why}. Clients that wait are closed, and data commands are refused"
            ));
        }
        true
    }
}
