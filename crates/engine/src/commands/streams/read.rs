//! Commands that read entries: `XLEN`, `XRANGE`, `XREVRANGE`, `XREAD`, `XREADGROUP`.
//!
//! The last two go over their streams twice: first to find errors, then to reply. A blocked one is run again when a stream changes, so
//! `$` is replaced by its id before it blocks.

use super::claim::is_claimable;
use super::effects::GroupEffects;
use super::{find_group, group_mut, ids, limit, no_key_or_group, reply_each, reply_entry, reply_id_and_fields};
use crate::clients::Kept;
use crate::clients::blocking::{InVain, KeyWait};
use crate::commands::options::{int, is};
use crate::commands::{Call, ReadCall, WriteCall};
use crate::error::{self, Error, Result};
use crate::store::{KeyKind, Reader, Wake};
use base::num::parse_i64;
use keyspace::Stream;
use keyspace::stream::{Delivery, Group, Log, Pending, StreamEntry, StreamId};
use resp::{Args, Out, Protocol};

pub(super) fn xlen(e: &mut ReadCall, a: &Args) -> Result {
    e.out.int(e.store.stream(&a[1])?.map_or(0, Stream::len) as i64);
    Ok(())
}

pub(super) fn xrange(e: &mut ReadCall, a: &Args) -> Result {
    let (start, end) = (ids::start(&a[2])?, ids::end(&a[3])?);
    range(e, a, |out, log, count| {
        reply_each(out, log.starting_at(start).take_while(|entry| entry.id <= end).take(count), reply_entry)
    })
}

pub(super) fn xrevrange(e: &mut ReadCall, a: &Args) -> Result {
    let (start, end) = (ids::start(&a[3])?, ids::end(&a[2])?);
    range(e, a, |out, log, count| {
        reply_each(out, log.back_from(end).take_while(|entry| entry.id >= start).take(count), reply_entry)
    })
}

fn range(e: &mut ReadCall, a: &Args, reply: impl FnOnce(&mut Out, &Log, usize)) -> Result {
    let (mut count, mut words) = (i64::MAX, a.iter_from(4));
    while let Some(word) = words.next() {
        count = int(words.next().filter(|_| is(word, "COUNT")).ok_or(error::SYNTAX)?)?;
    }
    match e.store.stream(&a[1])? {
        None => e.out.array(0),
        Some(_) if count <= 0 => e.out.null_array(),
        Some(stream) => reply(e.out, stream.log(), count as usize),
    }
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reading {
    Alone,
    InGroup,
}

/// The arguments of `XREAD` and `XREADGROUP`.
struct Read<'a> {
    args: &'a Args<'a>,
    /// Where the keys start; as many ids follow them.
    keys_at: usize,
    count: usize,
    timeout_ms: Option<i64>,
    /// The group and the consumer.
    names: Option<(&'a [u8], &'a [u8])>,
    no_ack: bool,
    /// `CLAIM`: pending entries that have been idle for so many milliseconds come before new ones.
    min_idle_ms: Option<i64>,
}

impl<'a> Read<'a> {
    fn parse(args: &'a Args<'a>, reading: Reading, now_ms: i64) -> Result<Self> {
        let mut read = Read {
            args,
            keys_at: 0,
            count: usize::MAX,
            timeout_ms: None,
            names: None,
            no_ack: false,
            min_idle_ms: None,
        };
        let needs_group = |option: &str| match reading {
            Reading::InGroup => Ok(()),
            Reading::Alone => Err(Error::new(format!(
                "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
            ))),
        };
        let mut words = args.iter_from(1);
        let mut next = || words.next().ok_or(error::SYNTAX);
        loop {
            match next()? {
                word if is(word, "STREAMS") => break,
                word if is(word, "COUNT") => read.count = limit(int(next()?)?),
                word if is(word, "BLOCK") => read.timeout_ms = Some(timeout_ms(next()?, now_ms)?),
                word if is(word, "GROUP") => {
                    read.names = Some((next()?, next()?));
                    needs_group("GROUP")?;
                }
                word if is(word, "NOACK") => {
                    read.no_ack = true;
                    needs_group("NOACK")?;
                }
                word if is(word, "CLAIM") => {
                    let value = next()?;
                    needs_group("CLAIM")?;
                    let ms =
                        parse_i64(value).ok_or(Error::fixed("ERR min-idle-time is not an integer or out of range"))?;
                    if ms < 0 {
                        return Err(Error::fixed("ERR min-idle-time must be a positive integer"));
                    }
                    read.min_idle_ms = Some(ms);
                }
                _ => return Err(error::SYNTAX),
            }
        }
        match words.len() {
            0 => Err(error::SYNTAX),
            rest if rest.is_multiple_of(2) => Ok(Read { keys_at: args.len() - rest, ..read }),
            _ => {
                let (name, newest) = if reading == Reading::Alone { ("xread", '$') } else { ("xreadgroup", '>') };
                Err(Error::new(format!(
                    "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{newest}' must be specified."
                )))
            }
        }
    }

    fn ids_at(&self) -> usize {
        self.keys_at.midpoint(self.args.len())
    }

    /// Each key with its id.
    fn streams(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        self.args.iter_from(self.keys_at).zip(self.args.iter_from(self.ids_at()))
    }

    /// Calls `serve` with each key and id, which says whether it has replied for that stream; whether any has.
    fn reply<'c, S>(
        &self,
        e: &mut Call<'c, S>,
        mut serve: impl FnMut(&mut Call<'c, S>, &[u8], &[u8]) -> Result<bool>,
    ) -> Result<bool> {
        let (start, mut served) = (e.out.buf.len(), 0);
        for (key, id) in self.streams() {
            served += usize::from(serve(e, key, id)?);
        }
        if served > 0 {
            e.out
                .insert_at(start, |out| if out.protocol == Protocol::V3 { out.map(served) } else { out.array(served) });
        }
        Ok(served > 0)
    }

    /// Delivers the entries of one stream that can be claimed, and then new ones; whether there were any.
    fn deliver(
        &self,
        out: &mut Out,
        key: &[u8],
        (group, log): (&mut Group, &Log),
        effects: &mut GroupEffects,
        now_ms: i64,
    ) -> bool {
        let (_, consumer) = self.names.expect("only XREADGROUP delivers");
        let mut claimed = Vec::new();
        if let Some(min_idle_ms) = self.min_idle_ms {
            group.build_queue();
            let due = claim_queue(group, log).take_while(|(pending, _)| is_claimable(pending, min_idle_ms, now_ms));
            claimed.extend(due.take(self.count).map(|(pending, entry)| (pending.delivery, entry)));
        }
        let room = self.count - claimed.len();
        let start = start_after(log, group.progress.last_id).filter(|_| room > 0);
        if claimed.is_empty() && start.is_none() {
            return false;
        }
        // With CLAIM each entry also has its idle time and the number of its earlier deliveries.
        let reply = |out: &mut Out, entry, idle_ms: i64, count| {
            if self.min_idle_ms.is_none() {
                return reply_entry(out, entry);
            }
            out.array(4);
            reply_id_and_fields(out, entry);
            out.int(idle_ms.max(0));
            out.int(count);
        };
        reply_key(out, key);
        out.counted(Out::array, |out| {
            let mut delivered = claimed.len();
            for (old, entry) in claimed {
                reply(out, entry, now_ms.saturating_sub(old.time_ms), old.count);
                let delivery = Delivery { id: old.id, time_ms: now_ms, count: old.count.saturating_add(1) };
                group.assign(consumer, delivery, now_ms);
                effects.claimed(delivery, group.progress.last_id);
            }
            let Some(start) = start else { return delivered };
            for entry in log.starting_at(start).take(room) {
                let id = entry.id;
                reply(out, entry, 0, 0);
                group.progress = log.counters().advance(group.progress, id);
                if !self.no_ack {
                    let delivery = Delivery { id, time_ms: now_ms, count: 1 };
                    group.assign(consumer, delivery, now_ms);
                    effects.delivered(delivery);
                }
                delivered += 1;
            }
            effects.moved(group.progress);
            delivered
        });
        true
    }

    /// There is nothing to read: says so, or blocks until `request` is worth running again.
    fn wait(&self, out: &mut Out, request: &Args, wake: Wake) -> Option<KeyWait> {
        let Some(timeout_ms) = self.timeout_ms else {
            out.null_array();
            return None;
        };
        let keys: Vec<_> = self.streams().map(|(key, _)| key).collect();
        Some(KeyWait::new(request, &keys, wake, timeout_ms, InVain::NullArray))
    }
}

fn timeout_ms(arg: &[u8], now_ms: i64) -> Result<i64> {
    match parse_i64(arg).ok_or(error::TIMEOUT_NOT_INTEGER)? {
        ..0 => Err(error::TIMEOUT_NEGATIVE),
        ms if ms.checked_add(now_ms).is_none() => Err(Error::fixed("ERR timeout is out of range")),
        ms => Ok(ms),
    }
}

/// Begins the part of the reply for one stream; its entries follow.
fn reply_key(out: &mut Out, key: &[u8]) {
    if out.protocol == Protocol::V2 {
        out.array(2);
    }
    out.bulk(key);
}

/// Where the entries after `id` start, if there are any.
fn start_after(log: &Log, id: StreamId) -> Option<StreamId> {
    id.successor().filter(|_| id < log.counters().last_id && log.last().is_some_and(|last| last.id > id))
}

/// The id after which `XREAD` reads.
fn read_position(arg: &[u8], stream: Option<&Stream>) -> Result<StreamId> {
    match arg {
        b"$" => Ok(stream.map_or(StreamId::MIN, |stream| stream.counters().last_id)),
        b"+" => Ok(stream.and_then(|stream| stream.log().last()?.id.predecessor()).unwrap_or_default()),
        b">" => Err(Error::fixed(
            "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
        )),
        _ => ids::exact(arg),
    }
}

pub(super) fn xread(e: &mut ReadCall, a: &Args) -> Result<Option<KeyWait>> {
    let read = Read::parse(a, Reading::Alone, e.store.now_ms)?;
    let mut newest = Vec::new();
    for (i, (key, arg)) in read.streams().enumerate() {
        let stream = e.store.stream(key)?;
        read_position(arg, stream)?;
        if arg == b"$" || arg == b"+" {
            newest.push((read.ids_at() + i, read_position(b"$", stream)?.text()));
        }
    }
    let served = read.reply(e, |e, key, arg| {
        let Some(stream) = e.store.stream(key)? else { return Ok(false) };
        let Some(start) = start_after(stream.log(), read_position(arg, Some(stream))?) else { return Ok(false) };
        reply_key(e.out, key);
        reply_each(e.out, stream.log().starting_at(start).take(read.count), reply_entry);
        Ok(true)
    })?;
    if served {
        return Ok(None);
    }
    if newest.is_empty() {
        return Ok(read.wait(e.out, a, Wake::Holds(KeyKind::Stream)));
    }

    // `+` stays in the request that waits here, since it asks for the last entry alone.
    let mut words: Vec<&[u8]> = a.iter().collect();
    let mut stream_ends: Vec<Vec<u8>> = a.iter_from(read.ids_at()).map(<[u8]>::to_vec).collect();
    for (at, id) in &newest {
        stream_ends[at - read.ids_at()] = id.to_vec();
        if words[*at] == b"$" {
            words[*at] = id;
        }
    }

    let mut wait = read.wait(e.out, &Kept::of_words(words.into_iter()).args(), Wake::Holds(KeyKind::Stream));
    if let Some(wait) = &mut wait {
        wait.stream_ends = stream_ends;
    }
    Ok(wait)
}

/// Where `XREADGROUP` starts in the consumer's history; `None` for new entries, which the greatest id also stands for in Redis.
fn history_start(arg: &[u8]) -> Result<Option<StreamId>> {
    match arg {
        b">" => Ok(None),
        &[sign @ (b'$' | b'+')] => Err(Error::new(format!(
            "ERR The {0} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
             specifying a proper ID, or use the > ID to get new messages. The {0} ID would just return an empty result set.",
            char::from(sign)
        ))),
        _ => Ok(ids::exact(arg)?.successor()),
    }
}

pub(super) fn xreadgroup(e: &mut WriteCall, a: &Args) -> Result<Option<KeyWait>> {
    let now_ms = e.store.now_ms;
    let read = Read::parse(a, Reading::InGroup, now_ms)?;
    let (name, consumer) = read.names.ok_or(Error::fixed("ERR Missing GROUP option for XREADGROUP"))?;
    for (key, arg) in read.streams() {
        find_group(&mut Reader::new(e.store), key, name)?
            .ok_or_else(|| no_key_or_group(key, name, " in XREADGROUP with GROUP option"))?;
        history_start(arg)?;
    }
    let served = read.reply(e, |e, key, arg| {
        // Redis counts both of its lookups.
        e.store.stats.hits += 1;
        let mut effects = GroupEffects::new(e);
        let (group, log) = group_mut(e.store, key, name)?;
        if group.see(consumer, now_ms) {
            effects.created();
        }
        let served = if let Some(start) = history_start(arg)? {
            reply_key(e.out, key);
            let ids: Vec<_> =
                group.pending_of(consumer, start).take(read.count).map(|pending| pending.delivery.id).collect();
            reply_history(e.out, (group, log), &ids, &mut effects, now_ms);
            if !ids.is_empty() {
                effects.reread();
            }
            true
        } else {
            read.deliver(e.out, key, (group, log), &mut effects, now_ms)
        };
        effects.finish(e, key, name, consumer);
        Ok(served)
    })?;
    if served {
        return Ok(None);
    }
    if let Some(min_idle_ms) = read.min_idle_ms.filter(|_| read.timeout_ms.is_some()) {
        for (key, _) in read.streams() {
            let (group, log) = group_mut(e.store, key, name)?;
            // An entry that is delivered from now on cannot be claimed before the oldest one, or than one delivered now.
            let oldest_ms = claim_queue(group, log).next().map_or(now_ms, |(pending, _)| pending.delivery.time_ms);
            e.store.signal_at(key, oldest_ms.min(now_ms).saturating_add(min_idle_ms));
        }
    }
    Ok(read.wait(e.out, a, Wake::Changes))
}

/// The pending entries that still exist, in the order in which `CLAIM` takes them.
fn claim_queue<'g, 'l>(group: &'g Group, log: &'l Log) -> impl Iterator<Item = (&'g Pending, StreamEntry<'l>)> {
    group.queue().filter_map(|pending| Some((pending, log.get(pending.delivery.id)?)))
}

/// Delivers pending entries again. One that was deleted has no fields, and no effect: an `XCLAIM` would drop it.
fn reply_history(
    out: &mut Out,
    (group, log): (&mut Group, &Log),
    ids: &[StreamId],
    effects: &mut GroupEffects,
    now_ms: i64,
) {
    out.array(ids.len());
    for &id in ids {
        if let Some(entry) = log.get(id) {
            reply_entry(out, entry);
            let delivery = group.redeliver(id, now_ms).expect("a consumer's pending entries are its group's");
            effects.redelivered(delivery, group.progress.last_id);
        } else {
            out.array(2);
            out.bulk(&id.text());
            out.null_array();
        }
    }
}
