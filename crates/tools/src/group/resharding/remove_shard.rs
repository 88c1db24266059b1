//! `rekindle group remove-shard`: moves a shard's slots to the others, and takes its servers out of the cluster.

use super::api::Task;
use super::driver::{self, Choices};
use crate::group::decisions::error::Error;
use crate::group::servers::parts::Deployment;
use crate::group::servers::remote::{self, Timeout};
use base::shard::ShardNumber;

/// The options of `rekindle group remove-shard`.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub struct Options {
    /// The shard's number, as rekindle group shows it.
    shard: ShardNumber,
    /// Call an unfinished removal off, and give the shard an equal share of the keys again.
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    timeout: Timeout,
}

pub fn run(options: &Options) -> Result<(), Error> {
    let (shards, topology) = Deployment::for_resharding(remote::admin_folder(false)?, &options.timeout)?;

    let task = if options.undo { Task::UndoRemove(options.shard) } else { Task::Remove(options.shard) };
    driver::run(&task, &Choices::default(), &shards, &topology, &options.timeout)
}
