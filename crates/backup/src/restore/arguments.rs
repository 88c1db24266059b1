//! The arguments of `rekindle restore`.

use super::databases::Databases;
use super::slots::Slots;
use crate::archive::recover::{Choice, StoreOptions};
use crate::time::Time;
use crate::tool::ServerOptions;
use client::access::{Access, SentinelAccess};

/// Brings back the data of an archive, a backup or an append-only file, into a directory or into running servers.
#[derive(clap::Parser, Clone, Debug)]
#[command(name = "rekindle restore", version)]
pub struct Options {
    /// An archive (a directory or s3://BUCKET/PREFIX), an RDB or AOF file, a data directory, an appendonlydir, a manifest, or the directory of a
    /// cluster's backup. The default is the archive of REKINDLE_GROUP.
    #[arg(id = "source", value_name = "SOURCE", required = !client::has_group())]
    given_source: Option<String>,
    #[arg(skip)]
    pub(super) source: String,
    /// The moment to return to: '2026-03-01 12:00:03' in local time or with ' UTC', 2026-03-01T12:00:03.250Z, '10 minutes ago', or Unix
    /// seconds. An archive stops at exactly that time, and an append-only file at the end of that second. The default is the latest moment.
    #[arg(long, value_name = "TIME", value_parser = Time::parse)]
    pub(super) to: Option<Time>,
    /// Take an archive's latest data although it may be the wrong one: it is empty, or it lacks writes that
    /// --replace deletes.
    #[arg(long, conflicts_with_all = ["to", "before"])]
    pub(super) latest: bool,
    /// Replace the target's data although the source's data is that of an unfinished restore.
    #[arg(long)]
    pub(super) allow_unfinished: bool,
    /// The directory to write dump.rdb into, or the redis:// or rediss:// URI of a server, a sentinel or a node of a cluster.
    #[arg(long, value_name = "DIR|URI", default_value = "restored")]
    pub(super) into: String,
    /// Restore into the running group of REKINDLE_GROUP.
    #[arg(long, conflicts_with = "into")]
    pub(super) into_group: bool,
    /// Delete what the running target has first: all keys and functions, or only the keys of --keys, --db and --slots.
    #[arg(long)]
    pub(super) replace: bool,
    /// Add only the keys that the running target lacks, and no functions. Nothing is deleted or overwritten.
    #[arg(long, conflicts_with_all = ["replace", "with_shared"])]
    pub(super) only_missing: bool,
    /// Bring back only the keys that match this glob-style pattern, and no functions.
    #[arg(long, value_name = "PATTERN")]
    pub(super) keys: Option<String>,
    /// Bring back only the keys of these databases, such as 0 or 0,3, and no functions. A running target needs this if --keys
    /// matches in several databases, where `all` chooses them all.
    #[arg(long, value_name = "NUMBERS", value_parser = Databases::parse)]
    pub(super) db: Option<Databases>,
    /// Bring back only the keys of these hash slots, such as 0-5460,6000. No other slot is touched, and only a shard
    /// without functions gets the source's.
    #[arg(long, value_name = "RANGES", value_parser = Slots::parse)]
    pub(super) slots: Option<Slots>,
    /// Give keys and hash fields the time to live that they had at the restored moment, counted from now.
    #[arg(long)]
    pub(super) resume_ttl: bool,
    /// Print the plan and change nothing.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Bring back the users and options that the group shared at that time, with their old passwords. The users of an
    /// admin directory keep their present ones.
    #[arg(long)]
    pub(super) with_shared: bool,
    /// Leave those users and options out. For a running target this is the default.
    #[arg(long, conflicts_with = "with_shared")]
    pub(super) without_shared: bool,
    /// Restore a source although it lacks some of a cluster's slots. With --replace, the target loses its keys in those slots.
    #[arg(long, conflicts_with = "slots")]
    pub(super) allow_missing_slots: bool,
    #[command(flatten)]
    pub(super) server: ServerOptions,
    #[command(flatten, next_help_heading = "For an archive")]
    pub(super) choice: Choice,
    #[command(flatten)]
    pub(super) store: StoreOptions,
    #[command(flatten, next_help_heading = "For a running target")]
    pub(super) access: Access,
    #[command(flatten)]
    pub(super) sentinels: SentinelAccess,
    /// Let applications use a Rekindle target while all its data is restored. They see the keys arrive one by one.
    #[arg(long)]
    pub(super) no_lock: bool,
    /// Give up when the target takes no writes for this many seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86400))]
    pub(super) timeout: u64,
}

impl Options {
    /// The pattern of the keys that the restore covers within its slots and databases. `None` if it covers all keys and
    /// functions.
    pub(super) fn pattern(&self) -> Option<&str> {
        let is_confined = self.only_missing || self.slots.is_some() || self.some_databases().is_some();
        self.keys.as_deref().or(is_confined.then_some("*"))
    }

    /// The choice of `--db`, unless that is all databases.
    pub(super) fn some_databases(&self) -> Option<&Databases> {
        self.db.as_ref().filter(|chosen| **chosen != Databases::All)
    }

    /// Whether keys are deleted in all slots, on the assumption that the source has them all.
    pub(super) fn replaces_all_slots(&self) -> bool {
        self.replace && self.slots.is_none() && !self.allow_missing_slots
    }

    /// Whether the command line says which moment it wants, and does not just leave that to the default.
    pub(super) fn names_moment(&self) -> bool {
        self.to.is_some() || self.choice.names_write() || self.latest
    }
}

pub fn complete(options: &mut Options) -> Result<(), String> {
    if options.into_group && !client::has_group() {
        return Err(
            "--into-group needs REKINDLE_GROUP: set it to the directory NAME/admin that rekindle init has written"
                .into(),
        );
    }
    if let Some(Databases::Only(numbers)) = &options.db
        && let Some(last) = numbers.last().filter(|last| **last >= options.server.databases as usize)
    {
        return Err(format!("--db names the database {last}. If the source has so many, say that with --databases"));
    }
    options.source = client::KnownGroup::archive_or(options.given_source.as_deref())?;
    Ok(())
}

pub fn warn_of_no_keys(options: &Options) {
    eprintln!("Warning: the source has no keys{}", if options.pattern().is_some() { " that match" } else { "" });
}
