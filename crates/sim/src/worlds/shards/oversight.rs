//! What must never happen while operators add and remove shards.

use super::looks::SET;
use super::world::World;
use crate::Time;
use crate::cluster::operator::Site;
use cluster::Reply;
use member::quorum::State;
use std::collections::BTreeSet;
use tools::group::Task;

/// How often the servers are looked at, milliseconds.
const PERIOD_MS: u64 = 20;

/// The shard for which a running command has ordered a job. No job may then take slots the other way.
#[derive(Clone, Copy, Debug)]
struct Direction {
    set: usize,
    /// The operation that must not begin on the shard.
    opposite: &'static str,
}

#[derive(Debug, Default)]
pub struct Oversight {
    next_at: Time,
    /// Of each operator's command.
    directions: [Option<Direction>; 2],
    /// The same, until a job shows that the order was not refused. A command that has stalled sends an outdated one.
    ordered: [Option<Direction>; 2],
    /// A command has begun that may reverse any other.
    has_undo: bool,
    /// The names of the jobs so far, each with its operation.
    jobs: BTreeSet<(String, String)>,
    /// The target of each operator's last order of a job, until a server has shown which set that is.
    targets: [Option<String>; 2],
}

fn text_of<'a>(job: &'a Reply, name: &str) -> &'a str {
    let Reply::Map(fields) = job else { unreachable!("a job is a map") };
    match fields.iter().find(|(own, _)| *own == name) {
        Some((_, Reply::Bulk(text))) => text,
        _ => "",
    }
}

impl Oversight {
    pub fn begin(&mut self, task: &Task) {
        self.has_undo |= matches!(task, Task::UndoAdd(_) | Task::UndoRemove(_));
    }

    pub fn end(&mut self, who: usize) {
        self.directions[who] = None;
        self.ordered[who] = None;
        self.targets[who] = None;
    }

    /// An operator sends a command to a server.
    pub fn see_order(&mut self, who: usize, task: &Task, server: Option<usize>, words: &[String]) {
        let last = &words[words.len() - 1];
        match (words[1].as_str(), task) {
            ("migrateslots", Task::Remove(_)) => {
                self.ordered[who] = server.map(|s| Direction { set: s / SET, opposite: "IMPORT" });
            }
            ("migrateslots", Task::Add(_)) => self.targets[who] = Some(last.clone()),
            // One of two commands with the same goal has finished or withdrawn, so anything may follow.
            ("intent", _) if ["staying", "left"].contains(&last.as_str()) => {
                self.end(0);
                self.end(1);
            }
            _ => {}
        }
    }

    pub fn watch(&mut self, world: &mut World) {
        if world.time() < self.next_at {
            return;
        }
        self.next_at = world.time() + PERIOD_MS;

        if let Some(what) = self.trade(world).or_else(|| lost_voter(world)) {
            world.stage.check.fail(what);
        }
    }

    fn trade(&mut self, world: &World) -> Option<String> {
        let mut complaint = None;
        for (s, core) in (0..world.machine_count()).filter_map(|s| Some((s, world.running(s)?))) {
            for who in 0..2 {
                if self.targets[who].take_if(|id| *id == core.myself().id().as_str()).is_some() {
                    self.ordered[who] = Some(Direction { set: s / SET, opposite: "EXPORT" });
                }
            }

            let Reply::Array(jobs) = core.migrations() else { unreachable!("the jobs are a list") };
            for job in jobs.iter().filter(|job| !text_of(job, "source_node").is_empty()) {
                let operation = text_of(job, "operation");
                if !self.jobs.insert((text_of(job, "name").into(), operation.into())) {
                    continue;
                }

                let is_opposite = |direction: &Direction| direction.set == s / SET && direction.opposite == operation;
                if !self.has_undo && self.directions.iter().flatten().any(is_opposite) {
                    complaint = Some(format!("two commands trade the slots of server {s}"));
                }
                for who in 0..2 {
                    let begun = self.ordered[who].take_if(|order| order.set == s / SET && !is_opposite(order));
                    self.directions[who] = begun.or(self.directions[who]);
                }
            }
        }
        complaint
    }
}

/// A shard that has slots keeps its three servers: none is reset, and no node has forgotten one.
fn lost_voter(world: &World) -> Option<String> {
    let cores = || (0..world.machine_count()).filter_map(|s| Some((s, world.running(s)?)));
    let forgotten = BTreeSet::from_iter(cores().flat_map(|(_, core)| core.forgotten()));

    for (owner, _) in cores().filter(|(_, core)| !core.myself().slots().is_empty()) {
        if !world.stage.is(owner, State::Leading) {
            continue;
        }

        let is_lost = |(s, core): &(usize, &cluster::Cluster)| {
            s / SET == owner / SET && (core.nodes().count() == 1 || forgotten.contains(&core.myself().id()))
        };
        if let Some((s, _)) = cores().find(is_lost) {
            return Some(format!("the shard of server {owner} has slots, and has lost its voter {s}"));
        }
    }
    None
}
