//! The link to the primary: the handshake, a full sync, the stream and its acknowledgements.

use super::{Driver, Input, Note, Snapshot};
use crate::quorum::faults::Moment;
use crate::quorum::standbys::{Claim, UNIX_ORIGIN_MS};
use crate::quorum::store::{Command, Store, Version, ancestry_in, awaits_exec, record_in};
use crate::quorum::wire::{Parcel, Socket};
use crate::replication::PORT;
use crate::replication::erasure::Replaced;
use member::{Event, quorum};
use node::Host;
use node::round::RoundHost;
use repl::{Action, Identity, OldData};

/// Who reads what comes from the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reader {
    Handshake,
    /// A thread takes the socket over before the batch.
    Announced,
    /// That thread, since this time of the steady clock.
    Reception(OldData, i64),
    /// The same, which has received everything and builds the data.
    Builder,
    Stream,
}

#[derive(Debug)]
pub struct Link {
    pub socket: Socket,
    attempt: u64,
    reader: Reader,
    snapshot: Option<Box<Snapshot>>,
    /// The data that it replaces, and the group of that data.
    replaced: (Replaced, Option<usize>),
    /// The open slots that come with it in a cluster.
    open_slots: String,
    /// The stream as far as it has not run.
    input: Vec<u8>,
    /// The connection has ended behind that input.
    has_ended: bool,
}

impl Driver<'_> {
    pub(super) fn give(&mut self, event: repl::Event) {
        self.handle(Event::Replication(event));
    }

    fn link_of(&mut self, attempt: u64) -> Option<&mut Link> {
        self.p.link.as_mut().filter(|link| link.attempt == attempt)
    }

    pub(super) fn replicate(&mut self, action: Action) {
        match action {
            Action::Log { text, .. } => self.tell(|| text),
            Action::Connect { attempt } => {
                let Some((host, _)) = self.p.member().primary() else { return };
                let socket = self.wire.dial(self.s, host);
                let (reader, input) = (Reader::Handshake, Vec::new());
                self.p.link = Some(Link {
                    socket,
                    attempt,
                    reader,
                    snapshot: None,
                    replaced: (Replaced::NOTHING, None),
                    open_slots: String::new(),
                    input,
                    has_ended: false,
                });
            }
            Action::Send { attempt, bytes } => {
                if let Some(socket) = self.link_of(attempt).map(|link| link.socket) {
                    if bytes.starts_with(b"*3\r\n$5\r\nPSYNC\r\n") {
                        self.note_psync(socket);
                    }
                    self.send(socket, Parcel::Bytes(bytes));
                    self.give(repl::Event::LinkSent { attempt });
                }
            }
            Action::Receive { attempt } => {
                if let Some(link) = self.link_of(attempt) {
                    link.reader = Reader::Announced;
                }
            }
            Action::Stream { attempt, rest } => {
                if let Some(link) = self.link_of(attempt) {
                    (link.reader, link.input) = (Reader::Stream, rest);
                    self.p.is_ordered = false;
                }
            }
            Action::CloseLink => {
                if let Some(link) = self.p.link.take() {
                    self.wire.close(link.socket);
                }
            }
            Action::Acknowledge => self.acknowledge(None),
            Action::ReportArrival(offset) => self.acknowledge(Some(offset)),
            Action::CloseReplica(id) | Action::CutOff(id) => self.close_replica(id),
            Action::Transfer => self.begin_transfers(),
            Action::Append(signal) => self.record(&signal.encode(UNIX_ORIGIN_MS + self.wire.now as i64)),
            Action::AskToTakeOver(host, _) => self.ask_successor(&host),
            Action::SaveRole | Action::SaveHandover => self.rewrite_configuration(),
            Action::ReleaseTransfer(id) => self.release_transfer(id),
            Action::KeepAlive(id) => self.keep_alive(id),
        }
    }

    /// Handles a parcel of the link. Returns whether the stream has more to run.
    pub(super) fn read_link(&mut self, parcel: Parcel) -> bool {
        let link = self.p.link.as_mut().expect("the parcel came on it");
        let attempt = link.attempt;
        match (parcel, link.reader) {
            (Parcel::SynAck, _) => {
                self.check.homes.insert(self.id(), self.s);
                let announce_ip = self.machine.announced_host();
                let (version, zone, site) = ("7.2.4".into(), self.machine.zone(), self.machine.site());
                let identity = Identity { port: PORT, announce_ip, version, zone, site, ..Identity::default() };
                self.give(repl::Event::LinkOpened { attempt, identity: Box::new(identity) });
            }
            (Parcel::Bytes(bytes), Reader::Handshake) => self.give(repl::Event::LinkData { attempt, bytes }),
            (Parcel::Bytes(bytes), reader) => {
                link.input.extend_from_slice(&bytes);
                if reader == Reader::Stream {
                    self.p.node.member_mut().heard_primary(self.p.now_ms, bytes.len() as u64);
                    return true;
                }
            }
            (Parcel::Snapshot(snapshot), _) => link.snapshot = Some(snapshot),
            (Parcel::Cluster(Note::OpenSlots(list)), _) => link.open_slots = list,
            (Parcel::End, Reader::Handshake) => self.give(repl::Event::LinkFailed { attempt }),
            (Parcel::End, _) => link.has_ended = true,
            (parcel, _) => unreachable!("no primary sends {parcel:?}"),
        }
        false
    }

    /// Gives the link to the thread that receives a full sync, if the primary has announced one. Returns whether it has.
    pub(super) fn take_link_over(&mut self) -> bool {
        let Some(Link { attempt, reader: Reader::Announced, .. }) = self.p.link else { return false };
        let (is_empty, now_ms) = (self.p.store.is_empty(), self.p.now_ms);
        let Some(begun) = self.change(|member, now| member.begin_reception(now, attempt, is_empty)) else {
            return true;
        };
        self.link_of(attempt).expect("the attempt is wanted").reader = Reader::Reception(begun.sync.old_data, now_ms);
        let old = if is_empty { Version::EMPTY } else { self.p.store.version };
        let replaced = Replaced::new(old, None, &begun, self.p.is_ordered);
        self.link_of(attempt).expect("the attempt is wanted").replaced = (replaced, self.check.group_of(&self.p.store));
        self.check.counts.full_syncs += u64::from(self.p.store.record.is_some());
        self.reach(Moment::FullSync);
        if begun.sync.old_data == OldData::Dropped {
            self.replace_data(Store::EMPTY);
        }
        true
    }

    pub(super) fn is_receiving(&self) -> bool {
        matches!(self.p.link, Some(Link { reader: Reader::Reception(..), .. }))
    }

    /// Does the work of that thread.
    pub(super) fn continue_reception(&mut self) {
        let Some(link) = self.p.link.as_mut() else { return };
        let Link { attempt, reader: Reader::Reception(old_data, _), .. } = *link else { return };
        let Some(snapshot) = link.snapshot.as_deref().copied() else {
            return if link.has_ended {
                self.fail_reception(attempt, "it ended")
            };
        };
        let (replaced, group) = link.replaced;
        if replaced.needs_disk() && !self.machine.can_save() {
            return self.fail_reception(attempt, "no copy can be kept");
        }
        self.check.judge_full_sync(self.s, replaced, group, &snapshot.store);
        link.reader = Reader::Builder;
        if let Some(group) = group
            && self.p.member().quorum_record_text().is_some()
        {
            self.check.judge_source_group(self.s, group, &snapshot.store);
        }
        if old_data == OldData::Kept && self.change(|member, _| member.data_is_whole(attempt)) {
            self.replace_data(Store::EMPTY);
            self.machine.save(snapshot, false);
        }
        self.later(self.plan.snapshot_ms, Input::Built(attempt));
    }

    fn fail_reception(&mut self, attempt: u64, error: &str) {
        self.give(repl::Event::ReceptionFailed { attempt, error: error.into(), lasting: false });
    }

    pub(super) fn watch_reception(&mut self) {
        if let Some(Link { attempt, reader: Reader::Reception(_, since_ms), .. }) = self.p.link
            && self.p.now_ms - since_ms > self.plan.replication_timeout_ms as i64
        {
            self.fail_reception(attempt, "it is silent");
        }
    }

    pub(super) fn install_full_sync(&mut self, attempt: u64) {
        let Some(snapshot) = self.link_of(attempt).and_then(|link| link.snapshot.take()) else { return };
        let (now, record) = (self.now(), snapshot.store.record.map(|record| self.check.records[record].text.as_str()));
        if self.p.node.member_mut().data_is_built(now, attempt, record) {
            self.replace_data(snapshot.store);
            if let Some(ancestry) = snapshot.store.ancestry {
                self.handle(Event::Quorum(quorum::Event::Ancestry(self.check.ancestries[ancestry].clone())));
            }
            self.offer_base(attempt, &snapshot);
            self.p.is_ordered = false;
            let link = self.link_of(attempt).expect("the attempt is wanted");
            link.reader = Reader::Stream;
            let open_slots = std::mem::take(&mut link.open_slots);
            self.note_synced(open_slots);
            self.judge_standby();
        }
    }

    fn judge_standby(&mut self) {
        if self.plan.has_sites() {
            let report = self.p.report();
            let (until_ms, is_candidate) =
                (report.sites.and_then(|sites| sites.complete_until_ms), self.p.member().is_candidate());
            let standby = Claim { server: self.s, id: &report.id, site: &self.machine.site(), until_ms, is_candidate };
            self.check.judge_standby(standby, &self.p.store);
        }
    }

    /// Runs the stream's whole commands, as long as the member wants this attempt.
    pub(super) fn run_stream(&mut self) {
        if self.p.script.is_some() {
            return;
        }
        let attempt = self.p.member().attempt();
        let Some(link) = self.link_of(attempt).filter(|link| link.reader == Reader::Stream) else { return };
        if link.input.is_empty() && !link.has_ended {
            return;
        }
        let (mut input, has_ended) = (std::mem::take(&mut link.input), link.has_ended);
        let (mut parser, mut at, mut is_asked) = (std::mem::take(&mut self.p.parser), 0, false);
        let (start, mut changed_keys) = (self.p.member().offset(), Vec::new());
        while self.p.member().attempt() == attempt
            && !awaits_exec(&input[at..])
            && let Some(args) = parser.first(&input[at..])
        {
            at += args.raw().len();
            self.p.node.member_mut().receive(args.raw(), false);
            if relay::is_receipt(&args) {
                continue;
            }
            if let Some(text) = record_in(&args) {
                let record = self.check.record_named(text);
                self.p.store.take_record(&mut self.check.tree, record);
                self.record_applies();
                self.handle(Event::Quorum(quorum::Event::Record(text.to_owned())));
            } else if let Some(text) = ancestry_in(&args) {
                self.p.store.ancestry = Some(self.check.ancestry_named(text));
                self.handle(Event::Quorum(quorum::Event::Ancestry(text.to_owned())));
            } else if let Some(number) = crate::sharing::number_in(&args) {
                self.p.store.table = self.check.tables.follow(self.p.store.table, number, &args[2]);
                self.p.store.version = self.check.tree.after(self.p.store.version, number);
            } else if let (b"PING", Some(sent_ms)) = (&args[0], args.get(1).and_then(base::num::parse_i64)) {
                if self.plan.has_sites() {
                    self.handle(Event::Heartbeat { sent_ms, age_ms: UNIX_ORIGIN_MS + self.wire.now as i64 - sent_ms });
                }
            } else if &args[0] == b"CLUSTER" {
                self.obey_stream(&args);
            } else if let Some((command, number)) = Command::decode(&args) {
                self.charge(number);
                self.p.store.run(&mut self.check.tree, command, number);
            }
            is_asked |= &args[0] == b"REPLCONF";
            if !self.plan.local_readers.is_empty() {
                let command = Command::decode(&args).map(|(command, _)| command);
                if command != Some(Command::Publish) || !self.plan.has_footprints {
                    changed_keys.push(command.and_then(Command::key).map(|key| key as u64));
                }
            }
        }
        self.note_stream(start, changed_keys);
        self.check.holds(self.s, self.p.store.version, false);
        self.judge_standby();
        input.drain(..at);
        self.p.parser = parser;
        self.link_of(attempt).expect("no action has run since").input = input;
        if has_ended {
            self.give(repl::Event::LinkClosed { attempt, error: None });
        } else if is_asked {
            self.acknowledge(None);
        }
    }

    fn acknowledge(&mut self, received: Option<u64>) {
        let attempt = self.p.member().attempt();
        let Some(socket) = self.link_of(attempt).filter(|link| link.reader == Reader::Stream).map(|link| link.socket)
        else {
            return;
        };
        let (holding, epoch) = self.p.member().acknowledgement();
        self.p.outbox.push((socket, Parcel::Ack { holding, epoch, priority: self.machine.options.priority, received }));
        if let Some(epoch) = epoch.filter(|_| !self.has_crashed()) {
            self.check.supports(&self.p.store, self.id(), epoch, Some(holding));
        }
    }
}
