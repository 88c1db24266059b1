//! A server's commit quorum as a whole: it judges what comes in, gives it to the [`RoleState`], and orders the steps of a round.
//!
//! Outside a group the node decides its role as it does without the option, and nothing here runs in a round.

use super::affiliation::Affiliation;
use super::api::{Action, Event, Introduction, PeerAnswer, PeerError, PeerRequest, Start};
use super::complaints::Complaints;
use super::config_entry::{CONFIG_FORM, ConfigEntry, Id, Position, Voter, is_address};
use super::election::{Election, ElectionInputs, Order};
use super::follower::Follower;
use super::force::{self, Sighting};
use super::identity::Found;
use super::leader::Origin;
use super::local::{LocalVoter, fresh_ms};
use super::role::{Intent, Role, RoleState};
use super::shard;
use super::timers::Timer;
use super::voter_file::Durability;
use super::voters::Voters;
use super::wire::{PeerRole, PeerState, Reply, Request, SEEN_HOST, STATE_FORM};
use crate::api::{self, Now};
use crate::commit::{CommitPoint, Held};
use crate::context::Context;
use aof::Aof;
use repl::mutants::{Mutant, breaks};
use repl::{ReplicaId, Stage};

/// While more replies than this wait, and one has waited for [`Timer::Congestion`], data commands are refused. Bytes.
const HELD_BYTES_MAX: usize = 256 << 20;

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
    /// The voter file names the position of the stop.
    Stopped,
}

/// A server's part in a commit quorum, from its start to its stop.
#[derive(Debug)]
pub(crate) struct Quorum {
    pub role_state: RoleState,
    voters: Voters,
    complaints: Complaints,
    life: Life,
    /// Since the last full sync, an option has allowed this replica's data to differ from the stream.
    may_differ: bool,
    /// The last round, and the end of the last stall.
    round_ms: i64,
    awake_ms: i64,
    /// The clock of leases after the last batch.
    boot_ms: i64,
}

impl Quorum {
    pub fn new(entropy: [u8; 20]) -> Self {
        Self {
            role_state: RoleState::new(entropy),
            voters: Voters::default(),
            complaints: Complaints::default(),
            life: Life::Loading,
            may_differ: false,
            round_ms: 0,
            awake_ms: 0,
            boot_ms: 0,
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

    /// How long the driver may wait, milliseconds.
    pub fn waits_ms(&self, now: Now, cx: &Context) -> Option<i64> {
        let now_ms = fresh_ms(now);
        let at_ms = match &self.role_state.role {
            _ if self.life != Life::Running => None,
            _ if self.role_state.has_news || self.role_state.gives_up && !cx.engine.script_suspended => Some(now_ms),
            Role::Leader(leader) => leader
                .not_before_ms()
                .filter(|at_ms| *at_ms > self.round_ms)
                .into_iter()
                .chain([leader.probes.next_ms()])
                .min(),
            Role::Follower(_, election) if self.role_state.is_bound() && cx.node.is_replica() => {
                election.next_ms(now_ms, &self.role_state.local, cx)
            }
            Role::Follower(..) => None,
        };
        at_ms.map(|at_ms| (at_ms - now_ms).max(0))
    }

    /// The other members that `FORCE` would ask, and what they have answered last.
    pub fn sightings(&self) -> Vec<Sighting> {
        force::sightings(&self.role_state.local)
    }

    pub fn reset_stats(&mut self) {
        self.role_state.local.counts = Default::default();
    }

    // The start and the stop.

    /// Returns whether the last run was in a group.
    pub fn start(&mut self, now: Now, start: Start) -> bool {
        self.role_state.size = start.voters;
        self.role_state.local.probed_ms = fresh_ms(now);
        self.role_state.intent = if start.voters > 0 { Intent::AwaitGroup } else { Intent::Serve };
        let has_file = start.voter_file.is_some();
        let remembered = Id::parse(&start.group).filter(|_| start.voters > 0);
        if let Some(file) = self.role_state.local.identity.start(start) {
            self.role_state.local.affiliation = Affiliation::Joining { group: file.group, peers: file.peers.clone() };
        } else if let Some(group) = remembered {
            self.role_state.local.affiliation = Affiliation::Joining { group, peers: Vec::new() };
        } else if has_file {
            // Without a record nothing else would keep the server from serving what is left.
            self.role_state.intent = Intent::AwaitGroup;
        }
        has_file
    }

    /// The files are read, and the node is about to restore their position, which ends at `offset`.
    pub fn loaded(&mut self, now: Now, text: Option<&str>, offset: Option<u64>, is_replayed: bool, cx: &mut Context) {
        let config = text.and_then(|text| self.read_config(text, "the data file", cx)).zip(offset);
        let data =
            config.as_ref().map(|(config, offset)| (config.group, Position { epoch: config.epoch, offset: *offset }));
        if config.as_ref().is_some_and(|(config, _)| Some(config.group) != self.role_state.local.affiliation.group()) {
            self.role_state.local.identity.forget_epochs();
        }
        match config {
            Some((config, _)) if config.is_closing() => self.role_state.local.affiliation = Affiliation::Closed(config),
            Some((config, offset)) if cx.settings.quorum.is_exact => {
                self.role_state.local.identity.observe_primary(config.epoch);
                self.role_state.size = config.size;
                self.role_state.local.affiliation = Affiliation::member(config, offset);
            }
            Some((config, _)) => {
                self.role_state.local.affiliation = Affiliation::Joining { group: config.group, peers: Vec::new() }
            }
            None => {}
        }
        if !cx.settings.quorum.is_exact && cx.node.is_replica() {
            self.role_state.local.affiliation = Affiliation::Outside;
        }
        let Some(group) = self.role_state.local.affiliation.group() else {
            if self.role_state.intent == Intent::AwaitGroup && !cx.node.is_replica() {
                cx.notice(if self.role_state.size > 0 && !cx.settings.quorum.bootstraps {
                    "Commit quorum: this server serves no data until it has joined a group, or QUORUM FOUND has made it found one"
                } else if self.role_state.size > 0 {
                    "Commit quorum: this server serves no data until it has founded a group or has joined one"
                } else {
                    "Commit quorum: the voter file is damaged or another server's, so this server serves no data until it has joined a group. CONFIG SET quorum-voters 0 removes the file"
                });
            }
            return;
        };
        match self.role_state.local.identity.resume(Found { data, is_replayed }) {
            Ok(()) => {
                cx.notice(format!("Commit quorum: resuming in the group {group} as {}", self.role_state.local.id()))
            }
            Err(why) => cx.warn(format!(
                "Commit quorum: rejoining the group {group} with the new id {}, since {why}",
                self.role_state.local.id()
            )),
        }
        cx.node.set_elective(true);
        if !cx.node.is_replica() {
            cx.node.resign(now.ms, None);
            self.role_state.role = Role::Follower(Follower::deposed(), Election::default());
            // While it was loading, it has told them that it is the primary.
            cx.push(api::Action::Quorum(Action::CloseClients));
        }
    }

    pub fn serve(&mut self, now: Now, is_empty: bool) {
        self.role_state.has_keys = !is_empty;
        self.life = Life::Running;
        self.round_ms = fresh_ms(now);
        self.role_state.has_news = self.is_active();
    }

    /// The process is about to end. If it `is_clean`, its files hold all data.
    pub fn stop(&mut self, is_clean: bool, cx: &mut Context) {
        let was_running = std::mem::replace(&mut self.life, Life::Stopped) == Life::Running;
        if let Some(position) =
            self.role_state.local.position(cx).filter(|_| is_clean && was_running && self.role_state.is_bound())
        {
            self.role_state.local.store(cx, self.role_state.local.file(Durability::Stopped(position)));
        }
    }

    // Events.

    pub fn handle(&mut self, now: Now, event: Event, cx: &mut Context) {
        let now_ms = fresh_ms(now);
        match event {
            Event::Address { host, port } => self.role_state.local.announced = (host, port),
            Event::ConfigEntry(text) => self.config_arrived(now, &text, cx),
            Event::Acknowledged { replica, offset, epoch } => {
                let counts = matches!(&self.role_state.role, Role::Leader(leader) if !leader.predates_group(offset));
                let Some(id) = self.voters.id_of(replica).filter(|_| counts) else { return };
                self.role_state.observe_epoch(now, epoch, "a replica", cx);
                let (Role::Leader(leader), Some(config)) =
                    (&mut self.role_state.role, self.role_state.local.affiliation.config())
                else {
                    return;
                };
                if epoch == config.epoch && offset <= cx.node.offset() && cx.node.replicas().get(replica).is_some() {
                    cx.node.contact_mut(replica, "").is_member = true;
                    leader.acknowledge(now_ms, id, offset, config.lists(id));
                }
            }
            Event::Answered { link, line } => {
                let Some(exchange) = self.role_state.local.peers.answered(cx, link, &line) else { return };
                if let Some(state) = exchange.reply.state() {
                    self.role_state.observe_peer(now, state, cx);
                }
                match (&mut self.role_state.role, &exchange.request, &exchange.reply) {
                    (_, _, Reply::Peers(state, found)) => {
                        let LocalVoter { directory, affiliation, .. } = &mut self.role_state.local;
                        directory.hear(now_ms, state.id, found.clone(), affiliation.config());
                    }
                    (Role::Leader(leader), &Request::Probe { group, epoch, .. }, &Reply::Alive(number, id)) => {
                        let config = self.role_state.local.affiliation.config().expect("a primary has its record");
                        if (group, epoch) == (config.group, config.epoch) {
                            leader.probes.answered(now_ms, config, self.role_state.local.id(), id, number);
                        }
                        leader.probes.retry();
                    }
                    (Role::Leader(leader), ..) => leader.probes.retry(),
                    (Role::Follower(_, election), ..) => election.hear(now_ms, exchange, &self.role_state.local),
                }
            }
            Event::Closed { link, why } => self.role_state.local.peers.closed(cx, link, &why),
            Event::Shard(order) => shard::carry_out(&mut self.role_state, now, order, cx),
            Event::Stored { is_stored } => {
                if self.role_state.local.identity.end_store(now_ms, is_stored) && self.life == Life::Running {
                    self.role_state.local.store(cx, None);
                }
            }
        }
        self.role_state.has_news = self.is_active();
    }

    pub fn forget_client(&mut self, client: ReplicaId) {
        self.voters.forget(client);
    }

    // The link to the primary.

    /// What the handshake says about this server.
    pub fn introduction(&mut self, now: Now, cx: &Context) -> String {
        let state = self.role_state.peer_state(fresh_ms(now), cx);
        if let Role::Follower(follower, _) = &mut self.role_state.role {
            follower.introduced(&state, cx);
        }
        state.to_string()
    }

    /// Judges the primary's answer to the introduction, if it has come (rule 2).
    pub fn judge_source(&mut self, now: Now, cx: &mut Context) {
        let Some(line) = cx.node.source() else { return };
        let error = || base::private::reply_of_peer(line);
        if line.starts_with(b"-LOADING") || line.starts_with(b"-BUSY") && self.role_state.is_bound() {
            return cx.node.judge_source(now.ms, repl::SourceVerdict::NotYet(error()));
        }
        if line.starts_with(b"-NO") && self.role_state.is_bound() {
            // Any product may answer so.
            let why = format!("The primary refuses REPLCONF: {} (check masterauth and masteruser)", error());
            return cx.node.judge_source(now.ms, repl::SourceVerdict::Refuse(why));
        }
        let source = line.strip_prefix(b"+").and_then(PeerState::parse);
        if source.is_none()
            && !self.role_state.local.is_listed()
            && self.role_state.local.affiliation.last_config().is_some() | self.role_state.is_bound()
        {
            self.role_state.leave("its primary is a server that knows no commit quorum", cx);
        }
        if let Role::Follower(follower, election) = &mut self.role_state.role {
            follower.answered(source);
            let is_relayed = source.is_some_and(|source| {
                source.role == PeerRole::Follower && source.silent_ms < Timer::PrimaryAlive.ms() as u64
            });
            if is_relayed && self.role_state.local.is_listed() && !election.is_candidate() {
                cx.warn(
                    "Commit quorum: this voter does not count, since it follows a replica. Point it at the primary",
                );
            }
        }
        let mut verdict = repl::SourceVerdict::Resume;
        if cx.settings.quorum.is_exact || self.role_state.is_bound() {
            let group = source.filter(|source| source.position.is_some()).and_then(|source| source.open_group());
            if let Some(group) = group.filter(|_| !self.role_state.is_bound()) {
                if matches!(self.role_state.local.affiliation, Affiliation::Closed(_)) {
                    self.role_state.leave("", cx);
                }
                self.role_state.join_group(now, group, cx);
                cx.node
                    .primary()
                    .cloned()
                    .filter(is_address)
                    .into_iter()
                    .for_each(|at| self.role_state.local.affiliation.add_peer(at));
            }
            source.iter().for_each(|source| self.role_state.observe_peer(now, source, cx));
            if breaks(Mutant::QuorumEpochFromHandshake) {
                source
                    .and_then(|source| source.position)
                    .into_iter()
                    .for_each(|at| self.role_state.local.identity.observe_primary(at.epoch));
            }
            self.role_state.local.affiliation.raise_floor(&cx.node);
            verdict = self.role_state.local.affiliation.judge(source.as_ref());
            if source.is_some_and(|source| self.role_state.local.affiliation.is_covered_by(&source)) {
                cx.node.vouch_for_source();
            }
        }
        cx.node.judge_source(now.ms, verdict);
    }

    fn read_config(&mut self, text: &str, from: &str, cx: &mut Context) -> Option<ConfigEntry> {
        let config =
            ConfigEntry::parse(text).filter(|config| config.epoch <= self.role_state.local.identity.epoch_max());
        if config.is_none() {
            self.complaints.log(cx, from, format!("expected {CONFIG_FORM}"), &[text.as_bytes()]);
        }
        config
    }

    /// The record of the primary's stream or data, unless this server only follows.
    fn accept_config(&mut self, text: &str, cx: &mut Context) -> Option<ConfigEntry> {
        let Role::Follower(follower, _) = &self.role_state.role else { return None };
        if follower.follows_stranger(cx) {
            return None;
        }
        if !cx.settings.quorum.is_exact {
            let why = "an option lets this replica's data differ from the stream, so it only follows";
            self.complaints.log(cx, "the primary", why.into(), &[text.as_bytes()]);
            return None;
        }
        self.read_config(text, "the primary", cx)
    }

    fn config_arrived(&mut self, now: Now, text: &str, cx: &mut Context) {
        let Some(config) = self.accept_config(text, cx) else { return };
        let is_foreign = self.role_state.local.affiliation.group().is_some_and(|group| group != config.group);
        if is_foreign {
            // The group has ended and another one was founded, both within one batch.
            self.role_state.leave("the primary's stream has the record of another group", cx);
        }
        self.role_state.adopt(now, config, cx);
        if self.may_differ && self.role_state.is_bound() && cx.node.is_linked() {
            cx.notice("Commit quorum: a full sync follows, since an option has allowed this replica's data to differ");
            cx.node.drop_link(now.ms, Some(0));
            cx.node.data_differs(now.ms);
        }
    }

    /// Takes note of the options that are in force, before they change.
    pub fn note_settings(&mut self, cx: &Context) {
        self.may_differ |= !cx.settings.quorum.is_exact && cx.node.is_replica();
    }

    /// A full sync has replaced the data.
    pub fn data_replaced(&mut self, now: Now, text: Option<&str>, cx: &mut Context) {
        let config = text.and_then(|text| self.accept_config(text, cx));
        let is_expected = self
            .role_state
            .local
            .affiliation
            .group()
            .is_none_or(|group| config.as_ref().is_some_and(|new| new.group == group));
        if !is_expected || !self.role_state.local.affiliation.is_continued_by(config.as_ref(), cx.node.offset()) {
            self.role_state.leave("the data of the full sync does not continue its own", cx);
        }
        self.role_state.local.identity.data_replaced();
        self.role_state.has_keys = true;
        self.may_differ = false;
        config.into_iter().for_each(|config| self.role_state.adopt(now, config, cx));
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
        let (ours, theirs) = (self.role_state.local.affiliation.group(), state.open_group());
        let founds = ours.is_none()
            && self.role_state.size > 0
            && !cx.node.is_replica()
            && !breaks(Mutant::QuorumFoundsBesideGroup);
        if self.life != Life::Running {
            return Err(PeerError::Loading);
        } else if !from.has_right || ours.is_some() && theirs.is_some() && ours != theirs {
            let error = if from.has_right { PeerError::OtherGroup } else { PeerError::NoRight };
            if self.role_state.size > 0 {
                self.complaints.log(cx, from.seen_ip, error.to_string(), &[b"REPLCONF quorum", from.state]);
            }
            self.voters.forget(client);
            return Ok(self.role_state.peer_state(fresh_ms(now), cx).to_string());
        } else if let Some(group) = theirs
            && ours.is_none()
            && !cx.node.is_replica()
            && !breaks(Mutant::QuorumFoundsBesideGroup)
            && self.role_state.accept_claim(group, cx)
        {
            self.role_state.join_group(now, group, cx);
        } else if let Some(group) = theirs.filter(|_| founds && self.role_state.intent == Intent::Serve) {
            cx.warn(format!(
                "Commit quorum: no group is founded, since a replica at {} belongs to the group {group}",
                from.seen_ip
            ));
            self.role_state.intent = Intent::Refrain;
        }
        if let Some(contact) = cx.node.replicas().contact(client).filter(|_| theirs.is_some()) {
            let address = Some((contact.ip().to_owned(), contact.port)).filter(is_address);
            address.into_iter().for_each(|address| self.role_state.local.affiliation.add_peer(address));
        }
        self.role_state.observe_peer(now, &state, cx);
        self.voters.introduce(client, state, from.own_ip);
        Ok(self.role_state.peer_state(fresh_ms(now), cx).to_string())
    }

    /// Whether this client is the candidate that has our promise (rule 9).
    pub fn may_fetch(&self, client: ReplicaId) -> bool {
        self.role_state.is_bound()
            && self.voters.id_of(client).is_some_and(|id| self.role_state.local.identity.candidate() == Some(id))
    }

    /// `QUORUM`.
    pub fn answer(&mut self, now: Now, request: PeerRequest, cx: &mut Context) -> PeerAnswer {
        let parsed = match () {
            () if !request.has_right => Err(PeerError::NoRight),
            () if self.life != Life::Running => return PeerAnswer::Error(PeerError::Loading),
            () => Request::parse(request.words),
        };
        let complain = |this: &mut Self, error: PeerError, cx: &mut Context| {
            let words: Vec<&[u8]> = [&b"QUORUM"[..]].into_iter().chain(request.words.iter().copied().take(8)).collect();
            this.complaints.log(cx, request.seen_ip, error.to_string(), &words);
        };
        let is_stand = matches!(parsed, Ok(Request::Stand { .. }));
        match parsed.and_then(|parsed| self.serve_peer(now, parsed, request.seen_ip, cx)) {
            Ok(Some(answer)) => answer,
            Err(PeerError::OtherGroup) if !is_stand => {
                // A first probe may overtake the first record, and a last one the closing record.
                if self.role_state.is_bound() || !cx.node.is_linked() {
                    complain(self, PeerError::OtherGroup, cx);
                }
                PeerAnswer::Line(Reply::Refused(self.role_state.peer_state(fresh_ms(now), cx)).to_string())
            }
            Ok(None) => PeerAnswer::Line(Reply::Refused(self.role_state.peer_state(fresh_ms(now), cx)).to_string()),
            Err(error) => {
                complain(self, error, cx);
                PeerAnswer::Error(error)
            }
        }
    }

    /// Returns no answer for a refusal.
    fn serve_peer(
        &mut self,
        now: Now,
        request: Request,
        seen_ip: &str,
        cx: &mut Context,
    ) -> Result<Option<PeerAnswer>, PeerError> {
        let (now_ms, line) = (fresh_ms(now), |reply: Reply| Ok(Some(PeerAnswer::Line(reply.to_string()))));
        let (group, epoch) = match request {
            Request::Status => return line(Reply::State(self.role_state.peer_state(now_ms, cx))),
            Request::Peers { group, sender } => return line(self.answer_peers(now_ms, group, sender, seen_ip, cx)),
            Request::Elect { group, epoch, .. }
            | Request::Probe { group, epoch, .. }
            | Request::Stand { group, epoch } => (group, epoch),
        };
        if epoch > self.role_state.local.identity.epoch_max() {
            return Err(PeerError::Epoch);
        }
        if matches!(request, Request::Probe { .. })
            && !self.role_state.is_bound()
            && !cx.node.is_linked()
            && cx.settings.quorum.is_exact
        {
            // The closing record of a deposed primary may never have committed.
            let was_reopened = self
                .role_state
                .local
                .affiliation
                .last_config()
                .is_some_and(|last| last.group == group && last.epoch < epoch);
            if was_reopened && cx.node.is_replica()
                || cx.node.link().and_then(repl::Link::receiving).is_none() && self.role_state.accept_claim(group, cx)
            {
                self.role_state.leave("", cx);
                self.role_state.join_group(now, group, cx);
            }
        }
        if self.role_state.local.affiliation.group() != Some(group) {
            return Err(PeerError::OtherGroup);
        }
        match request {
            Request::Status | Request::Peers { .. } => unreachable!("it was answered"),
            Request::Elect { candidate, .. } => Ok(self.role_state.promise(now, epoch, candidate, cx)),
            Request::Probe { number, primary: (host, port), commit, .. } => {
                let primary = (if host == SEEN_HOST { seen_ip.to_owned() } else { host }, port);
                if self.role_state.hear_probe(now, epoch, primary, commit, cx) {
                    line(Reply::Alive(number, self.role_state.local.id()))
                } else {
                    Ok(None)
                }
            }
            Request::Stand { .. } => {
                let Role::Follower(_, election) = &mut self.role_state.role else { return Err(PeerError::Epoch) };
                if epoch != self.role_state.local.identity.promised() || !self.role_state.local.has_data(cx) {
                    return Err(PeerError::Epoch);
                }
                self.role_state.local.identity.observe_primary(epoch);
                election.order(now_ms, now.ms, Order::Handover(epoch), &self.role_state.local, cx);
                line(Reply::Ok)
            }
        }
    }

    /// Rule 25.
    fn answer_peers(&mut self, now_ms: i64, group: Id, mut sender: Voter, seen_ip: &str, cx: &Context) -> Reply {
        let state = self.role_state.peer_state(now_ms, cx);
        let local = &mut self.role_state.local;
        if local.affiliation.group() != Some(group) {
            return Reply::Refused(state);
        }
        if sender.address.0 == SEEN_HOST {
            sender.address.0 = seen_ip.to_owned();
        }
        if is_address(&sender.address) {
            local.directory.add_hint(now_ms, sender, local.affiliation.config());
        }
        Reply::Peers(state, local.found_voters())
    }

    // A round.

    /// The offset and the probe that this round's replies wait for, if any. `boot_ms` was read after the batch.
    #[inline]
    pub fn barrier(&mut self, boot_ms: i64, cx: &Context) -> Option<CommitPoint> {
        let before_ms = std::mem::replace(&mut self.boot_ms, boot_ms);
        let boot_ms = if breaks(Mutant::QuorumClockBeforeBatch) { before_ms } else { boot_ms };
        match &mut self.role_state.role {
            _ if self.role_state.gives_up => Some(CommitPoint::ALL),
            Role::Leader(leader) => Some(CommitPoint {
                offset: cx.node.offset(),
                probe: leader.probes.needed(cx.settings.quorum.reads, boot_ms),
            }),
            Role::Follower(..) => None,
        }
    }

    /// Acknowledges or commits what the files allow.
    #[inline]
    pub fn count(&mut self, now: Now, aof: &Aof, cx: &mut Context) {
        if self.life != Life::Running {
            return;
        }
        let (local, now_ms) = (&mut self.role_state.local, fresh_ms(now));
        self.role_state.has_news = false;
        if now_ms - std::mem::replace(&mut self.round_ms, now_ms) > Timer::Stall.ms() {
            self.awake_ms = now_ms;
        }
        local.affiliation.raise_floor(&cx.node);
        let has_position = local.position(cx).is_some();
        let is_stale = has_position && local.identity.is_durability_stale(aof, &cx.settings.aof);
        if local.affiliation.is_bound() && (is_stale || local.identity.lacks_file(now_ms)) {
            store_changes(now_ms, aof, local, cx);
        }
        let is_counted = has_position && (cx.node.is_linked() || matches!(self.role_state.role, Role::Leader(_)));
        let offset = is_counted.then(|| local.identity.acknowledge(aof, &cx.settings.aof, &cx.node)).flatten();
        match &mut self.role_state.role {
            Role::Leader(leader) => leader.count(now_ms, offset, local, cx),
            Role::Follower(follower, _) => follower.acknowledge(offset, local, cx),
        }
    }

    /// Everything else that is due at the end of a round.
    #[inline]
    pub fn advance(&mut self, now: Now, process: Process, cx: &mut Context) {
        if self.life != Life::Running {
            return;
        }
        let (local, now_ms) = (&mut self.role_state.local, fresh_ms(now));
        match &mut self.role_state.role {
            Role::Leader(leader) => {
                let held = process.held;
                leader.probe(now_ms, self.boot_ms, held, local, cx);
                self.role_state.is_congested = held.bytes > HELD_BYTES_MAX
                    && held.since_ms.is_some_and(|at_ms| now_ms - at_ms >= Timer::Congestion.ms());
                self.role_state.gives_up =
                    now_ms - self.awake_ms >= Timer::Stall.ms() && leader.time_out(now_ms, held, local, cx);
                let is_handing_over = cx.node.failover_stage() == Stage::WaitForSync;
                let has_answered = leader.has_answered_for_handover(now_ms, is_handing_over, held);
                let (is_settled, has_all) = (leader.is_settled(), leader.commit() == Some(cx.node.offset()));
                if let Some(config) =
                    local.affiliation.config().filter(|config| config.is_closing() && is_settled).cloned()
                {
                    self.role_state.close(config, cx);
                } else if is_handing_over {
                    self.role_state.hand_over(now, has_all && has_answered, cx);
                }
            }
            Role::Follower(..) if !local.affiliation.is_bound() => {}
            Role::Follower(..) if !cx.node.is_replica() => {
                if !cx.engine.script_suspended {
                    cx.node.resign(now.ms, None);
                    // The script's reply may have come after the others were given up.
                    cx.push(api::Action::Quorum(Action::CloseClients));
                }
            }
            // A win changes the data's position, so it waits for the next round.
            Role::Follower(..) if process.aof.awaits_snapshot() => self.role_state.has_news = true,
            Role::Follower(follower, election) => {
                if cx.node.is_linked() && !election.is_candidate() {
                    follower.note_link();
                }
                if election.is_due(now_ms, local, cx) {
                    local.aof_failed_ms = process.aof.failure().map(|_| local.aof_failed_ms.unwrap_or(now_ms));
                    let followed_epoch =
                        follower.followed_epoch(now.ms, election.has_seen_vacancy(now_ms, cx), local, cx);
                    let at =
                        ElectionInputs { now_ms, steady_ms: now.ms, followed_epoch, is_stopping: process.is_stopping };
                    election
                        .step(at, local, cx)
                        .into_iter()
                        .for_each(|decision| self.role_state.decide(now, decision, cx));
                }
            }
        }
    }

    /// The work of a tick, also outside a group.
    pub fn tick(&mut self, now: Now, aof: &Aof, cx: &mut Context) {
        if self.life != Life::Running {
            return;
        }
        let (now_ms, state) = (fresh_ms(now), self.role_state.peer_state(fresh_ms(now), cx));
        let is_awake = now_ms - self.awake_ms >= Timer::Stall.ms() && now_ms - self.round_ms <= Timer::Stall.ms();
        // A damaged voter file is all that keeps the next start from serving outside its group, so it stays.
        if self.role_state.is_bound() || self.role_state.intent != Intent::AwaitGroup {
            store_changes(now_ms, aof, &mut self.role_state.local, cx);
        }
        if is_awake {
            self.role_state.local.peers.tick(now_ms, cx);
        }
        let local = &mut self.role_state.local;
        local.aof_failed_ms = aof.failure().map(|_| local.aof_failed_ms.unwrap_or(now_ms));
        local.survey(now_ms, cx);
        match &mut self.role_state.role {
            Role::Leader(_) => self.review(now, is_awake, cx),
            Role::Follower(follower, _) => {
                if self.role_state.farewell_until_ms.take_if(|until_ms| now_ms >= *until_ms).is_some() {
                    follower.acknowledge(None, &self.role_state.local, cx);
                }
                let is_outside = !self.role_state.local.affiliation.is_bound();
                if is_outside && (cx.node.is_linked() || !cx.node.is_replica()) {
                    follower.note_link();
                }
                if follower.is_misknown(&state, cx) {
                    cx.node.drop_link(now.ms, Some(0));
                }
                if !is_outside
                    && cx.node.failover_stage() == Stage::InProgress
                    && now_ms - self.role_state.stepped_down_ms > Timer::Handover.ms()
                {
                    cx.node.abort_failover(now.ms, "the target has not won in time");
                }
                let is_settled =
                    !cx.node.is_replica() && cx.node.failover_stage() == Stage::None && !self.role_state.gives_up;
                if is_outside && self.role_state.may_found(cx) && is_settled {
                    self.found(now_ms, cx);
                }
            }
        }
    }

    /// Rule 13.
    fn found(&mut self, now_ms: i64, cx: &mut Context) {
        let Ok(voters) = self.voters.first_list(now_ms, self.role_state.size, &self.role_state.local, &cx.node) else {
            return;
        };
        // Without answers to its probes, a primary that has founded a group would stop serving.
        let peers = &mut self.role_state.local.peers;
        let is_unproven =
            |voter: &&Voter| peers.id_at(&voter.address) != Some(voter.id) || peers.is_failing(&voter.address);
        let unproven: Vec<&Voter> = voters[1..].iter().filter(is_unproven).collect();
        for Voter { address, .. } in &unproven {
            if !peers.awaits(address, |request| *request == Request::Status) {
                peers.ask(now_ms, cx, address, Request::Status);
            }
        }
        if !unproven.is_empty() {
            return;
        }
        let config = ConfigEntry {
            group: self.role_state.local.random_id(),
            epoch: 1,
            size: self.role_state.size,
            voters,
            ownership: None,
        };
        cx.notice(format!("Commit quorum: founding a group, since enough replicas have caught up: {config}"));
        self.role_state.local.identity.forget_epochs();
        self.role_state.lead(
            now_ms,
            Origin::Founded { was_serving: self.role_state.intent != Intent::AwaitGroup },
            config,
            cx,
        );
    }

    /// A primary changes the list (rule 12), or makes way if it cannot commit (rule 18).
    fn review(&mut self, now: Now, is_awake: bool, cx: &mut Context) {
        let (Role::Leader(leader), Some(config)) =
            (&mut self.role_state.role, self.role_state.local.affiliation.config())
        else {
            return;
        };
        let (now_ms, after_ms) = (fresh_ms(now), cx.settings.quorum.failover_after_ms);
        leader.retain(|id| config.lists(id) || self.voters.is_connected(id));
        if self.voters.is_copying(config, &cx.node) {
            leader.note_progress(now_ms);
        }
        // Stepping down for the disk's sake would only end the reads too, unless another voter can do better.
        let failed_ms = self.role_state.local.aof_failed_ms;
        let failed_ms = failed_ms
            .filter(|at_ms| self.role_state.local.has_fit_successor(*at_ms) || breaks(Mutant::QuorumLeavesForNobody));
        let failed = failed_ms.map(|since_ms| (since_ms, "its append-only file fails"));
        let stuck =
            leader.stuck().into_iter().chain(failed).min().filter(|(since_ms, _)| now_ms - since_ms >= after_ms);
        if let Some((_, why)) = stuck.filter(|_| after_ms > 0 && is_awake && !leader.is_founding()) {
            return self.role_state.step_down(now, &format!("for quorum-failover-after {why}"), None, cx);
        }
        if cx.node.failover_stage() == Stage::None
            && let Some((config, why)) =
                self.voters.next_config(now_ms, self.role_state.size, leader, &self.role_state.local, cx)
        {
            cx.notice(format!("Commit quorum: {why}: {}", config.without_ownership()));
            leader.append(now_ms, config, &mut self.role_state.local, cx);
        }
    }
}

/// Brings the voter file up to date.
fn store_changes(now_ms: i64, aof: &Aof, local: &mut LocalVoter, cx: &mut Context) {
    let durability = if local.identity.keeps_durability(aof, &cx.settings.aof, &cx.node) {
        local.identity.durability()
    } else if local.has_data(cx) {
        local.identity.due_durability(aof, &cx.settings.aof, &cx.node)
    } else {
        Durability::Nothing
    };
    let file = local.file(durability);
    if local.identity.must_store(now_ms, &file) {
        local.store(cx, file);
    }
}
