//! The calls between the members of a commit quorum that fail. A replica connects to its primary, but an election needs the other way too.

use super::Picture;
use crate::health::name_of;
use crate::listing::Address;
use crate::server::Miss;
use std::fmt;

/// One running member cannot call another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokenPath {
    /// The caller.
    pub from: Address,
    /// The address that the other member announces.
    pub to: Address,
    /// What the caller has met there. Only the primary reports that.
    pub miss: Option<Miss>,
}

/// The broken paths of a group, those from its primary first. A member that is down, loading or out of sight explains a failed call.
pub fn broken_paths(group: &Picture) -> Vec<BrokenPath> {
    let Some((leader, lead)) = group.leader() else { return Vec::new() };
    let from = group.announced(&leader.node.address);
    let mut paths: Vec<BrokenPath> = lead
        .unreached
        .iter()
        .map(|(to, miss)| BrokenPath { from: from.clone(), to: to.clone(), miss: Some(*miss) })
        .collect();
    for (from, to) in group.members().flat_map(|member| &member.quorum.unlinked) {
        let is_known = paths.iter().any(|path| path.from == *from && path.to == *to);
        // With two servers under one name, it is unknown which of them is meant.
        let has_twin = |end: &Address| lead.unreached.contains(&(end.clone(), Miss::OtherId));
        if !is_known && !has_twin(from) && !has_twin(to) && group.is_ready(from) && group.is_ready(to) {
            paths.push(BrokenPath { from: from.clone(), to: to.clone(), miss: None });
        }
    }
    paths
}

/// A sentence without a full stop.
impl fmt::Display for BrokenPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (from, to) = (name_of(&self.from), name_of(&self.to));
        match self.miss {
            Some(Miss::Unresolved) => write!(f, "{from} cannot call {to}: that name does not resolve on {from}"),
            Some(Miss::Refused) => write!(f, "{from} cannot call {to}: the connection or the login is refused"),
            Some(Miss::Silent) => write!(f, "{from} cannot call {to}: nothing answers, as behind a firewall"),
            Some(Miss::OtherId) => {
                write!(f, "a second server calls itself {to}, and that name leads {from} to the first")
            }
            None => write!(f, "{from} cannot call {to}, and its log has the reason"),
        }
    }
}
