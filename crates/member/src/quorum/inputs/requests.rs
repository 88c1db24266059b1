//! What other members ask of this one: the subcommands of `QUORUM`.

use crate::api::Now;
use crate::context::Context;
use crate::quorum::api::PeerAnswer;
use crate::quorum::election::campaign::Order;
use crate::quorum::formats::record::{Id, Record, Voter, is_address};
use crate::quorum::formats::wire::{PeerError, Reply, Request, SEEN_HOST, Source, StandbyReport};
use crate::quorum::membership::voters::Voters;
use crate::quorum::role::{Intent, ProbeOutcome, Role, RoleState};
use crate::quorum::sites::standby::Standby;
use repl::mutants::{Mutant, breaks};

fn line(reply: Reply) -> PeerAnswer {
    PeerAnswer::Line(reply.to_string())
}

/// Builds a `REFUSED` answer. It carries this server's state, from which the sender learns the reason.
pub fn refusal(now: Now, role_state: &RoleState, cx: &Context) -> PeerAnswer {
    line(Reply::Refused(role_state.peer_state(now.fresh(), cx)))
}

/// Answers a request that came from `seen_ip`.
pub fn serve(
    now: Now,
    request: Request,
    seen_ip: &str,
    role_state: &mut RoleState,
    voters: &mut Voters,
    standby: &mut Standby,
    cx: &mut Context,
) -> Result<PeerAnswer, PeerError> {
    match request {
        Request::CrashStatus if role_state.local.suspects_crash() => {
            Ok(line(Reply::Crashed(role_state.peer_state(now.fresh(), cx))))
        }
        Request::Status | Request::CrashStatus => Ok(line(Reply::State(role_state.peer_state(now.fresh(), cx)))),
        Request::Peers { group, sender, asks_clock } => {
            Ok(line(answer_peers(now, group, sender, asks_clock, seen_ip, role_state, cx)))
        }
        Request::Elect { group, epoch, candidate, is_converted } => {
            check_epoch(epoch, role_state)?;
            check_group(group, role_state)?;
            if !is_converted && elects_only_converted(role_state, cx) {
                return Ok(refusal(now, role_state, cx));
            }
            Ok(role_state.promise(now, epoch, candidate, cx).unwrap_or_else(|| refusal(now, role_state, cx)))
        }
        Request::Probe { group, epoch, number, primary: (host, port), commit } => {
            check_epoch(epoch, role_state)?;
            join_if_claimed(now, group, epoch, role_state, cx);
            check_group(group, role_state)?;
            let primary = (if host == SEEN_HOST { seen_ip.to_owned() } else { host }, port);
            match role_state.hear_probe(now, epoch, primary.clone(), commit, cx) {
                ProbeOutcome::Refused => return Ok(refusal(now, role_state, cx)),
                ProbeOutcome::Accepted => {}
                ProbeOutcome::AcceptedAsStandby => standby.note_probe(primary),
            }
            Ok(line(Reply::Alive(number, role_state.local.id())))
        }
        Request::Stand { group, epoch } => {
            check_epoch(epoch, role_state)?;
            check_group(group, role_state)?;
            accept_handover(now, epoch, role_state, cx)?;
            Ok(line(Reply::Ok))
        }
        Request::Busy { group, epoch, sender, leads } => {
            check_group(group, role_state)?;
            if epoch == role_state.local.identity.highest_epoch() {
                hear_busy_notice(now, sender, leads, role_state, voters, cx);
            }
            Ok(line(Reply::Ok))
        }
        Request::Leave { group, sender } => {
            check_group(group, role_state)?;
            Ok(line(answer_leave(now, sender, role_state, voters, cx)))
        }
        Request::Check { group, is_padded } => {
            check_group(group, role_state)?;
            let local = &role_state.local;
            let syncs = if local.can_store() { local.disk.sync_times() } else { None };
            let sync_ms = syncs.map(|syncs| syncs.worst_ms);
            let is_padded = is_padded && !breaks(Mutant::QuorumChecksOneWay);
            Ok(line(Reply::Checked { id: local.id(), sync_ms, is_padded }))
        }
        Request::History { group } => {
            check_group(group, role_state)?;
            let Some(history) = role_state.history(cx) else { return Ok(refusal(now, role_state, cx)) };
            Ok(line(Reply::History(role_state.peer_state(now.fresh(), cx), history)))
        }
        Request::Standby(mut report) => {
            if report.address.0 == SEEN_HOST {
                report.address.0 = seen_ip.to_owned();
            }
            let source = assign_source(now, report, role_state, voters, cx)?;
            let state = role_state.peer_state(now.fresh(), cx);
            Ok(line(match (source, &role_state.role) {
                (Some(source), Role::Leader(leader)) => {
                    Reply::Source(state, source, leader.stored_commit().unwrap_or(0))
                }
                (Some(_) | None, _) => Reply::Refused(state),
            }))
        }
    }
}

/// Rule 43: takes the report of a member that is a standby or believes so. Returns whom it is to follow, if this server is the primary.
pub fn assign_source(
    now: Now,
    report: StandbyReport,
    role_state: &mut RoleState,
    voters: &Voters,
    cx: &mut Context,
) -> Result<Option<Source>, PeerError> {
    let (now_ms, state) = (now.fresh(), report.state);
    if !role_state.is_bound() {
        return Ok(None);
    }
    check_epoch(state.promised, role_state)?;
    if let Some(group) = state.open_group() {
        check_group(group, role_state)?;
    }
    if let (Role::Leader(leader), Some(record)) = (&role_state.role, role_state.local.affiliation.record()) {
        if record.has_removed(state.id, &report.address) {
            return Err(PeerError::Removed);
        }
        if state.id == role_state.local.id() || leader.holders.is_twin(now_ms, &report) {
            return Err(PeerError::DuplicateId);
        }
    }
    role_state.observe_peer(now, &state, cx);
    let RoleState { role: Role::Leader(leader), local, .. } = role_state else { return Ok(None) };
    let (site, epoch) = (report.site.clone(), local.identity.highest_epoch());
    if !local.takes_for_standby(state.id, &site) {
        return Ok(Some(Source::Active));
    }
    if is_address(&report.address) {
        leader.holders.hear(now_ms, epoch, report);
    }
    if leader.commit().is_none() {
        return Ok(Some(Source::Wait));
    }
    Ok(Some(leader.holders.source_for(now_ms, epoch, state.id, &site, |id| voters.is_linked(now, id, &cx.node))))
}

/// Rule 33: answers the `LEAVE` of a voter that is about to stop.
pub fn answer_leave(now: Now, sender: Id, role_state: &RoleState, voters: &mut Voters, cx: &Context) -> Reply {
    let Role::Leader(leader) = &role_state.role else { return Reply::Ok };
    if breaks(Mutant::QuorumStopsBeforeReplacement) {
        return Reply::Ok;
    }
    // A new `quorum-voters` reaches the record only with the next tick, and would be lost with a stopping primary.
    let has_new_size =
        leader.serves() && role_state.local.affiliation.record().is_some_and(|record| record.size != role_state.size);
    let is_replaced = voters.note_leaving(now.fresh(), sender, leader, &role_state.local, cx);
    if is_replaced || has_new_size { Reply::Wait } else { Reply::Ok }
}

/// Rule 32: handles a busy notice. The notice also keeps the replication link open, whose loss would soon make the primary step down.
fn hear_busy_notice(now: Now, sender: Id, leads: bool, role_state: &mut RoleState, voters: &Voters, cx: &mut Context) {
    let RoleState { role, local, .. } = role_state;
    match role {
        Role::Follower(..) if leads && !breaks(Mutant::QuorumIgnoresBusyPrimary) => {
            local.silence.note_busy_primary(now.fresh());
            if cx.node.is_linked() {
                cx.node.heard(now.ms);
            }
        }
        Role::Leader(leader) if !leads => {
            leader.note_busy_voter(now.fresh(), sender, local);
            local.checks.note_busy_voter(now.fresh(), sender);
            if let Some(replica) = voters.replica_of(sender) {
                cx.node.hear_replica(now.ms, replica);
            }
        }
        Role::Follower(..) | Role::Leader(_) => {}
    }
}

/// Rule 63: whether this voter refuses a candidate that runs without cluster mode.
fn elects_only_converted(role_state: &RoleState, cx: &Context) -> bool {
    cx.settings.quorum.is_converted && role_state.local.affiliation.record().is_some_and(Record::is_split)
}

/// Refuses an epoch that is too far ahead, so that no message can exhaust the epoch numbers.
fn check_epoch(epoch: u64, role_state: &RoleState) -> Result<(), PeerError> {
    if epoch > role_state.local.identity.epoch_max() { Err(PeerError::Epoch) } else { Ok(()) }
}

fn check_group(group: Id, role_state: &RoleState) -> Result<(), PeerError> {
    if role_state.local.affiliation.group() == Some(group) { Ok(()) } else { Err(PeerError::OtherGroup) }
}

/// Rule 27: handles a probe that has reached a server in no group. The server joins the sender's group if it may.
fn join_if_claimed(now: Now, group: Id, epoch: u64, role_state: &mut RoleState, cx: &mut Context) {
    if role_state.is_bound() || cx.node.is_linked() || !cx.settings.quorum.is_exact {
        return;
    }
    // The closing record of a deposed primary may never have committed.
    let last = role_state.local.affiliation.last_record();
    let was_reopened = cx.node.is_replica() && last.is_some_and(|last| last.group == group && last.epoch < epoch);
    let is_receiving = cx.node.link().and_then(repl::Link::receiving).is_some();
    if was_reopened || !is_receiving && role_state.accept_claim(group, cx) {
        role_state.leave("", cx);
        role_state.join_group(now, group, cx);
    }
}

/// Rule 11: the primary of this epoch has stepped down for this server.
fn accept_handover(now: Now, epoch: u64, role_state: &mut RoleState, cx: &mut Context) -> Result<(), PeerError> {
    let RoleState { role: Role::Follower(_, election), local, .. } = role_state else { return Err(PeerError::Epoch) };
    if epoch != local.identity.highest_epoch() || !local.has_data(cx) || local.must_convert_to_lead(cx) {
        return Err(PeerError::Epoch);
    }
    local.identity.observe_primary(epoch);
    election.order(now.fresh(), now.round(), Order::Handover(epoch), local, cx);
    Ok(())
}

/// Rule 25: answers `PEERS` with the voters that this server has found.
fn answer_peers(
    now: Now,
    group: Id,
    mut sender: Voter,
    asks_clock: bool,
    seen_ip: &str,
    role_state: &mut RoleState,
    cx: &Context,
) -> Reply {
    let state = role_state.peer_state(now.fresh(), cx);
    let local = &mut role_state.local;
    if local.affiliation.group() != Some(group) {
        local.twins.note_request(group);
        return Reply::Refused(state);
    }
    if sender.address.0 == SEEN_HOST {
        sender.address.0 = seen_ip.to_owned();
    }
    if is_address(&sender.address) {
        local.addresses.add_hint(now.fresh(), sender, &local.affiliation);
    }
    Reply::Peers(state, local.found_voters(), asks_clock.then_some(now.unix_s))
}

/// Rules 13 and 27: a replica of `group` has introduced itself. A primary outside any group joins `group`, or at least founds no other
/// group.
pub fn observe_replica_of(now: Now, group: Id, seen_ip: &str, role_state: &mut RoleState, cx: &mut Context) {
    if breaks(Mutant::QuorumFoundsBesideGroup) {
        return;
    }
    if role_state.is_bound() || cx.node.is_replica() {
        return;
    }
    if role_state.accept_claim(group, cx) {
        role_state.join_group(now, group, cx);
    } else if role_state.size > 0 && role_state.intent == Intent::Serve {
        cx.warn(format!(
            "Commit quorum: no group is founded, since a replica at {seen_ip} belongs to the group {group}"
        ));
        role_state.intent = Intent::Refrain;
    }
}
