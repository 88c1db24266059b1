//! The commands of other servers: replicas with their handshakes, full syncs and streams, and peers.

use super::{Driver, Input, Note, Snapshot};
use crate::quorum::faults::Moment;
use crate::quorum::recoveries::SourceFacts;
use crate::quorum::wire::{Parcel, Socket};
use member::quorum::{self, Introduction, PeerAnswer, PeerRequest};
use member::{Event, SyncRequest};
use node::Host;
use repl::{Feed, FieldFormat, PsyncAnswer, ReplicaId, TransferError};

fn number<T: std::str::FromStr>(word: &str) -> T {
    word.parse().unwrap_or_else(|_| panic!("{word:?} is no number"))
}

impl Driver<'_> {
    /// Runs a command of the batch, unless it has to wait for the end of a pause.
    pub(super) fn serve(&mut self, socket: Socket, parcel: Parcel) {
        let Some(slot) = self.slot_of(socket) else { return };
        if matches!(parcel, Parcel::End) {
            self.close_session(slot);
        } else if !self.session(slot).postponed.is_empty() || self.must_wait(&parcel) {
            self.session(slot).postponed.push_back(parcel);
        } else {
            self.execute(slot, parcel);
        }
    }

    fn must_wait(&self, parcel: &Parcel) -> bool {
        if self.p.script.is_some() && matches!(parcel, Parcel::Call(_) | Parcel::Cluster(_)) {
            return true;
        }
        if let Parcel::Call(number) = parcel {
            let command = self.check.history.calls[*number as usize].command;
            let is_held = command.key().is_some_and(|key| self.holds_key(key, command.is_write()));
            return is_held || (command.is_write() && self.is_paused()) || self.status().holds_reads();
        }
        let is_write = matches!(parcel, Parcel::Command(args) if args[0] == b"PUBLISH")
            || matches!(parcel, Parcel::Cluster(note) if note.is_write());
        is_write && self.is_paused()
    }

    /// A peer's request is postponed only for a store of the voter file.
    fn may_resume(&self, parcel: &Parcel) -> bool {
        if matches!(parcel, Parcel::Peer(_)) { !self.p.is_storing() } else { !self.must_wait(parcel) }
    }

    /// Whether a command of a cluster's client need wait no longer. A node may end that wait at the end of its round.
    pub(super) fn can_resume(&self) -> bool {
        let mut waiting = self.p.sessions.iter().flatten().filter_map(|session| session.postponed.front());
        self.p.cluster.is_some() && waiting.any(|parcel| self.may_resume(parcel))
    }

    pub(super) fn resume_postponed(&mut self) {
        for slot in 0..self.p.sessions.len() {
            while self.p.sessions[slot].as_ref().and_then(|s| s.postponed.front()).is_some_and(|p| self.may_resume(p)) {
                let parcel = self.session(slot).postponed.pop_front().expect("it was just seen");
                self.execute(slot, parcel);
            }
        }
    }

    fn execute(&mut self, slot: usize, parcel: Parcel) {
        match parcel {
            Parcel::AskRole => self.tell_role(slot),
            Parcel::Call(number) if self.begin_script(slot, number) => {}
            Parcel::Call(number) => self.run_call(slot, number),
            Parcel::Command(args) => self.serve_sentinel(slot, args),
            Parcel::Cluster(note) => self.serve_note(slot, note),
            Parcel::Local(note) => self.serve_local(slot, note),
            Parcel::Peer(words) => self.answer_peer(slot, &words),
            Parcel::Ack { holding, epoch, priority, received } => {
                let replica = self.session(slot).id(slot);
                self.handle(Event::ReplicaAcknowledged(replica, holding.offset as i64));
                if priority != repl::PRIORITY {
                    let ip = self.seen_ip(slot);
                    self.p.node.member_mut().contact_mut(replica, &ip).priority = Some(priority);
                }
                if let Some(epoch) = epoch {
                    self.handle(Event::Quorum(quorum::Event::Acknowledged { replica, holding, epoch }));
                }
                if let Some(offset) = received {
                    self.handle(Event::Quorum(quorum::Event::Arriving { replica, offset }));
                }
            }
            Parcel::Bytes(bytes) => {
                let (mut parser, mut rest) = (std::mem::take(&mut self.p.parser), bytes.as_slice());
                while let Some(args) = parser.first(rest) {
                    let words: Vec<&str> = args.iter().map(|word| str::from_utf8(word).expect("plain text")).collect();
                    if let Some(line) = self.shake_hands(slot, &words) {
                        let socket = self.session(slot).socket;
                        self.send(socket, Parcel::Bytes(format!("{line}\r\n").into_bytes()));
                    }
                    rest = &rest[args.raw().len()..];
                }
                self.p.parser = parser;
            }
            Parcel::Syn
            | Parcel::SynAck
            | Parcel::End
            | Parcel::Snapshot(_)
            | Parcel::Reply(_)
            | Parcel::Role { .. }
            | Parcel::Answer(..)
            | Parcel::Relay(_)
            | Parcel::Message => unreachable!("{parcel:?} is no command"),
        }
    }

    fn seen_ip(&mut self, slot: usize) -> String {
        let socket = self.session(slot).socket;
        self.wire.ip_at(socket.peer()).to_string()
    }

    // Peers.

    fn answer_peer(&mut self, slot: usize, words: &[String]) {
        let seen_ip = &self.seen_ip(slot);
        let arguments: Vec<&[u8]> = words[1..].iter().map(String::as_bytes).collect();
        let request = PeerRequest { words: &arguments, seen_ip, has_right: true };
        let line = loop {
            match self.change(|member, now| member.answer_peer(now, request)) {
                PeerAnswer::Line(line) => break format!("+{line}"),
                PeerAnswer::Error(error) => break format!("-{error}"),
                PeerAnswer::AfterStore(text) => self.store_voter_file(Some(text)),
                PeerAnswer::Later => return self.session(slot).postponed.push_front(Parcel::Peer(words.to_vec())),
            }
        };
        if !line.starts_with("+ALIVE")
            && !line.starts_with("+PEERS")
            && !["BUSY", "CHECK", "STANDBY"].contains(&&*words[1])
        {
            self.tell(|| format!("to {seen_ip}: {} -> {line}", words.join(" ")));
        }
        if !self.has_crashed() {
            self.judge_answer(words, &line);
        }
        let session = self.session(slot);
        session.is_server = true;
        let socket = session.socket;
        self.p.outbox.push((socket, Parcel::Bytes(line.into_bytes())));
        self.check.calls.insert((self.wire.node(socket.peer()), self.id()));
    }

    fn judge_answer(&mut self, request: &[String], line: &str) {
        let id = |word| u64::from_str_radix(word, 16).expect("an id is hexadecimal");
        if let Some((_, voter)) = line.strip_prefix("+ALIVE ").and_then(|rest| rest.split_once(' ')) {
            self.check.supports(&self.p.store, id(voter), number(&request[3]), None);
        } else if line.starts_with("+PROMISE ") {
            // +PROMISE <ms> <group> <id> <promised> <epoch> <offset> …
            let words: Vec<&str> = line.split(' ').collect();
            let position = (number(words[5]), number(words[6]));
            self.check.promises(&self.p.store, id(words[3]), number(&request[3]), &request[4], position);
            self.reach(Moment::Promise);
        }
    }

    // Replicas.

    /// Runs a command of a handshake, and returns its reply unless a full sync follows.
    fn shake_hands(&mut self, slot: usize, words: &[&str]) -> Option<String> {
        let (client, seen_ip) = (self.session(slot).id(slot), &self.seen_ip(slot));
        Some(match words {
            ["PING" | "PSYNC", ..] if self.p.member().loading().hides_data() => "-LOADING the data is not there".into(),
            ["PING"] if self.status().has(member::Reason::AofFailed) => "-MISCONF the disk fails".into(),
            ["PING"] => "+PONG".into(),
            ["CLUSTER", "MYID"] => format!("$40\r\n{}", self.p.node.cluster()?.myself().id()),
            ["PSYNC", ..] if self.p.node.cluster().is_some_and(|core| !core.serves_replicas()) => {
                format!("-{}", member::SyncError::StartedEmpty)
            }
            ["REPLCONF", "quorum", _] if self.machine.is_other_product => "-ERR Unrecognized REPLCONF option".into(),
            ["REPLCONF", "quorum", state] => {
                let own_ip = &self.wire.ip(self.s).to_string();
                let introduction = Introduction { state: state.as_bytes(), seen_ip, own_ip, has_right: true };
                let answer = self.change(|member, now| member.introduce(now, client, introduction));
                let report = self.p.report();
                if report.has_data {
                    let facts = SourceFacts { store: self.p.store, has_committed: report.is_record_committed };
                    let replica = self.session(slot).socket.peer();
                    self.check.recoveries.sources.insert(replica.number(), facts);
                }
                let is_of_group = !state.starts_with('-') && !state.contains("closed");
                self.p.has_met_group |= is_of_group && answer.is_ok() && self.p.store.record.is_none();
                answer.map_or_else(|error| format!("-{error}"), |state| format!("+{state}"))
            }
            ["REPLCONF", options @ ..] => {
                let contact = self.p.node.member_mut().contact_mut(client, seen_ip);
                for option in options.chunks(2) {
                    match option {
                        ["listening-port", port] => contact.port = number(port),
                        ["ip-address", host] => contact.announced_ip = (*host).into(),
                        ["version", version] => contact.field_format = FieldFormat::of_version(version.as_bytes()),
                        ["zone", zone] => contact.zone = (*zone).into(),
                        ["node-id", id] => contact.node_id = id.as_bytes().try_into().ok(),
                        ["site", site] => contact.site = Some((*site).into()),
                        ["capa", "eof"] => contact.capabilities.eof = true,
                        ["capa", "psync2"] => contact.capabilities.psync2 = true,
                        ["capa", "history"] => contact.capabilities.history = true,
                        ["capa", "replid2"] => contact.capabilities.replid2 = true,
                        _ => {}
                    }
                }
                "+OK".into()
            }
            ["PSYNC", id, offset, rest @ ..] => {
                let request =
                    SyncRequest { client, seen_ip, id: id.as_bytes(), offset: number(offset), newest_feature: None };
                let answer = self.change(|member, now| {
                    if !rest.is_empty() {
                        member.take_over(now, id.as_bytes())?;
                    }
                    member.psync(now, request)
                });
                self.session(slot).is_server = answer.is_ok();
                match answer {
                    Ok(PsyncAnswer::Continue(line)) => {
                        let replica = self.session(slot).socket.peer();
                        if self.check.group_of(&self.p.store).is_some() && self.wire.is_open(replica) {
                            self.check.resumes(self.wire.node(replica), &self.p.store);
                        }
                        format!("+{line}")
                    }
                    Ok(PsyncAnswer::FullSync { .. }) => {
                        let replica = self.session(slot).socket.peer();
                        let held = self.p.member().first_resumable()..=self.p.member().offset();
                        self.check.judge_refusal(self.wire.node(replica), replica.number(), &self.p.store, held);
                        return None;
                    }
                    Err(error) => format!("-{error}"),
                }
            }
            _ => unreachable!("no replica sends {words:?}"),
        })
    }

    fn socket_of(&self, replica: ReplicaId) -> Option<Socket> {
        let session = self.p.sessions[replica.slot as usize].as_ref();
        session.map(|session| session.socket).filter(|socket| socket.number() == replica.number)
    }

    pub(super) fn close_replica(&mut self, replica: ReplicaId) {
        if self.socket_of(replica).is_some() {
            self.close_session(replica.slot as usize);
        }
    }

    pub(super) fn keep_alive(&mut self, replica: ReplicaId) {
        let is_waiting = self.p.member().replicas().get(replica).is_some_and(repl::Progress::is_waiting);
        if let Some(socket) = self.socket_of(replica).filter(|_| is_waiting) {
            self.send(socket, Parcel::Bytes(b"\n".to_vec()));
        }
    }

    pub(super) fn begin_transfers(&mut self) {
        let replicas = self.p.member().replicas().iter();
        for replica in replicas.filter(|(_, progress)| progress.is_waiting()).map(|(id, _)| id).collect::<Vec<_>>() {
            if self.socket_of(replica).is_some()
                && let Some(transfer) = self.change(|member, now| member.begin_transfer(now, replica))
            {
                let snapshot = Box::new(self.snapshot());
                self.p.held_transfers.push((replica, transfer.line, snapshot));
                if !transfer.is_held {
                    self.release_transfer(replica);
                }
            }
        }
    }

    pub(super) fn release_transfer(&mut self, replica: ReplicaId) {
        let held = self.p.held_transfers.extract_if(.., |(id, ..)| *id == replica).next();
        let (Some((_, line, snapshot)), Some(socket)) = (held, self.socket_of(replica)) else { return };
        self.send(socket, Parcel::Bytes(line.into_bytes()));
        if let Some(list) = self.p.node.cluster().map(cluster::Cluster::open_slots) {
            self.send(socket, Parcel::Cluster(Note::OpenSlots(list)));
        }
        self.later(self.plan.snapshot_ms, Input::Sent(socket, snapshot));
    }

    pub(super) fn end_transfer(&mut self, socket: Socket, snapshot: Box<Snapshot>) {
        let Some(slot) = self.slot_of(socket) else { return };
        let (replica, is_open) = (self.session(slot).id(slot), self.wire.is_open(socket));
        self.send(socket, Parcel::Snapshot(snapshot));
        let result = if is_open { Ok(1) } else { Err(TransferError::Failed("it ended".into())) };
        self.give(repl::Event::TransferEnded { replica, result });
    }

    pub(super) fn send_log(&mut self, may_flush: bool) {
        let mut is_cut = false;
        let mut last = None;
        while let Some(replica) = self.p.node.member_mut().feeder().next_due(last, may_flush) {
            last = Some(replica);
            let Some(socket) = self.socket_of(replica) else { continue };
            loop {
                // Small pieces let a replica get a part of what one round has appended.
                let (mut bytes, most) = (Vec::new(), if self.wire.rng.below(8) == 0 { 50 } else { usize::MAX });
                match self.p.node.member_mut().feeder().feed(replica, may_flush, most, &mut bytes) {
                    Feed::Nothing | Feed::Flush => break,
                    Feed::Stored { position, len } => match self.read_from_files(replica, position, len) {
                        Some(bytes) if !self.has_crashed() => self.wire.send_stream(socket, &bytes),
                        Some(_) => {}
                        None => break self.close_replica(replica),
                    },
                    Feed::Bytes { more, .. } => {
                        let has_cut = self.send_stream(socket, &bytes);
                        is_cut |= has_cut;
                        if !more || has_cut {
                            break;
                        }
                    }
                }
            }
        }

        if is_cut && !self.has_crashed() {
            self.crash_at_receipt();
        }
    }
}
