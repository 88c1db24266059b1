//! The record, which says in the stream who the voters are (rule 1), and positions in a group's data (rule 2).
//!
//! ```text
//!   quorum <group> <epoch> <size> <id>@<host>:<port> … [deed=<ownership> | deed=[sites:…][=][removed:<id>@<host>:<port>,…]]
//! ```
//! The size is `quorum-voters`. A size of 0 ends the group. An empty list of voters, which `FORCE` writes, can neither commit nor elect. A
//! list with one voter comes from `FORCE ALONE`. In a shard of a cluster, `deed=` holds the slot ownership. Elsewhere it holds the sites
//! (`sites.rs`) and the removed machines, because earlier releases pass that word on without reading it. Each record inherits the word.

use super::removed::Removed;
use super::sites::{MEMBERS_MAX, Sites};
use crate::api::HostPort;
use std::fmt;
use std::sync::Arc;

/// The form of a record, for the log.
pub const CONFIG_FORM: &str = "quorum <group> <epoch> <0|3|5> <id>@<host>:<port> ...";
/// The most voters of a group.
pub const VOTERS_MAX: usize = 5;
const HOST_BYTES_MAX: usize = 255;

/// The random name of a group, or the random id of a voter: sixteen hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id(pub u64);

impl Id {
    pub fn parse(word: &str) -> Option<Self> {
        let is_hex = word.len() == 16 && word.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        u64::from_str_radix(word, 16).ok().filter(|_| is_hex).map(Self)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A decimal number that fits an `i64`, so that sums of two cannot overflow.
pub fn parse_number(word: &str) -> Option<u64> {
    u64::try_from(base::num::parse_i64(word.as_bytes())?).ok()
}

/// A host that fits into a line of words, and a port that can be connected to.
pub fn parse_host_port(host: &str, port: &str) -> Option<HostPort> {
    let port = u16::try_from(parse_number(port)?).ok()?;
    let address = (host.to_owned(), port);
    is_address(&address).then_some(address)
}

/// Whether a record can hold this address.
pub fn is_address((host, port): &HostPort) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b",=".contains(&byte);
    *port != 0 && (1..=HOST_BYTES_MAX).contains(&host.len()) && host.bytes().all(is_plain)
}

/// `host:port`.
pub fn parse_address(word: &str) -> Option<HostPort> {
    word.rsplit_once(':').and_then(|(host, port)| parse_host_port(host, port))
}

/// The epoch of the last record and the replication offset, compared in that order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub epoch: u64,
    pub offset: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "epoch {}, offset {}", self.epoch, self.offset)
    }
}

/// A voter in a record's list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    pub id: Id,
    pub address: HostPort,
}

impl Voter {
    /// `id@host:port`.
    pub fn parse(word: &str) -> Option<Self> {
        let (id, address) = word.split_once('@')?;
        Some(Self { id: Id::parse(id)?, address: parse_address(address)? })
    }
}

impl fmt::Display for Voter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}:{}", self.id, self.address.0, self.address.1)
    }
}

/// A record: the group's epoch and voters from this point of the stream on. Raft calls it a configuration entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub group: Id,
    pub epoch: u64,
    pub size: u8,
    pub voters: Vec<Voter>,
    pub ownership: Option<Arc<str>>,
    /// Empty in a record with an ownership.
    pub removed: Removed,
    /// `None` while all members are in one site, and in a record with an ownership.
    pub sites: Option<Arc<Sites>>,
}

impl Record {
    /// A record that has nothing but its voters.
    pub fn new(group: Id, epoch: u64, size: u8, voters: Vec<Voter>) -> Self {
        Self { group, epoch, size, voters, ownership: None, removed: Removed::default(), sites: None }
    }

    pub fn parse(text: &str) -> Option<Self> {
        let (text, ownership) =
            text.split_once(" deed=").map_or((text, None), |(text, ownership)| (text, Some(ownership)));
        if ownership.is_some_and(|ownership| !ownership.bytes().all(|byte| byte.is_ascii_graphic())) {
            return None;
        }
        let mut words = text.strip_prefix("quorum ")?.split(' ');
        let group = Id::parse(words.next()?)?;
        let epoch = parse_number(words.next()?).filter(|epoch| *epoch > 0)?;
        let size = parse_number(words.next()?).filter(|size| [0, 3, 5].contains(size))? as u8;
        let mut record = Self::new(group, epoch, size, Vec::new());
        if let Some(word) = ownership {
            record.read_last_word(word)?;
        }
        for word in words {
            let voter =
                Voter::parse(word).filter(|voter| !record.lists(voter.id) && record.voters.len() < VOTERS_MAX)?;
            record.voters.push(voter);
        }
        Some(record)
    }

    /// Reads what follows `deed=`.
    fn read_last_word(&mut self, word: &str) -> Option<()> {
        if let Some(list) = word.strip_prefix(Removed::PREFIX) {
            self.removed = Removed::parse(list)?;
        } else if let Some(mut sites) = word.strip_prefix(Sites::PREFIX) {
            if let Some((before, list)) = sites.split_once("=removed:") {
                (sites, self.removed) = (before, Removed::parse(list)?);
            }
            self.sites = Some(Arc::new(Sites::parse(sites)?));
        } else {
            self.ownership = Some(word.into());
        }
        Some(())
    }

    /// Checks the same limits as [`Record::parse`], so that every other member accepts the record.
    pub fn check_invariants(&self) {
        assert!(self.epoch > 0, "epochs count from 1");
        assert!(self.ownership.is_none() || self.removed.is_empty(), "a shard has no removed machines");
        if let Some(sites) = &self.sites {
            assert!(self.ownership.is_none(), "a shard has no sites");
            assert!(sites.members.len() <= MEMBERS_MAX, "a record lists at most {MEMBERS_MAX} members");
        }
        assert!(self.voters.len() <= VOTERS_MAX, "a list has at most {VOTERS_MAX} voters");
        for (at, voter) in self.voters.iter().enumerate() {
            assert!(self.voters[..at].iter().all(|earlier| earlier.id != voter.id), "a list names each voter once");
        }
    }

    /// Encodes the record for the replication stream. Other products see a plain `PING`.
    pub fn encode(&self) -> Vec<u8> {
        let text = self.to_string();
        format!("*2\r\n$4\r\nPING\r\n${}\r\n{text}\r\n", text.len()).into_bytes()
    }

    /// A copy for log messages, in which the ownership, the sites or the removed machines would be too long.
    pub fn abridged(&self) -> Self {
        Self::new(self.group, self.epoch, self.size, self.voters.clone())
    }

    /// Rule 63: whether the group shares the slots with other shards, or has begun to. The slots are the last field of
    /// an ownership unless it lists moves or former slots, and those fields end in `=<slots>`.
    #[inline]
    pub fn is_split(&self) -> bool {
        self.ownership.as_ref().is_some_and(|text| !text.ends_with("/0-16383") && !text.ends_with('/'))
    }

    pub fn is_closing(&self) -> bool {
        self.size == 0
    }

    pub fn lists(&self, id: Id) -> bool {
        self.voters.iter().any(|voter| voter.id == id)
    }

    /// Rule 38: whether the operator has removed the server with this ID and address. A listed voter may have got a removed machine's address.
    pub fn has_removed(&self, id: Id, address: &HostPort) -> bool {
        !self.lists(id) && (self.removed.has_id(id) || self.removed.has_address(address))
    }

    /// Whether a voter is outside the active site, as some are during a switch.
    pub fn is_outside(&self, voter: &Voter) -> bool {
        self.sites.as_ref().is_some_and(|sites| sites.is_outside(voter))
    }

    /// How many voters are a majority of the list.
    pub fn majority(&self) -> usize {
        base::election::majority(self.voters.len() as u64) as usize
    }

    /// Whether `holds` is true for a majority of the voters.
    pub fn has_majority(&self, holds: impl Fn(Id) -> bool) -> bool {
        self.voters.iter().filter(|voter| holds(voter.id)).count() >= self.majority()
    }

    /// The highest value that `count` voters have reached, or 0 if the list is shorter.
    pub fn reached_by(&self, count: usize, value: impl Fn(Id) -> u64) -> u64 {
        let mut values = [0; VOTERS_MAX];
        for (slot, voter) in values.iter_mut().zip(&self.voters) {
            *slot = value(voter.id);
        }
        values.sort_unstable();
        values[VOTERS_MAX - count.max(1)]
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "quorum {} {} {}", self.group, self.epoch, self.size)?;
        for voter in &self.voters {
            write!(f, " {voter}")?;
        }
        if let Some(ownership) = &self.ownership {
            write!(f, " deed={ownership}")?;
        } else if let Some(sites) = &self.sites {
            write!(f, " deed={sites}")?;
            if !self.removed.is_empty() {
                write!(f, "={}", self.removed)?;
            }
        } else if !self.removed.is_empty() {
            write!(f, " deed={}", self.removed)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_split_unless_it_has_all_slots_or_never_had_any() {
        for (end, is_split) in [
            ("", false),
            (" deed=2/a/b/", false),
            (" deed=2/a/b/0-16383", false),
            (" deed=2/a/b/10-16383", true),
            (" deed=2/a/b/0-16383/offered:c:d=0-16383", true),
            (" deed=2/a/b//>0=0-16383", true),
        ] {
            let record = Record::parse(&format!("quorum 0123456789abcdef 2 3{end}")).unwrap();
            assert_eq!(record.is_split(), is_split, "{end}");
        }
    }
}
