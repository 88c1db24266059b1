//! Shows [`Fitness`](crate::quorum::state::fitness::Fitness) the signs of the server's work, and carries out its answer
//! on a primary (rules 11, 18 and 55 to 58).

use super::voters::Voters;
use crate::api::{HostPort, Now};
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::commit::leader::Leader;
use crate::quorum::formats::record::{Record, Voter};
use crate::quorum::role::{Role, RoleState};
use crate::quorum::state::checks::Check;
use crate::quorum::state::fitness::{Ailment, Course, Duty, Outlook, Signs};
use crate::quorum::state::local::LocalVoter;
use crate::quorum::timers::Timer;
use aof::{Aof, Fsync};
use repl::FailoverRequest;
use repl::mutants::{Mutant, breaks};

/// Judges this server's fitness, and sends the checks that the next judgement needs. A server `is_awake` unless it has
/// just stalled.
pub fn examine(now_ms: FreshTime, is_awake: bool, role_state: &mut RoleState, aof: &Aof, cx: &mut Context) {
    let duty = duty_of(now_ms, role_state, cx);
    let has_led_for_long = match &role_state.role {
        Role::Leader(leader) => now_ms - leader.since_ms() >= Timer::FirstRoutineCheck.ms(),
        Role::Follower(..) => false,
    };
    let local = &mut role_state.local;
    local.disk.time_running_work(now_ms, aof, local.identity.is_storing());
    local.checks.tick(now_ms, is_awake, cx);
    local.time_of_day.judge(now_ms, local.identity.id(), local.affiliation.voters());

    let signs = signs_of(duty, local, aof, cx);
    let before = local.fitness.ailment();
    local.fitness.judge(now_ms, &signs);

    let Some(group) = local.affiliation.group() else { return };
    match local.fitness.ailment() {
        unchanged if unchanged == before => {}
        Some(ailment) => cx.warn(format!("Commit quorum: this server is unfit to lead, since {}", ailment.words())),
        None => cx.notice("Commit quorum: this server is fit to lead again"),
    }

    let is_large = local.fitness.link_suspected_ms().is_some();
    if is_large || local.fitness.wants_comparison(&signs) {
        for voter in local.found_voters() {
            local.checks.ask(now_ms, voter, Check { group, is_large, own: signs.syncs }, cx);
        }
    } else if has_led_for_long {
        // A link that drops incoming large packets keeps large writes from arriving, so the stream never gets stuck.
        for voter in local.found_voters() {
            local.checks.ask_routinely(now_ms, voter, group, signs.syncs, cx);
        }
        check_beside_probes(now_ms, role_state, Check { group, is_large: true, own: signs.syncs }, cx);
    }
}

/// Rule 56: a link that drops the packets of a TLS handshake lets no check begin, and so do faults that harm no write.
/// A large check on the links of the probes tells them apart. If it is dropped, it blocks the probes, and the voters
/// replace this primary.
fn check_beside_probes(now_ms: FreshTime, role_state: &mut RoleState, check: Check, cx: &mut Context) {
    let RoleState { role: Role::Leader(leader), local, .. } = role_state else { return };
    let fails_over = cx.settings.quorum.failover_after_ms > 0;
    if !fails_over || !leader.cannot_begin_checks(now_ms, local) || !is_replaceable(local) {
        return;
    }
    if breaks(Mutant::QuorumIgnoresSilentHandshakes) {
        return;
    }

    for address in local.checks.take_silent() {
        local.peers.ask(now_ms, cx, &address, check.request());
    }
}

fn duty_of(now_ms: FreshTime, role_state: &RoleState, cx: &Context) -> Duty {
    let local = &role_state.local;
    if local.affiliation.record().is_none() {
        return Duty::None;
    }

    match &role_state.role {
        Role::Leader(leader) => Duty::Leading {
            is_stuck: leader.is_stream_stuck(now_ms, local) || leader.loses_large_checks(now_ms, local),
        },
        Role::Follower(..) if !local.is_listed() => Duty::Waiting,
        Role::Follower(..) if local.silence.ms(now_ms) >= Timer::Lease.ms() as u64 => Duty::Electing,
        Role::Follower(_, election) if election.is_candidate() => Duty::Electing,
        // A busy primary sends neither probes nor data.
        Role::Follower(..) if !cx.node.is_linked() || now_ms - local.silence.probed_ms() >= Timer::Lease.ms() => {
            Duty::Waiting
        }
        Role::Follower(follower, _) => {
            Duty::Following { lags: follower.commit_in(local.identity.highest_epoch()) > cx.node.arrived_offset() }
        }
    }
}

fn signs_of(duty: Duty, local: &LocalVoter, aof: &Aof, cx: &Context) -> Signs {
    let record = local.affiliation.record();
    let has_delivered = record.zip(local.fitness.link_suspected_ms()).is_some_and(|(record, since_ms)| {
        record.has_majority(|id| id == local.id() || local.checks.has_delivered(id, since_ms))
    });

    Signs {
        duty,
        append_fails: aof.failure().is_some(),
        disk_hangs: local.disk.hangs(),
        save_stops_writes: cx.save_stops_writes(),
        has_wrong_clock: local.time_of_day.is_wrong(),
        syncs: local.disk.sync_times().unwrap_or_default(),
        syncs_always: cx.settings.aof.enabled && cx.settings.aof.fsync == Fsync::Always,
        writes_snapshot: aof.is_rewriting() || cx.saving.is_running,
        comparisons: local.checks.comparisons(local.affiliation.voters()),
        majority: record.map_or(1, Record::majority),
        has_delivered,
        arrived: cx.node.arrived_offset(),
    }
}

/// Makes a primary that cannot serve hand over or step down. Call it with each tick that follows no stall.
pub fn give_way(now: Now, role_state: &mut RoleState, voters: &Voters, cx: &mut Context) {
    let RoleState { role: Role::Leader(leader), local, .. } = role_state else { return };
    let fails_over = cx.settings.quorum.failover_after_ms > 0 && !leader.is_founding();
    leader.expects_successor = fails_over && is_successor_due(now.fresh(), leader, local, cx);
    if !fails_over {
        return;
    }

    if has_won_unaware_of_clock(leader, local) {
        return role_state.step_down(now, Ailment::ClockWrong.words(), None, cx);
    }

    let has_lost_target = has_lost_target(now.fresh(), leader, local, voters, cx);
    if has_lost_target {
        cx.node.abort_failover(now.ms, "the target has stopped catching up");
    }

    // The write that has failed here may fail on the other voters too, so only their later states count.
    let fit_voters = match local.fitness.unfit_since_ms() {
        Some(since_ms) => local.fit_voters(since_ms + Timer::WriteSpread.ms()),
        None => Vec::new(),
    };
    let successor = fit_voters.iter().find(|voter| can_take_over(now.fresh(), voter, leader, local, voters, cx));
    let outlook = Outlook {
        stuck: stuck_since(leader, local, cx),
        limit_ms: limit_ms(leader, local, cx),
        has_fit_voter: !fit_voters.is_empty() || breaks(Mutant::QuorumLeavesForNobody),
        has_successor: successor.is_some() && !cx.engine.script_suspended && !cx.engine.is_paused_by_sentinel,
        has_lost_target,
    };

    match local.fitness.course(now.fresh(), outlook) {
        Course::Stay => {}
        Course::StepDown(why) => {
            role_state.step_down(now, &format!("{why}, and quorum-failover-after has passed"), None, cx)
        }
        Course::HandOver(why) => {
            let successor = successor.expect("only a primary with a successor hands over");
            cx.warn(format!("Commit quorum: this server hands over to {successor}, since {why}"));
            hand_over_to(now, successor, Timer::GiveWay, cx);
        }
    }
}

/// Rule 58: whether the other voters could replace this primary, and have not had their time for that yet.
fn is_successor_due(now_ms: FreshTime, leader: &Leader, local: &LocalVoter, cx: &Context) -> bool {
    let unfit_ms = local.fitness.unfit_since_ms().map_or(0, |since_ms| now_ms - since_ms);
    unfit_ms < limit_ms(leader, local, cx) + Timer::SuccessorWait.ms() && is_replaceable(local)
}

/// Rule 53: since when the primary has made no progress, and why. Slow disks excuse a delay only if no other primary
/// would be faster. Otherwise a disk that slows down before it hangs would earn itself a later failover.
fn stuck_since(leader: &Leader, local: &LocalVoter, cx: &Context) -> Option<(FreshTime, &'static str)> {
    if local.fitness.has_only_slow_disk() && is_replaceable(local) {
        leader.stuck_as_on_fast_disks(local.patience)
    } else {
        let grace_ms = (Timer::Resumption.ms() - cx.settings.quorum.failover_after_ms).max(0);
        leader.stuck_despite_slow_disks(local.patience, grace_ms)
    }
}

/// Whether the other voters could elect one of themselves and commit without this primary.
fn is_replaceable(local: &LocalVoter) -> bool {
    let record = local.affiliation.record().expect("a primary has its record");
    local.addresses.directory().survives_loss_of(local.id(), record, &local.peers)
}

/// Rule 11: whether a handover holds the writes back for a server that has died or hangs.
fn has_lost_target(now_ms: FreshTime, leader: &Leader, local: &LocalVoter, voters: &Voters, cx: &Context) -> bool {
    let Some(began_ms) = leader.handover_ms() else { return false };
    let limit_ms = lag_limit_ms(leader, local, cx);
    if now_ms - began_ms < limit_ms || breaks(Mutant::QuorumAwaitsLostSuccessor) {
        return false;
    }

    cx.node.awaits_lost_successor(|replica| voters.id_of(replica).is_none_or(|id| leader.has_lagged_for(id, limit_ms)))
}

/// How long a successor may come no closer to the end of the stream. Slow commits say nothing about its disk if the
/// primary's own disk explains them.
fn lag_limit_ms(leader: &Leader, local: &LocalVoter, cx: &Context) -> i64 {
    let slow_disks_ms = if local.fitness.has_only_slow_disk() { 0 } else { leader.slow_disks_ms() };
    cx.settings.quorum.failover_after_ms.max(Timer::PrimaryAlive.ms()) + slow_disks_ms
}

/// Rule 60: whether a winner has learned of its wrong clock only since its poll, as after a reboot of all machines, and
/// can still give way before it has expired a key. One that knew has already waited for the others in vain.
fn has_won_unaware_of_clock(leader: &Leader, local: &LocalVoter) -> bool {
    let polled_ms = leader.since_ms() + -Timer::Poll.ms();

    leader.commit().is_none()
        && local.fitness.ailment() == Some(Ailment::ClockWrong)
        && local.fitness.unfit_since_ms() >= Some(polled_ms)
        && !local.fit_voters(polled_ms).is_empty()
}

/// Begins a handover (rule 11), for which writers wait at most `limit`.
pub fn hand_over_to(now: Now, voter: &Voter, limit: Timer, cx: &mut Context) {
    let target = Some((voter.address.0.clone(), voter.address.1.into()));
    let request = FailoverRequest { target, timeout_ms: Some(limit.ms()), force: false };
    if let Err(error) = cx.node.request_failover(now.ms, request) {
        cx.warn(format!("Commit quorum: the role is not handed over: {error}"));
    }
}

/// The voters that a handover without a named target passes over: the unfit ones, if a fit one can take over.
pub fn unfit_addresses(
    now_ms: FreshTime,
    leader: &Leader,
    local: &LocalVoter,
    voters: &Voters,
    cx: &Context,
) -> Vec<HostPort> {
    let fit_voters = local.fit_voters(FreshTime::EARLIEST);
    if !fit_voters.iter().any(|voter| can_take_over(now_ms, voter, leader, local, voters, cx)) {
        return Vec::new();
    }

    let unfit = local.affiliation.voters().iter().filter(|voter| local.is_unfit(voter));
    unfit.map(|voter| voter.address.clone()).collect()
}

/// Whether a voter keeps up, and would be a better primary than this server.
fn can_take_over(
    now_ms: FreshTime,
    voter: &Voter,
    leader: &Leader,
    local: &LocalVoter,
    voters: &Voters,
    cx: &Context,
) -> bool {
    let record = local.affiliation.record().expect("a primary has its record");
    let keeps_up = leader.is_up(now_ms, voter.id) && voters.acknowledges(voter.id) && !leader.is_stalled(voter.id);
    let lags = leader.has_lagged_for(voter.id, lag_limit_ms(leader, local, cx));
    let stays = !voters.is_leaving(voter.id) && !record.is_outside(voter);
    // If the successor needed a slow server for its majority, nothing would be gained.
    let is_electable = local.fitness.ailment() != Some(Ailment::DiskSlow) || is_replaceable(local);

    keeps_up && !lags && stays && is_electable
}

/// How long the primary may make no progress.
fn limit_ms(leader: &Leader, local: &LocalVoter, cx: &Context) -> i64 {
    let record = local.affiliation.record().expect("a primary has its record");
    let after_ms = cx.settings.quorum.failover_after_ms;

    // During a switch a winner needs voters in the other site. Their handshake takes several round trips, which each
    // epoch would begin anew.
    let awaits_other_site = leader.commit().is_none()
        && record.voters.iter().any(|voter| record.is_outside(voter))
        && !breaks(Mutant::QuorumHurriesOtherSite);
    if awaits_other_site { after_ms.max(Timer::HolderStart.ms()) } else { after_ms }
}
