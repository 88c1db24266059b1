//! The core as its driver sees it. It passes each event to the part that it concerns, and then lets all parts act on the new state.

mod invariants;
#[cfg(test)]
mod tests;

use crate::api::{Action, Answer, Caller, ClientId, Counters, Data, DropReason, Event, Facts, LinkId, Millis};
use crate::api::{Contents, GroupRole, PrimaryLink, Reply, SaveError, SaveId, Settings, Summary};
use crate::bus::announcer::Announcer;
use crate::bus::failure::{self, Detector};
use crate::bus::gossip;
use crate::bus::held_pongs::HeldPongs;
use crate::bus::joining;
use crate::bus::lookup;
use crate::cluster::invariants::LastCheck;
use crate::commands::describe;
use crate::commands::replicated_setslot::ReplicatedSetSlot;
use crate::commands::{self, EPOCH_JUMP_MAX};
use crate::context::epoch;
use crate::context::group::{self, CommitStatus, Group, ProposalId};
use crate::context::pings;
use crate::context::{Context, Random};
use crate::failover::cluster_state::State;
use crate::failover::election::Election;
use crate::failover::pause::Pause;
use crate::failover::quorum;
use crate::failover::replica_migration::ReplicaMigration;
use crate::failover::restart::Restart;
use crate::failover::vote::Voter;
use crate::formats::file::{Endpoint, NodesFile};
use crate::formats::open_slots;
use crate::formats::wire::{self, Body, Flags, Header, NodeId, Packet, Rumors};
use crate::moves::{JobId, Moves, Refusal};
use crate::ownership::claims;
use crate::ownership::collision::Collision;
use crate::ownership::kept;
use crate::ownership::open_slots::PendingOpenSlots;
use crate::ownership::unyielded;
use crate::view::View;
use crate::view::blacklist::Blacklist;
use crate::view::links::{Direction, Link};
use crate::view::node::{Node, Role};
use crate::view::saving::{SavedState, Saving};
use alloc::borrow::Cow;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::host::Host;
use base::shard::ShardIntent;
use base::slots::SlotSet;
use core::net::IpAddr;

/// How far an epoch beyond [`EPOCH_JUMP_MAX`] may be ahead of the current one.
const EPOCH_STEP_MAX: u64 = 1 << 20;
/// The two clocks are rounded and read apart. A smaller change of their distance is ignored, so that replies always give a past moment
/// the same wall time.
const JITTER_MS: u64 = 50;
/// The values of `DEBUG DROP-CLUSTER-PACKET-FILTER` that are no types.
const DROP_NONE: i64 = -1;
const DROP_ALL: i64 = -2;

/// A reply that waits until a revision is saved, and until a commit quorum has the ownership record that the command has changed.
#[derive(Debug)]
struct HeldReply {
    revision: u64,
    proposal: Option<ProposalId>,
    client: ClientId,
    reply: Reply,
}

/// One node of a cluster. The crate's description says how to drive it.
#[derive(Debug)]
pub struct Cluster {
    pub(crate) cx: Context,
    detector: Detector,
    election: Election,
    voter: Voter,
    pub(crate) pause: Pause,
    collision: Collision,
    migration: ReplicaMigration,
    moves: Moves,
    restart: Restart,
    pending_open_slots: PendingOpenSlots,
    state: State,
    announcer: Announcer,
    held_replies: Vec<HeldReply>,
    held_pongs: HeldPongs,
    /// What the driver has last said.
    group_role: Option<GroupRole>,
    /// Whether a link has shown this node's address since the start. The address in the file may be an old one.
    has_seen_own_ip: bool,
    /// The node has started without a `nodes.conf`.
    is_new: bool,
    dropped_kind: i64,
    closes_on_drop: bool,
    pub(crate) last_check: LastCheck,
}

impl Cluster {
    /// A node with the view in `file`, or a new node. Its first action saves the file.
    pub fn new(now: Millis, settings: Settings, file: Option<NodesFile>, entropy: [u8; 32]) -> Self {
        let mut random = Random::new(entropy);
        let blacklist = Blacklist::from_file(file.as_ref().map_or(&[], |file| &file.forgotten), now);
        let loaded = file.and_then(|file| View::from_file(&file, now.monotonic, || random.id()));
        let saving = Saving::new(loaded.as_ref().map(SavedState::of));
        let is_new = loaded.is_none();
        let greeting = if is_new { "No cluster configuration found" } else { "Node configuration loaded" };
        let view = loaded.unwrap_or_else(|| {
            View::new(Node::new(random.id(), random.id(), Endpoint::default(), Role::Primary, now.monotonic))
        });
        let mut cx = Context {
            clock: now,
            settings,
            random,
            run: wire::RunId(entropy.as_chunks().0.iter().fold(0, |run, word| run ^ u64::from_le_bytes(*word))),
            view,
            saving,
            links: Default::default(),
            blacklist,
            counters: Counters::default(),
            actions: Default::default(),
            deadline: None,
            primary_link: PrimaryLink::NeverUp,
            data: Contents::default(),
            is_down: true,
            paused: None,
            has_foreign_data: false,
            group: Group::default(),
            has_left_group: false,
            slots_to_drop: None,
            moved_away: None,
            elected_epoch: None,
            epochs: Default::default(),
            unyielded: Default::default(),
            handed_over: Default::default(),
            taken: Default::default(),
            gathered: Default::default(),
            closing: Default::default(),
            last_winner: None,
            late_victory: None,
            unbound: None,
            departed: None,
            given_away: Default::default(),
            move_actions: Vec::new(),
            held: SlotSet::default(),
            withheld: SlotSet::default(),
            move_in_progress: None,
        };
        cx.notice(format!("{greeting}, I'm {}", cx.view.me()));
        let mut cluster = Self {
            cx,
            detector: Detector::default(),
            election: Election::default(),
            voter: Voter::default(),
            pause: Pause::default(),
            collision: Collision::default(),
            migration: ReplicaMigration::default(),
            moves: Moves::default(),
            restart: Restart::default(),
            pending_open_slots: PendingOpenSlots::default(),
            state: State::default(),
            announcer: Announcer::default(),
            held_replies: Vec::new(),
            held_pongs: HeldPongs::default(),
            group_role: None,
            has_seen_own_ip: false,
            is_new,
            dropped_kind: DROP_NONE,
            closes_on_drop: false,
            last_check: LastCheck::default(),
        };
        cluster.apply_settings();
        cluster.advance();
        cluster
    }

    /// Takes in an event.
    pub fn handle(&mut self, now: Millis, event: Event<'_>) {
        self.set_clock(now);
        let cx = &mut self.cx;
        match event {
            Event::Tick => {}
            Event::Loaded { slots_with_keys, offset } => self.finish_loading(slots_with_keys, offset),
            Event::NoVoterFile { has_record } => group::leave_again(cx, self.is_new, has_record),
            Event::Connected(link) => self.open_link(link),
            Event::Closed(link) => self.lose_link(link),
            Event::Dropped(link, reason) => self.drop_link(link, reason),
            Event::Packet { link, bytes } => {
                if !self.receive(link, bytes) {
                    return;
                }
            }
            Event::Saved(id, result) => self.finish_save(id, result),
            Event::Resolved(id, addresses) => lookup::take_answer(cx, id, addresses),
            Event::Settings(settings) => self.change_settings(settings),
            Event::Data(data) => {
                if !self.take_data(data) {
                    return;
                }
            }
            Event::SlotOwnership(text) => group::observe_ownership(cx, text),
            Event::Synced(list) => self.pending_open_slots.take_list(cx, list),
            Event::Paused { offset } => self.pause.see_offset(cx, offset),
            Event::Publish { sharded, channel, message } => return self.publish(sharded, channel, message),
            Event::Move(event) => self.moves.take(cx, event),
            Event::DropPackets(kind) => self.dropped_kind = kind,
            Event::CloseOnDrop(closes) => self.closes_on_drop = closes,
            Event::ResetCounters => cx.counters = Counters::default(),
        }
        self.advance();
    }

    /// Registers a link that a peer has opened, and returns its id.
    pub fn accept(&mut self, now: Millis, local: IpAddr, peer: IpAddr) -> LinkId {
        self.set_clock(now);
        let link =
            self.cx.links.add(Direction::Inbound(local.to_canonical()), peer.to_canonical(), None, self.cx.now());
        self.advance();
        link
    }

    /// Runs a subcommand of `CLUSTER`; `words` begins with its name. A change is acknowledged when it is saved, if the caller can wait.
    pub fn command(&mut self, now: Millis, caller: Caller, words: &[&[u8]], facts: &dyn Facts) -> Answer {
        self.set_clock(now);
        if caller.is_primary && self.pending_open_slots.take_command(&self.cx, words) {
            self.advance();
            return Answer::Now(Reply::Status("OK".into()));
        }
        let is_named = |name: &str| words.first().is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()));
        if self.restart.takes_no_slot(&self.cx) && ["setslot", "addslots", "addslotsrange"].into_iter().any(is_named) {
            return Answer::Now(commands::error(&format!("{}", Refusal::RestartedEmpty)));
        }
        if let Some(outcome) = self.moves.command(&mut self.cx, caller.is_primary, words) {
            self.advance();
            return Answer::Now(outcome.unwrap_or_else(|refusal| commands::error(&format!("{refusal}"))));
        }

        let (before, old_proposal) = (self.cx.view.revision(), self.cx.group.last_proposal());
        let reply = commands::run(&mut self.cx, &mut self.election, caller, words, facts);
        group::propose_changes(&mut self.cx);
        let (revision, proposal) = (self.cx.view.revision(), self.cx.group.last_proposal());
        // A primary that leaves its group closes its clients, so that reply cannot wait.
        let has_left = old_proposal.is_some() && proposal.is_none();
        let proposal = proposal.filter(|_| proposal != old_proposal);
        let waits =
            revision != before && !has_left && (proposal.is_some() || commands::waits_for_save(&self.cx, words));
        let answer = match caller.client.filter(|_| waits) {
            Some(client) => {
                self.cx.saving.hurry();
                self.held_replies.push(HeldReply { revision, proposal, client, reply });
                Answer::Later
            }
            None => Answer::Now(reply),
        };
        self.advance();
        answer
    }

    /// Whether the driver has to call [`Cluster::look_at_keys`], after each event and each batch of commands.
    pub fn awaits_keys(&self) -> bool {
        !self.restart.is_loading() && (self.cx.last_winner.is_some() || kept::slots(&self.cx).next().is_some())
    }

    /// Closes the open slots that this shard has lost, unless they have keys.
    pub fn look_at_keys(&mut self, now: Millis, facts: &dyn Facts) {
        self.set_clock(now);
        let revision = self.cx.view.revision();
        kept::close_empty(&mut self.cx, facts);
        claims::follow_last_winner(&mut self.cx, facts);
        if self.cx.view.revision() != revision {
            self.advance();
        }
    }

    /// Tells whether a subcommand of `CLUSTER` is a valid `SETSLOT` that the replicas are to get before it runs.
    pub fn replicated_setslot(&self, words: &[&[u8]], facts: &dyn Facts) -> Option<ReplicatedSetSlot> {
        ReplicatedSetSlot::of(&self.cx, words, facts)
    }

    /// Runs a `SETSLOT` that the replicas have acknowledged. A primary that was replaced meanwhile refuses it, but its successor has it
    /// from the stream, so it takes it as a replica does. If the successor lacks it, a full sync replaces the open slots.
    pub fn run_replicated_setslot(
        &mut self,
        now: Millis,
        caller: Caller,
        words: &[&[u8]],
        facts: &dyn Facts,
    ) -> Answer {
        if self.myself().is_replica() {
            self.command(now, Caller { client: None, is_primary: true, ..caller }, words, facts);
        }
        self.command(now, caller, words, facts)
    }

    /// The subcommand to stream when a `SETSLOT` has waited, and has then run or been refused. It takes a refused change back, and
    /// reaches the replicas whose full sync began during the wait.
    pub fn restate(&self, setslot: ReplicatedSetSlot, has_succeeded: bool) -> Option<Vec<String>> {
        setslot.restate(&self.cx, has_succeeded)
    }

    /// The open slots, for the header of a full sync.
    pub fn open_slots(&self) -> String {
        open_slots::write_list(self.cx.view.open_slots())
    }

    /// Runs `CLUSTER SYNCSLOTS` of a client that has no job; `words` follow that. The client is the stream of the new job from now on, and
    /// gets its reply by [`crate::moves::MoveAction::Accept`].
    ///
    /// # Errors
    /// Why no import begins.
    pub fn establish(&mut self, now: Millis, words: &[&[u8]]) -> Result<JobId, Refusal> {
        self.set_clock(now);
        if self.restart.takes_no_slot(&self.cx) {
            return Err(Refusal::RestartedEmpty);
        }
        let job = self.moves.establish(&mut self.cx, words);
        self.advance();
        job
    }

    /// A `MIGRATE` in a commit quorum has its turn at the target. Its keys may leave when the proposal is committed. Without a proposal they
    /// may not: this node does not lead, the slot is not migrating, or another `MIGRATE` is under way in it.
    pub fn begin_migrate(&mut self, now: Millis, slot: u16) -> Option<ProposalId> {
        self.set_clock(now);
        group::begin_copy(&mut self.cx, slot)
    }

    /// What has become of that proposal.
    pub fn commit_status(&self, proposal: ProposalId) -> CommitStatus {
        self.cx.group.commit_status(proposal)
    }

    /// That `MIGRATE` has ended, and its deletions are in the stream. `is_sure`: no key that is still here has arrived, or ever will.
    pub fn end_migrate(&mut self, now: Millis, proposal: ProposalId, slot: u16, is_sure: bool) {
        self.set_clock(now);
        group::end_copy(&mut self.cx, proposal, slot, is_sure);
        self.advance();
    }

    /// The migrating slots that must take no write, because a `MIGRATE` was interrupted.
    pub fn frozen_slots(&self) -> impl Iterator<Item = u16> {
        self.cx.group.frozen_slots()
    }

    /// Whether this node's shard is joining or leaving the cluster. On its primary, that is committed.
    pub fn shard_intent(&self) -> ShardIntent {
        self.cx.group.shown_intent()
    }

    /// Whether this node has `group-shard`, and its cluster has ever had a second shard.
    pub fn has_met_other_shard(&self) -> bool {
        self.cx.group.has_met_other_shard()
    }

    /// The reply of `CLUSTER GETSLOTMIGRATIONS`.
    pub fn migrations(&self) -> Reply {
        self.moves.describe()
    }

    /// How many slots this node has granted to a shard that it cannot reach. Their clients wait.
    pub fn stranded_slots(&self) -> usize {
        self.moves.stranded_slots()
    }

    /// Runs `DEBUG CLUSTERLINK KILL direction id`.
    pub fn kill_links(&mut self, now: Millis, direction: &[u8], id: &[u8]) -> Reply {
        self.set_clock(now);
        let reply = commands::kill_links(&mut self.cx, direction, id);
        self.advance();
        reply
    }

    /// The next thing to do.
    pub fn poll(&mut self) -> Option<Action> {
        self.cx.actions.pop_front()
    }

    /// When the core needs [`Event::Tick`], on the monotonic clock.
    pub fn next_deadline(&self) -> Option<u64> {
        self.cx.deadline
    }

    /// This node.
    pub fn myself(&self) -> &Node {
        self.cx.view.myself()
    }

    /// The text of `CLUSTER NODES` for a client with or without TLS.
    pub fn listing(&self, is_tls: bool) -> String {
        describe::listing(&self.cx, Caller { is_tls, ..Caller::default() })
    }

    /// All nodes that are past their handshake, including this one.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.cx.view.members()
    }

    /// The host at which servers reach a node's client port.
    pub fn host_of(&self, id: NodeId) -> Option<String> {
        self.cx.host_of(id)
    }

    /// The other nodes of this node's shard.
    pub fn siblings(&self) -> impl Iterator<Item = &Node> {
        self.cx.view.peers().filter(|node| node.shard == self.myself().shard)
    }

    /// The nodes that `CLUSTER FORGET` has removed.
    pub fn forgotten(&self) -> impl Iterator<Item = NodeId> {
        self.cx.blacklist.forgotten()
    }

    /// A number that changes whenever `nodes.conf` has to.
    pub fn revision(&self) -> u64 {
        self.cx.view.revision()
    }

    /// The slots that are migrating, each with its target.
    pub fn migrating(&self) -> impl Iterator<Item = (u16, NodeId)> {
        self.cx.view.migrating()
    }

    /// The slots that are being imported, each with its source.
    pub fn importing(&self) -> impl Iterator<Item = (u16, NodeId)> {
        self.cx.view.importing()
    }

    /// Whether a known node is at the other end of a link.
    pub fn knows_peer_of(&self, link: LinkId) -> bool {
        self.cx.links.get(link).and_then(|link| link.node).is_some_and(|id| self.cx.view.member(id).is_some())
    }

    /// Whether the cluster state is `fail`.
    pub fn is_down(&self) -> bool {
        self.cx.is_down
    }

    /// Whether replicas may sync from this node. A primary that has restarted refuses them while it stands back, or may have to.
    pub fn serves_replicas(&self) -> bool {
        self.restart.serves() || self.cx.group.is_member()
    }

    /// A number that changes whenever the reply of `CLUSTER SLOTS` does.
    pub fn slots_version(&self) -> u64 {
        self.cx.view.topology()
    }

    /// A number that changes whenever the reply of `CLUSTER SHARDS` does; for a change of an offset, within 100 ms.
    pub fn shards_version(&self) -> u64 {
        self.cx.view.topology() + self.announcer.offsets_version()
    }

    /// The traffic and the errors so far.
    pub fn counters(&self) -> &Counters {
        &self.cx.counters
    }

    /// The view in figures.
    pub fn summary(&self) -> Summary {
        describe::summary(&self.cx.view)
    }

    /// Whether the file lags behind the view.
    pub fn has_unsaved_changes(&self) -> bool {
        !self.cx.saving.has(self.cx.view.revision())
    }

    /// The text that a save would write now.
    pub fn file_text(&self) -> String {
        self.text_of(&self.view_to_save())
    }

    fn text_of(&self, view: &View) -> String {
        view.to_file(self.cx.blacklist.to_file()).write(self.cx.settings.tls_cluster)
    }

    fn set_clock(&mut self, now: Millis) {
        let monotonic = now.monotonic.max(self.cx.now());
        let steady = self.cx.clock.wall.saturating_add_unsigned(monotonic - self.cx.now());
        self.cx.clock =
            Millis { monotonic, wall: if steady.abs_diff(now.wall) < JITTER_MS { steady } else { now.wall } };
    }

    fn advance(&mut self) {
        let cx = &mut self.cx;
        if let Some(deadline) = cx.deadline.take() {
            self.detector.wake(cx, deadline);
        }
        if !self.restart.is_loading() {
            if cx.has_saved_id() {
                self.detector.run_duties(cx);
            }
            quorum::update_role(cx);
            claims::skip_intermediate_replica(cx);
            self.pending_open_slots.apply(cx);
            self.restart.advance(cx);
            self.election.advance(cx);
            self.voter.send_saved_votes(cx);
            let is_passive = !self.restart.serves() || (cx.group.is_passive() && cx.view.myself().is_primary());
            claims::drop_departed(cx);
            epoch::reset_if_replica(cx);
            self.moves.advance(cx, is_passive || self.pause.is_on());
            kept::drop_closed(cx);
            let keeps_epoch = is_passive || self.pause.is_on() || self.moves.fixes_epoch();
            self.collision.resolve(cx, keeps_epoch);
            unyielded::defend(cx, keeps_epoch);
            self.state.update(cx, is_passive);
            self.migration.migrate_if_spare(cx);
            let has_pause_ended = self.pause.advance(cx);
            group::propose_changes(cx);
            self.held_pongs.send_saved(cx);
            self.announcer.tell_peers(cx);
            self.announcer.tell_driver(cx, !is_passive);
            Moves::tell_driver(cx);
            if has_pause_ended {
                cx.actions.push_back(Action::ResumeWrites);
            }
            // The parts after the detector may have sent PINGs, whose time limits it has to watch.
            if cx.has_saved_id() {
                self.detector.watch(cx);
            }
        }
        let status = |held: &HeldReply| {
            held.proposal.map_or(CommitStatus::Committed, |proposal| cx.group.commit_status(proposal))
        };
        for held in self
            .held_replies
            .extract_if(.., |held| cx.saving.has(held.revision) && status(held) != CommitStatus::Pending)
        {
            let reply = if status(&held) == CommitStatus::Unknown {
                commands::error(commands::MAY_NOT_LAST)
            } else {
                held.reply
            };
            cx.actions.push_back(Action::Reply { client: held.client, reply });
        }
        self.save_if_due();
        if cfg!(debug_assertions) {
            self.check_invariants_after_event();
        }
    }

    /// A winner is saved as primary before it acts as one.
    fn view_to_save(&self) -> Cow<'_, View> {
        let mut view = Cow::Borrowed(&self.cx.view);
        if let Some(epoch) = self.election.won_epoch() {
            view.to_mut().promote_myself(epoch);
        }
        self.cx.group.amend(&mut view);
        view
    }

    fn save_if_due(&mut self) {
        let revision = self.cx.view.revision();
        if self.cx.saving.due_at(revision).is_some_and(|at| self.cx.poll_timer(at)) {
            let view = self.view_to_save();
            let (saved_state, text) = (SavedState::of(&view), self.text_of(&view));
            let id = self.cx.saving.begin(revision, saved_state);
            self.cx.actions.push_back(Action::Save { id, text });
        }
    }

    fn finish_save(&mut self, id: SaveId, result: Result<(), SaveError>) {
        let cx = &mut self.cx;
        let was_failing = cx.saving.is_failing();
        let Some(revision) = cx.saving.finish(id, result.is_ok(), cx.clock.monotonic) else { return };
        let Err(reason) = result else {
            if was_failing {
                cx.notice("The cluster configuration is saved again.");
            }
            return;
        };
        cx.counters.failed_saves += 1;
        if !was_failing {
            cx.warn(format!(
                "Cannot save the cluster configuration: {reason}. Until a save succeeds, this node gives no vote, \
                 wins no election and announces no new slot."
            ));
        }
        self.voter.lose_votes(revision);
        self.election.lose_victory(cx, revision);
        for held in self.held_replies.extract_if(.., |held| held.revision <= revision) {
            let reply = commands::error(&format!("error saving the cluster node config: {reason}"));
            cx.actions.push_back(Action::Reply { client: held.client, reply });
        }
    }

    fn finish_loading(&mut self, slots_with_keys: &SlotSet, offset: u64) {
        if self.restart.is_loading() {
            self.cx.view.set_offset(self.cx.view.me(), offset);
            self.restart.finish_loading(&mut self.cx, slots_with_keys);
            group::warn_of_keys_without_slot(&mut self.cx, slots_with_keys);
            self.moves.finish_loading(&mut self.cx);
            self.state.start(self.cx.now());
        }
    }

    /// Returns whether any part has to look at the change.
    fn take_data(&mut self, data: Data) -> bool {
        let cx = &mut self.cx;
        cx.data = data.contents;
        cx.group.forced_since = data.forced_since;
        let has_new_role = core::mem::replace(&mut self.group_role, data.group_role) != data.group_role;
        if has_new_role {
            // A group can end while the bus takes one of its replicas for the primary.
            if data.group_role.is_none() && cx.group.is_passive() {
                cx.has_left_group = true;
                self.restart.resign_if_primary(cx);
            }
            group::observe_role(cx, data.group_role);
        }
        if cx.has_foreign_data {
            return has_new_role;
        }
        let topology = cx.view.topology();
        // A primary that restarts empty would wait for ever for this replica, which has nothing to save and will not take over.
        let is_of_no_use =
            data.contents.is_empty_replica && cx.settings.replica_no_failover && data.link != PrimaryLink::Up;
        self.announcer.set_offset(cx, cx.view.me(), if is_of_no_use { 0 } else { data.offset });
        let link = core::mem::replace(&mut cx.primary_link, data.link);
        if link != PrimaryLink::Up
            && data.link == PrimaryLink::Up
            && let Some(primary) = cx.view.my_primary()
        {
            cx.given_away.remove(primary.slots());
        }

        has_new_role || link != data.link || topology != cx.view.topology() || self.election.waits_for_offset()
    }

    fn change_settings(&mut self, settings: &Settings) {
        if *settings == self.cx.settings {
            return;
        }
        self.has_seen_own_ip &= settings.endpoint.host == self.cx.settings.endpoint.host;
        self.cx.settings.clone_from(settings);
        self.cx.view.touch_topology();
        let revision = self.cx.view.revision();
        self.apply_settings();
        // Other nodes take a new address only from a PING.
        if self.cx.view.revision() != revision {
            pings::ping_all(&mut self.cx, |_| true);
        }
    }

    fn apply_settings(&mut self) {
        let Context { view, settings, .. } = &mut self.cx;
        let host = settings.endpoint.host.or(view.myself().endpoint.host);
        view.set_endpoint(view.me(), Endpoint { host, ..settings.endpoint.clone() });
        view.set_no_failover(view.me(), settings.replica_no_failover);
    }

    fn open_link(&mut self, id: LinkId) {
        let Some(link) = self.cx.links.get_mut(id).filter(|link| link.direction == Direction::Connecting) else {
            return;
        };
        link.direction = Direction::Outbound;
        if let Some(node) = link.node {
            pings::ping(&mut self.cx, node);
            self.election.ask_again(&mut self.cx, id, node);
        }
    }

    fn lose_link(&mut self, id: LinkId) {
        if let Some(Link { direction: Direction::Connecting, node: Some(node), .. }) = self.cx.forget_link(id) {
            self.pause.see_refusal(node, self.cx.view.node(node).contact.inbound);
        }
    }

    fn drop_link(&mut self, id: LinkId, reason: DropReason) {
        let Some(link) = self.cx.forget_link(id) else { return };
        match reason {
            DropReason::BadFrame => self.cx.refuse(&link, "Bad message length or signature received"),
            DropReason::BufferLimit => {
                self.cx.counters.buffer_limit_exceeded += 1;
                let direction = if link.is_inbound() { "from" } else { "to" };
                let peer = link.node.map_or_else(|| format!("{}", link.peer_ip), |id| self.cx.name(id));
                self.cx.warn(format!(
                    "Freeing cluster link ({direction} node {peer}) due to exceeding send buffer memory limit."
                ));
            }
        }
    }

    fn publish(&mut self, sharded: bool, channel: &[u8], message: &[u8]) {
        let cx = &mut self.cx;
        let size = channel.len() + message.len();
        if size > wire::MAX_PUBLISHED {
            return cx.warn(format!("A published message of {size} bytes is too large for the cluster bus."));
        }
        let shard = cx.view.myself().shard;
        let (mut light, mut full) = (Vec::new(), Vec::new());
        for node in cx.view.peers().filter(|node| !sharded || node.shard == shard) {
            let Some(id) = cx.link_to(node) else { continue };
            let is_light = node.contact.abilities.has(Flags::LIGHT_PUBLISH)
                && cx.links.get(id).is_some_and(|link| link.is_introduced);
            if is_light { light.push(id) } else { full.push(id) }
        }
        let body = Body::Publish { sharded, channel, message };
        cx.send_with(&light, None, &body);
        if !full.is_empty() {
            // This header shows no pause, since the packet may wait in its queue until that is over.
            cx.send_with(&full, Some(&cx.header()), &body);
        }
    }

    /// Returns whether the packet may have changed more than the time of the last contact.
    fn receive(&mut self, id: LinkId, bytes: &[u8]) -> bool {
        let cx = &mut self.cx;
        let Some(link) = cx.links.get_mut(id) else { return false };
        link.heard_at = cx.clock.monotonic;
        let link = *link;
        if self.restart.is_loading() || !cx.has_saved_id() {
            cx.close(id);
            return true;
        }
        // As in Redis, a packet is counted even if it is then refused.
        cx.counters.bytes_received += bytes.len() as u64;
        if let Some(count) = wire::kind_of(bytes).and_then(|kind| cx.counters.received.get_mut(usize::from(kind))) {
            *count += 1;
        }
        let Packet { header, body } = match wire::decode(bytes) {
            Ok(packet) => packet,
            Err(error) => {
                cx.refuse(&link, error);
                return false;
            }
        };
        if self.dropped_kind == DROP_ALL || self.dropped_kind == i64::from(body.kind()) {
            if self.closes_on_drop {
                cx.close(id);
            }
            return true;
        }
        if let Some(epoch) = greatest_epoch(header.as_ref(), &body)
            .filter(|&epoch| epoch > EPOCH_JUMP_MAX.max(cx.view.current_epoch() + EPOCH_STEP_MAX))
        {
            cx.refuse(&link, format_args!("the epoch {epoch} is too far ahead"));
            return false;
        }
        if header.as_ref().is_some_and(|header| !joining::check_origin(cx, id, &link, header, &body)) {
            return true;
        }
        if matches!(body, Body::Ping(_) | Body::Meet(_)) {
            self.learn_own_ip(&link, matches!(body, Body::Meet(_)));
        }
        let cx = &mut self.cx;
        let sender = match &header {
            Some(header) if joining::identify(cx, id, &link, header, &body) => header.sender,
            Some(_) => return true,
            None => match link.node.filter(|&node| cx.view.member(node).is_some()) {
                Some(node) => node,
                None => {
                    cx.close(id);
                    return true;
                }
            },
        };
        // Control packets overtake Pub/Sub, so the header of a published message may be out of date.
        if let Body::Publish { sharded, channel, message } = body {
            cx.actions.push_back(Action::Deliver { sharded, channel: channel.into(), message: message.into() });
            if let Some(heard_at) = &mut cx.view.contact(sender).heard_at {
                *heard_at = link.heard_at;
            }
            return link.node != Some(sender);
        }
        if let Some(header) = &header {
            self.read(id, &link, header, &body);
        }
        true
    }

    fn learn_own_ip(&mut self, link: &Link, is_meet: bool) {
        let Direction::Inbound(ip) = link.direction else { return };
        let cx = &mut self.cx;
        if cx.settings.endpoint.host.is_some() || (self.has_seen_own_ip && !is_meet) {
            return;
        }
        self.has_seen_own_ip = true;
        let endpoint = &cx.view.myself().endpoint;
        if endpoint.host != Some(Host::Ip(ip)) {
            cx.view.set_endpoint(cx.view.me(), Endpoint { host: Some(Host::Ip(ip)), ..endpoint.clone() });
            cx.notice(format!("IP address for this node updated to {ip}"));
        }
    }

    /// Takes in a control packet of a known node.
    fn read(&mut self, id: LinkId, link: &Link, header: &Header, body: &Body<'_>) {
        let (cx, sender) = (&mut self.cx, header.sender);
        cx.view.contact(sender).heard_at = Some(link.heard_at);
        cx.view.raise_current_epoch(header.current_epoch);
        self.announcer.set_offset(cx, sender, header.offset);
        self.election.read_header(header);
        let is_my_replica = header.primary == Some(cx.view.me()) && cx.view.myself().is_primary();
        match body {
            Body::Ping(rumors) | Body::Meet(rumors) => {
                self.read_rumors(id, header, rumors);
                self.election.repeat_request(&mut self.cx, id, header);
                self.held_pongs.answer(&mut self.cx, id, sender);
            }
            Body::Pong(rumors) => {
                self.read_rumors(id, header, rumors);
                if !link.is_inbound() {
                    self.cx.view.contact(sender).may_forget = header.origin.is_some_and(|origin| origin.may_forget);
                    failure::take_pong(&mut self.cx, sender);
                }
            }
            Body::Fail(failed) => failure::take_verdict(cx, sender, *failed),
            Body::VoteRequest => {
                if is_my_replica {
                    self.pause.see_election();
                    epoch::see_election(cx);
                }
                self.moves.read_request(header);
                self.election.read_request(cx.now(), header);
                // On the other link it is a repetition that goes with the answer to a PING.
                if link.is_inbound() {
                    self.voter.read_request(cx, id, header, self.restart.has_resigned());
                }
            }
            Body::Vote => self.election.read_vote(header),
            Body::Update { id, slots, .. } if *id == cx.view.me() => claims::read_handover(cx, header, slots),
            Body::Update { epoch, id, slots } => claims::read_update(cx, *id, *epoch, slots),
            Body::StartFailover if is_my_replica && cx.group.is_member() => quorum::hand_over(cx, sender),
            Body::StartFailover if is_my_replica => self.pause.start(cx, sender),
            Body::StartFailover | Body::Publish { .. } | Body::Module => {}
        }
    }

    fn read_rumors(&mut self, link: LinkId, header: &Header, rumors: &Rumors) {
        let cx = &mut self.cx;
        let shard = cx.view.node(header.sender).shard;
        gossip::read_extensions(cx, header, &rumors.extensions);
        // The gossip may introduce the primary that the header names.
        gossip::read_gossip(cx, header.sender, &rumors.gossip);
        claims::read_header(cx, link, header, shard);
        self.collision.read_header(cx, header);
        self.moves.read_header(cx, header);
    }
}

fn greatest_epoch(header: Option<&Header>, body: &Body<'_>) -> Option<u64> {
    let updated = if let Body::Update { epoch, .. } = body { Some(*epoch) } else { None };
    header.map(|header| header.current_epoch.max(header.config_epoch)).max(updated)
}
