//! The operator, who sends the commands of `redis-cli --cluster` one after another and stops at the first error.

use crate::Time;
use crate::Violation;
use base::rng::Rng;
use cluster::wire::NodeId;
use cluster::{ClientId, Cluster, Node, Reply};
use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;

/// The most machines in a world.
const MACHINES_MAX: usize = 12;

/// A world, as far as an operator can touch it. Machines keep their numbers.
pub trait Site {
    fn time(&self) -> Time;
    fn rng(&mut self) -> &mut Rng;
    fn machine_count(&self) -> usize;
    /// The core of a machine, if its process runs.
    fn running(&self, machine: usize) -> Option<&Cluster>;
    fn ip(&self, machine: usize) -> IpAddr;
    fn is_removed(&self, machine: usize) -> bool;
    /// Starts a node that knows nobody, and returns its machine.
    fn add(&mut self) -> usize;
    /// Ends a machine for good.
    fn remove(&mut self, machine: usize);
    /// Sends `CLUSTER` with these words, and returns the client that gets the reply.
    fn request(&mut self, machine: usize, words: &str) -> ClientId;
    /// The client's reply, if it has come.
    fn take_reply(&mut self, client: ClientId) -> Option<Reply>;
    /// Sends `CLUSTER` with these words, and lets time pass until the reply comes.
    fn ask(&mut self, machine: usize, words: &str) -> Result<Reply, Violation>;
}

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
pub fn find(world: &impl Site, target: usize, is_wanted: impl Fn(usize, &Node) -> bool) -> Option<usize> {
    let count = world.machine_count();
    let is_wanted = |&at: &usize| world.running(at).is_some_and(|core| is_wanted(at, core.myself()));
    (0..count).map(|step| (target + step) % count).find(is_wanted)
}

fn core_of(world: &impl Site, machine: usize) -> &Cluster {
    world.running(machine).expect("the process runs")
}

pub fn id_of(world: &impl Site, machine: usize) -> NodeId {
    core_of(world, machine).myself().id()
}

fn running(world: &impl Site) -> Vec<usize> {
    (0..world.machine_count()).filter(|&at| world.running(at).is_some()).collect()
}

impl Operator {
    /// Sends the commands, each to its machine, with a pause of `pace` after each reply.
    pub fn begin(&mut self, pace: Time, commands: impl IntoIterator<Item = (usize, String)>) {
        self.jobs.push(Job { commands: commands.into_iter().collect(), pace, ..Job::default() });
    }

    pub fn abandon_jobs(&mut self) {
        self.jobs.clear();
    }

    pub fn is_busy(&self) -> bool {
        !self.jobs.is_empty()
    }

    /// Sends the commands that are due.
    pub fn go_on(&mut self, world: &mut impl Site) {
        self.jobs.retain_mut(|job| {
            if let Some(client) = job.waits_for {
                match world.take_reply(client) {
                    None => return true,
                    Some(Reply::Error(_)) => return false,
                    Some(_) => (job.waits_for, job.next_at) = (None, world.time() + job.pace),
                }
            }
            if job.next_at <= world.time() {
                let Some((machine, words)) = job.commands.pop_front() else { return false };
                job.waits_for = Some(world.request(machine, &words));
            }
            true
        });
    }

    pub fn fail_over(&mut self, world: &mut impl Site, target: usize, mode: &str) {
        if let Some(replica) = find(world, target, |_, node| node.is_replica()) {
            world.request(replica, &format!("FAILOVER {mode}"));
        }
    }

    /// Moves the first slot of a shard that is none of those `with_keys`.
    pub fn reshard(&mut self, world: &mut impl Site, target: usize, with_keys: &[u16]) -> Option<()> {
        let from = find(world, target, |_, node| !node.slots().is_empty())?;
        let to = find(world, target / 2, |at, node| at != from && !node.is_replica() && !self.added.contains(&at))?;
        let slot = core_of(world, from).myself().slots().iter().find(|slot| !with_keys.contains(slot))?;
        self.moved_slots.insert(slot);
        let (source, target) = (id_of(world, from), id_of(world, to));
        let steps =
            [(to, "IMPORTING", source), (from, "MIGRATING", target), (to, "NODE", target), (from, "NODE", target)];
        self.begin(world.rng().below(40), steps.map(|(at, action, id)| (at, format!("SETSLOT {slot} {action} {id}"))));
        Some(())
    }

    pub fn move_slot(&mut self, world: &mut impl Site, target: usize, slot: u16) -> Option<()> {
        let from = find(world, target, |_, node| node.slots().contains(slot))?;
        let to = find(world, target, |at, node| at != from && !node.is_replica())?;
        world.request(from, &format!("MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", id_of(world, to)));
        Some(())
    }

    pub fn add(&mut self, world: &mut impl Site, target: usize) -> Option<()> {
        let primary = find(world, target, |_, node| !node.slots().is_empty())?;
        let new = (world.machine_count() < MACHINES_MAX).then(|| world.add())?;
        self.added.push(new);
        let meet = format!("MEET {} 6379", world.ip(primary));
        self.begin(500, [(new, meet), (new, format!("REPLICATE {}", id_of(world, primary)))]);
        Some(())
    }

    /// Chooses a replica that all nodes are to forget. Machine 0 stays, so that all nodes find each other there.
    pub fn choose_removed(&mut self, world: &impl Site, target: usize) -> Option<(usize, NodeId)> {
        // A node that another one takes for a primary may be the only one that knows its successor.
        let is_replica_for_all = |id| {
            let mut cores = (0..world.machine_count()).filter(|at| !world.is_removed(*at)).map(|at| world.running(at));
            cores.all(|core| core.is_some_and(|core| core.nodes().all(|node| node.id() != id || node.is_replica())))
        };
        let machine = find(world, target, |at, node| at != 0 && is_replica_for_all(node.id()))?;
        let id = id_of(world, machine);
        self.removed.push(id);
        Some((machine, id))
    }

    /// Has [`Operator::finish`] remove an ID that no machine has any more.
    pub fn forget_later(&mut self, id: NodeId) {
        if !self.removed.contains(&id) {
            self.removed.push(id);
        }
    }

    pub fn remove(&mut self, world: &mut impl Site, target: usize) -> Option<()> {
        let (machine, id) = self.choose_removed(world, target)?;
        world.remove(machine);
        self.begin(5, running(world).into_iter().map(|at| (at, format!("FORGET {id}"))));
        Some(())
    }

    /// Repeats what faults have interrupted, and closes the open slots, as `redis-cli --cluster fix` would.
    pub fn finish(&mut self, world: &mut impl Site) -> Result<(), Violation> {
        self.abandon_jobs();
        for at in running(world) {
            let core = core_of(world, at);
            let open = core.migrating().chain(core.importing()).map(|(slot, _)| format!("SETSLOT {slot} STABLE"));
            let known = self.removed.iter().filter(|&&id| core.nodes().any(|node| node.id() == id));
            let meet = self.added.contains(&at).then(|| format!("MEET {} 6379", world.ip(0)));
            for words in open.chain(known.map(|id| format!("FORGET {id}"))).chain(meet).collect::<Vec<_>>() {
                world.ask(at, &words)?;
            }
        }
        Ok(())
    }

    /// Gives an owner to each moved slot that a fault has left without one. The classic move is not atomic.
    pub fn cover_moved_slots(&self, world: &mut impl Site) -> Result<(), Violation> {
        for &slot in &self.moved_slots {
            if find(world, 0, |_, node| node.slots().contains(slot)).is_none()
                && let Some(owner) = find(world, 0, |_, node| !node.slots().is_empty())
            {
                world.ask(owner, &format!("SETSLOT {slot} NODE {}", id_of(world, owner)))?;
                world.ask(owner, "BUMPEPOCH")?;
            }
        }
        Ok(())
    }
}
