//! `rekindle group remove-shard`: moves a shard's slots to the others, and takes its servers out of the cluster.
//!
//! `removal_steps.rs` has the steps.

use super::addition_steps::Addition;
use super::driver::{self, Reached};
use super::removal_steps::{Meant, Removal};
use crate::group::cluster::primaries::Primaries;
use crate::group::decisions::error::Error;
use crate::group::decisions::shard_error::ShardError;
use crate::group::machines::remove;
use crate::group::servers::parts::{self, Deployment};
use crate::group::servers::remote::{self, Timeout};
use crate::init::updates;
use crate::wording::{count, list, progress, say};
use base::shard::ShardNumber;
use client::shard_line::ShardLine;
use client::topology::Topology;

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
    let Options { shard: number, undo, timeout } = options;
    let (shards, topology) = Deployment::for_resharding(remote::admin_folder(false)?, timeout)?;

    let line = match Meant::by(shards.admin.file(), &shards.file, &topology, *number)? {
        Meant::Shard(line) => line,
        Meant::Nothing if *undo => return Err(ShardError::NoSuchShard(*number, parts::numbers(&shards.file)).into()),
        Meant::Nothing => return confirm_absence(&shards, *number),
        Meant::Outdated(line, refusal) => {
            let update = |file: &mut _| parts::replace_line(file, *number, line);
            updates::record_shards(&shards.admin, update)?.into_iter().for_each(say);
            return Err(refusal.into());
        }
    };

    if *undo { keep(&shards, &topology, line, timeout) } else { remove(&shards, line, false, timeout) }
}

/// An old copy of the folder may lack a shard that is down.
fn confirm_absence(shards: &Deployment, number: ShardNumber) -> Result<(), Error> {
    let others = parts::numbers(&shards.file);
    let mut whole = shards.shard(&shards.file.shards[0]);
    whole.expect("", |group, _| Primaries::of(group.topology(), &others)?.serve_all_slots())?;

    say(format_args!("{} has no shard {number}, only {}.", shards.file.name, list(others)));
    Ok(())
}

/// With `is_undo`, the shard may be joining.
pub fn remove(shards: &Deployment, line: ShardLine, is_undo: bool, timeout: &Timeout) -> Result<(), Error> {
    let number = line.number();
    let mut removal = Removal::new(&shards.file, line.clone(), is_undo);
    let (rest, notes) = driver::run(&mut removal, shards, timeout, |reached, _, _| {
        if matches!(reached, Reached::Emptied) {
            progress(format_args!("Taking the servers of shard {number} out of the cluster."));
        }
        Ok(())
    })?;

    say(format_args!("Removed shard {number}. {} has {}.", rest.name, count(rest.shards.len(), "shard")));
    // A command that has stalled must not advise stopping the servers of a later shard.
    let mut idle = line.machines().to_vec();
    idle.retain(|machine| !rest.shards_on(machine).contains(&number));
    if !idle.is_empty() {
        say(format_args!(
            "On {}, stop and disable the unit {}, and delete {} and the data directory shard-{number}.",
            list(&idle),
            number.unit(),
            number.file()
        ));
    }

    notes.into_iter().for_each(say);
    if shards.file.machines.iter().any(|machine| !rest.machines.contains(machine)) {
        say(remove::PASSWORD_NOTE);
    }
    Ok(())
}

fn keep(shards: &Deployment, topology: &Topology, line: ShardLine, timeout: &Timeout) -> Result<(), Error> {
    let number = line.number();
    let mut addition = Addition::of_leaving_shard(shards.admin.file(), &shards.file, topology, line)?;
    let (file, notes) = driver::run(&mut addition, shards, timeout, |_, _, _| Ok(()))?;
    say(format_args!("Shard {number} stays. {} has {}.", file.name, count(file.shards.len(), "shard")));
    notes.into_iter().for_each(say);
    Ok(())
}
