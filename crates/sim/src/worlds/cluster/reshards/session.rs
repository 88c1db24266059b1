//! The operator's connections: each command takes its time, while the clients work and the keys are checked.

use super::keys::{Keys, keys_at, primaries};
use super::{Run, TIMEOUT, Task, Tool, tools};
use crate::cluster::check::disagreement;
use crate::cluster::ledger::Entry;
use crate::cluster::plan::FaultKind;
use crate::cluster::{NO_AGREEMENT, World, streams};
use crate::{Time, Violation};
use cluster::Reply;

/// How often the clients use the slot.
const CLIENTS_MS: Time = 100;
/// How often a waiting command checks whether it can continue.
const POLL_MS: Time = 2;
/// How long a command waits for replicas, or for a reply.
const PATIENCE_MS: Time = 2000;
/// After this time a node has deleted the kept keys of a closed slot.
pub const CLOSING_MS: Time = 3100;
/// The keys at the start.
const FIRST_KEYS: usize = 40;
/// How often `fix` may run at the end.
const FIXES_MAX: usize = 4;

/// Why a run ends early.
#[derive(Debug)]
pub enum Stop {
    /// The operator has interrupted it, a node does not answer, or the tool gives up.
    Ended,
    /// A node has answered with this error.
    Refused(String),
    Broken(Violation),
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Self {
        Self::Broken(violation)
    }
}

pub type Step<T = ()> = Result<T, Stop>;

#[derive(Debug)]
pub struct Session {
    pub world: World,
    pub keys: Keys,
    /// The present run, with the commands that it has left.
    run: Run,
    clients_at: Time,
    /// No fault strikes before this moment, so that two of them do not add up to an election.
    calm_until: Time,
}

/// A run of `fix` that nothing disturbs.
const LAST_FIX: Run =
    Run { pause: 0, task: Task::Fix, tool: Tool::Valkey, distance: 0, commands: u64::MAX, fault: None };

impl Session {
    pub fn new(mut world: World, slot: u16) -> Self {
        // The clients of this world take the place of those of the atomic moves.
        world.ledger.slots.clear();
        world.streams_setslot = true;

        let mut keys = Keys::new(slot);
        let owner = keys.owners(&world)[0];
        for _ in 0..FIRST_KEYS {
            keys.add(&mut world, owner);
        }
        Self { clients_at: world.now, calm_until: 0, world, keys, run: LAST_FIX }
    }

    pub fn run(&mut self, run: &Run) -> Result<(), Violation> {
        self.wait(run.pause)?;
        self.run = *run;
        self.world.say(0, format_args!("OPERATOR {run:?}"));

        match tools::run(self, run.task, run.tool) {
            Ok(()) | Err(Stop::Ended | Stop::Refused(_)) => self.check(),
            Err(Stop::Broken(violation)) => Err(violation),
        }
    }

    /// Runs `fix` until one node has the slot and all its keys, and all agree.
    pub fn finish(&mut self) -> Result<(), Violation> {
        for _ in 0..FIXES_MAX {
            self.await_calm()?;
            self.wait_until(2 * TIMEOUT, Self::agrees)?;
            if self.is_repaired() {
                return Ok(());
            }

            self.run = LAST_FIX;
            self.world.say(0, "OPERATOR fixes the slot");
            if let Err(Stop::Broken(violation)) = tools::fix_slot(self, LAST_FIX.tool) {
                return Err(violation);
            }
        }

        let reason = disagreement(&self.world.machines).unwrap_or_else(|| "the slot stays open or split".into());
        Err(Violation { at: self.world.now, what: format!("{NO_AGREEMENT}: {reason}") })
    }

    fn is_repaired(&self) -> bool {
        let world = &self.world;
        let owners = self.keys.owners(world);
        let is_clean = |at: usize| !Keys::is_open(world, at) && (owners == [at] || keys_at(world, at).is_empty());
        self.agrees() && primaries(world).into_iter().all(is_clean)
    }

    pub fn agrees(&self) -> bool {
        disagreement(&self.world.machines).is_none()
    }

    /// Waits until the last fault is over.
    pub fn await_calm(&mut self) -> Result<(), Violation> {
        self.wait(self.calm_until.saturating_sub(self.world.now))
    }

    pub fn check(&mut self) -> Result<(), Violation> {
        self.keys.check(&mut self.world);
        self.world.run_for(0)
    }

    pub fn wait(&mut self, time: Time) -> Result<(), Violation> {
        let end = self.world.now + time;
        while self.clients_at <= end {
            self.world.run_for(self.clients_at.saturating_sub(self.world.now))?;
            self.check()?;
            self.keys.use_slot(&mut self.world);
            self.clients_at += CLIENTS_MS;
        }
        self.world.run_for(end - self.world.now)
    }

    /// Returns whether the condition has held within the limit.
    pub fn wait_until(&mut self, limit: Time, mut holds: impl FnMut(&Self) -> bool) -> Result<bool, Violation> {
        let start = self.world.now;
        while !holds(self) {
            let waited = self.world.now - start;
            if waited >= limit {
                return Ok(false);
            }
            self.wait(POLL_MS + waited / 4)?;
        }
        Ok(true)
    }

    /// Lets the last reply and the next command travel. The command is then about to run on this machine.
    pub fn reach(&mut self, at: usize) -> Step {
        self.run.commands = self.run.commands.checked_sub(1).ok_or(Stop::Ended)?;
        match &mut self.run.fault {
            Some((0, kind)) => {
                let kind = *kind;
                self.run.fault = None;
                self.strike(kind);
            }
            Some((commands, _)) => *commands -= 1,
            None => {}
        }

        let starts = self.world.machines[at].starts;
        let delay = self.run.distance + self.world.rng.below(self.run.distance + 2);
        self.wait(delay)?;
        self.wait(self.world.machines[at].frozen_until.saturating_sub(self.world.now))?;
        if self.world.is_awake(at) && self.world.machines[at].starts == starts { Ok(()) } else { Err(Stop::Ended) }
    }

    fn strike(&mut self, kind: FaultKind) {
        if self.world.now < self.calm_until {
            return;
        }
        self.calm_until = self.world.now + TIMEOUT;

        let at = self.world.rng.below(self.world.machines.len() as u64) as usize;
        crate::cluster::phases::strike(&mut self.world, at, kind);
    }

    /// Sends `CLUSTER` with these words.
    pub fn call(&mut self, at: usize, words: &str) -> Step {
        self.reach(at)?;
        self.execute(at, words)
    }

    /// Runs a command that has arrived. A `SETSLOT` goes to the replicas first, as in `node::clustered`.
    pub fn execute(&mut self, at: usize, words: &str) -> Step {
        let parts: Vec<_> = words.split_whitespace().map(str::as_bytes).collect();
        let setslot = self.world.core(at).replicated_setslot(&parts, &self.world.facts(at));
        let starts = self.world.machines[at].starts;
        let has_ended = |world: &World| world.machines[at].starts != starts || world.machines[at].core().is_none();
        if let Some(setslot) = setslot {
            let number = streams::append(&mut self.world, at, |_| Entry::SetSlot(words.into()));
            if setslot.waits() {
                self.wait_until(PATIENCE_MS, |session| has_ended(&session.world) || session.replicas_have(at, number))?;
            }
        }
        if has_ended(&self.world) {
            return Err(Stop::Ended);
        }

        let client = self.world.send(at, words);
        let mut reply = self.world.reply(client);
        let has_succeeded = !matches!(reply, Some(Reply::Error(_)));
        if let Some(words) = setslot.and_then(|setslot| self.world.core(at).restate(setslot, has_succeeded)) {
            streams::append(&mut self.world, at, |_| Entry::SetSlot(words.join(" ")));
        }

        let end = self.world.now + PATIENCE_MS;
        while reply.is_none() && self.world.now < end && !has_ended(&self.world) {
            self.wait(POLL_MS)?;
            reply = self.world.reply(client);
        }
        match reply {
            None => Err(Stop::Ended),
            Some(Reply::Error(text)) => Err(Stop::Refused(text)),
            Some(_) => Ok(()),
        }
    }

    fn replicas_have(&self, primary: usize, number: u32) -> bool {
        let host = Some(self.world.machines[primary].host());
        self.world.machines.iter().all(|machine| {
            let follows = machine.process.as_ref().is_some_and(|process| process.follows == host);
            !follows || machine.writes.contains(&number)
        })
    }

    /// Sends `MULTI`, `CLUSTER` with each of these lines, and `EXEC`.
    pub fn transact(&mut self, at: usize, lines: &[&str]) -> Step {
        for _ in 0..lines.len() + 2 {
            self.reach(at)?;
        }

        self.world.say(at, format_args!("EXEC {lines:?}"));
        for line in lines {
            let parts: Vec<_> = line.split_whitespace().map(str::as_bytes).collect();
            if self.world.core(at).replicated_setslot(&parts, &self.world.facts(at)).is_some() {
                streams::append(&mut self.world, at, |_| Entry::SetSlot((*line).into()));
            }
            self.world.transact(at, &[line]);
        }
        Ok(())
    }

    /// Sends `CLUSTER COUNTKEYSINSLOT`.
    pub fn count_keys(&mut self, at: usize) -> Step<usize> {
        self.reach(at)?;
        Ok(keys_at(&self.world, at).len())
    }

    /// Sends `CLUSTER GETKEYSINSLOT` and `MIGRATE` until the source has no keys.
    pub fn migrate(&mut self, source: usize, target: usize) -> Step {
        let pipeline = 5 + self.world.rng.below(20) as usize;
        loop {
            self.reach(source)?;
            let mut keys: Vec<_> = keys_at(&self.world, source).into_iter().take(pipeline).collect();
            if keys.is_empty() {
                return Ok(());
            }

            self.reach(source)?;
            let core = self.world.core(source);
            let is_bound = core.nodes().any(|node| node.slots().contains(self.keys.slot));
            let is_here = core.myself().slots().contains(self.keys.slot) || Keys::is_open(&self.world, source);
            let is_served = is_bound && is_here && !core.is_down() && !core.myself().is_replica();
            if !is_served || !self.keys.takes_asking(&self.world, target) {
                return Err(Stop::Refused("MIGRATE is refused".into()));
            }

            let present = keys_at(&self.world, source);
            keys.retain(|key| present.contains(key));
            self.world.say(source, format_args!("MIGRATE {} of {} keys to #{target}", keys.len(), present.len()));
            streams::append(&mut self.world, target, |_| Entry::Put(keys.clone()));
            streams::append(&mut self.world, source, |_| Entry::Delete(keys));
            self.check()?;
        }
    }
}
