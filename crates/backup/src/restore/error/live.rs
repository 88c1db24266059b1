//! Why a running target does not take the data.

use crate::archive::recover::Pin;
use base::text::quoted;
use client::listing::Address;
use client::tool::size;
use client::topology::DiscoveryError;
use client::{Failure, Refusal};

/// A restore counts as abandoned when it has written nothing for this many minutes.
pub const ABANDONED_AFTER_MINUTES: u64 = 15;

#[derive(Debug, thiserror::Error)]
pub enum LiveError {
    #[error("{0}")]
    Discovery(DiscoveryError),
    /// A failure that a failover or a move of slots can explain, with its message. The step is retried.
    #[error("{0}")]
    Passing(String),
    /// A passing failure has lasted for this many seconds.
    #[error("{0}. Giving up after {1} s (--timeout)")]
    Lasting(String, u64),
    /// This server has lost acknowledged writes, or a server that lacks them has replaced it. The restore begins again.
    #[error("a failover or a restart of {0} has lost restored keys")]
    LostWrites(Address),
    /// This server refuses, and waiting would not help.
    #[error("{0}: {1}")]
    Refused(Address, Failure),
    /// This server refuses this key of this database.
    #[error("{} refuses the key {:.200} of database {}: {}", .0, quoted(.2), .1, .3.text)]
    KeyRefused(Address, usize, Vec<u8>, Refusal),
    /// The operator has named a replica of this server, and nothing shows that the two change roles by themselves.
    #[error("the target is a replica of {0}. Name that primary, if its data is to be replaced")]
    IsReplica(Address),
    /// This server has data that the restore would overwrite. The text describes that data.
    #[error("{0} has {1}. --replace deletes what the restore covers first. To delete nothing, use --only-missing")]
    HasData(Address, String),
    /// `--only-missing` needs one command for each key, and the target's format has no place for this key's value.
    #[error("the target cannot take the key {:.200} in one command. Restore it with --keys, and leave out --only-missing", quoted(.0))]
    NoPayload(Vec<u8>),
    /// The source has changed since a restore of it was interrupted.
    #[error("the target has an unfinished restore of this source, which has changed since. --replace begins anew")]
    SourceChanged,
    /// An interrupted restore with `--replace` may not have deleted all that it had to.
    #[error("the target has an unfinished restore with --replace. Repeat it with --replace")]
    ReplaceUnfinished,
    /// The lock of an interrupted restore has been lifted.
    #[error(
        "the target has an unfinished restore, but is not locked, so clients may have written since. Nothing was changed. \
         --replace deletes their writes, and restores all data"
    )]
    Unguarded,
    /// The target is locked by a restore whose moment is unknown. The relative time of `--to` now means this moment.
    #[error(
        "the target has an unfinished restore that does not tell its moment to this command, and a time that counts from now \
         would take a later one. Nothing was changed. Repeat the first command unchanged, or give --to the date and time that it has printed. \
         If you do mean a later moment, give its date and time. Your time now means {0}"
    )]
    UnknownMoment(String),
    /// This server is locked by `rekindle migrate`.
    #[error(
        "{0} has an unfinished copy by rekindle migrate. Finish the move, or give it up with CONFIG SET migration-lock no"
    )]
    Migrating(Address),
    /// This server is locked by a whole restore, and this one is partial.
    #[error(
        "{0} has an unfinished restore of all data. Repeat that one, or give it up with CONFIG SET migration-lock no"
    )]
    Restoring(Address),
    /// This server refuses a command that the lock needs.
    #[error(
        "{0} cannot be locked against applications: {1}. The lock needs CLIENT SETNAME and CONFIG SET migration-lock restore. \
         To restore without it, stop the applications and add --no-lock"
    )]
    CannotLock(Address, Failure),
    /// Somebody has lifted the lock of this server during the restore.
    #[error("{0} was unlocked meanwhile, so the restore may have overwritten the writes of clients")]
    Unlocked(Address),
    /// The marker with this name is abandoned. For an archive, the pin is the moment that was being restored.
    #[error(
        "the target has the mark of a restore that was given up or stopped more than {ABANDONED_AFTER_MINUTES} minutes ago, \
         so clients may have written since. Nothing was changed. {}To begin anew, delete the key {} and use --replace",
        way_back(.1.as_ref()), .0
    )]
    Abandoned(String, Option<Pin>),
    /// The data takes about `needed` bytes on this server, whose `maxmemory` leaves `room`.
    #[error(
        "the data takes about {} on {server}, whose maxmemory leaves {} for it. Nothing was deleted. Raise its maxmemory \
         with CONFIG SET maxmemory SIZE, or restore fewer keys with --keys. To try anyway, delete the keys yourself and leave out --replace",
        size(*needed), size(*room)
    )]
    TooSmall { server: Address, needed: u64, room: u64 },
    /// This server lacks a feature or a database, which the text names.
    #[error("{0} lacks {1}")]
    Lacks(Address, String),
    /// This server has evicted this many keys during the restore.
    #[error(
        "{0} has evicted {1} keys meanwhile, so it may lack restored ones. Raise its maxmemory with CONFIG SET maxmemory SIZE"
    )]
    Evicted(Address, u64),
    /// Another client has deleted the marker on this server.
    #[error("{0} was flushed meanwhile, by a client or another restore, so it may lack restored keys")]
    Flushed(Address),
    /// An application of the target would get the keys that belonged to another one.
    #[error(
        "in the source, {data} belongs to the application {former}. On the target, the application {present} writes \
         there, and would get those keys. Leave them out with --db or --keys. If {present} should have them, remove it, \
         restore, and add it again with --adopt-data"
    )]
    OtherApplication { data: String, former: String, present: String },
    /// The entry of this shared user is malformed.
    #[error("the rules of the shared user {:.200} are malformed", quoted(.0))]
    BadUser(Vec<u8>),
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

fn way_back(pin: Option<&Pin>) -> String {
    match pin {
        Some(pin @ (Pin::Time(_) | Pin::Before(_))) => {
            format!("To return to the moment of that restore, use {pin} --replace. ")
        }
        Some(Pin::Cut(_)) | None => String::new(),
    }
}
