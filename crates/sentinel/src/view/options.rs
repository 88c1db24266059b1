//! What the operator has set: the options for all primaries, those for one, and the periods.

use crate::api::LogLevel;
use alloc::collections::BTreeMap;
use alloc::string::String;
use base::group_name::GroupName;

/// The shortest period of PING, unless `down-after-milliseconds` is itself shorter.
pub(crate) const PING_MS_MIN: u64 = 100;
/// How often an instance is pinged within `down-after-milliseconds`.
const PINGS_UNTIL_DOWN: u64 = 10;

/// Options that hold for all primaries.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub announce_ip: Option<String>,
    pub announce_port: u16,
    pub auth_user: Option<String>,
    pub auth_pass: Option<String>,
    pub auth_pass_file: Option<String>,
    pub resolve_hostnames: bool,
    pub announce_hostnames: bool,
    pub deny_scripts_reconfig: bool,
    pub log_level: LogLevel,
    pub port: u16,
    pub requirepass: Option<String>,
    pub group_name: GroupName,
}

impl Options {
    /// The defaults, with what the process knows.
    pub fn new(log_level: LogLevel, port: u16, requirepass: Option<String>, group_name: GroupName) -> Self {
        Self {
            announce_ip: None,
            announce_port: 0,
            auth_user: None,
            auth_pass: None,
            auth_pass_file: None,
            resolve_hostnames: false,
            announce_hostnames: false,
            deny_scripts_reconfig: true,
            log_level,
            port,
            requirepass,
            group_name,
        }
    }
}

/// The options of one primary, which also hold for its replicas and its other sentinels.
#[derive(Debug)]
pub(crate) struct PrimaryOptions {
    pub quorum: u32,
    pub parallel_syncs: u64,
    pub down_after_ms: u64,
    pub failover_timeout_ms: u64,
    pub reboot_down_after_ms: u64,
    pub auth_user: Option<String>,
    pub auth_pass: Option<String>,
    pub auth_pass_file: Option<String>,
    pub notification_script: Option<String>,
    pub client_reconfig_script: Option<String>,
    /// By a command's name in capitals: its name and its new name, both as they were given.
    pub renamed: BTreeMap<String, (String, String)>,
}

impl PrimaryOptions {
    pub fn new(quorum: u32, periods: &Periods) -> Self {
        Self {
            quorum,
            parallel_syncs: 1,
            down_after_ms: periods.default_down_after,
            failover_timeout_ms: periods.default_failover_timeout,
            reboot_down_after_ms: 0,
            auth_user: None,
            auth_pass: None,
            auth_pass_file: None,
            notification_script: None,
            client_reconfig_script: None,
            renamed: BTreeMap::new(),
        }
    }

    /// How often an instance that answers is pinged.
    pub fn ping_period(&self, periods: &Periods) -> u64 {
        periods.ping.min((self.down_after_ms / PINGS_UNTIL_DOWN).max(PING_MS_MIN)).min(self.down_after_ms)
    }

    /// The name by which the servers know a command.
    pub fn name_of<'a>(&'a self, command: &'a str) -> &'a str {
        if self.renamed.is_empty() {
            return command;
        }
        self.renamed.get(&command.to_ascii_uppercase()).map_or(command, |(_, to)| to.as_str())
    }
}

/// Periods and limits in milliseconds, with Redis's defaults; `SENTINEL DEBUG` changes them for tests.
#[derive(Clone, Debug)]
pub(crate) struct Periods {
    pub info: u64,
    pub ping: u64,
    pub ask: u64,
    pub publish: u64,
    pub default_down_after: u64,
    pub default_failover_timeout: u64,
    pub tilt_trigger: u64,
    pub tilt: u64,
    pub slave_reconf_timeout: u64,
    pub min_link_reconnect: u64,
    pub election_timeout: u64,
    pub script_max_runtime: u64,
    pub script_retry_delay: u64,
}

impl Default for Periods {
    fn default() -> Self {
        Self {
            info: 10_000,
            ping: 1000,
            ask: 1000,
            publish: 2000,
            default_down_after: 30_000,
            default_failover_timeout: 180_000,
            tilt_trigger: 2000,
            tilt: 30_000,
            slave_reconf_timeout: 10_000,
            min_link_reconnect: 15_000,
            election_timeout: 10_000,
            script_max_runtime: 60_000,
            script_retry_delay: 30_000,
        }
    }
}
