//! The founding of shards: which shards may begin empty, and which slots each empty shard gets. No I/O.

use super::interrupted;
use crate::group::cluster::bus;
use crate::group::cluster::primaries::{self, Primaries};
use crate::group::decisions::decision::{Decision, Replies};
use crate::group::decisions::pending::Pending;
use crate::group::decisions::shard_error::ShardError;
use crate::group::decisions::words::{cause, name};
use crate::group::servers::parts;
use base::shard::ShardNumber;
use base::slots::SlotSet;
use client::admin_folder::GroupFile;
use client::group::Picture;
use client::shard_line::ShardLine;

/// The shards with their IDs, and the slots of those that were lost.
pub struct Founded {
    pub lines: Vec<ShardLine>,
    pub emptied: SlotSet,
}

/// The shards that may begin without data: all of a new group, and otherwise only those that the operator calls `lost`.
pub fn choose_empty(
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

    // It is known which slots are lost only once no slots are moving.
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

/// Takes the next step towards one cluster, in which the `empty` shards share the slots that no other shard has.
pub fn deal_slots(
    forgetting: &mut bus::Forgetting,
    group: &Picture,
    replies: &Replies,
    all: &[ShardNumber],
    empty: &[ShardNumber],
) -> Decision<()> {
    let primaries = Primaries::of(group.topology(), all)?;
    for primary in primaries.all() {
        forgetting.advance(group, replies, primary.node, |line| !empty.is_empty() && bus::is_displaced(group, line))?;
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
pub fn outcome(group: &Picture, replies: &Replies, file: &GroupFile, lost: &[ShardNumber]) -> Decision<Founded> {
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
