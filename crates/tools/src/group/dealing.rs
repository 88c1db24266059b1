//! `rekindle group found` with shards: founds each shard as a group, joins them, deals the slots, and creates the users.
//!
//! The users come last, so a group without them has had no application's write. Once they exist, a shard without data is
//! a lost one, even to an admin folder from before the founding.

use super::decision::{Decision, Replies};
use super::error::Error;
use super::newcomers::have_files;
use super::parts::{self, Shards};
use super::pending::Pending;
use super::primaries::{self, Primaries};
use super::shard_error::ShardError;
use super::words::{cause, machine_of, name};
use super::{bus, found, interrupted, spread};
use crate::init::folders::{self, APP_URL};
use crate::init::updates;
use crate::wording::{count, list, progress, say};
use base::shard::ShardNumber;
use base::slots::SlotSet;
use client::AdminFolder;
use client::access::Access;
use client::admin_folder::GroupFile;
use client::group::Picture;
use client::listing::Address;
use client::shard_line::ShardLine;
use std::time::Duration;

const REPEAT: &str = "When that is fixed, repeat the command.";
const UNCHANGED: &str = "Nothing was changed. When that is fixed, repeat the command.";

/// `lost` are the shards that the operator allows to begin empty again.
pub fn run(admin: AdminFolder, patience: Duration, lost: &[ShardNumber]) -> Result<(), Error> {
    let users = found::hashes(&admin)?;
    folders::check_writable(&admin)?;
    let shards = Shards::open(admin, &Access::default(), patience)?;
    let file = &shards.file;
    let all = parts::numbers(file);

    let mut whole = shards.remote(&file.shards[0]);
    let empty = whole.require(UNCHANGED, |group, replies| choose_empty(group, replies, file, lost))?;
    let mut checked = Vec::new();
    for number in &empty {
        let mut remote = shards.remote(parts::line_of(file, *number)?);
        let first = remote.within(|remote| remote.require(UNCHANGED, |group, _| check(group, &shards.admin)))?;
        checked.push((remote, first));
    }

    // A server that has only now answered may show that the group has been in use.
    if whole.require(UNCHANGED, |group, replies| choose_empty(group, replies, file, lost))? != empty {
        return Err(Error::ChangedMeanwhile);
    }

    found::warn_of_closed_ports(&file.servers(), file);
    for (remote, first) in &mut checked {
        remote.within(|remote| found::found_quorum(remote, first, REPEAT))?;
        progress(format_args!("The voters of {} are ready.", remote.title()));
    }
    whole.wait(REPEAT, |group, replies| deal_slots(group, replies, &all, &empty))?;
    for (remote, _) in &mut checked {
        remote.within(spread::return_role)?;
    }

    // The shards that have kept their data also keep the users, and the operator may have deleted some.
    if file.founded.is_none() || empty == all {
        whole.wait(REPEAT, |group, replies| found::create_users(group, replies, &users))?;
        if file.archive.is_some() {
            whole.wait(REPEAT, found::expect_archive)?;
        }
    }

    let founded = whole.wait(REPEAT, |group, replies| outcome(group, replies, file, lost))?;
    record(&shards, founded)
}

/// The shards with their IDs, and the slots of those that were lost.
struct Founded {
    lines: Vec<ShardLine>,
    emptied: SlotSet,
}

fn record(shards: &Shards, Founded { lines, emptied }: Founded) -> Result<(), Error> {
    if !emptied.is_empty() {
        say(format_args!(
            "The lost slots are served again, without their keys. To see the moment that brings those back:\n  \
             rekindle restore --slots {} --into-group --replace --dry-run",
            emptied.to_argument()
        ));
    }

    let first_id = lines[0].id.clone().expect("a shard with a primary has an ID");
    updates::record_shards(&shards.admin, |file| {
        for line in lines {
            file.set_shard(line);
        }
    })?;
    updates::record_founding(&shards.admin, &first_id)?;

    say(format_args!(
        "Founded {} with {} on {}. The application's URL is in {}.",
        shards.file.name,
        count(shards.file.shards.len(), "shard"),
        list(&shards.file.machines),
        shards.admin.path().join(APP_URL).display()
    ));
    Ok(())
}

/// The shards that may begin without data: all of a new group, and otherwise only those that the operator calls `lost`.
pub(super) fn choose_empty(
    group: &Picture,
    replies: &Replies,
    file: &GroupFile,
    lost: &[ShardNumber],
) -> Decision<Vec<ShardNumber>> {
    let running = Picture::all_in(group.topology());
    let ids_of = |number: ShardNumber| -> Vec<&str> {
        let own = running.iter().filter(|shard| shard.shard().unwrap_or(ShardNumber::FIRST) == number);
        own.filter_map(Picture::id).collect()
    };
    for number in lost {
        if parts::line_of(file, *number)?.id.as_deref().is_some_and(|id| ids_of(*number).contains(&id)) {
            return Err(ShardError::NotLost(*number).into());
        }
    }

    let mut is_in_use = file.founded.is_some();
    for member in running.iter().flat_map(Picture::members) {
        is_in_use = is_in_use || member.server.keys > 0 || interrupted::has_shared_user(replies, member.node)?;
    }
    if !is_in_use {
        return Ok(parts::numbers(file));
    }

    let (empty, kept): (Vec<ShardNumber>, Vec<ShardNumber>) =
        parts::numbers(file).into_iter().partition(|number| lost.contains(number));
    if kept.iter().any(|number| ids_of(*number).is_empty()) {
        let mut missing = parts::numbers(file);
        missing.retain(|number| lost.contains(number) || ids_of(*number).is_empty());
        for number in &missing {
            await_servers(group, parts::line_of(file, *number)?)?;
        }
        return Err(ShardError::Lost(missing).into());
    }
    if empty.is_empty() && file.founded.is_some() {
        return Err(ShardError::FoundedAlready(file.name.clone()).into());
    }

    // Only then is it known which slots are lost.
    Primaries::of(group.topology(), &kept)?.are_still(replies)?;
    Ok(empty)
}

/// A shard is not called lost while one of its servers is silent, or still reads its files.
fn await_servers(group: &Picture, line: &ShardLine) -> Decision<()> {
    let mut problems = Vec::new();
    for address in line.addresses() {
        match group.node(&address).map(|node| &node.report) {
            Some(Err(failure)) => problems.push(cause(&address, failure)),
            Some(Ok(report)) if report.server.is_starting() => {
                problems.push(format!("{} is loading its data", name(&address)))
            }
            Some(Ok(_)) | None => {}
        }
    }
    if problems.is_empty() {
        return Ok(());
    }

    let text = format!("it is unknown whether shard {} still has its data", line.number());
    let silent = group.topology().silent_among(&line.addresses());
    Err(Pending::new(problems.join(".\n  ")).awaiting(silent).because(&text).into())
}

/// Checks that the servers of a new shard answer as themselves, and are empty. Returns the first primary.
pub(super) fn check(shard: &Picture, admin: &AdminFolder) -> Decision<Address> {
    let mut outdated = shard.listed().to_vec();
    outdated.retain(|server| machine_of(shard, server).is_some_and(|machine| folders::has_expired(admin, &machine)));
    let first = found::check(shard, &GroupFile::new("the shard".into(), Vec::new()), &outdated)?;
    bus::check_converted(shard, shard.listed())?;
    have_files(shard, shard.listed())?;

    let has_own_keys =
        |address: &&Address| shard.server(address).is_some_and(|server| server.group_id().is_none() && server.keys > 0);
    match shard.listed().iter().find(has_own_keys) {
        Some(address) => Err(ShardError::HasKeys(address.clone()).into()),
        None => Ok(first),
    }
}

/// Takes the next step towards one cluster, in which the `empty` shards share the slots that no other shard has.
pub(super) fn deal_slots(
    group: &Picture,
    replies: &Replies,
    all: &[ShardNumber],
    empty: &[ShardNumber],
) -> Decision<()> {
    let primaries = Primaries::of(group.topology(), all)?;
    for primary in primaries.all() {
        bus::forget(group, replies, primary.node, |line| !empty.is_empty() && bus::is_displaced(group, line))?;
    }
    for number in empty {
        primaries.introduce(replies, *number)?;
    }

    let unowned = primaries.unowned();
    let waiting: Vec<_> =
        empty.iter().map(|number| primaries.get(*number)).filter(|primary| primary.line.slots.is_empty()).collect();
    if let Some(next) = waiting.first()
        && !unowned.is_empty()
    {
        let share = unowned.iter().take(unowned.len().div_ceil(waiting.len())).collect();
        return Err(primaries::claim(next.node, &share).into());
    }
    primaries.serve_all_slots()
}

/// Waits until an application can use each shard.
fn outcome(group: &Picture, replies: &Replies, file: &GroupFile, lost: &[ShardNumber]) -> Decision<Founded> {
    let primaries = Primaries::of(group.topology(), &parts::numbers(file))?;
    primaries.serve_all_slots()?;
    let model = primaries.all().iter().find(|primary| !lost.contains(&primary.number)).unwrap_or(&primaries.all()[0]);

    let mut founded = Founded { lines: file.shards.clone(), emptied: SlotSet::EMPTY };
    for (primary, line) in primaries.all().iter().zip(&mut founded.lines) {
        primary.is_like(replies, model)?;
        // The missing ID of an unfinished `add-shard` lets that command continue.
        if line.id.is_some() || file.founded.is_none() || line.number() == ShardNumber::FIRST {
            line.id = primary.shard.id().map(String::from);
        }
        if lost.contains(&primary.number) {
            founded.emptied.extend(primary.line.slots.iter());
        }
    }
    Ok(founded)
}
