//! The primary's end of replication: the replicas' commands, full syncs, and the stream.

use super::conn::{ConnId, Parcel};
use super::data::UNIX_MS;
use super::server::{Server, Spill, Transfer, Wait, address};
use super::world::{Inside, World};
use member::{Member, SyncRequest};
use node::DataNode;
use repl::{Event, Feed, PsyncAnswer, ReplicaId, Signal, TransferError};
use resp::Value;
use std::collections::VecDeque;

/// How a full sync begins: `$EOF:` or a length.
pub const HEADER_BYTES: usize = 12;
/// The length of the mark that ends a diskless full sync.
pub const MARK_BYTES: usize = 40;
/// The data, and its position as the file says it.
pub const POSITION_BYTES: usize = 4 + 40 + 8;

/// The most bytes of a full sync that are sent at once, and of the stream that wait for a slow link.
const PIECE_BYTES_MAX: usize = 10_000;
/// The longest time that the kernel holds bytes back.
const KERNEL_MS: u64 = 200;

fn id_of(conn: ConnId) -> ReplicaId {
    ReplicaId { number: conn as u64, slot: conn as u32 + 1 }
}

impl World {
    pub(super) fn client_bytes(&mut self, conn: ConnId, bytes: &[u8]) {
        let s = self.conns[conn].ends[1].server;
        let Some(client) = self.servers[s].clients.get_mut(&conn) else { return };
        client.input.extend_from_slice(bytes);
        let input = std::mem::take(&mut client.input);
        let mut at = 0;
        while let Ok(Some((Value::Array(words), len))) = resp::parse_value(&input[at..]) {
            at += len;
            let words: Vec<&[u8]> = words.iter().filter_map(Value::as_bytes).collect();
            self.command(s, conn, &words);
        }
        if let Some(client) = self.servers[s].clients.get_mut(&conn) {
            client.input.extend_from_slice(&input[at..]);
        }
        self.end_round(s);
    }

    fn reply(&mut self, conn: ConnId, line: &str) {
        self.send(conn, 1, Parcel::Bytes(format!("{line}\r\n").into_bytes()));
    }

    fn command(&mut self, s: usize, conn: ConnId, words: &[&[u8]]) {
        let (id, ip) = (id_of(conn), address(self.conns[conn].ends[0].server));
        let server = &mut self.servers[s];
        let is_connected = server.clients.contains_key(&conn);
        let Some(member) = server.member_mut().filter(|_| is_connected) else { return };
        match words {
            [b"PING" | b"PSYNC", ..] if member.is_starting() => {
                self.reply(conn, "-LOADING Redis is loading the dataset in memory");
            }
            [b"PING"] => self.reply(conn, "+PONG"),
            [b"REPLCONF", b"ACK", offset] => {
                let offset = std::str::from_utf8(offset).ok().and_then(|text| text.parse().ok()).expect("a number");
                self.report(s, member::Event::ReplicaAcknowledged(id, offset));
                self.look_at_waits(s);
            }
            [b"REPLCONF", options @ ..] => {
                let contact = member.contact_mut(id, &ip);
                for option in options.chunks(2) {
                    match option {
                        [b"listening-port", port] => {
                            contact.port = String::from_utf8_lossy(port).parse().expect("a port");
                        }
                        [b"capa", b"eof"] => contact.capabilities.eof = true,
                        [b"capa", b"psync2"] => contact.capabilities.psync2 = true,
                        [b"capa", b"replid2"] => contact.capabilities.replid2 = true,
                        _ => {}
                    }
                }
                self.reply(conn, "+OK");
            }
            [b"PSYNC", history, offset, rest @ ..] => {
                let offset = String::from_utf8_lossy(offset).parse().expect("a number");
                self.psync(s, conn, history, offset, !rest.is_empty());
            }
            _ => self.checker.fail(self.now, format!("server {s} is asked something unknown: {words:?}")),
        }
    }

    fn psync(&mut self, s: usize, conn: ConnId, history: &[u8], offset: i64, take_over: bool) {
        let (now, client, replica) = (self.clock(), id_of(conn), self.conns[conn].ends[0].server);
        let Some(member) = self.servers[s].member_mut() else { return };
        if take_over {
            let before = member.position();
            if let Err(error) = member.take_over(now, history) {
                return self.reply(conn, &format!("-{error}"));
            }
            self.judge_target(s, conn, before.is_some_and(|(id, _)| id.as_str().as_bytes() == history));
        }
        self.judge(s);
        let Some(member) = self.servers[s].member_mut() else { return };
        let kept_from = member.log().first();
        let request = SyncRequest { client, seen_ip: &address(replica), id: history, offset, newest_feature: None };
        match member.psync(now, request) {
            Ok(PsyncAnswer::Continue(line)) => self.reply(conn, &format!("+{line}")),
            Ok(PsyncAnswer::FullSync { .. }) => {
                let history = String::from_utf8_lossy(history);
                if self.checker.could_go_on(s, &history, offset - 1, kept_from) {
                    let what = format!("server {s} refuses to go on with {history} at {offset}, which it has");
                    self.checker.fail(self.now, what);
                }
            }
            Err(error) => self.reply(conn, &format!("-{error}")),
        }
    }

    /// A replica has taken the role of its primary: it must have all writes. The exception is a replica that was meanwhile pointed at
    /// another server of the same history, which may have had less.
    fn judge_target(&mut self, s: usize, conn: ConnId, same_history: bool) {
        let giver = self.conns[conn].ends[0].server;
        let target = &self.servers[s];
        let free = self.servers[giver].is_forced || target.led_at >= self.servers[giver].gives_since && same_history;
        self.checker.judged.failovers += 1;
        if let Some(offered) = self.conns[conn].offered.filter(|_| !free) {
            let has = (s, target.data);
            self.checker.has_all(self.now, &self.tree, "a fail-over", giver, has, offered);
        }
        let from = &self.servers[giver];
        self.servers[s].took_from = Some((giver, from.run, from.gives_since));
    }

    pub(super) fn client_ended(&mut self, conn: ConnId) {
        let s = self.conns[conn].ends[1].server;
        // During a full sync the sending thread has the socket, and reports the end itself.
        if self.servers[s].clients.get(&conn).is_some_and(|client| client.transfer.is_none()) {
            self.forget_client(s, conn);
        }
    }

    fn forget_client(&mut self, s: usize, conn: ConnId) {
        self.servers[s].clients.remove(&conn);
        self.handle(s, member::Event::ClientGone(id_of(conn)));
    }

    pub(super) fn close_client(&mut self, s: usize, conn: ConnId) {
        self.close(conn, 1);
        self.servers[s].clients.remove(&conn);
        self.report(s, member::Event::ClientGone(id_of(conn)));
    }

    // Full syncs.

    pub(super) fn begin_transfers(&mut self, s: usize) {
        let (now, data_bytes, save_ms) = (self.clock(), self.plan.data_bytes, self.plan.save_ms);
        let server = &mut self.servers[s];
        let Some(member) = server.node.as_mut().map(DataNode::member_mut) else { return };
        let waiting: Vec<ReplicaId> =
            member.replicas().iter().filter(|(_, r)| r.is_waiting()).map(|(id, _)| id).collect();
        let mut begun_now = Vec::new();
        for id in waiting {
            let Some(begun) = member.begin_transfer(now, id) else { continue };
            let (history, offset) = member.position().expect("what is sent has a position");
            let header = if begun.by_mark { "$EOF:mark-\r\n".into() } else { format!("${data_bytes:0>9}\r\n") };
            let mut content = header.into_bytes();
            content.extend_from_slice(&server.data.to_bytes());
            content.extend_from_slice(history.as_str().as_bytes());
            content.extend_from_slice(&offset.to_le_bytes());
            content.extend_from_slice(&self.tables.through_snapshot(server.table).0.to_le_bytes());
            content.resize(content.len() + data_bytes - 4, b'd');
            if begun.by_mark {
                content.resize(content.len() + MARK_BYTES, b'm');
            }
            let mut pieces = VecDeque::from([begun.line.into_bytes()]);
            pieces.extend(content.chunks(content.len().div_ceil(4).min(PIECE_BYTES_MAX)).map(<[u8]>::to_vec));
            let ready_at = if begun.by_mark { self.now } else { self.now + save_ms };
            let transfer = Transfer { pieces, ready_at, by_file: !begun.by_mark, sent: 0, taken: self.now };
            let conn = id.number as ConnId;
            server.clients.entry(conn).or_default().transfer = Some(transfer);
            self.checker.judged.transfers += 1;
            begun_now.push(conn);
        }
        for conn in begun_now {
            self.plan_inside(s, 0, Inside::Transfer { conn });
        }
    }

    /// The thread that sends a full sync sends its next piece, or reports the end.
    pub(super) fn transfer(&mut self, s: usize, conn: ConnId) {
        let (now, buffer_bytes, piece_ms) = (self.now, self.plan.buffer_bytes, self.plan.piece_ms);
        let server = &mut self.servers[s];
        let Some(client) = server.clients.get_mut(&conn) else { return };
        let Some(transfer) = &mut client.transfer else { return };
        if now < transfer.ready_at {
            // While the file is being made the replica must see that its primary is alive.
            let after = (transfer.ready_at - now).min(1000);
            self.send(conn, 1, Parcel::Bytes(b"\n".to_vec()));
            return self.plan_inside(s, after, Inside::Transfer { conn });
        }
        let (end, replica) = (&self.conns[conn].ends[1], id_of(conn));
        let result = if !end.open {
            Err(TransferError::Failed("it ended".into()))
        } else if end.unread >= buffer_bytes {
            if now - transfer.taken <= server.settings.timeout_ms as u64 {
                return self.plan_inside(s, 10, Inside::Transfer { conn });
            }
            Err(TransferError::Stalled("it takes nothing".into()))
        } else if let Some(piece) = transfer.pieces.pop_front() {
            transfer.taken = now;
            transfer.sent += piece.len() as u64;
            let is_first = std::mem::take(&mut transfer.by_file);
            let bytes = piece.len() as u64;
            self.send(conn, 1, Parcel::Bytes(piece));
            self.report(s, member::Event::Replication(Event::TransferFlows { replica, bytes }));
            self.plan_inside(s, piece_ms, Inside::Transfer { conn });
            if is_first {
                self.give(s, Event::TransferSending { replica });
            }
            return;
        } else {
            Ok(transfer.sent)
        };
        client.transfer = None;
        self.give(s, Event::TransferEnded { replica, result });
    }

    // The stream.

    /// Puts a command into the stream that changes no data.
    pub(super) fn append(&mut self, s: usize, signal: Signal) {
        self.record(s, &signal.encode(UNIX_MS));
    }

    /// Puts changes into the stream, if there is one.
    pub(super) fn record(&mut self, s: usize, bytes: &[u8]) {
        let records = self.status(s).is_some_and(|status| status.records);
        if let Some(member) = self.servers[s].member_mut().filter(|_| records) {
            member.record(bytes);
        }
    }

    /// Sends a replica what the log has for it.
    pub(super) fn feed_replica(&mut self, s: usize, id: ReplicaId, may_flush: bool) {
        let (conn, feed_bytes) = (id.number as ConnId, self.plan.feed_bytes);
        let mut buf = std::mem::take(&mut self.spare);
        loop {
            let end = &mut self.conns[conn].ends[1];
            end.is_blocked = end.unread >= self.plan.buffer_bytes;
            let Server { node: Some(node), spill, .. } = &mut self.servers[s] else { break };
            let mut feeder = node.member_mut().feeder();
            if end.is_blocked {
                break;
            }
            match feeder.feed(id, may_flush, feed_bytes, &mut buf) {
                Feed::Nothing => break,
                Feed::Flush => {
                    self.let_go(conn);
                    break;
                }
                Feed::Stored { position, len } => {
                    let at = (position - spill.base) as usize;
                    buf.extend_from_slice(&spill.bytes[at..at + len]);
                    feeder.fed(id, len);
                }
                Feed::Bytes { more, keep_back } => {
                    let kept = &mut self.conns[conn].kept_back;
                    if kept.is_empty() && keep_back {
                        self.conns[conn].kept_since = self.now;
                        self.plan_at(self.now + KERNEL_MS, super::world::Happening::KernelLetsGo { conn });
                    }
                    self.conns[conn].kept_back.append(&mut buf);
                    // A slow link would otherwise deliver a whole backlog at once, after a long silence.
                    if !keep_back
                        || self.bandwidth(conn).is_some() && self.conns[conn].kept_back.len() >= PIECE_BYTES_MAX
                    {
                        self.let_go(conn);
                    }
                    if !more {
                        break;
                    }
                }
            }
        }
        buf.clear();
        self.spare = buf;
    }

    fn let_go(&mut self, conn: ConnId) {
        let kept = std::mem::take(&mut self.conns[conn].kept_back);
        if !kept.is_empty() {
            self.send(conn, 1, Parcel::Bytes(kept));
        }
    }

    /// The kernel's time limit flushes held bytes. A server that can run must have flushed them before.
    pub(super) fn kernel_lets_go(&mut self, conn: ConnId) {
        let this = &self.conns[conn];
        let (end, since) = (&this.ends[1], this.kept_since);
        if this.kept_back.is_empty() || !end.open || self.now < since + KERNEL_MS {
            return;
        }
        if !end.is_blocked && self.servers[end.server].hung_until < since {
            let (server, len) = (end.server, this.kept_back.len());
            self.checker.fail(self.now, format!("server {server} leaves {len} bytes of the stream with the kernel"));
        }
        self.let_go(conn);
    }

    /// Drops what nobody needs of the log, and moves what lies far back to the disk.
    pub(super) fn move_log_out(&mut self, s: usize) {
        let Server { node: Some(node), spill, spill_fails, .. } = &mut self.servers[s] else { return };
        let mut feeder = node.member_mut().feeder();
        feeder.set_can_spill(!*spill_fails);
        let Some(window) = feeder.trim() else { return };
        let log = feeder.log();
        let mut next = spill.base + spill.bytes.len() as u64;
        if spill.restarts != log.restarts()
            || next < log.first_in_memory()
            || log.first() == log.first_in_memory() && next == log.first_in_memory()
        {
            // Nothing of the log is in the file.
            *spill = Spill { base: log.first_in_memory(), bytes: Vec::new(), restarts: log.restarts() };
            next = spill.base;
        }
        let written = next;
        while next + window < log.end()
            && let Some(block) = log.lend(next)
        {
            spill.bytes.extend_from_slice(&block);
            next += block.len() as u64;
        }
        feeder.stored(written);
    }

    // Waiting for replicas.

    /// `WAIT` after a write.
    pub(super) fn wait(&mut self, s: usize, replicas: usize) {
        let server = &mut self.servers[s];
        let Some(offset) = server.member().map(Member::offset) else { return };
        server.waits.push(Wait { offset, data: server.data, replicas });
        self.look_at_waits(s);
        self.report(s, member::Event::AwaitsReplicas);
    }

    /// Answers each `WAIT` that has enough acknowledgements, and checks that the counted replicas have the data.
    fn look_at_waits(&mut self, s: usize) {
        let Server { node: Some(node), waits, .. } = &mut self.servers[s] else { return };
        let member = node.member();
        let mut answered = Vec::new();
        waits.retain(|wait| {
            let done =
                member.replicas().acknowledged().filter(|offset| *offset >= wait.offset).count() >= wait.replicas;
            if done {
                answered.push(*wait);
            }
            !done
        });
        for wait in answered {
            let Some(member) = self.servers[s].member() else { return };
            let counted = member.replicas().iter().filter(|(_, r)| r.has_all(wait.offset));
            for conn in counted.map(|(id, _)| id.number as ConnId).collect::<Vec<_>>() {
                self.must_have(s, conn, "WAIT", wait.data);
            }
        }
    }

    /// Checks that a replica has all of `data`, unless it has since crashed or copied another primary.
    pub(super) fn must_have(&mut self, s: usize, conn: ConnId, why: &str, data: super::data::Data) {
        let this = &self.conns[conn];
        let (end, replica) = (&this.ends[0], &self.servers[this.ends[0].server]);
        if end.run == replica.run && this.replaced == replica.replaced && replica.node.is_some() {
            self.checker.judged.waits += 1;
            let has = (end.server, replica.data);
            self.checker.has_all(self.now, &self.tree, why, s, has, data);
        }
    }
}
