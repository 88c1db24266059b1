//! The part of a record that a group with several sites has (rules 42 and 44).
//!
//! ```text
//!   sites:<active site>,<site>/<id>@<host>:<port>,…=ids:<epoch>/<replication ID>,<end>/<former replication ID>,…
//! ```

use super::record::{Id, Voter, parse_number};
use crate::api::HostPort;
use repl::ReplicationId;
use repl::mutants::{Mutant, breaks};
use std::fmt;

/// The most members that a record lists with their sites.
pub const MEMBERS_MAX: usize = 32;
/// The most former replication IDs of a record. A member that has missed more elections needs a full sync.
const FORMER_IDS_MAX: usize = 32;

/// A member of the group, whether or not it votes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resident {
    pub site: String,
    pub server: Voter,
}

impl Resident {
    fn parse(word: &str) -> Option<Self> {
        let (site, server) = word.split_once('/').filter(|(site, _)| base::site::is_name(site))?;
        Some(Self { site: site.to_owned(), server: Voter::parse(server)? })
    }
}

/// The replication IDs under which the group's primaries have written the stream that leads to a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ancestry {
    /// The last primary that has named its ID, and its epoch. That is the record's epoch, unless an earlier release has won since.
    current: (u64, ReplicationId),
    /// The IDs of earlier primaries, the latest first, each with the offset up to which the stream is that primary's.
    former: Vec<(u64, ReplicationId)>,
}

impl Ancestry {
    /// The ancestry of a primary that names no earlier one.
    pub fn new(epoch: u64, id: ReplicationId) -> Self {
        Self { current: (epoch, id), former: Vec::new() }
    }

    /// The ancestry of a new primary, which writes `epoch` under `id`. Its data ends at `end`, with a record of `last_epoch`.
    pub fn continued(&self, last_epoch: u64, end: u64, epoch: u64, id: ReplicationId) -> Self {
        let ended = (self.current.0 == last_epoch).then_some((end, self.current.1));
        let former = ended.into_iter().chain(self.former.iter().copied()).take(FORMER_IDS_MAX).collect();
        Self { current: (epoch, id), former }
    }

    /// Rule 44: whether data with this ancestry, in a record of `epoch`, continues the first `offset` bytes of the history `id`.
    pub fn continues(&self, epoch: u64, id: ReplicationId, offset: u64) -> bool {
        if breaks(Mutant::QuorumForgetsFormerIds) {
            return false;
        }
        let reaches = |end: u64| offset <= end || breaks(Mutant::QuorumFormerIdForEver);
        self.current == (epoch, id) || self.former.iter().any(|(end, former)| *former == id && reaches(*end))
    }

    fn parse(text: &str) -> Option<Self> {
        let entry = |word: &str| {
            let (number, id) = word.split_once('/')?;
            Some((parse_number(number)?, ReplicationId::parse(id.as_bytes())?))
        };
        let mut words = text.split(',');
        let current = entry(words.next()?)?;
        let former: Vec<_> = words.take(FORMER_IDS_MAX + 1).map(entry).collect::<Option<_>>()?;
        (former.len() <= FORMER_IDS_MAX).then_some(Self { current, former })
    }
}

/// Which site is active, and where each member is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sites {
    /// The site that has the voters, or is about to get them.
    pub active: String,
    /// At most [`MEMBERS_MAX`].
    pub members: Vec<Resident>,
    pub ancestry: Ancestry,
}

impl Sites {
    /// The prefix of this part in a record. No slot ownership begins with it.
    pub const PREFIX: &str = "sites:";

    /// Reads what follows the prefix.
    pub fn parse(text: &str) -> Option<Self> {
        let (members, ancestry) = text.split_once("=ids:")?;
        let mut words = members.split(',');
        let active = words.next().filter(|name| base::site::is_name(name))?.to_owned();
        let members: Vec<_> = words.take(MEMBERS_MAX + 1).map(Resident::parse).collect::<Option<_>>()?;
        (members.len() <= MEMBERS_MAX).then_some(Self { active, members, ancestry: Ancestry::parse(ancestry)? })
    }

    /// Whether a voter is known to be outside the active site. A voter that has lost its ID is recognized by its address.
    pub fn is_outside(&self, voter: &Voter) -> bool {
        let by_id = self.members.iter().find(|member| member.server.id == voter.id);
        let by_address = || self.members.iter().find(|member| member.server.address == voter.address);
        by_id.or_else(by_address).is_some_and(|member| member.site != self.active)
    }

    /// The members of one site.
    pub fn members_of<'a>(&'a self, site: &'a str) -> impl Iterator<Item = &'a Voter> {
        self.members.iter().filter(move |member| member.site == site).map(|member| &member.server)
    }

    /// The names of the sites, each once.
    pub fn names(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.members.iter().map(|member| member.site.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// The ID of the member at this address.
    pub fn id_at(&self, address: &HostPort) -> Option<Id> {
        self.members.iter().find(|member| member.server.address == *address).map(|member| member.server.id)
    }
}

impl fmt::Display for Sites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", Self::PREFIX, self.active)?;
        for Resident { site, server } in &self.members {
            write!(f, ",{site}/{server}")?;
        }
        let Ancestry { current: (epoch, id), former } = &self.ancestry;
        write!(f, "=ids:{epoch}/{id}")?;
        former.iter().try_for_each(|(end, id)| write!(f, ",{end}/{id}"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::Record;
    use super::*;

    fn id(name: u8) -> ReplicationId {
        ReplicationId::from_random([name; 20])
    }

    #[test]
    fn a_record_keeps_its_sites_in_the_word_that_earlier_releases_pass_on() {
        let sites =
            format!("sites:main,main/0000000000000001@a:1,far/0000000000000002@::1:2=ids:2/{},70/{}", id(2), id(1));
        for removed in ["", "=removed:0000000000000003@c:3"] {
            let text = format!("quorum 00000000000000aa 2 3 0000000000000001@a:1 deed={sites}{removed}");
            let record = Record::parse(&text).unwrap();
            assert_eq!((record.ownership.as_deref(), record.to_string()), (None, text.clone()));
            assert_eq!(record.removed.is_empty(), removed.is_empty());
            assert_eq!(record.sites.unwrap().names(), ["far", "main"]);
            for (old, new) in [("far/", "f r/"), ("sites:main", "sites:"), ("=ids:2/", "=ids:"), ("70/", "-1/")] {
                assert_eq!(Record::parse(&text.replace(old, new)), None, "{new}");
            }
        }
    }

    #[test]
    fn a_former_id_counts_up_to_its_fork_and_never_across_an_epoch_that_named_no_id() {
        let third = Ancestry::new(1, id(1)).continued(1, 100, 2, id(2)).continued(2, 250, 5, id(3));
        let answers = [(1, 100), (1, 101), (2, 250), (2, 251), (3, 999), (4, 0)];
        assert_eq!(
            answers.map(|(name, offset)| third.continues(5, id(name), offset)),
            [true, false, true, false, true, false]
        );
        // An earlier release has led epoch 6, so nobody knows where the stream of epoch 5 has ended.
        let fourth = third.continued(6, 900, 7, id(4));
        assert!(!third.continues(6, id(3), 260) && !fourth.continues(7, id(3), 260) && fourth.continues(7, id(2), 250));
    }

    #[test]
    fn the_oldest_ids_are_dropped_at_a_limit_that_the_parser_shares() {
        let mut ancestry = Ancestry::new(1, id(1));
        for epoch in 2..=40 {
            ancestry = ancestry.continued(epoch - 1, 10 * epoch, epoch, id(epoch as u8));
        }
        assert!(ancestry.continues(40, id(8), 90) && !ancestry.continues(40, id(7), 0));
        let sites = Sites { active: "main".into(), members: Vec::new(), ancestry };
        let text = &sites.to_string()[Sites::PREFIX.len()..];
        assert_eq!((Sites::parse(text), Sites::parse(&format!("{text},1/{}", id(7)))), (Some(sites), None));
    }
}
