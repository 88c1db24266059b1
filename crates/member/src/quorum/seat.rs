//! What a server is in its group, and every change of that.
//!
//! ```text
//!   Outside ── founds ──────────────► Leader ── closing record committed ─► Outside
//!      │                              ▲    │
//!      └─ follows a member ─► Replica ┴wins└─ a later epoch, FAILOVER, REPLICAOF, no progress ─► Replica
//! ```

use super::affiliation::Affiliation;
use super::api::{Action, CommandError, PeerAnswer, Report, State};
use super::election::{Decision, Election, LIVE_MS, Order};
use super::follower::Follower;
use super::force::{self, Force};
use super::identity::FORCE_EPOCHS;
use super::leader::{Leader, Origin};
use super::own::{Own, fresh_ms};
use super::record::{Id, Record, Voter, is_address};
use super::wire::{PeerState, Reply, Request, Role};
use crate::api::{self, HostPort, Now};
use crate::commit::Horizon;
use crate::context::Context;
use repl::mutants::{Mutant, breaks};

/// How long a server still acknowledges as a voter after the closing record, milliseconds.
const FAREWELL_MS: i64 = 10_000;

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a server has one")]
pub enum Part {
    /// It is not a primary of the group. It may be one outside.
    Replica(Follower, Election),
    Leader(Box<Leader>),
}

/// Whether a server outside a group serves data as a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// It does, until it has founded a group if `quorum-voters` asks for one.
    Serve,
    /// It has started with the option, and serves only in a group.
    AwaitGroup,
    /// It does, and founds no group, since it has met one.
    Refrain,
}

/// Whether a server that waits for a group may found one (rule 13).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Founding {
    /// If `quorum-bootstrap` allows it.
    ByOption,
    /// Not by itself: a group has taken it for a member, and only its data has kept it from joining.
    Barred,
    /// The operator has sent `QUORUM FOUND`.
    Ordered,
}

/// See the module's description.
#[derive(Debug)]
pub struct Seat {
    pub own: Own,
    pub part: Part,
    pub intent: Intent,
    pub founding: Founding,
    /// The server has keys, or has had a primary's data since its start.
    pub has_keys: bool,
    /// `quorum-voters`: the operator's on a primary, otherwise the record's.
    pub size: u8,
    /// The held replies are to be given up, with those of this round.
    pub gives_up: bool,
    /// Too many replies are held.
    pub is_congested: bool,
    /// Until when a server that has the closing record acknowledges it.
    pub farewell_until_ms: Option<i64>,
    /// When it last stepped down.
    pub stepped_down_ms: i64,
    /// Something has happened since the last round's end.
    pub has_news: bool,
}

impl Seat {
    pub fn new(entropy: [u8; 20]) -> Self {
        Self {
            own: Own::new(entropy),
            part: Part::Replica(Follower::default(), Election::default()),
            intent: Intent::Serve,
            founding: Founding::ByOption,
            has_keys: false,
            size: 0,
            gives_up: false,
            is_congested: false,
            farewell_until_ms: None,
            stepped_down_ms: 0,
            has_news: false,
        }
    }

    /// Whether the rules of a group, and not the guards for restarts and stalls, protect this server.
    #[inline]
    pub fn is_bound(&self) -> bool {
        self.own.affiliation.is_bound()
    }

    #[inline]
    pub fn size(&self) -> u8 {
        self.size
    }

    #[inline]
    pub fn leads(&self) -> bool {
        matches!(self.part, Part::Leader(_))
    }

    /// Whether the server cannot commit although clients may take it for the primary.
    #[inline]
    pub fn lacks_quorum(&self, cx: &Context) -> bool {
        match &self.part {
            Part::Leader(leader) => !leader.serves(),
            Part::Replica(follower, _) => {
                follower.is_deposed() || self.intent == Intent::AwaitGroup && !cx.node.is_replica()
            }
        }
    }

    /// See [`Leader::is_warming_up`].
    #[inline]
    pub fn is_warming_up(&self) -> bool {
        matches!(&self.part, Part::Leader(leader) if leader.is_warming_up())
    }

    #[inline]
    pub fn is_congested(&self) -> bool {
        self.is_congested
    }

    /// The last record, for a snapshot.
    pub fn record_text(&self) -> Option<String> {
        self.own.affiliation.last_record().map(Record::to_string)
    }

    pub fn acknowledgement(&self, cx: &Context) -> Option<(u64, u64)> {
        if let Part::Replica(follower, _) = &self.part { follower.acknowledgement(&self.own, cx) } else { None }
    }

    pub fn state(&self, now_ms: i64, cx: &Context) -> PeerState {
        let role = match &self.part {
            Part::Leader(_) => Role::Primary,
            Part::Replica(_, election) if election.is_standing() => Role::Candidate,
            Part::Replica(..) if cx.node.is_replica() || self.is_bound() => Role::Follower,
            Part::Replica(..) => Role::Primary,
        };
        self.own.state(now_ms, cx, role)
    }

    pub fn report(&self, now: Now, held_bytes: usize, cx: &Context) -> Report {
        let (own, now_ms, record) = (&self.own, fresh_ms(now), self.own.affiliation.record());
        let (epoch, voters) = record.map_or((0, &[][..]), |record| (record.epoch, &record.voters));
        let is_covered = |record| self.leads() && own.directory.survives_loss_of(own.id(), record, &own.peers);
        let (mut voters_up, offers) = (0, cx.settings.quorum.votes);
        let (state, commit_offset, is_settled) = match &self.part {
            Part::Leader(leader) => {
                let is_up =
                    |voter: &Voter| leader.is_up(now_ms, voter.id) && !own.peers.is_failing(own.peers.locate(voter));
                voters_up = voters.iter().filter(|voter| voter.id == own.id() || is_up(voter)).count();
                let state = match () {
                    () if record.is_some_and(Record::is_closing) => State::Closing,
                    () if leader.is_founding() => State::Founding,
                    () if leader.serves() => State::Leading,
                    () => State::NoQuorum,
                };
                let is_settled = leader.serves() && leader.is_settled() && (own.is_listed() || !offers);
                (state, leader.commit().unwrap_or(0), is_settled)
            }
            Part::Replica(follower, election) => {
                let commit = follower.commit_in(epoch);
                match own.affiliation {
                    Affiliation::Member { record_end, .. } => {
                        let state = match cx.node.primary() {
                            _ if election.is_ordered() || election.is_standing() => State::Candidate,
                            Some(_) => State::Following,
                            None => State::NoQuorum,
                        };
                        let is_settled =
                            if own.is_listed() { commit >= record_end } else { !offers || election.has_seen_all() };
                        (state, commit, is_settled)
                    }
                    Affiliation::Met { .. } => (State::Joining, 0, false),
                    Affiliation::Outside | Affiliation::Closed(_)
                        if self.size == 0 && self.intent != Intent::AwaitGroup =>
                    {
                        (State::Off, 0, true)
                    }
                    Affiliation::Outside | Affiliation::Closed(_) => (
                        if cx.node.is_replica() || self.size == 0 { State::Joining } else { State::Founding },
                        0,
                        false,
                    ),
                }
            }
        };
        Report {
            state,
            group: own.affiliation.group().map_or("-".into(), |group| group.to_string()),
            id: own.id().to_string(),
            epoch,
            promised_epoch: own.identity.promised(),
            commit_offset,
            voters: voters.iter().map(|voter| (voter.id.to_string(), voter.address.clone())).collect(),
            voters_up,
            survives_primary_loss: record.is_some_and(is_covered),
            is_voter: own.is_listed(),
            can_stand: own.has_data(cx),
            is_settled,
            held_bytes,
            counts: own.counts,
        }
    }

    /// Somebody of this server's group has promised this epoch (rule 5).
    pub fn meet(&mut self, now: Now, epoch: u64, who: &str, cx: &mut Context) {
        if epoch > self.own.identity.promised() {
            self.own.identity.meet(epoch);
            self.step_down(now, &format!("{who} has promised epoch {epoch}"), None, cx);
        }
    }

    pub fn meet_state(&mut self, now: Now, state: &PeerState, cx: &mut Context) {
        if self.is_bound() && state.open_group() == self.own.affiliation.group() {
            self.meet(now, state.promised, &format!("the server {}", state.id), cx);
        }
    }

    /// A group has this server's address, and the server is in none. Returns whether it joins (rule 27). The address may have been another
    /// server's, so one with data does not. A node of a cluster joins only the group of the primary that the bus names.
    pub fn accept_claim(&mut self, group: Id, cx: &mut Context) -> bool {
        if self.intent != Intent::AwaitGroup || cx.node.is_clustered() {
            return false;
        }
        if !self.has_keys || breaks(Mutant::QuorumClaimsStranger) {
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
            (Founding::ByOption, Intent::AwaitGroup) => {
                cx.settings.quorum.bootstraps || breaks(Mutant::QuorumFoundsUnasked)
            }
            (Founding::Barred, _) | (_, Intent::Refrain) => false,
        }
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

    /// A server outside any group has met one.
    pub fn meet_group(&mut self, now: Now, group: Id, cx: &mut Context) {
        cx.notice(format!(
            "Commit quorum: joining the group {group} as {}, without any of its data so far",
            self.own.id()
        ));
        self.own.identity.forget_epochs();
        self.own.affiliation = Affiliation::Met { group, peers: Vec::new() };
        self.has_news = true;
        cx.node.set_elective(true);
        if !cx.node.is_replica() {
            cx.node.resign(now.ms, None);
            self.part = Part::Replica(Follower::deposed(), Election::default());
            cx.push(api::Action::Quorum(Action::CloseClients));
        }
    }

    /// Rule 10. The node follows when no script is halfway through its changes.
    pub fn step_down(&mut self, now: Now, why: &str, successor: Option<HostPort>, cx: &mut Context) {
        let Some(record) = self.own.affiliation.record().filter(|_| self.leads()).cloned() else { return };
        cx.warn(format!("Commit quorum: no longer leading epoch {}, since {why}", record.epoch));
        self.stepped_down_ms = fresh_ms(now);
        let mut election = Election::default();
        election.cancel(self.stepped_down_ms + LIVE_MS.max(cx.settings.quorum.failover_after_ms));
        self.part = Part::Replica(Follower::deposed(), election);
        (self.size, self.gives_up, self.is_congested) = (record.size, true, false);
        self.own.affiliation.raise_floor(&cx.node);
        if !cx.engine.script_suspended || record.is_closing() {
            cx.node.resign(now.ms, successor);
        }
        cx.push(api::Action::Quorum(Action::CloseClients));
        if record.is_closing() {
            self.close(record, cx);
        }
    }

    fn follow(&mut self, now: Now, (host, port): HostPort, epoch: u64, cx: &mut Context) {
        let Part::Replica(follower, election) = &mut self.part else { unreachable!("a primary steps down first") };
        cx.notice(format!("Commit quorum: following {host}:{port}, since it leads epoch {epoch}"));
        follower.note_followed(epoch);
        follower.note_followed_address((host.clone(), port));
        election.cancel(fresh_ms(now) + LIVE_MS / 2);
        self.own.identity.meet_primary(epoch);
        self.own.affiliation.add_peer((host.clone(), port));
        cx.node.follow(now.ms, host, port);
        cx.push(api::Action::Replication(repl::Action::SaveRole));
    }

    /// The group has ended with this record.
    pub fn close(&mut self, record: Record, cx: &mut Context) {
        cx.notice(format!("Commit quorum: the group {} has ended, and replication is asynchronous", record.group));
        (self.own.affiliation, self.size, self.intent) = (Affiliation::Closed(record), 0, Intent::Serve);
        self.release(cx);
    }

    /// The server is somebody else from now on, and in no group.
    pub fn leave(&mut self, why: &str, cx: &mut Context) {
        if let Some(group) = self.own.affiliation.group() {
            cx.warn(format!("Commit quorum: leaving the group {group}, since {why}"));
            (self.size, self.intent) = (0, Intent::Serve);
            self.release(cx);
        }
        let id = self.own.random_id();
        self.own.identity.renew(id, false);
        (self.own.affiliation, self.farewell_until_ms) = (Affiliation::Outside, None);
    }

    fn release(&mut self, cx: &mut Context) {
        match &mut self.part {
            Part::Leader(_) => self.part = Part::Replica(Follower::default(), Election::default()),
            Part::Replica(follower, election) => {
                follower.forget_epochs();
                election.cancel(0);
            }
        }
        // One more round releases the replies that were held.
        (self.is_congested, self.has_news) = (false, true);
        self.own.store(cx, None);
        self.own.peers.close_all(cx);
        (self.own.directory, self.founding) = (Default::default(), Founding::ByOption);
        cx.node.set_elective(false);
    }

    /// The data has this record now (rule 1).
    pub fn adopt(&mut self, now: Now, record: Record, cx: &mut Context) {
        let (was_bound, own) = (self.is_bound(), &mut self.own);
        if record.is_closing() && !was_bound {
            return own.affiliation = Affiliation::Closed(record);
        }
        if !was_bound {
            own.identity.forget_epochs();
        }
        own.identity.meet_primary(record.epoch);
        self.has_news = true;
        if record.is_closing() {
            self.farewell_until_ms = Some(fresh_ms(now) + FAREWELL_MS);
            return self.close(record, cx);
        }
        if own.affiliation.record().is_none() {
            // The first probe is still to come, and silence counts from here.
            own.probed_ms = fresh_ms(now);
        }
        if own.affiliation.record().is_none() || own.is_listed() != record.lists(own.id()) {
            let part = if record.lists(own.id()) { "a voter" } else { "a member that does not vote" };
            cx.notice(format!(
                "Commit quorum: {} is {part} in the group {}, by a record of epoch {}",
                own.id(),
                record.group,
                record.epoch
            ));
        }
        (self.size, self.farewell_until_ms) = (record.size, None);
        own.affiliation = Affiliation::member(record, cx.node.offset());
        cx.node.set_elective(true);
    }

    /// Rule 8.
    pub fn promise(&mut self, now: Now, epoch: u64, candidate: Id, cx: &mut Context) -> Option<PeerAnswer> {
        if candidate == self.own.id() {
            return None;
        }
        self.meet(now, epoch, &format!("the candidate {candidate}"), cx);
        // A primary that waits for its script does not know its last position yet.
        let is_new = self.own.identity.candidate() != Some(candidate) || self.own.identity.promised() != epoch;
        let Part::Replica(_, election) = &mut self.part else { return None };
        if !self.own.has_data(cx) || !cx.node.is_replica() || !self.own.identity.give(epoch, candidate) {
            return None;
        }
        if is_new {
            cx.notice(format!("Commit quorum: epoch {epoch} is promised to {candidate}"));
            election.make_way(fresh_ms(now), now.ms, cx);
            if !breaks(Mutant::QuorumAcksOldEpoch) {
                cx.node.drop_link(now.ms, Some(LIVE_MS));
            }
        }
        if self.own.identity.is_promise_safe() {
            return Some(PeerAnswer::Line(Reply::Promise(self.state(fresh_ms(now), cx)).to_string()));
        }
        let file = self.own.file(self.own.identity.claim());
        let may_store = self.own.identity.must_store(fresh_ms(now), &file);
        may_store.then(|| self.own.identity.begin_store(file)).flatten().map(PeerAnswer::AfterStore)
    }

    /// Rules 5 and 9. Returns whether the probe is answered.
    pub fn hear_probe(&mut self, now: Now, epoch: u64, primary: HostPort, commit: u64, cx: &mut Context) -> bool {
        if epoch < self.own.identity.promised() {
            return breaks(Mutant::QuorumAcksOldEpoch) && !self.leads();
        }
        self.meet(now, epoch, &format!("the primary {}:{}", primary.0, primary.1), cx);
        let Part::Replica(follower, election) = &mut self.part else { return false };
        self.own.identity.meet_primary(epoch);
        self.own.probed_ms = fresh_ms(now);
        follower.note_commit(epoch, commit);
        election.meet_primary(epoch, cx);
        let is_free = cx.node.is_replica() && !election.is_ordered() && is_address(&primary);
        // Probes go to the addresses of voters, so this server is one or is to take the place of one.
        let followed_epoch = follower.followed_epoch(now.ms, true, &self.own, cx);
        let is_misled = follower.is_misled(fresh_ms(now), &primary, &self.own, cx);
        if is_free && (epoch > followed_epoch || election.is_standing() || is_misled) {
            self.follow(now, primary, epoch, cx);
        } else if followed_epoch == epoch {
            follower.note_followed(epoch);
        }
        true
    }

    /// A primary becomes a replica. If it was waiting for a group, its clients take it for the primary of one, and must read nothing more.
    pub fn stop_waiting(&mut self, cx: &mut Context) {
        let is_done = matches!(&self.part, Part::Replica(follower, _) if follower.is_deposed());
        if !self.is_bound() && self.intent == Intent::AwaitGroup && !is_done {
            self.part = Part::Replica(Follower::deposed(), Election::default());
            cx.push(api::Action::Quorum(Action::CloseClients));
        }
    }

    /// `REPLICAOF host port` is about to be obeyed.
    pub fn obey(&mut self, now: Now, cx: &mut Context) {
        if !cx.node.is_replica() {
            self.stop_waiting(cx);
        }
        self.step_down(now, "it was told to follow another server", None, cx);
        if let Part::Replica(follower, election) = &mut self.part {
            follower.note_followed(self.own.affiliation.record().map_or(0, |record| record.epoch));
            election.cancel(0);
        }
    }

    /// `REPLICAOF host port FORCE` is about to be obeyed.
    pub fn force_out(&mut self, now: Now, cx: &mut Context) {
        self.obey(now, cx);
        self.leave("it was told REPLICAOF with FORCE", cx);
    }

    /// `REPLICAOF NO ONE [FORCE]` in a group.
    pub fn stand(&mut self, now: Now, force: Option<Force>, cx: &mut Context) -> Result<(), CommandError> {
        if !self.is_bound() {
            return Err(CommandError::NoGroup);
        }
        let (is_forced, serves) = (force.is_some(), matches!(&self.part, Part::Leader(leader) if leader.serves()));
        if force == Some(Force::IfAllAnswer)
            && !serves
            && force::may_overlook_data(&self.own, &force::sightings(&self.own))
            && !breaks(Mutant::QuorumForcesPastLoading)
        {
            return Err(CommandError::SilentMember);
        }
        if is_forced && !serves {
            self.step_down(now, "it was told REPLICAOF NO ONE FORCE", None, cx);
        }
        let Part::Replica(_, election) = &mut self.part else { return Ok(()) };
        if cx.node.lineage().is_missing() || !is_forced && !self.own.has_data(cx) || !cx.settings.quorum.is_exact {
            return Err(CommandError::NoData);
        }
        election.order(fresh_ms(now), now.ms, force.map_or(Order::Command, Order::Force), &self.own, cx);
        Ok(())
    }

    /// Whether the link is not what `REPLICAOF` with the same address would make it.
    pub fn is_candidate(&self) -> bool {
        matches!(&self.part, Part::Replica(_, election) if election.is_ordered() || election.is_standing())
    }

    pub fn may_set_size(&self, size: u8) -> Result<(), CommandError> {
        let is_fixed =
            self.is_bound() && !self.leads() || self.own.affiliation.record().is_some_and(Record::is_closing);
        if is_fixed && size != self.size { Err(CommandError::NotPrimary) } else { Ok(()) }
    }

    pub fn set_size(&mut self, now: Now, size: u8, cx: &mut Context) {
        if self.may_set_size(size).is_err() {
            return;
        }
        let is_new = std::mem::replace(&mut self.size, size) != size;
        if !self.is_bound() && (size == 0 || self.intent == Intent::Refrain) {
            self.intent = Intent::Serve;
        }
        if !self.is_bound() && is_new && size > 0 && !cx.node.is_replica() {
            cx.notice(format!("Commit quorum: a group is founded when {} replicas that vote have caught up", size - 1));
        }
        // Nothing was promised yet, and the missing voter may never come.
        if let (Part::Leader(leader), Some(record), 0) = (&mut self.part, self.own.affiliation.record(), size)
            && leader.is_founding()
        {
            let record = Record { size, ..record.clone() };
            leader.append(fresh_ms(now), record.clone(), &mut self.own, cx);
            self.close(record, cx);
        }
    }

    /// The data has a change that is in no log, so it has no position.
    pub fn data_differs(&mut self, now: Now, cx: &mut Context) {
        self.step_down(now, "its data has a change that is not in the stream", None, cx);
        if self.is_bound() && !cx.node.is_replica() {
            cx.node.resign(now.ms, None);
        }
    }

    /// The replies that may leave.
    #[inline]
    pub fn horizon(&self) -> Horizon {
        match &self.part {
            _ if self.gives_up => Horizon::NOTHING,
            Part::Leader(leader) => leader.horizon(),
            Part::Replica(..) => Horizon::ALL,
        }
    }

    /// Whether the held replies are to be given up. The gate has seen all replies so far.
    #[inline]
    pub fn take_giving_up(&mut self, cx: &Context) -> bool {
        // A former primary that waits for its script still changes its data.
        let is_changing = self.gives_up && self.is_bound() && !self.leads() && !cx.node.is_replica();
        std::mem::replace(&mut self.gives_up, is_changing)
    }

    /// Rule 11.
    pub fn hand_over(&mut self, now: Now, has_all: bool, cx: &mut Context) {
        if cx.node.failover_stage() != repl::Stage::WaitForSync {
            return;
        }
        // Nobody leads from the step down until the successor has got STAND, so it must be known to answer.
        let voters = self.own.affiliation.record().map_or(&[][..], |record| &record.voters[..]);
        let lost = voters.iter().filter(|voter| voter.id != self.own.id() && self.own.peers.has_lost(voter));
        cx.node.pass_over(now.ms, lost.map(|voter| voter.address.clone()).collect());
        let Some(successor) = cx.node.choose_successor(now.ms, has_all) else { return };
        let voter = voters.iter().find(|voter| voter.address == successor);
        let located = voter.map_or(&successor, |voter| self.own.peers.locate(voter)).clone();
        let (Part::Leader(leader), Some(&Record { group, epoch, .. })) = (&self.part, self.own.affiliation.record())
        else {
            return;
        };
        if leader.commit().is_none() || cx.engine.script_suspended {
            // STAND tells the successor that no earlier primary has a lease, and only a commit shows that.
            return cx.node.abort_failover(now.ms, "this primary has not committed yet, or a script is running");
        }
        self.step_down(now, &format!("it hands over to {}:{}", successor.0, successor.1), Some(successor.clone()), cx);
        self.own.peers.ask(fresh_ms(now), cx, &located, Request::Stand { group, epoch });
    }

    pub fn decide(&mut self, now: Now, decision: Decision, cx: &mut Context) {
        let (own, now_ms) = (&mut self.own, fresh_ms(now));
        let (origin, record) = match decision {
            Decision::Follow { primary, epoch } => return self.follow(now, primary, epoch, cx),
            Decision::Relay { source: (host, port), why } => {
                cx.notice(format!("Commit quorum: following {host}:{port}, since {why}"));
                if let Part::Replica(_, election) = &mut self.part {
                    election.cancel(now_ms + LIVE_MS);
                }
                cx.node.follow(now.ms, host, port);
                return cx.push(api::Action::Replication(repl::Action::SaveRole));
            }
            Decision::Lead { epoch, not_before_ms } => {
                own.counts.elections_won += 1;
                cx.notice(format!(
                    "Commit quorum: epoch {epoch} is won, since a majority has promised it and none of it is ahead"
                ));
                (
                    Origin::Elected { not_before_ms },
                    Record { epoch, ..own.affiliation.record().expect("a candidate has one").clone() },
                )
            }
            Decision::Found { .. } if cx.node.lineage().is_missing() => return,
            Decision::Found { epoch } => {
                // Two servers that are forced at once must not share an epoch.
                let epoch = epoch + own.random_ms(FORCE_EPOCHS as i64 / 2) as u64;
                let group = own.affiliation.group().expect("FORCE needs a group");
                cx.warn(format!(
                    "Commit quorum: founding the group {group} again in epoch {epoch}, by FORCE. Writes may be lost"
                ));
                self.size = self.size.max(3);
                (
                    Origin::Forced { peers: force::sightings(own).into_iter().map(|found| found.address).collect() },
                    Record { group, epoch, size: self.size, voters: Vec::new(), deed: None },
                )
            }
        };
        cx.node.promote(now.ms);
        cx.push(api::Action::Replication(repl::Action::SaveRole));
        self.lead(now_ms, origin, record, cx);
    }

    pub fn lead(&mut self, now_ms: i64, origin: Origin, record: Record, cx: &mut Context) {
        cx.node.set_elective(true);
        self.part = Part::Leader(Box::new(Leader::new(now_ms, origin, record, &mut self.own, cx)));
        (self.has_news, self.farewell_until_ms) = (true, None);
    }
}
