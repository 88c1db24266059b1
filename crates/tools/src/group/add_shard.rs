//! `rekindle group add-shard`: founds a further shard, and moves an equal share of the slots to it.
//!
//! The admin folder gets the shard's line once its servers run, and its ID after the last move. So a line without an ID
//! tells a repeated command to continue with that shard, and not to add another.

use super::balance::Goal;
use super::decision::{self, Decision, Replies, wait};
use super::error::Error;
use super::moving::Move;
use super::newcomers::{Newcomers, needs_files};
use super::parts::{self, Deployment};
use super::primaries::Primaries;
use super::remote::{self, Remote, Timeout};
use super::shard_error::ShardError;
use super::{add, bus, convert, found, spread};
use crate::init::kit::Place;
use crate::init::shards::{SET, memory_note};
use crate::init::zones::Zones;
use crate::init::{self, folders, machines, updates};
use crate::set_up;
use crate::wording::{count, list, say, warn};
use base::machine::Machine;
use base::rights::Role;
use base::shard::ShardNumber;
use client::access::Access;
use client::admin_folder::GroupFile;
use client::group::Picture;
use client::listed_quorum::ListedQuorum;
use client::shard_line::ShardLine;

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
    #[command(flatten)]
    timeout: Timeout,
}

pub fn run(options: &Options) -> Result<(), Error> {
    let shards =
        Deployment::with_shards(remote::admin_folder(false)?, &Access::default(), options.timeout.for_servers())?;
    let admin = &shards.admin;
    folders::check_writable(admin)?;

    let mut hosts = Vec::new();
    for host in &options.hosts {
        hosts.push(parts::find(&shards.file, host)?.0.to_string());
    }
    let machines = machines::parse(&hosts)?;
    let zones = Zones::of(&machines, &options.zones)?;
    let mut line = choose(&shards.file, machines)?;
    let number = line.number();
    let way_out = format!("Fix that and repeat it, or give the shard up: rekindle group remove-shard {number}");

    let mut file = shards.file.clone();
    file.set_shard(line.clone());
    let all = parts::numbers(&file);

    let hash = set_up::hash(&admin.login(Role::Server)?.password);
    let mut whole = shards.shard(&file.shards[0]);
    let has_slots = whole.expect("Nothing was changed.", |group, replies| {
        add::accepts_server_password(group, replies, &hash)?;
        check_others(group, replies, &all, number)
    })?;

    let mut remote = shards.shard(&line);
    if !has_slots {
        prepare(&shards, &remote.look()?, &file, &zones)?;
        remote.within(|remote| found(remote, &shards, &line, &options.timeout))?;
    }

    remote.wait(&way_out, |group, replies| Primaries::of(group.topology(), &all)?.introduce(replies, number))?;
    if !has_slots {
        spread::return_role(&mut remote)?;
    }
    Move { shards: all, goal: Goal::Fill(number), has_archive: file.archive.is_some() }.run(&mut remote, &way_out)?;

    line.id = remote.look()?.id().map(String::from);
    updates::record_shards(admin, |file| file.set_shard(line.clone()))?;
    say(format_args!(
        "Added shard {number} on {}. {} has {}.",
        list(line.machines()),
        file.name,
        count(file.shards.len(), "shard")
    ));
    if let Some(note) = memory_note(&file) {
        say(note);
    }
    Ok(())
}

/// The shard that an interrupted command has begun, or else a new one with the lowest free number.
pub(super) fn choose(file: &GroupFile, machines: Vec<Machine>) -> Result<ShardLine, Error> {
    if file.founded.is_none() {
        return Err(Error::NotFounded(file.name.clone()));
    }
    if let Some(begun) = file.shards.iter().skip(1).find(|line| line.id.is_none()) {
        if !machines.iter().all(|machine| begun.machines().contains(machine)) {
            return Err(ShardError::Unfinished(begun.clone()).into());
        }
        return Ok(begun.clone());
    }

    if machines.len() != SET {
        return Err(ShardError::NotThree(machines.len()).into());
    }
    let number = ShardNumber::all().find(|number| file.shard(*number).is_none()).ok_or(ShardError::TooMany)?;
    Ok(ShardLine::new(number, machines).map_err(init::Error::from)?)
}

/// Checks the shards other than the `new` one, by a look at the first. Returns whether slots have begun to move. The
/// new shard is then never founded again, since it would begin empty.
pub(super) fn check_others(
    first: &Picture,
    replies: &Replies,
    all: &[ShardNumber],
    new: ShardNumber,
) -> Decision<bool> {
    bus::check_converted(first, &first.machines())?;

    let others: Vec<ShardNumber> = all.iter().copied().filter(|number| *number != new).collect();
    let primaries = Primaries::of(first.topology(), &others)?;
    if primaries.all()[0].line.slots.is_empty() {
        return wait("shard 1 has no slots. Finish the conversion: rekindle group convert");
    }

    let mut is_moving = false;
    for primary in primaries.all() {
        is_moving |= primary.jobs(replies)?.iter().any(|job| job.is_running());
    }
    if is_moving || !primaries.unowned().is_empty() {
        Primaries::of(first.topology(), all)?;
        return Ok(true);
    }

    // The way back ends here. A machine that is down may have missed the conversion, or have its old file again.
    if others.len() == 1 {
        decision::caught_up(first, &first.machines())?;
        convert::have_files(first, Some(ShardNumber::FIRST))?;
    }
    Ok(false)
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

/// Waits until the operator has started the servers, and founds their commit quorum.
fn found(remote: &mut Remote, shards: &Deployment, line: &ShardLine, timeout: &Timeout) -> Result<(), Error> {
    let advice = format!(
        "Repeat the command when the servers run. If a host was mistyped, delete the files {} that were written.",
        line.number().file()
    );
    remote.set_patience(timeout.for_operator());
    let quorum = ListedQuorum::of_shard(&shards.file.name, line);
    let first =
        remote.wait(&advice, |group, _| found::check(group, &quorum, &found::expired(&shards.admin, &quorum)))?;
    remote.set_patience(timeout.for_servers());

    for note in updates::record_shards(&shards.admin, |file| file.set_shard(line.clone()))? {
        say(note);
    }
    found::warn_of_closed_ports(&line.servers(), &shards.file);
    found::found_quorum(remote, &first, "When that is fixed, repeat the command.")?;
    Ok(())
}
