//! How streams are saved, rewritten as commands, digested and checked.

use super::{Commands, DataType, Written};
use crate::store::digest::Digest;
use keyspace::Stream;
use keyspace::stream::{Counters, Idempotence, Pending, StreamId, Window};
use persist::visitor::KeyMeta;
use persist::writer::{Sink, Writer};
use std::collections::BTreeSet;

impl DataType for &Stream {
    fn encoding_name(self) -> &'static str {
        "stream"
    }

    fn begin_rdb<K: Sink>(self, w: &mut Writer<K>, meta: &KeyMeta<'_>) -> Written {
        w.stream_begin(meta, self.nodes().len() as u64, self.format())
    }

    /// `XCLAIM`, `XNACK` and `XIDMPRECORD` need their entry. If it was deleted or trimmed, it is added as a placeholder, and deleted at
    /// the end.
    fn rewrite(self, key: &[u8], out: &mut dyn Commands) -> Written {
        let tokens = || self.idempotence().into_iter().flat_map(Idempotence::tokens);
        let pending = self.groups().iter().flat_map(|group| group.pending().iter()).map(|pending| pending.delivery.id);
        let counters = self.counters();
        let is_gone = |id: &StreamId| *id > StreamId::MIN && *id <= counters.last_id && self.log().get(*id).is_none();
        let placeholders: BTreeSet<_> = pending.chain(tokens().map(|(.., id)| id)).filter(is_gone).collect();
        rewrite_all_but_pending(self, key, &placeholders, out)?;
        for group in self.groups().iter() {
            for Pending { delivery, consumer, .. } in group.pending().iter() {
                let Some(consumer) = consumer else { continue };
                let (id, time, count) = (delivery.id.text(), delivery.time_ms.to_string(), delivery.count.to_string());
                let claim: [&[u8]; 6] = [b"XCLAIM", key, group.name(), consumer, b"0", &id];
                let options = ["TIME", &time, "RETRYCOUNT", &count, "JUSTID", "FORCE"].map(str::as_bytes);
                out.command([claim, options].as_flattened())?;
            }
            for Pending { delivery, .. } in group.released() {
                let (id, count) = (delivery.id.text(), delivery.count.to_string());
                let head: [&[u8]; 5] = [b"XNACK", key, group.name(), b"FAIL", b"IDS"];
                out.command([head, [b"1", &id, b"RETRYCOUNT", count.as_bytes(), b"FORCE"]].as_flattened())?;
            }
        }
        if let Some(state) = self.idempotence() {
            configure(key, state.window(), out)?;
        }
        tokens()
            .try_for_each(|(producer, token, id)| out.command(&[b"XIDMPRECORD", key, producer, token, &id.text()]))?;
        if placeholders.is_empty() {
            return Ok(());
        }
        placeholders.iter().try_for_each(|id| out.item("XDEL", key, &[&id.text()]))?;
        restore_counters(key, counters, |words| out.command(words))
    }

    fn digest(self, digest: &mut Digest) {
        for entry in self.log().iter() {
            digest.follow(format!("{}.{}", entry.id.ms, entry.id.seq).as_bytes());
            entry.fields().flat_map(<[_; 2]>::from).for_each(|text| digest.follow(text.as_bytes(&mut [0; 20])));
        }
    }

    /// Times and counts of deliveries are left out: reading a consumer's history changes them, and only a commit quorum
    /// replicates that.
    fn describe(self, out: &mut dyn Commands) -> Written {
        rewrite_all_but_pending(self, b"", &BTreeSet::new(), out)?;
        // Tokens are left out too: each server forgets them by its own clock.
        if let Some(window) = self.idempotence().map(Idempotence::window).filter(|window| *window != Window::DEFAULT) {
            configure(b"", window, out)?;
        }
        for group in self.groups().iter() {
            for Pending { delivery, consumer, .. } in group.pending().iter() {
                if let Some(consumer) = consumer {
                    out.command(&[group.name(), consumer, &delivery.id.text()])?;
                }
            }
            group.released().try_for_each(|pending| out.command(&[group.name(), &pending.delivery.id.text()]))?;
        }
        Ok(())
    }

    fn is_ordered(self) -> bool {
        true
    }

    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn verify(self) {
        let log = self.log();
        let ids: Vec<_> = log.iter().map(|entry| entry.id).collect();
        assert!(ids.len() == self.len() && ids.is_sorted_by(|left, right| left < right));
        let backwards = log.back_from(StreamId::MAX).map(|entry| entry.id);
        assert!(backwards.eq(ids.iter().rev().copied()), "a stream reads the same from both ends");
        assert!(ids.iter().all(|id| log.get(*id).is_some() && *id <= self.counters().last_id));
        for group in self.groups().iter() {
            let owned = |name| {
                group
                    .pending_of(name, StreamId::MIN)
                    .inspect(move |pending| assert_eq!(pending.consumer.as_deref(), Some(name)))
            };
            assert_eq!(
                group.consumers().iter().flat_map(|consumer| owned(consumer.name())).count(),
                group.pending().len() - group.released_count()
            );
            assert_eq!(group.released().count(), group.released_count());
            assert!([0, group.pending().len()].contains(&group.queue().count()), "a queue has all pending entries");
            assert!(self.counters().lag(group.progress).is_none_or(|lag| lag >= 0), "a lag is not negative");
        }
    }

    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn probes(self) -> &'static [&'static str] {
        &[
            "XINFO STREAM K FULL",
            "XINFO CONSUMERS K g",
            "XREVRANGE K + -",
            "XGROUP CREATE K g 0",
            "XREADGROUP GROUP g c STREAMS K K > 0",
            "XPENDING K g IDLE 1 - + 10",
            "XDEL K 2-0",
            "XADD K * L 5",
            "XTRIM K MINID 3",
            "XAUTOCLAIM K g L 1 -",
            "XACK K g 1-0 3-0",
            "XGROUP DELCONSUMER K g c",
            "XADD K MAXLEN 3 * f L",
            "XNACK K g SILENT IDS 2 1-0 3-0 FORCE",
            "XREADGROUP GROUP g d CLAIM 0 STREAMS K >",
            "XADD K IDMP p L * f v",
            "XACKDEL K g ACKED IDS 1 3-0",
            "XTRIM K MAXLEN 1 DELREF",
            "XINFO GROUPS K",
        ]
    }
}

fn configure(key: &[u8], window: Window, out: &mut dyn Commands) -> Written {
    let (duration, size) = (window.duration_s.to_string(), window.max_size.to_string());
    out.command(&[b"XCFGSET", key, b"IDMP-DURATION", duration.as_bytes(), b"IDMP-MAXSIZE", size.as_bytes()])
}

/// The end of an `XSETID` that resets the greatest deleted id. Redis has no such form: it ignores `0-0` and takes the last option, the
/// nearest value that it can have. We take the pair as `0-0`.
pub(crate) const RESET_MAX_DELETED: [&[u8]; 4] = [b"MAXDELETEDID", b"0-0", b"MAXDELETEDID", b"0-1"];

/// Gives `take` the `XSETID` that sets a stream's counters back to these after an `XDEL`.
pub(crate) fn restore_counters<T>(key: &[u8], counters: &Counters, take: impl FnOnce(&[&[u8]]) -> T) -> T {
    let (last, added) = (counters.last_id.text(), counters.entries_added.to_string());
    let deleted = counters.max_deleted_id.min(counters.last_id).text();
    let tail: &[&[u8]] =
        if counters.max_deleted_id == StreamId::MIN { &RESET_MAX_DELETED } else { &[b"MAXDELETEDID", &deleted] };
    take(&[&[b"XSETID", key, &last, b"ENTRIESADDED", added.as_bytes()], tail].concat())
}

fn rewrite_all_but_pending(
    stream: &Stream,
    key: &[u8],
    placeholders: &BTreeSet<StreamId>,
    out: &mut dyn Commands,
) -> Written {
    if stream.is_empty() && placeholders.is_empty() {
        out.command(&[b"XADD", key, b"MAXLEN", b"0", b"0-1", b"x", b"y"])?;
    }
    let (mut digits, mut to_add) = (Vec::new(), placeholders.iter().peekable());
    for entry in stream.log().iter() {
        while let Some(id) = to_add.next_if(|id| **id < entry.id) {
            out.command(&[b"XADD", key, &id.text(), b"x", b"y"])?;
        }
        digits.resize(2 * entry.fields().len(), [0; 20]);
        let texts =
            entry.fields().flat_map(<[_; 2]>::from).zip(&mut digits).map(|(text, digits)| text.as_bytes(digits));
        out.command(&[b"XADD", key, &entry.id.text()].into_iter().chain(texts).collect::<Vec<_>>())?;
    }
    to_add.try_for_each(|id| out.command(&[b"XADD", key, &id.text(), b"x", b"y"]))?;
    let counters = stream.counters();
    let added = counters.entries_added.max((counters.len + placeholders.len()) as i64);
    let (last, added) = (counters.last_id.text(), added.to_string());
    // Early versions of Redis 7.0 let XSETID go below the greatest deleted id, which it refuses now.
    let deleted = counters.max_deleted_id.min(counters.last_id).text();
    out.command(&[b"XSETID", key, &last, b"ENTRIESADDED", added.as_bytes(), b"MAXDELETEDID", &deleted])?;
    for group in stream.groups().iter() {
        let (last, read) = (group.progress.last_id.text(), group.progress.entries_read.unwrap_or(-1).to_string());
        out.command(&[b"XGROUP", b"CREATE", key, group.name(), &last, b"ENTRIESREAD", read.as_bytes()])?;
        for consumer in group.consumers().iter() {
            out.command(&[b"XGROUP", b"CREATECONSUMER", key, group.name(), consumer.name()])?;
        }
    }
    Ok(())
}
