//! The steps that add a shard, or that give a leaving one its share back. No I/O.
//!
//! The shard stores its intent to join before it meets the cluster, so each command that sees the shard sees the
//! intent. Until then, only a line without an ID in the admin folder records the shard.

use super::api::Timing;
use super::intent::{self, Intention};
use super::mover::Mover;
use super::reached::Reached;
use crate::group::cluster::bus;
use crate::group::cluster::primaries::Primaries;
use crate::group::decisions::decision::{self, Decision, Replies};
use crate::group::decisions::error::Error;
use crate::group::decisions::shard_error::ShardError;
use crate::group::founding::found;
use crate::group::founding::interrupted::Leaderless;
use crate::group::moves::balance::Goal;
use crate::group::moves::moving::Move;
use crate::group::servers::parts;
use crate::init::{self, shards::SET};
use base::machine::Machine;
use base::shard::{ShardIntent, ShardNumber};
use client::admin_folder::GroupFile;
use client::group::Picture;
use client::listed_quorum::ListedQuorum;
use client::listing::Address;
use client::shard_line::ShardLine;
use client::topology::Topology;
use std::time::Instant;

/// `add-shard`, or `remove-shard --undo`.
#[derive(Debug)]
pub struct Addition {
    quorum: ListedQuorum,
    line: ShardLine,
    /// The servers whose certificates have expired.
    pub expired: Vec<Address>,
    intention: Intention,
    mover: Mover,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    /// Servers of a removed shard with this number may still run on the machines.
    Clearing,
    Checking,
    AwaitingServers,
    /// With the server that is to be the first primary.
    Founding(Address, Leaderless),
    Meeting,
    Filling,
    Finishing,
}

/// The shard that is being added on these machines, or else a new one with the lowest free number. `file` has the
/// shards of the running cluster.
pub fn choose(file: &GroupFile, topology: &Topology, machines: Vec<Machine>) -> Result<ShardLine, Error> {
    if file.founded.is_none() {
        return Err(Error::NotFounded(file.name.clone()));
    }

    let running = Picture::all_in(topology);
    let is_named = |line: &ShardLine| machines.iter().all(|machine| line.machines().contains(machine));
    let joining = running.iter().filter(|shard| shard.is_in_cluster() && shard.intent() == Some(ShardIntent::Joining));
    if let Some(line) = joining.filter_map(Picture::line).find(is_named) {
        return Ok(line);
    }
    if let Some(busy) = running.iter().find(|shard| intent::is_under_way(shard)) {
        intent::refuse_for(busy)?;
    }

    let begun = || file.shards.iter().skip(1).filter(|line| line.id.is_none());
    if let Some(line) = begun().find(|line| is_named(line)) {
        return Ok(line.clone());
    }
    if let Some(line) = begun().find(|line| !is_complete(&running, line)) {
        return Err(ShardError::Unfinished(line.clone(), ShardIntent::Joining).into());
    }

    if machines.len() != SET {
        return Err(ShardError::NotThree(machines.len()).into());
    }
    let is_free = |number: &ShardNumber| file.shard(*number).is_none();
    let number = ShardNumber::all().find(is_free).ok_or(ShardError::TooMany)?;
    Ok(ShardLine::new(number, machines).map_err(init::Error::from)?)
}

/// Whether another command has finished the shard of a line without an ID.
pub fn is_complete(running: &[Picture], line: &ShardLine) -> bool {
    running.iter().any(|shard| shard.shard() == Some(line.number()) && shard.has_joined_cluster())
}

/// Whether the running servers belong to a shard that was removed, and have not been reset.
fn is_left_behind(shard: &Picture) -> bool {
    let has_left = shard.members().any(|member| member.server.shard_intent == Some(ShardIntent::Left));
    let is_stranded = shard.intent() == Some(ShardIntent::Leaving) && shard.leader().is_none() && !shard.can_elect();
    !shard.is_in_cluster() && (has_left || is_stranded)
}

impl Addition {
    /// Adds the shard of this line to the group of `file`.
    pub fn new(file: &GroupFile, line: ShardLine) -> Self {
        Self {
            quorum: ListedQuorum::of_shard(&file.name, &line),
            expired: Vec::new(),
            intention: Intention::new(ShardIntent::Joining, false),
            mover: Mover::new(Move { goal: Goal::Fill(line.number()), has_archive: file.archive.is_some() }),
            phase: Phase::Clearing,
            line,
        }
    }

    /// Calls the removal of this shard off. `listed` is the admin folder's file, and `file` has the running shards.
    pub fn of_leaving_shard(
        listed: &GroupFile,
        file: &GroupFile,
        topology: &Topology,
        line: ShardLine,
    ) -> Result<Self, ShardError> {
        // An old copy of the admin folder may list a shard that is gone.
        parts::line_of(&parts::without_begun_shards(file.clone(), topology), line.number())?;

        // A joining shard may be new, or returning from a removal. It is returning only if it was once complete.
        let was_complete = listed.shard(line.number()).is_some_and(|own| own.id.is_some() && own.id == line.id);
        let is_joining =
            |shard: &Picture| shard.id() == line.id.as_deref() && shard.intent() == Some(ShardIntent::Joining);
        if !was_complete && Picture::all_in(topology).iter().any(is_joining) {
            return Err(ShardError::Unfinished(line, ShardIntent::Joining));
        }

        let intention = Intention::new(ShardIntent::Joining, true);
        Ok(Self { intention, phase: Phase::Meeting, ..Self::new(file, line) })
    }

    /// Refuses if another command has given the number to a shard on other machines.
    fn check_number(&self, shard: &Picture) -> Result<(), ShardError> {
        let has_own_server = |address: &Address| self.line.addresses().contains(address);
        let mut places = shard.voters().into_iter().map(|voter| voter.address).collect::<Vec<_>>();
        places.extend(shard.members().map(|member| member.node.address.clone()));
        let is_elsewhere = shard.is_in_cluster() && !places.iter().any(has_own_server);

        // Of two joining shards in the cluster, the one with the lower ID keeps the number.
        let keeps_number = |other: &Picture| match other.intent() {
            Some(ShardIntent::Joining) => !shard.is_in_cluster() || other.id() < shard.id(),
            Some(ShardIntent::Leaving | ShardIntent::Left) => false,
            Some(ShardIntent::Staying) | None => true,
        };
        let mut twins = Picture::all_in(shard.topology());
        twins.retain(|other| other.shard() == shard.shard() && other.id() != shard.id() && other.is_in_cluster());

        if is_elsewhere || twins.iter().any(keeps_number) {
            return Err(ShardError::NumberTaken(self.line.clone()));
        }
        Ok(())
    }

    /// Returns whether another command has finished the shard, and refuses if one has removed it.
    fn is_finished(&self, shard: &Picture) -> Result<bool, ShardError> {
        if !self.intention.is_stored() {
            return Ok(false);
        }

        let is_elsewhere = |address: &Address| shard.server(address).is_some_and(|server| !server.is_starting());
        if shard.members().next().is_none() && shard.listed().iter().all(is_elsewhere) {
            return Err(ShardError::CalledOff(self.line.number()));
        }
        Ok(shard.primary().is_some() && shard.intent() == Some(ShardIntent::Staying) && shard.slot_count() > 0)
    }

    /// Whether slots have begun to move to the shard. Such a shard is never founded again, since it would begin empty.
    fn has_slots(shard: &Picture, replies: &Replies) -> Decision<bool> {
        let others = Primaries::beside(shard)?;
        let mut has_slots = !others.unowned().is_empty();
        for primary in others.all() {
            has_slots |= primary.jobs(replies)?.iter().any(|job| job.is_running());
        }

        if has_slots {
            decision::primary(shard)?;
        }
        Ok(has_slots)
    }

    fn end(&mut self, shard: &Picture) -> Reached {
        self.line.id = shard.id().map(String::from);
        Reached::End
    }

    pub fn line(&self) -> &ShardLine {
        &self.line
    }

    /// Takes the next step. `shard` is a look at the shard of [`Self::line`].
    pub fn step(&mut self, now: Instant, shard: &Picture, replies: &Replies) -> Decision<Reached> {
        if self.is_finished(shard)? {
            return Ok(self.mover.end_job().unwrap_or_else(|| self.end(shard)));
        }

        let is_unfounded = matches!(self.phase, Phase::Checking | Phase::AwaitingServers | Phase::Founding(..));
        if is_unfounded && is_left_behind(shard) {
            self.phase = Phase::Clearing;
        }
        if !matches!(self.phase, Phase::Clearing) {
            self.check_number(shard)?;
            self.intention.check(shard)?;
            intent::refuse_rivals(shard)?;
        }

        let (next, reached) = match &mut self.phase {
            Phase::Clearing => {
                if is_left_behind(shard) {
                    bus::reset_members(shard)?;
                }
                (Phase::Checking, Reached::Cleared)
            }
            Phase::Checking if Self::has_slots(shard, replies)? => (Phase::Meeting, Reached::Next),
            Phase::Checking => (Phase::AwaitingServers, Reached::NeedsServers),
            Phase::AwaitingServers => {
                let first = found::check(shard, &self.quorum, &self.expired)?;
                (Phase::Founding(first, Leaderless::default()), Reached::ServersRun)
            }
            Phase::Founding(first, leaderless) => {
                found::form_quorum(shard, replies, first, leaderless.is_stuck(now, shard))?;
                (Phase::Meeting, Reached::Founded)
            }
            Phase::Meeting => {
                self.intention.store(now, shard)?;
                Primaries::around(shard)?.introduce(replies, self.line.number())?;
                (Phase::Filling, Reached::Met)
            }
            Phase::Filling => {
                self.intention.store(now, shard)?;
                intent::await_turn(shard)?;
                match self.mover.step(shard, replies)? {
                    Some(reached) => (Phase::Filling, reached),
                    None => (Phase::Finishing, Reached::Next),
                }
            }
            Phase::Finishing => {
                if decision::primary(shard)?.server.shard_intent == Some(ShardIntent::Joining) {
                    return intent::change(shard, ShardIntent::Joining, ShardIntent::Staying);
                }
                return Ok(self.end(shard));
            }
        };
        self.phase = next;
        Ok(reached)
    }

    /// How long the next step may take, and what the operator can do if it fails.
    pub fn timing(&self) -> (Timing, String) {
        let command = self.line.command(ShardIntent::Joining);
        let number = self.line.number();

        match self.phase {
            Phase::Clearing => (Timing::Servers, "When that is fixed, repeat the command.".into()),
            Phase::Checking => (Timing::PatientCheck, "Nothing was changed.".into()),
            Phase::AwaitingServers => (
                Timing::Operator,
                format!(
                    "Repeat the command when the servers run. If a host was mistyped, delete the files {} that were written.",
                    number.file()
                ),
            ),
            Phase::Founding(..) | Phase::Meeting | Phase::Finishing => {
                (Timing::Servers, format!("Fix that and repeat the command, or call it off: {command} --undo"))
            }
            Phase::Filling => self.mover.timing(&command, true),
        }
    }
}
