//! A server's role in its group, and all transitions between roles.
//!
//! ```text
//!   Outside ── founds ──────────────► Leader ── closing record committed ─► Outside
//!      │                              ▲    │
//!      └─ follows a member ─► Replica ┴wins└─ a later epoch, FAILOVER, REPLICAOF, no progress ─► Replica
//! ```

use super::api::{Action, CommandError, PeerAnswer};
use super::commit::leader::{Leader, Origin};
use super::election::campaign::{Decision, Election, Order};
use super::election::follower::Follower;
use super::election::force::{self, Force, Health};
use super::election::other_sites::OtherSites;
use super::election::source::{Choice, News, Reason, whom_to_follow};
use super::formats::ancestry::{Ancestry, SourceHistory};
use super::formats::record::{Id, Position, Record};
use super::formats::wire::{Holding, PeerRole, PeerState, Reply, Request};
use super::state::affiliation::Affiliation;
use super::state::identity::is_forced_since;
use super::state::known_commit::KnownCommit;
use super::state::local::LocalVoter;
use super::timers::Timer;
use crate::api::{self, HostPort, Now};
use crate::clocks::FreshTime;
use crate::commit::CommitPoint;
use crate::context::Context;
use repl::ReplicationId;
use repl::mutants::{Mutant, breaks};
use std::sync::Arc;

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a server has one")]
pub enum Role {
    /// The server is not the primary of a group. It may be a primary outside any group.
    Follower(Follower, Election),
    Leader(Box<Leader>),
}

/// Whether a server outside a group serves data as a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// The server serves data. If `quorum-voters` is set, it does so until it has founded a group.
    Serve,
    /// The server has started with `quorum-voters`, and serves only in a group.
    AwaitGroup,
    /// The server serves data, and founds no group, since it has met an existing group.
    Refrain,
}

/// Whether a server that waits for a group may found one (rule 13).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Founding {
    /// The server may found a group if `quorum-bootstrap` allows it.
    ByOption,
    /// The server founds no group without a command: a group has taken it for a member, and only its own data has kept it from joining.
    Barred,
    /// The operator has sent `QUORUM FOUND`.
    Ordered,
}

/// What has become of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeOutcome {
    /// The server has seen a later epoch, or leads this one.
    Refused,
    Accepted,
    /// The server is a standby, and is to ask the probe's sender whom it should follow.
    AcceptedAsStandby,
}

/// A server's role in its group, with the state that outlasts a change of role.
#[derive(Debug)]
pub struct RoleState {
    pub local: LocalVoter,
    pub role: Role,
    pub intent: Intent,
    pub founding: Founding,
    /// The server has keys, or has had a primary's data since its start.
    pub has_keys: bool,
    /// `quorum-voters`: the operator's value on a primary, otherwise the value in the record.
    pub size: u8,
    /// The held replies must be given up, together with this round's replies.
    pub gives_up: bool,
    /// Until when this server keeps acknowledging as a voter, after it has received the record that ends the group.
    pub farewell_until_ms: Option<FreshTime>,
    /// When the server last stepped down.
    pub stepped_down_ms: FreshTime,
    /// Something has happened since the last round's end.
    pub has_news: bool,
    known_commit: KnownCommit,
    other_sites: OtherSites,
}

impl RoleState {
    pub fn new(entropy: [u8; 20]) -> Self {
        Self {
            local: LocalVoter::new(entropy),
            role: Role::Follower(Follower::default(), Election::default()),
            intent: Intent::Serve,
            founding: Founding::ByOption,
            has_keys: false,
            size: 0,
            gives_up: false,
            farewell_until_ms: None,
            stepped_down_ms: FreshTime::default(),
            has_news: false,
            known_commit: KnownCommit::default(),
            other_sites: OtherSites::default(),
        }
    }

    /// The data is loaded, and the server begins to serve.
    pub fn serve(&mut self, now_ms: FreshTime, is_empty: bool) {
        self.has_keys = !is_empty;
        self.other_sites.note_start(now_ms);
    }

    /// See [`OtherSites::are_awaited`].
    pub fn awaits_other_sites(&self, now_ms: FreshTime) -> bool {
        self.other_sites.are_awaited(now_ms, &self.local)
    }

    /// Whether the rules of a group, and not the guards for restarts and stalls, protect this server.
    #[inline]
    pub fn is_bound(&self) -> bool {
        self.local.affiliation.is_bound()
    }

    #[inline]
    pub fn size(&self) -> u8 {
        self.size
    }

    #[inline]
    pub fn leads(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Whether this server leads, and its last record is not committed.
    #[inline]
    pub fn awaits_record(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if !leader.is_settled())
    }

    /// Whether the server cannot commit although clients may take it for the primary.
    #[inline]
    pub fn lacks_quorum(&self, cx: &Context) -> bool {
        match &self.role {
            Role::Leader(leader) => !leader.serves(),
            Role::Follower(follower, _) => {
                follower.is_deposed() || self.intent == Intent::AwaitGroup && !cx.node.is_replica()
            }
        }
    }

    /// Rule 38: whether the operator has removed this server from its group, so that it serves no data.
    #[inline]
    pub fn withholds_data(&self) -> bool {
        !self.leads() && self.is_bound() && self.local.withholds_data()
    }

    /// Rule 34: whether the server is a primary that refuses writes, because no majority can store them.
    #[inline]
    pub fn lacks_storage(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.storage.lacks_majority())
    }

    /// Rule 58: whether this server leads, and another voter will soon take over if it cannot store.
    pub fn expects_successor(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        leader.expects_successor && !leader.storage.lacks_majority() && !breaks(Mutant::QuorumRefusesBeforeSuccessor)
    }

    /// Rule 35: takes note of what is committed now.
    pub fn note_commit(&mut self, cx: &Context) {
        let Some(data) = self.local.position(cx) else { return };
        if !self.is_bound() {
            return;
        }

        let commit = match &self.role {
            Role::Leader(leader) => leader.stored_commit().unwrap_or(0),
            Role::Follower(follower, _) => follower.commit_in(data.epoch),
        };
        self.known_commit.raise(data, commit);
    }

    /// Whether the server has data that its latest primary has committed, and doubts none of its files.
    pub fn has_caught_up(&self) -> bool {
        let Some(record) = self.local.affiliation.record() else { return false };
        let has_commit = match &self.role {
            Role::Leader(leader) => leader.commit().is_some(),
            Role::Follower(follower, _) => {
                (1..=self.local.identity.stored()).contains(&follower.commit_in(record.epoch))
            }
        };
        has_commit && self.local.identity.doubt().is_none()
    }

    /// The offset up to which this server's data is known to be committed.
    pub fn known_commit(&self) -> Option<u64> {
        self.known_commit.offset()
    }

    /// See [`KnownCommit::recall`].
    pub fn recall_known_commit(&mut self, note: &[u8], group: Id, data: Position) {
        self.known_commit = KnownCommit::recall(note, group, data);
    }

    pub fn forget_known_commit(&mut self) {
        self.known_commit = KnownCommit::default();
    }

    /// Brings the commit note up to date, if a restart would find any data.
    pub fn store_commit_note(&mut self, at_once: bool, cx: &mut Context) {
        let Some(group) = self.local.affiliation.group() else { return };
        if !cx.settings.aof.enabled && !cx.settings.has_save_points {
            return;
        }

        let note = self.known_commit.take_note(group, self.local.identity.stored());
        if let Some(text) = note {
            cx.push(api::Action::Quorum(Action::NoteCommit { text, at_once }));
        }
    }

    /// See [`Leader::is_warming_up`].
    #[inline]
    pub fn is_warming_up(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.is_warming_up())
    }

    /// See [`Leader::withholds_heartbeats`].
    pub fn withholds_heartbeats(&self, cx: &Context) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.withholds_heartbeats(cx.settings.replication.timeout_ms))
    }

    /// See [`Leader::is_waking`].
    #[inline]
    pub fn is_waking(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.is_waking())
    }

    /// The last record, for a snapshot.
    pub fn quorum_record_text(&self) -> Option<String> {
        self.local.affiliation.last_record().map(Record::to_string)
    }

    /// Rule 44: what this server says about its stream, if it knows the ancestry.
    pub fn history(&self, cx: &Context) -> Option<SourceHistory> {
        Some(SourceHistory {
            is_committed: matches!(&self.role, Role::Leader(leader) if leader.is_established(&self.local, cx)),
            first_offset: cx.node.first_resumable(),
            ancestry: self.local.ancestry_entry(cx)?.ancestry.clone(),
        })
    }

    pub fn acknowledgement(&self, cx: &Context) -> Option<(Holding, u64)> {
        if let Role::Follower(follower, _) = &self.role { follower.acknowledgement(&self.local, cx) } else { None }
    }

    pub fn peer_state(&self, now_ms: FreshTime, cx: &Context) -> PeerState {
        let role = match &self.role {
            Role::Leader(_) => PeerRole::Primary,
            Role::Follower(_, election) if election.is_candidate() => PeerRole::Candidate,
            Role::Follower(..) if cx.node.is_replica() || self.is_bound() => PeerRole::Follower,
            Role::Follower(..) => PeerRole::Primary,
        };
        self.local.peer_state(now_ms, cx, role)
    }

    /// See [`Member::check_invariants`](crate::Member::check_invariants).
    pub fn check_invariants(&self, cx: &Context) {
        let identity = &self.local.identity;
        identity.check_invariants();
        if let Affiliation::Member { record, floor, record_end } = &self.local.affiliation {
            record.check_invariants();
            assert!(floor.epoch == record.epoch && floor.offset >= *record_end, "the floor includes the last record");
            assert!(identity.has_observed(record.epoch), "the epoch of the data has been observed");
        }

        match &self.role {
            Role::Leader(leader) => {
                let record = self.local.affiliation.record().expect("a primary has its record");
                assert_eq!(record.epoch, identity.highest_epoch(), "a primary has promised no later epoch");
                assert!(!cx.node.is_replica(), "a primary follows nobody");
                leader.check_invariants(cx.node.offset());
            }
            Role::Follower(_, election) => {
                assert!(self.is_bound() || !election.is_candidate(), "only a member of a group is a candidate");
            }
        }
    }

    /// Rule 5: a member of this server's group has promised this epoch. A primary of an earlier epoch steps down.
    pub fn observe_epoch(&mut self, now: Now, epoch: u64, who: &str, cx: &mut Context) {
        if epoch > self.local.identity.highest_epoch() {
            self.local.identity.observe_epoch(epoch);
            self.step_down(now, &format!("{who} has promised epoch {epoch}"), None, cx);
        }
    }

    pub fn observe_peer(&mut self, now: Now, state: &PeerState, cx: &mut Context) {
        if !self.is_bound() || state.open_group() != self.local.affiliation.group() {
            return;
        }

        let is_confirmed = self.other_sites.confirm_epoch(state, &self.local);
        if is_confirmed {
            self.observe_epoch(now, state.promised, &format!("the server {}", state.id), cx);
        }

        let leads = |at: &Position| state.role == PeerRole::Primary && at.epoch >= self.local.identity.highest_epoch();
        if let Some(position) = state.position.filter(leads) {
            self.local.identity.aim_doubt_at(position);
        }
    }

    /// Returns whether this server, which is in no group, joins a group that lists its address (rule 27). The address may have belonged to
    /// another server, so a server with data does not join. A node of a cluster joins only the group of the primary that the bus names.
    pub fn accept_claim(&mut self, group: Id, cx: &mut Context) -> bool {
        if self.intent != Intent::AwaitGroup || cx.node.is_clustered() {
            return false;
        }
        if breaks(Mutant::QuorumClaimsStranger) {
            return true;
        }
        if !self.has_keys {
            return true;
        }

        if self.founding == Founding::ByOption {
            self.founding = Founding::Barred;
            cx.warn(format!(
                "Commit quorum: the group {group} takes this server for a member, but its data is not that group's, and is kept. \
                 REPLICAOF <primary> gives the data up and joins that group. QUORUM FOUND founds another one"
            ));
        }
        false
    }

    /// Whether a primary outside any group founds one when enough replicas have caught up.
    pub fn may_found(&self, cx: &Context) -> bool {
        match (self.founding, self.intent) {
            _ if self.size == 0 => false,
            (Founding::Ordered, _) | (_, Intent::Serve) => true,
            (Founding::ByOption, Intent::AwaitGroup) => bootstraps(cx),
            (Founding::Barred, _) | (_, Intent::Refrain) => false,
        }
    }

    /// Whether the server is a primary that serves nothing because it has yet to found its group.
    pub fn awaits_founding(&self, cx: &Context) -> bool {
        let is_waiting = self.intent == Intent::AwaitGroup && self.size > 0 && self.founding != Founding::Barred;
        is_waiting && !self.is_bound() && !cx.node.is_replica()
    }

    /// `QUORUM FOUND`.
    pub fn order_founding(&mut self, cx: &mut Context) -> Result<(), CommandError> {
        if self.is_bound() {
            return Err(CommandError::HasGroup);
        }
        if self.size == 0 || cx.node.is_replica() {
            return Err(CommandError::CannotFound);
        }

        self.founding = Founding::Ordered;
        cx.notice(format!(
            "Commit quorum: a group is founded when {} replicas that vote have caught up",
            self.size - 1
        ));
        Ok(())
    }

    /// Joins a group that this server, which is in no group, has met.
    pub fn join_group(&mut self, now: Now, group: Id, cx: &mut Context) {
        cx.notice(format!(
            "Commit quorum: joining the group {group} as {}, without any of its data so far",
            self.local.id()
        ));

        self.local.identity.forget_epochs();
        self.local.affiliation = Affiliation::Joining { group, peers: Vec::new() };
        self.has_news = true;
        cx.node.set_elective(true);

        if !cx.node.is_replica() {
            cx.node.resign(now.ms, None);
            self.role = Role::Follower(Follower::deposed(), Election::default());
            cx.push(api::Action::Quorum(Action::CloseClients));
        }
    }

    /// Rule 10: steps down. The node becomes a replica only when no script is halfway through its changes.
    pub fn step_down(&mut self, now: Now, why: &str, successor: Option<HostPort>, cx: &mut Context) {
        if !self.leads() {
            return;
        }
        let Some(record) = self.local.affiliation.record().cloned() else { return };

        cx.warn(format!("Commit quorum: no longer leading epoch {}, since {why}", record.epoch));
        self.note_commit(cx);
        match self.committed() {
            repl::Committed::Unknown => self.local.patience.note_failure(),
            repl::Committed::UpTo(_) | repl::Committed::All => self.local.patience.note_commit(),
        }

        self.stepped_down_ms = now.fresh();
        let mut election = Election::default();
        election.cancel(self.stepped_down_ms + Timer::PrimaryAlive.ms().max(cx.settings.quorum.failover_after_ms));
        self.role = Role::Follower(Follower::deposed(), election);
        self.size = record.size;
        self.gives_up = true;

        self.local.affiliation.raise_floor(&cx.node);
        if !cx.engine.script_suspended || record.is_closing() {
            cx.node.resign(now.ms, successor);
        }
        cx.push(api::Action::Quorum(Action::CloseClients));
        if record.is_closing() {
            self.close(record, cx);
        }
    }

    /// Rule 10: call it before a deposed primary becomes a replica. During a script the server has still called itself a
    /// primary, so the clients that have connected since its step-down must not read from it either.
    fn close_late_clients(&self, cx: &mut Context) {
        if self.is_bound() && !cx.node.is_replica() && !breaks(Mutant::QuorumKeepsLateClients) {
            cx.push(api::Action::Quorum(Action::CloseClients));
        }
    }

    /// Carries out [`Choice::Follow`].
    pub fn follow(&mut self, now: Now, (host, port): HostPort, reason: Reason, cx: &mut Context) {
        let Role::Follower(follower, election) = &mut self.role else { unreachable!("a primary steps down first") };
        cx.notice(format!("Commit quorum: following {host}:{port}, since {reason}"));
        match reason {
            Reason::Leads(epoch) => {
                follower.note_followed(epoch);
                follower.note_followed_address((host.clone(), port));
                election.cancel(now.fresh() + Timer::PrimaryAlive.ms() / 2);
                self.local.identity.observe_primary(epoch);
                self.local.affiliation.add_peer((host.clone(), port));
            }
            Reason::HearsPrimary | Reason::GroupHasEnded => election.cancel(now.fresh() + Timer::PrimaryAlive.ms()),
            // A standby has no poll to postpone.
            Reason::NoStandby | Reason::ServerHoldsLink | Reason::SourceHoldsLink => {}
        }

        cx.node.follow(now.ms, host, port);
        cx.push(api::Action::Replication(repl::Action::SaveRole));
    }

    /// Ends the group with this closing record. Replication is asynchronous from now on.
    pub fn close(&mut self, record: Record, cx: &mut Context) {
        cx.notice(format!("Commit quorum: the group {} has ended, and replication is asynchronous", record.group));
        self.local.affiliation = Affiliation::Closed(record);
        self.size = 0;
        self.intent = Intent::Serve;
        self.release(cx);
    }

    /// Leaves the group, if there is one, and takes a new voter ID.
    pub fn leave(&mut self, why: &str, cx: &mut Context) {
        if let Some(group) = self.local.affiliation.group() {
            cx.warn(format!("Commit quorum: leaving the group {group}, since {why}"));
            self.size = 0;
            self.intent = Intent::Serve;
            self.release(cx);

            // Rule 2: a snapshot would no longer be of the group that the handshake has named.
            if !breaks(Mutant::QuorumKeepsWaitingReplicas) {
                cx.node.close_waiting_replicas();
            }
        }

        let id = self.local.random_id();
        self.local.identity.renew(id, false);
        self.local.affiliation = Affiliation::Outside;
        self.local.ancestry.forget();
        self.farewell_until_ms = None;
    }

    fn release(&mut self, cx: &mut Context) {
        match &mut self.role {
            Role::Leader(_) => self.role = Role::Follower(Follower::default(), Election::default()),
            Role::Follower(follower, election) => {
                follower.forget_epochs();
                election.cancel(FreshTime::default());
            }
        }

        // One more round releases the replies that were held.
        self.has_news = true;

        self.local.store(cx, None);
        cx.push(api::Action::Quorum(Action::AwaitStores));

        self.local.peers.close_all(cx);
        self.local.addresses.forget_group();
        self.local.forget_refusal();
        self.local.identity.forget_doubt();
        self.forget_known_commit();
        self.founding = Founding::ByOption;
        cx.node.set_elective(false);
    }

    /// Rule 1: applies a record that is now in the data.
    pub fn adopt(&mut self, now: Now, record: Record, cx: &mut Context) {
        let was_bound = self.is_bound();
        let local = &mut self.local;
        if record.is_closing() && !was_bound {
            local.affiliation = Affiliation::Closed(record);
            return;
        }

        if !was_bound {
            local.identity.forget_epochs();
        }
        local.identity.observe_primary(record.epoch);
        self.has_news = true;
        if record.is_closing() {
            self.farewell_until_ms = Some(now.fresh() + Timer::Farewell.ms());
            return self.close(record, cx);
        }

        if local.affiliation.record().is_none() {
            // Count the primary's silence from now, because its first probe is still to come.
            local.silence.note_probe(now.fresh());
        }
        if local.affiliation.record().is_none() || local.is_listed() != record.lists(local.id()) {
            let role = if record.lists(local.id()) { "a voter" } else { "a member that does not vote" };
            cx.notice(format!(
                "Commit quorum: {} is {role} in the group {}, by a record of epoch {}",
                local.id(),
                record.group,
                record.epoch
            ));
        }

        if local.affiliation.record().is_some_and(|old| is_forced_since(old.epoch, record.epoch)) {
            local.addresses.abandon(local.voter_addresses());
        }

        self.size = record.size;
        self.farewell_until_ms = None;
        local.affiliation = Affiliation::member(record, cx.node.offset());
        cx.node.set_elective(true);
    }

    /// Rule 8: answers a candidate's request for a promise. `None` is a refusal.
    pub fn promise(&mut self, now: Now, epoch: u64, candidate: Id, cx: &mut Context) -> Option<PeerAnswer> {
        let directory = self.local.addresses.directory();
        let is_removed =
            self.local.affiliation.record().is_some_and(|record| directory.is_removed_unawares(candidate, record));
        if candidate == self.local.id() || is_removed {
            return None;
        }

        self.observe_epoch(now, epoch, &format!("the candidate {candidate}"), cx);
        // A primary that is stepping down promises nothing until its script has ended, because its final position is not known yet.
        let is_new = self.local.identity.candidate() != Some(candidate) || self.local.identity.highest_epoch() != epoch;
        let Role::Follower(_, election) = &mut self.role else { return None };
        let can_promise = self.local.has_data(cx) || self.local.identity.doubt().last_mark.is_some();
        if !can_promise || !cx.node.is_replica() {
            return None;
        }

        let is_granted = self.local.identity.grant_promise(epoch, candidate);
        if !is_granted {
            return None;
        }

        if is_new {
            cx.notice(format!("Commit quorum: epoch {epoch} is promised to {candidate}"));
            election.yield_to_candidate(now.fresh(), now.round(), cx);
            if !breaks(Mutant::QuorumAcksOldEpoch) {
                cx.node.drop_link(now.ms, Some(Timer::PrimaryAlive.ms()));
            }
        }

        if self.local.identity.is_promise_safe() {
            // Report the time since the last probe, because the winner must wait out the lease which that probe has granted.
            let silent_ms = (now.fresh() - self.local.silence.probed_ms()).max(0) as u64;
            let state = PeerState { silent_ms, ..self.peer_state(now.fresh(), cx) };
            return Some(PeerAnswer::Line(Reply::Promise(state).to_string()));
        }

        if self.local.identity.is_storing() {
            return Some(PeerAnswer::Later);
        }
        let file = self.local.file(self.local.identity.durability());
        let may_store = self.local.identity.must_store(now.fresh(), &file);
        may_store.then(|| self.local.identity.begin_store(file)).flatten().map(PeerAnswer::AfterStore)
    }

    /// Rules 5 and 54: handles a probe.
    pub fn hear_probe(
        &mut self,
        now: Now,
        epoch: u64,
        primary: HostPort,
        commit: u64,
        cx: &mut Context,
    ) -> ProbeOutcome {
        if epoch < self.local.identity.highest_epoch() {
            if breaks(Mutant::QuorumAcksOldEpoch) && !self.leads() {
                return ProbeOutcome::Accepted;
            }
            return ProbeOutcome::Refused;
        }

        self.observe_epoch(now, epoch, &format!("the primary {}:{}", primary.0, primary.1), cx);
        let Role::Follower(follower, election) = &mut self.role else { return ProbeOutcome::Refused };

        self.local.identity.observe_primary(epoch);
        self.local.silence.note_probe(now.fresh());
        follower.note_commit(epoch, commit);
        if commit > 0 {
            self.local.patience.note_commit();
        }
        election.observe_primary(epoch, cx);

        let situation = follower.situation(now, election, &self.local, cx);
        let choice = whom_to_follow(&situation, News::Probe { primary, epoch });
        if choice == Choice::AskPrimary {
            return ProbeOutcome::AcceptedAsStandby;
        }

        follower.time_chain(now.fresh(), &self.local, cx);
        if let Choice::Follow(source, reason) = choice {
            self.follow(now, source, reason, cx);
        } else if choice == Choice::AlreadyFollows {
            follower.note_followed(epoch);
        }
        ProbeOutcome::Accepted
    }

    /// Called when a primary becomes a replica. If the server was waiting for a group, its clients take it for that group's primary. They
    /// must not read anything more, so they are closed.
    pub fn stop_waiting(&mut self, cx: &mut Context) {
        let is_done = matches!(&self.role, Role::Follower(follower, _) if follower.is_deposed());
        if !self.is_bound() && self.intent == Intent::AwaitGroup && !is_done {
            self.role = Role::Follower(Follower::deposed(), Election::default());
            cx.push(api::Action::Quorum(Action::CloseClients));
        }
    }

    /// `REPLICAOF host port` is about to be obeyed.
    pub fn obey(&mut self, now: Now, cx: &mut Context) {
        if !cx.node.is_replica() {
            self.stop_waiting(cx);
        }
        self.step_down(now, "it was told to follow another server", None, cx);
        self.close_late_clients(cx);
        if let Role::Follower(follower, election) = &mut self.role {
            follower.note_operator_choice();
            follower.note_followed(self.local.affiliation.record().map_or(0, |record| record.epoch));
            election.cancel(FreshTime::default());
        }
    }

    /// `REPLICAOF host port FORCE` is about to be obeyed.
    pub fn leave_by_force(&mut self, now: Now, cx: &mut Context) {
        self.obey(now, cx);
        self.leave("it was told REPLICAOF with FORCE", cx);
    }

    /// `REPLICAOF NO ONE [FORCE]` in a group.
    pub fn campaign(&mut self, now: Now, force: Option<Force>, cx: &mut Context) -> Result<(), CommandError> {
        if !self.is_bound() {
            return Err(CommandError::NoGroup);
        }

        if self.local.must_convert_to_lead(cx) {
            return Err(CommandError::Unconverted);
        }

        let is_forced = force.is_some();
        if let Some(force) = force {
            if self.is_led(now.fresh()) {
                return Err(CommandError::HasPrimary);
            }
            if force == Force::IfAllAnswer && has_silent_member(&self.local) {
                return Err(CommandError::SilentMember);
            }
            self.step_down(now, "it was told REPLICAOF NO ONE FORCE", None, cx);
        } else if self.local.is_abandoned() {
            return Err(CommandError::Abandoned);
        } else if self.local.is_removed() {
            return Err(CommandError::Removed);
        }

        let Role::Follower(_, election) = &mut self.role else { return Ok(()) };
        if cx.node.lineage().is_missing() || !is_forced && !self.local.has_data(cx) || !cx.settings.quorum.is_exact {
            return Err(CommandError::NoData);
        }
        election.order(now.fresh(), now.round(), force.map_or(Order::Command, Order::Force), &self.local, cx);
        Ok(())
    }

    /// Rule 14: whether a majority has a primary, which may be this server. A founding that waits for its voters does not count.
    fn is_led(&self, now_ms: FreshTime) -> bool {
        match &self.role {
            Role::Leader(leader) if leader.is_founding() && !leader.serves() => false,
            Role::Leader(leader) => leader.has_live_majority(now_ms, &self.local),
            Role::Follower(..) => force::health(now_ms, &self.local) != Health::Leaderless,
        }
    }

    /// Whether the server is campaigning, or has been ordered to. `REPLICAOF` with the current address is then not a no-op.
    pub fn is_campaigning(&self) -> bool {
        matches!(&self.role, Role::Follower(_, election) if election.is_ordered() || election.is_candidate())
    }

    pub fn may_set_size(&self, size: u8) -> Result<(), CommandError> {
        let is_fixed =
            self.is_bound() && !self.leads() || self.local.affiliation.record().is_some_and(Record::is_closing);
        if is_fixed && size != self.size { Err(CommandError::NotPrimary) } else { Ok(()) }
    }

    pub fn set_size(&mut self, now: Now, size: u8, cx: &mut Context) {
        if self.may_set_size(size).is_err() {
            return;
        }

        let is_new = self.size != size;
        self.size = size;
        if !self.is_bound() && (size == 0 || self.intent == Intent::Refrain) {
            self.intent = Intent::Serve;
        }
        if !self.is_bound() && is_new && size > 0 && !cx.node.is_replica() {
            cx.notice(format!("Commit quorum: a group is founded when {} replicas that vote have caught up", size - 1));
        }

        // Close a group that is still being founded at once: no client has its guarantee yet, and the missing voter may never come.
        if let (Role::Leader(leader), Some(record), 0) = (&mut self.role, self.local.affiliation.record(), size)
            && leader.is_founding()
        {
            let record = Record { size, ..record.clone() };
            leader.append(now.fresh(), record.clone(), &mut self.local, cx);
            self.close(record, cx);
        }
    }

    /// The data has a change that is in no log, so it has no position.
    pub fn data_differs(&mut self, now: Now, cx: &mut Context) {
        self.step_down(now, "its data has a change that is not in the stream", None, cx);
        self.close_late_clients(cx);
        if self.is_bound() && !cx.node.is_replica() {
            cx.node.resign(now.ms, None);
        }
    }

    /// The point up to which replies may leave.
    #[inline]
    pub fn commit_point(&self) -> CommitPoint {
        match &self.role {
            _ if self.gives_up => CommitPoint::NOTHING,
            Role::Leader(leader) => leader.commit_point(),
            Role::Follower(..) => CommitPoint::ALL,
        }
    }

    /// The part of the stream that no later primary can lack. It is unknown on a follower, and on a server that waits for its group.
    #[inline]
    pub fn committed(&self) -> repl::Committed {
        match &self.role {
            Role::Leader(leader) => leader.stored_commit().map_or(repl::Committed::Unknown, repl::Committed::UpTo),
            Role::Follower(..) if self.is_bound() || self.intent == Intent::AwaitGroup => repl::Committed::Unknown,
            Role::Follower(..) => repl::Committed::All,
        }
    }

    /// Rule 50: whether this server is a primary whose last record is committed.
    #[inline]
    pub fn is_settled(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.is_settled())
    }

    /// Returns whether the held replies must be given up, and resets the flag. The gate must have seen all replies so far.
    #[inline]
    pub fn take_giving_up(&mut self, cx: &Context) -> bool {
        // Keep the flag set on a former primary whose script is still running, because the script still changes the data.
        let keeps_giving_up = self.gives_up && self.is_stepping_down(cx);
        std::mem::replace(&mut self.gives_up, keeps_giving_up)
    }

    /// Rule 65: a step-down lasts until the script has ended, even if the server has become a replica before that.
    #[cold]
    fn is_stepping_down(&self, cx: &Context) -> bool {
        let awaits_script = cx.engine.script_suspended && !breaks(Mutant::QuorumForgetsLostScript);
        let awaits_new_role = self.is_bound() && !cx.node.is_replica();

        !self.leads() && (awaits_script || awaits_new_role)
    }

    /// Rule 11: hands over to a successor, if one is ready. The replicas in `passed_over` are unfit or about to stop.
    pub fn hand_over(&mut self, now: Now, has_all: bool, passed_over: Vec<HostPort>, cx: &mut Context) {
        if cx.node.failover_stage() != repl::Stage::WaitForSync {
            return;
        }

        // The group has no primary from the step-down until the successor receives `STAND`, so the successor must be known to answer.
        let voters = self.local.affiliation.record().map_or(&[][..], |record| &record.voters[..]);
        let lost = voters.iter().filter(|voter| voter.id != self.local.id() && self.local.peers.has_lost(voter));
        cx.node.pass_over(now.ms, lost.map(|voter| voter.address.clone()).chain(passed_over).collect());

        let Some(successor) = cx.node.choose_successor(now.ms, has_all) else { return };
        let voter = voters.iter().find(|voter| voter.address == successor);
        let located = voter.map_or(&successor, |voter| self.local.peers.locate(voter)).clone();

        let Role::Leader(leader) = &self.role else { return };
        let Some(&Record { group, epoch, .. }) = self.local.affiliation.record() else { return };
        if leader.commit().is_none() || cx.engine.script_suspended {
            // `STAND` tells the successor that no earlier primary has a lease, and only a commit shows that.
            return cx.node.abort_failover(now.ms, "this primary has not committed yet, or a script is running");
        }

        self.step_down(now, &format!("it hands over to {}:{}", successor.0, successor.1), Some(successor.clone()), cx);
        self.local.peers.ask(now.fresh(), cx, &located, Request::Stand { group, epoch });
    }

    pub fn decide(&mut self, now: Now, decision: Decision, cx: &mut Context) {
        let local = &mut self.local;
        let now_ms = now.fresh();
        let position = local.position(cx);
        let (origin, mut record) = match decision {
            Decision::Follow(source, reason) => return self.follow(now, source, reason, cx),
            Decision::Lead { epoch, not_before_ms } => {
                assert_eq!(
                    local.identity.highest_epoch(),
                    epoch,
                    "a candidate wins only the epoch that it has promised last"
                );
                cx.notice(format!(
                    "Commit quorum: epoch {epoch} is won, since a majority has promised it and none of it is ahead"
                ));
                (
                    Origin::Elected { not_before_ms },
                    Record { epoch, ..local.affiliation.record().expect("a candidate has one").clone() },
                )
            }
            Decision::Found(_) if cx.node.lineage().is_missing() => return,
            Decision::Found(force) => {
                self.size = self.size.max(3);
                (Origin::Forced, force::first_record(now, force, self.size, local, cx))
            }
        };

        cx.node.promote(now.ms);
        continue_ancestry(&mut record, position, cx.node.history().id);
        cx.push(api::Action::Replication(repl::Action::SaveRole));

        let is_forced = matches!(origin, Origin::Forced);
        self.lead(now_ms, origin, record, cx);
        self.local.forget_refusal();
        self.local.addresses.review_abandoned(&self.local.affiliation, &self.local.peers);

        if is_forced {
            // Write the voter file now, not at the next tick.
            // A lone voter acknowledges writes at once, and after a crash only that file names the members that were left behind.
            self.local.store(cx, self.local.file(self.local.identity.durability()));
            cx.push(api::Action::Quorum(Action::AwaitStores));
        }
    }

    pub fn lead(&mut self, now_ms: FreshTime, origin: Origin, record: Record, cx: &mut Context) {
        cx.node.set_elective(true);
        self.local.place.forget_told_standby();

        let is_elected = matches!(origin, Origin::Elected { .. }) || breaks(Mutant::QuorumRollsBackAfterForce);
        match self.local.affiliation.record() {
            Some(last) if is_elected => self.local.ancestry.extend(last, record.epoch, &cx.node),
            Some(_) | None => self.local.ancestry.begin(record.group, record.epoch, &cx.node),
        }

        self.role = Role::Leader(Box::new(Leader::new(now_ms, origin, record, &mut self.local, cx)));
        self.has_news = true;
        self.farewell_until_ms = None;
    }
}

/// Rule 44: adds the replication ID of a new primary, whose data had this position, to its first record.
fn continue_ancestry(record: &mut Record, position: Option<Position>, id: ReplicationId) {
    if let Some(sites) = record.sites.as_mut().map(Arc::make_mut) {
        sites.ancestry = match position {
            Some(at) => sites.ancestry.continued(at.epoch, at.offset, record.epoch, id),
            None => Ancestry::new(record.epoch, id),
        };
    }
}

/// Rule 13: whether a server that has started empty founds a group without a command.
fn bootstraps(cx: &Context) -> bool {
    if breaks(Mutant::QuorumFoundsUnasked) {
        return true;
    }
    cx.settings.quorum.bootstraps
}

/// Rule 14: whether a known member that does not answer may have more data.
fn has_silent_member(local: &LocalVoter) -> bool {
    if breaks(Mutant::QuorumForcesPastLoading) {
        return false;
    }
    force::may_overlook_data(local, &force::sightings(local))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "a primary has promised no later epoch")]
    fn a_primary_that_has_not_stepped_down_for_a_later_epoch_is_noticed() {
        let mut cx = Context::new([7; 20], api::Settings::default());
        cx.node.restore(repl::ReplicationId::from_random([1; 20]), 100);
        let mut role_state = RoleState::new([7; 20]);
        let record = Record::new(Id(1), 1, 3, Vec::new());
        role_state.lead(FreshTime::default(), Origin::Forced, record, &mut cx);
        role_state.check_invariants(&cx);
        role_state.local.identity.observe_epoch(2);
        role_state.check_invariants(&cx);
    }
}
