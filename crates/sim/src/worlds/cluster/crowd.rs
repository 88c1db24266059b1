//! The light world: many real cores on a sound network, without data, to measure the bus's traffic and how fast news spreads.

use super::machine::NoKeys;
use crate::Time;
use crate::agenda::Agenda;
use base::rng::Rng;
use base::slots::{SLOTS, SlotSet};
use cluster::file::{Endpoint, NodesFile};
use cluster::wire::{Flags, NodeId};
use cluster::{Action, Caller, Cluster, Data, Event, LinkId, Millis, PrimaryLink, SaveId, Settings};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

const LATENCY_MS: Time = 1;
const SAVE_MS: Time = 5;
/// The first links open within this time. Opened at once, their first packets would take more memory than the cores.
const OPENING_MS: Time = 1000;
/// Gossip tells times in whole seconds. With equal clocks nearly all pings would fall into one millisecond, and into memory at once.
const CLOCKS_APART_MS: Time = 400;
/// How often the views are compared.
const LOOK_MS: Time = 50;
const FIRST_IP: u32 = 10 << 24;

/// What [`measure`] finds. Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    /// What one node of the quiet cluster sends in a second, on average.
    pub bytes_per_second: u64,
    /// From the crash of a primary until its replica has the slots.
    pub replaced_after: Time,
    /// From the crash until all nodes know that.
    pub known_after: Time,
    /// From one `CLUSTER MEET` until a new node and all others know each other.
    pub joined_after: Time,
}

#[derive(Debug)]
enum Step {
    Tick,
    Saved(SaveId),
    /// A node and its link ask this one for a connection.
    Connect(usize, LinkId),
    Packet(LinkId, Arc<[u8]>),
    Closed(LinkId),
}

#[derive(Debug)]
struct Process {
    core: Cluster,
    /// The other end of each open link.
    ends: HashMap<LinkId, (usize, LinkId)>,
    tick_at: Option<Time>,
}

#[derive(Debug)]
struct Crowd {
    now: Time,
    /// `None` after a crash.
    processes: Vec<Option<Process>>,
    agenda: Agenda<(usize, Step)>,
    rng: Rng,
}

fn ip(at: usize) -> IpAddr {
    IpAddr::V4((FIRST_IP + at as u32).into())
}

/// The file of the first node. Each even node is a primary, and the next is its replica.
fn first_file(ids: &[NodeId]) -> NodesFile {
    let (shards, mut text) = (ids.len() / 2, String::new());
    for (shard, pair) in ids.as_chunks::<2>().0.iter().enumerate() {
        let (first, last) = (shard * SLOTS / shards, (shard + 1) * SLOTS / shards - 1);
        let start = |at: usize| format!("{} {}:6379@16379,,shard-id={}", pair[at], ip(2 * shard + at), pair[0]);
        let myself = if shard == 0 { "myself," } else { "" };
        text += &format!("{} {myself}master - 0 0 {} connected {first}-{last}\n", start(0), shard + 1);
        text += &format!("{} slave {} 0 0 {} connected\n", start(1), pair[0], shard + 1);
    }
    text += &format!("vars currentEpoch {shards} lastVoteEpoch 0\n");
    NodesFile::parse(text.as_bytes(), false).expect("the file is well-formed")
}

impl Crowd {
    fn clock(&self, at: usize) -> Millis {
        let ahead = (at as Time * 37) % CLOCKS_APART_MS;
        Millis { monotonic: self.now, wall: 1_800_000_000_000 + (self.now + ahead) as i64 }
    }

    fn cores(&self) -> impl DoubleEndedIterator<Item = &Cluster> {
        self.processes.iter().flatten().map(|process| &process.core)
    }

    fn process(&mut self, at: usize) -> &mut Process {
        self.processes[at].as_mut().expect("the process runs")
    }

    fn start(&mut self, settings: &Settings, file: Option<NodesFile>) -> usize {
        let entropy = std::array::from_fn(|_| self.rng.next_u64() as u8);
        let core = Cluster::new(self.clock(self.processes.len()), settings.clone(), file, entropy);
        let (at, link) =
            (self.processes.len(), if core.myself().is_replica() { PrimaryLink::Up } else { PrimaryLink::NeverUp });
        self.processes.push(Some(Process { core, ends: HashMap::new(), tick_at: None }));
        self.handle(at, Event::Loaded { slots_with_keys: &SlotSet::default(), offset: 1 });
        self.handle(at, Event::Data(Data { offset: 1, link, ..Data::default() }));
        at
    }

    fn crash(&mut self, at: usize) {
        let mut ends: Vec<_> = self.processes[at].take().into_iter().flat_map(|gone| gone.ends.into_values()).collect();
        ends.sort_unstable();
        for (peer, link) in ends {
            self.agenda.add(self.now + LATENCY_MS, (peer, Step::Closed(link)));
        }
    }

    fn handle(&mut self, at: usize, event: Event<'_>) {
        let clock = self.clock(at);
        self.process(at).core.handle(clock, event);
        self.carry_out(at);
    }

    fn carry_out(&mut self, at: usize) {
        while let Some(action) = self.process(at).core.poll() {
            // Without data, the other actions have nothing to act on.
            if let Action::Connect { link, ip: IpAddr::V4(ip), .. } = action {
                let delay = LATENCY_MS + self.rng.below(OPENING_MS.saturating_sub(self.now).max(1));
                self.agenda.add(self.now + delay, ((ip.to_bits() - FIRST_IP) as usize, Step::Connect(at, link)));
            } else if let Action::Send { link, bytes, .. } = action {
                if let Some(&(peer, link)) = self.process(at).ends.get(&link) {
                    self.agenda.add(self.now + LATENCY_MS, (peer, Step::Packet(link, bytes)));
                }
            } else if let Action::Close(link) = action {
                if let Some((peer, link)) = self.process(at).ends.remove(&link) {
                    self.agenda.add(self.now + LATENCY_MS, (peer, Step::Closed(link)));
                }
            } else if let Action::Save { id, .. } = action {
                self.agenda.add(self.now + SAVE_MS, (at, Step::Saved(id)));
            }
        }
        let (now, process) = (self.now, self.process(at));
        if let Some(due) = process.core.next_deadline().filter(|&due| process.tick_at.is_none_or(|at| due < at)) {
            process.tick_at = Some(due);
            self.agenda.add(due.max(now), (at, Step::Tick));
        }
    }

    fn take(&mut self, at: usize, step: Step) {
        let (clock, now) = (self.clock(at), self.now);
        let Some(process) = &mut self.processes[at] else {
            if let Step::Connect(from, link) = step {
                self.agenda.add(now + LATENCY_MS, (from, Step::Closed(link)));
            }
            return;
        };
        match step {
            Step::Tick if process.tick_at.take_if(|at| *at <= now).is_some() => self.handle(at, Event::Tick),
            Step::Tick => {}
            Step::Saved(id) => self.handle(at, Event::Saved(id, Ok(()))),
            Step::Connect(from, link) => {
                let accepted = process.core.accept(clock, ip(at), ip(from));
                process.ends.insert(accepted, (from, link));
                self.carry_out(at);
                if let Some(opener) = &mut self.processes[from] {
                    opener.ends.insert(link, (at, accepted));
                    self.handle(from, Event::Connected(link));
                }
            }
            Step::Packet(link, bytes) => self.handle(at, Event::Packet { link, bytes: &bytes }),
            Step::Closed(link) => {
                process.ends.remove(&link);
                self.handle(at, Event::Closed(link));
            }
        }
    }

    fn run_for(&mut self, time: Time) {
        let end = self.now + time;
        while let Some((now, (at, step))) = self.agenda.next_until(end) {
            self.now = now;
            self.take(at, step);
        }
        self.now = end;
    }

    /// The time until the condition holds, unless that exceeds the limit.
    fn time_until(&mut self, limit: Time, holds: impl Fn(&Self) -> bool) -> Option<Time> {
        let start = self.now;
        while !holds(self) {
            (self.now - start < limit).then(|| self.run_for(LOOK_MS))?;
        }
        Some(self.now - start)
    }
}

/// Runs an even number of nodes, half of them replicas: through a failover, and while a node joins. Returns `None` if some news
/// has not reached all nodes after four node timeouts.
pub fn measure(nodes: usize, node_timeout: Time) -> Option<Figures> {
    let crowd = &mut Crowd { now: 0, processes: Vec::new(), agenda: Agenda::default(), rng: Rng::new(1) };
    let endpoint = Endpoint { tcp_port: 6379, bus_port: 16_379, ..Endpoint::default() };
    let settings = Settings { endpoint, node_timeout_ms: node_timeout, ..Settings::default() };
    let ids: Vec<_> =
        (0..nodes).map(|_| NodeId::from_random(std::array::from_fn(|_| crowd.rng.next_u64() as u8))).collect();
    let mut file = first_file(&ids);
    for at in 0..nodes {
        file.nodes[at].flags = file.nodes[at].flags.with(Flags::MYSELF);
        crowd.start(&settings, Some(file.clone()));
        file.nodes[at].flags = file.nodes[at].flags.without(Flags::MYSELF);
    }
    let limit = 4 * node_timeout;
    crowd.run_for(OPENING_MS + node_timeout / 2);
    crowd.time_until(limit, |crowd| crowd.cores().all(|core| !core.is_down()))?;

    // Nobody suspects the dead node for a node timeout, so the cluster is quiet during that time.
    crowd.crash(0);
    let sent = |crowd: &Crowd| crowd.cores().map(|core| core.counters().bytes_sent).sum::<u64>();
    let before = sent(crowd);
    crowd.run_for(node_timeout);
    let bytes_per_second = (sent(crowd) - before) * 1000 / node_timeout / (nodes as u64 - 1);

    let knows = |core: &Cluster| core.nodes().any(|node| node.id() == ids[1] && node.slots().contains(0));
    let replaced_after = node_timeout + crowd.time_until(limit, |crowd| crowd.cores().next().is_some_and(knows))?;
    let known_after = replaced_after + crowd.time_until(limit, |crowd| crowd.cores().all(knows))?;

    let (new, clock, address) = (crowd.start(&settings, None), crowd.clock(nodes), ip(1).to_string());
    crowd.process(new).core.command(clock, Caller::default(), &[b"MEET", address.as_bytes(), b"6379"], &NoKeys);
    crowd.carry_out(new);
    // Nobody tells the new node of the dead one.
    let knows_all = |core: &Cluster| core.nodes().filter(|node| node.id() != ids[0]).count() == nodes;
    let joined_after = crowd.time_until(limit, |crowd| crowd.cores().rev().all(knows_all))?;
    Some(Figures { bytes_per_second, replaced_after, known_after, joined_after })
}
