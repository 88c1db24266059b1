//! How streams are saved, rewritten as commands, digested and checked.

use super::{Commands, DataType, Written};
use crate::digest::Digest;
use keyspace::Stream;
use keyspace::stream::{Pending, StreamId};
use persist::visitor::KeyMeta;
use persist::writer::{Sink, Writer};

impl DataType for &Stream {
    fn encoding_name(self) -> &'static str {
        "stream"
    }

    fn begin_rdb<K: Sink>(self, w: &mut Writer<K>, meta: &KeyMeta<'_>) -> Written {
        w.stream_begin(meta, self.nodes().len() as u64)
    }

    /// As in Redis, a pending entry whose entry was deleted does not survive: `XCLAIM` cannot create one.
    fn rewrite(self, key: &[u8], out: &mut dyn Commands) -> Written {
        rewrite_all_but_pending(self, key, out)?;
        for group in self.groups().iter() {
            for Pending { delivery, consumer } in group.pending().iter() {
                let (id, time, count) = (delivery.id.text(), delivery.time_ms.to_string(), delivery.count.to_string());
                let claim: [&[u8]; 6] = [b"XCLAIM", key, group.name(), consumer, b"0", &id];
                let options = ["TIME", &time, "RETRYCOUNT", &count, "JUSTID", "FORCE"].map(str::as_bytes);
                out.command([claim, options].as_flattened())?;
            }
        }
        Ok(())
    }

    fn digest(self, digest: &mut Digest) {
        for entry in self.log().iter() {
            digest.follow(format!("{}.{}", entry.id.ms, entry.id.seq).as_bytes());
            entry.fields().flat_map(<[_; 2]>::from).for_each(|text| digest.follow(text.as_bytes(&mut [0; 20])));
        }
    }

    /// Times and counts of deliveries are left out: reading a consumer's history changes them, and is not replicated.
    fn describe(self, out: &mut dyn Commands) -> Written {
        rewrite_all_but_pending(self, b"", out)?;
        for group in self.groups().iter() {
            for pending in group.pending().iter() {
                out.command(&[group.name(), &pending.consumer, &pending.delivery.id.text()])?;
            }
        }
        Ok(())
    }

    fn is_ordered(self) -> bool {
        true
    }

    fn verify(self) {
        let log = self.log();
        let ids: Vec<_> = log.iter().map(|entry| entry.id).collect();
        assert!(ids.len() == self.len() && ids.is_sorted_by(|left, right| left < right));
        let backwards = log.back_from(StreamId::MAX).map(|entry| entry.id);
        assert!(backwards.eq(ids.iter().rev().copied()), "a stream reads the same from both ends");
        assert!(ids.iter().all(|id| log.get(*id).is_some() && *id <= self.counters().last_id));
        for group in self.groups().iter() {
            let owned = |name| {
                group.pending_of(name, StreamId::MIN).inspect(move |pending| assert_eq!(*pending.consumer, *name))
            };
            assert_eq!(
                group.consumers().iter().flat_map(|consumer| owned(consumer.name())).count(),
                group.pending().len()
            );
        }
    }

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
            "XINFO GROUPS K",
        ]
    }
}

fn rewrite_all_but_pending(stream: &Stream, key: &[u8], out: &mut dyn Commands) -> Written {
    if stream.is_empty() {
        out.command(&[b"XADD", key, b"MAXLEN", b"0", b"0-1", b"x", b"y"])?;
    }
    let mut digits = Vec::new();
    for entry in stream.log().iter() {
        digits.resize(2 * entry.fields().len(), [0; 20]);
        let texts =
            entry.fields().flat_map(<[_; 2]>::from).zip(&mut digits).map(|(text, digits)| text.as_bytes(digits));
        out.command(&[b"XADD", key, &entry.id.text()].into_iter().chain(texts).collect::<Vec<_>>())?;
    }
    let counters = stream.counters();
    let (last, added) = (counters.last_id.text(), counters.entries_added.to_string());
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
