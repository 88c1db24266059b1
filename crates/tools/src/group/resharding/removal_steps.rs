//! The steps that remove a shard, or that call its addition off. No I/O.
//!
//! A leaving shard accepts no slot. Once it has none, it stores that it has left, which nothing can reverse. Only then
//! does the cluster forget it, so a command may stall between any two steps.

use super::addition_steps;
use super::api::Timing;
use super::intent::{self, Intention};
use super::mover::Mover;
use super::reached::Reached;
use crate::group::cluster::bus;
use crate::group::cluster::primaries::Primaries;
use crate::group::decisions::decision::{self, Decision, Replies, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::pending::Pending;
use crate::group::decisions::shard_error::ShardError;
use crate::group::decisions::words::name;
use crate::group::moves::balance::Goal;
use crate::group::moves::moving::Move;
use base::machine::Machine;
use base::shard::{ShardIntent, ShardNumber};
use client::admin_folder::GroupFile;
use client::group::{Named, Picture, ShardMap, Tracker};
use client::listed_quorum::ListedQuorum;
use client::listing::{Address, Line};
use client::mutants::{Mutant, breaks};
use client::shard_line::ShardLine;
use client::topology::Topology;
use std::time::Instant;

/// `remove-shard`, or `add-shard --undo`.
#[derive(Debug)]
pub struct Removal {
    line: ShardLine,
    intention: Intention,
    mover: Mover,
    phase: Phase,
    forgetting: bus::Forgetting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Emptying,
    /// The other shards had all slots. A move that had begun before can still bring some back.
    Closing,
    /// The shard has left, or is lost.
    Forgetting,
}

/// The shard that the operator means by a number.
#[derive(Debug)]
pub enum Meant {
    /// This shard, with its ID if a server has reported one.
    Shard(ShardLine),
    /// Neither the admin folder nor the cluster has the number.
    Nothing,
    /// The admin folder is too old to show which shard the operator means. The folder needs this line, or none.
    Outdated(Option<ShardLine>, ShardError),
}

impl Meant {
    /// `listed` is the admin folder's file, and `present` is the same with the shards of the running cluster.
    pub fn by(
        listed: &GroupFile,
        present: &GroupFile,
        topology: &Topology,
        number: ShardNumber,
    ) -> Result<Self, Error> {
        if number == ShardNumber::FIRST {
            return Err(ShardError::FirstStays.into());
        }
        if present.founded.is_none() {
            return Err(Error::NotFounded(present.name.clone()));
        }

        let known = present.shard(number).or(listed.shard(number)).cloned();
        let Some(mut line) = known.or_else(|| silent_line(topology, number)) else { return Ok(Self::Nothing) };
        let running = picture_of(&present.name, &line, topology)?;
        let with_id = |id: Option<&str>| {
            let mut line = present.shard(number)?.clone();
            line.id = id.map(String::from);
            Some(line)
        };

        if let Some(id) = successor_id(&running, &line) {
            return Ok(Self::Outdated(with_id(Some(&id)), ShardError::NumberReused(number)));
        }
        if let Some(begun) = listed.shard(number).filter(|own| own.id.is_none()) {
            if !begun.overlaps(&line) {
                return Ok(Self::Outdated(with_id(running.id()), ShardError::NumberReused(number)));
            }
            if running.has_joined_cluster() {
                return Ok(Self::Outdated(with_id(running.id()), ShardError::Completed(number)));
            }
        }

        line.id = running.id().map(String::from).or(line.id);
        Ok(Self::Shard(line))
    }
}

fn picture_of(group_name: &str, line: &ShardLine, topology: &Topology) -> Result<Picture<'static>, Error> {
    let mut tracker = Tracker::new(Named::Listed(ListedQuorum::of_shard(group_name, line)));
    tracker.picture(topology.clone()).map_err(Error::SeveralGroups)
}

/// A shard that is down, and that only the cluster lists.
fn silent_line(topology: &Topology, number: ShardNumber) -> Option<ShardLine> {
    let map = ShardMap::of(topology, None)?;
    let is_listed = |at: &usize| topology.listed.iter().any(|listed| listed.node == Some(*at));
    let nodes = map.nodes_of(number).into_iter().filter(is_listed);
    ShardLine::new(number, nodes.filter_map(|at| Some(map.place(at)?.machine.clone())).collect()).ok()
}

/// The ID of the shard that runs under the line's number, if that is another shard than the line's.
pub fn successor_id(running: &Picture, line: &ShardLine) -> Option<String> {
    let listed_id = line.id.as_deref()?;

    // A server of the listed shard may still run, so the shard that has slots counts first.
    let all = Picture::all_in(running.topology());
    let has_slots = |shard: &&Picture| shard.shard() == Some(line.number()) && shard.slot_count() > 0;
    let id = all.iter().find(has_slots).unwrap_or(running).id()?;
    if id == listed_id { None } else { Some(id.to_owned()) }
}

/// The shard that is being added on these machines, or that a command has begun to give up.
pub fn unfinished_on(listed: &GroupFile, topology: &Topology, machines: &[Machine]) -> Result<ShardLine, Error> {
    let is_named = |line: &ShardLine| machines.iter().all(|machine| line.machines().contains(machine));
    let mut running = Picture::all_in(topology);
    running.sort_by_key(|shard| shard.intent() != Some(ShardIntent::Joining));

    let under_way = running.iter().filter(|shard| intent::is_under_way(shard));
    if let Some(line) = under_way.filter_map(Picture::line).find(is_named) {
        return Ok(line);
    }

    let begun = listed.shards.iter().skip(1).find(|line| line.id.is_none() && is_named(line));
    let mut line = begun.ok_or(ShardError::NothingToUndo)?.clone();
    let runs_there = |shard: &Picture| shard.members().any(|member| line.addresses().contains(&member.node.address));
    running.retain(runs_there);
    if addition_steps::is_complete(&running, &line) {
        return Err(ShardError::NothingToUndo.into());
    }

    line.id = running.first().and_then(Picture::id).map(String::from);
    Ok(line)
}

impl Removal {
    /// Removes the shard of this line from the group of `file`. With `is_undo`, the shard may be joining.
    pub fn new(file: &GroupFile, line: ShardLine, is_undo: bool) -> Self {
        Self {
            intention: Intention::new(ShardIntent::Leaving, is_undo),
            mover: Mover::new(Move { goal: Goal::Empty(line.number()), has_archive: file.archive.is_some() }),
            phase: Phase::Emptying,
            forgetting: bus::Forgetting::default(),
            line,
        }
    }

    fn empty(&mut self, now: Instant, shard: &Picture, replies: &Replies) -> Decision<Reached> {
        intent::refuse_rivals(shard)?;

        // A removal that cannot begin leaves no intent behind.
        if self.mover.is_checked() || intent::is_under_way(shard) {
            self.intention.store(now, shard)?;
            intent::await_turn(shard)?;
        }
        match self.mover.step(shard, replies)? {
            Some(reached) => Ok(reached),
            None => wait("the other shards do not have all slots yet"),
        }
    }

    /// Waits until no slot can reach the shard any more.
    fn close(&mut self, now: Instant, shard: &Picture, replies: &Replies, others: &Primaries) -> Decision<()> {
        if shard.primary().is_some() {
            self.intention.store(now, shard)?;
        }
        others.are_still(replies)?;
        others.serve_all_slots()?;

        let Some(primary) = shard.primary() else { return self.is_lost(shard, replies, others) };
        let present = primary.server.shard_intent;
        if present == Some(ShardIntent::Left) {
            return Ok(());
        }

        if primary.server.keys > 0 {
            return wait("the shard is deleting the keys that have moved. If that lasts, run rekindle group");
        }
        if primary.server.has_archiver && primary.server.archive.is_some_and(|lag| lag.bytes > Some(0)) {
            return wait("the archiver is storing the shard's last writes. If that lasts, read its log");
        }
        if present == Some(ShardIntent::Leaving) && !breaks(Mutant::ForgetsLeavingShard) {
            return intent::change(shard, ShardIntent::Leaving, ShardIntent::Left);
        }
        Ok(())
    }

    /// A shard without a majority cannot store its intent. It counts as lost once the cluster cannot reach its servers
    /// either.
    fn is_lost(&self, shard: &Picture, replies: &Replies, others: &Primaries) -> Decision<()> {
        let has_left = shard.members().any(|member| member.server.shard_intent == Some(ShardIntent::Left));
        if has_left && !shard.is_in_cluster() {
            return Ok(());
        }

        let servers = self.servers(shard);
        let is_starting = |address: &Address| shard.node(address).is_some_and(|node| node.is_starting());
        if shard.leader().is_some() || shard.can_elect() || servers.iter().any(is_starting) {
            return Err(Pending::primary(shard).into());
        }

        for line in bus::view(replies, others.all()[0].node)? {
            let is_missed = ["fail", "fail?", "noaddr"].iter().any(|flag| line.has_flag(flag));
            if bus::is_at(shard, &line, &servers) && !is_missed && shard.server(&line.address).is_none() {
                return wait(format!("{} does not answer here, but the cluster still hears it", name(&line.address)));
            }
        }
        Ok(())
    }

    /// The shard's servers, without the addresses that a later shard has taken.
    fn servers(&self, shard: &Picture) -> Vec<Address> {
        let mut later = Picture::all_in(shard.topology());
        later.retain(|other| other.id() != shard.id());

        let mut servers = shard.machines();
        servers.retain(|address| !later.iter().any(|other| other.machines().contains(address)));
        servers
    }

    /// Takes the next step towards a cluster that does not know the shard's servers.
    fn forget(&mut self, shard: &Picture, replies: &Replies, others: &Primaries) -> Decision<Reached> {
        others.serve_all_slots()?;

        let servers = self.servers(shard);
        let is_gone = |line: &Line| {
            line.slots.is_empty() && (bus::is_at(shard, line, &servers) || bus::is_displaced(shard, line))
        };
        let teller = others.all()[0].node;

        if !self.forgetting.is_look_newer(shard, replies, teller, is_gone)? {
            return Ok(Reached::Next);
        }

        self.forgetting.advance(shard, replies, teller, is_gone)?;
        bus::reset_members(shard)?;
        Ok(Reached::End)
    }

    pub fn line(&self) -> &ShardLine {
        &self.line
    }

    /// Takes the next step. `shard` is a look at the shard of [`Self::line`].
    pub fn step(&mut self, now: Instant, shard: &Picture, replies: &Replies) -> Decision<Reached> {
        if shard.id().is_some() && shard.id() != self.line.id.as_deref() {
            // This line's shard was never founded, so only the admin folder has to change.
            let is_elsewhere = !shard.members().any(|member| shard.listed().contains(&member.node.address));
            if self.line.id.is_none() && is_elsewhere {
                return Ok(Reached::End);
            }
            return Err(ShardError::OtherShardAnswers(self.line.number()).into());
        }
        self.intention.check(shard)?;

        let others = Primaries::beside(shard)?;
        let has_slots = !others.unowned().is_empty();
        match self.phase {
            Phase::Emptying | Phase::Closing if has_slots => {
                decision::primary(shard)?;
                self.empty(now, shard, replies)
            }
            Phase::Emptying => Ok(self.mover.end_job().unwrap_or_else(|| {
                self.phase = Phase::Closing;
                Reached::Emptied
            })),
            Phase::Closing => {
                self.close(now, shard, replies, &others)?;
                self.phase = Phase::Forgetting;
                Ok(Reached::Next)
            }
            Phase::Forgetting => {
                // A shard that was lost may have returned.
                if shard.primary().is_some() {
                    self.close(now, shard, replies, &others)?;
                }
                self.forget(shard, replies, &others)
            }
        }
    }

    /// How long the next step may take, and what the operator can do if it fails.
    pub fn timing(&self) -> (Timing, String) {
        match self.phase {
            Phase::Emptying => {
                let may_undo = self.intention.is_stored() || self.mover.is_checked();
                self.mover.timing(&self.line.command(ShardIntent::Leaving), may_undo)
            }
            Phase::Closing | Phase::Forgetting => (Timing::Servers, "When that is fixed, repeat the command.".into()),
        }
    }
}
