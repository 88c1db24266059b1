//! A server or a cluster that writes, fails over, moves slots and changes its shards, and the truth about its data at every time.

use super::network::Network;
use archive::{Position, ReplicationId, Sample, Scope, ShardId, Slots};
use base::rng::Rng;
use base::slots::{Slot, SlotSet};
use std::collections::BTreeMap;

const SLOTS: u8 = 4;
/// The greatest number of shards.
pub const SHARDS: usize = 3;
const KEYS_IN_SLOT: u8 = 5;

/// A key is its slot and a number. Every write has a new value.
pub type Key = [u8; 2];
pub type Data = BTreeMap<Key, u64>;

/// Applies whole commands, and returns whether they were whole transactions too.
pub fn apply(data: &mut Data, mut bytes: &[u8]) -> bool {
    let mut in_transaction = false;
    while let Ok(Some((command, len))) = resp::parse_value(bytes) {
        let words: Vec<&[u8]> = command.elements().iter().filter_map(resp::Value::as_bytes).collect();
        match words[..] {
            [b"SET", &[slot, number], value, _] => {
                _ = data.insert([slot, number], u64::from_le_bytes(value.try_into().unwrap()))
            }
            [b"DEL", &[slot, number]] => _ = data.remove(&[slot, number]),
            [word @ (b"MULTI" | b"EXEC")] => in_transaction = word == b"MULTI",
            [b"PING"] => {}
            _ => return false,
        }
        bytes = &bytes[len..];
    }
    bytes.is_empty() && !in_transaction
}

fn encode(key: Key, value: Option<u64>, padding: usize, out: &mut Vec<u8>) {
    match value {
        Some(value) => {
            resp::encode_command(out, [b"SET", &key[..], &value.to_le_bytes(), &vec![0; padding]].into_iter())
        }
        None => resp::encode_command(out, [b"DEL", &key[..]].into_iter()),
    }
}

/// A snapshot is the commands that make the data.
pub fn snapshot(data: &Data) -> Vec<u8> {
    let mut out = Vec::new();
    data.iter().for_each(|(key, value)| encode(*key, Some(*value), 0, &mut out));
    out
}

/// A command or a transaction.
#[derive(Clone)]
pub struct Unit {
    pub end: u64,
    pub is_write: bool,
    pub at_ms: i64,
    /// The shard's data after it.
    pub data: Data,
}

/// A shard's place in the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It gets no slots until the archive has its base.
    Joining,
    Member,
    /// It gives its slots away.
    Leaving,
    Removed,
}

#[derive(Clone)]
pub struct Primary {
    /// Tells its shard from all others, also from an earlier one with the same number.
    pub life: usize,
    pub standing: Standing,
    /// Grows whenever its shard takes a slot.
    epoch: u64,
    pub id: ReplicationId,
    /// The history before the last failover, and where this one has left it.
    pub second: Option<Position>,
    /// The end of the stream at the last conversion, which restarts the server.
    restart_offset: u64,
    pub stream: Vec<u8>,
    pub units: Vec<Unit>,
    pub down_until_ms: i64,
    /// It has lost its data, and gets no key before this time.
    pub empty_until_ms: i64,
    /// The time that new units get.
    now_ms: i64,
}

impl Primary {
    fn new(life: usize, standing: Standing, now_ms: i64, rng: &mut Rng) -> Self {
        Self {
            life,
            standing,
            epoch: 0,
            id: new_id(rng),
            second: None,
            restart_offset: 0,
            stream: Vec::new(),
            units: vec![Unit { end: 0, is_write: false, at_ms: 0, data: Data::new() }],
            down_until_ms: 0,
            empty_until_ms: 0,
            now_ms,
        }
    }

    pub fn position(&self) -> Position {
        Position { id: self.id, offset: self.stream.len() as u64 }
    }

    pub fn data(&self) -> &Data {
        &self.units.last().unwrap().data
    }

    /// The last unit in a save that began at this time, or at the promotion or restart if that was later.
    pub fn saved_unit(&self, began_ms: i64) -> &Unit {
        let promotion = self.second.map_or(0, |second| second.offset);
        let earliest = promotion.max(self.restart_offset);
        self.units.iter().rfind(|unit| unit.at_ms <= began_ms || unit.end <= earliest).unwrap()
    }

    fn takes_writes(&self, now_ms: i64) -> bool {
        self.down_until_ms.max(self.empty_until_ms) <= now_ms
    }

    fn append(&mut self, bytes: &[u8], is_write: bool) {
        let mut data = self.data().clone();
        assert!(apply(&mut data, bytes));
        self.stream.extend_from_slice(bytes);
        self.units.push(Unit { end: self.stream.len() as u64, is_write, at_ms: self.now_ms, data });
    }

    fn write(&mut self, key: Key, value: Option<u64>) {
        let mut bytes = Vec::new();
        encode(key, value, 0, &mut bytes);
        self.append(&bytes, true);
    }

    pub fn can_continue(&self, at: Position, backlog: u64) -> bool {
        let is_known =
            at.id == self.id || self.second.is_some_and(|second| second.id == at.id && at.offset <= second.offset);
        is_known && at.offset + backlog >= self.stream.len() as u64
    }
}

#[derive(Clone, Copy)]
struct Move {
    slot: u8,
    target: usize,
    is_atomic: bool,
}

#[derive(Clone)]
pub struct Source {
    /// By the numbers of their shards.
    pub primaries: Vec<Primary>,
    /// The last primaries of removed shards whose numbers are in use again.
    removed: Vec<Primary>,
    /// Primaries that were replaced. One may still feed an archiver the writes that were lost.
    pub former: Vec<Primary>,
    pub is_cluster: bool,
    /// The addresses of a group, if the archiver has to find its primary.
    pub network: Option<Network>,
    owners: [usize; SLOTS as usize],
    moving: Option<Move>,
    /// The data that clients saw, from each time on.
    pub truth: Vec<(i64, Data)>,
    /// A snapshot comes from a save that began this long ago.
    pub save_age_ms: i64,
    values: u64,
}

fn new_id(rng: &mut Rng) -> ReplicationId {
    ReplicationId::from_random(std::array::from_fn(|_| rng.next_u64() as u8))
}

fn keys_of(slot: u8) -> impl Iterator<Item = Key> {
    (0..KEYS_IN_SLOT).map(move |number| [slot, number])
}

pub fn all_keys() -> impl Iterator<Item = Key> {
    (0..SLOTS).flat_map(keys_of)
}

impl Source {
    pub fn new(is_cluster: bool, rng: &mut Rng) -> Self {
        let primary = |life| Primary::new(life, Standing::Member, 0, rng);
        let primaries: Vec<Primary> = (0..if is_cluster { SHARDS } else { 1 }).map(primary).collect();
        let owners = std::array::from_fn(|slot| slot % primaries.len().min(2));
        let mut source = Self {
            primaries,
            former: Vec::new(),
            removed: Vec::new(),
            is_cluster,
            owners,
            moving: None,
            truth: Vec::new(),
            network: None,
            save_age_ms: 0,
            values: 0,
        };
        for key in (0..SLOTS).flat_map(keys_of) {
            source.values += 1;
            source.primaries[owners[usize::from(key[0])]].write(key, Some(source.values));
        }
        source.record(0);
        source
    }

    pub fn now_ms(&self) -> i64 {
        self.primaries[0].now_ms
    }

    pub fn set_time(&mut self, now_ms: i64) {
        for primary in &mut self.primaries {
            primary.now_ms = now_ms;
        }
    }

    pub fn history(&self, id: ReplicationId) -> Option<&Primary> {
        self.primaries.iter().chain(&self.former).chain(&self.removed).find(|primary| primary.id == id)
    }

    /// Whether the history with this ID has the data at a position, as its own or through failovers.
    pub fn continues(&self, id: ReplicationId, position: Position) -> bool {
        let parent = |at: &Position| {
            let second = self.history(at.id)?.second?;
            Some(Position { offset: second.offset.min(at.offset), ..second })
        };
        std::iter::successors(Some(Position { id, offset: u64::MAX }), parent)
            .any(|at| at.id == position.id && at.offset >= position.offset)
    }

    /// The shards that have not been removed, with their numbers.
    pub fn shards(&self) -> impl Iterator<Item = (usize, &Primary)> {
        self.primaries.iter().enumerate().filter(|(_, primary)| primary.standing != Standing::Removed)
    }

    pub fn scope(&self) -> Scope {
        if self.is_cluster { Scope::Shard } else { Scope::Server }
    }

    /// The group becomes the first shard of a cluster, or the reverse. Its primary is down for a while.
    pub fn convert(&mut self, down_until_ms: i64) {
        self.is_cluster = !self.is_cluster;
        self.network = None;
        self.primaries[0].down_until_ms = down_until_ms;
        self.primaries[0].restart_offset = self.primaries[0].position().offset;
    }

    /// Adds an empty shard under a number that is free. Returns whether that is a removed shard's number.
    pub fn add_shard(&mut self, number: usize, rng: &mut Rng) -> bool {
        let life = self.primaries.len() + self.removed.len();
        let primary = Primary::new(life, Standing::Joining, self.now_ms(), rng);
        let is_reused = number < self.primaries.len();
        if is_reused {
            self.removed.push(std::mem::replace(&mut self.primaries[number], primary));
        } else {
            self.primaries.push(primary);
        }
        is_reused
    }

    /// Whether the shard has no slot, and is getting none.
    pub fn is_drained(&self, number: usize) -> bool {
        !self.owners.contains(&number) && self.moving.is_none_or(|moving| moving.target != number)
    }

    /// Begins to move a slot from one shard to another, unless a move is running.
    pub fn begin_move(&mut self, from: usize, target: usize, rng: &mut Rng) {
        let slot = self.owners.iter().position(|owner| *owner == from).filter(|_| from != target);
        let next = slot.map(|slot| Move { slot: slot as u8, target, is_atomic: rng.below(2) == 0 });
        self.moving = self.moving.or(next);
    }

    /// The shard that serves a key, as `ASK` decides it.
    fn home(&self, key: Key) -> usize {
        let owner = self.owners[usize::from(key[0])];
        let moving = self.moving.filter(|moving| moving.slot == key[0] && !moving.is_atomic);
        moving.filter(|_| !self.primaries[owner].data().contains_key(&key)).map_or(owner, |moving| moving.target)
    }

    fn record(&mut self, now_ms: i64) {
        let value = |key: Key| Some((key, *self.primaries[self.home(key)].data().get(&key)?));
        self.truth.push((now_ms, (0..SLOTS).flat_map(keys_of).filter_map(value).collect()));
    }

    /// One write or transaction to a slot below `slots`.
    pub fn write(&mut self, now_ms: i64, slots: u8, padding: usize, rng: &mut Rng) {
        let key = [rng.below(slots.into()) as u8, rng.below(KEYS_IN_SLOT.into()) as u8];
        let (home, mut bytes) = (self.home(key), Vec::new());
        self.values += 2;
        // Only some keys are ever deleted, so that a missing one is noticed.
        encode(key, (key[1] > 0 || rng.below(2) == 0).then_some(self.values), padding, &mut bytes);
        let other = [key[0], (key[1] + 1) % KEYS_IN_SLOT];
        if rng.below(3) == 0 && self.home(other) == home {
            bytes.splice(..0, *b"*1\r\n$5\r\nMULTI\r\n");
            encode(other, Some(self.values - 1), 0, &mut bytes);
            bytes.extend(b"*1\r\n$4\r\nEXEC\r\n");
        }
        if self.primaries[home].takes_writes(now_ms) {
            self.primaries[home].append(&bytes, true);
            self.record(now_ms);
        } else if self.primaries[home].down_until_ms <= now_ms {
            // A primary that stays empty still has a stream, so its archive moves on.
            self.primaries[home].write(key, None);
        }
    }

    pub fn ping(&mut self) {
        for primary in self.primaries.iter_mut().filter(|primary| primary.standing != Standing::Removed) {
            primary.append(b"*1\r\n$4\r\nPING\r\n", false);
        }
    }

    /// A replica takes over. Outside a cluster it may lack the last writes.
    pub fn fail_over(&mut self, now_ms: i64, rng: &mut Rng) {
        let shard = rng.below(self.primaries.len() as u64) as usize;
        let primary = &mut self.primaries[shard];
        if primary.empty_until_ms > now_ms || primary.standing == Standing::Removed {
            return;
        }
        self.network.iter_mut().for_each(Network::fail_over);
        self.former.push(primary.clone());
        if !self.is_cluster && rng.below(2) == 0 {
            let since = primary.second.map_or(0, |second| second.offset);
            let own = primary
                .units
                .iter()
                .skip(usize::from(SLOTS * KEYS_IN_SLOT) + 1)
                .filter(|unit| unit.end > since)
                .count();
            primary.units.truncate(primary.units.len() - own.min(rng.below(6) as usize));
            primary.stream.truncate(primary.units.last().unwrap().end as usize);
        }
        (primary.second, primary.id) = (Some(primary.position()), new_id(rng));
        primary.down_until_ms = now_ms + [0, 300, 3000][rng.below(3) as usize];
        self.record(now_ms);
    }

    /// A primary with keys is down for a while, and returns without them. Returns whether there was one to lose.
    pub fn lose_data(&mut self, now_ms: i64, down_ms: i64, empty_ms: i64, rng: &mut Rng) -> bool {
        let shard = self.owners[0];
        let primary = &mut self.primaries[shard];
        if self.moving.is_some() || primary.data().is_empty() {
            return false;
        }
        self.former.push(primary.clone());
        (primary.id, primary.second, primary.stream) = (new_id(rng), None, Vec::new());
        primary.units = vec![Unit { end: 0, is_write: false, at_ms: now_ms, data: Data::new() }];
        (primary.down_until_ms, primary.empty_until_ms) = (now_ms + down_ms, now_ms + down_ms + empty_ms);
        self.record(now_ms);
        true
    }

    /// A server that was started from a copy of this one's files.
    pub fn copy(&self, rng: &mut Rng) -> Self {
        let mut copy = Self { network: None, former: self.primaries.clone(), ..self.clone() };
        let primary = &mut copy.primaries[0];
        (primary.second, primary.id) = (Some(primary.position()), new_id(rng));
        copy
    }

    /// Updates the slots of the primaries that answer.
    pub fn tell_keyless(&self, now_ms: i64, keyless: &mut SlotSet) {
        let mut known: SlotSet = keyless.iter().take_while(|slot| *slot < SLOTS.into()).collect();
        for (slot, owner) in (0..).zip(self.owners.map(|owner| &self.primaries[owner])) {
            if owner.down_until_ms <= now_ms {
                _ = if owner.data().is_empty() { known.insert(slot) } else { known.remove(slot) };
            }
        }
        *keyless = known;
    }

    /// Takes one step of a move, or begins one.
    pub fn move_slots(&mut self, now_ms: i64, may_begin: bool, rng: &mut Rng) {
        let Some(Move { slot, target, is_atomic }) = self.moving else {
            let slot = rng.below(SLOTS.into()) as u8;
            let target = (self.owners[usize::from(slot)] + 1 + rng.below(2) as usize) % SHARDS;
            let is_member = self.primaries.get(target).is_some_and(|target| target.standing == Standing::Member);
            self.moving = (may_begin && is_member).then(|| Move { slot, target, is_atomic: rng.below(3) == 0 });
            return;
        };
        let owner = self.owners[usize::from(slot)];
        let held: Vec<(Key, u64)> =
            keys_of(slot).filter_map(|key| Some((key, *self.primaries[owner].data().get(&key)?))).collect();
        if [owner, target].iter().any(|shard| !self.primaries[*shard].takes_writes(now_ms)) {
            return;
        }
        if is_atomic && rng.below(4) > 0 {
            // A large value arrives in pieces, which no client may ever see.
            self.primaries[target].write([slot, rng.below(KEYS_IN_SLOT.into()) as u8], Some(u64::MAX));
            return;
        }
        if is_atomic {
            keys_of(slot).for_each(|key| self.primaries[target].write(key, None));
        }
        for (key, value) in held.iter().take(if is_atomic { usize::MAX } else { 1 }) {
            self.primaries[target].write(*key, Some(*value));
            self.primaries[owner].write(*key, None);
        }
        if is_atomic || held.is_empty() {
            (self.owners[usize::from(slot)], self.moving) = (target, None);
            self.primaries[target].epoch += 1;
        }
    }

    /// `id_of` tells how the archiver knows the shard with a number.
    pub fn sample(&self, now_ms: i64, shard: usize, id_of: &dyn Fn(usize) -> Option<ShardId>) -> Sample {
        let mut slots = Slots::default();
        if self.is_cluster {
            slots.epoch = self.primaries[shard].epoch;
            slots.assigned = (0..Slot::from(SLOTS)).collect();
            slots.owned = slots.assigned.iter().filter(|slot| self.owners[usize::from(*slot)] == shard).collect();
        }
        if let Some(Move { slot, target, is_atomic: false }) = self.moving {
            if target == shard {
                slots.importing.insert(slot.into());
            } else if slots.owned.contains(slot.into()) {
                slots.migrating.insert(slot.into(), id_of(target));
            }
        }
        Sample { asked_ms: now_ms, answered_ms: now_ms, position: self.primaries[shard].position(), slots }
    }
}
