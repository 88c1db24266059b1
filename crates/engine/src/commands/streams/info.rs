//! Commands that describe a stream and its groups: `XINFO`, `XPENDING`.

use super::claim::is_claimable;
use super::{find_group, ids, limit, no_group, no_key_or_group, reply_each, reply_entry};
use crate::commands::ReadCall;
use crate::commands::options::{int, is};
use crate::error::{self, Error, Result};
use keyspace::stream::{Counters, Group, Pending, StreamId};
use resp::{Args, Out};

/// How many entries of each list `XINFO STREAM … FULL` shows by default.
const FULL_COUNT: usize = 10;

/// Writes the name of a map's field; its value follows.
fn field<'a>(out: &'a mut Out, name: &str) -> &'a mut Out {
    out.bulk(name.as_bytes());
    out
}

fn since(then_ms: i64, now_ms: i64) -> i64 {
    now_ms.saturating_sub(then_ms).max(0)
}

pub(super) fn stream(e: &mut ReadCall, a: &Args) -> Result {
    let stream = e.store.stream(&a[2])?.ok_or(error::NO_SUCH_KEY)?;
    let full = match a.len() {
        3 => None,
        4 if is(&a[3], "FULL") => Some(FULL_COUNT),
        6 if is(&a[3], "FULL") && is(&a[4], "COUNT") => {
            Some(int(&a[5]).map(|n| if n < 0 { FULL_COUNT } else { limit(n) })?)
        }
        _ => return Err(Error::subcommand_use("XINFO", &a[1])),
    };
    let (out, log, counters) = (&mut *e.out, stream.log(), stream.counters());
    // Clients that were written for Redis 7 refuse fields that they do not know, so newer ones appear only where they say something.
    out.map(if full.is_some() { 9 } else { 10 } + if stream.idempotence().is_some() { 6 } else { 0 });
    field(out, "length").int(counters.len as i64);
    field(out, "radix-tree-keys").int(stream.nodes().len() as i64);
    // There is no radix tree: this is the least that one with these keys would have.
    field(out, "radix-tree-nodes").int(stream.nodes().len() as i64 + 1);
    field(out, "last-generated-id").bulk(&counters.last_id.text());
    field(out, "max-deleted-entry-id").bulk(&counters.max_deleted_id.text());
    field(out, "entries-added").int(counters.entries_added);
    field(out, "recorded-first-entry-id").bulk(&counters.first_id.text());
    if let Some(state) = stream.idempotence() {
        let (added, duplicates) = state.totals();
        field(out, "idmp-duration").int(state.window().duration_s.into());
        field(out, "idmp-maxsize").int(state.window().max_size.into());
        field(out, "pids-tracked").int(state.producer_count() as i64);
        field(out, "iids-tracked").int(state.token_count() as i64);
        field(out, "iids-added").int(added);
        field(out, "iids-duplicates").int(duplicates);
    }
    if let Some(count) = full {
        reply_each(field(out, "entries"), log.iter().take(count), reply_entry);
        reply_each(field(out, "groups"), stream.groups().iter(), |out, group| full_group(out, group, counters, count));
        return Ok(());
    }
    field(out, "groups").int(stream.groups().count() as i64);
    for (name, entry) in [("first-entry", log.iter().next()), ("last-entry", log.last())] {
        match entry {
            Some(entry) => reply_entry(field(out, name), entry),
            None => field(out, name).null(),
        }
    }
    Ok(())
}

/// Writes the three fields that say how far a group has read.
fn progress(out: &mut Out, group: &Group, counters: &Counters) {
    field(out, "last-delivered-id").bulk(&group.progress.last_id.text());
    for (name, value) in [("entries-read", group.progress.entries_read), ("lag", counters.lag(group.progress))] {
        match value {
            Some(n) => field(out, name).int(n),
            None => field(out, name).null(),
        }
    }
}

fn reply_pending(out: &mut Out, pending: &Pending, time_ms: i64) {
    out.array(4);
    out.bulk(&pending.delivery.id.text());
    out.bulk(pending.consumer.as_deref().unwrap_or_default());
    out.int(time_ms);
    out.int(pending.delivery.count);
}

fn full_group(out: &mut Out, group: &Group, counters: &Counters, count: usize) {
    let released = group.released_count();
    out.map(7 + usize::from(released > 0));
    field(out, "name").bulk(group.name());
    progress(out, group, counters);
    field(out, "pel-count").int(group.pending().len() as i64);
    if released > 0 {
        field(out, "nacked-count").int(released as i64);
    }
    reply_each(field(out, "pending"), group.pending().iter().take(count), |out, pending| {
        reply_pending(out, pending, pending.delivery.time_ms)
    });
    reply_each(field(out, "consumers"), group.consumers().iter(), |out, consumer| {
        out.map(5);
        field(out, "name").bulk(consumer.name());
        field(out, "seen-time").int(consumer.activity().seen_ms);
        field(out, "active-time").int(consumer.activity().active_ms.unwrap_or(-1));
        field(out, "pel-count").int(consumer.pending_count() as i64);
        let pending = group.pending_of(consumer.name(), StreamId::MIN).take(count);
        reply_each(field(out, "pending"), pending, |out, Pending { delivery, .. }| {
            out.array(3);
            out.bulk(&delivery.id.text());
            out.int(delivery.time_ms);
            out.int(delivery.count);
        });
    });
}

pub(super) fn groups(e: &mut ReadCall, a: &Args) -> Result {
    let stream = e.store.stream(&a[2])?.ok_or(error::NO_SUCH_KEY)?;
    reply_each(e.out, stream.groups().iter(), |out, group| {
        out.map(6);
        field(out, "name").bulk(group.name());
        field(out, "consumers").int(group.consumers().len() as i64);
        field(out, "pending").int(group.pending().len() as i64);
        progress(out, group, stream.counters());
    });
    Ok(())
}

pub(super) fn consumers(e: &mut ReadCall, a: &Args) -> Result {
    let now_ms = e.store.now_ms;
    let stream = e.store.stream(&a[2])?.ok_or(error::NO_SUCH_KEY)?;
    let group = stream.groups().get(&a[3]).ok_or_else(|| no_group(&a[2], &a[3]))?;
    reply_each(e.out, group.consumers().iter(), |out, consumer| {
        out.map(4);
        field(out, "name").bulk(consumer.name());
        field(out, "pending").int(consumer.pending_count() as i64);
        field(out, "idle").int(since(consumer.activity().seen_ms, now_ms));
        field(out, "inactive").int(consumer.activity().active_ms.map_or(-1, |then| since(then, now_ms)));
    });
    Ok(())
}

pub(super) fn help(e: &mut ReadCall, _: &Args) -> Result {
    let lines = [
        ("CONSUMERS <key> <group>", "List the consumers of a group."),
        ("GROUPS <key>", "List the groups of a stream."),
        (
            "STREAM <key> [FULL [COUNT <count>]]",
            "Describe a stream; FULL adds its entries, groups and pending entries.",
        ),
    ];
    crate::commands::help(e.out, "XINFO", &lines)
}

pub(super) fn xpending(e: &mut ReadCall, a: &Args) -> Result {
    let missing = || no_key_or_group(&a[1], &a[2], "");
    let (min_idle_ms, at) = match a.len() {
        3 => {
            pending_summary(e.out, find_group(&mut e.store, &a[1], &a[2])?.ok_or_else(missing)?);
            return Ok(());
        }
        6..=9 if is(&a[3], "IDLE") => (int(&a[4])?, 5),
        6..=9 => (0, 3),
        _ => return Err(error::SYNTAX),
    };
    let count = int(a.get(at + 2).ok_or(error::SYNTAX)?)?.max(0) as usize;
    let (start, end, now_ms) = (ids::start(&a[at])?, ids::end(&a[at + 1])?, e.store.now_ms);
    let group = find_group(&mut e.store, &a[1], &a[2])?.ok_or_else(missing)?;
    let all: &mut dyn Iterator<Item = &Pending> = match a.get(at + 3) {
        Some(consumer) => &mut group.pending_of(consumer, start),
        None => &mut group.pending_from(start),
    };
    let idle_ms = |pending: &Pending| pending.owned_since_ms().map_or(-1, |then| since(then, now_ms));
    let wanted = all
        .take_while(|pending| pending.delivery.id <= end)
        .filter(|pending| is_claimable(pending, min_idle_ms, now_ms));
    reply_each(e.out, wanted.take(count), |out, pending| reply_pending(out, pending, idle_ms(pending)));
    Ok(())
}

fn pending_summary(out: &mut Out, group: &Group) {
    out.array(4);
    out.int(group.pending().len() as i64);
    let Some((first, last)) = group.pending().first().zip(group.pending().last()) else {
        out.null();
        out.null();
        return out.null_array();
    };
    out.bulk(&first.delivery.id.text());
    out.bulk(&last.delivery.id.text());
    reply_each(out, group.consumers().iter().filter(|consumer| consumer.pending_count() > 0), |out, consumer| {
        out.array(2);
        out.bulk(consumer.name());
        out.bulk_int(consumer.pending_count() as i64);
    });
}
