//! Finds the group that the operator means in each new topology, and never changes to another.

use super::Identity;
use super::picture::{Known, Picture};
use crate::admin_folder::{GroupFile, address_of};
use crate::listing::Address;
use crate::topology::{Member, Topology};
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
}

/// Makes a [`Picture`] of the same group from one topology after another.
#[derive(Debug)]
pub struct Tracker {
    named: Named,
    /// The group's ID and identity, from the first topology in which a server had a group.
    pinned: Option<(String, Identity)>,
    first_commit: Option<u64>,
}

impl Tracker {
    /// A tracker that has seen no topology yet.
    pub fn new(named: Named) -> Self {
        Self { named, pinned: None, first_commit: None }
    }

    /// How the operator has named the group.
    pub fn named(&self) -> &Named {
        &self.named
    }

    /// The picture of the group in this topology.
    pub fn picture(&mut self, topology: Topology) -> Result<Picture<'static>, SeveralGroups> {
        if self.pinned.is_none() {
            self.pinned = self.choose_id(&topology)?.map(|id| (id.to_owned(), Identity::of_quorum(id)));
        }
        let verdict = self.pinned.as_mut().map(|(_, identity)| identity.judge_and_learn(&mut topology.clone(), None));
        let chosen = verdict.iter().flat_map(|verdict| &verdict.primaries).filter_map(|at| topology.member(*at));
        let leader = chosen.into_iter().find(|member| member.quorum.lead.is_some());
        self.first_commit = self.first_commit.or(leader.map(|leader| leader.quorum.commit_offset));
        let (name, listed) = match &self.named {
            Named::Folder(file) => (Some(file.name.clone()), file.machines.iter().map(address_of).collect()),
            Named::Member(_) => (None, Vec::new()),
        };
        let id = self.pinned.as_ref().map(|(id, _)| id.clone());
        let known = Known { id, name, listed, first_commit: self.first_commit.unwrap_or(0) };
        let leader = leader.map(|leader| leader.at);
        Ok(Picture::new(Cow::Owned(topology), known, leader))
    }

    /// The ID of the group that the operator means: that of the named member, or the one that the admin folder's machines have.
    fn choose_id<'a>(&self, topology: &'a Topology) -> Result<Option<&'a str>, SeveralGroups> {
        let file = match &self.named {
            Named::Folder(file) => file,
            Named::Member(address) => {
                return Ok(topology.find(address).and_then(|at| topology.nodes[at].server()?.group_id()));
            }
        };
        let is_own = |member: &Member| member.server.group_name.as_ref().is_none_or(|name| *name == file.name);
        let claim = |member: Member<'a>| Some((&member.node.address, member.server.group_id()?));
        let claims: Vec<(&Address, &str)> = topology.members().filter(is_own).filter_map(claim).collect();
        let recorded = claims.iter().find(|(_, id)| Some(*id) == file.founded.as_deref());
        if recorded.is_none() && claims.iter().any(|(_, id)| *id != claims[0].1) {
            return Err(SeveralGroups(claims.iter().map(|&(address, id)| (address.clone(), id.to_owned())).collect()));
        }
        Ok(recorded.or(claims.first()).map(|(_, id)| *id))
    }
}
