//! Finds the group that the operator means in each new topology, and never changes to another.

use super::Identity;
use super::picture::{Known, Picture};
use crate::admin_folder::{GroupFile, address_of};
use crate::listing::Address;
use crate::shard_line::ShardLine;
use crate::topology::{Member, Topology};
use base::machine::Machine;
use base::shard::ShardNumber;
use std::borrow::Cow;

/// The servers of the admin folder's machines have several group IDs, and none is the one that the folder has recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeveralGroups(pub Vec<(Address, String)>);

/// How the operator has named the group.
#[derive(Clone, Debug)]
pub enum Named {
    /// By an admin folder with this file.
    Folder(GroupFile),
    /// By the address of one member.
    Member(Address),
    /// As one shard of the group with this name.
    Shard(String, ShardLine),
}

impl Named {
    /// The commit quorums of an admin folder: each shard, or the whole group if it has none.
    pub fn all_in(file: &GroupFile) -> Vec<Self> {
        if !file.has_shards() {
            return vec![Self::Folder(file.clone())];
        }
        file.shards.iter().map(|line| Self::Shard(file.name.clone(), line.clone())).collect()
    }

    /// The shard's number, if this is a shard.
    pub fn shard(&self) -> Option<ShardNumber> {
        match self {
            Self::Shard(_, line) => Some(line.number()),
            Self::Folder(_) | Self::Member(_) => None,
        }
    }
}

/// An admin folder's file, with the shards that the running cluster has and an old copy of the file lacks.
pub fn with_running_shards(file: &GroupFile, topology: &Topology) -> GroupFile {
    let mut present = file.clone();
    if !file.has_shards() {
        return present;
    }

    for shard in Picture::all_in(topology) {
        let Some(number) = shard.shard() else { continue };
        let is_inside =
            |member: Member| !topology.is_outside(member.at) && member.server.group_name.as_ref() == Some(&file.name);
        if present.shard(number).is_some() || !shard.members().any(is_inside) {
            continue;
        }

        let machine = |address: &Address| number.machine_of(&Machine::new(&address.host, address.port).ok()?);
        if let Ok(mut line) = ShardLine::new(number, shard.machines().iter().filter_map(machine).collect()) {
            line.id = shard.id().map(String::from);
            present.set_shard(line);
        }
    }
    present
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
            self.pinned = self.choose_id(&topology)?.map(|id| (id.to_owned(), Identity::of_quorum(id)));
        }
        let mut judged = self.as_one_group(&topology);
        let verdict = self.pinned.as_mut().map(|(_, identity)| identity.judge_and_learn(&mut judged, None));
        let chosen = verdict.iter().flat_map(|verdict| &verdict.primaries).filter_map(|at| topology.member(*at));
        let leader = chosen.into_iter().find(|member| member.quorum.lead.is_some());
        self.first_commit = self.first_commit.or(leader.map(|leader| leader.quorum.commit_offset));
        let (name, listed) = match &self.named {
            Named::Folder(file) => (Some(file.name.clone()), file.machines.iter().map(address_of).collect()),
            Named::Shard(name, line) => (Some(name.clone()), line.addresses()),
            Named::Member(_) => (None, Vec::new()),
        };
        let id = self.pinned.as_ref().map(|(id, _)| id.clone());
        let is_forgotten = |address: &&Address| {
            let at = topology.find(address);
            !topology.listed.iter().any(|listed| at.is_some() && listed.node == at)
        };
        let forgotten = self.leaving.iter().filter(is_forgotten).cloned().collect();
        let known = Known {
            id,
            name,
            listed,
            shard: self.named.shard(),
            forgotten,
            first_commit: self.first_commit.unwrap_or(0),
        };
        let leader = leader.map(|leader| leader.at);
        Ok(Picture::new(Cow::Owned(topology), known, leader))
    }

    /// An [`Identity`] takes a cluster as a whole. Without the signs of a cluster it tells the shards apart by ID.
    fn as_one_group(&self, topology: &Topology) -> Topology {
        let mut plain = topology.clone();
        if self.named.shard().is_some() {
            for report in plain.nodes.iter_mut().filter_map(|node| node.report.as_mut().ok()) {
                report.cluster = None;
                report.server.is_clustered = false;
            }
        }
        plain
    }

    /// The ID of the group that the operator means: that of the named member, or the one that the admin folder's machines have.
    fn choose_id<'a>(&self, topology: &'a Topology) -> Result<Option<&'a str>, SeveralGroups> {
        let (name, founded) = match &self.named {
            Named::Folder(file) => (&file.name, &file.founded),
            Named::Shard(name, line) => (name, &line.id),
            Named::Member(address) => {
                return Ok(topology.find(address).and_then(|at| topology.nodes[at].server()?.group_id()));
            }
        };
        let is_own = |member: &Member| {
            // A server that is not converted yet belongs to the first shard.
            let shard = member.server.shard.unwrap_or(ShardNumber::FIRST);
            member.server.group_name.as_ref().is_none_or(|own| own == name)
                && self.named.shard().is_none_or(|wanted| wanted == shard)
        };
        let claim = |member: Member<'a>| Some((&member.node.address, member.server.group_id()?));
        let claims: Vec<(&Address, &str)> = topology.members().filter(is_own).filter_map(claim).collect();
        let recorded = claims.iter().find(|(_, id)| Some(*id) == founded.as_deref());
        if recorded.is_none() && claims.iter().any(|(_, id)| *id != claims[0].1) {
            return Err(SeveralGroups(claims.iter().map(|&(address, id)| (address.clone(), id.to_owned())).collect()));
        }
        Ok(recorded.or(claims.first()).map(|(_, id)| *id))
    }
}
