//! Commands whose work is the server's: they are handed to the [`Host`].

use crate::commands::options::is;
use crate::engine::Engine;
use crate::engine::handlers::Run;
use crate::engine::host::{Host, HostCommand};
use crate::error::{Error, Result};
use resp::Args;

macro_rules! outside {
    ($(#[$doc:meta])* $table:ident: $($name:literal => $command:ident),* $(,)?) => {
        $(#[$doc])*
        pub(in crate::engine) const $table: super::Family = &[$(
            ($name, Run::Host(|e: &mut Engine, host: &mut dyn Host, a: &Args| -> Result { host.command(HostCommand::$command, e, a) })),
        )*];
    };
}

outside! {
    /// The handlers of this family.
    COMMANDS:
    "acl|genpass" => AclGenPass,
    "acl|load" => AclLoad,
    "acl|save" => AclSave,
    "bgrewriteaof" => BgRewriteAof,
    "bgsave" => BgSave,
    "client|relay" => ClientRelay,
    "config|get" => ConfigGet,
    "config|help" => ConfigHelp,
    "config|resetstat" => ConfigResetStat,
    "config|rewrite" => ConfigRewrite,
    "config|set" => ConfigSet,
    "debug" => Debug,
    "info" => Info,
    "lastsave" => LastSave,
    "memory|doctor" => MemoryDoctor,
    "memory|malloc-stats" => MemoryMallocStats,
    "memory|purge" => MemoryPurge,
    "memory|stats" => MemoryStats,
    "migrate" => Migrate,
    "psync" => Psync,
    "quorum" => Quorum,
    "replconf" => ReplConf,
    "role" => Role,
    "save" => Save,
    "shutdown" => Shutdown,
    "sync" => Sync,
    "wait" => Wait,
    "waitaof" => WaitAof,
}

/// The commands that change the server's role. In a cluster, CLUSTER does that.
pub(in crate::engine) const ROLES: super::Family =
    &[("failover", Run::Host(failover)), ("replicaof", Run::Host(replicaof)), ("slaveof", Run::Host(replicaof))];

fn failover(e: &mut Engine, host: &mut dyn Host, a: &Args) -> Result {
    if e.core.is_cluster() {
        return Err(Error::fixed("ERR FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead."));
    }
    host.command(HostCommand::Failover, e, a)
}

fn replicaof(e: &mut Engine, host: &mut dyn Host, a: &Args) -> Result {
    // Nothing else revives a shard that has lost the majority of its commit quorum.
    let founds_again = a.len() >= 4 && is(&a[1], "NO") && is(&a[2], "ONE") && e.core.config.quorum_voters.get() > 0;
    if e.core.is_cluster() && !founds_again {
        return Err(Error::fixed("ERR REPLICAOF not allowed in cluster mode."));
    }
    host.command(HostCommand::ReplicaOf, e, a)
}

outside! {
    /// What a sentinel answers in its own way, beside INFO.
    SENTINEL:
    "publish" => Sentinel,
    "role" => Sentinel,
    "sentinel|ckquorum" => Sentinel,
    "sentinel|config" => Sentinel,
    "sentinel|debug" => Sentinel,
    "sentinel|failover" => Sentinel,
    "sentinel|flushconfig" => Sentinel,
    "sentinel|get-master-addr-by-name" => Sentinel,
    "sentinel|get-primary-addr-by-name" => Sentinel,
    "sentinel|help" => Sentinel,
    "sentinel|info-cache" => Sentinel,
    "sentinel|is-master-down-by-addr" => Sentinel,
    "sentinel|is-primary-down-by-addr" => Sentinel,
    "sentinel|master" => Sentinel,
    "sentinel|masters" => Sentinel,
    "sentinel|monitor" => Sentinel,
    "sentinel|myid" => Sentinel,
    "sentinel|pending-scripts" => Sentinel,
    "sentinel|primaries" => Sentinel,
    "sentinel|primary" => Sentinel,
    "sentinel|remove" => Sentinel,
    "sentinel|replicas" => Sentinel,
    "sentinel|reset" => Sentinel,
    "sentinel|sentinels" => Sentinel,
    "sentinel|set" => Sentinel,
    "sentinel|simulate-failure" => Sentinel,
    "sentinel|slaves" => Sentinel,
}
