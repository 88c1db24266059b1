//! The refusals that concern the shards of a group.

use super::words::name;
use crate::wording::list;
use base::machine::Machine;
use base::shard::{SHARDS_MAX, ShardNumber};
use base::text::as_line;
use client::listing::Address;
use client::shard_line::ShardLine;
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

    // `add-shard` and `remove-shard`
    /// The operator has named so many machines for a new shard.
    NotThree(usize),
    TooMany,
    /// An earlier command has begun to add this other shard.
    Unfinished(ShardLine),
    /// The shard has refused a job, in these words.
    NoRoom(ShardNumber, String),
    FirstStays,

    // `convert`
    HasSite,
    InKubernetes,
    /// This member has no folder of `rekindle init`.
    NotFromInit(Address),
    NoWayBack,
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
            Self::NotThree(count) => write!(f, "a new shard needs three machines, and not {count}"),
            Self::TooMany => write!(f, "a group can have at most {SHARDS_MAX} shards"),
            Self::Unfinished(line) => write!(
                f,
                "shard {0} is not finished. First run rekindle group add-shard {1}\nOr give it up: rekindle group remove-shard {0}",
                line.number(),
                line.machines().iter().map(Machine::to_string).collect::<Vec<_>>().join(" ")
            ),
            Self::NoRoom(shard, why) => write!(
                f,
                "the data would not fit in shard {shard}: {}\nNo key is lost. Raise maxmemory, and repeat the command.",
                as_line(why)
            ),
            Self::FirstStays => f.write_str(
                "shard 1 cannot be removed. To move it to other machines, use rekindle group add and remove with --shard 1",
            ),
            Self::HasSite => f.write_str(
                "a group with shards has no standby site. First remove that site's machines, and the option site from \
                 all others. Nothing was changed",
            ),
            Self::InKubernetes => f.write_str("the Helm chart writes the files of these servers, and cannot convert a group"),
            Self::NotFromInit(server) => write!(
                f,
                "{0} does not run from a directory of rekindle init, so it cannot be converted. First: rekindle group remove {0}",
                name(server)
            ),
            Self::NoWayBack => f.write_str(
                "the group has further shards. First remove each with rekindle group remove-shard N. Nothing was changed",
            ),
            Self::ShardsNeeded(machine) => write!(
                f,
                "say which shards {machine} gets: --like HOST for those of another machine, or --shard N"
            ),
        }
    }
}
