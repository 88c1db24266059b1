//! Runs the state machine of `add-shard` and `remove-shard` on real servers and a real admin folder.

use super::api::{Action, NextLook, Subject, Task, Timing};
use super::dialogue::{self, JobBar};
use super::file_change::FileChange;
use super::memory;
use super::state_machine::{Beginning, Resharding};
use crate::group::decisions::decision::Replies;
use crate::group::decisions::error::Error;
use crate::group::founding::found;
use crate::group::servers::parts::{Deployment, without_begun_shards};
use crate::group::servers::remote::{Remote, Timeout};
use crate::init::updates;
use crate::init::zones::Zones;
use crate::set_up;
use crate::wording::{progress, say};
use base::rights::Role;
use client::admin_folder::GroupFile;
use client::group::Picture;
use client::listed_quorum::ListedQuorum;
use client::shard_line::ShardLine;
use client::topology::Topology;
use std::collections::BTreeMap;
use std::time::Instant;

/// The options that only a new shard needs.
#[derive(Default)]
pub struct Choices {
    pub zones: Zones,
    /// The operator has given `--yes`.
    pub is_confirmed: bool,
}

/// Runs a command to its end. `topology` is the look from which `shards` has its file.
pub fn run(
    task: &Task,
    choices: &Choices,
    shards: &Deployment,
    topology: &Topology,
    timeout: &Timeout,
) -> Result<(), Error> {
    let mut command = begin(task, shards, topology)?;
    let mut remotes = BTreeMap::new();
    let mut bar = JobBar::default();

    loop {
        let next = command.next_look();
        let remote = remotes.entry(next.subject).or_insert_with(|| shards.remote(&next.quorum));
        let (action, look) = take_step(&mut command, &next, remote, timeout)?;

        match action {
            Action::Continue => {}
            Action::Confirm => {
                let line = line_of(&command);
                memory::check_room(topology, command.file(), line)?;
                dialogue::confirm_addition(topology, command.file(), line.number(), choices.is_confirmed)?;

                let quorum = ListedQuorum::of_shard(&shards.file.name, line);
                command.note_expired(found::expired(&shards.admin, &quorum));
            }
            Action::TrackAnew => _ = remotes.remove(&Subject::OwnShard),
            Action::StartServers => dialogue::prepare(shards, &look, command.file(), &choices.zones)?,
            Action::ListServers(change) => {
                let (_, notes) = record(shards, &change, look.topology())?;
                notes.into_iter().for_each(say);
                found::warn_of_closed_ports(&line_of(&command).servers(), &shards.file);
            }
            Action::ReportFounding => progress(format_args!("The voters of {} are ready.", remote.title())),
            Action::ShowJob(job) => remote.print_above(bar.show(&job)),
            Action::ReportMove(job) => bar.report_move(&job),
            Action::ReportEmptying => {
                bar.hide();
                progress(format_args!(
                    "Taking the servers of shard {} out of the cluster.",
                    line_of(&command).number()
                ));
            }
            Action::HideJobs => bar.hide(),
            Action::Finish(change) => {
                if let Task::Add(_) = task
                    && let Some(percent) = memory::lower_percent(look.topology(), command.file(), line_of(&command))
                {
                    let lower =
                        |look: &Picture<'static>, replies: &Replies| memory::lower_limit(look, replies, percent);
                    dialogue::report_limit(percent, remote.wait("Repeat the command.", lower)?);
                }

                let (recorded, notes) = record(shards, &change, look.topology())?;
                let running = without_begun_shards(recorded, look.topology());
                dialogue::report_end(task, line_of(&command), &shards.file, &running, notes);
                return Ok(());
            }
            Action::ReportAbsence(number) => {
                dialogue::report_absence(&shards.file, number);
                return Ok(());
            }
        }
    }
}

fn begin(task: &Task, shards: &Deployment, topology: &Topology) -> Result<Resharding, Error> {
    let server_password_hash = || Ok(set_up::hash(&shards.admin.login(Role::Server)?.password));

    match Resharding::begin(task, shards.admin.file(), topology, server_password_hash)? {
        Beginning::Running(command) => Ok(*command),
        Beginning::Outdated(change, refusal) => {
            let (_, notes) = record(shards, &change, topology)?;
            notes.into_iter().for_each(say);
            Err(refusal.into())
        }
    }
}

fn line_of(command: &Resharding) -> &ShardLine {
    command.line().expect("only a command that has found its shard returns this action")
}

/// Repeats a step until it has a result. Also returns the look that has led to the result.
fn take_step(
    command: &mut Resharding,
    next: &NextLook,
    remote: &mut Remote,
    timeout: &Timeout,
) -> Result<(Action, Picture<'static>), Error> {
    let step =
        |look: &Picture<'static>, replies: &Replies| Ok((command.step(Instant::now(), look, replies)?, look.clone()));

    remote.set_patience(timeout.for_servers());
    match next.timing {
        Timing::Check => remote.require(&next.advice, step),
        Timing::PatientCheck => remote.expect(&next.advice, step),
        Timing::Primary => remote.expect_primary(step),
        Timing::Servers => remote.wait(&next.advice, step),
        Timing::Operator => {
            remote.set_patience(timeout.for_operator());
            remote.wait(&next.advice, step)
        }
    }
}

/// Changes the admin folder. Returns its new file, and what the operator has to pass on.
fn record(shards: &Deployment, change: &FileChange, topology: &Topology) -> Result<(GroupFile, Vec<String>), Error> {
    let mut recorded = shards.file.clone();
    let notes = updates::record_shards(&shards.admin, |file| {
        change.apply(file, topology);
        recorded.clone_from(file);
    })?;
    Ok((recorded, notes))
}
