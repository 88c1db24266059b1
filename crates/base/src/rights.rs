//! The rights that each kind of client needs. Servers with `group-secrets`, `rekindle group found` and the manual all read this table.

use alloc::format;
use alloc::string::String;

/// What [`Role::Server`] also needs in a shard: to hand over, to move slots, and to pass shared entries on.
pub const SHARD_SERVER_RULES: &str = "+cluster|failover +cluster|myid +cluster|nodes +cluster|info +cluster|syncslots \
    +select +@write ~* +shared|merge +acl|setuser +config|set +function|load";

/// What a user is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The servers, when they log in to each other.
    Server,
    /// The operator and the tools.
    Admin,
    /// An application.
    App,
    /// `rekindle proxy`, whose clients each log in themselves.
    Proxy,
    /// `rekindle archive run`.
    Archiver,
    /// `rekindle doctor`, `top` and other monitoring.
    Monitor,
    /// A sentinel, when it logs in to a server.
    Sentinel,
}

impl Role {
    /// All roles, in the manual's order.
    pub const ALL: [Self; 7] =
        [Self::Server, Self::Admin, Self::App, Self::Proxy, Self::Archiver, Self::Monitor, Self::Sentinel];

    /// The user's name.
    pub const fn user(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Admin => "admin",
            Self::App => "app",
            Self::Proxy => "proxy",
            Self::Archiver => "archiver",
            Self::Monitor => "monitor",
            Self::Sentinel => "sentinel",
        }
    }

    /// The user's ACL rules, separated by spaces, without `on` and without a password.
    pub const fn rules(self) -> &'static str {
        match self {
            Self::Server => "+ping +info +psync +replconf +replicaof +quorum",
            Self::Admin => "allkeys allchannels allcommands",
            Self::App => {
                "allkeys allchannels +@all -@admin -@dangerous +info +role +keys +sort +sort_ro +flushdb +client|list \
                 -function -script|flush -script|debug"
            }
            Self::Proxy => "+client|relay",
            Self::Archiver => "+ping +info +psync +replconf +cluster|nodes",
            Self::Monitor => {
                "&__sentinel__:hello +info +config|get +acl|list +acl|dryrun +client|list +pubsub|numsub +subscribe \
                 +cluster|nodes +cluster|info"
            }
            Self::Sentinel => {
                "allchannels +multi +slaveof +ping +exec +subscribe +config|rewrite +role +publish +info +client|setname \
                 +client|kill +client|pause +client|unpause +failover +script|kill +replconf"
            }
        }
    }

    /// Who logs in as the user, for the manual.
    pub const fn purpose(self) -> &'static str {
        match self {
            Self::Server => "the servers, to each other",
            Self::Admin => "you, and the tools",
            Self::App => "applications",
            Self::Proxy => "the proxies",
            Self::Archiver => "the archiver",
            Self::Monitor => "monitoring",
            Self::Sentinel => "sentinels, to the servers",
        }
    }
}

/// The rules of an application that is confined to the keys with a prefix in one database. The prefix may be empty.
/// Otherwise its rights are those of [`Role::App`]. The Helm chart's `_helpers.tpl` writes the same rules.
pub fn of_application(database: usize, prefix: &str, is_read_only: bool) -> String {
    let rest = Role::App.rules().strip_prefix("allkeys ").expect("the first application has all keys");
    match (is_read_only, prefix) {
        (true, _) => format!("db={database} %R~{prefix}* {rest} -@write -@pubsub -script|kill"),
        (false, "") => format!("db={database} ~* {rest}"),
        (false, _) => format!("db={database} ~{prefix}* {rest} -flushdb"),
    }
}
