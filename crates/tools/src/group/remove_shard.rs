//! `rekindle group remove-shard`: moves a shard's slots to the others, and takes its servers out of the cluster.

use super::balance::Goal;
use super::decision::{Decision, Replies, wait};
use super::error::Error;
use super::moving::Move;
use super::parts::{self, Deployment};
use super::primaries::Primaries;
use super::remote::{self, Timeout};
use super::shard_error::ShardError;
use super::{bus, remove};
use crate::init::{folders, updates};
use crate::wording::{count, list, progress, say};
use base::shard::ShardNumber;
use client::access::Access;
use client::group::Picture;
use client::listing::Address;
use client::shard_line::ShardLine;

const REPEAT: &str = "When that is fixed, repeat the command.";

pub fn run(number: ShardNumber, timeout: &Timeout) -> Result<(), Error> {
    let shards = Deployment::with_shards(remote::admin_folder(false)?, &Access::default(), timeout.for_servers())?;
    if number == ShardNumber::FIRST {
        return Err(ShardError::FirstStays.into());
    }
    if shards.file.founded.is_none() {
        return Err(Error::NotFounded(shards.file.name));
    }
    folders::check_writable(&shards.admin)?;

    let mut rest = shards.file.clone();
    rest.remove_shard(number);
    let others = parts::numbers(&rest);
    let Some(line) = shards.file.shard(number).or(shards.admin.file().shard(number)) else {
        // An old copy of the folder may lack a shard that is down.
        let mut whole = shards.shard(&rest.shards[0]);
        whole.expect("", |group, _| Primaries::of(group.topology(), &others)?.serve_all_slots())?;
        say(format_args!("{} has no shard {number}, only {}.", rest.name, list(others)));
        return Ok(());
    };

    let mut remote = shards.shard(line);
    if let Some(id) = successor_id(&remote.look()?, line) {
        return Err(record_successor(&shards, number, id)?.into());
    }

    // A shard without slots can be removed while it is down.
    let must_move = remote.wait(REPEAT, |group, replies| {
        check_id(group, line)?;
        has_slots(group, replies, &others)
    })?;
    if must_move {
        let all = parts::numbers(&shards.file);
        Move { shards: all, goal: Goal::Empty(number), has_archive: rest.archive.is_some() }
            .run(&mut remote, REPEAT)?;
    }

    progress(format_args!("Taking the servers of shard {number} out of the cluster."));
    remote.wait(REPEAT, |group, replies| {
        check_id(group, line)?;
        leave(group, replies, &others, &line.addresses())
    })?;
    let notes = updates::record_shards(&shards.admin, |file| file.remove_shard(number))?;

    say(format_args!("Removed shard {number}. {} has {}.", rest.name, count(others.len(), "shard")));
    say(format_args!(
        "On {}, stop and disable the unit {}, and delete {} and the data directory shard-{number}.",
        list(line.machines()),
        number.unit(),
        number.file()
    ));
    for note in notes {
        say(note);
    }
    if rest.machines != shards.file.machines {
        say(remove::PASSWORD_NOTE);
    }
    Ok(())
}

/// The ID of the shard that runs under the line's number, if that is another shard than the line's.
pub(super) fn successor_id(running: &Picture, line: &ShardLine) -> Option<String> {
    let listed_id = line.id.as_deref()?;

    // A server of the listed shard may still run, so the shard that has slots counts first.
    let topology = running.topology();
    let has_slots = |shard: &&Picture| {
        shard.shard() == Some(line.number()) && shard.members().any(|member| topology.owns_slots(member.at))
    };
    let all = Picture::all_in(topology);
    let id = all.iter().find(has_slots).unwrap_or(running).id()?;
    if id == listed_id { None } else { Some(id.to_owned()) }
}

/// Refuses to go further once another shard answers under the line's number.
fn check_id(running: &Picture, line: &ShardLine) -> Result<(), ShardError> {
    if successor_id(running, line).is_some() { Err(ShardError::OtherShardAnswers(line.number())) } else { Ok(()) }
}

/// Updates an old copy of the admin folder, and returns the refusal to remove a shard that the copy did not know.
fn record_successor(shards: &Deployment, number: ShardNumber, id: String) -> Result<ShardError, Error> {
    let notes = updates::record_shards(&shards.admin, |file| match shards.file.shard(number).cloned() {
        Some(mut line) => {
            line.id = Some(id);
            file.set_shard(line);
        }
        // The other shard has not joined the cluster yet.
        None => file.remove_shard(number),
    })?;

    for note in notes {
        say(note);
    }
    Ok(ShardError::NumberReused(number))
}

fn has_slots(shard: &Picture, replies: &Replies, others: &[ShardNumber]) -> Decision<bool> {
    let primaries = Primaries::of(shard.topology(), others)?;
    primaries.are_still(replies)?;
    Ok(!primaries.unowned().is_empty())
}

/// Takes the next step towards a cluster that does not know these servers, once the `others` have all slots.
pub(super) fn leave(shard: &Picture, replies: &Replies, others: &[ShardNumber], servers: &[Address]) -> Decision<()> {
    let primaries = Primaries::of(shard.topology(), others)?;
    primaries.are_still(replies)?;
    primaries.serve_all_slots()?;

    if let Some(primary) = shard.primary() {
        if primary.server.keys > 0 {
            return wait("the shard is deleting the keys that have moved. If that lasts, run rekindle group");
        }
        if primary.server.has_archiver && primary.server.archive.is_some_and(|lag| lag.bytes > Some(0)) {
            return wait("the archiver is storing the shard's last writes. If that lasts, read its log");
        }
    }

    bus::forget(shard, replies, primaries.all()[0].node, |line| {
        line.slots.is_empty() && (bus::is_at(shard, line, servers) || bus::is_displaced(shard, line))
    })?;
    bus::reset(shard, servers)
}
