//! What the driver can read of a sentinel: for INFO, the metrics, the displays and the checks.

use crate::failover::election;
use crate::failover::state::Failover;
use crate::sentinel::Sentinel;
use crate::view::instance::InstanceId;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// A primary as this sentinel sees it, for displays and checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrimaryView {
    /// Its name in the configuration.
    pub name: String,
    /// Host of the current primary; during a failover that of the promoted replica as soon as it is one.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The epoch of the failover that made it the primary.
    pub config_epoch: u64,
    /// It does not answer this sentinel.
    pub s_down: bool,
    /// Enough sentinels say so.
    pub o_down: bool,
    /// The epoch of the failover that this sentinel leads or wants to lead now.
    pub failover_epoch: Option<u64>,
    /// The epoch of this sentinel's last vote.
    pub vote_epoch: u64,
    /// For whom it was, if that is still known.
    pub vote_leader: Option<String>,
    /// Known replicas, with their names and whether they are down.
    pub replicas: Vec<(String, bool)>,
    /// How many other sentinels it knows.
    pub sentinels: usize,
}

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
    /// The epoch of the last failover.
    pub config_epoch: u64,
    /// Failovers that this sentinel has led or heard of since it started.
    pub failovers: u64,
}

/// The nodes of a watched group, and the logins that they get. A node is its host, its port and whether it is sdown.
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
    /// This sentinel's run ID.
    pub fn id(&self) -> &str {
        &self.cx.my_id
    }

    /// The greatest epoch that it has heard of.
    pub fn current_epoch(&self) -> u64 {
        self.cx.epochs.current()
    }

    /// Whether it has stood still for long, and only watches.
    pub fn in_tilt(&self) -> bool {
        self.tilt.is_on()
    }

    /// The files whose passwords the driver is to report with the event `Passwords`.
    pub fn password_files(&self) -> BTreeSet<&str> {
        let of_primaries = self.cx.view.primaries().map(|id| &self.cx.options_of(id).auth_pass_file);
        of_primaries.chain([&self.cx.options.auth_pass_file]).filter_map(Option::as_deref).collect()
    }

    /// The paths of the configured scripts, each with the error for a driver that cannot execute it and must not start.
    pub fn configured_scripts(&self) -> Vec<(String, &'static str)> {
        let mut scripts = Vec::new();
        for id in self.cx.view.primaries() {
            let options = self.cx.options_of(id);
            if let Some(path) = &options.notification_script {
                scripts.push((path.clone(), "Notification script seems non existing or non executable."));
            }
            if let Some(path) = &options.client_reconfig_script {
                scripts.push((path.clone(), "Client reconfiguration script seems non existing or non executable."));
            }
        }
        scripts
    }

    /// The primaries that it watches.
    pub fn views(&self) -> Vec<PrimaryView> {
        self.cx.view.primaries().map(|id| self.primary_view(id)).collect()
    }

    fn primary_view(&self, id: InstanceId) -> PrimaryView {
        let view = &self.cx.view;
        let primary = view.primary(id);
        let addr = view.current_address(id);
        PrimaryView {
            name: view[id].name.clone(),
            host: self.cx.announced(addr),
            port: addr.port,
            config_epoch: primary.config_epoch,
            s_down: view.is_down(id),
            o_down: primary.o_down.is_down(),
            failover_epoch: self.failovers.running(id).map(Failover::epoch),
            vote_epoch: primary.vote.epoch,
            vote_leader: primary.vote.leader.clone(),
            replicas: primary.replicas.iter().map(|id| (view[*id].name.clone(), view.is_down(*id))).collect(),
            sentinels: primary.sentinels.len(),
        }
    }

    /// The watched group whose name comes first.
    pub fn first_group(&self) -> Option<GroupStatus> {
        let view = &self.cx.view;
        let id = view.primaries().next()?;
        let primary = view.primary(id);
        let node = |id: &InstanceId| (self.cx.announced(&view[*id].addr), view[*id].addr.port, view.is_down(*id));
        Some(GroupStatus {
            name: view[id].name.clone(),
            primary: node(&id),
            replicas: primary.replicas.iter().map(node).collect(),
            sentinels: primary.sentinels.values().map(node).collect(),
            quorum: primary.options.quorum,
            down_after_ms: primary.options.down_after_ms,
            failover_timeout_ms: primary.options.failover_timeout_ms,
            login: self.links.passwords().login_for(&self.cx, id),
            sentinel_login: self.links.passwords().login_for_sentinels(&self.cx.options),
        })
    }

    /// Its own state at the time of the last event.
    pub fn status(&self) -> Status {
        let (running_scripts, queued_scripts) = self.cx.scripts.counts();
        let simulated = self.failovers.simulated;
        Status {
            primaries: self.cx.view.primaries().len(),
            tilt_ms: self.tilt.since().map(|since| self.cx.now - since),
            running_scripts,
            queued_scripts,
            simulated_failures: u8::from(simulated.after_election) | u8::from(simulated.after_promotion) << 1,
        }
    }

    /// The watched primaries at the time of the last event, ordered by name.
    pub fn primary_statuses(&self) -> impl Iterator<Item = PrimaryStatus> {
        let view = &self.cx.view;
        view.primaries().map(move |id| {
            let instance = &view[id];
            let primary = instance.primary();
            let is_up = |id: &&InstanceId| !view.is_down(**id);
            PrimaryStatus {
                name: instance.name.clone(),
                address: format!("{}:{}", self.cx.announced(&instance.addr), instance.addr.port),
                sdown: instance.s_down.is_down(),
                odown: primary.o_down.is_down(),
                silent_ms: self.cx.now.saturating_sub(self.links.of(id).pings().last_good_reply()),
                replicas: primary.replicas.len(),
                replicas_up: primary.replicas.iter().filter(is_up).count(),
                sentinels: primary.sentinels.len() + 1,
                sentinels_up: primary.sentinels.values().filter(is_up).count() + 1,
                quorum_check: election::check_quorum(view, id),
                quorum: primary.options.quorum,
                down_after_ms: primary.options.down_after_ms,
                failover_timeout_ms: primary.options.failover_timeout_ms,
                parallel_syncs: primary.options.parallel_syncs,
                config_epoch: primary.config_epoch,
                failovers: primary.switches,
            }
        })
    }
}
