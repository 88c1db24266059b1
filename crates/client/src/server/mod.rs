//! What one server is: its `INFO`, parsed once. The verdict, `group`, `doctor` and `top` read nothing else of `INFO`.
//!
//! Redis and Valkey lack some fields. Where a missing field means something else than zero, its type is an `Option`.
//! No input makes the parser panic. Texts come from another machine: escape them for the place where they are shown.

mod intake;
mod logins;
mod proxies;
mod quorum;
mod replication;
mod resources;
mod settings;
mod sharing;
mod sighting;
mod unshardable;

pub use intake::{FileLoad, Intake, Pass};
pub use logins::{FailingLogins, RevokedLogins};
pub use proxies::CutOffProxies;
pub use quorum::{
    Ailment, Denial, Lead, ListedVoter, Miss, Quorum, QuorumState, ReportedDoubt, Sites, StandbySite, ZoneLoss,
};
pub use replication::{FullSync, LinkState, Replica, Replication};
pub use resources::{
    ArchiveLag, Certificates, Disk, Eviction, Expiry, KeptCopies, Memory, Misfit, Room, SAFE_MEMORY_PERCENT,
};
pub use settings::{Change, Setting, Settings};
pub use sharing::{SHARING_OPTIONS, Sharing};
pub use sighting::{Holding, Sighting};
pub use unshardable::Unshardable;

use crate::listing::Address;
use crate::{Failure, Info};
use base::shard::{ShardIntent, ShardNumber};

/// The longest name that DNS allows.
const HOST_BYTES_MAX: usize = 253;

const REFUSAL_FIELDS: [&str; 4] =
    ["acl_access_denied_auth", "acl_access_denied_cmd", "acl_access_denied_key", "acl_access_denied_channel"];

/// The first two numbers of the oldest release of Rekindle that the tools work with.
const OLDEST_RELEASE: [u64; 2] = [0, 12];

/// For this long after a change, the other servers may not have caught up with it, milliseconds.
const SETTLING_MS: u64 = 5000;

/// A server or a sentinel, as it describes itself.
#[derive(Clone, Debug)]
pub struct Server {
    /// The ID of the process.
    pub run_id: String,
    /// The product.
    pub product: Product,
    /// That product's version.
    pub version: String,
    /// The role that the server claims. A primary may have been replaced without knowing it.
    pub role: Role,
    /// The server runs in cluster mode.
    pub is_clustered: bool,
    /// A sentinel distrusts its clock, and does not act.
    pub is_in_tilt: bool,
    /// The port on which the server listens.
    pub port: Option<u16>,
    /// The server has started from a configuration file.
    pub has_config_file: bool,
    /// The server's clock, in Unix microseconds. 0 if it is not reported.
    pub clock_us: u64,
    /// How long ago the server has started, changed its role or its primary, or ended a sync. Only Rekindle reports that.
    pub unchanged_ms: Option<u64>,
    /// Commands per second, over the last second or two.
    pub ops_per_s: u64,
    /// The logins and commands that its users' rights have refused since its start.
    pub refusals: u64,
    /// The keys in all databases.
    pub keys: u64,
    /// The databases that have keys.
    pub databases: Vec<u32>,
    /// The option `group-name`.
    pub group_name: Option<String>,
    /// The machine for which the server's folder was written. Only a server with the option `group` has one.
    pub machine: Option<String>,
    /// The option `group-shard`.
    pub shard: Option<ShardNumber>,
    /// Whether its shard is joining or leaving the cluster. `None` without cluster mode.
    pub shard_intent: Option<ShardIntent>,
    /// Whether its shard has ever had another one in its cluster.
    pub has_met_other_shard: bool,
    /// The slots that it has granted to a shard that it cannot reach.
    pub stranded_slots: u64,
    /// The option `availability-zone`.
    pub zone: Option<String>,
    /// The server's site, if it is not the default or the group has several.
    pub site: Option<String>,
    /// The server has been told to stop.
    pub is_stopping: bool,
    /// The server has reached `maxclients`, and accepts only the group's own connections and the operator's.
    pub refuses_clients: bool,
    /// While the server loads its data, the bytes that it has read.
    pub loaded_bytes: Option<u64>,
    /// How far it has got with a load or a full sync.
    pub intake: Intake,
    /// What a write would get now.
    pub writes: Writes,
    /// Its history, its primary and its replicas.
    pub replication: Replication,
    /// Its place in a commit quorum, if it is in one or waits to found or join one.
    pub quorum: Option<Quorum>,
    /// Its files.
    pub disk: Disk,
    /// Its memory.
    pub memory: Memory,
    /// How far its archive is behind, if it has had an archiver.
    pub archive: Option<ArchiveLag>,
    /// An archiver is connected to it.
    pub has_archiver: bool,
    /// How many proxies watch it. `None` for Redis and Valkey.
    pub proxies: Option<u64>,
    /// The running machines that some of those say they cannot reach.
    pub cut_off_proxies: Vec<CutOffProxies>,
    /// Its clients and proxies whose logins no longer work.
    pub failing_logins: FailingLogins,
    /// The option `archive-expected`.
    pub expects_archive: bool,
    /// Whether the option `migration-lock` is `yes`. `None` if the server does not have it.
    pub has_migration_lock: Option<bool>,
    /// Whether that option is `restore`.
    pub has_restore_lock: bool,
    /// What its clients have done that further shards would break. `None` if the server does not count that.
    pub unshardable: Option<Unshardable>,
    /// The users and options that it shares with its group.
    pub sharing: Sharing,
    /// Its options, if it has the option `group`.
    pub settings: Option<Settings>,
    /// Its certificates.
    pub certificates: Certificates,
}

/// The product that a server runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    /// Rekindle.
    Rekindle,
    /// Redis, or any server that identifies itself as neither Rekindle nor Valkey.
    Redis,
    /// Valkey.
    Valkey,
}

/// What a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A server that follows no other.
    Primary,
    /// A server that follows a primary or another replica.
    Replica,
    /// A sentinel.
    Sentinel,
    /// A server that does not answer, and whose role no other node knows.
    Unknown,
}

/// What a write would get. Only Rekindle reports that. For other servers, `OOM` and `NOREPLICAS` are inferred.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Writes {
    /// The server says that it takes writes.
    Accepted,
    /// The server does not say, and nothing speaks against it.
    Unknown,
    /// Writes wait, because of `CLIENT PAUSE` or a handover.
    Paused,
    /// Writes get an error with this code.
    Refused(String),
}

/// Whether a server can do its work, whatever its role is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition<'a> {
    /// The server has not answered, for this reason.
    Silent(&'a Failure),
    /// The server has been told to stop.
    Stopping,
    /// The server is loading its data, and has read so many bytes.
    Loading(u64),
    /// The server runs, but its disk refuses writes or hangs.
    CannotStore,
    /// Nothing is wrong with the server itself.
    Running,
}

impl Server {
    /// Parses a reply to `INFO`.
    pub fn of(info: &Info) -> Self {
        let own = [(Product::Rekindle, "rekindle_version"), (Product::Valkey, "valkey_version")];
        let mut versions = own.into_iter().map(|(product, field)| (product, info.get(field)));
        let (product, version) =
            versions.find(|(_, version)| !version.is_empty()).unwrap_or((Product::Redis, info.get("redis_version")));
        let memory = Memory::of(info);
        let last_event_ms =
            info.numbered("group_event").filter_map(|(_, field)| info.part(field, "at_ms").parse().ok()).max();
        Self {
            run_id: info.get("run_id").into(),
            product,
            version: version.into(),
            role: Role::of(info),
            is_clustered: info.is_clustered(),
            is_in_tilt: info.is_on("sentinel_tilt"),
            port: info.get("tcp_port").parse().ok(),
            has_config_file: info.text("config_file").is_some(),
            clock_us: info.count("server_time_usec"),
            unchanged_ms: last_event_ms.map(|at_ms: u64| (info.count("server_time_usec") / 1000).saturating_sub(at_ms)),
            ops_per_s: info.count("instantaneous_ops_per_sec"),
            refusals: REFUSAL_FIELDS.iter().map(|field| info.count(field)).fold(0, u64::saturating_add),
            keys: info.sum_of_databases("keys"),
            databases: info.numbered("db").map(|(number, _)| number).collect(),
            group_name: info.text("group_name"),
            machine: info.text("group_machine"),
            shard: info.get("group_shard").parse().ok(),
            shard_intent: ShardIntent::parse(info.get("group_shard_intent").as_bytes()),
            has_met_other_shard: info.get("group_has_met_other_shard") == "1",
            stranded_slots: info.count("cluster_slots_stranded"),
            zone: info.text("availability_zone"),
            site: info.text("site"),
            is_stopping: info.text("shutdown_in_milliseconds").is_some(),
            refuses_clients: info.is_on("group_refuses_clients"),
            loaded_bytes: info.is_on("loading").then(|| info.count("loading_loaded_bytes")),
            intake: Intake::of(info),
            writes: Writes::of(info, &memory),
            replication: Replication::of(info),
            quorum: Quorum::of(info),
            disk: Disk::of(info),
            memory,
            archive: ArchiveLag::of(info),
            has_archiver: info.count("connected_archivers") > 0,
            proxies: info.get("connected_proxies").parse().ok(),
            cut_off_proxies: CutOffProxies::all_in(info),
            failing_logins: FailingLogins::of(info),
            expects_archive: info.is_on("archive_expected"),
            has_migration_lock: info.flag("group_migration_lock"),
            has_restore_lock: info.is_on("restore_unfinished"),
            unshardable: Unshardable::of(info),
            sharing: Sharing::of(info),
            settings: Settings::of(info),
            certificates: Certificates::of(info),
        }
    }

    /// Whether the server runs a release of Rekindle that lacks fields and commands on which the tools rely.
    pub fn is_too_old(&self) -> bool {
        let numbers = self.version.split('.').map(|number| number.parse::<u64>().unwrap_or(0));
        self.product == Product::Rekindle && numbers.lt(OLDEST_RELEASE)
    }

    /// Whether the server can do its work.
    pub fn condition(&self) -> Condition<'static> {
        match self.loaded_bytes {
            _ if self.is_stopping => Condition::Stopping,
            Some(bytes) => Condition::Loading(bytes),
            None if !self.disk.can_store() => Condition::CannotStore,
            None => Condition::Running,
        }
    }

    /// Whether the server is reading its own files. Until it has, it knows neither its role nor its group.
    pub fn is_starting(&self) -> bool {
        self.loaded_bytes.is_some() && self.replication.link != LinkState::Syncing
    }

    /// Whether the server has just started, changed its role or its primary, or ended a sync.
    pub fn has_just_changed(&self) -> bool {
        self.unchanged_ms.is_some_and(|ms| ms < SETTLING_MS)
    }

    /// The server's site.
    pub fn site_or_default(&self) -> &str {
        self.site.as_deref().unwrap_or(base::site::DEFAULT)
    }

    /// The ID of the server's commit quorum, once it has one.
    pub fn group_id(&self) -> Option<&str> {
        self.quorum.as_ref()?.group.as_deref()
    }

    /// The server's state in its commit quorum.
    pub fn quorum_state(&self) -> Option<QuorumState> {
        Some(self.quorum.as_ref()?.state)
    }

    /// The epoch that the server leads in a commit quorum. Of several leaders, the one with the highest epoch is the primary.
    pub fn led_epoch(&self) -> Option<u64> {
        self.quorum.as_ref().filter(|quorum| quorum.lead.is_some()).map(|quorum| quorum.epoch)
    }

    /// Whether the server has the role of a primary only because it waits for its commit quorum to be founded, or to elect a primary.
    pub fn waits_for_quorum(&self) -> bool {
        self.role == Role::Primary && matches!(self.quorum_state(), Some(QuorumState::Founding | QuorumState::NoQuorum))
    }
}

impl Product {
    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rekindle => "Rekindle",
            Self::Redis => "Redis",
            Self::Valkey => "Valkey",
        }
    }
}

impl Role {
    fn of(info: &Info) -> Self {
        match info.get("role") {
            _ if ["redis_mode", "server_mode"].iter().any(|field| info.get(field) == "sentinel") => Self::Sentinel,
            "master" => Self::Primary,
            "slave" => Self::Replica,
            _ => Self::Unknown,
        }
    }

    /// The role as a word.
    pub fn name(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Replica => "replica",
            Self::Sentinel => "sentinel",
            Self::Unknown => "unknown",
        }
    }
}

impl Writes {
    fn of(info: &Info, memory: &Memory) -> Self {
        let is_full = memory.limit.is_some_and(|limit| limit > 0 && memory.counted_bytes > limit);
        match info.get("group_writes") {
            "" if is_full && memory.eviction == Eviction::Nothing => Self::Refused("OOM".into()),
            "" if info.get("min_slaves_good_slaves") == "0" => Self::Refused("NOREPLICAS".into()),
            "" => Self::Unknown,
            "ok" => Self::Accepted,
            "PAUSED" => Self::Paused,
            code => Self::Refused(code.into()),
        }
    }

    /// The error code that writes get, or `PAUSED`.
    pub fn obstacle(&self) -> Option<&str> {
        match self {
            Self::Accepted | Self::Unknown => None,
            Self::Paused => Some("PAUSED"),
            Self::Refused(code) => Some(code),
        }
    }
}

/// Parses an address, if a client could connect to it. That excludes tools that copy a server, which appear as replicas with port 0, and
/// the host `?`, which a voter without a primary reports.
pub(crate) fn address(host: &str, port: &str) -> Option<Address> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:%".contains(&byte);
    let is_host = (1..=HOST_BYTES_MAX).contains(&host.len()) && host.bytes().all(is_plain);
    Some(Address { host: host.to_owned(), port: port.parse().ok().filter(|port| *port != 0 && is_host)? })
}

/// The address in the parts `host` and `port` of a field.
pub(crate) fn address_in(info: &Info, field: &str) -> Option<Address> {
    address(info.part(field, "host"), info.part(field, "port"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(fields: &str) -> Server {
        Server::of(&Info::parse(&fields.replace(' ', "\n")))
    }

    #[test]
    fn a_server_that_loads_stops_or_cannot_store_is_told_from_one_that_runs() {
        for (fields, condition) in [
            ("loading:0 aof_last_write_status:ok", Condition::Running),
            ("loading:1 loading_loaded_bytes:7 aof_last_write_status:err", Condition::Loading(7)),
            ("loading:1 shutdown_in_milliseconds:9000", Condition::Stopping),
            ("aof_last_write_status:err", Condition::CannotStore),
            ("quorum_state:following quorum_disk_hangs:1", Condition::CannotStore),
            ("rdb_last_bgsave_status:err", Condition::Running),
        ] {
            assert_eq!(server(fields).condition(), condition, "{fields}");
        }
    }

    #[test]
    fn only_the_holder_of_an_epoch_leads() {
        for (state, epoch) in [
            ("leading", Some(4)),
            ("closing", Some(4)),
            ("founding", None),
            ("no-quorum", None),
            ("candidate", None),
            ("of-a-later-release", None),
            ("off", None),
        ] {
            assert_eq!(
                server(&format!("role:master quorum_state:{state} quorum_epoch:4")).led_epoch(),
                epoch,
                "{state}"
            );
        }
    }

    #[test]
    fn the_refusal_of_writes_is_inferred_for_a_server_that_does_not_report_it() {
        let full = "maxmemory:100 used_memory:150";
        for (fields, obstacle) in [
            (format!("{full} maxmemory_policy:noeviction"), Some("OOM")),
            (format!("{full} maxmemory_policy:allkeys-lru"), None),
            (format!("{full} maxmemory_policy:volatile-lru db0:keys=2,expires=0"), Some("OOM")),
            (format!("{full} maxmemory_policy:volatile-lru db0:keys=2,expires=1"), None),
            (format!("{full} mem_not_counted_for_evict:50"), None),
            (format!("{full} group_writes:ok"), None),
            ("min_slaves_good_slaves:0".into(), Some("NOREPLICAS")),
        ] {
            assert_eq!(server(&fields).writes.obstacle(), obstacle, "{fields}");
        }
    }
}
