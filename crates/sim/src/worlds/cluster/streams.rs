//! The driver of atomic slot migration in a world: the streams between sources and targets, and the writers to the ledger's slots.

use super::ledger::{Entry, Key};
use super::net::{End, Segment};
use super::world::World;
use base::slots::SlotSet;
use cluster::Event;
use cluster::moves::{JobEvent, JobId, Message, MoveAction, MoveEvent};
use std::collections::BTreeMap;

/// What a stream carries.
#[derive(Clone, Debug)]
pub enum Item {
    Message(Message),
    Accepted,
    Keys(Vec<Key>),
}

/// What one process keeps for its jobs.
#[derive(Debug, Default)]
pub struct Streams {
    pub ends: BTreeMap<JobId, End>,
    /// The slots whose writes each export passes on.
    exported: BTreeMap<JobId, SlotSet>,
    pub held: SlotSet,
    pub sealed: SlotSet,
    /// The number of the last list of imports that this replica has applied.
    pub listed: Option<u32>,
}

fn report(world: &mut World, at: usize, job: JobId, event: JobEvent) {
    world.handle(at, Event::Move(MoveEvent::Job(job, event)));
}

fn send(world: &mut World, at: usize, job: JobId, item: Item) {
    if let Some(&end) = world.process(at).streams.ends.get(&job) {
        world.transmit(end, Segment::Item(item));
    }
}

/// Adds an entry to a primary's log.
pub fn append(world: &mut World, at: usize, entry: impl FnOnce(u32) -> Entry) -> u32 {
    let number = world.number();
    world.ledger.add(number, entry(number));
    world.machines[at].writes.push(number);
    number
}

pub fn act(world: &mut World, at: usize, action: MoveAction) {
    match action {
        MoveAction::Connect { job, ip, .. } => {
            // An address that nobody has swallows the attempt.
            if let Some(to) = world.machines.iter().position(|machine| machine.ip == ip) {
                let end = world.net.open_stream(at, to);
                world.process(at).streams.ends.insert(job, end);
                report(world, at, job, JobEvent::Opened);
            }
        }
        MoveAction::Snapshot(job, slots) => {
            let keys = world.ledger.keys(&world.machines[at].writes).into_iter();
            send(world, at, job, Item::Keys(keys.filter(|(slot, _)| slots.contains(*slot)).collect()));
            world.process(at).streams.exported.insert(job, *slots);
        }
        MoveAction::Accept(job, _) => send(world, at, job, Item::Accepted),
        MoveAction::Send(job, message) => {
            if message == Message::RequestFailover {
                note_skipped_replicas(world, at);
            }
            if message == Message::FailoverGranted
                && let Some(slots) = world.process(at).streams.exported.get(&job).cloned()
            {
                world.ledger.see_grant(at, &world.machines[at].writes, &slots);
            }
            send(world, at, job, Item::Message(message));
        }
        MoveAction::Close(job) => {
            world.process(at).streams.exported.remove(&job);
            if let Some(end) = world.process(at).streams.ends.remove(&job) {
                world.transmit(end, Segment::Closed);
            }
        }
        MoveAction::Empty(job, lost) => {
            let slots = Box::new(lost.all);
            append(world, at, |_| Entry::Drop(slots));
            report(world, at, job, JobEvent::Emptied);
        }
        MoveAction::Restrict { held, sealed, .. } => {
            world.process(at).streams.sealed = *sealed;
            world.process(at).streams.held = *held;
            // The writers that have waited resume at once.
            write(world, at);
        }
        MoveAction::ListImports(text) => _ = append(world, at, |_| Entry::List(text)),
        MoveAction::Replicate(_) => {}
    }
}

fn note_skipped_replicas(world: &mut World, at: usize) {
    let (core, shards) = (world.core(at), world.ledger.shards);
    let is_awaited = |machine: usize| {
        let ip = Some(world.machines[machine].ip);
        core.nodes()
            .any(|node| node.endpoint().ip() == ip && node.primary() == Some(core.myself().id()) && !node.is_failed())
    };
    let siblings = (at % shards..world.machines.len()).step_by(shards);
    for machine in siblings.filter(|&machine| machine != at && !is_awaited(machine)).collect::<Vec<_>>() {
        world.ledger.see_skipped(machine, &world.machines[at].writes);
    }
}

/// A segment has arrived at one end of a stream.
pub fn arrive(world: &mut World, at: usize, end: End, segment: Segment) {
    let ends = world.machines[at].process.as_ref().map(|process| &process.streams.ends);
    let job = ends.and_then(|ends| ends.iter().find(|(_, own)| **own == end)).map(|(job, _)| *job);
    if ends.is_some() {
        world.handle(at, Event::Data(world.machines[at].data()));
    }
    match (segment, job) {
        (Segment::Item(Item::Message(message)), Some(job)) => report(world, at, job, JobEvent::Message(message)),
        (Segment::Item(Item::Accepted), Some(job)) => report(world, at, job, JobEvent::Accepted),
        (Segment::Item(Item::Keys(keys)), Some(_)) => _ = append(world, at, |_| Entry::Put(keys)),
        (_, Some(job)) => {
            world.process(at).streams.ends.remove(&job);
            report(world, at, job, JobEvent::Broken("the stream is closed".into()));
        }
        (Segment::Item(Item::Message(message @ (Message::Establish { .. } | Message::Settle { .. }))), None)
            if world.machines[at].process.is_some() =>
        {
            let (words, clock) = (message.words(), world.clock());
            match world.process(at).core.establish(clock, &words.iter().map(String::as_bytes).collect::<Vec<_>>()) {
                Ok(job) => _ = world.process(at).streams.ends.insert(job, end),
                Err(_) => world.transmit(end, Segment::Closed),
            }
            world.carry_out(at);
        }
        (Segment::Closed, None) => {}
        (_, None) => world.transmit(end, Segment::Closed),
    }
}

/// A primary takes a write to each of the ledger's slots that it serves.
pub fn write(world: &mut World, at: usize) {
    for slot in world.ledger.slots.clone() {
        if !world.machines[at].takes_writes_to(slot) {
            continue;
        }
        let key = (slot, append(world, at, |number| Entry::Put(vec![(slot, number)])));
        if world.machines[at].voter.group_role.is_none() {
            world.ledger.see_write(at, key);
        }
        let exported = world.process(at).streams.exported.iter().find(|(_, slots)| slots.contains(slot));
        if let Some((&job, _)) = exported {
            send(world, at, job, Item::Keys(vec![key]));
        }
    }
}

/// A replica has copied the log of its primary. `is_new` says that its link was down before.
pub fn follow(world: &mut World, at: usize, primary: usize, is_new: bool) {
    if world.ledger.slots.is_empty() {
        return;
    }
    let list = world.ledger.last_list(&world.machines[at].writes).map(|(number, text)| (number, text.to_owned()));
    let number = list.as_ref().map(|(number, _)| *number);
    if std::mem::replace(&mut world.process(at).streams.listed, number) != number {
        world.handle(at, Event::Move(MoveEvent::ImportsListed(list.unwrap_or_default().1)));
    }
    if is_new {
        world.handle(primary, Event::Move(MoveEvent::ReplicasChanged { has_valkey: false }));
    }
}

/// Why the keys of the ledger's slots are not where they belong, if they are not. The views must agree.
pub fn misplacement(world: &World) -> Option<String> {
    world.machines.iter().enumerate().filter(|_| !world.ledger.slots.is_empty()).find_map(|(at, machine)| {
        let core = machine.core()?;
        let myself = core.myself();
        if let Some((slot, number)) = world.ledger.lost_write(&machine.writes, myself.slots()) {
            return Some(format!("machine {at} has lost write {number} to slot {slot}"));
        }
        if !myself.is_replica() && core.file_text().contains("movingSlots") {
            return Some(format!("machine {at} has a job that does not end"));
        }
        let slots = core.nodes().find(|node| node.id() == myself.primary().unwrap_or(myself.id()))?.slots();
        let (slot, _) = world.ledger.stray_key(at, &machine.writes, slots)?;
        Some(format!("machine {at} keeps keys of slot {slot}"))
    })
}
