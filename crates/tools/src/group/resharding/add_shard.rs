//! `rekindle group add-shard`: founds a further shard, and moves an equal share of the slots to it.

use super::api::Task;
use super::driver::{self, Choices};
use crate::group::decisions::error::Error;
use crate::group::servers::parts::{self, Deployment};
use crate::group::servers::remote::{self, Timeout};
use crate::init::machines;
use crate::init::zones::Zones;

/// The options of `rekindle group add-shard`.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub struct Options {
    /// The shard's three machines. New ones add memory, and present ones only use another core.
    #[arg(value_name = "HOST", required = true)]
    hosts: Vec<String>,
    /// The zone of each host, in the same order.
    #[arg(long, value_name = "ZONE,…", value_delimiter = ',')]
    zones: Vec<String>,
    /// Call an unfinished addition on these machines off: move its keys back, and take its servers out.
    #[arg(long, conflicts_with = "zones")]
    undo: bool,
    /// Do not ask, even if the servers have counted scripts that a further shard would break.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    timeout: Timeout,
}

pub fn run(options: &Options) -> Result<(), Error> {
    let (shards, topology) = Deployment::for_resharding(remote::admin_folder(false)?, &options.timeout)?;

    let mut hosts = Vec::new();
    for host in &options.hosts {
        hosts.push(parts::find(&shards.file, host)?.0.to_string());
    }
    let machines = machines::parse(&hosts)?;

    let choices = Choices { zones: Zones::of(&machines, &options.zones)?, is_confirmed: options.yes };
    let task = if options.undo { Task::UndoAdd(machines) } else { Task::Add(machines) };
    driver::run(&task, &choices, &shards, &topology, &options.timeout)
}
