//! `add-shard` and `remove-shard` as a series of steps, and the loop that takes them on a running cluster.
//!
//! A step has no I/O, and decides by a fresh look at the cluster. So the simulator can run the same steps, and two
//! commands with one goal can share the work.

use crate::group::decisions::decision::{Decision, Replies};
use crate::group::decisions::error::Error;
use crate::group::moves::balance::Transfer;
use crate::group::moves::moving::NextJob;
use crate::group::servers::parts::{Deployment, without_begun_shards};
use crate::group::servers::remote::{Remote, Timeout};
use crate::init::updates;
use crate::wording::progress;
use client::admin_folder::GroupFile;
use client::group::{Picture, with_running_shards};
use client::shard_line::ShardLine;
use client::tool::progress_bar;
use indicatif::ProgressBar;
use std::time::Instant;

/// A command that adds or removes a shard.
pub trait Resharding {
    /// The shard that the command is about.
    fn line(&self) -> &ShardLine;

    /// Takes the next step. `shard` is a look at the shard of [`Resharding::line`].
    fn step(&mut self, now: Instant, shard: &Picture, replies: &Replies) -> Decision<Reached>;

    /// How long that step may take, and what the operator can do if it fails.
    fn timing(&self) -> (Timing, String);

    /// Changes an admin folder's file to what the steps have reached.
    fn record(&self, file: &mut GroupFile);
}

/// What a step has reached.
#[derive(Debug)]
pub enum Reached {
    /// The next step, and nothing that the operator needs to know.
    Next,
    /// The servers of an earlier shard are reset. Later looks must not take its ID for that of this shard.
    Cleared,
    /// The operator has to start the servers.
    NeedsServers,
    /// They run, and the admin folder has to list them.
    ServersRun,
    /// They are a commit quorum.
    Founded,
    /// They have met the cluster.
    Met,
    /// This job is next.
    Planned(Box<NextJob>),
    /// Its slots have moved.
    Moved(Box<Transfer>),
    /// The other shards have all slots.
    Emptied,
    /// The command has done its job, and the admin folder has to record that.
    End,
}

/// Whom a step waits for.
#[derive(Clone, Copy, Debug)]
pub enum Timing {
    /// Nobody: it is a condition.
    Check,
    /// The same, but an election may meet it.
    PatientCheck,
    /// The servers.
    Servers,
    /// The operator.
    Operator,
}

/// Takes all steps, and records the result in the admin folder. `attend` does the I/O of the other results. Returns
/// the shards that run now, and what the operator has to pass on.
pub fn run(
    task: &mut impl Resharding,
    shards: &Deployment,
    timeout: &Timeout,
    mut attend: impl FnMut(&Reached, &mut Remote, &dyn Resharding) -> Result<(), Error>,
) -> Result<(GroupFile, Vec<String>), Error> {
    let mut remote = shards.shard(task.line());
    let mut bar = None;

    loop {
        let reached = take_step(task, &mut remote, timeout)?;
        match &reached {
            Reached::Next => {}
            Reached::Cleared => remote = shards.shard(task.line()),
            Reached::Planned(step) => {
                let NextJob { job, slots_left } = &**step;
                let bar =
                    bar.get_or_insert_with(|| progress_bar("{msg} {wide_bar} {pos} of {len} slots, {eta} left", 0));
                remote.print_above(bar);
                bar.set_length(bar.position() + slots_left);
                bar.set_message(format!("From shard {} to shard {}", job.from, job.to));
            }
            Reached::Moved(job) => report_move(bar.as_ref().expect("a job is planned before it moves"), job),
            Reached::NeedsServers | Reached::ServersRun | Reached::Founded | Reached::Met | Reached::Emptied => {
                bar.iter().for_each(ProgressBar::finish_and_clear);
                attend(&reached, &mut remote, task)?;
            }
            Reached::End => break,
        }
    }
    bar.iter().for_each(ProgressBar::finish_and_clear);

    let last = remote.look()?;
    let mut recorded = shards.file.clone();
    let notes = updates::record_shards(&shards.admin, |file| {
        *file = with_running_shards(file, last.topology());
        task.record(file);
        recorded.clone_from(file);
    })?;
    Ok((without_begun_shards(recorded, last.topology()), notes))
}

fn take_step(task: &mut impl Resharding, remote: &mut Remote, timeout: &Timeout) -> Result<Reached, Error> {
    let (timing, advice) = task.timing();
    let step = |shard: &Picture<'static>, replies: &Replies| task.step(Instant::now(), shard, replies);

    remote.set_patience(timeout.for_servers());
    match timing {
        Timing::Check => remote.require(&advice, step),
        Timing::PatientCheck => remote.expect(&advice, step),
        Timing::Servers => remote.wait(&advice, step),
        Timing::Operator => {
            remote.set_patience(timeout.for_operator());
            remote.wait(&advice, step)
        }
    }
}

fn report_move(bar: &ProgressBar, job: &Transfer) {
    bar.inc(job.slots.len() as u64);
    if bar.is_hidden() {
        let all = bar.length().unwrap_or(0);
        progress(format_args!(
            "Moved {} of {all} slots, the last from shard {} to shard {}.",
            bar.position(),
            job.from,
            job.to
        ));
    }
}
