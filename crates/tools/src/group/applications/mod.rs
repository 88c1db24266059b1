//! `rekindle app`: each application has a user of its own, its own part of the data, and a folder with its URL.
//!
//! The group's users are the truth about which applications exist, and the admin folder only adds their passwords. A
//! removed application stays as a user who is off. That user keeps a later application away from its data, and keeps a
//! restore from bringing its login back.
//!
//! | file | has |
//! |---|---|
//! | `error.rs` | the refusals |
//! | `usage.rs` | who is logged in with which password, by `ACL LOGINS` |
//! | `decisions.rs` | the steps that read and change the users of all servers |
//! | `running.rs` | the running group as the subcommands use it, and its keys |
//! | `add.rs`, `list.rs`, `rotate.rs`, `remove.rs` | the subcommands |

mod add;
mod decisions;
mod error;
mod list;
mod remove;
mod rotate;
mod running;
mod usage;

use crate::inquiry::{self, PATIENCE};
use crate::wording::say;
use client::tool;
use error::Error;
use running::RunningGroup;
use std::process::ExitCode;
use std::time::Duration;

/// Gives each application of a group its own login and its own data, and rotates its password.
#[derive(clap::Parser, Debug)]
#[command(name = "rekindle app", version)]
#[command(after_help = "\
Example:
  rekindle app add orders              writes shop/orders, with the application's URL
  rekindle app rotate orders           adds a new password, and rewrites that directory
  rekindle app rotate orders --finish  removes the old password, once no client uses it

REKINDLE_GROUP names the admin directory that rekindle init has written.
A command exits with 0 when its job is done, and otherwise with 1. An interrupted one can be repeated.")]
pub struct Options {
    #[command(subcommand)]
    command: Option<Command>,
    /// Print the result as one JSON object.
    #[arg(long, global = true)]
    json: bool,
    /// Give up after this many seconds without progress, or without an answer that is needed. The default is 60.
    #[arg(long, global = true, value_name = "SECONDS", value_parser = inquiry::seconds())]
    timeout: Option<u64>,
}

#[derive(clap::Subcommand, Debug)]
enum Command {
    /// Shows the applications with their data and their connections, and the proxies. This is the default.
    List,
    /// Creates an application's user, and writes its directory. By default it gets a database of its own.
    Add(add::Options),
    /// Adds a new password, and rewrites the application's directory. The old one works until --finish.
    Rotate(rotate::Options),
    /// Ends an application's login, and closes its connections. Its data stays.
    Remove(remove::Options),
}

/// What a subcommand has done or found, for people and for programs.
struct Report {
    text: String,
    json: serde_json::Value,
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    tool::run(args, 1, |options: &Options| {
        let group = &mut RunningGroup::open(options.timeout.map_or(PATIENCE, Duration::from_secs))?;
        let report = match &options.command {
            Some(Command::List) | None => list::run(group)?,
            Some(Command::Add(options)) => add::run(group, options)?,
            Some(Command::Rotate(options)) => rotate::run(group, options)?,
            Some(Command::Remove(options)) => remove::run(group, options)?,
        };

        say(if options.json { report.json.to_string() } else { report.text });
        Ok::<_, Error>(0)
    })
}
