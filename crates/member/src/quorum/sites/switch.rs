//! A primary in a group with sites: it lists the members, and moves the voters and its own role to the active site (rules 42 and 46).
//!
//! The goal of a switch is in the record, and each step follows from the record and the members that run. So any later primary continues.

use super::stall::{CallOff, Watch};
use super::way_back::WayBack;
use crate::api::Now;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::commit::leader::Leader;
use crate::quorum::formats::ancestry::Ancestry;
use crate::quorum::formats::record::{Id, Record, Voter};
use crate::quorum::formats::sites::{MEMBERS_MAX, Resident, Sites};
use crate::quorum::membership::spread::rank;
use crate::quorum::membership::voters::Voters;
use crate::quorum::role::{Role, RoleState};
use crate::quorum::state::local::LocalVoter;
use crate::quorum::timers::Timer;
use repl::{FailoverRequest, Stage};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Why `FAILOVER SITE` has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SwitchError {
    /// The server does not lead a group.
    #[error("ERR only the primary of a commit quorum switches to another site")]
    NotPrimary,
    /// Another change is under way.
    #[error("TRYAGAIN a change of the voters or a failover is under way")]
    Busy,
    /// No member is in that site. The field has the names of the sites.
    #[error("ERR no member is in that site. The group has: {}", .0.join(", "))]
    UnknownSite(Vec<String>),
    /// The site has too few running members that offer to vote.
    #[error(
        "ERR that site needs {needed} running members that offer to vote, and has {running}. Start or add machines there, or check the link"
    )]
    TooFewMembers {
        /// The members that run.
        running: usize,
        /// `quorum-voters`.
        needed: usize,
    },
    /// Too few of the site's members have caught up.
    #[error(
        "ERR that site lags: {needed} members must be less than a second behind, and {ready} are. Wait, or write less than the link carries"
    )]
    Lagging {
        /// The members that have caught up.
        ready: usize,
        /// `quorum-voters`.
        needed: usize,
    },
    /// No member there may become the primary.
    #[error("ERR all members of that site have replica-priority 0 or a failing disk")]
    NoCandidate,
}

/// The whole error reply.
/// A primary's periodic tasks for the sites, and how its last switch has gone.
#[derive(Debug, Default)]
pub struct Switch {
    heartbeat_ms: Option<FreshTime>,
    handover_ms: Option<FreshTime>,
    watch: Watch,
    way_back: WayBack,
    /// Why this server has called the last switch off, until it learns of another one.
    called_off: Option<CallOff>,
}

impl Switch {
    #[inline]
    pub fn holds_writes(&self) -> bool {
        self.way_back.holds_writes()
    }

    pub fn called_off(&self) -> Option<&CallOff> {
        self.called_off.as_ref()
    }

    /// Call it after each order to switch, so that the outcome of an earlier one is not taken for this one's.
    pub fn review(&mut self, local: &LocalVoter) {
        if local.place.site() == local.active_site() {
            self.watch = Watch::default();
        } else {
            self.called_off = None;
        }
    }

    /// Call it with each tick, in any role.
    pub fn tick(&mut self, now: Now, role_state: &mut RoleState, voters: &Voters, cx: &mut Context) {
        self.review(&role_state.local);
        let RoleState { role: Role::Leader(leader), local, .. } = role_state else {
            self.watch = Watch::default();
            self.way_back = WayBack::default();
            return;
        };
        self.way_back.tick(now, local, voters, cx);

        let now_ms = now.fresh();
        leader.holders.tick(now_ms, leader.commit().unwrap_or(0), |id| voters.is_linked(now, id, &cx.node));
        let record = local.affiliation.record().expect("a primary has its record");
        let is_due = |last: Option<FreshTime>, period: Timer| last.is_none_or(|at_ms| now_ms - at_ms >= period.ms());
        if record.sites.is_some() && leader.serves() && is_due(self.heartbeat_ms, Timer::Standby) {
            self.heartbeat_ms = Some(now_ms);
            cx.node.append_heartbeat();
        }
        let target = Some(local.active_site()).filter(|site| *site != local.place.site());
        let call_off = target.and_then(|site| self.watch.check(now, site, record, voters, cx));
        if !is_free(leader, record, cx) {
            return;
        }
        let sites = current_sites(now_ms, leader, local, voters, cx);
        if let (Some(why), Some(sites)) = (call_off, &sites) {
            let active = local.place.site().to_owned();
            cx.warn(format!("Commit quorum: the switch is called off and {active} stays active, since {why}"));
            let record = Record { sites: Some(Arc::new(Sites { active, ..sites.clone() })), ..record.clone() };
            leader.append(now_ms, record, local, cx);
            self.called_off = Some(why);
            self.review(local);
        } else if sites.as_ref() != record.sites.as_deref() {
            let record = Record { sites: sites.map(Arc::new), ownership: None, ..record.clone() };
            cx.notice(format!("Commit quorum: the members of the sites have changed: {}", describe(&record)));
            leader.append(now_ms, record, local, cx);
        } else if is_due(self.handover_ms, Timer::SwitchRetry)
            && !cx.engine.is_paused
            && !cx.engine.script_suspended
            && let Some(successor) = successor(now, leader, local, voters, cx)
        {
            self.handover_ms = Some(now_ms);
            cx.notice(format!("Commit quorum: handing over to {successor}, since it is in the active site"));
            let target = Some((successor.address.0, successor.address.1.into()));
            let request = FailoverRequest { target, timeout_ms: Some(Timer::ReturnWait.ms()), force: false };
            if let Err(error) = cx.node.request_failover(now.ms, request) {
                cx.warn(format!("Commit quorum: the role is not handed over: {error}"));
            }
        }
    }
}

/// Whether the primary may append a record about the sites.
fn is_free(leader: &Leader, record: &Record, cx: &Context) -> bool {
    let is_calm = leader.serves() && leader.is_settled() && cx.node.failover_stage() == Stage::None;
    is_calm && !record.is_closing() && !record.is_split() && !cx.node.is_clustered()
}

fn describe(record: &Record) -> String {
    let Some(sites) = &record.sites else { return "all are in one site".into() };
    let counts = sites.names().into_iter().map(|name| format!("{} in {name}", sites.members_of(name).count()));
    format!("{}, and {} is active", counts.collect::<Vec<_>>().join(", "), sites.active)
}

/// Rule 42: the sites as the primary knows them now. A member stays listed until it is removed, or another has its ID or address.
fn current_sites(
    now_ms: FreshTime,
    leader: &Leader,
    local: &LocalVoter,
    voters: &Voters,
    cx: &Context,
) -> Option<Sites> {
    let record = local.affiliation.record().expect("a primary has its record");
    let active = local.active_site();
    let reports = leader.holders.all().filter(|heard| heard.is_recent(now_ms));
    let mut running = voters.residents(&cx.node);
    running.extend(reports.map(|heard| Resident { site: heard.report.site.clone(), server: heard.server() }));
    running.extend(voters.own_voter(local).map(|server| Resident { site: local.place.site().to_owned(), server }));
    if record.sites.is_none() && running.iter().all(|member| member.site == active) {
        return None;
    }
    let mut members = record.sites.as_ref().map_or(Vec::new(), |sites| sites.members.clone());
    let is_same = |one: &Voter, other: &Voter| one.id == other.id || one.address == other.address;
    for voter in &record.voters {
        // Only the active site provides voters, so a voter that is down and unlisted is there.
        if members.len() < MEMBERS_MAX && !members.iter().any(|member| is_same(&member.server, voter)) {
            members.push(Resident { site: active.to_owned(), server: voter.clone() });
        }
    }
    for new in running {
        members.retain(|member| !is_same(&member.server, &new.server));
        if members.len() < MEMBERS_MAX {
            members.push(new);
        }
    }
    members.retain(|member| !record.has_removed(member.server.id, &member.server.address));
    members.sort_by(|one, other| (&one.site, &one.server.address).cmp(&(&other.site, &other.server.address)));
    // An active site that has lost or renamed all its members could never provide a voter again.
    let active = if members.iter().any(|member| member.site == active) { active } else { local.place.site() };
    let ancestry = match &record.sites {
        Some(sites) => sites.ancestry.clone(),
        None => Ancestry::new(record.epoch, cx.node.history().id),
    };
    let has_standby = members.iter().any(|member| member.site != active);
    has_standby.then(|| Sites { active: active.to_owned(), members, ancestry })
}

/// Rule 46: the voter to which a primary outside the active site hands over, once that site has a majority of the voters.
fn successor(now: Now, leader: &Leader, local: &LocalVoter, voters: &Voters, cx: &Context) -> Option<Voter> {
    let record = local.affiliation.record().filter(|_| local.place.site() != local.active_site())?;
    let is_ready = |voter: &&Voter| {
        let lag_ms = voters.replica_of(voter.id).and_then(|id| cx.node.replicas().get(id)).map(|at| at.lag_ms(now.ms));
        let is_up = leader.is_up(now.fresh(), voter.id) && voters.acknowledges(voter.id);
        !record.is_outside(voter) && is_up && lag_ms.is_some_and(|ms| ms <= Timer::CaughtUp.ms())
    };
    let ready: Vec<&Voter> = record.voters.iter().filter(is_ready).collect();
    let priority = |voter: &Voter| voters.priority_of(voter.id, &cx.node).unwrap_or(0);
    let can_lead = |voter: &&&Voter| {
        priority(voter) > 0 && !voters.is_leaving(voter.id) && leader.storage.failing_since(voter.id).is_none()
    };
    let best = ready.iter().filter(can_lead).min_by_key(|voter| (local.is_unfit(voter), rank(priority(voter))))?;
    (ready.len() >= record.majority()).then(|| (*best).clone())
}

/// `FAILOVER SITE`: appends a record in which this site is active. The primary's own site is always accepted, which calls a switch off.
pub fn begin(
    now: Now,
    site: &str,
    role_state: &mut RoleState,
    voters: &Voters,
    cx: &mut Context,
) -> Result<(), SwitchError> {
    let RoleState { role: Role::Leader(leader), local, has_news, .. } = role_state else {
        return Err(SwitchError::NotPrimary);
    };
    let record = local.affiliation.record().expect("a primary has its record");
    if site == local.active_site() {
        return Ok(());
    }
    if cx.node.is_clustered() {
        return Err(SwitchError::UnknownSite(vec![local.place.site().to_owned()]));
    }
    if !is_free(leader, record, cx) {
        return Err(SwitchError::Busy);
    }
    let sites = current_sites(now.fresh(), leader, local, voters, cx);
    let names = sites.as_ref().map_or(vec![local.place.site()], Sites::names);
    let Some(sites) = sites.clone().filter(|_| names.contains(&site)) else {
        return Err(SwitchError::UnknownSite(names.into_iter().map(str::to_owned).collect()));
    };
    if site != local.place.site() {
        check_members(now, site, record.size.into(), leader, voters, cx)?;
    }
    cx.notice(format!(
        "Commit quorum: switching from the site {} to {site}, as the operator has ordered",
        sites.active
    ));
    let record =
        Record { sites: Some(Arc::new(Sites { active: site.to_owned(), ..sites })), ownership: None, ..record.clone() };
    leader.append(now.fresh(), record, local, cx);
    *has_news = true;
    Ok(())
}

/// Whether a site has `needed` members that could vote now.
fn check_members(
    now: Now,
    site: &str,
    needed: usize,
    leader: &Leader,
    voters: &Voters,
    cx: &Context,
) -> Result<(), SwitchError> {
    // For each member, whether it has caught up, and its priority.
    let mut members: BTreeMap<Id, (bool, u32)> = BTreeMap::new();
    // The voters of a site that a switch is leaving are no standbys yet, and send no reports.
    for Resident { server, .. } in voters.residents(&cx.node).into_iter().filter(|member| member.site == site) {
        if leader.is_up(now.fresh(), server.id) {
            let mark = leader.holders.commit_before(now.fresh(), Timer::SiteLag);
            let is_caught_up = leader.acknowledged(server.id).is_some_and(|last| last.offset >= mark);
            members.insert(server.id, (is_caught_up, voters.priority_of(server.id, &cx.node).unwrap_or(0)));
        }
    }
    for heard in leader.holders.all().filter(|heard| heard.is_recent(now.fresh()) && heard.report.site == site) {
        let state = heard.report.state;
        if state.votes {
            members.insert(state.id, (heard.is_caught_up, state.priority));
        }
    }
    let ready = members.values().filter(|(is_caught_up, _)| *is_caught_up).count();
    if members.len() < needed {
        Err(SwitchError::TooFewMembers { running: members.len(), needed })
    } else if ready < needed {
        Err(SwitchError::Lagging { ready, needed })
    } else if members.values().all(|(_, priority)| *priority == 0) {
        Err(SwitchError::NoCandidate)
    } else {
        Ok(())
    }
}
