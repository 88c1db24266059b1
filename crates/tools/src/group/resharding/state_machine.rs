//! `add-shard` and `remove-shard` as one state machine, which `driver.rs` and the simulator both run. No I/O.
//!
//! It chooses the shard, checks the group, takes the steps of an [`Addition`] or a [`Removal`], and says how the admin
//! folder changes. Each step decides by a fresh look at the cluster, so two commands with one goal can share the work.

use super::addition_steps::{self, Addition};
use super::api::{Action, NextLook, Subject, Task, Timing};
use super::file_change::FileChange;
use super::reached::Reached;
use super::removal_steps::{self, Meant, Removal};
use crate::group::cluster::bus;
use crate::group::cluster::primaries::Primaries;
use crate::group::convert;
use crate::group::decisions::decision::{self, Decision, Replies, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::shard_error::ShardError;
use crate::group::machines::add;
use crate::group::primary::spread;
use crate::group::servers::parts;
use base::shard::ShardNumber;
use client::admin_folder::GroupFile;
use client::group::Picture;
use client::listed_quorum::ListedQuorum;
use client::listing::Address;
use client::shard_line::ShardLine;
use client::topology::Topology;
use std::time::Instant;

const UNCHANGED: &str = "Nothing was changed.";

/// A running `add-shard` or `remove-shard`, with or without `--undo`.
#[derive(Debug)]
pub struct Resharding {
    /// The admin folder's file with the shards of the command's first look, and with the shard that is being added.
    file: GroupFile,
    work: Work,
}

/// What the first look of a command has led to.
#[derive(Debug)]
pub enum Beginning {
    /// The command has steps to take.
    Running(Box<Resharding>),
    /// The admin folder is too old to show which shard the operator means. The driver corrects it, and then refuses.
    Outdated(FileChange, ShardError),
}

#[derive(Debug)]
enum Work {
    /// The first look has not shown the shard to remove, but an old copy of the folder may lack a shard that is down.
    ConfirmAbsence(ShardNumber),
    Change(Box<ShardChange>),
}

/// The addition or the removal of one shard.
#[derive(Debug)]
struct ShardChange {
    steps: Steps,
    phase: Phase,
    /// This command has had the operator start the shard's servers.
    is_new: bool,
}

#[derive(Debug)]
enum Steps {
    Addition(Addition),
    Removal(Removal),
}

/// Whether a command takes its [`Steps`], or a step before, between or after those.
#[derive(Debug)]
enum Phase {
    /// With the hash of the password that the new servers would get.
    CheckingGroup(String),
    Stepping,
    CheckingWayBack,
    /// The files of the new servers are written from a look of their own.
    Preparing,
    AwaitingPrimary,
    /// The new shard hands over to its preferred server. With the look from before the handover.
    ReturningRole(Box<Picture<'static>>),
    /// The admin folder gets the running shards from a look after the last step.
    Recording,
}

impl Resharding {
    /// Chooses the shard by the admin folder's file and a first look. Only `add-shard` calls `server_password_hash`.
    ///
    /// # Errors
    /// The task does not fit the shards that are listed or running.
    pub fn begin(
        task: &Task,
        listed: &GroupFile,
        topology: &Topology,
        server_password_hash: impl FnOnce() -> Result<String, Error>,
    ) -> Result<Beginning, Error> {
        let mut file = parts::present_file(listed, topology)?;

        let work = match task {
            Task::Add(machines) => {
                let line = addition_steps::choose(&file, topology, machines.clone())?;
                file.set_shard(line.clone());
                Work::change(Steps::Addition(Addition::new(&file, line)), Phase::CheckingGroup(server_password_hash()?))
            }
            Task::UndoAdd(machines) => {
                let line = removal_steps::unfinished_on(listed, topology, machines)?;
                Work::change(Steps::Removal(Removal::new(&file, line, true)), Phase::Stepping)
            }
            Task::Remove(number) | Task::UndoRemove(number) => {
                let is_undo = matches!(task, Task::UndoRemove(_));
                match Meant::by(listed, &file, topology, *number)? {
                    Meant::Shard(line) if is_undo => {
                        let addition = Addition::of_leaving_shard(listed, &file, topology, line)?;
                        Work::change(Steps::Addition(addition), Phase::Stepping)
                    }
                    Meant::Shard(line) => {
                        Work::change(Steps::Removal(Removal::new(&file, line, false)), Phase::Stepping)
                    }
                    Meant::Nothing if is_undo => {
                        return Err(ShardError::NoSuchShard(*number, parts::numbers(&file)).into());
                    }
                    Meant::Nothing => Work::ConfirmAbsence(*number),
                    Meant::Outdated(line, refusal) => {
                        return Ok(Beginning::Outdated(FileChange::Corrected(*number, line), refusal));
                    }
                }
            }
        };
        Ok(Beginning::Running(Box::new(Self { file, work })))
    }

    /// The shards of the command's first look, and the shard that is being added.
    pub fn file(&self) -> &GroupFile {
        &self.file
    }

    /// The shard that is being added or removed. `None` if the shard to remove was not found.
    pub fn line(&self) -> Option<&ShardLine> {
        match &self.work {
            Work::ConfirmAbsence(_) => None,
            Work::Change(change) => Some(change.steps.line()),
        }
    }

    /// Takes the new servers whose certificates have expired, so that the wait for those servers can name the cause.
    pub fn note_expired(&mut self, servers: Vec<Address>) {
        if let Work::Change(change) = &mut self.work
            && let Steps::Addition(addition) = &mut change.steps
        {
            addition.expired = servers;
        }
    }

    /// The look that [`Self::step`] needs next.
    pub fn next_look(&self) -> NextLook {
        let first = &self.file.shards[0];
        let look = |subject, line, timing, advice: &str| NextLook {
            subject,
            quorum: ListedQuorum::of_shard(&self.file.name, line),
            timing,
            advice: advice.to_owned(),
        };
        let Work::Change(change) = &self.work else {
            return look(Subject::FirstShard, first, Timing::PatientCheck, "");
        };

        let own = change.steps.line();
        match change.phase {
            Phase::CheckingGroup(_) | Phase::CheckingWayBack => {
                look(Subject::FirstShard, first, Timing::PatientCheck, UNCHANGED)
            }
            Phase::Stepping => {
                let (timing, advice) = change.steps.timing();
                look(Subject::OwnShard, own, timing, &advice)
            }
            Phase::Preparing | Phase::Recording => look(Subject::OwnShard, own, Timing::Check, ""),
            Phase::AwaitingPrimary => look(Subject::OwnShard, own, Timing::Primary, ""),
            Phase::ReturningRole(_) => look(Subject::OwnShard, own, Timing::Servers, spread::HANDOVER_ADVICE),
        }
    }

    /// Decides by the look that [`Self::next_look`] has asked for.
    ///
    /// # Errors
    /// The step needs a reply, an order or another look first, or the command refuses.
    pub fn step(&mut self, now: Instant, look: &Picture<'static>, replies: &Replies) -> Decision<Action> {
        match &mut self.work {
            Work::ConfirmAbsence(number) => {
                Primaries::of(look.topology(), &parts::numbers(&self.file))?.serve_all_slots()?;
                Ok(Action::ReportAbsence(*number))
            }
            Work::Change(change) => change.step(now, &self.file, look, replies),
        }
    }
}

impl Work {
    fn change(steps: Steps, phase: Phase) -> Self {
        Self::Change(Box::new(ShardChange { steps, phase, is_new: false }))
    }
}

impl ShardChange {
    fn step(&mut self, now: Instant, file: &GroupFile, look: &Picture<'static>, replies: &Replies) -> Decision<Action> {
        let (phase, action) = match &self.phase {
            Phase::CheckingGroup(hash) => {
                add::accepts_server_password(look, replies, hash)?;
                check_conversion(look)?;
                (Phase::Stepping, Action::Confirm)
            }
            Phase::Stepping => {
                let reached = self.steps.step(now, look, replies)?;
                self.after(reached, file)
            }
            Phase::CheckingWayBack => {
                check_way_back(look)?;
                (Phase::Preparing, Action::Continue)
            }
            Phase::Preparing => {
                self.is_new = true;
                (Phase::Stepping, Action::StartServers)
            }
            Phase::AwaitingPrimary if decision::primary(look)?.server.is_clustered => {
                (Phase::ReturningRole(Box::new(look.clone())), Action::Continue)
            }
            Phase::AwaitingPrimary => (Phase::Stepping, Action::Continue),
            Phase::ReturningRole(before) => {
                spread::hand_back(before, look, replies)?;
                (Phase::Stepping, Action::Continue)
            }
            Phase::Recording => (Phase::Recording, Action::Finish(self.steps.final_change())),
        };

        self.phase = phase;
        Ok(action)
    }

    /// What follows a result of the [`Steps`].
    fn after(&self, reached: Reached, file: &GroupFile) -> (Phase, Action) {
        match reached {
            Reached::Cleared => (Phase::Stepping, Action::TrackAnew),
            Reached::NeedsServers if file.shards.len() == 2 => (Phase::CheckingWayBack, Action::Continue),
            Reached::NeedsServers => (Phase::Preparing, Action::Continue),
            Reached::ServersRun => (Phase::Stepping, Action::ListServers(FileChange::Begun(self.steps.line().clone()))),
            Reached::Founded => (Phase::Stepping, Action::ReportFounding),
            Reached::Met if self.is_new => (Phase::AwaitingPrimary, Action::Continue),
            Reached::Met | Reached::Next => (Phase::Stepping, Action::Continue),
            Reached::Planned(job) => (Phase::Stepping, Action::ShowJob(job)),
            Reached::Moved(job) => (Phase::Stepping, Action::ReportMove(job)),
            Reached::Emptied => (Phase::Stepping, Action::ReportEmptying),
            Reached::End => (Phase::Recording, Action::HideJobs),
        }
    }
}

impl Steps {
    fn line(&self) -> &ShardLine {
        match self {
            Self::Addition(addition) => addition.line(),
            Self::Removal(removal) => removal.line(),
        }
    }

    fn timing(&self) -> (Timing, String) {
        match self {
            Self::Addition(addition) => addition.timing(),
            Self::Removal(removal) => removal.timing(),
        }
    }

    fn step(&mut self, now: Instant, shard: &Picture, replies: &Replies) -> Decision<Reached> {
        match self {
            Self::Addition(addition) => addition.step(now, shard, replies),
            Self::Removal(removal) => removal.step(now, shard, replies),
        }
    }

    fn final_change(&self) -> FileChange {
        match self {
            Self::Addition(addition) => FileChange::Added(addition.line().clone()),
            Self::Removal(removal) => FileChange::Removed(removal.line().clone()),
        }
    }
}

/// Checks that shard 1 runs in cluster mode, and has slots.
fn check_conversion(first: &Picture) -> Decision<()> {
    bus::check_converted(first, &first.machines())?;
    if bus::own_line(decision::primary(first)?.node)?.slots.is_empty() {
        return wait("shard 1 has no slots. Finish the conversion: rekindle group convert");
    }
    Ok(())
}

/// A second shard rules out `convert --undo`, so each machine must be running and converted. A machine that is down may
/// have missed the conversion, or have its old file again.
fn check_way_back(first: &Picture) -> Decision<()> {
    decision::caught_up(first, &first.machines())?;
    convert::have_files(first, Some(ShardNumber::FIRST))
}
