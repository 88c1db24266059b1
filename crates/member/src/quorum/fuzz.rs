//! What the fuzz targets of the commit quorum run: `quorum_messages`, `quorum_record` and `voter_file`.

use super::formats::ancestry::{AncestryEntry, SourceHistory};
use super::formats::record::{Id, Record};
use super::formats::voter_file::VoterFile;
use super::formats::wire::Request;
use super::state::identity::is_forced_since;
use super::{Action, Event, Force, Holding, Introduction, Miss, PeerAnswer, PeerRequest, State};
use crate::{Loaded, Member, Now, Settings, Start};
use base::group_name::{self, GroupName};
use repl::{ReplicaId, ReplicationId};
use std::collections::{BTreeMap, VecDeque};

const GROUP: &str = "00000000000000aa";

/// A record that is read is written back the same, and fits the limit of the stream's reader.
///
/// # Panics
/// If not.
pub fn fuzz_record(data: &[u8]) {
    if let Some(entry) = str::from_utf8(data).ok().and_then(AncestryEntry::parse) {
        assert_eq!(entry.to_string().as_bytes(), data);

        let history = SourceHistory { is_committed: true, first_offset: 0, ancestry: entry.ancestry };
        assert_eq!(SourceHistory::split(format!("state {history}").as_bytes()).1, Some(history));
    }
    assert!(data.starts_with(SourceHistory::split(data).0));

    let Some(record) = str::from_utf8(data).ok().and_then(Record::parse) else { return };
    assert_eq!(record.to_string().as_bytes(), data);
    assert!(record.abridged().to_string().len() <= 4096 && record.encode().ends_with(&[data, b"\r\n"].concat()));
    record.check_invariants();
}

/// Checks that a parsed voter file survives writing and parsing again, and that parsing fails after one bit is flipped.
///
/// # Panics
/// If not.
pub fn fuzz_voter_file(data: &[u8]) {
    // The same input also serves as a commit note.
    _ = super::state::known_commit::parse_note(data);
    if let Some(file) = VoterFile::parse(data) {
        assert_eq!(VoterFile::parse(file.write().as_bytes()), Some(file));
    }
    // Parse the body alone, because the fuzzer would never guess a valid checksum.
    let Some(file) = str::from_utf8(data).ok().and_then(VoterFile::parse_body) else { return };
    let mut bytes = file.write().into_bytes();
    assert_eq!(VoterFile::parse(&bytes), Some(file));
    let at = data.iter().map(|byte| usize::from(*byte)).sum::<usize>() % bytes.len();
    bytes[at] ^= 1;
    assert_eq!(VoterFile::parse(&bytes), None);
}

/// A member of a group of three, and the driver around it.
struct Server {
    member: Member,
    ms: i64,
    file: Option<String>,
    /// The port behind each link, and its unanswered requests.
    links: BTreeMap<u64, (u16, VecDeque<Vec<String>>)>,
}

impl Server {
    fn start(file: Option<String>) -> Self {
        let quorum = super::Settings { failover_after_ms: 60_000, ..super::Settings::default() };
        let member = Member::new([7; 20], Settings { quorum, ..Settings::default() });
        let mut server = Self { member, ms: 1000, file, links: BTreeMap::new() };
        let voter_file = server.file.clone().map(String::into_bytes);
        let quorum = super::Start { voters: 3, voter_file, owner: "owner".into(), ..super::Start::default() };
        let id = server.member.quorum_report(server.now()).id;
        let record = Some(format!("quorum {GROUP} 1 3 {id}@a:1 0000000000000002@b:2 0000000000000003@c:3"));
        let position = Some((ReplicationId::from_random([1; 20]), 100));
        server.handle(crate::Event::Start(Box::new(Start {
            follows: Some(("b".into(), 2)),
            quorum,
            ..Start::default()
        })));
        server.handle(crate::Event::Loaded(Box::new(Loaded { position, quorum_record: record, ..Loaded::default() })));
        server.handle(crate::Event::Installed { is_empty: false });
        server.handle(crate::Event::Quorum(Event::Address { host: String::new(), port: 1 }));
        server
    }

    fn now(&self) -> Now {
        Now { ms: self.ms, ns: self.ms as u64 * 1_000_000, unix_s: 0 }
    }

    fn handle(&mut self, event: crate::Event) {
        self.member.handle(self.now(), event);
    }

    /// The end of a round, `ms` later.
    fn pass(&mut self, ms: i64) {
        self.ms += ms;
        self.handle(crate::Event::Tick { has_sentinel_subscriber: false });
        self.member.commit(self.now(), crate::BootTime::from_ms(self.ms), &mut Vec::new());
        self.handle(crate::Event::Append);
        while let Some(action) = self.member.poll() {
            let crate::Action::Quorum(action) = action else { continue };
            match action {
                Action::Open { link, address: (_, port) } => _ = self.links.insert(link, (port, VecDeque::new())),
                Action::Send { link, words } => {
                    if let Some((_, open)) = self.links.get_mut(&link) {
                        open.push_back(words.clone());
                    }
                }
                Action::Avoid { .. } | Action::AwaitStores => {}
                Action::Close { link } => _ = self.links.remove(&link),
                Action::Store(text) => self.store(text),
                Action::CloseClients | Action::NotifyWhenBusy(_) | Action::NoteCommit { .. } => {}
            }
        }
    }

    fn store(&mut self, text: Option<String>) {
        assert!(text.iter().all(|text| VoterFile::parse(text.as_bytes()).is_some()), "the next start reads {text:?}");
        self.file = text;
        self.handle(crate::Event::Quorum(Event::Stored { is_stored: true }));
    }

    fn request(&mut self, line: &[u8], has_right: bool) {
        let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
        let summary = |member: &Member, now| (format!("{:?}", member.quorum_report(now)), member.status(0));
        let before = summary(&self.member, self.now());
        match self.member.answer_peer(self.now(), PeerRequest { words: &words, seen_ip: "b", has_right }) {
            PeerAnswer::Line(line) => assert!(has_right && !line.contains(['\r', '\n'])),
            PeerAnswer::Error(_) => assert_eq!(summary(&self.member, self.now()), before),
            PeerAnswer::AfterStore(text) => self.store(Some(text)),
            PeerAnswer::Later => {}
        }
    }

    /// Answers the oldest request on the link to this port. Returns whether there was one.
    fn answer(&mut self, port: u16, line: impl FnOnce(&[String]) -> Vec<u8>) -> bool {
        let mut links = self.links.iter_mut().filter(|(_, (to, _))| *to == port);
        let Some((link, words)) = links.find_map(|(link, (_, open))| Some((*link, open.pop_front()?))) else {
            return false;
        };
        self.handle(crate::Event::Quorum(Event::Answered { link, line: line(&words) }));
        true
    }

    /// The server at this port closes or refuses its link.
    fn hang_up(&mut self, port: u16) {
        let links = self.links.iter().filter(|(_, (to, _))| *to == port).map(|(link, _)| *link);
        for link in Vec::from_iter(links) {
            self.links.remove(&link);
            let closed = Event::Closed { link, miss: Miss::Refused, is_hangup: true, why: "it hangs up".into() };
            self.handle(crate::Event::Quorum(closed));
        }
    }

    /// Whether the server becomes the primary when it is told to, and both other voters are behind it and agree.
    fn can_win(&mut self) -> bool {
        for _ in 0..100 {
            // Once the server has seen the epoch of a `FORCE`, only another `FORCE` makes it the primary.
            let now = self.now();
            let report = self.member.quorum_report(now);
            if is_forced_since(report.epoch, report.promised_epoch) {
                _ = self.member.founder().force(now, Force::Anyway);
            } else {
                self.member.promote(self.now(), false).expect("it has its data");
            }
            self.pass(100);
            if !self.member.is_replica() {
                return true;
            }
            for port in [2, 3] {
                let state = |promised: &str| format!("{GROUP} {port:016x} {promised} 1 0 follower 1 100 9999");
                let agree = |words: &[String]| match words[1].as_str() {
                    "ELECT" => format!("+PROMISE 9999 {}", state(&words[3])).into_bytes(),
                    "PEERS" => format!("+PEERS clock:0 0 {}", state("1")).into_bytes(),
                    _ => format!("+{}", state("1")).into_bytes(),
                };
                while self.answer(port, agree) {}
            }
        }
        false
    }
}

/// A link begins with `REPLCONF group-name`, which the member does not see. `line` is used both as the name in that request and as the
/// error in reply.
fn compare_names(line: &[u8]) {
    let local = GroupName::parse(b"shop").expect("it is a name");
    if let Ok(theirs) = GroupName::parse(line) {
        assert_eq!(theirs.get().as_bytes(), line);
        assert_eq!(local.excludes(line), theirs.excludes(b"shop"), "both sides agree");
    }
    assert!(local.objection(line).is_none_or(|why| !why.contains(char::is_control)));
    assert!(!(group_name::is_unknown_request(line) && line.starts_with(group_name::REFUSAL.as_bytes())));
}

/// Only an ill member sends checks, and only a loading one asks for a history, so those replies go straight to the parser.
fn read_check_reply(line: &[u8]) {
    let sender = super::formats::record::Voter { id: Id(2), address: ("db".into(), 1) };
    let survey = Request::Peers { group: Id(1), sender, asks_clock: true };
    let check = Request::Check { group: Id(1), is_padded: true };
    for request in [check, Request::History { group: Id(1) }, survey, Request::CrashStatus] {
        if let Some(reply) = request.parse_reply(line) {
            assert_eq!(request.parse_reply(format!("+{reply}").as_bytes()), Some(reply));
        }
    }
}

/// Each line is a message to a member, and its first byte selects the kind of message. Afterwards the member must still be able to win an
/// election, also after a restart.
///
/// # Panics
/// If the member cannot win, or a refused message has changed its state.
pub fn fuzz_messages(data: &[u8]) {
    let mut server = Server::start(None);
    let client = ReplicaId { number: 1, slot: 1 };
    server.member.contact_mut(client, "c").capabilities.history = true;
    for (kind, line) in data.split(|byte| *byte == b'\n').take(64).filter_map(<[u8]>::split_first) {
        match kind {
            b'q' | b'n' => server.request(line, *kind == b'q'),
            b'2' | b'3' => _ = server.answer(u16::from(kind - b'0'), |_| line.to_vec()),
            b'i' => {
                let from = Introduction { state: line, seen_ip: "c", own_ip: "a", has_right: true };
                _ = server.member.introduce(server.now(), client, from);
            }
            b'a' => {
                let epoch = base::num::parse_i64(line).map_or(0, i64::unsigned_abs);
                server.handle(crate::Event::Quorum(Event::Acknowledged {
                    replica: client,
                    holding: Holding { offset: 100, is_stored: true },
                    epoch,
                }));
            }
            b'h' => server.hang_up(2 + line.len() as u16 % 2),
            b'c' => read_check_reply(line),
            b'g' => compare_names(line),
            b's' => _ = server.member.promote(server.now(), false),
            b'w' => assert!(server.can_win()),
            _ => server.pass(line.len() as i64 * 100),
        }
        server.pass(1);
        assert_ne!(server.member.quorum_report(server.now()).state, State::Off);
    }
    assert!(server.can_win());
    assert!(Server::start(server.file).can_win());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_corpora_run() {
        let targets = [
            ("quorum_messages", fuzz_messages as fn(&[u8])),
            ("quorum_record", fuzz_record),
            ("voter_file", fuzz_voter_file),
        ];
        for (name, target) in targets {
            let folder = format!("{}/../../fuzz/corpus/{name}", env!("CARGO_MANIFEST_DIR"));
            let files = std::fs::read_dir(&folder).unwrap().map(|file| std::fs::read(file.unwrap().path()).unwrap());
            assert!(files.map(|bytes| target(&bytes)).count() > 0, "{folder} is empty");
        }
    }
}
