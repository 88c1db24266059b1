//! The machines that the operator has removed from a group, as its record lists them (rule 38).

use super::record::{Id, Voter};
use crate::api::HostPort;
use std::fmt;
use std::sync::Arc;

/// The most entries of a record.
pub const REMOVED_MAX: usize = 256;
/// The ID in the entry of a machine that neither voted nor was connected when it was removed.
pub const UNKNOWN_ID: Id = Id(0);

/// The removed machines, each with its last voter ID and its address.
/// The ID identifies a machine that has moved, and the address identifies one that has lost its disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Removed(Arc<[Voter]>);

impl Removed {
    /// The prefix of this list's text in a record. No slot ownership begins with it.
    pub const PREFIX: &str = "removed:";

    /// Reads what follows the prefix: `<id>@<host>:<port>,…`.
    pub fn parse(text: &str) -> Option<Self> {
        let entries: Option<Vec<Voter>> = text.split(',').take(REMOVED_MAX + 1).map(Voter::parse).collect();
        entries.filter(|entries| entries.len() <= REMOVED_MAX).map(|entries| Self(entries.into()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn has_address(&self, address: &HostPort) -> bool {
        self.0.iter().any(|entry| entry.address == *address)
    }

    pub fn has_id(&self, id: Id) -> bool {
        id != UNKNOWN_ID && self.0.iter().any(|entry| entry.id == id)
    }

    /// The addresses, each once.
    pub fn addresses(&self) -> Vec<HostPort> {
        let mut all: Vec<HostPort> = self.0.iter().map(|entry| entry.address.clone()).collect();
        all.sort();
        all.dedup();
        all
    }

    /// The list with one more entry, unless it is full.
    pub fn with(&self, machine: Voter) -> Option<Self> {
        (self.0.len() < REMOVED_MAX).then(|| Self(self.0.iter().cloned().chain([machine]).collect()))
    }

    /// The list without the entries of this address.
    pub fn without(&self, address: &HostPort) -> Self {
        Self(self.0.iter().filter(|entry| entry.address != *address).cloned().collect())
    }

    /// The list without this server, which `FORCE` makes the primary.
    pub fn without_server(&self, id: Id, address: Option<&HostPort>) -> Self {
        Self(self.0.iter().filter(|entry| entry.id != id && Some(&entry.address) != address).cloned().collect())
    }
}

impl fmt::Display for Removed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, entry) in self.0.iter().enumerate() {
            write!(f, "{}{entry}", if at == 0 { Self::PREFIX } else { "," })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::Record;
    use super::*;

    #[test]
    fn a_record_keeps_its_removed_machines_where_earlier_releases_expect_an_ownership() {
        let text =
            "quorum 00000000000000aa 2 3 0000000000000001@a:1 deed=removed:0000000000000002@b:2,0000000000000000@::1:3";
        let record = Record::parse(text).unwrap();
        assert_eq!((record.ownership.as_deref(), record.to_string().as_str()), (None, text));
        let at = |host: &str, port| (host.to_owned(), port);
        assert!(record.has_removed(Id(2), &at("elsewhere", 9)) && record.has_removed(Id(7), &at("::1", 3)));
        // A listed voter may have got the address of a removed machine.
        assert!(!record.has_removed(Id(1), &at("b", 2)) && !record.has_removed(UNKNOWN_ID, &at("c", 2)));
        assert_eq!(Record::parse(&text.replace("@b:2", "@b")), None);
    }

    #[test]
    fn the_list_has_a_limit_that_the_parser_shares() {
        let machine = |number: usize| Voter { id: Id(number as u64), address: ("a".into(), 1 + number as u16) };
        let full = (0..REMOVED_MAX).fold(Removed::default(), |list, number| list.with(machine(number)).unwrap());
        assert_eq!(full.with(machine(999)), None);
        let text = &full.to_string()[Removed::PREFIX.len()..];
        assert_eq!((Removed::parse(text), Removed::parse(&format!("{text},{}", machine(999)))), (Some(full), None));
    }
}
