//! One commit quorum at one moment: who leads it, whether it can commit, what it survives, and how far each machine is from serving it.
//!
//! The verdict and the commands of `rekindle group` all decide by this picture, so each of these rules exists once.

use super::{Progress, Stage};
use crate::listing::Address;
use crate::server::{Condition, Lead, LinkState, ListedVoter, Miss, Quorum, QuorumState, ReportedDoubt, Role, Server};
use crate::shard_line::ShardLine;
use crate::topology::{Member, Node, Topology};
use base::election::Votes;
use base::machine::Machine;
use base::shard::{ShardIntent, ShardNumber};
use base::slots::SLOTS;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// A replica whose data is older than this has not caught up, milliseconds.
const LAG_MS_MAX: u64 = 1000;

/// What is known of a group before its servers are asked.
#[derive(Clone, Debug, Default)]
pub(super) struct Known {
    /// The group's ID, unless no server has a group.
    pub id: Option<String>,
    /// The name in the admin folder.
    pub name: Option<String>,
    /// The machines that the admin folder lists.
    pub listed: Vec<Address>,
    /// The number of the shard that this commit quorum is.
    pub shard: Option<ShardNumber>,
    /// In a shard, the servers that the command removes and that the cluster no longer knows.
    pub forgotten: Vec<Address>,
    /// The commit offset when the command began. A replica that lacks it has not caught up.
    pub first_commit: u64,
}

/// A commit quorum, as its servers have reported it.
#[derive(Clone, Debug)]
pub struct Picture<'a> {
    topology: Cow<'a, Topology>,
    known: Known,
    /// The index of the server that leads the latest epoch.
    leader: Option<usize>,
}

/// An entry in the list of voters.
#[derive(Clone, Debug)]
pub struct Voter {
    /// The voter's address.
    pub address: Address,
    /// Whether the server with this voter ID runs.
    pub presence: Presence,
    /// That server has also caught up.
    pub is_ready: bool,
}

/// What has become of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The server with the voter's ID answers, and may have lost this much of its files.
    Running(ReportedDoubt),
    /// The server with the voter's ID answers, but has not got the group's data yet, so it cannot vote.
    Joining,
    /// The server is still reading its files, so it does not know its ID yet.
    Loading,
    /// The machine could not be examined, and is not known to be down.
    Unseen,
    /// The machine is down.
    Down,
    /// A server with another ID answers at the voter's address, as after the loss of its disk.
    Replaced,
}

impl Voter {
    /// Whether the server with this voter ID answers.
    pub fn is_running(&self) -> bool {
        matches!(self.presence, Presence::Running(_) | Presence::Joining)
    }
}

impl<'a> Picture<'a> {
    pub(super) fn new(topology: Cow<'a, Topology>, known: Known, leader: Option<usize>) -> Self {
        Self { topology, known, leader }
    }

    /// The commit quorums of which a server has the data. In a cluster, each shard has its own.
    pub fn all_in(topology: &'a Topology) -> Vec<Self> {
        let joined = || topology.members().filter(|member| member.quorum.has_joined());
        let ids: BTreeSet<&str> = joined().filter_map(|member| member.server.group_id()).collect();
        let picture = |id: &str| {
            let own = || joined().filter(|member| member.server.group_id() == Some(id));
            let shard = own().find_map(|member| member.server.shard);
            let leader = own().filter_map(|member| Some((member.server.led_epoch()?, member.at))).max();
            let known = Known { id: Some(id.to_owned()), shard, ..Known::default() };
            Self::new(Cow::Borrowed(topology), known, leader.map(|(_, at)| at))
        };
        ids.into_iter().map(picture).collect()
    }

    /// All nodes that were asked, whether they belong to the group or not.
    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    /// The group's ID, unless no server has a group.
    pub fn id(&self) -> Option<&str> {
        self.known.id.as_deref()
    }

    /// The shard's number, if the commit quorum is one shard of a group.
    pub fn shard(&self) -> Option<ShardNumber> {
        self.known.shard
    }

    /// Whether the shard is joining or leaving. `None` if no server answers.
    pub fn intent(&self) -> Option<ShardIntent> {
        self.best_informed()?.server.shard_intent
    }

    /// The shard's line in an admin folder, with its present machines and its ID.
    pub fn line(&self) -> Option<ShardLine> {
        let number = self.shard()?;
        let machine = |address: &Address| number.machine_of(&Machine::new(&address.host, address.port).ok()?);

        let mut line = ShardLine::new(number, self.machines().iter().filter_map(machine).collect()).ok()?;
        line.id = self.id().map(String::from);
        Some(line)
    }

    /// Whether the cluster knows a running server of this shard.
    pub fn is_in_cluster(&self) -> bool {
        self.members().any(|member| !self.topology.is_outside(member.at))
    }

    /// How many slots the cluster lists for the shard's running servers.
    pub fn slot_count(&self) -> usize {
        let is_own = |at: usize| self.contains(&self.topology.nodes[at]);
        let own = self.topology.shards.iter().filter(|owner| owner.primary.is_some_and(is_own));
        own.map(|owner| owner.slots.len()).sum()
    }

    /// How many slots the shard has when `add-shard` has finished.
    pub fn equal_share(&self) -> usize {
        SLOTS / (self.topology.shards.len() + usize::from(self.slot_count() == 0))
    }

    /// Whether the shard has finished joining. A new shard stores no intent at first, so the slots count too.
    pub fn has_joined_cluster(&self) -> bool {
        self.intent() == Some(ShardIntent::Staying) && self.slot_count() >= self.equal_share()
    }

    /// The machines that the admin folder lists.
    pub fn listed(&self) -> &[Address] {
        &self.known.listed
    }

    /// The node at an address.
    pub fn node(&self, address: &Address) -> Option<&Node> {
        self.topology.find(address).map(|at| &self.topology.nodes[at])
    }

    /// The server that answers at an address.
    pub fn server(&self, address: &Address) -> Option<&Server> {
        self.node(address)?.server()
    }

    /// What the server at an address says of its commit quorum.
    pub fn quorum(&self, address: &Address) -> Option<&Quorum> {
        self.node(address)?.quorum()
    }

    /// Whether a node answers, and has this group's ID.
    pub fn contains(&self, node: &Node) -> bool {
        self.id().is_some() && node.server().and_then(Server::group_id) == self.id()
    }

    /// The servers that answer, and have this group's ID.
    pub fn members(&self) -> impl Iterator<Item = Member<'_>> {
        self.topology.members().filter(|member| self.contains(member.node))
    }

    /// The server that leads the latest epoch, and what it reports. It may have lost its majority: see [`Picture::primary`].
    pub fn leader(&self) -> Option<(Member<'_>, &Lead)> {
        let member = self.topology.member(self.leader?)?;
        Some((member, member.quorum.lead.as_ref()?))
    }

    /// The leader, if it can commit a record. A leader that has lost its majority goes on leading for a few seconds.
    pub fn primary(&self) -> Option<Member<'_>> {
        let (leader, lead) = self.leader().filter(|(leader, _)| leader.quorum.state == QuorumState::Leading)?;
        // `voters_up` leaves out the voters with full disks, which still commit records.
        let is_full_voter = |member: &Member| {
            let is_linked = member.at == leader.at || member.server.replication.link == LinkState::Up;
            is_linked && member.quorum.is_voter && member.server.disk.append_fails
        };
        let full = if lead.majority_can_store { 0 } else { self.members().filter(is_full_voter).count() as u64 };
        (lead.voters_up.saturating_add(full) >= leader.quorum.majority()).then_some(leader)
    }

    /// If no server that answers leads, the node that members follow although it could not be examined. A standby may follow another.
    pub fn hidden_leader(&self) -> Option<&Node> {
        let source = |member: Member| {
            let at = member.node.link.filter(|link| link.state == LinkState::Up)?.primary;
            let node = &self.topology.nodes[at];
            let may_lead = node.is_voter || !member.quorum.sites.is_standby;
            (node.report.is_err() && !self.topology.is_down(at) && may_lead).then_some(node)
        };
        self.members().find_map(source).filter(|_| self.leader.is_none())
    }

    /// Whether a member has just started, changed its role or resumed its link.
    pub fn is_settling(&self) -> bool {
        self.members().any(|member| member.server.has_just_changed())
    }

    /// Whether the machine at this address is the [primary](Picture::primary).
    pub fn is_primary(&self, address: &Address) -> bool {
        self.primary().is_some() && self.topology.find(address) == self.leader
    }

    /// Whether there is a primary whose last change of the voters is committed.
    pub fn is_settled(&self) -> bool {
        self.primary().is_some() && self.leader().is_some_and(|(_, lead)| lead.is_settled)
    }

    /// The server with the newest record of the group.
    pub fn best_informed(&self) -> Option<Member<'_>> {
        let newest = || self.members().max_by_key(|member| (member.quorum.epoch, member.server.replication.offset));
        self.primary().or_else(newest)
    }

    /// The list of voters in the newest record.
    pub fn voters(&self) -> Vec<Voter> {
        let voter = |listed: &ListedVoter| {
            if let Some(member) = self.members().find(|member| member.quorum.id == listed.id) {
                let address = &member.node.address;
                let is_joining = member.quorum.state == QuorumState::Joining;
                let presence = if is_joining { Presence::Joining } else { Presence::Running(member.quorum.doubt) };
                return Voter { address: self.announced(address), presence, is_ready: self.is_ready(address) };
            }
            let presence = match self.topology.find(&listed.address) {
                Some(at) if self.topology.nodes[at].server().is_some_and(Server::is_starting) => Presence::Loading,
                Some(at) if self.topology.nodes[at].report.is_ok() => Presence::Replaced,
                Some(at) if self.topology.is_down(at) => Presence::Down,
                Some(_) | None => Presence::Unseen,
            };
            Voter { address: listed.address.clone(), presence, is_ready: false }
        };
        self.best_informed().into_iter().flat_map(|member| &member.quorum.voters).map(voter).collect()
    }

    /// Whether the server that runs at this address is a voter.
    pub fn votes(&self, address: &Address) -> bool {
        let address = self.announced(address);
        self.voters().iter().any(|voter| voter.is_running() && voter.address == address)
    }

    /// Whether the voters that may be running with their data suffice for an election. One whose files may have lost their end counts only
    /// if there is a vote to spare, or if all vote. Voters that have heard of a later `FORCE` elect nobody.
    pub fn can_elect(&self) -> bool {
        let Some(record) = self.best_informed().map(|member| member.quorum) else { return false };
        if self
            .members()
            .any(|member| member.quorum.is_voter && member.quorum.is_abandoned() && member.quorum.epoch == record.epoch)
        {
            return false;
        }
        let voters = self.voters();
        let count = |presence| voters.iter().filter(|voter| voter.presence == presence).count() as u64;
        let sure = count(Presence::Running(ReportedDoubt::None)) + count(Presence::Unseen);
        let given = sure + count(Presence::Running(ReportedDoubt::End));

        Votes { voters: record.voter_count, given, sure }.elect()
    }

    /// How many more voters the group can lose and still serve. `None` if nobody leads it, or if it cannot store writes.
    pub fn survivable_losses(&self) -> Option<u64> {
        let (leader, lead) = self.leader().filter(|(_, lead)| lead.majority_can_store)?;
        if !lead.has_successor {
            return Some(0);
        }
        // The leader counts a voter for a moment after that voter has failed.
        let is_lost =
            |voter: &&Voter| matches!(voter.presence, Presence::Down | Presence::Replaced | Presence::Loading);
        let left = leader.quorum.voter_count.saturating_sub(self.voters().iter().filter(is_lost).count() as u64);
        Some(lead.voters_up.min(left).saturating_sub(leader.quorum.majority()))
    }

    /// The machines that `QUORUM REMOVE` keeps out. The record of a shard has no such list, so there they are the
    /// servers of [`Tracker::expect_removal`](super::Tracker::expect_removal) that the cluster has forgotten.
    pub fn removed(&self) -> &[Address] {
        if !self.known.forgotten.is_empty() {
            return &self.known.forgotten;
        }
        self.best_informed().map_or(&[], |member| &member.quorum.removed)
    }

    /// The address by which the group knows a machine, which may have several.
    pub fn announced(&self, address: &Address) -> Address {
        let (Some(informed), Some(at)) = (self.best_informed(), self.topology.find(address)) else {
            return address.clone();
        };
        let voters = informed.quorum.voters.iter().map(|voter| &voter.address);
        let replicas = informed.server.replication.replicas.iter().map(|replica| &replica.address);
        let residents = informed.quorum.sites.members.iter().map(|(_, address)| address);
        let mut named = voters.chain(replicas).chain(residents).chain(&informed.quorum.removed);
        named.find(|named| self.topology.find(named) == Some(at)).unwrap_or(&self.topology.nodes[at].address).clone()
    }

    /// The group's machines, running or not: those of the admin folder first, and none that was removed.
    pub fn machines(&self) -> Vec<Address> {
        let members = self.members().map(|member| member.node.address.clone());
        let voters = self.voters().into_iter().map(|voter| voter.address);
        let residents = self.residents().iter().map(|(_, address)| address.clone());
        let mut machines = Vec::new();
        for address in self.listed().iter().cloned().chain(voters).chain(members).chain(residents) {
            let address = self.announced(&address);
            if !machines.contains(&address) && !self.removed().contains(&address) {
                machines.push(address);
            }
        }
        machines
    }

    /// The group's machines that the admin folder lacks. A replica that runs from no folder of `rekindle init` is none of them.
    pub fn unlisted(&self) -> Vec<Address> {
        let listed: Vec<Address> = self.listed().iter().map(|address| self.announced(address)).collect();
        let has_folder = |address: &Address| self.server(address).is_none_or(|server| server.machine.is_some());
        self.machines().into_iter().filter(|address| !listed.contains(address) && has_folder(address)).collect()
    }

    /// Whether `QUORUM REMOVE` keeps the machine at this address out.
    pub fn is_removed(&self, address: &Address) -> bool {
        self.removed().contains(&self.announced(address))
    }

    /// The members that the newest record lists, each with its site. A group in one site has none.
    pub fn residents(&self) -> &[(String, Address)] {
        self.best_informed().map_or(&[], |member| &member.quorum.sites.members)
    }

    /// The site that has the voters, or is about to get them.
    pub fn active_site(&self) -> &str {
        let Some(member) = self.best_informed() else { return base::site::DEFAULT };
        member.quorum.sites.active.as_deref().unwrap_or(member.server.site_or_default())
    }

    /// A machine's site. One that is down and in no record counts as in the active site.
    pub fn site(&self, address: &Address) -> &str {
        let address = self.announced(address);
        let listed = || self.residents().iter().find(|(_, listed)| *listed == address).map(|(site, _)| site.as_str());
        self.server(&address).map(Server::site_or_default).or_else(listed).unwrap_or(self.active_site())
    }

    /// The group's machines in one site.
    pub fn machines_in(&self, site: &str) -> Vec<Address> {
        self.machines().into_iter().filter(|address| self.site(address) == site).collect()
    }

    /// Whether a machine is outside the active site, and so takes neither a place among the voters nor the primary's role.
    pub fn is_standby(&self, address: &Address) -> bool {
        self.site(address) != self.active_site()
    }

    /// Whether the machine replicates from another replica of the group. The primary makes no voter of such a machine.
    pub fn is_chained(&self, address: &Address) -> bool {
        let link = self.node(address).and_then(|node| node.link).filter(|link| link.state == LinkState::Up);
        let source = link.map(|link| &self.topology.nodes[link.primary]);
        source.is_some_and(|source| source.role == Role::Replica && self.contains(source))
    }

    /// Whether the primary could make a voter of this machine now.
    pub fn is_spare(&self, address: &Address) -> bool {
        let mut unreached = self.leader().into_iter().flat_map(|(_, lead)| &lead.unreached);
        let is_unreached = unreached.any(|(own, miss)| *miss != Miss::OtherId && *own == self.announced(address));
        let may_vote = !self.is_chained(address) && !self.is_standby(address) && !is_unreached;
        self.is_ready(address) && !self.votes(address) && may_vote
    }

    /// Whether each running voter has had an answer from the machine at this address.
    pub fn is_sighted_by_voters(&self, address: &Address) -> bool {
        let Some(at) = self.topology.find(address) else { return false };
        let mut voters = self.members().filter(|member| member.quorum.is_voter && member.at != at);
        voters.all(|voter| self.topology.has_sighted(voter.quorum, at))
    }

    /// Whether the machine leads, or has caught up with the leader.
    pub fn is_ready(&self, address: &Address) -> bool {
        self.stage(address) == Stage::Ready
    }

    /// Whether the group's server answers on the machine.
    pub fn is_running(&self, address: &Address) -> bool {
        self.stage(address).is_running()
    }

    /// A server without a group is no stranger, because `add` and `found` have to ask it.
    fn is_stranger(&self, server: &Server) -> bool {
        let has_other_name = self.known.name.as_ref().zip(server.group_name.as_ref()).is_some_and(|(a, b)| a != b);
        let has_other_shard = self.shard().zip(server.shard).is_some_and(|(a, b)| a != b);
        has_other_name || has_other_shard || server.group_id().is_some_and(|own| Some(own) != self.id())
    }

    /// How far a machine is from serving the group.
    pub fn stage(&self, address: &Address) -> Stage {
        let Some(at) = self.topology.find(address) else { return Stage::Down(crate::Failure::NotAsked) };
        let node = &self.topology.nodes[at];
        let server = match &node.report {
            Ok(report) if self.is_stranger(&report.server) => return Stage::Stranger,
            Ok(report) => &report.server,
            Err(failure) => return Stage::Down(failure.clone()),
        };
        let replication = &server.replication;
        let can_store = match node.condition() {
            Condition::Silent(failure) => return Stage::Down(failure.clone()),
            Condition::Stopping => return Stage::Stopping,
            _ if replication.link == LinkState::Syncing => {
                let bytes = replication.synced_bytes.saturating_add(server.loaded_bytes.unwrap_or(0));
                let keys = server.intake.pass.map_or(0, |pass| pass.keys);
                return Stage::Syncing(Progress::of_busy(&self.topology, at, server), bytes.saturating_add(keys));
            }
            Condition::Loading(_) => return Stage::Loading(Progress::of_busy(&self.topology, at, server)),
            Condition::CannotStore => false,
            Condition::Running => true,
        };
        if self.leader == Some(at) {
            return Stage::Ready;
        }
        let may_be_chained = !node.is_voter && self.is_chained(address);
        let link = node.link.filter(|link| may_be_chained || self.leader.is_none_or(|leader| link.primary == leader));
        let Some(link) = link.filter(|link| link.state == LinkState::Up) else {
            return Stage::Unlinked(node.link.map(|link| self.topology.nodes[link.primary].address.clone()));
        };
        if !can_store || !self.contains(node) || server.quorum_state() != Some(QuorumState::Following) {
            // More data does not help this server, so its offset is no progress.
            return Stage::Unfit;
        }
        let is_fresh = link.lag_ms.is_some_and(|lag_ms| lag_ms <= LAG_MS_MAX);
        let is_current = is_fresh && replication.applied_offset >= self.known.first_commit && self.leader.is_some();
        if is_current { Stage::Ready } else { Stage::Behind(replication.applied_offset) }
    }
}
