//! Feeding replicas from the replication log, after each batch and before its replies.

use super::spill::Spill;
use crate::dispatch::Context;
use crate::dispatch::membership::client_of;
use crate::os::log::log;
use compression::StreamEncoder;
use datafiles::disk::RealDisk;
use engine::engine::Engine;
use member::Feeder;
use net::SendFlags;
use repl::{Feed, ReplicaId};
use std::io;

/// Bytes of the log that one send to a replica takes.
const FEED_BYTES: usize = 256 << 10;
/// The most bytes of the log that are compressed for one send, and in one step.
const COMPRESSED_FEED_BYTES: usize = 1 << 20;
const STEP_BYTES: usize = 16 << 10;

/// Sends each replica what the log holds for it.
#[inline]
pub fn feed_replicas(cx: &mut Context, spill: &Spill, may_flush: bool) {
    let mut last = None;
    while let Some(replica) = cx.membership.feeder().next_due(last, may_flush) {
        feed_replica(cx, spill, replica, may_flush);
        last = Some(replica);
    }
}

fn feed_replica(cx: &mut Context, spill: &Spill, replica: ReplicaId, may_flush: bool) {
    let Some(key) = client_of(cx.engine, replica) else { return };
    let Some(id) = cx.conn_of(key) else { return };
    if !cx.engine.clients()[key].out.buf.is_empty() {
        // The replica's replies come before the stream.
        cx.flush(id);
    }

    loop {
        let Some(conn) = cx.connections.get_mut(id) else { return };
        if conn.is_sending() || !cx.engine.clients()[key].out.buf.is_empty() {
            return;
        }

        let mut buf = conn.take_spare();
        let feeder = cx.membership.feeder();
        let mut source = Source { feeder, spill, replica, may_flush };
        let read = match &mut conn.encoder {
            None => source.read(FEED_BYTES, &mut buf),
            Some(encoder) => source.compress(encoder, cx.engine, &mut buf),
        };

        let feed = match read {
            Ok(feed) => feed,
            Err(error) => {
                log!(
                    Warning,
                    "The replication log cannot be read back from the disk, a replica must begin anew: {error}"
                );
                return cx.close(id);
            }
        };

        let Feed::Bytes { more, keep_back } = feed else {
            conn.return_spare(buf);
            if feed == Feed::Flush {
                cx.connections.net_mut().push(id);
            }
            return;
        };

        cx.engine.stats_mut().repl_out += buf.len() as u64;
        let is_sent = cx.send(id, key, buf, SendFlags { quiet: !more, more: keep_back });
        if !is_sent {
            return;
        }
    }
}

/// Where one replica's stream comes from.
struct Source<'a> {
    feeder: Feeder<'a>,
    spill: &'a Spill,
    replica: ReplicaId,
    may_flush: bool,
}

impl Source<'_> {
    /// Puts about `bytes_max` of the stream into the empty `buf`, from memory or from the disk.
    #[inline]
    fn read(&mut self, bytes_max: usize, buf: &mut Vec<u8>) -> io::Result<Feed> {
        let Self { feeder, spill, replica, may_flush } = self;
        let feed = feeder.feed(*replica, *may_flush, bytes_max, buf);
        let Feed::Stored { position, len } = feed else { return Ok(feed) };

        if position < feeder.log().first() {
            feeder.read_aof(&RealDisk, position, len, buf)?;
        } else {
            spill.read(position, len, buf)?;
        }

        feeder.fed(*replica, buf.len());
        Ok(feeder.feed(*replica, *may_flush, buf.len(), buf))
    }

    /// Puts the next part of the stream into `buf`, compressed. It reads in small steps, which stay in the processor's cache.
    fn compress(&mut self, encoder: &mut StreamEncoder, engine: &mut Engine, buf: &mut Vec<u8>) -> io::Result<Feed> {
        let mut feed = self.read(STEP_BYTES, encoder.input())?;
        let mut plain_bytes = 0;
        while !encoder.input().is_empty() {
            plain_bytes += encoder.input().len();
            encoder.encode(engine.core.steady_ms(), buf);

            // io_uring would need a second round for the bytes beyond `FEED_BYTES`, so leave room for a step and its headers.
            let has_room = buf.len() + STEP_BYTES + 1024 <= FEED_BYTES && plain_bytes < COMPRESSED_FEED_BYTES;
            if has_room && matches!(feed, Feed::Bytes { more: true, .. }) {
                let next = self.read(STEP_BYTES, encoder.input())?;
                if matches!(next, Feed::Bytes { .. }) {
                    feed = next;
                }
            }
        }

        engine.stats_mut().repl_compressed_out.add(plain_bytes as u64, buf.len() as u64);
        Ok(feed)
    }
}
