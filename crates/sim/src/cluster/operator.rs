//! The operator, who sends the commands of `redis-cli --cluster` one after another and stops at the first error.

use super::world::World;
use crate::Time;
use crate::check::Violation;
use cluster::wire::NodeId;
use cluster::{ClientId, Node, Reply};
use std::collections::{BTreeSet, VecDeque};

/// The most machines in a world.
const MACHINES_MAX: usize = 12;

#[derive(Debug, Default)]
struct Job {
    /// Each command with its machine.
    commands: VecDeque<(usize, String)>,
    waits_for: Option<ClientId>,
    /// The pause after each reply.
    pace: Time,
    next_at: Time,
}

#[derive(Debug, Default)]
pub struct Operator {
    jobs: Vec<Job>,
    moved_slots: BTreeSet<u16>,
    added: Vec<usize>,
    removed: Vec<NodeId>,
}

/// The first machine from `target` on whose node is as wanted, by its own account.
fn find(world: &World, target: usize, is_wanted: impl Fn(usize, &Node) -> bool) -> Option<usize> {
    let count = world.machines.len();
    let is_wanted = |&at: &usize| world.machines[at].core().is_some_and(|core| is_wanted(at, core.myself()));
    (0..count).map(|step| (target + step) % count).find(is_wanted)
}

fn running(world: &World) -> Vec<usize> {
    (0..world.machines.len()).filter(|&at| world.machines[at].core().is_some()).collect()
}

impl Operator {
    fn begin(&mut self, pace: Time, commands: impl IntoIterator<Item = (usize, String)>) {
        self.jobs.push(Job { commands: commands.into_iter().collect(), pace, ..Job::default() });
    }

    pub fn is_busy(&self) -> bool {
        !self.jobs.is_empty()
    }

    /// Sends the commands that are due.
    pub fn go_on(&mut self, world: &mut World) {
        self.jobs.retain_mut(|job| {
            if let Some(client) = job.waits_for {
                match world.reply(client) {
                    None => return true,
                    Some(Reply::Error(_)) => return false,
                    Some(_) => (job.waits_for, job.next_at) = (None, world.now + job.pace),
                }
            }
            if job.next_at <= world.now {
                let Some((machine, words)) = job.commands.pop_front() else { return false };
                job.waits_for = Some(world.send(machine, &words));
            }
            true
        });
    }

    pub fn fail_over(&mut self, world: &mut World, target: usize, mode: &str) {
        if let Some(replica) = find(world, target, |_, node| node.is_replica()) {
            world.send(replica, &format!("FAILOVER {mode}"));
        }
    }

    pub fn reshard(&mut self, world: &mut World, target: usize) -> Option<()> {
        let from = find(world, target, |_, node| !node.slots().is_empty())?;
        let to = find(world, target / 2, |at, node| at != from && !node.is_replica() && !self.added.contains(&at))?;
        let slot = world.core(from).myself().slots().iter().next()?;
        self.moved_slots.insert(slot);
        let (source, target) = (world.id(from), world.id(to));
        let steps =
            [(to, "IMPORTING", source), (from, "MIGRATING", target), (to, "NODE", target), (from, "NODE", target)];
        self.begin(world.rng.below(40), steps.map(|(at, action, id)| (at, format!("SETSLOT {slot} {action} {id}"))));
        Some(())
    }

    pub fn move_slot(&mut self, world: &mut World, target: usize) -> Option<()> {
        let slot = *world.ledger.slots.get(target / 10)?;
        let from = find(world, target, |_, node| node.slots().contains(slot))?;
        let to = find(world, target, |at, node| at != from && !node.is_replica())?;
        world.send(from, &format!("MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", world.id(to)));
        Some(())
    }

    pub fn add(&mut self, world: &mut World, target: usize) -> Option<()> {
        let primary = find(world, target, |_, node| !node.slots().is_empty())?;
        let new = (world.machines.len() < MACHINES_MAX).then(|| world.add_machine())?;
        self.added.push(new);
        let meet = format!("MEET {} 6379", world.machines[primary].ip);
        self.begin(500, [(new, meet), (new, format!("REPLICATE {}", world.id(primary)))]);
        Some(())
    }

    /// Machine 0 stays, so that there is one address at which all nodes find each other.
    pub fn remove(&mut self, world: &mut World, target: usize) -> Option<()> {
        // A node that another one takes for a primary may be the only one that knows its successor.
        let is_replica_for_all = |id| {
            let cores = || world.machines.iter().filter(|machine| !machine.is_removed).map(|machine| machine.core());
            cores().all(|core| core.is_some_and(|core| core.nodes().all(|node| node.id() != id || node.is_replica())))
        };
        let machine = find(world, target, |at, node| at != 0 && is_replica_for_all(node.id()))?;
        let id = world.id(machine);
        world.crash(machine, false);
        world.machines[machine].is_removed = true;
        self.removed.push(id);
        self.begin(5, running(world).into_iter().map(|at| (at, format!("FORGET {id}"))));
        Some(())
    }

    /// Repeats what faults have interrupted, and closes the open slots, as `redis-cli --cluster fix` would.
    pub fn finish(&mut self, world: &mut World) -> Result<(), Violation> {
        self.jobs.clear();
        for at in running(world) {
            let core = world.core(at);
            let open = core.migrating().chain(core.importing()).map(|(slot, _)| format!("SETSLOT {slot} STABLE"));
            let known = self.removed.iter().filter(|&&id| core.nodes().any(|node| node.id() == id));
            let meet = self.added.contains(&at).then(|| format!("MEET {} 6379", world.machines[0].ip));
            for words in open.chain(known.map(|id| format!("FORGET {id}"))).chain(meet).collect::<Vec<_>>() {
                world.command(at, &words)?;
            }
        }
        Ok(())
    }

    /// Gives an owner to each moved slot that a fault has left without one. The classic move is not atomic.
    pub fn cover_moved_slots(&self, world: &mut World) -> Result<(), Violation> {
        for &slot in &self.moved_slots {
            if find(world, 0, |_, node| node.slots().contains(slot)).is_none()
                && let Some(owner) = find(world, 0, |_, node| !node.slots().is_empty())
            {
                world.command(owner, &format!("SETSLOT {slot} NODE {}", world.id(owner)))?;
                world.command(owner, "BUMPEPOCH")?;
            }
        }
        Ok(())
    }
}
