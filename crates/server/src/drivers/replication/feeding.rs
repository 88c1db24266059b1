//! Feeding replicas from the replication log, after each batch and before its replies.

use super::spill::Spill;
use crate::dispatch::Context;
use crate::dispatch::membership::client_of;
use crate::os::log::log;
use datafiles::disk::RealDisk;
use net::SendFlags;
use repl::{Feed, ReplicaId};

/// Bytes of the log that one send to a replica takes.
const FEED_BYTES: usize = 256 << 10;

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
        let (mut buf, mut feeder) = (conn.take_spare(), cx.membership.feeder());
        let mut feed = feeder.feed(replica, may_flush, FEED_BYTES, &mut buf);
        if let Feed::Stored { position, len } = feed {
            let read = if position < feeder.log().first() {
                feeder.read_aof(&RealDisk, position, len, &mut buf).map(drop)
            } else {
                spill.read(position, len, &mut buf)
            };
            if let Err(error) = read {
                log!(
                    Warning,
                    "The replication log cannot be read back from the disk, a replica must begin anew: {error}"
                );
                return cx.close(id);
            }
            feeder.fed(replica, buf.len());
            feed = feeder.feed(replica, may_flush, buf.len(), &mut buf);
        }
        let Feed::Bytes { more, keep_back } = feed else {
            conn.return_spare(buf);
            if feed == Feed::Flush {
                cx.connections.net_mut().push(id);
            }
            return;
        };
        if let Some(encoder) = &mut conn.encoder {
            let plain_bytes = buf.len() as u64;
            encoder.encode(cx.engine.steady_ms(), &mut buf);
            cx.engine.stats_mut().repl_compressed_out.add(plain_bytes, buf.len() as u64);
        }
        cx.engine.stats_mut().repl_out += buf.len() as u64;
        if !cx.send(id, key, buf, SendFlags { quiet: !more, more: keep_back }) {
            return;
        }
    }
}
