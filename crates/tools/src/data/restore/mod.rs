//! `rekindle restore`: builds a new data directory from a backup, or from an append-only file up to a point in time.
//!
//! The source is only read. The result is a `dump.rdb` without a replication position, so no replica resumes on data that went back in time.
//! It has no record of a commit quorum either. Shared users and options go back in time too, so they are kept only if the operator says so.

mod files;

use super::{ServerOptions, ToolError, file_error, write_whole};
use datafiles::disk::RealDisk;
use datafiles::replay::Base;
use persist::disk::Disk;
use shared::{Kind, Table};
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::process::ExitCode;

/// Builds a data directory from a backup or an append-only file, without changing either.
#[derive(clap::Parser, Debug)]
#[command(name = "rekindle restore", version)]
pub struct Options {
    /// A data directory, an appendonlydir, a manifest, or a single RDB or AOF file.
    source: PathBuf,
    /// Stop at the end of this second: '2026-03-01 12:00:03' in local time, 2026-03-01T12:00:03Z, or Unix seconds.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    to: Option<i64>,
    /// The directory to write dump.rdb into.
    #[arg(long, value_name = "DIR", default_value = "restored")]
    into: PathBuf,
    /// Bring back the users and options that the group shared at that time, with their old passwords.
    #[arg(long)]
    with_shared: bool,
    /// Leave those users and options out: the primary then has those of its own files.
    #[arg(long, conflicts_with = "with_shared")]
    without_shared: bool,
    #[command(flatten)]
    server: ServerOptions,
}

fn parse_time(text: &str) -> Result<i64, jiff::Error> {
    let local = |_| Ok(text.parse::<jiff::civil::DateTime>()?.to_zoned(jiff::tz::TimeZone::system())?.timestamp());
    text.parse().or_else(|_| text.parse::<jiff::Timestamp>().or_else(local).map(jiff::Timestamp::as_second))
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    super::run(args, |options: Options| {
        let path = options.into.join("dump.rdb");
        // A server would load an append-only file there instead of the restored data.
        let taken = [path.clone(), options.into.join("appendonlydir"), options.into.join("appendonly.aof")];
        if let Some(taken) = taken.into_iter().find(|path| path.exists()) {
            return Err(ToolError::Exists(taken));
        }
        let data = files::load(&options)?;
        let mut base = Base::new(data.engine(), true, None);
        base.options.is_aof_base = false;
        if !keeps_shared(data.engine().sharing().table(), &options)? {
            base.options.shared = None;
        }
        RealDisk.create_dir(&options.into).map_err(file_error(&options.into))?;
        super::remove_voter_files(&options.into)?;
        write_whole(&path, |file| base.write(file).map_err(io::Error::other).map_err(file_error(&path)))?;
        println!(
            "Restored {} keys to {}. To serve them: rekindle server --dir {}",
            data.finish().keys,
            path.display(),
            options.into.display()
        );
        println!(
            "
To restore a group of a primary, replicas and sentinels, replacing the data of all its servers:
  1. Stop every sentinel. One that runs promotes a replica, which undoes the restore.
  2. Stop the primary with SHUTDOWN. Leave the replicas running.
  3. In its dir, move dump.rdb and appendonlydir away, and copy {} there.
  4. Start the primary, and wait until each replica reports master_link_status:up (up to 20 seconds).
  5. Start the sentinels.

In a commit quorum those steps let the replicas elect a primary, which undoes the restore. Do this instead:
  1. Stop all servers, and their sentinels.
  2. On each, move dump.rdb, appendonlydir and quorum-*.voter away, and remove quorum-voters, quorum-group and replicaof from the configuration.
  3. Copy the restored file to one server. Start that one as the primary, and the others as its replicas.
  4. Run CONFIG SET quorum-voters 3 (or 5) on the primary, and then CONFIG REWRITE on every server.

In a cluster a running replica undoes the restore too. Follow \"Restore a cluster in place\" in docs/cluster.md.",
            path.display()
        );
        Ok(true)
    })
}

/// Neither answer is a safe default: one revives deleted users and old passwords, and the other may lock the applications out.
fn keeps_shared(table: &Table, options: &Options) -> Result<bool, ToolError> {
    let count = |kind: Kind| table.iter().filter(|entry| entry.key.kind == kind && entry.value.is_some()).count();
    let (users, settings) = (count(Kind::User), count(Kind::Option));
    if users + settings == 0 {
        return Ok(!options.without_shared);
    }
    let plural = |count| if count == 1 { "" } else { "s" };
    let what = format!("{users} shared user{} and {settings} shared option{}", plural(users), plural(settings));
    let answer = if options.with_shared || options.without_shared { Some(options.with_shared) } else { ask(&what) };
    let Some(keeps) = answer else { return Err(ToolError::Undecided(what)) };
    println!("{} {what}", if keeps { "Bringing back" } else { "Leaving out" });
    Ok(keeps)
}

/// The operator's answer, if there is a terminal and its input does not end.
fn ask(what: &str) -> Option<bool> {
    if !io::stdin().is_terminal() {
        return None;
    }
    eprintln!(
        "The data has {what}. With them, users that were deleted since return, and so do old passwords.
Without them, the primary has the users and options of its own files."
    );
    loop {
        eprint!("Bring them back? [y/n]: ");
        match io::stdin().lines().next()?.ok()?.trim().to_lowercase().as_str() {
            "y" | "yes" => return Some(true),
            "n" | "no" => return Some(false),
            _ => {}
        }
    }
}
