//! Feeding replicas from the replication log, after each batch and before its replies.

use crate::EventLoop;
use crate::drivers::replication::client_of;
use crate::os::log::log;
use crate::services::Services;
use net::How;
use repl::{Feed, ReplicaId};

/// Bytes of the log that one send to a replica takes.
const FEED_BYTES: usize = 256 << 10;

impl EventLoop {
    /// Sends each replica what the log holds for it.
    pub fn feed_replicas(&mut self) {
        let lets_go = self.services.node.begin_feeding(self.engine.steady_ms, self.engine.tick_ns);
        self.drive_replication();
        let mut last = None;
        while let Some(id) = self.services.node.next_due(last, lets_go) {
            self.feed_replica(id, lets_go);
            last = Some(id);
        }
    }

    fn feed_replica(&mut self, replica: ReplicaId, lets_go: bool) {
        let Some(key) = client_of(&self.engine, replica) else { return };
        let Some(id) = self.conns.of_client(key) else { return };
        if self.engine.clients.get(key).is_some_and(|client| !client.out.buf.is_empty()) {
            // What it was answered comes before the stream.
            self.flush(id);
        }
        loop {
            let Some(conn) = self.conns.get_mut(id) else { return };
            let Some(client) = self.engine.clients.get_mut(key) else { return };
            if conn.sending || !client.out.buf.is_empty() {
                return;
            }
            let mut buf = std::mem::take(&mut conn.spare);
            let Services { node, spill, appending, .. } = &mut self.services;
            let mut feed = node.feed(replica, lets_go, FEED_BYTES, &mut buf);
            if let Feed::Stored { position, len } = feed {
                let read = if position < node.log().first() {
                    appending.aof.archive().read(&datafiles::disk::RealDisk, position, len, &mut buf).map(|_| ())
                } else {
                    spill.read(position, len, &mut buf)
                };
                if let Err(error) = read {
                    log!(
                        Warning,
                        "The replication log cannot be read back from the disk, a replica must begin anew: {error}"
                    );
                    self.close(id);
                    return;
                }
                node.fed(replica, buf.len());
                feed = node.feed(replica, lets_go, buf.len(), &mut buf);
            }
            let (more, keep_back) = match feed {
                Feed::Bytes { more, keep_back } => (more, keep_back),
                Feed::Nothing | Feed::LetGo | Feed::Stored { .. } => {
                    conn.spare = buf;
                    if feed == Feed::LetGo {
                        self.net.push(id);
                    }
                    return;
                }
            };
            let len = buf.len();
            self.engine.stats.repl_out += len as u64;
            client.traffic.sent_bytes += len as u64;
            client.traffic.sending_bytes = len;
            client.traffic.sending_capacity = buf.capacity();
            client.traffic.spare_bytes = 0;
            conn.sending = true;
            conn.sending_bytes = len;
            match self.net.send_with(id, buf, How { quiet: !more, more: keep_back }) {
                Some(buf) => self.sent_now(id, buf),
                None => return,
            }
        }
    }

    /// Drops what neither the backlog nor a replica needs, and moves what only replicas need to the disk.
    pub fn trim_log(&mut self) {
        let Services { node, spill, .. } = &mut self.services;
        if let Some(window) = node.trim() {
            // A data file is smaller than the data in memory.
            let reserve = self.engine.store.meter.used() as u64;
            spill.move_out(node, window, self.engine.config.dir.get(), reserve);
        }
    }
}
