//! The values that INFO and the metrics report of a sentinel.

use crate::InstanceId;
use crate::sentinel::Sentinel;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The state of the sentinel itself.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Watched primaries.
    pub primaries: usize,
    /// For how long it has been in tilt mode, milliseconds.
    pub tilt_ms: Option<u64>,
    /// Scripts that run.
    pub running_scripts: usize,
    /// Scripts in the queue.
    pub queued_scripts: usize,
    /// `SENTINEL SIMULATE-FAILURE`: 1 for a crash after the election, 2 after the promotion.
    pub simulated_failures: u8,
}

/// The state of a watched primary.
#[derive(Debug)]
pub struct PrimaryStatus {
    /// The name that it is watched under.
    pub name: String,
    /// `host:port`, as it is announced.
    pub address: String,
    /// This sentinel takes it for down.
    pub sdown: bool,
    /// A quorum takes it for down.
    pub odown: bool,
    /// Milliseconds since its last valid reply to PING.
    pub silent_ms: u64,
    /// Known replicas.
    pub replicas: usize,
    /// Replicas that are not sdown.
    pub replicas_up: usize,
    /// Known sentinels, this one included.
    pub sentinels: usize,
    /// Sentinels that are not sdown, this one included.
    pub sentinels_up: usize,
    /// The answer to `SENTINEL CKQUORUM`.
    pub quorum_check: Result<String, String>,
    /// Sentinels that must agree for odown.
    pub quorum: u32,
    /// The option `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// The option `failover-timeout`.
    pub failover_timeout_ms: u64,
    /// The option `parallel-syncs`.
    pub parallel_syncs: u64,
    /// The epoch of the last fail-over.
    pub config_epoch: u64,
    /// Fail-overs that this sentinel has led or heard of since it started.
    pub failovers: u64,
}

/// The nodes of a watched group, each as its host, its port and whether it is sdown, and the logins that they get.
pub struct GroupStatus {
    /// The name that it is watched under.
    pub name: String,
    /// The primary.
    pub primary: (String, u16, bool),
    /// Its replicas.
    pub replicas: Vec<(String, u16, bool)>,
    /// The other sentinels.
    pub sentinels: Vec<(String, u16, bool)>,
    /// Sentinels that must agree for odown.
    pub quorum: u32,
    /// The option `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// The option `failover-timeout`.
    pub failover_timeout_ms: u64,
    /// The user and the password for the servers.
    pub login: Option<(Option<String>, String)>,
    /// The user and the password for the other sentinels.
    pub sentinel_login: Option<(Option<String>, String)>,
}

impl Sentinel {
    /// The watched group whose name comes first.
    pub fn first_group(&self) -> Option<GroupStatus> {
        let id = self.primaries.values().next()?;
        let primary = self.at(*id).primary();
        let node = |id: &InstanceId| (self.announced(&self.at(*id).addr), self.at(*id).addr.port, self.at(*id).s_down);
        Some(GroupStatus {
            name: self.at(*id).name.clone(),
            primary: node(id),
            replicas: primary.replicas.iter().map(node).collect(),
            sentinels: primary.sentinels.values().map(node).collect(),
            quorum: primary.quorum,
            down_after_ms: primary.down_after_ms,
            failover_timeout_ms: primary.failover_timeout_ms,
            login: self.login_for(*id),
            sentinel_login: self.login_for_sentinels(),
        })
    }

    /// Its own state at the time of the last event.
    pub fn status(&self) -> Status {
        let (running_scripts, queued_scripts) = self.scripts.counts();
        Status {
            primaries: self.primaries.len(),
            tilt_ms: self.tilt_since.map(|since| self.now - since),
            running_scripts,
            queued_scripts,
            simulated_failures: u8::from(self.simulated.crash_after_election)
                | u8::from(self.simulated.crash_after_promotion) << 1,
        }
    }

    /// The watched primaries at the time of the last event, ordered by name.
    pub fn primary_statuses(&self) -> impl Iterator<Item = PrimaryStatus> {
        self.primaries.values().map(|&id| {
            let (instance, primary) = (self.at(id), self.at(id).primary());
            let is_up = |id: &&InstanceId| !self.at(**id).s_down;
            PrimaryStatus {
                name: instance.name.clone(),
                address: format!("{}:{}", self.announced(&instance.addr), instance.addr.port),
                sdown: instance.s_down,
                odown: primary.o_down,
                silent_ms: self.now.saturating_sub(self.link(id).last_available),
                replicas: primary.replicas.len(),
                replicas_up: primary.replicas.iter().filter(is_up).count(),
                sentinels: primary.sentinels.len() + 1,
                sentinels_up: primary.sentinels.values().filter(is_up).count() + 1,
                quorum_check: self.quorum_message(id),
                quorum: primary.quorum,
                down_after_ms: primary.down_after_ms,
                failover_timeout_ms: primary.failover_timeout_ms,
                parallel_syncs: primary.parallel_syncs,
                config_epoch: primary.config_epoch,
                failovers: primary.switches,
            }
        })
    }
}
