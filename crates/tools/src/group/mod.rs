//! `rekindle group`: shows a commit quorum, and has a command for each task of its operator.

mod status;

use client::tool;
use std::process::ExitCode;

/// The exit status if the group could not be examined, as in `doctor`.
const UNKNOWN: u8 = 3;

/// Shows the health of a group, and founds, grows, shrinks, restarts and recovers it.
#[derive(clap::Parser, Debug)]
#[command(name = "rekindle group", version)]
pub struct Options {
    #[command(flatten)]
    status: status::Options,
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    tool::run(args, UNKNOWN, |options: &Options| status::run(&options.status))
}
