//! Sessions with local reads, on a replica with a few counters. Streams, links and clients lag at random. `crates/sim` tests the rules for
//! a commit quorum under all faults.

use crate::api::reads::{Applied, Data, History, Kind, Position, Read, ReadCounts, Reason, UsedKey};
use crate::api::{Action, Arrival, Event, LinkId, Origin, Place, Settings, View};
use crate::primary::framer::Framer;
use crate::relay::Relay;
use crate::replica::reads::gate::{ReadGate, ReadOffset, Step};
use crate::replica::reads::questions::{ACCESSES_MAX, Broken, QuestionLink, Terms, Trust, encode_reply};
use crate::wire::parser::{Front, Parser};
use crate::wire::state::State;
use crate::wire::token::SessionToken;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use base::rng::Rng;
use resp::{Args, Out};
use std::string::{String, ToString};
use std::{format, vec};

extern crate std;

const KEYS: usize = 3;
const HISTORY: &str = "0123456789012345678901234567890123456789";

fn at(offset: u64) -> Position {
    Position { history: History::parse(HISTORY.as_bytes()).unwrap(), offset }
}

fn key_of(word: &[u8]) -> usize {
    usize::from(word[0] - b'0')
}

/// The stream is a list of the keys that were incremented, so a value is how often its key is in there.
fn value(stream: &[usize], key: usize) -> usize {
    stream.iter().filter(|other| **other == key).count()
}

#[derive(Default)]
struct Replica {
    stream: Vec<usize>,
    is_in_group: bool,
    user_removals: u64,
    /// A read of this key is refused.
    expiring: Option<usize>,
}

impl Data for Replica {
    fn kind_of(&self, args: &Args) -> Kind {
        match &args[0] {
            b"GET" => Kind::LocalRead,
            b"SCAN" => Kind::RelayedRead,
            _ => Kind::Other,
        }
    }

    fn applied(&self) -> Result<Applied, Reason> {
        Ok(Applied { position: at(self.stream.len() as u64), deviation: 0, is_in_group: self.is_in_group })
    }

    fn user_removals(&self) -> u64 {
        self.user_removals
    }

    fn read(&mut self, read: Read, replies: &mut Vec<u8>, used: &mut dyn FnMut(UsedKey)) -> Result<(), Reason> {
        let key = key_of(&read.args[1]);
        if self.expiring == Some(key) {
            return Err(Reason::Expiry);
        }
        used(UsedKey { name: &read.args[1], hash: key as u64, is_access: true });
        replies.extend(format!(":{}\r\n", value(&self.stream, key)).bytes());
        Ok(())
    }
}

#[derive(Default)]
struct Link {
    up: Vec<u8>,
    /// What the primary has received, and has not run.
    input: Vec<u8>,
    executed: u64,
    framer: Option<Framer>,
    down: Vec<u8>,
}

/// A request, and the primary's value of its key when the client had sent it.
#[derive(Debug)]
struct Sent {
    is_write: bool,
    key: usize,
    floor: usize,
}

#[derive(Default)]
struct Client {
    unsent: Vec<u8>,
    sent: VecDeque<Sent>,
    replies: Vec<u8>,
    /// The last value of each key that the client has seen in a reply.
    seen: [usize; KEYS],
}

struct World {
    rng: Rng,
    now_ms: i64,
    relay: Relay,
    replica: Replica,
    stream: Vec<usize>,
    committed: usize,
    terms: Terms,
    /// The accesses that the primary was told of.
    told: usize,
    clients: Vec<Client>,
    /// The links, indexed by session. The last one is the question link.
    links: Vec<Option<Link>>,
    reads: u64,
}

fn some_of(rng: &mut Rng, bytes: &mut Vec<u8>) -> Vec<u8> {
    let len = if rng.below(3) > 0 { bytes.len() } else { rng.below(40) as usize };
    bytes.drain(..len.min(bytes.len())).collect()
}

impl World {
    fn new(seed: u64, sessions: usize, is_in_group: bool) -> Self {
        let mut relay = Relay::default();
        relay.configure(Settings { timeout_ms: 100_000, reads_locally: true, ..Settings::default() });
        let place = Place::Via(("primary".into(), 1));
        relay.set_view(0, View { place, history: HISTORY.into(), is_linked: true, group: None });
        let mut world = Self {
            rng: Rng::new(seed),
            now_ms: 0,
            relay,
            replica: Replica { is_in_group, ..Replica::default() },
            stream: vec![],
            committed: 0,
            terms: Terms::default(),
            told: 0,
            clients: (0..sessions).map(|_| Client::default()).collect(),
            links: (0..=sessions).map(|_| None).collect(),
            reads: 0,
        };
        for id in 0..sessions {
            let token = SessionToken { state: State::default().encode(), ..SessionToken::default() };
            let (address, origin) = ("192.0.2.1:1".into(), Origin::Moved);
            world.relay.add(
                0,
                id,
                Arrival { address, is_local: true, connected_ms: 0, origin, token, requests: vec![], replies: vec![] },
            );
        }
        world.settle();
        world
    }

    fn send(&mut self, id: usize, name: &str, key: usize) {
        let client = &mut self.clients[id];
        resp::encode_command(&mut client.unsent, [name.as_bytes(), key.to_string().as_bytes()].into_iter());
        client.sent.push_back(Sent {
            is_write: name == "INCR",
            key,
            floor: value(&self.stream[..self.committed], key),
        });
        self.reads += u64::from(name != "INCR");
    }

    fn deliver(&mut self, id: usize, bytes: &[u8]) {
        self.relay.handle(self.now_ms, id, Event::FromClient(bytes));
        self.poll_session(id);
    }

    /// The end of the replica's round.
    fn round(&mut self) {
        self.relay.tick(self.now_ms);
        self.relay.advance_reads(self.now_ms, &mut self.replica);
        while let Some(action) = self.relay.poll() {
            let last = self.clients.len();
            let slot_of = |link| if let LinkId::Session(id) = link { id } else { last };
            match action {
                Action::Connect(link, _) => {
                    self.links[slot_of(link)] = Some(Link::default());
                    self.relay.handle_link(self.now_ms, link, Event::Connected);
                    self.poll_session(slot_of(link));
                }
                Action::Disconnect(link) => self.links[slot_of(link)] = None,
                Action::Poll(link) => self.poll_session(slot_of(link)),
                other => panic!("{other:?}"),
            }
        }
    }

    fn poll_session(&mut self, id: usize) {
        let link = self.links[id].as_mut();
        if id == self.clients.len() {
            if let Some(link) = link {
                self.relay.take_output(LinkId::Questions, &mut link.up);
            }
            return;
        }
        self.relay.classify_requests(self.now_ms, id, &self.replica);
        if let Some(link) = link {
            self.relay.sessions_mut().take_requests(id, &mut link.up);
        }
        let client = &mut self.clients[id];
        client.replies.append(&mut self.relay.sessions_mut().take_replies(id, vec![]));
        while let Ok(Some((resp::Value::Int(found), len))) = resp::parse_value(&client.replies) {
            client.replies.drain(..len);
            let (sent, found) = (client.sent.pop_front().expect("a reply has its request"), found as usize);
            assert!(found >= sent.floor, "{sent:?} is stale: {found}");
            assert!(found <= value(&self.stream[..self.committed], sent.key), "{sent:?} shows what is uncommitted");
            // A read that had seen a later write of its pipeline would leave that write nothing to add.
            assert!(found >= client.seen[sent.key] + usize::from(sent.is_write), "{sent:?} is out of order: {found}");
            client.seen[sent.key] = found;
        }
    }

    /// The primary takes some bytes of a link, and runs the whole requests.
    fn serve(&mut self, slot: usize, is_whole: bool) {
        let Some(link) = &mut self.links[slot] else { return };
        link.input.append(&mut if is_whole {
            core::mem::take(&mut link.up)
        } else {
            some_of(&mut self.rng, &mut link.up)
        });
        let (mut parser, mut out) = (Parser::default(), Out::default());
        while let Front::Request(args, len) = parser.front(&link.input) {
            match (&args[0], &args[1]) {
                (b"PING", _) => out.bulk(&args[1]),
                (b"HELLO", _) => out.array(0),
                (b"REPLCONF", b"relay") => {
                    out.simple(&format!("RELAYING run {HISTORY} - carried version 3"));
                    link.down.append(&mut out.buf);
                    link.framer = Some(Framer::new(link.executed + len as u64, 0));
                }
                (b"REPLCONF", _) => {
                    self.told += (args.len() - 3) / 2;
                    let (position, is_committed) = (at(self.committed as u64), self.replica.is_in_group);
                    encode_reply(
                        &Ok((ReadOffset { position, is_committed, deviation: 0, unix_ms: 0 }, self.terms.clone())),
                        &mut out,
                    );
                }
                (name, key) => {
                    self.stream.extend((name == b"INCR").then(|| key_of(key)));
                    self.committed = self.stream.len();
                    out.int(value(&self.stream, key_of(key)) as i64);
                }
            }
            link.executed += len as u64;
            link.input.drain(..len);
        }
        if let Some(framer) = link.framer.as_mut().filter(|_| !out.buf.is_empty()) {
            framer.note_executed(link.executed);
            framer.frame(out.parts_mut(), &[], 0, true);
        }
        link.down.append(&mut out.buf);
    }

    fn answer(&mut self, slot: usize, is_whole: bool) {
        let Some(link) = self.links[slot].as_mut().filter(|link| !link.down.is_empty()) else { return };
        let bytes = if is_whole { core::mem::take(&mut link.down) } else { some_of(&mut self.rng, &mut link.down) };
        let id = if slot == self.clients.len() { LinkId::Questions } else { LinkId::Session(slot) };
        self.relay.handle_link(self.now_ms, id, Event::FromPrimary(&bytes));
        self.poll_session(slot);
    }

    fn replicate(&mut self, end: usize) {
        let start = self.replica.stream.len();
        self.replica.stream.extend(&self.stream[start..end]);
        if self.relay.tracks_changes() {
            self.relay.note_stream(
                start as u64,
                at(end as u64),
                self.stream[start..end].iter().map(|key| Some(*key as u64)),
            );
        }
    }

    /// Everything arrives, and no time passes.
    fn settle(&mut self) {
        for _ in 0..100 {
            for id in 0..self.clients.len() {
                let bytes = core::mem::take(&mut self.clients[id].unsent);
                if !bytes.is_empty() {
                    self.deliver(id, &bytes);
                }
            }
            self.round();
            (0..self.links.len()).for_each(|slot| self.serve(slot, true));
            self.committed = self.stream.len();
            self.replicate(self.stream.len());
            (0..self.links.len()).for_each(|slot| self.answer(slot, true));
        }
        assert!(self.clients.iter().all(|client| client.sent.is_empty()), "all requests are answered");
    }

    fn step(&mut self) {
        let (id, slot) =
            (self.rng.below(self.clients.len() as u64) as usize, self.rng.below(self.links.len() as u64) as usize);
        let key = self.rng.below(KEYS as u64) as usize;
        match self.rng.below(100) {
            0..10 if self.clients[id].sent.len() < 2 => {
                let count = [1, 1, 1, 3, 20, 40][self.rng.below(6) as usize];
                for _ in 0..count {
                    let name = ["INCR", "SCAN"].get(self.rng.below(30) as usize).unwrap_or(&"GET");
                    let key = self.rng.below(KEYS as u64) as usize;
                    self.send(id, name, key);
                }
            }
            10..25 => {
                let bytes = some_of(&mut self.rng, &mut self.clients[id].unsent);
                self.deliver(id, &bytes);
            }
            25..45 => self.serve(slot, false),
            45..65 => self.answer(slot, false),
            65..70 => self.replicate(self.stream.len()),
            // Another client writes. Without a commit quorum, the write is committed at once.
            70..74 => {
                self.stream.push(key);
                self.committed = if self.replica.is_in_group { self.committed } else { self.stream.len() };
            }
            74..76 => self.committed = self.stream.len(),
            76..80 => self.now_ms += [0, 1, 1, 25][self.rng.below(4) as usize],
            80 => self.replica.expiring = (self.rng.below(4) == 0).then_some(key),
            81 if self.rng.below(20) == 0 && self.links.last_mut().unwrap().take().is_some() => {
                self.relay.handle_link(self.now_ms, LinkId::Questions, Event::LinkLost("it broke"));
            }
            _ => self.round(),
        }
    }

    /// The counts that a pipeline adds.
    fn counts_of(&mut self, names: &[&str]) -> (u64, Vec<(Reason, u64)>) {
        let before = self.relay.read_counts();
        names.iter().for_each(|name| self.send(0, name, 0));
        self.settle();
        let after = self.relay.read_counts();
        let relayed =
            Reason::ALL.map(|reason| (reason, after.relayed[reason as usize] - before.relayed[reason as usize]));
        (after.local - before.local, relayed.into_iter().filter(|(_, count)| *count > 0).collect())
    }
}

fn run(seed: u64) -> ReadCounts {
    let mut world = World::new(seed, 3, seed.is_multiple_of(2));
    (0..2000).for_each(|_| world.step());
    world.settle();
    let counts = world.relay.read_counts();
    assert_eq!(counts.local + counts.relayed.iter().sum::<u64>(), world.reads, "each read is counted once");
    counts
}

#[test]
fn replies_are_fresh_committed_and_in_order_whatever_lags() {
    let all: Vec<ReadCounts> = (0..100).map(run).collect();
    assert!(all.iter().map(|counts| counts.local).sum::<u64>() > 5000);
    for reason in [Reason::Command, Reason::Pipeline, Reason::Expiry, Reason::Lag, Reason::Primary] {
        assert!(all.iter().any(|counts| counts.relayed[reason as usize] > 0), "{reason:?}");
    }
}

#[test]
fn those_worlds_find_each_planted_fault_of_one_history() {
    use crate::mutants::Mutant;
    for mutant in [Mutant::ReadsWithoutWait, Mutant::ReadsReuseAnswer, Mutant::ReadsShowUncommitted] {
        let fails = |seed: u64| std::panic::catch_unwind(|| crate::mutants::with(mutant, || run(seed))).is_err();
        assert!((0..100).any(fails), "{mutant:?}");
    }
}

#[test]
fn a_short_pipeline_with_a_write_takes_one_round_trip_and_a_long_run_of_reads_stays_here() {
    let mut world = World::new(1, 1, false);
    assert_eq!(world.counts_of(&["GET"; 3]), (3, vec![]));
    assert_eq!(world.counts_of(&["GET", "INCR", "GET"]), (0, vec![(Reason::Pipeline, 2)]));
    assert_eq!(world.counts_of(&[&["GET"; 16][..], &["INCR", "GET"]].concat()), (16, vec![(Reason::Pipeline, 1)]));
    assert_eq!(world.counts_of(&["SCAN"]), (0, vec![(Reason::Command, 1)]));
}

#[test]
fn one_question_serves_all_sessions() {
    let mut world = World::new(1, 50, true);
    (0..50).for_each(|id| world.send(id, "GET", id % KEYS));
    world.settle();
    assert_eq!((world.relay.read_counts().local, world.relay.read_counts().questions), (50, 1));
}

#[test]
fn after_the_removal_of_any_user_the_primary_sees_one_request_of_each_session() {
    let mut world = World::new(1, 1, false);
    world.replica.user_removals += 1;
    assert_eq!(world.counts_of(&["GET"]), (0, vec![(Reason::Users, 1)]));
    assert_eq!(world.counts_of(&["GET"]), (1, vec![]));
    // The session has not logged in, and the default user is the primary's own.
    for (trust, removals, local) in
        [(Trust::Nobody, 0, 0), (Trust::LoggedIn, 0, 0), (Trust::Anybody, 0, 1), (Trust::Anybody, 1, 0)]
    {
        world.terms.local_users = vec![(Trust::Anybody, b"admin".to_vec()), (trust, b"default".to_vec())];
        world.terms.user_removals = removals;
        assert_eq!(world.counts_of(&["GET"]).0, local, "{trust:?} after {removals} removals");
    }
    assert_eq!(world.counts_of(&["GET"]), (1, vec![]));
}

#[test]
fn a_session_that_only_reads_does_not_look_idle_to_the_primary() {
    let mut world = World::new(1, 1, false);
    world.terms.idle_ms = 5000;
    let mut relayed_ms = vec![0];
    for _ in 0..100 {
        world.now_ms += 100;
        if world.counts_of(&["GET"]).0 == 0 {
            relayed_ms.push(world.now_ms);
        }
    }
    assert_eq!(relayed_ms, (0..=10_000).step_by(500).collect::<Vec<_>>());
}

#[test]
fn a_read_that_learns_of_a_timeout_is_the_sign_of_life() {
    let mut world = World::new(1, 1, false);
    (world.terms.idle_ms, world.now_ms) = (5000, 4000);
    assert_eq!(world.counts_of(&["GET"]), (0, vec![(Reason::Session, 1)]));
}

#[test]
fn the_primary_hears_of_the_last_accesses_too_and_of_a_bounded_number_at_once() {
    let mut world = World::new(1, 1, false);
    world.terms.wants_accesses = true;
    world.counts_of(&["GET"; ACCESSES_MAX + 5]);
    assert_eq!(world.told, 0);
    world.now_ms = world.relay.reads_wake_ms().unwrap();
    assert!(world.now_ms <= 100);
    world.settle();
    assert_eq!((world.told, world.relay.read_counts().untold_accesses), (ACCESSES_MAX, 5));
    // Nothing is left to wake the server for, once the link has been idle.
    world.now_ms = world.relay.reads_wake_ms().unwrap();
    world.settle();
    assert_eq!(world.relay.reads_wake_ms(), None);
    assert!(world.links[1].is_none());
}

#[test]
fn a_lagging_replica_relays_at_once_until_it_has_caught_up() {
    let mut gate = ReadGate::default();
    let answer = |offset| Ok(ReadOffset { position: at(offset), is_committed: false, deviation: 0, unix_ms: 0 });
    let applied = |offset| Ok(Applied { position: at(offset), deviation: 0, is_in_group: false });
    assert_eq!((gate.wait(0, 'a'), gate.ask(0)), (Ok(()), true));
    gate.answered(1, answer(10));
    gate.advance(1, applied(9));
    assert_eq!(gate.poll(), None);
    let now_ms = gate.deadline_ms().unwrap();
    gate.advance(now_ms, applied(9));
    assert_eq!(gate.poll(), Some(Step::Relay('a', Reason::Lag)));
    assert_eq!((gate.wait(now_ms, 'b'), gate.ask(now_ms)), (Err(Reason::Lag), false));
    let now_ms = gate.deadline_ms().unwrap();
    assert!(gate.ask(now_ms));
    gate.answered(now_ms, answer(12));
    gate.advance(now_ms, applied(12));
    assert_eq!(gate.wait(now_ms, 'c'), Ok(()));
}

#[test]
fn a_held_reply_asks_ever_more_rarely_and_is_relayed_in_the_end() {
    let (mut gate, mut now_ms, mut questions) = (ReadGate::default(), 0, 0);
    assert_eq!(gate.wait(0, ()), Ok(()));
    let last = loop {
        while gate.ask(now_ms) {
            questions += 1;
            gate.answered(now_ms, Ok(ReadOffset { position: at(9), is_committed: true, deviation: 0, unix_ms: 0 }));
        }
        gate.advance(now_ms, Ok(Applied { position: at(10), deviation: 0, is_in_group: true }));
        match gate.poll() {
            Some(Step::Run((), permit)) => assert!(!gate.release_or_hold(now_ms, (), permit, gate.last_change(0))),
            Some(step) => break step,
            None => now_ms = gate.deadline_ms().unwrap(),
        }
    };
    assert_eq!((last, now_ms), (Step::Relay((), Reason::Lag), 100));
    assert!((4..20).contains(&questions), "{questions}");
}

#[test]
fn an_offset_counts_only_within_its_history() {
    let other = |offset| Position { history: History::parse(&[b'f'; 40]).unwrap(), offset };
    let answer = |position| Ok(ReadOffset { position, is_committed: true, deviation: 0, unix_ms: 0 });
    let applied = Ok(Applied { position: at(10), deviation: 0, is_in_group: true });
    let mut gate = ReadGate::default();
    assert_eq!((gate.wait(0, 'a'), gate.ask(0)), (Ok(()), true));
    gate.answered(0, answer(at(9)));
    gate.advance(0, applied);
    let Some(Step::Run('a', permit)) = gate.poll() else { panic!("the read may run") };
    assert!(!gate.release_or_hold(0, 'a', permit, gate.last_change(0)));
    assert_eq!((gate.wait(0, 'b'), gate.ask(0), gate.wait(0, 'c'), gate.ask(5)), (Ok(()), true, Ok(()), true));
    for (offset, reader) in [(5, 'b'), (50, 'c')] {
        gate.answered(5, answer(other(offset)));
        gate.advance(5, applied);
        assert_eq!((gate.poll(), gate.poll()), (Some(Step::Relay(reader, Reason::Replica)), None));
    }
}

#[test]
fn an_answer_survives_its_encoding_and_nothing_else_is_taken_for_one() {
    let replies_to = |text: &[u8]| {
        let mut link = QuestionLink::new(&Settings { password: "secret".into(), ..Settings::default() });
        link.receive(b"-NOAUTH Authentication required.\r\n+OK\r\n");
        link.receive(text);
        link.next_reply()
    };
    let local_users = vec![(Trust::LoggedIn, b"admin".to_vec()), (Trust::Nobody, vec![0xff])];
    let terms =
        Terms { idle_ms: 3000, wants_accesses: true, user_removals: 2, run_id: Some(at(0).history), local_users };
    let answer = ReadOffset { position: at(77), is_committed: true, deviation: u64::MAX, unix_ms: 1_700_000_000_000 };
    for reply in Reason::ALL.map(Err).into_iter().chain([Ok((answer, terms))]) {
        let mut out = Out::default();
        encode_reply(&reply, &mut out);
        assert_eq!(replies_to(&out.buf), Ok(Some(reply)));
    }
    assert_eq!(replies_to(b"-ERR Unrecognized REPLCONF option: read-offset\r\n"), Ok(Some(Err(Reason::Primary))));
    let wrong: [String; 5] = [
        "+OK\r\n".into(),
        "+OFFSET short 1 0 - 0 0 - 0 -\r\n".into(),
        format!("+OFFSET {HISTORY} -1 0 - 0 0 - 0 -\r\n"),
        format!("+OFFSET {HISTORY} 1 0 perhaps 0 0 - 0\r\n"),
        "+".repeat(20_000),
    ];
    for text in wrong {
        assert_eq!(replies_to(text.as_bytes()), Err(Broken), "{text}");
    }
}
