//! What `add-shard` and `remove-shard` say to the operator, and the folders that they write for new servers.

use super::api::Task;
use crate::group::cluster::unshardable;
use crate::group::decisions::error::Error;
use crate::group::machines::remove;
use crate::group::moves::balance::Transfer;
use crate::group::moves::moving::NextJob;
use crate::group::primary::spread;
use crate::group::servers::newcomers::{Newcomers, needs_files};
use crate::group::servers::parts::{self, Deployment};
use crate::init::kit::Place;
use crate::init::shards::memory_note;
use crate::init::zones::Zones;
use crate::wording::{confirm, count, list, progress, say, warn};
use base::shard::ShardNumber;
use client::admin_folder::GroupFile;
use client::group::Picture;
use client::shard_line::ShardLine;
use client::tool::progress_bar;
use client::topology::Topology;
use indicatif::ProgressBar;
use std::io::{self, IsTerminal};

/// The progress of the jobs. The bar appears with the first job.
#[derive(Default)]
pub struct JobBar(Option<ProgressBar>);

impl JobBar {
    /// Shows the job, and returns the bar.
    pub fn show(&mut self, NextJob { job, slots_left }: &NextJob) -> &ProgressBar {
        let bar = self.0.get_or_insert_with(|| progress_bar("{msg} {wide_bar} {pos} of {len} slots, {eta} left", 0));
        bar.set_length(bar.position() + slots_left);
        bar.set_message(format!("From shard {} to shard {}", job.from, job.to));
        bar
    }

    pub fn report_move(&self, job: &Transfer) {
        let bar = self.0.as_ref().expect("a job is planned before it moves");
        bar.inc(job.slots.len() as u64);

        if bar.is_hidden() {
            let all = bar.length().unwrap_or(0);
            progress(format_args!(
                "Moved {} of {all} slots, the last from shard {} to shard {}.",
                bar.position(),
                job.from,
                job.to
            ));
        }
    }

    pub fn hide(&self) {
        if let Some(bar) = &self.0 {
            bar.finish_and_clear();
        }
    }
}

/// Warns of what the new shard of `file` breaks. Asks the operator only if the servers have counted such requests.
pub fn confirm_addition(
    topology: &Topology,
    file: &GroupFile,
    number: ShardNumber,
    is_confirmed: bool,
) -> Result<(), Error> {
    if let Some(warning) = unshardable::warning(topology) {
        warn(warning);
        if !is_confirmed && io::stdin().is_terminal() && !confirm(format_args!("add shard {number}")) {
            return Err(Error::NotConfirmed);
        }
    } else if file.shards.len() == 2 {
        warn(unshardable::FIRST_SPLIT);
    }
    Ok(())
}

/// Writes the files of the servers that lack them. The shard prefers the machine with the fewest primaries.
pub fn prepare(shards: &Deployment, shard: &Picture, file: &GroupFile, zones: &Zones) -> Result<(), Error> {
    let line = shard.shard().and_then(|number| file.shard(number)).expect("the file has the new shard");
    let mut newcomers = Newcomers::default();
    for (machine, server) in line.machines().iter().zip(line.addresses()) {
        if needs_files(shard, &server) {
            newcomers.add(machine, Place { zone: zones.get(machine).map(String::from), ..Place::default() }, shard);
        }
    }

    let preferred = line.machines().iter().min_by_key(|machine| spread::primaries_on(shard, machine));
    newcomers.prefer_one_of(preferred.cloned().as_slice(), line.number());
    if let Some(warning) = zones.warning() {
        warn(warning);
    }

    if file.shards.len() == 2 {
        warn("once the new servers run, slots move. Each application must use a cluster client by then");
    }
    newcomers.prepare(&shards.admin, file, shard)
}

/// Says that the servers need this lower `maxmemory`, and whether they have it now.
pub fn report_limit(percent: u64, is_set: bool) {
    if is_set {
        say(format_args!("All servers now have maxmemory {percent}%, since more of them share a machine."));
    } else {
        warn(format_args!(
            "a machine's memory is overbooked, and one shard has too much data for maxmemory {percent}%. Delete keys, or add memory"
        ));
    }
}

/// Reports a task that is done. `before` and `after` have the running shards, and `notes` are from the admin folder.
pub fn report_end(task: &Task, line: &ShardLine, before: &GroupFile, after: &GroupFile, notes: Vec<String>) {
    let number = line.number();
    let size = format!("{} has {}", after.name, count(after.shards.len(), "shard"));

    match task {
        Task::Add(_) => {
            notes.into_iter().for_each(say);
            say(format_args!("Added shard {number} on {}. {size}.", list(line.machines())));
            if let Some(note) = memory_note(after) {
                say(note);
            }
        }
        Task::UndoRemove(_) => {
            say(format_args!("Shard {number} stays. {size}."));
            notes.into_iter().for_each(say);
        }
        Task::Remove(_) | Task::UndoAdd(_) => {
            say(format_args!("Removed shard {number}. {size}."));
            advise_stopping(line, after);
            notes.into_iter().for_each(say);
            if before.machines.iter().any(|machine| !after.machines.contains(machine)) {
                say(remove::PASSWORD_NOTE);
            }
        }
    }
}

fn advise_stopping(removed: &ShardLine, rest: &GroupFile) {
    let number = removed.number();

    // A command that has stalled must not advise stopping the servers of a later shard.
    let mut idle = removed.machines().to_vec();
    idle.retain(|machine| !rest.shards_on(machine).contains(&number));
    if !idle.is_empty() {
        say(format_args!(
            "On {}, stop and disable the unit {}, and delete {} and the data directory shard-{number}.",
            list(&idle),
            number.unit(),
            number.file()
        ));
    }
}

pub fn report_absence(file: &GroupFile, number: ShardNumber) {
    say(format_args!("{} has no shard {number}, only {}.", file.name, list(parts::numbers(file))));
}
