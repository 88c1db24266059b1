//! `rekindle archive`: continuous backup. The rules are in the crate `archive`; this is their I/O and the command line.

mod error;
mod flush;
mod list;
mod log;
pub(crate) mod ownership;
mod rebuild;
pub mod recover;
mod run;
mod store;
mod verify;
pub(crate) mod warnings;
mod words;

use crate::tool::now_ms;
use std::process::ExitCode;
use store::StoreOptions;
#[cfg(any(test, feature = "fuzz"))]
pub(crate) use store::fuzz_failure;

/// Backs up a server, a group or a cluster continuously, and examines that backup. `rekindle restore` brings it back.
#[derive(clap::Parser, Debug)]
#[command(name = "rekindle archive", version)]
pub struct Options {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand, Debug)]
enum Command {
    /// Store every write of a server, a sentinel group, a commit quorum or a cluster, until stopped.
    Run(Box<run::Options>),
    /// Show the moments that can be restored, with gaps and sizes.
    List(Place),
    /// Read everything back and replay it. The exit status is 1 on any damage.
    Verify(verify::Options),
    /// Print the writes with their times and offsets.
    Log(log::Options),
}

/// Where the archive is.
#[derive(clap::Args, Debug)]
struct Place {
    /// The archive: a directory, or s3://BUCKET/PREFIX. The default is the archive of REKINDLE_GROUP.
    #[arg(id = "dest", value_name = "DEST", required = !client::has_group())]
    given: Option<String>,
    #[arg(skip)]
    dest: String,
    #[command(flatten)]
    store: StoreOptions,
}

fn complete(options: &mut Options) -> Result<(), String> {
    let place = match &mut options.command {
        Command::Run(options) => options.place()?,
        Command::List(place) => place,
        Command::Verify(options) => &mut options.place,
        Command::Log(options) => &mut options.place,
    };
    place.dest = client::KnownGroup::archive_or(place.given.as_deref())?;
    Ok(())
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    client::tool::run_completed(args, 1, complete, |options: &Options| {
        match &options.command {
            Command::Run(options) => run::run(options, args),
            Command::List(place) => list::list(place),
            Command::Verify(options) => verify::verify(options),
            Command::Log(options) => log::log(options),
        }
        .map(|()| 0)
    })
}
