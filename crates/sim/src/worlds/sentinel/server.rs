//! What a data server is to sentinels: a process with an id and a priority, whose writes can be paused, and which may come back with less data
//! than it had. Its part in replication is a real member, in [`crate::replication`].

use super::first_day::Following;
use super::plan::Plan;
use crate::Time;
use crate::replication::{Data, DataFile};
use crate::sharing::TableId;
use base::rng::Rng;

/// What sentinels and their checkers know of a data server besides its member.
#[derive(Debug)]
pub struct Server {
    /// It must stay down.
    pub dead_for_good: bool,
    /// `run_id`.
    pub run_id: String,
    /// `replica-priority`.
    pub priority: i64,
    /// A client's `CLIENT PAUSE` holds writes until then.
    pub paused_until: Time,
    /// Writes were held when it was last looked at.
    pub held: bool,
    /// It was a replica when it was last looked at.
    pub was_replica: bool,
    /// It has been a primary at some time, in any run.
    pub has_been_primary: bool,
    /// What it had when it died.
    pub had: DataFile,
    /// The data that it has loaded at its start.
    pub loaded: Data,
    /// It started with less than it had before, and has not got another server's data since.
    pub has_lost: bool,
    /// A sentinel has rightly found its file behind another server. That outlasts a restart as long as `has_lost` would.
    pub was_found_behind: bool,
    /// When it last got another server's data in place of what it had lost.
    pub regained_at: Option<Time>,
    /// When it started.
    pub started_at: Time,
    /// What its file must say at its next start.
    pub(crate) following: Following,
}

/// What a server finds on its disk when it starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disk {
    /// Everything, or with an append-only file what a killed process leaves.
    Whole,
    /// What was saved some time ago: a file without the last writes. An append-only file has seen a power loss.
    Old,
    /// Nothing.
    Lost,
}

impl Server {
    /// One that runs for the first time.
    pub fn new(rng: &mut Rng, plan: &Plan, server: usize) -> Self {
        Self {
            dead_for_good: false,
            run_id: Self::fresh_id(rng),
            priority: plan.priorities[server],
            paused_until: 0,
            held: false,
            was_replica: plan.follows[server].is_some(),
            has_been_primary: plan.follows[server].is_none(),
            had: DataFile { data: Data::EMPTY, table: TableId::EMPTY, position: None },
            loaded: Data::EMPTY,
            has_lost: false,
            was_found_behind: false,
            regained_at: None,
            started_at: 0,
            following: Following::default(),
        }
    }

    /// The id of a new process.
    pub fn fresh_id(rng: &mut Rng) -> String {
        (0..40).map(|_| char::from(b"0123456789abcdef"[rng.below(16) as usize])).collect()
    }
}
