//! The refusals that concern the shards of a group.

use super::words::name;
use crate::wording::list;
use base::machine::Machine;
use base::shard::{SHARDS_MAX, ShardIntent, ShardNumber};
use base::text::as_line;
use client::listing::Address;
use client::shard_line::ShardLine;

/// Why a command has not done its job.
#[derive(Debug, thiserror::Error)]
pub enum ShardError {
    // Any command.
    /// The command or one of its options needs a group with shards.
    #[error("this needs the admin directory of a group with shards. To make a group shard 1: rekindle group convert")]
    NoShards,
    /// The group has only the shards in the second field.
    #[error("there is no shard {}. The group has {}", .0, list(.1))]
    NoSuchShard(ShardNumber, Vec<ShardNumber>),
    /// The machine has no server of the shards that the operator has named.
    #[error("{0} has no server of that shard. rekindle group shows which it has")]
    NotInShards(Machine),
    /// This server runs without the option `group-shard`.
    #[error(
        "{} runs without the option group-shard. Start it from a new copy of its directory, or finish the \
         conversion: rekindle group convert",
        name(.0)
    )]
    Unconverted(Address),
    #[error("tend is only for a group without shards")]
    NotTended,

    // `found`
    #[error(
        "{0} is founded already. Nothing was changed.\n\
         A machine that has lost its disk joins with rekindle group add HOST, and rekindle group shows what else is wrong."
    )]
    FoundedAlready(String),
    /// The group has been in use, and no running server has the data of these shards.
    #[error(
        "no running server has the data of shard {}. Nothing was changed.\n\
         Start a machine that has it. If all its disks are lost, build an empty shard, and then restore a backup: \
         rekindle group found --empty-shard {}",
        list(.0), with_commas(.0)
    )]
    Lost(Vec<ShardNumber>),
    #[error(
        "a running server still has shard {0}. Nothing was changed.\n\
         If the shard has no majority: rekindle group recover HOST"
    )]
    NotLost(ShardNumber),
    #[error(
        "{} has keys already, and a shard begins empty. Stop that server, move its files away, and start it \
         again. Later, rekindle restore FILE --into-group spreads a file over the shards",
        name(.0)
    )]
    HasKeys(Address),

    // `add`
    /// The operator has not said which shards this new machine gets.
    #[error("say which shards {0} gets: --like HOST for those of another machine, or --shard N")]
    ShardsNeeded(Machine),

    // `add-shard` and `remove-shard`
    /// The number of machines that the operator has named for a new shard.
    #[error("a new shard needs three machines, and not {0}")]
    NotThree(usize),
    #[error("a group can have at most {SHARDS_MAX} shards")]
    TooMany,
    /// Each server could have only this percentage of its machine's memory.
    #[error(
        "with a further server on these machines, each could use only {0} % of the memory, which is too little for its \
         share of the data. Nothing was changed.\nOnly new machines add memory."
    )]
    Overbooked(u64),
    /// Another command has begun to add or remove this shard.
    #[error("{}", unfinished(.0, *.1))]
    Unfinished(ShardLine, ShardIntent),
    /// After this command stored the shard's intent, another command changed it.
    #[error("another command has called this off for shard {0}. rekindle group shows what the shard does now")]
    CalledOff(ShardNumber),
    /// `add-shard --undo` has found no such shard.
    #[error(
        "no shard is being added on these machines. Nothing was changed. \
         To remove a complete shard: rekindle group remove-shard N"
    )]
    NothingToUndo,
    /// Two commands have chosen one number.
    #[error(
        "a shard on other machines has got the number {} meanwhile. Call this one off: {} --undo",
        .0.number(), .0.command(ShardIntent::Joining)
    )]
    NumberTaken(ShardLine),
    /// The shard has refused a job, in these words.
    #[error(
        "the data would not fit in shard {}: {}\nNo key is lost. Raise maxmemory with CONFIG SET maxmemory SIZE, and repeat the command.",
        .0, as_line(.1)
    )]
    NoRoom(ShardNumber, String),
    #[error(
        "shard 1 cannot be removed. To move it to other machines, use rekindle group add and remove with --shard 1"
    )]
    FirstStays,
    /// The admin folder has listed an earlier shard under this number.
    #[error(
        "the shard {0} that this admin directory listed is gone, and another shard has its number. The directory is \
         now up to date for it, and nothing else was changed.\n\
         Only to remove the present shard {0}, repeat the command."
    )]
    NumberReused(ShardNumber),
    /// The admin folder has listed this shard as unfinished.
    #[error(
        "shard {0} is complete, although this admin directory listed it as unfinished. The directory is now up to \
         date for it, and nothing else was changed.\n\
         Only to remove the present shard {0}, repeat the command."
    )]
    Completed(ShardNumber),
    /// Since the command's first look, another shard has appeared under this number.
    #[error("the servers of shard {0} belong to another shard than this admin directory lists. Repeat the command")]
    OtherShardAnswers(ShardNumber),

    // `convert`
    /// The number of proxies that are connected to the primary.
    #[error(
        "the primary serves {}, whose applications would lose all service: a proxy serves no shards. Nothing was changed.\n\
         Move each application to a load balancer or a cluster client, stop its proxy, and repeat the command. \
         To convert anyway: --ignore-proxies",
        if *.0 == 1 { "1 proxy".into() } else { format!("{} proxies", .0) }
    )]
    HasProxies(u64),
    #[error(
        "a group with shards has no standby site. First remove that site's machines, and the option site from \
         all others. Nothing was changed"
    )]
    HasSite,
    #[error("the Helm chart writes the files of these servers, and cannot convert a group")]
    InKubernetes,
    /// This member has no folder of `rekindle init`.
    #[error(
        "{server} does not run from a directory of rekindle init, so it cannot be converted. \
         First: rekindle group remove {server}",
        server = name(.0)
    )]
    NotFromInit(Address),
    #[error(
        "the group has further shards, or has had one, so its conversion cannot be undone. Found a new group without \
         shards, and copy the data into it with rekindle migrate. Nothing was changed"
    )]
    NoWayBack,
}

fn unfinished(line: &ShardLine, intent: ShardIntent) -> String {
    let command = line.command(intent);
    let verb = if intent.is_departing() { "removed" } else { "added" };
    let text = format!(
        "shard {} is being {verb}. Wait for that command. If it was interrupted, finish it: {command}",
        line.number()
    );
    if intent == ShardIntent::Left { text } else { format!("{text}\nOr call it off: {command} --undo") }
}

/// The value of an option that takes several shards.
pub fn with_commas(shards: &[ShardNumber]) -> String {
    shards.iter().map(ShardNumber::to_string).collect::<Vec<_>>().join(",")
}
