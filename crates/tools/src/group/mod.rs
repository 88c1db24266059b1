//! `rekindle group`: shows a commit quorum, and has a command for each task of its operator.
//!
//! A command keeps no state. It looks at the group, takes the next step that the group needs, and looks again. So it
//! follows a failover, and a command that was killed continues when it is repeated. Each step is decided without I/O,
//! from a `client::group::Picture`.
//!
//! Each part imports only those above it, which `tests/tidy.rs` checks. A folder's `mod.rs` lists its files. In the
//! file of a subcommand, `run` has the I/O, and the functions that return a `Decision` have none.
//!
//! | part | owns |
//! |---|---|
//! | `decisions/` | the form of a decision, its waits and refusals, and which machine the operator means |
//! | `cluster/` | the bus, the shards' primaries, and the requests that shards break |
//! | `servers/` | the loop that carries decisions out, a command's commit quorums, their voters, new machines' folders |
//! | `primary/` | `failover`, `restart`, `switch` and `recover`; the places of the shards' primaries |
//! | `convert.rs` | `convert` |
//! | `founding/` | `found` |
//! | `machines/` | `add`, `remove` and `tend` |
//! | `moves/` | which slots move, their sizes, whether they fit, and their jobs |
//! | `resharding/` | `add-shard` and `remove-shard` |
//! | `applications/` | `rekindle app`, which has the same conventions |
//! | `status.rs` | the table and the health, also without a subcommand |
//! | `tests/` | a table for each decision |

pub mod applications;
mod cluster;
mod convert;
mod decisions;
mod founding;
mod machines;
mod moves;
mod primary;
mod resharding;
mod servers;
mod status;
#[cfg(test)]
mod tests;

// The simulator drives `add-shard` and `remove-shard` with these.
pub use decisions::decision::{Next, Replies};
pub use resharding::api::{Action, Subject, Task};
pub use resharding::state_machine::{Beginning, Resharding};

use crate::inquiry::{self, PATIENCE};
use base::shard::ShardNumber;
use clap::{CommandFactory, Subcommand};
use client::{AdminFolder, tool};
use decisions::error::Error;
use founding::found;
use machines::{add, remove, tend};
use primary::{failover, recover, restart, switch};
use resharding::{add_shard, remove_shard};
use servers::parts::{self, HostKind, Scope};
use servers::remote::{self, PATIENCE_OF_ADD, ReachOptions, Remote};
use std::process::ExitCode;
use std::time::Duration;

/// The exit status if the group could not be examined, as in `doctor`.
const UNKNOWN: u8 = 3;

/// Shows the health of a group, and founds, grows, shrinks, restarts, moves and recovers it.
#[derive(clap::Parser, Debug)]
#[command(name = "rekindle group", version, args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(after_help = "\
REKINDLE_GROUP names the admin directory that rekindle init has written. For any other commit quorum,
give a member's address: as the argument, or to a command as --member.
On a server's own machine, status needs neither: it reads /etc/rekindle.

Exit status of status: 0 healthy, 1 a warning, 2 something critical, 3 nothing could be examined.
Any other command exits with 0 when its job is done, and otherwise with 1. An interrupted one can be repeated.
It waits until --timeout for a silent server whose answer it needs. After that, recover continues without that server.")]
pub struct Options {
    // For the help and the completions. `main` parses a subcommand by itself, since its exit statuses differ.
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    status: status::Options,
}

#[derive(clap::Parser, Debug)]
#[command(name = "rekindle group")]
enum Command {
    /// Shows the verdict on the group's health, and its machines. This is the default.
    Status(status::Options),
    /// Founds the group, once all its servers are running, and creates its users.
    Found {
        /// Build these shards again without data, because all their disks are lost.
        #[arg(long, value_name = "N,…", value_delimiter = ',')]
        empty_shard: Vec<ShardNumber>,
        /// Give up after this many seconds without progress, or without an answer. The default is 60.
        #[arg(long, value_name = "SECONDS", value_parser = inquiry::seconds())]
        timeout: Option<u64>,
    },
    /// Writes the directories of new machines, and waits until their servers have caught up.
    Add(add::Options),
    /// Takes machines out of the group, running or not. They stay out until they are added again.
    Remove {
        /// The machines, as rekindle group shows them.
        #[arg(value_name = "HOST", required = true)]
        hosts: Vec<String>,
        /// Also keep out a machine that the group does not know. The group forgets a spare that is down, unless the admin directory lists it.
        #[arg(long)]
        unknown: bool,
        #[command(flatten)]
        scope: Scope,
    },
    /// Makes another machine the primary, without losing a write.
    Failover {
        /// The new primary. The default is a voter that has caught up.
        host: Option<String>,
        #[command(flatten)]
        scope: Scope,
    },
    /// Moves the voters and the primary to a standby site, without losing a write. The other site becomes the standby.
    Switch {
        /// The site, as rekindle group shows it.
        site: String,
        #[command(flatten)]
        reach: ReachOptions,
    },
    /// Stops one server at a time, the primary last, and waits until its supervisor has started it again.
    Restart {
        /// The machines to restart. The default is all.
        #[arg(value_name = "HOST")]
        hosts: Vec<String>,
        #[command(flatten)]
        scope: Scope,
    },
    /// Continues on a surviving machine after a majority of the voters, or the active site, is lost. That may lose acknowledged writes.
    Recover {
        /// The machine that becomes the primary. It first fetches the newest data from the other survivors. The default is a machine of
        /// the standby site.
        host: Option<String>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        scope: Scope,
    },
    /// Makes the group shard 1 of a cluster, without copying its data. It first says what changes for applications.
    Convert(convert::Options),
    /// Adds a shard on three machines, and moves an equal share of the keys to it.
    AddShard(add_shard::Options),
    /// Moves a shard's keys to the other shards, and takes its servers out.
    RemoveShard(remove_shard::Options),
    /// Runs beside each server, as in the Helm chart: founds the group, keeps the number of voters, and expects the archive.
    ///
    /// It follows the admin directory until it is killed. It creates no users: if the servers' files lack them, run found too.
    Tend(tend::Options),
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    let first = args.first().map_or("", String::as_str);
    if Command::has_subcommand(first) {
        return tool::run(args, if first == "status" { UNKNOWN } else { 1 }, run);
    }

    if let Err(error) = check_word(first) {
        eprintln!("rekindle group: {error}");
        return ExitCode::from(UNKNOWN);
    }
    tool::run(args, UNKNOWN, |options: &Options| status::run(&options.status))
}

/// Refuses a first argument that looks like a command, unless it names the group or a host.
fn check_word(word: &str) -> Result<(), Error> {
    let is_letter = |c: char| c.is_ascii_alphabetic();
    let is_like_command = word.starts_with(is_letter) && word.chars().all(|c| is_letter(c) || c == '-');
    if !is_like_command || word == "help" {
        return Ok(());
    }
    if AdminFolder::from_env().ok().flatten().is_some_and(|admin| admin.name() == word) {
        return Ok(());
    }
    let Err(lookup) = client::names::look_up(word, 0) else { return Ok(()) };

    let parser = Command::command();
    let commands = parser.get_subcommands().map(clap::Command::get_name);
    match options::nearest::nearest(word, commands) {
        Some(nearest) => Err(Error::NoCommand { word: word.to_owned(), nearest: nearest.to_owned() }),
        None => Err(Error::UnknownWord { word: word.to_owned(), lookup }),
    }
}

/// Runs a subcommand, and returns the exit status.
fn run(command: &Command) -> Result<u8, Error> {
    let done = match command {
        Command::Status(options) => return status::run(options),
        Command::Tend(options) => tend::run(options),
        Command::Found { timeout, empty_shard } => {
            found::run(remote::admin_folder(false)?, timeout.map_or(PATIENCE, Duration::from_secs), empty_shard)
        }
        Command::Convert(options) => convert::run(options),
        Command::AddShard(options) => add_shard::run(options),
        Command::RemoveShard(options) => remove_shard::run(options),
        Command::Add(options) => add::run(options, PATIENCE_OF_ADD),
        Command::Switch { site, reach } => {
            if reach.member.is_none() && remote::admin_folder(true)?.file().has_shards() {
                return Err(crate::init::Error::SiteWithShards.into());
            }
            switch::run(&mut Remote::open(reach, PATIENCE, &[])?, site)
        }
        Command::Remove { hosts, unknown, scope } => {
            remove::run(parts::open(scope, PATIENCE, hosts, HostKind::Leaving { may_be_unknown: *unknown })?, *unknown)
        }
        Command::Failover { host, scope } => {
            failover::run(parts::open(scope, PATIENCE, host.as_slice(), HostKind::Members)?)
        }
        Command::Restart { hosts, scope } => restart::run(parts::open(scope, PATIENCE, hosts, HostKind::Members)?),
        Command::Recover { host, yes, scope } => {
            recover::run(parts::open(scope, PATIENCE, host.as_slice(), HostKind::Members)?, *yes)
        }
    };
    done.map(|()| 0)
}
