//! What arrives over a follower's link to its primary: the answer to the handshake, records, and full syncs (rules 1 and 2).

use super::complaints::Complaints;
use super::rollback::{Obstacle, Rollback};
use crate::api::{self, Now};
use crate::context::Context;
use crate::quorum::formats::ancestry::SourceHistory;
use crate::quorum::formats::record::{CONFIG_FORM, Record, is_address};
use crate::quorum::formats::wire::{PeerRole, PeerState};
use crate::quorum::membership::voters::Voters;
use crate::quorum::role::{Role, RoleState};
use crate::quorum::state::affiliation::Affiliation;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::state::peers::Exchange;
use crate::quorum::state::twins::{Suspicion, TwinSearch};
use crate::quorum::timers::Timer;
use repl::SourceVerdict;
use repl::mutants::{Mutant, breaks};

/// How the reply of `PeerError::Removed` begins.
const REMOVED: &[u8] = b"-NOMEMBER";
/// The same for `PeerError::NotHolder`.
const NOT_HOLDER: &[u8] = b"-BUSYSITE";
/// The same for `PeerError::DuplicateId`.
const DUPLICATE_ID: &[u8] = b"-BUSYID";

/// Whether the data still equals the primary's stream.
#[derive(Debug, Default)]
pub struct Upstream {
    /// Since the last full sync, an option has allowed this replica's data to differ from the stream.
    may_differ: bool,
}

impl Upstream {
    /// Notes whether the current options let the data differ from the primary's stream. Called before the options change.
    pub fn note_settings(&mut self, cx: &Context) {
        self.may_differ |= !cx.settings.quorum.is_exact && cx.node.is_replica();
    }

    /// Rule 1: applies a record that has arrived in the stream.
    pub fn record_arrived(&self, now: Now, record: Record, role_state: &mut RoleState, cx: &mut Context) {
        if role_state.local.affiliation.group().is_some_and(|group| group != record.group) {
            // The group has ended and another one was founded, both within one batch.
            role_state.leave("the primary's stream has the record of another group", cx);
        }
        role_state.adopt(now, record, cx);
        if self.may_differ && role_state.is_bound() && cx.node.is_linked() {
            cx.notice("Commit quorum: a full sync follows, since an option has allowed this replica's data to differ");
            cx.node.drop_link(now.ms, Some(0));
            cx.node.data_differs(now.ms);
        }
    }

    /// Rule 3: a full sync has replaced the data, which now has this record. The server keeps its ID only if it has lost nothing.
    pub fn data_replaced(&mut self, now: Now, record: Option<Record>, role_state: &mut RoleState, cx: &mut Context) {
        let affiliation = &role_state.local.affiliation;
        let is_same_group =
            affiliation.group().is_none_or(|group| record.as_ref().is_some_and(|new| new.group == group));
        if !is_same_group || !affiliation.is_continued_by(record.as_ref(), cx.node.offset()) {
            role_state.leave("the data of the full sync does not continue its own", cx);
        }
        role_state.local.identity.data_replaced();
        role_state.local.ancestry.forget();
        role_state.forget_known_commit();
        role_state.has_keys = true;
        self.may_differ = false;
        if let Some(record) = record {
            role_state.adopt(now, record, cx);
        }
    }
}

/// Parses a record, and logs a complaint if it is malformed. `from` names the record's source for the log.
pub fn read_record(
    text: &str,
    from: &str,
    local: &LocalVoter,
    complaints: &mut Complaints,
    cx: &mut Context,
) -> Option<Record> {
    let record = Record::parse(text).filter(|record| record.epoch <= local.identity.epoch_max());
    if record.is_none() {
        complaints.log(cx, from, format!("expected {CONFIG_FORM}"), &[text.as_bytes()]);
    }
    record
}

/// Parses a record from the primary's stream or snapshot. Returns `None` if this server only follows, and cannot be a member.
pub fn accept_record(
    text: &str,
    role_state: &RoleState,
    complaints: &mut Complaints,
    cx: &mut Context,
) -> Option<Record> {
    let Role::Follower(follower, _) = &role_state.role else { return None };
    if follower.follows_stranger(cx) {
        return None;
    }
    if !cx.settings.quorum.is_exact {
        let why = "an option lets this replica's data differ from the stream, so it only follows";
        complaints.log(cx, "the primary", why.into(), &[text.as_bytes()]);
        return None;
    }
    read_record(text, "the primary", &role_state.local, complaints, cx)
}

/// Rule 2: judges the primary's answer to the introduction, if it has come.
pub fn judge_source(
    now: Now,
    role_state: &mut RoleState,
    replicas: &Voters,
    rollback: &mut Rollback,
    cx: &mut Context,
) {
    if rollback.is_due(cx) {
        return;
    }

    let Some(line) = cx.node.source() else { return };
    role_state.local.note_handshake(now.fresh(), line.starts_with(REMOVED));
    if line.starts_with(NOT_HOLDER) {
        role_state.local.place.note_told_standby(now.fresh());
    }
    let is_duplicate = line.starts_with(DUPLICATE_ID);
    if !is_duplicate {
        role_state.local.twins = TwinSearch::default();
    }
    if let Some(verdict) = judge_error(line, role_state.is_bound()) {
        if is_duplicate && !breaks(Mutant::QuorumCloneKeepsId) {
            role_state.local.seek_twin(now.fresh(), Suspicion::Refused, cx);
        }
        return cx.node.judge_source(now.ms, verdict);
    }
    // Another product answers with an error, and has no state.
    let (state, history) = SourceHistory::split(line);
    let source = state.strip_prefix(b"+").and_then(PeerState::parse);
    match source {
        Some(_) => role_state.local.forget_refusal(),
        None => leave_unless_voter(role_state, cx),
    }
    note_source(source, role_state, cx);
    if is_behind_stranger(role_state, cx) {
        // These replicas would believe the records that come from there. Their next handshake tells them not to.
        for replica in replicas.clients() {
            cx.push(api::Action::Replication(repl::Action::CloseReplica(replica)));
        }
    }
    let verdict = if cx.settings.quorum.is_exact || role_state.is_bound() {
        judge_as_member(now, source, history, role_state, rollback, cx)
    } else {
        Some(SourceVerdict::Resume)
    };
    if let Some(verdict) = verdict {
        cx.node.judge_source(now.ms, verdict);
    }
}

/// Rule 2: whether this server is in no group, and follows another product, directly or through other servers.
pub fn is_behind_stranger(role_state: &RoleState, cx: &Context) -> bool {
    let follows_stranger = matches!(&role_state.role, Role::Follower(follower, _) if follower.follows_stranger(cx));
    follows_stranger && cx.node.is_replica() && !role_state.is_bound() && !breaks(Mutant::QuorumHidesStranger)
}

/// Rule 36: takes a new ID if this answer shows that another server runs with the present one. Both could vote under it otherwise.
pub fn yield_to_twin(exchange: &Exchange, role_state: &mut RoleState, cx: &mut Context) {
    let RoleState { role: Role::Follower(_, election), local, .. } = role_state else { return };
    // A candidate has promised an epoch to its present ID. It is refused again when it follows.
    if !local.twins.has_found(local.id(), exchange) || election.is_candidate() {
        return;
    }
    let (old, new, (host, port)) = (local.id(), local.random_id(), &exchange.address);
    cx.warn(format!(
        "Commit quorum: taking the new id {new}, since the server at {host}:{port} runs with the id {old}"
    ));
    local.identity.renew(new, true);
}

/// The verdict on an error that any product may give, and which therefore says nothing of the primary's group.
fn judge_error(line: &[u8], is_bound: bool) -> Option<SourceVerdict> {
    let error = || base::private::reply_of_peer(line);
    if line.starts_with(b"-LOADING") || line.starts_with(NOT_HOLDER) || is_bound && line.starts_with(b"-BUSY") {
        return Some(SourceVerdict::NotYet(error()));
    }
    if line.starts_with(REMOVED) {
        return Some(SourceVerdict::Refuse(error()));
    }
    if is_bound && line.starts_with(b"-NO") {
        let why = format!("The primary refuses REPLCONF: {} (check masterauth and masteruser)", error());
        return Some(SourceVerdict::Refuse(why));
    }
    None
}

/// Leaves the group, unless this server is a voter. No majority counts on a non-voter, so it may follow another product.
fn leave_unless_voter(role_state: &mut RoleState, cx: &mut Context) {
    // The primary sends a standby only to members. Without TLS, one damaged byte makes such a member look like a stranger.
    let was_sent_there = matches!(&role_state.role, Role::Follower(follower, _) if follower.has_found_source(cx));
    if was_sent_there && role_state.local.is_standby() {
        return;
    }

    let knows_group = role_state.is_bound() || role_state.local.affiliation.last_record().is_some();
    if knows_group && !role_state.local.is_listed() {
        role_state.leave("its primary is a server that knows no commit quorum", cx);
    }
}

fn note_source(source: Option<PeerState>, role_state: &mut RoleState, cx: &mut Context) {
    let Role::Follower(follower, election) = &mut role_state.role else { return };
    follower.answered(source, cx);
    let is_chained = source
        .is_some_and(|source| source.role == PeerRole::Follower && source.silent_ms < Timer::PrimaryAlive.ms() as u64);
    if is_chained && role_state.local.is_listed() && !election.is_candidate() {
        cx.warn("Commit quorum: this voter does not count, since it follows a replica. Point it at the primary");
    }
}

/// Returns `None` if the rollback has taken the handshake over.
fn judge_as_member(
    now: Now,
    source: Option<PeerState>,
    history: Option<SourceHistory>,
    role_state: &mut RoleState,
    rollback: &mut Rollback,
    cx: &mut Context,
) -> Option<SourceVerdict> {
    if let Some(source) = &source {
        join_group_of(now, source, role_state, cx);
        role_state.observe_peer(now, source, cx);
        if breaks(Mutant::QuorumEpochFromHandshake)
            && let Some(position) = source.position
        {
            role_state.local.identity.observe_primary(position.epoch);
        }
    }
    role_state.note_commit(cx);
    let committed = role_state.known_commit().filter(|_| !breaks(Mutant::QuorumDiscardsCommittedWrites));
    let LocalVoter { affiliation, ancestry, .. } = &mut role_state.local;
    affiliation.raise_floor(&cx.node);

    let shared = history.as_ref().and_then(|history| ancestry.shared_with(&history.ancestry, affiliation, &cx.node));
    if source.is_some_and(|source| affiliation.is_covered_by(&source)) {
        // An offer names only two replication IDs, and need not prove again what the ancestry has proved.
        let is_proved = shared.map(|shared| shared.offset) >= committed;
        let committed = if is_proved { None } else { committed };
        let source_data = source_data(source, history.as_ref());
        cx.node.vouch_for_source(repl::Vouch { committed, source_data });
    }
    // Rule 48: a site that returns after a disaster may have the only copy of acknowledged writes.
    if cx.settings.quorum.may_keep_copy && affiliation.record().is_some_and(|record| record.sites.is_some()) {
        cx.node.demand_copy();
    }

    let verdict = affiliation.judge(source.as_ref());
    let (SourceVerdict::Resume, Some(source), Some(history), Some(shared)) = (&verdict, source, history, shared) else {
        return Some(verdict);
    };
    if shared.offset == cx.node.offset() {
        return Some(SourceVerdict::ResumeAs(shared.id));
    }

    let obstacle = Obstacle::find(&source, &history, shared.offset, committed.unwrap_or(0), &role_state.local);
    rollback.consider(now, shared, obstacle, cx)
}

/// The replication ID and offset of the source's data. A primary of an earlier release has named no ID for its epoch.
fn source_data(source: Option<PeerState>, history: Option<&SourceHistory>) -> Option<(repl::ReplicationId, u64)> {
    let position = source?.position?;
    let ancestry = &history?.ancestry;
    (ancestry.epoch() == position.epoch).then(|| (ancestry.id(), position.offset))
}

/// A server outside any group joins its primary's group, if the primary has that group's data.
fn join_group_of(now: Now, source: &PeerState, role_state: &mut RoleState, cx: &mut Context) {
    let Some(group) = source.open_group() else { return };
    if source.position.is_none() || role_state.is_bound() {
        return;
    }
    if matches!(role_state.local.affiliation, Affiliation::Closed(_)) {
        role_state.leave("", cx);
    }
    role_state.join_group(now, group, cx);
    if let Some(address) = cx.node.primary().filter(|address| is_address(address)) {
        role_state.local.affiliation.add_peer(address.clone());
    }
}
