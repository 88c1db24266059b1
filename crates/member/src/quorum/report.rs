//! What `INFO` and the metrics show of a server's commit quorum.

use super::affiliation::Affiliation;
use super::api::{Report, SiteReport, StandbySite, State};
use super::election::Election;
use super::follower::Follower;
use super::leader::Leader;
use super::local::LocalVoter;
use super::reach;
use super::record::{Record, Voter};
use super::role::{Intent, Role, RoleState};
use super::spread::ZoneLoss;
use super::voters::Voters;
use crate::api::Now;
use crate::context::Context;

/// The part of a report that depends on the role.
struct Progress {
    state: State,
    commit_offset: u64,
    /// The server has the place in the group that its options ask for.
    is_settled: bool,
}

pub fn report(role_state: &RoleState, replicas: &Voters, now: Now, held_bytes: usize, cx: &Context) -> Report {
    let local = &role_state.local;
    let record = local.affiliation.record();
    let voters = record.map_or(&[][..], |record| &record.voters);
    let (progress, voters_up, zone_loss) = match &role_state.role {
        Role::Leader(leader) => {
            let is_up = |voter: &&Voter| {
                if voter.id == local.id() {
                    return local.identity.can_store();
                }
                let stores = replicas.acknowledges(voter.id) && leader.storage.failing_since(voter.id).is_none();
                stores && leader.is_up(now.fresh(), voter.id) && !local.peers.has_lost(voter)
            };
            let voters_up = voters.iter().filter(is_up).count();
            let spread = replicas.spread(voters.iter().filter(is_up), local, cx);
            let zone_loss = spread.zone_loss(voters.len() / 2 + 1, &local.zone);
            (of_leader(leader, voters_up >= role_state.size.into(), local, cx), voters_up, zone_loss)
        }
        Role::Follower(follower, election) => (of_follower(role_state, follower, election, cx), 0, ZoneLoss::NoZones),
    };
    let survives = |record: &Record| {
        let Role::Leader(leader) = &role_state.role else { return false };
        record.has_majority(|id| id != local.id() && leader.storage.failing_since(id).is_none())
            && local.directory.survives_loss_of(local.id(), record, &local.peers)
    };
    Report {
        state: progress.state,
        group: local.affiliation.group().map_or("-".into(), |group| group.to_string()),
        id: local.id().to_string(),
        epoch: record.map_or(0, |record| record.epoch),
        promised_epoch: local.identity.highest_epoch(),
        commit_offset: progress.commit_offset,
        voters: voters.iter().map(|voter| (voter.id.to_string(), voter.address.clone())).collect(),
        voters_up,
        survives_primary_loss: record.is_some_and(survives),
        zone_loss,
        sites: sites(role_state, now, cx),
        lacks_storage: role_state.lacks_storage(),
        duplicate: replicas.duplicate(now.fresh()),
        denied_by: local.peers.denying_addresses(),
        denied: replicas.addresses_without_right(&cx.node),
        is_voter: local.is_listed(),
        abandoned: local.abandoned.addresses().to_vec(),
        removed: record.map_or(Vec::new(), |record| record.removed.addresses()),
        is_record_committed: matches!(&role_state.role, Role::Leader(leader) if leader.is_settled()),
        doubt: local.doubt.get(),
        disk_hangs: local.identity.disk_hangs(),
        can_stand: local.has_data(cx) && !local.is_abandoned() && !local.is_removed(),
        is_settled: progress.is_settled
            && (record.is_none() || local.identity.can_store())
            && local.doubt.get().is_none(),
        reach: reach::of(now, role_state, cx),
        held_bytes,
        counts: local.counts,
    }
}

fn sites(role_state: &RoleState, now: Now, cx: &Context) -> Option<SiteReport> {
    let (local, now_ms) = (&role_state.local, now.fresh());
    let record = local.affiliation.record()?;
    let sites = record.sites.as_ref()?;
    let mut standbys = Vec::new();
    if let Role::Leader(leader) = &role_state.role {
        for name in sites.names().into_iter().filter(|name| *name != sites.active && *name != local.site) {
            let is_listed = |id| sites.members_of(name).any(|member| member.id == id);
            let reports = || leader.holders.all().filter(|heard| is_listed(heard.report.state.id));
            standbys.push(StandbySite {
                name: name.to_owned(),
                members: sites.members_of(name).count(),
                members_up: reports().filter(|heard| heard.is_recent(now_ms)).count(),
                holder: leader.holders.holder_of(now_ms, name).map(|holder| holder.address),
                complete_until_ms: reports().filter_map(|heard| heard.report.complete_until_ms).max(),
                leading_ms: now_ms - leader.since_ms(),
            });
        }
    }
    let is_primary_outside = role_state.leads() && local.site != sites.active;
    let is_standby = local.is_standby() && !role_state.leads();
    let has_data = is_standby && local.has_data(cx);
    Some(SiteReport {
        active: sites.active.clone(),
        is_standby,
        is_switching: is_primary_outside || record.voters.iter().any(|voter| sites.is_outside(voter)),
        complete_until_ms: local.standby.complete_until_ms().filter(|_| has_data),
        missing_bytes: local.standby.missing_bytes(cx.node.offset()).filter(|_| has_data),
        members: sites.members.iter().map(|member| (member.site.clone(), member.server.address.clone())).collect(),
        standbys,
    })
}

fn of_leader(leader: &Leader, is_list_full: bool, local: &LocalVoter, cx: &Context) -> Progress {
    let state = if local.affiliation.record().is_some_and(Record::is_closing) {
        State::Closing
    } else if leader.is_founding() {
        State::Founding
    } else if leader.serves() {
        State::Leading
    } else {
        State::NoQuorum
    };
    let has_its_place = local.is_listed() || !cx.settings.quorum.votes || is_list_full;
    let is_settled = leader.serves() && leader.is_settled() && has_its_place;
    Progress { state, commit_offset: leader.commit().unwrap_or(0), is_settled }
}

fn of_follower(role_state: &RoleState, follower: &Follower, election: &Election, cx: &Context) -> Progress {
    let without_entry = |state| Progress { state, commit_offset: 0, is_settled: state == State::Off };
    match &role_state.local.affiliation {
        Affiliation::Member { record, record_end, .. } => {
            let state = if election.is_ordered() || election.is_candidate() {
                State::Candidate
            } else if cx.node.primary().is_some() {
                State::Following
            } else {
                State::NoQuorum
            };
            let commit_offset = follower.commit_in(record.epoch);
            let is_settled = if role_state.local.is_listed() {
                commit_offset >= *record_end
            } else {
                !cx.settings.quorum.votes || election.has_seen_all() || role_state.local.is_standby()
            };
            Progress { state, commit_offset, is_settled }
        }
        Affiliation::Joining { .. } => without_entry(State::Joining),
        Affiliation::Outside | Affiliation::Closed(_) => {
            if role_state.size == 0 && role_state.intent != Intent::AwaitGroup {
                without_entry(State::Off)
            } else if role_state.size == 0 || cx.node.is_replica() {
                without_entry(State::Joining)
            } else {
                without_entry(State::Founding)
            }
        }
    }
}
