//! What a driver tells the state machine of `add-shard` and `remove-shard`, and what it gets back.

use super::file_change::FileChange;
use crate::group::moves::balance::Transfer;
use crate::group::moves::moving::NextJob;
use base::machine::Machine;
use base::shard::ShardNumber;
use client::listed_quorum::ListedQuorum;

/// The command that the operator has typed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// `add-shard` with these machines.
    Add(Vec<Machine>),
    /// `add-shard --undo` with these machines.
    UndoAdd(Vec<Machine>),
    /// `remove-shard` with this number.
    Remove(ShardNumber),
    /// `remove-shard --undo` with this number.
    UndoRemove(ShardNumber),
}

/// The look that the next step needs.
#[derive(Debug)]
pub struct NextLook {
    /// A driver tracks the commit quorum of each subject from one look to the next.
    pub subject: Subject,
    /// The subject's commit quorum.
    pub quorum: ListedQuorum,
    /// How long the driver repeats the look and the step.
    pub timing: Timing,
    /// What the operator can do if that time runs out.
    pub advice: String,
}

/// The shard that a look is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// Shard 1, which stands for the whole group.
    FirstShard,
    /// The shard that is being added or removed.
    OwnShard,
}

/// What a step waits for, which decides how long it may take.
#[derive(Clone, Copy, Debug)]
pub enum Timing {
    /// A condition that should hold already.
    Check,
    /// A condition that may hold only after an election or a restart.
    PatientCheck,
    /// A primary. The driver takes the advice from its last look.
    Primary,
    /// Work of the servers.
    Servers,
    /// Work of the operator.
    Operator,
}

/// What the driver has to do after a step. It then takes the next look, unless the command has ended.
#[derive(Debug)]
pub enum Action {
    /// Nothing.
    Continue,
    /// Warn of what a further shard breaks, and let the operator stop. Nothing has been changed yet.
    Confirm,
    /// Track [`Subject::OwnShard`] anew. Earlier looks may have shown the ID of a removed shard on the same machines.
    TrackAnew,
    /// Write the files of the new servers, and have the operator start them.
    StartServers,
    /// Change the admin folder's file, because the new servers are running.
    ListServers(FileChange),
    /// Report that the new servers are a commit quorum.
    ReportFounding,
    /// Show that this job is next.
    ShowJob(Box<NextJob>),
    /// Report that the slots of this job have moved.
    ReportMove(Box<Transfer>),
    /// Report that the other shards have all slots.
    ReportEmptying,
    /// Hide the progress of the jobs, because the servers need no further step.
    HideJobs,
    /// Change the admin folder's file, and report success. The command has ended.
    Finish(FileChange),
    /// Report that the shard to remove does not exist. The command has ended.
    ReportAbsence(ShardNumber),
}
