//! What a row of the option table can say about its option: whether it works, what applies a change, and which rules hold for it.

use super::missing::Missing;

/// How far this server supports an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// It does what its description says. The manuals list it under this topic.
    Works(Topic),
    /// It is accepted, shown and rewritten, and changes nothing.
    NoEffect(NoEffect),
    /// Any value but the default asks for an unsupported feature that operators would rely on: see [`super::missing`].
    Lacks(Missing),
}

/// Declares an enum whose variants are documented by the text that the manuals print for them.
macro_rules! with_texts {
    ($(#[$doc:meta])* $type:ident { $($variant:ident = $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $type { $(#[doc = $text] $variant,)* }

        impl $type {
            /// All variants, in the order of the manuals.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// What the manuals print.
            pub fn text(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }
        }
    };
}

with_texts! {
    /// A section of the reference.
    Topic {
        Network = "Network",
        Tls = "TLS",
        Access = "Access",
        Clients = "Clients",
        Memory = "Memory and eviction",
        Defragmentation = "Defragmentation",
        Data = "Data types",
        Scripts = "Scripts",
        Snapshots = "RDB files",
        AppendOnly = "Append-only file",
        Replication = "Replication",
        Failover = "Failover",
        Quorum = "Commit quorum",
        Cluster = "Cluster",
        Process = "Process",
        Logging = "Logging",
        Monitoring = "Monitoring",
    }
}

with_texts! {
    /// Why an option changes nothing here.
    NoEffect {
        FixedGossip = "a gossip message always mentions a tenth of the nodes",
        NodesContinue = "a node that cannot save its state always continues, without a vote",
        NoModules = "there are no modules",
        NoSuchType = "there are no arrays or vector sets",
        PlainEncodings = "there are no compact hashes or Roaring bitmaps",
        NoBackupCommand = "there is no command `BACKUP`; use `rekindle backup`",
        NoRdma = "there is no RDMA",
        NoMultipath = "there is no Multipath TCP",
        FixedIo = "I/O threads always receive and send, and the way of writing replies is fixed",
        OwnBatches = "the event loop sizes its batches itself",
        NoTick = "timers run when they are due",
        NoFork = "the server never forks",
        NoRehashing = "keys are in a trie, which is never rehashed",
        AlwaysLazy = "big values are always freed on another thread",
        AlwaysInSteps = "every big value is defragmented in steps",
        PlainLists = "lists are not compressed",
        NoLocale = "strings are compared by their bytes",
        FixedSandbox = "the sandbox of scripts never has these functions",
        AlwaysChecked = "files and payloads are always checked in full, and an unknown version is refused",
        DamageStops = "damage always stops the start; `rekindle check-aof --fix` cuts it off",
        NoPadding = "the append-only file is never padded",
        LoadsOnThread = "data is loaded on another thread",
        OneChannel = "a full sync uses one connection",
        ReplicasContinue = "a replica always continues when its disk fails",
        OneLogFormat = "the log has one format",
        FixedCrashes = "assertions and crash reports are fixed, and a panic always exits with status 101",
        NoSuchStatistics = "these statistics are not kept",
        OwnBackpressure = "`repl-backpressure` decides that",
        CompressesAtOnce = "a compressed stream is sent without delay",
        RanksByData = "replicas are ranked by their data alone; `cluster-replica-no-failover` excludes one",
        OwnMoves = "slots move in Valkey's way",
        NoPriorities = "all connections are served in turn",
        FixedScriptCache = "the cache keeps the last 500 scripts of `EVAL`, and `lua-memory-limit` bounds their memory",
        OneCertificate = "a server has one certificate",
        KnowsIncludes = "a rewrite always leaves the values of included files to them",
        FixedExpiry = "it cannot be chosen which commands delete expired keys",
        NotReported = "only `CONFIG GET` shows the value",
        AlwaysRedis = "replies always use Redis's words",
    }
}

/// What the server has to do when `CONFIG SET` changes an option. The engine cannot call the server, so a row names the work, and the
/// server matches on it twice: before the change, where it can still fail, and after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    /// No special work: the value is read where it is used, or copied after every `CONFIG SET`.
    Nothing,
    /// Listen on another plain port.
    Port,
    /// Listen on another TLS port.
    TlsPort,
    /// Listen on other addresses.
    Bind,
    /// Build the TLS contexts anew.
    Tls,
    /// Raise the limit of open files.
    MaxClients,
    /// Give the admin port its token.
    AdminToken,
    /// Log that the default user's password has changed.
    Password,
    /// Change the working directory.
    Dir,
    /// Lock the append-only file, or flush it for the last time.
    AppendOnly,
    /// Let the append-only file keep or remove its replaced parts.
    AofHistory,
    /// End the back-off of the link to the primary.
    PrimaryLink,
    /// Give running full syncs the new timeout.
    ReplTimeout,
    /// Found, resize or close the commit quorum.
    Voters,
    /// Give the cluster's logic its new settings.
    Cluster,
    /// Evict down to the limit.
    MaxMemory,
    /// Start or stop the allocator's threads.
    Allocator,
    /// Write the score for the out-of-memory killer.
    OomScore,
    /// Set the process's title.
    Title,
    /// Set the lowest level that is logged.
    LogLevel,
    /// Hide or show user data in the log.
    UserData,
    /// Turn crash reports on or off.
    CrashLog,
    /// Set the watchdog's period.
    Watchdog,
}

impl Hook {
    /// Whether it opens and closes listening sockets.
    pub fn changes_sockets(self) -> bool {
        matches!(self, Self::Port | Self::TlsPort | Self::Bind)
    }
}

/// A fact that holds for some options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// Neither Redis nor Valkey has it.
    Own,
    /// It matters to a sentinel too, whose manuals list it.
    Sentinel,
    /// `CONFIG SET` needs `enable-protected-configs`.
    Protected,
    /// `CONFIG SET` is refused while data is loaded or received.
    NotWhileLoading,
    /// It is part of a replica's login, so a shared user may set it during a full sync.
    PrimaryLogin,
    /// It names a file whose content may have changed, so its hook also runs when it is set to the value that it has.
    NamesFile,
    /// It describes the service, so under `replicate-config` a change on the primary reaches the whole group. An option without this mark
    /// belongs to one server. So do addresses, paths, secrets, and the options by which an operator lets a blocked primary write again.
    Shared,
}

/// Which values a type of option takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// One of [`super::OptionSpec::choices`].
    Choice,
    /// A whole number between these bounds, inclusive.
    Number(i64, i64),
    /// An amount of memory between these bounds, inclusive.
    Bytes(i64, i64),
    /// Anything else, in the words of the manuals.
    Other(&'static str),
}
