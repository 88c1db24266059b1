//! Clients' calls, and the way of their replies through the commit gate. A reply counts as one byte of output.

use super::{Driver, Note};
use crate::quorum::listeners::Listener;
use crate::quorum::plan::Persistence;
use crate::quorum::store::{Command, KEYS, Version};
use crate::quorum::wire::{Parcel, Socket};
use crate::sharing::Planted;
use member::{Access, Event, Output, Reason, Refused, Writes};
use node::Host;
use node::round::RoundHost;
use repl::ReplicaId;
use std::collections::VecDeque;

/// What a reply lets its client know.
#[derive(Clone, Copy, Debug)]
pub enum Shows {
    /// Nothing that a group promises.
    Nothing,
    /// This version, under this record.
    Data(usize, Version),
    /// That the group has ended with this record.
    Closed(usize),
    /// The write of the suspended script, which has no version yet.
    Script,
}

/// Somebody who has connected.
#[derive(Debug)]
pub struct Session {
    pub socket: Socket,
    /// It is a peer or a replica.
    pub is_server: bool,
    /// It is a relay's link, whose bytes are with [`Relays`](crate::quorum::relays::Relays).
    pub is_link: bool,
    /// The writes of that link get receipts.
    pub has_receipts: bool,
    pub is_sentinel: bool,
    pub hears_hellos: bool,
    /// Its last command was `ASKING`.
    pub is_asking: bool,
    /// The turn of its `MIGRATE`.
    pub turn: Option<base::turns::Turn>,
    /// A sentinel's open transaction.
    pub queued: Option<Vec<Vec<Vec<u8>>>>,
    /// The commands that wait for the end of a pause.
    pub postponed: VecDeque<Parcel>,
    /// The server has told it that it is the primary.
    is_client: bool,
    /// The server was in a group at that time or since, so the promise covers its reads whatever becomes of the server,
    /// until an operator ends the group there.
    is_covered: bool,
    pub listener: Option<Listener>,
    /// The keys that it has read since they last changed.
    pub has_read: [bool; KEYS],
    output: VecDeque<(Parcel, Shows)>,
    /// How much of that the gate has seen.
    seen: usize,
    /// The rest has a message in it.
    has_new_message: bool,
}

impl Session {
    pub fn id(&self, slot: usize) -> ReplicaId {
        ReplicaId { number: self.socket.number(), slot: slot as u32 }
    }

    pub fn push_message(&mut self, shows: Shows) {
        self.output.push_back((Parcel::Message, shows));
        self.has_new_message = true;
    }

    fn output_between(&self, start: usize, end: usize) -> Output {
        Output { start, end, shared_bytes: 0, is_one_reply: false, has_receipts: self.has_receipts }
    }

    /// The last reply that is unsent.
    pub fn last_output(&self) -> Option<&Parcel> {
        self.output.back().map(|(parcel, _)| parcel)
    }

    /// What its unsent output shows.
    pub fn shown_mut(&mut self) -> impl Iterator<Item = &mut Shows> {
        self.output.iter_mut().map(|(_, shows)| shows)
    }
}

/// What happened to the data in this round.
#[derive(Clone, Copy, Debug)]
pub enum Change {
    /// The client in this slot has made a request.
    Request(usize, Access),
    /// The client in this slot has read these keys with one request.
    Reads(usize, [usize; 2]),
    /// Shared users or options have changed.
    Shared,
    /// This key has expired, or has changed without a request that gets a reply.
    Removal(u64),
    /// Clients have output that answers no request.
    Message,
}

impl Change {
    fn slot(self) -> Option<usize> {
        match self {
            Self::Request(slot, _) | Self::Reads(slot, _) => Some(slot),
            Self::Shared | Self::Removal(_) | Self::Message => None,
        }
    }
}

impl Driver<'_> {
    // Sessions.

    pub(super) fn open_session(&mut self, socket: Socket) {
        let session = Session {
            socket,
            is_server: false,
            is_link: false,
            has_receipts: false,
            is_sentinel: false,
            hears_hellos: false,
            is_asking: false,
            turn: None,
            queued: None,
            postponed: VecDeque::new(),
            is_client: false,
            is_covered: false,
            listener: None,
            has_read: [false; KEYS],
            output: VecDeque::new(),
            seen: 0,
            has_new_message: false,
        };

        // The gate would take the requests of a session that has ended in this round for those of the new one.
        let has_requests = |slot: usize| self.p.changes.iter().any(|change| change.slot() == Some(slot));
        match (0..self.p.sessions.len()).find(|slot| self.p.sessions[*slot].is_none() && !has_requests(*slot)) {
            Some(slot) => self.p.sessions[slot] = Some(session),
            None => self.p.sessions.push(Some(session)),
        }
    }

    pub(super) fn slot_of(&self, socket: Socket) -> Option<usize> {
        self.p.sessions.iter().position(|session| session.as_ref().is_some_and(|session| session.socket == socket))
    }

    pub(super) fn session(&mut self, slot: usize) -> &mut Session {
        self.p.sessions[slot].as_mut().expect("the session is open")
    }

    pub(super) fn close_session(&mut self, slot: usize) {
        if let Some(session) = self.p.sessions[slot].take() {
            self.wire.close(session.socket);
            self.client_gone(session.socket);
            self.handle(Event::ClientGone(session.id(slot)));
        }
    }

    /// Closes all but servers and links, after the output that the gate has seen and released.
    pub(super) fn close_clients(&mut self) {
        for slot in 0..self.p.sessions.len() {
            if let Some(session) =
                self.p.sessions[slot].as_mut().filter(|session| !session.is_server && !session.is_link)
            {
                session.output.truncate(session.seen);
                self.send_output(slot);
                self.close_session(slot);
            }
        }
    }

    // Calls.

    pub(super) fn tell_role(&mut self, slot: usize) {
        let (is_primary, is_bound) = (self.p.is_primary(), self.p.awaits_group || self.group().is_some());
        let session = self.session(slot);
        (session.is_client, session.is_covered) = (is_primary, is_primary && is_bound);
        let socket = session.socket;
        self.session(slot).listener = if is_primary { self.listener_at(socket) } else { None };
        self.p.outbox.push((socket, Parcel::Role { is_primary }));
    }

    /// An operator has ended the group on this primary. As in Redis, its clients stay when it takes another's data.
    pub(super) fn uncover_sessions(&mut self) {
        for session in self.p.sessions.iter_mut().flatten() {
            session.is_covered = false;
        }
    }

    pub(super) fn group(&self) -> Option<usize> {
        self.check.group_of(&self.p.store).filter(|_| !self.p.has_left)
    }

    /// Whether the stream must not grow.
    pub(super) fn is_paused(&self) -> bool {
        self.p.now_ms < self.p.paused_until_ms || self.status().hold().is_some()
    }

    pub(super) fn run_call(&mut self, slot: usize, number: u32) {
        let (command, status) = (self.check.history.calls[number as usize].command, self.status());
        let (key, is_asking) = (command.key().map(|key| key as u64), std::mem::take(&mut self.session(slot).is_asking));
        if let Some(detour) = command.key().and_then(|key| self.detour_of_call(key, command.is_write(), is_asking)) {
            let access = if command.is_write() { Access::Write(key) } else { Access::Read(key) };
            return self.answer_through_gate(slot, Note::Detour(number, detour), access);
        }
        if [Reason::Loading, Reason::NoQuorum].iter().any(|reason| status.has(*reason))
            || command.is_write() && matches!(status.writes(), Writes::Refuse(_))
        {
            self.session(slot).output.push_back((Parcel::Answer(number, None), Shows::Nothing));
            return self.p.changes.push(Change::Request(slot, Access::Nothing));
        }
        if self.p.awaits_group {
            self.check.fail(format!("server {} was started with quorum-voters, and serves outside a group", self.s));
        }
        let is_leader = self.p.is_primary() && self.group().is_some();
        self.session(slot).is_covered |= is_leader;
        if let Command::Get(key) = command {
            self.may_expire(key);
        }
        let is_covered = self.session(slot).is_covered;
        if let Some(key) = command.key()
            && (self.p.cluster.is_some() || self.machine.is_unconverted)
        {
            let (before, has_effect) = (self.check.trail_of(&self.p.store, key), self.p.store.is_changed_by(command));
            self.check.nodes.trails.extend(before, number, has_effect);
        }
        if let Some(group) = self.group().filter(|_| is_covered && self.plan.shares) {
            self.check.revocations.runs(number, group, &self.check.tables.users(self.p.store.table));
        }
        if let Some(cost) = self.p.next_write_cost.take_if(|_| command.is_write()) {
            self.check.costs.insert(number, cost);
        }
        self.charge(number);
        let only_reads = !command.is_write() || self.plan.has_footprints && !self.p.store.is_changed_by(command);
        let answer = self.run(command, number, is_covered);
        if let Some(key) = command.key().filter(|_| command.is_write()) {
            self.export_write(key);
        }
        if !command.is_write()
            && let Some(key) = command.key()
        {
            self.session(slot).has_read[key] = true;
        }
        let shown = if only_reads { self.last_change_read_by(command) } else { None };
        // Such a reply is also hidden from the invariants of the log, so that the one about deletions has to find it.
        let is_early = matches!(command, Command::Share(_)) && self.plan.planted == Some(Planted::ReplyBeforeCommit);
        let shows = if is_covered && !is_early { self.shows(shown) } else { Shows::Nothing };
        self.session(slot).output.push_back((Parcel::Answer(number, Some(answer)), shows));
        let access = match command {
            Command::Get(_) => Access::Read(key),
            Command::GetPair(first, second) => return self.p.changes.push(Change::Reads(slot, [first, second])),
            Command::SetIfAbsent(_) if only_reads => Access::Read(key),
            Command::Set(_)
            | Command::SetIfAbsent(_)
            | Command::Increment(_)
            | Command::Expire(_)
            | Command::Restore(..) => Access::Write(key),
            Command::Publish => {
                for session in self.p.sessions.iter_mut().flatten().filter(|session| session.is_client) {
                    session.push_message(shows);
                }
                self.publish_on_bus(shows);
                self.publish_to_links(number, shows);
                if self.plan.relaying.is_some_and(|relaying| relaying.commits_messages) {
                    Access::Message
                } else {
                    self.p.changes.push(Change::Message);
                    Access::Nothing
                }
            }
            // The server's gate knows writes by their commands, so the engine reports this reply as output that answers no request.
            Command::Share(_) => {
                if !is_early {
                    self.p.changes.extend([Change::Shared, Change::Message]);
                }
                Access::Nothing
            }
        };
        self.p.changes.push(Change::Request(slot, access));
    }

    fn last_change_read_by(&self, command: Command) -> Option<Version> {
        let changed = self.p.store.changed;
        let own = changed[command.key()?];
        let Command::GetPair(other, _) = command else { return Some(own) };
        Some(if self.check.tree.includes(own, changed[other]) { own } else { changed[other] })
    }

    /// Answers a request of a cluster's client that shows no data.
    pub(super) fn answer_through_gate(&mut self, slot: usize, note: Note, access: Access) {
        self.reply_through_gate(slot, Parcel::Cluster(note), access);
    }

    /// Answers any request that shows no data.
    pub(super) fn reply_through_gate(&mut self, slot: usize, reply: Parcel, access: Access) {
        self.session(slot).output.push_back((reply, Shows::Nothing));
        self.p.changes.push(Change::Request(slot, access));
    }

    /// What a reply shows: all data, unless it is a read of a key that last changed in the version `read`.
    pub(super) fn shows(&self, read: Option<Version>) -> Shows {
        match (self.p.closed_with.filter(|_| read.is_none()), self.group().and(self.p.store.record)) {
            (Some(record), _) => Shows::Closed(record),
            (None, Some(record)) => Shows::Data(record, read.unwrap_or(self.p.store.version)),
            (None, None) => Shows::Nothing,
        }
    }

    pub(super) fn run(&mut self, command: Command, number: u32, is_covered: bool) -> u64 {
        self.check.history.calls[number as usize].group = self.group().filter(|_| is_covered);
        self.check.history.run(number, self.check.tree.len(self.p.store.version));
        let before = self.p.store.version;
        let answer = self.p.store.run(&mut self.check.tree, command, number);
        if self.p.store.version != before {
            self.judge_change_after_freeze();
            self.p.has_written = true;
            let mut bytes = std::mem::take(&mut self.p.buffer);
            if let Command::Share(edit) = command {
                self.p.store.table = self.check.tables.edit(self.p.store.table, edit, number, &mut bytes);
            } else {
                command.encode(number, self.check.costs.get(&number).map_or(0, |cost| cost.bytes), &mut bytes);
            }
            self.record_receipt(number, answer, bytes.len());
            self.record(&bytes);
            bytes.clear();
            self.p.buffer = bytes;
            self.check.holds(self.s, self.p.store.version, false);
            if let Some(key) = command.key() {
                self.notify(key, if is_covered { self.shows(None) } else { Shows::Nothing });
            }
        }
        answer
    }

    /// Puts changes into the stream, if there is one.
    pub(super) fn record(&mut self, bytes: &[u8]) {
        if self.status().records && !self.p.member().is_replica() {
            self.p.node.member_mut().record(bytes);
        }
    }

    pub(super) fn expire_some_key(&mut self) {
        let key = self.wire.rng.below(KEYS as u64) as usize;
        self.may_expire(key);
    }

    /// Any key's time may be up at any moment.
    fn may_expire(&mut self, key: usize) {
        let is_due = self.plan.expires_one_in > 0 && self.wire.rng.below(self.plan.expires_one_in) == 0;
        let may = || {
            self.p.is_primary()
                && !self.is_paused()
                && ![Reason::NoQuorum, Reason::NoStorage].iter().any(|reason| self.status().has(*reason))
        };
        if is_due && self.p.store.values[key] != 0 && may() {
            let number = self.check.history.begin(Command::Expire(key));
            self.tell(|| format!("key {key} expires as call {number}"));
            self.run(Command::Expire(key), number, true);
            self.p.changes.push(Change::Removal(key as u64));
        }
    }

    // The gate.

    /// Shows the gate the new output, as the server's `hold_replies` does.
    pub(super) fn show_gate(&mut self) {
        let (now, boot_ms) = (self.now(), self.machine.boot_ms(self.wire.now));
        let super::Process { node, changes, sessions, .. } = self.p;
        if let Some(mut gate) = node.member_mut().commit(now, member::BootTime::from_ms(boot_ms), &mut Vec::new()) {
            let mut has_unprompted = false;
            for change in changes.iter() {
                match change {
                    Change::Removal(key) => gate.removed(Some(*key)),
                    Change::Message => has_unprompted = true,
                    Change::Shared => gate.users_changed(),
                    Change::Request(..) | Change::Reads(..) => {}
                }
            }
            let everything = gate.unprompted();
            if has_unprompted && !self.plan.has_footprints {
                gate.request(Access::Write(None));
            }

            for change in changes.iter() {
                let (slot, barrier) = match *change {
                    Change::Request(slot, access) => (slot, gate.request(access)),
                    Change::Reads(slot, keys) => (slot, gate.requests(keys.map(|key| Access::Read(Some(key as u64))))),
                    Change::Removal(_) | Change::Message | Change::Shared => continue,
                };
                if has_unprompted {
                    continue;
                }
                let has_only_replies =
                    |session: &&mut Session| session.seen < session.output.len() && !session.has_new_message;
                if let Some(session) = sessions[slot].as_mut().filter(has_only_replies) {
                    session.seen += 1;
                    gate.hold(
                        slot as u32,
                        barrier,
                        Output { is_one_reply: true, ..session.output_between(session.seen - 1, session.seen) },
                    );
                }
            }
            for (slot, session) in (0..).zip(sessions.iter()) {
                let Some(session) = session else { continue };
                let output = session.output_between(session.seen, session.output.len());
                if session.has_new_message {
                    gate.hold_message(slot, everything, output);
                } else if has_unprompted {
                    gate.hold(slot, everything, output);
                }
            }
        }
        changes.clear();
        for session in sessions.iter_mut().flatten() {
            session.seen = session.output.len();
            session.has_new_message = false;
        }
    }

    /// Drops output that must never leave. Unless an error can take its place, the connection is closed.
    pub(super) fn refuse(&mut self, Refused { client, output, closes }: Refused) {
        let slot = client as usize;
        let Some(session) = self.p.sessions[slot].as_mut() else { return };
        let closes = closes || session.is_link;
        let stays_in_step = !closes && output.is_one_reply && output.end == session.output.len();
        let mut refused = session.output.split_off(output.start.min(session.output.len()));
        let error = match refused.pop_front().filter(|_| !closes) {
            Some((Parcel::Answer(number, _) | Parcel::Cluster(Note::Detour(number, _)), _)) => {
                Some(Parcel::Answer(number, None))
            }
            Some((Parcel::Cluster(Note::Reply(_)), _)) => {
                Some(Parcel::Cluster(Note::Reply(::cluster::Reply::Error("NOQUORUM".into()))))
            }
            Some(_) | None => None,
        };
        session.output.extend(error.map(|error| (error, Shows::Nothing)));
        session.seen = session.output.len();
        if !stays_in_step {
            self.send_output(slot);
            self.close_session(slot);
        }
    }

    pub(super) fn send_all_output(&mut self) {
        let mut outbox = std::mem::take(&mut self.p.outbox);
        outbox.drain(..).for_each(|(socket, parcel)| self.send(socket, parcel));
        self.p.outbox = outbox;
        self.send_published();
        for slot in 0..self.p.sessions.len() {
            if self.p.sessions[slot].as_ref().is_some_and(|session| !session.output.is_empty()) {
                self.send_output(slot);
            }
        }
    }

    fn send_output(&mut self, slot: usize) {
        let (client, len) = (slot as u32, self.session(slot).output.len());
        let member = self.p.node.member_mut();
        let count = member.sendable(client).inspect(|count| member.shift_output(client, Some(*count))).unwrap_or(len);
        let Session { socket, is_link, .. } = *self.session(slot);
        for _ in 0..count {
            let (parcel, shows) = self.session(slot).output.pop_front().expect("the gate has seen it");
            self.judge_output(&parcel, shows);
            if !is_link {
                self.send(socket, parcel);
            }
        }
        if is_link && count > 0 {
            self.with_relays(|relays, around| relays.primary.release(around, socket, count));
        }
        self.session(slot).seen = len - count;
        self.session(slot).has_new_message = false;
    }

    /// Tells the checker of output that leaves.
    pub(super) fn judge_output(&mut self, parcel: &Parcel, shows: Shows) {
        // The script's write will follow the closing record. From there on only `appendfsync always` holds its messages.
        let syncs_each_write = self.machine.options.persistence == Persistence::Aof(aof::Fsync::Always);
        let shows = match (shows, self.p.closed_with) {
            (Shows::Script, Some(record)) if !syncs_each_write => Shows::Closed(record),
            _ => shows,
        };

        match shows {
            _ if self.has_crashed() => {}
            Shows::Nothing => {}
            Shows::Data(..) | Shows::Closed(_) if self.p.closed_with.is_some() && !self.p.has_answered => {
                if let Parcel::Answer(number, _) = *parcel {
                    self.check.called_off.push(number);
                }
            }
            Shows::Data(record, version) => {
                self.p.has_answered = true;
                if let Parcel::Answer(number, _) = *parcel {
                    self.check.reply_leaves(self.s, record, version);
                    self.check.judge_storage(self.s, record, number);
                } else {
                    self.check.message_leaves(self.s, record, version);
                }
            }
            Shows::Closed(record) => self.check.closed_reply_leaves(self.s, record),
            Shows::Script => self.check.message_leaves_script(self.s),
        }
    }
}
