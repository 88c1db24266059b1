//! The part of a record that a group with several sites has (rules 42 and 44).
//!
//! ```text
//!   sites:<active site>,<site>/<id>@<host>:<port>,…=ids:<epoch>/<replication ID>,<end>/<former replication ID>,…
//! ```

use super::ancestry::Ancestry;
use super::record::{Id, Voter};
use crate::api::HostPort;
use std::fmt;

/// The most members that a record lists with their sites.
pub const MEMBERS_MAX: usize = 32;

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
        write!(f, "=ids:{}", self.ancestry)
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::Record;
    use repl::ReplicationId;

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
}
