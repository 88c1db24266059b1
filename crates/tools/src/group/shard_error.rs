//! The refusals that concern the shards of a group.

use super::words::name;
use crate::wording::list;
use base::machine::Machine;
use base::shard::ShardNumber;
use client::listing::Address;
use std::fmt;

/// Why a command has not done its job.
#[derive(Debug)]
pub enum ShardError {
    // Any command.
    /// The command or one of its options needs a group with shards.
    NoShards,
    /// The group has only the shards in the second field.
    NoSuchShard(ShardNumber, Vec<ShardNumber>),
    /// The machine has no server of the shards that the operator has named.
    NotInShards(Machine),
    /// This server runs without the option `group-shard`.
    Unconverted(Address),
    NotTended,

    // `found`
    FoundedAlready(String),
    /// The group has been in use, and no running server has the data of these shards.
    Lost(Vec<ShardNumber>),
    NotLost(ShardNumber),
    HasKeys(Address),

    // `add`
    /// The operator has not said which shards this new machine gets.
    ShardsNeeded(Machine),
}

/// The value of an option that takes several shards.
pub fn with_commas(shards: &[ShardNumber]) -> String {
    shards.iter().map(ShardNumber::to_string).collect::<Vec<_>>().join(",")
}

impl fmt::Display for ShardError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoShards => f.write_str(
                "this needs the admin directory of a group with shards. To make a group shard 1: rekindle group convert",
            ),
            Self::NoSuchShard(shard, known) => write!(f, "there is no shard {shard}. The group has {}", list(known)),
            Self::NotInShards(machine) => write!(f, "{machine} has no server of that shard. rekindle group shows which it has"),
            Self::Unconverted(server) => write!(
                f,
                "{} runs without the option group-shard. Start it from a new copy of its directory, or finish the \
                 conversion: rekindle group convert",
                name(server)
            ),
            Self::NotTended => f.write_str("tend is only for a group without shards"),
            Self::FoundedAlready(name) => write!(
                f,
                "{name} is founded already. Nothing was changed.\n\
                 A machine that has lost its disk joins with rekindle group add HOST, and rekindle group shows what else is wrong."
            ),
            Self::Lost(shards) => write!(
                f,
                "no running server has the data of shard {}. Nothing was changed.\n\
                 Start a machine that has it. If all its disks are lost, build an empty shard, and then restore a backup: \
                 rekindle group found --empty-shard {}",
                list(shards),
                with_commas(shards)
            ),
            Self::NotLost(shard) => write!(
                f,
                "a running server still has shard {shard}. Nothing was changed.\n\
                 If the shard has no majority: rekindle group recover HOST"
            ),
            Self::HasKeys(server) => write!(
                f,
                "{} has keys already, and a shard begins empty. Stop that server, move its files away, and start it \
                 again. Later, rekindle restore FILE --into-group spreads a file over the shards",
                name(server)
            ),
            Self::ShardsNeeded(machine) => write!(
                f,
                "say which shards {machine} gets: --like HOST for those of another machine, or --shard N"
            ),
        }
    }
}
