//! The table of the `sentinel` lines of a configuration file. The manuals are made from it, and the parser accepts no
//! other line.
//!
//! After a change, regenerate the reference: `cargo run -- manuals --update-page docs/reference/configuration.md`.

/// What changes a directive's value while the sentinel runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changed {
    /// `SENTINEL MONITOR`, `SENTINEL REMOVE`, and `SENTINEL SET` for the quorum.
    Monitor,
    /// `SENTINEL SET`.
    Set,
    /// `SENTINEL SET`, unless `deny-scripts-reconfig` forbids it.
    SetIfAllowed,
    /// `SENTINEL CONFIG SET`.
    ConfigSet,
    /// Nothing: it is read at the start.
    AtStart,
    /// The sentinel itself, which keeps its state in such lines.
    BySentinel,
}

/// One kind of `sentinel` line.
#[derive(Clone, Copy, Debug)]
pub struct Directive {
    /// The word after `sentinel`.
    pub name: &'static str,
    /// Other names that mean the same.
    pub aliases: &'static [&'static str],
    /// A placeholder for each further word. `NAME` is the name of a primary.
    pub arguments: &'static str,
    /// What its last word is without such a line, if it has a default.
    pub default: Option<&'static str>,
    /// The unit and the range of its last word, if it has a default.
    pub values: Option<&'static str>,
    /// What changes it at run time.
    pub changed: Changed,
    /// What it does, in one or two sentences. Names and values stand in backticks.
    pub description: &'static str,
}

impl Directive {
    /// All its names.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        core::iter::once(self.name).chain(self.aliases.iter().copied())
    }
}

/// All directives, in the order of the manuals.
pub static DIRECTIVES: &[Directive] = &[
    Directive {
        name: "monitor",
        aliases: &[],
        arguments: "NAME HOST PORT QUORUM",
        default: None,
        values: None,
        changed: Changed::Monitor,
        description: "Watches the primary at this address under NAME, and finds its replicas and the other sentinels \
            through it. QUORUM sentinels must agree that it is down; a failover also needs the votes of a \
            majority of all.",
    },
    Directive {
        name: "down-after-milliseconds",
        aliases: &[],
        arguments: "NAME TIME",
        default: Some("30000"),
        values: Some("milliseconds, 1 or more"),
        changed: Changed::Set,
        description: "How long the primary, a replica or another sentinel may give no valid reply to `PING` before \
            this sentinel counts it as down.",
    },
    Directive {
        name: "failover-timeout",
        aliases: &[],
        arguments: "NAME TIME",
        default: Some("180000"),
        values: Some("milliseconds, 1 or more"),
        changed: Changed::Set,
        description: "How long the promotion of a replica may take, and then the repointing of the others. A \
            failover that fails is repeated after twice this time.",
    },
    Directive {
        name: "parallel-syncs",
        aliases: &[],
        arguments: "NAME COUNT",
        default: Some("1"),
        values: Some("replicas, 1 or more"),
        changed: Changed::Set,
        description: "How many replicas are pointed at the new primary at a time. Fewer keeps more of them serving \
            reads, and makes the failover take longer.",
    },
    Directive {
        name: "auth-pass",
        aliases: &[],
        arguments: "NAME PASSWORD",
        default: Some(""),
        values: Some("text"),
        changed: Changed::Set,
        description: "The password for the primary and its replicas; empty for none.",
    },
    Directive {
        name: "auth-pass-file",
        aliases: &[],
        arguments: "NAME PATH",
        default: Some(""),
        values: Some("text"),
        changed: Changed::SetIfAllowed,
        description: "A file that holds the password in place of `auth-pass`. Open links log in again when it changes.",
    },
    Directive {
        name: "auth-user",
        aliases: &[],
        arguments: "NAME USER",
        default: Some(""),
        values: Some("text"),
        changed: Changed::Set,
        description: "The ACL user that goes with `auth-pass`; empty for the default user.",
    },
    Directive {
        name: "master-reboot-down-after-period",
        aliases: &["primary-reboot-down-after-period"],
        arguments: "NAME TIME",
        default: Some("0"),
        values: Some("milliseconds, 0 or more"),
        changed: Changed::Set,
        description: "How long a restarted primary may take to answer `PING` with `PONG`, for example while it \
            loads, before it counts as down; 0 for no limit.",
    },
    Directive {
        name: "notification-script",
        aliases: &[],
        arguments: "NAME PATH",
        default: Some(""),
        values: Some("text"),
        changed: Changed::SetIfAllowed,
        description: "A program that is run for each event of the level warning, with the event's name and its text \
            as arguments.",
    },
    Directive {
        name: "client-reconfig-script",
        aliases: &[],
        arguments: "NAME PATH",
        default: Some(""),
        values: Some("text"),
        changed: Changed::SetIfAllowed,
        description: "A program that is run when a failover changes the primary. Its arguments are NAME, `leader` or \
            `observer`, `start`, the old host and port, and the new host and port.",
    },
    Directive {
        name: "rename-command",
        aliases: &[],
        arguments: "NAME COMMAND NEW",
        default: None,
        values: None,
        changed: Changed::Set,
        description: "Sends NEW in place of COMMAND to the primary and its replicas, for servers that have renamed \
            it.",
    },
    Directive {
        name: "announce-ip",
        aliases: &[],
        arguments: "HOST",
        default: Some(""),
        values: Some("text"),
        changed: Changed::ConfigSet,
        description: "The address that this sentinel gives to the others, for use behind NAT; empty for the local \
            address of its connections.",
    },
    Directive {
        name: "announce-port",
        aliases: &[],
        arguments: "PORT",
        default: Some("0"),
        values: Some("0 to 65535"),
        changed: Changed::ConfigSet,
        description: "The port that this sentinel gives to the others; 0 for the port it listens on.",
    },
    Directive {
        name: "resolve-hostnames",
        aliases: &[],
        arguments: "ANSWER",
        default: Some("no"),
        values: Some("`yes`, `no`"),
        changed: Changed::ConfigSet,
        description: "Whether host names are accepted in place of IP addresses, in the configuration and from \
            servers and other sentinels.",
    },
    Directive {
        name: "announce-hostnames",
        aliases: &[],
        arguments: "ANSWER",
        default: Some("no"),
        values: Some("`yes`, `no`"),
        changed: Changed::ConfigSet,
        description: "Whether clients, replicas and the configuration file get host names, where they are known, \
            instead of IP addresses.",
    },
    Directive {
        name: "sentinel-user",
        aliases: &[],
        arguments: "USER",
        default: Some(""),
        values: Some("text"),
        changed: Changed::ConfigSet,
        description: "The ACL user that goes with `sentinel-pass`; empty for the default user.",
    },
    Directive {
        name: "sentinel-pass",
        aliases: &[],
        arguments: "PASSWORD",
        default: Some(""),
        values: Some("text"),
        changed: Changed::ConfigSet,
        description: "The password for the other sentinels; empty to use this sentinel's own `requirepass`.",
    },
    Directive {
        name: "sentinel-pass-file",
        aliases: &[],
        arguments: "PATH",
        default: Some(""),
        values: Some("text"),
        changed: Changed::ConfigSet,
        description: "A file that holds the password in place of `sentinel-pass`. Setting it at run time needs \
            `deny-scripts-reconfig no`.",
    },
    Directive {
        name: "deny-scripts-reconfig",
        aliases: &[],
        arguments: "ANSWER",
        default: Some("yes"),
        values: Some("`yes`, `no`"),
        changed: Changed::AtStart,
        description: "Whether clients are refused when they set a script or a password file. With `no`, a client can make \
            the sentinel run any program, or send any file.",
    },
    Directive {
        name: "myid",
        aliases: &[],
        arguments: "ID",
        default: None,
        values: None,
        changed: Changed::BySentinel,
        description: "This sentinel's identity of 40 characters, chosen at its first start. Remove the line from a \
            file that you copy for another sentinel.",
    },
    Directive {
        name: "current-epoch",
        aliases: &[],
        arguments: "EPOCH",
        default: None,
        values: None,
        changed: Changed::BySentinel,
        description: "The highest epoch that this sentinel knows. Each election takes a new one.",
    },
    Directive {
        name: "config-epoch",
        aliases: &[],
        arguments: "NAME EPOCH",
        default: None,
        values: None,
        changed: Changed::BySentinel,
        description: "The epoch of the failover that made the current primary. Between sentinels, the higher one \
            wins.",
    },
    Directive {
        name: "leader-epoch",
        aliases: &[],
        arguments: "NAME EPOCH",
        default: None,
        values: None,
        changed: Changed::BySentinel,
        description: "The last epoch in which this sentinel voted, so that it does not vote twice after a restart.",
    },
    Directive {
        name: "known-replica",
        aliases: &["known-slave"],
        arguments: "NAME HOST PORT",
        default: None,
        values: None,
        changed: Changed::BySentinel,
        description: "A replica that this sentinel has found.",
    },
    Directive {
        name: "known-sentinel",
        aliases: &[],
        arguments: "NAME HOST PORT ID",
        default: None,
        values: None,
        changed: Changed::BySentinel,
        description: "Another sentinel that watches the same primary. It counts towards the majority until `SENTINEL \
            RESET`.",
    },
];
