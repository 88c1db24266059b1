//! How an admin folder follows the conversion of its group to shards.

use super::{Error, folders, updates};
use crate::wording::say;
use base::machine::Machine;
use base::shard::ShardNumber;
use base::slots::SLOTS;
use client::AdminFolder;
use client::admin_folder::GroupFile;
use client::group::{Picture, with_running_shards};
use client::listing::Address;
use client::server::Server;
use client::shard_line::ShardLine;
use client::topology::Member;

/// The option that makes a server part of a shard.
pub const OPTION: &str = "group-shard";

/// Whether the group runs as shard 1, and is neither on its way there nor on its way back.
pub fn is_converted(group: &Picture) -> bool {
    let stays_in_shard = |member: Member| member.server.shard.is_some() && next_shard(member.server).is_some();
    group.id().is_some()
        && !group.topology().shards.is_empty()
        && (has_other_shards(group) || group.members().all(stays_in_shard))
}

/// Whether anything shows that the slots are split.
pub fn has_other_shards(group: &Picture) -> bool {
    let topology = group.topology();
    topology.shards.iter().any(|shard| shard.slots.len() < SLOTS)
        || topology.servers().any(|seen| seen.server.shard > Some(ShardNumber::FIRST))
}

/// The value that a server's next start gives an option, if that is another than the present one.
pub fn next_value<'a>(server: &'a Server, option: &str) -> Option<&'a str> {
    server.settings.as_ref()?.listed.get(option)?.next.as_deref()
}

/// The option `group-shard` of a server's next start.
pub fn next_shard(server: &Server) -> Option<ShardNumber> {
    match next_value(server, OPTION) {
        Some(next) => next.parse().ok(),
        None => server.shard,
    }
}

/// The machine on which a server runs. Without shards, the two have one name.
pub fn machine_of(group: &Picture, server: &Address) -> Option<Machine> {
    let server = Machine::new(&server.host, server.port).ok()?;
    match group.shard() {
        Some(shard) => shard.machine_of(&server),
        None => Some(server),
    }
}

/// The line of shard 1, which a group without shards gets from its machines.
pub fn first_shard(file: &GroupFile) -> Result<ShardLine, Error> {
    if let Some(line) = file.shards.first() {
        return Ok(line.clone());
    }

    let mut line = ShardLine::new(ShardNumber::FIRST, file.machines.clone())?;
    line.id.clone_from(&file.founded);
    Ok(line)
}

/// The folder's file with this group as shard 1, and with the shards that run beside it.
pub fn with_first_shard(listed: &GroupFile, group: &Picture) -> Result<GroupFile, Error> {
    // A removed machine may have come back while an interrupted `--undo` did not keep it out.
    let mut machines: Vec<Machine> = group.machines().iter().filter_map(|server| machine_of(group, server)).collect();
    machines.retain(|machine| !listed.removed.contains(machine));

    let mut line = first_shard(listed)?.with_machines(machines)?;
    line.id = group.id().map(String::from);

    let mut file = listed.clone();
    file.set_shard(line);
    Ok(with_running_shards(&file, group.topology()))
}

/// Gives the admin folder the shards of `file`.
pub fn record_conversion(admin: &AdminFolder, file: &GroupFile, group: &Picture) -> Result<(), Error> {
    let notes = updates::record_shards(admin, |own| {
        if !own.has_shards() {
            own.removed = group.removed().iter().filter_map(|server| machine_of(group, server)).collect();
        }
        for line in &file.shards {
            own.set_shard(line.clone());
        }
    })?;

    for note in notes {
        say(note);
    }
    Ok(())
}

/// Brings a copy of the admin folder up to date, whose `group` [has been converted](is_converted) since.
pub fn catch_up(admin: &AdminFolder, group: &Picture) -> Result<AdminFolder, Error> {
    folders::check_writable(admin)?;
    let file = with_first_shard(admin.file(), group)?;

    say("This admin directory is from before the conversion to shards, and is brought up to date.");
    updates::record_mode(admin, file.shards[0].machines(), Some(ShardNumber::FIRST), None)?;
    record_conversion(admin, &file, group)?;
    Ok(AdminFolder::open(admin.path())?)
}
