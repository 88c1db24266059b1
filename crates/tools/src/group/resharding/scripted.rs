//! `add-shard` and `remove-shard` for a caller that brings the looks and sends the commands itself: the simulator.

use super::addition_steps::{self, Addition};
use super::driver::{Reached, Resharding};
use super::removal_steps::{self, Meant, Removal};
use crate::group::decisions::decision::{Next, Replies, Request};
use crate::group::decisions::error::Error;
use crate::group::decisions::shard_error::ShardError;
use crate::group::servers::parts;
use base::machine::Machine;
use base::shard::ShardNumber;
use client::Failure;
use client::admin_folder::GroupFile;
use client::group::{Named, Tracker, with_running_shards};
use client::listed_quorum::ListedQuorum;
use client::listing::Address;
use client::shard_line::ShardLine;
use client::topology::Topology;
use resp::Value;
use std::time::Instant;

/// What the operator types.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// `add-shard` with these machines.
    Add(Vec<Machine>),
    /// The same with `--undo`.
    UndoAdd(Vec<Machine>),
    /// `remove-shard` with this number.
    Remove(ShardNumber),
    /// The same with `--undo`.
    UndoRemove(ShardNumber),
}

/// What the caller has to do after a look.
#[derive(Debug)]
pub enum Turn {
    /// Look again at once.
    Continue,
    /// Look again after a pause. The text says why.
    Wait(String),
    /// Send each of these commands to its server, and look again after a pause.
    Send(Vec<(Address, Vec<String>)>),
    /// Start the shard's servers.
    StartServers,
    /// Nothing: the command has done its job.
    Done,
    /// Nothing: the command has refused, in these words.
    Refused(String),
}

/// A command that runs.
pub struct Run {
    task: Box<dyn Resharding>,
    group_name: String,
    tracker: Tracker,
    replies: Replies,
}

impl Run {
    /// Begins a command with this admin folder's file, which it may bring up to date.
    ///
    /// # Errors
    /// The command has ended at once.
    pub fn begin(task: &Task, file: &mut GroupFile, topology: &Topology) -> Result<Self, Turn> {
        let task = choose(task, file, topology).map_err(|error| Turn::Refused(error.to_string()))?.ok_or(Turn::Done)?;
        let tracker = tracker_of(&file.name, task.line());
        Ok(Self { task, group_name: file.name.clone(), tracker, replies: Replies::default() })
    }

    /// The shard that the command is about.
    pub fn line(&self) -> &ShardLine {
        self.task.line()
    }

    /// Decides by one look. `ask` answers a command that changes nothing.
    pub fn advance(
        &mut self,
        now: Instant,
        file: &mut GroupFile,
        topology: Topology,
        ask: impl Fn(&Address, &[String]) -> Result<Value, Failure>,
    ) -> Turn {
        let shard = match self.tracker.picture(topology) {
            Ok(shard) => shard,
            Err(several) => return Turn::Refused(Error::SeveralGroups(several).to_string()),
        };

        self.replies.begin_look(Vec::new());
        let ask = |request: &Request| ask(&request.to, &request.commands[0]);
        let reached = match self.replies.supply(ask, |replies| self.task.step(now, &shard, replies)) {
            Ok(reached) => reached,
            Err(Next::Wait(pending)) => return Turn::Wait(pending.text().to_owned()),
            Err(Next::Refuse(error)) => return Turn::Refused(error.to_string()),
            Err(Next::Send(order)) => return Turn::Send(order.requests.into_iter().flat_map(commands_of).collect()),
            Err(Next::Ask(_)) => unreachable!("the questions have been answered"),
        };

        match reached {
            Reached::Cleared => self.tracker = tracker_of(&self.group_name, self.task.line()),
            Reached::NeedsServers => return Turn::StartServers,
            Reached::ServersRun => self.task.record(file),
            Reached::End => {
                *file = with_running_shards(file, shard.topology());
                self.task.record(file);
                return Turn::Done;
            }
            Reached::Next | Reached::Founded | Reached::Met | Reached::Emptied => {}
            Reached::Planned(_) | Reached::Moved(_) => {}
        }
        Turn::Continue
    }
}

fn tracker_of(group_name: &str, line: &ShardLine) -> Tracker {
    Tracker::new(Named::Listed(ListedQuorum::of_shard(group_name, line)))
}

fn commands_of(request: Request) -> impl Iterator<Item = (Address, Vec<String>)> {
    request.commands.into_iter().map(move |words| (request.to.clone(), words))
}

/// Returns `None` if there is nothing to do.
fn choose(task: &Task, file: &mut GroupFile, topology: &Topology) -> Result<Option<Box<dyn Resharding>>, Error> {
    let present = parts::present_file(file, topology)?;
    let chosen: Box<dyn Resharding> = match task {
        Task::Add(machines) => {
            Box::new(Addition::new(&present, addition_steps::choose(&present, topology, machines.clone())?))
        }
        Task::UndoAdd(machines) => {
            Box::new(Removal::new(&present, removal_steps::unfinished_on(file, topology, machines)?, true))
        }
        Task::Remove(number) | Task::UndoRemove(number) => match Meant::by(file, &present, topology, *number)? {
            Meant::Shard(line) if *task == Task::Remove(*number) => Box::new(Removal::new(&present, line, false)),
            Meant::Shard(line) => Box::new(Addition::of_leaving_shard(file, &present, topology, line)?),
            Meant::Nothing if *task == Task::Remove(*number) => return Ok(None),
            Meant::Nothing => return Err(ShardError::NoSuchShard(*number, parts::numbers(&present)).into()),
            Meant::Outdated(line, refusal) => {
                parts::replace_line(file, *number, line);
                return Err(refusal.into());
            }
        },
    };
    Ok(Some(chosen))
}
