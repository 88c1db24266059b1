//! What `INFO` and the metrics show of a server's commit quorum.

use super::reach::Reach;
use crate::api::{HostPort, Now};
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::api::{Counts, Miss};
use crate::quorum::commit::leader::Leader;
use crate::quorum::election::campaign::Election;
use crate::quorum::election::follower::Follower;
use crate::quorum::formats::record::{Record, Voter};
use crate::quorum::membership::calls;
use crate::quorum::membership::spread::ZoneLoss;
use crate::quorum::membership::voters::Voters;
use crate::quorum::role::{Intent, Role, RoleState};
use crate::quorum::sites::stall::CallOff;
use crate::quorum::sites::standby::Standby;
use crate::quorum::state::affiliation::Affiliation;
use crate::quorum::state::fitness::Ailment;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::state::peers::Call;
use aof::FileDoubt;

/// A server's part in a commit quorum, as `INFO` names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The server is in no group, and is not configured to found one.
    Off,
    /// The server is a primary that waits for enough replicas, or for all of them to have the first record.
    Founding,
    /// The server knows of a group or waits to join one, and has none of the group's data.
    Joining,
    /// The server is a member and a replica.
    Following,
    /// The server is campaigning.
    Candidate,
    /// The server is a primary that cannot commit, or a former primary that follows nobody yet.
    NoQuorum,
    /// The server is the primary, and serves with the commit quorum's guarantee.
    Leading,
    /// The server is the primary, and the record that ends the group is not committed yet.
    Closing,
}

impl State {
    /// All states.
    pub const ALL: [Self; 8] = [
        Self::Off,
        Self::Founding,
        Self::Joining,
        Self::Following,
        Self::Candidate,
        Self::NoQuorum,
        Self::Leading,
        Self::Closing,
    ];

    /// The value of `quorum_state`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Founding => "founding",
            Self::Joining => "joining",
            Self::Following => "following",
            Self::Candidate => "candidate",
            Self::NoQuorum => "no-quorum",
            Self::Leading => "leading",
            Self::Closing => "closing",
        }
    }
}

/// A standby site as the primary sees it.
#[derive(Clone, Debug)]
pub struct StandbySite {
    /// The site's name.
    pub name: String,
    /// How many members the record lists there.
    pub members: usize,
    /// How many of them have just reported or acknowledged.
    pub members_up: usize,
    /// The member that holds the link.
    pub holder: Option<HostPort>,
    /// The latest time up to which a member there has had all writes, Unix milliseconds.
    pub complete_until_ms: Option<i64>,
    /// For how long this server has been the primary, milliseconds. A site that has named no time lacks at least the writes since then.
    pub leading_ms: i64,
    /// During a switch the members follow the primary, and name no time. The best of them lacks at most the writes of so many milliseconds.
    pub direct_lag_ms: Option<i64>,
}

/// The sites of a group that has more than one.
#[derive(Clone, Debug)]
pub struct SiteReport {
    /// The site that has the voters, or is about to get them.
    pub active: String,
    /// This server is a standby.
    pub is_standby: bool,
    /// A voter, or this server as the primary, is outside the active site.
    pub is_switching: bool,
    /// On a standby, the time up to which it has all writes, Unix milliseconds.
    pub complete_until_ms: Option<i64>,
    /// On a standby, how many committed bytes it is known to lack.
    pub missing_bytes: Option<u64>,
    /// The site and the address of each member.
    pub members: Vec<(String, HostPort)>,
    /// On the primary, why it has called the last switch off.
    pub called_off: Option<CallOff>,
    /// On the primary, the sites other than its own.
    pub standbys: Vec<StandbySite>,
}

/// Figures for `INFO`, metrics and probes.
#[derive(Clone, Debug)]
pub struct Report {
    /// What the server is.
    pub state: State,
    /// The group's name, or `-`.
    pub group: String,
    /// This server's id.
    pub id: String,
    /// The epoch of the last record.
    pub epoch: u64,
    /// The last epoch that this server has promised.
    pub promised_epoch: u64,
    /// What is known to be committed.
    pub commit_offset: u64,
    /// The IDs and addresses of the voters.
    pub voters: Vec<(String, HostPort)>,
    /// On the primary, the number of voters that store writes, acknowledge them and answer probes, including the primary itself.
    pub voters_up: usize,
    /// On the primary, whether the other voters could elect one of themselves now.
    pub survives_primary_loss: bool,
    /// What the loss of one zone would do now.
    pub zone_loss: ZoneLoss,
    /// The sites, if the group has more than one.
    pub sites: Option<SiteReport>,
    /// On the primary, whether writes are refused because no majority can store them.
    pub lacks_storage: bool,
    /// On the primary, the last server that was refused for having a duplicate voter ID, for as long as that server keeps trying.
    pub duplicate: Option<HostPort>,
    /// On the primary, the running replicas that vote or offer to, and that its calls do not reach.
    pub unreached: Vec<(HostPort, Miss)>,
    /// The pairs of members in which the first is known not to reach the second.
    pub unlinked: Vec<(HostPort, HostPort)>,
    /// The servers that refuse this server's login, or deny it the commands of the quorum.
    pub denied_by: Vec<HostPort>,
    /// The replicas that offer to vote, but whose user lacks the permission on this server.
    pub denied: Vec<HostPort>,
    /// This server's ID is in the list of voters.
    pub is_voter: bool,
    /// The addresses of members that `FORCE` has left behind, which this server keeps contacting.
    pub abandoned: Vec<HostPort>,
    /// The addresses of the machines that the operator has removed.
    pub removed: Vec<HostPort>,
    /// On the primary, whether its last record is committed.
    pub is_record_committed: bool,
    /// What this server's files may lack of all that it has acknowledged.
    pub doubt: FileDoubt,
    /// This server's disk has stopped answering.
    pub disk_hangs: bool,
    /// Why this member should not be the primary, unless it is fit.
    pub ailment: Option<Ailment>,
    /// By how many seconds the server's clock is ahead of a majority of the voters. Negative if it is behind.
    pub clock_offset_s: i64,
    /// By how many seconds it is ahead of another voter's, while too few answer to tell which is right.
    pub clock_disputed_s: i64,
    /// This server has data of the group, if only from before a `FORCE`.
    pub has_data: bool,
    /// `REPLICAOF NO ONE` would make this server a candidate.
    pub can_stand: bool,
    /// It is safe to restart another server: this server is in the committed list of voters, or that list does not need it.
    pub is_settled: bool,
    /// Whether the server reaches a primary, or voters that can elect one.
    pub reach: Reach,
    /// The size of the replies that wait, bytes.
    pub held_bytes: usize,
    /// The replication IDs of earlier primaries, the latest first, each with the offset at which its history was left.
    pub forks: Vec<aof::Position>,
    /// The counters.
    pub counts: Counts,
}

/// The part of a report that depends on the role.
struct Progress {
    state: State,
    commit_offset: u64,
    /// The server has the place in the group that its options ask for.
    is_settled: bool,
}

/// The fields of a [`Report`] that the caller supplies.
pub struct Figures {
    pub reach: Reach,
    pub held_bytes: usize,
    pub counts: Counts,
    pub called_off: Option<CallOff>,
}

pub fn report(
    role_state: &RoleState,
    replicas: &Voters,
    standby: &Standby,
    figures: Figures,
    now: Now,
    cx: &Context,
) -> Report {
    let local = &role_state.local;
    let record = local.affiliation.record();
    let voters = record.map_or(&[][..], |record| &record.voters);
    let (progress, voters_up, zone_loss) = match &role_state.role {
        Role::Leader(leader) => {
            let is_up = |voter: &&Voter| {
                if voter.id == local.id() {
                    return local.can_store();
                }
                let stores = replicas.acknowledges(voter.id) && leader.storage.failing_since(voter.id).is_none();
                let works = leader.is_up(now.fresh(), voter.id) && !leader.is_stalled(voter.id);
                stores && works && !local.peers.has_lost(voter)
            };
            let voters_up = voters.iter().filter(is_up).count();
            let spread = replicas.spread(voters.iter().filter(is_up), local, cx);
            let zone_loss = spread.zone_loss(voters.len() / 2 + 1, local.place.zone());
            (of_leader(leader, voters_up >= role_state.size.into(), local, cx), voters_up, zone_loss)
        }
        Role::Follower(follower, election) => (of_follower(role_state, follower, election, cx), 0, ZoneLoss::NoZones),
    };
    let survives = |record: &Record| {
        let Role::Leader(leader) = &role_state.role else { return false };
        record
            .has_majority(|id| id != local.id() && leader.storage.failing_since(id).is_none() && !leader.is_stalled(id))
            && local.addresses.directory().survives_loss_of(local.id(), record, &local.peers)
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
        sites: sites(role_state, replicas, standby, figures.called_off, now, cx),
        lacks_storage: role_state.lacks_storage(),
        duplicate: replicas.duplicate(now.fresh()),
        unreached: if cx.node.is_replica() { Vec::new() } else { calls::unreached(now, replicas, local, cx) },
        unlinked: unlinked(role_state, replicas, now.fresh()),
        denied_by: local.peers.denying_addresses(),
        denied: replicas.addresses_without_right(&cx.node),
        is_voter: local.is_listed(),
        abandoned: local.addresses.abandoned().addresses().to_vec(),
        removed: record.map_or(Vec::new(), |record| record.removed.addresses()),
        is_record_committed: matches!(&role_state.role, Role::Leader(leader) if leader.is_settled()),
        doubt: local.identity.doubt(),
        disk_hangs: local.disk.hangs(),
        ailment: record.and(local.fitness.ailment()),
        clock_offset_s: local.time_of_day.offset_s(),
        clock_disputed_s: local.time_of_day.disputed_s(),
        has_data: local.has_data(cx),
        can_stand: local.has_data(cx) && !local.is_abandoned() && !local.is_removed(),
        is_settled: progress.is_settled && (record.is_none() || local.can_store()) && local.identity.doubt().is_none(),
        reach: figures.reach,
        held_bytes: figures.held_bytes,
        forks: local.ancestry_entry(cx).iter().flat_map(|entry| entry.ancestry.forks()).collect(),
        counts: figures.counts,
    }
}

/// Rule 26. The primary has the voters' reports about each other. No report names a spare, so each other member shows its own calls.
fn unlinked(role_state: &RoleState, replicas: &Voters, now_ms: FreshTime) -> Vec<(HostPort, HostPort)> {
    let (local, mut pairs) = (&role_state.local, Vec::new());
    let (Some(record), directory) = (local.affiliation.record(), local.addresses.directory()) else { return pairs };
    let call = |member: &Voter| local.peers.call_to(member, FreshTime::EARLIEST, now_ms);
    if role_state.leads() {
        // Nobody reaches a voter that is down, which says nothing of the links.
        for to in record.voters.iter().filter(|to| to.id == local.id() || call(to) == Call::Reached) {
            let missing = record.voters.iter().filter(|from| directory.keeps_missing(from.id, to.id));
            pairs.extend(missing.map(|from| (from.address.clone(), to.address.clone())));
        }
    } else if let Some(own) = replicas.own_voter(local) {
        let unlisted = directory.unlisted_members(record).filter(|_| local.is_listed());
        let others = record.voters.iter().cloned().chain(unlisted).filter(|to| to.id != own.id);
        let missed = others.filter(|to| matches!(call(to), Call::Missed(_)));
        pairs.extend(missed.map(|to| (own.address.clone(), to.address)));
    }
    pairs
}

fn sites(
    role_state: &RoleState,
    replicas: &Voters,
    standby: &Standby,
    called_off: Option<CallOff>,
    now: Now,
    cx: &Context,
) -> Option<SiteReport> {
    let (local, now_ms) = (&role_state.local, now.fresh());
    let record = local.affiliation.record()?;
    let sites = record.sites.as_ref()?;
    let mut standbys = Vec::new();
    if let Role::Leader(leader) = &role_state.role {
        for name in sites.names().into_iter().filter(|name| *name != local.place.site()) {
            let is_listed = |id| sites.members_of(name).any(|member| member.id == id);
            let reports = || leader.holders.all().filter(|heard| is_listed(heard.report.state.id));
            let direct = |member: &Voter| {
                let replica = cx.node.replicas().get(replicas.replica_of(member.id)?)?;
                // A member without a position, or with one of an earlier epoch, has acknowledged nothing that counts.
                let has_acknowledged = replicas.acknowledges(member.id) && leader.acknowledged(member.id).is_some();
                (has_acknowledged && !replica.is_standby())
                    .then(|| replica.acknowledged_ms())
                    .map(|at_ms| replica.lag_ms(at_ms) + (now.ms - at_ms).max(0))
            };
            let is_up = |member: &&Voter| {
                reports().any(|heard| heard.report.state.id == member.id && heard.is_recent(now_ms))
                    || direct(member).is_some() && replicas.is_linked(now, member.id, &cx.node)
            };
            standbys.push(StandbySite {
                name: name.to_owned(),
                members: sites.members_of(name).count(),
                members_up: sites.members_of(name).filter(is_up).count(),
                holder: leader.holders.holder_of(now_ms, name).map(|holder| holder.address),
                complete_until_ms: reports().filter_map(|heard| heard.report.complete_until_ms).max(),
                leading_ms: now_ms - leader.since_ms(),
                direct_lag_ms: sites.members_of(name).filter_map(direct).min(),
            });
        }
    }
    let is_primary_outside = role_state.leads() && local.place.site() != sites.active;
    let is_standby = local.is_standby() && !role_state.leads();
    let has_data = is_standby && local.has_data(cx);
    Some(SiteReport {
        active: sites.active.clone(),
        is_standby,
        is_switching: is_primary_outside || record.voters.iter().any(|voter| sites.is_outside(voter)),
        complete_until_ms: standby.complete_until_ms().filter(|_| has_data),
        missing_bytes: standby.missing_bytes(cx.node.offset()).filter(|_| has_data),
        members: sites.members.iter().map(|member| (member.site.clone(), member.server.address.clone())).collect(),
        called_off: called_off.filter(|_| role_state.leads()),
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
