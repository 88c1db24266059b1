//! A server's commit quorum as a whole. It validates incoming messages, passes them to the [`RoleState`], and orders the steps of a round.
//!
//! Outside a group the node decides its role as it does without `quorum-voters`, and nothing here runs in a round.

use super::api::{Action, CommandError, Counts, Event, Introduction, PeerAnswer, PeerRequest};
use super::election::campaign::ElectionInputs;
use super::election::force::{self, Force, Sighting};
use super::formats::record::{Id, Position};
use super::formats::voter_file::Durability;
use super::formats::wire::{Holding, PeerError, PeerState, Reply, Request, STATE_FORM};
use super::inputs::complaints::Complaints;
use super::inputs::fork_search::ForkSearch;
use super::inputs::newcomer::Newcomer;
use super::inputs::rollback::{self, Rollback};
use super::inputs::upstream::{self, Upstream};
use super::inputs::{requests, shard, startup};
use super::membership::departure::Departure;
use super::membership::removal::{self, RemovalError};
use super::membership::returns::Returns;
use super::membership::seeds::SeedSearch;
use super::membership::shortfall::Shortfall;
use super::membership::voters::Voters;
use super::membership::{calls, founding, succession};
use super::role::{Intent, Role, RoleState};
use super::sites::standby::Standby;
use super::sites::switch::{self, Switch, SwitchError};
use super::state::affiliation::Affiliation;
use super::state::checks::Checks;
use super::state::identity::Found;
use super::state::peers::Exchange;
use super::state::start::Start;
use super::status::busy::Notifier;
use super::status::reach::Absence;
use super::status::report::{self, Figures, Report};
use super::timers::Timer;
use crate::api::{self, Now};
use crate::clocks::{BootTime, FreshTime};
use crate::commit::{CommitPoint, Held};
use crate::context::Context;
use aof::Aof;
use repl::mutants::{Mutant, breaks};
use repl::{ReplicaId, Stage};

/// What a round's last step needs to know about the rest of the server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Process<'a> {
    pub aof: &'a Aof,
    pub held: Held,
    pub is_stopping: bool,
}

/// Where a server is between its start and its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Life {
    Loading,
    Running,
    /// A rollback is loading the files again. As at a start, the server takes no part in its group meanwhile.
    Reloading,
    /// The server has stopped. After a clean stop, the voter file names the position of the stop.
    Stopped,
}

/// A server's part in a commit quorum, from its start to its stop.
#[derive(Debug)]
pub(crate) struct Quorum {
    pub role_state: RoleState,
    voters: Voters,
    returns: Returns,
    switch: Switch,
    complaints: Complaints,
    life: Life,
    upstream: Upstream,
    rollback: Rollback,
    fork_search: ForkSearch,
    notifier: Notifier,
    departure: Departure,
    seed_search: SeedSearch,
    standby: Standby,
    absence: Absence,
    counts: Counts,
    conversion: shard::ConversionNotice,
    /// The commit note of the last run, until the data is loaded.
    commit_note: Vec<u8>,
    /// The time of the last round. `awake_ms` is the end of the last stall.
    round_ms: FreshTime,
    awake_ms: FreshTime,
    /// The lease clock, as read after the last batch.
    boot_ms: BootTime,
    /// The same clock at the last [`Quorum::note_running`]. A primary's first gap begins before it has the role.
    ran_ms: Option<BootTime>,
}

impl Quorum {
    pub fn new(entropy: [u8; 20]) -> Self {
        Self {
            role_state: RoleState::new(entropy),
            voters: Voters::default(),
            returns: Returns::default(),
            switch: Switch::default(),
            complaints: Complaints::default(),
            life: Life::Loading,
            upstream: Upstream::default(),
            rollback: Rollback::default(),
            fork_search: ForkSearch::default(),
            notifier: Notifier::default(),
            departure: Departure::default(),
            seed_search: SeedSearch::default(),
            standby: Standby::default(),
            absence: Absence::default(),
            counts: Counts::default(),
            conversion: shard::ConversionNotice::default(),
            commit_note: Vec::new(),
            round_ms: FreshTime::default(),
            awake_ms: FreshTime::default(),
            boot_ms: BootTime::default(),
            ran_ms: None,
        }
    }

    // What the rest of the member asks.

    /// Whether a round needs [`Quorum::barrier`] and [`Quorum::advance`].
    #[inline]
    pub fn is_active(&self) -> bool {
        self.role_state.local.affiliation.is_bound()
            || self.role_state.has_news
            || self.role_state.gives_up
            || self.role_state.farewell_until_ms.is_some()
    }

    /// Whether the server is in a group, or may found one in this round.
    #[inline]
    pub fn needs_boot_clock(&self) -> bool {
        self.is_active() || self.role_state.size > 0
    }

    /// How long the driver may wait, milliseconds.
    pub fn waits_ms(&self, now: Now, cx: &Context) -> Option<i64> {
        let now_ms = now.fresh();
        let at_ms = match &self.role_state.role {
            _ if self.life != Life::Running => None,
            _ if self.role_state.has_news || self.role_state.gives_up && !cx.engine.script_suspended => Some(now_ms),
            Role::Leader(leader) => match leader.not_before_ms() {
                Some(at_ms) if at_ms > self.round_ms => Some(at_ms.min(leader.probes.next_ms())),
                Some(_) | None => Some(leader.probes.next_ms()),
            },
            Role::Follower(_, election) if self.role_state.is_bound() && cx.node.is_replica() => {
                election.next_ms(now_ms, &self.role_state.local, cx)
            }
            Role::Follower(..) => None,
        };
        at_ms.map(|at_ms| (at_ms - now_ms).max(0))
    }

    /// The other members that `FORCE` would ask, and the last answer of each.
    pub fn sightings(&self) -> Result<Vec<Sighting>, CommandError> {
        if self.role_state.is_bound() {
            Ok(force::sightings(&self.role_state.local))
        } else {
            Err(CommandError::NoGroup)
        }
    }

    /// `REPLICAOF NO ONE FORCE`.
    pub fn force(&mut self, now: Now, force: Force, cx: &mut Context) -> Result<Option<Shortfall>, CommandError> {
        self.role_state.campaign(now, Some(force), cx)?;
        let servers = force::missing_servers(now.fresh(), self.role_state.size.max(3), &self.role_state.local);
        let waits = servers > 0 && force != Force::Alone;
        Ok(waits.then(|| Shortfall { servers, ..Shortfall::default() }))
    }

    /// `QUORUM FOUND`.
    pub fn order_founding(&mut self, cx: &mut Context) -> Result<Option<Shortfall>, CommandError> {
        self.role_state.order_founding(cx)?;
        Ok(self.voters.shortfall(self.role_state.size, &self.role_state.local, &cx.node))
    }

    /// `QUORUM FORGET`. Returns how many addresses are forgotten.
    pub fn forget_abandoned(&mut self) -> usize {
        self.role_state.local.addresses.give_up_abandoned()
    }

    /// `QUORUM REMOVE`.
    pub fn remove(&mut self, now: Now, address: api::HostPort, cx: &mut Context) -> Result<(), RemovalError> {
        removal::remove(now, address, &mut self.role_state, &self.voters, cx)
    }

    /// `QUORUM ADMIT`.
    pub fn admit(&mut self, now: Now, address: api::HostPort, cx: &mut Context) -> Result<(), RemovalError> {
        removal::admit(now, address, &mut self.role_state, cx)
    }

    /// `FAILOVER SITE`.
    pub fn switch(&mut self, now: Now, site: &str, cx: &mut Context) -> Result<(), SwitchError> {
        switch::begin(now, site, &mut self.role_state, &self.voters, cx)?;
        self.switch.review(&self.role_state.local);
        self.mark_standbys(cx);
        Ok(())
    }

    /// Call this after each change of the record or the role, and before a replica is served.
    pub fn mark_standbys(&self, cx: &mut Context) {
        self.voters.mark_standbys(&self.role_state.local, self.role_state.leads(), &mut cx.node);
    }

    pub fn hear_heartbeat(&mut self, now: Now, sent_ms: i64) {
        self.standby.hear_heartbeat(now, sent_ms, &self.role_state);
    }

    pub fn replicas_without_right(&self) -> impl Iterator<Item = ReplicaId> {
        self.voters.without_right()
    }

    /// Rule 46: whether writes wait until the voters have returned from another site.
    #[inline]
    pub fn holds_writes(&self) -> bool {
        self.switch.holds_writes() && self.role_state.leads()
    }

    /// Rule 33: whether a stop has to wait until a spare has replaced this voter.
    pub fn holds_stop(&self) -> bool {
        self.life == Life::Running && self.departure.holds_stop(&self.role_state.local)
    }

    /// Each tick: `is_leaving` says whether a stop is waiting for [`Quorum::holds_stop`].
    pub fn tick_departure(&mut self, now: Now, is_leaving: bool, cx: &mut Context) {
        if !is_leaving {
            return self.departure = Departure::Staying;
        }
        if !self.holds_stop() {
            return;
        }

        if self.role_state.leads() {
            let reply = requests::answer_leave(now, self.role_state.local.id(), &self.role_state, &mut self.voters, cx);
            self.departure.hear(&reply, cx);
        } else {
            self.departure.ask_primary(now.fresh(), &mut self.role_state.local, cx);
        }
    }

    pub fn report(&self, now: Now, held_bytes: usize, cx: &Context) -> Report {
        let reach = self.absence.reach_of(now, &self.role_state, cx);
        let figures = Figures { reach, held_bytes, counts: self.counts, called_off: self.switch.called_off().cloned() };
        report::report(&self.role_state, &self.voters, &self.standby, figures, now, cx)
    }

    pub fn reset_stats(&mut self) {
        self.counts = Counts::default();
    }

    /// A scrub has found the append-only file damaged.
    pub fn note_damage(&mut self) {
        self.counts.damages += 1;
    }

    // The start and the stop.

    /// Takes the options and the voter file at startup. Returns whether the last run was in a group.
    pub fn start(&mut self, now: Now, mut start: Start) -> bool {
        self.fork_search = ForkSearch::new(start.claim());
        self.commit_note = std::mem::take(&mut start.commit_note);
        self.role_state.local.addresses.set_seeds(std::mem::take(&mut start.seeds));
        if !start.site.is_empty() {
            self.role_state.local.place.set_site(std::mem::take(&mut start.site));
        }

        self.role_state.size = start.voters;
        self.role_state.local.silence.note_probe(now.fresh());
        self.role_state.intent = if start.voters > 0 { Intent::AwaitGroup } else { Intent::Serve };

        let has_file = start.voter_file.is_some();
        let remembered = if start.voters > 0 { Id::parse(&start.group) } else { None };
        if let Some(file) = self.role_state.local.identity.start(start).cloned() {
            self.role_state.local.affiliation = Affiliation::Joining { group: file.group, peers: file.peers.clone() };
            self.role_state.local.addresses.recall_abandoned(&file);
            self.role_state.local.recall_refusal(file.is_removed);
        } else if let Some(group) = remembered {
            self.role_state.local.affiliation = Affiliation::Joining { group, peers: Vec::new() };
        } else if has_file {
            // The voter file is unusable.
            // If the data has no record either, only `AwaitGroup` keeps the server from serving its leftover data.
            self.role_state.intent = Intent::AwaitGroup;
        }
        has_file
    }

    /// Called when the files are read, before the node restores their position.
    pub fn loaded(&mut self, now: Now, files: &api::Loaded, cx: &mut Context) {
        self.fork_search.end(&mut self.role_state.local, cx);
        self.counts.damages += u64::from(files.was_damaged);
        if let Some(opened) = &files.aof {
            self.counts.rollbacks += u64::from(rollback::report(opened, cx));
        }

        let local = &self.role_state.local;
        let text = files.quorum_record.as_deref();
        let offset = files.position.map(|(_, offset)| offset).filter(|offset| *offset <= repl::OFFSET_MAX);
        let is_replayed = files.is_replayed;
        let doubt = files.aof.as_ref().map(|opened| opened.doubt).unwrap_or_default();
        let record =
            text.and_then(|text| upstream::read_record(text, "the data file", local, &mut self.complaints, cx));

        let mut data = None;
        if let (Some(record), Some(offset)) = (record, offset) {
            let group = record.group;
            let position = Position { epoch: record.epoch, offset };
            data = Some((group, position));
            self.role_state.recall_known_commit(&std::mem::take(&mut self.commit_note), group, position);
            startup::restore_record(record, offset, &mut self.role_state, cx);
        }

        if !cx.settings.quorum.is_exact && cx.node.is_replica() {
            self.role_state.local.affiliation = Affiliation::Outside;
        }
        match self.role_state.local.affiliation.group() {
            Some(group) => startup::rejoin(now, group, Found { data, is_replayed, doubt }, &mut self.role_state, cx),
            None => startup::explain_wait(&self.role_state, cx),
        }
        startup::restore_ancestry(files, &mut self.role_state.local);
    }

    pub fn serve(&mut self, now: Now, is_empty: bool) {
        self.role_state.serve(now.fresh(), is_empty);
        self.life = Life::Running;
        self.round_ms = now.fresh();
        self.role_state.has_news = self.is_active();
    }

    /// Rule 59: begins a rollback if one is due. Call this before the append-only file starts its next job.
    #[inline]
    pub fn advance_rollback(&mut self, now: Now, aof: &mut Aof, cx: &mut Context) {
        if !self.rollback.is_due(cx) || self.life != Life::Running {
            return;
        }

        let has_begun = self.rollback.advance(now, aof, &self.role_state, cx);
        if has_begun {
            self.life = Life::Reloading;
        }
    }

    /// The load of a rollback has ended. Returns the files if their data is to be installed.
    pub fn reloaded(
        &mut self,
        now: Now,
        files: Result<Box<api::Loaded>, api::ReloadError>,
        cx: &mut Context,
    ) -> Result<aof::Opened, api::ReloadError> {
        if self.life == Life::Reloading {
            self.life = Life::Running;
        }
        self.role_state.has_news = true;
        // The server has refused the primary's probes, which says nothing about that primary.
        self.role_state.local.silence.note_probe(now.fresh());

        let opened = self.rollback.end(files, &mut self.role_state.local, cx)?;
        self.standby.data_replaced();
        self.counts.rollbacks += u64::from(rollback::report(&opened, cx));
        Ok(opened)
    }

    /// Called when the process is about to end. `is_clean` means that the files hold all data.
    pub fn stop(&mut self, is_clean: bool, cx: &mut Context) {
        let was_running = self.life == Life::Running;
        self.life = Life::Stopped;
        self.role_state.note_commit(cx);
        self.role_state.store_commit_note(true, cx);

        let local = &mut self.role_state.local;
        // A restart from a snapshot would not find the stored doubt.
        if is_clean
            && was_running
            && local.identity.doubt().is_none()
            && local.affiliation.is_bound()
            && let Some(position) = local.position(cx)
        {
            local.store(cx, local.file(Durability::Stopped(position)));
        }
    }

    // Events.

    pub fn handle(&mut self, now: Now, event: Event, cx: &mut Context) {
        let now_ms = now.fresh();
        match event {
            Event::Address { host, port } => self.role_state.local.addresses.announce((host, port)),
            Event::Zone(zone) => self.role_state.local.place.set_zone(zone),
            Event::Record(text) => {
                if let Some(record) = upstream::accept_record(&text, &self.role_state, &mut self.complaints, cx) {
                    self.upstream.record_arrived(now, record, &mut self.role_state, cx);
                    self.mark_standbys(cx);
                }
            }
            Event::Ancestry(text) => self.role_state.local.ancestry.adopt(&text),
            Event::Acknowledged { replica, holding, epoch } => {
                let is_news = self.hear_acknowledgement(now, replica, holding, epoch, cx);
                if !is_news {
                    return;
                }
            }
            Event::Arriving { replica, offset } => {
                let RoleState { role: Role::Leader(leader), local, .. } = &mut self.role_state else { return };
                match self.voters.id_of(replica).zip(local.affiliation.record()) {
                    Some((id, record)) if record.lists(id) => leader.note_arrival(now_ms, id, offset),
                    Some((id, _)) => leader.note_work(id),
                    None => {}
                }
            }
            Event::Answered { link, line } if Checks::owns(link) => {
                self.role_state.local.checks.answered(link, &line, cx)
            }
            Event::Closed { link, .. } if Checks::owns(link) => self.role_state.local.checks.closed(link),
            Event::Answered { link, line } => {
                let Some(exchange) = self.role_state.local.peers.answered(cx, link, &line) else { return };
                self.hear_answer(now, exchange, cx);
            }
            Event::Closed { link, miss, is_hangup, why } => {
                let local = &mut self.role_state.local;
                if let Some(address) = local.peers.closed(cx, link, miss, is_hangup, &why) {
                    local.note_hangup(now_ms, address, cx);
                }
            }
            Event::Shard(order) => shard::carry_out(&mut self.role_state, now, order, cx),
            Event::DamagedVoterFile => {
                cx.warn("Commit quorum: the voter file is damaged, and is written again. Check the disk");
                self.role_state.local.identity.note_damaged_file();
                self.counts.damages += 1;
            }
            Event::Stored { is_stored } => {
                self.role_state.local.disk.note_end_of_store();
                let must_remove_file = self.role_state.local.identity.end_store(now_ms, is_stored);
                if must_remove_file && self.life == Life::Running {
                    self.role_state.local.store(cx, None);
                    // Outside a group, no acknowledgement waits for a store.
                    if !self.role_state.is_bound() {
                        cx.push(api::Action::Quorum(Action::AwaitStores));
                    }
                }
            }
        }

        self.role_state.has_news = self.is_active();
    }

    /// Rules 5 and 6: handles a replica's acknowledgement. Returns false if it was ignored, or if this server is not the primary.
    #[inline]
    fn hear_acknowledgement(
        &mut self,
        now: Now,
        replica: ReplicaId,
        holding: Holding,
        epoch: u64,
        cx: &mut Context,
    ) -> bool {
        let Holding { offset, .. } = holding;
        if !matches!(&self.role_state.role, Role::Leader(leader) if !leader.predates_group(offset)) {
            return false;
        }
        if cx.node.replicas().get(replica).is_some_and(repl::Progress::is_standby) {
            return false;
        }

        let Some(id) = self.voters.note_acknowledgement(replica) else { return false };
        self.role_state.observe_epoch(now, epoch, "a replica", cx);

        let RoleState { role: Role::Leader(leader), local, .. } = &mut self.role_state else { return false };
        let record = local.affiliation.record().expect("a primary has its record");
        if epoch == record.epoch && offset <= cx.node.offset() && cx.node.replicas().get(replica).is_some() {
            cx.node.contact_mut(replica, "").is_member = true;
            leader.acknowledge(now.fresh(), id, holding, record.lists(id));
        }
        true
    }

    /// Handles another member's answer to a request from this server.
    fn hear_answer(&mut self, now: Now, exchange: Exchange, cx: &mut Context) {
        if self.life == Life::Loading {
            if let Reply::History(state, history) = &exchange.reply {
                self.fork_search.hear(state, history, &self.role_state.local, cx);
            }
            return;
        }

        upstream::yield_to_twin(&exchange, &mut self.role_state, cx);
        if let Some(state) = exchange.reply.state() {
            self.role_state.observe_peer(now, state, cx);
        }

        let now_ms = now.fresh();
        let RoleState { role, local, .. } = &mut self.role_state;
        match (role, &exchange.request, &exchange.reply) {
            (_, _, Reply::Peers(state, found, unix_s)) => {
                local.addresses.hear_survey(now_ms, state.id, found.clone(), &local.affiliation);
                if let Some(unix_s) = unix_s {
                    local.time_of_day.hear(now, exchange.sent_ms, state.id, *unix_s);
                    local.time_of_day.judge(now_ms, local.identity.id(), local.affiliation.voters());
                }
            }
            (_, Request::Standby(_), Reply::Source(primary, source, commit)) => {
                let advice = (source.clone(), *commit);
                self.standby.hear_source(now, exchange.address, *primary, advice, &mut self.role_state, cx);
            }
            (_, Request::Standby(_), _) => self.standby.hear_refusal(&exchange.address),
            (_, Request::Leave { .. }, reply) if matches!(self.departure, Departure::Asked(_)) => {
                self.departure.hear(reply, cx);
            }
            (Role::Leader(leader), &Request::Probe { group, epoch, .. }, &Reply::Alive(number, id)) => {
                let record = local.affiliation.record().expect("a primary has its record");
                if group == record.group && epoch == record.epoch {
                    leader.probes.answered(now_ms, record, local.id(), id, number);
                }
                leader.probes.retry();
            }
            (Role::Leader(leader), ..) => leader.probes.retry(),
            (Role::Follower(_, election), ..) => election.hear(now_ms, exchange, local),
        }
    }

    pub fn forget_client(&mut self, client: ReplicaId) {
        self.voters.forget(client);
    }

    // The link to the primary.

    /// This server's state, which the handshake sends to the primary.
    pub fn introduction(&mut self, now: Now, cx: &Context) -> String {
        let state = self.role_state.peer_state(now.fresh(), cx);
        if let Role::Follower(follower, _) = &mut self.role_state.role {
            follower.introduced(&state, cx);
        }
        state.to_string()
    }

    /// Judges the primary's answer to the introduction, if it has come.
    pub fn judge_source(&mut self, now: Now, cx: &mut Context) {
        upstream::judge_source(now, &mut self.role_state, &self.voters, &mut self.rollback, cx);
    }

    /// Notes whether the current options let the data differ from the primary's stream. Called before the options change.
    pub fn note_settings(&mut self, cx: &Context) {
        self.upstream.note_settings(cx);
    }

    /// A full sync has replaced the data.
    pub fn data_replaced(&mut self, now: Now, text: Option<&str>, cx: &mut Context) {
        let record = text.and_then(|text| upstream::accept_record(text, &self.role_state, &mut self.complaints, cx));
        self.standby.data_replaced();
        self.upstream.data_replaced(now, record, &mut self.role_state, cx);
    }

    // Peers.

    /// `REPLCONF quorum`.
    pub fn introduce(
        &mut self,
        now: Now,
        client: ReplicaId,
        from: Introduction,
        cx: &mut Context,
    ) -> Result<String, PeerError> {
        let Some(state) = PeerState::parse(from.state) else {
            let error = PeerError::Malformed(STATE_FORM);
            self.complaints.log(cx, from.seen_ip, error.to_string(), &[b"REPLCONF quorum", from.state]);
            return Err(error);
        };

        if self.life != Life::Running {
            return Err(PeerError::Loading);
        }

        let newcomer = Newcomer { client, state, from };
        newcomer.admit(now, &mut self.role_state, &mut self.voters, &mut self.complaints, cx)?;
        self.call_spares(now.fresh(), cx);

        let state = self.role_state.peer_state(now.fresh(), cx);
        Ok(match self.role_state.history(cx) {
            Some(history) => format!("{state} {history}"),
            None => state.to_string(),
        })
    }

    /// Whether this server has left its group since it answered this client's handshake (rule 2).
    pub fn has_left_since_handshake(&self, client: ReplicaId) -> bool {
        self.voters.has_left_since_handshake(client, &self.role_state.local)
    }

    /// Whether this client is the candidate that has this server's promise (rule 9).
    pub fn may_fetch(&self, client: ReplicaId) -> bool {
        self.role_state.is_bound()
            && self.voters.id_of(client).is_some_and(|id| self.role_state.local.identity.candidate() == Some(id))
    }

    /// `QUORUM`.
    pub fn answer(&mut self, now: Now, request: PeerRequest, cx: &mut Context) -> PeerAnswer {
        if request.has_right && self.life != Life::Running {
            return PeerAnswer::Error(PeerError::Loading);
        }

        let parsed = if request.has_right { Request::parse(request.words) } else { Err(PeerError::NoRight) };
        let is_handover = matches!(parsed, Ok(Request::Stand { .. }));
        match parsed.and_then(|parsed| {
            requests::serve(now, parsed, request.seen_ip, &mut self.role_state, &mut self.voters, &mut self.standby, cx)
        }) {
            Ok(answer) => answer,
            Err(PeerError::OtherGroup) if !is_handover => {
                // The first probe may overtake the group's first record, and the last probe may arrive after the closing record.
                if self.role_state.is_bound() || !cx.node.is_linked() {
                    self.complain(&request, PeerError::OtherGroup, cx);
                }
                requests::refusal(now, &self.role_state, cx)
            }
            Err(error) => {
                self.complain(&request, error, cx);
                PeerAnswer::Error(error)
            }
        }
    }

    fn complain(&mut self, request: &PeerRequest, error: PeerError, cx: &mut Context) {
        let mut words: Vec<&[u8]> = vec![b"QUORUM"];
        words.extend(request.words.iter().take(8));
        self.complaints.log(cx, request.seen_ip, error.to_string(), &words);
    }

    // A round.

    /// See [`Member::note_running`](crate::Member::note_running).
    #[inline]
    pub fn note_running(&mut self, boot_ms: BootTime) -> bool {
        let before_ms = self.ran_ms.replace(boot_ms);
        let Role::Leader(leader) = &mut self.role_state.role else { return true };
        leader.note_running(before_ms, boot_ms)
    }

    /// The offset and the probe that this round's replies wait for, if any. `boot_ms` was read after the batch.
    #[inline]
    pub fn barrier(&mut self, boot_ms: BootTime, cx: &Context) -> Option<CommitPoint> {
        let boot_ms = self.advance_lease_clock(boot_ms);
        match &mut self.role_state.role {
            _ if self.role_state.gives_up => Some(CommitPoint::ALL),
            Role::Leader(leader) => Some(CommitPoint {
                offset: cx.node.offset(),
                probe: leader.probes.needed(cx.settings.quorum.reads, boot_ms),
            }),
            Role::Follower(..) => None,
        }
    }

    /// Rule 16: returns the time at which to check the lease.
    /// That is the time after the batch, since a stall during the batch may have outlasted the lease.
    #[inline]
    fn advance_lease_clock(&mut self, boot_ms: BootTime) -> BootTime {
        if breaks(Mutant::QuorumClockBeforeBatch) {
            return std::mem::replace(&mut self.boot_ms, boot_ms);
        }
        self.boot_ms = boot_ms;
        boot_ms
    }

    /// Acknowledges (as a follower) or commits (as the primary) as much of the stream as the append-only file allows.
    #[inline]
    pub fn count(&mut self, now: Now, aof: &Aof, cx: &mut Context) {
        if self.life != Life::Running {
            return;
        }

        let local = &mut self.role_state.local;
        let now_ms = now.fresh();
        self.role_state.has_news = false;
        let last_round_ms = std::mem::replace(&mut self.round_ms, now_ms);
        if now_ms - last_round_ms > Timer::Stall.ms() {
            self.awake_ms = now_ms;
            local.silence.note_own_stall(now_ms);
        }

        local.affiliation.raise_floor(&cx.node);
        let has_position = local.position(cx).is_some();
        let is_stale = has_position && local.identity.is_file_stale(aof, &cx.settings.aof);
        if local.affiliation.is_bound() && (is_stale || local.identity.lacks_file(now_ms)) {
            local.store_changes(now_ms, aof, cx);
        }

        let is_counted = has_position && (cx.node.is_linked() || matches!(self.role_state.role, Role::Leader(_)));
        let holding = is_counted.then(|| local.acknowledge(aof, cx)).flatten();
        match &mut self.role_state.role {
            Role::Leader(leader) => leader.count(now_ms, holding, local, cx),
            Role::Follower(follower, _) => follower.acknowledge(holding, local, cx),
        }
    }

    /// Everything else that is due at the end of a round.
    #[inline]
    pub fn advance(&mut self, now: Now, process: Process, cx: &mut Context) {
        if self.life != Life::Running {
            return;
        }
        if self.role_state.leads() {
            self.advance_leader(now, process.held, cx);
        } else if self.role_state.is_bound() {
            self.advance_follower(now, process, cx);
        }

        if self.role_state.leads() {
            // What the server knew as a standby would be outdated after its step-down.
            self.standby = Standby::default();
        }
        self.notifier.follow_role(now.fresh(), self.role_state.leads(), &self.role_state.local, cx);
    }

    /// A primary probes (rule 16), times out (rule 17), ends its group (rule 12) or hands over (rule 11).
    #[inline]
    fn advance_leader(&mut self, now: Now, held: Held, cx: &mut Context) {
        let now_ms = now.fresh();
        let RoleState { role: Role::Leader(leader), local, gives_up, has_news, .. } = &mut self.role_state else {
            unreachable!("the server leads")
        };

        let confirmed = leader.probes.confirmed();
        leader.probe(now_ms, self.boot_ms, held, local, cx);
        // A lone voter confirms its own probe. No answer will trigger the round that releases the replies, so request that round here.
        *has_news |= leader.probes.confirmed() > confirmed;

        *gives_up = now_ms - self.awake_ms >= Timer::Stall.ms() && leader.time_out(now_ms, held, &mut self.counts, cx);
        *gives_up |= leader.review_storage(now_ms, local, cx);

        let is_handing_over = cx.node.failover_stage() == Stage::WaitForSync;
        let has_answered = leader.poll_handover_replies(now_ms, is_handing_over, held);
        let has_committed_all = leader.commit() == Some(cx.node.offset());

        let record = local.affiliation.record().expect("a primary has its record");
        if record.is_closing() && leader.is_settled() {
            let closing = record.clone();
            self.role_state.close(closing, cx);
        } else if is_handing_over {
            let mut passed_over = self.voters.leaving_addresses(record, local, &cx.node);
            passed_over.extend(succession::unfit_addresses(now_ms, leader, local, &self.voters, cx));
            self.role_state.hand_over(now, has_committed_all && has_answered, passed_over, cx);
        }
    }

    /// A follower finishes its step-down (rule 10), or takes the next step of an election (rule 7).
    #[inline]
    fn advance_follower(&mut self, now: Now, process: Process, cx: &mut Context) {
        if !cx.node.is_replica() {
            if !cx.engine.script_suspended {
                cx.node.resign(now.ms, None);
                // Close the clients again: the script's reply may have been produced after the other replies were given up.
                cx.push(api::Action::Quorum(Action::CloseClients));
            }
            return;
        }

        if process.aof.awaits_snapshot() {
            // Winning an election changes the data's position, so the election waits for the next round, after the snapshot.
            self.role_state.has_news = true;
            return;
        }

        let now_ms = now.fresh();
        if process.aof.failure().is_some() && self.role_state.local.fitness.ailment().is_none() {
            // The server must not campaign before the next tick has seen the failure.
            let is_awake = now_ms - self.awake_ms >= Timer::Stall.ms();
            succession::examine(now_ms, is_awake, &mut self.role_state, process.aof, cx);
        }

        let awaits_other_sites = self.role_state.awaits_other_sites(now_ms);
        let RoleState { role: Role::Follower(follower, election), local, .. } = &mut self.role_state else {
            unreachable!("the server follows")
        };
        if cx.node.is_linked() && !election.is_candidate() {
            follower.note_link();
        }

        if !election.is_due(now_ms, local, cx) {
            return;
        }

        let situation = &follower.situation(now, election, local, cx);
        let inputs = ElectionInputs {
            now_ms,
            round: now.round(),
            situation,
            is_stopping: process.is_stopping,
            awaits_other_sites,
        };
        if let Some(decision) = election.step(inputs, local, &mut self.counts, cx) {
            self.role_state.decide(now, decision, cx);
        }
    }

    /// The work of a tick, also outside a group.
    pub fn tick(&mut self, now: Now, aof: &Aof, cx: &mut Context) {
        if self.life == Life::Loading {
            self.fork_search.tick(now.fresh(), &mut self.role_state.local, cx);
        }
        if self.life != Life::Running {
            return;
        }

        let withholds = self.role_state.withholds_heartbeats(cx) && !breaks(Mutant::QuorumBeatsAfterGap);
        cx.node.withhold_heartbeats(withholds);

        let now_ms = now.fresh();
        let state = self.role_state.peer_state(now_ms, cx);
        self.role_state.note_commit(cx);
        self.role_state.store_commit_note(false, cx);

        let is_awake = now_ms - self.awake_ms >= Timer::Stall.ms() && now_ms - self.round_ms <= Timer::Stall.ms();
        let local = &mut self.role_state.local;
        // Keep a damaged voter file: nothing else stops the next start from serving outside its group.
        // The file of a group that this run has left must go, even if the server now waits for another.
        let awaits_group = !local.affiliation.is_bound() && self.role_state.intent == Intent::AwaitGroup;
        if !awaits_group || local.identity.has_failed_store() {
            local.store_changes(now_ms, aof, cx);
        }

        // Outside a group no round notes the time, so the server never counts as awake.
        if is_awake || !local.affiliation.is_bound() {
            local.peers.tick(now_ms, local.patience, cx);
        }
        local.expire_refusal(now_ms);
        local.check_for_crash(now_ms, cx);
        local.addresses.survey(now_ms, local.identity.id(), &local.affiliation, &mut local.peers, cx);

        succession::examine(now_ms, is_awake, &mut self.role_state, aof, cx);
        self.call_spares(now_ms, cx);
        if !self.role_state.is_waking() {
            self.switch.tick(now, &mut self.role_state, &self.voters, cx);
        }
        if self.role_state.leads() {
            self.tick_leader(now, is_awake, cx);
        } else {
            self.standby.tick(now_ms, state, &mut self.role_state.local, cx);
            self.tick_follower(now, &state, is_awake, cx);
        }

        self.conversion.tick(&self.role_state.local, cx);
        self.absence.tick(now, &self.role_state, cx);
        self.returns.tick(now, &self.role_state, &self.voters, cx);
        self.mark_standbys(cx);
        if !self.role_state.is_bound() {
            self.seed_search.tick(now, &mut self.role_state, cx);
        }
        self.notifier.update(now_ms, self.role_state.leads(), &self.role_state.local, cx);
    }

    /// Rules 12 and 13. A founder calls even before `QUORUM FOUND`, whose reply names the replicas that refuse the request.
    fn call_spares(&mut self, now_ms: FreshTime, cx: &mut Context) {
        if self.role_state.leads() || !self.role_state.is_bound() && !cx.node.is_replica() && self.role_state.size > 0 {
            calls::call_spares(now_ms, &self.voters, &mut self.role_state.local, cx);
        }
    }

    fn tick_follower(&mut self, now: Now, state: &PeerState, is_awake: bool, cx: &mut Context) {
        let now_ms = now.fresh();
        let is_bound = self.role_state.is_bound();
        let Role::Follower(follower, election) = &mut self.role_state.role else { unreachable!("the server follows") };

        // After a stall the round's clock is behind, so the bytes would seem more recent than they are. A candidate's bytes do not come
        // from a primary.
        if let Some(link) = cx.node.link().filter(|link| link.is_up() && is_awake && !election.is_candidate()) {
            self.role_state.local.silence.note_stream(now_ms + (link.heard_ms() - now.ms));
        }

        if self.role_state.farewell_until_ms.is_some_and(|until_ms| now_ms >= until_ms) {
            self.role_state.farewell_until_ms = None;
            follower.acknowledge(None, &self.role_state.local, cx);
        }
        if !is_bound && (cx.node.is_linked() || !cx.node.is_replica()) {
            follower.note_link();
        }
        if follower.is_misknown(state, cx) {
            cx.node.drop_link(now.ms, Some(0));
        }

        // Rules 38 and 61: the primary cannot close a link behind another server.
        if let Some(removed) = self.voters.removed_replica(&self.role_state.local, &cx.node) {
            cx.push(api::Action::Replication(repl::Action::CloseReplica(removed)));
        }

        let stage = cx.node.failover_stage();
        if is_bound {
            if stage == Stage::InProgress && now_ms - self.role_state.stepped_down_ms > Timer::Handover.ms() {
                cx.node.abort_failover(now.ms, "the target has not won in time");
            }
        } else if !cx.node.is_replica()
            && stage == Stage::None
            && !self.role_state.gives_up
            && self.role_state.may_found(cx)
        {
            founding::found(now, &mut self.role_state, &self.voters, cx);
        }
    }

    /// A primary changes the list of voters (rule 12), or gives way if it cannot serve (rules 18 and 58).
    fn tick_leader(&mut self, now: Now, is_awake: bool, cx: &mut Context) {
        let Role::Leader(leader) = &mut self.role_state.role else { return };
        let Some(record) = self.role_state.local.affiliation.record() else { return };

        let now_ms = now.fresh();
        leader.retain(|id| record.lists(id) || self.voters.is_connected(id));
        if let Some(twin) = self.voters.later_twin(&cx.node) {
            cx.push(api::Action::Replication(repl::Action::CloseReplica(twin)));
        }

        // The link stays until the removal is committed, so the removed machine usually gets the record too.
        if let Some(removed) = self.voters.removed_replica(&self.role_state.local, &cx.node)
            && leader.is_settled()
        {
            cx.push(api::Action::Replication(repl::Action::CloseReplica(removed)));
        }

        if self.voters.is_copying(record, &cx.node) {
            leader.note_full_sync(now_ms);
        }
        leader.time_stalls(now_ms, cx.node.offset());
        if is_awake {
            succession::give_way(now, &mut self.role_state, &self.voters, cx);
        }

        let Role::Leader(leader) = &mut self.role_state.role else { return };
        if cx.node.failover_stage() == Stage::None
            && !leader.is_waking()
            && let Some((record, why)) =
                self.voters.next_record(now, self.role_state.size, leader, &mut self.role_state.local, cx)
        {
            cx.notice(format!("Commit quorum: {why}: {}", record.abridged()));
            leader.append(now_ms, record, &mut self.role_state.local, cx);
        }
    }
}
