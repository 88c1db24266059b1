//! Why a running target does not take the data.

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
            Failure::Refused(refusal) => refusal.is_transient(),
            Failure::NeedsLogin | Failure::LoginRefused | Failure::Stranger => false,
        };
        if is_passing { Self::Passing(format!("{server}: {failure}")) } else { Self::Refused(server.clone(), failure) }
    }
}
