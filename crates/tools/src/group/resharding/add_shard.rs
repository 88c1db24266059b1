//! `rekindle group add-shard`: founds a further shard, and moves an equal share of the slots to it.
//!
//! `addition_steps.rs` has the steps.

use super::addition_steps::{self, Addition};
use super::driver::{self, Reached, Resharding};
use super::{removal_steps, remove_shard};
use crate::group::cluster::{bus, unshardable};
use crate::group::convert;
use crate::group::decisions::decision::{self, Decision, wait};
use crate::group::decisions::error::Error;
use crate::group::founding::found;
use crate::group::machines::add;
use crate::group::primary::spread;
use crate::group::servers::newcomers::{Newcomers, needs_files};
use crate::group::servers::parts::{self, Deployment};
use crate::group::servers::remote::{self, Remote, Timeout};
use crate::init::kit::Place;
use crate::init::shards::memory_note;
use crate::init::zones::Zones;
use crate::init::{machines, updates};
use crate::set_up;
use crate::wording::{confirm, count, list, progress, say, warn};
use base::rights::Role;
use base::shard::ShardNumber;
use client::admin_folder::GroupFile;
use client::group::Picture;
use client::listed_quorum::ListedQuorum;
use std::io::{self, IsTerminal};

const UNCHANGED: &str = "Nothing was changed.";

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
    let admin = &shards.admin;

    let mut hosts = Vec::new();
    for host in &options.hosts {
        hosts.push(parts::find(&shards.file, host)?.0.to_string());
    }
    let machines = machines::parse(&hosts)?;
    if options.undo {
        let line = removal_steps::unfinished_on(admin.file(), &topology, &machines)?;
        return remove_shard::remove(&shards, line, true, &options.timeout);
    }

    let zones = Zones::of(&machines, &options.zones)?;
    let line = addition_steps::choose(&shards.file, &topology, machines)?;
    let mut file = shards.file.clone();
    file.set_shard(line.clone());

    let hash = set_up::hash(&admin.login(Role::Server)?.password);
    let mut first = shards.shard(&file.shards[0]);
    first.expect(UNCHANGED, |group, replies| {
        add::accepts_server_password(group, replies, &hash)?;
        check_conversion(group)
    })?;

    if let Some(warning) = unshardable::warning(&topology) {
        warn(warning);
        if !options.yes && io::stdin().is_terminal() && !confirm(format_args!("add shard {}", line.number())) {
            return Err(Error::NotConfirmed);
        }
    } else if file.shards.len() == 2 {
        warn(unshardable::FIRST_SPLIT);
    }

    let mut addition = Addition::new(&file, line.clone());
    addition.expired = found::expired(admin, &ListedQuorum::of_shard(&file.name, &line));

    let mut is_new = false;
    let attend = |reached: &Reached, remote: &mut Remote, task: &dyn Resharding| {
        match reached {
            Reached::NeedsServers => {
                if file.shards.len() == 2 {
                    first.expect(UNCHANGED, |group, _| check_way_back(group))?;
                }
                is_new = true;
                prepare(&shards, &remote.look()?, &file, &zones)?;
            }
            Reached::ServersRun => {
                updates::record_shards(admin, |file| task.record(file))?.into_iter().for_each(say);
                found::warn_of_closed_ports(&line.servers(), &shards.file);
            }
            Reached::Founded => progress(format_args!("The voters of {} are ready.", remote.title())),
            Reached::Met if is_new => spread::return_role(remote)?,
            Reached::Met | Reached::Next | Reached::Cleared | Reached::Emptied | Reached::End => {}
            Reached::Planned(_) | Reached::Moved(_) => {}
        }
        Ok(())
    };
    let (file, notes) = driver::run(&mut addition, &shards, &options.timeout, attend)?;

    notes.into_iter().for_each(say);
    say(format_args!(
        "Added shard {} on {}. {} has {}.",
        line.number(),
        list(line.machines()),
        file.name,
        count(file.shards.len(), "shard")
    ));
    if let Some(note) = memory_note(&file) {
        say(note);
    }
    Ok(())
}

/// Checks by a look at the first shard that the group runs as a cluster.
fn check_conversion(first: &Picture) -> Decision<()> {
    bus::check_converted(first, &first.machines())?;
    if bus::own_line(decision::primary(first)?.node)?.slots.is_empty() {
        return wait("shard 1 has no slots. Finish the conversion: rekindle group convert");
    }
    Ok(())
}

/// The second shard ends the way back. A machine that is down may have missed the conversion, or have its old file again.
fn check_way_back(first: &Picture) -> Decision<()> {
    decision::caught_up(first, &first.machines())?;
    convert::have_files(first, Some(ShardNumber::FIRST))
}

/// Writes the files of the servers that lack them. The shard prefers the machine with the fewest primaries.
fn prepare(shards: &Deployment, shard: &Picture, file: &GroupFile, zones: &Zones) -> Result<(), Error> {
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
