//! Decides which servers of a [`Topology`] belong to the group that a tool has met before, and which server is the primary. No I/O.
//!
//! A discovery asks every node that is named, so it can find other groups too: through a replica that was given another primary, or at an
//! address that has a new owner. The first matching row of this table classifies a server.
//!
//! | the server has | it is |
//! |---|---|
//! | another group ID or `group-name` | a stranger |
//! | a known replication ID or cluster node ID | a member |
//! | the same group ID or `group-name` | a member |
//! | a remembered address, and the group has no ID and no name, and is no cluster | a member, unless another primary has the history |
//! | none of these | a stranger |
//!
//! A `FORCE` keeps the group ID, so it can leave a commit quorum with two primaries. The latest epoch wins among the servers that the
//! group's record has listed: see [`Succession`].

use super::most_common;
use crate::Failure;
use crate::listing::Address;
use crate::mutants::{Mutant, breaks};
use crate::server::Quorum;
use crate::topology::{ClusterView, Member, Node, Question, Role, Standing, Topology};
use base::text::as_line;
use std::fmt;

/// How many former replication IDs and node IDs are remembered besides the current ones.
const FORMER_IDS_MAX: usize = 64;
/// How many former addresses are remembered. The limit is lower, because an address's new owner may be sent the group's password.
const FORMER_PLACES_MAX: usize = 8;
const WORD_BYTES_MAX: usize = 300;
/// Two epochs that differ by more than this have a `FORCE` between them (rule 14 of the quorum protocol).
const FORCE_GAP: u64 = 1 << 19;

/// What is known of a group. `Display` writes it as lines of text, which [`Identity::parse`] reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The group is one shard, so the other shards of its cluster are strangers.
    is_shard: bool,
    /// The ID of the group's commit quorum.
    id: Option<String>,
    /// The group's `group-name`.
    name: Option<String>,
    /// The name under which sentinels watch the group.
    watched_as: Option<String>,
    /// The group's replication IDs, oldest first.
    histories: Vec<String>,
    /// The node IDs, if the group is a cluster.
    node_ids: Vec<String>,
    /// The addresses at which the group's servers and sentinels were seen, oldest first.
    places: Vec<Question>,
    /// The group's last primary, and that primary's replication ID.
    primary: Option<(Address, String)>,
    /// The voters and standbys that the record of the commit quorum has listed and has not removed, oldest first.
    listed: Vec<Address>,
    /// The epoch of the last leader that the record had listed.
    epoch: Option<u64>,
}

/// What one survey and the memory say of the right to lead a commit quorum.
struct Succession {
    /// The addresses that the group's record has listed. The record of a copy, which lists the copy, adds nothing.
    listed: Vec<Address>,
    /// The latest epoch of a listed server, if one is known.
    epoch: Option<u64>,
    /// Whether a listed server answers with the group's data.
    has_witness: bool,
}

impl Succession {
    fn lists(&self, node: &Node) -> bool {
        self.listed.iter().any(|address| has_address(node, address))
    }

    /// Whether a server was forced without the group: it is a copy, or a spare that has outlived all listed servers.
    fn is_offshoot(&self, member: Member) -> bool {
        !self.lists(member.node)
            && self.epoch.is_some_and(|epoch| member.quorum.epoch.saturating_sub(epoch) > FORCE_GAP)
    }

    fn is_abandoned(&self, member: Member) -> bool {
        self.epoch.is_some_and(|epoch| epoch.saturating_sub(member.quorum.epoch) > FORCE_GAP)
    }
}

/// What shows that a server is a member, in rising order of strength.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    Address,
    Label,
    History,
}

/// Why a server is not a member of the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Objection {
    /// The server belongs to another commit quorum, which has this ID.
    OtherId(String),
    /// The server has this other `group-name`.
    OtherName(String),
    /// Nothing connects the server with the group.
    Unrelated,
    /// The server has the group's ID and a history that a promotion has replaced.
    Abandoned,
    /// The server has the group's ID by a `FORCE`, and the group's record has never listed it.
    Copy,
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherId(id) => write!(f, "it belongs to another commit quorum, {}", as_line(id)),
            Self::OtherName(name) => write!(f, "it has another group-name, '{}'", as_line(name)),
            Self::Unrelated => f.write_str("its history is unrelated to the group's"),
            Self::Abandoned => f.write_str("the group has abandoned its history, because another server was promoted"),
            Self::Copy => f.write_str("it is a forced copy, which the group has never listed"),
        }
    }
}

/// What a survey shows.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// The group's primary, or all primaries of a cluster, as indices into the topology's nodes.
    pub primaries: Vec<usize>,
    /// The primaries of other groups, of copies, and of histories that the group has abandoned.
    pub strangers: Vec<(Address, Objection)>,
    /// At least one server is a member by stronger evidence than its address.
    pub has_members: bool,
}

/// Returns the text if it can be stored as one word: printable ASCII without spaces, and of limited length.
fn word(text: &str) -> Option<&str> {
    let is_word = (1..=WORD_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
    is_word.then_some(text)
}

fn is_primary(node: &Node) -> bool {
    node.server().is_some_and(|server| server.role == Role::Primary)
}

fn is_stranger(node: &Node) -> bool {
    matches!(node.report, Err(Failure::Stranger))
}

fn group_name(node: &Node) -> Option<&str> {
    word(node.server()?.group_name.as_deref()?)
}

/// A server's replication IDs that can be stored, the older one first.
fn histories(node: &Node) -> impl Iterator<Item = &str> {
    node.info().history().ids().filter_map(word)
}

fn has_address(node: &Node, address: &Address) -> bool {
    node.asked_at == *address || node.address == *address || node.aliases.contains(address)
}

/// The voters and the members of all sites in a server's record.
fn listed_in(quorum: &Quorum) -> impl Iterator<Item = &Address> {
    let voters = quorum.voters.iter().map(|voter| &voter.address);
    let members = quorum.sites.members.iter().filter(|_| !breaks(Mutant::StandbysAreUnlisted));
    voters.chain(members.map(|(_, address)| address))
}

/// The replication chain upwards from a server: the server itself, the server that it replicates from, and so on.
fn upwards(topology: &Topology, start: usize) -> impl Iterator<Item = usize> {
    let nodes = &topology.nodes;
    std::iter::successors(Some(start), |at| nodes[*at].link.map(|link| link.primary)).take(nodes.len())
}

fn root(topology: &Topology, start: usize) -> Option<usize> {
    upwards(topology, start).find(|at| is_primary(&topology.nodes[*at]))
}

/// The server that a sentinel names as the primary.
fn vote(topology: &Topology, sentinel: &Node) -> Option<usize> {
    topology.find(&sentinel.report.as_ref().ok()?.watch.as_ref()?.primary.address)
}

/// Adds the `present` items to `known`, and keeps only the newest `former_max` of the other items.
fn remember<T: PartialEq + Clone>(known: &mut Vec<T>, present: &[T], former_max: usize) {
    for item in present {
        if !known.contains(item) {
            known.push(item.clone());
        }
    }
    let mut surplus = known.len().saturating_sub(present.len() + former_max);
    known.retain(|item| {
        let goes = surplus > 0 && !present.contains(item);
        surplus -= usize::from(goes);
        !goes
    });
}

impl Identity {
    /// A group or a shard of which only the ID of its commit quorum is known.
    pub(super) fn of_quorum(id: &str, is_shard: bool) -> Self {
        Self { is_shard, id: word(id).map(str::to_owned), ..Self::default() }
    }

    /// What a node knows of its cluster, unless only one shard is judged.
    fn cluster_view<'a>(&self, node: &'a Node) -> Option<&'a ClusterView> {
        if self.is_shard { None } else { node.cluster() }
    }

    /// The ID of a server's commit quorum. Each shard has its own, so the ID does not identify a whole cluster.
    fn group_id<'a>(&self, node: &'a Node) -> Option<&'a str> {
        if self.cluster_view(node).is_some() { None } else { word(node.server()?.group_id()?) }
    }

    /// Whether nothing is known yet. A blank identity adopts the first group that it meets.
    pub fn is_blank(&self) -> bool {
        self.histories.is_empty() && self.node_ids.is_empty() && self.id.is_none() && self.name.is_none()
    }

    /// Adds a replication ID that the group is known to have had.
    pub fn add_history(&mut self, id: &str) {
        if !self.histories.iter().any(|known| known == id) {
            self.histories.insert(0, id.to_owned());
        }
    }

    /// Forgets the last primary. Call this when the operator has named another server, which then takes precedence.
    pub fn forget_primary(&mut self) {
        self.primary = None;
    }

    /// The remembered servers and sentinels, each with the standing that decides its password.
    pub fn places(&self) -> &[Question] {
        &self.places
    }

    /// The nodes with which the survey after `last` begins: the members that have answered, and all remembered addresses if no primary was
    /// found.
    pub fn seeds(&self, last: &Topology, verdict: &Verdict) -> Vec<Question> {
        let mut seeds = last.seeds();
        if verdict.primaries.is_empty() && !breaks(Mutant::PlacesAreForgotten) {
            seeds.extend_from_slice(&self.places);
        }
        seeds
    }

    /// The name under which sentinels watch the group.
    pub fn watched_as(&self) -> Option<&str> {
        self.watched_as.as_deref()
    }

    /// Whether the group has had a server or a sentinel at an address of this node.
    pub fn remembers(&self, node: &Node) -> bool {
        self.places.iter().any(|place| has_address(node, &place.address))
    }

    /// Judges a survey, and remembers the group as it is now. The report of each stranger is replaced by [`Failure::Stranger`].
    ///
    /// `given` is the address that the operator gave. Pass it only until the group has been found, because the address may get a new owner
    /// later.
    pub fn judge_and_learn(&mut self, topology: &mut Topology, given: Option<&Address>) -> Verdict {
        let mut verdict = Verdict::default();
        let was_blank = self.is_blank();
        if !was_blank && !breaks(Mutant::StrangersAreMembers) {
            self.remove_strangers(topology, &mut verdict);
        }
        let nodes = &topology.nodes;
        let is_cluster = !self.is_shard && topology.serves_as_cluster();
        let succession = self.succession(topology);
        if is_cluster {
            let is_shard = |node: &Node| is_primary(node) && node.info().is_clustered();
            verdict.primaries.extend((0..nodes.len()).filter(|at| is_shard(&nodes[*at])));
        } else {
            let objection = |at: usize| self.objection_to(topology.member(at)?, &succession);
            let primaries = (0..nodes.len()).filter(|at| is_primary(&nodes[*at]));
            verdict.strangers.extend(primaries.filter_map(|at| Some((nodes[at].address.clone(), objection(at)?))));
            let chosen =
                self.choose_leader(topology, &succession, given).or_else(|| self.choose_primary(topology, given));
            verdict.primaries.extend(chosen.filter(|at| objection(*at).is_none()));
            if let Some(leader) = verdict.primaries.first().and_then(|at| topology.member(*at)) {
                self.learn_record(topology, leader, &succession);
            }
        }
        if !verdict.primaries.is_empty() {
            self.learn(topology, &verdict.primaries, is_cluster);
        }

        // Only the record of the first leader tells which servers can show that a promotion has replaced it.
        if was_blank
            && !is_cluster
            && let Some(leader) = verdict.primaries.first().and_then(|at| topology.member(*at))
            && self.objection_to(leader, &self.succession(topology)) == Some(Objection::Abandoned)
        {
            verdict.strangers.push((leader.node.address.clone(), Objection::Abandoned));
            verdict.primaries.clear();
        }
        verdict
    }

    /// Whether the group can be told from others only by its replication IDs and its addresses.
    fn trusts_addresses(&self) -> bool {
        self.id.is_none() && self.name.is_none() && self.node_ids.is_empty() && !breaks(Mutant::OnlyHistoryCounts)
    }

    fn judge(&self, node: &Node) -> Result<Evidence, Objection> {
        let ids = self.id.as_deref().zip(self.group_id(node));
        let names = self.name.as_deref().zip(group_name(node));
        let node_id = self.cluster_view(node).map(|view| &view.myself.id);
        if let Some((_, other)) = ids.filter(|(own, other)| own != other) {
            Err(Objection::OtherId(other.to_owned()))
        } else if let Some((_, other)) = names.filter(|(own, other)| own != other) {
            Err(Objection::OtherName(other.to_owned()))
        } else if histories(node).any(|id| self.histories.iter().any(|known| known == id))
            || node_id.is_some_and(|id| self.node_ids.contains(id))
        {
            Ok(Evidence::History)
        } else if (ids.is_some() || names.is_some()) && !breaks(Mutant::OnlyHistoryCounts) {
            Ok(Evidence::Label)
        } else if self.trusts_addresses() && node_id.is_none() && self.remembers(node) {
            Ok(Evidence::Address)
        } else {
            Err(Objection::Unrelated)
        }
    }

    fn remove_strangers(&self, topology: &mut Topology, verdict: &mut Verdict) {
        let nodes = &topology.nodes;
        let mut judged: Vec<_> = nodes.iter().map(|node| self.judge(node)).collect();
        let known =
            || nodes.iter().zip(&judged).filter(|(_, judged)| **judged == Ok(Evidence::History)).map(|(node, _)| node);
        let has_known_primary = known().any(is_primary);
        // The nodes of a removed shard know no owners, and must not outvote the cluster.
        let views = known()
            .filter_map(|node| self.cluster_view(node))
            .filter(|view| !view.is_alone || !view.myself.slots.is_empty());
        let owners: Vec<u64> = views.map(|view| view.owners_hash).collect();
        // A new cluster node proves its membership by reporting the same slot owners. The name is not enough: a copy of the cluster can
        // have it too.
        if let Some(owners) = most_common(&owners) {
            for (node, judged) in nodes.iter().zip(&mut judged) {
                if let (Some(view), Ok(Evidence::Label) | Err(Objection::Unrelated)) =
                    (self.cluster_view(node), &judged)
                {
                    *judged =
                        if view.owners_hash == owners { Ok(Evidence::History) } else { Err(Objection::Unrelated) };
                }
            }
        }
        // The group's own sentinels vouch for a primary at a new address, as after a restart of all servers.
        let watches_group = |node: &&Node| {
            let watch = node.report.as_ref().ok().and_then(|report| report.watch.as_ref());
            self.remembers(node) && watch.is_some_and(|watch| Some(watch.name.as_str()) == self.watched_as())
        };
        let votes: Vec<usize> = nodes.iter().filter(watches_group).filter_map(|node| vote(topology, node)).collect();
        if let Some(chosen) = most_common(&votes).filter(|_| self.trusts_addresses() && !has_known_primary)
            && judged[chosen] == Err(Objection::Unrelated)
        {
            judged[chosen] = Ok(Evidence::Address);
        }
        // A sentinel has no replication ID, and belongs to the group of the server that it names as the primary.
        for (at, node) in nodes.iter().enumerate().filter(|(_, node)| !node.is_server()) {
            let is_member = self.remembers(node) || vote(topology, node).is_some_and(|named| judged[named].is_ok());
            if is_member && judged[at] == Err(Objection::Unrelated) {
                judged[at] = Ok(Evidence::Address);
            }
        }
        for (node, judged) in topology.nodes.iter_mut().zip(judged).filter(|(node, _)| node.report.is_ok()) {
            match judged {
                Ok(evidence) => verdict.has_members |= node.is_server() && evidence > Evidence::Address,
                Err(objection) => {
                    verdict.strangers.extend(is_primary(node).then(|| (node.address.clone(), objection)));
                    node.report = Err(Failure::Stranger);
                }
            }
        }
    }

    fn is_own(&self, member: &Member) -> bool {
        self.id.is_some() && self.id.as_deref() == self.group_id(member.node)
    }

    fn is_listed(&self, node: &Node) -> bool {
        self.listed.iter().any(|address| has_address(node, address))
    }

    fn succession(&self, topology: &Topology) -> Succession {
        let members = || topology.members().filter(|member| self.is_own(member) && member.quorum.has_joined());
        let mut witnesses: Vec<Member> = members().filter(|member| self.is_listed(member.node)).collect();
        if self.listed.is_empty() {
            // The note of an earlier release has only addresses, at which a copy may run by now. A copy never has the earliest epoch.
            let remembered = members().filter(|member| self.remembers(member.node) && !member.quorum.voters.is_empty());
            witnesses.extend(remembered.min_by_key(|member| member.quorum.epoch));
        }
        let records = witnesses.iter().flat_map(|witness| listed_in(witness.quorum));
        // A witness that lags may still list a machine that was removed.
        let stays = |address: &&Address| !witnesses.iter().any(|witness| witness.quorum.removed.contains(address));
        let listed = self.listed.iter().chain(records.filter(stays)).cloned().collect();
        let mut succession = Succession { listed, epoch: None, has_witness: !witnesses.is_empty() };
        let epochs = members().filter(|member| succession.lists(member.node)).map(|member| member.quorum.epoch);
        succession.epoch = epochs.max().max(self.epoch);
        succession
    }

    /// Why a server with the group's ID must not be its primary.
    fn objection_to(&self, member: Member, succession: &Succession) -> Option<Objection> {
        let is_last_primary = self.primary.as_ref().is_some_and(|(address, _)| has_address(member.node, address));
        if !self.is_own(&member) {
            None
        } else if succession.is_abandoned(member) && !breaks(Mutant::AbandonedSiteWins) {
            Some(Objection::Abandoned)
        } else {
            let is_copy = succession.is_offshoot(member) && succession.has_witness && !is_last_primary;
            (is_copy && !breaks(Mutant::UnlistedCopyWins)).then_some(Objection::Copy)
        }
    }

    /// Chooses among the leaders of a commit quorum: the listed ones first, then those at remembered addresses, and of these the one with
    /// the latest epoch.
    fn choose_leader(&self, topology: &Topology, succession: &Succession, given: Option<&Address>) -> Option<usize> {
        let leaders = topology.members().filter(|member| member.quorum.lead.is_some());
        if self.is_blank() || breaks(Mutant::StrangersAreMembers) {
            // Another group's server may have the address of a voter, and the epochs of two groups do not compare.
            let given = given.filter(|_| self.is_blank()).and_then(|address| topology.find(address));
            let id = given.and_then(|at| self.group_id(&topology.nodes[at]));
            let leaders = leaders.filter(|leader| id.is_none() || self.group_id(leader.node) == id);
            return leaders.max_by_key(|leader| leader.quorum.epoch).map(|leader| leader.at);
        }
        let rank = |leader: &Member| {
            let is_listed = succession.lists(leader.node);
            (is_listed, is_listed || self.remembers(leader.node), leader.quorum.epoch)
        };
        // A group that was met as a cluster has no known ID when its conversion is undone.
        let was_cluster = self.id.is_none() && !self.node_ids.is_empty();
        let is_heir = |leader: &Member| was_cluster && self.judge(leader.node) == Ok(Evidence::History);
        let leaders = leaders.filter(|leader| {
            (self.is_own(leader) || is_heir(leader)) && self.objection_to(*leader, succession).is_none()
        });
        leaders.max_by_key(rank).map(|leader| leader.at)
    }

    /// Remembers the record and the epoch of the chosen primary, if it leads a commit quorum.
    fn learn_record(&mut self, topology: &Topology, leader: Member, succession: &Succession) {
        if leader.quorum.lead.is_none() {
            return;
        }
        // An offshoot is followed only for want of a listed server, so it must not get the right to displace one that returns.
        if !succession.is_offshoot(leader) {
            let mut present = Vec::new();
            for address in listed_in(leader.quorum).filter(|address| word(&address.bracketed()).is_some()) {
                if !present.contains(address) {
                    present.push(address.clone());
                }
            }
            remember(&mut self.listed, &present, FORMER_IDS_MAX);
            self.epoch = Some(leader.quorum.epoch);
        }
        // A machine that was removed is the operator's to use for a copy.
        let is_reused = |address: &Address| topology.find(address).is_some_and(|at| is_stranger(&topology.nodes[at]));
        self.listed.retain(|address| !leader.quorum.removed.contains(address) && !is_reused(address));
    }

    /// Chooses the primary where no commit quorum has a leader: the server that most sentinels name, or the last primary or its successor.
    fn choose_primary(&self, topology: &Topology, given: Option<&Address>) -> Option<usize> {
        let nodes = &topology.nodes;
        let mut votes: Vec<usize> = nodes.iter().filter_map(|node| vote(topology, node)).collect();
        votes.retain(|at| !is_stranger(&nodes[*at]));
        if let Some(chosen) = most_common(&votes) {
            return root(topology, chosen);
        }
        let above = |address: &Address| root(topology, nodes.iter().position(|node| has_address(node, address))?);
        let Some((address, history)) = &self.primary else { return above(given?) };
        let in_place = above(address);
        if in_place.is_some_and(|at| self.judge(&nodes[at]) == Ok(Evidence::History)) {
            return in_place;
        }
        let continues = |at: &usize| is_primary(&nodes[*at]) && nodes[*at].info().history().descends_from(history);
        let successor = (0..nodes.len()).filter(continues).max_by_key(|at| topology.replicas_of(*at).len());
        if successor.is_some() || in_place.is_some() {
            return successor.or(in_place);
        }
        // The group has had several failovers since the last survey. A lone primary at another member's old address could be anybody's.
        let mut replicas = (0..nodes.len())
            .filter(|at| nodes[*at].report.is_ok() && nodes[*at].role == Role::Replica && self.remembers(&nodes[*at]));
        given.and_then(above).or_else(|| replicas.find_map(|at| root(topology, at)))
    }

    /// Updates the identity from a survey. The group ID, the `group-name` and the replication IDs come only from the primaries, because a
    /// replica may be on its way to another group.
    fn learn(&mut self, topology: &Topology, primaries: &[usize], is_cluster: bool) {
        let nodes = &topology.nodes;
        let chosen = || primaries.iter().map(|at| &nodes[*at]);
        self.id = chosen().find_map(|node| self.group_id(node)).map(str::to_owned).or(self.id.take());
        self.name = chosen().find_map(group_name).map(str::to_owned).or(self.name.take());
        self.watched_as = topology.name.as_deref().and_then(word).map(str::to_owned).or(self.watched_as.take());
        remember(
            &mut self.histories,
            &chosen().flat_map(histories).map(str::to_owned).collect::<Vec<_>>(),
            FORMER_IDS_MAX,
        );
        if is_cluster {
            let ids = nodes.iter().filter_map(|node| word(&self.cluster_view(node)?.myself.id));
            let ids: Vec<String> = ids.map(str::to_owned).collect();
            remember(&mut self.node_ids, &ids, FORMER_IDS_MAX);
        } else {
            let primary = &nodes[primaries[0]];
            self.primary = word(primary.info().history().id).map(|id| (primary.asked_at.clone(), id.to_owned()));
        }
        let mut present = Vec::new();
        for (at, node) in nodes.iter().enumerate() {
            let server = if node.is_server() { Some(at) } else { vote(topology, node) };
            let follows = server.is_some_and(|server| upwards(topology, server).any(|at| primaries.contains(&at)));
            let standing = match node.standing {
                _ if !node.is_server() => Standing::Sentinel,
                Standing::First | Standing::Member => Standing::Member,
                Standing::Sentinel | Standing::Hearsay => Standing::Hearsay,
            };
            // A standby without its link follows nobody, and is the one to ask after a disaster.
            let is_listed = self.is_listed(node) && node.quorum().is_some();
            if (follows || is_listed) && !is_stranger(node) {
                self.places.retain(|place| place.address != node.asked_at || place.standing == standing);
                present.push(Question { address: node.asked_at.clone(), standing });
            } else if is_stranger(node) || (node.is_server() && node.report.is_ok()) {
                self.places.retain(|place| !has_address(node, &place.address));
            }
        }
        remember(&mut self.places, &present, FORMER_PLACES_MAX);
    }

    /// Parses the output of `Display`. Unknown lines are ignored.
    pub fn parse(text: &str) -> Self {
        let mut identity = Self::default();
        for line in text.lines() {
            let mut place = |address, standing| {
                identity.places.extend(Address::parse(address).map(|address| Question { address, standing }));
            };
            match line.splitn(4, ' ').map(word).collect::<Option<Vec<&str>>>().unwrap_or_default()[..] {
                ["server", address] => place(address, Standing::Member),
                ["sentinel", address] => place(address, Standing::Sentinel),
                ["hearsay", address] => place(address, Standing::Hearsay),
                ["id", id] => identity.id = Some(id.to_owned()),
                ["name", name] => identity.name = Some(name.to_owned()),
                ["watched-as", name] => identity.watched_as = Some(name.to_owned()),
                ["history", id] => identity.histories.push(id.to_owned()),
                ["node", id] => identity.node_ids.push(id.to_owned()),
                ["listed", address] => identity.listed.extend(Address::parse(address)),
                ["epoch", epoch] => identity.epoch = epoch.parse().ok(),
                ["primary", address, id] => identity.primary = Address::parse(address).zip(Some(id.to_owned())),
                _ => {}
            }
        }
        identity
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (key, value) in [("id", &self.id), ("name", &self.name), ("watched-as", &self.watched_as)] {
            value.iter().try_for_each(|value| writeln!(f, "{key} {value}"))?;
        }
        self.histories.iter().try_for_each(|id| writeln!(f, "history {id}"))?;
        self.node_ids.iter().try_for_each(|id| writeln!(f, "node {id}"))?;
        for Question { address, standing } in &self.places {
            let key = match standing {
                Standing::First | Standing::Member => "server",
                Standing::Sentinel => "sentinel",
                Standing::Hearsay => "hearsay",
            };
            writeln!(f, "{key} {}", address.bracketed())?;
        }
        self.listed.iter().try_for_each(|address| writeln!(f, "listed {}", address.bracketed()))?;
        self.epoch.iter().try_for_each(|epoch| writeln!(f, "epoch {epoch}"))?;
        self.primary.iter().try_for_each(|(address, id)| writeln!(f, "primary {} {id}", address.bracketed()))
    }
}

#[cfg(test)]
#[path = "identity_tests.rs"]
mod tests;
