//! The replica's end of replication: its link to the primary, full syncs, and running the stream.

use super::conn::{Conn, ConnId, Parcel};
use super::data::{Data, Item, Parsed, parse};
use super::serve::{HEADER_BYTES, MARK_BYTES, POSITION_BYTES};
use super::server::{DataFile, Link, Reader, Reception, Stream, address, server_at};
use super::world::{Inside, World};
use crate::replication::erasure::Replaced;
use crate::sharing::TableId;
use member::Member;
use node::DataNode;
use repl::{DataPolicy, Event, Identity, LinkState, OldData, ReplicationId, Stage};

/// Writes that nobody has made have numbers from here on.
const DAMAGE: u32 = 1 << 31;

impl World {
    pub(super) fn connect(&mut self, s: usize, attempt: u64) {
        let (conn, server) = (self.conns.len(), &mut self.servers[s]);
        let Some((host, _)) = server.member().and_then(|member| member.primary()) else { return };
        let primary = server_at(host).expect("everybody follows a server of this world");
        server.link = Some(Link { conn, attempt, reader: Reader::Node });
        self.conns.push(Conn::new(s, server.run, primary, server.replaced));
        self.send(conn, 0, Parcel::Syn);
    }

    /// The server and the attempt that a connection was made for, if it is still wanted.
    fn link_of(&self, conn: ConnId) -> Option<(usize, u64)> {
        let s = self.conns[conn].ends[0].server;
        let link = self.servers[s].link.as_ref().filter(|link| link.conn == conn)?;
        Some((s, link.attempt))
    }

    pub(super) fn link_opened(&mut self, conn: ConnId) {
        if let Some((s, attempt)) = self.link_of(conn) {
            let identity = Identity {
                port: super::server::PORT,
                version: "7.2.4".into(),
                group_name: self.group_name,
                ..Identity::default()
            };
            self.give(s, Event::LinkOpened { attempt, identity: Box::new(identity) });
        }
    }

    pub(super) fn send_to_primary(&mut self, s: usize, attempt: u64, bytes: Vec<u8>) {
        let server = &self.servers[s];
        let Some(link) = server.link.as_ref().filter(|link| link.attempt == attempt) else { return };
        let conn = link.conn;
        if bytes.windows(8).any(|word| word == b"FAILOVER") {
            self.conns[conn].offered = Some(server.data);
        }
        self.send(conn, 0, Parcel::Bytes(bytes));
        let soon = self.rng.below(3);
        self.plan_inside(s, soon, Inside::Sent { attempt });
    }

    pub(super) fn acknowledge(&mut self, s: usize) {
        let server = &self.servers[s];
        if let (Some(member), Some(Link { conn, reader: Reader::Stream(_), .. })) = (server.member(), &server.link) {
            let (conn, mut bytes) = (*conn, Vec::new());
            let offset = member.offset().to_string();
            resp::encode_command(&mut bytes, [&b"REPLCONF"[..], b"ACK", offset.as_bytes()].into_iter());
            self.send(conn, 0, Parcel::Bytes(bytes));
        }
    }

    pub(super) fn link_ended(&mut self, conn: ConnId) {
        let Some((s, attempt)) = self.link_of(conn) else { return };
        let failed = self.rng.below(2) == 0;
        let event = match &self.servers[s].link.as_ref().expect("it is there").reader {
            Reader::Node if failed => Event::LinkFailed { attempt },
            Reader::Node | Reader::Stream(_) => Event::LinkClosed { attempt, error: None },
            // The data is whole, and the end is seen once it is built.
            Reader::Reception(reception) if reception.whole.is_some() => return,
            Reader::Reception(_) => Event::ReceptionFailed { attempt, error: "it ended".into(), lasting: false },
        };
        self.give(s, event);
    }

    /// A thread or a queue delivers an event of an abandoned attempt. The member must ignore it.
    pub(super) fn tell_late_news(&mut self, s: usize, attempt: u64) {
        let event = match self.rng.below(5) {
            0 => Event::LinkFailed { attempt },
            1 => Event::LinkClosed { attempt, error: Some("late".into()) },
            2 => Event::LinkSent { attempt },
            3 => Event::LinkData { attempt, bytes: b"+CONTINUE\r\n".to_vec() },
            _ => Event::ReceptionFailed { attempt, error: "late".into(), lasting: true },
        };
        self.give(s, event);
    }

    pub(super) fn link_bytes(&mut self, conn: ConnId, bytes: Vec<u8>) {
        let Some((s, attempt)) = self.link_of(conn) else { return };
        match &mut self.servers[s].link.as_mut().expect("it is there").reader {
            Reader::Node => self.give(s, Event::LinkData { attempt, bytes }),
            Reader::Reception(reception) => {
                reception.input.extend_from_slice(&bytes);
                reception.heard = self.now;
                self.receive_more(s);
            }
            Reader::Stream(stream) => {
                stream.input.extend_from_slice(&bytes);
                self.run_stream(s);
            }
        }
    }

    // A full sync.

    pub(super) fn take_over(&mut self, s: usize, attempt: u64) {
        let (now, server) = (self.clock(), &mut self.servers[s]);
        let Some(member) = server.node.as_mut().map(DataNode::member_mut) else { return };
        let (is_empty, had) = (server.data == Data::EMPTY, member.position());
        let was_answering = !member.status(now.ms).loading.hides_data();
        let Some(begun) = member.begin_reception(now, attempt, is_empty) else {
            return;
        };
        let link = server.link.as_mut().expect("an attempt that is wanted has a connection");
        let conn = link.conn;
        let replaced = Replaced::new(server.data, server.unloaded, &begun, server.is_ordered);
        let repl::Reception { input, old_data, .. } = begun.sync;
        link.reader =
            Reader::Reception(Reception { input, old_data, replaced, whole: None, by_mark: false, heard: self.now });
        let comes = match member.link().map(repl::Link::state) {
            Some(LinkState::Receiving { offer, .. }) => Some(offer.history.id),
            _ => None,
        };
        if old_data == OldData::Served && had.map(|had| had.0) != comes {
            self.checker.fail(self.now, format!("server {s} serves data of another history as if it were current"));
        }
        if old_data == OldData::Absent && !is_empty {
            self.checker.fail(self.now, format!("server {s} takes its data for none"));
        }
        let answers_as_redis = is_empty && was_answering && server.settings.data_policy == DataPolicy::Disabled;
        if answers_as_redis && member.status(now.ms).loading.hides_data() {
            self.checker.fail(self.now, format!("the empty server {s} answers LOADING before its data has arrived"));
        }
        if old_data == OldData::Dropped {
            if !is_empty && server.settings.data_policy != DataPolicy::FlushBeforeLoad {
                self.checker.fail(self.now, format!("server {s} gives up its data before it has other data"));
            }
            self.replace_data(s, conn, Data::EMPTY, TableId::EMPTY);
        }
        self.end_round(s);
        self.receive_more(s);
    }

    /// The full sync on this connection replaces the data.
    fn replace_data(&mut self, s: usize, conn: ConnId, data: Data, table: TableId) {
        self.servers[s].replace_data(data, table);
        self.conns[conn].replaced = self.servers[s].replaced;
    }

    /// Checks whether the full sync has arrived whole.
    fn receive_more(&mut self, s: usize) {
        let data_bytes = self.plan.data_bytes;
        let Some(Link { attempt, reader: Reader::Reception(reception), .. }) = &mut self.servers[s].link else {
            return;
        };
        let (attempt, input) = (*attempt, &mut reception.input);
        if reception.whole.is_some() {
            if reception.by_mark {
                self.checker.fail(self.now, format!("the stream reaches server {s}, which takes it for data"));
            }
            return;
        }
        // Signs of life come before the data.
        let begin = input.iter().position(|byte| *byte != b'\n').unwrap_or(input.len());
        input.drain(..begin);
        if input.len() < HEADER_BYTES {
            return;
        }
        reception.by_mark = input.starts_with(b"$EOF:");
        let end = HEADER_BYTES + POSITION_BYTES + data_bytes + if reception.by_mark { MARK_BYTES } else { 0 };
        if input.len() < end {
            return;
        }
        if reception.by_mark && input.len() > end {
            self.checker.fail(self.now, format!("the stream reaches server {s} before it has seen the mark"));
            return;
        }
        let data = Data::from_bytes(input[HEADER_BYTES..HEADER_BYTES + 4].try_into().expect("four bytes"));
        let table = input[HEADER_BYTES + POSITION_BYTES..][..4].try_into().expect("four bytes");
        reception.whole = Some((data, TableId(u32::from_le_bytes(table))));
        match self.servers[s].refuses_data.take() {
            Some(lasting) => self.give(s, Event::ReceptionFailed { attempt, error: "unknown content".into(), lasting }),
            None => self.plan_inside(s, 0, Inside::Received { attempt }),
        }
    }

    pub(super) fn received(&mut self, s: usize, attempt: u64) {
        let load_ms = self.plan.load_ms;
        let server = &mut self.servers[s];
        let Some(Link { conn, attempt: ours, reader: Reader::Reception(reception) }) = &mut server.link else { return };
        if *ours != attempt {
            return;
        }
        let (conn, (data, table)) = (*conn, reception.whole.expect("it was received"));
        if let Some(what) = reception.replaced.judge(&self.tree, s, data, None) {
            self.checker.fail(self.now, what);
        }
        if reception.old_data == OldData::Kept {
            // The file that was received is the newest data file; it says where its data stands.
            let said = &reception.input[HEADER_BYTES + 4..];
            let id = ReplicationId::parse(&said[..40]).expect("forty digits");
            let offset = u64::from_le_bytes(said[40..48].try_into().expect("eight bytes"));
            server.file = Some(DataFile { data, table, position: Some((id, offset)) });
            if server.member_mut().is_some_and(|member| member.data_is_whole(attempt)) {
                server.unloaded = Some(data);
                self.replace_data(s, conn, Data::EMPTY, TableId::EMPTY);
                self.end_round(s);
            }
        }
        self.plan_inside(s, load_ms, Inside::Built { attempt });
    }

    pub(super) fn built(&mut self, s: usize, attempt: u64) {
        let (now, data_bytes) = (self.clock(), self.plan.data_bytes);
        let server = &mut self.servers[s];
        if !server.member_mut().is_some_and(|member| member.data_is_built(now, attempt, None)) {
            return;
        }
        let link = server.link.as_mut().expect("an attempt that is wanted has a connection");
        let Reader::Reception(reception) = &mut link.reader else { unreachable!("it was received") };
        let (conn, (data, table)) = (link.conn, reception.whole.expect("it was received"));
        let mark = if reception.by_mark { MARK_BYTES } else { 0 };
        let input = reception.input.split_off(HEADER_BYTES + POSITION_BYTES + data_bytes + mark);
        link.reader = Reader::Stream(Stream { input, transaction: None });
        server.unloaded = None;
        server.is_ordered = false;
        self.replace_data(s, conn, data, table);
        self.checker.loaded_snapshot(s);
        self.servers[s].full_syncs += 1;
        self.end_round(s);
        self.run_stream(s);
        if !self.conns[conn].ends[0].open {
            self.link_ended(conn);
        }
    }

    /// Fails a full sync whose primary has been silent for `repl-timeout`.
    pub(super) fn watch_reception(&mut self, s: usize) {
        let server = &self.servers[s];
        if let Some(Link { attempt, reader: Reader::Reception(reception), .. }) = &server.link
            && reception.whole.is_none()
            && self.now - reception.heard > server.settings.timeout_ms as u64
        {
            let attempt = *attempt;
            let event = Event::ReceptionFailed { attempt, error: "it is silent".into(), lasting: false };
            self.report(s, member::Event::Replication(event));
        }
    }

    // The stream.

    pub(super) fn stream(&mut self, s: usize, attempt: u64, rest: Vec<u8>) {
        if let Some(link) = self.servers[s].link.as_mut().filter(|link| link.attempt == attempt) {
            link.reader = Reader::Stream(Stream { input: rest, transaction: None });
            self.servers[s].is_ordered = false;
            self.checker.judged.partial_syncs += 1;
            self.plan_inside(s, 0, Inside::Resume { attempt });
        }
    }

    /// Runs the commands that are whole.
    pub(super) fn run_stream(&mut self, s: usize) {
        let now_ms = self.clock().ms;
        let server = &mut self.servers[s];
        let (Some(node), Some(Link { reader: Reader::Stream(stream), .. })) = (&mut server.node, &mut server.link)
        else {
            return;
        };
        let member = node.member_mut();
        // Only a member of a commit quorum reports how many bytes have arrived.
        member.heard_primary(now_ms, 0);
        let (mut at, mut asked) = (0, false);
        while let Parsed::Item(item, len) = parse(&stream.input[at..]) {
            let bytes = &stream.input[at..at + len];
            at += len;
            match (item, &mut stream.transaction) {
                (Item::Write(number), Some(waiting)) => waiting.push(number),
                (Item::Write(number), None) => server.data = self.tree.after(server.data, number),
                (Item::Shared(number, record_bytes), _) => {
                    server.data = self.tree.after(server.data, number);
                    server.table = self.tables.follow(server.table, number, &bytes[len - 2 - record_bytes..len - 2]);
                }
                (Item::Begin, waiting) => *waiting = Some(Vec::new()),
                (Item::End, waiting) => {
                    for number in waiting.take().unwrap_or_default() {
                        server.data = self.tree.after(server.data, number);
                    }
                }
                (Item::AskAcknowledgement, _) => asked = true,
                (Item::Heartbeat, _) => {}
            }
            member.receive(bytes, stream.transaction.is_some());
        }
        if parse(&stream.input[at..]) == Parsed::Alien {
            self.checker.fail(self.now, format!("the stream of server {s} holds what nobody has written"));
        }
        stream.input.drain(..at);
        if asked {
            self.acknowledge(s);
        }
        self.end_round(s);
    }

    /// A replica finds garbage in its stream, and the command before it has already damaged the data.
    pub(super) fn break_stream(&mut self, s: usize) {
        let has_stream = |world: &Self| matches!(world.servers[s].link, Some(Link { reader: Reader::Stream(_), .. }));
        if !has_stream(self) {
            return;
        }
        // A server runs its stream inside a round, so what is due at the round's beginning meets undamaged data.
        self.wake(s);
        if !has_stream(self) {
            return self.end_round(s);
        }
        let server = &mut self.servers[s];
        let damaged = self.tree.after(server.data, DAMAGE + self.next_write);
        server.replace_data(damaged, server.table);
        self.give(s, Event::StreamBroken { what: "something else".into() });
    }

    /// `REPLICAOF`, which is refused during a start or a failover. Returns whether it succeeded.
    pub(crate) fn repoint(&mut self, s: usize, follows: Option<usize>, by_sentinel: bool) -> bool {
        self.wake(s);
        let (now, server) = (self.clock(), &mut self.servers[s]);
        let is_free = |member: &&mut Member| !member.is_starting() && member.failover_stage() == Stage::None;
        let Some(member) = server.member_mut().filter(is_free) else { return false };
        match follows.map(|primary| (address(primary), super::server::PORT)) {
            Some(primary) if member.primary() == Some(&primary) => return true,
            Some(primary) => {
                member.handle(now, member::Event::Follow(primary));
                if !by_sentinel {
                    member.handle(now, member::Event::OperatorChosePrimary);
                }
                server.is_ordered = !by_sentinel;
            }
            None if member.promote(now, by_sentinel).is_err() => return false,
            None => {}
        }
        server.led_at = self.now;
        self.end_round(s);
        true
    }
}
