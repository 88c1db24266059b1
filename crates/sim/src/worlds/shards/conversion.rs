//! The operator converts a running group into the first shard, perhaps goes back once, and then adds the other shards.
//!
//! Each step follows from a fresh look, as when the tool is repeated after an interruption.

use super::layout;
use super::plan::Kind;
use super::world::{SERVES_AT, World};
use crate::Time;
use crate::cluster::operator::{Site, id_of};
use crate::quorum::driver::NodeDisk;
use crate::quorum::plan::pick;
use crate::quorum::{Loss, Order};
use crate::replication::PORT;
use base::rng::Rng;
use member::Reason;
use member::quorum::State;
use std::collections::BTreeMap;
use std::ops::Range;

/// How long a laggard is down at most, and how long it then stays unconverted at least, milliseconds.
const LAG_MS: u64 = 3000;
/// How the ownership of a shard with all slots ends.
const ALL_SLOTS: &str = "/0-16383";

/// How a group is converted.
#[derive(Clone, Copy, Debug)]
pub struct Conversion {
    /// The pause between two steps, milliseconds.
    pub pace_ms: u64,
    /// The operator goes back once. The servers in this mask keep their `nodes.conf`.
    pub undo: Option<u8>,
    /// The member that is converted only after the split.
    pub laggard: Option<Laggard>,
    /// Whether converted servers have `group-shard`, or only cluster mode.
    pub has_shard_option: bool,
}

/// A member that misses the conversion.
#[derive(Clone, Copy, Debug)]
pub struct Laggard {
    /// The server.
    pub server: usize,
    /// It is down during the split, and returns when the primary crashes.
    pub is_away: bool,
    /// What it is told after the split.
    pub order: Option<Order>,
}

impl Conversion {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let laggard = Laggard {
            server: rng.below(3) as usize,
            is_away: rng.below(2) == 0,
            order: pick(rng, &[None, Some(Order::Promote)]),
        };
        Self {
            pace_ms: pick(rng, &[40, 100, 300]),
            undo: (rng.below(3) == 0).then(|| rng.below(16) as u8),
            laggard: (rng.below(3) > 0).then_some(laggard),
            has_shard_option: rng.below(3) > 0,
        }
    }

    /// About how long it takes without faults, milliseconds.
    pub(super) fn usual_ms(self) -> u64 {
        1000 + self.pace_ms * if self.undo.is_some() { 30 } else { 15 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Converting,
    Undoing(u8),
    Splitting,
    /// The laggard stays unconverted until this time.
    Lagging(Time),
    Finishing,
    Done,
}

/// A conversion under way.
#[derive(Debug)]
pub struct Converter {
    /// What is still to be done.
    plan: Conversion,
    stage: Stage,
    next_at: Time,
    /// The `nodes.conf` of servers that have gone back.
    old_files: BTreeMap<usize, NodeDisk>,
}

/// Takes the next step, if one is due.
pub fn advance(world: &mut World) {
    let now = world.time();
    let Some(mut converter) = world.converter.take_if(|converter| converter.next_at <= now) else { return };

    check_unconverted(world);
    converter.next_at = now + converter.plan.pace_ms;
    converter.stage = converter.step(world).unwrap_or(converter.stage);
    if converter.stage != Stage::Done {
        world.converter = Some(converter);
    }
}

impl Converter {
    pub fn new(plan: Conversion) -> Self {
        Self { plan, stage: Stage::Converting, next_at: SERVES_AT + 200, old_files: BTreeMap::new() }
    }

    /// Whether the operator would do this now. The members stay the same during a conversion.
    pub fn allows(&self, kind: Kind) -> bool {
        let is_cluster = matches!(self.stage, Stage::Lagging(_));
        matches!(kind, Kind::Script | Kind::Handover | Kind::Failover(_))
            || is_cluster && !matches!(kind, Kind::Add | Kind::Remove | Kind::Expel(_))
    }

    pub fn complaint(&self) -> String {
        format!("the conversion does not get past {:?}", self.stage)
    }

    /// Returns the next stage once this one is over. The functions below return `None` while they have work left.
    fn step(&mut self, world: &mut World) -> Option<Stage> {
        match self.stage {
            Stage::Converting => self.convert(world),
            Stage::Undoing(keepers) => self.undo(world, keepers),
            Stage::Splitting => self.split(world),
            Stage::Lagging(until) => self.lag(world, until),
            Stage::Finishing | Stage::Done => {
                let restarted = self.restart_converted(world);
                introduce(world, 0..world.machine_count())?;
                converted_leader(world)?;
                restarted?;

                let replicas = group(world).filter_map(|s| world.running(s)).filter(|core| core.myself().is_replica());
                (replicas.count() + 1 == group(world).len()).then_some(Stage::Done)
            }
        }
    }

    fn convert(&mut self, world: &mut World) -> Option<Stage> {
        let restarted = self.restart_converted(world);
        introduce(world, group(world))?;
        let leader = converted_leader(world)?;
        let record = record_of(world, leader);
        if !record.ends_with(ALL_SLOTS) {
            world.request(leader, "ADDSLOTSRANGE 0 16383");
            return None;
        }

        restarted?;
        if group(world).any(|s| record_of(world, s) != record) {
            return None;
        }

        let is_first = world.stage.check.counts.conversions == 0;
        if is_first && world.plan.faults.is_empty() && world.running(leader)?.is_down() {
            world.stage.check.fail(format!("server {leader} has all slots, and does not serve"));
        }
        world.stage.check.counts.conversions += 1;
        if let Some(keepers) = self.plan.undo.take() {
            return Some(Stage::Undoing(keepers));
        }

        if let Some(Laggard { server, is_away: true, .. }) = self.plan.laggard {
            world.stage.crash(server, Loss::Process, LAG_MS);
        }
        Some(Stage::Splitting)
    }

    /// Restarts one server in cluster mode. The primary first hands over, if two others can meet.
    fn restart_converted(&mut self, world: &mut World) -> Option<()> {
        let leader = leader(world)?;
        let laggard = self.plan.laggard.map(|laggard| laggard.server);
        let left = group(world).filter(|s| is_unconverted(world, *s) && Some(*s) != laggard);
        let Some(s) = left.min_by_key(|s| *s == leader) else { return Some(()) };

        if s != leader || group(world).filter(|s| !is_unconverted(world, *s)).count() < 2 {
            let disk = self.old_files.remove(&s).or_else(|| layout::machine(&world.plan, s, None).node);
            restart(world, s, disk);
        }
        None
    }

    fn undo(&mut self, world: &mut World, keepers: u8) -> Option<Stage> {
        let leader = leader(world)?;
        let left = group(world).filter(|s| !is_unconverted(world, *s));
        let Some(s) = left.min_by_key(|s| *s == leader) else { return Some(Stage::Converting) };

        if s == leader {
            let successor = linked_replica(world, true)?;
            world.stage.order(successor, Order::Promote);
        } else if let Some(disk) = restart(world, s, None)
            && keepers & 1 << s != 0
        {
            self.old_files.insert(s, disk);
        }
        None
    }

    /// Moves the first key's slot to another shard, if there is one.
    fn split(&mut self, world: &mut World) -> Option<Stage> {
        introduce(world, 0..world.machine_count())?;
        let leader = converted_leader(world)?;
        if world.plan.shards.len() > 1 && world.owner(0).is_none_or(|owner| group(world).contains(&owner)) {
            let target = (group(world).end..world.machine_count()).find(|s| leads(world, *s))?;
            let slot = world.slots[0];
            world.request(leader, &format!("MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", id_of(world, target)));
            return None;
        }

        let Some(laggard) = self.plan.laggard else { return Some(Stage::Lagging(0)) };
        if laggard.is_away {
            world.stage.crash(leader, Loss::Process, LAG_MS);
            world.stage.start(laggard.server);
        }
        Some(Stage::Lagging(world.time() + LAG_MS))
    }

    fn lag(&mut self, world: &mut World, until: Time) -> Option<Stage> {
        if let Some(Laggard { server, order, .. }) = &mut self.plan.laggard
            && world.stage.report(*server).is_some()
            && let Some(order) = order.take()
        {
            world.stage.order(*server, order);
        }
        if world.time() < until.max(world.plan.stage.heal_at) {
            return None;
        }

        // The group must find a primary although the laggard is among its voters.
        leader(world)?;
        let has_missed = self.plan.laggard.take().is_some_and(|laggard| knows_of_split(world, laggard.server));
        world.stage.check.counts.missed_splits += u64::from(has_missed);
        Some(Stage::Finishing)
    }
}

fn group(world: &World) -> Range<usize> {
    0..world.plan.shards[0]
}

fn is_unconverted(world: &World, s: usize) -> bool {
    world.stage.servers[s].machine.is_unconverted
}

fn leads(world: &World, s: usize) -> bool {
    world.stage.report(s).is_some_and(|report| report.state == State::Leading)
}

fn leader(world: &World) -> Option<usize> {
    group(world).find(|s| leads(world, *s))
}

fn record_of(world: &World, s: usize) -> String {
    world.process(s).and_then(|process| process.member().quorum_record_text()).unwrap_or_default()
}

/// Any replica of the group that is in step, with or without cluster mode.
fn linked_replica(world: &mut World, wants_unconverted: bool) -> Option<usize> {
    let is_linked = |s| world.process(s).is_some_and(|process| process.member().is_linked());
    let all = Vec::from_iter(group(world).filter(|s| is_linked(*s) && is_unconverted(world, *s) == wants_unconverted));
    (!all.is_empty()).then(|| pick(world.rng(), &all))
}

/// Has an unconverted primary hand over, and has servers that have lost their disk follow a converted one.
fn converted_leader(world: &mut World) -> Option<usize> {
    let leader = leader(world)?;
    if is_unconverted(world, leader) {
        if group(world).filter(|s| world.running(*s).is_some()).count() >= 2 {
            let successor = linked_replica(world, false)?;
            world.stage.order(leader, Order::Failover(Some(successor)));
        }
        return None;
    }

    for s in group(world) {
        if world.running(s).is_some() && world.stage.report(s).is_some_and(|report| report.group == "-") {
            world.request(s, &format!("REPLICATE {}", id_of(world, leader)));
        }
    }
    Some(leader)
}

/// Restarts a server with these files of a node, or without cluster mode. Returns the files that it had.
fn restart(world: &mut World, s: usize, disk: Option<NodeDisk>) -> Option<NodeDisk> {
    world.stage.crash(s, Loss::Process, 5);
    world.rush();

    let machine = &mut world.stage.servers[s].machine;
    machine.is_unconverted = disk.is_none();
    std::mem::replace(&mut machine.node, disk)
}

/// Lets the nodes among these servers meet. Once all servers are nodes, they forget the IDs that none of them has.
fn introduce(world: &mut World, servers: Range<usize>) -> Option<()> {
    let nodes = Vec::from_iter(servers.filter(|s| world.running(*s).is_some()));
    let ids = Vec::from_iter(nodes.iter().map(|s| id_of(world, *s)));

    let mut have_met = true;
    for &s in &nodes {
        let known = Vec::from_iter(world.running(s)?.nodes().map(cluster::Node::id));
        if let Some(at) = ids.iter().position(|id| !known.contains(id)) {
            world.request(s, &format!("MEET {} {PORT}", world.ip(nodes[at])));
            have_met = false;
        }
        if nodes.len() == world.machine_count() {
            for &id in known.iter().filter(|id| !ids.contains(id)) {
                world.operator.forget_later(id);
            }
        }
    }
    have_met.then_some(())
}

fn knows_of_split(world: &World, s: usize) -> bool {
    let record = record_of(world, s);
    record.splitn(4, '/').nth(3).is_some_and(|slots| !["", "0-16383"].contains(&slots))
}

fn check_unconverted(world: &mut World) {
    for s in group(world) {
        if !is_unconverted(world, s) || !knows_of_split(world, s) {
            continue;
        }

        let status = world.process(s).expect("the server has a record").member().status(0);
        if status.leads_quorum {
            world.stage.check.fail(format!("server {s} leads a shard without cluster mode"));
        } else if !status.has(Reason::NoQuorum) && !status.has(Reason::Loading) {
            world.stage.check.fail(format!("server {s} answers reads of a shard without cluster mode"));
        }
    }
}
