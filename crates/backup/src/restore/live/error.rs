//! Why a running target does not take the data, and what each of its error replies means for a restore.

use super::marker::ABANDONED_AFTER_MINUTES;
use crate::archive::recover::Pin;
use base::text::quoted;
use client::listing::Address;
use client::tool::size;
use client::topology::DiscoveryError;
use client::{Failure, Refusal};
use std::fmt;

#[derive(Debug)]
pub enum LiveError {
    Discovery(DiscoveryError),
    /// Something that a failover or a move of slots explains, in these words. The step is tried again.
    Passing(String),
    /// That has lasted for so many seconds.
    Lasting(String, u64),
    /// This server has lost acknowledged writes, or has given way to one that lacks them. The restore begins again.
    LostWrites(Address),
    /// This server refuses, and waiting would not help.
    Refused(Address, Failure),
    /// This server refuses this key of this database.
    KeyRefused(Address, usize, Vec<u8>, Refusal),
    /// The operator has named a replica of this server, and nothing shows that the two change roles by themselves.
    IsReplica(Address),
    /// This server has data that the restore would touch, in these words.
    HasData(Address, String),
    /// An interrupted restore of the same source had other data.
    SourceChanged,
    /// An interrupted restore with `--replace` may not have deleted all that it had to.
    ReplaceUnfinished,
    /// The marker with this name is old. Its restore had this moment, if the source is an archive.
    Abandoned(String, Option<Pin>),
    /// The data takes about `needed` bytes on this server, whose `maxmemory` leaves `room`.
    TooSmall {
        server: Address,
        needed: u64,
        room: u64,
    },
    /// This server lacks what these words name.
    Lacks(Address, String),
    /// This server has evicted so many keys during the restore.
    Evicted(Address, u64),
    /// Another client has deleted the marker on this server.
    Flushed(Address),
    /// The entry of this shared user is malformed.
    BadUser(Vec<u8>),
}

impl fmt::Display for LiveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Discovery(error) => error.fmt(f),
            Self::Passing(why) => f.write_str(why),
            Self::Lasting(why, seconds) => write!(f, "{why}. Giving up after {seconds} s (--timeout)"),
            Self::LostWrites(server) => write!(f, "a failover or a restart of {server} has lost restored keys"),
            Self::Refused(server, failure) => write!(f, "{server}: {failure}"),
            Self::KeyRefused(server, db, key, refusal) => {
                write!(f, "{server} refuses the key {:.200} of database {db}: {}", quoted(key), refusal.text)
            }
            Self::IsReplica(primary) => {
                write!(f, "the target is a replica of {primary}. Name that primary, if its data is to be replaced")
            }
            Self::HasData(server, what) => {
                write!(f, "{server} has {what}. --replace deletes what the restore covers first")
            }
            Self::SourceChanged => f.write_str(
                "the target has an unfinished restore of this source, which has changed since. --replace begins anew",
            ),
            Self::ReplaceUnfinished => {
                f.write_str("the target has an unfinished restore with --replace. Repeat it with --replace")
            }
            Self::Abandoned(marker, pin) => {
                write!(
                    f,
                    "the target has the mark of a restore that stopped more than {ABANDONED_AFTER_MINUTES} minutes ago, "
                )?;
                f.write_str("so clients may have written since. Nothing was changed. ")?;
                match pin {
                    Some(pin @ (Pin::Time(_) | Pin::Before(_))) => {
                        write!(f, "To return to the moment of that restore, use {pin} --replace. ")?;
                    }
                    Some(Pin::Cut(_)) | None => {}
                }
                write!(f, "To begin anew, delete the key {marker} and use --replace")
            }
            Self::TooSmall { server, needed, room } => write!(
                f,
                "the data takes about {} on {server}, whose maxmemory leaves {} for it. Nothing was deleted. Raise its maxmemory, \
                 or restore fewer keys with --keys. To try anyway, delete the keys yourself and leave out --replace",
                size(*needed),
                size(*room)
            ),
            Self::Lacks(server, what) => write!(f, "{server} lacks {what}"),
            Self::Evicted(server, keys) => {
                write!(
                    f,
                    "{server} has evicted {keys} keys meanwhile, so it may lack restored ones. Raise its maxmemory"
                )
            }
            Self::Flushed(server) => {
                write!(
                    f,
                    "{server} was flushed meanwhile, by a client or another restore, so it may lack restored keys"
                )
            }
            Self::BadUser(name) => write!(f, "the rules of the shared user {:.200} are malformed", quoted(name)),
        }
    }
}

impl LiveError {
    /// Whether the target has too little memory, so that another run would fail too.
    pub fn is_lack_of_memory(&self) -> bool {
        if let Self::KeyRefused(.., refusal) | Self::Refused(_, Failure::Refused(refusal)) = self {
            return refusal.text.starts_with("OOM");
        }
        matches!(self, Self::Evicted(..))
    }

    /// The error for a server that has not done what it was asked.
    pub fn of(server: &Address, failure: Failure) -> Self {
        let is_passing = match &failure {
            Failure::Unreachable(_) | Failure::NotAsked => true,
            Failure::Refused(refusal) => Verdict::of(refusal, server) != Verdict::Refused,
            Failure::NeedsLogin | Failure::LoginRefused | Failure::Stranger => false,
        };
        if is_passing { Self::Passing(format!("{server}: {failure}")) } else { Self::Refused(server.clone(), failure) }
    }
}

/// What an error reply means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// That node has the slot.
    Moved(Address),
    /// That node takes the key after `ASKING`.
    Ask(Address),
    /// The same command may succeed later, or on the next primary.
    Passing,
    Refused,
}

impl Verdict {
    /// `teller` has sent the reply. A redirection without a host means its host.
    pub fn of(refusal: &Refusal, teller: &Address) -> Self {
        let mut words = refusal.text.split(' ');
        let code = words.next().unwrap_or_default();
        let mut to = words.nth(1).and_then(Address::parse);
        if let Some(to) = to.as_mut().filter(|to| to.host.is_empty()) {
            to.host.clone_from(&teller.host);
        }
        match (code, to) {
            ("MOVED", Some(to)) => Self::Moved(to),
            ("ASK", Some(to)) => Self::Ask(to),
            (
                "BUSY" | "CLUSTERDOWN" | "LOADING" | "MASTERDOWN" | "NOQUORUM" | "NOREPLICAS" | "PARTIAL" | "READONLY"
                | "REDIRECT" | "TRYAGAIN" | "UNBLOCKED",
                _,
            ) => Self::Passing,
            _ => Self::Refused,
        }
    }
}

/// The refusal that an error reply is. The error for an unknown command quotes its arguments, which may be values or hashes of passwords.
pub fn refusal(command: &'static str, error: &[u8]) -> Refusal {
    let end = memchr::memmem::find(error, b", with args").unwrap_or(error.len());
    Refusal::new(command, &error[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_that_a_failover_or_a_move_explains_are_waited_out() {
        let address = |text| Address::parse(text).unwrap();
        for (text, expected) in [
            ("MOVED 3999 10.0.0.2:6381", Verdict::Moved(address("10.0.0.2:6381"))),
            ("ASK 3999 :6381", Verdict::Ask(address("teller:6381"))),
            ("READONLY You can't write against a read only replica.", Verdict::Passing),
            ("BUSY Redis is busy running a script.", Verdict::Passing),
            ("BUSYKEY Target key name already exists.", Verdict::Refused),
            ("OOM command not allowed when used memory > 'maxmemory'.", Verdict::Refused),
            ("MOVED 3999", Verdict::Refused),
        ] {
            assert_eq!(Verdict::of(&refusal("restore", text.as_bytes()), &address("teller:1")), expected, "{text}");
        }
    }

    #[test]
    fn an_unknown_command_is_named_without_its_arguments() {
        let error = b"ERR unknown command 'ACL', with args beginning with: 'SETUSER' 'app' '#5e88'";
        assert_eq!(refusal("acl|setuser", error).text, "ERR unknown command 'ACL'");
    }
}
