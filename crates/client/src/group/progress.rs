//! How far a server has got with loading its files or copying another's data, and how long the rest will take.
//!
//! One look at the group is enough, since the servers report the elapsed times and the rates.

use crate::server::{FileLoad, LinkState, Pass, Replica, Server};
use crate::tool::size;
use crate::topology::Topology;
use std::fmt;

/// What a server does with the data. A full sync through a file takes all steps, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The data is arriving.
    Receiving,
    /// The server checks the data, before it gives its own up.
    Checking,
    /// The server builds its databases, from files or as the data arrives.
    Loading,
}

/// The progress of a server's present step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The step.
    pub step: Step,
    /// The bytes that the server has read of its files, or has received.
    pub bytes: u64,
    /// How much of the step is done, if its size is known.
    pub percent: Option<u64>,
    /// The size is only a guess from the source's memory.
    pub is_rough: bool,
    /// The seconds until the step ends, if its size and its pace are known.
    pub left_s: Option<u64>,
}

impl Step {
    /// The step as a word.
    pub fn name(self) -> &'static str {
        match self {
            Self::Receiving => "receiving",
            Self::Checking => "checking",
            Self::Loading => "loading",
        }
    }

    fn participle(self) -> &'static str {
        match self {
            Self::Receiving => "received",
            Self::Checking => "checked",
            Self::Loading => "loaded",
        }
    }
}

impl Progress {
    /// The progress of the node at this index, if it says that it loads or copies.
    pub fn of(topology: &Topology, at: usize) -> Option<Self> {
        let server = topology.nodes[at].server()?;
        if server.loaded_bytes.is_none() && server.replication.link != LinkState::Syncing {
            return None;
        }
        Some(Self::of_busy(topology, at, server))
    }

    /// The same for a server that is known to load or copy.
    pub(crate) fn of_busy(topology: &Topology, at: usize, server: &Server) -> Self {
        if let Some(files) = server.intake.files {
            return Self::of_files(files);
        }
        if server.replication.link != LinkState::Syncing {
            return Self::unmeasured(Step::Loading, server.loaded_bytes.unwrap_or(0));
        }

        let source = topology.nodes[at].link.and_then(|link| topology.nodes[link.primary].server());
        if let Some(pass) = server.intake.pass {
            return Self::of_pass(server, pass, source);
        }

        let mut replicas = source.iter().flat_map(|source| &source.replication.replicas);
        let listed = replicas.find(|replica| topology.find(&replica.address) == Some(at));
        Self::of_transfer(server, source, listed)
    }

    fn unmeasured(step: Step, bytes: u64) -> Self {
        Self { step, bytes, percent: None, is_rough: false, left_s: None }
    }

    fn of_files(FileLoad { bytes, total_bytes, left_s }: FileLoad) -> Self {
        // A member checks its files before it replays them, so the pace of the first bytes is far too slow.
        let percent = percent(bytes, total_bytes);
        let left_s = if matches!(percent, Some(5..100)) { left_s } else { None };

        Self { percent, left_s, ..Self::unmeasured(Step::Loading, bytes) }
    }

    fn of_pass(server: &Server, pass: Pass, source: Option<&Server>) -> Self {
        let step = if pass.is_check { Step::Checking } else { Step::Loading };
        let bytes = server.replication.synced_bytes;

        // Keys differ in size, so bytes are the better measure while data of a known size arrives.
        let (done, total) = if bytes < server.intake.announced_bytes {
            (bytes, server.intake.announced_bytes)
        } else {
            // Only the source knows of the databases that have not begun.
            (pass.keys, pass.announced_keys.max(source.map_or(0, |source| source.keys)))
        };

        let left_s = seconds_for(total.saturating_sub(done), done, pass.elapsed_ms);
        Self { percent: percent(done, total), left_s, ..Self::unmeasured(step, bytes) }
    }

    /// `listed` is what the source says of the server.
    fn of_transfer(server: &Server, source: Option<&Server>, listed: Option<&Replica>) -> Self {
        let bytes = server.replication.synced_bytes;
        let unmeasured = Self::unmeasured(Step::Receiving, bytes);
        let is_rough = server.intake.announced_bytes == 0;
        let guess = source.map_or(0, |source| source.memory.dataset_bytes);
        let total = if is_rough { guess } else { server.intake.announced_bytes };

        // A guess is known to be wrong once the transfer has passed it, or has ended short of it.
        let is_sent = listed.is_some_and(|replica| replica.is_online);
        if bytes == 0 || is_rough && (bytes >= total || is_sent) {
            return unmeasured;
        }

        let bytes_per_s = listed.map_or(0, |replica| replica.link_bytes_per_s);
        let left_s = seconds_for(total.saturating_sub(bytes), bytes_per_s, 1000);
        Self { percent: percent(bytes, total), is_rough, left_s, ..unmeasured }
    }
}

fn percent(done: u64, total: u64) -> Option<u64> {
    done.min(total).saturating_mul(100).checked_div(total)
}

/// The time for the `rest` of some work, of which `done` has taken `took_ms`.
fn seconds_for(rest: u64, done: u64, took_ms: u64) -> Option<u64> {
    if rest == 0 || done == 0 {
        return None;
    }
    (u128::from(rest) * u128::from(took_ms)).div_ceil(u128::from(done) * 1000).try_into().ok()
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let done = self.step.participle();
        match self.percent {
            Some(percent) if self.is_rough => write!(f, "{} {done}, {percent} % or more", size(self.bytes))?,
            Some(percent) => write!(f, "{percent} % {done}")?,
            None => write!(f, "{} {done}", size(self.bytes))?,
        }

        // Data that compresses well is many times smaller on the link than in memory.
        let hedge = if self.is_rough { "up to" } else { "about" };
        match self.left_s {
            None => Ok(()),
            Some(seconds @ ..120) => write!(f, ", {hedge} {} s left", seconds.max(1)),
            Some(seconds @ ..7200) => write!(f, ", {hedge} {} min left", (seconds + 30) / 60),
            Some(seconds) => write!(f, ", {hedge} {} h left", seconds.saturating_add(1800) / 3600),
        }
    }
}
