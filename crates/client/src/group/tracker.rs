//! Finds the group that the operator means in each new topology, and never changes to another.

use super::Identity;
use super::layout::covers_slots_once;
use super::picture::{Known, Picture};
use crate::admin_folder::GroupFile;
use crate::listed_quorum::ListedQuorum;
use crate::listing::Address;
use crate::mutants::{Mutant, breaks};
use crate::shard_line::ShardLine;
use crate::topology::{Member, Shard, Topology};
use base::shard::{ShardIntent, ShardNumber};
use std::borrow::Cow;

/// The servers of the admin folder's machines have several group IDs, and none is the one that the folder has recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeveralGroups(pub Vec<(Address, String)>);

/// How the operator has named a commit quorum.
#[derive(Clone, Debug)]
pub enum Named {
    /// By an admin folder.
    Listed(ListedQuorum),
    /// By the address of one member.
    Member(Address),
}

impl Named {
    /// What the admin folder says of it.
    pub fn listed(&self) -> Option<&ListedQuorum> {
        match self {
            Self::Listed(quorum) => Some(quorum),
            Self::Member(_) => None,
        }
    }

    /// The shard's number, if this is a shard.
    pub fn shard(&self) -> Option<ShardNumber> {
        self.listed()?.shard
    }
}

/// An admin folder's file with the shards of the running cluster, which overrules an old copy of the file.
///
/// A shard that has taken the number of a listed one brings its machines. The line keeps the listed ID, by which a
/// command can see that the operator may mean the earlier shard.
pub fn with_running_shards(file: &GroupFile, topology: &Topology) -> GroupFile {
    let mut present = file.clone();
    if !file.has_shards() {
        return present;
    }

    // Two commands at once can give one number to two shards. The one with slots counts, and else the listed one.
    let mut shards = Picture::all_in(topology);
    let is_listed = |shard: &Picture| file.shards.iter().any(|line| line.id.as_deref() == shard.id());
    shards.sort_by_key(|shard| (shard.slot_count() == 0, !is_listed(shard)));

    let mut running = Vec::new();
    for shard in shards {
        let Some(mut line) = running_line(&file.name, &shard) else { continue };
        if running.contains(&line.number()) {
            continue;
        }
        running.push(line.number());

        if let Some(listed) = present.shard(line.number()) {
            let is_same = if listed.id.is_none() { listed.overlaps(&line) } else { listed.id == line.id };
            let is_in_use = shard.slot_count() > 0 || shard.intent() == Some(ShardIntent::Joining);
            if is_same || !is_in_use {
                continue;
            }
            line.id = listed.id.clone().or(line.id);
        }
        present.set_shard(line);
    }

    for line in &file.shards[1..] {
        if line.id.is_some() && !running.contains(&line.number()) && is_forgotten(line, topology) {
            present.remove_shard(line.number());
        }
    }
    present
}

/// The line of a commit quorum that is a shard in the cluster of this group.
fn running_line(group_name: &str, shard: &Picture) -> Option<ShardLine> {
    let is_inside = |member: Member| {
        !shard.topology().is_outside(member.at) && member.server.group_name.as_deref() == Some(group_name)
    };
    if !shard.members().any(is_inside) {
        return None;
    }

    shard.line()
}

/// Whether the cluster has an owner for each slot, and knows no server of this shard.
pub fn is_forgotten(line: &ShardLine, topology: &Topology) -> bool {
    let is_owner_known = |shard: &Shard| shard.primary.is_some_and(|at| !topology.is_outside(at));
    let is_whole = topology.shards.iter().all(is_owner_known)
        && covers_slots_once(topology.shards.iter().map(|shard| &shard.slots));
    let is_listed = |at: usize| topology.listed.iter().any(|listed| listed.node == Some(at));
    is_whole && !line.addresses().iter().filter_map(|address| topology.find(address)).any(is_listed)
}

/// Makes a [`Picture`] of the same group from one topology after another.
#[derive(Debug)]
pub struct Tracker {
    named: Named,
    /// The group's ID and identity, from the first topology in which a server had a group.
    pinned: Option<(String, Identity)>,
    first_commit: Option<u64>,
    /// The servers that are to leave a shard.
    leaving: Vec<Address>,
}

impl Tracker {
    /// A tracker that has seen no topology yet.
    pub fn new(named: Named) -> Self {
        Self { named, pinned: None, first_commit: None, leaving: Vec::new() }
    }

    /// How the operator has named the group.
    pub fn named(&self) -> &Named {
        &self.named
    }

    /// Has these servers of a shard count as removed once the cluster no longer knows them.
    pub fn expect_removal(&mut self, servers: &[Address]) {
        self.leaving = servers.to_vec();
    }

    /// The picture of the group in this topology.
    pub fn picture(&mut self, topology: Topology) -> Result<Picture<'static>, SeveralGroups> {
        if self.pinned.is_none() {
            let is_shard = self.named.shard().is_some();
            self.pinned = self.choose_id(&topology)?.map(|id| (id.to_owned(), Identity::of_quorum(id, is_shard)));
        }

        // The judgment hides the reports of strangers, which the picture needs.
        let mut judged = topology.clone();
        let verdict = self.pinned.as_mut().map(|(_, identity)| identity.judge_and_learn(&mut judged, None));
        let chosen = verdict.iter().flat_map(|verdict| &verdict.primaries).filter_map(|at| topology.member(*at));
        let leader = chosen.into_iter().find(|member| member.quorum.lead.is_some());
        self.first_commit = self.first_commit.or(leader.map(|leader| leader.quorum.commit_offset));

        let id = self.pinned.as_ref().map(|(id, _)| id.clone());
        let is_unlisted = |address: &&Address| {
            let at = topology.find(address);
            !topology.listed.iter().any(|listed| at.is_some() && listed.node == at)
        };
        let forgotten = self.leaving.iter().filter(is_unlisted).cloned().collect();
        let known = Known {
            id,
            name: self.named.listed().map(|quorum| quorum.group_name.clone()),
            listed: self.named.listed().map_or(Vec::new(), ListedQuorum::addresses),
            shard: self.named.shard(),
            forgotten,
            first_commit: self.first_commit.unwrap_or(0),
        };
        let leader = leader.map(|leader| leader.at);
        Ok(Picture::new(Cow::Owned(topology), known, leader))
    }

    /// The ID of the group that the operator means: that of the named member, or the one that the admin folder's machines have.
    fn choose_id<'a>(&self, topology: &'a Topology) -> Result<Option<&'a str>, SeveralGroups> {
        let quorum = match &self.named {
            Named::Listed(quorum) => quorum,
            Named::Member(address) => {
                return Ok(topology.find(address).and_then(|at| topology.nodes[at].server()?.group_id()));
            }
        };
        let is_own = |member: &Member| {
            // A server that is not converted yet belongs to the first shard.
            let shard = member.server.shard.unwrap_or(ShardNumber::FIRST);
            member.server.group_name.as_ref().is_none_or(|own| *own == quorum.group_name)
                && quorum.shard.is_none_or(|wanted| wanted == shard)
        };
        let claim = |member: Member<'a>| Some((&member.node.address, member.server.group_id()?));
        let mut claims: Vec<(&Address, &str)> = topology.members().filter(is_own).filter_map(claim).collect();

        // Two commands at once can give one number to two new shards. Until the folder has an ID, its machines tell
        // which of those it means.
        let places = quorum.addresses();
        let is_listed = |(address, _): &(&Address, &str)| places.contains(address);
        let is_begun_shard = quorum.shard.is_some() && quorum.id.is_none();
        if is_begun_shard && claims.iter().any(is_listed) && !breaks(Mutant::TwinsAreAmbiguous) {
            claims.retain(is_listed);
        }

        let recorded = claims.iter().find(|(_, id)| Some(*id) == quorum.id.as_deref());
        if recorded.is_none() && claims.iter().any(|(_, id)| *id != claims[0].1) {
            return Err(SeveralGroups(claims.iter().map(|&(address, id)| (address.clone(), id.to_owned())).collect()));
        }
        Ok(recorded.or(claims.first()).map(|(_, id)| *id))
    }
}
