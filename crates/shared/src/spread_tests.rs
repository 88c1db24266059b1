//! The rules of [`Spreader`]: directed cases, and a seeded world of shards with loss, delay, partitions, failovers and new nodes.

use crate::spread::{Action, Event, Primary, Shortfall, Spreader, Standing, Trouble};
use crate::{Entry, Key, Kind, Reach, Record, Table};
use base::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};

const PATIENCE_MS: i64 = 3000;
const STEP_MS: i64 = 20;

fn primary(id: u32) -> Primary<u32> {
    Primary { id, is_failing: false, has_slots: true }
}

fn change(table: &mut Table, now_ms: i64, name: u8, value: Option<u8>) -> Entry {
    let changes = [(Key::new(Kind::User, &[name]), value.map(|value| [value].into()))];
    let record = table.change(now_ms, Reach::Cluster, changes).unwrap();
    table.apply(record.clone());
    record.entries[0].clone()
}

fn merge(table: &mut Table, record: Record) {
    table.apply(table.newer(record).unwrap());
}

/// Whether a table has this entry, or one that wins against it.
fn has(table: &Table, entry: &Entry) -> bool {
    table.newer(Record { is_whole: false, entries: vec![entry.clone()] }).unwrap().entries.is_empty()
}

/// The primary 0, whose only peer is 1.
#[derive(Default)]
struct Pair {
    spreader: Spreader<u32, ()>,
    table: Table,
    now_ms: i64,
    /// The last exchange, and the number of its entries.
    sent: Option<(u64, usize)>,
}

impl Pair {
    fn with(peer: Primary<u32>) -> Self {
        let mut pair = Self::default();
        // A new node knows no other at first, so it has missed nothing.
        pair.handle(Event::Primaries { own: 0, others: vec![] });
        pair.handle(Event::Primaries { own: 0, others: vec![peer] });
        assert_eq!(pair.sent, None, "an empty table needs no exchange");
        pair
    }

    /// Returns the actions other than sends.
    fn handle(&mut self, event: Event<u32, ()>) -> Vec<Action<u32, ()>> {
        let mut actions = self.spreader.handle(self.now_ms, &self.table, event);
        actions.retain(|action| {
            let Action::Send { exchange, record, .. } = action else { return true };
            assert_eq!(self.sent.replace((*exchange, record.entries.len())), None, "two exchanges at once");
            false
        });
        actions
    }

    fn change(&mut self, name: u8) -> Vec<Action<u32, ()>> {
        let keys = vec![change(&mut self.table, 1, name, Some(1)).key];
        self.handle(Event::Changed { keys, waiter: (), patience_ms: PATIENCE_MS })
    }

    #[track_caller]
    fn answer(&mut self, entries: usize, answer: Result<u64, Trouble>) -> Vec<Action<u32, ()>> {
        let (exchange, sent) = self.sent.take().expect("an exchange runs");
        assert_eq!(sent, entries);
        self.handle(Event::Answered { from: 1, exchange, answer })
    }

    fn wait(&mut self, ms: i64) -> Vec<Action<u32, ()>> {
        self.now_ms += ms;
        self.handle(Event::Tick)
    }
}

const DONE: Action<u32, ()> = Action::Release((), Ok(()));

#[test]
fn a_change_sends_only_its_entries_and_all_follow_if_the_digests_stay_apart() {
    let mut pair = Pair::with(primary(1));
    for name in 0..3 {
        assert_eq!(pair.change(name), []);
        assert_eq!(pair.answer(1, Ok(if name < 2 { pair.table.cluster_digest() } else { 7 })), [DONE]);
        assert_eq!(pair.sent, None);
    }
    pair.wait(200);
    pair.answer(0, Ok(7));
    assert_eq!(pair.spreader.standing(), Standing { behind: 1, ..Standing::default() });
    pair.answer(3, Ok(pair.table.cluster_digest()));
    assert_eq!((pair.sent, pair.spreader.standing()), (None, Standing::default()));
}

#[test]
fn a_refusal_is_no_success_and_is_reported_once() {
    let (mut pair, refused) = (Pair::with(primary(1)), || Trouble::Refused("NOPERM".into()));
    let failure = || Action::Release((), Err(Shortfall::Refused(1, "NOPERM".into())));
    pair.change(1);
    assert_eq!(pair.answer(1, Err(refused())), [Action::Report(1, Some(refused())), failure()]);
    assert_eq!(pair.change(2), [], "the refusal of an earlier change says nothing about this one");
    assert_eq!(pair.answer(1, Err(refused())), [failure()]);
    pair.wait(1000);
    assert_eq!(pair.answer(0, Ok(7)), [Action::Report(1, None)]);
    assert_eq!(pair.sent.map(|(_, entries)| entries), Some(2));
}

#[test]
fn a_silent_primary_is_waited_for_until_it_is_flagged_or_the_time_is_up() {
    let mut pair = Pair::with(primary(1));
    pair.change(1);
    assert_eq!(pair.answer(1, Err(Trouble::Silent("reset".into()))), []);
    assert_eq!(pair.wait(PATIENCE_MS - 1), []);
    assert_eq!(pair.wait(1), [Action::Release((), Err(Shortfall::Late(1, Some("reset".into()))))]);
    assert_eq!(pair.change(2), []);
    let others = vec![Primary { is_failing: true, has_slots: false, id: 1 }];
    assert_eq!(pair.handle(Event::Primaries { own: 0, others }), [DONE]);
}

#[test]
fn a_flagged_primary_that_still_has_slots_is_repaired_without_a_wait() {
    let mut pair = Pair::with(Primary { is_failing: true, ..primary(1) });
    assert_eq!(pair.change(1), [DONE]);
    pair.answer(0, Ok(0));
    pair.answer(1, Ok(pair.table.cluster_digest()));
}

#[test]
fn another_product_and_a_new_node_without_its_quorum_hold_no_reply_back() {
    let (mut pair, unsupported) = (Pair::with(primary(1)), || Trouble::Unsupported("unknown command".into()));
    pair.change(1);
    assert_eq!(pair.answer(1, Err(unsupported())), [Action::Report(1, Some(unsupported())), DONE]);
    for (has_slots, expected) in [(false, vec![DONE]), (true, vec![])] {
        let mut pair = Pair::with(Primary { has_slots, ..primary(1) });
        pair.change(1);
        assert_eq!(pair.answer(1, Err(Trouble::Unready("no quorum".into()))), expected);
    }
}

#[test]
fn a_primary_that_was_away_is_current_once_it_has_the_others_entries() {
    let view = |is_failing| Event::Primaries { own: 0, others: vec![Primary { is_failing, ..primary(1) }] };
    for away in [vec![Event::Stopped, view(false)], vec![Event::Stalled], vec![view(true), view(false)]] {
        let (mut pair, mut theirs) = (Pair::with(primary(1)), Table::default());
        assert!(pair.spreader.is_current());
        change(&mut theirs, 1, 1, None);
        for event in away {
            pair.handle(event);
            assert!(!pair.spreader.is_current());
        }
        pair.answer(0, Ok(theirs.cluster_digest()));
        pair.answer(0, Ok(theirs.cluster_digest()));
        assert!(!pair.spreader.is_current());
        merge(&mut pair.table, theirs.for_cluster());
        pair.wait(1);
        assert!(pair.spreader.is_current());
    }
}

#[test]
fn a_primary_that_steps_down_promises_nothing() {
    let mut pair = Pair::with(primary(1));
    pair.change(1);
    assert_eq!(pair.handle(Event::Stopped), [Action::Release((), Err(Shortfall::Stopped))]);
    assert_eq!(pair.answer(1, Ok(0)), []);
}

#[test]
fn a_deletion_is_forgotten_by_confirmation_and_never_by_age() {
    let forget = [Action::Forget { has_other_shards: true }];
    for is_caught_up in [true, false] {
        let mut pair = Pair::with(primary(1));
        let keys = vec![change(&mut pair.table, 1, 1, None).key];
        pair.handle(Event::Changed { keys, waiter: (), patience_ms: i64::MAX });
        assert_eq!(pair.wait(1 << 40), []);
        let (exchange, _) = pair.sent.take().unwrap();
        let answer = Ok(pair.table.cluster_digest() + u64::from(!is_caught_up));
        let actions = pair.handle(Event::Answered { from: 1, exchange, answer });
        assert_eq!(actions.ends_with(&forget), is_caught_up);
    }
}

/// A shard, as its present primary.
#[derive(Default)]
struct Shard {
    id: u32,
    table: Table,
    /// The table of the shard's replica.
    copy: Table,
    spreader: Spreader<u32, usize>,
    /// The other primaries as this shard last saw them.
    view: Vec<Primary<u32>>,
    is_cut_off: bool,
    refuses: bool,
    skew_ms: i64,
}

enum Packet {
    Request(Record),
    Answer(Result<u64, Trouble>),
}

struct Flight {
    due_ms: i64,
    sender: u32,
    receiver: u32,
    exchange: u64,
    packet: Packet,
}

struct World {
    seed: u64,
    rng: Rng,
    now_ms: i64,
    is_calm: bool,
    shards: Vec<Shard>,
    last_id: u32,
    flights: Vec<Flight>,
    /// All that each node has ever merged, even if it has lost it since.
    merged: BTreeMap<u32, Table>,
    /// Each change with its time. Its index is the waiter.
    changes: Vec<(Entry, i64)>,
    waiting: BTreeSet<usize>,
    successes: usize,
}

impl World {
    fn one_in(&mut self, n: u64) -> bool {
        self.rng.below(n) == 0
    }

    fn add_shard(&mut self) {
        self.last_id += 1;
        self.shards.push(Shard { id: self.last_id, skew_ms: self.rng.below(5000) as i64, ..Shard::default() });
        self.update_view(self.shards.len() - 1);
    }

    fn update_view(&mut self, at: usize) {
        let (own, is_cut_off) = (self.shards[at].id, self.shards[at].is_cut_off);
        let seen = |other: &Shard| Primary { is_failing: is_cut_off || other.is_cut_off, ..primary(other.id) };
        let others: Vec<_> = self.shards.iter().filter(|other| other.id != own).map(seen).collect();
        self.shards[at].view.clone_from(&others);
        self.handle(at, Event::Primaries { own, others });
    }

    fn handle(&mut self, at: usize, event: Event<u32, usize>) {
        let shard = &mut self.shards[at];
        let sender = shard.id;
        for action in shard.spreader.handle(self.now_ms, &shard.table, event) {
            match action {
                Action::Send { to, exchange, record } => {
                    let due_ms = self.now_ms + self.delay_ms();
                    self.flights.push(Flight {
                        due_ms,
                        sender,
                        receiver: to,
                        exchange,
                        packet: Packet::Request(record),
                    });
                }
                Action::Release(waiter, outcome) => self.check_release(at, waiter, outcome.is_ok()),
                Action::Forget { .. } | Action::Report(..) => {}
            }
        }
    }

    fn delay_ms(&mut self) -> i64 {
        let limit = if !self.is_calm && self.one_in(20) { 4000 } else { 60 };
        self.rng.below(limit) as i64
    }

    fn check_release(&mut self, at: usize, waiter: usize, is_success: bool) {
        let (seed, (entry, made_ms)) = (self.seed, &self.changes[waiter]);
        assert!(self.waiting.remove(&waiter), "seed {seed}: a reply is released twice");
        assert!(self.now_ms <= made_ms + PATIENCE_MS + STEP_MS, "seed {seed}: a reply has waited too long");
        self.successes += usize::from(is_success);
        for other in self.shards[at].view.iter().filter(|other| is_success && !other.is_failing) {
            let has_it = self.merged.get(&other.id).is_some_and(|table| has(table, entry));
            assert!(has_it, "seed {seed}: {entry:?} is acknowledged, but {} never had it", other.id);
        }
    }

    fn deliver(&mut self, flight: Flight) {
        let place = |id| self.shards.iter().position(|shard| shard.id == id);
        let (Some(sender), receiver) = (place(flight.sender), place(flight.receiver)) else { return };
        let is_lost = self.shards[sender].is_cut_off || !self.is_calm && self.one_in(10);
        let receiver = receiver.filter(|at| !is_lost && !self.shards[*at].is_cut_off);
        let answer = match (flight.packet, receiver) {
            (Packet::Request(_), Some(at)) if self.shards[at].refuses => Err(Trouble::Refused("NOPERM".into())),
            (Packet::Request(record), Some(at)) => {
                let table = &mut self.shards[at].table;
                merge(table, record);
                merge(self.merged.entry(flight.receiver).or_default(), table.for_cluster());
                Ok(table.cluster_digest())
            }
            (Packet::Answer(answer), Some(_)) => {
                return self
                    .handle(sender, Event::Answered { from: flight.receiver, exchange: flight.exchange, answer });
            }
            (Packet::Request(_) | Packet::Answer(_), None) => {
                let answer = Err(Trouble::Silent("lost".into()));
                return self
                    .handle(sender, Event::Answered { from: flight.receiver, exchange: flight.exchange, answer });
            }
        };
        let due_ms = self.now_ms + self.delay_ms();
        self.flights.push(Flight { due_ms, packet: Packet::Answer(answer), ..flight });
    }

    fn disturb(&mut self) {
        let at = self.rng.below(self.shards.len() as u64) as usize;
        match self.rng.below(400) {
            0..30 => {
                let (name, value) = (self.rng.below(12) as u8, self.rng.below(4) as u8);
                let shard = &mut self.shards[at];
                let entry = change(&mut shard.table, self.now_ms + shard.skew_ms, name, value.checked_sub(1));
                let (keys, waiter) = (vec![entry.key.clone()], self.changes.len());
                self.changes.push((entry, self.now_ms));
                self.waiting.insert(waiter);
                self.handle(at, Event::Changed { keys, waiter, patience_ms: PATIENCE_MS });
            }
            30..60 => self.shards[at].copy = self.shards[at].table.clone(),
            60..62 => self.shards[at].is_cut_off = true,
            62 => self.shards[at].refuses = true,
            63..72 => (self.shards[at].is_cut_off, self.shards[at].refuses) = (false, false),
            // A failover gives the shard another id. After a quick restart it keeps its id, and the others notice nothing.
            kind @ 72..76 => {
                self.handle(at, Event::Stopped);
                self.shards[at].table = self.shards[at].copy.clone();
                if kind < 74 {
                    self.last_id += 1;
                    self.shards[at].id = self.last_id;
                }
                self.update_view(at);
            }
            76 if self.shards.len() < 6 => self.add_shard(),
            _ => {}
        }
    }

    fn step(&mut self) {
        self.now_ms += STEP_MS;
        let now_ms = self.now_ms;
        for flight in self.flights.extract_if(.., |flight| flight.due_ms <= now_ms).collect::<Vec<_>>() {
            self.deliver(flight);
        }
        for at in 0..self.shards.len() {
            if self.one_in(25) {
                self.update_view(at);
            }
            self.handle(at, Event::Tick);
        }
    }
}

#[test]
fn shards_end_the_same_and_a_success_means_that_each_reachable_primary_had_the_entry() {
    let (mut changes, mut successes) = (0, 0);
    for seed in 0..100 {
        let mut world = World {
            seed,
            rng: Rng::new(seed),
            now_ms: 0,
            is_calm: false,
            shards: Vec::new(),
            last_id: 0,
            flights: Vec::new(),
            merged: BTreeMap::new(),
            changes: Vec::new(),
            waiting: BTreeSet::new(),
            successes: 0,
        };
        (0..3).for_each(|_| world.add_shard());
        for _ in 0..1000 {
            world.disturb();
            world.step();
        }
        let mut expected = Table::default();
        for shard in &mut world.shards {
            (shard.is_cut_off, shard.refuses) = (false, false);
            merge(&mut expected, shard.table.for_cluster());
        }
        world.is_calm = true;
        (0..1500).for_each(|_| world.step());
        assert!(world.waiting.is_empty(), "seed {seed}: a reply is never released");
        let first = &world.shards[0].table;
        assert!(expected.iter().all(|entry| has(first, entry)), "seed {seed}: an entry is lost");
        for shard in &world.shards {
            assert_eq!(shard.table, *first, "seed {seed}");
            assert!(shard.spreader.is_current(), "seed {seed}");
            assert_eq!(shard.spreader.standing(), Standing::default(), "seed {seed}");
        }
        (changes, successes) = (changes + world.changes.len(), successes + world.successes);
    }
    assert!(successes > changes / 3 && successes < changes, "{successes} of {changes} changes have succeeded");
}
